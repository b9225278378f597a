"""The checklist of a comparison, from which the verdict of `compare` follows."""

from collections.abc import Iterator, Sequence

from malachi_model.checker.report.malachi.runs.protocol_titles import protocol_with
from malachi_model.checker.support.checkouts import PROGRAM_FOLDERS
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.verdicts import (
    Checklist,
    Failed,
    Item,
    Passed,
    Untested,
    protocol_title,
)
from malachi_model.checker.support.wording import listed
from malachi_model.extensions.target.edits.target_edits import CHECK_THE_EDIT, has_edited_role
from malachi_model.extensions.tools.compare.changed_code import files_of, role_of
from malachi_model.extensions.tools.compare.comparison import MOST_TARGET_STATES, CompareSelection
from malachi_model.extensions.tools.compare.comparison_report import KINDS, cut_at_word
from malachi_model.extensions.tools.compare.results import Comparison
from malachi_model.extensions.tools.compare.versions import Pair

OPTIONAL_PARTS = {"findings": "the known counterexamples", "scenarios": "the scenarios"}
"""What `--skip` may leave out of a pass. Edited code that only they run still prevents one."""
BEYOND_ANY_RUN = ("declaration", "law", "clause", "suite")
"""The subjects of the gaps that remain however many scopes are compared."""


def comparison_checklist(pair: Pair, selection: CompareSelection, result: Comparison) -> Checklist:
    """Return what was to be compared, and what became of each part."""
    if pair.is_identical:
        files = Passed("the source", len(files_of(pair.sources.roots[1])), "file")
        claim = "spec, reference and checker are the same in both versions"
        return Checklist("every protocol", claim, [files, *_gaps(result)])

    items: list[Item] = [*_changes(result), *_gaps(result), *_unchanged(result)]
    for part, name in OPTIONAL_PARTS.items():
        if part in selection.skipped:
            items.append(Untested(name, "left out by --skip", is_optional=True))
    return Checklist(
        protocol=_protocols(pair, selection, result),
        claim="no behaviour changed",
        items=items,
        limits=" ".join(_limits(pair, selection, result)),
        next_step=_next_step(pair, result),
    )


def _changes(result: Comparison) -> Iterator[Failed]:
    for difference in result.differences:
        yield Failed(difference.cause.function, KINDS[difference.kind], "changed")
    for counterexample in result.changed_counterexamples:
        yield Failed(
            counterexample.name,
            f"it was {counterexample.old}, and is now {counterexample.new}",
            "changed",
        )
    for scenario in result.verdicts:
        reason = f"its verdict was {scenario.old}, and is now {scenario.new}"
        yield Failed(scenario.name, reason, "changed")


def _gaps(result: Comparison) -> Iterator[Untested]:
    """Yield what was not compared, beginning with what a limit or an interrupt has stopped."""
    for gap in sorted(result.gaps, key=lambda gap: gap.name not in result.stopped):
        name = f"the {gap.subject}s" if gap.name == "all" else gap.name
        if result.stopped:
            # The stop may be the cause of the other gaps, such as edited code that never ran.
            yield Untested(name, cut_at_word(gap.reason), Exit.UNFINISHED, "unfinished")
        else:
            yield Untested(name, cut_at_word(gap.reason), kind="not compared")


def _unchanged(result: Comparison) -> Iterator[Passed]:
    """Yield the parts that were compared to their end, and have shown no difference."""
    others = {gap.name for gap in result.gaps} | {scenario.name for scenario in result.verdicts}
    others |= {counterexample.name for counterexample in result.changed_counterexamples}
    # A counterexample's title begins with its name.
    others |= {title.partition(" ")[0] for title in others}
    for difference in result.differences:
        others.update(difference.scopes, difference.scenarios)
    for scope in result.scopes:
        if scope.name not in others:
            yield Passed(scope.name, scope.states, "state")
    for unit, names in (("scenario", result.scenarios), ("counterexample", result.counterexamples)):
        yield from (Passed(name, 1, unit) for name in names if name not in others)


def _protocols(pair: Pair, selection: CompareSelection, result: Comparison) -> str:
    """Name the protocols of which a part was compared, or was to be."""
    names = [*(scope.name for scope in result.scopes), *selection.scopes, *result.stopped]
    names += [*result.scenarios, *result.counterexamples]
    of_target = [name for name in names if name.startswith("target-")]
    titles = []
    if of_target or selection.is_only_of_the_target(pair):
        titles.append(protocol_title("target"))
    if len(of_target) < len(names) or not titles:
        titles += dict.fromkeys(protocol_with(version.repairs) for version in pair)
    return listed(titles)


def _limits(pair: Pair, selection: CompareSelection, result: Comparison) -> Iterator[str]:
    if result.verdict == "same":
        yield "The versions may still differ for values that no run used."
    if has_edited_role(pair.sources.paths) and not selection.scopes:
        yield f"A scope of the target with over {MOST_TARGET_STATES:,} states needs --scope."


def _next_step(pair: Pair, result: Comparison) -> str:
    is_undecided = result.verdict == "undetermined" and not result.stopped
    if is_undecided and any(gap.subject in BEYOND_ANY_RUN for gap in result.gaps):
        return " ".join(_advice_if_no_scope_helps(pair.sources.paths))
    if has_edited_role(pair.sources.paths):
        return CHECK_THE_EDIT
    if result.verdict != "undetermined":
        return ""
    if result.stopped:
        return "Run it again, if need be with a larger --max-states or --max-seconds."
    return 'Review what is listed under "Not compared", or name a --scope that covers it.'


def _advice_if_no_scope_helps(changed: Sequence[str]) -> Iterator[str]:
    yield (
        'Review what is listed under "Not compared". No --scope can make this comparison pass,'
        " because some of those changes cannot be tested by running both versions."
    )
    if any(
        path.startswith(PROGRAM_FOLDERS) and path.endswith(".py") and role_of(path)
        for path in changed
    ):
        yield (
            "The checker's own code differs too, as it does after an upgrade. To compare only your"
            " edit, name a commit that has the same checker."
        )
    if has_edited_role(changed):
        yield CHECK_THE_EDIT
