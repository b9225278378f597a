"""Formats a run for the terminal."""

from collections.abc import Iterator, Sequence
from itertools import pairwise

from malachi_model.checker.bugs.bugs import open_bugs_in
from malachi_model.checker.calls.calls import PROFILES
from malachi_model.checker.conform.frontend.checking.mismatches import CallMismatch
from malachi_model.checker.conform.frontend.checking.phrases import step_lines
from malachi_model.checker.conform.frontend.checking.steps import Step
from malachi_model.checker.conform.frontend.formats.tested import lines_on_tested_code
from malachi_model.checker.conform.frontend.playing.suite_run import ScenarioResult
from malachi_model.checker.conform.frontend.results.claims import profile_levels
from malachi_model.checker.conform.frontend.results.known_failures import (
    CheckedResult,
    unscoped_warning,
)
from malachi_model.checker.conform.frontend.results.rerun import Rerun
from malachi_model.checker.conform.frontend.results.summary import (
    Summary,
    causes_line,
    counts_line,
    profile_lines,
)
from malachi_model.checker.conform.frontend.scenarios.selected_walks import PREFIX as SELECTED
from malachi_model.checker.conform.transport.messages import LEVELS
from malachi_model.checker.conform.transport.pipes_and_sockets import BadEnding
from malachi_model.checker.support.wording import counted
from malachi_model.spec.clauses import sentence_of

COMPLAINTS = 2_000
"""The number of bytes of the adapter's standard error that are printed."""
NAMED = 6
"""The maximum number of unsupported calls that the report lists by name.

If there are more, it lists their profiles (groups of calls).
"""
CHECKED = {
    "L0": "only the form of messages",
    "L1": "replies",
    "L2": "replies and requests",
    "L3": "replies, requests and state",
}
"""What each conformance level compares with the specification."""
WRONG_AT = {"L1": "a wrong reply", "L2": "a wrong request", "L3": "a wrong state"}
"""What is wrong in a scenario that fails at a level, and passes at the one below."""


def report_lines(summary: Summary, *, is_verbose: bool = False) -> Iterator[str]:
    """Yield the terminal report: the counts and the level reached, and then the failures by cause.

    The failures come last, so that they are on the screen with the verdict. They are printed in
    full if `is_verbose` is set or there is only one. Scenarios that the adapter does not support
    are only counted, as they are not failures.
    """
    if is_verbose:
        for checked in summary.untested:
            yield from failure_with_rerun(checked, summary.rerun)
    yield from overview_lines(summary, is_verbose=is_verbose)
    shows_all = is_verbose or len(summary.failed) == 1
    yield from cause_lines(summary, is_short=shows_all)
    if shows_all:
        for checked in summary.failed:
            yield from failure_with_rerun(checked, summary.rerun)
    yield from change_lines(summary, is_verbose=is_verbose)
    yield from ending_lines(summary.bad_endings)
    yield from summary.search.report_lines(is_verbose=is_verbose)


def change_lines(summary: Summary, *, is_verbose: bool) -> Iterator[str]:
    """Yield each accepted change that the run has seen, and examples of those that are new."""
    for found in summary.changes:
        yield f"{'new' if found.is_new else 'accepted'} change: {found.title}"
        if found.is_new or is_verbose:
            lines = (*found.example_lines(), *summary.commit_lines(found.mismatch))
            yield from (f"  {line}" for line in lines)


def ending_lines(endings: Sequence[BadEnding]) -> Iterator[str]:
    """Yield each way in which an adapter has ended badly, with its last output."""
    for item, complaints in {ending.item: ending.complaints for ending in endings}.items():
        yield f"{item.name}: {item.reason}"
        yield from (f"  {line}" for line in last_lines(complaints))


def overview_lines(summary: Summary, *, is_verbose: bool) -> Iterator[str]:
    """Yield the counts of a run, what it could not test, the open bugs and the level reached."""
    checked = CHECKED[summary.level]
    yield f"{summary.implementation}, tested at {summary.level} (this level checks {checked})"
    yield counts_line(summary)
    yield from (f"  {line}" for line in profile_lines(summary))
    yield from (f"{line} (-v lists the scenarios)" for line in unsupported_lines(summary))
    for one, line in zip(summary.exhausted, summary.scope_lines, strict=True):
        yield line
        if is_verbose:
            yield from (f"  left out: {each.line()}" for each in one.left_out)
    if summary.left_out:
        names = ", ".join(summary.left_out) if is_verbose else "-v names them"
        number = counted(len(summary.left_out), "scenario")
        yield f"{number} left out, as the adapter does not route topics by Malachi's hash ({names})"
    if tamed := sum(each.result.scenario.is_tamed for each in summary.weighed):
        yield (
            f"{counted(tamed, 'scenario')} ran without the inputs that cannot occur in production"
            " (--profile defensive includes them)"
        )
    yield from unscoped_warning(summary.listed)
    is_selected = {each.result.scenario.id.startswith(SELECTED) for each in summary.failed}
    if summary.listed and is_selected == {True}:
        yield (
            "only selected random runs fail, which may show a known failure in a new way (`conform"
            " run --write-known` on the same file adds them, and keeps the reasons)"
        )
    if summary.interruption:
        yield summary.interruption
    yield from lines_on_tested_code(summary, is_verbose=is_verbose)
    if summary.release and summary.weighed:
        left = [bug for bug in open_bugs_in(summary.release) if bug not in summary.fixed.bugs]
        names = ", ".join(left) if is_verbose else f"{len(left)} (-v lists them)"
        yield f"open bugs of Malachi, whose own wrong answers are expected: {names}"
    yield from low_level_lines(summary)
    yield f"level reached: {summary.level_reached}"


