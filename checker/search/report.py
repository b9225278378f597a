"""The report of a search, its progress updates, its limits and its errors.

A `Law` is an invariant. Its `sentence` states it in words, and its `clause` is the id
of the rule in the specification that it checks. A *progress goal* is a liveness property.
"""

import gc
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, fields, replace
from functools import lru_cache
from typing import Any, Literal

from malachi_model.checker.search.model import Accepting, Model, Parts, ProgressGoal
from malachi_model.checker.support.errors import NoMachineCodeError
from malachi_model.checker.support.process_memory import resident_bytes
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.versions.evidence import Evidence, gathering

Control = Literal["new", "inherited", "undecided"]
Verdict = Literal["holds", "broken", "unfinished"]
SAMPLED_COORDINATOR = "the coordinator"
"""In `Report.sampled`: only random runs show that the search covers all that a coordinator does."""


def _pickle_as_shared(value: Any) -> tuple[object, ...]:  # noqa: ANN401 - any frozen dataclass
    """Serve as a dataclass's `__reduce__`, so that equal values are unpickled as one object.

    It tells pickle to rebuild the value by calling `_shared` with its class and its fields. A check
    reads thousands of these values from cached reports, and many of them are equal.
    """
    return _shared, (type(value), *(getattr(value, each.name) for each in fields(value)))


@lru_cache(maxsize=10_000, typed=True)
def _shared(kind: type, *values: object) -> object:
    """Build a value from its fields, or return the equal one that was built before."""
    return kind(*values)


@dataclass(frozen=True, slots=True)
class InvariantReport:
    """The result of a search for one invariant."""

    name: str
    clause: str
    sentence: str
    verdict: Verdict
    """The verdict; `unfinished` if the search ended before every state was checked."""
    cases: int | None = None
    """The number of distinct inputs on which the invariant was evaluated; None if not counted.

    An input is the values of the state variables that the invariant reads, or a step with the
    values that the step reads.
    """
    met: int | None = None
    """On how many distinct inputs the invariant's precondition was met.

    For a liveness goal, this is the number of states from which it must be reached. None if not
    counted, or if an invariant is broken.
    """
    is_all: bool = True
    """Whether the count `met` (inputs that met the precondition) is exact, not a lower bound."""
    but_for: tuple[str, ...] = ()
    """The names of the known violations of this invariant that occurred."""

    __reduce__ = _pickle_as_shared


@dataclass(frozen=True, slots=True)
class GoalReport:
    """The result of a search for one goal: whether any state reaches it, and how many do."""

    name: str
    reached: bool
    states: int | None = None
    """The number of states that reach the goal; None if they are not counted."""
    is_all: bool = True
    """Whether `states` covers all searched states. Otherwise it is a lower bound."""

    __reduce__ = _pickle_as_shared


Felt = Literal["hit", "not hit", "always", "unknown"]


@dataclass(frozen=True, slots=True)
class BoundReport:
    """A bound that makes the model finite, and whether the search ran into it."""

    name: str
    text: str
    felt: Felt
    """Whether the search ran into the bound.

    `hit`: the bound prevents a step in some state. `always`: the bound is built into the model.
    `unknown`: no state hit it, but not all states were searched.
    """

    __reduce__ = _pickle_as_shared


@dataclass(frozen=True, slots=True)
class Move:
    """One transition of a trace: the step, its outcome's label and the resulting state."""

    step: str
    label: str
    parts: Parts
    """The values of all state variables after the step."""


@dataclass(frozen=True, slots=True)
class Trace:
    """A counterexample: a path from the initial state to a violation, confirmed by replay.

    It is a shortest one, except for progress goals, where it is short and ends in a cycle.
    """

    initial: Parts
    moves: tuple[Move, ...]
    law: InvariantReport
    loop: int | None = None
    """The number of moves before the cycle; the remaining moves repeat for ever."""
    remark: str = ""
    """A note for the reader on what happens after the trace's last step, or empty."""
    control: Control | None = field(default=None, compare=False)
    """After an edit, what the same run has shown on the recorded rules."""


