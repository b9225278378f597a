"""Short lines for messages, operations, results and actions, and for a whole run.

For example, the delivery of a batch to its primary reads `f1 -> b2: Append p1.1 to t/r0/s0`. A
message is named by its class, so that a reader finds it in `reference/target/messages.py`. A
message or a field that a change of the design has added is printed with its raw values, so it needs
no code here.

The name `m` is the module of the messages, and `acts` that of the simulator's actions. A `Played`
is an action that has happened, and a `Violation` is a violated invariant. `counted(2, "record")`
gives `2 records`, and `printable` escapes the characters that a terminal cannot show.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import MISSING, fields, is_dataclass
from textwrap import shorten
from typing import assert_never

from malachi_model.checker.support.differences import Names, shown
from malachi_model.checker.support.wording import counted, printable
from malachi_model.extensions.target.model.invariants.harms import cursor_text, offsets_text
from malachi_model.extensions.target.model.invariants.truth import (
    Violation,
    disk_name,
    range_name,
    request_name,
    segment_name,
)
from malachi_model.extensions.target.model.playing.liveness import Serve
from malachi_model.extensions.target.model.simulator import actions as acts
from malachi_model.extensions.target.model.simulator.new_requests import is_new
from malachi_model.extensions.target.model.simulator.new_settings import new_settings
from malachi_model.extensions.target.model.simulator.nodes import Layout
from malachi_model.extensions.target.model.simulator.revisions import FIRST, LATEST
from malachi_model.extensions.target.model.simulator.transport import Network, Played
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.values import (
    Address,
    Disk,
    Log,
    Membership,
    Policy,
    RequestId,
    Segment,
    Span,
    Topic,
)
from malachi_model.spec import commands
from malachi_model.spec.replies import Created, Ok, Refusal
from malachi_model.spec.vocabulary import Cursor, Page, Placement, RangeId, Record, SegmentId

NAMES: Names = {
    SegmentId: segment_name,
    RangeId: range_name,
    RequestId: request_name,
    Disk: disk_name,
}
"""Ids are printed as in the steps of a run."""
LONGEST = 70
"""The most characters that are printed of one value."""
MOST_OBSTACLES = 3
"""How many of the things that healing waits for are named in one line."""

# Values.
MOST_KEYS = 6
"""How many keys of a batch are named."""


def value_text(value: object) -> str:
    """Describe any value in brief, such as a field of a message that has no words of its own."""
    names: Names = {**NAMES, Segment: segment_text, Span: _span, Cursor: cursor_text}
    return shorten(shown(value, names=names), LONGEST, placeholder=" ...")


def segment_text(segment: Segment) -> str:
    """Describe a segment: `t/r0/s1 on b1 b2 b3, sealed at 4`. The first disk is the primary."""
    state = "open" if segment.seal is None else f"sealed at {segment.seal.end}"
    return f"{segment_name(segment.id)} on {' '.join(map(disk_name, segment.replicas))}, {state}"


def topic_text(topic: Topic) -> str:
    """Describe a topic by the last segment of each range, and by what has expired there."""
    logs = [_log_text(topic, range_id, topic.logs[range_id]) for range_id in sorted(topic.logs)]
    # A deleted topic keeps the logs of its ranges.
    return "; ".join(logs if topic.exists else ["no such topic", *logs])


def _log_text(topic: Topic, range_id: RangeId, log: Log) -> str:
    """Describe one range by its last segment, by what has expired, and by whether it is retired."""
    said = segment_text(log.segments[-1]) if log.segments else f"{range_name(range_id)} is empty"
    if log.start > 0:
        said += f", expired below {log.start}"
    return said if topic.is_active(range_id) else f"{said} (retired)"


def _span(span: Span) -> str:
    return offsets_text(span.start, span.end)


def _keys(records: Sequence[Record]) -> str:
    """Name the keys of a batch, as a suffix such as `, key a, key b`."""
    keys = dict.fromkeys(each.key for each in records if each.key is not None)
    texts = (key.decode(errors="backslashreplace") for key in list(keys)[:MOST_KEYS])
    shown = "".join(f", key {text}" if text else ", empty key" for text in texts)
    if len(keys) <= MOST_KEYS:
        return shown
    return f"{shown} and {counted(len(keys) - MOST_KEYS, 'other key')}"


def _names(names: Iterable[str]) -> str:
    return " ".join(sorted(names))


def membership_text(membership: Membership) -> str:
    """Say which brokers have been added and retired."""
    added = _names(disk.broker for disk in membership.added)
    parts = [f"{added} added"] if added else []
    if membership.retired:
        parts.append(f"{_names(membership.retired)} retired")
    return ", ".join(parts) or "the first brokers"


def _for(request: RequestId | None) -> str:
    """Return the suffix ` for p1.1`, or nothing for a message that belongs to no request."""
    return "" if request is None else f" for {request_name(request)}"


# What clients ask and are told.


def operation_text(operation: m.Operation) -> str:
    """Say what a client asks for, with any fields that a change of the design has added."""
    if is_new(type(operation)):
        return _raw_text(operation)
    return ", ".join([_asked_for(operation), *_field_texts(operation, _added_fields(operation))])


def _raw_text(value: m.Operation | m.Result) -> str:
    """Describe a request or a result that has no words of its own, by its class and its fields."""
    texts = _field_texts(value, [field.name for field in fields(value)])
    return f"{type(value).__name__} {', '.join(texts)}".rstrip()


def _field_texts(value: object, names: Iterable[str]) -> list[str]:
    return [f"{name} {value_text(getattr(value, name))}" for name in names]


def _asked_for(operation: m.Operation) -> str:  # noqa: C901, PLR0911, PLR0912 - one case for each operation
    """Say what a client asks for, such as `produce 2 records to t`."""
    match operation:
        case m.Produce(topic, records):
            return f"produce {counted(len(records), 'record')} to {topic}{_keys(records)}"
        case m.Consume(range_id, cursor, most):
            return f"consume {range_name(range_id)} from {cursor_text(cursor)}, at most {most}"
        case m.Describe(topic):
            return f"describe {topic}"
        case m.Roll(range_id):
            return f"roll {range_name(range_id)}"
        case m.Commit(group, range_id, cursor):
            return f"commit {cursor_text(cursor)} for {group} in {range_name(range_id)}"
        case m.GetCommitted(group, range_id):
            return f"get the position of {group} in {range_name(range_id)}"
        case m.AddVnode(vnode):
            return f"add the vnode {vnode}"
        case m.AddBroker(disk, attributes):
            listed = "".join(f", {name} {attributes[name]}" for name in sorted(attributes))
            return f"add the broker {disk_name(disk)}{listed}"
        case m.RetireBroker(broker):
            return f"retire the broker {broker}"
        case m.CheckHealth():
            return "check whether healing has finished"
        case commands.CreateTopic(topic, bits):
            return f"create {topic} with a key space of {counted(bits, 'bit')}"
        case commands.SealTopic(topic):
            return f"seal {topic}"
        case commands.DeleteTopic(topic):
            return f"delete {topic}"
        case commands.BindTopicPolicy(topic, policy):
            return f"bind {topic} to {'no policy' if policy is None else f'the policy {policy}'}"
        case commands.SplitRange(range_id):
            return f"split {range_name(range_id)}"
        case commands.MergeRanges(first, second):
            return f"merge {range_name(first)} and {range_name(second)}"


def result_text(result: m.Result) -> str:
    """Say what a client is told, with any fields that a change of the design has added."""
    has_all_fields = isinstance(result, Refusal) or not is_dataclass(result)
    if not (said := _told(result)):
        return _raw_text(result)
    return ", ".join([said, *_field_texts(result, () if has_all_fields else _added_fields(result))])


def _told(result: m.Result) -> str:  # noqa: PLR0911 - one case for each result
    """Say what a client is told, such as `stored at offset 0 of t/r0`."""
    match result:
        case Ok():
            return "ok"
        case Created(range_ids):
            return f"created {' and '.join(map(range_name, range_ids))}"
        case Placement(range_id, first, last):
            return f"stored at {offsets_text(first, last + 1)} of {range_name(range_id)}"
        case m.Parts(parts):
            return "; ".join(map(_part_text, parts))
        case m.Health():
            return _health_text(result)
        case Page():
            return _page_text(result)
        case m.Ranges(ranges):
            return f"the ranges {' '.join(range_name(range_id) for range_id, _ in ranges)}"
        case m.Committed(cursor):
            return "no position" if cursor is None else f"the position {cursor_text(cursor)}"
        case Refusal():
            facts = ", ".join(f"{it.name} {getattr(result, it.name)}" for it in fields(result))
            return f"{result.name} ({facts})" if facts else result.name


def _part_text(part: m.Part) -> str:
    """Say what became of some records of a batch, which are named by their indices in it."""
    noun = "record" if len(part.places) == 1 else "records"
    return f"{noun} {' '.join(map(str, part.places))} {result_text(part.result)}"


def _health_text(health: m.Health) -> str:
    if health.is_healed:
        return "healed"
    named = [obstacle_text(each) for each in health.obstacles[:MOST_OBSTACLES]]
    if len(health.obstacles) > MOST_OBSTACLES:
        named.append(f"and {len(health.obstacles) - MOST_OBSTACLES:,} more")
    return f"not healed: {'; '.join(named)}"


def obstacle_text(obstacle: m.Obstacle) -> str:
    """Say what healing waits for, such as `t/r0/s0 lists a lost disk of b2`."""
    node, segment_id = obstacle.node, obstacle.segment_id
    segment = "a segment" if segment_id is None else segment_name(segment_id)
    match obstacle.reason:
        case m.Reason.SILENT:
            return f"{node} has not answered" + ("" if segment_id is None else f" for {segment}")
        case m.Reason.BEHIND:
            return f"{node} has not learned of a change of disks or brokers"
        case m.Reason.RETIRED:
            return f"{segment} lists the retired broker {node}"
        case m.Reason.LOST:
            return f"{segment} lists a lost disk of {node}"
        case m.Reason.DAMAGED | m.Reason.SHORT:
            return f"the copy of {segment} on {node} is {obstacle.reason.value}"


def _ending_text(page: Page) -> str:
    """Say what a page without records means."""
    if not isinstance(page, m.LastPage):
        return "caught up"
    successors = " and ".join(range_name(each.range_id) for each in page.successors)
    return (
        f"the end of the range, which goes on in {successors}"
        if successors
        else "the end of the range"
    )


def _page_text(page: Page) -> str:
    """Describe a consumer's page: its records, the offsets that it skips, and its cursor."""
    offsets = " ".join(str(record.offset) for record in page.records)
    parts = [f"the records at {offsets}" if offsets else _ending_text(page)]
    for skip in page.skips:
        skipped = offsets_text(skip.from_offset, skip.from_offset + (skip.offsets or 0))
        parts.append(f"skips {skipped} of {range_name(skip.source_range_id)}")
    return ", ".join([*parts, f"cursor {cursor_text(page.cursor)}"])


