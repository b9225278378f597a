"""`check --adapter` judges a user's frontend by harm, and passes it only on evidence."""

import json
import subprocess
import sys
import time
from pathlib import Path

import pytest

from malachi_model import check
from malachi_model.checker.calls.wire_values import codec_of
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.searching.search import AdapterSearch, configured
from malachi_model.checker.conform.searching.selection import select
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.verdicts import Failed, Passed, Untested
from malachi_model.reference.machine.state import KEYS
from malachi_model.reference.producing import encoded_size
from malachi_model.spec.vocabulary import Record
from testbed.javascript_port import port_command
from tests.support.adapters import searched_frontends
from tests.support.adapters.javascript_port import needs_node

pytestmark = pytest.mark.slow

SMALL = "machine:produce=1,roll=1"
WITH_A_BUG = "machine:produce=2,roll=1"
WITH_A_FAULT = "machine-stop"
CONFIG = Path("malachi-conform.toml")


@pytest.fixture(autouse=True)
def _in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def checked(capsys):
    """Run `check --adapter`, and return its exit code and all that it has said."""

    def call(*arguments):
        code = run(["check", *arguments, "--adapter"])
        said = capsys.readouterr()
        return code, said.out + said.err

    return call


def configure(*quirks, program=None, **settings):
    program = program or (sys.executable, searched_frontends.__file__, *quirks)
    settings = {"program": program, "start_ms": 120_000, "turn_ms": 60_000, **settings}
    CONFIG.write_text("".join(f"{key} = {json.dumps(it)}\n" for key, it in settings.items()))


def test_a_frontend_keeps_the_racks_that_it_was_told_over_a_restart():
    configure()
    budget = "machine:write=1,relabel=1,restart=1,racks=2,frontends=1"

    found = check(budget, adapter=CONFIG)

    assert (found.verdict, found.states) == ("holds", check(budget).states), str(found)


@pytest.mark.long_except("quirks0", "quirks2")
@pytest.mark.parametrize("quirks", [(), ("no-fork",), ("opaque",), ("L1",), ("own-hash",)])
def test_our_frontend_has_the_states_of_the_reference(quirks):
    configure(*quirks)

    found = check(WITH_A_FAULT, adapter=CONFIG)

    assert (found.verdict, found.states) == ("holds", check(WITH_A_FAULT).states), str(found)


def test_a_seal_keeps_the_day_that_the_machine_gave_it():
    configure()

    found = check("machine-sizes", adapter=CONFIG)

    assert found.verdict == "holds", str(found)


@pytest.mark.parametrize(
    ("quirks", "verdict"),
    [(["patient"], "holds"), (["no-retry"], "broken"), (["patient", "unsigned"], "undecided")],
)
def test_a_retry_that_waits_for_the_clock_is_no_harm(quirks, verdict):
    configure(*quirks)

    found = check(f"{SMALL},lose=1,frontends=1", adapter=CONFIG)

    assert found.verdict == verdict, str(found)


def test_a_pass_says_what_it_covers(checked):
    configure()

    code, said = checked(SMALL, "--junit", "a.xml", "--markdown", "a.md")

    assert code == Exit.OK
    (unused,) = (it for it in said.splitlines() if it.startswith("functions that never ran"))
    assert ("merge_ranges" in unused, "record_fence" in unused) == (True, False)
    assert all("different calls" in it for it in (said, Path("a.md").read_text("utf-8")))
    assert SMALL in Path("a.xml").read_text("utf-8")


def test_a_counterexample_names_the_call_and_becomes_a_regression_test(checked):
    configure("harmful")
    code, said = checked(SMALL, "--out", "runs")
    (saved,) = map(str, Path("runs").glob("*.toml"))
    assert Path(saved).with_suffix(".svg").exists()

    assert code == Exit.BROKEN
    assert "A new process of your adapter has played this run." in said
    assert "The first call that differs from the reference is record_fence" in said
    assert "at step" not in said
    assert checked(saved)[0] == Exit.BROKEN
    configure()
    assert checked(saved)[0] == Exit.OK


@pytest.mark.parametrize(
    ("quirks", "budget", "words"),
    [
        (("harmful", "L1"), SMALL, "differs from the reference is record_fence"),
        (("blind", "own-hash"), "machine:produce=1", "differs from the reference is read_consume"),
        ((), "machine:produce=1,fail_over=1", "No call of this run differs"),
    ],
)
def test_no_call_is_said_to_differ_only_if_none_does(checked, quirks, budget, words):
    configure(*quirks)

    code, said = checked(budget)

    assert (code, words in said) == (Exit.BROKEN, True), said


def test_a_record_has_the_same_size_on_the_wire_with_or_without_a_key():
    configure()
    selection = select(configured(CONFIG), [f"{SMALL},keys=3"], None, ())
    codec, records = codec_of(Record), [Record(key, b"rec-1") for key in KEYS]

    with AdapterSearch(selection.setup) as engine:
        names = engine.frontend_for(selection.budgets[0].scope.machine).names
    sent = [names.to_wire(codec.encode(record)) for record in records]

    received = [codec.decode(it, "record") for it in sent]
    assert None in [record.key for record in received]
    assert [*map(encoded_size, received)] == [*map(encoded_size, records)]
    assert [codec.decode(names.from_wire(it), "record") for it in sent] == records


