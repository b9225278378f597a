"""Draws a run from a seed: its cluster, its few kinds of acts and faults, and then each step.

Each run leaves out most kinds, so that the others meet often (swarm testing). No start is picked
for a known bug: every run begins with an empty cluster.

A change here gives seeds other runs, so `check` may miss what it caught: run
`python -m bench.blind_defects` after it.
"""

from collections.abc import Sequence
from enum import Enum, auto
from random import Random
from typing import NamedTuple, TypeVar

from malachi_model.checker.model.cluster.cluster import ACTS, Act
from malachi_model.checker.model.cluster.ordered import RunStep
from malachi_model.checker.model.cluster.scripts import acts_of, kinds_of_acts, parse_task
from malachi_model.checker.model.cluster.settings import UNRELIABLE, Script
from malachi_model.checker.model.cluster.situation import topic_suffix
from malachi_model.checker.model.cluster.state import TOPIC
from malachi_model.checker.model.sampling.player import Player

_CACHE_IGNORES = ("Dice",)  # its draws follow from the seed

Item = TypeVar("Item")
MOST_ACTS = 30
USUAL = {"produce": 3, "roll": 2, "refresh": 1}
"""The kinds of acts that most runs have, with their weights: without them little can be lost."""
OF_REPLICAS = ("stop", "stop", "failover", "heal", "move")
"""The kinds of acts that do little without replicas, and are drawn more often with them."""
DELAYS = (1, 1, 2, 2, 3, 5, 8, MOST_ACTS)
"""For how many acts a message may wait."""
FEWEST_TO_LAG = 3
"""With fewer replicas, no follower can miss an acknowledged batch."""
TRIES = 8
"""How often an act is drawn again if it offers no line."""


class Dice(Random):
    """A random generator whose draws are the same in every version of Python."""

    def pick(self, choices: Sequence[Item]) -> Item:
        """Return one of the choices."""
        return choices[int(self.random() * len(choices))]

    def flip(self, chance: float) -> bool:
        """Return True with the given probability."""
        return self.random() < chance


class Theme(Enum):
    """A condition that lasts for a whole run. Independent draws would seldom add up to it."""

    NONE = auto()
    TWO_TOPICS = auto()
    BUSY_FRONTEND = auto()
    """One frontend does every act, on two topics, and its refreshes are slow."""
    LAGGING_FOLLOWERS = auto()
    """Followers often miss a batch, and a broker stops before the audit."""


THEMES = (
    Theme.BUSY_FRONTEND,
    *[Theme.TWO_TOPICS] * 3,
    *[Theme.NONE] * 8,
    *[Theme.LAGGING_FOLLOWERS] * 4,
)
"""The themes, each as often as its weight says."""


class Mix(NamedTuple):
    """How often each thing happens in one run."""

    acts: list[Act]
    """The acts, each as often as its weight says."""
    troubled: frozenset[str]
    """The kinds of acts whose messages often meet a fault or wait for later acts."""
    faults: frozenset[str]
    fault_rate: float
    delay_rate: float
    look_rate: float


def draw_cluster(dice: Dice) -> Script:
    """Draw the settings of a cluster."""
    replicas = dice.pick((1, 1, 1, 1, 2, 2, 3, 3, 3, 3, 4, 5))
    brokers = replicas + dice.pick((0, 1, 1, 2))
    racks = [*"abcde"[:replicas], "a", "b"][:brokers] if dice.flip(0.15) else ()
    return Script(
        brokers=brokers,
        replicas=replicas,
        frontends=dice.pick((2, 2, 2, 3)),
        vnodes=dice.pick((1, 2)),
        roll_at=dice.pick((0, 0, 1, 2, 3)),
        racks=" ".join(racks),
        is_hard=not racks or dice.flip(0.7),
        leaders=dice.pick(("first", "first", "alternating")),
        messages="apart",
        unreliable=UNRELIABLE,
    )


def draw_mix(dice: Dice, script: Script) -> Mix:
    """Draw the kinds of acts and faults of a run, and their rates."""
    kinds = [kind for kind, weight in USUAL.items() if dice.flip(0.85) for _ in range(weight)]
    choices = [*kinds_of_acts(), "topic", "commit", "expire", "reshape"]
    if script.replicas > 1:
        choices += OF_REPLICAS * 2
    if script.racks:
        choices += ["membership"] * 6
    own = [dice.pick(choices) for _ in range(dice.pick((1, 2, 2, 3, 3, 5)))]
    if "heal" in own:
        own.append("stop")  # there is little to heal without it
    kinds += [kind for kind in own for _ in range(dice.pick((2, 3, 5)))]
    acts = []
    for kind in dict.fromkeys(kinds):
        weighted = [each for each in acts_of(kind) for _ in range(3 if each.is_searched else 1)]
        acts += [dice.pick(weighted) for _ in range(2 * kinds.count(kind))]
    troubled = frozenset(it for it in dict.fromkeys(kinds) if dice.flip(0.7 if it in own else 0.5))
    share = dice.pick((0.15, 0.3, 0.5))
    faults = frozenset(each for each in UNRELIABLE if dice.flip(share))
    rates = dice.pick((0.15, 0.3, 0.5)), dice.pick((0.05, 0.2, 0.4)), dice.pick((0, 0.1, 0.4))
    return Mix(acts, troubled, faults, *rates)


