"""The explorer as plain text with numbered choices, for SSH, pipes and screen readers."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import groupby, zip_longest
from pathlib import Path
from shutil import get_terminal_size

from malachi_model.checker.support.output import flush_stdout, is_terminal, say
from malachi_model.checker.support.wording import printable, wrapped
from malachi_model.extensions.tools.explorer import screens
from malachi_model.extensions.tools.explorer.stepping.screen_types import (
    Film,
    Guide,
    Panel,
    Screen,
    ScreenRequest,
    ShownViolation,
)
from malachi_model.extensions.tools.explorer.stepping.searching import SECONDS
from malachi_model.extensions.tools.explorer.stepping.subjects import MenuEntry, catalog
from malachi_model.extensions.tools.explorer.views.links import ExplorerError
from malachi_model.extensions.tools.explorer.views.picture import Box

KEYS = "Type a step's number and Enter. Or: b back, f forward, ? all commands, q quit."
LOG_KEYS = "b back, f forward, h all events, v this event, i the report of `judge`, q quit."
COMMANDS = """\
NUMBER    take that step
b, f      go back, go forward (an empty line does that too)
h, g N    list the entire run, go to the state after step N
r, r N    list the runs that you branched away from, return to one
w, w NAME list other rules, show this run beside them; `w off` ends that
x         go on under the rules that stand beside
v, i      list all values of the state, list the invariants
l         print the link to this state
s FILE    save the run up to here as a case
o, o NAME list what can be opened, open a name or a link
q         quit"""
MARKS = "In the picture * marks what the last step changed, or what differs under other rules."
HELP = f"""\
{COMMANDS}
c, y      could this break? Search from here; y follows the run found, or searches longer
a N       answer the question of a lesson
{MARKS}
[0: x ✓] is the acknowledged record x at offset 0, and ✗ marks a record that a violation has \
harmed. The fence is where a broker's copy was fenced, \
and the seal is where the control plane says that the segment ends."""
GO_ON = "n         go on: to the next task, or to the next action that is no routine polling"
MORE = "m         list all steps that can happen next"
LESSON_CHOICES = 4
"""A lesson on the target lists only so many steps, so that its picture stays in view."""
RECENT = 3
"""The number of recent steps that are listed above the picture."""
WIDE = 120
"""Two pictures are printed side by side if the terminal has at least this many columns."""
IN_A_ROW = {"range", "copy", "machines", "left"}
FORMS = {
    "record": "[{}]",
    "listed": "[{}]",
    "latch": "|{}|",
    "edge": "|{}|",
    "cursor": "<{}>",
    "acked": "|{}|",
}


def box_text(box: Box) -> str:
    """Return the text of one element of the picture, without the elements nested in it."""
    between = ": " if box.kind in {"fact", "record", "plane", "frontend", "brokers"} else " "
    words = between.join(filter(None, (box.title, box.text)))
    said = words and FORMS.get(box.kind, "{}").format(words)
    arrow = ("<-- " if box.style == "up" else "--> ") * (box.kind == "message")
    return said and f"{arrow}{said}{'*' * box.is_changed}{f' ({box.note})' * bool(box.note)}"


def box_lines(boxes: Iterable[Box], indent: str = "") -> Iterator[str]:
    """Yield the lines of text that render a tree of boxes."""
    for box in boxes:
        said = box_text(box)
        if box.kind == "gap":
            continue
        if box.kind == "lane":
            reads, front, messages = box.boxes
            yield from box_lines([front], indent)
            yield from box_lines([*reads.boxes, *messages.boxes], f"{indent}  ")
        elif box.kind == "view" and len(box.boxes) == 1:
            note = f" ({box.note})" * bool(box.note)
            yield f"{indent}view: {next(box_lines(box.boxes))}{note}"
        elif box.kind in IN_A_ROW:
            between = ", " if box.kind in {"machines", "left"} else " "
            yield (
                indent
                + f"{said}: " * bool(said)
                + between.join(filter(None, map(box_text, box.boxes)))
            )
        else:
            yield from [indent + said] * bool(said)
            yield from box_lines(box.boxes, indent + "  " * bool(said))


