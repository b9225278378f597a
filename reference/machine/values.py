"""The values of records, of which the setting `record_bytes` makes some large."""

from functools import lru_cache

LARGE = (1, 3, 4)
"""The numbers of the large records. So each size follows each, and a run needs little memory."""


class LargeValue(bytes):
    """A value such as `rec-1`, padded with dots. Reports and the order of messages omit those."""

    __slots__ = ()

    def decode(self, encoding: str = "utf-8", errors: str = "strict") -> str:
        """Return the record's name."""
        return self[: self.index(b".")].decode(encoding, errors)

    def __repr__(self) -> str:
        return f"b'{self.decode()}...'"


def value_of(number: int, size: int) -> bytes:
    """Return the value of a run's record. That of a large one has at least `size` bytes."""
    name = f"rec-{number}".encode()
    return _padded(name, size) if size > len(name) and number in LARGE else name


@lru_cache(2 * len(LARGE))
def _padded(name: bytes, size: int) -> bytes:
    return LargeValue(name.ljust(size, b"."))
