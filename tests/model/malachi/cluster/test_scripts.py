"""Scripts as their authors meet them: mistakes, and the commands that take a scope with clients."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.cluster import settings
from malachi_model.checker.model.malachi.cluster.settings import Script, ScriptSettings
from malachi_model.checker.model.malachi.scopes.building import (
    build_model,
    reject_impossible_faults,
)
from malachi_model.checker.model.malachi.scopes.malachi_settings import read_entries
from malachi_model.checker.model.malachi.scopes.naming import settings_by_name
from malachi_model.checker.rules.rules import RAFT
from malachi_model.checker.scope_files import scopes_file
from malachi_model.checker.support.exits import Exit, error_line
from malachi_model.checker.support.wording import DataFileError

HEAD = '[mine]\nsentence = "first"\n[mine.world.script]\n'


@pytest.fixture
def built(tmp_path, monkeypatch):
    """A function that builds and validates the scope "mine" from the text of a scopes file."""
    file = tmp_path / "scopes.toml"
    monkeypatch.setattr(scopes_file, "_file", lambda: file)

    def build(text):
        file.write_bytes(text.encode())
        script = Script(**read_entries()["mine"]["world"]["script"])
        model = build_model("mine", ScriptSettings(script), RAFT)
        reject_impossible_faults("mine", ScriptSettings(script), RAFT)
        return model

    return build


@pytest.mark.parametrize(
    "line",
    [
        'first = ["f1 produce a0"]',
        'first = ["f1 produces a0b1"]',
        'first = ["f1 merges r0"]',
        'first = ["f1 commits r1 for g"]',
        'first = ["f1 commits r0 at start, r0 of u at start for g"]',
        'first = ["f3 rolls"]',
        'first = ["b2 stops"]',
        'last = ["f1 produces x0", "the audit"]',
        'first = ["f1 produces a0, but the fence fails"]',
        'first = ["f1 fences, but the fence fails"]',
        'first = "f1 rolls"',
        'together = ["f1 rolls"]',
        'unreliable = ["fence"]',
        'unreliable = ["fences"]',
        "broker = 2",
        "roll_at = -1",
        "vnodes = 3",
        "replicas = 3",
        "last = []",
        "first = [f1 rolls]",
    ],
)
def test_a_mistake_is_one_line_with_its_place(built, line, golden):
    """The bad line follows the three of `HEAD`, so the error must name line 4."""
    with golden.raises("check", DataFileError, "scopes.toml:4") as raised:
        built(f"{HEAD}{line}\n")

    assert error_line(raised.value) == (str(raised.value), Exit.USAGE)


def test_an_unknown_kind_of_act_is_refused_with_its_place(built):
    with pytest.raises(DataFileError, match=r"scopes\.toml:4.*'rol'.*roll"):
        built(f'{HEAD}anytime = ["rol"]\nacts = 1\n')


def test_blanks_line_ends_and_a_byte_order_mark_change_nothing(built):
    text = HEAD + 'together = [["f1 rolls"]]\nlast = ["the audit"]\n'
    other = "\ufeff" + text.replace(" ", "  ").replace("\n", "\r\n")

    assert built(other).initial == built(text).initial


def test_a_fault_that_happens_in_one_order_alone_is_no_mistake(built):
    """The roll sends a fence only if the produce has opened a segment first.

    That one order is enough.
    """
    acts = '[["f1 produces a0"], ["f1 rolls, but the fence fails"]]'

    assert built(f"{HEAD}together = {acts}").steps


def test_the_unreliable_setting_lists_exactly_the_faults_that_the_code_injects():
    code = "".join(each.read_text("utf-8") for each in Path(settings.__file__).parent.rglob("*.py"))

    assert {*re.findall(r'injects_fault\("(.+?)"', code)} == {*settings.UNRELIABLE}


def test_check_refuses_a_script_whose_fault_never_happens(monkeypatch, capsys):
    """A refresh sends no batch, so none can be lost. That is a usage error, and no failed check."""
    script = Script(last=("f1 refreshes, but the batch is lost",))
    settings = replace(settings_by_name()["client-roll"], script=script, faults=0)
    monkeypatch.setitem(settings_by_name(), "client-mine", settings)

    assert run(["check", "client-forgotten", "client-mine", "--no-cache"]) == Exit.USAGE
    out, err = capsys.readouterr()
    assert "happens in no run" in err
    assert "broken" not in out


def test_a_script_is_not_searched_with_unknown_sizes(capsys, golden):
    assert run(["check", "client-roll", "--data=symbolic"]) == Exit.USAGE
    golden("check", capsys.readouterr().err)


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize(
    "invariant", ["a_wrong_request_is_refused", "no_record_expires_before_its_time"]
)
def test_the_run_that_explains_an_invariant_of_harm_can_be_seen_again(invariant, capsys):
    """`explain` ends its example with a command, which must show the same violation."""
    run(["explain", invariant])
    told = capsys.readouterr().out

    assert run(re.search("See it again: malachi-model (.*)", told)[1].split()) == Exit.OK
    assert f"This violates {invariant}" in capsys.readouterr().out
