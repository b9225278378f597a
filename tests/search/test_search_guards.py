"""A guard saves calls of a rule that is not enabled, and changes no result.

The left counter's rule is enabled below 3. So `LOOSE` agrees with it, while `TIGHT` wrongly shuts
out the step from 2 to 3.
"""

from dataclasses import replace

import pytest

from malachi_model.checker.search.audit import audit
from malachi_model.checker.search.contract import check_contract
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.model import Guard, Model
from malachi_model.checker.support.errors import ModelError
from tests.support.searches.search_models import counters


def guarded(guard: Guard | None) -> Model:
    """Return two counters of which the left one goes up only where a guard lets it."""
    model = counters()
    first, *others = model.steps
    return replace(model, steps=(replace(first, guard=guard), *others))


LOOSE = Guard(("left",), lambda left: left < 3)
TIGHT = Guard(("left",), lambda left: left < 2)


@pytest.mark.parametrize("engine", ["plain", "compiled"])
def test_a_guard_saves_rule_calls_without_losing_states(engine: str) -> None:
    options = Options(engine="plain" if engine == "plain" else "compiled", plain_states=2)

    free, spared = (search(guarded(guard), options=options) for guard in (None, LOOSE))

    assert (spared.states, spared.transitions, spared.depth) == (
        free.states,
        free.transitions,
        free.depth,
    )
    assert spared.rule_calls < free.rule_calls


@pytest.mark.parametrize("engine", ["plain", "compiled"])
def test_a_guard_that_shuts_out_an_outcome_is_refused(engine: str, golden) -> None:
    options = Options(engine="plain" if engine == "plain" else "compiled", plain_states=2)

    with golden.raises("check", ModelError):
        search(guarded(TIGHT), options=options)


def test_the_audit_finds_a_guard_that_shuts_out_an_outcome(golden) -> None:
    (complaint,) = audit(guarded(TIGHT))

    assert complaint.kind == "shuts out"
    golden("check", complaint.who)


def test_the_audit_has_nothing_against_a_guard_that_agrees_with_its_rule() -> None:
    assert audit(guarded(LOOSE)) == ()


def test_a_guard_reads_what_its_step_reads(golden) -> None:
    with golden.raises("check", ModelError, "'right'"):
        check_contract(guarded(replace(LOOSE, reads=("right",))))


def test_a_guard_that_raises_is_named(golden) -> None:
    def fail(_left: int) -> bool:
        raise ValueError("no")

    with golden.raises("check", ModelError):
        search(guarded(Guard(("left",), fail)))
