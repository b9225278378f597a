"""The exhaustive scopes of the target: their models, their counterexamples and their mistakes."""

from dataclasses import replace

import pytest

from malachi_model.checker.commands import main
from malachi_model.checker.model.scopes.own_scopes import mistakes_in
from malachi_model.checker.model.scopes.scopes import TARGET_SCOPES
from malachi_model.checker.search.contract import check_contract
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.wording import DataFileError
from malachi_model.extensions.target.model.invariants.invariant_checker import SAFETY_INVARIANTS
from malachi_model.extensions.target.model.invariants.operator_invariants import OPERATOR_INVARIANTS
from malachi_model.extensions.target.model.random.random_runs import play_script
from malachi_model.extensions.target.model.scope_model import build_model
from malachi_model.extensions.target.model.scopes.bounds import Bounds, LineError
from malachi_model.extensions.target.model.scopes.history_variables import SAFETY
from malachi_model.extensions.target.model.scopes.scope_runs import harm_of, run_of
from malachi_model.extensions.target.model.scopes.target_settings import network_table
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.extensions.target.scopes.target_scopes import bounds_of, target_entries
from malachi_model.reference.target import store, vnode
from malachi_model.reference.target.events import Delivery, Start
from malachi_model.reference.target.messages import Append, Handover, Send, SendTail, Stored
from malachi_model.reference.target.values import Disk

ALONE = Bounds(brokers=1, replicas=1, requests=("p1 asks f1 to produce a",))
ROLLED = replace(ALONE, requests=(*ALONE.requests, "p1 asks f1 to roll t/r0"))


def bounds(name, **changes):
    """The bounds of a named scope, with some of them changed."""
    return replace(bounds_of(name, target_entries()), **changes)


def counterexample(limits, roles=Roles(), invariants=SAFETY):
    """Search a scope, and return its model and its counterexample, which may be None."""
    model = build_model("test", limits, roles, invariants)
    return model, search(model, options=Options(workers=1)).trace


def store_that_keeps_its_disk_id(node, event):
    """A faulty store that reuses the id of its first disk after losing that disk."""
    if isinstance(event, Start) and node.disk.id == store.BLANK:
        return replace(node, disk=Disk(node.disk.broker, 0)), ()
    return store.step(node, event)


def store_that_tells_the_next_offset(node, event):
    """A faulty store that acknowledges each batch with an offset that is one too high."""
    node, sends = store.step(node, event)
    return node, tuple(
        Send(to, replace(it, offset=it.offset + 1) if isinstance(it, Stored) else it)
        for to, it in sends
    )


def store_that_stores_a_batch_again(node, event):
    """A faulty store that duplicates its only record when another append arrives."""
    if isinstance(event, Delivery) and isinstance(append := event.message, Append):
        copy = node.copies.get(append.segment.id)
        if copy is not None and len(copy.span.records) == 1:
            span = copy.span.followed_by(copy.span)
            copy = replace(copy, span=span, size=span.size)
            node = replace(node, copies=node.copies.set(append.segment.id, copy))
    return store.step(node, event)


def vnode_that_joins_again(node, event):
    """A faulty vnode that accepts a repeated handover as if it were the first."""
    if isinstance(event, Delivery) and isinstance(event.message, Handover):
        node = replace(node, ring=frozenset())
    return vnode.step(node, event)


@pytest.mark.parametrize("scope", TARGET_SCOPES, ids=lambda scope: scope.name)
@pytest.mark.slow_except(every=5)
def test_a_scope_has_goals_and_every_invariant_of_safety(scope):
    model = scope.build()

    check_contract(model)
    assert model.goals
    assert {invariant.name for invariant in (*model.laws, *model.step_laws)} == {
        each.__name__ for each in SAFETY_INVARIANTS if each not in OPERATOR_INVARIANTS
    }


def test_no_step_reads_another_node_than_its_own():
    limits = bounds("target-failover")
    nodes = {"f1", "f2", "b1", "b2", "b3", "v1", "c1"}

    assert {len(nodes & set(step.reads)) for step in build_model("test", limits).steps} == {1}


