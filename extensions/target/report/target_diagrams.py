"""Draws a run of the target protocol as a sequence diagram.

`sequence_mermaid` and `sequence_svg` of `sequence_diagrams` write the result.
"""

from collections.abc import Iterator, Mapping, Sequence

from malachi_model.checker.report.malachi.runs.sequence_diagrams import SequenceDiagram
from malachi_model.checker.report.malachi.runs.shown_steps import Kind, Message, ShownStep
from malachi_model.extensions.target.model.playing import wording
from malachi_model.extensions.target.model.simulator.actions import Ask, Deliver, Drop, Elapse
from malachi_model.extensions.target.model.simulator.nodes import Layout
from malachi_model.extensions.target.model.simulator.transport import Played
from malachi_model.reference.target import messages
from malachi_model.reference.target.values import Address

ANSWERS = (
    *(messages.Response, messages.View, messages.Decided, messages.Moved, messages.Joined),
    *(messages.Holds, messages.Stored, messages.Absent, messages.Closed, messages.Served),
    *(messages.Fenced, messages.Inventory, messages.Formatted),
    *(messages.Present, messages.PastEnd, messages.Audited),
)
"""The messages that are drawn as dashed arrows."""
TERMS = {
    r"([\w.-]+)/r(\d+)/s(\d+)": r"\g<0> is segment \3 of range \2 of the topic \1.",
    r"(?:Request|Response) (([\w-]+)\.(\d+))": r"\1 is request \3 of the client \2.",
    r"([\w-]+)#\d+(?![\d#]|\.\d)": r"\g<0> is a new disk of \1.",
    r"([\w-]+)(?:#\d+)+\.(\d+)": r"\g<0> is a part of the batch of \1.\2.",
    " ticks": "When a node ticks, its timer fires.",
    "<says>": "An arrow is drawn when its message arrives.",
    "<answers>": "A dashed arrow is an answer.",
    "<loses>": "An arrow that ends in a cross is a message that is lost.",
}


def diagram_of_run(layout: Layout, played: Sequence[Played]) -> SequenceDiagram:
    """Return the sequence diagram of some steps.

    A message is drawn when it arrives. The answers that the last step sends to clients are drawn
    too, since a run that fails ends at a wrong one.
    """
    lanes = _lanes(layout, played)
    steps = [_shown_step(each, lanes) for each in played if not isinstance(each.action, Ask)]
    if played and (last := tuple(_last_answers(played[-1], lanes))):
        steps.append(ShownStep("", last))
    used = {name for step in steps for each in step.messages for name in each.participants}
    participants = tuple(name for name in lanes.values() if name in used)
    return SequenceDiagram(participants or ("cluster",), tuple(steps), TERMS, is_numbered=False)


def _lanes(layout: Layout, played: Sequence[Played]) -> dict[Address, str]:
    """Return the heading of each node and client, from left to right."""
    roles = {
        "frontend": layout.frontends,
        "vnode": sorted(layout.settings.tokens),
        "store": layout.brokers,
        "coordinator": layout.coordinators,
    }
    nodes = {name: f"{role} {name}" for role, names in roles.items() for name in names}
    ids = [each.action.id for each in played if isinstance(each.action, Deliver | Drop)]
    ids += [sent.id for each in played for sent in each.sent]
    clients = {name for each in ids for name in (each.sender, each.to) if name not in nodes}
    return {name: f"client {name}" for name in sorted(clients)} | nodes


def _shown_step(played: Played, lanes: Mapping[Address, str]) -> ShownStep:
    action, message = played.action, played.message
    if isinstance(action, Deliver | Drop):
        assert message is not None
        kind: Kind = "answers" if isinstance(message, ANSWERS) else "says"
        text = wording.message_text(message) + wording.fate_text(action)
        sender, receiver = lanes[action.id.sender], lanes[action.id.to]
        arrow = Message("loses" if isinstance(action, Drop) else kind, sender, receiver, text)
        return ShownStep("", (arrow,))
    said = wording.action_text(action)
    if isinstance(action, Elapse):
        return ShownStep(said)
    # The line of every other action begins with its node.
    node, _, rest = said.partition(" ")
    return ShownStep("", (Message("does", lanes[node], lanes[node], rest),))


def _last_answers(played: Played, lanes: Mapping[Address, str]) -> Iterator[Message]:
    for sent, message in played.sent:
        if isinstance(message, messages.Response):
            text = wording.message_text(message)
            yield Message("answers", lanes[sent.sender], lanes[sent.to], text)
