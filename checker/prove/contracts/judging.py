"""Runs an obligation on every execution path, and judges each path by the invariants.

An *obligation* draws its inputs, calls the rules, and returns a `Scene`. Each of the scene's checks
then has paths of its own, so that the choices of two checks add up and do not multiply. A
counterexample counts only if it also fails on plain integers.
"""

import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from functools import partial
from traceback import extract_tb
from typing import Any, NamedTuple

from malachi_model.checker.calls.event_recorder import AnyEvent
from malachi_model.checker.invariants import projection
from malachi_model.checker.invariants.bindings import all_invariants, bindings_of
from malachi_model.checker.invariants.queries import Queries
from malachi_model.checker.invariants.subjects import StepEvents, event_kind
from malachi_model.checker.prove.contracts.display import lines_of
from malachi_model.checker.prove.engine import stand_ins
from malachi_model.checker.prove.engine.implication import (
    NEVER_TAKEN,
    condition_json,
    obligation_json,
)
from malachi_model.checker.prove.engine.loops import watching_loops
from malachi_model.checker.prove.engine.paths import CodePath, Explorer, ReplayedDraw, using_draw
from malachi_model.checker.prove.engine.solving import Solver, UndecidedError
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.support.checkouts import path_in_model
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.versions.patching import Patch, replaced
from malachi_model.spec.premises import Judgement, clause_cited, premise_of, premises
from malachi_model.spec.vocabulary import SegmentId

_INVARIANTS = all_invariants()
_PREMISES = premises()


class Case(NamedTuple):
    """An invariant with its arguments. It is evaluated only if it is claimed."""

    invariant: Judgement
    is_met: Callable[[], bool]
    """Whether its precondition holds."""
    holds: Callable[[], bool]


Check = Callable[[], Iterable[Case]]


class Scene(NamedTuple):
    """What one execution path of an obligation has done."""

    checks: Sequence[Check]
    story: Callable[[], tuple[Mapping[str, object], Mapping[str, object]]]
    """Returns the inputs and the results by name, for a counterexample."""


Obligation = Callable[[Rules, Collection[str]], Scene]
"""Takes the rules, and the names of the invariants that are claimed."""


def case(invariant: Judgement, *arguments: object) -> Case:
    """Return the claim that an invariant holds for these arguments."""
    premise = _PREMISES.get(invariant.__name__)
    return Case(
        invariant, lambda: premise is None or premise(*arguments), partial(invariant, *arguments)
    )


def the_proof_covers_the_result(is_covered: bool) -> bool:
    """[RNG-3] A step leaves only values that the proof takes as inputs of the next one."""
    return is_covered


CLOSURE = the_proof_covers_the_result.__name__


class Bound:
    """An invariant, with the way in which `invariants/table.py` finds its arguments in a search."""

    def __init__(self, invariant: Judgement) -> None:
        self.name = invariant.__name__
        self.binding = binding = bindings_of(invariant)[-1]
        # This argument is read from the control plane, although no search has to declare that.
        self.needs = {"control"} if "recorded: Listing | None" in binding.keys else {*binding.needs}
        self._is_met = binding.as_predicate(premise_of(invariant).is_met, otherwise=False)
        self._holds = binding.as_predicate(invariant, otherwise=True)

    def cases(self, events: Sequence[AnyEvent], before: Queries, after: Queries) -> Iterator[Case]:
        """Yield a case for each range or segment on which a search would check it."""
        for subject in self.binding.select(StepEvents(events, before, after)):
            is_met, holds = partial(self._is_met, subject), partial(self._holds, subject)
            yield Case(self.binding.invariant, is_met, holds)


BOUND = {
    name: Bound(invariant) for name, invariant in _INVARIANTS.items() if bindings_of(invariant)
}


def checks_of(
    names: Iterable[str], needs: set[str], events: Sequence[AnyEvent], *states: Queries
) -> list[Check]:
    """Return a check for each named invariant that needs just these data, and is due in a step.

    `states` are those before and after the step. Invariants of states are due in every step.
    """
    kinds = {*map(event_kind, events)}
    return [
        partial(bound.cases, events, *states)
        for bound in filter(None, map(BOUND.get, names))
        if bound.needs == needs and (not bound.binding.calls or bound.binding.calls & kinds)
    ]


