"""Converts a model state to a `DrawnCluster`: views, stored logs and messages in flight.

The variables of a state are recognised by the types of their values, so a new scope needs no code
here. A part of an unknown type is shown as it is in counterexamples.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from malachi_model.checker.model.malachi.cluster.search.open_search import Budget
from malachi_model.checker.model.malachi.cluster.state import Callers, Surroundings, Task
from malachi_model.checker.model.malachi.guarantees.notes import History
from malachi_model.checker.model.scopes import fencecore
from malachi_model.checker.report.malachi.runs.notation import (
    range_text,
    record_text,
    segment_text,
    small_model_text,
)
from malachi_model.checker.report.malachi.runs.state_texts import is_cluster
from malachi_model.checker.rules.first_topic import (
    BROKERS,
    RANGE,
    first_view,
    segment_of,
)
from malachi_model.checker.rules.rules import NOW
from malachi_model.checker.search.model import Parts
from malachi_model.checker.support.differences import shown
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.archive.mechanisms import variables as state_types
from malachi_model.extensions.tools.explorer.views.marks import Mark
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.reference.store import Latch, Log
from malachi_model.reference.vnodes import View
from malachi_model.spec import vocabulary
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Appended, Refusal, Sealed
from malachi_model.spec.truth import Acknowledged, Expired
from malachi_model.spec.vocabulary import Count, Head, Offset, RangeId, Segment, SegmentId, State

ONE_REPLICA = BROKERS[:1]
"""The replica set in scopes that split or merge ranges.

Other scopes check what a failover does to a range that was split or merged.
"""
PRIMARY, FOLLOWERS = "primary", "followers"
"""The labels of a segment's copies in models that do not name individual brokers."""
PRODUCERS, CONSUMERS, COORDINATOR, OTHERS = "Producers", "Consumers", "Coordinator", "Others"
LEFT = "Left in this scope"
COPY = re.compile(r"(?:(b\d+)\.)?(?:r(\d+)\.)?s(\d+)")
"""Matches the name of a state component that holds a segment's copies, such as `b1.s0`.

Other examples are `s0` and `r1.s0`.
"""
LONGEST, FEW = 16, 4
"""The most characters of a value, and the most records of a list, that are shown."""
BROKER = re.compile(r"b\d+")


class MessageInFlight(NamedTuple):
    """A message in flight: a frontend's request to a segment's store, or the answer to it."""

    frontend: str
    name: str
    segment_id: SegmentId | None
    """None if the name says it all, as that of a message of the machine does."""
    says: str = ""
    is_answer: bool = False


class StoredRecord(NamedTuple):
    """A record at its place in a segment."""

    segment_id: SegmentId
    offset: int
    value: bytes


class HarmedRecord(NamedTuple):
    """A record that a violation has harmed. It needs no place if no other has its value."""

    mark: Mark
    value: bytes
    segment_id: SegmentId | None = None
    offset: int | None = None

    def is_about(self, record: StoredRecord) -> bool:
        """Return whether this is the given record."""
        is_there = (self.segment_id, self.offset) == (record.segment_id, record.offset)
        return self.value == record.value and (self.segment_id is None or is_there)


