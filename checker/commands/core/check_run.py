"""A run of `malachi-model check`: its searches, and the order in which they are reported."""

import math
import os
from collections.abc import Collection, Generator, Iterator, Mapping, Sequence
from contextlib import closing, nullcontext
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import zip_longest
from pathlib import Path
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from malachi_model.checker.commands.core import check_report, check_summary
from malachi_model.checker.commands.core.check_report import detail_lines, recorded_change_lines
from malachi_model.checker.commands.core.check_summary import holes_phrase
from malachi_model.checker.commands.options import Format
from malachi_model.checker.model.calls.repairs import REPAIRS
from malachi_model.checker.model.mechanisms.settings import World
from malachi_model.checker.model.scopes import naming
from malachi_model.checker.model.scopes.counts import record_counts
from malachi_model.checker.model.scopes.naming import is_scripted
from malachi_model.checker.model.scopes.parallel_searches import Job, Searches
from malachi_model.checker.model.scopes.scope_types import Level, Scope, Size
from malachi_model.checker.model.scopes.scopes import (
    ALL_SCOPES,
    IN_FILE,
    no_such_scope,
    repaired_scope,
    scope_named,
)
from malachi_model.checker.model.scopes.sizes import record_sizes
from malachi_model.checker.model.scopes.symbolic_scopes import why_not_symbolic
from malachi_model.checker.report.counterexamples import SavedTrace, save_trace
from malachi_model.checker.report.modes import mode_in_words
from malachi_model.checker.search.audit import audit
from malachi_model.checker.search.compiled.memory import resident_bytes
from malachi_model.checker.search.explore import PLAIN_STATES, Options, search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Limits, Progress, ProgressFun, Report, Trace
from malachi_model.checker.search.traces import all_shortest_traces
from malachi_model.checker.support import output
from malachi_model.checker.support.edits import Edit, edited_definitions
from malachi_model.checker.support.error_reports import ErrorReport, error_report, show_error
from malachi_model.checker.support.exits import CommandError, Exit, unknown_name, worst
from malachi_model.checker.support.output import Show, complain
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.wording import DataFileError, counted

if TYPE_CHECKING:
    from malachi_model.checker.commands.core.random_runs import Playing, Sampled, TargetSampled
    from malachi_model.checker.model.sampling.campaign import Sample, Tally
    from malachi_model.checker.report.expectations import DefectsAndFindings, ExpectedSearch
    from malachi_model.checker.report.target_defects import TargetResult

SCOPES = ALL_SCOPES
"""The scopes from which a check takes those of its level."""
RUNS = {Level.QUICK: 1_000, Level.DEEP: 20_000, Level.EXHAUSTIVE: 200_000}
"""How many random runs a check of each level plays."""
TARGET_RUNS = {Level.QUICK: 1_500, Level.DEEP: 30_000, Level.EXHAUSTIVE: 300_000}
"""The same for the target protocol."""
TARGET_SOURCES = ("reference/target/", "checker/model/network/")
GROWTH, SLACK = 2, 2_000
"""A scope waits for the others once it has `GROWTH` times its recorded states, plus `SLACK`."""
VERDICTS = {
    Exit.OK: "holds",
    Exit.UNDETERMINED: "undetermined",
    Exit.UNFINISHED: "unfinished",
    Exit.NOTHING: "undetermined",
}


def search_options_for(model: Model, expected_states: int | None, given: dict[str, Any]) -> Options:
    """Validate and return the options for searching a model, and create any checkpoint folder."""
    if given["symmetry"] and not model.symmetries:
        raise CommandError(f"{model.name} declares no symmetries: search it without --symmetry")
    if given["resume"] and given["checkpoint"] is None:
        raise CommandError("--resume needs a checkpoint: give its folder with --checkpoint")
    if given["symmetry"] and given["reduction"]:
        raise CommandError("--symmetry and --reduction do not go together: take one of them")
    if given["checkpoint"] is not None:
        output.make_folder(given["checkpoint"])
    return Options(expected_states=expected_states, warn=complain, **given)


def scopes_named(
    names: Sequence[str], level: Level = Level.QUICK, *, reads_files: bool = False
) -> tuple[Scope, ...]:
    """Return the named scopes, or else all of `level`. Raises CommandError for a bad name."""
    if not names:
        return tuple(scope for scope in SCOPES if scope.is_searched_at(level))
    chosen: dict[str, Scope] = {}
    for name in names:
        for scope in _scopes_meant_by(name, reads_files=reads_files):
            if (earlier := chosen.setdefault(scope.name, scope)).file != scope.file:
                both = f"{earlier.file} and {scope.file}"
                raise CommandError(f"{both} both have a scope {scope.name}: rename one")
    return tuple(chosen.values())


def _scopes_meant_by(name: str, *, reads_files: bool) -> list[Scope]:
    if reads_files and (in_file := IN_FILE.fullmatch(name)):
        from malachi_model.checker.model.scopes.own_scopes import definitions_in  # noqa: PLC0415 - slow to import

        return [each.scope for each in definitions_in(*in_file.groups())]
    scope = scope_named(name)
    if scope is None:
        raise CommandError(no_such_scope(name))
    return [scope]


