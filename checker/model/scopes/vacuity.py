"""Tracks vacuous invariants: the scopes in which their precondition is never met, and why."""

from collections.abc import Iterator, Mapping
from functools import cache
from itertools import product

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.scope_files.scopes_file import files_of_extensions
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.inputs import read_toml
from malachi_model.spec.premises import premises


@cache
def idle_reasons() -> Mapping[tuple[str, str], str]:
    """Return the reasons in `idle.toml` why preconditions are never met, by (scope, invariant)."""
    found: dict[tuple[str, str], str] = {}
    for each in (
        row for path in files_of_extensions("idle.toml") for row in read_toml(path)["idle"]
    ):
        for pair in product(each["scopes"], each["invariants"]):
            assert pair not in found, f"{pair} is listed twice"
            found[pair] = each["reason"]
    return found


def why_vacuous(scope: str, invariant: str) -> str:
    """Return the reason in `idle.toml` why a scope never meets a precondition, or `""`."""
    return idle_reasons().get((scope, invariant), "")


@cache
def why_never_met(invariant: str) -> str:
    """Return the invariant's declared reason why no scope meets its precondition, or `""`."""
    from malachi_model.spec import laws  # noqa: F401, PLC0415 - slow, and registers the invariants

    precondition = premises().get(invariant)
    return "" if precondition is None else precondition.never


def coverage_problems(scope: Scope, report: Report) -> Iterator[str]:
    """Yield a message for each surprise in the coverage of a full search that passed.

    There are three kinds. A known counterexample that the scope lists did not occur. A precondition
    was never met, and `idle.toml` gives no reason. A precondition was met, although `idle.toml`
    says that it never is.
    """
    if report.is_reduced or report.verdict != "holds":
        return
    for counterexample in () if scope.without else scope.findings:
        if counterexample not in report.but_for:
            yield f"{counterexample} is listed for {scope.name}, and does not occur there"
    if scope.script is not None:
        # a script is about few things; a test sees that each invariant applies in one of them
        return
    for invariant in report.laws:
        is_listed = bool(why_vacuous(scope.name, invariant.name))
        if (
            scope.is_counted
            and invariant.met == 0
            and not (is_listed or why_never_met(invariant.name))
        ):
            yield f"the precondition of {invariant.name} never holds in {scope.name}"
        if invariant.met and is_listed:
            yield (
                f"the precondition of {invariant.name} holds in {scope.name},"
                " and is listed as never"
            )
