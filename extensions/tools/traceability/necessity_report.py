"""Runs and reports the checks that each invariant is needed, and that each can fail."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import TypedDict

from malachi_model.checker.invariants.of_repairs import OF_REPAIRS
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.prove.contracts.names import invariant_names
from malachi_model.checker.report.common.endings import (
    DOCUMENTED,
    end_with_json,
    end_with_verdict,
    interrupted_items,
    recorded_item,
)
from malachi_model.checker.report.lookup.citations import is_checkout, spec_invariant_names
from malachi_model.checker.report.malachi.bugs.explanations import (
    KnownInvariant,
    searched_invariants,
)
from malachi_model.checker.support.atomic_files import locked
from malachi_model.checker.support.exits import CommandError, Exit, unknown_name
from malachi_model.checker.support.output import complain, run_in_parallel, say, write_file
from malachi_model.checker.support.verdicts import Checklist, Failed, Item, Passed, Untested
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.tools.traceability import necessity
from malachi_model.extensions.tools.traceability.necessity import PAGE, required_invariants

TEMPTING = "it only looks true: the unchanged machine breaks it, so no change is needed to show it"
PROVED = "only the prover checks it, for all integers, and no search does"
OF_A_REPAIR = "it is the invariant of a repair, which is meant to break before any other does"
MEASURE = (
    "it is an invariant of FenceCore, the measure of other checkers, which has a defect of its own"
)


@dataclass(frozen=True, slots=True)
class Exempt:
    """An invariant that need not have a defect which no other invariant catches."""

    invariant: str
    why: str
    """The reason for the exemption."""
    see: str
    """A command that shows that the invariant is still useful."""

    def as_json(self) -> dict[str, object]:
        """Return this as an object of the JSON report."""
        return {"law": self.invariant, "why": self.why, "see": self.see}


def exemptions(names: Sequence[str] = ()) -> Iterator[Exempt]:
    """Yield each invariant that is exempt from `necessity.toml`, or only the named ones."""
    listed = {invariant.name for invariant in required_invariants()}
    broken = {
        counterexample.invariant: counterexample.name
        for counterexample in reversed(COUNTEREXAMPLES)
    }
    for name in sorted((searched_invariants().keys() | set(spec_invariant_names())) - listed):
        known = searched_invariants().get(name)
        if names and name not in names:
            continue
        if known is None:
            assert name in invariant_names(), f"no command checks {name}"
            yield Exempt(name, PROVED, f"malachi-model prove {name}")
        elif name in OF_REPAIRS:
            yield Exempt(
                name,
                OF_A_REPAIR,
                "python -m pytest tests/model/malachi/cluster/test_repairs_invariants.py",
            )
        elif not known.scopes:
            yield Exempt(name, TEMPTING, f"malachi-model findings {broken[name]}")
        else:
            assert not any(map(necessity.is_protocol_scope, known.scopes)), (
                f"{name} is checked in a scope but is not listed"
            )
            yield Exempt(name, MEASURE, "python -m pytest tests/model/scopes/test_fencecore.py")


@dataclass(frozen=True, slots=True)
class NecessityRow:
    """One invariant in the report of `defects --only`, with the defect that only it catches."""

    invariant: KnownInvariant
    entry: necessity.Necessity | None
    tried: necessity.NecessityResult | None
    """The result of searching again with the invariant's defect.

    It is None if the invariant has no defect, or if no search was run.
    """

    @property
    def problems(self) -> tuple[str, ...]:
        """The ways in which this invariant contradicts `necessity.toml`."""
        if self.entry is None:
            return (f"{self.invariant.name} is not listed",)
        return () if self.tried is None else tuple(self.tried.problems())

    @property
    def description(self) -> str:
        """A line with the defect that only this invariant catches, or the reason to keep it."""
        if self.entry is None:
            return "NOT LISTED"
        if self.entry.stays:
            return f"stays: {self.entry.stays}"
        return (
            f"{self.entry.change} in {self.entry.scope}:"
            f" {DEFECTS_BY_NAME[self.entry.change].change}"
        )

    def as_json(self) -> dict[str, object]:
        """Return the row as a JSON object."""
        entry = self.entry or necessity.Necessity(self.invariant.name)
        return {
            "law": self.invariant.name,
            "clause": self.invariant.rule_id,
            "change": entry.change or None,
            "scope": entry.scope or None,
            "states": entry.states or None,
            "stays": entry.stays or None,
            "problems": list(self.problems),
        }


def report_necessity(names: Sequence[str], form: str) -> Exit:
    """Recheck that each named invariant is the only one to catch its defect, and print a report.

    The defects are those of `necessity.toml`. With no names, all invariants are checked.
    """
    known = {invariant.name: invariant for invariant in required_invariants()}
    standing = tuple(exemptions(names))
    refuse_unknown(names, {*known, *(each.invariant for each in standing)}, "--only")
    chosen = [name for name in dict.fromkeys(names or known) if name in known]
    listed = necessity.read_entries()
    to_try = [listed[name] for name in chosen if name in listed and listed[name].change]
    came, unsearched = run_in_parallel(necessity.check_entry, to_try, lambda entry: entry.invariant)
    by_invariant = {one.entry.invariant: one for one in came.values()}
    rows = [NecessityRow(known[name], listed.get(name), by_invariant.get(name)) for name in chosen]
    of_file = [] if names else list(necessity.entry_problems())
    items = [*necessity_items(rows, standing), *interrupted_items(unsearched)]
    items += [Failed(PAGE.name, problem) for problem in of_file]
    claim = "each searched invariant catches a defect that no other does"
    checklist = Checklist(DOCUMENTED, claim, items)
    if form == "json":
        only = {
            "only": [row.as_json() for row in rows],
            "apart": [one.as_json() for one in standing],
        }
        content = {"defects": [], "survivors": [], "unsearched": unsearched, **only}
        return end_with_json(checklist, "defects", content)
    wrong = [problem for row in rows for problem in row.problems]
    for line in necessity_lines(rows, [*wrong, *of_file], standing):
        say(line)
    return end_with_verdict(checklist)


def necessity_items(rows: Sequence[NecessityRow], standing: Sequence[Exempt]) -> list[Item]:
    """Return an item for each invariant with a result, and one for all that have no defect."""
    items = [
        recorded_item(row.invariant.name, next(iter(row.problems), None), "invariant")
        for row in rows
        if row.problems or row.tried is not None
    ]
    staying = [row for row in rows if row.entry is not None and not row.entry.change]
    if exempt := len(staying) + len(standing):
        reason = "a reason is listed in place of a defect"
        name = counted(exempt, "invariant")
        items.append(Untested(name, reason, Exit.NOTHING, is_optional=bool(items)))
    return items


def necessity_lines(
    rows: Sequence[NecessityRow], wrong: Sequence[str], standing: Sequence[Exempt]
) -> Iterator[str]:
    """Yield the text report of `defects --only`: each invariant, problems, exemptions, totals."""
    for row in rows:
        yield f"[{row.invariant.rule_id}] {row.invariant.name}"
        yield f"  {row.description}"
    yield from (f"  {each}" for each in wrong)
    for why in dict.fromkeys(each.why for each in standing):
        yield f"apart, for {why}:"
        yield from (f"  {one.invariant}: {one.see}" for one in standing if one.why == why)
    alone = sum(row.tried is not None and not row.problems for row in rows)
    staying = sum(row.entry is not None and bool(row.entry.stays) for row in rows)
    said = f"{alone} notice a change alone, {staying} stay for a reason"
    others = f", and {counted(len(standing), 'other')} apart" if standing else ""
    yield f"{counted(len(rows), 'invariant')}: {said}{others}"


def rewrite_necessity() -> Exit:
    """For each invariant, look for a defect that no other catches; rewrite `necessity.toml`."""
    if not is_checkout():
        raise CommandError("--look rewrites necessity.toml, so it needs a checkout")
    tasks = [
        (each, scope)
        for each in DEFECTS_BY_NAME.values()
        for scope in necessity.scopes_to_try(each)
    ]
    came, left = run_in_parallel(_entry_task, tasks, lambda task: f"{task[0].name} in {task[1]}")
    claim = "each invariant has a defect that only it catches, or a reason to stay"
    if left:
        complain("interrupted: nothing is written")
        return end_with_verdict(Checklist(DOCUMENTED, claim, interrupted_items(left)))
    chosen = necessity.best_entries([each for (each,) in came.values() if each is not None])
    names = [invariant.name for invariant in required_invariants()]
    with locked(PAGE):
        necessity.read_entries.cache_clear()  # somebody may have added a reason during the search
        entries = {**necessity.read_entries(), **chosen}
        write_file(PAGE, necessity.format_entries(entries[it] for it in names if it in entries))
    missing = {name: "it has no defect and no reason" for name in names if name not in entries}
    say(f"{counted(len(names), 'invariant')}, {len(missing)} without a defect or a reason")
    items = [recorded_item(name, missing.get(name), "invariant") for name in names]
    return end_with_verdict(Checklist(DOCUMENTED, claim, items))


def _entry_task(task: tuple[Defect, str]) -> tuple[necessity.Necessity | None]:
    """Run `find_entry` on a (defect, scope) pair, and wrap its entry or None in a 1-tuple."""
    return (necessity.find_entry(*task),)


class NegationResult(TypedDict):
    """The result of searching for a violation of one negated invariant, as JSON has it."""

    law: str
    scope: str
    steps: int | None
    """The length of the counterexample to the negation; None if there is none."""
    states: int


def report_negations(names: Sequence[str], form: str) -> Exit:
    """Check that the negation of each named invariant fails in some state, and print a report.

    That shows that the invariant is really evaluated. With no names, all invariants of the default
    check are tried.
    """
    known = {each.invariant: each for each in necessity.invariants_to_negate()}
    refuse_unknown(names, known, "--negated")
    chosen = [known[name] for name in dict.fromkeys(names or known)]
    came, unsearched = run_in_parallel(_search_negation, chosen, lambda each: each.invariant)
    results = sorted(came.values(), key=lambda each: each["law"])
    items: list[Item] = []
    lines, survivors = [], []
    for result in results:
        name, scope, steps = result["law"], result["scope"], result["steps"]
        if steps is None:
            survivors.append(name)
            items.append(Failed(name, f"its negation is never violated in {scope}"))
            lines.append(f"{name}: NOT CAUGHT in {scope}")
        else:
            items.append(Passed(name, 1, "invariant"))
            states = counted(result["states"], "state")
            lines.append(f"{name}: {counted(steps, 'step')}, {states} in {scope}")
    items += interrupted_items(unsearched)
    checklist = Checklist(DOCUMENTED, "each invariant fails when it is negated", items)
    if form == "json":
        content = {"defects": [], "survivors": survivors, "unsearched": sorted(unsearched)}
        return end_with_json(checklist, "defects", {**content, "negated": results})
    for line in lines:
        say(line)
    return end_with_verdict(checklist)


def _search_negation(negated: necessity.NegatedInvariant) -> NegationResult:
    """Search for a counterexample to a negated invariant; return its length and the state count."""
    report = negated.search()
    steps = None if report.trace is None else len(report.trace.moves)
    return NegationResult(
        law=negated.invariant, scope=negated.scope.name, steps=steps, states=report.states
    )


def refuse_unknown(names: Sequence[str], known: Collection[str], option: str) -> None:
    """Raise CommandError for a name not in `known`, with a hint to run `defects` with `option`."""
    for name in names:
        if name not in known:
            raise unknown_name("invariant", name, sorted(known), f"malachi-model defects {option}")
