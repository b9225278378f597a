"""Derives the messages of each step of a run from its events, and finds where a hole opens.

An event of a call has the requests that the call made and their answers. The cluster also reports
what clients ask and are told. Text, diagrams and the explorer all show the result.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field, fields, replace
from typing import Any, Literal

from malachi_model.checker.model.calls.event_recorder import AnyEvent, OuterEvent
from malachi_model.checker.model.calls.events import Event
from malachi_model.checker.model.calls.rules import REFERENCE
from malachi_model.checker.model.cluster.cluster import (
    CONTROL,
    SURROUNDINGS,
    Cluster,
    command_lands,
    error_of,
    records_text,
)
from malachi_model.checker.model.cluster.events import Traced
from malachi_model.checker.model.cluster.holes import triggered_holes
from malachi_model.checker.model.cluster.judging import JudgedRule
from malachi_model.checker.model.cluster.model import tasks_in
from malachi_model.checker.model.cluster.state import (
    Callers,
    Setup,
    Surroundings,
    range_name,
    segment_name,
)
from malachi_model.checker.model.findings.holes import CAUSES, Hole
from malachi_model.checker.model.invariants.subjects import commands_in, effects_of, is_unanswered
from malachi_model.checker.model.mechanisms.stepping import events_in
from malachi_model.checker.model.promises import facts, happenings
from malachi_model.checker.search.model import Model, Parts, Step
from malachi_model.checker.search.report import Move, Trace
from malachi_model.checker.support.wording import counted
from malachi_model.reference.calling import last_segments
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.repairs import horizon
from malachi_model.reference.vnodes import View, merged
from malachi_model.spec import commands, replies
from malachi_model.spec.maps import Map
from malachi_model.spec.truth import edge_of
from malachi_model.spec.vocabulary import Cursor, Page, RangeId, Record, SegmentId

CLIENT, PLANE, OTHER = "client", "control plane", "other caller"
LANES = (CLIENT, r"f\d+", OTHER, PLANE, ".*")
"""The patterns of the participants' names, in the order of their lanes. Brokers come last."""
READS = frozenset({"read", "read_consume", "stream_history", "read_history"})
QUERIES = frozenset({"committed_offsets", "topic_policy_name"})
ANSWERS: Mapping[str, tuple[str, str]] = {
    "adopt_offsets": ("append", "stored, last offset {last}"),
    "forget_sealed": ("append", "refused: sealed at {end_offset}"),
    "record_fence": ("fence", "closed, ends at {end_offset}"),
    "record_seal": ("fence", "closed, ends at {end_offset}"),
}
"""The calls that hand a broker's answer to a frontend, each with the request and the answer."""
CHANGES: Mapping[str, str] = {"store_copy": "gets", "store_cut": "cuts", "store_drop": "deletes"}
"""What a broker does with its copy of a segment, by the name of the event."""

ClientFact = facts.Requested | facts.Acknowledged | facts.Refused
Kind = Literal["says", "answers", "loses", "does"]


@dataclass(frozen=True, slots=True)
class Message:
    """A request, an answer, a lost message, or (`does`) a note on one participant."""

    kind: Kind
    sender: str
    receiver: str
    """The same as the sender for a note."""
    text: str
    request: tuple[str, SegmentId] | None = field(default=None, compare=False)
    """For a request to a broker that a later call answers: `append` or `fence`, and the segment."""

    @property
    def participants(self) -> tuple[str, ...]:
        """The sender and the receiver; for a note, only the sender."""
        return (self.sender,) if self.kind == "does" else (self.sender, self.receiver)


