"""The one table of all requests and faults of Malachi's protocol, and the table of its settings.

A swarm run draws a few kinds from `KINDS`, and each brings what it needs. For example, `heal` needs
`stop`, sealed segments, several replicas and a spare broker. The settings are drawn apart from the
kinds. A test fails if an act, a fault or a setting of a script is missing here.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from malachi_model.checker.model.malachi.cluster.settings import UNRELIABLE, Script
from malachi_model.checker.model.malachi.random.dice import Dice
from malachi_model.checker.model.malachi.random.mixes import draw_racks
from malachi_model.checker.search.swarm import (
    Kind,
    Preferences,
    Setting,
    draw_kinds,
    draw_settings,
    varied_settings,
)

BLOCK = 200_000
"""So many seeds in a row stand for mixed runs, then as many for swarm runs, and so on."""

# The weights and chances are guesses. They decide how soon a bug is found, and never whether a run
# is correct. `python -m bench.detection.edits` shows what a change does to the bugs found.
CENTRAL = 4  # what a cluster does all day, and with which everything else has to race
MINOR = 0.3  # it changes no state, or every run ends with it anyway
KINDS_IN_A_RUN = (2, 3, 3, 4, 5)

RECORDS = ("produce",)
SEALED = ("sweep_and_fence",)
KINDS = (
    # Requests and timers, by the names of their acts.
    Kind("produce", weight=CENTRAL),
    Kind("produce_and_wait"),
    Kind("commit", weight=CENTRAL),
    Kind("refresh", weight=CENTRAL),
    Kind("refresh_view"),
    Kind("recover", RECORDS),
    Kind("sweep_and_fence", RECORDS, CENTRAL),
    Kind("sweep", ("produce", "send_fences")),
    Kind("send_fences", ("sweep", "pass_time")),
    Kind("reshape", weight=CENTRAL),
    Kind("pass_time"),
    Kind("settle"),
    Kind("expire", (*SEALED, "pass_time")),
    Kind("drop", SEALED),
    Kind("delete_segment", SEALED),
    Kind("fail_over", ("produce", "replicas")),
    Kind("seal_orphans", (*SEALED, "fences")),
    Kind("heal", (*SEALED, "stop", "replicas", "brokers")),
    Kind("cut_overruns", ("isolate", "fail_over")),
    Kind("move_segment", (*SEALED, "replicas", "brokers")),
    Kind("replace_replica", (*SEALED, "brokers")),
    Kind("create", ("end_topic",)),
    Kind("end_topic", ("create",)),
    Kind("create_again"),
    Kind("bind"),
    Kind("hear_of_brokers", (*SEALED, "brokers")),
    Kind("hear_of_racks", (*SEALED, "racks", "replicas")),
    Kind("move_topic"),
    Kind("add_vnode"),
    Kind("hold_topic"),
    Kind("send_unknown", weight=MINOR),
    # Queries.
    Kind("consume", RECORDS),
    Kind("consume_anew", RECORDS, MINOR),
    Kind("page_history", RECORDS, MINOR),
    Kind("read_history", RECORDS, MINOR),
    Kind("read_offsets", RECORDS, MINOR),
    Kind("read_at", RECORDS, MINOR),
    Kind("ask_for_a_page", weight=MINOR),
    Kind("look_up", weight=MINOR),
    Kind("inspect", weight=MINOR),
    # Faults of nodes, disks and clocks, which are acts too.
    Kind("restart"),
    Kind("jump", SEALED),
    Kind("stop", ("produce", "come_back")),
    Kind("stop_and_fail_over", ("produce", "come_back", "replicas")),
    Kind("isolate", ("produce", "come_back", "replicas")),
    Kind("damage", ("produce", "replicas")),
    Kind("come_back", ("stop",), MINOR),
    Kind("all_come_back", ("stop",), MINOR),
    # Faults of messages, by their names in `UNRELIABLE`.
    Kind("batches", RECORDS),
    Kind("followers", ("produce", "replicas"), CENTRAL),
    Kind("fences", SEALED),
    Kind("commands"),
    Kind("replies"),
    Kind("late commands"),
    Kind("duplicates"),
    Kind("vnodes", ("refresh",)),  # the name also makes the setting `vnodes` vary
    Kind("recoveries", ("produce", "refresh")),
    Kind("reads", ("consume",)),
    Kind("stray answers", ("fail_over",)),
)

SETTINGS = (
    # The cluster, by the names in `Script`.
    Setting("replicas", 1, (2, 3, 3, 3, 4, 5)),
    Setting("brokers", 0, (1, 1, 2, 3), 0.4),  # those beyond the replicas
    Setting("frontends", 2, (3,)),
    Setting("vnodes", 1, (2,), 0.4),
    Setting("roll_at", 0, (1, 2, 3, 5), 0.4),
    Setting("racks", plain=False, others=(True,), chance=0.1),
    Setting("is_hard", plain=True, others=(False,), chance=0.3),
    Setting("domains", 0, (1, 2, 3), 0.5),
    Setting("leaders", "first", ("alternating", "hashed"), 0.5),
    Setting("window", 10, (1, 2, 3, 60, 5000), 0.5),
    Setting("tick", 0, (0.1, 0.5, 0.9, 1.5), 0.6),  # as a multiple of the window
    Setting("bits", 2, (1, 3, 3), 0.4),
    # The state in which the run begins.
    Setting("topics", 1, (2,), 0.3),
    Setting("begin_at", plain=False, others=(True,), chance=0.3),
    Setting("reshapes", 0, (1, 1, 2), 0.6),
    # How the run goes.
    Setting("is_one_frontend_busy", plain=False, others=(True,), chance=0.3),
    Setting("refresh_rate", 1, (0, 0, 0.7), 0.4),  # a stale view soon meets a known bug
    Setting("probe_rate", 0, (0.2,), 0.3),
    Setting("fault_rate", 0.15, (0.4,), 0.5),
    Setting("outage", 0, (1, 2, 4, 20), 0.4),  # a fault hits again for so many series of acts
)


class Swarm(NamedTuple):
    """What one swarm run consists of."""

    kinds: tuple[str, ...]
    settings: Mapping[str, Any]
    cluster: Script

    @property
    def main_kinds(self) -> tuple[str, ...]:
        """Those of its kinds that none of the others needs."""
        needed = {name for kind in KINDS if kind.name in self.kinds for name in kind.needs}
        return tuple(name for name in self.kinds if name not in needed)

    @property
    def features(self) -> tuple[str, ...]:
        """The names of its kinds, and of the settings that do not have their plain values."""
        return (*self.kinds, *varied_settings(SETTINGS, self.settings))


def is_swarm_seed(seed: int) -> bool:
    """Return whether a seed stands for a swarm run, and not for a mixed run of `drawing`."""
    return seed // BLOCK % 2 == 1


def yields_to_swarm(seed: int) -> bool:
    """Return whether `check` plays a swarm run in the place of this seed's: three in seven do."""
    return seed % 7 % 2 == 1  # with a prime, most shards and the traced seeds get both sorts


