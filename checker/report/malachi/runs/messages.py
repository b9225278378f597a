"""Derives the messages of each step of a run from its events, and finds where a bug opens.

An event of a call has the requests that the call made and their answers. The cluster also reports
what clients ask and are told. Text, diagrams and the explorer all show the result.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import replace
from typing import Any

from malachi_model.checker.bugs.protocol_bugs import PROTOCOL_BUGS, ProtocolBug
from malachi_model.checker.calls.errors import error_of
from malachi_model.checker.calls.event_recorder import AnyEvent, OuterEvent
from malachi_model.checker.calls.events import Event
from malachi_model.checker.calls.step_events import events_in
from malachi_model.checker.invariants.subjects import (
    commands_in,
    effects_of,
    is_unanswered,
)
from malachi_model.checker.machine.searching.model import is_machine
from malachi_model.checker.machine.steps.moves import move_text
from malachi_model.checker.model.malachi.cluster.acts.rolling import settle
from malachi_model.checker.model.malachi.cluster.cluster import Cluster
from malachi_model.checker.model.malachi.cluster.control_plane import command_lands
from malachi_model.checker.model.malachi.cluster.known_bugs import triggered_bugs
from malachi_model.checker.model.malachi.cluster.search.checked_model import JudgedRule
from malachi_model.checker.model.malachi.cluster.search.model import tasks_in
from malachi_model.checker.model.malachi.cluster.state import (
    TOPIC,
    Callers,
    Setup,
    Surroundings,
    Task,
)
from malachi_model.checker.model.malachi.cluster.variables import CONTROL, SURROUNDINGS
from malachi_model.checker.model.malachi.guarantees import facts, internal_events
from malachi_model.checker.report.malachi.runs.machine_steps import replay_move
from malachi_model.checker.report.malachi.runs.notation import script_text
from malachi_model.checker.report.malachi.runs.reporting_cluster import ReportingCluster
from malachi_model.checker.report.malachi.runs.shown_steps import (
    CLIENT,
    OTHER,
    PLANE,
    Message,
    ShownStep,
    note_on,
)
from malachi_model.checker.report.malachi.runs.state_texts import (
    brief,
    command_text,
    counter_text,
    label_text,
    state_text,
    view_texts,
)
from malachi_model.checker.rules.rules import REFERENCE
from malachi_model.checker.search.model import Model, Parts, Step
from malachi_model.checker.search.report import Move, Trace
from malachi_model.checker.support.differences import diff_lines
from malachi_model.checker.support.wording import counted
from malachi_model.reference.calling import last_segments
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.repairs import horizon
from malachi_model.reference.vnodes import View, merged
from malachi_model.spec import commands, replies
from malachi_model.spec.maps import Map
from malachi_model.spec.truth import edge_of
from malachi_model.spec.vocabulary import Cursor, Page, RangeId, SegmentId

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


def replay_steps(
    model: Model, trace: Trace, bug: ProtocolBug | None = None
) -> tuple[ShownStep, ...]:
    """Replay a counterexample to find each step's messages, and where `bug` opens.

    No other protocol bug is marked: a new bug can trigger the detector of a known bug.
    """
    steps, before, shown = {each.name: each for each in model.steps}, trace.initial, list[Any]()
    for move in trace.moves:
        shown.append(replay_step(steps[move.step], before, move, shown, trace.law.name))
        before = move.parts
    return keep_relevant_bugs(shown, bug, frozenset())


def keep_relevant_bugs(
    steps: Iterable[ShownStep], bug: ProtocolBug | None, broken: AbstractSet[str]
) -> tuple[ShownStep, ...]:
    """Return the steps without the marks of bugs that are unrelated to the violation.

    Only `bug` stays or, if it is None, each bug known to break an invariant in `broken`.
    """
    wanted = (
        [bug] if bug else [each for each in PROTOCOL_BUGS if not broken.isdisjoint(each.breaks)]
    )
    return tuple(replace(it, bugs=tuple(filter(wanted.__contains__, it.bugs))) for it in steps)


def replay_step(
    step: Step, before: Parts, move: Move, earlier: Sequence[ShownStep], invariant: str = ""
) -> ShownStep:
    """Return a step with its messages, and with the bugs that it is the first to trigger.

    Where the machine comes to rest, the step ends with the request that violates `invariant`.
    """
    if is_machine(before):
        return replay_move(step, before, move, earlier, invariant)
    log = _MessageLog(earlier, (before, move.parts))
    label = label_text(move.label, before)
    if isinstance(step.rule, JudgedRule):
        label = _replay_in_cluster(step, before, move.label, log)
    elif isinstance(before.get("control"), View):
        _replay_in_small_model(step, before, move.parts, log)
    log.messages += log.notes_on_ignored_ends()
    opened = log.bugs - {each.name for one in earlier for each in one.bugs}
    bugs = tuple(each for each in PROTOCOL_BUGS if each.name in opened)
    return ShownStep(
        label,
        tuple(log.messages),
        bugs,
        tuple(log.acts),
        is_settling=log.is_settling,
        triggered=frozenset(log.bugs),
    )


def shown_label(step: Step, before: Parts, move: Move) -> str:
    """Return a step's label for display. Only a replay tells which topic a bare range is of."""
    if is_machine(before):
        return move_text(step, before, move.label)
    views = (
        it.view if isinstance(it, Frontend) else it
        for it in (*before.values(), *move.parts.values())
    )
    if any(topic != TOPIC for it in views if isinstance(it, View) for topic in merged(it).topics):
        return replay_step(step, before, move, ()).label
    return label_text(shortened_label(move.label), before)


