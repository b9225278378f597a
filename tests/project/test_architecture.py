"""The architecture: imports point down, and nothing imports itself in a circle."""

import ast
import os
import re
from collections import Counter
from functools import cache
from pathlib import Path

import networkx as nx
import pytest

from malachi_model.checker import registry
from malachi_model.checker.report.lookup.citations import files_of_tests
from malachi_model.checker.support.checkouts import FOLDERS as SOURCE_FOLDERS
from malachi_model.checker.support.checkouts import source_files

ROOT = Path(__file__).resolve().parents[2]
DEVELOPMENT = ("bench", "testbed", "tests")
REGISTRY = "checker.registry"
FORBIDDEN_NAMES = {"utils", "helpers", "common", "types", "runs", "running"}


@cache
def modules() -> list[Path]:
    """The path of every module in the source folders."""
    return sorted(path for path in source_files(ROOT, *SOURCE_FOLDERS) if path.suffix == ".py")


@cache
def dotted(path: Path) -> str:
    """The import name of a module."""
    parts = path.relative_to(ROOT).with_suffix("").parts
    return ".".join(parts[:-1] if parts[-1] == "__init__" else parts)


KNOWN = {dotted(path) for path in modules()}


def statements_in(node: ast.AST):
    """Yield the statements below a node. Unlike `ast.walk`, it spends no time on expressions."""
    for block in ("body", "orelse", "finalbody", "handlers", "cases"):
        for statement in getattr(node, block, ()):
            yield statement
            yield from statements_in(statement)


@cache
def all_imports(path: Path) -> list[str]:
    """The modules that a module imports, wherever in it."""
    found = []
    for node in statements_in(ast.parse(path.read_text("utf-8"))):
        names: list[str] = []
        if isinstance(node, ast.Import):
            names = [alias.name.removeprefix("malachi_model.") for alias in node.names]
        elif isinstance(node, ast.ImportFrom) and node.module:
            module = f"{node.module}.".removeprefix("malachi_model.")
            names = [f"{module}{alias.name}" for alias in node.names]
            names = [name if name in KNOWN else module[:-1] for name in names]
        found += names
    return found


def imports(path: Path, packages: tuple[str, ...] = SOURCE_FOLDERS) -> list[str]:
    """The modules of some packages that a module imports."""
    return [name for name in all_imports(path) if name.split(".")[0] in packages]


def name_of(path: Path) -> str:
    """The pytest id of a module."""
    return str(path.relative_to(ROOT))


def is_in(name: str, package: str) -> bool:
    """Whether a dotted module name is the package or lies inside it."""
    return f"{name}.".startswith(f"{package}.")


@pytest.mark.parametrize(
    ("package", "banned"),
    [
        ("spec", ("reference", "checker", "extensions")),
        ("reference", ("spec.laws", "checker", "extensions")),
        ("checker.search", ("spec", "reference", "checker.model")),
        ("checker.machine", ("checker.model", "extensions")),
        ("checker.rules.rules", ("checker",)),
        ("checker.model.malachi", ("extensions.target.model", "reference.target")),
        ("extensions.target.model", ("checker.model.malachi", "spec.laws")),
        ("checker.model.common", ("reference", "spec.laws")),
    ],
    ids=["spec", "reference", "search", "machine", "rules", "malachi", "target", "common"],
)
def test_a_package_imports_nothing_that_it_must_not_know(package, banned) -> None:
    inside = [path for path in modules() if is_in(dotted(path), package)]
    # A user's invariants are about the messages of the target.
    inside = [path for path in inside if dotted(path) != "spec.own_invariants"]

    found = [
        (name_of(path), name)
        for path in inside
        for name in imports(path)
        if any(is_in(name, each) for each in banned)
    ]

    assert {package, *banned} <= KNOWN
    assert found == []


@pytest.mark.parametrize("folder", [*SOURCE_FOLDERS, *DEVELOPMENT])
def test_tests_and_benchmarks_share_code_only_through_the_testbed(folder) -> None:
    """The tests of the benchmarks themselves, in `tests/bench`, are the one exception."""
    shared = {folder, "testbed"} if folder in DEVELOPMENT else set()
    banned = tuple(each for each in DEVELOPMENT if each not in shared)
    paths = {it for it in source_files(ROOT, folder) if it.suffix == ".py"}
    paths -= {*(ROOT / "tests/bench").glob("test_*.py")}

    found = [(name_of(path), name) for path in sorted(paths) for name in imports(path, banned)]

    assert paths
    assert found == [], "move what both need to `testbed`"


