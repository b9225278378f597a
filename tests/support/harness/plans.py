"""Plans of `check` for tests of a single stage."""

from contextlib import ExitStack
from unittest.mock import patch

from malachi_model.checker.check import recording, select, stages
from malachi_model.checker.check.plan import Plan
from malachi_model.checker.check.report import Reported
from malachi_model.checker.check.request import Request
from malachi_model.checker.check.searching import Searcher
from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit


def unsampled_plan(*options):
    """Return the plan of a command line before it is sampled. Nothing is run or recorded."""
    plans = []

    def only_select(request):
        with ExitStack() as resources:  # or the rules of a file would stay in force
            plans.append(select.select(request, resources))
        return Reported(Exit.OK)

    with (
        patch.object(stages, "check", only_select),
        patch.object(select, "sampled", lambda plan: plan),
        patch.object(recording, "prepare_records", lambda _: None),
    ):
        assert run(["check", *options]) == Exit.OK
    return plans[0]


def plan_for(request=None, searcher=Searcher, **fields):
    """Return a plan that has only these fields."""
    request = request or Request()
    return Plan(request, searcher(request, ExitStack()), **fields)
