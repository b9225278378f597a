"""`check_servers`, which does in Python what `malachi-model conform servers` does."""

from collections.abc import Collection, Iterable
from os import PathLike, fspath
from pathlib import Path

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.conform.servers.campaign import WHOLE, Request, run_campaign
from malachi_model.checker.conform.servers.causes import CAUSES
from malachi_model.checker.conform.servers.drawing import DEFAULT_MOVES, FAULTS, REQUESTS
from malachi_model.checker.conform.servers.reports import ServersResult, save_failure
from malachi_model.checker.conform.servers.schedules import read_schedule
from malachi_model.checker.conform.servers.vm import MALACHI_DRIVER
from malachi_model.checker.registry import OPTIONS
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import make_folder
from malachi_model.checker.support.processes import cores
from malachi_model.checker.support.shards import Shard
from malachi_model.checker.support.wording import unknown


def check_servers(
    checkout: str | PathLike[str] = ".",
    *,
    base: str | PathLike[str] | None = None,
    fixed: Collection[str] = (),
    schedules: Iterable[str | PathLike[str]] = (),
    walks: int | None = None,
    follow: str | PathLike[str] | None = None,
    stored: bool = True,
    runs: int | None = None,
    max_seconds: float | None = None,
    seed: int = 0,
    shard: tuple[int, int] | None = None,
    scheduler: str | None = None,
    also: Collection[str] = (),
    without: Collection[str] = (),
    jobs: int | None = None,
    shrink: bool = True,
    out: str | PathLike[str] | None = None,
    driver: str | PathLike[str] | None = None,
) -> ServersResult:
    """Test the servers of a compiled checkout of Malachi under our scheduler.

    Each argument is an option of `malachi-model conform servers`, except that `fixed` is not read
    from a configuration file. Raises CommandError if an argument or the checkout cannot be used.
    """
    _check_names("bug", fixed, sorted({*BUGS, *CAUSES}))
    _check_names("fault or request", [*also, *without], [*REQUESTS, *FAULTS])
    if (runs or 0) < 0 or (jobs is not None and jobs < 1):
        raise CommandError("`runs` has to be at least 0, and `jobs` at least 1")
    if shard and not 1 <= shard[0] <= shard[1]:
        raise CommandError("`shard` has to be a pair such as (2, 4), for the second of four")
    if (shard or scheduler is not None) and (schedules or walks or follow):
        option = "--shard" if shard else "--scheduler"
        raise CommandError(f"{option} does not go with --schedule, --walks or --follow")
    if walks and (schedules or base or fixed or runs is not None or max_seconds):
        raise CommandError("--walks only compares the servers with the machine: give it alone")
    if follow and (schedules or base or fixed or runs is not None or walks):
        raise CommandError("--follow only plays one run of the machine: give it alone")
    request = Request(
        checkout=Path(checkout),
        base=None if base is None else Path(base),
        fixed=frozenset(fixed),
        schedules=[(str(path), read_schedule(Path(path))) for path in schedules],
        walks=walks or 0,
        follow=fspath(follow or ""),
        plays_stored=stored,
        runs=runs,
        max_seconds=max_seconds,
        seed=seed,
        shard=Shard(*shard) if shard else WHOLE,
        moves=DEFAULT_MOVES.union(also).difference(without),
        jobs=jobs or cores(),
        shrinks=shrink,
        driver=MALACHI_DRIVER if driver is None else Path(driver),
    )
    folder = None if out is None else make_folder(Path(out))
    if scheduler is None:
        outcome = run_campaign(request)
    else:
        outcome = OPTIONS.part("conform servers --scheduler")(request, scheduler)
    case = save_failure(outcome.failure, folder) if outcome.failure and folder else None
    return ServersResult(outcome, case)


def _check_names(kind: str, names: Iterable[str], known: list[str]) -> None:
    for name in names:
        if name not in known:
            raise CommandError(unknown(kind, name, known))
