"""`check --invariant` and `check --reach`: a user's questions to the machine, from Python files.

Such a file may read anything, so neither the cache nor a checkpoint keeps an answer.
"""

import linecache
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import product
from pathlib import Path
from typing import Any

from malachi_model.checker.commands import options
from malachi_model.checker.commands.core.checking.check_searches import (
    search_options_for,
    show_progress,
)
from malachi_model.checker.commands.core.checking.check_state import CheckState
from malachi_model.checker.commands.core.checking.check_verdict import json_verdict
from malachi_model.checker.commands.core.shared.protocols import protocol_of
from malachi_model.checker.library.reaching import ReachResult, negated, result_of
from malachi_model.checker.model.common.own_file import parameters_of, refuse_namesakes
from malachi_model.checker.model.malachi.fixes.declared_fixes import load_file
from malachi_model.checker.model.scopes.added_invariants import OF_MACHINE, extended
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.report.malachi.runs.counterexamples import safe_file_stem
from malachi_model.checker.search.explore import search
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import complain, make_folder, say, write_json
from malachi_model.checker.support.verdicts import (
    Checklist,
    Failed,
    Item,
    Passed,
    Untested,
    conclude,
    protocol_title,
)
from malachi_model.checker.support.wording import listed, printable, unknown
from malachi_model.checker.versions.probed_invariants import (
    ProbedInvariants,
    noting_calls,
    written_function,
)

Functions = dict[str, Callable[..., Any]]

WITH_BOTH = {
    *("names", "protocol", "is_repaired", "repairs", "config", "max_states", "max_seconds"),
    *("workers", "memory", "spill", "folder", "form", "is_fresh", "skips_proof"),
}
GOES_WITH = {
    "--reach": {*WITH_BOTH, "conditions"},
    "--invariant": {
        *WITH_BOTH,
        *("invariants", "without", "is_fail_fast", "is_verbose", "is_audited", "most_traces"),
        *("junit", "markdown"),
    },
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
        for name, function in _functions_in(value):
            if functions.setdefault(name, function) is not function:
                raise CommandError(f"{value}: {name} is given twice: rename one, or leave it out")
    return functions


def _functions_in(value: str) -> Iterator[tuple[str, Callable[..., Any]]]:
    """Yield the function that `FILE.py:NAME` means, or all public ones of `FILE.py`."""
    file, _, chosen = (value, "", "") if value.endswith(".py") else value.rpartition(":")
    if not file.endswith(".py"):
        raise CommandError(f"{value} names no Python file: write FILE.py or FILE.py:NAME")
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
        if parameters_of(vars(module)[name]) != OF_MACHINE:
            advice = "begin a helper's name with _"
            raise CommandError(f"{file}: {name} must have the one parameter `state` ({advice})")
        yield name, vars(module)[name]


def _is_question(value: Any, module: str) -> bool:  # noqa: ANN401 - any global
    """Whether a function is written in a module, or is a user's import that takes a `state`."""
    written = None if isinstance(value, type) else written_function(value)
    if written is None or str(written.__module__).startswith("malachi_model."):
        return False
    return written.__module__ == module or parameters_of(value) == OF_MACHINE


def with_invariants(
    values: Sequence[str], scopes: Sequence[Scope]
) -> tuple[tuple[Scope, ...], ProbedInvariants]:
    """Return the scopes with the invariants of `--invariant`, and the probes in those."""
    functions = functions_for("--invariant", values, scopes)
    probed = ProbedInvariants(functions)
    for written, code in probed.codes.items():
        written.__code__ = code
    own = [noting_calls(name, function) for name, function in functions.items()]
    words = tuple(word for value in values for word in ("--invariant", value))
    # What is recorded of a scope applies only to its own invariants.
    unlisted = (replace(scope, size=None, level=None, options=words) for scope in scopes)
    return tuple(extended(scope, own) for scope in unlisted), probed


def answer(values: Sequence[str], scopes: Sequence[Scope], run: CheckState) -> Exit:
    """Search each scope for each condition of `--reach`, and print the report."""
    functions = functions_for("--reach", values, scopes)
    items: list[Item] = []
    answers = []
    for scope, name in product(scopes, functions):
        model = negated(scope.build(), noting_calls(name, functions[name]))
        report = search(
            model,
            max_states=run.max_states,
            max_seconds=run.max_seconds,
            progress=partial(show_progress, scope),
            options=search_options_for(model, None, run.given),
        )
        result = result_of(scope, model, report)
        items.append(_item_of(f"{name} in {scope.name}", result, report.stopped_by))
        found = {"verdict": result.verdict, "states": result.states, "steps": [*result.steps]}
        answers.append({"scope": scope.name, "condition": name, **found})
        if run.form == "text":
            say("\n".join(map(printable, f"{result}\n".split("\n"))))
        if result.steps and run.folder is not None:
            make_folder(run.folder)
            path = run.folder / f"{safe_file_stem(f'{scope.name}-{name}')}.toml"
            try:
                result.save(path)
            except OSError as error:
                raise CommandError(f"cannot write {path}: {error.strerror}") from None
            complain(f"the witness is in {path}")
        if report.stopped_by == "interrupt":
            break
    titles = {protocol_title(protocol_of(scope).adjective) for scope in scopes}
    claim = f"{listed([*functions])} can be reached"
    limits = "This asks a model, not Malachi's code. No invariant was checked."
    conclusion = conclude(Checklist(", ".join(sorted(titles)), claim, items, limits))
    if run.form == "text":
        return conclusion.show()
    verdict = {"verdict": json_verdict(conclusion), "conclusion": conclusion.as_json()}
    write_json("check", {"scopes": [], "unsearched": [], **verdict, "reach": answers})
    return conclusion.exit_code


def _item_of(name: str, result: ReachResult, stopped_by: str | None) -> Item:
    if result:
        return Passed(name, 1, "run")
    if result.verdict == "unreachable":
        return Failed(name, "no state within this budget is such a one", "unreachable")
    if stopped_by:
        return Untested(name, f"the search was stopped by {stopped_by}", Exit.UNFINISHED)
    return Untested(name, "no state is such a one, but a part of the scope happens in no run")
