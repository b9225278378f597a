"""Explains why a scope's number of states differs from the recorded one.

It shows the first state that is new, and the first that is no longer reached. Only counts are
recorded, so the old states must be computed again. They come from a commit in the checkout's git
history whose rules give the recorded size.
"""

from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property
from itertools import pairwise
from operator import getitem

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.report.malachi.runs.state_texts import label_text, state_text
from malachi_model.checker.scope_files.scope_levels import Size
from malachi_model.checker.search.breadth_first import Search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import (
    InvariantReport,
    Limits,
    Report,
    Trace,
    collector_paused,
)
from malachi_model.checker.search.traces import first_move, trace_of_moves
from malachi_model.checker.support.checkouts import ignored_edited_file, working_copy
from malachi_model.checker.support.differences import diff_lines, shown
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.wording import counted
from malachi_model.checker.versions.bases import git
from malachi_model.extensions.tools.compare.structural import ValueComparer
from malachi_model.extensions.tools.compare.versions import open_versions

MOST_STATES = 200_000
"""New and lost states are shown only for scopes with at most this many states.

Both versions are searched in plain Python, which has to finish in seconds.
"""
MOST_SECONDS = 20
"""The time after which the searches for new and lost states are given up."""
RECORD = ("*/scopes/scopes.toml", "checker/generated/layers.txt")


class Reachable:
    """All reachable states of a scope, as strings, so that two versions can be compared."""

    def __init__(self, scope: Scope, limits: Limits | None = None) -> None:
        self.scope, model = scope, scope.build()
        self.model = Model(model.name, model.initial, model.steps)
        self.run = run = Search(self.model, limits or Limits())
        run.run()
        self.size = Size(len(run.rows), run.transitions, run.depth)

    @cached_property
    def states(self) -> list[tuple[str, ...]]:
        """Each state that was found, with its variables as strings."""
        # A row holds, for each variable, an index into the list of that variable's values.
        texts = [list(map(shown, values)) for values in self.run.tables.values]
        return [tuple(map(getitem, texts, row)) for row in self.run.rows]

    def missing_from(self, other: Reachable) -> tuple[int, Trace]:
        """Return how many of these states `other` lacks, and the shortest run to one of them."""
        known = set(other.states)
        own = [at for at, state in enumerate(self.states) if state not in known]
        # The search is breadth first, so the state with the lowest index is the nearest.
        rows = self.run.path_to(min(own, default=0))
        way = [first_move(self.run.tables, *pair) for pair in pairwise(rows)]
        # A trace has to name an invariant. None is violated here, so it gets a blank one.
        return len(own), trace_of_moves(self.model, way, InvariantReport("", "", "", "holds"))

    def lines(self, word: str, count: int, trace: Trace) -> Iterator[str]:
        """Yield how many states are `new` or `lost` (as `word` says), and the run to the first."""
        if not count:
            yield f"No state is {word}."
            return
        steps = counted(len(trace.moves), "step")
        yield f"{counted(count, f'{word} state')}, the first after {steps}:"
        for number, move in enumerate(trace.moves, 1):
            yield f"{number:>2}. {label_text(move.label, trace.initial)}"
        states = (trace.initial, *(each.parts for each in trace.moves))
        *_, before, after = (state_text(state, self.scope.show) for state in states)
        yield from (f"      {each}" for each in diff_lines(before, after))


def _difference_lines(old: Reachable, new: Reachable) -> Iterator[str]:
    """Yield report lines on the states that a scope gained, and on those that it lost."""
    (gained, to_new), (lost, to_old) = new.missing_from(old), old.missing_from(new)
    yield from new.lines("new", gained, to_new)
    if not lost or [each.step for each in to_old.moves] != [each.step for each in to_new.moves]:
        yield from old.lines("lost", lost, to_old)
        return
    yield f"{counted(lost, 'lost state')}, the first after the same steps:"
    for name, value in to_new.moves[-1].parts.items():
        for path, was, now in ValueComparer().diff(to_old.moves[-1].parts.get(name), value, name):
            yield f"      {path} was {shown(was)}, and is {shown(now)} now"


def state_change_lines(scope: Scope, report: Report) -> tuple[str, ...]:
    """Return report lines that show how a scope's states changed since its size was recorded.

    They show the first new state and the first that is no longer reached, or say why these cannot
    be shown.
    """
    assert scope.size is not None, f"{scope.name} has a record"
    unshown = "New and lost states are not shown"
    if max(scope.size.states, report.states) > MOST_STATES:
        return (f"{unshown} above {MOST_STATES:,} states: try `malachi-model compare HEAD`.",)
    limits = Limits(MOST_STATES, MOST_SECONDS)
    given_up = (f"{unshown}: finding them takes too long; try `malachi-model compare HEAD`.",)
    for commit in _baseline_commits():
        with suppress(CommandError, ModelError), open_versions(commit) as pair, collector_paused():
            recorded = pair.old["scope_named"](scope.name)
            if recorded is None:
                continue
            old = Reachable(recorded, limits)
            if old.run.stopped_by is None and old.size != scope.size:
                continue
            if old.run.stopped_by or (new := Reachable(scope, limits)).run.stopped_by:
                return given_up
            heading = f"{scope.name}, against the rules of commit {commit}:"
            if old.states[0] != new.states[0]:
                return heading, f"The initial state differs: try `malachi-model compare {commit}`."
            return heading, *_difference_lines(old, new)
    return (f"{unshown}: no commit with the recorded size was found in this checkout.",)


def _baseline_commits() -> list[str]:
    """Return the latest commit and the last to change the recorded sizes; [] outside a checkout."""
    if ignored_edited_file() is not None:
        return []
    logs = (git(working_copy(), "log", "-1", "--format=%h", "--", *paths) for paths in ((), RECORD))
    return list(dict.fromkeys("".join(logs).split()))
