"""`conform servers --scheduler`: each thread of a Dask cluster plays one shard of the random runs.

A worker sends back only the schedule of a failing run. This machine plays it again, and shrinks it.
"""

from contextlib import closing
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from malachi_model.checker.conform.servers.builds import find_build
from malachi_model.checker.conform.servers.campaign import Outcome, Request, run_campaign
from malachi_model.checker.conform.servers.novelty import Novelty
from malachi_model.checker.conform.servers.schedules import Schedule
from malachi_model.checker.conform.servers.vm import MALACHI_DRIVER
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import Show
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.shards import Shard
from malachi_model.extensions.tools.distribution.scheduler import connect_scheduler


class Share(NamedTuple):
    """What one worker plays."""

    request: Request
    digests: dict[Path, str]
    """Of the builds that the user has named."""
    driver: Path | None
    """The user's own. Ours has another path on each worker."""

    def __str__(self) -> str:
        return str(self.request.shard)


class Played(NamedTuple):
    """A worker's outcome, and the kind, name and schedule of its failing run."""

    outcome: Outcome
    failing: tuple[str, str, Schedule] | None


def run_shared_campaign(request: Request, address: str) -> Outcome:
    """Do what `run_campaign` does, on the workers. Raises CommandError."""
    total = Outcome(request, find_build(request.checkout))
    failing = None
    with connect_scheduler(address) as scheduler, METER.running("playing on the workers"), REQUEST:
        shares = _shares(request, scheduler.threads)
        missing = len(shares)
        with closing(scheduler.run_all(_play, shares, None)) as answers:
            for _, (outcome, failing) in answers:
                missing -= 1
                total.include(outcome)
                if failing or total.undecided:
                    break
            else:
                total.is_interrupted = missing > 0
    if failing:
        _repeat_here(total, *failing)
    return total


def _shares(request: Request, threads: int) -> list[Share]:
    checkout = request.checkout.absolute()
    base = request.base and request.base.absolute()
    digests = {it: find_build(it).digest for it in (checkout, base) if it}
    driver = None if request.driver == MALACHI_DRIVER else request.driver.absolute()
    each = replace(request, checkout=checkout, base=base, jobs=1, shrinks=False)
    number, total = request.shard
    shards = (Shard(number + at * total, threads * total) for at in range(threads))
    return [
        Share(replace(each, shard=it, plays_stored=each.plays_stored and not at), digests, driver)
        for at, it in enumerate(shards)
    ]


def _play(share: Share, _show: Show) -> Played:
    for checkout, digest in share.digests.items():
        if find_build(checkout).digest != digest:
            raise CommandError(f"a worker has another build in {checkout}: copy yours there")
    outcome = run_campaign(replace(share.request, driver=share.driver or MALACHI_DRIVER))
    failing = None
    if failure := outcome.failure:
        failing = failure.task.kind, failure.task.name, failure.trial.run.schedule
    return Played(replace(outcome, failure=None, novelty=Novelty()), failing)


def _repeat_here(total: Outcome, kind: str, name: str, schedule: Schedule) -> None:
    again = run_campaign(replace(total.request, schedules=[(name, schedule)]))
    if failure := again.failure:
        total.failure = failure._replace(task=failure.task._replace(kind=kind))
    elif again.is_interrupted:
        total.is_interrupted = True
    else:
        reason = "it fails on a worker, but not here: use the same Erlang on all machines"
        total.undecided = again.undecided or (f"the {kind} ({name})", reason)
