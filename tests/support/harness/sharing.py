"""Results that several tests need, computed once by one worker of a run and read by the others."""

import fcntl
import pickle
from functools import wraps
from hashlib import sha256

_folders = []


def use_folder(folder):
    """Share results through this folder from now on."""
    folder.mkdir(exist_ok=True)
    _folders[:] = [folder]


def folder_in_use():
    """Return the folder through which results are shared, or None."""
    return _folders[0] if _folders else None


def shared(function):
    """Decorate a function of strings and numbers, so that it runs once for the same arguments.

    A test that patches what the function runs must not call it.
    """

    @wraps(function)
    def once(*arguments, **named):
        """Return the result that a worker has stored, or else compute and store it."""
        if not _folders:
            return function(*arguments, **named)
        key = repr((function.__module__, function.__qualname__, arguments, named))
        with (_folders[0] / sha256(key.encode()).hexdigest()).open("a+b") as file:
            fcntl.flock(file, fcntl.LOCK_EX)  # the other worker waits, and does not compute it too
            file.seek(0)
            if stored := file.read():
                return pickle.loads(stored)  # noqa: S301 - written by this run
            result = function(*arguments, **named)
            file.write(pickle.dumps(result))
            return result

    return once
