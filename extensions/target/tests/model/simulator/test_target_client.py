"""Scopes, random runs and `Cluster` all run one client, which a user can replace."""

from dataclasses import dataclass, replace
from types import ModuleType
from typing import get_args

import pytest

from malachi_model import Cluster, Policy, RequestError, RetentionPolicy, Roles
from malachi_model.checker.model.common.own_file import OwnFile
from malachi_model.checker.search.explore import search
from malachi_model.checker.support.errors import RuleError
from malachi_model.extensions.target.model.invariants.invariant_checker import SAFETY_INVARIANTS
from malachi_model.extensions.target.model.invariants.own import OwnInvariants
from malachi_model.extensions.target.model.playing.player import Player, ViolationError
from malachi_model.extensions.target.model.playing.stage import ROOT, Stage, batch, small_layout
from malachi_model.extensions.target.model.playing.workload import KINDS, Workload
from malachi_model.extensions.target.model.random.mixes import Dice
from malachi_model.extensions.target.model.random.random_runs import (
    play_script,
    play_seed,
    serve_after,
)
from malachi_model.extensions.target.model.scope_model import build_model
from malachi_model.extensions.target.model.scopes.bounds import Bounds
from malachi_model.extensions.target.model.scopes.history_variables import SAFETY
from malachi_model.extensions.target.model.scopes.scope_lines import layout_of
from malachi_model.extensions.target.model.scopes.scope_runs import run_of
from malachi_model.extensions.target.model.simulator.actions import Ask, LoseDisk, Serve
from malachi_model.reference.target import client
from malachi_model.reference.target.messages import (
    CheckHealth,
    Describe,
    Operation,
    Ranges,
    Response,
    Roll,
    Unavailable,
)
from malachi_model.reference.target.values import RequestId
from malachi_model.spec.commands import SplitRange
from malachi_model.spec.replies import Ok
from malachi_model.spec.vocabulary import Page

DESCRIBE = Describe("t")
SMALL = Bounds(1, replicas=1, requests=("p1 asks f1 to describe t",))


@dataclass(frozen=True)
class Remembering(client.Client):
    """A client that knows its latest operation."""

    operation: object = None


def retrying(state, event):
    """Retry for as long as the operation is known, which a restart ends."""
    if isinstance(event, client.Want):
        return Remembering(event.operation), event.operation
    return state, event.result if isinstance(event, Response) else state.operation


RETRYING = Roles(client=retrying)


def test_the_built_in_client_gives_up_at_a_timeout():
    cluster = Cluster()
    pending = cluster.submit(DESCRIBE)

    cluster.time_out(pending)

    with pytest.raises(RequestError, match="unavailable"):
        pending.result()
    with pytest.raises(ValueError, match="no client"):
        cluster.time_out(pending)


def test_a_cluster_lets_its_client_retry_until_a_restart_makes_it_forget():
    """Of two requests, the first is lost, and succeeds when its client retries at the timeout.

    The second one's client restarts, forgets the operation, and gives up.
    """
    cluster = Cluster(roles=RETRYING, check_invariants=True)
    cluster.create_topic("t")
    retried, forgotten = cluster.submit(DESCRIBE), cluster.submit(DESCRIBE)
    cluster.drop()

    cluster.time_out(retried)
    cluster.restart_client(forgotten)
    cluster.settle()

    assert isinstance(retried.result(), Ranges)
    with pytest.raises(RequestError, match="unavailable"):
        forgotten.result()


def test_a_request_ends_although_its_client_would_retry_for_ever():
    cluster = Cluster(1, 1, frontends=1, roles=RETRYING)
    cluster.stop("f1")

    with pytest.raises(RequestError, match="unavailable"):
        cluster.create_topic("t")


