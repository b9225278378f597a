"""A role together with its storage. Both a real node and `conform serve --role` run one."""

import sqlite3
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from malachi_model.checker.support.exits import CommandError
from malachi_model.extensions.target.model.simulator.nodes import Event, Node
from malachi_model.extensions.target.runtime.database import DamageError, recognising_damage
from malachi_model.extensions.target.runtime.storage import DamagedCopyError, Storage
from malachi_model.reference.target import store, vnode
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.events import Damage, Tick
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.messages import Sends
from malachi_model.reference.target.values import Address, Settings
from malachi_model.spec.vocabulary import Broker, VnodeId

Step = Callable[[Node, Event], tuple[Node, Sends]]


class NewDiskError(CommandError):
    """A running store has set its damaged files aside, and has to start again as a new disk."""


def first_state(role: str, name: Address, settings: Settings) -> Node:
    """Return the state of a node whose folder is empty."""
    match role:
        case "store":
            return store.blank(settings, Broker(name))
        case "vnode":
            return vnode.first_state(settings, VnodeId(name))
        case "coordinator":
            return Coordinator(settings)
        case _:
            return Frontend(settings)


class Machine:
    """Lets a role take steps, and holds their messages back until the new state is durable."""

    def __init__(self, step: Step, first: Node, storage: Storage | None) -> None:
        self._step, self._storage = step, storage
        try:
            with _stop_at_disk_errors():
                self.state = first if storage is None else storage.load(first)
        except CommandError:
            self.close()
            raise

    def run(self, events: Sequence[Event]) -> Sends:
        """Take a step for each event, sync once, and return the messages. Raises CommandError."""
        with _stop_at_disk_errors():
            before = self.state
            sends = tuple(send for event in events for send in self._take(event))
            if self._storage is not None:
                self._save(self._storage, before, events)
        return sends

    def close(self) -> None:
        """Release the node's folder."""
        if self._storage is not None:
            self._storage.close()

    def _take(self, event: Event) -> Sends:
        try:
            self.state, sends = self._step(self.state, event)
        except DamagedCopyError as error:
            # A step is a pure function, so the failed one has changed nothing.
            return self._take(Damage(error.segment_id)) + self._take(event)
        return sends

    def _save(self, storage: Storage, before: Node, events: Sequence[Event]) -> None:
        try:
            with recognising_damage():
                self.state = storage.save(before, self.state)
                # This waits for a tick, because a copy is often read right after its fence.
                if any(isinstance(event, Tick) for event in events):
                    self.state = storage.free_space(self.state)
        except DamageError:
            storage.give_up(self.state)
            raise NewDiskError("the store has set its damaged files aside: restart it") from None


@contextmanager
def _stop_at_disk_errors() -> Iterator[None]:
    """After a failed write or sync, nobody knows what is on the disk. The node must not go on."""
    try:
        yield
    except (sqlite3.Error, OSError) as error:
        raise CommandError(f"the node cannot use its folder ({error}): check the disk") from None
