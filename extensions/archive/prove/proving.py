"""Proves that each step of the model preserves the invariants, from any state where they hold.

The invariants are those of `spec.laws` and `spec.laws.supporting`. If they hold initially, and each
step preserves them all, they hold in every state of every run, however long.

Each invariant concerns only a few variables of the state: the control plane's list of segments, one
frontend, the copies of one segment, one message, or two batches. A step writes a few variables, and
an invariant whose variables are all unchanged still holds. So it is enough to look at the variables
that a step reads and writes, at the list of segments, and at any one untouched variable that an
invariant relates to a written one.

If copies change, that untouched variable is another batch or fence (see `add_other_message`). If
the list of segments changes, it is any frontend, message, read or view. One invariant says that
each step only lets the list grow, and the obligation `growth` (see `obligations`) shows that growth
keeps those variables consistent with it.

The numbers of frontends, batches and messages are unbounded, and all integers are unknowns. Only
the number of segments of the range is bounded. A step that would exceed this bound is not covered,
and neither are steps that the model does not have.

A start state has a concrete structure with unknown integers (see `start_states`), and each step
must end in such a structure (see `closure`). The step is the model's own and runs the reference;
each comparison forks the execution path. At the end of each path, each invariant runs on the same
unknowns. If it can be false, the solver supplies integers for which it is.

A state (`Parts`) maps the names of variables to values: "control" is the control plane, "f1" and
"f2" are the frontends, and "s0", "s1" and so on hold the copies of the segment with that number.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing
from dataclasses import dataclass, field, replace
from functools import partial
from inspect import isfunction
from itertools import combinations
from types import ModuleType
from typing import cast

from malachi_model.checker.calls.event_recorder import Recorder
from malachi_model.checker.invariants.bindings import bindings_of
from malachi_model.checker.invariants.projection import seen_by
from malachi_model.checker.invariants.queries import Queries
from malachi_model.checker.prove.engine.implication import NEVER_TAKEN, wall_seconds
from malachi_model.checker.prove.engine.integers import NotSymbolicError
from malachi_model.checker.prove.engine.loops import watching_loops
from malachi_model.checker.prove.engine.paths import Draw, Explorer, ReplayedDraw, using_draw
from malachi_model.checker.prove.engine.solving import Hearer, Solver, UndecidedError
from malachi_model.checker.prove.engine.stand_ins import RunTuple, symbolic_lengths
from malachi_model.checker.rules.first_topic import RANGE, segment_of
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.search.model import After, Model, Outcome, Parts, Step, StepLaw
from malachi_model.extensions.archive.mechanisms.settings import ScopeSettings
from malachi_model.extensions.archive.mechanisms.variables import (
    Answered,
    Copies,
    Fence,
    Reading,
    Sent,
    stored_in,
    topic_listing,
)
from malachi_model.extensions.archive.prove import start_states
from malachi_model.extensions.archive.prove.closure import SHAPE, SHAPE_RULE_ID, has_assumed_form
from malachi_model.extensions.archive.scopes.building import build_model
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.producing import encoded_size
from malachi_model.reference.vnodes import View
from malachi_model.spec.laws import producing, ranges, refreshing, rolling, supporting
from malachi_model.spec.premises import Judgement, clause_cited
from malachi_model.spec.replies import Appended, Sealed
from malachi_model.spec.truth import Acknowledged, Listing, Stored
from malachi_model.spec.vocabulary import ByteSize, Offset


@dataclass(frozen=True, slots=True)
class Claim:
    """Something to prove: that an invariant holds for specific arguments.

    The invariant is not evaluated until `holds` is called.
    """

    invariant: str
    rule_id: str
    holds: Callable[[], bool]


LISTING_INVARIANTS: tuple[Judgement, ...] = (
    ranges.the_segments_of_a_range_tile_its_offsets,
    ranges.a_range_has_at_most_one_head,
    supporting.segments_are_numbered_without_a_gap,
    supporting.no_segment_ends_before_it_begins,
)
FRONT_INVARIANTS: tuple[Judgement, ...] = (
    supporting.a_frontend_names_segments_where_they_begin,
    supporting.a_frontend_skips_no_sequence,
    supporting.nobody_counts_before_the_first_segment,
    supporting.a_view_lists_what_the_control_plane_does,
)


def invariants_in(module: ModuleType) -> tuple[Judgement, ...]:
    """Return a module's invariants: the functions whose docstring begins with a rule id."""
    own = (
        each for each in vars(module).values() if getattr(each, "__module__", "") == module.__name__
    )
    return tuple(each for each in own if isfunction(each) and (each.__doc__ or "").startswith("["))


