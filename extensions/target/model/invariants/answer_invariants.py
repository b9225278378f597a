"""The safety invariants about a reply to a client, checked when the frontend sends the reply.

`client_results` also applies them to what the client then hands to its application.

Each invariant compares a `Call`, which is a request with its reply, with the `Truth`, which is the
checker's record of all disks and of every version of the metadata. For example, if a producer is
told "stored at offset 3 of t/r0", then offset 3 of that range has to hold the producer's record.
A reply about the metadata is checked as for linearizability: it has to be true of some version
that existed between the request and the reply.

Each function returns the harm in words, or None if its invariant holds. The reply `Unavailable`
claims nothing, so it violates none of them. `liveness_invariants` says when it is not allowed.

These terms are used:

- The *sources* of a range are its ancestors, oldest first, and then the range itself. A consumer
  reads them in that order, so its cursor is a pair: the index of a source, and an offset in it.
- A range is *retired* once it is split or merged, or its topic is sealed or deleted. A *block* is a
  range's entry in the metadata, with the keys that the range owns.
- In a range's log, `start` is the first offset that has not expired, `edge` is where the sealed
  segments end, and `head` is the active segment, if there is one.
- A `Listing` is one version of a topic's metadata. `truth.during(call)` has the version that was
  the latest when the call began, and then all later ones.
- `promised` has, for each range, the end of what was acknowledged or served to any client.
- `truth.terms` says what the cluster's revision of the protocol guarantees.
"""

from collections.abc import Iterable
from collections.abc import Set as AbstractSet
from itertools import pairwise

from malachi_model.checker.support.wording import counted, listed
from malachi_model.extensions.target.model.invariants.batches import (
    in_log,
    is_refused,
    parts_of,
    refused_keys,
    with_keys,
)
from malachi_model.extensions.target.model.invariants.harms import (
    Harm,
    cursor_text,
    offsets_text,
    scattered_offsets_text,
)
from malachi_model.extensions.target.model.invariants.listing_invariants import is_applied
from malachi_model.extensions.target.model.invariants.truth import (
    Call,
    Listing,
    Truth,
    as_cursor,
    changes_in,
    name_of,
    range_name,
    request_name,
    requests_of,
    results_in,
    segment_name,
)
from malachi_model.extensions.target.model.simulator.new_requests import is_new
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
    Cursor,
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
        return Harm(
            f"{name} has {counted(len(batch), 'record')}, numbered from 0, but the parts of its"
            f" reply cover the numbers {places}",
            call.request,
        )
    for records, _ in parts_of(call):
        keys = {record.key for record in records}
        if any(with_keys(records, {key}) != with_keys(batch, {key}) for key in keys):
            said = f"the reply to {name} divides or reorders records that have the same key"
            return Harm(said, call.request)
    return None


def a_producer_is_told_where_its_records_are(truth: Truth, call: Call) -> str | None:
    """[TGT-38] Acknowledged records are stored at the offsets that the producer was told, in the
    range that owns their keys.
    """
    for records, placed in parts_of(call):
        if isinstance(placed, Placement) and (harm := _misplaced(truth, call, records, placed)):
            return Harm(harm, call.request)
    return None


