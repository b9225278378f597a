"""Generates all mutants of the reference, by applying each mutation operator wherever it fits.

A mutant's name consists of its module, function, operator and index among that operator's mutants
in that function: `rolling:record_seal:off_by_one:1`, or `target.store:fence:guard_dropped:1`. The
name is stable as long as the function is unchanged.
"""

import ast
import hashlib
import re
import shutil
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from textwrap import dedent

from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.checker.versions.definitions import definitions
from malachi_model.extensions.tools.mutants.operators import (
    CONSTANTS,
    OPERATORS,
    Edit,
    Function,
    Module,
    executed_nodes,
    modules_in,
)


@dataclass(frozen=True, slots=True)
class Mutant:
    """A mutant: one small, deliberately wrong edit of one module of the reference."""

    name: str
    page: Module
    function: Function | None
    """The mutated function; None for a constant or a default value."""
    edit: Edit

    @property
    def source(self) -> str:
        """The source of the module with the mutation applied."""
        return self.edit.apply_to(self.page.source)

    @property
    def line(self) -> int:
        """The number of the line at which the mutation begins."""
        return self.page.line_of(self.edit.start)

    @property
    def change(self) -> str:
        """The mutated source lines as one string: `before => after`."""
        source, edit = self.page.source, self.edit
        first = source.rfind("\n", 0, edit.start) + 1
        last = source.find("\n", edit.end)
        before = source[first:last]
        after = source[first : edit.start] + edit.text + source[edit.end : last]
        return f"{' '.join(before.split())} => {' '.join(after.split())}"


_made: dict[tuple[str, Path, str, str], tuple[Mutant, ...]] = {}
"""A cache of mutants by their module's name, path and source, and by the function's name.

The module's name is part of each mutant's, and depends on the folder from which it was found.
"""


def mutants_of(folder: Path) -> tuple[Mutant, ...]:
    """Return every distinct mutant of every module in a folder."""
    pages = modules_in(folder)
    return tuple(it for page in pages for part in _parts_of(page) for it in _mutants_in(page, part))


def mutants_named(names: Iterable[str], folder: Path) -> dict[str, Mutant]:
    """Return those of some mutants that exist, by name. Making all others would take seconds."""
    pages = {page.name: page for page in modules_in(folder)}
    found: dict[str, Mutant] = {}
    for name in names:
        module, _, rest = name.partition(":")
        if module in pages:
            made = _mutants_in(pages[module], rest.partition(":")[0])
            found |= {mutant.name: mutant for mutant in made if mutant.name == name}
    return found


def sample_mutants(mutants: Iterable[Mutant], count: int | None, seed: int) -> tuple[Mutant, ...]:
    """Choose `count` mutants at random, or all for None, so that edits barely change the choice."""
    ranked = sorted(mutants, key=lambda it: hashlib.sha256(f"{seed} {it.name}".encode()).digest())
    chosen = ranked[:count]
    return tuple(sorted(chosen, key=lambda mutant: (mutant.page.name, mutant.line, mutant.name)))


def _parts_of(page: Module) -> list[str]:
    """Return the names of a module's functions, after one for its constants and defaults."""
    return [*dict.fromkeys(["constants", *(name for name, _ in page.functions)])]


def _mutants_in(page: Module, part: str) -> tuple[Mutant, ...]:
    key = page.name, page.path, page.source, part
    if key not in _made:
        _made[key] = tuple(_make_mutants(page, part))
    return _made[key]


def _make_mutants(page: Module, part: str) -> Iterator[Mutant]:
    if part == "constants":
        constants = [node for each in _constants_and_defaults(page) for node in ast.walk(each)]
        yield from _mutants_of_part(page, part, None, constants)
    for name, function in page.functions:
        if name == part:
            yield from _mutants_of_part(page, name, function, list(executed_nodes(function)))


def _mutants_of_part(
    page: Module, part: str, function: Function | None, nodes: Sequence[ast.AST]
) -> Iterator[Mutant]:
    """Yield the named mutants of some nodes, without those that duplicate another."""
    # The empty edit stands for the original, so a mutant that changes nothing is dropped.
    seen = {_dedup_key(page, function, Edit(0, 0, ""))}
    for operator in OPERATORS if function else CONSTANTS:
        edits = [edit for node in nodes for edit in operator(page, node)]
        number = 0
        for edit in sorted(edits, key=lambda each: each.start):
            if (meaning := _dedup_key(page, function, edit)) not in seen:
                seen.add(meaning)
                number += 1
                name = f"{page.name}:{part}:{operator.__name__}:{number}"
                yield Mutant(name, page, function, edit)


def _dedup_key(page: Module, function: Function | None, edit: Edit) -> str:
    """Return a key for a mutated function that ignores layout, to detect duplicate mutants."""
    if function is None:
        return f"{edit}"
    return ast.dump(ast.parse(dedent(changed_function(page, function, edit))))


def changed_function(page: Module, function: Function, edit: Edit) -> str:
    """Return the source of one function with an edit applied, including its indentation."""
    start, end = page.start(function), page.end(function)
    # The edit's positions count from the start of the module. Shift them to the function's line.
    margin = start - function.col_offset
    inner = Edit(edit.start - margin, edit.end - margin, edit.text)
    return inner.apply_to(page.source[margin:end]) if edit.end else page.source[margin:end]


