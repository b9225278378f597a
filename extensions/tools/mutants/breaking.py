"""`spec --break`: finds a mutant for each rule that no seeded defect breaks."""

import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from malachi_model.checker.model.cases.case_files import toml_string
from malachi_model.checker.report.common.endings import exit_code_for_gaps
from malachi_model.checker.report.lookup.citations import (
    ROOT,
    SourcePlace,
    citing_tests_by_spec_rule,
    code_by_spec_rule,
    require_checkout,
)
from malachi_model.checker.support.atomic_files import locked
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import say, write_file
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.wording import counted
from malachi_model.checker.tools.traceability import rule_links
from malachi_model.checker.tools.traceability.rule_links import Breaker, listed_mutants, rows_for
from malachi_model.extensions.tools.mutants.mutants import Mutant, mutants_of
from malachi_model.extensions.tools.mutants.mutation_run import Pool, mutant_request

LIMIT_S = 10.0
"""The time limit for one test, in seconds, with or without a mutant."""
MOST = 60
"""The most mutants that are tried for one rule."""


def format_mutants(found: Iterable[Breaker]) -> str:
    """Serialize the entries as the text of `breaking.toml`."""
    lines = [
        "# For each rule without a named defect: a mutant of the code that cites it, and the",
        "# test that cites it and fails with that mutant. `malachi-model spec --break` writes it.",
    ]
    for each in found:
        lines += ["", "[[broken]]", f'rule_id = "{each.rule_id}"', f'mutant = "{each.mutant}"']
        lines += [f"change = {toml_string(each.change)}", f"test = {toml_string(each.test)}"]
    return "\n".join(lines) + "\n"


def stale_entries(root: Path = ROOT) -> Iterator[str]:
    """Yield a message for each entry of `breaking.toml` whose mutant or test no longer fits."""
    mutants = {each.name: each for each in mutants_of(root / "reference")}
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
    with locked(rule_links.LIST):
        kept = {each.rule_id: each for each in listed_mutants() if each.rule_id not in stale} | new
        write_file(rule_links.LIST, format_mutants(kept[each] for each in sorted(kept)))
    say(f"{counted(len(kept), 'mutant')} listed; none found for {', '.join(missed) or 'no rule'}")
    return exit_code_for_gaps(missed, len(table), "rule")
