"""A lemma that summarises some helper functions of the reference for the durability proof.

The lemma says that these helpers only change a frontend's counters and similar fields, and drop its
cached segments and pending rolls.

Each call of such a helper would triple the execution paths of its caller. So one step runs the
helpers on an arbitrary frontend, and proves the lemma. The other steps replace each helper by a
stub that may do anything the lemma allows, which includes what the helper really does.

`seal_at_highest` has a summary too, since it takes a path for each order of its answers.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager
from dataclasses import fields
from functools import partial
from importlib import import_module
from pkgutil import iter_modules
from typing import Any, NamedTuple, cast

from malachi_model import reference
from malachi_model.checker.calls.unread_fields import UNREAD
from malachi_model.checker.prove.engine.formulas import smt_term
from malachi_model.checker.prove.engine.paths import Draw, ExcludedError, active_draw
from malachi_model.checker.prove.engine.stand_ins import LazyMap, LazyRanges
from malachi_model.checker.prove.repaired import invariant
from malachi_model.checker.prove.repaired.invariant import Claim
from malachi_model.checker.prove.repaired.scenes import RANGE, AnySubset, Scene, any_integer
from malachi_model.checker.prove.repaired.symbols import broker_number, broker_numbers
from malachi_model.checker.support.formulas import any_of, ascending, equal
from malachi_model.checker.versions.patching import Patch, replaced
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import FenceAnswer, seal_at_highest
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.commands import Command, SealSegment, SetSegmentReplicas
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Fencing, Millis, RangeId, Segment, SegmentId

_CACHE_IGNORES = ("import_module", "iter_modules", "reference")  # see `MODULES`

MODULES = {
    each.name: import_module(f"{reference.__name__}.{each.name}")
    for each in iter_modules(reference.__path__)
    if not each.ispkg  # the one package is the target protocol, which has its own proof
}
"""The modules of Malachi's protocol, by names such as `store`.

The cache key of a proof covers these. It must not cover the package `reference` itself, whose
attributes depend on what happens to be imported.
"""

FREE = ("offsets", "sequences", "fencing", "closed", "unrecovered", "guessed")
"""The fields of a frontend that the invariant does not constrain: they may have any values."""
AFTER_A_SEAL = ("offsets", "guessed", "heads", "rolling")


class HelperSpec(NamedTuple):
    """Summarises a helper function of the reference: its arguments, and what it may change."""

    takes: tuple[str, ...]
    """The kinds of the helper's arguments after the frontend, such as `range` or `integer`."""
    changes: tuple[str, ...]
    """The names of the frontend's fields that the helper may change.

    A field in `FREE` may get any value; any other field may only be emptied.
    """
    reads_view: bool = False


HELPERS: Mapping[str, HelperSpec] = {
    "producing.raise_counter": HelperSpec(("range", "integer"), ("offsets",)),
    "producing.learn_end": HelperSpec(("range", "integer"), ("offsets", "unrecovered", "guessed")),
    "rolling.raise_sequence": HelperSpec(("range", "integer"), ("sequences",)),
    "rolling._continue_at": HelperSpec(("range", "segment", "integer"), AFTER_A_SEAL),
    "rolling._clear_roll": HelperSpec(("range", "segment"), ("rolling",)),
    "rolling._clear_fencing": HelperSpec(("range", "segment"), ("fencing",)),
    "healing._close_head": HelperSpec(("segment",), AFTER_A_SEAL, reads_view=True),
    "refreshing._drop_stale_head": HelperSpec(("range", "head"), AFTER_A_SEAL, reads_view=True),
    "repairs._closed": HelperSpec(("segment", "integer"), ("closed",)),
}


class _AnyCounter(LazyMap[RangeId, int]):
    """A map that either has an arbitrary integer for the proof's single range, or is empty.

    A lookup with a default returns an arbitrary integer, which covers both cases in one path.
    """

    def get(self, key: RangeId, default: int | None = None) -> int | None:  # type: ignore[override] # only of integers
        """Return a range's entry. For the proof's range with a default, return any integer.

        That covers both a present and a missing entry in one execution path. It works for only one
        default, because two defaults give different results if the entry is missing.
        """
        if isinstance(default, int) and key == self.key:
            first = active_draw().once(f"the default of {self.name}", lambda _: smt_term(default))
            if first == smt_term(default):
                return cast("int", any_integer(self.name))
        return self.real_value().get(key, default)


