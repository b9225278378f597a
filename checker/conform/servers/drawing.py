"""Draws a random schedule while it plays it.

A run is a few *episodes*, each of which lets a request and a fault meet in one way. Three ideas
make a narrow race likely:

- A run has only one or two workloads and a few kinds of fault (swarm testing), so those meet.
- A fault is aimed. The scheduler stops just before a message that a calm cluster does not send,
  such as a fence or a repair, and the fault hits one end of that message.
- The links can have fixed priorities that change at a few points, as threads have in PCT.

A run depends only on its seed, and on the moves with which `novelty` may let it start.
"""

from collections.abc import Collection, Sequence
from random import Random
from typing import NamedTuple

from malachi_model.checker.conform.servers.playing import PASS_MS, REFRESH_MS, Run
from malachi_model.checker.conform.servers.schedules import (
    CONTROL_PLANE,
    KEYS,
    KINDS,
    MOST_NODES,
    Move,
    Schedule,
    Setup,
)
from malachi_model.checker.conform.servers.vm import Vm

# Each table gives the relative weights of its choices.
WORKLOADS = {
    "roll produce": 10,
    "split produce consume": 8,
    "open append roll": 3,
    "sweep roll produce": 3,
    "produce-ttl sweep roll open": 2,
    "purge roll": 1,
    "bind bind refresh": 2,
    "commit commit refresh": 2,
    "split-vnode commit bind append": 3,
    "delete roll": 1,
    "seal-by-hand": 1,
}
"""Requests that belong together. Each needs its first, and every run also produces and consumes."""
REQUESTS = [*dict.fromkeys(" ".join(WORKLOADS).split())]
PRELUDES = {
    "commit": ("produce", "consume"),
    "sweep": ("roll",),
    "append": ("open",),
    "refresh": ("bind",),
}
"""What gives a request something to do."""
FAULTS = {
    "hold": 3,
    "drop": 3,
    "crash": 3,
    "restart": 3,
    "stall": 3,
    "kill": 3,
    "damage": 3,
    "damage-active": 3,
    "wipe": 3,
    "mute": 1,
    "blip": 1,
    "cut": 1,
    "isolate": 1,
    "freeze": 1,
    "blackout": 1,
    "outage": 1,
}
DELAYS = {"stall": 5, "hold": 2, "freeze": 1, "mute": 1}
"""The faults that make something late."""
LOSSES = {"crash": 5, "damage": 4, "wipe": 3, "freeze": 1, "isolate": 1}
"""The faults after which the cluster has to repair itself."""
INTERRUPTIONS = {"drop": 4, "kill": 2, "restart": 2, "hold": 1}
"""The faults that let one step of a job fail."""
OPTIONAL = ("split", "wipe", "damage-active")
"""With these, unchanged v0.30.0 has violations whose causes `causes` does not know."""
DEFAULT_MOVES = frozenset({*REQUESTS, *FAULTS}.difference(OPTIONAL))
NODES = {1: 1, 2: 1, 3: 10, 4: 8, 5: 1}
"""Only with a fourth node is there a spare, to which healing can copy."""
SERVERS = {"store": 4, "broker": 5, "healer": 1, "membership": 1}
PAUSES_MS = {0: 6, 12: 1, 300: 1, REFRESH_MS: 3, 2_500: 1, PASS_MS: 2}
TTL_GRACE_MS = 61_000
"""Retention keeps a segment for a minute after its last TTL has run out."""
TOPICS = ("t", "u", "v", "w", "x", "y")

SMALL_SEGMENTS, GROUP_COMMIT, BATCH_FORMAT, SEVERAL_VNODES = 0.4, 0.15, 0.3, 0.05
ROLLS_BY_AGE, EXPIRY, PRIORITIES, CALM_START, LAST_OUTAGE = 0.15, 0.15, 0.4, 0.5, 0.12
"""The shares of the runs that have each."""
AIMED, MEND = 0.55, 0.3
FAULT, FAULT_AT_A_RARE_MESSAGE, ONE_MORE_FAULT = 0.45, 0.8, 0.35
"""The chances in an episode."""
MOSTLY = 0.75
MOST_CALLS = 6


