"""Two options of `check` work together, unless the table `CONFLICTS` says why they cannot."""

import json
import re
import sys
from dataclasses import fields
from inspect import currentframe
from itertools import combinations, islice
from pathlib import Path
from traceback import walk_stack

import pytest

from malachi_model.checker.check import request
from malachi_model.checker.check.request import CONFLICTS, Request, conflict_among
from malachi_model.checker.commands.core.check import check
from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit
from tests.support.adapters import searched_frontends
from tests.support.outputs.junit_files import is_red
from tests.support.outputs.schemas import validator

BUDGET = "machine:produce=1,callers=today"
FILES = {
    "mine.py": "def produce_plan(original, *given):\n    return original(*given)\n",
    "ask.py": "def begun(state):\n    return bool(state.disks)\n\n\n"
    "def done(state):\n    return bool(state.acknowledged)\n\n\n"
    "def bounded(state):\n    return len(state.live) <= 9\n\n\n"
    "def idle(state):\n    return not state.acknowledged\n",
}
USES = {
    "--with": ("--with mine.py", r"mine\.py"),
    "--invariant": ("--invariant ask.py:bounded", "own invariant"),
    "--leads-to": ("--leads-to ask.py:begun ask.py:done", "liveness goal"),
    "--reach": ("--reach ask.py:done", "can be reached"),
    "--without": ("--without split_succeeds", "left out by --without"),
    "--adapter": ("--adapter", "frontend: |implementation"),
    request.FIXED: ("", "low-horizon"),
    request.SYMBOLIC: ("--data symbolic", "from Z3|This run has|symbolic"),
    request.PAST_BUGS: ("--past-known-bugs", "PASS"),  # `test_found_is_told.py` has its effect
}
"""For each option that changes the search, its words and a sign in the report that it has acted."""
REPORTS = "--out runs --junit junit.xml --markdown page.md"
"""These go with every pair."""


@pytest.fixture
def checked(tmp_path, monkeypatch, capsys):
    """A function that checks the budget with some of `USES`, and returns exit code and output."""
    monkeypatch.chdir(tmp_path)
    for name, text in FILES.items():
        Path(name).write_text(text, "utf-8")

    def call(options, more="", jobs=2):
        settings = {"fixed": ["low-horizon"]} if request.FIXED in options else {}
        if "--adapter" in options:
            program = [sys.executable, searched_frontends.__file__, "today"]
            settings |= {"program": program, "protocol": "today", "start_ms": 120_000}
            settings["turn_ms"] = 60_000
        if settings:
            lines = (f"{key} = {json.dumps(value)}\n" for key, value in settings.items())
            Path("malachi-conform.toml").write_text("".join(lines), "utf-8")
        words = " ".join(
            [*(USES[option][0] for option in options), REPORTS, f"--jobs {jobs}", more]
        )
        code = run(["check", BUDGET, *words.split()])
        return code, *capsys.readouterr()

    return call


@pytest.mark.slow
@pytest.mark.parametrize("pair", [*combinations(USES, 2)], ids=" and ".join)
def test_two_options_both_act_or_are_refused_with_the_reason(checked, pair):
    code, printed, complaints = checked(pair)

    if conflict := conflict_among(pair):
        assert (code, printed, complaints) == (Exit.USAGE, "", f"malachi-model: {conflict}\n")
        return
    assert code == Exit.OK, printed + complaints
    assert all(re.search(USES[option][1], printed) for option in pair), printed
    assert not is_red(Path("junit.xml"))
    assert printed.splitlines()[-1] in Path("page.md").read_text("utf-8")


@pytest.mark.slow
@pytest.mark.parametrize("option", USES)
def test_each_option_has_its_run_in_json_and_in_the_folder(checked, option):
    is_reach = option == "--reach"
    harm = "" if is_reach else "--invariant ask.py:idle"

    code, printed, complaints = checked([option], f"{harm} --format json")

    assert code == (Exit.OK if is_reach else Exit.BROKEN), printed + complaints
    validator("check").validate(json.loads(printed))
    assert is_red(Path("junit.xml")) != is_reach
    assert len([*Path("runs").glob("*.svg")]) == 1
    assert any(Path("runs").glob("*.toml")) != ("not saved as a case" in complaints)


NO_EFFECT = {
    "plays_all_defects": "it has no self-test",
    "skips_proof": "it has no proof",
    "is_fresh": "it has no cache",
    "shrinks_fully": "only -x shortens its shrinking",
    "is_verbose": "it prints all that it knows",
}
"""The fields that a plan of jobs has no use for, each with the reason."""


@pytest.mark.slow
@pytest.mark.parametrize("subject", ["--reach", "--adapter", request.FIXED])
def test_a_plan_of_jobs_reads_or_refuses_each_option(checked, subject, monkeypatch):
    """Code for each scope does not run for such a plan, so a new option is easily ignored."""
    read = {"workers"} if subject == "--adapter" else set()  # a frontend has one process

    def noting(self, name):
        callers = {frame.f_code.co_name for frame, _ in islice(walk_stack(currentframe()), 4)}
        if callers.isdisjoint({"options", "is_plain_search"}):  # these look at many fields
            read.add(name)
        return object.__getattribute__(self, name)

    monkeypatch.setattr(Request, "__getattribute__", noting)

    assert checked([subject], jobs=1)[0] == Exit.OK

    unread = (it for it in fields(Request) if it.name not in read and it.name not in NO_EFFECT)
    names = {it.name: it.metadata.get("option") for it in unread}
    if "level" in names:
        names["level"] = "--deep"
    ignored = [it for it in names if not conflict_among({subject, request.NAMED, names[it]})]
    assert ignored == [], "see `Add an option` in docs/architecture.md"


def test_a_request_has_a_field_for_each_option_and_the_table_names_only_those():
    flags = {name for parameter in check.params for name in parameter.opts}
    named = {it.metadata["option"] for it in fields(Request) if "option" in it.metadata}
    derived = {request.FIXED, request.FIXED_EVERYWHERE, request.WITH_EVERYWHERE}
    listed = {name for conflict in CONFLICTS for name in (*conflict.these, *conflict.those)}

    assert listed == named | derived | {"--deep", "--exhaustive"}
    assert {name.split()[0] for name in listed if name.startswith("--")} <= flags
