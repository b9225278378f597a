"""After an edit, searches the budgets with a broker's fault again, with that fault on any broker.

The first search stays as it is, since its number of states is compared with the recorded one.
"""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from malachi_model.checker.check.plan import Job, Plan, Result
from malachi_model.checker.machine.scopes.machine_scopes import with_faults_anywhere
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.report.searches.search_verdicts import judge_search
from malachi_model.checker.support.verdicts import Passed
from malachi_model.checker.versions.recorded_rules import are_rules_edited


def wider_fault_jobs(plan: Plan) -> Iterator[Job]:
    """Yield a job for each such budget."""
    if plan.request.is_symbolic or not (plan.are_rules_edited and are_rules_edited()):
        return
    for scope in plan.scopes:
        if wider := with_faults_anywhere(scope):
            build = partial(scope.build, numbers={"anywhere": 1})  # with its chosen invariants
            wider = replace(wider, name=wider.full_name, build=build)
            yield Job(wider.name, partial(_search, plan, wider))


def _search(plan: Plan, scope: Scope) -> Result:
    search = plan.searcher.search(scope)
    if isinstance(judge_search(scope.name, search.scope, search.report), Passed):
        return Result([Passed(scope.name, 1, "wider budget")])
    return Result(search=search)
