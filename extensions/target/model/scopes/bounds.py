"""The description of a scope of the target: a small cluster, and what may happen in it.

An exhaustive search ends only if the number of states is finite, so a scope lists every request,
tick and fault. For example, with the requests `p1 asks f1 to produce a` and the fault `b1 dies`,
the search tries the death of b1 at every point of that produce.

The class is plain data, as the table `network` of a scope in `scopes.toml` gives it. `scope_lines`
parses the lines in it.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class Bounds:
    """A cluster with one topic `t`, a run that prepares it, and what the search may add to that."""

    brokers: int = 3
    replicas: int = 3
    frontends: int = 1
    coordinators: int = 0
    vnodes: int = 1
    """Only v1 has joined at first. When v2 joins, it takes over the topic."""
    segment_max_bytes: int = 1 << 20
    retention_max_bytes: int | None = None
    patience: int = 2
    timeout: int = 8

    first: tuple[str, ...] = ()
    """The run that builds the initial state. After each line, all messages arrive in order."""
    requests: tuple[str, ...] = ()
    """A client makes each of its requests at any time after the answer to the one before."""
    ticks: tuple[str, ...] = ()
    """Each fires at any time after the earlier ones of its node."""
    faults: tuple[str, ...] = ()
    """Each can happen once, at any time."""
    most_faults: int = 1
    lost: tuple[str, ...] = ()
    """The messages that never arrive. Any other arrives at any time, or never."""
    repeats: bool = False
    """Whether each message can arrive any number of times."""
    must_succeed: bool = False
    """Whether each request has to succeed in each run in which all messages arrive."""
    goals: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """For each goal, the conditions that some state has to meet all at once."""

    most_segments: int | tuple[int, ...] | None = None
    """How many segments a range may ever get: one number for all, or one each for r0, r1 and on."""
    most_moves: int = 0
    """How often, in all, a replica of the listed segments may have been replaced."""
    most_states: int | None = None
    """After so many states, a search gives up."""
    service_samples: int = 0
    """From how many of its states liveness is checked, by ending the faults there."""

    newcomers: int = 0
    """How many further brokers run, and wait for an operator to add them."""
    grace: int = 0
    """The grace period. A scope has few ticks, so by default a suspicion counts at once."""
    racks: tuple[str, ...] = ()
    """The rack of each of the first brokers. With racks, each segment is spread over them."""
    min_domains: int | None = None
    """Makes the policy hard: how many racks a segment has to span."""
    segment_max_age_ms: int | None = None
    retention_max_age_ms: int | None = None
    """Time passes only in `first`, so only what is there by then can be too old."""
    healing_window: int = 4
    healing_patience: int = 4

    client_retries: int = 0
    """How many further requests the client may send for each line of `requests`."""
    client_timeouts: int = 0
    """How often, in all, a client stops waiting. Its request may go on, or its reply be lost."""
    client_restarts: int = 0
    """How often, in all, a client crashes while it waits."""

    @property
    def is_lossy(self) -> bool:
        """Whether this is a lossy-network scope, in which any message may be lost or repeated.

        The covering search checks such a scope. No link has to be cut (listed in `lost`) to keep
        the search small. Its messages and ticks can repeat without end, so it needs `most_segments`
        to stay finite. No other scope has that bound, and so setting it is how a scope chooses this
        kind of search. The scope must then set `repeats` too.
        """
        return self.most_segments is not None

    def segments_for(self, range_number: int) -> int:
        """Return how many segments a range may get, in a scope that sets `most_segments`."""
        if isinstance(self.most_segments, int):
            return self.most_segments
        by_range = dict(enumerate(self.most_segments or ()))
        return by_range.get(range_number, 0)  # A range beyond the list gets no segment.


class LineError(ValueError):
    """A line of a scope is not understood, or cannot happen."""

    def __init__(self, line: str, reason: str) -> None:
        super().__init__(f"{line!r} {reason}")
        self.line = line
