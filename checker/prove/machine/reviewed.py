"""Says which code may see one record in the place of many.

Python cannot loop an unknown number of times. So a loop over a batch sees each *run* once, and the
sets of acknowledged and delivered records have only the first record of each run. That is right for
a loop that treats all records alike, and wrong for one that counts them or stops after 1,000.

No execution tells those apart. So two kinds of code are accepted, and any other is undecided:

- the functions in `REVIEWED`, while the code that runs under their names has the hash there;
- an invariant that judges each record by itself, as `each_record` decides.
"""

import ast
import builtins
import linecache
import sys
from collections.abc import Collection, Iterator
from functools import cache, lru_cache, partial
from hashlib import sha256
from types import FrameType, FunctionType, ModuleType
from typing import Any

from malachi_model.checker.machine.steps.plumbing import code_without_docstrings
from malachi_model.checker.prove.machine.askers import line_of, role_of
from malachi_model.checker.prove.machine.each_record import lines_for_each_record
from malachi_model.checker.prove.machine.subject import REFERENCE, is_own

REVIEWED = {
    # They treat all records of a batch alike, and count only by `len` and `enumerate`.
    "producing.route": "32b8618d",
    "producing._tally": "cda235c3",
    "reading._in_slice": "c0346cec",
    "store.append_past_latch": "5b429114",
    "store.byte_size": "779bac77",
    "today.open_stream": "1a02de12",
    "machine.actions.note_order": "bb378fc8",
    "machine.actions.tell_producer": "168213d6",
    "machine.actions.expire": "85cb08b8",
    "machine.actions.consume": "8d2c7ffd",
    "machine.actions.read_page": "0e019223",
    "machine.optional.requests.write": "fa8e1d67",
    # They stop at an offset, and `batches.STOPS` sees to it that a run ends there.
    "store.read": "411c316c",
    "store.cut": "782a4b9a",
    # They judge single records, or one of each batch. An offset that they miss in a set is a harm.
    "machine.state.State.listed_records": "342b5be1",
    "machine.invariants.acknowledged_is_durable": "10793c1a",
    "machine.invariants.offsets_are_unique": "6ded3a4d",
    "machine.invariants.delivered_is_final": "bb1e1abb",
    "machine.invariants.keys_keep_their_order": "1913288f",
    "machine.invariants.own_writes_are_served": "32b35d46",
    "machine.invariants.consumer_catches_up": "d7b8905b",
    "machine.invariants._written": "1d65c9ea",
    # It sorts messages by their text, and any order will do.
    "machine.invariants._after_next_message": "733e2c1a",
    # They run within a read, and deliver the same records wherever a page ends.
    "machine.actions._consume_range": "9d77c0f9",
    "machine.actions.read_copy": "8c3f7f43",
    "machine.state.State.copies": "545e1d20",
    "machine.state.State.front": "c4cfe8ba",
    "machine.state.position_of": "63d87b76",
    "machine.variants.node_of": "cf513eb1",
    "machine.variants.serves": "0333d77f",
    "producing.raise_counter": "0b5c0937",
    "reading._add_records": "3bed1654",
    "reading._after": "69ee8a80",
    "reading._consume": "f512f85a",
    "reading._end_page": "68233876",
    "reading._is_unread": "9ade33ee",
    "reading._next_source": "a4653b51",
    "reading._read_source": "366ea47d",
    "reading._serves": "1a8de6b6",
    "reading._serving": "768fcc77",
    "reading._with_skip": "3a614f54",
    "reading.read_consume": "c6d29c80",
    "store.serve": "45ddb89d",
    "repairs.read_from_any_replica": "31b73a44",
    "repairs.read_to_known_ends": "41fab02e",
    "repairs.read_to_the_horizon": "8bb8397c",
    "repairs.read_to_the_mark": "df052688",
    "today.consume_to_the_horizon": "09662c82",
    "today.is_beyond_the_end": "a8fbf5a7",
    "today.pass_unrecovered_ancestors": "c4a865f8",
    "today.stop_at_gap_before_empty": "c2e2637b",
    "today.treat_guess_as_end": "078f729a",
    "local_fixes.accept_the_active_start": "65ff218f",
    "local_fixes.wait_for_ancestors": "ea772096",
    # They give all records of a batch one key, and the values rec-1, rec-2 and so on.
    "producing.encoded_size": "4b40dbc3",
    "machine.actions.new_batch": "827129e5",
    "machine.actions._new_record": "56e2dffc",
    "machine.variants.keys_of_batch": "c401a5e7",
}
"""Renew a hash only if the comment above it is still true of the edited function."""
MAKERS = (
    "producing.encoded_size",
    "machine.actions.new_batch",
    "machine.actions._new_record",
    "machine.variants.keys_of_batch",
)
"""The functions that run once for a whole run, without seeing it."""

_LOOPS = (ast.For, ast.While, ast.GeneratorExp, ast.ListComp, ast.SetComp, ast.DictComp)
_accepted: set[str] = set()
"""The entries of `REVIEWED` that had their hash when the search began."""


@lru_cache
def _parsed(text: str) -> ast.Module:
    return ast.parse(text)


def definition_of(file: str, name: str) -> ast.FunctionDef | ast.ClassDef | None:
    """Return the function, method or class of a file that has this qualified name."""
    node: ast.AST | None = _parsed("".join(linecache.getlines(file)))
    for part in name.split("."):
        named = [it for it in getattr(node, "body", ()) if getattr(it, "name", None) == part]
        node = named[0] if len(named) == 1 else None
    return node if isinstance(node, ast.FunctionDef | ast.ClassDef) else None


