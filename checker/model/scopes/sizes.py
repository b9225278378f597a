"""The recorded sizes of scopes: totals in `scopes.toml`, and states per depth in `layers.txt`."""

import re
from collections.abc import Mapping
from itertools import zip_longest
from pathlib import Path

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.scope_files.scopes_file import files_of_extensions
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.atomic_files import locked
from malachi_model.checker.support.checkouts import GENERATED
from malachi_model.checker.support.output import write_file

FOLDER = Path(__file__).resolve().parent
HEADING = (
    "# For each scope its states at depth 0, 1, 2... Written by `malachi-model check --record`."
)
LAYERS = re.compile(r"^(\S+)((?: \d+)+) *$", re.MULTILINE)
SIZE = re.compile(r"^size *=.*\n", re.MULTILINE)


def _read_layers_file() -> dict[str, tuple[int, ...]]:
    path = GENERATED / "layers.txt"
    text = path.read_text("utf-8") if path.exists() else ""
    return {name: tuple(map(int, counts.split())) for name, counts in LAYERS.findall(text)}


def recorded_layers(scope: Scope) -> tuple[int, ...]:
    """Return how many states a scope has at each search depth, as recorded in `layers.txt`.

    The result is empty if the counts do not add up to the scope's recorded number of states.
    """
    layers = _read_layers_file().get(scope.name, ())
    return layers if scope.size is not None and sum(layers) == scope.size.states else ()


def depth_mismatch_text(scope: Scope, report: Report) -> str:
    """Describe the first depth at which a search's state count differs from the recorded one.

    The result is empty if none differs, or if `layers.txt` has no valid counts for the scope.
    """
    recorded = recorded_layers(scope)
    for depth, (old, new) in enumerate(zip_longest(recorded, report.layers, fillvalue=0)):
        if recorded and old != new:
            return f"the counts first differ at depth {depth}: {new:,} instead of {old:,}"
    return ""


def record_sizes(reports: Mapping[str, Report]) -> list[str]:
    """Save the sizes that searches without reductions found, and return those scopes' names."""
    path = FOLDER / "scopes.toml"
    with locked(path):
        sized = {name: it for name, it in reports.items() if it.layers and not it.is_reduced}
        listed = [name for it in (path, *files_of_extensions()) for name in _rewrite(it, sized)]
        layers = _read_layers_file() | {name: report.layers for name, report in sized.items()}
        lines = (" ".join(map(str, (name, *layers[name]))) for name in listed if name in layers)
        write_file(GENERATED / "layers.txt", "".join(f"{line}\n" for line in (HEADING, *lines)))
    return [name for name in listed if name in sized]


def _rewrite(path: Path, reports: Mapping[str, Report]) -> list[str]:
    """Write the sizes of some scopes into a file, and return the names of all its tables."""
    tables = re.split(r"(?m)^(?=\[)", path.read_text("utf-8"))
    names = [table.partition("]")[0].strip('["') for table in tables]
    for place, table in enumerate(tables):
        if (report := reports.get(names[place])) is not None:
            size = f"size = [{report.states:_}, {report.transitions:_}, {report.depth}]\n"
            replaced, found = SIZE.subn(size, table)
            tables[place] = replaced if found else table.replace("\n", f"\n{size}", 1)
    if reports.keys() & names:
        write_file(path, "".join(tables))
    return names
