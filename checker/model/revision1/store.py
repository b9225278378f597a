"""The store of revision 1."""

from malachi_model.reference.target import store as latest
from malachi_model.reference.target.events import Damage, Delivery, Start, Tick
from malachi_model.reference.target.messages import (
    Absent,
    Append,
    Closed,
    Holds,
    Read,
    Remove,
    Replicate,
    Send,
    Sends,
    SendTail,
    Served,
    Status,
    Stored,
    ToStore,
)
from malachi_model.reference.target.store import (
    Copy,
    Lead,
    Stepped,
    Store,
    Waiter,
    _answer_waiters,
    _copy_of,
    _discard,
    _extended,
    _with_copy,
    committed_end,
    count_follower,
    send_tail,
)
from malachi_model.reference.target.values import Address, Segment, Span
from malachi_model.spec.values import replace


def step(store: Store, event: Delivery[ToStore] | Tick | Start | Damage) -> Stepped:  # noqa: PLR0911 - one case for each change
    """Return the store after an event, and the messages that it sends."""
    match event:
        case Delivery(sender, Append() as message):
            return append(store, sender, message)
        case Delivery(_, Holds() as holds):
            return count_follower(store, holds)
        case Delivery(sender, Read() as wanted):
            return store, read(store, sender, wanted)
        case Delivery(_, Remove() as order):
            return remove(store, order)
        case Delivery(sender, SendTail() as asked):
            return store, send_tail(store, sender, asked)
        case Tick():
            return store, ()
        case _:
            return latest.step(store, event)


def append(store: Store, frontend: Address, message: Append) -> Stepped:
    """Store a batch once, and send each follower all that it has not confirmed."""
    request, segment = message.request, message.segment
    copy = _copy_of(store, segment)
    if segment.primary != store.disk or not copy.is_sound:
        return store, (Send(frontend, Closed(request, segment.id)),)

    offset = copy.span.offset_of(request)
    if copy.status is Status.FENCED:
        refusal = Absent if offset is None else Closed
        return store, (Send(frontend, refusal(request, segment.id)),)

    count = len(message.records)
    if offset is not None:
        waiter = Waiter(frontend, Stored(request, segment.id, offset), offset + count)
    elif copy.size >= store.settings.segment_max_bytes:
        waiter = Waiter(frontend, Absent(request, segment.id), copy.span.end)
    else:
        offset = copy.span.end
        copy = _extended(copy, Span(offset, message.records, (request,) * count))
        waiter = Waiter(frontend, Stored(request, segment.id, offset), offset + count)

    lead = store.leads.get(segment.id, Lead())
    if waiter not in lead.waiters:
        lead = replace(lead, waiters=(*lead.waiters, waiter))
    store, answers = _answer_waiters(_with_copy(store, segment.id, copy), segment, lead)
    return store, _unconfirmed_tails(segment, copy, lead) + answers


def _unconfirmed_tails(segment: Segment, copy: Copy, lead: Lead) -> Sends:
    """Send each follower all that it has not confirmed, so that no gap can arise."""
    sends = []
    for follower in segment.replicas[1:]:
        held = lead.held.get(follower, segment.start)
        if held < copy.span.end:
            tail = copy.span.between(held, copy.span.end)
            sends.append(Send(follower.broker, Replicate(segment, tail)))
    return tuple(sends)


def remove(store: Store, message: Remove) -> Stepped:
    """Delete one copy, and keep a marker for it, also if it has expired."""
    copy = store.copies.get(message.segment_id)
    if copy is not None and message.moves is not None and copy.move > message.moves:
        return store, ()
    return _discard(store, message.segment_id, Status.REMOVED)


def read(store: Store, frontend: Address, message: Read) -> Sends:
    """Serve records. A read beyond the end of a head gets none, and is not refused."""
    request, segment = message.request, message.segment
    copy = _copy_of(store, segment)
    if segment.seal is not None:
        limit = min(copy.span.end, segment.seal.end)
        if limit <= message.start:
            return ()
    elif segment.primary == store.disk and copy.status is Status.OPEN:
        limit = committed_end(segment, copy, store.leads.get(segment.id, Lead()))
    else:
        return (Send(frontend, Closed(request, segment.id)),)
    span = copy.span.between(message.start, min(limit, message.start + message.max_records))
    return (Send(frontend, Served(request, segment.id, span)),)
