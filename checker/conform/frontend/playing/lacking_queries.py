"""Lets a frontend be tested without some of its queries.

A query changes no state, so the other steps of a scenario or a search are a valid test without it.
For example, Malachi v0.30.0 has no `read_history`, and still plays every scenario that calls it.
"""

from dataclasses import replace

from malachi_model.checker.calls.serving_calls import WIRE_OPERATIONS
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.transport.messages import Welcome
from malachi_model.reference.repair_table import READS

OF_CLIENTS = frozenset({"active_range_ids", "metadata", "read", "read_consume"})
"""Clients find and read their records through these, so a pass without one would show nothing."""
OPTIONAL_QUERIES = frozenset(op for op, it in WIRE_OPERATIONS.items() if it.is_query) - OF_CLIENTS
OPTIONAL_READS = OPTIONAL_QUERIES.intersection(READS)
"""A scenario shows a fix without these too, since clients' reads return the same records.

Any other query may be the only step that shows one.
"""


def without_lacking_queries(
    welcome: Welcome, scenario: Scenario
) -> tuple[Scenario, tuple[str, ...]]:
    """Return the part of a scenario that an adapter can play, and the call of each other step.

    A scenario that also needs another missing call stays whole, because it cannot run anyway.
    """
    lacking = scenario.ops - welcome.ops
    if not lacking or not lacking <= OPTIONAL_QUERIES:
        return scenario, ()
    kept, skipped = [], []
    for step in scenario.steps:
        if isinstance(step, BrokerCall) and step.op in lacking:
            skipped.append(step.op)
        else:
            kept.append(step)
    return replace(scenario, steps=tuple(kept)), tuple(skipped)
