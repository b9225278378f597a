"""Liveness and deadlocks: goals that must stay reachable, or must eventually be reached.

In `relay(losses)`, a letter is resent until it arrives, and None allows any number of losses. In
`locked_box`, the key can get locked inside. The `diners` deadlock unless they take their forks in
one order. A goal's `owed` is its trigger, and a *lasso* is a run that ends in a loop.
"""

import random
import time
from dataclasses import replace
from itertools import chain, combinations

import networkx as nx
import pytest

from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.report.malachi.runs.counterexamples import format_trace
from malachi_model.checker.search import progress
from malachi_model.checker.search.breadth_first import search
from malachi_model.checker.search.model import Accepting, Model, Outcome, ProgressGoal, Step
from malachi_model.checker.search.progress import check_progress
from malachi_model.checker.search.report import Report, Trace
from malachi_model.checker.search.state_graph import build_graph, components, graph_from_tables
from malachi_model.checker.search.traces import confirm_dead_end, confirm_lasso, confirm_unreachable
from malachi_model.checker.support.errors import InternalError, ModelError
from malachi_model.checker.support.processes import REQUEST
from tests.support.harness.work_counts import lines_run
from tests.support.searches.search_models import below, counters
from tests.support.searches.toy_models import diners, locked_box, relay


def told(report: Report) -> str:
    """The counterexample of a report, as text."""
    assert report.trace is not None
    return format_trace(report.trace)


def verdicts(report: Report) -> dict[str, str]:
    """Return the verdict of each invariant."""
    return {invariant.name: invariant.verdict for invariant in report.laws}


@pytest.mark.parametrize("losses", [0, 1, 3])
def test_a_message_eventually_arrives_if_losses_are_bounded(losses: int) -> None:
    report = search(relay(losses))

    assert report.verdict == "holds"
    assert verdicts(report) == {"the_letter_arrives": "holds", "no_dead_end": "holds"}


@pytest.mark.parametrize("late_step", ["graph_from_tables", "_check_goal", "FairRuns"])
def test_the_time_limit_stops_the_check_of_progress_and_its_time_is_reported(
    monkeypatch, late_step
):
    """The clock jumps by an hour in one phase of the liveness check."""
    original, clock = getattr(progress, late_step), time.perf_counter

    def after_an_hour(*given):
        monkeypatch.setattr(time, "perf_counter", lambda: clock() + 3600)
        return original(*given)

    monkeypatch.setattr(progress, late_step, after_an_hour)

    report = search(relay(1), max_seconds=600)

    assert (report.verdict, report.stopped_by) == ("unfinished", "max_seconds")
    assert set(verdicts(report).values()) == {"unfinished"}
    assert report.seconds > 3600


def test_an_interrupt_after_the_search_stops_the_graph_and_judges_no_goal(monkeypatch):
    """Simulate Ctrl-C just before the graph is built, so that it gets only the initial state."""
    graphs = []

    def interrupted(tables, limits):
        monkeypatch.setattr(REQUEST, "is_made", True)
        graphs.append(graph_from_tables(tables, limits))
        return graphs[-1]

    monkeypatch.setattr("malachi_model.checker.search.progress.graph_from_tables", interrupted)

    report = search(relay(1))

    assert [len(graph.rows) for graph in graphs] == [1]
    assert (report.verdict, report.stopped_by) == ("unfinished", "interrupt")
    assert set(verdicts(report).values()) == {"unfinished"}


@pytest.mark.parametrize(
    ("losses", "of_goal", "verdict"), [(1, "holds", "unfinished"), (None, "broken", "broken")]
)
def test_an_interrupt_keeps_the_goals_that_were_judged(monkeypatch, losses, of_goal, verdict):
    """Simulate Ctrl-C while the goal is checked. Its verdict stays, and deadlocks go unchecked."""
    model = relay(losses)
    (goal,) = model.progress

    def interrupted(*values):
        monkeypatch.setattr(REQUEST, "is_made", True)
        return goal.reached(*values)

    report = search(replace(model, progress=(replace(goal, reached=interrupted),)))

    assert (report.verdict, report.stopped_by) == (verdict, "interrupt")
    assert verdicts(report) == {"the_letter_arrives": of_goal, "no_dead_end": "unfinished"}


