"""The data types of a case (a list of steps with expected results) and of its result."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Literal, NamedTuple

from malachi_model.checker.calls.calls import Mode
from malachi_model.checker.json_codecs.terms import Term
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.user_code.experiments import NO_EXPERIMENT, Experiment
from malachi_model.checker.model.cases.value_paths import path_text
from malachi_model.checker.registry import CASE_PLAYERS
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.spec.clauses import sentence_of
from malachi_model.spec.vocabulary import PolicyName, TopicPolicy, VnodeId

FORMAT = "malachi-case/1"
REMOVE_BREAKS = "remove the table [breaks]: the case then becomes a regression test"


@dataclass(frozen=True, slots=True)
class Heading:
    """The name, description and cited rules of a case."""

    name: str
    about: str = ""
    """One sentence that says what the case shows."""
    rule_ids: tuple[str, ...] = ()
    """The ids of the specification's rules that the case is about."""


@dataclass(frozen=True, slots=True)
class Setup:
    """The scope in which a case's steps are taken, with an optional defect,
    known counterexample or remedy.
    """

    scope: str
    defect: str | None = None
    """The name of the defect that is seeded into the scope."""
    finding: str | None = None
    """The known counterexample that the case reproduces, and whose invariant is checked."""
    remedy: str | None = None
    """The name of the known counterexample whose remedy is applied to the scope."""
    all_repairs: tuple[str, ...] | None = field(default=tuple(REPAIRS), compare=False)
    """What the suffix `-repaired` stood for when the case was saved; None if it does not say."""
    files: tuple[str, ...] = ()
    """The files of `--with` that the run was played with. A case never loads them itself."""
    is_of_adapter: bool = False
    """Whether the run was played with a user's frontend."""
    excuses_open_bugs: bool = False
    """Whether that frontend may do the harm that the bugs do which it has not fixed."""
    experiment: Experiment = field(default=NO_EXPERIMENT, compare=False, repr=False)
    """The change that the command has loaded, to play the case with. It is not saved."""

    def with_change_of(self, scope: Scope) -> Setup:
        """Return the setup of a run in a scope that may have a user's change."""
        if scope.machine and (experiment := scope.machine.experiment):
            return replace(self, files=tuple(experiment.files), experiment=experiment)
        return self


@dataclass(frozen=True, slots=True)
class Breaks:
    """The invariant that a case expects to break, and the step at which it must break."""

    invariant: str
    step: int
    """The number of the step that must break the invariant, counted from 1; 0 without steps."""
    loop: int | None = None
    """For a liveness violation, the number of steps before the cycle that repeats forever."""


@dataclass(frozen=True, slots=True)
class Found:
    """What a search found at a run's end, if playing the case does not test that again."""

    name: str
    """The violated property, or the condition of `--reach`."""
    sentence: str = ""
    harm: str = ""
    loop: int | None = None
    """As in `Breaks`."""
    is_witness: bool = False
    """Whether the run reaches a condition, and so violates nothing."""


@dataclass(frozen=True, slots=True)
class ScopeStep:
    """One step of a case that runs in a scope."""

    step: str
    outcome: str | None = None
    """The label of the outcome to take; needed if the step has more than one outcome."""
    state: Mapping[str, Term] = field(default_factory=dict)
    """The values that the state must have after the step, keyed by their paths."""


@dataclass(frozen=True, slots=True)
class ScopeCase:
    """A case whose steps are those of a named scope."""

    heading: Heading
    setup: Setup
    steps: tuple[ScopeStep, ...]
    breaks: Breaks | None = None
    violated: str | None = field(default=None, compare=False)
    """The invariant that the run violated when its file was saved; empty if that is unknown."""
    migrations: tuple[str, ...] = field(default=(), compare=False)
    """How the case differs from its file, which an earlier version saved."""
    found: Found | None = None

    @property
    def is_regression_test(self) -> bool:
        """Whether it is a saved counterexample from which `[breaks]` was removed."""
        return self.breaks is None and self.violated is not None

    @property
    def invariant(self) -> str:
        """The invariant that the case is about, or an empty string."""
        return self.breaks.invariant if self.breaks else self.violated or ""


