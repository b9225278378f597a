"""A frontend that trusts its view, and so does not send a command, fails a written scenario.

Such a shortcut is added code. No mutant of the reference has it, so no selected walk looks for it.
"""

import pytest

from malachi_model.checker.calls.calls import Forwarder
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.conform.frontend.scenarios.scenarios import shipped_scenarios
from malachi_model.reference import vnodes
from malachi_model.spec.replies import Ok, Refusal
from tests.conform.frontend.test_conform_freedoms import judged


def is_done_already(view, after, reply):
    """Whether a command succeeds without changing the view."""
    return isinstance(reply, Ok) and after == view


def is_refused(_view, _after, reply):
    return isinstance(reply, Refusal)


def with_shortcut(op, is_skipped):
    """The call `op`, which answers a command from its own view if `is_skipped` says so."""

    def run(front, args, effects):
        def command(view, request):
            after, reply = vnodes.command(view, request)
            if is_skipped(view, after, reply):
                return view, reply
            return effects.command(view, request)

        return OPERATIONS[op].run(front, args, Forwarder(effects, command=command))

    return run


REPEATABLE = ("commit_offset", "bind_topic_policy", "record_seal", "apply_heal", "apply_heal_reply")
REFUSABLE = (
    *("create_topic", "split_range", "merge_ranges", "delete_segment", "record_seal"),
    *("bind_topic_policy", "apply_heal_reply"),
)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("op", "is_skipped"),
    [*((op, is_done_already) for op in REPEATABLE), *((op, is_refused) for op in REFUSABLE)],
)
def test_a_command_that_is_answered_from_an_old_view_fails(op, is_skipped):
    """In the mode "raft", a frontend's cached metadata can be stale, which exposes the shortcut."""
    stale = (each for each in shipped_scenarios() if each.backend.mode == "raft" and op in each.ops)

    mismatches = (judged(each, **{op: with_shortcut(op, is_skipped)}) for each in stale)

    assert any(each is not None and each.op == op for each in mismatches)
