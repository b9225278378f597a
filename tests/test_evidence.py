"""Exit code 0 needs positive evidence.

The tables have what each command answers when nothing happened, when nothing succeeded, and when a
part of its input is missing. Rows with 0 show that the same inputs pass once they show something.
"""

import shlex
from dataclasses import replace
from pathlib import Path

import pytest

from malachi_model.checker.cluster.recording import log_of
from malachi_model.checker.commands import findings, states
from malachi_model.checker.commands.main import run
from malachi_model.checker.commands.mutants import exit_of
from malachi_model.checker.conform.plugin import judging
from malachi_model.checker.judge.logs.events import KINDS
from malachi_model.checker.workshop.runs import Sites
from malachi_model.checker.world.scopes import scope_named
from tests.client_histories import consume, page, produce, whole
from tests.cluster_logs import numbered, run_of
from tests.conforming import SERVE
from tests.test_cases_judged import HEAD, call
from tests.test_cases_judged import produce as produce_step
from tests.test_conform_plugin import CONFIG, KNOWN, ONE, ROOT, WRONG, asked, configured
from tests.test_judge_input import correct, lines_of, text_of
from tests.test_mutants import KILLED, RAISES, RESULT, SURVIVES

pytest_plugins = ["pytester"]

RECORDING = min((Path(__file__).parent / "data" / "traces" / "scenarios").glob("*.jsonl"))
LONG = "x" * 100_000


def case(*steps, name="a story"):
    head = HEAD.format(mode="raft", brokers='["p"]', copies=1).replace("a story", name)
    return (head + "".join(f"\n[[steps]]\n{step}\n" for step in steps)).encode()


def refused_log():
    """A whole log of all kinds, whose produces all fail since their topic does not exist."""
    header, *events, _ = log_of(run_of(2, actions=0, frontends=1, faults=()))
    failing = {"event": "produce", "args": {"topic": "nowhere", "records": []}, "effects": []}
    opened = next(each for each in events if each["event"] == "open")
    failing |= {key: opened[key] for key in ("node", "incarnation")}
    failing |= {"time": 10**6, "reply": {"error": "no_such_topic"}}
    failing["before"] = {"topics": [{"name": "nowhere", "topic": None}], "journal": None}
    store = {"event": "fence", "node": "b1", "time": 10**6, "segment": [["t", 0], 0]}
    events = [opened, next(each for each in events if each["event"] == "command")]
    events = list(numbered([*events, failing, store | {"reply": {"ok": [0, 0]}}]))
    assert set(header["kinds"]) == set(KINDS)
    return text_of([header, *events, {"footer": {"events": len(events)}}])


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    header, *events = lines_of(correct())
    recorded = lines_of(RECORDING.read_bytes())[0] | {"implementation": "mine"}
    refused = produce_step("v", more='answers.replicate = {error = "no_quorum"}')
    read = [consume(2, final=True), page(2, 1, "1"), consume(3, 1, final=True), page(3, 1)]
    drop = {"event": "drop", "node": "b", "time": 1, "segment": [["t", 0], 0]}
    files = {
        "empty": b"",
        "good.log": correct(),
        "header.log": text_of([header]),
        "idle.log": text_of([header, {"footer": {"events": 0}}]),
        "cut.log": text_of([header, *events[:-1]]),
        "refused.log": refused_log(),
        "untested.log": text_of([header, drop, {"footer": {"events": 1}}]),
        "long.log": text_of([header, drop | {"node": LONG, "segment": None}]),
        "good.history": text_of(whole(produce(1, "1"), {"ok": 1}, *read)),
        "idle.history": text_of(whole()),
        "refused.history": text_of(whole(produce(1, "1"), {"fail": 1})),
        "good.jsonl": RECORDING.read_bytes(),
        "header.jsonl": text_of([recorded]),
        "cut.jsonl": text_of([recorded | {"footer": True}]),
        "idle.jsonl": text_of([recorded | {"footer": True}, {"footer": {"calls": 0}}]),
        "good.toml": case(produce_step("v")),
        "long.toml": case(call("create_topic", f'name = "{LONG}", bits = 1'), name=LONG),
        "header.toml": case().partition(b"[[steps]]")[0],
        "idle.toml": case().rpartition(b"[[steps]]")[0],
        "refused.toml": case(refused),
        "expected.toml": case(f'{refused}\nreply = {{error = "no_quorum"}}'),
    }
    found = tmp_path_factory.mktemp("evidence")
    (found / "folder").mkdir()
    for name, content in files.items():
        (found / name).write_bytes(content)
    return found