@dataclass(frozen=True, slots=True)
class Plane:
    """The initial setup of the control plane: its mode, vnodes and storage policies."""

    mode: Mode
    vnodes: tuple[tuple[VnodeId, int], ...] | None = None
    """Each vnode with its position on the hash ring; None if one vnode owns everything."""
    policies: Mapping[PolicyName, TopicPolicy] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class CallStep:
    """A step of a case that calls a function, by the name that Malachi's source uses."""

    frontend: str
    call: str
    args: Mapping[str, Term] = field(default_factory=dict)
    answers: Mapping[str, Term] = field(default_factory=dict)
    """Answers to inject instead of the real ones, keyed by `command`, `replicate` or `read`."""
    keep: str | None = None
    """A name under which the reply is saved, so that later steps can use or deliver it."""
    expected: Mapping[str, Term] = field(default_factory=dict)
    """The values that the step expects, by key.

    `reply` and `effects` hold a whole value. `reply_at`, `state`, `plane` and `store` map paths to
    the values expected there.
    """


Verb = Literal["deliver", "lose", "hear"]
VERBS: tuple[Verb, ...] = ("deliver", "lose", "hear")


@dataclass(frozen=True, slots=True)
class MessageStep:
    """A step that delivers or loses a batch, a fence, or the store's answer to either."""

    verb: Verb
    """What the step does with the batch or fence.

    `deliver` takes it to its store, `hear` takes the store's answer to the frontend, and `lose`
    drops the message or its answer.
    """
    message: str
    item: int = 0
    """The index of the message among those saved under the name `message`."""
    now: int = 0
    """The current time to pass to the frontend when it records the answer to a fence."""
    again: bool = False
    """Whether to deliver the message again, even if it was already delivered or lost."""
    keep: str | None = None
    """A name under which to save the answer, so that later steps can refer to it."""
    answers: Mapping[str, Term] = field(default_factory=dict)
    expected: Mapping[str, Term] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ReplicaStep:
    """A step that changes one broker's copy of a segment, and no other copy."""

    replica: str
    segment: Term
    fenced: bool = False
    """Whether the step fences the copy."""
    holds: Term = None
    """The number of records to truncate the copy to, or its new records; None for no change."""
    keep: str | None = None
    expected: Mapping[str, Term] = field(default_factory=dict)


AnyStep = CallStep | MessageStep | ReplicaStep


@dataclass(frozen=True, slots=True)
class CallCase:
    """A case whose steps are calls of frontends that share a control plane and stores."""

    heading: Heading
    plane: Plane
    steps: tuple[AnyStep, ...]
    breaks: Breaks | None = None


@dataclass(frozen=True, slots=True)
class TargetCase:
    """A case of the target protocol. `target_cases` reads its values, and plays it."""

    heading: Heading
    layout: Mapping[str, Term]
    steps: tuple[Mapping[str, Term], ...]
    breaks: Breaks | None = None
    defect: str | None = None
    """The name of the defect that one of the roles has."""


Case = ScopeCase | CallCase | TargetCase


Verdict = Literal["as expected", "departs", "broken", "unbroken", "undecided"]
"""The verdict of a case.

`as expected`: all expectations hold. `departs`: a value differs from the expected one. `broken`: an
invariant breaks unexpectedly. `unbroken`: an invariant that should break holds. `undecided`: the
run tested too little, for the reason in `CaseResult.why_undecided`.
"""


@dataclass(frozen=True, slots=True)
class CaseMismatch:
    """A mismatch between a run and an expectation of its case."""

    step: int
    taken: str
    """A short description of the step."""
    path: str
    expected: str
    got: str
    clause: str | None = None
    """The rule that specifies the value, if it is known."""

    def text(self) -> str:
        """Return the message for this mismatch, quoting its rule if there is one."""
        path = path_text(self.path)
        said = f"step {self.step}, {self.taken}: {path} is {self.got}, not {self.expected}"
        return said if self.clause is None else f"{said}\n  {quote_spec_rule(self.clause)}"


@dataclass(frozen=True, slots=True)
class Violated:
    """An invariant that a step breaks."""

    step: int
    invariant: str
    rule_id: str
    sentence: str
    counterexample: str | None = None
    """The known counterexample of the documented protocol that this violation shows, if any."""
    excuse: str = ""
    """The known bug or counterexample for which a check of the scope tolerates it, if any."""

    def text(self) -> str:
        """Return the message for this violation, with its rule and any known counterexample."""
        where = f"step {self.step} breaks" if self.step else "the initial state breaks"
        said = f"{where} {self.invariant} [{self.rule_id}]: {self.sentence}"
        with suppress(KeyError):  # A user's own invariant need not have a rule.
            said += f"\n  {quote_spec_rule(self.rule_id)}"
        if self.counterexample is None:
            return said
        name = self.counterexample.partition(" ")[0]
        command = f"malachi-model findings {name}"
        return f"{said}\n  known counterexample {self.counterexample}: see `{command}`"

    def as_json(self) -> dict[str, object]:
        """Return this as an object of the JSON report."""
        return {
            "step": self.step,
            "law": self.invariant,
            "clause": self.rule_id,
            "sentence": self.sentence,
            "finding": self.counterexample,
        }


