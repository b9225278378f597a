"""The entry point of `malachi-model`; it imports quickly, so even an early Ctrl-C ends cleanly."""

import gc
import io
import os
import sys
from contextlib import suppress

USAGE, UNFINISHED = 2, 4
SYSTEMS = "this program is for Linux (macOS is untested): on Windows, use WSL or its Dockerfile"


def buffer_stdout() -> None:
    """Buffer standard output by lines, if `python -u` or PYTHONUNBUFFERED left it unbuffered.

    A signal cuts a write to a full pipe short. Without a buffer, Python drops the rest in silence.
    """
    stream = sys.__stdout__
    if stream is not None and stream is sys.stdout and isinstance(stream.buffer, io.FileIO):
        buffered = io.BufferedWriter(io.FileIO(stream.fileno(), "w", closefd=False))
        sys.stdout = io.TextIOWrapper(buffered, stream.encoding, stream.errors, line_buffering=True)


def unfinished(reason: str) -> int:
    """Say why the command ends early, and return its exit code."""
    # Not by `complain`: importing that may be just what has failed.
    if sys.stderr is not None:
        with suppress(OSError):
            sys.stderr.write(f"malachi-model: {reason}\n")
    return UNFINISHED


def main() -> None:
    """Run the command line, and exit with its exit code."""
    if not hasattr(os, "fork"):
        sys.stderr.write(f"malachi-model: {SYSTEMS}\n")
        sys.exit(USAGE)
    buffer_stdout()
    gc.set_threshold(50_000)  # imports make many objects, and no garbage
    try:
        # What takes long is imported here, where an interrupt is told in one line.
        from malachi_model.checker.support.processes import install_handlers  # noqa: PLC0415 - see above

        install_handlers()
        from malachi_model.checker.support.supervision import supervise_rules  # noqa: PLC0415 - as above

        supervise_rules()
        from malachi_model.checker.commands.main import run  # noqa: PLC0415 - as above

        code = run(sys.argv[1:])
    except KeyboardInterrupt:
        code = unfinished("interrupted before there was anything to report")
    except MemoryError:
        code = unfinished("out of memory: give it more")
    gc.freeze()  # Python would look for cycles once more, in memory that is given back anyway
    sys.exit(code)
