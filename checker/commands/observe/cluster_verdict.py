"""The checklist of `malachi-model cluster`, from which its verdict follows."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from malachi_model.checker.report.malachi.runs.protocol_titles import protocol_with
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.shards import Shard
from malachi_model.checker.support.verdicts import Checklist, Failed, Item, Passed, Untested
from malachi_model.checker.support.wording import counted

Report = Mapping[str, Any]


def cluster_checklist(report: Report, problems: Sequence[Item], *, is_strict: bool) -> Checklist:
    """Return the checklist of a JSON report, with the `problems` that arose outside its runs."""
    failures = [*report["departures"], *(report["holes"] if is_strict else ())]
    items: list[Item] = [*map(_failed, failures), *problems]
    items += (
        Untested("the runs", reason.removeprefix("undecided: ")) for reason in report["unjudged"]
    )
    if "unplayed" in report:
        seeds = counted(report["unplayed"], "seed")
        items.append(Untested(seeds, "not run", Exit.UNFINISHED, "unfinished"))
    if report["runs"] and not report["departures"]:
        items.append(Passed("the calls of the frontends", report["runs"], "run"))

    next_step = ""
    if failures:
        next_step = f"See it again with `{failures[0]['again']}`."
    elif report["holes"]:
        next_step = "Add --strict to fail on bugs of the protocol too."
    return Checklist(
        protocol=protocol_with(report["repairs"]),
        claim=_claim(report),
        items=items,
        limits=" ".join(_limits(report)),
        next_step=next_step,
    )


def _failed(failure: Report) -> Failed:
    """Return the item for a frontend's mismatch, or for a bug of the protocol."""
    harm = failure["harm"]
    if "frontend" not in failure:
        return Failed(f"seed {failure['seed']}", harm["text"], "bug in the protocol")
    reason = f"the call does not follow {failure['clause']}"
    if harm:
        reason += ", and that harms a client"
    return Failed(f"{failure['call']} at {failure['frontend']}", reason, "mismatch")


def _claim(report: Report) -> str:
    """Say what a pass shows, with the failures that it tolerates."""
    claim = "every call follows the specification"
    if report["known"]:
        claim += f", apart from {counted(len(report['known']), 'known failure')}"
    if report["holes"]:
        claim += f", but {counted(report['runs_with_holes'], 'run')} hit a bug in the protocol"
    return claim


def _limits(report: Report) -> Iterator[str]:
    if report["known"]:
        yield "Harm to clients is ignored in the runs that have a known failure."
    if "shard" in report:
        yield f"{Shard(**report['shard']).partial_warning().capitalize()}."
