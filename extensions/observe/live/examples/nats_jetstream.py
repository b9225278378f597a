"""A client program for `malachi-model conform live --client`, which tests NATS JetStream.

The topic is a stream on disk with a replica on each node, and the cursor is the sequence number of
the last message that was read. Every node passes a read on to the stream's leader, so a follower's
copy is read only once that follower leads. The program speaks the protocol of NATS itself, so that
it needs no library and nothing retries behind its back.
"""

import json
import socket
import sys
from base64 import b64decode
from secrets import token_hex
from typing import Any

Json = dict[str, Any]
NO_MESSAGE, NO_STREAM = 10037, 10059
"""Error codes of JetStream."""
NO_RESPONDERS = 503
MOST_REPLICAS = 5
LARGEST_PAGE = 100
"""Each message takes a round trip, and a whole page has to be read within the timeout."""


class JetStreamError(Exception):
    """JetStream has answered with an error."""

    def __init__(self, error: Json) -> None:
        super().__init__(error.get("description"))
        self.code = error.get("err_code")


class Connection:
    """A connection to one NATS server."""

    def __init__(self, node: str, timeout: float) -> None:
        host, _, port = node.rpartition(":")
        self.socket = socket.create_connection((host.strip("[]"), int(port)), timeout)
        self.replies = self.socket.makefile("rb")
        greeting = self.read_line()
        if not greeting.startswith("INFO "):
            raise ConnectionError(f"unexpected greeting {greeting!r}")
        self.version = json.loads(greeting.removeprefix("INFO "))["version"]
        self.inbox = f"_INBOX.{token_hex(8)}"
        options = json.dumps({"verbose": False, "headers": True, "no_responders": True})
        self.socket.sendall(f"CONNECT {options}\r\nSUB {self.inbox}.* 1\r\n".encode())

    def read_line(self) -> str:
        """Read one line of the protocol."""
        line = self.replies.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the connection was closed")
        return line.decode(errors="replace").strip()

    def call(self, subject: str, body: Json) -> Json:
        """Publish a message, and return JetStream's reply to it."""
        # During an election two servers may reply, so each request has its own reply subject.
        reply_to, data = f"{self.inbox}.{token_hex(8)}", json.dumps(body)
        self.socket.sendall(f"PUB {subject} {reply_to} {len(data)}\r\n{data}\r\n".encode())
        while True:
            kind, *words = self.read_line().split()
            if kind == "PING":
                self.socket.sendall(b"PONG\r\n")
            elif kind == "-ERR":
                raise ConnectionError(" ".join(words))
            elif kind in {"MSG", "HMSG"}:
                size = int(words[-1]) + 2
                if len(payload := self.replies.read(size)) < size:
                    raise ConnectionError("the connection was closed")
                if words[0] == reply_to:
                    break
        if kind == "HMSG":  # a status without a body, such as "NATS/1.0 503"
            status = payload.decode().splitlines()[0]
            raise JetStreamError({"description": status, "err_code": int(status.split()[1])})
        reply: Json = json.loads(payload)
        if "error" in reply:
            raise JetStreamError(reply["error"])
        return reply


def perform(nats: Connection, request: Json, hello: Json) -> Json:
    """Carry out a request, and return the fields of its successful reply."""
    topic = request["topic"]
    if request["op"] == "create":
        replicas = min(len(hello["nodes"]), MOST_REPLICAS)
        stream = {"name": topic, "subjects": [topic], "storage": "file", "num_replicas": replicas}
        nats.call(f"$JS.API.STREAM.CREATE.{topic}", stream)
        return {"broker": f"NATS {nats.version}"}
    if request["op"] == "produce":
        try:
            nats.call(topic, {"key": request["key"], "value": request["value"]})
        except JetStreamError as error:
            if error.code == NO_RESPONDERS:  # the stream has no leader, or it does not exist
                nats.call(f"$JS.API.STREAM.INFO.{topic}", {})
            raise
        return {}
    records: list[Json] = []
    cursor = request["cursor"] or 0
    while len(records) < min(request["max"], LARGEST_PAGE):
        following = {"seq": cursor + 1, "next_by_subj": topic}  # this passes over gaps
        try:
            message = nats.call(f"$JS.API.STREAM.MSG.GET.{topic}", following)["message"]
        except JetStreamError as error:
            if error.code == NO_MESSAGE:
                break
            raise
        records.append(json.loads(b64decode(message["data"])))
        cursor = message["seq"]
    return {"records": records, "cursor": cursor}


def answer(request: Json, connections: dict[str, Connection], hello: Json) -> Json:
    """Return the reply to a request, with the result `ok`, `fail` or `unknown`."""
    node = request["node"]
    try:
        if node not in connections:
            connections[node] = Connection(node, hello["timeout"])
    except OSError as error:  # nothing was sent
        return {"result": "fail", "error": str(error)}
    try:
        return {"result": "ok", **perform(connections[node], request, hello)}
    except JetStreamError as error:
        if error.code == NO_STREAM:
            return {"result": "fail", "error": "no_such_topic"}
        # A leader that reports an error may already have passed the message to its followers.
        return {"result": "unknown", "error": str(error)}
    except OSError as error:
        del connections[node]
        return {"result": "unknown", "error": str(error)}


def main() -> None:
    """Answer each line of the input with one line."""
    connections: dict[str, Connection] = {}
    hello: Json = {}
    for line in sys.stdin.buffer:
        request = json.loads(line)
        if request["op"] == "hello":
            hello, reply = request, {"result": "ok"}
        else:
            reply = answer(request, connections, hello)
        print(json.dumps({"id": request["id"], **reply}), flush=True)  # noqa: T201 - the reply


if __name__ == "__main__":
    main()
