"""The progress goals (liveness properties): once faults stop, pending work is eventually done.

They are checked in small scopes, whose setting `settles` says which goals apply. Fairness is
assumed for the steps that do the work, and never for a loss or a failure.

A goal's predicates take the state variables that it `reads`. A `possible` goal must stay reachable,
and an `inevitable` one must be reached on every fair run. `owed` is its precondition, and `but_for`
pairs a known counterexample with a test for the states that it excuses.
"""

from collections.abc import Callable, Collection, Hashable, Iterator, Mapping
from functools import partial
from typing import cast

from malachi_model.checker.invariants.projection import listing_in, sources_of
from malachi_model.checker.rules.first_topic import RANGE, TOPIC
from malachi_model.checker.scope_files.scopes_file import error_at
from malachi_model.checker.search.model import Model, ProgressGoal
from malachi_model.checker.support.wording import unknown
from malachi_model.extensions.archive.mechanisms.settings import ScopeSettings
from malachi_model.extensions.archive.mechanisms.variables import (
    Answered,
    Batch,
    Consumer,
    Copy,
    Held,
    Logs,
    Past,
    Reading,
    Reshaping,
    Sent,
    copy_name,
    listed_ranges,
    topic_listing,
)
from malachi_model.reference.controlplane import active_segment
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.replies import Appended
from malachi_model.spec.truth import Acknowledged, edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Cursor, SegmentId, State

FAIR: Mapping[str, frozenset[str]] = {
    "owed rolls": frozenset({"fence", "close", "record", "wait"}),
    "held batches": frozenset({"close", "record", "wait", "plan", "open", "hold"}),
    "refreshes": frozenset({"read", "install", "recover", "hear"}),
    "reshapes": frozenset({"look", "close", "record", "reshape", "heal"}),
    "pages": frozenset({"refresh", "page", "take"}),
    "writes": frozenset(
        {
            *("fence", "close", "record", "settle", "wait", "fail fence", "come back"),
            *("find dead", "find shut", "ask", "decide", "give up", "probe", "adopt", "leave"),
        }
    ),
}
"""For each value of `ScopeSettings.settles`, the names of the rules for which fairness is assumed.

That setting chooses the liveness properties that a scope is checked for.
"""


def with_liveness_goals(
    model: Model, settings: ScopeSettings, counterexamples: Collection[str] = ()
) -> Model:
    """Return the model with the scope's liveness goals, which tolerate `counterexamples`.

    Some kinds of liveness goal replace the model's coverage goals.
    """
    if settings.settles is None:
        return model
    if settings.settles not in FAIR:
        raise error_at(model.name, "settles", unknown("kind of progress", settings.settles, FAIR))
    fair = FAIR[settings.settles] & {step.rule_name for step in model.steps}
    goals = model.goals if settings.settles in {"owed rolls", "reshapes", "writes", "pages"} else ()
    progress = tuple(
        replace(goal, but_for=tuple(trap for trap in goal.but_for if trap[0] in counterexamples))
        for goal in GOALS[settings.settles](settings)
    )
    return replace(model, progress=progress, fair=fair, goals=goals)


def roll_goals(settings: ScopeSettings) -> Iterator[ProgressGoal]:
    """[ROL-38] Yield the goals that every pending roll is eventually sealed or cleared."""
    for name in settings.frontends:
        said = f"Whatever messages were lost, {name} can still finish its pending rolls."
        goal = f"an_owed_roll_of_{name}_can_still_be_settled"
        yield ProgressGoal(
            goal,
            clause="ROL-38",
            sentence=said,
            kind="possible",
            reads=(name,),
            reached=has_no_pending_roll,
        )
        goal = f"an_owed_roll_of_{name}_is_settled_at_last"
        said = f"{name} eventually finishes every pending roll."
        yield _inevitable_goal(goal, "ROL-38", said, (name,), has_no_pending_roll)


