"""Judges a log event by event, in bounded memory.

The events of each node are in order, but there is no order between nodes. A frontend's call may
name an index in the control plane's replicated log. Such a call waits until that entry has been
read.

For example, a frontend logs that it refreshed its view at index 12, but the control plane's file
has been read only up to entry 10. The refresh and all later calls of that frontend are queued until
entry 12 comes. The view can then be compared with the metadata at that index.

A *vnode* is a shard of the control plane, a *page* is the reply to a consumer's read, and a *stamp*
is the state that a frontend logs with a call.
"""

from collections import OrderedDict, deque
from collections.abc import Callable, Iterable
from math import inf

from malachi_model.checker.calls.environment import (
    CommandEffect,
    ReadEffect,
    ReplicateEffect,
)
from malachi_model.checker.calls.recorded_calls import ARGUMENTS
from malachi_model.checker.json_codecs.terms import MalformedError, count, field, text, wrong_value
from malachi_model.checker.rules.repairs import rules_with
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.observe.logs.calls import stamped
from malachi_model.extensions.observe.logs.calls.effects import parse_call
from malachi_model.extensions.observe.logs.calls.logged_calls import LoggedCall, Mismatch
from malachi_model.extensions.observe.logs.calls.stamped import INSTALLS, PRODUCES, StampedCall
from malachi_model.extensions.observe.logs.checks.batch_spans import planned_batches
from malachi_model.extensions.observe.logs.checks.controlplane import CommandLog
from malachi_model.extensions.observe.logs.checks.delivery import (
    PAGES,
    Duties,
    logs_reads,
    omissions_of,
)
from malachi_model.extensions.observe.logs.checks.frontends import FrontendLog, Read
from malachi_model.extensions.observe.logs.checks.segments import Segments
from malachi_model.extensions.observe.logs.checks.stores import StoreChecker
from malachi_model.extensions.observe.logs.checks.views import Views
from malachi_model.extensions.observe.logs.formats import log_format
from malachi_model.extensions.observe.logs.formats.log_format import KIND_OF, LogEvent
from malachi_model.extensions.observe.logs.formats.stamps import NOTHING, parse_stamp
from malachi_model.extensions.observe.logs.results.log_report import LogReport, LogViolation
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Options
from malachi_model.spec.replies import (
    Appended,
    Eof,
    Failed,
    Records,
    Sealed,
    Unexpected,
    UnknownCommand,
)
from malachi_model.spec.vocabulary import VnodeId

WAITING = 10_000
"""The most calls that may wait for the control plane log entries that they refer to."""
NODES = 1024
"""The most frontends that the checker tracks. The same limit applies to stores."""
ROUTING = frozenset({"produce", "produce_plan", "read_consume"})
"""The calls that depend on a range's keys and ancestors."""
SEEDS = frozenset({"seed_range_state", "seed_unrecovered_range"})
"""The calls that end a frontend's attempt to recover a range's end offset."""
Indexes = list[tuple[VnodeId, int]]


