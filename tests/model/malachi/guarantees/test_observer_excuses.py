"""A fault suspends only one condition of the client invariants, and only while it lasts.

Such a suspension is an *excuse*. The tests plant a defect, which must go unreported while the
excuse lasts and be caught afterwards. A defect gets the original rule, and then its arguments.

In a script, f2 is a frontend, b1 a broker and z0 a record. When "things settle", time passes and
every frontend sends its fences and refreshes. "Service is due" ends all excuses.
"""

import re
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import pytest

from malachi_model.checker.invariants.of_harm import INVARIANTS
from malachi_model.checker.model.malachi.cluster.search.model import scripted_model
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.state import record_named
from malachi_model.checker.model.malachi.guarantees import excuses
from malachi_model.checker.rules.rules import RAFT, with_changes
from malachi_model.checker.search.chosen_invariants import judged_by
from malachi_model.checker.search.explore import search
from malachi_model.reference.variants import add_repairs
from malachi_model.spec.replies import Failed, MetadataUnavailable
from malachi_model.spec.vocabulary import Cursor, Page

WRITTEN = ("f1 creates u", "f1 produces p0", "f2 refreshes")
LASTING = {
    "a broker is down": (("b3 stops",), ("b3 comes back", "things settle")),
    "a clock has jumped": (("the clock of f1 jumps by 5",), ("things settle",)),
    "a command got no answer": (
        ("f1 rolls, but seal_segment gets no answer",),
        ("things settle",),
    ),
    "the view is behind": (("f1 rolls",), ("f2 refreshes",)),
    "a vnode did not answer": (
        ("f1 rolls", "f2 refreshes, but v2 does not answer"),
        ("f2 refreshes",),
    ),
    "another's fence is not recorded": (
        ("f1 produces q0 to u", "f1 sweeps in u", "f1 fences, but the fence gets no answer"),
        ("things settle",),
    ),
}
"""By its cause: the acts after which a request to f2 may fail, and those that end this."""
TRANSIENT = {
    "a fault": "f2 produces i0, but the batch is lost",
    "retention": "f2 expires what is more than 0 records",
    "news of brokers": "f2 hears that the brokers are b1 b2 b3",
    "a restart": "f2 restarts",
    "a split": "f2 splits r0",
    "a deleted topic": "f2 deletes t and creates it again",
}
"""Acts that excuse the requests under way, and no later one."""


def refusing(plan, front, topic, records, *effects):
    """A defect: a produce of the record z0 always fails."""
    if records[0].value == b"z0":
        return front, Failed("no")
    return plan(front, topic, records, *effects)


def forgetting(append, copies, *given):
    """A defect: the record z0 is acknowledged, but only the first replica keeps it."""
    # `given` begins with the replica set, the segment's start and the records.
    after, reply = append(copies, *given)
    if given[2][0].value != b"z0":
        return after, reply
    return copies.set(given[0][0], after[given[0][0]]), reply


def hiding(read, *given):
    """A defect: reads leave out the record z0."""
    page = read(*given)
    if not isinstance(page, Page):
        return page
    return Page(
        tuple(each for each in page.records if each.value != b"z0"), page.cursor, page.skips
    )


def broken(changes, *acts, together=()):
    """The invariant that the repaired protocol with `changes` violates in this script, or None."""
    script = Script(first=(*WRITTEN, *acts), together=together, last=(), brokers=3, replicas=3)
    model = scripted_model("", script, 0, with_changes(add_repairs(RAFT), changes))
    trace = search(judged_by(model, INVARIANTS.keys())).trace
    return trace and trace.law.name


@pytest.mark.parametrize("cause", LASTING)
def test_a_lasting_excuse_ends_with_its_cause(cause):
    begin, end = LASTING[cause]
    refused = {"produce_plan": refusing}

    assert broken(refused, *begin, "f2 produces z0") is None
    assert broken(refused, *begin, *end, "f2 produces z0") == "no_request_fails_without_a_cause"


@pytest.mark.parametrize("cause", LASTING)
def test_a_lost_or_hidden_record_shows_while_an_excuse_lasts(cause):
    """An excuse lets a request fail. It never covers losing or hiding the acknowledged z0."""
    acts = (*LASTING[cause][0], "f2 produces y0", "f2 produces z0")
    read = "the consumer reads through f2"

    assert broken({}, *acts, read) is None
    assert broken({"append_with_quorum": forgetting}, *acts) == "no_acknowledged_record_is_lost"
    assert broken({"read_consume": hiding}, *acts, read).startswith(
        ("no_consumer", "no_ack", "no_cursor")
    )


@pytest.mark.parametrize("cause", TRANSIENT)
def test_a_transient_fault_does_not_excuse_the_failure_of_a_later_request(cause):
    acts = "f2 rolls", TRANSIENT[cause], "f2 produces z0"

    assert broken({}, *acts) is None
    assert broken({"produce_plan": refusing}, *acts) == "no_request_fails_without_a_cause"


