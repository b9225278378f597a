"""Producers and consumers. They write what they ask and hear into a client history."""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from malachi_model.checker.cluster.callers import WINDOW, active_ranges, tick
from malachi_model.checker.cluster.harness import Cluster, Node, Process, Waiting
from malachi_model.checker.cluster.schedule import Dice
from malachi_model.checker.protocol.codecs import key_text
from malachi_model.checker.protocol.environment import replicating
from malachi_model.checker.wording import counted
from malachi_model.reference.controlplane import segments_of
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Appended, Ok, Records, Refusal, Sealed
from malachi_model.spec.vocabulary import (
    DONE,
    START,
    ConsumeCursor,
    Dispatch,
    Page,
    RangeId,
    Record,
    TopicName,
)

KEYS = (b"a", b"b", b"c", b"d", b"e", None)
CONSUMERS = ("c1", "c2")
GROUP = "g"
HOLDS = 6
"""So often a held batch asks whether the fence is still awaited; then its client gives up."""
Batch = tuple[Record, ...]


def invoke(cluster: Cluster, client: str, op: str, topic: str, **fields: object) -> int:
    """A call of a client begins; its number."""
    number = len(cluster.run.history)
    line = {"invoke": number, "client": client, "op": op, "topic": topic, "time": cluster.now}
    cluster.run.history.append(line | fields)
    return number


def ended(cluster: Cluster, number: int, outcome: str, **fields: object) -> None:
    """A call of a client ends."""
    cluster.run.history.append({outcome: number, "time": cluster.now, **fields})


def shown(records: Iterable[Record]) -> list[dict[str, str | None]]:
    """Records as a history has them."""
    return [
        {"key": None if each.key is None else each.key.decode(), "value": each.value.decode()}
        for each in records
    ]


def values_of(records: Iterable[Record]) -> str:
    """Records as a story has them."""
    return " ".join(each.value.decode() for each in records) or "no records"


def cursor_of(cursor: ConsumeCursor | None) -> object:
    """A cursor as a history has it."""
    return list(cursor) if isinstance(cursor, tuple) else cursor


def batch_of(cluster: Cluster, keys: Iterable[bytes | None]) -> Batch:
    """New records, each with a value of its own. All values of a run have about one size."""
    return tuple(Record(key, b"v%02d" % next(cluster.values)) for key in keys)


def drawn_batch(cluster: Cluster, dice: Dice) -> Batch:
    """Up to three new records."""
    return batch_of(cluster, [dice.pick(KEYS) for _ in range(dice.pick((1, 1, 2, 3)))])


def answered(
    cluster: Cluster, node: Node, dice: Dice, number: int, batch: Batch, *, is_ok: bool
) -> None:
    """Tell a producer. An error does not say that nothing was stored."""
    ended(cluster, number, "ok" if is_ok else "lost")
    request = f"the write of {values_of(batch)} at {node.name}"
    outcome = "is acknowledged" if is_ok else "fails"
    cluster.note(f"{request} {outcome}")
    cluster.served(dice, request, outcome, is_ok)


def produce(cluster: Cluster, node: Node, dice: Dice) -> None:
    """Write through `produce`, which sends the batches itself."""
    produced(cluster, node, dice, dice.pick(cluster.topics), drawn_batch(cluster, dice))


def produced(cluster: Cluster, node: Node, dice: Dice, topic: TopicName, batch: Batch) -> object:
    """Write these records through `produce`; its reply."""
    number = invoke(cluster, f"a producer at {node.name}", "produce", topic, records=shown(batch))
    reply = cluster.call(node, dice, "produce", topic=topic, records=batch)
    answered(cluster, node, dice, number, batch, is_ok=not isinstance(reply, Refusal))
    tick(cluster, node, dice)
    return reply


def write(cluster: Cluster, node: Node, dice: Dice) -> Process:
    """Write through `produce_plan`, whose batches travel while the frontend does other things."""
    topic, batch = dice.pick(cluster.topics), drawn_batch(cluster, dice)
    number = invoke(cluster, f"a producer at {node.name}", "produce", topic, records=shown(batch))
    awaited = partial(cluster.call, node, dice, "range_awaiting_fence", topic=topic)
    is_ok = not dice.one_in(3) or (yield from held(cluster, node, awaited))
    is_ok = is_ok and (yield from planned(cluster, node, dice, topic, batch, is_again=False))
    answered(cluster, node, dice, number, batch, is_ok=is_ok)


