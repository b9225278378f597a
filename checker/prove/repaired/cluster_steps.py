"""The proof's steps of the storage brokers.

Each append, fence, copy and order is a message of its own. Delivering one never uses it up, so it
may be lost, late or repeated.

A step takes arbitrary inputs from its `Scene`, runs the real rule (`scene.rules`), and records
goals for the solver. Strings only name the unknowns and choices.
- `assume_valid(id)` returns a segment's `Lifetime`: its true history, which satisfies the
  invariant. `with_copies` returns it with some brokers' copies replaced.
- `assume(condition, id, ...)` relies on what a message's sender has proved of that segment.
- `claim`, `conclude` and `require` add goals. `claim_change(old, new)` adds the goal that the
  change keeps the whole invariant.
- `has_effect` marks the paths which show that the step can happen at all.

A *latch* is the end at which a copy was fenced, and the *edge* is a segment's sealed end.
"""

from collections.abc import Mapping
from typing import Any

from malachi_model.checker.prove.engine.stand_ins import symbolic_len
from malachi_model.checker.prove.repaired import invariant
from malachi_model.checker.prove.repaired.invariant import Lifetime
from malachi_model.checker.prove.repaired.scenes import (
    RANGE,
    AnySubset,
    Scene,
    Step,
    any_integer,
)
from malachi_model.checker.prove.repaired.symbols import (
    broker_number,
    broker_numbers,
    end_of,
    entry_of,
)
from malachi_model.checker.support.formulas import equal
from malachi_model.reference import calling, repairs
from malachi_model.reference.producing import RECORD_OVERHEAD
from malachi_model.reference.store import Latch, Log
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Appended, Failed, Sealed
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Offset, SegmentId


def lemma_follows(scene: Scene) -> None:
    """Prove from a segment's invariant that its copies keep the committed records."""
    it, end = scene.assume_valid(scene.segment_id("segment")), any_integer("end")
    facts = invariant.segment_facts(it, (*it.first_replicas, *it.replicas))
    scene.assumed += (formula for _, formula in facts)
    scene.conclude(invariant.committed_records_stay_on_a_majority, it, end)
    scene.conclude(invariant.committed_records_lie_below_the_edge, it, end)
    scene.conclude(invariant.a_sealed_segment_has_a_whole_copy, it)


def batch_arrives(scene: Scene) -> None:
    """Prove the step in which a primary takes a batch, and copies it at once to any followers."""
    written = any_integer("written before")
    sent = scene.dispatch(scene.batch(written))
    it = scene.assume_valid(sent.segment_id)
    scene.assumed.append(equal(written, it.written))
    # Two kinds of copy are enough, since an append treats a healed copy like a fenced one.
    drawn = {
        each: scene.copy(sent.segment_id, each, f"copy {n}", 2)
        for n, each in enumerate(sent.replica_set)
    }
    before = Map(pair for pair in drawn.items() if pair[1] is not None)
    reached = AnySubset(scene, "it reaches", sent.replica_set)
    given: Any = before, sent.replica_set, sent.base_offset, sent.records, reached
    after, reply = scene.rules.append_with_quorum(*given)
    changed = {b: after.get(b) for b in (*drawn, *after) if after.get(b) is not before.get(b)}
    new, end = scene.with_copies(it, changed), written + sent.count
    scene.require(isinstance(reply, Appended | Sealed | Failed))
    scene.has_effect = isinstance(reply, Appended)
    if not isinstance(reply, Sealed):  # the batch is forwarded, with the primary's copy before it
        old = drawn[sent.primary] or Log(sent.base_offset)
        scene.require(not old.fenced, equal(old.start, it.start), equal(end_of(old), written))
        scene.require(equal(new.written, end))
    if isinstance(reply, Appended):
        part = invariant.a_batch_is_acknowledged_where_it_was_written
        scene.conclude(part, written, sent.count, reply.last)
        scene.conclude(invariant.an_acknowledged_record_is_committed, new, end)
    for each in broker_numbers(changed):  # `copies_grow` proves that this keeps the invariant
        scene.conclude(invariant.a_batch_only_extends_open_copies, it, new, each)