def shortened_label(label: str) -> str:
    """Return a step's label for display, with a failed audit reduced to the act that fails."""
    acts = label.removeprefix("the audit: ")
    return label if acts == label else f"the audit fails: {acts.rpartition(' / ')[2]}"


def _replay_in_small_model(step: Step, before: Parts, after: Parts, log: _MessageLog) -> None:
    """Add the messages and bugs of a step of a small model to `log`."""
    planes: list[Any] = [before["control"], after["control"]]
    events = events_in(step, before, after)
    for at, event in enumerate(events, 1):
        # The control plane between two commands of one step is not kept.
        log.add(event, None if any(map(commands_in, events[at:])) else planes[1])
        log.bugs.update(_bugs_of_event(event, *planes))
    log.note_listing_after_create_or_delete(0, planes[1])


def _replay_in_cluster(step: Step, before: Parts, label: str, log: _MessageLog) -> str:
    """Add the messages and bugs of a step of the cluster to `log`, and return its label.

    The messages of an audit are those of its last act, which fails, and of the acts that change the
    control plane or a copy. The bugs of its other acts count all the same.
    """
    tasks = list(tasks_in(step, before, label))
    labels = _labels_of_audit(step, before, label) if tasks[1:] else []
    for number, (stepper, variables, task, fault_at) in enumerate(tasks, 1):
        # `variables` is the state before the task: the frontends, the control plane (at `CONTROL`),
        # the disks, the surroundings (at `SURROUNDINGS`) and the callers.
        cluster = ReportingCluster(replace(stepper.setup, bugs=None), stepper.rules, variables)
        start = cluster.state
        cluster.events_of_task(task, fault_at)
        log.bugs |= {each.name for each in cluster.facts if isinstance(each, facts.BugTriggered)}
        first, is_last = len(log.messages), number == len(tasks)
        is_settling = task.name == settle.__name__
        if (
            is_last
            or is_settling
            or (cluster.control, cluster.disks) != variables[CONTROL:SURROUNDINGS]
        ):
            log.add_task(cluster, task)
        if not labels:
            log.is_settling = is_settling
            continue
        own, messages = labels[number - 1], tuple(log.messages[first:])
        is_changed = tuple(cluster.variables[:SURROUNDINGS]) != variables[:SURROUNDINGS]
        if is_last or is_changed or messages or own != task.words:
            changes = (
                diff_lines(state_text(start), state_text(cluster.state)) if is_settling else ()
            )
            log.acts.append(
                ShownStep(cluster.translated(own), messages, place=number, changes=changes)
            )
    return cluster.translated(shortened_label(label)) if tasks else script_text(label)


