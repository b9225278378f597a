"""The invariants of one answer, at the moment at which its frontend sends it.

Each function returns the harm in words, or None if its invariant holds. `Unavailable` claims
nothing, so it breaks none of them: `service` says when it is not allowed.
"""

from collections.abc import Set as AbstractSet
from itertools import pairwise

from malachi_model.checker.model.network.batches import (
    in_log,
    is_refused,
    parts_of,
    refused_keys,
    with_keys,
)
from malachi_model.checker.model.network.listing_invariants import is_applied
from malachi_model.checker.model.network.truth import (
    Call,
    Listing,
    Truth,
    as_cursor,
    changes_in,
    name_of,
    range_name,
    request_name,
    results_in,
)
from malachi_model.reference import controlplane
from malachi_model.reference.hashing import position_of
from malachi_model.reference.target.messages import (
    AddBroker,
    AddVnode,
    BrokerChange,
    CheckHealth,
    Commit,
    Committed,
    Consume,
    Describe,
    GetCommitted,
    Health,
    LastPage,
    NoSuchBroker,
    Operation,
    Parts,
    Produce,
    Ranges,
    Result,
    RetireBroker,
    Roll,
    TooFewBrokers,
    TopicCommand,
    Unavailable,
)
from malachi_model.reference.target.values import Log, Membership, RequestId
from malachi_model.spec.replies import (
    AlreadyExists,
    Created,
    InsufficientDomains,
    InvalidArgument,
    NoSuchRange,
    NoSuchTopic,
    NoVnode,
    Ok,
    RangeSealed,
    Refusal,
)
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Broker,
    Offset,
    Page,
    Placement,
    Range,
    RangeId,
    Record,
    State,
)


def each_record_of_a_batch_is_in_one_part(_truth: Truth, call: Call) -> str | None:
    """[TGT-61] The reply to a produce puts each record in exactly one part. Records with the same
    key are in the same part, in their original order.
    """
    if not isinstance(call.operation, Produce) or not isinstance(call.result, Parts):
        return None
    batch, name = call.operation.records, request_name(call.request)
    places = sorted(place for part in call.result.parts for place in part.places)
    if places != list(range(len(batch))):
        return f"{name} has {len(batch)} records, and its parts name those at {places}"
    for records, _ in parts_of(call):
        keys = {record.key for record in records}
        if any(with_keys(records, {key}) != with_keys(batch, {key}) for key in keys):
            return f"the parts of {name} divide or reorder the records of one key"
    return None


def a_producer_is_told_where_its_records_are(truth: Truth, call: Call) -> str | None:
    """[TGT-38] Acknowledged records are stored at the offsets that the producer was told, in the
    range that owns their keys.
    """
    for records, placed in parts_of(call):
        if isinstance(placed, Placement) and (harm := _misplaced(truth, call, records, placed)):
            return harm
    return None


def _misplaced(truth: Truth, call: Call, records: list[Record], placed: Placement) -> str | None:
    name, where = request_name(call.request), range_name(placed.range_id)
    block = truth.block(placed.range_id)
    if placed.range_id.topic != name_of(call.operation) or block is None:
        return f"{name} is acknowledged in {where}, which is no range of its topic"
    if not all(_is_in(block, record) for record in records):
        return f"{name} is acknowledged in {where}, which does not own its key"
    found = _stored(truth, placed.range_id, placed.first, placed.last + 1)
    if [(record, truth.origin_of(request)) for _, record, request in found] != [
        (record, call.request) for record in records
    ]:
        return f"{name} is acknowledged at offset {placed.first} of {where}, where the log lacks it"
    if len(with_keys(in_log(truth, call), {record.key for record in records})) != len(records):
        return f"{name} is in the log more than once"
    return None


