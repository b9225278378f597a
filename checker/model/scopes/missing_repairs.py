"""Names the repairs that a scope lacks, although its own repairs need them.

A scope has exactly the repairs that its name or its budget lists, so that one can see what a repair
does alone. The option `--repairs`, in contrast, adds those that are needed.
"""

from collections.abc import Iterable, Iterator

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.scope_files.name_parts import parse_name
from malachi_model.checker.support.verdicts import Untested
from malachi_model.checker.support.wording import listed
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.today_table import OF_TODAY


def missing_repairs(scopes: Iterable[Scope]) -> Iterator[Untested]:
    """Yield an item for each of these scopes that lacks a needed repair."""
    for scope in scopes:
        named = parse_name(scope.full_name or scope.name).repairs.intersection(REPAIRS)
        if not named:
            continue
        from malachi_model.checker.bugs.repair_order import (  # noqa: PLC0415 - slow to import
            in_plan_order,
            repairs_needed_by,
        )

        settings = scope.script or scope.machine
        present = named | OF_TODAY if settings and settings.release else named
        needs = {repair: {*repairs_needed_by(repair)} - present for repair in in_plan_order(named)}
        if missing := in_plan_order(set().union(*needs.values())):
            needing = listed([repair for repair, lacked in needs.items() if lacked])
            reason = f"needed by {needing}, but left out of the scope's repairs"
            yield Untested(listed(missing), reason, is_optional=True)
