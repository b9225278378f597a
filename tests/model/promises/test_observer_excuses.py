"""Each excuse of the observer ends, and hides no harm to records while it lasts."""

import pytest

from malachi_model.checker.model.calls.repairs import add_repairs
from malachi_model.checker.model.calls.rules import RAFT, with_changes
from malachi_model.checker.model.cluster.model import scripted
from malachi_model.checker.model.cluster.settings import Script
from malachi_model.checker.search.explore import search
from malachi_model.spec.replies import Failed
from malachi_model.spec.vocabulary import Page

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
PASSING = {
    "a fault": "f2 produces i0, but the batch is lost",
    "retention": "f2 expires what is more than 0 records",
    "news of brokers": "f2 hears that the brokers are b1 b2 b3",
    "a restart": "f2 restarts",
    "a split": "f2 splits r0",
    "a deleted topic": "f2 deletes t and creates it again",
}
"""Acts that excuse the requests under way, and no later one."""


def refusing(plan, front, topic, records, *effects):
    if records[0].value == b"z0":
        return front, Failed("no")
    return plan(front, topic, records, *effects)


def forgetting(append, copies, *given):
    after, reply = append(copies, *given)
    if given[2][0].value != b"z0":
        return after, reply
    return copies.set(given[0][0], after[given[0][0]]), reply


def hiding(read, *given):
    page = read(*given)
    if not isinstance(page, Page):
        return page
    return Page(
        tuple(each for each in page.records if each.value != b"z0"), page.cursor, page.skips
    )


def broken(changes, *acts, together=()):
    script = Script(first=(*WRITTEN, *acts), together=together, last=(), brokers=3, replicas=3)
    trace = search(scripted("", script, 0, with_changes(add_repairs(RAFT), changes))).trace
    return trace and trace.law.name


@pytest.mark.parametrize("cause", LASTING)
def test_a_lasting_excuse_ends_with_its_cause(cause):
    begin, end = LASTING[cause]
    refused = {"produce_plan": refusing}

    assert broken(refused, *begin, "f2 produces z0") is None
    assert broken(refused, *begin, *end, "f2 produces z0") == "no_request_fails_without_a_cause"


@pytest.mark.parametrize("cause", LASTING)
def test_a_lost_or_hidden_record_shows_while_an_excuse_lasts(cause):
    acts = (*LASTING[cause][0], "f2 produces y0", "f2 produces z0")
    read = "the consumer reads through f2"

    assert broken({}, *acts, read) is None
    assert broken({"append_with_quorum": forgetting}, *acts) == "no_acknowledged_record_is_lost"
    assert broken({"read_consume": hiding}, *acts, read).startswith(("no_consumer", "no_ack"))


@pytest.mark.parametrize("cause", PASSING)
def test_a_passing_excuse_covers_no_later_request(cause):
    acts = "f2 rolls", PASSING[cause], "f2 produces z0"

    assert broken({}, *acts) is None
    assert broken({"produce_plan": refusing}, *acts) == "no_request_fails_without_a_cause"


def test_a_silent_primary_excuses_reads_only_until_it_has_answered():
    never = {"seed_range_state": lambda _, front, *_given: front}
    acts = "f1 produces q0", "b1 stops", "f2 restarts", "b1 comes back"
    read = "the consumer reads through f2"

    assert broken({}, *acts, read, "things settle", read) is None
    assert broken(never, *acts, read) is None
    assert broken(never, *acts, "things settle", read) == "a_consumer_is_never_stuck"


def test_a_restart_excuses_a_forgotten_roll_only_until_the_next_sweep():
    never = {"fences_to_send": lambda _, front, *_given: (front, ())}
    acts = "f1 sweeps", "f1 restarts", "things settle"
    find = "time passes", "f1 finds what is older than 0"

    assert broken({}, *acts, *find, "f1 sweeps", "things settle", *find) is None
    assert broken(never, *acts, *find) is None
    assert (
        broken(never, *acts, "f1 sweeps", "things settle", *find)
        == "no_record_outlives_its_retention"
    )
