"""Runs the client of `reference.target.client`, for runs, scopes and `Cluster` alike.

The cluster notices a client only when it sends a request, so a client takes its steps as part of
the action `Ask`. It first learns how its previous request has ended, and then it either retries, or
takes on what its application wants next. For example, an `Ask` with `after="timeout"` and
`is_retry=True` is possible only if the client answers `Timeout` with a request.

So a script holds only what applications wanted and what befell their clients. However a script is
shrunk or reordered, each request in its run is one that the client really sends.
"""

from collections.abc import Callable
from functools import cache
from typing import Any, NamedTuple

from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.wording import cut_middle
from malachi_model.extensions.target.model.simulator.actions import Ask, Interruption
from malachi_model.reference.target.client import Client, Event, Restarted, Stepped, Timeout, Want
from malachi_model.reference.target.messages import Operation, Response, Result
from malachi_model.reference.target.values import RequestId

ClientStep = Callable[[Client, Event], Stepped]
LONGEST_VALUE = 160
"""How much of a wrong value an error quotes."""


class Session(NamedTuple):
    """A client just after it has sent a request."""

    state: Client
    ask: Ask
    sent: Operation
    first: RequestId
    """The first request that it has sent for the application's operation."""
    reply: Result | None = None
    """What the frontend has replied since. The client has not seen it yet."""

    def endings(self) -> tuple[Interruption | None, ...]:
        """Return the ways in which the request can end now. None stands for its reply."""
        return ("timeout", "restart") if self.reply is None else (None, "timeout", "restart")

    def end(self, step: ClientStep, after: Interruption | None) -> Stepped:
        """Return the client's step when its request ends. Without a reply, None is a timeout."""
        if after == "restart":
            durable = {name: getattr(self.state, name) for name in self.state.DURABLE}
            return _checked(step, type(self.state)(**durable), Restarted())
        if after == "timeout" or self.reply is None:
            return _checked(step, self.state, Timeout())
        return _checked(step, self.state, Response(self.ask.request, self.reply))

    def retries(self, step: ClientStep, after: Interruption | None) -> bool:
        """Whether the client sends another request if this one ends in that way."""
        return isinstance(self.end(step, after)[1], Operation)


def can_ask(step: ClientStep, session: Session | None, ask: Ask) -> bool:
    """Whether a client goes along with an `Ask`. It has no session before its first request."""
    if not ask.is_retry:
        return True
    if session is None or session.ask.operation != ask.operation:
        return False
    return ask.after in session.endings() and session.retries(step, ask.after)


def session_after(step: ClientStep, session: Session | None, ask: Ask) -> Session:
    """Let a client take the steps of an `Ask` that is possible."""
    state, output = (Client(), None) if session is None else session.end(step, ask.after)
    if ask.is_retry and session is not None and isinstance(output, Operation):
        return Session(state, ask, output, session.first)
    state, output = _checked(step, state, Want(ask.operation, ask.request))
    if not isinstance(output, Operation):
        raise RuleError("on Want, the client sends nothing: return an operation")
    return Session(state, ask, output, ask.request)


def bypass(client: Client, event: Event) -> Stepped:
    """Connect the application straight to the frontend, where the client cannot be run.

    That is so in a frozen revision, which lacks what the client may add, and in a covering search.
    """
    if isinstance(event, Want):
        return client, event.operation
    return client, event.result if isinstance(event, Response) else None


@cache
def _is_output(kind: type) -> bool:
    return issubclass(kind, Operation | Result | None)


def _checked(step: ClientStep, client: Client, event: Event) -> Stepped:
    """Take a step of the client. Raises RuleError if its result has the wrong type."""
    stepped = step(client, event)
    returned: Any = stepped
    match returned:
        case (state, output) if isinstance(state, Client) and _is_output(output.__class__):
            return stepped
        case (state, output) if _is_output(output.__class__):
            raise RuleError(
                f"on {type(event).__name__}, the client returns a state of the class"
                f" {type(state).__name__}: use a frozen dataclass that inherits from"
                f" {Client.__module__}.Client, with a default for each field"
            )
        case _:
            quoted = cut_middle(repr(returned), LONGEST_VALUE)
            raise RuleError(
                f"on {type(event).__name__}, the client returns {quoted}: return a Client, and an"
                " operation, a result or None"
            )
