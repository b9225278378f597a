"""The clients and operators of a run. They write their answers into the history."""

from collections.abc import Callable
from functools import partial

from malachi_model.checker.conform.servers.cluster import Cluster
from malachi_model.checker.conform.servers.history import (
    Change,
    Consumer,
    History,
    Look,
    Page,
    Place,
    Record,
    segments_of,
)
from malachi_model.checker.conform.servers.schedules import KEYS
from malachi_model.checker.conform.servers.vm import Fields, Term

TTL_MS = 1

type Handler = Callable[[Fields], None]


class Clients:
    """The requests that await an answer. `judge` gets each consumer that may have been harmed."""

    def __init__(
        self, cluster: Cluster, history: History, judge: Callable[[Consumer, list[str]], None]
    ) -> None:
        self._cluster, self._history, self._judge = cluster, history, judge
        self._pending: dict[int, Handler] = {}
        self._asked = 0
        self.consumer = Consumer("consumer")
        self.redirects = 3
        """How many redirects a request follows."""

    def ask(self, node: str, request: dict[str, Term], answered: Handler = lambda _: None) -> None:
        """Send a request to a node that is up."""
        if node in self._cluster.up:
            self._asked += 1
            self._pending[self._asked] = answered
            request = {**request, "id": self._asked, "redirects": self.redirects}
            event = {"kind": "request", "time": self._cluster.time, "node": node}
            self._history.events.append(event | request)
            self._cluster.ask("request", node, request)

    def note_answer(self, answer: Fields) -> None:
        """Hand an answer to whoever awaits it."""
        self._pending.pop(answer["id"])(answer)

    def produce(
        self,
        node: str,
        key: str = KEYS[0],
        count: int = 1,
        *,
        how: str = "produce",
        has_ttl: bool = False,
        answered: Handler = lambda _: None,
    ) -> None:
        """Send a batch of new records, on a new stream or (`append`) on the node's open one."""
        if node not in self._cluster.up:
            return
        batch = [self._new_record(key, has_ttl=has_ttl) for _ in range(count)]
        for earlier, later in zip(batch, batch[1:], strict=False):  # noqa: RUF007 - may be one
            later.follows += (earlier.value,)

        def acknowledge(answer: Fields) -> None:
            if "offset" in answer:
                for offset, record in enumerate(batch, answer["offset"]):
                    record.acknowledged = Place(answer["range"], offset)
                    record.acknowledged_by, record.acknowledged_at = answer["node"], answer["time"]
                self._judge(self.consumer, [])
            answered(answer)

        values: Term = [record.value for record in batch]
        ttl = TTL_MS if has_ttl else None
        self.ask(node, {"do": how, "key": key, "values": values, "ttl": ttl}, acknowledge)

    def _new_record(self, key: str, *, has_ttl: bool) -> Record:
        records = self._history.records
        follows = tuple(it.value for it in records.values() if it.acknowledged and it.key == key)
        record = Record(f"rec-{len(records) + 1}", key, self._cluster.time, follows, has_ttl)
        records[record.value] = record
        return record

    def consume(self, node: str, consumer: Consumer) -> None:
        """Ask for the next page of each range for which the consumer awaits none."""
        if node not in self._cluster.up:
            return
        if consumer.cursors.keys() <= self._history.deleted:
            consumer.cursors = {self._history.root: None}
        for number in sorted(consumer.cursors.keys() - consumer.asking):
            consumer.asking.add(number)
            due = [it for it in self._history.records.values() if it.acknowledged]
            cursor = consumer.cursors[number]
            request: dict[str, Term] = {"do": "fetch", "range": number, "client": consumer.name}
            request["cursor"] = None if cursor is None else [*cursor]
            self.ask(node, request, partial(self._take_page, consumer, number, due))

    def _take_page(
        self, consumer: Consumer, number: int, due: list[Record], answer: Fields
    ) -> None:
        consumer.asking.discard(number)
        if number not in consumer.cursors:
            return  # the consumer has gone on to a new topic of this name
        if "children" in answer:
            consumer.cursors |= dict.fromkeys(answer["children"], consumer.cursors.pop(number))
            return
        values = []
        for source, offset, value in answer.get("records", ()):
            # A value that nobody has sent gets a record too, so that the invariants reject it.
            unsent = Record(value, "", answer["time"], (), has_ttl=False)
            record = self._history.records.setdefault(value, unsent)
            record.delivered = Place(source, offset)
            values.append(value)
        consumer.delivered = [*dict.fromkeys([*consumer.delivered, *values])]
        ends = {int(key): end for key, end in answer.get("ends", {}).items()}
        told = (*values,), answer.get("error"), segments_of(answer), ends
        consumer.pages.append(Page(answer["time"], answer["node"], number, *told))
        if "cursor" not in answer:
            return
        # A short page is not the end. That comes when the cursor no longer moves on.
        is_at_end = answer["cursor"] == (consumer.cursors[number] or [0, 0])
        consumer.cursors[number] = answer["cursor"]
        accounted_for = {*consumer.delivered, *self._history.expired()}
        withheld = [
            it.value
            for it in due
            if is_at_end
            and it.acknowledged_by == answer["node"]
            and it.place is not None
            and it.place.range == number
            and it.value not in accounted_for
        ]
        self._judge(consumer, withheld)

    def bind(self, node: str) -> None:
        """Bind the topic to a new policy."""
        self._change("bind", Change("policy", f"p{len(self._history.changes) + 1:03}", node))

    def commit(self, node: str) -> None:
        """Commit the consumer's position, as long as the topic has one range."""
        if cursor := self.consumer.cursors.get(self._history.root):
            self._change("commit", Change("position", cursor[1], node))

    def _change(self, request: str, change: Change) -> None:
        # Two changes at once may land in either order, so a client waits for its answer.
        changes = self._history.changes
        is_waiting = any(it.setting == change.setting and it.is_confirmed is None for it in changes)
        if is_waiting or change.node not in self._cluster.up:
            return

        def answered(answer: Fields) -> None:
            change.is_confirmed = "error" not in answer

        change.root = self._history.root
        changes.append(change)
        self.ask(
            change.node, {"do": request, "range": change.root, "value": change.value}, answered
        )

    def look(self) -> dict[str, Look]:
        """Return what each node believes, if it says so at once."""
        looks = {}

        def note(answer: Fields) -> None:
            if "members" in answer:
                failed = tuple(map(tuple, answer["failed"]))
                believed = tuple(answer["members"]), segments_of(answer), failed, answer["rolls"]
                looks[answer["node"]] = Look(*believed)

        for node in sorted(self._cluster.up):
            self.ask(node, {"do": "look"}, note)
        return dict(looks)
