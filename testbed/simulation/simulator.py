"""Runs the cluster in simulated time, with random message delays and random faults.

This is a discrete-event simulation. A scheduled *action*, such as a produce at f1, becomes a script
line, and that runs as a `Task`. Each message that the task sends is another task, queued with a
random delay. So a fence can overtake the batch that was sent before it.

A task reports *facts*, such as "these records were acknowledged". The guarantees to clients are
checked on them after each step.
"""

import heapq
import re
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from itertools import count
from typing import NamedTuple

from malachi_model.checker.bugs.protocol_bugs import PROTOCOL_BUGS
from malachi_model.checker.calls.calls import Answered, Arguments, Call
from malachi_model.checker.calls.environment import new_backend
from malachi_model.checker.calls.events import Callbacks, run_call
from malachi_model.checker.conform.transport.reported_state import BLANK
from malachi_model.checker.invariants.known_counterexamples import Tolerance
from malachi_model.checker.invariants.of_harm import INVARIANTS
from malachi_model.checker.invariants.of_repairs import OF_REPAIRS
from malachi_model.checker.model.malachi.cluster.acts import producing
from malachi_model.checker.model.malachi.cluster.acts.scripts import parse_task
from malachi_model.checker.model.malachi.cluster.monitors import FOR_DURABILITY, Monitors
from malachi_model.checker.model.malachi.cluster.registry import ACTS
from malachi_model.checker.model.malachi.cluster.settings import RING, UNRELIABLE
from malachi_model.checker.model.malachi.cluster.situation import Situation
from malachi_model.checker.model.malachi.cluster.state import (
    OTHER,
    POLICIES,
    TOPIC,
    Setup,
    Task,
    racks_named,
    segment_name,
)
from malachi_model.checker.model.malachi.cluster.steps.events import Traced
from malachi_model.checker.model.malachi.guarantees.facts import (
    BugTriggered,
    Checked,
    Consuming,
    Fact,
    repair_verdicts,
)
from malachi_model.checker.model.malachi.guarantees.internal_events import Applied
from malachi_model.checker.model.malachi.guarantees.notes import bugs_in
from malachi_model.checker.model.malachi.guarantees.violations import Violation, violations_of
from malachi_model.checker.model.malachi.random.dice import Dice
from malachi_model.checker.model.malachi.random.player import ObservedCluster
from malachi_model.checker.report.malachi.runs.answer_harm import describe_answer
from malachi_model.checker.rules.rules import RAFT, REFERENCE, Rules
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.variants import add_repairs
from malachi_model.reference.vnodes import View
from malachi_model.spec.answers import Answer
from malachi_model.spec.commands import EndMigration
from malachi_model.spec.premises import clause_cited, in_words
from malachi_model.spec.replies import Ok
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import ByteSize, Millis, SegmentId
from testbed.simulation.implementations import BROKERS, Member
from testbed.simulation.run_types import ClientFacts, ClientHarm, SeedRun
from testbed.simulation.schedule import Action, Schedule, Shape