def draw_swarm(
    dice: Dice, preferences: Preferences = (), counts: Sequence[int] = KINDS_IN_A_RUN
) -> Swarm:
    """Draw the settings and the cluster of a run, and as many kinds as one of `counts` says."""
    names = draw_kinds(dice, KINDS, dice.pick(counts), preferences)
    settings = draw_settings(dice, SETTINGS, names, preferences)
    kinds = tuple(kind.name for kind in KINDS if kind.name in names)
    return Swarm(kinds, settings, _draw_cluster(dice, settings))


def _draw_cluster(dice: Dice, settings: Mapping[str, Any]) -> Script:
    """Return a cluster with these settings, whose racks can hold a segment."""
    replicas, has_racks = settings["replicas"], settings["racks"]
    brokers = replicas + settings["brokers"]
    domains = min(settings["domains"], replicas)
    return Script(
        brokers=brokers,
        replicas=replicas,
        frontends=settings["frontends"],
        vnodes=settings["vnodes"],
        roll_at=settings["roll_at"],
        racks=" ".join(draw_racks(dice, brokers, domains or replicas)) if has_racks else "",
        is_hard=settings["is_hard"] or not has_racks,
        domains=domains if has_racks else 0,
        leaders=settings["leaders"],
        window=settings["window"],
        tick=int(settings["tick"] * settings["window"]),
        bits=settings["bits"],
        messages="apart",
        unreliable=UNRELIABLE,
    )
