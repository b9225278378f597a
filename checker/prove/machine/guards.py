"""Notices each use of an unknown that a case cannot follow, and raises a doubt at its line.

A set finds its members by their hashes, and so misses that `start + 1` may be 7. The hash of an
unknown is therefore a doubt, like its digits. The machine's own keys are hashed in ways that miss
nothing, so any code may use them: a segment's id, a batch and a message.
"""

import sys
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from itertools import combinations
from typing import Any

from malachi_model.checker.machine.numbering import Numbering
from malachi_model.checker.machine.traced_state import traced_class
from malachi_model.checker.prove.engine.integers import (
    NotSymbolicError,
    Number,
    is_symbolic,
    value_of,
)
from malachi_model.checker.prove.machine.askers import asker, caller, line_of
from malachi_model.checker.prove.machine.batches import Batches, ask_for_records
from malachi_model.checker.prove.machine.cases import Case, doubt
from malachi_model.checker.prove.machine.reviewed import (
    REFERENCE,
    definition_of,
    reviewed_name,
    reviewed_name_of,
)
from malachi_model.checker.support.rule_errors import OWN_RULES
from malachi_model.checker.support.values import values_in
from malachi_model.checker.versions.patching import Patch, patched, replaced
from malachi_model.reference.machine.state import Action, Constants, State, Step
from malachi_model.spec.typed import Typed
from malachi_model.spec.vocabulary import Dispatch, RangeId, SegmentId

OF_RECORDS = ("acknowledged", "delivered", "ordered", "expired", "withheld", "retried")
"""The variables that have one member for a whole run."""
MAKERS = {
    "producing": ("encoded_size",),
    "machine.actions": ("new_batch", "_new_record"),
    "machine.variants": ("keys_of_batch",),
}
"""The functions that run once for a whole run, without seeing it."""
COUNTS_HOLDERS = "machine.invariants.acknowledged_is_durable"
"""It gets the witness's hash. Other numbers of the case could only give a record more holders."""
MOST_COUNTED = 1_000_000
"""Code that needs a larger number as such is stopped, since it may count up to it."""


class Guards:
    """The guards of one case."""

    def __init__(self, case: Case) -> None:
        self._case = case
        self._sequences: defaultdict[RangeId, dict[object, int]] = defaultdict(dict)
        """For each range, the numbers of the segment ids that were hashed, by their spelling."""
        self._sent: defaultdict[Action, dict[Typed, Typed]] = defaultdict(dict)

    def of_numbers(self) -> AbstractContextManager[None]:
        """Return the block in which the uses of unknown integers are watched."""
        return patched(
            [
                *self._patches_of_number(),
                Patch(SegmentId, "__hash__", lambda it: self._hash_of_segment(it)),  # noqa: PLW0108 - a method of the id
                Patch(Dispatch, "__hash__", lambda it: hash(it.range_id)),
                Patch(Step, "__hash__", lambda it: hash((it.action, it.frontend))),
                Patch(Numbering, "message_id", self._merging(Numbering.message_id)),
            ]
        )

    def _patches_of_number(self) -> Iterator[Patch]:
        witness = self._case.witness

        def hashed(number: Number) -> int:
            frame = asker(caller())
            if frame and reviewed_name_of(frame) == COUNTS_HOLDERS:
                return hash(value_of(number, witness))
            if frame and not reviewed_name_of(frame):
                doubt("puts an unknown number into a set, or uses it as a key")
            return hash((number.parts, number.rest))

        def text(number: Number, spec: str = "") -> str:
            if (frame := asker(caller())) and not reviewed_name_of(frame):
                doubt("makes text from an unknown number")
            return format(value_of(number, witness), spec)

        def plain(number: Number) -> int:
            doubt("needs the value of an unknown number, as for a `range` or an index")
            if abs(value := value_of(number, witness)) > MOST_COUNTED:
                raise NotSymbolicError(f"{value} is too large to count up to")
            return value

        def refused(*_: object) -> None:  # the code may catch the error
            doubt("does more with an unknown number than +, -, and *, // or % by a whole constant")

        yield Patch(Number, "stands_for", int)
        yield Patch(Number, "__hash__", hashed)
        yield from (Patch(Number, name, text) for name in ("__format__", "__repr__"))
        yield from (Patch(Number, name, plain) for name in ("__index__", "__int__"))
        yield Patch(NotSymbolicError, "__init__", refused)

    def _hash_of_segment(self, segment_id: SegmentId) -> int:
        range_id, seq = segment_id
        number: Any = seq
        spelling = (number.parts, number.rest) if is_symbolic(seq) else seq
        self._sequences[range_id][spelling] = seq
        return hash((range_id, value_of(seq, self._case.witness)))

    def compare_segment_ids(self) -> None:
        """Narrow the case to the numbers for which the same ids are equal as for its witness."""
        # The ids in a constant of a user's file were hashed before the case began.
        for module in [it for name, it in sys.modules.items() if name.startswith(OWN_RULES)]:
            _hash_segment_ids([it for name, it in vars(module).items() if name[:2] != "__"])
        for sequences in self._sequences.values():
            for one, other in combinations(sequences.values(), 2):
                _ = one == other

    def _merging(self, message_id: Callable[..., int]) -> Callable[..., int]:
        """The network is a set, so two messages are one if their numbers happen to be equal."""

        def merged(numbering: Numbering, action: Action, arguments: Typed, restarts: int) -> int:
            sent, spelled = self._sent[action], Typed(arguments)
            if spelled not in sent:
                sent[spelled] = next((it for it in sent.values() if it == spelled), spelled)
            return message_id(numbering, action, sent[spelled], restarts)

        return merged


def _hash_segment_ids(value: object) -> None:
    if isinstance(value, SegmentId):
        hash(value)
    elif not isinstance(value, type):
        for member in values_in(value):
            _hash_segment_ids(member)


def guarding_records(start: State) -> AbstractContextManager[None]:
    """Return the block in which the variables that hold runs are watched."""
    _doubt_edited_makers()
    listed_records, batch = State.listed_records, vars(Constants)["batch"]

    def listed(state: State, segment_id: SegmentId) -> object:
        ask_for_records(caller())
        return listed_records(state, segment_id)

    def size(constants: Constants) -> object:
        if isinstance(found := batch.__get__(constants), Batches) and asker(caller()):
            doubt("reads the setting `batch`, but each batch has a size of its own")
        return found

    patches = [
        Patch(kind, name, _watched(name, vars(kind)[name]))
        for kind in (State, traced_class(start))
        for name in OF_RECORDS
    ]
    patches.append(Patch(State, "listed_records", listed))
    patches.append(Patch(Constants, "batch", property(size, batch.__set__)))
    return replaced(patches)


def _watched(name: str, variable: Any) -> property:  # noqa: ANN401 - a slot or a property
    def read(state: State) -> object:
        if (frame := caller()).f_globals.get("__name__") != "copy":
            ask_for_records(frame, f"needs each record in `state.{name}`, of which there are many")
        return variable.__get__(state)

    return property(read, variable.__set__, variable.__delete__)


def _doubt_edited_makers() -> None:
    for module, names in MAKERS.items():
        file = str(sys.modules[REFERENCE + module].__file__)
        for name in names:
            if not reviewed_name(REFERENCE + module, file, name):
                line = getattr(definition_of(file, name), "lineno", 1)
                doubt(
                    "was edited, and may make records that are not alike",
                    line_of(file, line),
                )
