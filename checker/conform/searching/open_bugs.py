"""Lets a search go on past the harms that Malachi's open bugs do.

A harm is *excused* if the reference does that very harm in an equal cluster. A search of the
reference collects those beforehand. A frontend that makes other free choices may meet an open bug
in another cluster; then its run is replayed on the reference, and excused if that fails alike.
"""

from collections.abc import Hashable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, fields

from malachi_model.checker.model.malachi.calls.rules import Rules
from malachi_model.reference.machine.state import State


@dataclass(eq=False)
class KnownHarms:
    """The excused harms of one budget."""

    harms: set[Hashable] = field(default_factory=set)
    is_learning: bool = False

    def excuses(self, state: State, harm: str) -> bool:
        """Return whether a violation does not count. `moves.harm_in` asks this."""
        key = harm, state.control, state.disks, state.live, state.acknowledged
        if self.is_learning:
            self.harms.add(key)
        return key in self.harms

    @contextmanager
    def learning(self) -> Iterator[None]:
        """Excuse each harm that the block meets, now and later."""
        self.is_learning = True
        try:
            yield
        finally:
            self.is_learning = False

    def put_into(self, rules: Rules) -> Rules:
        """Return the same rules, under which these harms violate no invariant."""
        values = {it.name: getattr(rules, it.name) for it in fields(Rules)}
        return _Excusing(**values, known_harms=self)


@dataclass(frozen=True, slots=True)
class _Excusing(Rules):
    known_harms: KnownHarms | None = None
