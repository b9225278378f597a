"""A client's connection to one node, with blocking calls."""

import selectors
import socket
from contextlib import ExitStack

from malachi_model.checker.model.common.terms import MalformedError
from malachi_model.checker.runtime import wire
from malachi_model.checker.runtime.wire import Body, Envelope, HostError
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.values import RequestId

REQUEST = RequestId("client", 1)
"""A node gives each request an id of its own, so any id will do."""


class Connection:
    """Its methods raise OSError, after which it must be closed, and HostError."""

    def __init__(self, address: str, timeout: float, cluster: str | None = None) -> None:
        """Connect to `HOST:PORT`. With `cluster`, a node of any other cluster refuses."""
        host, _, port = address.rpartition(":")
        with ExitStack() as stack:
            self._socket = stack.enter_context(socket.create_connection((host, int(port)), timeout))
            self._lines = stack.enter_context(self._socket.makefile("rb"))
            self.node = ""
            hello = {"type": wire.HELLO} | ({} if cluster is None else {"cluster": cluster})
            self.node, _, self.welcome = self._exchange(hello)
            if self.welcome["type"] != wire.WELCOME:
                raise ConnectionError("it is no node of `malachi-model serve`")
            self._resources = stack.pop_all()

    @property
    def is_open(self) -> bool:
        """Whether the node has kept the connection since its last reply."""
        with selectors.DefaultSelector() as selector:
            selector.register(self._socket, selectors.EVENT_READ)
            return not selector.select(0)

    def request(self, operation: m.Operation) -> m.Result:
        """Return a frontend's result."""
        response = self._exchange(wire.encode(m.Request(REQUEST, operation))).message()
        assert isinstance(response, m.Response)
        return response.result

    def audit(self) -> m.Audited:
        """Return a vnode's segments and disks."""
        audited = self._exchange(wire.encode(m.Audit(REQUEST))).message()
        assert isinstance(audited, m.Audited)
        return audited

    def close(self) -> None:
        """Close the connection."""
        self._resources.close()

    def _exchange(self, body: Body) -> Envelope:
        self._socket.sendall(Envelope(REQUEST.client, self.node, body).line())
        line = self._lines.readline()
        if not line.endswith(b"\n"):
            raise ConnectionError("the node has closed the connection")
        try:
            reply = wire.parse_envelope(line)
        except MalformedError:
            raise ConnectionError("it is no node of `malachi-model serve`") from None
        if reply.body["type"] == wire.ERROR:
            raise HostError(reply.body["code"], reply.body["text"])
        return reply