def messages_of_task(
    cluster: ReportingCluster, task: Task, earlier: Sequence[ShownStep]
) -> list[Message]:
    """Return the messages of the task that a cluster has run, after the steps `earlier`."""
    log = _MessageLog(earlier, [cluster.state])
    log.add_task(cluster, task)
    return log.messages


def _labels_of_audit(step: Step, before: Parts, label: str) -> list[str]:
    """Return the description of each act of a failed audit."""
    # An act's label depends on the history of what clients were told, which is the step's last
    # variable. `notes` carries it from act to act.
    history: Any = before[step.reads[-1]]
    labels, notes = [], None
    for stepper, variables, task, _ in tasks_in(step, before, label):
        notes = notes or stepper.encode_history(history)
        ((_, done),) = stepper.run_task(stepper.encode_state(variables), stepper.intern_work(task))
        labels.append(stepper.label(task, notes, done))
        notes, _ = stepper.judge_facts(notes, done.told)
    return labels


def _bugs_of_event(event: AnyEvent, before: View, after: View) -> Iterator[str]:
    """Yield the bugs that the cluster's detectors find in an event of a small model.

    `before` and `after` are the control plane around the step. The detectors that look at the
    brokers' copies are not asked, since each small model keeps its copies in another form.
    """
    caller = event.frontend if isinstance(event, Event) else ""
    seen: list[object] = [
        internal_events.Applied(command, reply, caller, before, after)
        for command, reply in commands_in(event)
        if not isinstance(command, commands.SealSegment | commands.CreateTopic)
    ]
    front = event.after if isinstance(event, Event) else None
    if isinstance(event, Event):
        for _, (held, command), (came, reply) in effects_of(event, "command"):
            seen.append(
                internal_events.Replied(command, reply, held, came, not is_unanswered(reply))
            )
        if event.call == "refresh":
            read, old = event.args["read"], event.before
            replayed = (*read.since, *(old.journal or ()))
            views = (old.view, read.view, replayed, event.after.view)
            seen.append(internal_events.Installed(*views, read.since, read.unread))
        if event.call == "forget_sealed":
            seen.append(internal_events.BatchRefused(event.args["segment"]))
        if event.call == "read_consume" and isinstance(event.reply, Page):
            seen.append(internal_events.Paged(event.args["range"]))
    # The detectors need a cluster. This one has only the frontend and the control plane.
    setup = Setup((caller,), front and front.options, after.ring)  # type: ignore[arg-type] # an event may have no frontend
    cluster = Cluster(setup, REFERENCE, (front, after, Map(), Surroundings(), Callers()))
    cluster.name = caller
    for each in seen:
        yield from (bug for bug, _ in triggered_bugs(cluster, each))


