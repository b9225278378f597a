"""A broker like the one in production passes where it is right, and fails where it does harm.

The level "L1" compares replies, "L2" also outgoing requests, and "L3" also the state. Ids such as
F23 name known counterexamples: counterexamples of known bugs. A walk is a random scenario.
"""

from datetime import date

import pytest

from malachi_model.checker.calls.calls import PROFILES
from malachi_model.checker.conform.frontend.checking.trial_fixes import trial_fixes
from malachi_model.checker.conform.frontend.formats.terminal import overview_lines
from malachi_model.checker.conform.frontend.playing.bench import Bench, PlayResult
from malachi_model.checker.conform.frontend.playing.suite_run import run_scenario
from malachi_model.checker.conform.frontend.results.known_failures import (
    compare_with_known,
    index_entries,
    known_failures_toml,
    read_known,
)
from malachi_model.checker.conform.frontend.results.rerun import Rerun
from malachi_model.checker.conform.frontend.results.summary import Summary
from malachi_model.checker.conform.frontend.scenarios.scenarios import (
    shipped_scenario,
    shipped_scenarios,
)
from malachi_model.checker.conform.frontend.scenarios.selected_walks import (
    selected_walk,
    selected_walk_names,
)
from malachi_model.checker.conform.frontend.scenarios.walks import walks
from malachi_model.checker.conform.frontend.stand_ins.serving import (
    ReferenceAdapter,
)
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.model.malachi.counterexamples.catalogue import counterexample_named
from tests.support.adapters.production_broker import READS, newest

FAULTS = {
    "core-a-read-without-replicas-fails": "RDG-36",
    "history-without-replicas-nothing-is-an-end": "RDG-36",
    "heal-a-segment-without-a-replica-takes-nothing": "PRD-30",
    "cross-a-skip-of-unknown-size": "RDG-23",
    "history-a-hole-before-an-empty-segment-stops-nobody": "RDG-5",
    "history-an-ancestor-goes-on-behind-an-empty-segment": "RDG-5",
    "history-an-empty-segment-behind-an-expired-one": "RDG-11",
    "roll-an-answer-for-a-segment-that-is-gone": "ROL-28",
}
"""Where its real faults show, and the rules that they break."""


def bench_of(adapter: ReferenceAdapter) -> Bench:
    """A conformance harness that runs the adapter in this process."""
    return Bench(lambda: InProcess(adapter), Limits())


@pytest.fixture(scope="module")
def played() -> dict[str, PlayResult]:
    """The default run, without the selected walks."""
    # `newest` is the reference with all known differences of the broker in production.
    bench = bench_of(newest())
    scenarios = [*shipped_scenarios(), *walks(PROFILES, 3, 0)]
    return {each.id: bench.play(each, each.steps, "L3") for each in scenarios}


@pytest.mark.slow
def test_the_production_like_broker_fails_exactly_the_expected_scenarios(played) -> None:
    failed = {
        name: each.mismatch.rule_id for name, each in played.items() if each.mismatch is not None
    }

    assert failed == FAULTS


@pytest.mark.slow
def test_no_failure_names_only_how_much_a_store_was_asked_for(played) -> None:
    """The number of records in a request to a store (`effect.max`) is never a failure's cause."""
    mismatches = [each.mismatch for each in played.values() if each.mismatch is not None]

    assert mismatches
    assert not [each for each in mismatches if each.signature.endswith(" effect.max")]


def test_each_counterexample_that_a_frontend_can_close_has_a_fix() -> None:
    closable = {name for fix in trial_fixes() for name in fix.names}
    assert closable >= {"F1", "F2", "F6", "F12", "F22", "F23", "F28", "F49"}
    for name in closable:
        found = counterexample_named(name)
        assert found is not None
        assert found.remedy is not None


@pytest.mark.long
def test_a_list_without_the_selected_walks_covers_its_causes_there_and_says_what_to_do(tmp_path):
    """Known failures are written from the scenarios in `FAULTS`, and applied to the stored walks.

    They cover failures there too, and the report suggests `--write-known` once.
    """
    bench, today, path = bench_of(newest()), date(2027, 1, 1), tmp_path / "known.toml"
    listed = [run_scenario(bench, shipped_scenario(each), "L3", shrink=False) for each in FAULTS]
    weighed = [compare_with_known(each, {}, today) for each in listed]
    path.write_text(known_failures_toml(weighed, (), today), "utf-8")
    known = read_known(path)

    walked = (selected_walk(each) for each in selected_walk_names())
    results = [run_scenario(bench, each, "L3", shrink=False) for each in walked]
    weighed = tuple(compare_with_known(each, index_entries(known), today) for each in results)
    summary = Summary("production", "L3", Rerun(), weighed, listed=known)

    failing = {failure.mismatch.op for each in results for failure in each.failures}
    assert failing <= {*READS, "record_fence"}, "only where its faults are"
    assert summary.known_count > 0
    assert sum("--write-known" in each for each in overview_lines(summary, is_verbose=False)) == 1
