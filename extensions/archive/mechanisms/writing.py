"""The steps that change a topic while a consumer reads it: produce, roll, split, expire.

Each such change (an "act") is one atomic step here; other scopes interleave its stages.

The writing frontend always holds the newest view. It forgets everything else when it restarts.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

from malachi_model.checker.calls.event_recorder import Recorder
from malachi_model.checker.invariants.projection import listing_in
from malachi_model.checker.model.malachi.cluster.state import segment_name
from malachi_model.checker.rules.first_topic import BROKERS, TOPIC
from malachi_model.checker.rules.rules import NOW, Rules
from malachi_model.checker.search.model import Outcome, Step
from malachi_model.extensions.archive.mechanisms.control_plane import (
    ControlPlane,
    restart_without_journal,
)
from malachi_model.extensions.archive.mechanisms.refreshing import recover_ends
from malachi_model.extensions.archive.mechanisms.rolling import fence_log
from malachi_model.extensions.archive.mechanisms.settings import ScopeSettings
from malachi_model.extensions.archive.mechanisms.stepping import Outcomes, done, relabel, step
from malachi_model.extensions.archive.mechanisms.storing import note_append
from malachi_model.extensions.archive.mechanisms.variables import (
    Consumer,
    Left,
    Logs,
    Past,
    listed_ranges,
    position_of,
    range_of,
    spend,
)
from malachi_model.reference import vnodes
from malachi_model.reference.controlplane import active_segment
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.frontend import open as open_frontend
from malachi_model.reference.store import Log, append_past_latch
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import CreateTopic, DeleteSegment, DeleteTopic, SealSegment
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Appended, Planned
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace

VARIABLES = ("f2", "control", "logs", "past", "left")
NAMES = {"expire": "retention expires", "fail over": "a head fails over"}
JUDGED = {
    "expire": ("store_drop",),
    "remake": ("store_drop",),
    "restart": ("restart",),
    "recover": ("seed_range_state",),
}
"""For each kind of change to the topic, the kinds of events that invariants check.

