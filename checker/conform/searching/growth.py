"""Notices a frontend that has no end of states, so that its search ends.

Suppose that a frontend counts how often it has sent a fence. A timer may call `fences_to_send` any
number of times, and each call then leads to a state that the search has not seen.

The search keeps the first way to each state, so all states on such a way differ. If a way ends with
the same few calls over and over, more often than the budget explains, something grows.
"""

from collections.abc import Mapping, Sequence

from malachi_model.checker.conform.searching.process import Call
from malachi_model.checker.machine.settings.budgets import ANY
from malachi_model.checker.support.verdicts import Untested
from malachi_model.checker.support.wording import listed

GROWING = "growing state"
SPARE_ROUNDS = 6
"""How many more rounds than the largest number of a budget may each lead to a new state."""


def most_rounds(budget: Mapping[str, int]) -> int:
    """Return after how many equal rounds of calls a frontend counts as growing."""
    return SPARE_ROUNDS + max((times for times in budget.values() if times != ANY), default=0)


def repeated_round(last: Call, rounds: int) -> Sequence[Call]:
    """Return the calls that a way repeats so many times at its end; none if it does not."""
    history = last.history()
    for length in range(1, len(history) // rounds + 1):
        end = history[-length * rounds :]
        pairs = zip(end, end[length:], strict=False)
        if all((one.op, one.args) == (other.op, other.args) for one, other in pairs):
            return end[-length:]
    return ()


def item_of_growth(one_round: Sequence[Call], rounds: int, changed: Sequence[str]) -> Untested:
    """Return why a search has ended. `changed` has the snapshot's parts that a round changes."""
    what = f"its {listed(changed)}" if changed else "a part of its digest that no snapshot shows"
    calls = listed([*dict.fromkeys(call.op for call in one_round)])
    reason = f"{rounds} equal rounds of {calls} each changed {what}, which seems to have no bound"
    return Untested("the frontend's state", reason, kind=GROWING)
