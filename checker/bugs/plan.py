"""The fixes that we have tried in Malachi, and the order of our repairs: see `plan.toml`.

In that order, a *change* is a repair, or a local fix of the model, which has the name of its bug. A
*step* is one or more changes that are released together. The order was found on `PLAN_RELEASE`.
We no longer advise it, but it gives an entry of `fixed` such as "low-horizon" its meaning.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from importlib.resources import files

from malachi_model.checker.bugs.bugs import (
    BUGS,
    OPEN_BUGS,
    Bug,
    bugs_in,
)
from malachi_model.checker.bugs.repair_order import LISTED
from malachi_model.checker.rules.repairs import with_dependencies
from malachi_model.reference.releases import NAMED

TRIED_BUGS: tuple[Bug, ...] = tuple(BUGS[name] for name in LISTED["tried"]["order"])
"""The bugs with a tried fix, in the order in which we made those."""
TRIAL: str = LISTED["tried"]["result"]
"""What the real servers did without and with all of them."""
PLAN_RELEASE = NAMED[LISTED["release"]]
PLANNED_BUGS: Mapping[str, Bug] = bugs_in(PLAN_RELEASE)
"""The bugs of that release, some of which Malachi has closed since."""


@dataclass(frozen=True, slots=True)
class PlannedRepair:
    """One repair that Malachi lacks, in the terms of its code."""

    number: int
    """Its position among the repairs."""
    name: str
    places: Sequence[str]
    change: str
    cost: str
    closes: Sequence[str]
    """The bugs whose last repair this is."""
    after: Sequence[str] = ()
    """The bugs with a local fix that this repair would make more likely."""


def _planned_repairs() -> Iterator[PlannedRepair]:
    """Yield the repairs, each with its own cost or else that of `spec/repairs.md`."""
    chapter = files("malachi_model.spec").joinpath("repairs.md").read_text("utf-8")
    costs = dict(re.findall(r"(?m)^\| `([\w-]+)` \|[^|]*\|[^|]*\| ([^|]*) \|", chapter))
    for number, name in enumerate(LISTED["plan"], 1):
        closes = [it.name for it in PLANNED_BUGS.values() if name in it.repairs[-1:]]
        fields = {"cost": costs[name], **LISTED["plan"][name]}
        yield PlannedRepair(number, name, closes=closes, **fields)


PLAN: Mapping[str, PlannedRepair] = {each.name: each for each in _planned_repairs()}
"""The repairs that Malachi needs by name, in order."""


def planned_repairs(bug: Bug) -> list[PlannedRepair]:
    """Return the repairs that a bug needs, in their order."""
    needed = with_dependencies(bug.repairs)
    return [each for each in PLAN.values() if each.name in needed]


def earlier_fixes(bug: Bug) -> list[Bug]:
    """Return the bugs whose local fixes have to come before a bug's repairs."""
    return [BUGS[name] for step in planned_repairs(bug) for name in step.after]


def advised_changes(bug: Bug) -> tuple[str, ...]:
    """Return the changes with which the order closes a bug, and those that they build on.

    There are none if we know no complete fix, or if the model cannot express it.
    """
    if bug.fix and not bug.not_checked:
        return (bug.name,)
    return (*(it.name for it in earlier_fixes(bug)), *(it.name for it in planned_repairs(bug)))


def bugs_closed_by(changes: Collection[str]) -> tuple[str, ...]:
    """Return the bugs whose advised changes are all among these, the worst first."""
    needs = {name: set(advised_changes(bug)) for name, bug in PLANNED_BUGS.items()}
    return tuple(name for name, needed in needs.items() if needed and needed.issubset(changes))


@dataclass(frozen=True, slots=True)
class FixStep:
    """One step of the order of the repairs."""

    number: int
    changes: tuple[str, ...]
    before: frozenset[str]
    """The changes of all earlier steps."""

    @property
    def after(self) -> frozenset[str]:
        """The changes of this step and of all earlier ones."""
        return self.before.union(self.changes)

    @property
    def closes(self) -> tuple[str, ...]:
        """The bugs whose last advised change is in this step."""
        earlier = bugs_closed_by(self.before)
        return tuple(name for name in bugs_closed_by(self.after) if name not in earlier)

    @property
    def fixed(self) -> tuple[str, ...]:
        """The entries of the setting `fixed` that stand for this step and all earlier ones."""
        return tuple(bug for step in FIX_ORDER[: self.number] for bug in step.closes)


def _fix_steps() -> Iterator[FixStep]:
    before = frozenset[str]()
    for number, changes in enumerate(LISTED["order"], 1):
        yield FixStep(number, tuple(changes), before)
        before = before.union(changes)


FIX_ORDER: tuple[FixStep, ...] = tuple(_fix_steps())


def step_of(bug: Bug) -> FixStep | None:
    """Return the step that closes a bug, if one does."""
    return next((step for step in FIX_ORDER if bug.name in step.closes), None)


def unplanned_bugs() -> list[str]:
    """Return the open bugs that no step closes, the worst first."""
    closed = bugs_closed_by(FIX_ORDER[-1].after)
    return [name for name in OPEN_BUGS if name not in closed]
