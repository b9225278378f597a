"""The random runs of `check` and `simulate`: who plays them, and how their result is told."""

import json
import math
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from itertools import count, takewhile
from pathlib import Path

from malachi_model.checker.model.calls.repairs import REPAIRS
from malachi_model.checker.model.cluster.settings import Script
from malachi_model.checker.model.network.races import RACES
from malachi_model.checker.model.network.random_runs import Run
from malachi_model.checker.model.network.scope_runs import format_state, model_of_run
from malachi_model.checker.model.sampling.campaign import Protocol, Sample, Tally, TargetProtocol
from malachi_model.checker.model.scopes.naming import (
    changed_settings,
    name_of_run,
    settings_named,
    with_repairs,
)
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.model.scopes.scopes import scope_with
from malachi_model.checker.report.counterexamples import SavedTrace, save_trace
from malachi_model.checker.report.target_runs import save_run, script_lines
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.errors import InternalError
from malachi_model.checker.support.output import progress_line, write_file
from malachi_model.checker.support.processes import map_in_workers
from malachi_model.checker.support.wording import counted

Playing = Callable[[Sequence[Sample]], Generator[tuple[int, Tally], None, None]]
"""Plays samples, and yields the index and the tally of each as it ends."""
DOCUMENTED = Protocol(frozenset())
REPAIRED = Protocol(frozenset(REPAIRS))
TARGET = TargetProtocol()
SAMPLE = 50
"""How many seeds are handed to a core at once. Its fork costs as much as three runs."""


def make_samples(
    protocol: Protocol | TargetProtocol, seeds: range, deadline: float | None = None
) -> list[Sample]:
    """Divide seeds into samples: the batches of random runs that a core plays at a time."""
    parts = (seeds[at : at + SAMPLE] for at in range(0, len(seeds), SAMPLE))
    return [protocol.sample(each, deadline) for each in parts]


def local_player(workers: int) -> Playing:
    """Return a function that plays batches of random runs on `workers` local cores."""

    def play(samples: Sequence[Sample]) -> Generator[tuple[int, Tally], None, None]:
        yield from map_in_workers(Sample.play, samples, workers)

    return play


def sum_tallies(ended: Mapping[int, Tally]) -> Tally:
    """Sum the tallies, keyed by batch index, up to and including the first failing batch."""
    last = min((at for at, tally in ended.items() if tally.failing is not None), default=math.inf)
    return Tally.sum_of(tally for at, tally in ended.items() if at <= last)


def is_failure_settled(ended: Mapping[int, Tally]) -> bool:
    """Return whether a sample has failed, and all samples with a lower index have ended.

    Waiting for those keeps the failing seed the same on any number of cores.
    """
    return any(ended[at].failing is not None for at in takewhile(ended.__contains__, count()))


def is_time_up(ended: Mapping[int, Tally]) -> bool:
    """Return whether a sample began too late for any run, and all before it have ended."""
    return any(not ended[at].runs for at in takewhile(ended.__contains__, count()))


def play_all(samples: Sequence[Sample], playing: Playing, earlier: int = 0) -> Tally:
    """Play batches of random runs, up to the first that fails or is too late; return their total.

    `earlier` runs count as progress.
    """
    ended: dict[int, Tally] = {}
    with progress_line() as show, closing(playing(samples)) as tallies:
        for at, tally in tallies:
            ended[at] = tally.after_experiments()
            if show is not None:
                show(counted(earlier + sum(it.runs for it in ended.values()), "random run"))
            if is_failure_settled(ended) or is_time_up(ended):
                break
    return sum_tallies(ended)


@dataclass(frozen=True, slots=True)
class Sampled:
    """The result of the random runs of one command."""

    protocol: Protocol
    tally: Tally
    is_complete: bool
    """Whether all runs that were asked for have ended."""

    @property
    def options(self) -> str:
        """The command-line options that select these repairs, such as ` --repaired`."""
        repairs = [each for each in REPAIRS if each in self.protocol.repairs]
        if len(repairs) == len(REPAIRS):
            return " --repaired"
        return f" --repairs {','.join(repairs)}" if repairs else ""

    def shrink_failure(self) -> Scope | None:
        """Shrink the failing run, and return it as a scope of one run; None if none failed."""
        if (seed := self.tally.failing) is None:
            return None
        run = self.protocol.shrink_run(seed)
        # A search judges more invariants than most random runs do, so it can fail before the end.
        if (trace := search(self._scope_of(run).build()).trace) is not None:
            run = replace(run, steps=run.steps[: len(trace.moves)] or run.steps)
        return self._scope_of(run)

    def _scope_of(self, run: Script) -> Scope:
        """Return the scope that consists of a shrunk form of the failing run."""
        name = name_of_run(run, self.protocol.repairs)
        scope = scope_with(name, f"the random run of seed {self.tally.failing}, shrunk")
        assert scope is not None, "the name of a run can be read"
        return scope

    def lines(self) -> Iterator[str]:
        """Yield how many random runs were played, and whether one broke an invariant."""
        kind = {"": "documented", " --repaired": "repaired"}.get(self.options, "partly repaired")
        return _verdict_lines(self, kind)

    def as_json(self) -> dict[str, object]:
        """Return the result of the random runs as the field `sampled` of a JSON report."""
        repairs = [each for each in REPAIRS if each in self.protocol.repairs]
        return {"sampled": {"repairs": repairs} | _tally_json(self)}

    def confirm(self, failure: Scope, folder: Path | None) -> Report:
        """Search the failing run to confirm it, save it to any `folder`, and return the report."""
        report = search(model := failure.build())
        if report.trace is None:
            raise InternalError(f"no search confirms {failure.sentence}: {failure.command}")
        if folder is not None:
            from malachi_model.checker.model.cases.case_types import Setup  # noqa: PLC0415 - slow to import

            named = f"seed-{self.tally.failing}", failure.sentence, Setup(failure.name)
            save_trace(folder, SavedTrace(*named, model, failure, report.trace))
            self._save_script(folder, failure)
        return report

    def _save_script(self, folder: Path, failure: Scope) -> None:
        """Write the failing run as entries that can be appended to `scopes.toml`."""
        world, name = settings_named(failure.name), f"client-seed-{self.tally.failing}"
        assert world is not None, "a scope has a world"
        assert world.script is not None, "a run is a script"
        lines = [f"[{name}.world.script]"]
        for key, value in changed_settings(world.script).items():
            lines.append(f"{key} = {json.dumps(value, indent=4 if key == 'steps' else None)}")
        scope = with_repairs(name, self.protocol.repairs) if self.protocol.repairs else name
        lines += [
            "",
            f"[{json.dumps(scope)}]",
            f'sentence = "{failure.sentence}"',
            'level = "quick"',
        ]
        write_file(
            folder / f"seed-{self.tally.failing}.scope.txt", "\n".join(lines) + "\n", parents=True
        )


