"""Schedules, and their files.

A schedule lists only how a run departs from the calm order, in which the oldest message arrives
first and a timer fires when no message is left. A move that cannot be made is skipped. So every
part of a schedule is a schedule too, and shrinking is deletion.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from math import ceil
from pathlib import Path
from typing import Any, NamedTuple

from malachi_model.checker.support import inputs
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.toml_text import toml_lines, toml_value
from malachi_model.checker.support.wording import unknown

FORMAT = "malachi-schedule/1"
MOST_NODES = 5
LONGEST_WAIT_MS = 3_600_000
CONTROL_PLANE = "cp"
"""The node of the stand-in for Raft."""
SERVERS = ("broker", "store", "membership", "healer", "retention", "scrubber")
KEYS = ("a", "c")
"""A split sends these to different ranges."""
LARGEST = 2**31 - 1
NAME = re.compile(r"[a-z][a-z0-9_]{0,63}")


class Kind(NamedTuple):
    """A kind of move."""

    arguments: str
    """Their types. A word in lower case is optional."""
    story: str
    """How a report tells it, with `{0}` for the first argument."""


PROGRESS = {
    "wait": Kind("NUMBER", "{0} ms pass"),
    "step": Kind("NUMBER", "{0} more messages or timers are handled"),
    "until": Kind("LABEL number", "the run goes on until a message `{0}` is about to arrive"),
    "priorities": Kind("NUMBER", "the links get new priorities"),
}
REQUESTS = {
    "produce": Kind("NODE key count", "a client produces at {0}"),
    "produce-ttl": Kind("NODE", "a client produces a record with a TTL of 1 ms at {0}"),
    "open": Kind("NODE key", "a client opens a stream at {0}, and leaves it idle"),
    "append": Kind("NODE key", "a client appends on the stream that is open at {0}"),
    "consume": Kind("NODE", "the consumer asks {0} for a page"),
    "commit": Kind("NODE", "the consumer commits its position at {0}"),
    "bind": Kind("NODE", "an operator binds the topic to a new policy at {0}"),
    "refresh": Kind("NODE", "{0} refreshes, and a client asks it for the policy and the position"),
    "roll": Kind("NODE", "{0} finds the active segments too old"),
    "sweep": Kind("NODE", "retention runs at {0}"),
    "purge": Kind("NODE", "an operator purges the topic at {0}"),
    "delete": Kind("NODE", "an operator deletes the topic at {0}, and creates it again"),
    "seal-by-hand": Kind("NODE", "an operator orders a manual seal without loss at {0}"),
    "split-vnode": Kind("NODE", "an operator asks {0} to split the topic's vnode"),
    "split": Kind("NODE key", "an operator splits a range at {0}"),
}
FAULTS = {
    "hold": Kind("END END", "the link from {0} to {1} stalls"),
    "mute": Kind("NODE", "the links from {0} to the other nodes stall"),
    "drop": Kind("END END", "the connection between {0} and {1} breaks, and comes back"),
    "blip": Kind("NODE", "all connections of {0} break, and come back"),
    "cut": Kind("NODE NODE", "{0} and {1} are cut apart"),
    "isolate": Kind("NODE", "{0} is cut off from the other nodes"),
    "crash": Kind("NODE", "{0} stops"),
    "restart": Kind("NODE", "{0} restarts"),
    "blackout": Kind("NODE", "{0} loses power, and with it what was not flushed"),
    "outage": Kind("", "all nodes lose power, and start again"),
    "freeze": Kind("NODE", "{0} freezes"),
    "stall": Kind("NODE SERVER", "the {1} of {0} freezes"),
    "kill": Kind("NODE SERVER", "the {1} of {0} is killed, and its supervisor restarts it"),
    "damage": Kind("NODE NUMBER", "a byte of rec-{1} changes on the disk of {0}, if it is sealed"),
    "damage-active": Kind("NODE NUMBER", "a byte of rec-{1} changes on the disk of {0}"),
    "wipe": Kind("NODE", "{0} restarts with an empty disk"),
}
ENDS_OF_FAULTS = {
    "start": Kind("NODE", "{0} starts"),
    "release": Kind("END END", "the link from {0} to {1} moves again"),
    "thaw": Kind("NODE", "{0} and its servers run again"),
    "resume": Kind("NODE SERVER", "the {1} of {0} runs again"),
    "mend": Kind("", "all links work again, and nothing is frozen"),
}
KINDS = PROGRESS | REQUESTS | FAULTS | ENDS_OF_FAULTS

type Move = tuple[Any, ...]
"""A kind's name and its arguments, such as `("hold", "n1", "n2")`."""


@dataclass(frozen=True, slots=True)
class Setup:
    """What is fixed before a run begins."""

    nodes: int = 3
    topic: str = "t"
    """Its name decides where each segment is placed."""
    seed: int = 1
    """Seeds the random numbers of the servers."""
    stagger: int = 130
    """The milliseconds between the starts of two nodes, and so between their timers."""
    settings: Mapping[str, int | bool] = field(default_factory=dict)
    """Keys of Malachi's application environment."""

    @property
    def names(self) -> list[str]:
        """The names of the nodes."""
        return [f"n{number + 1}" for number in range(self.nodes)]