@dataclass(slots=True)
class DrawnCluster:
    """Everything that the explorer draws of one state."""

    plane: View | None = None
    now: int | None = None
    """The model's current time, which never advances. A fence sent before it is overdue."""
    frontends: dict[str, Frontend] = field(default_factory=dict)
    reads: list[tuple[str, View]] = field(default_factory=list)
    """The views that frontends have read from the control plane but not yet installed."""
    messages: list[MessageInFlight] = field(default_factory=list)
    copies: dict[SegmentId, dict[str, Log]] = field(default_factory=lambda: defaultdict(dict))
    brokers: dict[str, bool] = field(default_factory=dict)
    """Whether each broker is up, in models where brokers can stop."""
    acknowledged: set[StoredRecord] = field(default_factory=set)
    receipts: dict[str, set[StoredRecord]] = field(default_factory=dict)
    """The records of each acknowledged batch, by the title of its line under `PRODUCERS`."""
    delivered: set[StoredRecord] = field(default_factory=set)
    """What consumers were given, in models that keep that."""
    pages: list[tuple[RangeId, vocabulary.ConsumeCursor, vocabulary.Page]] = field(
        default_factory=list
    )
    """The pages on their way to consumers, each after the range and cursor that were asked for."""
    harmed: tuple[HarmedRecord, ...] = ()
    cursors: list[tuple[str, RangeId, vocabulary.ConsumeCursor]] = field(default_factory=list)
    facts: dict[str, dict[str, str]] = field(default_factory=lambda: defaultdict(dict))
    """Further facts to display, grouped by the participant that they describe."""
    is_scripted: bool = False
    """Whether a script has named its records. In a case of calls, their values are the user's."""

    def record_name(self, value: bytes) -> str:
        """Return the name under which a record is drawn."""
        return record_text(value) if self.is_scripted else record_name(value)

    def stored_records(self) -> Iterator[tuple[StoredRecord, vocabulary.Record]]:
        """Yield each record of each copy, after its place."""
        for segment_id, held in self.copies.items():
            for log in held.values():
                for offset, record in enumerate(log.records, log.start):
                    yield StoredRecord(segment_id, offset, record.value), record

    def holders_of(self, record: StoredRecord) -> list[str]:
        """Return the names of the copies that have a record at its place."""
        return [
            holder
            for holder, log in self.copies.get(record.segment_id, {}).items()
            if log.start <= record.offset < log.end
            and log.records[record.offset - log.start].value == record.value
        ]


def records_of(batch: Acknowledged) -> set[StoredRecord]:
    """Return the records of an acknowledged batch, at the offsets that the client was told."""
    placed = enumerate(batch.records, batch.first)
    return {StoredRecord(batch.segment_id, offset, record.value) for offset, record in placed}


def record_name(value: bytes) -> str:
    """Return a record's value as its name. A number is quoted, so as not to look like an offset."""
    text = format_bytes(value)
    return f"“{text}”" if text.isdigit() else text


def format_span(first: int, last: int) -> str:
    """Format an inclusive range of offsets."""
    return f"offset {first}" if first == last else f"offsets {first} to {last}"


def format_bytes(content: bytes) -> str:
    """Decode a key or a value for display, and truncate it if it is long."""
    text = content.decode(errors="replace")
    return text if len(text) <= LONGEST else f"{text[:LONGEST]}…"


def quoted(value: bytes) -> str:
    """Return a record's value in quotes."""
    return f"“{format_bytes(value)}”"


def format_records(
    records: Iterable[vocabulary.Record], name: Callable[[bytes], str] = quoted
) -> str:
    """Format the last few records of a list, with their offsets if they have any."""
    said = [
        name(each.value) + f" at offset {each.offset}" * (each.offset is not None)
        for each in records
    ]
    return f"{len(said)} records, ending with " * (len(said) > FEW) + ", ".join(said[-FEW:])


def message_of(
    frontend: str, name: str, body: vocabulary.Dispatch | vocabulary.Roll, answer: object = None
) -> MessageInFlight:
    """Return the `MessageInFlight` that shows a batch or a fence, or its reply if there is one."""
    match answer:
        case None:
            says = ""
            if isinstance(body, vocabulary.Dispatch):
                says = f"expects {format_span(body.first, body.last)}"
        case Appended(last) if isinstance(body, vocabulary.Dispatch):
            says = f"stored at {format_span(last - body.count + 1, last)}"
        case Sealed(end):
            says = f"refused, the log ends at {end}"
        case Latch(end) | state_types.Closed(end):
            says = f"ends at {end}"
        case _:
            says = "failed"
    title = f"batch {name}" if isinstance(body, vocabulary.Dispatch) else "fence"
    return MessageInFlight(frontend, title, body.segment_id, says, answer is not None)


