"""Case files of the target protocol.

`EXAMPLE` is the case in the manual. In its eight steps, the client p1 produces one record through
the frontend f1 to the only broker b1, and expects it to be stored at offset 0.
"""

import json
import re
import tomllib
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.cases.call_cases import run_case
from malachi_model.checker.model.cases.case_files import case_to_toml, parse
from malachi_model.checker.model.cases.case_types import Heading
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.target.model.random.random_runs import play_seed
from malachi_model.extensions.target.model.target_cases import case_of_run, script_of
from tests.support.outputs.schemas import validator

PAGE = Path(__file__).parents[4] / "extensions/target/docs/target-json.md"
EXAMPLE = re.search(r"```toml\n(.*?)```", PAGE.read_text("utf-8"), re.DOTALL)[1]


@pytest.fixture
def played(tmp_path, capsys):
    """Run the manual's example with one piece of text replaced; return the code and the output."""

    def play(old="", new="", *options):
        assert old in EXAMPLE
        (tmp_path / "case.toml").write_text(EXAMPLE.replace(old, new, 1), "utf-8")
        code = run(["judge", str(tmp_path / "case.toml"), *options])
        said = capsys.readouterr()
        return code, said.out + said.err

    return play


def test_the_example_of_the_manual_is_as_expected(played):
    code, said = played("", "", "--story")

    assert code == Exit.OK
    assert "7. f1 -> b1: Append p1.1 to t/r0/s0\n     b1 changes its copies" in said


def test_the_example_and_its_report_fit_their_schemas(played):
    validator("case").validate(tomllib.loads(EXAMPLE))
    validator("run").validate(json.loads(played("", "", "--format", "json")[1]))


def test_repairs_are_refused_in_one_line(played):
    code, said = played("", "", "--repaired")

    assert (code, said.count("\n")) == (Exit.USAGE, 1)
    assert "is a case of the target protocol, which has no repairs: leave out" in said


def test_another_answer_than_the_expected_one_fails(played):
    code, said = played("first = 0, last = 0", "first = 1, last = 1")

    assert code == Exit.BROKEN
    assert "reply is stored at offset 0 of t/r0, not stored at offset 1 of t/r0" in said


def test_a_case_in_which_nothing_succeeds_or_is_expected_is_undecided():
    """The example's steps are replaced by one tick of the coordinator c1, which checks nothing."""
    idle = EXAMPLE.partition("[[steps]]")[0] + '[[steps]]\ntype = "Fire"\nnode = "c1"\n'

    assert run_case(parse(idle)).verdict == "undecided"


LAST = 'type = "Deliver"\nid = "b1 -> f1: Stored #1"'
PRODUCE = '"Produce", topic = "t", records = [{key = "k", value = "a"}]'


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ("Append #1", "Append #2", "step 7: f1 -> b1: Append #2 is not in flight (in flight: f1"),
        ("Append #1", "Append", 'step 7: step.id is "f1 -> b1: Append", not an id such as'),
        ('"Produce"', '"Produse"', "did you mean Produce?"),  # codespell:ignore
        ("replicas = 1", "replicas = 2", "target.settings: replicas is 2, and must be from 1"),
        ("replicas = 1", "replica = 1", "did you mean replicas?"),
        ("replicas = 1", "replicas = 1\nfirst_ring = []", "first_ring must name one or more"),
        ('broker = "b1"', 'broker = "f1"', "f1 is the name of another node"),
        ('{name = "t"}', '{name = "t", bits = 99}', "invalid_keyspace_bits"),
        ('client = "p1"', 'client = "b1"', "b1 is a node"),
        ('frontend = "f1"', 'frontend = "b1"', "there is no frontend 'b1'"),
        (LAST, 'type = "Fire"\nnode = "x"', "step 8: there is no node 'x'"),
        (LAST, 'type = "LoseDisk"\nbroker = "f1"', "there is no broker 'f1'"),
        (LAST, 'type = "Serve"\nseed = 0\nnames = []', "names must have a topic"),
        (PRODUCE, '"AddBroker", disk = {broker = "b2", id = 0}', "in target.newcomers"),
        (PRODUCE, '"AddBroker", disk = {broker = "f1", id = 0}', "no store is called 'f1'"),
        ("[target]", '[target]\nnewcomers = [{broker = "b1", id = 1}]', "name of another node"),
        ("[target]", '[target]\nnewcomers = [{broker = "b2", id = -1}]', "must not be negative"),
        ("replicas = 1", "replicas = 1\ngrace = 1_000_001", "grace must be at most 1,000,000"),
        ("[target]", '[plane]\nmode = "raft"\n[target]', "neither a [plane] nor a [world]"),
    ],
)
def test_a_wrong_case_gets_one_line(played, old, new, said):
    code, printed = played(old, new)

    assert code == Exit.USAGE
    assert said in printed


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_a_random_run_is_saved_and_played_again_as_it_was(seed):
    """The saved case has the run's cluster and steps, and each step is described as before."""
    first = play_seed(seed)
    case = case_of_run(first, Heading("a run"))

    read = parse(case_to_toml(case))

    assert read == case
    assert script_of(read)[:2] == (first.player.network.layout, first.script)
    assert [each.said for each in run_case(read).taken] == [it["about"] for it in case.steps]
