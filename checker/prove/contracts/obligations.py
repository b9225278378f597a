"""Lists the obligations of a protocol, with the bounds of each."""

from functools import partial
from typing import get_args

from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.prove.contracts import calls, services
from malachi_model.checker.prove.contracts.arbitrary import Bounds
from malachi_model.checker.prove.contracts.judging import Obligation
from malachi_model.checker.prove.contracts.pages import any_read
from malachi_model.checker.prove.contracts.streams import OWN, Shape
from malachi_model.spec import commands

NOT_ALONE = ("open", "put_cache", "take_journal", "replay_journal", "drop_stale_active_segments")
"""`open` makes a new frontend, and the others are proved together, as a refresh."""
STREAMS = {
    "a turn of read_consume in the range": ("turn", Shape({OWN: 2})),
    "a turn of read_consume in an ancestor": ("turn", Shape({0: 2})),
    "a turn of read_consume in the range, with faults": ("turn", Shape({OWN: 1}, is_faulty=True)),
    "a turn of read_consume in an ancestor, with faults": ("turn", Shape({1: 1}, is_faulty=True)),
    "read_consume in the range": ("read_consume", Shape({OWN: 1}, reads=2)),
    "read_consume from an ancestor": ("read_consume", Shape({0: 1})),
    "stream_history in the range": ("stream_history", Shape({OWN: 2})),
    "stream_history in an ancestor": ("stream_history", Shape({0: 2})),
    "stream_history in the range, with faults": ("stream_history", Shape({OWN: 1}, is_faulty=True)),
    "stream_history in an ancestor, with faults": ("stream_history", Shape({1: 1}, is_faulty=True)),
    "stream_history into the range": ("stream_history", Shape({1: 1, OWN: 1})),
}
BEYOND_THE_THEOREM = {
    "read_history": ("read_history", Shape({1: 1}, reads=2)),
    "read": ("read", Shape({OWN: 2})),
}
"""These two are proved only for the documented rules, under their premises."""


def obligations(premises: frozenset[str] | None) -> dict[str, Obligation]:
    """Return the obligations by name. Those of reading get `premises`, or are left out for None."""
    found = _of_calls()
    for kind in get_args(commands.Command):
        if kind is not commands.InsertTopic:
            found[f"the control plane gets {kind.tag}"] = partial(services.control_plane, kind)
    found |= {"a store": partial(services.store, Bounds()), "a failover": services.failover}
    if premises is not None:
        streams = STREAMS | BEYOND_THE_THEOREM if premises else STREAMS
        found |= {name: partial(any_read, *given, premises) for name, given in streams.items()}
    return found


def _of_calls() -> dict[str, Obligation]:
    one = Bounds(segments=1)
    bounds = {
        name: one if "command" in call.effects else Bounds()
        for name, call in CALLS.items()
        if "read" not in call.effects and name not in NOT_ALONE
    }
    bounds |= {"refresh": Bounds(), "give_up": Bounds()}
    # All combinations of a frontend's fields would give the repaired `produce` 60,000 paths.
    bounds |= dict.fromkeys(calls.PRODUCING, Bounds(1, unset=("closed", "durable")))
    marked = Bounds(1, unset=("journal", "rolling", "sequences"))
    found: dict[str, Obligation] = {it: partial(calls.any_call, it, bounds[it]) for it in bounds}
    for name in calls.PRODUCING:
        found[f"{name} with a mark or a closed segment"] = partial(calls.any_call, name, marked)
        found[f"{name} to two ranges"] = partial(calls.produce_to_two_ranges, name)
    deletions = Bounds(1, lengths=(2,), command=commands.DeleteSegment)
    replay = Bounds(1, journaled=commands.SealSegment | commands.RegisterSegment)
    return found | {
        "apply_heal_reply of two commands": partial(calls.any_call, "apply_heal_reply", deletions),
        "refresh with a replay": partial(calls.any_call, "refresh", replay),
        "record_fence with a control plane": partial(
            calls.fence_with_control_plane, Bounds(1, unset=("journal",))
        ),
    }
