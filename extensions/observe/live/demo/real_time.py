"""Runs the simulated cluster in real time, driven by clients and timers, with message delays.

It is the model that the checker searches, but asyncio's timers deliver its messages. An *act* is a
step of that model, such as planning a produce. The model acts as one frontend at a time, so each
request first switches to the frontend that it is for.
"""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from itertools import count
from random import Random
from typing import Concatenate

from malachi_model.checker.calls.errors import error_of
from malachi_model.checker.model.malachi.cluster.acts import (
    coordinating,
    producing,
    refreshing,
    retaining,
    rolling,
)
from malachi_model.checker.model.malachi.cluster.acts.consuming import read_copy
from malachi_model.checker.model.malachi.cluster.cluster import Cluster
from malachi_model.checker.model.malachi.cluster.network import Given
from malachi_model.checker.model.malachi.cluster.registry import ARRIVING
from malachi_model.checker.model.malachi.cluster.state import Request, Setup, Task
from malachi_model.checker.model.malachi.cluster.steps.stepping import initial_variables
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.guarantees.facts import Fact
from malachi_model.checker.rules.rules import Rules
from malachi_model.extensions.observe.live.clock import monotonic
from malachi_model.reference import vnodes
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.frontend import Options
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import Positions
from malachi_model.spec.replies import ReadReply, Records, Refusal
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, ByteSize, Group, RangeId, Record, State, TopicName

BROKERS: Mapping[str, Broker] = {f"f{number}": Broker(f"b{number}") for number in (1, 2, 3)}
"""Maps each frontend to the storage broker on the same node."""
BITS = 8
SETUP = Setup(
    frontends=tuple(BROKERS),
    options=Options(
        brokers=tuple(BROKERS.values()), replication_factor=3, segment_max_bytes=ByteSize(64 << 10)
    ),
    ring=((vnodes.DEFAULT_VNODE, 0),),
    unreliable=frozenset({"batches", "followers", "fences", "commands", "replies", "reads"}),
    topics=(),
    window=vocabulary.Millis(100),
)
TICK, DELAY, LATE = 0.03, 0.004, 0.2
"""The period of a node's timers, and the longest delay of a normal and of a late message.

All are in seconds.
"""
LOSS = 0.1
"""The fraction of messages that are lost while the demo's network fault is on."""
UNANSWERED = frozenset({"timeout", "lost", "unanswered"})
"""The simulated cluster's errors for a missing reply. Clients get them as `unreachable`.

They do not get `timeout`, because in the client protocol that means that nothing is stored.
"""


class RequestError(Exception):
    """Raised when a request fails; the message is the reason that is sent to the client."""


@dataclass(slots=True)
class OpenProduce:
    """A produce request in which some records are not yet acknowledged or refused."""

    left: int
    """How many of the records are still unanswered."""
    answer: asyncio.Future[str]
    error: str = ""


