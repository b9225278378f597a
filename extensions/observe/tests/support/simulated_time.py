"""An event loop on which a run of `conform live` is the same every time, under any load.

Its clock moves only when the loop says so. Its connections are socket pairs, whose bytes arrive at
once, and no time passes while a shell command runs. As a script it is `malachi-model` on that loop.
"""

import asyncio
import selectors
import socket
import subprocess
import sys
from contextlib import contextmanager, suppress
from itertools import count

import pytest

from malachi_model.checker.commands.main import run

ROUND = 0.0002
"""The seconds that one round of the loop takes."""
ENDLESS = "sleep 600"
"""The one shell command during which the clock moves."""


class Selector(selectors.DefaultSelector):
    """Advances the clock instead of waiting, and lists ready sockets in a repeatable order."""

    def __init__(self):
        super().__init__()
        self.now, self._ranks, self._next = 1000.0, {}, count()

    def register(self, fileobj, events, data=None):
        """Watch a socket, and rank it by age, since descriptor numbers differ between runs."""
        key = super().register(fileobj, events, data)
        self._ranks[key.fd] = next(self._next)
        return key

    def select(self, timeout=None):
        """Return the ready sockets. If there are none, jump to the time of the next timer."""
        ready = sorted(super().select(0), key=lambda each: self._ranks[each[0].fd])
        assert ready or timeout is not None, "every task waits for ever"
        self.now += ROUND if ready else max(ROUND, timeout)
        return ready


class Loop(asyncio.SelectorEventLoop):
    """Connects clients only to its own servers."""

    def __init__(self):
        self.clock, self._listening, self._accepting = Selector(), {}, []
        super().__init__(self.clock)

    def time(self):
        """Return the simulated time."""
        return self.clock.now

    async def create_server(self, factory, host, port, *, ssl=None):
        """Start a server, and note its address for `create_connection`."""
        server = await super().create_server(factory, host, port, ssl=ssl)
        self._listening[server.sockets[0].getsockname()] = factory, ssl
        return server

    async def create_connection(self, factory, host, port, **tls):
        """Join a client and a server by a socket pair."""
        if (host, port) not in self._listening:
            raise ConnectionRefusedError("connection refused")
        client_end, server_end = socket.socketpair()
        self._accepting.append(
            self.create_task(self._accept(server_end, *self._listening[host, port]))
        )
        return await super().create_connection(factory, sock=client_end, **tls)

    async def _accept(self, server_end, factory, ssl):
        """Give a server its end of a socket pair. A failed TLS handshake is left to the client."""
        with suppress(OSError):
            await self.connect_accepted_socket(factory, server_end, ssl=ssl)


class Shell(subprocess.Popen):
    """A shell command that takes no simulated time, unless it is ENDLESS."""

    @classmethod
    async def start(cls, command, **options):
        """Start a command. Unless it is ENDLESS, block the loop and its clock until it ends."""
        shell = cls(command, shell=True, **options)  # noqa: S604 - the commands of the tests
        if command != ENDLESS:
            subprocess.Popen.wait(shell)
        shell.is_awaited = False
        return shell

    async def wait(self):
        """Return its exit code. The first wait for ENDLESS lasts until it is cancelled."""
        if self.returncode is None and not self.is_awaited:
            self.is_awaited = True
            await asyncio.sleep(600)
        return super().wait()


@contextmanager
def simulated_time():
    """Let `asyncio.run` use one simulated loop during the block, and name every topic alike."""
    with asyncio.Runner(loop_factory=Loop) as runner, pytest.MonkeyPatch.context() as patch:
        patch.setattr(asyncio, "run", runner.get_loop().run_until_complete)
        patch.setattr(asyncio, "create_subprocess_shell", Shell.start)
        patch.setattr("malachi_model.extensions.observe.live.live_run.NAME", "conform-simulated")
        try:
            yield
        finally:
            asyncio.run(_wind_up())


async def _wind_up():
    """Cancel all other tasks, and let their connections close."""
    others = asyncio.all_tasks() - {asyncio.current_task()}
    for task in others:
        task.cancel()
    await asyncio.gather(*others, return_exceptions=True)
    await asyncio.sleep(60)  # TLS gives up on a peer that has gone


if __name__ == "__main__":
    with simulated_time():
        sys.exit(run(sys.argv[1:]))
