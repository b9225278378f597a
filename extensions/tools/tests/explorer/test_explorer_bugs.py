"""Each of Malachi's bugs opens in the explorer by its name, with a run that shows it."""

from dataclasses import replace
from io import BytesIO
from zipfile import ZipFile

import pytest

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.scenarios.scenarios import shipped_scenarios
from malachi_model.checker.conform.frontend.stand_ins.serving import reference_adapter
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.findings.budgets import budget_showing
from malachi_model.extensions.tools.explorer.bundle import zip_sources
from malachi_model.extensions.tools.explorer.screens import handle_request
from malachi_model.extensions.tools.explorer.stepping.screen_types import ScreenRequest
from malachi_model.extensions.tools.explorer.stepping.subjects import SCENARIOS, catalog
from malachi_model.extensions.tools.explorer.views.links import version
from tests.support.adapters.production_broker import newest

SHOWN = [each for each in BUGS.values() if not each.no_run or budget_showing(each.name)]
IN_SCENARIOS = [each for each in BUGS.values() if each.scenarios]


def assert_opens_with_its_run(bug):
    """Assert that the explorer opens a bug by name, with a run that ends in a violation."""
    screen = handle_request(ScreenRequest(bug.name))
    end = handle_request(ScreenRequest(screen.link, at=len(screen.labels) - 1))

    assert screen.title == f"{bug.name}: {bug.title}"
    assert screen.sides[0].violations
    if bug.fixed_in:
        assert bug.last_release.version in screen.about
        assert f"callers={bug.last_release.version}" in screen.scope
    assert end.notices == []
    assert end.sides[0].violations
    assert handle_request(ScreenRequest(end.link)).sides == end.sides


@pytest.mark.slow
@pytest.mark.long_except(every=3)
@pytest.mark.parametrize("name", [each.name for each in SHOWN])
def test_a_bug_opens_with_a_run_that_goes_wrong(name):
    assert_opens_with_its_run(BUGS[name])


@pytest.mark.slow
def test_a_bug_ends_with_the_loss_that_its_heading_tells():
    screen = handle_request(ScreenRequest("expired-range"))

    violation = screen.sides[0].violations[0]
    assert violation.sentence.startswith("A consumer does not get the acknowledged rec-b0")
    assert "expired-range" in violation.cause.text


@pytest.mark.slow
def test_a_link_to_the_small_model_of_a_bug_keeps_opening():
    small = handle_request(ScreenRequest("F15"))

    screen = handle_request(ScreenRequest(small.link.replace("F15", "expired-range")))

    assert (screen.labels, screen.notices) == (small.labels, [])


def test_the_catalog_offers_each_bug_unless_it_says_why_it_has_no_run():
    offered = [each.name for each in catalog() if each.group == "Bugs"]

    assert sorted(offered) == sorted(it.name for it in SHOWN)


def passing_unrecovered_ancestors():
    """A frontend that waits only for the recovery of the range that is read."""
    read = OPERATIONS["read_consume"]

    def run(front, args, effects):
        forgetful = replace(front, unrecovered=front.unrecovered & {args["range"]})
        return front, read.run(forgetful, args, effects)[1]

    return reference_adapter({**OPERATIONS, "read_consume": replace(read, run=run, grouped=None)})


@pytest.mark.slow
@pytest.mark.parametrize("bug", IN_SCENARIOS, ids=lambda each: each.name)
def test_a_scenario_opens_at_the_step_that_a_frontend_with_the_bug_fails(bug):
    """The explorer opens at the step where the conformance suite finds the bug's first mismatch.

    `newest` behaves like Malachi in production. The suite counts steps from 0, the explorer from 1.
    """
    adapter = passing_unrecovered_ancestors() if bug.name == "mute-ancestor" else newest()
    (scenario,) = (each for each in shipped_scenarios() if each.id == bug.scenarios[0])
    played = Bench(lambda: InProcess(adapter), Limits()).play(scenario, scenario.steps, "L3")

    # A link without a scope opens the scenario, also for a bug that has a budget.
    screen = handle_request(ScreenRequest(f"open={bug.name}&version={version()}"))

    (shown,) = screen.sides[0].violations
    assert screen.at == shown.step == played.mismatch.step + 1
    assert bug.wrong_answer in shown.sentence
    assert "in the reference" in screen.sides[0].verdict


@pytest.mark.slow
def test_the_explorer_of_the_site_has_the_scenarios_of_the_bugs():
    packed = ZipFile(BytesIO(zip_sources({}))).namelist()

    for bug in IN_SCENARIOS:
        assert f"malachi_model/checker/{SCENARIOS}/{bug.scenarios[0]}.toml" in packed
