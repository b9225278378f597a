"""Adds to a script's model the invariants that need only the control plane and the frontends."""
# ruff: noqa: D102 # `Queries` describes the methods that `ControlState` overrides

from collections.abc import Collection, Iterable, Mapping
from functools import partial
from typing import Any

from malachi_model.checker.calls.step_events import event_kinds, events_in
from malachi_model.checker.invariants.for_search import (
    ModelView,
    with_search_invariants,
)
from malachi_model.checker.invariants.queries import Need, Queries
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.search.model import Model, Parts
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View

LEFT_OUT = frozenset(
    {
        "a_fence_is_awaited_only_inside_its_window",
        "a_retired_range_has_no_head",
        "an_ancestor_is_listed_once_and_after_its_own",
        "an_owed_roll_is_due_again_past_its_window",
        "an_unrecovered_range_is_not_read",
        "only_a_sealed_segment_is_removed",
        "only_sealed_segments_are_removed",
    }
)
"""The invariants that a script's state has the data for, and that its search does not check."""
NO_GAPS = "the_segments_of_a_range_tile_its_offsets"
"""Retention may leave a gap between two segments (HEA-22)."""


class ControlState(Queries):
    """The control plane and the frontends of a searched state, as invariants query them."""

    __slots__ = ("_frontends", "_rules", "variables")

    def __init__(
        self,
        rules: Rules,
        frontends: tuple[str, ...],
        variables: Parts,
        _earlier: Parts | None = None,
    ) -> None:
        self._rules, self._frontends = rules, frontends
        self.variables: Mapping[str, Any] = variables

    @property
    def plane(self) -> View:  # type: ignore[override] # a read-only attribute
        return self.variables["control"]  # type: ignore[no-any-return] # state variables have no types

    @property
    def is_raft(self) -> bool:  # type: ignore[override] # a read-only attribute
        return self._rules.is_raft

    @property
    def rules(self) -> Rules:  # type: ignore[override] # a read-only attribute
        return self._rules

    def fronts(self) -> Iterable[Frontend]:
        return [self.variables[name] for name in self._frontends if name in self.variables]


def with_state_invariants(
    model: Model, rules: Rules, names: Collection[str], counterexamples: Collection[str]
) -> Model:
    """Return a script's model with those invariants, and with the ones in `names`."""
    frontends = tuple(name for name, value in model.initial.items() if isinstance(value, Frontend))
    variables: dict[Need, tuple[str, ...]] = {
        "control": ("control",),
        "frontends": frontends,
        "callers": (),
    }
    state = partial(ControlState, rules, frontends)
    source = ModelView(model.steps, variables, state, event_kinds, events_in)
    expires = any("expires" in model.bounds.get(it, "") for it in ("first", "together", "last"))
    left_out = LEFT_OUT | {NO_GAPS} if expires else LEFT_OUT
    return with_search_invariants(model, source, left_out, names, counterexamples)
