"""Loads and alters the stored recordings, to test that `judge` notices a difference.

A recording is a file of JSON lines: a header, and then one line for each call of a frontend.
"""

import json
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from malachi_model.checker.judge.checklists import replay_checklist
from malachi_model.checker.support.verdicts import conclude

TRACES = Path(__file__).parents[2] / "data" / "traces"

Line = dict[str, Any]


def path_of(number: str) -> Path:
    """The recording whose file name begins with a number, or is `random-` and a number."""
    [path] = TRACES.rglob(f"{number}*.jsonl")
    return path


def lines_of(number: str) -> list[Line]:
    """All lines of a recording, the header first."""
    return [json.loads(line) for line in path_of(number).read_text("utf-8").splitlines()]


def written(folder: Path, lines: Sequence[Line], name: str = "changed") -> Path:
    """Write these lines as a recording, and return its path."""
    path = folder / f"{name}.jsonl"
    path.write_text("".join(f"{json.dumps(line)}\n" for line in lines), "utf-8")
    return path


def changed(folder: Path, number: str, n: int, change: Callable[[Line], object]) -> Path:
    """Write a copy of a recording with `change` applied to call `n` (from 0); return its path."""
    lines = lines_of(number)
    change(lines[n + 1])
    return written(folder, lines)


def put(place: str, value: object) -> Callable[[Line], None]:
    """Return a function that sets a nested value of a line, at a path like `state.offsets.0.1`."""

    def change(line: Line) -> None:
        *parents, last = (int(step) if step.isdigit() else step for step in place.split("."))
        container: Any = line
        for step in parents:
            container = container[step]
        container[last] = value

    return change


def exit_code_of(result):
    """The exit code that `judge` gives for the result of a replay."""
    return conclude(replay_checklist(result)).exit_code
