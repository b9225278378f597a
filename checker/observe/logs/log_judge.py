"""Judges a log event by event, in bounded memory.

The events of each node are in order, but there is no order between nodes. A frontend's call may
name an index in the control plane's replicated log. Such a call waits until that entry has been
read.
"""

from collections import OrderedDict, deque
from collections.abc import Callable, Iterable

from malachi_model.checker.model.calls.environment import CommandEffect, ReadEffect, ReplicateEffect
from malachi_model.checker.model.calls.recorded_calls import ARGUMENTS
from malachi_model.checker.model.calls.repairs import rules_with
from malachi_model.checker.model.calls.terms import MalformedError, count, field, text, wrong
from malachi_model.checker.observe.logs.controlplane import CommandLog
from malachi_model.checker.observe.logs.delivery import PAGES, Duties, omissions_of, shows_reads
from malachi_model.checker.observe.logs.effects import observed_in
from malachi_model.checker.observe.logs.frontends import FrontendLog, Read
from malachi_model.checker.observe.logs.log_format import (
    KIND_OF,
    STORE_KINDS,
    Event,
    Header,
    Line,
    command_of,
    command_reply_of,
    effects_in,
    named_by,
    segment_of,
)
from malachi_model.checker.observe.logs.log_report import Report, Violation
from malachi_model.checker.observe.logs.logged_calls import Mismatch, Observed
from malachi_model.checker.observe.logs.segments import Segments
from malachi_model.checker.observe.logs.stamped import (
    INSTALLS,
    PRODUCES,
    Stamped,
    first_stamp,
    prepare,
)
from malachi_model.checker.observe.logs.stamps import NOTHING, read_stamp
from malachi_model.checker.observe.logs.stores import Store
from malachi_model.checker.observe.logs.views import Views
from malachi_model.checker.support.exits import Exit
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Options
from malachi_model.spec.replies import Appended, Eof, Failed, Records, Sealed, Unexpected
from malachi_model.spec.vocabulary import VnodeId

WAITING = 10_000
"""The most calls that may wait for the control plane log entries that they refer to."""
NODES = 1024
"""The most frontends that the judge tracks. The same limit applies to stores."""
ROUTING = frozenset({"produce", "produce_plan", "read_consume"})
SEEDS = frozenset({"seed_range_state", "seed_unrecovered_range"})
Indexes = list[tuple[VnodeId, int]]