# Messages.

KNOWN_OPTIONAL_FIELDS = frozenset(
    {
        *("Fetch.segment_id", "Fetch.place", "Handover.membership", "Inventory.request"),
        *("ListCopies.request", "ListTopics.suspects", "ListTopics.new_disks"),
        *("Tail.is_reminder", "View.spared", "Expire.limits", "Forward.suspects"),
        *("AddBroker.attributes", "Page.skips", "LastPage.skips", "LastPage.successors"),
    }
)
"""The fields with a default that are put in words, or left out on purpose."""


def message_text(message: m.Message) -> str:
    """Return a message in one line, such as `Append p1.1 to t/r0/s0`."""
    content = _content(message)
    # The fields that `content` does not put in words are printed with their raw values.
    raw_fields = [it.name for it in fields(message)] if content is None else _added_fields(message)
    parts = [content, *_field_texts(message, raw_fields)]
    return printable(f"{type(message).__name__} {', '.join(filter(None, parts))}".rstrip())


def _added_fields(message: m.Message | m.Operation | m.Result) -> list[str]:
    """Return the fields that a change of the design has added, unless they have their defaults.

    An added field is recognised by having a default, and not being in `KNOWN_OPTIONAL_FIELDS`.
    """
    added = []
    for field in fields(message):
        default = field.default if field.default_factory is MISSING else field.default_factory()
        is_set = default is not MISSING and getattr(message, field.name) != default
        if is_set and f"{type(message).__name__}.{field.name}" not in KNOWN_OPTIONAL_FIELDS:
            added.append(field.name)
    return added


