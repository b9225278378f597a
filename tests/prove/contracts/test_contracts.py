"""`prove` proves the contracts, records them, and passes no edit that it has not covered."""

import json
import os
import subprocess
import sys

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.invariants import of_harm as harm
from malachi_model.checker.invariants.bindings import all_invariants
from malachi_model.checker.prove.contracts import record
from malachi_model.checker.prove.contracts.claims import CLAIMS, INVARIANTS_OF
from malachi_model.checker.prove.contracts.record import Record, recorded_claims
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.traceability.properties import NAMED
from malachi_model.spec.premises import is_tempting
from testbed.checkouts import ROOT, Checkout
from testbed.pinned_patches import patched
from tests.support.outputs.schemas import validator

STALE = "the recorded proof is stale: run `make record`"
ROLLING = "reference/rolling.py"
LIMITED = "in due_rolls(front)", "in due_rolls(front)[: 1 << 16]"


@pytest.mark.slow
@pytest.mark.parametrize("protocol", CLAIMS)
def test_the_record_is_current_and_has_every_claimed_invariant(protocol):
    last = Record(CLAIMS[protocol])
    proved = {invariant for name in last.obligations for invariant in last.proved_in(name)}

    assert recorded_claims(protocol), STALE
    assert proved >= {*CLAIMS[protocol].invariants}


@pytest.mark.slow
def test_a_record_that_was_changed_by_hand_counts_for_nothing(tmp_path, monkeypatch):
    text = (record.FOLDER / "today.json").read_text("utf-8")
    (tmp_path / "today.json").write_text(text.replace("rolling.owe_roll ", ""))
    monkeypatch.setattr(record, "FOLDER", tmp_path)

    assert recorded_claims("today") is None


def test_a_claimed_property_lists_every_invariant_that_cites_it():
    """The exceptions can be violated while the property's sentence stays true."""
    exceptions = {
        ("S9", "a_recorded_seal_sets_the_counter_to_the_edge"),  # S9 says when, not to what
        ("S24", "no_copy_goes_that_the_control_plane_names"),  # S24 says nothing of copies
    }
    claimed = {name for claims in CLAIMS.values() for name in claims.properties}

    missing = [
        (cited, name)
        for name, invariant in all_invariants().items()
        if not is_tempting(invariant) and name not in harm.INVARIANTS
        for cited in claimed.intersection(NAMED.findall(invariant.__doc__))
        if name not in INVARIANTS_OF[cited]
    ]

    assert set(missing) == exceptions


@pytest.mark.long
@pytest.mark.early
@pytest.mark.parametrize("protocol", CLAIMS)
def test_all_contracts_of_a_protocol_are_proved(protocol, capsys):
    code = run(["prove", "--contracts", "--protocol", protocol, "--format", "json"])

    report = json.loads(capsys.readouterr().out)
    assert (code, report["contracts"]["properties"]) == (Exit.OK, CLAIMS[protocol].properties)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "code", "proved"),
    [
        ("s10", Exit.OK, ["S10"]),
        ("S10 --timeout 0.001", Exit.UNDETERMINED, []),
        ("--contracts --defect D46", Exit.BROKEN, []),
    ],
)
def test_only_a_finished_proof_names_a_property(arguments, code, proved, capsys):
    assert recorded_claims("documented"), STALE
    assert run(["prove", *arguments.split(), "--jobs=1", "--format=json"]) == code

    report = json.loads(capsys.readouterr().out)
    validator("prove").validate(report)
    assert report["contracts"]["properties"] == proved


@pytest.mark.parametrize(
    "arguments",
    [
        "S3",
        "S7",
        "S99",
        "reading",
        "S22 --protocol today",
        "S12 --record",
        "S12 a_range_has_at_most_one_head",
        "--contracts nothing",
        "--contracts --segments 4",
        "--contracts --protocol target",
        "--contracts --repaired --without keep-edge --record",
    ],
)
def test_what_is_not_claimed_cannot_be_proved_or_recorded(arguments, capsys, golden):
    assert run(["prove", *arguments.split()]) == Exit.USAGE
    golden("prove", capsys.readouterr().err)


@pytest.fixture(scope="module")
def copy(tmp_path_factory):
    return Checkout(tmp_path_factory.mktemp("contracts"))


def edited(copy, function, line):
    return copy.edited(ROLLING, copy.with_first_line(ROLLING, function, line))


@pytest.mark.slow
def test_each_guard_stops_an_edit_that_is_wrong_only_beyond_the_bounds(copy):
    assert recorded_claims("documented"), STALE
    lines = {
        "forget_fence": "if roll.range_id.topic == 'orders': return front",
        "request_rolls": "segments = [*segments][:5000]",
        "is_awaiting_fence": "due_rolls(front)",
    }
    with (
        edited(copy, *lines.popitem()),
        edited(copy, *lines.popitem()),
        edited(copy, *lines.popitem()),
    ):
        done = copy.run("prove", "--edited", "--record", "--jobs=1")

    assert done.returncode == Exit.UNDETERMINED
    for words in (
        "'orders'` is true",
        "constant 5,000",
        "request_rolls: it is edited",
        "a new way",
    ):
        assert words in done.stdout


def proof_after(copy, old, new, *options):
    text = (ROOT / ROLLING).read_text("utf-8")
    assert text.count(old) == 1
    with copy.edited(ROLLING, text.replace(old, new)):
        done = copy.run("prove", "--edited", "--jobs=1", "--format=json", *options)
    validator("prove").validate(report := json.loads(done.stdout))
    return done.returncode, report


