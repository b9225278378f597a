"""Runs in other formats: every state in the Informal Trace Format, every call as a recording.

A *case* is a run stored as TOML. Cases such as F6 are known counterexamples (*known
counterexamples*), and those such as D09 show a seeded defect. In a step, `f1.1` is a batch of the
frontend f1, and `f1/s0` its fence of the segment s0. `mismatch_at` is the step at which the
exported calls depart from the case.
"""

import json
from pathlib import Path
from typing import Any

import pytest

from malachi_model.checker.check import selected_scopes
from malachi_model.checker.commands.main import run
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.cases.call_cases import run_call_case
from malachi_model.checker.model.cases.case_files import case_to_toml, load_case, parse
from malachi_model.checker.model.cases.case_types import Heading, ScopeCase
from malachi_model.checker.model.cases.counterexample_calls import transcript_of
from malachi_model.checker.model.cases.exporting import export_case, export_trace
from malachi_model.checker.model.cases.replaying import replay_paths
from malachi_model.checker.model.cases.scope_cases import run_scope_case
from malachi_model.checker.model.cases.scope_runs import CaseModel
from malachi_model.checker.model.cases.state_traces import (
    ExportedRun,
    encode_value,
    itf_text,
    trace_in_itf,
)
from malachi_model.checker.model.malachi.counterexamples.catalogue import counterexample_named
from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.search.explore import search
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.archive.mechanisms.variables import CommandResult
from malachi_model.spec.replies import Ok
from tests.support.outputs.schemas import validator
from tests.support.searches.toy_models import relay

DATA = Path(__file__).parents[2] / "data" / "cases"
STORED = sorted(DATA.rglob("*.toml"))
SMALL = [path for path in STORED if path.stem in {"D09", "F6", "other-offset-is-adopted"}]


def name_of(path: Path) -> str:
    """The pytest id of a case file."""
    return f"{path.parent.name}/{path.stem}"


def trace_of(exported: ExportedRun) -> dict[str, Any]:
    """The exported states, parsed and validated against the Informal Trace Format."""
    trace = json.loads(exported.states)
    validator("itf").validate(trace)
    assert isinstance(trace, dict)
    return trace


def calls_of(exported: ExportedRun) -> list[dict[str, Any]]:
    """The lines of the recording, but for the footer."""
    *lines, footer = map(json.loads, (exported.calls or "").splitlines())
    assert footer == {"footer": {"calls": len(lines) - 1}}
    return lines


@pytest.mark.parametrize("path", SMALL, ids=name_of)
def test_every_state_of_a_case_is_a_state_of_the_trace_format(path: Path) -> None:
    case = load_case(path)

    trace = trace_of(export_case(case))

    assert [state["#meta"]["index"] for state in trace["states"]] == [*range(len(case.steps) + 1)]
    for state in trace["states"]:
        assert list(state) == ["#meta", *trace["vars"]]


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize("path", STORED, ids=name_of)
def test_a_replay_agrees_with_every_call_of_a_case(path: Path, tmp_path: Path) -> None:
    exported = export_case(load_case(path))
    assert exported.calls is not None
    (tmp_path / "calls.jsonl").write_text(exported.calls, "utf-8")

    result = replay_paths(tmp_path / "calls.jsonl")

    assert (result.verdict, result.agree) == ("agrees", len(calls_of(exported)) - 1)


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize("path", STORED, ids=name_of)
def test_exported_calls_diverge_from_their_case_only_at_a_seeded_defect(path: Path) -> None:
    # The calls are made on the correct reference. These three defects change what such a call does.
    case = load_case(path)
    changes_a_call = isinstance(case, ScopeCase) and path.stem in {"D09", "D25", "D41"}

    mismatch_at = export_case(case).mismatch_at

    assert mismatch_at == (case.breaks.step if changes_a_call and case.breaks else None)


def test_the_exported_calls_of_a_counterexample_reproduce_its_refused_registration() -> None:
    """[RNG-43] In F6, the control plane refuses a segment, but the frontend goes on to use it.

    So exactly one request is refused without its call failing in the same way.
    """
    calls = calls_of(export_case(load_case(DATA / "findings" / "F6.toml")))

    assert calls[0]["options"] == {"mode": "raft"}
    refused = [
        effect
        for call in calls[1:]
        for effect in call["effects"]
        if effect["reply"] != "ok" and call["reply"] != effect["reply"]
    ]
    assert [effect["request"][0] for effect in refused] == ["register_segment"]


def test_exported_keys_hash_to_the_same_ranges_as_in_the_model() -> None:
    """[PRD-3] A scope uses small numbers as keys, but a real broker hashes its keys.

    In F11, the only batch goes to range 3, so the exported key must hash to it. `[0][0][0]` is the
    range of the reply's first placement.
    """
    exported = export_case(load_case(DATA / "findings" / "F11.toml"))

    (planned,) = [call for call in calls_of(exported) if call.get("call") == "produce_plan"]
    assert planned["reply"]["ok"][0][0][0] == ["t", 3]
    assert exported.mismatch_at is None


