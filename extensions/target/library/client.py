"""`connect`: the requests of `Cluster`, sent to a real cluster of `malachi-model serve`."""

import os
import re
import threading
import time
import weakref
from typing import Self, cast

from malachi_model.checker.library import arguments
from malachi_model.checker.library.requests import RequestError
from malachi_model.extensions.target.library import target_arguments
from malachi_model.extensions.target.library.topic_requests import Answer, TopicRequests
from malachi_model.extensions.target.runtime import wire
from malachi_model.extensions.target.runtime.connection import Connection
from malachi_model.extensions.target.runtime.wire import Body, HostError
from malachi_model.reference.target.messages import Operation, Result, Unavailable
from malachi_model.spec.replies import InvalidArgument, Refusal

ADDRESS = re.compile(r"[^\s:]+:([0-9]{1,5})")
PORTS = range(1, 2**16)
RETRY_SECONDS = 0.1
GREETING_SECONDS = 1.0
"""How long a frontend has at first to greet a new connection, before the next one is tried."""
LONGEST_TIMEOUT = 86_400


class HostRefusalError(RequestError):
    """A frontend's host has turned a request away, before the protocol saw it."""

    def __init__(self, operation: Operation | str, refusal: Refusal) -> None:
        super().__init__(operation, refusal)
        assert isinstance(refusal, InvalidArgument)
        self.reason, self._text = refusal.argument, refusal.reason

    def __str__(self) -> str:
        return f"{self.reason}: {self._text}; the request has had no effect"


class Client(TopicRequests):
    """A client of a real cluster, which `connect` returns.

    Threads can share a client, but it sends one request at a time. After a fork, each process uses
    connections of its own. When its frontend is down, the client switches to another, unless you
    have named a `frontend`. It then repeats a read whose connection has broken. It never
    repeats any other request, because that could store a batch twice.

    A request raises `RequestError` if it is refused, or if its reply does not come. Besides the
    refusals of `Cluster`, the `reason` can be `too_large` or `overloaded`. A request raises
    ConnectionError if it could not be sent to any frontend. It has then had no effect.
    """

    def __init__(self, address: str, timeout: float) -> None:
        self._timeout = timeout
        self._locks: dict[int, threading.Lock] = {}
        self._connections: dict[str, Connection] = {}
        """The idle ones, by node. One is put back only after its reply has been read."""
        weakref.finalize(self, _close_all, self._connections)
        self._cluster: str | None = None
        self._addresses = {"": address}
        """After the first reply: those of the frontends, in the order in which they are tried."""
        first = self._take_connection(None)
        self._connections[first.node] = first

    @property
    def frontends(self) -> tuple[str, ...]:
        """The names of the frontends."""
        return tuple(sorted(self._addresses))

    def request(self, operation: Operation, *, frontend: str | None = None) -> Result:
        """Send any operation of `reference.target.messages`, and return its result.

        That includes the operations and fields that you have added to the protocol.
        """
        return cast("Result", self._ask(target_arguments.operation(operation), frontend, object))

    def close(self) -> None:
        """Close the connections. Leaving a `with` block does the same."""
        with self._lock:
            _close_all(self._connections)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def _lock(self) -> threading.Lock:
        # A fork copies a lock, but not the thread that would release it.
        return self._locks.setdefault(os.getpid(), threading.Lock())

    def _ask(
        self, operation: Operation, frontend: str | None, kind: type[Answer], role: str = "p"
    ) -> Answer:
        del role
        if frontend is not None:
            arguments.one_of("frontend", frontend, self.frontends)
        with self._lock:
            try:
                result = self._send(operation, frontend)
            except RequestError as error:
                can_switch = frontend is None and isinstance(error.__cause__, ConnectionError)
                if error.may_have_taken_effect or not can_switch:
                    raise
                result = self._send(operation, frontend)
        if isinstance(result, Refusal):
            raise RequestError(operation, result)
        assert isinstance(result, kind)
        return result

    def _send(self, operation: Operation, frontend: str | None) -> Result:
        connection = self._take_connection(frontend)
        node = connection.node
        try:
            result = connection.request(operation)
        except HostError as error:
            if error.code in {wire.TOO_LARGE, wire.OVERLOADED}:
                self._connections[node] = connection
            else:
                connection.close()
            raise HostRefusalError(operation, InvalidArgument(error.code, str(error))) from None
        except BaseException as error:
            connection.close()  # The reply may still come, also after Ctrl-C.
            self._addresses = dict(sorted(self._addresses.items(), key=lambda it: it[0] == node))
            if isinstance(error, OSError):
                raise RequestError(operation, Unavailable()) from error
            raise
        self._connections[node] = connection
        return result

    def _take_connection(self, frontend: str | None) -> Connection:
        """Return a connection to this frontend or to any, which may still be starting."""
        for name in self._choices(frontend):
            if (idle := self._connections.pop(name, None)) is not None:
                if idle.is_usable:
                    return idle
                idle.close()
        began = time.monotonic()
        while True:
            addresses, refusal, reason = self._choices(frontend).values(), "", ""
            patience = min(self._timeout, GREETING_SECONDS + (time.monotonic() - began) / 2)
            for address in addresses:
                try:
                    return self._connect(address, patience)
                except HostError as error:
                    refusal = f"{address} refuses this client: {error}"
                    if error.code not in {wire.DOWN, wire.TOO_MANY_CONNECTIONS}:
                        raise ConnectionError(refusal) from None
                    self._learn(error.body, "")
                except OSError as error:
                    reason = error.strerror or str(error)
            if time.monotonic() > began + self._timeout:
                said = f"no cluster answers at {' or '.join(addresses)} ({reason})"
                raise ConnectionError(
                    refusal or f"{said}: start one with `malachi-model serve DIR`"
                )
            time.sleep(RETRY_SECONDS)

    def _choices(self, frontend: str | None) -> dict[str, str]:
        return self._addresses if frontend is None else {frontend: self._addresses[frontend]}

    def _connect(self, address: str, patience: float) -> Connection:
        connection = Connection(address, patience, self._cluster)
        connection.set_timeout(self._timeout)
        self._learn(connection.welcome, connection.node)
        return connection

    def _learn(self, reply: Body, preferred: str) -> None:
        """Take the cluster's id and its frontends from the first reply that has them."""
        if self._cluster is None and "nodes" in reply:
            self._cluster = reply["cluster"]
            nodes = sorted(reply["nodes"].items(), key=lambda node: node[0] != preferred)
            self._addresses = {
                name: it["address"] for name, it in nodes if it["role"] == "frontend"
            }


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