@pytest.mark.parametrize(("roles", "is_possible"), [(Roles(), False), (RETRYING, True)])
def test_a_script_can_only_have_a_retry_that_the_client_sends(roles, is_possible):
    """A retry needs an earlier request, and a client that retries. The built-in one never does."""
    player = Player(layout_of(SMALL), roles)
    retry = Ask(RequestId("p1", 2), "f1", DESCRIBE, "timeout", is_retry=True)
    assert not player.network.is_possible(retry)

    player.ask("p1", "f1", DESCRIBE)

    assert player.network.is_possible(retry) == is_possible


def test_a_client_that_returns_nonsense_is_blamed():
    with pytest.raises(RuleError, match="on Want, the client returns"):
        Cluster(roles=Roles(client=lambda state, _event: state)).create_topic("t")


def test_a_client_with_a_state_of_another_class_is_told_what_to_inherit_from():
    with pytest.raises(RuleError, match=r"class dict: .* inherits from \S+client.Client"):
        Cluster(roles=Roles(client=lambda _state, event: ({}, event.operation))).create_topic("t")


@pytest.mark.slow
def test_a_random_run_has_retries_and_its_script_plays_them_again():
    run = play_seed(1, RETRYING)

    again = play_script(run.player.network.layout, run.script, RETRYING)

    assert any(call.retry_of for call in run.player.truth.calls.values())
    assert again.player.truth.calls == run.player.truth.calls


@pytest.mark.slow
def test_a_scope_reaches_a_retry_only_if_the_client_sends_one():
    """An invariant that forbids answered retries makes the search show a run with one.

    With the built-in client, the scope reports that its goal of a retry was not reached.
    """

    def no_retry_is_answered(_truth, call):
        return call.retry_of and "a retry is answered"

    bounds = replace(SMALL, client_retries=1, client_timeouts=1)
    invariants = replace(SAFETY, of_answers=(no_retry_is_answered,))
    model = build_model("test", bounds, RETRYING, invariants)

    calls = run_of(model, search(model).trace).player.truth.calls
    plain = search(build_model("test", bounds, Roles(), invariants, is_own=True))

    assert calls[RequestId("p1", 2)].first == RequestId("p1", 1)
    assert "a client retries" in [goal.name for goal in plain.goals if not goal.reached]


@pytest.mark.slow
def test_the_covering_search_says_that_it_has_not_run_a_client_that_retries():
    """`repeats` with `most_segments` selects the covering search, which cannot run
    a user's client.
    """
    bounds = replace(SMALL, repeats=True, most_segments=1)

    assert "not run: the client" in search(build_model("test", bounds, RETRYING)).caveat
    assert search(build_model("test", bounds)).left_out == ()


def telling(result, on):
    """Roles whose client hands this result to its application on one kind of event."""

    def step(state, event):
        return (state, result) if isinstance(event, on) else client.step(state, event)

    return Roles(client=step)


def violations_in(stage, operation):
    with pytest.raises(ViolationError):
        stage.ask(operation)
    return dict(stage.player.violations)


@pytest.mark.parametrize("event", [Response, client.Timeout, client.Restarted])
def test_an_invented_result_is_noticed_for_every_kind_of_request(event):
    layout = small_layout(newcomers=1)
    workload = Workload(Dice(0), Player(layout).truth, ["t"], [])
    drawn = (workload.of_kind(kind, RequestId("p1", 1), "t") for kind in [*KINDS] * 50)
    operations = {type(operation): operation for operation in drawn}

    for kind in get_args(Operation):
        harms = violations_in(Stage(layout, telling(Ranges(()), event)), operations[kind])
        assert all("hands Ranges to its application" in harm for harm in harms.values())


def test_a_client_must_not_call_a_damaged_cluster_healthy():
    stage = Stage(small_layout())
    healthy = stage.ask(CheckHealth())
    stage.produce("a")
    stage.do(LoseDisk("b1"))
    stage.network.roles = telling(healthy, client.Timeout)

    assert "an_answer_on_health_is_true" in violations_in(stage, CheckHealth())


