"""The repairs of Malachi's bugs, in the order in which to adopt them: see `bugs.toml`."""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from importlib.resources import files

from malachi_model.checker.model.calls.todays_rules import ADOPTED
from malachi_model.checker.model.findings.bugs import BUGS, LISTED
from malachi_model.checker.model.findings.today import STATUSES


@dataclass(frozen=True, slots=True)
class PlannedRepair:
    """One step of the plan."""

    number: int
    name: str
    places: Sequence[str]
    change: str
    cost: str
    closes: Sequence[str]
    """The bugs whose last repair this is."""
    tests: Sequence[str]
    """The findings with an ExUnit test whose last repair this is."""
    after: Sequence[str] = ()
    """The bugs with a local fix that this repair would make more likely."""


def _planned_repairs() -> Iterator[PlannedRepair]:
    """Yield the steps of the plan, each with its own cost or else that of `spec/repairs.md`."""
    chapter = files("malachi_model.spec").joinpath("repairs.md").read_text("utf-8")
    costs = dict(re.findall(r"(?m)^\| `([\w-]+)` \|[^|]*\|[^|]*\| ([^|]*) \|", chapter))
    tested = [each for each in STATUSES.values() if each.promise and each.is_reachable]
    for number, (name, entry) in enumerate(LISTED["plan"].items(), 1):
        closes = [it.name for it in BUGS.values() if _is_last_in_plan(name, it.repairs)]
        tests = [it.finding for it in tested if _is_last_in_plan(name, it.repairs)]
        fields = {"cost": costs[name], **entry}
        yield PlannedRepair(number, name, closes=closes, tests=tests, **fields)


def _is_last_in_plan(repair: str, repairs: Collection[str]) -> bool:
    """Return whether `repair` is the one of `repairs` that comes last in the plan."""
    return [each for each in LISTED["plan"] if each in repairs][-1:] == [repair]


PLAN: Mapping[str, PlannedRepair] = {each.name: each for each in _planned_repairs()}
"""The steps of the plan by the name of their repair, in order."""
AFTERWARDS: str = LISTED["afterwards"]
"""A sentence on the repairs that Malachi does not need yet."""


def repairs_after(steps: int) -> list[str]:
    """Return the repairs that Malachi already has, and those of the plan's first `steps` steps."""
    return [*ADOPTED, *list(PLAN)[:steps]]
