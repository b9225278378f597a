"""Draws the messages of a trace as a sequence diagram, in Mermaid and in SVG."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from html import escape
from textwrap import wrap
from typing import Literal

from malachi_model.checker.model.cluster.state import Task
from malachi_model.checker.search.model import Model, Parts, Step
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.differences import as_compound
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec.vocabulary import Dispatch, SegmentId

CLIENT = "client"
COORDINATOR = "coordinator"
SOME_STORE = "store"
"""The placeholder destination of a message that never reached a store."""
SHOWN: Mapping[str, str] = {"control": "control plane", "logs": "stores"}
"""The names that a sequence diagram shows in place of the names of some state components."""

LOSS = re.compile(r"\b(lose|lost|unheard|unanswered|no answer)\b")
"""Matches the words in a rule's name or label that mean that a message is lost."""

Kind = Literal["says", "answers", "loses", "does"]


@dataclass(frozen=True, slots=True)
class DiagramEvent:
    """One event of a sequence diagram: a message between participants, or a local action."""

    kind: Kind
    sender: str
    receiver: str
    """The receiving participant; the same as the sender for a local action."""
    text: str


@dataclass(frozen=True, slots=True)
class SequenceDiagram:
    """A trace converted to the participants and events of a sequence diagram."""

    participants: tuple[str, ...]
    """The participants that have at least one event, in column order."""
    events: tuple[tuple[DiagramEvent, ...], ...]
    """The events of each step."""


def diagram_of_trace(
    model: Model, trace: Trace, roles: Mapping[str, str] | None = None
) -> SequenceDiagram:
    """Convert a trace to the participants and events of a sequence diagram.

    `roles` gives the role, such as `frontend` or `store`, of each state component whose values do
    not reveal it.
    """
    actors = Participants(model, trace, roles or {})
    states = [trace.initial, *(move.parts for move in trace.moves)]
    events = [
        tuple(actors.events(number, states[number - 1], states[number]))
        for number in range(1, len(states))
    ]
    busy = {who for some in events for each in some for who in (each.sender, each.receiver)}
    columns = [CLIENT, *actors.columns(), SOME_STORE, actors.model.name]
    return SequenceDiagram(tuple(each for each in columns if each in busy), tuple(events))


