"""Plays the stored schedules and then random ones, on several cores, until one fails.

Each core has a VM and a thread, which mostly waits for that VM. The runs are counted in their
order, so the outcome does not depend on the cores.
"""

from collections import Counter, deque
from collections.abc import Callable, Collection, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from itertools import count, islice
from math import inf
from pathlib import Path
from queue import SimpleQueue
from random import Random
from time import monotonic
from typing import NamedTuple

from malachi_model.checker.conform.servers.builds import Build, find_build
from malachi_model.checker.conform.servers.causes import CAUSES
from malachi_model.checker.conform.servers.drawing import DEFAULT_MOVES
from malachi_model.checker.conform.servers.following import Following
from malachi_model.checker.conform.servers.machine_runs import machine_run
from malachi_model.checker.conform.servers.novelty import LAG, Novelty
from malachi_model.checker.conform.servers.schedules import Schedule
from malachi_model.checker.conform.servers.stored_schedules import stored_schedules, variation_of
from malachi_model.checker.conform.servers.trials import Bench, Shrinking, Trial
from malachi_model.checker.conform.servers.vm import (
    MALACHI_DRIVER,
    UndecidedError,
    compile_scheduler,
    cores_for,
)
from malachi_model.checker.conform.servers.walks import start_of_walks, walk
from malachi_model.checker.support.processes import BREATH, REQUEST
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.shards import Shard
from malachi_model.checker.support.wording import counted
from malachi_model.reference.releases import NEWEST, release_for

DEFAULT_SECONDS = 60
WHOLE = Shard(1, 1)
RUNS_PER_SECOND = 7
"""Of one core, roughly. Only the progress bar needs it."""
RUNS_AHEAD = 4
"""So many runs for each core may wait to be counted, while an earlier one takes long."""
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
    shard: Shard = WHOLE
    """The share of the random runs to play."""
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
    def random_runs(self) -> float:
        """How many of the random runs belong to the shard."""
        if self.schedules:
            return 0
        number, total = self.shard
        return inf if self.runs is None else len(range(number - 1, self.runs, total))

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
    novelty: Novelty = field(default_factory=Novelty)
    following: Following = field(default_factory=Following)
    failure: Failure | None = None
    undecided: tuple[str, str] | None = None
    """The run that could not go on, and the reason."""
    is_interrupted: bool = False

    def add(self, task: Task, played: Future[Trial]) -> None:
        """Count a run that has ended."""
        try:
            trial = played.result()
        except UndecidedError as error:
            self.undecided = f"the {task.kind} ({task.name})", str(error)
            return
        if trial.new:
            self.failure = Failure(task, trial)
        self.played[task.kind] += 1
        self.events += trial.run.cluster.steps
        self.moves.update(move[0] for move in trial.run.schedule.moves)
        self.unsupported |= trial.run.unsupported
        self.excused.update(bug for bug, _ in trial.excused)
        if task.kind == RANDOM:
            self.found_at_random |= trial.shown
            self.novelty.note(trial.run.history, trial.entered)
        else:
            self.shown[task.kind, task.name] = trial.shown

    def include(self, shard: Outcome) -> None:
        """Count the runs of a shard."""
        self.played += shard.played
        self.events += shard.events
        self.moves += shard.moves
        self.unsupported |= shard.unsupported
        self.excused += shard.excused
        self.found_at_random |= shard.found_at_random
        self.shown |= shard.shown
        self.undecided = self.undecided or shard.undecided


def run_campaign(request: Request) -> Outcome:
    """Play what a request asks for. Raises CommandError if nothing can be played."""
    build = find_build(request.checkout)
    base = None if request.base is None else find_build(request.base)
    with METER.running("compiling the scheduler"), ExitStack() as stack:
        scheduler = compile_scheduler(request.driver)
        jobs = min(request.jobs, len(request.schedules) or request.jobs)
        jobs = 1 if request.is_following else jobs
        benches = [
            stack.enter_context(Bench(build, base, scheduler, request.fixed, core))
            for core in cores_for(jobs)
        ]
        outcome = Outcome(request, build)
        with REQUEST:
            if request.is_following:
                _follow_machine(outcome, benches[0])
                return outcome
            _play_tasks(outcome, benches)
            if outcome.failure and request.shrinks and not outcome.is_interrupted:
                METER.show("shrinking the failing run")
                shortest = Shrinking(benches[0], outcome.failure.trial).shortest()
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
        # A mistake that needs no fault then shows in a short run.
        for stored in sorted(stored_schedules(), key=lambda it: len(it.schedule.moves)):
            named += [
                (STORED, stored.name, stored.schedule),
                (CONTROL, stored.name, stored.control),
            ]
    return [Task(kind, name, partial(Bench.try_schedule, schedule=it)) for kind, name, it in named]


def random_task(request: Request, number: int, novelty: Novelty) -> Task:
    """Return the next random run, which has this number among those of all shards."""
    seed = f"{request.seed}/{number}"
    start = novelty.next_start(Random(f"start/{seed}"))  # noqa: S311 - no secret
    name = f"seed {request.seed}, run {number + 1}"
    varied = [it for it in stored_schedules() if it.bug in request.fixed and it.bug in CAUSES]
    turn, remainder = divmod(number, ONE_VARIATION_IN)
    if varied and not remainder:
        schedule = variation_of(varied[turn % len(varied)].schedule, seed)
        return Task(RANDOM, name, partial(Bench.try_schedule, schedule=schedule))
    return Task(
        RANDOM, name, partial(Bench.try_random, seed=seed, moves=request.moves, start=start)
    )


def _tasks(request: Request, novelty: Novelty) -> Iterator[Task]:
    """Yield the runs in their order, until they or the time are used up. Shows the progress."""
    fixed = fixed_tasks(request)
    in_time = request.seconds * request.jobs * RUNS_PER_SECOND
    METER.expect({STORED: len(fixed), RANDOM: min(in_time, request.random_runs)})
    for number, task in enumerate(fixed):
        METER.show(f"{number} of {counted(len(fixed), 'schedule')}")
        METER.advance(STORED, (number + 1) / len(fixed))
        yield task
    began = monotonic()
    for played, number in enumerate(count(request.shard.number - 1, request.shard.total)):
        of_time = (monotonic() - began) / request.seconds
        if played >= request.random_runs or of_time > 1:
            return
        METER.show(counted(played, RANDOM))
        METER.advance(RANDOM, max(of_time, played / request.random_runs))
        yield random_task(request, number, novelty)


def _play_tasks(outcome: Outcome, benches: Sequence[Bench]) -> None:
    idle = SimpleQueue[Bench]()
    for bench in benches:
        idle.put(bench)

    def play(task: Task) -> Trial:
        bench = idle.get()
        try:
            return task.play(bench)
        finally:
            idle.put(bench)

    pool = ThreadPoolExecutor(len(benches))
    started = ((task, pool.submit(play, task)) for task in _tasks(outcome.request, outcome.novelty))
    under_way = deque(islice(started, min(RUNS_AHEAD * len(benches), LAG)))
    try:
        while under_way and not (outcome.failure or outcome.undecided or REQUEST.is_made):
            task, future = under_way[0]
            if wait([future], BREATH).done:
                outcome.add(task, future)
                under_way.popleft()
                under_way.extend(islice(started, 1))
    finally:
        outcome.is_interrupted = bool(under_way) and REQUEST.is_made
        if outcome.is_interrupted or not outcome.failure:  # a failure is shrunk on a live VM
            for bench in benches:
                bench.kill()
        pool.shutdown(cancel_futures=True)
