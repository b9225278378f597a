"""What a step shows to the invariants, by the parameters that they have.

A step is shown once for each range, copy or position that it may have changed, whichever of them
an invariant speaks of.
"""

import re
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping, Sequence
from functools import cache, cached_property, partial
from typing import Any, NamedTuple, get_args

from malachi_model.checker.protocol.rules import NOW, WINDOW
from malachi_model.checker.search.model import Parts, Step
from malachi_model.checker.world.behaviours.orders import Members, Open, Racks
from malachi_model.checker.world.behaviours.parts import (
    Answered,
    Consumer,
    Copies,
    FailingOver,
    Fence,
    Held,
    Reshaping,
    Sent,
    position_of,
    segment_of,
)
from malachi_model.checker.world.behaviours.rules import ControlPlane
from malachi_model.checker.world.behaviours.stepping import owner_of
from malachi_model.checker.world.projection import (
    Remembering,
    asked_in,
    asking_in,
    blocks_of,
    catalog_of,
    closing_in,
    copies_in,
    heard_in,
    is_topic_listed,
    known_by,
    listing_in,
    listing_of,
    passage_of,
    queue_at,
    seen_by,
    shown,
    stored_in,
    viewed_in,
    wish_of,
)
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec.answers import Answer
from malachi_model.spec.commands import Command, RegisterSegment
from malachi_model.spec.ideal import Queue
from malachi_model.spec.maps import Map
from malachi_model.spec.premises import Event
from malachi_model.spec.replies import Appended, Ok, Refusal, Sealed
from malachi_model.spec.truth import (
    Acknowledged,
    Asked,
    Blocks,
    Catalog,
    Copy,
    Known,
    Listing,
    Passage,
    Replicas,
    Seen,
    Stored,
    Viewed,
    Wish,
)
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Page, Position, RangeId, SegmentId, State

FRONTEND = re.compile(r"f\d+")
MESSAGE = re.compile(r"f\d+[./].+|coordinator|c\d+")
"""What is under way: a batch, a call, a fence, a read, a page, a pass of the coordinator."""
STORE = re.compile(r"s\d+|logs|b\d+\.s\d+")
PLACE = re.compile(r"\bs(\d+)\b")


@Remembering
def cast_of(step: Step) -> tuple[str, str, tuple[str, ...]]:
    """The parts that are the frontend, the message and the stores of a step."""
    front, message = (next(filter(each.fullmatch, step.reads), "") for each in (FRONTEND, MESSAGE))
    return front, message, tuple(filter(STORE.fullmatch, step.reads))


class Moment:
    """The parts of a step before it, or after it."""

    def __init__(self, step: Step, parts: Parts) -> None:
        self.parts: Mapping[str, Any] = parts
        front, message, self.stores = cast_of(step)
        self.front: Any = parts[front] if front else None
        self.message: Any = parts[message] if message else None
        self.control: Any = parts["control"] if "control" in parts else None  # noqa: SIM401 - the audit takes `get` for a read
        held = self.message.fence if isinstance(self.message, Reshaping) else self.message
        self.fence = held if isinstance(held, Fence) else None

    @property
    def plane(self) -> View:
        """What the control plane lists; where the step does not ask it, what the frontend does."""
        held: View | None = self.control
        return self.front.view if held is None else held

    @cached_property
    def copies(self) -> Mapping[Hashable, Copy]:
        """Every copy that the step reads; a segment's own name stands for its primary."""
        found: dict[Any, Copy] = {}
        for name in self.stores:
            match self.parts[name]:
                case Log() as log:
                    found[name] = shown(log)
                case Copies() as copies:
                    found[name], found[name, "others"] = stored_in(copies)
                case Map() as logs:
                    found |= copies_in(logs)
                case _:
                    pass
        return found

    def copy_of(self, segment_id: SegmentId) -> Copy | None:
        """The copy of a segment that a step asks."""
        if segment_id in self.copies:
            return self.copies[segment_id]
        name = next((each for each in self.stores if each.endswith(f"s{segment_id.seq}")), "")
        return self.copies.get(name)


Selection = Callable[["Shown"], "Sequence[Case]"]
"""Answers those cases of an outcome that some laws judge."""