def with_theme(mix: Mix, theme: Theme) -> Mix:
    """Return a mix with the acts and faults that a theme needs."""
    usual = [each for kind in USUAL for each in acts_of(kind) if each.is_searched]
    acts = mix.acts + usual * (len(mix.acts) // len(usual))
    if theme is Theme.BUSY_FRONTEND:
        return mix._replace(acts=acts, troubled=mix.troubled | {"refresh"})
    if theme is Theme.LAGGING_FOLLOWERS:
        faults, troubled = frozenset({"followers"}), frozenset({"produce"})
        return mix._replace(acts=acts, troubled=troubled, faults=faults, fault_rate=0.4)
    return mix


class Drawer:
    """Draws the steps of one run, and lets a player run each at once."""

    def __init__(self, dice: Dice, player: Player) -> None:
        mix, theme = draw_mix(dice, player.script), dice.pick(THEMES)
        if theme is Theme.LAGGING_FOLLOWERS and player.script.replicas < FEWEST_TO_LAG:
            theme = Theme.NONE
        self._dice, self._player = dice, player
        self._theme, self._mix = theme, with_theme(mix, theme)
        self._acts: list[Act] = []
        """The acts that have begun; a step names one by its number, from 1."""
        self._time = 0
        """How many acts have been drawn."""
        self._due: list[tuple[int, int, bool]] = []
        """For each message under way: its act, the time of its arrival, and whether it waits."""
        self._suspects: list[str] = []

    def play(self) -> None:
        """Play the run to the end of its audit, or to its first violation."""
        dice, player = self._dice, self._player
        if self._theme in {Theme.TWO_TOPICS, Theme.BUSY_FRONTEND}:
            self._begin_act("f1 creates u at once")
        for self._time in range(dice.pick((10, 16, 24, MOST_ACTS))):
            self._begin_act(self._draw_line())
            self._deliver_due_messages()
        while self._due and not player.broken:
            self._time = min(time for _, time, _ in self._due)
            self._deliver_due_messages()
        stop_rate = 1 if self._theme is Theme.LAGGING_FOLLOWERS else 0.4
        if player.script.replicas > 1 and dice.flip(stop_rate):  # the audit has to do without it
            self._begin_act(dice.pick([*ACTS["stop"].offers(player.situation())] or [""]))
        player.finish()

    def _draw_line(self) -> str:
        """Draw a script line with which an act can begin now; an empty string if none is found."""
        dice, mix, now = self._dice, self._mix, self._player.situation()
        for _ in range(0 if self._player.broken else TRIES):
            act = dice.pick(mix.acts if now.disks or dice.flip(0.5) else acts_of("produce"))
            if self._due and dice.flip(0.25):  # an act races best with its like
                act = self._acts[dice.pick(self._due)[0] - 1]
            line = dice.pick([*act.offers(now)] or [""])
            if line.endswith((" at once", " in vain")):
                if dice.flip(0.3):
                    return line
            elif line:
                is_atomic = act.kind not in mix.troubled and dice.flip(0.5)
                return f"{line} at once" if is_atomic else line
        return ""

    def _begin_act(self, line: str) -> None:
        """Begin the act of a line, with a frontend for `F`, unless an invariant broke."""
        if line and not self._player.broken:
            name = self._dice.pick(self._player.setup.frontends)
            line = line.replace("F", "f1" if self._theme is Theme.BUSY_FRONTEND else name)
            self._acts.append(ACTS[parse_task(line, is_atomic=False).name])
            self._run_step(RunStep(len(self._acts), line))

    def _deliver_due_messages(self) -> None:
        """Deliver the due messages in a random order, and then let clients read to expose harm."""
        while not self._player.broken and (
            due := [at for at, (_, time, _) in enumerate(self._due) if time <= self._time]
        ):
            at = self._dice.pick(due)
            act, _, is_late = self._due.pop(at)
            self._run_step(RunStep(act, "", 1 + sum(each == act for each, _, _ in self._due[:at])))
            if is_late:
                self._suspects.append(self._player.name)
        self._probe_frontends()

    def _probe_frontends(self) -> None:
        """Let clients read at random frontends, mostly those just hit by a fault or a delay.

        The next refresh may hide what a client would see now. These acts are not counted.
        """
        dice, player = self._dice, self._player
        names = [each for each in sorted({*self._suspects}) if dice.flip(0.7)]
        if dice.flip(self._mix.look_rate):
            names.append(dice.pick(player.setup.frontends))
        self._suspects = []
        for name in dict.fromkeys(names):
            topic = topic_suffix(dice.pick(player.situation().topics or [TOPIC]), "in")
            self._begin_act(f"the consumer reads{topic} through {name} at once")
            self._begin_act(f"{name} is asked at once")

    def _run_step(self, step: RunStep) -> None:
        """Run a step, and decide when each message that it has sent arrives."""
        dice, mix, player = self._dice, self._mix, self._player
        act = self._acts[step.act - 1]
        share = 1 if act.kind in mix.troubled else 0.1
        fault_rate, delay_rate = share * mix.fault_rate, share * mix.delay_rate
        if self._theme is Theme.BUSY_FRONTEND and act.kind == "refresh":
            delay_rate = 1
        player.play(step, lambda kind: kind in mix.faults and dice.flip(fault_rate))
        if player.played[-1].step.faults:
            self._suspects.append(player.name)
        for rate in [delay_rate] * len(player.following) + [0.7] * len(player.late):
            delay = dice.pick(DELAYS) if dice.flip(rate) else 0
            self._due.append((step.act, self._time + delay, delay > 0))
