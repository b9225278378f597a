"""Runs in advance the checks that need only a call's own event, not the earlier events.

These checks do not depend on the order of events. So they run for many events at once, sorted by
the name of the call: the processor then runs the same code many times in a row, which is much
faster.

A call that the reference reproduces exactly needs no second replay. Any other call is left to
`frontends`, which knows the earlier events and tries the allowed alternatives. A *stamp* is the
part of its state that a frontend logs before or after a call.
"""

from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.calls.environment import CommandAnswer, Installed
from malachi_model.checker.conform.frontend.checking.mismatches import rule_id_of_state
from malachi_model.checker.json_codecs.terms import MalformedError, Term
from malachi_model.checker.support.wording import id_text
from malachi_model.extensions.observe.logs.calls import effects
from malachi_model.extensions.observe.logs.calls.logged_calls import (
    LoggedCall,
    Mismatch,
    replay_exactly,
)
from malachi_model.extensions.observe.logs.formats import log_format, stamps
from malachi_model.extensions.observe.logs.formats.log_format import KIND_OF, KINDS, LogEvent, Value
from malachi_model.extensions.observe.logs.formats.stamps import (
    FIELDS,
    HELD,
    UNKNOWN_OPTIONS,
    Stamp,
)
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.freedoms import LEAST, is_documented
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import PolicyName, TopicName

INSTALLS = frozenset({"open", "put_cache"})
PRODUCES = frozenset({"produce", "produce_plan"})
UNREADABLE = (MalformedError, RecursionError)
ALONE = frozenset(CALLS.keys() & KIND_OF) - INSTALLS - {*KINDS["start"]}
"""The calls that can be judged from their own event, without earlier events.

They depend only on their logged state and arguments, and on the frontend's options and journal.
"""


@dataclass(slots=True)
class StampedCall:
    """A logged call with its stamps: the frontend's logged states before and after it."""

    seen: LoggedCall
    before: Stamp
    front: Frontend
    """The frontend built from the logged state before the call."""
    after: Stamp
    documented: Frontend | None = None
    """The frontend after the call, if the call is known to match the reference exactly."""
    options: Options | None = None
    """The frontend options that were assumed when this produce call was checked in advance."""


@log_format.with_cache
def parse_state_before(term: Term, name: str) -> tuple[Stamp, Frontend]:
    """Parse a frontend's logged state, and return it together with a `Frontend` in that state."""
    stamp = stamps.parse_stamp(term, name)
    return stamp, stamps.frontend_of(stamp)


def stamp_before(event: LogEvent) -> Stamp:
    """Return the logged state before an event's call. Raises MalformedError."""
    if type(event.prepared) is StampedCall:
        return event.prepared.before
    return parse_state_before(event.fields["before"], "before")[0]


def parse_stamped_call(event: LogEvent, logged: LoggedCall) -> StampedCall:
    """Return a call with its logged states before and after it. Raises MalformedError."""
    line = event.fields
    before, front = parse_state_before(line["before"], "before")
    after = stamps.parse_stamp(line["after"], "after", before) if "after" in line else before
    return StampedCall(logged, before, front, after)


def precheck_calls(
    events: Collection[LogEvent], options_at: Callable[[str], Options | None]
) -> None:
    """Parse and replay each call that has logged states; store the result in `event.prepared`.

    A call that does not match here is judged later, in log order. `options_at` returns a frontend's
    currently known options, which are assumed for its upcoming produce calls.
    """
    opened: dict[str, Options] = {}
    calls: list[tuple[LogEvent, Options | None]] = []
    for event in events:
        if event.name == "open":
            with suppress(*UNREADABLE):
                opened[event.node] = effects.parse_options(event.fields.get("args"), "args")
        if "before" in event.fields and event.name in CALLS:
            is_placing = event.name in PRODUCES
            likely = (opened.get(event.node) or options_at(event.node)) if is_placing else None
            calls.append((event, likely))
    calls.sort(key=lambda pair: pair[0].name)
    observed = [none_if_malformed(effects.parse_call, event) for event, _ in calls]
    stamped = [
        none_if_malformed(parse_stamped_call, event, logged) if logged else None
        for (event, _), logged in zip(calls, observed, strict=True)
    ]
    for (event, known), call in zip(calls, stamped, strict=True):
        if call:
            event.prepared = call
            call.documented = none_if_malformed(replay_alone, event, call, known)


def none_if_malformed(work: Callable[..., Value], *given: object) -> Value | None:
    """Return `work(*given)`, or None if it fails because the event is malformed."""
    try:
        return work(*given)
    except UNREADABLE:
        return None


def replay_alone(event: LogEvent, call: StampedCall, options: Options | None) -> Frontend | None:
    """Replay a call on the reference, using only the state that its own event logs.

    Returns the frontend after the call if the reference does exactly what was logged. Returns None
    if it does not, or if the call depends on earlier events.
    """
    logged, front, op = call.seen, call.front, event.name
    if op not in ALONE or (op == "take_journal" and call.before.journal) or lacks_range(call):
        return None
    if logged.protocol or (op in LEAST and not is_documented(op, logged.args)):
        return None  # a repair or a release may remember earlier calls
    if op in PRODUCES:
        call.options = options or logged_options(event)
        front = state_before_produce(event, call, call.options)
    return replay_exactly(front, logged, partial(state_mismatch, event, call, front))


