"""`check --reach`: searches the machine for a state that meets a user's condition."""

from collections.abc import Sequence
from functools import partial
from itertools import product
from pathlib import Path

from malachi_model.checker.commands.core.checking.check_questions import Questions
from malachi_model.checker.commands.core.checking.check_searches import (
    search_options_for,
    show_progress,
)
from malachi_model.checker.commands.core.checking.check_state import CheckState
from malachi_model.checker.commands.core.checking.check_verdict import json_verdict
from malachi_model.checker.library.reaching import ReachResult, negated, result_of
from malachi_model.checker.model.scopes.missing_repairs import missing_repairs
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.protocols.protocols import protocol_of
from malachi_model.checker.report.malachi.runs.counterexamples import (
    safe_file_stem,
    save_diagram,
    unused_stem,
)
from malachi_model.checker.report.malachi.runs.malachi_stories import story_of
from malachi_model.checker.search.explore import search
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import complain, replace_file, say, write_file, write_json
from malachi_model.checker.support.verdicts import (
    Checklist,
    Conclusion,
    Failed,
    Item,
    Passed,
    Untested,
    conclude,
    protocol_title,
)
from malachi_model.checker.support.wording import listed, printable


def answer(
    questions: Questions,
    values: Sequence[str],
    scopes: Sequence[Scope],
    run: CheckState,
    junit: Path | None,
    markdown: Path | None,
) -> Exit:
    """Search each scope for each condition of `--reach`, and write and print the reports."""
    functions = questions.conditions_in(values)
    items: list[Item] = [*questions.left_out(), *missing_repairs(scopes)]
    answers = []
    texts = []
    for scope, name in product(scopes, functions):
        model = negated(scope.build(), functions[name])
        with questions.change.blaming():
            report = search(
                model,
                max_states=run.max_states,
                max_seconds=run.max_seconds,
                progress=partial(show_progress, scope),
                options=search_options_for(model, None, run.given),
            )
        result = result_of(scope, model, report)
        items.append(_item_of(f"{name} in {scope.name}", result, report.stopped_by))
        found = {"verdict": result.verdict, "states": result.states, "steps": [*result.steps]}
        answers.append({"scope": scope.name, "condition": name, **found})
        texts.append("\n".join(map(printable, str(result).split("\n"))))
        if run.form == "text":
            say(f"{texts[-1]}\n")
        if result.steps and run.folder is not None:
            stem = unused_stem(safe_file_stem(f"{scope.name}-{name}"), run.saved_names)
            path = run.folder / f"{stem}.toml"
            replace_file(path, result._case_text())  # noqa: SLF001 - `save` keeps no earlier file
            assert report.trace is not None, "it has steps"
            story = story_of(scope, model, report.trace)
            save_diagram(run.folder, stem, story, is_violation=False)
            complain(f"the witness is in {path}")
        if report.stopped_by == "interrupt":
            break
    titles = {protocol_title(protocol_of(scope).adjective) for scope in scopes}
    claim = f"{listed([*functions])} can be reached"
    limits = "This asks a model, not Malachi's code. No invariant was checked."
    conclusion = conclude(Checklist(", ".join(sorted(titles)), claim, items, limits))
    if junit or markdown:
        _write_ci_files(conclusion, texts, junit, markdown)
    if run.form == "text":
        return conclusion.show()
    verdict = {"verdict": json_verdict(conclusion), "conclusion": conclusion.as_json()}
    write_json("check", {"scopes": [], "unsearched": [], **verdict, "reach": answers})
    return conclusion.exit_code


def _write_ci_files(
    conclusion: Conclusion, texts: Sequence[str], junit: Path | None, markdown: Path | None
) -> None:
    from malachi_model.checker.support import ci_formats  # noqa: PLC0415 - slow to import

    if junit:
        write_file(junit, ci_formats.junit_of_items(conclusion, "reach", "\n\n".join(texts)))
    if markdown:
        heading, details = f"Reachability: {conclusion.verdict}", map(ci_formats.code_block, texts)
        write_file(markdown, ci_formats.markdown_page(heading, conclusion, details))


def _item_of(name: str, result: ReachResult, stopped_by: str | None) -> Item:
    if result:
        return Passed(name, 1, "run")
    if result.verdict == "unreachable":
        return Failed(name, "no state within this budget is such a one", "unreachable")
    if stopped_by:
        return Untested(name, f"the search was stopped by {stopped_by}", Exit.UNFINISHED)
    return Untested(name, "no state is such a one, but a part of the scope happens in no run")
