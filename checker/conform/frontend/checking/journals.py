"""Judges a journal by what replaying it does, since nothing else can be observed of it.

For example, a group commits offset 5 twice. The reference journals the first commit, and a frontend
that journals both restores the same position in a refresh. So its journal is allowed too.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command

Journal = tuple[Command, ...]
Replay = Callable[[View, Journal], View]


@dataclass(frozen=True, slots=True)
class JournalPast:
    """What has happened to a frontend since its journal was last taken."""

    views: tuple[View, ...] = ()
    """The views that it has held. A refresh may bring one that is as old as any of them."""
    confirmed: frozenset[Command] = frozenset()
    """Its commands that the control plane has answered with success."""
    opaque: frozenset[Command] = frozenset()
    """What our journal has got without a change of the view, so that no replay can judge it.

    For example, a repeated commit in v0.30.0 stores a time that our model lacks (TDY-31).
    """

    def after(self, before: Frontend, ours: Frontend, confirmed: Iterable[Command]) -> JournalPast:
        """Return the past after one more call, which leads our frontend from `before` to `ours`."""
        if before.journal is None:
            return self
        is_new = not self.views or self.views[-1] is not before.view
        added = (ours.journal or ())[len(before.journal) :]
        opaque = self.opaque.union(added) if added and ours.view == before.view else self.opaque
        views = self.views + (before.view,) * is_new
        return JournalPast(views, self.confirmed.union(confirmed), opaque)

    def are_alike(self, ours: Journal, theirs: Journal, view: View, replay: Replay) -> bool:
        """Return whether two journals restore the same. `view` is the frontend's present one."""
        extra, missing = Counter(theirs) - Counter(ours), Counter(ours) - Counter(theirs)
        if not (self.confirmed.issuperset(extra) and self.opaque.isdisjoint(missing)):
            return False
        if replay(view, ours) != replay(view, theirs):
            return False
        # On an older view, a further command restores more, but only what the control plane has.
        rest = list(reversed(theirs))
        for command in extra.elements():
            rest.remove(command)
        common = tuple(reversed(rest))
        return all(replay(older, ours) == replay(older, common) for older in self.views)