def copies_grow(scene: Scene) -> None:
    """Prove that a segment's invariant still holds after a batch extends any of its copies."""
    sent = scene.dispatch(scene.batch())
    it = scene.assume_valid(sent.segment_id, sent.replica_set)
    changed = AnySubset(scene, "it grows at", sent.replica_set)
    new = scene.with_copies(it, {b: scene.open_log(f"copy {n}") for n, b in enumerate(changed)})
    for each in broker_numbers(changed):
        scene.assumed.append(invariant.a_batch_only_extends_open_copies(it, new, each))
    scene.has_effect = bool(changed)
    scene.claim_change(it, new)


def batch_reaches_follower(scene: Scene) -> None:
    """Prove the step in which one follower gets a batch that its primary has stored."""
    before = scene.open_log("before")
    sent = scene.dispatch(scene.batch(end_of(before)))
    it, end = scene.assume_valid(sent.segment_id), end_of(before) + sent.count
    scene.assume(invariant.a_sent_copy_was_written, sent.segment_id, before.start, end)
    follower = scene.pick("the follower", *sent.replica_set[1:])
    held, append = scene.copy(sent.segment_id, follower, "copy"), scene.rules.append_with_quorum
    is_reached = scene.may("it is reached")
    log, reply = calling.append_at_follower(
        append, sent, before, follower, held, is_reached=is_reached
    )
    new, scene.has_effect = scene.with_copies(it, {follower: log}), isinstance(reply, Appended)
    if isinstance(reply, Appended):
        part = invariant.a_batch_is_acknowledged_where_it_was_written
        scene.conclude(part, end_of(before), sent.count, reply.last)
        scene.conclude(
            invariant.a_replica_confirms_only_what_it_took, new, broker_number(follower), end
        )
    scene.claim_change(it, new)


def batch_is_acknowledged(scene: Scene) -> None:
    """Prove that a batch is committed if its primary counts a quorum of replicas that hold it."""
    sent, end = scene.dispatch(scene.batch()), any_integer("end")
    holders = (sent.primary, *AnySubset(scene, "it is held by", sent.replica_set[1:]))
    for each in broker_numbers(holders):
        scene.assume(invariant.a_replica_confirms_only_what_it_took, sent.segment_id, each, end)
    if scene.rules.is_quorum(len(holders), sent.replica_set):
        scene.claim(invariant.an_acknowledged_record_is_committed, sent.segment_id, end)


def _any_copy(scene: Scene, segment_id: SegmentId) -> tuple[Lifetime, Broker, Log | None]:
    """Assume that a segment is valid, and return its `Lifetime`, any broker and its copy there."""
    it, (broker,) = scene.assume_valid(segment_id), scene.brokers("broker", 1)
    return it, broker, scene.copy(segment_id, broker, "copy")


def fence_arrives(scene: Scene) -> None:
    """Prove the step in which any broker's copy is fenced, for a roll or by a coordinator."""
    it, broker, held = _any_copy(scene, scene.segment_id("fence"))
    scene.assumed += (it.is_opened, equal(start := any_integer("fence.start"), it.start))
    log, end, size = calling.fence_copy(scene.rules.fence, held, start)
    new, part = (
        scene.with_copies(it, {broker: log}),
        invariant.a_fence_answers_the_end_of_a_closed_copy,
    )
    scene.conclude(part, new, broker_number(broker), end)
    scene.claim_change(it, new)
    # Both the reply and the new latch must have the true size: that of an earlier latch, or else
    # that of the stored records.
    stored = sum(
        RECORD_OVERHEAD + symbolic_len(each.value) for each in (held or Log(start)).records
    )
    true = held.latch.byte_size if held and held.latch else stored
    found = size, log.latch.byte_size if log.latch else size
    scene.conclude(invariant.a_seal_has_the_true_size_and_time, found, (true, true))


def tail_arrives(scene: Scene) -> None:
    """Prove the step in which a broker takes its missing records from any broker's old copy."""
    it, broker, held = _any_copy(scene, segment_id := scene.segment_id("segment"))
    sent = scene.open_log("sent")
    scene.assume(invariant.a_sent_copy_was_written, segment_id, sent.start, end_of(sent))
    if scene.may("it was fenced"):
        sent = replace(sent, latch=Latch(any_integer("sent.latch"), any_integer("sent.bytes")))
    # Only a repair sends tails. An empty, open log where there was none counts as no change.
    log = scene.rules.with_tail(held or Log(sent.start), sent) if scene.has_tails else held
    is_unchanged = log is None or (held is None and not log.records and not log.fenced)
    scene.claim_change(it, it if is_unchanged else scene.with_copies(it, {broker: log}))