WINDOW = Millis(60)
"""How many milliseconds a frontend waits for a fence's answer before it sends the fence again."""
TIMER_RETRIES = 6
"""How many times a timer retries a produce that waits for a fence.

After that, the produce is retried only when the cluster settles.
"""
FEW = 200
"""The number of records above which the checks that scan all records run less often.

See `request_check`.
"""
RANGES = 24
"""No range is split or merged once the control plane lists this many."""
RACKS = "a b c a"
LEFT_OUT = re.compile("pages of 0|are nobody|to nobody")
"""Matches the lines that have an undocumented argument, or leave a segment without replicas."""
CHANCES: Mapping[str, tuple[str, float]] = {
    **dict.fromkeys(("batches", "fences", "commands", "replies"), ("lose", 0.35)),
    "followers": ("lose", 0.6),
    "vnodes": ("lose", 0.6),
    "recoveries": ("lose", 1),
    "reads": ("lose", 0.2),
    "late commands": ("delay", 0.2),
    "duplicates": ("duplicate", 0.35),
}
"""For each kind of message fault: its name in `--faults`, and its relative probability."""
KINDS: Mapping[str, str] = {
    "no_acknowledged_record_is_lost": "lost",
    "no_acknowledged_record_is_hidden": "lost",
    "no_consumer_is_caught_up_while_records_are_stored": "lost",
    "no_cursor_passes_a_promised_record": "lost",
    "no_record_is_delivered_twice": "duplicated",
    "the_records_of_a_key_are_delivered_in_order": "reordered",
    "a_consumer_gets_only_what_was_produced_for_its_keys": "phantom",
    "nothing_that_was_confirmed_is_forgotten": "position",
    "a_consumer_is_never_stuck": "stuck",
    "no_consumer_gets_more_than_it_asked_for": "oversized",
    "no_request_fails_without_a_cause": "unwritable",
    "no_record_outlives_its_retention": "unsettled",
    "no_loss_is_told_that_did_not_happen": "false skip",
    "every_loss_is_told": "no skip",
    "no_batch_goes_back_to_a_sealed_segment": "futile retry",
}
"""Maps each guarantee to clients to the short name of its violation, such as `lost`."""
KNOWN = Tolerance(tuple((each.name, each.breaks) for each in PROTOCOL_BUGS))
"""All known bugs of the protocol, to tell which harms can lead to others."""


class QueueEntry(NamedTuple):
    """An entry of the simulation's queue: a task or a function that is due at a certain time."""

    time: int
    number: int
    what: Task | Callable[[], object]
    action: Action | None
    """The action whose faults may hit the task; None if no fault may."""
    dice: Dice


def is_shown(name: str) -> bool:
    """Return whether an act gets a line in the printed run. Others appear only as their calls."""
    return name in {"jump", "hold_topic", "move_topic"} or ACTS[name].kind in {"stop", "restart"}


def setup_of(schedule: Schedule, blank: Frontend) -> Setup:
    """Return the cluster setup for a schedule, with the hash and rank functions of `blank`."""
    settings, shape = schedule.settings, schedule.shape
    topics = (TOPIC, OTHER)[: settings.topics]
    is_sharded = len(topics) > 1 and blank.options.position_fun is BLANK.options.position_fun
    options = replace(
        blank.options,
        brokers=BROKERS,
        replication_factor=settings.replicas,
        segment_max_bytes=ByteSize(settings.segment_bytes),
        spread_by="rack" if settings.has_racks else None,
        broker_attributes=racks_named(RACKS if settings.has_racks else ""),
        min_domains=min(2, settings.replicas) if settings.has_racks else None,
        placement_policy="hard",
    )
    return Setup(
        frontends=tuple(f"f{number}" for number in range(1, shape.frontends + 1)),
        options=options,
        ring=RING if is_sharded else ((vnodes.DEFAULT_VNODE, 0),),
        unreliable=frozenset(UNRELIABLE) & CHANCES.keys(),
        topics=topics,
        window=WINDOW,
        first_offset=shape.first_offset,
        most_pages=100 + 8 * shape.actions,
        has_instant_delivery=not {*shape.repairs} >= FOR_DURABILITY,
    )


def rules_of(shape: Shape) -> Rules:
    """Return the rules of the reference in a simulated cluster."""
    # No call of an adapter can ask a frontend to rank some brokers last, as `full-sets` does.
    repairs = FOR_DURABILITY.intersection(shape.repairs)
    return add_repairs(RAFT if shape.mode == "raft" else REFERENCE, repairs)


def harm_of(run: SeedRun, violation: Violation) -> ClientHarm:
    """Put a violation of a run into words."""
    invariant, (answer, step) = violation.invariant, run.sightings[violation]
    text = describe_answer(answer, invariant) + (step and f' (in the step "{step}")')
    kind = KINDS.get(invariant, "wrong answer")
    return ClientHarm(kind, clause_cited(INVARIANTS[invariant]), text, invariant)


