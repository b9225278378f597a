"""Draws the course of a random run of the cluster model: which acts come when.

An *act* is an operation of a client, an operator or a timer, and begins with a script line such as
"f1 rolls". A run has four parts:

1. It begins with an empty cluster, with a topic whose records have expired, or with an *aged*
   cluster, which has a history of ordinary operation without lost messages.
2. It plays some acts of its *mix*, the few kinds of acts and faults that `mixes` has drawn for it.
   Or it plays a *sleep*, in which one frontend makes changes while the others stay idle. For
   example, f2 produces and falls asleep, f1 rolls the segment twice, and then f2 produces again.
3. It plays the acts that need what the run has built up, such as stopping brokers.
4. The faults end, and the *audit*, the final check, follows.

`act_runner` runs each act, and draws its faults and the delays of its messages.
"""

from collections.abc import Iterable, Sequence
from itertools import chain, pairwise

from malachi_model.checker.model.malachi.cluster.acts.scripts import kinds_of_acts
from malachi_model.checker.model.malachi.cluster.registry import ACTS, Act
from malachi_model.checker.model.malachi.cluster.settings import UNRELIABLE
from malachi_model.checker.model.malachi.cluster.state import segment_name
from malachi_model.checker.model.malachi.random.act_runner import MOST_ACTS, ActRunner
from malachi_model.checker.model.malachi.random.dice import Dice
from malachi_model.checker.model.malachi.random.mixes import Theme, draw_mix, draw_theme, with_theme
from malachi_model.checker.model.malachi.random.player import Player

# Each value below has beside it what it balances, but the exact numbers are guesses, and are not
# derived from anything. They decide how soon a bug is found, and never whether a run is correct.
# A change gives seeds other runs, so `check` may miss what it caught: run
# `python -m bench.detection.edits` after it. An entry that is listed twice is picked twice
# as often.

# How a run begins, and how long it is.
SECOND_TOPIC_IN_SLEEP = 0.3  # it shows mix-ups between topics, but draws acts away from the first
OLD_TOPIC = 0.4  # its offsets are about to gain a digit or a bit; other topics test the start at 0
PLACEMENT_FIRST = 0.6  # with racks; a policy or news of the racks affects only later segments
RUN_LENGTHS = (8, 14, 20, MOST_ACTS)  # in acts; short runs are cheap, and long ones reach further
RUN_LENGTHS_IF_LAGGING = (6, 10, 16)  # shorter, because changes of the replicas come on top
REPLICA_CHANGE_IF_LAGGING = 0.2  # after each act; a short copy does harm only after such a change

# An aged cluster.
FOUNDED_ON_ONE_BROKER = 0.5  # its oldest segments can then lose all replicas, unlike later ones
OLDEST_SEGMENTS = (1, 2, 4, 6)  # some rules go wrong only with a backlog, but each costs time
RESHAPES_IN_HISTORY = (0, 1, 2, 3)  # a merge needs an earlier split
RETENTION_IN_HISTORY = 0.5  # otherwise the old segments are left for healing
RUN_LENGTHS_IF_AGED = (2, 4, 8)  # shorter, because the history takes its share of the time

# How a run ends.
STOPPED_BROKERS = (0, 0, 0, 0, 1, 1, 2, 3)  # half of the audits can read every copy
STOPPED_BROKERS_IF_LAGGING = (1, 1, 2, 3)  # a short copy matters only once a longer one is gone
ROLL_BEFORE_STOPS = 0.3  # healing works on sealed segments, and so meets the latest records
FEWEST_FOR_FEW_ANSWERS = 4  # replicas; with three, a failover needs both that are left
STOPPED_BEFORE_FAILOVER = (1, 2, 2)  # two leave the bare majority of five replicas
FENCE_LOSS_RATES = (0.5, 0.35, 0.2)  # one failover for each, until one gets enough answers
LATE_VNODES = 0.1  # a handover has most to lose at the end, but only few rules depend on the ring
LATE_VNODE_COUNTS = (1, 2, 3, 4)  # with several, a topic can move more than once
LATE_COMMITS = 0.2  # few mixes have enough commits for one to repeat another

