"""A model's budget as one number, whose bits `tree_kernels` counts down."""

from collections.abc import Iterator
from operator import not_

from malachi_model.checker.machine.searching.numbering import Numbering
from malachi_model.checker.machine.searching.traced_state import UnfollowedError
from malachi_model.checker.machine.settings.liveness import fair_actions
from malachi_model.checker.machine.steps.lists import spontaneous_of
from malachi_model.checker.machine.steps.moves import FAILED, Acting
from malachi_model.checker.machine.steps.variables import variables_of
from malachi_model.checker.search.compiled import tree_kernels as k
from malachi_model.checker.search.compiled.tree_tables import Trees
from malachi_model.checker.search.model import Goal, Model, Step
from malachi_model.reference.machine import actions

MOST_BITS = 62


class Budget:
    """Gives the loops the spontaneous steps with their prices, and the goals to use them up."""

    def __init__(self, model: Model, trees: Trees, numbering: Numbering) -> None:
        self._trees = trees
        self._bits: dict[str, range] = {}
        """The bits of each variable with a budget. The one above them is spare."""
        self.initial = used = 0
        for name, times in model.initial.items():
            if name not in {*variables_of(numbering.start), FAILED}:
                assert isinstance(times, int), "it is a budget"
                self._bits[name] = range(used, used + times.bit_length())
                self.initial += times << used
                used += times.bit_length() + 1
        self._free = {name: 1 << bit for bit, name in enumerate(fair_actions(model), used)}
        """The price of each action with the budget `any`, which is paid back at once."""
        if used + len(self._free) > MOST_BITS:
            raise UnfollowedError("the budget has too many entries")
        trees.fields[k.FREE] = sum(self._free.values())
        self.initial += trees.fields[k.FREE]
        self.goals = [goal for goal in model.goals if goal.reached is not_]
        choices: list[int] = []
        self.steps_of_choices: list[int] = []
        """For each choice, the index of its step in the model."""
        for index, step in enumerate(model.steps):
            if isinstance(step.rule, Acting) and (price := self.price_of(step)):
                if step.rule.action is actions.lose:
                    trees.fields[k.LOSS_PRICE] = price
                else:
                    for move in _moves_of(step.rule, numbering):
                        choices += move, price
                        self.steps_of_choices.append(index)
        trees.put(k.CHOICES, choices)
        trees.fields[k.CHOICE_COUNT] = len(choices) // 2
        trees.fields[k.GOAL_COUNT] = len(self.goals)
        trees.fields[k.GUARDS] = sum(1 << bits.stop for bits in self._bits.values())

    def price_of(self, step: Step) -> int:
        """Return the bit that a step takes from a budget; 0 if it is not spontaneous."""
        bits = self._bits.get(step.reads[-1])
        return 1 << bits.start if bits else self._free.get(step.rule_name, 0)

    def _mask_of(self, name: str) -> int:
        return (1 << self._bits[name].stop) - (1 << self._bits[name].start)

    def decode(self, budget: int) -> dict[str, int]:
        """Return what a number leaves of each budget."""
        return {name: (budget & self._mask_of(name)) >> at.start for name, at in self._bits.items()}

    def states_reaching(self, goal: Goal) -> int:
        """Return how many states have reached a goal."""
        return self._trees.words_at(k.GOALS, 2 * len(self.goals))[2 * self.goals.index(goal) + 1]

    def count_from(self, counts: list[int]) -> None:
        """Set how many states have reached each goal."""
        pairs = zip((self._mask_of(*goal.reads) for goal in self.goals), counts, strict=True)
        self._trees.put(k.GOALS, [word for pair in pairs for word in pair])


def _moves_of(rule: Acting, numbering: Numbering) -> Iterator[int]:
    who = numbering.frontends.index(rule.frontend) << k.WHO_SHIFT
    for arguments in sorted(spontaneous_of(rule.start)[rule.action], key=str):
        step = numbering.action_id(rule.action, arguments)
        if step is None:
            raise UnfollowedError(f"the arguments of {rule.action.__name__} are no values")
        yield who | step
