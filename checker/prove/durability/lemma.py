"""A lemma that summarises some helper functions of the reference for the durability proof.

The lemma says that these helpers only change a frontend's counters and similar fields, and drop its
cached segments and pending rolls.

Each call of such a helper would triple the execution paths of its caller. So one step runs the
helpers on an arbitrary frontend, and proves the lemma. The other steps replace each helper by a
stub that may do anything the lemma allows, which includes what the helper really does.
"""

import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import fields
from functools import partial
from typing import Any, NamedTuple, cast

from malachi_model import reference
from malachi_model.checker.model.calls.unread_fields import UNREAD
from malachi_model.checker.prove.durability.scenes import RANGE, AnySubset, Scene, any_integer
from malachi_model.checker.prove.paths import Draw, ExcludedError, active_draw
from malachi_model.checker.prove.stand_ins import LazyMap, LazyRanges
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Fencing, RangeId, SegmentId

_CACHE_IGNORES = ("sys",)  # the loaded modules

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

    def get(self, key: RangeId, default: int | None = None) -> int | None:
        """Return a range's entry. With a default, any integer may be the result.

        That holds only for the proof's single range, and saves an execution path.
        """
        is_any = default is not None and key == self.key
        return any_integer(self.name) if is_any else super().get(key, default)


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
    """Return an arbitrary value for a frontend's field that the invariant does not constrain.

    The value is chosen when it is first read.
    """
    if field in {"unrecovered", "guessed"}:
        marks = LazyRanges()
        marks.name = name
        return marks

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
    module, _, word = name.partition(".")
    found: Callable[..., Frontend] = vars(sys.modules[f"{reference.__name__}.{module}"])[word]
    return found


def claim_helper_changes(scene: Scene, front: Frontend, head: Callable[[], object]) -> None:
    """Claim that each of `HELPERS` changes only its listed fields; then clear all assumptions."""
    name = scene.pick("the helper", *HELPERS)
    helper = HELPERS[name]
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
    """Return the frontend with any change that `helper` allows; claim its arguments are valid."""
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


def candidate_stubs() -> dict[str, object]:
    """Return stubs for the failover functions, which may ask any replicas of any head.

    The step `a failover begins` proves that this includes what the functions return.
    """

    def candidates(*given: object) -> Iterator[tuple[SegmentId, AnySubset]]:
        scene = cast("Scene", active_draw().made["scene"])
        metadata = next(each for each in given if isinstance(each, Metadata))
        for segment_id, segment in sorted(metadata.segments.items()):
            if segment.length is None and scene.may(f"{segment_id.seq} fails over"):
                yield segment_id, AnySubset(scene, "it asks", segment.replica_set)

    names = "coordinating.failover_candidates", "repairs.failover_without_a_majority"
    return dict.fromkeys(names, lambda *given: tuple(candidates(*given)))


@contextmanager
def stubbed(stubs: Mapping[str, object]) -> Iterator[None]:
    """Within the block, replace functions of the reference, named like `store.cut`, by stubs."""
    places = [
        (vars(module), word, value, stub)
        for name, stub in stubs.items()
        for module_name, module in [*sys.modules.items()]
        if module_name.startswith(f"{reference.__name__}.")
        for word, value in vars(module).items()
        if value is _reference_function(name)
    ]
    for namespace, word, _, stub in places:
        namespace[word] = stub
    try:
        yield
    finally:
        for namespace, word, function, _ in places:
            namespace[word] = function
