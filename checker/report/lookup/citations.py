"""Finds the code, the invariants and the tests that cite each rule."""

import ast
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache, partial
from inspect import getsourcefile, getsourcelines, unwrap
from pathlib import Path

from malachi_model.checker.support import checkouts
from malachi_model.checker.support.checkouts import SCOPED
from malachi_model.checker.support.exits import CommandError

ROOT = Path(__file__).resolve().parents[3]
"""The folder that holds `spec`, `reference` and `checker`: a checkout or the installed package."""
ID = re.compile(r"\b(?:RNG|PLC|PRD|ROL|RFR|HEA|RDG|REP|TDY|TGT)-\d+\b")
KEEPS = re.compile(r"# Keeps ([^:\n]*)")
CITED = re.compile(r"\[([A-Z]{3}-\d+(?:, [A-Z]{3}-\d+)*)\]")
FOLDERS = (*checkouts.FOLDERS, "testbed", "tests")
APART = frozenset(
    (
        # What is wrong on purpose, or is no part of the protocol.
        *("dropping.py", "local_fixes.py", "trial_fixes.py"),
        # What judges, and what chooses the scopes that are judged.
        *("goals.py", "judging.py", "moving.py", "progress.py", "scopes.py"),
    )
)
"""Modules in `SCOPED` that never count as implementing a rule, even if they cite one."""
OVERLAY = "An overlay: "
"""The docstring prefix that marks a function as a change of the protocol
that fixes a known counterexample.
"""


@dataclass(frozen=True, slots=True)
class SourcePlace:
    """The source location of a function, a class or a module."""

    file: str
    line: int
    function: str
    said: str
    """The first paragraph of the docstring of the function, class or module."""

    def text(self) -> str:
        """Return the location as `file:line: function`."""
        return f"{self.file}:{self.line}: {self.function}"


Cited = Mapping[str, tuple[SourcePlace, ...]]
"""Maps each rule id to the source locations that cite it, ordered by module."""


def is_checkout(root: Path = ROOT) -> bool:
    """Return whether `root` is a source checkout, which also contains the tests."""
    return (root / "tests/support/harness/settings.py").is_file()


def require_checkout(what: str, root: Path = ROOT) -> None:
    """Raise CommandError, naming `what`, unless `root` is a source checkout."""
    if not is_checkout(root):
        raise CommandError(
            f"{what} needs a checkout's own installation, as there are no tests in {root}:"
            " run `make setup` in a checkout, and then its .venv/bin/malachi-model"
        )


@cache
def implementers(rule_id: str) -> tuple[SourcePlace, ...]:
    """Return the source locations of the functions that implement a rule.

    These are the functions of the reference or, if there are none, those in `SCOPED`.
    """
    cited = gather_citations(ROOT, _modules_with(rule_id, "reference", *SCOPED)).get(rule_id, ())
    # A place at line 1 is a module's docstring, and no function.
    places = [place for place in cited if place.line > 1 and is_implementer(place)]
    own = tuple(place for place in places if place.file.startswith("reference/"))
    return own or tuple(places)


@cache
def spec_invariant_names() -> tuple[str, ...]:
    """Return the names of all invariants in `spec.laws`, in the order of the source."""
    cited = gather_citations(ROOT, python_files(ROOT, "spec/laws"))
    places = {place for found in cited.values() for place in found if place.line > 1}
    ordered = sorted(places, key=lambda place: (place.file, place.line))
    return tuple(dict.fromkeys(place.function for place in ordered))


@cache
def place_of_invariant(name: str) -> SourcePlace | None:
    """Return the source location of an invariant, or None if it is not in `spec.laws`."""
    cited = gather_citations(ROOT, _modules_with(f"def {name}(", "spec/laws")).values()
    return next((place for places in cited for place in places if place.function == name), None)


def _modules_with(words: str, *folders: str) -> list[Path]:
    """Return the modules whose source contains `words`, so that only these need parsing."""
    return [page for folder in folders for page, text in _read_modules(folder) if words in text]


@cache
def _read_modules(folder: str) -> list[tuple[Path, str]]:
    """Return each Python file under a folder with its text."""
    return [(page, page.read_text("utf-8-sig")) for page in python_files(ROOT, folder)]


@cache
def code_by_spec_rule(root: Path = ROOT) -> Cited:
    """Map each rule to the functions that implement it, the reference's first."""
    pages = (page for folder in ("reference", *SCOPED) for page in python_files(root, folder))
    return filter_citations(is_implementer, gather_citations(root, pages))


def invariants_by_spec_rule(root: Path = ROOT) -> Cited:
    """Map each rule to the invariants that check it, those of the target protocol included."""
    of_target = sorted(root.glob("extensions/target/model/invariants/*_invariants.py"))
    return gather_citations(root, (*python_files(root, "spec/laws"), *of_target))


