"""The command line of a benchmark: its docstring is its help, and a wrong name is refused."""

import sys
from argparse import ArgumentParser, ArgumentTypeError, RawDescriptionHelpFormatter
from collections.abc import Callable, Collection


def new_parser(docstring: str | None) -> ArgumentParser:
    """Return a parser whose help has the command of the running benchmark, and its docstring."""
    module = sys.modules["__main__"].__spec__
    return ArgumentParser(
        prog=f"python -m {module.name}" if module else None,
        description=docstring,
        formatter_class=RawDescriptionHelpFormatter,
    )


def one_of(names: Collection[str]) -> Callable[[str], str]:
    """Return the `type` of an argument that has to be one of these names.

    `choices` would not do: in Python 3.11, it refuses an optional list of names that is empty.
    """

    def checked(name: str) -> str:
        if name not in names:
            raise ArgumentTypeError(f"there is no {name}: choose from {', '.join(names)}")
        return name

    return checked
