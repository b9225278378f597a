"""A second, simpler model of a frontend's offset counter, to compare with the reference.

The counter (`value`) is the next offset that the frontend expects in a range. It rises with each
planned batch, and is set to a segment's end when that segment is sealed. A segment is just its
sequence number here. `head` is the one that the frontend writes to, and `owed` is the one that it
still has to fence and seal.
"""

from dataclasses import dataclass, field


@dataclass
class Counter:
    """The state of one range at a frontend whose metadata is never stale."""

    value: int | None = None
    floor: int = 0
    """The lowest sequence that a new segment may take."""
    head: int | None = None
    owed: int | None = None
    starts: dict[int, int] = field(default_factory=dict)
    lengths: dict[int, int] = field(default_factory=dict)
    """The length of each sealed segment. A segment with a start and no length is active."""

    @property
    def active(self) -> int | None:
        """The segment that the control plane calls active."""
        return next((seq for seq in self.starts if seq not in self.lengths), None)

    def edge_of(self, seq: int) -> int:
        """Where a segment ends, or begins while it is open."""
        return self.starts[seq] + self.lengths.get(seq, 0)

    def plan(self, count: int) -> None:
        """A batch of so many records is planned."""
        if self.head is None and not self._open():
            return
        self.value = (self.value or 0) + count

    def adopt(self, seq: int, last: int) -> None:
        """The primary of the segment `seq` has stored a batch that ends at the offset `last`."""
        if self.head == seq:
            self._raise(last + 1)

    def refuse(self, seq: int, end: int) -> None:
        """The primary of the segment `seq` refuses a batch, because it is fenced at `end`."""
        if seq in {self.head, self.owed}:
            self._close_at(seq, end)

    def seal(self, seq: int, end: int) -> None:
        """A fence was answered, and its seal is recorded."""
        if seq not in self.starts:
            return
        self.lengths.setdefault(seq, end - self.starts[seq])
        self._close_at(seq, self.edge_of(seq))

    def fence(self, seq: int, end: int) -> None:
        """A roll's fence is answered. If the segment is not active, only the roll is dropped."""
        if seq in self.starts and seq not in self.lengths:
            self.seal(seq, end)
        elif self.owed == seq:
            self.owed = None

    def heal(self, seq: int, end: int) -> None:
        """A coordinator seals a segment."""
        if seq not in self.starts:
            self.head = None if self.head == seq else self.head
            return
        self.lengths.setdefault(seq, end - self.starts[seq])
        self.refuse(seq, self.edge_of(seq))

    def seed(self, offset: int, seq: int) -> None:
        """A recovery has learned the range's end offset, and its next segment number."""
        self._raise(offset)
        self.floor = max(self.floor, seq)

    def probe(self, seq: int) -> None:
        """A recovery has learned the next segment number, but not the end offset."""
        self._raise(0)
        self.floor = max(self.floor, seq)

    def roll(self) -> None:
        """The active segment is too old, so the frontend has to seal it."""
        if self.active is not None:
            self.floor = max(self.floor, self.active + 1)
            self.owed = self.active if self.owed is None else self.owed

    def seal_elsewhere(self, end: int) -> None:
        """Somebody else seals the active segment, and a refresh brings it."""
        if self.active is not None:
            self.lengths[self.active] = end - self.starts[self.active]
        if self.head in self.lengths:
            self._close_at(self.head, self.edge_of(self.head))
        if self.owed in self.lengths:
            self.owed = None

    def _open(self) -> bool:
        """Adopt the active segment, or else register a new one. Return whether that succeeds."""
        if self.active is not None:
            self.head = self.active
            self._raise(self.starts[self.active])
        else:
            edges = [self.edge_of(seq) for seq in self.lengths]
            # The control plane refuses a used number, and a start that is not the last end.
            if self.floor in self.starts or (edges and max(edges) != (self.value or 0)):
                return False
            self.head = self.floor
            self.starts[self.floor] = self.value or 0
        self.floor = max(self.floor, self.head + 1)
        return True

    def _close_at(self, seq: int, end: int) -> None:
        """Set the counter to a sealed segment's end, even a lower one, and forget the segment."""
        self.value = end
        self.head = None if self.head == seq else self.head
        self.owed = None if self.owed == seq else self.owed

    def _raise(self, least: int) -> None:
        """Raise the counter to at least this value."""
        self.value = max(self.value or 0, least)
