"""The verdict on a case says which rules have run, and what the run has left out.

A *case* is a scripted run in TOML. `TARGET` is the header of one with three brokers. The step
`STOP` stops broker b1, and `SERVE` tests liveness: it checks that clients are served. A *frozen
revision* is an earlier version of the target's rules, which older cases still run on.
"""

import json

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.cases.case_files import case_to_toml
from malachi_model.checker.model.cases.case_types import Heading
from malachi_model.extensions.target.model.defects.catalogue import target_defect_named
from malachi_model.extensions.target.model.playing.liveness_options import CONDITIONAL_OPTIONS
from malachi_model.extensions.target.model.simulator.revisions import FIRST, LATEST, REVISIONS
from malachi_model.extensions.target.model.target_cases import case_of_run
from tests.commands.verdicts.of_judge import SERVE, STOP, TARGET

RESTART = STOP.replace("Stop", "Restart")
PRODUCE = """
[[steps]]
type = "Ask"
request = {client = "late", number = 1}
frontend = "f1"
operation = {type = "Produce", topic = "t", records = [{key = "k", value = "a"}]}
"""


def target(revision=LATEST):
    """The text of the case `TARGET`, for the given revision of the protocol."""
    return TARGET.replace("[target]\n", f"[target]\nrevision = {revision}\n")


@pytest.fixture
def judged(tmp_path, capsys):
    """A function that runs `judge` on the texts of cases, and returns the JSON conclusion."""

    def judged(*cases):
        for number, text in enumerate(cases):
            (tmp_path / f"{number}.toml").write_text(text, "utf-8")
        run(["judge", str(tmp_path), "--format", "json"])
        return json.loads(capsys.readouterr().out)["conclusion"]

    return judged


def untested(conclusion):
    """The names of the items that a conclusion lists as untested."""
    return [item["name"] for item in conclusion["items"] if item["status"] == "untested"]


@pytest.mark.parametrize("revision", REVISIONS)
@pytest.mark.parametrize(
    ("steps", "verdict"),
    [
        (SERVE, "PASS"),
        (f'{SERVE}[breaks]\nlaw = "no_acknowledged_record_is_lost"\nstep = 1\n', "FAIL"),
        (STOP, "UNDECIDED"),
    ],
    ids=["pass", "fail", "undecided"],
)
def test_every_verdict_says_if_a_frozen_revision_ran(judged, revision, steps, verdict):
    headline, *others = judged(target(revision) + steps)["lines"]

    assert headline.startswith(verdict)
    assert (f"frozen revision {revision}" in headline) == (revision != LATEST)
    assert any(f"revision = {LATEST}" in line for line in others) == (revision != LATEST)


def test_a_case_without_a_revision_is_not_hidden_among_current_ones(judged):
    """The second of the three cases names no revision, and so runs on the first one."""
    conclusion = judged(target() + SERVE, TARGET + SERVE, target() + SERVE)

    assert conclusion["protocol"] == f"target protocol; target protocol, frozen revision {FIRST}"


def test_a_pass_names_liveness_if_the_faults_were_too_many(judged):
    """The coordinator c1 stops for good, so the second `SERVE` cannot require liveness."""
    conclusion = judged(target() + SERVE + STOP.replace("b1", "c1") + SERVE)

    assert (conclusion["verdict"], untested(conclusion)) == ("PASS", ["liveness"])


@pytest.mark.slow
@pytest.mark.parametrize("option", CONDITIONAL_OPTIONS)
def test_an_option_of_serve_that_was_tried_is_not_called_untested(judged, option):
    """These options add a test only if the cluster's state allows it, so the case first prepares
    that state.
    """
    before = STOP + RESTART
    if option == "adds_a_vnode":
        # It needs a spare vnode, and work for the coordinator: here a full segment.
        before = f"tokens = {{v1 = 0, v2 = 9}}\ngrace = 0\nsegment_max_bytes = 1\n{before}"

    conclusion = judged(f"{target()}{before}{SERVE}{option} = true\n")

    assert (conclusion["verdict"], untested(conclusion)) == ("PASS", [])


def test_a_pass_names_an_option_of_serve_that_was_left_out(judged):
    """`Serve` cuts off a primary only if some step came before it, and here none did."""
    conclusion = judged(f"{target()}{SERVE}cuts_off_a_primary = true\n")

    assert (conclusion["verdict"], untested(conclusion)) == ("PASS", ["cuts_off_a_primary"])


@pytest.mark.parametrize(("expectation", "exit_code"), [("", 0), ('reply = {type = "Ok"}', 3)])
def test_an_expectation_after_the_expected_violation_is_no_pass(judged, expectation, exit_code):
    """A case ends at the violation that it expects, here that of the seeded defect T05.

    A produce after it never runs. If it expects a reply, the verdict is therefore undecided (exit
    code 3).
    """
    counterexample = case_of_run(target_defect_named("T05").play(), Heading("lost"), "T05")

    conclusion = judged(case_to_toml(counterexample) + PRODUCE + expectation)

    assert (conclusion["exit_code"], len(untested(conclusion))) == (exit_code, 1)
