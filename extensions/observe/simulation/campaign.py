"""Plays many seeds: chooses the next seed, finds the cause of each failure, and shrinks it.

A frontend is blamed only if one of its calls is a mismatch with the specification. Harm to clients
is attributed to that mismatch if it disappears when the same schedule runs with the reference as
every frontend. Harm without a mismatch is a bug in the documented protocol.

A seed that reaches new code or a mismatch is *mutated*, as in a fuzzer. For example, the seed
`31.960` is made on turn 9. It keeps the first 60% of the actions of seed 31, and draws the rest
anew. A *member* is the implementation that runs a frontend.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from itertools import count, pairwise
from typing import Any, NamedTuple

from malachi_model.checker.conform.frontend.checking.behaviours import remedied_calls
from malachi_model.checker.conform.frontend.stand_ins.defective import FaultyBroker
from malachi_model.checker.model.malachi.invariants.bindings import all_invariants
from malachi_model.checker.model.malachi.random.dice import Dice
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.observe.simulation.causes import name_causes
from malachi_model.extensions.observe.simulation.client_history import Clients
from malachi_model.extensions.observe.simulation.coverage import ReferenceCoverage
from malachi_model.extensions.observe.simulation.implementations import Crashed, LocalMember, Member
from malachi_model.extensions.observe.simulation.known_failures import short_path
from malachi_model.extensions.observe.simulation.monitor import check_invariants
from malachi_model.extensions.observe.simulation.run_types import (
    ClientHarm,
    RequestOutcome,
    SeedRun,
)
from malachi_model.extensions.observe.simulation.schedule import (
    SEED,
    Schedule,
    Shape,
    jittered,
    schedule_of,
)
from malachi_model.extensions.observe.simulation.seeded_run import play
from malachi_model.extensions.observe.simulation.shrinking import ScheduleShrinker

WARM = 8
"""The number of new seeds that are played before any earlier seed is mutated."""
CONTROLS = 4
"""How often the reference replays a run with other timing, before harm is blamed on a mismatch."""
LATE = 20
"""A client request counts as late if it ends this many milliseconds later than with the reference.

For comparison, a message takes up to six milliseconds.
"""
WORSE_SERVICE = "worse service"
OF_RECORDS = frozenset({"lost", "duplicated", "reordered", "phantom", "false skip", "no skip"})
"""The kinds of harm that concern the delivery of records."""


class Damage(IntEnum):
    """How much harm a mismatch caused to clients in the simulated runs."""

    NONE = 0
    WORSE_SERVICE = 1
    """No guarantee is broken, but a client request has a worse outcome than with the reference.

    This is judged by the first request whose outcome differs.
    """
    PROMISE = 2
    """A guarantee to clients is broken, although the reference keeps it on the same schedule."""


@dataclass(slots=True)
class SeedFailure:
    """One cause of failure, with the run in which it does the most harm to clients."""

    run: SeedRun
    harm: ClientHarm | None
    seeds: int = 1
    """The number of runs that showed this failure."""

    @property
    def damage(self) -> Damage:
        """How much harm this failure caused to clients."""
        if self.harm is None:
            return Damage.NONE
        return Damage.WORSE_SERVICE if self.harm.kind == WORSE_SERVICE else Damage.PROMISE


def mismatch_cause(run: SeedRun) -> tuple[str, str] | None:
    """Return the call name and the rule of a run's mismatch, or None if it has none."""
    return run.mismatch and (run.mismatch.op, run.mismatch.mismatch.rule_id)


def failure_signature(run: SeedRun) -> tuple[object, ...]:
    """Return a key that identifies a run's failure, so that shrinking keeps the same failure."""
    if run.mismatch is None:
        return (bool(run.known),)
    reply = getattr(run.steps[run.mismatch.step], "reply", None)
    return mismatch_cause(run), short_path(run.mismatch.mismatch.path), isinstance(reply, Crashed)


def replay_with(run: SeedRun, member: LocalMember, schedule: Schedule | None = None) -> SeedRun:
    """Replay a run's schedule, or `schedule`, with one implementation for all frontends."""
    member.blank = run.blank
    return play(
        schedule or run.schedule, [member] * run.schedule.shape.frontends, needs_steps=False
    )


