"""Known failures by cause: written by a run, and expected by the next.

D09 is a seeded defect: a seal can raise the frontend's offset counter, but never lowers it.
"""

from dataclasses import replace
from datetime import date
from pathlib import Path

import pytest

from malachi_model.checker.calls.operations import operation_with
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.checking.mismatches import (
    CallMismatch,
    summarise,
)
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.playing.suite_run import run_scenario
from malachi_model.checker.conform.frontend.results.known_failures import (
    KnownFailure,
    compare_with_known,
    index_entries,
    read_known,
)
from malachi_model.checker.conform.frontend.scenarios.scenarios import shipped_scenario
from malachi_model.checker.conform.frontend.scenarios.walks import walk
from malachi_model.checker.conform.frontend.stand_ins.defective import faulty_broker_named
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.support.differences import ABSENT, PathChange
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.spec.replies import Ok, SegmentExists
from malachi_model.spec.vocabulary import State
from tests.conform.frontend.test_conform_orders_and_pages import with_call
from tests.support.adapters.conformance import SERVE

PATIENT = ("--start-ms", "120000", "--turn-ms", "60000", "--no-shrink")
WRONG = ("--", *SERVE, "--wrong", "D09")


@pytest.mark.slow
def test_written_causes_are_expected_in_their_scenarios_and_missed_once_mended(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    """A written entry tolerates exactly the failures that it was written from.

    Writing it again keeps the reason that the user has filled in. The run fails if the defect shows
    in a further scenario, and also if the listed scenarios pass, as they do on the reference.
    """
    path = tmp_path / "known.toml"
    few = ("conform", "run", *PATIENT, "--only", "roll-the-counter-is-set-back*")
    every = (*few, "--only", "core-headers-count", "--known", str(path))

    assert run([*few, "--write-known", str(path), *WRONG]) == Exit.BROKEN
    assert {each.clause for each in read_known(path)} == {"ROL-6"}
    assert (len(read_known(path)), path.read_text().count("[[known]]")) == (2, 1), "one cause"
    path.write_text(path.read_text().replace('reason = "to be explained"', 'reason = "why"'))
    assert run([*every, "--write-known", str(path), *WRONG]) == Exit.OK
    assert {each.reason for each in read_known(path)} == {"why"}
    assert run([*every, "--only", "roll-a-conflict-converges", *WRONG]) == Exit.BROKEN
    golden("conform run", capsys.readouterr().out)

    assert run([*every, "--reference"]) == Exit.BROKEN
    said = capsys.readouterr().out
    golden("conform run", said)
    for each in read_known(path):
        golden("conform run", said, each.id, each.signature)


@pytest.mark.parametrize(
    ("allowed", "observed", "kinds", "rule"),
    [
        (State.SEALED, State.ACTIVE, ("sealed", "active"), "expected sealed, got active"),
        (True, False, ("True", "False"), "expected True, got False"),
        (2, 1, ("higher", "lower"), "expected a higher number, got a lower number"),
        (None, b"v", ("none", "bytes"), "expected none, got bytes"),
        (ABSENT, 1, ("absent", "int"), "expected nothing, got int"),
        (Ok(), SegmentExists(), ("Ok", "segment_exists"), "expected Ok, got segment_exists"),
        (b"w", b"v", ("bytes", "bytes"), "expected bytes, got another bytes"),
    ],
)
def test_a_difference_keeps_the_forms_that_users_files_have(allowed, observed, kinds, rule):
    place = PathChange("state.heads[t.0]", allowed, observed)

    # Step 0, a read of the frontend "a", with no description and no rule.
    mismatch = CallMismatch("fail/state", 0, "a", "read", "", "", observed, (allowed,), (place,))

    assert mismatch.key == ("", "fail/state read state.heads", rule)
    assert mismatch.symptom == ("fail/state", "read", "state.heads", *kinds)
    assert replace(mismatch, outcome="fail/crash").key.rule.endswith(", got a crash")
    assert "<State" not in "".join(mismatch.lines())
    assert "another" not in summarise(mismatch), "there, only the values say something"


@pytest.mark.slow
def test_a_random_run_continues_after_its_first_failure() -> None:
    broker = faulty_broker_named("D09")
    assert broker is not None
    bench = Bench(lambda: InProcess(broker.adapter()), Limits())

    result = run_scenario(bench, walk("roll", 0), "L3")

    # The defect is in both calls. A run that stopped at once would show only one.
    assert {each.mismatch.op for each in result.failures} == {"record_seal", "record_fence"}


@pytest.mark.parametrize(
    "also",
    [
        '"RDG-3"',
        '[{ clause = "RDG-3" }]',
        '[{ id = "b", signature = 3, clause = "", rule = "r" }]',
    ],
)
def test_what_else_a_mistake_shows_is_listed_whole(also: str, tmp_path: Path, golden) -> None:
    # `also` has to be a list of complete entries. Each of these values is malformed.
    path = tmp_path / "known.toml"
    path.write_text(
        '[[known]]\nid = "a"\nsignature = "s"\nclause = ""\nrule = "r"\nreason = "why"\n'
        f'issue = "none"\nuntil = 2027-01-01\nalso = {also}\n'
    )

    with golden.raises("conform run", CommandError):
        read_known(path)


@pytest.mark.long
def test_a_reason_that_is_written_during_a_run_is_kept(tmp_path):
    """The adapter's wrapper edits the file after the run has started, as a user might."""
    path = tmp_path / "known.toml"
    command = ("conform", "run", *PATIENT, "--only", "roll-the-counter-is-set-back*")
    assert run([*command, "--write-known", str(path), *WRONG]) == Exit.BROKEN
    edits_at_its_start = ("sh", "-c", 'sed -i "s/to be explained/why/" "$0"; exec "$@"', str(path))

    run([*command, "--write-known", str(path), "--", *edits_at_its_start, *WRONG[1:]])

    assert {each.reason for each in read_known(path)} == {"why"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("adapter", "scenario", "cause"),
    [
        (
            faulty_broker_named("D58").adapter(),
            "history-pages-begin-at-the-earliest-listed-start",
            ("RDG-18", "fail/reply read_consume reply", "expected metadata_unavailable, got Page"),
        ),
        (
            with_call(operation_with("produce", lambda _, front, *_rest: (front, SegmentExists()))),
            "core-a-produce-opens-a-segment",
            ("PRD-10", "fail/effect produce effect", "expected CommandEffect, got segment_exists"),
        ),
    ],
)
def test_an_entry_of_a_released_list_matches_a_failure_that_is_now_named_otherwise(
    adapter, scenario, cause
):
    rule_id, signature, rule = cause
    entry = KnownFailure(
        scenario, signature, "", "", date.max, rule_id, rule, frozenset({scenario})
    )

    result = run_scenario(
        Bench(lambda: InProcess(adapter), Limits()), shipped_scenario(scenario), "L3"
    )

    assert result.mismatch.key != cause
    assert compare_with_known(result, index_entries([entry]), date.min).is_expected