@pytest.mark.parametrize(
    ("limits", "roles", "invariant"),
    [
        pytest.param(
            bounds("target-failover", faults=("b1 loses its disk",), goals={}),
            Roles(store=store_that_keeps_its_disk_id),
            "the_copies_of_a_segment_agree",
            marks=pytest.mark.slow,
        ),
        (
            ALONE,
            Roles(store=store_that_tells_the_next_offset),
            "a_producer_is_told_where_its_records_are",
        ),
        (
            replace(ROLLED, repeats=True),
            Roles(store=store_that_stores_a_batch_again),
            "a_batch_is_stored_at_most_once",
        ),
        pytest.param(
            bounds("target-vnodes"),
            Roles(vnode=vnode_that_joins_again),
            "no_record_expires_before_its_time",
            marks=pytest.mark.slow,
        ),
    ],
    ids=["disk", "answer", "repeat", "handover"],
)
def test_the_checker_of_the_random_runs_confirms_a_counterexample(limits, roles, invariant):
    """A search finds each faulty role's violation, and the simulator replays it step for step."""
    model, trace = counterexample(limits, roles)
    run = run_of(model, trace)

    again = play_script(run.player.network.layout, run.script, roles)

    assert trace.law.name == invariant
    assert (invariant, harm_of(model, trace)) in again.player.violations
    assert len(again.player.played) == len(run.script)


def test_a_message_arrives_twice_only_where_the_scope_says_so():
    """This store's bug needs a duplicate `Append`, so without `repeats` there
    is no counterexample.
    """
    assert counterexample(ROLLED, Roles(store=store_that_stores_a_batch_again))[1] is None


def test_a_store_gets_what_it_sends_to_itself():
    """The store b1 asks itself for records.

    Its reply, `Tail`, shows that the request has arrived.
    """

    def echoing(node, event):
        node, sends = store.step(node, event)
        if isinstance(event.message, Append):
            return node, (Send("b1", SendTail(event.message.segment, 0, "b1")), *sends)
        return node, sends

    limits = replace(ALONE, goals={"it answers itself": ("b1 -> b1: Tail",)})

    report = search(build_model("test", limits, Roles(store=echoing)))

    assert (report.verdict, report.goals[0].reached) == ("holds", True)


def test_a_violation_in_the_first_run_is_a_counterexample_with_its_messages():
    """The wrong offset is already reported during the setup lines, `first`, before the search."""
    limits = replace(ALONE, first=("p0 asks f1 to produce a",))

    model, trace = counterexample(limits, Roles(store=store_that_tells_the_next_offset))

    assert trace.moves[-1].label == "b1 -> f1: Stored p0.1 at offset 1 of t/r0/s0"
    assert trace.law.name in run_of(model, trace).broken


def test_a_request_without_an_answer_breaks_a_scope_that_must_succeed():
    limits = replace(ALONE, must_succeed=True, lost=("b1 -> f1",))

    model, trace = counterexample(limits)

    assert trace.law.name == "every_valid_request_succeeds"
    assert harm_of(model, trace).startswith("p1.1 gets no answer")
    assert "nodes retry only at a tick" in harm_of(model, trace)
    assert counterexample(replace(limits, lost=()))[1] is None


@pytest.mark.slow
def test_saving_a_run_that_only_waits_says_that_its_replay_shows_no_violation(tmp_path, capsys):
    """The store's replies are lost, so the produce never ends. No single step is a violation."""
    scope = tmp_path / "mine.toml"
    scope.write_text(
        "[mine.network]\nbrokers = 1\nreplicas = 1\nmust_succeed = true\n"
        'requests = ["p1 asks f1 to produce a"]\nlost = ["b1 -> f1"]\n'
    )

    assert main.run(["check", str(scope), "--out", str(tmp_path / "out")]) == Exit.BROKEN
    assert "replaying it will not show the violation" in capsys.readouterr().err


