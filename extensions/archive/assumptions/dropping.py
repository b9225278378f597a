"""Builds for each assumption a model in which it does not hold.

The functions here are not defects of the reference: they do what stores and networks promise not
to do.
"""

from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from malachi_model.checker.invariants.bindings import all_invariants
from malachi_model.checker.model.malachi.counterexamples.catalogue import counterexample_named
from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
from malachi_model.checker.model.malachi.defects.seeding import model_with
from malachi_model.checker.rules.rules import Appending
from malachi_model.checker.search.chosen_invariants import judged_by
from malachi_model.checker.search.model import Model, Outcome, Step
from malachi_model.extensions.archive.mechanisms.stepping import relabel
from malachi_model.extensions.archive.mechanisms.variables import Sent
from malachi_model.reference import store
from malachi_model.reference.calling import PendingRead
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec.maps import Map
from malachi_model.spec.premises import events_of
from malachi_model.spec.replies import Appended
from malachi_model.spec.vocabulary import Broker, Offset, Record

Outcomes = Sequence[Outcome]
Copies = Map[Broker, Log]
Replicas = tuple[Broker, ...]
Storing = Callable[..., Appending]


def append_despite_fence(
    original: Storing, copies: Copies, replica_set: Replicas, base: Offset, *given: object
) -> Appending:
    """[ROL-2] Append to a fenced primary, as if the fence had arrived just after its check."""
    primary = copies.get(replica_set[0], Log(base))
    opened = copies.set(replica_set[0], replace(primary, latch=None))
    stored, reply = original(opened, replica_set, base, *given)
    closed = replace(stored[replica_set[0]], latch=primary.latch)
    return stored.set(replica_set[0], closed), reply


def append_at_followers_first(
    original: Storing,
    copies: Copies,
    replica_set: Replicas,
    base: Offset,
    records: tuple[Record, ...],
    reached: frozenset[Broker],
) -> Appending:
    """[ROL-32] Copy a batch to the followers first, and to the primary's own log last.

    If some follower is not reached, the primary does not store the batch.
    """
    stored, reply = original(copies, replica_set, base, records, reached)
    if reached == frozenset(replica_set[1:]) or not isinstance(reply, Appended):
        return stored, reply
    return stored.set(replica_set[0], copies.get(replica_set[0], Log(base))), reply


def acknowledge_alone(
    original: Storing, copies: Copies, replica_set: Replicas, *given: object
) -> Appending:
    """[ROL-32] Acknowledge a batch that the primary stored, even if no majority holds it."""
    stored, reply = original(copies, replica_set, *given)
    if reply != store.NO_QUORUM:
        return stored, reply
    return stored, Appended(Offset(stored[replica_set[0]].end - 1))


def act_on_the_own_view(_: object, front: Frontend, _newest: View) -> Frontend:
    """[HEA-8] Give the coordinator its frontend's view, not the control plane's newest state."""
    return front


def keep_read_after_use(
    _: object, begun: tuple[PendingRead, ...], _place: int
) -> tuple[PendingRead, ...]:
    """[RFR-4] Keep a refresh's read after use, so that the same read can replace the view again."""
    return begun


