"""`findings --exunit`: its tests fail on a broker in today's form, and pass with their repair.

The command writes Elixir tests for *known counterexamples*, the known counterexamples such as F15.
`TESTED` has those with a test. The stand-in broker enables repairs by the variable REPAIRS. A
*switch* is a fix in the tests' helper.
"""

import os
import shutil
import subprocess
from collections import defaultdict
from dataclasses import replace
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.bugs.bugs import BUGS, RANKED_PROTOCOL_BUGS
from malachi_model.checker.model.malachi.bugs.plan import FIX_ORDER
from malachi_model.checker.model.malachi.bugs.today import STATUSES, status_of
from malachi_model.checker.model.malachi.fixes.declared_fixes import read_fixes
from malachi_model.checker.report.malachi.bugs.bug_tests import server_test, server_test_name
from malachi_model.checker.report.malachi.bugs.required_tests import SERVER, required_tests
from malachi_model.checker.report.malachi.exunit.elixir_files import FIXED_HELPER, HELPER, IMITATED
from malachi_model.checker.report.malachi.exunit.elixir_steps import (
    NoHelperError,
    body_lines,
    elixir_term,
)
from malachi_model.checker.report.malachi.exunit.todays_runs import find_harmful_run
from malachi_model.checker.report.malachi.exunit.version_guard import called_functions
from malachi_model.reference.releases import OLDEST
from malachi_model.reference.repair_table import REPAIRS
from tests.support.searches.shared_searches import shared_with_commands

pytestmark = pytest.mark.slow

ELIXIR = Path(__file__).parents[2] / "elixir"
TESTED = [each for each in STATUSES.values() if each.promise]
FIXES = [
    (each.counterexample, fix)
    for each in TESTED
    for fix in {",".join(each.repairs), each.switch} - {""}
]
EVERY = ",".join(REPAIRS)
BY_JOURNAL = "fetch-topic,known-ends,empty-journal"
MADE = {step: ",".join(sorted(step.after.difference(IMITATED))) for step in FIX_ORDER}
"""The value of REPAIRS after each step of the plan, with no switch of the helper."""
PROJECT = """defmodule Checkout.MixProject do
  use Mix.Project
  def project, do: [app: :malachi, version: "0.0.0"]
end
"""
OWN_TEST = """defmodule OwnTest do
  use ExUnit.Case
  test "the user's own", do: assert(1 + 1 == 2)
end
"""

needs_elixir = pytest.mark.skipif(
    shutil.which("mix") is None, reason="elixir is not installed: apt-get install elixir"
)


def in_checkout(folder, *command):
    """Run a command in an Elixir project, in the test environment and with no repairs enabled."""
    environment = {**os.environ, "REPAIRS": "", "MIX_ENV": "test"}
    return subprocess.run(
        command,
        cwd=folder,
        env=environment,
        capture_output=True,
        text=True,
        timeout=600,
        check=False,
    )


@pytest.fixture(scope="module")
def checkout(tmp_path_factory):
    """A Mix project with the broker in today's form, and the generated tests."""
    folder = tmp_path_factory.mktemp("checkout")
    for source in ("malachi", "today"):
        shutil.copytree(ELIXIR / source, folder / "lib", dirs_exist_ok=True)
    with shared_with_commands():
        assert run(["findings", "--exunit", str(folder / "test" / "holes")]) == 0
    (folder / "mix.exs").write_text(PROJECT, "utf-8")
    (folder / "test" / "test_helper.exs").write_text("ExUnit.start()\n", "utf-8")
    return folder


@pytest.fixture(scope="module")
def mix_test(checkout):
    """Run the generated ExUnit tests."""
    return in_checkout(checkout, "mix", "test", "test/holes")


