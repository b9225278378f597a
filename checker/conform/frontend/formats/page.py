"""Formats a run as a single self-contained HTML page."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from importlib.resources import files

from malachi_model.checker.calls.calls import PROFILES
from malachi_model.checker.conform.frontend.checking.mismatches import format_truncated
from malachi_model.checker.conform.frontend.formats import terminal
from malachi_model.checker.conform.frontend.formats.tested import lines_on_tested_code
from malachi_model.checker.conform.frontend.results.summary import Summary, causes_line, counts_line
from malachi_model.checker.conform.transport.channel import Line
from malachi_model.checker.support.verdicts import Conclusion
from malachi_model.checker.support.wording import escape_text
from malachi_model.spec.clauses import sentence_of

LAST = 40
"""How many messages before a mismatch the sequence diagram shows."""
WIDTH = 300


@dataclass(frozen=True, slots=True)
class MessageArrow:
    """A message in a sequence diagram."""

    is_from_harness: bool
    kind: str
    text: str
    is_wrong: bool


def render_page(package: str, /, **values: object) -> str:
    """Fill the template `page.html.jinja` of a package with values, escaping all their text."""
    return _renderer(package)(**values)


@cache
def _renderer(package: str) -> Callable[..., str]:
    """Compile a package's template once, since a live scenario writes a page for each trial."""
    from jinja2 import Environment, StrictUndefined  # noqa: PLC0415 - slow to import, and rare

    environment = Environment(
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        finalize=lambda value: escape_text(value) if type(value) is str else value,
    )
    source = files(package).joinpath("page.html.jinja").read_text("utf-8")
    return environment.from_string(source).render


def html_report(summary: Summary, conclusion: Conclusion) -> str:
    """Return the HTML report, with everything that the adapter sent escaped."""
    return render_page(
        "malachi_model.checker.conform.frontend.formats",
        summary=summary,
        conclusion=conclusion,
        counted=counts_line(summary),
        causes=causes_line(summary),
        lacking=terminal.untested_lines(summary),
        tested=lines_on_tested_code(summary),
        profiles=PROFILES,
        arrows=message_arrows,
        brief=format_truncated,
        last_lines=terminal.last_lines,
        sentence_of=sentence_of,
        story=terminal.failing_run_lines,
    )


def message_arrows(lines: Sequence[Line]) -> Iterator[MessageArrow]:
    """Yield the arrows of a sequence diagram for the last messages up to the mismatch.

    The messages that reset the adapter are left out.
    """
    shown = [line for line in lines if line[1].get("type") not in {"reset", "ready"}]
    # The wrong message is the adapter's last, so drop what the harness (`>`) sent after it.
    while shown and shown[-1][0] == ">":
        shown.pop()
    for number, (sender, message) in enumerate(shown[-LAST:], 1):
        text = format_truncated({name: each for name, each in message.items() if name != "type"})
        shortened = text if len(text) <= WIDTH else text[: WIDTH - 3] + "..."
        is_last = number == min(LAST, len(shown))
        yield MessageArrow(sender == ">", str(message.get("type")), shortened, is_last)
