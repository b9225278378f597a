"""`conform changes` names the rules, the functions and the commits, and we store only hashes."""

import random
import re
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from malachi_model.checker.calls.serving_calls import WIRE_OPERATIONS
from malachi_model.checker.commands.conform import changes as command
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.checking.mismatches import CallMismatch, Change
from malachi_model.checker.conform.frontend.playing.accepted import (
    Acceptance,
    Sighting,
    accepted_toml,
    read_accepted,
)
from malachi_model.checker.conform.frontend.playing.suite_run import ScenarioResult
from malachi_model.checker.conform.frontend.results.known_failures import CheckedResult
from malachi_model.checker.conform.frontend.results.rerun import Rerun
from malachi_model.checker.conform.frontend.results.summary import Summary
from malachi_model.checker.conform.frontend.scenarios.scenarios import shipped_scenario
from malachi_model.checker.conform.source import changes
from malachi_model.checker.conform.source.fingerprints import commands_in, functions_in
from malachi_model.checker.conform.stages.judge import judge
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.releases import NEWEST, OLDEST, RELEASES
from malachi_model.spec.clauses import clauses
from testbed.fingerprints import record_for

SMALL = Path(__file__).parents[2] / "data/small_checkout"
BROKER = (SMALL / "lib/malachi/broker.ex").read_text("utf-8")
FILES = {
    "broker/page.ex": "defmodule Malachi.Broker.Page do\n  def cut(page), do: page\nend\n",
    "metadata.ex": """defmodule Malachi.Metadata do
  @type command ::
          {:seal_topic, name()}
          | {:split_range, {name(), integer()}}

  def apply(state, command), do: do_apply(state, command)
  defp do_apply(%__MODULE__{} = state, {:seal_topic, _}), do: {state, :sealed}
  defp do_apply(%__MODULE__{} = state, {:split_range, _}), do: {state, :split}
end
""",
}


class Checkout:
    """A repository whose first commit is the release that we know."""

    def __init__(self, folder):
        self.folder = shutil.copytree(SMALL, folder)
        (folder / "lib/malachi/broker").mkdir()
        for name, text in FILES.items():
            (folder / "lib/malachi" / name).write_text(text)
        self.git("init")
        self.release = replace(NEWEST, commit=self.commit("the release"))

    def git(self, *arguments):
        """Return the output of Git."""
        user = ("-c", "user.name=test", "-c", "user.email=test@example.org")
        line = ["git", "-C", self.folder, *user, *arguments]
        return subprocess.run(line, check=True, capture_output=True, text=True).stdout.strip()

    def commit(self, subject):
        """Commit all files, and return the commit's id."""
        self.git("add", ".")
        self.git("commit", "-m", subject)
        return self.git("rev-parse", "HEAD")

    def edit(self, name, before, after):
        """Replace a text in a file."""
        path = self.folder / "lib/malachi" / name
        assert before in path.read_text()
        path.write_text(path.read_text().replace(before, after))


@pytest.fixture
def checkout(tmp_path, monkeypatch):
    found = Checkout(tmp_path / "malachi")
    record = record_for(changes.read_source(found.folder))
    for module in (changes, command):
        monkeypatch.setattr(module, "record_of", lambda _: record)
    monkeypatch.setattr(command, "release_for", lambda _: found.release)
    return found


@pytest.fixture
def report(checkout, capsys):
    def printed():
        assert run(["conform", "changes", str(checkout.folder)]) == Exit.OK
        return capsys.readouterr().out

    return printed


@pytest.mark.parametrize(
    ("edit", "place", "function"),
    [
        (("broker.ex", "Enum.map", "Enum.each"), "Broker.due_rolls", "due_rolls"),
        (("broker.ex", "{roll, @tries}", "{@tries, roll}"), "Broker.due_rolls", "second"),
        (("broker.ex", "@tries 3", "@tries 4"), "Broker.due_rolls", "second"),
        (("broker/page.ex", "do: page", "do: [page]"), "Broker.forget_fence", "Page.cut"),
        (
            ("metadata.ex", ":split}", ":ok}"),
            "Metadata.do_apply:split_range",
            "do_apply:split_range",
        ),
    ],
)
def test_an_edit_names_its_rules_its_function_and_its_commit(
    edit, place, function, checkout, report
):
    checkout.edit(*edit)
    commit = checkout.commit("the edit")[:8]
    checkout.edit("broker.ex", "unused(roll), do: roll", "unused(roll), do: nil")
    checkout.commit("another edit")

    said = report()

    assert re.findall(r"(?m)^(\S+): [A-Z]{3}-\d", said) == [place]
    assert f"  changed: {function}\n  in: {commit}\ncommit {commit} the edit\n" in said
    assert f"{len(changes.rules_by_place()[place])} rule" in said


def test_comments_documentation_types_and_layout_do_not_count(checkout, report):
    checkout.edit("broker.ex", "A comment.", "def other(), do: 1")
    checkout.edit("broker.ex", ":only_text", ":other_text")
    checkout.edit("broker.ex", ":: list()", ":: term()")
    checkout.edit("broker.ex", "first(roll), do:", "first(roll),\n    do:")

    assert "0 rules to read again, and 0 new commands" in report()


