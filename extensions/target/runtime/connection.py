"""A client's connection to one node, with blocking calls."""

import os
import selectors
import socket
from contextlib import ExitStack

from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.extensions.target.runtime import wire
from malachi_model.extensions.target.runtime.wire import Body, Envelope, HostError, Inspected
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.values import RequestId

MESSAGE, INSPECTED = wire.CODECS.of(m.Message), wire.CODECS.of(Inspected)
"""They are derived at the import, because two threads must not derive a codec at once."""


class Connection:
    """Its methods raise OSError, after which it must be closed, and HostError."""

    def __init__(self, address: str, timeout: float, cluster: str | None = None) -> None:
        """Connect to `HOST:PORT`. With `cluster`, a node of any other cluster refuses."""
        host, _, port = address.rpartition(":")
        self._pid, self._requests = os.getpid(), 0
        with ExitStack() as stack:
            self._socket = stack.enter_context(socket.create_connection((host, int(port)), timeout))
            self._lines = stack.enter_context(self._socket.makefile("rb"))
            self.node = ""
            hello: Body = {"type": wire.HELLO, "redirect": True}
            if cluster is not None:
                hello["cluster"] = cluster
            self.node, _, self.welcome = self._exchange(hello)
            if self.welcome["type"] != wire.WELCOME:
                raise ConnectionError("it is no node of `malachi-model serve`")
            self._resources = stack.pop_all()

    @property
    def is_usable(self) -> bool:
        """Whether the connection is this process's own, and the node has kept it open."""
        if self._pid != os.getpid():
            return False  # After a fork, each process could read the other's replies.
        with selectors.DefaultSelector() as selector:
            selector.register(self._socket, selectors.EVENT_READ)
            return not selector.select(0)

    def set_timeout(self, seconds: float) -> None:
        """Change how long a call waits."""
        self._socket.settimeout(seconds)

    def request(self, operation: m.Operation) -> m.Result:
        """Return a frontend's result."""
        response = self._ask(m.Request(self._next_id(), operation))
        assert isinstance(response, m.Response)
        return response.result

    def audit(self) -> m.Audited:
        """Return a vnode's segments and disks."""
        audited = self._ask(m.Audit(self._next_id()))
        assert isinstance(audited, m.Audited)
        return audited

    def inspect(self) -> Inspected:
        """Return what any node shows of its state."""
        reply = self._exchange({"type": wire.INSPECT})
        inspected: Inspected = INSPECTED.decode(reply.body["state"], "state")
        return inspected

    def close(self) -> None:
        """Close the connection."""
        self._resources.close()

    def _next_id(self) -> RequestId:
        self._requests += 1
        return RequestId(str(os.getpid()), self._requests)

    def _ask(self, asked: m.Request | m.Audit) -> m.Response | m.Audited:
        try:
            reply = MESSAGE.decode(self._exchange(wire.encode(asked)).body, "body")
        except MalformedError as error:
            raise ConnectionError(f"the node runs other rules than this client: {error}") from None
        if not isinstance(reply, m.Response | m.Audited) or reply.request != asked.request:
            raise ConnectionError("the node has answered another request")
        return reply

    def _exchange(self, body: Body) -> Envelope:
        self._socket.sendall(Envelope("client", self.node, body).line())
        line = self._lines.readline()
        if not line.endswith(b"\n"):
            raise ConnectionError("the node has closed the connection")
        try:
            reply = wire.parse_envelope(line)
        except MalformedError:
            raise ConnectionError("it is no node of `malachi-model serve`") from None
        if reply.body["type"] == wire.ERROR:
            raise HostError(reply.body["code"], reply.body["text"], reply.body)
        return reply