def held_batch_goals(settings: ScopeSettings) -> Iterator[ProgressGoal]:
    """[ROL-42] Yield the goal that no batch waits for ever for its segment's seal.

    A batch waits, at most once, if its frontend's own fence made the segment refuse it.
    """
    sentence = "It is planned again or failed once its fence is answered or its window ends. (P4)"
    yield _inevitable_goal(
        "no_batch_is_held_for_ever", "ROL-42", sentence, settings.batch_variables, no_batch_is_held
    )


def refresh_goals(settings: ScopeSettings) -> Iterator[ProgressGoal]:
    """[RFR-30, RFR-32] Yield the goals that frontends drop sealed heads and learn range ends."""
    for name in settings.readers:
        yield _inevitable_goal(
            f"{name}_leaves_a_stale_head_at_last",
            "RFR-30",
            f"If {name} keeps refreshing, it eventually stops using a sealed segment as its active"
            " one. (P3)",
            (name, "control", f"{name}.read"),
            has_no_sealed_head,
            may_refresh_head,
        )
        goal = f"{name}_can_read_its_range_at_last"
        sentence = f"A range of {name} is not unreadable for ever, while it recovers. (P6)"
        yield _inevitable_goal(
            goal, "RFR-32", sentence, (name, f"{name}.read", "faults"), is_recovered, may_recover
        )
    for slot in settings.batch_variables:
        name = slot.partition(".")[0]
        yield _inevitable_goal(
            f"an_answer_to_{slot.replace('.', '_')}_makes_the_range_readable_at_last",
            "RFR-32",
            f"A range of {name} does not stay unreadable behind a produce that was answered. (P6)",
            (name, slot, "faults"),
            needs_no_answer,
            ack_will_arrive,
        )


def reshape_goals(settings: ScopeSettings) -> Iterator[ProgressGoal]:
    """[ROL-39, RNG-15] Yield the goals that fenced heads get sealed, and splits or merges end."""
    works = tuple(f"{name}.work" for name, _ in settings.reshapers)
    reads = tuple(f"{name}.read" for name, _ in settings.reshapers)
    goal = "a_closed_head_is_recorded_at_last"
    sentence = (
        "A store does not stay fenced for ever while the control plane lists its segment as active."
    )
    yield _inevitable_goal(goal, "ROL-39", sentence, ("control", "logs"), no_head_is_fenced)
    yield ProgressGoal(
        "a_refused_reshape_can_be_tried_again",
        clause="RNG-15",
        sentence="Whatever was lost or refused, some way leads from the next try to the children.",
        kind="possible",
        reads=("control", *works, *reads),
        reached=is_reshaped,
        owed=may_try_again,
    )
    yield _inevitable_goal(
        "a_reshape_that_nobody_disturbs_is_done_at_last",
        "RNG-15",
        "Who tries again with a view that is up to date, when nobody writes any more and nothing"
        " fails, gets the children. (P9)",
        ("control", *works, *settings.readers, *settings.batch_variables, "faults"),
        is_reshaped,
        is_undisturbed,
    )


def write_goals(settings: ScopeSettings) -> Iterator[ProgressGoal]:
    """[ROL-39] Yield two kinds of liveness goals: writes resume, and rolls by age finish."""
    segments = range(settings.segments)
    copies = (copy_name(broker, seq) for seq in segments for broker in settings.brokers)
    writable = ProgressGoal(
        "a_range_can_take_writes_again",
        clause="ROL-39",
        sentence="Whatever was fenced, the range can still get an active segment with a majority of"
        " unfenced copies.",
        kind="possible",
        reads=("control", *settings.brokers, *copies),
        reached=partial(is_writable, settings),
        but_for=(("F36", partial(only_followers_are_fenced, settings)),),
    )
    yield writable
    name, said = "a_range_takes_writes_again", "A range is never closed for good."
    yield replace(writable, name=name, sentence=said, kind="inevitable")
    for name in settings.sweepers:
        goal = f"an_unanswered_roll_of_{name}_is_settled_at_last"
        sentence = (
            f"{name} eventually finishes every pending roll, whatever happened to the segment's"
            " primary. (P10)"
        )
        yield _inevitable_goal(goal, "RFR-15", sentence, (name,), has_no_pending_roll)


