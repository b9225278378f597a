"""Each of Malachi's bugs opens in the explorer by its name, with a run that shows it."""

from dataclasses import replace
from io import BytesIO
from zipfile import ZipFile

import pytest

from malachi_model.checker.conform.frontend.runner.bench import Bench
from malachi_model.checker.conform.frontend.scenarios.scenarios import shipped_scenarios
from malachi_model.checker.conform.frontend.stand_ins.serving import reference_adapter
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.model.malachi.bugs.bugs import BUGS
from malachi_model.checker.model.malachi.bugs.today import status_of
from malachi_model.checker.model.malachi.calls.operations import OPERATIONS
from malachi_model.extensions.tools.explorer.bundle import zip_sources
from malachi_model.extensions.tools.explorer.screens import handle_request
from malachi_model.extensions.tools.explorer.stepping.screen_types import ScreenRequest
from malachi_model.extensions.tools.explorer.stepping.subjects import SCENARIOS, catalog
from tests.support.adapters.production_broker import newest
from tests.support.searches.shared_searches import shared_with_the_explorer

SHOWN = [each for each in BUGS.values() if not each.no_run]
IN_SCENARIOS = [each for each in BUGS.values() if each.scenarios]


def assert_opens_with_its_run(bug):
    """Assert that the explorer opens a bug by name, with a run that ends in a violation."""
    screen = handle_request(ScreenRequest(bug.name))
    end = handle_request(ScreenRequest(screen.link, at=len(screen.labels) - 1))

    assert screen.title == f"{bug.name}: {bug.title}"
    if bug.protocol_bug:
        assert (
            f"the bug's shortest counterexample, {status_of(bug.protocol_bug).counterexample}:"
            in screen.about
        )
        assert f"findings {bug.name}" in screen.about
    assert end.notices == []
    assert end.sides[0].violations
    assert handle_request(ScreenRequest(end.link)).sides == end.sides


@pytest.mark.slow
@pytest.mark.parametrize("name", [each.name for each in SHOWN if not each.protocol_bug])
def test_a_bug_that_is_no_protocol_bug_opens_with_a_run_that_goes_wrong(name):
    assert_opens_with_its_run(BUGS[name])


@pytest.mark.slow
@pytest.mark.long_except(every=9)
@pytest.mark.parametrize("name", [each.name for each in SHOWN if each.protocol_bug])
def test_a_protocol_bug_opens_with_a_run_that_goes_wrong(name):
    with shared_with_the_explorer(status_of(BUGS[name].protocol_bug).counterexample):
        assert_opens_with_its_run(BUGS[name])


def test_the_catalog_offers_each_bug_unless_it_says_why_it_has_no_run():
    assert [each.name for each in catalog() if each.group == "Bugs"] == [it.name for it in SHOWN]
    for bug in BUGS.values():
        has_run = any((bug.protocol_bug, bug.finding, bug.model_run, bug.scripts, bug.scenarios))
        assert has_run != bool(bug.no_run), bug.name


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

    screen = handle_request(ScreenRequest(bug.name))

    (shown,) = screen.sides[0].violations
    assert screen.at == shown.step == played.mismatch.step + 1
    assert bug.wrong_answer in shown.sentence
    assert "in the reference" in screen.sides[0].verdict


@pytest.mark.slow
def test_the_explorer_of_the_site_has_the_scenarios_of_the_bugs():
    packed = ZipFile(BytesIO(zip_sources({}))).namelist()

    for bug in IN_SCENARIOS:
        assert f"malachi_model/checker/{SCENARIOS}/{bug.scenarios[0]}.toml" in packed
