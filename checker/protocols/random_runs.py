"""The random runs of `check` and `simulate`: who plays them, and how their result is told."""

import json
import math
import shlex
from abc import ABC, abstractmethod
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from itertools import count, takewhile
from pathlib import Path
from typing import Any, ClassVar, NamedTuple

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.malachi.cluster.registry import ACTS
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.scopes.naming import (
    changed_settings,
    name_of_run,
    settings_named,
    with_repairs,
)
from malachi_model.checker.model.parallel.campaign import ClusterSampler, Sample, Sampler, Tally
from malachi_model.checker.model.scopes.scopes import scope_with
from malachi_model.checker.report.malachi.runs.counterexamples import (
    displayed_trace,
    save_trace,
    trace_json,
)
from malachi_model.checker.report.malachi.runs.known_causes import UNLISTED_HARM
from malachi_model.checker.report.searches import blame, failure_report
from malachi_model.checker.scope_files.name_parts import RUN
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.report import Report, Trace
from malachi_model.checker.support.errors import InternalError
from malachi_model.checker.support.output import complain, replace_file
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import the_protocol
from malachi_model.checker.support.wording import counted
from malachi_model.checker.versions.own_rules import OWN

Playing = Callable[[Sequence[Sample]], Generator[tuple[int, Tally]]]
"""Plays samples, and yields the index and the tally of each as it ends."""
SAMPLE = 50
"""How many seeds are handed to a core at once. Its fork costs as much as three runs."""


def make_samples(sampler: Sampler, seeds: range, deadline: float | None = None) -> list[Sample]:
    """Divide seeds into samples: the batches of random runs that a core plays at a time."""
    parts = (seeds[at : at + SAMPLE] for at in range(0, len(seeds), SAMPLE))
    return [sampler.sample(each, deadline) for each in parts]


def sum_tallies(ended: Mapping[int, Tally]) -> Tally:
    """Sum the tallies, keyed by batch index, up to and including one that ends the runs."""
    last = min((at for at, tally in ended.items() if tally.is_last), default=math.inf)
    return Tally.sum_of(tally for at, tally in ended.items() if at <= last)


def is_failure_settled(ended: Mapping[int, Tally]) -> bool:
    """Return whether a sample has failed, and all samples with a lower index have ended.

    Waiting for those keeps the failing seed the same on any number of cores.
    """
    return any(ended[at].is_last for at in takewhile(ended.__contains__, count()))


def is_time_up(ended: Mapping[int, Tally]) -> bool:
    """Return whether a sample began too late for any run, and all before it have ended."""
    return any(not ended[at].runs for at in takewhile(ended.__contains__, count()))


def play_all(samples: Sequence[Sample], playing: Playing, earlier: int = 0) -> Tally:
    """Play batches of random runs, up to the first that fails or is too late; return their total.

    `earlier` runs count as progress.
    """
    ended: dict[int, Tally] = {}
    with METER.running(counted(earlier, "random run")), closing(playing(samples)) as tallies:
        for at, tally in tallies:
            ended[at] = tally.after_experiments()
            METER.advance(samples[at])
            METER.show(counted(earlier + sum(it.runs for it in ended.values()), "random run"))
            if is_failure_settled(ended) or is_time_up(ended):
                break
    return sum_tallies(ended)


class ShrunkRun(NamedTuple):
    """A failing run as a scope that has only this run, and the search that confirms it."""

    scope: Scope
    report: Report

    @property
    def trace(self) -> Trace:
        """The counterexample."""
        assert self.report.trace is not None, "the search has confirmed it"
        return self.report.trace


class NearFailure(NamedTuple):
    """A failing run near an edit, which its seed alone does not play again."""

    shrunk: Any
    """The run in the form that the protocol's sampler shrinks it to."""
    again: str
    """The command that finds it again."""