class _MessageLog:
    """Collects the messages of one step, event by event, and the bugs that the step triggers."""

    def __init__(self, earlier: Sequence[ShownStep], states: Sequence[Parts]) -> None:
        self._earlier, self._states = earlier, states
        self.messages: list[Message] = []
        self.bugs: set[str] = set()
        self.acts: list[ShownStep] = []
        self.is_settling = False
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
            note = note_on(event.frontend, f"after {event.call}: {said}")
            self.messages += [note] * (note not in self.messages)

    def add_task(self, cluster: ReportingCluster, task: Task) -> None:
        """Add the messages of the task that a cluster has run."""
        first, events = len(self.messages), cluster.events
        late = {"is_late": True} if task.name == command_lands.__name__ else {}
        # `told[at]` has the messages that come before event `at`. The extra round is for those
        # after the last event.
        for at in range(len(events) + 1):
            self.messages += cluster.told.get(at, ())
            for each in events[at : at + 1]:
                self.add(each.event._replace(args={**each.event.args, **late}), each.after.plane)
        self.note_listing_after_create_or_delete(first, cluster.control)

    def note_listing_after_create_or_delete(self, first: int, plane: View) -> None:
        """Add a note on what the control plane lists after a create or delete command.

        Only the messages from index `first` on are searched for such a command.
        """
        if any(each.text.startswith(("delete_", "create_")) for each in self.messages[first:]):
            listed = view_texts(plane) | ({} if merged(plane).segments else {"segments": "none"})
            self.messages.append(note_on(PLANE, f"now lists {_join_texts(listed)}"))

    def notes_on_ignored_ends(self) -> Iterator[Message]:
        """Yield a note where a frontend was told a range's end but kept another offset."""
        for (name, each), end in self._heard.items():
            # The frontend before and after the step. A set of one value means that it was kept.
            fronts = [it for state in self._states if isinstance(it := state.get(name), Frontend)]
            counters = {it.offsets.get(each, 0) for it in fronts}
            horizons = {horizon(it, each) for it in fronts if each in it.durable}
            what, values = (
                ("read horizon", horizons) if counters == {end} else ("counter", counters)
            )
            if len(values) == 1 and end not in {None, *values}:
                kept = f"keeps its {what} of {brief(each)} at {min(values)}"
                yield note_on(name, f"{kept}, although it just heard that the end is {end}")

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
            counters = (counter_text(event.before, each) for each in _source_ranges(event))
            self.messages.append(note_on(front, f"{stop}; its counters: {', '.join(counters)}"))
        said = brief(reply)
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
            text = command_text(args["command"])
            senders = [OTHER, *(it.sender for it in self._sent() if it.text.startswith(text))]
            yield Message("says", senders[-1], PLANE, f"late: {text}")
            yield note_on(PLANE, f"answers to nobody: {brief(event.reply)}")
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
            yield Message("says", front, broker, f"as coordinator: fence {brief(segment)}")
            yield note_on(
                broker, f"closes its copy, which ends at {event.reply.end}", is_printed=True
            )
        elif call == "store_fence":
            yield Message("says", front, broker, f"fence {brief(segment)}", ("fence", segment))
        elif call in CHANGES:
            held = f", and holds {brief(args['log'].records)}" if args.get("log") else ""
            yield note_on(
                broker, f"{CHANGES[call]} its copy of {brief(segment)}{held}", is_printed=True
            )

    def _primary_of(self, segment: SegmentId, front: str) -> str:
        """Return the name of a segment's primary, preferring `front`'s view to the control plane.

        If neither names one, the result is the placeholder "primary".
        """
        values = (state.get(name) for name in (front, "control") for state in self._states)
        views = (each.view if isinstance(each, Frontend) else each for each in values)
        listed = (merged(each).segments.get(segment) for each in views if isinstance(each, View))
        return next((it.replica_set[0] for it in listed if it and it.replica_set), "primary")


def _request_messages(event: Event) -> Iterator[Message]:
    """Yield the messages for the commands, batches and reads that a call sends, and any answers."""
    front, deliveries = event.frontend, iter(event.args.get("deliveries", ()))
    for kind, asked, got in event.effects:
        if kind == "command":
            # The request is (view, command), and the answer is (view, reply).
            yield from _command_messages(front, asked[1], got[1])
        elif kind == "replicate":
            batch, reached = asked[0], next(deliveries, ())
            yield from _batch_messages(
                front, batch.primary, batch.segment_id, batch.records, reached
            )
            if reached is not None:
                yield Message("answers", batch.primary, front, brief(got))
        elif kind == "read":
            # The request begins with the broker, the segment and the offset.
            yield Message("says", front, asked[0], f"read {brief(asked[1])} from {asked[2]}")
            yield Message("answers", asked[0], front, brief(got))


def _batch_messages(
    front: str, broker: str, segment: SegmentId, records: object, reached: Iterable[str] | None
) -> Iterator[Message]:
    """Yield the messages that carry a batch to its replicas. If `reached` is None, it is lost."""
    text = f"append {brief(records)} to {brief(segment)}"
    if reached is None:
        yield Message("loses", front, broker, f"{text} (lost)")
        return
    yield Message("says", front, broker, text, ("append", segment))
    yield from (Message("says", broker, it, f"copy {brief(records)}") for it in sorted(reached))


