"""`malachi-model findings --fixes`: checks the fixes of some bugs, and confirms their reports."""

from collections.abc import Iterator, Sequence
from pathlib import Path

from malachi_model.checker.commands.options import Format
from malachi_model.checker.model.malachi.bugs.bugs import BUGS, Bug
from malachi_model.checker.model.malachi.fixes import fix_check
from malachi_model.checker.model.malachi.fixes.fix_options import (
    FixOption,
    Results,
    change_sets_of,
    options_of,
)
from malachi_model.checker.model.malachi.fixes.fix_results import (
    RECORD_FILE,
    ChangeSet,
    FixRecord,
    FixResult,
    Harm,
    name_of,
    recorded,
)
from malachi_model.checker.model.malachi.fixes.local_fixes import todays_rules_with
from malachi_model.checker.model.malachi.fixes.paired_runs import HarmPlayer, Logged, harms_of
from malachi_model.checker.model.malachi.guarantees.harm import broken_invariants
from malachi_model.checker.report.common.endings import (
    end_with_json,
    end_with_verdict,
    interrupted_items,
)
from malachi_model.checker.report.malachi.bugs.bug_overview import fact_lines, smallest_fix
from malachi_model.checker.report.malachi.bugs.fix_reports import (
    fix_facts,
    fixes_json,
    harms_in_words,
)
from malachi_model.checker.report.malachi.runs.answer_harm import describe_answer
from malachi_model.checker.report.malachi.runs.notation import script_text
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.verdicts import Checklist, Failed, Item, Passed, Untested
from malachi_model.checker.support.wording import counted


def check_fixes(named: Sequence[Bug], folder: Path | None, form: Format) -> Exit:
    """Check each option of the named bugs, or of all bugs, and compare with the record."""
    bugs = named or [*BUGS.values()]
    record_path = output.make_folder(folder) / RECORD_FILE if folder else None
    found, interrupted = _check_in_parallel(change_sets_of(bugs))
    results = found.results
    finished = [bug for bug in bugs if results.keys() >= {*change_sets_of([bug])}]
    items = [
        _item_of(option, results, is_named=bool(named))
        for bug in finished
        for option in options_of(bug)
    ]
    if record_path:
        merged = {**recorded().results, **results}
        in_use = {it: merged[it] for it in change_sets_of(BUGS.values()) if it in merged}
        output.replace_file(record_path, found._replace(results=in_use).as_text())
    checked = Checklist(
        "today's Malachi",
        "the reports say what each fix closes, and which fixes are unsafe",
        [*items, *interrupted_items(interrupted)],
    )
    if form == "json":
        return end_with_json(checked, "fixes", {"fixes": fixes_json(finished, results)})
    output.say("\n\n".join("\n".join(_bug_lines(bug, results)) for bug in finished))
    return end_with_verdict(checked)


def _check_in_parallel(wanted: Sequence[ChangeSet]) -> tuple[FixRecord, Sequence[str]]:
    """Return the results of some changes, and the names of those that an interrupt has left."""
    found, interrupted = output.run_in_parallel(_check_one, wanted, name_of)
    known = recorded().harmful_runs
    examples = {example for result in found.values() for example in result.harms.values()}
    new_runs = sorted(examples.difference(known, fix_check.CASES.values()))
    results = {
        wanted[index]: fix_check.with_further_runs(wanted[index], result, new_runs)
        for index, result in found.items()
    }
    return FixRecord(results, (*known, *new_runs)), interrupted


def _check_one(changes: ChangeSet) -> FixResult | None:
    if REQUEST.is_made:
        return None
    runs = fix_check.random_runs_for(changes)
    return fix_check.check_fix(changes, runs, recorded().harmful_runs)


def _item_of(option: FixOption, results: Results, *, is_named: bool) -> Item:
    """Return whether the check confirms what the report says of an option."""
    name = f"option {option.letter} of {option.bug.name}"
    if option.not_checked:
        is_optional = not is_named or bool(change_sets_of([option.bug]))
        return Untested(name, option.not_checked, Exit.NOTHING, is_optional=is_optional)
    for changes in option.change_sets:
        if changes not in recorded().results:
            return Failed(name, f"{RECORD_FILE} has no result for {name_of(changes)}")
        old, new = recorded().results[changes].statements, results[changes].statements
        differences = [f"now {each}" for each in sorted(new - old)]
        differences += [f"no longer {each}" for each in sorted(old - new)]
        if differences:
            return Failed(name, f"{name_of(changes)} {', '.join(differences)}", "changed")
    return Passed(name, 1, "option")


def _bug_lines(bug: Bug, results: Results) -> Iterator[str]:
    """Yield the results of a bug's options, and the worst run of each that is unsafe."""
    yield f"{bug.name}: {bug.title}"
    yield from fact_lines({"Fix A": smallest_fix(bug), **fix_facts(bug, results)})
    yield f"   Each option in full: malachi-model findings {bug.name}"
    for option in options_of(bug):
        for changes in (each for each in option.change_sets if results[each].harms):
            how = "alone" if changes == option.alone else "with what it needs first"
            yield from ("", f"   The harm of option {option.letter} {how}:")
            worst = next(iter(results[changes].harms.values()))
            yield from (f"   {line}" for line in _compared_lines(worst, changes))


def _compared_lines(example: str, changes: ChangeSet) -> Iterator[str]:
    """Yield a run's steps, with both outcomes wherever the changes make a difference."""
    script = fix_check.script_named(example)
    if not script.steps:
        yield f"It shows in the scope {example}."
        return
    fixed = HarmPlayer(script, todays_rules_with(changes)).play_script()
    today = HarmPlayer(script, fix_check.TODAY).play_script()
    sizes = f"{counted(script.frontends, 'frontend')} and {counted(script.replicas, 'replica')}"
    yield f"The cluster has {sizes}. t/r0/s1 is a segment of the range t/r0."
    yield "The final audit tests the cluster as a client. Only its steps that differ are shown."
    unmatched = list(today.log)
    for index, step in enumerate(fixed.log):
        # The two audits may have different steps, so each step is matched by its line.
        twin = next((each for each in unmatched if each.line == step.line), None)
        if twin is not None:
            unmatched.remove(twin)
        line = script_text(step.line.replace(" at once", ""))
        if twin is None and not step.broken and index >= len(script.steps):
            continue
        if twin != step:
            yield line
            yield f"     with the fix:  {_outcome(step)}"
            yield f"     without it:    {_outcome(twin) if twin else 'no such step'}"
        elif index < len(script.steps):
            yield f"{line}: {_outcome(step)}" if step.outcome or step.broken else line
    yield f"With the fix, {harms_in_words(fixed.harms)}."
    yield from _harm_details(fixed)
    yield f"Without it, {harms_in_words(today.harms)}."
    yield from _harm_details(today)


def _harm_details(player: HarmPlayer) -> Iterator[str]:
    """Yield a line on the answer that shows a run's worst harm, such as which record it lacks."""
    worst = next((harm for harm in Harm if harm in player.harms), None)
    for answer in player.first_answers[worst] if worst else ():
        for invariant in sorted(broken_invariants([answer])):
            if worst in harms_of([invariant], is_audit=True):
                yield f"     Here, {describe_answer(answer, invariant)}."
                return


def _outcome(step: Logged) -> str:
    violated = f" (violates {', '.join(sorted(step.broken))})" if step.broken else ""
    return (script_text(step.outcome) or "done") + violated
