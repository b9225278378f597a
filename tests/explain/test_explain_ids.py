"""`explain` takes every id that a command prints, in any letter case."""

import json
import subprocess
import sys
from typing import get_args

import pytest

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.bugs.protocol_bugs import PROTOCOL_BUGS
from malachi_model.checker.calls.calls import PROFILES
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.scenarios.scenarios import shipped_names
from malachi_model.checker.conform.frontend.stand_ins.defective import FAULTY_BROKERS
from malachi_model.checker.conform.transport.messages import LEVELS
from malachi_model.checker.explain import known_ids, meanings
from malachi_model.checker.explain.meanings import look_up
from malachi_model.checker.model.cases.deviations import known_deviations
from malachi_model.checker.model.cases.machine import CALLS
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.model.malachi.defects.defects import DEFECTS
from malachi_model.checker.model.malachi.guarantees.excuses import EXCUSES
from malachi_model.checker.model.malachi.random.whole_runs import OF_WHOLE_RUNS
from malachi_model.checker.model.scopes.defect_harms import HARMS
from malachi_model.checker.model.scopes.scopes import SCOPES
from malachi_model.checker.prove.contracts.names import invariant_names
from malachi_model.checker.prove.repaired.proof import PARTS
from malachi_model.checker.report.lookup.citations import spec_invariant_names
from malachi_model.checker.report.lookup.guarantees import WHILE_A_FAULT_LASTS
from malachi_model.checker.report.lookup.spec_lookup import properties
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.archive.assumptions.listed import ASSUMPTIONS
from malachi_model.extensions.observe.histories import anomalies
from malachi_model.extensions.observe.live.generations import Generation
from malachi_model.extensions.observe.logs.formats.log_format import KIND_OF
from malachi_model.extensions.observe.logs.results.log_report import INVARIANTS
from malachi_model.extensions.target.model.invariants.retired_invariants import RETIRED_INVARIANTS
from malachi_model.extensions.target.model.invariants.statements import (
    INVARIANTS as TARGET_INVARIANTS,
)
from malachi_model.extensions.tools.explorer.stepping.lessons import all_lessons
from malachi_model.reference.machine.actions import ACTIONS
from malachi_model.reference.machine.invariants import ALWAYS, AT_REST
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.target.messages import Message
from malachi_model.spec.clauses import CHAPTERS, clauses
from malachi_model.spec.freedoms import FREEDOMS
from tests.support.outputs.schemas import validator


def names(things):
    return [each.name for each in things]


def with_titles(things):
    """The name and the title of each item, in one list."""
    return [name for each in things for name in (each.name, each.title)]


IDS = {
    "clause|law": [each.id for each in clauses()],
    "property|law": properties(),
    "law": [
        *spec_invariant_names(),
        *invariant_names(),
        *HARMS,
        *(each.invariant for each in (*COUNTEREXAMPLES, *ASSUMPTIONS) if each.invariant),
        *(each.caught_by for each in DEFECTS),
    ],
    "invariant of the proof|law": [each.__name__ for each in PARTS],
    "defect": with_titles(DEFECTS),
    "finding": with_titles(COUNTEREXAMPLES),
    "hole": names(PROTOCOL_BUGS),
    "bug": names(each for each in BUGS.values() if not each.protocol_bug),
    "repair": REPAIRS,
    "remedy": [f"{each.name}-remedy" for each in COUNTEREXAMPLES if each.remedy],
    "assumption": with_titles(ASSUMPTIONS),
    "scope": [*names(SCOPES), *(each.scope for each in (*COUNTEREXAMPLES, *DEFECTS, *ASSUMPTIONS))],
    "chapter": CHAPTERS,
    "lesson": all_lessons(),
    "conformance scenario": [*shipped_names(), "walk-mixed-7", "local-race-3", "local-read-3-1"],
    "conformance profile": [*PROFILES, "defensive"],
    "conformance level": LEVELS,
    "defective broker|defect": with_titles(FAULTY_BROKERS),
    "freedom": names(FREEDOMS),
    "known deviation": names(known_deviations().kinds),
    "check of event logs": INVARIANTS,
    "event|call": KIND_OF,
    "anomaly in a client history": get_args(anomalies.Kind),
    "call": [*OPERATIONS, *CALLS],
    "function|call": [name for each in clauses() for name in each.functions],
    "control plane command": [name for each in clauses() for name in each.commands],
    "invariant of the machine": [each.__name__ for each in (*ALWAYS, *AT_REST)],
    "action of the machine": [*(each.__name__ for each in ACTIONS), "pause", "write"],
    "guarantee": WHILE_A_FAULT_LASTS,
    "invariant of whole runs": OF_WHOLE_RUNS,
    "invariant of the target": TARGET_INVARIANTS,
    "retired invariant": RETIRED_INVARIANTS,
    "message of the target": [each.__name__ for each in get_args(Message)],
    "mode": ["raft", "authoritative", "memory"],
    # A client program takes the place of the wire protocol, and is no generation of it.
    "protocol generation": [each for each in get_args(Generation) if each != "program"],
    "excuse": names(EXCUSES),
    "word": ["latch", "head", "control plane", "tally", "edge", "hole", "claim", "invariant"],
    "reply": [name for each in clauses() for name in each.replies],
}
"""Every id, taken from where the commands take it, under the kinds that it may be explained as."""