def cluster_of(variables: Parts, show: Callable[[Parts], Parts]) -> DrawnCluster:
    """Convert a model state to a `DrawnCluster`. `show` formats variables of unknown types."""
    if any(isinstance(each, fencecore.Store) for each in variables.values()):
        return _fencecore_cluster(variables)
    cluster = DrawnCluster(now=NOW, is_scripted=is_cluster(variables))
    cluster.frontends = {
        name: each for name, each in variables.items() if isinstance(each, Frontend)
    }
    for name, value in variables.items():
        owner = re.split(r"[./]", name)[0]
        if name in cluster.frontends or (value is None and name != "coordinator"):
            continue
        if _add_storage_state(cluster, name, value) or _add_batch_or_fence(
            cluster, owner, name, value
        ):
            continue
        if not _add_script_state(cluster, name, value):
            _add_other_state(cluster, owner, name, value, show({name: value}))
    return cluster


def _add_storage_state(cluster: DrawnCluster, name: str, value: Hashable) -> bool:
    """Add the control plane's or a broker's state to `cluster`; return False for other values."""
    match value:
        case View() if cluster.plane is None:
            cluster.plane = value
        case state_types.Copies() | Log() if copy := COPY.fullmatch(name):
            # The groups of `COPY` are the broker, the range's number and the segment's number.
            segment_id = segment_of(int(copy[3]))
            held = cluster.copies[
                segment_id._replace(range_id=state_types.range_of(int(copy[2] or 0)))
            ]
            if isinstance(value, Log):
                held[copy[1] or PRIMARY] = value
            else:
                held |= {PRIMARY: value.primary, FOLLOWERS: value.majority}
        case Map() if name == "past":
            cluster.acknowledged |= {
                StoredRecord(each, one.offset, one.value)
                for each, held in value.items()
                for one in held
            }
        case Map() if all(
            isinstance(each, SegmentId) and isinstance(held, Log | Map)
            for each, held in value.items()
        ):
            for each, logs in value.items():
                cluster.copies[each] = {PRIMARY: logs} if isinstance(logs, Log) else dict(logs)
        case bool() if BROKER.fullmatch(name):
            cluster.brokers[name] = value
        case _:
            return False
    return True


def _add_batch_or_fence(cluster: DrawnCluster, owner: str, name: str, value: Hashable) -> bool:
    """Add a state component to `cluster` if it is a fence or a batch; return whether it was."""
    match value:
        case state_types.Fence(roll, closed):
            cluster.messages.append(message_of(owner, name, roll, closed))
            return True
        case (
            state_types.Sent(dispatch)
            | state_types.Answered(dispatch)
            | state_types.Orphan(dispatch)
        ):
            reply = value.reply if isinstance(value, state_types.Answered) else None
            cluster.messages.append(message_of(owner, name, dispatch, reply))
            told = "never answered" if isinstance(value, state_types.Orphan) else "not answered yet"
        case state_types.Held():
            told = f"held by {owner} until its fence is answered"
        case state_types.Failed():
            told = "failed"
        case Acknowledged():
            cluster.acknowledged |= records_of(value)
            cluster.receipts[f"batch {name}"] = records_of(value)
            told = f"✓ acknowledged at {format_span(value.first, value.last)}"
        case Expired(first, last):
            told = f"acknowledged at {format_span(first, last)}, and expired since"
        case _:
            return False
    cluster.facts[PRODUCERS][f"batch {name}"] = told
    return True


