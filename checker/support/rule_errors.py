"""Finds the rule that is to blame for an exception, from its traceback."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from types import FrameType

from malachi_model.checker.support.checkouts import PROGRAM_FOLDERS, path_in_model
from malachi_model.checker.support.errors import EndlessRuleError, FailedRun, ModelError, RuleError

PACKAGE = "malachi_model."
RULES = ("reference.", "spec.laws.", "spec.own_invariants.")
"""The packages of the rules and the invariants."""
OWN_RULES = "malachi_own.reference."
"""How the module name of a user's file of rules begins."""
NO_RESULT = "returns nothing, although it is declared to return a value: add the `return`"
"""The message of the TypeError that `rule_loader` makes such a rule raise."""
MOST_CALLERS = 3

Place = tuple[FrameType, int]
"""A frame of a traceback, and the line at which it was."""


def _module_of(frame: FrameType) -> str:
    """Return the name of a frame's module within this project, and a dot; "" for other code.

    The top package may be `malachi_older` too: `compare` imports each version under its own name.
    """
    package, _, module = f"{frame.f_globals.get('__name__')}.".partition(".")
    is_generated = frame.f_code.co_filename != frame.f_globals.get("__file__")
    return module if package.startswith("malachi_") and not is_generated else ""


def is_own(frame: FrameType) -> bool:
    """Return whether a frame runs a user's file."""
    return str(frame.f_globals.get("__name__")).startswith(OWN_RULES) and bool(_module_of(frame))


def rule_frames(stack: Iterable[FrameType]) -> list[FrameType]:
    """Return the frames of the rules that are running in a stack, both innermost first.

    There are none while the checker itself is at work, even if a rule has called it.
    """
    found: list[FrameType] = []
    for frame in stack:
        module = _module_of(frame)
        if module.startswith(RULES):
            found.append(frame)
        elif not found and is_checker(module):
            break
    return found


def is_checker(module: str) -> bool:
    """Return whether a module is the checker's, apart from those that supervise the rules."""
    supervisors = ("checker.support.", "checker.versions.")
    return module.partition(".")[0] in PROGRAM_FOLDERS and not module.startswith(supervisors)


def interruption_in(function: str, file: str, line: int) -> str:
    """Say where a signal has found a rule. It may only be slow, so this puts no blame on it."""
    return f"interrupted during a long call of {function} ({path_in_model(file) or file}:{line})"


def _places(error: BaseException) -> list[Place]:
    """Return the traceback of an exception, innermost first."""
    places, entry = [], error.__traceback__
    while entry is not None:
        places.append((entry.tb_frame, entry.tb_lineno))
        entry = entry.tb_next
    return places[::-1]


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    """Yield an exception, and then each that was given as the cause of the one before."""
    while error is not None:
        yield error
        error = error.__cause__


def as_rule_error(error: BaseException) -> RuleError | None:
    """Return an exception as the error of a rule, an invariant or a scope; None if it is not."""
    if isinstance(error, RuleError):
        return error
    if isinstance(error, KeyboardInterrupt | MemoryError):
        return None
    chain = list(_causes(error))
    found = next(filter(None, map(_raised_by_rule, chain)), None)
    found = found or _raised_in_step(chain) or _raised_by_import(error)
    if found is not None and isinstance(error, ModelError):
        found.run = error.run or found.run
    return found


@contextmanager
def blaming_rules(run: Callable[[], FailedRun]) -> Iterator[None]:
    """Turn an exception of a rule in the `with` block into a RuleError, with the run so far."""
    try:
        yield
    except BaseException as error:
        rule = as_rule_error(error)
        if rule is None:
            raise
        rule.run = run()
        if rule is error:
            raise
        raise rule from error


def _raised_by_rule(error: BaseException) -> RuleError | None:
    """Return the error of the innermost rule in an exception's traceback, if it raised."""
    if isinstance(error, RuleError):
        return error
    if isinstance(error, SyntaxError) and (path := path_in_model(error.filename or "")):
        return RuleError(f"no valid Python: {error.msg}", path, error.lineno)
    places = _places(error)
    frames = rule_frames(frame for frame, _ in places)
    if not frames:
        return None
    # Our code is likelier to be called wrongly than to be wrong.
    for frame, line in (place for place in places if is_own(place[0])):
        name = _function_name(frame)
        inside = "" if frames[0] is frame else f" (in {_function_name(frames[0])})"
        return RuleError(
            f"{name} {_misbehaviour(error)}{inside}", frame.f_code.co_filename, line, name
        )
    name, *callers = dict.fromkeys(map(_function_name, frames))
    through = f" (called by {', '.join(callers[:MOST_CALLERS])})"
    is_called = callers and frames[-1].f_code.co_name != "<module>"
    said = f"{name}{through if is_called else ''} {_misbehaviour(error)}"
    line = next(line for frame, line in places if frame is frames[0])
    return RuleError(said, path_in_model(frames[0].f_code.co_filename), line, name)


def _function_name(frame: FrameType) -> str:
    """Return the name of the top-level function or method in which a frame's code is written."""
    name = frame.f_code.co_qualname.partition(".<")[0]
    return "the import" if name.startswith("<") else name


def _misbehaviour(error: BaseException) -> str:
    """Return what a rule did, as the rest of a sentence."""
    if isinstance(error, EndlessRuleError):
        return "does not return: look for an endless loop"
    if isinstance(error, SystemExit):
        return "raises SystemExit: a rule must return, and not end the program"
    if isinstance(error, TypeError) and str(error) == NO_RESULT:
        return NO_RESULT
    return f"raises {type(error).__name__}: {error}".removesuffix(": ")


def _raised_in_step(chain: Sequence[BaseException]) -> RuleError | None:
    """Locate the cause of a ModelError at the innermost line of the model that it passed."""
    if not isinstance(chain[0], ModelError):
        return None
    return _at_model_line(str(chain[0]), _places(chain[-1])) if chain[1:] else None


def _raised_by_import(error: BaseException) -> RuleError | None:
    """Return the error for a module of the model that fails to import, or lacks a definition."""
    said = f"the import {_misbehaviour(error)}"
    if isinstance(error, ModuleNotFoundError) and not str(error.name).startswith(PACKAGE):
        return None
    importing = [each for each in _places(error) if each[0].f_code.co_name == "<module>"]
    if _at_model_line(said, importing) is not None:
        return _at_model_line(said, _places(error))
    file = getattr(error, "path", None) if isinstance(error, ImportError) else None
    if isinstance(error, AttributeError):
        file = getattr(error.obj, "__file__", None)
    path = path_in_model(file) if isinstance(file, str) else None
    return None if path is None else RuleError(f"a definition is missing: {error}", path)


def _at_model_line(said: str, places: Iterable[Place]) -> RuleError | None:
    """Return an error at the first of the places that is in the model; None if none is."""
    for frame, line in places:
        if path := path_in_model(frame.f_code.co_filename):
            return RuleError(said, path, line)
    return None