class Judge:
    """Passes each event of a log to the judge of its frontend, store or control plane shard."""

    def __init__(self, report: Report) -> None:
        self.report = report
        self._logs: dict[VnodeId, CommandLog] = {}
        self._stores: OrderedDict[str, Store] = OrderedDict()
        self._frontends: OrderedDict[str, FrontendLog] = OrderedDict()
        self._waiting: dict[str, deque[tuple[Event, Indexes]]] = {}
        self._views = Views(report)
        self.segments = Segments(report, self._stores)

    def take(self, event: Event) -> None:
        """Judge an event now, or queue it until the log entries that it refers to are read."""
        self.report.events += 1
        if event.ahead:
            prepare(event.ahead, self._options_at)
            event.ahead = ()
        kind = KIND_OF[event.name]
        self.report.seen.add(kind)
        if kind == "command":
            self._guarded(self._take_entry, event)
            for node in list(self._waiting):
                self._release(node)
        elif kind in STORE_KINDS:
            self._guarded(self._take_stored, event)
        else:
            self._queue(event)

    def end(self) -> None:
        """Judge the events that are still queued, and run the checks for the end of the log."""
        for node in list(self._waiting):
            self._release(node, WAITING + 1)
        self.segments.end()
        self.report.note_absent_kinds()

    def _options_at(self, node: str) -> Options | None:
        return self._frontends[node].options if node in self._frontends else None

    def _guarded(self, take: Callable[[Event], None], event: Event) -> None:
        """Pass an event to `take`. If it is malformed, report that and treat it as lost."""
        try:
            take(event)
        except (MalformedError, RecursionError) as error:
            self.report.flawed("malformed", Exit.USAGE, f"{event.place} cannot be read: {error}")
            self._frontends.pop(event.node, None)
            if event.node in self._stores:
                self._stores[event.node].lose(event)

    def _take_entry(self, event: Event) -> None:
        line, ring = event.fields, event.header.ring
        if len(ring.vnodes) == 1 and "vnode" not in line:
            (vnode,) = ring.vnodes
        else:
            vnode = VnodeId(text(field(line, "vnode", ""), "vnode"))
        if vnode not in ring.vnodes:
            raise wrong("vnode", "among the header's `vnodes`: list it there", vnode)
        log = self._logs.get(vnode) or self._logs.setdefault(vnode, CommandLog(self.report))
        last, since = log.index, log.time
        found = None
        if event.name == "snapshot":
            self.segments.restored(event, log.restore(event))
        else:
            found = log.take(event)
        if log.index > last and (not found or line.get("previous", log.index - 1) != last):
            self.segments.miss_commands(since, event.place.time)
        if found:
            self.segments.applied(event, vnode, *found)

    def _take_stored(self, event: Event) -> None:
        node = event.node
        if node not in self._stores:
            self._stores[node] = Store(self.report, event)
        store = self._stores[node]
        if len(self._stores) > NODES:
            self._stores.popitem(last=False)
            store.lose(event)
        if copy := store.take(event):
            self.segments.answered(event, copy)
        elif event.name == "drop":
            self.segments.dropped(event, segment_of(event.fields["segment"], "segment"))

    def _queue(self, event: Event) -> None:
        node, line = event.node, event.fields
        needed: Indexes = []
        if ("index" in line or line.get("effects")) and "command" in self.report.kinds:
            try:
                needed = indexes_read(event) + indexes_heard(event)
            except (MalformedError, RecursionError):
                needed = []  # it is told when the event is judged
        if node not in self._waiting and (not needed or self._has(needed)):
            self._guarded(self._take_call, event)
            return
        self._waiting.setdefault(node, deque()).append((event, needed))
        if sum(map(len, self._waiting.values())) > WAITING:
            self._release(node, 1)

    def _has(self, needed: Indexes) -> bool:
        for vnode, index in needed:
            if index > (self._logs[vnode].index if vnode in self._logs else 0):
                return False
        return True

    def _release(self, node: str, forced: int = 0) -> None:
        """Judge those queued calls of a node whose control plane log entries have now been read.

        The first `forced` calls are judged even without their entries.
        """
        waiting = self._waiting[node]
        while waiting and (forced > 0 or self._has(waiting[0][1])):
            forced -= 1
            self._guarded(self._take_call, waiting.popleft()[0])
        if not waiting:
            del self._waiting[node]

    def _take_call(self, event: Event) -> None:
        node, op = event.node, event.name
        frontend = self._frontends.get(node)
        if frontend is None:
            frontend = self._frontends[node] = FrontendLog(self.report)
            if len(self._frontends) > NODES:
                self._frontends.popitem(last=False)
        if "args" not in event.fields and ARGUMENTS[op]:
            frontend.pass_over(event, "an event does not give the arguments of its call")
            frontend.duties = Duties()  # the call may be a restart
            return
        seen = event.prepared.seen if type(event.prepared) is Stamped else observed_in(event)
        read = self._read_by(event, seen) if op in INSTALLS else None
        frontend.take(event, seen, read)
        if op in INSTALLS and read is None and "before" in event.fields and is_as_read(event):
            after = read_stamp(event.fields.get("after", {}), "after", first_stamp(event))
            self._views.installed(event, after, indexes_reached(event, seen))
        if op in PRODUCES:
            self.report.produces += 1
        if op in ROUTING:
            self.segments.consumers.routed(event)
        self._note_duties(event, seen, frontend)
        if op in PAGES and shows_reads(event):
            self._take_page(event, seen, frontend.duties)
        if seen.effects:
            self._compare_replies(event)
        if seen.effects or "segment" in seen.args or "roll" in seen.args:
            self._claim(event, seen, frontend.duties)

    def _note_duties(self, event: Event, seen: Observed, frontend: FrontendLog) -> None:
        """Note a refresh or a recovery, after which a frontend has to deliver more records."""
        if seen.op in INSTALLS:
            indexes, entries = indexes_read(event), {}
            for vnode in {*event.header.ring.vnodes} - {*seen.args.get("unreachable", ())}:
                log, index = self._logs.get(vnode), dict(indexes).get(vnode, -1)
                version = log.versions.get(index) if log else None
                entries[vnode] = version.place if version else None
            frontend.duties.installed(event, entries, frontend.time)
        elif seen.op in SEEDS:
            frontend.duties.recovered(event, seen.args["range"], seen.args.get("next_offset"))
        frontend.time = event.place.time

    def _take_page(self, event: Event, seen: Observed, duties: Duties) -> None:
        """Note which offsets a consumer's page omits.

        The range's ancestors come from the stamp, or else from the control plane's log.
        """
        range_id, is_stamped = seen.args["range"], "before" in event.fields
        if is_stamped:
            block = first_stamp(event).ranges.get(range_id, NOTHING).block
        else:
            log = self._logs.get(vnodes.route(event.header.ring, range_id.topic) or VnodeId(""))
            version = log.versions.get(log.index) if log else None
            block = version.metadata.ranges.get(range_id) if version and version.metadata else None
        if block is None:
            return
        if seen.op == "read_consume":
            self.segments.consumers.paged(event, seen, block.parents)
        is_certain = is_stamped or not block.parents
        for each in omissions_of(event, seen, block.parents, is_certain=is_certain):
            self.segments.delivery.omitted(each, duties.of(each.range_id))

    def _read_by(self, event: Event, seen: Observed) -> Read | None:
        """Return the state of each control plane shard that a call read; None if one is unknown."""
        indexes = indexes_reached(event, seen)
        read = {}
        for vnode in event.header.ring.vnodes:
            log, index = self._logs.get(vnode), indexes.get(vnode, -1)
            version = read[vnode] = log.versions.get(index) if log and index else None
            if index and (version is None or version.metadata is None):
                return None
        return read

    def _compare_replies(self, event: Event) -> None:
        for effect in event.fields["effects"]:
            if effect["kind"] != "command":
                continue
            entry = [effect["request"], effect["reply"]]
            if isinstance(command_reply_of(entry[1], "reply"), (Failed, Unexpected)):
                continue
            vnode, index = entry_of(event.header, effect)
            version = self._logs[vnode].versions.get(index) if vnode in self._logs else None
            if version is None or version.entry is None:
                reason = "the entry is not in the log" if index else "an effect has no index"
                self.report.tally["replies", reason] += 1
                continue
            self.report.tally["replies", ""] += 1
            if version.entry != entry:
                said = str(Mismatch(f"entry {index}, as it was heard,", version.entry, entry))
                about = frozenset(named_by(event.fields))
                self.report.refuse(
                    Violation(event.place, "replies", "RNG-43", said, (version.place,), about)
                )

    def _claim(self, event: Event, seen: Observed, duties: Duties) -> None:
        """Collect the answers that a logged call got from stores and the control plane.

        `Segments` compares them with what those nodes logged themselves.
        """
        segments, args, is_page = self.segments, seen.args, seen.op in PAGES
        for effect, got in seen.effects:
            if isinstance(effect, CommandEffect):
                segments.asked(event, effect.command, got.reply)
            elif isinstance(effect, ReplicateEffect) and isinstance(got, Appended):
                segments.acknowledge(event, duties, effect.segment, got.last, len(effect.records))
            elif isinstance(effect, ReplicateEffect) and isinstance(got, Sealed):
                segments.claim(event, effect.segment, "refused", got.end_offset)
            elif isinstance(effect, ReadEffect) and isinstance(got, Eof):
                segments.found_nothing(event, effect)
            elif (
                isinstance(effect, ReadEffect)
                and is_page
                and isinstance(got, Records)
                and got.records
            ):
                segments.found(event, effect, got.records)
        if seen.op == "adopt_offsets":
            segments.acknowledge(event, duties, args["segment"], args["last"])
        elif seen.op == "forget_sealed":
            segments.claim(event, args["segment"], "refused", args["end_offset"])
        elif KIND_OF[seen.op] == "seal":
            roll = args["roll"]
            segments.of(roll.segment_id, event.until).replicas.add(roll.primary)
            segments.claim(event, roll.segment_id, "fenced", args["end_offset"])