def has_changes(boxes: Iterable[Box]) -> bool:
    """Return whether any element of a picture is marked as changed."""
    return any(box.is_changed or has_changes(box.boxes) for box in boxes)


def panel_lines(side: Panel) -> Iterator[str]:
    """Yield the lines of one panel: its picture and its verdict."""
    yield f"-- {side.rules}"
    yield from box_lines(side.picture)
    yield from side.notes
    yield f"{side.verdict}."
    for each in side.violations:
        yield f"! Step {each.step} {each.verb}: {each.sentence}"
        is_repeated = each is not side.violations[0] and each.cause == side.violations[0].cause
        yield from (f"    {line}" for line in violation_lines(each, has_cause=not is_repeated))


def violation_lines(violation: ShownViolation, *, has_cause: bool) -> Iterator[str]:
    """Yield what follows the harm of a violation: the property, the cause and the rule."""
    if violation.cost:
        yield f"What it can cost: {violation.cost}"
    if violation.invariant:
        yield f"Violated property: “{violation.invariant}”"
    cause = violation.cause
    if cause is None and violation.rule_id:
        yield f"{violation.rule_id}: {violation.rule}"
    elif cause is not None and has_cause:
        yield f"Cause: {cause.text}"
        yield from (f"{cause.heading}: {each.id} {each.title}" for each in cause.spec_rules)
    yield from (f"It contradicts step {at}: {label}" for at, label in violation.contradicts)


def step_lines(screen: Screen) -> list[str]:
    """Return one line for each step of the run."""
    return [
        f"{'>' if at == screen.at else ' '} step {at}: {label}{' (!)' * (at in screen.breaking)}"
        + f"  {screen.flags.get(at, '')}".rstrip()
        for at, label in enumerate(screen.labels)
    ]


def screen_lines(screen: Screen, width: int) -> Iterator[str]:
    """Yield the lines of a whole screen, for a terminal that is `width` columns wide."""
    yield " ".join(screen.notices)
    yield from step_lines(screen)[: screen.at + 1][-RECENT:]
    yield from (f"    {line}" for line in (screen.meaning, *screen.messages) if line)
    if screen.film is not None:
        yield from reason_lines(screen.film)
    if len(screen.sides) > 1 and width >= WIDE:
        half = width // 2 - 2
        columns = (wrap_lines(panel_lines(side), half) for side in screen.sides)
        yield from (f"{a:<{half}} | {b}" for a, b in zip_longest(*columns, fillvalue=""))
    else:
        yield from (line for side in screen.sides for line in panel_lines(side))
    if any(has_changes(side.picture) for side in screen.sides):
        is_compared = len(screen.sides) > 1
        yield (
            "* marks what the last step changed" + ", or what the other rules change" * is_compared
        )
    end = "No later event is shown." if screen.is_log else "Nothing more can happen here."
    yield f"-- {'What can happen next' if screen.choices else end}"
    is_target_lesson = screen.film is not None and screen.guide is not None
    yield from choice_lines(screen, LESSON_CHOICES if is_target_lesson else None)
    if screen.guide is not None:
        yield from guide_lines(screen.guide)
        if screen.film is not None and screen.guide.progress:
            yield "Type `n` to do that, and to go on to the next task."
    elif screen.ahead:
        yield f"f goes on to step {screen.at + 1} of {len(screen.labels) - 1}."


def choice_lines(screen: Screen, most: int | None = None) -> Iterator[str]:
    """Yield the numbered steps that can happen next, or only the first `most` of them."""
    listed = screen.choices[:most]
    for group, some in groupby(enumerate(listed, 1), lambda each: each[1].group):
        yield group
        yield from (f"{number:>3}  {choice.label}" for number, choice in some)
    if len(listed) < len(screen.choices):
        yield f"Type `m` to list all {len(screen.choices)} steps."


