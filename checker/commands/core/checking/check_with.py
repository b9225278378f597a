"""`check --with mine.py`, for a file that only replaces rules: it is checked like an edit.

One thing differs. An edit has to be accepted, so a change of behaviour fails the check until it is
recorded. A file is there to change behaviour, so its results may differ from the records.
"""

import shlex
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

from malachi_model.checker.commands import options
from malachi_model.checker.commands.core.checking import check_selection, check_summary
from malachi_model.checker.commands.core.checking.check_edit import EditCheck, probe_text
from malachi_model.checker.commands.core.checking.check_questions import Questions
from malachi_model.checker.commands.core.checking.check_run import CheckRun
from malachi_model.checker.library.rule_files import RuleFiles
from malachi_model.checker.model.common.scope_levels import Level
from malachi_model.checker.model.malachi.calls.todays_rules import protocol_rules
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.protocols.protocols import protocol_of
from malachi_model.checker.report.common.failures import wrap_sentence
from malachi_model.checker.report.error_reports import error_report
from malachi_model.checker.report.malachi.runs.known_causes import bugs_behind
from malachi_model.checker.report.searches.failure_report import names_line
from malachi_model.checker.report.searches.search_verdicts import difference_from_record
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.verdicts import Conclusion, Item, Untested, the_protocol
from malachi_model.checker.support.wording import listed, printable
from malachi_model.checker.versions.evidence import Evidence
from malachi_model.checker.versions.probes import Probe, unexercised
from malachi_model.checker.versions.recorded_rules import current_sources, recorded_sources

if TYPE_CHECKING:
    from malachi_model.checker.report.malachi.bugs.expectations import ExpectedSearch, RecordResult

UNFIT = {
    "a file is never recorded": ("--record", "--record-rules"),
    "a saved case or search cannot hold your rules": ("--out", "--checkpoint", "--resume"),
    "your rules run only on this machine": ("--scheduler", "--shard", "--parts"),
    "your rules run only on concrete values": ("--data",),
    "only budgets of the machine take it": ("--invariant", "--leads-to", "--reach"),
    "the seeded defects test the checker, not your rules": ("--all-defects",),
}
"""The options that do not go with a file, by the reason."""


def rules_for_all_models(questions: Questions) -> RuleFiles:
    """Take the files over from the machine. Raises CommandError or RuleError if they do not fit."""
    questions.naming.close()
    experiment = questions.change.experiment
    given = {name for parameter in options.given_parameters() for name in parameter.opts}
    for reason, unfit in UNFIT.items():
        for option in filter(given.__contains__, unfit):
            raise CommandError(f"{option} does not go with this --with ({reason}): leave out one")
    if experiment.changes_machine:
        command = shlex.join(["malachi-model", "check", "machine", *experiment.options])
        raise CommandError(f"{experiment.summary()} Only the machine can run that: {command}")
    if experiment.hidden_state is not None:
        raise experiment.hidden_state
    return RuleFiles(experiment)


def scopes_for_files(names: Sequence[str], level: Level, protocol: str | None) -> tuple[Scope, ...]:
    """Return the scopes that run Malachi's rules. Raises CommandError if the user chose another."""
    scopes = check_selection.scopes_named(names, level, reads_files=True)
    kept = tuple(scope for scope in scopes if protocol_of(scope).is_of_malachi)
    if protocol == "target" or (names and len(kept) < len(scopes)):
        raise CommandError(
            "--with replaces rules of Malachi's protocols: for the target's, edit reference/target/"
            " or pass `rules` to malachi_model.check"
        )
    return kept


@contextmanager
def in_force(files: RuleFiles) -> Iterator[None]:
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
    evidence: Evidence
    """What all searches and runs have done."""

    def prove(self, _workers: int, /) -> None:
        """Do nothing: the proofs read the source of `reference`."""

    def proof_items(self) -> Iterator[Item]:
        """Yield nothing, because `FilesRun` names the proofs as not tested."""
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