def a_page_has_what_its_cursor_passes(truth: Truth, call: Call) -> str | None:
    """[TGT-42] When a page moves the cursor past a record with one of the consumer's keys, the page
    either delivers that record in order or reports it as skipped.
    """
    consume, page = call.operation, call.result
    if not isinstance(consume, Consume) or not isinstance(page, Page):
        return None
    block = truth.block(consume.range_id)
    if block is None:
        return f"{range_name(consume.range_id)} is served, and has never existed"
    if as_cursor(page.cursor) < as_cursor(consume.cursor):
        return "the cursor goes back"
    expected: list[Record] = []
    skips = list(page.skips)
    for source, start, end in truth.passed(consume, page):
        at = start
        while True:
            skip = skips.pop(0) if skips and skips[0].source_range_id == source else None
            until = end if skip is None else skip.from_offset
            found = _stored(truth, source, at, until)
            if until > end or len(found) != until - at:
                return f"the cursor passes offsets of {range_name(source)} that the log lacks"
            expected += [replace(each, offset=o) for o, each, _ in found if _is_in(block, each)]
            if skip is None:
                break
            at = until + (skip.offsets or 0)
    if skips or page.records != tuple(expected):
        got, wanted = ([each.offset for each in records] for records in (page.records, expected))
        has = f"the records at the offsets {got}" if got else "no records"
        return f"the page has {has}, although its cursor passes the offsets {wanted} without a skip"
    return None


def no_cursor_leaves_a_range_that_takes_records(truth: Truth, call: Call) -> str | None:
    """[TGT-41] A cursor moves on from an ancestor only after the ancestor's last segment is sealed.
    It never moves on from the range that the consumer asked for.
    """
    consume, page = call.operation, call.result
    if not isinstance(consume, Consume) or not isinstance(page, Page):
        return None
    sources = truth.sources(consume.range_id)
    for source in sources[as_cursor(consume.cursor).source : as_cursor(page.cursor).source]:
        if source == consume.range_id or truth.log(source).head is not None:
            return f"a cursor leaves {range_name(source)}, which can still take records"
    return None


def no_loss_is_told_that_did_not_happen(truth: Truth, call: Call) -> str | None:
    """[TGT-40] A page reports offsets as skipped only if they have really expired."""
    for skip in call.result.skips if isinstance(call.result, Page) else ():
        count = skip.offsets or 0
        if count < 1 or skip.from_offset + count > truth.log(skip.source_range_id).start:
            return f"a skip names offsets of {range_name(skip.source_range_id)} that are listed"
    return None


def no_consumer_is_caught_up_while_records_are_stored(truth: Truth, call: Call) -> str | None:
    """[TGT-15] A consumer gets an empty page only if its cursor is past every record that was
    acknowledged, served or sealed.
    """
    consume, page = call.operation, call.result
    if not isinstance(consume, Consume) or not isinstance(page, Page) or page.records:
        return None
    cursor = as_cursor(page.cursor)
    for index, source in enumerate(truth.sources(consume.range_id)):
        end = _end_before(truth, call, source)
        if end > 0 and cursor < (index, end):
            stored = f"{range_name(source)} has records up to offset {end - 1}"
            return f"a consumer is told that it has caught up, although {stored}"
    return None


def _end_before(truth: Truth, call: Call, range_id: RangeId) -> int:
    """Return the end of what was acknowledged, served or sealed in a range when a call began."""
    log = truth.during(call)[0].topic.logs.get(range_id, Log())
    return max(call.promised.get(range_id, 0), log.edge)


def a_cursor_beyond_the_end_is_refused(truth: Truth, call: Call) -> str | None:
    """[TGT-62] A consume or a commit is refused because of its cursor exactly when the cursor lies
    beyond the end of the range.
    """
    operation = call.operation
    if not isinstance(operation, Consume | Commit) or _is_wrong(truth, operation):
        return None
    name, sources = request_name(call.request), truth.sources(operation.range_id)
    index, offset = as_cursor(operation.cursor)
    is_accepted = isinstance(call.result, Page | Ok)
    if index >= len(sources):
        return f"the cursor of {name} is accepted, and is in no range" if is_accepted else None
    source = sources[index]
    where = f"offset {offset} of {range_name(source)}"
    if is_accepted and offset > truth.end_of(source):
        return f"the cursor of {name} is accepted at {where}, which is beyond the end"
    if isinstance(call.result, InvalidArgument) and offset <= _end_before(truth, call, source):
        return f"the cursor of {name} is refused at {where}, which is not beyond the end"
    return None


