"""`check` passes only what it was asked for and has tried, and all its reports tell one run.

A *scope* is a small cluster to search, and its `findings` are the known bugs that it tolerates.
With the edit `NO_SPLITS`, every split is refused. That violates the invariant which
`WITHOUT_REFUSALS` switches off, so the two together give a *skipped violation*.
"""

import json
import re

import pytest

from malachi_model.checker.check import run as running
from malachi_model.checker.check import selected_scopes
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.processes import REQUEST
from malachi_model.extensions.target.commands.protocol import TARGET_RUNS
from testbed.checkouts import Checkout

pytestmark = pytest.mark.slow
FIXED_SCRIPT = """
frontends = 1
first = ["f1 produces a0", "the consumer reads through f1", "f1 rolls"]
together = [["f1 expires what is more than 0 records"], ["f1 restarts"]]
last = ["f1 produces b0", "the consumer reads through f1"]
"""
ONE_RUN = """
frontends = 1
steps = [
    "1: f1 produces a0 at once",
    "2: the consumer reads through f1",
    "3: f1 rolls at once",
    "4: f1 expires what is more than 0 records at once",
    "5: f1 restarts",
    "6: f1 produces b0 at once",
    "7: the consumer reads through f1",
]
"""
HARMLESS_RUN = """
brokers = 4
replicas = 3
roll_at = 1
leaders = "hashed"
messages = "apart"
steps = [
    "1: t begins at offset 127 in segment 255 at once",
    "2: f1 produces aaa1",
    "2: goes on",
    "3: f1 rolls",
    "3: goes on",
    "3: goes on",
    "4: f2 replaces b4 by b2 in r0.s255",
    "4: goes on",
    "4: goes on",
    "5: f1 replaces b3 by b4 in r0.s255",
    "5: goes on",
]
"""
"""A run in which `late-removal` violates the invariant of one rule, and no client notices."""
ROLL, SPLIT = "1: f1 produces a0 at once; 2: f1 rolls at once", "3: f1 splits r0 at once"
WITHOUT_REFUSALS = "--without", "no_request_fails_without_a_cause"
NO_SPLITS = "reference/keyspace.py", "SMALLEST_SPLITTABLE = 2", "SMALLEST_SPLITTABLE = 64"


@pytest.fixture(scope="module")
def copy(tmp_path_factory):
    """A temporary copy of the project, whose files a test may edit."""
    return Checkout(tmp_path_factory.mktemp("edited"))


def edited(copy, name, old, new):
    """A context in which `old` is replaced by `new` in a file of the copied project."""
    text = (copy.root / name).read_text("utf-8")
    assert old in text
    return copy.edited(name, text.replace(old, new))


@pytest.mark.parametrize(
    ("script", "options"),
    [(FIXED_SCRIPT, ["--repairs", "fetch-topic"]), (ONE_RUN, [])],
    ids=["with a repair", "a single run"],
)
def test_a_scope_that_lists_counterexamples_tolerates_no_other_bug(
    script, options, tmp_path, capsys
):
    """In both scripts, all records expire and the frontend restarts, which triggers one known bug.

    The JSON names it under `holes`. The scope passes if it lists that bug, or has no list at all.
    """

    def check(counterexamples):
        path = tmp_path / f"{len(counterexamples)}.toml"
        path.write_text(f"[mine]\n{counterexamples}\n[mine.world.script]{script}")
        return run(["check", str(path), *options, "--format", "json"])

    assert check("") == Exit.OK
    (bug,) = json.loads(capsys.readouterr().out)["scopes"][0]["holes"]
    assert check(f'findings = ["{bug}"]') == Exit.OK
    assert check('findings = ["late-move"]') == Exit.BROKEN
    assert check("findings = []") == Exit.BROKEN


@pytest.mark.parametrize(
    ("counterexamples", "code"),
    [
        ("", Exit.OK),
        ('findings = ["late-removal"]', Exit.OK),
        ('findings = ["expired-range"]', Exit.BROKEN),
        ("findings = []", Exit.BROKEN),
    ],
)
def test_only_a_listed_bug_excuses_the_invariant_of_a_rule(counterexamples, code, tmp_path, capsys):
    path = tmp_path / "mine.toml"
    path.write_text(f"[mine]\n{counterexamples}\n[mine.world.script]{HARMLESS_RUN}")

    assert run(["check", str(path)]) == code

    violation = "violates a_new_replica_is_named_only_once_it_is_copied"
    assert (violation in capsys.readouterr().out) == (code == Exit.BROKEN)


def test_a_single_run_checks_the_other_invariants_after_a_skipped_violation(copy):
    """The run goes on after the refused split, and its roll reveals a second edit: a seal that is
    too long.
    """
    long_seal = "reference/rolling.py", "Offset(start + final)", "Offset(start + final + 1)"
    scope = f"run:frontends=1,steps={SPLIT}; {ROLL}"

    with edited(copy, *NO_SPLITS), edited(copy, *long_seal):
        done = copy.run("check", scope, *WITHOUT_REFUSALS, "--format", "json")

    headline = json.loads(done.stdout)["conclusion"]["lines"][0]
    assert done.returncode == Exit.BROKEN
    assert "a_recorded_seal_sets_the_counter_to_the_edge" in headline


