"""Checks a user's liveness in a phase without faults: invariants at rest, and deadlines."""

from collections.abc import Callable

from malachi_model.checker.model.common.own_file import TIMED
from malachi_model.checker.support.wording import counted
from malachi_model.checker.versions.evidence import note
from malachi_model.extensions.target.model.invariants.harms import Harm
from malachi_model.extensions.target.model.invariants.invariant_checker import OWN, violations_of
from malachi_model.extensions.target.model.invariants.own import Rest
from malachi_model.extensions.target.model.invariants.truth import Violation, request_name
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.simulator.actions import Ask, Drop, Elapse, Fault, Fire
from malachi_model.reference.target.messages import Response
from malachi_model.reference.target.values import Address, RequestId


def check_at_rest(player: Player, quiet_rounds: int) -> None:
    """Check the invariants at rest, unless a message is in flight or the last rounds had a fault.

    After a fault or a loss, a correct design may need some ticks to catch up.
    """
    network = player.network
    if not OWN.added["rest"] or network.in_flight:
        return
    for played in reversed(player.played):
        if isinstance(played.action, Fault | Drop):
            return
        quiet_rounds -= isinstance(played.action, Elapse)
        if quiet_rounds == 0:
            break
    rest = Rest({name: node for name, node in network.nodes.items() if name not in network.stopped})
    if violations := list(violations_of(OWN.added["rest"], player.truth, rest)):
        player.fail(*violations)


def ticks_taken(player: Player, request: RequestId, frontend: Address) -> int:
    """Return how often a frontend has ticked from a request until its reply, or until now."""
    ticks = 0
    for played in reversed(player.played):
        action = played.action
        if isinstance(action, Ask) and action.request == request:
            break
        if any(isinstance(sent, Response) and sent.request == request for _, sent in played.sent):
            ticks = 0
        ticks += isinstance(action, Fire) and action.node == frontend
    return ticks


def enforce_deadlines(
    player: Player, request: RequestId, frontend: Address, wait: Callable[[], None]
) -> None:
    """Wait for a reply until the user's earliest deadline, if any. `wait` plays one round."""
    calls = player.truth.calls
    deadlines = OWN.deadlines(player.truth, calls[request].operation)
    for name, allowed in sorted(deadlines.items(), key=lambda deadline: deadline[1]):
        note(f"{name} {TIMED}")
        for _ in range(allowed - ticks_taken(player, request, frontend)):
            if calls[request].result is not None:
                break
            wait()
        if calls[request].result is None or ticks_taken(player, request, frontend) > allowed:
            said = f"{request_name(request)} gets no reply within {counted(allowed, 'tick')}"
            player.fail(Violation(name, Harm(said, request)))
