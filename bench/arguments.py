"""The command line of a benchmark: its docstring is its help, and a wrong name is refused."""

import sys
from argparse import ArgumentParser, RawDescriptionHelpFormatter


def new_parser(docstring: str | None) -> ArgumentParser:
    """Return a parser whose help has the command of the running benchmark, and its docstring."""
    module = sys.modules["__main__"].__spec__
    return ArgumentParser(
        prog=f"python -m {module.name}" if module else None,
        description=docstring,
        formatter_class=RawDescriptionHelpFormatter,
    )
