"""Splits the budgets of an adapter into *shares*, which worker processes can search side by side.

A share's searches have one cache of calls, and one audit at their end. The shares are the same for
any number of workers, and so are the results.
"""

import mmap
import os
import signal
from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import accumulate
from typing import NamedTuple

from malachi_model.checker.conform.searching.process import Call
from malachi_model.checker.json_codecs.terms import Term, to_json_bytes
from malachi_model.checker.support.verdicts import Failed, Untested

MOST_SHARES = 4
"""Those of the declared fixes come on top. A further share repeats the calls that others make."""
SETUP_STATES = 2_000
"""What any budget costs besides its states, in as many states."""


def shares_of(budgets: Sequence[tuple[str, int]]) -> list[int]:
    """Return the share of each budget, given the bug whose fix it tries and its recorded states."""
    costs = [0 if bug else SETUP_STATES + states for bug, states in budgets]
    keys = [
        bug or MOST_SHARES * (spent - cost) // sum(costs)
        for (bug, _), cost, spent in zip(budgets, costs, accumulate(costs), strict=True)
    ]
    return [[*dict.fromkeys(keys)].index(key) for key in keys]


class Audit(NamedTuple):
    """What the end of one share, or of all, has shown about the frontend itself."""

    doubts: tuple[Untested | Failed, ...]
    calls: frozenset[int]
    """A hash of each different call."""
    never_ran: frozenset[str]
    has_digest: bool

    @staticmethod
    def of_all(audits: Sequence[Audit]) -> Audit:
        """Return the sum of some audits."""
        return Audit(
            tuple(dict.fromkeys(doubt for it in audits for doubt in it.doubts)),
            frozenset[int]().union(*(it.calls for it in audits)),
            frozenset.intersection(*(it.never_ran for it in audits)) if audits else frozenset(),
            all(it.has_digest for it in audits),
        )


def hashes_of(calls: Iterable[Call]) -> frozenset[int]:
    """Return a hash for each call, which is the same if another share makes it after the same."""
    # A digest means something only within one process, so the way to a state stands in for it.
    hashes: dict[Call | None, int] = {}
    for call in calls:
        said: list[Term] = [call.args, *(answer for _, answer in call.exchanges)]
        hashes[call] = hash((hashes.get(call.before), call.op, to_json_bytes(said)))
    return frozenset(hashes.values())


class WorkersAdapters:
    """The adapters of the workers. A worker is killed, and a hung adapter would outlive it."""

    def __init__(self, shares: int) -> None:
        self._pids = memoryview(mmap.mmap(-1, 16 * shares)).cast("q")
        """Two for each share, in memory that forks have in common: the searches' and a replay's."""

    def note(self, share: int, pid: int, *, is_replay: bool) -> None:
        """Remember an adapter, which leads its own process group."""
        self._pids[2 * share + is_replay] = pid

    def forget(self, share: int) -> None:
        """Note that a worker has ended the adapters of a share itself."""
        self._pids[2 * share] = self._pids[2 * share + 1] = 0

    def kill(self) -> None:
        """End those that are left."""
        for pid in filter(None, self._pids):
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(pid, signal.SIGKILL)
