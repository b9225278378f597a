"""The schedules in `stored/`, which show the known bugs, and variations of them.

A file is named after its bug. Each of its `schedules` has a control, which differs in one
circumstance and does not show the bug. A move that only the schedule makes begins with `+`, and one
that only the control makes with `-`.
"""

from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from random import Random
from typing import Any

from malachi_model.checker.conform.servers.drawing import PAUSES_MS
from malachi_model.checker.conform.servers.schedules import Move, Schedule, parse_schedule
from malachi_model.checker.support import inputs

FOLDER = Path(__file__).parent / "stored"


@dataclass(frozen=True, slots=True)
class Stored:
    """One way to a known bug."""

    bug: str
    name: str
    about: str
    schedule: Schedule
    control: Schedule


@cache
def stored_schedules() -> tuple[Stored, ...]:
    """Return all stored schedules, in the order of their names."""
    found = []
    for path in sorted(FOLDER.glob("*.toml")):
        for number, table in enumerate(inputs.read_toml(path)["schedules"], 1):
            name = path.stem if number == 1 else f"{path.stem}-{number}"
            pair = _without(table, "-"), _without(table, "+")
            found.append(Stored(path.stem, name, table["about"], *pair))
    return tuple(found)


def _without(table: dict[str, Any], sign: str) -> Schedule:
    moves = [move.lstrip("+-") for move in table["moves"] if not move.startswith(sign)]
    return parse_schedule(table | {"moves": moves})


def variation_of(schedule: Schedule, seed: str) -> Schedule:
    """Return a schedule with other timing, which a narrow fix of its bug might not survive."""
    random = Random(seed)  # noqa: S311 - no secret
    moves = list(schedule.moves)
    for _ in range(random.randint(1, 3)):
        at = random.randrange(len(moves))
        pause: Move = ("wait", random.choice([*PAUSES_MS]))
        changes: list[list[Move]] = [
            [pause, moves[at]],
            [("step", random.randint(1, 4)), moves[at]],
            [("priorities", random.randrange(1, 1000)), moves[at]],
            [pause] if moves[at][0] == "wait" else [moves[at], moves[at]],
        ]
        moves[at : at + 1] = random.choice(changes)
    stagger = random.choice((schedule.setup.stagger, 0, 330))
    setup = replace(schedule.setup, seed=random.randrange(1000), stagger=stagger)
    return Schedule(setup, tuple(moves))