Other changes are not checked. They make several calls that modify the control plane or a log, and
the model does not keep the states between those calls.
"""


class Topic(NamedTuple):
    """The state that a change to the topic, such as a produce or a roll, works on.

    It has a frontend, the control plane, the logs, and all records that were ever acknowledged
    (`past`).
    """

    front: Frontend
    view: View
    logs: Logs
    past: Past = Map()


Act = Callable[[Topic, Left], Iterable[Outcome]]
"""A change to the topic, such as a roll: returns each possible outcome, with the new `Topic`."""


def writer_steps(settings: ScopeSettings, rules: Rules) -> Iterator[Step]:
    """Yield every step that changes the topic while a consumer reads it."""
    if not settings.has_consumer:
        return
    writer = _TopicChanges(settings, rules)
    for rule_name, act in writer.allowed_changes(settings.future):
        yield step(
            NAMES.get(rule_name, f"f2 {rule_name}s"),
            rule_name=rule_name,
            reads=VARIABLES,
            rule=act,
            makes=JUDGED.get(rule_name, ()),
        )
    if settings.future.own:
        variables = ("f1", "control", "logs", "left")
        change = _LimitedChange("own", writer.reshape_on_reader)
        yield Step("f1 reshapes", "reshape here", variables, variables, change)


def initial_reader_state(settings: ScopeSettings, rules: Rules) -> dict[str, Hashable]:
    """Return the initial state of a consumer's scope: two frontends, a topic and the consumer.

    The changes in `settings.before` are already applied to the topic.
    """
    view = vnodes.command(vnodes.single(), CreateTopic(TOPIC, settings.bits), NOW)[0]
    front = open_frontend(brokers=BROKERS, replication_factor=len(BROKERS), view=view)
    front = replace(front, options=replace(front.options, position_fun=position_of))
    # The values of `VARIABLES`. Each change takes its first outcome until its budget is used up.
    written: tuple[Any, ...] = (front, view, Map(), Map(), settings.before)
    for _, act in _TopicChanges(settings, rules).allowed_changes(settings.before):
        while found := act(*written):
            written = found[0].values
    _, view, logs, _, _ = written
    return {
        "f1": recover_ends(rules, replace(front, view=view), logs),
        **dict(zip(VARIABLES, written, strict=True)),
        "left": settings.future,
        "troubles": settings.troubles,
        "c1": Consumer(range_of(0)),
    }


@dataclass(frozen=True, slots=True)
class _LimitedChange:
    """The rule for a change to the topic that may happen only a limited number of times."""

    count: str
    """The name of the field of `Left` that counts how often the change may still happen."""
    act: Act

    def __call__(self, *variables: Hashable) -> Outcomes:
        """Make the change and reduce its budget, or return no outcome if the budget is used up."""
        *topic, left = variables
        assert isinstance(left, Left), "it is the last variable"
        if not getattr(left, self.count):
            return ()
        found, fewer = self.act(Topic(*topic), left), spend(left, self.count)  # type: ignore[arg-type] # state variables have no types
        return [relabel(each, each.label, (*each.values[: len(topic)], fewer)) for each in found]


@dataclass(frozen=True, slots=True)
class _TopicChanges:
    """The rules that change the topic while it is read, such as produce, roll and expire."""

    settings: ScopeSettings
    rules: Rules

    def allowed_changes(self, left: Left) -> Iterator[tuple[str, Callable[..., Outcomes]]]:
        """Yield (rule name, rule) for each kind of change to the topic that `left` still allows."""
        acts: tuple[tuple[str, str, Act], ...] = (
            ("produce", "keys", self.produce),
            ("open", "spares", self.open_empty),
            ("roll", "rolls", self.roll),
            ("reshape", "shapes", self.reshape),
            ("expire", "expiries", self.expire),
            ("fall short", "shortages", self.store_unacknowledged),
            ("fail over", "failovers", self.fail_over),
            ("restart", "deaths", self.restart),
            ("remake", "remakes", self.remake),
        )
        for rule_name, count, act in acts:
            if getattr(left, count):
                yield rule_name, _LimitedChange(count, act)
                if rule_name == "restart":
                    yield "recover", self.recover

    def produce(self, topic: Topic, left: Left) -> Iterator[Outcome]:
        """Yield the outcome in which the next record is stored and acknowledged, if it can be."""
        key, *later = left.keys
        # The record's value is the number of records still to come, which makes it unique.
        record = vocabulary.Record(str(key).encode(), f"{len(later)}".encode())
        for after, sent, calls in self._plan(topic, record):
            log, reply = self.rules.append(_log_for(sent, after), sent.records)
            if isinstance(reply, Appended):
                note_append(calls, sent, reply)
                adopted, _ = calls.adopt_answer(after.front, sent, reply.last)
                kept = (*after.past.get(sent.segment_id, ()), log.records[-1])
                past = after.past.set(sent.segment_id, kept)
                logs = after.logs.set(sent.segment_id, log)
                label = f"f2 produces key {key} to {segment_name(sent.segment_id)} at {reply.last}"
                yield done(label, Topic(adopted, after.view, logs, past), calls)

    def open_empty(self, topic: Topic, _: Left) -> Iterator[Outcome]:
        """Open a head segment for a batch that is then lost, so the segment stays empty."""
        for after, sent, calls in self._plan(topic, vocabulary.Record(b"0", b"lost")):
            if after.view != topic.view:
                logs = after.logs.set(sent.segment_id, Log(sent.base_offset))
                label = f"f2 opens {segment_name(sent.segment_id)}, and its batch is lost"
                yield done(label, after._replace(logs=logs), calls)

    def store_unacknowledged(self, topic: Topic, _: Left) -> Iterator[Outcome]:
        """Store a batch at the primary only, without acknowledging it."""
        for after, sent, calls in self._plan(topic, vocabulary.Record(b"0", b"short")):
            log = append_past_latch(_log_for(sent, after), sent.records)
            label = f"a batch reaches the primary of {segment_name(sent.segment_id)} alone"
            note_append(calls, sent, Appended(vocabulary.Offset(log.end - 1)), "store_force")
            yield done(label, after._replace(logs=after.logs.set(sent.segment_id, log)), calls)

    def roll(self, topic: Topic, _: Left) -> Iterator[Outcome]:
        """Yield for each head segment the outcome in which it is fenced and sealed."""
        for head in _heads_of(topic.view):
            seq, calls = head.range_id.seq, Recorder(self.rules, "f2")
            yield done(f"f2 rolls r{seq}", _seal_head(calls, _refresh(calls, topic), seq), calls)

    def reshape(self, topic: Topic, left: Left) -> Iterator[Outcome]:
        """Seal the head segments of the next parent ranges, and split or merge those ranges."""
        calls = Recorder(self.rules, "f2")
        return self._seal_and_reshape(calls, _refresh(calls, topic), left.shapes[0])

    def reshape_on_reader(self, topic: Topic, left: Left) -> Iterator[Outcome]:
        """Run a split or a merge on the consumer's frontend, whose view may be stale."""
        return self._seal_and_reshape(Recorder(self.rules, "f1"), topic, left.own[0])

    def expire(self, topic: Topic, _: Left) -> Iterator[Outcome]:
        """[HEA-22] Yield two outcomes for each segment that may expire: its copies go, or stay."""
        for each in self._expirable_segments(topic.view):
            calls = Recorder(self.rules)
            after = topic._replace(view=calls.command_as_other(topic.view, DeleteSegment(each))[0])
            label = f"retention removes {segment_name(each)}"
            more = Recorder(self.rules, "", *calls.events)
            more.add_outer("store_drop", segment=each)
            yield done(
                f"{label} with its copies", after._replace(logs=topic.logs.delete(each)), more
            )
            yield done(label, after, calls)

    def fail_over(self, topic: Topic, _: Left) -> Iterator[Outcome]:
        """[HEA-10] Yield for each head the outcome of sealing it after its acknowledged records."""
        for head in _heads_of(topic.view):
            start = metadata_of(topic.view, TOPIC).segments[head].start_offset
            end = max([start, *((each.offset or 0) + 1 for each in topic.past.get(head, ()))])
            seal = SealSegment(head, vocabulary.Count(end - start), vocabulary.ByteSize(0), NOW)
            calls = Recorder(self.rules, "f2")
            view = calls.command_as_other(topic.view, seal)[0]
            after = topic._replace(front=calls.install(topic.front, view), view=view)
            yield done(f"a failover seals {segment_name(head)} at {end}", after, calls)

    def restart(self, topic: Topic, _: Left) -> Iterator[Outcome]:
        """Restart the writing frontend: it loses its memory, and reads the control plane."""
        calls = Recorder(self.rules, "f2")
        born = restart_without_journal(calls, topic.front, topic.view)
        yield done("f2 restarts", topic._replace(front=born), calls)

    def recover(self, front: Frontend, view: View, logs: Logs, past: Past, left: Left) -> Outcomes:
        """Refresh the writing frontend and recover its ranges' ends, if that changes anything."""
        calls = Recorder(self.rules, "f2")
        recovered = recover_ends(calls, replace(front, view=view), logs)
        if recovered == front:
            return ()
        return [done("f2 recovers", (recovered, view, logs, past, left), calls)]

    def remake(self, topic: Topic, _: Left) -> Iterator[Outcome]:
        """Delete the topic with all that it holds, and create it again."""
        view, calls = self.rules.remake(topic.view, self.settings.bits), Recorder(self.rules)
        for command in (DeleteTopic(TOPIC), CreateTopic(TOPIC, self.settings.bits)):
            calls.add_outer("authority_command", command=command)
        for segment_id in sorted(topic.logs):
            calls.add_outer("store_drop", segment=segment_id)
        yield done("the topic is deleted and created again", Topic(topic.front, view, Map()), calls)

    def _plan(
        self, topic: Topic, record: vocabulary.Record
    ) -> Iterator[tuple[Topic, vocabulary.Dispatch, Recorder]]:
        """Refresh, plan a batch of one record, and yield the new state, batch and events.

        Nothing is yielded if the frontend refuses the batch.
        """
        plane, calls = ControlPlane(self.rules, topic.view), Recorder(self.rules, "f2")
        front = _refresh(calls, topic).front
        planned, reply = calls.produce_plan(front, TOPIC, (record,), plane.tell)
        if isinstance(reply, Planned):
            yield topic._replace(front=planned, view=plane.view), reply.dispatches[0], calls

    def _seal_and_reshape(
        self, calls: Recorder, topic: Topic, shape: tuple[int, ...]
    ) -> Iterator[Outcome]:
        """Seal the heads of the ranges in `shape` and split or merge them, if all are active."""
        blocks, parents = dict(listed_ranges(topic.view)), tuple(map(range_of, shape))
        if any(
            each not in blocks or blocks[each].state is vocabulary.State.SEALED for each in parents
        ):
            return
        for seq in shape:
            topic = _seal_head(calls, topic, seq)
        plane = ControlPlane(self.rules, topic.view)
        reshaped, _ = calls.reshape(topic.front, parents, plane.tell)
        names = " and ".join(f"r{seq}" for seq in shape)
        label = f"{calls.name} {'splits' if len(shape) == 1 else 'merges'} {names}"
        yield done(label, topic._replace(front=reshaped, view=plane.view), calls)

    def _expirable_segments(self, view: View) -> Iterator[vocabulary.SegmentId]:
        for range_id, _ in listed_ranges(view):
            listed = listing_in(view, range_id)
            sealed = tuple(each for each, segment in listed if edge_of(segment) is not None)
            if self.settings.is_retention_orderly:
                yield from self.rules.expirable(sealed)
            elif len(sealed) > 1:
                yield sealed[-1]


