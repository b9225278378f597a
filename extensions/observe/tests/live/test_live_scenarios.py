"""`conform live --scenario`: the shipped scenarios, the three results, and the user's commands.

A scenario is played as a *control*, without its decisive step, and then as *trials* with it. Its
bug is `shown`, `not shown` or `undecided`. G1 and G3 are generations of the client protocol.
"""

import asyncio
import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path
from random import Random

import pytest
from junitparser import JUnitXml

from extensions.observe.tests.support.live_clusters import MARKUP, SECRET, demo, live
from extensions.observe.tests.support.simulated_time import simulated_time
from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.fixes.fix_options import recommended_option
from malachi_model.checker.model.malachi.fixes.fix_results import recorded
from malachi_model.checker.report.malachi.bugs.bug_overview import planned_repairs
from malachi_model.checker.rules.todays_rules import todays_rules_with
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.extensions.observe.commands import live_runner
from malachi_model.extensions.observe.live import fault_commands
from malachi_model.extensions.observe.live.demo import servers
from malachi_model.extensions.observe.live.demo.servers import Demo
from malachi_model.extensions.observe.live.scenarios import files
from malachi_model.extensions.observe.live.scenarios.steps import describe_step
from tests.project.test_docs import BLOCK, ROOT, is_shown, typed
from tests.support.outputs.schemas import validator

MANUAL = (ROOT / "extensions/observe/docs/live.md").read_text("utf-8")
CLOSED_BY = {
    "blank-primary": None,
    "counter-off-edge": "open-at-edge",
    "expired-range": "keep-edge",
    "low-horizon": "read-horizon",
    "split-ids": "fetch-topic",
    "thin-tail": "write-back",
}
"""For each shipped scenario, the repair that removes its bug, if there is one."""


@pytest.fixture(autouse=True)
def password(monkeypatch):
    monkeypatch.setenv("MALACHI_PASSWORD", SECRET)


def report_of(ended):
    """Return the exit code and the JSON report of a command, after validating the report."""
    code, out, _ = ended
    report = json.loads(out)
    validator("conform-live-scenario").validate(report)
    for each in report["runs"]:
        validator("conform-live").validate(each["run"])
    return code, report


@pytest.fixture
def on_demo(capsys, tmp_path):
    """Plays a scenario on the demo cluster, and returns the exit code and the JSON report."""

    def play(scenario, *more, patience=7):
        given = (
            "--demo",
            "--scenario",
            scenario,
            "--format",
            "json",
            "--patience",
            patience,
            *more,
        )
        with simulated_time():
            return report_of(live(capsys, tmp_path / "out", *given))

    return play


@pytest.fixture
def written(tmp_path):
    """Writes a scenario whose steps come between a produce and a read."""

    def write(*steps, top="", after=()):
        path = tmp_path / "mine.toml"
        tables = ", ".join(
            f"{{ {each} }}" for each in ('produce = ["a"]', *steps, 'read = "r"', *after)
        )
        path.write_text(f'setup = "any"\nnodes = 3\n{top}\nsteps = [{tables}]\n')
        return path

    return write


# The shipped scenarios


def test_each_shipped_scenario_is_of_a_listed_bug_and_in_the_manual_with_its_repair():
    assert files.shipped_names() == list(CLOSED_BY)
    for name, repair in CLOSED_BY.items():
        planned = [each.name for each in planned_repairs(BUGS[name])]
        (row,) = (each for each in MANUAL.splitlines() if each.startswith(f"| `{name}` |"))
        assert (repair in planned) if repair else not planned
        assert (f"`{repair}`" if repair else "no repair") in row
        assert all(f"`{each}`" in row for each in files.load_scenario(name).fault_names)


@pytest.mark.slow
def test_the_report_explains_a_step_that_only_the_control_has(capsys, tmp_path):
    with simulated_time():
        _, out, _ = live(capsys, tmp_path, "--demo", "--scenario", "split-ids")

    numbers = re.findall(r"^.{9}  ([ \d]\d)\. ", out, re.MULTILINE)
    assert list(map(int, numbers)) == list(range(1, 17))
    assert "  skipped   7. only in the control: " in out


