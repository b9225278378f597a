"""What the core asks the archive about the small models. They are loaded at the first question.

The cache of verdicts hashes the value of `installed_small_models` for every search whose code
mentions it. So the functions that build a script's model must not call it, even indirectly.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from functools import cache
from typing import Any, NamedTuple, Protocol

from malachi_model.checker.model.malachi.cluster.settings import ScriptSettings
from malachi_model.checker.registry import SMALL_MODELS, not_installed
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.scope_files.scopes_file import Table
from malachi_model.checker.search.model import Model, Parts

_CACHE_IGNORES = ("not_installed",)


class SmallSettings(Protocol):
    """The settings of a small model's scope, as far as the core reads them."""

    @property
    def faults(self) -> int:
        """The total number of faults that may happen."""

    @property
    def is_sure(self) -> bool:
        """Whether consumers are served only what a majority holds."""


Settings = ScriptSettings | SmallSettings


class SmallModels(NamedTuple):
    """The functions of the archive. Where one takes `Any`, that is its `SmallSettings`."""

    settings_named: Callable[[str], SmallSettings | None]
    settings_by_name: Callable[[], Mapping[str, SmallSettings]]
    settings_of: Callable[[str, Table, Any], SmallSettings]
    """Takes a scope's name, its table `world`, and the settings that it is like or None."""
    mistakes_in: Callable[[Table], Iterator[tuple[str, str]]]
    """Yields the offending word and the reason for each mistake in a table `world`."""
    build_model: Callable[[str, Any, Rules, Collection[str], Collection[str]], Model]
    formatter_of: Callable[[Any], Callable[[Parts], Parts]]
    counterexamples_of_kind: Callable[[str, Any], tuple[str, ...]]
    faults_in: Callable[[Table, Any], Iterator[tuple[str, Any]]]
    """Yields the word for each fault that a table `world` allows, and the settings without it."""


@cache
def installed_small_models() -> SmallModels | None:
    """Return the small models, or None in a copy without extensions."""
    return next(iter(SMALL_MODELS.parts()), None)


def small_models(wanted: str = "a small model") -> SmallModels:
    """Return the small models. Raises CommandError, which names `wanted`, if they are missing."""
    if (found := installed_small_models()) is None:
        raise not_installed(wanted)
    return found
