"""Confirms the search of a user's code by two plain walks of its smallest budget.

One walk is taken here, and has to find the search's numbers of states and no violation. The other
is taken by a new Python with another hash seed, and has to find the same steps as the first.
"""

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import zip_longest
from pathlib import Path

from malachi_model.checker.library.experimenting import TriedChange
from malachi_model.checker.machine.budgets import MachineSettings
from malachi_model.checker.machine.plain_walk import PlainWalk, Walk
from malachi_model.checker.machine.questions import as_invariant
from malachi_model.checker.machine.scopes.machine_defects import defects_named
from malachi_model.checker.machine.scopes.machine_scopes import model_of
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.user_sources import (
    OF_STATE,
    Function,
    parameters_of,
    plain_check,
)
from malachi_model.checker.model.scopes.added_invariants import with_own_invariants
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.pool import NewPython, Serve
from malachi_model.checker.support.verdicts import Untested

KIND = "unconfirmed"
Named = list[tuple[str, str]]
"""Some functions, each as its file and its name there."""


def confirmation(
    change: TriedChange,
    invariants: Mapping[str, Function],
    searched: Sequence[tuple[Scope, Report]],
    *,
    has_other_code: bool = False,
) -> Iterator[Untested]:
    """Yield why the searches that have passed cannot be trusted, if a plain walk disagrees.

    `has_other_code` says that a program has passed rules, which no other process could load.
    """
    passed = [
        (scope, report)
        for scope, report in searched
        if scope.machine and not (scope.machine.adapt or scope.machine.is_any_size)
        if not (report.trace or report.stopped_by)
    ]
    if not passed:
        return
    scope, report = min(passed, key=lambda it: (-_parts_run(change, it[1]), it[1].states))
    named = list(_places_of(change, invariants))
    is_portable = (change.experiment.files or named) and not has_other_code
    if reason := _disagreement(scope, report, change, named if is_portable else None):
        yield Untested(f"the search of {scope.name}", reason, kind=KIND)


def _parts_run(change: TriedChange, report: Report) -> int:
    """Return how many of the replaced rules and actions a search has run."""
    replaced = change.experiment.changes["replaces"].items()
    return sum(f"{kind} {name}" in report.evidence for kind, names in replaced for name in names)


def _places_of(
    change: TriedChange, invariants: Mapping[str, Function]
) -> Iterator[tuple[str, str]]:
    for name, function in invariants.items():
        homes = (it for it in change.files.modules if vars(it).get(name) is function)
        if parameters_of(function) == OF_STATE and (home := next(homes, None)):
            yield str(home.__file__), name


def _disagreement(scope: Scope, report: Report, change: TriedChange, named: Named | None) -> str:
    model = scope.build()
    if named is None:
        return _against_search(PlainWalk(model).walk(), report)
    assert scope.machine is not None, "it is a budget"
    settings = replace(
        scope.machine, experiment=None, defects={name: {} for name in scope.machine.defects}
    )
    checked = {invariant.name for invariant in model.laws}
    task = partial(_walk_anew, change.experiment.files, named, settings, checked)
    seed = "1" if os.environ.get("PYTHONHASHSEED") != "1" else "2"
    other = NewPython(task, hash_seed=seed, is_quiet=True)
    try:
        other.send("walk")
        here = PlainWalk(model).walk()
        return _against_search(here, report) or _against_walk(here, other.receive())
    finally:
        other.stop()


def _against_search(walk: Walk, report: Report) -> str:
    if walk.harm:
        return f"in a plain walk, {walk.harm}"
    pairs = zip(walk.layers, (*report.layers, 0), strict=False) if report.layers else ()
    for depth, (walked, searched) in enumerate(pairs):
        if walked != searched:
            return (
                f"after {depth} steps, a plain walk has {walked} states and the search {searched}"
            )
    return ""


def _against_walk(here: Walk, there: Walk | Exception) -> str:
    if isinstance(there, Exception):
        return f"a plain walk in another process fails: {there}"
    if there.harm:
        return f"with another hash seed, {there.harm}"
    for ours, theirs in zip_longest(here.steps, there.steps):
        if ours != theirs:
            step = min(it[0] for it in (ours, theirs) if it)
            return f"{step} does something else in another process, which has another hash seed"
    return ""


def _walk_anew(
    files: Sequence[str], named: Named, settings: MachineSettings, checked: set[str], serve: Serve
) -> None:
    """Be the other process: load the files again, and walk."""
    change = TriedChange([*map(Path, files)])
    defects = defects_named("+".join(settings.defects)) if settings.defects else {}
    assert not isinstance(defects, str), "the first process has accepted them"
    experiment = change.experiment if files else None
    model = model_of("", replace(settings, experiment=experiment, defects=defects))
    own = [plain_check(name, vars(change.files.load(Path(file)))[name]) for file, name in named]
    model = with_own_invariants(model, [*map(as_invariant, own)], is_scripted=False)
    model = replace(model, laws=tuple(it for it in model.laws if it.name in checked))
    serve(lambda _: PlainWalk(model).walk())
