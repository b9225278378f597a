"""Which release of Malachi a frontend has to follow, and what its earlier settings then mean."""

import json
import tomllib
from pathlib import Path

import pytest

from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.check.configured_fixes import configured_fixes
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.playing.configuration import AdapterSpec
from malachi_model.checker.conform.frontend.stand_ins.serving import reference_adapter
from malachi_model.checker.conform.plugin.items import ScenarioPlayer, read_settings
from malachi_model.checker.conform.searching.search import configured
from malachi_model.checker.conform.searching.selection import select
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.releases import NEWEST, OLDEST
from tests.support.adapters.searched_frontends import Quirky

pytestmark = pytest.mark.slow

CONFIG = Path("malachi-conform.toml")
CHANGED = "today-v030-a-seal-meets-a-move"
CLOSED = "stale-ring"
"""A bug of v0.28.3 that v0.30.0 does not have."""


@pytest.fixture
def configure(tmp_path, monkeypatch):
    """Write a configuration whose adapter runs in this process."""
    monkeypatch.chdir(tmp_path)

    def write(adapter, **settings):
        monkeypatch.setattr(AdapterSpec, "connector", lambda *_: lambda: InProcess(adapter))
        settings = {"program": ["no-such-program"], "protocol": "today", **settings}
        CONFIG.write_text("".join(f"{key} = {json.dumps(it)}\n" for key, it in settings.items()))

    return write


@pytest.fixture
def conform(capsys):
    def call(*options, only=CHANGED):
        code = run(["conform", "run", "--no-shrink", f"--only={only}", *options])
        return code, "".join(capsys.readouterr())

    return call


def frontend(release, version):
    """Our frontend of a release, with any version in its welcome."""
    return Quirky(["today", release.version, f"version={version}"])


@pytest.mark.parametrize(
    ("version", "settings", "options", "release"),
    [
        ("0.30.0", {}, [], NEWEST),
        ("0.31.2-rc.1", {}, [], NEWEST),
        ("0.29.3", {}, [], OLDEST),
        ("0.7.8", {}, [], OLDEST),
        ("", {}, [], OLDEST),
        ("", {"protocol": "v0.30.0"}, ["--protocol=today"], NEWEST),
        ("", {"protocol": "documented", "release": "v0.30.0"}, ["--protocol=today"], NEWEST),
        ("0.30.0", {"protocol": "v0.28.3"}, [], OLDEST),
        ("0.30.0", {"protocol": "v0.30.0"}, ["--protocol=v0.28.3"], OLDEST),
    ],
)
def test_an_option_a_setting_or_else_the_version_chooses_the_release(
    configure, conform, version, settings, options, release
):
    configure(frontend(release, version), **settings)

    code, said = conform(*options, "--events=events.jsonl")

    footer = json.loads(Path("events.jsonl").read_text().splitlines()[-1])
    assert code == Exit.OK, said
    assert f"release of Malachi: {release.version}" in said
    assert footer["release"] == release.version
    assert release.version in footer["conclusion"]["lines"][0]


def test_a_frontend_fails_by_the_rules_of_another_release_and_the_rerun_keeps_them(
    configure, conform
):
    configure(frontend(NEWEST, "0.30.0"))

    code, said = conform("--protocol=v0.28.3")

    assert code == Exit.BROKEN
    assert f"--protocol v0.28.3 --only {CHANGED}" in said


@pytest.mark.parametrize(
    ("version", "settings", "words"),
    [
        ("0.30.0", {"protocol": "v0.29.0"}, "has to be one of documented, today, v0.28.3, v0.30.0"),
        ("0.30.0", {"protocol": "v0.30.0", "release": "v0.28.3"}, "keep one"),
        ("latest", {}, "a version such as 0.30.0"),
    ],
)
def test_a_wrong_release_is_refused(configure, conform, version, settings, words):
    configure(frontend(NEWEST, version), **settings)

    code, said = conform()

    assert (code != Exit.OK, words in said) == (True, True), said


@pytest.mark.parametrize("release", [OLDEST, NEWEST], ids=lambda it: it.version)
def test_the_search_and_the_plugin_go_by_the_version_too(configure, release):
    configure(frontend(release, release.version[1:]))
    player = ScenarioPlayer(read_settings(CONFIG, ()))
    (scenario,) = (it for it in player.settings.available_scenarios() if it.id == CHANGED)

    selection = select(configured(CONFIG), ["machine", "machine:write=1,callers=today"], None, ())
    checked, _ = player.play_scenario(scenario)

    assert {budget.scope.machine.release for budget in selection.budgets} == {release}
    assert selection.title.release == release.version
    assert checked.result.outcome == "pass"


def test_a_saved_run_keeps_its_release(configure):
    configure(Quirky(["today", "harmful"]))
    assert run(["check", "machine:produce=1,roll=1", "--adapter", "--out", "runs"]) == Exit.BROKEN
    (saved,) = Path("runs").glob("*.toml")
    configure(frontend(NEWEST, "0.30.0"))

    (budget,) = select(configured(CONFIG), [str(saved)], None, ()).budgets

    assert tomllib.loads(saved.read_text())["world"]["release"] == OLDEST.version
    assert budget.scope.machine.release == OLDEST


def test_a_fix_of_a_bug_that_the_release_has_closed_only_gets_a_note(configure, conform):
    configure(frontend(NEWEST, "0.30.0"), fixed=[f"{CLOSED}:own"], outside=[CLOSED])

    code, said = conform()

    assert (code, f"Malachi fixed {CLOSED}" in said) == (Exit.OK, True), said


def test_a_known_failure_has_to_occur_whatever_its_reason_says(configure, conform):
    Path("known.toml").write_text(
        f'[[known]]\nid = "{CHANGED}"\nsignature = "fail/state metadata state.view"\n'
        f'reason = "unlike {CLOSED}"\nissue = "12"\nuntil = 2999-01-01\n'
    )
    configure(frontend(NEWEST, "0.30.0"))

    assert conform("--known=known.toml")[0] == Exit.BROKEN


def test_the_search_has_the_repairs_that_the_scenarios_demand(configure):
    configure(reference_adapter(), protocol="documented", fixed=["split-ids"])
    setup = configured(CONFIG)

    (budget,) = select(setup, ["machine:produce=1"]).budgets

    assert budget.scope.machine.repairs >= setup.adapter.declared.repairs == {"fetch-topic"}


def test_check_reads_the_fixes_for_the_configured_release(configure):
    configure(None, protocol=OLDEST.version, fixed=[f"{CLOSED}:own"])

    assert configured_fixes(CONFIG).bugs == (CLOSED,)


def test_a_new_port_gets_the_newest_release(tmp_path):
    assert run(["conform", "init", "--lang", "python", str(tmp_path)]) == Exit.OK

    assert configured(tmp_path / CONFIG).adapter.release == NEWEST


@pytest.mark.parametrize(
    ("query", "scenario", "expected"),
    [
        ("read_history", "history-all-of-it-in-one-list", Exit.OK),
        ("topics_bound_to", "policy-a-name-is-bound", Exit.OK),
        ("read_consume", "history-a-consumer-tails-its-range", Exit.UNDETERMINED),
    ],
)
def test_a_lacking_query_costs_only_its_steps_unless_clients_need_it(
    configure, conform, query, scenario, expected
):
    operations = {op: it for op, it in OPERATIONS.items() if op != query}
    configure(reference_adapter(operations), protocol="documented")

    code, said = conform(only=scenario)

    assert code == expected, said
    assert (f"with {query} (the adapter lacks" in said) == (expected == Exit.OK)
