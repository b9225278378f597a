"""Asks an implementation for its own hashing and placement, and trusts the answers.

Languages hash differently. An adapter that declares an oracle is asked for the position of each key
and for its ranking of brokers for each segment, and the reference runs on these answers.

For example, the reference needs the position of the key `a` to predict a produce. The harness first
sends the adapter the call `position`, and then expects the record in the range that owns the
answer.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

from malachi_model.checker.calls.environment import Backend
from malachi_model.checker.calls.wire_values import codec_of
from malachi_model.checker.conform.frontend.checking import behaviours
from malachi_model.checker.conform.transport.messages import Capabilities
from malachi_model.checker.conform.transport.reported_state import BLANK
from malachi_model.checker.json_codecs.terms import MalformedError, Term
from malachi_model.checker.json_codecs.wire_codecs import Codec, Memoized
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.vocabulary import Broker, Position, SegmentId

Question = tuple[bytes | None, int] | SegmentId
"""Something that the adapter is asked to compute with its own hash.

A key and a keyspace size ask for the key's position. A segment id asks for the order of preference
of the brokers.
"""
Ask = Callable[[str, dict[str, Term]], Term]
"""A function that makes the call `rank` or `position`, and returns its reply."""
SEGMENT, KEY, SIZE = codec_of(SegmentId), codec_of(bytes | None), codec_of(int)
BROKERS: Codec[tuple[Broker, ...]] = codec_of(tuple[Broker, ...])
POSITION: Codec[Position] = codec_of(Position)


def ask_ranking(ask: Ask, segment_id: SegmentId, brokers: tuple[Broker, ...]) -> tuple[Broker, ...]:
    """Return some brokers as an adapter ranks them, the best first. Raises MalformedError."""
    args = {"segment": SEGMENT.encode(segment_id), "brokers": BROKERS.encode(brokers)}
    ranking = BROKERS.decode(ask("rank", args), "reply")
    if sorted(ranking) != sorted(brokers):
        raise MalformedError("`rank` must return exactly the brokers that it was given")
    return ranking


def ask_position(ask: Ask, key: bytes | None, size: int) -> Position:
    """Return a key's position by an adapter's hash. Raises MalformedError."""
    args = {"key": KEY.encode(key), "size": SIZE.encode(size)}
    return POSITION.decode(ask("position", args), "reply")


class UnaskedError(Exception):
    """Raised when the reference needs a hash result that the adapter has not given yet.

    A hash result is a key's position, or the order of brokers for a segment.
    """


class Oracles:
    """Caches an implementation's key positions and broker rankings across runs.

    Each run asks again, so that its messages do not depend on earlier runs. If an answer is
    unchanged, the results computed from it stay cached.
    """

    def __init__(self, capabilities: Capabilities, universe: tuple[Broker, ...]) -> None:
        options = BLANK.options
        if capabilities.position == "oracle":
            options = replace(options, position_fun=self.position_of)
        if capabilities.placement == "oracle":
            options = replace(options, rank_fun=self.rank_of)
        self.blank = BLANK if options is BLANK.options else replace(BLANK, options=options)
        """A reference frontend, not yet opened, that uses the oracles which the adapter has."""
        self.universe = universe
        """All storage brokers on which this run may place a segment."""
        self.ask: Ask | None = None
        """The function that asks the adapter for a hash result; None while it is busy."""
        self._known: dict[Question, Any] = {}
        """The implementation's answers so far: a key's position, or each broker's rank."""
        self._asked: set[Question] = set()
        """The key positions and broker rankings already requested in this run."""
        self._needed: dict[Question, None] = {}
        """The key positions and broker rankings that the current call depends on, in order."""
        self._predictions: Memoized[tuple[behaviours.Behaviour, tuple[Question, ...]]] = Memoized(
            self._predict
        )

    @contextmanager
    def asking(self, ask: Ask) -> Iterator[None]:
        """Let the reference ask the adapter within a block, in which that is idle."""
        self.ask = ask
        try:
            yield
        finally:
            self.ask = None

    def begin_run(self) -> None:
        """Start a new run: each hash result is requested from the adapter again."""
        self._asked.clear()

    def predict(
        self, call: behaviours.CallInput, frontend: Frontend, backend: Backend
    ) -> behaviours.Behaviour:
        """Run a call on the reference, with hash results asked of the adapter instead of `phash2`.

        If the adapter cannot be asked now, its answers from earlier runs are used. Raises
        UnaskedError if one is missing.
        """
        if self.blank is BLANK:  # All adapters with Malachi's hash share one cache.
            return behaviours.predict(call, frontend, backend)
        behaviour, needed = self._predictions(*call, frontend, backend)
        if self.ask is not None and any(self._refresh_answer(question) for question in needed):
            # An answer has changed since this prediction was cached, and the cache is now empty.
            return self.predict(call, frontend, backend)
        return behaviour

    def _predict(self, *parts: Any) -> tuple[behaviours.Behaviour, tuple[Question, ...]]:  # noqa: ANN401 # of a call
        """Run a call on the reference; return its behaviour and the hash results that it needed."""
        self._needed = {}
        found = behaviours.run_on_reference(*parts)
        return found, tuple(self._needed)

    def position_of(self, key: bytes | None, size: int) -> Position:
        """Return a key's position in a keyspace of `size`, by the tested frontend's own hash."""
        found: Position = self._hash_result((key, size))
        return found

    def rank_of(self, segment_id: SegmentId, broker: Broker) -> int:
        """Return a broker's rank for a segment as the adapter orders them; higher is preferred."""
        found: int = self._hash_result(segment_id)[broker]
        return found

    def _hash_result(self, question: Question) -> Any:  # noqa: ANN401 # by the question
        """Return the adapter's result for a hash, and note its use. Raises UnaskedError."""
        self._needed[question] = None
        self._refresh_answer(question)
        if question not in self._known:
            raise UnaskedError
        return self._known[question]

    def _refresh_answer(self, question: Question) -> bool:
        """Ask the adapter once per run and cache its answer; return whether it has changed."""
        if self.ask is None or question in self._asked:
            return False
        if isinstance(question, SegmentId):
            ranking = ask_ranking(self.ask, question, self.universe)
            answer: object = {broker: -index for index, broker in enumerate(ranking)}
        else:
            answer = ask_position(self.ask, *question)
        self._asked.add(question)
        if self._known.setdefault(question, answer) == answer:
            return False
        self._known[question] = answer
        self._predictions.cache_clear()
        return True


OracleAnswers = dict[tuple[Broker, ...], Oracles]
"""What one running adapter has answered, for each set of storage brokers that runs have had."""