def _add_script_state(cluster: DrawnCluster, name: str, value: Hashable) -> bool:
    """Add a state component to `cluster` if it is specific to models that run a script.

    Return whether it was added. The brokers' disks must have been added before.
    """
    match value:
        case Surroundings():
            known = {each for front in cluster.frontends.values() for each in front.options.brokers}
            cluster.brokers = {each: each not in value.down for each in sorted(known | value.down)}
            cluster.now = value.now
            for each, broker in sorted(value.damaged):
                cluster.facts[OTHERS][f"{segment_text(each)} at {broker}"] = "damaged"
        case Callers():
            for who, begun in sorted(value.refreshes.items()):
                cluster.reads += [(who, each.read.view) for each in begun if each.read]
            for who, _, request in value.held:
                cluster.facts[PRODUCERS][format_records(request.records, record_text)] = (
                    f"held by {who}"
                )
        case History():
            cluster.acknowledged |= {
                each for each, _ in cluster.stored_records() if each.value in value.acknowledged
            }
            told = ", ".join(map(record_text, sorted(value.acknowledged)))
            cluster.facts[PRODUCERS]["acknowledged"] = told or "nothing"
            for (_, range_id), mark in sorted(value.bookmarks.items()):
                cluster.cursors.append(("consumer", range_id, mark.cursor))
                given = vocabulary.Page(mark.records, mark.cursor, mark.skips)
                cluster.facts[CONSUMERS][f"got of {range_text(range_id)}"] = page_in_words(
                    given, record_text
                )
        case Budget(acts=acts, faults=faults, start=start):
            cluster.facts[LEFT] |= {"setting up": counted(len(start), "action")} if start else {}
            cluster.facts[LEFT] |= {"acts": str(acts), "faults": str(faults)}
        case tuple() if all(isinstance(each, Task) for each in value):
            cluster.messages += filter(None, map(_carried_message, value))
            title = {"first": "setting up", "last": "closing checks"}.get(name, name)
            left = (
                f"{len(value)} under way" if name == "messages" else counted(len(value), "action")
            )
            cluster.facts[LEFT][title] = left
        case _:
            return False
    return True


def _carried_message(task: Task) -> MessageInFlight | None:
    """Return the batch, fence or reply that a pending action of a script delivers, or None."""
    # `given` holds the arguments of the pending action. The cases are a batch with its reply, a
    # batch, a fence, and a fence with its reply.
    match task.given:
        case (_, vocabulary.Dispatch() as sent, reply):
            return message_of(task.front, format_records(sent.records, record_text), sent, reply)
        case (_, vocabulary.Dispatch() as sent, *_):  # on its way to the primary or a follower
            return message_of(task.front, format_records(sent.records, record_text), sent)
        case (vocabulary.Roll() as roll,):
            return message_of(task.front, "", roll)
        case (*_, vocabulary.Roll() as roll, end, size):
            return message_of(task.front, "", roll, Latch(end, size))
        case _:
            return None


def _add_other_state(
    cluster: DrawnCluster, owner: str, name: str, value: Hashable, said: Parts
) -> None:
    """Add a state variable of any remaining kind to the reads, cursors or facts of `cluster`."""
    facts = cluster.facts
    words = {small_model_text(key): small_model_text(shown(each)) for key, each in said.items()}
    match value:
        case state_types.Reading(left, view, is_recovering):
            cluster.reads += [] if view is None else [(owner, view)]
            facts[LEFT][f"refreshes of {owner}"] = str(left)
            facts[owner] |= {"recovery": "due"} if is_recovering else {}
        case state_types.Reads(left, begun):
            cluster.reads += [(owner, each.view) for each in begun]
            facts[LEFT][f"refreshes of {owner}"] = str(left)
        case state_types.Reshaping(fence=fence):
            if value.is_under_way or value.is_done:
                facts[owner]["split or merge"] = "; ".join(words.values())
            _add_batch_or_fence(cluster, owner, name, fence)
        case state_types.Consumer(range_id, cursor, asked):
            cluster.cursors.append((name, range_id, cursor))
            page = asked and asked.answer
            cluster.pages += [(range_id, cursor, page)] if isinstance(page, vocabulary.Page) else []
            facts[CONSUMERS] |= (
                {} if asked is None else {f"page for {name}": page_in_words(asked.answer)}
            )
        case state_types.Reader():
            cluster.cursors.append((name, RANGE, value.cursor))
            cluster.delivered |= {
                StoredRecord(each.segment_id, each.record.offset or 0, each.record.value)
                for each in value.delivered
            }
            facts[CONSUMERS]["was given"] = (
                format_records(e.record for e in value.delivered) or "nothing"
            )
        case state_types.CommandResult(_, reply):
            facts[owner] |= {f"call {name}": reply.name} if isinstance(reply, Refusal) else {}
        case _ if name.startswith("coordinator"):
            facts[COORDINATOR][name.removeprefix("coordinator") or "now"] = "; ".join(
                words.values()
            )
        case _ if type(value) is int or isinstance(value, state_types.Left | state_types.Troubles):
            facts[LEFT] |= {key.removesuffix("left").strip(): each for key, each in words.items()}
        case _:
            is_idle = value == frozenset() or (owner == "o" and isinstance(value, bool))
            facts[owner if owner in cluster.frontends else OTHERS] |= {} if is_idle else words


