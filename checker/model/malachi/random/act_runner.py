"""Runs the acts of a random run of the cluster model, and draws what becomes of their messages.

An *act* is an operation of a client, an operator or a timer, and `drawing` decides which acts come
when. An act begins with a script *line*, such as "f1 rolls", and in each state it *offers* the
lines that make sense there. In a line, `F` stands for any frontend, `at once` makes the act and its
messages one atomic step, and `in vain` marks a request that has to be refused.

This is a discrete-event simulation in which time is the number of acts drawn from the *mix*, the
run's own table of acts and rates. Most messages arrive at once, and some wait. For example, a fence
that is sent at time 4 with a delay of 3 is overtaken by the acts of the times 5 to 7.

After a fault or a late message, a client often reads at the frontend concerned. Such a *probe*
shows harm that the frontend's next refresh would hide.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from malachi_model.checker.model.malachi.cluster.acts.scripts import acts_of, parse_task
from malachi_model.checker.model.malachi.cluster.registry import ACTS, Act
from malachi_model.checker.model.malachi.cluster.search.ordered import RunStep, parse_step
from malachi_model.checker.model.malachi.cluster.situation import topic_suffix
from malachi_model.checker.model.malachi.cluster.state import TOPIC
from malachi_model.checker.model.malachi.random.arguments import with_drawn_arguments
from malachi_model.checker.model.malachi.random.dice import Dice
from malachi_model.checker.model.malachi.random.mixes import Mix, Theme
from malachi_model.checker.model.malachi.random.player import Player

# Each value below has beside it what it balances, but the exact numbers are guesses, and are not
# derived from anything. `python -m bench.detection.edits` shows what a change does to the
# bugs found. An entry that is listed twice in a tuple is picked twice as often.

MOST_ACTS = 30
"""The most acts that a run draws from its mix in a row. Longer runs would mean fewer runs."""

# Lines.
TRIES = 8  # how often an act is drawn before we give up; in many states, most acts offer no line
MIX_BEFORE_FIRST_RECORD = 0.5  # otherwise a produce is drawn, since there is nothing to lose yet
RACE_WITH_SAME_ACT = 0.25  # an act that is under way begins again, as both touch the same state
KEEP_DULL_LINE = 0.3  # a line that is atomic or refused seldom races with another act
ATOMIC_IF_UNTROUBLED = 0.5  # it builds up state in one step, but cannot be overtaken
EXTRA_WEIGHT_OF_PRIMARY = 3  # to stop a primary has more effects than to stop a follower
AT_THE_AIM = 0.5  # after an edit; its harm may also need a fault at what it has failed to read

# Messages.
DELAYS = (1, 1, 2, 2, 3, 5, 8, MOST_ACTS)  # in acts; the last one outlasts the rest of the run
RATE_IF_UNTROUBLED = 0.1  # a factor for faults and delays, so that other acts can build up state
DELAY_IF_NOT_AWAITED = 0.7  # no act waits for such a message, so its delay holds nothing up
DELAY_AT_TAKE_OVER = 0.5  # the new end of a run should try both orders

# Probes.
PROBE_AFTER_TROUBLE = 0.7  # not always, because a read can itself update the frontend's state
PROBE_IN_TURNS = 0.1  # rare, because it takes up to six reads
PROBE_WITH_OTHER_READ = 0.15  # otherwise the usual consumer goes on, and so notices a gap
OTHER_READS = ("consume_anew", "page_history", "read_history", "read_offsets", "read_at")
CONSUMER_NUMBERS = range(2, 10)  # mostly a new consumer, which reads from the start
TURNS = (1, 2, 3)  # how many pages a consumer takes from each of two frontends
SMALL_PAGES = (1, 2, 3)  # a run stores few records, so only small pages end within a segment


class InFlight(NamedTuple):
    """A message that has been sent, and has not yet arrived."""

    act: int
    """The number of the act that has sent it, counted from 1."""
    due: int
    """The time of its arrival."""
    is_delayed: bool


class ActRunner:
    """Begins the acts of one run, delivers their messages, and injects faults into them."""

    def __init__(self, dice: Dice, player: Player, mix: Mix, theme: Theme) -> None:
        self._dice, self._player, self._theme = dice, player, theme
        self.mix = mix
        self.acts: list[Act] = []
        """The acts that have begun; a step names one by its number, from 1."""
        self.time = 0
        """Messages are due by this clock. The caller advances it after each act of the mix."""
        self._in_flight: list[InFlight] = []
        self._to_probe: list[str] = []
        """The frontends that a fault or a delay has just hit, at which clients read next."""

    def take_over(self) -> None:
        """Adopt the steps that the player has taken, and schedule its messages in flight."""
        player = self._player
        lines = [played.step.line for played in player.played if played.step.line]
        self.acts = [_act_of(line) for line in lines]
        for message in player.messages:
            self._schedule(parse_step(message.words).act, DELAY_AT_TAKE_OVER)
        self._to_probe = [player.name] if player.played else []

    @contextmanager
    def with_mix(self, mix: Mix) -> Iterator[None]:
        """Use other rates of faults and delays within a `with` block."""
        usual, self.mix = self.mix, mix
        yield
        self.mix = usual

    # Acts

    def draw_frontend(self) -> str:
        """Draw the frontend of an act."""
        is_busy = self._theme is Theme.BUSY_FRONTEND
        frontends = self._player.setup.frontends
        aimed = [name for name in frontends if name in self._player.aim]
        return "f1" if is_busy else self._dice.pick([*frontends, *aimed])

    def line_of(self, act: Act, *, is_valid: bool = False) -> str:
        """Draw a line with which an act can begin now; an empty string if there is none.

        With `is_valid`, requests that have to be refused are left out.
        """
        if self._player.broken:
            return ""
        now = self._player.situation()
        lines = [line for line in act.offers(now) if not (is_valid and line.endswith(" in vain"))]
        if act.kind == "stop":
            segments = [segment for _, segment in (*now.sealed, *now.heads)]
            primaries = {segment.replica_set[0] for segment in segments if segment.replica_set}
            at_a_primary = [line for line in lines if not primaries.isdisjoint(line.split())]
            lines += at_a_primary * EXTRA_WEIGHT_OF_PRIMARY
        if (aim := self._player.aim) and self._dice.flip(AT_THE_AIM):
            lines = [line for line in lines if not aim.isdisjoint(line.split())] or lines
        return with_drawn_arguments(self._dice.pick(lines), self._dice, now) if lines else ""

    def draw_line(self) -> str:
        """Draw the line of an act of the mix that can begin now; empty if none is found."""
        if self._player.broken:
            return ""
        for _ in range(TRIES):
            act = self._draw_act()
            line = self.line_of(act)
            if line.endswith((" at once", " in vain")):
                # Such a line is only one step, or is refused, so most of them are drawn again.
                if self._dice.flip(KEEP_DULL_LINE):
                    return line
            elif line:
                is_troubled = act.kind in self.mix.troubled
                is_atomic = not is_troubled and self._dice.flip(ATOMIC_IF_UNTROUBLED)
                return f"{line} at once" if is_atomic else line
        return ""

    def _draw_act(self) -> Act:
        """Draw an act: mostly one of the mix, or else a first produce, or one that is under way."""
        dice = self._dice
        uses_mix = bool(self._player.disks) or dice.flip(MIX_BEFORE_FIRST_RECORD)
        act = dice.pick(self.mix.acts if uses_mix else acts_of("produce"))
        if self._in_flight and dice.flip(RACE_WITH_SAME_ACT):
            return self.acts[dice.pick(self._in_flight).act - 1]
        return act

    def run_at_once(self, act_name: str, frontend: str = "") -> None:
        """Run a valid line of the named act as one step, if it offers one."""
        if line := self.line_of(ACTS[act_name], is_valid=True):
            self.begin(f"{line.removesuffix(' at once')} at once", frontend)

    def run_with_messages(self, act: Act, frontend: str) -> None:
        """Begin an act with a valid line, if it offers one, and deliver the due messages."""
        self.begin(self.line_of(act, is_valid=True), frontend)
        self.deliver_due_messages()

    def begin(self, line: str, frontend: str = "") -> None:
        """Begin the act of a line, unless the line is empty or an invariant is already violated.

        The placeholder `F` in the line becomes `frontend`, or else a drawn frontend.
        """
        if line and not self._player.broken:
            line = line.replace("F", frontend or self.draw_frontend())
            self.acts.append(_act_of(line))
            self._run_step(RunStep(len(self.acts), line))

    # Messages

    def deliver_all_messages(self) -> None:
        """Deliver all messages in flight, in the order of their times of arrival."""
        while self._in_flight and not self._player.broken:
            self.time = min(message.due for message in self._in_flight)
            self.deliver_due_messages()

    def deliver_due_messages(self) -> None:
        """Deliver the due messages in a random order, and then let clients read to expose harm."""
        in_flight = self._in_flight
        while not self._player.broken:
            due = [index for index, message in enumerate(in_flight) if message.due <= self.time]
            if not due:
                break
            index = self._dice.pick(due)
            message = in_flight.pop(index)
            # A step names its message by its position among those of the same act, from 1.
            position = 1 + sum(earlier.act == message.act for earlier in in_flight[:index])
            self._run_step(RunStep(message.act, "", position))
            if message.is_delayed:
                self._to_probe.append(self._player.name)
        self._probe_frontends()

    def _run_step(self, step: RunStep) -> None:
        """Run a step with random faults, and decide when each message that it has sent arrives."""
        dice, mix, player = self._dice, self.mix, self._player
        act = self.acts[step.act - 1]
        # Faults concentrate on a few kinds of acts, so that the others can build up state.
        factor = 1 if act.kind in mix.troubled else RATE_IF_UNTROUBLED
        fault_rate, delay_rate = factor * mix.fault_rate, factor * mix.delay_rate
        if self._theme is Theme.BUSY_FRONTEND and act.kind == "refresh":
            delay_rate = 1  # so that the frontend's own changes overtake what the refresh has read
        player.play(step, lambda fault: fault in mix.faults and dice.flip(fault_rate))
        if player.played[-1].step.faults:
            self._to_probe.append(player.name)
        for _ in player.following:
            self._schedule(step.act, delay_rate)
        # No act waits for a `late` message, such as a duplicate.
        for _ in player.late:
            self._schedule(step.act, DELAY_IF_NOT_AWAITED)

    def _schedule(self, act: int, delay_rate: float) -> None:
        """Let a message of act number `act` be due now, or later with the chance `delay_rate`."""
        delay = self._dice.pick(DELAYS) if self._dice.flip(delay_rate) else 0
        self._in_flight.append(InFlight(act, self.time + delay, is_delayed=delay > 0))

    # Probes

    def _probe_frontends(self) -> None:
        """Let clients read at random frontends, mostly those just hit by a fault or a delay.

        The next refresh may hide what a client would see now. These acts do not advance the time.
        """
        dice, player = self._dice, self._player
        probed = [name for name in sorted(set(self._to_probe)) if dice.flip(PROBE_AFTER_TROUBLE)]
        if dice.flip(self.mix.probe_rate):
            probed.append(dice.pick(player.setup.frontends))
        self._to_probe = []
        for frontend in dict.fromkeys(probed):
            if dice.flip(PROBE_IN_TURNS):
                self.read_in_turns(dice.pick(player.setup.frontends), frontend)
            elif dice.flip(PROBE_WITH_OTHER_READ):
                self.run_at_once(dice.pick(OTHER_READS), frontend)
            else:
                self.begin(f"the consumer reads{self._draw_topic_words()} through {frontend}")
            # This act queries the frontend for its topics, policies and committed positions.
            self.begin(f"{frontend} is asked at once")

    def read_in_turns(self, one: str, other: str) -> None:
        """Let a consumer take small pages from two frontends in turn.

        So its cursor meets each frontend at many places, and not only at a range's start or end.
        """
        dice = self._dice
        topic = self._draw_topic_words()
        consumer = f"consumer {dice.pick(CONSUMER_NUMBERS)}"
        for frontend in (one, other) * dice.pick(TURNS):
            page = f"a page of {dice.pick(SMALL_PAGES)}"
            self.begin(f"{consumer} reads {page}{topic} through {frontend}")

    def _draw_topic_words(self) -> str:
        """Draw a topic, and return the words for it in a read: " in u", or none for the topic t."""
        return topic_suffix(self._dice.pick(self._player.situation().topics or [TOPIC]), "in")


def _act_of(line: str) -> Act:
    """Return the act that begins with a script line."""
    return ACTS[parse_task(line, is_atomic=False).name]
