"""`malachi-model compare`: what a change of the specification allows and forbids."""

import re
import sys
from contextlib import redirect_stdout
from pathlib import Path
from typing import Any

import click

from malachi_model.checker.commands import options
from malachi_model.checker.commands.options import format_option_for, seconds
from malachi_model.checker.support.output import claim_folder, complain, say, write_file, write_json
from malachi_model.checker.support.verdicts import conclude
from malachi_model.extensions.target.edits.target_edits import CHECK_THE_EDIT, has_edited_role
from malachi_model.extensions.tools.compare import comparison
from malachi_model.extensions.tools.compare.checklist import comparison_checklist
from malachi_model.extensions.tools.compare.comparison import (
    PARTS,
    CompareSelection,
    spec_rule_sentences,
)
from malachi_model.extensions.tools.compare.comparison_report import ComparisonReport
from malachi_model.extensions.tools.compare.results import SIDES, Comparison
from malachi_model.extensions.tools.compare.versions import open_versions

SAVED = re.compile(r"difference-[0-9]+-(old|new)\.toml")


@click.command()
@click.argument("old", required=False)
@click.argument("new", required=False)
@click.option(
    "--scope",
    "scopes",
    multiple=True,
    metavar="SCOPE",
    help="Compare only this budget of the machine, or this scope and its known counterexamples."
    " May be repeated. The default is the smallest budgets and the scopes that `check` searches, or"
    " the scope that belongs to the defect or counterexample that you named.",
)
@click.option(
    "--scenario",
    "scenarios",
    multiple=True,
    metavar="PATTERN",
    help="Compare only the conformance scenarios whose name matches, with * as a wildcard. May be"
    " repeated.",
)
@click.option(
    "--skip",
    "skipped",
    multiple=True,
    type=click.Choice(PARTS),
    help="Leave this part out of the"
    " comparison. `findings` means the counterexamples of the known bugs.",
)
@options.int_option(
    "--max-states",
    default=CompareSelection().max_states,
    said="Stop a search after this many states.",
)
@click.option(
    "--max-seconds",
    type=seconds,
    default=str(CompareSelection().max_seconds),
    show_default=True,
    help="Stop the work on each scope, counterexample or scenario after this many seconds.",
)
@options.output_option(
    "--out",
    "folder",
    help="Save each difference in this folder as a case, which `judge` can replay.",
)
@click.option("-v", "--verbose", "is_verbose", is_flag=True, help="Print long lists in full.")
@options.repair_options("omit this option; it is compared whenever its code differs")
@format_option_for(
    "text", "json", "markdown", said="Print text, one JSON object, or Markdown for a pull request."
)
def compare(
    old: str | None,
    new: str | None,
    repairs: tuple[str, ...],
    folder: Path | None,
    is_verbose: bool,
    form: str,
    **selected: Any,  # noqa: ANN401 - the fields of a selection
) -> int:
    """Compare two versions of the specification, and show the shortest runs that differ.

    OLD and NEW can each be a commit, a folder, a seeded defect such as D02, or a known
    counterexample such as F1. If you name a counterexample, the command applies its experimental
    fix and uses the resulting rules. NEW defaults to your working copy, so a single defect or
    counterexample is compared with the working copy. The command runs the code of both versions.

    If you choose repairs, they apply to both versions. If you choose repairs and give no OLD, the
    command compares the documented protocol with the repaired protocol.

    Exit codes: 0 no behaviour changed; 1 the versions differ; 3 no difference was found, but
    something was not compared; 4 the same, because of a limit or an interrupt.
    """
    if old is None and not repairs:
        raise click.UsageError("Missing argument 'OLD'.")
    selection = CompareSelection(**selected)
    # What a version prints is not part of the report.
    with redirect_stdout(sys.stderr), open_versions(old, new, repairs) as pair:
        if folder is not None:
            claim_folder(folder, "compare")
        if has_edited_role(pair.sources.paths) and not selection.scopes:
            announce_edit_of_target(is_alone=selection.is_only_of_the_target(pair))
        sentences = spec_rule_sentences(pair.old) | spec_rule_sentences(pair.new)
        result = comparison.compare(pair, selection)
        conclusion = conclude(comparison_checklist(pair, selection, result))
        broken = comparison.invariant_rule_ids(pair, result)
    if folder is not None:
        save_cases(result, folder)
    report = ComparisonReport(
        pair.old.name,
        pair.new.name,
        result,
        conclusion,
        sentences,
        pair.is_identical,
        is_verbose,
        broken,
    )
    if form == "json":
        write_json("compare", report.as_json())
    else:
        say(report.text() if form == "text" else report.markdown())
    return conclusion.exit_code


def announce_edit_of_target(*, is_alone: bool) -> None:
    """Name the quicker commands, before a comparison that takes minutes begins."""
    changed = "only the target protocol" if is_alone else "the target protocol"
    complain(f"{changed} has changed. Comparing its scopes can take minutes; --scope picks one.")
    complain(CHECK_THE_EDIT)


def save_cases(result: Comparison, folder: Path) -> None:
    """Save the old and the new run of each difference as cases, and remove earlier such files."""
    for stale in folder.glob("difference-*.toml"):
        if SAVED.fullmatch(stale.name):
            stale.unlink()
    for at, each in enumerate(result.differences, 1):
        for side, ending in zip(SIDES, (each.old, each.new), strict=True):
            if ending.case is None:
                complain(f"difference {at}: a case cannot express the run of the {side} version")
            else:
                write_file(folder / f"difference-{at}-{side}.toml", ending.case)
