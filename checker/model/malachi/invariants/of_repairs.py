"""The invariants of the repairs, and their results in a step. `cluster/monitors.py` checks them."""

from collections.abc import Iterable, Mapping

from malachi_model.checker.model.malachi.guarantees.facts import Checked, Fact
from malachi_model.spec.laws import repairs
from malachi_model.spec.premises import Judgement, laws_read

OF_REPAIRS: Mapping[str, Judgement] = {
    name: each for name, each in laws_read().items() if each.__module__ == repairs.__name__
}
"""The invariants of the repairs, by name."""


def repair_verdicts(facts: Iterable[Fact]) -> tuple[frozenset[str], frozenset[str]]:
    """Return the names of the repair invariants that a step broke, and of all that it checked."""
    found = [each for each in facts if type(each) is Checked]
    broken = frozenset(each.invariant for each in found if not each.holds)
    return broken, frozenset(each.invariant for each in found)
