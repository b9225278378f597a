"""Today's callers as a setting of the cluster, and what `findings` says of each bug with them.

The *callers* are the servers around the frontend's rules, either as documented or as in Malachi's
current source. `shortest_run(scope)` returns a run that harms a client, or None.

A *known counterexample*, such as F60, is a known counterexample, and its `status` says whether
Malachi still has it. A range's *leader* is the frontend on the node of its primary. The *horizon*
is the offset at which reads stop.
"""

import json
from dataclasses import replace

import pytest

from malachi_model.checker.bugs.protocol_bugs import PROTOCOL_BUGS
from malachi_model.checker.bugs.today import STATUSES
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.cluster.search.model import ScriptSpace, scripted_model
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.steps.stepping import Stepper
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.rules.repairs import with_dependencies
from malachi_model.checker.rules.rules import RAFT
from malachi_model.checker.rules.todays_rules import protocol_rules
from malachi_model.checker.search.explore import search
from malachi_model.extensions.archive.assumptions.command import PARTS, checklist
from malachi_model.extensions.archive.assumptions.listed import ASSUMPTIONS
from malachi_model.reference.variants import with_todays_behaviour
from tests.support.outputs.schemas import validator
from tests.support.searches.shared_searches import shortest_run

SCRIPTED = [each for each in STATUSES.values() if each.scope]
each_scripted = pytest.mark.parametrize("status", SCRIPTED, ids=lambda each: each.counterexample)


def told(*acts, callers="today", **settings):
    """Return what the trace says of each act, when they happen one after the other."""
    # No faults are allowed (0). Item 1 of a move is the next state.
    script = Script(first=acts, last=(), callers=callers, **settings)
    space = ScriptSpace(
        script,
        0,
        Stepper(script.setup, protocol_rules(callers, frozenset())),
    )
    state, labels = space.first, []
    while moves := space.moves(state):
        labels.append(space.label(state, moves[0]).partition(": ")[2])
        state = moves[0][1]
    return labels


@pytest.mark.slow_except(every=10)
@pytest.mark.long_except(every=5)
@each_scripted
def test_a_script_harms_with_todays_callers_exactly_if_its_counterexample_is_in_the_code(status):
    assert (shortest_run(status.scope) is not None) == status.is_in_code


@pytest.mark.slow_except(every=10)
@pytest.mark.long_except(every=10)
@each_scripted
def test_the_same_script_harms_with_the_documented_callers_unless_the_counterexample_is_new(status):
    """Cutting the scope's name at the colon removes its setting `callers=today`."""
    assert (shortest_run(status.scope.partition(":")[0]) is None) == status.is_new


@pytest.mark.slow_except(every=9)
@pytest.mark.long_except(every=9)
@pytest.mark.parametrize(
    "status", [each for each in SCRIPTED if each.is_in_code], ids=lambda each: each.counterexample
)
def test_a_reachable_counterexample_opens_a_bug_that_its_repairs_close(status):
    """The harmful run triggers a bug that one of the counterexample's repairs is for.

    With them, no run harms.
    """
    found = shortest_run(status.scope)
    opened = {it.name for it in found.facts if isinstance(it, facts.BugTriggered)}
    repairs = with_dependencies(status.repairs)

    assert any({*each.repairs} & {*repairs} for each in PROTOCOL_BUGS if each.name in opened)
    assert shortest_run(f"{status.scope},repairs={'+'.join(repairs)}") is None


def test_only_the_leader_writes_and_serves_a_head():
    said = told("f2 produces a0", "the consumer reads through f2")

    assert said == ["f2 redirects to f1; f1 acknowledges a0", "f2 redirects to f1; r0 gives a0"]


def test_each_range_is_read_at_its_own_leader():
    """The roll moves r1's primary to b2, while r2's is b1.

    So f1 serves r2, and redirects r1 to f2.
    """
    start = ("f1 splits r0", "f1 produces a0", "f1 rolls", "things settle", "f1 produces b0 c2")
    *_, read = told(
        *start, "things settle", "a new consumer reads through f1", brokers=2, leaders="alternating"
    )

    assert read == "r2 gives c2; f1 redirects to f2; r1 gives a0 b0"


def test_a_refresh_ends_the_second_primary_of_f60():
    """Frontend f2 knows only b2, and writes b0 there although f1 has opened the segment on b1.

    After a refresh, it redirects to the real leader.
    """
    acts = ("f2 hears that the brokers are b2", "f1 produces a0", "f2 produces b0", "f2 refreshes")

    assert told(*acts, "f2 produces c0", brokers=2)[-1] == "f2 redirects to f1; f1 acknowledges c0"


def test_the_horizon_serves_a_sealed_segment_without_a_counter_which_f28_lacks():
    """Frontend f2 sees the sealed segment, but has not asked where the range ends.

    Today's callers read up to the seal, and the documented ones return nothing.
    """
    acts = ("f1 produces a0", "f1 rolls", "f2 refreshes its view", "the consumer reads through f2")

    assert told(*acts)[-1] == "r0 gives a0"
    assert told(*acts, callers="documented")[-1] == "r0 gives nothing"


