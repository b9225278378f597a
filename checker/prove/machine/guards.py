"""Notices each use of an unknown that a case cannot follow, and raises a doubt at its line.

A set finds its members by their hashes, and so misses that `start + 1` may be 7. The hash of an
unknown is therefore a doubt, like its digits. The machine's own keys are hashed in ways that miss
nothing, so any code may use them: a segment's id, a batch and a message.

A doubt comes before any error, since the code may catch that. What calls no method of a stand-in
cannot be noticed here, and is left to `understood`.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import fields
from functools import partial
from itertools import combinations
from typing import Any, NoReturn

from malachi_model.checker.machine.searching.numbering import Numbering
from malachi_model.checker.machine.searching.traced_state import traced_class
from malachi_model.checker.prove.engine.integers import (
    NotSymbolicError,
    Number,
    is_symbolic,
    value_of,
)
from malachi_model.checker.prove.machine.askers import asker, caller, role_of
from malachi_model.checker.prove.machine.batches import Batches, Picked, Runs, ask_for_records
from malachi_model.checker.prove.machine.cases import Case, doubt
from malachi_model.checker.prove.machine.pages import PAGED, patches_of_reads
from malachi_model.checker.prove.machine.reviewed import edited_makers, reviewed_name_of
from malachi_model.checker.prove.machine.subject import REFERENCE, Subject
from malachi_model.checker.versions.patching import Patch, patched, replaced
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.reference.machine.state import Ack, Action, Constants, State, Step
from malachi_model.reference.vnodes import View
from malachi_model.spec.maps import Map
from malachi_model.spec.typed import Typed
from malachi_model.spec.vocabulary import Dispatch, RangeId, SegmentId

OF_RECORDS = ("acknowledged", "delivered", "ordered", "expired", "withheld", "retried")
"""The variables that have one member for a whole run."""
OPERATORS = ("add", "radd", "sub", "rsub", "mul", "rmul", "eq", "lt", "le", "gt", "ge")
"""Those of `Number` that may leave it to the other operand, or else to a TypeError."""
AS_KEY = "puts an unknown number into a set, or uses it as a key"
NOT_LINEAR = "does more with an unknown number than +, -, * by a constant, // or % by one above 0"
COUNTS_HOLDERS = "machine.invariants.acknowledged_is_durable"
"""It gets the witness's hash. Other numbers of the case could only give a record more holders."""
MOST_COUNTED = 1_000_000
"""Code that needs a larger number as such is stopped, since it may count up to it."""


