"""Runs mutation testing: finds the tests and scopes that reach each mutant, and runs them.

Results are appended to a journal file, so that a stopped run can resume from it. A line that was
truncated when a process died is ignored.
"""

import hashlib
import json
import os
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from importlib.util import find_spec
from math import inf
from pathlib import Path
from typing import Any, Literal, Self

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.scopes.scopes import MACHINE_SCOPES, SCOPES
from malachi_model.checker.report.lookup.citations import files_of_tests
from malachi_model.checker.support.atomic_files import replace_atomically
from malachi_model.checker.support.checkouts import FOLDERS
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.pool import HASH_SEED, NewPython, Serve
from malachi_model.checker.support.pool import Pool as WorkerPool
from malachi_model.extensions.tools.mutants.mutants import (
    Mutant,
    Survivor,
    outdated_survivors,
    sample_mutants,
    well_typed_names,
)
from malachi_model.extensions.tools.mutants.patches import Probe, is_importable, probe_of

Kind = Literal["sources", "refused", "probed", "tried"]
"""The kinds of lines in the journal, the file from which a mutation run can resume.

A line holds the hash of the sources, the mutants rejected as invalid, measured coverage, or one
mutant's result.
"""


class Journal:
    """The append-only record of a mutation run, saved in a file if a path is given."""

    def __init__(self, path: Path | None, sources: str, *, resume: bool) -> None:
        self.path = path
        self.lines: list[tuple[Kind, Any]] = []
        if path is not None and resume and path.exists():
            self.lines = _read_journal(path)
            if self.lines[:1] != [("sources", sources)]:
                raise CommandError(
                    f"{path} is from other source code: remove it, or leave out --resume"
                )
            # The file is written again, so that new lines do not follow a truncated one.
            replace_atomically(path, "".join(json.dumps(it) + "\n" for it in self.lines).encode())
        else:
            if path is not None:
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text("", "utf-8")
            self.append_line("sources", sources)

    def entries(self, kind: Kind) -> list[Any]:
        """Return the content of all journal lines of one kind, oldest first."""
        return [said for each, said in self.lines if each == kind]

    def append_line(self, kind: Kind, said: Mapping[str, Any] | list[str] | str) -> None:
        """Append a line to the journal, and sync it to disk if the journal has a file."""
        self.lines.append((kind, said))
        if self.path is not None:
            with self.path.open("a", encoding="utf-8") as stream:
                stream.write(json.dumps([kind, said]) + "\n")
                stream.flush()
                os.fsync(stream.fileno())


def _read_journal(path: Path) -> list[tuple[Kind, Any]]:
    """Return a journal's entries, up to the first line that is damaged or cut off."""
    lines: list[tuple[Kind, Any]] = []
    for text in path.read_text("utf-8").splitlines(keepends=True):
        try:
            kind, said = json.loads(text)
        except ValueError:
            break
        if text.endswith("\n"):
            lines.append((kind, said))
    return lines


Request = Mapping[str, Any]
Answer = dict[str, Any]


class Pool(WorkerPool):
    """A pool of worker processes that run the same tests."""

    def __init__(self, root: Path, files: Sequence[str], workers: int) -> None:
        main = partial(_serve_tests, root, files)
        # The order in which sets are walked is a test's own affair: it is to be the same tomorrow.
        super().__init__(partial(NewPython, main, hash_seed=HASH_SEED, is_quiet=True), workers)
        self.tests: tuple[str, ...] = ()

    def __enter__(self) -> Self:
        """Wait until every worker has collected the tests, and store their names in `tests`."""
        with ExitStack() as on_error:
            on_error.callback(self.close)
            for _, answer in self.run_requests([{"collect": True}] * self._size):
                if answer["failed"] or not answer["tests"]:
                    raise CommandError("the tests cannot be collected: see what `make test` says")
                self.tests = tuple(answer["tests"])
            on_error.pop_all()
        return self

    def run_requests(self, requests: Iterable[Request]) -> Iterator[tuple[Request, Answer]]:
        """Distribute requests to idle workers, and yield each request with its answer."""
        for _, outcome in self.map(requests):
            if isinstance(outcome, Exception):
                raise CommandError(f"the tests cannot be served ({outcome}): try `make test`")
            request, answer = outcome
            if "error" in answer:
                raise CommandError(f"a test server fails: {answer['error']}")
            yield request, answer


