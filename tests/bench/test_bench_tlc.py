"""TLC, given the machine in TLA+, finds what our search finds."""

import shutil

import pytest

from bench.peers import machine
from bench.peers.workshop import Workshop

needs_java = pytest.mark.skipif(not shutil.which("java"), reason="no Java: see .ci/tools")


@pytest.fixture(scope="module")
def workshop(tmp_path_factory):
    return Workshop(tmp_path_factory.mktemp("tlc"), may_install=False)


@pytest.mark.slow
@pytest.mark.long
@needs_java
@pytest.mark.parametrize("budget", machine.BUDGETS)
def test_tlc_finds_the_same(workshop, budget):
    assert machine.compare(budget, workshop), machine.outdated_note()


@pytest.mark.slow
@pytest.mark.long
@needs_java
def test_tlc_with_symmetry_counts_the_states_that_we_store(workshop):
    assert machine.compare(machine.BUDGETS[0], workshop, is_race=True), machine.outdated_note()


@pytest.mark.slow
@pytest.mark.long
@needs_java
def test_a_specification_of_another_protocol_is_different(workshop, monkeypatch, capsys):
    monkeypatch.setitem(machine.IS_REPAIRED, "machine", "TRUE")

    assert not machine.compare("machine:produce=1,roll=1", workshop)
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
