"""A script: the settings of a small cluster, and the acts that happen in it."""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from malachi_model.checker.model.malachi.cluster.state import (
    BITS,
    RECORD_SIZE,
    Setup,
    alternating_rank,
    position_of,
    racks_named,
    rank_of,
)
from malachi_model.checker.rules.rules import WINDOW
from malachi_model.checker.rules.todays_rules import CALLERS
from malachi_model.reference import hashing
from malachi_model.reference.frontend import DEFAULT_SEGMENT_MAX_BYTES, Options, RankFun
from malachi_model.reference.releases import NAMED, Release
from malachi_model.spec.vocabulary import Broker, ByteSize, Millis, VnodeId

UNRELIABLE = (
    *("batches", "followers", "fences", "commands", "replies", "vnodes", "recoveries", "reads"),
    *("stray answers", "late commands", "duplicates"),
)
"""The kinds of faults that can hit a message."""
IN_OPEN = tuple(each for each in UNRELIABLE if each != "stray answers")
"""The kinds of faults that `kinds=all` gives an open search (one without a fixed script).

`stray answers` is left out, since no caller in Malachi passes such answers to the coordinator.
"""
FIRST_KINDS = (
    *("produce", "roll", "reshape", "refresh", "recover", "restart", "wait", "read", "expire"),
    *("stop", "failover", "heal", "move", "membership", "commit", "topic"),
)
"""The order of the kinds of acts, on which the run of each seed depends.

A new kind need not be listed: see `scripts.kinds_of_acts`.
"""
RANKS: Mapping[str, RankFun] = {
    "first": rank_of,
    "alternating": alternating_rank,
    "hashed": hashing.rank_of,
}
"""How brokers are ranked for a new segment, for each choice of `leaders`."""
CHOICES = {
    "callers": CALLERS,
    "leaders": tuple(RANKS),
    "messages": ("joined", "apart"),
}
"""The settings of a script that take one of a few words, each with the allowed words."""
NUMBERS = {"window": WINDOW, "tick": 0, "bits": BITS, "domains": 0}
"""The settings of a script that a report names only if they differ from these defaults."""
PAGES_OF_A_RUN = 400
"""How many pages a consumer may need in a random run, which has more records than a script."""
RING = ((VnodeId("v1"), 1 << 31), (VnodeId("v2"), 1))
"""The hash ring. The topic `u` is on v1; `t` hashes above both tokens, and wraps round to v2."""


