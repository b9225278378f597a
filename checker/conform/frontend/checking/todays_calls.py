"""The calls of today's Malachi, as wrappers around the documented ones, for `--protocol today`.

`reference/variants.py` decides which wrappers a call gets, and in which order. They are only
collected here, so that the harness can put the free choices, such as a page's size, inside them.
An open bug is one of those wrappers. So it permits its own wrong answer, and no other.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Self

from malachi_model.checker.calls import freedoms
from malachi_model.checker.calls.serving_calls import awaiting_mark
from malachi_model.checker.conform.frontend.checking import forms_of_today as forms
from malachi_model.checker.conform.frontend.checking.forms_of_repairs import (
    read_believing_empty_answers,
)
from malachi_model.checker.rules.rules import RAFT, Function, Rules
from malachi_model.reference import local_fixes, repairs, today
from malachi_model.reference.releases import OLDEST, Release
from malachi_model.reference.releases.v0_30_0 import frontend as v0_30_0
from malachi_model.reference.releases.v0_30_0 import opening
from malachi_model.reference.repair_table import READS, Changes
from malachi_model.reference.variants import with_todays_behaviour

WRAPPERS_OF_RULE: Mapping[str, tuple[Function, ...]] = {
    "TDY-5": (today.consume_to_the_horizon, forms.read_heads_to_the_counter),
    "TDY-6": (today.copy_counters_to_durable, forms.mark_refused_produce),
    "TDY-9": (today.update_heads_from_view,),
    "TDY-13": (forms.recover_end_and_mark, awaiting_mark),
    "TDY-14": (today.keep_view_if_refused,),
    "TDY-22": (today.treat_guess_as_end,),
    "TDY-23": (today.set_counter_after_refusal, today.set_counter_after_heal),
    "TDY-28": (opening.keep_the_floor,),
    "TDY-31": (v0_30_0.journal_each_commit,),
    "TDY-32": (v0_30_0.count_by_policy, v0_30_0.count_by_policy_over),
    "REP-9": (read_believing_empty_answers,),
    "REP-14": (forms.move_heads_if_accepted,),
}
"""The rules that today's frontend adds to the documented ones, apart from its bugs."""
MALACHIS_FORM: Mapping[Function, Function] = {
    repairs.read_from_any_replica: read_believing_empty_answers,
    repairs.heal_to_the_listed_replicas: forms.move_heads_if_accepted,
    # Malachi notes a deleted root in `delete_topic`, which no adapter calls, and not in a heal.
    v0_30_0.send_commands: opening.heal_without_learning,
    opening.produce_with_retries: partial(opening.produce_with_retries, route=forms.route_in_order),
    opening.plan_with_retries: partial(opening.plan_with_retries, route=forms.route_in_order),
}
OF_CALLERS = frozenset({repairs.heal_naming_the_old_set})
"""The parts of repairs that our plan puts into the frontend's callers."""
FREE_READINGS = frozenset(
    {
        v0_30_0.request_rolls_unchecked,
        freedoms.roll_head_even_if_sealed,
        freedoms.keep_roll_if_head_lacks_replicas,
        freedoms.read_whole_pages,
        freedoms.report_expired_starts,
        freedoms.refuse_if_ancestor_unrecovered,
    }
)
"""The readings of the document that stay free. Any other would undo something that Malachi does."""


@dataclass(frozen=True, slots=True)
class _Collected(Rules):
    """Rules that only list the changes which the builder makes, in `around`."""

    def with_changes(self, changes: Changes) -> Self:
        wrappers = [(name, change) for name, change in changes.items() if callable(change)]
        values = {name: change for name, change in changes.items() if not callable(change)}
        return replace(self, around=(*self.around, *wrappers), **values)  # type: ignore[arg-type] # each value fits its field


@dataclass(frozen=True, slots=True)
class Today:
    """Today's protocol, as one frontend has to follow it."""

    fixed_bugs: frozenset[str] = frozenset()
    """The bugs of `CODE_BUGS` that the frontend must not have."""
    lacking: frozenset[str] = frozenset()
    """The rules of `WRAPPERS_OF_RULE` that are left out."""
    release: Release = OLDEST

    @property
    def of_plane(self) -> frozenset[str]:
        """The versions of the releases that change how the control plane applies commands."""
        history = self.release.history
        return frozenset(each.version for each in history if "command" in each.of_frontend)

    def without(self, rule_id: str) -> Today:
        """Return this protocol without one of its rules."""
        return replace(self, lacking=self.lacking | {rule_id})

    def with_fixed(self, bug: str) -> Today:
        """Return this protocol without one more bug."""
        return replace(self, fixed_bugs=self.fixed_bugs | {bug})

    def open_bugs(self, names: Collection[str]) -> frozenset[str]:
        """Return the bugs of `CODE_BUGS` that the named repairs leave."""
        changes = {*names, *self.fixed_bugs}
        return with_todays_behaviour(_Collected(), changes, (), self.release).code_bugs

    def rules(self, names: Collection[str], fixes: Iterable[Changes]) -> Rules:
        """Return the model's rules for this protocol, with the named repairs and some fixes."""
        return with_todays_behaviour(RAFT, {*names, *self.fixed_bugs}, fixes, self.release)

    def forms_of(
        self, rule: str, names: Collection[str], fixes: Iterable[Changes]
    ) -> Iterator[tuple[Function, ...]]:
        """Yield the wrappers of each allowed form of a call or of `bring`, innermost first."""
        built = with_todays_behaviour(_Collected(), {*names, *self.fixed_bugs}, fixes, self.release)
        left_out = {wrapper for name in self.lacking for wrapper in WRAPPERS_OF_RULE[name]}
        # `_read_forms` extends the first to all reads, and the others are free readings.
        left_out |= {today.stop_at_gap_before_empty, local_fixes.wait_for_ancestors}
        left_out.add(v0_30_0.request_rolls_unchecked)
        outer = [MALACHIS_FORM.get(change, change) for name, change in built.around if name == rule]
        if rule == "seed_range_state":
            outer.append(forms.recover_end_and_mark)
        if rule == "read_consume":
            outer.append(awaiting_mark)
        if rule == "produce" and "refusal-horizon" in built.code_bugs:
            outer.append(forms.mark_refused_produce)

        has_gap_bug = "gap-before-empty" in built.code_bugs
        inner_forms = _read_forms(rule, has_gap_bug=has_gap_bug) if rule in READS else [[]]
        for inner in inner_forms:
            wrappers = tuple(wrapper for wrapper in inner + outer if wrapper not in left_out)
            yield wrappers
            yield tuple(wrapper for wrapper in wrappers if wrapper not in OF_CALLERS)


def _read_forms(op: str, *, has_gap_bug: bool) -> list[list[Function]]:
    """Return the two ways in which a read may pass expired offsets: Malachi's, and ours."""
    malachis: list[Function] = [forms.stop_any_read_at_gap] if has_gap_bug else []
    if op != "read":
        malachis.append(forms.begin_at_first_stored)
    if op == "read_consume":
        malachis.append(partial(forms.skip_to_the_counter, is_empty_stored=has_gap_bug))
    return [[*malachis, forms.read_heads_to_the_counter], [forms.read_heads_to_the_counter]]
