"""Plays judged runs in which a program has one role, and shrinks a run that fails."""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial

from malachi_model.checker.conform import channel
from malachi_model.checker.conform.roles.evidence import Evidence
from malachi_model.checker.conform.roles.frontend_races import FRONTEND_RACES
from malachi_model.checker.conform.roles.hash_races import hash_races
from malachi_model.checker.conform.roles.jobs import JobShadows
from malachi_model.checker.conform.roles.monitors import ClauseError, Exchange, Monitor
from malachi_model.checker.conform.roles.programs import ProgramError, Programs
from malachi_model.checker.conform.roles.races import RACES
from malachi_model.checker.conform.roles.saved_steps import depends_on_roles
from malachi_model.checker.conform.roles.shadows import StoreShadow, VnodeShadow
from malachi_model.checker.conform.roles.slow_requests import SlowRequests, draw_slow_layout
from malachi_model.checker.conform.roles.vnode_races import VNODE_RACES
from malachi_model.checker.model.cases.case_files import StepError
from malachi_model.checker.model.cases.target_cases import why_impossible, why_not_read
from malachi_model.checker.model.defects.target.seeding import Arrangement
from malachi_model.checker.model.network import wording
from malachi_model.checker.model.network.actions import DamageCopy
from malachi_model.checker.model.network.codecs import Step
from malachi_model.checker.model.network.drawing import Drawer
from malachi_model.checker.model.network.mixes import FOCUSES, Dice, draw_layout, draw_mix
from malachi_model.checker.model.network.nodes import Event, Layout, Node, Roles, first_nodes
from malachi_model.checker.model.network.player import BreachError, Player
from malachi_model.checker.model.network.random_runs import Line, Run, take_loosely
from malachi_model.checker.model.network.service import Serve, Service
from malachi_model.checker.model.network.service_invariants import SERVICE_INVARIANTS
from malachi_model.checker.model.network.stage import TOPIC, Stage, StageError
from malachi_model.checker.model.network.statements import statement_of
from malachi_model.checker.report.target_runs import run_lines
from malachi_model.checker.support.shrinking import Shrinker
from malachi_model.reference.target.events import Start
from malachi_model.reference.target.messages import Sends
from malachi_model.reference.target.store import BLANK, Store, blank
from malachi_model.reference.target.values import Address

MONITORS: Mapping[str, Callable[[Address, Exchange], Monitor]] = {
    "store": StoreShadow,
    "vnode": VnodeShadow,
    "coordinator": Evidence,
    "frontend": JobShadows,
}
OWN_RACES: Mapping[str | None, Mapping[str, Arrangement]] = {
    "vnode": {**hash_races("vnode"), **VNODE_RACES},
    "frontend": {**hash_races("frontend"), **FRONTEND_RACES},
}
"""The races that only the test of one role has."""
RANDOM_RUNS = 30
"""How many random runs the default test has."""
SLOW_RUNS_EACH = 2
"""How many runs with slow requests a frontend gets for each random run."""
SHRINKING_SECONDS = 20
LINES = "the rule that each event gets one valid answer"
"""What a program breaks that hangs, dies or writes nonsense."""
SERVICE = frozenset(invariant.__name__ for invariant in SERVICE_INVARIANTS)


class Cast:
    """The program's nodes in one run."""

    def __init__(self, programs: Programs, layout: Layout, *, kills: bool) -> None:
        self.programs = programs
        self.kills = kills
        """Whether a crash ends the node's process. If not, `Init` alone makes it forget."""
        self.steps = 0
        """How many steps the program's nodes have taken since the cluster was formed."""
        self.first = {
            name: node
            for name, node in first_nodes(layout).items()
            if type(node).__name__.lower() == programs.role
        }
        self.monitors = {
            name: MONITORS[programs.role](name, partial(programs.step, name)) for name in self.first
        }

    def form(self) -> None:
        """Start each node with an empty folder. What it sends at this start is lost."""
        self.programs.lines = []
        for name, node in self.first.items():
            self.programs.boot(name, node, is_blank=True, is_killed=False)
            if isinstance(node, Store):
                self.monitors[name].step(
                    blank(node.settings, node.disk.broker), Start(node.disk.id)
                )
            else:
                self.monitors[name].step(node, Start(0))

    def step(self, name: Address, node: Node, event: Event) -> tuple[Node, Sends]:
        """Let one of the program's nodes take a step."""
        self.steps += 1
        if isinstance(event, Start):
            is_blank = isinstance(node, Store) and node.disk.id == BLANK
            # A kill shows what was not written. With an empty folder, it would only cost a start.
            is_killed = self.kills and not is_blank
            self.programs.boot(name, self.first[name], is_blank=is_blank, is_killed=is_killed)
        return self.monitors[name].step(node, event)


