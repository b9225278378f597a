"""Draws a run from a seed: its cluster, its few kinds of acts and faults, and then each step.

Most bugs need a few particular operations and faults to meet, which seldom happens if every run has
all kinds of them. So each run leaves out most kinds (swarm testing). For example, one seed may
choose only produces, rolls and failovers, and lose only fences. Its run then has many failovers
that race with a roll. No start is picked for a known bug: every run begins with an empty cluster,
or with a topic whose records have expired.

An *act* is an operation of a client, an operator or a timer, and begins with a script line such as
"f1 rolls". In a line, `F` stands for any frontend, `at once` makes the act and its messages one
step, and `in vain` marks a request that has to be refused. A *head* is an active segment. The
*audit* is the final check, after the faults have ended.

A value that is listed several times in a `pick` is that much more likely. The weights and
probabilities are heuristics: they decide how soon a bug is found, and never whether a run is
correct.

These values are fixed, each for a reason:

- There are two topics, two groups and up to three frontends. No rule counts them, so one more only
  makes it rarer that two acts meet.
- Range ids begin at 0, and a child's offsets and segments too: no history leads to other values.
- Records differ in size only by their key. Limits of size are drawn in bytes instead.

A change here gives seeds other runs, so `check` may miss what it caught: run
`python -m bench.blind_defects` after it.
"""

from collections.abc import Iterable, Sequence
from enum import Enum, auto
from itertools import chain, pairwise
from typing import NamedTuple

from malachi_model.checker.model.cluster.cluster import ACTS, Act
from malachi_model.checker.model.cluster.ordered import RunStep, parse_step
from malachi_model.checker.model.cluster.scripts import acts_of, kinds_of_acts, parse_task
from malachi_model.checker.model.cluster.settings import UNRELIABLE, Script
from malachi_model.checker.model.cluster.situation import topic_suffix
from malachi_model.checker.model.cluster.state import TOPIC, segment_name
from malachi_model.checker.model.sampling.arguments import with_drawn_arguments
from malachi_model.checker.model.sampling.dice import Dice
from malachi_model.checker.model.sampling.player import Player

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
WINDOWS = (1, 2, 3, 10, 60, 5000)
"""The timeouts of a fence, in milliseconds."""
ROLL = ("sweep_and_fence", "produce")
CHANGES = (
    *[ROLL] * 5,
    *[("reshape", "produce")] * 3,
    *[("reshape",)] * 2,
    ("sweep", "send_fences"),
    ("commit",),
    ("pass_time",),
    ("move_topic",),
)
"""What one frontend does while others sleep: rows of acts, each as often as its weight says."""
REMOVALS = (
    *[("expire",)] * 3,
    ("drop",),
    *[("create_again", "produce")] * 2,
    *[("end_topic", "end_topic", "create", "create", "produce")] * 2,
)
"""The changes that may remove a range's last segment, or a whole topic."""
CHANGES_OF_REPLICAS = (
    ("fail_over", "produce"),
    ("stop_and_fail_over", "all_come_back", "produce"),
    ("isolate", "produce", "fail_over", "come_back", "cut_overruns"),
    ("isolate", "produce", "come_back", "sweep_and_fence"),
    ("isolate", "produce", "come_back", "stop", "refresh", "all_come_back"),
    ("stop", "produce", "come_back", "sweep_and_fence"),
    ("sweep_and_fence", "stop", "heal", "all_come_back"),
    ("replace_replica",),
)
"""The changes that need replicas. Most leave the copies of a segment with different ends."""
LAST_ACTS = (
    *("produce", "produce", "produce_and_wait", "sweep", "sweep_and_fence", "reshape", "commit"),
    *("restart", "restart", "restart", "refresh", "refresh_view", "recover"),
)
"""The acts that leave a frontend with state of its own: heads, counters, rolls, pending reads."""
READS = ("consume_anew", "page_history", "read_history", "read_offsets", "read_at")
"""The ways to read that a probe uses now and then, beside a consumer that goes on."""


