"""A run of `malachi-model check`: its searches, and the order in which they are reported."""

import math
from collections.abc import Callable, Collection, Generator, Iterator, Mapping, Sequence
from contextlib import closing, nullcontext
from dataclasses import dataclass, replace
from functools import partial
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from malachi_model.checker.commands.core import check_report, check_summary, check_text
from malachi_model.checker.commands.core.check_report import detail_lines
from malachi_model.checker.commands.core.check_state import CheckState
from malachi_model.checker.commands.core.protocols import (
    PROTOCOLS,
    RUNS,  # noqa: F401 - a released name
    TARGET_RUNS,  # noqa: F401 - a released name
    Protocol,
    protocol_of,
)
from malachi_model.checker.commands.error_reports import show_error
from malachi_model.checker.model.mechanisms.settings import World
from malachi_model.checker.model.scopes import naming
from malachi_model.checker.model.scopes.counts import may_harm_more, record_counts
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
from malachi_model.checker.search.audit import audit
from malachi_model.checker.search.compiled.memory import resident_bytes
from malachi_model.checker.search.explore import PLAIN_STATES, Options, search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import (
    Limits,
    OutOfTimeError,
    Progress,
    ProgressFun,
    Report,
    Trace,
)
from malachi_model.checker.search.traces import all_shortest_traces
from malachi_model.checker.support import output
from malachi_model.checker.support.checkouts import CHECKED
from malachi_model.checker.support.errors import InternalError
from malachi_model.checker.support.exits import CommandError, Exit, unknown_name
from malachi_model.checker.support.output import Show, complain
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.wording import DataFileError, counted
from malachi_model.checker.versions.edits import edited_definitions
from malachi_model.checker.versions.recorded_rules import (
    are_rules_edited,
    current_sources,
    edited_files,
    record_rules,
)
from malachi_model.checker.versions.snapshots import Snapshot

if TYPE_CHECKING:
    from malachi_model.checker.commands.core.random_runs import Playing
    from malachi_model.checker.model.sampling.campaign import Sample
    from malachi_model.checker.report.expectations import ExpectedSearch

SCOPES = ALL_SCOPES
"""The scopes from which a check takes those of its level."""
EARLY_SHARE = 0.4
"""With `--fail-fast`, this share of the runs near an edit may come before all else."""
GROWTH, SLACK = 2, 2_000
"""A scope waits for the others once it has `GROWTH` times its recorded states, plus `SLACK`."""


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
        return tuple(with_default_limit(each) for each in SCOPES if each.is_searched_at(level))
    chosen: dict[str, Scope] = {}
    for name in names:
        for scope in _scopes_meant_by(name, reads_files=reads_files):
            if (earlier := chosen.setdefault(scope.name, scope)).file != scope.file:
                both = f"{earlier.file} and {scope.file}"
                raise CommandError(f"{both} both have a scope {scope.name}: rename one")
    return tuple(chosen.values())


def with_default_limit(scope: Scope) -> Scope:
    """Return a scope as a check searches it if the user has named none."""
    if scope.default_limit is None:
        return scope
    return replace(scope, build=partial(_build_limited, scope.build, scope.default_limit))


def _build_limited(build: Callable[[], Model], most_states: int) -> Model:
    return replace(build(), most_states=most_states)


def _scopes_meant_by(name: str, *, reads_files: bool) -> list[Scope]:
    if reads_files and (in_file := IN_FILE.fullmatch(name)):
        from malachi_model.checker.model.scopes.own_scopes import definitions_in  # noqa: PLC0415 - slow to import

        return [each.scope for each in definitions_in(*in_file.groups())]
    scope = scope_named(name)
    if scope is None:
        raise CommandError(no_such_scope(name))
    return [scope]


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
    """Return the recorded number of states of a scope; infinity if there is none.

    An uncut scope has none. It gets a place among the others by about how long it takes.
    """
    if scope.is_uncut and scope.is_moderate:
        return PLAIN_STATES if scope.is_generated else PLAIN_STATES + 1
    return scope.size.states if scope.size else math.inf


