"""The script acts of consumers: each way to read a topic, page by page.

`@act` takes the regex of a script line (`F` is any frontend), the act's kind, and a function that
offers its possible lines. The act receives the regex's groups. `facts.Consuming` describes a read:
the consumer (empty for one that keeps no cursor), the topic, the results and the page size.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import islice, product
from typing import Any

from malachi_model.checker.calls.errors import error_of
from malachi_model.checker.model.malachi.cluster.acts.leading import (
    INVALID_POSITION,
    circle_from,
    serving_frontend,
)
from malachi_model.checker.model.malachi.cluster.acts.rolling import RANGE
from malachi_model.checker.model.malachi.cluster.cluster import Cluster
from malachi_model.checker.model.malachi.cluster.registry import act
from malachi_model.checker.model.malachi.cluster.reporting import records_text
from malachi_model.checker.model.malachi.cluster.situation import Lines, Situation, topic_suffix
from malachi_model.checker.model.malachi.cluster.state import TOPIC, range_name, range_named
from malachi_model.checker.model.malachi.cluster.variables import segment_entry
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.guarantees.internal_events import (
    Asked,
    Doubting,
    Paged,
    Read,
    Served,
)
from malachi_model.reference import ranges, reading
from malachi_model.reference.controlplane import ranges_of, segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec.replies import Failed, MetadataUnavailable, ReadReply, Records, Refusal
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    DONE,
    START,
    Broker,
    ConsumeCursor,
    Count,
    Cursor,
    HistoryCursor,
    Offset,
    Page,
    RangeId,
    SegmentId,
    TopicName,
)

PAGE = Count(2)
UNAVAILABLE = Failed("unavailable")
CONSUMER = "the consumer"
CONSUMERS = (CONSUMER, "consumer 2")
WHOLE_HISTORY = "the whole history is read through F"
EACH_OFFSET = "each offset is read through F"
WAYS_TO_READ = ("", " a page of 1", " a page of 2", " in pages of 3")

Answers = Iterator[Page | Refusal]
"""The replies that a consumer gets as it reads a range page by page to the end."""
Paging = Callable[[RangeId, ConsumeCursor], Answers]


def _consume_lines(now: Situation) -> Lines:
    """Yield the possible script lines in which a consumer reads through a frontend."""
    yield f"{CONSUMER} reads through F"
    for topic, consumer, how in product(now.either((), now.topics), CONSUMERS, WAYS_TO_READ):
        yield f"{consumer} reads{how}{topic_suffix(topic, 'in')} through F"


def _unless_today(offers: Callable[[Situation], Iterable[str]]) -> Callable[[Situation], Lines]:
    """Return the `offers` of a read that no client of today's Malachi can make.

    Its clients only consume. The other reads ignore the horizon (TDY-5), so they would show harm
    that no client can suffer.
    """
    return lambda now: iter(() if now.setup.is_today else offers(now))


def _lines_per_topic(*lines: str, word: str) -> Callable[[Situation], Lines]:
    """Return an act's `offers`: each of `lines` for each topic, which is named in place of `{}`."""
    return lambda now: (line.format(topic_suffix(it, word)) for it in now.topics for line in lines)


@act(
    rf"({CONSUMER}|consumer \d) reads( a page)?(?:(?: in pages)? of (\d+))?(?: in (\w))? through F",
    "read",
    _consume_lines,
    is_searched=True,
)
def consume(
    cluster: Cluster, consumer: str, is_once: str | None, budget: str | None, topic: str | None
) -> None:
    """Let a consumer continue reading from its cursors.

    A range that a split or merge has newly created is read from its start.
    """
    most = Count(int(budget or 1))
    asked = facts.Consuming(consumer, TopicName(topic or TOPIC), (), most, is_once=bool(is_once))
    _read_topic(cluster, asked, partial(_consume_pages, cluster, most))


def consume_here(cluster: Cluster, most: Count) -> None:
    """Let the consumer read one page of each range, as in the machine: it follows no redirect."""
    asked = facts.Consuming(CONSUMER, TOPIC, (), most, is_once=True)
    _read_at_frontend(cluster, asked, partial(_consume_pages, cluster, most))


