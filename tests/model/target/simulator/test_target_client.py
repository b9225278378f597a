"""Scopes, random runs and `Cluster` all run one client, which a user can replace."""

from dataclasses import dataclass, replace
from types import ModuleType

import pytest

from malachi_model import Cluster, RequestError, Roles
from malachi_model.checker.model.target.invariants.invariant_checker import SAFETY_INVARIANTS
from malachi_model.checker.model.target.invariants.own import OwnInvariants
from malachi_model.checker.model.target.playing.player import Player
from malachi_model.checker.model.target.random.random_runs import play_script, play_seed
from malachi_model.checker.model.target.scope_model import build_model
from malachi_model.checker.model.target.scopes.bounds import Bounds
from malachi_model.checker.model.target.scopes.history_variables import SAFETY
from malachi_model.checker.model.target.scopes.scope_lines import layout_of
from malachi_model.checker.model.target.scopes.scope_runs import run_of
from malachi_model.checker.model.target.simulator.actions import Ask
from malachi_model.checker.search.explore import search
from malachi_model.checker.support.errors import RuleError
from malachi_model.reference.target import client
from malachi_model.reference.target.messages import Describe, Ranges, Response
from malachi_model.reference.target.values import RequestId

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
        OwnInvariants(module, SAFETY_INVARIANTS)