def test_a_result_is_about_what_the_application_wanted_and_not_about_what_was_sent():
    def garbling(state, event):
        return (state, batch("b")) if isinstance(event, client.Want) else client.step(state, event)

    stage = Stage(small_layout(), Roles(client=garbling))

    assert "a_producer_is_told_where_its_records_are" in violations_in(stage, batch("a"))


@pytest.mark.parametrize("result", [None, Unavailable()])
def test_a_client_must_not_keep_a_success_from_its_application(result):
    run = serve_after(small_layout(), [], telling(result, Response))

    assert run.broken == {"every_valid_request_succeeds"}


def test_a_client_must_not_hand_on_the_refusal_of_a_retry_whose_first_attempt_took_effect():
    stage = Stage(small_layout(), RETRYING)
    stage.ask(SplitRange(ROOT))
    stage.do(Ask(RequestId("p1", 2), "f1", SplitRange(ROOT), "timeout", is_retry=True))

    with pytest.raises(ViolationError):
        stage.deliver()

    assert [*dict(stage.player.violations)] == ["a_refused_request_has_no_effect"]


@dataclass(frozen=True)
class Joining(Remembering):
    """A client that has one page, and waits for a second."""

    page: object = None


@pytest.mark.parametrize(
    ("keeps_skips", "broken"), [(True, set()), (False, {"a_page_has_what_its_cursor_passes"})]
)
def test_a_client_that_joins_two_pages_has_to_keep_the_skips_of_both(keeps_skips, broken):
    """The parent still has "a", while "b" has expired from the child, in front of "c"."""

    def joining(state, event):
        match event:
            case client.Want(operation):
                return Joining(operation), operation
            case Response(_, Page() as page) if state.page is None:
                return replace(state, page=page), replace(state.operation, cursor=page.cursor)
            case Response(_, Page() as page):
                skips = state.page.skips + (page.skips if keeps_skips else ())
                return state, replace(page, records=state.page.records + page.records, skips=skips)
        return client.step(state, event)

    layout = small_layout(default_policy=Policy(retention=RetentionPolicy(max_bytes=60)))
    stage = Stage(layout)
    stage.produce("a")
    stage.ask(SplitRange(ROOT))
    for value in "bc":
        stage.ask(Roll(stage.produce(value).range_id))

    plan = Serve(0, ("t",), busy_rounds=0)
    assert play_script(layout, [*stage.script, plan], Roles(client=joining)).broken == broken


@pytest.mark.slow
@pytest.mark.parametrize("event", [Response, client.Timeout])
def test_a_scope_checks_what_the_application_gets(event):
    model = build_model("test", SMALL, telling(Ok(), event))

    assert run_of(model, search(model).trace).broken == {"an_answer_was_true_during_its_request"}


def test_a_cluster_checks_the_results_that_its_application_really_gets():
    cluster = Cluster(roles=telling(Ok(), client.Timeout), check_invariants=True)
    cluster.create_topic("t")
    pending = cluster.submit(DESCRIBE)

    with pytest.raises(AssertionError, match="on a timeout, p1 hands Ok"):
        cluster.time_out(pending)


@pytest.mark.parametrize(
    "header",
    [
        "helper(rows)",
        "misspelt(truth, call, built_in)",
        "a_wrong_request_is_refused(truth, change)",
    ],
)
def test_an_own_invariant_that_could_never_be_called_is_refused(header):
    """An invariant's parameters say when it is checked.

    The first has unknown ones, the second wraps a built-in invariant that does not exist, and the
    third replaces one of another kind.
    """
    module = ModuleType("own")
    exec(f"def {header}: pass", vars(module))  # noqa: S102 - the test's own text

    with pytest.raises(RuleError, match=r"own_invariants.py:1: \w+ is no invariant"):
        OwnInvariants(OwnFile(module), SAFETY_INVARIANTS)