def claim(invariant: Judgement, *shown: object) -> Claim:
    """Return a `Claim`, to be proved later, that an invariant holds for these arguments."""
    return Claim(invariant.__name__, clause_cited(invariant), lambda: invariant(*shown))


def shape_claim(*changes: tuple[object, object]) -> Claim:
    """Return the claim that each (old, new) change leaves a value in the form the proof assumes."""
    return Claim(SHAPE, SHAPE_RULE_ID, lambda: all(has_assumed_form(*each) for each in changes))


def call_claims(calls: Recorder, *invariants: Judgement) -> Iterator[Claim]:
    """Yield a claim for each of the given invariants about the calls that a frontend made.

    `invariants/table.py` says how each invariant gets its arguments from the calls' events.
    """
    for invariant in invariants:
        binding = bindings_of(invariant)[-1]
        holds = partial(binding.holds_in, calls.events, Queries())
        yield Claim(invariant.__name__, clause_cited(invariant), holds)


def step_claims(
    step: Step, invariants: tuple[StepLaw, ...], before: Parts, after: Parts
) -> Iterator[Claim]:
    """Yield a claim for each step invariant that applies to this step."""
    for invariant in invariants:
        if step.rule_name in invariant.rule_names:
            holds = partial(invariant.holds, step, before, after)
            yield Claim(invariant.name, invariant.clause, holds)


def offset_and_size_claims(
    step: Step, before: Parts, after: Parts, size: ByteSize
) -> Iterator[Claim]:
    """Yield the claims about offsets and byte counts for a step that sends a batch or a seal."""
    # These steps have the frontend as their first variable, and the batch or fence as their second.
    match step.rule_name:
        case "plan" | "open" if isinstance(sent := after[step.writes[1]], Sent):
            name = step.writes[0]
            was, now = cast("Frontend", before[name]), cast("Frontend", after[name])
            seen = seen_by(now, RANGE)
            yield claim(supporting.a_plan_tallies_what_it_sends, seen_by(was, RANGE), size, seen)
            yield claim(supporting.a_full_head_owes_a_roll, now.options.segment_max_bytes, seen)
            yield claim(supporting.a_batch_is_planned_below_the_counter, sent.dispatch, seen)
        case "record" | "record unheard":
            fence = cast("Fence", before[step.reads[1]])
            listings = (
                topic_listing(cast("View", variables["control"])) for variables in (before, after)
            )
            known, listed = listings
            yield claim(
                supporting.a_recorded_seal_has_the_bytes_of_the_answer, known, fence.closing, listed
            )
        case _:
            pass


def state_claims(step: Step, before: Parts, after: Parts) -> Iterator[Claim]:
    """Yield the claims that the state invariants which a step can affect still hold after it."""
    listed = topic_listing(cast("View", after["control"]))
    if "control" in step.writes:
        known = topic_listing(cast("View", before["control"]))
        yield claim(supporting.a_listing_only_grows, known, listed)
        for invariant in LISTING_INVARIANTS:
            yield claim(invariant, listed)
    for name in step.writes:
        yield from _variable_claims(after[name], listed)
    for name, value in after.items():
        if isinstance(value, Copies):
            yield from _copies_claims(int(name[1:]), value, listed)
    yield from _message_claims(after)


