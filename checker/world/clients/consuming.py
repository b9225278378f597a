"""The acts of consumers: each way to read a topic, page by page."""

from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice

from malachi_model.checker.world.behaviours.parts import TOPIC, range_of
from malachi_model.checker.world.clients.parts import Bookmark
from malachi_model.checker.world.clients.scene import Scene, act, error_of, values_of
from malachi_model.reference import ranges, reading
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec.answers import Consumed, Ending, Stream, Written
from malachi_model.spec.replies import Eof, Failed, MetadataUnavailable, ReadReply, Records, Refusal
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    DONE,
    START,
    Broker,
    Count,
    HistoryCursor,
    Offset,
    Page,
    RangeId,
    SegmentId,
    TopicName,
)

MOST_PAGES = 40
"""More pages than any stream of these worlds has."""
PAGE = Count(2)

Pages = Iterator[Page | Refusal]
"""The answers to a consumer that asks until it is told that nothing is left."""


@act(r"the consumer reads( a page)? through F")
def consume(scene: Scene, is_once: str | None) -> None:
    """Go on from its cursors, one record a page. In a range that took over it begins anew."""
    pages = partial(_pages, scene, Count(1))
    marks = dict(scene.history.bookmarks)
    scene.answers.append(_consumed(scene, TOPIC, pages, 1, marks, is_once=bool(is_once)))
    scene.note(bookmarks=scene.history.bookmarks.update(marks))


@act(r"a new consumer reads(?: (\w))? through F")
def consume_anew(scene: Scene, topic: str | None) -> None:
    """Read every range from its start."""
    pages = partial(_pages, scene, PAGE)
    scene.answers.append(_consumed(scene, TopicName(topic or TOPIC), pages, PAGE, {}))


@act("the history is read through F")
def page_history(scene: Scene) -> None:
    """Page through the history of every range."""

    def pages(range_id: RangeId, _: Bookmark) -> Pages:
        cursor: HistoryCursor = START
        while True:
            page = scene.rules.stream_history(
                scene.front, range_id, cursor, PAGE, partial(_serve, scene)
            )
            yield page if isinstance(page, Refusal) else Page(page.records, START)
            if isinstance(page, Refusal) or (cursor == page.cursor == DONE):
                return
            cursor = page.cursor

    scene.answers.append(_without_skips(_consumed(scene, TOPIC, pages, PAGE, {})))


@act("the whole history is read through F")
def read_history(scene: Scene) -> None:
    """Ask for the history of every range in one list."""

    def pages(range_id: RangeId, _: Bookmark) -> Pages:
        reads = iter(range(MOST_PAGES))

        def serve(broker: Broker, segment_id: SegmentId, offset: Offset, most: Count) -> ReadReply:
            is_endless = next(reads, None) is None
            return (
                Failed("endless") if is_endless else _serve(scene, broker, segment_id, offset, most)
            )

        reply = reading.read_history(scene.front, range_id, serve)
        yield reply if isinstance(reply, Refusal) else Page(reply.records, START)

    scene.answers.append(_without_skips(_consumed(scene, TOPIC, pages, reading.HISTORY_PAGE, {})))


@act("each offset is read through F")
def read_offsets(scene: Scene) -> None:
    """Read what each active range holds itself, without its ancestors."""

    def pages(range_id: RangeId, _: Bookmark) -> Pages:
        offset, serve = Offset(0), partial(_serve, scene)
        while isinstance(
            reply := scene.rules.read(scene.front, range_id, offset, PAGE, serve), Records
        ):
            yield Page(reply.records, START)
            offset = Offset(max(((each.offset or 0) + 1 for each in reply.records), default=offset))
        if isinstance(reply, Refusal):
            yield reply

    found = _without_skips(_consumed(scene, TOPIC, pages, PAGE, {}))
    active = {each.range_id for each in found.streams}
    scene.answers.append(
        replace(found, due=frozenset(each for each in found.due if each.range_id in active))
    )


