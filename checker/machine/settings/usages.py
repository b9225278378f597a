"""What the optional modules declare of their actions, each in its table `USAGE`."""

from collections.abc import Mapping
from functools import cache
from importlib import import_module
from pkgutil import iter_modules

from malachi_model.reference.machine import optional
from malachi_model.spec.additions import Usage


@cache
def usages() -> Mapping[str, Usage]:
    """Return the usage of each optional action, by name. One without an entry has the defaults."""
    found: dict[str, Usage] = {}
    for listed in iter_modules(optional.__path__):
        module = import_module(f"{optional.__name__}.{listed.name}")
        declared = getattr(module, "USAGE", {})
        found |= {it.__name__: declared.get(it, Usage()) for it in module.SPONTANEOUS}
    return found