class Shown(dict[Selection, "Sequence[Case]"]):
    """One outcome of a step, and its cases by selection."""

    def __init__(self, step: Step, before: Parts, after: Parts) -> None:
        self.step = step
        self.before, self.after = Moment(step, before), Moment(step, after)

    @property
    def owner(self) -> Any:  # noqa: ANN401 - any behaviour
        """What has the rules, the bounds and the order of a call."""
        return owner_of(self.step.rule)

    def __missing__(self, select: Selection) -> "Sequence[Case]":
        cases = self[select] = select(self)
        return cases

    @property
    def answered_fence(self) -> Fence:
        """The fence whose answer is on its way back, or has come."""
        fences = (self.before.fence, self.after.fence)
        return next(each for each in fences if each is not None and each.closed is not None)

    @property
    def segment_id(self) -> SegmentId:
        """The segment that the step is about; the last one where it names none."""
        fence = self.before.fence or self.after.fence
        if fence is not None:
            return fence.roll.segment_id
        place = PLACE.search(self.step.name)
        return listing_of(self.before.plane)[-1][0] if place is None else segment_of(int(place[1]))

    @cached_property
    def asked(self) -> Asked:
        """A call, and those of its commands that brought another view than the one held.

        Each is told to the control plane of before once more, with the view that is held by then.
        """
        asked = asked_in(self.after.message)
        is_undone = isinstance(self.owner.order, Open) and isinstance(asked.reply, Refusal)
        if not self.step.name.endswith("called") or is_undone:
            return asked
        plane = ControlPlane(self.owner.rules, self.before.plane)
        held, news = self.before.front.view, list[Command]()
        for command, _ in asked.heard:
            came, _ = plane.tell(held, command)
            news += [command] if came != held else []
            held = came
        return replace(asked, news=tuple(news))

    @cached_property
    def answers(self) -> tuple[Answer, ...]:
        """What clients were answered."""
        found: tuple[Answer, ...] = self.owner.answers(
            self.step, self.before.parts, self.after.parts
        )
        return found

    @cached_property
    def passage(self) -> Passage | None:
        """The page that a consumer was given."""
        old, parts = self.before, self.before.parts
        asked = self.after.message.asked
        return passage_of(old.front, old.message, asked, old.plane, parts["logs"], parts["past"])

    @property
    def reads(self) -> tuple[tuple[Viewed, ...], tuple[Viewed, ...]]:
        """The reads under way, before and after."""
        return (
            tuple(map(viewed_in, self.before.message.begun)),
            tuple(map(viewed_in, self.after.message.begun)),
        )

    @property
    def read(self) -> Viewed:
        """The read that was installed: the last of those that are no longer under way."""
        begun, left = self.reads
        return begun[len(begun) - len(left) - 1]


class Case(dict[Callable[[Shown, Any], object], object]):
    """The values of the parameters of laws for one subject, by the functions of `VALUES`."""

    __slots__ = ("outcome", "subject")

    def __init__(self, shown: Shown, subject: Any) -> None:  # noqa: ANN401 - see `SUBJECTS`
        self.outcome, self.subject = shown, subject

    def __missing__(self, find: Callable[[Shown, Any], object]) -> object:
        value = self[find] = find(self.outcome, self.subject)
        return value


def ranges_in(outcome: Shown) -> Iterable[RangeId]:
    """The ranges that a step may have changed: that of its message, or else all of them."""
    old, new = outcome.before, outcome.after
    for held in (new.fence or new.message, old.fence or old.message):
        if isinstance(held, Fence):
            return (held.roll.range_id,)
        if isinstance(held, Sent | Answered):
            return (held.dispatch.range_id,)
        if isinstance(held, Consumer):
            return (held.range_id,)
        if held is new.message and isinstance(held, Reshaping) and held.ready:
            return (held.ready[-1],)
    return dict((*blocks_of(old.plane), *blocks_of(new.plane)))


def positions_in(outcome: Shown) -> Iterable[Position]:
    """Every position of the keyspace."""
    return map(Position, range(blocks_of(outcome.after.plane)[0][1].keyspace_size))


def placed_in(outcome: Shown) -> Iterable[tuple[Broker, ...]]:
    """The replica sets that a call has registered."""
    return (
        command.replica_set
        for command, reply in outcome.asked.heard
        if isinstance(command, RegisterSegment) and isinstance(reply, Ok)
    )


