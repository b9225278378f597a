"""Searches that several test files need. Each runs once in a run of the tests."""

from dataclasses import replace
from unittest.mock import patch

from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.model.malachi.defects.defects import DEFECTS
from malachi_model.checker.report.malachi.runs import todays_runs
from malachi_model.checker.search.breadth_first import search
from malachi_model.extensions.tools.explorer.stepping import subjects
from tests.support.harness.sharing import shared

BUILDS = {each.name: each.build for each in (*DEFECTS, *COUNTEREXAMPLES)}


@shared
def shortest_run(scope, **options):
    """Return a script's shortest harmful run, without the model, which cannot be pickled."""
    found = todays_runs.find_harmful_run(scope, **options)
    return found and replace(found, model=None)


@shared
def report_of(name):
    """Return the report of the search for a seeded defect, or for a known bug's counterexample."""
    return search(BUILDS[name]())


def shared_with_the_explorer(name):
    """Let the explorer open this defect or counterexample with the shared search."""
    return patch.object(subjects, "search", lambda _model: report_of(name))
