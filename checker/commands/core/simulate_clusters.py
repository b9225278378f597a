"""`malachi-model simulate` without a scope: random runs of whole clusters, for as long as asked."""

import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from malachi_model.checker.commands.core import random_runs
from malachi_model.checker.commands.core.random_runs import Playing, Sampled
from malachi_model.checker.commands.options import Format
from malachi_model.checker.model.cluster.cluster import ACTS
from malachi_model.checker.model.sampling.campaign import Protocol, Tally
from malachi_model.checker.model.scopes.naming import RUN
from malachi_model.checker.report import counterexamples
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


@dataclass(frozen=True, slots=True)
class Simulating:
    """The random runs that a command line asks for."""

    repairs: tuple[str, ...]
    first: int
    runs: int | None
    max_seconds: float | None
    shard: Shard | None

    def run(self, address: str | None, folder: Path | None, form: Format) -> Exit:
        """Play the runs here or on a scheduler's workers, report them, and return the exit code."""
        begun = time.monotonic()
        with ExitStack() as stack:
            playing = random_runs.local_player(cores())
            if address is not None:
                from malachi_model.checker.commands.tools.shared_check import connect_player  # noqa: PLC0415 - rarely needed

                playing = stack.enter_context(connect_player(address))
            stack.enter_context(REQUEST)
            sampled = self._play(playing)
        self._report(sampled, folder, form, time.monotonic() - begun)
        if sampled.tally.failing is not None:
            return Exit.BROKEN
        return Exit.OK if sampled.is_complete else Exit.UNFINISHED

    def _play(self, playing: Playing) -> Sampled:
        """Play until the seeds or the time are used up, a run fails, or an interrupt comes."""
        count = self.runs or (ENDLESS if self.max_seconds else RUNS)
        seeds = range(self.first, self.first + count)
        seeds = seeds[self.shard.number - 1 :: self.shard.total] if self.shard else seeds
        if not seeds:
            raise CommandError(f"{self.shard} has no seeds: give more --walks", Exit.NOTHING)
        protocol, total = Protocol(frozenset(self.repairs)), Tally()
        deadline = self.max_seconds and time.time() + self.max_seconds
        while total.runs < len(seeds) and total.failing is None:
            some = seeds[total.runs : total.runs + ROUND]
            samples = random_runs.make_samples(protocol, some, deadline)
            tally = random_runs.play_all(samples, playing, total.runs)
            total = Tally.sum_of((total, tally))
            if tally.runs < len(some):
                break
        is_time_up = count == ENDLESS and time.time() > (deadline or 0) and not REQUEST.is_made
        return Sampled(protocol, total, total.runs == len(seeds) or (is_time_up and total.runs > 0))

    def _report(self, sampled: Sampled, folder: Path | None, form: Format, seconds: float) -> None:
        """Print the result; shrink and show any failing run, and save it if `folder` is set."""
        tally, failure = sampled.tally, sampled.shrink_failure()
        trace = failure and sampled.confirm(failure, folder).trace
        verdict = "broken" if trace else "unbroken"
        if form == "json":
            is_cut_short = not (sampled.is_complete or trace or REQUEST.is_made)
            content: dict[str, object] = {
                "scope": failure.name if failure else RUN,
                "verdict": verdict,
                "seed": self.first,
                "walks": tally.runs,
                "steps": tally.steps,
                "rests": 0,
                "seconds": round(seconds, 3),
                "goals": [],
                "unfired_rules": [it for it in ACTS if ACTS[it].kind and it not in tally.reached],
                "stopped_by": "max_seconds" if is_cut_short and self.max_seconds else None,
            }
            if failure and trace:
                shown = counterexamples.displayed_trace(failure, trace)
                content["trace"] = counterexamples.trace_json(shown)
            shard = self.shard.as_json() if self.shard else {}
            write_json("simulate", content | sampled.as_json() | shard)
            return
        for hole, runs in tally.holes.most_common():
            say(f"  {hole} ended {counted(runs, 'run')}")
        if failure and trace:
            say(counterexamples.trace_report(failure, trace, failure.command))
        if failure and folder:
            stem = folder / f"seed-{tally.failing}"
            say(f"Saved as a case in {stem}.toml, and as a scope in {stem}.scope.txt")
        for line in (*sampled.lines(), *([self.shard.partial_warning()] if self.shard else ())):
            say(line)
        totals = f"{counted(tally.runs, 'run')}, {counted(tally.acts, 'act')}"
        word = verdict if trace or sampled.is_complete else "unfinished"
        say(f"{word}: {totals}, from seed {self.first}, {seconds:.1f} s")
