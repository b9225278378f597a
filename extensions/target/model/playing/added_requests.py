"""Draws the requests that a change of the design adds to a random run.

These are the retries of an edited client, and requests of a new kind or with a new field. The
arguments follow from their types. For example, a new `Rewind(group, range_id, cursor)` mostly gets
the usual group, an active range, and a cursor near the acknowledged end of that range.

Nothing is drawn unless the design adds something, so the other runs of a seed stay as they are.
"""

from collections.abc import Callable, Iterator
from dataclasses import MISSING, fields, is_dataclass
from enum import Enum
from itertools import islice
from types import NoneType, UnionType
from typing import Any, Literal, NewType, Union, get_args, get_origin, get_type_hints

from malachi_model.checker.support.errors import RuleError
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.playing.workload import Workload
from malachi_model.extensions.target.model.simulator.actions import Ask
from malachi_model.extensions.target.model.simulator.clients import Session
from malachi_model.extensions.target.model.simulator.new_requests import EXTENDED
from malachi_model.extensions.target.model.simulator.revisions import LATEST
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.messages import Operation
from malachi_model.reference.target.values import Disk, RequestId
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Broker,
    Cursor,
    Group,
    Millis,
    Offset,
    PolicyName,
    RangeId,
    Record,
    TopicName,
    VnodeId,
)

# The exact values are guesses. An entry that is listed twice is twice as likely.
RECENT_CLIENTS = 3  # the others have gone away, or a long run would consist of retries
RETRY = 0.35  # for each of those, before each other request; the cluster changes in between
ADDED_REQUEST = 0.35  # before each other request, which the new one has to meet
COMMIT_FIRST = 0.5  # most runs have no commits, and a request about a group needs some
DEFAULT = 0.3  # for an optional field
BACKLOG = 10  # jobs at a frontend; with many more, the liveness phase would run out of messages
CLIENTS = ("n1", "n2", "n3")
NUMBERS = (0, 1, 1, 2, 3, 100)
DISTANCES_FROM_THE_END = (0, 0, -1, -1, -2, -5, -(1 << 64), 1)  # the farthest gives the offset 0
LENGTHS = (0, 1, 1, 2, 3)


def added_asks(player: Player, workload: Workload) -> Iterator[Ask]:
    """Yield what clients send before a run's next request. Play each before taking the next."""
    dice, network = workload.dice, player.network
    nodes = network.nodes.values()
    if any(isinstance(node, Frontend) and len(node.jobs) >= BACKLOG for node in nodes):
        return
    for session in list(islice(reversed(network.sessions.values()), RECENT_CLIENTS)):
        yield from _next_of_client(player, workload, session)
    if (kind := draw_added_kind(player, workload)) is None:
        return
    if Group in get_type_hints(kind).values() and dice.random() < COMMIT_FIRST:
        request = player.next_request(dice.choice(CLIENTS))
        commit = workload.of_kind("progress", request, workload.names[0])
        yield Ask(request, dice.choice(network.layout.frontends), commit)
    request = player.next_request(dice.choice(CLIENTS))
    yield Ask(request, dice.choice(network.layout.frontends), draw_by_type(kind, workload, request))


def _next_of_client(player: Player, workload: Workload, session: Session) -> Iterator[Ask]:
    """Perhaps end a client's request in one of the ways that make a difference to the client."""
    dice, network = workload.dice, player.network
    steps = [(after, *session.end(network.client, after)) for after in session.endings()]
    _, usual_state, _ = steps[0]
    choices = [
        (after, is_retry)
        for after, state, output in steps
        if (is_retry := isinstance(output, Operation)) or state != usual_state
    ]
    if choices and dice.random() < RETRY:
        after, is_retry = dice.choice(choices)
        request = player.next_request(session.first.client)
        wanted = session.ask.operation if is_retry else workload.draw(request)
        yield Ask(request, dice.choice(network.layout.frontends), wanted, after, is_retry)