@act(
    r"a new consumer reads(?: (\w))?(?: in pages of (\d+))? through F",
    "read",
    _lines_per_topic(
        *(f"a new consumer reads{{}} in pages of {n} through F" for n in "139"), word=""
    ),
)
def consume_anew(cluster: Cluster, topic: str | None, budget: str | None) -> None:
    """Let a new consumer read every range from its start."""
    most = Count(int(budget or PAGE))
    asked = facts.Consuming("", TopicName(topic or TOPIC), (), most)
    _read_topic(cluster, asked, partial(_consume_pages, cluster, most))


@act(
    r"the history(?: of (\w))? is read(?: in pages of ([1-9]\d*))? through F",
    "read",
    _unless_today(_lines_per_topic("the history{} is read through F", word="of")),
)
def page_history(cluster: Cluster, topic: str | None, budget: str | None) -> None:
    """Read every range and its ancestors page by page, from the start."""
    most = Count(int(budget or PAGE))

    def history_pages(range_id: RangeId, _: ConsumeCursor) -> Answers:
        """Yield the pages of a range's history from its start, until the end or a refusal."""
        cursor: HistoryCursor = START
        while True:
            page = _call_read(cluster, "stream_history", range_id, cursor, most)
            yield page if isinstance(page, Refusal) else Page(page.records, START)
            if isinstance(page, Refusal) or (cursor == page.cursor == DONE):
                return
            cursor = page.cursor

    consuming = facts.Consuming("", TopicName(topic or TOPIC), (), most, has_skips=False)
    _read_topic(cluster, consuming, history_pages)


@act(WHOLE_HISTORY, "read", _unless_today(lambda _: [WHOLE_HISTORY]))
def read_history(cluster: Cluster) -> None:
    """Read all records of every range and its ancestors, with one call for each range."""

    def whole_history(range_id: RangeId, _: ConsumeCursor) -> Answers:
        """Yield a range's whole history as one page, or else the refusal."""
        reply = _call_read(cluster, "read_history", range_id)
        yield reply if isinstance(reply, Refusal) else Page(reply.records, START)

    # One list holds all of a history, however long that is.
    budget = max(reading.HISTORY_PAGE, cluster.setup.most_pages)
    _read_topic(cluster, facts.Consuming("", TOPIC, (), budget, has_skips=False), whole_history)


@act(EACH_OFFSET, "read", _unless_today(lambda _: [EACH_OFFSET]))
def read_offsets(cluster: Cluster) -> None:
    """Read each active range's own records by offset, without those of its ancestors."""

    def pages_by_offset(range_id: RangeId, _: ConsumeCursor) -> Answers:
        offset = Offset(0)
        while isinstance(reply := _call_read(cluster, "read", range_id, offset, PAGE), Records):
            yield Page(reply.records, START)
            offset = Offset(max(((each.offset or 0) + 1 for each in reply.records), default=offset))
        if isinstance(reply, Refusal):
            yield reply

    consuming = facts.Consuming("", TOPIC, (), PAGE, has_skips=False, has_ancestors=False)
    _read_topic(cluster, consuming, pages_by_offset)


def _read_at_lines(now: Situation) -> Lines:
    """Yield the script lines that read at the offsets around the start of each segment."""
    for (each, segment), step, most in product((*now.sealed, *now.heads), (-1, 0, 1), (1, 3)):
        at = max(0, segment.start_offset + step)
        yield f"{range_name(each.range_id)} is read at {at} in a page of {most} through F"


@act(
    rf"{RANGE} is read at (\d+) in a page of (\d+) through F", "read", _unless_today(_read_at_lines)
)
def read_at(cluster: Cluster, name: str, offset: str, budget: str) -> None:
    """Read records from a range at one offset, and report them."""
    range_id, at, most = range_named(name), Offset(int(offset)), Count(int(budget))
    reply = _call_read(cluster, "read", range_id, at, most)
    records = reply.records if isinstance(reply, Records) else ()
    cluster.report(facts.Fetched(range_id, at, records))
    cluster.say(f"it gives {records_text(records)}")


def _wrong_page_lines(now: Situation) -> Lines:
    """Yield the text of each act that reads an unknown range or asks for a page of size 0."""
    yield "r999 is read in pages of 1 through F in vain"
    for each, _ in now.active:
        yield f"{range_name(each)} is read in pages of 0 through F in vain"


