"""The audit reports each way in which a model can break the assumptions of the search.

`counters()` is a toy model with the variables `left` and `right`. The tests add a faulty
`Step(name, rule_name, reads, writes, rule)` or `Law(name, rule_id, sentence, reads, holds)`. A rule
gets the values that it reads, and returns each `Outcome(label, written_values)`.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import cache, partial
from itertools import count
from typing import Any

import pytest

from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.search.audit import audit
from malachi_model.checker.search.breadth_first import search
from malachi_model.checker.search.contract import clone, nested_types, why_mutable
from malachi_model.checker.search.model import (
    Accepting,
    Goal,
    Law,
    Model,
    Outcome,
    Parts,
    ProgressGoal,
    Step,
    StepLaw,
)
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.processes import REQUEST, handle_signal
from malachi_model.spec.maps import Map
from tests.support.searches.search_models import counters
from tests.support.searches.toy_models import diners, locked_box, relay


@dataclass
class Loose:
    """A value that is hashable but mutable."""

    inside: int

    def __hash__(self) -> int:
        return hash(self.inside)


@dataclass(frozen=True, slots=True)
class Fixed:
    """An immutable wrapper around any value."""

    inside: object


@cache
def cached() -> int:
    """A memoised function."""
    return 1


def type_name(value: object) -> str:
    """A pytest id for a value that is the same in every process."""
    if isinstance(value, Map):
        return "Map"  # which class that is depends on the release of Python
    return value if isinstance(value, str) else type(value).__name__


def with_rule(rule: Callable[..., Sequence[Outcome]]) -> Model:
    """The toy model of two counters, plus a step `s` that applies `rule` to the left one."""
    steps = (*counters().steps, Step("s", "r", ("left",), ("left",), rule))
    return counters(steps=steps)


def complaints(model: Model) -> set[tuple[str, str]]:
    """The audit's complaints about a model, as (kind, culprit)."""
    return {(kind, who) for kind, who, _ in audit(model)}


def texts(model: Model) -> str:
    """The text of all the audit's complaints about a model."""
    return "\n".join(text for _, _, text in audit(model))


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize(
    "model",
    [counters(), fencecore(2, 1, 1), relay(2), locked_box(), diners()],
    ids=lambda model: model.name,
)
def test_a_model_that_keeps_the_contract_gets_no_complaint(model: Model) -> None:
    assert audit(model) == ()


def spying() -> Model:
    """Return a model in which one rule reads what another has left outside of the state."""
    last = {"right": 0}

    def write(right: int) -> list[Outcome]:
        last["right"] = right
        return []

    def read(left: int) -> list[Outcome]:
        return [Outcome(f"it sees {last['right']}", (left,))]

    leaving = Step("leave", "leave", ("right",), ("right",), write)
    return replace(with_rule(read), steps=(*with_rule(read).steps, leaving))


def test_a_rule_that_reads_what_it_does_not_declare_is_named(golden) -> None:
    found = complaints(spying())

    assert ("undeclared read", "step s") in found
    assert "step s answers 'it sees " in texts(spying())
    golden("check", texts(spying()))


def test_a_search_refuses_an_undeclared_read_without_any_audit(golden) -> None:
    with golden.raises("check", ModelError):
        search(spying())


def test_a_rule_that_assigns_outside_of_itself_is_named(golden) -> None:
    calls = 0

    def rule(left: int) -> list[Outcome]:
        nonlocal calls
        calls += 1
        return [Outcome("as before", (left,))]

    assert ("undeclared write", "step s") in complaints(with_rule(rule))
    golden("check", texts(with_rule(rule)))


CALLS = 0


def calling(left: int) -> list[Outcome]:
    """Assign to a global, by way of another function."""
    counting()
    return [Outcome("as before", (left,))]


def counting() -> None:
    """Count the calls."""
    global CALLS  # noqa: PLW0603 - what the test is about
    CALLS += 1


def test_an_assignment_by_a_function_that_the_rule_calls_is_found_too(golden) -> None:
    golden("check", texts(with_rule(calling)))


def test_a_rule_that_changes_a_value_it_is_given_is_named(golden) -> None:
    def rule(box: Loose) -> list[Outcome]:
        box.inside += 1
        return []

    step = Step("s", "r", ("box",), (), rule)
    model = counters(
        initial={"left": 0, "right": 0, "box": Loose(0)}, steps=(*counters().steps, step)
    )

    assert ("undeclared write", "step s") in complaints(model)
    golden("check", texts(model))