@dataclass(frozen=True, slots=True)
class ShownStep:
    """One step of a run, with its messages."""

    label: str
    messages: tuple[Message, ...] = ()
    holes: tuple[Hole, ...] = ()
    """The holes that open in this step."""
    acts: tuple["ShownStep", ...] = ()
    """For a failed audit, each of its acts that says or changes something."""
    place: int = 0
    """For an act of an audit, its place among all acts of that audit, counted from 1."""

    @property
    def hole_sentences(self) -> list[str]:
        """A sentence for each hole that opens in this step."""
        return [
            f"This step triggers the known bug {each.name}: {each.title}." for each in self.holes
        ]

    def lines(self) -> Iterator[str]:
        """Yield a line for each exchange between servers, then one for each hole that opens.

        In an audit, each act comes before its exchanges.
        """
        for act in self.acts:
            yield from (f"- {act.label}", *(f"    {line}" for line in act.lines()))
        messages = () if self.acts else self.messages
        sent = [it for it in messages if it.kind != "does" and CLIENT not in it.participants]
        while sent:
            first = sent.pop(0)
            line = f"{first.sender} to {first.receiver}: {first.text}"
            is_request = first.kind == "says"
            if is_request and sent and sent[0].kind != "says" and sent[0].sender == first.receiver:
                line += f" => {sent.pop(0).text}"
            yield line
        yield from self.hole_sentences


def replay_steps(model: Model, trace: Trace, hole: Hole | None = None) -> tuple[ShownStep, ...]:
    """Replay a counterexample to find each step's messages, and where `hole` opens.

    No other hole is marked: a new bug can trigger the detector of a known hole.
    """
    steps, before, shown = {each.name: each for each in model.steps}, trace.initial, list[Any]()
    for move in trace.moves:
        shown.append(replay_step(steps[move.step], before, move, shown))
        before = move.parts
    return keep_relevant_holes(shown, hole, frozenset())


def keep_relevant_holes(
    steps: Iterable[ShownStep], hole: Hole | None, broken: AbstractSet[str]
) -> tuple[ShownStep, ...]:
    """Return the steps without the marks of holes that are unrelated to the violation.

    Only `hole` stays or, if it is None, each hole known to break an invariant in `broken`.
    """
    wanted = [hole] if hole else [each for each in CAUSES if not broken.isdisjoint(each.breaks)]
    return tuple(replace(it, holes=tuple(filter(wanted.__contains__, it.holes))) for it in steps)


def replay_step(step: Step, before: Parts, move: Move, earlier: Sequence[ShownStep]) -> ShownStep:
    """Return a step with its messages, and with the holes that it is the first to trigger."""
    log = _MessageLog(earlier, (before, move.parts))
    if isinstance(step.rule, JudgedRule):
        _replay_in_cluster(step, before, move.label, log)
    elif isinstance(before.get("control"), View):
        _replay_in_small_model(step, before, move.parts, log)
    log.messages += log.notes_on_ignored_ends()
    opened = log.holes - {each.name for one in earlier for each in one.holes}
    holes = tuple(each for each in CAUSES if each.name in opened)
    return ShownStep(shortened_label(move.label), tuple(log.messages), holes, tuple(log.acts))


def shortened_label(label: str) -> str:
    """Return a step's label for display, with a failed audit reduced to the act that fails."""
    acts = label.removeprefix("the audit: ")
    return label if acts == label else f"the audit fails: {acts.rpartition(' / ')[2]}"


def _replay_in_small_model(step: Step, before: Parts, after: Parts, log: "_MessageLog") -> None:
    """Add the messages and holes of a step of a small model to `log`."""
    planes: list[Any] = [before["control"], after["control"]]
    events = events_in(step, before, after)
    for at, event in enumerate(events, 1):
        # The control plane between two commands of one step is not kept.
        log.add(event, None if any(map(commands_in, events[at:])) else planes[1])
        log.holes.update(_holes_of_event(event, *planes))
    log.note_listing_after_create_or_delete(0, planes[1])


