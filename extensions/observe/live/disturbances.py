"""Decides whether the clients noticed a fault, by comparing its calls with those of quiet times.

A *disturbance* is a failed call or a stalled write. A slow read is none, since it may only have a
large page. A broker that throttles one call in 40 has disturbances during any fault, even one whose
command is `true`. So they must stand out in two ways:

- Their share must be too high for chance, by Fisher's exact test. For example, 1 failure in 25
  calls is nothing special beside 5 in 200, but 20 in 25 are.
- Calls are not independent, since one hiccup hits all clients. So there must also be over twice as
  many as in the worst quiet stretch of the same length.

A node's *quiet* times are those before the first fault, and from its recovery to the next fault.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from math import exp, inf, lgamma
from statistics import median
from typing import NamedTuple

from malachi_model.extensions.observe.live.timeline import FaultSpan

RECOVERY_CALLS = 10
"""A node has recovered from a fault once this many calls in a row have succeeded."""
SETTLING = 0.5
"""Recovery takes at least this share of the fault's duration, or of the gap after it if shorter.

A node that comes back may serve for a moment, and then start an election.
"""
AFTERMATH = 1.0
"""The seconds for which a one-time action counts as lasting after its command has ended."""
SHORTEST_STALL, SLOWDOWN = 0.25, 5
"""A stalled call waits at least these seconds, and this many times as long as is usual."""
CHANCE = 0.01
"""How likely independent errors may be to confirm a fault that does nothing, in a whole run."""
BURST_FACTOR = 2


class Call(NamedTuple):
    """A finished call, with its times in seconds."""

    began: float
    ended: float
    is_ok: bool
    is_write: bool

    @property
    def seconds(self) -> float:
        """How long the call took."""
        return self.ended - self.began


class Sample(NamedTuple):
    """How often one kind of disturbance occurred during a fault, and in quiet times."""

    calls: int
    disturbed: int
    quiet_calls: int
    quiet_disturbed: Sequence[float]
    """When each disturbed call of the quiet times began."""


def effect_ends(fault: FaultSpan, next_began: float) -> float:
    """Return until when a disturbance belongs to a fault. What `undo` causes does not."""
    if fault.undo_began is None:
        return min(fault.ended + AFTERMATH, next_began)
    return fault.undo_began


class NodeCalls:
    """The calls that the workload made at one node."""

    def __init__(self, calls: Iterable[Call], faults: Sequence[FaultSpan]) -> None:
        self._calls = sorted(calls)
        self._met_healthy: set[FaultSpan] = set()
        """The faults that began when the node had recovered from all earlier ones."""
        quiet: list[Call] = []
        for previous, fault in zip([None, *faults], [*faults, None], strict=True):
            until = fault.began if fault else inf
            since = self._recovery(previous, until) if previous else 0
            quiet += [call for call in self._between(since, until) if call.ended < until]
            if fault and since < until:
                self._met_healthy.add(fault)
        writes = [call for call in quiet if call.is_write]
        usual = median([call.seconds for call in writes if call.is_ok] or [0])
        self._stall = max(SHORTEST_STALL, SLOWDOWN * usual)
        self._quiet_calls = len(quiet)
        self._quiet_writes = len(writes)
        self._quiet_failures = [call.began for call in quiet if not call.is_ok]
        self._quiet_stalls = [call for call in writes if call.seconds >= self._stall]

    def _index_at(self, seconds: float) -> int:
        """Return the index of the first call that began at or after a time."""
        return bisect_left(self._calls, seconds, key=lambda call: call.began)

    def _between(self, since: float, until: float) -> list[Call]:
        """Return the calls that began in a span of time."""
        return self._calls[self._index_at(since) : self._index_at(until)]

    def _recovery(self, fault: FaultSpan, until: float) -> float:
        """Return when the node recovered from a fault, or `until` if it had not by then."""
        settled = fault.ended + SETTLING * min(fault.ended - fault.began, until - fault.ended)
        in_a_row = 0
        for call in self._between(fault.ended, until):
            in_a_row = in_a_row + 1 if call.is_ok else 0
            if in_a_row >= RECOVERY_CALLS and call.began >= settled and call.ended < until:
                return call.ended
        return until

    def served_before(self, fault: FaultSpan) -> bool:
        """Return whether the node worked when a fault began. If not, it can prove nothing."""
        if fault not in self._met_healthy:
            return False
        # The latest call that had ended decides, unless a later write was already stalled.
        for index in reversed(range(self._index_at(fault.began))):
            call = self._calls[index]
            if call.ended < fault.began:
                return call.is_ok
            if call.is_write and fault.began - call.began >= self._stall:
                break
        return False

    def is_disturbed(self, fault: FaultSpan, until: float) -> bool:
        """Return whether the node worked before a fault, and then failed or stalled any call."""
        stall = max(self._stall, (fault.ended - fault.began) / 2)
        return self.served_before(fault) and any(
            not call.is_ok or call.seconds >= stall
            for call in self._between(fault.began - self._stall, until)
            if call.ended >= fault.began
        )

    def failures(self, since: float, until: float) -> Sample:
        """Count the calls that began and failed within a span of time."""
        calls = self._between(since, until)
        failed = sum(not call.is_ok and call.ended < until for call in calls)
        return Sample(len(calls), failed, self._quiet_calls, self._quiet_failures)

    def stalls(self, since: float, until: float) -> Sample:
        """Count the writes that began within a span of time, and waited for half of it."""
        stall = max(self._stall, (until - since) / 2)
        calls = [call for call in self._between(since, until - stall) if call.is_write]
        stalled = sum(call.seconds >= stall for call in calls)
        # A quiet call that is half as slow shows the same trouble, and only misses the threshold.
        quiet = [call.began for call in self._quiet_stalls if call.seconds >= stall / 2]
        return Sample(len(calls), stalled, self._quiet_writes, quiet)


def is_noticed(fault: FaultSpan, until: float, nodes: Sequence[NodeCalls], tries: int) -> bool:
    """Return whether a fault, which the run injected `tries` times, stands out this time."""
    healthy = [node for node in nodes if node.served_before(fault)]
    samples = [
        *_alone_and_together([node.failures(fault.began, until) for node in healthy]),
        *_alone_and_together([node.stalls(fault.began, until) for node in healthy]),
    ]
    if fault.in_effect - fault.began > SHORTEST_STALL:
        # If a slow command acts only at its end, no write can wait for half of the whole span.
        samples += _alone_and_together([node.stalls(fault.in_effect, until) for node in healthy])
    # Each comparison is one more opportunity for a coincidence, unless it has no disturbance.
    samples = [sample for sample in samples if sample.disturbed or sample.quiet_disturbed]
    return any(
        _chance_of(sample) <= CHANCE / (tries * len(samples))
        and sample.disturbed > BURST_FACTOR * _worst_burst(sample, until - fault.began)
        for sample in samples
    )


def _alone_and_together(samples: Sequence[Sample]) -> Iterator[Sample]:
    """Yield the sample of each node, and their sum, since a program may choose nodes itself."""
    yield from samples
    if len(samples) > 1:
        yield Sample(
            sum(sample.calls for sample in samples),
            sum(sample.disturbed for sample in samples),
            sum(sample.quiet_calls for sample in samples),
            sorted(began for sample in samples for began in sample.quiet_disturbed),
        )


def _chance_of(sample: Sample) -> float:
    """Return how likely so many disturbances fall into the fault, if they hit calls at random."""
    # This is the upper tail of the hypergeometric distribution.
    total = sample.disturbed + len(sample.quiet_disturbed)
    all_ways = _log_choose(sample.calls + sample.quiet_calls, total)
    return sum(
        exp(
            _log_choose(sample.calls, hit) + _log_choose(sample.quiet_calls, total - hit) - all_ways
        )
        for hit in range(sample.disturbed, min(total, sample.calls) + 1)
    )


def _log_choose(n: int, k: int) -> float:
    """Return the logarithm of the binomial coefficient, which itself would overflow a float."""
    return lgamma(n + 1) - lgamma(k + 1) - lgamma(n - k + 1)


def _worst_burst(sample: Sample, seconds: float) -> int:
    """Return the most disturbances that the quiet times have within so many seconds."""
    times = sample.quiet_disturbed
    return max(
        (bisect_right(times, began + seconds) - at for at, began in enumerate(times)), default=0
    )
