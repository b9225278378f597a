"""What a report asks an extension about a counterexample of its protocol."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.registry import NARRATORS
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace

Replay = Callable[[], set[Hashable] | None]
"""Returns the records or requests that a run harms, or None if it cannot tell."""


class Narrator(ABC):
    """Tells the counterexamples of one protocol."""

    @abstractmethod
    def harm(self, model: Model, trace: Trace) -> str:
        """Return what went wrong, without a full stop."""

    @abstractmethod
    def story(self, scope: Scope, trace: Trace, *, is_named: bool) -> tuple[list[str], str] | None:
        """Return the run and its harm; None if only a search can check the invariant."""

    @abstractmethod
    def stuck_lines(self, scope: Scope, trace: Trace) -> list[str]:
        """Return the report on a run that cannot reach a goal."""

    @abstractmethod
    def rank(self, invariant: str) -> int:
        """Return how bad a violation is. The worst has the lowest rank."""

    @abstractmethod
    def subject(self, invariant: str, harm: str) -> Hashable:
        """Return what tells one violation of an invariant from another."""

    @abstractmethod
    def replay(self, model: Model, trace: Trace) -> Replay | None:
        """Return what plays a run again in any process; None if only a search shows its harm."""


def narrator_of(scope: Scope) -> Narrator | None:
    """Return who tells a scope's counterexamples, or None if the core does."""
    return NARRATORS.part(scope.extension) if scope.extension else None