def _content(message: m.Message) -> str | None:  # noqa: C901, PLR0911, PLR0912 - one case for each message
    """Say what a message holds; None if its kind has no words of its own."""
    match message:
        case m.Forward(request, operation, suspects) if suspects:
            asked = f"{request_name(request)}, {operation_text(operation)}"
            return f"{asked}, suspecting {_names(suspects)}"
        case m.Request(request, operation) | m.Forward(request, operation):
            return f"{request_name(request)}, {operation_text(operation)}"
        case m.Response(request, result) | m.Decided(request, result):
            return f"{request_name(request)}, {result_text(result)}"
        case m.Append(request, segment):
            return f"{request_name(request)} to {segment_name(segment.id)}"
        case m.Replicate(segment, span) | m.Tail(segment, span):
            return f"{_span(span)} of {segment_name(segment.id)}"
        case m.Holds(segment, _, end):
            return f"{segment_name(segment.id)} below {end}"
        case m.Fence(segment):
            return segment_name(segment.id)
        case m.Resend(segment, start):
            return f"{segment_name(segment.id)} from {start}"
        case m.SendTail(segment, start, to):
            return f"of {segment_name(segment.id)} from {start} to {to}"
        case m.Read(request, segment, start):
            return f"{segment_name(segment.id)} from {start}{_for(request)}"
        case m.Locate(request, segment):
            return f"{request_name(request)} in {segment_name(segment.id)}"
        case m.Remove(segment_id, moves):
            reason = "expired" if moves is None else f"not listed after {counted(moves, 'move')}"
            return f"{segment_name(segment_id)}, {reason}"
        case m.CheckDisk(disk):
            return disk_name(disk)
        case m.Probe(disk, proposal) | m.Present(disk, proposal):
            return f"{disk_name(disk)} for proposal {proposal}"
        case m.ListCopies(request) | m.Audit(request):
            return _for(request).lstrip()
        case m.Stored(request, segment_id, offset):
            return f"{request_name(request)} at offset {offset} of {segment_name(segment_id)}"
        case m.Absent(request, segment_id):
            return f"{request_name(request)} from {segment_name(segment_id)}"
        case m.Closed(request, segment_id) | m.PastEnd(request, segment_id):
            return f"{segment_name(segment_id)}{_for(request)}"
        case m.Served(request, segment_id, span):
            return f"{_span(span)} of {segment_name(segment_id)}{_for(request)}"
        case m.Fenced(segment_id, _, end) | m.RecordSeal(_, segment_id, end):
            return f"{segment_name(segment_id)} at {end}"
        case m.Inventory(disk, copies, request):
            lines = [
                f"{segment_name(key)} {copies[key].status.value} at {copies[key].end}"
                for key in sorted(copies)
            ]
            return f"of {disk_name(disk)}{_for(request)}, {'; '.join(lines) or 'no copies'}"
        case m.Formatted(old, new):
            return f"{disk_name(new)} in place of {disk_name(old)}"
        case m.Fetch(request, topic):
            return f"{topic}{_focus_text(message)}{_for(request)}"
        case m.OpenSegment(request, topic, _, suspects):
            avoided = f", avoiding {_names(suspects)}" if suspects else ""
            return f"in {topic}{_for(request)}{avoided}"
        case m.Operate(request, command, version):
            return f"{request_name(request)}, {operation_text(command)}, at version {version}"
        case m.MoveReplica(segment_id, moves, old, new):
            way = f"from {disk_name(old)} to {disk_name(new)}"
            return f"of {segment_name(segment_id)} {way}, as move {moves + 1}"
        case m.Expire(segment_id, limits):
            exceeded = policy_phrases(Policy(retention=limits)) if limits else ()
            return ", over ".join([segment_name(segment_id), *exceeded])
        case m.Handover(_, _, entries):
            return f"of {_names(entries) or 'no topics'}"
        case m.View(request, topic, must_yield=must_yield):
            turn = " (older produces go first)" if must_yield else ""
            return f"of {topic.name}{_for(request)}{turn}, {topic_text(topic)}"
        case m.Moved(request, ring):
            return f"to the ring {_names(ring)}{_for(request)}"
        case m.ListTopics(_, suspects, new_disks):
            parts = [f"suspecting {_names(suspects)}"] if suspects else []
            if new_disks:
                parts.append(f"having heard from {_names(map(disk_name, new_disks))}")
            return ", ".join(parts)
        case m.Members(membership):
            return f"with {membership_text(membership)}"
        case m.Audited(request):
            disks = _names(map(disk_name, message.disks.values()))
            listed = counted(len(message.segments), "segment")
            return f"for {request_name(request)}, {listed}, the disks {disks}"
        case _:
            return None


