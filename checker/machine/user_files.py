"""Loads a user's Python files."""

import sys
from pathlib import Path
from traceback import extract_tb
from types import ModuleType

from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.inputs import UnreadableError, read_text
from malachi_model.checker.support.rule_errors import OWN_RULES
from malachi_model.checker.support.rule_loader import RuleLoader
from malachi_model.checker.versions.loading import Source


class _GuardedSource(Source, RuleLoader):  # type: ignore[misc]  # the stubs of their bases disagree
    """A maintainer's file, whose functions get the guards of the reference."""


def load_file(file: Path) -> ModuleType:
    """Run a file. Under this module name, its functions are supervised like our own rules."""
    folder = str(file.absolute().parent)
    if folder not in sys.path:
        sys.path.append(folder)  # last, so that a neighbour of the file hides no installed module
    try:
        source = _GuardedSource(OWN_RULES + file.stem, file, read_text(file))
        return source.load(is_importable=True)  # `dataclass` looks the module up
    except UnreadableError as error:
        raise CommandError(error.with_location(file)) from None
    except SyntaxError as error:
        raise CommandError(f"{file}:{error.lineno or 1}: no valid Python: {error.msg}") from None
    except (Exception, SystemExit) as error:  # noqa: BLE001 - a user's code may raise anything
        frames = [frame for frame in extract_tb(error.__traceback__) if frame.filename == str(file)]
        place = f"{file}:{frames[-1].lineno}" if frames else file
        raise CommandError(f"{place}: the file raises {type(error).__name__}: {error}") from None