@dataclass(frozen=True, slots=True)
class MixedRoles(Roles):
    """The reference's roles, and the program in the place of one."""

    cast: Cast = field(kw_only=True)

    def step_at(self, name: Address, node: Node, event: Event) -> tuple[Node, Sends]:
        """Let the program or the reference take a node's step."""
        if name in self.cast.monitors:
            return self.cast.step(name, node, event)
        return self.step(node, event)


@dataclass(frozen=True, slots=True)
class Failure:
    """A run that breaks a clause or a promise."""

    run: Run
    rule: str
    """The clauses, or the invariant with its clause."""
    harm: str
    details: tuple[str, ...]
    kills: bool
    transcript: Sequence[channel.Line]
    logs: Mapping[Address, bytes]
    """The end of each node's standard error, up to the failure."""

    @property
    def title(self) -> str:
        """What is broken, and how, in one line."""
        return f"This breaks {self.rule}: {self.harm}."

    def lines(self) -> Iterator[str]:
        """Yield the cluster, the steps and the harm."""
        yield from run_lines(self.run)
        yield self.title
        yield from (f"  {each}" for each in self.details)


class AbortedRunError(ProgramError):
    """A ProgramError with the run that has led to it."""

    def __init__(self, error: ProgramError, failure: Failure) -> None:
        super().__init__(error.outcome, str(error), error.complaints)
        self.failure = failure


class Trial:
    """One run with the program."""

    def __init__(self, programs: Programs, layout: Layout, *, kills: bool) -> None:
        self.cast = Cast(programs, layout, kills=kills)
        self.roles = MixedRoles(cast=self.cast)
        self.failure: Failure | None = None
        self.remark = ""
        """Why the run did not go as it is written, although nothing is broken."""
        self.doubt = ""
        """Why the run is no pass, although nothing is broken."""

    @contextmanager
    def judging(self, player: Player, script: Callable[[], Sequence[Step]]) -> Iterator[None]:
        """Let a block play until the first failure, and keep that. Raises AbortedRunError."""
        try:
            yield
        except ClauseError as error:
            run = _interrupted_run(player)
            self.failure = self._failure(run, error.clauses, str(error), error.details)
        except ProgramError as error:
            failure = self._failure(_interrupted_run(player), LINES, str(error), ())
            raise AbortedRunError(error, failure) from None
        except BreachError:
            name, harm = player.breaches[0]
            # A breach of service needs its phase whole: without some deliveries, any role fails.
            steps = script() if name in SERVICE else [each.action for each in player.played]
            answers = tuple(f"it sends: {it}" for it in wording.answers_of(player.played[-1]))
            rule = f"{name} ({statement_of(name).clause})"
            self.failure = self._failure(Run(player, tuple(steps)), rule, harm, answers)

    def _failure(self, run: Run, rule: str, harm: str, details: tuple[str, ...]) -> Failure:
        programs = self.cast.programs
        return Failure(run, rule, harm, details, self.cast.kills, programs.lines, programs.logs())


def _interrupted_run(player: Player) -> Run:
    """Return a run up to the action that has raised, which is not among the played ones."""
    actions = [each.action for each in player.played]
    if player.current is not None:
        actions.append(player.current)
    return Run(player, tuple(actions))


Play = Callable[[Programs], Trial]


def play_race(race: Arrangement, programs: Programs) -> Trial:
    """Play an arranged race, and then judge service."""
    trial = Trial(programs, race.layout, kills=True)
    stage = Stage(race.layout, trial.roles)
    with trial.judging(stage.player, lambda: stage.script):
        trial.cast.form()
        try:
            race.arrange(stage)
        except StageError as error:
            # A correct role may make other choices than those for which the race is written.
            trial.remark = f"the race was not reached: {error}"
        stage.end_faults(Serve(0, (TOPIC,)))
    return trial


