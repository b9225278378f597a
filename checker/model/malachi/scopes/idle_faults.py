"""Finds the faults that a user's table `world` allows, and that happen in no run.

Such a fault changes nothing: the search has the same size without it.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import cache
from itertools import starmap
from typing import NamedTuple

from malachi_model.checker.model.malachi.cluster.settings import ScriptSettings
from malachi_model.checker.model.malachi.scopes.small_models import Settings, small_models
from malachi_model.checker.scope_files.scopes_file import Table
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Limits, OutOfTimeError

SHORT_SEARCHES = (100, 1_000, 10_000)
"""Most faults show within so many states, which saves a search to the end."""


class Allowed(NamedTuple):
    """A fault as the table names it, and the settings without it."""

    word: str
    without: Settings


def idle_faults(
    table: Table, settings: Settings, build: Callable[[Settings], Model], limits: Limits
) -> Iterator[str]:
    """Yield the word of each fault in the table that never happens. Raises OutOfTimeError."""
    sizes = _sizes_of(build(settings), limits)
    for word, without in _allowed_in(table, settings):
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


def _allowed_in(table: Table, settings: Settings) -> Iterator[Allowed]:
    """Yield the faults that the table itself names, and not those that it has through `like`."""
    if not isinstance(settings, ScriptSettings):
        yield from starmap(Allowed, small_models().faults_in(table, settings))
        return
    if table.get("faults"):
        yield Allowed("faults", replace(settings, faults=0))
    for word in table.get("script", {}).get("unreliable", ()):
        others = tuple(each for each in settings.script.unreliable if each != word)
        yield Allowed(word, replace(settings, script=replace(settings.script, unreliable=others)))
