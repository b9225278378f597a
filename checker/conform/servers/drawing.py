"""Draws a random schedule while it plays it.

A run is a few *episodes*. Each starts something, lets it get part of the way, disturbs it, and
perhaps ends a fault. Three ideas make a narrow race likely:

- A run uses only a few kinds of request and of fault (swarm testing), so those meet each other.
- A fault is aimed. The scheduler stops just before a message that an idle cluster does not
  send, such as a fence or a repair, and the fault hits one end of that message.
- The links can have fixed priorities that change at a few points, as threads have in PCT.

A run depends only on its seed, and not on the runs before it.
"""

from collections.abc import Collection
from random import Random

from malachi_model.checker.conform.servers.playing import PASS_MS, REFRESH_MS, Run
from malachi_model.checker.conform.servers.schedules import CONTROL_PLANE, KEYS, KINDS, Move, Setup
from malachi_model.checker.conform.servers.vm import Vm

# Each table gives the relative weights of its choices.
REQUESTS = {
    "roll": 6,
    "split": 4,
    "open": 2,
    "append": 2,
    "purge": 1,
    "produce-ttl": 1,
    "commit": 1,
    "bind": 1,
    "refresh": 1,
}
"""A run draws a few of these. It always produces and consumes."""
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
OPTIONAL = ("split", "wipe", "damage-active")
"""With these, unchanged v0.30.0 has violations whose causes `causes` does not know."""
DEFAULT_MOVES = frozenset({*REQUESTS, *FAULTS}.difference(OPTIONAL))
NODES = {1: 1, 2: 1, 3: 10, 4: 7, 5: 1}
"""Only with a fourth node is there a spare, to which healing can copy."""
SERVERS = {"store": 4, "broker": 4, "healer": 1, "membership": 1}
PAUSES_MS = {0: 6, 12: 1, 300: 1, REFRESH_MS: 3, 2_500: 1, PASS_MS: 2}
TOPICS = ("t", "u", "v", "w", "x", "y")

SMALL_SEGMENTS, GROUP_COMMIT, BATCH_FORMAT = 0.5, 0.2, 0.3
ROLLS_BY_AGE, EXPIRY, PRIORITIES, LAST_OUTAGE = 0.2, 0.25, 0.4, 0.12
"""The shares of the runs that have each."""
AIMED, RESTART, MEND, EARLY_ROLL = 0.55, 0.35, 0.25, 0.5
FAULT, FAULT_AT_A_RARE_MESSAGE, ONE_MORE_FAULT = 0.45, 0.8, 0.35
"""The chances in an episode."""
ON_A_MESSAGE = 0.75


def draw_setup(random: Random) -> Setup:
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
    stagger = random.choice((0, 130, 330))
    return Setup(
        _pick(random, NODES), random.choice(TOPICS), random.randrange(1000), stagger, settings
    )


def _pick[Choice](random: Random, weights: dict[Choice, int]) -> Choice:
    return random.choices([*weights], [*weights.values()])[0]


def _some(
    random: Random, weights: dict[str, int], allowed: Collection[str], most: int
) -> list[str]:
    weights = {name: weight for name, weight in weights.items() if name in allowed}
    return [_pick(random, weights) for _ in range(random.randint(1, most))] if weights else []


def routine_labels(vm: Vm) -> list[str]:
    """Return the labels of the messages that an idle cluster with records keeps sending."""
    run = Run(vm, Setup(), is_traced=True)
    for move in (("produce", "n1"), ("wait", 0), ("roll", "n1"), ("wait", 0), ("produce", "n1")):
        run.make(move)
    run.make(("wait", REFRESH_MS))
    idle_from = len(run.history.events)
    run.make(("wait", PASS_MS))
    return sorted({it["label"] for it in run.history.events[idle_from:] if "label" in it})


class Drawing:
    """The random choices of one run. Faults are never aimed at the labels in `routine`."""

    def __init__(
        self, vm: Vm, seed: str, allowed: Collection[str], routine: Collection[str] = ()
    ) -> None:
        self._random = random = Random(seed)  # noqa: S311 - no secret
        self.run = Run(vm, draw_setup(random))
        self._requests = [*["produce"] * 5, *["consume"] * 2, *_some(random, REQUESTS, allowed, 3)]
        self._faults = _some(random, FAULTS, allowed, 4)
        self._has_priorities = random.random() < PRIORITIES
        self._routine, self._may_end_cold = routine, "outage" in allowed

    def play(self) -> Run:
        """Play the run to its end."""
        # Most jobs have nothing to do until there are records, and often sealed segments.
        for _ in range(self._random.randint(0, 3)):
            self.run.make(("produce", self._node()))
            self.run.make(("wait", self._random.choice((0, 12, REFRESH_MS))))
            if "roll" in self._requests and self._random.random() < EARLY_ROLL:
                self.run.make(("roll", self._node()))
        for _ in range(self._random.randint(2, 9)):
            self._episode()
        # Whatever a run has done must also be right without what the nodes keep in memory.
        if self._may_end_cold and self._random.random() < LAST_OUTAGE:
            self.run.make(("outage",))
        self.run.finish()
        return self.run

    def _episode(self) -> None:
        random, run = self._random, self.run
        if self._has_priorities and random.random() < PRIORITIES:
            run.make(("priorities", random.randrange(1, 1000)))
        for _ in range(random.choice((0, 1, 1, 1, 2, 3))):
            run.make(self._request())
        chance = FAULT
        if random.random() >= AIMED:
            run.make(("step", random.choice((0, 0, 1, 2, 2, 3, 4, 6))))
        elif run.aim(random.randrange(1000), self._routine):
            chance = FAULT_AT_A_RARE_MESSAGE
        while self._faults and random.random() < chance:
            run.make(self._fault(random.choice(self._faults)))
            chance = ONE_MORE_FAULT
        run.make(("wait", _pick(random, PAUSES_MS)))
        down = [node for node in run.cluster.nodes if node not in run.cluster.up]
        if down and random.random() < RESTART:
            run.make(("start", random.choice(down)))
        if random.random() < MEND:
            run.make(("mend",))

    def _node(self) -> str:
        return self._random.choice(self.run.cluster.nodes)

    def _request(self) -> Move:
        random = self._random
        name = random.choice(self._requests)
        if name == "produce":
            return name, self._node(), random.choice(KEYS), random.choice((1, 1, 2))
        return name, self._node()

    def _fault(self, name: str) -> Move:
        """Return a fault that mostly hits the ends of a message that is under way."""
        random, cluster = self._random, self.run.cluster
        ends = random.sample([*cluster.nodes, CONTROL_PLANE], 2)
        if cluster.waiting and random.random() < ON_A_MESSAGE:
            ends = random.choice([cluster.waiting[0], random.choice(cluster.waiting)])[:2]
        node = random.choice([end for end in ends if end != CONTROL_PLANE])
        match KINDS[name].arguments:
            case "":
                return (name,)
            case "END END":
                return name, *ends
            case "NODE NODE":
                others = cluster.others(node)
                return (name, node, random.choice(others)) if others else ("wait", 0)
            case "NODE SERVER":
                return name, node, _pick(random, SERVERS)
            case "NODE NUMBER":
                numbers = range(1, len(self.run.history.records) + 2)
                sealed = [it for it in numbers if self.run.is_sealed(f"rec-{it}")]
                return name, node, random.choice(sealed if sealed and name == "damage" else numbers)
            case _:
                return name, node
