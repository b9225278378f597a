"""The verdict of `conform servers`, and its reports."""

import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from malachi_model.checker.conform.servers import telling
from malachi_model.checker.conform.servers.campaign import (
    CONTROL,
    GIVEN,
    RANDOM,
    STORED,
    Failure,
    Outcome,
)
from malachi_model.checker.conform.servers.causes import causes_of
from malachi_model.checker.conform.servers.drawing import FAULTS, OPTIONAL, REQUESTS
from malachi_model.checker.conform.servers.following import Following
from malachi_model.checker.conform.servers.steering import FOLLOWED
from malachi_model.checker.conform.servers.stored_schedules import stored_schedules
from malachi_model.checker.conform.servers.vm import MALACHI_DRIVER
from malachi_model.checker.report.malachi.runs.sequence_diagrams import (
    sequence_mermaid,
    sequence_svg,
)
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import save_case_file, write_file
from malachi_model.checker.support.shrinking import limits_of_shrinking
from malachi_model.checker.support.verdicts import (
    Checklist,
    Conclusion,
    Failed,
    Item,
    Passed,
    Untested,
    conclude,
)
from malachi_model.checker.support.wording import counted, listed, printable

NEVER_RUN = ("the TCP protocol", "the members of a group", "legal holds", "rebalancing")


@dataclass(frozen=True)
class ServersResult:
    """What `check_servers` has found. It is true if the verdict is PASS."""

    outcome: Outcome
    case: Path | None = None
    """The file of the failing run, if that was saved."""

    def __bool__(self) -> bool:
        return self.conclusion.exit_code is Exit.OK

    def __str__(self) -> str:
        return "\n".join([*self.lines(), *self.conclusion.lines])

    @property
    def verdict(self) -> str:
        """PASS, FAIL or UNDECIDED."""
        return self.conclusion.verdict

    @property
    def excused(self) -> dict[str, int]:
        """The number of excused violations, by bug."""
        return dict(sorted(self.outcome.excused.items()))

    @property
    def conclusion(self) -> Conclusion:
        """The verdict, with the items from which it follows."""
        version = self.outcome.build.version
        claim = "no invariant is violated" + ", except by known bugs" * bool(self.excused)
        if self.outcome.request.is_following:
            claim = "the servers follow the machine"
        return conclude(
            Checklist(
                protocol="the real servers" + (f" of v{version}" if version else ""),
                claim=claim,
                items=[*_items(self.outcome), *_untried_fixes(self.outcome)],
                limits=" ".join([*_limits(self.outcome), *limits_of_shrinking()]),
                next_step=self._next_step(),
            )
        )

    def _next_step(self) -> str:
        request = self.outcome.request
        if self.case is None:
            is_unsaved = self.outcome.failure and not request.schedules
            return "add --out FOLDER to save the failing run as a case." if is_unsaved else ""
        words = ["malachi-model", "conform", "servers", request.checkout, "--schedule", self.case]
        for bug in sorted(request.fixed):
            words += ["--fixed", bug]
        if request.driver != MALACHI_DRIVER:
            words += ["--driver", request.driver]
        return f"`{shlex.join(map(str, words))}` plays it again."

    def lines(self) -> list[str]:
        """Return the report above the verdict."""
        return [*map(printable, _lines(self.outcome))]

    def as_json(self) -> dict[str, Any]:
        """Return the JSON report."""
        outcome, following = self.outcome, self.outcome.following
        return {
            "conclusion": self.conclusion.as_json(),
            "version": outcome.build.version,
            "seed": outcome.request.seed,
            "runs": outcome.played[RANDOM],
            "walks": following.agreed,
            "difference": [following.difference, *following.taken] if following.difference else [],
            "impossible": dict(following.impossible),
            "confirmed": following.is_confirmed,
            "events": outcome.events,
            "moves": dict(sorted(outcome.moves.items())),
            "excused": self.excused,
            "found_at_random": sorted(outcome.found_at_random),
            "stored": _stored_results(outcome),
            "failure": outcome.failure and _failure_as_json(outcome.failure, self.case),
        }


def _items(outcome: Outcome) -> Iterator[Item]:
    request = outcome.request
    if failure := outcome.failure:
        violation = failure.trial.new[0]
        yield Failed(violation.invariant, violation.harm, "broken")
    elif outcome.undecided:
        yield Untested(*outcome.undecided)
    elif outcome.following.difference:
        yield Failed("a run of the machine", outcome.following.difference, "differs")
    elif outcome.is_interrupted:
        yield Untested("the remaining runs", "interrupted", Exit.UNFINISHED)
    elif request.follow:
        yield _item_of_one_run(request.follow, outcome.following)
    elif request.walks:
        yield Passed("the walks", outcome.following.agreed, "walk")
    elif request.runs is not None and outcome.played[RANDOM] < request.random_runs:
        yield Untested("the remaining runs", "the time ran out", Exit.UNFINISHED)
    for kind in (GIVEN, STORED, CONTROL, RANDOM):
        count = outcome.played[kind] - bool(failure and failure.task.kind == kind)
        if count:
            yield Passed(f"the {kind}s", count, kind)


def _item_of_one_run(name: str, following: Following) -> Item:
    if violation := following.violation:
        return Failed(
            violation.invariant, violation.harm, "confirmed" if following.is_confirmed else "broken"
        )
    if following.unfinished:
        return Untested(name, following.unfinished, Exit.UNFINISHED)
    if following.impossible:
        return Untested(
            name,
            next(iter(following.impossible)),
            kind="not followed" if following.taken else "impossible",
        )
    if following.expected:
        reason = "the servers take each step, but then keep each invariant that judges them"
        return Untested(name, reason, kind="not confirmed")
    return Passed(name, following.steps, "step")


