"""What a client history shows, found by trying every order in which its records may be stored.

Written from extensions/observe/docs/histories.md, and with no code of the checker.
It is for small histories of one topic, with delivery exactly once, in which every cursor is the
beginning or one that somebody was answered. A history with `skipped` has one key.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from malachi_model.extensions.observe.histories.anomalies import AffectedRecord

FOR_EVER = 10**9
Line = dict[str, Any]
Record = tuple[str | None, str]
"""A key and a value."""
Reader = tuple[str, str | None]
"""A client, and the frontend that it asks."""


@dataclass(eq=False)
class Attempt:
    """One record of one produce."""

    key: str | None
    value: str
    index: int
    begun: int
    acknowledged: int = FOR_EVER
    is_refused: bool = False

    def may_follow(self, other: Attempt) -> bool:
        """Whether it can be stored after another attempt."""
        if self.begun == other.begun:
            return other.index < self.index
        return other.begun < self.acknowledged


@dataclass(eq=False)
class Page:
    """A consume call. `answered` stays 0 without an answer."""

    reader: Reader
    stream: str
    asked: int
    is_final: bool
    before: list[Page]
    """The earlier pages of its reading."""
    answered: int = 0
    records: tuple[Record, ...] = ()
    cursor: object = None
    skipped: int = 0
    has_dropped: bool = False
    """Whether it had records of an earlier run, which `records` leaves out."""

    @property
    def reading(self) -> list[Page]:
        """The pages up to this one."""
        return [*self.before, self]

    @property
    def got(self) -> list[Record]:
        """The records up to this page."""
        return [each for page in self.reading for each in page.records]


Attempts = Sequence[Attempt]
Pages = Sequence[Page]


def place(cursor: object) -> object:
    """A cursor, with 0 for each way to write the beginning."""
    return 0 if cursor in ("start", "0", [0], [0, 0]) else cursor


def parsed(lines: Sequence[Line]) -> tuple[list[Attempt], list[Page]]:
    """The attempts and the consume calls of a history."""
    attempts: list[Attempt] = []
    pages: list[Page] = []
    calls: dict[object, list[Attempt] | Page] = {}
    for at, line in enumerate(lines, 1):
        if line.get("op") == "produce":
            records = enumerate(line["records"])
            sent = [Attempt(r["key"], r["value"], n, at) for n, r in records]
            calls[line["invoke"]] = sent
            attempts += sent
        elif line.get("op") == "consume":
            reader = line["client"], line.get("frontend")
            before = continued(pages, reader, line["stream"], place(line["from"]))
            pages.append(Page(reader, line["stream"], at, line.get("final", False), before))
            calls[line["invoke"]] = pages[-1]
        elif isinstance(page := calls.get(line.get("ok")), Page):
            page.answered, page.cursor = at, place(line["cursor"])
            page.records = tuple((each["key"], each["value"]) for each in line["records"])
            page.skipped = FOR_EVER if line.get("skipped") == "unknown" else line.get("skipped", 0)
        elif "ok" in line or "fail" in line:
            call = calls[line.get("ok", line.get("fail"))]
            for each in call if isinstance(call, list) else ():
                each.acknowledged, each.is_refused = (
                    at if "ok" in line else FOR_EVER,
                    "fail" in line,
                )
    if lines[0].get("topics") == "used":
        drop_earlier(attempts, pages)
    return [each for each in attempts if not each.is_refused], pages


def continued(pages: Pages, reader: Reader, stream: str, origin: object) -> list[Page]:
    """The pages that lead to a cursor: the client's own, or else the first that anybody got."""
    found = [
        page for page in pages if page.answered and (page.stream, page.cursor) == (stream, origin)
    ]
    same = [page for page in found if page.reader == reader]
    own = [page for page in found if page.reader[0] == reader[0]]
    if origin == 0:
        return same[-1].reading if same else []
    if same and same[-1].reading[0] is not own[-1].reading[0]:
        return same[-1].reading
    return (own[-1] if own else found[0]).reading


def drop_earlier(attempts: Attempts, pages: Pages) -> None:
    """Leave out what nobody sent, and what comes before all records of its key that were sent."""
    sent = {(each.key, each.value) for each in attempts}
    tried = {each.value for each in attempts}
    for page in pages:
        kept = [each for earlier in page.before for each in earlier.records]
        start = len(kept)
        for key, value in page.records:
            if value in tried or any(each in sent and each[0] == key for each in kept):
                kept.append((key, value))
        page.has_dropped = len(kept) - start < len(page.records)
        page.records = tuple(kept[start:])


def ends_of(pages: Pages) -> list[Page]:
    """The empty final pages whose reader got no other page after them."""
    answered = [page for page in pages if page.answered]
    return [
        page
        for page in answered
        if page.is_final
        and not (page.records or page.has_dropped)
        and not any(each.before[-1:] == [page] and each.reader == page.reader for each in answered)
    ]


