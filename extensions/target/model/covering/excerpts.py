"""Stand-ins that find out whether code reads a value that the search has left out.

A *slim* search saves states by leaving out values that today's roles and invariants do not read.
The user may have edited that code, so the search does not trust this. It passes a stand-in in place
of the value, and any read of a missing part raises ReadsMoreError. The search then starts again
without the shortcut.

For example, an invariant about the segment s0 gets a store whose `copies` is a `OneCopy`.
`copies.get(s0)` returns the real copy, but `copies.get(s1)` and `len(copies)` raise.

Python answers many questions about an object by itself, such as `==`, `repr`, `isinstance` and the
patterns of `match`. A stand-in has to refuse each of them, or the code would go on with a wrong
answer. Only `is` and `type()` cannot be intercepted.
"""

from collections.abc import Mapping, Sequence
from typing import NoReturn

from malachi_model.reference.target.store import Copy
from malachi_model.spec.vocabulary import SegmentId


class ReadsMoreError(Exception):
    """An invariant or a role depends on something that the search has left out to be faster."""


class Tripwire:
    """Remembers that a stand-in has refused a read, because the reader may catch the error."""

    def __init__(self) -> None:
        self.is_tripped = False

    def trip(self) -> NoReturn:
        """Record that a read was refused, and raise ReadsMoreError."""
        self.is_tripped = True
        raise ReadsMoreError

    def require_intact(self) -> None:
        """Raise ReadsMoreError if a read was ever refused."""
        if self.is_tripped:
            raise ReadsMoreError


class Excerpt:
    """A stand-in that refuses every use. A subclass allows the few that it can answer correctly."""

    __slots__ = ("_tripwire",)

    def __init__(self, tripwire: Tripwire) -> None:
        self._tripwire = tripwire

    def _refuse(self, *_: object) -> NoReturn:
        """Raise ReadsMoreError, whatever the arguments, so that this can be any special method."""
        self._tripwire.trip()

    def __getattr__(self, _name: str) -> object:
        self._refuse()

    def __getitem__(self, _index: object) -> object:
        self._refuse()

    def __bool__(self) -> bool:
        return self._refuse()

    def __eq__(self, _other: object) -> bool:
        self._refuse()

    def __hash__(self) -> int:
        return self._refuse()

    __iter__ = __reversed__ = __len__ = __contains__ = _refuse
    __lt__ = __le__ = __gt__ = __ge__ = __add__ = __radd__ = __or__ = __ror__ = _refuse
    __repr__ = __format__ = __dir__ = __sizeof__ = __reduce_ex__ = __getstate__ = _refuse
    __class__ = property(_refuse)  # `isinstance` and a class pattern ask for it


class SomeFields(Excerpt):
    """Stands in for a dataclass, of which only the given fields may be read."""

    def __init__(self, tripwire: Tripwire, **fields: object) -> None:
        super().__init__(tripwire)
        # Python finds these attributes directly, so only other names reach `__getattr__`.
        for name, value in fields.items():
            setattr(self, name, value)

    __dict__ = property(Excerpt._refuse)  # noqa: SLF001 - `vars` would show only the given fields


# A mapping or a sequence pattern asks the object nothing unless its class is registered as one.


@Mapping.register
class OneCopy(Excerpt):
    """Stands in for a store's map of copies, of which only one segment's copy may be read."""

    __slots__ = ("_copy", "_key")

    def __init__(self, tripwire: Tripwire, key: SegmentId, copy: Copy | None) -> None:
        super().__init__(tripwire)
        self._key, self._copy = key, copy

    def get(self, key: SegmentId) -> Copy | None:
        """Return the copy of the allowed segment, or None if the store has none. Refuse others."""
        return self._copy if key == self._key else self._refuse()


@Sequence.register
class LastItem(Excerpt):
    """Stands in for a non-empty sequence, of which only the item at index -1 may be read."""

    __slots__ = ("_last",)

    def __init__(self, tripwire: Tripwire, last: object) -> None:
        super().__init__(tripwire)
        self._last = last

    def __bool__(self) -> bool:
        return True

    def __getitem__(self, index: object) -> object:
        return self._last if index == -1 else self._refuse()


@Mapping.register
class WriteOnly(Excerpt):
    """Stands in for an immutable map that may be written, but not read."""

    __slots__ = ()

    def set(self, _key: object, _value: object) -> WriteOnly:
        """Drop the entry. The result is a new object, as with a real map, because `is` can tell."""
        return WriteOnly(self._tripwire)


class LeftOut(Excerpt):
    """Marks a field that was removed from a node's state. No role ever sees this marker.

    Unlike the other stand-ins, it can be hashed and compared, because the search stores states.
    """

    __slots__ = ()

    def __eq__(self, other: object) -> bool:
        return self is other

    def __hash__(self) -> int:
        return 0