def lacks_range(call: StampedCall) -> bool:
    """Return whether a call's `range` or `roll` names a range that its logged state lacks."""
    args = call.seen.args
    range_id = args["roll"].range_id if "roll" in args else args.get("range")
    return range_id is not None and range_id not in call.before.ranges


def logged_options(event: LogEvent) -> Options | None:
    """Return the frontend options that a produce event includes, or None."""
    options = event.fields.get("options")
    return None if options is None else effects.parse_options(options, "options")


def state_before_produce(event: LogEvent, call: StampedCall, options: Options | None) -> Frontend:
    """Return the frontend's state before a logged produce call, with its options filled in.

    Options that the log does not give are inferred from the call.
    """
    logged, front, limit = call.seen, call.front, event.header.segment_max_bytes
    known = options or effects.with_segment_limit(UNKNOWN_OPTIONS, limit, call.before, call.after)
    is_known = options is not None and is_placement_known(event, logged, front)
    return replace(
        front, options=known if is_known else effects.with_logged_placement(known, logged)
    )


def is_placement_known(event: LogEvent, logged: LoggedCall, front: Frontend) -> bool:
    """Return whether the log shows enough to know which replicas a produce call must choose.

    That depends on the frontend's options and on the topic's policy.
    """
    views = [front.view]
    # A view that comes with one registration may name another policy for the next.
    if logged.brings_view:
        for _, answer in logged.effects:
            if isinstance(answer, CommandAnswer) and isinstance(answer.view, Installed):
                views.append(answer.view.view)
    is_shown = all(each in logged.policies for each in policies_named(logged.args["topic"], views))
    return is_shown and not event.header.is_placement_own


def policies_named(name: TopicName, views: Iterable[View]) -> list[PolicyName]:
    """Return the distinct policy names that a topic has in the given views."""
    found = []
    for view in views:
        topic = metadata_of(view, name).topics.get(name)
        if topic and topic.policy is not None and topic.policy not in found:
            found.append(topic.policy)
    return found


def state_mismatch(
    event: LogEvent, call: StampedCall, initial: Frontend, front: Frontend
) -> Mismatch | None:
    """Return how the logged state after a call differs from the reference's `front`, or None."""
    logged, before, after = call.seen, call.before, call.after
    if front is initial and after is before:
        return None
    # The replay may have begun with an empty journal, so add its growth to the logged length.
    journal = None if front.journal is None else len(front.journal)
    if journal is not None:
        journal += (before.journal or 0) - len(initial.journal or ())
    if front.view is initial.view:
        # The view is unchanged, so reuse its logged fields, which are those from `HELD` on.
        listed = before.ranges
        ranges: Any = {
            each: stamps.local_fields(front, each) + listed.get(each, stamps.NOTHING)[HELD:]
            for each in after.ranges
        }
        expected = Stamp(ranges, before.topics, journal)
    else:
        ids: dict[Any, list[Any]] = {each: [] for each in after.ranges}
        for each in {one for known in front.view.vnodes.values() for one in known.segments}:
            ids.get(each.range_id, []).append(each)
        selection = stamps.StampSelection(
            ids, after.topics, stamps.logs_committed_positions(event.fields)
        )
        expected = stamps.stamp_of(front, selection)
        expected.journal = journal
    if logged.brings_view:
        # The view may have changed outside the stamp, and the journal follows that.
        expected.journal = after.journal
    if expected == after:
        return None
    return stamp_mismatch(
        expected, after, lambda part: rule_id_of_state(logged.op, part, logged.mode)
    )


def stamp_mismatch(
    expected: Stamp, after: Stamp, rule_id_of: Callable[[str], str]
) -> Mismatch | None:
    """Return the first difference of the logged state `after` from the expected one, or None."""
    pairs: list[tuple[str, log_format.Line, log_format.Line]] = []
    for range_id, range_stamp in after.ranges.items():
        allowed = stamps.encode_range(range_id, stamps.RangeStamp(*expected.ranges[range_id]))
        observed = stamps.encode_range(range_id, stamps.RangeStamp(*range_stamp))
        pairs.append((id_text(range_id), allowed, observed))
    for topic, topic_stamp in after.topics.items():
        allowed = stamps.encode_topic(topic, expected.topics.get(topic, topic_stamp))
        pairs.append((topic, allowed, stamps.encode_topic(topic, topic_stamp)))
    for name, allowed, observed in pairs:
        for part in allowed | observed:
            if allowed.get(part) != observed.get(part):
                path, field = f"after the call, {part} of {name}", FIELDS.get(part, "view")
                return Mismatch(path, allowed.get(part), observed.get(part), rule_id_of(field))
    if expected.journal == after.journal:
        return None
    return Mismatch(
        "the length of the journal", expected.journal, after.journal, rule_id_of("journal")
    )
