"""Chooses the names that the machine's brokers and keys have on the wire.

The machine stands in for both hashes: b1 is each segment's primary, and the key `3` has the
position 3. So its faults aim at b1. A real frontend hashes for itself, and under plain names a
fault would miss the primary. So b1 is sent under a name that this frontend's hash does rank first.

No names do that for all segments. The others are *misplaced*, which `rules` and `search` allow for.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import takewhile

from malachi_model.checker.calls.wire_values import codec_of
from malachi_model.checker.conform.frontend.checking.oracles import KEY, ask_position, ask_ranking
from malachi_model.checker.conform.searching.process import FrontendError, Process, malformed
from malachi_model.checker.json_codecs.terms import MalformedError, Term
from malachi_model.checker.json_codecs.wire_codecs import Codec
from malachi_model.checker.support.verdicts import Untested
from malachi_model.reference import hashing, placing
from malachi_model.reference.frontend import Options
from malachi_model.reference.machine.state import KEYS, KEYSPACE_BITS, ROOT, TOPIC, position_of
from malachi_model.spec import vocabulary as words
from malachi_model.spec.vocabulary import Broker, RangeId, SegmentId

FOR_PHASH2 = tuple(map(Broker, ("b1-a0124d714", "b2-2268", "b3-115079", "b4-9ae6a3868")))
"""Erlang's hash ranks these in this order for s0 to s3 of r0, s0 and s1 of r1 to r3, and s0 of r4
to r6. To find so good a set takes far more candidates than a check has time for."""
CANDIDATES = tuple(Broker(f"node-{number}") for number in range(1_000))
KEY_CANDIDATES = tuple(bytes([code]) for code in (*range(ord("a"), 256), *range(ord("a"))))
"""They have one byte, as the machine's keys do, so that a segment is full just as soon."""
VALUE_START = b"r"
"""The first byte of the machine's values, such as rec-1."""
VALUE: Codec[bytes] = codec_of(bytes)


def first_segments(start: int) -> list[SegmentId]:
    """Return the segments that a budget is likeliest to open, given its first offset."""
    skipped = start + 1 if start else 0
    places = ((0, 0), (0, 1), (1, 0), (2, 0), (0, 2), (3, 0), (1, 1), (2, 1), (0, 3))
    return [
        segment_at(number, seq + (skipped if number == ROOT.seq else 0)) for number, seq in places
    ]


def segment_at(range_number: int, seq: int) -> SegmentId:
    """Return the id of a segment of the machine's topic."""
    return SegmentId(RangeId(TOPIC, words.Sequence(range_number)), words.Sequence(seq))