def harm_kinds(run: SeedRun) -> set[str]:
    """Return every kind of harm that clients suffer in a run."""
    return {each.kind for each in (*run.harm, *run.isolated)}


def harm_beyond_reference(run: SeedRun, controls: int = 0) -> ClientHarm | None:
    """Return a harm to clients that the reference avoids on the same schedule, or None.

    Any mismatch shifts later events, and so may hit a bug of the protocol by chance. To rule that
    out, the reference replays the run `controls` more times with slightly different timing, and
    must not show the same harm.
    """
    reference = LocalMember(repairs=run.schedule.shape.repairs)
    replay = replay_with(run, reference)
    kinds = {each.kind for each in run.harm} - harm_kinds(replay)
    for number in range(controls if kinds else 0):
        kinds -= harm_kinds(replay_with(run, reference, jittered(run.schedule, number)))
    # One bug harms records in several ways, so none counts where the reference has one.
    if any(each.kind in OF_RECORDS for each in replay.harm):
        kinds -= OF_RECORDS
    if kinds:
        return next(each for each in run.harm if each.kind in kinds)
    return worse_service(run, replay)


def worse_service(run: SeedRun, replay: SeedRun) -> ClientHarm | None:
    """Return a harm if a run's mismatch made it serve a request worse than the reference did.

    `replay` is the reference's run of that schedule. Only the first request that differs counts.
    """
    reference_outcomes = Clients(replay).served
    pairs = [
        (actual, expected)
        for key, actual in Clients(run).served.items()
        if (expected := reference_outcomes.get(key))
        and (is_worse(actual, expected) or is_worse(expected, actual))
    ]
    if not pairs or run.mismatch is None:
        return None
    actual, expected = min(pairs, key=lambda pair: min(pair[0].time, pair[1].time))
    if not is_worse(actual, expected) or actual.time < run.steps[run.mismatch.step].time:
        return None
    text = f"{actual.outcome}; with the reference it {expected.outcome}"
    if actual.rank == expected.rank:
        text = f"{actual.outcome} {actual.time - expected.time} ms later than with the reference"
    return ClientHarm(WORSE_SERVICE, "", f"{actual.request} {text}")


def is_worse(one: RequestOutcome, other: RequestOutcome) -> bool:
    """Return whether request `one` has a worse outcome than `other`, or succeeds much later."""
    is_late = one.rank == other.rank and any(one.rank) and one.time - other.time >= LATE
    return one.rank < other.rank or is_late


def remedies_for(run: SeedRun, harm: ClientHarm) -> list[str]:
    """Return the known counterexamples whose remedy removes this harm when the reference
    replays the run.
    """
    fixed_calls: dict[tuple[str, ...], dict[str, Any]] = {}
    for op, fixes in remedied_calls().items():
        for fix in fixes:
            fixed_calls.setdefault(fix.counterexamples, {})[op] = fix.operation.run

    def is_harmed(member: LocalMember) -> bool:
        """Replay with `member` as all frontends; True on harm (the same kind, if isolated)."""
        replay = replay_with(run, member)
        if harm.kind in all_invariants():
            check_invariants(replay, [member] * run.schedule.shape.frontends)
        return harm.kind in replay.reported if harm in run.isolated else bool(replay.harm)

    if run.schedule.shape.repairs or not is_harmed(LocalMember()):
        return []  # the reference does not take the freedom that leads there
    return [
        names[0]
        for names, changed in fixed_calls.items()
        if not is_harmed(LocalMember(FaultyBroker("remedy", "", changed)))
    ]


@dataclass(slots=True)
class ParentSeed:
    """A seed that found something new, and whose schedule is therefore mutated for further runs."""

    seed: str
    worth: float
    """The seed's priority for mutation. It is halved each time that the seed is chosen."""
    mismatch_percent: int
    """The percentage of the seed's actions that precede its mismatch; 0 if it has none.

    Runs derived from this seed keep those actions and vary the rest, to find harm that the mismatch
    causes.
    """


