"""The order in which workers get the small scopes, the random runs and the edit-guided runs.

Without an edit, one protocol comes after the other, so that results come early. After an edit,
the three kinds of work take turns: each finds some harm in seconds that the others find late.
"""

from collections.abc import Sequence
from contextlib import closing
from itertools import accumulate, pairwise
from typing import TYPE_CHECKING

from malachi_model.checker.check import table
from malachi_model.checker.check.plan import Results
from malachi_model.checker.check.progress import Progress, scope_seconds
from malachi_model.checker.check.searching import recorded_states
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.protocols.protocols import Protocol, protocol_of
from malachi_model.checker.report.searches.failure_report import names_line
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.versions.edits import edited_definitions

if TYPE_CHECKING:
    from malachi_model.checker.model.parallel.campaign import Sample

TURNS = (0, 0.01, 0.05, 0.15, 0.3, 0.6, 1)
"""The share of each kind of work that is done after each turn. Workers idle at the end of a turn,
so only the first turns are short."""
FIRST_LOOKS = ((100, 0.02), (1_000, 0.05), (5_000, 0.1))
"""What `--fail-fast` does before those turns, since most mistakes show in a few seconds: in each
pair, the scopes with fewer states than that, and then the edit-guided runs up to that share."""
FEW_TRIALS = 5
"""During the first looks, the protocols take turns after so many edit-guided runs."""


class Turns:
    """Hands that work out, and stores the reports of the scopes in `results.ahead`."""

    def __init__(self, results: Results, progress: Progress) -> None:
        self.results, self.progress = results, progress
        self.plan, self.request = results.plan, results.request
        self.overgrown: set[str] = set()
        """The scopes whose search was put off, because they grew far past their recorded sizes."""

    def work(self, scopes: Sequence[Scope], samples: Sequence[Sample]) -> None:
        """Search the scopes and play the random runs. Overgrown scopes wait for all the rest."""
        results, campaigns = self.results, self.plan.campaigns
        scopes = sorted(scopes, key=recorded_states)
        edited = self.edited_protocols() if campaigns.campaigns else []
        if self.request.is_fail_fast and (edited or self.plan.edit_check):
            self._take_first_looks([it for it in scopes if protocol_of(it) in edited] or scopes)
        left = self._untried(scopes)
        own_samples = [each for each in samples if campaigns.protocol_of(each) in edited]
        if not results.is_broken:
            self._take_turns([it for it in left if protocol_of(it) in edited], own_samples)
        if not results.is_broken:
            self.collect_results(
                sorted((it for it in left if protocol_of(it) not in edited), key=self._stage_of),
                sorted((it for it in samples if it not in own_samples), key=self._stage_of),
            )
        if results.is_broken and (samples or edited) and not self.request.is_fail_fast:
            self.progress.expect_only_scopes()
            self.collect_results(self._untried(scopes), [])
        if grown := [each for each in scopes if each.name in self.overgrown]:
            fate = "not searched to the end" if results.is_broken else "searched last"
            heading = f"far larger than recorded, and {fate}: "
            complain(names_line(heading, [each.name for each in grown]))
            self.collect_results([] if results.is_broken else grown, [])

    def edited_protocols(self) -> list[Protocol]:
        """Return the protocols that the edit concerns. With `-x`, an edit of a model counts too."""
        paths = [edit.path for edit in edited_definitions()] if self.request.is_fail_fast else []
        guided = [runs.protocol for runs in self.plan.guided]
        return [
            protocol
            for protocol in self.plan.protocols
            if protocol in guided or any(path.startswith(protocol.own_sources) for path in paths)
        ]

    def _untried(self, scopes: Sequence[Scope]) -> list[Scope]:
        """Return those of some scopes whose search has neither ended nor been put off."""
        return [it for it in scopes if it.name not in {*self.results.ahead, *self.overgrown}]

    def _stage_of(self, task: Scope | Sample) -> int:
        """Return when a task is due. If a violation is likely, the protocols take turns."""
        if self.plan.are_rules_edited or self.request.is_fail_fast:
            return 0
        if isinstance(task, Scope):
            return table.rank_of(table.row_protocol(task, self.plan.protocols))
        return table.rank_of(self.plan.campaigns.protocol_of(task))

    def _take_first_looks(self, scopes: Sequence[Scope]) -> None:
        """Alternate the smallest of these scopes with a few edit-guided runs, up to a violation."""
        if self.plan.edit_check is not None and self.plan.edit_check.edits_machine:
            self.collect_results([it for it in scopes if it.machine], [])  # nothing else runs it
        for most_states, share in FIRST_LOOKS:
            if self.results.is_broken:
                return
            small = [it for it in self._untried(scopes) if recorded_states(it) < most_states]
            self.collect_results(small, [])
            self.play_near_edit(share, FEW_TRIALS)

    def _take_turns(self, scopes: Sequence[Scope], samples: Sequence[Sample]) -> None:
        """Alternate the edit-guided runs with these scopes and fixed runs, up to a violation."""
        self.collect_results([it for it in scopes if protocol_of(it).has_cheap_scopes], [])
        scopes = [it for it in scopes if not protocol_of(it).has_cheap_scopes]
        *starts, total = accumulate(map(scope_seconds, scopes), initial=0.0)
        shares = [start / total for start in starts]
        for begin, end in pairwise(TURNS):
            self.play_near_edit(end)
            if self.results.is_broken:
                return
            self.collect_results(
                [it for it, share in zip(scopes, shares, strict=True) if begin <= share < end],
                [it for it in samples if begin <= self.plan.campaigns.share_before(it) < end],
            )

    def play_near_edit(self, share: float = 1, pause_after: int | None = None) -> None:
        """Play the edit-guided runs up to a share of them, unless harm has been found already."""
        plan = self.plan
        if plan.edit_check is not None and not self.results.is_broken:
            failure = plan.edit_check.play(self.request.workers, plan.out, share, pause_after)
            plan.campaigns.near_failure = failure
            if failure is not None:
                self.progress.show_first_violation(failure)

    def collect_results(self, scopes: Sequence[Scope], samples: Sequence[Sample]) -> None:
        """Run the searches and random runs, store their results, and show the first violation.

        A violation ends the work if there are samples, or with `--fail-fast`.
        """
        if REQUEST.is_made or not (scopes or samples):
            return
        campaigns = self.plan.campaigns
        stages = [*map(self._stage_of, scopes), *map(self._stage_of, samples)]
        work = self.plan.searcher.run_all(scopes, (), samples, stages, self.overgrown)
        with closing(work) as answers:
            for at, result in answers:
                if at >= len(scopes):
                    sample, tally = samples[at - len(scopes)], result.after_experiments()
                    campaigns.note(sample, tally)
                    self.progress.note_sample(sample, tally)
                elif result.stopped_by == "max_states" and self.request.max_states is None:
                    self.overgrown.add(scopes[at].name)
                else:
                    self.results.ahead[scopes[at].name] = result
                    self.progress.note_scope(scopes[at], result)
                if not self.results.is_broken:
                    continue
                self.progress.show_first_violation(campaigns.failed_run or (scopes[at], result))
                if samples or self.request.is_fail_fast:
                    return