def head_replica_states(
    settings: ScopeSettings, view: View, *variables: Hashable
) -> list[tuple[bool, bool]] | None:
    """Return (is up, is unfenced) for each replica of the range's active segment, primary first.

    Return None if no segment is active.
    """
    head, brokers = active_segment(metadata_of(view, TOPIC), RANGE), settings.brokers
    if head is None:
        return None
    segment_id, segment = head
    # `variables` has rows of one value for each broker: first whether it is up, then its copy of
    # segment 0, of segment 1 and so on. Skip to the head's row.
    logs = cast("tuple[Copy, ...]", variables[len(brokers) * (1 + segment_id.seq) :])
    found = {
        broker: (bool(is_up), log is None or not log.fenced)
        for broker, is_up, log in zip(brokers, variables, logs, strict=False)
    }
    return [found[each] for each in segment.replica_set]


def is_writable(settings: ScopeSettings, view: View, *variables: Hashable) -> bool:
    """[ROL-39] Return whether the range can take writes (P2).

    It can if it has no head, or if the head's primary and a majority are up and unfenced.
    """
    replicas = head_replica_states(settings, view, *variables)
    return replicas is None or (all(replicas[0]) and 2 * sum(map(all, replicas)) > len(replicas))


def only_followers_are_fenced(settings: ScopeSettings, view: View, *variables: Hashable) -> bool:
    """Return whether a head has three live replicas, and only both followers are fenced (F36)."""
    return head_replica_states(settings, view, *variables) == [
        (True, True),
        (True, False),
        (True, False),
    ]


def consumer_goals(_: ScopeSettings) -> Iterator[ProgressGoal]:
    """[RDG-32] Yield the goals that a consumer reaches its range's end despite expiry or faults."""
    sentence = "Whatever expired or failed, some way leads the consumer to the end of its range."
    reads = ("f1", "control", "logs", "past", "c1")
    possible = ProgressGoal(
        "a_consumer_can_still_reach_the_end",
        clause="RDG-32",
        sentence=sentence,
        kind="possible",
        reads=reads,
        reached=has_read_to_end,
    )
    yield possible
    name = "a_consumer_reaches_the_end_at_last"
    said = "No gap, empty segment or expired ancestor keeps it from there for ever."
    yield replace(possible, name=name, sentence=said, kind="inevitable")


def has_read_to_end(
    front: Frontend, view: View, logs: Logs, _past: Past, consumer: Consumer
) -> bool:
    """[RDG-32] Return whether the consumer has read its range and all ancestors to the end."""
    # `sources` lists the ancestors and then the range itself. `cursor.source` is an index into it.
    cursor, sources = consumer.cursor, sources_of(front, consumer.range_id)
    if not isinstance(cursor, Cursor) or cursor.source < len(sources) - 1:
        return False
    return not any(
        record.offset is not None and record.offset >= cursor.offset
        for segment_id, segment in listing_in(view, consumer.range_id)
        if cursor.source < len(sources) and segment_id in logs
        for record in logs[segment_id].records
        if (edge := edge_of(segment)) is None or (record.offset or 0) < edge
    )


GOALS: Mapping[str, Callable[[ScopeSettings], Iterator[ProgressGoal]]] = {
    "owed rolls": roll_goals,
    "held batches": held_batch_goals,
    "refreshes": refresh_goals,
    "reshapes": reshape_goals,
    "writes": write_goals,
    "pages": consumer_goals,
}


def _inevitable_goal(
    name: str,
    rule_id: str,
    sentence: str,
    reads: tuple[str, ...],
    reached: Callable[..., bool],
    owed: Callable[..., bool] | None = None,
) -> ProgressGoal:
    """Return the liveness goal that `reached` eventually holds; `owed` is its precondition."""
    return ProgressGoal(
        name,
        clause=rule_id,
        sentence=sentence,
        kind="inevitable",
        reads=reads,
        reached=reached,
        owed=owed,
    )