@act(r"r(\d) is read in pages of (\d) through F")
def ask_for_a_page(scene: Scene, seq: str, budget: str) -> None:
    """Ask each call for its first page, to see whether the request is taken."""
    asked, most, serve = (
        (scene.front, range_of(int(seq))),
        Count(int(budget)),
        partial(_serve, scene),
    )
    scene.respond(scene.rules.read_consume(*asked, START, most, serve), what="the page")
    scene.respond(scene.rules.stream_history(*asked, START, most, serve), what="the history")
    if most < 1:
        scene.respond(scene.rules.read(*asked, Offset(0), most, serve), what="the read")


def _pages(scene: Scene, budget: Count, range_id: RangeId, mark: Bookmark) -> Pages:
    rules, cursor = scene.rules, mark.cursor
    while True:
        page = rules.read_consume(scene.front, range_id, cursor, budget, partial(_serve, scene))
        if rules.after_page is not None:
            scene.front = rules.after_page(scene.front, range_id, page)
        yield page
        if isinstance(page, Refusal) or not page.records:
            return
        cursor = page.cursor


def _serve(
    scene: Scene, broker: Broker, segment_id: SegmentId, offset: Offset, most: Count
) -> ReadReply:
    """What a broker answers: `eof` where nothing was written, an error where it has no copy."""
    if not scene.is_up(broker) or scene.goes_wrong("reads", "a read fails"):
        return Failed("unavailable")
    copies = scene.copies(segment_id)
    if segment_id not in scene.disks:
        return Eof()
    if broker not in copies:
        return Failed("no such copy")
    if (segment_id, broker) in scene.surroundings.damaged:
        copies = copies.set(broker, replace(copies[broker], records=()))
    listed = metadata_of(scene.front.view, segment_id.range_id.topic).segments[segment_id]
    return scene.rules.serve(copies, listed.replica_set, broker, offset, most)


def _consumed(
    scene: Scene,
    topic: TopicName,
    pages: Callable[[RangeId, Bookmark], Pages],
    budget: int,
    marks: dict[RangeId, Bookmark],
    *,
    is_once: bool = False,
) -> Consumed:
    """Read each range that the frontend calls active, and move the bookmarks."""
    streams, longest = [], 0
    for range_id in ranges.active_range_ids(scene.front, topic):
        old = mark = marks.get(range_id, Bookmark())
        answers = list(islice(pages(range_id, mark), 1 if is_once else MOST_PAGES))
        for page in answers:
            if isinstance(page, Page):
                mark = Bookmark(page.cursor, mark.records + page.records, mark.skips + page.skips)
                longest = max(longest, len(page.records))
        marks[range_id], new = mark, mark.records[len(old.records) :]
        error = error_of(answers[-1]) if answers else ""
        ended: Ending = "error" if error else "paused" if is_once and new else "caught up"
        ended = "never" if len(answers) == MOST_PAGES else ended
        block = metadata_of(scene.front.view, topic).ranges[range_id]
        is_unheard = error == MetadataUnavailable.name and range_id not in scene.exposure.ends
        keys, may_fail = range(block.key_start, block.key_end), scene.may_fail or is_unheard
        streams.append(Stream(range_id, keys, mark.records, mark.skips, ended, may_fail))
        skips = "".join(
            f", skips {each.offsets or 'some'} of r{each.source_range_id.seq}"
            for each in mark.skips[len(old.skips) :]
        )
        end = {"error": f", then {error}", "never": ", and never ends"}.get(ended, "")
        scene.say(f"r{range_id.seq} gives {values_of(new)}{skips}{end}")
        scene.promise(new)
    history = scene.history
    due, written, expired = (
        _of(topic, each) for each in (scene.exposure.due, history.written, history.expired)
    )
    given = {record.value for each in streams for record in each.records}
    missing = sorted(each.value.decode() for each in due - expired if each.value not in given)
    if missing and all(each.ended == "caught up" for each in streams):
        scene.say(f"not delivered: {' '.join(missing)}")
    return Consumed(tuple(streams), due, written, expired, history.order, budget, longest)


def _of(topic: TopicName, records: frozenset[Written]) -> frozenset[Written]:
    return frozenset(each for each in records if each.range_id.topic == topic)


def _without_skips(consumed: Consumed) -> Consumed:
    return replace(consumed, streams=tuple(replace(each, skips=None) for each in consumed.streams))