def percent_before_mismatch(run: SeedRun) -> int:
    """Return how far a run got before its mismatch, in percent of its actions, or 0 without one."""
    if run.mismatch is None:
        return 0
    time, actions = run.steps[run.mismatch.step].time, run.schedule.actions
    return min(95, 1 + 100 * sum(each.at <= time for each in actions) // len(actions))


class Seeds(NamedTuple):
    """A range of seeds that can be played independently of the others, on any machine.

    Which seeds are mutated depends only on the runs of this range.
    """

    first: str
    runs: int

    def __str__(self) -> str:
        return f"{counted(self.runs, 'seed')} from {self.first}"


def split_seeds(first: str, runs: int, number: int) -> list[Seeds]:
    """Split `runs` seeds, starting at `first`, into at most `number` disjoint ranges."""
    starts = sorted({runs * at // number for at in range(number + 1)})
    base = int(first.partition(".")[0])
    return [Seeds(str(base + at) if at else first, end - at) for at, end in pairwise(starts)]


@dataclass(slots=True)
class Campaign:
    """Plays many seeds on a set of frontends, and collects their failures and coverage."""

    members: Sequence[Member]
    shape: Shape
    coverage: ReferenceCoverage = field(default_factory=ReferenceCoverage)
    seed: str = ""
    """The seed that is currently being played or shrunk."""
    runs: int = 0
    calls: int = 0
    judged: Counter[str] = field(default_factory=Counter)
    """Totals over all runs: records acknowledged, records delivered, and answers checked."""
    mismatches: dict[tuple[str, str], SeedFailure] = field(default_factory=dict)
    bugs: dict[str, SeedFailure] = field(default_factory=dict)
    """The failures that harm clients although every call was allowed, by the kind of harm."""
    runs_with_bugs: int = 0
    """The number of runs that showed at least one of `bugs`."""
    unjudged: set[str] = field(default_factory=set)
    faults: set[str] = field(default_factory=set)
    """The faults that the schedule of some run had."""
    known: Counter[tuple[str, str]] = field(default_factory=Counter)
    """For each known failure, the number of runs that showed it.

    Harm in those runs is not attributed to a bug of the protocol.
    """

    @property
    def damage(self) -> Damage | None:
        """The worst effect of any mismatch on clients; None if there was no mismatch."""
        return max((each.damage for each in self.mismatches.values()), default=None)

    def play_seeds(
        self, first: str, number: int, *, is_steered: bool = True, needs_steps: bool = False
    ) -> Iterator[SeedRun]:
        """Play `number` seeds, add each run to the campaign's results, and yield it.

        With `is_steered`, every second seed after the first `WARM` mutates an earlier one that
        got further. `needs_steps` says that the caller reads `SeedRun.steps`, as an event log does.
        """
        corpus: list[ParentSeed] = []
        fresh = int(first.partition(".")[0])
        for turn in range(number):
            kept_percent = 0
            if turn == 0:
                self.seed = first
            elif is_steered and turn >= WARM and turn % 2 and corpus:
                parent = max(corpus, key=lambda each: each.worth)
                parent.worth /= 2
                kept_percent = parent.mismatch_percent or Dice(turn).pick(range(33, 83))
                self.seed = f"{parent.seed}.{turn}{kept_percent:02}"
            else:
                fresh += 1
                self.seed = str(fresh)
            score = self.coverage.score
            with self.coverage.measuring():
                schedule = schedule_of(self.seed, self.shape)
                run = play(schedule, self.members, self.coverage, needs_steps=needs_steps)
            check_invariants(run, self.members)
            # What is new after many runs is rare, and worth more than what the first ones reach.
            mismatch_percent = percent_before_mismatch(run)
            worth = (self.coverage.score - score + 200 * (mismatch_percent > kept_percent)) * turn
            # A seed with the greatest allowed number of mutations cannot be mutated again.
            if worth and SEED.fullmatch(f"{self.seed}.0"):
                corpus.append(ParentSeed(self.seed, worth, mismatch_percent))
            self._add_run(run)
            yield run

    def _add_run(self, run: SeedRun) -> None:
        """Add a run's counts and its failure, if it has one, to these results."""
        self.runs += 1
        self.calls += run.calls
        self.judged.update(run.judged)
        self.unjudged |= run.unjudged
        self.faults |= run.schedule.faults
        self.known.update(run.known)
        if cause := mismatch_cause(run):
            known = self.mismatches.setdefault(cause, SeedFailure(run, None, 0))
            known.seeds += 1
            # Comparing with the reference is slow, so do it only if this run may show worse harm.
            if known.damage < (Damage.PROMISE if run.harm else Damage.WORSE_SERVICE):
                found = SeedFailure(run, harm_beyond_reference(run, CONTROLS), known.seeds)
                self.mismatches[cause] = max(known, found, key=lambda each: each.damage)
        elif run.reported and not run.known:
            self.runs_with_bugs += 1
            name_causes(run, self.members)
            for kind, harm in run.reported.items():
                self._add_bug(kind, SeedFailure(run, harm))

    def _add_bug(self, kind: str, found: SeedFailure) -> None:
        """Count a kind of harm. Keep its first run, but prefer one that no known bug explains."""
        first = self.bugs.get(kind, SeedFailure(found.run, found.harm, 0))
        kept = min(first, found, key=lambda it: it.harm.familiarity if it.harm else 0)
        self.bugs[kind] = SeedFailure(kept.run, kept.harm, first.seeds + found.seeds)

    def add(self, later: Campaign) -> None:
        """Merge the counts, coverage and failures of a later range of seeds into these results."""
        self.seed = later.seed
        self.runs += later.runs
        self.calls += later.calls
        self.runs_with_bugs += later.runs_with_bugs
        self.judged.update(later.judged)
        self.unjudged |= later.unjudged
        self.faults |= later.faults
        self.known.update(later.known)
        self.coverage.add(later.coverage)
        for cause, found in later.mismatches.items():
            known = self.mismatches.get(cause, SeedFailure(found.run, None, 0))
            worse = max(known, found, key=lambda each: each.damage)
            self.mismatches[cause] = SeedFailure(worse.run, worse.harm, known.seeds + found.seeds)
        for kind, found in later.bugs.items():
            self._add_bug(kind, found)

    def shrink(
        self, failure: SeedFailure, show: Callable[[str], None] | None = None
    ) -> SeedFailure:
        """Shrink a failure to as few actions and faults as possible, keeping its cause and harm.

        `show` gets a line of progress after each trial.
        """
        best, trials = failure, count(1)

        def fails(schedule: Schedule) -> bool:
            """Return whether a schedule still shows the failure; if so, keep it as the best."""
            nonlocal best
            found = self._reproduce(failure, schedule)
            best = found or best
            if show is not None:
                left = counted(len(best.run.schedule.actions), "action")
                show(f"shrinking seed {self.seed}: {left} after {counted(next(trials), 'trial')}")
            return found is not None

        self.seed = failure.run.schedule.seed
        ScheduleShrinker(failure.run.schedule, fails).shrink()
        return self._reproduce(failure, best.run.schedule, needs_steps=True) or best

    def _reproduce(
        self, failure: SeedFailure, schedule: Schedule, *, needs_steps: bool = False
    ) -> SeedFailure | None:
        """Play `schedule`, and return its failure if it fails in the same way as `failure`."""
        wanted = failure.harm
        run = play(schedule, self.members, until_mismatch=wanted is None, needs_steps=needs_steps)
        if failure_signature(run) != failure_signature(failure.run):
            return None
        if wanted is None:
            return SeedFailure(run, None, failure.seeds)
        if run.mismatch is None:
            if wanted.kind in all_invariants():
                check_invariants(run, self.members)
            if wanted.kind in harm_kinds(run):
                name_causes(run, self.members)
            harm = run.reported.get(wanted.kind)
            # The harm of one bug must not shrink to that of another.
            if harm and not harm.is_like(wanted):
                return None
        elif wanted.kind == WORSE_SERVICE:
            harm = worse_service(run, replay_with(run, LocalMember(repairs=schedule.shape.repairs)))
        else:
            harm = harm_beyond_reference(run) if wanted.kind in harm_kinds(run) else None
        return SeedFailure(run, harm, failure.seeds) if harm and harm.kind == wanted.kind else None
