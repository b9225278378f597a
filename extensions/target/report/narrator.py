"""Tells the counterexamples of the target in the core's reports."""

from collections.abc import Hashable
from functools import partial

from malachi_model.checker.report.common.narrators import Narrator, Replay
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace
from malachi_model.extensions.target.model.invariants.harms import subject_of
from malachi_model.extensions.target.model.invariants.ranking import Rank, rank_of
from malachi_model.extensions.target.model.random.simplifying import Variant, variant_of
from malachi_model.extensions.target.model.scopes.scope_runs import harm_of, run_of
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.extensions.target.report.target_stories import story_in_scope, stuck_lines


class _TargetNarrator(Narrator):
    harm = staticmethod(harm_of)
    story = staticmethod(story_in_scope)
    stuck_lines = staticmethod(stuck_lines)
    rank = staticmethod(rank_of)

    def subject(self, invariant: str, harm: str) -> Hashable:
        # The subject of a loss is a whole segment, and only the sentence names the records.
        if rank_of(invariant) is Rank.LOST_DATA:
            return str(harm)
        return subject_of(harm) or str(harm)

    def replay(self, model: Model, trace: Trace) -> Replay | None:
        run, invariant = run_of(model, trace), trace.law.name
        return partial(self._play, variant_of(run), invariant) if invariant in run.broken else None

    def _play(self, variant: Variant, invariant: str) -> set[Hashable]:
        violations = variant.play(Roles()).player.violations
        return {self.subject(name, harm) for name, harm in violations if name == invariant}


NARRATOR = _TargetNarrator()
