"""`malachi-model findings --fixes`: compares the advised steps, and confirms their record."""

from collections.abc import Collection, Iterator, Sequence
from functools import partial
from pathlib import Path

from malachi_model.checker.model.edits import fix_steps
from malachi_model.checker.model.malachi.bugs.bugs import BUGS, Bug
from malachi_model.checker.model.malachi.bugs.plan import (
    FIX_ORDER,
    OMISSIONS,
    PLAN_RELEASE,
    PLANNED_BUGS,
    FixStep,
    step_of,
)
from malachi_model.checker.model.malachi.fixes.fix_check import (
    Comparison,
    planned_rules,
    script_named,
)
from malachi_model.checker.model.malachi.fixes.fix_options import closed_and_open
from malachi_model.checker.model.malachi.fixes.fix_results import (
    RECORD_FILE,
    FixRecord,
    FixResult,
    recorded,
)
from malachi_model.checker.report.common.endings import (
    end_with_json,
    end_with_verdict,
    interrupted_items,
)
from malachi_model.checker.report.malachi.bugs.bug_overview import fact_lines
from malachi_model.checker.report.malachi.bugs.fix_reports import (
    compared_lines,
    fixes_json,
    trials_in_words,
)
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import Format
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.verdicts import Checklist, Failed, Item, Passed, Untested


def check_fixes(named: Sequence[Bug], folder: Path | None, form: Format) -> Exit:
    """Compare the steps of the named bugs, or all steps, and replay the runs of their warnings."""
    bugs = named or [*PLANNED_BUGS.values()]
    record_path = output.make_folder(folder) / RECORD_FILE if folder else None
    steps = [step for step in FIX_ORDER if any(bug.name in step.closes for bug in bugs)]
    found, interrupted = _compare_steps(steps, keeps_current=bool(folder) and not named)
    results = found.results
    if record_path:
        merged = {**recorded().results, **results}
        in_use = {step.after: merged[step.after] for step in FIX_ORDER if step.after in merged}
        output.replace_file(record_path, found._replace(results=in_use).as_text())
    finished = [step for step in steps if step.after in results]
    items = [_item_of_step(step, results[step.after]) for step in finished]
    for bug in bugs:
        if bug.warning:
            items.append(_item_of_warning(bug))
        elif step_of(bug) is None:
            name = f"option A of {bug.name}"
            items.append(Untested(name, bug.not_checked, Exit.NOTHING, is_optional=not named))
    checked = Checklist(
        f"Malachi {PLAN_RELEASE.version}",
        "the reports say what each step closes, and which runs get worse",
        [*items, *interrupted_items(interrupted)],
    )
    if form == "json":
        shown = [bug for bug in bugs if step_of(bug) in {None, *finished}]
        return end_with_json(checked, "fixes", {"fixes": fixes_json(shown, results)})
    parts = [_step_lines(step, results[step.after]) for step in finished]
    parts += (_warning_lines(bug) for bug in named if bug.warning)
    output.say("\n\n".join("\n".join(lines) for lines in parts))
    return end_with_verdict(checked)


def _compare_steps(
    steps: Sequence[FixStep], *, keeps_current: bool
) -> tuple[FixRecord, Sequence[str]]:
    """Return the results of some steps, and the names of those that an interrupt has left."""
    work = partial(_result_of, keeps_current=keeps_current)
    found, interrupted = output.run_in_parallel(work, steps, lambda step: step.name)
    examples = (example for result in found.values() for example in result.harms.values())
    runs = tuple(dict.fromkeys((*recorded().harmful_runs, *examples)))
    # A run that one step makes worse is tried on the others too.
    results = {
        steps[index].after: fix_steps.replay_step(steps[index], result, runs)
        for index, result in found.items()
    }
    return FixRecord(results, runs), interrupted


def _result_of(step: FixStep, *, keeps_current: bool) -> FixResult | None:
    """Compare a step. Return None if an interrupt may have cut that short."""
    if REQUEST.is_made:
        return None
    old = recorded().results.get(step.after)
    if keeps_current and old and fix_steps.is_current(step, old):
        output.complain(f"step {step.number} is unchanged, so only its stored runs are replayed")
        return old
    result = fix_steps.compare_step(step, recorded().harmful_runs)
    return None if REQUEST.is_made else result  # type: ignore[redundant-expr]  # a signal sets it


def _item_of_step(step: FixStep, result: FixResult) -> Item:
    """Return whether a step closes its bugs, and does what the record says."""
    name = f"step {step.number}"
    if left := [case for bug in step.closes for case in closed_and_open(BUGS[bug], result)[1]]:
        return Failed(name, f"{step.name} leaves {', '.join(left)} open")
    if step.after not in recorded().results:
        return Failed(name, f"{RECORD_FILE} had no result for {step.name}")
    old, new = recorded().results[step.after].statements, result.statements
    differences = [f"now {each}" for each in sorted(new - old)]
    differences += [f"no longer {each}" for each in sorted(old - new)]
    if differences:
        return Failed(name, f"{step.name} {', '.join(differences)}", "changed")
    for change in filter(OMISSIONS.__contains__, step.changes):
        if not fix_steps.forbids_part(step, step.after - {change}, OMISSIONS[change].run):
            return Failed(name, f"its stored run no longer gets worse without {change}", "changed")
    return Passed(name, 1, "step")


def _item_of_warning(bug: Bug) -> Item:
    """Return whether a bug's option A makes the run of its warning worse."""
    name = f"the warning of {bug.name}"
    comparison = Comparison(planned_rules(()), planned_rules({bug.name}))
    comparison.try_script(script_named(bug.warning_run))
    if comparison.worse:
        return Passed(name, 1, "warning")
    return Failed(name, "option A no longer makes its run worse", "changed")


def _step_lines(step: FixStep, result: FixResult) -> Iterator[str]:
    """Yield the result of a step, a run for each kind of harm, and those that forbid a split."""
    yield f"Step {step.number}: {step.name}"
    yield from fact_lines({"For": ", ".join(step.closes), "What we tried": trials_in_words(result)})
    for example in result.harms.values():
        later = fix_steps.step_that_ends(step, example)
        until = f"until step {later.number} ({later.name})" if later else "even after the last step"
        yield from ("", f"   A run that is worse {until}:")
        yield from _run_lines(example, step.before, step.after)
    for change in filter(OMISSIONS.__contains__, step.changes):
        yield from ("", f"   A run that is worse if this step is released without {change}:")
        yield from _run_lines(OMISSIONS[change].run, step.before, step.after - {change})


def _warning_lines(bug: Bug) -> Iterator[str]:
    yield f"Option A of {bug.name}, alone. It is no step of the order."
    yield from fact_lines({"Warning": bug.warning})
    yield from _run_lines(bug.warning_run, (), {bug.name})


def _run_lines(run: str, before: Collection[str], after: Collection[str]) -> Iterator[str]:
    lines = compared_lines(script_named(run), planned_rules(before), planned_rules(after))
    return (f"   {line}" for line in lines)
