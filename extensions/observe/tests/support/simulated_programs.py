"""A broker in memory for `conform live --client`, whose client programs run in simulated time.

Only the processes and the shell are replaced, so a run is the same under any load.
"""

import asyncio
import json
from contextlib import contextmanager

import pytest

from extensions.observe.tests.support.simulated_time import simulated_time
from malachi_model.extensions.observe.live import client_programs, fault_commands
from malachi_model.extensions.observe.live.clock import monotonic

NODES = ("127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003")
"""These are only names, and nothing connects to them."""
REFUSED = {"result": "fail", "error": "refused"}
TIMED_OUT = {"result": "unknown", "error": "timed out"}


class Broker:
    """A correct broker that no fault affects. Subclasses override `call` or `hello`."""

    def __init__(self):
        self.log, self.calls = [], 0
        self.on_since = None
        self.copies = self.most_copies = 0

    async def command(self, text, *_):
        """Carry out the words of a fault's command: `on`, `off`, or seconds to wait."""
        for word in text.split():
            if word in {"on", "off"}:
                self.on_since = monotonic() if word == "on" else None
            else:
                await asyncio.sleep(float(word))

    async def hello(self):
        """Return the extra fields of a client program's reply to the handshake."""
        return {}

    async def call(self, request):
        """Carry out a produce or a consume, and return the fields of its reply."""
        if request["op"] == "produce":
            self.log.append({"key": request["key"], "value": request["value"]})
            return {}
        start = request["cursor"] or 0
        page = self.log[start : start + request["max"]]
        return {"records": page, "cursor": start + len(page)}


class Process:
    """Stands in for one process of the client program, and for its standard input."""

    def __init__(self, broker):
        self._broker, self.stdin, self.stdout = broker, self, asyncio.StreamReader()

    def write(self, line):
        """Take a request."""
        self._task = asyncio.create_task(self._answer(json.loads(line)))

    async def _answer(self, request):
        """Pass a request to the broker, and put the reply on the process's standard output."""
        reply = {"id": request["id"], "result": "ok"}
        if request["op"] == "hello":
            reply |= await self._broker.hello()
        elif request["op"] != "create":
            self._broker.calls += 1
            reply |= await self._broker.call(request)
        self.stdout.feed_data(json.dumps(reply).encode() + b"\n")


@contextmanager
def serving(broker):
    """Within the block, send the calls of client programs and the fault commands to `broker`."""

    async def start(*_, **__):
        broker.copies += 1
        broker.most_copies = max(broker.most_copies, broker.copies)
        return Process(broker)

    async def stop(*_):
        broker.copies -= 1

    with simulated_time(), pytest.MonkeyPatch.context() as patch:
        patch.setattr(asyncio, "create_subprocess_exec", start)
        patch.setattr(client_programs.Program, "stop", stop)
        patch.setattr(fault_commands, "run_command", broker.command)
        yield
    # Every client program that was started must have been stopped.
    assert broker.copies == 0