def acknowledged_in(outcome: Shown) -> Iterable[Acknowledged]:
    """The records that a step has acknowledged, where past ones are kept apart."""
    old, new = outcome.before.parts["past"], outcome.after.parts["past"]
    return (
        Acknowledged(segment_id, each.offset, each.offset, (each,))
        for segment_id, records in new.items()
        for each in records[len(old.get(segment_id, ())) :]
    )


def answers_in(kind: type, outcome: Shown) -> Iterable[object]:
    """The answers of one kind that clients got."""
    return (each for each in outcome.answers if isinstance(each, kind))


ANSWERS: Mapping[str, type] = {kind.__name__.lower(): kind for kind in get_args(Answer)}
"""The parameters of the invariants of harm."""

SUBJECTS: Mapping[str, Callable[[Shown], Iterable[object]]] = {
    **{name: partial(answers_in, kind) for name, kind in ANSWERS.items()},
    "": lambda _: (None,),
    "range": ranges_in,
    "listing": lambda outcome: (each for each, _ in blocks_of(outcome.after.plane)),
    "copy": lambda outcome: (
        each for each in outcome.before.copies if each in outcome.after.copies
    ),
    "queue": positions_in,
    "replica_set": placed_in,
    "batch": acknowledged_in,
    "position": acknowledged_in,
}
"""What there may be several of in one outcome."""


def is_retired(outcome: Shown, range_id: RangeId) -> bool:
    """Whether a range has children, or is gone."""
    block = dict(blocks_of(outcome.before.plane)).get(range_id)
    return block is None or block.state is State.SEALED


def stored(outcome: Shown, subject: Any) -> Stored | None:  # noqa: ANN401 - a range, or a batch
    """The copies of a batch's segment, or of the last one that a frontend lists for a range."""
    listing = listing_in(outcome.after.front.view, range_in(subject))
    segment_id = getattr(subject, "segment_id", None) or (listing[-1][0] if listing else None)
    copy = None if segment_id is None else outcome.after.copy_of(segment_id)
    return None if copy is None else Stored(copy, copy)


def all_of(moment: Moment, range_id: RangeId) -> tuple[Blocks, Listing, Seen]:
    """What the control plane lists, and what a frontend remembers."""
    plane = moment.plane
    return blocks_of(plane), listing_of(plane), seen_by(moment.front, range_id)


def range_in(subject: Any) -> RangeId:  # noqa: ANN401 - a range, or a batch
    """The range that a law speaks of."""
    found: RangeId = getattr(getattr(subject, "segment_id", None), "range_id", subject)
    return found


def listed(outcome: Shown, subject: object) -> Listing:
    """What the control plane lists; a page is answered from what its frontend lists."""
    if isinstance(outcome.after.message, Consumer):
        return listing_of(outcome.after.front.view)
    return listing_in(outcome.after.plane, range_in(subject))


def wished(outcome: Shown, _: object) -> Wish:
    """How a frontend is to place a segment of a topic, or what it has heard of brokers."""
    order = outcome.owner.order
    if isinstance(order, Open):
        return wish_of(outcome.owner.world.policies, outcome.before.front, order.topic)
    return wish_of(Map(), outcome.after.front, None)