def _focus_text(fetch: m.Fetch) -> str:
    """Say which cursor or segment a `Fetch` asks about, as a suffix such as ` at t/r0/s1`."""
    if fetch.place is not None:
        return f" at {cursor_text(fetch.place.cursor)} of {range_name(fetch.place.range_id)}"
    return "" if fetch.segment_id is None else f" at {segment_name(fetch.segment_id)}"


def envelope_text(sender: Address, to: Address, message: m.Message) -> str:
    """Return a message with its link: `f1 -> b2: Append p1.1 to t/r0/s0`."""
    return f"{sender} -> {to}: {message_text(message)}"


# Actions and runs.


def action_text(action: acts.Action, message: m.Message | None = None) -> str:  # noqa: PLR0911 - one case for each action
    """Return an action in one line. `message` is the one that it carries, if known."""
    match action:
        case acts.Deliver() | acts.Drop():
            said = action.id.kind if message is None else message_text(message)
            return f"{action.id.sender} -> {action.id.to}: {said}{fate_text(action)}"
        case acts.Ask(request, frontend, operation):
            sent = message.operation if isinstance(message, m.Request) else operation
            asked = printable(operation_text(sent)) + _occasion_text(action)
            return f"{request.client} asks {frontend}, as {request_name(request)}: {asked}"
        case acts.Fire(node, suspects):
            return f"{node} ticks" + (f", and suspects {_names(suspects)}" if suspects else "")
        case acts.Stop(node):
            return f"{node} dies for good" if action.is_final else f"{node} crashes"
        case acts.Restart(node):
            return f"{node} restarts"
        case acts.LoseDisk(broker):
            return f"{broker} loses its disk, and starts with a blank one"
        case acts.DamageCopy(broker, segment_id):
            return f"{broker} finds its copy of {segment_name(segment_id)} damaged"
        case acts.Elapse(ms):
            return f"{ms:,} ms pass"
        case acts.SetClock(node, skew_ms):
            how = f"{abs(skew_ms):,} ms {'ahead' if skew_ms > 0 else 'behind'}"
            return f"{node} has a clock that is {how if skew_ms else 'right'}"
        case _:
            assert_never(action)