def test_the_audit_reports_a_nondeterministic_rule() -> None:
    """The label changes with each call. That also looks like a read of hidden state."""
    numbers = count()

    def rule(left: int) -> list[Outcome]:
        return [Outcome(f"number {next(numbers)}", (left,))]

    first, later = audit(with_rule(rule))

    assert (first.kind, first.who) == ("answers differently", "step s")
    assert first.text == "step s answers 'number 0', and for equal values 'number 1'"
    assert (later.kind, later.who) == ("undeclared read", "step s")


def test_the_audit_reports_a_rule_that_depends_on_object_identity() -> None:
    """The audit calls the rule again with an equal copy of `token`, for which `is` fails."""
    token = ("a", "b")

    def rule(held: tuple[str, str]) -> list[Outcome]:
        return [Outcome("mine" if held is token else "another's", (held,))]

    step = Step("s", "r", ("left",), ("left",), rule)
    model = counters(initial={"left": token, "right": 0}, steps=(step,))

    assert "step s answers 'mine', and for equal values \"another's\"" in texts(model)


def unordered(held: frozenset[str]) -> list[Outcome]:
    """Return an outcome for each member, in whatever order the set has."""
    return [Outcome(f"{name} goes", (held - {name},)) for name in held]


def test_a_rule_that_answers_in_the_order_of_a_set_answers_differently() -> None:
    """The order of a set depends on the hash seed, so such a search could not be repeated."""
    step = Step("s", "r", ("left",), ("left",), unordered)
    model = counters(initial={"left": frozenset("abc"), "right": 0}, steps=(step,))

    assert ("answers differently", "step s") in complaints(model)
    with pytest.raises(ModelError, match="step s answers differently"):
        search(model)


@pytest.mark.parametrize(
    "value",
    [
        [1],
        (1, {2}),
        Fixed(bytearray()),
        Loose(1),
        Fixed(object()),
        (float("nan"),),
        lambda: 0,
        Map({1: Loose(1)}),
        Map({Loose(1): 1}),
    ],
    ids=type_name,
)
def test_the_audit_explains_why_a_value_is_mutable(value: object, golden) -> None:
    golden("check", why_mutable(value))


@pytest.mark.parametrize(
    "value",
    [
        None,
        0,
        "a",
        b"a",
        int,
        counters,
        cached,
        (),
        Fixed((1, "a")),
        frozenset({1}),
        Map({"a": (1,)}),
    ],
    ids=type_name,
)
def test_a_constant_value_is_equal_to_a_fresh_one(value: object) -> None:
    """An immutable value passes the audit, and `clone` keeps its value and its types."""
    assert why_mutable(value) is None
    assert clone(value) == value
    assert nested_types(clone(value)) == nested_types(value)


@pytest.mark.parametrize(
    "value",
    [
        [1],
        Loose(1),
        object(),
    ],
    ids=["unhashable", "loose", "single"],
)
def test_a_variable_value_that_can_change_is_named_with_its_step(value: object, golden) -> None:
    def rule(left: int) -> list[Outcome]:
        return [Outcome("changeable", (value,))] if left == 0 else []

    assert ("not constant", "step s") in complaints(with_rule(rule))
    golden("check", texts(with_rule(rule)))
    with golden.raises("check", ModelError):
        search(with_rule(rule))


def test_an_initial_value_that_can_change_is_named(golden) -> None:
    model = counters(initial={"left": 0, "right": Loose(0)}, steps=counters().steps[:1])

    assert complaints(model) == {("not constant", "the initial state")}
    with golden.raises("check", ModelError):
        search(model)


def test_the_audit_reports_equal_values_of_different_types(golden) -> None:
    # The rule writes True, which equals the counter's value 1.
    def rule(left: int) -> list[Outcome]:
        return [Outcome("truth", (left == left,))] if left > 0 else []  # noqa: PLR0124 - any truth

    assert ("two kinds of equal", "step s") in complaints(with_rule(rule))
    golden("check", texts(with_rule(rule)))


def answering(answer: object, left: int) -> object:
    """A rule that returns `answer`, however malformed, in the initial state."""
    return answer if left == 0 else []


