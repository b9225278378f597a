"""The steps of brokers: store a batch, fence a log, answer a read, stop and come back.

A step's rule takes the values of the state variables `reads`, and each of its outcomes holds new
values for `writes`. Here `b1` says whether that broker is up, and `b1.s0` is its copy of segment 0.
`f1` is a frontend, `f1.1` the slot of its first batch, and `f1/s0` its fence of segment 0.
"""

from collections.abc import Hashable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import combinations

from malachi_model.checker.calls.event_recorder import Recorder
from malachi_model.checker.rules.first_topic import RANGE, TOPIC, segment_of
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.search.model import Outcome, Step
from malachi_model.extensions.archive.mechanisms.control_plane import give_up_batch
from malachi_model.extensions.archive.mechanisms.rolling import FENCE, fence_log
from malachi_model.extensions.archive.mechanisms.settings import FaultKind, ScopeSettings
from malachi_model.extensions.archive.mechanisms.stepping import (
    Conditions,
    Outcomes,
    done,
    fault,
    has_budget,
    is_down,
    is_up,
    step,
)
from malachi_model.extensions.archive.mechanisms.storing import APPEND, note_append
from malachi_model.extensions.archive.mechanisms.variables import (
    Answered,
    Closed,
    Copy,
    Failed,
    Fence,
    Reader,
    Sent,
    copy_name,
    halves_by_broker,
    stored_at,
)
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec import replies
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Appended, ReadReply, ReplicateReply, Sealed
from malachi_model.spec.truth import Delivered
from malachi_model.spec.vocabulary import Broker, Count, Dispatch, Offset, Page, SegmentId

PAGE = Count(1)
"""The consumer's page size. It is one record, so that reading a page is atomic."""


def broker_steps(settings: ScopeSettings, rules: Rules) -> Iterator[Step]:
    """Yield the steps of every storage broker, in a scope that models each broker separately."""
    for slot in settings.batch_variables if settings.has_brokers else ():
        for seq in range(settings.segments):
            yield from _BrokerAppend(settings, rules, slot, segment_of(seq)).steps()
        for broker in settings.brokers:
            variables = (slot.partition(".")[0], slot, broker)
            bounce, name = _Bounce(rules, slot), f"{slot} finds {broker} down"
            missed: Conditions = {slot: partial(_is_sent_to, broker), broker: is_down}
            yield step(
                name,
                rule_name="bounce",
                reads=variables,
                writes=variables[:2],
                rule=bounce,
                conditions=missed,
                makes=["give_up"],
            )
    for name in settings.frontends if settings.has_brokers else ():
        for seq in range(settings.segments):
            for broker in settings.brokers:
                yield from _BrokerFence(rules, name, broker, seq).steps()
    for broker in settings.brokers if settings.may(FaultKind.STOP) else ():
        yield from _stop_steps(settings, rules, broker)


def _is_sent_to(broker: Broker, slot: Hashable) -> bool:
    return isinstance(slot, Sent) and slot.dispatch.primary == broker


def _stop_steps(settings: ScopeSettings, rules: Rules, broker: Broker) -> Iterator[Step]:
    """Yield the steps in which a broker stops, comes back, or comes back without its disk.

    A message on its way to the broker may find it down, or arrive once it is back.
    """

    def stop(_: bool) -> Outcomes:
        return [Outcome(f"{broker} stops", (False,))]

    def come_back(_: bool, *copies: Copy) -> Outcomes:
        """[ROL-34] Bring the broker back with its disk intact."""
        kept = (None if copy is None else rules.come_back(copy) for copy in copies)
        return [Outcome(f"{broker} comes back", (True, *kept))]

    def lose_disk(_: bool, *copies: Copy) -> Outcomes:
        """Bring the broker back with an empty disk; no outcome unless the rules allow it."""
        label, blank = f"{broker} comes back without its disk", (None,) * len(copies)
        calls = Recorder(rules)
        for seq in range(len(copies)):
            calls.add_outer("store_drop", segment=segment_of(seq), broker=broker)
        return [done(label, (True, *blank), calls)] if rules.may_return_blank else ()

    variables = (broker, *(copy_name(broker, seq) for seq in range(settings.segments)))
    yield fault(
        f"{broker} stops",
        rule_name="stop",
        reads=variables[:1],
        rule=stop,
        conditions={broker: is_up},
    )
    yield step(
        f"{broker} comes back",
        rule_name="come back",
        reads=variables,
        rule=come_back,
        conditions={broker: is_down},
    )
    if settings.may(FaultKind.DISK):
        yield fault(
            f"{broker} comes back blank",
            rule_name="lose disk",
            reads=variables,
            rule=lose_disk,
            conditions={broker: is_down},
            makes=["store_drop"],
        )


