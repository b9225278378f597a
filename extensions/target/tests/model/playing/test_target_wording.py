"""A run of the target reads as a list of messages between named nodes."""

from typing import get_args
from xml.etree.ElementTree import fromstring

import pytest

from malachi_model.checker.report.malachi.runs.sequence_diagrams import (
    sequence_mermaid,
    sequence_svg,
)
from malachi_model.checker.support.wording import step_lines
from malachi_model.extensions.target.model.invariants.truth import Violation
from malachi_model.extensions.target.model.playing import wording
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.random.random_runs import play_seed
from malachi_model.extensions.target.model.simulator.actions import (
    Action,
    Deliver,
    Drop,
    Elapse,
    LoseDisk,
)
from malachi_model.extensions.target.model.simulator.nodes import Layout, OldTopic
from malachi_model.extensions.target.report.target_diagrams import diagram_of_run
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.messages import Describe, Message, Produce, Response
from malachi_model.reference.target.values import Disk, Settings
from malachi_model.spec.vocabulary import Cursor, Placement, RangeId, Record, SegmentId

LAYOUT = Layout(Settings((Disk("b1", 0),), replicas=1), topics=(OldTopic("t"),))


def asked(operation):
    """Return a run that ends when the frontend answers one request."""
    player = Player(LAYOUT)
    player.ask("p1", "f1", operation)
    while not isinstance(next(iter(player.network.in_flight.values())), Response):
        player.do(Deliver(next(iter(player.network.in_flight))))
    return player


def test_a_run_is_a_list_of_messages_that_ends_with_the_harm():
    player = asked(Produce("t", (Record(b"a", b"1"),)))
    steps = step_lines([wording.step_text(each) for each in player.played])
    harm = wording.harm_lines(player.played, [Violation("a_law", "it is lost")])

    assert [*steps, *harm] == [
        "1. p1 asks f1, as p1.1: produce 1 record to t, key a",
        "2. p1 -> f1: Request p1.1, produce 1 record to t, key a",
        "3. f1 -> v1: OpenSegment in t for p1.1",
        "4. v1 -> b1: Probe b1 for proposal 0",
        "5. b1 -> v1: Present b1 for proposal 0",
        "6. v1 -> f1: View of t for p1.1, t/r0/s0 on b1, open",
        "7. f1 -> b1: Append p1.1 to t/r0/s0",
        "8. b1 -> f1: Stored p1.1 at offset 0 of t/r0/s0",
        "It sends f1 -> p1: Response p1.1, stored at offset 0 of t/r0",
        "This violates a_law: it is lost.",
    ]


@pytest.mark.parametrize(("key", "ending"), [(None, ""), (b"", ", empty key"), (b"a", ", key a")])
def test_a_missing_key_and_an_empty_one_read_differently(key, ending):
    first, *_ = asked(Produce("t", (Record(key, b"1"),))).played

    assert wording.step_text(first).endswith(f"produce 1 record to t{ending}")


ROOT, CHILD = RangeId("t", 0), RangeId("t", 1)


@pytest.mark.parametrize(
    ("result", "text"),
    [
        (
            m.Parts((m.Part((0, 2), Placement(CHILD, 4, 5)), m.Part((1,), m.Unavailable()))),
            "records 0 2 stored at offsets 4 to 5 of t/r1; record 1 unavailable",
        ),
        (m.LastPage((), Cursor(0, 3)), "the end of the range, cursor (source 0, offset 3)"),
        (
            m.LastPage((), Cursor(0, 3), (), (m.Successor(CHILD, Cursor(1, 0), (ROOT,)),)),
            "the end of the range, which goes on in t/r1, cursor (source 0, offset 3)",
        ),
        (m.Health(()), "healed"),
        (
            m.Health((m.Obstacle(m.Reason.LOST, "b2", SegmentId(ROOT, 0)),)),
            "not healed: t/r0/s0 lists a lost disk of b2",
        ),
    ],
)
def test_a_result_says_what_its_client_has_to_know(result, text):
    assert wording.result_text(result) == text


@pytest.mark.long
def test_every_message_and_action_has_one_line_without_python_in_it():
    unseen = {*get_args(Message), *get_args(Action)}
    for seed in range(200):
        for played in play_seed(seed).player.played:
            line = wording.step_text(played)
            assert line.isprintable()
            assert not any(mark in line for mark in ("None", "=", "'"))
            unseen -= {type(played.action), type(played.message)}
        if not unseen:
            break

    assert not unseen


def test_a_diagram_has_a_lane_for_each_node_that_takes_part():
    """Mermaid calls the lanes p1 to p4, in the order of `participants`. `--x` is a lost message."""
    player = asked(Produce("t", (Record(None, b"1"),)))
    for action in (Drop(next(iter(player.network.in_flight))), Elapse(5), LoseDisk("b1")):
        player.do(action)

    diagram = diagram_of_run(LAYOUT, player.played)
    text = sequence_mermaid(diagram, [])

    assert diagram.participants == ("client p1", "frontend f1", "vnode v1", "store b1")
    assert "p2->>p4: Append p1.1 to t/r0/s0" in text
    assert "p2--xp1: Response" in text
    assert "Note over p1,p4: 5 ms pass" in text
    assert "Note over p4: loses its disk" in text


def test_a_name_stays_text_in_a_diagram():
    player = asked(Describe("<b>\x1b"))

    picture = fromstring(sequence_svg(diagram_of_run(LAYOUT, player.played), "a run", []))  # noqa: S314 - our own picture

    assert r"describe <b>\x1b" in "".join(picture.itertext())
    assert "no_such_topic" in "".join(picture.itertext())
