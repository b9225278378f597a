"""Stands between clients and a role: it names each connection, and admits only so much work.

The protocol takes two requests with one id for the same request. A client that restarts may well
use its ids again, so the role never sees them. It sees a random name for the connection instead.

A frontend sends every open batch again at each tick. With more open batches than the stores can
write in a tick, the repeats would crowd out all progress. So requests wait here for their turn.
"""

import asyncio
import secrets
from collections.abc import Callable
from dataclasses import replace
from math import ceil

from malachi_model.checker.runtime.wire import OVERLOADED, TOO_LARGE, HostError
from malachi_model.reference.producing import encoded_size
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.values import Address, RequestId
from malachi_model.spec.replies import InvalidArgument

MOST_RECORDS = 1_000
"""In a batch, and in a page."""
MOST_BATCH_BYTES = 2**20
LONGEST_LINE = 8 * MOST_BATCH_BYTES
"""JSON can take six characters for one byte."""
LONGEST_OTHER_LINE = 4_096
"""For a request without records. The vnode keeps the names in it for good."""
MOST_OPEN = 128
"""The requests that run or wait."""
CAPACITY = 32
"""A small request takes one of these shares while it runs, and the largest batch takes all."""
READS_PER_WRITE = 8
"""About how many records the cluster can read in the time in which it writes one."""
FIXED_NODES = InvalidArgument("operation", "changes the nodes, which are fixed in this cluster")


def first_request_id() -> RequestId:
    """Return the first id of a client name that was never used, at any frontend."""
    return RequestId(secrets.token_urlsafe(12), 0)


def too_large(what: str) -> HostError:
    """Return the refusal of a request that exceeds a limit."""
    return HostError(TOO_LARGE, f"{what}: send less in one request")


class Clients:
    """The open requests of all clients of one node."""

    def __init__(self, deliver: Callable[[Address, m.Message], None], patience: float) -> None:
        """A request waits at most `patience` seconds for its turn."""
        self._deliver, self._patience = deliver, patience
        self._replies: dict[RequestId, asyncio.Future[m.Response | m.Audited]] = {}
        self._open = self._used = 0
        self._first_in_line = asyncio.Lock()
        self._has_finished_one = asyncio.Event()

    async def ask(self, asked: m.Request | m.Audit, own_id: RequestId, size: int) -> m.Message:
        """Return the reply to a line of `size` bytes, which runs as `own_id`. Raises HostError."""
        shares = 1
        if isinstance(asked, m.Request):
            operation = asked.operation
            if isinstance(operation, m.AddVnode | m.BrokerChange):
                return m.Response(asked.request, FIXED_NODES)
            if isinstance(operation, m.Consume) and operation.max_records > MOST_RECORDS:
                asked = replace(asked, operation=replace(operation, max_records=MOST_RECORDS))
            shares = _shares_of(asked.operation, size)
        if self._open >= MOST_OPEN:
            raise HostError(OVERLOADED, f"{MOST_OPEN} requests are open already: try again later")
        self._open += 1
        try:
            await self._wait_for_turn(shares)
            self._replies[own_id] = asyncio.get_running_loop().create_future()
            self._deliver(own_id.client, replace(asked, request=own_id))
            reply = await self._replies[own_id]  # A frontend ends each request, by its timeout.
        finally:
            self._open -= 1
        self._used -= shares
        self._has_finished_one.set()
        return replace(reply, request=asked.request)

    def hear(self, reply: m.Message) -> None:
        """Pass a role's reply to the connection that waits for it, if one does."""
        if isinstance(reply, m.Response | m.Audited) and reply.request in self._replies:
            self._replies.pop(reply.request).set_result(reply)

    async def _wait_for_turn(self, shares: int) -> None:
        try:
            async with asyncio.timeout(self._patience), self._first_in_line:
                while self._used >= CAPACITY:
                    self._has_finished_one.clear()
                    await self._has_finished_one.wait()
                self._used += shares
        except TimeoutError:
            said = f"the request got no turn in {self._patience:g} seconds: try again later"
            raise HostError(OVERLOADED, said) from None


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
    if isinstance(operation, m.Consume):
        return max(1, ceil(CAPACITY * operation.max_records / MOST_RECORDS / READS_PER_WRITE))
    return 1
