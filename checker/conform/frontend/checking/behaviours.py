"""Computes everything that a frontend is allowed to do in one call; each option is a `Behaviour`.

The call is first run on the reference. The commands, appends and reads that it sends, and its
reply, are one allowed behaviour. A frontend may also handle ranges in another order, apply the
fix for a known bug, or use a choice that `spec.freedoms` leaves open.

For example, a produce with records for two ranges has one behaviour for each order of its two
appends. `turns` then compares the adapter's messages with these behaviours.

- A *view* is a frontend's cached copy of the control plane's metadata. In the mode `raft`, a
  frontend updates it by applying its own commands. A function `bring` replaces that update, and
  `authority` is the control plane's true state.
- A `KnownCounterexample` is a counterexample for a known bug of Malachi, and its `remedy` is an
  experimental fix. Any frontend may have such a fix, and the run notes whether the bug is open or
  closed.
- A *repair* is a fix that the specification states. It is allowed only if the frontend was seen to
  have it, or if the user requires it.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, partial
from itertools import permutations
from typing import Any, NamedTuple

from malachi_model.checker.conform.frontend.checking.mismatches import unobserved_spec_rules
from malachi_model.checker.conform.frontend.checking.variants import (
    NONE,
    Repairs,
    Variant,
    apply_to_view,
    call_variants,
)
from malachi_model.checker.model.common.wire_codecs import Memoized
from malachi_model.checker.model.malachi.calls import environment, operations
from malachi_model.checker.model.malachi.calls.calls import (
    Answered,
    Arguments,
    Effects,
    Forwarder,
    Run,
)
from malachi_model.checker.model.malachi.calls.environment import Backend, CommandAnswer, ReadEffect
from malachi_model.checker.model.malachi.calls.operations import OPERATIONS
from malachi_model.checker.model.malachi.calls.wire_values import as_transmitted
from malachi_model.checker.model.malachi.counterexamples.catalogue import (
    COUNTEREXAMPLES,
    KnownCounterexample,
)
from malachi_model.checker.model.malachi.mechanisms.freedoms import alternative_sets, compose_rules
from malachi_model.checker.support.values import grouped
from malachi_model.reference import refreshing
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import Command, MergeRanges, SplitRange
from malachi_model.spec.freedoms import READS
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import (
    CommandReply,
    Eof,
    Ok,
    ReadReply,
    Records,
    Refusal,
    Unexpected,
)
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Count, Millis, Offset, RangeId, SegmentId, State

ORDERS = 120
"""How many orders of a call's ranges are tried at most; 120 covers five ranges."""


BugStates = frozenset[tuple[str, bool]]
"""A set of pairs: the name of a counterexample, and whether its bug is closed."""
Choices = frozenset[tuple[object, bool]]
"""A set of pairs: a reading that is all or nothing, and whether the frontend follows it."""


class AppliedCommand(NamedTuple):
    """A command that a frontend applied to its own view, with the views before and after."""

    authority: View
    view: View
    command: Command
    reply: CommandReply
    after: View


class Behaviour(NamedTuple):
    """One allowed behaviour of a call: the requests it sends, its reply and the new state."""

    exchanges: tuple[environment.RoundTrip, ...]
    reply: object
    front: Frontend
    bugs: BugStates = frozenset()
    """The bugs of the documented protocol that this behaviour shows to be open or closed."""
    brought: tuple[AppliedCommand, ...] = ()
    choices: Choices = frozenset()
    """What a frontend that behaves so has chosen, in this call or an earlier one."""


class PredictionEffects(environment.Environment):
    """The simulated control plane and stores that the reference uses to predict a call."""

    brought: tuple[AppliedCommand, ...] = ()

    def command(self, view: View, command: Command) -> tuple[View, CommandReply]:
        """Send a command, and note it in `brought` if `raft` mode applies it to the view."""
        after, reply = super().command(view, command)
        answer = self.exchanges[-1].answer
        assert isinstance(answer, CommandAnswer)
        if self.backend.mode == "raft" and answer.view == "apply":
            applied = AppliedCommand(self.backend.authority, view, command, reply, after)
            self.brought = (*self.brought, applied)
        return after, reply

    def behaviour(
        self, operation: operations.Operation, frontend: Frontend, reply: object
    ) -> Behaviour:
        """Bundle the requests made so far with a call's reply and final state as a `Behaviour`."""
        reply = operation.settle(as_transmitted(reply))
        return Behaviour(tuple(self.exchanges), reply, frontend, brought=self.brought)