def test_a_users_own_invariant_is_checked_beside_the_others():
    def no_segment_has_a_record(truth, segment):
        """Nothing is ever stored."""
        return "there is one" if truth.content(segment).records else None

    own = replace(SAFETY, of_segments=(*SAFETY.of_segments, no_segment_has_a_record))

    model, trace = counterexample(ALONE, invariants=own)

    assert (trace.law.sentence, harm_of(model, trace)) == (
        "Nothing is ever stored.",
        "there is one",
    )
    assert trace.moves[-1].label == "f1 -> b1: Append p1.1 to t/r0/s0"


def test_a_goal_is_reached_only_if_one_state_meets_all_its_conditions():
    """Once the client has its result, the copy is open, but the `Append` is no longer in flight."""
    goals = {
        "together": ("p1.1 gets Placement", "b1 has t/r0/s0 open"),
        "apart": ("p1.1 gets Placement", "f1 -> b1: Append"),
    }

    report = search(build_model("test", replace(ALONE, goals=goals)))

    assert [(goal.name, goal.reached) for goal in report.goals] == [
        ("together", True),
        ("apart", False),
    ]


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        ({"requests": ("p1 asks f2 to produce a",)}, "names f2, where one of f1 belongs"),
        ({"requests": ("p1 asks f1 to fly",)}, "has no operation"),
        ({"requests": ("r1 asks f1 to consume up to 2",)}, "has no operation"),
        ({"requests": ("r1 asks f1 to consume t/r0 up to two",)}, "a word such as 0"),
        ({"requests": ("p1 asks f1 to roll r0",)}, "a word such as t/r0"),
        ({"requests": ("o1 asks f1 to add b2",)}, "raise `newcomers`"),
        ({"requests": ("o1 asks f1 to retire b2",)}, "names b2, where one of b1 belongs"),
        ({"requests": ("f1 ticks",)}, "is no request"),
        ({"faults": ("b1 explodes",)}, "is no action"),
        ({"first": ("b1 has a clock that is slow",)}, "sets no clock"),
        ({"first": ("b1 has a clock that is -5 ms ahead",)}, "with no sign"),
        ({"first": ("b1 has a clock that is 5 ms behind",)}, "put `5 ms pass` before it"),
        ({"first": ("1,5 ms pass",)}, "a whole number of milliseconds"),
        ({"first": ("c1 has a clock that is right",)}, "names c1"),
        ({"first": ("b1 finds t/r0/s0 damaged",)}, "cannot happen"),
        ({"first": ("f1 ticks; slow: f1 -> b1",)}, "one of late, lost"),
        ({"lost": ("f1 to b1",)}, "selects no messages"),
        ({"lost": ("f1 -> b1: Apend",)}, "names Apend"),  # codespell:ignore
        ({"goals": {"it": ("p1.1 smiles",)}}, "is no condition"),
        ({"goals": {"it": ("f1 -> f1: Append",)}}, "no message can arrive"),
        ({"goals": {"it": ()}}, "without a condition"),
    ],
)
def test_a_wrong_line_is_refused_with_what_belongs_there(changes, said):
    with pytest.raises(LineError, match=said):
        build_model("test", replace(ALONE, **changes))


@pytest.mark.parametrize(
    ("network", "word"),
    [({"broker": 3}, "broker"), ({"first": "f1 ticks"}, "first"), ({"goals": {"it": "x"}}, "it")],
)
def test_a_setting_of_another_name_or_type_is_a_mistake(network, word):
    assert next(mistakes_in({"network": network}))[0] == word


@pytest.mark.parametrize(
    ("network", "said"),
    [({"brokers": 2}, "`replicas` has to be from 1 to 2"), ({"like": "own"}, "defined earlier")],
)
def test_impossible_scope_settings_are_refused(network, said):
    with pytest.raises(DataFileError, match=said):
        network_table("own", {"own": {"network": network}})
