"""Judges each step of a role by the clause for its event.

Many guards prevent harm only after three or four further rare events, which few random runs have
in a row. The step that lacks such a guard is much easier to reach than the harm. So these
invariants show that the roles follow `spec/target.md`, and those of safety and service show that
following it is enough.

They read the state of a node, so they cannot judge a role in another process.
"""

from collections.abc import Callable, Mapping

from malachi_model.checker.model.network.actions import Restart, Stop
from malachi_model.checker.model.network.coordinator_steps import COORDINATOR_INVARIANTS
from malachi_model.checker.model.network.frontend_steps import FRONTEND_INVARIANTS
from malachi_model.checker.model.network.nodes import Node, crashed
from malachi_model.checker.model.network.steps import Step, StepInvariants, expect
from malachi_model.checker.model.network.store_steps import STORE_INVARIANTS
from malachi_model.checker.model.network.transport import Played
from malachi_model.checker.model.network.truth import Breach
from malachi_model.checker.model.network.vnode_steps import VNODE_INVARIANTS
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.events import Start
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.vnode import Vnode

DURABLE: Mapping[type, tuple[str, ...]] = {
    Store: ("disk", "copies"),
    Vnode: ("name", "ring", "disks", "entries", "handovers"),
    Frontend: ("taken",),
    Coordinator: (),
}
"""The fields that the chapter calls durable. The network goes by what a role itself declares."""


def a_crash_keeps_what_is_durable(node: Node) -> str | None:
    """[TGT-14, TGT-33, TGT-35] A crash leaves each field that the chapter calls durable."""
    left = crashed(node)
    for name in DURABLE[type(node)]:
        if getattr(left, name) != getattr(node, name):
            return f"loses its `{name}` in a crash"
    return None


def only_a_store_acts_at_its_start(step: Step[Node, Start]) -> str | None:
    """[TGT-2] Any other node has nothing to recover."""
    return expect(step)


CRASHES = (Stop, Restart)
QUIET_START: StepInvariants = {Start: (only_a_store_acts_at_its_start,)}
BY_ROLE: Mapping[type, StepInvariants] = {
    Store: STORE_INVARIANTS,
    Vnode: {**VNODE_INVARIANTS, **QUIET_START},
    Frontend: {**FRONTEND_INVARIANTS, **QUIET_START},
    Coordinator: {**COORDINATOR_INVARIANTS, **QUIET_START},
}
STEP_INVARIANTS: tuple[Callable[..., str | None], ...] = (
    a_crash_keeps_what_is_durable,
    *dict.fromkeys(it for role in BY_ROLE.values() for some in role.values() for it in some),
)


def breach_in(played: Played) -> Breach | None:
    """Return the first invariant that a node's step or crash breaks, if any."""
    step = played.step
    if played.message is None and isinstance(played.action, CRASHES):
        assert played.before is not None
        if (harm := a_crash_keeps_what_is_durable(played.before)) is not None:
            return Breach(a_crash_keeps_what_is_durable.__name__, f"{played.node} {harm}")
    if step is None:
        return None
    cause = type(step.event if played.message is None else played.message)
    for invariant in BY_ROLE[type(step.before)].get(cause, ()):
        if (harm := invariant(step)) is not None:
            return Breach(invariant.__name__, f"at {cause.__name__}, {played.node} {harm}")
    return None
