"""A bug that Malachi has fixed stays in the list, and everything follows from its `fixed_in`."""

import re
from copy import deepcopy
from pathlib import Path

import pytest

from malachi_model.checker.bugs import bug_files
from malachi_model.checker.bugs.bugs import (
    BUGS,
    CLOSED_BUGS,
    OPEN_BUGS,
    BugStatus,
    bugs_in,
)
from malachi_model.checker.bugs.protocol_bugs import bugs_left_in
from malachi_model.checker.commands.main import run
from malachi_model.checker.findings.searches import search_closed_cases
from malachi_model.checker.model.malachi.fixes.declared_fixes import read_fixes
from malachi_model.checker.model.malachi.fixes.fix_check import unfixed
from malachi_model.checker.model.malachi.fixes.fix_options import cases_of
from malachi_model.checker.model.malachi.scopes.building import tolerance_for
from malachi_model.checker.report.malachi.bugs.expectations import broken_budgets
from malachi_model.checker.support.verdicts import Failed, Passed
from malachi_model.reference.releases import NEWEST, OLDEST
from testbed.checkouts import ROOT

FILES = bug_files.bug_files()


def test_a_release_has_the_bugs_that_it_has_not_closed():
    assert {"refused-command", "short-set"} <= bugs_in(OLDEST).keys() - bugs_in(NEWEST).keys()
    assert BUGS.keys() - bugs_in(NEWEST).keys() == CLOSED_BUGS.keys()


def test_only_open_bugs_count_and_they_come_first():
    statuses = [bug.status for bug in BUGS.values()]

    assert statuses.count(BugStatus.OPEN) == len(OPEN_BUGS)
    assert [*BUGS][: len(OPEN_BUGS)] == [*OPEN_BUGS]
    assert {*statuses} == {*BugStatus}
    assert len({FILES[name]["rank"] for name in BUGS}) == len(BUGS)


@pytest.mark.parametrize("name", ["closed-head", "late-removal", "expired-fence"])
def test_a_bug_that_does_not_count_is_still_tolerated_and_can_be_declared_fixed(name):
    assert name not in OPEN_BUGS
    assert name in dict(tolerance_for(FILES, unfixed(NEWEST)).bugs)
    assert name in read_fixes([name], Path()).bugs


def test_each_fix_names_a_release_a_whole_commit_and_cases_of_its_own_bug():
    for name, file in FILES.items():
        known = {
            *file.get("counterexamples", ()),
            *file.get("scripts", ()),
            *file.get("budgets", ()),
        }
        partial, remains = file.get("partly_fixed_in", []), file.get("remains", [])
        for fix in filter(None, [file.get("fixed_in"), *partial]):
            assert re.fullmatch(r"v\d+\.\d+\.\d+ [0-9a-f]{40}", f"{fix['release']} {fix['commit']}")
            assert NEWEST.has(fix["release"]), name
        assert {case for part in (*partial, *remains) for case in part["cases"]} <= known, name
        assert {left["owner"] for left in remains} <= OPEN_BUGS.keys(), name


def test_a_closed_bug_is_tolerated_only_in_the_releases_that_have_it():
    def tolerated(release):
        return dict(tolerance_for(FILES, unfixed(release)).bugs).keys()

    assert {"refused-command", "returning-primary"} <= tolerated(OLDEST)
    assert tolerated(NEWEST).isdisjoint(CLOSED_BUGS)
    assert CLOSED_BUGS.keys().isdisjoint(bugs_left_in(unfixed(NEWEST)))


def test_the_budget_of_a_closed_bug_runs_on_the_last_release_that_had_it():
    scopes = {it.scope for it in broken_budgets() if it.bug == "refused-command"}

    assert scopes == {"machine-roll", "machine-refused-command:callers=v0.28.3"}


@pytest.mark.slow
def test_the_newest_release_shows_no_closed_case():
    items = [*search_closed_cases([*BUGS.values()])]
    searched = {item.name.partition(" ")[0] for item in items}

    assert [item for item in items if not isinstance(item, Passed)] == []
    assert {"refused-command", "returning-primary", "short-set", "empty-before-last"} <= searched