def _misplaced(truth: Truth, call: Call, records: list[Record], placed: Placement) -> str | None:
    """Say what is wrong with telling a producer that `records` are stored at `placed`, if any."""
    name, where = request_name(call.request), range_name(placed.range_id)
    block = truth.block(placed.range_id)
    if placed.range_id.topic != name_of(call.operation) or block is None:
        return f"{name} is acknowledged in {where}, which is not a range of its topic"
    if not all(_owns(block, record) for record in records):
        return (
            f"{name} is acknowledged in {where}, which does not own the key of one of its records"
        )
    found = _stored(truth, placed.range_id, placed.first, placed.last + 1)
    # A record is stored under the id of its part of the batch. `origin_of` gives the client's id.
    senders = {truth.origin_of(request) for _, _, request in found}
    if [record for _, record, _ in found] != records or not senders.issubset(requests_of(call)):
        owners = sorted(map(request_name, senders))
        there = f"{counted(len(found), 'record')} of {listed(owners)}" if found else "nothing"
        offsets = offsets_text(placed.first, placed.last + 1)
        return (
            f"{name} is acknowledged at {offsets} of {where}, but the log has {there} there,"
            f" and not the {counted(len(records), 'record')} that the client sent"
        )
    in_the_log = with_keys(in_log(truth, call), {record.key for record in records})
    # A client's retry is a new batch, which the protocol may store again.
    if len(in_the_log) != len(records) and len(requests_of(call)) == 1:
        return (
            f"{name} is stored more than once: it is acknowledged for"
            f" {counted(len(records), 'record')}, and the log has {len(in_the_log)}"
        )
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
        return f"a consumer gets a page of {range_name(consume.range_id)}, which has never existed"
    if as_cursor(page.cursor) < as_cursor(consume.cursor):
        was, now = cursor_text(consume.cursor), cursor_text(page.cursor)
        return f"the page moves the cursor backwards, from {was} to {now}"
    expected: list[Record] = []
    due: list[tuple[RangeId, Offset]] = []  # where each of the expected records is
    skips = list(page.skips)
    # The consumer's range and each of its ancestors is a source. Within each source, the skips cut
    # the passed offsets into stretches, and each turn of the inner loop takes one stretch.
    for source, start, end in truth.passed(consume, page):
        at = start
        while True:
            skip = skips.pop(0) if skips and skips[0].source_range_id == source else None
            until = end if skip is None else skip.from_offset
            found = _stored(truth, source, at, until)
            if until > end or len(found) != until - at:
                return (
                    f"the page passes or skips offsets of {range_name(source)} that do not exist"
                    f" or lie beyond its cursor: it goes from offset {at} to offset {until}"
                )
            # An ancestor also has the keys of other ranges, which this consumer does not get.
            own = [(offset, record) for offset, record, _ in found if _owns(block, record)]
            expected += [replace(record, offset=offset) for offset, record in own]
            due += [(source, offset) for offset, _ in own]
            if skip is None:
                break
            at = until + (skip.offsets or 0)  # `offsets` is the length of the skip, if it is known
    if skips:
        skipped = f"offset {skips[0].from_offset} of {range_name(skips[0].source_range_id)}"
        return f"the page reports a skip from {skipped}, which its cursor does not pass"
    return None if page.records == tuple(expected) else _wrong_records(page, due)


def _wrong_records(page: Page, due: list[tuple[RangeId, Offset]]) -> str:
    """Say how the records of a page differ from those at the `due` offsets, which it has passed."""
    stretches = []
    for source in dict.fromkeys(source for source, _ in due):
        offsets = [offset for range_id, offset in due if range_id == source]
        stretches.append(f"{scattered_offsets_text(offsets)} of {range_name(source)}")
    passed = listed(stretches) or "no record with one of the consumer's keys"
    delivered = [record.offset for record in page.records if record.offset is not None]
    if not page.records:
        return f"the cursor moves past {passed}, which the page neither delivers nor skips"
    if delivered == [offset for _, offset in due]:
        return f"the page delivers other records than the log has at {passed}"
    has = scattered_offsets_text(delivered) or "records without offsets"
    return f"the page delivers {has}, but its cursor moves past {passed}"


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
            return (
                f"the cursor moves on from {range_name(source)}, so the consumer would miss the"
                " records that this range can still accept"
            )
    return None