def broker_restarts(scene: Scene) -> None:
    """Prove the step in which a broker restarts with its disk intact."""
    it, broker, log = _any_copy(scene, scene.segment_id("segment"))
    if log is not None:
        scene.claim_change(it, scene.with_copies(it, {broker: scene.rules.come_back(log)}))


def copy_is_removed(scene: Scene) -> None:
    """Prove the step in which a broker deletes its copy of an expired or empty segment."""
    it, broker, log = _any_copy(scene, segment_id := scene.segment_id("segment"))
    scene.assume(invariant.only_expired_records_are_removed, segment_id)
    scene.claim_change(it, scene.with_copies(it, {broker: scene.rules.remove(log)}))


def overrun_is_cut(scene: Scene) -> None:
    """Prove the step in which a broker truncates its copy at the edge of its sealed segment."""
    it, broker, log = _any_copy(scene, segment_id := scene.segment_id("segment"))
    scene.assume(invariant.an_order_to_cut_names_the_edge, segment_id, edge := any_integer("edge"))
    if log is not None:
        scene.claim_change(it, scene.with_copies(it, {broker: scene.rules.cut(log, edge)}))


def healing_copy_arrives(scene: Scene) -> None:
    """Prove the step in which a broker stores a copy that healing has sent at any earlier time."""
    it, spare, old = _any_copy(scene, segment_id := scene.segment_id("segment"))
    _, seen = scene.assume_listed(segment_id, scene.segment("seen", RANGE, is_active=False))
    copy = scene.open_log("sent")
    scene.assume(invariant.a_healing_copy_is_whole, segment_id, copy.start, end := end_of(copy))
    copy = replace(copy, latch=Latch(Offset(end), any_integer("sent.bytes")))
    # With the repair that numbers removals, the copy is marked with the move that it was made for.
    if with_move := scene.rules.with_move:
        if scene.may("it was healed before"):
            copy = repairs.HealedLog(copy.start, copy.records, copy.latch, any_integer("sent.move"))
        copy = with_move(copy, old, repairs.next_move(seen))
    new, part = (
        scene.with_copies(it, {spare: copy}),
        invariant.a_spare_keeps_its_copy_until_its_move,
    )
    scene.conclude(part, new, broker_number(spare), entry_of(seen).moves)
    scene.claim_change(it, new)


def old_copy_is_cleared(scene: Scene) -> None:
    """Prove the step in which a broker gets the order to delete a copy that a move has replaced."""
    it, broker, log = _any_copy(scene, segment_id := scene.segment_id("segment"))
    part, move = invariant.an_order_to_clear_spares_listed_copies, any_integer("order.move")
    scene.assume(part, segment_id, broker_number(broker), move)
    if scene.rules.may_clear is None or scene.rules.may_clear(log, move):
        scene.claim_change(it, scene.with_copies(it, {broker: scene.rules.remove(log)}))


def replica_tells_its_end(scene: Scene) -> None:
    """Prove the step in which a broker tells a recovering frontend where its copy ends."""
    it, broker, log = _any_copy(scene, segment_id := scene.segment_id("segment"))
    scene.assumed += (it.is_opened, equal(start := any_integer("start"), it.start))
    end = (scene.rules.confirmed_end or end_of)(log or Log(start))
    scene.claim(
        invariant.a_recovery_hears_only_what_was_taken, segment_id, broker_number(broker), end
    )


STEPS: Mapping[str, Step] = {
    "a batch arrives": batch_arrives,
    "copies grow": copies_grow,
    "a batch reaches a follower": batch_reaches_follower,
    "a batch is acknowledged": batch_is_acknowledged,
    "a fence arrives": fence_arrives,
    "a tail arrives": tail_arrives,
    "a broker restarts": broker_restarts,
    "a copy is removed": copy_is_removed,
    "an overrun is cut": overrun_is_cut,
    "a healing copy arrives": healing_copy_arrives,
    "an old copy is cleared": old_copy_is_cleared,
    "a replica tells its end": replica_tells_its_end,
    "the lemma is concluded": lemma_follows,
}