class Names:
    """The names for one size of cluster."""

    def __init__(
        self, process: Process, options: Options, start: int, *, has_keyless: bool
    ) -> None:
        self._process, self._options = process, options
        self._orders: dict[SegmentId, tuple[Broker, ...]] = {}
        self._brokers = self._choose_brokers(first_segments(start))
        self._keys = self._choose_keys(has_keyless=has_keyless)
        self._brokers_back = {theirs: ours for ours, theirs in self._brokers.items()}
        self._keys_back = {theirs: ours for ours, theirs in self._keys.items()}

    def to_wire(self, term: Term) -> Term:
        """Return a term with the names of the wire."""
        return _renamed(term, self._brokers, self._keys)

    def from_wire(self, term: Term) -> Term:
        """Return a term with the machine's names."""
        return _renamed(term, self._brokers_back, self._keys_back)

    def in_words(self, text: str) -> str:
        """Return a text about the wire with the machine's names of brokers."""
        for theirs in sorted(self._brokers_back, key=len, reverse=True):
            text = text.replace(theirs, self._brokers_back[theirs])
        return text

    def order(self, segment_id: SegmentId) -> tuple[Broker, ...]:
        """Return the machine's brokers as the frontend's hash ranks them for a segment."""
        if segment_id not in self._orders:
            ranked = self._ranking(segment_id, tuple(self._brokers.values()))
            self._orders[segment_id] = tuple(self._brokers_back[it] for it in ranked)
        return self._orders[segment_id]

    def rank_of(self, segment_id: SegmentId, broker: Broker) -> int:
        """Stand in for the frontend's hash in the reference."""
        return -self.order(segment_id).index(broker)

    def with_own_hash(self, options: Options) -> Options:
        """Return options with which our frontend hashes the wire's names as the user's does."""
        return replace(
            options,
            rank_fun=lambda segment_id, broker: self.rank_of(
                segment_id, self._brokers_back[broker]
            ),
            position_fun=self._position,
        )

    def intended(self, segment_id: SegmentId) -> tuple[Broker, ...]:
        """Return the brokers as the machine ranks them for a segment."""
        return placing.ranking(segment_id, self._options.brokers, self._options.rank_fun)

    def is_misplaced(self, segment_id: SegmentId) -> bool:
        """Return whether a segment's primary, or its successor, is not the machine's."""
        return self.order(segment_id)[:2] != self.intended(segment_id)[:2]

    def _choose_brokers(self, segments: Sequence[SegmentId]) -> dict[Broker, Broker]:
        """Return names that the hash ranks as intended, for the most of the first segments."""

        def matched(names: Mapping[Broker, Broker]) -> int:
            def fits(segment_id: SegmentId) -> bool:
                wanted = tuple(names[it] for it in self.intended(segment_id))
                return self._ranking(segment_id, tuple(names.values())) == wanted

            return len([*takewhile(fits, segments)])

        brokers = self._options.brokers
        known = dict(zip(brokers, (*FOR_PHASH2, *CANDIDATES), strict=False))
        if matched(known) == len(segments):
            return known
        # These fit the first segment, even if the hash ranks a broker by which others there are.
        ranked = self._ranking(segments[0], tuple(known.values()))
        plain = dict(sorted(zip(self.intended(segments[0]), ranked, strict=True)))
        return max((plain, *self._nearest_names(segments)), key=matched)

    def _nearest_names(self, segments: Sequence[SegmentId]) -> Iterator[dict[Broker, Broker]]:
        """For each number of segments, yield the candidates that rank closest to each broker."""
        brokers = self._options.brokers
        errors = {broker: dict.fromkeys(CANDIDATES, 0.0) for broker in brokers}
        for segment_id in segments:
            ranked = self._ranking(segment_id, CANDIDATES)
            for place, broker in enumerate(self.intended(segment_id)):
                middle = (place + 0.5) / len(brokers)
                for at, name in enumerate(ranked):
                    errors[broker][name] += (at / len(ranked) - middle) ** 4
            names = {it: min(CANDIDATES, key=errors[it].__getitem__) for it in brokers}
            if len({*names.values()}) == len(brokers):
                yield names

    def _choose_keys(self, *, has_keyless: bool) -> dict[bytes | None, bytes | None]:
        """Return keys with the machine's positions. One is no key, if the budget has such a one."""
        size = 1 << KEYSPACE_BITS
        chosen: dict[bytes | None, bytes | None] = {}
        for candidate in (*[None] * has_keyless, *KEY_CANDIDATES):
            position = self._position(candidate, size)
            fitting = [it for it in KEYS if it not in chosen and position_of(it, size) == position]
            if fitting:
                chosen[fitting[-1] if candidate is None else fitting[0]] = candidate
            if len(chosen) == len(KEYS):
                return chosen
        reason = f"no key of one byte has some of the {size} positions of a small topic"
        raise FrontendError(Untested("position", reason))

    def _ranking(self, segment_id: SegmentId, names: tuple[Broker, ...]) -> tuple[Broker, ...]:
        if self._process.welcome.capabilities.placement == "phash2":
            return placing.ranking(segment_id, names)
        try:
            return ask_ranking(self._process.ask_hash, segment_id, names)
        except MalformedError as error:
            raise malformed("rank", error) from None

    def _position(self, key: bytes | None, size: int) -> words.Position:
        if self._process.welcome.capabilities.position == "phash2":
            return hashing.position_of(key, size)
        try:
            return ask_position(self._process.ask_hash, key, size)
        except MalformedError as error:
            raise malformed("position", error) from None


def _renamed(
    term: Term, brokers: Mapping[Broker, Broker], keys: Mapping[bytes | None, bytes | None]
) -> Term:
    if isinstance(term, str):
        return brokers.get(Broker(term), term)
    if isinstance(term, list):
        return [_renamed(it, brokers, keys) for it in term]
    if not isinstance(term, dict):
        return term
    if "key" in term:  # a record
        # The frontend's hash decides which key is left out. If a record gains or loses its key
        # that way, its value makes up for that byte, so that it fills a segment just as soon.
        key, value = KEY.decode(term["key"], "key"), VALUE.decode(term.get("value"), "value")
        renamed = keys.get(key, key)
        if key and not renamed:
            value = VALUE_START + value
        elif renamed and not key:
            value = value.removeprefix(VALUE_START)
        return {**term, "key": KEY.encode(renamed), "value": VALUE.encode(value)}
    return {name: _renamed(it, brokers, keys) for name, it in term.items()}