class RunningCluster(Cluster):
    """A simulated three-node cluster that runs in real time.

    It adds a serial number to each record as a last header, which clients never see.
    """

    def __init__(
        self,
        rules: Rules,
        seed: int,
        roll_ms: int,
        retention_ms: int | None = None,
        setup: Setup = SETUP,
    ) -> None:
        super().__init__(setup, rules, initial_variables(setup)[:-1])
        self._random = Random(seed)  # noqa: S311 - delays are no secret
        self._roll_ms, self._retention_ms = roll_ms, retention_ms
        self._began, self._serials = monotonic(), count()
        self._producing: dict[bytes, OpenProduce] = {}
        """The produce that each unanswered record belongs to, by the record's serial number."""
        self._created: dict[TopicName, vocabulary.Millis] = {}
        self.halted: set[str] = set()
        """The frontends that are killed or paused."""
        self.is_lossy = False
        self.crash: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """A future that gets the first exception that the simulation raises.

        It is cancelled when the cluster ends.
        """

    # Acts

    def start_act(
        self,
        act: Callable[Concatenate[Cluster, Given], None],
        front: str,
        *given: Given.args,
        **_: Given.kwargs,
    ) -> None:
        """Start an action, such as a produce or a refresh, at a simulated frontend."""
        self._run_task(Task(act.__name__, front, given))

    def _run_task(self, task: Task) -> None:
        """Run a task, or postpone it while its node is halted. An exception ends up in `crash`."""
        if self.crash.done():
            return
        if task.incarnation is not None and task.front in self.halted and task.name not in ARRIVING:
            asyncio.get_running_loop().call_later(TICK, self._run_task, task)
            return
        self._switch_to(task.front)
        try:
            self.perform(task)
        except Exception as error:  # noqa: BLE001 - it is raised where the cluster was started
            self.crash.set_exception(error)
        self._send_messages()

    def _switch_to(self, front: str) -> None:
        """Set the simulated clock to the real time, and make `front` the current frontend."""
        self.set_surroundings(now=vocabulary.Millis(1 + int((monotonic() - self._began) * 1000)))
        self.switch_to(front)
        self.has_sender_restarted = False

    def _send_messages(self) -> None:
        """Schedule each message of the last step for delivery after a random delay.

        Also drop the data that only invariant checks need.
        """
        loop = asyncio.get_running_loop()
        for tasks, longest in ((self.following, DELAY), (self.late, LATE)):
            for each in tasks:
                loop.call_later(self._random.random() * longest, self._run_task, each)
        self.following, self.late, self.possible = [], [], []

    async def run_timers(self, front: str) -> None:
        """Run a node's periodic tasks for ever: rolls, refreshes and the coordinator's passes."""
        for tick in count():
            # A round takes the longer the more topics there are, so there are fewer rounds then.
            topics = list(self._created.items())
            await asyncio.sleep(TICK * max(1, len(topics) / 4) * self._random.uniform(0.5, 1.5))
            if front in self.halted:
                continue
            if topics:
                topic, created = topics[tick % len(topics)]
                age = self._roll_ms + (self.surroundings.now - created) // 10
                self.start_act(rolling.sweep, front, str(age), topic)
            self.start_act(rolling.send_fences, front)
            self.start_act(producing.release, front)
            self.start_act(refreshing.refresh, front)
            # The first running node acts as the coordinator.
            if tick % 4 == 0 and front == min(BROKERS.keys() - self.halted):
                self.coordinate(front)

    def coordinate(self, front: str) -> None:
        """Start a pass of the coordinator: failover, orphan seals, and retention if it is on."""
        self.start_act(coordinating.fail_over, front, None)
        self.start_act(coordinating.seal_orphans, front)
        if self._retention_ms is not None:
            policy = RetentionPolicy(vocabulary.Millis(self._retention_ms), None)
            self.start_act(retaining.apply_retention, front, policy, True)

    def is_fault_chosen(self, _kind: str) -> bool:
        """Return whether to lose a message: at random while the network fault is on, else not."""
        return self.is_lossy and self._random.random() < LOSS

    def report(self, fact: Fact) -> None:
        """Answer a waiting produce once each of its records is acknowledged or refused.

        No invariant is checked here, because this cluster is judged by its clients' history.
        """
        if isinstance(fact, facts.Acknowledged | facts.Refused):
            for record in fact.records:
                if request := self._producing.pop(record.headers[-1][1], None):
                    request.left -= 1
                    if isinstance(fact, facts.Refused):
                        request.error = request.error or client_error_for(fact.error)
                    if not request.left and not request.answer.done():
                        request.answer.set_result(request.error)

    def report_copy_counts(self) -> None:
        """Skip the count of record copies, which is slow and serves only invariant checks."""
        self._has_lost = False

    def fenced_end(self, _record: Record) -> None:
        """Return None without scanning the records; only invariant checks need the real answer."""

    # Requests

    def metadata(self, topic: TopicName) -> Metadata:
        """Return the control plane's metadata for a topic. Raises RequestError."""
        metadata = vnodes.metadata_of(self.control, topic)
        if topic not in metadata.topics:
            raise RequestError("no_such_topic")
        return metadata

    def active_ranges(self, topic: TopicName) -> list[RangeId]:
        """Return the ranges of a topic that the control plane lists as active."""
        ranges = vnodes.metadata_of(self.control, topic).ranges.items()
        return sorted(at for at, each in ranges if at.topic == topic and each.state is State.ACTIVE)

    def known_ranges(self, front: str, topic: TopicName) -> tuple[RangeId, ...]:
        """Switch to a frontend, and return the topic's ranges that are active in its view."""
        self.switch_to(front)
        return self.rules.active_range_ids(self.front, topic)

    def can_serve(self, _front: str, _range_id: RangeId) -> bool:
        """Return whether a node opens streams to a range that the control plane lists."""
        return True

    def create_topic(self, front: str, topic: TopicName) -> None:
        """Create a topic through the frontend `front`. Raises RequestError if it is refused."""
        self._switch_to(front)
        self.front, reply = self.rules.create_topic(self.front, topic, BITS, self.tell)
        self._created.setdefault(topic, self.surroundings.now)
        self._flush_and_raise_if_refused(reply)

    def produce(self, front: str, topic: TopicName, records: list[Record]) -> asyncio.Future[str]:
        """Start a produce, and return a future for its error message, which is empty on success."""
        request = OpenProduce(len(records), asyncio.get_running_loop().create_future())
        numbered = []
        for each in records:
            serial = b"%d" % next(self._serials)
            self._producing[serial] = request
            numbered.append(replace(each, headers=(*each.headers, (b"", serial))))
        if records:
            self.begin_produce(front, Request(topic, tuple(numbered)))
        else:
            request.answer.set_result("")
        return request.answer

    def begin_produce(self, front: str, request: Request) -> None:
        """Plan a produce at the frontend that was asked, and send the fences that are then due."""
        self.start_act(producing.plan, front, request)
        self.start_act(rolling.send_fences, front)

    def read_page(
        self, front: str, range_id: RangeId, cursor: vocabulary.ConsumeCursor, most: int
    ) -> tuple[vocabulary.Page, list[RangeId]]:
        """Read a page; return it, and the range that each record came from. Raises RequestError."""
        sources: dict[bytes, RangeId] = {}
        self._switch_to(front)
        serve = partial(self._read, sources)
        page = self.rules.read_consume(self.front, range_id, cursor, vocabulary.Count(most), serve)
        if self.rules.after_page is not None:
            self.front = self.rules.after_page(self.front, range_id, page)
        self._flush_and_raise_if_refused(page)
        assert not isinstance(page, Refusal), "it was raised"
        return page, [sources.get(each.headers[-1][1], range_id) for each in page.records]

    def _read(
        self,
        sources: dict[bytes, RangeId],
        broker: Broker,
        segment_id: vocabulary.SegmentId,
        offset: vocabulary.Offset,
        most: vocabulary.Count,
    ) -> ReadReply:
        """Read from a store, and note in `sources` the range that each record came from."""
        reply = read_copy(self, broker, segment_id, offset, most)
        if isinstance(reply, Records):
            for record in reply.records:
                _, serial = record.headers[-1]
                sources[serial] = segment_id.range_id
        return reply

    def end_offset(self, front: str, range_id: RangeId) -> int:
        """Switch to a frontend, and return the offset at which it believes that a range ends."""
        self.switch_to(front)
        return self.front.offsets.get(range_id, 0)

    def is_past_the_end(self, range_id: RangeId, cursor: vocabulary.Cursor) -> bool:
        """Return whether a cursor is past a range's end, for all running nodes that know the range.

        Between two segments any node of the demo serves a range, even one whose view is behind.
        """
        answers = []
        for front in sorted(BROKERS.keys() - self.halted):
            self.switch_to(front)
            if range_id in metadata_of(self.front.view, range_id.topic).ranges:
                answers.append(self.rules.is_beyond_the_end(self.front, range_id, cursor))
        return bool(answers) and all(answers)

    def commit(self, front: str, topic: TopicName, group: Group, positions: Positions) -> None:
        """Commit the positions of a group. Raises RequestError."""
        self._switch_to(front)
        self.front, reply = self.rules.commit_offset(self.front, group, topic, positions, self.tell)
        self._flush_and_raise_if_refused(reply)

    def commits_of(self, front: str, topic: TopicName, group: Group) -> Positions:
        """Switch to a frontend, and return a group's committed positions in its view."""
        self.switch_to(front)
        return self.rules.committed_offsets(self.front, group, topic)

    def _flush_and_raise_if_refused(self, reply: object) -> None:
        """Send the pending messages, and raise RequestError if the reply is an error."""
        self._send_messages()
        if error := error_of(reply):
            raise RequestError(client_error_for(error))


def client_error_for(error: str) -> str:
    """Translate an error of the simulated cluster to the reason that is sent to clients."""
    return "unreachable" if error in UNANSWERED else error.replace(" ", "_")