def no_loss_is_told_that_did_not_happen(truth: Truth, call: Call) -> str | None:
    """[TGT-40] A page reports offsets as skipped only if they have really expired."""
    for skip in call.result.skips if isinstance(call.result, Page) else ():
        count = skip.offsets or 0
        source, end = skip.source_range_id, skip.from_offset + count
        if count < 1:
            return f"the page reports a skip of no offsets in {range_name(source)}"
        first_kept = truth.log(source).start
        if end > first_kept:
            kept = offsets_text(max(skip.from_offset, first_kept), end)
            return f"the page skips {kept} of {range_name(source)}, which retention has not deleted"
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
        # Cursors compare as pairs. A cursor that is still in an earlier source is lower too, which
        # is harmless only if this source is empty.
        if end > 0 and cursor < (index, end):
            unread = offsets_text(cursor.offset if cursor.source == index else 0, end)
            return (
                f"the consumer gets an empty page, although it has yet to read {unread} of"
                f" {range_name(source)}, which the log had before the request"
            )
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
    if not isinstance(operation, Consume | Commit) or _has_invalid_arguments(truth, operation):
        return None
    name, sources = request_name(call.request), truth.sources(operation.range_id)
    index, offset = as_cursor(operation.cursor)
    is_accepted = isinstance(call.result, Page | Ok)
    if index >= len(sources):
        if not is_accepted:
            return None
        has = f"{range_name(operation.range_id)} has only {counted(len(sources), 'source')}"
        return Harm(f"the cursor of {name} is accepted in source {index}, but {has}", call.request)
    source = sources[index]
    where = f"offset {offset} of {range_name(source)}"
    if is_accepted and offset > truth.end_of(source):
        ends = f"that range ends at offset {truth.end_of(source)}"
        return Harm(f"the cursor of {name} is accepted at {where}, but {ends}", call.request)
    if isinstance(call.result, InvalidArgument) and offset <= _end_before(truth, call, source):
        ends = f"that range had already reached offset {_end_before(truth, call, source)}"
        return Harm(f"the cursor of {name} is refused at {where}, but {ends}", call.request)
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
        was_active = any(listing.topic.is_active(range_id) for listing in truth.during(call))
        if page.records or was_active:
            return None
        return f"the consumer is told to wait for more records in {name}, which is retired"
    retired, created = _retirement_of(truth, range_id)
    if not retired or truth.log(range_id).head is not None:
        return (
            f"the consumer is told that {name} has ended, but that range can still accept records"
        )
    end = Cursor(len(truth.sources(range_id)) - 1, Offset(truth.log(range_id).edge))
    if page.cursor != end:
        return (
            f"the last page of {name} has the cursor {cursor_text(page.cursor)}, but the range"
            f" ends at {cursor_text(end)}"
        )
    return _wrong_successors(truth, page, name, retired, created)


def _retirement_of(truth: Truth, range_id: RangeId) -> tuple[set[RangeId], set[RangeId]]:
    """Return the ranges that ended together with a range, and those that began in that step.

    Both sets are empty if the range has not ended.
    """
    # The set of the active ranges, in each version of the metadata.
    active = (
        set(filter(listing.topic.is_active, listing.topic.logs))
        for listing in truth.history(range_id.topic)
    )
    for before, after in pairwise(active):
        if range_id in before - after:
            return before - after, after - before
    return set(), set()


def _wrong_successors(
    truth: Truth, page: LastPage, name: str, retired: set[RangeId], created: set[RangeId]
) -> str | None:
    """Say what is wrong with the successors that the last page of the range `name` gives.

    `retired` and `created` are the ranges that ended and began in the step that retired the range.
    """
    named = [successor.range_id for successor in page.successors]
    if sorted(named) != sorted(created):
        return (
            f"the last page of {name} leads to {_ranges_text(named)}, but its keys continue in"
            f" {_ranges_text(created)}"
        )
    for successor in page.successors:
        led = f"the last page of {name} leads to {range_name(successor.range_id)}"
        # The consumer has read the ancestors, so it goes on in the successor's last source.
        own_start = (len(truth.sources(successor.range_id)) - 1, 0)
        if successor.cursor != own_start:
            return f"{led} at {cursor_text(successor.cursor)}, which is not that range's offset 0"
        if set(successor.after) != retired:
            return (
                f"{led} and says to finish {_ranges_text(successor.after)} first, but that range"
                f" was made of {_ranges_text(retired)}"
            )
    return None


def _ranges_text(range_ids: Iterable[RangeId]) -> str:
    return listed([range_name(range_id) for range_id in sorted(range_ids)]) or "no range"


def no_consumer_gets_more_than_it_asked_for(_truth: Truth, call: Call) -> str | None:
    """[TGT-15] A page has at most as many records as the consumer asked for."""
    consume, page = call.operation, call.result
    if not isinstance(consume, Consume) or not isinstance(page, Page):
        return None
    if len(page.records) <= consume.max_records:
        return None
    has = counted(len(page.records), "record")
    return f"the page has {has}, but the consumer asked for at most {consume.max_records}"