def play_random(seed: int, programs: Programs) -> Trial:
    """Draw and play the run of a seed."""
    dice = Dice(seed)
    focus = dice.choice(FOCUSES)
    layout = draw_layout(dice, focus)
    trial = Trial(programs, layout, kills=False)
    mix = draw_mix(dice, focus, layout)
    drawer = Drawer(dice, Player(layout, trial.roles), mix, cuts_links=True)
    with trial.judging(drawer.player, lambda: drawer.script):
        trial.cast.form()
        drawer.play()
    return trial


def play_slow(seed: int, programs: Programs) -> Trial:
    """Draw and play a run with slow requests."""
    dice = Dice(seed)
    layout = draw_slow_layout(dice)
    trial = Trial(programs, layout, kills=False)
    stage = Stage(layout, trial.roles)
    with trial.judging(stage.player, lambda: stage.script):
        trial.cast.form()
        try:
            SlowRequests(dice, stage).play()
        except StageError as error:
            trial.remark = f"the run ended early: {error}"
    return trial


def play_saved(layout: Layout, steps: Sequence[Step], programs: Programs) -> Trial:
    """Play those steps of a case that can happen: a corrected program may send other messages.

    Raises StepError for a step that could happen with no program.
    """
    # A case does not say whether its crashes ended the process, and either way can show a fault.
    for kills in (False, True):
        trial = Trial(programs, layout, kills=kills)
        player = Player(layout, trial.roles)
        taken: list[Step] = []
        left_out: list[str] = []
        unread = ""
        with trial.judging(player, taken.copy):
            trial.cast.form()
            for number, step in enumerate(steps, 1):
                if (reason := why_impossible(player, step)) is not None:
                    if not depends_on_roles(player, step):
                        raise StepError(number, reason)
                    left_out.append(f"step {number}: {reason}")
                    if isinstance(step, DamageCopy):
                        trial.doubt = f"a fault did not happen, in {left_out[-1]}"
                    continue
                taken.append(step)
                if isinstance(step, Serve):
                    is_due = Service(player, step).play()
                    unread = "" if is_due else why_not_read(player)
                else:
                    player.do(step)
        if trial.failure is not None:
            return trial
    trial.doubt = trial.doubt or unread
    if left_out:
        count = f"{len(left_out)} of its {len(steps)} steps"
        trial.remark = f"{count} could not happen, first {left_out[0]}"
    return trial


def default_plays(
    seed: int = 0, count: int = RANDOM_RUNS, role: str | None = None
) -> dict[str, Play]:
    """Return the arranged races and some random runs, by their names. A role may have more."""
    races = {**RACES, **OWN_RACES.get(role, {})}
    plays: dict[str, Play] = {name: partial(play_race, race) for name, race in races.items()}
    if role == "frontend":
        for each in range(seed, seed + SLOW_RUNS_EACH * count):
            plays[f"slow-{each}"] = partial(play_slow, each)
    for each in range(seed, seed + count):
        plays[f"random-{each}"] = partial(play_random, each)
    return plays


def shrink(failure: Failure, programs: Programs) -> Failure:
    """Return a shorter run that breaks the same rule. Each candidate is played with the program."""
    layout, lines = failure.run.player.network.layout, failure.run.lines()
    deadline = time.monotonic() + SHRINKING_SECONDS

    def attempt(fewer: Sequence[Line]) -> list[Line] | None:
        nonlocal failure
        trial = Trial(programs, layout, kills=failure.kills)
        _play_loosely(trial, layout, fewer)
        found = trial.failure
        if found and found.rule == failure.rule and len(found.run.script) < len(failure.run.script):
            failure = found
            return found.run.lines()
        return None

    with suppress(ProgramError):  # What is found already says more, and each hang costs a timeout.
        Shrinker(lines, attempt, lambda: time.monotonic() < deadline).shrink()
    return failure


def _play_loosely(trial: Trial, layout: Layout, lines: Sequence[Line]) -> None:
    player = Player(layout, trial.roles)
    kept: list[Line] = []
    with trial.judging(player, lambda: [step for step, _ in kept]):
        trial.cast.form()
        take_loosely(player, lines, kept)