def _untried_fixes(outcome: Outcome) -> Iterator[Item]:
    if not outcome.request.schedules and not outcome.failure:
        tried = {result["bug"] for result in _stored_results(outcome)}
        for bug in sorted({*outcome.request.fixed} - tried):
            yield Untested(f"the fix of {bug}", "no stored schedule of it ran", is_optional=True)


def _limits(outcome: Outcome) -> Iterator[str]:
    yield "Raft is a stand-in, which runs Malachi's own state machines."
    if outcome.request.is_following:
        if outcome.request.walks:
            unused = [name for name in FOLLOWED if not outcome.following.actions[name]]
            yield f"Not exercised: {listed([*unused, 'the actions that cannot be followed'])}."
        return
    if outcome.request.shard.total > 1:
        yield f"The random runs are those of {outcome.request.shard}."
    unused = [name for name in (*REQUESTS, *FAULTS) if not outcome.moves[name]]
    if outcome.played[RANDOM]:
        left_out = [name for name in (*REQUESTS, *FAULTS) if name not in outcome.request.moves]
        unused = [name for name in unused if name not in left_out]
        if left_out:
            yield f"Random runs leave out {listed(left_out)}."
    if outcome.failure and outcome.request.base is None:
        yield "Only --base can show that your main branch lacks this violation."
    if unused and not outcome.request.schedules:
        yield f"No run has made these moves: {', '.join(unused)}."
    yield f"Not exercised: {listed(NEVER_RUN)}."
    if outcome.unsupported:
        yield f"The code lacks {listed(sorted(outcome.unsupported))}."


def _stored_results(outcome: Outcome) -> list[dict[str, Any]]:
    return [
        {
            "name": stored.name,
            "bug": stored.bug,
            "shown": stored.bug in outcome.shown[STORED, stored.name],
            "shown_by_control": stored.bug in outcome.shown.get((CONTROL, stored.name), ()),
        }
        for stored in stored_schedules()
        if (STORED, stored.name) in outcome.shown
    ]


def _lines(outcome: Outcome) -> Iterator[str]:
    if outcome.request.is_following:
        yield from _lines_of_following(outcome.following, is_one_run=not outcome.request.walks)
        return
    results = _stored_results(outcome)
    shown = sorted({it["bug"] for it in results if it["shown"]})
    if shown:
        yield f"The stored schedules show {counted(len(shown), 'known bug')}: {listed(shown)}."
    if absent := sorted({it["bug"] for it in results}.difference(shown)):
        yield f"They do not show {listed(absent)}."
    runs = counted(outcome.played.total(), "run")
    yield f"{runs} had {outcome.events:,} messages and timers."
    if outcome.excused:
        counts = [f"{bug} {count:,}" for bug, count in sorted(outcome.excused.items())]
        yield f"Excused violations, by cause: {', '.join(counts)}."
    if failure := outcome.failure:
        history, violation = failure.trial.run.history, failure.trial.new[0]
        yield ""
        yield f"A {failure.task.kind} fails ({failure.task.name}):"
        yield from telling.story_lines(history, violation)
        if causes := causes_of(violation, history):
            yield f"This has the cause of {listed(causes)}, which you list as fixed."
        if needed := _needed_options(failure):
            yield f"The run needs {listed(needed)}, which random runs use only with --also."
    yield ""


def _lines_of_following(following: Following, *, is_one_run: bool) -> Iterator[str]:
    if following.expected:
        yield f"The machine's counterexample violates {following.expected}."
    if following.taken:
        steps = counted(following.steps, "step")
        yield f"The servers and the machine agree after each of {steps}."
    for reason, count in () if is_one_run else following.impossible.most_common():
        yield f"{counted(count, 'walk')} ended early, because {reason}."
    if following.difference:
        yield "They differ after these steps:"
    if following.difference or is_one_run:
        yield from following.taken
    yield ""


def _needed_options(failure: Failure) -> list[str]:
    return sorted({move[0] for move in failure.trial.run.schedule.moves}.intersection(OPTIONAL))


def _failure_as_json(failure: Failure, case: Path | None) -> dict[str, Any]:
    run, violation = failure.trial.run, failure.trial.new[0]
    return {
        "run": f"{failure.task.kind} ({failure.task.name})",
        "invariant": violation.invariant,
        "harm": violation.harm,
        "fixed_bugs": causes_of(violation, run.history),
        "needs": _needed_options(failure),
        "schedule": run.schedule.as_table(),
        "steps": [step.label for step in telling.steps_of(run.history, violation)],
        "digest": run.digest,
        "case": case and str(case),
    }


def save_failure(failure: Failure, folder: Path) -> Path:
    """Save a failing run as a case, with its diagrams and its history. Return the case's file."""
    run, violation = failure.trial.run, failure.trial.new[0]
    path = save_case_file(folder, violation.invariant, run.schedule.as_toml(violation.harm))
    diagram = telling.diagram_of(run.history, violation)
    notes = [f"This violates {violation.invariant}."]
    write_file(path.with_suffix(".svg"), sequence_svg(diagram, violation.invariant, notes, ""))
    write_file(path.with_suffix(".mmd"), sequence_mermaid(diagram, [violation.harm, *notes]))
    write_file(path.with_suffix(".history.jsonl"), telling.history_text(run.history))
    return path