# A sleep.
SLEEPS = (1, 1, 2)  # in a second one, the frontends may have swapped their parts
CAREFUL_SLEEP = 0.65  # most others end early at a known bug of the documented rules
CHANGES_BEFORE_SLEEP = (0, 1, 1, 2)  # the sleepers then know more than a range's first segment
KINDS_OF_CHANGES_IN_SLEEP = (1, 2, 2, 3)
REPEATS_OF_CHANGE = (1, 1, 2, 3)  # a rule may cope with one missed change, and not with two
RETENTION_IN_SLEEP = 0.45  # the sleepers' views then name segments that no longer exist
REFRESH_BEFORE_SLEEP = 0.7  # otherwise the view is older than the sleep, and may know no segment
PRODUCE_BEFORE_SLEEP = 0.6  # the frontend then has an active segment and an offset counter
FAULT_RATES_BEFORE_SLEEP = (0, 0.4, 0.9)  # the last act succeeds, or fails at a late or early step
DELAY_RATES_BEFORE_SLEEP = (0, 0, 0.5)  # a delayed message lets the last act end after the changes
TIMER_AT_WAKING = 0.7  # otherwise a client is the first to meet the outdated state
TIMERS = ("refresh", "refresh", "refresh", "refresh_view", "recover")  # most frontends refresh
WEIGHT_OF_PENDING_ROLL = 4  # its fences then go to a segment that may long be sealed
WEIGHT_OF_VIEW_ALONE = 10  # with an unrecovered range, which a whole refresh would recover
ACTS_AFTER_WAKING = (0, 0, 1, 2)  # few, because the frontend soon has no outdated state left

# Another end for an edit-guided run. Little is known of what an edit needs, so each choice is even.
EARLIER_ACTS_REPEATED = 2  # they have led to the edit, and so may lead there again
DIVISORS_OF_REPEATS = (2, 4, 8)  # a repeated act weighs a half to an eighth of the whole drawn mix
TROUBLE_FOR_REPEATED_ACT = 0.5
REPEAT_AFTER_CHANGES = 0.5  # otherwise the end is drawn like the middle of any run
ROUNDS_OF_CHANGES = (1, 2, 3, 4)
RARE_ACTS_IN_CHANGE = (1, 2)
BROKERS_RETURN_BEFORE_CHANGE = 0.5  # many changes are refused while brokers are down
END_LENGTHS = (1, 2, 4, 8, 14)  # in acts; later acts may repair the edit's harm, or expose it
LAST_ACTS_AFTER_END = 0.5  # otherwise the audit sees the state as the edit has left it

Change = Sequence[str]
"""The names of some acts that one frontend runs in a row."""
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
"""What one frontend does while others sleep. Rolls, splits and merges outdate a view the most."""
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
ACTS_BEFORE_SLEEP = (
    *("produce", "produce", "produce_and_wait", "sweep", "sweep_and_fence", "reshape", "commit"),
    *("restart", "restart", "restart", "refresh", "refresh_view", "recover"),
)
"""The acts that leave a frontend with state of its own: counters, pending rolls, pending reads."""