COMMANDS = [
    ("judge good.log", 0, "17 of 17 invariants judged whole"),
    ("judge", 2, "name a file"),
    ("judge empty", 2, "is empty"),
    ("judge folder", 2, "in this folder"),
    ("judge header.log", 5, "0 events"),
    ("judge idle.log", 5, "0 events"),
    ("judge cut.log", 3, "without a footer"),
    ("judge untested.log", 3, "0 of 17 invariants judged whole"),
    ("judge refused.log", 3, "nothing is acknowledged in 1 produce"),
    ("judge refused.log --require produce", 0, "1 produce, 0 acknowledged"),
    ("judge refused.log --require heal", 3, "No event puts these invariants to the test"),
    ("judge good.log empty", 2, "empty holds no event"),
    ("judge good.log header.log", 3, "without a footer"),
    ("judge good.log idle.log", 3, "idle.log holds no event"),
    ("judge --mapping otlp good.log", 2, "holds no event"),
    ("judge good.log --history good.history", 0, "no anomaly"),
    ("judge good.log --history empty", 2, "empty"),
    ("judge good.log --history idle.history", 3, "idle.history: no "),
    ("judge good.log --history refused.history", 3, "refused.history: no"),
    ("judge long.log", 2, "characters) ..."),
    ("run good.toml", 0, "1 case (3 steps, 0 expectations, 1 of 1 write succeeded)"),
    ("run empty", 2, "format is missing"),
    ("run header.toml", 2, "steps is missing"),
    ("run folder", 5, "0 cases"),
    ("run idle.toml", 3, "nothing was created"),
    ("run refused.toml", 3, "no write succeeded"),
    ("run expected.toml", 0, "1 expectation, 0 of 1 write succeeded"),
    ("run good.toml refused.toml", 3, "undecided: 2 cases"),
    ("run good.toml empty", 2, "unreadable: 1 file"),
    ("run good.toml folder", 5, "nothing to run"),
    ("run --story long.toml", 0, "characters) ..."),
    ("replay good.jsonl", 0, "1 file, 6 calls, 6 agree"),
    ("replay empty", 2, "the file is empty"),
    ("replay folder", 5, "nothing to replay"),
    ("replay header.jsonl", 5, "holds no call"),
    ("replay cut.jsonl", 2, "cut off"),
    ("replay good.jsonl empty", 2, "the file is empty"),
    ("replay good.jsonl folder", 5, "nothing to replay"),
    ("replay good.jsonl header.jsonl", 5, "header.jsonl: holds no call"),
    ("replay good.jsonl idle.jsonl", 5, "idle.jsonl: holds no call"),
    ("simulate roll --walks 2 --steps 3", 0, "2 walks, 6 steps"),
    ("simulate roll --walks 0", 2, "--walks"),
    ("simulate roll --steps 0", 2, "--steps"),
    ("simulate roll --max-seconds 0.000001", 4, "stopped by max_seconds"),
    ("compare folder folder", 2, "there is no version"),
    ("compare D02 --skip scopes --skip findings --skip scenarios", 5, "nothing is left"),
    ("compare D02 --scenario 'nothing-*'", 2, "there is no scenario"),
    ("compare D02 --max-states 1 --skip findings --skip scenarios", 4, "Not compared"),
    ("compare D02 --skip scopes --skip findings --scenario core-a-topic-needs-a-name", 3, "--skip"),
    ("defects D02", 0, "1 defect, 0 survivors"),
    ("defects ''", 2, "there is no defect"),
    ("defects --only a_refresh_never_takes_the_view_back", 5, "0 invariants"),
    ("defects --negated ''", 2, "there is no invariant"),
    ("findings F14", 0, "1 finding, 0 gone"),
    ("findings ''", 2, "there is no finding"),
    ("assumptions A1", 0, "1 assumption, 1 that"),
    ("assumptions ''", 2, "there is no assumption"),
    ("mutants --sample 0", 2, "--sample"),
    ("mutants ''", 2, "there is no mutant"),
    ("spec --trace ROL-3", 0, "1 clause, "),
    ("spec --trace ''", 2, "there is no name"),
    ("spec --trace index", 5, "index leads to no clause"),
    ("spec --trace ROL-3 index", 5, "index leads to no clause"),
]


