"""Draws the messages of a trace as a sequence diagram, in Mermaid and in SVG."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from html import escape
from textwrap import wrap

from malachi_model.checker.bugs.protocol_bugs import ProtocolBug
from malachi_model.checker.report.common.story_parts import legend_sentences
from malachi_model.checker.report.malachi.runs import notation
from malachi_model.checker.report.malachi.runs.shown_steps import LANES, Message, ShownStep
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.wording import escape_text, printable


@dataclass(frozen=True, slots=True)
class SequenceDiagram:
    """The lanes and the steps of a sequence diagram."""

    participants: tuple[str, ...]
    """The participants that have a message, from left to right; or else the scope's name."""
    steps: tuple[ShownStep, ...]
    terms: Mapping[str, str] | None = None
    """The sentences of its legend, in place of `TERMS`."""
    is_numbered: bool = True
    opening: str = ""
    """What has happened to the client, for the top of the diagram."""

    def headed_steps(self) -> Iterator[tuple[str, ShownStep]]:
        """Yield each step with its heading, which is empty if it has neither number nor label."""
        for number, step in enumerate(self.steps, 1):
            yield (f"{number}. {step.label}" if self.is_numbered else step.label), step


def diagram_of_trace(model: Model, trace: Trace, bug: ProtocolBug | None = None) -> SequenceDiagram:
    """Return the sequence diagram of a trace, with a mark on the step in which `bug` opens."""
    from malachi_model.checker.report.malachi.runs.messages import replay_steps  # noqa: PLC0415 - it loads all models

    return diagram_of_steps(replay_steps(model, trace, bug), model.name)


def diagram_of_steps(
    steps: tuple[ShownStep, ...], scope: str, *, is_machine: bool = False
) -> SequenceDiagram:
    """Return a sequence diagram of the steps. If they have no messages, `scope` names its lane."""
    names = sorted({who for it in steps for one in it.messages for who in one.participants})
    lanes = dict.fromkeys(name for lane in LANES for name in names if re.fullmatch(lane, name))
    terms = notation.terms_for(TERMS, is_machine=is_machine)
    return SequenceDiagram(tuple(lanes) or (scope,), steps, terms)


def lane_heading(name: str) -> str:
    """Return the heading of a participant's lane, such as `frontend f1` or `broker b2`."""
    return re.sub(r"^b\d+$", r"broker \g<0>", re.sub(r"^f\d+$", r"frontend \g<0>", name))


TERMS = {
    **notation.TERMS,
    "the known bug": "The framed step is the one that triggers a known bug of the protocol.",
    "<answers>": "A dashed arrow is a reply.",
    "<loses>": "An arrow that ends in a cross is a message that is lost or not answered.",
}
"""The sentences of a legend, each by the pattern of the word or `<kind of arrow>` it explains."""


def legend_of(scene: SequenceDiagram) -> str:
    """Return the sentences that explain the words and arrows which occur in a diagram."""
    kinds = (f"<{each.kind}>" for step in scene.steps for each in step.messages)
    text = " ".join((*_alt_text_sentences(scene), *kinds))
    return " ".join(legend_sentences(scene.terms or TERMS, text))


ARROWS = {"says": "->>", "answers": "-->>", "loses": "--x"}
END = re.compile(r"\bend\b", re.IGNORECASE)
MARKUP = re.compile(
    r"""
    [#;<&%$`]                     # entities, statements, HTML, directives, formulas, Markdown
    | [\ufb02\xb6]                # Mermaid's own placeholders for an entity
    | (?<=wrap):                  # `wrap:` and `nowrap:` are options of a label
    | s(?=tyle) | c(?=lassDef)    # a line with such a word can lose its last semicolon
    """,
    re.VERBOSE,
)
"""Matches each character that Mermaid would not show as it is."""
MERMAID_LETTERS = 34
"""The number of characters in a line of a message. Mermaid widens a lane to its longest line."""


def sequence_mermaid(scene: SequenceDiagram, notes: Sequence[str]) -> str:
    """Return a sequence diagram as Mermaid text, with the notes across its bottom."""
    return "\n".join(_mermaid_lines(scene, notes)) + "\n"


