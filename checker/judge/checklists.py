"""Turns the results of case files and of recordings into checklists."""

from collections.abc import Iterator, Sequence
from pathlib import Path

from malachi_model.checker.judge.file_verdicts import joined_protocols
from malachi_model.checker.judge.shown_repairs import unchecked_repairs
from malachi_model.checker.model.cases.case_types import (
    REMOVE_BREAKS,
    CallCase,
    Case,
    CaseResult,
    ScopeCase,
    TargetCase,
    target_player,
)
from malachi_model.checker.model.cases.replaying import ReplayResult
from malachi_model.checker.model.cases.value_paths import path_text
from malachi_model.checker.model.common.own_design import limits_of_own_design
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.protocols.protocols import protocol_of
from malachi_model.checker.rules.repairs import protocol_adjective
from malachi_model.checker.scope_files.name_parts import parse_name
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.verdicts import (
    Checklist,
    Failed,
    Item,
    Passed,
    Title,
    Untested,
    protocol_title,
)
from malachi_model.checker.support.wording import counted
from malachi_model.reference.repair_table import REPAIRS

FROZEN = (
    "A frozen revision is a released copy of the rules, without your edits. To run the code in"
    " reference/target, set `revision = {}` under `[target]`."
)


def cases_checklist(
    played: Sequence[tuple[Path, CaseResult]], unplayed: Sequence[Untested], *, is_told: bool
) -> Checklist:
    """Return the checklist of some case files. `is_told` says whether their steps are shown."""
    results = [result for _, result in played]
    items = [case_item(str(path), result) for path, result in played]
    left_out = dict.fromkeys(item for result in results for item in optional_items(result))
    is_frozen = any(frozen_revision(result.case) for result in results)
    limits = [FROZEN.format(target_player().latest)] if is_frozen else []
    if any(isinstance(result.case, TargetCase) for result in results):
        limits += limits_of_own_design()
    if migrated := sum(bool(isinstance(it.case, ScopeCase) and it.notes) for it in results):
        limits.append(f"{counted(migrated, 'case')} of an earlier version had to be migrated.")
    next_step = ""
    if not is_told and any(isinstance(item, Failed) for item in items):
        next_step = "add --story to see what each step changed."
    if any(map(may_be_fixed, results)):
        next_step = f"if you have fixed the bug, {REMOVE_BREAKS}."
    return Checklist(
        protocol=joined_protocols(protocol_of_case(result.case) for result in results),
        claim=claim_of_cases(results),
        items=[*items, *unplayed, *left_out],
        limits=" ".join(limits),
        next_step=next_step,
    )


def may_be_fixed(result: CaseResult) -> bool:
    """Return whether a saved counterexample no longer shows its violation."""
    is_saved = isinstance(result.case, ScopeCase) and bool(result.case.violated)
    return is_saved and result.verdict == "unbroken"


def claim_of_cases(results: Sequence[CaseResult]) -> str:
    """Say what a pass means. For a counterexample, it means that the bug is still there."""
    violations = [result.breaks for result in results if result.breaks is not None]
    if len(results) == 1:
        if violations:
            return f"the run violates {violations[0].invariant}, as the case expects"
        if results[0].is_regression_test:
            return "the saved run no longer violates any invariant"
        return "the run goes as the case expects"
    claim = "each run goes as its case expects"
    return f"{claim}, including {counted(len(violations), 'violation')}" if violations else claim


def case_item(name: str, result: CaseResult) -> Item:
    """Return what became of one case."""
    match result.verdict:
        case "as expected":
            return Passed(name, 1, "case")
        case "undecided":
            return Untested(name, result.why_undecided)
        case "departs":
            mismatch = result.mismatches[0]
            path = path_text(mismatch.path)
            return Failed(name, f"in step {mismatch.step}, {path} is not what it expects")
        case "broken" | "unbroken":
            return Failed(name, unexpected_violation(result))


def unexpected_violation(result: CaseResult) -> str:
    """Say which invariant a run violates, and which one its case expects it to violate."""
    found = "no invariant is violated"
    if result.broken:
        first = result.broken[0]
        where = f"step {first.step}" if first.step else "the initial state"
        found = f"{where} violates {first.invariant}"
    if result.breaks is None:
        return found
    return (
        f"{found},"
        f" but the case expects step {result.breaks.step} to violate {result.breaks.invariant}"
    )


def optional_items(result: CaseResult) -> Iterator[Untested]:
    """Yield what a run has not checked, although its case may pass."""
    for name, reason in result.left_out:
        yield Untested(name, reason, is_optional=True)
    if result.verdict == "as expected" and len(result.taken) < len(result.case.steps):
        yield Untested("the steps after a violation", "it ends the run", is_optional=True)


def frozen_revision(case: Case) -> int | None:
    """Return the frozen revision on which a case runs, or None if it runs today's rules."""
    if not isinstance(case, TargetCase):
        return None
    revision = target_player().revision_of(case)
    return None if revision == target_player().latest else revision


def protocol_of_case(case: Case) -> str | Title:
    """Return how a verdict names the rules on which a case has run."""
    match case:
        case TargetCase():
            return protocol_title("target", frozen_revision(case))
        case CallCase():
            return protocol_title("documented")
        case ScopeCase():
            scope = scope_named(case.setup.scope, case.setup.experiment)
            if scope is not None:
                return protocol_of(scope).title
            return protocol_title(protocol_adjective(parse_name(case.setup.scope).repairs))


def replay_checklist(result: ReplayResult) -> Checklist:
    """Return the checklist of some replayed recordings."""
    claim = "every call agrees with the reference"
    if result.known:
        claim += f", apart from {counted(len(result.known), 'known deviation')}"
    titles = (protocol_title(protocol_adjective(repairs)) for repairs in result.repair_sets)
    items = [*replay_items(result), *optional_replay_items(result)]
    return Checklist(joined_protocols(titles), claim, items)


def replay_items(result: ReplayResult) -> Iterator[Item]:
    """Yield each recording that differs or was not replayed, and the calls that agree."""
    failed = set()
    for call in result.differences:
        if call.file not in failed:
            failed.add(call.file)
            what = f"{call.call} on line {call.line}"
            yield Failed(call.file, f"{what} differs from the reference, against {call.clause}")
    for entry in result.stale:
        yield Failed(entry.file, entry.reason, "stale deviation")
    for problem in result.malformed:
        yield Untested(problem.file, "it cannot be read as a whole recording", Exit.USAGE)
    for problem in result.unselected:
        yield Untested(problem.file, "it holds no recorded call", Exit.NOTHING)
    if result.interrupted:
        yield Untested("the remaining calls", "the replay was interrupted", Exit.UNFINISHED)
    if accepted := result.agree + result.known_deviations:
        yield Passed("the calls", accepted, "call")


def optional_replay_items(result: ReplayResult) -> Iterator[Untested]:
    """Yield what a replay has not checked, although it may pass."""
    if result.without_footer:
        recordings = counted(len(result.without_footer), "recording")
        yield Untested(f"the completeness of {recordings}", "no footer", is_optional=True)
    if names := unrecorded_repairs(result):
        yield unchecked_repairs(names, "no recording can show a difference")


def unrecorded_repairs(result: ReplayResult) -> list[str]:
    """Return the repairs that an option or a header names, and that no recording can show."""
    declared = {name for repairs in result.repair_sets for name in repairs}
    if not declared:
        return []
    from malachi_model.checker.conform.frontend.checking.variants import VISIBLE  # noqa: PLC0415 - slow to import

    return [name for name in REPAIRS if name in declared - VISIBLE]
