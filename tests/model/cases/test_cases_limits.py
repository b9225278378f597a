"""Long cases, deep files, and what a run says about how it ends.

`told(*steps)` runs a case with one topic. `produce(value, key)`, `plan`, `consume` and `call` write
one step in TOML each, and `rolled()` the three that find, fence and seal the active segment.
"""

import json

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.playing import configuration
from malachi_model.checker.model.cases.case_files import case_to_toml
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.inputs import UnreadableError, parse_toml
from tests.model.cases.test_cases_invariants import (
    SEGMENT,
    call,
    consume,
    plan,
    produce,
    rolled,
    told,
)
from tests.support.harness.work_counts import lines_run
from tests.support.outputs.schemas import validator

ROUNDS = {
    "different values": lambda n: [produce(f"v{n}", f"k{n}")],
    "one value": lambda _: [produce("v")],
    "messages": lambda n: [plan("v", f"p{n}"), f'deliver = "p{n}"', f'hear = "p{n}"'],
    "a consumer": lambda n: [produce(f"v{n}"), consume(f"[0, {n}]")],
    "expectations": lambda n: [produce("v", more=f'state = {{"offsets[t.0]" = {n + 1}}}')],
    "no answers": lambda _: [produce("v"), produce("v", more='answers.replicate = "unanswered"')],
}


def run_as_expected(steps):
    assert told(*steps).verdict == "as expected"


@pytest.mark.slow
@pytest.mark.long_except(every=3)
@pytest.mark.parametrize("kind", ROUNDS)
def test_the_work_for_a_step_does_not_grow_with_the_records_before_it(kind):
    """Work is counted in executed lines. Rounds 46 to 85 may cost only 1% more than 6 to 45."""

    def work(rounds):
        return lines_run(run_as_expected, [step for n in range(rounds) for step in ROUNDS[kind](n)])

    work(1)  # fills the caches
    short, middle, long = map(work, (5, 45, 85))

    assert long - middle < 1.01 * (middle - short)


def test_the_story_of_a_step_names_the_position_of_each_new_key():
    """The third produce has the key "third". Its changes show that entry, and not all the keys."""
    assert told(produce("v"), produce("v"), produce("v", "third")).taken[-1].changes[-2:] == (
        "store[t/r0/s0].end: 2 -> 3",
        "store[t/r0/s0].keys[2]: nothing -> third",
    )


@pytest.mark.parametrize("mode", ["raft", "authoritative", "memory"])
def test_a_range_that_refuses_every_write_at_the_end_is_reported(mode, tmp_path, capsys, golden):
    """The segment is fenced after the first write and never sealed, so the next two fail.

    That violates no invariant, so the case passes, but the report adds notes.
    """
    fence = call("store_fence", f"segment = {SEGMENT}")
    path = tmp_path / "case.toml"
    path.write_text(
        case_to_toml(told(produce("v"), fence, produce("w"), produce("x"), mode=mode).case)
    )

    assert run(["judge", str(path)]) == Exit.OK
    said = capsys.readouterr().out
    golden("judge", said)
    assert "1 of 3 writes succeeded" in said
    run(["judge", "--format", "json", str(path)])
    report = json.loads(capsys.readouterr().out)
    validator("run").validate(report)
    assert len(report["files"][0]["notes"]) == 2


def test_a_range_that_writes_again_gets_no_note():
    """A case gets a note if it ends with a refused write, or with a fence that has no seal."""
    refused = produce("w", more='answers.replicate = {error = "no_quorum"}')

    assert told(produce("v"), refused, *rolled(), produce("x")).outcome.notes == ()
    assert len(told(produce("v"), refused).outcome.notes) == 1
    assert len(told(produce("v"), *rolled()[:2]).outcome.notes) == 1


@pytest.mark.parametrize("depth", [70, 990, 5_000])
@pytest.mark.parametrize(
    "nested",
    [
        lambda n: "a." * n + "a = 1",
        lambda n: f"[{'a.' * n}a]",
        lambda n: f"[[{'a.' * n}a]]",
        lambda n: f"a = {'[' * n}{']' * n}",
        lambda n: f"a = {'{a.a = ' * n}1{'}' * n}",
    ],
)
def test_toml_that_is_nested_too_deep_is_refused_however_it_is_written(nested, depth, golden):
    assert parse_toml(nested(20))
    with golden.raises("judge", UnreadableError):
        parse_toml(nested(depth))


@pytest.mark.parametrize("key", configuration.EXAMPLES)
def test_one_string_in_a_configuration_is_a_list_of_one(key, tmp_path):
    path = tmp_path / "settings.toml"
    needed = 'fixed = ["stale-head"]\n' * (key == "outside")
    path.write_text(f'{needed}{key} = "stale-head"')
    from_a_string = configuration.read_configuration(path)
    path.write_text(f'{needed}{key} = ["stale-head"]')

    # A declared fix is equal only to itself.
    assert repr(from_a_string) == repr(configuration.read_configuration(path))