def _occasion_text(ask: acts.Ask) -> str:
    """Say in parentheses that a request is a retry, or follows a fault of its client."""
    if ask.is_retry:
        return f" (a retry after a {ask.after or 'reply'})"
    return f" (after a {ask.after})" if ask.after else ""


def fate_text(action: acts.Deliver | acts.Drop) -> str:
    """Say in parentheses that a message is lost or repeated. Say nothing if it only arrives."""
    if isinstance(action, acts.Drop):
        return " (lost)"
    if action.is_old:
        return " (an old duplicate)"
    return " (a duplicate stays in flight)" if action.is_repeated else ""


def line_text(line: acts.Action | Serve, message: m.Message | None = None) -> str:
    """Return a line of a script. A whole phase without faults is one line."""
    if isinstance(line, Serve):
        return "the faults end: in rounds, timers fire, clients ask, and all messages arrive"
    return action_text(line, message)


def effect_lines(played: Played, network: Network) -> Iterator[str]:
    """Yield what the step that a network has just taken changes and sends."""
    if played.node is not None and played.before is not None:
        before, after = played.before, network.nodes[played.node]
        changed = [
            it.name for it in fields(after) if getattr(after, it.name) != getattr(before, it.name)
        ]
        if changed:
            yield f"{played.node} changes its {', '.join(changed)}"
    for sent, message in played.sent:
        yield f"sent: {envelope_text(sent.sender, sent.to, message)}"


