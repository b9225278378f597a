"""The proof's steps of reads: what a recovery finds, and what a consumer is given.

The `Scene` supplies arbitrary inputs under the given names, and collects premises (`assume`) and
goals (`claim`, `conclude`, `require`). `ascending(a, b, c)` is the formula a <= b <= c. `WHOLE` is
an active range with all keys, and a `Horizon` is a frontend's newest segment and durable offset.
"""

from collections.abc import Iterable, Iterator, Mapping
from functools import cache, partial
from typing import Any, cast

from malachi_model.checker.invariants import abstract_log
from malachi_model.checker.invariants.abstract_log import Horizon
from malachi_model.checker.prove.engine.edited_branches import edited_probes
from malachi_model.checker.prove.engine.loops import note_loop
from malachi_model.checker.prove.repaired import invariant
from malachi_model.checker.prove.repaired.scenes import (
    OTHER,
    RANGE,
    WHOLE,
    AnySubset,
    Listed,
    Scene,
    Step,
    any_integer,
    view_with,
)
from malachi_model.checker.prove.repaired.symbols import broker_number
from malachi_model.checker.rules.first_topic import TOPIC
from malachi_model.checker.support.formulas import (
    all_of,
    ascending,
    implies,
)
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Eof, ReadReply, Records
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    START,
    Broker,
    Count,
    Cursor,
    Offset,
    Range,
    RangeId,
    Record,
    SegmentId,
    State,
)

_CACHE_IGNORES = ("edited_probes",)  # the key of a cached proof has them already

SERVED_COUNTS = (0, 1, 2, 3, 8)
"""How many records the store that serves a read may hold."""
MARKS = ("offsets", "durable")
"""The fields of a frontend that limit a read."""


def recovery_decides(scene: Scene) -> None:
    """Prove the step in which a recovery takes the end of a head from its replicas' answers."""
    segment_id = scene.segment_id("head")
    _, head = scene.assume_listed(segment_id, scene.segment("head", RANGE, is_active=True))
    scene.assume_valid(segment_id, head.replica_set)
    heard = AnySubset(scene, "heard is", head.replica_set)
    answers = {each: any_integer(f"end at {broker_number(each)}") for each in heard}
    for broker, told in answers.items():
        scene.assume(
            invariant.a_recovery_hears_only_what_was_taken, segment_id, broker_number(broker), told
        )
    if (end := scene.rules.recovered_end(head, answers)) is not None:
        scene.claim(invariant.a_recovered_end_is_committed_or_sealed, segment_id, end)


class _FewRecords(tuple[Record, ...]):
    """Single records that stand for a log of any length.

    The store's own loop counts what it has found, so it cannot go through runs. That it treats a
    long log like a short one is an assumption, which an edit of the loop does not inherit.
    """

    __slots__ = ()

    @staticmethod
    @cache  # in a class, because symbolic execution bypasses the caches of a module
    def is_loop_edited() -> bool:
        """Whether the store's read differs from the recorded one."""
        edited = {probe.function for probe in edited_probes() if probe.path == "reference/store.py"}
        return bool(edited & {"read", "serve"})

    def __iter__(self) -> Iterator[Record]:
        if self.is_loop_edited():
            note_loop(splits_runs=True)
        return super().__iter__()


def broker_serves(scene: Scene) -> None:
    """Prove that a broker answers a read with its own records, within the offsets asked for."""
    start, at, most = (any_integer(each) for each in ("start", "offset", "budget"))
    count, replicas = scene.pick("its records", *SERVED_COUNTS), scene.brokers("replica")
    records = _FewRecords(Record(None, b"", offset=start + place) for place in range(count))
    copies = Map({replicas[0]: Log(start, records)} if scene.may("it has a copy") else {})
    reply = scene.rules.serve(copies, replicas, replicas[0], at, most)
    for each in reply.records if isinstance(reply, Records) else ():
        scene.require(any(each is one for one in records))
        scene.require(ascending(at, cast("int", each.offset), at + most - 1))


