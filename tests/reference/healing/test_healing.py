"""How a frontend applies the coordinators' seals and replica moves to its own state.

A frontend's *head* is its cached active segment, and `counting(n)` sets its *counter*, the next
offset. `opened(segment, start)` and `sealed(segment, length)` are commands, and a sealed segment
ends at its *edge*. `answering(reply, view)` is a control plane with one fixed answer.
"""

from dataclasses import replace

import pytest

from malachi_model.reference.commanding import in_memory
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.healing import apply_heal, apply_heal_reply
from malachi_model.reference.producing import produce_plan
from malachi_model.reference.ranges import metadata
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command, CreateTopic, DeleteSegment, SetSegmentReplicas
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import (
    AlreadySealed,
    CommandReply,
    Created,
    Failed,
    NoSuchSegment,
    Ok,
    Planned,
    Unexpected,
)
from malachi_model.spec.vocabulary import Broker, Count, SegmentId
from tests.support.oracles.values import (
    B1,
    B2,
    B3,
    CREATE,
    OTHER,
    ROOT,
    S0,
    S1,
    TOPIC,
    ControlPlane,
    answering,
    awaiting,
    batch,
    caching,
    counting,
    fencing_of,
    frontend,
    head_of,
    nobody,
    opened,
    owing,
    roll_of,
    sealed,
    segment_of,
    view_after,
)


def moved(segment_id: SegmentId, *replica_set: Broker) -> SetSegmentReplicas:
    """The command that gives a segment these replicas."""
    return SetSegmentReplicas(segment_id, replica_set)


def busy() -> Frontend:
    """A frontend that writes to the first segment, and awaits the fence of its pending roll."""
    # The segment starts at offset 0, and its fence was sent at time 5.
    return replace(
        frontend(opened(S0)),
        offsets=counting(9),
        heads=caching(head_of(S0, tally=3)),
        rolling=owing(roll_of(S0, 0, 5)),
        fencing=awaiting(fencing_of(S0, 5)),
        journal=(),
    )


def test_the_next_produce_goes_to_the_healed_replicas() -> None:
    """[HEA-2, HEA-3, S23, D47] Healing makes B2 the primary, and the head is updated.

    Apart from the view and the journal, nothing else changes, so the pending roll keeps its old
    primary.
    """
    front = busy()
    command = moved(S0, B2, B1)

    healed = apply_heal(front, [command], in_memory)

    _, reply = produce_plan(healed, TOPIC, batch(1), nobody)
    assert isinstance(reply, Planned)
    assert [(each.primary, each.replica_set) for each in reply.dispatches] == [(B2, (B2, B1))]
    head = replace(head_of(S0, tally=3), replica_set=(B2, B1))
    assert healed == replace(front, view=healed.view, heads=caching(head), journal=(command,))
    assert metadata(healed).segments[S0].replica_set == (B2, B1)


def test_healing_another_segment_leaves_the_head_where_it_is() -> None:
    """[HEA-2, S10, S23] A move neither changes the head of another segment, nor creates a head."""
    front = replace(busy(), view=view_after(CREATE, opened(S0), sealed(S0, 2), opened(S1, 2)))

    assert apply_heal(front, [moved(S1, B2)], in_memory).heads == front.heads
    headless = replace(front, heads=Map())
    assert apply_heal(headless, [moved(S0, B2)], in_memory).heads == Map()


@pytest.mark.parametrize("length", [2, 20])
def test_a_seal_from_healing_moves_the_counter_to_the_sealed_end(length: int) -> None:
    """[HEA-4, S9, S10] The counter is 9, and the segment starts at 3.

    So one length lowers the counter, and the other raises it. The head and the pending roll are
    dropped.
    """
    front = replace(busy(), view=view_after(CREATE, opened(S0, 3)))

    healed = apply_heal(front, [sealed(S0, length)], in_memory)

    assert healed == replace(
        front,
        view=healed.view,
        offsets=counting(3 + length),
        heads=Map(),
        rolling=Map(),
        journal=(sealed(S0, length),),
    )


def test_a_seal_from_healing_that_loses_a_race_adopts_the_recorded_end() -> None:
    """[HEA-4, S6, S9] Healing asks for the length 7, but the segment is already sealed at 2."""
    control = ControlPlane(view_after(CREATE, opened(S0), sealed(S0, 2)))

    healed, reply = apply_heal_reply(busy(), [sealed(S0, 7)], control)

    assert reply == AlreadySealed(Count(2))
    assert (healed.offsets, healed.heads) == (counting(2), Map())