@act(rf"{RANGE} is read in pages of (\d) through F", "read", _wrong_page_lines)
def ask_for_a_page(cluster: Cluster, name: str, budget: str) -> None:
    """Try a read that may be invalid, such as a page of size 0, and report each reply."""
    range_id, most = range_named(name), Count(int(budget))
    for call, what in (("read_consume", "the page"), ("stream_history", "the history")):
        cluster.report_reply(_call_read(cluster, call, range_id, START, most), what=what)
    if most < 1:
        reply = _call_read(cluster, "read", range_id, Offset(0), most)
        cluster.report_reply(reply, what="the read")


def _consume_pages(
    cluster: Cluster, budget: Count, range_id: RangeId, cursor: ConsumeCursor
) -> Answers:
    """Yield a range's pages from a cursor on, ending with a refusal or an empty page."""
    rules = cluster.rules
    if cluster.setup.is_today and rules.is_beyond_the_end(cluster.front, range_id, cursor):
        yield INVALID_POSITION
        return
    while True:
        page = _call_read(cluster, "read_consume", range_id, cursor, budget)
        if rules.after_page is not None:
            cluster.front = rules.after_page(cluster.front, range_id, page)
        yield page
        if isinstance(page, Refusal) or not page.records:
            return
        cursor = page.cursor


def _call_read(cluster: Cluster, call: str, range_id: RangeId, *given: Any) -> Any:  # noqa: ANN401 - by the call
    """Make the named read call on the acting frontend, monitor it, and return its reply.

    `given` is the start and the budget, for the calls that take them.
    """
    asked: list[Asked] = []

    def serve(broker: Broker, segment_id: SegmentId, offset: Offset, most: Count) -> ReadReply:
        """Answer the frontend's read of a store, and cut off a call that would read for ever."""
        is_endless = not given and len(asked) >= cluster.setup.most_pages  # no budget ends it
        got = (
            Failed("endless")
            if is_endless
            else read_copy(cluster, broker, segment_id, offset, most)
        )
        asked.append(
            Asked(broker, segment_id, offset, got.records if isinstance(got, Records) else ())
        )
        return got

    reply = getattr(cluster.rules, call)(cluster.front, range_id, *given, serve)
    start, *_ = given or (START,)
    cursor = Cursor(0, start) if call == "read" else start
    cluster.emit(Read(call, range_id, cursor, asked, reply))
    return reply


def read_copy(
    cluster: Cluster, broker: Broker, segment_id: SegmentId, offset: Offset, most: Count
) -> ReadReply:
    """Read a broker's copy of a segment, and return the reply. A fault may hit the read."""
    if not cluster.is_up(broker):
        cluster.emit(Served(segment_id, offset, UNAVAILABLE, has_copy=True))
        return UNAVAILABLE
    if cluster.injects_fault("reads", "a read fails", segment_id):
        return UNAVAILABLE
    copies, listed = cluster.copies(segment_id), segment_entry(cluster.front.view, segment_id)
    if (segment_id, broker) in cluster.surroundings.damaged and broker in copies:
        copies = copies.set(broker, replace(copies[broker], records=()))
    replicas = (broker,) if listed is None else listed.replica_set
    reply = cluster.rules.serve(copies, replicas, broker, offset, most)
    cluster.emit(Served(segment_id, offset, reply, broker in copies))
    return reply


def _read_topic(cluster: Cluster, asked: facts.Consuming, paging: Paging) -> None:
    """Let a consumer read a topic; `paging(range_id, cursor)` yields the replies for one range.

    In today's Malachi a node may redirect the consumer, which then reads at the other nodes too.
    """
    asking = [cluster.name]
    redirects: dict[RangeId, dict[str, str]] = {}
    for name in asking:
        if name != cluster.name:
            cluster.say(f"{cluster.name} redirects to {name}")
            cluster.switch_to(name)
        leaders = _read_at_frontend(cluster, asked, paging)
        for range_id, leader in leaders.items():
            redirects.setdefault(range_id, {})[name] = leader
        unasked = {*leaders.values()} - {*asking}
        asking += [each for each in cluster.setup.frontends if each in unasked]
    for range_id, of_range in redirects.items():
        if circle := circle_from(asking[0], of_range):
            cluster.report(facts.RedirectedForEver(range_id, circle))


