"""A verdict says what became of the user's own invariants, liveness and edits."""

import os
import subprocess
import sys
from contextlib import suppress
from functools import partial
from importlib import import_module
from types import SimpleNamespace

import pytest

from malachi_model import check
from malachi_model.checker.model.common.own_file import OwnFile
from malachi_model.checker.support.errors import ModelError, RuleError
from malachi_model.extensions.target.model.invariants.invariant_checker import (
    OWN,
    SAFETY_INVARIANTS,
)
from malachi_model.extensions.target.model.invariants.own import OwnInvariants
from malachi_model.extensions.target.model.playing.liveness_driver import Driver
from malachi_model.extensions.target.model.playing.player import Player, ViolationError
from malachi_model.extensions.target.model.random.random_runs import play_seed
from malachi_model.extensions.target.model.scopes.bounds import Bounds
from malachi_model.extensions.target.model.scopes.scope_lines import layout_of
from malachi_model.extensions.target.model.simulator.actions import Serve
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.reference.target import frontend
from malachi_model.reference.target.messages import Describe
from testbed.checkouts import COMMAND, ROOT, Checkout
from tests.support.outputs.verdict_blocks import verdict_block

FILE, STORE = "spec/own_invariants.py", "reference/target/store.py"
POLLS = ROOT / "tests/data/long_polls"
SIMULATE = ("simulate", "--protocol", "target", "--runs")
TINY = """
[tiny.network]
brokers = 2
replicas = 2
first = ["p0 asks f1 to produce a"]
requests = ["p1 asks f1 to produce a"]
must_succeed = true
"""
NEVER_APPLIES = """
def a_commit_is_kept(truth, call):
    if call.result != "committed":
        return None
    return None if truth.no_such_method(call) else "the commit is gone"
"""
FORGETS_BUILT_IN = """
def no_acknowledged_record_is_lost(truth, segment, built_in):
    if len(segment.replicas) > 5:
        return "too many replicas"
"""
OTHER = """
def mine(truth, call): return "wrong"
def limited(truth, call, limit): return "wrong"
def of_malachi(metadata): return "wrong"
"""


@pytest.fixture
def load(tmp_path, monkeypatch):
    """Return a function that reads a file of invariants, which may import from `other`."""

    def loaded(text):
        (tmp_path / "other.py").write_text(OTHER, "utf-8")
        (tmp_path / "users.py").write_text(f"from functools import partial\n{text}", "utf-8")
        monkeypatch.syspath_prepend(tmp_path)
        file = OwnFile(import_module("users"))
        return SimpleNamespace(added=OwnInvariants(file, SAFETY_INVARIANTS).added, **vars(file))

    yield loaded
    for name in ("users", "other"):
        sys.modules.pop(name, None)


@pytest.mark.parametrize(
    "text",
    [
        "from other import mine",
        "import other\nmine = partial(other.limited, limit=1)",
        "from other import limited\nmine = partial(limited, limit=1)",
        "mine = lambda truth, call: 'wrong'",
    ],
)
def test_an_invariant_is_checked_however_it_gets_its_name(load, text):
    (invariant,) = load(text).added["call"]

    assert (invariant.__name__, invariant(None, None)) == ("mine", "wrong")


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("def mine(truth, call): return 'a'\ndef mine(truth, call): pass", "hides"),
        ("from other import mine\ndef mine(truth, call): pass", "hides"),
        ("def mine(truth, call): pass\nfrom other import *", "hides"),
        ("from other import limited", "limited is no invariant"),
        ("import other", "inside other"),
        ("ALL = [lambda truth, call: None]", "inside ALL"),
        ("class Mine:\n def holds(self, truth, call): pass", "inside Mine"),
    ],
)
def test_an_invariant_that_would_be_dropped_is_refused(load, text, words):
    with pytest.raises(RuleError, match=words):
        load(text)


def test_an_imported_invariant_of_malachi_is_found(load):
    (found,) = load("from other import of_malachi").of_malachi

    assert found(None) == "wrong"


@pytest.fixture
def tiny(tmp_path):
    (tmp_path / "tiny.toml").write_text(TINY, "utf-8")
    return tmp_path / "tiny.toml"


def test_the_library_lists_an_invariant_that_never_applied(tiny):
    def pages_are_short(_truth, call, limit):
        return not hasattr(call.result, "records") or len(call.result.records) < limit

    result = check(tiny, invariants=[partial(pages_are_short, limit=3)])

    assert (result.verdict, result.not_tested) == ("undecided", ("pages_are_short",))