class Simulation(ObservedCluster, Traced):
    """The simulated cluster during one run: its clock, its message queue and its faults.

    Every frontend is the reference, with the schedule's repairs. `DetailedSimulation` runs others.
    """

    def __init__(
        self,
        schedule: Schedule,
        members: Sequence[Member],
    ) -> None:
        blank = next((each.blank for each in members if each.blank is not BLANK), BLANK)
        setup, mode = setup_of(schedule, blank), schedule.shape.mode
        super().__init__(setup, rules_of(schedule.shape))
        if any(each.own for each in members):  # it may keep a repair with another state
            self.monitors = Monitors(frozenset())
        self.run = SeedRun(schedule, new_backend(mode, setup.ring, POLICIES), blank)
        self.control = self.run.begun.authority
        self.time = 0
        self.is_final = False
        """Whether the run is in its final phase, after all faults and writes."""
        self._action: Action | None = None
        self._request = ""
        """The line of the act that the current step belongs to."""
        self._dice = Dice(0)
        """The dice of the action that the current step belongs to."""
        self._queue: list[QueueEntry] = []
        self._numbers = count()
        self._timers: set[str] = set()
        """The frontends whose retry timer is running."""
        self._waited: Counter[str] = Counter()
        """For each costly check, the credit that its refused requests have saved up."""

    def close_down(self) -> None:
        """Store the run's final counts, and break reference cycles to free its memory at once."""
        self.run.judged["acknowledged"] = len(self.history.acknowledged)
        self.run.events = self.events
        self.rules, self._queue = REFERENCE, []

    # Acts

    def is_idle(self) -> bool:
        """Return whether no message or timer is queued."""
        return not self._queue

    def begin(self, action: Action) -> None:
        """Begin a scheduled action with arguments drawn from its seed, if it is possible now."""
        self._dice, now = Dice(action.seed), self.situation()
        is_defensive = action.name == "move_segment" and self.run.schedule.shape.is_defensive
        if is_defensive and self._dice.flip(0.5):
            self._refresh_without_replicas(action.frontend, now)
        elif line := self.draw_line(action, now):
            self.run.lines[action] = line
            task = parse_task(line, is_atomic=False)
            self.used = self.used.after(task, self.setup.frontends)
            self.step(task, action)

    def draw_line(self, action: Action, now: Situation) -> str:
        """Return one of the lines with which an action could begin; none if it cannot."""
        offered = ACTS[action.name].offers(now) if self._may_begin(action.name, now) else ()
        lines = [each for each in offered if not LEFT_OUT.search(each)]
        # In an offered line, "F" stands for the frontend that acts.
        frontend = self.setup.frontends[action.frontend]
        return self._dice.pick(lines).replace("F", frontend) if lines else ""

    def _refresh_without_replicas(self, frontend: int, now: Situation) -> None:
        """Let a frontend refresh while a segment briefly has no replicas, to test that it copes.

        It picks only a segment whose copies are complete, so that listing them again is safe.
        """
        name, other = self.setup.frontends[frontend], self.setup.frontends[frontend - 1]
        candidates = []
        for segment_id, segment in (*now.sealed, *now.heads):
            ends = {broker: log.end for broker, log in now.copies(segment_id).items()}
            shortest = min((ends.get(broker, 0) for broker in segment.replica_set), default=-1)
            if shortest >= (edge_of(segment) or 0):
                move = f"{other} tries to move {segment_name(segment_id)} to"
                candidates.append((move, " ".join(segment.replica_set)))
        if candidates:
            move, replicas = self._dice.pick(candidates)
            self.run_lines(f"{move} nobody", f"{name} refreshes", f"{move} {replicas}")

    def _may_begin(self, name: str, now: Situation) -> bool:
        """Return whether the frontends support an act, and it is not too costly to run now."""
        kind = ACTS[name].kind
        if name == "move_topic":  # a frontend with its own hash would look for it elsewhere
            return self.setup.options.position_fun is BLANK.options.position_fun
        if kind == "reshape":
            return len(now.listed.ranges) < RANGES
        return name == "consume" or kind not in {"read", "heal"} or self.request_check(kind)

    def run_lines(self, *lines: str) -> None:
        """Run script lines without faults, delivering each one's messages before the next."""
        for line in lines:
            self.step(parse_task(line, is_atomic=True))

    # Time

    def schedule(
        self, delay: int, what: Task | Callable[[], object], action: Action | None = None
    ) -> None:
        """Schedule a task of an action, or a function, to run after `delay` milliseconds."""
        entry = QueueEntry(self.time + delay, next(self._numbers), what, action, self._dice)
        heapq.heappush(self._queue, entry)

    def advance(self, until: int | None = None) -> None:
        """Run the queued tasks that are due up to the time `until`; all of them if it is None."""
        while self._queue and (until is None or self._queue[0].time <= until):
            due, _, what, action, self._dice = heapq.heappop(self._queue)
            self.time = max(self.time, due)  # an act may have let time pass
            if isinstance(what, Task):
                self.step(what, action)
            else:
                what()
        self.time = max(self.time, until or 0)

    def step(self, task: Task, action: Action | None = None) -> None:
        """Run one task, check what clients saw during it, and schedule its messages."""
        self._action = action
        self._request = self.run.lines.get(action, "") if action else task.words
        before, first_event = self.control, len(self.events)
        if self.time != self.surroundings.now:
            self.set_surroundings(now=Millis(self.time))
        if task.name in ACTS and task.words and is_shown(task.name):
            self.note(task.words)
        self.events_of_task(task, None)
        if self.control.ring != before.ring:
            self._record_migrations(before)
        self.end_step()
        self.time = self.surroundings.now
        if not task.is_whole:  # an atomic task has delivered its own messages
            for message in self.following:
                self.schedule(self._draw_delay(), message, action)
        for message in self.late:
            self.schedule(self._dice.pick(range(1, 201)), message)
        if self.callers.held:
            self._set_timers()
        if bugs := {each.name for each in self.facts if type(each) is BugTriggered}:
            self.run.triggered |= dict.fromkeys(range(first_event, len(self.events)), bugs)
        self.judge(task.words, is_wrong=task.is_wrong)

    def _record_migrations(self, before: View) -> None:
        """Record the end of the migration of each topic that a new vnode has taken over."""
        self.run.steps_until_move = len(self.run.steps)
        (new,) = {*self.control.vnodes} - {*before.vnodes}
        for topic in sorted(self.control.vnodes[new].topics):
            self.adopt_applied(Applied(EndMigration(topic), Ok(), "", before, self.control))

    def _draw_delay(self) -> int:
        """Draw a message's delay in milliseconds; a long one is recorded as a disturbance."""
        if not self._draw_fault("delay", 2):
            return self._dice.pick(range(1, 7))
        self.report_disruption()
        return self._dice.pick(range(1, 251))

    def _set_timers(self, attempt: int = 0) -> None:
        """[ROL-42] Set a retry timer for each frontend whose produces wait for a fence."""
        for name in sorted({each[0] for each in self.callers.held} - self._timers):
            self._timers.add(name)
            self.schedule(WINDOW, partial(self._fire_timer, name, attempt + 1))

    def _fire_timer(self, name: str, attempt: int) -> None:
        """Retry a frontend's held produces, and restart the timers unless no try is left."""
        self.step(Task(producing.release.__name__, name, ()))
        self._timers.remove(name)
        if attempt < TIMER_RETRIES:
            self._set_timers(attempt)

    # Long runs

    def request_check(self, work: str) -> bool:
        """Count a request for the costly check named `work`, and return whether to run it now.

        With n times `FEW` records, every n-th request is granted. At the end of a run all are, so
        that lasting harm is found.
        """
        self._waited[work] += FEW
        if self._waited[work] < len(self.history.written) and not self.is_final:
            return False
        self._waited[work] = 0
        return True

    def report_copy_counts(self) -> None:
        """Tell the checker of client guarantees how many copies each record has, if that is due."""
        self._has_lost = False
        if self.request_check("copies"):
            super().report_copy_counts()

    def report(self, fact: Fact) -> None:
        """Queue a fact for `judge`. A consumer's reads are costly, so not all are judged."""
        if type(fact) is Consuming:
            pages = (page for each in fact.ranges for page in each.pages)
            self.run.judged["delivered"] += sum(len(page.records) for page in pages)
            if fact.consumer and not self.request_check("reads"):
                fact = replace(fact, is_judged=False)
        elif type(fact) is Checked and fact.holds:
            return
        self.facts.append(fact)

    # Faults

    def _draw_fault(self, fault: str, times: float) -> bool:
        """Decide at random whether `fault` strikes, at `times` the usual rate.

        It never strikes unless the current action allows that fault.
        """
        # Draw even if the fault is off, so that turning it off does not shift the later draws.
        is_hit = self._dice.flip(times * self.run.schedule.settings.fault_rate)
        return is_hit and self._action is not None and fault in self._action.faults

    def injects_fault(self, kind: str, phrase: str, segment_id: SegmentId | None = None) -> bool:
        """Decide at random whether a fault happens; if so, add it to the run's description."""
        if self.is_atomic or kind not in CHANCES or not self._draw_fault(*CHANCES[kind]):
            return False
        if phrase.endswith("garbled answer") and not self.run.schedule.shape.is_defensive:
            return False
        self.note(f"at {self.name}, {phrase}")
        self.scripted.append(phrase)
        self.say(phrase)
        return super().injects_fault(kind, phrase, segment_id)

    # Calls and steps

    def make_call(
        self, call: Call, front: Frontend, args: Arguments, functions: Callbacks
    ) -> Answered:
        """Make a call on the current frontend."""
        return self.answer(call, front, args, functions)

    def answer(
        self, call: Call, front: Frontend, args: Arguments, functions: Callbacks
    ) -> Answered:
        """Run and count a call of the reference; return the new frontend and the reply."""
        self.run.calls += 1
        return run_call(self.plain, call, front, args, functions)

    def note(self, text: str) -> None:
        """Do nothing; `DetailedSimulation` adds the text to the run's description."""

    def end_step(self) -> None:
        """Do nothing; `DetailedSimulation` records the changes of the finished step here."""

    def judge(self, words: str, *, is_wrong: bool = False) -> None:
        """Check the queued facts for broken guarantees and repairs. `words` describes the step."""
        facts, self.facts = self.facts, []
        if len(facts) <= 1:  # the first fact only says which frontend acts
            return
        self.run.seen.append(ClientFacts(facts, self.time, self.is_final))
        observer = self.observe(facts, is_wrong=is_wrong)
        answers = observer.answers
        step = ": ".join(filter(None, (words, "; ".join(observer.phrases))))
        for name in sorted(repair_verdicts(facts)[0]):
            self._add_repair_violation(name, step)
        if not answers:
            return
        self.run.judged["answers"] += len(answers)
        found = [
            (violation, answer)
            for answer, topic in zip(answers, observer.topics, strict=True)
            for violation in violations_of(answer, topic, self._request)
        ]
        for violation, answer in sorted(found, key=lambda it: [*INVARIANTS].index(it[0].invariant)):
            if violation not in self.run.violations:
                self._add_harm(violation, answer, step)

    def _add_repair_violation(self, name: str, text: str) -> None:
        """Record that an invariant of a repair broke, unless it already did in this run."""
        if all(each.invariant != name for each in self.run.harm):
            said = f"{text or 'a step'} violates this: {in_words(name)}"
            self.run.harm.append(ClientHarm(name, clause_cited(OF_REPAIRS[name]), said, name, ()))
            self.note(f"this breaks {name}")

    def _add_harm(self, violation: Violation, answer: Answer, step: str) -> None:
        """Record a violation of a guarantee by an answer in the step that `step` describes."""
        invariant, run = violation.invariant, self.run
        triggered = run.violations[violation] = bugs_in(self.history.triggers, violation.topic)
        run.sightings[violation] = answer, step
        harms = run.isolated if KNOWN.is_isolated(invariant, triggered) else run.harm
        if all(each.invariant != invariant for each in harms):
            harms.append(harm_of(run, violation))
            self.note(f"this breaks {invariant}")
