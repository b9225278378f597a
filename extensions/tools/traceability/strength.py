"""`malachi-model defects --strength`: whether the search or the prover catches each defect."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from malachi_model.checker.commands.core.defects import results_json, search_defects
from malachi_model.checker.model.malachi.defects.defects import DEFECTS, defect_named
from malachi_model.checker.prove.contracts.refuted import REFUTED, Refutation
from malachi_model.checker.prove.contracts.worker import is_refuted, rules_of
from malachi_model.checker.report.common.endings import DOCUMENTED, end_with_json, end_with_verdict
from malachi_model.checker.report.malachi.bugs.expectations import (
    RecordResult,
    RecordResults,
    select_named,
)
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import Format, say
from malachi_model.checker.support.verdicts import Checklist, Failed, Passed
from malachi_model.checker.support.wording import counted

Strength = Literal["both", "search only", "prover only", "neither"]
ORDER: tuple[Strength, ...] = ("both", "search only", "prover only", "neither")


@dataclass(frozen=True, slots=True)
class DefectComparison:
    """The results of the search and of the prover for one defect."""

    caught: RecordResult
    refutation: Refutation | None
    """The step and invariant at which the prover catches the defect, if it does."""

    @property
    def strength(self) -> Strength:
        """Which tool catches the defect: the search, the prover, both or neither."""
        if self.caught.caught_by is None:
            return "neither" if self.refutation is None else "prover only"
        return "search only" if self.refutation is None else "both"

    @property
    def is_no_longer_refuted(self) -> bool:
        """Whether the prover misses a defect that it is recorded to catch."""
        return self.caught.record.name in REFUTED and self.refutation is None

    @property
    def prover_phrase(self) -> str:
        """A phrase that says where the prover catches the defect, or why it does not."""
        if self.refutation is not None:
            return f"{self.refutation.invariant} at {self.refutation.step}"
        if self.is_no_longer_refuted:
            known = REFUTED[self.caught.record.name]
            return f"NOT REFUTED any more: {known.invariant} at {known.step}"
        return "no contract is known to refute it"

    def as_json(self) -> dict[str, object]:
        """Return the comparison as a JSON object."""
        found = self.refutation
        step, invariant = (None, None) if found is None else (found.step, found.invariant)
        name = self.caught.record.name
        return {"name": name, "caught": self.strength, "step": step, "law": invariant}


def print_comparisons(compared: Sequence[DefectComparison]) -> None:
    """Print a row for each defect, then how many the search and the prover each catch."""
    width = max((len(each.caught.record.title) for each in compared), default=0)
    for each in compared:
        say(f"{each.caught.record.name} {each.caught.record.title:<{width}}  {each.strength}")
        say(f"  search: {each.caught.caught_by or 'nothing'}")
        say(f"  prover: {each.prover_phrase}")
    counts = Counter(each.strength for each in compared)
    said = ", ".join(f"{counts[strength]} {strength}" for strength in ORDER)
    say(f"{counted(len(compared), 'defect')}: {said}")


def refutation_of(defect: str) -> Refutation | None:
    """Return where the proof of contracts is recorded to refute a defect, if it still does."""
    known = REFUTED.get(defect)
    if known is None:
        return None
    rules = rules_of("documented", defect=defect)
    return known if is_refuted(known.step, known.invariant, rules) else None


def compare_with_prover(searched: RecordResults) -> list[DefectComparison]:
    """Run the prover on each searched defect, and pair its result with that of the search."""
    return [DefectComparison(each, refutation_of(each.record.name)) for each in searched.caught]


def show_strength(names: Sequence[str], folder: Path | None, form: Format) -> Exit:
    """Show for each defect whether the search catches it, and whether the prover does."""
    searched = search_defects(select_named("defect", names, DEFECTS, defect_named), folder)
    compared = compare_with_prover(searched)
    items = searched.checklist_items()
    for comparison in compared:
        name = f"{comparison.caught.record.name} in the proof"
        if comparison.is_no_longer_refuted:
            items.append(Failed(name, "the prover no longer catches it"))
        elif comparison.refutation is not None:
            items.append(Passed(name, 1, "refuted proof"))
    checklist = Checklist(DOCUMENTED, "the search and the prover catch what is recorded", items)
    if form == "json":
        rows = [each.as_json() for each in compared]
        return end_with_json(checklist, "defects", results_json(searched) | {"strength": rows})
    print_comparisons(compared)
    return end_with_verdict(checklist)
