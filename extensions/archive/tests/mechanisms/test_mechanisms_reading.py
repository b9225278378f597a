"""The model of consumers: its steps, invariants and bounds.

The frontend f2 writes, and the consumer c1 reads through f1. "c1 reads 2" asks for two records. A
page is shown as "VALUE at OFFSET" for each record, and then its cursor, whose *source* counts
through the range's ancestors and the range itself. `Left` says what may still happen to the topic.
"""

import re
from pathlib import Path

import pytest

from malachi_model.checker.model.malachi.scopes.naming import rules_of
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.scope_files.scope_levels import Size
from malachi_model.checker.search import textbook
from malachi_model.checker.search.breadth_first import search
from malachi_model.extensions.archive.mechanisms.formatting import of_reader
from malachi_model.extensions.archive.mechanisms.settings import ScopeSettings
from malachi_model.extensions.archive.mechanisms.variables import Left, Troubles
from malachi_model.extensions.archive.scopes.building import build_model
from malachi_model.extensions.archive.scopes.naming import settings_named
from malachi_model.spec.clauses import clause_of
from malachi_model.spec.laws import ideal as ideal_invariants
from malachi_model.spec.laws import reading as reading_invariants
from malachi_model.spec.replies import Refusal
from malachi_model.spec.vocabulary import Cursor, Offset, Page
from tests.support.searches.stepping import Run


def page_of(walk: Run) -> Page | Refusal:
    """What the consumer has asked for."""
    return walk.variables["c1"].asked.answer


def read(future: Left, **settings: object) -> ScopeSettings:
    """The settings of a scope in which a consumer reads pages of one or two records."""
    return ScopeSettings(batches=(), refreshes=(), budgets=(1, 2), future=future, **settings)


def run(scope: str) -> Run:
    """A `Run` in the initial state of the named scope."""
    bounds = settings_named(scope)
    assert bounds is not None
    return Run(build_model(scope, bounds, rules_of(scope)), of_reader, has_choices=True)


def test_a_page_of_a_child_reads_the_parents_records_of_its_slice_first() -> None:
    """[RDG-12, RDG-13] f2 writes the keys 0 and 1, splits the range, and writes key 0 again.

    The consumer of key 0's child gets the parent's record and then the child's, each at offset 0,
    and not key 1.
    """
    walk = run("read")
    walk.take("f2 produces", "f2 produces", "f2 reshapes", "f2 produces", "f1 refreshes")

    walk.take("c1 moves", "c1 reads 2")

    assert walk.shown()["c1 has under way"] == "2 at 0 0 at 0, then source 1, offset 1"


def test_a_page_lists_what_expired_before_it_was_read() -> None:
    """[RDG-20] The record at offset 0 expires.

    The page reports one skip, and has the record at offset 1.
    """
    walk = run("read")
    walk.take("f2 produces", "f2 rolls", "f2 produces", "retention expires", "f1 refreshes")

    walk.take("c1 reads 1")

    assert walk.shown()["c1 has under way"] == "1 at 1, 1 skipped, then source 0, offset 2"


def test_a_failed_read_leaves_the_consumer_where_it_is() -> None:
    """[RDG-8] The read's second outcome is a store error, after which the cursor has not moved."""
    walk = run("read")
    walk.take("f2 produces", "f1 refreshes")

    _, failed = walk.outcomes("c1 reads 1")
    walk.variables.update(zip(walk.steps["c1 reads 1"].writes, failed.values, strict=True))
    assert isinstance(page_of(walk), Refusal)
    walk.take("c1 takes its page")

    assert walk.shown()["c1 reads"] == "r0 at its start"


def test_a_frontend_that_hears_of_no_end_serves_no_page() -> None:
    """[RDG-16] In the restart's second outcome, no primary tells f1 where r0
    ends, so the read fails.
    """
    walk = run("read-holes")
    walk.take("f2 produces")
    _, mute = walk.outcomes("f1 restarts")
    walk.variables.update(zip(walk.steps["f1 restarts"].writes, mute.values, strict=True))

    walk.take("c1 reads 1")

    assert walk.shown()["f1 waits for"] == "the ends of r0"
    assert walk.shown()["c1 has under way"] == "an error: metadata_unavailable"


def test_a_store_that_holds_more_than_its_edge_is_not_read_above_it() -> None:
    """[RDG-6] The scope begins with a segment sealed at 1, whose primary has a second record.

    That record, "short", never reached a majority. A read of two records stops at offset 1.
    """
    walk = run("read-overrun")

    walk.take("c1 reads 2")

    assert walk.shown()["logs"] == "r0.s0: 0 short"
    assert isinstance(page_of(walk), Page)
    assert page_of(walk).cursor == Cursor(0, Offset(1))


def test_a_group_resumes_where_it_committed() -> None:
    """[RNG-26] The consumer commits after one record, crashes, and resumes at offset 1."""
    walk = run("read-group-raft")
    walk.take("f2 produces", "f1 refreshes", "c1 reads 1", "c1 takes its page", "c1 commits")

    walk.take("c1 reads 1", "c1 takes its page", "c1 resumes")

    assert walk.shown()["c1 reads"] == "r0 at source 0, offset 1"


@pytest.mark.long_except(every=4)
@pytest.mark.parametrize("name", ["read-overrun", "read-group-raft", "read-settling", "read-holes"])
def test_a_scope_has_its_pinned_size_and_all_invariants_hold(name: str) -> None:
    scope = scope_named(name)
    assert scope is not None

    report = search(scope.build())

    assert report.verdict == "holds"
    assert scope.size == Size(report.states, report.transitions, report.depth)


@pytest.mark.long
@pytest.mark.parametrize(
    "bounds",
    [
        read(Left(keys=(0,), rolls=1, shapes=((0,),), expiries=1)),
        read(Left(keys=(0,)), troubles=Troubles(failures=1, restarts=1, mutes=1)),
    ],
)
def test_the_search_counts_the_same_as_a_textbook_search(bounds: ScopeSettings) -> None:
    model = build_model("small", bounds)

    report, counted = search(model), textbook.search(model)

    assert (report.states, report.transitions, report.depth) == (
        counted.states,
        counted.transitions,
        counted.depth,
    )
    assert report.states > 50


@pytest.mark.parametrize("name", ["rea", "read:", "read:keys", "read:bits=2", "read-empty:x"])
def test_an_invalid_scope_name_gives_no_settings(name: str) -> None:
    assert settings_named(name) is None


def test_a_scope_name_can_encode_other_bounds() -> None:
    bounds = settings_named("read:keys=2,rolls=0,spares=1,expiries=2,failures=0,restarts=1")

    assert bounds == read(
        Left(keys=(0, 1), spares=1, shapes=((0,),), expiries=2), troubles=Troubles(restarts=1)
    )


@pytest.mark.parametrize("chapter", [reading_invariants, ideal_invariants])
def test_each_invariant_cites_a_rule_that_is_written_and_the_property_it_keeps(
    chapter: object,
) -> None:
    """A docstring begins with a rule's id in brackets, and names a property in parentheses."""
    page = Path(str(getattr(chapter, "__file__", ""))).read_text("utf-8")

    cited = re.findall(r'"""\[([A-Z]+-\d+)\] [^"]*?\(([SP]\d+[^)]*)\)', page)

    assert cited
    assert all(clause_of(rule_id).sentence for rule_id, _ in cited)
