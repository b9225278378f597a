"""Our frontend as a user's program, with the quirks that its arguments name."""

import hashlib
import os
import sys
import time
from dataclasses import replace
from pathlib import Path

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.calls.operations import (
    OPERATIONS,
    operation_with,
    wrap_operation,
)
from malachi_model.checker.conform.frontend.checking import oracles
from malachi_model.checker.conform.frontend.checking.todays_calls import Today
from malachi_model.checker.conform.frontend.checking.variants import local_fixes_of
from malachi_model.checker.conform.frontend.stand_ins.serving import (
    reference_adapter,
    serve_process,
    todays_adapter,
)
from malachi_model.checker.conform.transport import messages
from malachi_model.checker.model.malachi.fixes.declared_fixes import read_fixes
from malachi_model.reference.releases import NAMED, OLDEST
from malachi_model.spec.replies import Eof, NoSuchSegment

NEWER = ("produce_plan", "active_roll", "due_rolls", "fences_to", "seed_", "take_", "drop_stale")
CAPABILITIES = {
    "no-fork": {"fork": False, "brokers": 3},
    "opaque": {"opaque": ["view", "rolling", "journal"]},
    "own-hash": {"placement": "oracle", "position": "oracle"},
}


def hashed(*values):
    """A hash that is not Erlang's."""
    return int.from_bytes(hashlib.sha256(repr(values).encode()).digest()[:4])


def position_of(key, size):
    """The position of a key, by that hash."""
    return hashed(key) % size


def seal_too_short(original, front, roll, end, *given):
    """Seal a segment before its last record."""
    return original(front, roll, max(roll.start_offset, end - 1), *given)


def seal_later(original, front, roll, end, size, sealed_at, *given):
    """Seal a segment with another time, which harms nobody."""
    return original(front, roll, end, size, sealed_at + 1, *given)


def clear_roll(original, front, roll, *given):
    """Fix `expired-fence`, but unlike our fix still answer with the error."""
    after, reply = original(front, roll, *given)
    if reply == NoSuchSegment() and roll.range_id in after.rolling:
        after = replace(after, rolling=after.rolling.delete(roll.range_id))
    return after, reply


def retry_later(original, front, now, retry_after):
    """Send a fence again only once the delay is over, and not as it ends."""
    return original(front, now, retry_after + 1)


def never_retry(original, front, now, _retry_after):
    """Send each fence only once."""
    return original(front, now, 10**9)


def read_nothing(original, front, *given):
    """Answer as if no store had a record, without asking one."""
    return original(front, *given[:-1], lambda *_: Eof())


class Quirky:
    """An adapter of the reference."""

    def __init__(self, quirks):
        self.quirks, self.fences = quirks, 0
        self.progress, self.sends = {}, {}
        operations = dict(OPERATIONS)
        if "harmful" in quirks:
            operations["record_fence"] = operation_with("record_fence", seal_too_short)
        if "blind" in quirks:
            operations["read_consume"] = operation_with("read_consume", read_nothing)
        for quirk, retry in (("patient", retry_later), ("no-retry", never_retry)):
            if quirk in quirks:
                operations["fences_to_send"] = operation_with("fences_to_send", retry)
        if "missing" in quirks:
            del operations["record_fence"]
        operations = {op: it for op, it in operations.items() if f"no-{op}" not in quirks}
        if "old" in quirks:  # the calls of Malachi's first releases
            operations = {op: it for op, it in operations.items() if not op.startswith(NEWER)}
        self.adapter = reference_adapter(operations)
        if "today" in quirks:  # the other quirks are the bugs that it has fixed
            release = next((NAMED[it] for it in quirks if it != "today" and it in NAMED), OLDEST)
            fixed = read_fixes(
                [it for it in quirks if it.partition(":")[0] in BUGS], Path(), release
            )
            today = Today(release=release)
            self.adapter = todays_adapter(today, fixed.repairs, local_fixes_of(fixed))
            named = {"own-fence": clear_roll, "late": seal_later, "harmful": seal_too_short}
            wrappers = [wrapper for quirk, wrapper in named.items() if quirk in quirks]
            todays = self.adapter.operations
            own = wrap_operation(todays["record_fence"], tuple(wrappers))
            self.adapter.operations = {**todays, "record_fence": own}
        if "own-hash" in quirks:
            options = replace(self.adapter.blank.options, rank_fun=hashed, position_fun=position_of)
            self.adapter.blank = replace(self.adapter.blank, options=options)

    def handle(self, message, effect):
        """Answer a message."""
        op = message.get("op")
        if op in {"rank", "position"}:
            return messages.reply_message(message["id"], self._hash(op, message["args"]))
        if op == "record_fence" and "exit" in self.quirks:
            os._exit(1)
        if op == "record_fence" and "hang" in self.quirks:
            Path("hanging").touch()
            time.sleep(60)
        is_refused = "unsigned" in self.quirks and message.get("args", {}).get("retry_after") == -1
        if is_refused or (op == "record_fence" and "crash" in self.quirks):
            return {"type": "crash", "id": message["id"], "kind": "other", "message": "no clause"}
        if "no-digest" in self.quirks:
            message.pop("digest", None)
        if "forgetful" in self.quirks:
            self._go_wrong_after(self.quirks[1:], message)
        answer = self.adapter.handle(message, effect)
        if message["type"] == "hello":
            self._declare(answer)
        if "counting" in self.quirks:
            self._count_sends(message, answer)
        if op == "fences_to_send" and "hidden" in self.quirks and answer["value"]:
            self.fences += 1  # which no frontend holds
            answer["value"] = answer["value"] if self.fences == 1 else []
        return answer

    def _count_sends(self, message, answer):
        """Put into the digest how often a frontend has sent a fence, as a counter of its own."""
        op, name = message.get("op"), message.get("broker")
        if message["type"] == "fork":
            self.sends[name] = self.sends[message["from"]]
        elif op == "open":
            self.sends[name] = 0
        elif op == "fences_to_send":
            self.sends[name] += len(answer["value"])
        if answer and "digest" in answer:
            answer["digest"] += f"+{self.sends[name]}"

    def _go_wrong_after(self, ops, message):
        """Seal segments as empty after some calls, which a field outside the digest counts."""
        op, name = message.get("op"), message.get("broker")
        if message["type"] == "fork":
            self.progress[name] = self.progress[message["from"]]
        elif op == "open":
            self.progress[name] = ops
        elif awaited := self.progress.get(name):
            self.progress[name] = awaited[1:] if op == awaited[0] else awaited
        elif op == "record_fence":
            message["args"]["end_offset"] = 0

    def _declare(self, welcome):
        for quirk in self.quirks:
            welcome["capabilities"] |= CAPABILITIES.get(quirk, {})
        if "own-hash" in self.quirks:
            welcome["ops"] += ["rank", "position"]
        for quirk in self.quirks:
            if quirk.startswith("version="):
                welcome["version"] = quirk.removeprefix("version=")
        if "L1" in self.quirks:
            welcome["level"] = "L1"
            welcome["capabilities"] |= {"show": False, "load": False}

    def _hash(self, op, args):
        if op == "position":
            return position_of(oracles.KEY.decode(args["key"], "key"), args["size"])
        segment = oracles.SEGMENT.decode(args["segment"], "segment")
        return sorted(args["brokers"], key=lambda it: hashed(segment, it), reverse=True)


if __name__ == "__main__":
    serve_process(Quirky(sys.argv[1:]), tcp=False)