class Participants:
    """Tracks the participants of a trace and the location of each message."""

    def __init__(self, model: Model, trace: Trace, roles: Mapping[str, str]) -> None:
        self.model, self.trace = model, trace
        self.steps = {step.name: step for step in model.steps}
        states = [trace.initial, *(move.parts for move in trace.moves)]
        self.roles = {
            name: roles.get(name) or role_of(name, [state[name] for state in states])
            for name in trace.initial
        }
        fronts = [name for name, role in self.roles.items() if role == "frontend"]
        self.owners = {
            name: front
            for name, role in self.roles.items()
            for front in fronts
            if role == "" and name.startswith((f"{front}.", f"{front}/"))
        }
        self.at: dict[str, str] = {}
        """The participant that got each delivered message, kept until its reply returns."""

    def columns(self) -> list[str]:
        """Return the names of all possible participants, in column order."""
        order = ("frontend", "plane", COORDINATOR, "store")
        parts = [name for role in order for name, own in self.roles.items() if own == role]
        return [display_name(name) for name in parts]

    def events(self, number: int, before: Parts, after: Parts) -> Iterator[DiagramEvent]:
        """Yield the diagram events of the step with this number."""
        move = self.trace.moves[number - 1]
        step, text = self.steps[move.step], f"{number}. {move.label}"
        moved = [name for name in step.writes if before[name] != after[name]]
        values = (each for name in moved[:1] for each in flatten(before[name]))
        task = next((each for each in values if isinstance(each, Task)), None)
        if task is not None:
            yield self.script_event(task, text, moved)
            return
        message = next((name for name in moved if name in self.owners), None)
        if message is not None:
            yield from self.request_event(message, before, after)
        yield from self.step_events(step, text, moved, message, before, after)
        if message is not None:
            yield from self.reply_event(message, after)

    def script_event(self, task: Task, text: str, moved: list[str]) -> DiagramEvent:
        """Return the diagram event for a script's step, which changed the components `moved`.

        The acting participant is taken from the script's action `task`, because such a step reads
        every component of the state.
        """
        if task.words and task.front not in task.words:
            planes = [display_name(name) for name in moved if self.roles[name] == "plane"]
            place = next(iter(planes), self.model.name)
            return DiagramEvent("does", place, place, text)
        for name in reversed(moved):
            if self.roles[name] in {"store", "plane"}:
                return DiagramEvent("says", task.front, display_name(name), text)
        return DiagramEvent("does", task.front, task.front, text)

    def step_events(
        self,
        step: Step,
        text: str,
        moved: list[str],
        message: str | None,
        before: Parts,
        after: Parts,
    ) -> Iterator[DiagramEvent]:
        """Yield a step's non-client events, and note which participant now holds `message`."""
        actor, target = self.actor(step, message, moved), self.target(step, moved)
        is_lost = self.is_lost(step, text, moved, before, after)
        if actor is None:
            yield from self.unowned_event(step, moved, text)
            return
        if message is not None and target is not None and self.roles[target] == "store":
            self.at[message] = target
            yield DiagramEvent("says", actor, display_name(target), text)
            return
        if message in self.at and target is not None:
            yield DiagramEvent(
                "answers", display_name(self.at.pop(message)), actor, f"{message} is answered"
            )
        if target is not None and is_lost:
            yield from self.lost_command_events(actor, target, text, is_applied=target in moved)
        elif target is not None:
            if message is not None and not self.reads_frontend(step):
                self.at[message] = target
            yield DiagramEvent("says", actor, display_name(target), text)
        elif message is not None and message in self.at:
            kind: Kind = "loses" if is_lost else "answers"
            yield DiagramEvent(kind, display_name(self.at.pop(message)), actor, text)
        elif message is not None and is_lost and (to := self.destination(message, before)):
            yield DiagramEvent("loses", actor, to, text)
        else:
            yield DiagramEvent("does", actor, actor, text)

    def actor(self, step: Step, message: str | None, moved: list[str]) -> str | None:
        """Return the participant that takes a step, or None.

        That is the frontend whose batch or fence the step changes, or else the coordinator or
        frontend whose state the step reads.
        """
        if message is not None:
            return self.owners[message]
        if any(self.roles[name] == COORDINATOR for name in moved):
            return COORDINATOR
        roles = {self.roles[name]: name for name in reversed(step.reads)}
        return roles.get("frontend") or roles.get(COORDINATOR)

    def target(self, step: Step, moved: list[str]) -> str | None:
        """Return the store or control plane that a step changes, or else reads; None if none."""
        for role in ("store", "plane"):
            changed = [name for name in moved if self.roles[name] == role]
            if changed:
                return changed[0]
        planes = [name for name in step.reads if self.roles[name] == "plane"]
        stores = [name for name in step.reads if self.roles[name] == "store"]
        if planes:
            return planes[0]
        return stores[0] if len(stores) == 1 and not self.reads_frontend(step) else None

    def reads_frontend(self, step: Step) -> bool:
        """Return whether a step reads a frontend's own state, and not only its message."""
        return any(self.roles[name] == "frontend" for name in step.reads)

    def unowned_event(self, step: Step, moved: list[str], text: str) -> Iterator[DiagramEvent]:
        """Yield the diagram event for a step that no participant takes.

        It is drawn at the state component that the step changes, or else at the model as a whole.
        """
        there = [name for name in (*moved, *step.reads) if self.roles[name] in {"plane", "store"}]
        there = there or [store for name in moved for store in self.stores_at(name)]
        ends = (
            (display_name(there[0]), display_name(there[-1])) if there else (self.model.name,) * 2
        )
        yield DiagramEvent("does", *ends, text)

    def stores_at(self, broker: str) -> list[str]:
        """Return the names of the state components that hold a broker's stored segments."""
        stores = [name for name, role in self.roles.items() if role == "store"]
        return [name for name in stores if name.startswith(f"{broker}.")]

    def lost_command_events(
        self, actor: str, target: str, text: str, *, is_applied: bool
    ) -> Iterator[DiagramEvent]:
        """Yield the diagram events of a command that is lost, or whose reply is lost."""
        if not is_applied:
            yield DiagramEvent("loses", actor, display_name(target), text)
            return
        yield DiagramEvent("says", actor, display_name(target), text)
        yield DiagramEvent("loses", display_name(target), actor, "the answer is lost")

    def request_event(self, message: str, before: Parts, after: Parts) -> Iterator[DiagramEvent]:
        """Yield the client's produce request if this step sends a batch for the first time."""
        if before[message] is None and any(
            isinstance(each, Dispatch) for each in flatten(after[message])
        ):
            yield DiagramEvent("says", CLIENT, self.owners[message], f"produce {message}")

    def reply_event(self, message: str, after: Parts) -> Iterator[DiagramEvent]:
        """If a batch is acknowledged or failed, stop tracking it and yield the client's reply."""
        word = {"Acknowledged": "acknowledged", "Failed": "failed"}.get(
            type(after[message]).__name__
        )
        if word is not None:
            self.at.pop(message, None)
            yield DiagramEvent("answers", self.owners[message], CLIENT, f"{message} {word}")

    def is_lost(self, step: Step, text: str, moved: list[str], before: Parts, after: Parts) -> bool:
        """Return whether a step is a fault in which a message is lost."""
        is_spent = any(
            self.roles[name] == "budget" and str(after[name]) < str(before[name]) for name in moved
        )
        return is_spent and LOSS.search(f"{step.rule_name}: {text}") is not None

    def destination(self, message: str, before: Parts) -> str | None:
        """Return the name of the store that a message is addressed to, or None."""
        for each in flatten(before[message]):
            if isinstance(each, SegmentId):
                named = (name for name, role in self.roles.items() if role == "store")
                return next((name for name in named if name.endswith(f"s{each.seq}")), SOME_STORE)
        return None