def _constants_and_defaults(page: Module) -> Iterator[ast.expr]:
    for _, each in definitions(page.tree.body):
        if isinstance(each.node, ast.Assign | ast.AnnAssign) and each.node.value is not None:
            yield each.node.value
    for _, function in page.functions:
        given = [*function.args.defaults, *function.args.kw_defaults]
        yield from (each for each in given if each is not None)


@dataclass(frozen=True, slots=True)
class Survivor:
    """A mutant that no test or search catches, as `survivors.toml` lists it."""

    name: str
    change: str
    """The mutated source, as `before => after`.

    It is stored to detect that an edit of the code has given the mutant's name to another change.
    """
    reason: str


def survivors() -> tuple[Survivor, ...]:
    """Read `survivors.toml`, and return the mutants that no test or search is known to catch."""
    shipped = shipped_toml("malachi_model.extensions.tools.mutants", "survivors.toml")
    return tuple(Survivor(**entry) for entry in shipped.get("survivor", []))


def outdated_survivors(listed: Iterable[Survivor], mutants: Iterable[Mutant]) -> list[str]:
    """Return the names of the listed survivors whose mutant is gone, or is now another change."""
    changes = {mutant.name: mutant.change for mutant in mutants}
    return [each.name for each in listed if changes.get(each.name) != each.change]


COMPLAINT = re.compile(r"(.+?):(\d+): error: ")


def well_typed_names(mutants: Sequence[Mutant], root: Path) -> frozenset[str]:
    """Return the names of the mutants that pass mypy.

    Raises CommandError if mypy is missing, or reports an error in the reference itself.
    """
    if find_spec("mypy") is None:
        raise CommandError("mypy is not installed: it is needed to discard ill-typed mutants")
    by_page: Mapping[Module, list[Mutant]] = defaultdict(list)
    for mutant in mutants:
        by_page[mutant.page].append(mutant)
    with TemporaryDirectory(prefix="malachi-model-types-") as folder:
        copied = Path(folder) / "malachi_model"
        for floor in ("spec", "reference"):
            shutil.copytree(
                root / floor, copied / floor, ignore=shutil.ignore_patterns("__pycache__")
            )
        owners: dict[str, dict[int, str]] = {}
        for page, some in by_page.items():
            owners[page.file] = _write_with_mutants(copied / page.file, page, some)
        wrong = _ill_typed_names(copied, root / "pyproject.toml", owners)
    return frozenset(mutant.name for mutant in mutants) - wrong


def _write_with_mutants(copy: Path, page: Module, mutants: Iterable[Mutant]) -> dict[int, str]:
    """Write a copy of a module with every mutant's changed definition appended, for mypy.

    Return the name of the mutant that each appended line belongs to, by line number.
    """
    lines = page.source.splitlines()
    owners: dict[int, str] = {}
    for number, mutant in enumerate(mutants):
        changed = renamed_definition(mutant, number).splitlines()
        owners |= {len(lines) + place: mutant.name for place in range(1, len(changed) + 1)}
        lines += changed
    copy.write_text("\n".join(lines) + "\n", "utf-8")
    return owners


def renamed_definition(mutant: Mutant, number: int) -> str:
    """Return the top-level definition that a mutant changes, mutated and with a unique name."""
    page = mutant.page
    for node in page.tree.body:
        if page.end(node) >= mutant.edit.end:
            break
    first = min([node, *getattr(node, "decorator_list", [])], key=lambda each: each.lineno)
    start = page.source.rfind("\n", 0, page.start(first)) + 1
    # The edit moves the end of the definition by this many characters.
    length = len(mutant.source) - len(page.source)
    text = mutant.source[start : page.end(node) + length]
    if isinstance(node, ast.FunctionDef | ast.ClassDef):
        return re.sub(
            rf"^(def|class) {node.name}\b", rf"\1 {node.name}__{number}", text, flags=re.MULTILINE
        )
    return re.sub(r"^(\w+)", rf"\1__{number}", text)


def _ill_typed_names(
    copied: Path, config: Path, owners: Mapping[str, Mapping[int, str]]
) -> set[str]:
    """Return the mutants in which mypy finds errors; raise CommandError on any other error."""
    command = [sys.executable, "-m", "mypy", "--config-file", str(config), "--no-error-summary"]
    command += ["--no-color-output", "--show-absolute-path", "--cache-dir", str(copied / "cache")]
    command += ["--no-pretty", "malachi_model"]
    run = subprocess.run(  # noqa: S603 - this interpreter, and files of this project
        command, cwd=copied.parent, capture_output=True, text=True, check=False
    )
    wrong: set[str] = set()
    for line in run.stdout.splitlines():
        found = COMPLAINT.match(line)
        if found is None:
            continue
        path = str(Path(found[1]).relative_to(copied.resolve()))
        owner = owners.get(path, {}).get(int(found[2]))
        if owner is None:
            raise CommandError(f"mypy reports an error in code that is not mutated: {line}")
        wrong.add(owner)
    if run.returncode not in {0, 1}:
        raise CommandError(f"mypy does not run: {(run.stderr or run.stdout).strip()}")
    return wrong
