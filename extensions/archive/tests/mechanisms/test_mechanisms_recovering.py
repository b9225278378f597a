"""The models of frontend restarts, recovery and segment expiry.

`f2.1` is the first batch of the frontend f2. It is an `Orphan` if f2 restarts while it is in
flight. In a *recovery*, a frontend asks the primary for the range's end, which becomes its
*counter*.
"""

from dataclasses import replace

import pytest

from malachi_model.checker.invariants.projection import seen_by
from malachi_model.checker.model.malachi.scopes.naming import model_of_scope
from malachi_model.checker.rules.first_topic import RANGE
from malachi_model.checker.search import textbook
from malachi_model.checker.search.breadth_first import search
from malachi_model.extensions.archive.mechanisms.formatting import format_one_range
from malachi_model.extensions.archive.mechanisms.settings import ScopeSettings
from malachi_model.extensions.archive.mechanisms.variables import (
    Failed,
    Orphan,
    Reading,
    topic_listing,
)
from malachi_model.extensions.archive.scopes.building import build_model
from malachi_model.extensions.archive.scopes.naming import settings_named
from malachi_model.reference.refreshing import is_unrecovered
from malachi_model.spec.truth import Expired
from malachi_model.spec.vocabulary import Offset
from tests.support.searches.stepping import Run

SEAL_S0 = ("f1 sweeps", "f1 fences s0", "f1/s0 closes", "f1/s0 is recorded")


def test_a_restart_leaves_nothing_but_the_view_that_is_read_anew() -> None:
    """[RFR-28] f2 loses its counter and its cached active segment (head), and has to recover."""
    walk = Run(model_of_scope("recover"))
    walk.take("f2.1 opens a segment")

    walk.take("f2 restarts")

    seen = seen_by(walk.front("f2"), RANGE)
    assert (seen.counter, seen.head) == (None, None)
    assert seen.listing == topic_listing(walk.control())
    assert walk.variables["f2.read"] == Reading(1, is_recovering=True)


def test_a_batch_lands_although_its_frontend_has_restarted() -> None:
    """[RFR-28] The produce fails for its client, but the record is stored, and
    f2 recovers the end 1.
    """
    walk = Run(model_of_scope("recover"))
    walk.take("f2.1 opens a segment", "f2 restarts")
    assert isinstance(walk.variables["f2.1"], Orphan)

    walk.take("f2.1 lands at s0", "f2 recovers")

    assert isinstance(walk.variables["f2.1"], Failed)
    assert walk.front("f2").offsets[RANGE] == Offset(1)


def test_a_mute_primary_leaves_the_range_unrecovered_until_a_recovery_or_an_answer() -> None:
    """[RFR-22, RFR-26] f2's recovery gets no answer.

    It can still produce, and that answer gives the end.
    """
    walk = Run(model_of_scope("recover"))
    walk.take("f1.1 opens a segment", "f2 restarts", "f2 hears nothing")
    assert is_unrecovered(walk.front("f2"), RANGE)

    walk.take("f2.1 is planned", "f2.1 reaches s0", "f2.1 is answered")

    assert not is_unrecovered(walk.front("f2"), RANGE)


def test_a_segment_expires_with_its_copies_and_what_was_acknowledged_in_it() -> None:
    """[RNG-20] s0 can expire only once it is sealed. Its batch is then marked as expired."""
    walk = Run(model_of_scope("expire"))
    walk.take("f1.1 opens a segment", "f1.1 reaches s0", "f1.1 is answered")
    assert not walk.outcomes("s0 expires")

    walk.take(*SEAL_S0, "s0 expires")

    assert topic_listing(walk.control()) == ()
    assert walk.variables["s0"] is None
    assert walk.variables["f1.1"] == Expired(Offset(0), Offset(0))


def test_the_newest_segment_cannot_expire_in_the_scope_that_preserves_it() -> None:
    walk = Run(model_of_scope("expire-remembered"))
    walk.take("f1.1 opens a segment", "f1.1 reaches s0", "f1.1 is answered", *SEAL_S0)

    assert not walk.outcomes("s0 expires")


def test_a_state_is_shown_in_words() -> None:
    walk = Run(model_of_scope("expire"))
    walk.take("f2.1 opens a segment", "f2 restarts")

    words = format_one_range(walk.variables)

    assert words["batch f2.1"] == "on its way to s0, and nobody waits"
    assert (words["gone"], words["f2 counter"]) == ("none", None)


@pytest.mark.long
def test_the_search_with_restarts_counts_the_same_as_a_textbook_search() -> None:
    shared = ScopeSettings(batches=((1,), (1,)), segments=1, roll_at=0, refreshes=(0, 1))
    model = build_model("small", replace(shared, restarts={"f2": 1}))

    report, counted = search(model), textbook.search(model)

    assert (report.states, report.transitions, report.depth) == (
        counted.states,
        counted.transitions,
        counted.depth,
    )
    assert report.states > 300


@pytest.mark.parametrize(
    "name", ["recove", "recover-rft", "recover:", "recover:restarts=1+1", "recover:batches=1"]
)
def test_an_invalid_name_of_a_restart_scope_gives_no_settings(name: str) -> None:
    assert settings_named(name) is None