VALUES: Mapping[Hashable, Callable[[Shown, Any], object]] = {
    ("before", Seen): lambda it, subject: seen_by(it.before.front, subject),
    ("after", Seen): lambda it, subject: seen_by(it.after.front, subject),
    ("before", Known): lambda it, _: known_by(it.before.front),
    ("after", Known): lambda it, _: known_by(it.after.front),
    ("before", Listing): lambda it, subject: listing_in(it.before.plane, subject),
    ("after", Listing): lambda it, subject: listing_in(it.after.plane, subject),
    ("before", Blocks): lambda it, _: (
        blocks_of(it.before.plane) if is_topic_listed(it.after.plane) else ()
    ),
    ("after", Blocks): lambda it, _: blocks_of(it.after.plane),
    ("before", Catalog): lambda it, _: catalog_of(it.before.plane),
    ("after", Catalog): lambda it, _: catalog_of(it.after.plane),
    ("before", Catalog | None): lambda it, _: it.before.control,
    ("after", Catalog | None): lambda it, _: it.after.control,
    ("before", tuple[Blocks, Listing, Seen]): lambda it, subject: all_of(it.before, subject),
    ("after", tuple[Blocks, Listing, Seen]): lambda it, subject: all_of(it.after, subject),
    ("before", Copy): lambda it, subject: it.before.copies[subject],
    ("after", Copy): lambda it, subject: (
        it.after.copies.get(subject) or it.after.copy_of(it.segment_id)
    ),
    ("before", Copy | None): lambda it, _: it.before.copy_of(it.segment_id),
    ("before", Replicas): lambda it, _: it.before.copies,
    ("after", Replicas): lambda it, _: it.after.copies,
    ("before", Queue): lambda it, at: queue_at(it.before.plane, it.before.parts["logs"], at),
    ("after", Queue): lambda it, at: queue_at(it.after.plane, it.after.parts["logs"], at),
    ("before", tuple[Viewed, ...]): lambda it, _: it.reads[0],
    ("after", tuple[Viewed, ...]): lambda it, _: it.reads[1],
    ("read", Listing): lambda it, subject: listing_in(it.before.message.view, subject),
    ("read", Viewed): lambda it, _: it.read,
    ("recorded", Listing): lambda it, subject: listing_in(it.before.plane, subject),
    ("recorded", Listing | None): lambda it, subject: (
        listing_in(it.after.plane, subject) if "control" in it.after.parts else None
    ),
    **dict.fromkeys(ANSWERS, lambda _, subject: subject),
    "listing": listed,
    "plane": lambda it, _: catalog_of(it.after.plane),
    "block": lambda it, subject: dict(blocks_of(it.before.plane)).get(range_in(subject)),
    "batch": lambda _, subject: subject,
    "position": lambda _, subject: position_of(subject.records[0].key, 0),
    "standing": lambda it, subject: queue_at(
        it.after.plane, it.after.parts["logs"], position_of(subject.records[0].key, 0)
    ),
    "seen": lambda it, subject: seen_by(it.after.front, subject),
    "known": lambda it, _: known_by(it.after.front),
    "stored": stored,
    "heard": lambda it, _: heard_in(
        it.before.message if isinstance(it.before.message, Answered) else it.after.message
    ),
    "is_again": lambda it, _: it.before.message.is_again,
    "is_held": lambda it, _: isinstance(it.after.message, Held),
    "acknowledged": lambda it, _: (
        it.after.message if isinstance(it.after.message, Acknowledged) else None
    ),
    "count": lambda it, _: it.after.message.dispatch.count,
    "closing": lambda it, _: closing_in(it.answered_fence),
    "roll": lambda it, _: None if it.after.fence is None else it.after.fence.roll,
    "segment_id": lambda it, _: it.segment_id,
    "broker": lambda it, _: Broker(it.step.name.partition(".")[0]),
    "now": lambda *_: NOW,
    "window": lambda *_: WINDOW,
    "retry_after": lambda *_: WINDOW,
    "asking": lambda it, _: asking_in(
        it.before.message if isinstance(it.before.message, FailingOver) else it.after.message
    ),
    "end": lambda it, _: it.before.message.end,
    "asked": lambda it, _: it.asked,
    "reply": lambda it, _: it.after.message.reply,
    "commands": lambda it, _: it.owner.order.commands,
    "topic": lambda it, _: it.owner.order.topic,
    "wish": wished,
    "own wish": lambda it, _: wish_of(Map(), it.after.front, None),
    "replica_set": lambda _, subject: subject,
    "brokers": lambda it, _: (
        it.owner.order.brokers if isinstance(it.owner.order, Members) else None
    ),
    "attributes": lambda it, _: (
        it.owner.order.attributes if isinstance(it.owner.order, Racks) else None
    ),
    "counted": lambda it, _: it.owner.rules.domain_violations(it.after.front),
    "owed": lambda it, _: len(it.after.front.rolling),
    "passage": lambda it, _: it.passage,
    "reads": lambda it, _: it.after.message.asked.reads,
    "is_failed": lambda it, _: it.after.message.asked.is_failed,
    "answer": lambda it, _: it.after.message.asked.answer,
    "promised": lambda it, subject: None if is_retired(it, subject) else it.after.message.promised,
    "resumed": lambda it, _: it.after.message.cursor,
}
"""How the value of each parameter is found: by its name, and by its type where one name has several
meanings."""

