"""Draws the configuration of a random run of the cluster model: its cluster, mix and theme.

Most bugs need a few particular operations and faults to meet, which seldom happens if every run has
all kinds of them. So each run has its own *mix*, which leaves out most kinds (swarm testing). For
example, one seed may choose only produces, rolls and failovers, and lose only fences. Its run then
has many failovers that race with a roll. An *act* is an operation of a client, an operator or a
timer, and related acts share a *kind*, such as "roll".

These values are fixed, each for a reason:

- There are two topics, two groups and up to three frontends. No rule counts them, so one more only
  makes it rarer that two acts meet.
- Range ids begin at 0, and a child's offsets and segments too: no history leads to other values.
- Records differ in size only by their key. Limits of size are drawn in bytes instead.

A change here gives seeds other runs, so `check` may miss what it caught: run
`python -m bench.detection.edits` after it.
"""

from enum import Enum, auto
from typing import NamedTuple

from malachi_model.checker.model.malachi.cluster.acts.scripts import acts_of, kinds_of_acts
from malachi_model.checker.model.malachi.cluster.registry import Act
from malachi_model.checker.model.malachi.cluster.settings import UNRELIABLE, Script
from malachi_model.checker.model.malachi.random.dice import Dice

# Each value below has beside it what it balances, but the exact numbers are guesses, and are not
# derived from anything. They decide how soon a bug is found, and never whether a run is correct.
# A run picks one entry of each tuple, so an entry that is listed twice is twice as likely.

# The cluster. In a small one, two acts meet more often, and a run takes less time.
REPLICAS = (1, 1, 1, 1, 2, 2, 3, 3, 3, 3, 4, 5)  # one is cheapest, and three first survive a loss
SPARE_BROKERS = (0, 1, 1, 2, 3)  # healing needs a spare, and has a choice only among several
SPARE_BROKERS_IF_UNREPLICATED = (0, 1, 1, 2)  # they only let two segments have different brokers
FRONTENDS = (2, 2, 2, 3)  # with two, one can already miss what the other has changed
VNODES = (1, 2)  # with two, a refresh can reach a part of the metadata and miss the rest
RECORDS_TO_ROLL = (0, 0, 0, 1, 1, 2, 2, 3, 5)  # a run's few produces reach them; 0 means no limit
KEYSPACE_BITS = (1, 2, 2, 2, 2, 2, 3, 3)  # each bit allows one more level of splits
PRIMARIES = ("first", "first", "alternating", "hashed")  # a new segment keeps or changes its broker
FENCE_TIMEOUTS_MS = (1, 2, 3, 10, 60, 5000)  # from the smallest possible to a realistic one
RACKS = 0.2  # they matter only to the rules of placement
RACKS_IF_UNREPLICATED = 0.05  # a single replica cannot be spread over racks
HARD_PLACEMENT = 0.7  # of the clusters with racks; only a hard policy can refuse a segment

# The acts.
USUAL_KINDS = {"produce": 3, "roll": 2, "refresh": 1}
"""The kinds of acts that most runs have, with their weights: without them little can be lost."""
KEEP_USUAL_KIND = 0.85  # even they can hide a bug: a refresh, for example, repairs a stale view
SPECIAL_KINDS = (1, 2, 2, 3, 3, 5)  # how many more kinds a run has; few, so that they meet often
WEIGHTS_OF_SPECIAL_KIND = (2, 3, 5)  # on the scale of `USUAL_KINDS`, and at least that of a roll
FAVOURED_KINDS = ("topic", "commit", "expire", "reshape")
"""The kinds that are twice as likely as others to become special. Each changes the metadata."""
FAVOURED_WITH_REPLICAS = ("stop", "stop", "failover", "heal", "move") * 2
"""The kinds that do little without replicas, and so have to be frequent where there are some."""
FAVOURED_WITH_RACKS = ("membership",) * 6 + ("commit",) * 3
"""The kinds that change or query the racks and policies, which few runs have."""
WEIGHT_OF_BASIC_ACT = 3  # the exhaustive search tries these too; the other acts have the weight 1
ACTS_PER_WEIGHT = 2  # so that even a kind with the weight 1 can have two different acts