def test_no_module_imports_itself_in_a_circle() -> None:
    graph = nx.DiGraph((dotted(path), name) for path in modules() for name in imports(path))

    circles = [circle for circle in nx.simple_cycles(graph) if len(circle) > 1]

    assert not circles


def folders_that_differ(one: Path, other: Path) -> tuple[str, str]:
    """The folders at which two modules' paths part: `a/b` and `a/c` for a/b/d/x.py and a/c/y.py."""
    # The registry lies below all folders, and `__main__.py` beside it above them.
    folders = [path if dotted(path) == REGISTRY else path.parent for path in (one, other)]
    folders = [ROOT / dotted(it).replace(".", "/") for it in folders]
    depth = len(Path(os.path.commonpath(folders)).parts) + 1
    return tuple(name_of(Path(*folder.parts[:depth])) for folder in folders)


@pytest.mark.parametrize(
    "part",
    [
        "checker",
        "extensions/target",
        "extensions/observe",
        "extensions/tools",
        "extensions/archive",
    ],
)
def test_no_two_folders_import_each_other(part) -> None:
    """Longer cycles count too, and so does a cycle between a folder and one of its subfolders."""
    paths = {dotted(path): path for path in modules() if path.is_relative_to(ROOT / part)}
    graph = nx.DiGraph(
        folders_that_differ(path, paths[name])
        for path in paths.values()
        for name in imports(path)
        if name in paths
    )

    circles = [each for each in nx.strongly_connected_components(graph) if len(each) > 1]

    assert circles == []


def part_of(module: str) -> str:
    """The extension that a module belongs to, or `core`."""
    if is_in(module, "extensions"):
        return module.removeprefix("extensions.").partition(".")[0]
    return "core"


def test_the_core_imports_no_extension() -> None:
    """A module's name in a string counts as an import."""
    found = set()
    for path in (path for path in modules() if part_of(dotted(path)) == "core"):
        in_strings = KNOWN & {*re.findall(r'(extensions\.[\w.]+)[":]', path.read_text("utf-8"))}
        in_strings -= {*registry.MANIFESTS} if dotted(path) == REGISTRY else set()
        others = (name for name in {*imports(path), *in_strings} if part_of(name) != "core")
        found |= {(dotted(path), name) for name in others}

    assert found == set(), "reach it through checker/registry.py"


@pytest.mark.parametrize("manifest", registry.MANIFESTS)
def test_a_manifest_imports_nothing_and_lists_only_parts_of_its_extension(manifest) -> None:
    module = registry.load(f"malachi_model.{manifest}")

    assert all_imports(Path(module.__file__)) == []
    for name in filter(str.isupper, vars(module)):
        assert getattr(registry, name).table == name
        for place in getattr(module, name).values():
            assert part_of(place.partition(":")[0]) == part_of(manifest)
            assert registry.load(f"malachi_model.{place}")


def test_each_extension_point_is_imported_by_its_name() -> None:
    """The key of the cache follows only such an import to the code behind the point."""
    for path in (path for path in modules() if REGISTRY in imports(path)):
        statements = statements_in(ast.parse(path.read_text("utf-8")))
        for node in (it for it in statements if isinstance(it, ast.Import | ast.ImportFrom)):
            names = {alias.name.rpartition(".")[2] for alias in node.names}
            assert names.isdisjoint({"registry", "Point", "*"}), name_of(path)


@pytest.mark.parametrize("owner", ["checker", "extensions/target"])
def test_each_generated_file_is_listed_with_its_command(owner) -> None:
    folder = ROOT / owner / "generated"
    table = (folder / "README.md").read_text("utf-8").partition("\n## ")[0]

    listed = re.findall(r"(?m)^\| `([\w.]+)/?` \|.*\| `.+` \|$", table)

    assert {*listed, "README.md"} == {each.name for each in folder.glob("[!._]*")}


