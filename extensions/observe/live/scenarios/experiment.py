"""Plays the control of a scenario and then its trials, and decides whether the bug is shown.

A *trial* takes the steps that should provoke the bug. The *control* takes the same steps without
the decisive one, such as a restart. The bug is shown only if the control passes and a trial harms
clients, so a cluster that is broken in another way does not count.
"""

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal, NamedTuple

from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.verdicts import (
    Checklist,
    Conclusion,
    Failed,
    Item,
    Passed,
    Untested,
    Verdict,
    conclude,
)
from malachi_model.extensions.observe.live import live_run
from malachi_model.extensions.observe.live.connections import Access, Address, Nodes
from malachi_model.extensions.observe.live.history_recorder import HistoryRecorder, safe_text
from malachi_model.extensions.observe.live.live_checklist import protocol_of
from malachi_model.extensions.observe.live.live_report import LiveResult, judge_run
from malachi_model.extensions.observe.live.live_run import LiveSettings, RunFacts, Watcher
from malachi_model.extensions.observe.live.scenarios.playing import Course, Player
from malachi_model.extensions.observe.live.scenarios.readers import skips_expired_records
from malachi_model.extensions.observe.live.scenarios.steps import FaultStep, Scenario, Variant

Answer = Literal["shown", "not shown", "undecided"]
ANSWERS: dict[Verdict, Answer] = {"FAIL": "shown", "PASS": "not shown", "UNDECIDED": "undecided"}
SETTLE = 2.5
"""The seconds between two runs, in which every node refreshes its view."""


class Played(NamedTuple):
    """One run of a scenario, with the verdict on its history."""

    name: str
    """`control`, `trial 1` and so on."""
    course: Course
    result: LiveResult

    @property
    def phrase(self) -> str:
        """The name as it is used in a sentence."""
        return "the control" if self.name == "control" else self.name

    @property
    def is_whole(self) -> bool:
        """Whether every step that was taken had its effect, and nothing ended the run early."""
        ran = self.result.ran
        return not (self.course.failure or ran.is_interrupted or ran.problems)

    @property
    def has_harm(self) -> bool:
        """Whether clients saw an anomaly, or the refusals that the scenario looks for."""
        return bool(self.result.verdict.anomalies or self.course.symptom)

    @property
    def passes(self) -> bool:
        """Whether all steps were taken, and the history shows that every record was delivered."""
        return self.is_whole and not self.has_harm and self.result.conclusion.verdict == "PASS"

    @property
    def outcome(self) -> str:
        """Return what happened in a few words, such as `2 lost` or the step that failed."""
        course, result = self.course, self.result
        if result.verdict.anomalies:
            return "; ".join(filter(None, [result.headline, course.symptom, course.failure]))
        return course.symptom or course.failure or next(iter(result.doubts), result.headline)


@dataclass(slots=True)
class Experiment:
    """The runs of a scenario: first the control, then the trials."""

    scenario: Scenario
    runs: list[Played] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    """What the user has to put right, such as a fault that could not be undone."""
    is_interrupted: bool = False

    @property
    def conclusion(self) -> Conclusion:
        """The verdict on the scenario."""
        last = self.runs[-1]
        checklist = Checklist(
            protocol_of(last.result.ran),
            f"the bug of the scenario {self.scenario.name} is not shown",
            list(self._items()),
            limits="" if self._harm() else "The cluster may have the bug all the same.",
            next_step="" if last.passes else f"Open {last.result.page}, the page of {last.phrase}.",
        )
        return conclude(checklist)

    @property
    def answer(self) -> Answer:
        """Whether the bug is shown."""
        return ANSWERS[self.conclusion.verdict]

    @property
    def reason(self) -> str:
        """The reason for the answer."""
        return self._harm() or self._doubt() or "the control and every trial pass"

    def _items(self) -> Iterator[Item]:
        """Yield the entries of the scenario's checklist."""
        name = f"scenario {self.scenario.name}"
        for problem in self.problems:
            yield Untested(name, problem, Exit.USAGE)
        if self.runs[0].passes:
            yield Passed("the control", 1, "control run")
        if harm := self._harm():
            yield Failed(name, f"{harm}: {self.runs[-1].outcome}", kind="shown")
        elif doubt := self._doubt():
            yield Untested(
                name, doubt, Exit.UNFINISHED if self.is_interrupted else Exit.UNDETERMINED
            )
        else:
            in_time = [trial for trial in self.runs[1:] if not trial.course.lateness]
            yield Passed("the trials", len(in_time), "trial")
        for fault in sorted({fault for run in self.runs for fault in run.course.unconfirmed}):
            why = "neither `stops` nor a `verify` command confirmed that it happened"
            yield Untested(f"the fault {fault}", why, is_optional=True)

    def _harm(self) -> str:
        """Return how the runs show the bug; empty if they do not."""
        last = self.runs[-1]
        if len(self.runs) > 1 and last.has_harm and not last.course.failure:
            return f"the control passes, and {last.name} harms clients"
        return ""

    def _doubt(self) -> str:
        """Return why the runs say nothing about the bug; empty if they do."""
        control, *trials = self.runs
        last = self.runs[-1]
        if self.is_interrupted or self.problems:
            return "the scenario was not run to its end"
        if last.course.failure:
            return f"the set-up did not take effect in {last.phrase}"
        if not control.passes:
            return "the control fails, so a trial would say nothing about this bug"
        if not last.passes:
            return f"the history of {last.name} leaves records in doubt"
        if 2 * sum(bool(each.course.lateness) for each in trials) >= len(trials):
            return "too few trials were quick enough to provoke the bug"
        return ""