def _replay_in_cluster(step: Step, before: Parts, label: str, log: "_MessageLog") -> None:
    """Add the messages and holes of a step of the cluster to `log`.

    The messages of an audit are those of its last act, which fails, and of the acts that change the
    control plane or a copy. The holes of its other acts count all the same.
    """
    tasks = list(tasks_in(step, before, label))
    labels = _labels_of_audit(step, before, label) if tasks[1:] else []
    for number, (stepper, parts, task, fault_at) in enumerate(tasks, 1):
        cluster = _ClientTraced(replace(stepper.setup, holes=None), stepper.rules, parts)
        events = cluster.events_of_task(task, fault_at)
        log.holes |= {each.name for each in cluster.facts if isinstance(each, facts.HoleOpened)}
        first, is_last = len(log.messages), number == len(tasks)
        if is_last or (cluster.control, cluster.disks) != parts[CONTROL:SURROUNDINGS]:
            for at in range(len(events) + 1):
                log.messages += cluster.told.get(at, ())
                for each in events[at : at + 1]:
                    late = {"is_late": True} if task.name == command_lands.__name__ else {}
                    log.add(each.event._replace(args={**each.event.args, **late}), each.after.plane)
            log.note_listing_after_create_or_delete(first, cluster.control)
        is_changed = tuple(cluster.parts[:SURROUNDINGS]) != parts[:SURROUNDINGS]
        if labels and (is_last or is_changed or labels[number - 1] != task.words):
            log.acts.append(ShownStep(labels[number - 1], (*log.messages[first:],), place=number))


def _labels_of_audit(step: Step, before: Parts, label: str) -> list[str]:
    """Return the description of each act of a failed audit."""
    history: Any = before[step.reads[-1]]
    labels, notes = [], None
    for stepper, parts, task, _ in tasks_in(step, before, label):
        notes = notes or stepper.encode_history(history)
        ((_, done),) = stepper.run_task(stepper.encode_state(parts), stepper.intern_work(task))
        labels.append(stepper.label(task, notes, done))
        notes, _ = stepper.judge_facts(notes, done.told)
    return labels


class _ClientTraced(Traced):
    """A traced cluster that also records the messages of producers and of recoveries."""

    def __init__(self, *given: Any) -> None:  # noqa: ANN401 - see `Traced`
        super().__init__(*given)
        self.told: dict[int, list[Message]] = {}
        """The messages that no event has, by the number of events before them."""

    def report(self, fact: facts.Fact) -> None:
        """Report a fact, and keep it as a message if it is a producer's request or its answer."""
        super().report(fact)
        if isinstance(fact, ClientFact):
            # A request is reported once it is routed, but came before the commands that route it.
            at = max(self.told, default=0) if type(fact) is facts.Requested else len(self.events)
            self.told.setdefault(at, []).append(_client_message(self.name, fact))

    def emit(self, happening: happenings.Happening) -> None:
        """Record a happening and, if it is a recovery, keep its messages for display."""
        super().emit(happening)
        if isinstance(happening, happenings.Measured):
            shown = [each for some in self.told.values() for each in some]
            new = [each for each in _recovery_messages(self.name, happening) if each not in shown]
            self.told.setdefault(len(self.events), []).extend(new)


def _recovery_messages(front: str, measured: happenings.Measured) -> Iterator[Message]:
    """Yield the messages in which a recovery asks where the copies end, if the answers differ."""
    replicas, answers, end = measured.segment.replica_set, measured.answers, measured.end
    if len({answers.get(each) for each in replicas}) == 1:
        return
    asked = "recovery: where does your copy end?"
    for each in replicas if measured.asks_followers else replicas[:1]:
        if each in answers:
            yield Message("says", front, each, asked)
            yield Message("answers", each, front, f"ends at {answers[each]}")
        else:
            yield Message("loses", front, each, f"{asked} (no answer)")
    if end is not None and end != answers.get(replicas[0]):
        yield _note(
            front, f"sets its read horizon to {end}, because no majority has confirmed more"
        )


def _client_message(front: str, fact: ClientFact) -> Message:
    """Return a producer's request to a frontend, or the frontend's answer."""
    if isinstance(fact, facts.Requested):
        return Message("says", CLIENT, front, f"produce {_brief(fact.records)}")
    said = f"fails: {fact.error}" if isinstance(fact, facts.Refused) else "acknowledged"
    return Message("answers", front, CLIENT, f"{_brief(fact.records)} {said}")