def mutant_request(
    mutant: Mutant, tests: Sequence[tuple[str, float]], scopes: Sequence[tuple[str, float]] = ()
) -> Request:
    """Return the request to try a mutant on some tests and scopes, each with its time limit."""
    return {
        "name": mutant.name,
        "module": mutant.page.name,
        "source": mutant.source,
        "tests": tests,
        "scopes": scopes,
    }


def _serve_tests(root: Path, files: Sequence[str], serve: Serve) -> None:
    from malachi_model.extensions.tools.mutants import mutant_worker  # noqa: PLC0415 - it needs pytest

    mutant_worker.main(root, files, serve)


ROOT = Path(__file__).resolve().parents[3]
FLOORS = (*FOLDERS, "testbed", "tests")
REACHES = (
    "malachi_model.reference",
    "testbed.defects.interactions",
    "tests.support.oracles",
    "malachi_model.checker.model.cases",
)
"""The modules that run the reference. A test file is used on mutants only if it imports one."""
OTHERS = (
    *("tests/search/", "tests/commands/", "tests/spec/test_invar"),
    *("tests/model/cases/test_replay_", "tests/model/malachi/guarantees/test_harm"),
    *("tests/model/scopes/test_modes", "extensions/observe/", "extensions/tools/tests/mutants/"),
    "extensions/tools/tests/explorer/",
    "extensions/target/tests/test_covering_search",
    "extensions/target/tests/test_target_simulate",
    "extensions/target/tests/prove/test_target_proof",
)
"""The path prefixes of the checker's own test files, which are not run against mutants.

These tests run searches, and searching the scopes directly catches the same mutants sooner. The
last one also looks at the roles' code, for its constants or its hash, and the probes change that.
"""
CHUNK = 40
"""The number of tests whose coverage is measured in one request."""
MOST_STATES = 150_000
"""The most states of a scope that is searched for each mutant.

A larger scope takes longer than all the tests.
"""
SLOWER = 6
PATIENCE_S = 3.0
"""The seconds added to a test's time limit with a mutant.

The rest of that limit is `SLOWER` times the test's time without a mutant.
"""
BUDGET_S = 20.0
"""The time budget, in seconds, for the tests of one mutant. Its searches get the same budget.

The durations that count are those measured without a mutant.
"""

By = Literal["both", "tests", "check"]
Show = Callable[[str], None]


@dataclass(frozen=True, slots=True)
class Catcher:
    """A test or a scope that can catch mutants, with its running time and its coverage."""

    name: str
    seconds: float
    breadth: int
    """The number of statements of the reference that the test or scope executes."""

    @property
    def limit(self) -> float:
        """The time limit, in seconds, for this test or scope when a mutant is installed."""
        return SLOWER * self.seconds + PATIENCE_S


Catchers = Mapping[Probe, Sequence[Catcher]]


@dataclass(frozen=True, slots=True)
class Plan:
    """The options of a mutation run: which mutants to try, how to test them, and the time limit."""

    names: tuple[str, ...] = ()
    """The names of the mutants to try, or prefixes of their names; empty for all."""
    sample: int | None = None
    seed: int = 0
    by: By = "both"
    workers: int = 2
    max_seconds: float | None = None


@dataclass(frozen=True, slots=True)
class MutantSets:
    """The mutants of a run: all that exist, the invalid ones, and those chosen to be tried."""

    mutants: tuple[Mutant, ...]
    refused: frozenset[str]
    """The names of the mutants that fail to import, or that the type checker rejects."""
    chosen: tuple[Mutant, ...]


