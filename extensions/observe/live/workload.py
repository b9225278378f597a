"""The workload of a run: clients write, read and commit, and finally read the topic to its end.

The end is recognised by marker records that are appended last. Each value is sent once, so a value
that is delivered twice was duplicated by the cluster.
"""

import asyncio
from functools import partial
from itertools import count
from random import Random
from time import time

from malachi_model.checker.support.verdicts import Untested
from malachi_model.extensions.observe.live.client_teams import REST, Job, Team, reinforce, run_teams
from malachi_model.extensions.observe.live.clients import MARKER, NO_TOPIC, TopicClient, TopicReader
from malachi_model.extensions.observe.live.clock import monotonic
from malachi_model.extensions.observe.live.connections import CallError
from malachi_model.extensions.observe.live.history_recorder import safe_text

KEYS = tuple(f"key {number}" for number in range(8))
PRODUCERS, CONSUMERS = 6, 2
BATCHES, PAGES, LARGEST_PAGE = (1, 1, 2, 3), (5, 100, 1000), 1000
"""The batch sizes and the page sizes to draw from, and the page size of the final reads."""


class Workload:
    """The producers, readers and consumer group of one run of `conform live`."""

    def __init__(self, client: TopicClient, seed: int, text: str, patience: float) -> None:
        self._client, self._random, self._text = client, Random(seed), text  # noqa: S311 - it has to repeat
        self._patience = patience
        self._numbers = count(1)
        self._sent = 0
        self._doubtful: set[str] = set()
        """The values that were sent but not acknowledged, and may still be stored at any time."""
        self._consumers = [client.new_reader(f"consumer {at}") for at in range(1, CONSUMERS + 1)]
        self.gaps: list[Untested] = []
        """What the clients did not achieve, such as reaching the end of the topic."""

    async def run(self, stop: asyncio.Event, *, has_faults: bool) -> None:
        """Run all clients until `stop` is set, and let them finish their last calls."""
        client = self._client
        producers = Team(PRODUCERS, self._producer_job, client.recorder, stop)
        consumers = Team(CONSUMERS, self._consumer_job, client.recorder, stop)
        teams = [producers, consumers]
        if client.has_groups:
            teams.append(Team(1, self._group_job, client.recorder, stop))

        def replace_stuck_clients() -> None:
            """Add a client if needed. Without faults, that would only burden a slow cluster."""
            if has_faults and not stop.is_set():
                reinforce(producers, consumers)

        client.skips_silent_primaries = has_faults
        await run_teams(teams, replace_stuck_clients)
        client.skips_silent_primaries = False
        if not client.recorder.acknowledged_writes:
            # The end markers may yet be stored, but one record for each key tests no order.
            said = (
                "no write was acknowledged before the end markers: check that the cluster is ready"
            )
            self.gaps.append(Untested("the workload", said))

    def _producer_job(self, number: int) -> Job:
        return partial(self._produce, f"producer {number}")

    def _consumer_job(self, number: int) -> Job:
        """Return a consumer's job. An extra consumer gets a reader that makes no final read."""
        if number <= CONSUMERS:
            return partial(self._consume, self._consumers[number - 1])
        return partial(self._consume, self._client.new_reader(f"consumer {number}"))

    def _group_job(self, _: int) -> Job:
        """Return a job that reads in the consumer group, as a new member each time."""
        turns = count(1)
        return lambda: self._client.consume_in_group(
            f"member {next(turns)}", self._random.choice(PAGES)
        )

    async def _consume(self, reader: TopicReader) -> None:
        """Let a reader read one page of a random size."""
        await reader.read(self._random.choice(PAGES))

    async def _produce(self, name: str) -> None:
        """Send a few records, usually all with the same key.

        In protocol G1, a refusal proves that nothing was stored only if the batch has one key.
        """
        random = self._random
        size = random.choice(BATCHES)
        is_mixed = random.randrange(4) == 0
        keys = random.choices(KEYS, k=size) if is_mixed else [random.choice(KEYS)] * size
        await self._send(name, "record", keys)

    async def _send(self, name: str, noun: str, keys: list[str]) -> list[str]:
        """Send a new value for each key, and return the values; remember them if the call fails."""
        values = [f"{noun} {next(self._numbers)}{self._text}" for _ in keys]
        records = [
            {
                "key": key.encode(),
                "value": value.encode(),
                "timestamp": int(time() * 1000),
                "headers": [],
            }
            for key, value in zip(keys, values, strict=True)
        ]
        self._sent += len(keys)
        try:
            await self._client.produce(name, records)
        except CallError:
            self._doubtful.update(values)
            raise
        return values

    # The end

    async def finish(self) -> None:
        """Append a marker record for each key, and read until the markers appear.

        The history then marks the reader's page as final, which means that it has read everything.
        A page is also marked as final if the pages stay empty, and either the markers were
        acknowledged or the cluster says that the topic does not exist.
        """
        await self._wait_for_logins()
        deadline, errors = monotonic() + self._patience, set[str]()
        marked = await asyncio.gather(*(self._write_marker(key, deadline, errors) for key in KEYS))
        markers = {each for each in marked if each is not None}
        readers = [*self._consumers, *self._client.new_final_readers()]
        ends = await asyncio.gather(*(self._catch_up(each, markers) for each in readers))
        if others := errors - {NO_TOPIC}:
            said = self._masked_error(min(others))
            self._note_gap(
                f"the end is not known: an end-marker record was not acknowledged ({said})"
            )
            return
        if errors:
            self._note_gap(f"the cluster has forgotten the topic: it answers {NO_TOPIC}")
        # One reader may have been given a late record that the others are still to get.
        late = {value for each in readers for value in self._doubtful & each.got}
        reads = (
            self._read_to_end(each, markers, late, is_at_end=is_at_end)
            for each, is_at_end in zip(readers, ends, strict=True)
        )
        await asyncio.gather(*reads)

    async def _wait_for_logins(self) -> None:
        """Wait until each node accepts logins again.

        The reconnects after faults may have used up a node's limit of logins per minute.
        """
        nodes = [each for each in self._client.nodes.in_use if each.is_backing_off]
        await asyncio.sleep(max([0, *(each.next_login_at - monotonic() for each in nodes)]))

    async def _write_marker(self, key: str, deadline: float, errors: set[str]) -> str | None:
        """Write a key's end marker, retrying until it is acknowledged, and return its value.

        If the deadline passes, add the last error to `errors` and return None.
        """
        while True:
            try:
                return (await self._send(MARKER, MARKER, [key]))[0]
            except CallError as error:
                if monotonic() > deadline:
                    errors.add(str(error))
                    return None
            await asyncio.sleep(5 * REST)

    async def _catch_up(self, reader: TopicReader, awaited: set[str]) -> bool:
        """Read until the awaited values have arrived, or nothing new arrives any more.

        Return whether the reader is at the end: it has all of them, or its last pages were empty.
        """
        received, is_empty, deadline = 0, False, monotonic() + self._patience
        while not awaited <= reader.got:
            if monotonic() > deadline:
                return is_empty
            is_empty = await self._read_next(reader)
            # Progress extends the deadline, unless the reader gets more values than were sent.
            if received < len(reader.got) <= self._sent:
                received, deadline = len(reader.got), monotonic() + self._patience
            else:
                await asyncio.sleep(REST)
        return True

    async def _read_to_end(
        self, reader: TopicReader, markers: set[str], late: set[str], *, is_at_end: bool
    ) -> None:
        """Make a reader's final read of the topic, or note in `gaps` that it could not finish."""
        if markers <= reader.got:
            is_at_end = await self._catch_up(reader, late)
        deadline = monotonic() + self._patience
        while is_at_end and monotonic() < deadline:
            name, before = reader.name, len(reader.got)
            if await self._read_next(reader, is_final=True):
                return
            # A reader takes a new name when it has to start over, and is then far from the end.
            is_at_end = reader.name == name
            if before < len(reader.got) <= self._sent:
                deadline = monotonic() + self._patience
            await asyncio.sleep(REST)
        why = f" ({self._masked_error(reader.error)})" if reader.error else ""
        self._note_gap(f"{reader.name} could not read to the end{why}")

    async def _read_next(self, reader: TopicReader, *, is_final: bool = False) -> bool:
        """Read once, and return whether nothing was left. A failure goes to `reader.error`."""
        reader.error = ""
        try:
            return await reader.read(LARGEST_PAGE, is_final=is_final)
        except CallError as error:
            reader.error = str(error)
            return False

    def _note_gap(self, reason: str) -> None:
        """Note why it is unknown whether the readers have reached the end of the topic."""
        self.gaps.append(Untested("the final reads", reason))

    def _masked_error(self, error: str) -> str:
        """Return an error's text, shortened and with the password masked."""
        return safe_text(self._client.nodes.access.redact(error))
