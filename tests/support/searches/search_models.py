"""Tiny models for the tests of the model checker itself.

A state is a set of named variables. A `Step` has a name, a kind, the variables that it reads, those
that it writes, and a function. That function returns an `Outcome` with the written values for each
possible result, and none if the step is disabled.
"""

from collections.abc import Hashable

from malachi_model.checker.search.model import Law, Model, Outcome, Step, Symmetry


def _swap(left: int, right: int) -> list[Outcome]:
    return [Outcome("they swap", (right, left))]


def counters(most: int = 3, **changes: object) -> Model:
    """Return a model of two counters that rise to `most` and swap, with some fields changed."""

    def up(value: int) -> list[Outcome]:
        return [Outcome(f"{value} goes up", (value + 1,))] if value < most else []

    fields: dict[str, object] = {
        "name": "counters",
        "initial": {"left": 0, "right": 0},
        "steps": (
            Step("left up", "up", ("left",), ("left",), up),
            Step("right up", "up", ("right",), ("right",), up),
            Step("swap", "swap", ("left", "right"), ("left", "right"), _swap),
        ),
    }
    return Model(**{**fields, **changes})


def below(limit: int) -> Law:
    """Return the invariant that the right counter stays below a limit."""
    return Law(f"below_{limit}", "T-1", f"Below {limit}.", ("right",), lambda right: right < limit)


NAMES = ("a", "b", "c")


def line(most: int = 2, *, hasty: str = "", **changes: object) -> Model:
    """Return a model of three interchangeable guests, who each join a queue `most` times.

    The guest `hasty` may jump the queue in its last round. That makes the declared symmetry wrong,
    but only deep in the search.
    """
    fields: dict[str, object] = {
        "name": "line",
        "initial": {**dict.fromkeys(NAMES, 0), "line": (), "served": (), "last": ""},
        "steps": tuple(step for name in NAMES for step in _guest(name, most, name == hasty)),
        "symmetries": (changing_places("a", "b"), changing_places("b", "c")),
    }
    return Model(**{**fields, **changes})


def _guest(name: str, most: int, is_hasty: bool) -> tuple[Step, Step]:
    """Return the two steps of a guest: joining the queue, and leaving it when served."""

    def joins(rounds: int, line: tuple[str, ...]) -> list[Outcome]:
        if rounds == most or name in line:
            return []
        return [Outcome(f"{name} joins", (rounds + 1, (*line, name)))]

    def leaves(rounds: int, line: tuple[str, ...], served: tuple[str, ...]) -> list[Outcome]:
        if name not in line or (line[0] != name and not (is_hasty and rounds == most)):
            return []
        left = tuple(each for each in line if each != name)
        return [Outcome(f"{name} leaves", (left, (*served, name)[-3:], name))]

    return (
        Step(f"{name} joins", "join", (name, "line"), (name, "line"), joins),
        Step(
            f"{name} leaves",
            "leave",
            (name, "line", "served"),
            ("line", "served", "last"),
            leaves,
        ),
    )


def changing_places(left: str, right: str) -> Symmetry:
    """Return the symmetry that swaps two guests in all variables, steps and values."""
    other = {left: right, right: left}

    def renamed(_variable: str, value: Hashable) -> Hashable:
        if isinstance(value, tuple):
            return tuple(other.get(each, each) for each in value)
        return other.get(value, value) if isinstance(value, str) else value

    steps = [f"{name} {does}" for name in (left, right) for does in ("joins", "leaves")]
    return Symmetry(
        f"{left} and {right}",
        other,
        {step: f"{other[step[0]]}{step[1:]}" for step in steps},
        renamed,
    )