@pytest.fixture(scope="module")
def outcomes(checkout, mix_test):
    """By the value of REPAIRS and by counterexample, what came of its test."""
    assert "tests, " in mix_test.stdout, mix_test.stderr
    values = ("none", EVERY, BY_JOURNAL, *sorted({fix for _, fix in FIXES}.union(MADE.values())))
    compiled = "_build/test/lib/malachi/ebin"
    done = in_checkout(checkout, "elixir", "-pa", compiled, ELIXIR / "switches.exs", *values)
    assert done.returncode == 0, done.stderr
    found = defaultdict(dict)
    for value, counterexample, outcome in map(str.split, done.stdout.splitlines()):
        found[value][counterexample] = outcome
    return found


@pytest.mark.long
@needs_elixir
def test_mix_test_runs_them_all_without_a_warning(mix_test):
    assert f"{len(TESTED)} tests, {len(TESTED)} failures" in mix_test.stdout
    assert "test/holes" not in mix_test.stderr


@needs_elixir
def test_each_fails_by_its_assertion_while_its_bug_is_open(outcomes):
    """The word "refuted" means that the test's assertion failed, and not that it crashed."""
    assert outcomes["none"] == {each.counterexample: "refuted" for each in TESTED}


@needs_elixir
@pytest.mark.parametrize(("counterexample", "fix"), sorted(FIXES))
def test_each_passes_with_its_repair_or_its_switch(outcomes, counterexample, fix):
    assert outcomes[fix][counterexample] == "passed"


@needs_elixir
def test_a_server_that_empties_its_journal_needs_no_counts_for_no_replay(outcomes):
    needing = [test.counterexample for test in TESTED if "no-replay" in test.repairs]

    assert {outcomes[BY_JOURNAL][name] for name in needing} == {"passed"}


@needs_elixir
def test_all_pass_with_all_repairs(outcomes):
    assert outcomes[EVERY] == {each.counterexample: "passed" for each in TESTED}


@needs_elixir
def test_the_repair_of_one_bug_leaves_the_others_open(outcomes):
    """Each repair is paired with counterexamples of other bugs, whose tests must still fail."""
    assert {outcomes["fetch-topic"][each] for each in ("F15", "F50", "F29", "F20")} == {"refuted"}
    assert {outcomes["keep-edge"][each] for each in ("F50", "F29")} == {"refuted"}
    assert {outcomes["keep-latch"][each] for each in ("F60", "F42", "F36")} == {"refuted"}


@needs_elixir
@pytest.mark.parametrize("step", FIX_ORDER, ids=lambda step: step.number)
def test_a_step_that_is_made_passes_the_tests_that_its_declaration_requires(outcomes, step):
    passed = {name for name, outcome in outcomes[MADE[step]].items() if outcome == "passed"}

    assert required_tests(read_fixes(step.fixed, Path(), OLDEST)) <= passed


@pytest.mark.parametrize(
    ("entry", "required"),
    [
        ("unread-vnode", {"F67"}),
        ("counter-off-edge:A", {"F66", "F71"}),
        ("refused-command:A", {"F6", "F60"}),
        ("late-message:A", {"F49"}),
        ("thin-tail", set()),
        ("stale-end:A", set()),
    ],
)
def test_a_fix_requires_its_tests_unless_they_imitate_its_code(entry, required):
    assert required_tests(read_fixes([entry], Path(), OLDEST)) == required


@needs_elixir
@pytest.mark.usefixtures("mix_test")
def test_an_open_bug_is_skipped_and_a_false_declaration_fails(checkout, tmp_path, monkeypatch):
    shutil.copytree(checkout, tmp_path, dirs_exist_ok=True, ignore=shutil.ignore_patterns("holes"))
    monkeypatch.chdir(tmp_path)
    config, write = Path("malachi-conform.toml"), ["findings", "F15", "--exunit", "test/holes"]

    def tested(*options):
        done = in_checkout(tmp_path, "mix", "test", "--no-compile", *options)
        return done.stdout if done.returncode else "green"

    config.write_text("fixed = []")
    assert run(write) == 0
    assert tested() == "green"
    assert "1 test, 1 failure" in tested("--only", "finding:F15")
    config.write_text('fixed = ["expired-range"]')
    assert "The configuration has changed" in tested()
    assert run(write) == 0
    assert "1 test, 1 failure" in tested()
    config.unlink()
    assert "The configuration has changed" in tested()