def test_no_module_is_called_by_a_name_that_says_nothing() -> None:
    assert [name_of(path) for path in modules() if path.stem in FORBIDDEN_NAMES] == []


REWRITERS = {
    "checker/versions/probes.py": "inserts probes",
    "checker/versions/rule_copies.py": "lets a copy of the rules share the imported classes",
    "checker/versions/step_counts.py": "limits the cost of a call on made-up arguments",
    "checker/versions/shared_guards.py": "forces a guard the other way in both versions",
    "checker/versions/observing/rewriting.py": "puts the hooks of an observer into a user's code",
    "checker/support/rule_loader.py": "makes a rule raise if it forgets its result",
}
"""The modules that may add code to a syntax tree, and what they add it for."""


def test_only_one_module_inserts_probes() -> None:
    """A probe is code that is inserted into a rule to record which branches run.

    The pattern finds all modules that insert code, because a new syntax node needs a location
    before it can be compiled.
    """
    adds_code = re.compile(r"NodeTransformer|fix_missing_locations|copy_location")

    sources = [*modules(), *(ROOT / "bench").rglob("*.py"), *(ROOT / "testbed").rglob("*.py")]

    rewriters = {name_of(it) for it in sources if adds_code.search(it.read_text("utf-8"))}

    assert rewriters == REWRITERS.keys(), "choose branches, and give them to `insert_probes`"


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        (r"sys\.set(trace|profile)", {"versions/tracing.py"}),
        (r"SourceFileLoader\):", {"versions/loading.py", "support/rule_loader.py"}),
    ],
    ids=["tracer", "loader"],
)
def test_the_checker_has_no_further_tracer_or_loader(pattern, expected) -> None:
    found = {name_of(it) for it in modules() if re.search(pattern, it.read_text("utf-8"))}

    assert found == {f"checker/{it}" for it in expected}, "see docs/maintainers/mechanisms.md"


TABLES = (
    *("checker", "checker.machine", "checker.model", "checker.model.malachi"),
    "extensions.target.model",
)


def allowed(table: int) -> dict[str, set[str]]:
    """What one of the manual's tables of folders lets each folder import."""
    section = (ROOT / "docs/maintainers/folders.md").read_text("utf-8").partition("## The core")[2]
    found: dict[str, set[str]] = {}
    for line in re.findall(r"(?m)(?:^\| `.*\n)+", section)[table].splitlines():
        folders, _, others = line.strip("|").split("|")
        names = re.findall(r"(\w+)/`", folders)
        above = set(found) if "all of the above" in others else set()
        base = found["report"] if "the base" in others else set()
        found |= {name: {*names, *above, *base, *others.split("`")[1::2]} for name in names}
    return found


@pytest.mark.parametrize(
    ("table", "inside"),
    [*enumerate(TABLES)],
)
def test_a_folder_imports_only_what_the_manual_says(table, inside) -> None:
    """The page has one table for the subfolders of each of these packages, in this order.

    Every subfolder needs a row.
    """
    may, found = allowed(table), set()

    for path in modules():
        folder = dotted(path).removeprefix(f"{inside}.").split(".")[0]
        for name in imports(path) if folder in may else ():
            other = name.removeprefix(f"{inside}.").split(".")[0]
            if other in may and other not in may[folder]:
                found.add((folder, name, name_of(path)))

    assert not found
    assert {each.parent.name for each in ROOT.glob(f"{inside.replace('.', '/')}/*/*.py")} <= {*may}


def test_no_two_test_files_have_one_name() -> None:
    """A golden file names a test without its folder."""
    names = Counter(each.name for each in files_of_tests(ROOT) if each.match("test_*"))

    assert [name for name, count in names.items() if count > 1] == []


def test_each_suppressed_warning_has_its_reason_on_the_same_line():
    bare = re.compile(r"\b(?:noqa: [A-Z0-9, ]+|type: ignore\[[a-z, -]+\])$", re.MULTILINE)
    files = [
        path for folder in SOURCE_FOLDERS + DEVELOPMENT for path in (ROOT / folder).rglob("*.py")
    ]
    ours = [path for path in files if "tests/data/" not in name_of(path)]

    assert [path for path in ours if bare.search(path.read_text("utf-8"))] == []
