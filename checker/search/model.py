"""The types that describe a model to the search: state, steps, invariants and goals.

A state consists of named variables (`Parts`). A *step* is a rule applied to concrete participants.
It declares the variables that it reads and writes, is called with the values that it reads, and
returns all possible outcomes. Values are immutable and hash by content; rules and invariants are
pure functions.

A `Law` is an invariant. Its `sentence` states it in words for the reader of a report,
and its `clause` is the id of the rule in the specification that it checks, such as `ROL-3`.
"""

from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal, NamedTuple

Parts = Mapping[str, Hashable]
"""The values of some or all state variables, by name."""


class Outcome(NamedTuple):
    """One possible result of a step: a description, and the values that the step writes."""

    label: str
    """A description of the outcome: `f1's batch reaches s0 and takes offset 0`."""
    values: tuple[Hashable, ...]
    """The new values of the state variables that the step writes, in the declared order."""


class After(dict[str, Hashable]):
    """The state variables after a step, together with the outcome that produced them.

    The search passes this to invariants of steps, so that they need not run the rule again to learn
    what happened. These invariants must also accept a plain `Parts` mapping.
    """

    __slots__ = ("outcome",)
    outcome: Outcome


Rule = Callable[..., Sequence[Outcome]]
"""A function that takes the values that a step reads, and returns the step's outcomes.

It returns no outcomes if the step is disabled.
"""


@dataclass(frozen=True, slots=True)
class Guard:
    """A cheap test that can show that a step is disabled, without running its rule.

    It reads only a few small state variables.
    """

    reads: tuple[str, ...]
    """The state variables that the guard reads: a subset of those that its step reads."""
    holds: Callable[..., bool]
    """The test: a function of the values of `reads` that returns whether to run the rule.

    It may return False only if the rule has no outcome, so it saves time and changes no result.
    """


@dataclass(frozen=True, slots=True)
class Step:
    """One action of a model: a rule applied to concrete participants, with its reads and writes."""

    name: str
    """The step's name, unique in its model: `f1 plans a batch`."""
    rule_name: str
    """The name of the rule that the step applies, such as `plan`.

    Several steps may share it. A rule is reported as dead if none of its steps is ever enabled.
    """
    reads: tuple[str, ...]
    writes: tuple[str, ...]
    rule: Rule
    guard: Guard | None = None
    """A cheap test that lets the search skip the rule where it would have no outcome.

    The search, the audit and the plain count of a model's states all check that guard and rule
    agree.
    """


@dataclass(frozen=True, slots=True)
class Law:
    """A state invariant: a predicate that must hold in every reachable state."""

    name: str
    """The invariant's sentence, written as a function name: `no_two_heads_share_a_range`."""
    clause: str
    sentence: str
    reads: tuple[str, ...]
    holds: Callable[..., bool]
    """A function that takes the values of `reads`, and returns whether the invariant holds."""
    speaks: Callable[..., bool] | None = None
    """The invariant's precondition, on the same values as `holds`; None if none is declared.

    Where the precondition is false, the invariant holds trivially.
    """
    but_for: tuple[tuple[str, Callable[..., bool]], ...] = ()
    """The known violations that `holds` tolerates, as pairs of a name and a predicate.

    The predicate detects the violation, and takes the same values as `holds`. The report names the
    violations that occur.
    """
    is_of_each: bool = False
    """Whether the invariant is about each variable in `reads` separately, such as each frontend.

    Its functions then take any number of values, and the search evaluates single values, not
    combinations.
    """


class Verdicts(NamedTuple):
    """The results of several step invariants for one outcome, as sets of invariant names."""

    broken: frozenset[str]
    met: frozenset[str]
    """The invariants whose precondition is met."""
    known: tuple[tuple[str, str], ...] = ()
    """The tolerated violations, as pairs of an invariant and the name of the known violation."""


@dataclass(frozen=True, slots=True)
class StepLaw:
    """A step invariant: a predicate on the values that a step read and the values it wrote.

    It is evaluated once for each distinct (step, values read), so it costs next to nothing.
    """

    name: str
    clause: str
    sentence: str
    rule_names: frozenset[str]
    """The rules whose steps the invariant checks; empty means all rules."""
    holds: Callable[[Step, Parts, Parts], bool]
    """A function that returns whether the invariant holds for one outcome of a step.

    It takes the step, the variables that the step read, and the values after the step of all
    variables that it read or wrote.
    """
    speaks: Callable[[Step, Parts, Parts], bool] | None = None
    """The invariant's precondition, on the same arguments as `holds`; None if none is declared."""
    but_for: tuple[tuple[str, Callable[[Step, Parts, Parts], bool]], ...] = ()
    """The known violations that `holds` tolerates, each as a name and a predicate to detect it."""
    together: Callable[[Step, Sequence[Hashable]], Sequence[Verdicts]] | None = None
    """An optional function that evaluates several invariants at once, for speed.

    It takes the step and the values that it reads, and returns for each outcome the verdicts of all
    invariants that share this function. A search calls it in place of `holds` and `speaks`, which
    must agree with it.
    """


@dataclass(frozen=True, slots=True)
class Goal:
    """A condition that some reachable state must satisfy.

    Goals show that the search reaches the situations that the invariants are about.
    """

    name: str
    reads: tuple[str, ...]
    reached: Callable[..., bool]


