"""The obligations of a frontend: any frontend makes one call, and gets any answers.

No property is stated here. The table of the search says which invariants apply after which call,
and computes their arguments. Only `spec.laws.contracts` gets its arguments from this module.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from functools import partial
from typing import Any

from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.calls.event_recorder import Recorder
from malachi_model.checker.calls.events import RULE_OF, Event
from malachi_model.checker.invariants import projection
from malachi_model.checker.invariants.subjects import (
    StepEvents,
    Subject,
    commands_in,
    each_named_item,
    is_unanswered,
)
from malachi_model.checker.invariants.table import COMMANDING, SEALING, is_undone
from malachi_model.checker.prove.contracts.arbitrary import (
    KEYS,
    SIBLING,
    Bounds,
    Drawn,
    any_records,
    block_of,
    integer,
    pick,
    view_of,
)
from malachi_model.checker.prove.contracts.display import story_of
from malachi_model.checker.prove.contracts.judging import (
    Case,
    Scene,
    case,
    checks_of,
    the_proof_covers_the_result,
)
from malachi_model.checker.prove.contracts.services import Services
from malachi_model.checker.rules.first_topic import BROKERS, RANGE, TOPIC
from malachi_model.checker.rules.rules import Rules
from malachi_model.reference.frontend import Frontend, Options, no_policy
from malachi_model.reference.releases.v0_30_0.opening import LOST_RACE, OutdatedView
from malachi_model.reference.vnodes import View
from malachi_model.spec import commands, replies
from malachi_model.spec.laws import contracts, producing, refreshing, rolling
from malachi_model.spec.maps import Map
from malachi_model.spec.truth import is_sealed_in
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Dispatch, Head, Range, RangeId, SegmentId, State, Topic

ANY_REPLY = replies.Migrating | replies.Failed | replies.Unexpected | replies.Created
"""What any command may get. `Migrating` stands for each refusal that no caller tells apart."""
OWN_REPLIES: Mapping[type, Any] = {
    commands.SplitRange: replies.Created,
    commands.MergeRanges: replies.Created,
    commands.SealSegment: replies.Ok | replies.AlreadySealed | replies.NoSuchSegment,
    commands.RegisterSegment: (
        replies.Ok | replies.SegmentExists | replies.SegmentOverlap | replies.ActiveSegmentExists
    ),
}
"""The further replies to each command, where there is more than `Ok`."""
BATCH_REPLY = replies.Appended | replies.Sealed | replies.Failed
PRODUCING = ("produce", "produce_plan")
HEALING = ("apply_heal", "apply_heal_reply")
NOWHERE = Services()
_ELSEWHERE = "a call for another range"


class _Answers:
    """Gives any answer to each request of one call."""

    def __init__(self, bounds: Bounds, *, may_try_again: bool = False) -> None:
        self.bounds, self.count = bounds, 0
        self._may_try_again = may_try_again
        self.policy = no_policy

    def command(self, view: View, request: commands.Command) -> tuple[View, Drawn]:
        """Return any reply. Any view may come with it, unless the command went unanswered."""
        self.count += 1
        name = f"reply {self.count}"
        reply = self.bounds.any_value(OWN_REPLIES.get(type(request), replies.Ok) | ANY_REPLY, name)
        if self._may_try_again and isinstance(reply, LOST_RACE):
            # Each further try would multiply the paths, so `claims.toml` assumes none.
            return OutdatedView(view.ring, view.vnodes, view.ring_bits), reply
        if is_unanswered(reply) or pick(f"{name} keeps the view", False, True):
            return view, reply
        return self.bounds.any_view(name), reply

    def replicate(self, _sent: Dispatch) -> Drawn:
        """Return any reply to a batch."""
        self.count += 1
        return self.bounds.any_value(BATCH_REPLY, f"reply {self.count}")


def _make_call(
    name: str, front: Frontend, answers: _Answers, rules: Rules, **given: Drawn
) -> Event:
    """Make a call with any arguments but those that are given, and return its event."""
    calls, bounds = Recorder(rules), answers.bounds
    match name:
        case "refresh":
            calls.install(front, bounds.any_view("read"))
        case "adopt_offsets":
            sent = bounds.any_instance(Dispatch, "sent", records=bounds.any_batch("batch"))
            calls.adopt_answer(front, sent, integer("last"))
        case "give_up":
            args = {"segment": bounds.any_value(SegmentId, "id"), "answer": replies.Failed("lost")}
            after = rules.give_up(front, args["segment"].range_id, integer("count", 1))
            calls.add(name, args, front, after)
        case _:
            kinds = CALLS[name].arguments.items()
            arguments = [given.get(key) or bounds.any_value(kind, key) for key, kind in kinds]
            arguments += [given.get(it) or getattr(answers, it) for _, it in CALLS[name].callbacks]
            getattr(calls, RULE_OF[name])(front, *arguments)
    (event,) = calls.events
    assert isinstance(event, Event)
    return event


def any_call(name: str, bounds: Bounds, rules: Rules, claimed: Collection[str]) -> Scene:
    """Any frontend makes the named call."""
    answers = _Answers(bounds, may_try_again=name in PRODUCING and bool(rules.release))
    event = _make_call(name, bounds.any_frontend("f"), answers, rules)
    checks = checks_of(claimed, set(), [event], NOWHERE, NOWHERE)
    checks += [
        partial(_with_subject, check, event, it) for it in bounds.ranges for check in _CHECKS
    ]
    if name in PRODUCING and isinstance(event.reply, replies.Refusal):
        checks.append(partial(_with_subject, partial(_of_failed_produce, bounds), event, RANGE))
    return Scene(checks, partial(story_of, event, _answers_in(event)))


def fence_with_control_plane(bounds: Bounds, rules: Rules, claimed: Collection[str]) -> Scene:
    """Any frontend records a fence, and any control plane answers its seal."""
    planes = [bounds.any_view("plane")]

    def command(_view: View, request: commands.Command) -> tuple[View, replies.CommandReply]:
        plane, reply = rules.command(planes[-1], request)
        planes.append(plane)
        return bounds.any_view(f"reply {len(planes)}"), reply

    front = bounds.any_frontend("f")
    event = _make_call("record_fence", front, _Answers(bounds), rules, command=command)
    names = {rolling.an_answer_is_recorded_unless_the_view_says_sealed.__name__} & {*claimed}
    checks = checks_of(names, {"control"}, [event], Services(planes[0]), Services(planes[-1]))
    return Scene(checks, partial(story_of, event, _answers_in(event)))


def produce_to_two_ranges(name: str, rules: Rules, claimed: Collection[str]) -> Scene:
    """A frontend with nothing but counters and heads has a batch for each of two ranges."""
    bounds, half = Bounds(segments=0, lengths=(0,)), KEYS // 2
    blocks: Map[RangeId, Range] = Map({RANGE: block_of(0, half), SIBLING: block_of(half, KEYS)})
    positions: Drawn = {b"low": 0, b"high": half}
    heads = {
        range_id: bounds.any_instance(Head, f"head {at}", id=SegmentId(range_id, integer(f"s{at}")))
        for at, range_id in enumerate((RANGE, SIBLING))
        if pick(f"it has head {at}", True, False)
    }
    front = Frontend(
        Options(BROKERS, position_fun=lambda key, _: positions[key], rank_fun=lambda *_: 0),
        view_of(topics=Map({TOPIC: Topic(KEYS)}), ranges=blocks),
        Map({RANGE: integer("counter 0"), SIBLING: integer("counter 1")}),
        Map(heads),
    )
    records = tuple(replace(any_records(key.decode()), key=key) for key in positions)
    answers = _Answers(bounds, may_try_again=bool(rules.release))
    event = _make_call(name, front, answers, rules, records=records)
    return Scene(
        checks_of(claimed, set(), [event], NOWHERE, NOWHERE),
        partial(story_of, event, _answers_in(event)),
    )


def _with_subject(
    check: Callable[[Subject], Iterator[Case]], event: Event, range_id: RangeId
) -> Iterator[Case]:
    """Run a check with the table's values, which are computed anew on each of its paths."""
    segment_id = event.args["roll"].segment_id if "roll" in event.args else None
    return check(Subject(StepEvents((), NOWHERE, NOWHERE), event, range_id, segment_id))


