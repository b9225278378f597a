"""Converts the invariants of `table` into the `Law` and `StepLaw` objects that a search checks."""

from collections.abc import Callable, Collection, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from typing import Any, NamedTuple

from malachi_model.checker.calls.event_recorder import AnyEvent
from malachi_model.checker.invariants.bindings import (
    Binding,
    Test,
    all_invariants,
    bindings_of,
)
from malachi_model.checker.invariants.known_counterexamples import (
    RECOGNISERS,
    counterexamples_in,
)
from malachi_model.checker.invariants.projection import IdentityCached
from malachi_model.checker.invariants.queries import Need, Queries
from malachi_model.checker.invariants.subjects import Selection, StepEvents, Subject
from malachi_model.checker.invariants.table import REMOVING
from malachi_model.checker.search.model import Law, Model, Parts, Step, StepLaw
from malachi_model.spec.premises import Judgement, clause_cited, in_words, is_tempting, premise_of


class Footprint(NamedTuple):
    """The events that the steps of one rule can emit, and the data that they read and write."""

    calls: frozenset[str]
    """The kinds of the steps' events on which invariants are checked."""
    reads: frozenset[Need]
    writes: frozenset[Need]


@dataclass(frozen=True)
class ModelView:
    """An adapter that exposes a model's states and events to the invariants."""

    steps: Sequence[Step]
    variables: Mapping[Need, tuple[str, ...]]
    """For each kind of data (`Need`) in the model, the state variables that hold it."""
    state: Callable[[Parts, Parts | None], Queries]
    """Builds the `Queries` that invariants query from the values of state variables.

    After a step, it also takes their values from before that step.
    """
    calls: Callable[[Step], frozenset[str]]
    events: Callable[[Step, Parts, Parts], Iterable[AnyEvent]]

    @cached_property
    def footprints(self) -> Mapping[str, Footprint]:
        """For each rule name, the events that its steps emit, and the data they read and write.

        Data counts as read if all steps of the rule read it, and as written if any step writes it.
        An event counts if any step emits it.
        """
        found: dict[str, Footprint] = {}
        for step in self.steps:
            new = Footprint(
                self.calls(step),
                self._available_data(step.reads),
                self._available_data(step.writes),
            )
            old = found.get(step.rule_name, new)
            found[step.rule_name] = Footprint(
                old.calls | new.calls, old.reads & new.reads, old.writes | new.writes
            )
        return found

    def _available_data(self, names: Collection[str]) -> frozenset[Need]:
        """Return the kinds of data that are available from the named state variables."""
        return frozenset(
            need
            for need, variables in self.variables.items()
            if not variables or {*variables} & {*names}
        )


def step_events(source: ModelView, step: Step, before: Parts, after: Parts) -> StepEvents:
    """Return the events of one outcome of a step, with the states before and after it.

    Events of a kind that the step's rule does not declare are left out.
    """
    calls = source.footprints[step.rule_name].calls
    events = source.events(step, before, after) if calls else ()
    made = StepEvents(events, source.state(before, None), source.state(after, before))
    made.events = [each for each in made.events if each[0] in calls]
    return made


class _LastTransition(IdentityCached[[ModelView, Step, Parts, Parts], StepEvents]):
    """Caches the latest transition, because all invariants check it one after another."""

    _last: tuple[Any, ...] = (None, None, None, None, None)

    def of(self, source: ModelView, step: Step, before: Parts, after: Parts) -> StepEvents:
        """Return the `StepEvents` of a step's outcome, reusing the last one if it is the same."""
        # `_last` is (after, before, step, their events).
        last = self._last
        if last[0] is not after or last[1] is not before or last[2] is not step:
            last = self._last = after, before, step, self.__wrapped__(source, step, before, after)
        return last[3]  # type: ignore[no-any-return] # a call of `cast` would slow every step down


transition_of = _LastTransition(step_events).of


def with_search_invariants(
    model: Model,
    source: ModelView,
    left_out: Collection[str],
    names: Collection[str],
    counterexamples: Collection[str],
) -> Model:
    """Return a model with the invariants for which `source` has the data.

    Those in `left_out`, and the tempting ones, are added only if they are in `names`.
    """
    found = [
        as_search_invariant(source, invariant, counterexamples)
        for name, invariant in all_invariants().items()
        if name in names or not (name in left_out or is_tempting(invariant))
    ]
    invariants = tuple(each for each in found if isinstance(each, Law))
    step_invariants = (each for each in found if isinstance(each, StepLaw))
    return replace(model, laws=invariants, step_laws=(*model.step_laws, *step_invariants))