@pytest.mark.long_except(every=5)
@pytest.mark.slow
@pytest.mark.parametrize("generation", ["G1", "G3"])
@pytest.mark.parametrize("name", CLOSED_BY)
def test_the_demo_shows_each_bug_and_its_control_passes(name, generation, on_demo):
    code, report = on_demo(name, "--generation", generation)
    control, *_, trial = report["runs"]

    assert (code, report["result"]) == (Exit.BROKEN, "shown")
    assert (control["name"], control["passes"], trial["passes"]) == ("control", True, False)
    assert run(["judge", control["run"]["history"]]) == Exit.OK


@pytest.mark.long_except(every=5)
@pytest.mark.slow
@pytest.mark.parametrize("generation", ["G1", "G3"])
@pytest.mark.parametrize("name", [name for name, repair in CLOSED_BY.items() if repair])
def test_the_demo_with_the_repair_does_not_show_the_bug(name, generation, on_demo):
    code, report = on_demo(name, "--generation", generation, "--repairs", CLOSED_BY[name])

    assert (code, report["result"]) == (Exit.OK, "not shown")
    assert len(report["runs"]) == 1 + files.load_scenario(name).tries


@pytest.mark.long_except(every=3)
@pytest.mark.slow
@pytest.mark.parametrize("name", CLOSED_BY)
def test_a_scenario_says_truly_whether_it_can_confirm_the_recommended_fix(
    name, on_demo, monkeypatch
):
    option = recommended_option(BUGS[name], recorded().results)
    rules = todays_rules_with(option.with_prerequisites if option else ())
    monkeypatch.setattr(servers, "demo_rules", lambda *_: rules)

    _, report = on_demo(name)

    ability = "can" if report["result"] == "not shown" else "cannot"
    assert report["fix"].startswith(f"This scenario {ability} confirm"), report["reason"]
    assert ("ends undecided" in report["fix"]) == (report["result"] == "undecided")


@pytest.mark.slow
def test_the_demo_opens_no_stream_to_a_range_that_its_node_has_misnamed(written, on_demo):
    steps = (
        *('fault = "split", range = 0', "quiet = 2.5", 'fault = "split", range = 1, node = 2'),
        *('quiet = 2.5, only = "control"', 'fault = "split", range = 2', 'produce = ["late"]'),
        *("quiet = 2.5", 'fault = "split", range = 3', 'fault = "split", range = 4', "quiet = 2.5"),
    )

    assert on_demo(written(*steps, top="tries = 2"), "--generation", "G4")[0] == Exit.OK


@pytest.mark.slow
def test_no_repair_closes_the_blank_primary(on_demo):
    assert on_demo("blank-primary", "--repaired")[1]["result"] == "shown"


@pytest.mark.slow
def test_findings_prints_the_line_that_plays_the_scenario_of_a_bug(capsys, tmp_path):
    assert run(["findings", "blank-primary", "--all"]) == Exit.OK
    (line,) = (each for each in capsys.readouterr().out.splitlines() if each.endswith("--demo"))

    with simulated_time():
        assert live(capsys, tmp_path, *line.partition("conform live")[2].split())[0] == Exit.BROKEN


