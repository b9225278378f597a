"""Keeps a number of clients at work, by adding extra clients while some are stuck.

Avoiding a paused node is not enough. If it was the leader, the other nodes may pass calls on to
it, so that every client waits for its timeout and nobody writes to the new leader. A stuck client
keeps waiting, because a late acknowledgement from the old leader is worth checking too.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from itertools import count

from malachi_model.extensions.observe.live.clock import monotonic
from malachi_model.extensions.observe.live.connections import CallError
from malachi_model.extensions.observe.live.history_recorder import HistoryRecorder
from malachi_model.extensions.observe.live.waiting_calls import STUCK_SECONDS

Job = Callable[[], Awaitable[object]]
"""What one client does again and again. Raises CallError."""
REST = 0.05
"""Seconds that a client waits after an error."""
EXTRA_EVERY, MOST_EXTRAS = 1 / 3, 32
"""At this pace in seconds, the extra clients last until the default timeout frees the first."""
MOST_EXTRA_READERS = 4
"""A new reader is slow until it has caught up, which must not call for ever more readers."""


class Team:
    """The clients of one kind, such as the producers."""

    def __init__(
        self,
        size: int,
        new_job: Callable[[int], Job],
        recorder: HistoryRecorder,
        stop: asyncio.Event,
    ) -> None:
        self._size, self._new_job, self._recorder, self._stop = size, new_job, recorder, stop
        self._numbers = count(1)
        self._resting: list[Job] = []
        """The extra clients that are not needed now. A reader among them keeps its position."""
        self.tasks = {self._start(self._next_job(), is_extra=False) for _ in range(size)}

    @property
    def extras(self) -> int:
        """How many extra clients are running."""
        return len(self.tasks) - self._size

    @property
    def strength(self) -> float:
        """The clients that are not stuck, as a share of the team's normal size."""
        now, since = monotonic(), self._recorder.waiting_since
        return sum(now - since.get(task, now) < STUCK_SECONDS for task in self.tasks) / self._size

    def add_extra(self) -> None:
        """Start a client that works until the team has its full strength without it."""
        self.tasks.add(self._start(self._next_job(), is_extra=True))

    def _next_job(self) -> Job:
        """Return the job of a resting extra client, or else that of a new client."""
        return self._resting.pop() if self._resting else self._new_job(next(self._numbers))

    def _start(self, job: Job, *, is_extra: bool) -> asyncio.Task[None]:
        """Start a client that repeats a job. An extra client stops when it is no longer needed."""

        async def repeat() -> None:
            """Run the job again and again, with a pause after each error."""
            while not self._stop.is_set():
                try:
                    await job()
                except CallError:
                    await asyncio.sleep(REST)
                if is_extra and self.strength > 1:
                    self.tasks.remove(task)
                    self._resting.append(job)
                    return

        task = asyncio.create_task(repeat())
        return task


def reinforce(producers: Team, consumers: Team) -> None:
    """Add one extra client where it is needed most, if any is."""
    if producers.extras + consumers.extras >= MOST_EXTRAS:
        return
    # While most writes are stuck, a new reader would only get stuck too.
    is_serving = 2 * producers.strength > 1
    if is_serving and consumers.strength < 1 and consumers.extras < MOST_EXTRA_READERS:
        consumers.add_extra()
    elif producers.strength < 1:
        producers.add_extra()


async def run_teams(teams: Sequence[Team], on_tick: Callable[[], None]) -> None:
    """Wait until all clients have ended, and call `on_tick` whenever an extra one may be added."""

    def all_tasks() -> list[asyncio.Task[None]]:
        """Return the tasks of the clients of all teams."""
        return [task for team in teams for task in team.tasks]

    try:
        while True:
            ended, running = await asyncio.wait(all_tasks(), timeout=EXTRA_EVERY)
            for task in ended:
                task.result()  # raises the exception of a client that crashed
            if not running:
                return
            on_tick()
    finally:
        for task in all_tasks():
            task.cancel()
        await asyncio.gather(*all_tasks(), return_exceptions=True)