@pytest.mark.long_except(every=3)
@pytest.mark.slow
@pytest.mark.parametrize("kinds", IDS)
def test_every_id_resolves_in_any_letter_case(kinds):
    assert IDS[kinds]
    for name in dict.fromkeys(IDS[kinds]):
        found, entries = look_up(name.swapcase())

        meanings = {each.kind for each in (found, *entries) if each}
        assert meanings & {*kinds.split("|")}, name
        assert all(each.facts and each.name.lower() == name.lower() for each in entries), name


@pytest.mark.parametrize(
    ("typed", "meant"),
    [("d2", "D02"), ("F06", "F6"), ("rol-06", "ROL-6"), ("A01", "A1"), ("lesson-01", "lesson-1")],
)
def test_leading_zeros_do_not_matter(typed, meant):
    (found, entries), (expected, others) = look_up(typed), look_up(meant)

    assert (found, entries) == (expected, others)


def test_an_id_with_several_meanings_gets_all_in_every_format(capsys, monkeypatch):
    assert run(["explain", "read", "--format", "json"]) == Exit.OK
    report = json.loads(capsys.readouterr().out)

    validator("explain-id").validate(report)
    kinds = [each["kind"] for each in report["entries"]]
    assert {"scope", "call", "check of event logs"} <= {*kinds}
    for form, is_watched in (("markdown", False), ("text", False), ("text", True)):
        monkeypatch.setattr(meanings, "is_terminal", lambda found=is_watched: found)
        assert run(["explain", "read", "--format", form]) == Exit.OK
        said = capsys.readouterr().out
        assert all(f"read ({kind})" in said.lower() for kind in kinds)


def test_an_action_of_the_machine_has_its_parameters_and_the_state_its_variables():
    _, (action,) = look_up("acknowledge")
    (state,) = (it for it in look_up("State")[1] if it.kind == "class of the machine")

    assert dict(action.facts)["written as"] == "acknowledge(state, batch, offset)"
    assert "acknowledged" in dict(state.facts)["variables"].split(", ")
    assert "listed_records" in dict(state.facts)["methods"].split(", ")


def test_a_rule_with_several_invariants_or_none_is_explained_itself():
    # `look_up` returns an invariant, defect or known counterexample (or None), and the id's other
    # meanings.
    (_, (several,)), (_, (none,)) = look_up("plc-15"), look_up("[HEA-27]")

    invariants = dict(several.facts)["invariants"].split(", ")
    assert [look_up(each)[0].invariant.rule_id for each in invariants] == ["PLC-15"] * 2
    assert (none.kind, none.name) == ("clause", "HEA-27")


def test_a_rule_of_the_target_is_explained_with_its_code_and_its_invariants():
    _, (entry,) = look_up("TGT-18")

    assert any("closing.py" in text for label, text in entry.facts if label == "code")
    assert "a_sealed_segment_is_on_a_majority" in dict(entry.facts)["invariants"].split(", ")


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["expired-rang"], "expired-range"),
        (["lesson1"], "lesson-1"),
        (["record_sael"], "record_seal"),
        (["roll:colour=2"], "faults=N"),
        ([""], "spec"),
        (["roll", "--format", "mermaid"], "diagram"),
    ],
)
def test_what_cannot_be_explained_gets_one_line_that_helps(arguments, said, capsys):
    code = run(["explain", *arguments])

    out, err = capsys.readouterr()
    assert (code, out, err.count("\n")) == (Exit.USAGE, "", 1)
    assert said in err


@pytest.mark.slow
def test_no_meaning_in_a_further_catalogue_is_hidden_by_a_name_of_the_core():
    further = {name.lower() for each in known_ids.further_catalogues() for name in each.names()}

    shared = {name for name in further if known_ids.is_known_here(name)}

    assert shared <= known_ids.SHARED_NAMES


@pytest.mark.slow
def test_a_name_of_the_core_is_explained_without_the_further_catalogues():
    probe = (
        "import sys; from malachi_model.checker.commands.main import run;"
        "assert not any(run(['explain', it]) for it in ('record_seal/5', 'keep-edge', 'ISR'));"
        "print(*sys.modules, file=sys.stderr)"
    )

    done = subprocess.run([sys.executable, "-c", probe], capture_output=True, text=True, check=True)

    for folder in ("conform", "observe.logs", "model.target.invariants", "tools.explorer"):
        assert f"malachi_model.checker.{folder}" not in done.stderr.split()


def test_the_invariant_that_the_checker_adds_to_each_budget_is_explained(capsys):
    assert run(["explain", "recovery_comes_to_an_end"]) == Exit.OK
    assert "at rest" in capsys.readouterr().out
