"""What a command reports when it ends with an exception: the message, the run and the edits."""

import re
from dataclasses import dataclass
from traceback import extract_tb

import click

from malachi_model.checker.support.errors import ModelError, RuleError
from malachi_model.checker.support.exits import CommandError, Exit, error_line
from malachi_model.checker.support.job_logs import is_on_github
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.rule_errors import as_rule_error
from malachi_model.checker.versions import edits
from malachi_model.checker.versions.own_rules import OWN

WRONG_TYPE = (
    "The checker's own code raised this. To rule out that an edited function returns a wrong type,"
    " run `mypy`."
)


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
    """Return the report of an exception. Only its traceback can put the blame on a rule."""
    line, code = error_line(error)
    if isinstance(error, CommandError):
        return ErrorReport(line, code, error.details)
    rule = as_rule_error(error)
    if rule is None and code is not Exit.INTERNAL:
        return ErrorReport(line, code)
    edited = edits.edited_definitions()
    rule = rule or _unusable_result(error, edited)
    if rule is None and OWN.edits:
        # A result of the right type may have a wrong field, which fails where it is used.
        said = f"check that your rules are pure, and what they take and return: {line}"
        rule = RuleError(said.replace("internal error: ", ""))
        rule.run = error.run if isinstance(error, ModelError) else None
    if rule is None:
        run = error.run if isinstance(error, ModelError) else None
        hints = [WRONG_TYPE] if any(edit.is_rule for edit in edited) else []
        return ErrorReport(line, code, (*(run.lines() if run else ()), *hints))
    details = [*rule.run.lines()] if rule.run else []
    details += [edits.edits_sentence(edited, first=[rule.function])] if edited else []
    return ErrorReport(str(rule), Exit.USAGE, tuple(details), rule)


def _unusable_result(error: BaseException, edited: list[edits.Edit]) -> RuleError | None:
    """Return the error of an edited rule, if the very line that calls that rule has failed."""
    frames = extract_tb((error.__cause__ or error).__traceback__)
    called = re.findall(r"(\w+)\(", frames[-1].line or "") if frames else []
    edit = next((it for it in edited if it.is_rule and it.name in called), None)
    if edit is None:
        return None
    said = f"a call of {edit.name} fails, so check what it takes and returns: {error}"
    rule = RuleError(said, edit.path, edit.line, edit.name)
    rule.run = error.run if isinstance(error, ModelError) else None
    return rule


def show_error(report: ErrorReport) -> None:
    """Print an error. Under GitHub Actions, that of a rule is an annotation too."""
    complain(report.line, report.details)
    if report.rule is not None and is_on_github():
        from malachi_model.checker.support.ci_formats import github_annotation  # noqa: PLC0415 - slow to import

        place = {"file": report.rule.path, "line": report.rule.line or 1}
        # Not on standard output, which may be JSON.
        click.echo(github_annotation("error", report.text, **place, title="Broken rule"), err=True)