def all_state_claims(variables: Parts) -> Iterator[Claim]:
    """Yield all state invariants that apply to a whole or partial state, as claims to prove."""
    listed = topic_listing(cast("View", variables["control"]))
    for invariant in LISTING_INVARIANTS:
        yield claim(invariant, listed)
    for name, value in variables.items():
        yield from _variable_claims(value, listed)
        if isinstance(value, Copies):
            yield from _copies_claims(int(name[1:]), value, listed)
        if batch := appended_offsets(value):
            yield claim(producing.acknowledged_records_lie_below_the_edge, listed, batch)
    yield from _message_claims(variables)


def holds_in_state(invariant: str, variables: Parts) -> bool:
    """Return whether the named state invariant holds in a whole or partial state."""
    return all(each.holds() for each in all_state_claims(variables) if each.invariant == invariant)


def violated_invariants(variables: Parts) -> tuple[str, ...]:
    """Name the invariants that a state breaks. A state without a control plane is not checked."""
    if "control" not in variables:
        return ()
    return tuple(
        sorted({each.invariant for each in all_state_claims(variables) if not each.holds()})
    )


def _variable_claims(value: object, listed: Listing) -> Iterator[Claim]:
    """Yield the claims about a state variable that holds a frontend, a message or a read view."""
    match value:
        case Frontend():
            yield from frontend_claims(value, listed)
        case Sent(dispatch) | Answered(dispatch):
            invariant = supporting.a_message_names_its_segment_where_it_begins
            yield claim(invariant, dispatch.segment_id, dispatch.base_offset, listed)
        case Fence(roll):
            invariant = supporting.a_message_names_its_segment_where_it_begins
            yield claim(invariant, roll.segment_id, roll.start_offset, listed)
        case Reading(_, View() as view):
            yield from view_claims(view)
            yield view_subset_claim(view, listed)
        case _:
            pass


def frontend_claims(front: Frontend, listed: Listing) -> Iterator[Claim]:
    """Yield the invariants to prove about a frontend, given the control plane's segments."""

    def holds(invariant: Judgement) -> bool:
        return invariant(seen_by(front, RANGE), listed)

    for invariant in FRONT_INVARIANTS:
        yield Claim(invariant.__name__, clause_cited(invariant), partial(holds, invariant))
    yield from view_claims(front.view)


def view_claims(view: View) -> Iterator[Claim]:
    """Yield the claim that the segments in a view form a valid list of segments."""
    invariant = supporting.a_view_is_a_listing_of_its_time
    yield Claim(invariant.__name__, clause_cited(invariant), lambda: invariant(topic_listing(view)))


def view_subset_claim(view: View, listed: Listing) -> Claim:
    """Return the claim that a view lists only what the control plane lists."""
    invariant = supporting.a_view_lists_what_the_control_plane_does
    return Claim(
        invariant.__name__,
        clause_cited(invariant),
        lambda: supporting.is_of(topic_listing(view), listed),
    )


def _copies_claims(place: int, copies: Copies, listed: Listing) -> Iterator[Claim]:
    """Yield the claims about the copies of segment number `place`: start, length and fences."""
    stored, segment_id = stored_in(copies), segment_of(place)
    yield claim(supporting.a_copy_begins_where_its_segment_is_listed, segment_id, stored, listed)
    yield claim(rolling.a_sealed_length_is_what_closing_answered, listed, segment_id, stored)
    for copy in stored:
        yield claim(supporting.a_latch_names_the_end_of_its_log, copy)


