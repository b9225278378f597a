"""The result of judging files, in the form that `judge` and related commands print."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

from malachi_model.checker.commands.options import Format
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import complain, say, write_json


@dataclass(frozen=True, slots=True)
class JudgeOutcome:
    """An exit code with its report, as text and as JSON."""

    exit: Exit
    schema: str
    content: Callable[[], Mapping[str, object]]
    """A function that returns the JSON report, without the field `schema`."""
    lines: Iterable[str]
    complaints: Sequence[str] = ()
    """The lines for standard error, which follow the report."""
    is_interrupted: bool = False

    def show(self, form: Format) -> Exit:
        """Print the report and the error messages, and return the exit code."""
        if form == "json":
            write_json(self.schema, self.content())
        else:
            for line in self.lines:
                say(line)
        for line in self.complaints:
            complain(line)
        return self.exit