@dataclass(frozen=True, slots=True)
class _BrokerAppend:
    """The steps in which a batch reaches the primary of one segment, and is replicated.

    The append and the copying to any subset of the followers are one atomic step. No state is lost
    by this. A fence between the two has the same effect as an earlier fence that makes the batch
    miss that follower.
    """

    settings: ScopeSettings
    rules: Rules
    slot: str
    segment_id: SegmentId

    @property
    def place(self) -> str:
        """The segment's short name for traces, such as `s1`."""
        return f"s{self.segment_id.seq}"

    def steps(self) -> Iterator[Step]:
        """Yield the normal append step and, if allowed, a fault in which followers miss it."""
        slot, brokers = self.slot, self.settings.brokers
        writes = (slot, *(copy_name(broker, self.segment_id.seq) for broker in brokers))
        reads = (*writes, *brokers)
        name = f"{slot} reaches {self.place}"
        sent = {slot: self.is_sent_here}
        yield step(
            name,
            rule_name="append",
            reads=reads,
            writes=writes,
            rule=self.deliver_to_all,
            conditions=sent,
            makes=APPEND,
        )
        if self.settings.may(FaultKind.MISS):
            yield fault(
                f"{name} short",
                rule_name="append short",
                reads=reads,
                writes=writes,
                rule=self.deliver_to_some,
                conditions=sent,
                makes=APPEND,
            )

    def is_sent_here(self, slot: Hashable) -> bool:
        """Return whether a batch is on its way to the segment."""
        return isinstance(slot, Sent) and slot.dispatch.segment_id == self.segment_id

    def deliver_to_all(self, slot: Sent, *variables: Hashable) -> Outcomes:
        """Deliver the batch to the primary, and through it to all followers that are up."""
        return self._append_outcomes(slot, variables, is_short=False)

    def deliver_to_some(self, slot: Sent, *variables: Hashable) -> Outcomes:
        """Deliver the batch to the primary, and let at least one live follower miss it."""
        return self._append_outcomes(slot, variables, is_short=True)

    def _append_outcomes(
        self, slot: Sent, variables: tuple[Hashable, ...], *, is_short: bool
    ) -> Outcomes:
        """Return the possible outcomes of a batch's arrival, or none if its primary is down.

        If `is_short`, at least one live follower misses the batch. Otherwise all of them get it.
        """
        # `variables` holds each broker's copy, and then whether each broker is up.
        logs, ups = halves_by_broker(self.settings.brokers, variables)
        held, sent = Map({each: log for each, log in logs.items() if log}), slot.dispatch
        live = [each for each in sent.replica_set[1:] if ups[each]]
        sizes = range(len(live)) if is_short else [len(live)]
        found: list[Outcome] = []
        for reached in (each for size in sizes for each in combinations(live, size)):
            copies, reply = self.rules.append_with_quorum(
                held, sent.replica_set, sent.base_offset, sent.records, frozenset(reached)
            )
            answered = Answered(sent, reply, slot.is_again)
            values = (answered, *(copies.get(broker) for broker in self.settings.brokers))
            is_new = all(values != each.values for each in found)
            if ups[sent.primary] and is_new and not (is_short and isinstance(reply, Sealed)):
                same = [each for each in reached if copies.get(each) == held.get(each)]
                ahead = [each for each in same if each in held and not held[each].fenced]
                label = self._trace_label(sent, (sent.primary, *reached), same, ahead, reply)
                calls = Recorder(self.rules, self.slot.partition(".")[0])
                found.append(done(label, values, note_append(calls, sent, reply)))
        return found

    def _trace_label(
        self,
        sent: Dispatch,
        reached: tuple[Broker, ...],
        unchanged: list[Broker],
        ahead: list[Broker],
        reply: ReplicateReply,
    ) -> str:
        # `reached` begins with the primary. The `unchanged` followers did not store the batch. Of
        # these, the ones in `ahead` have an unfenced copy.
        match reply:
            case Sealed(end):
                return f"{reached[0]} is fenced at {end} and refuses {self.slot}"
            case Appended(last):
                taking = " and ".join(each for each in reached if each not in unchanged)
                said = (
                    f"{self.slot} reaches {self.place} at {taking} and is {stored_at(sent, last)}"
                )
                for names, one, several in (
                    ([each for each in unchanged if each not in ahead], "refuses it", "refuse it"),
                    (ahead, "is ahead", "are ahead"),
                ):
                    if names:
                        said += f"; {' and '.join(names)} {several if names[1:] else one}"
                return said
            case _:
                where = " and ".join(reached)
                return f"{self.slot} reaches {self.place} at {where}, where no majority takes it"


@dataclass(frozen=True, slots=True)
class _Bounce:
    """The rule for a batch that is sent to a broker that is down."""

    rules: Rules
    slot: str

    def __call__(self, front: Frontend, slot: Sent, _: bool) -> Outcomes:
        """Fail the batch. Records that an earlier delivery of it stored stay where they are."""
        calls = Recorder(self.rules, self.slot.partition(".")[0])
        given_up = give_up_batch(calls, front, slot.dispatch)
        label = f"{self.slot} finds {slot.dispatch.primary} down and fails"
        return [done(label, (given_up, Failed()), calls)]


