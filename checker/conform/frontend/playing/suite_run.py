"""Plays scenarios against an adapter, and finds each one's outcome and conformance level.

A `Trial` tests one scenario on a `Bench`. A scenario that fails is played again to rule out
flakiness, then shrunk, and then tried at lower levels. For example, one with right messages and a
wrong state fails at L3, and still reaches L2.

The *signature* of a mismatch is its outcome, call and wrong field.
"""

import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from malachi_model.checker.calls.calls import Mode
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.calls.serving_calls import WIRE_OPERATIONS
from malachi_model.checker.conform.frontend.checking.mismatches import (
    BREAKDOWNS,
    DIFFERENCES,
    FAILURES,
    CallMismatch,
    CauseKey,
    Change,
    Outcome,
    rule_id_of_state,
)
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, Step
from malachi_model.checker.conform.frontend.checking.todays_calls import WRAPPERS_OF_RULE
from malachi_model.checker.conform.frontend.checking.variants import missing_repair
from malachi_model.checker.conform.frontend.playing.bench import (
    Bench,
    PlayResult,
    missing_features,
    without_lacking_queries,
)
from malachi_model.checker.conform.frontend.scenarios.defensive import realistic_scenario
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.scenarios.shrinking import StepShrinker
from malachi_model.checker.conform.frontend.scenarios.targeted import SHOWN_BY
from malachi_model.checker.conform.transport.channel import ChannelError, Line
from malachi_model.checker.conform.transport.messages import Level
from malachi_model.checker.conform.transport.pipes_and_sockets import StartError
from malachi_model.checker.rules.rules import Profile
from malachi_model.reference.repair_table import REPAIRS

LOWER: dict[Outcome, Level] = {"fail/state": "L2", "fail/effect": "L1", "fail/reply": "L0"}
"""For each kind of failure, the lower conformance level at which the scenario is retried."""
WALK = "walk-"
"""The prefix of the names of random walks, the scenarios that are generated from a seed."""
BEHIND = 20
"""How often at most a failing random scenario is replayed to find further failures.

Each replay leaves out the step that failed before.
"""


@dataclass(frozen=True, slots=True)
class ShrunkFailure:
    """A mismatch, and the shrunk run that reproduces it."""

    mismatch: CallMismatch
    steps: tuple[Step, ...]


@dataclass(frozen=True, slots=True)
class ScenarioResult:
    """The result of one scenario."""

    scenario: Scenario
    outcome: Outcome
    level: Level | None
    """The highest level at which the scenario passes; None if it passes at no level."""
    calls: int
    mismatch: CallMismatch | None = None
    steps: tuple[Step, ...] = ()
    """The failing run, after shrinking."""
    lacks: tuple[Profile, ...] = ()
    """For an unsupported scenario, the profiles (groups of calls) that the adapter lacks."""
    missing: tuple[str, ...] = ()
    """The calls that the adapter lacks."""
    note: str = ""
    """Why the scenario is unsupported or inconclusive, or how it is flaky."""
    complaints: bytes = b""
    """The end of what the adapter wrote on standard error during the failing run."""
    lines: tuple[Line, ...] = ()
    """The messages exchanged, if recording them was requested."""
    seconds: float = field(default=0.0, compare=False)
    """The time taken in seconds, including the runs for shrinking."""
    behind: tuple[ShrunkFailure, ...] = ()
    """Further failures of a random scenario, found after removing the steps that failed."""
    other_choices: frozenset[str] = frozenset()
    """The calls that passed with other replies or requests than the reference's."""
    bugs_met: frozenset[str] = frozenset()
    """The open bugs whose wrong answers were accepted in a scenario that passed."""
    ran: frozenset[str] = frozenset()
    """Those of the adapter's `exports` that ran, as far as the adapter lived to say so."""
    skipped: tuple[str, ...] = ()
    """The query of each step that was left out, because the adapter lacks it."""
    changes: tuple[Change, ...] = ()
    """The calls that have differed in an accepted way."""
    is_as_accepted: bool = True
    """False if the scenario passes, but not with the changes that were accepted in it."""

    @property
    def failures(self) -> tuple[ShrunkFailure, ...]:
        """All failures of the scenario, each with a different cause."""
        first = () if self.mismatch is None else (ShrunkFailure(self.mismatch, self.steps),)
        return (*first, *self.behind)

    @property
    def profiles(self) -> tuple[Profile, ...]:
        """The profiles for which the result counts."""
        return self.lacks or self.scenario.reported_profiles


