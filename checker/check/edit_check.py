"""What `check` does after an edit of the rules: further runs near the edit, and their outcome."""

import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Literal

from malachi_model.checker.check import edit_effects, edit_functions
from malachi_model.checker.check.campaigns import Campaign, shrunk_and_saved
from malachi_model.checker.check.saving import OutFolder
from malachi_model.checker.model.edits.near_edit import Difference, NearEdit
from malachi_model.checker.model.parallel.campaign import Tally
from malachi_model.checker.protocols.protocols import Protocol
from malachi_model.checker.protocols.random_runs import NearFailure, ShrunkRun
from malachi_model.checker.report.searches.failure_report import names_line
from malachi_model.checker.support.checkouts import MACHINE
from malachi_model.checker.support.errors import InternalError
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import Failed, Item, Passed, Untested, the_protocol
from malachi_model.checker.support.wording import counted, listed
from malachi_model.checker.versions.evidence import Evidence
from malachi_model.checker.versions.function_comparison import Compared, Comparison
from malachi_model.checker.versions.own_rules import OWN
from malachi_model.checker.versions.probes import Probe, unexercised
from malachi_model.checker.versions.rule_edits import RuleEdit

if TYPE_CHECKING:
    from malachi_model.checker.protocols.protocols import ProofNews

Outcome = Literal[
    "broken", "inherited", "changed", "not exercised", "not equivalent", "same", "unfinished"
]
SENTENCES: dict[Outcome, str] = {
    "broken": "With the edit, a run breaks an invariant.",
    "inherited": "A run breaks an invariant, with and without the edit. The edit is not judged.",
    "changed": "The edit changes behaviour. No run has a new violation, but it may still do harm.",
    "not exercised": "No result differed, but part of the edit never ran.",
    "not equivalent": "No run differed, but a function has another result on some arguments.",
    "same": "All edited code ran, and no result ever differed from that of the recorded rules.",
    "unfinished": "The check of the edit did not finish.",
}
VIOLATED = ("broken", "inherited")
MOST = 8
"""The most lines that the text lists as not exercised."""


@dataclass(slots=True)
class EditRuns:
    """The runs of one protocol near the edit."""

    protocol: Protocol
    near: NearEdit
    budget: int
    """How many runs it plays."""
    proof: ProofNews | None = None

    def proof_items(self) -> Iterator[Item]:
        """Yield what became of the proof of the edit. Only a refutation prevents a pass."""
        name = "the proof of the edit"
        if self.protocol.is_of_malachi:
            name = f"the contracts ({self.protocol.name})"
        if not self.protocol.proves_edits:
            return
        if self.proof is None:
            yield Untested(name, "it was skipped or interrupted", is_optional=True)
        elif self.proof.verdict == "refuted":
            reason = "it is refuted, but no run found harm, so the edit may still be correct"
            yield Untested(name, reason, kind="proof refuted")
        elif self.proof.verdict == "unknown":
            yield Untested(name, "it is undecided, as shown above", is_optional=True)
        elif self.proof.held:
            yield Passed(name, len(self.proof.held), "proof obligation")

    def as_json(self) -> dict[str, object]:
        """Return its entry in a JSON report."""
        tally = self.near.tally
        return {
            "protocol": self.protocol.name,
            "runs": tally.runs,
            "mattered": tally.mattered,
            "difference": tally.difference and tally.difference._asdict(),
            "false_guarantee": tally.false_guarantee,
            "effects": {
                effect.name.lower(): runs
                for effect, runs in edit_effects.runs_by_effect(self.near).items()
            },
            "proof": self.proof and self.proof._asdict(),
        }


