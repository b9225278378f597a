"""What belongs to each clause: code, tests, invariants, and the fault or mutant that breaks it."""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from html import escape
from pathlib import Path
from typing import Any, Literal, get_args

from malachi_model.checker.exits import CommandError, Exit
from malachi_model.checker.inputs import read_toml
from malachi_model.checker.output import progress_line, say, write_json
from malachi_model.checker.pages.citations import (
    ID,
    ROOT,
    Place,
    by_code,
    by_laws,
    by_tests,
    citations,
    cited_anywhere,
    needs_checkout,
)
from malachi_model.checker.pages.explanations import changes_of, laws
from malachi_model.checker.pages.lookup import find, properties
from malachi_model.checker.protocol.calls import CALLS
from malachi_model.checker.wording import counted
from malachi_model.checker.workshop.mutants import Mutant, mutants_of
from malachi_model.checker.workshop.runs import Pool
from malachi_model.checker.world.defects import DEFECTS
from malachi_model.spec.clauses import Clause, clauses
from malachi_model.spec.commands import Command, OtherCommand
from malachi_model.spec.replies import Refusal

LIMIT_S = 10.0
"""No test takes longer than this, with or without a mutant."""
MOST = 60
"""So many mutants are tried for a clause."""
LIST = Path(__file__).with_name("breaking.toml")
"""The mutants that break clauses without a named defect."""
FUNCTIONS = tuple(
    sorted(
        {call.function.__name__.removesuffix("_") for call in CALLS.values()}
        - {"domain_violations_over"}
    )
)
"""Those of a frontend; one of them, domain_violations, has two forms, which makes 43."""


@dataclass(frozen=True, slots=True)
class Broken:
    """A mutant of the code of a clause, and the test of that clause that fails with it."""

    clause: str
    mutant: str
    change: str
    """The lines before and after: another change under the same name is another mutant."""
    test: str
    """`tests/test_rolling.py::test_...`."""


@dataclass(frozen=True, slots=True)
class Row:
    """A clause, and all that it is tied to."""

    clause: Clause
    code: tuple[Place, ...]
    tests: tuple[Place, ...]
    laws: tuple[Place, ...]
    defects: tuple[str, ...]
    """The named defects that break it."""
    mutant: Broken | None
    """The mutant that breaks it, where no named defect does."""

    @property
    def broken_by(self) -> tuple[str, ...]:
        """What breaks it, by name."""
        return self.defects + (() if self.mutant is None else (self.mutant.mutant,))

    def holes(self) -> Iterator[str]:
        """What is missing, a line for each."""
        if not self.code:
            yield f"{self.clause.id}: no code cites it"
        if not self.tests:
            yield f"{self.clause.id}: no test cites it"
        if not self.broken_by:
            yield f"{self.clause.id}: no defect and no listed mutant breaks it"


def rows(root: Path = ROOT) -> tuple[Row, ...]:
    """A row for each clause, in reading order. Raises `NoCheckoutError` where tests are missing."""
    needs_checkout("spec --trace", root)
    code, tests, laws = by_code(root), by_tests(root), by_laws(root)
    defects, mutants = by_defects(), {each.clause: each for each in listed()}
    return tuple(
        Row(
            clause,
            code.get(clause.id, ()),
            tests.get(clause.id, ()),
            laws.get(clause.id, ()),
            defects.get(clause.id, ()),
            mutants.get(clause.id),
        )
        for clause in clauses()
    )


def holes(table: tuple[Row, ...], root: Path = ROOT) -> tuple[str, ...]:
    """Everything that is not tied, a line for each."""
    return (
        *(hole for row in table for hole in row.holes()),
        *unwritten(cited_anywhere(root), {row.clause.id for row in table}),
        *uncovered(tuple(row.clause for row in table)),
        *problems(root),
    )


def unwritten(cited: Mapping[str, str], written: set[str]) -> Iterator[str]:
    """The ids that are cited and stand in no chapter."""
    for each in sorted(cited.keys() - written):
        yield f"{each}: cited in {cited[each]}, and written in no chapter"