@dataclass(frozen=True, slots=True)
class Script:
    """A script: what clients, operators and timers do, and the settings of the cluster."""

    first: tuple[str, ...] = ()
    together: tuple[tuple[str, ...], ...] = ()
    """Lists of acts that run concurrently: their messages interleave in every order."""
    last: tuple[str, ...] = ("the audit",)
    unreliable: tuple[str, ...] = ()
    """The kinds of faults, from `UNRELIABLE`, that may hit the acts in `together`."""
    brokers: int = 1
    replicas: int = 1
    roll_at: int = 0
    """The number of records from one frontend that fill a segment; 0 turns off rolling by size."""
    vnodes: int = 1
    racks: str = ""
    """The rack of each broker, as `a a b`. The replicas of a segment then need different racks."""
    is_hard: bool = True
    """Whether a segment is refused if its replicas cannot have different racks."""
    frontends: int = 2
    acts: int = 0
    """How many acts the search may choose freely after the fixed ones in `first`.

    They may begin at any time. If this is not 0, the script is called open.
    """
    anytime: tuple[str, ...] = ()
    """The kinds of acts that the search may choose; empty for all."""
    callers: str = "documented"
    """Which code calls the frontends: `documented` as specified, or `today` as in Malachi.

    `today` is the newest release, and a version such as `v0.28.3` names any. A release includes
    Malachi's fixes and its redirects to the leader: see `leading`.
    """
    leaders: str = "first"
    """A new segment's primary: the lowest broker, or with `alternating` b1 and b2 in turn.

    With `hashed`, Malachi's hash chooses the primary and the followers.
    """
    messages: str = "joined"
    """With `apart`, each message to a follower and each order to a broker is a step of its own."""
    steps: tuple[str, ...] = ()
    """One run, with each act and message in its place: see `ordered`. It replaces other acts."""
    window: int = WINDOW
    """For how many milliseconds a frontend waits for the answer to a fence."""
    tick: int = 0
    """The milliseconds between two calls of a frontend's timer while things settle; 0: a window."""
    bits: int = BITS
    """The size of a topic's keyspace in bits."""
    domains: int = 0
    """On how many of the `racks` a segment has to be; 0 for as many as it has replicas."""
    demands: str = ""
    """A further invariant that the run of `steps` has to keep, whatever known bug it meets."""

    @property
    def release(self) -> Release | None:
        """The release of Malachi that `callers` names; None for the documented callers."""
        return NAMED.get(self.callers)

    @property
    def is_open(self) -> bool:
        """Whether runs end in the audit of the open search, and may meet any known bug."""
        return bool(self.acts or self.steps)

    @property
    def broker_names(self) -> tuple[Broker, ...]:
        """The names of the brokers: b1, b2 and so on."""
        return tuple(Broker(f"b{number}") for number in range(1, self.brokers + 1))

    @property
    def setup(self) -> Setup:
        """The settings of the cluster that the script runs in."""
        options = Options(
            brokers=self.broker_names,
            replication_factor=self.replicas,
            segment_max_bytes=ByteSize(self.roll_at * RECORD_SIZE or DEFAULT_SEGMENT_MAX_BYTES),
            spread_by="rack" if self.racks else None,
            broker_attributes=racks_named(self.racks),
            min_domains=(self.domains or self.replicas) if self.racks else None,
            placement_policy="hard" if self.is_hard else "soft",
            position_fun=position_of,
            rank_fun=RANKS[self.leaders],
        )
        setup = Setup(
            frontends=tuple(f"f{number}" for number in range(1, self.frontends + 1)),
            options=options,
            ring=RING[-self.vnodes :],
            unreliable=frozenset(self.unreliable),
            window=Millis(self.window),
            tick=Millis(self.tick) or None,
            bits=self.bits,
            is_today=self.release is not None,
            has_instant_delivery=self.messages == "joined",
        )
        return replace(setup, most_pages=PAGES_OF_A_RUN) if self.steps else setup

    def in_words(self, faults: int) -> Mapping[str, str]:
        """Describe the script's settings and limits, such as its faults, for the search report."""
        size = f"at {self.roll_at} record{'' if self.roll_at == 1 else 's'}"
        together = " | ".join(map("; ".join, self.together)) or "none"
        written = {"together": together, "last": "; ".join(self.last) or "none"}
        chosen = {"acts": f"at most {self.acts}, of {', '.join(self.anytime) or 'any kind'}"}
        acts = {"first": "; ".join(self.first) or "none", **(chosen if self.acts else written)}
        return {
            **({"steps": "; ".join(self.steps)} if self.steps else acts),
            "replicas": f"{self.replicas}, on {', '.join(self.broker_names)}",
            "size roll": size if self.roll_at else "none",
            "faults": f"at most {faults}, of {', '.join(self.unreliable)}" if faults else "none",
            **{name: word for name in CHOICES if (word := getattr(self, name)) != CHOICES[name][0]},
            **{name: str(it) for name in NUMBERS if (it := getattr(self, name)) != NUMBERS[name]},
        }


@dataclass(frozen=True, slots=True)
class ScriptSettings:
    """The settings of a scope of the cluster."""

    script: Script
    faults: int = 0
    """The total number of faults that may happen."""
    is_sure: bool = False
    """Whether consumers are served only what a majority holds (RDG-37)."""