def test_sealing_an_older_segment_in_a_heal_keeps_the_head_and_the_counter() -> None:
    """[HEA-4, S10] The head that is open now stays open."""
    view = view_after(CREATE, opened(S0))
    front = replace(busy(), view=view, heads=caching(head_of(S1, 2)), rolling=Map())

    healed = apply_heal(front, [sealed(S0, 2)], in_memory)

    assert (healed.heads, healed.offsets) == (front.heads, front.offsets)


@pytest.mark.parametrize("view", [view_after(CREATE), view_after(CREATE, opened(S0))])
def test_a_healed_seal_without_a_listed_edge_only_evicts_the_head(view: View) -> None:
    """[HEA-5, S9] The seal is refused, and the returned view has no sealed end.

    So the frontend has no new value for its counter, and keeps both that and its pending roll.
    """
    front = busy()

    healed = apply_heal(front, [sealed(S0, 2)], answering(NoSuchSegment(), view))

    assert replace(healed, view=front.view, journal=()) == replace(front, heads=Map())


def test_a_healed_seal_without_a_listed_edge_evicts_no_other_head() -> None:
    """[HEA-5, S10] The refused seals name an older segment, and a segment of another topic."""
    front = replace(busy(), heads=caching(head_of(S1, 2)))

    assert apply_heal(front, [sealed(S0, 2)], answering(NoSuchSegment())) == front
    away = sealed(segment_of(0, ROOT._replace(topic=OTHER)), 2)
    assert apply_heal(front, [away], answering(NoSuchSegment())) == front


@pytest.mark.parametrize(
    ("replies", "answer"),
    [
        ([Ok(), Ok(), Ok()], Ok()),
        ([Ok(), NoSuchSegment(), Failed("timeout")], NoSuchSegment()),
        ([Failed("timeout"), Ok(), Ok()], Failed("timeout")),
        ([Ok(), Unexpected("noise"), NoSuchSegment()], Unexpected("noise")),
        ([Ok(), Created((ROOT,)), Ok()], Ok()),
        ([], Ok()),
    ],
)
def test_a_heal_answers_ok_only_if_every_command_succeeded(
    replies: list[CommandReply], answer: CommandReply
) -> None:
    """[HEA-6, HEA-7, S24, D08] Otherwise it returns the first failure.

    The caller must see that failure before it deletes a copy. All commands are sent in either case.
    """
    left = iter(replies)
    commands = [moved(S0, B2) for _ in replies]

    _, reply = apply_heal_reply(busy(), commands, lambda view, _: (view, next(left)))

    assert reply == answer
    assert list(left) == []


def test_every_command_is_sent_in_order_whatever_the_ones_before_it_were_answered() -> None:
    """[HEA-1, HEA-6, S24] The first command names an unknown segment, and is refused.

    The other two still take effect. `apply_heal` and `apply_heal_reply` differ only in that the
    latter returns the refusal.
    """
    control, again = ControlPlane(busy().view), ControlPlane(busy().view)
    commands: list[Command] = [moved(S1, B3), moved(S0, B2), sealed(S0, 2)]

    healed = apply_heal(busy(), commands, control)
    answered, reply = apply_heal_reply(busy(), commands, again)

    assert control.sent == commands
    assert reply == NoSuchSegment()
    assert healed == answered
    assert healed.journal == (moved(S0, B2), sealed(S0, 2))
    assert (healed.heads, healed.offsets) == (Map(), counting(2))


def test_deleting_a_segment_in_a_heal_changes_only_the_view() -> None:
    """[HEA-1, HEA-5] Only a move or a seal affects the head, so a deletion leaves it cached."""
    front = replace(frontend(opened(S0), sealed(S0, 2)), heads=caching(head_of(S0)))

    healed, reply = apply_heal_reply(front, [DeleteSegment(S0)], in_memory)

    assert reply == Ok()
    assert healed == replace(front, view=view_after(CREATE))


def test_the_view_that_comes_with_a_refused_heal_is_kept() -> None:
    """[HEA-1, S21] The refusal comes with newer metadata, which has a second topic."""
    news = view_after(CREATE, CreateTopic(OTHER, 1))
    front = busy()

    healed = apply_heal(front, [moved(S1, B1)], answering(NoSuchSegment(), news))

    assert healed == replace(front, view=news, journal=(moved(S1, B1),))
