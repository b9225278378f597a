"""Checks the results that a client hands to its application, with the invariants about replies.

A right reply is of no use if the client then spoils it. For example, a client joins two pages and
forgets the skips of the second. So what the application wanted and what it gets are put together as
one call, which lasts from the client's first request for it until now.

The client is a pure function, so the checker can ask what it would hand over if its request ended
now, in each possible way. No run has to contain the timeout or the restart.
"""

from collections.abc import Iterable, Iterator

from malachi_model.extensions.target.model.invariants.answer_invariants import reply_name
from malachi_model.extensions.target.model.invariants.harms import Harm
from malachi_model.extensions.target.model.invariants.truth import (
    ApplicationCall,
    Call,
    Truth,
    Violation,
    name_of,
)
from malachi_model.extensions.target.model.simulator.actions import Interruption
from malachi_model.extensions.target.model.simulator.clients import ClientStep, Session
from malachi_model.reference.target.messages import BrokerChange, Result, Unavailable

_NO_CLAIM = Unavailable | None


class ClientHarm(Harm):
    """A harm in what a client hands to its application, and not in a frontend's reply."""


def application_calls(
    truth: Truth, step: ClientStep, session: Session, endings: Iterable[Interruption | None]
) -> Iterator[ApplicationCall]:
    """Yield what the application gets at each of these endings, if that needs its own check."""
    ask = session.ask
    is_passed_on = not ask.is_retry and session.sent == ask.operation
    for after in endings:
        _, output = session.end(step, after)
        if (is_passed_on and output == session.reply) or isinstance(output, _NO_CLAIM):
            continue  # The reply has been checked, and the others claim nothing.
        if isinstance(output, Result):
            first, last = truth.calls[session.first], truth.calls[ask.request]
            yield ApplicationCall(
                ask.request,
                ask.operation,
                _since(first),
                first.promised,
                output,
                until=truth.index_for(ask.operation),
                retry_of=last.retry_of,
                requests=tuple(attempt.request for attempt in truth.attempts(last)),
                after=after,
            )


def _since(first: Call) -> int:
    """Return the version at which an operation began, or 0 if only another subject's is known."""
    subjects = {
        (name_of(operation), isinstance(operation, BrokerChange))
        for operation in (first.operation, first.wanted)
    }
    return first.since if len(subjects) == 1 else 0


def blamed_on_client(call: ApplicationCall, violations: Iterable[Violation]) -> Iterator[Violation]:
    """Say in each violation that it is about the client's result."""
    when = "the reply" if call.after is None else f"a {call.after}"
    hands = f"on {when}, {call.request.client} hands {reply_name(call.result)} to its application"
    for invariant, harm in violations:
        yield Violation(invariant, ClientHarm(f"{hands}: {harm}", call.request))
