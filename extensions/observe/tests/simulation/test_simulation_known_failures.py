"""`cluster` names a mismatch as `conform run` does, so one list of known failures serves both."""

import pytest

from malachi_model.extensions.observe.logs.calls.logged_calls import (
    UNSAID,
    LoggedCall,
    Mismatch,
    reply_mismatch,
)
from malachi_model.extensions.observe.simulation.known_failures import known_failure_key
from malachi_model.spec.replies import Ok

REQUEST = {"primary": "b1", "offset": 3, "max": 1}
MISSING = Mismatch("effect (read)", REQUEST, UNSAID)
"""The frontend left out a read that it had to make."""
UNASKED = Mismatch("effect (read)", UNSAID, REQUEST)
"""The frontend made a read that is not allowed."""


@pytest.mark.parametrize(
    ("op", "found", "place", "is_known"),
    [
        ("read", MISSING, "reply", True),
        ("read_consume", MISSING, "reply.records", True),
        ("read_consume", MISSING, "reply.skips", False),
        ("read", UNASKED, "reply", False),
        ("record_fence", Mismatch("effect (command)", {}, UNSAID), "reply", False),
    ],
)
def test_a_read_that_was_left_out_counts_as_the_reply_without_its_records(
    op, found, place, is_known
):
    known = frozenset({(op, place)})

    assert known_failure_key(op, found, known) == (op, place if is_known else "effect")


def test_an_error_that_is_not_allowed_is_reported_with_the_rule_that_names_it():
    seen = LoggedCall("record_fence", {}, (), {"error": "no_such_segment"}, "raft")

    assert reply_mismatch(Ok(), seen).rule_id == "ROL-28"