def test_a_step_that_cannot_happen_is_refused_also_after_a_skipped_violation(copy):
    """The last step delivers a message of operation 1, which has already finished."""
    scope = f"run:frontends=1,steps={SPLIT}; {ROLL}; 1: goes on with message 9"

    with edited(copy, *NO_SPLITS):
        done = copy.run("check", scope, *WITHOUT_REFUSALS)

    assert done.returncode == Exit.USAGE
    assert "no such message is under way" in done.stderr


def test_a_file_s_impossible_step_is_refused_also_after_a_skipped_violation(copy, tmp_path):
    path = tmp_path / "mine.toml"
    path.write_text(f'[mine.world.script]\nsteps = ["{SPLIT}", "3: goes on with message 9"]')

    with edited(copy, *NO_SPLITS):
        done = copy.run("check", str(path), *WITHOUT_REFUSALS)

    assert done.returncode == Exit.USAGE
    assert "no such message is under way" in done.stderr


def test_a_file_s_faults_can_happen_after_a_skipped_violation(copy, tmp_path):
    """The batch is lost only after the refused split.

    `check` must get that far, or it would reject the fault as impossible.
    """
    path = tmp_path / "mine.toml"
    path.write_text("""
        [mine.world]
        faults = 1
        [mine.world.script]
        frontends = 1
        unreliable = ["batches"]
        first = ["f1 splits r0", "f1 produces a0, but the batch is lost"]
        together = [["f1 produces b0"]]
    """)

    with edited(copy, *NO_SPLITS):
        done = copy.run("check", str(path), *WITHOUT_REFUSALS)

    assert done.returncode == Exit.OK, done.stderr


@pytest.mark.long
def test_every_report_numbers_the_steps_of_the_target_alike(copy, tmp_path, monkeypatch):
    """The edit makes a store acknowledge without a majority.

    One `Append` of the counterexample must have the same step number in all four reports.
    """
    scope, page, junit = (tmp_path / name for name in ("mine.toml", "page.md", "junit.xml"))
    scope.write_text('[mine.network]\nrequests = ["p1 asks f1 to produce a"]\n')
    monkeypatch.setitem(copy.variables, "GITHUB_ACTIONS", "true")

    with edited(copy, "reference/target/store.py", "[segment.majority - 1]", "[0]"):
        done = copy.run("check", str(scope), f"--markdown={page}", f"--junit={junit}")

    everything = done.stdout + page.read_text() + junit.read_text().replace("&gt;", ">")
    annotation, terminal, markdown, xml = re.findall(r"(\d+)\. f1 -> b3: Append", everything)
    assert annotation == terminal == markdown == xml


def test_the_page_for_ci_shows_the_shrunk_run_of_the_terminal(tmp_path, capsys):
    page = tmp_path / "page.md"

    run(["check", "client-quiet-range", f"--markdown={page}"])

    steps = re.compile(r"(?m)^ *\d+\. .*")
    assert steps.findall(page.read_text()) == steps.findall(capsys.readouterr().out) != []


def test_an_interrupt_just_before_the_self_test_is_no_pass(monkeypatch, capsys):
    """Ctrl-C arrives in `conclude_edit`, before `check` tests itself on deliberate bugs."""
    monkeypatch.setattr(selected_scopes, "SCOPES", [scope_named("target-blank")])
    monkeypatch.setitem(TARGET_RUNS, Level.QUICK, 1)
    monkeypatch.setattr(
        running, "_conclude_edit", lambda _: monkeypatch.setattr(REQUEST, "is_made", True)
    )

    assert run(["check", "--protocol", "target", "--all-defects", "--jobs=1"]) == Exit.UNFINISHED
    assert "\nUNDECIDED (unfinished): the self-test: " in capsys.readouterr().out


def test_recording_a_scope_that_has_no_place_in_the_record_is_no_pass(copy):
    """Only listed scopes have a recorded size, and `:faults=0` makes an unlisted variant."""
    done = copy.run("check", "client-roll:faults=0", "--record")

    assert done.returncode == Exit.UNDETERMINED
    assert done.stdout.splitlines()[-1].startswith("UNDECIDED (not recorded): ")


@pytest.mark.parametrize("command", ["check", "simulate"])
@pytest.mark.parametrize("name", ["documented", "repaired", "Target"])
def test_a_protocol_in_place_of_a_scope_gets_the_command_to_run(command, name, capsys):
    assert run([command, name]) == Exit.USAGE
    assert f"`malachi-model {command} --protocol {name.lower()}`" in capsys.readouterr().err


def test_a_pass_of_a_users_scope_says_how_few_invariants_applied(tmp_path, capsys):
    file = tmp_path / "idle.toml"
    file.write_text('[idle.world.script]\ntogether = [["time passes"]]\nlast = []\n')

    assert run(["check", str(file)]) == Exit.OK
    assert "Only 3 of 27 invariants applied" in capsys.readouterr().out.splitlines()[-1]