class EventLogChecker:
    """Passes each event of a log to the checker of its frontend, store or control plane shard."""

    def __init__(self, report: LogReport) -> None:
        self.report = report
        self._logs: dict[VnodeId, CommandLog] = {}
        self._stores: OrderedDict[str, StoreChecker] = OrderedDict()
        self._frontends: OrderedDict[str, FrontendLog] = OrderedDict()
        self._waiting: dict[str, deque[tuple[LogEvent, Indexes]]] = {}
        self._forgotten = -inf
        """When the checker last dropped what it knew of some frontend."""
        self._views = Views(report)
        self.segments = Segments(report, self._stores)

    def add_event(self, event: LogEvent) -> None:
        """Judge an event now, or queue it until the log entries that it refers to are read."""
        self.report.events += 1
        if event.ahead:
            stamped.precheck_calls(event.ahead, self._options_at)
            event.ahead = ()
        kind = KIND_OF[event.name]
        self.report.seen.add(kind)
        if kind == "command":
            self._catch_malformed(self._judge_entry, event)
            for node in list(self._waiting):
                self._judge_queued(node)
        elif kind in log_format.STORE_KINDS:
            self._catch_malformed(self._judge_store_event, event)
        else:
            self._judge_or_queue(event)

    def finish(self) -> None:
        """Judge the events that are still queued, and run the checks for the end of the log."""
        for node in list(self._waiting):
            self._judge_queued(node, WAITING + 1)
        self.segments.finish()
        self.report.note_absent_kinds()

    def _options_at(self, node: str) -> Options | None:
        """Return the known options of the frontend on a node, or None."""
        return self._frontends[node].options if node in self._frontends else None

    def _catch_malformed(self, take: Callable[[LogEvent], None], event: LogEvent) -> None:
        """Call `take(event)`. Report a malformed event, and treat it as a gap in the log."""
        try:
            take(event)
        except (MalformedError, RecursionError) as error:
            self.report.add_flaw("malformed", Exit.USAGE, f"{event.place} cannot be read: {error}")
            self._frontends.pop(event.node, None)
            self._forgotten = max(self._forgotten, event.until)
            if event.node in self._stores:
                self._stores[event.node].note_gap(event)

    def _judge_entry(self, event: LogEvent) -> None:
        """Judge a control plane log entry or snapshot, and update the facts about segments."""
        line, ring = event.fields, event.header.ring
        if len(ring.vnodes) == 1 and "vnode" not in line:
            (vnode,) = ring.vnodes
        else:
            vnode = VnodeId(text(field(line, "vnode", ""), "vnode"))
        if vnode not in ring.vnodes:
            raise wrong_value("vnode", "among the header's `vnodes`: list it there", vnode)
        log = self._logs.get(vnode) or self._logs.setdefault(vnode, CommandLog(self.report))
        previous_index, previous_time = log.index, log.time
        entry = None
        if event.name == "snapshot":
            self.segments.note_snapshot(event, log.load_snapshot(event))
        else:
            entry = log.judge_entry(event)
        # The index advanced over commands that were not replayed.
        if log.index > previous_index and (
            not entry or line.get("previous", log.index - 1) != previous_index
        ):
            self.segments.note_missing_commands(previous_time, event.place.time)
        if entry:
            self.segments.note_entry(event, vnode, *entry)

    def _judge_store_event(self, event: LogEvent) -> None:
        """Judge a store's event, and record what it shows about its segment."""
        node = event.node
        if node not in self._stores:
            self._stores[node] = StoreChecker(self.report, event)
        store = self._stores[node]
        if len(self._stores) > NODES:
            self._stores.popitem(last=False)
            # This store may itself have been evicted before, so its past counts as unknown.
            store.note_gap(event)
        if copy := store.judge_event(event):
            self.segments.note_answer(event, copy)
        elif event.name == "drop":
            self.segments.note_drop(
                event, log_format.parse_segment_id(event.fields["segment"], "segment")
            )

    def _judge_or_queue(self, event: LogEvent) -> None:
        """Judge a call, or queue it until its control plane entries come or the queue is full."""
        node, line = event.node, event.fields
        needed: Indexes = []
        if ("index" in line or line.get("effects")) and "command" in self.report.kinds:
            try:
                needed = indexes_read(event) + command_indexes(event)
            except MalformedError, RecursionError:
                needed = []  # the error is reported when the call is checked
        if node not in self._waiting and (not needed or self._has_entries(needed)):
            self._catch_malformed(self._judge_call, event)
            return
        self._waiting.setdefault(node, deque()).append((event, needed))
        if sum(map(len, self._waiting.values())) > WAITING:
            self._judge_queued(node, 1)

    def _has_entries(self, needed: Indexes) -> bool:
        """Return whether each vnode's log has been read up to the given index."""
        logs = self._logs
        return all(index <= (logs[vnode].index if vnode in logs else 0) for vnode, index in needed)

    def _judge_queued(self, node: str, forced: int = 0) -> None:
        """Judge a node's queued calls in order, until one lacks its control plane log entries.

        The first `forced` calls are judged even without their entries.
        """
        waiting = self._waiting[node]
        while waiting and (forced > 0 or self._has_entries(waiting[0][1])):
            forced -= 1
            self._catch_malformed(self._judge_call, waiting.popleft()[0])
        if not waiting:
            del self._waiting[node]

    def _judge_call(self, event: LogEvent) -> None:
        """Judge a frontend's call and note what it shows; skip it if its arguments are missing."""
        op = event.name
        frontend = self._frontend_of(event)
        self._note_plans(event, frontend)
        if "args" not in event.fields and ARGUMENTS[op]:
            frontend.skip_call(event, "an event does not give the arguments of its call")
            frontend.duties = Duties()  # the call may be a restart
            return
        logged = event.prepared.seen if type(event.prepared) is StampedCall else parse_call(event)
        read = self._vnode_states_read(event, logged) if op in INSTALLS else None
        frontend.judge_event(event, logged, read)
        # Without the control plane's log, a view can still be compared with other frontends' views.
        is_source_unknown = op in INSTALLS and read is None
        if is_source_unknown and "before" in event.fields and installs_view_as_read(event):
            after = parse_stamp(event.fields.get("after", {}), "after", stamped.stamp_before(event))
            self._views.check_installed(event, after, indexes_reached(event, logged))
        if op in PRODUCES:
            self.report.produces += 1
        if op in ROUTING:
            self.segments.consumers.note_ranges(event)
        self._note_duties(event, logged, frontend)
        if op in PAGES and logs_reads(event):
            self._note_omissions(event, logged, frontend.duties)
        if logged.effects:
            self._compare_replies(event)
        if logged.effects or "segment" in logged.args or "roll" in logged.args:
            self._collect_answers(event, logged, frontend)

    def _frontend_of(self, event: LogEvent) -> FrontendLog:
        """Return the checker of an event's frontend. Adding a new one may evict an old one."""
        frontend = self._frontends.get(event.node)
        if frontend is None:
            frontend = self._frontends[event.node] = FrontendLog(self.report)
            since = event.place.time if event.header.since is None else event.header.since
            frontend.plans_since = max(since, self._forgotten)
            if len(self._frontends) > NODES:
                self._frontends.popitem(last=False)
                self._forgotten = max(self._forgotten, event.until)
        return frontend

    def _note_plans(self, event: LogEvent, frontend: FrontendLog) -> None:
        """Note the batches that a call plans, or that the log may lack some plans."""
        # A restart may lose the last lines too, but their batches are then never acknowledged.
        is_lacking = event.is_behind_gap and event.fields.get("n") != 1
        if event.name == "produce_plan":
            batches = [*planned_batches(event.fields.get("reply"))]
            is_lacking |= None in batches or "produce" not in event.header.kinds
            for segment_id, size in filter(None, batches):
                self.segments.note_planned(event, segment_id, size)
        if is_lacking:
            frontend.plans_since = event.until

    def _note_duties(self, event: LogEvent, logged: LoggedCall, frontend: FrontendLog) -> None:
        """Note which records a frontend must know of after a refresh or a recovery."""
        if logged.op in INSTALLS:
            indexes, entries = indexes_read(event), {}
            for vnode in {*event.header.ring.vnodes} - {*logged.args.get("unreachable", ())}:
                log, index = self._logs.get(vnode), dict(indexes).get(vnode, -1)
                version = log.versions.get(index) if log else None
                entries[vnode] = version.place if version else None
            frontend.duties.note_view(event, entries, frontend.time)
        elif logged.op in SEEDS:
            frontend.duties.note_recovery(
                event, logged.args["range"], logged.args.get("next_offset")
            )
        frontend.time = event.place.time

    def _note_omissions(self, event: LogEvent, logged: LoggedCall, duties: Duties) -> None:
        """Note which offsets a consumer's page omits, and how far it read each ancestor range.

        The range's ancestors come from the stamp, or else from the control plane's log.
        """
        range_id, is_stamped = logged.args["range"], "before" in event.fields
        if is_stamped:
            block = stamped.stamp_before(event).ranges.get(range_id, NOTHING).block
        else:
            log = self._logs.get(vnodes.route(event.header.ring, range_id.topic) or VnodeId(""))
            version = log.versions.get(log.index) if log else None
            block = version.metadata.ranges.get(range_id) if version and version.metadata else None
        if block is None:
            return
        if logged.op == "read_consume":
            self.segments.consumers.note_page(event, logged, block.parents)
        is_certain = is_stamped or not block.parents
        for omission in omissions_of(event, logged, block.parents, is_certain=is_certain):
            self.segments.delivery.note_omission(omission, duties.duty_for(omission.range_id))

    def _vnode_states_read(self, event: LogEvent, logged: LoggedCall) -> Read | None:
        """Return the state of each control plane shard that a call read; None if one is unknown."""
        indexes = indexes_reached(event, logged)
        read = {}
        for vnode in event.header.ring.vnodes:
            log, index = self._logs.get(vnode), indexes.get(vnode, -1)
            version = read[vnode] = log.versions.get(index) if log and index else None
            if index and (version is None or version.metadata is None):
                return None
        return read

    def _compare_replies(self, event: LogEvent) -> None:
        """Compare the reply to each answered command of a call with the logged reply, if any."""
        for effect in event.fields["effects"]:
            if effect["kind"] != "command":
                continue
            entry = [effect["request"], effect["reply"]]
            reply = log_format.command_reply_of(entry[1], "reply")
            is_unrouted = isinstance(reply, UnknownCommand) and "index" not in effect  # [RNG-49]
            # Such a reply does not come from the replicated log, so there is nothing to compare.
            if is_unrouted or isinstance(reply, Failed | Unexpected):
                continue
            vnode, index = vnode_and_index(event.header, effect)
            version = self._logs[vnode].versions.get(index) if vnode in self._logs else None
            if version is None or version.entry is None:
                reason = "the entry is not in the log" if index else "an effect has no index"
                self.report.tally["replies", reason] += 1
                continue
            self.report.tally["replies", ""] += 1
            if version.entry != entry:
                message = str(Mismatch(f"entry {index}, as it was heard,", version.entry, entry))
                about = frozenset(log_format.ids_named_by(event.fields))
                self.report.add_impossible(
                    LogViolation(event.place, "replies", "RNG-43", message, (version.place,), about)
                )

    def _collect_answers(self, event: LogEvent, logged: LoggedCall, frontend: FrontendLog) -> None:
        """Record the answers that a call got from stores and the control plane, by segment.

        `Segments` compares them with what those nodes logged themselves.
        """
        segments, args, is_page = self.segments, logged.args, logged.op in PAGES
        for effect, answer in logged.effects:
            if isinstance(effect, CommandEffect):
                segments.note_command(event, effect.command, answer.reply)
            elif isinstance(effect, ReplicateEffect) and isinstance(answer, Appended):
                segments.note_acknowledged(
                    event, frontend.duties, effect.segment, answer.last, len(effect.records)
                )
            elif isinstance(effect, ReplicateEffect) and isinstance(answer, Sealed):
                segments.add_claim(event, effect.segment, "refused", answer.end_offset)
            elif isinstance(effect, ReadEffect) and isinstance(answer, Eof):
                segments.note_eof(event, effect)
            elif (
                isinstance(effect, ReadEffect)
                and is_page
                and isinstance(answer, Records)
                and answer.records
            ):
                segments.note_read(event, effect, answer.records)
        if logged.op == "adopt_offsets":
            count = segments.take_planned(
                event, args["segment"], args["last"], frontend.plans_since
            )
            segments.note_acknowledged(event, frontend.duties, args["segment"], args["last"], count)
        elif logged.op == "forget_sealed":
            segments.add_claim(event, args["segment"], "refused", args["end_offset"])
        elif KIND_OF[logged.op] == "seal":
            roll = args["roll"]
            segments.facts_of(roll.segment_id, event.until).replicas.add(roll.primary)
            segments.add_claim(event, roll.segment_id, "fenced", args["end_offset"])


