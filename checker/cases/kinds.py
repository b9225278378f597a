"""A case: one run, step by step, with what has to come of it."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

from malachi_model.checker.protocol.environment import Mode
from malachi_model.checker.protocol.terms import Term
from malachi_model.spec.clauses import sentence_of
from malachi_model.spec.vocabulary import PolicyName, TopicPolicy, VnodeId

FORMAT = "malachi-case/1"


@dataclass(frozen=True, slots=True)
class Heading:
    """What every case says of itself."""

    name: str
    about: str = ""
    """In a sentence, what it shows."""
    clauses: tuple[str, ...] = ()
    """The clauses it is about."""


@dataclass(frozen=True, slots=True)
class World:
    """Which world the steps are taken in."""

    scope: str
    defect: str | None = None
    """The defect that is in it."""
    finding: str | None = None
    """The finding by whose law it is judged."""
    remedy: str | None = None
    """The finding whose remedy is in it."""


@dataclass(frozen=True, slots=True)
class Breaks:
    """Which law has to break, and where."""

    law: str
    step: int
    """The number of the step that breaks it, from 1."""
    loop: int | None = None
    """Of what never comes about: how many steps lead to where the others go round for ever."""


@dataclass(frozen=True, slots=True)
class WorldStep:
    """One step of a world."""

    step: str
    outcome: str | None = None
    """Its label; needed where the step can end in more than one way."""
    state: Mapping[str, Term] = field(default_factory=dict)
    """What is expected afterwards, by path."""


@dataclass(frozen=True, slots=True)
class WorldCase:
    """A run of a world that has a name."""

    heading: Heading
    world: World
    steps: tuple[WorldStep, ...]
    breaks: Breaks | None = None


@dataclass(frozen=True, slots=True)
class Plane:
    """What all frontends share at first."""

    mode: Mode
    vnodes: tuple[tuple[VnodeId, int], ...] | None = None
    """Each vnode with its token; none for the one vnode that owns everything."""
    policies: Mapping[PolicyName, TopicPolicy] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class CallStep:
    """One call of a function by its source name."""

    frontend: str
    call: str
    args: Mapping[str, Term] = field(default_factory=dict)
    answers: Mapping[str, Term] = field(default_factory=dict)
    """What its effects answer, by kind of effect, where that is not the truth."""
    keep: str | None = None
    """The name under which the reply is kept: for later arguments, or as messages to deliver."""
    expected: Mapping[str, Term] = field(default_factory=dict)
    """`reply`, `effects`, and by path `reply_at`, `state`, `plane` and `store`."""


Verb = Literal["deliver", "lose", "hear"]
VERBS: tuple[Verb, ...] = ("deliver", "lose", "hear")


@dataclass(frozen=True, slots=True)
class MessageStep:
    """What becomes of a batch or a fence that was kept."""

    verb: Verb
    """`deliver` brings it to its store, `hear` brings the answer back, `lose` loses either."""
    message: str
    item: int = 0
    """Which of the messages that were kept under this name."""
    now: int = 0
    """The time at which an answer to a fence is recorded."""
    again: bool = False
    """Whether it is delivered once more, whatever became of it."""
    keep: str | None = None
    """The name under which the answer is kept."""
    answers: Mapping[str, Term] = field(default_factory=dict)
    expected: Mapping[str, Term] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ReplicaStep:
    """What becomes of the copy that one broker holds of a segment, and of no other."""

    replica: str
    segment: Term
    fenced: bool = False
    """Whether it is closed."""
    holds: Term = None
    """How many of its first records it has left, or which records it holds; none for no change."""
    keep: str | None = None
    expected: Mapping[str, Term] = field(default_factory=dict)


AnyStep = CallStep | MessageStep | ReplicaStep


@dataclass(frozen=True, slots=True)
class CallCase:
    """A run of frontends over one control plane and one set of stores."""

    heading: Heading
    plane: Plane
    steps: tuple[AnyStep, ...]
    breaks: Breaks | None = None


Case = WorldCase | CallCase


Verdict = Literal["as expected", "departs", "broken", "unbroken", "undecided"]
"""All is as the case says; something is not as it says; a law breaks where it does not say so;
a law holds that it says is broken; it expects nothing, and nothing succeeded."""


@dataclass(frozen=True, slots=True)
class Departure:
    """One place where a run is not as its case says."""

    step: int
    taken: str
    """What was done."""
    path: str
    expected: str
    got: str
    clause: str | None = None
    """The clause that says so, where it is known."""

    def text(self) -> str:
        """In words."""
        said = f"step {self.step}, {self.taken}: {self.path} is {self.got}, not {self.expected}"
        return said if self.clause is None else f"{said}\n  {quoted(self.clause)}"


@dataclass(frozen=True, slots=True)
class Broken:
    """A law that a step breaks."""

    step: int
    law: str
    clause: str
    sentence: str
    finding: str | None = None
    """The finding of the documented protocol that it shows, where it is a known one."""

    def text(self) -> str:
        """In words."""
        where = f"step {self.step} breaks" if self.step else "the initial state breaks"
        said = f"{where} {self.law} [{self.clause}]: {self.sentence}\n  {quoted(self.clause)}"
        if self.finding is None:
            return said
        name = self.finding.partition(" ")[0]
        return f"{said}\n  known finding {self.finding}: `malachi-model findings {name}` tells it"


@dataclass(frozen=True, slots=True)
class Taken:
    """One step as it was taken."""

    said: str
    """A phrase."""
    changes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Outcome:
    """How much a run of calls achieved, and how it left the cluster."""

    writes: int
    """How many batches were sent."""
    succeeded: int
    """How many of them were answered as stored."""
    is_empty: bool
    """Whether the run ends without a topic and without a log, and never wrote."""
    notes: tuple[str, ...]
    """What takes no writes at the end. That breaks no invariant."""


@dataclass(frozen=True, slots=True)
class CaseResult:
    """What came of one case."""

    case: Case
    taken: tuple[Taken, ...]
    departures: tuple[Departure, ...]
    broken: tuple[Broken, ...]
    """The laws that break, each where it does so first; of a world, those of the first step that
    breaks any."""
    outcome: Outcome | None = None
    """None for the steps of a world."""

    @property
    def expectations(self) -> int:
        """How many replies, outcomes, values and breaks the case expects."""
        found = int(self.breaks is not None)
        for step in self.case.steps:
            if isinstance(step, WorldStep):
                found += len(step.state) + (step.outcome is not None)
                continue
            for key, value in step.expected.items():
                found += len(value) if isinstance(value, dict) and key != "reply" else 1
        return found

    @property
    def doubt(self) -> str:
        """Why the run shows nothing; empty if it shows something."""
        outcome = self.outcome
        if outcome is None or outcome.succeeded or self.expectations:
            return ""
        if outcome.writes:
            return "no write succeeded, and no step says what it expects"
        return "nothing was created, and no step says what it expects" if outcome.is_empty else ""

    @property
    def breaks(self) -> Breaks | None:
        """What the case says of laws."""
        return self.case.breaks

    @property
    def is_broken_as_said(self) -> bool:
        """Whether all laws hold, or the one that the case names breaks there for the first time."""
        if self.breaks is None:
            return not self.broken
        said = (self.breaks.step, self.breaks.law)
        return said in {(each.step, each.law) for each in self.broken}

    @property
    def verdict(self) -> Verdict:
        """What it comes to."""
        if not self.is_broken_as_said:
            return "broken" if self.broken else "unbroken"
        if self.departures:
            return "departs"
        return "undecided" if self.doubt else "as expected"


def quoted(clause: str) -> str:
    """A clause in its own words."""
    return f"{clause}: {sentence_of(clause)}"
