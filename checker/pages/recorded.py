"""Faults, findings and assumptions: each searched, and compared with the outcome on record."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol, TypeVar

from malachi_model.checker.exits import Exit, unknown_name
from malachi_model.checker.output import complain, say, watched
from malachi_model.checker.pages.explanations import facts_of
from malachi_model.checker.pages.traces import Kept, keep, shown_by, told, trace_json
from malachi_model.checker.processes import cores
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import REQUEST, Report, Trace
from malachi_model.checker.wording import counted
from malachi_model.checker.world.assumptions import Assumption
from malachi_model.checker.world.defects import DEFECTS
from malachi_model.checker.world.findings import FINDINGS, Finding
from malachi_model.checker.world.kinds import Scope
from malachi_model.checker.world.scopes import scope_named
from malachi_model.checker.world.searches import Job, Searches
from malachi_model.checker.world.seeding import Defect


class Titled(Protocol):
    """What has a name and a title."""

    @property
    def name(self) -> str:
        """`D09`, `F5`."""

    @property
    def title(self) -> str:
        """The same in words."""


Named = TypeVar("Named", bound=Titled)
FEW_STEPS = 5
"""A counterexample of so many steps is mostly found among some hundred states."""


@dataclass(frozen=True, slots=True)
class Record:
    """What is searched, and the outcome on record."""

    kind: str
    """`defect`, `finding` or `assumption`."""
    name: str
    title: str
    words: str
    """What it is, in a sentence or some."""
    law: str | None
    """The invariant that has to break; none where all hold without an assumption."""
    steps: int | None
    """The length of the shortest run that breaks it."""
    scope: str
    build: Callable[[], Model]
    more: tuple[str, ...] = ()
    """What else is told of it, a line each."""
    states: int | None = None
    """How many states there are, where no invariant breaks."""
    options: str = ""
    """What follows its name in the command that shows this outcome."""

    @property
    def job(self) -> Job:
        """Its search."""
        return Job(self.build, f"in {self.scope}", 0 < (self.steps or 0) <= FEW_STEPS)


def record_of(each: Defect | Finding | Assumption) -> Record:
    """What is on record of a fault, a finding or an assumption."""
    match each:
        case Defect():
            words, kind, law = f"The change: {each.change}", "defect", each.caught_by
            return Record(
                kind, each.name, each.title, words, law, each.steps, each.scope, each.build
            )
        case Finding():
            words, more = f"What happens: {each.meaning}", facts_of(each)
            lines = tuple(f"  {what}: {said}" for what, said in more)
            record = (each.law, each.steps, each.scope, each.build, lines)
            return Record("finding", each.name, each.title, words, *record)
        case Assumption():
            words = (
                f"Assumed: {each.sentence} ({each.clause})\nWithout it: {each.without}\n"
                f"A user sees: {each.clients_see}"
            )
            pinned = (each.law, each.steps, each.scope, each.build)
            return Record("assumption", each.name, each.title, words, *pinned, states=each.states)


@dataclass(frozen=True, slots=True)
class Caught:
    """What a search of one of them came to."""

    record: Record
    trace: Trace | None
    states: int

    @property
    def caught_by(self) -> str | None:
        """The invariant that broke."""
        return None if self.trace is None else self.trace.law.name

    @property
    def steps(self) -> int | None:
        """The length of the shortest run to where it broke."""
        return None if self.trace is None else len(self.trace.moves)

    @property
    def result(self) -> str:
        """The invariant that broke and how soon, or that none did."""
        if self.trace is not None:
            return f"{self.steps:>2} steps  {self.caught_by}"
        return "NOT CAUGHT" if self.record.law else f"no law falls in {self.states:,} states"

    @property
    def problem(self) -> str | None:
        """What is not as it is on record."""
        record = self.record
        if record.law is None:
            is_kept = self.trace is None and self.states == record.states
            said = f"{record.name} is pinned to no law falling in {record.states:,} states"
            return None if is_kept else said
        if self.trace is None:
            return f"{record.name} is not caught: no law of {record.scope} breaks"
        if (self.caught_by, self.steps) == (record.law, record.steps):
            return None
        return (
            f"{record.name} is pinned to {record.law} after {record.steps} steps,"
            f" and was caught by {self.caught_by} after {self.steps}"
        )

    def as_json(self) -> dict[str, object]:
        """What every JSON report says of it."""
        record, trace = self.record, self.trace
        return {
            "name": record.name,
            "title": record.title,
            "scope": record.scope,
            "steps": self.steps,
            "problem": self.problem,
            "trace": None if trace is None else trace_json(shown_by(scope_of(record), trace)),
        }


@dataclass(frozen=True, slots=True)
class Searched:
    """What came of those that were searched, and which were not before an interrupt."""

    caught: tuple[Caught, ...]
    unsearched: tuple[str, ...]

    @property
    def missed(self) -> list[str]:
        """The names of those that no invariant caught."""
        return [each.record.name for each in self.caught if each.trace is None]

    @property
    def exit(self) -> Exit:
        """What it means for the exit code."""
        if any(each.problem for each in self.caught):
            return Exit.BROKEN
        return Exit.UNFINISHED if self.unsearched else Exit.OK

    def rows(self) -> list[dict[str, object]]:
        """Defects and findings in a JSON report."""
        return [
            {"words": each.record.words, "caught_by": each.caught_by, **each.as_json()}
            for each in self.caught
        ]


def search_recorded(records: Sequence[Record]) -> Searched:
    """Search each of them, on all cores, until somebody interrupts."""
    jobs = [record.job for record in records]
    is_quick = len(jobs) == 1 and jobs[0].is_small  # quicker than a look at the cache
    with REQUEST, Searches(is_cached=not is_quick) as searches:
        ends = dict(watched(searches.all(jobs, cores()), len(jobs)))
    return _searched(dict(enumerate(records)), ends)


def _searched(records: Mapping[int, Record], ends: Mapping[int, Report]) -> Searched:
    """What came of some records, given the reports of those that were searched, by index."""
    caught = (
        Caught(each, ends[at].trace, ends[at].states) for at, each in records.items() if at in ends
    )
    left = tuple(each.name for at, each in records.items() if at not in ends)
    if left:
        complain(f"interrupted: {', '.join(left)} not searched")
    return Searched(tuple(caught), left)


def scope_of(record: Record | Assumption) -> Scope:
    """The scope in whose world it is searched."""
    scope = scope_named(record.scope)
    if scope is None:
        raise LookupError(f"{record.name} is searched in {record.scope}, which is no scope")
    return scope


def named(
    kind: str, names: Sequence[str], known: Sequence[Named], find: Callable[[str], Named | None]
) -> tuple[Named, ...]:
    """Those of the known ones that are named by name or title, each once; all for no names."""
    chosen: dict[str, Named] = {}
    for name in names:
        found = find(name)
        if found is None:
            words = [word for each in known for word in (each.name, each.title)]
            raise unknown_name(kind, name.upper(), words, f"malachi-model {kind}s")
        chosen[found.name] = found
    return tuple(chosen.values()) if names else tuple(known)


def write_text(caught: Sequence[Caught], *, is_told: bool) -> None:
    """A row for each; where they are told, what it is and its counterexample too."""
    width = max((len(each.record.title) for each in caught), default=0)
    for each in caught:
        record = each.record
        say(f"{record.name:<3} {record.title:<{width}}  {each.result}")
        if is_told:
            say(record.words)
        if is_told and each.trace is not None:
            say(
                told(
                    scope_of(record),
                    each.trace,
                    f"malachi-model {record.kind}s {record.name}{record.options}",
                )
            )
        for line in record.more if is_told else ():
            say(line)
        if each.problem is not None:
            say(f"  {each.problem}")


def keep_all(caught: Sequence[Caught], folder: Path | None) -> None:
    """Write what was caught into a folder, if one is named."""
    from malachi_model.checker.cases.kinds import World  # noqa: PLC0415 - slow to import

    for each in caught:
        if folder is not None and each.trace is not None:
            record = each.record
            world = World(record.scope, **{record.kind: record.name})
            name = f"{record.name} {record.title}"
            keep(
                folder,
                Kept(name, record.words, world, record.build(), scope_of(record), each.trace),
            )


@dataclass(frozen=True, slots=True)
class Expected:
    """What a whole check also searches: every fault and every finding."""

    defects: Searched
    findings: Searched

    @property
    def exits(self) -> tuple[Exit, Exit]:
        """What they mean for the exit code."""
        return self.defects.exit, self.findings.exit

    def as_json(self) -> dict[str, object]:
        """What they add to the report of a check."""
        return {
            kind: [row | {"trace": None} for row in searched.rows()]
            for kind, searched in (("defects", self.defects), ("findings", self.findings))
        }

    def lines(self) -> Iterator[str]:
        """A line for each kind, and one for whatever is not as it is on record."""
        for kind, searched, good, one, more in (
            ("defect", self.defects, "caught", "a survivor", "survivors"),
            ("finding", self.findings, "still there", "gone", "gone"),
        ):
            if not (searched.caught or searched.unsearched):
                continue  # other shards have them
            names = searched.missed
            bad = f"{', '.join(names)} {one if len(names) == 1 else more}"
            total = counted(len(searched.caught), kind)
            yield f"{kind}s: {total} searched, {bad if names else f'all {good}'}"
            yield from (f"  {each.problem}" for each in searched.caught if each.problem)
            if searched.unsearched:
                yield f"  {counted(len(searched.unsearched), kind)} not searched"


def expected_records() -> list[Record]:
    """Every finding and every fault; findings take longer, so they come first."""
    return [*map(record_of, FINDINGS), *map(record_of, DEFECTS)]


def expected_of(records: Sequence[Record], ends: Mapping[int, Report]) -> Expected:
    """What came of them, given the reports of those that were searched, by index."""
    defects, findings = (
        _searched({at: each for at, each in enumerate(records) if each.kind == kind}, ends)
        for kind in ("defect", "finding")
    )
    return Expected(defects, findings)