def test_after_a_restart_the_horizon_is_what_a_majority_holds():
    """Only the primary has b0, so the restarted f1 serves just a0."""
    acts = ("f1 produces a0", "f1 produces b0, but it misses every follower", "f1 restarts")

    assert told(*acts, "the consumer reads through f1", brokers=3, replicas=3)[-1] == "r0 gives a0"


def test_the_old_cursor_of_f29_is_refused_until_the_new_log_reaches_it():
    """A consumer is at offset 2 when its topic is recreated.

    With one new record, its read is refused. With three, the cursor looks valid, and it silently
    skips c0 and d0.
    """
    old = (
        "f1 produces a0 b0",
        "the consumer reads through f1",
        "f1 deletes t and creates it again",
    )
    read = "the consumer reads through f1"
    acts = (*old, "f1 restarts", "f1 produces c0", read, "f1 produces d0 e0", read)
    said = told(*acts, callers="v0.28.3")

    assert said[-3] == "r0 gives nothing, then invalid_position"
    assert said[-1] == "r0 gives e0; not delivered: c0 d0"
    assert told(*acts)[-3] == "r1 gives c0", "since v0.30.0, the new topic has a new range"


@pytest.mark.parametrize(("callers", "is_broken"), [("documented", True), ("today", False)])
def test_reads_of_one_node_overlap_only_with_the_documented_callers(callers, is_broken):
    """If two refreshes overlap, the older can undo a commit. Today's callers run one at a time."""
    together = (("f1 refreshes",), ("f1 refreshes",), ("f1 commits r0 at 0.1 for g",))
    script = Script(together=together, last=("f1 is asked",), frontends=1, callers=callers)
    model = scripted_model(
        "overlap", script, 0, with_todays_behaviour(RAFT) if callers == "today" else RAFT
    )

    assert (search(model).trace is not None) == is_broken


@pytest.mark.slow_except(every=5)
@pytest.mark.long_except(every=5)
@pytest.mark.parametrize("start", ["single", "expired", "pair", "empty", "rolled"])
def test_the_open_search_finds_only_bugs_that_are_listed_as_reachable(start):
    assert search(scope_named(f"open-{start}:callers=today,acts=2").build()).trace is None


@pytest.mark.parametrize(
    "name",
    ["roll:callers=today", "open-pair:callers=tomorrow", "open-pair-authoritative:callers=today"],
)
def test_an_invalid_callers_setting_is_refused(name, capsys, golden):
    assert run(["check", name]) == 2
    golden("check", capsys.readouterr().err)


@pytest.mark.slow
def test_a_named_counterexample_says_what_it_is_today(capsys, golden):
    assert run(["findings", "F62"]) == 0
    golden("findings", capsys.readouterr().out, "today:")
    assert run(["findings", "F62", "F72", "--format", "json"]) == 0
    report = json.loads(capsys.readouterr().out)

    assert validator("findings").is_valid(report)
    assert report["today"]["findings"]["F62"]["verdict"] == "fixed"
    assert report["today"]["holes"]["late-move"]["evidence"] == "modelled"


def test_a_verdict_that_the_search_refutes_fails_the_command(monkeypatch, capsys):
    """Malachi has fixed F62. Listing it as reachable contradicts the search."""
    monkeypatch.setitem(STATUSES, "F62", replace(STATUSES["F62"], verdict="reachable"))

    assert run(["findings", "F62"]) == 1
    assert "F62 with today's callers: it is listed as reachable" in "".join(capsys.readouterr())


def test_the_checklist_has_every_question_and_fits_one_page(capsys):
    assert run(["assumptions", "--checklist"]) == 0
    asked = [line for line in capsys.readouterr().out.splitlines() if line.startswith("- [ ] ")]
    questions = [each for part in PARTS for each in part["questions"]]

    for line, each in zip(asked, questions, strict=True):
        assert f"({each['of']})" in line
        assert ("Not today" in line) == each.get("is_broken", False)
    assert len(list(checklist())) <= 45


def test_the_checklist_asks_for_each_assumption_that_an_invariant_rests_on():
    """Its other questions are about counterexamples that cannot happen today.

    Malachi is known to break A21.
    """
    asked = {each["of"]: each for part in PARTS for each in part["questions"]}
    needed = {each.name for each in ASSUMPTIONS if each.invariant}

    assert needed - asked.keys() == {"A18"}  # F14 asks what makes up for it
    assert not any(STATUSES[name].is_reachable for name in asked.keys() - needed)
    assert asked["A21"]["is_broken"]


@pytest.mark.long
def test_a_search_needs_a_harm_that_is_listed_only_for_todays_callers():
    """A believed start offset leaves no complete copy to heal from. No counted scope shows that."""
    report = search(scope_named("open-healing:callers=v0.28.3,faults=0").build())

    causes = {result.name: result.but_for for result in report.laws}
    assert report.trace is None
    assert "refused-command" in causes["records_are_kept_where_the_operator_asked"]
