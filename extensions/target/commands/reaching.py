"""Where the target is not proved: does a run from the first state go wrong?"""

from collections.abc import Iterator
from typing import NamedTuple

from malachi_model.checker.model.edits.near_edit import NearEdit
from malachi_model.checker.prove.proof_run import Plain, crashed_result
from malachi_model.checker.support.errors import ModelError, RuleError
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.wording import counted, wrapped
from malachi_model.checker.versions.rule_edits import rule_edit
from malachi_model.extensions.target.edits.target_watcher import TargetWatcher
from malachi_model.extensions.target.model.defects.catalogue import target_defect_named
from malachi_model.extensions.target.model.invariants.message_checker import (
    each_message_keeps_its_guarantee,
)
from malachi_model.extensions.target.model.invariants.truth import Violation
from malachi_model.extensions.target.model.playing.wording import step_text
from malachi_model.extensions.target.model.random.random_runs import (
    Run,
    play_seed,
    shrink,
)
from malachi_model.extensions.target.model.random.simplifying import simplified
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.extensions.target.prove.bounds.large_runs import (
    ON_RECORDS,
    refuted_by_a_run,
)
from malachi_model.extensions.target.report.target_causes import cause_of
from malachi_model.extensions.target.report.target_stories import counterexample_lines, story_lines

EDITED_RUNS = "runs of the edit"
TOO_NARROW = (
    "Either the harm is rare, or the change is safe and the invariant is too narrow for it."
)


class Reached(NamedTuple):
    """What some runs have shown."""

    runs: int
    harmful: Run | None = None
    remark: str | None = None
    false_guarantee: str | None = None

    def lines(self) -> Iterator[str]:
        """Yield the report."""
        if self.harmful is not None:
            yield "A run from the first state violates a safety property too, so the harm is real."
            yield from counterexample_lines(simplified(self.harmful))
            return
        if self.runs:
            yield from wrapped(f"No harm in {counted(self.runs, 'random run')}. {TOO_NARROW}", "  ")
        if self.false_guarantee is not None:
            yield from wrapped(f"A run does reach a false guarantee: {self.false_guarantee}.", "  ")
        if self.remark is not None:
            yield self.remark

    def as_results(self) -> list[Plain]:
        """Return what the runs add to an undecided proof. Only harm to records refutes it."""
        what = "a run of the edited roles"
        if self.harmful is not None:
            player = self.harmful.player
            for violation in player.violations:
                if violation.invariant in ON_RECORDS:
                    run = simplified(self.harmful, violation.invariant)
                    harm = dict(run.player.violations)[violation.invariant]
                    story = story_lines(run, harm, cause_of(run))
                    return [
                        refuted_by_a_run(EDITED_RUNS, what, violation._replace(harm=harm), story)
                    ]
            return [
                crashed_result(EDITED_RUNS, f"one does other harm: {player.violations[0].harm}")
            ]
        if self.false_guarantee is not None and " breaks this: " in self.false_guarantee:
            violation = Violation(each_message_keeps_its_guarantee.__name__, self.false_guarantee)
            return [refuted_by_a_run(EDITED_RUNS, what, violation, ())]
        return [] if self.remark is None else [crashed_result(EDITED_RUNS, self.remark)]

    def as_json(self) -> list[dict[str, object]]:
        """Return the value of the field `reached`."""
        if self.harmful is None:
            return []
        moves = [step_text(step) for step in self.harmful.player.played]
        return [
            {"law": invariant, "moves": moves, "numbers": {}}
            for invariant in sorted(self.harmful.broken)
        ]


def look_for_harm(defect: str | None, most: int, workers: int) -> Reached:
    """Play the run of a defect, or up to so many random runs, which an edit's watcher plays."""
    try:
        return _play(defect, most, workers) if most else Reached(0)
    except (ModelError, RuleError) as error:
        return Reached(0, remark=f"The random runs have failed: {str(error).splitlines()[0]}")


def _play(defect: str | None, most: int, workers: int) -> Reached:
    if seeded := defect and target_defect_named(defect):
        run = seeded.play()
        return Reached(1, run) if run.broken else Reached(0)
    edit = rule_edit()
    if edit is None:
        failed = next((run for run in map(play_seed, range(most)) if run.broken), None)
        return Reached(most, failed and shrink(failed))
    watcher = TargetWatcher(edit, Roles())
    near = NearEdit(watcher, 0)
    tally = near.tally
    while tally.runs < most and tally.failing is None and not REQUEST.is_made:
        near.play_round(most - tally.runs, workers)
    if tally.failing is not None:
        return Reached(tally.runs, watcher.shrink_trial(tally.failing))
    return Reached(tally.runs, false_guarantee=tally.false_guarantee)
