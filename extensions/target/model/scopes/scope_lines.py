"""Parses the lines of a scope into actions, and plays those that build its initial state.

A scope is written in a small language, with one action in a line, such as `p1 asks f1 to produce a`
or `b1 loses its disk`. The setup lines, in the scope's list `first`, may also say what happens to
their messages. For example, `p1 asks f1 to produce a; late: * -> b3` stores the record on a
majority, and leaves the messages to b3 in flight when the search begins.
"""

import json
import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import MISSING, fields
from itertools import pairwise, takewhile
from string import digits
from typing import NamedTuple, get_args

from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.support.errors import FailedRun
from malachi_model.checker.support.rule_errors import blaming_rules
from malachi_model.extensions.target.model.formats.codecs import BRIEF
from malachi_model.extensions.target.model.invariants.truth import request_name
from malachi_model.extensions.target.model.playing.player import Player, ViolationError
from malachi_model.extensions.target.model.playing.wording import action_text, step_text
from malachi_model.extensions.target.model.scopes.bounds import Bounds, LineError
from malachi_model.extensions.target.model.simulator.actions import (
    Action,
    Ask,
    DamageCopy,
    Deliver,
    Drop,
    Elapse,
    Fire,
    LoseDisk,
    Restart,
    SetClock,
    Stop,
)
from malachi_model.extensions.target.model.simulator.new_requests import (
    EXTENDED,
    is_new,
    new_fields,
)
from malachi_model.extensions.target.model.simulator.nodes import (
    NAME,
    Layout,
    OldTopic,
    Roles,
    first_nodes,
)
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.hashing import position_of
from malachi_model.reference.target.messages import (
    AddBroker,
    AddVnode,
    CheckHealth,
    Commit,
    Consume,
    Describe,
    GetCommitted,
    Message,
    Operation,
    Produce,
    RetireBroker,
    Roll,
)
from malachi_model.reference.target.values import Address, Disk, Policy, RequestId, Settings
from malachi_model.reference.vnodes import RING_BITS
from malachi_model.spec.commands import (
    BindTopicPolicy,
    CreateTopic,
    DeleteTopic,
    MergeRanges,
    SealTopic,
    SplitRange,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    START,
    Broker,
    ByteSize,
    Cursor,
    Group,
    Millis,
    Offset,
    PolicyName,
    RangeId,
    Record,
    SegmentId,
    TopicName,
    VnodeId,
)
from malachi_model.spec.vocabulary import Sequence as Seq

TOPIC, BITS = TopicName("t"), 2
"""The one topic of a scope. The key `b` lies in its lower half, and `a` in the upper."""
GROUP = Group("g")
RACK = "rack"
PAGE = 10
"""How many records a consumer asks for, unless its line says otherwise."""
KINDS = frozenset(kind.__name__ for kind in get_args(Message))
WORDS_OF_LINES = re.compile(
    r"""
    add | and | asks | at | bind | check | commit | consume | create | damaged | delete | describe
    | dies | finds | from | get | gets | in | into | late | loses | lost | merge | of | on | produce
    | records? | restarts | retire | roll | seal | split | suspects | then | ticks | times | to
    | twice | unbind | up | via | waits | with
    | t/r[0-9].* | [0-9]+:[0-9]+  # a range, a segment or a cursor
    | .*(->|[,*=]).* | .*:        # a part of a list, of a setting or of a pattern of messages
    """,
    re.VERBOSE | re.IGNORECASE,
)
"""What a line cannot use as a name of its own choice, because its author meant something else."""
COUNT = re.compile(
    r"[0-9]+[km]? | no | one | two | three | four | five | six | seven | eight | nine | ten"
    r" | eleven | twelve | [a-z]+teen | twenty | fifty | dozen | hundred | thousand"
    r" | another | few | many | several | some",
    re.VERBOSE | re.IGNORECASE,
)
WORDS_OF_PHRASES = re.compile(
    r"""
    batch(es)? | bytes? | entry | entries | events? | items? | keys? | messages? | msgs? | values?
    | after | again | an | as | before | but | by | each | every | for | forever | if | later | more
    | once | or | the | thrice | through | until | using | when | while | without
    | [a-z]{4,}ly | x[0-9]+ | [0-9]+x | [(\#].*  # an adverb, a multiplier or a comment
    """,
    re.VERBOSE | re.IGNORECASE,
)
"""What shows that several words after `produce` are a phrase, and not a list of keys."""