# The faults. Too few of them find no race, and too many keep a run from storing anything.
TROUBLE_FOR_SPECIAL_KIND = 0.7  # the run is there to test these kinds
TROUBLE_FOR_USUAL_KIND = 0.5  # in the other runs, they get through and build up state
SHARES_OF_FAULT_KINDS = (0.15, 0.3, 0.5)  # at most about half, so that each kind hits often
FAULT_RATES = (0.15, 0.3, 0.5)
DELAY_RATES = (0.05, 0.2, 0.4)
FAULT_RATE_OF_LAGGING_FOLLOWERS = 0.4  # copies often differ, and most batches still get a majority

# What happens between two acts. Each can also hide a bug, so some runs have none of it.
PROBE_RATES = (0, 0.1, 0.3)
TIME_RATES = (0, 0, 0.1, 0.3)
REFRESH_RATES = (0, 0, 0.7, 1)

FEWEST_REPLICAS_TO_LAG = 3
"""With fewer replicas, no follower can miss an acknowledged batch."""


class Theme(Enum):
    """A condition that lasts for a whole run. Independent draws would seldom add up to it."""

    NONE = auto()
    TWO_TOPICS = auto()
    BUSY_FRONTEND = auto()
    """One frontend does every act, on two topics, and its refreshes are slow."""
    LAGGING_FOLLOWERS = auto()
    """Followers often miss a batch, replicas change, and brokers stop before the final check."""
    SLEEPING_FRONTENDS = auto()
    """Frontends that hold state do nothing while another makes many changes, and then act."""
    AGED_CLUSTER = auto()
    """The run begins after brokers have joined and left, and ranges have changed and expired."""


THEMES = (
    *[Theme.BUSY_FRONTEND] * 2,
    *[Theme.TWO_TOPICS] * 3,
    *[Theme.NONE] * 5,
    *[Theme.AGED_CLUSTER] * 2,
    *[Theme.LAGGING_FOLLOWERS] * 3,
    *[Theme.SLEEPING_FRONTENDS] * 5,
)
"""Each run picks one entry. A theme narrows what a run can find, so a quarter have none."""


class Mix(NamedTuple):
    """How often each thing happens in one run."""

    acts: list[Act]
    """The acts, each as often as its weight says."""
    troubled: frozenset[str]
    """The kinds of acts whose messages often meet a fault or wait for later acts."""
    faults: frozenset[str]
    fault_rate: float
    """How often one of the `faults` hits where it could, in an act of a `troubled` kind."""
    delay_rate: float
    """How often a message of such an act waits for later acts."""
    probe_rate: float
    """How often a client reads at a random frontend after an act."""
    time_rate: float
    """How often time passes, or things settle, after an act."""
    refresh_rate: float
    """How often a frontend that is behind refreshes before it acts.

    Most known bugs need a stale view, and a run ends at its first violation.
    """


