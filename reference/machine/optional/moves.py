"""The coordinator's jobs on a single sealed segment: it moves a replica, or lets it expire."""

from dataclasses import dataclass

from malachi_model.reference import calling, repairs
from malachi_model.reference.calling import Healing
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.machine import actions, shortcuts, variants
from malachi_model.reference.machine.state import State, require
from malachi_model.spec.additions import Usage
from malachi_model.spec.commands import SetSegmentReplicas
from malachi_model.spec.vocabulary import Broker, Segment, SegmentId


@dataclass
class WithGaps(State):
    """A state in which retention may pick any segment."""

    dropping: int | None = None
    """The argument of `drop`, during that step."""

    def too_old(self, metadata: Metadata) -> tuple[SegmentId, ...]:
        """Return the segments that retention removes now."""
        if self.dropping is None:
            return super().too_old(metadata)
        return (_sealed(metadata, self.dropping),)


def drop(state: WithGaps, place: int) -> None:
    """Retention removes one sealed segment. If that is not the oldest, it leaves a gap."""
    state.dropping = place
    state.do(actions.expire)
    state.dropping = None


def _sealed(metadata: Metadata, place: int) -> SegmentId:
    """Return one of the sealed segments that have records, counting from the oldest."""
    found = sorted(segment_id for segment_id, it in metadata.segments.items() if it.length)
    require(place < len(found))
    return found[place]


def move(state: State, place: int, spare: int) -> None:
    """The scrubber copies a segment, to replace its primary. Its frontend has not refreshed."""
    segment_id = _sealed(state.metadata, place)
    segment = state.metadata.segments[segment_id]
    if state.is_today:  # Malachi's scrubber moves no segment that its node's view calls active
        seen = state.rules.metadata(state.front).segments.get(segment_id)
        require(seen is None or seen.length is not None)
    primary = segment.replica_set[0]
    in_turn = sorted(state.live, key=lambda broker: broker < primary)
    spares = [broker for broker in in_turn if broker not in segment.replica_set]
    require(spare < len(spares))
    plan = calling.begin_healing(segment_id, segment, primary, spares[spare])
    require(actions.copy_to_spare(state, plan, segment, name_copy))


def name_copy(state: State, plan: Healing, seen: Segment) -> None:
    """The scrubber lists the new copy, and then orders the old one to be deleted."""
    is_replaced = False
    if shortcuts.bypasses(state, name_copy, actions.relist):
        before = state.metadata.segments.get(plan.segment_id)
        state.do(actions.relist, plan, seen)
        after = state.metadata.segments.get(plan.segment_id)
        is_replaced = after is not None and after != before and plan.dead not in after.replica_set
    elif state.rules.may_name(plan) and variants.is_as_planned(state, plan, seen):
        command = SetSegmentReplicas(plan.segment_id, state.rules.healed_set(plan))
        state.front, reply = state.rules.apply_heal_reply(state.front, (command,), state.tell)
        is_replaced = state.rules.may_clear_old_copy(reply)
    if is_replaced:
        state.send(clear, plan.segment_id, plan.dead, repairs.next_move(seen))


def clear(state: State, segment_id: SegmentId, broker: Broker, number: int) -> None:
    """A broker deletes its replaced copy, unless a repair sees that it is newer (REP-23)."""
    log, may_clear = state.copies(segment_id).get(broker), state.rules.may_clear
    if broker in state.live and (may_clear is None or may_clear(log, number)):
        state.store(segment_id, broker, state.rules.remove(log))


SPONTANEOUS = {drop: [(0,), (1,)], move: [(0, 0), (0, 1), (1, 0)]}
TO_BROKERS = (clear,)
TO_FRONTENDS = (name_copy,)
USAGE = {
    drop: Usage(needs=("close",), steers=(actions.expire,)),
    move: Usage(needs=("close",), sends=(name_copy, clear)),
}