@dataclass(frozen=True)
class Sampled(ABC):
    """The result of one command's random runs of one protocol."""

    unit: ClassVar[str]
    """What `Tally.acts` counts."""
    adjective: str
    options: str
    """Both as in `Protocol`."""
    tally: Tally
    is_complete: bool
    """Whether all runs that were asked for have ended."""
    repairs: tuple[str, ...] = ()
    near: NearFailure | None = None

    @property
    def again(self) -> str:
        """The command that plays the failing run again."""
        if self.near is not None:
            return self.near.again
        return self._command(self.tally.failing)

    def _command(self, seed: int | None) -> str:
        if OWN.files:  # only `check` takes them
            files = shlex.join(OWN.options)
            return f"malachi-model check -x{self.options} --first-seed {seed} {files}"
        return f"malachi-model simulate{self.options} --seed {seed} --runs 1"

    def seed_lines(self) -> Iterator[str]:
        """Yield a line for each further failing run, and for each with an unlisted harm."""
        for seed in sorted(self.tally.alarms - {self.tally.failing}):
            yield f"Seed {seed} violates an invariant: {self._command(seed)}"
        for seed in sorted(set(self.tally.unlisted) - {self.tally.failing, *self.tally.alarms}):
            yield f"Seed {seed} has {UNLISTED_HARM}: {self._command(seed)}"

    @property
    def sentence(self) -> str:
        """What the scope of the failing run is."""
        if self.near is not None:
            return "a further random run after the edit, shrunk"
        return f"the random run of seed {self.tally.failing}, shrunk"

    def announce(self) -> None:
        """Say on standard error which run has failed, before the wait for its shrinking."""
        run = "a further run after the edit, from" if self.near else "the random run of"
        then = "Shrinking it; Ctrl-C reports it as it is by then."
        if self.tally.goes_on:
            then = "The runs go on; Ctrl-C or -x ends them here."
        complain(
            f"{run} seed {self.tally.failing} violates an invariant"
            f" of {the_protocol(self.adjective)}",
            [f"See it again: {self.again}", then],
        )
        if not self.tally.goes_on:
            METER.show("shrinking the counterexample")

    def shrink_failure(self, folder: Path | None = None) -> ShrunkRun | None:
        """Shrink any failing run, confirm it with a search, and save it if a folder is given."""
        if self.tally.failing is None:
            return None
        scope = self._shrunk_scope(self.tally.failing)
        report = _replayed(scope)
        if report.trace is None:
            raise InternalError(f"no search confirms {scope.sentence}: {scope.command}")
        if folder is not None:
            self.save(ShrunkRun(scope, report), folder)
        return ShrunkRun(scope, report)

    def lines(self) -> Iterator[str]:
        """Yield how many random runs were played, and whether one broke an invariant."""
        tally = self.tally
        runs = f"{counted(tally.runs, 'random run')} of {the_protocol(self.adjective)}"
        if tally.failing is not None:
            yield f"Sampled: {runs}. The run with seed {tally.failing} violates an invariant."
            yield f"Replay it: {self.again}"
        elif not self.is_complete:
            yield f"Sampled: {runs}, which is fewer than were requested."
        else:
            bugs = " apart from the known bugs" if tally.bugs else ""
            bugs += " and an unlisted one" if tally.unlisted else ""
            yield f"Sampled, which proves nothing: {runs} violated no invariant{bugs}."

    def as_json(self) -> dict[str, object]:
        """Return the result as the value of the field `sampled` in a JSON report."""
        return {
            "repairs": list(self.repairs),
            "runs": self.tally.runs,
            "acts": self.tally.acts,
            "is_complete": self.is_complete,
            "holes": dict(sorted(self.tally.bugs.items())),
            "unlisted_seeds": sorted(self.tally.unlisted),
            "failing_seed": self.tally.failing,
            "further_failing_seeds": sorted(self.tally.alarms - {self.tally.failing}),
        }

    def race_lines(self) -> Iterator[str]:
        """Yield a table of the races that the runs reached, if they count them."""
        yield from ()

    def cost_lines(self) -> Iterator[str]:
        """Yield a table of what each kind of request has sent on average, if the runs count it."""
        yield from ()

    @abstractmethod
    def _shrunk_scope(self, seed: int) -> Scope:
        """Return the scope that consists of a shrunk form of a seed's failing run."""

    @abstractmethod
    def save(self, failure: ShrunkRun, folder: Path) -> str:
        """Write the failing run to a folder, and return a line that names the files."""

    @abstractmethod
    def failure_lines(self, failure: ShrunkRun) -> Iterator[str]:
        """Yield the failing run as `simulate` shows it."""

    @abstractmethod
    def walk_json(self, failure: ShrunkRun | None) -> dict[str, object]:
        """Return the fields `scope`, `unfired_rules` and any `trace` of `simulate`'s report."""


