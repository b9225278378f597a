"""Sorts the repairs that the nodes are said to have by whether a log has checked them."""

from collections.abc import Collection, Iterator
from typing import NamedTuple

from malachi_model.checker.conform.frontend.checking.variants import VISIBLE
from malachi_model.checker.judge.shown_repairs import unchecked_repairs
from malachi_model.checker.support.verdicts import Untested
from malachi_model.reference.repair_table import REPAIRS

KEEP_LATCH = "keep-latch"
CHECKABLE = VISIBLE | {KEEP_LATCH}
"""The repairs that change the answer of a frontend, the control plane or a store.

The others change what a coordinator or a server decides, and no event says that.
"""


class RepairCoverage(NamedTuple):
    """The claimed repairs in three groups, each in the order of their rules."""

    checked: list[str]
    """Those without which some judged event would have been another."""
    untested: list[str]
    uncheckable: list[str]

    def report_lines(self) -> Iterator[str]:
        """Yield a line of the text report for each group that has a repair."""
        for names, heading in (
            (self.checked, "Repairs that the log shows at work"),
            (self.untested, "Repairs not checked, because no checked event depends on them"),
            (self.uncheckable, "Repairs not checked, because `judge` has no check for them"),
        ):
            if names:
                yield f"{heading}: {', '.join(names)}"

    def unchecked_items(self) -> Iterator[Untested]:
        """Yield one item for the claimed repairs that the log has not checked, if there are any."""
        if names := [*self.untested, *self.uncheckable]:
            yield unchecked_repairs(names, "no checked event shows a difference")


def repair_coverage(claimed: Collection[str], shown: Collection[str]) -> RepairCoverage:
    """Sort the `claimed` repairs, given those on which a judged event depended."""
    names = [each for each in REPAIRS if each in claimed]
    return RepairCoverage(
        [each for each in names if each in shown],
        [each for each in names if each in CHECKABLE and each not in shown],
        [each for each in names if each not in CHECKABLE],
    )
