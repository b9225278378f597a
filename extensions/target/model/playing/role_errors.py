"""Blames the role, and not the checker, for a step function that raises or returns nonsense.

Users edit the roles, and a mistake there often fails much later, inside the checker. For example, a
store that sends None as a message fails only when that message is delivered. To check every result
would slow all runs down. So a run that has raised an error is played a second time with checked
roles, which finds the first wrong result.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import fields
from inspect import unwrap
from typing import Any

from malachi_model.checker.search.contract import model_error_from
from malachi_model.checker.support.checkouts import path_in_model
from malachi_model.checker.support.errors import FailedRun, ModelError, RuleError
from malachi_model.checker.support.wording import cut_middle
from malachi_model.extensions.target.model.playing.player import Player, ViolationError
from malachi_model.extensions.target.model.playing.wording import action_text, step_text
from malachi_model.extensions.target.model.simulator.nodes import Event, Node, Roles
from malachi_model.extensions.target.model.simulator.transport import Network
from malachi_model.reference.target.messages import Message, Send, Sends

StepFunction = Callable[[Any, Any], tuple[Any, Sends]]
LONGEST_VALUE = 160
"""How much of a wrong value an error quotes."""


@contextmanager
def playing(player: Player, who: str) -> Iterator[None]:
    """Let a block play until the first violation. Any error becomes a ModelError with the run.

    `who` names the run, as in `the random run of seed 3`.
    """
    try:
        yield
    except ViolationError:
        return
    except KeyboardInterrupt, MemoryError:
        raise
    except BaseException as error:
        steps = [step_text(each) for each in player.played]
        current = player.current
        # If a role has raised, its action is not among the played ones. If an invariant has, it is.
        if current is not None and (not player.played or player.played[-1].action is not current):
            steps.append(action_text(current))
        made: ModelError = model_error_from(who, error)
        # A wrong result fails only where it is used, which may be many steps later. An endless
        # loop, which is no Exception, is not run again.
        if isinstance(error, Exception) and (found := _first_wrong_result(player)) is not None:
            step_number, made = found
            steps = steps[:step_number]
        made.run = FailedRun(who, tuple(steps))
        raise made from error


def _first_wrong_result(player: Player) -> tuple[int, RuleError] | None:
    """Play a run again, and find the first step in which a role returns a malformed result.

    Return the number of that step, counted from 1, and the error that describes the result.
    """
    network = Network(player.network.layout, checked(player.network.roles))
    actions = [each.action for each in player.played]
    if player.current is not None:
        actions.append(player.current)
    with suppress(Exception):  # The original error may come again, and the caller reports that one.
        for number, action in enumerate(actions, 1):
            try:
                network.do(action)
            except RuleError as error:
                return number, error
    return None


def checked(roles: Roles) -> Roles:
    """Return slower roles, which raise RuleError for a result that has the wrong type."""
    # The network checks every result of a client anyway.
    names = [role.name for role in fields(Roles) if role.name != "client"]
    steps = {name: _checked(name, getattr(roles, name)) for name in names}
    return Roles(**steps, client=roles.client)


def _checked(role: str, step: StepFunction) -> StepFunction:
    """Wrap the step function of a role, so that a malformed result raises RuleError at once."""

    def checked_step(node: Node, event: Event) -> tuple[Any, Sends]:
        result = step(node, event)
        flaw = _flaw_in(result, node)
        if flaw is not None:
            cause = type(getattr(event, "message", event)).__name__
            # Point to the step function's source, by a path within the project if it lies there.
            path = line = None
            if (code := getattr(unwrap(step), "__code__", None)) is not None:
                path = path_in_model(code.co_filename) or code.co_filename
                line = code.co_firstlineno
            raise RuleError(f"on {cause}, the {role} {flaw}", path, line)
        return result

    return checked_step


def _flaw_in(result: object, node: Node) -> str | None:
    """Say what is wrong with the result of a node's step, or return None."""
    match result:
        case (state, tuple() | list() as sends) if type(state) is type(node):
            for each in sends:
                is_pair = isinstance(each, tuple) and len(each) == len(Send._fields)
                to, message = each if is_pair else (None, None)
                if not (isinstance(to, str) and isinstance(message, Message)):
                    return f"sends {_quoted(each)}: send a Send of an address and a message"
            return None
        case _:
            wanted = f"a {type(node).__name__} and a tuple of messages"
            return f"returns {_quoted(result)}: return {wanted}"


def _quoted(value: object) -> str:
    return cut_middle(repr(value), LONGEST_VALUE)
