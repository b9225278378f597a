"""The client interface that the workload uses, for any generation of the protocol."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import Any

from malachi_model.extensions.observe.live.connections import LiveNode, Nodes
from malachi_model.extensions.observe.live.frames import ApiKey, Fields
from malachi_model.extensions.observe.live.history_recorder import HistoryRecorder

GROUP = "conform"
WHOLE = "all-ranges"
"""The stream name that the history uses when a reader reads all ranges of the topic."""
NO_TOPIC = "no_such_topic"
MARKER, AUDITOR = "marker", "auditor"
"""How the names of the clients begin that write the last records, and read the topic anew."""
PAGES = 3
"""The number of pages that a consumer group's member reads before the next member takes over."""
OpaqueCursor = Any


class TopicReader(ABC):
    """A consumer that reads the whole topic from its beginning."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.got: set[str] = set()
        """The record values that this reader has received."""
        self.error = ""
        """The error of this reader's last read in the final check; empty if that read succeeded."""

    @abstractmethod
    async def read(self, most: int, *, is_final: bool = False) -> bool:
        """Read the next page of every range; return whether all were empty. Raises CallError."""


class TopicClient(ABC):
    """A client of one topic, which records its calls in the history."""

    repeats_after_splits = False
    """Whether a reader is given old records again when its range is split or merged."""
    reports_expiry = True
    """Whether a page says how many records it skips because retention has removed them."""
    names_primaries = False
    """Whether a request names the primary of a range."""
    has_groups = True
    """Whether the client can read as a member of a consumer group."""

    def __init__(self, nodes: Nodes, recorder: HistoryRecorder) -> None:
        self.nodes, self.recorder, self.topic = nodes, recorder, recorder.topic
        self.skips_silent_primaries = False
        """Whether the client leaves out a range while its primary does not answer."""

    async def ask(self, node: LiveNode, key: ApiKey, **fields: object) -> Fields:
        """Wait for the rate limit, then send a request that the history omits. Raises CallError."""
        await self.recorder.throttle()
        with self.recorder.waiting_for(node):
            return await node.ask(key, topic=self.topic, **fields)

    @abstractmethod
    async def produce(self, name: str, records: Sequence[Fields]) -> None:
        """Send records once as the client `name`. Raises CallError unless all are acknowledged."""

    @abstractmethod
    def new_reader(self, name: str) -> TopicReader:
        """Return a new consumer that reads the whole topic from its beginning."""

    @abstractmethod
    def new_final_readers(self) -> list[TopicReader]:
        """Return new readers for the final check, which together ask all nodes that serve reads."""

    @abstractmethod
    async def consume_in_group(self, name: str, most: int) -> None:
        """Read a few pages as a member of the consumer group, and commit the new position.

        The read starts at the group's committed position. Raises CallError.
        """

    @abstractmethod
    async def active_ranges(self) -> list[int]:
        """Return the numbers of the topic's active ranges. Raises CallError."""

    async def primary_of(self, _number: int, /) -> LiveNode | None:
        """Return the primary of an active range; None if it is not known. Raises CallError."""
        return None


class CursorClient(TopicClient):
    """A client for which any node serves reads, and one cursor covers the whole topic."""

    reports_expiry = False

    @abstractmethod
    async def fetch(
        self, name: str, node: LiveNode | None, most: int, cursor: OpaqueCursor, **extra: object
    ) -> tuple[list[Fields], OpaqueCursor]:
        """Fetch a page, and record the call with the `extra` fields. Raises CallError."""

    def new_reader(self, name: str) -> TopicReader:
        """Return a reader that asks the nodes in turn."""
        return CursorReader(self, name, None)

    def new_final_readers(self) -> list[TopicReader]:
        """Return one reader per node, to read the whole topic when the run ends."""
        nodes = enumerate(self.nodes.in_use, 1)
        return [CursorReader(self, f"{AUDITOR} {number}", node) for number, node in nodes]


class CursorReader(TopicReader):
    """A reader that pages through the topic by cursor, at one node or at all nodes in turn."""

    def __init__(self, client: CursorClient, name: str, node: LiveNode | None) -> None:
        super().__init__(name)
        self._client, self._node = client, node
        self._cursor: OpaqueCursor = None

    async def read(self, most: int, *, is_final: bool = False) -> bool:
        """Read the next page, add its values to `got`, and return whether it was empty."""
        extra = {"final": True} if is_final else {}
        records, self._cursor = await self._client.fetch(
            self.name, self._node, most, self._cursor, **extra
        )
        self.got.update(each["value"] for each in records)
        return not records