def draw_setup(random: Random, requests: Collection[str] = (), *, may_shard: bool = True) -> Setup:
    """Return a cluster whose limits are scaled down, so that seconds and bytes reach them."""
    settings: dict[str, int | bool] = {"scrub_interval_ms": 4_000, "scrub_segments_per_tick": 8}
    if random.random() < SMALL_SEGMENTS:
        settings["segment_max_bytes"] = random.choice((1, 60, 100))
    if random.random() < GROUP_COMMIT:
        settings["replication_group_commit"] = True
    if random.random() < BATCH_FORMAT:
        settings["batch_format"] = True
    if random.random() < ROLLS_BY_AGE:
        settings["retention_interval_ms"] = random.choice((1_500, 4_000))
        settings["segment_max_age_ms"] = random.choice((2_000, 8_000))
    if random.random() < EXPIRY:
        settings["retention_interval_ms"] = random.choice((1_500, 4_000))
        settings["retention_max_age_ms"] = random.choice((2_000, 10_000))
    if "sweep" in requests and "produce-ttl" not in requests:
        settings["retention_max_age_ms"] = random.choice((1, 1, 2_000))
    if "split-vnode" in requests or (may_shard and random.random() < SEVERAL_VNODES):
        settings["log_vnodes"] = 2
    # Only five nodes can lose most copies of a segment, and keep the majority of Raft.
    nodes = MOST_NODES if "seal-by-hand" in requests else _pick(random, NODES)
    if "produce-ttl" in requests and random.random() < MOSTLY:
        nodes = 1  # a minute of gossip would cost as much as several runs
    stagger = random.choice((0, 130, 330))
    return Setup(nodes, random.choice(TOPICS), random.randrange(1000), stagger, settings)


def _pick[Choice](random: Random, weights: dict[Choice, int]) -> Choice:
    return random.choices([*weights], [*weights.values()])[0]


def _some(
    random: Random, weights: dict[str, int], allowed: Collection[str], most: int = 1
) -> list[str]:
    weights = {name: weight for name, weight in weights.items() if name.split()[0] in allowed}
    return [_pick(random, weights) for _ in range(random.randint(1, most))] if weights else []


class CalmLabels(NamedTuple):
    """The labels of the messages of a cluster without faults."""

    idle: Collection[str] = ()
    busy: Collection[str] = ()
    """Also those of a produce and a roll."""


def calm_labels(vm: Vm, allowed: Collection[str]) -> CalmLabels:
    """Play a calm run, and return its labels."""
    settings = {"log_vnodes": 2} if "split-vnode" in allowed else {}
    run = Run(vm, Setup(settings=settings), is_traced=True)
    for move in (("produce", "n1"), ("wait", 0), ("roll", "n1"), ("wait", 0), ("produce", "n1")):
        run.make(move)
    run.make(("wait", PASS_MS))
    idle_from = len(run.history.events)
    run.make(("wait", PASS_MS))
    events = run.history.events
    parts = events[idle_from:], events
    return CalmLabels(*(sorted({it["label"] for it in part if "label" in it}) for part in parts))


