"""`check --invariant`, `--leads-to` and `--reach`: questions to the machine, from Python files.

Such a file may read anything, so neither the cache nor a checkpoint keeps an answer.
"""

import linecache
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from malachi_model.checker.commands import options
from malachi_model.checker.machine.questions import as_invariant
from malachi_model.checker.machine.transitions import INVARIANTS
from malachi_model.checker.machine.user_files import load_file
from malachi_model.checker.model.common.own_file import parameters_of, refuse_namesakes
from malachi_model.checker.model.malachi.defects.seeding import build_without_invariants
from malachi_model.checker.model.scopes.added_invariants import (
    OF_MACHINE,
    ONLY_OF_MACHINE,
    Condition,
    extended,
    leads_to_name,
    with_leads_to,
)
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.search.model import Model
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.wording import unknown
from malachi_model.checker.versions.probed_invariants import (
    ProbedInvariants,
    noting_calls,
    written_function,
)

Functions = dict[str, Callable[..., Any]]

WITH_BOTH = {
    *("names", "protocol", "is_repaired", "repairs", "config", "max_states", "max_seconds"),
    *(
        "workers",
        "memory",
        "spill",
        "folder",
        "form",
        "is_fresh",
        "skips_proof",
        "junit",
        "markdown",
    ),
}
WITH_PROPERTIES = {
    *WITH_BOTH,
    *("invariants", "leads_to", "without", "is_fail_fast", "is_verbose", "is_audited"),
    "most_traces",
}
GOES_WITH = {
    "--reach": {*WITH_BOTH, "conditions"},
    "--invariant": WITH_PROPERTIES,
    "--leads-to": WITH_PROPERTIES,
}


def functions_for(option: str, values: Sequence[str], scopes: Sequence[Scope]) -> Functions:
    """Load an option's functions. Raises CommandError if anything would ignore them."""
    for parameter in options.given_parameters():
        if parameter.name not in GOES_WITH[option]:
            raise CommandError(f"{parameter.opts[-1]} does not go with {option}: leave it out")
    if not all(scope.machine for scope in scopes):
        raise CommandError(f"{option} needs the machine: name only scopes like machine:produce=1")
    functions: Functions = {}
    for value in dict.fromkeys(values):
        for name, function in _functions_in(value, is_invariant=option == "--invariant"):
            if functions.setdefault(name, function) is not function:
                raise CommandError(f"{value}: {name} is given twice: rename one, or leave it out")
    return functions


def _functions_in(value: str, *, is_invariant: bool) -> Iterator[tuple[str, Callable[..., Any]]]:
    """Yield the function that `FILE.py:NAME` means, or all public ones of `FILE.py`."""
    file, _, chosen = (value, "", "") if value.endswith(".py") else value.rpartition(":")
    if not file.endswith(".py"):
        other = f", since {unknown('built-in invariant', value, INVARIANTS)}" * is_invariant
        raise CommandError(f"{value} names no Python file: write FILE.py or FILE.py:NAME{other}")
    module = load_file(Path(file))
    linecache.checkcache(module.__file__)
    public = [
        name
        for name, found in vars(module).items()
        if not name.startswith("_") and _is_question(found, module.__name__)
    ]
    if chosen and not written_function(vars(module).get(chosen)):
        raise CommandError(f"{file}: {unknown('function', chosen, public)}")
    if not (chosen or public):
        raise CommandError(f"{file} has no public function: write one with the parameter `state`")
    for name in [chosen] if chosen else public:
        refuse_namesakes(module, name)
        if parameters_of(vars(module)[name]) not in (
            ONLY_OF_MACHINE if is_invariant else [OF_MACHINE]
        ):
            forms = "the one parameter `state`" + ", or `before` and `after`" * is_invariant
            advice = "begin a helper's name with _"
            raise CommandError(f"{file}: {name} must have {forms} ({advice})")
        yield name, vars(module)[name]


def _is_question(value: Any, module: str) -> bool:  # noqa: ANN401 - any global
    """Whether a function is written in a module, or is a user's import that takes a `state`."""
    written = None if isinstance(value, type) else written_function(value)
    if written is None or str(written.__module__).startswith("malachi_model."):
        return False
    return written.__module__ == module or parameters_of(value) in ONLY_OF_MACHINE


def with_invariants(
    values: Sequence[str], scopes: Sequence[Scope]
) -> tuple[tuple[Scope, ...], ProbedInvariants]:
    """Return the scopes with the invariants of `--invariant`, and the probes in those."""
    functions = functions_for("--invariant", [it for it in values if it not in INVARIANTS], scopes)
    probed = ProbedInvariants(functions)
    for written, code in probed.codes.items():
        written.__code__ = code
    if own := [as_invariant(noting_calls(name, it)) for name, it in functions.items()]:
        scopes = [extended(scope, own) for scope in scopes]
    words = [word for value in values for word in ("--invariant", value)]
    build = partial(build_without_invariants, invariants=left_out_by(values))
    return _rebuilt(scopes, words, build), probed


def left_out_by(values: Sequence[str]) -> set[str]:
    """Return the other built-in invariants, if `--invariant` names some."""
    return INVARIANTS.keys() - values if INVARIANTS.keys() & values else set()


def with_liveness(
    values: Sequence[tuple[str, str]], scopes: Sequence[Scope]
) -> tuple[tuple[Scope, ...], tuple[str, ...]]:
    """Return the scopes with the properties of `--leads-to`, and the names of those."""
    pairs = [[_condition_in(value, scopes) for value in pair] for pair in values]
    names = tuple(map(leads_to_name, pairs))
    if twice := [name for name in names if names.count(name) > 1]:
        raise CommandError(f"{twice[0]} is given twice: rename a function, or leave it out")
    words = [word for pair in values for word in ("--leads-to", *pair)]
    return _rebuilt(scopes, words, lambda build: with_leads_to(build(), pairs)), names


def _condition_in(value: str, scopes: Sequence[Scope]) -> Condition:
    (name, function), *others = functions_for("--leads-to", [value], scopes).items()
    if others:
        raise CommandError(f"{value} has several functions: name one, as in {value}:{name}")
    return noting_calls(name, function)


def _rebuilt(
    scopes: Sequence[Scope], words: Sequence[str], build: Callable[[Callable[[], Model]], Model]
) -> tuple[Scope, ...]:
    # What is recorded of a scope applies only to its own invariants.
    unlisted = (replace(it, size=None, level=None, options=(*it.options, *words)) for it in scopes)
    return tuple(replace(scope, build=partial(build, scope.build)) for scope in unlisted)
