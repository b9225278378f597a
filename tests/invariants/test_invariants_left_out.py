"""Which invariants `check`, `judge` and the simulator leave out, and why.

A new invariant that one of them cannot judge fails here until it is listed.

To *judge* an invariant is to evaluate it. A *tempting* one is plausible but false, and a *known
counterexample* is its counterexample. Invariants *of harm* are the guarantees to clients.
"""

from functools import cache
from importlib.resources import files
from itertools import islice

import pytest

from malachi_model.checker.conform.frontend.stand_ins.defective import faulty_broker_named
from malachi_model.checker.invariants import of_harm as harm
from malachi_model.checker.invariants.bindings import all_invariants, bindings_of
from malachi_model.checker.invariants.of_repairs import OF_REPAIRS
from malachi_model.checker.invariants.run_checker import RunChecker, why_not_judged
from malachi_model.checker.invariants.run_history import Instant
from malachi_model.checker.model.cases.case_checker import why_not_in_cases
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.spec.premises import is_tempting
from malachi_model.spec.values import replace
from testbed.simulation.implementations import LocalMember
from testbed.simulation.monitor import violations_in
from testbed.simulation.schedule import Shape, schedule_of
from testbed.simulation.seeded_run import (
    create_topics,
    open_frontends,
    play,
)
from testbed.simulation.simulator import Simulation

NO_EVENT = frozenset({"wait", "store_probe", "failover_candidates"})
"""The events that occur in some scopes of `check`, but never in the simulated cluster."""
OF_TURNS = (
    "a_page_stands_in_order",
    "a_read_steps_over_no_stored_record",
    "a_skip_counts_each_offset_that_is_gone_once",
    "a_skip_of_unknown_length_ends_its_source",
    "a_turn_adds_only_of_its_source",
    "a_turn_stays_in_its_source_or_begins_the_next",
)
"""They are about the turns inside one read, which only `prove` takes apart."""

NOT_IN_CHECK = {
    "`prove` judges it": OF_TURNS,
    "no step of a deep scope is one page of a history": ("a_page_of_a_history_is_further_on",),
    "only random runs check the rules after the blocking `produce`": (
        "a_produce_keeps_only_the_batches_that_were_stored",
    ),
    "every page of a deep scope asks for one record or more": ("an_empty_budget_is_refused",),
}
NOT_IN_STREAMS = {
    "it takes values that no event shows": (*OF_TURNS, "paging_a_history_ends"),
    "it is about what the caller of a frontend decides": (
        "an_answered_batch_is_acknowledged_where_it_stands",
        "a_refused_batch_is_held_once_behind_an_own_fence",
    ),
    "it is about the reads that a caller keeps": ("a_read_that_began_earlier_is_given_up",),
    "says the same": (
        "only_sealed_segments_are_removed",
        "no_two_acknowledged_records_share_an_offset",
        "no_offset_is_given_twice",
        "a_refresh_replays_what_was_commanded_since_the_read",
    ),
}
OF_PROBES = ("a_failover_fences_no_minority", "a_probe_fences_nothing")
NOT_IN_CLUSTER = NOT_IN_STREAMS | {"a step of the coordinator that changes nothing": OF_PROBES}
NOT_IN_RUN = NOT_IN_STREAMS | {
    "it is about a repair": tuple(OF_REPAIRS),
    "for which a case has no step": (
        *OF_PROBES,
        "an_orphaned_fence_is_sealed_where_it_ends",
        "a_cut_copy_ends_at_the_edge",
        "a_failed_batch_gives_no_offsets_back",
    ),
    "a case does not say which consumer read a page": ("no_cursor_passes_a_promised_record",),
    "it needs to know what a frontend has been told": (
        "no_acknowledged_record_is_hidden",
        "no_consumer_is_caught_up_while_records_are_stored",
        "nothing_that_was_confirmed_is_forgotten",
        "records_are_kept_where_the_operator_asked",
        "no_batch_goes_back_to_a_sealed_segment",
    ),
    "it needs to know whether a request has a cause to fail": (
        "a_consumer_is_never_stuck",
        "no_request_fails_without_a_cause",
    ),
    "a case does not say which requests are wrong": ("a_wrong_request_is_refused",),
    "it is about timers or retention": (
        "no_producer_waits_for_ever",
        "no_record_expires_before_its_time",
        "no_record_outlives_its_retention",
        "no_segment_is_closed_without_a_cause",
    ),
}
TRUE = [name for name, each in all_invariants().items() if not is_tempting(each)]
"""The invariants that should hold. Each of the others is checked only with its counterexample."""


def by_name(listed):
    """Invert a table from reasons to names."""
    return {name: reason for reason, names in listed.items() for name in names}


def test_check_judges_every_invariant_but_those_listed():
    # `counts.txt` has a line with the name of each invariant that some scope checks.
    counts = files("malachi_model.checker.generated").joinpath("counts.txt").read_text("utf-8")

    assert set(TRUE) - set(counts.splitlines()) == by_name(NOT_IN_CHECK).keys()


