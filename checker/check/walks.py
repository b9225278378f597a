"""The random walks of the machine in a `check`, and its contracts."""

from collections.abc import Collection, Sequence

from malachi_model.checker.check.plan import Result
from malachi_model.checker.check.request import Request
from malachi_model.checker.check.searching import Search
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.user_code.experiments import Experiment
from malachi_model.checker.report.common.failures import wrap_sentence
from malachi_model.checker.report.searches.search_verdicts import unfinished
from malachi_model.checker.search.report import Limits, Report, Trace
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import Item, Passed, Untested
from malachi_model.checker.support.wording import listed
from malachi_model.checker.versions.watched_edits import WatchedEdits

# ruff: noqa: PLC0415 - the walks are slow to import

USUAL, DEEP = (100, 6), (1_000, 30)
"""The plain walks of a check, and its trials that aim at an edit or at a user's files."""
MOST_NUMBERS = 6
NAME = "the machine's random walks"


def play(
    request: Request, experiment: Experiment, protocols: Collection[str], numbers: Sequence[int]
) -> Result:
    """Play the walks up to the first that fails. Some try the `numbers` of an edit as sizes."""
    from malachi_model.checker.machine.scopes import trials
    from malachi_model.checker.machine.scopes.comparing import Change

    METER.show("random walks of the machine")
    limits, change = Limits(max_seconds=request.max_seconds), Change(experiment, request.without)
    counts = DEEP if request.level else USUAL
    with WatchedEdits().probing():  # a whole check has no probes in the rules
        due = trials.trials_of(
            change, protocols, numbers[-MOST_NUMBERS:], request.first_seed, counts
        )
        tally = trials.play(due, request.workers, limits, is_fail_fast=request.is_fail_fast)
    if tally.found:
        scope, trace = tally.found
        search = Search(scope, _report(scope, trace, limits.seconds()))
        return Result(search=search, evidence=tally.evidence)
    items: list[Item] = [Passed(NAME, tally.walks, "walk")]
    if not tally.is_complete:
        items = [unfinished(NAME, "the check ended before them")]
    if left := numbers[:-MOST_NUMBERS]:
        reason = f"only the {MOST_NUMBERS} largest numbers of an edit are tried as sizes"
        name = f"batches of {listed([*map(str, left)])} records"
        items.append(Untested(name, reason, is_optional=True))
    return Result(items, evidence=tally.evidence)


def list_contracts(request: Request, experiment: Experiment, scopes: Sequence[Scope]) -> Result:
    """Name the contracts that a change breaks in some budgets. A design may mean to do that."""
    from malachi_model.checker.machine.scopes.comparing import Change
    from malachi_model.checker.machine.scopes.trials import contracts_broken_in

    change = Change(experiment, request.without)
    broken = contracts_broken_in(change, [it.machine for it in scopes if it.machine])
    lines = [wrap_sentence(f"broken contract: {name} {said}") for name, said in broken.items()]
    reason = "a broken contract, which fails only `check machine`"
    return Result([Untested(name, reason, is_optional=True) for name in broken], lines)


def _report(scope: Scope, trace: Trace, seconds: float) -> Report:
    steps = len(trace.moves)
    return Report(
        scope.name,
        "broken",
        steps + 1,
        steps,
        steps,
        seconds,
        laws=(trace.law,),
        goals=(),
        dead_rules=(),
        woken_rules=(),
        bounds=(),
        rule_calls=0,
        engine="walk",
        trace=trace,
    )