def seeds_for(level: Level, repairs: Collection[str]) -> range:
    """Return the seeds of a check's random runs; none if only some repairs are asked for."""
    return range(0 if 0 < len(repairs) < len(REPAIRS) else RUNS[level])


def of_protocol(
    scopes: Sequence[Scope], *, is_target: bool, is_repaired: bool, are_named: bool
) -> tuple[Scope, ...]:
    """Return the scopes that fit the chosen protocol. Raises CommandError for another's name."""
    kept = []
    for scope in scopes:
        has_repairs = bool(naming.parse_name(scope.name).repairs)
        if scope.is_target == is_target and (is_repaired or not has_repairs):
            kept.append(scope)
        elif are_named:
            own = "target" if scope.is_target else "repaired" if has_repairs else "documented"
            raise CommandError(
                f"{scope.name} is a scope of the {own} protocol: leave out the option that"
                " chooses another"
            )
    return tuple(kept)


def with_repairs(
    repairs: Collection[str], scopes: Sequence[Scope], *, are_named: bool
) -> tuple[Scope, ...]:
    """Return the scopes with the given repairs, and warn where a repair must be left out.

    If the user named no scopes, keep only the scopes that run a script of acts.
    """
    names = []
    for scope in scopes:
        if are_named or (is_scripted(scope.name) and _has_no_other_repairs(repairs, scope)):
            name, refusing = repaired_scope(scope, repairs)
            names.append(scope.argument_for(name))
            if refusing:
                complain(f"{scope.name} asks for what {refusing} refuses: searched without it")
    return scopes_named(names, reads_files=True)


def _has_no_other_repairs(repairs: Collection[str], scope: Scope) -> bool:
    """Return whether all repairs that a scope already has are among the requested repairs."""
    return naming.parse_name(scope.name).repairs <= {*repairs}


def without_invariants(laws: tuple[str, ...], scopes: Sequence[Scope]) -> tuple[Scope, ...]:
    """Return the scopes without the named invariants. Raises an error for an unknown name."""
    from malachi_model.checker.model.defects.seeding import build_skipping, law_names_of  # noqa: PLC0415 - slow to import
    from malachi_model.checker.model.invariants.bindings import all_invariants  # noqa: PLC0415 - slow to import

    known = set(all_invariants())
    if not known.issuperset(laws):
        known.update(*(law_names_of(scope.build()) for scope in scopes))
    for law in laws:
        if law not in known:
            raise unknown_name("invariant", law, sorted(known), "malachi-model check SCOPE -v")
    return tuple(
        replace(scope, build=partial(build_skipping, scope.build, laws), without=laws)
        for scope in scopes
    )


def recorded_states(scope: Scope) -> float:
    """Return the recorded number of states of a scope; infinity if there is none."""
    return scope.size.states if scope.size else math.inf


def job_of(scope: Scope, *, is_bounded: bool = False) -> Job:
    """Return the job that searches a scope on one core.

    With `is_bounded`, the search stops if the scope grows far past its recorded size.
    """
    most = GROWTH * scope.size.states + SLACK if is_bounded and scope.size else None
    return Job(scope.build, scope.name, recorded_states(scope) <= PLAIN_STATES, most)


def search_kinds(scopes: Sequence[Scope], records: "Sequence[ExpectedSearch]") -> list[str]:
    """Return "scope", "defect" or "finding" for each search: the scopes first, then `records`."""
    return ["scope"] * len(scopes) + [record.kind for record in records]


