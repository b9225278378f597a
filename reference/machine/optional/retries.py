"""A producer that gets no answer, and sends its batch again. Malachi may then store it twice."""

from collections.abc import Callable
from dataclasses import dataclass

from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import State, require
from malachi_model.spec.additions import Usage
from malachi_model.spec.vocabulary import Record


@dataclass
class WithRetries(State):
    """A state in which a producer remembers what it has sent."""

    last_batch: tuple[Record, ...] = ()


def produce(original: Callable[..., None], state: WithRetries, key: bytes | None) -> None:
    """The producer keeps its batch."""
    produced = state.produced
    state.last_batch = actions.new_batch(state, key)
    state.produced = produced  # so that the produce makes the same records
    original(state, key)


def resend(state: WithRetries) -> None:
    """The producer sends its last batch again, unless all of it is acknowledged."""
    require({record.value for record in state.last_batch} - {it.value for it in state.acknowledged})
    actions.dispatch(state, state.last_batch)


SPONTANEOUS = {resend: [()]}
USAGE = {resend: Usage(needs=("produce",), is_beyond_limits=True)}