def role_of(name: str, values: list[object]) -> str:
    """Return the role that a component of the state has in a sequence diagram.

    It is `frontend`, `plane`, `store`, `coordinator`, `budget`, or the empty string.
    """
    if any(isinstance(each, Frontend) for each in values):
        return "frontend"
    if any(isinstance(each, View) for each in values):
        return "plane"
    if name == COORDINATOR:
        return COORDINATOR
    if name == "logs" or any(isinstance(one, Log) for each in values for one in flatten(each)):
        return "store"
    is_number = all(isinstance(each, int) and not isinstance(each, bool) for each in values)
    return "budget" if is_number else ""


def flatten(value: object) -> Iterator[object]:
    """Yield a value and its nested members, without entering frontends, views or segment ids."""
    yield value
    if isinstance(value, Frontend | View | SegmentId):
        return
    content = as_compound(value)
    for each in () if content is None else content.members.values():
        yield from flatten(each)


def display_name(name: str) -> str:
    """Return the name under which a state component appears in a sequence diagram."""
    return SHOWN.get(name, name)


ARROWS = {"says": "->>", "answers": "-->>", "loses": "--x"}
END = re.compile(r"\bend\b", re.IGNORECASE)


def sequence_diagram(scene: SequenceDiagram, notes: Sequence[str]) -> str:
    """Return a sequence diagram as Mermaid text, with the notes across its bottom."""
    return "\n".join(_mermaid_lines(scene, notes)) + "\n"


def _mermaid_lines(scene: SequenceDiagram, notes: Sequence[str]) -> Iterator[str]:
    """Yield the lines of a Mermaid sequence diagram."""
    ids = {name: f"p{number}" for number, name in enumerate(scene.participants, 1)}
    yield "sequenceDiagram"
    for name, short in ids.items():
        yield f"    participant {short} as {escape_mermaid(name)}"
    for events in scene.events:
        for event in events:
            yield f"    {_mermaid_line(event, ids)}"
    over = ",".join(dict.fromkeys([*ids.values()][:1] + [*ids.values()][-1:]))
    for note in notes if over else ():
        yield f"    Note over {over}: {escape_mermaid(note)}"


def _mermaid_line(event: DiagramEvent, ids: dict[str, str]) -> str:
    """Return the Mermaid line for one event."""
    sender, receiver = ids[event.sender], ids[event.receiver]
    if event.kind == "does":
        over = sender if sender == receiver else f"{sender},{receiver}"
        return f"Note over {over}: {escape_mermaid(event.text)}"
    return f"{sender}{ARROWS[event.kind]}{receiver}: {escape_mermaid(event.text)}"


def escape_mermaid(text: str) -> str:
    """Escape the characters and keywords in a string that Mermaid would interpret."""
    plain = text.replace("#", "#35;").replace(";", "#59;").replace("#35#59;", "#35;")
    return END.sub(lambda word: f'"{word[0]}"', " ".join(plain.split()))


COLUMN, MARGIN, LINE, TOP = 170, 90, 15, 46
LEAST = 544
"""The minimum width of a sequence diagram, in pixels.

In a narrower space the diagram scrolls, because shrinking would make it unreadable.
"""
LETTERS = 27
"""The number of characters per line in the label of an arrow between two columns."""
STYLE = """
svg { color: #1a1a1a; background: #fff; }
@media (prefers-color-scheme: dark) { svg { color: #eee; background: #161616; } }
@media print { svg { color: #000; background: #fff; } }
text { fill: currentColor; font: 12px sans-serif; }
line, rect, path { stroke: currentColor; fill: none; }
.life { stroke-opacity: .35; }
.answers { stroke-dasharray: 6 3; }
.loses { stroke-dasharray: 2 3; }
.law { stroke-width: 2; }
.law-text { font-weight: bold; }
"""


