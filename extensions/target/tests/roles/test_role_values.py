"""A program that truncates or rounds values fails, and the stored runs catch their mutants.

A mutant is a role with one small automatic edit, and a run kills it by failing. A race is a
scripted run. `SELECTED` lists the runs that were added to the default test to kill mutants.
"""

import json

import pytest

from extensions.target.tests.support.roles import first_failure, programs_of
from malachi_model.extensions.target.model.defects.catalogue import target_defect_named
from malachi_model.extensions.target.report.target_runs import save_run
from malachi_model.extensions.target.roles.default_runs import (
    SELECTED,
    default_names,
    play_counterexample,
    plays_named,
)
from malachi_model.extensions.target.roles.under_test.serving import RoleServer
from testbed.mutants.role_mutants import MutatedRole, Outcome, Recording, porting_mutants
from testbed.mutants.run_selection import select

pytestmark = pytest.mark.slow


def wrapped(number):
    """An integer truncated to 31 bits. Other values are unchanged."""
    return number % 2**31 if type(number) is int else number


def rounded(number):
    """An encoded big integer rounded to a double. Other values are unchanged."""
    return {"#bigint": str(int(float(number["#bigint"])))} if type(number) is dict else number


def cut(length):
    """A function that truncates strings to `length`, and leaves other values unchanged."""
    return lambda text: text[:length] if type(text) is str else text


def misreading(field, change):
    """A class of role servers that apply `change` to this field in every incoming message."""

    def changed(term):
        if isinstance(term, dict):
            return {key: change(it) if key == field else changed(it) for key, it in term.items()}
        return [changed(it) for it in term] if isinstance(term, list) else term

    class Misreading(RoleServer):
        def exchange(self, message):
            return super().exchange(changed(message))

    return Misreading


@pytest.mark.parametrize(
    ("role", "field", "change", "race"),
    [
        ("store", "timestamp", wrapped, "real-records"),
        (
            "store",
            "headers",
            lambda all_: [*{str(it[0]): it for it in all_}.values()],
            "real-records",
        ),
        ("store", "key", lambda key: key or None, "real-records"),
        ("store", "value", cut(255), "real-records"),
        ("store", "value", cut(2**17), "large-record"),
        ("store", "segment_max_bytes", wrapped, "long-batch"),
        ("store", "topic", cut(255), "real-names-of-topics"),
        ("store", "number", rounded, "high-numbers-of-requests"),
        ("vnode", "now", wrapped, "real-records"),
        ("vnode", "group", str.lower, "real-names-of-clients"),
        ("vnode", "end", rounded, "offsets-around-53-bits"),
        ("frontend", "offset", wrapped, "offsets-around-31-bits"),
        ("frontend", "client", cut(255), "real-names-of-clients"),
        ("coordinator", "max_age_ms", wrapped, "retention-under-each-policy"),
        ("coordinator", "max_bytes", wrapped, "retention-under-each-policy"),
        ("coordinator", "segment_max_age_ms", wrapped, "each-cause-to-close-a-head"),
    ],
)
def test_a_program_that_misreads_a_field_fails(role, field, change, race, tmp_path):
    programs = programs_of(role, tmp_path, server=misreading(field, change))

    assert race in default_names([role])
    assert first_failure(programs, [race]) is not None


def test_each_selected_run_exists():
    for role, names in json.loads(SELECTED.read_text("utf-8")).items():
        assert set(names) <= set(default_names([role])), (
            "run `python -m bench.generators.role_runs`"
        )


def test_a_run_is_selected_for_a_mutant_that_the_fixed_ones_miss():
    plays = plays_named(
        ["store"], ["plain-requests", "stores-tick", "healing-after-damage-at-an-edge"]
    )
    runs = [Recording(name, each, ["store"]) for name, each in plays.items()]
    (mutant,) = (it for it in porting_mutants() if it.name == "store:heal:as_str:1")
    mutated = MutatedRole(mutant, "store")

    # Only the last run kills the mutant. The number is the budget for added runs.
    assert select("store", runs, [mutated], 10_000) == [runs[-1]]
    assert mutated.outcome is Outcome.KILLED
    assert select("store", runs, [mutated], 1) == []
    assert mutated.outcome is Outcome.KILLED_BEYOND_THE_BUDGET


def test_a_stored_counterexample_fails_its_mutant_and_passes_the_reference(tmp_path):
    """The seeded defect T09 stands in for a mutant. A step function of None means the reference."""
    defect = target_defect_named("T09")
    case = save_run(tmp_path, defect.play(), "mutant", "a counterexample")

    wrong, right = (
        play_counterexample(case, programs_of("store", tmp_path, step))
        for step in (defect.roles.store, None)
    )

    assert wrong.failure is not None
    assert (right.failure, right.doubt, right.remark) == (None, "", "")