@dataclass(slots=True)
class CheckRun:
    """One run of `check`: its settings, its searches and their results so far."""

    form: Format
    given: dict[str, Any]
    """The search options from the command line."""
    max_states: int | None
    max_seconds: float | None
    folder: Path | None = None
    """The folder to which counterexamples are written, if any."""
    is_audited: bool = False
    most_traces: int = 1
    """The maximum number of shortest counterexamples to show."""
    is_verbose: bool = False
    """Whether to print a row for each scope.

    For a scope that the user named, each invariant, goal and bound is printed too.
    """
    is_recording: bool = False
    is_cached: bool = True
    has_records: bool = False
    """Whether defects and findings are searched too."""
    is_brief: bool = False
    """Whether to skip the searches of defects and findings once an invariant is broken."""
    is_fail_fast: bool = False
    """Whether to stop at the first broken invariant."""
    seeds: range = range(0)
    """The seeds of the random runs, which end as soon as an invariant is broken."""
    tallies: "dict[int, Tally]" = field(default_factory=dict)
    """The results of the samples of random runs that have ended, by their indices."""
    sampled: "Sampled | None" = None
    target_seeds: range = range(0)
    target_tallies: "dict[int, Tally]" = field(default_factory=dict)
    target_sampled: "TargetSampled | None" = None
    """Like the three fields before them, which are about the repaired protocol."""
    failed_run: tuple[Scope, Report] | None = None
    """The scope that consists of the shrunk failing run, and its report."""
    is_violation_shown: bool = False
    searches: Searches = field(default_factory=Searches)
    is_named: bool = False
    """Whether the user named the scopes. Each result is then printed as soon as it is ready."""
    seen: dict[str, check_report.ExtraAnalyses] = field(default_factory=dict)
    expected: "DefectsAndFindings | None" = None
    target_defects: "Sequence[TargetResult]" = ()
    ahead: dict[str, Report] = field(default_factory=dict)
    """The reports of the scopes that were already searched in parallel, by scope name."""
    overgrown: set[str] = field(default_factory=set)
    """The scopes whose search was put off, because they grew far past their recorded sizes."""
    reports: list[tuple[Scope, Report]] = field(default_factory=list)
    exits: list[Exit] = field(default_factory=list)
    error: ErrorReport | None = None
    """The error that ended the check, if any."""
    edited: list[Edit] | None = None
    """The result of `suspected_edits`, once it is known."""

    @property
    def verdict(self) -> str:
        """The verdict of all searches together."""
        if self.error is not None and Exit.BROKEN not in self.exits:
            return "unfinished"
        return VERDICTS.get(worst(self.exits), "broken")

    @property
    def invariants(self) -> int:
        """The number of invariants whose precondition held in at least one scope."""
        return len(
            {name for _, report in self.reports for name in check_report.applied_invariants(report)}
        )

    @property
    def display_verdict(self) -> str:
        """The verdict for display: `changed` if no invariant broke, but recorded results differ."""
        is_broken = any(report.trace for _, report in self.reports) or any(
            each.complaints for each in self.seen.values()
        )
        return "changed" if worst(self.exits) is Exit.BROKEN and not is_broken else self.verdict

    @property
    def is_broken(self) -> bool:
        """Whether a search or a random run has broken an invariant so far."""
        reports = (*self.ahead.values(), *(report for _, report in self.reports))
        return self.failed_run is not None or any(each.trace for each in reports)

    @property
    def can_use_cache(self) -> bool:
        """Whether cached reports can be used, because no option changes how scopes are searched."""
        asked = [value for name, value in self.given.items() if name != "workers"]
        return not any([*asked, self.max_states, self.max_seconds, self.is_audited])

    def suspected_edits(self) -> list[Edit]:
        """Return the edits that may have made the check fail, the most likely first."""
        if self.edited is None:
            has_failed = Exit.BROKEN in self.exits or bool(self.error and self.error.rule)
            self.edited = check_report.suspected_edits(self.reports) if has_failed else []
        return self.edited

    def note_error(self, error: BaseException) -> ErrorReport:
        """Store and return the report of an error that ends the check."""
        self.error = error_report(error)
        self.exits.append(self.error.code)
        return self.error

    def unsearched(self, scopes: Sequence[Scope]) -> dict[str, list[str]]:
        """Return, by kind, the scopes, defects, findings and random runs that have no result."""
        done = {scope.name for scope, _ in self.reports}
        found = {"scopes": [each.name for each in scopes if each.name not in done]}
        records = self.records()
        for kind in ("defect", "finding"):
            caught = getattr(self.expected, f"{kind}s").caught if self.expected else ()
            names = (each.name for each in records if each.kind == kind)
            done = {each.record.name for each in caught}
            found[f"{kind}s"] = [each for each in names if each not in done]
        found["random runs"] = [
            f"{len(seeds) - sampled.tally.runs} seeds{of}"
            for sampled, seeds, of in (
                (self.sampled, self.seeds, ""),
                (self.target_sampled, self.target_seeds, " of the target"),
            )
            if sampled and not sampled.is_complete and sampled.tally.failing is None
        ]
        return {kind: names for kind, names in found.items() if names}

    def claim_share(self, scopes: Sequence[Scope]) -> tuple[Scope, ...]:
        """Return this run's share of the scopes: all of them, unless a subclass splits the work."""
        return tuple(scopes)

    def parallel_scopes(self, scopes: Sequence[Scope]) -> list[Scope]:
        """Return the small scopes that are worth searching side by side in worker processes."""
        moderate = [each for each in scopes if each.is_moderate and self.can_use_cache]
        return moderate if len(moderate) > 1 else []

    def records(self) -> "list[ExpectedSearch]":
        """Return the defects and findings whose recorded results this run must confirm."""
        if not self.has_records:
            return []
        from malachi_model.checker.report.expectations import expected_records  # noqa: PLC0415 - slow to import

        return expected_records()

    def run_searches(
        self,
        scopes: Sequence[Scope],
        records: "Sequence[ExpectedSearch]" = (),
        samples: "Sequence[Sample]" = (),
    ) -> Generator[tuple[int, Any], None, None]:
        """Run searches and samples (batches of random runs); yield each result as it ends.

        Each comes with its index in `scopes + records + samples`.
        """
        may_grow = self.is_named or self.is_recording
        jobs = [job_of(it, is_bounded=not (may_grow or it.name in self.overgrown)) for it in scopes]
        jobs += [record.job for record in records]
        kinds = search_kinds(scopes, records) + ["sample"] * len(samples)
        with closing(self.searches.run_all(jobs, self.given["workers"], samples)) as answers:
            yield from output.track_progress(answers, kinds)

    def search_all(self, scopes: Sequence[Scope]) -> None:
        """Do all searches and random runs, until done, interrupted or stopped by `--fail-fast`.

        What can break an invariant comes first, and what only explains a changed size last.
        """
        records = self.records()
        samples = self.samples() if scopes or records else []
        with REQUEST, Searches(is_cached=self.is_cached) as self.searches:
            playing = self.remote_player()
            self.search_in_parallel(self.parallel_scopes(scopes), [] if playing else samples)
            if REQUEST.is_made:  # what has finished is reported
                scopes = sorted(scopes, key=lambda each: each.name not in self.ahead)
            is_done = all(self.check_scope(each) for each in scopes if self.should_check(each))
            if samples and not any(report.trace for _, report in self.reports):
                self.finish_random_runs(samples, playing)
            else:
                self.sampled = self.target_sampled = None
            if self.is_recording:
                self.record_results()
            is_cut_short = self.is_broken and (self.is_brief or self.is_fail_fast)
            if self.has_records and is_done and not (is_cut_short or REQUEST.is_made):
                self.search_records(records)
            # Of several shards, the one with the first random run of the target plays its defects.
            is_due = 0 in self.target_seeds and not self.is_recording
            if is_due and is_done and not (self.is_broken or REQUEST.is_made):
                self.play_target_defects()
            self.require_evidence(scopes)
            if self.display_verdict == "changed" and not REQUEST.is_made:
                self.locate_size_change()

    def search_in_parallel(self, scopes: Sequence[Scope], samples: "Sequence[Sample]") -> None:
        """Search the scopes and play the random runs in workers, and store the results.

        Scopes that grow far past their recorded sizes are searched at the end, and only if no
        invariant is broken.
        """
        scopes = sorted(scopes, key=recorded_states)
        if self.is_fail_fast and _is_target_edited():
            for is_target in (True, False):
                if not self.is_broken:
                    self.collect_results(
                        [each for each in scopes if each.is_target == is_target],
                        [each for each in samples if bool(each.target) == is_target],
                    )
        else:
            self.collect_results(scopes, samples)
        if self.is_broken and samples and not self.is_fail_fast:
            left = [each for each in scopes if each.name not in {*self.ahead, *self.overgrown}]
            self.collect_results(left, [])
        if grown := [each for each in scopes if each.name in self.overgrown]:
            fate = "not searched to the end" if self.is_broken else "searched last"
            heading = f"far larger than recorded, and {fate}: "
            complain(check_report.names_line(heading, [each.name for each in grown]))
            self.collect_results([] if self.is_broken else grown, [])

    def collect_results(self, scopes: Sequence[Scope], samples: "Sequence[Sample]") -> None:
        """Run the searches and random runs, store their results, and show the first violation.

        A violation ends the work if there are samples, or with `--fail-fast`.
        """
        if REQUEST.is_made or not (scopes or samples):
            return
        with closing(self.run_searches(scopes, samples=samples)) as answers:
            for done, (at, result) in enumerate(answers, 1):
                if at >= len(scopes):
                    self.note_sample(samples[at - len(scopes)], result)
                elif result.stopped_by == "max_states" and self.max_states is None:
                    self.overgrown.add(scopes[at].name)
                else:
                    self.ahead[scopes[at].name] = result
                if not self.is_broken:
                    continue
                if done < len(scopes) + len(samples):
                    self.show_first_violation(self.failed_run or (scopes[at], result))
                if samples or self.is_fail_fast:
                    return

    def show_first_violation(self, found: tuple[Scope, Report]) -> None:
        """Print the first counterexample to standard error, unless the report follows at once."""
        if not (self.is_violation_shown or self.is_fail_fast or self.is_named) and found[1].trace:
            self.is_violation_shown = True
            said = "an invariant is broken. The search goes on; Ctrl-C or -x ends it here."
            complain(said, check_report.first_violation_lines(*found))

    def should_check(self, scope: Scope) -> bool:
        """Return whether to check a scope; a violation may cancel those not yet searched."""
        is_dropped = self.is_fail_fast or scope.name in self.overgrown
        return scope.name in self.ahead or not (is_dropped and self.is_broken)

    def search_records(self, records: "Sequence[ExpectedSearch]") -> None:
        """Search the defects and findings, and store their results in `expected`."""
        from malachi_model.checker.report.expectations import split_results  # noqa: PLC0415 - slow to import

        self.expected = split_results(records, dict(self.run_searches([], records)))
        self.exits.extend(self.expected.exits)

    def play_target_defects(self) -> None:
        """Play the defects of the target protocol, and store their results in `target_defects`."""
        from malachi_model.checker.model.defects.target.catalogue import TARGET_DEFECTS  # noqa: PLC0415 - slow to import
        from malachi_model.checker.report.target_defects import play_defect  # noqa: PLC0415 - slow to import

        self.target_defects = [play_defect(each) for each in TARGET_DEFECTS]
        self.exits.extend(Exit.BROKEN for each in self.target_defects if each.problem)

    def samples(self) -> "list[Sample]":
        """Return this check's random runs in batches, those of the two protocols in turn."""
        if not (self.seeds or self.target_seeds):
            return []
        from malachi_model.checker.commands.core import random_runs  # noqa: PLC0415 - slow to import

        repaired = random_runs.make_samples(random_runs.REPAIRED, self.seeds)
        target = random_runs.make_samples(random_runs.TARGET, self.target_seeds)
        return [each for pair in zip_longest(repaired, target) for each in pair if each]

    def note_sample(self, sample: "Sample", tally: "Tally") -> None:
        """Store the result of a batch of runs with those of its protocol."""
        from malachi_model.checker.commands.core import random_runs  # noqa: PLC0415 - slow to import

        seeds = self.target_seeds if sample.target else self.seeds
        index = seeds.index(sample.seeds[0]) // random_runs.SAMPLE
        if sample.target is None:
            self.record_tally(index, tally)
            return
        self.target_tallies[index] = tally
        if random_runs.is_failure_settled(self.target_tallies):
            self.judge_target_runs(random_runs.sum_tallies(self.target_tallies))

    def record_tally(self, index: int, tally: "Tally") -> None:
        """Store the result of a batch of runs; once the first failing run is known, shrink it."""
        from malachi_model.checker.commands.core import random_runs  # noqa: PLC0415 - slow to import

        self.tallies[index] = tally
        if random_runs.is_failure_settled(self.tallies):
            self.judge_random_runs(random_runs.sum_tallies(self.tallies))

    def judge_random_runs(self, tally: "Tally") -> "Sampled":
        """Store and return the random runs' result; shrink any failure and confirm it by search."""
        from malachi_model.checker.commands.core import random_runs  # noqa: PLC0415 - slow to import

        sampled = random_runs.Sampled(random_runs.REPAIRED, tally, tally.runs == len(self.seeds))
        if (failure := sampled.shrink_failure()) is not None:
            self.failed_run = failure, sampled.confirm(failure, self.folder)
        self.sampled = sampled
        return sampled

    def judge_target_runs(self, tally: "Tally") -> None:
        """Store the result of the target's random runs, and shrink any failure."""
        from malachi_model.checker.commands.core import random_runs  # noqa: PLC0415 - slow to import

        is_complete = tally.runs == len(self.target_seeds)
        self.target_sampled = random_runs.TargetSampled(random_runs.TARGET, tally, is_complete)
        self.failed_run = self.failed_run or self.target_sampled.failure_as_scope()

    def finish_random_runs(self, samples: "Sequence[Sample]", playing: "Playing | None") -> None:
        """Add the result of the random runs to the check. With `playing`, play them first."""
        from malachi_model.checker.commands.core import random_runs  # noqa: PLC0415 - slow to import

        def total(own: "Sequence[Sample]", ended: "Mapping[int, Tally]") -> "Tally":
            if playing is None or REQUEST.is_made or self.failed_run is not None:
                return random_runs.sum_tallies(ended)
            return random_runs.play_all(own, playing)

        if self.seeds and self.sampled is None:
            self.judge_random_runs(total([it for it in samples if not it.target], self.tallies))
        if self.target_seeds and self.target_sampled is None:
            self.judge_target_runs(total([it for it in samples if it.target], self.target_tallies))
        if self.failed_run is not None:
            self.exits.append(Exit.BROKEN)
            self.reports.append(self.failed_run)
            self.seen[self.failed_run[0].name] = check_report.ExtraAnalyses()
            if self.failed_run[0].is_target:
                self.save_counterexamples(*self.failed_run)
        elif not all(it.is_complete for it in (self.sampled, self.target_sampled) if it):
            self.exits.append(Exit.UNFINISHED)

    def remote_player(self) -> "Playing | None":
        """Return the function that plays random runs on remote workers, or None to play locally."""
        return None

    def require_evidence(self, scopes: Sequence[Scope]) -> None:
        """Warn and prevent exit code 0 if no scope is selected, or a scope checked nothing."""
        if not scopes:
            complain("no scope is selected: `malachi-model scopes` lists them")
            self.exits.append(Exit.NOTHING)
        for scope, report in self.reports:
            if (reason := check_report.why_undetermined(report)) is not None:
                complain(f"{scope.name} shows nothing: {reason}")
                self.exits.append(Exit.UNDETERMINED)

    def locate_size_change(self) -> None:
        """Compare the smallest resized scope with the old rules; store the difference in `seen`.

        That takes seconds, so the verdict is printed first.
        """
        resized = [each for each in self.reports if check_report.size_mismatch(*each)]
        if not resized:
            return
        from malachi_model.checker.tools.compare import changed_sizes  # noqa: PLC0415 - slow to import

        scope, report = min(resized, key=lambda each: each[1].states)
        complain(
            f"no invariant broke, but sizes changed: comparing {scope.name} with the old rules,"
            f" for at most {changed_sizes.MOST_SECONDS} s"
        )
        found = changed_sizes.state_change_lines(scope, report)
        self.seen[scope.name] = replace(self.seen[scope.name], difference=found)

    def check_scope(self, scope: Scope) -> bool:
        """Search one scope and add its result to the check. Return whether the check may go on."""
        if REQUEST.is_made and scope.name not in self.ahead:
            complain(f"interrupted before {scope.name}")
            self.exits.append(Exit.UNFINISHED)
            return False
        is_done = scope.name in self.ahead and not self.is_audited
        try:
            with nullcontext() if is_done else output.progress_line() as show:
                report = self.search_scope(scope, show)
        except (Exception, KeyboardInterrupt) as error:
            if not self.reports or isinstance(error, DataFileError):
                raise
            # What the scopes before it came to is not lost with this one.
            found = self.note_error(error)
            show_error(replace(found, line=f"{scope.name}: {found.line}"))
            return False
        # Where the size has changed, it may be a rule that keeps a fault from happening.
        is_asked = (
            self.is_recording
            or not scope.size
            or (self.is_named and not check_report.size_mismatch(scope, report))
        )
        has_faults = naming.is_fixed_script(scope.name) or naming.is_one_run(scope.name)
        if is_asked and report.verdict == "holds" and has_faults:
            from malachi_model.checker.model.scopes.building import reject_impossible_faults  # noqa: PLC0415 - slow to import

            reject_impossible_faults(
                scope.name,
                naming.settings_named(scope.name) or World(),
                naming.rules_of(scope.name),
            )
        if scope.confirm is not None and report.verdict == "holds":
            scope.confirm()
        self.reports.append((scope, report))
        self.save_counterexamples(scope, report)
        if scope.name not in self.ahead and scope.size and not scope.is_moderate:
            self.show_first_violation((scope, report))
        if not self.is_recording:
            self.conclude_scope(scope, report)
        if report.stopped_by == "interrupt":
            complain(f"interrupted in {scope.name}")
            return False
        return True

    def conclude_scope(self, scope: Scope, report: Report) -> None:
        """Add a scope's exit code to the check, and print its result if that is due."""
        self.exits.append(self.exit_code_for(scope, report))
        if self.form == "text" and self.prints_at_once(scope):
            for line in self.detail_lines(scope, report):
                output.say(line)
            output.flush_stdout()

    def record_results(self) -> None:
        """Write the numbers of all scopes, unless anything failed; then conclude each scope."""
        has_failed = self.is_broken or self.error is not None or Exit.BROKEN in self.exits
        if has_failed:
            complain("nothing is recorded, because the check has failed")
        for at, (scope, report) in enumerate(self.reports):
            if not has_failed and record_sizes({scope.name: report}):
                size = Size(report.states, report.transitions, report.depth)
                self.reports[at] = replace(scope, size=size), report
                record_counts(*self.reports[at])
            if self.failed_run is None or scope is not self.failed_run[0]:
                self.conclude_scope(*self.reports[at])

    def prints_at_once(self, _scope: Scope) -> bool:
        """Return whether a scope's result is printed as soon as its search ends."""
        return self.is_named

    def exit_code_for(self, scope: Scope, report: Report) -> Exit:
        """Return the exit code for one scope; BROKEN also if it differs from its saved results."""
        if report.verdict == "broken" or check_report.recorded_mismatch(scope, report) is not None:
            return Exit.BROKEN
        return Exit.UNFINISHED if report.verdict == "unfinished" else Exit.OK

    def save_counterexamples(self, scope: Scope, report: Report) -> None:
        """Write the counterexamples of one scope to the output folder, if there is one."""
        if self.folder is None or report.trace is None:
            return
        from malachi_model.checker.model.cases.case_types import Setup  # noqa: PLC0415 - slow to import
        from malachi_model.checker.model.network.scope_runs import run_of  # noqa: PLC0415 - as above
        from malachi_model.checker.report.target_runs import save_run  # noqa: PLC0415 - as above

        traces = self.seen[scope.name].traces or (report.trace,)
        for place, trace in enumerate(traces, 1):
            name = scope.name if len(traces) == 1 else f"{scope.name}-{place}"
            if scope.is_target:
                save_run(self.folder, run_of(scope.build(), trace), name, scope.sentence)
                continue
            named = (name, scope.sentence, Setup(scope.name))
            save_trace(self.folder, SavedTrace(*named, scope.build(), scope, trace))

    def find_or_search(self, scope: Scope, show: Show | None) -> Report:
        """Return a scope's report: an earlier or cached one, or else that of a new search."""

        def run_search(model: Model) -> Report:
            """Search a model with the limits and options of this run."""
            return search(
                model,
                max_states=self.max_states,
                max_seconds=self.max_seconds,
                progress=progress_callback(show, scope.name),
                options=search_options_for(
                    model, scope.size.states if scope.size else None, self.given
                ),
            )

        if scope.name in self.ahead:
            return self.ahead[scope.name]
        if not self.can_use_cache or naming.is_one_run(scope.name):
            return run_search(scope.build())
        job = Job(scope.build)
        return self.searches.cached_report(job) or self.searches.run_job(job, run_search)

    def search_scope(self, scope: Scope, show: Show | None) -> Report:
        """Return a scope's report, and store any requested audit or extra traces in `seen`."""
        complaints = audit(scope.build()) if self.is_audited else None
        report = self.find_or_search(scope, show)
        self.exits.append(Exit.BROKEN if complaints else Exit.OK)
        traces: tuple[Trace, ...] = ()
        if report.trace is not None and self.most_traces > 1:
            traces = all_shortest_traces(scope.build(), report.trace, self.most_traces)
        self.seen[scope.name] = check_report.ExtraAnalyses(complaints, traces)
        return check_report.with_milder_verdict(scope, report)

    def detail_lines(self, scope: Scope, report: Report) -> Iterator[str]:
        """Yield the text report of one scope."""
        return detail_lines(scope, report, self.seen[scope.name], is_verbose=self.is_verbose)

    def finish(self, skipped: Sequence[Scope]) -> None:
        """Print the final report after the last search."""
        if self.form == "json":
            content: dict[str, object] = {
                "scopes": [
                    check_report.as_json(scope, report) | self.seen[scope.name].as_json(scope)
                    for scope, report in self.reports
                ],
                "unsearched": [name for each in self.unsearched(skipped).values() for name in each],
                "verdict": self.verdict,
                "invariants_applied": self.invariants,
            }
            if edited := self.suspected_edits():
                content["edits"] = [each.as_json() for each in edited]
            if self.error is not None:
                content["error"] = self.error.as_json()
            output.write_json("check", content | self.extra_json())
        else:
            for line in self.lines(skipped):
                output.say(line)

    def extra_json(self) -> dict[str, object]:
        """Return the JSON fields for defects, findings and random runs, as far as they ran."""
        results = (self.expected, self.sampled)
        content = {key: value for it in results if it for key, value in it.as_json().items()}
        if self.target_sampled is not None:
            content["target_sampled"] = self.target_sampled.as_json()["sampled"]
        if self.target_defects:
            content["target_defects"] = [it.as_json(has_trace=False) for it in self.target_defects]
        return content

    def notices(self) -> Iterator[str]:
        """Yield the warnings to print after the verdict. Only a run with `--shard` has any."""
        yield from ()

    def scope_lines(self) -> Iterator[str]:
        """Yield the report lines about individual scopes, for a run that has not printed them yet.

        They include the differences from recorded results, and the searches without a verdict.
        """
        if self.is_verbose:
            yield from check_report.table_rows(self.reports)
        for scope, report in self.reports:
            seen = self.seen[scope.name]
            if seen.complaints or seen.traces or seen.parts:
                yield from detail_lines(scope, report, seen, is_verbose=False)
        yield from recorded_change_lines(self.reports, self.expected, is_whole=self.is_verbose)
        yield from (f"changed: {each.problem}" for each in self.target_defects if each.problem)
        yield from self.difference_lines()
        yield from check_summary.undecided_lines(self.reports)

    def difference_lines(self) -> Iterator[str]:
        """Yield the lines that show the new and missing states of a resized scope, if any."""
        for seen in self.seen.values():
            yield from ("", *seen.difference, "") if seen.difference else ()

    def totals_line(self) -> str:
        """Return the line with the verdict, and the numbers of scopes, states and invariants."""
        totals = [counted(len(self.reports), "scope")]
        totals += [counted(sum(report.states for _, report in self.reports), "state")]
        totals += [counted(self.invariants, "invariant")]
        word = self.display_verdict + (
            holes_phrase(self.reports, self.expected) if self.display_verdict == "holds" else ""
        )
        return f"{word}: {'searched ' * (self.verdict == 'broken')}{', '.join(totals)}"

    def lines(self, skipped: Sequence[Scope]) -> Iterator[str]:
        """Yield the text report. It ends with the verdict, or with the invariant that broke."""
        unsearched = self.unsearched(skipped)
        is_cut_short = self.is_brief and self.expected is None and self.display_verdict == "broken"
        if os.environ.get("GITHUB_ACTIONS") == "true":
            # Imported for a CI alone: what it needs takes a quarter of a second.
            from malachi_model.checker.commands.core.check_ci import annotations  # noqa: PLC0415 - see above

            left = {} if is_cut_short and not skipped else unsearched
            yield from annotations(self.reports, left, self.suspected_edits())
        yield from self.difference_lines() if self.is_named else self.scope_lines()
        has_rows = self.is_named or self.is_verbose
        if has_rows and any(scope.mode == "authoritative" for scope, _ in self.reports):
            yield f"mode {mode_in_words('authoritative')}"
        if self.is_verbose and self.target_sampled:
            yield from self.target_sampled.race_lines()
        sampled = [line for it in (self.sampled, self.target_sampled) if it for line in it.lines()]
        yield from () if self.verdict == "holds" else sampled
        if self.verdict == "holds":
            if caught := len(self.target_defects):
                sampled.append(f"Seeded defects of the target: {caught} of {caught} caught.")
            yield from check_summary.passed_lines(self.reports, self.expected, sampled)
            yield from (
                () if has_rows else ("A row for each scope:         malachi-model check -v", "")
            )
        elif self.display_verdict == "changed" and any(
            check_report.size_mismatch(*each) for each in self.reports
        ):
            from malachi_model.checker.model.calls.unread_fields import unread_field_lines  # noqa: PLC0415 - slow to import

            names = [scope.name for scope, _ in self.reports if self.is_named]
            command = " ".join(["malachi-model check", *names, "--record"])
            yield from unread_field_lines()
            yield f"If that is meant, record the sizes: {command}"
        yield from (f"{scope.name}: not searched" for scope in skipped if has_rows)
        told = {"scopes"} if has_rows else set()
        told |= {"defects", "findings"} if is_cut_short else set()
        yield from check_summary.not_searched_lines(
            {kind: unsearched[kind] for kind in unsearched if kind not in told}
        )
        if self.has_records and is_cut_short:
            yield "defects and findings: not searched while an invariant is broken; -v does it"
        for scope, _ in self.reports[:1]:
            yield from (f"not judged: {law}" for law in scope.without)
        if self.display_verdict == "changed":
            yield from check_report.edit_lines(self.suspected_edits())
        yield self.totals_line()
        yield from self.notices()
        is_alone = self.is_named and len(self.reports) == 1
        yield from check_report.failure_lines(
            self.reports, is_whole=is_alone and not self.is_verbose
        )