class MutationRun:
    """Tries mutants until all are tried or the time is up."""

    def __init__(
        self, plan: Plan, mutants: Sequence[Mutant], journal: Journal, show: Show | None
    ) -> None:
        self.plan = plan
        self.journal = journal
        self.show = show or (lambda _: None)
        self.begun = time.monotonic()
        self.sites = self._select_mutants(tuple(mutants))
        self.found: dict[str, Mapping[str, Any]] = {
            each["name"]: each for each in journal.entries("tried")
        }

    def disturbed_tests(self) -> list[str]:
        """Return the tests that fail only while coverage is measured, and so are not used."""
        return [each["name"] for each in self.journal.entries("probed") if each.get("is_disturbed")]

    def untried(self) -> list[Mutant]:
        """Return the chosen mutants that have no result yet."""
        return [mutant for mutant in self.sites.chosen if mutant.name not in self.found]

    def try_mutants(self) -> None:
        """Test each chosen mutant that has no result yet, until the time is up."""
        if not self.untried():
            return
        self.show("collecting the tests")
        with Pool(ROOT, relevant_test_files(ROOT), self.plan.workers) as pool:
            tests, scopes = self._measure_coverage(pool)
            names = {mutant.name for mutant in self.untried()}
            for request, answer in pool.run_requests(self._requests(tests, scopes)):
                entry = {"name": request["name"], **answer}
                self.journal.append_line("tried", entry)
                self.found[entry["name"]] = entry
                self.show(self._progress_line(names))

    def _select_mutants(self, mutants: tuple[Mutant, ...]) -> MutantSets:
        """Choose the mutants to try, leaving out those that fail to import or to type-check."""
        if not self.journal.entries("refused"):
            self.show("checking the types of mutants")
            importable = [mutant for mutant in mutants if is_importable(mutant)]
            typed = well_typed_names(importable, ROOT)
            self.journal.append_line("refused", [m.name for m in mutants if m.name not in typed])
        refused = frozenset(self.journal.entries("refused")[0])
        named = [m for m in mutants if m.name not in refused and is_selected(m, self.plan.names)]
        return MutantSets(mutants, refused, sample_mutants(named, self.plan.sample, self.plan.seed))

    def _measure_coverage(self, pool: Pool) -> tuple[Catchers, Catchers]:
        """Return two maps: the tests that run each statement, and the scopes that do.

        Raises CommandError if one of them fails without any mutant.
        """
        known = {each["name"] for each in self.journal.entries("probed")}
        scopes = [s.name for s in scopes_for_mutants() if s.name not in known]
        tests = [name for name in pool.tests if name not in known]
        chunks = [tests[at : at + CHUNK] for at in range(0, len(tests), CHUNK)]
        requests: list[Request] = []
        if self.plan.by != "tests":
            requests += [{"search": name} for name in scopes]
        if self.plan.by != "check":
            requests += [{"probe": chunk} for chunk in chunks]
        for done, (_, answer) in enumerate(pool.run_requests(requests)):
            self.show(f"asking what tests and searches reach: {done + 1} of {len(requests)}")
            if "probed" not in answer:
                raise CommandError("a test or a search ends its process without any mutant: fix it")
            for each in answer["probed"]:
                if each["failed"] and not each.get("is_disturbed"):
                    raise CommandError(f"{each['name']} fails without any mutant: fix it first")
                self.journal.append_line("probed", each)
        # A test that the probes disturb might fail with any changed code, and so kill every mutant.
        probed = [each for each in self.journal.entries("probed") if not each["failed"]]
        names = {scope.name for scope in scopes_for_mutants()}
        of_others = catchers_by_probe([each for each in probed if each["name"] not in names])
        return of_others, catchers_by_probe([each for each in probed if each["name"] in names])

    def _requests(self, tests: Catchers, scopes: Catchers) -> Iterator[Request]:
        """Until the time is up, yield a request to try each mutant on what reaches it."""
        by, limit = self.plan.by, self.plan.max_seconds
        for mutant in self.untried():
            if limit is not None and time.monotonic() - self.begun > limit:
                return
            told = catchers_of(mutant, tests) if by != "check" else []
            searched = catchers_of(mutant, scopes) if by != "tests" else []
            yield mutant_request(
                mutant,
                [(each.name, each.limit) for each in within_budget(told)],
                [(each.name, each.limit) for each in within_budget(searched)],
            )

    def _progress_line(self, names: set[str]) -> str:
        done = [each for name, each in self.found.items() if name in names]
        survived = sum(each["verdict"] == "survived" for each in done)
        seconds = time.monotonic() - self.begun
        left = seconds / max(len(done), 1) * (len(names) - len(done))
        return f"{len(done)} of {len(names)} mutants, {survived} survived, {left / 60:.0f} min left"