class CallInput(NamedTuple):
    """A call with its arguments, faults and time, ready to be run on the reference."""

    operation: operations.Operation
    args: Arguments
    faults: tuple[environment.Injected, ...]
    now: Millis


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


def behaviours_in_other_orders(
    call: CallInput, frontend: Frontend, backend: Backend, repairs: Repairs = NONE
) -> Iterator[Behaviour]:
    """Yield the behaviours of a produce or a heal in up to `ORDERS` other orders of its items."""
    grouped = call.operation.grouped
    if grouped is None:
        return
    groups = grouped.route(frontend, call.args)
    if isinstance(groups, Refusal):
        return
    for tried, order in enumerate(permutations(range(len(groups)))):
        if tried >= ORDERS:
            return
        for run in (grouped.run, *(grouped.others if len(groups) > 1 else ())):
            # The first order with the usual implementation is the reference's own behaviour.
            if tried > 0 or run is not grouped.run:
                ordered = operation_in_order(call.operation.name, order, run)
                for variant in call_variants(ordered.name, repairs, frontend, call.args, backend):
                    yield run_on_reference(
                        *call._replace(operation=with_variant(ordered, variant)), frontend, backend
                    )


@cache
def operation_in_order(
    op: str, order: tuple[int, ...], run: operations.GroupsRun
) -> operations.Operation:
    """Return the operation `op`, changed to handle its ranges or segments in the given order."""

    def run_in_order(frontend: Frontend, args: Arguments, effects: Effects) -> Answered:
        """Run the call with its groups of items in the given order."""
        groups: Any = operations.GROUPED[op].route(frontend, args)
        return run(frontend, [groups[at] for at in order if at < len(groups)], effects)

    return replace(OPERATIONS[op], run=run_in_order)


@Memoized
def with_variant(
    operation: operations.Operation, variant: Variant, bring: "Function | None" = None
) -> operations.Operation:
    """Return the operation with the repair wrappers of `variant` applied to it.

    `bring` computes the view after each command, unless `variant` has its own function for that.
    """
    wrapped = operations.wrap_operation(operation, variant.changes)
    bring = variant.bring or bring
    return wrapped if bring is None else replace(wrapped, run=with_view_update(wrapped, bring))


Function = Callable[..., Any]


@dataclass(frozen=True, slots=True)
class RemediedCall:
    """A version of a call that includes the fix for one or more counterexamples."""

    counterexamples: tuple[str, ...]
    """The names of the counterexamples that this fix removes; one fix may remove several."""
    operation: operations.Operation
    is_of_views: bool = False
    """Whether the fix matters only after a refused command, a split or a merge.

    A split or merge counts only if the frontend applies it to its own view.
    """
    bring: Function | None = None
    """The function that computes the view after a command, if the fix changes only that."""

    def can_differ(self, documented: Behaviour) -> bool:
        """Return whether the fix might change the documented behaviour, and so must be tried."""
        return self.bring is None or any(
            self.bring(None, each.authority, each.view, each.command, each.reply) != each.after
            for each in documented.brought
        )


@cache
def remedied_calls() -> Mapping[str, tuple[RemediedCall, ...]]:
    """Map each call to its versions that include a fix.

    Only fixes that need no change outside the frontend are used.
    """
    found: dict[tuple[str, Function], RemediedCall] = {}
    for counterexample in COUNTEREXAMPLES:
        for rule, call in calls_of(counterexample):
            # Several counterexamples may share a fix, which is then tried only once.
            key = call.operation.name, rule
            names = found[key].counterexamples if key in found else ()
            found[key] = replace(call, counterexamples=(*names, counterexample.name))
    calls = grouped((each.operation.name, each) for each in found.values())
    return {op: tuple(versions) for op, versions in calls.items()}