class Drawing:
    """The random choices of one run."""

    def __init__(
        self,
        vm: Vm,
        seed: str,
        allowed: Collection[str],
        labels: CalmLabels | None = None,
        start: Schedule | None = None,
    ) -> None:
        self._random = random = Random(seed)  # noqa: S311 - no secret
        self._allowed, self._labels = allowed, labels or CalmLabels()
        workloads = " ".join(_some(random, WORKLOADS, allowed, 2)).split()
        if start:  # its settings are made for its own requests
            workloads = sorted({str(move[0]) for move in start.moves}.intersection(REQUESTS))
        self._requests = [it for it in (*workloads, "produce", "consume") if it in allowed]
        self._faults = _some(random, FAULTS, allowed, 4)
        self._has_priorities = random.random() < PRIORITIES
        self._restart = random.choice((0, 0.3, 0.8))
        self._recent: list[str] = []
        self._start = start
        setup = draw_setup(random, self._requests, may_shard="split-vnode" in allowed)
        self.run = Run(vm, start.setup if start else setup)

    def play(self) -> Run:
        """Play the run to its end."""
        if self._start:
            self._go_on_from(self._start)
        else:
            self._begin_anew()
        # Whatever a run has done must also be right without what the nodes keep in memory.
        if "outage" in self._allowed and self._random.random() < LAST_OUTAGE:
            self._make("outage")
        self.run.finish()
        return self.run

    def _begin_anew(self) -> None:
        random = self._random
        # Most jobs have nothing to do until there are records, and often sealed segments.
        for _ in range(random.choice((0, 1, 1, 2, 2, 3))):
            self._request("produce")
            self._make("wait", random.choice((0, 12, REFRESH_MS)))
            self._request(random.choice(("consume", "roll", "open")))
        if random.random() < CALM_START:
            self._calm()
        for _ in range(random.randint(1, 5)):
            self._episode()
        if "produce-ttl" in self._requests and len(self.run.cluster.nodes) == 1:
            self._calm()
            self._make("wait", TTL_GRACE_MS)
            self._request("sweep")
            self._episode()

    def _go_on_from(self, start: Schedule) -> None:
        for move in start.moves:
            self.run.make(move)
        self._race()
        for _ in range(self._random.randint(0, 2)):
            self._episode()

    def _episode(self) -> None:
        random, cluster = self._random, self.run.cluster
        if self._has_priorities and random.random() < PRIORITIES:
            self._make("priorities", random.randrange(1, 1000))
        episodes = {
            self._race: 6,
            self._delay: 4,
            self._uneven_copies: 4,
            self._repair: 2,
            self._calm: 1,
        }
        if "seal-by-hand" in self._requests:
            episodes[self._blocked_range] = 8
        _pick(random, episodes)()
        down = [node for node in cluster.nodes if node not in cluster.up]
        if down and random.random() < self._restart:
            self._make("start", random.choice(down))
        if random.random() < MEND:
            self._make("mend")

    # Episodes

    def _calm(self) -> None:
        """Requests follow each other, mostly between two refreshes."""
        for _ in range(self._random.randint(2, 6)):
            self._request()
            self._make("wait", self._random.choice((0, 0, 0, 12, 300, REFRESH_MS)))

    def _race(self) -> None:
        """Requests get part of the way, and are disturbed."""
        random = self._random
        for _ in range(random.choice((0, 1, 1, 1, 2, 3))):
            self._request()
        chance, ends = FAULT, []
        if random.random() >= AIMED:
            self._make("step", random.choice((0, 0, 1, 2, 2, 3, 4, 6)))
        elif ends := self.run.aim(random.randrange(1000), self._labels.idle, 2 * REFRESH_MS):
            chance = FAULT_AT_A_RARE_MESSAGE
        while self._faults and random.random() < chance:
            self._fault(random.choice(self._faults), ends)
            chance = ONE_MORE_FAULT
        self._make("wait", _pick(random, PAUSES_MS))

    def _delay(self) -> None:
        """One node is slow, perhaps with a request, while the others go on."""
        random, node = self._random, self._node()
        for name in _some(random, DELAYS, self._allowed):
            self._fault(name, node=node)
        if random.random() < MOSTLY:
            self._request(node=node)
        self._make("wait", random.choice((0, REFRESH_MS, PASS_MS, PASS_MS)))
        self._calm()
        if random.random() < MOSTLY:
            self._make("mend")
            self._request(node=node)

    def _uneven_copies(self) -> None:
        """A batch misses some followers, and something happens before they catch up."""
        random = self._random
        self._request("produce")
        for _ in range(MOST_CALLS):  # a segment may have to be opened first
            if any(CONTROL_PLANE in message for message in self.run.cluster.waiting):
                self._make("step", 1)
        for name in _some(random, {"drop": 2, "blip": 1}, self._allowed):
            self._fault(name)
        self._make("wait", 0)
        if random.random() < MOSTLY:
            self._request(random.choice(("roll", "roll", *self._requests)))
            self._make("wait", 0)
        random.choice((self._repair, self._repair, self._race, self._delay))()

    def _repair(self) -> None:
        """A replica is lost, and the steps of the repair are interrupted."""
        random = self._random
        for name in _some(random, LOSSES, self._allowed):
            self._fault(name, node=self._replica())
        ms = 2 * PASS_MS
        for _ in range(random.choice((0, 1, 2, 4))):
            ends = self.run.aim(random.randrange(1000), self._labels.busy, ms)
            if not ends:
                return
            for name in _some(random, INTERRUPTIONS, self._allowed):
                self._fault(name, ends)
            ms = PASS_MS

    def _blocked_range(self) -> None:
        """The followers of the newest segment are lost, and an operator steps in."""
        self._request("produce")
        self._make("step", self._random.choice((1, 4, 20, 20)))
        listed = self.run.history.listed
        for node in listed[max(listed)].replicas[1:] if listed else ():
            for name in _some(self._random, {"crash": 3, "isolate": 1}, self._allowed):
                self._make(name, node)
        self._make("wait", 2 * PASS_MS)
        self._request("seal-by-hand")
        self._race()

    # Moves

    def _make(self, *move: str | int) -> None:
        self.run.make(move)

    def _node(self) -> str:
        """Return a node that is up. Those of the latest requests are likelier."""
        up = sorted(self.run.cluster.up) or self.run.cluster.nodes
        return self._random.choice([*up, *(it for it in self._recent[-3:] if it in up)])

    def _replica(self) -> str:
        """Return a node that has a segment, and as often its primary as any follower."""
        segments = [*self.run.history.listed.values()]
        if not segments:
            return self._node()
        replicas = self._random.choice((segments[-1], self._random.choice(segments))).replicas
        return self._random.choice((replicas[0], self._random.choice(replicas[1:] or replicas)))

    def _request(self, name: str = "", node: str = "") -> None:
        random = self._random
        name, node = name or random.choice(self._requests or ["wait"]), node or self._node()
        if name not in self._allowed:
            return
        if random.random() < MOSTLY:
            for earlier in PRELUDES.get(name, ()):
                self._request(earlier)
                self._make("wait", 0)
        listed = self.run.history.listed
        if name == "append" and listed:
            node = listed[max(listed)].replicas[0]  # a stream stays open only at the primary
        elif name == "sweep":
            self._make("wait", random.choice((12, REFRESH_MS)))
            node = min(self.run.cluster.up, default=node)  # retention works only at the leader
        self._recent.append(node)
        arguments: Move = (node, random.choice(KEYS), random.choice((1, 1, 2)))
        self._make(name, *arguments[: len(KINDS[name].arguments.split())])
        if name == "split-vnode" and random.random() < MOSTLY:
            self._make("step", random.randrange(40))
            self._request()

    def _fault(self, name: str, ends: Sequence[str] = (), node: str = "") -> None:
        """Make a fault at a node, or mostly at the ends of a message that is under way."""
        random, cluster = self._random, self.run.cluster
        if node:
            ends = random.sample([node, random.choice([*cluster.others(node), CONTROL_PLANE])], 2)
        elif not ends and cluster.waiting and random.random() < MOSTLY:
            ends = random.choice([cluster.waiting[0], random.choice(cluster.waiting)])[:2]
        elif not ends:
            ends = random.sample([*cluster.nodes, CONTROL_PLANE], 2)
        node = node or random.choice([end for end in ends if end != CONTROL_PLANE])
        match KINDS[name].arguments:
            case "":
                self._make(name)
            case "END END":
                self._make(name, *ends)
            case "NODE NODE":
                if others := cluster.others(node):
                    self._make(name, node, random.choice(others))
            case "NODE SERVER":
                self._make(name, node, _pick(random, SERVERS))
            case "NODE NUMBER":
                numbers = range(1, len(self.run.history.records) + 2)
                sealed = [it for it in numbers if self.run.is_sealed(f"rec-{it}")]
                self._make(
                    name, node, random.choice(sealed if sealed and name == "damage" else numbers)
                )
            case _:
                self._make(name, node)