@pytest.mark.slow
def test_the_manual_shows_what_a_scenario_prints(capsys, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    block = next(text for _, kind, text in BLOCK.findall(MANUAL) if kind == "text")
    for command, shown in typed(block):
        with simulated_time():
            run(shlex.split(command)[1:])
        assert is_shown(shown, capsys.readouterr().out)


@pytest.mark.slow
def test_the_scenario_of_the_manual_is_played(on_demo, tmp_path):
    for name, _, text in BLOCK.findall(MANUAL):
        if name:
            (tmp_path / name).write_text("\ufeff" + text, "utf-8", newline="\r\n")
    plan = fault_commands.read_plan(tmp_path / "faults.toml")
    for name in CLOSED_BY.keys() - {"blank-primary"}:  # it needs `wipe`, which that file lacks
        files.check_fit(files.load_scenario(name), plan, 3, "faults.toml")

    assert on_demo(tmp_path / "restart.toml")[1]["result"] == "not shown"


# Undecided


@pytest.mark.slow_except(every=3)
@pytest.mark.parametrize(
    ("step", "said"),
    [
        ("ranges = [1, 2]", "the active ranges are [0]"),
        ('fault = "lose-messages", stops = true', "the node still answers"),
        ('fault = "split", range = 7', "did not succeed"),
        ('fault = "merge", range = 0', "no two such ranges"),
        ('fault = "merge"', "no two such ranges"),
        ('produce = ["b"], unacknowledged = true', "is acknowledged"),
        ("expired = true", "still gets records"),
    ],
)
def test_a_step_without_its_effect_leaves_the_scenario_undecided(step, said, written, on_demo):
    path = written(f'{step}, only = "trial"')
    code, report = on_demo(path, patience=0.5)
    control, trial = report["runs"]

    assert (code, control["passes"]) == (Exit.UNDETERMINED, True)
    assert "set-up" in report["reason"]
    assert said in trial["failure"]


def test_no_trial_is_played_after_a_control_that_fails(written, on_demo):
    steps = 'fault = "wipe"', 'undo = "wipe"', 'quiet = 1, only = "trial"'
    code, report = on_demo(written(*steps))
    (control,) = report["runs"]

    assert (code, control["run"]["result"]) == (Exit.UNDETERMINED, "anomalies")
    assert "the control fails" in report["reason"]


def test_a_node_that_cannot_be_reached_does_not_show_a_bug(written, on_demo):
    steps = 'fault = "kill", node = 2, only = "trial"', 'produce = ["b"], node = 2, shows = true'
    code, report = on_demo(written(*steps), "--generation", "G1")

    assert (code, report["runs"][-1]["symptom"]) == (Exit.UNDETERMINED, None)


@pytest.mark.parametrize(("within", "code"), [(0.5, Exit.UNDETERMINED), (2, Exit.OK)])
def test_trials_that_are_too_slow_do_not_pass(within, code, written, on_demo):
    ended, report = on_demo(written(f'quiet = 1, within = {within}, only = "trial"'))

    assert (ended, bool(report["runs"][1]["lateness"])) == (code, code != Exit.OK)


def test_the_next_run_waits_for_a_node_that_starts_slowly(written, on_demo, monkeypatch):
    restart, starting = Demo.restart, []

    async def start_in_the_background(self, variables):
        async def later():
            await asyncio.sleep(5)
            await restart(self, variables)

        starting.append(asyncio.create_task(later()))

    monkeypatch.setattr(Demo, "restart", start_in_the_background)
    code, _ = on_demo(written('fault = "kill", node = 3', 'quiet = 1, only = "trial"'))

    assert (code, len(starting)) == (Exit.OK, 2)


# What the readers see

WIPE = 'fault = "wipe", only = "trial"', 'undo = "wipe", only = "trial"'
EXPIRY = 'produce = ["big"], padding = 4000', 'expired = true, only = "trial"', 'produce = ["b"]'


@pytest.mark.slow
@pytest.mark.parametrize(
    ("after", "result"),
    [
        (WIPE, "shown"),
        ((*WIPE, 'read = "r"'), "shown"),
        (('fault = "kill", only = "trial"', 'undo = "kill", only = "trial"'), "not shown"),
        (('fault = "kill", only = "trial"',), "undecided"),
    ],
    ids=["no-read", "old-reader", "harmless", "the-read-fails"],
)
def test_a_final_reader_is_added_if_no_reader_could_notice_the_fault(
    after, result, written, on_demo
):
    _, report = on_demo(written(after=after), "--generation", "G1", patience=3)

    assert report["result"] == result
    assert all("a new reader" in each["steps"][-1]["text"] for each in report["runs"])


def test_a_step_that_can_show_nothing_is_refused():
    produce, read, expired = {"produce": ["a"]}, {"read": "r"}, {"expired": True}
    fault = {"fault": "wipe", "only": "trial"}
    for steps, said in (
        ([expired, produce, fault, read], "nothing can expire"),
        ([produce, read, expired, fault], "no record is left"),
    ):
        with pytest.raises(ValueError, match=said):
            files.parse_scenario("mine", {"setup": "any", "steps": steps})


@pytest.mark.slow
@pytest.mark.parametrize(("generation", "result"), [("G1", "undecided"), ("G3", "not shown")])
def test_a_record_whose_expiry_is_awaited_is_not_lost(generation, result, written, on_demo):
    _, report = on_demo(written(*EXPIRY), "--repaired", "--generation", generation, patience=10)

    assert (report["result"], report["runs"][1]["failure"]) == (result, None)


def test_a_reader_that_skips_unreported_expiry_needs_the_age_limit(written, with_commands):
    (code, _, err), _ = with_commands(written(*EXPIRY), generation="G1")

    assert (code, "--retention" in err) == (Exit.USAGE, True)


def test_an_error_replaces_the_page_of_an_earlier_run(written, on_demo, capsys, tmp_path):
    page = tmp_path / "page.md"
    on_demo(written('quiet = 0.1, only = "trial"'), "--markdown", page)
    assert "not shown" in page.read_text()

    live(capsys, tmp_path, "--demo", "--scenario", written(top="oops"), "--markdown", page)

    assert page.read_text().startswith("## No result")
    assert "not TOML" in page.read_text()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "second", "said"),
    [
        ('"split", range = 0', '"split", range = 0', "no longer active"),
        ('"split", range = 0', '"merge", range = 0', "no two such ranges"),
        ('"kill", node = 3', '"kill", node = 3', "already active"),
        ('"kill", node = 3', '"pause", node = 3', "already halted"),
        ('"kill", node = 3', '"cut-off", node = 3', "already cut off or halted"),
        ('"lose-messages"', '"lose-messages", node = 2', "already loses"),
    ],
)
def test_a_fault_that_has_no_effect_after_an_earlier_one_is_undecided(
    first, second, said, written, on_demo
):
    steps = (f'fault = {each}, only = "trial"' for each in (first, second))
    code, report = on_demo(written(*steps), patience=0.5)

    assert code == Exit.UNDETERMINED
    assert said in report["runs"][1]["failure"]