def calls_of(counterexample: KnownCounterexample) -> Iterator[tuple[Function, RemediedCall]]:
    """Yield a (wrapper, fixed call) pair for each call that a counterexample's fix changes.

    A fix that cannot be observed in a frontend alone, or is harmful there, yields nothing.
    """
    remedy = counterexample.remedy
    if (
        remedy is None
        or remedy.is_harmful_alone
        or unobserved_spec_rules().keys() >= {*remedy.amends}
    ):
        return
    if "command" in remedy.functions:  # it needs the control plane too, so no frontend closes it
        return
    rules = {name: rule for name, rule in remedy.functions.items() if callable(rule)}
    wrapper_by_call = {
        op: rules[name] for op in OPERATIONS if (name := operations.ALIKE.get(op, op)) in rules
    }
    is_of_views = False
    if wrapper_by_call and remedy.is_of_any_call:
        # The fix is written for one call, and applies to all that make the same kind of request.
        ((op, rule), *_) = wrapper_by_call.items()
        kind = OPERATIONS[op].effects[0]
        wrapper_by_call = {op: rule for op, each in OPERATIONS.items() if kind in each.effects}
        is_of_views = kind == "command"
    for op, rule in wrapper_by_call.items():
        yield rule, RemediedCall((), operations.operation_with(op, rule), is_of_views)
    # A fix that changes calls of its own only borrows `bring` from another fix.
    if not wrapper_by_call and (bring := rules.get("bring")) is not None:
        for each in OPERATIONS.values():
            if "command" in each.effects:
                run = with_view_update(each, bring)
                yield bring, RemediedCall((), replace(each, run=run, grouped=None), True, bring)


def with_view_update(operation: operations.Operation, bring: Function) -> Run:
    """Return the call's function, with `bring` computing the view after commands in mode `raft`."""

    def run(frontend: Frontend, args: Arguments, effects: Effects) -> Answered:
        """Run the call, with `bring` computing the view after commands in the mode `raft`."""
        assert isinstance(effects, PredictionEffects), (
            "experimental fixes are run ahead, and never over the wire"
        )

        def command(view: View, command: Command) -> tuple[View, CommandReply]:
            """Send a command; in the mode `raft`, let `bring` compute the new view."""
            brought, reply = effects.command(view, command)
            answer = effects.exchanges[-1].answer
            assert isinstance(answer, CommandAnswer)
            if effects.backend.mode == "raft" and answer.view == "apply":
                apply = partial(apply_to_view, effects.backend.repairs, effects.now)
                brought = bring(apply, effects.backend.authority, view, command, reply)
            return brought, reply

        return operation.run(frontend, args, Forwarder(effects, command=command))

    return run


Reads = Sequence[ReadEffect]
"""The read requests that the tested frontend sent to stores during one call."""
Foresee = Callable[[CallInput, Frontend, Backend], Behaviour]
"""A function that predicts the behaviour of a call, given the frontend and the environment."""


class PossibleState(NamedTuple):
    """One state in which the tested frontend may be, given its behaviour so far."""

    front: Frontend
    bugs: BugStates = frozenset()
    """The counterexamples tested on the way here, each with whether its bug is closed."""
    choices: Choices = frozenset()
    """What the frontend has chosen on the way to this state."""


def allowed_behaviours(
    call: CallInput,
    state: PossibleState,
    backend: Backend,
    predict_call: Foresee,
    repairs: Repairs = NONE,
    reads: Reads = (),
) -> Iterator[Behaviour]:
    """Yield each allowed behaviour of a call: its effects, its reply and the new frontend.

    The behaviour that follows all of the frontend's repairs comes first.
    """
    if not repairs:
        yield from unrepaired_behaviours(call, state, backend, predict_call)
        return
    found: list[Behaviour] = []
    for operation in allowed_operations(call, state.front, backend, repairs, reads):
        behaviour = predict_call(call._replace(operation=operation), state.front, backend)
        # Behaviours that differ only in a repair's hidden fields count as one. The first is kept,
        # because it has the most repairs, and so the most in those fields.
        bare = behaviour._replace(front=replace(behaviour.front, durable=NO_MARKS, closed=NO_MARKS))
        if all(behaviours_differ(bare, each) for each in found):
            found.append(bare)
            yield behaviour


