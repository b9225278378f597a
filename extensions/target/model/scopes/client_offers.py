"""Offers the requests that a scope's client can send next.

A client needs no variable in the search, because its state follows from `calls`: that has each
request with its reply, and says whether a timeout or a restart came before it.

A `Session` is that state: the client's latest request (`ask`), the id of its first try (`first`),
the operation as it was `sent`, and any `reply`. Its `endings` are the ways in which the wait can
end: "timeout", "restart", or None for no interruption. An `Offer` is an event that the search may
take.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from malachi_model.extensions.target.model.scopes.bounds import Bounds
from malachi_model.extensions.target.model.scopes.history_variables import Calls
from malachi_model.extensions.target.model.scopes.links import Offer
from malachi_model.extensions.target.model.simulator.actions import Ask, Interruption
from malachi_model.extensions.target.model.simulator.clients import (
    ClientStep,
    Session,
    session_after,
)
from malachi_model.reference.target.values import Address


@dataclass(frozen=True, slots=True)
class ScopeClient:
    """One client of a scope."""

    step: ClientStep
    bounds: Bounds
    after_setup: Session | None
    lines: Sequence[Ask]
    """What its application wants. The numbers of these requests leave room for retries."""

    def offers(self, frontend: Address, calls: Calls) -> Iterator[Offer]:
        """Offer each request that the client can now send to a frontend."""
        session = self._session(calls)
        for ask in self._asks(session, frontend, calls):
            sending = session_after(self.step, session, ask)
            # The step itself adds the request to `calls`.
            yield Offer(ask, left=calls, attempt=(sending.first, sending.sent))

    def _session(self, calls: Calls) -> Session | None:
        """Let the client take all its steps so far again."""
        session = self.after_setup
        for line in self.lines:
            for retry in range(1 + self.bounds.client_retries):
                call = calls.get(line.request._replace(number=line.request.number + retry))
                if call is not None:
                    session = session_after(self.step, session, call.ask or line)
                    session = session._replace(reply=call.result)
        return session

    def _asks(self, session: Session | None, frontend: Address, calls: Calls) -> Iterator[Ask]:
        # Only the first unsent line can come next, and the very first line waits for nothing.
        left = [line for line in self.lines if line.request not in calls]
        following = [line for line in left[:1] if line.frontend == frontend]
        if session is None or len(left) == len(self.lines):
            yield from following
            return
        latest = session.ask.request
        may_retry = latest.number - session.first.number < self.bounds.client_retries
        for after in session.endings():
            if self._may_happen(after, calls):
                # The application may also go on although its client would retry.
                yield from (replace(line, after=after) for line in following)
                if may_retry and session.retries(self.step, after):
                    request = latest._replace(number=latest.number + 1)
                    yield Ask(request, frontend, session.ask.operation, after, is_retry=True)

    def _may_happen(self, after: Interruption | None, calls: Calls) -> bool:
        # Timeouts and restarts each have a budget, which all clients share.
        if after is None:
            return True
        most = self.bounds.client_timeouts if after == "timeout" else self.bounds.client_restarts
        return most > 0 and count_of(after, calls) < most


def count_of(interruption: Interruption, calls: Calls) -> int:
    """Count the requests that were sent after a timeout, or after a restart."""
    return sum(call.ask is not None and call.ask.after == interruption for call in calls.values())
