"""Judges a run: which of its violations are excused, and how short a new one can be made."""

from collections.abc import Collection
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from malachi_model.checker.conform.servers.builds import Build
from malachi_model.checker.conform.servers.causes import causes_of
from malachi_model.checker.conform.servers.drawing import CalmLabels, Drawing, calm_labels
from malachi_model.checker.conform.servers.history import Violation
from malachi_model.checker.conform.servers.playing import Run, play
from malachi_model.checker.conform.servers.schedules import Move, Schedule
from malachi_model.checker.conform.servers.vm import UndecidedError, Vm
from malachi_model.checker.support.shrinking import Shrinker, may_go_on

BASE = "--base"
"""Stands in the place of a bug's name, for a violation that the other build has too."""
SHRINKING_RUNS = 200


@dataclass(slots=True)
class Trial:
    """A run, and the verdict on each of its violations."""

    run: Run
    """It is traced if it has a violation."""
    excused: list[tuple[str, Violation]] = field(default_factory=list)
    """Each excused violation, after the name of its bug."""
    new: list[Violation] = field(default_factory=list)
    shown: set[str] = field(default_factory=set)
    """The known bugs that it shows, whether they are excused or not."""
    entered: dict[int, int] = field(default_factory=dict)
    """The time at which a random run has first entered each branch of the tested code."""


class Bench(ExitStack):
    """The VMs of one worker. That of the base starts only when a violation needs it."""

    def __init__(
        self,
        build: Build,
        base: Build | None,
        scheduler: Path,
        fixed: Collection[str],
        core: int | None = None,
    ) -> None:
        super().__init__()
        self._base, self._scheduler, self._fixed = base, scheduler, fixed
        self._base_vm: Vm | None = None
        self._labels: CalmLabels | None = None
        self.vm = self.enter_context(Vm(build, scheduler, core))

    def kill(self) -> None:
        """End the VMs at once, so that a worker that waits for one stops."""
        for vm in filter(None, (self.vm, self._base_vm)):
            vm.kill()

    def try_schedule(self, schedule: Schedule) -> Trial:
        """Play a schedule, and judge it. Raises UndecidedError."""
        return self.judge(play(self.vm, schedule))

    def try_random(self, seed: str, moves: Collection[str], start: Schedule | None = None) -> Trial:
        """Play the random run of a seed after some moves, and judge it. Raises UndecidedError."""
        if self._labels is None:
            self._labels = calm_labels(self.vm, moves)
        run = Drawing(self.vm, seed, moves, self._labels, start).play()
        [found] = self.vm.ask("entered")["events"]
        entered = dict(zip(found["branches"], found["times"], strict=True))
        return replace(self.judge(run), entered=entered)

    def judge(self, run: Run) -> Trial:
        """Find the cause of each violation of a finished run. Raises UndecidedError."""
        if not run.violations:
            return Trial(run)
        traced = play(self.vm, run.schedule, is_traced=True)
        if (traced.subjects, traced.cluster.steps) != (run.subjects, run.cluster.steps):
            raise UndecidedError(
                "a run does not repeat, so the code depends on something outside the scheduler"
            )
        trial = Trial(traced)
        in_base: Collection[tuple[str, str]] | None = None
        for violation in traced.violations:
            causes = causes_of(violation, traced.history)
            trial.shown.update(causes)
            if open_bugs := [bug for bug in causes if bug not in self._fixed]:
                trial.excused.append((open_bugs[0], violation))
                continue
            # The base of a fix has the bug, and that must not excuse a fix that does not work.
            if not causes and in_base is None:
                in_base = self._violations_of_base(run.schedule)
            if not causes and violation.subject in (in_base or ()):
                trial.excused.append((BASE, violation))
            else:
                trial.new.append(violation)
        return trial

    def _violations_of_base(self, schedule: Schedule) -> Collection[tuple[str, str]]:
        if self._base is None:
            return ()
        if self._base_vm is None:
            self._base_vm = self.enter_context(Vm(self._base, self._scheduler))
        try:
            return play(self._base_vm, schedule).subjects
        except UndecidedError as error:
            raise UndecidedError(f"in {self._base.checkout}: {error}") from None


class Shrinking:
    """Shortens a failing trial, as long as its first new violation is of the same invariant."""

    def __init__(self, bench: Bench, trial: Trial) -> None:
        self._bench, self._best = bench, trial
        self._invariant = trial.new[0].invariant
        self._runs_left = SHRINKING_RUNS

    def shortest(self) -> Trial:
        """Return the shortest trial that was found."""
        with suppress(UndecidedError):  # the failure itself is real, so it has to be reported
            Shrinker(self._best.run.schedule.moves, self._try_moves, self._has_budget).shrink()
            for name in self._best.run.schedule.setup.settings:
                schedule = self._best.run.schedule
                settings = {key: it for key, it in schedule.setup.settings.items() if key != name}
                self._try(replace(schedule, setup=replace(schedule.setup, settings=settings)))
        return self._best

    def _has_budget(self) -> bool:
        return may_go_on(self._runs_left)

    def _try_moves(self, moves: tuple[Move, ...]) -> tuple[Move, ...] | None:
        return moves if self._try(replace(self._best.run.schedule, moves=moves)) else None

    def _try(self, schedule: Schedule) -> bool:
        self._runs_left -= 1
        run = play(self._bench.vm, schedule)
        if all(it.invariant != self._invariant for it in run.violations):
            return False
        trial = self._bench.judge(run)
        if not trial.new or trial.new[0].invariant != self._invariant:
            return False
        self._best = trial
        return True