def test_a_read_of_the_control_plane_is_remembered_until_it_is_installed() -> None:
    """[RFR-4] In F3, f2 reads the metadata, records a seal, and only then installs the read.

    The export takes a snapshot at the read, and the later refresh names it.
    """
    calls = calls_of(export_case(load_case(DATA / "findings" / "F3.toml")))[1:]

    names = [call["call"] for call in calls]
    at = names.index("refresh")
    assert calls[at]["args"] == {"snapshot": "read 1"}
    assert "record_fence" in names[names.index("snapshot") : at]


def test_an_exported_fence_timeout_advances_the_clock_of_its_frontend() -> None:
    """[ROL-17] A lost fence is sent again after its timeout: once at time 0, and once at time 1."""
    text = """
        format = "malachi-case/1"
        name = "a fence that is lost is sent again"
        world = {scope = "faults"}
        steps = [
            {step = "f1.1 opens a segment"},
            {step = "f1 fences s0"},
            {step = "f1/s0 is lost"},
            {step = "f1/s0 is late"},
            {step = "f1 fences s0", outcome = "f1 sends the fence of s0 again"},
        ]
    """

    exported = export_case(parse(text))

    sent = [call for call in calls_of(exported)[1:] if call["call"] == "fences_to_send"]
    assert [(call["args"]["now"], len(call["reply"])) for call in sent] == [(0, 1), (1, 1)]
    assert exported.mismatch_at is None


@pytest.mark.parametrize(
    ("outcome", "fault"),
    [("lost", {"error": "lost"}), ("unanswered", {"error": "unanswered", "applied": True})],
)
def test_a_command_that_nobody_answers_is_scripted(outcome: str, fault: dict[str, object]) -> None:
    """[ROL-5] The seal or its answer is lost, and the exported call asks for the same fault."""
    text = f"""
        format = "malachi-case/1"
        name = "a seal that nobody hears"
        world = {{scope = "faults"}}
        steps = [
            {{step = "f1.1 opens a segment"}},
            {{step = "f1 fences s0"}},
            {{step = "f1/s0 closes"}},
            {{step = "f1/s0 is unheard", outcome = "f1 seals s0, and the command is {outcome}"}},
        ]
    """

    exported = export_case(parse(text))

    last = calls_of(exported)[-1]
    assert last["args"]["fault"] == {"command": {**fault, "at": 0}}
    assert exported.mismatch_at is None


def test_a_scope_without_frontends_has_states_and_no_calls(golden) -> None:
    """`relay` is a toy model in which a letter is lost and resent for ever, in a loop."""
    trace = search(relay(losses=None)).trace
    assert trace is not None

    exported = export_trace(relay(losses=None), trace, "relay", "a letter")

    assert exported.calls is None
    golden("judge", exported.why_not)
    assert trace_of(exported)["loop"] == trace.loop


def test_a_call_with_two_scripted_answers_of_one_kind_cannot_be_exported(golden) -> None:
    """The stored case scripts one answer to an append, `{offset = 7}`. Here it gets two."""
    text = (DATA / "calls" / "other-offset-is-adopted.toml").read_text("utf-8")
    twice = "{offset = 7}", '["lost", "lost"]'

    exported = export_case(parse(text.replace(*twice).replace("offsets[t.0]", "offsets")))

    assert exported.calls is None
    golden("judge", exported.why_not)


@pytest.mark.parametrize(
    ("value", "written"),
    [
        (True, True),
        (2**70, {"#bigint": str(2**70)}),
        (-1, {"#bigint": "-1"}),
        (None, {"tag": "None", "value": {"#tup": []}}),
        (b"a", {"tag": "Text", "value": "a"}),
        (b"\xff", {"tag": "Bytes", "value": "ff"}),
        (("a", 1), ["a", {"#bigint": "1"}]),
        (frozenset({"b", "a"}), {"#set": ["a", "b"]}),
        ({"b": 1, "a": 2}, {"#map": [["a", {"#bigint": "2"}], ["b", {"#bigint": "1"}]]}),
        (0.25, {"#unserializable": "0.25"}),
        (len, {"#unserializable": "len"}),
    ],
    ids=lambda value: type(value).__name__,
)
def test_each_kind_of_value_has_an_encoding_in_the_trace_format(
    value: object, written: object
) -> None:
    trace = json.loads(itf_text(trace_in_itf([{"x": value}], [], "a test", "one value")))

    validator("itf").validate(trace)
    assert encode_value(value) == written
    assert trace["states"][0]["x"] == written


def test_the_result_of_a_command_keeps_its_released_tag() -> None:
    assert encode_value(CommandResult((), Ok())) == {
        "tag": "Told",
        "value": {"heard": [], "reply": {"tag": "Ok", "value": {}}},
    }