def test_unbounded_message_loss_gives_a_lasso_counterexample(golden) -> None:
    report = search(relay(losses=None))

    assert verdicts(report) == {"the_letter_arrives": "broken", "no_dead_end": "holds"}
    assert report.failures == ("The letter arrives at last. (TOY-1)",)
    golden("check", told(report))


@pytest.mark.parametrize(
    ("fair", "moves"), [({"send"}, 1), ({"deliver"}, 0), ({"the letter is posted"}, 1), (set(), 0)]
)
def test_without_fairness_a_message_may_never_arrive(fair: set[str], moves: int, golden) -> None:
    """If only sending is fair, the run stalls after one step.

    Otherwise it stalls at once. A loop that starts at the end of the trace means that nothing more
    happens.
    """
    report = search(replace(relay(1), fair=frozenset(fair)))

    assert verdicts(report)["the_letter_arrives"] == "broken"
    assert report.trace is not None
    assert (report.trace.loop, len(report.trace.moves)) == (moves, moves)
    golden("check", told(report))


def test_the_name_of_a_step_makes_that_step_alone_fair() -> None:
    """`fair` takes names of steps, as well as names of rules such as "send"."""
    by_steps = frozenset({"the letter is posted", "the post delivers"})

    assert search(replace(relay(2), fair=by_steps)).verdict == "holds"


def posted_arrives(model: Model, fair: str) -> Model:
    """The model with one fair rule, and the goal that a letter arrives once it is posted."""
    goal = replace(
        model.progress[0],
        reads=("post", "receiver"),
        reached=lambda _post, receiver: receiver == "served",
        owed=lambda post, _receiver: post == "full",
    )
    return replace(model, progress=(goal,), fair=frozenset({fair}))


def test_a_progress_goal_is_required_only_after_its_trigger_holds() -> None:
    """Fair delivery is enough without losses, because an unposted letter need not arrive.

    A posted letter can stay undelivered if only sending is fair, or be lost and never resent if
    only delivery is.
    """
    owing = search(posted_arrives(relay(0), "deliver"))
    unfair = search(posted_arrives(relay(0), "send"))
    losing = search(posted_arrives(relay(1), "deliver"))

    assert owing.verdict == "holds"
    assert unfair.trace is not None
    assert [move.step for move in unfair.trace.moves] == ["the letter is posted"]
    assert losing.trace is not None
    assert [move.step for move in losing.trace.moves] == ["the letter is posted", "the post loses"]


def test_a_goal_that_cannot_be_reached_any_more_is_shown_by_the_way_there(golden) -> None:
    report = search(locked_box())

    golden("check", told(report))


def test_a_goal_that_stays_possible_holds_without_any_fairness() -> None:
    """A careful owner never locks the key in, so the box can always be opened again."""
    careful = search(locked_box(is_careful=True))

    assert careful.verdict == "holds"
    assert careful.states == 3


def test_a_reachability_goal_is_required_only_where_its_trigger_holds() -> None:
    """The box has to be openable only while the key is outside, so locking the key
    in is allowed.
    """
    model = locked_box()
    goal = replace(
        model.progress[0],
        reads=("lid", "key"),
        reached=lambda lid, _key: lid == "open",
        owed=lambda _lid, key: key == "outside",
    )

    assert search(replace(model, progress=(goal,))).verdict == "holds"


def test_a_deadlock_is_a_violation_unless_the_state_is_accepting(golden) -> None:
    starving, fed = search(diners()), search(diners(is_ordered=True))

    assert fed.verdict == "holds"
    golden("check", told(starving))


def test_a_state_that_steps_only_lead_back_to_is_a_dead_end() -> None:
    """At (3, 3), only the idle step is enabled.

    That is a deadlock unless the state is accepting. The trace to it raises `left` three times, so
    its fourth step raises `right` from 0.
    """
    idle = Step("idle", "idle", ("left",), ("left",), lambda left: [Outcome("it idles", (left,))])
    rest = Accepting("T-1", "Both are full.", ("left", "right"), lambda *both: both == (3, 3))
    model = counters(steps=(*counters().steps[:2], idle), accepting=rest)
    nowhere = replace(rest, accepts=lambda *_both: False)

    assert search(model).verdict == "holds"
    assert "4. 0 goes up" in told(search(replace(model, accepting=nowhere)))