def held(cluster: Cluster, node: Node, awaited: Callable[..., object]) -> Waiting[bool]:
    """[ROL-42] Wait while a fence is awaited; whether the wait ended in time."""
    for _ in range(HOLDS):
        if not awaited(now=cluster.clock(node), window=WINDOW):
            return True
        yield WINDOW // 3
    return False


def planned(
    cluster: Cluster, node: Node, dice: Dice, topic: TopicName, batch: Batch, *, is_again: bool
) -> Waiting[bool]:
    """Plan records and send their batches side by side; whether all were stored."""
    plan = cluster.call(node, dice, "produce_plan", topic=topic, records=batch)
    if isinstance(plan, Refusal):
        return False
    results: list[bool] = []

    def send(dispatch: Dispatch, own: Dice) -> Process:
        is_ok = False
        try:
            is_ok = yield from sent(cluster, node, own, dispatch, is_again=is_again)
        finally:
            results.append(is_ok)

    for dispatch in plan.dispatches:
        cluster.spawn(send(dispatch, dice.fork()), node)
    yield dice.below(5)
    tick(cluster, node, dice)
    while len(results) < len(plan.dispatches):
        yield 4
    return all(results)


def sent(
    cluster: Cluster, node: Node, dice: Dice, one: Dispatch, *, is_again: bool
) -> Waiting[bool]:
    """[PRD-29, PRD-34] Send one batch, and tell the frontend the answer."""
    topic, reached = one.range_id.topic, cluster.followers(dice, one.replica_set)
    call = partial(cluster.call, node, dice, range=one.range_id, segment=one.segment_id)

    def arrive() -> object:
        return cluster.append(replicating(one), reached & cluster.live, one)

    def arrive_again() -> None:
        # A store cannot tell a duplicate from a retry, so it counts as one more attempt.
        invoke(cluster, "the network", "produce", topic, records=shown(one.records))
        arrive()

    what = f"the batch {values_of(one.records)}"
    reply = yield from cluster.request(dice, what, arrive, arrive_again)
    if isinstance(reply, Appended):
        cluster.run.acknowledged.append((one.segment_id, reply.last, one.records))
        call("adopt_offsets", last=reply.last)
    if not isinstance(reply, Sealed):
        return isinstance(reply, Appended)
    call("forget_sealed", end_offset=reply.end_offset)
    awaited = partial(call, "awaiting_fence")
    is_own = node.recorded == one.segment_id or awaited(now=cluster.clock(node), window=WINDOW)
    if is_again or not is_own or not (yield from held(cluster, node, awaited)):
        return False
    return (yield from planned(cluster, node, dice, topic, one.records, is_again=True))


def consume(cluster: Cluster, node: Node, dice: Dice) -> None:
    """A consumer asks for its next page."""
    client, range_id = dice.pick(CONSUMERS), dice.pick(active_ranges(cluster))
    page_of(cluster, node, dice, client, range_id, dice.pick((1, 2, 3, 8)))


def page_of(
    cluster: Cluster, node: Node, dice: Dice, client: str, one: RangeId, most: int, **final: bool
) -> Page | Refusal:
    """Ask for a page, and move the consumer behind it."""
    cursor = cluster.cursors.get((client, one), START)
    asked = {"stream": key_text(one), "from": cursor_of(cursor), "frontend": node.name, **final}
    number = invoke(cluster, client, "consume", one.topic, **asked)
    page: Page | Refusal = cluster.call(
        node, dice, "read_consume", range=one, cursor=cursor, max=most
    )
    request = f"the page of {key_text(one)} from {cursor_of(cursor)} for {client} at {node.name}"
    if isinstance(page, Refusal):
        ended(cluster, number, "fail")
        # An error is better than an empty page only where that would hide records.
        cluster.served(dice, request, "fails", 0.5 if is_behind(cluster, one, cursor) else -1)
        return page
    passed = [each.offsets for each in page.skips]
    skipped = "unknown" if None in passed else sum(each or 0 for each in passed)
    got = {"records": shown(page.records), "cursor": cursor_of(page.cursor), "skipped": skipped}
    ended(cluster, number, "ok", **got)
    cluster.cursors[client, one] = page.cursor
    outcome = f"has {values_of(page.records)} and {counted(len(passed), 'skip')}"
    cluster.served(dice, request, outcome, len(page.records), len(passed))
    if len(page.records) > most:
        cluster.harmed("oversized", "RDG-9", f"{request} {outcome}; {most} were asked for")
    return page