def test_check_judges_each_false_invariant_with_its_counterexample():
    assert all_invariants().keys() - {*TRUE} <= {each.invariant for each in COUNTEREXAMPLES}


def why_not_in_cluster(name: str) -> str | None:
    """Return why the simulator does not check an invariant, or None if it does."""
    invariant = all_invariants()[name]
    if name in harm.INVARIANTS or name in OF_REPAIRS:
        return None
    if is_tempting(invariant):
        return "it is known to be false, and judges only its counterexample"
    if any(each.calls and each.calls <= NO_EVENT for each in bindings_of(invariant)):
        return "it is about a step of the coordinator that changes nothing, and so leaves no event"
    return why_not_judged(name)


@pytest.mark.parametrize(
    ("why_not", "listed"), [(why_not_in_cases, NOT_IN_RUN), (why_not_in_cluster, NOT_IN_CLUSTER)]
)
def test_run_and_cluster_judge_every_invariant_but_those_listed(why_not, listed):
    """The same invariants are skipped as listed, and each explanation contains
    the listed reason.
    """
    said, reasons = {name: why_not(name) for name in TRUE if why_not(name)}, by_name(listed)

    assert said.keys() == reasons.keys()
    assert [name for name, reason in reasons.items() if reason not in said[name]] == []


def first_violations(member, seeds, **shape):
    """Return the invariant that each run breaks first, with all its calls judged."""
    runs = (play(schedule_of(str(seed), Shape(1, **shape)), [member]) for seed in seeds)
    return {each.kind for run in runs for each in islice(violations_in(run, ["f1"]), 1)}


@pytest.mark.slow
def test_one_frontend_of_the_reference_without_faults_breaks_no_invariant_in_a_cluster():
    assert first_violations(LocalMember(), range(6), actions=40, faults=()) == set()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("defect", "invariant"),
    [
        ("D02", "a_sealed_length_is_what_closing_answered"),
        ("P1", "a_page_keeps_within_its_budget"),
    ],
)
def test_the_events_of_a_cluster_show_a_defect_by_the_invariant_of_check(defect, invariant):
    """In six simulated runs, a frontend with a seeded defect violates the
    invariant that `check` uses.
    """
    member = LocalMember(faulty_broker_named(defect))

    assert invariant in first_violations(member, range(6), actions=40, faults=())


@cache
def told_run():
    """Return a run in which a0 expires, b0 and c0 are acknowledged, and one page has all that."""
    cluster = Simulation(schedule_of("1", Shape(1, 0, faults=())), [LocalMember()])
    create_topics(cluster)
    open_frontends(cluster)
    cluster.run_lines("f1 produces a0 and waits", "f1 rolls", "f1 produces b0 and waits")
    cluster.run_lines("f1 produces c0 and waits", "things settle", "f1 deletes r0.s0")
    cluster.run_lines("a new consumer reads t in pages of 3 through f1")
    return cluster.run.begun.authority, cluster.events


def harm_in(call, change):
    """Return the invariants of harm that break if the first reply to a call is changed."""
    (plane, events), checker, found = told_run(), RunChecker("raft"), set()
    before, first = Instant(plane), next(it.event for it in events if it.event.call == call)
    for event, after, also in events:
        shown = event._replace(reply=change(event.reply)) if event is first else event
        found |= {
            each.invariant.__name__ for each in checker.check_event(shown, before, after, also)
        }
        before = after
    return found & harm.INVARIANTS.keys()


PAGES = {
    None: lambda page: page,
    "no_record_is_delivered_twice": lambda page: replace(page, records=page.records[:1] * 2),
    "no_consumer_gets_more_than_it_asked_for": lambda page: replace(page, records=page.records * 2),
    "the_records_of_a_key_are_delivered_in_order": lambda it: replace(it, records=it.records[::-1]),
    "a_consumer_gets_only_what_was_produced_for_its_keys": lambda page: replace(
        page, records=(replace(page.records[0], value=b"made up"),)
    ),
    "every_loss_is_told": lambda page: replace(page, skips=()),
    "no_loss_is_told_that_did_not_happen": lambda page: replace(
        page, skips=(replace(page.skips[0], offsets=2),)
    ),
}


@pytest.mark.parametrize("invariant", PAGES)
def test_a_wrong_page_in_a_stream_of_events_breaks_its_invariant_of_harm(invariant):
    """The true page has b0, c0 and a skip for the expired a0. Each entry but None falsifies it."""
    broken = harm_in("read_consume", PAGES[invariant])

    assert invariant in broken if invariant else not broken


def test_a_wrong_receipt_in_a_stream_of_events_breaks_its_invariant_of_harm():
    """The first record is at offset 0, but its producer is told 7."""

    def moved(reply):
        return replace(reply, placements=(replace(reply.placements[0], first=7, last=7),))

    assert harm_in("produce", moved) == {"a_producer_is_told_where_its_records_are"}
