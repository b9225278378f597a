"""The invariants of Malachi's protocol, with one module for each chapter of the specification.

All modules are imported here, so that the invariants are registered in the same order whichever
module is asked for first. If a step violates several, that order decides which one is reported.
"""

from importlib import import_module
from pkgutil import iter_modules

for _name in [each.name for each in iter_modules(__path__)]:
    import_module(f"{__name__}.{_name}")