def _holes_of_event(event: AnyEvent, before: View, after: View) -> Iterator[str]:
    """Yield the holes that the cluster's detectors find in an event of a small model.

    `before` and `after` are the control plane around the step. The detectors that look at the
    brokers' copies are not asked, since each small model keeps its copies in another form.
    """
    caller = event.frontend if isinstance(event, Event) else ""
    seen: list[object] = [
        happenings.Applied(command, reply, caller, before, after)
        for command, reply in commands_in(event)
        if not isinstance(command, commands.SealSegment | commands.CreateTopic)
    ]
    front = event.after if isinstance(event, Event) else None
    if isinstance(event, Event):
        for _, (held, command), (came, reply) in effects_of(event, "command"):
            seen.append(happenings.Replied(command, reply, held, came, not is_unanswered(reply)))
        if event.call == "refresh":
            read, old = event.args["read"], event.before
            replayed = (*read.since, *(old.journal or ()))
            views = (old.view, read.view, replayed, event.after.view)
            seen.append(happenings.Installed(*views, read.since, read.unread))
        if event.call == "forget_sealed":
            seen.append(happenings.BatchRefused(event.args["segment"]))
        if event.call == "read_consume" and isinstance(event.reply, Page):
            seen.append(happenings.Paged(event.args["range"]))
    setup = Setup((caller,), front and front.options, after.ring)  # type: ignore[arg-type] # an event may have no frontend
    cluster = Cluster(setup, REFERENCE, (front, after, Map(), Surroundings(), Callers()))
    cluster.name = caller
    for each in seen:
        yield from triggered_holes(cluster, each)