def uncovered(told: tuple[Clause, ...]) -> Iterator[str]:
    """The properties, functions, commands and errors that no clause speaks of."""
    tags = [each.tag for each in get_args(Command) if each is not OtherCommand]
    for kind, names, spoken in (
        ("property", list(properties()), {each for c in told for each in c.properties}),
        ("function", list(FUNCTIONS), {each for c in told for each in c.functions}),
        ("command", tags, {each for c in told for each in c.commands}),
        ("reply", sorted(set(refusals())), {each for c in told for each in c.replies}),
    ):
        for name in names:
            if name not in spoken:
                yield f"{name}: no clause speaks of this {kind}"


def refusals(kind: type[Refusal] = Refusal) -> Iterator[str]:
    """The words of all the errors."""
    for each in kind.__subclasses__():
        yield each.name
        yield from refusals(each)


def listed() -> tuple[Broken, ...]:
    """The mutants of the list."""
    return tuple(Broken(**entry) for entry in read_toml(LIST).get("broken", []))


def written(found: Iterable[Broken]) -> str:
    """The list as the text of its file."""
    lines = [
        "# For each clause without a named defect: a mutant of the code that cites it, and the",
        "# test that cites it and fails with that mutant. `malachi-model spec --break` writes it.",
    ]
    for each in found:
        lines += ["", "[[broken]]", f'clause = "{each.clause}"', f'mutant = "{each.mutant}"']
        lines += [f"change = {quoted(each.change)}", f"test = {quoted(each.test)}"]
    return "\n".join(lines) + "\n"


def quoted(text: str) -> str:
    """A text as TOML has it."""
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


@cache
def by_defects() -> Mapping[str, tuple[str, ...]]:
    """The defects that break each clause: their law judges it, or their change says so."""
    found: defaultdict[str, list[str]] = defaultdict(list)
    for defect in DEFECTS:
        cited = [laws()[defect.caught_by].clause]
        cited += [each for place in changes_of(defect) for each in ids_at(place)]
        for each in dict.fromkeys(cited):
            found[each].append(defect.name)
    return {each: tuple(names) for each, names in found.items()}


def ids_at(changed: Place) -> list[str]:
    """The ids that a function of a change cites, at the end of its words or at their begin."""
    found = ID.findall(changed.said)
    page = ROOT / changed.file
    known = citations(page, changed.file) if page.is_file() else ()
    for place, ids in known:
        if (place.function, place.line) == (changed.function, changed.line):
            found += ids
    return found


def problems(root: Path = ROOT) -> Iterator[str]:
    """What is listed and is so no longer, without running anything."""
    mutants = {each.name: each for each in mutants_of(root / "reference")}
    code, tests = by_code(root), by_tests(root)
    for each in listed():
        mutant = mutants.get(each.mutant)
        if mutant is None or mutant.change != each.change:
            yield f"{each.clause}: {each.mutant} is no mutant, or another by now"
        elif not is_of(mutant, code.get(each.clause, ())):
            yield f"{each.clause}: no code that cites it is changed by {each.mutant}"
        if function_of(each.test) not in {named(p) for p in tests.get(each.clause, ())}:
            yield f"{each.clause}: {each.test} does not cite it"


def function_of(test: str) -> str:
    """A test without its parameters."""
    return re.sub(r"\[.*", "", test, flags=re.DOTALL)


def named(test: Place) -> str:
    """A test as pytest calls it."""
    return f"{test.file}::{test.function}"


def is_of(mutant: Mutant, places: Iterable[Place]) -> bool:
    """Whether a mutant changes one of these functions, or a method of one of these classes."""
    words = mutant.name.split(":")[1].split(".")
    page = f"reference/{mutant.page.name}.py"
    return any(
        place.file == page and (place.function in words or place.line == 1) for place in places
    )


def request(mutant: Mutant, tests: Iterable[str], name: str) -> dict[str, Any]:
    """What a server is asked."""
    return {
        "name": name,
        "module": mutant.page.name,
        "source": mutant.source,
        "tests": [(test, LIMIT_S) for test in tests],
        "scopes": [],
    }


