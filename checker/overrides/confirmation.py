"""Confirms the search of a user's code by two plain walks of its smallest budget.

One walk is taken here, and has to find the search's numbers of states and no violation. The other
is taken by a new Python with another hash seed, and has to find the same steps as the first. There
the top level of each file also gets its sets in the opposite order.
"""

import os
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import zip_longest
from pathlib import Path

from malachi_model.checker.machine.scopes.machine_defects import defects_named
from malachi_model.checker.machine.scopes.machine_scopes import model_of, rules_of
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.settings.budgets import MachineSettings
from malachi_model.checker.machine.user_code.user_sources import Function
from malachi_model.checker.machine.walking.plain_walk import PlainWalk, Walk
from malachi_model.checker.overrides import replacing, sending
from malachi_model.checker.overrides.experimenting import TriedChange
from malachi_model.checker.overrides.own_functions import Watch
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.pool import NewPython, Serve
from malachi_model.checker.support.verdicts import Untested
from malachi_model.checker.versions.observing.observer import NOW

KIND = "unconfirmed"
Searched = Sequence[tuple[Scope, Report | None]]
"""Some scopes, each with the report of its search, unless that ran a user's frontend."""


@dataclass(frozen=True)
class Confirmation:
    """A user's code, from which another process can build a budget again."""

    change: TriedChange
    asked: Sequence[Function] = ()
    """The invariants and conditions that are in none of the change's lists."""
    rules: Mapping[str, Function] = field(default_factory=dict)
    """Those that a program has passed."""
    fixes: Callable[[frozenset[str]], Rules] | None = None
    """Loads the rules of the setting `fixed`, on top of some repairs."""
    fix_labels: Collection[str] = ()
    """The evidence that those leave."""

    def __call__(self, searched: Searched) -> Iterator[Untested]:
        """Yield why the searches cannot be trusted, if a plain walk disagrees."""
        passed = [
            (scope, report)
            for scope, report in searched
            if scope.machine and not scope.machine.is_any_size
            if self.fixes or not scope.machine.adapt
            if not (report and (report.trace or report.stopped_by))
        ]
        if passed:
            yield from self._doubts(*min(passed, key=self._rank))

    def _rank(self, searched: tuple[Scope, Report | None]) -> tuple[int, int]:
        """Prefer a budget that runs much of the user's code, and then a small one."""
        _, report = searched
        replaced = self.change.experiment.changes["replaces"].items()
        labels = {f"{kind} {name}" for kind, names in replaced for name in names}
        labels.update(self.fix_labels)
        return (-len(labels.intersection(report.evidence)), report.states) if report else (0, 0)

    def _doubts(self, scope: Scope, report: Report | None) -> Iterator[Untested]:
        model = scope.build()
        walk = PlainWalk(model, self.asked).walk
        there: Walk | Exception | str
        try:
            other = self._start_other(scope, {invariant.name for invariant in model.laws})
        except Exception as error:  # noqa: BLE001 - to pickle a user's value may raise anything
            here, there = walk(), str(error)
        else:
            try:
                here, there = walk(), other.receive()
            finally:
                other.stop()
        # A search past known bugs is a plain walk already.
        reason = _against_search(here, report) if report and not report.but_for else ""
        if isinstance(there, str):
            why = f"your functions cannot be sent to another process: {there}"
            yield Untested("another hash seed", why, is_optional=True)
        else:
            reason = reason or _against_walk(here, there)
        if reason:
            yield Untested(f"the search of {scope.name}", reason, kind=KIND)

    def _start_other(self, scope: Scope, checked: set[str]) -> NewPython:
        assert scope.machine is not None, "it is a budget"
        defects: dict[str, dict[str, Function]] = {name: {} for name in scope.machine.defects}
        settings = replace(scope.machine, experiment=None, adapt=None, defects=defects)
        fixes = self.fixes if scope.machine.adapt else None
        sent = sending.packed((self.asked, self.rules), self.change.files)
        task = partial(_walk_anew, self.change.experiment.files, sent, fixes, settings, checked)
        seed = "1" if os.environ.get("PYTHONHASHSEED") != "1" else "2"
        other = NewPython(task, hash_seed=seed, is_quiet=True)
        other.send("walk")
        return other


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
    for ours, theirs in zip_longest(here.steps, there.steps):
        if ours != theirs:
            step = min(it[0] for it in (ours, theirs) if it)
            return (
                f"{step} does something else in another process, which has another hash seed:"
                " if it depends on the order of a set, use `sorted`"
            )
    return ""


def _walk_anew(
    files: Sequence[str],
    sent: bytes,
    fixes: Callable[[frozenset[str]], Rules] | None,
    settings: MachineSettings,
    checked: set[str],
    serve: Serve,
) -> None:
    """Be the other process: load the user's code again, and walk."""
    NOW.loads_in_reverse = True
    change = TriedChange([*map(Path, files)])
    try:
        asked, own = sending.unpacked(sent, change.files)
    except Exception as error:  # noqa: BLE001 - as when it is pickled
        serve(lambda _, reason=str(error): reason)  # type: ignore[misc] # it has a default
        return
    defects = defects_named("+".join(settings.defects)) if settings.defects else {}
    assert not isinstance(defects, str), "the first process has accepted them"
    settings = replace(
        settings,
        experiment=change.experiment if files else None,
        adapt=(lambda _: fixes(settings.repairs)) if fixes else None,
        defects=defects,
    )
    model = model_of("", settings, replacing.rules_replacing(rules_of(settings), own, Watch()))
    model = replace(model, laws=tuple(it for it in model.laws if it.name in checked))
    serve(lambda _: PlainWalk(model, asked).walk())
