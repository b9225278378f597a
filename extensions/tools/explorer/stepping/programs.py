"""Opens the machine with a user's code: the files of `--with`, or what a program gives to `check`.

A case file cannot hold a function, so the program runs in the explorer's own process. Only the
command line does that. A link names a program that has run, and never runs one.
"""

import runpy
import sys
from collections.abc import Collection, Sequence
from contextlib import ExitStack, redirect_stdout, suppress
from dataclasses import replace
from functools import cache
from io import StringIO
from pathlib import Path
from traceback import extract_tb
from typing import Any
from unittest.mock import patch

from malachi_model.checker.check.plan import Plan
from malachi_model.checker.check.request import Request
from malachi_model.checker.check.run import judged
from malachi_model.checker.check.searching import Searcher
from malachi_model.checker.library.checking import checked
from malachi_model.checker.library.scope_checks import CheckResult, FinishedCheck
from malachi_model.checker.machine.scopes.machine_scopes import MACHINE, is_of_machine
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.cases.case_types import ScopeCase
from malachi_model.checker.model.scopes.users_code import with_users_code
from malachi_model.checker.overrides.confirmation import Confirmation
from malachi_model.checker.overrides.experimenting import TriedChange
from malachi_model.checker.report.searches.search_verdicts import judge_search
from malachi_model.checker.scope_files.name_parts import parse_name
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.exits import PROGRAM
from malachi_model.checker.support.inputs import UnreadableError, read_python
from malachi_model.checker.support.verdicts import Failed, Item, Untested
from malachi_model.checker.support.wording import counted, listed
from malachi_model.extensions.tools.explorer.stepping.machine_stepping import MachineStepper
from malachi_model.extensions.tools.explorer.stepping.subjects import (
    PROGRAMS,
    ExplorerSubject,
    is_whole_machine,
    require_scope,
    subject_of,
)
from malachi_model.extensions.tools.explorer.views.links import ExplorerError, Link

MOST_STATES = 2_000_000
"""The search for a counterexample ends here, since somebody is waiting for the page."""


def link_to_program(path: Path) -> Link:
    """Run a program, and open its first counterexample of the machine, or else its first scope."""
    checks = [(check, result) for check, result in _checks_in(path) if check.scope.machine]
    if not checks:
        raise ExplorerError(
            f"{path} checks no scope of the machine: if it is a change of the design, run"
            f" `{PROGRAM} explore machine --with {path}`, and else let it call `check`"
        )
    (scope, report, invariants), result = next(
        (it for it in checks if it[0].report.trace), checks[0]
    )
    items = [judge_search(scope.name, scope, report)]
    if result.verdict == "undecided" and result.not_tested:
        items.append(Untested(scope.name, f"`check` could not test {listed(result.not_tested)}"))
    stage = MachineStepper(scope.build(), None, invariants)
    visits = stage.replay(stage.first, report.trace.moves if report.trace else ())
    found = _result_text(report, items)
    if invariants:
        found += " Other rules beside it are checked without your invariants."
    PROGRAMS[path.name] = ExplorerSubject(
        path.name,
        f"The machine as your program has checked it. {found}",
        scope.full_name or scope.name,
        rule=path.name,
        recorded=tuple(visit.token for visit in visits[1:]),
        stages={path.name: stage},
        doubt=lambda _: _doubt_in(report, items),
    )
    return Link(path.name)


def link_to_change(link: Link, change: TriedChange) -> Link:
    """Open a budget or a case with a change. A budget shows its counterexample, if it has one."""
    subject = None if link.log else subject_of(link, change.experiment)
    if subject is None or not is_of_machine(subject.scope):
        raise ExplorerError("--with needs the machine: open a budget such as machine:produce=1")
    scope = with_users_code(require_scope(subject.scope, change.experiment), change.experiment)
    # A case has been played with the change already, and its states have what it says of them.
    stage = subject.stages[subject.rule] if subject.case else MachineStepper(scope.build(), None)
    assert isinstance(stage, MachineStepper), "it is a scope of the machine"
    recorded, found = subject.recorded, ""
    checked_in = cache(lambda seconds: _checked(scope, change, seconds))
    if isinstance(subject.case, ScopeCase) and subject.case.found:
        found = subject.about
    is_searched = not (recorded or link.steps is not None or is_whole_machine(link.open))

    def doubt(seconds: float) -> str:
        return subject.doubt(seconds) or _doubt_in(*checked_in(None if is_searched else seconds))

    if is_searched:
        report, items = checked_in(None)
        found = _result_text(report, items)
        visits = stage.replay(stage.first, report.trace.moves if report.trace else ())
        recorded = tuple(visit.token for visit in visits[1:])
    name = "+".join(Path(it).name for it in change.experiment.files)
    about = f"{change.experiment.summary()} {found}".rstrip()
    unchanged = _without_actions(subject.scope, change.experiment.new_actions)
    PROGRAMS[name] = ExplorerSubject(
        name,
        about,
        unchanged,
        name,
        recorded=recorded,
        stages={name: stage},
        own_budget=subject.scope,
        doubt=doubt,
    )
    return replace(link, open=name, case="")