def a_wrong_request_is_refused(truth: Truth, call: Call) -> str | None:
    """[TGT-36] A request is refused because of its arguments exactly when those arguments are
    invalid.
    """
    if is_new(type(call.operation)):
        return None
    if isinstance(call.result, Unavailable) or _is_about_the_cursor(truth, call):
        return None
    is_invalid = _has_invalid_arguments(truth, call.operation)
    is_refused_as_invalid = isinstance(call.result, InvalidArgument | NoVnode)
    if is_refused_as_invalid == is_invalid:
        return None
    name = request_name(call.request)
    if is_invalid:
        return Harm(f"{name} has invalid arguments, and is not refused for them", call.request)
    return Harm(f"{name} is refused for its arguments, although they are valid", call.request)


def _is_about_the_cursor(truth: Truth, call: Call) -> bool:
    """Whether a consume or a commit is refused as invalid, which may be because of its cursor.

    `a_cursor_beyond_the_end_is_refused` checks such a refusal, so the other invariants leave it
    alone.
    """
    has_cursor = isinstance(call.operation, Consume | Commit)
    return has_cursor and isinstance(call.result, InvalidArgument) and truth.terms.checks_cursors


def _has_invalid_arguments(truth: Truth, operation: Operation) -> bool:
    """Whether an operation has arguments that are invalid in any state of the cluster."""
    match operation:
        case Produce(_, records):
            keys = {record.key for record in records}
            return not keys or (len(keys) > 1 and not truth.terms.takes_many_keys)
        case Consume(_, cursor, max_records):
            return max_records < 1 or any(number < 0 for number in as_cursor(cursor))
        case Commit(_, _, cursor):
            return any(number < 0 for number in cursor)
        case AddVnode(name):
            return name not in truth.settings.tokens  # These name all vnodes that may ever join.
        case _:
            return False


def an_answer_was_true_during_its_request(truth: Truth, call: Call) -> str | None:
    """[TGT-37] Whatever a reply says about topics, positions or brokers was true at some moment
    between the request and the reply.
    """
    if is_new(type(call.operation)):
        return None  # Only its designer knows the right reply, and the verdict says so.
    if isinstance(call.result, Unavailable) or _has_invalid_arguments(truth, call.operation):
        return None
    if isinstance(call.operation, AddVnode):
        is_true = call.result == Ok() and call.operation.vnode in truth.joined
    elif isinstance(call.operation, BrokerChange):
        states = truth.memberships[call.since :]
        is_true = any(_is_true_of_brokers(truth, membership, call) for membership in states)
    elif isinstance(call.operation, CheckHealth):
        is_true = isinstance(call.result, Health)  # `an_answer_on_health_is_true` checks the rest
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
    said = (
        f"the reply {reply_name(call.result)} to {request_name(call.request)} was not true at"
        " any moment since the request was made"
    )
    if isinstance(operation := call.operation, Commit | GetCommitted):
        position = truth.during(call)[-1].positions.get((operation.group, operation.range_id))
        has = "no position" if position is None else f"the position {cursor_text(position)}"
        said += f": the group {operation.group} has {has} in {range_name(operation.range_id)}"
    return Harm(said, call.request)


def reply_name(result: Result | None) -> str:
    """Return the kind of a reply, such as `no_such_topic` or `Committed`."""
    return result.name if isinstance(result, Refusal) else type(result).__name__


def _is_true_of_brokers(truth: Truth, membership: Membership, call: Call) -> bool:
    """Whether the reply to `AddBroker` or `RetireBroker` is true of this list of brokers."""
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
    """Whether a vnode may refuse to retire `leaving`, as the others might be too few."""
    left = in_service - {leaving}
    if not truth.terms.retires_only_spare_brokers:
        return len(left) < truth.settings.replicas
    # No node can tell a dead broker from a suspected one, so the vnode need not count on those.
    # The rest have to suffice for the replicas, and for the failure domains of every policy.
    trusted = left - truth.suspected
    policies = (truth.settings.default_policy, *truth.settings.policies.values())
    return len(trusted) < truth.settings.replicas or any(
        truth.domains(trusted, policy) < (policy.min_domains or 0) for policy in policies
    )