def step_text(played: Played) -> str:
    """Return a step that has happened in one line."""
    return action_text(played.action, played.carried)


def layout_text(layout: Layout) -> str:
    """Describe a cluster in one line: its nodes, and the settings that shape its runs."""
    settings = layout.settings
    nodes = (*layout.frontends, *layout.brokers, *sorted(settings.tokens), *layout.coordinators)
    parts = [counted(settings.replicas, "replica")]
    parts.append(f"segments of {counted(settings.segment_max_bytes, 'byte')}")
    if settings.segment_max_age_ms is not None:
        parts[-1] += f" or {settings.segment_max_age_ms:,} ms"
    parts += policy_phrases(settings.default_policy)
    if layout.revision != FIRST and settings.grace > 0:
        parts.append(f"a grace period of {counted(settings.grace, 'tick')}")
    parts += (f"{name} = {value}" for name, value in new_settings(settings).items())
    if layout.newcomers:
        parts.append(f"{_names(disk.broker for disk in layout.newcomers)} yet to join")
    for old in layout.topics:
        start = f" from offset {old.next_offset}" if old.next_offset else ""
        parts.append(f"an empty topic {old.name}{start}")
    if layout.revision != LATEST:
        parts.append(f"revision {layout.revision} of the protocol")
    return f"The nodes {' '.join(nodes)}: {', '.join(parts)}."


def policy_phrases(policy: Policy) -> Iterator[str]:
    """Yield what a policy asks for, such as `spread by rack`."""
    if policy.spread_by is not None:
        least = "" if policy.min_domains is None else f" (at least {policy.min_domains})"
        yield f"spread by {policy.spread_by}{least}"
    if policy.retention.max_age_ms is not None:
        yield f"a retention of {policy.retention.max_age_ms:,} ms"
    if policy.retention.max_bytes is not None:
        yield f"a retention of {counted(policy.retention.max_bytes, 'byte')}"


def answers_of(played: Played) -> list[str]:
    """Return a line for each reply that a step sends to a client."""
    return [
        envelope_text(sent.sender, sent.to, message)
        for sent, message in played.sent
        if isinstance(message, m.Response)
    ]


def harm_lines(played: Sequence[Played], violations: Sequence[Violation]) -> Iterator[str]:
    """Yield the violations of a run's last step, after the replies that this step sends."""
    if played and violations:
        yield from (f"It sends {answer}" for answer in answers_of(played[-1]))
    yield from (f"This violates {each.invariant}: {printable(each.harm)}." for each in violations)
