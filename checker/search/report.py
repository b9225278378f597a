"""What a search answers, how far it has come, and when it stops."""

import gc
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Literal, Self

from malachi_model.checker.search.compiled.memory import resident
from malachi_model.checker.search.model import Accepting, Model, Parts, ProgressGoal

Verdict = Literal["holds", "broken", "unfinished"]


@dataclass(frozen=True, slots=True)
class LawReport:
    """What the search found of one law."""

    name: str
    clause: str
    sentence: str
    verdict: Verdict
    """`unfinished` where the search ended before every state was judged."""
    cases: int | None = None
    """How many cases it judged, all different: values of the parts that it reads, or steps with the
    values that they read. None where nobody counts them."""
    met: int | None = None
    """How many of these cases fulfil its premise, or in how many states it is due if it is a goal;
    none where nobody counts them, or where a law is broken."""
    is_all: bool = True
    """Whether those are all; else there are so many at least."""
    but_for: tuple[str, ...] = ()
    """The known breaches of it that occurred."""


@dataclass(frozen=True, slots=True)
class GoalReport:
    """Whether some state reaches a goal."""

    name: str
    reached: bool
    states: int | None = None
    """How many states reach it; none where nobody counts them."""
    is_all: bool = True
    """Whether those are all that were searched; else there are so many at least."""


Felt = Literal["hit", "not hit", "always", "unknown"]


@dataclass(frozen=True, slots=True)
class BoundReport:
    """What makes the model finite, and whether that was felt."""

    name: str
    text: str
    felt: Felt
    """`hit` where some state would go on but for the bound; `always` where it is what the model is
    made of; `unknown` where no state hit it, and not all were searched."""


@dataclass(frozen=True, slots=True)
class Move:
    """One step of a trace, as it happened."""

    step: str
    label: str
    parts: Parts
    """Every part after the step."""


@dataclass(frozen=True, slots=True)
class Trace:
    """A way from the initial state to a broken law, confirmed by the rules themselves.

    It is a shortest one, but for progress goals, where the way is short and goes round.
    """

    initial: Parts
    moves: tuple[Move, ...]
    law: LawReport
    loop: int | None = None
    """How many moves lead to the state from which the others go round for ever."""
    remark: str = ""
    """How it goes on after the last move, where the law alone does not say it."""


@dataclass(frozen=True, slots=True)
class Report:
    """The result of one search."""

    model: str
    verdict: Verdict
    states: int
    """Distinct states, the initial one included."""
    transitions: int
    """Enabled outcomes summed over the distinct states, self-loops and duplicates included."""
    depth: int
    """The longest of the shortest ways, in steps; the initial state has 0."""
    seconds: float
    laws: tuple[LawReport, ...]
    goals: tuple[GoalReport, ...]
    dead_rules: tuple[str, ...]
    """Rules that never fired though the model expects them to."""
    woken_rules: tuple[str, ...]
    """Rules that fired though the model expects them not to."""
    bounds: tuple[BoundReport, ...]
    rule_calls: int
    """How often a Python rule ran."""
    engine: str
    stopped_by: str | None = None
    """What ended an unfinished search: `max_states`, `max_seconds`, `memory`, `disk` or
    `interrupt`."""
    trace: Trace | None = None
    is_reduced: bool = False
    """Whether some states stood for others, so that the counts are not those of the whole."""
    layers: tuple[int, ...] = ()
    """How many states there are at each depth; empty unless all were searched."""
    is_cached: bool = False
    """Whether it is the stored report of an earlier search."""
    known: tuple[tuple[str, int], ...] = ()
    """For each hole, how many steps broke an invariant of harm and were let pass as its."""

    @property
    def but_for(self) -> tuple[str, ...]:
        """The known breaches that occurred, of any law: F6 before F39."""
        names = {name for law in self.laws for name in law.but_for}
        return tuple(sorted(names, key=lambda name: (len(name), name)))

    @property
    def failures(self) -> tuple[str, ...]:
        """What makes the model fail, one sentence each, laws first."""
        said = [f"{law.sentence} ({law.clause})" for law in self.laws if law.verdict == "broken"]
        if self.verdict == "unfinished" or said:
            return tuple(said)
        said += [
            f"the goal {goal.name} is never reached" for goal in self.goals if not goal.reached
        ]
        said += [f"the rule {name} never fires" for name in self.dead_rules]
        said += [f"the rule {name} fires, and is declared dead" for name in self.woken_rules]
        return tuple(said)


