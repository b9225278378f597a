"""The goals of a scope: conditions on one state, which show that the search reaches its race.

A search that finds no violation says little if the race that it was written for never happens. So a
scope names states that have to be reachable. For example, a goal with the lines `t/r0/s0 is sealed`
and `p1.1 waits` demands a state in which the segment is sealed while the request p1.1 has no reply
yet. This module parses such lines into predicates on state variables.

The variables are the nodes, the *links*, and the history variables. A link holds the messages in
flight from one node to another, each paired with a number that keeps equal messages apart.
`facts.listings` has all versions of each topic's metadata, oldest first, and `calls` has each
request with its reply. `reader.require` raises LineError unless a word is one of those given.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple, get_args

from malachi_model.checker.search.model import Goal, Parts
from malachi_model.checker.support.wording import suggestions
from malachi_model.extensions.target.model.invariants.truth import request_name
from malachi_model.extensions.target.model.playing.races import RACES, races_at
from malachi_model.extensions.target.model.scopes.bounds import LineError
from malachi_model.extensions.target.model.scopes.history_variables import (
    CALLS,
    FACTS,
    Calls,
    Facts,
    ScopeChecker,
)
from malachi_model.extensions.target.model.scopes.links import Link, link_name
from malachi_model.extensions.target.model.scopes.scope_lines import (
    KINDS,
    TOPIC,
    Reader,
    segment_id,
)
from malachi_model.extensions.target.model.simulator.nodes import Node
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.messages import Health, Result, Status
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import RequestId, Segment
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec.replies import Refusal
from malachi_model.spec.vocabulary import Page, SegmentId

NO_REPLY = "None"
"""The word for the result of a request that still waits."""
RESULT_CLASSES = sorted(
    {
        kind.__name__
        for kind in (*get_args(Result), *Refusal.__subclasses__())
        if kind is not Refusal
    }
)
RESULT_FORMS = "a class such as `Placement` or `NoSuchTopic`, `2 records`, `a skip`, `yes` or `no`"


class Condition(NamedTuple):
    """A predicate on the values of some state variables."""

    reads: tuple[str, ...]
    holds: Callable[..., bool]


@dataclass(frozen=True, slots=True)
class AllOf:
    """The predicate that some conditions hold at once."""

    conditions: tuple[Condition, ...]
    reads: tuple[str, ...]

    def __call__(self, *values: object) -> bool:
        """Whether they hold on these values of `reads`."""
        state = dict(zip(self.reads, values, strict=True))
        return all(holds(*(state[name] for name in names)) for names, holds in self.conditions)


def goal_of(
    name: str, lines: Sequence[str], reader: Reader, checker: ScopeChecker, initial: Parts
) -> Goal:
    """Return the goal that some state meets the conditions in all these lines.

    `initial` is the model's initial state, which shows the variables that exist.
    """
    if not lines:
        raise LineError(name, "is a goal without a condition")
    conditions = [_condition(line, reader, checker) for line in lines]
    for line, condition in zip(lines, conditions, strict=True):
        if not all(each in initial for each in condition.reads):
            # Every node has a variable, but a link that loses all its messages has none.
            raise LineError(line, "names a link on which no message can arrive")
    reads = tuple(dict.fromkeys(each for condition in conditions for each in condition.reads))
    # This is no error, because a scope may inherit a goal with `like`, and replace the requests.
    if unmade := _unmade_requests(lines, reader):
        name = f"{name} (no line makes the request {unmade[0]})"
    return Goal(name, reads, AllOf(tuple(conditions), reads))


def _unmade_requests(lines: Sequence[str], reader: Reader) -> list[str]:
    """Return the requests that a goal's lines are about, and that the scope does not have."""
    made = {
        request_name(RequestId(client, number))
        for client, last in reader.numbers.items()
        for number in range(1, last + 1)
    }
    named = (subject for subject, verb, *_ in map(str.split, lines) if verb in {"gets", "waits"})
    return [request for request in named if request not in made]


def conditions_of(goal: Goal) -> tuple[Condition, ...]:
    """Return the conditions that make up a goal."""
    if isinstance(goal.reached, AllOf):
        return goal.reached.conditions
    return (Condition(goal.reads, goal.reached),)


