"""The random walks of the machine in a `check`."""

from collections.abc import Collection, Sequence
from itertools import chain, starmap

from malachi_model.checker.check.plan import Result
from malachi_model.checker.check.request import Request
from malachi_model.checker.check.searching import Search
from malachi_model.checker.check.selected_scopes import with_chosen_invariants
from malachi_model.checker.machine.experiments import Experiment
from malachi_model.checker.machine.scopes.machine_scopes import with_change
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.report.searches.search_verdicts import unfinished
from malachi_model.checker.search.report import Limits, Report, Trace
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import Item, Passed, Untested
from malachi_model.checker.support.wording import listed
from malachi_model.checker.versions.evidence import gathering

WALKS = 100
THOROUGH_WALKS = 1_000
"""How many a check has after an edit, with a user's files, or with `--deep`."""
MOST_NUMBERS = 6
NAME = "the machine's random walks"


def play(
    request: Request,
    experiment: Experiment,
    protocols: Collection[str],
    numbers: Sequence[int],
    *,
    is_thorough: bool,
) -> Result:
    """Play the walks up to the first that fails. Some try the `numbers` of an edit as sizes."""
    from malachi_model.checker.machine.scopes import machine_harms, machine_walks  # noqa: PLC0415 - slow to import

    def asked_of(scope: Scope) -> Scope:
        return with_chosen_invariants([with_change(scope, experiment)], request.without)[0]

    METER.show("random walks of the machine")
    limits, walks = (
        Limits(max_seconds=request.max_seconds),
        machine_walks.Walks(protocols, asked_of, experiment),
    )
    seeds = range(
        request.first_seed, request.first_seed + (THOROUGH_WALKS if is_thorough else WALKS)
    )
    with_bugs = machine_harms.broken_by_known_bugs(protocols if is_thorough else (), experiment)
    failures = chain(
        (machine_harms.added_harm(scope, asked_of) for scope in with_bugs),
        starmap(walks.failure_of, machine_walks.draws(seeds, numbers[-MOST_NUMBERS:])),
    )
    items: list[Item] = []
    with gathering() as evidence:
        for failure in failures:
            if failure:
                search = Search(failure[0], _report(*failure, limits.seconds()))
                return Result(search=search, evidence=evidence)
            if limits.passed(0):
                items.append(unfinished(NAME, "the check ended before them"))
                break
    if walks.played and not items:
        items.append(Passed(NAME, walks.played, "walk"))
    if left := numbers[:-MOST_NUMBERS]:
        reason = f"only the {MOST_NUMBERS} largest numbers of an edit are tried as sizes"
        name = f"batches of {listed([*map(str, left)])} records"
        items.append(Untested(name, reason, is_optional=True))
    return Result(items, evidence=evidence)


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