@pytest.mark.slow
def test_sending_only_the_first_due_fence_is_refuted_even_with_the_assumption(copy):
    code, report = proof_after(
        copy, "in due_rolls(front)", "in due_rolls(front)[:1]", "--assume-uniform"
    )

    assert code == Exit.BROKEN
    assert report["steps"][-1]["laws"][0]["law"] in INVARIANTS_OF["S25"]


@pytest.mark.slow
def test_the_assumption_excuses_no_new_limit(copy):
    code, report = proof_after(copy, *LIMITED, "--assume-uniform")

    assert code == Exit.UNDETERMINED
    assert "new constant 65,536" in str(report["conclusion"])


AGE_ROLLS = "coordinating.age_rolls"
UNRUN = "reference/coordinating.py", "age_rolls", "return ()"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("edit", "words"),
    [
        (UNRUN, AGE_ROLLS),
        ((ROLLING, "forget_fence", "if roll.range_id.topic == 'x': return front"), "'x'` is true"),
    ],
    ids=["function", "branch"],
)
def test_the_assumption_excuses_no_code_that_never_ran(copy, edit, words):
    with copy.edited(edit[0], copy.with_first_line(*edit)):
        done = copy.run("prove", "--edited", "--assume-uniform", "--jobs=1")

    assert (done.returncode, words in done.stdout) == (Exit.UNDETERMINED, True), done.stdout


@pytest.mark.slow
def test_the_verdict_names_a_function_that_is_listed_as_not_run(copy):
    path, table = "checker/prove/contracts/claims.toml", "[not_run]\n"
    listed = (ROOT / path).read_text("utf-8").replace(table, f'{table}"{AGE_ROLLS}" = "a test"\n')

    with copy.edited(path, listed), copy.edited(UNRUN[0], copy.with_first_line(*UNRUN)):
        done = copy.run("prove", "--edited", "--jobs=1", "--format=json")

    assert done.returncode == Exit.OK
    assert AGE_ROLLS in json.loads(done.stdout)["conclusion"]["lines"][0]


@pytest.mark.slow
def test_the_verdict_names_what_the_recorded_proof_has_assumed(capsys):
    assert Record(CLAIMS["repaired"]).assumed

    assert run(["prove", "--repaired", "--contracts", "--edited", "--format=json"]) == Exit.OK

    assert "--assume-uniform" in json.loads(capsys.readouterr().out)["conclusion"]["lines"][0]


@pytest.mark.long
def test_the_assumption_excuses_a_constant_that_is_listed_as_harmless(copy):
    path, table = "checker/prove/contracts/claims.toml", "[harmless_constants]\n"
    text = (ROOT / path).read_text("utf-8")

    with copy.edited(path, text.replace(table, f'{table}"rolling.fences_to_send" = [65536]\n')):
        code, _ = proof_after(copy, *LIMITED, "--assume-uniform")

    assert code == Exit.OK


@pytest.mark.slow
def test_swapping_two_independent_tests_needs_no_assumption(copy):
    swap = "is_active and segment.replica_set", "segment.replica_set and is_active"

    code, report = proof_after(copy, *swap)

    assert code == Exit.OK
    assert "--assume-uniform" not in str(report["conclusion"])


@pytest.mark.long
def test_a_proof_that_rests_on_the_assumption_says_so_and_so_does_its_record(tmp_path):
    edit = Checkout(tmp_path), "in due_rolls(front)", "in list(due_rolls(front))"

    code, first = proof_after(*edit, "--assume-uniform", "--record")
    _, later = proof_after(*edit)

    assert code == Exit.OK
    assert all("--assume-uniform" in it["conclusion"]["lines"][0] for it in (first, later))
    assert "rolling.fences_to_send" in later["contracts"]["assumptions"][-1]


SMALL_CHECK = """
from malachi_model.checker.check import selected_scopes
from malachi_model.checker.protocols import protocols
from malachi_model.checker.commands.main import run
selected_scopes.SCOPES = [selected_scopes.scope_named("client-wiping-repaired")]
protocols.RUNS[protocols.Level.QUICK] = protocols.GUIDED_FACTOR = 1
run(["check", "--repaired", "--jobs=1", "--format=json"])
"""


@pytest.mark.slow
@pytest.mark.long_except(every=2)
@pytest.mark.parametrize(
    ("line", "verdict", "held"),
    [
        ("if roll.start_offset > 10**12: return front", "refuted", []),
        ("front = replace(front)", "proved", ["forget_fence"]),
    ],
)
def test_a_check_proves_only_the_contracts_that_run_an_edit(copy, line, verdict, held):
    with edited(copy, "forget_fence", line):
        text = subprocess.check_output(
            [sys.executable, "-c", SMALL_CHECK], env=os.environ | copy.variables, cwd=copy.root
        )

    (news,) = (runs["proof"] for runs in json.loads(text)["edit"]["protocols"])
    assert (news["verdict"], news["held"], news["not_tried"]) == (verdict, held, [])


@pytest.mark.long
@pytest.mark.parametrize(
    "patch", sorted((ROOT / "tests/data/contract_edits").iterdir()), ids=lambda patch: patch.stem
)
def test_each_harmful_edit_is_refuted_and_no_refactoring_is(copy, patch):
    protocol = patch.read_text("utf-8").split()[1]

    with patched(copy, patch):
        done = copy.run("prove", "--contracts", "--edited", f"--protocol={protocol}", "--jobs=1")

    is_harmful = patch.name.startswith("harmful")
    if patch.stem == "refactoring-keep-view-one-replace":
        # The comparison does not know that setting a field to its own value changes nothing.
        assert done.returncode == Exit.UNDETERMINED
        assert "--assume-uniform" in done.stdout, "only a safeguard may stop it"
    else:
        assert done.returncode == (Exit.BROKEN if is_harmful else Exit.OK)
