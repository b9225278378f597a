"""Finds the order in which a frontend takes the ranges of a produce, or the segments of a heal.

Any order is allowed, and a dozen ranges have too many to try. But the frontend's requests show its
order. For example, if it has sent batches to r5 and then r2, the reference runs the call with r5
and r2 first, and the other ranges after them.
"""

from collections.abc import Iterator, Sequence

from malachi_model.checker.calls import operations
from malachi_model.checker.calls.calls import Answered, Arguments, Effects
from malachi_model.checker.calls.environment import Backend, CommandEffect, Effect, ReplicateEffect
from malachi_model.checker.calls.freedoms import HEALS
from malachi_model.checker.conform.frontend.checking.behaviours import CallInput, run_on_reference
from malachi_model.checker.conform.frontend.checking.forms_of_today import (
    RecordsInOrder,
    route_in_order,
)
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.commands import Command, RegisterSegment
from malachi_model.spec.replies import Planned, Refusal
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import RangeId, Record


def reordered_calls(
    call: CallInput,
    frontend: Frontend,
    backend: Backend,
    requests: Sequence[Effect],
    reply: object = None,
) -> Iterator[CallInput]:
    """Yield the call in each order that may explain these requests, and the reply once it came."""
    commands = [request.command for request in requests if isinstance(request, CommandEffect)]
    if call.operation.name in HEALS:
        yield _heal_in_order(call, frontend, commands)
    grouped = call.operation.grouped
    if grouped is None:
        return
    if isinstance(grouped.route(frontend, call.args), Refusal):
        # Any record may be the first that is routed, and so the one that the refusal names.
        records = call.args["records"]
        if reply is not None:
            yield from (call.with_args(records=(first, *records)) for first in records)
        return
    seen = [one.segment.range_id for one in requests if isinstance(one, ReplicateEffect)]
    seen += (command.range_id for command in commands if isinstance(command, RegisterSegment))
    orders = [seen]
    if reply is not None:
        unseen = {
            range_id: alone
            for range_id, alone in calls_by_range(call, frontend).items()
            if range_id not in seen
        }
        # A range can be refused without a request, so any of them may have ended the call.
        orders += ([*seen, last] for last in unseen)
        early = [one for one in unseen if _fits_old_view(unseen[one], frontend, backend, reply)]
        orders.append([*early, *seen])
    for order in orders:
        for run in (grouped.run, *grouped.others):
            yield _produce_in_order(call, order, run)


def calls_by_range(call: CallInput, frontend: Frontend) -> dict[RangeId, CallInput]:
    """Split a produce into one for each range. Any other call, or a refused one, has no parts."""
    grouped = call.operation.grouped
    groups = () if grouped is None else grouped.route(frontend, call.args)
    if isinstance(groups, Refusal):
        return {}
    return {range_id: call.with_args(records=batch) for range_id, batch in groups}


def _fits_old_view(alone: CallInput, frontend: Frontend, backend: Backend, reply: object) -> bool:
    """Return whether a range may have been planned before the first command brought a new view.

    A plan sends nothing for a range whose segment it adopts, so only its reply can tell.
    """
    planned = run_on_reference(*alone, frontend, backend)
    if planned.exchanges or not isinstance(planned.reply, Planned):
        return False
    return not isinstance(reply, Planned) or planned.reply.dispatches[0] in reply.dispatches


def _produce_in_order(
    call: CallInput, first: Sequence[RangeId], run: operations.GroupsRun
) -> CallInput:
    """Return a produce that takes these ranges first, and then the others."""

    def in_order(records: Sequence[Record]) -> RecordsInOrder:
        ordered = RecordsInOrder(records)
        ordered.first = first
        return ordered

    def run_in_order(frontend: Frontend, args: Arguments, effects: Effects) -> Answered:
        groups = route_in_order(frontend, args["topic"], in_order(args["records"]))
        if isinstance(groups, Refusal):
            return frontend, groups
        return run(frontend, groups, effects)

    # The records tell the order to a wrapper that goes range by range itself.
    ordered = call.with_args(records=in_order(call.args["records"]))
    return ordered._replace(operation=replace(call.operation, run=run_in_order))


def _heal_in_order(call: CallInput, frontend: Frontend, sent: Sequence[Command]) -> CallInput:
    """Return a heal whose segments take turns as in `sent`. Each segment keeps its own order."""
    if len(operations.group_by_segment(frontend, call.args)) <= 1:
        return call
    first, waiting = [], list(call.args["commands"])
    for command in sent:
        segment_id = getattr(command, "segment_id", None)
        if due := [one for one in waiting if one.segment_id == segment_id]:
            first.append(due[0])
            waiting.remove(due[0])
    return call.with_args(commands=(*first, *waiting))