FRONT = frozenset({"frontend"})
CONTROL = frozenset({"control"})
STORES = frozenset({"stores"})
PARTS: Mapping[Hashable, frozenset[str]] = {
    **dict.fromkeys((("before", Seen), ("after", Seen), "seen"), FRONT),
    **dict.fromkeys((("before", Known), ("after", Known), "known", "owed"), FRONT),
    **dict.fromkeys((("before", Listing), ("after", Listing), "listing"), CONTROL),
    **dict.fromkeys((("before", Blocks), ("after", Blocks), "block"), CONTROL),
    **dict.fromkeys((("before", Catalog), ("after", Catalog), "plane"), CONTROL),
    **dict.fromkeys((("before", Copy), ("after", Copy), ("before", Replicas), "stored"), STORES),
    ("before", tuple[Blocks, Listing, Seen]): FRONT | CONTROL,
    ("recorded", Listing): CONTROL,
    ("before", Queue): CONTROL | {"logs"},
    ("before", tuple[Viewed, ...]): frozenset({"reads"}),
    ("read", Viewed): frozenset({"reads"}),
    ("read", Listing): frozenset({"read"}),
    "own wish": frozenset({"calls"}),
    **dict.fromkeys(("batch", "position"), frozenset({"past"})),
}
"""Which kinds of parts a step has to read for the value of a parameter."""
RANGES = {
    *(("before", Seen), ("after", Seen), "seen", ("before", tuple[Blocks, Listing, Seen])),
    *("listing", "block", "promised"),
}
"""The parameters whose values are those of one range."""
REMOVING = frozenset({"cut", "copy", "scrub", "remove copy", "lose disk", "expire", "remake"})
"""What takes records away on purpose, so that no law of copies or of queues judges it."""


def subject_of(keys: Collection[Hashable]) -> str:
    """What a law speaks of, of which an outcome may change several."""
    if ("before", Copy) in keys:
        return "copy"
    if ("before", Queue) in keys:
        return "queue"
    for kind in ("replica_set", "batch", "position", *ANSWERS):
        if kind in keys:
            return kind
    if RANGES.intersection(keys):
        return "range"
    return "listing" if ("after", Listing) in keys else ""


class Deed(NamedTuple):
    """What a step does, and the kinds of parts that it reads and writes."""

    name: str
    """Its rule, but for a call, and for what does several things at once."""
    reads: frozenset[str]
    writes: frozenset[str]


@cache
def kinds_of(part: str) -> frozenset[str]:
    """The kinds of a part, by its name."""
    kinds = {"frontend": FRONTEND, "stores": STORE}
    found = {kind for kind, name in kinds.items() if name.fullmatch(part)}
    return frozenset({*found, part.rpartition(".")[2]})


def deed_of(step: Step) -> Deed:
    """What a step does."""
    reads, writes = (
        frozenset[str]().union(*map(kinds_of, parts)) for parts in (step.reads, step.writes)
    )
    order, name = getattr(owner_of(step.rule), "order", None), step.rule_name
    if order is not None or "reads" in reads:
        reads |= {"calls"}
    if order is not None:
        name = f"{type(order).__name__} {name.partition(' ')[2]}".strip()
    elif "left" in reads:
        name = f"{name} at once"
    elif name == "install" and "stores" in reads:
        name = "install and recover"
    elif name == "record" and "work" in reads:
        name = "record for a reshape"
    return Deed(name, reads, writes)


CALLS = frozenset({"Create", "Commit", "Bind", "Delete", "Heal", "Open"})
UNHEARD = frozenset(f"{call} {end}" for call in CALLS for end in ("unheard", "late"))


COMMANDS = frozenset(
    {
        *("open", "open unheard", "send", "record", "record for a reshape", "record unheard"),
        *("reshape", "reshape unheard", *CALLS - {"Heal"}),
    }
)


def is_planned(it: Shown) -> bool:
    """Whether a batch is on its way, and was not before."""
    return isinstance(it.after.message, Sent)


def is_refused(it: Shown) -> bool:
    """Whether a batch met a closed segment."""
    return isinstance(it.before.message, Answered) and isinstance(it.before.message.reply, Sealed)


def has_failed(it: Shown) -> bool:
    """Whether a client is told no more than that its batch failed."""
    is_told = isinstance(it.before.message, Answered) and it.step.rule_name == "hear"
    return not is_told or not isinstance(it.before.message.reply, Appended | Sealed)


def always(_: Shown) -> bool:
    """Whatever came of the step."""
    return True


