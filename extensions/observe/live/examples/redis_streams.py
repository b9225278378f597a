"""A client program for `malachi-model conform live --client`, which tests Redis Streams.

The topic is one stream, and the cursor is the id of the last entry that was read. The program
speaks Redis's protocol itself, so that it needs no library and nothing retries behind its back.
"""

import json
import socket
import sys
from typing import Any

Json = dict[str, Any]


class RedisError(Exception):
    """Redis has refused a command, and so has not carried it out."""


class Connection:
    """A connection to one Redis server."""

    def __init__(self, node: str, timeout: float) -> None:
        host, _, port = node.rpartition(":")
        self.socket = socket.create_connection((host.strip("[]"), int(port)), timeout)
        self.replies = self.socket.makefile("rb")

    def call(self, *words: str) -> Any:  # noqa: ANN401 - the type depends on the command
        """Send a command, and return its reply."""
        parts = [b"$%d\r\n%s\r\n" % (len(word), word) for word in map(str.encode, words)]
        self.socket.sendall(b"*%d\r\n" % len(parts) + b"".join(parts))
        return self.read_reply()

    def read_reply(self) -> object:
        """Read one reply, which is a string or a list of replies."""
        line = self.replies.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the connection was closed")
        kind, text = line[:1], line[1:-2].decode(errors="replace")
        if kind == b"-":
            raise RedisError(text)
        if kind == b"*":
            return [self.read_reply() for _ in range(int(text))]
        if kind == b"$":
            data = self.replies.read(int(text) + 2)
            if len(data) < int(text) + 2:
                raise ConnectionError("the connection was closed")
            return data[:-2].decode(errors="replace")
        raise ConnectionError(f"unexpected reply {line!r}")


def perform(redis: Connection, request: Json) -> Json:
    """Carry out a request, and return the fields of its successful reply."""
    topic = request["topic"]
    if request["op"] == "create":  # the first XADD creates the stream
        version = redis.call("INFO", "server").partition("redis_version:")[2].split()[0]
        return {"broker": f"Redis {version}"}
    if request["op"] == "produce":
        redis.call("XADD", topic, "*", "key", request["key"], "value", request["value"])
        return {}
    start = "-" if request["cursor"] is None else "(" + request["cursor"]  # "(" excludes that id
    entries = redis.call("XRANGE", topic, start, "+", "COUNT", str(request["max"]))
    records = [{"key": key, "value": value} for _, (_, key, _, value) in entries]
    return {"records": records, "cursor": entries[-1][0] if entries else None}


def answer(request: Json, connections: dict[str, Connection], timeout: float) -> Json:
    """Return the reply to a request, with the result `ok`, `fail` or `unknown`."""
    node = request["node"]
    try:
        if node not in connections:
            connections[node] = Connection(node, timeout)
    except OSError as error:  # nothing was sent
        return {"result": "fail", "error": str(error)}
    try:
        return {"result": "ok", **perform(connections[node], request)}
    except RedisError as error:
        return {"result": "fail", "error": str(error)}
    except OSError as error:
        # Redis may have carried out the command. Its reply may also still arrive, and would then
        # pass for the reply to the next command, so the connection must not be used again.
        del connections[node]
        return {"result": "unknown", "error": str(error)}


def main() -> None:
    """Answer each line of the input with one line."""
    connections: dict[str, Connection] = {}
    timeout = 0.0
    for line in sys.stdin.buffer:
        request = json.loads(line)
        if request["op"] == "hello":
            timeout, reply = request["timeout"], {"result": "ok"}
        else:
            reply = answer(request, connections, timeout)
        print(json.dumps({"id": request["id"], **reply}), flush=True)  # noqa: T201 - the reply


if __name__ == "__main__":
    main()
