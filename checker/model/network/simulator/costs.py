"""Counts the messages and records that each kind of request causes in a run.

These totals show whether a change of the design makes the protocol more expensive. Each message is
traced back to its cause. For example, a `Replicate` names no request, but the primary sends it
while it handles the `Append` of a produce, so it counts for `Produce`.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Literal, get_args

from malachi_model.checker.model.network.simulator.actions import Ask, Deliver, Fire, MessageId
from malachi_model.checker.model.network.simulator.transport import Played
from malachi_model.reference.target.messages import Message, Request, Response
from malachi_model.reference.target.values import PART_MARK, RequestId

Measure = Literal["count", "messages", "records"]
MEASURES: tuple[Measure, ...] = get_args(Measure)
Costs = Counter[tuple[str, Measure]]
"""Totals by cause: the name of an operation, or `TICK`."""
TICK = "tick"
"""The cause of all that no request has set off, such as healing."""


def costs_of(steps: Iterable[Played]) -> Costs:
    """Add up what a run has sent.

    A message counts for the request that it names, or else for what caused the sender's step.
    """
    costs: Costs = Counter()
    operations: dict[RequestId, str] = {}
    causes: dict[MessageId, str] = {}
    for played in steps:
        action, cause = played.action, TICK
        if isinstance(action, Deliver):
            cause = causes[action.id]
        elif isinstance(action, Ask):
            cause = operations[action.request] = type(action.operation).__name__
            costs[cause, "count"] += 1
        elif isinstance(action, Fire):
            costs[TICK, "count"] += 1
        for message_id, message in played.sent:
            own, request = cause, getattr(message, "request", None)
            if isinstance(request, RequestId):
                own = operations.get(request) or operations.get(batch_of(request), cause)
            causes[message_id] = own
            costs[own, "messages"] += 1
            if records := records_in(message):
                costs[own, "records"] += records
    return costs


def records_in(message: Message) -> int:
    """Return how many records a message carries."""
    carrier: object = getattr(message, "span", message)
    if isinstance(message, Request):
        carrier = message.operation
    elif isinstance(message, Response):
        carrier = message.result
    records = getattr(carrier, "records", ())
    return len(records) if isinstance(records, tuple) else 0


def batch_of(part: RequestId) -> RequestId:
    """Return the request of a client, given the id of one of its parts."""
    return RequestId(part.client.partition(PART_MARK)[0], part.number)
