"""The architecture: imports point down, and nothing imports itself in a circle."""

import ast
from functools import cache
from pathlib import Path

import networkx as nx
import pytest

ROOT = Path(__file__).resolve().parents[2]
FLOORS = ("spec", "reference", "checker")
FORBIDDEN_NAMES = {"utils", "helpers", "common", "types"}


def modules() -> list[Path]:
    """Every module of the three floors."""
    return sorted(path for floor in FLOORS for path in (ROOT / floor).rglob("*.py"))


def dotted(path: Path) -> str:
    """The import name of a module."""
    parts = path.relative_to(ROOT).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


KNOWN = {dotted(path) for path in modules()}


@cache
def imports(path: Path) -> list[str]:
    """The modules of the three floors that a module imports, wherever in it."""
    found = []
    for node in ast.walk(ast.parse(path.read_text("utf-8"))):
        names: list[str] = []
        if isinstance(node, ast.Import):
            names = [alias.name.removeprefix("malachi_model.") for alias in node.names]
        elif isinstance(node, ast.ImportFrom) and node.module:
            module = f"{node.module}.".removeprefix("malachi_model.")
            names = [f"{module}{alias.name}" for alias in node.names]
            names = [name if name in KNOWN else module[:-1] for name in names]
        found += names
    return [name for name in found if name.split(".")[0] in FLOORS]


def name_of(path: Path) -> str:
    """What a failing test calls a module."""
    return str(path.relative_to(ROOT))


@pytest.mark.parametrize("path", modules(), ids=name_of)
def test_a_module_imports_only_from_its_own_floor_or_below(path: Path) -> None:
    floor = FLOORS.index(dotted(path).split(".")[0])

    above = {name for name in imports(path) if FLOORS.index(name.split(".")[0]) > floor}

    assert not above


@pytest.mark.parametrize("path", modules(), ids=name_of)
def test_the_reference_knows_no_law_and_the_search_knows_no_broker(path: Path) -> None:
    banned = {
        "reference": ("spec.laws",),
        "checker.search": ("spec", "reference", "checker.model.scopes"),
    }
    mine = next((banned[floor] for floor in banned if dotted(path).startswith(floor)), ())

    found = {name for name in imports(path) if mine and name.startswith(mine)}

    assert not found


def test_no_module_imports_itself_in_a_circle() -> None:
    graph = nx.DiGraph((dotted(path), name) for path in modules() for name in imports(path))

    circles = [circle for circle in nx.simple_cycles(graph) if len(circle) > 1]

    assert not circles


@pytest.mark.parametrize("path", modules(), ids=name_of)
def test_no_module_is_called_by_a_name_that_says_nothing(path: Path) -> None:
    assert path.stem not in FORBIDDEN_NAMES


def allowed() -> dict[str, set[str]]:
    """What the manual lets each folder import."""
    found: dict[str, set[str]] = {}
    for line in (ROOT / "docs" / "architecture.md").read_text("utf-8").splitlines():
        if line.startswith("| `") and line.count("|") == 4:
            folder, _, others = (each.strip() for each in line.strip("|").split("|"))
            name = folder.strip("`/").removeprefix("checker/")
            above = set(found) if "all of the above" in others else set()
            found[name] = {name, *above, *others.split("`")[1::2]}
    return found


def test_a_folder_imports_only_what_the_manual_says() -> None:
    may, found = allowed(), set()

    for path in modules():
        parts = dotted(path).split(".")
        folder = parts[1] if parts[0] == "checker" and len(parts) > 1 else parts[0]
        for name in imports(path) if folder in may else ():
            other = name.removeprefix("checker.").split(".")[0]
            if other in may and other not in may[folder]:
                found.add((folder, name, str(path.relative_to(ROOT))))

    assert not found