def reason_lines(film: Film) -> Iterator[str]:
    """Yield why the last node of the target acted as it did."""
    for reason in film.reasons:
        cited = ", ".join(spec_rule.id for spec_rule in reason.spec_rules) or reason.place
        said = " ".join(filter(None, (reason.sentence, *reason.guards)))
        yield f"    {'defect' if reason.is_defect else 'why'} ({cited}): {said}"
    if film.is_at_rest:
        yield "The cluster is at rest."


def guide_lines(guide: Guide) -> Iterator[str]:
    """Yield the lines of a lesson's text at the current position."""
    yield f"-- {guide.question}" + f" ({guide.progress})" * bool(guide.progress)
    yield guide.text.replace("**", "")
    if guide.back is not None:
        yield f"Type `g {guide.back}` to go back to the lesson."
    if guide.answers:
        yield "To answer the question above, type `a` and a number, such as `a 1`:"
    yield from (f"  a {number}  {each.text}" for number, each in enumerate(guide.answers, 1))
    if guide.beside:
        yield f"{guide.what_if} Type `w {guide.beside}` to see it."
    if guide.following:
        yield f"Type `o {guide.following}` for the next lesson."


def help_lines(screen: Screen) -> list[str]:
    """Return the commands that work on a screen, and the words of its picture."""
    commands = [HELP] if screen.film is None else [COMMANDS, GO_ON, MORE, MARKS]
    return [*commands, *(f"{word}: {meaning}" for word, meaning in screen.words.items())]


def menu_lines(entries: Iterable[MenuEntry]) -> Iterator[str]:
    """Yield the lines of a menu, with the entries under their group headings."""
    for group, some in groupby(entries, lambda each: each.group):
        yield group
        yield from (f"  {e.name}  {e.words.removeprefix(f'{e.name}: ')}" for e in some)


def wrap_lines(lines: Iterable[str], width: int) -> Iterator[str]:
    """Wrap lines at spaces to `width` columns, escape control characters, and drop blank lines."""
    for line in (printable(each) for some in lines for each in some.split("\n")):
        indent = " " * (len(line) - len(line.lstrip()))
        yield from wrapped(line, indent, width)