def scopes_for_mutants() -> list[Scope]:
    """Return the counted budgets and scopes that are small enough, smallest first."""
    scopes = (*MACHINE_SCOPES, *SCOPES)
    states = {scope.name: scope.size.states for scope in scopes if scope.is_counted and scope.size}
    small = (scope for scope in scopes if states.get(scope.name, inf) <= MOST_STATES)
    return sorted(small, key=lambda scope: states[scope.name])


def catchers_by_probe(probed: Sequence[Mapping[str, Any]]) -> Catchers:
    """Map each statement to the tests or scopes that execute it, from the coverage records."""
    reaches: dict[Probe, list[Catcher]] = defaultdict(list)
    for each in probed:
        catcher = Catcher(each["name"], each["seconds"], len(each["reached"]))
        for module, line in each["reached"]:
            reaches[module, line].append(catcher)
    return dict(reaches)


def catchers_of(mutant: Mutant, reaches: Catchers) -> Sequence[Catcher]:
    """Return the tests or scopes that could catch a mutant, the most specific and fastest first.

    These are the ones that execute its statement or, for a constant, anything in its module.
    """
    probe = probe_of(mutant)
    found = {
        catcher
        for (module, line), catchers in reaches.items()
        if (module, line) == probe or (probe is None and module == mutant.page.name)
        for catcher in catchers
    }
    return sorted(
        found, key=lambda catcher: (catcher.breadth * (1 + catcher.seconds), catcher.name)
    )


def within_budget(catchers: Sequence[Catcher]) -> list[Catcher]:
    """Choose tests or scopes in order, skipping any that would exceed a mutant's time budget."""
    kept: list[Catcher] = []
    left = BUDGET_S
    for catcher in catchers:
        if catcher.seconds <= left:
            kept.append(catcher)
            left -= catcher.seconds
    return kept


def is_selected(mutant: Mutant, names: Sequence[str]) -> bool:
    """Return whether the mutant has one of the names or prefixes, as `target`. None select all."""
    starts = tuple(f"{name}{mark}" for name in names for mark in ":.")
    return not names or f"{mutant.name}:".startswith(starts)


def relevant_test_files(root: Path) -> list[str]:
    """Return the test files to run on mutants. Raises CommandError without tests or pytest."""
    if not (root / "tests").is_dir():
        raise CommandError(f"mutants need the tests of a checkout, and there are none in {root}")
    if find_spec("pytest") is None:
        raise CommandError("mutants need pytest: install malachi-model[dev], or run make setup")
    found = (path for path in files_of_tests(root) if path.name.startswith("test_"))
    own = (path for path in found if not path.relative_to(root).as_posix().startswith(OTHERS))
    return [
        str(path.relative_to(root))
        for path in own
        if imports_reference(path.read_text("utf-8-sig"))
    ]


def imports_reference(text: str) -> bool:
    """Return whether an unindented line imports the reference, or a module that runs it."""
    starts = [f"{word} {name}" for word in ("from", "import") for name in REACHES]
    return any(line.startswith(tuple(starts)) for line in text.splitlines())


def sources_hash(root: Path) -> str:
    """Return a hash of the Python version and of all the files that a mutation run depends on."""
    mark = hashlib.sha256(sys.version.encode())
    for floor in FLOORS:
        for path in sorted((root / floor).rglob("*")):
            if path.is_file() and "__pycache__" not in path.parts:
                mark.update(f"{path.relative_to(root)}\n".encode())
                mark.update(path.read_bytes())
    return mark.hexdigest()


SHARE = 0.95
"""The fraction of the tried mutants that must be killed for the run to pass."""