def noticed(chosen: Iterable[Broken], workers: int = 2) -> Iterator[tuple[Broken, bool]]:
    """Put the mutant of each in again, and answer whether its test fails."""
    kept = {each.clause: each for each in chosen}
    mutants = {each.name: each for each in mutants_of(ROOT / "reference")}
    pages = sorted({each.test.partition("::")[0] for each in kept.values()})
    with Pool(ROOT, pages, workers) as pool:
        requests = (
            request(mutants[each.mutant], [each.test], each.clause)
            for each in kept.values()
            if each.mutant in mutants and each.test in pool.tests
        )
        seen = {asked["name"]: answer["verdict"] for asked, answer in pool.ask(requests)}
    for each in kept.values():
        yield each, seen.get(each.clause) == "killed"


def look_for(wanted: Iterable[str]) -> Iterator[tuple[str, Broken | None]]:
    """For each clause a mutant of its code that a test of it notices, if there is one."""
    mutants, code, tests = mutants_of(ROOT / "reference"), by_code(), by_tests()
    pages = sorted({place.file for each in wanted for place in tests.get(each, ())})
    if not pages:
        return
    with Pool(ROOT, pages, 1) as pool:
        for clause in wanted:
            places = code.get(clause, ())
            # Those of the first function first: it is the one that the clause is told of.
            suited = [each for place in places for each in mutants if is_of(each, [place])]
            names = {named(place) for place in tests.get(clause, ())}
            chosen = [test for test in pool.tests if function_of(test) in names][:40]
            yield clause, _first(pool, clause, spread(suited), chosen) if chosen else None


