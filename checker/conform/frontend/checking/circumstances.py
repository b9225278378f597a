"""Says which calls may differ from ours, because the user has fixed a bug in their own way.

A call is in a bug's *circumstances* if our fix changes its outcome, or if the frontend is in the
state from which that bug's harm comes. For example, a consumer reads a range whose ancestor is
unrecovered. Such a call may do anything but crash, and the search of the machine looks for harm.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cache
from typing import NamedTuple

from malachi_model.checker.conform.frontend.checking.behaviours import (
    Behaviour,
    CallInput,
    PossibleState,
    allowed_behaviours,
    behaviours_differ,
    predict_once,
)
from malachi_model.checker.conform.frontend.checking.mismatches import CallMismatch
from malachi_model.checker.conform.frontend.checking.oracles import UnaskedError
from malachi_model.checker.conform.frontend.checking.variants import Repairs
from malachi_model.checker.conform.transport.messages import Level
from malachi_model.checker.model.malachi.calls.environment import Backend, CommandAnswer
from malachi_model.checker.model.malachi.calls.freedoms import entry_of
from malachi_model.checker.model.malachi.calls.serving_calls import WIRE_OPERATIONS
from malachi_model.checker.model.malachi.fixes.declared_fixes import DeclaredFix
from malachi_model.reference import ranges, today
from malachi_model.reference.controlplane import active_segment, sealed_edge
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.repair_table import READS
from malachi_model.spec.replies import Refusal
from malachi_model.spec.vocabulary import RangeId

OF_MARKS = frozenset({*READS, "has_mark", "unrecovered", "consume_start", "is_consume_ready"})
"""The calls that show what no snapshot has, such as a range's durable mark."""


def _has_unrecovered_ancestor(front: Frontend, range_id: RangeId) -> bool:
    return not front.unrecovered.isdisjoint(today.ancestors_of(front, range_id))


def _has_gap_before_empty(front: Frontend, range_id: RangeId) -> bool:
    sources = (*today.ancestors_of(front, range_id), range_id)
    return any(any(today.gaps_before_empty(front, source)) for source in sources)


def _has_unlisted_head(front: Frontend, range_id: RangeId) -> bool:
    return range_id in front.heads and entry_of(front, front.heads[range_id].id) is None


def _counts_off_the_edge(front: Frontend, range_id: RangeId) -> bool:
    metadata = ranges.metadata(front)
    has_head = range_id in front.heads or active_segment(metadata, range_id)
    return not has_head and sealed_edge(metadata, range_id) not in {
        None,
        front.offsets.get(range_id, 0),
    }


def _counts_below_the_head(front: Frontend, range_id: RangeId) -> bool:
    listed = active_segment(ranges.metadata(front), range_id)
    return listed is not None and front.offsets.get(range_id, 0) < listed[1].start_offset


class Danger(NamedTuple):
    """The state of a range from which a bug's harm comes."""

    holds: Callable[[Frontend, RangeId], bool]
    calls: Collection[str]
    """The calls in which a fix may act on that state."""


OF_REFRESH = frozenset({"put_cache", "replay_journal", "drop_stale_active_segments"})
OF_PRODUCE = frozenset({"produce", "produce_plan", "produce_primaries", "stream_segment"})
DANGERS: Mapping[str, Danger] = {
    "mute-ancestor": Danger(_has_unrecovered_ancestor, OF_MARKS),
    "gap-before-empty": Danger(_has_gap_before_empty, READS),
    "stale-head": Danger(
        _has_unlisted_head, {*OF_REFRESH, *OF_PRODUCE, "stream_target", "active_roll"}
    ),
    "counter-off-edge": Danger(_counts_off_the_edge, OF_REFRESH | OF_PRODUCE),
    "refused-cursor": Danger(_counts_below_the_head, {*OF_REFRESH, "consume_start"}),
}
"""The bugs that a fix may well meet in other calls or states than ours does."""


@dataclass
class Circumstances:
    """Follows the calls of one run."""

    fixes: Iterable[DeclaredFix]
    repairs: Repairs
    level: Level
    touched: set[str] = field(default_factory=set)
    """The frontends that such a call may have left in another state than ours."""
    is_met: bool = False
    """Whether the latest call is in the circumstances of one of the bugs."""

    def note_call(
        self, broker: str, call: CallInput, state: PossibleState, backend: Backend, usual: Behaviour
    ) -> None:
        """Decide on a call that is about to be made. `usual` is what our frontend does in it."""
        self.is_met = any(
            _is_in_danger(fix, call, (state.front, usual.front))
            or (fix.bug.name == "refused-command" and _believes_a_refusal(state.front, usual))
            or self._is_changed_by(fix, call, state, backend, usual)
            for fix in self.fixes
        )
        if call.operation.name == "open":
            self.touched.discard(broker)
        elif self.is_met and not call.operation.is_query:
            self.touched.add(broker)

    def note_fork(self, broker: str, source: str) -> None:
        """Let a copy of a frontend have its source's past."""
        self.touched = self.touched - {broker} | ({broker} if source in self.touched else set())

    def excuses(self, broker: str, mismatch: CallMismatch) -> bool:
        """Return whether a difference in the latest call is left to the search."""
        if mismatch.outcome not in {"fail/reply", "fail/effect", "fail/state"}:
            return False
        if mismatch.outcome == "fail/state" and WIRE_OPERATIONS[mismatch.op].is_query:
            return False
        # An earlier call may have differed in a part of the state that this level does not see.
        is_late = broker in self.touched and (self.level != "L3" or mismatch.op in OF_MARKS)
        return self.is_met or is_late

    def _is_changed_by(
        self,
        fix: DeclaredFix,
        call: CallInput,
        state: PossibleState,
        backend: Backend,
        usual: Behaviour,
    ) -> bool:
        with suppress(UnaskedError):
            other = _toggled(self.repairs, fix)
            toggled = next(allowed_behaviours(call, state, backend, predict_once, other))
            return behaviours_differ(usual, toggled)
        return False


def _believes_a_refusal(before: Frontend, usual: Behaviour) -> bool:
    """Whether a call changes the view although it is refused. Our fix covers only registrations."""
    answers = [it.answer for it in usual.exchanges if isinstance(it.answer, CommandAnswer)]
    is_applied = any(isinstance(it.reply, Refusal) and it.view == "apply" for it in answers)
    return is_applied and usual.front.view != before.view


def _is_in_danger(fix: DeclaredFix, call: CallInput, fronts: Iterable[Frontend]) -> bool:
    danger = DANGERS.get(fix.bug.name)
    if danger is None or call.operation.name not in danger.calls:
        return False
    named = call.args.get("range")
    return any(
        danger.holds(front, range_id)
        for front in fronts
        for range_id in ([named] if named else ranges.metadata(front).ranges)
    )


@cache
def _toggled(repairs: Repairs, fix: DeclaredFix) -> Repairs:
    """Return a protocol with our fix of a bug, or without it if it has that fix."""
    assert repairs.today, "no other protocol has such fixes"
    fixed = repairs.today.fixed_bugs ^ fix.as_ours().changes
    return replace(repairs, today=replace(repairs.today, fixed_bugs=fixed))
