"""The reductions of the traced search leave out no state, and turn off where they do not apply."""

from itertools import combinations
from unittest.mock import patch

import pytest

from malachi_model.checker.search.compiled import tree_kernels as k
from malachi_model.checker.search.explore.options import Options
from malachi_model.checker.search.report import Limits
from tests.support.machine.comparing import compared, reduced, searched
from tests.support.machine.plain_walk import key_of, walk
from tests.support.machine.sources import Machine, Sources

pytestmark = pytest.mark.slow
ALL = {k.SYMMETRY, k.ABSORPTION, k.DOMINANCE}
REFRESH = {"produce": 1, "refresh": 1}


def reduced_passes(machine, budget, protocol, **constants):
    model = machine.model_of(budget, protocol, **constants)
    start = machine.start(protocol, **constants)
    passes = machine.passes.Passes(model, start, Limits(), Options(), watches_random=False)
    with patch.object(machine.passes, "EXACT_STATES", 0):
        assert passes.search() == 0
    return passes


def covered(passes):
    """Return the keys of the stored states, with each subset of idle messages, and mirrored."""
    numbering, tables = passes.tracer.numbering, passes.trees.tables
    keys = set()
    for number in range(1, passes.stored + 1):
        row = tables[k.VISITS].row(number)
        state = numbering.state(tables[k.VECTORS].row(row[k.AT_VECTOR]), row[k.AT_MAIL])
        mail, idle = state.network, numbering.network(row[k.AT_IDLE])
        for size in range(len(idle) + 1):
            for some in combinations(idle, size):
                state.network = mail.union(some)
                keys.add(key_of(state))
                if k.SYMMETRY in passes.reductions:
                    keys.add(mirrored(key_of(state)))
    return keys


def mirrored(value):
    """Exchange the names f1 and f2, without the help of the search."""
    if isinstance(value, str):
        return {"f1": "f2", "f2": "f1"}.get(value, value)
    if hasattr(value, "items"):
        return type(value)({mirrored(key): mirrored(it) for key, it in value.items()})
    if isinstance(value, tuple | frozenset):
        return getattr(value, "_make", type(value))(map(mirrored, value))
    return value


@pytest.mark.long_except("restart", "today")
@pytest.mark.parametrize(
    ("protocol", "actions", "reductions"),
    [
        pytest.param("repaired", "restart lose", ALL, id="restart"),
        pytest.param("today", "roll lose", ALL - {k.SYMMETRY}, id="today"),
        pytest.param("repaired", "roll stop refresh", ALL, id="roll"),
        pytest.param("repaired", "fail_over refresh", ALL, id="failover"),
        pytest.param("repaired", "produce stop", ALL, id="writers"),
        pytest.param("documented", "split expire consume", ALL, id="split"),
    ],
)
def test_the_stored_states_stand_for_exactly_the_reachable_ones(protocol, actions, reductions):
    machine = Machine()
    names = ["produce", *actions.split()]
    budget = {name: names.count(name) for name in names}

    passes = reduced_passes(machine, budget, protocol)
    plain = walk(machine, machine.start(protocol), budget)

    assert passes.reductions == reductions
    assert covered(passes) == plain.reached.keys()
    assert passes.stored < len(plain.reached)


@pytest.mark.long_except("roll")
@pytest.mark.parametrize("actions", ["roll", "restart lose", "roll refresh stop"])
def test_the_stored_states_stand_for_the_reachable_ones_with_three_frontends(actions):
    machine, budget = Machine(), dict.fromkeys(["produce", *actions.split()], 1)

    passes = reduced_passes(machine, budget, "repaired", frontends=3)
    plain = walk(machine, machine.start("repaired", frontends=3), budget)

    assert passes.reductions == ALL
    assert covered(passes) == plain.reached.keys()


@pytest.mark.parametrize("frontend", ["f2", "f3"])
def test_a_mistake_of_one_frontend_among_three_is_found(tmp_path, frontend):
    sources = Sources()
    code = f"if state.step.frontend == {frontend!r}:\n    offset += 1"
    sources.begin_with("actions.acknowledge", code)

    with sources.imported(tmp_path) as machine:
        found = compared(machine, {"produce": 1}, frontends=3)

    assert (found.broken, found.fallbacks) == ({"acknowledged_is_durable"}, [])


def test_a_reduced_search_says_which_reductions_it_has_used():
    machine = Machine()

    report = reduced(machine, machine.model_of(REFRESH)).report

    assert (report.verdict, report.is_reduced) == ("holds", True)
    assert report.notes[0].startswith("with symmetry, absorption, dominance: ")


@pytest.mark.parametrize(
    ("function", "condition"),
    [
        ("actions.produce", "state.step.frontend == 'f1'"),
        ("actions.install", "state.acknowledged and state.step.frontend == 'f1'"),
        ("actions.install", "state.acknowledged and state.step.frontend == 'f2'"),
        ("actions._recover", "state.front != state.frontends['f1']"),
    ],
    ids=["at once", "late", "late, for f2", "in a helper"],
)
def test_symmetry_turns_off_if_an_edit_treats_one_frontend_apart(tmp_path, function, condition):
    sources = Sources()
    sources.add_member("is_marked: bool = False")
    sources.begin_with(function, f"if {condition}:\n    state.is_marked = True")

    with sources.imported(tmp_path) as machine:
        found = compared(machine, REFRESH)

    assert (found.report.verdict, found.fallbacks) == ("holds", [])
    assert found.report.notes == ("without symmetry, since the frontends are not alike",)


@pytest.mark.parametrize("frontend", ["f1", "f2"])
@pytest.mark.parametrize("listed", ["ALWAYS", "AT_REST"])
def test_an_invariant_about_one_frontend_fails_in_either_mirror_image(tmp_path, frontend, listed):
    sources = Sources()
    body = f"return all(ack.frontend != {frontend!r} for ack in state.acknowledged)"
    sources.add_invariant("one_is_silent", body, listed)

    with sources.imported(tmp_path) as machine:
        found = compared(machine, {"produce": 1})

    assert (found.broken, found.fallbacks) == ({"one_is_silent"}, [])


@pytest.mark.parametrize(
    ("function", "code"),
    [
        ("actions.install", "state.is_marked = len(state.network) > 1"),
        ("actions._recover", "state.is_marked = bool(state.network)"),
        ("actions.install", "require(not state.holders)"),
        ("invariants.offsets_are_unique", "assert len(state.network) < 9"),
    ],
    ids=["action", "helper", "guard", "invariant"],
)
def test_absorption_turns_off_if_code_reads_the_network_or_blocks_a_message(
    tmp_path, function, code
):
    sources = Sources()
    sources.add_member("is_marked: bool = False")
    sources.begin_with(function, code)

    with sources.imported(tmp_path) as machine:
        passes = reduced_passes(machine, REFRESH, "documented")
        plain = walk(machine, machine.start("documented"), REFRESH)
        notes = reduced(machine, machine.model_of(REFRESH)).report.notes

    assert passes.reductions == ALL - {k.ABSORPTION}
    assert covered(passes) == plain.reached.keys()
    assert notes[-1].startswith("without absorption")


def test_a_budget_that_cannot_be_used_up_is_reported_also_with_reductions():
    machine = Machine()
    model = machine.model_of({"produce": 1, "stop": 2})

    exact, smaller = searched(model).report, reduced(machine, model).report

    for report in (exact, smaller):
        missed = [goal.name for goal in report.goals if not goal.reached]
        assert missed == ["use up the budget stop=2"]
    assert smaller.verdict == exact.verdict
