"""`scopes`: how it lists each scope and describes its bounds."""

import json
import re

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.scopes.scopes import ALL_SCOPES, SCOPES, TARGET_SCOPES, scope_named
from tests.support.outputs.schemas import validator


def test_the_overview_is_short_and_accounts_for_every_scope(capsys):
    assert run(["scopes"]) == 0

    text = capsys.readouterr().out
    budgets = dict(re.findall(r"(?m)^  (machine\S+) +(\S+)$", text))
    others = [scope for scope in ALL_SCOPES if not scope.machine]
    assert len(text.splitlines()) < 40
    assert max(map(len, text.splitlines())) <= 100
    assert sum(map(int, re.findall(r"(\d+) scopes", text))) == len(others)
    for name, budget in budgets.items():
        assert scope_named(name).machine == scope_named(f"machine:{budget}").machine


def test_a_scope_is_marked_with_the_options_that_it_goes_with(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """Each row begins with two marks.

    The first is `*` for a scope of the default check, or `+` for one that `--deep` adds. The second
    is `d` if it takes `--data symbolic`, or `s` if it takes `--symmetry`.
    """
    run(["scopes", "--all"])
    lines = capsys.readouterr().out.splitlines()
    run(["scopes", "--format", "json"])
    report = json.loads(capsys.readouterr().out)

    validator("scopes").validate(report)
    marks = {scope.name: line[:2] for scope, line in zip(SCOPES, lines, strict=False)}
    assert (marks["roll-raft"], marks["roll:faults=2"], marks["merge-raft"]) == ("* ", "+ ", "* ")
    assert marks["fencecore-2-1-1"] == " s"
    found = {scope["name"]: scope for scope in report["scopes"]}
    assert found["fencecore-2-1-1"]["symmetries"] == ["f0 and f1 change places"]
    assert (found["machine-heal"]["symbolic"], found["roll-raft"]["symbolic"]) == (True, False)


def test_each_scope_is_listed_under_the_one_protocol_that_it_searches(capsys):
    names = {}
    for protocol in ("documented", "today", "v0.28.3", "repaired", "target"):
        assert run(["scopes", "--protocol", protocol, "--format", "json"]) == 0
        names[protocol] = [each["name"] for each in json.loads(capsys.readouterr().out)["scopes"]]

    assert sorted(it for each in names.values() for it in each) == sorted(
        each.name for each in ALL_SCOPES
    )
    assert names["target"] == [each.name for each in TARGET_SCOPES]
    assert "open-split" in names["documented"]
    assert "open-split-repaired" in names["repaired"]
