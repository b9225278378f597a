"""Validates the entry of a scope of either protocol."""

from collections.abc import Iterator

from malachi_model.checker.model.common.scopes_file import entry_mistakes
from malachi_model.checker.model.malachi.scopes.malachi_settings import malachi_mistakes
from malachi_model.checker.model.target.scopes.target_settings import network_mistakes


def mistakes_in(entry: object) -> Iterator[tuple[str, str]]:
    """Yield the mistakes in a scope's table in `scopes.toml`, as (offending word, reason).

    Callers should use only the first mistake.
    """
    yield from entry_mistakes(entry)
    if isinstance(entry, dict):
        yield from network_mistakes(entry)
        yield from malachi_mistakes(entry)