@dataclass(frozen=True, slots=True)
class TargetSampled:
    """The result of one command's random runs of the target protocol."""

    protocol: TargetProtocol
    tally: Tally
    is_complete: bool
    """Whether all runs that were asked for have ended."""
    options: str = " --protocol target"

    def shrink_failure(self) -> Run | None:
        """Return the failing run, shrunk; None if none failed. `target_runs` shows it."""
        if (seed := self.tally.failing) is None:
            return None
        run = self.protocol.shrink_run(seed)
        if not run.broken:
            raise InternalError(f"the random run of seed {seed} fails, but not a second time")
        return run

    def save(self, failure: Run, folder: Path) -> Path:
        """Write the shrunk failing run to a folder as a case, and return the file."""
        seed = self.tally.failing
        about = f"the random run of seed {seed}, shrunk"
        return save_run(folder, failure, f"target-seed-{seed}", about)

    def failure_as_scope(self) -> tuple[Scope, Report] | None:
        """Return the shrunk failing run as a scope with one run, and its report; or None."""
        if (run := self.shrink_failure()) is None:
            return None
        seed = self.tally.failing
        model = model_of_run(f"target-seed-{seed}", run, script_lines(run))
        scope = Scope(
            model.name,
            f"the random run of seed {seed}, shrunk",
            lambda: model,
            show=format_state,
            is_target=True,
            again=f"malachi-model simulate{self.options} --seed {seed} --walks 1",
        )
        return scope, search(model)

    def lines(self) -> Iterator[str]:
        """Yield how many random runs were played, and whether one broke an invariant."""
        return _verdict_lines(self, "target")

    def race_lines(self) -> Iterator[str]:
        """Yield a table of how many runs reached each race, and in how many service was due."""
        tally = self.tally
        rows = [(name, tally.races[name], said) for name, said in RACES.items()]
        rows.append(("service", tally.served, "service was due after the last fault, and judged"))
        width = max(len(name) for name, _, _ in rows)
        yield f"{'reached':<{width}} {'runs':>9}"
        for name, runs, said in rows:
            yield f"{name:<{width}} {runs:>9,} {runs / max(tally.runs, 1):>6.1%}  {said}"

    def as_json(self) -> dict[str, object]:
        """Return the result of the random runs as the field `sampled` of a JSON report."""
        content = {"protocol": "target", "repairs": []} | _tally_json(self)
        races = {name: self.tally.races[name] for name in RACES}
        return {"sampled": content | {"races": races, "service_due": self.tally.served}}


def _verdict_lines(sampled: Sampled | TargetSampled, kind: str) -> Iterator[str]:
    tally = sampled.tally
    runs = f"{counted(tally.runs, 'random run')} of the {kind} protocol"
    if tally.failing is not None:
        yield f"Sampled: {runs}. That of seed {tally.failing} breaks an invariant."
        again = f"malachi-model simulate{sampled.options} --seed {tally.failing} --walks 1"
        yield f"Play it again: {again}"
    elif not sampled.is_complete:
        yield f"Sampled: {runs}, and not all that were asked for."
    else:
        holes = f" outside {counted(len(tally.holes), 'known hole')}" if tally.holes else ""
        yield f"Sampled, which proves nothing: {runs} broke no invariant{holes}."


def _tally_json(sampled: Sampled | TargetSampled) -> dict[str, object]:
    tally = sampled.tally
    return {
        "runs": tally.runs,
        "acts": tally.acts,
        "is_complete": sampled.is_complete,
        "holes": dict(sorted(tally.holes.items())),
        "failing_seed": tally.failing,
    }