def _explains(truth: Truth, listing: Listing, call: Call, result: Result | None) -> bool:  # noqa: C901, PLR0911 - one case for each operation
    """Whether `result` is a right reply to a call, given this version of the topic's metadata."""
    topic = listing.topic
    match call.operation:
        case Produce():
            known = topic.metadata.topics.get(topic.name)
            if known is None or known.state is State.SEALED:
                # A batch that the active segment of a retired range still accepted counts as
                # stored before the command that sealed or deleted the topic.
                refusal = NoSuchTopic() if known is None else RangeSealed()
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
            _, reply = controlplane.apply(topic.metadata, command)
            return result == reply


def _has_succeeded(truth: Truth, call: Call) -> bool:
    """Whether a command was applied, and its result names the ranges that it has created."""
    assert isinstance(call.operation, TopicCommand)
    listings = truth.during(call)
    for before, after in pairwise(listings):
        if _is_made_by(after, call):
            old, new = before.topic.metadata, after.topic.metadata
            created = tuple(sorted(set(new.ranges) - set(old.ranges)))
            expected, reply = controlplane.apply(old, call.operation)
            # The metadata has to change, unless the command asks for what is already so.
            is_done = new != old or expected == old
            is_told = call.result == (Created(created) if created else Ok())
            if is_done and is_told and not isinstance(reply, Refusal):
                return True
            if len(requests_of(call)) == 1:
                break  # Only a retry may apply the command again.
    return False


def _is_made_by(listing: Listing, call: Call) -> bool:
    return any(is_applied(listing, request) for request in requests_of(call))


def a_refused_request_has_no_effect(truth: Truth, call: Call) -> str | None:
    """[TGT-37] A request that was definitely refused has stored no record, and has changed no topic
    or broker.
    """
    keys = refused_keys(call)
    is_stored = bool(keys and with_keys(in_log(truth, call), keys))
    if is_stored or (is_refused(call.result) and _has_changed_something(truth, call)):
        effect = "the log has the refused records" if is_stored else "its change has been applied"
        return Harm(f"{request_name(call.request)} is refused, but {effect}", call.request)
    return None


def _has_changed_something(truth: Truth, call: Call) -> bool:
    """Whether a request has changed a topic's metadata or the list of brokers."""
    change = call.operation
    if not isinstance(change, BrokerChange):
        return any(_is_made_by(listing, call) for listing in truth.during(call))
    # The list of brokers does not say which request has changed it. So this request is to blame
    # only if every other request for the same change was refused too.
    return change in changes_in(truth.memberships[-1]) and all(
        is_refused(other.result)
        for other in truth.calls.values()
        if other.operation == change and other.request not in requests_of(call)
    )


def what_is_confirmed_as_closed_takes_no_records(truth: Truth, call: Call) -> str | None:
    """[TGT-31, TGT-44] A roll, or a command that ends active segments, is confirmed only after
    those segments are sealed.
    """
    if isinstance(call.result, Refusal):
        return None
    heads = []  # the active segments that the request had to seal; None for a range without one
    if isinstance(call.operation, Roll):
        heads = [truth.during(call)[0].topic.logs.get(call.operation.range_id, Log()).head]
    if isinstance(call.operation, TopicCommand):
        for listing in truth.during(call):
            if _is_made_by(listing, call):
                topic = listing.topic
                heads += [
                    log.head
                    for range_id, log in topic.logs.items()
                    if not topic.is_active(range_id)
                ]
    for head in heads:
        if head is not None and truth.log(head.id.range_id).head == head:
            return Harm(
                f"{request_name(call.request)} is confirmed, but {segment_name(head.id)} is not"
                " sealed and can still accept records",
                call.request,
            )
    return None


def _owns(block: Range, record: Record) -> bool:
    """Whether a range owns the key of a record."""
    return position_of(record.key, block.keyspace_size) in range(block.key_start, block.key_end)


def _stored(
    truth: Truth, range_id: RangeId, start: int, end: int
) -> list[tuple[Offset, Record, RequestId]]:
    """Return what a range has ever had from `start` up to `end`: offsets, records and requests."""
    found: list[tuple[Offset, Record, RequestId]] = []
    for segment in truth.segments_ever(range_id.topic):
        if segment.seal is not None and segment.seal.end <= start:
            continue
        if segment.start < end and segment.id.range_id == range_id:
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