def draw_cluster(dice: Dice) -> Script:
    """Draw the settings of a cluster, mostly a small one, in which acts meet more often."""
    replicas = dice.pick(REPLICAS)
    is_replicated = replicas > 1
    spares = dice.pick(SPARE_BROKERS if is_replicated else SPARE_BROKERS_IF_UNREPLICATED)
    brokers = replicas + spares
    # How many racks a segment has to span. One for each replica is the hardest, and counts twice.
    domains = dice.pick((replicas, *range(1, replicas + 1)))
    has_racks = dice.flip(RACKS if is_replicated else RACKS_IF_UNREPLICATED)
    racks = draw_racks(dice, brokers, domains) if has_racks else []
    timeout = dice.pick(FENCE_TIMEOUTS_MS)
    return Script(
        brokers=brokers,
        replicas=replicas,
        frontends=dice.pick(FRONTENDS),
        vnodes=dice.pick(VNODES),
        roll_at=dice.pick(RECORDS_TO_ROLL),
        racks=" ".join(racks),
        is_hard=not has_racks or dice.flip(HARD_PLACEMENT),
        leaders=dice.pick(PRIMARIES),
        messages="apart",
        unreliable=UNRELIABLE,
        window=timeout,
        # The clock's steps lie on both sides of the timeout.
        tick=dice.pick((0, 1, timeout // 2, timeout - 1, timeout + 1)),
        bits=dice.pick(KEYSPACE_BITS),
        domains=domains if has_racks else 0,
    )


def draw_racks(dice: Dice, brokers: int, least: int) -> list[str]:
    """Draw the rack of each broker, so that there are `least` different racks, or one more."""
    names = "abcdef"
    racks = list(names[:least])
    while len(racks) < brokers:
        position = dice.pick(range(len(racks) + 1))
        racks.insert(position, dice.pick(names[: least + 1]))
    return racks


def draw_mix(dice: Dice, script: Script) -> Mix:
    """Draw the kinds of acts and faults of a run, and their rates."""
    weights = {kind: weight for kind, weight in USUAL_KINDS.items() if dice.flip(KEEP_USUAL_KIND)}
    special = _draw_special_kinds(dice, script)
    for kind in special:
        weights[kind] = weights.get(kind, 0) + dice.pick(WEIGHTS_OF_SPECIAL_KIND)
    acts = [act for kind, weight in weights.items() for act in _draw_acts(dice, kind, weight)]
    troubled = frozenset(
        kind
        for kind in weights
        if dice.flip(TROUBLE_FOR_SPECIAL_KIND if kind in special else TROUBLE_FOR_USUAL_KIND)
    )
    share = dice.pick(SHARES_OF_FAULT_KINDS)
    faults = frozenset(fault for fault in UNRELIABLE if dice.flip(share))
    return Mix(
        acts,
        troubled,
        faults,
        fault_rate=dice.pick(FAULT_RATES),
        delay_rate=dice.pick(DELAY_RATES),
        probe_rate=dice.pick(PROBE_RATES),
        time_rate=dice.pick(TIME_RATES),
        refresh_rate=dice.pick(REFRESH_RATES),
    )


def _draw_special_kinds(dice: Dice, script: Script) -> list[str]:
    """Draw the few kinds of acts on which a run concentrates. A kind may be drawn twice."""
    choices = [*kinds_of_acts(), *FAVOURED_KINDS]
    if script.replicas > 1:
        choices += FAVOURED_WITH_REPLICAS
    if script.racks:
        choices += FAVOURED_WITH_RACKS
    special = [dice.pick(choices) for _ in range(dice.pick(SPECIAL_KINDS))]
    if "heal" in special:
        special.append("stop")  # there is little to heal unless a broker has stopped
    return special


def _draw_acts(dice: Dice, kind: str, weight: int) -> list[Act]:
    """Draw a kind's entries in `Mix.acts`, so that a run may have only some acts of the kind."""
    choices: list[Act] = []
    for act in acts_of(kind):
        choices += [act] * (WEIGHT_OF_BASIC_ACT if act.is_searched else 1)
    return [dice.pick(choices) for _ in range(ACTS_PER_WEIGHT * weight)]


def draw_theme(dice: Dice, script: Script) -> Theme:
    """Draw the theme of a run. It has none if its cluster is too small for the drawn one."""
    theme = dice.pick(THEMES)
    if theme is Theme.LAGGING_FOLLOWERS and script.replicas < FEWEST_REPLICAS_TO_LAG:
        return Theme.NONE
    return theme


def with_theme(mix: Mix, theme: Theme) -> Mix:
    """Return a mix with the acts and faults that a theme needs."""
    # The two themes below need many produces, rolls and refreshes, so up to half of all acts are.
    usual = [act for kind in USUAL_KINDS for act in acts_of(kind) if act.is_searched]
    acts = mix.acts + usual * (len(mix.acts) // len(usual))
    if theme is Theme.BUSY_FRONTEND:
        return mix._replace(acts=acts, troubled=mix.troubled | {"refresh"})
    if theme is Theme.LAGGING_FOLLOWERS:
        return mix._replace(
            acts=acts,
            troubled=frozenset({"produce"}),
            faults=frozenset({"followers"}),
            fault_rate=FAULT_RATE_OF_LAGGING_FOLLOWERS,
        )
    return mix
