"""Computes everything that a frontend is allowed to do in one call; each option is a `Behaviour`.

The call is first run on the reference. The commands, appends and reads that it sends, and its
reply, are one allowed behaviour. The others come from the choices that `spec.freedoms` leaves open.
For example, a produce that is refused with `sealed` may keep its cached segment or drop it. `turns`
then compares the adapter's messages with these behaviours. Orders and page sizes are too many to
list in advance, so `orders` and `pages` take them from those messages.

- A *view* is a frontend's cached copy of the control plane's metadata. In the mode `raft`, a
  frontend updates it by applying its own commands. A function `bring` replaces that update, and
  `authority` is the control plane's true state.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache, partial
from typing import Any, NamedTuple

from malachi_model.checker.calls import environment, operations
from malachi_model.checker.calls.calls import Answered, Arguments, Effects, Forwarder, Run
from malachi_model.checker.calls.environment import Backend, CommandAnswer
from malachi_model.checker.calls.freedoms import READINGS, alternative_sets
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.calls.serving_calls import SERVING_CALLS, base_of, serving_operation
from malachi_model.checker.calls.wire_values import as_transmitted
from malachi_model.checker.conform.frontend.checking.todays_calls import FREE_READINGS
from malachi_model.checker.conform.frontend.checking.trial_fixes import trial_fix_for, trial_fixes
from malachi_model.checker.conform.frontend.checking.variants import (
    DOCUMENTED,
    DeclaredProtocol,
    Variant,
    apply_to_view,
    call_variants,
)
from malachi_model.checker.json_codecs.wire_codecs import Memoized
from malachi_model.checker.rules.rules import Function, Rules
from malachi_model.reference import refreshing
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command, MergeRanges, SplitRange
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Ok, Refusal, Unexpected
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Millis, RangeId

Choices = frozenset[tuple[object, bool]]
"""A set of pairs: a reading that is all or nothing, and whether the frontend follows it."""


class Behaviour(NamedTuple):
    """One allowed behaviour of a call: the requests it sends, its reply and the new state."""

    exchanges: tuple[environment.RoundTrip, ...]
    reply: object
    front: Frontend
    choices: Choices = frozenset()
    """What a frontend that behaves so has chosen, in this call or an earlier one."""


class PredictionEffects(environment.Environment):
    """The simulated control plane and stores that the reference uses to predict a call."""

    def behaviour(
        self, operation: operations.Operation, frontend: Frontend, reply: object
    ) -> Behaviour:
        """Bundle the requests made so far with a call's reply and final state as a `Behaviour`."""
        reply = operation.settle(as_transmitted(reply))
        return Behaviour(tuple(self.exchanges), reply, frontend)


class CallInput(NamedTuple):
    """A call with its arguments, faults and time, ready to be run on the reference."""

    operation: operations.Operation
    args: Arguments
    faults: tuple[environment.Injected, ...]
    now: Millis

    def with_args(self, **changed: object) -> CallInput:
        """Return this call with some other arguments."""
        return self._replace(args={**self.args, **changed})


def run_on_reference(
    operation: operations.Operation,
    args: Arguments,
    faults: tuple[environment.Injected, ...],
    now: Millis,
    frontend: Frontend,
    backend: Backend,
) -> Behaviour:
    """Run a call on the reference, and return its effects, its reply and the new frontend."""
    effects = PredictionEffects(backend, faults, now)
    return effects.behaviour(operation, *operation.run(frontend, args, effects))


WAYS: Memoized[Behaviour] = Memoized(run_on_reference)
"""Runs a call on the reference with caching: once for each state and environment."""


def predict(call: CallInput, frontend: Frontend, backend: Backend) -> Behaviour:
    """Return what the reference does in a call (requests, reply, new state), with caching."""
    return WAYS(*call, frontend, backend)


def predict_once(call: CallInput, frontend: Frontend, backend: Backend) -> Behaviour:
    """Return what the reference does in a call that will not come again, so without caching."""
    return run_on_reference(*call, frontend, backend)


with_rules: Memoized[operations.Operation] = Memoized(operations.with_rules)


@Memoized
def with_variant(
    operation: operations.Operation, variant: Variant, bring: Function | None = None
) -> operations.Operation:
    """Return the operation with the repair wrappers of `variant` applied to it.

    `bring` computes the view after each command, unless `variant` has its own function for that.
    """
    wrapped = operations.wrap_operation(operation, variant.changes)
    bring = variant.bring or bring
    return wrapped if bring is None else replace(wrapped, run=with_view_update(wrapped, bring))