def test_a_silent_primary_excuses_reads_only_until_it_has_answered():
    """Frontend f2 restarts while the primary is down, and the defect keeps it from ever learning
    the end. Its reads may fail until things settle, when the primary has answered.
    """
    never = {"seed_range_state": lambda _, front, *_given: front}
    acts = "f1 produces q0", "b1 stops", "f2 restarts", "b1 comes back"
    read = "the consumer reads through f2"

    assert broken({}, *acts, read, "things settle", read) is None
    assert broken(never, *acts, read) is None
    assert broken(never, *acts, "things settle", read) == "a_consumer_is_never_stuck"


def test_a_restart_excuses_a_forgotten_roll_only_until_the_next_sweep():
    """The defect sends no fences, so p0's segment is never sealed and cannot expire.

    A restart may lose the first request to roll (a sweep). After a second one, the defect is
    caught.
    """
    never = {"fences_to_send": lambda _, front, *_given: (front, ())}
    acts = "f1 sweeps", "f1 restarts", "things settle"
    find = "time passes", "f1 finds what is older than 0"

    assert broken({}, *acts, *find, "f1 sweeps", "things settle", *find) is None
    assert broken(never, *acts, *find) is None
    assert (
        broken(never, *acts, "f1 sweeps", "things settle", *find)
        == "no_record_outlives_its_retention"
    )


class Trial(NamedTuple):
    """The acts that begin and end an excuse, and a defect that breaks what it suspends."""

    begin: tuple[str, ...]
    end: tuple[str, ...]
    probe: str
    changes: dict
    invariant: str


def without_q0(read, *given):
    """A defect: reads leave out the record q0."""
    page = read(*given)
    if not isinstance(page, Page):
        return page
    return replace(page, records=tuple(each for each in page.records if each.value != b"q0"))


def with_a_stranger(read, front, range_id, cursor, *given):
    """A defect: a read from the start returns an extra record that nobody produced."""
    page = read(front, range_id, cursor, *given)
    records = page.records if isinstance(page, Page) else ()
    stranger = replace(record_named("z0"), offset=9)
    return Page((*records, stranger), Cursor(0, 10)) if cursor == "start" else page


READ = "a new consumer reads in pages of 9 through f2"
FAILS, CAUGHT_UP = (
    "no_request_fails_without_a_cause",
    "no_consumer_is_caught_up_while_records_are_stored",
)
TRIALS = {
    excuses.FAULT: Trial(
        ("b3 stops",), ("things settle",), "f2 produces z0", {"produce_plan": refusing}, FAILS
    ),
    excuses.OVERLAP: Trial(
        ("f1 rolls",), ("f2 refreshes",), "f2 produces z0", {"produce_plan": refusing}, FAILS
    ),
    excuses.NO_END: Trial(
        ("f2 restarts, but the primary of r0 is mute",),
        ("f2 recovers",),
        READ,
        {"read_consume": lambda *_: MetadataUnavailable()},
        "a_consumer_is_never_stuck",
    ),
    excuses.UNHEARD: Trial(
        ("f1 produces q0",), ("f2 refreshes",), READ, {"read_consume": without_q0}, CAUGHT_UP
    ),
    excuses.MUTE_PRIMARY: Trial(
        ("f1 produces q0", "f2 refreshes, but the primary of r0 is mute"),
        ("f2 recovers",),
        READ,
        {"read_consume": without_q0},
        CAUGHT_UP,
    ),
    excuses.BACKLOG: Trial(
        ("f1 rolls",),
        ("things settle",),
        "f2 finds what is more than 0 records",
        {"retention_expired": lambda *_: ()},
        "no_record_outlives_its_retention",
    ),
}
each_excuse = pytest.mark.parametrize("excuse", excuses.EXCUSES, ids=lambda each: each.name)


@each_excuse
def test_the_suspended_condition_is_checked_again_as_soon_as_its_excuse_ends(excuse):
    begin, end, probe, changes, invariant = TRIALS[excuse]

    assert broken(changes, *begin, probe) is None
    assert broken({}, *begin, *end, probe) is None
    assert broken(changes, *begin, *end, probe) == invariant


@each_excuse
def test_another_condition_is_checked_while_an_excuse_applies(excuse):
    """No excuse covers delivering a record that nobody produced."""
    found = broken({"read_consume": with_a_stranger}, *TRIALS[excuse].begin, READ)

    assert found == "a_consumer_gets_only_what_was_produced_for_its_keys"


@each_excuse
def test_no_failure_is_excused_once_liveness_is_required(excuse):
    begin, _, probe, changes, invariant = TRIALS[excuse]

    assert broken(changes, *begin, "service is due", probe) == invariant


def test_the_manual_shows_the_table_of_excuses():
    # The columns are an excuse's name, its cause, what it suspends, and until when.
    page = (Path(__file__).parents[4] / "docs/reference/promises.md").read_text("utf-8")
    rows = re.findall(r"(?m)^\| \*(.+?)\* \| (.+?) \| (.+?) \| (.+?) \|$", page)

    assert rows == [each[:4] for each in excuses.EXCUSES]
