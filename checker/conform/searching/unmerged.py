"""Tests an adapter's digest, with a small search that merges no states.

A search takes two frontends with one snapshot and digest for the same, and calls only the first.
Suppose that the digest leaves out a flag, which `adopt_offsets` sets and `record_fence` reads. Then
the search may never call `record_fence` on a frontend that has the flag.

So a budget that has passed is searched again, and now a frontend is known by all calls since its
`open`. That search runs on the answers of the first, and only lists these *histories*. The adapter
then makes the last call of each, and has to answer as it did before.
"""

from dataclasses import dataclass, field, replace

from malachi_model.checker.calls.calls import Arguments
from malachi_model.checker.conform.searching.frontend import Done, ForeignFrontend, Made, Perform
from malachi_model.checker.conform.searching.process import (
    Call,
    FrontendError,
    require_no_interrupt,
)
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.model import Model
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command

CALLS_FOR_NAMED = 2_000
"""How many calls test a budget that the user has named. They take about a second."""
SMALL_STATES = 600
CALLS_FOR_SMALL = 550
CALLS_FOR_LARGE = 50
"""The default budgets are many, so most of their time goes to those that it may cover whole."""


def calls_for(states: int, *, is_default: bool) -> int:
    """Return how many calls the test of a budget with so many states may make."""
    if not is_default:
        return CALLS_FOR_NAMED
    return CALLS_FOR_SMALL if states <= SMALL_STATES else CALLS_FOR_LARGE


@dataclass(eq=False, slots=True)
class History:
    """The calls of one frontend since its `open`."""

    before: History | None
    expected: Made
    """The last call, as the merging search has made it."""
    done: Done
    """The same outcome, with a state that no other history has."""
    call: Call | None
    """The last call, once the adapter has made it after this very history."""


@dataclass
class UnmergedFrontend:
    """Answers as `merged` does, but keeps apart the states that have different histories."""

    merged: ForeignFrontend
    _histories: dict[tuple[History | None, Call], History] = field(default_factory=dict)
    _history_of: dict[Frontend, History] = field(default_factory=dict)
    _untested: dict[History, None] = field(default_factory=dict)
    """Those of the present search, in the order in which it has met them."""

    def note_command(self, before: View, command: Command, after: View) -> None:
        """See `ForeignFrontend`."""
        self.merged.note_command(before, command, after)

    def call(self, front: Frontend, op: str, args: Arguments, perform: Perform) -> Done:
        """Return the frontend after a call, and the reply. Raises FrontendError."""
        if done := self.merged.without(front, op):
            return done
        before = None if op == "open" else self._history_of.get(front)
        merged_front = before.expected.done.after if before else front
        expected = self.merged.made_once(merged_front, op, args, perform)
        key = before, expected.call
        if key not in self._histories:
            self._histories[key] = self._extended(before, expected)
        history = self._histories[key]
        if history.call is None:
            self._untested[history] = None
        return history.done

    def _extended(self, before: History | None, expected: Made) -> History:
        is_first_way = before is None or before.call is expected.call.before
        history = History(before, expected, expected.done, expected.call if is_first_way else None)
        if before is not None and expected.call.is_query:
            history.done = Done(before.done.after, expected.done.reply)
        else:
            after = replace(expected.done.after, digest=len(self._histories))
            history.done = Done(after, expected.done.reply)
            self._history_of[after] = history
        return history

    def first_difference(self, model: Model, most_calls: int) -> str | None:
        """Search the start of a model, and return a function that goes otherwise than expected.

        `Process.varying` then says how. Raises FrontendError.
        """
        safety = replace(model, progress=(), review=None)
        search(
            safety,
            max_states=most_calls,
            options=Options(workers=1),
            is_enough=lambda: len(self._untested) >= most_calls,
        )
        require_no_interrupt()
        untested, self._untested = [*self._untested][:most_calls], {}
        varying = self.merged.process.varying
        for history in untested:
            assert history.before is not None, "the first search has made each `open`"
            op = history.expected.call.op
            try:
                history.call = self.merged.repeat(history.before.call, history.expected)
            except FrontendError:
                if op not in varying:
                    raise
            if op in varying:
                return op
        return None