class Drawer:
    """Draws the acts of one run. A player runs each step before the next one is drawn."""

    def __init__(self, dice: Dice, player: Player) -> None:
        self._dice, self._player = dice, player
        mix = draw_mix(dice, player.script)
        self._theme = draw_theme(dice, player.script)
        self._runner = ActRunner(dice, player, with_theme(mix, self._theme), self._theme)

    def play(self, first_lines: Iterable[str] = ()) -> None:
        """Play the whole run, up to the end of its audit or to its first violation.

        An edit-guided run may begin with some `first_lines` of its own.
        """
        dice = self._dice
        for line in first_lines:
            self._runner.begin(line)
        self._play_first_acts()
        if self._theme is Theme.SLEEPING_FRONTENDS:
            is_careful = dice.flip(CAREFUL_SLEEP)
            for _ in range(dice.pick(SLEEPS)):
                self._play_a_sleep(is_careful=is_careful)
        elif self._theme is Theme.LAGGING_FOLLOWERS:
            self._play_acts(dice.pick(RUN_LENGTHS_IF_LAGGING))
        elif self._theme is Theme.AGED_CLUSTER:
            self._play_a_history()
            self._play_acts(dice.pick(RUN_LENGTHS_IF_AGED))
        else:
            self._play_acts(dice.pick(RUN_LENGTHS))
        self._runner.deliver_all_messages()
        self._play_last_acts()
        self._player.finish()

    def _play_first_acts(self) -> None:
        """Set up the run's topics: perhaps a second one, large offsets, or a placement policy."""
        dice, runner = self._dice, self._runner
        has_sleeps = self._theme is Theme.SLEEPING_FRONTENDS
        needs_two_topics = self._theme in {Theme.TWO_TOPICS, Theme.BUSY_FRONTEND}
        if needs_two_topics or (has_sleeps and dice.flip(SECOND_TOPIC_IN_SLEEP)):
            runner.begin("f1 creates u at once")
        # Some topics begin at a large offset, as if their earlier records had expired.
        while dice.flip(OLD_TOPIC):
            runner.run_at_once("begin_at")
        if self._player.script.racks and dice.flip(PLACEMENT_FIRST):
            runner.run_at_once(dice.pick(("bind", "bind", "hear_of_racks")))

    def _play_acts(self, count: int, frontend: str = "") -> None:
        """Play `count` acts of the mix, all at `frontend` or else each at a drawn frontend."""
        dice, runner, mix = self._dice, self._runner, self._runner.mix
        for _ in range(count):
            acting = frontend or runner.draw_frontend()
            line = runner.draw_line()
            is_act_of_frontend = "F " in line
            # A refresh keeps the run from ending early at a known bug that needs a stale view. A
            # caller that names the frontend has decided for itself how old that view should be.
            if not frontend and is_act_of_frontend and dice.flip(mix.refresh_rate):
                self._catch_up(acting)
            runner.begin(line, acting)
            runner.deliver_due_messages()
            if self._theme is Theme.LAGGING_FOLLOWERS and dice.flip(REPLICA_CHANGE_IF_LAGGING):
                for act_name in dice.pick(CHANGES_OF_REPLICAS):
                    runner.run_with_messages(ACTS[act_name], acting)
            if dice.flip(mix.time_rate):
                runner.run_at_once(dice.pick(("pass_time", "pass_time", "settle")))
            runner.time += 1

    def _make_changes(self, frontend: str, changes: Iterable[Change]) -> None:
        """Let a frontend refresh, and then run each act of each change without faults."""
        self._catch_up(frontend)
        for act_name in chain.from_iterable(changes):
            self._runner.run_at_once(act_name, frontend)

    def _catch_up(self, frontend: str) -> None:
        """Let a frontend refresh its view, if it has missed a change."""
        if self._player.is_behind(frontend):
            self._runner.run_at_once("refresh", frontend)

    # An aged cluster

    def _play_a_history(self) -> None:
        """Let brokers join, ranges split and merge, old segments expire, and a broker leave."""
        dice, runner, script = self._dice, self._runner, self._player.script
        segment = ("produce", "sweep_and_fence")
        is_growing = script.brokers > 1 and dice.flip(FOUNDED_ON_ONE_BROKER)
        if is_growing:
            self._announce(script.broker_names[:1])
        self._make_changes("f1", [segment] * dice.pick(OLDEST_SEGMENTS))
        if is_growing:
            self._announce(script.broker_names)
        for _ in range(dice.pick(RESHAPES_IN_HISTORY)):
            self._make_changes("f1", [("reshape", "produce")])
        self._make_changes("f1", [segment])
        runner.run_at_once("settle")
        # A consumer stops on its way, so that its cursor grows old too.
        runner.read_in_turns("f1", runner.draw_frontend())
        if dice.flip(RETENTION_IN_HISTORY):
            sealed = self._player.situation().sealed
            for segment_id, _ in sealed[: dice.pick(range(len(sealed) + 1))]:
                runner.begin(f"f1 drops {segment_name(segment_id)} at once")
        if script.replicas == 1:
            return
        if is_growing and self._player.situation().has_full_sets:
            self._heal_without_founders()
        else:
            self._make_changes("f1", [("stop", "heal")])

    def _heal_without_founders(self) -> None:
        """Heal while a majority of the oldest segments' replicas is down.

        `full-sets` gives those segments all their replicas, so one stop would leave each healable.
        """
        script = self._player.script
        founders = script.broker_names[: script.replicas // 2 + 1]
        for broker in founders:
            self._runner.begin(f"{broker} stops at once")
        self._make_changes("f1", [("heal",)])
        # Without a majority, the rest of the run could write nothing.
        for broker in founders[1:]:
            self._runner.begin(f"{broker} comes back at once")

    def _announce(self, brokers: Sequence[str]) -> None:
        """Tell every frontend which brokers the cluster has."""
        for frontend in self._player.setup.frontends:
            self._runner.begin(f"{frontend} hears that the brokers are {' '.join(brokers)} at once")

    # The last acts

    def _play_last_acts(self) -> None:
        """Play the acts that are rare in the mix, and that need what a run has built up."""
        dice, runner, replicas = self._dice, self._runner, self._player.script.replicas
        if replicas > 1:
            self._stop_brokers()
        if replicas >= FEWEST_FOR_FEW_ANSWERS:
            self._fail_over_with_few_answers()
        if dice.flip(LATE_VNODES):
            for _ in range(dice.pick(LATE_VNODE_COUNTS)):
                runner.run_at_once("add_vnode")
        if dice.flip(LATE_COMMITS):
            # One of these three often asks for what the frontend's view already shows.
            frontend = runner.draw_frontend()
            for act_name in ("commit", "commit", dice.pick(("commit", "bind"))):
                runner.run_at_once(act_name, frontend)

    def _stop_brokers(self) -> None:
        """Stop some brokers that the audit has to do without, and perhaps heal their segments."""
        dice, runner = self._dice, self._runner
        is_lagging = self._theme is Theme.LAGGING_FOLLOWERS
        count = dice.pick(STOPPED_BROKERS_IF_LAGGING if is_lagging else STOPPED_BROKERS)
        if count and dice.flip(ROLL_BEFORE_STOPS):
            runner.run_at_once("sweep_and_fence")
        for _ in range(count):
            runner.run_at_once("stop")
        # Some runs heal while the brokers are down, since the audit first brings a majority back.
        for _ in range(dice.pick(range(count + 1))):
            runner.run_at_once("heal")

    def _fail_over_with_few_answers(self) -> None:
        """Stop a minority with the primary in it, and try failovers that lose ever fewer fences.

        So a failover is decided with the fewest answers that its rule accepts. Only in a large
        replica set does a majority of all replicas differ from a majority of those that are up.
        """
        dice, runner, player = self._dice, self._runner, self._player
        # A failover needs an active segment (a head), which a produce opens.
        if not player.broken and not player.situation().heads:
            runner.run_at_once("all_come_back")
            self._make_changes("f1", [("produce",)])
        if player.broken or not (heads := player.situation().heads):
            return
        segment_id, head = dice.pick(heads)
        # The primary is the first of the replica set.
        for broker in head.replica_set[: dice.pick(STOPPED_BEFORE_FAILOVER)]:
            now = player.situation()
            leaves_a_majority = 2 * (len(now.down) + 1) < player.script.replicas
            if broker in now.live and leaves_a_majority:
                runner.begin(f"{broker} stops at once")
        frontend = runner.draw_frontend()
        for loss_rate in FENCE_LOSS_RATES:
            if segment_id not in dict(player.situation().heads):
                return
            losing_fences = runner.mix._replace(
                troubled=frozenset({"failover"}),
                faults=frozenset({"fences"}),
                fault_rate=loss_rate,
                delay_rate=0,
                probe_rate=0,
            )
            with runner.with_mix(losing_fences):
                runner.begin("F fails over", frontend)
                runner.deliver_all_messages()

    # Sleep

    def _play_a_sleep(self, *, is_careful: bool) -> None:
        """Let all frontends but one stay idle while that one makes changes, and then wake them.

        The idle frontends then act on outdated state. A careful run deletes no topic and no last
        segment, and no frontend writes before it has refreshed. With the documented rules, each of
        these mostly ends a run at a known bug.
        """
        dice, frontends = self._dice, self._player.setup.frontends
        awake = dice.pick(frontends)
        sleepers = [frontend for frontend in frontends if frontend != awake]
        choices: list[Change] = [*CHANGES]
        if not is_careful:
            choices += REMOVALS
        if self._player.script.replicas > 1:
            choices += CHANGES_OF_REPLICAS

        count = dice.pick(CHANGES_BEFORE_SLEEP)
        before_sleep = [dice.pick((ROLL, ROLL, dice.pick(choices))) for _ in range(count)]
        self._make_changes(awake, [("produce",), *before_sleep])
        for sleeper in sleepers:
            self._fall_asleep(sleeper, is_careful=is_careful)

        chosen = [dice.pick(choices) for _ in range(dice.pick(KINDS_OF_CHANGES_IN_SLEEP))]
        during_sleep = [change for change in chosen for _ in range(dice.pick(REPEATS_OF_CHANGE))]
        self._make_changes(awake, during_sleep)
        self._runner.deliver_all_messages()
        if dice.flip(RETENTION_IN_SLEEP):
            self._drop_old_segments(awake)

        for sleeper in sleepers:
            self._wake(sleeper, awake, is_careful=is_careful)

    def _drop_old_segments(self, frontend: str) -> None:
        """Remove all segments but the last of each range, as retention does in a long sleep."""
        self._catch_up(frontend)
        now = self._player.situation()
        for segment_id, next_id in pairwise(sorted(now.listed.segments)):
            if segment_id.range_id == next_id.range_id and segment_id in dict(now.sealed):
                self._runner.begin(f"F drops {segment_name(segment_id)} at once", frontend)

    def _fall_asleep(self, frontend: str, *, is_careful: bool) -> None:
        """Let a frontend build up state of its own before it becomes idle.

        Its last act often meets a fault, or ends only after the sleep.
        """
        dice, runner = self._dice, self._runner
        if is_careful or dice.flip(REFRESH_BEFORE_SLEEP):
            runner.run_at_once("refresh", frontend)
        if dice.flip(PRODUCE_BEFORE_SLEEP):
            runner.run_at_once("produce", frontend)
        with_every_fault = runner.mix._replace(
            troubled=frozenset(kinds_of_acts()),
            faults=frozenset(UNRELIABLE),
            fault_rate=dice.pick(FAULT_RATES_BEFORE_SLEEP),
            delay_rate=dice.pick(DELAY_RATES_BEFORE_SLEEP),
        )
        with runner.with_mix(with_every_fault):
            runner.run_with_messages(ACTS[dice.pick(ACTS_BEFORE_SLEEP)], frontend)

    def _wake(self, sleeper: str, awake: str, *, is_careful: bool) -> None:
        """Let an idle frontend act again, mostly beginning with a timer that uses its old state.

        A consumer then reads alternately from it and from the up-to-date frontend `awake`.
        """
        dice, runner, state = self._dice, self._runner, self._player.frontend(sleeper)
        timers: list[str] = [*TIMERS]
        if state.rolling:
            timers += ["send_fences"] * WEIGHT_OF_PENDING_ROLL
        if state.unrecovered:
            timers += ["refresh_view"] * WEIGHT_OF_VIEW_ALONE
        if is_careful or dice.flip(TIMER_AT_WAKING):
            runner.run_at_once(dice.pick(timers), sleeper)
        runner.read_in_turns(awake, sleeper)
        if is_careful:
            self._catch_up(sleeper)
        runner.run_at_once(dice.pick(("produce", "produce_and_wait")), sleeper)
        self._play_acts(dice.pick(ACTS_AFTER_WAKING), sleeper)

    # Another end for an edit-guided run

    def go_on(self, favoured: Sequence[Act]) -> None:
        """Draw another end for a run of which the player has played the first steps.

        The edit-guided runs use this. Beside its own mix, the new end repeats the `favoured` acts,
        which have run edited code, and some of the acts that have led to this state.
        """
        dice, runner = self._dice, self._runner
        runner.take_over()
        earlier = list(dict.fromkeys(runner.acts))
        some_earlier = [dice.pick(earlier) for _ in range(min(len(earlier), EARLIER_ACTS_REPEATED))]
        repeated = _repeatable([*favoured, *some_earlier])
        self._add_to_mix(repeated)
        runner.deliver_due_messages()
        if dice.flip(REPEAT_AFTER_CHANGES):
            for _ in range(dice.pick(ROUNDS_OF_CHANGES)):
                self._change_and_repeat(_repeatable(favoured) or repeated)
        elif self._theme is Theme.SLEEPING_FRONTENDS:
            self._play_a_sleep(is_careful=dice.flip(CAREFUL_SLEEP))
        else:
            self._play_acts(dice.pick(END_LENGTHS))
        runner.deliver_all_messages()
        if dice.flip(LAST_ACTS_AFTER_END):
            self._play_last_acts()
        self._player.finish()

    def _add_to_mix(self, acts: list[Act]) -> None:
        """Make these acts frequent in the rest of the run, and let faults hit some of them."""
        dice, mix = self._dice, self._runner.mix
        weight = len(mix.acts) // dice.pick(DIVISORS_OF_REPEATS)
        troubled = {act.kind for act in acts if dice.flip(TROUBLE_FOR_REPEATED_ACT)}
        self._runner.mix = mix._replace(
            acts=mix.acts + acts * weight, troubled=mix.troubled | troubled
        )

    def _change_and_repeat(self, acts: Sequence[Act]) -> None:
        """Change the cluster's state, and begin `acts` once more, so that they meet the change.

        The change includes acts that are drawn evenly from all acts, however rare in the mixes.
        """
        dice, runner = self._dice, self._runner
        frontend = runner.draw_frontend()
        act_names = [name for name, act in ACTS.items() if act.kind]
        rare = [dice.pick(act_names) for _ in range(dice.pick(RARE_ACTS_IN_CHANGE))]
        recovery = ["all_come_back"] if dice.flip(BROKERS_RETURN_BEFORE_CHANGE) else []
        self._make_changes(frontend, [recovery, rare, dice.pick(CHANGES)])
        for act in acts:
            line = runner.line_of(act, is_valid=True)
            # The act runs at the frontend that has made the change, or at a drawn one.
            runner.begin(line, dice.pick((frontend, "")))
            runner.deliver_due_messages()
        runner.time += 1


def _repeatable(acts: Iterable[Act]) -> list[Act]:
    """Leave out the acts that have no kind: they belong to a run's start or to its audit."""
    return [act for act in acts if act.kind]