def test_the_library_counts_what_a_replacement_overrules_and_then_forgets_it(tiny):
    def no_acknowledged_record_is_lost(_truth, segment):
        return len(segment.replicas) < 5

    rules = {"store.committed_end": lambda _segment, copy, _lead: copy.span.end}

    assert "overruled" in str(check(tiny, rules=rules, invariants=[no_acknowledged_record_is_lost]))
    assert check(tiny, rules=rules).invariant == "no_acknowledged_record_is_lost"


def test_an_invariant_at_rest_sees_only_states_without_messages(tiny):
    def all_are_answered(_truth, rest):
        return not rest.nodes["f1"].jobs

    def one_is_answered(truth, _rest):
        return len(truth.calls) == 1

    result = check(tiny, invariants=[all_are_answered])

    assert (result.verdict, result.not_tested) == ("holds", ())
    assert "The run has" in str(check(tiny, invariants=[one_is_answered]))


@pytest.mark.slow
def test_a_deadline_has_to_be_a_number_of_ticks():
    def soon(_truth, _operation):
        return "soon"

    with OWN.extended([soon]), pytest.raises(ModelError, match="a number of ticks"):
        list(map(play_seed, range(20)))


@pytest.fixture(scope="module")
def copy(tmp_path_factory):
    return Checkout(tmp_path_factory.mktemp("own"))


def acknowledging_alone(copy):
    text = copy.with_first_line(STORE, "locate", "_ = frontend")
    return copy.edited(STORE, text.replace("[segment.majority - 1]", "[0]"))


@pytest.mark.slow
def test_random_runs_are_undecided_if_an_invariant_never_applied(copy):
    with copy.edited(FILE, NEVER_APPLIES):
        done = copy.run(*SIMULATE, "1")

    assert done.returncode == 3, done.stderr
    assert f"a_commit_is_kept: {FILE}:5: " in verdict_block(done.stdout)


@pytest.mark.slow
def test_a_named_scope_says_what_it_overruled_and_left_out_also_from_the_cache(copy, tiny):
    with copy.edited(FILE, NEVER_APPLIES + FORGETS_BUILT_IN), acknowledging_alone(copy):
        first, again = (copy.run("check", str(tiny), "--jobs", "1") for _ in range(2))

    claim, _, untested = verdict_block(first.stdout).partition("Not tested:")
    assert first.returncode == 0, first.stdout + first.stderr
    assert "overruled 1 violation of no_acknowledged_record_is_lost" in claim
    assert "a_commit_is_kept" in untested
    assert "the edit of store.locate" in untested
    assert "committed_end" not in untested
    assert "cached" in again.stdout, again.stderr
    assert verdict_block(again.stdout) == verdict_block(first.stdout)


@pytest.mark.slow
def test_a_scope_of_malachi_checks_the_invariant_as_it_is_now(copy):
    def checked(most):
        with copy.edited(FILE, f"def few(metadata):\n    return len(metadata.segments) <= {most}"):
            return copy.run("check", "client-today-routing", "--jobs", "1")

    held, broken = checked(9), checked(0)

    assert held.returncode == 0, held.stdout + held.stderr
    assert "not cached" not in held.stderr
    assert "own-invariant checks" in verdict_block(held.stdout)
    assert broken.returncode == 1
    assert "Harm: few returns False." in broken.stdout


@pytest.mark.slow
def test_an_invariant_of_malachi_is_read_and_reported_without_the_target(copy):
    program = """
import sys
from malachi_model.checker.model.common import own_design, own_invariants
from malachi_model.checker.model.scopes import added_invariants
from malachi_model.checker.versions.evidence import Evidence

assert len(own_invariants.OWN.of_malachi) == 1
assert list(own_design.own_items(Evidence(), ran_target=False))
sys.exit([name for name in sys.modules if ".extensions.target.model." in name] or 0)
"""
    with copy.edited(FILE, "def few(metadata):\n    return len(metadata.segments) <= 9"):
        variables = os.environ | copy.variables
        subprocess.run([sys.executable, "-c", program], cwd=copy.root, env=variables, check=True)


