"""What a command reports when it ends with an exception: the message, the run and the edits."""

from dataclasses import dataclass

import click

from malachi_model.checker.support.errors import ModelError, RuleError
from malachi_model.checker.support.exits import CommandError, Exit, error_line
from malachi_model.checker.support.job_logs import is_on_github
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.rule_errors import as_rule_error
from malachi_model.checker.versions import edits


@dataclass(frozen=True, slots=True)
class ErrorReport:
    """An error as the user sees it, on the terminal and in the files for CI."""

    line: str
    code: Exit
    details: tuple[str, ...] = ()
    rule: RuleError | None = None
    """The error with its place, if the model is to blame for it."""

    @property
    def text(self) -> str:
        """The message with its details."""
        return "\n".join((self.line, *self.details))

    def as_json(self) -> dict[str, object]:
        """Return the field `error` of a JSON report."""
        content: dict[str, object] = {"message": self.line}
        if (rule := self.rule) is not None:
            place = {"function": rule.function, "file": rule.path, "line": rule.line}
            content |= {name: each for name, each in place.items() if each}
            content |= {"run": list(rule.run.steps)} if rule.run else {}
        return content


def error_report(error: BaseException) -> ErrorReport:
    """Return the report of an exception.

    A failure of the checker counts as the user's error if a rule was edited: a wrong result of a
    rule fails only where it is used.
    """
    line, code = error_line(error)
    if isinstance(error, CommandError):
        return ErrorReport(line, code, error.details)
    rule = as_rule_error(error)
    if rule is None and code is not Exit.INTERNAL:
        return ErrorReport(line, code)
    edited = edits.edited_definitions()
    if rule is None:
        suspect = next((each for each in edited if each.is_rule), None)
        if suspect is None:
            return ErrorReport(line, code)
        failure = (
            str(error) if isinstance(error, ModelError) else f"{type(error).__name__}: {error}"
        )
        said = f"the model fails after an edit, so check what {suspect.name} takes and returns"
        rule = RuleError(f"{said}: {failure}", suspect.path, suspect.line, suspect.name)
        rule.run = error.run if isinstance(error, ModelError) else None
    details = [*rule.run.lines()] if rule.run else []
    details += [edits.edits_sentence(edited, first=[rule.function])] if edited else []
    return ErrorReport(str(rule), Exit.USAGE, tuple(details), rule)


def show_error(report: ErrorReport) -> None:
    """Print an error. Under GitHub Actions, that of a rule is an annotation too."""
    complain(report.line, report.details)
    if report.rule is not None and is_on_github():
        from malachi_model.checker.support.ci_formats import github_annotation  # noqa: PLC0415 - slow to import

        place = {"file": report.rule.path, "line": report.rule.line or 1}
        # Not on standard output, which may be JSON.
        click.echo(github_annotation("error", report.text, **place, title="Broken rule"), err=True)
