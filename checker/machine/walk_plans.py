"""Draws the *plan* of a random walk: a few kinds of action, and its settings.

That is swarm testing, as in `search/swarm.py`. A plan is just a budget, so a failing walk is a run
of that budget, which the search can take up.
"""

from collections.abc import Sequence
from random import Random

from malachi_model.checker.machine.budgets import MOST_RECORDS
from malachi_model.checker.search.swarm import Kind, Setting, draw_kinds, draw_settings
from malachi_model.reference.machine.state import PAGE

Plan = dict[str, int]

WRITES = ("produce", "write")
KINDS = (
    *(Kind(name, weight=2) for name in ("roll", "close", "refresh", "consume", "audit", "restart")),
    *map(Kind, ("fail_over", "seal_orphans", "lose", "lose_command", "delay_command", "miss")),
    Kind("reshape", weight=3),
    Kind("split_vnode", weight=0.5),
    Kind("stop"),
    Kind("pause", needs=("resume",)),
    Kind("notice", needs=("pause",)),
    Kind("heal", needs=("stop", "close")),
    Kind("move", needs=("close",)),
    Kind("expire", needs=("close",)),
    Kind("drop", needs=("close",)),
    Kind("commit", needs=("refresh",)),
    Kind("bind", weight=0.5),
    Kind("look_up", needs=("commit",), weight=0.5),
    Kind("fail_fence", needs=("roll",), weight=0.5),
    Kind("tick", needs=("roll", "wait"), weight=0.5),
)
"""`wipe` and `resend` are missing: they reach stated limits of every protocol."""
CALM = {*("roll", "close", "refresh", "consume", "audit", "restart", "seal_orphans", "reshape")}
CALM |= {"move", "commit", "bind", "look_up", "fail_fence", "tick"}
CALM_SETTINGS = {
    "documented": {"frontends": 1},
    "today": {"frontends": 1, "primaries": 1, "start": 0},
}
"""With these kinds and settings, and only `write`, the other two protocols meet no known bug."""
MOST_CALM_MOVES = 2
"""With a third move, the known bug `late-removal` can delete two copies of three."""
SETTINGS = (
    Setting("frontends", 2, (1, 3), 0.4),
    Setting("replicas", 3, (5,), 0.2),
    Setting("segment_records", 0, (1, 2), 0.3),
    Setting("wait", 0, (1,), 0.3),
    Setting("batch", 1, (2, 3), 0.4),
    Setting("page", PAGE, (1, 2), 0.5),
    Setting("start", 0, (1, 9), 0.2),
    Setting("keys", 1, (2, 3, 5), 0.6),
    Setting("primaries", 1, (2, 3), 0.6),
    Setting("anywhere", 0, (1,), 0.5),
)
FEWEST_KINDS, MOST_KINDS = 2, 6
MOST_WRITES, MOST_TIMES = 4, 4
"""How often a plan may have each way of writing, and each other kind."""


def draw_below(dice: Random, count: int) -> int:
    """Draw a number by `random()`, which alone is the same in every version of Python."""
    return int(dice.random() * count)


def draw_plan(dice: Random, sizes: Plan, own: Sequence[str], protocol: str) -> Plan:
    """Draw a budget with its settings. It has these `sizes`, and a user's `own` actions."""
    pinned = CALM_SETTINGS.get(protocol, {})
    kinds = [kind for kind in KINDS if kind.name in CALM or not pinned]
    drawn = draw_kinds(dice, kinds, FEWEST_KINDS + draw_below(dice, MOST_KINDS - FEWEST_KINDS + 1))
    settings = draw_settings(dice, SETTINGS, drawn) | sizes | pinned
    writes = ("write",) if pinned else (WRITES[:1], WRITES[1:], WRITES)[draw_below(dice, 3)]
    plan = dict.fromkeys(writes, MOST_WRITES // 2 if "batch" in sizes else MOST_WRITES)
    plan |= {it: 1 + draw_below(dice, MOST_TIMES) for it in (*drawn, *own) if it not in settings}
    if pinned and "move" in plan:
        plan["move"] = min(plan["move"], MOST_CALM_MOVES)
    return plan | {it.name: settings[it.name] for it in SETTINGS if settings[it.name] != it.plain}


def sizes_near(number: int, turn: int) -> Plan:
    """Return sizes of a batch and a page around a number, or a first offset just below it."""
    offsets: list[Plan] = [{"start": number - 1}, {"start": number - 2}]
    records = [
        {"batch": number + 1, "page": number + 1},
        {"batch": number + 1, "page": number},
        {"batch": number, "page": number - 1},
        {"batch": number + 1},
    ]
    choices = [*records, offsets[0], *records[:2]] if number < MOST_RECORDS else offsets
    return choices[turn % len(choices)]