@dataclass(frozen=True)
class ClusterSampled(Sampled):
    """The result of random runs of Malachi's protocol, with any repairs."""

    unit = "action"
    callers: str = "documented"

    def _shrunk_scope(self, seed: int) -> Scope:
        sampler = ClusterSampler(frozenset(self.repairs), self.callers)
        run = self.near.shrunk if self.near else sampler.shrink_run(seed)
        # A search judges more invariants than most random runs do, so it can fail before the end.
        if (trace := _replayed(self._scope_of(run)).trace) is not None:
            cut = replace(run, steps=run.steps[: len(trace.moves)] or run.steps)
            # The shorter run has another final check, so the experiments may excuse it.
            if cut != run and _replayed(self._scope_of(cut)).trace is not None:
                run = cut
        return self._scope_of(run)

    def _scope_of(self, run: Script) -> Scope:
        scope = scope_with(name_of_run(run, frozenset(self.repairs)), self.sentence)
        assert scope is not None, "the name of a run can be read"
        return scope

    def save(self, failure: ShrunkRun, folder: Path) -> str:
        """Write the failing run as a case and as a scope."""
        from malachi_model.checker.model.cases.case_types import Setup  # noqa: PLC0415 - slow to import

        scope, stem = failure.scope, folder / f"seed-{self.tally.failing}"
        save_trace(folder, stem.name, scope.sentence, Setup(scope.name), scope, failure.trace)
        self._save_script(folder, scope)
        return f"Saved as a case in {stem}.toml, and as a scope in {stem}.scope.txt"

    def _save_script(self, folder: Path, failure: Scope) -> None:
        """Write the failing run as entries that can be appended to `scopes.toml`."""
        settings, name = settings_named(failure.name), f"client-seed-{self.tally.failing}"
        assert settings is not None, "a run is a script"
        lines = [f"[{name}.world.script]"]
        for key, value in changed_settings(settings.script).items():
            lines.append(f"{key} = {json.dumps(value, indent=4 if key == 'steps' else None)}")
        scope = name
        if self.repairs:  # only a name with today's callers can have local fixes
            callers = "" if self.callers == "documented" else f":callers={self.callers}"
            scope = with_repairs(name + callers, self.repairs)
        lines += [
            "",
            f"[{json.dumps(scope)}]",
            f'sentence = "{failure.sentence}"',
            'level = "quick"',
        ]
        replace_file(folder / f"seed-{self.tally.failing}.scope.txt", "\n".join(lines) + "\n")

    def failure_lines(self, failure: ShrunkRun) -> Iterator[str]:
        """Yield the failing run as `check` shows it."""
        return failure_report.failure_lines(blame.with_controls([failure]), is_named=True)

    def walk_json(self, failure: ShrunkRun | None) -> dict[str, object]:
        """Return the acts that never ran, and any failing run with the name that replays it."""
        unfired = [
            name for name, act in ACTS.items() if act.kind and name not in self.tally.reached
        ]
        if failure is None:
            return {"scope": RUN, "unfired_rules": unfired}
        trace = trace_json(displayed_trace(failure.scope, failure.trace))
        return {"scope": failure.scope.name, "unfired_rules": unfired, "trace": trace}


def _replayed(scope: Scope) -> Report:
    """Search a scope of one run. An interrupt must not lose its violation."""
    return REQUEST.outlast(lambda: search(scope.build()))
