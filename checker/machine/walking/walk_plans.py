"""Draws the *plan* of a random walk: a few kinds of action, and its settings.

That is swarm testing, as in `search/swarm.py`. A plan is just a budget, so a failing walk is a run
of that budget, which the search can take up. The kinds are the actions that the machine and its
modules list. Which of them go together is learned from the modules' `USAGE` and the listed budgets.
"""

from collections.abc import Iterable, Mapping, Sequence
from random import Random

from malachi_model.checker.machine.settings.budgets import BUDGETED, CONSTANTS, MOST_RECORDS
from malachi_model.checker.machine.settings.usages import usages
from malachi_model.checker.machine.walking.walks import draw_below
from malachi_model.checker.search.swarm import Kind, Setting, draw_settings, with_prerequisites
from malachi_model.reference.machine.state import PAGE, REPLICAS

Plan = dict[str, int]

WRITES = ("produce", "write")
SETTINGS = (
    Setting("frontends", 2, (1, 1, 3), 0.4),
    Setting("replicas", 3, (1, 2, 4, 5, 5), 0.3),
    Setting("segment_records", 0, (1, 2), 0.3),
    Setting("wait", 0, (1,), 0.3),
    Setting("batch", 1, (2, 3), 0.4),
    Setting("page", PAGE, (1, 2), 0.5),
    Setting("start", 0, (1, 9), 0.2),
    Setting("keys", 1, (2, 3, 5), 0.6),
    Setting("primaries", 1, (2, 3), 0.5),
    Setting("anywhere", 0, (1,), 0.6),
)
RARELY = 0.15
"""The share of the plans that have any other setting, with a value from a listed budget."""
SAFE_REPLICAS = (3, 5)
LARGE_BATCH = 500
MOST_KINDS = 4
"""How many kinds a plan may have beside those of its listed budgets."""
MOST_WRITES, MOST_OTHERS = 4, 3
"""How often a plan may have each way of writing, and each other kind."""


def draw_from[Option](dice: Random, options: Sequence[Option]) -> Option:
    """Draw one of some options."""
    return options[draw_below(dice, len(options))]


def all_kinds() -> list[str]:
    """Return the names of the spontaneous actions, with those of the optional modules."""
    return [*BUDGETED, *usages()]


def is_within_limits(plan: Plan) -> bool:
    """Return whether the repaired protocol has to keep every invariant in a plan.

    If not, only the comparison with the unchanged protocol can judge its walks.
    """
    is_beyond = any(usages()[word].is_beyond_limits for word in plan if word in usages())
    return not is_beyond and plan.get("replicas", REPLICAS) in SAFE_REPLICAS


def within_limits(plan: Plan) -> Plan:
    """Return a plan without the words that take it past those limits."""
    return {word: it for word, it in plan.items() if is_within_limits({word: it})}


class Planner:
    """Draws plans from some kinds of action."""

    def __init__(
        self, kinds: Sequence[str], listed: Sequence[Mapping[str, int]], own: Sequence[str] = ()
    ) -> None:
        """`listed` has budgets with their settings. Each plan has the `own` actions of a user."""
        self._kinds, self._own = kinds, own
        self._writes = [it for it in WRITES if it in kinds]
        self._needs = [Kind(name, usage.needs) for name, usage in usages().items()]
        groups = (tuple(word for word in budget if word in kinds) for budget in listed)
        self._groups = [*dict.fromkeys(groups)]
        self._settings = [*SETTINGS]
        for name in (
            it for it in CONSTANTS if it not in {"brokers", *(it.name for it in SETTINGS)}
        ):
            if values := sorted({budget[name] for budget in listed if name in budget}):
                self._settings.append(Setting(name, None, tuple(values), RARELY))

    def plan(self, dice: Random, sizes: Plan) -> Plan:
        """Draw a budget with its settings, which has these `sizes`."""
        if sizes.get("batch", 0) > LARGE_BATCH:  # each of its steps is slow
            kinds = self._budget(dice, self._words(dice, 0, 2), most=1)
            return kinds | {draw_from(dice, self._writes): 2} | sizes
        words = self._words(dice, 1 + draw_below(dice, 2), draw_below(dice, MOST_KINDS + 1))
        writes = [
            it for it in draw_from(dice, (WRITES[:1], WRITES[1:], WRITES)) if it in self._kinds
        ]
        plan = dict.fromkeys(writes or WRITES[:1], MOST_WRITES // (2 if "batch" in sizes else 1))
        plan |= self._budget(dice, (it for it in words if it not in WRITES))
        settings = draw_settings(dice, self._settings, words)
        plain = {it.name: it.plain for it in self._settings}
        return plan | {name: it for name, it in settings.items() if it != plain[name]} | sizes

    def further(self, dice: Random, budget: Iterable[str]) -> Plan:
        """Draw what a walk does next: some of what its budget has, and some new kinds."""
        again = [word for word in budget if not draw_below(dice, 3)]
        new = self._words(dice, draw_below(dice, 2), 1 + draw_below(dice, 2))
        return self._budget(dice, (*again, *new), most=1 + draw_below(dice, 2))

    def _words(self, dice: Random, groups: int, further: int) -> Sequence[str]:
        """Draw the kinds of so many listed budgets, and so many more, with all that they need."""
        words = [word for _ in range(groups) for word in draw_from(dice, self._groups)]
        words += (draw_from(dice, self._kinds) for _ in range(further))
        return with_prerequisites(self._needs, (*words, *self._own))

    def _budget(self, dice: Random, words: Iterable[str], most: int = MOST_OTHERS) -> Plan:
        kinds = (it for it in words if it in self._kinds or it in self._own)
        return {kind: 1 + draw_below(dice, most) for kind in kinds}


def sizes_near(number: int, turn: int) -> Plan:
    """Return sizes of a batch, a page or a record around a number, or a first offset below it."""
    offsets: list[Plan] = [{"start": number - 1}, {"start": number - 2}]
    records = [
        {"batch": number + 1, "page": number + 1},
        {"batch": number + 1, "page": number},
        {"batch": number, "page": number - 1},
        {"batch": number + 1},
    ]
    lengths = [{"record_bytes": number}, {"record_bytes": number // 2}]
    choices = [*records, offsets[0]] if number < MOST_RECORDS else offsets
    fitting = [
        sizes
        for sizes in (*choices, *lengths)
        if all(it in CONSTANTS.get(word, ()) for word, it in sizes.items())
    ]
    return fitting[turn % len(fitting)] if fitting else {}