@pytest.mark.slow
def test_the_file_may_import_the_types_of_the_targets_subjects(copy):
    imports = "from malachi_model.extensions.target.model.invariants.own import Change, Rest, Truth"

    with copy.edited(FILE, f"{imports}\ndef never(metadata):\n    return False"):
        assert copy.run("check", "client-today-routing", "--jobs", "1").returncode == 1


@pytest.mark.slow
def test_a_scope_of_malachi_refuses_a_function_that_no_protocol_would_check(copy):
    with copy.edited(FILE, "def few(segments):\n    return False"):
        done = copy.run("check", "client-today-routing", "--jobs", "1")

    assert done.returncode != 0
    assert "few is no invariant" in done.stdout + done.stderr


@pytest.mark.slow
def test_runs_of_another_protocol_name_the_edit_and_the_invariant(copy):
    with copy.edited(FILE, NEVER_APPLIES), acknowledging_alone(copy):
        done = copy.run("simulate", "--runs", "1")

    assert done.returncode == 0, done.stderr
    assert "the edit of store.committed_end" in verdict_block(done.stdout)
    assert "a_commit_is_kept" in verdict_block(done.stdout)


@pytest.mark.slow
def test_the_test_of_a_role_says_what_it_overruled_and_left_out(copy):
    built_in = "a_refused_request_has_no_effect"
    (path,) = (
        str(it.relative_to(ROOT))
        for it in (ROOT / "extensions/target/model/invariants").glob("*.py")
        if f"def {built_in}(" in it.read_text("utf-8")
    )
    program = [*COMMAND, "conform", "serve", "--role", "vnode"]

    with (
        copy.edited(path, copy.with_first_line(path, built_in, "return 'always'")),
        copy.edited(FILE, f"{NEVER_APPLIES}def {built_in}(truth, call): pass"),
    ):
        done = copy.run("conform", "run", "--role", "vnode", "--only", "random-0", "--", *program)

    claim, _, untested = verdict_block(done.stdout).partition("Not tested:")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "overruled" in claim
    assert "a_commit_is_kept" in untested


@pytest.fixture
def with_polls(copy):
    """Return a function that gives the copy long polls and further patches, for one test."""
    applied = []

    def git_apply(name, *options):
        command = ["git", "apply", "-C1", *options, POLLS / f"{name}.patch"]
        subprocess.run(command, cwd=copy.root, check=True)

    def patched(*names):
        for name in ("design", *names):
            git_apply(name)
            applied.append(name)
        return copy

    yield patched
    for name in reversed(applied):
        git_apply(name, "-R")


@pytest.mark.long
@pytest.mark.parametrize(
    "mistake", ["lost-wake-up-at-roll", "never-wakes", "wakes-with-uncommitted"]
)
def test_a_search_finds_a_mistake_in_long_polls(with_polls, mistake):
    scope = "poll-roll" if "roll" in mistake else "poll-two-writers"

    done = with_polls("liveness", f"mistake-{mistake}").run("check", f"{POLLS}/polls.toml:{scope}")

    assert verdict_block(done.stdout).startswith("FAIL (broken)"), done.stderr
    assert "The run has" in done.stdout


@pytest.mark.parametrize(("allowed", "broken"), [(1, {"in_time"}), (2, set())])
def test_a_request_has_to_meet_its_deadline(allowed, broken):
    """This frontend's messages for a request are lost until the second tick."""

    def slow(node, event):
        after, sends = frontend.step(node, event)
        return after, (() if any(job.ticks < 2 for job in after.jobs.values()) else sends)

    def in_time(_truth, _operation):
        return allowed

    player = Player(layout_of(Bounds()), Roles(frontend=slow))
    driver = Driver(player, Serve(0, ("t",)))
    driver.is_due = True
    with OWN.extended([in_time]), suppress(ViolationError):
        driver.ask("f1", Describe("t"))

    assert {violation.invariant for violation in player.violations} == broken


@pytest.mark.long
def test_correct_long_polls_raise_no_alarm(with_polls):
    done = with_polls("liveness").run(*SIMULATE, "300")

    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.long
@pytest.mark.parametrize("role", ["vnode", "store", "frontend", "coordinator"])
def test_the_test_of_a_role_accepts_the_edited_reference(with_polls, role):
    program = [*COMMAND, "conform", "serve", "--role", role]

    done = with_polls().run(
        "conform", "run", "--role", role, "--only", "random-[0-5]", "--", *program
    )

    assert done.returncode == 0, done.stdout + done.stderr
