"""Lets the real servers follow runs of the machine, and compares the two after each step."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field

from malachi_model.checker.conform.servers.history import Violation
from malachi_model.checker.conform.servers.machine_runs import MachineRun
from malachi_model.checker.conform.servers.playing import Run
from malachi_model.checker.conform.servers.steering import ImpossibleError, Steering, Stride
from malachi_model.checker.conform.servers.vm import Vm
from malachi_model.checker.machine.settings.connections import node_of
from malachi_model.checker.machine.steps.labels import step_text
from malachi_model.reference.machine.state import State
from malachi_model.spec.truth import edge_of

type Summary = dict[str, object]


@dataclass
class Following:
    """What has become of some runs."""

    agreed: int = 0
    steps: int = 0
    actions: Counter[str] = field(default_factory=Counter)
    impossible: Counter[str] = field(default_factory=Counter)
    """The runs that agreed until a step was impossible, by the reason."""
    difference: str = ""
    taken: list[str] = field(default_factory=list)
    """The steps of the last run, up to any difference or impossible step."""
    expected: str = ""
    """The invariant that the machine violates, if the run is a counterexample."""
    violation: Violation | None = None
    """What the servers have violated after it. The machine's invariant is preferred."""
    unfinished: str = ""

    @property
    def is_confirmed(self) -> bool:
        """Whether the servers have violated the same invariant as the machine."""
        return self.violation is not None and self.violation.invariant == self.expected

    def confirm(self, vm: Vm, run: MachineRun) -> None:
        """Follow one run. After a counterexample, the cluster is judged as after a schedule."""
        self.expected, self.unfinished = run.invariant, run.unfinished
        if run.impossible:
            self.impossible[run.impossible] += 1
        elif not run.unfinished:
            steering = self.follow(vm, run.start, run.strides)
            if steering and run.invariant:
                steering.finish()
                found = steering.run.violations
                self.violation = min(
                    found, key=lambda it: it.invariant != run.invariant, default=None
                )

    def follow(self, vm: Vm, start: State, strides: Iterable[Stride]) -> Steering | None:
        """Count a run on a fresh cluster. Return that if it agrees. Raises UndecidedError."""
        steering = Steering(vm, start)
        self.taken = []
        try:
            for number, stride in enumerate(strides, 1):
                self.taken.append(f"{number:>3}. {step_text(stride.before, stride.step)}")
                self.difference = steering.take(stride) or _compare(steering.run, stride.after)
                if self.difference:
                    return None
                self.steps += 1
                self.actions[stride.step.action.__name__] += 1
        except ImpossibleError as error:
            self.impossible[str(error)] += 1
            return None
        self.agreed += 1
        return steering


def _compare(run: Run, state: State) -> str:
    expected, actual = _summary_of_machine(state), _summary_of_servers(run)
    for subject in sorted({*expected, *actual}):
        if (ours := expected.get(subject)) != (theirs := actual.get(subject)):
            return f"{subject}: the machine has {ours}, and the servers have {theirs}"
    return ""


def _summary_of_machine(state: State) -> Summary:
    summary: Summary = {
        "acknowledged": sorted((ack.value.decode(), ack.offset) for ack in state.acknowledged),
        "delivered": [value.decode() for value in state.delivered],
    }
    for segment_id, segment in state.metadata.segments.items():
        name = f"r{segment_id.range_id.seq}/s{segment_id.seq}"
        summary[f"the bounds of {name}"] = segment.start_offset, edge_of(segment)
        summary[f"the replicas of {name}"] = [*map(node_of, segment.replica_set)]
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
        name = f"r{segment.range}/s{segment.number}"
        summary[f"the bounds of {name}"] = segment.start, segment.end
        summary[f"the replicas of {name}"] = [*segment.replicas]
        for node, copy in segment.copies.items():
            summary[f"the copy of {name} on {node}"] = [*copy.values()] or None
    return summary
