"""Generates a random run of the target as a series of episodes.

An *episode* is a request, some ticks or a fault, together with the messages that it causes, and
`episodes` has about twenty kinds of them. This module decides which episodes a run has:

1. The run begins with the opening requests of its *mix*, which holds its kinds of requests and
   faults. Some runs then lose one broker after the other, with time for healing in between.
2. Random episodes follow for some hundred steps. Each run has its own weights for them (swarm
   testing). For example, one run may have mostly partitions and repeated messages.
3. The last faults hit, and the `LivenessPhase` checks that the cluster recovers.
"""

from collections.abc import Callable
from contextlib import nullcontext

from malachi_model.extensions.target.model.playing.liveness import LivenessPhase, Serve
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.random.episodes import Episodes
from malachi_model.extensions.target.model.random.mixes import Dice, Mix, with_later_options
from malachi_model.extensions.target.model.simulator.actions import Drop, Stop

# The rates and counts of this module. Each has its reason beside it, but the exact values are not
# derived from anything. `bench/detection/target_defects.py` shows what a change does to the bugs
# found. An entry that is listed twice in a tuple is chosen twice as often.

# How a run begins.
EARLY_PARTITION = 0.4  # an empty cluster has races of its own, such as for its first segment
CALM_OPENING = 0.5  # with held messages, the opening requests often get stuck
LOSSES_IN_TURN = 0.15  # added again for each spare broker, since healing then has more to do
OPENINGS = (
    0,
    1,
    1,
    2,
)  # how often the opening requests are sent; a second time deepens the history
FEWEST_REPLICAS_FOR_A_LOSS = 3  # with fewer, a majority needs every copy

# The middle of a run.
RUN_STEPS = (250, 720)  # the least and the most; a longer run reaches further, but costs more
LEAST_RANDOM_STEPS = 100  # even after a long beginning
WEIGHT_FACTORS = (0.3, 1, 1, 3)  # so one episode may be ten times as favoured as another
RESTART_STOPPED = 0.3  # after each episode, so a node stays down for about three of them

# Brokers that are lost one after the other.
LOSSES = (2, 2, 3)  # a flaw of healing loses records only at the second loss
HEALING_TICKS = 7  # for a coordinator to notice a loss, seal the segment, and replace the copy
STEPS_AFTER_HEALTH = (0, 0, 1, 40)  # a healthy result has to stay true until the next loss
DEATH_IF_SPARE = 0.8  # otherwise the broker returns with an empty disk
NOTICE_BEFORE_HEALING = 0.7  # for each frontend and vnode; the others keep an outdated picture
PRODUCE_BEFORE_HEALTH = 0.7  # so that an active segment has records to lose
RETIRE_LIVE_BROKER = 0.25  # it is drained, and may be the next to be lost
DEATH_AFTER_HEALTH = 0.5  # otherwise the broker returns with an empty disk

# How a run ends.
LAST_VNODES_JOIN = 0.6  # a handover has most to lose at the end
LAST_ROLL = 0.5  # some invariants are checked only when a segment is sealed
LAST_LOSS_IS_DAMAGE = 0.85  # a lost disk would rule out most further losses
MOST_LAST_LOSSES = 3  # the liveness phase has to heal them all
LOSS_RATES_OF_HELD = (0.5, 1)  # if all held messages arrived, no retry would be needed
STOP_SPARE_NODE = 0.8  # one frontend and one coordinator have to be enough
LASTING_CUT = 0.2  # in the liveness phase; it takes several timeouts, so it is expensive
LIMITED_LINKS = 0.1  # in the liveness phase
LIMITED_LINKS_AFTER_SPLITS = 0.8  # reading through a parent range takes the most messages

Episode = Callable[[Episodes], None]


