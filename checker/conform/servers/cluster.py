"""The nodes of one run, the links between them, and their faults.

Raft is a stand-in on a node of its own, `cp`. So this module decides who could reach a Raft
majority. A node that could not is cut off from `cp`, and one that could only through stalled links
or frozen nodes has its commands held back.
"""

from collections.abc import Callable

from malachi_model.checker.conform.servers.schedules import CONTROL_PLANE, Setup
from malachi_model.checker.conform.servers.vm import Fields, Term, Vm


class Cluster:
    """A fresh cluster in a VM. It passes each event to `observe`."""

    def __init__(
        self, vm: Vm, setup: Setup, observe: Callable[[Fields], None], *, is_traced: bool
    ) -> None:
        self._vm, self._observe = vm, observe
        self.nodes = setup.names
        self.up: set[str] = set()
        self.time = self.steps = 0
        self.waiting: list[list[str]] = []
        """The first message on each link, as its sender, its receiver and its label."""
        self.priorities = 0
        """The seed of the links' priorities. With 0, the oldest message arrives first."""
        self._frozen: set[str] = set()
        self._held: set[tuple[str, str]] = set()
        self._cut: set[frozenset[str]] = set()
        self._without_majority: set[str] = set()
        given: dict[str, Term] = {"nodes": [*self.nodes], "settings": {**setup.settings}}
        self.ask("reset", given | {"topic": setup.topic, "seed": setup.seed, "traced": is_traced})

    def ask(self, *command: Term) -> Fields:
        """Send one command to the scheduler, and pass on what has happened."""
        answer = self._vm.ask(*command)
        self.time, self.steps, self.waiting = answer["time"], answer["steps"], answer["waiting"]
        for event in answer["events"]:
            self._observe(event)
        for event in answer["events"]:
            if event["kind"] == "halted":
                self._note_stop(event["node"])
        return answer

    def run(self, ms: int, stop: Term = None) -> Fields:
        """Let messages arrive and timers fire, for so long or until the scheduler sees `stop`."""
        slow = [node for node in self.nodes if not self._has_majority(node, counts_slow=False)]
        held: Term = [*sorted(self._held), *((node, CONTROL_PLANE) for node in slow)]
        return self.ask(
            "run", {"ms": ms, "held": held, "priorities": self.priorities, "stop": stop}
        )

    def deliver(self, sender: str, receiver: str) -> None:
        """Let only the next message on one link arrive."""
        self.ask("deliver", sender, receiver)

    # Nodes

    def start(self, node: str) -> None:
        """Start a node that is down."""
        if node not in self.up:
            self.up.add(node)
            self._update_majorities()
            self._observe({"kind": "boot", "time": self.time, "node": node})
            self.ask("start", node)

    def crash(self, node: str) -> None:
        """End a node at once. Its files stay as they were written."""
        if node in self.up:
            self.ask("crash", node)
            self._note_stop(node)

    def _note_stop(self, node: str) -> None:
        self.up.discard(node)
        self._frozen.discard(node)
        self._update_majorities()

    def freeze(self, node: str) -> None:
        """Keep all processes of a node from running. Its connections stay open."""
        if node in self.up:
            self._frozen.add(node)
            self.ask("freeze", node)

    def thaw(self, node: str) -> None:
        """Let a node and all its servers run again."""
        self._frozen.discard(node)
        self.ask("thaw", node)

    # Links

    def hold(self, sender: str, receiver: str) -> None:
        """Stall one direction of a connection."""
        self._held.add((sender, receiver))

    def release(self, sender: str, receiver: str) -> None:
        """Let a stalled link move again."""
        self._held.discard((sender, receiver))

    def cut(self, one: str, other: str) -> None:
        """Break a connection until `mend`."""
        self._cut.add(frozenset((one, other)))
        self.ask("cut", one, other)
        self._update_majorities()

    def drop(self, one: str, other: str) -> None:
        """Break a connection, and let it come back at once."""
        ends = frozenset((one, other))
        is_cut = ends in self._cut or (CONTROL_PLANE in ends and ends & self._without_majority)
        if not is_cut:
            self.ask("cut", one, other)
            self.ask("join", one, other)

    def others(self, node: str) -> list[str]:
        """Return all nodes but one."""
        return [other for other in self.nodes if other != node]

    def mend(self) -> None:
        """End every fault, except that nodes which are down stay so."""
        for ends in sorted(map(sorted, self._cut)):
            self.ask("join", *ends)
        self._held, self._cut = set(), set()
        self._update_majorities()
        for node in self.nodes:
            self.thaw(node)

    def _has_majority(self, node: str, *, counts_slow: bool) -> bool:
        def answers(other: str) -> bool:
            is_slow = other in self._frozen or bool({(node, other), (other, node)} & self._held)
            is_connected = other in self.up and frozenset((node, other)) not in self._cut
            return is_connected and (counts_slow or not is_slow)

        return 2 * (1 + sum(map(answers, self.others(node)))) > len(self.nodes)

    def _update_majorities(self) -> None:
        lacking = {node for node in self.nodes if not self._has_majority(node, counts_slow=True)}
        changed, self._without_majority = lacking ^ self._without_majority, lacking
        for node in sorted(changed):
            self.ask("cut" if node in lacking else "join", node, CONTROL_PLANE)