def function_named(name: str) -> object:
    """Return what an entry of `REVIEWED` now stands for; None if its module is not loaded."""
    module, members = REFERENCE + name, list[str]()
    while module not in sys.modules:
        module, _, member = module.rpartition(".")
        members.insert(0, member)
    found: object = sys.modules[module]
    for member in members:
        found = getattr(found, member, None)
    return _unpatched(found, members[-1])


def _unpatched(value: object, name: str) -> object:
    """Look behind a property, and behind what `sized_batches` has put in a function's place."""
    if isinstance(value, property):
        return value.fget
    if getattr(getattr(value, "func", value), "__module__", "") != f"{__package__}.batches":
        return value
    return _unpatched(value.args[0], name) if isinstance(value, partial) else vars(builtins)[name]


def hash_of(name: str) -> str:
    """Return the hash of the code that runs under a name. Comments and docstrings do not count."""
    texts = _texts_of(function_named(name), set(), is_whole=name in MAKERS)
    return sha256("\n".join(texts).encode()).hexdigest()[:8]


def _place_of(value: Any) -> tuple[str, str]:  # noqa: ANN401 - any value
    """Return the module and the name under which something was written, whatever `wraps` says."""
    if isinstance(value, FunctionType):
        return value.__globals__["__name__"], value.__code__.co_qualname
    named = value if hasattr(value, "__qualname__") else type(value)
    return str(getattr(named, "__module__", "")), named.__qualname__


def _texts_of(value: object, seen: set[tuple[str, str]], *, is_whole: bool) -> Iterator[str]:
    """Yield the code of a function or a class, and that of each callee that may get a record.

    Those are the callees in its loops, or all if `is_whole`. A callee that gets the state is left
    out, since the guards watch it like any other code. Of the others, only the names count.
    """
    module, name = place = _place_of(value)
    yield _label_of(value)
    if place in seen or not module.startswith((REFERENCE, "malachi_model.spec.vocabulary")):
        return
    seen.add(place)
    definition = definition_of(str(sys.modules[module].__file__), name)
    if definition is None:
        return
    yield code_without_docstrings(definition)
    loops = [definition] if is_whole else [it for it in ast.walk(definition) if _is_loop(it)]
    followed = {node for loop in loops for node in ast.walk(loop)}
    for call in [it for it in ast.walk(definition) if isinstance(it, ast.Call)]:
        gets_state = _gets_state(call, sys.modules[module])
        for node in (call.func, *call.args):
            if not callable(callee := _global_of(node, sys.modules[module])):
                continue
            if call in followed and (is_whole or not gets_state):
                yield from _texts_of(callee, seen, is_whole=True)
            else:
                yield _label_of(callee)


def _gets_state(call: ast.Call, module: ModuleType) -> bool:
    """Return whether an argument is named `state`, at the call or as the first parameter."""
    code = getattr(_global_of(call.func, module), "__code__", None)
    first = code.co_varnames[: min(code.co_argcount, 1)] if code else ()
    return "state" in {*first, *(getattr(it, "id", "") for it in call.args)}


def _is_loop(node: ast.AST) -> bool:
    is_map = isinstance(node, ast.Call) and getattr(node.func, "id", "") in {"map", "filter"}
    return is_map or isinstance(node, _LOOPS)


def _label_of(value: object) -> str:
    """Return a name that is the same in each version of Python, and with either kind of `Map`."""
    module, name = _place_of(value)
    return f"{name} of a user" if is_own(module) else name.removeprefix("Persistent")


def _global_of(node: ast.expr, module: ModuleType) -> object:
    match node:
        case ast.Name(name):
            return _unpatched(vars(module).get(name, vars(builtins).get(name)), name)
        case ast.Attribute(owner, name) if isinstance(it := _global_of(owner, module), ModuleType):
            return _unpatched(getattr(it, name, None), name)
        case _:
            return None


def review() -> None:
    """Compare the loaded code with the hashes. A program may change it between two searches."""
    linecache.checkcache()
    for cached in (_reviewed_name, _lines_for_each_record):
        cached.cache_clear()
    _accepted.clear()
    _accepted.update(name for name, hashed in REVIEWED.items() if hash_of(name) == hashed)


def edited_makers() -> Iterator[str]:
    """Yield the line of each function in `MAKERS` that is not as it was reviewed."""
    for name in MAKERS:
        if name not in _accepted:
            code = getattr(function_named(name), "__code__", None)
            yield line_of(code.co_filename, code.co_firstlineno) if code else name


@cache
def _reviewed_name(module: str, qualified: str) -> str:
    name = f"{module.removeprefix(REFERENCE)}.{qualified.partition('.<locals>')[0]}"
    return name if module.startswith(REFERENCE) and name in _accepted else ""


def reviewed_name_of(frame: FrameType) -> str:
    """Return the entry of `REVIEWED` that a frame runs; "" if none, or if it was edited."""
    return _reviewed_name(frame.f_globals.get("__name__", ""), frame.f_code.co_qualname)


def judges_each_record(frame: FrameType, invariants: Collection[str]) -> bool:
    """Return whether a frame is in an invariant's loop that judges each record by itself."""
    file, name = _function_of(frame)
    if name not in invariants or frame.f_lineno not in _lines_for_each_record(file, name):
        return False
    if frame.f_globals.keys() & {"all", "any", "sorted"}:  # the file has given them another meaning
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
    return lines_for_each_record(definition) if isinstance(definition, ast.FunctionDef) else ()