def _any_reader(
    ranges: Mapping[RangeId, Range], listed: list[Listed], fields: Iterable[str]
) -> Frontend:
    """Return a frontend that lists these ranges and segments; `fields` hold arbitrary integers."""
    known: Any = {
        name: Map({each: any_integer(f"{name} of {each.seq}") for each in ranges})
        for name in fields
    }
    # A reader needs no brokers. Every key hashes to the range's start, so no record is filtered
    # out.
    options = Options((), position_fun=lambda *_: WHOLE.key_start)
    return Frontend(options, view_with(listed, ranges), **known)


def _claim_read(scene: Scene, front: Frontend, call: str, *asked: object, has_record: bool) -> None:
    """Make the read `call`, and claim that it asks only for servable records and invents none.

    The first store that it asks answers with one record if `has_record`, and all others with `eof`.
    """
    metadata, given = metadata_of(front.view, TOPIC), list[Record]()

    def serve(_broker: Broker, segment_id: SegmentId, at: Offset, most: Count) -> ReadReply:
        """Claim that the abstract log allows this read; only the first may get a record."""
        own = [each.seq for each in metadata.segments if each.range_id == segment_id.range_id]
        horizon = Horizon(max(own), front.durable.get(segment_id.range_id, 0))
        it = abstract_log.entry_in(metadata, segment_id)
        is_step = all_of(it.is_listed, abstract_log.may_serve(horizon, it, at + most))
        part = invariant.each_step_is_one_of_the_abstract_log
        scene.conclude(part, implies(ascending(1, most), is_step))
        if given or not has_record:
            return Eof()
        given.append(Record(None, b"", offset=at))
        return Records((given[0],))

    records = getattr(getattr(scene.rules, call)(front, RANGE, *asked, serve), "records", ())
    scene.has_effect = bool(records if has_record else scene.claims)
    scene.require(all(any(each is one for one in given) for each in records))


def offset_is_read(scene: Scene) -> None:
    """Prove the step in which a frontend reads a range of several segments, at any offset."""
    listed = scene.assume_in_order(scene.entries("view"))
    fields = [each for each in MARKS if scene.may(f"it has {each}")]
    front, asked = _any_reader({RANGE: WHOLE}, listed, fields), ("offset", "budget")
    _claim_read(scene, front, "read", *map(any_integer, asked), has_record=True)


def page_is_read(scene: Scene, call: str) -> None:
    """Prove the step in which a frontend serves a range and its ancestor, each with one segment.

    Either no store has a record, or one record fills the page.
    """
    has_head = scene.may("it has an active segment")
    ranges = {OTHER: replace(WHOLE, state=State.SEALED), RANGE: replace(WHOLE, parents=(OTHER,))}
    # The number counts sealed segments: the range's one segment is either sealed or active.
    own = scene.assume_in_order(scene.listing("view", RANGE, 1 - has_head, has_head=has_head))
    older = scene.assume_in_order(scene.listing("ancestor", OTHER, 1, has_head=False))
    front = _any_reader(ranges, own + older, MARKS)
    if call == "read_history":
        return _claim_read(scene, front, call, has_record=False)
    at, is_full = any_integer("offset"), scene.may("one record fills the page")
    # The source 0 is the ancestor, and 1 is the range itself.
    cursor = scene.pick("its cursor", START, Cursor(0, at), Cursor(1, at))
    budget = 1 if is_full else any_integer("budget")
    return _claim_read(scene, front, call, cursor, budget, has_record=is_full)


STEPS: Mapping[str, Step] = {
    "a page is read": partial(page_is_read, call="read_consume"),
    "a page of a history is read": partial(page_is_read, call="stream_history"),
    "a history is read": partial(page_is_read, call="read_history"),
    "an offset is read": offset_is_read,
    "a recovery decides": recovery_decides,
    "a broker serves a read": broker_serves,
}
