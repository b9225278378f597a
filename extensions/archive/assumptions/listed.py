"""The assumptions that `assumptions.toml` lists. Reading them loads no model."""

from collections.abc import Callable, Mapping
from functools import cache
from typing import Any

from malachi_model.checker.model.malachi.counterexamples.assumptions import Assumption
from malachi_model.checker.search.model import Model
from malachi_model.checker.support.inputs import shipped_toml


@cache
def _builder() -> Callable[[Mapping[str, Any]], Model]:
    from malachi_model.extensions.archive.assumptions.dropping import model_without_assumption  # noqa: PLC0415 - it loads the small models

    return model_without_assumption


def parse_assumption(entry: dict[str, Any]) -> Assumption:
    """Build an `Assumption` from its entry in `assumptions.toml`."""
    told = {name: entry[name] for name in entry.keys() & Assumption.__dataclass_fields__.keys()}
    return Assumption(**told, build=lambda: _builder()(entry))


_ENTRIES = shipped_toml("malachi_model.extensions.archive.assumptions", "assumptions.toml")[
    "assumption"
]
ASSUMPTIONS: tuple[Assumption, ...] = tuple(map(parse_assumption, _ENTRIES))