def _read_at_frontend(
    cluster: Cluster, asked: facts.Consuming, paging: Paging
) -> dict[RangeId, str]:
    """Read each range that the current frontend serves, and report the pages to the observer.

    The consumer's cursors advance. Returns the frontend to which the consumer is redirected for
    each other range.
    """
    found, most, leaders = [], cluster.setup.most_pages, dict[RangeId, str]()
    for range_id in _ranges_to_read(cluster.front, asked.topic):
        leader = serving_frontend(cluster, range_id) if cluster.setup.is_today else cluster.name
        is_elsewhere = leader != cluster.name
        if is_elsewhere:
            leaders[range_id] = leader
        else:
            cluster.emit(Paged(range_id))
        key = (asked.consumer, range_id)
        cursor = cluster.callers.cursors.get(key, START) if asked.consumer else START
        wanted = 0 if is_elsewhere else 1 if asked.is_once else most
        answers = list(islice(paging(range_id, cursor), wanted))
        if (
            wanted
            and _has_caught_up(answers, is_once=asked.is_once)
            and _is_blocked_by_unconfirmed_end(cluster, range_id)
        ):
            answers = [*filter(_has_records_or_skips, answers), MetadataUnavailable()]
        pages = tuple(each for each in answers if isinstance(each, Page))
        if pages and asked.consumer:
            cluster.set_callers(cursors=cluster.callers.cursors.set(key, pages[-1].cursor))
        metadata = metadata_of(cluster.front.view, asked.topic)
        block = metadata.ranges[range_id]
        sources = (*(each for each in block.parents if segments_of(metadata, each)), range_id)
        keys, error = range(block.key_start, block.key_end), "".join(map(error_of, answers[-1:]))
        # A read that uses up all `most` pages is taken to be endless.
        ending = (error, len(answers) == most, is_elsewhere)
        found.append(facts.Pages(range_id, keys, sources, cursor, pages, *ending))
        if not is_elsewhere:
            cluster.say(cluster.about(found[-1].range_id.topic, _describe_pages(found[-1])))
    if not cluster.setup.has_instant_delivery:  # only then can a copy outlive its topic
        read = frozenset(each for it in found for each in it.sources)
        unlisted = read.difference(metadata_of(cluster.control, asked.topic).ranges)
        asked = replace(asked, unlisted=unlisted)
    cluster.report(replace(asked, ranges=tuple(found)))
    return leaders


def _ranges_to_read(front: Frontend, topic: TopicName) -> Sequence[RangeId]:
    """Return a topic's active ranges; if it has none, those of its ranges without children."""
    if active := ranges.active_range_ids(front, topic):
        return active
    listed = ranges_of(metadata_of(front.view, topic), topic)
    return [each for each, _ in listed if all(each not in one.parents for _, one in listed)]


def _has_caught_up(answers: list[Page | Refusal], *, is_once: bool) -> bool:
    """Return whether a consumer reached the end: no error, and no records if it read one page."""
    last = answers[-1] if answers else None
    return last is None or (isinstance(last, Page) and not (is_once and last.records))


def _is_blocked_by_unconfirmed_end(cluster: Cluster, range_id: RangeId) -> bool:
    """[REP-21] Return whether an unconfirmed end blocks a range, and tell the monitors."""
    # The rule is None without that repair. A doubt is a (segment, end) that a primary has reported
    # and no majority has confirmed.
    rule = cluster.rules.is_in_doubt
    doubt = rule and cluster.callers.doubts.get((cluster.name, range_id))
    if not (rule and doubt):
        return False
    is_refused = rule(cluster.front, *doubt)
    cluster.emit(Doubting(*doubt, is_refused))
    return is_refused


def _has_records_or_skips(answer: Page | Refusal) -> bool:
    return isinstance(answer, Page) and bool(answer.records or answer.skips)


def _describe_pages(got: facts.Pages) -> str:
    records = records_text(each for page in got.pages for each in page.records)
    skips = "".join(
        f", skips {each.offsets or 'some'} of r{each.source_range_id.seq}"
        for page in got.pages
        for each in page.skips
    )
    end = ", and never ends" if got.is_endless else got.error and f", then {got.error}"
    return f"r{got.range_id.seq} gives {records}{skips}{end}"
