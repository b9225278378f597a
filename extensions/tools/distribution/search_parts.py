"""Splits an open search into parts for several machines, and merges the parts' reports.

An open search tries every sequence of actions (acts) up to some length. A hash of a run's first
acts decides which part searches it; a run with fewer acts is in every part. The hash ignores the
order of these acts, so that runs which reach the same state are mostly in one part. A state that
several parts reach is searched by each of them.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from hashlib import sha256
from typing import NamedTuple

from malachi_model.checker.model.malachi.cluster.search.checked_model import JudgedRule
from malachi_model.checker.model.malachi.cluster.search.open_search import OpenSpace
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import InvariantReport, Report, Trace
from malachi_model.checker.search.tables import run_rule
from malachi_model.checker.search.traces import trace_of_moves
from malachi_model.checker.support.errors import InternalError

MISSING = "a missing part"
"""The reason reported for a split search that is unfinished because a report is missing."""


class Part(NamedTuple):
    """One part of a split search. The first acts of a run decide which part searches it."""

    number: int
    """The number of this part, counted from 1."""
    total: int
    acts: int
    """How many acts at the start of a run decide which part searches that run."""

    def __str__(self) -> str:
        return f"part {self.number} of {self.total}"

    def owns(self, first_acts: tuple[str, ...]) -> bool:
        """Return whether the runs that begin with these acts belong to this part."""
        digest = sha256("\n".join(first_acts).encode()).digest()
        return int.from_bytes(digest[:8]) % self.total == self.number - 1

    def narrow(self, model: Model) -> Model:
        """Restrict an unsearched model, in place, to the runs of this part, and return it."""
        rule = model.steps[0].rule
        assert isinstance(rule, JudgedRule), f"{model.name} is a model of the cluster"
        assert isinstance(rule.space, OpenSpace), f"{model.name} is an open search"
        rule.space.narrow(self.acts, self.owns)
        return model


def split_search(acts: int, total: int) -> list[Part]:
    """Split a search over all sequences of up to `acts` acts into `total` parts.

    The first `acts - 1` acts of a run decide which part it belongs to.
    """
    return [Part(number, total, acts - 1) for number in range(1, total + 1)]


def merge_reports(reports: Sequence[Report], *, is_missing: bool) -> Report:
    """Merge the reports of a search that was split into parts and found no violation.

    The counts are added up. `is_missing` says that some part sent no report; the result is then
    unfinished.
    """
    stops = [MISSING] * is_missing + [each.stopped_by for each in reports if each.stopped_by]
    first = reports[0]
    invariants = zip(*(each.laws for each in reports), strict=True)
    dead = (name for name in first.dead_rules if all(name in each.dead_rules for each in reports))
    return replace(
        first,
        verdict="unfinished" if stops else "holds",
        stopped_by=next(iter(stops), None),
        states=sum(each.states for each in reports),
        transitions=sum(each.transitions for each in reports),
        depth=max(each.depth for each in reports),
        seconds=sum(each.seconds for each in reports),
        rule_calls=sum(each.rule_calls for each in reports),
        laws=tuple(_merge_invariant_reports(each, is_whole=not stops) for each in invariants),
        dead_rules=() if stops else tuple(dead),
        layers=(),
        known=tuple(
            sorted(sum((Counter(dict(each.known)) for each in reports), Counter()).items())
        ),
    )


def _merge_invariant_reports(
    invariants: Sequence[InvariantReport], *, is_whole: bool
) -> InvariantReport:
    """Merge an invariant's reports from all parts; the verdict is `holds` if `is_whole`."""
    cases = [each.cases for each in invariants if each.cases is not None]
    met = [each.met for each in invariants if each.met is not None]
    return replace(
        invariants[0],
        verdict="holds" if is_whole else "unfinished",
        cases=sum(cases) if cases else None,
        met=sum(met) if met else None,
        is_all=all(each.is_all for each in invariants),
        but_for=tuple(sorted({name for each in invariants for name in each.but_for})),
    )


def merge_broken_reports(whole: Model, reports: Sequence[Report]) -> Report:
    """Merge a split search's reports, keeping the counterexample that one search would find.

    That is the shortest one. Ties are broken by the order of steps and outcomes.
    """
    traced = [(_moves_of(whole, each.trace), each.trace, each) for each in reports if each.trace]
    # `each[0]` is the list of moves.
    moves, trace, report = min(traced, key=lambda each: (len(each[0]), each[0]))
    shortest = (each for found, _, each in traced if len(found) == len(moves))
    broken = {
        invariant.name: invariant
        for each in shortest
        for invariant in each.laws
        if invariant.verdict == "broken"
    }
    invariants = tuple(broken.get(invariant.name, invariant) for invariant in report.laws)
    return replace(report, laws=invariants, trace=trace_of_moves(whole, moves, trace.law))


def _moves_of(whole: Model, trace: Trace) -> list[tuple[int, int]]:
    """Translate a trace from one part of a split search into moves of the whole model.

    Each move is a pair of a step's index and an outcome's index.
    """
    places = {step.name: place for place, step in enumerate(whole.steps)}
    state, found = whole.initial, []
    for move in trace.moves:
        step = whole.steps[places[move.step]]
        outcomes = run_rule(step, [state[name] for name in step.reads])
        labels = [each.label for each in outcomes]
        if move.label not in labels:
            raise InternalError(
                f"{whole.name}: a worker reported a step that the full model lacks: {move.label}"
            )
        number = labels.index(move.label)
        found.append((places[move.step], number))
        state = {**state, **dict(zip(step.writes, outcomes[number].values, strict=True))}
    return found
