"""TLC, given the machine in TLA+, finds what our search finds."""

import shutil
import sys

import pytest

from bench.peers import machine, tlc
from bench.peers.measuring import FailedError, run

needs_java = pytest.mark.skipif(not shutil.which("java"), reason="no Java: see .ci/tools")
OUTPUT = """Model checking completed. No error has been found.
119,515 states generated, 23,867 distinct states found, {left} states left on queue.
The depth of the complete state graph search is 27.
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("tlc")


@pytest.mark.slow
@pytest.mark.long
@needs_java
@pytest.mark.parametrize("budget", machine.BUDGETS)
def test_tlc_finds_the_same(folder, budget):
    assert machine.compare(budget, folder), machine.outdated_note()


@pytest.mark.slow
@pytest.mark.long
@needs_java
def test_tlc_with_symmetry_counts_the_states_that_we_store(folder):
    assert machine.compare(machine.BUDGETS[0], folder, is_race=True), machine.outdated_note()


@pytest.mark.slow
@pytest.mark.long
@needs_java
def test_a_specification_of_another_protocol_is_different(folder, monkeypatch, capsys):
    monkeypatch.setitem(machine.IS_REPAIRED, "machine", "TRUE")

    assert not machine.compare("machine:produce=1,roll=1", folder)
    assert "DIFFERENT" in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.long
def test_the_rules_are_those_for_which_the_specification_was_written():
    assert not (note := machine.outdated_note()), note


def test_only_a_change_of_code_outdates_the_specification(monkeypatch, tmp_path):
    (file := tmp_path / "reference/store.py").parent.mkdir()
    monkeypatch.setattr(machine, "ROOT", tmp_path)
    monkeypatch.setattr(machine, "RULES", ("store",))

    def note_for(text):
        file.write_text(text)
        return machine.outdated_note()

    found = note_for("def end(log):\n    return 1\n").removesuffix(".").split()[-1]
    monkeypatch.setattr(machine, "RULES_HASH", found)

    assert note_for('def end(log):\n    """Where it ends."""\n    return 1  # always\n') == ""
    assert "rules have changed" in note_for("def end(log):\n    return 2\n")


@pytest.mark.parametrize(
    "budget", ["machine", "race:produce=1", "machine:roll=any", "machine:produce=1,replicas=1"]
)
def test_a_budget_that_the_specification_lacks_is_refused(budget):
    with pytest.raises(ValueError, match=r"Machine\.tla lacks"):
        machine.tlc_files(budget)


def test_the_counts_of_tlc_leave_the_initial_state_out_of_transitions_and_depth():
    assert tlc.counts(OUTPUT.format(left=0)) == (23_867, 119_514, 26)


def test_a_search_of_tlc_that_left_states_is_refused():
    with pytest.raises(FailedError):
        tlc.counts(OUTPUT.format(left=7))


def test_a_run_that_fails_says_what_it_printed(tmp_path):
    with pytest.raises(FailedError, match="out of luck"):
        run((sys.executable, "-c", "raise SystemExit('out of luck')"), tmp_path)