def a_last_page_ends_a_retired_range(truth: Truth, call: Call) -> str | None:
    """[TGT-63] A consumer gets a last page at the end of a retired range, and nowhere else. The
    last page names the range in which each key continues.
    """
    consume, page = call.operation, call.result
    if not isinstance(consume, Consume) or not isinstance(page, Page):
        return None
    range_id, name = consume.range_id, range_name(consume.range_id)
    if not isinstance(page, LastPage):
        if page.records or any(each.topic.is_active(range_id) for each in truth.during(call)):
            return None
        return f"a consumer is told to wait in {name}, which is retired"
    retired, created = _retirement_of(truth, range_id)
    if not retired or truth.log(range_id).head is not None:
        return f"{name} has a last page, and can still take records"
    if page.cursor != (len(truth.sources(range_id)) - 1, truth.log(range_id).edge):
        return f"the last page of {name} is not at its end"
    return _misleading(truth, page, name, retired, created)


def _retirement_of(truth: Truth, range_id: RangeId) -> tuple[set[RangeId], set[RangeId]]:
    """Return the ranges that ended together with a range, and those that began in that step."""
    active = (
        {each for each in listing.topic.logs if listing.topic.is_active(each)}
        for listing in truth.history(range_id.topic)
    )
    for before, after in pairwise(active):
        if range_id in before - after:
            return before - after, after - before
    return set(), set()


def _misleading(
    truth: Truth, page: LastPage, name: str, retired: set[RangeId], created: set[RangeId]
) -> str | None:
    if sorted(each.range_id for each in page.successors) != sorted(created):
        return f"the last page of {name} does not name just the ranges that took over its keys"
    for successor in page.successors:
        led = f"the last page of {name} leads to {range_name(successor.range_id)}"
        if successor.cursor != (len(truth.sources(successor.range_id)) - 1, 0):
            return f"{led}, but not to where its own records begin"
        if set(successor.after) != retired:
            return f"{led}, and does not name just the ranges that it was made of"
    return None


def no_consumer_gets_more_than_it_asked_for(_truth: Truth, call: Call) -> str | None:
    """[TGT-15] A page has at most as many records as the consumer asked for."""
    consume, page = call.operation, call.result
    if isinstance(consume, Consume) and isinstance(page, Page):
        is_too_long = len(page.records) > consume.max_records
        return f"a page has {len(page.records)} records" if is_too_long else None
    return None


def a_wrong_request_is_refused(truth: Truth, call: Call) -> str | None:
    """[TGT-36] A request is refused because of its arguments exactly when those arguments are
    invalid.
    """
    if isinstance(call.result, Unavailable) or _is_about_the_cursor(truth, call):
        return None
    if isinstance(call.result, InvalidArgument | NoVnode) == _is_wrong(truth, call.operation):
        return None
    return f"{request_name(call.request)} is answered with {call.result}"


def _is_about_the_cursor(truth: Truth, call: Call) -> bool:
    """Whether a result is a refusal that `a_cursor_beyond_the_end_is_refused` judges."""
    has_cursor = isinstance(call.operation, Consume | Commit)
    return has_cursor and isinstance(call.result, InvalidArgument) and truth.terms.checks_cursors


def _is_wrong(truth: Truth, operation: Operation) -> bool:
    match operation:
        case Produce(_, records):
            keys = {record.key for record in records}
            return not keys or (len(keys) > 1 and not truth.terms.takes_many_keys)
        case Consume(_, cursor, max_records):
            return max_records < 1 or any(number < 0 for number in as_cursor(cursor))
        case Commit(_, _, cursor):
            return any(number < 0 for number in cursor)
        case AddVnode(name):
            return name not in truth.settings.tokens
        case _:
            return False


