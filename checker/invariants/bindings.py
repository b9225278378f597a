"""Works out from `table` when each invariant is checked, and with which arguments."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache, partial
from importlib import import_module
from operator import itemgetter
from typing import Any, Literal, get_type_hints

from malachi_model.checker.calls.event_recorder import AnyEvent
from malachi_model.checker.invariants import subjects
from malachi_model.checker.invariants.queries import Need, NoValueError, Queries
from malachi_model.checker.invariants.single_commands import items_by_command
from malachi_model.checker.invariants.subjects import Selection, StepEvents, Subject
from malachi_model.checker.invariants.table import (
    EXCEPTIONS,
    SUBJECTS,
    TRIGGERS,
    TYPES,
    VALUES,
    Each,
    Overrides,
    Trigger,
)
from malachi_model.checker.support.signatures import signature
from malachi_model.checker.support.values import grouped
from malachi_model.spec.premises import Judgement, events_of, laws_read

SubjectKind = Literal["state", "change", "event", "question"]
"""What an invariant is checked on: a state, a change of state, an event, or a `question`.

A question is a read-only call that the search makes in a state.
"""
Test = Callable[[Subject], bool]


@cache
def all_invariants() -> Mapping[str, Judgement]:
    """Return every invariant of `spec.laws` by name. Each declares a precondition."""
    import_module("malachi_model.spec.laws")
    return laws_read()


@dataclass(frozen=True, slots=True)
class Binding:
    """One way to check an invariant: on which states or events, and with which arguments."""

    invariant: Judgement
    subject_kind: SubjectKind
    keys: tuple[str, ...]
    """For each parameter of the invariant, the key in `table` that says how to compute it."""
    needs: tuple[Need, ...]
    select: Selection
    calls: frozenset[str] = frozenset()
    """The kinds of events on which the invariant is checked."""

    def as_predicate(self, function: Judgement, *, otherwise: bool) -> Test:
        """Wrap `function`, the invariant or its precondition, as a predicate of one `Subject`.

        A subject is the item that is checked, such as a range or a batch. It supplies the
        arguments. If the run lacks the data for an argument, the predicate returns `otherwise`.
        """
        values = itemgetter(*self.keys, self.keys[0])  # one more, so that it is always a tuple
        parameters = signature(self.invariant).parameters.values()
        named = [each.name for each in parameters if each.kind is each.KEYWORD_ONLY]
        placed = len(self.keys) - len(named)

        def predicate(subject: Subject) -> bool:
            try:
                found = values(subject)
            except NoValueError:
                return otherwise
            if named:
                return function(*found[:placed], **dict(zip(named, found[placed:], strict=False)))
            return function(*found[:-1])

        return predicate

    def holds_in(self, events: Iterable[AnyEvent], state: Queries) -> bool:
        """Return whether the invariant holds for `events`, with `state` both before and after."""
        holds = self.as_predicate(self.invariant, otherwise=True)
        return all(map(holds, self.select(StepEvents(events, state, state))))


@cache
def bindings_of(invariant: Judgement) -> tuple[Binding, ...]:
    """Return each way to check an invariant: on which states or events, with which arguments.

    The result is empty if `table` cannot compute one of the invariant's parameters.
    """
    return tuple(each for each in _derive_bindings(invariant) if each is not None)


def _derive_bindings(invariant: Judgement) -> Iterator[Binding | None]:
    """Yield a binding for each way to check an invariant, or None if that way lacks an argument."""
    instead, words = EXCEPTIONS.get(invariant.__name__, Overrides()), events_of(invariant)
    keys = tuple(instead.values.get(each, each) for each in _parameter_keys(invariant))
    triggers = [TRIGGERS[each] for each in words if each in TRIGGERS]
    triggers += [instead.trigger] if instead.trigger else []

    if instead.only is not None:
        triggers = [_narrow_trigger(each, instead.only) for each in triggers]

    def subjects_for_kind(subject_kind: SubjectKind) -> Each | None:
        """Return the function that yields the items to check for this kind, or None."""
        return instead.each or next(
            (v for k, v in SUBJECTS[subject_kind].items() if k in keys), None
        )

    if instead.asks is not None:
        yield _make_binding(invariant, "question", keys, instead.asks)
    if triggers:
        is_of_range = any(key in VALUES and VALUES[key].is_of_range for key in keys)
        each = subjects_for_kind("event") or Each(
            subjects.each_named_item if is_of_range else subjects.event_as_subject, ()
        )
        yield _make_binding(invariant, "event", keys, each, tuple(dict.fromkeys(triggers)))
    if "any change" in words:
        yield _make_binding(invariant, "change", keys, subjects_for_kind("change"))
    if not (words or triggers or instead.asks):
        yield _make_binding(invariant, "state", keys, subjects_for_kind("state"))


def _narrow_trigger(trigger: Trigger, only: Test) -> Trigger:
    """Return the trigger, restricted to the checked items that also pass the test `only`."""
    when = trigger.when
    return trigger._replace(when=only if when is None else lambda it: when(it) and only(it))


def _parameter_keys(invariant: Judgement) -> Iterator[str]:
    """Yield the key under which the `table` module supplies each parameter of an invariant."""
    given = {key for table in SUBJECTS.values() for each in table.values() for key in each.gives}
    for name, kind in get_type_hints(invariant).items():
        typed = f"{name}: {TYPES.get(kind)}"
        if name != "return":
            yield typed if typed in VALUES or typed in given else name


def _make_binding(
    invariant: Judgement,
    subject_kind: SubjectKind,
    keys: tuple[str, ...],
    each: Each | None,
    triggers: tuple[Trigger, ...] = (),
) -> Binding | None:
    """Bind an invariant to its items and arguments, or return None if any cannot be supplied."""
    computed = [key for key in keys if each is None or key not in each.gives]
    if each is None or not all(key in VALUES for key in computed):
        return None
    needs = (*each.needs, *(need for key in computed for need in VALUES[key].needs))
    select = (
        _event_selector(each.subjects, triggers) if triggers else _state_selector(each.subjects)
    )
    calls = frozenset[str]().union(*(one.calls for one in triggers))
    binding = Binding(invariant, subject_kind, keys, tuple(dict.fromkeys(needs)), select, calls)
    if subject_kind == "change" and binding.needs == ("control",):
        holds = binding.as_predicate(invariant, otherwise=True)
        return replace(binding, select=partial(items_by_command, select, holds))
    return binding


@cache
def _state_selector(each: Callable[..., Any]) -> Selection:
    """Return a function that lists the items which `each` yields for a step's state."""
    return lambda step: [*each(step)]


@cache
def _event_selector(each: Callable[..., Any], triggers: tuple[Trigger, ...]) -> Selection:
    """Return a function that lists the items on which to check an invariant in one step.

    The function takes the step's events that match one of `triggers`, and calls `each` to get their
    items, such as ranges. It keeps the items that meet the trigger's condition.
    """
    conditions: dict[str, list[Any]] = grouped(
        (call, trigger.when) for trigger in triggers for call in trigger.calls
    )

    def select(step: StepEvents) -> Sequence[Subject]:
        found: list[Subject] = []
        for place, (kind, event) in enumerate(step.events):
            tests = conditions.get(kind)
            if tests is None:
                continue
            key: Any = each, place  # all invariants share the subjects, and so their values
            shown = step.get(key)
            if shown is None:
                shown = step[key] = [*each(step, event)]
            if None in tests:
                found += shown
            else:
                found += [it for it in shown if any(when(it) for when in tests)]
        return found

    return select
