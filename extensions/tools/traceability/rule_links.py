"""Links each rule to its code, tests and invariants, and the defect or mutant that breaks it.

`spec --trace` prints these links. `spec --break` finds a mutant for each rule without a defect.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from html import escape
from pathlib import Path
from typing import Literal, get_args

from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.model.malachi.defects.defects import DEFECTS
from malachi_model.checker.report.common.endings import exit_code_for_gaps
from malachi_model.checker.report.lookup.citations import (
    ID,
    ROOT,
    SourcePlace,
    cited_anywhere,
    citing_tests_by_spec_rule,
    code_by_spec_rule,
    invariants_by_spec_rule,
    require_checkout,
)
from malachi_model.checker.report.lookup.spec_lookup import find, properties
from malachi_model.checker.report.malachi.bugs.explanations import searched_invariants
from malachi_model.checker.support.atomic_files import locked
from malachi_model.checker.support.checkouts import GENERATED
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.inputs import read_toml
from malachi_model.checker.support.output import say, write_file, write_json
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.toml_text import toml_value
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.target.report.target_defects import rules_of_defects
from malachi_model.extensions.tools.mutants.mutants import Mutant, mutants_named, mutants_of
from malachi_model.extensions.tools.mutants.mutation_run import Pool, mutant_request
from malachi_model.spec.clauses import Clause, clauses
from malachi_model.spec.commands import Command, OtherCommand
from malachi_model.spec.replies import Refusal

LIST = GENERATED / "breaking.toml"
"""The file that lists a breaking mutant for each rule that has no named defect."""
LIMIT_S = 10.0
"""The time limit for one test, in seconds, with or without a mutant."""
MOST = 60
"""The most mutants that are tried for one rule."""
FUNCTIONS = tuple(
    sorted(
        {call.function.__name__.removesuffix("_") for call in CALLS.values()}
        - {"domain_violations_over"}
    )
)
"""The names of a frontend's public functions.

They make 43 calls in all, because `domain_violations` can be called in two forms.
"""


@dataclass(frozen=True, slots=True)
class Breaker:
    """A mutant of a rule's code, and the test of that rule that fails with the mutant."""

    rule_id: str
    mutant: str
    change: str
    """The mutated source, as `before => after`.

    It is stored to detect that an edit of the code has given the mutant's name to another change.
    """
    test: str
    """The test's pytest id, such as `tests/reference/rolling/test_rolling.py::test_...`."""


@dataclass(frozen=True, slots=True)
class SpecRuleRow:
    """A rule with its code, tests and invariants, and the defects or mutant that break it."""

    spec_rule: Clause
    code: tuple[SourcePlace, ...]
    tests: tuple[SourcePlace, ...]
    invariants: tuple[SourcePlace, ...]
    defects: tuple[str, ...]
    """The named defects that break the rule."""
    mutant: Breaker | None
    """The mutant that breaks the rule, if no named defect does."""

    @property
    def broken_by(self) -> tuple[str, ...]:
        """The names of the defects and of the mutant that break the rule."""
        return self.defects + (() if self.mutant is None else (self.mutant.mutant,))

    def missing_links(self) -> Iterator[str]:
        """Yield a message for each link that the rule lacks: to code, to a test, or to a defect.

        A mutant may replace the defect. Either must break the rule, which shows that the rule
        is checked.
        """
        if not self.code:
            yield f"{self.spec_rule.id}: no code cites it"
        if not self.tests:
            yield f"{self.spec_rule.id}: no test cites it"
        if not self.broken_by:
            yield f"{self.spec_rule.id}: no defect and no listed mutant breaks it"


def spec_rule_rows(root: Path = ROOT) -> tuple[SpecRuleRow, ...]:
    """Return each rule with its code, tests, invariants and defects. Needs a git checkout."""
    require_checkout("spec --trace", root)
    return available_rows(root)


def available_rows(root: Path = ROOT) -> tuple[SpecRuleRow, ...]:
    """Return each rule with its code, invariants, defects and, in a source checkout, tests."""
    code, tests = code_by_spec_rule(root), citing_tests_by_spec_rule(root)
    invariants = invariants_by_spec_rule(root)
    defects, mutants = defects_by_spec_rule(), {each.rule_id: each for each in listed_mutants()}
    return tuple(
        SpecRuleRow(
            spec_rule,
            code.get(spec_rule.id, ()),
            tests.get(spec_rule.id, ()),
            invariants.get(spec_rule.id, ()),
            defects.get(spec_rule.id, ()),
            mutants.get(spec_rule.id),
        )
        for spec_rule in clauses()
    )