class Guards:
    """The guards of one case."""

    def __init__(self, case: Case, subject: Subject) -> None:
        self._case, self._subject = case, subject
        self._sequences: defaultdict[RangeId, dict[object, int]] = defaultdict(dict)
        """For each range, the numbers of the segment ids that were hashed, by their spelling."""
        self._sent: defaultdict[Action, dict[Typed, Typed]] = defaultdict(dict)

    @contextmanager
    def of_numbers(self) -> Iterator[None]:
        """Watch the uses of unknown integers within the block, in which all memos begin empty."""
        patches = [
            *self._patches_of_number(),
            *self._patches_of_arithmetic(),
            Patch(SegmentId, "__hash__", lambda it: self._hash_of_segment(it)),  # noqa: PLW0108 - a method of the id
            Patch(Dispatch, "__hash__", lambda it: hash(it.range_id)),
            Patch(Step, "__hash__", lambda it: hash((it.action, it.frontend))),
            Patch(Numbering, "message_id", self._merging(Numbering.message_id)),
        ]
        with self._subject.keeping_tables(), patched(patches), _named_as_real():
            yield

    def _patches_of_number(self) -> Iterator[Patch]:
        witness = self._case.witness

        def hashed(number: Number) -> int:
            frame = asker(caller())
            if frame and reviewed_name_of(frame) == COUNTS_HOLDERS:
                return hash(value_of(number, witness))
            if frame and not reviewed_name_of(frame):
                doubt(AS_KEY)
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

        yield Patch(Number, "stands_for", int)
        yield Patch(Number, "__hash__", hashed)
        yield from (Patch(Number, name, text) for name in ("__format__", "__repr__"))
        yield from (Patch(Number, name, plain) for name in ("__index__", "__int__"))

    def _patches_of_arithmetic(self) -> Iterator[Patch]:
        def refused(*_: object) -> None:
            doubt(NOT_LINEAR)

        def lacking(*_: object) -> NoReturn:
            raise NotSymbolicError("an unknown number lacks this member of `int`")

        yield Patch(NotSymbolicError, "__init__", refused)
        yield Patch(Number, "__divmod__", lambda number, by: (number // by, number % by))
        for name in vars(int).keys() - dir(Number) - {"__getnewargs__", "__divmod__"}:
            yield Patch(Number, name, lacking if name.startswith("__") else property(lacking))
        for name in OPERATORS:
            yield Patch(Number, f"__{name}__", self._watching(getattr(Number, f"__{name}__")))

    def _watching(self, operator: Callable[[Number, object], object]) -> Callable[..., object]:
        note_use, is_equality = self._case.note_use, operator is Number.__eq__

        def watched(number: Number, other: object) -> object:
            note_use()
            result = operator(number, other)
            if result is NotImplemented and not is_equality:
                doubt(NOT_LINEAR)
            return result

        return watched

    def _hash_of_segment(self, segment_id: SegmentId) -> int:
        range_id, seq = segment_id
        number: Any = seq
        spelling = (number.parts, number.rest) if is_symbolic(seq) else seq
        self._sequences[range_id][spelling] = seq
        return hash((range_id, value_of(seq, self._case.witness)))

    def compare_segment_ids(self) -> None:
        """Narrow the case to the numbers for which the same ids are equal as for its witness."""
        for constant in self._subject.segment_ids:  # they were hashed before the case began
            self._hash_of_segment(constant)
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


@contextmanager
def _named_as_real() -> Iterator[None]:
    """Within the block, `type(value).__name__` is the same for a stand-in as for a real value."""
    real = {Number: "int", Runs: "tuple", Picked: "Record"}
    for kind, name in real.items():
        kind.__name__ = name
    try:
        yield
    finally:
        for kind in real:
            kind.__name__ = kind.__qualname__


def guarding_old_hashes(start: State) -> AbstractContextManager[None]:
    """Return the block in which a user's code cannot reuse a hash that was made without a doubt.

    A `Map` remembers its hash, so that code gets copies. And a set remembers those of its members,
    so that looking up an `Ack` with a plain offset would hash no unknown.
    """

    def hashed(ack: Ack) -> int:
        if (frame := asker(caller())) and not reviewed_name_of(frame):
            doubt(AS_KEY)
        return tuple.__hash__(ack)

    def copied(variable: Any, owner: object) -> object:  # noqa: ANN401 - a slot or a property
        value, frame = variable.__get__(owner), asker(caller())
        while frame and frame.f_globals["__name__"] == State.__module__:  # as in `state.copies`
            frame = asker(frame.f_back)
        return _copy_of(value) if frame and not _is_of_reference(frame.f_globals) else value

    patches = [Patch(Ack, "__hash__", hashed)]
    for kind in (State, traced_class(start), Frontend, View, Metadata):
        for name in [it.name for it in fields(kind) if "Map[" in str(it.type)]:
            if variable := vars(kind).get(name):
                guarded = property(partial(copied, variable), variable.__set__)
                patches.append(Patch(kind, name, guarded))
    return replaced(patches)


def _is_of_reference(names: dict[str, Any]) -> bool:
    return bool(names["__name__"].startswith(REFERENCE))


def _copy_of(value: object) -> object:
    return (
        Map({key: _copy_of(it) for key, it in value.items()}) if isinstance(value, Map) else value
    )


def guarding_records(start: State, *, has_room: bool) -> AbstractContextManager[None]:
    """Return the block in which runs are watched, and the settings that make room for them."""
    for line in edited_makers():
        doubt("was edited or replaced, and may make records that are not alike", line)
    listed_records, batch = State.listed_records, vars(Constants)["batch"]
    most_bytes = vars(Options)["segment_max_bytes"]

    def listed(state: State, segment_id: SegmentId) -> object:
        ask_for_records(caller())
        return listed_records(state, segment_id)

    def size(constants: Constants) -> object:
        if isinstance(found := batch.__get__(constants), Batches) and asker(caller()):
            doubt("reads the setting `batch`, but each batch has a size of its own")
        return found

    def room(options: Options) -> object:
        if role_of(frame := caller()) == "subject" and not reviewed_name_of(frame):
            doubt("reads the size of a full segment: add segment_records=any")
        return most_bytes.__get__(options)

    patches = [*patches_of_reads(), Patch(State, "listed_records", listed)]
    for kind in (State, traced_class(start)):
        patches += (Patch(kind, name, _watched(name, vars(kind)[name])) for name in OF_RECORDS)
        patches.append(Patch(kind, "cursors", _paged(vars(kind)["cursors"])))
    patches.append(Patch(Constants, "page", _paged(vars(Constants)["page"])))
    patches.append(Patch(Constants, "batch", property(size, batch.__set__)))
    if has_room:
        patches.append(Patch(Options, "segment_max_bytes", property(room, most_bytes.__set__)))
    return replaced(patches)


def _watched(name: str, variable: Any) -> property:  # noqa: ANN401 - a slot or a property
    def read(state: State) -> object:
        if (frame := caller()).f_globals.get("__name__") != "copy":
            ask_for_records(frame, f"needs each record in `state.{name}`, of which there are many")
        return variable.__get__(state)

    return property(read, variable.__set__, variable.__delete__)


def _paged(variable: Any) -> property:  # noqa: ANN401 - a slot or a property
    def read(owner: object) -> object:
        is_copied = (frame := caller()).f_globals.get("__name__") == "copy"
        if not is_copied and (asking := asker(frame)) and not reviewed_name_of(asking):
            doubt(PAGED)
        return variable.__get__(owner)

    return property(read, variable.__set__, variable.__delete__)