NO_MARKS: Map[RangeId, Any] = Map()


def allowed_operations(
    call: CallInput, frontend: Frontend, backend: Backend, repairs: Repairs, reads: Reads = ()
) -> Iterator[operations.Operation]:
    """Yield each allowed implementation of a call, for a frontend with these repairs.

    The implementations that only have repairs come first. Then each is combined with each fix,
    and with each choice that the specification leaves open.
    """
    op = call.operation.name
    variants = tuple(call_variants(op, repairs, frontend, call.args, backend, reads))
    yield from (with_variant(call.operation, variant) for variant in variants)
    for alternative in alternative_calls(op, frontend):
        for variant in variants:
            if alternative.bring is None:
                yield with_variant(alternative.operation, variant)
            elif variant.bring is None:
                yield with_variant(call.operation, variant, alternative.bring)


def unrepaired_behaviours(
    call: CallInput, state: PossibleState, backend: Backend, predict_call: Foresee
) -> Iterator[Behaviour]:
    """Yield the allowed behaviours of a call for a frontend without repairs.

    The documented behaviour comes first. The others come from fixes, and from choices that the
    specification leaves open.
    """
    documented = predict_call(call, state.front, backend)
    differing: list[tuple[RemediedCall, Behaviour]] = []
    may_have_wrong_view = any(may_mislead_view(alternative) for alternative in documented.exchanges)
    for alternative in alternative_calls(call.operation.name, state.front):
        if (may_have_wrong_view or not alternative.is_of_views) and alternative.can_differ(
            documented
        ):
            other = predict_call(
                call._replace(operation=alternative.operation), state.front, backend
            )
            if behaviours_differ(documented, other):
                differing.append((alternative, other))
    if not differing and not state.bugs:
        yield documented
        return
    # Where a fix makes a difference, this call shows whether the frontend has it. The documented
    # behaviour marks the bug as open (False), and the fixed one as closed (True).
    names = {name for alternative, _ in differing for name in alternative.counterexamples}
    yield documented._replace(bugs=state.bugs | {(name, False) for name in names})
    for alternative, other in differing:
        yield other._replace(
            bugs=state.bugs | {(name, True) for name in alternative.counterexamples}
        )


def alternative_calls(op: str, frontend: Frontend) -> tuple[RemediedCall, ...]:
    """Return the other allowed implementations of a call, beside the documented one.

    They apply a fix, or make a choice that the specification leaves open.
    """
    alternatives = (with_free_choices(op, each) for each in alternative_sets(op, frontend))
    return *remedied_calls().get(op, ()), *alternatives


@cache
def with_free_choices(op: str, chosen: tuple[Function, ...]) -> RemediedCall:
    """Return the call `op` with the rules `chosen`, where the specification leaves a choice."""
    return RemediedCall((), operations.operation_with(op, compose_rules(chosen)))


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


class StoreRead(NamedTuple):
    """A read that a frontend sent to a store, and the store's reply."""

    effect: ReadEffect
    answer: ReadReply
    is_true: bool
    """Whether the reply is the store's real content, and not an injected fault."""