def test_progress_is_not_judged_where_an_invariant_is_broken_or_the_search_is_cut() -> None:
    """Liveness needs the whole graph. The goal is borrowed from `relay`, and is never decided."""
    goal = relay().progress[0]
    broken = search(
        counters(laws=(below(2),), progress=(replace(goal, reads=("left",)),), fair=frozenset())
    )
    cut = search(
        replace(fencecore(2, 2, 1), progress=(replace(goal, reads=("cp",)),)), max_states=9
    )

    assert verdicts(broken) == {"below_2": "broken", "the_letter_arrives": "unfinished"}
    assert verdicts(cut)["the_letter_arrives"] == "unfinished"


def test_fairness_for_an_unknown_step_is_refused(golden) -> None:
    with golden.raises("check", ModelError, "'sned'"):
        search(replace(relay(), fair=frozenset({"sned"})))


def test_a_progress_goal_of_an_unknown_variable_is_refused(golden) -> None:
    goal = replace(relay().progress[0], reads=("letter",))

    with golden.raises("check", ModelError, "the_letter_arrives"):
        search(replace(relay(), progress=(goal,)))


def test_a_progress_goal_that_raises_is_named(golden) -> None:
    goal = replace(relay().progress[0], reached=lambda _receiver: bool(1 / 0))

    with golden.raises("check", ModelError, "the_letter_arrives"):
        search(replace(relay(), progress=(goal,)))


def trace_of(model: Model) -> Trace:
    """Return the trace of a model that breaks."""
    trace = search(model).trace
    assert trace is not None
    return trace


def test_a_lasso_that_the_rules_do_not_confirm_is_an_internal_error(golden) -> None:
    """Spoil a real lasso in four ways.

    The loop does not close, the goal is reached in it, the trigger never holds, or the run stops
    although a fair step is enabled.
    """
    model = relay(losses=None)
    goal, trace = model.progress[0], trace_of(model)
    early = replace(goal, reached=lambda receiver: receiver == "waits")
    never = replace(goal, owed=lambda _receiver: False)

    with golden.raises("check", InternalError):
        confirm_lasso(model, replace(trace, loop=1), goal)
    with golden.raises("check", InternalError, "the_letter_arrives"):
        confirm_lasso(model, trace, early)
    with golden.raises("check", InternalError, "the_letter_arrives"):
        confirm_lasso(model, trace, never)
    with golden.raises("check", InternalError):
        confirm_lasso(model, replace(trace, moves=(), loop=0), goal)


def test_an_unconfirmed_dead_end_or_unreachable_goal_is_an_internal_error(golden) -> None:
    """Spoil each real counterexample twice: cut its trace short, and make its last state legal."""
    box, table = locked_box(), diners()
    lost, stuck, rest = trace_of(box), trace_of(table), table.accepting
    assert rest is not None

    with golden.raises("check", InternalError, "the_box_can_be_opened"):
        confirm_unreachable(box, replace(lost, moves=lost.moves[:1]), box.progress[0])
    with golden.raises("check", InternalError, "the_box_can_be_opened"):
        confirm_unreachable(box, lost, replace(box.progress[0], owed=lambda _lid: False))
    with golden.raises("check", InternalError):
        confirm_dead_end(table, replace(stuck, moves=stuck.moves[:1]), rest)
    with golden.raises("check", InternalError):
        confirm_dead_end(table, stuck, replace(rest, accepts=lambda: True))