def an_answer_was_true_during_its_request(truth: Truth, call: Call) -> str | None:
    """[TGT-37] Whatever a reply says about topics, positions or brokers was true at some moment
    between the request and the reply.
    """
    if isinstance(call.result, Unavailable) or _is_wrong(truth, call.operation):
        return None
    if isinstance(call.operation, AddVnode):
        is_true = call.result == Ok() and call.operation.vnode in truth.joined
    elif isinstance(call.operation, BrokerChange):
        states = truth.memberships[call.since :]
        is_true = any(_is_so_of_brokers(truth, membership, call) for membership in states)
    elif isinstance(call.operation, CheckHealth):
        is_true = isinstance(call.result, Health)  # `an_answer_on_health_is_true` judges the rest
    elif isinstance(call.operation, TopicCommand) and not isinstance(call.result, Refusal):
        is_true = _has_succeeded(truth, call)
    else:
        results = results_in(call.result) if isinstance(call.operation, Produce) else [call.result]
        is_true = all(
            any(_explains(truth, listing, call, result) for listing in truth.during(call))
            for result in results
            if not isinstance(result, Unavailable)
        )
    if is_true:
        return None
    return f"{request_name(call.request)} is answered with {call.result}, which was never so"


def _is_so_of_brokers(truth: Truth, membership: Membership, call: Call) -> bool:
    """Whether the result of a change says something true about this state of the brokers."""
    members, retired = truth.members(membership), membership.retired
    match call.operation, call.result:
        case AddBroker(disk, attributes), Ok():
            return membership.added.get(disk) == attributes and disk.broker not in retired
        case AddBroker(disk), AlreadyExists():
            return disk.broker in members
        case RetireBroker(broker), Ok():
            return broker in members & retired
        case RetireBroker(broker), NoSuchBroker():
            return broker not in members
        case RetireBroker(broker), TooFewBrokers():
            return _could_be_too_few(truth, members - retired, broker)
        case _:
            return False


def _could_be_too_few(truth: Truth, in_service: AbstractSet[Broker], leaving: Broker) -> bool:
    """Whether the brokers that would be left might be unable to take a new segment."""
    left = in_service - {leaving}
    if not truth.terms.retires_only_spare_brokers:
        return len(left) < truth.settings.replicas
    # No node can tell a dead broker from a suspected one.
    trusted = left - truth.suspected
    policies = (truth.settings.default_policy, *truth.settings.policies.values())
    return len(trusted) < truth.settings.replicas or any(
        truth.domains(trusted, policy) < (policy.min_domains or 0) for policy in policies
    )


def _explains(truth: Truth, listing: Listing, call: Call, result: Result | None) -> bool:  # noqa: C901, PLR0911 - one case for each operation
    """Whether a call, or a part of it, would get a result in this state of the control plane."""
    topic = listing.topic
    match call.operation:
        case Produce():
            listed = topic.metadata.topics.get(topic.name)
            if listed is None or listed.state is State.SEALED:
                # A batch that a retired head still took counts as stored before the command.
                refusal = NoSuchTopic() if listed is None else RangeSealed()
                return result == refusal or isinstance(result, Placement)
            if isinstance(result, InsufficientDomains):
                return result.required == truth.policy_of(topic).min_domains
            return isinstance(result, Placement)
        case Describe(name):
            ranges = Ranges(controlplane.ranges_of(topic.metadata, name))
            return result == (ranges if topic.exists else NoSuchTopic())
        case Consume() | Roll() | Commit() | GetCommitted() if (
            call.operation.range_id not in topic.metadata.ranges
        ):
            return result == NoSuchRange()
        case Consume() | Commit() if _is_about_the_cursor(truth, call):
            return True
        case Consume():
            return isinstance(result, Page)
        case Roll():
            return result == Ok()
        case Commit(group, range_id, cursor):
            position = listing.positions.get((group, range_id))
            return result == Ok() and position is not None and position >= cursor
        case GetCommitted(group, range_id):
            return result == Committed(listing.positions.get((group, range_id)))
        case AddVnode() | AddBroker() | RetireBroker() | CheckHealth():
            return False
        case command:
            return result == controlplane.apply(topic.metadata, command)[1]