def as_search_invariant(
    source: ModelView, invariant: Judgement, counterexamples: Collection[str] = ()
) -> Law | StepLaw | None:
    """Convert an invariant to the `Law` or `StepLaw` object that a search checks.

    Returns None if the model lacks the data that the invariant needs. A violation is tolerated if
    one of `counterexamples` explains it.
    """
    bindings = sorted(bindings_of(invariant), key=lambda each: each.subject_kind != "question")
    if not bindings:
        return None
    binding, name = bindings[0], invariant.__name__
    recogniser = RECOGNISERS.get(name)
    known = (
        [each for each in recogniser.in_searches if each in counterexamples] if recogniser else []
    )
    said = name, clause_cited(invariant), in_words(invariant)
    if binding.subject_kind in {"state", "question"} and all(
        it in source.variables for it in binding.needs
    ):
        needs = (*binding.needs, *(recogniser.needs if recogniser and known else ()))
        reads = tuple(
            dict.fromkeys(variable for it in needs for variable in source.variables.get(it, ()))
        )
        is_of_each = needs == ("frontends",)
        ask = partial(_state_predicate, source, binding.select, reads, is_of_each)
        return Law(*said, reads, *_search_predicates(binding, known, ask), is_of_each=is_of_each)
    rules = frozenset(
        rule for rule, able in source.footprints.items() if _applies_to_rule(binding, able)
    )
    if not rules:
        return None
    ask_steps = partial(_step_predicate, source, binding.select)
    return StepLaw(*said, rules, *_search_predicates(binding, known, ask_steps))


def _applies_to_rule(binding: Binding, able: Footprint) -> bool:
    """Return whether an invariant must be checked on the steps of one rule.

    `able` says what these steps emit, read and write. Some models keep no batches in their states.
    There, a state invariant about acknowledged batches is checked on the steps that acknowledge
    one.
    """
    needs = frozenset(binding.needs)
    match binding.subject_kind:
        case "event":
            return needs <= able.reads and bool(binding.calls & able.calls)
        case "change":
            is_removed = bool(REMOVING & able.calls and needs & {"copies", "logs"})
            return needs <= able.reads and bool(needs & able.writes) and not is_removed
        case _:
            return (
                "batches" in needs and needs - {"batches"} <= able.reads and "past" in able.writes
            )


def _search_predicates(
    binding: Binding, known: Sequence[str], ask: Callable[[Test, bool], Judgement]
) -> tuple[Judgement, Judgement, tuple[tuple[str, Judgement], ...]]:
    """Return the predicates with which a search checks an invariant.

    They test whether it holds or is tolerated, whether its precondition is met, and whether each
    known counterexample in `known` occurs. `ask` turns a test of one item into a test of a state or
    step.
    """
    invariant, name = binding.invariant, binding.invariant.__name__
    holds = binding.as_predicate(invariant, otherwise=True)
    is_met = binding.as_predicate(premise_of(invariant).is_met, otherwise=False)

    def holds_or_is_known(subject: Subject) -> bool:
        return holds(subject) or any(each in known for each in counterexamples_in(name, subject))

    def shows_counterexample(counterexample: str, subject: Subject) -> bool:
        return not holds(subject) and counterexample in counterexamples_in(name, subject)

    # With True, all items have to pass the test. With False, one is enough.
    return (
        ask(holds_or_is_known if known else holds, True),
        ask(is_met, False),
        tuple((each, ask(partial(shows_counterexample, each), False)) for each in known),
    )


def _state_predicate(
    source: ModelView,
    select: Selection,
    reads: tuple[str, ...],
    is_of_each: bool,
    test: Test,
    of_all: bool,
) -> Judgement:
    """Return a predicate that says whether any (or all) of a state's selected items pass `test`."""
    together, state = all if of_all else any, source.state

    def predicate(*values: Hashable) -> bool:
        shown = state(dict(zip(reads, values)), None)  # noqa: B905 # one value of many frontends
        return together(map(test, select(StepEvents((), shown, shown))))

    return (lambda *fronts: together(map(predicate, fronts))) if is_of_each else predicate


def _step_predicate(source: ModelView, select: Selection, test: Test, of_all: bool) -> Judgement:
    """Return a predicate that says whether any (or all) of a step's selected items pass `test`."""
    together = all if of_all else any

    def predicate(step: Step, before: Parts, after: Parts) -> bool:
        found = transition_of(source, step, before, after)[select]
        return together(map(test, found)) if found else of_all

    return predicate