@dataclass(frozen=True, slots=True)
class Testbed:
    """The cluster that a scenario is played on, and where its histories go."""

    addresses: Sequence[Address]
    access: Access
    settings: LiveSettings
    folder: Path
    demo: str = ""
    """A description of the demo cluster; empty for a real one."""


async def run_experiment(scenario: Scenario, testbed: Testbed, watcher: Watcher) -> Experiment:
    """Play the control, and while all runs pass, each trial. Raises CommandError."""
    experiment, nodes = Experiment(scenario), Nodes(testbed.addresses, testbed.access)
    trials = [f"trial {number}" for number in range(1, scenario.tries + 1)]
    try:
        for name in ("control", *trials):
            if experiment.runs:
                await live_run.unless_interrupted(asyncio.sleep(SETTLE), watcher)
            topic = f"{testbed.settings.topic}-{name.replace(' ', '-')}"
            history = testbed.folder / f"{topic}.jsonl"
            with live_run.history_file(history) as file:
                recorder = HistoryRecorder(file, topic, 0, testbed.access.redact)
                ran, course = await _play(scenario, name, nodes, testbed, recorder, watcher)
            played = Played(name, course, judge_run(ran, history, testbed.demo))
            experiment.runs.append(played)
            experiment.problems += ran.problems
            experiment.is_interrupted = ran.is_interrupted
            if not played.passes:
                break
    except CommandError as error:
        if not experiment.runs:
            raise
        experiment.problems.append(str(error))
    except asyncio.CancelledError:
        if not experiment.runs:
            raise
        experiment.is_interrupted = True
    finally:
        nodes.close()
    return experiment


async def _play(
    scenario: Scenario,
    name: str,
    nodes: Nodes,
    testbed: Testbed,
    recorder: HistoryRecorder,
    watcher: Watcher,
) -> tuple[RunFacts, Course]:
    """Create a topic, take the steps of a variant, and undo its faults. Raises CommandError."""
    settings, given_nodes = testbed.settings, [nodes.node_at(each) for each in testbed.addresses]
    variant: Variant = "control" if name == "control" else "trial"
    nodes.chosen = None
    preparing = live_run.log_in_and_create_topic(nodes, recorder)
    generation, client = await live_run.unless_interrupted(preparing, watcher)
    has_command = settings.plan is not None and settings.plan.find_primary is not None
    if scenario.roles and not client.names_primaries and not has_command:
        said = f"no request of protocol {generation} names a segment's primary"
        raise CommandError(f"{said}: add the command `primary` to the file of --faults")
    if settings.retention is None and not client.reports_expiry and skips_expired_records(scenario):
        said = f"a reader skips expired records, which looks like a loss in protocol {generation}"
        raise CommandError(f"{said}: give the cluster's age limit with --retention SECONDS")
    ran = RunFacts(recorder.topic, generation, [each.name for each in given_nodes], settings.seed)
    reshapes = any(isinstance(it, FaultStep) and it.range is not None for it in scenario.steps)
    ran.allows_repeats = reshapes and client.repeats_after_splits
    about = {"scenario": safe_text(scenario.name), "run": name}
    live_run.begin_history(client, ran, settings.retention, **about)
    player = Player(client, given_nodes, settings, watcher)
    playing = asyncio.create_task(player.play(list(scenario.steps_of(variant)), name))
    try:
        # Until the steps are done, wake up every tick to check for an interrupt.
        while not (await asyncio.wait([playing], timeout=live_run.TICK))[0]:
            ran.is_interrupted = watcher.is_interrupted()
            if ran.is_interrupted or nodes.trouble:
                break
    finally:
        playing.cancel()
        await asyncio.wait([playing])
        await player.undo_faults()
    if not playing.cancelled():
        playing.result()
    recorder.end()
    ran.seconds, ran.faults = recorder.elapsed, dict(player.faults.done)
    ran.problems = list(filter(None, [nodes.trouble, player.faults.left]))
    if player.faults.done and not (ran.problems or ran.is_interrupted):
        try:
            await live_run.unless_interrupted(player.wait_for_nodes(), watcher)
        except asyncio.CancelledError:
            ran.is_interrupted = True
    reasons = filter(None, [player.course.failure, player.course.symptom])
    ran.gaps = [Untested("the steps", reason) for reason in reasons]
    return ran, player.course