def layout_of(bounds: Bounds) -> Layout:
    """Return the nodes and the settings of a scope's cluster."""
    size = 1 << RING_BITS
    at_topic = position_of(TOPIC.encode(), size)
    # A token is a vnode's position on the hash ring. v1 sits opposite the topic, and v2 exactly at
    # the topic's position, so v2 takes the topic over if it joins.
    tokens = {"v1": (at_topic + size // 2) % size, "v2": at_topic}
    most_bytes, most_ms = bounds.retention_max_bytes, bounds.retention_max_age_ms
    retention = RetentionPolicy(
        max_age_ms=None if most_ms is None else Millis(most_ms),
        max_bytes=None if most_bytes is None else ByteSize(most_bytes),
    )
    disks = tuple(Disk(Broker(name), 0) for name in _names("b", bounds.brokers + bounds.newcomers))
    settings = Settings(
        first_disks=disks[: bounds.brokers],
        replicas=bounds.replicas,
        tokens=Map((VnodeId(name), tokens[name]) for name in _names("v", bounds.vnodes)),
        attributes=Map(
            (disk.broker, Map({RACK: rack}))
            for disk, rack in zip(disks, bounds.racks, strict=False)
        ),
        default_policy=Policy(RACK if bounds.racks else None, bounds.min_domains, retention),
        segment_max_bytes=bounds.segment_max_bytes,
        patience=bounds.patience,
        timeout=bounds.timeout,
        grace=bounds.grace,
        segment_max_age_ms=bounds.segment_max_age_ms,
        healing_window=bounds.healing_window,
        healing_patience=bounds.healing_patience,
    )
    frontends, coordinators = _names("f", bounds.frontends), _names("c", bounds.coordinators)
    topics = (OldTopic(TOPIC, BITS),)
    return Layout(settings, frontends, coordinators, topics, newcomers=disks[bounds.brokers :])


def _names(letter: str, count: int) -> tuple[str, ...]:
    return tuple(f"{letter}{number + 1}" for number in range(count))


class Pattern(NamedTuple):
    """Selects messages, as in `b3 -> b1`, `* -> b2: Replicate` or `c1 -> *`."""

    sender: str
    to: str
    kind: str

    def __str__(self) -> str:
        link = f"{self.sender} -> {self.to}"
        return link if self.kind == "*" else f"{link}: {self.kind}"

    @property
    def bound(self) -> str:
        """The name under which reports show this pattern, as a limit of the scope's search."""
        return f"lost {self}"

    def matches(self, sender: Address, to: Address, kind: str) -> bool:
        """Whether a message of this kind on this link is selected."""
        return self.sender in {"*", sender} and self.to in {"*", to} and self.kind in {"*", kind}


def any_matches(patterns: Iterable[Pattern], sender: Address, to: Address, kind: str) -> bool:
    """Whether one of the patterns selects a message."""
    return any(each.matches(sender, to, kind) for each in patterns)


class Reader:
    """Reads the lines of one scope in order, and numbers each client's requests."""

    def __init__(self, layout: Layout) -> None:
        self.layout = layout
        self.nodes = tuple(first_nodes(layout))
        self.numbers: dict[Address, int] = {}
        """The number of each client's latest request."""
        self.retries = 0
        """How many numbers to leave free after each request."""

    def action(self, line: str) -> Action:  # noqa: C901, PLR0911 - one case for each action
        """Return the action that a line describes. A request uses up its client's next number."""
        if ";" in line:
            raise LineError(
                line,
                "goes on after `;`, which only a line of `first` may do: write one action in a"
                " line, and put lost messages into the setting `lost`",
            )
        brokers = self.layout.brokers
        match line.split():
            case [client, "asks", frontend, "to", *words] if client not in self.nodes:
                self.require(line, frontend, self.layout.frontends)
                if not NAME.fullmatch(client):  # A saved counterexample could not be read.
                    wanted = "use up to 64 ASCII letters, digits, _ and -"
                    raise LineError(line, f"has a wrong name for its client: {wanted}")
                self.numbers[client] = self.numbers.get(client, 0) + 1
                request = RequestId(client, self.numbers[client])
                self.numbers[client] += self.retries
                return Ask(request, frontend, _extended_operation(line, words, request, brokers))
            case [ms, "ms", "pass"]:
                return Elapse(_milliseconds(line, ms))
            case [node, "has", "a", "clock", "that", "is", *error]:
                return SetClock(self.require(line, node, self.nodes), _skew_ms(line, error))
            case [node, "ticks"]:
                return Fire(self.require(line, node, self.nodes))
            case [node, "ticks", "and", "suspects", *suspects] if suspects:
                named = (Broker(self.require(line, each, brokers)) for each in suspects)
                return Fire(self.require(line, node, self.nodes), frozenset(named))
            case [node, "restarts"]:
                return Restart(self.require(line, node, self.nodes))
            case [broker, "loses", "its", "disk"]:
                return LoseDisk(Broker(self.require(line, broker, brokers)))
            case [broker, "dies"]:
                return Stop(self.require(line, broker, brokers), is_final=True)
            case [broker, "finds", segment, "damaged"]:
                broker = self.require(line, broker, brokers)
                return DamageCopy(Broker(broker), segment_id(line, segment))
            case _:
                raise LineError(
                    line,
                    "is no action: write `p1 asks f1 to ...`, `c1 ticks`, `c1 ticks and suspects"
                    " b1`, `f1 restarts`, `b1 loses its disk`, `b1 dies`, `b1 finds t/r0/s0"
                    " damaged`, `100 ms pass` or `c1 has a clock that is 100 ms behind`",
                )

    def pattern(self, text: str) -> Pattern:
        """Return the pattern that a text describes."""
        found = re.fullmatch(r"(\S+) -> ([^\s:]+)(?:: (\w+))?", text.strip())
        if found is None:
            raise LineError(text, "selects no messages: write `b1 -> b2` or `* -> b2: Replicate`")
        sender, to, kind = found.groups()
        for name in (sender, to):
            self.require(text, name, ("*", *self.nodes))
        return Pattern(sender, to, self.require(text, kind, sorted(KINDS)) if kind else "*")

    @staticmethod
    def require(line: str, name: str, known: Sequence[str]) -> str:
        """Return a name of a line. Raises LineError unless it is one of `known`."""
        if name not in known:
            raise LineError(line, f"names {name}, where one of {', '.join(known)} belongs")
        return name


def _extended_operation(
    line: str, words: list[str], request: RequestId, brokers: Sequence[Broker]
) -> Operation:
    """Parse an operation that may be new or have new fields, as in `Rewind group=g cursor=0:1`."""
    # `EXTENDED` has the operations that an edit of the protocol has added, or given new fields.
    if not EXTENDED:
        return _operation(line, words, request, brokers)
    plain = list(takewhile(lambda word: "=" not in word, words))
    kind = next((kind for kind in EXTENDED if is_new(kind) and plain == [kind.__name__]), None)
    values = {}
    if kind is None:
        known = _operation(line, plain, request, brokers)
        kind = type(known)
        values = {field.name: getattr(known, field.name) for field in fields(known)}
    types = new_fields(kind)
    for word in words[len(plain) :]:
        name, _, text = word.partition("=")
        if name not in types:
            has = ", ".join(types) or "none"
            raise LineError(line, f"has {word}, but the new fields of {kind.__name__} are: {has}")
        values[name] = _argument(line, name, types[name], text)
    for field in fields(kind):
        if field.name not in values and field.default is field.default_factory is MISSING:
            raise LineError(line, f"lacks a field of {kind.__name__}: add {field.name}=VALUE")
    operation: Operation = kind(**values)
    return operation


def _argument(line: str, name: str, kind: object, text: str) -> object:
    """Parse the value of a new field: a range, a segment, a cursor, a word, or any as JSON."""
    for known, parse in ((RangeId, range_id), (SegmentId, segment_id), (Cursor, _cursor)):
        if known in (kind, *get_args(kind)) and re.match("t/|[0-9]", text):
            return parse(line, text)
    try:
        term = json.loads(text)
    except ValueError:
        term = text
    try:
        return BRIEF.of(kind).decode(term, name)
    except MalformedError as error:
        raise LineError(line, f"has a wrong value: {error}") from None


def _operation(  # noqa: C901, PLR0911, PLR0912 - one case for each operation
    line: str, words: list[str], request: RequestId, brokers: Sequence[Broker]
) -> Operation:
    """Parse the `words` after `asks f1 to` in a line. Raises LineError if they are no operation."""
    match words:
        case ["produce", *keys] if keys:
            _refuse_phrase(line, keys)
            value = request_name(request).encode()  # A record shows which request has sent it.
            names = (_own_name(line, key, "a key") for key in keys)
            return Produce(TOPIC, tuple(Record(name.encode(), value) for name in names))
        case ["consume", *rest, "up", "to", most] if "up" not in rest:
            consume = _operation(line, ["consume", *rest], request, brokers)
            assert isinstance(consume, Consume)
            return Consume(consume.range_id, consume.cursor, *_numbers(line, most, example="0"))
        case ["consume", name]:
            return Consume(range_id(line, name), START, PAGE)
        case ["consume", name, "from", cursor]:
            return Consume(range_id(line, name), _cursor(line, cursor), PAGE)
        case ["commit", cursor, "in", name]:
            return Commit(GROUP, range_id(line, name), _cursor(line, cursor))
        case ["get", "the", "position", "in", name]:
            return GetCommitted(GROUP, range_id(line, name))
        case ["roll", name]:
            return Roll(range_id(line, name))
        case ["split", name]:
            return SplitRange(range_id(line, name))
        case ["merge", one, "and", other]:
            return MergeRanges(range_id(line, one), range_id(line, other))
        case ["create", "t"]:
            return CreateTopic(TOPIC, BITS)
        case ["seal", "t"]:
            return SealTopic(TOPIC)
        case ["delete", "t"]:
            return DeleteTopic(TOPIC)
        case ["bind", "t", "to", policy]:
            return BindTopicPolicy(TOPIC, PolicyName(_own_name(line, policy, "a policy")))
        case ["unbind", "t"]:
            return BindTopicPolicy(TOPIC, None)
        case ["describe", "t"]:
            return Describe(TOPIC)
        case ["add", name] if re.fullmatch("b[0-9]+", name):
            if name not in brokers:
                raise LineError(line, f"adds {name}, whose store does not run: raise `newcomers`")
            return AddBroker(Disk(Broker(name), 0))
        case ["add", vnode]:
            return AddVnode(VnodeId(vnode))
        case ["retire", name]:
            return RetireBroker(Broker(Reader.require(line, name, brokers)))
        case ["check", "the", "health"]:
            return CheckHealth()
        case _:
            raise LineError(
                line,
                "has no operation: write `produce KEY...`, `consume t/r0 [from 0:1] [up to 2]`,"
                " `commit 0:1 in t/r0`, `get the position in t/r0`, `roll t/r0`, `split t/r0`,"
                " `merge t/r1 and t/r2`, `create t`, `seal t`, `delete t`, `describe t`, `bind t"
                " to POLICY`, `unbind t`, `add v2`, `add b4`, `retire b1` or `check the health`",
            )


def _skew_ms(line: str, words: list[str]) -> int:
    """Return by how much a clock is ahead, from the `words` after `has a clock that is`."""
    match words:
        case ["right"]:
            return 0
        case [ms, "ms", "ahead" | "behind" as direction]:
            return _milliseconds(line, ms) * (1 if direction == "ahead" else -1)
        case _:
            raise LineError(
                line, "sets no clock: end it with `100 ms ahead`, `100 ms behind` or `right`"
            )


def _milliseconds(line: str, word: str) -> int:
    """Return the duration in a word. It may be written as reports write it, as in `1,000`."""
    if not re.fullmatch("[0-9]{1,20}|[0-9]{1,3}(,[0-9]{3}){1,5}", word):
        wanted = "a whole number of milliseconds belongs, with no sign and at most 20 digits"
        raise LineError(line, f"has {word}, where {wanted}")
    return int(word.replace(",", ""))


def _refuse_phrase(line: str, keys: Sequence[str]) -> None:
    """Raise LineError if a batch's keys read as a phrase, such as `100 orders` or `a again`."""
    for first, second in pairwise(keys):
        is_counted = COUNT.fullmatch(first) and second[0].isalpha() and not COUNT.fullmatch(second)
        # Keys such as `x1 x2` or `key key` are a series of names.
        is_series = first.rstrip(digits) == second.rstrip(digits)
        if is_counted or (not is_series and any(map(WORDS_OF_PHRASES.fullmatch, (first, second)))):
            raise LineError(
                line,
                f"has `{first} {second}`, where keys belong: list one key for each record, as in"
                " `produce a a b`",
            )


def _own_name(line: str, word: str, what: str) -> str:
    """Return the name that a line gives to a key or a policy, which an error calls `what`.

    Raises LineError if it is a keyword. For example, `produce a twice` must not be read as a batch
    with the keys `a` and `twice`.
    """
    if WORDS_OF_LINES.fullmatch(word):
        raise LineError(
            line, f"has `{word}`, where the name of {what} belongs: write one such as `a` or `b`"
        )
    return word


def range_id(line: str, name: str) -> RangeId:
    """Return the range that a word of a line names."""
    (number,) = _numbers(line, name, "t/r0")
    return RangeId(TOPIC, Seq(number))


def segment_id(line: str, name: str) -> SegmentId:
    """Return the segment that a word of a line names."""
    of_range, of_segment = _numbers(line, name, "t/r0/s0")
    return SegmentId(RangeId(TOPIC, Seq(of_range)), Seq(of_segment))


def _cursor(line: str, word: str) -> Cursor:
    source, offset = _numbers(line, word, "0:0")
    return Cursor(source, Offset(offset))


def _numbers(line: str, word: str, example: str) -> list[int]:
    """Return the numbers in a word, which must be like `example` with any number for each 0."""
    found = re.fullmatch(example.replace("0", "([0-9]{1,20})"), word)
    if found is None:
        raise LineError(line, f"has {word}, where a word such as {example} belongs")
    return [int(each) for each in found.groups()]


# The first only describes an error, which is never cached. What the other reads is in the model.
_CACHE_IGNORES = ("blaming_rules", "BRIEF")

MOST_FIRST_STEPS = 10_000
"""After so many steps of the setup, the nodes are taken to be in an endless exchange."""


def play_first(lines: Sequence[str], reader: Reader, roles: Roles) -> Player:
    """Play the lines that build a scope's initial state, up to their first violation.

    A line may end in `; late: PATTERN, ...` and `; lost: PATTERN, ...`. The late messages are still
    in flight when the search begins. All others arrive in order, before the next line.
    """
    parsed = [first_line(line, reader) for line in lines]
    player = Player(reader.layout, roles)
    # A violation only ends the run, and stays in `player.violations`. An error of a role is raised,
    # together with the steps that led to it.
    with suppress(ViolationError), blaming_rules(lambda: _run_so_far(player)):
        for line, (action, late, lost) in zip(lines, parsed, strict=True):
            if not player.network.is_possible(action):
                raise LineError(line, "cannot happen at that point")
            # The invariants take 0 for the earliest time, and would be too lenient below it.
            if isinstance(action, SetClock) and player.network.now + action.skew_ms < 0:
                earlier = f"`{-action.skew_ms} ms pass`"
                raise LineError(line, f"sets a clock below 0: put {earlier} before it")
            waiting = list(player.do(action).sent)
            while waiting and len(player.played) < MOST_FIRST_STEPS:
                message_id, _ = waiting.pop(0)
                sender, to, kind, _ = message_id
                if any_matches(lost, sender, to, kind):
                    player.do(Drop(message_id))
                elif not any_matches(late, sender, to, kind):
                    waiting += player.do(Deliver(message_id)).sent
            if waiting:
                raise RuntimeError(f"after {line!r}, the nodes never stop sending messages")
    return player


def _run_so_far(player: Player) -> FailedRun:
    """Return the steps up to the one in which a role has misbehaved."""
    steps = [step_text(each) for each in player.played]
    if player.current is not None:  # The action that has raised is not among the played ones.
        steps.append(action_text(player.current))
    return FailedRun("the lines that the scope begins with", tuple(steps))


def first_line(line: str, reader: Reader) -> tuple[Action, list[Pattern], list[Pattern]]:
    """Return the action of a line of `first`, and the patterns of its late and lost messages."""
    action, *phrases = line.split(";")
    patterns: dict[str, list[Pattern]] = {"late": [], "lost": []}
    for phrase in phrases:
        fate, _, texts = phrase.strip().partition(": ")
        reader.require(line, fate, list(patterns))
        patterns[fate] += [reader.pattern(text) for text in texts.split(",")]
    return reader.action(action), patterns["late"], patterns["lost"]