@dataclass(frozen=True, slots=True)
class MutantScore:
    """The results of a mutation run for the chosen mutants."""

    sites: MutantSets
    found: Mapping[str, Mapping[str, Any]]
    """The result of each mutant that was tried, by name."""
    listed: tuple[Survivor, ...]
    is_whole: bool
    """Whether both tests and searches were run. Only then does a surviving mutant fail the run."""
    has_share: bool = True
    """Whether the run fails if too small a fraction of the mutants is killed.

    That fraction means nothing for a few mutants chosen by name.
    """

    @property
    def untried(self) -> list[Mutant]:
        """The chosen mutants that were not tried before the run ended."""
        return [mutant for mutant in self.sites.chosen if mutant.name not in self.found]

    def with_verdict(self, verdict: str, module: str | None = None) -> list[Mutant]:
        """Return the chosen mutants that have this verdict, in one module or in all."""
        return [
            mutant
            for mutant in self.sites.chosen
            if self.found.get(mutant.name, {}).get("verdict") == verdict
            and module in {None, mutant.page.name}
        ]

    def kill_rate(self, module: str | None = None) -> float | None:
        """Return killed / (killed + survived), or None. Mutants that only raise are not counted."""
        killed = len(self.with_verdict("killed", module))
        survived = len(self.with_verdict("survived", module))
        return killed / (killed + survived) if killed + survived else None

    def modules(self) -> list[str]:
        """Return the names of the modules that the chosen mutants are in."""
        return sorted({mutant.page.name for mutant in self.sites.chosen})

    def survivor_reasons(self) -> dict[str, str]:
        """Map each mutant in `survivors.toml` to the reason why it survives."""
        return {each.name: each.reason for each in self.listed}

    def new_survivors(self) -> list[Mutant]:
        """Return the surviving mutants that `survivors.toml` does not list."""
        listed = self.survivor_reasons()
        return [mutant for mutant in self.with_verdict("survived") if mutant.name not in listed]

    def problems(self) -> list[str]:
        """Return why the run fails, such as an unlisted survivor or too low a kill rate.

        Only a run with both tests and scopes can have such problems.
        """
        if not self.is_whole:
            return []
        others = outdated_survivors(self.listed, self.sites.mutants)
        lines = [f"survives and is not listed: {each.name}" for each in self.new_survivors()]
        lines += [f"listed and no mutant, or another by now: {name}" for name in others]
        for each in self.listed:
            if each.name in self.sites.refused:
                lines.append(f"listed, and refused by mypy or import: {each.name}")
            entry = self.found.get(each.name)
            if entry is not None and entry["verdict"] != "survived":
                lines.append(f"listed and noticed by {entry['by']}: {each.name}")
        share = self.kill_rate()
        if self.has_share and share is not None and share < SHARE and not self.untried:
            lines.append(f"the share is {share:.1%}, less than {SHARE:.0%}")
        return lines

    def kill_counts(self) -> list[tuple[str, int]]:
        """Count the killed mutants by how they were caught, the most frequent way first."""
        ways = Counter(self.found[mutant.name]["how"] for mutant in self.with_verdict("killed"))
        return sorted(ways.items(), key=lambda pair: (-pair[1], pair[0]))


def as_json(result: MutantScore, seed: int, problems: Sequence[str]) -> dict[str, object]:
    """Return the report of a mutation run as a JSON object."""
    reasons = result.survivor_reasons()
    return {
        "seed": seed,
        "sites": len(result.sites.mutants),
        "refused": len(result.sites.refused),
        "chosen": len(result.sites.chosen),
        "killed": len(result.with_verdict("killed")),
        "survived": len(result.with_verdict("survived")),
        "raised": len(result.with_verdict("raised")),
        "share": result.kill_rate(),
        "mutants": [
            {
                "name": mutant.name,
                "line": mutant.line,
                "change": mutant.change,
                **result.found[mutant.name],
                "reason": reasons.get(mutant.name),
            }
            for mutant in result.sites.chosen
            if mutant.name in result.found
        ],
        "untried": [mutant.name for mutant in result.untried],
        "problems": list(problems),
    }
