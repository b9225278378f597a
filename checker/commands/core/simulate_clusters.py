"""`malachi-model simulate` without a scope: random runs of whole clusters, for as long as asked."""

import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from malachi_model.checker.check.summary import pass_claim
from malachi_model.checker.model.common.own_design import (
    own_items,
    with_overruled,
)
from malachi_model.checker.model.parallel.campaign import Sample, Tally
from malachi_model.checker.protocols import random_runs
from malachi_model.checker.protocols.protocols import Protocol
from malachi_model.checker.protocols.random_runs import (
    Playing,
    Sampled,
    ShrunkRun,
)
from malachi_model.checker.registry import OPTIONS
from malachi_model.checker.report.common.endings import end_with_json, end_with_verdict
from malachi_model.checker.report.searches.long_runs import abridged
from malachi_model.checker.report.searches.search_verdicts import unfinished
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import Format, say
from malachi_model.checker.support.processes import REQUEST, cores, map_in_workers
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.shards import Shard
from malachi_model.checker.support.shrinking import limits_of_shrinking
from malachi_model.checker.support.verdicts import (
    Checklist,
    Failed,
    Item,
    Passed,
    Untested,
    the_protocol,
)
from malachi_model.checker.support.wording import counted
from malachi_model.checker.versions.watched_edits import WatchedEdits

RUNS = 2_000
"""The number of runs if neither a number nor a time is given."""
ROUND = 20_000
"""How many seeds are handed out at once, which bounds the memory."""
ENDLESS = 1 << 48


