"""Plays the stored schedules and then random ones, on several cores, until one fails.

Each core has a VM and a thread, which mostly waits for that VM. Runs are handed out in order, and a
failure is reported only once all earlier runs have ended. So it does not depend on the cores.
"""

import threading
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from math import inf
from pathlib import Path
from time import monotonic
from typing import NamedTuple

from malachi_model.checker.conform.servers.builds import Build, find_build
from malachi_model.checker.conform.servers.causes import CAUSES
from malachi_model.checker.conform.servers.drawing import DEFAULT_MOVES
from malachi_model.checker.conform.servers.following import Following
from malachi_model.checker.conform.servers.machine_runs import machine_run
from malachi_model.checker.conform.servers.schedules import Schedule
from malachi_model.checker.conform.servers.stored_schedules import stored_schedules, variation_of
from malachi_model.checker.conform.servers.trials import Bench, Shrinking, Trial
from malachi_model.checker.conform.servers.vm import (
    MALACHI_DRIVER,
    UndecidedError,
    compile_scheduler,
)
from malachi_model.checker.conform.servers.walks import start_of_walks, walk
from malachi_model.checker.support.processes import BREATH, REQUEST
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.wording import counted
from malachi_model.reference.releases import NEWEST, release_for

DEFAULT_SECONDS = 60
RUNS_PER_SECOND = 3
"""Of one core, roughly. Only the progress bar needs it."""
STORED, CONTROL, GIVEN, RANDOM = "stored schedule", "control", "given schedule", "random run"
ONE_VARIATION_IN = 3
"""Of so many random runs, one varies the stored schedule of a bug that is said to be fixed."""


@dataclass(frozen=True, kw_only=True)
class Request:
    """What to play."""

    checkout: Path
    base: Path | None = None
    fixed: Collection[str] = ()
    schedules: Sequence[tuple[str, Schedule]] = ()
    """Schedules with their names. If there are any, nothing else is played."""
    walks: int = 0
    """The walks of the machine to follow. If there are any, nothing else is played."""
    follow: str = ""
    """A budget of the machine, or the file of a case. If there is one, nothing else is played."""
    plays_stored: bool = True
    runs: int | None = None
    max_seconds: float | None = None
    """The time for the random runs."""
    seed: int = 0
    moves: Collection[str] = DEFAULT_MOVES
    """The faults and requests that random runs may use."""
    jobs: int = 1
    shrinks: bool = True
    driver: Path = MALACHI_DRIVER

    @property
    def is_following(self) -> bool:
        """Whether the servers follow the machine."""
        return bool(self.walks or self.follow)

    @property
    def seconds(self) -> float:
        """The time for the random runs, which a number of runs alone does not limit."""
        return self.max_seconds or (DEFAULT_SECONDS if self.runs is None else inf)


class Task(NamedTuple):
    """A run that has yet to be played."""

    kind: str
    name: str
    play: Callable[[Bench], Trial]


class Failure(NamedTuple):
    """The first run with a violation that nothing excuses."""

    task: Task
    trial: Trial


@dataclass
class Outcome:
    """What the runs have shown."""

    request: Request
    build: Build
    played: Counter[str] = field(default_factory=Counter)
    """The number of runs of each kind."""
    events: int = 0
    moves: Counter[str] = field(default_factory=Counter)
    unsupported: set[str] = field(default_factory=set)
    """The requests that the code lacks."""
    excused: Counter[str] = field(default_factory=Counter)
    """The number of violations, by the bug that excuses them."""
    found_at_random: set[str] = field(default_factory=set)
    shown: dict[tuple[str, str], set[str]] = field(default_factory=dict)
    """The bugs that each stored schedule, control or given schedule has shown, by kind and name."""
    following: Following = field(default_factory=Following)
    failure: Failure | None = None
    undecided: tuple[str, str] | None = None
    """The run that could not go on, and the reason."""
    is_interrupted: bool = False

    def add(self, task: Task, trial: Trial) -> None:
        """Count a run."""
        self.played[task.kind] += 1
        self.events += trial.run.cluster.steps
        self.moves.update(move[0] for move in trial.run.schedule.moves)
        self.unsupported |= trial.run.unsupported
        self.excused.update(bug for bug, _ in trial.excused)
        if task.kind == RANDOM:
            self.found_at_random |= trial.shown
        else:
            self.shown[task.kind, task.name] = trial.shown


def run_campaign(request: Request) -> Outcome:
    """Play what a request asks for. Raises CommandError if nothing can be played."""
    build = find_build(request.checkout)
    base = None if request.base is None else find_build(request.base)
    with METER.running("compiling the scheduler"), ExitStack() as stack:
        scheduler = compile_scheduler(request.driver)
        jobs = min(request.jobs, len(request.schedules) or request.jobs)
        jobs = 1 if request.is_following else jobs
        benches = [
            stack.enter_context(Bench(build, base, scheduler, request.fixed)) for _ in range(jobs)
        ]
        outcome = Outcome(request, build)
        with REQUEST:
            if request.is_following:
                _follow_machine(outcome, benches[0])
                return outcome
            bench = Workers(outcome, benches).work()
            if outcome.failure and bench and request.shrinks:
                METER.show("shrinking the failing run")
                shortest = Shrinking(bench, outcome.failure.trial).shortest()
                outcome.failure = outcome.failure._replace(trial=shortest)
        return outcome