def low_level_lines(summary: Summary) -> Iterator[str]:
    """Yield why profiles reach a lower level than the run was tested at, or why that is L0."""
    results = [each.result for each in summary.weighed]
    reached = profile_levels((result.level, result.profiles) for result in results)
    if summary.level == "L0":
        yield "only L0 was tested, as the adapter's welcome or --level asks: try --level L1"
    for level_index, (level, higher) in enumerate(pairwise(LEVELS)):
        if level == summary.level:
            return
        profiles = [each for each in PROFILES if reached.get(each) == level_index]
        failing = [
            each.scenario.id
            for each in results
            if each.level == level and not set(profiles).isdisjoint(each.scenario.reported_profiles)
        ]
        if failing:
            which = failing[0] + (f" and {len(failing) - 1:,} more" if failing[1:] else "")
            yield (
                f"only {level} in {', '.join(profiles)}, because of {WRONG_AT[higher]} in {which}"
                f" (see it with --level {higher})"
            )


def cause_lines(summary: Summary, *, is_short: bool) -> Iterator[str]:
    """Yield each failure cause's title, with its advice if `is_short`, or else its details."""
    if not summary.causes:
        return
    hint = "" if is_short else " (-v shows each scenario in full)"
    yield f"{causes_line(summary)}{hint}:"
    for number, group in enumerate(summary.causes, 1):
        yield f"{number}. {group.title} ({group.scenario_count_text})"
        yield from (f"     {line}" for line in summary.commit_lines(group.mismatch))
        if is_short and group.advice:
            yield f"     {group.advice}"
        if not is_short:
            yield from (f"     {line}" for line in group.lines(summary.rerun))
            if group.first.weighed.result.complaints:
                yield "     it last wrote on standard error:"
                written = last_lines(group.first.weighed.result.complaints)
                yield from (f"       {line}" for line in written)


def unsupported_lines(summary: Summary) -> Iterator[str]:
    """Yield lines that count the unsupported and the inconclusive scenarios, with reasons."""
    results = [each.result for each in summary.weighed if each.result.outcome == "unsupported"]
    if results:
        number, lacking = len(results), missing_calls_phrase(results)
        yield f"{number:,} unsupported, as the adapter lacks {lacking}"
    notes = [each.result.note for each in summary.weighed if each.result.outcome == "inconclusive"]
    if notes:
        yield f"{len(notes):,} inconclusive; the first because {notes[0]}"


def untested_lines(summary: Summary) -> tuple[str, ...]:
    """Return lines on everything that the run could not test, for the report files."""
    return (*unsupported_lines(summary), *(gap.reason for gap in summary.gaps))


def missing_calls_phrase(results: list[ScenarioResult]) -> str:
    """Return a phrase for what the adapter lacks: certain calls, or room for more frontends."""
    calls = sorted({call for each in results for call in each.missing})
    if not calls:
        return "room for so many brokers"
    if len(calls) <= NAMED:
        return f"the call{'s' * (len(calls) > 1)} {', '.join(calls)}"
    names = {name for each in results for name in each.lacks}
    return f"{len(calls)} calls of {', '.join(one for one in PROFILES if one in names)}"


def failure_with_rerun(checked: CheckedResult, rerun: Rerun) -> Iterator[str]:
    """Yield the description of an unexpected result, and the command to reproduce it."""
    yield from failure_lines(checked)
    yield f"  See it again: {rerun.command_for(checked.result.scenario.id)}"


def failure_lines(checked: CheckedResult) -> Iterator[str]:
    """Yield the description of an unexpected result, line by line."""
    result = checked.result
    yield f"{result.scenario.id}: {checked.complaint}"
    if result.note:
        yield f"  {result.note}"
    if result.mismatch is not None:
        yield from (f"  {line}" for line in result.mismatch.lines())
        spec_rule_lines = tested_spec_rule_lines(
            result.scenario.rule_ids, result.mismatch.first.rule_id
        )
        yield from (f"  {line}" for line in spec_rule_lines)
        yield from (f"  {line}" for line in failing_run_lines(result.mismatch, result.steps))
    for each in result.behind:
        yield "  and without the steps that failed:"
        run_lines = failing_run_lines(each.mismatch, each.steps)
        yield from (f"  {line}" for line in (*each.mismatch.lines(), *run_lines))
    if result.complaints:
        yield "  it last wrote on standard error:"
        yield from (f"    {line}" for line in last_lines(result.complaints))


def last_lines(written: bytes) -> tuple[str, ...]:
    """Return the last whole lines of a program's standard error, up to a byte limit.

    If the last line alone exceeds the limit, only its end is returned.
    """
    kept = written.rstrip()
    if len(kept) > COMPLAINTS:
        end = kept[-COMPLAINTS:]
        starts_a_line = kept[-COMPLAINTS - 1 :].startswith(b"\n")
        _, newline, rest = end.partition(b"\n")
        if starts_a_line:
            kept = end
        elif newline:
            kept = rest
        else:
            kept = b"..." + end
    lines = kept.decode(errors="replace").expandtabs().split("\n")
    return tuple(line.rstrip("\r") for line in lines) if kept else ()


def tested_spec_rule_lines(rule_ids: Sequence[str], found: str) -> Iterator[str]:
    """Yield the rules that a scenario tests, if the broken rule `found` is not one of them."""
    if found and found not in rule_ids:
        yield from (f"the scenario tests {each}: {sentence_of(each)}" for each in rule_ids)


def failing_run_lines(mismatch: CallMismatch, steps: Sequence[Step]) -> Iterator[str]:
    """Yield a line for each step of a failing run, with the failing step marked."""
    return step_lines(steps, mismatch.replies, mismatch.first.step)
