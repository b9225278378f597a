"""Finds the invariants in `spec/own_invariants.py`, and refuses any that would go unchecked."""

import ast
import sys
from collections.abc import Callable, Iterable, Mapping
from functools import wraps
from inspect import isfunction
from types import ModuleType
from typing import Any

from malachi_model.checker.machine.user_code.user_sources import OURS, refuse_namesakes, syntax_of
from malachi_model.checker.support.checkouts import path_in_model
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.signatures import signature
from malachi_model.checker.versions.probed_invariants import (
    ProbedInvariants,
    noting_calls,
    written_function,
)

PATH = "spec/own_invariants.py"
SUBJECTS = ("segment", "change", "call", "rest", "operation")
"""The names that the second parameter of a new invariant may have."""
OF_DOCUMENTED = (("metadata",), ("frontend",), ("metadata", "frontend"))
"""The parameters of an invariant of Malachi's protocols."""
_FORMS = (*OF_DOCUMENTED, *(("truth", subject) for subject in SUBJECTS))
# They read source files, but only during the import or to word an error.
_CACHE_IGNORES = ("ProbedInvariants", "error_in", "invariants_in")

Invariant = Callable[..., str | None]
OVERRULED, TIMED = "overruled", "timed"
"""Noted after a name, if a replacement hides a violation, and if a request has a deadline."""


class OwnFile:
    """The public functions of a module, with probes. Raises RuleError if one would be lost."""

    def __init__(self, module: ModuleType) -> None:
        self.of_malachi: tuple[Invariant, ...] = ()
        """The invariants for the scopes of Malachi's protocols."""
        self.others: dict[str, Callable[..., Any]] = {}
        """The other functions by name. The target protocol takes or refuses each of them."""
        functions, self.helpers = invariants_in(module)
        for name, function in functions.items():
            if parameters_of(function) in OF_DOCUMENTED:
                self.of_malachi += (_of_state(noting_calls(name, function)),)
            else:
                self.others[name] = function
        probed = ProbedInvariants(functions)
        self.failures = probed.failures
        for written, code in probed.codes.items():
            written.__code__ = code


def _of_state(function: Callable[..., Any]) -> Invariant:
    """Return a user's invariant of Malachi's protocols as the checker calls it."""

    @wraps(function)
    def invariant(*values: object) -> str | None:
        result = function(*values)
        return None if result is None or result is True else harm_sentence(function, result)

    return invariant


def harm_sentence(function: Invariant, result: object) -> str:
    """Return the result of a violated invariant as a sentence without a full stop."""
    if result is not False and not isinstance(result, str):
        said = f"{function.__name__} returns {type(result).__name__}: return None or a sentence"
        raise error_in(function, said)
    return (result or f"{function.__name__} returns {result!r}").removesuffix(".")


def parameters_of(function: Callable[..., Any]) -> tuple[str, ...]:
    """Return the names of the parameters that the checker has to fill, without any leading _."""
    return tuple(
        name.lstrip("_")
        for name, parameter in signature(function).parameters.items()
        if parameter.default is parameter.empty or name in {"truth", *SUBJECTS, "built_in"}
    )


def error_in(function: Callable[..., Any], said: str) -> RuleError:
    """Return an error at the place where a function is written."""
    if (written := written_function(function)) is None:
        return RuleError(said, PATH)
    code = written.__code__
    file = PATH if code.co_filename.startswith("<") else code.co_filename  # made by `exec`
    return RuleError(said, path_in_model(file) or file, code.co_firstlineno)


def invariants_in(module: ModuleType) -> tuple[dict[str, Callable[..., Any]], list[str]]:
    """Return a module's invariants by name, and the imports that it uses as helpers instead.

    Raises RuleError if an invariant is hidden by another, or inside some other value.
    """
    calls = [node for node in ast.walk(syntax_of(module)) if isinstance(node, ast.Call)]
    used = {ast.unparse(it).partition(".")[0] for call in calls for it in (call.func, *call.args)}
    found, helpers = {}, []
    for name, value in vars(module).items():
        if name.startswith("_"):
            continue
        is_written_here = getattr(value, "__module__", None) == module.__name__
        if is_written_here and callable(value) and not isinstance(value, type):
            found[name] = value
        elif not _is_like_an_invariant(value):
            if name not in used:
                _refuse_members(name, value, vars(module).values())
        elif name not in used:
            found[name] = value
        elif parameters_of(value) in _FORMS:
            helpers.append(name)
    helpers += (
        name
        for name, value in vars(module).items()
        if name not in used and _is_rule_in_form_of_invariant(value)
    )
    for name, function in found.items():
        refuse_namesakes(module, name)
        written = written_function(function)
        if written is not None and written.__module__ in sys.modules:
            refuse_namesakes(sys.modules[written.__module__], written.__name__)
    return found, helpers


def _is_like_an_invariant(value: Any) -> bool:  # noqa: ANN401 - any global
    written = None if isinstance(value, type) else written_function(value)
    if written is None or str(written.__module__).startswith(OURS):
        return False
    if str(written.__module__).partition(".")[0] in sys.stdlib_module_names:
        return False
    parameters = parameters_of(value)
    # A decorator without `wraps` leaves only `*args`.
    is_marked = not {"truth", "args"}.isdisjoint(parameters)
    is_marked |= parameters in OF_DOCUMENTED
    return is_marked or (len(parameters) > 1 and parameters[1] in SUBJECTS)


def _is_rule_in_form_of_invariant(value: object) -> bool:
    if not isfunction(value) or not value.__module__.startswith("malachi_model.reference."):
        return False
    return parameters_of(value) in _FORMS


def _refuse_members(name: str, value: object, named: Iterable[object]) -> None:
    """Raise RuleError if a module, class or collection has an invariant that is not `named`."""
    members: Iterable[object] = ()
    if isinstance(value, ModuleType | type):
        members = (member for key, member in vars(value).items() if not key.startswith("_"))
    elif isinstance(value, Mapping):
        members = value.values()
    elif isinstance(value, list | tuple | set):
        members = value
    for member in members:
        if callable(member) and member not in named and _is_like_an_invariant(member):
            advice = "give each its own name in this file, or begin a helper's name with _"
            raise RuleError(f"the invariants inside {name} would not be checked: {advice}", PATH)