class _MessageLog:
    """Collects the messages of one step, event by event, and the holes that the step triggers."""

    def __init__(self, earlier: Sequence[ShownStep], states: Sequence[Parts]) -> None:
        self._earlier, self._states = earlier, states
        self.messages: list[Message] = []
        self.holes: set[str] = set()
        self.acts: list[ShownStep] = []
        self._heard: dict[tuple[str, RangeId], int | None] = {}
        """By frontend and range, the end that a refresh or a recovery has told it last."""
        self._page: tuple[Event, Message] | None = None
        """The latest read that gave a page, joined with the pages before it, and its answer."""

    def add(self, event: AnyEvent, plane: View | None) -> None:
        """Add the messages of an event. `plane` is the control plane after the event, if known."""
        if isinstance(event, OuterEvent):
            self.messages += self._messages_outside_frontends(event)
            return
        if event.call == "seed_range_state":
            self._heard[event.frontend, event.args["range"]] = event.args["next_offset"]
        for name, it in last_segments(merged(event.after.view)) if event.call == "refresh" else ():
            self._heard[event.frontend, name.range_id] = edge_of(it)
        if event.call in READS or (event.call in QUERIES and event.reply):
            self._add_query(event)
        else:
            self.messages += [*self._incoming_answers(event), *_request_messages(event)]
        if said := "; ".join(_frontend_changes(event, plane)):
            note = _note(event.frontend, f"after {event.call}: {said}")
            self.messages += [note] * (note not in self.messages)

    def note_listing_after_create_or_delete(self, first: int, plane: View) -> None:
        """Add a note on what the control plane lists after a create or delete command.

        Only the messages from index `first` on are searched for such a command.
        """
        if any(each.text.startswith(("delete_", "create_")) for each in self.messages[first:]):
            listed = _view_texts(plane) | ({} if merged(plane).segments else {"segments": "none"})
            self.messages.append(_note(PLANE, f"now lists {_join_texts(listed)}"))

    def notes_on_ignored_ends(self) -> Iterator[Message]:
        """Yield a note where a frontend was told a range's end but kept another offset."""
        for (name, each), end in self._heard.items():
            fronts = [it for state in self._states if isinstance(it := state.get(name), Frontend)]
            counters = {it.offsets.get(each, 0) for it in fronts}
            horizons = {horizon(it, each) for it in fronts if each in it.durable}
            what, values = (
                ("read horizon", horizons) if counters == {end} else ("counter", counters)
            )
            if len(values) == 1 and end not in {None, *values}:
                kept = f"keeps its {what} of {_brief(each)} at {min(values)}"
                yield _note(name, f"{kept}, although it just heard that the end is {end}")

    def _sent(self) -> list[Message]:
        """Return the messages of the run so far."""
        return [*(it for step in self._earlier for it in step.messages), *self.messages]

    def _add_query(self, event: Event) -> None:
        """Add a client's read or query. Pages that continue one another share one answer."""
        front, args, reply = event.frontend, event.args, event.reply
        last, answer = self._page or (None, None)
        is_next = last and self.messages[-1] is answer and isinstance(reply, Page)
        if last and is_next and {**last.args, "cursor": last.reply.cursor} == args:
            self.messages.pop()
            records, skips = last.reply.records + reply.records, last.reply.skips + reply.skips
            reply = Page(records, reply.cursor, skips)
        else:
            self.messages.append(Message("says", CLIENT, front, _query_text(event)))
        self.messages += _request_messages(event)
        if event.call in READS and not (event.effects or error_of(reply)):
            stop = "asks no broker" if reply is event.reply else "reads no further"
            counters = (_counter_text(event.before, each) for each in _source_ranges(event))
            self.messages.append(_note(front, f"{stop}; its counters: {', '.join(counters)}"))
        said = _brief(reply)
        if isinstance(reply, Page):
            said += f", {counted(len(reply.skips), 'skip')}" * bool(reply.skips)
            said += f"; go on from {_position_text(event, reply.cursor)}"
        self.messages.append(Message("answers", front, CLIENT, said))
        if isinstance(reply, Page):
            self._page = event._replace(reply=reply), self.messages[-1]

    def _incoming_answers(self, event: Event) -> Iterator[Message]:
        """Yield the answer of a broker, or the snapshot, that a call hands to its frontend."""
        front, call, args = event.frontend, event.call, event.args
        if call in ANSWERS:
            kind, answer = ANSWERS[call]
            wanted = kind, args["roll"].segment_id if "roll" in args else args["segment"]
            sent = self._sent()
            for request in [it for it in sent if (it.sender, it.request) == (front, wanted)][-1:]:
                yield Message("answers", request.receiver, front, answer.format_map(args))
        if call == "refresh" and (news := _view_diff_text(event.before.view, args["read"].view)):
            yield Message("answers", PLANE, front, f"refresh brings {news}")

    def _messages_outside_frontends(self, event: OuterEvent) -> Iterator[Message]:
        """Yield the messages of an event at a broker or at the control plane."""
        call, args = event.call, event.args
        if call == "authority_command" and args.get("is_late"):
            text = _command_text(args["command"])
            senders = [OTHER, *(it.sender for it in self._sent() if it.text.startswith(text))]
            yield Message("says", senders[-1], PLANE, f"late: {text}")
            yield _note(PLANE, f"answers to nobody: {_brief(event.reply)}")
        elif call == "authority_command":
            yield from _command_messages(OTHER, args["command"], event.reply)
        if not call.startswith("store_"):
            return
        segment, front = args["segment"], event.frontend or OTHER
        broker = args.get("broker") or self._primary_of(segment, front)
        if "records" in args:
            reached = args.get("reached", ())
            yield from _batch_messages(front, broker, segment, args["records"], reached)
        elif call == "store_fence" and args.get("is_failover"):
            yield Message("says", front, broker, f"as coordinator: fence {_brief(segment)}")
            yield _note(broker, f"closes its copy, which ends at {event.reply.end}")
        elif call == "store_fence":
            yield Message("says", front, broker, f"fence {_brief(segment)}", ("fence", segment))
        elif call in CHANGES:
            held = f", and holds {_brief(args['log'].records)}" if args.get("log") else ""
            yield _note(broker, f"{CHANGES[call]} its copy of {_brief(segment)}{held}")

    def _primary_of(self, segment: SegmentId, front: str) -> str:
        """Return the name of a segment's primary, preferring `front`'s view to the control plane.

        If neither names one, the result is the placeholder "primary".
        """
        values = (state.get(name) for name in (front, "control") for state in self._states)
        views = (each.view if isinstance(each, Frontend) else each for each in values)
        listed = (merged(each).segments.get(segment) for each in views if isinstance(each, View))
        return next((it.replica_set[0] for it in listed if it and it.replica_set), "primary")


def _note(participant: str, text: str) -> Message:
    """Return a note on what a participant does, as a `Message` to itself."""
    return Message("does", participant, participant, text)


