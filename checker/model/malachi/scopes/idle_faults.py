"""Finds the faults that a user's table `world` allows, and that happen in no run.

Such a fault changes nothing: the search has the same size without it.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import cache
from typing import Any, NamedTuple

from malachi_model.checker.model.common.scopes_file import Table
from malachi_model.checker.model.malachi.mechanisms.settings import FaultKind, World
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Limits, OutOfTimeError

SHORT_SEARCHES = (100, 1_000, 10_000)
"""Most faults show within so many states, which saves a search to the end."""
FAULTS_OF_WRITERS = ("spares", "shortages", "failovers", "deaths")


class Allowed(NamedTuple):
    """A fault as the table names it, and the settings without it."""

    word: str
    without: World


def idle_faults(
    table: Table, world: World, build: Callable[[World], Model], limits: Limits
) -> Iterator[str]:
    """Yield the word of each fault in the table that never happens. Raises OutOfTimeError."""
    sizes = _sizes_of(build(world), limits)
    for word, without in _allowed_in(table, world):
        others = _sizes_of(build(without), limits)
        for most in (*SHORT_SEARCHES, None):
            if sizes(most) != others(most):
                break
            if sizes(most).is_whole:
                yield word
                break


class _Size(NamedTuple):
    states: int
    transitions: int
    is_whole: bool


def _sizes_of(model: Model, limits: Limits) -> Callable[[int | None], _Size]:
    @cache
    def size(most: int | None) -> _Size:
        # Only the plain engine stops at the very same state each time.
        options = Options(engine="auto" if most is None else "plain", workers=1)
        left = None if limits.max_seconds is None else limits.max_seconds - limits.seconds()
        report = search(model, max_states=most, max_seconds=left, options=options)
        if report.stopped_by == "max_seconds":
            raise OutOfTimeError
        if report.stopped_by == "interrupt":
            raise KeyboardInterrupt
        return _Size(report.states, report.transitions, report.stopped_by is None)

    return size


def _allowed_in(table: Table, world: World) -> Iterator[Allowed]:
    """Yield the faults that the table itself names, and not those that it has through `like`."""
    if table.get("faults"):
        yield Allowed("faults", replace(world, faults=0))
    for word in table.get("kinds", ()):
        yield Allowed(word, replace(world, kinds=world.kinds - {FaultKind[word.upper()]}))
    for name, times in table.get("restarts", {}).items():
        if times:
            yield Allowed("restarts", replace(world, restarts={**world.restarts, name: 0}))
    if table.get("expiries"):
        yield Allowed("expiries", replace(world, expiries=0))
    yield from _allowed_beside_a_consumer(table, world)
    if world.script is not None:
        for word in table.get("script", {}).get("unreliable", ()):
            others = tuple(each for each in world.script.unreliable if each != word)
            yield Allowed(word, replace(world, script=replace(world.script, unreliable=others)))


def _allowed_beside_a_consumer(table: Table, world: World) -> Iterator[Allowed]:
    for word, times in table.get("troubles", {}).items():
        if times:
            yield Allowed(word, replace(world, troubles=replace(world.troubles, **{word: 0})))
    for word in FAULTS_OF_WRITERS:
        if table.get("future", {}).get(word):
            none: dict[str, Any] = {word: 0}
            yield Allowed(word, replace(world, future=replace(world.future, **none)))
