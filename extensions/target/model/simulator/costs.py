"""Counts the messages and records that each kind of request causes in a run.

These totals show whether a change of the design makes the protocol more expensive. Each message is
traced back to its cause. For example, a `Replicate` names no request, but the primary sends it
while it handles the `Append` of a produce, so it counts for `Produce`.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Literal, get_args

from malachi_model.extensions.target.model.simulator.actions import Ask, Deliver, Fire, MessageId
from malachi_model.extensions.target.model.simulator.transport import Played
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
    operations: dict[RequestId, str] = {}  # the name of each request's operation
    causes: dict[MessageId, str] = {}  # what each message sent so far counts for
    for played in steps:
        action, step_cause = played.action, TICK
        if isinstance(action, Deliver):
            step_cause = causes[action.id]
        elif isinstance(action, Ask):
            step_cause = operations[action.request] = type(action.operation).__name__
            costs[step_cause, "count"] += 1
        elif isinstance(action, Fire):
            costs[TICK, "count"] += 1
        for message_id, message in played.sent:
            cause, request = step_cause, getattr(message, "request", None)
            if isinstance(request, RequestId):
                # The id is either a client's own, or that of a part of the client's batch.
                cause = operations.get(request) or operations.get(batch_of(request), step_cause)
            causes[message_id] = cause
            costs[cause, "messages"] += 1
            if records := records_in(message):
                costs[cause, "records"] += records
    return costs


def records_in(message: Message) -> int:
    """Return how many records a message carries."""
    # The records are in the message itself, in its span, or in a client's operation or result.
    carrier: object = getattr(message, "span", message)
    if isinstance(message, Request):
        carrier = message.operation
    elif isinstance(message, Response):
        carrier = message.result
    records = getattr(carrier, "records", ())
    return len(records) if isinstance(records, tuple) else 0


def batch_of(part: RequestId) -> RequestId:
    """Return the request of a client, given the id of one of its parts.

    A frontend divides a batch by range, and gives the part for range 2 the client name `p1#2`.
    """
    client, mark, _ = part.client.partition(PART_MARK)
    return RequestId(client, part.number) if mark else part
