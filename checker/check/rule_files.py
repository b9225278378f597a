"""`check --with mine.py`, for a file that only replaces rules: it is checked like an edit.

One thing differs. An edit has to be accepted, so a change of behaviour fails the check until it is
recorded. A file is there to change behaviour, so its results may differ from the records.
"""

import shlex
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace

from malachi_model.checker.check import summary
from malachi_model.checker.check.edit_check import EditCheck, probe_text
from malachi_model.checker.check.plan import Plan, Results
from malachi_model.checker.check.questions import Questions
from malachi_model.checker.check.request import WITH_EVERYWHERE
from malachi_model.checker.overrides.rule_files import RuleFiles
from malachi_model.checker.protocols.protocols import protocol_of
from malachi_model.checker.report.common.failures import wrap_sentence
from malachi_model.checker.report.error_reports import error_report
from malachi_model.checker.report.malachi.runs.known_causes import bugs_behind
from malachi_model.checker.report.searches.failure_report import names_line
from malachi_model.checker.report.searches.search_verdicts import difference_from_record
from malachi_model.checker.rules.todays_rules import protocol_rules
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.verdicts import Item, Untested, the_protocol
from malachi_model.checker.support.wording import listed, printable
from malachi_model.checker.versions.probes import Probe, unexercised
from malachi_model.checker.versions.recorded_rules import current_sources, recorded_sources


def in_all_models(plan: Plan, questions: Questions) -> Plan:
    """Take the files over from the machine. Raises CommandError or RuleError if they do not fit."""
    request, experiment = plan.request, questions.change.experiment
    request.refuse_conflicts(WITH_EVERYWHERE)
    if experiment.changes_machine:
        command = shlex.join(["malachi-model", "check", "machine", *experiment.options])
        raise CommandError(f"{experiment.summary()} Only the machine can run that: {command}")
    kept = [scope for scope in plan.scopes if protocol_of(scope).is_of_malachi]
    if request.protocol_name == "target" or (request.names and len(kept) < len(plan.scopes)):
        raise CommandError(
            "--with replaces rules of Malachi's protocols: for the target's, edit reference/target/"
            " or pass `rules` to malachi_model.check"
        )
    protocols = [protocol for protocol in plan.protocols if protocol.is_of_malachi]
    files = RuleFiles(experiment)
    return replace(
        plan, scopes=kept, protocols=protocols, rule_files=files, confirm=questions.confirmation
    )


def as_edit(plan: Plan, files: RuleFiles, resources: ExitStack) -> Plan:
    """Put the files in force, and add the edit-guided runs unless the check has no random runs."""
    resources.enter_context(_in_force(files))
    if not any(campaign.size for campaign in plan.campaigns.campaigns):
        return plan
    edit = files.as_edit(recorded_sources(), current_sources())
    check = FilesCheck(edit, plan.campaigns.campaigns, plan.request.options_of_runs)
    return replace(plan, edit=edit, edit_check=check)


@contextmanager
def _in_force(files: RuleFiles) -> Iterator[None]:
    """Let the rules of some files hold within the block."""
    with files.in_force():
        try:
            yield
        except Exception as error:
            report = error_report(error)
            raise CommandError(report.line, report.code, report.details) from error


class FilesCheck(EditCheck):
    """The check of an edit that a user's files make."""

    fails_if_changed = False

    def proof_items(self) -> Iterator[Item]:
        """Yield nothing, because `untested_items` names the proofs as not tested."""
        yield from ()

    def unexercised(self) -> list[Probe]:
        """Return the parts of the files that were not tried.

        Only the edit-guided runs can show that nothing differs, but a change is tried by all.
        """
        if self.outcome == "changed":
            return unexercised(self.edit.probes, {*self._taken_in_runs(), *self.evidence})
        return super().unexercised()

    def items(self) -> Iterator[Item]:
        """Yield the files' part of the checklist. A change passes only if no client notices it.

        The invariants do not say all that clients need: even more records may be a harm.
        """
        if self.example is not None:
            reason = f"no new violation was found, but {self.example.noticed.effect}"
            yield Untested("the edit", reason, kind="changed")
        yield from super().items()

    @property
    def next_step(self) -> str:
        """What the user can do about the outcome."""
        if self.outcome == "not equivalent":
            return "Decide whether such an input can occur: no run has tried it."
        if self.example is not None:
            return "Decide whether clients may get such answers: the invariants allow them."
        if self.unexercised():
            return "Add --deep, or name a scope that reaches that code."
        return ""


def opening_lines(plan: Plan, files: RuleFiles) -> Iterator[str]:
    """Yield what the files replace, and a warning if one hides what a protocol adds to a rule."""
    yield wrap_sentence(printable(files.experiment.summary()))
    for protocol in dict.fromkeys(map(protocol_of, plan.scopes)):
        for place in files.dropping(protocol_rules(protocol.callers, frozenset(protocol.repairs))):
            warning = (
                f"Your {place.name} ({place.path}:{place.line}) never calls `original`, so it"
                f" drops what {the_protocol(protocol.adjective)} adds to that rule."
            )
            yield wrap_sentence(printable(warning))


def untested_items(results: Results, files: RuleFiles) -> Iterator[Untested]:
    """Yield what keeps a check without a violation from a pass, and what it cannot try."""
    if any(summary.added_harm_lines(results.reports, is_whole=False)):
        reason = "known bugs violate invariants in more runs than without it"
        yield Untested("whether the edit worsens a known bug", reason, kind="changed")
    for name in files.unused:
        yield Untested(name, "it replaces no rule, and no rule uses it", kind="not exercised")
    if results.plan.edit_check is not None:
        yield Untested("the proofs", "they cannot run a file's rules", is_optional=True)
        yield Untested("the seeded defects", "they test the checker", is_optional=True)
        return
    evidence, calls = results.evidence, [rule.call for rule in files.rules]
    uncalled = [call.function for call in calls if call.name not in evidence]
    for probe in unexercised(files.probes, evidence):
        if probe in calls:
            name = f"{probe.function} ({probe.path}:{probe.line})"
            if probe.path in files.experiment.baseline:
                yield Untested(f"the baseline's {name}", "no run called it", is_optional=True)
            else:
                yield Untested(name, "no run called it", kind="not exercised")
        elif probe.function not in uncalled:
            yield Untested("part of the edit", probe_text(probe), is_optional=True)


def no_longer_shown(results: Results) -> dict[str, str]:
    """Return each search that the files have rid of some known bugs, with those bugs."""
    gone: dict[str, Sequence[str]] = {}
    if not (results.is_broken or results.error):
        for scope, report in results.reports:
            missing = [name for name in scope.findings if name not in report.but_for]
            if missing and report.verdict == "holds" and not scope.without:
                gone[scope.name] = missing
    for record in (result.record for result in results.differing if result.trace is None):
        gone[record.name] = [record.bug or record.name]
    return {place: listed(bugs_behind(causes) or causes) for place, causes in gone.items()}


def changed_records(results: Results) -> tuple[list[str], list[str]]:
    """Return the scopes that have other numbers, and the counterexamples that have another run."""
    scopes = [it.name for it, report in results.reports if difference_from_record(it, report)]
    return scopes, [it.record.name for it in results.differing if it.trace is not None]


def record_lines(results: Results) -> Iterator[str]:
    """Yield what the files have done to the records."""
    scopes, others = changed_records(results)
    if scopes:
        yield names_line("Your rules change the recorded numbers of: ", scopes)
    if others:
        yield names_line("These known counterexamples now have another run: ", others)
    yield from summary.added_harm_lines(results.reports, is_whole=results.request.is_verbose)