@pytest.mark.parametrize("quirks", [(), ("own-hash",)])
def test_a_fault_hits_the_primary_and_a_named_budget_fails_for_a_known_bug(quirks):
    configure(*quirks)
    budget = "machine:produce=1,fail_over=1"

    found, ours = check(budget, adapter=CONFIG), check(budget)

    assert found.verdict == "broken"
    assert len(found.run) == len(ours.run) > 1


@pytest.mark.parametrize(("quirks", "kind"), [((), Passed), (("harmful",), Failed)])
def test_a_default_budget_excuses_only_the_harms_of_the_reference(quirks, kind):
    configure(*quirks)
    selection = select(configured(CONFIG), [WITH_A_BUG], None, ())

    with AdapterSearch(selection.setup) as engine:
        result = engine.search(selection.budgets[0]._replace(excused="the reference's harms"))

    assert isinstance(result.item, kind)
    assert result.has_known_bugs == (kind is Passed)


@pytest.mark.long
def test_a_frontend_that_learns_sooner_is_not_blamed_for_an_open_bug():
    configure("today", "v0.30.0", protocol="v0.28.3")  # it learns from a refused registration
    selection = select(configured(CONFIG), ["machine:write=4,close=2"], None, ())
    budget = selection.budgets[0]._replace(excused="the reference's harms", is_default=True)

    with AdapterSearch(selection.setup) as engine:
        result = engine.search(budget)

    assert isinstance(result.item, Passed)
    assert result.has_known_bugs


@pytest.mark.parametrize(
    ("quirks", "expected", "words"),
    [
        (("no-digest",), Exit.UNDETERMINED, "a function `digest`"),
        (("no-digest", "harmful"), Exit.BROKEN, "A new process"),
        (("hidden",), Exit.UNDETERMINED, "fences_to_send"),
        (("missing",), Exit.UNDETERMINED, "record_fence: the adapter does not have this call"),
        (("crash",), Exit.BROKEN, "record_fence: it crashed (other): no clause"),
        (("exit",), Exit.BROKEN, "record_fence: the adapter"),
    ],
)
def test_what_keeps_a_frontend_from_passing_is_named(checked, quirks, expected, words):
    configure(*quirks)

    code, said = checked(SMALL)

    assert (code, words in said) == (expected, True), said


def test_a_kind_of_read_that_a_frontend_lacks_costs_no_budget(checked):
    configure("no-stream_history", "no-read_history")

    code, said = checked("machine:write=1,audit=1,frontends=1")

    assert code == Exit.OK, said
    assert "read_history and stream_history (the adapter lacks them" in said


def test_the_other_reads_of_such_a_frontend_are_still_judged(checked):
    configure("no-stream_history", "no-read_history", "blind")

    code, said = checked("machine:write=1,audit=1,frontends=1")

    assert code == Exit.BROKEN
    assert "differs from the reference is read_consume" in said


def test_a_frontend_that_counts_without_end_is_undecided_and_told_what_grows(checked):
    configure("counting")

    code, said = checked("machine:produce=1,roll=1,lose=1,send_fences=any,frontends=1")

    assert code == Exit.UNDETERMINED, said
    assert "fences_to_send each changed a part of its digest" in said
    assert checked(SMALL)[0] == Exit.OK, "a budget that bounds the counter is searched"


FORGETFUL = ("forgetful", "adopt_offsets", "fences_to_send")


def test_a_field_that_the_digest_forgets_is_undecided_and_names_the_function(checked):
    configure(*FORGETFUL)

    code, said = checked(SMALL)

    assert (code, "one digest, record_fence gave" in said) == (Exit.UNDETERMINED, True), said
    assert check(SMALL, adapter=CONFIG).verdict == "undecided"


def test_a_default_budget_tests_the_digest_too():
    configure(*FORGETFUL)
    selection = select(configured(CONFIG), ["machine"], None, ())
    (budget,) = (it for it in selection.budgets if it.scope.name == "machine-wait")

    with AdapterSearch(selection.setup) as engine:
        item = engine.search(budget).item

    assert (type(item), item.kind) == (Untested, "hidden state")


def test_a_state_is_not_called_unreachable_on_the_word_of_a_wrong_digest(checked):
    configure(*FORGETFUL)
    Path("mine.py").write_text("def never(state):\n    return state.produced > 1\n")

    assert checked(SMALL, "--reach", "mine.py:never")[0] == Exit.UNDETERMINED


@pytest.mark.long
def test_a_hang_fails(checked):
    configure("hang", turn_ms=3_000)

    code, said = checked(SMALL)

    assert (code, "record_fence: the adapter" in said) == (Exit.BROKEN, True), said