@pytest.mark.slow
def test_a_merge_of_two_halves_has_its_effect(written, on_demo):
    steps = ('fault = "split", range = 0', 'fault = "merge", range = 2, only = "trial"')

    assert on_demo(written(*steps, "quiet = 2.5"))[0] == Exit.OK


# The user's commands

FAULTS = """
nodes = ["one", "two", "three"]
{top}
[touch]
do = 'echo "do $NODE" >> log{fails}'
undo = 'echo "undo $NODE" >> log{sticks}'
[split]
do = 'true'
[unused]
do = 'echo unused >> log'
"""


@pytest.fixture
def with_commands(capsys, tmp_path, monkeypatch):
    """Plays a scenario with shell commands; returns how it ended, and what the commands did."""
    monkeypatch.chdir(tmp_path)

    def play(scenario, *more, generation="G3", order=(0, 1, 2), top="", fails="", sticks=""):
        Path("log").touch()
        Path("faults.toml").write_text(FAULTS.format(top=top, fails=fails, sticks=sticks))
        with demo(generation, todays_repairs=()) as cluster:
            addresses = [cluster.addresses[at] for at in order]
            given = ("--user", "app", "--faults", "faults.toml", "--scenario", scenario, *more)
            ended = live(capsys, tmp_path / "out", *addresses, *given)
        return ended, Path("log").read_text().splitlines()

    return play


ROLES = (
    'fault = "touch", node = "primary", only = "trial"',
    'fault = "touch", node = "follower 2", only = "trial"',
    'undo = "touch", node = "primary", only = "trial"',
)
"""Steps that aim a fault at the primary and at a follower, and undo only the first."""


def test_faults_are_aimed_at_the_primary_that_the_routes_name(written, with_commands):
    (code, _, _), log = with_commands(written(*ROLES), order=(1, 0, 2))

    assert (code, log) == (Exit.OK, ["do two", "do three", "undo two", "undo three"])


def test_a_pass_names_the_fault_that_nothing_confirmed(written, with_commands):
    (code, out, _), _ = with_commands(written(*ROLES))

    assert code == Exit.OK
    assert re.search(r"\nPASS: .* Not tested: the fault touch \(", out)


