"""Checks that a user's store in a cluster of `serve` comes back from a kill with all that it had.

Clients cannot see that. Two good replicas hide a store that saves nothing, and healing refills it
within a few ticks. So we ask the store for its copies just before the kill. Before it joins the
cluster again, we start it alone on its folder, and read those copies back.
"""

from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.conform.transport.pipes_and_sockets import StartError, start_over_pipes
from malachi_model.checker.support.verdicts import Failed, Item, Passed
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.target.model.simulator.nodes import Node
from malachi_model.extensions.target.roles.checking.shadows import PROBE
from malachi_model.extensions.target.roles.durability.workloads import arrival
from malachi_model.extensions.target.roles.under_test.programs import ProgramError, Programs
from malachi_model.extensions.target.runtime.connection import Connection
from malachi_model.extensions.target.runtime.folders import DATA, VNODE
from malachi_model.extensions.target.runtime.served_cluster import PATIENCE_SECONDS, ServedCluster
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.events import Start
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import Address, Disk, Segment, Settings
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import START, ConsumeCursor, Page, RangeId, Record

LIMITS = Limits(start_ms=PATIENCE_SECONDS * 1000, turn_ms=PATIENCE_SECONDS * 1000)
PAGE_RECORDS = 500


@dataclass(frozen=True, slots=True)
class Holdings:
    """What a store has confirmed that it has."""

    disk: Disk
    counts: dict[Segment, int]
    """How many records it has of each segment."""
    log: Sequence[Record]
    """The records of the test's only range, by offset. The newest may be missing."""


class ServedStore:
    """A broker of the cluster that is a user's program."""

    def __init__(
        self, cluster: ServedCluster, name: Address, command: Sequence[str], settings: Settings
    ) -> None:
        self._cluster, self._name = cluster, name
        self._command, self._settings = command, settings
        self._holdings: Holdings | None = None
        self._restarts = 0
        self._harm = ""

    @property
    def item(self) -> Item:
        """The store's entry in the checklist of the run."""
        name = f"the store {self._name}"
        if self._harm:
            return Failed(name, f"after a kill, {self._harm}")
        return Passed(name, self._restarts, "checked restart")

    def before_kill(self) -> None:
        """Wait until the store has records to lose, and note them. Raises OSError."""
        self._cluster.wait_until(self._note_holdings, f"{self._name} has a record")

    def before_start(self) -> None:
        """If the store was killed after `before_kill`, check what it has kept."""
        holdings, self._holdings = self._holdings, None
        is_up = (self._cluster.root / f"{self._name}.pid").exists()
        if holdings is None or self._harm or is_up:
            return
        folder = self._cluster.root.resolve() / self._name / DATA
        self._harm = harm_at_restart(self._command, folder, self._settings, holdings)
        self._restarts += 1

    def _note_holdings(self) -> bool:
        # In this order, each record of the log is in a known segment, and the kill follows the
        # store's answer at once.
        heads = self._cluster.heads()
        if not heads:
            return False
        log = self._read_log(heads[0].id.range_id)
        with self._connection(VNODE) as vnode, self._connection(self._name) as store:
            segments = vnode.audit().segments
            inventory = store.inspect().inventory
        if inventory is None:
            return False
        counts = {}
        for segment in segments:
            copy = inventory.copies.get(segment.id)
            # A copy that its segment does not list may be removed at any time.
            if copy is not None and inventory.disk in segment.replicas:
                end = copy.end if segment.seal is None else min(copy.end, segment.seal.end)
                counts[segment] = end - segment.start
        if any(counts.values()):
            self._holdings = Holdings(inventory.disk, counts, log)
        return self._holdings is not None

    def _read_log(self, range_id: RangeId) -> list[Record]:
        log: list[Record] = []
        cursor: ConsumeCursor = START
        while True:
            page = self._cluster.request(m.Consume(range_id, cursor, PAGE_RECORDS))
            if not isinstance(page, Page):
                raise ConnectionError("the topic cannot be read yet")
            log += page.records
            cursor = page.cursor
            if len(page.records) < PAGE_RECORDS:
                return log

    def _connection(self, node: Address) -> closing[Connection]:
        return closing(Connection(self._cluster.address(node), PATIENCE_SECONDS))


class _LoneStore(Programs):
    """Runs a store on a given folder. Its files may contain that path, so a copy would not do."""

    def __init__(self, command: Sequence[str], folder: Path, scratch: Path) -> None:
        super().__init__({"store": partial(start_over_pipes, command, LIMITS)}, scratch)
        self._folder = folder

    def folder_of(self, name: Address, initial: Node) -> Path:  # noqa: ARG002 - it has one node
        return self._folder


def harm_at_restart(command: Sequence[str], folder: Path, settings: Settings, had: Holdings) -> str:
    """Start a store on its folder, and say what it has lost. Return "" if it has everything."""
    name = had.disk.broker
    with (
        TemporaryDirectory() as scratch,
        closing(_LoneStore(command, folder, Path(scratch))) as store,
    ):
        try:
            store.handshake()
            store.boot(name, Store(settings, had.disk), is_blank=False, is_killed=False)
            store.step(name, Start(had.disk.id + 1))
            return _loss_of(store, had)
        except (ProgramError, StartError) as error:
            return str(error)


def _loss_of(store: Programs, had: Holdings) -> str:
    def ask(question: m.Message) -> list[m.Message]:
        return [send.message for send in store.step(had.disk.broker, arrival(PROBE, question))]

    if not any(isinstance(it, m.Inventory) and it.disk == had.disk for it in ask(m.ListCopies())):
        return "it has lost its disk id"
    lost = altered = 0
    for segment, count in had.counts.items():
        # With the seal, a store whose copy is short would not answer.
        answers = ask(m.SendTail(replace(segment, seal=None), segment.start, PROBE))
        kept = next((it.span.records[:count] for it in answers if isinstance(it, m.Tail)), ())
        written = had.log[segment.start : segment.start + count]
        lost += count - len(kept)
        # A frontend adds the offset to each record that it serves.
        altered += sum(
            replace(got, offset=wanted.offset) != wanted
            for got, wanted in zip(kept, written, strict=False)
        )
    confirmed = f"the {counted(sum(had.counts.values()), 'record')} that it had confirmed"
    if lost:
        return f"it has lost {lost:,} of {confirmed}"
    return f"it has altered {altered:,} of {confirmed}" if altered else ""