def job_of(scope: Scope, *, is_bounded: bool = False) -> Job:
    """Return the job that searches a scope on one core.

    With `is_bounded`, the search stops if the scope grows far past its recorded size.
    """
    most = GROWTH * scope.size.states + SLACK if is_bounded and scope.size else None
    is_small = recorded_states(scope) <= PLAIN_STATES
    return Job(scope.build, scope.name, is_small, most, is_cached=not scope.is_one_run)


def search_kinds(scopes: Sequence[Scope], records: "Sequence[ExpectedSearch]") -> list[str]:
    """Return "scope", "defect" or "finding" for each search: the scopes first, then `records`."""
    return ["scope"] * len(scopes) + [record.kind for record in records]


@dataclass(slots=True)
class CheckRun(CheckState):
    """One run of `check`: it does the searches and the random runs, and reports them."""

    def claim_share(self, scopes: Sequence[Scope]) -> tuple[Scope, ...]:
        """Return this run's share of the scopes: all of them, unless a subclass splits the work."""
        return tuple(scopes)

    def parallel_scopes(self, scopes: Sequence[Scope]) -> list[Scope]:
        """Return the small scopes that are worth searching side by side in worker processes."""
        moderate = [each for each in scopes if each.is_moderate and self.can_use_cache]
        return moderate if len(moderate) > 1 else []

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
        self.prepare_records()
        records = self.records()
        samples = self.campaigns.samples() if scopes or records else []
        self.find_edit()
        with REQUEST, Searches(is_cached=self.is_cached) as self.searches:
            playing = self.remote_player()
            self.search_in_parallel(self.parallel_scopes(scopes), [] if playing else samples)
            if REQUEST.is_made:  # what has finished is reported
                scopes = sorted(scopes, key=lambda each: each.name not in self.ahead)
            is_done = all(self.check_scope(each) for each in scopes if self.should_check(each))
            if samples and not any(report.trace for _, report in self.reports):
                self.finish_random_runs(playing)
            else:
                self.campaigns.drop_results()
            if not (self.is_broken or self.error):
                self.try_excused_runs()
            if self.lists_branches and playing is None and self.can_use_cache:
                self.untaken = self.searches.untaken_branches()
            self.conclude_edit()
            if self.is_recording:
                self.record_results()
            is_cut_short = self.is_broken and (self.is_brief or self.is_fail_fast)
            if self.has_records and is_done and not (is_cut_short or REQUEST.is_made):
                self.search_records(records)
            if is_done and not (self.is_recording or self.is_broken or REQUEST.is_made):
                self.play_defects()
            self.require_evidence(scopes)
            self.finish_edit()
            if self.display_verdict == "changed" and not REQUEST.is_made:
                self.locate_size_change()
        self.prove_edit()

    def prepare_records(self) -> None:
        """Take the snapshot for `--record`, and do what `--record-rules` asks for."""
        if self.is_recording:
            self.snapshot = Snapshot([f"{folder}/**/*.py" for folder in CHECKED])
        if self.records_rules:
            record_rules(current_sources())

    def search_in_parallel(self, scopes: Sequence[Scope], samples: "Sequence[Sample]") -> None:
        """Search the scopes and play the random runs in workers, and store the results.

        Scopes that grow far past their recorded sizes are searched at the end, and only if no
        invariant is broken.
        """
        scopes = sorted(scopes, key=recorded_states)
        if self.is_fail_fast and (edited := self.edited_protocols()):
            samplers = [each.sampler() for each in edited]
            self.play_near_edit(EARLY_SHARE)
            for is_edited in (True, False):
                if not self.is_broken:
                    self.collect_results(
                        [each for each in scopes if (protocol_of(each) in edited) == is_edited],
                        [each for each in samples if (each.sampler in samplers) == is_edited],
                    )
                self.play_near_edit()
        else:
            self.collect_results(scopes, samples)
            self.play_near_edit()
        if self.is_broken and samples and not self.is_fail_fast:
            left = [each for each in scopes if each.name not in {*self.ahead, *self.overgrown}]
            self.collect_results(left, [])
        if grown := [each for each in scopes if each.name in self.overgrown]:
            fate = "not searched to the end" if self.is_broken else "searched last"
            heading = f"far larger than recorded, and {fate}: "
            complain(check_report.names_line(heading, [each.name for each in grown]))
            self.collect_results([] if self.is_broken else grown, [])

    def find_edit(self) -> None:
        """Prepare the check of an edit, if there is one. Of several shards, the first does it."""
        if not (self.campaigns.begun_here and edited_files()):
            return
        from malachi_model.checker.commands.core.check_edit import EditCheck  # noqa: PLC0415 - slow to import
        from malachi_model.checker.versions.rule_edits import rule_edit  # noqa: PLC0415 - as above

        if (edit := rule_edit()) is None:
            return
        self.edit = edit
        found = EditCheck(edit, self.campaigns.campaigns, self.options)
        if found.runs or len(self.protocols) == len(PROTOCOLS):
            self.edit_check = found
        else:
            complain("the edit of reference/ is not tried: it does not concern this protocol")

    def play_near_edit(self, share: float = 1) -> None:
        """Play the runs near the edit up to a share of their budget, unless harm is found."""
        if self.edit_check is not None and not self.is_broken:
            failure = self.edit_check.play(self.given["workers"], self.folder, share)
            self.campaigns.near_failure = failure

    def conclude_edit(self) -> None:
        """Decide the outcome of the edit, once all that can break an invariant has run."""
        if self.edit_check is not None:
            self.edit_check.conclude(
                is_broken=self.is_broken,
                is_finished=not (REQUEST.is_made or self.error),
                are_numbers_changed=any(check_report.recorded_mismatch(*it) for it in self.reports),
            )

    def finish_edit(self) -> None:
        """Add the exit code of the edit to the check."""
        if self.edit_check is not None:
            self.exits.append(self.edit_check.exit_code)

    def prove_edit(self) -> None:
        """Try the proof of an edit, outside the cache's watch of the rules."""
        if self.edit_check is not None and not (self.skips_proof or REQUEST.is_made):
            self.edit_check.prove(self.given["workers"])

    def accept_rules(self) -> None:
        """Record the rules, if every protocol that their edit concerns has tried it."""
        assert self.snapshot is not None, "the check is recording"
        passed = [each for each in PROTOCOLS if self.campaigns.has_passed(each)]
        if not passed or self.edit_outcome in {"not exercised", "unfinished"}:
            return
        untried = [
            protocol.name
            for protocol in PROTOCOLS
            if self.edit and protocol.is_concerned(self.edit) and protocol not in passed
        ]
        if untried:
            complain(
                f"the rules are not recorded, because the {' and the '.join(untried)} protocol"
                " did not try the edit: run `malachi-model check --record`"
            )
        elif self.edit_check is not None and any(report.stopped_by for _, report in self.reports):
            complain("the rules are not recorded, as a search did not end: --record-rules does it")
        else:
            record_rules(self.snapshot.rules)
            if self.edit_check is not None:
                self.edit_check.is_recorded = True

    def edited_protocols(self) -> list[Protocol]:
        """Return the protocols whose own sources are edited."""
        paths = [edit.path for edit in edited_definitions()]
        if self.edit_check is not None:
            paths += [edit.path for edit in self.edit_check.edit.edits]
        return [
            protocol
            for protocol in self.protocols
            if any(path.startswith(protocol.own_sources) for path in paths)
        ]

    def collect_results(self, scopes: Sequence[Scope], samples: "Sequence[Sample]") -> None:
        """Run the searches and random runs, store their results, and show the first violation.

        A violation ends the work if there are samples, or with `--fail-fast`.
        """
        if REQUEST.is_made or not (scopes or samples):
            return
        with closing(self.run_searches(scopes, samples=samples)) as answers:
            for done, (at, result) in enumerate(answers, 1):
                if at >= len(scopes):
                    self.campaigns.note(samples[at - len(scopes)], result)
                elif result.stopped_by == "max_states" and self.max_states is None:
                    self.overgrown.add(scopes[at].name)
                else:
                    self.ahead[scopes[at].name] = result
                if not self.is_broken:
                    continue
                if done < len(scopes) + len(samples):
                    self.show_first_violation(self.campaigns.failed_run or (scopes[at], result))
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

    def play_defects(self) -> None:
        """Play the defects that have an arranged run, and store their results in `target_defects`.

        Of several shards, the one with the first random run of a protocol plays its defects.
        """
        protocols = self.campaigns.begun_here
        self.target_defects = [result for each in protocols for result in each.play_defects()]
        self.exits.extend(Exit.BROKEN for each in self.target_defects if each.problem)

    def finish_random_runs(self, playing: "Playing | None") -> None:
        """Add the result of the random runs to the check. With `playing`, play them first."""
        self.campaigns.finish(playing)
        if (failed := self.campaigns.failed_run) is not None:
            self.exits.append(Exit.BROKEN)
            self.reports.append(failed)
            self.seen[failed[0].name] = check_report.ExtraAnalyses()
        elif not all(each.is_complete for each in self.campaigns.results):
            self.exits.append(Exit.UNFINISHED)

    def try_excused_runs(self) -> None:
        """After an edit, fail if a known hole excuses a run of a search that the edit harms."""
        excusing = [
            scope
            for scope, report in sorted(self.reports, key=lambda each: each[1].states)
            if report.verdict == "holds" and not scope.is_one_run and may_harm_more(scope, report)
        ]
        if not (excusing and are_rules_edited()):
            return
        from malachi_model.checker.model.scopes import excused_runs  # noqa: PLC0415 - slow to import

        believed = []
        for scope in excusing:
            trial = excused_runs.try_runs_of(scope)
            if trial.wrongly_excused is not None:
                CheckRun.check_scope(self, trial.wrongly_excused)  # here, and not on a scheduler
                if not (self.is_broken or self.error or REQUEST.is_made):
                    raise InternalError(f"no search confirms {trial.wrongly_excused.command}")
                return
            if not trial.is_complete:
                believed.append(scope.name)
        if believed:
            heading = (
                "some runs that were attributed to a known bug were not tried again on the"
                " recorded rules, in: "
            )
            complain(check_report.names_line(heading, believed))
        if believed and REQUEST.is_made:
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
            report = self.confirmed(scope.confirm, report)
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

    def confirmed(self, confirm: Callable[[Limits], None], report: Report) -> Report:
        """Run the searches that confirm a scope's faults, in the time that its own has left."""
        limits = Limits(max_seconds=self.max_seconds)
        limits.started -= 0 if report.is_cached else report.seconds
        try:
            confirm(limits)
        except OutOfTimeError:
            report = replace(report, verdict="unfinished", stopped_by="max_seconds")
        return replace(report, seconds=limits.seconds())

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
        elif REQUEST.is_made and (are_rules_edited() or self.edit_check):
            complain("nothing is recorded, because the check of the edited rules was interrupted")
            has_failed = True
        elif saved := self.snapshot and self.snapshot.changed_file():
            complain(f"nothing is recorded, because {saved} changed during the check: run it again")
            self.exits.append(Exit.UNFINISHED)
            has_failed = True
        elif warning := [*check_summary.added_harm_lines(self.reports, is_whole=True)]:
            complain(warning[0], warning[1:])
        if not has_failed:
            self.accept_rules()
        for at, (scope, report) in enumerate(self.reports):
            if not has_failed and record_sizes({scope.name: report}):
                size = Size(report.states, report.transitions, report.depth)
                self.reports[at] = replace(scope, size=size), report
                record_counts(*self.reports[at])
            if self.campaigns.failed_run is None or scope is not self.campaigns.failed_run[0]:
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
        traces = self.seen[scope.name].traces or (report.trace,)
        for place, trace in enumerate(traces, 1):
            name = scope.name if len(traces) == 1 else f"{scope.name}-{place}"
            protocol_of(scope).save_counterexample(self.folder, name, scope, trace)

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
        if not self.can_use_cache or scope.is_one_run:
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
        content = (self.expected.as_json() if self.expected else {}) | self.campaigns.as_json()
        if self.edit_check is not None:
            content["edit"] = self.edit_check.as_json()
        if self.target_defects:
            content["target_defects"] = [it.as_json(has_trace=False) for it in self.target_defects]
        return content

    def notices(self) -> Iterator[str]:
        """Yield the warnings to print after the verdict. Only a run with `--shard` has any."""
        yield from ()

    def lines(self, skipped: Sequence[Scope]) -> Iterator[str]:
        """Yield the text report."""
        return check_text.report_lines(self, skipped, self.notices())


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
