"""The durability proof's steps for the calls of a frontend.

These calls only send messages; none changes the control plane or a copy directly.

The invariant of a command is checked when the command is sent. It then gets no reply, or any reply
that the control plane can give, with any view that the invariant allows.
`control_steps.apply_and_claim` proves that this covers the real replies, and `reply_brings_a_view`
proves that it covers the real views.

In a step, `scene.rules` has the real functions, which return the new frontend, alone or first in a
tuple. `scene.assume` adds a premise, and `claim`, `conclude` and `require` add goals. The first
argument of `pick`, `may` and `any_integer` only names the choice or the unknown. `ascending(a, b)`
is the formula a <= b. A frontend's *horizon* limits its reads: it is the newest segment in its
view, and the offset (*mark*) up to which it knows records to be durable.
"""

from collections.abc import Callable, Mapping
from dataclasses import fields
from functools import partial
from typing import Any, cast

from malachi_model.checker.calls.unread_fields import UNREAD
from malachi_model.checker.invariants import abstract_log
from malachi_model.checker.invariants.abstract_log import Horizon
from malachi_model.checker.prove.engine.paths import ExcludedError
from malachi_model.checker.prove.engine.stand_ins import LazyMap, lazy_map, lazy_roll, symbolic_len
from malachi_model.checker.prove.repaired import (
    control_steps,
    coordinator_steps,
    invariant,
    lemma,
)
from malachi_model.checker.prove.repaired.scenes import (
    FIRST_VIEW,
    OTHER,
    RANGE,
    Scene,
    Step,
    any_integer,
    newest_seq,
    view_with,
)
from malachi_model.checker.prove.repaired.symbols import broker_number, broker_numbers, entry_of
from malachi_model.checker.rules.first_topic import TOPIC
from malachi_model.checker.support.formulas import ascending, equal
from malachi_model.reference import calling, coordinating, vnodes
from malachi_model.reference.calling import PendingRead
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.reference.vnodes import DEFAULT_VNODE, View, metadata_of
from malachi_model.spec.commands import (
    Command,
    DeleteSegment,
    RegisterSegment,
    ReplaceSegmentReplicas,
    SealSegment,
    SetSegmentReplicas,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import (
    Appended,
    CommandReply,
    Failed,
    Ok,
    Planned,
    Produced,
    ReplicateReply,
    Sealed,
    Unexpected,
)
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Dispatch, Head, Roll, SegmentId, VnodeId

TIMEOUT = Failed("timeout")
Learned = tuple[SegmentId, int]
"""A segment, and an offset up to which a frontend hears that it is committed or sealed."""


class _LazyReplyView(LazyMap[VnodeId, Metadata]):
    """The content of the view that comes with a command's reply, chosen when first read.

    It is any content that the invariant allows, but never equal to the frontend's previous view.
    """

    def __init__(self, scene: Scene, name: str, held: View) -> None:
        super().__init__(name, DEFAULT_VNODE, lambda _: metadata_of(scene.view(name), TOPIC))
        self.held: object = held.vnodes

    def __eq__(self, other: object) -> bool:
        return other is not self.held and super().__eq__(other)

    __hash__ = None  # type: ignore[assignment] # it has unknowns


class AnyFrontend:
    """An arbitrary frontend that satisfies the invariant. Its fields are chosen on first use."""

    def __init__(self, scene: Scene, view: View | None = None) -> None:
        self.scene = scene
        self.heard: list[tuple[Command, CommandReply]] = []
        # One broker more than a segment needs. They are unknowns, so a fixed ranking loses no case.
        brokers = scene.brokers("placed on", scene.replicas + 1)
        options = Options(
            brokers,
            scene.replicas,
            any_integer("segment_max_bytes"),
            rank_fun=lambda _segment_id, broker: -brokers.index(broker),
        )
        self.front = Frontend(
            options,
            scene.lazy_view("view") if view is None else view,
            heads=self._lazy_optional_entry("a head", self.head),
            rolling=self._lazy_optional_entry("an owed roll", self._any_pending_roll),
            journal=(),
            durable=self._lazy_optional_entry("a mark", partial(any_integer, "mark")),
            **{name: lemma.any_value(name, name) for name in lemma.FREE},
        )

    def _lazy_optional_entry(self, name: str, make: Callable[[], Any]) -> Any:  # noqa: ANN401 - any field
        """Return a map that chooses on first read to be empty, or to map `RANGE` to `make()`."""
        return lazy_map(name, RANGE, lambda _: make() if self.scene.may(f"it has {name}") else None)

    def head(self, name: str = "head") -> Head:
        """Return an arbitrary cached active segment (`Head`) that satisfies the invariant."""
        scene, start = self.scene, any_integer(f"{name}.start")
        segment_id, replicas = scene.segment_id(name), scene.brokers(f"{name}.replica")
        scene.assume(
            invariant.a_head_is_as_it_was_opened, segment_id, start, broker_numbers(replicas)
        )
        self.assume_reached(segment_id)
        return Head(segment_id, start, any_integer(f"{name}.bytes"), replicas)

    def assume_reached(self, segment_id: SegmentId) -> None:
        """Assume that the frontend's view lists this segment or a later one."""
        self.scene.assumed.append(ascending(segment_id.seq, newest_seq(self.front.view)))

    def _any_pending_roll(self) -> Roll:
        def sent_at(_draw: object) -> Any:  # noqa: ANN401 - a time or None
            return any_integer("owed.sent_at") if self.scene.may("its fence is sent") else None

        return lazy_roll(self.scene.roll("owed"), "owed.sent_at", sent_at)

    def answer_command(self, held: View, command: Any) -> tuple[View, CommandReply]:  # noqa: ANN401 - of a segment
        """Simulate the control plane: return any view and reply that a command may get.

        It also records the proof goal that the command satisfies the invariant.
        """
        scene, name = self.scene, f"reply {len(self.heard) + 1}"
        scene.claim_command(command)
        unheard = (TIMEOUT, Unexpected("garbled"))
        reply = scene.pick(name, *unheard, *control_steps.replies_to(command))
        self.heard.append((command, reply))
        if any(reply is each for each in unheard):
            return held, reply
        if promise := control_steps.reply_guarantee(command, reply):
            scene.assume(promise[0], command.segment_id, *promise[1:])
        if not isinstance(cast("object", held.vnodes), LazyMap):
            scene.require(len(scene.claim_view_shape(held)) <= scene.segments)
        came = held
        if not scene.may(f"{name} leaves the view as it is"):
            came = replace(FIRST_VIEW, vnodes=cast("Any", _LazyReplyView(scene, name, held)))
        # The log lists the newest segment that was ever opened, and the reply brings that.
        scene.assumed.append(ascending(newest_seq(self.front.view), newest_seq(came)))
        if isinstance(command, RegisterSegment) and isinstance(reply, Ok):
            scene.assumed.append(ascending(command.segment_id.seq, newest_seq(came)))
        return came, reply

    def claim_seals_have(self, size: int, sealed_at: int) -> None:
        """Record the proof goal that each seal that was sent has this size and this time."""
        for seal in (each for each, _ in self.heard if isinstance(each, SealSegment)):
            found = seal.byte_size, seal.sealed_at
            self.scene.conclude(
                invariant.a_seal_has_the_true_size_and_time, found, (size, sealed_at)
            )

    def claim_horizon(self, after: Frontend, learned: Learned | None) -> None:
        """Record the proof goal that a call moves the horizon only as the abstract log allows."""
        old, new = (
            Horizon(newest_seq(it.view), it.durable.get(RANGE, 0)) for it in (self.front, after)
        )
        # The mark may rise only up to an end that the call has learned.
        segment_id, end = learned or (SegmentId(RANGE, any_integer("none.seq")), 0)
        is_step = abstract_log.moves_horizon(old, new, segment_id.seq, ascending(new.mark, end))
        self.scene.conclude(invariant.each_step_is_one_of_the_abstract_log, is_step)

    def claim_invariant(
        self, after: Frontend, learned: Learned | None = None, *, is_read: bool = False
    ) -> None:
        """Record the proof goal that the frontend still satisfies the invariant after a call.

        `is_read` says that the call may replace the view without a note in the journal.
        """
        scene, before = self.scene, self.front
        newest = newest_seq(after.view)
        # Only changed fields need a proof. Comparing by identity leaves the lazy ones unevaluated.
        changed = {}
        for each in (it for it in fields(Frontend) if it.name not in UNREAD):
            new = getattr(after, each.name)
            while isinstance(new, lemma.MaybeForgotten):  # what holds of an entry holds without it
                new = new.source
            if new is not getattr(before, each.name):
                changed[each.name] = new
        scene.require(
            changed.keys() <= {*lemma.FREE, "view", "heads", "rolling", "journal", "durable"}
        )
        scene.require(after.journal is not None)
        for name in (*lemma.FREE, "heads", "rolling", "durable"):
            scene.require(lemma.has_no_other_range(changed.get(name, ())))
        if "view" in changed:
            scene.claim_view(after.view)
            scene.conclude(invariant.a_view_never_goes_back, newest_seq(before.view), newest)
            scene.require(is_read or bool(after.journal) or equal(newest_seq(before.view), newest))
        if "durable" in changed:
            self.claim_horizon(after, learned)
        for head in changed.get("heads", {}).values():
            scene.require(head.id.range_id == RANGE)
            scene.conclude(invariant.a_view_never_goes_back, head.id.seq, newest)
            given = head.start_offset, broker_numbers(head.replica_set)
            scene.claim(invariant.a_head_is_as_it_was_opened, head.id, *given)
        for roll in changed.get("rolling", {}).values():
            scene.claim_roll(roll)


def _one_command_of_each_kind(scene: Scene, name: str) -> tuple[control_steps.SegmentCommand, ...]:
    """Return four symbolic commands for one segment: register, seal, move and delete."""
    segment_id, replicas = scene.segment_id(name), scene.brokers(f"{name}.replica")
    move = SetSegmentReplicas(segment_id, replicas)
    if scene.counts_moves:
        named = scene.brokers(f"{name}.expected"), any_integer(f"{name}.moves")
        move = ReplaceSegmentReplicas(segment_id, replicas, *named)
    register = RegisterSegment(RANGE, segment_id, replicas, any_integer(f"{name}.start"))
    return register, control_steps.any_seal(segment_id), move, DeleteSegment(segment_id)


def reply_brings_a_view(scene: Scene) -> None:
    """Prove that after a command's reply, the caller's view is either unchanged or valid.

    A view is valid if the invariant allows it. The view before the reply may be invalid: in the
    middle of a produce, the caller may hold a view that the control plane never had.
    """
    held = view_with(scene.entries("view")) if scene.may("it is made up") else scene.view("view")
    command = scene.pick("the command", *_one_command_of_each_kind(scene, "command"))
    reply = scene.pick("the reply", *control_steps.replies_to(command))
    if promise := control_steps.reply_guarantee(command, reply):
        scene.assume(promise[0], command.segment_id, *promise[1:])
    log = scene.lazy_view("log")
    came = scene.rules.bring(log, held, command, reply)
    scene.conclude(invariant.a_view_never_goes_back, newest_seq(log), newest_seq(came))
    if came is not held:
        scene.require(came != held)
        scene.claim_view(came)


# Producing


def produce_is_planned(scene: Scene) -> None:
    """Prove the step in which a frontend plans a batch, opening or adopting a segment for it."""
    caller, batch = AnyFrontend(scene), scene.batch()
    after, reply = scene.rules.produce_plan(caller.front, TOPIC, batch, caller.answer_command)
    caller.claim_invariant(after)
    if isinstance(reply, Planned):
        scene.require(len(reply.dispatches) == 1)
        scene.claim_dispatch(sent := reply.dispatches[0], batch)
        scene.conclude(
            invariant.a_view_never_goes_back, sent.segment_id.seq, newest_seq(after.view)
        )


def produce_waits(scene: Scene) -> None:
    """Prove the step in which a frontend sends a batch and waits for the answer, in one call.

    The call must acknowledge the batch at the offsets that the primary assigned.
    """
    caller, batch, answers = AnyFrontend(scene), scene.batch(), list[ReplicateReply]()
    learned: list[Learned] = []

    def claim_and_answer_batch(sent: Dispatch) -> ReplicateReply:
        scene.claim_dispatch(sent, batch)
        end = any_integer("answer.offset")
        ways: tuple[ReplicateReply, ...] = (Appended(end), Sealed(end), TIMEOUT)
        answers.append(scene.pick("the primary answers", *ways))
        # `Appended` names the batch's last offset, so the committed records end one above it.
        learned.extend([(sent.segment_id, end + 1)] if answers[-1] is ways[0] else [])
        return answers[-1]

    after, reply = scene.rules.produce(
        caller.front, TOPIC, batch, claim_and_answer_batch, caller.answer_command
    )
    caller.claim_invariant(after, *learned[:1])
    if isinstance(reply, Produced):
        part, count = invariant.a_batch_is_acknowledged_where_it_was_written, symbolic_len(batch)
        (answer,), (placed,) = answers, reply.placements
        scene.claims.append(
            (part, isinstance(answer, Appended) and equal(placed.last, answer.last))
        )
        scene.conclude(part, placed.first, count, placed.last)


def batch_is_answered(scene: Scene) -> None:
    """Prove the step in which a frontend receives any answer to a batch, or gives the batch up."""
    rules, caller, sent = scene.rules, AnyFrontend(scene), scene.dispatch(scene.batch())
    end, kind = any_integer("answer.offset"), scene.pick("it hears", Appended, Sealed, Failed)
    caller.assume_reached(sent.segment_id)
    if kind is Appended:
        after = rules.adopt_answer(caller.front, sent, end)[0]
        caller.claim_invariant(after, (sent.segment_id, end + 1))
    elif kind is Sealed:
        caller.claim_invariant(rules.forget_sealed(caller.front, RANGE, sent.segment_id, end))
    else:
        caller.claim_invariant(rules.give_up(caller.front, RANGE, sent.count))


# Rolling


def rolls_are_requested(scene: Scene) -> None:
    """Prove the step in which a frontend requests rolls by age, from any view and any clock."""
    caller, listed = AnyFrontend(scene), vnodes.merged(scene.view("swept"))
    old = coordinating.age_rolls(listed, {TOPIC: any_integer("max_age")}, any_integer("now"))
    caller.claim_invariant(scene.rules.request_rolls(caller.front, old))


def fences_are_sent(scene: Scene) -> None:
    """Prove the step in which a frontend sends the fences that are due, at an arbitrary time."""
    caller, now, window = AnyFrontend(scene), any_integer("now"), any_integer("window")
    after, rolls = scene.rules.fences_to_send(caller.front, now, window)
    caller.claim_invariant(after)
    for roll in rolls:
        scene.claim_roll(roll)
        # If the rules guess an (end, size) without asking, it must be as good as a fence's answer.
        if guess := scene.rules.end_without_fence(caller.front, roll):
            part = invariant.a_fence_answers_the_end_of_a_closed_copy
            scene.claim(part, roll.segment_id, broker_number(roll.primary), guess[0])


def head_is_closed_by_hand(scene: Scene) -> None:
    """Prove the step in which an operator gets the `Roll` to fence a head, as before a split."""
    if (roll := scene.rules.active_roll(AnyFrontend(scene).front, RANGE)) is not None:
        scene.claim_roll(roll)


def fence_fails(scene: Scene) -> None:
    """Prove the step in which a frontend learns that its fence has failed."""
    caller = AnyFrontend(scene)
    caller.claim_invariant(scene.rules.forget_fence(caller.front, scene.roll("fence")))


def answer_is_recorded(scene: Scene, *, is_owed: bool) -> None:
    """Prove the step in which a frontend sends the seal for an answered fence.

    The fence is the frontend's own if `is_owed` is set, and else an operator's.
    """
    caller, roll = AnyFrontend(scene), scene.roll("fence")
    end, size, now = (any_integer(name) for name in ("answer.end", "answer.bytes", "now"))
    scene.assume_valid(roll.segment_id)
    part = invariant.a_fence_answers_the_end_of_a_closed_copy
    scene.assume(part, roll.segment_id, broker_number(roll.primary), end)
    record = scene.rules.record_fence if is_owed else scene.rules.record_seal
    caller.claim_invariant(record(caller.front, roll, end, size, now, caller.answer_command)[0])
    caller.claim_seals_have(size, now)


def reshape_is_sent(scene: Scene) -> None:
    """Prove the step in which a frontend sends a split or a merge, which is safe at any time."""
    caller, parents = AnyFrontend(scene), scene.pick("the parents", (RANGE,), (RANGE, OTHER))
    caller.claim_invariant(scene.rules.reshape(caller.front, parents, caller.answer_command)[0])


# Coordinating


def plan_is_sent(scene: Scene, kinds: tuple[type, ...]) -> None:
    """Prove the step in which a frontend sends the commands that a coordinator has planned.

    Healing's move was planned on the segment as that frontend's view still lists it.
    """
    view = scene.view("view")
    caller, listed = AnyFrontend(scene, view), [*metadata_of(view, TOPIC).segments.items()]
    if not listed:
        raise ExcludedError("the view lists no segment for the coordinator to plan for")
    segment_id, segment = scene.pick("it is about", *listed)
    if SealSegment in kinds:  # it was planned for the active segment, which had never moved
        segment = scene.segment("planned", RANGE, is_active=True)
    move = SetSegmentReplicas(segment_id, scene.brokers("move.replica"))
    seal = control_steps.any_seal(segment_id)
    plan = tuple(each for each in (seal, move) if type(each) in kinds)
    for command in plan:
        part, *given = coordinator_steps.plan_precondition(scene, segment, command)
        scene.assume(part, segment_id, *given)
    after, answer = scene.rules.apply_heal_reply(caller.front, plan, caller.answer_command)
    caller.claim_invariant(after)
    caller.claim_seals_have(*cast("tuple[int, int]", (seal.byte_size, seal.sealed_at)))
    if kinds == (SetSegmentReplicas,) and scene.rules.may_clear_old_copy(answer):
        ((sent, reply),) = caller.heard  # only then does `move_lands` allow an order to clear
        assert isinstance(sent, SetSegmentReplicas), "it is the move of the plan"
        pairs = zip(broker_numbers(sent.replica_set), broker_numbers(move.replica_set), strict=True)
        scene.require(reply == Ok(), equal(sent.segment_id.seq, segment_id.seq))
        scene.require(*(equal(*pair) for pair in pairs))
        named = getattr(sent, "moves", 0)
        scene.require(segment.length is None or equal(named, entry_of(segment).moves))


def nothing_is_planned(scene: Scene) -> None:
    """Prove the step in which a coordinator gives a frontend no commands to send."""
    caller = AnyFrontend(scene)
    caller.claim_invariant(scene.rules.apply_heal_reply(caller.front, (), caller.answer_command)[0])


def segment_expires(scene: Scene) -> None:
    """Prove the step in which retention deletes any segment that a request covers.

    Retention may then also delete the segment's copies.
    """
    rules, caller, segment_id = scene.rules, AnyFrontend(scene), scene.segment_id("expiring")
    scene.assume(invariant.only_a_covered_segment_is_deleted, segment_id)
    after, is_listed = calling.expire_segment(
        rules.delete_segment,
        rules.is_removal_repeated,
        caller.front,
        segment_id,
        caller.answer_command,
    )
    caller.claim_invariant(after)
    if rules.may_remove_copies(is_listed):
        scene.claim(invariant.only_expired_records_are_removed, segment_id)


# Refreshing and restarting


def read_is_installed(scene: Scene) -> None:
    """Prove the step in which a frontend replaces its view by a read of the control plane.

    The read is older than the view only if the frontend has journaled a command since it began.
    The control plane's shard (vnode) may have failed to answer it.
    """
    caller, commands = AnyFrontend(scene), _one_command_of_each_kind(scene, "journaled")
    journal = scene.pick("its journal has", (), *((each,) for each in commands))
    since = journal if journal and scene.may("that is newer than the read") else ()
    view = replace(FIRST_VIEW, vnodes=Map({DEFAULT_VNODE: vnodes.NOTHING}))
    read = PendingRead(view, frozenset({DEFAULT_VNODE}), since)
    if scene.may("the vnode answers"):
        read = PendingRead(scene.view("read"), since=since)
        is_newer = ascending(newest_seq(caller.front.view), newest_seq(read.view))
        scene.assumed.append(bool(since) or is_newer)
    after = scene.rules.install(replace(caller.front, journal=journal), read)
    caller.claim_invariant(after, is_read=True)


def ends_are_recovered(scene: Scene) -> None:
    """Prove the step in which a frontend recovers its range's end: any offset, or none."""
    caller, last = AnyFrontend(scene), SegmentId(RANGE, any_integer("last.seq"))
    end = scene.pick("the end is", None, any_integer("end"))
    caller.assume_reached(last)
    after = scene.rules.recover(caller.front, ((last, end),))
    caller.claim_invariant(after, None if end is None else (last, end))


def frontend_restarts(scene: Scene) -> None:
    """Prove the step in which a frontend starts or restarts, with a view of any age."""
    caller = AnyFrontend(scene)
    after = scene.rules.restart(caller.front, scene.view("read"))
    scene.require(not after.heads, not after.durable)
    caller.front = replace(caller.front, view=after.view)  # with neither, the view may go back
    scene.claim_view(after.view)
    caller.claim_invariant(after)


def helper_is_called(scene: Scene) -> None:
    """Prove that the functions in `lemma.HELPERS` do only what the other steps assume of them."""
    caller = AnyFrontend(scene)
    lemma.claim_helper_changes(scene, caller.front, partial(caller.head, "given"))


LEMMA = "a helper is called"
STEPS: Mapping[str, Step] = {
    "a failover is sent": partial(plan_is_sent, kinds=coordinator_steps.PLANS[2]),
    "a read is installed": read_is_installed,
    "a produce waits": produce_waits,
    "a produce is planned": produce_is_planned,
    "a reply brings a view": reply_brings_a_view,
    LEMMA: helper_is_called,
    "a fence is recorded": partial(answer_is_recorded, is_owed=True),
    "a seal is recorded": partial(answer_is_recorded, is_owed=False),
    "a move is sent": partial(plan_is_sent, kinds=coordinator_steps.PLANS[1]),
    "a seal is sent": partial(plan_is_sent, kinds=coordinator_steps.PLANS[0]),
    "an empty plan is sent": nothing_is_planned,
    "a batch is answered": batch_is_answered,
    "rolls are requested": rolls_are_requested,
    "fences are sent": fences_are_sent,
    "an operator closes the head": head_is_closed_by_hand,
    "a fence fails": fence_fails,
    "a split or merge is sent": reshape_is_sent,
    "a segment expires": segment_expires,
    "ends are recovered": ends_are_recovered,
    "a frontend restarts": frontend_restarts,
}
"""The proof's steps, by name.

Those with the most execution paths come first, so that parallel processes end at about the same
time.
"""