def test_the_oldest_protocol_needs_a_command_that_names_the_primary(written, with_commands):
    path = written(*ROLES)
    (code, _, err), log = with_commands(path, generation="G1")
    assert (code, log, "`primary`" in err) == (Exit.USAGE, [], True)

    (code, _, err), log = with_commands(path, generation="G1", top="primary = 'echo four'")
    assert (code, log, "'four'" in err) == (Exit.UNDETERMINED, [], True)

    top = """primary = 'test "$RANGE" = 0 && echo asking && echo " three"'"""
    (code, _, _), log = with_commands(path, generation="G1", top=top)
    assert (code, log) == (Exit.OK, ["do three", "do two", "undo three", "undo two"])


def test_a_split_whose_command_succeeds_and_does_nothing_is_undecided(written, with_commands):
    path = written('fault = "split", range = 0, only = "trial"')
    (code, out, _), _ = with_commands(path, "--patience", 0.3)

    assert code == Exit.UNDETERMINED
    assert "had no effect" in " ".join(out.split())


def test_a_command_that_fails_is_undone_and_leaves_the_scenario_undecided(written, with_commands):
    (code, _, _), log = with_commands(written(*ROLES), fails="; false")

    assert (code, log) == (Exit.UNDETERMINED, ["do one", "undo one"])


def test_a_fault_that_cannot_be_undone_is_named_and_the_others_are_tried(written, with_commands):
    (code, _, err), log = with_commands(written(*ROLES), sticks="; false")

    assert (code, log.count("undo three")) == (Exit.USAGE, fault_commands.UNDO_TRIES)
    assert "touch one could not be undone" in err
    assert "touch three could not be undone" in err


def test_an_interrupt_lets_a_command_end_and_undoes_it(written, with_commands, monkeypatch):
    command, begun = fault_commands.run_command, []

    async def slowly(*given):
        begun.append(given)
        await asyncio.sleep(1)
        return await command(*given)

    monkeypatch.setattr(fault_commands, "run_command", slowly)
    monkeypatch.setattr(live_runner, "_is_interrupted", lambda: bool(begun))
    (code, out, _), log = with_commands(written(*ROLES))

    assert (code, log) == (Exit.UNFINISHED, ["do one", "undo one"])
    assert "\nUNDECIDED: " in out


@pytest.mark.parametrize(
    ("scenario", "order", "said"),
    [
        ("low-horizon", (0, 1), "exactly 3 nodes"),
        ("low-horizon", (0, 1, 2), "[kill], which faults.toml lacks"),
        ("split-id", (0, 1, 2), "split-ids"),
        ("absent.toml", (0, 1, 2), "absent.toml"),
        (None, (0, 1, 2, 2), "`nodes` has to name the node of each address"),
    ],
)
def test_a_scenario_that_cannot_be_played_gets_one_line_and_runs_nothing(
    scenario, order, said, written, with_commands
):
    (code, out, err), log = with_commands(scenario or written(ROLES[0]), order=order)

    assert (code, out, err.count("\n"), log) == (Exit.USAGE, "", 1, [])
    assert said in err


ACCENTS = """
nodes = ["zürich"]
every = 0.001
["tué"]
do = 'echo "$NODE é" > seen; echo sécret; false'
"""


@pytest.mark.long_except("faults")
@pytest.mark.slow
@pytest.mark.parametrize("kind", ["faults", "scenario"])
def test_accents_work_under_an_ascii_locale(kind, written, tmp_path):
    (tmp_path / "é.toml").write_text(ACCENTS, "utf-8")
    if kind == "scenario":
        written('quiet = 0.1, only = "trial"').replace(tmp_path / "é.toml")
        program, given = (
            ["-P", ROOT / "extensions/observe/tests/support/simulated_time.py"],
            ["--demo"],
        )
    else:  # the broker is a folder, so nothing connects to the address
        client = [
            sys.executable,
            "-IS",
            str(ROOT / "extensions/observe/tests/data/live-clients/file_broker.py"),
            ".",
        ]
        program = ["-m", "malachi_model.checker"]
        given = ["127.0.0.1:1", "--client", shlex.join(client), "--seconds=1", "--text=é"]
    given += [f"--{kind}=é.toml", "--out=é", "--junit=é.xml", "--markdown=é.md", "--format=json"]
    locale = {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}

    done = subprocess.run(
        [sys.executable, *program, "conform", "live", *given],
        env=os.environ | locale | {"MALACHI_PASSWORD": "sécret"},
        cwd=tmp_path,
        capture_output=True,
        check=False,
    )

    assert done.returncode == (Exit.OK if kind == "scenario" else Exit.USAGE), done.stderr
    assert json.loads(done.stdout)["conclusion"]["exit_code"] == done.returncode
    if kind == "faults":
        assert (tmp_path / "seen").read_text("utf-8") == "zürich é\n"
        assert b"exit code 1: ***" in done.stderr