@dataclass(frozen=True, slots=True)
class Schedule:
    """Everything that decides a run."""

    setup: Setup
    moves: tuple[Move, ...]

    def as_table(self) -> dict[str, Any]:
        """Return the schedule as its file and a JSON report have it."""
        numbers = {
            name: getattr(self.setup, name) for name in ("nodes", "topic", "seed", "stagger")
        }
        moves = [*map(move_text, self.moves)]
        return {**numbers, "settings": dict(self.setup.settings), "moves": moves}

    def as_toml(self, about: str) -> str:
        """Return the text of the schedule's file, with one move on each line."""
        table = self.as_table()
        moves = "".join(f"    {toml_value(move)},\n" for move in table.pop("moves"))
        return toml_lines({"format": FORMAT, "about": about, **table}) + f"moves = [\n{moves}]\n"


def move_text(move: Move) -> str:
    """Return a move as a file has it, such as `hold n1 n2`."""
    return " ".join(map(str, move))


def parse_move(text: object, setup: Setup) -> Move:
    """Return the move that a text describes. Raises ValueError."""
    if not isinstance(text, str) or not text.split():
        raise ValueError(f'{text!r} is no move: write one as "produce n1"')
    name, *words = text.split()
    if name not in KINDS:
        raise ValueError(unknown("move", name, KINDS))
    types = KINDS[name].arguments.split()
    if not sum(map(str.isupper, types)) <= len(words) <= len(types):
        usage = (word if word.isupper() else f"[{word.upper()}]" for word in types)
        raise ValueError(f"write {text!r} as `{' '.join([name, *usage])}`")
    arguments = [_parse_argument(*pair, setup) for pair in zip(words, types, strict=False)]
    if types in (["END", "END"], ["NODE", "NODE"]) and arguments[0] == arguments[1]:
        raise ValueError(f"{text!r} needs two different nodes")
    return (name, *arguments)


def _parse_argument(word: str, kind: str, setup: Setup) -> str | int:
    kind = kind.upper()
    if kind in {"NUMBER", "COUNT"}:
        least, most = (0, LONGEST_WAIT_MS) if kind == "NUMBER" else (1, 100)
        if not re.fullmatch("[0-9]{1,7}", word) or not least <= int(word) <= most:
            raise ValueError(f"{word!r} is no number from {least} to {most:,}")
        return int(word)
    ends = [*setup.names, CONTROL_PLANE]
    choices = {"NODE": setup.names, "END": ends, "SERVER": SERVERS, "KEY": KEYS}.get(kind)
    if choices is not None and word not in choices:
        raise ValueError(f"{word!r} is none of {', '.join(choices)}")
    return word


def parse_schedule(table: Mapping[str, Any]) -> Schedule:
    """Return the schedule in a table of TOML. Raises ValueError."""
    fields = {key: value for key, value in table.items() if key not in {"format", "about", "moves"}}
    for key in fields.keys() - Setup.__dataclass_fields__:
        raise ValueError(unknown("key", key, [*Setup.__dataclass_fields__, "moves"]))
    setup = Setup(**fields)
    _check_number("nodes", setup.nodes, 1, MOST_NODES)
    _check_number("seed", setup.seed, 0, LARGEST)
    _check_number("stagger", setup.stagger, 0, 1_000)
    if type(setup.topic) is not str or not NAME.fullmatch(setup.topic):
        raise ValueError("`topic` has to be a short name in lower case")
    if not isinstance(setup.settings, dict) or not all(map(NAME.fullmatch, setup.settings)):
        raise ValueError("`settings` has to be a table, such as {segment_max_bytes = 100}")
    for name, value in setup.settings.items():
        if not isinstance(value, bool):
            _check_number(name, value, 0, LARGEST)
    if not isinstance(table.get("moves"), list):
        raise ValueError('`moves` has to be a list, such as ["produce n1"]')  # noqa: TRY004 - bad input
    return Schedule(setup, tuple(parse_move(text, setup) for text in table["moves"]))


def _check_number(name: str, value: object, least: int, most: int) -> None:
    if type(value) is not int or not least <= value <= most:
        raise ValueError(f"`{name}` has to be a number from {least} to {most:,}")


def read_schedule(path: Path) -> Schedule:
    """Return the schedule in a file. Raises CommandError."""
    try:
        table = inputs.read_toml(path)
        if table.get("format") != FORMAT:
            raise CommandError(f'{path} is no schedule: it lacks the line `format = "{FORMAT}"`')
        return parse_schedule(table)
    except inputs.UnreadableError as error:
        raise CommandError(error.with_location(path)) from None
    except ValueError as error:
        raise CommandError(f"{path}: {error}") from None


def scrub_round_ms(setup: Setup, segments: int) -> int:
    """Return how long a scrubber takes to visit some segments. By default, it is a minute each."""
    ticks = ceil(segments / max(1, setup.settings.get("scrub_segments_per_tick", 1)))
    return min(ticks * setup.settings.get("scrub_interval_ms", 60_000), LONGEST_WAIT_MS)