class FilesRun(CheckRun):
    """A run of `check` with the rules of some files in force."""

    def __init__(self, files: RuleFiles, *settings: Any, **named: Any) -> None:  # noqa: ANN401 - those of `CheckRun`
        super().__init__(*settings, **named)
        self.files = files
        self.differing: list[RecordResult] = []
        """The known counterexamples that are gone, or have another run than on record."""

    def search_all(self, scopes: Sequence[Scope]) -> None:
        """Say what the files replace, and then do all searches and random runs."""
        if self.form == "text":
            for sentence in (self.files.experiment.summary(), *self._warnings()):
                output.say(wrap_sentence(printable(sentence)))
        super().search_all(scopes)

    def find_edit(self) -> None:
        """Prepare the edit-guided runs, unless the check has no random runs."""
        self.are_rules_edited = True
        if any(campaign.size for campaign in self.campaigns.campaigns):
            self.edit = self.files.as_edit(recorded_sources(), current_sources())
            self.edit_check = FilesCheck(self.edit, self.campaigns.campaigns, self.options)

    def conclude_edit(self) -> None:
        """Decide the outcome, and list what keeps the check from a pass."""
        if isinstance(self.edit_check, FilesCheck):
            self.edit_check.evidence = self.evidence
        super().conclude_edit()
        if self.is_broken or self.error:
            return
        self.untested += self._untested_items()
        for scope, report in self.reports:
            gone = [name for name in scope.findings if name not in report.but_for]
            if gone and report.verdict == "holds" and not scope.without:
                self._note_gone(scope.name, gone)

    def _untested_items(self) -> Iterator[Untested]:
        if any(check_summary.added_harm_lines(self.reports, is_whole=False)):
            reason = "known bugs violate invariants in more runs than without it"
            yield Untested("whether the edit worsens a known bug", reason, kind="changed")
        for name in self.files.unused:
            yield Untested(name, "it replaces no rule, and no rule uses it", kind="not exercised")
        if self.edit_check is None:
            calls = [rule.call for rule in self.files.rules]
            uncalled = [call.function for call in calls if call.name not in self.evidence]
            for probe in unexercised(self.files.probes, self.evidence):
                if probe in calls:
                    name = f"{probe.function} ({probe.path}:{probe.line})"
                    yield Untested(name, "no run called it", kind="not exercised")
                elif probe.function not in uncalled:
                    yield Untested("part of the edit", probe_text(probe), is_optional=True)
        else:
            yield Untested("the proofs", "they cannot run a file's rules", is_optional=True)
            yield Untested("the seeded defects", "they test the checker", is_optional=True)

    def records(self) -> "list[ExpectedSearch]":
        """Return the known counterexamples, without those that are reported as different."""
        differing = {result.record.name for result in self.differing}
        return [it for it in super().records() if it.kind != "defect" and it.name not in differing]

    def search_records(self, records: "Sequence[ExpectedSearch]") -> None:
        """Search the known counterexamples. One that differs from its record is no failure."""
        super().search_records(records)
        self.differing = [result for result in self.caught if result.problem]
        for record in (result.record for result in self.differing if result.trace is None):
            self._note_gone(record.name, [record.bug or record.name])
        self.expected = {kind: results.as_recorded() for kind, results in self.expected.items()}

    def _note_gone(self, place: str, causes: Sequence[str]) -> None:
        """Note that a search no longer shows some known bugs or counterexamples."""
        self.no_longer_shown[place] = listed(bugs_behind(causes) or causes)

    def _different(self) -> list[str]:
        return [it.record.name for it in self.differing if it.trace is not None]

    def _changed_scopes(self) -> list[str]:
        return [it.name for it, report in self.reports if difference_from_record(it, report)]

    def extra_json(self) -> dict[str, object]:
        """Add the field `experiment`, with what the files have done to the records."""
        experiment = self.files.experiment
        content = {
            "files": experiment.files,
            **experiment.changes,
            "no_longer_shown": self.no_longer_shown,
            "changed_records": [*self._changed_scopes(), *self._different()],
        }
        return super().extra_json() | {"experiment": content}

    def locate_size_change(self) -> None:
        """Do nothing: other sizes are to be expected."""

    def lines(self, conclusion: Conclusion, /) -> Iterator[str]:
        """Yield the text report, which begins with what the files have done to the records."""
        if not self.is_broken:
            if changed := self._changed_scopes():
                yield names_line("Your rules change the recorded numbers of: ", changed)
            if others := self._different():
                yield names_line("These known counterexamples now have another run: ", others)
            yield from check_summary.added_harm_lines(self.reports, is_whole=self.is_verbose)
        yield from super().lines(conclusion)

    def _warnings(self) -> Iterator[str]:
        """Yield a warning for each function that hides what a checked protocol adds to its rule."""
        for protocol in dict.fromkeys(map(protocol_of, self.scopes)):
            rules = protocol_rules(protocol.callers, frozenset(protocol.repairs))
            for place in self.files.dropping(rules):
                yield (
                    f"Your {place.name} ({place.path}:{place.line}) never calls `original`, so it"
                    f" drops what {the_protocol(protocol.adjective)} adds to that rule."
                )