def verdict(lines: Sequence[Line]) -> str:
    """`sound`, `open` or `broken`: whether queues explain a history, and it shows all of them."""
    attempts, calls = parsed(lines)
    pages, ends = [each for each in calls if each.answered], ends_of(calls)
    finals = {each.stream for each in calls if each.is_final}
    is_ended = finals == {each.stream for each in ends}
    for key in {each.key for each in attempts} | {key for page in pages for key, _ in page.records}:
        # The key is in the streams that delivered it, or else in one of the others.
        homes = {page.stream for page in pages if key in dict(page.records)}
        choices = [homes] if homes or not ends else [{each} for each in finals]
        own = [each for each in attempts if each.key == key]
        if not any(
            explains(queue, key, pages, [end for end in ends if end.stream in home], is_ended)
            for queue in queues(own)
            for home in choices
        ):
            return "broken"
    if any(is_passed(one, other, pages) for one in pages for other in pages):
        return "broken"
    return "sound" if is_shown(attempts, calls, ends, is_ended) else "open"


def queues(attempts: Attempts, queue: Attempts = ()) -> Iterator[Attempts]:
    """Every order in which the acknowledged attempts and some others can have been stored."""
    rest = [each for each in attempts if each not in queue]
    if all(each.acknowledged == FOR_EVER for each in rest):
        yield queue
    for each in rest:
        if all(each.may_follow(other) for other in queue):
            yield from queues(attempts, (*queue, each))


def explains(queue: Attempts, key: str | None, pages: Pages, ends: Pages, is_ended: bool) -> bool:
    """Whether each reading is a beginning of the queue, and each end follows all that is due."""
    for page in pages:
        places = {0}
        for each in page.reading:
            values = [value for of, value in each.records if of == key]
            places = {to for at in places for to in after(queue, at, values, each, each.skipped)}
        if page in ends:
            places = {at for at in places if is_end(queue, at, key, page, pages, is_ended)}
        if not places:
            return False
    return True


def after(queue: Attempts, at: int, values: Sequence[str], page: Page, skips: int) -> Iterator[int]:
    """The places at which a page can end that begins at `at`."""
    if not values:
        yield at
    if at < len(queue) and queue[at].begun < page.answered:
        if values and queue[at].value == values[0]:
            yield from after(queue, at + 1, values[1:], page, skips)
        if skips:
            yield from after(queue, at + 1, values, page, skips - 1)


def is_end(
    queue: Attempts, at: int, key: str | None, end: Page, pages: Pages, is_ended: bool
) -> bool:
    """Whether nothing after a place was acknowledged or delivered before an end was asked for."""
    seen = {each for page in pages if page.stream == end.stream for each in page.records}
    for each in queue[at:]:
        if each.acknowledged < end.asked and (is_ended or (key, each.value) in seen):
            return False
    held = Counter((key, each.value) for each in queue[:at])
    return not any(
        Counter(each for each in page.got if each[0] == key and each in page.records) - held
        for page in pages
        if not page.is_final and page.answered < end.asked
    )


def is_passed(one: Page, other: Page, pages: Pages) -> bool:
    """Whether a reading never gets a record that another one got before the same cursor."""
    if (one.stream, one.cursor) != (other.stream, other.cursor):
        return False
    if one.before and one.before[-1].cursor == one.cursor:
        return False
    if any(page.skipped for page in (*one.reading, *other.reading)):
        return False
    later = [Counter(page.got) for page in pages if one in page.reading]
    return any(all(got[each] < n for got in later) for each, n in Counter(other.got).items())


def most(readings: Iterable[list[Record]]) -> Counter[Record]:
    """How often each record is in one of the readings at most."""
    found = Counter[Record]()
    for each in readings:
        found |= Counter(each)
    return found


def is_shown(attempts: Attempts, calls: Pages, ends: Pages, is_ended: bool) -> bool:
    """Whether something was acknowledged and delivered, and nothing stays undecided."""
    acknowledged = [each for each in attempts if each.acknowledged < FOR_EVER]
    due = Counter((each.key, each.value) for each in acknowledged)
    delivered = most(page.got for page in calls)
    final = most(page.got for page in calls if page.is_final)
    if not due & delivered:
        return False
    if any(page.skipped for end in ends for page in end.reading):
        return True
    if due - delivered or (not is_ended and delivered - final):
        return False
    return not any(
        most(page.got for page in calls if page.stream == end.stream) - Counter(end.got)
        for end in ends
    )


def saw(
    lines: Sequence[Line], kind: str, record: AffectedRecord | None, reader: object, line: int
) -> bool:
    """Whether the reader of an anomaly was answered on its line, and its reading shows it."""
    attempts, pages = parsed(lines)
    (page,) = (each for each in pages if (each.answered, each.reader) == (line, reader))
    assert record is not None
    name = record.key, record.value
    sent = sum((each.key, each.value) == name and each.begun < line for each in attempts)
    of_key = [each for each in page.got if each[0] == record.key]
    return {
        "lost": page.got.count(name) < sum((each.key, each.value) == name for each in attempts),
        "duplicated": name in page.records and page.got.count(name) > sent > 0,
        "phantom": name in page.records and not sent,
        "reordered": len(set(of_key)) > 1 and bool(set(of_key) & set(page.records)),
    }[kind]
