"""Lets a budget run on an adapter that lacks some calls, as an older release of Malachi does.

A caller can do without a call that only tells the frontend something, or that asks for work which
the frontend never has. For example, a frontend without `due_rolls` has no due roll. The strict
reader leaves out the kinds of read that a frontend lacks. The budget is undecided if it needs any
other call.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace

from malachi_model.checker.conform.frontend.playing.bench import OPTIONAL_READS
from malachi_model.checker.machine.settings.budgets import MachineSettings
from malachi_model.checker.machine.user_code.experiments import Experiment
from malachi_model.checker.machine.user_code.layers import Version
from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine.optional import audit, requests
from malachi_model.reference.machine.state import DisabledError, State
from malachi_model.spec.replies import Ok
from malachi_model.spec.vocabulary import RangeId

TELLING = (
    *("journal", "replay_journal", "drop_stale_active_segments"),
    *("seed_range_state", "seed_unrecovered_range", "forget_fence"),
)
REPLY_WITHOUT: Mapping[str, object] = {
    **dict.fromkeys(TELLING, Ok()),
    **dict.fromkeys(("take_journal", "due_rolls", "fences_to_send"), ()),
    "unrecovered": False,
    **dict.fromkeys(OPTIONAL_READS, audit.NO_SUCH_READ),
}
"""What a caller goes on with if it cannot make a call."""


def produce(state: State, key: bytes | None) -> None:
    """A client calls `produce/4`, since its frontend cannot plan a produce."""
    requests.Call(state, actions.new_batch(state, key))


def split(_state: State, _parent: RangeId) -> None:
    """Nobody splits a range, since its frontend cannot name the segment to seal."""
    raise DisabledError


INSTEAD = {
    "produce_plan": (
        Version(actions.produce, produce, takes_original=False),
        Version(requests.write, requests.write, takes_original=False),  # it bypasses nothing
    ),
    "active_roll": (Version(actions.split, split, takes_original=False),),
}
"""For a call, what the invariants at rest do in the place of the action that needs it."""


def invariants_lacking_calls(ops: Collection[str]) -> tuple[str, ...]:
    """Return those that cannot be judged. Our callers split only after `active_roll`."""
    return () if "active_roll" in ops else (invariants.split_succeeds.__name__,)


def fitted_to(ops: Collection[str], settings: MachineSettings) -> MachineSettings:
    """Return a budget whose invariants at rest need only the calls that an adapter has."""
    settings = replace(settings, unchecked=settings.unchecked + invariants_lacking_calls(ops))
    versions = [
        version
        for op, some in INSTEAD.items()
        if op not in ops and not settings.budget.get(some[0].action.__name__)
        for version in some
    ]
    if settings.experiment or not versions:
        return settings
    return replace(settings, experiment=Experiment(versions=versions))
