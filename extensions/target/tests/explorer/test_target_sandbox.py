"""The explorer's sandbox: its producer and its consumer keep working, whatever the user breaks."""

import pytest

from extensions.target.tests.explorer.test_target_explorer import ask
from malachi_model.extensions.target.explorer.target_sandbox import (
    CONSUMER,
    PRODUCER,
    next_in_sandbox,
)
from malachi_model.extensions.target.explorer.target_walk import (
    TargetWalk,
    open_target,
    token_of,
)
from malachi_model.extensions.tools.explorer.stepping.subjects import SANDBOX, SPECIFIED
from malachi_model.spec.vocabulary import Page, Placement


def opened():
    """The explorer's sandbox, after its stored opening steps."""
    walk = TargetWalk(open_target(SANDBOX, ""), SPECIFIED)
    walk.take_stored_run()
    return walk


def pick(walk, words):
    """Take the first offered step whose label contains `words`."""
    walk.take(next(choice.token for choice in walk.choices() if words in choice.label))


def go_on(walk, requests):
    """Play until the clients have made so many more requests, or nobody can act."""
    wanted = len(walk.player.truth.calls) + requests
    while len(walk.player.truth.calls) < wanted and (action := next_in_sandbox(walk.player)):
        assert len(walk.steps) < 2_000
        walk.play(token_of(action), action)


def answered(walk, client, kind):
    """The client's calls whose result has the type `kind`."""
    calls = walk.player.truth.calls.values()
    return [it for it in calls if it.request.client == client and isinstance(it.result, kind)]


def acknowledged(walk):
    """The values that were acknowledged to the sandbox's producer."""
    return [call.operation.records[0].value for call in answered(walk, PRODUCER, Placement)]


def consumed(walk):
    """The values that the sandbox's consumer has received."""
    return [
        record.value for call in answered(walk, CONSUMER, Page) for record in call.result.records
    ]


def test_the_sandbox_opens_with_records_read_and_another_on_its_way():
    walk = opened()

    assert len(consumed(walk)) == 2
    assert consumed(walk) == acknowledged(walk)
    assert [message.sender for message in walk.player.network.in_flight] == [PRODUCER]


@pytest.mark.slow_except("b3 crashes")
@pytest.mark.parametrize(
    "choices",
    [
        "b3 crashes",
        "b1 crashes",
        "b3 loses its disk",
        "(lost)",
        "c1 crashes, b3 crashes",
        "f1 crashes, f1 restarts",
        "v1 crashes, v1 restarts",
        "b3 crashes, b1 crashes, b4 crashes, b1 restarts, b4 restarts",
        "split, merge",
    ],
)
def test_the_consumer_gets_each_acknowledged_record_once_after_the_user_interferes(choices):
    walk = opened()
    for words in choices.split(", "):
        pick(walk, words)
        go_on(walk, 2)
    before = acknowledged(walk)

    go_on(walk, 10)

    assert not walk.player.violations
    got = [record for record in consumed(walk) if record in acknowledged(walk)]
    assert len(got) > len(before)
    assert got == acknowledged(walk)[: len(got)]


def test_the_clients_wait_while_their_topic_is_deleted():
    walk = opened()
    pick(walk, "delete")
    go_on(walk, 2)
    assert next_in_sandbox(walk.player) is None

    pick(walk, "create")
    go_on(walk, 4)
    # The first two records are those of the sandbox's opening.
    assert consumed(walk)[2:] == acknowledged(walk)[-1:]


def test_a_link_replays_the_requests_that_the_clients_made_by_themselves():
    walk = opened()
    go_on(walk, 2)
    revision = walk.subject.layout.revision

    screen = ask(f"open={SANDBOX}&revision={revision}&steps={','.join(walk.tokens)}")

    assert screen.labels == walk.labels
    assert (screen.film.has_workload, ask("target").film.has_workload) == (True, False)