def run_scenario(
    bench: Bench, scenario: Scenario, level: Level, *, shrink: bool = True
) -> ScenarioResult:
    """Play a scenario and return its result, after rerunning and optionally shrinking a failure.

    Unrealistic inputs may be left out for an adapter that does not declare `defensive`, and so are
    the queries that it lacks. Raises StartError if no adapter can be started.
    """
    began = time.monotonic()
    skipped: tuple[str, ...] = ()
    with suppress(ChannelError):  # the trial reports it
        if scenario.may_be_tamed and not bench.welcome().capabilities.defensive:
            scenario = realistic_scenario(scenario)
        scenario, skipped = without_lacking_queries(bench.welcome(), scenario)
    trial = Trial(bench, scenario, level, shrink)
    result = replace(trial.run(), skipped=skipped)
    return replace(result, ran=frozenset(trial.ran), seconds=time.monotonic() - began)


@dataclass(frozen=True, slots=True)
class Trial:
    """Tests one scenario against an adapter at a given level."""

    bench: Bench
    scenario: Scenario
    level: Level
    is_shrunk: bool
    """Whether a failing run is shrunk."""
    ran: set[str] = field(default_factory=set)
    """The adapter's `exports` that its steps have run so far."""

    def run(self) -> ScenarioResult:
        """Play the scenario, confirm and shrink any failure, and return the result."""
        bench, scenario = self.bench, self.scenario
        try:
            lack = missing_features(bench.welcome(), scenario)
        except ChannelError:
            # Playing the scenario meets the same error, and reports it.
            lack = ""
        if lack:
            missing = tuple(sorted(scenario.ops - bench.welcome().ops))
            lacks = tuple(sorted({WIRE_OPERATIONS[op].profile for op in missing}))
            return ScenarioResult(
                scenario, "unsupported", None, 0, lacks=lacks, missing=missing, note=lack
            )
        first = self._play(scenario.steps)
        result = ScenarioResult(
            scenario,
            "inconclusive",
            None,
            first.calls,
            complaints=first.complaints,
            lines=first.lines,
            changes=first.changes,
        )
        mismatch = first.mismatch
        is_undecided = mismatch.outcome == "inconclusive" if mismatch else not first.calls
        if is_undecided:
            note = mismatch.text if mismatch else "it makes no call of an open broker"
            return replace(result, note=note)
        if mismatch is None:
            return self._as_pass(result, first)
        steps = scenario.steps[: mismatch.step + 1]
        result = replace(result, outcome=mismatch.outcome, mismatch=mismatch, steps=steps)
        if bench.acceptance.has_symptom(mismatch):
            result = replace(result, note="An accepted change is like this one, but not the same.")
        if mismatch.signature in bench.fatal:
            return result
        try:
            return self._confirm_failure(result, mismatch)
        except StartError as error:
            # It did start before, so this scenario's failure is still worth reporting.
            return replace(result, note=f"the adapter could not be started again: {error}")

    def _as_pass(self, result: ScenarioResult, played: PlayResult) -> ScenarioResult:
        """Return a scenario without a mismatch as a pass, unless its new changes vary."""
        acceptance = self.bench.acceptance
        if acceptance.takes_all and played.changes:
            again = self._play(self.scenario.steps).changes
            if [it.fingerprint for it in again] != [it.fingerprint for it in played.changes]:
                note = "it differs from the reference in another way each time"
                mismatch = played.changes[0].mismatch
                return replace(result, outcome="flaky", mismatch=mismatch, note=note, changes=())
        return replace(
            result,
            outcome="pass",
            level=self.level,
            other_choices=played.other_choices,
            bugs_met=played.bugs_met,
            is_as_accepted=acceptance.is_met_by(self.scenario, played.changes),
        )

    def _with_repair_spec_rule(
        self, mismatch: CallMismatch, steps: tuple[Step, ...]
    ) -> CallMismatch:
        """Return the mismatch, with a repair's or today's rule if the lack of that explains it."""
        protocol, until = (
            self.bench.protocol,
            replace(self.scenario, steps=steps[: mismatch.step + 1]),
        )
        shown = (name for name in protocol.repairs if until.id in SHOWN_BY.get(name, ()))
        if own := until.repair or next(shown, ""):  # The scenario tests nothing else.
            return replace(mismatch, rule_id=REPAIRS[own].rule_id)
        passes = partial(self.bench.passes, until, self.level)
        if mismatch.op in OPERATIONS and (repair := missing_repair(protocol, mismatch.op, passes)):
            return replace(mismatch, rule_id=repair.rule_id)
        if today := protocol.today:
            # Several rules may explain one run: without a horizon, no seal lowers it either.
            for rule_id in sorted(WRAPPERS_OF_RULE, key=lambda it: it not in until.rule_ids):
                if passes(replace(protocol, today=today.without(rule_id))):
                    return replace(mismatch, rule_id=rule_id)
        return mismatch

    def _alias_of(self, mismatch: CallMismatch, steps: tuple[Step, ...]) -> CauseKey | None:
        """Return the key that a mismatch has if each call may follow an experimental fix."""
        loose = replace(self.bench.protocol, has_any_trial_fix=True)
        other = self.bench.play(self.scenario, steps[: mismatch.step + 1], self.level, loose)
        return other.mismatch.key if other.mismatch else None

    def _with_first_wrong_call(
        self, mismatch: CallMismatch, steps: tuple[Step, ...]
    ) -> CallMismatch:
        """Return the mismatch, with any earlier one that this level misses."""
        is_explained = mismatch.rule_id.startswith(("REP-", "TDY-"))
        if is_explained or mismatch.outcome not in FAILURES or self.level == "L3":
            return mismatch
        first = first_wrong_call(self.bench, self.scenario, steps[: mismatch.step + 1])
        if first is None or (first.step, first.outcome) == (mismatch.step, mismatch.outcome):
            return mismatch
        return replace(mismatch, earlier=replace(first, replies=mismatch.replies))

    def _play(self, steps: tuple[Step, ...]) -> PlayResult:
        played = self.bench.play(self.scenario, steps, self.level)
        self.ran.update(played.ran)
        return played

    def _confirm_failure(self, first: ScenarioResult, mismatch: CallMismatch) -> ScenarioResult:
        """Replay a failed scenario; return it as flaky, or else as a (usually shrunk) failure."""
        again = failure_signature(self._play(self.scenario.steps))
        if again != mismatch.signature:
            note = f"once {mismatch.signature}, then {again or 'pass'}"
            return ScenarioResult(self.scenario, "flaky", None, first.calls, mismatch, note=note)
        if mismatch.outcome in BREAKDOWNS:
            self.bench.fatal.add(mismatch.signature)
            return first
        shrunk = self._shrink(self.scenario.steps, mismatch)
        replayed = self._play(shrunk)
        further = tuple(self._further_failures(mismatch))
        alias = self._alias_of(mismatch, self.scenario.steps)
        mismatch = self._with_repair_spec_rule(replayed.mismatch or mismatch, shrunk)
        mismatch = replace(mismatch, alias=alias)
        mismatch = self._with_first_wrong_call(mismatch, shrunk)
        return replace(
            first,
            outcome=mismatch.outcome,
            mismatch=mismatch,
            steps=shrunk,
            lines=replayed.lines,
            # A program may write a warning only once, and so not in the replay.
            complaints=replayed.complaints or first.complaints,
            behind=further,
            level=self._retry_at_lower_levels(mismatch.outcome),
        )

    def _shrink(self, steps: tuple[Step, ...], mismatch: CallMismatch) -> tuple[Step, ...]:
        if not self.is_shrunk:
            return steps
        # A shorter run of a second change could turn out to show only the accepted one.
        if self.bench.acceptance.has_symptom(mismatch):
            return steps[: mismatch.step + 1]
        scenario = replace(self.scenario, steps=steps)
        return shrink_scenario(self.bench, scenario, mismatch, self.level)

    def _further_failures(self, first: CallMismatch) -> Iterator[ShrunkFailure]:
        """Replay a random scenario without its failing steps; yield up to `BEHIND` failures.

        Otherwise a frontend's first defect would hide all others in most random scenarios.
        """
        if not self.scenario.id.startswith(WALK):
            return
        causes = {first.key}
        steps = without_failing_step(self.scenario.steps, first)
        for _ in range(BEHIND):
            mismatch = self._play(steps).mismatch
            if mismatch is None:
                return
            shrunk = steps[: mismatch.step + 1]
            if mismatch.outcome in BREAKDOWNS:
                # The adapter broke down. Report that if it is reproducible, and look no further.
                if failure_signature(self._play(steps)) == mismatch.signature:
                    yield ShrunkFailure(mismatch, shrunk)
                return
            if mismatch.key in causes:
                # The same failure again. Drop all later calls of its kind, to get past it.
                steps = without_failing_step(steps, mismatch, is_op_left_out=True)
                continue
            causes.add(mismatch.key)
            shrunk = self._shrink(shrunk, mismatch)
            replayed = self._play(shrunk).mismatch
            if replayed is None or replayed.signature != mismatch.signature:
                return
            replayed = replace(replayed, alias=self._alias_of(mismatch, steps))
            yield ShrunkFailure(self._with_first_wrong_call(replayed, shrunk), shrunk)
            steps = without_failing_step(steps, mismatch)

    def _retry_at_lower_levels(self, outcome: Outcome) -> Level | None:
        """Replay a failed scenario at lower levels, and return the highest that passes, if any."""
        while outcome in LOWER:
            level = LOWER[outcome]
            if level == "L0":
                # The wrong reply was well-formed, which is all that L0 asks.
                return "L0"
            mismatch = self.bench.play(self.scenario, self.scenario.steps, level).mismatch
            if mismatch is None:
                return level
            if mismatch.outcome == outcome:
                return None
            outcome = mismatch.outcome
        return None