def table_gaps(table: tuple[SpecRuleRow, ...], root: Path = ROOT) -> tuple[str, ...]:
    """Return a line for each gap in the table that links rules to their code, tests and defects.

    Outdated entries of `breaking.toml` count as gaps too.
    """
    return (
        *(gap for row in table for gap in row.missing_links()),
        *undefined_spec_rules(cited_anywhere(root), {row.spec_rule.id for row in table}),
        *unmentioned_names(tuple(row.spec_rule for row in table)),
        *stale_entries(root),
    )


def undefined_spec_rules(cited: Mapping[str, str], written: set[str]) -> Iterator[str]:
    """Yield a message for each rule id that is cited somewhere, but defined in no chapter."""
    for each in sorted(cited.keys() - written):
        yield f"{each}: cited in {cited[each]}, and written in no chapter"


def unmentioned_names(told: tuple[Clause, ...]) -> Iterator[str]:
    """Yield a line for each property, function, command and error that no given rule mentions."""
    tags = [each.tag for each in get_args(Command) if each is not OtherCommand]
    for kind, names, spoken in (
        ("property", list(properties()), {each for c in told for each in c.properties}),
        ("function", list(FUNCTIONS), {each for c in told for each in c.functions}),
        ("command", tags, {each for c in told for each in c.commands}),
        ("reply", sorted(set(refusal_names())), {each for c in told for each in c.replies}),
    ):
        for name in names:
            if name not in spoken:
                yield f"{name}: no rule mentions this {kind}"


def refusal_names(kind: type[Refusal] = Refusal) -> Iterator[str]:
    """Yield the name of each subclass of `Refusal`, recursively."""
    for each in kind.__subclasses__():
        yield each.name
        yield from refusal_names(each)


def listed_mutants() -> tuple[Breaker, ...]:
    """Return the mutants that `breaking.toml` lists."""
    return tuple(Breaker(**entry) for entry in read_toml(LIST).get("broken", []))


@cache
def defects_by_spec_rule() -> Mapping[str, tuple[str, ...]]:
    """Return the names of the defects that break each rule, by rule id.

    A defect counts for a rule if the invariant that catches it, or the defect's own docstring,
    cites the rule. For a defect of the target protocol, only its own docstring counts.
    """
    found: defaultdict[str, list[str]] = defaultdict(list)
    for defect in DEFECTS:
        cited = [searched_invariants()[defect.caught_by].rule_id]
        for function in defect.changes.values():
            cited += ID.findall(function.__doc__ or "")
        for each in dict.fromkeys(cited):
            found[each].append(defect.name)
    for name, cited in rules_of_defects().items():
        for each in cited:
            found[each].append(name)
    return {each: tuple(names) for each, names in found.items()}


STYLE = ":root{color-scheme:light dark}td,th{text-align:left;vertical-align:top}"
HEAD = ("rule", "code", "tests", "invariants", "violated by")


def row_cells(row: SpecRuleRow) -> tuple[str, *tuple[tuple[str, ...], ...]]:
    """Return the content of each column of a row in the traceability table."""
    return (
        f"{row.spec_rule.id} {row.spec_rule.title}",
        tuple(place.text() for place in row.code),
        tuple(f"{place.file}:{place.line}: {place.function}" for place in row.tests),
        tuple(place.function for place in row.invariants),
        row.broken_by,
    )


def as_text(table: Sequence[SpecRuleRow], gaps: Sequence[str]) -> str:
    """Format the table for a terminal: each rule with its links, then the gaps."""
    lines: list[str] = []
    for row in table:
        title, *columns = row_cells(row)
        lines.append(title)
        for name, found in zip(HEAD[1:], columns, strict=True):
            lines += [f"  {name:<13}{each}" for each in found] or [f"  {name:<13}-"]
    return "\n".join([*lines, "", *gaps, summary_line(table, gaps)])


def summary_line(table: Sequence[SpecRuleRow], gaps: Sequence[str]) -> str:
    """Return the table's last line, which counts rules, those shown to break, and gaps."""
    defects = sum(bool(row.defects) for row in table)
    return (
        f"{counted(len(table), 'rule')}, {defects} violated by seeded defects,"
        f" {sum(row.mutant is not None for row in table)} by mutants; {counted(len(gaps), 'gap')}"
    )


