"""The decorators that declare acts and messages, and the tables that they fill."""

import re
from collections.abc import Callable, Iterable
from typing import NamedTuple, TypeVar

from malachi_model.checker.model.malachi.cluster.situation import Lines, Situation

Function = TypeVar("Function", bound=Callable[..., None])

TASKS: dict[str, Callable[..., None]] = {}
"""The function of every act (such as a produce) and of each of its later steps, by name."""
ARRIVING: set[str] = set()
"""The messages to a store or the control plane, which arrive even if their sender restarts."""


class Act(NamedTuple):
    """Something that a client, an operator or a timer starts. Its steps are in `TASKS`."""

    phrase: str
    """The regular expression of the script lines that name it."""
    kind: str
    """Its group, such as `roll`. Open searches and random runs choose their acts by kind."""
    offers: Callable[[Situation], Iterable[str]]
    """Yields the lines with which it can begin in a state. `F` stands for each frontend."""
    is_searched: bool
    """Whether the open search tries it too, and not only the random runs."""

    def lines(self, now: Situation) -> Lines:
        """Return the lines that can begin the act now; none in a search unless `is_searched`."""
        return now.by_each_frontend(
            self.offers(now) if now.is_random_run or self.is_searched else ()
        )


ACTS: dict[str, Act] = {}
"""Every act, by the name of its function."""


def act(
    phrase: str,
    kind: str,
    offers: Callable[[Situation], Iterable[str]] | None = None,
    *,
    is_searched: bool = False,
) -> Callable[[Function], Function]:
    """Return a decorator that declares a function as the first step of an `Act`.

    The function receives the groups of the regular expression `phrase`, in which `F` matches a
    frontend. Without `offers`, the phrase itself is the act's line, and can always begin.
    """

    def register(function: Function) -> Function:
        pattern = re.sub(r"\bF\b", r"(?P<front>f\\d+)", phrase)
        ACTS[function.__name__] = Act(pattern, kind, offers or (lambda _: [phrase]), is_searched)
        return message(function)

    return register


def message[Function: Callable[..., None]](function: Function) -> Function:
    """Register a function as a later step of an act, which is dropped if its frontend restarts."""
    assert function.__name__ not in TASKS, "each task has a name of its own"
    TASKS[function.__name__] = function
    return function


def arrival[Function: Callable[..., None]](function: Function) -> Function:
    """Register a function as a message that arrives even if its sender has restarted."""
    ARRIVING.add(function.__name__)
    return message(function)