def _refresh(calls: Recorder, topic: Topic) -> Topic:
    """Return the `Topic` state after its frontend has refreshed its view."""
    if topic.front.view == topic.view:
        return topic
    return topic._replace(front=calls.install(topic.front, topic.view))


def _seal_head(calls: Recorder, topic: Topic, seq: int) -> Topic:
    """Return the topic with the head of range `seq` fenced and sealed, if that head has a log."""
    roll = calls.active_roll(topic.front, range_of(seq))
    if roll is None or roll.segment_id not in topic.logs:
        return topic
    log, end, byte_size = fence_log(calls, roll.segment_id, topic.logs[roll.segment_id])
    plane = ControlPlane(calls.rules, topic.view)
    front, _ = calls.record_seal(topic.front, roll, end, byte_size, NOW, plane.tell)
    return Topic(front, plane.view, topic.logs.set(roll.segment_id, log), topic.past)


def _heads_of(view: View) -> list[vocabulary.SegmentId]:
    """Return the id of the active segment of each range that has one."""
    heads = (active_segment(metadata_of(view, TOPIC), each) for each, _ in listed_ranges(view))
    return [head[0] for head in heads if head is not None]


def _log_for(sent: vocabulary.Dispatch, topic: Topic) -> Log:
    """Return the primary's log of a batch's segment, or a new empty log."""
    return topic.logs.get(sent.segment_id, Log(sent.base_offset))
