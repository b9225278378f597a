"""`ClusterMachine`: a state machine for Hypothesis that drives a `Cluster`."""

import sys
from collections.abc import Sequence
from contextlib import suppress
from functools import cached_property

try:
    from hypothesis import strategies
    from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule
except ModuleNotFoundError as error:
    raise ModuleNotFoundError(
        "ClusterMachine needs Hypothesis: pip install 'malachi-model[hypothesis]'", name=error.name
    ) from None

from malachi_model.checker.library.requests import RequestError
from malachi_model.extensions.target.library.cluster import Cluster
from malachi_model.reference.target.messages import Produce
from malachi_model.spec.vocabulary import Record, TopicName

KEYS = strategies.sampled_from([None, b"a", b"b", b"c"])
PICKS = strategies.integers(0, 11)
"""Picks one of several options, by the remainder."""


class ClusterMachine(RuleBasedStateMachine):
    """A Hypothesis state machine that makes requests and injects faults into a `Cluster`.

    It injects only faults that the target protocol is designed to survive, and checks the
    protocol's invariants after each step. Subclass it to add rules and invariants, or override
    `make_cluster`. Run `YourMachine.TestCase` as a test.
    """

    topic = "t"
    acknowledged: list[Record]
    """The records that were acknowledged to producers, oldest first. Each has a unique value."""

    def __init__(self) -> None:
        super().__init__()
        self.acknowledged = []
        self._seed = 0
        self._values = 0
        self._unhealed: set[str] = set()
        """The brokers that have lost data since healing last finished."""

    def make_cluster(self, seed: int) -> Cluster:
        """Return the cluster for one test case."""
        return Cluster(brokers=4, seed=seed, segment_max_bytes=100, check_invariants=True)

    @cached_property
    def cluster(self) -> Cluster:
        """The cluster, which already has the test's topic.

        It is formed when a rule first uses it. If one of your `@initialize` rules uses the cluster
        before `form_cluster` has run, the cluster gets the seed 0.
        """
        cluster = self.make_cluster(self._seed)
        cluster.create_topic(self.topic)
        return cluster

    @initialize(seed=strategies.integers(0, 2**16))
    def form_cluster(self, seed: int) -> None:
        """Choose the seed with which the cluster is formed."""
        self._seed = seed

    @rule(key=KEYS)
    def produce(self, key: bytes | None) -> None:
        """Produce a record, and wait for the answer."""
        record = self._next_record(key)
        with suppress(RequestError):
            self.cluster.produce(self.topic, record.value, key=key)
            self.acknowledged.append(record)

    @rule(key=KEYS, messages=strategies.integers(1, 8))
    def begin_to_produce(self, key: bytes | None, messages: int) -> None:
        """Send a record, and deliver only some messages, so that the next rule races with it."""
        self.cluster.submit(Produce(TopicName(self.topic), (self._next_record(key),)))
        for _ in range(messages):
            if self.cluster.in_flight:
                self.cluster.deliver()

    @precondition(lambda self: self.cluster.in_flight)
    @rule(pick=PICKS, is_lost=strategies.booleans())
    def lose_or_repeat(self, pick: int, is_lost: bool) -> None:
        """Lose a message, or deliver it and keep a duplicate."""
        message = _picked(self.cluster.in_flight, pick)
        if is_lost:
            self.cluster.drop(message)
        else:
            self.cluster.deliver(message, repeat=True)

    @rule()
    def consume(self) -> None:
        """Read the topic. The cluster's invariants check each page."""
        with suppress(RequestError):
            self.cluster.consume(self.topic)

    @rule()
    def roll(self) -> None:
        """Seal the topic's active segments."""
        with suppress(RequestError):
            self.cluster.roll(self.topic)

    @rule(pick=PICKS, is_split=strategies.booleans())
    def split_or_merge(self, pick: int, is_split: bool) -> None:
        """Split a range, or try to merge it with the next."""
        with suppress(RequestError):
            ranges = self.cluster.ranges(self.topic)
            if is_split:
                self.cluster.split(_picked(ranges, pick))
            else:
                self.cluster.merge(_picked(ranges, pick), _picked(ranges, pick + 1))

    @rule(pick=PICKS)
    def stop_or_start(self, pick: int) -> None:
        """Stop a broker or a frontend, or start it again."""
        node = _picked([*self.cluster.brokers, *self.cluster.frontends], pick)
        (self.cluster.start if node in self.cluster.stopped else self.cluster.stop)(node)

    @precondition(lambda self: not self._unhealed)
    @rule(pick=PICKS, is_whole_disk=strategies.booleans())
    def lose_data(self, pick: int, is_whole_disk: bool) -> None:
        """Let one broker lose its disk or its copies, if the replicas can survive that."""
        broker, segments = _picked(self.cluster.brokers, pick), self.cluster.segments(self.topic)
        if not segments or segments[0].majority == len(segments[0].replicas):
            return
        self._unhealed.add(broker)
        if is_whole_disk or broker in self.cluster.stopped:
            self.cluster.lose_disk(broker)
        else:
            with suppress(ValueError):  # it has no copy
                self.cluster.damage(broker, self.topic)

    @rule()
    def settle(self) -> None:
        """Let failover and healing do what they can."""
        self.cluster.settle()
        if not self.cluster.stopped:
            self._unhealed.clear()

    def teardown(self) -> None:
        """Start all nodes, and check that each topic is readable and that no anomaly occurred."""
        if "cluster" not in vars(self) or sys.exception() is not None:
            return
        self.cluster.partition()
        for node in sorted(self.cluster.stopped):
            self.cluster.start(node)
        self.cluster.settle()
        self.cluster.consume(self.topic)
        verdict = self.cluster.judge()
        assert verdict.outcome != "failed", verdict.report
        assert not verdict.unread, verdict.report

    def _next_record(self, key: bytes | None) -> Record:
        self._values += 1
        return Record(key, b"%d" % self._values)


def _picked[Option](options: Sequence[Option], pick: int) -> Option:
    return options[pick % len(options)]