@dataclass(frozen=True, slots=True)
class Limit:
    """Detects the states in which a size bound of the model blocks a step.

    An example of such a bound is a maximum number of segments.
    """

    bound: str
    """The name, in `Model.bounds`, of the size bound that this limit detects.

    A bound may have several limits, and is hit if any of them is. A bound without a limit is built
    into the model; examples are the number of participants and the absence of restarts.
    """
    reads: tuple[str, ...]
    is_hit: Callable[..., bool]
    """A function that takes the values of `reads`, and returns whether the bound blocks a step.

    It is no longer evaluated once some state has hit the bound.
    """


@dataclass(frozen=True, slots=True)
class ProgressGoal:
    """A liveness property, checked on the state graph: a goal must stay possible, or must occur."""

    name: str
    clause: str
    sentence: str
    kind: Literal["possible", "inevitable"]
    """The kind of liveness that is required.

    `possible`: from each state some path leads to the goal. `inevitable`: each run that is fair to
    the steps named in `Model.fair` reaches the goal infinitely often.
    """
    reads: tuple[str, ...]
    reached: Callable[..., bool]
    """A function that takes the values of `reads`, and returns whether the goal is reached."""
    owed: Callable[..., bool] | None = None
    """Selects the states from which the goal must be reached; None means all states.

    Takes the same values as `reached`.
    """
    but_for: tuple[tuple[str, Callable[..., bool]], ...] = ()
    """The kinds of states that are known to miss the goal, each as a name and a predicate.

    The predicate takes the same values as `reached`. If the goal fails, it is checked again with
    these states counted as reaching it, and the report names the kinds that occurred.
    """


@dataclass(frozen=True, slots=True)
class Accepting:
    """The states in which a run may end. Any other state without a way out is a dead end."""

    clause: str
    sentence: str
    reads: tuple[str, ...]
    accepts: Callable[..., bool]
    """A function that takes the values of `reads`, and returns whether a run may end there."""


@dataclass(frozen=True, slots=True)
class Symmetry:
    """A permutation of participants, or of values, that changes nothing but names."""

    name: str
    """A description of the permutation: `f0 and f1 change places`."""
    parts: Mapping[str, str]
    """Maps each state variable to the variable that receives its value.

    Variables that are not listed map to themselves.
    """
    steps: Mapping[str, str]
    """Maps each step to its counterpart under the permutation. Unlisted steps map to themselves."""
    renamed: Callable[[str, Hashable], Hashable]
    """A function that renames the participants in the value of a state variable.

    It takes the variable's name and value, and returns the new value. If two sequences of
    symmetries permute variables, steps and names in the same way, they must also give the same
    values.
    """
    names: Mapping[str, str] = field(default_factory=dict)
    """Maps old to new names for things that occur only inside values, such as batches.

    Names that are not listed stay the same. This map distinguishes permutations that move the same
    variables and steps.
    """


@dataclass(frozen=True, slots=True)
class Model:
    """A finite state machine to search, with the invariants and goals to check on it."""

    name: str
    initial: Parts
    """The initial value of every state variable, by name. This also fixes their order."""
    steps: tuple[Step, ...]
    laws: tuple[Law, ...] = ()
    step_laws: tuple[StepLaw, ...] = ()
    goals: tuple[Goal, ...] = ()
    bounds: Mapping[str, str] = field(default_factory=dict)
    """A description of each bound that makes the model finite, by the bound's name."""
    limits: tuple[Limit, ...] = ()
    """The predicates that detect when one of the model's size `bounds` blocks a step."""
    expected_dead: frozenset[str] = frozenset()
    """The names of the rules that are expected never to fire in this model."""
    progress: tuple[ProgressGoal, ...] = ()
    termination: ProgressGoal | None = None
    """The goal in which each fair run has to end.

    It is checked after all else, and only if the model's own search cannot rule out a loop.
    """
    fair: frozenset[str] = frozenset()
    """The weakly fair steps, by step name or rule name.

    If such a step remains able to change the state, it is taken eventually.
    """
    accepting: Accepting | None = None
    """The states in which a run may end; None turns off the check for dead ends."""
    symmetries: tuple[Symmetry, ...] = ()
    """The generators of the model's symmetry group.

    They are used only if symmetry reduction is requested, and are then verified against the rules.
    """
    own_search: Callable[[Model, Any], Any] | None = field(default=None, compare=False)
    """An optional factory of a faster search that is specific to this model.

    It takes the model and the limits, and returns a search whose `run` gives the same report as the
    plain search. It returns None if the model was changed so that this search does not apply.
    """
    reduced_search: Callable[[Model, Any], Any] | None = field(default=None, compare=False)
    """The search of a model that has too many states to visit each. It replaces every engine.

    It takes the model and the limits, and returns the report. Its counts are its own, and its
    counterexample need not be a shortest one.
    """
    most_states: int | None = None
    """After so many states a search gives up, whatever limits its caller has."""
    needed_bounds: Mapping[str, str] = field(default_factory=dict)
    """The bounds that some state has to hit, each with the name of the goal that this counts as."""
    review: Callable[[Model, Any], Any] | None = field(default=None, compare=False)
    """Takes the model and a search's report, and corrects what only the model's bounds caused."""
    traced_search: Callable[[Model, Any, Any], Any] | None = field(default=None, compare=False)
    """A faster search, for a model whose steps read less than they declare.

    It takes the model, the limits and the options. It returns the report that the plain search
    would give, or None if it cannot.
    """
    key_of_value: Callable[[Hashable], Hashable] | None = field(default=None, compare=False)
    """Gives different keys to values that are equal, but must not count as one."""

    @property
    def liveness(self) -> tuple[ProgressGoal, ...]:
        """The progress goals, with that of termination."""
        return (*self.progress, *filter(None, [self.termination]))