@contextmanager
def symbolic_values() -> Iterator[None]:
    """Within the block, the rules run on the values of `arbitrary`."""
    patches = [
        # A map then finds an id with an unknown number by `==`, which takes both branches.
        Patch(SegmentId, "__hash__", lambda segment_id: hash(segment_id.range_id)),
        # The other proofs cache a view's segments, but here those differ from path to path.
        Patch(stand_ins, "INSTEAD", {projection.seen_by: stand_ins.lazy_seen_by}),
    ]
    with replaced(patches), stand_ins.symbolic_lengths():
        yield


class _Replay(ReplayedDraw):
    def integer(self, name: str, at_least: int | None = None) -> int:
        """Give its least value to an unknown that only the counterexample's text asks for."""
        return self.values.get(name, at_least or 0)


class Attempt:
    """The proof of some invariants for one obligation. It ends at the first path that fails."""

    def __init__(self, name: str, run: Obligation, rules: Rules, claimed: Collection[str]) -> None:
        self._name = name
        self._run = partial(run, rules, claimed)
        self._claimed = {*claimed, CLOSURE}
        self._paths = Counter[Judgement]()
        self._met: set[Judgement] = set()
        self._refuted: dict[Judgement, object] = {}
        self.taken: set[str] = set()
        """The probed branches of the rules that some whole path has taken."""
        self.constants: set[int] = set()
        """The numbers with which some path has compared an unknown."""

    def prove(self, solver: Solver, probes: set[str]) -> dict[str, Any]:
        """Return the result as JSON. The rules' probes, if there are any, report to `probes`."""

        def run() -> Scene:
            probes.clear()  # what an excluded path or a check has taken does not count
            return self._run()

        explorer, count, unknown, began = Explorer(solver), 0, None, time.process_time()
        try:
            with (
                symbolic_values(),
                watching_loops() as loops,
                closing(explorer.paths(run)) as paths,
            ):
                for path in paths:
                    count += 1
                    self.taken |= probes
                    self.constants.update(abs(atom.bound) for atom in path.condition)
                    self._judge(explorer, path)
                    if self._refuted:
                        break
            unknown = None if self._refuted else loops.doubt
        except RuleError:
            raise
        except Exception as error:  # noqa: BLE001 - a rule may raise anything, and nothing is proved then
            unknown = error_in_words(error)
        unknown = unknown or (None if count else NEVER_TAKEN)
        why_open = unknown or ("a counterexample ended the proof" if self._refuted else None)
        verdicts = [
            condition_json(it.__name__, clause_cited(it), paths, 0, why_open, self._refuted.get(it))
            for it, paths in self._paths.items()
            if it in self._met or it in self._refuted
        ]
        effort = obligation_json(self._name, 0, count, time.process_time() - began, 0)
        return {**effort, "unknown": unknown, "laws": verdicts}

    def _judge(self, explorer: Explorer, path: CodePath[Scene]) -> None:
        # A check is replayed for each of its paths, and must skip the same preconditions in all.
        known = frozenset(self._met)
        for index, check in enumerate(path.outcome.checks):
            for branch in explorer.branches(partial(self._violated, check, known)):
                for invariant in branch.outcome:
                    if invariant not in self._refuted:
                        draw = _Replay(branch.witness, {**path.picks, **branch.picks})
                        self._refuted[invariant] = self._counterexample(invariant, index, draw)

    def _violated(self, check: Check, known: Collection[Judgement]) -> list[Judgement]:
        """Return the invariants that fail on this path of a check, and note those that apply."""
        violated = []
        for invariant, is_met, holds in check():
            if invariant.__name__ in self._claimed:
                self._paths[invariant] += 1
                if invariant not in known and is_met():
                    self._met.add(invariant)
                if not holds():
                    violated.append(invariant)
        return violated

    def _counterexample(self, invariant: Judgement, index: int, draw: _Replay) -> object:
        """Replay a failing check on plain integers, and return it as JSON."""
        with using_draw(draw):
            scene = self._run()
            if all(it.holds() for it in scene.checks[index]() if it.invariant is invariant):
                raise UndecidedError(f"{invariant.__name__} fails only on symbolic values")
            before, after = map(lines_of, scene.story())
        texts = {"before": before, "changes": [], "after": after, "excluded_by": []}
        return {"label": self._name, **texts, "picks": draw.picks, "values": draw.values}


def error_in_words(error: Exception) -> str:
    """Say why an obligation is undecided, with the line of the rules at which it stopped."""
    if isinstance(error, UndecidedError):
        return str(error)
    frames = extract_tb(error.__traceback__)
    places = [f"{path_in_model(frame.filename)}:{frame.lineno}" for frame in frames]
    place = next((it for it in reversed(places) if it.startswith("reference/")), places[-1])
    return f"{place}: {type(error).__name__}: {error}"