def _has_succeeded(truth: Truth, call: Call) -> bool:
    """Whether a command was applied, and its result names the ranges that it has created."""
    assert isinstance(call.operation, TopicCommand)
    listings = truth.during(call)
    for before, after in pairwise(listings):
        if is_applied(after, call.request):
            old, new = before.topic.metadata, after.topic.metadata
            created = tuple(sorted(set(new.ranges) - set(old.ranges)))
            expected, reply = controlplane.apply(old, call.operation)
            is_done = new != old or expected == old
            is_told = call.result == (Created(created) if created else Ok())
            return is_done and is_told and not isinstance(reply, Refusal)
    return False


def a_refused_request_has_no_effect(truth: Truth, call: Call) -> str | None:
    """[TGT-37] A request that was definitely refused has stored no record, and has changed no topic
    or broker.
    """
    keys = refused_keys(call)
    is_stored = bool(keys and with_keys(in_log(truth, call), keys))
    if is_stored or (is_refused(call.result) and _has_changed_something(truth, call)):
        return f"{request_name(call.request)} is refused with {call.result}, but has taken effect"
    return None


def _has_changed_something(truth: Truth, call: Call) -> bool:
    change = call.operation
    if not isinstance(change, BrokerChange):
        return any(is_applied(listing, call.request) for listing in truth.during(call))
    return change in changes_in(truth.memberships[-1]) and all(
        is_refused(other.result) for other in truth.calls.values() if other.operation == change
    )


def what_is_confirmed_as_closed_takes_no_records(truth: Truth, call: Call) -> str | None:
    """[TGT-31, TGT-44] A roll, or a command that ends active segments, is confirmed only after
    those segments are sealed.
    """
    if isinstance(call.result, Refusal):
        return None
    heads = []
    if isinstance(call.operation, Roll):
        heads = [truth.during(call)[0].topic.logs.get(call.operation.range_id, Log()).head]
    if isinstance(call.operation, TopicCommand):
        for listing in truth.during(call):
            if is_applied(listing, call.request):
                topic = listing.topic
                heads += [log.head for each, log in topic.logs.items() if not topic.is_active(each)]
    for head in heads:
        if head is not None and truth.log(head.id.range_id).head == head:
            name = range_name(head.id.range_id)
            return (
                f"{request_name(call.request)} is confirmed, but the active segment of {name} is"
                " not sealed"
            )
    return None


def _is_in(block: Range, record: Record) -> bool:
    return position_of(record.key, block.keyspace_size) in range(block.key_start, block.key_end)


def _stored(
    truth: Truth, range_id: RangeId, start: int, end: int
) -> list[tuple[Offset, Record, RequestId]]:
    """Return what a range has ever had from `start` up to `end`: offsets, records and requests."""
    found: list[tuple[Offset, Record, RequestId]] = []
    for segment in truth.segments_ever(range_id.topic):
        if segment.id.range_id == range_id and segment.start < end:
            content = truth.content(segment)
            for offset in range(max(start, content.start), min(end, content.end)):
                place = offset - content.start
                found.append((Offset(offset), content.records[place], content.requests[place]))
    return found


ANSWER_INVARIANTS = (
    each_record_of_a_batch_is_in_one_part,
    a_producer_is_told_where_its_records_are,
    a_page_has_what_its_cursor_passes,
    no_cursor_leaves_a_range_that_takes_records,
    no_loss_is_told_that_did_not_happen,
    no_consumer_is_caught_up_while_records_are_stored,
    a_cursor_beyond_the_end_is_refused,
    a_last_page_ends_a_retired_range,
    no_consumer_gets_more_than_it_asked_for,
    a_wrong_request_is_refused,
    an_answer_was_true_during_its_request,
    a_refused_request_has_no_effect,
    what_is_confirmed_as_closed_takes_no_records,
)