def with_view_update(operation: operations.Operation, bring: Function) -> Run:
    """Return the call's function, with `bring` computing the view after commands in mode `raft`."""

    def run(frontend: Frontend, args: Arguments, effects: Effects) -> Answered:
        assert isinstance(effects, PredictionEffects), (
            "experimental fixes are run ahead, and never over the wire"
        )

        def command(view: View, command: Command) -> tuple[View, CommandReply]:
            brought, reply = effects.command(view, command)
            answer = effects.exchanges[-1].answer
            assert isinstance(answer, CommandAnswer)
            if effects.backend.mode == "raft" and answer.view == "apply":
                apply = partial(apply_to_view, effects.backend.repairs, effects.now)
                brought = bring(apply, effects.backend.authority, view, command, reply)
            return brought, reply

        return operation.run(frontend, args, Forwarder(effects, command=command))

    return run


Foresee = Callable[[CallInput, Frontend, Backend], Behaviour]
"""A function that predicts the behaviour of a call, given the frontend and the environment."""


class PossibleState(NamedTuple):
    """One state in which the tested frontend may be, given its behaviour so far."""

    front: Frontend
    choices: Choices = frozenset()
    """What the frontend has chosen on the way to this state."""


def allowed_behaviours(
    call: CallInput,
    state: PossibleState,
    backend: Backend,
    predict_call: Foresee,
    protocol: DeclaredProtocol = DOCUMENTED,
) -> Iterator[Behaviour]:
    """Yield each allowed behaviour of a call: its effects, its reply and the new frontend.

    The behaviour of the reference comes first.
    """
    found: list[Behaviour] = []

    def may_have_wrong_view() -> bool:
        return bool(protocol) or any(map(may_mislead_view, found[0].exchanges))

    for operation in allowed_operations(call, state.front, backend, protocol, may_have_wrong_view):
        behaviour = predict_call(call._replace(operation=operation), state.front, backend)
        # Behaviours that differ only in a repair's hidden fields count as one. The first is kept.
        bare = behaviour
        if protocol:
            bare = bare._replace(front=replace(bare.front, durable=NO_MARKS, closed=NO_MARKS))
        if all(behaviours_differ(bare, each) for each in found):
            found.append(bare)
            yield behaviour


NO_MARKS: Map[RangeId, Any] = Map()
PLAIN = Variant()
WITHIN_A_FREEDOM = "F23"
"""The fix of this counterexample is one way to use the freedom `refused`, so any call may."""


def allowed_operations(
    call: CallInput,
    frontend: Frontend,
    backend: Backend,
    protocol: DeclaredProtocol,
    may_have_wrong_view: Callable[[], bool] = lambda: True,
) -> Iterator[operations.Operation]:
    """Yield each allowed implementation of a call in a protocol.

    Those that make the reference's choices come first. After them, `may_have_wrong_view` is asked
    whether the fixes of views are worth trying.
    """
    op = call.operation.name
    if op in SERVING_CALLS:
        base = call._replace(operation=OPERATIONS[base_of(op)])
        forms = allowed_operations(base, frontend, backend, protocol)
        yield from (serving_operation(op, _todays_rules(protocol), one) for one in forms)
        return
    repaired = call_variants(op, protocol, frontend, call.args, backend)
    variants = list(repaired) if protocol else [PLAIN]
    yield from (_implementation(call.operation, (), variant) for variant in variants)
    optional = trial_fixes() if protocol.has_any_trial_fix else (trial_fix_for(WITHIN_A_FREEDOM),)
    if protocol.today:
        optional = ()
    for fix in optional:
        if fix.changes(op) and (not fix.is_of_views or may_have_wrong_view()):
            for variant in variants:
                if fix.bring is None or variant.bring is None:
                    yield _implementation(call.operation, fix.wrappers(op), variant, fix.bring)
    for readings in alternative_sets(op, frontend):
        if protocol.today and not FREE_READINGS.issuperset(readings):
            continue
        for variant in variants:
            yield _implementation(call.operation, readings, variant)


@cache
def _todays_rules(protocol: DeclaredProtocol) -> Rules:
    assert protocol.today, "no other protocol has the calls of the serving path"
    return protocol.today.rules(protocol.repairs, [fix.rules for fix in protocol.fixes])