@pytest.mark.parametrize(
    "answer",
    [
        [Outcome("two", (1, 2))],
        None,
        iter(()),
        [("bare", (1,))],
    ],
    ids=["values", "none", "iterator", "tuple"],
)
def test_the_audit_reports_a_rule_result_of_the_wrong_shape(answer: object, golden) -> None:
    model = with_rule(partial(answering, answer))

    assert ("wrong shape", "step s") in complaints(model)
    golden("check", texts(model))
    with golden.raises("check", ModelError):
        search(model)


def test_the_audit_reports_a_label_that_is_not_a_string(golden) -> None:
    model = with_rule(lambda left: [Outcome(left, (left,))])

    golden("check", texts(model))


def failing(*_values: object) -> bool:
    """A predicate that raises."""
    raise LookupError("nowhere")


def silent(*_values: object) -> bool:
    """A predicate that returns None instead of a boolean."""
    return None


def judged(holds: Callable[..., bool]) -> dict[str, dict[str, Any]]:
    """For each place where a model takes a predicate, the model fields that put `holds` there."""
    progress = ProgressGoal("p", "T-1", "It comes.", "possible", ("left",), holds)
    owed = replace(progress, reached=lambda _left: True, owed=holds)
    return {
        "the invariant l": {"laws": (Law("l", "T-1", "It holds.", ("left",), holds),)},
        "the goal g": {"goals": (Goal("g", ("left",), holds),)},
        "the progress goal p": {"progress": (progress,)},
        "what is owed of p": {"progress": (owed,)},
        "the accepting states": {"accepting": Accepting("T-1", "It rests.", ("left",), holds)},
        "the step invariant k, asked of swap,": {
            "step_laws": (StepLaw("k", "T-1", "It holds.", frozenset({"swap"}), holds),)
        },
    }


@pytest.mark.parametrize("who", list(judged(failing)))
def test_the_audit_names_a_predicate_that_raises(who: str) -> None:
    model = replace(counters(), **judged(failing)[who])

    assert ("fails", who) in complaints(model)
    assert "raises LookupError" in texts(model)
    with pytest.raises(ModelError, match="raises LookupError"):
        search(model)


@pytest.mark.parametrize("who", list(judged(silent)))
def test_the_audit_names_a_predicate_that_returns_no_boolean(who: str, golden) -> None:
    model = replace(counters(), **judged(silent)[who])

    assert ("wrong shape", who) in complaints(model)
    with golden.raises("check", ModelError):
        search(model)


def test_the_audit_reports_a_nondeterministic_invariant() -> None:
    turns = count()
    invariant = Law("l", "T-1", "It holds.", ("left",), lambda _left: next(turns) % 2 == 0)

    assert ("answers differently", "the invariant l") in complaints(counters(laws=(invariant,)))


def failing_rule(_left: int) -> list[Outcome]:
    """A rule that raises."""
    raise LookupError("nowhere")


def test_the_audit_names_the_step_whose_rule_raises() -> None:
    assert ("fails", "step s") in complaints(with_rule(failing_rule))


def test_the_audit_reports_a_step_invariant_that_reads_an_undeclared_variable(golden) -> None:
    """The invariant applies to all steps, but the left counter's step has no access to `right`."""

    def holds(_step: Step, before: Parts, _after: Parts) -> bool:
        return before["right"] is not None

    found = audit(counters(step_laws=(StepLaw("k", "T-1", "It holds.", frozenset(), holds),)))

    assert [each.kind for each in found] == ["undeclared read"]
    assert found[0].text.startswith(found[0].who)
    golden("check", found[0].text)


def test_a_name_that_the_model_does_not_have_ends_the_audit() -> None:
    """There is no variable "middle". The audit stops there, and never calls `failing`."""
    model = counters(laws=(Law("l", "T-1", "It holds.", ("middle",), failing),))

    assert [each.kind for each in audit(model)] == ["names"]


def test_a_request_to_stop_ends_the_audit_although_a_command_polls_for_it(monkeypatch):
    monkeypatch.setattr(REQUEST, "is_made", False)
    step = Step("signal", "signal", ("x",), ("x",), lambda _: handle_signal(0, None) or ())

    with REQUEST, pytest.raises(KeyboardInterrupt):
        audit(Model("signalled", {"x": 0}, (step,)))