def is_as_read(event: Event) -> bool:
    """Return whether a call installs a view as it was read. A repair may keep newer parts."""
    return event.name == "open" or "install" not in dict(rules_with(event.header.repairs).around)


def indexes_read(event: Event) -> Indexes:
    """Return the log index at which a call read each vnode (shard of the control plane)."""
    index, ring = event.fields.get("index"), event.header.ring
    if index is None:
        return []
    if isinstance(index, dict):
        return [(vnode, count(each, "index")) for vnode, each in index.items()]
    if len(ring.vnodes) > 1:
        raise wrong("index", "an object with the index of each vnode", index)
    return [(vnode, count(index, "index")) for vnode in ring.vnodes]


def indexes_reached(event: Event, seen: Observed) -> dict[VnodeId, int]:
    """Map each vnode (control plane shard) to the log index that a call read; 0 if unreachable."""
    return dict(indexes_read(event)) | dict.fromkeys(seen.args.get("unreachable", ()), 0)


def indexes_heard(event: Event) -> Indexes:
    """Return the vnode (control plane shard) and log index of each command that a call sent."""
    return [entry_of(event.header, each) for each in effects_in(event.fields) if "index" in each]


def entry_of(header: Header, effect: Line) -> tuple[VnodeId, int]:
    """Return a command's vnode (control plane shard) and its log index there; 0 if unknown."""
    ring, index = header.ring, count(effect.get("index") or 0, "effects.index")
    if len(ring.ring) == 1:
        return ring.ring[0][1], index
    topic = vnodes.topic_of(command_of(effect.get("request"), "effects.request"))
    return (topic and vnodes.route(ring, topic)) or ring.ring[0][1], index if topic else 0


def judge_events(events: Iterable[Event], judge: Judge, beyond: int | None = None) -> None:
    """Judge the events of a log.

    If `beyond` is given, stop that many events after the first event that no correct node could
    log.
    """
    report = judge.report
    for event in events:
        judge.take(event)
        if report.impossible and beyond is not None:
            beyond -= 1
            if beyond < 0:
                report.flawed("stop", Exit.OK, f"stopped at {event.place}; --all reads on")
                break
    judge.end()
