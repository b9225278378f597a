"""Describes the ids of event logs and client histories for `explain`."""

from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.report.lookup.catalogues import (
    Catalogue,
    Facts,
)
from malachi_model.extensions.observe.histories.anomalies import MEANINGS
from malachi_model.extensions.observe.logs.formats.log_format import KIND_OF
from malachi_model.extensions.observe.logs.results.log_report import INVARIANTS


def describe_log_check(name: str) -> Facts:
    """Describe a check that `judge` applies to event logs."""
    yield "it checks", INVARIANTS[name].sentence
    yield "kinds to log", ", ".join(INVARIANTS[name].kinds) or "any kind of a frontend's calls"
    yield "require it", f"malachi-model judge --require {name} FILE..."


def describe_event(name: str) -> Facts:
    """Describe an event of a store or of the control plane in an event log."""
    yield "logged by", "the control plane" if KIND_OF[name] == "command" else "a store"
    checks = (check for check, each in INVARIANTS.items() if KIND_OF[name] in each.kinds)
    yield "checks", ", ".join(checks)
    yield "its fields", "malachi-model schema events"


def describe_anomaly(name: str) -> Facts:
    """Describe an anomaly that `judge` looks for in client histories."""
    yield "it means", MEANINGS[name]


CATALOGUES = (
    Catalogue("check of event logs", INVARIANTS.keys, describe_log_check),
    Catalogue("event", lambda: (each for each in KIND_OF if each not in CALLS), describe_event),
    Catalogue("anomaly in a client history", MEANINGS.keys, describe_anomaly),
)