def link_for_files(link: Link, files: Collection[str]) -> Link:
    """Return a link whose scope and steps can take a change. Refuse one with rules of its own."""
    if link.scope and {*link.open.split("+")} <= {Path(it).name for it in files}:
        return replace(link, open="")
    if own := link.open if link.open.endswith(".py") else link.rule:
        raise ExplorerError(f"--with would replace the rules of {own}: leave out one of the two")
    return link


def _checked(
    scope: Scope, change: TriedChange, seconds: float | None
) -> tuple[Report, Sequence[Item]]:
    """Search and judge a budget as `check --with` does."""
    request = Request(names=(scope.name,), max_states=MOST_STATES, is_fresh=True, form="json")
    request = replace(request, max_seconds=seconds)
    with ExitStack() as resources, change.watch({}) as code:
        plan = Plan(request, Searcher(request, resources), scopes=[scope])
        plan = replace(plan, own_code=code, blaming=change.blaming, confirm=Confirmation(change))
        results, conclusion = judged(plan)
    if not results.reports:
        raise KeyboardInterrupt  # nothing else ends a check before its first search
    return results.reports[0][1], conclusion.items


def _doubt_in(report: Report, items: Sequence[Item]) -> str:
    """Return what keeps a whole search without a violation from passing, or an empty string."""
    return "" if report.trace or report.stopped_by else _why_undecided(report, items)


def _why_undecided(report: Report, items: Sequence[Item]) -> str:
    for item in items:
        if isinstance(item, Untested) and not item.is_optional:
            return item.reason if item.name == report.model else f"{item.name}: {item.reason}"
    return ""


def _result_text(report: Report, items: Sequence[Item]) -> str:
    states = counted(report.states, "state")
    if any(isinstance(item, Failed) for item in items):
        return "It opens with its shortest counterexample."
    if why := _why_undecided(report, items):
        return f"Whether it has a counterexample is not known after {states}: {why}."
    return f"No counterexample was found in {states}."


def _without_actions(scope: str, actions: Collection[str]) -> str:
    """Return the name of a budget that other rules, which lack some actions, can run beside it."""
    base, _, given = scope.partition(":")
    kept = [it for it in filter(None, given.split(",")) if it.partition("=")[0] not in actions]
    if parse_name(scope).base == MACHINE and not any(it.startswith("produce=") for it in kept):
        kept.append("produce=1")
    return f"{base}:{','.join(kept)}".removesuffix(":")


def _checks_in(path: Path) -> list[tuple[FinishedCheck, CheckResult]]:
    """Run a program as `python` would, but without its output. Raises ExplorerError."""
    if not path.is_file():
        raise ExplorerError(f"{path} is not a file: name a Python program that calls check")
    try:
        read_python(path)
    except UnreadableError as error:
        raise ExplorerError(error.with_location(path)) from None
    checks: list[tuple[FinishedCheck, CheckResult]] = []

    def check(*given: Any, **named: Any) -> CheckResult:  # noqa: ANN401 - those of `checked`
        result, searches = checked(*given, **named)
        checks.extend((search, result) for search in searches)
        return result

    arguments = sys.argv
    sys.argv = [str(path)]
    sys.path.insert(0, str(path.resolve().parent))  # it stays, as a rule may import when it runs
    try:
        with patch("malachi_model.check", check), redirect_stdout(StringIO()), suppress(SystemExit):
            runpy.run_path(str(path), run_name="__main__")
    except Exception as error:  # noqa: BLE001 - it is the user's code
        # `assert check(...)` fails on the very counterexample that the user wants to see.
        if not (isinstance(error, AssertionError) and checks and checks[-1][0].report.trace):
            raise ExplorerError(_error_line(path, error)) from None
    finally:
        sys.argv = arguments
    return checks


def _error_line(path: Path, error: Exception) -> str:
    lines = [it.lineno for it in extract_tb(error.__traceback__) if it.filename == str(path)]
    place = f"{path}:{lines[-1]}" if lines else path
    said = f"{type(error).__name__}: {error}".splitlines()[0].removesuffix(": ")
    return f"{place} raises {said}. `python {path}` shows the details"
