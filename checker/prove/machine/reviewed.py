"""Says which code may see one record in the place of many.

Python cannot loop an unknown number of times. So a loop over a batch sees each *run* once, and the
sets of acknowledged and delivered records have only the first record of each run. That is right for
a loop that treats all records alike, and wrong for one that counts them or stops after 1,000.

No execution tells those apart. So two kinds of code are accepted, and any other is undecided:

- the functions in `REVIEWED`, while their code has the hash there;
- an invariant that judges each record by itself, as `each_record` decides.
"""

import ast
import linecache
from collections.abc import Collection
from functools import cache
from hashlib import sha256
from types import FrameType

from malachi_model.checker.machine.plumbing import code_without_docstrings
from malachi_model.checker.prove.machine.askers import role_of
from malachi_model.checker.prove.machine.each_record import lines_for_each_record

REFERENCE = "malachi_model.reference."
REVIEWED = {
    # They treat all records of a batch alike, and count only by `len` and `enumerate`.
    "producing.route": "58d98fb4",
    "producing._tally": "6215cc35",
    "reading._in_slice": "be92fb33",
    "store.append_past_latch": "adaac994",
    "store.byte_size": "2705655a",
    "today.open_stream": "6f382001",
    "machine.actions.note_order": "9bbf7d82",
    "machine.actions.tell_producer": "6864aa03",
    "machine.actions._remove_segments": "4fd2edc4",
    "machine.actions.consume": "ab115fa2",
    "machine.actions.read_page": "e2cd2ce1",
    "machine.optional.requests.write": "3fbba87c",
    # They stop at an offset, and `batches.STOPS` sees to it that a run ends there.
    "store.read": "160f2b43",
    "store.cut": "fa299e01",
    # They judge single records, or one of each batch. An offset that they miss in a set is a harm.
    "machine.state.State.listed_records": "8bca02c9",
    "machine.invariants.acknowledged_is_durable": "a2feea45",
    "machine.invariants.offsets_are_unique": "ffface65",
    "machine.invariants.delivered_is_final": "911a6167",
    "machine.invariants.keys_keep_their_order": "6bad6f05",
    "machine.invariants.own_writes_are_served": "69f92137",
    "machine.invariants.consumer_catches_up": "2cc82a75",
    "machine.invariants.produce_succeeds": "6db1afcb",
    # It sorts messages by their text, and any order will do.
    "machine.invariants._after_next_message": "bc06643d",
    # They give all records of a batch one key and one size.
    "producing.encoded_size": "9cfb7689",
    "machine.actions.new_batch": "2c8cf5cf",
    "machine.actions._new_record": "ea442ce9",
    "machine.variants.keys_of_batch": "6278d37a",
}
"""Renew a hash only if the comment above it is still true of the edited function."""


@cache
def definition_of(file: str, name: str) -> ast.FunctionDef | None:
    """Return the function or method of a file that has this qualified name."""
    node: ast.AST | None = ast.parse("".join(linecache.getlines(file)))
    for part in name.split("."):
        named = [it for it in getattr(node, "body", ()) if getattr(it, "name", None) == part]
        node = named[0] if len(named) == 1 else None
    return node if isinstance(node, ast.FunctionDef) else None


def hash_of(file: str, name: str) -> str:
    """Return the hash of a function's code. Comments and docstrings do not count."""
    definition = definition_of(file, name)
    code = code_without_docstrings(definition) if definition else ""
    return sha256(code.encode()).hexdigest()[:8]


@cache
def reviewed_name(module: str, file: str, qualified: str) -> str:
    """Return the entry of `REVIEWED` that some code belongs to; "" if none, or if it was edited."""
    function = qualified.partition(".<locals>")[0]
    name = f"{module.removeprefix(REFERENCE)}.{function}"
    is_listed = module.startswith(REFERENCE) and name in REVIEWED
    return name if is_listed and REVIEWED[name] == hash_of(file, function) else ""


def reviewed_name_of(frame: FrameType) -> str:
    """Return `reviewed_name` for the code that a frame runs."""
    code = frame.f_code
    return reviewed_name(frame.f_globals.get("__name__", ""), code.co_filename, code.co_qualname)


def judges_each_record(frame: FrameType, invariants: Collection[str]) -> bool:
    """Return whether a frame is in an invariant's loop that judges each record by itself."""
    file, name = _function_of(frame)
    if name not in invariants or frame.f_lineno not in _lines_for_each_record(file, name):
        return False
    # Another function of the user's could negate its result, or combine it with others.
    outer = frame.f_back
    while outer is not None and outer.f_code.co_name != "harm_in":
        if role_of(outer) == "subject" and _function_of(outer) != (file, name):
            return False
        outer = outer.f_back
    return outer is not None


def _function_of(frame: FrameType) -> tuple[str, str]:
    return frame.f_code.co_filename, frame.f_code.co_qualname.partition(".<locals>")[0]


@cache
def _lines_for_each_record(file: str, name: str) -> Collection[int]:
    definition = definition_of(file, name)
    return lines_for_each_record(definition) if definition else ()


def forget_sources() -> None:
    """Read the files again, since a program may have changed one between two searches."""
    linecache.checkcache()
    for cached in (definition_of, reviewed_name, _lines_for_each_record):
        cached.cache_clear()
