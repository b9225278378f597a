"""What moves in the picture of the target: messages, the last action, and the timeline."""

from collections.abc import Iterator

from malachi_model.checker.support.values import grouped
from malachi_model.extensions.target.explorer.target_picture import CLIENTS
from malachi_model.extensions.target.explorer.target_reasons import reasons_for
from malachi_model.extensions.target.explorer.target_routine import is_polling, is_routine
from malachi_model.extensions.target.explorer.target_walk import SETTLE, TargetWalk, token_of
from malachi_model.extensions.target.model.formats.codecs import Step, message_id_text
from malachi_model.extensions.target.model.playing import wording
from malachi_model.extensions.target.model.simulator import actions
from malachi_model.extensions.target.model.simulator.transport import Network, Played
from malachi_model.extensions.tools.explorer.stepping.screen_types import (
    Film,
    Flight,
    Frame,
    Reason,
)
from malachi_model.extensions.tools.explorer.stepping.stages import Choice
from malachi_model.reference.target.messages import Message

CLUSTER = "the cluster"
"""The owner of the choices that belong to no node or message."""
ROUTINE = "routine"


def film_of(whole: TargetWalk, now: TargetWalk) -> Film:
    """Return the film of a run, at the frame up to which `now` has played it."""
    network, played = now.player.network, now.player.played
    following = whole.player.played[len(played) :]
    last, arrived = played[-1] if played else None, None
    if last is not None and last.message is not None and hasattr(last.action, "id"):
        arrived = _flight(network, last.action.id, last.message)
    return Film(
        frame=len(played),
        frames=list(frames_of(whole)),
        flights=[_flight(network, *each) for each in network.in_flight.items()],
        arrived=arrived,
        is_lost=last is not None and isinstance(last.action, actions.Drop),
        actor=(last and last.node) or "",
        due=_owner(following[0].action) if following else "",
        menus=_menus(now),
        reasons=_reasons(now),
        effect=_effect(network, last) if last else "",
        is_midway=now.is_midway,
        has_workload=whole.subject.has_workload,
    )


def frames_of(walk: TargetWalk) -> Iterator[Frame]:
    """Yield the start of a run, and a frame for each action."""
    player = walk.player
    yield Frame(walk.labels[0], "start")
    for played in player.played:
        is_violation = bool(player.violations) and played is player.played[-1]
        kind = "violation" if is_violation else _kind(player.network, played)
        yield Frame(wording.step_text(played), kind)


def _kind(network: Network, played: Played) -> str:
    """Return how the timeline shows an action: as routine, a request, a step or a fault."""
    if is_routine(network, played):
        return ROUTINE
    match played.action:
        case actions.Ask():
            return "request"
        case actions.Deliver(is_repeated=False, is_old=False) | actions.Fire() | actions.Restart():
            return "step"
        case _:
            return "fault"


def _flight(network: Network, message_id: actions.MessageId, message: Message) -> Flight:
    sender, to = message_id.sender, message_id.to
    return Flight(
        id=message_id_text(message_id),
        sender=sender if sender in network.nodes else CLIENTS,
        to=to if to in network.nodes else CLIENTS,
        kind=message_id.kind,
        content=wording.message_text(message).removeprefix(message_id.kind).strip(),
        meaning=(type(message).__doc__ or "").partition("\n")[0],
        is_routine=is_polling(network, message_id),
    )


def _owner(step: Step) -> str:
    """Return the message or node on which a user clicks to take a step."""
    if isinstance(step, actions.Deliver) and step.is_old:
        return step.id.to
    if isinstance(step, actions.Deliver | actions.Drop):
        return message_id_text(step.id)
    names = (getattr(step, name, None) for name in ("node", "broker", "frontend"))
    return next(filter(None, names), CLUSTER)


def _menus(walk: TargetWalk) -> dict[str, list[Choice]]:
    """Group the possible next steps by the node or message on which a user clicks."""
    menus = {CLUSTER: [choice for choice in walk.choices() if choice.token == SETTLE]}
    for group, step in walk.offers():
        choice = Choice(token_of(step), _menu_label(walk, step), group)
        menus.setdefault(_owner(step), []).append(choice)
        if isinstance(step, actions.Ask):
            menus.setdefault(CLIENTS, []).append(choice)
    return menus


def _menu_label(walk: TargetWalk, step: Step) -> str:
    match step:
        case actions.Deliver(is_old=False):
            return "Deliver, and keep a duplicate" if step.is_repeated else "Deliver"
        case actions.Drop():
            return "Drop"
        case actions.Ask():
            return wording.operation_text(step.operation)
        case _:
            return walk.label_of(step)


def _reasons(walk: TargetWalk) -> list[Reason]:
    """Play a run again without its checkers, and watch its last action."""
    if not walk.player.played:
        return []
    *earlier, last = walk.player.played
    network = Network(walk.subject.layout, walk.player.network.roles)
    for played in earlier:
        network.do(played.action)
    return reasons_for(network, last.action)


def _effect(network: Network, played: Played) -> str:
    """Say what the last action's node has sent, or that nothing came of the action."""
    action, node = played.action, played.node
    if isinstance(action, actions.Deliver) and action.id.to in network.stopped:
        return f"{action.id.to} is stopped, and does not get it."
    if node is None:
        return ""
    if node in network.dead:
        return f"{node} never starts again, and what it had is lost."
    if node in network.stopped:
        return f"{node} keeps only what is durable."
    receivers = grouped((sent.id.kind, sent.id.to) for sent in played.sent)
    if receivers:
        sends = (f"`{kind}` to {', '.join(names)}" for kind, names in receivers.items())
        return f"{node} sends {'; '.join(sends)}."
    is_same = network.nodes[node] == played.before
    return f"{node} does nothing." if is_same else f"{node} sends nothing."
