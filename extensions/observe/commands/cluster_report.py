"""The text and the checklist of `malachi-model cluster`, both made from its JSON report."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from malachi_model.checker.model.malachi.invariants import UNLISTED
from malachi_model.checker.report.malachi.runs.known_causes import UNLISTED_HARM
from malachi_model.checker.report.malachi.runs.protocol_titles import protocol_with
from malachi_model.checker.support.exits import PROGRAM, Exit
from malachi_model.checker.support.shards import Shard
from malachi_model.checker.support.verdicts import Checklist, Failed, Item, Passed, Untested
from malachi_model.checker.support.wording import counted
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.spec.clauses import sentence_of

Report = Mapping[str, Any]
MANY_RUNS = 100
"""After so many runs, the rules that none has reached are few enough to be listed."""


def report_lines(report: Report, *, is_verbose: bool) -> Iterator[str]:
    """Yield the lines of the text report, up to the verdict."""
    names = (f"f{at} {name.partition(':')[0]}" for at, name in enumerate(report["frontends"], 1))
    repairs = "all" if len(report["repairs"]) == len(REPAIRS) else ", ".join(report["repairs"])
    yield f"{', '.join(names)}; mode {report['mode']}" + (repairs and f"; repairs: {repairs}")
    for each in report["departures"]:
        who = f"{each['frontend']} has a mismatch with the specification in {each['call']}"
        yield f"DEFECT OF THE IMPLEMENTATION: {who} ({counted(each['runs'], 'run')})"
        yield f"  {each['text']}"
        yield f"  {each['clause']}: {sentence_of(each['clause'])}"
        yield from failure_lines(each, "conform run --scenarios")
    for each in report["holes"]:
        runs = counted(each["runs"], "run")
        is_unharmed = each["harm"]["kind"] == each["harm"]["invariant"]
        what = "an invariant is broken" if is_unharmed else "clients are harmed"
        yield f"BUG IN THE PROTOCOL: every call follows the specification, and yet {what} ({runs})"
        yield from failure_lines(each, "judge")
    for each in report["known"]:
        yield f"known failure: {each['call']}, {each['place']} ({counted(each['runs'], 'run')})"
    if not report["runs"]:
        return
    if len(report["unjudged"]) > 1:  # the verdict has no room for many
        yield from report["unjudged"]
    reached = report["coverage"]
    branches, rule_ids = reached["unreached_branches"], reached["unreached_clauses"]
    yield (
        f"coverage of the reference: {reached['branches']} of"
        f" {reached['branches'] + len(branches)} branches, {reached['clauses']} of"
        f" {reached['clauses'] + len(rule_ids)} rules, {reached['pairs']:,} pairs of rules"
    )
    if is_verbose or report["runs"] >= MANY_RUNS:
        hint = "" if is_verbose else " (-v lists the branches)"
        yield f"never reached: {', '.join(rule_ids) or 'no rule'}{hint}"
    else:
        yield f"never reached: {counted(len(rule_ids), 'rule')} (-v lists them, and the branches)"
    yield from (f"  {each}" for each in branches if is_verbose)
    judged = report["judged"]
    yield (
        f"checked: {counted(report['calls'], 'call')}, and"
        f" {counted(judged['answers'], 'answer')} to clients, with"
        f" {counted(judged['acknowledged'], 'record')} acknowledged and {judged['delivered']:,}"
        " delivered, counting each reader's copy"
    )


def failure_lines(failure: Report, command: str) -> Iterator[str]:
    """Yield a failure's steps, harm and rerun command. `command` is what plays its saved case."""
    yield from (f"  {line}" for line in failure["story"])
    if harm := failure["harm"]:
        citation = harm["clause"] and f" [{harm['clause']}]"
        word = "Broken" if harm["kind"] == harm["invariant"] else "Harm"
        yield f"  {word}, {harm['kind']}{citation}: {harm['text']}"
    else:
        yield "  No harm to clients was seen; other seeds may show some."
    if counterexample := failure.get("finding"):
        its_id = counterexample.partition(" ")[0]
        yield f"  This is {counterexample}: see `{PROGRAM} findings {its_id}`"
    if UNLISTED in failure.get("holes", ()):
        yield f"  This is {UNLISTED_HARM}."
    elif bugs := failure.get("holes"):
        named = ", or ".join(f"{name} (repair: {', '.join(its)})" for name, its in bugs.items())
        yield (
            f"  It is caused by the known bug {named}: see `{PROGRAM} findings {next(iter(bugs))}`"
        )
    elif "holes" in failure and not failure.get("finding"):
        yield f"  It matches none of the known bugs that `{PROGRAM} findings` lists."
    if failure.get("case"):
        yield f"  Saved for `{PROGRAM} {command}`: {failure['case']}"
        if failure.get("law", "") is None:
            yield "  `judge` finds no invariant broken in it: only the history shows this harm."
    elif "case" in failure:
        yield "  Not saved: `conform run` has one log for each segment, and does not see it there."
    yield f"  See it again: {failure['again']}"


def cluster_checklist(report: Report, problems: Sequence[Item], *, is_strict: bool) -> Checklist:
    """Return the checklist of a JSON report, with the `problems` that arose outside its runs."""
    bugs = [harm for harm in report["holes"] if is_strict or not harm["holes"]]
    failures = [*report["departures"], *bugs]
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
    if any(UNLISTED in failure["holes"] for failure in report["holes"]):
        claim += f", and a run has {UNLISTED_HARM}"
    return claim


def _limits(report: Report) -> Iterator[str]:
    if report["known"]:
        yield "Harm to clients is ignored in the runs that have a known failure."
    if "shard" in report:
        yield f"{Shard(**report['shard']).partial_warning().capitalize()}."
