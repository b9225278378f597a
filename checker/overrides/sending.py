"""Sends a user's functions to another process, which must not run the user's program again.

What one of the user's files defines travels as its name, and the other process loads that file.
Any other function of the user's travels as its code, with all that it refers to.
"""

import pickle
import sys
from contextlib import ExitStack
from functools import cache
from io import BytesIO
from pathlib import Path
from typing import Any

import cloudpickle

from malachi_model.checker.machine.user_code.user_files import UserFiles
from malachi_model.checker.versions.observing.snapshots import is_users

Name = tuple[str, str]
"""A file, and a name in it. An empty name stands for the module."""


class _Pickler(cloudpickle.Pickler):  # type: ignore[misc] # it has no annotations
    def __init__(self, stream: BytesIO, files: UserFiles) -> None:
        super().__init__(stream)
        self._names: dict[int, Name] = {}
        for module in files.modules:
            defined = {name: it for name, it in vars(module).items() if callable(it)}
            for name, value in {**defined, "": module}.items():
                self._names[id(value)] = str(module.__file__), name

    def persistent_id(self, value: object) -> Name | None:
        """Return where a file has a value, if one does."""
        return self._names.get(id(value))

    def reducer_override(self, value: Any) -> Any:  # noqa: ANN401 - any value
        """Return how to make a value again. A cache would be imported by its name."""
        if isinstance(value, type(cache(int))):
            return cache, (value.__wrapped__,)
        return super().reducer_override(value)


class _Unpickler(pickle.Unpickler):
    def __init__(self, sent: bytes, files: UserFiles) -> None:
        super().__init__(BytesIO(sent))
        self._files = files

    def persistent_load(self, place: Name) -> object:
        """Return the value that a file has under a name."""
        file, name = place
        module = self._files.load(Path(file))
        return vars(module)[name] if name else module


def packed(value: object, files: UserFiles) -> bytes:
    """Return a value as bytes. If it cannot be pickled, that may raise any exception."""
    registered, stream = cloudpickle.list_registry_pickle_by_value(), BytesIO()
    with ExitStack() as undo:
        for name, module in list(sys.modules.items()):
            names = getattr(module, "__dict__", {})
            if names.get("__name__") == name and is_users(names) and name not in registered:
                cloudpickle.register_pickle_by_value(module)
                undo.callback(cloudpickle.unregister_pickle_by_value, module)
        _Pickler(stream, files).dump(value)
    return stream.getvalue()


def unpacked(sent: bytes, files: UserFiles) -> Any:  # noqa: ANN401 - what was packed
    """Return the value that `packed` has got in another process."""
    return _Unpickler(sent, files).load()