def citing_tests_by_spec_rule(root: Path = ROOT) -> Cited:
    """Map each rule to the tests that cite it."""
    pages = files_of_tests(root)
    return filter_citations(
        lambda place: place.function.startswith("test_"), gather_citations(root, pages)
    )


def is_implementer(place: SourcePlace) -> bool:
    """Return whether a function counts as implementing the rules that it cites.

    Code that only checks, or that differs from the protocol on purpose, does not count.
    """
    folder, _, page = place.file.rpartition("/")
    is_right = "defects" not in folder.split("/") and not place.said.startswith(OVERLAY)
    return is_right and page not in APART


def filter_citations(wanted: Callable[[SourcePlace], bool], cited: Cited) -> Cited:
    """Filter the citations by a predicate, and drop the rule ids that have none left."""
    kept = {each: tuple(filter(wanted, places)) for each, places in cited.items()}
    return {each: places for each, places in kept.items() if places}


def python_files(root: Path, folder: str) -> tuple[Path, ...]:
    """Return the Python files under a folder, sorted by path."""
    return tuple(sorted(it for it in checkouts.source_files(root, folder) if it.suffix == ".py"))


def files_of_tests(root: Path) -> list[Path]:
    """Return the Python files of all tests, the core's first."""
    folders = checkouts.folders_named("tests", root)
    return [file for folder in folders for file in sorted(folder.rglob("*.py"))]


def relative_path(page: Path, root: Path) -> str:
    """Return the path of a module relative to `root`, for display."""
    return page.relative_to(root).as_posix()


def gather_citations(root: Path, pages: Iterable[Path]) -> Cited:
    """Map each rule id to the source locations in the given modules that cite it."""
    found: defaultdict[str, list[SourcePlace]] = defaultdict(list)
    for page in pages:
        for place, ids in citations_in_file(page, relative_path(page, root)):
            for each in ids:
                found[each].append(place)
    return {each: tuple(places) for each, places in found.items()}


@cache
def citations_in_file(page: Path, file: str) -> tuple[tuple[SourcePlace, tuple[str, ...]], ...]:
    """Return the file's module, classes and functions that cite rules, each with the ids."""
    return tuple(
        (place, ids)
        for place, ids in _definitions_with_ids(page.read_text("utf-8-sig"), file)
        if ids
    )


def _definitions_with_ids(source: str, file: str) -> Iterator[tuple[SourcePlace, tuple[str, ...]]]:
    """Yield a module and its definitions with the rule ids they cite, if the file has any id."""
    if not ID.search(source):
        return
    lines, tree = source.splitlines(), ast.parse(source)
    doc = ast.get_docstring(tree) or ""
    yield SourcePlace(file, 1, Path(file).stem, first_paragraph(doc)), _unique_rule_ids(doc)
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef | ast.ClassDef):
            doc = ast.get_docstring(node) or ""
            body = "\n".join(lines[node.lineno - 1 : node.end_lineno])
            kept = "" if isinstance(node, ast.ClassDef) else " ".join(KEEPS.findall(body))
            place = SourcePlace(file, node.lineno, node.name, first_paragraph(doc))
            yield place, _unique_rule_ids(f"{doc} {kept}")


def _unique_rule_ids(text: str) -> tuple[str, ...]:
    return tuple(dict.fromkeys(ID.findall(text)))


def tagged_rule_ids(doc: str) -> tuple[str, ...]:
    """Return the rule ids with which a docstring begins, as in `[ROL-3, ROL-6]`."""
    found = CITED.match(doc)
    return tuple(found[1].split(", ")) if found else ()


def first_paragraph(doc: str) -> str:
    """Return a docstring's first paragraph on one line, without its first rule tag."""
    said = " ".join(doc.split("\n\n", maxsplit=1)[0].split())
    return CITED.sub("", said, count=1).strip()


def cited_anywhere(root: Path = ROOT) -> Mapping[str, str]:
    """Map every rule id that is cited in the project to one file that cites it."""
    found: dict[str, str] = {}
    for folder in FOLDERS:
        for page in sorted((root / folder).rglob("*")):
            if page.suffix in {".py", ".json", ".md", ".toml", ".html"}:
                for each in ID.findall(page.read_text("utf-8-sig")):
                    found.setdefault(each, relative_path(page, root))
    return found


def place_of(function: Callable[..., object]) -> SourcePlace | None:
    """Return the source location of a function, or None if it has no source file."""
    plain = unwrap(function.func if isinstance(function, partial) else function)
    file = getsourcefile(plain) if callable(plain) and hasattr(plain, "__code__") else None
    if file is None:
        return None
    module = plain.__module__.removeprefix("malachi_model.").split(".")
    shown = "/".join([*module[:-1], Path(file).name])
    lines, first = getsourcelines(plain)
    begins = next((at for at, line in enumerate(lines) if line.lstrip().startswith("def ")), 0)
    return SourcePlace(shown, first + begins, plain.__name__, first_paragraph(plain.__doc__ or ""))
