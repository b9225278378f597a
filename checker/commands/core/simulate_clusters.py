"""`malachi-model simulate` without a scope: random runs of whole clusters, for as long as asked."""

import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from malachi_model.checker.commands.core import random_runs
from malachi_model.checker.commands.core.check_report import edit_lines, failure_lines
from malachi_model.checker.commands.core.random_runs import Playing, Sampled, TargetSampled
from malachi_model.checker.commands.options import Format
from malachi_model.checker.model.cluster.cluster import ACTS
from malachi_model.checker.model.sampling.campaign import Protocol, Tally, TargetProtocol
from malachi_model.checker.model.scopes.naming import RUN
from malachi_model.checker.report import counterexamples, target_runs
from malachi_model.checker.support import edits
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import say, write_json
from malachi_model.checker.support.processes import REQUEST, cores
from malachi_model.checker.support.shards import Shard
from malachi_model.checker.support.wording import counted

RUNS = 2_000
"""The number of runs if neither a number nor a time is given."""
ROUND = 20_000
"""How many seeds are handed out at once, which bounds the memory."""
ENDLESS = 1 << 48


class Shown(NamedTuple):
    """The parts of the report that depend on the protocol."""

    scope: str
    lines: list[str]
    unfired: list[str]
    trace: dict[str, object] | None = None
    """The counterexample as JSON."""


@dataclass(frozen=True, slots=True)
class Simulating:
    """The random runs that a command line asks for."""

    repairs: tuple[str, ...]
    first: int
    runs: int | None
    max_seconds: float | None
    shard: Shard | None
    is_target: bool = False
    is_verbose: bool = False

    def run(self, address: str | None, folder: Path | None, form: Format) -> Exit:
        """Play the runs here or on a scheduler's workers, report them, and return the exit code."""
        begun = time.monotonic()
        protocol = random_runs.TARGET if self.is_target else Protocol(frozenset(self.repairs))
        with ExitStack() as stack:
            playing = random_runs.local_player(cores())
            if address is not None:
                from malachi_model.checker.commands.tools.shared_check import connect_player  # noqa: PLC0415 - rarely needed

                playing = stack.enter_context(connect_player(address))
            stack.enter_context(REQUEST)
            played = self._play(protocol, playing)
        seconds = time.monotonic() - begun
        sampled: Sampled | TargetSampled
        if isinstance(protocol, TargetProtocol):
            sampled = TargetSampled(protocol, *played)
            shown = show_target_runs(sampled, folder, is_verbose=self.is_verbose)
        else:
            sampled = Sampled(protocol, *played)
            shown = show_runs(sampled, folder)
        self._report(sampled, shown, form, seconds)
        if sampled.tally.failing is not None:
            return Exit.BROKEN
        return Exit.OK if sampled.is_complete else Exit.UNFINISHED

    def _play(self, protocol: Protocol | TargetProtocol, playing: Playing) -> tuple[Tally, bool]:
        """Play until the seeds or the time are used up, a run fails, or an interrupt comes.

        Return the tally, and whether all runs that were asked for have ended.
        """
        count = self.runs or (ENDLESS if self.max_seconds else RUNS)
        seeds = range(self.first, self.first + count)
        seeds = seeds[self.shard.number - 1 :: self.shard.total] if self.shard else seeds
        if not seeds:
            raise CommandError(f"{self.shard} has no seeds: give more --walks", Exit.NOTHING)
        total = Tally()
        deadline = self.max_seconds and time.time() + self.max_seconds
        while total.runs < len(seeds) and total.failing is None:
            some = seeds[total.runs : total.runs + ROUND]
            samples = random_runs.make_samples(protocol, some, deadline)
            tally = random_runs.play_all(samples, playing, total.runs)
            total = Tally.sum_of((total, tally))
            if tally.runs < len(some):
                break
        is_time_up = count == ENDLESS and time.time() > (deadline or 0) and not REQUEST.is_made
        return total, total.runs == len(seeds) or (is_time_up and total.runs > 0)

    def _report(
        self, sampled: Sampled | TargetSampled, shown: Shown, form: Format, seconds: float
    ) -> None:
        """Print the result of the runs, with what is shown of them."""
        tally = sampled.tally
        verdict = "unbroken" if tally.failing is None else "broken"
        is_ended = sampled.is_complete or tally.failing is not None
        if form == "json":
            is_cut_short = not (is_ended or REQUEST.is_made)
            content: dict[str, object] = {
                "scope": shown.scope,
                "verdict": verdict,
                "seed": self.first,
                "walks": tally.runs,
                "steps": tally.steps,
                "rests": 0,
                "seconds": round(seconds, 3),
                "goals": [],
                "unfired_rules": shown.unfired,
                "stopped_by": "max_seconds" if is_cut_short and self.max_seconds else None,
            }
            if shown.trace is not None:
                content["trace"] = shown.trace
            shard = self.shard.as_json() if self.shard else {}
            write_json("simulate", content | sampled.as_json() | shard)
            return
        for line in (*shown.lines, *sampled.lines()):
            say(line)
        if self.shard:
            say(self.shard.partial_warning())
        acts = counted(tally.acts, "request" if self.is_target else "act")
        totals = f"{counted(tally.runs, 'run')}, {acts}, from seed {self.first}"
        say(f"{verdict if is_ended else 'unfinished'}: {totals}, {seconds:.1f} s")


def show_runs(sampled: Sampled, folder: Path | None) -> Shown:
    """Name the holes that ended runs. Shrink any failing run, and save it if `folder` is set."""
    tally, failure = sampled.tally, sampled.shrink_failure()
    lines = [f"  {hole} ended {counted(runs, 'run')}" for hole, runs in tally.holes.most_common()]
    unfired = [it for it in ACTS if ACTS[it].kind and it not in tally.reached]
    if failure is None:
        return Shown(RUN, lines, unfired)
    report = sampled.confirm(failure, folder)
    assert report.trace is not None
    lines += failure_lines([(failure, report)], is_named=True)
    if folder is not None:
        stem = folder / f"seed-{tally.failing}"
        lines.append(f"Saved as a case in {stem}.toml, and as a scope in {stem}.scope.txt")
    as_json = counterexamples.trace_json(counterexamples.displayed_trace(failure, report.trace))
    return Shown(failure.name, lines, unfired, as_json)


def show_target_runs(sampled: TargetSampled, folder: Path | None, *, is_verbose: bool) -> Shown:
    """Count the races if asked to. Shrink any failing run, and save it if `folder` is set."""
    lines = list(sampled.race_lines()) if is_verbose else []
    failure = sampled.shrink_failure()
    if failure is None:
        return Shown("target", lines, [])
    lines += target_runs.counterexample_lines(failure)
    lines += edit_lines(edits.edited_definitions())
    if folder is not None:
        lines.append(f"Saved as a case in {sampled.save(failure, folder)}")
    return Shown("target", lines, [], target_runs.counterexample_json(failure))
