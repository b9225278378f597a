"""An adapter that cannot make or translate a call is undecided, and blames nobody."""

import json
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.playing.configuration import AdapterSpec
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.support.exits import Exit
from tests.support.adapters.searched_frontends import Quirky

pytestmark = pytest.mark.slow

WHY = "open has a new reply"
SCENARIO = ["conform", "run", "--no-shrink", "--only=core-a-read-outside"]
SEARCH = ["check", "machine:produce=1,frontends=1", "--adapter", "--jobs=1"]
SMOKE = ["conform", "smoke", "--", "no-such-program"]


class Stale(Quirky):
    """Says in its welcome that it is out of date, or else crashes in `open`."""

    def __init__(self, kind):
        super().__init__([])
        self.kind, self.calls = kind, 0

    def handle(self, message, effect):
        """Answer a message."""
        self.calls += message["type"] == "call"
        if message.get("op") == "open":
            return {"type": "crash", "id": message["id"], "kind": self.kind, "message": WHY}
        said = super().handle(message, effect)
        is_told = message["type"] == "hello" and self.kind == "welcome"
        return {**said, "out_of_date": WHY} if is_told else said


@pytest.fixture
def command(tmp_path, monkeypatch, capsys):
    def call(adapter, arguments):
        monkeypatch.chdir(tmp_path)
        monkeypatch.setattr(AdapterSpec, "connector", lambda *_: lambda: InProcess(adapter))
        Path("malachi-conform.toml").write_text('program = ["no-such-program"]\n')
        return run(arguments), "".join(capsys.readouterr())

    return call


@pytest.mark.parametrize("arguments", [SCENARIO, SEARCH, SMOKE], ids=["run", "check", "smoke"])
@pytest.mark.parametrize("kind", ["welcome", "adapter"])
def test_an_adapter_that_is_out_of_date_is_undecided(kind, arguments, command):
    adapter = Stale(kind)

    code, said = command(adapter, arguments)

    assert code == Exit.UNDETERMINED, said
    assert f"the adapter is out of date: {WHY}" in said
    assert bool(adapter.calls) == (kind != "welcome")


@pytest.mark.parametrize("arguments", [SCENARIO, SEARCH], ids=["run", "check"])
def test_a_crash_of_another_kind_still_fails(arguments, command):
    assert command(Stale("MatchError"), arguments)[0] == Exit.BROKEN


def test_the_reports_are_written_for_an_adapter_that_is_out_of_date(command):
    code, said = command(Stale("welcome"), [*SCENARIO, "--events=events.jsonl"])

    footer = json.loads(Path("events.jsonl").read_text().splitlines()[-1])
    assert code == footer["conclusion"]["exit_code"] == Exit.UNDETERMINED
    assert "\nUNDECIDED: " in said