def is_behind(cluster: Cluster, range_id: RangeId, cursor: ConsumeCursor) -> bool:
    """Whether a range itself stores records behind a cursor."""
    own = len(cluster.listed.ranges[range_id].parents)
    offset = cursor.offset if cursor != START and cursor.source == own else 0
    return any(
        log.records and log.end > offset
        for each, _ in segments_of(cluster.listed, range_id)
        for log in cluster.copies.get(each, Map()).values()
    )


def fetch(cluster: Cluster, node: Node, dice: Dice) -> None:
    """Somebody reads at a few offsets, near the beginnings of segments."""
    listed = sorted(cluster.listed.segments.items())
    for _, segment in [dice.pick(listed) for _ in listed[:3]]:
        offset = max(0, segment.start_offset + dice.pick((-1, 0, 0, 1)))
        read_at(cluster, node, dice, segment.range_id, offset)


def read_at(cluster: Cluster, node: Node, dice: Dice, one: RangeId, offset: int) -> None:
    """Read at an offset of a range."""
    reply = cluster.call(node, dice, "read", range=one, offset=offset, max=dice.pick((1, 2, 8)))
    records = reply.records if isinstance(reply, Records) else ()
    request = f"the read of {key_text(one)} at offset {offset} at {node.name}"
    cluster.served(dice, request, f"has {values_of(records)}", len(records))
    for record in records:
        if is_cut_off(cluster, one, record):
            said = f"{request} has {values_of([record])}, which lies above its segment's edge"
            cluster.harmed("overrun", "RDG-6", said)


def is_cut_off(cluster: Cluster, range_id: RangeId, record: Record) -> bool:
    """Whether the segments that store a record are all sealed below it."""
    holders = [
        one
        for each, one in segments_of(cluster.listed, range_id)
        if any(record in log.records for log in cluster.copies.get(each, Map()).values())
    ]
    return bool(holders) and all(
        one.length is not None and one.start_offset + one.length <= (record.offset or 0)
        for one in holders
    )


def history(cluster: Cluster, node: Node, dice: Dice) -> None:
    """Somebody reads the history of a range: at once, or its first pages."""
    one, call = dice.pick(active_ranges(cluster)), partial(cluster.call, node, dice)
    request, most = f"the history of {key_text(one)} at {node.name}", dice.pick((1, 3))
    records: Batch = ()
    cursor: Any = START
    if dice.one_in(3):
        records, cursor = getattr(call("read_history", range=one), "records", ()), DONE
    for _ in range(0 if cursor == DONE else 8):
        page = call("stream_history", range=one, cursor=cursor, max=most)
        if isinstance(page, Refusal) or cursor == DONE:
            break
        if page.cursor == cursor:
            cluster.harmed("stuck", "RDG-28", f"{request} stays at {cursor_of(cursor)} for ever")
            break
        records, cursor = records + page.records, page.cursor
    cluster.served(dice, request, f"has {values_of(records)}", len(records))


def commit(cluster: Cluster, node: Node, dice: Dice) -> None:
    """The first consumer asks where its group stands, reads a page, and commits its cursor."""
    one, client = dice.pick(active_ranges(cluster)), CONSUMERS[0]
    call = partial(cluster.call, node, dice, group=GROUP, topic=one.topic)
    about = {"group": GROUP, "stream": key_text(one), "frontend": node.name}
    number = invoke(cluster, client, "committed", one.topic, **about)
    position = call("committed_offsets").get(one)
    ended(cluster, number, "ok", cursor=cursor_of(position))
    request = f"the position of the group in {key_text(one)} at {node.name}"
    rank = position if isinstance(position, tuple) else ()
    is_recorded = position is None or (one, position) in cluster.committed
    outcome = f"is {cursor_of(position)}" + ("" if is_recorded else ", whose commit failed")
    cluster.served(dice, request, outcome, is_recorded, *rank)
    page_of(cluster, node, dice, client, one, 1)
    cursor = cluster.cursors.get((client, one), START)
    number = invoke(cluster, client, "commit", one.topic, cursor=cursor_of(cursor), **about)
    reply = call("commit_offset", positions=Map({one: cursor}))
    is_refused = isinstance(reply, Refusal) and reply.is_definite
    ended(cluster, number, "ok" if reply == Ok() else "fail" if is_refused else "lost")