def as_markdown(table: Sequence[SpecRuleRow], gaps: Sequence[str]) -> str:
    """Format the traceability table as Markdown, followed by its missing links."""
    lines = [f"| {' | '.join(HEAD)} |", f"|{' --- |' * len(HEAD)}"]
    for row in table:
        title, *columns = row_cells(row)
        shown = ["<br>".join(f"`{each}`" for each in found) or "-" for found in columns]
        lines.append(f"| {' | '.join([title, *shown])} |")
    return "\n".join([*lines, "", *(f"- {gap}" for gap in gaps), summary_line(table, gaps)])


def as_html(table: Sequence[SpecRuleRow], gaps: Sequence[str]) -> str:
    """Format the traceability table and its missing links as a standalone HTML page."""
    head = "".join(f'<th scope="col">{name}</th>' for name in HEAD)
    body = []
    for row in table:
        title, *columns = row_cells(row)
        shown = ["<br>".join(map(escape, found)) or "-" for found in columns]
        data = "".join(f"<td>{each}</td>" for each in shown)
        body.append(f'<tr id="{row.spec_rule.id}"><th scope="row">{escape(title)}</th>{data}</tr>')
    listed = "".join(f"<li>{escape(gap)}</li>" for gap in gaps)
    return "\n".join(
        [
            '<!doctype html>\n<html lang="en"><meta charset="utf-8"><title>Traceability</title>',
            f"<style>{STYLE}</style>",
            f"<p>{escape(summary_line(table, gaps))}</p><ul>{listed}</ul>",
            f"<table><thead><tr>{head}</tr></thead><tbody>",
            *body,
            "</tbody></table></html>",
        ]
    )


