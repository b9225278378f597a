"""How `check` and `simulate` tell the result of the target's random runs."""

from collections.abc import Iterator
from pathlib import Path

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.protocols.random_runs import Sampled, ShrunkRun
from malachi_model.checker.report.searches import blame, failure_report
from malachi_model.checker.support.errors import InternalError
from malachi_model.extensions.target.model.playing.races import RACES
from malachi_model.extensions.target.model.random.random_runs import Run
from malachi_model.extensions.target.model.random.simplifying import simplified
from malachi_model.extensions.target.model.scopes.scope_runs import (
    format_state,
    model_of_run,
    run_of,
)
from malachi_model.extensions.target.model.simulator.costs import MEASURES
from malachi_model.extensions.target.report import target_runs, target_stories
from malachi_model.extensions.target.scopes.sampler import TargetSampler

TARGET_SAMPLER = TargetSampler()


class TargetSampled(Sampled):
    """The result of random runs of the target protocol."""

    unit = "request"

    def _shrunk_scope(self, seed: int) -> Scope:
        run = self.near.shrunk if self.near else TARGET_SAMPLER.shrink_run(seed)
        if not run.broken:
            raise InternalError(f"the random run of seed {seed} fails, but not a second time")
        run = simplified(run)
        name = "target-near-the-edit" if self.near else f"target-seed-{seed}"
        model = model_of_run(name, run, target_runs.script_lines(run))
        return Scope(
            model.name,
            self.sentence,
            lambda: model,
            show=format_state,
            is_target=True,
            again=self.again,
        )

    def save(self, failure: ShrunkRun, folder: Path) -> str:
        """Write the failing run as a case."""
        path = target_runs.save_run(folder, _run_in(failure), failure.scope.name, self.sentence)
        return f"Saved as a case in {path}"

    def failure_lines(self, failure: ShrunkRun) -> Iterator[str]:
        """Yield the story of the failing run, and then the edits."""
        trace = ShrunkRun(*blame.with_controls([failure])[0]).trace
        yield from failure_report.control_lines(trace)
        marks_cause = not blame.is_inherited(trace)
        yield from target_stories.counterexample_lines(_run_in(failure), marks_cause=marks_cause)
        yield from failure_report.edit_lines(blame.edits_to_blame(trace))

    def walk_json(self, failure: ShrunkRun | None) -> dict[str, object]:
        """Return any failing run, with the kind of each of its actions."""
        content: dict[str, object] = {"scope": "target", "unfired_rules": []}
        if failure is not None:
            content["trace"] = target_runs.counterexample_json(_run_in(failure))
        return content

    def race_lines(self) -> Iterator[str]:
        """Yield a table of how many runs reached each race,
        and in how many liveness was required.
        """
        tally = self.tally
        rows = [(name, tally.races[name], said) for name, said in RACES.items()]
        rows.append(("liveness", tally.served, "liveness was checked after the last fault"))
        width = max(len(name) for name, _, _ in rows)
        yield f"{'reached':<{width}} {'runs':>9}"
        for name, runs, said in rows:
            yield f"{name:<{width}} {runs:>9,} {runs / max(tally.runs, 1):>6.1%}  {said}"

    def cost_lines(self) -> Iterator[str]:
        """Yield a table of what each kind of request has sent on average."""
        costs = self.tally.costs
        if costs:
            yield f"{'sent for each':<17} {'count':>9} {'messages':>9} {'records':>9}"
        for cause in sorted(cause for cause, measure in costs if measure == "count"):
            times, messages, records = (costs[cause, measure] for measure in MEASURES)
            yield f"{cause:<17} {times:>9,} {messages / times:>9.1f} {records / times:>9.1f}"

    def as_json(self) -> dict[str, object]:
        """Return the result with the races, the costs, and
        in how many runs liveness was required.
        """
        return {
            "protocol": "target",
            **super().as_json(),
            "races": {name: self.tally.races[name] for name in RACES},
            "service_due": self.tally.served,
            "costs": {
                cause: {measure: self.tally.costs[cause, measure] for measure in MEASURES}
                for cause, _ in sorted(self.tally.costs)
            },
        }


def _run_in(failure: ShrunkRun) -> Run:
    return run_of(failure.scope.build(), failure.trace)
