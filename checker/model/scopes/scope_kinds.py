"""What the core asks an extension about the scopes of its protocol."""

from collections.abc import Callable, Hashable, Iterator, Mapping
from typing import NamedTuple

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.registry import SCOPE_KINDS
from malachi_model.checker.scope_files.scopes_file import Table


class ScopeKind(NamedTuple):
    """The scopes whose entries have a table `network`."""

    listed: Callable[[], Iterator[Scope]]
    mistakes_in: Callable[[Table], Iterator[tuple[str, str]]]
    """Yields the offending word and the reason for each mistake in an entry."""
    settings_of: Callable[[str, Mapping[str, Table]], object]
    """Returns the settings of a listed scope, or of one among a user's entries."""
    own_scope: Callable[[str, Mapping[str, Table]], Scope]
    """Returns the scope of one of a user's entries."""
    cache_root: Callable[[], Hashable]
    """Loads the model, and returns what the cache keys of all its searches have in common."""


def scope_kinds() -> list[ScopeKind]:
    """Return the kinds of all installed extensions."""
    return SCOPE_KINDS.parts()


def scope_kind(extension: str = "target") -> ScopeKind:
    """Return the kind of one extension. Raises CommandError if that is missing."""
    kind: ScopeKind = SCOPE_KINDS.part(extension)
    return kind