def _mermaid_lines(scene: SequenceDiagram, notes: Sequence[str]) -> Iterator[str]:
    """Yield the lines of a Mermaid sequence diagram; a step that opens a bug is shaded red."""
    ids = {name: f"p{number}" for number, name in enumerate(scene.participants, 1)}
    over = ",".join(dict.fromkeys(("p1", f"p{len(ids)}")))

    def wrap_label(text: str, lanes: int = 1) -> str:
        lines = wrap(text, MERMAID_LETTERS * lanes, break_long_words=False, break_on_hyphens=False)
        return "<br/>".join(map(escape_mermaid, lines))

    def wide_note(text: str) -> str:
        return f"    Note over {over}: {wrap_label(text, max(2, len(ids) * 2 // 3))}"

    yield "sequenceDiagram"
    for name, short in ids.items():
        yield f"    participant {short} as {escape_mermaid(lane_heading(name))}"
    if scene.opening:
        yield wide_note(scene.opening)
    for heading, step in scene.headed_steps():
        yield from ["    rect rgba(255, 0, 0, 0.12)"] * bool(step.warnings)
        if heading:
            yield wide_note(heading)
        for each in step.messages:
            sender, receiver, text = ids[each.sender], ids[each.receiver], wrap_label(each.text)
            if each.kind == "does":
                yield f"    Note over {sender}: {text}"
            else:
                yield f"    {sender}{ARROWS[each.kind]}{receiver}: {text}"
        yield from map(wide_note, step.warnings)
        yield from ["    end"] * bool(step.warnings)
    yield from map(wide_note, notes)


def escape_mermaid(text: str) -> str:
    """Escape what Mermaid would interpret in a string, and collapse its whitespace."""
    plain = MARKUP.sub(lambda found: f"#{ord(found[0])};", printable(" ".join(text.split())))
    plain = re.sub(r"(?<=-)end|\bend(?==)", "e#110;d", plain)  # quotes would tear stale-end, end=1
    return END.sub(lambda word: f'"{word[0]}"', plain)


COLUMN, EDGE, LINE, PAD = 170, 8, 15, 6
LETTER = 7.3
"""The width of a character in pixels, rounded up. All text has one monospace font of 12 pixels."""
LEAST = 544
"""The minimum width of a sequence diagram, in pixels.

In a narrower space the diagram scrolls, because shrinking would make it unreadable.
"""
STYLE = """
svg { color: #1a1a1a; background: var(--ground); --ground: #fff; --band: #e9edf2; --note: #fff8d6;
  --bad: #b3261e; }
@media (prefers-color-scheme: dark) {
  svg { color: #eee; --ground: #161616; --band: #2a2f36; --note: #3a3418; --bad: #ff8a80; } }
text { fill: currentColor; font: 12px "DejaVu Sans Mono", Menlo, Consolas, monospace; }
line, path { stroke: currentColor; fill: none; }
rect { fill: var(--ground); }
line.life { stroke-opacity: .35; }
line.answers { stroke-dasharray: 6 3; }
line.loses { stroke-dasharray: 2 3; }
.lane rect { stroke: currentColor; }
.step rect { fill: var(--band); }
.does rect { fill: var(--note); stroke: currentColor; stroke-opacity: .35; }
.lane text, .step text, .bad text { font-weight: bold; }
.bad text, .refused text { fill: var(--bad); }
.bad rect, rect.hole { stroke: var(--bad); stroke-width: 2; }
rect.hole { fill: none; }
"""


def sequence_svg(
    scene: SequenceDiagram, title: str, notes: Sequence[str], legend: str | None = None
) -> str:
    """Return a sequence diagram as SVG, with a text description of each step.

    By default, the legend explains the words of the documented protocol that occur in it.
    """
    canvas = _Canvas(scene.participants)
    if scene.opening:
        canvas.draw_text("bad", scene.opening, EDGE, canvas.width - EDGE)
    top = canvas.y
    canvas.draw_headings()
    for heading, step in scene.headed_steps():
        canvas.draw_step(heading, step)
    canvas.draw_headings()
    bottom = canvas.y - 2 * EDGE
    for note in notes:
        canvas.draw_text("bad", note, EDGE, canvas.width - EDGE)
    canvas.draw_text("legend", legend or legend_of(scene), EDGE, canvas.width - EDGE)
    width, told = (
        canvas.width,
        " ".join((scene.opening, *_alt_text_sentences(scene), *notes)).lstrip(),
    )
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {canvas.y}"',
        f'width="100%" style="max-width:{width}px;min-width:{min(width, LEAST)}px"',
        'role="img" aria-labelledby="t d">',
        f'<title id="t">{escape(title)}</title>',
        f'<desc id="d">{escape(told)}</desc>',
        f"<style>{STYLE}</style>",
        '<defs><marker id="a" viewBox="0 0 8 8" refX="8" refY="4" markerWidth="8"',
        ' markerHeight="8" orient="auto-start-reverse">',
        '<path d="M0 0 L8 4 L0 8"/></marker></defs>',
        *(
            f'<line class="life" x1="{x}" y1="{top}" x2="{x}" y2="{bottom}"/>'
            for x in canvas.places.values()
        ),
        *canvas.elements,
        "</svg>",
    ]
    return escape_text("\n".join(lines)) + "\n"  # XML has no control characters