class MaybeForgotten(LazyMap[RangeId, Any]):
    """A map that has either kept or dropped another map's only entry; both cases are explored."""

    def __init__(self, name: str, source: Mapping[RangeId, Any]) -> None:
        def make(draw: Draw) -> object:
            is_kept = draw.pick(name, (True, False))
            if is_kept and RANGE not in source:
                raise ExcludedError(
                    "the map is empty; the path that drops its entry covers this case"
                )
            return source[RANGE] if is_kept else None

        super().__init__(name, RANGE, make)
        self.source = source


def any_value(field: str, name: str) -> Any:  # noqa: ANN401 - of any field
    """Return an arbitrary lazy value for a frontend's field that the invariant leaves free."""
    if field in {"unrecovered", "guessed"}:
        return LazyRanges(name, RANGE)

    def draw_entry(draw: Draw) -> Any:  # noqa: ANN401 - as above
        if not draw.pick(f"it has {name}", (False, True)):
            return None
        number, segment_id = any_integer(name), SegmentId(RANGE, any_integer(f"{name}.seq"))
        pairs = {"fencing": Fencing(segment_id, number), "closed": (segment_id, number)}
        return pairs.get(field, number)

    return (LazyMap if field in {"fencing", "closed"} else _AnyCounter)(name, RANGE, draw_entry)


def has_no_other_range(value: Iterable[RangeId]) -> bool:
    """Return whether a frontend's field has entries only for the proof's single range."""
    return isinstance(value, LazyMap | LazyRanges) or all(each == RANGE for each in value)


def _reference_function(name: str) -> Callable[..., Frontend]:
    """Return the function of the reference that has a name such as `store.cut`."""
    module, _, word = name.partition(".")
    found: Callable[..., Frontend] = vars(MODULES[module])[word]
    return found


def claim_helper_changes(scene: Scene, front: Frontend, head: Callable[[], object]) -> None:
    """Record the proof goal that each of `HELPERS` changes only the fields listed for it.

    This clears the scene's assumptions, so the goal must hold even without the invariant.
    """
    name = scene.pick("the helper", *HELPERS)
    helper = HELPERS[name]
    # A bare object in these fields makes the helper fail if it uses one of them.
    unread = ("options", "journal", "durable", *(() if helper.reads_view else ("view",)))
    front = replace(front, **dict.fromkeys(unread, cast("Any", object())))
    made: Mapping[str, Callable[[], object]] = {
        "range": lambda: RANGE,
        "integer": lambda: any_integer("given"),
        "segment": lambda: scene.segment_id("given"),
        "head": head,
    }
    try:
        after = _reference_function(name)(front, *(made[kind]() for kind in helper.takes))
        for each in (it for it in fields(Frontend) if it.name not in UNREAD):
            old, new = getattr(front, each.name), getattr(after, each.name)
            is_allowed = each.name in helper.changes
            scene.require(
                new is old
                or (is_allowed and (has_no_other_range(new) if each.name in FREE else not new))
            )
    finally:
        scene.assumed.clear()  # in the middle of a call, the invariant need not hold


def _helper_stub(helper: HelperSpec, front: Frontend, *given: Any) -> Frontend:  # noqa: ANN401 - see `HelperSpec`
    """Return `front` with any change that `helper` allows, and claim that `given` is valid."""
    # `made` holds the values of the current path. Numbering the calls gives each its own unknowns.
    made = active_draw().made
    scene = cast("Scene", made["scene"])
    made["calls"] = call = cast("int", made.get("calls", 0)) + 1
    for kind, value in zip(helper.takes, given, strict=True):
        segment_id = value.id if kind == "head" else value
        if kind != "integer":
            scene.require((value if kind == "range" else segment_id.range_id) == RANGE)
    if helper.reads_view:
        scene.claim_view(front.view)
    changes: dict[str, Any] = {}
    for name in helper.changes:
        old, word = getattr(front, name), f"{name} {call}"
        scene.require(has_no_other_range(old))
        changes[name] = any_value(name, word) if name in FREE else MaybeForgotten(word, old)
    return replace(front, **changes)


def helper_stubs() -> dict[str, object]:
    """Return a stub for each of `HELPERS`; a stub makes any change that its helper may make."""
    return {name: partial(_helper_stub, helper) for name, helper in HELPERS.items()}


