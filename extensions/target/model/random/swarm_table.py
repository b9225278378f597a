"""The table of all requests, faults and settings from which a swarm run of the target draws.

A run always has produces and ticks, and only a few further kinds. For example, it may draw "follow"
and "disk". A consumer can only follow a range that was split or merged, so the run also gets
"reshape". Its cluster is small and plain, apart from the few settings that it draws another value
for. `extensions/target/tests/model/random/test_target_swarm_runs.py` fails if the table lacks
anything.
"""

from collections.abc import Mapping
from itertools import cycle
from typing import Any, NamedTuple

from malachi_model.checker.search.swarm import (
    Kind,
    Setting,
    draw_kinds,
    draw_settings,
    varied_settings,
)
from malachi_model.extensions.target.model.playing.liveness_driver import (
    LEAST_PATIENCE,
    LEAST_TIMEOUT,
)
from malachi_model.extensions.target.model.random.mixes import (
    LONG_SEGMENT,
    NAMES,
    OFFSET_BITS,
    OLD_SEGMENT_NUMBERS,
    RACKS,
    UNREACHED_BYTES,
    Dice,
)
from malachi_model.extensions.target.model.simulator.new_settings import with_new_settings_drawn
from malachi_model.extensions.target.model.simulator.nodes import Layout, OldTopic
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.target.values import Disk, Policy, Settings
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Broker, PolicyName, VnodeId

_CACHE_IGNORES = ("Dice",)  # its draws follow from the seed

REQUESTS = (
    Kind("consume"),
    Kind("roll"),
    Kind("reshape"),
    Kind("topic"),
    Kind("bind", needs=("max_age_ms", "max_bytes")),
    Kind("progress"),
    Kind("health"),
    Kind("keys", needs=("reshape",)),
    Kind("follow", needs=("reshape",)),
    Kind("vnode", needs=("waiting_vnodes",)),
    Kind("broker", needs=("newcomers",)),
    # These are mostly refused or change nothing, so repeating them leads to no deeper state.
    Kind("commit", weight=0.5),
    Kind("wild", weight=0.5),
    Kind("describe", weight=0.25),
    Kind("wrong", weight=0.25),
)
"""`Workload.of_kind` draws their arguments."""

FAULTS = (
    # Only these three destroy records, and so give healing its work.
    Kind("disk", weight=2),
    Kind("damage", weight=2),
    Kind("death", needs=("spares",)),
    Kind("crash"),
    Kind("outage"),
    Kind("pause"),
    Kind("partition"),
    Kind("suspicion", needs=("spares",)),
    Kind("clock", needs=("max_age_ms",)),
    Kind("duplicate"),
)
"""`ReactiveFaults.inject` carries them out."""

POLICY = (
    # No run reaches the last value of a limit, so the other limit then decides alone.
    Setting("max_age_ms", None, (0, 20, 50, 150, 3_600_000), chance=0.1),
    Setting("max_bytes", None, (0, 60, 150, 400, UNREACHED_BYTES), chance=0.15),
    Setting("spread", (None, None), (("rack", None), ("rack", 2), ("rack", 3)), chance=0.25),
)
SCALARS = (
    Setting("replicas", 3, (1, 2, 4, 5, 5), chance=0.3),
    Setting("segment_max_bytes", UNREACHED_BYTES, (1, 1, 80, 200, LONG_SEGMENT), chance=0.4),
    Setting("segment_max_age_ms", None, (0, 20, 50), chance=0.1),
    # With lower values, a request that has to wait need not succeed.
    Setting("patience", LEAST_PATIENCE, (1, 3), chance=0.15),
    Setting("timeout", LEAST_TIMEOUT, (1, 2, 3), chance=0.15),
    # Long periods would spend a run's steps on polling.
    Setting("grace", 0, (1, 1, 2, 3), chance=0.5),
    Setting("healing_window", 4, (1, 2), chance=0.6),
    Setting("healing_patience", 1, (2, 4), chance=0.6),
)
"""The fields of `Settings` that take the drawn value as it is."""
SETTINGS = (
    *SCALARS,
    *POLICY,
    Setting("spares", 0, (1, 1, 2), chance=0.4),
    Setting("newcomers", 0, (1, 2, 3), chance=0),
    Setting("racks", "abc", tuple(racks for racks in RACKS if racks != "abc"), chance=0.6),
    Setting("vnodes", 1, (2,), chance=0.15),
    Setting("waiting_vnodes", 0, (1, 2, 3), chance=0),
    Setting("frontends", 1, (2,), chance=0.5),
    Setting("coordinators", 1, (2,)),
    Setting("topics", 1, (2,)),
    # The run begins with a split, and writes to all ranges at once. Otherwise most stay empty.
    Setting("wide_writes", plain=False, others=(True,), chance=0.3),
    Setting("bits", 2, (1, 3, 4), chance=0.5),
    Setting("next_offset", 0, tuple((1 << bits) - 2 for bits in OFFSET_BITS), chance=0.15),
    Setting("next_segment", 0, OLD_SEGMENT_NUMBERS, chance=0.15),
)