def _implementation(
    operation: operations.Operation,
    inner: Sequence[Function],
    variant: Variant,
    bring: Function | None = None,
) -> operations.Operation:
    """Return a call wrapped in free choices or an experimental fix, and then in repairs."""
    return with_variant(with_rules(operation, *inner), variant, bring)


def may_mislead_view(exchange: environment.RoundTrip) -> bool:
    """Return whether a request is a command after which the frontend's view may be wrong.

    That is a refused command, or a split or merge that the frontend applies to its own view.
    """
    effect, answer = exchange.effect, exchange.answer
    if not isinstance(effect, environment.CommandEffect) or not isinstance(answer, CommandAnswer):
        return False
    if isinstance(answer.reply, Refusal | Unexpected):
        return True
    return isinstance(effect.command, SplitRange | MergeRanges) and answer.view == "apply"


def behaviours_differ(one: Behaviour, other: Behaviour) -> bool:
    """Return whether two behaviours differ in their reply, resulting state or effects."""
    return (
        one.reply != other.reply
        or one.front != other.front
        or [each.effect for each in one.exchanges] != [each.effect for each in other.exchanges]
    )


def seed_without_end(frontend: Frontend, args: Arguments, _effects: Effects) -> Answered:
    """Run `seed_unrecovered_range` as if the frontend did not know the range's end.

    The frontend keeps its next offset, which only `produce_plan` had raised.
    """
    range_id = args["range"]
    held = frontend.offsets[range_id]
    forgetting = replace(frontend, offsets=frontend.offsets.delete(range_id))
    seeded = refreshing.seed_unrecovered_range(forgetting, range_id, args["min_seq"])
    return replace(seeded, offsets=seeded.offsets.set(range_id, held)), Ok()


UNLEARNED = replace(OPERATIONS["seed_unrecovered_range"], run=seed_without_end)


def planned_ranges(
    call: str, args: Arguments, before: Frontend, after: Frontend, planned: frozenset[RangeId]
) -> frozenset[RangeId]:
    """Return the ranges whose next offset, after this call, comes only from `produce_plan`."""
    if call == "open":
        return frozenset()
    if call == "produce_plan":
        return planned | {range_id for range_id in after.offsets if range_id not in before.offsets}
    confirmed = {args["range"]} if call in ANSWERED else set()
    return frozenset(
        range_id
        for range_id in planned - confirmed
        if after.offsets.get(range_id) == before.offsets.get(range_id)
    )


ANSWERED = frozenset({"adopt_offsets", "seed_range_state", "forget_sealed"})
"""The calls by which a frontend learns where a range ends."""


ALL_OR_NOTHING = tuple(each for each in READINGS if each.is_all_or_nothing)


def consistent_behaviours(
    allowed: Iterable[Behaviour],
    call: CallInput,
    state: PossibleState,
    backend: Backend,
    predict: Foresee,
) -> list[Behaviour]:
    """Return the allowed behaviours that fit a frontend's earlier choices, with its new ones.

    A *reading* is an alternative behaviour that the specification allows, such as lacking a
    safeguard of the reference. Some readings must be followed always or never. A frontend that
    follows one in its first call and not in its second would pass if each call were checked alone.

    So each possible state carries `choices`, a set of (reading, is followed) pairs. A behaviour
    that would put both (r, True) and (r, False) into that set is not allowed.
    """
    behaviours = [
        each._replace(choices=state.choices) if state.choices else each for each in allowed
    ]
    op = call.operation.name
    for reading in ALL_OR_NOTHING:
        if not reading.may_affect(op, state.front):
            continue
        ends = [(False, predict(call, state.front, backend).front)]
        for followed in alternative_sets(op, state.front):
            other = call._replace(operation=with_rules(call.operation, *followed))
            ends.append((reading.function in followed, predict(other, state.front, backend).front))
        chosen = [_with_choice(each, reading.function, ends) for each in behaviours]
        # The dict is smaller than the set if a reading is both followed and not followed.
        behaviours = [each for each in chosen if len(dict(each.choices)) == len(each.choices)]
    return behaviours


Ends = list[tuple[bool, Frontend]]
"""The states in which a call may end, each with whether a reading was followed to get there."""


def _with_choice(behaviour: Behaviour, reading: Callable[..., object], ends: Ends) -> Behaviour:
    """Return a behaviour with its choice about a reading, if only one choice leads to its state."""
    possible = {(reading, is_followed) for is_followed, end in ends if end == behaviour.front}
    if len(possible) != 1:
        return behaviour
    return behaviour._replace(choices=behaviour.choices | possible)