def _request_messages(event: Event) -> Iterator[Message]:
    """Yield the messages for the commands, batches and reads that a call sends, and any answers."""
    front, deliveries = event.frontend, iter(event.args.get("deliveries", ()))
    for kind, asked, got in event.effects:
        if kind == "command":
            yield from _command_messages(front, asked[1], got[1])
        elif kind == "replicate":
            batch, reached = asked[0], next(deliveries, ())
            yield from _batch_messages(
                front, batch.primary, batch.segment_id, batch.records, reached
            )
            if reached is not None:
                yield Message("answers", batch.primary, front, _brief(got))
        elif kind == "read":
            yield Message("says", front, asked[0], f"read {_brief(asked[1])} from {asked[2]}")
            yield Message("answers", asked[0], front, _brief(got))


def _batch_messages(
    front: str, broker: str, segment: SegmentId, records: object, reached: Iterable[str] | None
) -> Iterator[Message]:
    """Yield the messages that carry a batch to its replicas. If `reached` is None, it is lost."""
    text = f"append {_brief(records)} to {_brief(segment)}"
    if reached is None:
        yield Message("loses", front, broker, f"{text} (lost)")
        return
    yield Message("says", front, broker, text, ("append", segment))
    yield from (Message("says", broker, it, f"copy {_brief(records)}") for it in sorted(reached))


def _command_messages(sender: str, command: commands.Command, reply: object) -> Iterator[Message]:
    """Yield a command to the control plane and, unless the command is lost, its reply."""
    text = _command_text(command)
    if isinstance(reply, replies.Failed) and reply.reason != "unanswered":
        yield Message("loses", sender, PLANE, f"{text} ({reply.reason})")
        return
    yield Message("says", sender, PLANE, text)
    is_lost = isinstance(reply, replies.Failed)
    said = "the answer is lost" if is_lost else _brief(reply)
    yield Message("loses" if is_lost else "answers", PLANE, sender, said)


def _command_text(command: commands.Command) -> str:
    """Return a command under Malachi's name for it, with the arguments that matter."""
    match command:
        case commands.RegisterSegment(_, segment, brokers, start):
            said = f"{_brief(segment)} from {start} on {_brief(brokers)}"
        case commands.SealSegment(segment, length):
            said = f"{_brief(segment)} with length {length}"
        case commands.SetSegmentReplicas(segment, brokers):
            said = f"{_brief(segment)} to {_brief(brokers)}"
        case commands.CreateTopic(topic, bits):
            said = f"{topic} with {counted(bits, 'bit')}"
        case commands.CommitOffset(group, topic, positions):
            said = f"of group {group} in {topic}: {_brief(positions)}"
        case _:
            said = " ".join(_brief(getattr(command, each.name)) for each in fields(command))
    return f"{command.tag} {said}"


def _query_text(event: Event) -> str:
    """Return a read or a query with its arguments, but without the size of the page."""
    said = (
        f"from {_position_text(event, value)}" if name in {"cursor", "offset"} else _brief(value)
        for name, value in event.args.items()
        if name != "max"
    )
    return " ".join((event.call, *said))


def _source_ranges(event: Event) -> tuple[RangeId, ...]:
    """Return the ranges that a read goes through: the known ancestors, then the range itself."""
    block = merged(event.before.view).ranges.get(event.args["range"])
    return (*(block.parents if block else ()), event.args["range"])


def _counter_text(front: Frontend, range_id: RangeId) -> str:
    """Format a frontend's next offset in a range, with its horizon if that is lower."""
    counter = front.offsets.get(range_id, 0)
    limit = horizon(front, range_id) if range_id in front.durable else counter
    return f"{_brief(range_id)} at {counter}" + f" (read horizon {limit})" * (limit < counter)


def _position_text(event: Event, cursor: object) -> str:
    """Return a read's cursor or offset, with the name of the range into which a cursor points."""
    if isinstance(cursor, Cursor) and 0 <= cursor[0] < len(sources := _source_ranges(event)):
        return f"{_brief(sources[cursor[0]])} at {cursor[1]}"
    return _brief(cursor)