@dataclass(frozen=True, slots=True)
class Report:
    """The result of one search."""

    model: str
    verdict: Verdict
    states: int
    """The number of distinct states, including the initial one."""
    transitions: int
    """The number of transitions: all outcomes of all steps, summed over the distinct states.

    Outcomes that change nothing, or that lead to the same state, are counted too.
    """
    depth: int
    """The largest distance of any state from the initial state, in steps."""
    seconds: float
    laws: tuple[InvariantReport, ...]
    goals: tuple[GoalReport, ...]
    dead_rules: tuple[str, ...]
    """The rules that never fired, although the model expects them to fire."""
    woken_rules: tuple[str, ...]
    """The rules that fired, although the model declares that they never do."""
    bounds: tuple[BoundReport, ...]
    rule_calls: int
    """How many times the search called a rule in Python, instead of using a cached result."""
    engine: str
    stopped_by: str | None = None
    """What ended an unfinished search: `max_states`, `max_seconds`, `memory`, `disk` or
    `interrupt`."""
    trace: Trace | None = None
    is_reduced: bool = False
    """Whether states were merged by symmetry, so that the counts are not the full model's."""
    layers: tuple[int, ...] = ()
    """How many states there are at each depth; empty unless all were searched."""
    is_cached: bool = False
    """Whether this report was read from the cache of an earlier search."""
    known: tuple[tuple[str, int], ...] = ()
    """For each known bug of the protocol, in how many steps it violated an invariant."""
    missed_goals: tuple[str, ...] = ()
    """The unreached goals that leave the search undecided. Its scope says which, not the search."""
    has_given_up: bool = False
    """Whether `stopped_by` names something in the model, so that a new search would stop too."""
    notes: tuple[str, ...] = ()
    """What a reduced search has assumed or sampled, and how it has checked that."""
    sampled: tuple[str, ...] = ()
    """The parts of the model that were only sampled, such as `the coordinator`."""
    left_out: tuple[str, ...] = ()
    """The parts of the design that the search could not run, such as `the client`."""
    stuck: Trace | None = None
    """A run that gets stuck, perhaps only because of the model's bounds."""
    evidence: Evidence = field(default_factory=Evidence, compare=False)
    """What the user's own code has done, if the search ran `with_evidence`."""
    fired: tuple[tuple[str, bool], ...] = ()
    """After a whole search of the machine, each possible action with whether it has happened."""
    growth: str = ""
    """After an unfinished search of the machine, which variable seems to grow without end."""
    is_loop_free: bool = field(default=False, compare=False)
    """Whether the search has shown that no run returns to an earlier state."""
    doubts: tuple[str, ...] = ()
    """The lines of code that a symbolic search could not follow, which leave it undecided."""
    unconfirmed: tuple[str, ...] = ()
    """The invariants that a symbolic search has seen violated, but not again in a replay."""

    @property
    def caveat(self) -> str:
        """What has to follow the verdict `holds` if a part was only sampled, or not run."""
        if self.verdict != "holds":
            return ""
        parts = {"only sampled": self.sampled, "not run": self.left_out}
        return "".join(f"; {how}: {' and '.join(some)}" for how, some in parts.items() if some)

    @property
    def but_for(self) -> tuple[str, ...]:
        """The names of all known violations that occurred, in numeric order: F6 before F39.

        These are violations that an invariant tolerates, because they come from a known bug.
        """
        names = {name for invariant in self.laws for name in invariant.but_for}
        return tuple(sorted(names, key=lambda name: (len(name), name)))

    @property
    def failures(self) -> tuple[str, ...]:
        """A sentence for each failure found. If invariants are broken, only those are listed."""
        sentences = [
            f"{invariant.sentence} ({invariant.clause})"
            for invariant in self.laws
            if invariant.verdict == "broken"
        ]
        if self.verdict == "unfinished" or sentences:
            # The search ended early, so a goal or rule that it has not met may still be reachable.
            return tuple(sentences)
        sentences += [
            f"the goal {goal.name} is never reached" for goal in self.goals if not goal.reached
        ]
        sentences += [f"the rule {name} never fires" for name in self.dead_rules]
        sentences += [f"the rule {name} fires, and is declared dead" for name in self.woken_rules]
        return tuple(sentences)


def with_evidence(search: Callable[[], Report]) -> Report:
    """Run a search, and add to its report what the user's own code has done in it."""
    with gathering() as evidence:
        report = search()
    return replace(report, evidence=evidence)


