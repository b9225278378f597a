"""Keeps pytest from rewriting the `assert` statements of the product.

Pytest rewrites the assertions of every package that has a plugin for it, and ours has one. Each
worker would then compile a thousand modules again. A rewritten rule also no longer matches its
source file, so the checker would take it for a patched one and not measure its branches.
"""

import sys
from importlib.machinery import PathFinder


class PlainImports:
    """Finds the modules of the product as Python does by itself."""

    @staticmethod
    def find_spec(name, path, target=None):
        """Return how to import a module of the product; None for any other module."""
        is_ours = name.startswith("malachi_model.")
        return PathFinder.find_spec(name, path, target) if is_ours else None


def import_product_as_written():
    """Put the finder ahead of pytest's own. Call this before the first import of a rule."""
    sys.meta_path.insert(0, PlainImports)