def sequence_svg(scene: SequenceDiagram, title: str, notes: Sequence[str]) -> str:
    """Return a sequence diagram as SVG, with a text description of each step."""
    places = {name: MARGIN + COLUMN * at for at, name in enumerate(scene.participants)}
    body: list[str] = []
    y = TOP + 24
    for event in (each for events in scene.events for each in events):
        drawn, y = event_svg(event, places, y)
        body += drawn
    end, y = notes_svg(notes, places, y)
    width = max(2 * MARGIN + COLUMN * max(0, len(places) - 1), 400)
    told = " ".join(event_sentence(event) for events in scene.events for event in events)
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {y}"',
        f'width="100%" style="max-width:{width}px;min-width:{min(width, LEAST)}px"',
        'role="img" aria-labelledby="t d">',
        f'<title id="t">{escape(title)}</title>',
        f'<desc id="d">{escape(told)} {escape("; ".join(notes))}</desc>',
        f"<style>{STYLE}</style>",
        '<defs><marker id="a" viewBox="0 0 8 8" refX="8" refY="4" markerWidth="8"',
        ' markerHeight="8" orient="auto-start-reverse">',
        '<path d="M0 0 L8 4 L0 8"/></marker></defs>',
        *(heading_svg(name, x, y) for name, x in places.items()),
        *body,
        *end,
        "</svg>",
    ]
    return "\n".join(lines) + "\n"


def event_sentence(event: DiagramEvent) -> str:
    """Describe a diagram event in one sentence."""
    to = "" if event.sender == event.receiver else f" to {event.receiver}"
    lost = " (lost)" if event.kind == "loses" else ""
    return f"{event.sender}{to}: {event.text}{lost}."


def heading_svg(name: str, x: int, bottom: int) -> str:
    """Return the SVG for a participant's heading and lifeline."""
    return (
        f'<text x="{x}" y="{TOP - 18}" text-anchor="middle" font-weight="bold">{escape(name)}'
        f'</text><line class="life" x1="{x}" y1="{TOP - 8}" x2="{x}" y2="{bottom - 30}"/>'
    )


def event_svg(event: DiagramEvent, places: dict[str, int], y: int) -> tuple[list[str], int]:
    """Return the SVG elements for an event, and the y coordinate of the next event."""
    start, end = places[event.sender], places[event.receiver]
    is_here = start == end
    letters = LETTERS * max(1, abs(end - start) // COLUMN)
    lines = wrap(event.text, letters) or [""]
    middle = (start + end) // 2
    drawn = list(svg_text_lines(lines, middle, y))
    y += LINE * len(lines)
    if is_here:
        drawn.append(f'<path d="M{start - 6} {y - 4} h12"/>')
    elif event.kind == "loses":
        stop = start + (end - start) * 3 // 4
        drawn.append(f'<line class="loses" x1="{start}" y1="{y}" x2="{stop}" y2="{y}"/>')
        drawn.append(f'<path d="M{stop - 5} {y - 5} l10 10 m0 -10 l-10 10"/>')
    else:
        kind = event.kind
        drawn.append(
            f'<line class="{kind}" x1="{start}" y1="{y}" x2="{end}" y2="{y}" marker-end="url(#a)"/>'
        )
    return drawn, y + 22


def svg_text_lines(lines: Sequence[str], x: int, y: int) -> Iterator[str]:
    """Yield an SVG text element for each line, one below the other."""
    for at, line in enumerate(lines):
        yield f'<text x="{x}" y="{y + at * LINE}" text-anchor="middle">{escape(line)}</text>'


def notes_svg(notes: Sequence[str], places: dict[str, int], y: int) -> tuple[list[str], int]:
    """Return the SVG box of notes that spans all columns, and the y coordinate below it."""
    width = max(COLUMN * max(0, len(places) - 1) + MARGIN, 2 * MARGIN)
    left = MARGIN // 2
    lines = [line for note in notes for line in wrap(note, max(24, width // 7))]
    box = (
        f'<rect class="law" x="{left}" y="{y}" width="{width}" height="{LINE * len(lines) + 14}"/>'
    )
    texts = [
        f'<text class="law-text" x="{left + 8}" y="{y + LINE * (at + 1)}">{escape(line)}</text>'
        for at, line in enumerate(lines)
    ]
    return [box, *texts], y + LINE * len(lines) + 40
