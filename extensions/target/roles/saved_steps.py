"""Decides why a step of a saved run cannot be played: the file is wrong, or the program differs.

For example, no program can deliver a message to a node that does not exist, so that is an error in
the file. But a corrected program may no longer send some `Fence`, and its delivery is just skipped.
"""

from collections.abc import Collection, Mapping

from malachi_model.checker.model.cases.case_files import StepError
from malachi_model.checker.support.wording import unknown
from malachi_model.extensions.target.model.formats.codecs import Step, alternatives, message_id_text
from malachi_model.extensions.target.model.formats.envelopes import RECEIVED
from malachi_model.extensions.target.model.playing.liveness import CLIENTS, Serve
from malachi_model.extensions.target.model.playing.liveness_driver import READER, WRITER
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.simulator.actions import (
    Ask,
    DamageCopy,
    Deliver,
    Drop,
    MessageId,
)
from malachi_model.extensions.target.model.simulator.nodes import first_nodes
from malachi_model.extensions.target.model.target_cases import Script
from malachi_model.reference.target.messages import Message, Response
from malachi_model.reference.target.values import Address

CLIENT = "client"
KINDS = tuple(kind.__name__ for kind in alternatives(Message))
TAKEN: Mapping[str, Collection[str]] = {
    **{role: {it.__name__ for it in alternatives(union)} for role, union in RECEIVED.items()},
    CLIENT: {Response.__name__},
}
"""The kinds of messages that each role takes."""


def check_message_ids(script: Script) -> None:
    """Raise StepError if a step names a message that no program could have in flight."""
    roles = {name: type(it).__name__.lower() for name, it in first_nodes(script.layout).items()}
    consumed: set[MessageId] = set()
    for number, step in enumerate(script.steps, 1):
        if isinstance(step, Ask):
            roles.setdefault(step.request.client, CLIENT)
        elif isinstance(step, Serve):
            roles |= dict.fromkeys((*CLIENTS, READER, WRITER), CLIENT)
        elif isinstance(step, Deliver | Drop):
            # A delivery with `is_repeated` leaves the message in flight.
            consumes_message = step in (Deliver(step.id), Drop(step.id))
            if (flaw := _flaw_of(step.id, roles, consumed if consumes_message else ())) is not None:
                raise StepError(number, f"{message_id_text(step.id)} is never in flight: {flaw}")
            if consumes_message:
                consumed.add(step.id)


def _flaw_of(
    message: MessageId, roles: Mapping[Address, str], gone: Collection[MessageId]
) -> str | None:
    """Return why a message can never be in flight, or None. Earlier steps consumed those `gone`."""
    for name in (message.sender, message.to):
        if name not in roles:
            return unknown("node or client", name, roles)
    if message.kind not in KINDS:
        return unknown("message", message.kind, KINDS, "malachi-model schema target")
    if message.kind not in TAKEN[roles[message.to]]:
        return f"a {roles[message.to]} takes no {message.kind}"
    if message.number < 1:
        return "messages are counted from 1"
    if message in gone:
        return "an earlier step has taken it, without is_repeated"
    return None


def depends_on_roles(player: Player, step: Step) -> bool:
    """Return whether a step that cannot happen now could happen with another program."""
    network = player.network
    if isinstance(step, DamageCopy):
        return step.broker in network.layout.brokers and step.broker not in network.stopped
    return isinstance(step, Deliver | Drop) and step.id.sender in network.nodes