class Theme(Enum):
    """A condition that lasts for a whole run. Independent draws would seldom add up to it."""

    NONE = auto()
    TWO_TOPICS = auto()
    BUSY_FRONTEND = auto()
    """One frontend does every act, on two topics, and its refreshes are slow."""
    LAGGING_FOLLOWERS = auto()
    """Followers often miss a batch, replicas change, and brokers stop before the audit."""
    SLEEPING_FRONTENDS = auto()
    """Frontends that hold state do nothing while another makes many changes, and then act."""


THEMES = (
    *[Theme.BUSY_FRONTEND] * 2,
    *[Theme.TWO_TOPICS] * 3,
    *[Theme.NONE] * 7,
    *[Theme.LAGGING_FOLLOWERS] * 3,
    *[Theme.SLEEPING_FRONTENDS] * 5,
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
    time_rate: float
    """How often time passes, or things settle, after an act."""
    care_rate: float
    """How often a frontend that is behind refreshes before it acts.

    Most known holes need a stale view, and a run ends at its first harm.
    """


def draw_cluster(dice: Dice) -> Script:
    """Draw the settings of a cluster, mostly a small one, in which acts meet more often."""
    replicas = dice.pick((1, 1, 1, 1, 2, 2, 3, 3, 3, 3, 4, 5))
    brokers = replicas + dice.pick((0, 1, 1, 2, 3) if replicas > 1 else (0, 1, 1, 2))
    domains = dice.pick((replicas, *range(1, replicas + 1)))
    # Racks spread the replicas of a segment, so they matter little if it has only one.
    racks = _draw_racks(dice, brokers, domains) if dice.flip(0.05 if replicas == 1 else 0.2) else []
    window = dice.pick(WINDOWS)
    return Script(
        brokers=brokers,
        replicas=replicas,
        frontends=dice.pick((2, 2, 2, 3)),
        vnodes=dice.pick((1, 2)),
        roll_at=dice.pick((0, 0, 0, 1, 1, 2, 2, 3, 5)),
        racks=" ".join(racks),
        is_hard=not racks or dice.flip(0.7),
        leaders=dice.pick(("first", "first", "alternating", "hashed")),
        messages="apart",
        unreliable=UNRELIABLE,
        window=window,
        # The clock's steps lie on both sides of the timeout.
        tick=dice.pick((0, 1, window // 2, window - 1, window + 1)),
        bits=dice.pick((1, 2, 2, 2, 2, 2, 3, 3)),
        domains=domains if racks else 0,
    )


def _draw_racks(dice: Dice, brokers: int, least: int) -> list[str]:
    """Draw the rack of each broker, so that there are at least `least` racks."""
    racks = [*"abcde"[:least]]
    while len(racks) < brokers:
        racks.insert(dice.pick(range(len(racks) + 1)), dice.pick("abcdef"[: least + 1]))
    return racks


def draw_mix(dice: Dice, script: Script) -> Mix:
    """Draw the kinds of acts and faults of a run, and their rates."""
    # Even a usual kind is missing in some runs, because it may hide a bug: a refresh, for example,
    # repairs a stale view.
    kinds = [kind for kind, weight in USUAL.items() if dice.flip(0.85) for _ in range(weight)]
    choices = [*kinds_of_acts(), "topic", "commit", "expire", "reshape"]
    if script.replicas > 1:
        choices += OF_REPLICAS * 2
    if script.racks:
        choices += ["membership"] * 6 + ["commit"] * 3
    # These few kinds are the run's speciality, and are more often hit by faults.
    own = [dice.pick(choices) for _ in range(dice.pick((1, 2, 2, 3, 3, 5)))]
    if "heal" in own:
        own.append("stop")  # there is little to heal without it
    kinds += [kind for kind in own for _ in range(dice.pick((2, 3, 5)))]
    acts = []
    for kind in dict.fromkeys(kinds):
        # Within a kind, the basic acts, which the exhaustive search tries too, are favoured.
        weighted = [each for each in acts_of(kind) for _ in range(3 if each.is_searched else 1)]
        acts += [dice.pick(weighted) for _ in range(2 * kinds.count(kind))]
    troubled = frozenset(it for it in dict.fromkeys(kinds) if dice.flip(0.7 if it in own else 0.5))
    share = dice.pick((0.15, 0.3, 0.5))
    faults = frozenset(each for each in UNRELIABLE if dice.flip(share))
    return Mix(
        acts,
        troubled,
        faults,
        fault_rate=dice.pick((0.15, 0.3, 0.5)),
        delay_rate=dice.pick((0.05, 0.2, 0.4)),
        look_rate=dice.pick((0, 0.1, 0.3)),
        time_rate=dice.pick((0, 0, 0.1, 0.3)),
        care_rate=dice.pick((0, 0, 0.7, 1)),
    )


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
    """Draws the steps of one run. A player runs each step before the next one is drawn."""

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
        """The frontends that a fault or a delay has just hit, at which clients read next."""

    def play(self) -> None:
        """Play the whole run, up to the end of its audit or to its first violation."""
        dice, player = self._dice, self._player
        is_sleepy = self._theme is Theme.SLEEPING_FRONTENDS
        has_two_topics = self._theme in {Theme.TWO_TOPICS, Theme.BUSY_FRONTEND}
        if has_two_topics or (is_sleepy and dice.flip(0.3)):
            self._begin_act("f1 creates u at once")
        # Some topics begin at a large offset, as if their earlier records had expired.
        while dice.flip(0.4):
            self._run_at_once("begin_at")
        if player.script.racks and dice.flip(0.6):
            self._run_at_once(dice.pick(("bind", "bind", "hear_of_racks")))
        if is_sleepy:
            is_careful = dice.flip(0.65)
            for _ in range(dice.pick((1, 1, 2))):
                self._play_a_sleep(is_careful=is_careful)
        elif self._theme is Theme.LAGGING_FOLLOWERS:
            self._play_acts(dice.pick((6, 10, 16)))
        else:
            self._play_acts(dice.pick((8, 14, 20, MOST_ACTS)))
        self._deliver_all_messages()
        self._play_last_acts()
        player.finish()

    def go_on(self, favoured: Sequence[Act]) -> None:
        """Draw another end for a run of which the player has played the first steps.

        The edit-guided runs use this. Beside its own mix, the new end repeats the `favoured` acts,
        which have reached the edit, and some of the acts that have led to this state.
        """
        dice, player, mix = self._dice, self._player, self._mix
        lines = [each.step.line for each in player.played if each.step.line]
        self._acts = [ACTS[parse_task(line, is_atomic=False).name] for line in lines]
        # The messages that are still in flight get new times of arrival.
        for message in player.messages:
            delay = dice.pick(DELAYS) if dice.flip(0.5) else 0
            self._due.append((parse_step(message.words).act, delay, delay > 0))
        earlier = [*dict.fromkeys(self._acts)]
        again = [*favoured, *(dice.pick(earlier) for _ in earlier[:2])]
        again = [each for each in again if each.kind]  # the others belong to the start or the audit
        self._mix = mix._replace(
            acts=mix.acts + again * (len(mix.acts) // dice.pick((2, 4, 8))),
            troubled=mix.troubled | {each.kind for each in again if dice.flip(0.5)},
        )
        self._suspects = [player.name] if player.played else []
        self._deliver_due_messages()
        if dice.flip(0.5):
            for _ in range(dice.pick((1, 2, 3, 4))):
                self._change_and_repeat([each for each in favoured if each.kind] or again)
        elif self._theme is Theme.SLEEPING_FRONTENDS:
            self._play_a_sleep(is_careful=dice.flip(0.65))
        else:
            self._play_acts(dice.pick((1, 2, 4, 8, 14)))
        self._deliver_all_messages()
        if dice.flip(0.5):
            self._play_last_acts()
        player.finish()

    def _change_and_repeat(self, acts: Sequence[Act]) -> None:
        """Change the state, and begin some acts once more, so that they meet what has changed.

        Here each act is as likely as any other, however rare it is in the mixes.
        """
        dice, name = self._dice, self._draw_frontend()
        rare = [dice.pick([it for it in ACTS if ACTS[it].kind]) for _ in range(dice.pick((1, 2)))]
        recovery = ["all_come_back"] if dice.flip(0.5) else []
        self._make_changes(name, [recovery, rare, dice.pick(CHANGES)])
        for act in acts:
            self._begin_act(self._line_of(act, is_valid=True), dice.pick((name, "")))
            self._deliver_due_messages()
        self._time += 1

    def _play_last_acts(self) -> None:
        """Play the acts that are rare in the mix, and that need what a run has built up."""
        dice, player = self._dice, self._player
        if player.script.replicas > 1:
            self._stop_brokers()
        if player.script.replicas > FEWEST_TO_LAG:
            self._fail_over_with_few_answers()
        for _ in range(dice.pick((1, 2, 3, 4)) if dice.flip(0.1) else 0):
            self._run_at_once("add_vnode")
        if dice.flip(0.2):  # one of these often asks for what the frontend's view already shows
            name = self._draw_frontend()
            for each in ("commit", "commit", dice.pick(("commit", "bind"))):
                self._run_at_once(each, name)

    def _play_acts(self, count: int, name: str = "") -> None:
        """Draw some acts from the mix, for the frontend `name` or each for any frontend."""
        dice, mix = self._dice, self._mix
        for _ in range(count):
            acting = name or self._draw_frontend()
            line = self._draw_line()
            # A refresh first keeps the run from ending early at a known bug that needs a stale
            # view.
            if not name and "F " in line and dice.flip(mix.care_rate):
                self._catch_up(acting)
            self._begin_act(line, acting)
            self._deliver_due_messages()
            if self._theme is Theme.LAGGING_FOLLOWERS and dice.flip(0.2):
                for each in dice.pick(CHANGES_OF_REPLICAS):
                    self._begin_act(self._line_of(ACTS[each], is_valid=True), acting)
                    self._deliver_due_messages()
            if dice.flip(mix.time_rate):
                self._run_at_once(dice.pick(("pass_time", "pass_time", "settle")))
            self._time += 1

    def _stop_brokers(self) -> None:
        """Stop some brokers that the audit has to do without, and perhaps heal their segments."""
        dice, is_lagging = self._dice, self._theme is Theme.LAGGING_FOLLOWERS
        count = dice.pick((1, 1, 2, 3) if is_lagging else (0, 0, 0, 0, 1, 1, 2, 3))
        if count and dice.flip(0.3):  # so that healing meets the latest records
            self._run_at_once("sweep_and_fence")
        for _ in range(count):
            self._run_at_once("stop")
        for _ in range(dice.pick(range(count + 1))):  # the audit first brings a majority back
            self._run_at_once("heal")

    def _fail_over_with_few_answers(self) -> None:
        """Stop a minority with the primary in it, and try failovers that lose ever fewer fences.

        So a decision meets the fewest answers that it accepts. Only in a large replica set does a
        majority of all replicas differ from one of those that are up.
        """
        dice, player, usual = self._dice, self._player, self._mix
        if not player.broken and not player.situation().heads:
            self._run_at_once("all_come_back")
            self._make_changes("f1", [("produce",)])
        if player.broken or not (heads := player.situation().heads):
            return
        segment_id, head = dice.pick(heads)
        for broker in head.replica_set[: dice.pick((1, 2, 2))]:
            now = player.situation()
            if broker in now.live and 2 * (len(now.down) + 1) < player.script.replicas:
                self._begin_act(f"{broker} stops at once")
        name = self._draw_frontend()
        for rate in (0.5, 0.35, 0.2):
            if segment_id in dict(player.situation().heads):
                troubled, faults = frozenset({"failover"}), frozenset({"fences"})
                self._mix = usual._replace(
                    troubled=troubled, faults=faults, fault_rate=rate, delay_rate=0, look_rate=0
                )
                self._begin_act("F fails over", name)
                self._deliver_all_messages()
        self._mix = usual

    # Sleep

    def _play_a_sleep(self, *, is_careful: bool) -> None:
        """Let all frontends but one stay idle while that one makes changes, and then wake them.

        The idle frontends then act on outdated state. A careful run deletes no topic and no last
        segment, and no frontend writes before it has refreshed. With the documented rules, each of
        these mostly ends a run at a known bug.
        """
        dice, player, names = self._dice, self._player, self._player.setup.frontends
        awake = dice.pick(names)
        sleepers = [each for each in names if each != awake]
        changes = [*CHANGES, *(() if is_careful else REMOVALS)]
        changes += CHANGES_OF_REPLICAS if player.script.replicas > 1 else ()
        past = [dice.pick((ROLL, ROLL, dice.pick(changes))) for _ in range(dice.pick((0, 1, 1, 2)))]
        self._make_changes(awake, [("produce",), *past])
        for name in sleepers:
            self._fall_asleep(name, is_careful=is_careful)
        # A change often comes twice or more, as a rule may cope with just one that it has missed.
        kinds = [dice.pick(changes) for _ in range(dice.pick((1, 2, 2, 3)))]
        self._make_changes(awake, [it for it in kinds for _ in range(dice.pick((1, 1, 2, 3)))])
        self._deliver_all_messages()
        if dice.flip(0.45):
            self._drop_old_segments(awake)
        for name in sleepers:
            self._wake(name, awake, is_careful=is_careful)

    def _make_changes(self, name: str, changes: Iterable[Sequence[str]]) -> None:
        """Let a frontend refresh, and then run each change, a list of acts, without faults."""
        self._catch_up(name)
        for each in chain.from_iterable(changes):
            self._run_at_once(each, name)

    def _drop_old_segments(self, name: str) -> None:
        """Remove all segments but the last of each range, as retention does in a long sleep."""
        self._catch_up(name)
        now = self._player.situation()
        for one, following in pairwise(sorted(now.listed.segments)):
            if one.range_id == following.range_id and one in dict(now.sealed):
                self._begin_act(f"F drops {segment_name(one)} at once", name)

    def _fall_asleep(self, name: str, *, is_careful: bool) -> None:
        """Let a frontend build up state of its own before it becomes idle.

        Its last act often meets a fault, or ends only after the sleep.
        """
        dice, usual = self._dice, self._mix
        if is_careful or dice.flip(0.7):
            self._run_at_once("refresh", name)
        if dice.flip(0.6):
            self._run_at_once("produce", name)
        self._mix = usual._replace(
            troubled=frozenset(kinds_of_acts()),
            faults=frozenset(UNRELIABLE),
            fault_rate=dice.pick((0, 0.4, 0.9)),
            delay_rate=dice.pick((0, 0, 0.5)),
        )
        self._begin_act(self._line_of(ACTS[dice.pick(LAST_ACTS)], is_valid=True), name)
        self._deliver_due_messages()
        self._mix = usual

    def _wake(self, name: str, awake: str, *, is_careful: bool) -> None:
        """Let an idle frontend act again, mostly beginning with a timer that uses its old state.

        A consumer then reads alternately from it and from the up-to-date frontend `awake`.
        """
        dice, front = self._dice, self._player.frontend(name)
        timers = ["refresh", "refresh", "refresh", "refresh_view", "recover"]
        timers += ["send_fences"] * 4 if front.rolling else ()
        timers += ["refresh_view"] * 10 if front.unrecovered else ()  # a refresh would recover too
        if is_careful or dice.flip(0.7):
            self._run_at_once(dice.pick(timers), name)
        self._read_in_turns(awake, name)
        if is_careful:
            self._catch_up(name)
        self._run_at_once(dice.pick(("produce", "produce_and_wait")), name)
        self._play_acts(dice.pick((0, 0, 1, 2)), name)

    def _catch_up(self, name: str) -> None:
        """Let a frontend refresh its view, if it has missed a change."""
        if self._player.is_behind(name):
            self._run_at_once("refresh", name)

    # Acts

    def _draw_frontend(self) -> str:
        """Draw the frontend of an act."""
        is_busy = self._theme is Theme.BUSY_FRONTEND
        return "f1" if is_busy else self._dice.pick(self._player.setup.frontends)

    def _line_of(self, act: Act, *, is_valid: bool = False) -> str:
        """Draw a line with which an act can begin now; an empty string if there is none.

        With `is_valid`, requests that have to be refused are left out.
        """
        if self._player.broken:
            return ""
        now = self._player.situation()
        lines = [each for each in act.offers(now) if not (is_valid and each.endswith(" in vain"))]
        if act.kind == "stop":  # the fault of a primary has most effects
            primaries = {it for _, one in (*now.sealed, *now.heads) for it in one.replica_set[:1]}
            lines += [each for each in lines if not primaries.isdisjoint(each.split())] * 3
        return with_drawn_arguments(self._dice.pick(lines), self._dice, now) if lines else ""

    def _draw_line(self) -> str:
        """Draw the line of an act of the mix that can begin now; empty if none is found."""
        dice, mix = self._dice, self._mix
        for _ in range(0 if self._player.broken else TRIES):
            # While nothing is stored, half of the acts are produces: there is nothing to lose yet.
            is_usual = self._player.disks or dice.flip(0.5)
            act = dice.pick(mix.acts if is_usual else acts_of("produce"))
            if self._due and dice.flip(0.25):  # an act races best with its like
                act = self._acts[dice.pick(self._due)[0] - 1]
            line = self._line_of(act)
            # Such a line is only one step, or is refused, so most of them are drawn again.
            if line.endswith((" at once", " in vain")):
                if dice.flip(0.3):
                    return line
            elif line:
                is_atomic = act.kind not in mix.troubled and dice.flip(0.5)
                return f"{line} at once" if is_atomic else line
        return ""

    def _run_at_once(self, act: str, name: str = "") -> None:
        """Run a valid line of the named act as one step, if it offers one."""
        if line := self._line_of(ACTS[act], is_valid=True):
            self._begin_act(f"{line.removesuffix(' at once')} at once", name)

    def _begin_act(self, line: str, name: str = "") -> None:
        """Begin the act of a line, with `name` or any frontend for `F`, unless the run is over."""
        if line and not self._player.broken:
            line = line.replace("F", name or self._draw_frontend())
            self._acts.append(ACTS[parse_task(line, is_atomic=False).name])
            self._run_step(RunStep(len(self._acts), line))

    # Messages

    def _deliver_all_messages(self) -> None:
        """Deliver all messages in flight, in the order of their times of arrival."""
        while self._due and not self._player.broken:
            self._time = min(time for _, time, _ in self._due)
            self._deliver_due_messages()

    def _deliver_due_messages(self) -> None:
        """Deliver the due messages in a random order, and then let clients read to expose harm."""
        while not self._player.broken and (
            due := [at for at, (_, time, _) in enumerate(self._due) if time <= self._time]
        ):
            at = self._dice.pick(due)
            act, _, is_late = self._due.pop(at)
            # A step names its message by its position among those of the same act.
            self._run_step(RunStep(act, "", 1 + sum(each == act for each, _, _ in self._due[:at])))
            if is_late:
                self._suspects.append(self._player.name)
        self._probe_frontends()

    def _run_step(self, step: RunStep) -> None:
        """Run a step, and decide when each message that it has sent arrives."""
        dice, mix, player = self._dice, self._mix, self._player
        act = self._acts[step.act - 1]
        # Faults concentrate on a few kinds of acts, so that the others can build up state.
        share = 1 if act.kind in mix.troubled else 0.1
        fault_rate, delay_rate = share * mix.fault_rate, share * mix.delay_rate
        if self._theme is Theme.BUSY_FRONTEND and act.kind == "refresh":
            delay_rate = 1
        player.play(step, lambda kind: kind in mix.faults and dice.flip(fault_rate))
        if player.played[-1].step.faults:
            self._suspects.append(player.name)
        # No act waits for a `late` message, such as a duplicate, so most of those are delayed.
        for rate in [delay_rate] * len(player.following) + [0.7] * len(player.late):
            delay = dice.pick(DELAYS) if dice.flip(rate) else 0
            self._due.append((step.act, self._time + delay, delay > 0))

    # Probes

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
            if dice.flip(0.1):
                self._read_in_turns(dice.pick(player.setup.frontends), name)
            elif dice.flip(0.15):
                self._run_at_once(dice.pick(READS), name)
            else:
                topic = topic_suffix(dice.pick(player.situation().topics or [TOPIC]), "in")
                self._begin_act(f"the consumer reads{topic} through {name}")
            self._begin_act(f"{name} is asked at once")

    def _read_in_turns(self, one: str, other: str) -> None:
        """Let a consumer take small pages from two frontends in turn.

        So its cursor meets each frontend at many places, and not only at a range's start or end.
        """
        dice = self._dice
        topic = topic_suffix(dice.pick(self._player.situation().topics or [TOPIC]), "in")
        consumer = f"consumer {dice.pick(range(2, 10))}"
        for name in (one, other) * dice.pick((1, 2, 3)):
            page = f"a page of {dice.pick((1, 2, 3))}"
            self._begin_act(f"{consumer} reads {page}{topic} through {name}")