def test_a_counterexample_is_saved_as_a_case_a_state_trace_and_a_recording(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    code = run(["findings", "F6", "--out", str(tmp_path)])

    assert code == Exit.OK
    assert sorted(path.name for path in tmp_path.iterdir()) == [
        "F6.itf.json",
        "F6.jsonl",
        "F6.toml",
    ]
    assert (tmp_path / "F6.toml").read_text() == (DATA / "findings" / "F6.toml").read_text()
    assert not capsys.readouterr().err


@pytest.mark.slow
def test_a_run_of_a_script_is_kept_as_a_recording_and_as_a_case_of_calls(tmp_path: Path) -> None:
    assert run(["simulate", "client-healing", "--seed", "1", "--out", str(tmp_path)]) == Exit.OK
    (calls,), (recording,) = tmp_path.glob("*.calls.toml"), tmp_path.glob("*.jsonl")

    assert replay_paths(recording).verdict == "agrees"
    assert "replica = " in calls.read_text("utf-8")
    assert run(["judge", str(calls)]) == Exit.OK


def saved_calls(scope: str, folder: Path) -> Path:
    """Play a scope once with `--out`, and return the case that lists its calls."""
    assert run(["simulate", scope, "--runs", "1", "--out", str(folder)]) == Exit.OK
    (calls,) = folder.glob("*.calls.toml")
    return calls


@pytest.mark.parametrize(
    "steps",
    ["1: f1 deletes t at once", "1: f1 produces a0 and waits, but the batch is lost"],
    ids=["nothing is left", "the only write fails"],
)
def test_saved_calls_play_again_although_no_write_succeeds(steps: str, tmp_path: Path) -> None:
    calls = saved_calls(f"run:steps={steps}", tmp_path)

    result = run_call_case(load_case(calls))

    assert result.outcome.succeeded == 0
    assert "only the first" not in result.case.heading.name
    assert run(["judge", str(tmp_path)]) == Exit.OK


def test_saved_calls_say_that_they_end_before_the_run_does(tmp_path: Path) -> None:
    """A case of calls has the documented rules, under which a produce leads to another state."""
    calls = saved_calls("run:callers=today,steps=1: f1 produces a0 at once; 2: f1 rolls", tmp_path)

    assert load_case(calls).heading.name.endswith("(only the first 1 of its 5 steps)")


@pytest.mark.slow
def test_the_calls_of_a_scripted_counterexample_are_a_scenario_for_a_broker(tmp_path: Path) -> None:
    model = counterexample_named("F66").build()
    case = transcript_of(model, search(model).trace, "F66").as_case(Heading("F66"))
    (tmp_path / "F66.toml").write_text(case_to_toml(case), "utf-8")

    scenario = ["conform", "run", "--scenarios", str(tmp_path / "F66.toml")]
    assert run([*scenario, "--reference"]) == Exit.OK


@pytest.mark.parametrize(
    ("command", "kept"),
    [
        (["check", "toy", "--all-shortest", "2"], ["toy-1.toml", "toy-2.toml"]),
        (["check", "toy"], ["toy.toml"]),
        (["simulate", "toy", "--seed", "7"], ["toy.toml"]),
    ],
    ids=["all shortest", "check", "simulate"],
)
def test_a_search_saves_its_counterexample_as_a_case_and_a_trace(
    command: list[str],
    kept: list[str],
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    golden,
) -> None:
    """The scope "toy" is a small model of fencing with a defect, so each
    command finds a violation.
    """
    model = fencecore(2, 2, 2, has_defect=True)
    scope = Scope("toy", "a toy", lambda: model)
    monkeypatch.setattr(selected_scopes, "scope_named", lambda *_: scope)

    code = run([*command, "--out", str(tmp_path)])

    assert code == Exit.BROKEN
    assert sorted(path.name for path in tmp_path.glob("*.toml")) == kept
    assert len(list(tmp_path.glob("*.itf.json"))) == len(kept)
    golden(command, capsys.readouterr().err)
    for name in kept:
        case = load_case(tmp_path / name)
        assert isinstance(case, ScopeCase)
        assert run_scope_case(case, CaseModel(model, dict)).verdict == "as expected"


def test_a_case_that_is_run_can_be_kept_in_other_formats_too(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """`judge --out` writes the case as a recording, and replay agrees with all its 13 calls."""
    path = DATA / "calls" / "refusal-seats-the-frontend.toml"

    assert run(["judge", str(path), "--out", str(tmp_path)]) == Exit.OK

    assert run(["judge", str(tmp_path)]) == Exit.OK
    assert "13 agree" in capsys.readouterr().out


def test_a_case_of_an_open_search_with_the_older_names_of_records_still_runs() -> None:
    case = DATA.parent / "old_record_names.toml"

    assert "f1 produces b0" in case.read_text("utf-8")
    assert run(["judge", str(case)]) == Exit.OK


@pytest.mark.slow
def test_the_verdict_on_a_saved_run_of_todays_protocol_names_that_protocol(tmp_path, capsys):
    run(["check", "client-horizon-wait:callers=today", "--jobs", "1", "--out", str(tmp_path)])
    capsys.readouterr()

    assert run(["judge", str(tmp_path / "client-horizon-wait-callers-today.toml")]) == Exit.OK
    assert "(today's protocol, Malachi v0.30.0;" in capsys.readouterr().out