def page_in_words(page: vocabulary.Page | Refusal, name: Callable[[bytes], str] = quoted) -> str:
    """Describe the page or the error that a consumer receives."""
    if not isinstance(page, vocabulary.Page):
        return f"error {page.name}"
    skips = (
        f"skip from offset {each.from_offset}, of unknown size"
        if each.offsets is None
        else f"skip of {format_span(each.from_offset, each.from_offset + each.offsets - 1)}"
        for each in page.skips
    )
    return "; ".join([format_records(page.records, name) or "no record", *skips])


CHANNELS = {
    "requests": ("batch", "", False),
    "refusals": ("batch", "refused, the log ends at {}", True),
    "fences": ("fence", "", False),
    "ends": ("fence", "ends at {}", True),
}
"""Describes each kind of message in the FenceCore model, by the name of its counter.

An entry has the message's name, its text, and whether it is a reply.
"""


def _fencecore_cluster(variables: Mapping[str, Any]) -> DrawnCluster:
    """Convert a state of the FenceCore model to a `DrawnCluster`.

    FenceCore stores plain integers where other models store the values of the reference.
    """
    # `cp` is the control plane's list of segments. The other variables are named by their content
    # and owner: `cached f1` is the head that f1 writes to, and `next f1` its counter.
    cluster, size = DrawnCluster(_fencecore_view(variables["cp"])), vocabulary.ByteSize(0)
    for name in (each.removeprefix("view ") for each in variables if each.startswith("view ")):
        head, owed = variables[f"cached {name}"], variables[f"owed {name}"]
        heads = [] if head is None else [Head(segment_of(head), Offset(0), size, ())]
        view = _fencecore_view(variables[f"view {name}"])
        offsets: Map[RangeId, Offset] = Map({RANGE: variables[f"next {name}"]})
        opened = Map((RANGE, each) for each in heads)
        cluster.frontends[name] = Frontend(Options(ONE_REPLICA), view, offsets, opened)
        cluster.facts[name] |= {} if owed is None else {"pending roll": f"s{owed}"}
    for seq, listed in enumerate(variables["cp"]):
        each, store = segment_of(seq), variables[f"store s{seq}"]
        end = listed.start + store.appended
        latch = Latch(end, size) if store.is_fenced else None
        records = (vocabulary.Record(None, b"record"),) * store.appended
        cluster.copies[each][PRIMARY] = Log(listed.start, records, latch)
        cluster.acknowledged |= {
            StoredRecord(each, listed.start + n, b"record") for n in variables[f"acked s{seq}"]
        }
        cluster.messages += [
            MessageInFlight(
                f"f{owner}", "batch", each, f"stored at offset {offset}", is_answer=True
            )
            for offset, owner in enumerate(variables[f"pending s{seq}"], listed.start)
            if owner is not None
        ]
        cluster.messages += [
            MessageInFlight(name, title, each, says.format(end), is_answer)
            for name in cluster.frontends
            for channel, (title, says, is_answer) in CHANNELS.items()
            for _ in range(variables[f"{channel} {name} s{seq}"])
        ]
    return cluster


def _fencecore_view(listed: fencecore.Segments) -> View:
    """Convert the segments of the `fencecore` model to a view that lists them."""
    segments: Map[SegmentId, Segment] = Map()
    for seq, each in enumerate(listed):
        segment = Segment(RANGE, ONE_REPLICA, Offset(each.start))
        if each.is_sealed:
            segment = replace(segment, state=State.SEALED, length=Count(each.length))
        segments = segments.set(segment_of(seq), segment)
    view = first_view()
    filled = ((vnode, replace(each, segments=segments)) for vnode, each in view.vnodes.items())
    return replace(view, vnodes=Map(filled))
