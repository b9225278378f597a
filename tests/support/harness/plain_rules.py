"""Keeps pytest from rewriting the `assert` statements of the reference.

Pytest rewrites the assertions of every package that has a plugin for it, and ours has one. A
rewritten function no longer matches its source file, so the checker takes it for a patched one and
does not measure its branches. A test would then see a lower coverage than a command does.
"""

import sys
from importlib.machinery import PathFinder

from malachi_model.checker.support.rule_loader import PACKAGE


class PlainRules:
    """Finds the modules of the reference as Python does by itself."""

    @staticmethod
    def find_spec(name, path, target=None):
        """Return how to import a module of the reference; None for any other module."""
        return PathFinder.find_spec(name, path, target) if name.startswith(PACKAGE) else None


def import_rules_as_written():
    """Put the finder ahead of pytest's own. Call this before the first import of a rule."""
    sys.meta_path.insert(0, PlainRules)
