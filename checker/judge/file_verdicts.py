"""The result of judging files, in the form that `judge` prints."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from malachi_model.checker.report.common.endings import end_with_json, end_with_verdict
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import Format, complain, flush_stdout, say
from malachi_model.checker.support.verdicts import (
    Checklist,
    Conclusion,
    Item,
    Title,
    conclude,
    joined_title,
)

UNKNOWN_PROTOCOL = "protocol unknown"
"""What a verdict says if no file could be read far enough to tell its protocol."""


@dataclass(frozen=True, slots=True)
class JudgeOutcome:
    """What was checked in some files, with the details as text and as JSON."""

    checklist: Checklist
    schema: str
    content: Callable[[], Mapping[str, object]]
    """A function that returns the JSON report, without the fields `schema` and `conclusion`."""
    lines: Iterable[str]
    complaints: Sequence[str] = ()
    """The lines for standard error, which follow the details."""
    is_interrupted: bool = False

    @property
    def conclusion(self) -> Conclusion:
        """The verdict on these files."""
        return conclude(self.checklist)

    def with_first_items(self, items: Iterable[Item]) -> JudgeOutcome:
        """Return the outcome with more items at the top of its checklist."""
        checklist = replace(self.checklist, items=[*items, *self.checklist.items])
        return replace(self, checklist=checklist)

    def as_json(self) -> dict[str, object]:
        """Return the JSON report, without the field `schema`."""
        return {**self.content(), "conclusion": self.conclusion.as_json()}

    def show_details(self, form: Format) -> None:
        """Print the error messages, and for text first the lines that lead up to the verdict."""
        if form == "text":
            for line in self.lines:
                say(line)
            flush_stdout()
        for line in self.complaints:
            complain(line)

    def show(self, form: Format) -> Exit:
        """Print the whole report and the error messages, and return the exit code."""
        self.show_details(form)
        if form == "json":
            return end_with_json(self.checklist, self.schema, self.content())
        return end_with_verdict(self.checklist)


def joined_protocols(titles: Iterable[str | Title]) -> Title:
    """Return how a verdict names the protocols of several files, each once."""

    def join(names: list[str]) -> str:
        known = {part for name in names for part in name.split("; ")} - {UNKNOWN_PROTOCOL}
        return "; ".join(sorted(known)) or UNKNOWN_PROTOCOL

    return joined_title(join, *titles)


def combined_checklist(parts: Sequence[Checklist]) -> Checklist:
    """Return one checklist for several reports. Its next step is that of the worst report."""
    # Each part is concluded first, so that the evidence of one cannot make up for an empty one.
    conclusions = [conclude(part) for part in parts]
    whole = Checklist(
        protocol=joined_protocols(part.protocol for part in parts),
        claim="; ".join(dict.fromkeys(part.claim for part in parts)),
        items=[item for conclusion in conclusions for item in conclusion.items],
        limits=" ".join(dict.fromkeys(part.limits for part in parts if part.limits)),
    )
    exit_codes = [conclusion.exit_code for conclusion in conclusions]
    decisive = parts[exit_codes.index(conclude(whole).exit_code)]
    return replace(whole, next_step=decisive.next_step)