def test_a_search_that_is_cut_short_does_not_pass(checked):
    configure()

    assert checked(WITH_A_FAULT, "--max-states", "5")[0] == Exit.UNFINISHED


def test_a_request_to_stop_ends_the_audit_of_the_calls(monkeypatch):
    configure()
    selection = select(configured(CONFIG), [SMALL], None, ())

    with AdapterSearch(selection.setup) as engine:
        engine.search(selection.budgets[0])
        monkeypatch.setattr(REQUEST, "is_made", True)
        (doubt,) = engine.doubts()

    assert doubt.kind == "unfinished"


def test_sigterm_ends_a_call_that_the_adapter_does_not_answer():
    configure("hang", turn_ms=600_000)
    command = [sys.executable, "-m", "malachi_model.checker", "check", SMALL, "--adapter"]

    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        while process.poll() is None and not Path("hanging").exists():
            time.sleep(0.05)
        process.terminate()
        said = process.communicate()[0]

    assert (process.returncode, "it was interrupted" in said) == (Exit.UNFINISHED, True), said


QUESTIONS = '''
def never_sealed(state):
    """No segment is sealed."""
    return not sealed(state)

def sealed(state):
    """A segment is sealed."""
    return any(it.state.value == "sealed" for it in state.metadata.segments.values())
'''


def test_questions_are_asked_of_the_users_frontend(checked):
    configure()
    Path("mine.py").write_text(QUESTIONS)

    assert checked(SMALL, "--invariant", "mine.py:never_sealed")[0] == Exit.BROKEN
    assert checked(SMALL, "--reach", "mine.py:sealed")[0] == Exit.OK
    assert checked("machine:produce=1", "--reach", "mine.py:sealed")[0] == Exit.BROKEN


def test_a_file_changes_the_machine_around_the_users_frontend(checked):
    configure()
    Path("mine.py").write_text(
        "def append(original, log, new):\n    return log, original(log, new)[1]\n"
    )

    code, said = checked(SMALL, "--with", "mine.py")

    assert code == Exit.BROKEN
    assert "broken: acknowledged_is_durable" in said


@pytest.mark.parametrize(("budget", "expected"), [("", Exit.OK), (",lose=2", Exit.BROKEN)])
def test_liveness_is_asked_of_the_users_frontend(checked, budget, expected):
    configure()
    Path("q.py").write_text(
        "def sent(state): return state.produced > 0\n"
        "def acked(state): return bool(state.acknowledged)\n"
    )

    code, said = checked(f"machine:produce=1{budget}", "--leads-to", "q.py:sent", "q.py:acked")

    assert code == expected, said


def test_json_has_the_counterexample(checked):
    configure("harmful")

    code, said = checked(SMALL, "--format", "json")

    (budget,) = json.loads(said)["adapter"]["budgets"]
    assert (code, budget["name"], bool(budget["trace"])) == (Exit.BROKEN, SMALL, True)


@pytest.mark.parametrize("is_fixed", [False, True])
def test_the_budget_of_a_fixed_bug_has_to_hold(is_fixed):
    bug = "counter-off-edge"
    configure("today", *[bug] * is_fixed, protocol="today", fixed=[bug])
    selection = select(configured(CONFIG), ["machine"], None, ())

    with AdapterSearch(selection.setup) as engine:
        result = engine.search(selection.budgets[0])

    assert result.budget.bug == bug
    assert isinstance(result.item, Passed if is_fixed else Failed)


@pytest.mark.parametrize(
    ("quirks", "expected", "is_exhaustive"),
    [((), Exit.OK, True), (("no-digest",), Exit.OK, False), (("harmful",), Exit.BROKEN, True)],
)
def test_the_strict_verdict_compares_the_calls_of_a_search(capsys, quirks, expected, is_exhaustive):
    configure(*quirks)

    code = run(["conform", "run", "--exhaustive", SMALL, "--only", "local-*", "--no-shrink"])

    said = capsys.readouterr().out
    assert (code, "not exhaustive" not in said) == (expected, is_exhaustive), said


@needs_node
def test_a_frontend_in_another_language_holds(checked):
    configure(program=port_command())

    assert checked(SMALL, WITH_A_FAULT)[0] == Exit.OK


def test_only_the_option_starts_the_users_program(checked):
    configure(program=(sys.executable, "-c", "open('started', 'w')"))

    assert run(["check", SMALL]) == Exit.OK
    assert not Path("started").exists()
    assert checked(SMALL)[0] != Exit.OK
    assert Path("started").exists()


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["roll"], "an adapter needs the machine"),
        ([SMALL, "--record"], "--record does not go with --adapter"),
        ([SMALL, "--config", "absent.toml"], "absent.toml"),
    ],
)
def test_bad_input_is_refused(checked, arguments, words):
    configure()

    code, said = checked(*arguments)

    assert (code, words in said) == (Exit.USAGE, True), said


def test_a_missing_configuration_is_explained(checked):
    code, said = checked(SMALL)

    assert (code, "conform init" in said) == (Exit.USAGE, True)