def test_the_tests_follow_fixed_and_keep_an_adapted_file(tmp_path, monkeypatch, capsys):
    """Only a test of the real server can see the fix of empty-before-last."""
    monkeypatch.chdir(tmp_path)
    config, write = Path("malachi-conform.toml"), ["findings", "F15", "--exunit", "."]
    of_server = Path("server_empty_before_last_test.exs")
    config.write_text('fixed = ["empty-before-last"]')
    Path(HELPER).write_text("mine")

    assert run(write) == 0
    assert "Not tested: empty-before-last" in capsys.readouterr().out
    Path(SERVER).parent.mkdir(parents=True)
    Path(SERVER).touch()
    assert run(write) == 0
    assert "Not tested" not in capsys.readouterr().out
    assert of_server.read_text() == server_test(BUGS["empty-before-last"])
    config.write_text('protocol = "today"')
    assert run(write) == 0
    assert not of_server.exists()
    assert Path(HELPER).read_text() == "mine"


@pytest.mark.parametrize(("version", "is_skipped"), [("0.27.0", True), ("0.30.0", False)])
def test_the_test_of_a_closed_bug_is_skipped_only_in_an_older_checkout(
    version, is_skipped, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    Path("malachi-conform.toml").write_text("fixed = []")
    Path("mix.exs").write_text(PROJECT.replace("0.0.0", version))

    assert run(["findings", "F60", "--exunit", "."]) == 0
    assert ("F60" in Path("fixed_helper.exs").read_text()) == is_skipped


@needs_elixir
def test_the_files_are_laid_out_as_the_formatter_does(checkout):
    done = in_checkout(checkout, "mix", "format", "--check-formatted", "test/holes/*.exs")

    assert done.returncode == 0, done.stderr


@needs_elixir
def test_the_version_guards_list_exactly_the_functions_that_the_files_call(tmp_path):
    for bug in filter(server_test, BUGS.values()):
        (tmp_path / server_test_name(bug)).write_text(server_test(bug), "utf-8")
    sources = [*tmp_path.iterdir(), ELIXIR.parents[1] / "checker/report/malachi/exunit" / HELPER]

    done = in_checkout(ELIXIR, "elixir", "called_functions.exs", *sources)

    called = {name: tuple(calls) for name, *calls in map(str.split, done.stdout.splitlines())}
    assert called == {source.name: called_functions(source.name) for source in sources}


@needs_elixir
def test_an_unsupported_version_fails_only_our_tests_and_says_why(checkout, tmp_path):
    """The old broker has `open/1`, but lacks `journal/1`.

    The message names that and a supported commit.
    """
    shutil.copytree(checkout / "test", tmp_path / "test")
    (tmp_path / "mix.exs").write_text(PROJECT, "utf-8")
    (tmp_path / "lib").mkdir()
    old_broker = "defmodule Malachi.Broker do\n def open(_), do: :ok\n def journal, do: :ok\nend"
    (tmp_path / "lib" / "broker.ex").write_text(old_broker, "utf-8")
    (tmp_path / "test" / "own_test.exs").write_text(OWN_TEST, "utf-8")

    done = in_checkout(tmp_path, "mix", "test")

    assert f"{len(TESTED) + 1} tests, {len(TESTED)} failures" in done.stdout
    assert done.stdout.count("does not fit this version") == len(TESTED)
    assert "Broker.journal/1" in done.stdout
    assert "Broker.open/1" not in done.stdout
    assert OLDEST.commit[:8] in done.stdout


@needs_elixir
def test_the_test_in_a_bug_report_fails_alone_on_an_unsupported_version_too(tmp_path):
    """Without any Malachi, the test names a missing function and the commit
    that it was written for.
    """
    suite = f"ExUnit.start()\n{server_test(BUGS['expired-range'])}{OWN_TEST}"
    (tmp_path / "test.exs").write_text(suite, "utf-8")

    done = in_checkout(tmp_path, "elixir", "test.exs")

    assert "2 tests, 1 failure" in done.stdout
    assert "BrokerServer.fetch_range/4" in done.stdout
    assert OLDEST.commit[:8] in done.stdout


def test_each_bug_that_was_run_on_malachi_has_a_file(checkout):
    """F60 is reachable and was reproduced on Malachi's own code.

    So are the bugs of the same `rank`.
    """
    names = {each.name for each in (checkout / "test" / "holes").iterdir()}
    run_there = [it for it in RANKED_PROTOCOL_BUGS if status_of(it).rank == STATUSES["F60"].rank]

    assert names >= {HELPER, *(f"{each.name.replace('-', '_')}_test.exs" for each in run_there)}
    assert all(each.is_in_code for each in TESTED)


def test_a_comment_says_what_a_user_suffers_the_repair_and_what_is_imitated(checkout, golden):
    text = (checkout / "test" / "holes" / "forgotten_fence_test.exs").read_text("utf-8")
    words = " ".join(text.replace("#", "").split())

    assert "Repair keep-latch (REP-18, step 3 of the plan)" in words
    golden("findings", words, HELPER)


def test_named_counterexamples_get_their_tests_alone(tmp_path, capsys, golden):
    """F15 belongs to the bug expired-range. Malachi has fixed F62, so it gets only a notice."""
    assert run(["findings", "F15", "F62", "--exunit", str(tmp_path)]) == 0

    assert {each.name for each in tmp_path.iterdir()} == {
        HELPER,
        FIXED_HELPER,
        "expired_range_test.exs",
    }
    golden("findings", capsys.readouterr().out, "F62")


def test_a_file_that_was_changed_is_kept_and_nothing_is_written(tmp_path, capsys, golden):
    """Writing the same files twice is fine.

    Once the user has edited the helper, the command refuses.
    """
    assert run(["findings", "F15", "--exunit", str(tmp_path)]) == 0
    assert run(["findings", "F15", "--exunit", str(tmp_path)]) == 0
    (tmp_path / HELPER).write_text("mine", "utf-8")

    assert run(["findings", "F50", "--exunit", str(tmp_path)]) == 2
    golden("findings", capsys.readouterr().err, HELPER)
    assert (tmp_path / HELPER).read_text("utf-8") == "mine"
    assert not (tmp_path / "closed_head_test.exs").exists()


@pytest.mark.parametrize(
    ("given", "code"), [(["F62"], 5), (["F35"], 5), (["--remedies"], 2), (["--format", "json"], 2)]
)
def test_nothing_is_written_without_a_test_or_with_another_mode(tmp_path, given, code):
    """F62 and F35 have no test (exit code 5).

    The two options conflict with `--exunit` (exit code 2).
    """
    assert run(["findings", *given, "--exunit", str(tmp_path / "holes")]) == code
    assert not (tmp_path / "holes").exists()


def test_a_step_that_the_helper_cannot_do_is_not_left_out():
    """The Elixir helper can imitate neither F72's late move of replicas nor a
    lost answer to a batch.
    """
    found = find_harmful_run(STATUSES["F15"].scope)
    first, *others = found.moments
    faulty = first._replace(task=first.task._replace(fault="the answer is lost"))

    for unsupported in (
        find_harmful_run(STATUSES["F72"].scope),
        replace(found, moments=(faulty, *others)),
    ):
        with pytest.raises(NoHelperError):
            list(body_lines(unsupported, ""))


def test_a_string_stays_text_in_elixir():
    assert elixir_term('a "b" #{c}') == r'"a \"b\" \#{c}"'
