"""A client program for a cluster of `malachi-model serve`. It needs only the standard library.

`conform live --serve` runs it. It reads the topic's first range, because the test splits none.
"""

import json
import socket
import sys
from typing import Any

Fields = dict[str, Any]


def operation_of(request: Fields) -> Fields:
    """Return the protocol's operation for a request of the test."""
    topic = request["topic"]
    if request["op"] == "create":
        return {"type": "CreateTopic", "topic": topic, "bits": 8}
    if request["op"] == "produce":
        record = {"key": request["key"], "value": request["value"]}
        return {"type": "Produce", "topic": topic, "records": [record]}
    return {
        "type": "Consume",
        "range_id": {"topic": topic, "seq": 0},
        "cursor": request["cursor"] or "start",
        "max_records": request["max"],
    }


def reply_to(body: Fields) -> Fields:
    """Return the reply to the test for a frontend's answer."""
    if body["type"] == "Error":
        return {"result": "fail", "error": body["code"]}
    result = body["result"]
    match result["type"]:
        case "Created" | "Placement":
            return {"result": "ok"}
        case "Page":
            return {"result": "ok", "records": result["records"], "cursor": result["cursor"]}
        case "NoSuchTopic" | "NoSuchRange":
            return {"result": "fail", "error": "no_such_topic"}
        case other:
            return {"result": "unknown" if other == "Unavailable" else "fail", "error": other}


def perform(request: Fields, timeout: float) -> Fields:
    """Send one request on a connection of its own."""
    host, _, port = request["node"].rpartition(":")
    request_id = {"client": "live", "number": request["id"]}
    body = {"type": "Request", "request": request_id, "operation": operation_of(request)}
    line = json.dumps({"src": "live", "dest": "frontend", "body": body})
    try:
        with socket.create_connection((host, int(port)), timeout) as connection:
            connection.sendall(f"{line}\n".encode())
            with connection.makefile("rb") as lines:
                answer = lines.readline()
    except OSError as error:
        return {"result": "unknown", "error": str(error)}
    if not answer.endswith(b"\n"):
        return {"result": "unknown", "error": "the connection was closed"}
    return reply_to(json.loads(answer)["body"])


def main() -> None:
    """Answer each request until the input ends."""
    timeout = 0.0
    for request in map(json.loads, sys.stdin.buffer):
        if request["op"] == "hello":
            timeout, reply = request["timeout"], {"result": "ok"}
        else:
            reply = perform(request, timeout)
        sys.stdout.write(json.dumps({"id": request["id"], **reply}) + "\n")
        sys.stdout.flush()


if __name__ == "__main__":
    main()