def with_second_coordinator(model: Model, first: str = "f2", second: str = "f1") -> Model:
    """Return the model with a second coordinator added and its step invariants removed."""
    moved = {"coordinator": "coordinator 2", first: second}

    def rename_variables(names: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(moved.get(name, name) for name in names)

    steps = tuple(
        replace(
            step,
            name=f"the other: {step.name}",
            reads=rename_variables(step.reads),
            writes=rename_variables(step.writes),
            rule=_second_coordinator_rule(step),
            guard=step.guard and replace(step.guard, reads=rename_variables(step.guard.reads)),
        )
        for step in model.steps
        if "coordinator" in step.reads
    )
    initial = {**model.initial, "coordinator 2": None}
    return replace(model, initial=initial, steps=(*model.steps, *steps), step_laws=())


def _second_coordinator_rule(step: Step) -> Callable[..., Outcomes]:
    """Return a step's rule, with its outcomes labelled as those of the second coordinator."""

    def relabelled_rule(*values: Hashable) -> Outcomes:
        found = step.rule(*values)
        return [relabel(each, f"{each.label}, says the other", each.values) for each in found]

    return relabelled_rule


def without_refresh_invariants(model: Model) -> Model:
    """Return the model without the step invariants that apply only to a refresh."""
    every, words = all_invariants(), {"a refresh", "a refresh alone"}
    kept = (each for each in model.step_laws if not {*events_of(every[each.name])} <= words)
    return replace(model, step_laws=tuple(kept))


def with_duplicates(model: Model) -> Model:
    """Return a model in which the network may deliver a batch twice.

    Either the frontend gets the answer to the first delivery, and the duplicate arrives at any
    later time; or it gets only the answer to the second delivery.
    """
    appending = [step for step in model.steps if step.rule_name == "append"]
    doubled = {step.name: _duplicating_step(step) for step in appending}
    initial = {**model.initial, **{_duplicate_name(step): None for step in appending}}
    steps = (doubled.get(step.name, step) for step in model.steps)
    return replace(model, initial=initial, steps=(*steps, *map(_redelivery_step, appending)))


def _duplicate_name(step: Step) -> str:
    """Return the name of the state variable that holds a batch's duplicate while in transit."""
    return f"{step.reads[0]} once more"


def _duplicating_step(step: Step) -> Step:
    """Return the step that delivers a batch, changed so that it may also create a duplicate."""

    def doubling_rule(slot: Hashable, *values: Hashable) -> Outcomes:
        *read, copy = values
        found = step.rule(slot, *read)
        alone = [relabel(each, each.label, (*each.values, copy)) for each in found]
        if not isinstance(slot, Sent) or slot.is_again or copy is not None:
            return alone
        unheard = replace(slot, is_again=True)
        return [
            *alone,
            *(
                relabel(each, f"{each.label}; it will arrive once more", (*each.values, slot))
                for each in found
            ),
            *(
                relabel(
                    each,
                    f"{each.label}, unheard; it will arrive once more",
                    (unheard, *each.values[1:], copy),
                )
                for each in found
            ),
        ]

    copy = _duplicate_name(step)
    return replace(step, reads=(*step.reads, copy), writes=(*step.writes, copy), rule=doubling_rule)


def _redelivery_step(step: Step) -> Step:
    """Return the step that delivers a batch's duplicate, whose answer nobody waits for."""

    def redeliver(copy: Hashable, *values: Hashable) -> Outcomes:
        if not isinstance(copy, Sent):
            return []
        found = step.rule(copy, *values)
        return [
            relabel(each, f"{each.label}, once more", (None, *each.values[1:])) for each in found
        ]

    duplicate = _duplicate_name(step)
    reads, writes = (duplicate, *step.reads[1:]), (duplicate, *step.writes[1:])
    return replace(
        step, name=f"{step.name} once more", reads=reads, writes=writes, rule=redeliver, guard=None
    )


FUNCTIONS: Mapping[str, Callable[..., Any]] = {
    each.__name__: each
    for each in (
        append_despite_fence,
        append_at_followers_first,
        acknowledge_alone,
        act_on_the_own_view,
        keep_read_after_use,
        with_second_coordinator,
        without_refresh_invariants,
        with_duplicates,
    )
} | {each.function.__name__: each.function for each in DEFECTS_BY_NAME.values()}


def model_without_assumption(entry: Mapping[str, Any]) -> Model:
    """Build the model in which an assumption does not hold, from its `assumptions.toml` entry."""
    counterexample = counterexample_named(entry.get("counterexample", ""))
    if counterexample is not None:
        return counterexample.build()
    changes = {rule: FUNCTIONS[name] for rule, name in entry.get("functions", {}).items()}
    invariant = entry.get("invariant", "")
    model = model_with(entry["scope"], changes, tempting=invariant)
    if "surroundings" in entry:
        model = FUNCTIONS[entry["surroundings"]](model)
    return judged_by(model, {invariant}) if invariant else model
