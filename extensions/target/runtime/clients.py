"""Stands between clients and a role: it names each connection, and admits only so much work.

The protocol takes two requests with one id for the same request. A client that restarts may well
use its ids again, so the role never sees them. It sees a random name for the connection instead.

A frontend sends every open batch again at each tick. With more open batches than the stores can
write in a tick, the repeats would crowd out all progress. So requests wait here for their turn.
Reads have a queue of their own, so that no number of consumers can keep a producer waiting.
"""

import asyncio
import secrets
from collections.abc import Callable
from math import ceil

from malachi_model.extensions.target.runtime.wire import OVERLOADED, TOO_LARGE, HostError
from malachi_model.reference.producing import encoded_size
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.values import Address, RequestId
from malachi_model.spec.replies import InvalidArgument
from malachi_model.spec.values import replace

MOST_RECORDS = 1_000
"""In a batch, and in a page."""
MOST_BATCH_BYTES = 2**20
LONGEST_LINE = 8 * MOST_BATCH_BYTES
"""JSON can take six characters for one byte."""
LONGEST_OTHER_LINE = 4_096
"""For a request without records. The vnode keeps the names in it for good."""
MOST_OPEN = 128
"""The requests that run or wait, in one queue."""
CAPACITY = 32
"""A small request takes one of these shares while it runs, and the largest batch takes all."""
READS_AT_ONCE = 4
"""Even a read of one record can bring a full page from each replica."""
FIXED_NODES = InvalidArgument("operation", "changes the nodes, which are fixed in this cluster")


def first_request_id() -> RequestId:
    """Return the first id of a client name that was never used, at any frontend."""
    return RequestId(secrets.token_urlsafe(12), 0)


def too_large(what: str) -> HostError:
    """Return the refusal of a request that exceeds a limit."""
    return HostError(TOO_LARGE, f"{what}: send less in one request")


class Turns:
    """A queue of requests, which lets the first one run whenever some of the capacity is free."""

    def __init__(self, patience: float) -> None:
        self._patience = patience
        self._running = self._waiting = self._used = 0
        self._first_in_line = asyncio.Lock()
        self._has_finished_one = asyncio.Event()

    async def begin(self, shares: int) -> None:
        """Wait until a request may run. Raises HostError."""
        if self._running + self._waiting >= MOST_OPEN:
            raise HostError(OVERLOADED, f"{MOST_OPEN} requests are open already: try again later")
        if self._waiting or self._used >= CAPACITY:
            await self._wait()
        self._running += 1
        self._used += shares

    def finish(self, shares: int) -> None:
        """Give the shares of a request back."""
        self._running -= 1
        self._used -= shares
        self._has_finished_one.set()

    async def _wait(self) -> None:
        self._waiting += 1
        try:
            async with asyncio.timeout(self._patience), self._first_in_line:
                while self._used >= CAPACITY:
                    self._has_finished_one.clear()
                    await self._has_finished_one.wait()
        except TimeoutError:
            said = f"the request got no turn in {self._patience:g} seconds: try again later"
            raise HostError(OVERLOADED, said) from None
        finally:
            self._waiting -= 1


class Clients:
    """The open requests of all clients of one node."""

    def __init__(self, deliver: Callable[[Address, m.Message], None], patience: float) -> None:
        """A request waits at most `patience` seconds for its turn."""
        self._deliver = deliver
        self._replies: dict[RequestId, asyncio.Future[m.Response | m.Audited]] = {}
        self._reads, self._others = Turns(patience), Turns(patience)

    async def ask(self, asked: m.Request | m.Audit, own_id: RequestId, size: int) -> m.Message:
        """Return the reply to a line of `size` bytes, which runs as `own_id`. Raises HostError."""
        turns, shares = self._others, 1
        if isinstance(asked, m.Request):
            operation = asked.operation
            if isinstance(operation, m.AddVnode | m.BrokerChange):
                return m.Response(asked.request, FIXED_NODES)
            if isinstance(operation, m.Consume):
                turns = self._reads
                count = min(operation.max_records, MOST_RECORDS)
                asked = replace(asked, operation=replace(operation, max_records=count))
            shares = _shares_of(operation, size)
        await turns.begin(shares)
        self._replies[own_id] = asyncio.get_running_loop().create_future()
        self._deliver(own_id.client, replace(asked, request=own_id))
        reply = await self._replies[own_id]  # A frontend ends each request, by its timeout.
        turns.finish(shares)
        return replace(reply, request=asked.request)

    def hear(self, reply: m.Message) -> None:
        """Pass a role's reply to the connection that waits for it, if one does."""
        if isinstance(reply, m.Response | m.Audited) and reply.request in self._replies:
            self._replies.pop(reply.request).set_result(reply)


def _shares_of(operation: m.Operation, line_size: int) -> int:
    """Return how much of the capacity a request takes. Raises HostError if it is too large."""
    if isinstance(operation, m.Produce):
        count, size = len(operation.records), sum(map(encoded_size, operation.records))
        if count > MOST_RECORDS:
            raise too_large(f"the batch has {count:,} records, and the limit is {MOST_RECORDS:,}")
        if size > MOST_BATCH_BYTES:
            raise too_large(f"the batch has {size:,} bytes, and the limit is {MOST_BATCH_BYTES:,}")
        return max(1, ceil(CAPACITY * max(count / MOST_RECORDS, size / MOST_BATCH_BYTES)))
    if line_size > LONGEST_OTHER_LINE:
        raise too_large(f"a request without records may have {LONGEST_OTHER_LINE:,} bytes")
    return CAPACITY // READS_AT_ONCE if isinstance(operation, m.Consume) else 1