# The file


@pytest.mark.parametrize(
    ("steps", "said"),
    [
        (["quiet = 1"], "there is no control"),
        (['quiet = 1, only = "trial"', 'quiet = 1, only = "control"'], "there is no control"),
        (['quiet = 1000000000, only = "trial"'], "up to a day"),
        (['quiet = 0, only = "trial"'], "in step 2, `quiet` has to be seconds"),
        (['quiet = 1, read = "r"'], "exactly one of"),
        (['run = "rm -r x"'], "exactly one of"),
        (['fault = "kill", do = "rm -r x"'], "no key 'do'"),
        (['quiet = 1, node = "leader"'], "`node` has to be"),
        (['quiet = 1, node = "follower 3", only = "trial"'], "`nodes = 4`"),
        (['fault = "kill", only = "trial"', 'undo = "kill"'], "step 3 of the control, no fault"),
        (['produce = ["a"], only = "trial"'], "produced again"),
        (['fault = "reboot", only = "trial"'], "[reboot], which the demo lacks"),
        (['fault = "split", only = "trial"'], "a `range`"),
        (
            ['fault = "merge", only = "trial"', 'undo = "merge", only = "trial"'],
            "`undo` in [merge]",
        ),
    ],
)
def test_a_wrong_step_gets_one_line(steps, said, written, capsys, tmp_path):
    with simulated_time():
        code, out, err = live(capsys, tmp_path, "--demo", "--scenario", written(*steps))

    assert (code, out, err.count("\n")) == (Exit.USAGE, "", 1)
    assert said in err


@pytest.mark.parametrize(
    "given",
    ["--demo --repairs keep-latch", "--demo --scenario split-ids --rate 0", "--demo --scenario="],
)
def test_options_that_do_not_go_with_a_scenario_are_refused(given, capsys, tmp_path):
    code, out, err = live(capsys, tmp_path, *given.split())

    assert (code, out, err.count("\n")) == (Exit.USAGE, "", 1)


@pytest.mark.parametrize("name", CLOSED_BY)
def test_a_damaged_scenario_is_parsed_or_refused_with_a_reason(name):
    random, refused = Random(name), 0
    odd = [None, True, -1, 0, 2, 1.5, float("nan"), "", "primary", "trial", [], [[]], ["x"], {}]
    for _ in range(150):
        content = shipped_toml(files.PACKAGE, f"{name}.toml")
        table = random.choice([content, *content["steps"]])
        key = random.choice([*table, *table, random.choice([*files.SHAPES, "name"])])
        table[key] = random.choice(odd)
        if table[key] is None:
            del table[key]
        try:
            scenario = files.parse_scenario(name, content)
        except ValueError:
            refused += 1
        else:
            assert all(map(describe_step, scenario.steps))

    assert 0 < refused < 150


def test_reports_for_ci_keep_the_text_of_a_scenario_as_text(written, capsys, tmp_path, monkeypatch):
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    steps = 'fault = "wipe", only = "trial"', 'undo = "wipe", only = "trial"'
    path = written(*steps, top=f"title = {json.dumps(MARKUP + chr(10) + '::error ```')}")
    reports = ("--junit", tmp_path / "j.xml", "--markdown", tmp_path / "s.md", "--patience", "1")
    with simulated_time():
        code, out, _ = live(capsys, tmp_path, "--demo", "--scenario", path, *reports)
    (case,), _ = JUnitXml.fromfile(str(tmp_path / "j.xml"))

    assert (code, case.result[0].type) == (Exit.BROKEN, "shown")
    assert [each[:20] for each in out.splitlines() if each[:2] == "::"] == ["::error title=shown:"]
    assert "\x1b" not in out
    assert "\n````text\nscenario " in (tmp_path / "s.md").read_text()
    assert len(list(tmp_path.glob("*.html"))) == 2