@dataclass(frozen=True, slots=True)
class StepDone:
    """The description of a step that was run, with the state changes that it made."""

    said: str
    """A short description of the step."""
    changes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class WriteSummary:
    """A summary of a case's run: how many writes succeeded, and where writes still fail."""

    writes: int
    """How many batches were sent."""
    succeeded: int
    """How many batches were acknowledged as stored."""
    is_empty: bool
    """Whether the run did nothing: it sent no batch, and ends with no topic and no log."""
    notes: tuple[str, ...]
    """What is wrong at the end although no invariant forbids it, such as a range without writes."""


@dataclass(frozen=True, slots=True)
class CaseResult:
    """The result of running one case."""

    case: Case
    taken: tuple[StepDone, ...]
    mismatches: tuple[CaseMismatch, ...]
    broken: tuple[Violated, ...]
    """The broken invariants, each with the step that first breaks it.

    A case that runs in a scope lists only the invariants of the earliest such step.
    """
    outcome: WriteSummary | None = None
    """The summary of the run's writes; None for a case that runs in a scope."""
    unread: str = ""
    """Why the final reading of a case of the target has failed, if it has."""
    left_out: tuple[tuple[str, str], ...] = ()
    """The checks that do not apply to this run, each with the reason."""

    @property
    def notes(self) -> tuple[str, ...]:
        """What a report has to say about the run, whatever its verdict."""
        if isinstance(self.case, ScopeCase):
            return tuple(f"migrated: {each}" for each in self.case.migrations)
        return self.outcome.notes if self.outcome else ()

    @property
    def is_regression_test(self) -> bool:
        """Whether the case is a counterexample that no longer expects its violation."""
        return isinstance(self.case, ScopeCase) and self.case.is_regression_test

    @property
    def expectation_count(self) -> int:
        """The number of replies, outcomes, values and violations that the case expects."""
        return int(self.breaks is not None) + sum(map(_expectations_in, self.case.steps))

    @property
    def unreached_expectations(self) -> int:
        """How many expectations belong to steps after the end of the run."""
        return sum(map(_expectations_in, self.case.steps[len(self.taken) :]))

    @property
    def why_undecided(self) -> str:
        """The reason why the run is inconclusive, or an empty string if it is conclusive."""
        if self.unread and self.breaks is None:
            return self.unread
        if self.unreached_expectations:
            return f"the run ends at step {len(self.taken)}, but later steps expect results"
        if self.is_regression_test and not self.taken:
            return "none of its steps is possible any more"
        outcome = self.outcome
        if outcome is None or outcome.succeeded or self.expectation_count:
            return ""
        if outcome.writes:
            return "no write succeeded, and no step says what it expects"
        return "nothing was created, and no step says what it expects" if outcome.is_empty else ""

    @property
    def breaks(self) -> Breaks | None:
        """The invariant violation that the case expects, if any."""
        return self.case.breaks

    @property
    def breaks_as_expected(self) -> bool:
        """Whether the run breaks invariants as the case expects.

        The expected invariant must first break at the expected step. If the case expects no
        violation, there must be none.
        """
        if self.breaks is None:
            return not self.broken
        said = (self.breaks.step, self.breaks.invariant)
        return said in {(each.step, each.invariant) for each in self.broken}

    @property
    def verdict(self) -> Verdict:
        """The overall verdict of the case."""
        if not self.breaks_as_expected:
            return "broken" if self.broken else "unbroken"
        if self.mismatches:
            return "departs"
        return "undecided" if self.why_undecided else "as expected"


def _expectations_in(step: ScopeStep | AnyStep | Mapping[str, Term]) -> int:
    """Count the replies, outcomes and values that a step expects."""
    if isinstance(step, ScopeStep):
        return len(step.state) + (step.outcome is not None)
    if isinstance(step, Mapping):
        return int("reply" in step)
    return sum(
        len(value) if isinstance(value, dict) and key != "reply" else 1
        for key, value in step.expected.items()
    )


def quote_spec_rule(rule_id: str) -> str:
    """Return a rule's id followed by its sentence from the specification."""
    return f"{rule_id}: {sentence_of(rule_id)}"


class CasePlayer(NamedTuple):
    """Plays the cases of an extension's protocol."""

    run: Callable[[TargetCase], CaseResult]
    revision_of: Callable[[TargetCase], int]
    latest: int
    """The revision in `reference/`. Earlier ones are frozen."""


def target_player() -> CasePlayer:
    """Return what plays a `TargetCase`. Raises CommandError without its extension."""
    player: CasePlayer = CASE_PLAYERS.part("target")
    return player