def random_model(seed: int) -> Model:
    """Return a model of six states with three steps that lead anywhere, two of them fair."""
    draw = random.Random(seed)
    table = {
        (step, state): [draw.randrange(6) for _ in range(draw.randrange(3))]
        for step in range(3)
        for state in range(6)
    }
    goals = {state for state in range(6) if draw.random() < 0.3}
    due = {state for state in range(6) if draw.random() < 0.5}

    def rule_of(step: int) -> Step:
        return Step(
            f"step {step}",
            f"rule {step}",
            ("at",),
            ("at",),
            lambda at: [Outcome(f"to {to}", (to,)) for to in table[step, at]],
        )

    def goal(kind: str, *, is_owed: bool) -> ProgressGoal:
        return ProgressGoal(
            f"{kind} {is_owed}",
            "T-2",
            "It comes.",
            kind,
            ("at",),
            goals.__contains__,
            due.__contains__ if is_owed else None,
        )

    return Model(
        f"random {seed}",
        {"at": 0},
        tuple(map(rule_of, range(3))),
        progress=tuple(
            goal(k, is_owed=o) for k in ("possible", "inevitable") for o in (False, True)
        ),
        fair=frozenset({"rule 0", "rule 1"}),
    )


def is_broken(model: Model, goal: ProgressGoal) -> bool:
    """Return whether a goal is broken, by trying every set of states a run may stay in."""
    # A label is "to N". A run can stay in a strongly connected set for ever if each fair step (0
    # and 1) is disabled somewhere in it, or can be taken within it.
    moves = {
        (step, at): {int(outcome.label[3:]) for outcome in model.steps[step].rule(at)} - {at}
        for step in range(3)
        for at in range(6)
    }
    graph = nx.DiGraph((at, to) for (_, at), targets in moves.items() for to in targets)
    graph.add_nodes_from(range(6))
    reachable = nx.descendants(graph, 0) | {0}
    due = {at for at in reachable if goal.owed is None or goal.owed(at)}
    missed = {at for at in reachable if not goal.reached(at)}
    if goal.kind == "possible":
        return any(not ({at} | nx.descendants(graph, at)) - missed for at in due)
    rest = graph.subgraph(missed)
    left = {at for start in due & missed for at in {start} | nx.descendants(rest, start)}
    for stay in map(set, chain.from_iterable(combinations(sorted(left), n) for n in range(1, 7))):
        is_fair = all(
            any(not moves[step, at] or moves[step, at] & stay for at in stay) for step in (0, 1)
        )
        if is_fair and nx.is_strongly_connected(graph.subgraph(stay)):
            return True
    return False


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize("seed", range(200))
def test_liveness_verdicts_on_random_graphs_match_a_brute_force_check(seed: int) -> None:
    model = random_model(seed)

    found = check_progress(model)

    assert [counterexample.invariant.verdict == "broken" for counterexample in found] == [
        is_broken(model, goal) for goal in model.progress
    ]
    assert [counterexample.trace is not None for counterexample in found] == [
        counterexample.invariant.verdict == "broken" for counterexample in found
    ]


def test_the_recorded_graph_has_the_counts_of_the_search() -> None:
    graph, report = build_graph(fencecore(2, 1, 1)), search(fencecore(2, 1, 1))

    assert len(graph.rows) == report.states
    assert len(graph.targets) == report.transitions
    assert len(graph.layers) - 1 == report.depth
    assert graph.is_whole


class CountedNode(int):
    """A node that is compared in Python, so that `lines_run` also counts a search of a list."""

    __hash__ = int.__hash__

    def __eq__(self, other: object) -> bool:
        return int(self) == other


@pytest.mark.parametrize("is_ring", [False, True], ids=["chain", "ring"])
def test_the_work_to_find_components_is_linear_in_the_graph(is_ring: bool) -> None:
    """Each node leads to the next three. The larger graph is too deep for a recursive search."""

    def work(nodes: int) -> int:
        ahead = [node + distance for node in range(nodes) for distance in (1, 2, 3)]
        targets = [CountedNode(n % nodes if is_ring else min(n, nodes - 1)) for n in ahead]
        graph = range(0, len(targets) + 1, 3), targets, bytearray(b"\1" * nodes)
        assert len(set(components(*graph))) == (1 if is_ring else nodes)
        return lines_run(components, *graph)

    assert work(2_000) < 1.1 * 4 * work(500)
