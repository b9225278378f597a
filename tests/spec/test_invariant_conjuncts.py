"""Each conjunct of an invariant is broken alone by a case made by hand,
so that none goes unnoticed.

A `Case` has arguments for one invariant. Its field `broken` names the condition that they violate,
and is empty if the invariant should hold.
"""

from collections.abc import Iterable

import pytest

from malachi_model.spec.premises import premises
from tests.support.invariants.all_cases import CASES
from tests.support.invariants.invariant_cases import Case
from tests.support.invariants.weakened_invariants import Invariant, invariants, struck

BY_INVARIANT = {
    name: [case for case in CASES if case.invariant.__name__ == name] for name in invariants()
}
NO_SEGMENT = "a segment that is not listed is sealed by no step: only mypy needs to be told"
EQUIVALENT: dict[tuple[str, str], str] = {
    ("a_failover_puts_the_holder_first", "or segment is None"): NO_SEGMENT,
    ("a_failover_seals_at_the_highest_end", "or segment is None"): NO_SEGMENT,
    ("a_failover_seals_only_what_a_majority_answered", "and segment is not None"): NO_SEGMENT,
    ("an_orphaned_fence_is_sealed_where_it_ends", "or segment is None"): NO_SEGMENT,
    (
        "a_new_replica_is_named_only_once_it_is_copied",
        "or segment is None",
    ): "a segment that is not listed has no edge: only mypy needs to be told",
    (
        "a_placement_is_refused_only_where_domains_are_missing",
        "or not isinstance(reply, Refusal)",
    ): "the refusal that is asked for next is one: only mypy needs to be told",
    (
        "the_journal_takes_what_changed_the_view",
        "or after.journal is None",
    ): "no journal is neither the one that was held nor one that has grown",
}
"""The conditions whose removal no case can notice, by invariant, each with the reason."""


def title(case: Case) -> str:
    """The pytest id of an example: its invariant, and the conjunct that it violates."""
    return f"{case.invariant.__name__}-{case.broken or 'holds'}"


def is_noticed(invariant: Invariant, cases: Iterable[Case]) -> bool:
    """Whether a mutated invariant gives the wrong verdict on some example, or raises."""
    for case in cases:
        try:
            if case.holds(invariant) is bool(case.broken):
                return True
        except AttributeError, IndexError, KeyError, NameError, TypeError, ValueError:
            return True
    return False


@pytest.mark.parametrize("case", CASES, ids=title)
def test_violating_any_single_conjunct_violates_the_invariant(case: Case) -> None:
    """[ROL-8, PRD-31, RNG-8, RFR-2, ROL-18, RDG-20, RFR-12, PLC-10, RFR-23] An invariant is false
    for each case that violates one of its conditions, and true for the other cases.
    """
    assert case.holds(case.invariant) is not bool(case.broken)


def test_removing_any_operand_of_an_invariant_fails_some_example() -> None:
    """`struck` yields copies of an invariant that each lack one part of an `and`, an `or` or a
    chained comparison.

    Some case must expose each copy, except those in `EQUIVALENT`, which mean the same as the
    original.
    """
    unnoticed = {
        (name, what)
        for name, invariant in invariants().items()
        for what, weakened in struck(invariant)
        if not is_noticed(weakened, BY_INVARIANT[name])
    }

    assert unnoticed == set(EQUIVALENT)


def test_an_invariant_is_violated_only_where_its_precondition_holds() -> None:
    """`premises` maps an invariant's name to its precondition, which every violating case must
    meet.
    """
    known = premises()

    silent = [
        title(case)
        for case in CASES
        if case.broken and case.invariant.__name__ in known
        if not known[case.invariant.__name__](*case.values, **case.named)
    ]

    assert silent == []