def draw_added_kind(player: Player, workload: Workload) -> type | None:
    """Now and then, draw a kind of request that is new or has a new field, if there is one."""
    is_extended = EXTENDED and player.network.layout.revision == LATEST
    if is_extended and workload.dice.random() < ADDED_REQUEST:
        return workload.dice.choice(EXTENDED)
    return None


def draw_by_type(kind: type, workload: Workload, request: RequestId) -> Operation:
    """Draw a request of a kind. Raises RuleError if a field's type cannot be drawn."""
    operation: Operation = _Arguments(kind, workload, request).draw(kind)
    return operation


class _Arguments:
    """Draws the arguments of one request. Its cursors and offsets fit its latest range."""

    def __init__(self, kind: type, workload: Workload, request: RequestId) -> None:
        dice, truth = workload.dice, workload.truth
        self._kind, self._workload, self._dice = kind, workload, dice
        self._topic = topic = dice.choice((workload.names[0], *workload.names))
        self._range = workload.some_range(topic)
        self._by_meaning: dict[object, Callable[[], object]] = {
            TopicName: lambda: topic,
            RangeId: self._next_range,
            Cursor: self._cursor,
            Offset: lambda: self._cursor().offset,
            Group: lambda: workload.contents.group(dice),
            RequestId: lambda: request,
            tuple[Record, ...]: lambda: workload.produce(request, topic).records,
            Record: lambda: workload.produce(request, topic).records[0],
            Broker: lambda: dice.choice(sorted(truth.stores)),
            Disk: lambda: truth.stores[self.draw(Broker)].disk,
            VnodeId: lambda: dice.choice(sorted(truth.settings.tokens)),
            PolicyName: lambda: dice.choice([*sorted(truth.settings.policies), "unknown"]),
            Millis: lambda: dice.randint(0, max(truth.latest_clock, *NUMBERS)),
            int: lambda: dice.choice(NUMBERS),
            float: lambda: dice.choice(NUMBERS) / 2,
            bool: lambda: dice.choice((False, True)),
            str: lambda: dice.choice("aab"),
            bytes: lambda: workload.contents.key(dice) or b"",
            NoneType: lambda: None,
        }

    def draw(self, kind: Any) -> Any:  # noqa: ANN401, PLR0911 - one case for each kind of type
        """Draw a value of a type."""
        dice, origin, parts = self._dice, get_origin(kind), get_args(kind)
        if kind in self._by_meaning:
            return self._by_meaning[kind]()
        if isinstance(kind, NewType):
            return self.draw(kind.__supertype__)
        if origin in {Union, UnionType}:
            return self.draw(dice.choice(parts))
        if origin is Literal:
            return dice.choice(parts)
        if origin is Map:
            keys, values = parts
            return Map((self.draw(keys), self.draw(values)) for _ in range(dice.choice(LENGTHS)))
        if origin is tuple and ... not in parts:
            return tuple(map(self.draw, parts))
        if origin in {tuple, frozenset}:
            return origin(self.draw(parts[0]) for _ in range(dice.choice(LENGTHS)))
        return self._instance(kind)

    def _instance(self, kind: Any) -> object:  # noqa: ANN401 - any class
        if isinstance(kind, type) and issubclass(kind, Enum):
            return self._dice.choice(list(kind))
        if hasattr(kind, "_fields"):
            return kind(*map(self.draw, get_type_hints(kind).values()))
        if not (isinstance(kind, type) and is_dataclass(kind)):
            raise RuleError(
                f"random runs cannot draw the {kind} in {self._kind.__name__}: use numbers,"
                " strings, bytes, enums, tuples, frozensets, Maps or frozen dataclasses",
                "reference/target/messages.py",
            )
        types = get_type_hints(kind)
        drawn = {
            field.name: self.draw(types[field.name])
            for field in fields(kind)
            if field.default is MISSING or self._dice.random() >= DEFAULT
        }
        return kind(**drawn)

    def _next_range(self) -> RangeId:
        self._range = self._workload.some_range(self._topic)
        return self._range

    def _cursor(self) -> Cursor:
        distance = self._dice.choice(DISTANCES_FROM_THE_END)
        return self._workload.cursor_by_an_end(self._range, distance)