def _alt_text_sentences(scene: SequenceDiagram) -> Iterator[str]:
    """Yield a sentence for each step, each message and each bug that opens in a diagram."""
    for heading, step in scene.headed_steps():
        if heading:
            yield f"{heading}."
        yield from (f"{' to '.join(each.participants)}: {each.text}." for each in step.messages)
        yield from step.warnings


class _Canvas:
    """Lays out the elements of an SVG sequence diagram from top to bottom."""

    def __init__(self, participants: Sequence[str]) -> None:
        self.width = max(COLUMN * len(participants) + 4 * EDGE, LEAST)
        self.column = (self.width - 4 * EDGE) // len(participants)
        first = 2 * EDGE + self.column // 2
        self.places = {name: first + self.column * at for at, name in enumerate(participants)}
        self.elements: list[str] = []
        self.y = EDGE

    def draw_text(
        self, style: str, text: str, left: int, right: int, *, fits: bool = False
    ) -> None:
        """Draw wrapped text in a box from `left` to `right`. `fits` shrinks the box to the text."""
        letters = int((right - left - 2 * PAD) / LETTER)
        lines = wrap(escape_text(text), letters, break_on_hyphens=False) or [""]
        width = int(max(map(len, lines)) * LETTER) + 2 * PAD if fits else right - left
        left, height = (left + right - width) // 2, LINE * len(lines) + PAD
        x = f'x="{left + width // 2}" text-anchor="middle"' if fits else f'x="{left + PAD}"'
        texts = (
            f'<text {x} y="{self.y + LINE * at}">{escape(it)}</text>'
            for at, it in enumerate(lines, 1)
        )
        box = f'<rect x="{left}" y="{self.y}" width="{width}" height="{height}"/>'
        self.elements.append(f'<g class="{style}">{box}{"".join(texts)}</g>')
        self.y += height + EDGE

    def draw_headings(self) -> None:
        """Draw the headings of all lanes in one row."""
        top, bottom, half = self.y, self.y, self.column // 2 - 2
        for name, x in self.places.items():
            self.y = top
            self.draw_text("lane", lane_heading(name), x - half, x + half, fits=True)
            bottom = max(bottom, self.y)
        self.y = bottom

    def draw_step(self, heading: str, step: ShownStep) -> None:
        """Draw a step's heading and messages, and highlight the step if it opens a bug."""
        top, left, right = self.y, EDGE, self.width - EDGE
        if heading:
            self.draw_text("step", heading, left, right)
        for message in step.messages:
            self.draw_message(message)
        for mark in step.warnings:
            self.draw_text("bad", mark, left, right)
        if step.warnings:
            size = f'width="{right - left}" height="{self.y - EDGE - top}"'
            self.elements.append(f'<rect class="hole" x="{left}" y="{top}" {size}/>')

    def draw_message(self, message: Message) -> None:
        """Draw a note on its lane, or an arrow with its text above it."""
        start, end, kind = self.places[message.sender], self.places[message.receiver], message.kind
        if kind == "does":
            half = min(self.column + COLUMN // 4, start - 2 * EDGE, self.width - start - 2 * EDGE)
            text = f"{message.sender} {message.text}"
            style = "does bad" if ", although " in text else kind
            self.draw_text(style, text, start - half, start + half, fits=True)
            return
        is_bad = kind == "loses" or re.search(r"(refused|fails):", message.text)
        ends = min(start, end) + 2, max(start, end) - 2
        self.draw_text("refused" if is_bad else kind, message.text, *ends, fits=True)
        y, stop = (
            self.y - EDGE + 2,
            end + (2 * EDGE if end < start else -2 * EDGE) * (kind == "loses"),
        )
        line = f'<line class="{kind}" x1="{start}" y1="{y}" x2="{stop}" y2="{y}"'
        cross = f'/><path d="M{stop - 5} {y - 5} l10 10 m0 -10 l-10 10"/>'
        self.elements.append(line + (cross if kind == "loses" else ' marker-end="url(#a)"/>'))
        self.y += 2