class EditCheck:
    """The check of one edit, on the protocols that it concerns."""

    fails_if_changed = True
    """Whether a change of behaviour fails the check until it is recorded."""

    def __init__(self, edit: RuleEdit, campaigns: Sequence[Campaign], options: str) -> None:
        """`options` are those of the command that choose its runs, each after a space."""
        self.edit, self.options = edit, options
        self.runs = [
            EditRuns(
                campaign.protocol,
                NearEdit(campaign.protocol.watcher(edit), campaign.seeds.stop),
                # A shard has only some of the seeds.
                campaign.protocol.guided_runs(campaign.seeds.stop - campaign.seeds.start),
            )
            for campaign in campaigns
            if campaign.protocol.is_concerned(edit)
        ]
        self.edits_machine = any(each.path.startswith(MACHINE) for each in edit.edits)
        """Such an edit counts as a change, since a weaker invariant would alter no result."""
        self._taken_by_imports = set(edit.taken)
        self._seed = min((campaign.seeds.start for campaign in campaigns), default=0)
        self.comparison: Comparison | None = None
        """The comparison of the edited functions, which is done if no run shows a difference."""
        self.example: edit_effects.Example | None = None
        """A run with the worst that clients notice of a `changed` edit."""
        self.evidence = Evidence()
        """What all searches and runs have done. `run` sets it before it calls `conclude`."""
        self.outcome: Outcome = "unfinished"
        self.is_recorded = False
        """Whether this check has accepted the edit."""
        self.is_intended = False
        """Whether the user has asked to accept the edit, and only the proof stands in the way."""

    def play(
        self, workers: int, out: OutFolder | None, share: float = 1, pause_after: int | None = None
    ) -> ShrunkRun | None:
        """Play rounds until a share of the budget is spent. Return any failing run, shrunk.

        The protocols take turns, each with a whole round or with `pause_after` trials.
        """
        with METER.running(f"{self._unit}s"):
            while due := [it for it in self.runs if it.near.tally.runs < share * it.budget]:
                for each in due:
                    if REQUEST.is_made:
                        return None
                    each.near.play_round(each.budget - each.near.tally.runs, workers, pause_after)
                    if each.near.tally.failing is not None:
                        return self._shrunk_failure(each, out)
                played = sum(it.near.tally.runs for it in self.runs)
                METER.advance(self, played / sum(it.budget for it in self.runs))
                METER.show(counted(played, self._unit))
        return None

    @property
    def _unit(self) -> str:
        """The name of one of its runs. Only those of Malachi's protocols are guided."""
        is_guided = all(it.protocol.is_of_malachi for it in self.runs)
        return "edit-guided run" if is_guided else "compared run"

    def _shrunk_failure(self, failed: EditRuns, out: OutFolder | None) -> ShrunkRun | None:
        trial = failed.near.tally.failing
        assert trial is not None
        again = f"malachi-model check -x{self.options} {shlex.join(OWN.options)}".rstrip()
        sampled = failed.protocol.sampled(Tally(failing=trial.seed), is_complete=False)
        replace(sampled, near=NearFailure(None, again)).announce()
        sampled = replace(sampled, near=NearFailure(failed.near.watcher.shrink_trial(trial), again))
        return shrunk_and_saved(sampled, out)

    def conclude(
        self,
        *,
        is_broken: bool,
        is_finished: bool,
        are_numbers_changed: bool,
        is_inherited: bool = False,
    ) -> None:
        """Decide the outcome, given what the rest of the check has found."""
        if is_broken:
            self.outcome = "inherited" if is_inherited else "broken"
        elif not is_finished or any(it.near.tally.runs < it.budget for it in self.runs):
            self.outcome = "unfinished"
        elif are_numbers_changed or self.edits_machine or self.differences():
            self.outcome = "changed"
            self.example = edit_effects.worst_example([(it.protocol, it.near) for it in self.runs])
        else:
            self.comparison = self._compare_functions()
            if self.unexercised():
                self.outcome = "not exercised"
            elif self.comparison is not None:
                self.outcome = "not equivalent" if self.differing_functions() else "same"

    def _compare_functions(self) -> Comparison | None:
        """Compare the edited functions on mutated arguments. Return None if that is cut short."""
        functions = list(self.edit.edited_functions().values())
        reaching = [runs for runs in self.runs if runs.near.tally.taken]
        if not (functions and reaching):
            return Comparison(untested=functions)
        share = edit_functions.REPLAYED_RUNS // len(reaching)
        trials = {runs.protocol: runs.near.trials_in_the_edit(share) for runs in reaching}
        work = edit_functions.WORK_PER_RUN * max(runs.budget for runs in reaching)
        task = edit_functions.Task(self.edit.sources, trials, work, self._seed, OWN.files)
        METER.show("comparing the edited functions with the recorded ones")
        try:
            return task.compare_in_new_process()
        except (InternalError, OSError) as error:
            complain(f"the checker could not compare the edited functions: {error}")
            return None

    def differing_functions(self) -> list[Compared]:
        """Return the functions that differ from their recorded versions on some arguments."""
        compared = self.comparison.compared if self.comparison else ()
        return [result for result in compared if result.difference]

    def prove(self, workers: int) -> None:
        """If nothing is violated, try the proofs. That does not change the outcome."""
        if self.outcome in {*VIOLATED, "unfinished"}:
            return
        try:
            for each in self.runs:
                protocol = each.protocol
                if protocol.is_of_malachi and protocol.proves_edits:
                    from malachi_model.checker.prove.reports import after_edit  # noqa: PLC0415 - slow to import

                    each.proof = after_edit.contracts_after_edit(
                        protocol.name, protocol.repairs, workers
                    )
                else:
                    each.proof = protocol.prove_edit(workers)
                if self.proof_verdict == "refuted":
                    break
        except (Exception, KeyboardInterrupt) as error:  # noqa: BLE001 - the outcome is still told
            complain(f"the proof did not finish ({error!r}): `malachi-model prove` says more")

    def items(self) -> Iterator[Item]:
        """Yield the edit's part of the checklist. A violation is listed with its counterexample."""
        if self.outcome == "broken":
            return
        if self.outcome in {"inherited", "unfinished"}:
            reason = "the check ended before there was a result"
            yield Untested("the edit", reason, Exit.UNFINISHED, "unfinished")
            return
        missed = list(dict.fromkeys(probe.function for probe in self.unexercised()))
        unreached = f"no run reached some of its code in {listed(missed)}"
        is_accepted = self.is_recorded or self.is_intended
        if self.outcome == "not exercised":
            yield Untested("the edit", unreached, kind="not exercised")
        elif self.outcome == "changed" and self.fails_if_changed and not is_accepted:
            yield Failed("the edit", f"no new violation was found, but {self._change}", "changed")
        elif self.runs and (self.is_recorded or self.outcome != "not equivalent"):
            played = sum(runs.near.tally.runs for runs in self.runs)
            yield Passed("the edit", played, self._unit)
        if self.outcome == "changed" and missed:
            # Where a change can pass, nothing else would keep untried code from passing.
            is_optional = self.fails_if_changed
            yield Untested(
                "part of the edit", unreached, kind="not exercised", is_optional=is_optional
            )
        yield from self._local_fix_items()
        if self.outcome != "not exercised":
            yield from self._comparison_items()
        yield from self.proof_items()

    def proof_items(self) -> Iterator[Item]:
        """Yield what became of the proofs of the edit."""
        for runs in self.runs:
            yield from runs.proof_items()

    @property
    def _change(self) -> str:
        """The worst that is known of a `changed` edit."""
        if self.false_guarantee:
            return "a message breaks its guarantee"
        if self.example and self.example.is_worse:
            return self.example.noticed.effect
        return "it changes the machine" if self.edits_machine else "it changes behaviour"

    def _local_fix_items(self) -> Iterator[Item]:
        if any(edit.path == "reference/local_fixes.py" for edit in self.edit.edits):
            reason = 'to apply one, accept the edit and check with `fixed = ["BUG:A"]`'
            yield Untested("the edited local fixes", reason, is_optional=True)

    def _comparison_items(self) -> Iterator[Item]:
        if self.comparison is None:
            return
        if names := [result.function.name for result in self.differing_functions()]:
            name = "whether the differing input can occur" if self.is_recorded else "the edit"
            reason = f"it changes the result of {listed(names)} on some input, but no step of a run"
            yield Untested(name, reason, kind="not equivalent", is_optional=self.is_recorded)
        elif inputs := sum(result.inputs for result in self.comparison.compared):
            yield Passed("the edited functions", inputs, "compared input")
        if self.outcome == "same" and unexercised(self.edit.probes, self._taken_in_runs()):
            reason = "only mutated arguments reached that part"
            yield Untested("part of the edit in a run", reason, is_optional=True)
        for function in self.comparison.untested:
            reason = "no call of it or of a caller could be repeated on both versions"
            yield Untested(f"{function.name} on mutated arguments", reason, is_optional=True)

    @property
    def proof_verdict(self) -> str | None:
        """The worst verdict among the proofs of the edit, if any was tried."""
        verdicts = {runs.proof.verdict for runs in self.runs if runs.proof}
        return next((it for it in ("refuted", "unknown", "proved") if it in verdicts), None)

    @property
    def next_step(self) -> str:
        """How the user can get the edit accepted; an empty string if it is."""
        if self.outcome == "not exercised":
            return "Add --deep, or accept the edit untried: malachi-model check --record-rules"
        if self.is_recorded:
            return ""
        if self.proof_verdict == "refuted":
            return (
                "Repair the proof as in extensions/target/docs/prove-a-change.md, or accept"
                " the edit without it: malachi-model check --record --no-proof"
            )
        if self.outcome == "not equivalent":
            return "If no such input can occur, accept the edit: malachi-model check --record"
        if self.example and self.example.is_worse:
            return (
                "Only if clients can live with that, accept the edit: malachi-model check --record"
            )
        return "To accept the edit: malachi-model check --record"

    @property
    def is_violated(self) -> bool:
        """Whether a run has broken an invariant, because of the edit or not."""
        return self.outcome in VIOLATED

    @property
    def sentence(self) -> str:
        """The outcome in words."""
        return SENTENCES[self.outcome]

    def differences(self) -> list[Difference]:
        """Return one step that the edit changes, if there is one, and each changed declaration."""
        steps = [it.near.tally.difference for it in self.runs if it.near.tally.difference]
        return steps[:1] + [
            Difference(f"{edit.name} ({edit.path}:{edit.line})", was.splitlines(), now.splitlines())
            for edit, was, now in self.edit.declarations
            if not edit.path.startswith(MACHINE)
        ]

    def _taken_in_runs(self) -> set[str]:
        return self._taken_by_imports.union(*(each.near.tally.taken for each in self.runs))

    def unexercised(self) -> list[Probe]:
        """Return the parts of the edit that neither a run nor an agreeing comparison reached."""
        taken = self._taken_in_runs()
        # A refactoring may rewrite the code for a case that cannot occur, such as overlapping
        # segments. Only made-up arguments can show that both versions treat it alike.
        if self.comparison is not None and not self.differing_functions():
            taken.update(*(result.taken for result in self.comparison.compared))
        # Only searches run the machine, and `WatchedEdits` says what they have left out.
        return [
            it for it in unexercised(self.edit.probes, taken) if not it.path.startswith(MACHINE)
        ]

    def lines(self) -> Iterator[str]:
        """Yield the report on the edit. That of a broken invariant is its counterexample."""
        if self.is_violated:
            yield from (_runs_line(each) for each in self.runs if each.near.tally.failing)
            return
        yield self.sentence
        yield from self._warning_lines()
        for runs in self.runs:
            yield _runs_line(runs)
            yield from edit_effects.effect_lines(runs.near)
        if self.outcome == "unfinished":
            return
        yield from self._difference_lines()
        if self.comparison is not None:
            yield from edit_functions.comparison_lines(self.comparison)
        if missed := self.unexercised():
            yield "No random run exercised this:"
            yield from (f"  {probe_text(each)}" for each in missed[:MOST])
            if missed[MOST:]:
                yield f"  and {len(missed) - MOST} more; --format json lists them"
        for each in self.runs:
            yield from each.proof.lines if each.proof else ()
        yield from self._advice()

    @property
    def false_guarantee(self) -> str | None:
        """How a message has broken its guarantee in one of the runs, or None."""
        return next(filter(None, (each.near.tally.false_guarantee for each in self.runs)), None)

    def _difference_lines(self) -> Iterator[str]:
        if any(runs.near.tally.effects for runs in self.runs):
            yield "One of the steps with another result:"
        for step, before, after in self.differences():
            yield f"  {step}"
            yield from (f"    before: {line}" for line in before)
            yield from (f"    after:  {line}" for line in after)
        if self.example is not None:
            yield from self.example.lines()

    def _warning_lines(self) -> Iterator[str]:
        if self.false_guarantee is None:
            return
        yield "Warning: the edited code sends a message that does not keep its guarantee."
        yield f"  In one run, {self.false_guarantee}."
        yield "  Receivers and the proof rely on that guarantee, so the edit may do harm that the"
        yield "  runs have missed. If you mean it, change the guarantee too, which is in"
        yield "  extensions/target/model/invariants/guarantees.py."

    def _advice(self) -> Iterator[str]:
        if self.outcome == "changed" and (rule_ids := self.edit.rule_ids()):
            yield names_line("Rules to update in spec/: ", rule_ids)
        if self.outcome == "same":
            yield "Other inputs may still differ. If you meant a change, nothing here has tried it."
        if self.outcome == "not equivalent":
            yield "That is one example, without the members and fields that do not matter. If such"
            yield "an input can occur, the edit changes behaviour in a way that no run has checked."
        if self.is_recorded:
            yield "The edited rules are now the recorded ones."

    def as_json(self) -> dict[str, Any]:
        """Return the value of the field `edit` in a JSON report."""
        is_cut_short = self.outcome in {*VIOLATED, "unfinished"}
        return {
            "outcome": self.outcome,
            "is_recorded": self.is_recorded,
            "definitions": [each.as_json() for each in self.edit.edits],
            "clauses": self.edit.rule_ids(),
            "protocols": [each.as_json() for each in self.runs],
            "example": self.example and self.example.as_json(),
            "declarations": [
                {"name": edit.name, "before": before, "after": after}
                for edit, before, after in self.edit.declarations
            ],
            "functions": self.comparison and edit_functions.comparison_json(self.comparison),
            "not_exercised": [] if is_cut_short else [*map(_probe_json, self.unexercised())],
        }


def _runs_line(runs: EditRuns) -> str:
    tally = runs.near.tally
    played = f"{counted(tally.runs, 'run')} of {the_protocol(runs.protocol.adjective)}"
    how = "Guided by the edit" if runs.protocol.is_of_malachi else "Compared step by step"
    if tally.failing is not None:
        return f"{how}: {played}. The last one breaks an invariant."
    return f"{how}: {played}. A step had another result in {tally.mattered:,} of them."


def probe_text(probe: Probe) -> str:
    """Say where a part of the edit is, and what no run has done there."""
    version = ", before the edit" if probe.is_recorded else ""
    return f"{probe.path}:{probe.line} in {probe.function}{version}: {probe.missing}"


def _probe_json(probe: Probe) -> dict[str, object]:
    return {
        "file": probe.path,
        "line": probe.line,
        "function": probe.function,
        "missing": probe.missing,
        "is_removed": probe.is_recorded,
    }
