"""Tracks the members of the demo's consumer groups, and the ranges assigned to each.

The committed positions are not kept here, but in the simulated cluster.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field

from malachi_model.extensions.observe.live.clock import monotonic

SESSION_MS = 30_000
EPOCH = 1 << 32
"""The amount that is added to a consumer group's generation when the empty group is reopened.

So the upper 32 bits of a generation count these reopenings.
"""


@dataclass(slots=True)
class Membership:
    """The members and range assignments of one consumer group of one topic."""

    generation: int = 0
    heard: dict[str, float] = field(default_factory=dict)
    """The time of each member's last heartbeat."""
    holders: dict[int, tuple[str, int]] = field(default_factory=dict)
    """For each range, the member that holds it and the generation in which it was assigned."""

    def join(self, member: str, ranges: Sequence[int]) -> list[int]:
        """Add a member or record its heartbeat, rebalance, and return the member's ranges."""
        self.rebalance(ranges)
        if not self.heard:
            self.generation = (self.generation // EPOCH + 1) * EPOCH
        self.heard[member] = monotonic()
        self.rebalance(ranges)
        return [number for number, (holder, _) in self.holders.items() if holder == member]

    def leave(self, member: str, ranges: Sequence[int]) -> None:
        """Remove a member, and distribute the ranges among the remaining ones."""
        self.heard.pop(member, None)
        self.rebalance(ranges)

    def rebalance(self, ranges: Sequence[int]) -> None:
        """Evict expired members, reassign the ranges, and start a new generation if any moved."""
        oldest = monotonic() - SESSION_MS / 1000
        self.heard = {member: at for member, at in self.heard.items() if at > oldest}
        members = sorted(self.heard, reverse=True)
        # Deal the ranges round robin. A range that stays with its member keeps its generation.
        dealt = {each: members[at % len(members)] for at, each in enumerate(ranges) if members}
        kept = {each: held for each, held in self.holders.items() if dealt.get(each) == held[0]}
        if len(kept) != len(dealt) or len(kept) != len(self.holders):
            self.generation += 1
            self.holders = {at: kept.get(at, (who, self.generation)) for at, who in dealt.items()}

    def why_refused(self, member: str, generation: int, ranges: Sequence[int]) -> str:
        """Return why a member may not commit positions for these ranges; empty if it may."""
        if member not in self.heard:
            return "unknown_member"
        held = [self.holders.get(each, (None, 0)) for each in ranges]
        if any(holder != member for holder, _ in held):
            return "not_assigned"
        # An older generation is still valid if the member has held all these ranges since then.
        since = max([self.generation // EPOCH * EPOCH, *(at for _, at in held)])
        return "" if since <= generation <= self.generation else "stale_generation"