class Terminal:
    """An interactive session that prints a screen or a message for each line of input."""

    def __init__(self, screen: Screen) -> None:
        self.screen = screen
        self.branches: dict[str, str] = {}

    def run(self, typed: Iterable[str]) -> None:
        """Execute the typed commands until the input ends or the user quits."""
        self.write([*self.opening_lines(), LOG_KEYS if self.screen.is_log else KEYS])
        for line in typed:
            # `g3` is read as `g 3`.
            key, _, rest = re.sub(r"(?i)^([agr])(?=\d)", r"\1 ", line.strip()).partition(" ")
            if key.lower() in {"q", "quit", "exit"}:
                return
            try:
                self.write(self.execute(key.lower(), rest.strip()))
            except ExplorerError as error:
                self.write([str(error)])

    def write(self, lines: Iterable[str]) -> None:
        """Print lines wrapped to the terminal's width, then a prompt if output is a terminal."""
        say("\n".join(wrap_lines(lines, get_terminal_size().columns)))
        say("\nexplore> " if is_terminal() else "\n", nl=False)
        flush_stdout()

    def opening_lines(self) -> list[str]:
        """Return the lines of the current screen, preceded by its title and description."""
        screen = self.screen
        return [screen.title, screen.about, *screen_lines(screen, get_terminal_size().columns)]

    def perform(self, request: ScreenRequest) -> Iterable[str]:
        """Perform a request, remember any abandoned run, and return the new screen's lines."""
        self.screen = screens.handle_request(request)
        self.branches.update([self.screen.left] if self.screen.left else [])
        return screen_lines(self.screen, get_terminal_size().columns)

    def execute(self, key: str, rest: str) -> Iterable[str]:  # noqa: C901, PLR0911, PLR0912 - a case a key
        """Execute one typed command and return the lines to print."""
        screen, here, found = self.screen, ScreenRequest(self.screen.link), self.screen.searched
        match key:
            case _ if key.isdecimal():
                choice = screen.choices[parse_number(key, 1, len(screen.choices)) - 1]
                return self.perform(replace(here, take=(choice.token,)))
            case "b" | "g":
                at = screen.at - 1 if key == "b" else parse_number(rest, 0, len(screen.labels) - 1)
                return self.perform(replace(here, at=at))
            case "f" | "" if screen.ahead:
                return self.perform(replace(here, take=(screen.ahead,)))
            case "n" if film := screen.film:
                stop = next((each for each in film.stops if each > film.frame), None)
                return self.perform(replace(here, frame=stop, go_on=stop is None))
            case "y" if found and found.way:
                return self.perform(replace(here, take=found.way))
            case "c" | "y":
                return self.search(found.longer if found and found.longer else SECONDS)
            case "w" if rest:
                return self.perform(replace(here, beside="" if rest == "off" else rest))
            case "x" if screen.beside:
                return self.perform(replace(here, swap=True))
            case "r" if rest:
                links = list(self.branches)
                return self.perform(ScreenRequest(links[parse_number(rest, 1, len(links)) - 1]))
            case "o" if rest:
                self.perform(ScreenRequest(rest))
                return self.opening_lines()
            case "s" if rest:
                saved = screens.handle_request(replace(here, save=True))
                steps = len(screen.labels) - 1
                cut = f"It ends here, at step {screen.at} of {steps}." * (screen.at < steps)
                return [save_case(Path(rest), saved.saved), f"{cut} {saved.saved_remark}".strip()]
            case "a" if screen.guide and (answers := screen.guide.answers):
                chosen = answers[parse_number(rest, 1, len(answers)) - 1]
                return [f"{'Right.' if chosen.is_right else 'No.'} {chosen.why}"]
            case _:
                return self.info_lines(key)

    def info_lines(self, key: str) -> Iterable[str]:
        """Return the lines to print for a command that only shows information."""
        screen = self.screen
        branches = [f"r {at}  {words}" for at, words in enumerate(self.branches.values(), 1)]
        answers: dict[str, Iterable[str]] = {
            "h": step_lines(screen),
            "m": choice_lines(screen),
            "r": branches or ["There is no other run yet: go back, and take another step."],
            "w": menu_lines(screen.switches),
            "o": menu_lines(catalog()),
            "v": (f"{name}: {value}" for name, value in screen.sides[0].values.items()),
            "i": screen.sides[0].invariants,
            "l": [f"#{screen.link}"],
            "s": ["Name the file: s FILE"],
            "x": ["No other rules stand beside: w lists them."],
            "f": ["The run ends here: choose a step by its number."],
            "?": help_lines(screen),
            "help": help_lines(screen),
        }
        return answers.get(key, [KEYS])

    def search(self, seconds: int) -> Iterator[str]:
        """Search for a violation from the current state, and yield the result as lines."""
        self.perform(ScreenRequest(self.screen.link, search=seconds))
        found = self.screen.searched
        assert found is not None, "it was asked for"
        yield found.words
        yield from (f"  {label}" for label in found.labels)
        if found.way or found.longer:
            yield "y takes this way." if found.way else f"y searches for {found.longer} seconds."


def parse_number(text: str, least: int, most: int) -> int:
    """Parse a typed integer between `least` and `most`. Raises ExplorerError."""
    if text not in map(str, range(least, most + 1)):
        said = f"Choose a number from {least} to {most}."
        raise ExplorerError(said if most >= least else "There is nothing to choose here.")
    return int(text)


def save_case(path: Path, text: str) -> str:
    """Write a case to a new file, and return a message that says how to run it."""
    try:
        with path.expanduser().open("x", encoding="utf-8") as file:
            file.write(text)
    except OSError as error:
        raise ExplorerError(f"{path} is not written ({error.strerror}): name another") from None
    return f"Saved. `malachi-model judge` replays {path}."