def _follow_machine(outcome: Outcome, bench: Bench) -> None:
    request, following, version = outcome.request, outcome.following, outcome.build.version
    release = release_for(version) if version else NEWEST
    METER.expect(dict.fromkeys(range(request.walks), 1))
    name = request.follow
    try:
        if request.follow:
            METER.show(f"following {name}")
            following.confirm(bench.vm, machine_run(name, release, request.max_seconds))
        for number in range(request.walks):
            METER.show(f"{number} of {counted(request.walks, 'walk')}")
            name, start = f"walk {number + 1}", start_of_walks(release)
            following.follow(bench.vm, start, walk(start, f"{request.seed}/{number}"))
            METER.advance(number)
            if following.difference or REQUEST.is_made:
                break
    except UndecidedError as error:
        outcome.undecided = name, str(error)
    outcome.is_interrupted = REQUEST.is_made


def fixed_tasks(request: Request) -> list[Task]:
    """Return the runs that come before the random ones."""
    named = [(GIVEN, name, schedule) for name, schedule in request.schedules]
    if request.plays_stored and not named:
        for stored in stored_schedules():
            named += [
                (STORED, stored.name, stored.schedule),
                (CONTROL, stored.name, stored.control),
            ]
    return [Task(kind, name, partial(Bench.try_schedule, schedule=it)) for kind, name, it in named]


def random_task(request: Request, number: int) -> Task:
    """Return the random run with a number. It depends on nothing but the request."""
    seed = f"{request.seed}/{number}"
    name = f"seed {request.seed}, run {number + 1}"
    varied = [it for it in stored_schedules() if it.bug in request.fixed and it.bug in CAUSES]
    turn, remainder = divmod(number, ONE_VARIATION_IN)
    if varied and not remainder:
        schedule = variation_of(varied[turn % len(varied)].schedule, seed)
        return Task(RANDOM, name, partial(Bench.try_schedule, schedule=schedule))
    return Task(RANDOM, name, partial(Bench.try_random, seed=seed, moves=request.moves))


class Workers:
    """The threads that play the runs."""

    def __init__(self, outcome: Outcome, benches: Sequence[Bench]) -> None:
        self._outcome, self._benches = outcome, benches
        self._fixed_tasks = fixed_tasks(outcome.request)
        self._tasks = enumerate(self._all_tasks())
        self._lock = threading.Lock()
        self._search_began: float | None = None
        self._endings: dict[int, tuple[Task, Trial | Exception, Bench]] = {}
        """The runs that end the campaign, by their place in the order."""

    def _all_tasks(self) -> Iterator[Task]:
        request = self._outcome.request
        yield from self._fixed_tasks
        if not request.schedules:
            self._search_began = monotonic()
            for number in count() if request.runs is None else range(request.runs):
                if monotonic() - self._search_began > request.seconds:
                    return
                yield random_task(request, number)

    def work(self) -> Bench | None:
        """Play until the runs or the time are used up. Return the bench on which a run failed."""
        threads = [threading.Thread(target=self._work_at, args=(it,)) for it in self._benches]
        for thread in threads:
            thread.start()
        try:
            METER.expect({STORED: len(self._fixed_tasks), RANDOM: self._expected_runs()})
            while (alive := [it for it in threads if it.is_alive()]) and not REQUEST.is_made:
                self._show_progress()
                alive[0].join(BREATH)
        finally:
            if any(thread.is_alive() for thread in threads):
                self._outcome.is_interrupted = True
                for bench in self._benches:
                    bench.kill()
            for thread in threads:
                thread.join()
        return self._note_ending()

    def _work_at(self, bench: Bench) -> None:
        while True:
            with self._lock:
                is_over = self._endings or self._outcome.is_interrupted
                place, task = (0, None) if is_over else next(self._tasks, (0, None))
            if task is None:
                return
            try:
                trial = task.play(bench)
            except Exception as error:  # noqa: BLE001 - the main thread deals with it
                if not self._outcome.is_interrupted:
                    self._endings[place] = task, error, bench
                return
            with self._lock:
                self._outcome.add(task, trial)
                if trial.new:
                    self._endings[place] = task, trial, bench

    def _note_ending(self) -> Bench | None:
        if not self._endings:
            return None
        task, ending, bench = self._endings[min(self._endings)]
        if isinstance(ending, Trial):
            self._outcome.failure = Failure(task, ending)
            return bench
        if not isinstance(ending, UndecidedError):
            raise ending
        self._outcome.undecided = f"the {task.kind} ({task.name})", str(ending)
        return None

    def _expected_runs(self) -> float:
        request = self._outcome.request
        in_time = request.seconds * len(self._benches) * RUNS_PER_SECOND
        return (
            0 if request.schedules else min(in_time, inf if request.runs is None else request.runs)
        )

    def _show_progress(self) -> None:
        request = self._outcome.request
        with self._lock:
            runs, total = self._outcome.played[RANDOM], self._outcome.played.total()
        METER.advance(STORED, (total - runs) / len(self._fixed_tasks) if self._fixed_tasks else 1)
        if self._search_began is None:
            METER.show(f"{total} of {counted(len(self._fixed_tasks), 'schedule')}")
        else:
            of_time = (monotonic() - self._search_began) / request.seconds
            METER.advance(RANDOM, min(0.99, max(of_time, runs / (request.runs or inf))))
            METER.show(counted(runs, RANDOM))
