"""The one order in which reports list repairs: that of the plan in `plan.toml`.

`REPAIRS` has another order, in which the repairs wrap a rule. Names of scopes and stored files keep
that one.
"""

from collections.abc import Iterable

from malachi_model.checker.rules.repairs import with_dependencies
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.today_table import ADOPTED

LISTED = shipped_toml("malachi_model.checker.bugs", "plan.toml")
PLANNED_CHANGES: tuple[str, ...] = tuple(name for step in LISTED["order"] for name in step)
"""The repairs that Malachi lacks, and the bugs with a complete local fix in the model."""
ORDER: tuple[str, ...] = tuple(dict.fromkeys((*ADOPTED, *LISTED["plan"], *REPAIRS)))
"""The repairs that Malachi has, then the steps of the plan, then those that it does not need."""


def in_plan_order(repairs: Iterable[str]) -> tuple[str, ...]:
    """Return each of these repairs once, in the order in which to adopt them."""
    return tuple(sorted(set(repairs), key=ORDER.index))


def repairs_needed_by(repair: str) -> tuple[str, ...]:
    """Return the other repairs that a repair needs, in the order in which to adopt them."""
    return in_plan_order({*with_dependencies([repair])} - {repair})
