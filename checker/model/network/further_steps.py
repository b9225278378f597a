"""Tries steps that a run could have taken from one of its states, and judges each by itself.

The network may repeat any message at any later time, and a failure detector may suspect anybody. A
run has room for few such events, and most of them come when they change nothing. But a role is a
pure function: after the run, it can be given an old state together with another event.
"""

from collections.abc import Iterator, Sequence
from typing import get_args

from malachi_model.checker.model.network.actions import Action, Deliver, Fire
from malachi_model.checker.model.network.mixes import Dice
from malachi_model.checker.model.network.nodes import Event, Node, Roles
from malachi_model.checker.model.network.step_judge import breach_in
from malachi_model.checker.model.network.steps import Step
from malachi_model.checker.model.network.transport import Played
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.events import Delivery, Start, Tick
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.store import Store

_CACHE_IGNORES = ("Dice",)  # its draws follow from the seed

IDLE = frozenset({m.ListCopies, m.CheckDisk, m.ListTopics, m.Fetch, m.Inventory, m.Request})
"""The kinds that mean the same at any time, or that runs repeat often enough."""
OF_ENTRIES = (*get_args(m.Routed), m.Handover)


def to_a_wrong_step(played: Sequence[Played], roles: Roles, dice: Dice) -> list[Action] | None:
    """Return the actions of a run that leaves this one for a wrong step, if one is found."""
    return _with_a_repeat(played, roles, dice) or _with_a_suspicion(played, roles, dice)


def _with_a_repeat(played: Sequence[Played], roles: Roles, dice: Dice) -> list[Action] | None:
    """For each two kinds of steps, repeat a message of the first kind after one of the second."""
    by_kinds: dict[tuple[type, type], list[tuple[int, int]]] = {}
    for first, then in _pairs(played, dice):
        kinds = (type(played[first].message), type(played[then].message or played[then].action))
        by_kinds.setdefault(kinds, []).append((first, then))
    for pairs in by_kinds.values():
        first, then = dice.one_of(pairs)
        arrival, old, later = played[first].action, played[first].step, played[then].step
        assert isinstance(arrival, Deliver)
        assert old is not None
        assert later is not None
        assert isinstance(old.event, Delivery)
        now = getattr(later.event, "now", old.event.now)
        event = Delivery(old.event.sender, old.event.message, now)
        if _is_wrong(played[first], later.after, event, roles):
            # The duplicate has to stay in flight at each arrival but the last.
            last, kept = Deliver(arrival.id), Deliver(arrival.id, is_repeated=True)
            return [*(kept if it.action == last else it.action for it in played[: then + 1]), last]
    return None


def _pairs(played: Sequence[Played], dice: Dice) -> Iterator[tuple[int, int]]:
    """Pair each step that changes a node with an arrival on the same subject up to then."""
    arrivals: dict[tuple[object, object], list[int]] = {}
    for index, (_, message, node, before, _, step) in enumerate(played):
        if step is None or type(message) in IDLE:
            continue
        if type(step.event) is Start and type(before) is Store:
            # It concerns all copies.
            earlier = [it for key, some in arrivals.items() if key[0] == node for it in some]
        elif (subject := _subject_of(step, message)) is None:
            continue
        else:
            earlier = arrivals.setdefault((node, subject), [])
        if message is not None:
            earlier.append(index)
        if earlier and step.after is not before:
            yield dice.one_of(earlier), index


def _subject_of(step: Step[Node, Event], message: m.Message | None) -> object:
    """Return the copy or the running job that a step is about, or None if it is not worth a try."""
    cause = message or step.event
    if type(step.after) is Store:
        segment = getattr(cause, "segment", None)
        return getattr(cause, "segment_id", None) if segment is None else segment.id
    if type(step.after) is Frontend and (request := getattr(cause, "request", None)) is not None:
        return request if request in step.after.jobs else None
    if message is None or type(message) is m.View:
        return None
    # Most messages to a vnode meet in its entries. Any other kind is a subject of its own.
    return m.Entry if isinstance(message, OF_ENTRIES) else type(message)


def _with_a_suspicion(played: Sequence[Played], roles: Roles, dice: Dice) -> list[Action] | None:
    """Let one tick of a coordinator that has views suspect other brokers."""
    ticks = [
        index
        for index, each in enumerate(played)
        if type(each.action) is Fire and type(each.before) is Coordinator and each.before.views
    ]
    if not ticks:
        return None
    index = dice.one_of(ticks)
    node, step = played[index].node, played[index].step
    assert node is not None
    assert step is not None
    assert isinstance(step.event, Tick)
    disks = step.before.settings.first_disks
    suspects = frozenset(dice.one_of(disks).broker for _ in range(dice.one_of((1, 1, 2))))
    if _is_wrong(played[index], step.before, Tick(step.event.now, suspects), roles):
        return [*(each.action for each in played[:index]), Fire(node, suspects)]
    return None


def _is_wrong(like: Played, node: Node, event: Event, roles: Roles) -> bool:
    """Whether a node would break an invariant or raise, at an event like that of a played step."""
    try:
        step = Step(node, event, *roles.step(node, event))
        return breach_in(Played(like.action, like.message, like.node, node, (), step)) is not None
    except Exception:  # noqa: BLE001 - the run that is played next reports it
        return True
