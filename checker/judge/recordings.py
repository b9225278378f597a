"""Replays the recorded calls of a frontend for `judge`, and words the report."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from malachi_model.checker.judge.checklists import (
    replay_checklist,
    unrecorded_repairs,
)
from malachi_model.checker.judge.file_verdicts import JudgeOutcome
from malachi_model.checker.model.cases.deviations import DeviationsError
from malachi_model.checker.model.cases.replaying import ROWS, ReplayResult, replay_paths
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.wording import counted, cut_middle

SHOWN = 20
"""The most calls that differ which the text report shows."""
WARNED = 5
"""The most recordings without a footer that are listed by name."""


def replay_recordings(
    paths: Sequence[str], copies: Mapping[str, Path], repairs: Sequence[str] = ()
) -> JudgeOutcome:
    """Replay recordings and folders. `copies` maps each pipe to a file with its content."""
    try:
        with METER.running():
            found = replay_paths(
                [copies.get(each, each) for each in paths],
                lambda done, of: METER.show(f"{done}/{of} files"),
                repairs=repairs,
            )
    except DeviationsError as error:
        raise CommandError(str(error)) from None
    result = with_file_names(found, {str(copy): name for name, copy in copies.items()})
    complaints = [cut_middle(each.text()) for each in (*result.malformed, *result.unselected)]
    complaints += [f"warning: {each.text()}" for each in result.without_footer[:WARNED]]
    if (more := len(result.without_footer) - WARNED) > 0:
        complaints.append(f"warning: {more} more recordings have no footer")
    return JudgeOutcome(
        replay_checklist(result),
        "replay",
        lambda: {key: each for key, each in result.as_json().items() if key != "schema"},
        replay_lines(result),
        complaints,
        result.interrupted,
    )


def with_file_names(result: ReplayResult, names: Mapping[str, str]) -> ReplayResult:
    """Return the result of a replay with its files renamed; `names` maps old names to new ones."""
    rows: dict[str, Any] = {
        row: [replace(one, file=names.get(one.file, one.file)) for one in getattr(result, row)]
        for row in ("differences", *ROWS)
    }
    return replace(result, **rows)


def replay_lines(result: ReplayResult) -> Iterator[str]:
    """Yield the text report of a replay: the first differences, the deviations and the totals."""
    if unchecked := unrecorded_repairs(result):
        yield f"Repairs not checked, as no recording shows them: {', '.join(unchecked)}"
    for difference in result.differences[:SHOWN]:
        yield from map(cut_middle, difference.text().split("\n"))
    if len(result.differences) > SHOWN:
        yield f"and {len(result.differences) - SHOWN} more calls that differ (--format json)"
    for stale in result.stale:
        yield f"stale deviation: {stale.text()}"
    kinds = Counter((known.deviation, known.clause) for known in result.known)
    for (kind, rule_id), covered in sorted(kinds.items()):
        yield f"known deviation from {rule_id}, {kind}: {counted(covered, 'call')}"
    yield (
        f"replayed {counted(result.files, 'file')}, {counted(result.calls, 'call')}, "
        f"{result.agree:,} agree, {counted(result.known_deviations, 'known deviation')}, "
        f"{result.unexplained:,} unexplained"
    )
