"""Lets the real servers follow a walk of the machine, and compares the two after each step.

The clock stands still, as in the machine. So no timer fires, and the walk alone decides when a node
refreshes, rolls or expires.
"""

from collections import Counter
from dataclasses import dataclass, field

from malachi_model.checker.conform.servers.playing import Run
from malachi_model.checker.conform.servers.schedules import CONTROL_PLANE, Setup
from malachi_model.checker.conform.servers.vm import Vm
from malachi_model.checker.conform.servers.walks import NODES, Link, Stride, Walk, node_of
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import State
from malachi_model.spec.truth import edge_of

SETUP = Setup(NODES, topic="e", settings={"retention_max_bytes": 0})
"""Malachi places this topic's first four segments as the walks do: on n1, n2, n3 and n1."""
LABELS = {
    actions.replicate: "replica_append",
    actions.fence: "seal_async",
    actions.seal: "seal_result",
}
"""How the label of the real message begins, for each message of the machine between nodes."""
ANSWER_OF_A_FOLLOWER = "replica_ack"

type Summary = dict[str, object]


class ImpossibleError(Exception):
    """The servers cannot take a step, for a reason that is no difference. The message gives it."""


@dataclass
class Following:
    """What has become of some walks."""

    agreed: int = 0
    steps: int = 0
    impossible: Counter[str] = field(default_factory=Counter)
    """The walks that agreed until a step was impossible, by the reason."""
    difference: list[str] = field(default_factory=list)
    """The first difference in one line, and then the steps that lead to it."""

    def follow(self, vm: Vm, walk: Walk) -> None:
        """Perform a walk on a fresh cluster, and count it. Raises UndecidedError."""
        run = Run(vm, SETUP)
        taken: list[str] = []
        run.clients.redirects = 0  # in the machine, a client's next try is a step of its own
        try:
            for stride in walk:
                place = " to ".join(stride.link or [node_of(stride.step.frontend)])
                taken.append(f"{len(taken) + 1:>3}. {stride.step.action.__name__} ({place})")
                if difference := _perform(run, stride) or _compare(run, stride.state):
                    self.difference = [difference, *taken]
                    return
                self.steps += 1
            self.agreed += 1
        except ImpossibleError as error:
            self.impossible[str(error)] += 1


def _perform(run: Run, stride: Stride) -> str | None:
    """Take a step on the servers. Return a difference if they lack its message."""
    action, node = stride.step.action, node_of(stride.step.frontend)
    if stride.link:
        if not _deliver(run, stride.link, LABELS[action]):
            return f"the servers have no {LABELS[action]} next on that link"
        if action is actions.replicate:
            _deliver(run, (stride.link[1], stride.link[0]), ANSWER_OF_A_FOLLOWER)
    elif action is actions.consume:
        consumer, cursors = run.clients.consumer, None
        while cursors != consumer.cursors:
            cursors = dict(consumer.cursors)
            run.make(("consume", node))
            _finish_calls(run)
    elif action is actions.restart:
        run.make(("kill", node, "broker"))
    else:
        run.make(("sweep" if action is actions.expire else action.__name__, node))
    _finish_calls(run)
    return None


def _deliver(run: Run, link: Link, label: str) -> bool:
    """Let the next message on a link arrive, if its label begins as expected."""
    if not any(tuple(it[:2]) == link and it[2].startswith(label) for it in run.cluster.waiting):
        return False
    run.cluster.deliver(*link)
    return True


def _finish_calls(run: Run) -> None:
    """Deliver all that is no message of the machine, such as commands, reads and probes."""

    def calls() -> list[list[str]]:
        waiting = run.cluster.waiting
        labels = tuple(LABELS.values())
        return [it for it in waiting if CONTROL_PLANE in it or not it[2].startswith(labels)]

    while waiting := calls():
        run.cluster.deliver(*waiting[0][:2])
    if run.clients.consumer.asking:
        raise ImpossibleError("a read would have to overtake a message on its connection")


def _compare(run: Run, state: State) -> str | None:
    expected, actual = _summary_of_machine(state), _summary_of_servers(run)
    for subject in sorted({*expected, *actual}):
        if (ours := expected.get(subject)) != (theirs := actual.get(subject)):
            return f"{subject}: the machine has {ours}, and the servers have {theirs}"
    return None


def _summary_of_machine(state: State) -> Summary:
    summary: Summary = {
        "acknowledged": sorted((ack.value.decode(), ack.offset) for ack in state.acknowledged),
        "delivered": [value.decode() for value in state.delivered],
    }
    for segment_id, segment in state.metadata.segments.items():
        name = f"s{segment_id.seq}"
        summary[f"the bounds of {name}"] = segment.start_offset, edge_of(segment)
        summary[f"the primary of {name}"] = node_of(segment.replica_set[0])
        for broker, log in state.copies(segment_id).items():
            values = [record.value.decode() for record in log.records]
            summary[f"the copy of {name} on {node_of(broker)}"] = values or None
    return summary


def _summary_of_servers(run: Run) -> Summary:
    run.cluster.ask("audit")
    records = run.history.records.values()
    summary: Summary = {
        "acknowledged": sorted(
            (it.value, it.acknowledged.offset) for it in records if it.acknowledged
        ),
        "delivered": run.clients.consumer.delivered,
    }
    for segment in run.history.audit:
        summary[f"the bounds of {segment.name}"] = segment.start, segment.end
        summary[f"the primary of {segment.name}"] = segment.replicas[0]
        for node, copy in segment.copies.items():
            summary[f"the copy of {segment.name} on {node}"] = [*copy.values()] or None
    return summary