HAPPENINGS: Mapping[Event, tuple[Collection[str], Callable[[Shown], bool]]] = {
    "a plan": ({"plan", "open", "send"}, is_planned),
    "a failed plan": ({"open", "open unheard", "send"}, lambda it: not is_planned(it)),
    "a stored batch": ({"append", "append short"}, always),
    "an answer": ({"hear"}, always),
    "a refused batch": ({"hear"}, is_refused),
    "a failed batch": ({"hear", "lose"}, has_failed),
    "a request to roll": ({"sweep"}, always),
    "a sent fence": ({"fence"}, always),
    "a failed fence": ({"fail fence"}, always),
    "a passed window": ({"wait", "delay"}, always),
    "a closed log": ({"close"}, always),
    "a recorded seal": ({"record", "record for a reshape"}, always),
    "an answered fence": ({"record", "settle"}, always),
    "an unanswered seal": ({"record unheard"}, always),
    "a settled fence": ({"settle"}, always),
    "a refresh": ({"install", "install and recover", "refresh"}, always),
    "a refresh alone": ({"install"}, always),
    "a recovery": ({"recover", "recover at once"}, always),
    "a mute recovery": ({"recover mute"}, always),
    "a restart": ({"restart", "restart at once"}, always),
    "a search for a head": ({"look"}, always),
    "a reshape": ({"reshape", "reshape unheard"}, always),
    "a refused reshape": ({"reshape"}, lambda it: not it.after.message.is_done),
    "a command": (COMMANDS, always),
    "a call": (CALLS, always),
    "an unanswered call": (UNHEARD, always),
    "a call to produce": ({"Open"}, always),
    "a commit": ({"Commit"}, always),
    "a heal": ({"Heal", "Heal unheard"}, always),
    "news of brokers": ({"Members", "Racks"}, always),
    "a search for old segments": ({"Sweep"}, always),
    "a late command": ({"land"}, always),
    "an acknowledged record": ({"produce at once"}, always),
    "a begun failover": ({"find dead", "suspect", "report"}, always),
    "a failover": ({"decide", "decide unheard"}, always),
    "an answered failover": ({"decide"}, always),
    "a probe": ({"probe"}, always),
    "an adopted fence": ({"adopt", "adopt unheard"}, always),
    "a cut copy": ({"cut"}, always),
    "a moved replica": ({"replace"}, always),
    "a removed copy": ({"remove copy", "scrub"}, always),
    "a request for a page": ({"page"}, always),
    "a page": ({"page"}, lambda it: isinstance(it.after.message.asked.answer, Page)),
    "a resumed consumer": ({"resume"}, always),
    "an answer to a client": ({"act", "act with a fault"}, lambda it: bool(it.answers)),
}
"""By event the steps that may do it, and when they have."""


def condition_for(
    event: Event, deed: Deed, needed: frozenset[str]
) -> Callable[[Shown], bool] | None:
    """When a step has done something; none where it never does, or shows too little."""
    if not needed <= deed.reads:
        return None
    if event == "any change":
        is_kept = deed.name.partition(" at ")[0] not in REMOVING or not needed & {"stores", "logs"}
        return always if needed & deed.writes and is_kept else None
    deeds, condition = HAPPENINGS[event]
    return condition if deed.name in deeds else None


@cache
def selection_of(conditions: tuple[Callable[[Shown], bool], ...], kind: str) -> Selection:
    """A case for each subject of a kind, if an outcome meets one of the conditions."""
    if conditions == (always,):
        subjects = SUBJECTS[kind]
        return lambda outcome: [Case(outcome, each) for each in subjects(outcome)]
    every = selection_of((always,), kind)

    def select(outcome: Shown) -> Sequence[Case]:
        for condition in conditions:
            if condition(outcome):
                return outcome[every]
        return ()

    return select


class _Last(Remembering[[Step, Parts, Parts], Shown]):
    """The outcome that was judged last: all laws judge it one after the other."""

    _last: tuple[Step, Parts, Parts, Shown] | None = None

    def of(self, step: Step, before: Parts, after: Parts) -> Shown:
        """The outcome with these parts."""
        last = self._last
        if last is None or last[2] is not after or last[1] is not before or last[0] is not step:
            if last is not None:
                last[3].clear()  # its cases point back to it, and no collector runs during a search
            last = self._last = step, before, after, self.__wrapped__(step, before, after)
        return last[3]


outcome_of = _Last(Shown).of