@dataclass(frozen=True, slots=True)
class Progress:
    """How far a running search has come."""

    model: str
    layer: int
    states: int
    transitions: int
    frontier: int
    """States of the layer that is being expanded."""
    rule_calls: int
    lookups: int
    """How often a learned table was asked."""
    misses: int
    """How often it did not know."""
    seconds: float

    @property
    def hit_share(self) -> float:
        """The share of look-ups that the tables could answer."""
        return 1 - self.misses / self.lookups if self.lookups else 0.0


ProgressFun = Callable[[Progress], None]


class ModelError(Exception):
    """The model breaks the contract of `checker.search.model`; the text names the step or law."""

    places: tuple[tuple[str, int], ...] = ()
    """Where a function of the model raised: file and line of each call, the innermost last."""


class CheckpointError(Exception):
    """A checkpoint cannot be gone on from; the text says why and what to do."""


class InternalError(Exception):
    """The search contradicts itself: its result is not to be believed."""


class NoMachineCodeError(Exception):
    """The search cannot be compiled here; the text says why and what to do."""


class TooLittleToCompileError(NoMachineCodeError, MemoryError):
    """The compiler would get less memory than it takes: it would end the process."""


def unloadable(error: Exception) -> NoMachineCodeError:
    """Say that a library for machine code cannot be loaded: some tell of that on many lines."""
    said = next((line.strip() for line in str(error).splitlines() if line.strip()), "")
    return NoMachineCodeError(f"llvmlite cannot be loaded ({type(error).__name__}: {said[:120]})")


STATES_BETWEEN_LOOKS = 256
"""How many states are expanded between two looks at the clock."""
SECONDS_BETWEEN_REPORTS = 0.2


@dataclass(slots=True)
class Request:
    """Whether somebody asked, and whether a search is there to hear it."""

    is_made: bool = False
    listeners: int = 0

    def __enter__(self) -> Self:
        """Listen from now on."""
        self.listeners += 1
        return self

    def __exit__(self, *_: object) -> None:
        """Listen no longer; what was asked for stays asked."""
        self.listeners -= 1


REQUEST = Request()
"""The one of this process: a signal handler makes it, searches look at it."""


@contextmanager
def collector_paused() -> Iterator[None]:
    """Stop the garbage collector: a search makes millions of tuples and no cycle."""
    was_on = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_on:
            gc.enable()


@dataclass(slots=True)
class Limits:
    """When a search stops unfinished, and who hears how it goes."""

    max_states: int | None = None
    max_seconds: float | None = None
    progress: ProgressFun | None = None
    started: float = field(default_factory=time.perf_counter)
    said: float = 0.0
    memory: int | None = None
    """Bytes that the process may hold."""

    def seconds(self) -> float:
        """Answer the time since the search began."""
        return time.perf_counter() - self.started

    def passed(self, states: int) -> str | None:
        """Answer the limit that the search has passed, or that somebody asked it to stop."""
        if REQUEST.is_made:
            return "interrupt"
        if self.max_states is not None and states > self.max_states:
            return "max_states"
        if self.max_seconds is not None and self.seconds() > self.max_seconds:
            return "max_seconds"
        if self.memory is not None and resident() > self.memory:
            return "memory"
        return None

    def speak(self, say: Callable[[float], Progress]) -> None:
        """Tell whoever listens how far the search is, but not too often."""
        seconds = self.seconds()
        if self.progress is not None and seconds - self.said >= SECONDS_BETWEEN_REPORTS:
            self.said = seconds
            self.progress(say(seconds))


@dataclass(frozen=True, slots=True)
class Finding:
    """What the graph says of one progress goal, or of dead ends."""

    law: LawReport
    trace: Trace | None


NO_DEAD_END = "no_dead_end"
"""What reports call the law that a world rests only where it may."""
STUCK = "From here no step leads on."


def progress_goals(model: Model) -> tuple[tuple[str, ProgressGoal | Accepting], ...]:
    """Answer what is judged on the graph of a model, by name; dead ends come last."""
    rest = () if model.accepting is None else ((NO_DEAD_END, model.accepting),)
    return (*((goal.name, goal) for goal in model.progress), *rest)