# An entry that is listed twice is chosen twice as often.
KINDS_OF_REQUESTS = (1, 2, 2, 3)
KINDS_OF_FAULTS = (0, 1, 1, 1, 2, 2)

AGED = Setting("aged", plain=False, others=(True,), chance=0.15)
"""Whether a run begins with `ageing`. It is drawn apart, because a continuation cannot."""
CLEAN_UP = PolicyName("z")
CLEAN_UP_BYTES = (0, 100, 150)  # one small segment may stay, while a later range loses its first


class Swarm(NamedTuple):
    """What one run has drawn from the table."""

    requests: tuple[str, ...]
    faults: tuple[str, ...]
    varied: tuple[str, ...]
    """The settings that do not have their plain values."""
    layout: Layout


def begins_aged(seed: int) -> bool:
    """Draw whether the swarm run of a seed begins in an aged cluster."""
    return bool(draw_settings(Dice(f"age {seed}"), [AGED], ())[AGED.name])


def draw_swarm(dice: Dice, *, is_aged: bool = False) -> Swarm:
    """Draw a few kinds of requests and faults, and a cluster that has what they need."""
    names = (
        *draw_kinds(dice, REQUESTS, dice.one_of(KINDS_OF_REQUESTS)),
        *draw_kinds(dice, FAULTS, dice.one_of(KINDS_OF_FAULTS)),
    )
    values = draw_settings(dice, SETTINGS, names)
    values[AGED.name] = is_aged
    varied = varied_settings((*SETTINGS, AGED), values)
    if is_aged:
        values["newcomers"] += 1
    return Swarm(
        requests=tuple(kind.name for kind in REQUESTS if kind.name in names),
        faults=tuple(kind.name for kind in FAULTS if kind.name in names),
        varied=varied,
        layout=_draw_layout(dice, values),
    )


def _draw_layout(dice: Dice, values: Mapping[str, Any]) -> Layout:
    """Return a cluster with these values of the `SETTINGS`. Draw its tokens and named policies."""
    members = values["replicas"] + values["spares"]
    disks = tuple(Disk(Broker(name), 0) for name in _names("b", members + values["newcomers"]))
    vnodes = [VnodeId(name) for name in _names("v", values["vnodes"] + values["waiting_vnodes"])]
    racks = zip(disks[:members], cycle(values["racks"]))
    # Binding a policy has to make a difference, so one spreads copies and one expires records.
    # The second is the default with one limit drawn anew, as an operator changes one at a time.
    limit = dice.one_of(("max_age_ms", "max_bytes"))
    tokens = dice.sample(range(1 << 32), len(vnodes))
    policies = {
        "x": draw_settings(dice, POLICY, ["spread"]),
        "y": {**values, limit: draw_settings(dice, POLICY, [limit])[limit]},
    }
    if values[AGED.name]:
        policies[CLEAN_UP] = {**values, "max_bytes": dice.one_of(CLEAN_UP_BYTES)}
    settings = Settings(
        first_disks=disks[:members],
        attributes=Map((disk.broker, Map(rack=rack)) for disk, rack in racks),
        tokens=Map(zip(vnodes, tokens, strict=True)),
        first_ring=frozenset(vnodes[: values["vnodes"]]),
        policies=Map((PolicyName(name), _policy(drawn)) for name, drawn in policies.items()),
        default_policy=_policy(values),
        **{setting.name: values[setting.name] for setting in SCALARS},
    )
    return Layout(
        # With dice of their own, so that a new setting leaves the rest of a seed's run as it was.
        with_new_settings_drawn(Dice(dice.random()), settings),
        frontends=_names("f", values["frontends"]),
        coordinators=_names("c", values["coordinators"]),
        topics=tuple(
            OldTopic(name, values["bits"], values["next_offset"], values["next_segment"])
            for name in NAMES[: values["topics"]]
        ),
        newcomers=disks[members:],
    )


def _names(prefix: str, count: int) -> tuple[str, ...]:
    return tuple(f"{prefix}{number + 1}" for number in range(count))


def _policy(values: Mapping[str, Any]) -> Policy:
    spread_by, min_domains = values["spread"]
    retention = RetentionPolicy(max_age_ms=values["max_age_ms"], max_bytes=values["max_bytes"])
    return Policy(spread_by, min_domains, retention)
