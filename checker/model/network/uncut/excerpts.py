"""Parts of values, which take their places in a slim search. To ask one for more is an error.

So the search does not assume that the rest is never read: it finds out, and then begins again.
"""

from dataclasses import dataclass
from typing import NoReturn

from malachi_model.reference.target.store import Copy
from malachi_model.reference.target.values import Disk, Topic
from malachi_model.spec.vocabulary import SegmentId


class ReadsMoreError(Exception):
    """A judge or a role looks at something that the search has left out, to be faster."""


class _Excerpt:
    def _refuse(self, *_: object) -> NoReturn:
        raise ReadsMoreError

    def __getitem__(self, _index: object) -> object:
        self._refuse()

    __getattr__ = __iter__ = __len__ = __contains__ = _refuse


@dataclass(frozen=True)
class OneCopy(_Excerpt):
    """The copies of a store, of which only one may be read."""

    key: SegmentId
    copy: Copy | None

    def get(self, key: SegmentId) -> Copy | None:
        """Return that copy, if the store has it."""
        return self.copy if key == self.key else self._refuse()


@dataclass(frozen=True)
class OneStore(_Excerpt):
    """A store, of which only the disk and one copy may be read."""

    disk: Disk
    copies: OneCopy


@dataclass(frozen=True)
class Latest(_Excerpt):
    """The listings of a name, of which only the topic in the last may be read."""

    topic: Topic

    def __bool__(self) -> bool:
        return True

    def __getitem__(self, index: object) -> "Latest":
        return self if index == -1 else self._refuse()


class WriteOnly(_Excerpt):
    """A map that may be written, but not read."""

    def set(self, _key: object, _value: object) -> "WriteOnly":
        """Return the map with an entry, which makes no difference."""
        return self
