"""What the roles see in the place of a few functions while they run on unknown values.

These are `len`, `enumerate`, `replace`, the size of a record, the ranking of brokers and the hashes
of ids. The proof trusts that each substitute means the same as its original.
"""

import builtins
import sys
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from types import ModuleType
from typing import Any, cast
from unittest.mock import patch

from malachi_model.checker.model.defects import target as seeded_defects
from malachi_model.checker.prove.paths import active_draw
from malachi_model.checker.prove.stand_ins import SymbolicLength
from malachi_model.checker.prove.target.lazy import Few, lazy_replace
from malachi_model.checker.prove.target.records import Chunk, Records, Requests
from malachi_model.reference import target
from malachi_model.reference.target import placement, values
from malachi_model.reference.target.values import Disk, RequestId, Span
from malachi_model.spec.vocabulary import Broker, SegmentId


def modules_in(package: ModuleType) -> list[ModuleType]:
    """Return the loaded modules of a package."""
    prefix = f"{package.__name__}."
    return [module for name, module in sorted(sys.modules.items()) if name.startswith(prefix)]


def _length(some: Any) -> int:  # noqa: ANN401 - as for `len`
    return some.size if isinstance(some, SymbolicLength) else Few(builtins.len(some))


def _enumerate(some: Iterable[object], start: int = 0) -> object:
    return some.enumerated(start) if isinstance(some, Records) else enumerate(some, start)


def _any_ranking(_: SegmentId, brokers: Iterable[Broker]) -> tuple[Broker, ...]:
    """Stand in for a hash of the segment's id: rank the brokers upward or downward."""
    ranked = sorted(set(brokers))
    is_reversed = len(ranked) > 1 and active_draw().once(
        "ranking", lambda draw: draw.pick("the ranking is reversed", (False, True))
    )
    return tuple(reversed(ranked) if is_reversed else ranked)


@contextmanager
def substituted() -> Iterator[None]:
    """Within the block, let the roles run on unknown integers, records and lazy values."""
    with ExitStack() as stack:
        for module in (*modules_in(target), *modules_in(seeded_defects)):
            names = {"len": _length, "enumerate": _enumerate, "replace": lazy_replace}
            stack.enter_context(patch.dict(vars(module), names))
        stack.enter_context(patch.object(values, "encoded_size", Chunk.encoded_size))
        # An empty tuple cannot be sliced at an unknown offset.
        nothing = Records(cast("Any", None)), Requests(cast("Any", None))
        stack.callback(setattr, Span.__init__, "__defaults__", Span.__init__.__defaults__)
        Span.__init__.__defaults__ = nothing
        stack.enter_context(patch.object(placement, "ranking", _any_ranking))
        # An unknown cannot be hashed, so maps have to compare these keys.
        for kind in (SegmentId, Disk, RequestId):
            stack.enter_context(patch.object(kind, "__hash__", lambda _: 0))
        yield