class ReplayingStores(PredictionEffects):
    """Simulated stores that repeat the injected faults that the tested frontend's reads got.

    Any other read returns what the store holds.
    """

    def __init__(
        self,
        call: CallInput,
        backend: Backend,
        store_reads: list[StoreRead],
        knows: Frontend | None = None,
        *,
        cuts_sealed: bool = False,
        spares_heard: bool = False,
    ) -> None:
        super().__init__(backend, (), call.now)
        self._store_reads = store_reads
        self._limiting_frontend = knows
        """If set, reads of an active segment stop at the end that this frontend knows."""
        self._cuts_sealed = cuts_sealed
        """Whether reads of a sealed segment stop there too."""
        self._spares_heard = spares_heard
        """Whether the records that the frontend did get from a store are kept all the same."""

    def read(
        self, broker: Broker, segment_id: SegmentId, offset: Offset, max_records: Count
    ) -> ReadReply:
        """Read from the store, or repeat the fault if the frontend got only faults there."""
        place = segment_id, offset
        same_reads = [
            each for each in self._store_reads if (each.effect.segment, each.effect.offset) == place
        ]
        if same_reads and not any(each.is_true for each in same_reads):
            return same_reads[-1].answer
        effect = ReadEffect(broker, segment_id, offset, max_records)
        answer = environment.perform_request(
            self.backend, effect, None, self.backend.authority, None
        ).answer
        assert isinstance(answer, ReadReply)
        if self._limiting_frontend is None:
            return answer
        spared = {
            record.offset
            for each in (self._store_reads if self._spares_heard else ())
            if each.effect.segment == segment_id and isinstance(each.answer, Records)
            for record in each.answer.records
        }
        return cut_at_known_end(
            self._limiting_frontend, segment_id, answer, spared, cuts_sealed=self._cuts_sealed
        )


def cut_at_known_end(
    frontend: Frontend,
    segment_id: SegmentId,
    answer: ReadReply,
    spared: Collection[Offset | None] = (),
    *,
    cuts_sealed: bool = False,
) -> ReadReply:
    """Drop the records past the end that the frontend knows; by default, of an active segment.

    The records at the offsets `spared` stay.
    """
    range_id = segment_id.range_id
    segment = metadata_of(frontend.view, range_id.topic).segments[segment_id]
    if not isinstance(answer, Records) or not (cuts_sealed or segment.state is State.ACTIVE):
        return answer
    end = max(frontend.offsets.get(range_id, 0), frontend.durable.get(range_id, 0))
    kept = tuple(
        each for each in answer.records if (each.offset or 0) < end or each.offset in spared
    )
    return Eof() if cuts_sealed and not kept else Records(kept)


def allowed_read_results(
    call: CallInput,
    frontends: list[Frontend],
    backend: Backend,
    store_reads: list[StoreRead],
    repairs: Repairs,
) -> list[Behaviour]:
    """Return the allowed behaviours of a read call, given what the stores answered to it.

    The call may return the correct page, or the error of a store.
    """
    found: list[Behaviour] = []
    for frontend in frontends:
        effects = [read.effect for read in store_reads]
        for operation in allowed_operations(call, frontend, backend, repairs, effects):
            # A demanded repair may have to read a sealed segment past the counter.
            cuts = not repairs.demanded
            # A frontend may serve all that the stores have, or stop at the end that it knows: in
            # the active segment only, or in sealed segments too.
            stores = (
                ReplayingStores(call, backend, store_reads),
                ReplayingStores(call, backend, store_reads, frontend),
                ReplayingStores(call, backend, store_reads, frontend, cuts_sealed=cuts),
                # One page may pass the counter of one range, and stop at that of another.
                ReplayingStores(
                    call, backend, store_reads, frontend, cuts_sealed=cuts, spares_heard=True
                ),
            )
            found += (
                each.behaviour(operation, *operation.run(frontend, call.args, each))
                for each in stores
            )
        found.extend(
            Behaviour((), each.answer, frontend)
            for each in store_reads
            if isinstance(each.answer, Refusal)
        )
    return found


def is_read_allowed(frontend: Frontend, op: str, range_id: RangeId, effect: ReadEffect) -> bool:
    """Return whether a call that reads a range may send this read request to a store.

    The read must go to a replica of a segment of the range or of one of its ancestors.
    """
    metadata = metadata_of(frontend.view, range_id.topic)
    block, segment = metadata.ranges.get(range_id), metadata.segments.get(effect.segment)
    return (
        op in READS.calls
        and block is not None
        and segment is not None
        and segment.range_id in {*block.parents, range_id}
        and effect.primary in segment.replica_set
    )
