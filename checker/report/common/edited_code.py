"""Prints the edited lines that have run in a counterexample, as a diff of each function."""

import ast
from collections.abc import Collection, Iterator, Sequence
from contextlib import AbstractContextManager, suppress
from difflib import SequenceMatcher
from pathlib import Path
from typing import NamedTuple

from malachi_model.checker.support.checkouts import INSTALLED
from malachi_model.checker.versions.definitions import definitions, is_docstring
from malachi_model.checker.versions.edits import REPLACED, Edit
from malachi_model.checker.versions.tracing import tracing_lines

CONTEXT = 2
"""How many unchanged lines are shown around an edited one."""
MOST_LINES = 60
GAP = "..."

Places = set[tuple[str, int]]
"""Lines of source, each as its file and its number."""


class Ran(NamedTuple):
    """The lines that some steps have run, before the edit and after it."""

    old: Places
    new: Places


class SourceLine(NamedTuple):
    """A line of a definition."""

    number: int
    text: str
    has_run: bool
    is_skipped: bool
    """Whether it belongs to a simple statement that has not run. A header such as `else:` stays."""


def noting_lines(places: Places) -> AbstractContextManager[None]:
    """Add each line that the `with` block runs to `places`."""
    return tracing_lines(lambda frame, *_: places.add((frame.f_code.co_filename, frame.f_lineno)))


def edited_code_lines(edits: Sequence[Edit], ran: Ran | None = None) -> list[str]:
    """Return a diff of the edited functions that have run, and of the edited constants and fields.

    Without `ran`, all lines of the given edits count as having run.
    """
    lines: list[str] = []
    for edit in edits:
        with suppress(OSError, SyntaxError):  # the file may have been saved again meanwhile
            path = Path(edit.path) if edit.base == REPLACED else INSTALLED / edit.path
            old, new = edit.base.text_of(edit.path), path.read_text("utf-8-sig")
            was = _source_of(edit.name, old, ran and _numbers_in(path, ran.old))
            now = _source_of(edit.name, new, ran and _numbers_in(path, ran.new))
            if diff := list(_diff(was, now)):
                lines += [f"{edit.name} ({edit.path}:{edit.line})", *diff]
    if len(lines) > MOST_LINES:
        lines[MOST_LINES:] = [f"and {len(lines) - MOST_LINES} more lines"]
    return lines


def _numbers_in(path: Path, places: Places) -> set[int]:
    return {number for file, number in places if Path(file) == path}


def _source_of(name: str, text: str, ran: Collection[int] | None) -> list[SourceLine]:
    """Return the code of a function or an assignment, without its docstring and comments."""
    node = next((it.node for key, it in definitions(ast.parse(text).body) if key == name), None)
    if not isinstance(node, ast.FunctionDef | ast.Assign | ast.AnnAssign):
        return []
    numbers = set(_span(node))
    has_run = set(numbers) if ran is None or not isinstance(node, ast.FunctionDef) else {*ran}
    skipped: set[int] = set()
    for statement in ast.walk(node):
        if isinstance(statement, ast.stmt) and not hasattr(statement, "body"):
            if is_docstring(statement):
                numbers -= set(_span(statement))
            elif not isinstance(statement, ast.Match):
                # Python reports only some lines of a statement that has several.
                (skipped if has_run.isdisjoint(_span(statement)) else has_run).update(
                    _span(statement)
                )
    source = text.splitlines()
    lines = ((number, source[number - 1][node.col_offset :]) for number in sorted(numbers))
    return [
        SourceLine(number, line, number in has_run, number in skipped)
        for number, line in lines
        if line.strip() and not line.lstrip().startswith("#")
    ]


def _span(node: ast.stmt) -> range:
    return range(node.lineno, (node.end_lineno or node.lineno) + 1)


def _diff(old: Sequence[SourceLine], new: Sequence[SourceLine]) -> Iterator[str]:
    """Yield the groups of changed lines of which at least one has run, with their context."""
    # False turns off `autojunk`, which would not match lines that occur often.
    matcher = SequenceMatcher(None, [it.text for it in old], [it.text for it in new], False)
    is_first = True
    for group in matcher.get_grouped_opcodes(CONTEXT):
        marked: list[tuple[str, SourceLine]] = []
        for tag, old_start, old_end, new_start, new_end in group:
            if tag != "equal":
                marked += (("-", line) for line in old[old_start:old_end])
            marked += ((" " if tag == "equal" else "+", line) for line in new[new_start:new_end])
        if not any(line.has_run for sign, line in marked if sign != " "):
            continue
        yield from () if is_first else [f"  {GAP}"]
        is_first, last = False, ""
        for sign, line in marked:
            if line.is_skipped and sign != " ":
                # Consecutive edited lines that did not run become one `...`.
                indent = line.text.removesuffix(line.text.lstrip())
                yield from () if last == sign else [f"{sign} {indent}{GAP}"]
                last = sign
            else:
                yield f"{sign} {line.text}"
                last = ""