def as_json(table: Sequence[SpecRuleRow], gaps: Sequence[str]) -> dict[str, object]:
    """Return the traceability table and its missing links as a JSON object."""
    return {
        "clauses": [
            {
                "id": row.spec_rule.id,
                "title": row.spec_rule.title,
                "code": [place_json(place) for place in row.code],
                "tests": [place_json(place) for place in row.tests],
                "laws": [place_json(place) for place in row.invariants],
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
        "holes": list(gaps),
    }


def place_json(place: SourcePlace) -> dict[str, object]:
    """Return a function's file, line and name as a JSON object."""
    return {"file": place.file, "line": place.line, "function": place.function}


Form = Literal["text", "json", "markdown", "html"]


def trace_spec_rules(wanted: Sequence[str], form: Form) -> Exit:
    """Print the traceability table for the named rules, or all. A missing link fails the run."""
    table = rows_for(wanted)
    missing = (
        table_gaps(table) if not wanted else tuple(h for row in table for h in row.missing_links())
    )
    match form:
        case "text":
            say(as_text(table, missing))
        case "json":
            write_json("trace", as_json(table, missing))
        case "markdown":
            say(as_markdown(table, missing))
        case "html":
            say(as_html(table, missing))
    return exit_code_for_gaps(missing, len(table), "rule")


def rows_for(wanted: Sequence[str]) -> tuple[SpecRuleRow, ...]:
    """Return the traceability rows of the named chapters, rules or functions; by default all."""
    table = spec_rule_rows()
    for name in wanted:
        if not find(name).clauses:
            said = f"{name} leads to no rule: name a chapter, a rule or a function"
            raise CommandError(said, Exit.NOTHING)
    ids = {each.id for name in wanted for each in find(name).clauses}
    return tuple(row for row in table if not wanted or row.spec_rule.id in ids)


def format_mutants(found: Iterable[Breaker]) -> str:
    """Serialize the entries as the text of `breaking.toml`."""
    lines = [
        "# For each rule without a named defect: a mutant of the code that cites it, and the",
        "# test that cites it and fails with that mutant. `malachi-model spec --break` writes it.",
    ]
    for each in found:
        lines += ["", "[[broken]]", f'rule_id = "{each.rule_id}"', f'mutant = "{each.mutant}"']
        lines += [f"change = {toml_value(each.change)}", f"test = {toml_value(each.test)}"]
    return "\n".join(lines) + "\n"


def stale_entries(root: Path = ROOT) -> Iterator[str]:
    """Yield a message for each entry of `breaking.toml` whose mutant or test no longer fits."""
    mutants = mutants_named({each.mutant for each in listed_mutants()}, root / "reference")
    code, tests = code_by_spec_rule(root), citing_tests_by_spec_rule(root)
    for each in listed_mutants():
        mutant = mutants.get(each.mutant)
        if mutant is None or mutant.change != each.change:
            yield f"{each.rule_id}: {each.mutant} is no mutant, or another by now"
        elif not mutates_any(mutant, code.get(each.rule_id, ())):
            yield f"{each.rule_id}: no code that cites it is changed by {each.mutant}"
        if without_parameters(each.test) not in {pytest_id(p) for p in tests.get(each.rule_id, ())}:
            yield f"{each.rule_id}: {each.test} does not cite it"


def without_parameters(test: str) -> str:
    """Return a pytest id without its parameters."""
    return re.sub(r"\[.*", "", test, flags=re.DOTALL)


def pytest_id(test: SourcePlace) -> str:
    """Return the pytest id of a test function."""
    return f"{test.file}::{test.function}"


def mutates_any(mutant: Mutant, places: Iterable[SourcePlace]) -> bool:
    """Return whether a mutant changes one of these functions, classes or modules."""
    # The name is `module:function:...`, or `module:Class.method:...`. A place at line 1 stands for
    # its whole module.
    words = mutant.name.split(":")[1].split(".")
    page = mutant.page.file
    return any(
        place.file == page and (place.function in words or place.line == 1) for place in places
    )


def find_breaking_mutants(wanted: Iterable[str]) -> Iterator[tuple[str, Breaker | None]]:
    """For each rule, try sample mutants of its code until a test citing the rule fails.

    Yield (rule id, result), where the result is None if no such mutant is found.
    """
    mutants = mutants_of(ROOT / "reference")
    code, tests = code_by_spec_rule(), citing_tests_by_spec_rule()
    pages = sorted({place.file for each in wanted for place in tests.get(each, ())})
    if not pages:
        yield from ((rule_id, None) for rule_id in wanted)
        return
    with Pool(ROOT, pages, 1) as pool:
        for rule_id in wanted:
            places = code.get(rule_id, ())
            # Those of the first function first: it is the one that the rule is told of.
            suited = [each for place in places for each in mutants if mutates_any(each, [place])]
            names = {pytest_id(place) for place in tests.get(rule_id, ())}
            chosen = [test for test in pool.tests if without_parameters(test) in names][:40]
            killed = _first_killed(pool, rule_id, sample_evenly(suited), chosen) if chosen else None
            yield rule_id, killed


def sample_evenly(mutants: list[Mutant]) -> list[Mutant]:
    """Return at most `MOST` mutants, taken at equal intervals from the start of the list."""
    step = max(1, len(mutants) // MOST)
    return mutants[::step][:MOST]


def _first_killed(
    pool: Pool, rule_id: str, mutants: list[Mutant], tests: list[str]
) -> Breaker | None:
    """Try the mutants in turn; return a `breaking.toml` entry for the first killed one, or None."""
    for mutant in mutants:
        # One at a time: an answer that nobody waits for would be taken for the next one's.
        ((_, answer),) = pool.run_requests(
            [mutant_request(mutant, [(it, LIMIT_S) for it in tests])]
        )
        if answer["verdict"] == "killed":
            return Breaker(rule_id, mutant.name, mutant.change, answer["by"])
    return None


def rewrite_breaking_list(wanted: Sequence[str]) -> Exit:
    """Find a mutant for each wanted rule that nothing breaks, and rewrite `breaking.toml`.

    One of the rule's own tests must kill the mutant. Returns BROKEN if a search finds none.
    """
    require_checkout("spec --break")
    table = rows_for(wanted)
    stale = {problem.partition(":")[0] for problem in stale_entries()}
    broken = {
        r.spec_rule.id for r in table if r.defects or (r.mutant and r.spec_rule.id not in stale)
    }
    lacking = [row.spec_rule.id for row in table if row.spec_rule.id not in broken]
    new: dict[str, Breaker] = {}
    missed: list[str] = []
    with METER.running():
        for spec_rule, found in find_breaking_mutants(lacking):
            METER.show(spec_rule)
            if found is None:
                missed.append(spec_rule)
            else:
                new[spec_rule] = found
    with locked(LIST):
        kept = {each.rule_id: each for each in listed_mutants() if each.rule_id not in stale} | new
        write_file(LIST, format_mutants(kept[each] for each in sorted(kept)))
    say(f"{counted(len(kept), 'mutant')} listed; none found for {', '.join(missed) or 'no rule'}")
    return exit_code_for_gaps(missed, len(table), "rule")