def _brief(value: object) -> str:  # noqa: C901, PLR0911 - a case for each kind of value
    """Return an argument or a reply in a few words."""
    match value:
        case SegmentId():
            return segment_name(value)
        case RangeId():
            return range_name(value)
        case Cursor(source, offset):
            return f"source {source}, offset {offset}"
        case Record():
            return f'"{records_text([value])}"'
        case tuple() | None:
            return " ".join(map(_brief, value or ())) or "nothing"
        case Map():
            return ", ".join(f"{_brief(key)} at {_brief(each)}" for key, each in value.items())
        case replies.Appended(last):
            return f"stored, last offset {last}"
        case replies.Created(range_ids):
            return f"ok: {_brief(range_ids)}"
        case replies.Failed() | replies.Unexpected():
            return f"fails: {error_of(value)}"
        case replies.Refusal():
            details = (_brief(getattr(value, each.name)) for each in fields(value))
            return " ".join(("refused:", value.name, *details))
        case replies.Ok() | replies.Eof():
            return type(value).__name__.lower()
        case _:
            return _brief(value.records) if hasattr(value, "records") else str(value)


def _view_texts(view: View) -> dict[str, str]:
    """Return a description of each topic, range, segment and group position in a view, by name."""
    flat = merged(view)
    listed = {
        f"topic {name}": f"{it.keyspace_size} keys" + f", policy {it.policy}" * bool(it.policy)
        for name, it in sorted(flat.topics.items())
    }
    for each, block in sorted(flat.ranges.items()):
        origin = f", child of {_brief(block.parents)}, keys [{block.key_start}, {block.key_end})"
        listed[_brief(each)] = block.state.value + origin * bool(block.parents)
    for name, one in sorted(flat.segments.items()):
        span = f"from {one.start_offset}" + f" to {edge_of(one)}" * (one.length is not None)
        listed[_brief(name)] = f"{one.state.value} {span} on {_brief(one.replica_set)}"
    for (group, topic), positions in sorted(flat.committed.items()):
        listed[f"position of group {group} in {topic}"] = _brief(positions)
    return listed


def _join_texts(listed: Mapping[str, str]) -> str:
    return "; ".join(f"{name}: {said}" for name, said in listed.items())


def _changed_keys(old: Mapping[str, str], new: Mapping[str, str]) -> list[str]:
    """Return the names that two listings describe differently."""
    return [it for it in {**old, **new} if old.get(it) != new.get(it)]


def _view_diff_text(held: View, read: View) -> str:
    """Return the entries in which a snapshot of the control plane differs from a view."""
    new = _view_texts(read)
    return _join_texts({it: new.get(it, "none") for it in _changed_keys(_view_texts(held), new)})


def _head_changes(event: Event) -> Iterator[str]:
    """Yield a phrase for each head that a call drops, replaces or adopts from the view."""
    accepted = (command for command, reply in commands_in(event) if reply == replies.Ok())
    registered = {it.segment_id for it in accepted if isinstance(it, commands.RegisterSegment)}
    for each in sorted({*event.before.heads, *event.after.heads}):
        was, now = event.before.heads.get(each), event.after.heads.get(each)
        head = now and f"{_brief(now.id)} on {_brief(now.replica_set)}"
        if was and not now:
            yield f"stops using the segment {_brief(was.id)}"
        elif was and now and (was.id, was.replica_set) != (now.id, now.replica_set):
            yield f"its active segment is {head}"
        elif now and not was and now.id not in registered:
            yield f"starts writing to {head}, the active segment in its view"


def _frontend_changes(event: Event, plane: View | None) -> Iterator[str]:
    """Yield phrases on a call's notable changes to its frontend, and on errors left in its view."""
    old, new = event.before, event.after
    if old.options.brokers != new.options.brokers:
        yield f"will place new segments only on {_brief(new.options.brokers)}"
    yield from _head_changes(event)
    for each in () if event.call.startswith("produce") else sorted({*old.offsets, *new.offsets}):
        if (start := old.offsets.get(each, 0)) != (end := new.offsets.get(each, 0)):
            yield f"its counter of {_brief(each)} goes from {start} to {end}"
    if plane and (old.view != new.view or commands_in(event)):
        own, true = _view_texts(new.view), _view_texts(plane)
        for name in _changed_keys(own, true):
            mine, listed = own.get(name, "none"), true.get(name, "none")
            yield f"its view has {name}: {mine} (the control plane has: {listed})"