@dataclass(frozen=True, slots=True)
class Progress:
    """How far a running search has come."""

    model: str
    layer: int
    states: int
    transitions: int
    frontier: int
    """The number of states in the layer that is being expanded."""
    rule_calls: int
    lookups: int
    """The number of look-ups in the tables that cache the steps' outcomes."""
    misses: int
    """The number of look-ups that found no cached entry."""
    seconds: float

    @property
    def hit_share(self) -> float:
        """The fraction of look-ups that found a cached entry."""
        return 1 - self.misses / self.lookups if self.lookups else 0.0


ProgressFun = Callable[[Progress], None]


class TooLittleToCompileError(NoMachineCodeError, MemoryError):
    """There is too little memory for the compiler, which would abort the process."""


def llvmlite_error(error: Exception) -> NoMachineCodeError:
    """Return a one-line error saying that llvmlite cannot be loaded.

    The message of llvmlite itself can be many lines long.
    """
    first_line = next((line.strip() for line in str(error).splitlines() if line.strip()), "")
    return NoMachineCodeError(
        f"llvmlite cannot be loaded ({type(error).__name__}: {first_line[:120]})"
    )


STATES_BETWEEN_LOOKS = 256
"""The number of states expanded between two checks of the time and other limits."""
SECONDS_BETWEEN_REPORTS = 0.2


@contextmanager
def collector_paused() -> Iterator[None]:
    """Pause Python's garbage collector in a `with` block, to make a search faster.

    A search creates millions of tuples, but no reference cycles.
    """
    was_on = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_on:
            gc.enable()


@contextmanager
def making_lasting_objects() -> Iterator[None]:
    """Spare the garbage collector the objects of a `with` block, such as those of imports.

    They go straight to its oldest generation, which it seldom visits.
    """
    with collector_paused():
        yield
        # Unfreezing puts all frozen objects into the oldest generation.
        gc.freeze()
        gc.unfreeze()


class OutOfTimeError(Exception):
    """The time limit of a search has passed, during work that has no partial result."""


@dataclass(slots=True)
class Limits:
    """The limits at which a search stops unfinished, and the callback for its progress."""

    max_states: int | None = None
    max_seconds: float | None = None
    progress: ProgressFun | None = None
    started: float = field(default_factory=time.perf_counter)
    said: float = 0.0
    """When progress was last reported, in seconds since the search began."""
    memory: int | None = None
    """The memory limit of the process, in bytes."""
    is_enough: Callable[[], bool] | None = None
    """Whether the caller has seen enough states, although there are not yet `max_states`."""

    def seconds(self) -> float:
        """Return the time since the search began."""
        return time.perf_counter() - self.started

    def passed(self, states: int) -> str | None:
        """Return the name of the limit that the search has exceeded, `interrupt`, or None."""
        if REQUEST.is_made:  # a signal, such as Ctrl-C, has asked this process to stop
            return "interrupt"
        if self.max_states is not None and states > self.max_states:
            return "max_states"
        if self.is_enough is not None and self.is_enough():
            return "max_states"
        if self.is_out_of_time():
            return "max_seconds"
        if self.memory is not None and resident_bytes() > self.memory:
            return "memory"
        return None

    def require_time(self) -> None:
        """Raise OutOfTimeError if the time limit has passed."""
        if self.is_out_of_time():
            raise OutOfTimeError

    def is_out_of_time(self) -> bool:
        """Return whether the time limit has passed."""
        return self.max_seconds is not None and self.seconds() > self.max_seconds

    def report_progress(self, build: Callable[[float], Progress]) -> None:
        """Report progress if a report is due. `build` builds it from the seconds elapsed."""
        seconds = self.seconds()
        if self.progress is not None and seconds - self.said >= SECONDS_BETWEEN_REPORTS:
            self.said = seconds
            self.progress(build(seconds))


@dataclass(frozen=True, slots=True)
class GoalResult:
    """The result of checking one progress goal, or dead ends, with any counterexample."""

    invariant: InvariantReport
    trace: Trace | None


NO_DEAD_END = "no_dead_end"
"""The name that reports use for the check that a run ends only in an accepting state."""
STUCK = "From here no step leads on."


def progress_goals(model: Model) -> tuple[tuple[str, ProgressGoal | Accepting], ...]:
    """Return a model's progress goals with their names, followed by its dead-end check."""
    dead_end_check = () if model.accepting is None else ((NO_DEAD_END, model.accepting),)
    return (*((goal.name, goal) for goal in model.progress), *dead_end_check)
