"""Puts seeded defects into a scope of the machine, as in `machine:produce=1,roll=1,defects=D02`."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial

from malachi_model.checker.rules.rules import Function, Rules, with_changes
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import GoalReport, Report
from malachi_model.checker.support.wording import unknown
from malachi_model.checker.versions.evidence import note
from malachi_model.reference.repair_table import Changes


def defects_named(text: str) -> Mapping[str, Changes] | str:
    """Return the changes of each defect in a text such as `D01+D71`, or what is wrong with it."""
    from malachi_model.checker.defects.listing import SEEDED_BY_NAME  # noqa: PLC0415 - slow to import
    from malachi_model.checker.defects.trusted_split import TRUSTED_SPLIT  # noqa: PLC0415 - as above

    spelled = {defect.function.__name__: defect for defect in SEEDED_BY_NAME.values()}
    spelled |= {name.lower(): defect for name, defect in SEEDED_BY_NAME.items()}
    found = {}
    for name in text.split("+"):
        if name.lower() == "trusted_split":
            found[name.lower()] = TRUSTED_SPLIT
        elif (defect := spelled.get(name.lower())) is None:
            return f"{unknown('defect', name, SEEDED_BY_NAME)} (see `malachi-model defects`)"
        else:
            found[defect.name] = defect.changes
    return found


@dataclass(frozen=True, slots=True)
class Seeded:
    """The defects of one search. A search that never runs one says nothing about it."""

    defects: Mapping[str, Changes]
    _called: dict[str, bool] = field(default_factory=dict, compare=False)
    """For each defective function, whether it has run."""

    def put_into(self, rules: Rules) -> Rules:
        """Return some rules with the defects."""
        for name in self.defects:
            changes = dict(self.defects[name])
            for rule, change in changes.items():
                if callable(change):
                    goal = f"a step calls the {rule} of {name}"
                    self._called[goal] = False
                    changes[rule] = partial(self._call, goal, change)
            rules = with_changes(rules, changes)
        return rules

    def watching(self, model: Model) -> Model:
        """Return a model whose search is undecided unless it calls each defective function."""
        assert model.review is not None, "it is a model of the machine"
        return replace(model, review=partial(self._review, model.review)) if self.defects else model

    def _call(self, goal: str, change: Function, *arguments: object) -> object:
        self._called[goal] = True
        note(goal)
        return change(*arguments)

    def _review(
        self, review: Callable[[Model, Report], Report], model: Model, report: Report
    ) -> Report:
        report = review(model, report)
        if report.verdict != "holds":
            return report
        missed = [goal for goal, is_called in self._called.items() if not is_called]
        goals = (*report.goals, *(GoalReport(goal, reached=False) for goal in missed))
        return replace(report, goals=goals, missed_goals=(*report.missed_goals, *missed))