def failover_stubs() -> dict[str, object]:
    """Return stubs for the failover functions, which may ask any replicas of any head.

    The step `a failover begins` proves that this includes what the functions return, and
    `claim_seal_summary` proves the same of the stub that seals.
    """

    def candidates(*given: object) -> Iterator[tuple[SegmentId, AnySubset]]:
        scene = cast("Scene", active_draw().made["scene"])
        metadata = next(each for each in given if isinstance(each, Metadata))
        for segment_id, segment in sorted(metadata.segments.items()):
            if segment.length is None and scene.may(f"{segment_id.seq} fails over"):
                yield segment_id, AnySubset(scene, "it asks", segment.replica_set)

    names = "coordinating.failover_candidates", "repairs.failover_without_a_majority"
    stubs = dict.fromkeys(names, lambda *given: tuple(candidates(*given)))
    return {**stubs, "coordinating.seal_at_highest": _seal_stub}


def _seal_summary(
    head: Segment, heard: Collection[FenceAnswer], now: int, plan: tuple[Any, Any]
) -> Iterator[Claim]:
    """Yield the claims that a failover seals at the highest end heard, and keeps all replicas."""
    # Each claim is (the condition to report, its formula). `ascending(a, b)` is a <= b.
    seal, move = plan
    edge, part = head.start_offset + seal.length, invariant.a_seal_has_the_true_size_and_time
    found = edge, seal.byte_size, seal.sealed_at
    yield part, any_of(*(part(found, (it.end_offset, it.byte_size, now)) for it in heard))
    for it in heard:
        yield invariant.a_seal_covers_all_that_can_be_committed, ascending(it.end_offset, edge)
    for old in broker_numbers(head.replica_set):
        is_kept = any_of(*(equal(old, new) for new in broker_numbers(move.replica_set)))
        yield invariant.a_move_lists_only_replicas_and_spares, is_kept


def claim_seal_summary(scene: Scene) -> None:
    """Record the proof goal that the plans of `seal_at_highest` satisfy `_seal_summary`."""
    segment_id, head = scene.segment_id("head"), scene.segment("head", RANGE, is_active=True)
    heard = [*map(any_answer, AnySubset(scene, "heard is", head.replica_set))]
    scene.has_effect, now = False, any_integer("now")
    if heard:
        plan: Any = seal_at_highest(segment_id, head, dict(enumerate(heard)).values(), now)
        scene.require([*map(type, plan)] == [SealSegment, SetSegmentReplicas])
        scene.require(*(each.segment_id == segment_id for each in plan))
        scene.require(len(plan[1].replica_set) == scene.replicas)
        scene.claims += _seal_summary(head, heard, now, plan)


def any_answer(broker: Broker) -> FenceAnswer:
    """Return a broker's answer to a fence, with any end and size."""
    name = f"answer of {broker_number(broker)}"
    return FenceAnswer(broker, any_integer(f"{name}.end"), any_integer(f"{name}.bytes"))


def _seal_stub(
    segment_id: SegmentId, head: Segment, heard: Collection[FenceAnswer], now: Millis
) -> tuple[Command, Command]:
    """Stand in for `seal_at_highest`: return any plan that satisfies `_seal_summary`.

    For arguments that `claim_seal_summary` does not cover, call the real function.
    """
    made = active_draw().made
    scene, brokers = cast("Scene", made["scene"]), [each.broker for each in heard]
    is_in_order = brokers == [each for each in head.replica_set if each in brokers]
    if not (brokers and is_in_order and head.length is None and scene.has_seen(segment_id, head)):
        return seal_at_highest(segment_id, head, heard, now)
    made["calls"] = call = cast("int", made.get("calls", 0)) + 1
    numbers = (any_integer(f"plan {call}.{each}") for each in ("length", "bytes", "at"))
    move = SetSegmentReplicas(segment_id, scene.brokers(f"plan {call}.replica"))
    plan = SealSegment(segment_id, *numbers), move
    scene.assumed += (formula for _, formula in _seal_summary(head, heard, now, plan))
    return plan


def stubbed(stubs: Mapping[str, object]) -> AbstractContextManager[None]:
    """Within the block, replace functions of the reference, named like `store.cut`, by stubs."""
    # A function may be imported into several modules, so find every name that is bound to it.
    patches = [
        Patch(module, word, stub)
        for name, stub in stubs.items()
        for module in MODULES.values()
        for word, value in vars(module).items()
        if value is _reference_function(name)
    ]
    return replaced(patches)
