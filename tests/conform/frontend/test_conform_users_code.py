"""A report is about the user's code: what was tested, and which call went wrong first."""

import sys

import pytest

from malachi_model.checker.calls.environment import new_backend
from malachi_model.checker.calls.operations import operation_with
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, ViewOf
from malachi_model.checker.conform.frontend.playing.suite_run import run_scenario
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.vnodes import DEFAULT_VNODE
from tests.conform.frontend.test_conform_orders_and_pages import with_call
from tests.conform.frontend.test_conform_repairs import bench_of
from tests.support.adapters.conformance import SERVE, created, opened
from tests.support.adapters.javascript_port import conform_port, needs_node

ONE = ("--only", "roll-the-counter-is-set-back")


def line_of(start, said):
    (line,) = (line for line in said.splitlines() if line.startswith(start))
    return line


def test_a_pass_names_the_functions_and_rules_that_were_tested_and_the_others(tmp_path, capsys):
    files = ("--markdown", str(tmp_path / "a.md"), "--html", str(tmp_path / "a.html"))

    assert run(["conform", "run", "--reference", "-v", *ONE, *files]) == Exit.OK

    said = capsys.readouterr().out
    for kind, tested, untested in [
        ("functions", "record_seal", "split_range"),
        ("rules", "ROL-6", "RDG-9"),
    ]:
        yes, no = line_of(f"{kind} tested", said).split("not tested")
        assert (tested in yes, untested in yes, untested in no) == (True, False, True)
    for report in ("a.md", "a.html"):
        assert "ROL-6" in (tmp_path / report).read_text("utf-8")


@needs_node
@pytest.mark.slow
def test_a_pass_names_a_call_that_lists_in_another_order(capsys):
    assert conform_port("--only", "roll-what-is-owed-is-listed-*", changes=["V8"]) == Exit.OK
    assert line_of("passed with other", capsys.readouterr().out).endswith(": due_rolls")


class AtLevel:
    """An adapter that declares another level."""

    def __init__(self, adapter, level):
        self.adapter, self.level = adapter, level

    def handle(self, message, effect):
        """Answer a message."""
        answer = self.adapter.handle(message, effect)
        return answer | {"level": self.level} if message["type"] == "hello" else answer


@pytest.mark.parametrize("declared", ["L1", "L3"])
def test_a_wrong_reply_is_traced_to_the_call_that_spoiled_the_view(declared):
    forgetful = operation_with("put_cache", lambda put, front, view, _: put(front, view, ()))
    unread = (DEFAULT_VNODE,)
    steps = (
        opened(),
        created(),
        BrokerCall("f1", "put_cache", {"view": ViewOf(blank=unread), "unreachable": unread}),
        BrokerCall("f1", "active_range_ids", {"topic": "t"}),
    )
    bench = bench_of(AtLevel(with_call(forgetful), declared))

    mismatch = run_scenario(bench, Scenario("own", new_backend("raft"), steps), "L1").mismatch

    assert (mismatch.first.step, mismatch.first.op, mismatch.first.rule_id) == (
        2,
        "put_cache",
        "RFR-2",
    )
    assert "active_range_ids" in mismatch.key.signature, "lists of known failures still match"


@pytest.mark.long
def test_a_report_at_a_low_level_leads_with_the_first_wrong_call(capsys, golden):
    code = run(["conform", "run", "--level", "L1", *ONE, "--", *SERVE, "--wrong", "D03"])

    said = capsys.readouterr().out
    assert code == Exit.BROKEN
    assert "record_seal: " in line_of("FAIL", said)
    golden("conform run", said)


TALKATIVE = """
import sys
from malachi_model.checker.conform.frontend.stand_ins.defective import faulty_broker_named
from malachi_model.checker.conform.frontend.stand_ins.serving import serve_process

class Talkative:
    adapter = faulty_broker_named("D09").adapter()

    def handle(self, message, effect):
        if "op" in message:
            print("log of", message["op"], file=sys.stderr, flush=True)
        return self.adapter.handle(message, effect)

serve_process(Talkative(), tcp=False)
"""


@pytest.mark.slow
def test_a_failure_shows_the_standard_error_of_its_own_run_alone(capsys):
    earlier = ("--only", "history-a-group-commits")

    code = run(
        ["conform", "run", "--no-shrink", *earlier, *ONE, "--", sys.executable, "-c", TALKATIVE]
    )

    said = capsys.readouterr().out
    assert code == Exit.BROKEN
    assert (said.count("log of record_seal"), said.count("log of commit_offset")) == (1, 0)