def _message_claims(after: Parts) -> Iterator[Claim]:
    """Yield the claims that the stores' answers agree with their copies and with each other."""
    placed = {name: batch for name, value in after.items() if (batch := appended_offsets(value))}
    for name, value in after.items():
        if isinstance(value, Fence) and value.closed is not None:
            copies = _stored_copies(after, value.roll.segment_id.seq)
            yield claim(
                supporting.an_answered_fence_tells_the_latch_of_its_primary, value.closing, copies
            )
        if (batch := placed.get(name)) and f"s{batch.segment_id.seq}" in after:
            copies = _stored_copies(after, batch.segment_id.seq)
            yield claim(supporting.an_answered_batch_lies_in_every_copy_that_counts, batch, copies)
        if (
            isinstance(value, Answered)
            and isinstance(value.reply, Sealed)
            and f"s{value.dispatch.segment_id.seq}" in after
        ):
            copies = _stored_copies(after, value.dispatch.segment_id.seq)
            yield claim(
                supporting.a_refusal_names_the_end_of_its_primary, value.reply.end_offset, copies
            )
    for pair in combinations(placed.values(), 2):
        yield claim(supporting.no_offset_is_acknowledged_twice, *pair)


def appended_offsets(value: object) -> Acknowledged | None:
    """Return the offsets of a batch that its primary has appended; None for anything else."""
    match value:
        case Answered(dispatch, Appended(last)):
            first = Offset(last - dispatch.count + 1)
            return Acknowledged(dispatch.segment_id, first, last, dispatch.records)
        case Acknowledged():
            return value
        case _:
            return None


def _stored_copies(variables: Parts, place: int) -> Stored | None:
    """Return what the replicas store of the segment numbered `place`; None if it has no copies."""
    copies = variables.get(f"s{place}")
    return stored_in(copies) if isinstance(copies, Copies) else None


@dataclass(frozen=True, slots=True)
class ProofStep:
    """One outcome of a proof step: the states before and after, and the invariants to prove."""

    label: str
    before: Parts
    after: Parts
    claims: tuple[Claim, ...]


Drawers = Callable[[Draw], start_states.StateDrawer]
"""A function that creates the `StateDrawer`, which generates symbolic start states.

It fixes how many segments those states have, and which invariants they satisfy.
"""
Obligation = Callable[[Draw], Iterable[ProofStep]]
"""A proof obligation: creates a symbolic state, takes a step and yields the step's outcomes.

It yields nothing if the step is not enabled in that state.
"""


@dataclass(frozen=True, slots=True)
class StepCounterexample:
    """A counterexample to a proof step: the choices and integers that make an invariant fail."""

    picks: Mapping[str, int]
    values: Mapping[str, int]


@dataclass(slots=True)
class Attempt:
    """The proof result of one invariant for one obligation."""

    invariant: str
    rule_id: str
    paths: int = 0
    seconds: float = 0.0
    refuted: StepCounterexample | None = None
    unknown: str | None = None


@dataclass(slots=True)
class ObligationResult:
    """The proof results of all invariants for one obligation."""

    name: str
    shapes: int = 0
    paths: int = 0
    seconds: float = 0.0
    unknown: str | None = None
    invariants: dict[str, Attempt] = field(default_factory=dict)


def proof_settings(segments: int) -> ScopeSettings:
    """Return the settings of the proved model, with every step and fault that the proof covers."""
    # Two frontends have one batch each. Only f1 refreshes its view, since f2's steps are not
    # proved.
    return ScopeSettings(
        batches=((1,), (1,)), segments=segments, refreshes=(1, 0), sweepers=("f1",), faults=1
    )


def model_for(rules: Rules, segments: int) -> Model:
    """Return the model whose steps are proved, built from the given rules.

    Its frontends keep no journal (see `obligations.CUT`), so the invariant on what the journal
    takes is left out: it would hold vacuously.
    """
    model = build_model("prove", proof_settings(segments), rules)
    vacuous = refreshing.the_journal_takes_what_changed_the_view.__name__
    return replace(model, step_laws=tuple(it for it in model.step_laws if it.name != vacuous))


def steps_to_prove(model: Model) -> tuple[Step, ...]:
    """Return the steps that the proof covers, without the second frontend's symmetric ones."""
    return tuple(
        step
        for step in model.steps
        if not any(variable.startswith("f2") for variable in step.reads)
        and step.rule_name in start_states.STATES_BEFORE
    )


