"""Writes the page with the invariants behind each positive cell of the table of guarantees."""

import inspect
import pkgutil
from collections import defaultdict
from functools import cache
from importlib import import_module

from malachi_model.checker.model.malachi.random.demands import demandable
from malachi_model.extensions.archive.mechanisms import progress
from malachi_model.extensions.target.commands.protocol import TARGET
from malachi_model.extensions.target.model.invariants.statements import INVARIANTS as OF_TARGET
from malachi_model.spec import laws
from tests.support.pages.guarantee_table import derived_table

INTRODUCTION = """# What each verdict checked

A positive cell of [the table of guarantees](guarantees.md) claims only that these invariants held \
or were proved. Each links to its code, and `malachi-model explain NAME` states it in words. \
`make record` writes this page."""


@cache
def malachis_invariants():
    """Return the functions that a verdict on Malachi's protocols can name."""
    found = {}
    for module in pkgutil.walk_packages(laws.__path__, f"{laws.__name__}."):
        found |= inspect.getmembers(import_module(module.name), inspect.isfunction)
    return found | demandable()


def link_to(name, protocol):
    """Return a link to an invariant's code."""
    functions = OF_TARGET if protocol == TARGET.name else malachis_invariants()
    if name in functions:
        module = functions[name].__module__
    else:
        assert name in inspect.getsource(progress), f"{name} is no function and no progress goal"
        module = progress.__name__
    path = module.removeprefix("malachi_model.").replace(".", "/")
    return f"[`{name}`](../../{path}.py)"


def section_of(row, cells):
    """Return the list of a row's invariants, each with the protocols that it was checked in."""
    checked = defaultdict(list)
    for protocol, cell in cells.items():
        for name in cell.invariants:
            checked[link_to(name, protocol)].append(protocol)
    lines = [f"## {row}", ""]
    for link, protocols in checked.items():
        lines.append(f"- {link} ({', '.join(protocols)})")
    return "\n".join(lines)


def page():
    """Return the text of `docs/reference/checked.md`."""
    sections = [
        section_of(row, cells)
        for row, cells in derived_table().items()
        if any(cell.invariants for cell in cells.values())
    ]
    return "\n\n".join((INTRODUCTION, *sections)) + "\n"