def has_no_pending_roll(front: Frontend) -> bool:
    """[ROL-38] Return whether a frontend has no pending roll: each was sealed or cleared."""
    return not front.rolling


def no_batch_is_held(*slots: Batch) -> bool:
    """[ROL-42] Return whether no batch waits for the seal of a segment that its frontend fenced."""
    return not any(isinstance(slot, Held) for slot in slots)


def has_no_sealed_head(front: Frontend, view: View, _reading: Reading) -> bool:
    """[RFR-30] Return whether the frontend caches no head that the control plane has sealed."""
    head = front.heads.get(RANGE)
    segment = None if head is None else metadata_of(view, TOPIC).segments.get(head.id)
    return segment is None or segment.state is State.ACTIVE


def may_refresh_head(front: Frontend, _view: View, reading: Reading) -> bool:
    """[RFR-30] Return whether the frontend caches a head, and can still begin a refresh."""
    return RANGE in front.heads and reading.left > 0


def is_recovered(front: Frontend, *_variables: Hashable) -> bool:
    """[RFR-32] Return whether the frontend knows the range's end, so that the range can be read."""
    return RANGE not in front.unrecovered


def may_recover(_front: Frontend, reading: Reading, faults: int) -> bool:
    """[RFR-32] Return whether the frontend can still refresh, with no fault left to disturb it."""
    return faults == 0 and reading.left > 0


def needs_no_answer(front: Frontend, slot: Batch, _faults: int) -> bool:
    """[RFR-32] Return whether the range's end is known, or the head has not answered the batch."""
    head = front.heads.get(RANGE)
    return RANGE not in front.unrecovered or head is None or head.id != _answering_segment(slot)


def ack_will_arrive(front: Frontend, slot: Batch, faults: int) -> bool:
    """[RFR-32] Return whether a batch's acknowledgement is sure to reach the frontend.

    The answer must be under way from the frontend's cached segment, with no fault left that could
    lose it.
    """
    head = front.heads.get(RANGE)
    is_there = isinstance(slot, Answered) and isinstance(slot.reply, Appended)
    return faults == 0 and is_there and head is not None and head.id == _answering_segment(slot)


def _answering_segment(slot: Batch) -> SegmentId | None:
    """Return the segment of a batch that is answered or acknowledged; else None."""
    match slot:
        case Answered(dispatch):
            return dispatch.segment_id
        case Acknowledged(segment_id):
            return segment_id
        case _:
            return None


def no_head_is_fenced(view: View, logs: Logs) -> bool:
    """[ROL-39] Return whether no active segment is fenced, so that each can take writes."""
    return not any(
        segment.state is State.ACTIVE and (log := logs.get(each)) is not None and log.fenced
        for each, segment in topic_listing(view)
    )


def is_reshaped(view: View, *_variables: Hashable) -> bool:
    """[RNG-10] Return whether the topic lists more than one range, as it does after a split."""
    return len(listed_ranges(view)) > 1


def may_try_again(_view: View, *variables: Hashable) -> bool:
    """[RNG-15] Return whether the budgets allow another refresh and another split or merge."""
    tries = sum(variable.left for variable in variables if isinstance(variable, Reshaping))
    reads = sum(variable.left for variable in variables if isinstance(variable, Reading))
    return tries > 0 and reads > 0


def is_undisturbed(view: View, *variables: Hashable) -> bool:
    """[RNG-15] Return whether a split or merge can be retried with fresh views and no faults.

    An attempt is left, none is in progress, and no other frontend has anything to do.
    """
    # `variables` holds the splits and merges, the frontends, the batches (None if not yet sent),
    # and last the budget of faults.
    faults = variables[-1]
    works = [variable for variable in variables if isinstance(variable, Reshaping)]
    is_free = all(work.left > 0 and not work.is_under_way for work in works)
    is_fresh = all(
        variable.view == view for variable in variables if isinstance(variable, Frontend)
    )
    is_quiet = not any(
        variable is None or isinstance(variable, Sent | Answered) for variable in variables
    )
    return faults == 0 and is_free and is_fresh and is_quiet
