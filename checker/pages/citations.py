"""Where clauses are cited: in the code that keeps them, in invariants, and in tests."""

import ast
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from malachi_model.checker.exits import CommandError

ROOT = Path(__file__).resolve().parents[2]
"""Where `spec`, `reference` and `checker` lie: a checkout, or the installed package."""
ID = re.compile(r"\b(?:RNG|PLC|PRD|ROL|RFR|HEA|RDG)-\d+\b")
KEEPS = re.compile(r"# Keeps ([^:\n]*)")
CITED = re.compile(r"\[([A-Z]{3}-\d+(?:, [A-Z]{3}-\d+)*)\]")
FOLDERS = ("spec", "reference", "checker", "tests")
APART = frozenset(
    (
        # What is wrong on purpose, or is no part of the protocol.
        "assumptions.py",
        # What judges, and what chooses the worlds that are judged.
        *("goals.py", "judging.py", "moving.py", "progress.py", "scopes.py"),
    )
)
"""Modules of worlds that keep no clause, whatever they cite."""
OVERLAY = "An overlay: "
"""How the docstring of a function begins that changes the protocol to close a finding."""


@dataclass(frozen=True, slots=True)
class Place:
    """A function, a class or a module, and where it stands."""

    file: str
    line: int
    function: str
    said: str
    """The first paragraph of its docstring."""

    def text(self) -> str:
        """In words."""
        return f"{self.file}:{self.line}: {self.function}"


Cited = Mapping[str, tuple[Place, ...]]
"""For each id the places that cite it, in the order of their modules."""


class NoCheckoutError(CommandError):
    """The tests are not here: this is an installed package, and no checkout."""


def is_checkout(root: Path = ROOT) -> bool:
    """Whether the tests lie beside the packages."""
    return (root / "tests" / "test_house.py").is_file()


def needs_checkout(what: str, root: Path = ROOT) -> None:
    """Raise where there is no checkout, and say what needs one."""
    if not is_checkout(root):
        raise NoCheckoutError(f"{what} needs a checkout: there are no tests in {root}")


@cache
def keeping(clause: str) -> tuple[Place, ...]:
    """The functions of the reference that keep a clause; where it has none, those of the worlds."""
    cited = gathered(ROOT, _mentioning(clause, "reference", "checker/world")).get(clause, ())
    places = [place for place in cited if place.line > 1 and is_keeper(place)]
    own = tuple(place for place in places if place.file.startswith("reference/"))
    return own or tuple(places)


def laws_written() -> tuple[str, ...]:
    """The names of all invariants of `spec.laws`."""
    return tuple(_laws())


@cache
def place_of_law(name: str) -> Place | None:
    """Where an invariant stands."""
    cited = gathered(ROOT, _mentioning(f"def {name}(", "spec/laws")).values()
    return next((place for places in cited for place in places if place.function == name), None)


def _mentioning(words: str, *folders: str) -> list[Path]:
    """The modules whose text has some words: the others need not be parsed."""
    return [page for folder in folders for page, text in _texts(folder) if words in text]


@cache
def _texts(folder: str) -> list[tuple[Path, str]]:
    return [(page, page.read_text("utf-8")) for page in pages_of(ROOT, folder)]


@cache
def _laws() -> Mapping[str, Place]:
    places = {place for found in by_laws().values() for place in found if place.line > 1}
    return {each.function: each for each in sorted(places, key=lambda one: (one.file, one.line))}


@cache
def by_code(root: Path = ROOT) -> Cited:
    """The functions that keep each clause: the reference's first, then those of the worlds."""
    pages = (*pages_of(root, "reference"), *pages_of(root, "checker/world"))
    return only(is_keeper, gathered(root, pages))


def by_laws(root: Path = ROOT) -> Cited:
    """The invariants that judge each clause."""
    return gathered(root, pages_of(root, "spec/laws"))


def by_tests(root: Path = ROOT) -> Cited:
    """The tests that show each clause."""
    pages = pages_of(root, "tests")
    return only(lambda place: place.function.startswith("test_"), gathered(root, pages))


def is_keeper(place: Place) -> bool:
    """Whether a function can keep a clause: it neither judges, nor is wrong on purpose."""
    folder, _, page = place.file.rpartition("/")
    is_right = not folder.endswith("/faults") and not place.said.startswith(OVERLAY)
    return is_right and page not in APART


def only(wanted: Callable[[Place], bool], cited: Cited) -> Cited:
    """Some of the places, and the ids that are left."""
    kept = {each: tuple(filter(wanted, places)) for each, places in cited.items()}
    return {each: places for each, places in kept.items() if places}


def pages_of(root: Path, folder: str) -> tuple[Path, ...]:
    """The modules of a folder, by name."""
    return tuple(sorted((root / folder).rglob("*.py")))


def shown(page: Path, root: Path) -> str:
    """The path of a module as people are shown it."""
    return page.relative_to(root).as_posix()


def gathered(root: Path, pages: Iterable[Path]) -> Cited:
    """The places of some modules, by the ids that they cite."""
    found: defaultdict[str, list[Place]] = defaultdict(list)
    for page in pages:
        for place, ids in citations(page, shown(page, root)):
            for each in ids:
                found[each].append(place)
    return {each: tuple(places) for each, places in found.items()}


@cache
def citations(page: Path, file: str) -> tuple[tuple[Place, tuple[str, ...]], ...]:
    """Each function, class and module that cites clauses, with their ids."""
    return tuple((place, ids) for place, ids in _citing(page.read_text("utf-8"), file) if ids)


def _citing(source: str, file: str) -> Iterator[tuple[Place, tuple[str, ...]]]:
    if not ID.search(source):
        return
    lines, tree = source.splitlines(), ast.parse(source)
    doc = ast.get_docstring(tree) or ""
    yield Place(file, 1, Path(file).stem, first_words(doc)), _ids(doc)
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef | ast.ClassDef):
            doc = ast.get_docstring(node) or ""
            body = "\n".join(lines[node.lineno - 1 : node.end_lineno])
            kept = "" if isinstance(node, ast.ClassDef) else " ".join(KEEPS.findall(body))
            yield Place(file, node.lineno, node.name, first_words(doc)), _ids(f"{doc} {kept}")


def _ids(text: str) -> tuple[str, ...]:
    return tuple(dict.fromkeys(ID.findall(text)))


def first_words(doc: str) -> str:
    """The first paragraph of a docstring, without the clauses that it cites."""
    said = " ".join(doc.split("\n\n", maxsplit=1)[0].split())
    return CITED.sub("", said, count=1).strip()


def cited_anywhere(root: Path = ROOT) -> Mapping[str, str]:
    """Every id that is cited in the project, with a file that does so."""
    found: dict[str, str] = {}
    for folder in FOLDERS:
        for page in sorted((root / folder).rglob("*")):
            if page.suffix in {".py", ".json", ".md", ".toml", ".html"}:
                for each in ID.findall(page.read_text("utf-8")):
                    found.setdefault(each, shown(page, root))
    return found