def test_a_removed_function_and_a_new_command_are_listed_without_history(checkout, report):
    checkout.edit("broker.ex", "def due_rolls", "def owed_rolls")
    checkout.edit("metadata.ex", "| {:split", "| {:seal_topic, name(), [a(1, 2)]}\n    | {:split")
    shutil.rmtree(checkout.folder / ".git")

    said = report()

    assert re.search(r"Broker.due_rolls: .*\n  it is gone\n", said)
    assert "new commands of Metadata: seal_topic/2\n" in said
    assert "no commit is named" in said


def test_a_call_is_explained_by_its_own_commits_or_else_by_those_of_shared_code(checkout):
    checkout.edit("metadata.ex", ":split}", ":ok}")
    checkout.commit("shared")
    checkout.edit("broker.ex", "@tries 3", "@tries 4")
    checkout.commit("own")
    checkout.edit("broker.ex", "Enum.map", "Enum.each")

    found = changes.checkout_in(checkout.folder, checkout.release)

    def subjects(call):
        return [
            it.subject for it in changes.touching(found.commits, found.changed_behind(call, ""))
        ]

    assert subjects("due_rolls") == ["edits that are not committed", "own"]
    assert subjects("forget_fence") == ["shared"]
    assert changes.checkout_in(checkout.folder / "lib", checkout.release) is None


@pytest.mark.parametrize(
    ("before", "after", "fails"),
    [
        ("@tries 4", "@tries 5", True),
        ("@tries 4", "@tries 4 # enough", False),
        ("Enum.map", "Enum.each", False),
    ],
    ids=["the same function", "a comment", "another function"],
)
def test_a_second_edit_of_an_accepted_function_fails_although_no_call_shows_it(
    checkout, tmp_path, before, after, fails
):
    def acceptance(*entries):
        return Acceptance(
            "", entries, checkout=changes.checkout_in(checkout.folder, checkout.release)
        )

    scenario = replace(shipped_scenario("core-a-topic-needs-a-name"), may_be_tamed=True)
    change = Change(CallMismatch("fail/reply", 0, "a", "due_rolls", ""), "5be1d3a0")
    checkout.edit("broker.ex", "@tries 3", "@tries 4")
    (found,) = acceptance().found_in([Sighting(scenario, change)])
    (path := tmp_path / "known.toml").write_text(accepted_toml(found))
    checkout.edit("broker.ex", before, after)

    checked = CheckedResult(ScenarioResult(scenario, "pass", "L3", 1, changes=(change,)))
    conclusion = judge(
        Summary("mine", "L3", Rerun(), (checked,), acceptance=acceptance(*read_accepted(path)))
    )

    assert (conclusion.verdict, "--accept" in conclusion.next_step) == (
        "FAIL" if fails else "PASS",
        fails,
    )


@pytest.mark.parametrize(
    ("project", "release"), [('@version "0.31.2"', NEWEST), ('[version: "0.29.3"]', OLDEST)]
)
def test_the_checkouts_version_chooses_the_release(project, release, tmp_path, capsys):
    folder = shutil.copytree(SMALL, tmp_path / "malachi")
    (folder / "mix.exs").write_text(project)

    assert run(["conform", "changes", str(folder)]) == Exit.OK
    assert capsys.readouterr().out.startswith(f"compared with Malachi {release.version} ")


def test_a_folder_without_malachi_is_refused(tmp_path, capsys):
    assert run(["conform", "changes", str(tmp_path)]) == Exit.USAGE
    assert "name a checkout of Malachi" in capsys.readouterr().err


def test_each_rule_of_today_each_function_and_each_call_has_a_recorded_place():
    recorded = {name for release in RELEASES for name in changes.record_of(release).hashes}
    functions = {*WIRE_OPERATIONS, *(name for rule in clauses() for name in rule.functions)}
    of_rules = changes.TABLES["rules"]

    assert {*of_rules} == {rule.id for rule in clauses() if rule.id.startswith("TDY")}
    assert {place for places in of_rules.values() for place in places} <= recorded
    assert {place for name in functions for place in changes.places_of(name)} <= recorded


@pytest.mark.parametrize("release", RELEASES, ids=lambda it: it.version)
def test_only_names_and_hashes_are_stored(release):
    hashes, commands = changes.record_of(release)

    assert all(re.fullmatch(r"\w+\.[\w?!:]+ [0-9a-f]{8}", " ".join(it)) for it in hashes.items())
    assert all(re.fullmatch(r"\w+/\d", name) for name in commands)
    assert "split_range/1" in commands


@pytest.mark.parametrize("seed", range(5))
def test_any_text_is_read_and_its_line_endings_do_not_count(seed):
    dice = random.Random(seed)
    pieces = re.findall(r"\s+|\w+|.", BROKER + FILES["metadata.ex"])
    for _ in range(30):
        text = "".join(dice.choice(pieces) if dice.random() < 0.05 else it for it in pieces)
        on_windows = text.replace("\n", "\r\n")

        assert functions_in("Broker", text) == functions_in("Broker", on_windows)
        assert commands_in(text) == commands_in(on_windows)
