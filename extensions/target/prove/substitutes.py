"""The functions that the proof replaces while the roles run on symbolic values.

Some operations cannot work on an unknown. For example, Python requires `len` to return a concrete
integer, but a copy has an unknown number of records. So `substituted` patches the globals of the
roles' modules, and restores them afterwards.

It replaces `len`, `enumerate`, `type`, `replace`, the size of a record, the rank of a broker, the
hashes of ids, and the client's name in the id of a part of a batch. The proof trusts that each
substitute means the same as its original. An edit of an original would go unseen, so
`edited_originals` detects it by a hash, and the proof is then undecided.
"""

import ast
import builtins
import dataclasses
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager
from functools import partial
from inspect import getsource, unwrap
from textwrap import dedent
from typing import Any, cast

from malachi_model.checker.prove.engine.paths import active_draw
from malachi_model.checker.prove.engine.stand_ins import SymbolicLength
from malachi_model.checker.versions.definitions import hash_of_tree, parse_stripped
from malachi_model.checker.versions.patching import Patch, replaced
from malachi_model.extensions.target.model import defects as seeded_defects
from malachi_model.extensions.target.prove.bounds.constants import modules_in
from malachi_model.extensions.target.prove.bounds.narrowing import Varies
from malachi_model.extensions.target.prove.inputs.parts import named_for_a_part
from malachi_model.extensions.target.prove.inputs.typed import field_types, special_methods
from malachi_model.extensions.target.prove.symbolic.lazy import Few, lazy_replace
from malachi_model.extensions.target.prove.symbolic.records import Chunk, Records, Requests
from malachi_model.reference import controlplane, target
from malachi_model.reference.target import placement, values
from malachi_model.reference.target.messages import Send
from malachi_model.reference.target.values import Disk, RequestId, Settings, Span
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Cursor, RangeId, SegmentId

_IDS = {
    RangeId: ("topic", "seq"),
    SegmentId: ("range_id", "seq"),
    Disk: ("broker", "id"),
    RequestId: ("client", "number"),
}
"""The history is a function of these fields."""
_PART_FOR: Any = getattr(RequestId, "part_for", None)
ORIGINALS = {
    "RequestId.part_for": "18c4ec698ac4",
    "encoded_size": "7d648b1d558e",
    "ranking": "cc76cb3a28dc",
    "replace": "97ded4cfbfa0",
    "Settings.__post_init__": "004aaa3e639a",
}
"""The hash of each function for which a substitute was written. Lazy settings skip their check."""


def edited_originals() -> Iterator[str]:
    """Describe each edit that the proof would not see, because it replaces the edited code."""
    advice = "see extensions/target/prove/substitutes.py"
    functions = [
        vars(values).get("encoded_size"),
        vars(placement).get("ranking"),
        replace,
        _PART_FOR,
    ]
    for function in filter(None, (*functions, *special_methods(Settings))):
        name, found = getattr(function, "__qualname__", repr(function)), _hash_of(function)
        if ORIGINALS.get(name) != found:
            yield f"the proof replaces {name}, which was edited (its hash is {found}): {advice}"
    # A module's own `len` or `replace` would be overwritten by the substitute.
    for module in (*modules_in(target), controlplane):
        for name in _SUBSTITUTES:
            # A module may lack the name, or have imported one of the two usual `replace` functions.
            if vars(module).get(name, replace) not in (replace, dataclasses.replace):
                yield f"the proof replaces {name}, which {module.__name__} defines anew: {advice}"
    # The history's keys and the claims read just these fields, so they would ignore a new one.
    for kind, known in {**_IDS, Cursor: ("source", "offset"), Send: ("to", "message")}.items():
        if tuple(field_types(kind)) != known or special_methods(kind):
            yield f"the proof knows {kind.__name__} only as {' and '.join(known)}: {advice}"


def _hash_of(function: Any) -> str:  # noqa: ANN401 - whatever has taken a function's name
    """Return a hash of a function's code and of the numbers that it names, without its comments."""
    try:
        tree = parse_stripped(dedent(getsource(function)), is_typed=False)
    except OSError, TypeError, SyntaxError:
        return "unknown"
    named = sorted({node.id for node in ast.walk(tree) if isinstance(node, ast.Name)})
    numbers = [it for it in map(unwrap(function).__globals__.get, named) if isinstance(it, int)]
    # The list of numbers is hashed as one more statement, so an edited constant changes the hash.
    return hash_of_tree(ast.Module([*tree.body, *ast.parse(repr(numbers)).body], []))


def _length(some: Any) -> int:  # noqa: ANN401 - as for `len`
    """Replace `len`. The length of symbolic records is an unknown.

    Any other length becomes a `Few`. That is an integer whose comparison with a large limit is
    explored with both results, because the real collection may be longer than the proof's.
    """
    return some.size if isinstance(some, SymbolicLength) else Few(builtins.len(some))


def _enumerate(some: Iterable[object], start: int = 0) -> object:
    """Replace `enumerate`: over symbolic records, yield one arbitrary record for each piece."""
    return some.enumerated(start) if isinstance(some, Records) else enumerate(some, start)


def _any_rank(_: SegmentId, broker: Any) -> int:  # noqa: ANN401 - a broker's name is an integer
    """Stand in for a hash of the segment's id: rank the brokers upward or downward."""
    scene = cast("Any", active_draw()).scene  # that of the execution path that is running now
    # Both signs are explored if the current case varies rankings, and otherwise only the first.
    sign = scene.vary(Varies.RANKINGS, "the order of the ranking", -1, 1)
    return int(broker * sign)


def _part_for(request: RequestId, range_id: RangeId) -> object:
    """Replace `RequestId.part_for`: give the client a concrete name, and call the original.

    The original formats the client's name into the id of a part, which a symbolic string does not
    allow.
    """
    scene = cast("Any", active_draw()).scene
    return _PART_FOR(named_for_a_part(scene, request, range_id), range_id)


_SUBSTITUTES = {
    "len": _length,
    "enumerate": _enumerate,
    "type": lambda value: value.__class__,
    "replace": lazy_replace,
}


def substituted() -> AbstractContextManager[None]:
    """Within the block, let the roles run on unknown integers, records and lazy values."""
    modules = (*modules_in(target), *modules_in(seeded_defects))
    patches = [
        *(Patch(module, *each) for module in modules for each in _SUBSTITUTES.items()),
        Patch(controlplane, "replace", lazy_replace),
        Patch(values, "encoded_size", Chunk.encoded_size),
        Patch(RequestId, "part_for", _part_for),
        Patch(Span.__init__, "__defaults__", _defaults_of_a_span()),
        # An unknown cannot be hashed. With one hash for all ids, a map compares its keys instead.
        *(Patch(kind, "__hash__", lambda _: 0) for kind in _IDS),
    ]
    if ranking := vars(placement).get("ranking"):
        patches.append(Patch(placement, "ranking", partial(ranking, rank_fun=_any_rank)))
    return replaced(patches)


def _defaults_of_a_span() -> tuple[object, ...]:
    """Return defaults that, unlike an empty tuple, can be sliced at an unknown offset."""
    # Symbolic sequences without any piece. They never use their `contents`, so that can be None.
    nothing = {"records": Records(cast("Any", None)), "requests": Requests(cast("Any", None))}
    defaults = Span.__init__.__defaults__ or ()
    names = [*field_types(Span)][-len(defaults) :]  # the defaults belong to the last fields
    return tuple(
        nothing.get(name, ()) if default == () else default
        for name, default in zip(names, defaults, strict=False)
    )
