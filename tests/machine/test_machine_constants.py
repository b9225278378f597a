"""The machine with other numbers of frontends, brokers and replicas."""

import pytest

from malachi_model import check
from malachi_model.checker.commands.main import run
from malachi_model.checker.machine.scopes.machine_scopes import parse_machine, start_of
from malachi_model.checker.rules.rules import RAFT
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine.state import initial
from malachi_model.spec.clauses import page
from tests.support.machine.comparing import compared
from tests.support.machine.sources import Machine


@pytest.mark.parametrize("replicas", range(1, 6))
def test_a_record_is_acknowledged_as_soon_as_a_majority_has_it(replicas):
    state = initial(RAFT, replicas=replicas)
    for action in (actions.produce, actions.append, *[actions.replicate] * (replicas // 2)):
        assert not any(actions.outcomes(state, actions.acknowledge, "f1"))
        state = next(actions.outcomes(state, action, "f1"))

    assert any(actions.outcomes(state, actions.acknowledge, "f1"))
    assert check(f"machine:produce=1,replicas={replicas}").verdict == "holds"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("protocol", "action", "constants"),
    [
        ("documented", "roll", {"frontends": 1, "brokers": 1, "replicas": 1}),
        ("documented", "restart", {"frontends": 3, "replicas": 1}),
        ("today", "roll", {"frontends": 3, "replicas": 2}),
    ],
)
def test_the_search_finds_what_a_plain_walk_finds(protocol, action, constants):
    found = compared(Machine(), {"produce": 1, action: 1}, protocol, **constants)

    assert (found.report.verdict, found.fallbacks) == ("holds", [])


@pytest.mark.parametrize(("replicas", "stops"), [(1, 1), (2, 1), (3, 1), (4, 1), (5, 2)])
def test_a_second_broker_stops_only_if_a_majority_is_left(replicas, stops):
    state = initial(RAFT, brokers=6, replicas=replicas)
    for broker in state.live:
        state = invariants.run(state, ("f1",), actions.stop, broker)

    assert len(state.live) == 6 - stops


@pytest.mark.parametrize("constants", [{"frontends": 0}, {"replicas": 0}, {"brokers": 2}])
def test_an_impossible_cluster_is_refused(constants):
    with pytest.raises(ValueError, match="a machine needs"):
        initial(RAFT, **constants)


@pytest.mark.slow
def test_a_counterexample_with_other_constants_names_its_bug_and_plays_again(tmp_path, capsys):
    name = "machine:produce=2,roll=1,frontends=3,replicas=1"

    assert run(["check", name, "--jobs", "1", "--out", str(tmp_path)]) == 1
    assert "refused-command" in capsys.readouterr().out
    assert run(["judge", *map(str, tmp_path.glob("*.toml"))]) == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("budget", "invariant"),
    [
        ("produce=1,stop=1,replicas=1", "produce_succeeds"),
        ("produce=2,roll=1,stop=1,lose=1,replicas=2", "new_record_is_read"),
        ("produce=1,stop=1,notice=1,brokers=2,replicas=2", "produce_succeeds"),
    ],
)
def test_the_repairs_have_the_limits_that_the_chapter_states(budget, invariant):
    assert f"`machine-repaired:{budget}`" in page("machine")
    assert check(f"machine-repaired:{budget}").invariant == invariant


@pytest.mark.parametrize("callers", ["documented", "today"])
def test_a_run_can_begin_after_some_produces(callers):
    start = start_of(parse_machine(f"machine:produce=1,written=2,callers={callers}"))

    assert sorted(ack.offset for ack in start.acknowledged) == [0, 1]
    assert not start.network


@pytest.mark.parametrize("rest", [["--data", "symbolic"], []], ids=["symbolic", "refused produce"])
def test_written_records_are_never_left_out_in_silence(rest, capsys):
    name = "machine:produce=1,written=1" + ",racks=5" * (not rest)

    assert run(["check", name, *rest]) == Exit.USAGE
    assert "written" in capsys.readouterr().err.replace(name, "")