def spread(mutants: list[Mutant]) -> list[Mutant]:
    """At most so many, from the whole of the code."""
    step = max(1, len(mutants) // MOST)
    return mutants[::step][:MOST]


def _first(pool: Pool, clause: str, mutants: list[Mutant], tests: list[str]) -> Broken | None:
    for mutant in mutants:
        # One at a time: an answer that nobody waits for would be taken for the next one's.
        ((_, answer),) = pool.ask([request(mutant, tests, mutant.name)])
        if answer["verdict"] == "killed":
            return Broken(clause, mutant.name, mutant.change, answer["by"])
    return None


STYLE = ":root{color-scheme:light dark}td,th{text-align:left;vertical-align:top}"
HEAD = ("clause", "code", "tests", "laws", "broken by")


def cells(row: Row) -> tuple[str, *tuple[tuple[str, ...], ...]]:
    """What stands in the columns of a row."""
    return (
        f"{row.clause.id} {row.clause.title}",
        tuple(place.text() for place in row.code),
        tuple(f"{place.file}:{place.line}: {place.function}" for place in row.tests),
        tuple(place.function for place in row.laws),
        row.broken_by,
    )


def as_text(table: Sequence[Row], holes: Sequence[str]) -> str:
    """Lines for a terminal: a clause, and below it what it is tied to."""
    lines: list[str] = []
    for row in table:
        title, *columns = cells(row)
        lines.append(title)
        for name, found in zip(HEAD[1:], columns, strict=True):
            lines += [f"  {name:<10}{each}" for each in found] or [f"  {name:<10}-"]
    return "\n".join([*lines, "", *holes, summary(table, holes)])


def summary(table: Sequence[Row], holes: Sequence[str]) -> str:
    """How much there is."""
    defects = sum(bool(row.defects) for row in table)
    word = "hole" if len(holes) == 1 else "holes"
    return (
        f"{counted(len(table), 'clause')}, {defects} broken by named defects, "
        f"{sum(row.mutant is not None for row in table)} by mutants; {len(holes)} {word}"
    )


def as_markdown(table: Sequence[Row], holes: Sequence[str]) -> str:
    """A table."""
    lines = [f"| {' | '.join(HEAD)} |", f"|{' --- |' * len(HEAD)}"]
    for row in table:
        title, *columns = cells(row)
        shown = ["<br>".join(f"`{each}`" for each in found) or "-" for found in columns]
        lines.append(f"| {' | '.join([title, *shown])} |")
    return "\n".join([*lines, "", *(f"- {hole}" for hole in holes), summary(table, holes)])


def as_html(table: Sequence[Row], holes: Sequence[str]) -> str:
    """A page of its own, with nothing but the table."""
    head = "".join(f'<th scope="col">{name}</th>' for name in HEAD)
    body = []
    for row in table:
        title, *columns = cells(row)
        shown = ["<br>".join(map(escape, found)) or "-" for found in columns]
        data = "".join(f"<td>{each}</td>" for each in shown)
        body.append(f'<tr id="{row.clause.id}"><th scope="row">{escape(title)}</th>{data}</tr>')
    listed = "".join(f"<li>{escape(hole)}</li>" for hole in holes)
    return "\n".join(
        [
            '<!doctype html>\n<html lang="en"><meta charset="utf-8"><title>Traceability</title>',
            f"<style>{STYLE}</style>",
            f"<p>{escape(summary(table, holes))}</p><ul>{listed}</ul>",
            f"<table><thead><tr>{head}</tr></thead><tbody>",
            *body,
            "</tbody></table></html>",
        ]
    )


def as_json(table: Sequence[Row], holes: Sequence[str]) -> dict[str, object]:
    """One object for programs."""
    return {
        "clauses": [
            {
                "id": row.clause.id,
                "title": row.clause.title,
                "code": [place_json(place) for place in row.code],
                "tests": [place_json(place) for place in row.tests],
                "laws": [place_json(place) for place in row.laws],
                "defects": list(row.defects),
                "mutant": None
                if row.mutant is None
                else {
                    "name": row.mutant.mutant,
                    "change": row.mutant.change,
                    "test": row.mutant.test,
                },
            }
            for row in table
        ],
        "holes": list(holes),
    }


def place_json(place: Place) -> dict[str, object]:
    """A function, and where it stands."""
    return {"file": place.file, "line": place.line, "function": place.function}


Form = Literal["text", "json", "markdown", "html"]


def trace_clauses(wanted: Sequence[str], form: Form) -> Exit:
    """Show the table of the clauses that the names lead to, or of all. A hole fails the run."""
    table = table_of(wanted)
    missing = holes(table) if not wanted else tuple(h for row in table for h in row.holes())
    match form:
        case "text":
            say(as_text(table, missing))
        case "json":
            write_json("trace", as_json(table, missing))
        case "markdown":
            say(as_markdown(table, missing))
        case "html":
            say(as_html(table, missing))
    return Exit.BROKEN if missing else Exit.OK


def table_of(wanted: Sequence[str]) -> tuple[Row, ...]:
    """The rows of the clauses that the names lead to, or all of them."""
    table = rows()
    for name in wanted:
        if not find(name).clauses:
            said = f"{name} leads to no clause: name a chapter, a clause or a function"
            raise CommandError(said, Exit.NOTHING)
    ids = {each.id for name in wanted for each in find(name).clauses}
    return tuple(row for row in table if not wanted or row.clause.id in ids)


def break_clauses(wanted: Sequence[str]) -> Exit:
    """Find a mutant for each clause that nothing breaks, and write the list anew."""
    needs_checkout("spec --break")
    table = table_of(wanted)
    stale = {problem.partition(":")[0] for problem in problems()}
    broken = {r.clause.id for r in table if r.defects or (r.mutant and r.clause.id not in stale)}
    lacking = [row.clause.id for row in table if row.clause.id not in broken]
    kept = {each.clause: each for each in listed() if each.clause not in stale}
    missed: list[str] = []
    with progress_line() as show:
        for clause, found in look_for(lacking):
            if show is not None:
                show(clause)
            if found is None:
                missed.append(clause)
            else:
                kept[clause] = found
    LIST.write_text(written(kept[each] for each in sorted(kept)), "utf-8")
    say(f"{counted(len(kept), 'mutant')} listed; none found for {', '.join(missed) or 'no clause'}")
    return Exit.BROKEN if missed else Exit.OK