def obligation_of(model: Model, step: Step, cast: Drawers) -> Obligation:
    """Return the obligation that a step preserves the invariants, from any valid state."""

    def step_from_any_state(draw: Draw) -> Iterable[ProofStep]:
        state = start_states.StepState(cast(draw), step)
        try:
            start_states.STATES_BEFORE[step.rule_name](state)
        except start_states.StepDisabledError:
            return
        taken, size = step, ByteSize(0)
        if step.rule_name in {"plan", "open", "open unheard"}:
            batch = state.cast.any_records("batch")
            taken = start_states.step_with_records(step, RunTuple([batch]))
            size = encoded_size(batch)
        before = dict(state.variables)
        for outcome in taken.rule(*(before[variable] for variable in step.reads)):
            after = _state_after(before, step, outcome)
            claims = (
                *step_claims(step, model.step_laws, before, after),
                *offset_and_size_claims(step, before, after, size),
                *state_claims(step, before, after),
                shape_claim(*((before.get(name), after[name]) for name in step.writes)),
            )
            yield ProofStep(outcome.label, before, after, claims)

    return step_from_any_state


def _state_after(before: Parts, step: Step, outcome: Outcome) -> Parts:
    after = After(before)
    after.update(zip(step.writes, outcome.values, strict=True))
    after.outcome = outcome
    return after


def prove_obligation(
    name: str,
    stage: Obligation,
    is_wanted: Callable[[str], bool] = lambda _invariant: True,
    timeout: float = 300.0,
    hear: Hearer | None = None,
) -> ObligationResult:
    """Try to prove the obligation `stage` by checking its claims on every execution path.

    `is_wanted` selects invariants by name. `hear` gets each solver query with its answer.
    """
    worked = ObligationResult(name)
    explorer = Explorer(Solver(timeout, hear))
    started = wall_seconds()
    shapes: set[frozenset[tuple[str, int]]] = set()
    is_taken = False
    paths = explorer.paths(lambda: tuple(stage(explorer)))
    with symbolic_lengths(), watching_loops() as loops, closing(paths):
        try:
            for path in paths:
                worked.paths += 1
                is_taken = is_taken or bool(path.outcome)
                shapes.add(frozenset(path.picks.items()))
                for claim in (each for taken in path.outcome for each in taken.claims):
                    if is_wanted(claim.invariant):
                        judged = worked.invariants.setdefault(
                            claim.invariant, Attempt(claim.invariant, claim.rule_id)
                        )
                        _attempt_claim(explorer, claim, judged, path.picks)
        except UndecidedError as error:
            worked.unknown = str(error)
        except NotSymbolicError as error:
            worked.unknown = f"the reference cannot run on unknown values: {error}"
    worked.unknown = worked.unknown or loops.doubt
    if not is_taken and worked.unknown is None:
        worked.unknown = NEVER_TAKEN
    worked.shapes = len(shapes)
    worked.seconds = wall_seconds() - started
    return worked


def _attempt_claim(
    explorer: Explorer, claim: Claim, judged: Attempt, picks: Mapping[str, int]
) -> None:
    """Search the current path for values that refute a claim, and record the result in `judged`."""
    if judged.refuted is not None:
        return
    judged.paths += 1
    started = wall_seconds()
    try:
        for branch in explorer.branches(claim.holds):
            if not branch.outcome:
                judged.refuted = StepCounterexample({**picks, **branch.picks}, branch.witness)
                break
    except UndecidedError as error:
        judged.unknown = str(error)
    judged.seconds += wall_seconds() - started


def replay_refuted(stage: Obligation, refuted: StepCounterexample, invariant: str) -> ProofStep:
    """Replay a counterexample on concrete integers, and return the step that breaks `invariant`."""
    draw = ReplayedDraw(refuted.values, refuted.picks)
    with symbolic_lengths(), using_draw(draw):
        for taken in stage(draw):
            if not all(claim.holds() for claim in taken.claims if claim.invariant == invariant):
                return taken
    raise AssertionError(
        f"{invariant} holds when its counterexample is replayed on concrete integers"
    )
