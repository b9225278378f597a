"""Which records a frontend must serve if an answer arrives after its recovery got no reply.

In a *recovery*, a frontend asks the primary where a range ends. `Script(first, together, last)`
interleaves the lists of acts in `together`, here with no further faults (0). A function given to
`with_changes` gets the original rule as its first argument.
"""

import pytest

from malachi_model.checker.model.malachi.cluster.search.model import scripted_model
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.rules.rules import RAFT, with_changes
from malachi_model.checker.search.explore import search
from malachi_model.reference.variants import add_repairs

MUTE = "f2 refreshes, but the primary of r0 is mute"
READ = "the consumer reads through f2"
CAUGHT_UP = "no_consumer_is_caught_up_while_records_are_stored"
both_protocols = pytest.mark.parametrize(
    "rules", [RAFT, add_repairs(RAFT)], ids=["raft", "repaired"]
)


def broken(rules, *first, together=()):
    """Search a script that ends with a read. Return the violated invariant's name, or None."""
    report = search(scripted_model("", Script(first, together, (READ,)), 0, rules))
    return report.trace and report.trace.law.name


def due_after(*acts):
    """Run the actions, and return the values that frontend f2 is then required to serve."""
    # The script is sequential, so follow the first enabled outcome until none is left.
    model = scripted_model("", Script(acts, (), ()), 0, RAFT)
    variables = dict(model.initial)
    while ways := [way for step in model.steps for way in step.rule(*variables.values())]:
        variables = dict(zip(variables, ways[0].values, strict=True))
    return sorted(each.value for each in variables["history"].exposures["f2"].due)


@both_protocols
def test_an_answer_about_no_segment_does_not_seed_a_range_that_has_one_now(rules):
    """[RFR-29] f2 begins a recovery while the range is empty, and f1 then writes a0.

    The late result must not make f2 serve the range as empty.
    """
    assert broken(rules, together=(("f2 recovers",), ("f1 produces a0", MUTE))) is None


@both_protocols
def test_an_older_end_may_arrive_after_the_primary_was_mute(rules):
    """[RFR-21, RFR-23] The first recovery's answer, from before a0, arrives after a second has
    failed. f2 may serve up to that older end.
    """
    first = "f1 produces p0", "f2 refreshes its view"

    assert broken(rules, *first, together=(("f2 recovers",), ("f1 produces a0", MUTE))) is None


@pytest.mark.parametrize(
    ("answer", "due"), [("f2 recovers", [b"a0"]), ("f2 produces b0", [b"a0", b"b0"])]
)
def test_a_newer_answer_leaves_every_record_due(answer, due):
    """After a failed recovery, a new one or an acknowledged produce obliges f2
    to serve all records.
    """
    assert due_after("f1 produces a0", MUTE, answer) == due


def test_a_frontend_that_ends_the_wait_without_taking_the_end_is_caught():
    """[RFR-21] The defect takes 0 for the end after a failed recovery, so the
    consumer misses a0.
    """

    def without_the_end(seed, front, range_id, end, sequence):
        return seed(front, range_id, 0 if range_id in front.unrecovered else end, sequence)

    rules = with_changes(RAFT, {"seed_range_state": without_the_end})

    assert broken(rules, "f1 produces a0", MUTE, "f2 recovers") == CAUGHT_UP


def test_a_frontend_that_serves_a_range_without_an_end_is_caught():
    """[RFR-22] The defect ignores that the recovery failed, so f2 serves the range as empty."""
    rules = with_changes(RAFT, {"seed_unrecovered_range": lambda _, front, *__: front})

    assert broken(rules, "f1 produces a0", MUTE) == CAUGHT_UP


def test_a_frontend_that_takes_the_end_of_a_closed_segment_for_that_of_the_range_is_caught():
    """[PRD-24] The answer for c0 reaches f2 after f1 has sealed that segment and written b0 to the
    next. The defect takes it for the range's end, so the consumer misses b0.
    """

    def from_any_segment(adopt, front, range_id, segment_id, last):
        return RAFT.seed_range_state(
            adopt(front, range_id, segment_id, last), range_id, last + 1, 0
        )

    first = "f1 produces a0", "f2 restarts, but the primary of r0 is mute"
    together = ("f2 produces c0",), ("f1 rolls at once", "f1 produces b0 at once", MUTE)
    rules = with_changes(RAFT, {"adopt_offsets": from_any_segment})

    assert broken(RAFT, *first, together=together) is None
    assert broken(rules, *first, together=together) == CAUGHT_UP
