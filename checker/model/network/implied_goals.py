"""The goals that the lines of a scope imply: what they ask for has to happen in some run.

A scope with a recorded size needs none, because that shows when a part of it stops happening.
"""

from collections.abc import Iterator, Sequence
from functools import partial

from malachi_model.checker.model.network.actions import Ask, Deliver, Drop, MessageId
from malachi_model.checker.model.network.bounds import Bounds
from malachi_model.checker.model.network.ghosts import CALLS, Calls
from malachi_model.checker.model.network.player import Player
from malachi_model.checker.model.network.scope_lines import Reader, first_line, layout_of
from malachi_model.checker.model.network.truth import request_name
from malachi_model.checker.search.model import Goal
from malachi_model.reference.target.values import RequestId
from malachi_model.spec.replies import Refusal


def goals_of_first(bounds: Bounds, first: Player) -> Iterator[Goal]:
    """Yield a goal for each line of `first` that has not done what it says."""
    reader = Reader(layout_of(bounds))
    lines = zip(bounds.first, _sent_after_each_line(first), strict=True)
    for number, (line, sent) in enumerate(lines, 1):
        action, late, lost = first_line(line, reader)
        for pattern in dict.fromkeys([*late, *lost]):
            if not any(pattern.matches(each.sender, each.to, each.kind) for each in sent):
                yield Goal(f"line {number} of `first` sends {pattern}", (CALLS,), _never)
        if isinstance(action, Ask) and not _is_in_a_goal(action.request, bounds):
            result = first.truth.calls[action.request].result
            is_refused = isinstance(result, Refusal) and result.is_definite
            if is_refused or (result is None and bounds.must_succeed):
                yield _success_of(action.request, line)


def goals_of_requests(bounds: Bounds, requests: Sequence[Ask]) -> Iterator[Goal]:
    """Yield the goal that a request succeeds, for each of which no goal expects something else."""
    for line, ask in zip(bounds.requests, requests, strict=True):
        if bounds.must_succeed or not _is_in_a_goal(ask.request, bounds):
            yield _success_of(ask.request, line)


def goals_of_faults(bounds: Bounds, variable: str) -> Iterator[Goal]:
    """Yield the goal that a fault happens, for each. `variable` has the indices of past faults."""
    if bounds.most_faults == 0:
        return
    for index, line in enumerate(bounds.faults):
        name = f"fault {index + 1} happens ({line})"
        yield Goal(name, (variable,), partial(_has_happened, index))


def _sent_after_each_line(first: Player) -> list[list[MessageId]]:
    sent: list[list[MessageId]] = []
    for played in first.played:
        if not isinstance(played.action, Deliver | Drop):
            sent.append([])
        sent[-1] += [message_id for message_id, _ in played.sent]
    return sent


def _is_in_a_goal(request: RequestId, bounds: Bounds) -> bool:
    conditions = (line for lines in bounds.goals.values() for line in lines)
    return any(request_name(request) in line.split() for line in conditions)


def _success_of(request: RequestId, line: str) -> Goal:
    name = f"{request_name(request)} succeeds ({line})"
    return Goal(name, (CALLS,), partial(_has_succeeded, request))


def _has_succeeded(request: RequestId, calls: Calls) -> bool:
    return request in calls and not isinstance(calls[request].result, Refusal | None)


def _has_happened(index: int, past: frozenset[int]) -> bool:
    return index in past


def _never(_calls: Calls) -> bool:
    return False
