"""The goals that the lines of a scope imply: what they ask for has to happen in some run.

A scope can pass for the wrong reason. For example, if its only produce is always refused, no record
is ever written, and every invariant holds. So each line of a scope yields a *goal*, which is a
state that the search has to reach, such as "p1.1 succeeds". Where a line is already known to have
no effect, its goal can never be reached, so that the report names that line.

A scope with a recorded number of states needs none of this, because the number changes when a part
of the scope stops happening.

A `Goal` has a name, the state variables that it reads, and a predicate on them. The variable
`CALLS` has each request with its reply. `bounds` is the scope as it was written, and `bounds.goals`
has its author's own goals, as lines such as `p1.1 waits` or `p1.1 gets NoSuchTopic`.
"""

from collections.abc import Iterator, Sequence
from functools import partial

from malachi_model.checker.search.model import Goal
from malachi_model.extensions.target.model.invariants.truth import request_name
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.scopes.bounds import Bounds
from malachi_model.extensions.target.model.scopes.client_offers import count_of
from malachi_model.extensions.target.model.scopes.history_variables import CALLS, FAULTS, Calls
from malachi_model.extensions.target.model.scopes.plain_scope import TargetScope
from malachi_model.extensions.target.model.scopes.scope_lines import (
    Reader,
    first_line,
    layout_of,
    play_first,
)
from malachi_model.extensions.target.model.simulator.actions import (
    Ask,
    Deliver,
    Drop,
    Interruption,
    MessageId,
)
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.reference.target.messages import Health, Parts
from malachi_model.reference.target.values import RequestId
from malachi_model.spec.replies import Refusal


def implied_goals(scope: TargetScope) -> Iterator[Goal]:
    """Yield the goals that say that each line has its effect in some run."""
    bounds = scope.bounds
    yield from goals_of_first(bounds, scope.first)
    yield from goals_of_requests(bounds, scope.requests)
    if bounds.client_retries:
        yield Goal("a client retries", (CALLS,), _has_retried)
    if bounds.client_timeouts:
        yield Goal("a client asks after a timeout", (CALLS,), partial(_has_asked_after, "timeout"))
    if bounds.client_restarts:
        yield Goal("a client asks after a restart", (CALLS,), partial(_has_asked_after, "restart"))
    if bounds.most_faults:  # Otherwise the scope has turned its faults off.
        for index, line in enumerate(bounds.faults):
            name = f"fault {index + 1} happens ({line})"
            yield Goal(name, (FAULTS,), partial(_has_happened, index))
    for number, (line, tick) in enumerate(zip(bounds.ticks, scope.ticks, strict=True), 1):
        if tick.node in scope.first.network.stopped:  # The broker has already died.
            yield Goal(f"tick {number} happens ({line})", (CALLS,), _never)
    if bounds.must_succeed and not scope.asks:
        yield Goal("a client makes a request, as `must_succeed` needs one", (CALLS,), _never)


def goals_of_first(bounds: Bounds, first: Player) -> Iterator[Goal]:
    """Yield a goal for each setup line that has not done what it says.

    The setup lines, in `bounds.first`, build the initial state, and `first` is the run that has
    played them. For example, "f1 produces e0, but the batch is lost" has failed if no batch was
    sent, or if the produce was refused although no goal of the scope expects that.
    """
    reader = Reader(layout_of(bounds))
    lines = zip(bounds.first, _sent_after_each_line(first), strict=True)
    for number, (line, sent) in enumerate(lines, 1):
        action, late, lost = first_line(line, reader)
        for pattern in dict.fromkeys([*late, *lost]):
            if not any(pattern.matches(each.sender, each.to, each.kind) for each in sent):
                yield Goal(f"line {number} of `first` sends {pattern}", (CALLS,), _never)
        if isinstance(action, Ask) and not _verbs_in_goals(action.request, bounds):
            result = first.truth.calls[action.request].result
            # After an indefinite refusal, such as a timeout, the request may have had its effect.
            is_refused = isinstance(result, Refusal) and result.is_definite
            # Setup lines may leave a request waiting on purpose. If the scope says that requests
            # must succeed, then the search has to find the success that is still missing.
            is_still_owed = result is None and bounds.must_succeed
            if is_refused or is_still_owed:
                yield _success_of(action.request, line)


def goals_of_requests(bounds: Bounds, requests: Sequence[Ask]) -> Iterator[Goal]:
    """Yield the goal "this request succeeds", unless a goal of the scope expects otherwise."""
    for line, ask in zip(bounds.requests, requests, strict=True):
        verbs = _verbs_in_goals(ask.request, bounds)
        # A goal that the request `waits` takes the place of its success. But every request waits
        # for a while, so that goal must not hide that the request is refused even without a race.
        may_wait = verbs == {"waits"} and not _is_refused_in_order(ask, bounds, requests)
        if "gets" not in verbs and not may_wait:
            yield _success_of(ask.request, line)


def _has_retried(calls: Calls) -> bool:
    return any(call.retry_of is not None for call in calls.values())


def _has_asked_after(interruption: Interruption, calls: Calls) -> bool:
    return count_of(interruption, calls) > 0


def _sent_after_each_line(first: Player) -> list[list[MessageId]]:
    """Return, for each setup line, the messages that were sent because of its action."""
    sent: list[list[MessageId]] = []
    for played in first.played:
        if not isinstance(played.action, Deliver | Drop):
            # Each line has one such action, and the deliveries after it belong to that line.
            sent.append([])
        sent[-1] += [message_id for message_id, _ in played.sent]
    return sent


def _verbs_in_goals(request: RequestId, bounds: Bounds) -> set[str]:
    """Return what the goals say of a request: that it `gets` a result, or that it `waits`."""
    conditions = (line.split() for lines in bounds.goals.values() for line in lines)
    return {verb for subject, verb, *_ in conditions if subject == request_name(request)}


def _is_refused_in_order(ask: Ask, bounds: Bounds, requests: Sequence[Ask]) -> bool:
    """Whether the reference refuses a request if the requests up to it are made one by one.

    The requests are played as further setup lines, each of which loses what the scope loses.
    """
    losses = "".join(f"; lost: {pattern}" for pattern in bounds.lost)
    lines = [line + losses for line in bounds.requests[: requests.index(ask) + 1]]
    player = play_first([*bounds.first, *lines], Reader(layout_of(bounds)), Roles())
    session = player.network.sessions.get(ask.request.client)
    return session is not None and isinstance(session.reply, Refusal)


def _success_of(request: RequestId, line: str) -> Goal:
    """Return the goal that a request succeeds. `line` is the line that makes the request."""
    name = f"{request_name(request)} succeeds ({line}), as no goal says what else it gets"
    return Goal(name, (CALLS,), partial(_has_succeeded, request))


def _has_succeeded(request: RequestId, calls: Calls) -> bool:
    """Whether a request has a reply that refuses no part of it."""
    result = calls[request].result if request in calls else None
    if isinstance(result, Health):
        # Only a healthy result can mislead an operator, so the search has to reach one.
        return result.is_healed
    if isinstance(result, Parts):
        return not any(isinstance(part.result, Refusal) for part in result.parts)
    return not isinstance(result, Refusal | None)


def _has_happened(index: int, past: frozenset[int]) -> bool:
    return index in past


def _never(_calls: Calls) -> bool:
    """Return False, as the condition of a goal that is known to be unreachable."""
    return False