def _condition(line: str, reader: Reader, checker: ScopeChecker) -> Condition:  # noqa: C901, PLR0911 - one case for each kind
    """Parse one line of a goal. Raises LineError if the line is not a condition."""
    layout = reader.layout
    match line.replace(": ", " ").split():
        case [sender, "->", to, kind] if kind in KINDS:
            return Condition((link_name(sender, to),), partial(_is_in_flight, kind))
        case [sender, "->", to, race]:
            reader.require(line, race, [*RACES, *sorted(KINDS)])
            reads = (FACTS, to, link_name(sender, to))
            return Condition(reads, partial(_is_about_to_race, race, checker))
        case [request, "waits"]:
            return Condition((CALLS,), partial(_has_result, request, NO_REPLY))
        case [request, "gets", *words] if words:
            return Condition((CALLS,), partial(_has_result, request, _result_named(line, words)))
        case [segment, "is", "open" | "sealed" | "moved" | "expired" as stage]:
            return Condition((FACTS,), partial(_is_at_stage, segment_id(line, segment), stage))
        case [segment, "is", "sealed", "at", end] if end.isdecimal():
            return Condition((FACTS,), partial(_is_sealed_at, segment_id(line, segment), int(end)))
        case [name, "is", "closing", segment]:
            reader.require(line, name, layout.coordinators)
            return Condition((name,), partial(_is_closing, segment_id(line, segment)))
        case [name, "proposes", segment]:
            vnodes = sorted(layout.settings.tokens)
            reader.require(line, name, vnodes)
            return Condition((name,), partial(_proposes, segment_id(line, segment)))
        case [name, "has", "a", "new", "disk"]:
            reader.require(line, name, layout.brokers)
            return Condition((name,), lambda store: store.disk not in layout.disks)
        case [name, "has", segment, status]:
            reader.require(line, name, layout.brokers)
            reader.require(line, status, [each.value for each in Status])
            return Condition((name,), partial(_has_copy, segment_id(line, segment), Status(status)))
        case _:
            raise LineError(
                line,
                "is no condition: write `b1 -> b2: KIND`, `b1 -> b2: RACE`, `p1.1 waits`, `p1.1"
                " gets RESULT`, `p1.1 gets 2 records`, `t/r0/s0 is open|sealed|moved|expired`,"
                " `t/r0/s0 is sealed at 1`, `c1 is closing t/r0/s0`, `v1 proposes t/r0/s0`, `b1"
                " has a new disk` or `b1 has t/r0/s0 open|fenced|damaged|removed`",
            )


def _result_named(line: str, words: Sequence[str]) -> str:
    """Return the words after `gets`. Raises LineError unless `_words_for` can give them."""
    text = " ".join(words)
    known = [*RESULT_CLASSES, "a skip", "yes", "no", NO_REPLY]
    if text in known or re.fullmatch("(0|[1-9][0-9]*) records?", text):
        return text
    near = suggestions(text, [*known, "2 records"])
    advice = f"did you mean {' or '.join(near)}?" if near else f"write {RESULT_FORMS}"
    raise LineError(line, f"has `{text}`, which is no result: {advice}")


def _is_in_flight(kind: str, link: Link) -> bool:
    return any(type(message).__name__ == kind for message, _ in link)


def _is_about_to_race(
    race: str, checker: ScopeChecker, facts: Facts, node: Node, link: Link
) -> bool:
    """Whether a message on a link would cause the named race if it reached the node now."""
    return any(race in races_at(checker.truth(facts), node, message) for message, _ in link)


def _has_result(request: str, wanted: str, calls: Calls) -> bool:
    """Whether the request with this name has the reply that the words `wanted` describe."""
    named = (call for call in calls.values() if request_name(call.request) == request)
    return any(wanted in _words_for(call.result) for call in named)


def _words_for(result: Result | None) -> set[str]:
    """Return all words with which a goal may describe a reply, such as `Page` or `2 records`."""
    words = {NO_REPLY if result is None else type(result).__name__}
    if isinstance(result, Page):
        words |= {"Page", f"{len(result.records)} record", f"{len(result.records)} records"}
        words |= {"a skip"} if result.skips else set()
    if isinstance(result, Health):
        words.add("yes" if result.is_healed else "no")
    return words


def _listed(wanted: SegmentId, facts: Facts) -> Segment | None:
    """Return a segment as the latest metadata has it, or None if it is not there."""
    return facts.listings[TOPIC][-1].topic.segment(wanted)


def _is_at_stage(wanted: SegmentId, stage: str, facts: Facts) -> bool:
    """Whether a segment is `open`, `sealed`, `moved` or `expired`. A moved one is also sealed."""
    segment = _listed(wanted, facts)
    if segment is None:
        return stage == "expired" and facts.listings[TOPIC][-1].topic.has_expired(wanted)
    if segment.seal is None:
        return stage == "open"
    return stage == "sealed" or (stage == "moved" and segment.moves > 0)


def _is_sealed_at(wanted: SegmentId, end: int, facts: Facts) -> bool:
    segment = _listed(wanted, facts)
    return segment is not None and segment.seal is not None and segment.seal.end == end


def _is_closing(wanted: SegmentId, coordinator: Coordinator) -> bool:
    """Whether a coordinator is fencing a segment, in order to seal it."""
    return wanted in coordinator.closings


def _proposes(wanted: SegmentId, vnode: Vnode) -> bool:
    """Whether a vnode has proposed to open a segment, and still waits for its replicas."""
    return any(proposal.head.id == wanted for proposal in vnode.proposals.values())


def _has_copy(wanted: SegmentId, status: Status, store: Store) -> bool:
    """Whether a store's copy of a segment has this status."""
    if wanted in store.copies:
        return store.copies[wanted].status is status
    # A store keeps no entry for an expired copy, only a number below which all have expired.
    return status is Status.REMOVED and wanted.seq < store.expired.get(wanted.range_id, 0)