def installs_view_as_read(event: LogEvent) -> bool:
    """Return whether an `open` or `put_cache` installs a view that no repair alters."""
    return event.name == "open" or "install" not in dict(rules_with(event.header.repairs).around)


def indexes_read(event: LogEvent) -> Indexes:
    """Return the log index at which a call read each vnode (shard of the control plane)."""
    index, ring = event.fields.get("index"), event.header.ring
    if index is None:
        return []
    if isinstance(index, dict):
        return [(vnode, count(each, "index")) for vnode, each in index.items()]
    if len(ring.vnodes) > 1:
        raise wrong_value("index", "an object with the index of each vnode", index)
    return [(vnode, count(index, "index")) for vnode in ring.vnodes]


def indexes_reached(event: LogEvent, logged: LoggedCall) -> dict[VnodeId, int]:
    """Map each vnode (control plane shard) to the log index that a call read; 0 if unreachable."""
    return dict(indexes_read(event)) | dict.fromkeys(logged.args.get("unreachable", ()), 0)


def command_indexes(event: LogEvent) -> Indexes:
    """Return the vnode (control plane shard) and log index of each command that a call sent."""
    return [
        vnode_and_index(event.header, each)
        for each in log_format.effects_in(event.fields)
        if "index" in each
    ]


def vnode_and_index(header: log_format.LogHeader, effect: log_format.Line) -> tuple[VnodeId, int]:
    """Return the vnode and log index of a command. The index is 0 if either is unknown."""
    ring, index = header.ring, count(effect.get("index") or 0, "effects.index")
    _, first_vnode = ring.ring[0]
    if len(ring.ring) == 1:
        return first_vnode, index

    topic = vnodes.topic_of(log_format.parse_command(effect.get("request"), "effects.request"))
    if not topic:
        return first_vnode, 0
    return vnodes.route(ring, topic) or first_vnode, index


def judge_events(
    events: Iterable[LogEvent], checker: EventLogChecker, beyond: int | None = None
) -> None:
    """Judge a log's events. If `beyond` is set, stop that many after the first impossible one."""
    report = checker.report
    for event in events:
        checker.add_event(event)
        if report.impossible and beyond is not None:
            beyond -= 1
            if beyond < 0:
                report.add_flaw("stop", Exit.OK, f"stopped at {event.place}; --all reads on")
                break
    checker.finish()
