"""An adapter on a loopback socket that replies with any bytes that a test chooses."""

import json
import socket
from collections.abc import Callable, Iterator
from threading import Thread
from typing import Self

WELCOME = {
    "type": "welcome",
    "protocol": 1,
    "implementation": "hostile",
    "ops": ["open", "create_topic", "active_range_ids"],
    "level": "L1",
}
"""The default reply to the handshake."""
Say = Callable[[bytes], Iterator[bytes]]
"""Yields the bytes to send in place of a reply, given the id of the call."""


class Server:
    """Answers the handshake correctly, and each call with what `say` yields."""

    def __init__(self, say: Say) -> None:
        self.say = say
        self.welcome = json.dumps(WELCOME).encode()
        self.ready: object = None
        """A wrong id for the reply to a reset; None for the right one."""
        self.socket = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.socket.getsockname()[1]}"
        Thread(target=self._serve, daemon=True).start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.socket.close()

    def _serve(self) -> None:
        """Serve one connection after the other, until the listening socket is closed."""
        while True:
            try:
                connection, _ = self.socket.accept()
            except OSError:
                return
            try:
                with connection, connection.makefile("rb") as requests:
                    for line in requests:
                        for part in self._said(json.loads(line)):
                            connection.sendall(part)
            except OSError:
                # The harness may hang up in the middle of a bad reply.
                pass

    def _said(self, message: dict[str, object]) -> Iterator[bytes]:
        """Yield the bytes of the reply to a message."""
        if message["type"] == "hello":
            yield self.welcome + b"\n"
        elif message["type"] == "call":
            yield from self.say(str(message["id"]).encode())
        elif message["type"] == "reset":
            number = message["id"] if self.ready is None else self.ready
            yield json.dumps({"type": "ready", "id": number}).encode() + b"\n"
