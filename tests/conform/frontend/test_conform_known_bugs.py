"""A known bug of Malachi is one cause with its name, however many walks show it.

A walk is a stored random scenario, chosen here by its number. A result's `mismatch` is its first
mismatch with the reference, in replies, requests or state (the level "L3").
"""

from dataclasses import replace
from datetime import date

import pytest

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.calls.operations import OPERATIONS, operation_with
from malachi_model.checker.conform.frontend.checking.known_bugs import SYMPTOMS
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.playing.suite_run import run_scenario
from malachi_model.checker.conform.frontend.results.known_failures import (
    KnownFailure,
    compare_with_known,
    index_entries,
    known_failures_toml,
    matching_entry,
    read_known,
)
from malachi_model.checker.conform.frontend.results.rerun import Rerun
from malachi_model.checker.conform.frontend.results.summary import Summary
from malachi_model.checker.conform.frontend.scenarios.scenarios import shipped_scenario
from malachi_model.checker.conform.frontend.scenarios.selected_walks import selected_walk
from malachi_model.checker.conform.frontend.stand_ins.defective import (
    stall_before_empty,
)
from malachi_model.checker.conform.frontend.stand_ins.serving import reference_adapter
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.reference.controlplane import segments_of
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec.vocabulary import Page
from tests.support.adapters.production_broker import newest

TODAY = date(2027, 1, 1)
GAP = BUGS["gap-before-empty"].scenarios


def paging(rule):
    """The reference adapter with `read_consume` replaced by `rule`."""
    return reference_adapter({**OPERATIONS, "read_consume": operation_with("read_consume", rule)})


def pass_unrecovered_ancestors(original, front, range_id, *given):
    """Refuses an unrecovered range, but takes the 0 of an unrecovered ancestor for its end."""
    return original(replace(front, unrecovered=front.unrecovered & {range_id}), range_id, *given)


def hide_losses_before_empty_segments(original, front, range_id, *given):
    """Lists no skip for the offsets between an ancestor's records and its empty last segment."""
    page = original(front, range_id, *given)
    if not isinstance(page, Page):
        return page

    def is_hidden(skip):
        source = skip.source_range_id
        listed = segments_of(metadata_of(front.view, source.topic), source)
        return skip.from_offset > 0 and source != range_id and listed and listed[-1][1].length == 0

    return replace(page, skips=tuple(each for each in page.skips if not is_hidden(each)))


def with_gap_before_empty():
    """An adapter with the known bug that mishandles a gap before an empty segment."""
    hiding = operation_with("read_consume", hide_losses_before_empty_segments)
    calls = {"read": OPERATIONS["read"], "read_consume": hiding}
    stalling = {op: replace(it, run=stall_before_empty(it.run)) for op, it in calls.items()}
    return reference_adapter({**OPERATIONS, **stalling})


def drop_the_fourth_skip(original, *given):
    """A defect: a page reports at most three skips."""
    page = original(*given)
    return replace(page, skips=page.skips[:3]) if isinstance(page, Page) else page


def results_of(adapter, scenarios=(), walks=(), *, shrink=False):
    """Run the named scenarios and the numbered random walks on an adapter."""
    bench = Bench(lambda: InProcess(adapter), Limits())
    played = [
        *map(shipped_scenario, scenarios),
        *(selected_walk(f"walk-selected-{n}") for n in walks),
    ]
    return [run_scenario(bench, each, "L3", shrink=shrink) for each in played]


def weighed(results, known=()):
    """The results, each compared with the list of known failures."""
    return tuple(compare_with_known(each, index_entries(known), TODAY) for each in results)


def causes_of(results):
    """The failures among the results, grouped by cause as in the report."""
    return Summary("a frontend", "L3", Rerun(), weighed(results)).causes


@pytest.fixture(scope="module")
def gap():
    """The results of the bug's two scenarios, and of two walks that it fails in another field."""
    return results_of(with_gap_before_empty(), GAP, (12, 32))


def test_each_bug_with_scenarios_has_a_symptom():
    assert SYMPTOMS.keys() == {name for name, bug in BUGS.items() if bug.scenarios}


@pytest.mark.slow
def test_the_report_has_one_cause_for_a_bug_and_names_it(gap):
    (cause,) = causes_of(gap)

    # Taken alone (`own_key`), the walks' mismatches would be causes of their own.
    assert len({each.mismatch.own_key for each in gap}) > len(GAP)
    assert [len(each.failures) for each in gap] == [1, 1, 1, 1]
    assert (cause.mistake.name, cause.rule_id, len(cause.shown)) == ("gap-before-empty", "RDG-5", 4)
    assert "gap-before-empty" in cause.title


@pytest.mark.slow
def test_a_list_that_was_written_without_the_walks_covers_the_bug_in_them(gap, tmp_path):
    """Known failures written from the bug's two scenarios tolerate the two walks too."""
    path = tmp_path / "known.toml"
    path.write_text(known_failures_toml(weighed(gap[: len(GAP)]), (), TODAY), "utf-8")

    assert [each.complaint for each in weighed(gap, read_known(path))] == [""] * len(gap)


@pytest.mark.slow
def test_an_entry_with_the_own_cause_of_a_walk_still_covers_it(gap):
    # `key` is the cause after a mismatch is traced to a known bug, and `own_key` that before.
    mismatch = next(each.mismatch for each in gap if each.mismatch.key != each.mismatch.own_key)
    rule_id, signature, rule = mismatch.own_key
    entry = KnownFailure("walk-history-1", signature, "a reason", "an issue", TODAY, rule_id, rule)

    assert matching_entry(mismatch, entry.id, index_entries([entry])) is entry


@pytest.mark.slow
@pytest.mark.parametrize(
    ("bug", "adapter", "walk"),
    [
        ("mute-ancestor", lambda: paging(pass_unrecovered_ancestors), 62),
        ("expired-fence", newest, 1),
    ],
)
def test_a_walk_that_is_played_alone_is_traced_to_its_bug(bug, adapter, walk):
    """Each adapter has the named bug, and fails the numbered walk because of it."""
    (result,) = results_of(adapter(), walks=[walk], shrink=True)

    assert result.mismatch.bug == bug
    assert result.steps == result.scenario.steps[: result.mismatch.step + 1], "it is not shrunk"


@pytest.mark.slow
def test_another_defect_in_the_state_of_a_bug_keeps_its_own_cause():
    (result,) = results_of(paging(drop_the_fourth_skip), walks=[12])

    # The mismatch looks like the bug, but this adapter passes the bug's own scenarios.
    assert result.mismatch.suspects == ("gap-before-empty",)
    assert (result.mismatch.bug, result.mismatch.key) == ("", result.mismatch.own_key)