def without_failing_step(
    steps: tuple[Step, ...], mismatch: CallMismatch, *, is_op_left_out: bool = False
) -> tuple[Step, ...]:
    """Drop the failing step, and with `is_op_left_out` all later calls of the same function."""
    rest = steps[mismatch.step + 1 :]
    if is_op_left_out:
        rest = tuple(
            each for each in rest if not (isinstance(each, BrokerCall) and each.op == mismatch.op)
        )
    return (*steps[: mismatch.step], *rest)


def failure_signature(played: PlayResult) -> str:
    """Return the outcome, call and wrong field of a run's mismatch; empty if it passed."""
    return "" if played.mismatch is None else played.mismatch.signature


def shrink_scenario(
    bench: Bench, scenario: Scenario, mismatch: CallMismatch, level: Level
) -> tuple[Step, ...]:
    """Shrink a failing scenario, and return the fewest steps found that fail the same way."""

    def fails(steps: tuple[Step, ...]) -> bool:
        other = bench.play(scenario, steps, level).mismatch
        return bool(other and (other.key, other.crash_kind) == (mismatch.key, mismatch.crash_kind))

    return StepShrinker(fails).shrink(scenario.steps[: mismatch.step + 1])


def first_wrong_call(
    bench: Bench, scenario: Scenario, steps: tuple[Step, ...]
) -> CallMismatch | None:
    """Return the first wrong request, reply or state that the adapter can show in these steps.

    For example, `put_cache` forgets a topic and replies `ok`. At L1 the run fails three calls
    later, in a query that is correct. So the failing run is played again, with all that the adapter
    can show.
    """
    welcome = bench.welcome()
    # An adapter that shows no state still shows its view, as the reply to `metadata`.
    asks_for_views = welcome.level != "L3" and "metadata" in welcome.ops
    watched: list[tuple[int, Step]] = []
    for index, step in enumerate(steps):
        watched.append((index, step))
        if (
            asks_for_views
            and isinstance(step, BrokerCall)
            and not WIRE_OPERATIONS[step.op].is_query
        ):
            watched.append((index, BrokerCall(step.broker, "metadata")))
    first = bench.play(
        scenario, tuple(step for _, step in watched), max(welcome.level, "L2")
    ).mismatch
    if first is None or first.outcome not in DIFFERENCES:
        return None
    index, played = watched[first.step]
    step = steps[index]
    if played is not step and isinstance(step, BrokerCall):
        first = _as_wrong_view(first, step.op, scenario.backend.mode)
    return replace(first, step=index)


def _as_wrong_view(mismatch: CallMismatch, op: str, mode: Mode) -> CallMismatch:
    """Turn a wrong reply to `metadata` into a wrong state after the call `op` before it."""
    places = tuple(
        place._replace(path=place.path.replace("reply", "state.view", 1))
        for place in mismatch.places
    )
    return replace(
        mismatch,
        outcome="fail/state",
        op=op,
        text="leaves a view that is not allowed, as `metadata` shows it",
        rule_id=rule_id_of_state(op, "state.view", mode),
        places=places,
    )
