"""Words a step of the machine as the call that it is, such as `f1: seal(t/r0/s0, end=1)`.

A *label* begins with the frontend whose request has led to the step. Saved cases, links and JSON
hold labels, so those must not change. Text for people begins with who acts instead:

    the label               f2: fence(t/r0/s0)
    the text for people     b1: fence(t/r0/s0) for f2
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from enum import Enum
from functools import lru_cache
from typing import Any

from malachi_model.checker.machine.steps.lists import code_of, is_to_broker, messages_of
from malachi_model.checker.machine.steps.variables import (
    inboxes_in,
    state_of,
    values_of,
)
from malachi_model.checker.search.model import Parts
from malachi_model.checker.support.differences import shown
from malachi_model.checker.support.signatures import signature
from malachi_model.checker.support.wording import id_text
from malachi_model.reference.calling import Healing
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import State, Step
from malachi_model.spec.commands import Command
from malachi_model.spec.vocabulary import Dispatch, RangeId, Record, Roll, SegmentId

PAYLOADS = {
    "replicate": ("before",),
    "seal": ("size",),
    "fence_next": ("trusted", "unfenced", "heard"),
    "seal_highest": ("trusted", "heard"),
    "relist": ("seen",),
    "install": ("view", "journaled"),
    "copy_tail": ("log",),
    "name_copy": ("seen",),
    "land": ("version",),
    "retry": ("others",),
}
"""What the built-in messages only carry along. Saved cases know their steps without these."""
MOST_RECORDS_SHOWN = 9
BETWEEN_BROKERS = "copy_tail"
"""The message that no frontend takes part in."""
PLANE = "control plane"


def call_text(step: Step, state: State | None = None) -> str:
    """Return a step's action with its arguments. In a `state`, a replacement may name those."""
    name = step.action.__name__
    arguments = [
        _argument_text(parameter, value)
        for parameter, value in _named_arguments(step, state)
        if parameter not in PAYLOADS.get(name, ())
    ]
    return f"{name}({', '.join(arguments)})"


def label_of(before: State, step: Step) -> str:
    """Return the label of a step that is taken in a state."""
    frontend = f"{step.frontend}: " if concerns_a_frontend(before, step) else ""
    return f"{frontend}{call_text(step, before)}{_lateness(before, step)}"


def step_text(before: State, step: Step) -> str:
    """Return a step for people: who acts, and what it does."""
    actor = actor_of(before, step)
    if actor == step.frontend:
        return label_of(before, step)
    # A batch already tells whose request it is.
    has_batch = any(isinstance(it, Dispatch) for it in step.arguments)
    whose = "" if has_batch or not concerns_a_frontend(before, step) else f" for {step.frontend}"
    return f"{actor}: {call_text(step, before)}{whose}{_lateness(before, step)}"


def actor_of(state: State, step: Step) -> str:
    """Return who takes a step.

    A message to a broker arrives at the broker among its arguments, or else at their primary. If
    the arguments do not tell, the step is left with its frontend.
    """
    if not is_to_broker(state, step.action):
        return step.frontend
    if any(isinstance(it, Command) for it in step.arguments):
        return PLANE
    named = [it for it in step.arguments if isinstance(it, str) and it in state.constants.brokers]
    if named:
        return step.frontend if named[1:] else named[0]
    return primary_in(step) or step.frontend


def primary_in(step: Step) -> str | None:
    """Return the primary of the batch or the roll that a step has as an argument."""
    return next((it.primary for it in step.arguments if isinstance(it, Dispatch | Roll)), None)


def _lateness(before: State, step: Step) -> str:
    return ", from before a restart" if step.restarts < before.restarts[step.frontend] else ""


def format_state(state: Mapping[str, Any]) -> Parts:
    """Return a state of the search with its messages in words."""
    texts = {
        name: "; ".join(sorted(map(call_text, state[name]))) or "none" for name in inboxes_in(state)
    }
    with suppress(Exception):  # an edit may have renamed it, or given it another type
        holders = (f"{_argument_text('', batch)}: {it}" for batch, it in state["holders"].items())
        texts["holders"] = "; ".join(sorted(holders)) or "none"
    return {**state, **texts}


def concerns_a_frontend(before: State, step: Step) -> bool:
    """Whether a step belongs to its frontend. `stop` does not: it works without `state.step`."""
    if step.action in messages_of(before) or step.action is actions.lose:
        return step.action.__name__ != BETWEEN_BROKERS
    with suppress(Exception):
        state_of(before, values_of(before)).do(step.action, *step.arguments)
        return False
    return True


@lru_cache
def _binder_of(function: Callable[..., object]) -> Callable[..., Any]:
    return signature(function).bind


def _named_arguments(step: Step, state: State | None) -> Iterator[tuple[str, object]]:
    function = step.action if state is None else code_of(state, step.action)
    try:
        bound = _binder_of(function)(None, *step.arguments)
    except TypeError:  # the message will fail when it arrives, with a better error
        yield from (("argument", value) for value in step.arguments)
    else:
        # A replacement that takes `*arguments` passes them on, and the original has their names.
        is_unnamed = function is not step.action and len(bound.arguments) <= len(step.arguments)
        yield from _named_arguments(step, None) if is_unnamed else [*bound.arguments.items()][1:]


def _argument_text(name: str, value: object) -> str:  # noqa: PLR0911 - a case for each kind
    match value:
        case Step():
            return call_text(value)
        case Dispatch():
            records = " ".join(shortened([record.value.decode() for record in value.records]))
            return f"{records} for {id_text(value.segment_id)}"
        case (bytes() as text) | Record(value=text):
            return f"{name}={text.decode(errors='backslashreplace')}"
        case _ if isinstance(value, Command):
            return type(value).__name__
        case Enum():
            return f"{name}={shown(value)}"
        case str() | int():
            return f"{name}={value}"
        case (
            (SegmentId() | RangeId() as place) | Roll(segment_id=place) | Healing(segment_id=place)
        ):
            return id_text(place)
        case _:
            return f"{name}={shown(value)}"


def shortened(words: Sequence[str]) -> list[str]:
    """Return the words for some records. Of a large batch, only those at its ends are kept."""
    if len(words) <= MOST_RECORDS_SHOWN:
        return [*words]
    return [words[0], f"({len(words) - 2:,} more)", words[-1]]
