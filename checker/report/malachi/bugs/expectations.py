"""Searches defects, known counterexamples and assumptions,
and compares each result with the recorded one.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from pathlib import Path
from typing import Any

from malachi_model.checker.bugs.protocol_bugs import fixes_of, protocol_bug_of
from malachi_model.checker.invariants.of_harm import INVARIANTS
from malachi_model.checker.machine.scopes.machine_bugs import known_bugs_in
from malachi_model.checker.machine.scopes.machine_scopes import model_of, why_left_out
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.settings.budgets import MachineSettings
from malachi_model.checker.model.malachi.counterexamples.assumptions import Assumption
from malachi_model.checker.model.malachi.counterexamples.catalogue import (
    COUNTEREXAMPLES,
    KnownCounterexample,
)
from malachi_model.checker.model.malachi.defects.defects import DEFECTS, defect_named
from malachi_model.checker.model.malachi.defects.seeding import Defect, script_with_defect
from malachi_model.checker.model.malachi.scopes.naming import is_scripted, scope_entries
from malachi_model.checker.model.malachi.scopes.small_models import small_models
from malachi_model.checker.model.parallel.parallel_searches import Job, Searches
from malachi_model.checker.model.scopes.defect_hosts import host_of
from malachi_model.checker.model.scopes.scopes import MACHINE_SCOPES, scope_named
from malachi_model.checker.report.common.endings import DOCUMENTED, interrupted_items, recorded_item
from malachi_model.checker.report.common.played_defects import Titled
from malachi_model.checker.report.malachi.bugs.explanations import (
    counterexample_facts,
    step_justifications,
)
from malachi_model.checker.report.malachi.runs import counterexamples
from malachi_model.checker.report.malachi.runs.malachi_stories import RunStory, story_of
from malachi_model.checker.report.malachi.runs.marked_steps import defect_in
from malachi_model.checker.report.malachi.runs.state_texts import is_cluster
from malachi_model.checker.search.chosen_invariants import judged_by
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Report, Trace
from malachi_model.checker.support.exits import Exit, unknown_name
from malachi_model.checker.support.output import complain, say, track_progress
from malachi_model.checker.support.processes import REQUEST, cores
from malachi_model.checker.support.verdicts import (
    Checklist,
    Item,
    conclude,
)

UNITS = {"defect": "seeded defect", "finding": "counterexample", "assumption": "assumption"}
"""What a verdict calls each kind of search."""
ANY = "any invariant"
"""What a seeded defect has to violate in its script."""
FEW_STEPS = 5
"""A counterexample of at most this many steps is usually found within a few hundred states."""


@dataclass(frozen=True, slots=True)
class ExpectedSearch:
    """A defect, counterexample or assumption to search, with the result that is recorded for it."""

    kind: str
    """`defect`, `finding`, `assumption`, or a `budget` of the machine that a known bug breaks."""
    name: str
    title: str
    words: str
    """A description in one or a few sentences."""
    invariant: str | None
    """The invariant that must break; None if all invariants hold even without the assumption."""
    steps: int | None
    """The length of the shortest counterexample, if it is recorded."""
    scope: str
    build: Callable[[], Model]
    more: tuple[str, ...] = ()
    """Further lines of description."""
    states: int | None = None
    """The number of reachable states, if no invariant breaks."""
    options: str = ""
    """The command-line options that are needed to reproduce this result."""
    seen_as: str = ""
    """What users see of a counterexample."""
    bug: str = ""
    """For a budget, the bug that its counterexample has to show."""
    protocol: str = "documented"

    @property
    def job(self) -> Job:
        """The `Job` that searches the model of this defect, known counterexample or assumption."""
        is_small = self.invariant == ANY or 0 < (self.steps or 0) <= FEW_STEPS
        return Job(self.build, f"in {self.scope}", is_small)

    def in_live_model(self) -> ExpectedSearch | None:
        """Return the search that takes its place without the small models, if there is one."""
        defect = defect_named(self.name) if self.kind == "defect" else None
        if defect is None:
            return self if self.kind == "budget" or is_scripted(self.scope) else None
        if (host := host_of(defect)) is None:
            return None
        build = partial(script_with_defect, host, defect.changes)
        return replace(self, scope=host, build=build, invariant=ANY, steps=None)

    def story(self, trace: Trace) -> RunStory:
        """Return the story of its counterexample."""
        scope = scope_of(self)
        change = defect_in(scope) if self.kind == "defect" else None
        return story_of(scope, self.build(), trace, change, protocol_bug_of(self.name))

    def harm_beyond(self, trace: Trace) -> str:
        """Return a sentence on what clients notice, if its counterexample has no clients."""
        from malachi_model.checker.report.malachi.runs.rule_harm import describe_defect_harm  # noqa: PLC0415 - slow to import

        if is_cluster(trace.initial) and trace.law.name in INVARIANTS:
            return ""
        if self.kind == "defect" and (defect := defect_named(self.name)):
            return describe_defect_harm(defect)
        return self.seen_as and f"{self.seen_as.removesuffix('.')}."


def expectation_of(each: Defect | KnownCounterexample | Assumption) -> ExpectedSearch:
    """Return the search to run for a defect, known counterexample or assumption,
    with its expected result.
    """
    match each:
        case Defect():
            words, kind, invariant = f"The change: {each.change}", "defect", each.caught_by
            return ExpectedSearch(
                kind, each.name, each.title, words, invariant, each.steps, each.scope, each.build
            )
        case KnownCounterexample():
            words = f"What happens: {each.meaning}"
            more = (*counterexample_facts(each), *step_justifications(each))
            lines = tuple(f"  {what}: {said}" for what, said in more)
            record = (each.invariant, each.steps, each.scope, each.build, lines)
            return ExpectedSearch(
                "finding", each.name, each.title, words, *record, seen_as=each.seen_as
            )
        case Assumption():
            words = (
                f"Assumed: {each.sentence} ({each.rule_id})\nWithout it: {each.without}\n"
                f"A user sees: {each.clients_see}"
            )
            words += each.in_malachi and f"\nIn Malachi: {each.in_malachi}"
            pinned = (each.invariant, each.steps, each.scope, each.build)
            return ExpectedSearch(
                "assumption", each.name, each.title, words, *pinned, states=each.states
            )


@dataclass(frozen=True)
class RecordResult:
    """The result of searching one defect, known counterexample or assumption."""

    record: ExpectedSearch
    trace: Trace | None
    states: int

    @property
    def caught_by(self) -> str | None:
        """The name of the invariant that broke, or None."""
        return None if self.trace is None else self.trace.law.name

    @property
    def steps(self) -> int | None:
        """The length of the shortest counterexample, or None if there is none."""
        return None if self.trace is None else len(self.trace.moves)

    @property
    def result(self) -> str:
        """The text that gives the number of steps and the broken invariant, or says none broke."""
        if self.trace is not None:
            return f"{self.steps:>2} steps  {self.caught_by}"
        return (
            "NOT CAUGHT"
            if self.record.invariant
            else f"no invariant falls in {self.states:,} states"
        )

    @cached_property  # naming a bug replays the run with each fix
    def problem(self) -> str | None:
        """How the result differs from the recorded one, or None if they agree."""
        record = self.record
        if record.invariant is None:
            is_kept = self.trace is None and self.states == record.states
            said = f"{record.name} is pinned to no invariant falling in {record.states:,} states"
            return None if is_kept else said
        if self.trace is None:
            return f"{record.name} is not caught: no invariant of {record.scope} breaks"
        if record.invariant == ANY:
            return None
        if (self.caught_by, self.steps) == (record.invariant, record.steps):
            settings = scope_of(record).machine if record.bug and fixes_of(record.bug) else None
            if settings and record.bug not in known_bugs_in(settings, record.build(), self.trace):
                return (
                    f"the fix of {record.bug} is not what makes the run of {record.name} harmless"
                )
            return None
        return (
            f"{record.name} is pinned to {record.invariant} after {record.steps} steps,"
            f" and was caught by {self.caught_by} after {self.steps}"
        )

    def as_json(self, *, has_trace: bool = True) -> dict[str, object]:
        """Return the JSON fields that results of defects,
        known counterexamples and assumptions all have.
        """
        record, trace = self.record, self.trace if has_trace else None
        return {
            "name": record.name,
            "title": record.title,
            "scope": record.scope,
            "steps": self.steps,
            "problem": self.problem,
            "trace": None
            if trace is None
            else counterexamples.trace_json(
                counterexamples.displayed_trace(scope_of(record), trace)
            ),
        }


@dataclass(frozen=True, slots=True)
class RecordResults:
    """The results of several searches, and the names of those that an interrupt prevented."""

    caught: tuple[RecordResult, ...]
    unsearched: tuple[str, ...]

    @property
    def missed(self) -> list[str]:
        """The names of the searches that found no violation."""
        return [each.record.name for each in self.caught if each.trace is None]

    def as_recorded(self) -> RecordResults:
        """Return these results without those that differ from their records."""
        return replace(self, caught=tuple(each for each in self.caught if not each.problem))

    def checklist_items(self) -> list[Item]:
        """Return for each search whether it has given the recorded result."""
        items = [
            recorded_item(each.record.name, each.problem, UNITS[each.record.kind])
            for each in self.caught
        ]
        return [*items, *interrupted_items(self.unsearched)]

    @property
    def exit(self) -> Exit:
        """The exit code of an explanation with these results. It may have needed no search."""
        items = self.checklist_items()
        return conclude(Checklist(DOCUMENTED, "as recorded", items)).exit_code if items else Exit.OK

    def rows(self, *, has_traces: bool = True) -> list[dict[str, object]]:
        """Return the rows of a JSON report on defects or known counterexamples."""
        return [
            {"words": each.record.words, "caught_by": each.caught_by}
            | each.as_json(has_trace=has_traces)
            for each in self.caught
        ]


def search_recorded(records: Sequence[ExpectedSearch]) -> RecordResults:
    """Run the searches in parallel and return their results, which an interrupt leaves partial."""
    jobs = [record.job for record in records]
    is_quick = len(jobs) == 1 and jobs[0].is_small  # quicker than a look at the cache
    with REQUEST, Searches(is_cached=not is_quick) as searches:
        ends = dict(
            track_progress(searches.run_all(jobs, cores()), [each.kind for each in records])
        )
    results = _pair_with_reports(dict(enumerate(records)), ends)
    if results.unsearched:
        complain(f"interrupted: {', '.join(results.unsearched)} not searched")
    return results


def _pair_with_reports(
    records: Mapping[int, ExpectedSearch], ends: Mapping[int, Report]
) -> RecordResults:
    """Pair each expected search with its report, and name those that have no report."""
    caught = (
        RecordResult(each, ends[at].trace, ends[at].states)
        for at, each in records.items()
        if at in ends
    )
    left = tuple(each.name for at, each in records.items() if at not in ends)
    return RecordResults(tuple(caught), left)


def scope_of(record: ExpectedSearch | Assumption) -> Scope:
    """Return the scope in which a defect, known counterexample or assumption is searched."""
    scope = scope_named(record.scope)
    if scope is None:
        small_models(record.name)  # it refuses if they are missing
        raise LookupError(f"{record.name} is searched in {record.scope}, which is not a scope")
    return scope


def select_named[Named: Titled](
    kind: str, names: Sequence[str], known: Sequence[Named], find: Callable[[str], Named | None]
) -> tuple[Named, ...]:
    """Return the items that `names` select by name or title, each once; all if `names` is empty."""
    chosen: dict[str, Named] = {}
    for name in names:
        found = find(name)
        if found is None:
            words = [word for each in known for word in (each.name, each.title)]
            raise unknown_name(kind, name.upper(), words, f"malachi-model {kind}s")
        chosen[found.name] = found
    return tuple(chosen.values()) if names else tuple(known)


def print_results(caught: Sequence[RecordResult], *, is_told: bool) -> None:
    """Print a row for each result; with `is_told`, also its description and counterexample."""
    width = max((len(each.record.title) for each in caught), default=0)
    for each in caught:
        record = each.record
        say(f"{record.name:<3} {record.title:<{width}}  {each.result}")
        if is_told:
            # JSON has these words too. In text, the story below says "What happened".
            say(record.words.replace("What happens:", "The bug:", 1))
        if is_told and each.trace is not None:
            again = f"malachi-model {record.kind}s {record.name}{record.options}"
            story = record.story(each.trace)
            say(counterexamples.story_report(story, again, record.harm_beyond(each.trace)))
        for line in record.more if is_told else ():
            say(line)
        if each.problem is not None:
            say(f"  {each.problem}")


def save_counterexamples(caught: Sequence[RecordResult], folder: Path | None) -> None:
    """Write the counterexamples that were found to a folder, if one is given."""
    from malachi_model.checker.model.cases.case_types import Setup  # noqa: PLC0415 - slow to import

    for each in caught:
        if folder is not None and each.trace is not None:
            record = each.record
            named: dict[str, Any] = {record.kind: record.name}
            setup = Setup(record.scope, **named)
            name = f"{record.name} {record.title}"
            scope = replace(scope_of(record), build=record.build)
            counterexamples.save_trace(folder, name, record.words, setup, scope, each.trace)


ResultsByKind = Mapping[str, RecordResults]
"""The results of a check's `defects`, `findings` and `budgets`, as JSON and JUnit call them."""


