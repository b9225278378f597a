"""Random walks of the machine, with the steps that the real servers can take too."""

from collections import Counter
from collections.abc import Iterator
from functools import cache
from random import Random

from malachi_model.checker.conform.servers.steering import Stride, obstacles, stride_of
from malachi_model.checker.machine.scopes.machine_scopes import parse_machine, start_of
from malachi_model.checker.machine.settings.connections import InOrder, delay_of
from malachi_model.checker.machine.steps.lists import spontaneous_of
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import Step
from malachi_model.reference.releases import Release

CLUSTER = "frontends=4,primaries=3,wait=1,anywhere=1,in_order=1"
IN_EACH_WALK = {"produce": 6, "consume": 3, "refresh": 3, "roll": 3}
IN_SOME_WALKS = (
    {"expire": 1},
    {"restart": 1},
    {"connect": 1},
    {"split": 1},
    {"lose": 2},
    {"fail_over": 1},
    {"seal_orphans": 2},
    {"stop": 1, "notice": 3, "fail_over": 2, "heal": 2},
)
"""A walk has each of these budgets or lacks it, because many faults at once leave few writes."""
BUDGETED = tuple(dict.fromkeys(it for budget in (IN_EACH_WALK, *IN_SOME_WALKS) for it in budget))
MOST_STEPS = 60


@cache
def start_of_walks(release: Release) -> InOrder:
    """Return the first state of each walk."""
    budget = ",".join(f"{action}=1" for action in BUDGETED)
    settings = parse_machine(f"machine:{budget},{CLUSTER},callers={release.version}")
    assert not isinstance(settings, str), settings
    start = start_of(settings)
    assert isinstance(start, InOrder), "the budget says so"
    return start


def walk(start: InOrder, seed: str) -> Iterator[Stride]:
    """Yield the steps of one walk."""
    random = Random(seed)  # noqa: S311 - no secret
    left = Counter(IN_EACH_WALK)
    for budget in IN_SOME_WALKS:
        left.update(budget if random.getrandbits(1) else ())
    state = start
    for _ in range(MOST_STEPS):
        strides = (stride_of(state, step) for step in _shuffled_steps(state, left, random))
        stride = next((it for it in strides if it and not any(obstacles(it))), None)
        if stride is None:
            return
        left[stride.step.action.__name__] -= 1
        state = stride.after
        yield stride


def _shuffled_steps(state: InOrder, left: Counter[str], random: Random) -> Iterator[Step]:
    """An action is as likely as what is left of its budget, and a message like a budget of 2."""
    choices = dict(spontaneous_of(state))
    choices[actions.lose] = [(it,) for it in state.sent]
    groups = [[message] for message in state.sent * 2]
    for action, arguments in choices.items():
        steps = [
            Step(action, it, frontend, restarts)
            for frontend, restarts in sorted(state.restarts.items())
            for it in arguments
        ]
        groups += [random.sample(steps, len(steps))] * left[action.__name__]
    random.shuffle(groups)
    return (step for group in groups for step in group if delay_of(state, step) is None)
