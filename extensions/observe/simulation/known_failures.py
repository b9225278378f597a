"""Lets `cluster` use the known failures of `conform run`, matched by call and differing field."""

import re
from collections.abc import Iterable
from datetime import date

from malachi_model.checker.conform.frontend.checking.mismatches import REPLY_PARTS
from malachi_model.checker.conform.frontend.runner.known_failures import KnownFailure
from malachi_model.extensions.observe.logs.calls.logged_calls import UNSAID, Mismatch
from malachi_model.spec.freedoms import READS

CRASH = "crash"
PLACE = re.compile(r"state\.\w+|reply(\.\w+)?|effect")
PARTS = frozenset(f"reply.{name}" for parts in REPLY_PARTS.values() for name in parts)


def short_path(path: str) -> str:
    """Shorten the path of a differing field, so that it is the same in `conform run` and `cluster`.

    Examples of results are `state.heads` and `reply.skips`.
    """
    found = PLACE.search(path)
    if found is None or (found[0].startswith("reply") and found[0] not in PARTS):
        return "reply"
    return found[0]


def known_failure_key(
    op: str, found: Mismatch, known: frozenset[tuple[str, str]]
) -> tuple[str, str]:
    """Return the call and the field under which a mismatch is looked up in the known failures.

    If a frontend does not ask a store for records that it must return, `conform run` reports the
    reply that lacks them, and `cluster` reports the missing request. Both get the same key.
    """
    key = op, short_path(found.path)
    if op in READS.calls and key[1] == "effect" and found.observed == UNSAID:
        return next((each for each in ((op, "reply.records"), (op, "reply")) if each in known), key)
    return key


def known_mismatches(entries: Iterable[KnownFailure], today: date) -> frozenset[tuple[str, str]]:
    """Return the call and the differing field of each unexpired entry with a `fail/` outcome."""
    keys = set()
    for entry in entries:
        # A signature is "OUTCOME CALL PATH", and the last two may be absent.
        outcome, op, path, *_ = (*entry.signature.split(), "", "")
        if outcome.startswith("fail/") and today <= entry.until:
            keys.add((op, CRASH if outcome == "fail/crash" else short_path(path or outcome)))
    return frozenset(keys)