class SymbolicRun(CheckRun):
    """A run of `check --data symbolic`, in which batch sizes and byte counts are unknowns."""

    refused: Mapping[str, str] = MappingProxyType({})
    """For each scope that cannot be searched symbolically, the reason."""

    def supported_scopes(self, scopes: Sequence[Scope], *, are_named: bool) -> tuple[Scope, ...]:
        """Return the symbolic form of each scope that has one; store the others in `refused`.

        If the user named the scopes, one without a symbolic form raises CommandError instead.
        """
        from malachi_model.checker.prove.unknown_batches import symbolic_scope  # noqa: PLC0415 - slow to import

        self.refused = {
            each.name: why for each in scopes if (why := why_not_symbolic(each)) is not None
        }
        for name, why in self.refused.items() if are_named else ():
            raise CommandError(f"{name} is not searched with --data symbolic: {why}")
        return tuple(symbolic_scope(each) for each in scopes if each.name not in self.refused)

    @property
    def can_use_cache(self) -> bool:
        """Always False: a symbolic search never uses a cached report."""
        return False

    def search_scope(self, scope: Scope, show: Show | None) -> Report:
        """Search a scope symbolically, store the details in `seen`, and return its report."""
        from malachi_model.checker.prove.symbolic_search import search_all_integers  # noqa: PLC0415 - as above

        limits = Limits(self.max_states, self.max_seconds, progress_callback(show, scope.name))
        found = search_all_integers(scope.build(), limits, self.given["memory"])
        self.seen[scope.name] = check_report.ExtraAnalyses(symbolic=found)
        return check_report.with_milder_verdict(scope, found.report)

    def prints_at_once(self, _scope: Scope) -> bool:
        """Return True: each result is printed as soon as its search ends."""
        return True

    def exit_code_for(self, _scope: Scope, report: Report) -> Exit:
        """Return the exit code for one search; there is no recorded size to compare."""
        return {"holds": Exit.OK, "unfinished": Exit.UNFINISHED}.get(report.verdict, Exit.BROKEN)

    def detail_lines(self, scope: Scope, report: Report) -> Iterator[str]:
        """Yield the text report of one scope, with each invariant if details were requested."""
        is_whole = self.is_verbose or self.is_named
        return check_report.symbolic_lines(scope, report, self.seen[scope.name], is_whole=is_whole)

    def extra_json(self) -> dict[str, object]:
        """Return the additional fields of the JSON report."""
        refused = [{"name": name, "reason": why} for name, why in self.refused.items()]
        return {"data": "symbolic", "refused": refused}

    def lines(self, skipped: Sequence[Scope]) -> Iterator[str]:
        """Yield lines on the scopes that were not searched, and the totals."""
        yield from (f"{scope.name}: not searched" for scope in skipped)
        for why in dict.fromkeys(self.refused.values()):
            names = ", ".join(name for name, each in self.refused.items() if each == why)
            yield f"not offered: {names}: {why}"
        states = counted(sum(report.states for _, report in self.reports), "symbolic state")
        totals = counted(len(self.reports), "scope"), states, counted(self.invariants, "invariant")
        yield f"{self.verdict}: {', '.join(totals)}"


def _is_target_edited() -> bool:
    return any(each.path.startswith(TARGET_SOURCES) for each in edited_definitions())


def progress_callback(show: Show | None, name: str) -> ProgressFun | None:
    """Return a callback that shows the progress of the named search; None if `show` is None."""
    return None if show is None else lambda far: show(progress_text(name, far))


def progress_text(name: str, progress: Progress) -> str:
    """Return the progress line for a running search."""
    speed = progress.states / progress.seconds if progress.seconds > 0 else 0
    return (
        f"{name}: layer {progress.layer}, {progress.states:,} states, {speed:,.0f} states/s, "
        f"frontier {progress.frontier:,}, {progress.rule_calls:,} calls of rules, "
        f"{progress.hit_share:.2%} table hits, {resident_bytes() >> 20:,} MB"
    )