@pytest.mark.slow
def test_a_bug_that_is_wrongly_closed_fails_in_its_script(monkeypatch):
    files = deepcopy(FILES)
    files["low-horizon"]["fixed_in"] = files["refused-command"]["fixed_in"]
    del files["low-horizon"]["budgets"]
    monkeypatch.setattr(bug_files, "bug_files", lambda: files)

    first, *_ = search_closed_cases([BUGS["low-horizon"]])

    assert isinstance(first, Failed)
    assert "client-low-horizon:callers=today still does harm" in first.reason


@pytest.mark.slow
@pytest.mark.parametrize(
    ("callers", "owner"), [("v0.28.3", "refused-command"), ("today", "uncommitted-read")]
)
def test_a_refused_seal_belongs_to_an_open_bug(callers, owner, capsys):
    assert run(["check", f"client-losing-seal:callers={callers}"]) == 1

    named = re.findall("refused-command|uncommitted-read", capsys.readouterr().out)
    assert set(named) == {owner}


def test_a_fix_of_the_owner_has_to_close_what_it_has_taken_over():
    assert "F8" in cases_of(BUGS["uncommitted-read"], NEWEST)
    assert "F8" not in cases_of(BUGS["uncommitted-read"], OLDEST)


def test_findings_counts_only_open_bugs_and_still_describes_a_closed_one(capsys):
    assert run(["findings"]) == 0
    assert f"Malachi v0.30.0 has {len(OPEN_BUGS)} open bugs" in capsys.readouterr().out

    assert run(["findings", "stale-ring"]) == 0
    assert "Malachi fixed it in v0.29.2 (0491c4a2)" in capsys.readouterr().out


def test_the_manual_lists_each_closed_bug_with_its_fix():
    page = (ROOT / "docs/reference/holes.md").read_text("utf-8")
    rows = re.findall(r"(?m)^\| `([\w-]+)` \| (v[^|]*) \|", page)

    assert dict(rows) == {name: str(bug.fixed_in) for name, bug in CLOSED_BUGS.items()}


def test_the_manual_lists_each_other_bug_that_does_not_count():
    page = (ROOT / "docs/reference/holes.md").read_text("utf-8")
    rows = re.findall(r"(?m)^\| `([\w-]+)` \| (documented by Malachi|withdrawn) \|", page)

    assert dict(rows) == {
        it.name: it.status for it in BUGS.values() if it.documented or it.withdrawn
    }


@pytest.mark.parametrize("form", ["", ":own"])
@pytest.mark.parametrize("name", CLOSED_BUGS)
def test_an_entry_for_a_closed_bug_changes_nothing_but_counts_in_an_older_release(name, form):
    fixed = read_fixes([name + form, "stale-head"], Path())

    assert (fixed.bugs, fixed.changes) == (("stale-head",), {"stale-head"})
    assert f"Malachi fixed {name} in" in fixed.notes()[0]
    assert name in fixed.on(OLDEST).bugs
    assert not fixed.on(OLDEST).notes()


@pytest.mark.parametrize("command", ["findings", "check machine:produce=1,callers=today"])
def test_a_command_notes_an_entry_for_a_closed_bug_once(command, tmp_path, capsys):
    config = tmp_path / "settings.toml"
    config.write_text('fixed = ["refused-command:own"]\n', "utf-8")

    assert run([*command.split(), "--config", str(config)]) == 0
    assert "".join(capsys.readouterr()).count("Note: Malachi fixed refused-command in") == 1


@pytest.mark.parametrize(
    "steps",
    [
        "1: b1 stops at once; 2: b2 stops at once",
        "1: f1 hears that the brokers are b1; 2: f1 produces a0 at once",
    ],
    ids=["they are down", "they seem to be"],
)
def test_the_fix_of_short_set_may_refuse_a_produce_without_two_of_three_brokers(steps):
    assert run(["check", f"run:brokers=3,replicas=3,callers=today,steps={steps}"]) == 0