def _is_named(event: Event, range_id: RangeId) -> bool:
    """Whether a call concerns a range. One that names no range concerns them all."""
    if not event.args.keys() & {"range", "segment", "roll"}:
        return True
    named = each_named_item(StepEvents((), NOWHERE, NOWHERE), event)
    return any(it.range_id == range_id for it in named)


def _kind_of(event: Event, range_id: RangeId) -> str:
    """Return the key of `contracts.MAY_CHANGE` for what a call does to a range."""
    if not _is_named(event, range_id):
        return "a request" if event.call in COMMANDING else _ELSEWHERE
    if event.call in HEALING:
        seals = (it for it in event.args["commands"] if isinstance(it, commands.SealSegment))
        # A later command of the same heal may delete the segment that it has sealed.
        views = event.after.view, *(effect.answer[0] for effect in event.effects[:-1])
        is_sealed = any(
            is_sealed_in(projection.listing_in(view, range_id), seal.segment_id)
            for seal in seals
            if seal.segment_id.range_id == range_id
            for view in views
        )
        return "a heal that seals" if is_sealed else "a heal"
    if event.call == "fences_to_send" and any(it.range_id == range_id for it in event.reply):
        return "a sent fence"
    is_request = event.call not in contracts.MAY_CHANGE and event.call in COMMANDING
    return "a request" if is_request else event.call


