"""Servers and clients on the loopback, for the tests of `conform live`.

That command tests a running cluster over Malachi's wire protocol. Here the cluster is our own demo.
Most tests run it in simulated time (`demo`), so that the machine's load cannot change a result. A
*generation*, such as G1, is a version of the wire protocol.
"""

import asyncio
import gzip
import json
import socket
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager, suppress
from pathlib import Path
from threading import Thread

from extensions.observe.tests.support.simulated_time import simulated_time
from malachi_model.checker.commands.main import run
from malachi_model.extensions.observe.live import frames
from malachi_model.extensions.observe.live.demo import servers

WIRE = Path(__file__).parents[4] / "extensions/observe/tests/data/wire"
SECRET = "s3cr3t-of-the-test"  # noqa: S105 - of no system
MARKUP = ' <img src=x onerror="alert(1)"></td><script>alert(2)</script> & **b** \x1b[0m'
QUICK = ("--seconds", "0.4", "--rate", "400")


def recorded(name):
    """Return the frames of Malachi that a data file holds, without its header line."""
    return list(
        map(json.loads, gzip.decompress((WIRE / f"{name}.jsonl.gz").read_bytes()).splitlines())
    )[1:]


@contextmanager
def beside(manager):
    """Keep an asynchronous context open in a thread of its own."""
    loop = asyncio.new_event_loop()
    thread = Thread(target=loop.run_forever)
    thread.start()

    async def leave():
        """Exit the context, and cancel the tasks that it has left running."""
        try:
            await manager.__aexit__(None, None, None)
        finally:
            others = asyncio.all_tasks() - {asyncio.current_task()}
            for each in others:
                each.cancel()
            await asyncio.gather(*others, return_exceptions=True)
            await asyncio.sleep(0)

    try:
        entered = asyncio.run_coroutine_threadsafe(manager.__aenter__(), loop).result()
        try:
            yield entered
        finally:
            asyncio.run_coroutine_threadsafe(leave(), loop).result()
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


@contextmanager
def simulated(manager):
    """Keep an asynchronous context open in simulated time, which the block's commands share."""
    with simulated_time():
        stack = AsyncExitStack()
        try:
            yield asyncio.run(stack.enter_async_context(manager))
        finally:
            asyncio.run(stack.aclose())


def _started(generation, settings):
    """Return the asynchronous context in which a demo cluster with these settings runs."""
    return servers.running_demo(
        servers.DemoSettings(generation, **{"login": ("app", SECRET), **settings})
    )


def listening(generation="G1", **settings):
    """A demo cluster that lets in `app` with SECRET, in real time and over TCP."""
    return beside(_started(generation, settings))


def demo(generation="G1", **settings):
    """A demo cluster that lets in `app` with SECRET, in simulated time."""
    return simulated(_started(generation, settings))


@asynccontextmanager
async def _answering(answer):
    """Serve each connection by reading once, calling `answer(writer)`, and hanging up."""
    received = []

    async def serve(reader, writer):
        try:
            with suppress(OSError):
                received.append(await reader.read(4096))
                await answer(writer)
        finally:
            writer.close()

    server = await asyncio.start_server(serve, servers.HOST, 0)
    try:
        yield f"{servers.HOST}:{server.sockets[0].getsockname()[1]}", received
    finally:
        server.close()


def answering(answer):
    """A server that replies with `answer(writer)`. Yields its address and the bytes it received."""
    return simulated(_answering(answer))


@contextmanager
def closed_port():
    """An address of our own at which nothing listens."""
    with socket.socket() as held:
        held.bind((servers.HOST, 0))
        yield f"{servers.HOST}:{held.getsockname()[1]}"


def live(capsys, folder, *arguments):
    """Run `conform live`; its exit code, output and error output."""
    code = run(["conform", "live", "--out", str(folder), *map(str, arguments)])
    return code, *capsys.readouterr()


def history_in(folder):
    """The lines of the one history in a folder."""
    (path,) = folder.glob("*.jsonl")
    return list(map(json.loads, path.read_bytes().splitlines()))


class Wire:
    """A plain connection to a demo node. Simulated time passes only while it waits."""

    def __init__(self, address, wait=None):
        self._wait = wait or asyncio.run
        self._reader, self._writer = self._wait(asyncio.open_connection(*address))
        self.write = self._writer.write

    def close(self):
        """Close the connection."""
        self._writer.close()
        self._wait(self._writer.wait_closed())

    def frame(self):
        """The next frame; empty once the server has closed."""
        return self._wait(asyncio.wait_for(self._frame(), 60))

    async def _frame(self):
        """Read a length of four bytes and that many more, and return both."""
        with suppress(asyncio.IncompleteReadError):
            length = await self._reader.readexactly(4)
            return length + await self._reader.readexactly(int.from_bytes(length))
        return b""

    def send(self, key, **fields):
        """Send a request with this API key. Its correlation id is the key plus 100."""
        self.write(frames.request_frame(key, key + 100, fields))

    def next(self, layout=frames.PUSH):
        """The fields of the next frame, or its error."""
        _, code, payload = frames.split_frame(frames.RESPONSE, self.frame()[4:])
        return (
            frames.decode_payload(frames.ERROR, payload)["reason"]
            if code
            else frames.decode_payload(layout, payload)
        )

    def ask(self, key, **fields):
        """The answer to a request, or its error."""
        self.send(key, **fields)
        return self.next(frames.LAYOUTS[key][1])