@pytest.mark.parametrize(("command", "code", "said"), COMMANDS, ids=[row[0] for row in COMMANDS])
def test_a_command_passes_only_on_evidence(command, code, said, folder, monkeypatch, capsys):
    monkeypatch.chdir(folder)

    ended, printed = run(shlex.split(command)), "".join(capsys.readouterr())

    assert (ended, said in printed) == (code, True), printed
    assert len(printed) < len(LONG) // 5


def test_a_simulation_that_takes_no_step_is_undecided(monkeypatch, capsys):
    scope = scope_named("roll")
    still = replace(scope.build(), steps=(), accepting=None, limits=(), progress=(), symmetries=())
    still = replace(still, step_laws=(), expected_dead=frozenset(), fair=frozenset())
    monkeypatch.setattr(states, "scopes_named", lambda _: [replace(scope, build=lambda: still)])

    assert run(["simulate", "roll", "--walks", "2"]) == 3
    assert "No walk took a step" in capsys.readouterr().out


def test_remedies_that_are_tried_nowhere_do_not_pass(monkeypatch, capsys):
    monkeypatch.setattr(findings, "worlds_of", lambda _: ())

    assert run(["findings", "--remedies", "F14"]) == 5
    assert "0 worlds searched" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("chosen", "change", "code"),
    [
        ((KILLED, RAISES), {}, 0),
        ((SURVIVES,), {}, 0),
        ((), {}, 5),
        ((RAISES,), {}, 3),
        ((SURVIVES, RAISES), {}, 3),
        ((SURVIVES,), {"listed": (), "is_whole": False}, 3),
        ((KILLED,), {"found": {}}, 4),
    ],
)
def test_mutants_pass_only_if_one_is_killed_or_all_survive_as_listed(chosen, change, code):
    sites = Sites(RESULT.sites.mutants, frozenset(), chosen)

    assert exit_of(replace(RESULT, sites=sites, has_share=False, **change)) == code


SKIPPING = """
import pytest

@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    for item in items:
        if "mine" not in item.name:
            item.add_marker(pytest.mark.skip)
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "situation", "code", "said"),
    [
        (f". {CONFIG}", "", 0, "1 of 1 selected scenario passed"),
        (f". {CONFIG} --collect-only", "", 0, "collected"),
        (f"{CONFIG} -k nothing", "", 5, "0 of 0 selected scenarios passed"),
        (f"--conform-config {CONFIG} -k mine", "", 5, "0 of 0 selected scenarios passed"),
        ("-k mine", "ini", 0, "0 of 0 selected scenarios passed"),
        ("", "ini skipped", 5, "0 of 1 selected scenario passed"),
        (f"--conform-config {CONFIG}", "out of reach", 5, "0 of 1 selected scenario passed"),
        (f"--conform-config {CONFIG}", "known", 5, "0 of 1 selected scenario passed"),
        (CONFIG, "empty", 4, "name a program"),
    ],
)
def test_pytest_passes_only_if_a_scenario_did(
    arguments, situation, code, said, pytester, monkeypatch
):
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    pytester.makepyfile("def test_mine(): pass")
    configured(pytester, SERVE, ONE)
    if "ini" in situation:
        pytester.makeini(f"[pytest]\nconform_config = {CONFIG}\n")
    if "skipped" in situation:
        pytester.makeconftest(SKIPPING)
    if situation == "out of reach":
        monkeypatch.setattr(judging, "is_out_of_reach", lambda *_: True)
    if situation == "known":
        signature = "fail/state record_seal state.offsets"
        known = KNOWN.format(id=ONE, signature=signature, until="2999-01-01")
        (pytester.path / "known.toml").write_text(known)
        configured(pytester, WRONG, ONE, more='known = "known.toml"')
    if situation == "empty":
        (pytester.path / CONFIG).write_text("")

    found = asked(pytester, *arguments.split())

    assert (found.ret, said in found.stdout.str() + found.stderr.str()) == (code, True)