def _is_touched(event: Event, *fields: str) -> bool:
    """Whether a call has put another object into one of these fields of its frontend."""
    return any(getattr(event.before, it) is not getattr(event.after, it) for it in fields)


def _what_stays(it: Subject) -> Iterator[Case]:
    before, after, kind = it["before: Seen"], it["after: Seen"], _kind_of(it.event, it.range_id)
    if it.event.call == "seed_unrecovered_range" and kind == _ELSEWHERE:
        # Today's protocol has no guesses, which it models by dropping them all here (TDY-22).
        before = replace(before, is_guessed=before.is_guessed and after.is_guessed)
    yield case(contracts.a_call_changes_only_what_it_is_for, kind, before, after)
    if kind != "a sent fence" and _is_touched(it.event, "rolling"):
        yield case(contracts.only_sending_a_fence_marks_a_roll, before, after)
    if kind == "refresh" and _is_touched(it.event, "fencing"):
        yield case(contracts.a_refresh_ends_a_wait_only_with_its_roll, before, after)
    if _is_touched(it.event, "sequences"):
        yield case(the_proof_covers_the_result, after.sequence is None or after.sequence >= 0)


def _known_end(it: Subject) -> Iterator[Case]:
    if _is_touched(it.event, "offsets", "guessed", "unrecovered"):
        after = it["after: Seen"]
        is_covered = not after.is_guessed if after.counter is None else after.counter >= 0
        yield case(the_proof_covers_the_result, is_covered)
        yield case(contracts.a_learned_end_stays_learned, it["before: Seen"], after)


def _own_contract(it: Subject) -> Iterator[Case]:
    event, args = it.event, it.event.args
    if isinstance(event.reply, replies.Produced) and args["records"]:
        keeps = producing.a_produce_keeps_only_the_batches_that_were_stored
        yield case(keeps, it["before: Seen"], it["replicated"], it["after: Seen"])
    elif event.call in SEALING and _is_named(event, it.range_id):
        yield from _of_seal(it)
    elif event.call == "apply_heal":
        yield case(refreshing.a_heal_sends_every_command, it["asked: Asked"], it["commands"])
    elif event.call == "apply_heal_reply":
        yield case(contracts.a_heal_with_a_garbled_reply_fails, it["asked: Asked"])
    elif event.call == "range_awaiting_fence":
        invariant = rolling.a_fence_is_awaited_only_inside_its_window
        # A reply that names one range says nothing about the others.
        is_awaited = event.reply == it.range_id
        if is_awaited or (
            event.reply not in event.before.fencing and it.range_id.topic == args["topic"]
        ):
            yield case(invariant, it["seen"], is_awaited, args["now"], args["window"])


def _of_failed_produce(bounds: Bounds, it: Subject) -> Iterator[Case]:
    event, answers = it.event, _answers_in(it.event)
    ranges = [each for each in bounds.ranges if each.topic == event.args["topic"]]
    blocks = (projection.range_entry(event.before.view, each) for each in ranges)
    is_routable = all(block is not None and block.state is State.ACTIVE for block in blocks)
    invariant = contracts.a_produce_fails_only_for_a_cause
    causes = [
        case(invariant, projection.seen_by(event.before, each), is_routable, answers, event.reply)
        for each in ranges
    ]
    # A cause in one range is enough.
    yield next((cause for cause in causes[1:] if cause.holds()), causes[0])
    if not ranges[1:] or not any(isinstance(answer, replies.Appended) for answer in answers):
        yield _keeps_no_view(it)


def _of_seal(it: Subject) -> Iterator[Case]:
    given, after = (it["before: Seen"], it["closing"], it["asked: Asked"]), it["after: Seen"]
    # These invariants say nothing about a call that sends a second command.
    yield case(the_proof_covers_the_result, len(it.event.effects) <= 1)
    if it.event.call == "record_fence":
        yield case(contracts.an_answer_for_an_expired_segment_only_clears, *given, after)
    if is_undone(it):
        # The searches leave out a seal that a migration holds back.
        yield case(rolling.a_seal_is_recorded_whole_or_not_at_all, *given, after)
        yield case(rolling.a_recorded_seal_ends_the_wait_for_its_fence, *given, after)
        yield _keeps_no_view(it)
    for effect in it.event.effects:
        is_taken = it.event.after.view == effect.answer[0]
        yield case(
            contracts.a_seal_moves_the_view_and_the_counter_together, *given, is_taken, after
        )


def _keeps_no_view(it: Subject) -> Case:
    invariant = contracts.a_call_that_achieves_nothing_keeps_no_view
    return case(invariant, it["before: Known"], it["after: Known"])


_CHECKS = (_what_stays, _known_end, _own_contract)


def _answers_in(event: Event) -> list[object]:
    """Return what the control plane and the primaries have answered during a call."""
    of_primaries = [effect.answer for effect in event.effects if effect.kind == "replicate"]
    return [*(reply for _, reply in commands_in(event)), *of_primaries]
