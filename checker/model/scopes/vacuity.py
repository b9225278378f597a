"""Tracks vacuous invariants: the scopes in which their precondition is never met, and why."""

from collections.abc import Iterator, Mapping
from functools import cache

from malachi_model.checker.model.malachi.scopes.naming import is_scripted
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.spec.premises import premises


@cache
def idle_reasons() -> Mapping[tuple[str, str], str]:
    """Return the reasons in `idle.toml` why preconditions are never met, by (scope, invariant)."""
    found: dict[tuple[str, str], str] = {}
    for each in shipped_toml("malachi_model.checker.model.scopes", "idle.toml")["idle"]:
        for pair in ((scope, law) for scope in each["scopes"] for law in each["laws"]):
            assert pair not in found, f"{pair} is listed twice"
            found[pair] = each["reason"]
    return found


def why_vacuous(scope: str, law: str) -> str:
    """Return the reason in `idle.toml` why a scope never meets a precondition, or `""`."""
    return idle_reasons().get((scope, law), "")


@cache
def why_never_met(law: str) -> str:
    """Return the invariant's declared reason why no scope meets its precondition, or `""`."""
    premise = premises().get(law)
    return "" if premise is None else premise.never


def coverage_problems(scope: Scope, report: Report) -> Iterator[str]:
    """Yield a message for each surprise in the coverage of a full search that passed.

    There are three kinds. A finding that the scope lists did not occur. A precondition was never
    met, and `idle.toml` gives no reason. A precondition was met, although `idle.toml` says that it
    never is.
    """
    if report.is_reduced or report.verdict != "holds":
        return
    for finding in () if scope.without else scope.findings:
        if finding not in report.but_for:
            yield f"{finding} is listed for {scope.name}, and does not occur there"
    if is_scripted(scope.name):
        return  # a script is about few things; a test sees that each law speaks in one of them
    for law in report.laws:
        is_listed = bool(why_vacuous(scope.name, law.name))
        if scope.is_counted and law.met == 0 and not (is_listed or why_never_met(law.name)):
            yield f"the precondition of {law.name} never holds in {scope.name}"
        if law.met and is_listed:
            yield f"the precondition of {law.name} holds in {scope.name}, and is listed as never"