def _command_messages(sender: str, command: commands.Command, reply: object) -> Iterator[Message]:
    """Yield a command to the control plane and, unless the command is lost, its reply."""
    text = command_text(command)
    if isinstance(reply, replies.Failed) and reply.reason != "unanswered":
        yield Message("loses", sender, PLANE, f"{text} ({reply.reason})")
        return
    yield Message("says", sender, PLANE, text)
    is_lost = isinstance(reply, replies.Failed)
    said = "the answer is lost" if is_lost else brief(reply)
    yield Message("loses" if is_lost else "answers", PLANE, sender, said)


def _query_text(event: Event) -> str:
    """Return a read or a query with its arguments, but without the size of the page."""
    said = (
        f"from {_position_text(event, value)}" if name in {"cursor", "offset"} else brief(value)
        for name, value in event.args.items()
        if name != "max"
    )
    return " ".join((event.call, *said))


def _source_ranges(event: Event) -> tuple[RangeId, ...]:
    """Return the ranges that a read goes through: the known ancestors, then the range itself."""
    block = merged(event.before.view).ranges.get(event.args["range"])
    return (*(block.parents if block else ()), event.args["range"])


def _position_text(event: Event, cursor: object) -> str:
    """Return a read's cursor or offset, with the name of the range into which a cursor points."""
    # A cursor is (index into the source ranges, offset).
    if isinstance(cursor, Cursor) and 0 <= cursor[0] < len(sources := _source_ranges(event)):
        return f"{brief(sources[cursor[0]])} at {cursor[1]}"
    return brief(cursor)


def _join_texts(listed: Mapping[str, str]) -> str:
    return "; ".join(f"{name}: {said}" for name, said in listed.items())


def _changed_keys(old: Mapping[str, str], new: Mapping[str, str]) -> list[str]:
    """Return the names that two listings describe differently."""
    return [it for it in {**old, **new} if old.get(it) != new.get(it)]


def _view_diff_text(held: View, read: View) -> str:
    """Return the entries in which a snapshot of the control plane differs from a view."""
    new = view_texts(read)
    return _join_texts({it: new.get(it, "none") for it in _changed_keys(view_texts(held), new)})


def _head_changes(event: Event) -> Iterator[str]:
    """Yield a phrase for each head that a call drops, replaces or adopts from the view."""
    accepted = (command for command, reply in commands_in(event) if reply == replies.Ok())
    registered = {it.segment_id for it in accepted if isinstance(it, commands.RegisterSegment)}
    for each in sorted({*event.before.heads, *event.after.heads}):
        was, now = event.before.heads.get(each), event.after.heads.get(each)
        head = now and f"{brief(now.id)} on {brief(now.replica_set)}"
        if was and not now:
            yield f"stops using the segment {brief(was.id)}"
        elif was and now and (was.id, was.replica_set) != (now.id, now.replica_set):
            yield f"its active segment is {head}"
        elif now and not was and now.id not in registered:
            yield f"starts writing to {head}, the active segment in its view"


def _frontend_changes(event: Event, plane: View | None) -> Iterator[str]:
    """Yield phrases on a call's notable changes to its frontend, and on errors left in its view."""
    old, new = event.before, event.after
    if old.options.brokers != new.options.brokers:
        yield f"will place new segments only on {brief(new.options.brokers)}"
    yield from _head_changes(event)
    for each in () if event.call.startswith("produce") else sorted({*old.offsets, *new.offsets}):
        if (start := old.offsets.get(each, 0)) != (end := new.offsets.get(each, 0)):
            yield f"its counter of {brief(each)} goes from {start} to {end}"
    if plane and (old.view != new.view or commands_in(event)):
        own, true = view_texts(new.view), view_texts(plane)
        for name in _changed_keys(own, true):
            mine, listed = own.get(name, "none"), true.get(name, "none")
            yield f"its view has {name}: {mine} (the control plane has: {listed})"