def expected_records() -> list[ExpectedSearch]:
    """Return the searches of all known counterexamples, which are slower, and then of defects."""
    return [*map(expectation_of, COUNTEREXAMPLES), *broken_budgets(), *map(expectation_of, DEFECTS)]


def broken_budgets() -> Iterator[ExpectedSearch]:
    """Yield a search for each listed scope of the machine that a known bug breaks."""
    for scope in MACHINE_SCOPES:
        shown = scope_entries()[scope.name].get("shows")
        if scope.machine and shown and not why_left_out(scope.machine.budget):
            # A user's new action or invariant must not displace the recorded counterexample.
            settings = replace(scope.machine, added=())
            build = partial(_budget_model, scope.name, settings, shown["invariant"])
            yield ExpectedSearch(
                "budget",
                scope.name,
                shown["bug"].upper(),
                scope.sentence,
                scope=scope.name,
                build=build,
                # A closed bug is searched on its last release whenever the newest is checked.
                protocol="today" if settings.release else settings.callers,
                **shown,
            )


def _budget_model(name: str, settings: MachineSettings, invariant: str) -> Model:
    return judged_by(model_of(name, settings), {invariant})


def split_results(records: Sequence[ExpectedSearch], ends: Mapping[int, Report]) -> ResultsByKind:
    """Pair each record with the report at its index in `ends`, and group the results by kind."""
    return {
        f"{kind}s": _pair_with_reports(
            {at: each for at, each in enumerate(records) if each.kind == kind}, ends
        )
        for kind in dict.fromkeys(("defect", "finding", *(each.kind for each in records)))
    }