@dataclass(frozen=True, slots=True)
class Simulating:
    """The random runs that a command line asks for."""

    protocol: Protocol
    first: int
    runs: int | None
    max_seconds: float | None
    shard: Shard | None
    is_verbose: bool = False

    def run(self, address: str | None, folder: Path | None, form: Format) -> Exit:
        """Play the runs here or on a scheduler's workers, report them, and return the exit code."""
        begun = time.monotonic()
        edits = WatchedEdits(can_probe=address is None)
        with edits.probing(), ExitStack() as stack:
            playing: Playing = partial(map_in_workers, Sample.play, workers=cores())
            if address is not None:
                playing = stack.enter_context(OPTIONS.part("simulate --scheduler")(address))
            stack.enter_context(REQUEST)
            tally, is_complete = self._play(playing)
        seconds = time.monotonic() - begun
        METER.skip_rest()
        METER.show("writing the report" if tally.failing is None else "shrinking the failing run")
        sampled = self.protocol.sampled(tally, is_complete=is_complete)
        with REQUEST:  # an interrupt only ends the shrinking
            failure = sampled.shrink_failure()
        saved = [sampled.save(failure, folder)] if failure and folder else []
        checklist = self._checklist(sampled, failure, edits)
        if form == "json":
            return end_with_json(checklist, "simulate", self._as_json(sampled, failure, seconds))
        for line in (*self._run_lines(sampled, failure), *saved):
            say(line)
        totals = f"{counted(tally.runs, 'run')}, {counted(tally.acts, sampled.unit)}"
        say(f"Sampled: {totals}, from seed {self.first}, {seconds:.1f} s")
        return end_with_verdict(checklist)

    def _play(self, playing: Playing) -> tuple[Tally, bool]:
        """Play until the seeds or the time are used up, a run fails, or an interrupt comes.

        Return the tally, and whether all runs that were asked for have ended.
        """
        count = self.runs or (ENDLESS if self.max_seconds else RUNS)
        seeds = range(self.first, self.first + count)
        seeds = seeds[self.shard.number - 1 :: self.shard.total] if self.shard else seeds
        if not seeds:
            raise CommandError(f"{self.shard} has no seeds: give more --runs", Exit.NOTHING)
        total = Tally()
        deadline = self.max_seconds and time.time() + self.max_seconds
        amount = counted(len(seeds), "random run")
        if count == ENDLESS:
            amount = f"{self.max_seconds:g} s of random runs"
        protocol = the_protocol(self.protocol.adjective)
        METER.announce(f"simulating {amount} of {protocol}, from seed {self.first}")
        if self.max_seconds:
            METER.expect_end(self.max_seconds)
        while total.runs < len(seeds) and total.failing is None:
            some = seeds[total.runs : total.runs + ROUND]
            samples = random_runs.make_samples(self.protocol.sampler(), some, deadline)
            later = len(seeds) - total.runs - len(some)
            METER.expect({"later rounds": later, **{it: len(it.seeds) for it in samples}})
            tally = random_runs.play_all(samples, playing, total.runs)
            total = Tally.sum_of((total, tally))
            if tally.runs < len(some):
                break
        is_time_up = count == ENDLESS and time.time() > (deadline or 0) and not REQUEST.is_made
        return total, total.runs == len(seeds) or (is_time_up and total.runs > 0)

    def _as_json(
        self, sampled: Sampled, failure: ShrunkRun | None, seconds: float
    ) -> dict[str, object]:
        is_cut_short = not (sampled.is_complete or failure or REQUEST.is_made)
        return {
            **sampled.walk_json(failure),
            "verdict": "broken" if failure else "unbroken",
            "seed": self.first,
            "walks": sampled.tally.runs,
            "steps": sampled.tally.steps,
            "rests": 0,
            "seconds": round(seconds, 3),
            "goals": [],
            "stopped_by": "max_seconds" if is_cut_short and self.max_seconds else None,
            "sampled": sampled.as_json(),
            **(self.shard.as_json() if self.shard else {}),
        }

    def _run_lines(self, sampled: Sampled, failure: ShrunkRun | None) -> Iterator[str]:
        """Yield what the runs have met, and any failing run."""
        for bug, runs in sampled.tally.bugs.most_common():
            yield f"  {bug} ended {counted(runs, 'run')}"
        yield from sampled.seed_lines()
        if self.is_verbose:
            yield from sampled.race_lines()
            yield from sampled.cost_lines()
        if failure is not None:
            yield from abridged(sampled.failure_lines(failure), None)
            return
        for name, replies in self.protocol.new_requests(sampled.tally).items():
            yield f"The {name} was answered {counted(replies, 'time')}."

    def _checklist(
        self, sampled: Sampled, failure: ShrunkRun | None, edits: WatchedEdits
    ) -> Checklist:
        """Return the checklist of the runs."""
        tally, name = sampled.tally, "the random runs"
        limits = [f"{self.shard.partial_warning().capitalize()}."] if self.shard else []
        limits += self.protocol.own_design_limits()
        next_step = ""
        item: Item
        if failure is not None:
            reason = f"the run with seed {tally.failing} violates {failure.trace.law.name}"
            item = Failed(name, reason, "broken")
            limits += limits_of_shrinking()
            next_step = f"To replay it: {sampled.again}"
        elif sampled.is_complete:
            item = Passed(name, tally.runs, "random run")
            limits.append("Random runs can miss bugs.")
        else:
            item = unfinished(name, f"they stopped early, after {counted(tally.runs, 'run')}")
        items: list[Item] = [item]
        if isinstance(item, Passed):
            ran_target, is_partial = not self.protocol.is_of_malachi, self.shard is not None
            items += own_items(tally.evidence, ran_target=ran_target, is_optional=is_partial)
            if any(isinstance(it, Untested) and not it.is_optional for it in items):
                next_step = "check the guards of your invariant, or give more --runs."
            items += edits.untested(tally.evidence)
        for request, replies in self.protocol.new_requests(tally).items():
            if not replies and failure is None:
                reason = "no run got a reply to it, other than `unavailable`"
                items.append(Untested(f"the {request}", reason, kind="not exercised"))
                next_step = "give more --runs, and check that the frontend handles the request."
        protocol = self.protocol.title
        claim = pass_claim(has_known_bugs=bool(tally.bugs), causes=tally.bugs)
        checklist = Checklist(protocol, claim, items, " ".join(limits), next_step)
        return with_overruled(checklist, tally.evidence)
