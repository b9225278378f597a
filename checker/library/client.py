"""`connect`: the requests of `Cluster`, sent to a real cluster of `malachi-model serve`."""

import re
import threading
import time
import weakref
from typing import Self

from malachi_model.checker.library import arguments
from malachi_model.checker.library.requests import RequestError
from malachi_model.checker.library.topic_requests import Answer, TopicRequests
from malachi_model.checker.runtime import wire
from malachi_model.checker.runtime.connection import Connection
from malachi_model.checker.runtime.wire import HostError
from malachi_model.reference.target.messages import Operation, Unavailable
from malachi_model.spec.replies import InvalidArgument, Refusal

ADDRESS = re.compile(r"[^\s:]+:([0-9]{1,5})")
PORTS = range(1, 2**16)
RETRY_SECONDS = 0.1
LONGEST_TIMEOUT = 86_400


class _HostRefusalError(RequestError):
    """A frontend's host has turned a request away, before the protocol saw it."""

    def __init__(self, operation: Operation | str, refusal: Refusal) -> None:
        super().__init__(operation, refusal)
        assert isinstance(refusal, InvalidArgument)
        self.reason, self._text = refusal.argument, refusal.reason

    def __str__(self) -> str:
        return f"{self.reason}: {self._text}; the request has had no effect"


class Client(TopicRequests):
    """A client of a real cluster, which `connect` returns.

    It sends one request at a time, so give each thread its own client if they should not wait for
    each other. When its frontend is down, the client switches to another, unless you have named a
    `frontend`. The client never sends a request twice, because that could store a batch twice.

    A request raises `RequestError` if it is refused, or if its reply does not come. Besides the
    refusals of `Cluster`, the `reason` can be `too_large` or `overloaded`. A request raises
    ConnectionError if it could not be sent to any frontend. It has then had no effect.
    """

    def __init__(self, address: str, timeout: float) -> None:
        self._timeout, self._lock = timeout, threading.Lock()
        self._connections: dict[str, Connection] = {}
        weakref.finalize(self, _close_all, self._connections)
        self._cluster: str | None = None
        first = self._connection_to([address])
        self._cluster = first.welcome["cluster"]
        nodes = sorted(first.welcome["nodes"].items(), key=lambda node: node[0] != first.node)
        self._addresses = {name: it["address"] for name, it in nodes if it["role"] == "frontend"}
        """Those of the frontends, in the order in which they are tried."""

    @property
    def frontends(self) -> tuple[str, ...]:
        """The names of the frontends."""
        return tuple(sorted(self._addresses))

    def close(self) -> None:
        """Close the connections. Leaving a `with` block does the same."""
        with self._lock:
            _close_all(self._connections)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _ask(
        self, operation: Operation, frontend: str | None, kind: type[Answer], role: str = "p"
    ) -> Answer:
        del role
        with self._lock:
            names = list(self._addresses)
            if frontend is not None:
                names = [arguments.one_of("frontend", frontend, self.frontends)]
            connection = self._connection_to([self._addresses[name] for name in names])
            try:
                result = connection.request(operation)
            except HostError as error:
                refusal = InvalidArgument(error.code, str(error))
                raise _HostRefusalError(operation, refusal) from None
            except BaseException as error:
                # A late reply would be taken for that of the next request, also after Ctrl-C.
                _close_all(self._connections)
                self._addresses[connection.node] = self._addresses.pop(connection.node)
                if isinstance(error, OSError):
                    raise RequestError(operation, Unavailable()) from error
                raise
        if isinstance(result, Refusal):
            raise RequestError(operation, result)
        assert isinstance(result, kind)
        return result

    def _connection_to(self, addresses: list[str]) -> Connection:
        """Return a connection to one of some nodes, which may still be starting."""
        for address in addresses:
            if address in self._connections:
                if self._connections[address].is_open:
                    return self._connections[address]
                self._connections.pop(address).close()
        deadline, reason = time.monotonic() + self._timeout, ""
        while True:
            for address in addresses:
                try:
                    self._connections[address] = Connection(address, self._timeout, self._cluster)
                except HostError as error:
                    raise ConnectionError(f"{address} refuses this client: {error}") from None
                except OSError as error:
                    reason = error.strerror or str(error)
                else:
                    return self._connections[address]
            if time.monotonic() > deadline:
                said = f"no cluster answers at {' or '.join(addresses)} ({reason})"
                raise ConnectionError(f"{said}: start one with `malachi-model serve DIR`")
            time.sleep(RETRY_SECONDS)


def connect(address: str, *, timeout: float = 30) -> Client:
    """Connect to a `malachi-model serve` cluster, at an address such as `"127.0.0.1:7450"`.

    The client waits up to `timeout` seconds for a cluster that is still starting, and then raises
    ConnectionError. The same timeout applies to each reply.
    """
    found = ADDRESS.fullmatch(arguments.of_type("address", address, str))
    if found is None or int(found[1]) not in PORTS:
        raise ValueError(f"address is {address!r}, and must be like '{wire.HOST}:7450'")
    if type(timeout) not in {int, float}:
        raise TypeError(f"timeout must be a number of seconds, not {type(timeout).__name__}")
    if not 0 < timeout <= LONGEST_TIMEOUT:
        raise ValueError(f"timeout is {timeout}, and must be above 0 seconds and at most a day")
    return Client(address, timeout)


def _close_all(connections: dict[str, Connection]) -> None:
    while connections:
        connections.popitem()[1].close()