@dataclass(frozen=True, slots=True)
class _BrokerFence:
    """The steps in which a frontend's fence of one segment reaches one broker.

    They apply only if the frontend believes that this broker is the segment's primary.
    """

    rules: Rules
    name: str
    broker: Broker
    seq: int

    def steps(self) -> Iterator[Step]:
        """Yield the fence's two steps: one for a broker that is up, and one if it is down."""
        slot, copy = f"{self.name}/s{self.seq}", copy_name(self.broker, self.seq)
        reads, up = (slot, copy, self.broker), {slot: self.is_for_broker, self.broker: is_up}
        yield step(
            f"{slot} closes {copy}",
            rule_name="close",
            reads=reads,
            writes=reads[:2],
            rule=self.deliver_fence,
            conditions=up,
            makes=FENCE,
        )
        name, down = f"{slot} finds {self.broker} down", {**up, self.broker: is_down}
        reads = (self.name, slot, self.broker)
        yield step(
            name,
            rule_name="fail fence",
            reads=reads,
            writes=reads[:2],
            rule=self.fail_fence,
            conditions=down,
            makes=["forget_fence"],
        )

    def is_for_broker(self, fence: Fence | None) -> bool:
        """Return whether the fence is on its way to the broker."""
        return fence is not None and fence.closed is None and fence.roll.primary == self.broker

    def deliver_fence(self, fence: Fence, copy: Copy, _: bool) -> Outcomes:
        """Fence the broker's copy of the segment, and put the answer on its way back."""
        calls, held = Recorder(self.rules, self.name), copy or Log(fence.roll.start_offset)
        log, end, byte_size = fence_log(calls, fence.roll.segment_id, held, broker=self.broker)
        label = f"{self.name}'s fence closes s{self.seq} at {self.broker} at {end}"
        return [done(label, (Fence(fence.roll, Closed(end, byte_size)), log), calls)]

    def fail_fence(self, front: Frontend, fence: Fence, _: bool) -> Outcomes:
        """Fail the fence because the broker is down; the frontend stops waiting for it."""
        label = f"{self.name}'s fence of s{self.seq} finds {self.broker} down"
        calls = Recorder(self.rules, self.name)
        return [done(label, (calls.forget_fence(front, fence.roll), None), calls)]


def read_steps(settings: ScopeSettings, rules: Rules) -> Iterator[Step]:
    """Yield the steps in which the consumer reads each segment, if the scope has reads."""
    for seq in range(settings.segments if settings.reads else 0):
        copies = (copy_name(broker, seq) for broker in settings.brokers)
        reads = (settings.frontends[0], "consumer", *copies, *settings.brokers)
        read, left = _Consume(settings, rules, segment_of(seq)), {"consumer": _has_pages_left}
        yield step(
            f"the consumer reads s{seq}",
            rule_name="consume",
            reads=reads,
            writes=reads[1:2],
            rule=read,
            conditions=left,
            makes=["read_consume"],
        )


def _has_pages_left(consumer: Reader) -> bool:
    return has_budget(consumer.left)


class _OtherSegmentError(Exception):
    """Raised when a step for one segment finds that its read needs a different segment.

    The step for that other segment then makes the read.
    """


@dataclass(frozen=True, slots=True)
class _Consume:
    """The rule in which the consumer reads one page from a copy of this segment."""

    settings: ScopeSettings
    rules: Rules
    segment_id: SegmentId

    def __call__(self, front: Frontend, consumer: Reader, *variables: Hashable) -> Outcomes:
        """[RDG-17] Deliver the consumer's next record, if it is read from this segment."""
        # `variables` holds each broker's copy, and then whether each broker is up.
        logs, ups = halves_by_broker(self.settings.brokers, variables)
        held, asked = Map({each: log for each, log in logs.items() if log}), list[Broker]()

        def read_from_broker(
            broker: Broker, segment_id: SegmentId, offset: Offset, most: Count
        ) -> ReadReply:
            if segment_id != self.segment_id:
                raise _OtherSegmentError
            asked.append(broker)
            if not ups[broker] or broker not in held:
                return replies.Failed("no answer")
            replica_set = metadata_of(front.view, TOPIC).segments[segment_id].replica_set
            return self.rules.serve(held, replica_set, broker, offset, most)

        calls = Recorder(self.rules, self.settings.frontends[0])
        try:
            page = calls.read_consume(front, RANGE, consumer.cursor, PAGE, read_from_broker)
        except _OtherSegmentError:
            return ()
        if not isinstance(page, Page) or not page.records:
            return ()
        given = tuple(Delivered(self.segment_id, record) for record in page.records)
        after = Reader(consumer.left - 1, page.cursor, (*consumer.delivered, *given))
        words = " ".join(record.value.decode() for record in page.records)
        label = f"the consumer reads {words} from s{self.segment_id.seq} at {asked[-1]}"
        return [done(label, (after,), calls)]