class EpisodeRun:
    """Draws the episodes of one run, and plays them."""

    def __init__(self, dice: Dice, player: Player, mix: Mix) -> None:
        self.dice = dice
        self.player = player
        self.network = player.network
        self.layout = player.network.layout
        self.mix = mix
        self.episodes = Episodes(dice, player, mix)
        self.traffic, self.victims = self.episodes.traffic, self.episodes.victims
        self._spares = len(self.layout.settings.first_disks) - self.layout.settings.replicas
        """How many more brokers the cluster has at its start than one segment needs."""
        self._weights = self._draw_weights()

    def play(self) -> None:
        """Play a run from its beginning. Raises ViolationError at its first violation."""
        dice = self.dice
        if dice.chance(EARLY_PARTITION):
            dice.choice((self.episodes.partition, self.episodes.write_to_a_minority))()
        with self.traffic.mostly_calm() if dice.chance(CALM_OPENING) else nullcontext():
            for kind in self.mix.opening * dice.choice(OPENINGS):
                self.episodes.ask_and_overtake(kind)
        if self.layout.settings.replicas >= FEWEST_REPLICAS_FOR_A_LOSS:
            if self.mix.trusts_health:
                self._lose_brokers_by_health()
            elif dice.chance(LOSSES_IN_TURN * (1 + self._spares)):
                with self.traffic.mostly_calm():
                    self._lose_brokers_in_turn()
        steps_left = dice.randint(*RUN_STEPS) - len(self.player.script)
        self._play_episodes(max(LEAST_RANDOM_STEPS, steps_left))
        self._end_faults()

    def _draw_weights(self) -> dict[Episode, float]:
        """Draw how often this run has each kind of episode.

        Each usual weight is scaled at random, so that a run has much of a few kinds. Two rare
        episodes then meet more often than in runs that all have the same weights.
        """
        focus = self.mix.focus
        # The weights are guesses. An episode that takes many steps has a low one, and the run's
        # focus says how much it is about requests (`asking`) and about coordinators.
        usual: dict[Episode, float] = {
            Episodes.ask_and_overtake: 1.5 + 20 * focus.asking,
            Episodes.ask_twice: 15 * focus.asking,
            Episodes.ask_at_once: 8 * focus.asking,
            Episodes.ask_around_a_write: 10 * focus.asking,
            Episodes.ask_and_open_new_segments: 1.5 if self._spares else 0.4,
            Episodes.ask_into_an_outage: 0.5,
            Episodes.ask_in_series: 0.4,
            Episodes.tick_the_stores: 1.0,
            Episodes.tick_a_frontend: 1.5,
            Episodes.tick_any_node: 0.6,
            Episodes.coordinate: 4 * focus.coordinating,
            Episodes.partition: 1.2,
            Episodes.write_to_a_minority: 1.5 if "roll" in self.mix.kinds else 0.3,
            Episodes.fault: 2.0,
            Episodes.release: 1.5,
            Episodes.repeat: 1.5,
            Episodes.repeat_each_kind: 0.3,
            Episodes.overtake: 0.5,
            Episodes.suspect_in_turn: focus.coordinating * self._spares,
        }
        if self.mix.trusts_health:
            usual[Episodes.wait_for_health] = 3.0
        return {
            episode: weight * self.dice.choice(WEIGHT_FACTORS) for episode, weight in usual.items()
        }

    def _play_episodes(self, steps: int) -> None:
        """Play randomly chosen episodes until the run is at least `steps` actions longer."""
        end = len(self.player.script) + steps
        choices, weights = list(self._weights), list(self._weights.values())
        while len(self.player.script) < end:
            self.traffic.draw_anew()
            (episode,) = self.dice.choices(choices, weights)
            episode(self.episodes)
            if self.dice.chance(RESTART_STOPPED):
                self.episodes.restart_all()

    def _end_faults(self) -> None:
        """Play the last requests and faults, and then run the liveness phase."""
        dice = self.dice
        self.episodes.restart_all()
        self.traffic.capacity = None
        if dice.chance(LAST_VNODES_JOIN):
            # At least one vnode is on the ring from the start.
            for _ in range(len(self.layout.settings.tokens) - 1):
                self.episodes.ask("vnode")
        self.traffic.repeat_each_kind()
        if dice.chance(LAST_ROLL):
            self.episodes.roll()
        self._inject_last_faults()
        self._check_liveness()

    def _inject_last_faults(self) -> None:
        """Lose some copies and held messages, and stop a spare coordinator and a spare frontend."""
        dice = self.dice
        # A fault late in the run finds the most records, and the liveness phase has to heal it.
        for _ in range(dice.randint(0, MOST_LAST_LOSSES)):
            is_damage = dice.chance(LAST_LOSS_IS_DAMAGE)
            draw_loss = self.victims.damage if is_damage else self.victims.lost_disk
            if (fault := draw_loss(self.victims.broker())) is not None:
                self.traffic.do(fault)
        loss_rate = dice.choice(LOSS_RATES_OF_HELD)
        for message_id in self.traffic.held:
            if dice.chance(loss_rate):
                self.traffic.do(Drop(message_id))
        for nodes in (self.layout.coordinators, self.layout.frontends):
            has_spare = len(nodes) > 1 and self.network.stopped.isdisjoint(nodes)
            if has_spare and dice.chance(STOP_SPARE_NODE):
                self.traffic.do(Stop(dice.choice(nodes)))

    def _check_liveness(self) -> None:
        """Draw the options of the liveness phase, and play it."""
        dice, mix = self.dice, self.mix
        limited_links = LIMITED_LINKS_AFTER_SPLITS if "reshape" in mix.kinds else LIMITED_LINKS
        plan = Serve(
            dice.getrandbits(32),
            mix.names,
            mix.kinds,
            cuts_off_a_primary=dice.chance(LASTING_CUT),
            limits_links=dice.chance(limited_links),
            demands_causes=False,
        )
        plan = with_later_options(plan, self.player.truth, self.network.dead)
        LivenessPhase(self.player, plan).play()

    def _lose_brokers_in_turn(self) -> None:
        """Let brokers die or lose their disks, with time for healing after each."""
        dice, victims = self.dice, self.victims
        self.episodes.reconnect()
        # A lagging broker would never be healed, and then no second loss would be tolerated.
        lagging, self.traffic.lagging = self.traffic.lagging, []
        for _ in range(dice.choice(LOSSES)):
            self.episodes.ask("produce")
            segments = self.player.truth.listed()
            with_copies = {disk.broker for segment in segments for disk in segment.replicas}
            broker = dice.choice(sorted(with_copies - self.network.dead) or self.layout.brokers)
            dies = len(self.network.dead) < self._spares and dice.chance(DEATH_IF_SPARE)
            loss = victims.death(broker) if dies else victims.lost_disk(broker)
            if loss is not None:
                self.traffic.do(loss)
                self._give_time_to_heal()
        self.traffic.lagging = lagging
        self.episodes.ask("produce")

    def _give_time_to_heal(self) -> None:
        """Tick most frontends and vnodes once, and a coordinator often enough to replace a copy."""
        layout = self.layout
        down = frozenset(layout.brokers) & self.network.stopped
        others = (*layout.frontends, *sorted(layout.settings.tokens))
        noticing = [node for node in others if self.dice.chance(NOTICE_BEFORE_HEALING)]
        self.episodes.tick(noticing, suspects=down)
        # The copies of a broker that is down move only after the grace period.
        for _ in range(HEALING_TICKS + (layout.settings.grace if down else 0)):
            self.traffic.draw_anew()
            self.episodes.tick(layout.coordinators[:1], suspects=down)

    def _lose_brokers_by_health(self) -> None:
        """Lose one disk after the other, each some time after a healthy `CheckHealth`."""
        dice, victims = self.dice, self.victims
        self.traffic.lagging = []  # with a lagging broker, the cluster would never be healthy
        for _ in range(dice.choice(LOSSES)):
            if dice.chance(PRODUCE_BEFORE_HEALTH):
                self.episodes.ask("produce")
            if dice.chance(RETIRE_LIVE_BROKER):
                self.episodes.replace_brokers([victims.broker()])
            self.episodes.wait_for_health()
            self._play_episodes(dice.choice(STEPS_AFTER_HEALTH))
            alive = len(self.layout.brokers) - len(self.network.dead)
            has_spare = alive > self.layout.settings.replicas
            dies = has_spare and dice.chance(DEATH_AFTER_HEALTH)
            draw_loss = victims.death if dies else victims.lost_disk
            if (loss := draw_loss(victims.broker())) is None:
                return
            self.traffic.do(loss)
