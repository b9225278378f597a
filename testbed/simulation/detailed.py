"""A simulation that runs any implementations as its frontends, and records each step.

The model reports each change as a `Happening`, such as an applied command. These are buffered, and
`flush_changes` turns them into the steps that a real control plane or store would log. A *member*
is the implementation that runs a frontend.
"""

from collections.abc import Sequence

from malachi_model.checker.calls.calls import Answered, Arguments, Call
from malachi_model.checker.calls.environment import with_plane
from malachi_model.checker.calls.events import Callbacks
from malachi_model.checker.model.malachi.cluster.acts import producing
from malachi_model.checker.model.malachi.cluster.state import Task
from malachi_model.checker.model.malachi.guarantees.internal_events import (
    Applied,
    Copied,
    Happening,
    Replied,
)
from malachi_model.checker.rules.rules import Function, with_changes
from malachi_model.reference import vnodes
from malachi_model.reference.calling import PendingRead
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.replies import Appended
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Millis
from testbed.simulation import run_types
from testbed.simulation.frontend_calls import (
    AbortedError,
    SimulatedFrontend,
)
from testbed.simulation.implementations import Member
from testbed.simulation.run_types import (
    CallRecord,
    PlaneSnapshot,
    StoreStep,
)
from testbed.simulation.schedule import Schedule
from testbed.simulation.simulator import Simulation


class DetailedSimulation(Simulation):
    """A simulation that sends each call to its frontend's implementation, and fills `Run.steps`.

    Mismatches, printed runs and event logs need these steps. The invariants do not.
    """

    def __init__(
        self,
        schedule: Schedule,
        members: Sequence[Member],
    ) -> None:
        super().__init__(schedule, members)
        self.happenings: list[Happening] = []
        self.backend = self.run.begun
        """The state of the control plane, with the commands that led to it."""
        named = zip(self.setup.frontends, members, strict=True)
        self.nodes = {name: SimulatedFrontend(name, one) for name, one in named}
        self.indexes = dict.fromkeys(sorted(self.control.vnodes), 0)
        """The number of log entries of each vnode (shard of the control plane)."""
        self._reads: dict[int, tuple[View, PlaneSnapshot]] = {}
        """The snapshot behind each view that was read, by the view's `id`.

        The view is kept too, so that Python does not reuse its `id`.
        """
        self._installed: PlaneSnapshot | None = None
        """The read of the control plane that the latest refresh began to install."""
        self.rules = with_changes(self.rules, {"install": self._install_and_note})
        for member in members:
            member.begin()

    def perform(self, task: Task) -> None:
        """Run a task, and record any batch it acknowledges. An aborted call ends the task."""
        steps_before = len(self.run.steps)
        try:
            super().perform(task)
        except AbortedError:
            return
        got_batch_answer = (
            task.name == producing.batch_is_answered.__name__ and len(self.run.steps) > steps_before
        )
        if got_batch_answer and isinstance(reply := task.given[2], Appended):
            batch = task.given[1]
            self.run.acknowledged.append((batch.segment_id, reply.last, batch.records))

    def end_step(self) -> None:
        """Add the step's last changes of control plane and stores to the run."""
        self.flush_changes()

    def answer(
        self, call: Call, front: Frontend, args: Arguments, functions: Callbacks
    ) -> Answered:
        """Make a call on the implementation that runs the current frontend, and judge the call."""
        node = self.nodes[self.name]
        read = self._reads.pop(id(args["view"]), (None, None))[1] if "view" in args else None
        node.incarnation = self.incarnation
        first_step, steps = len(self.run.steps), self.run.steps
        try:
            return node.call(self, call.name, front, args, functions, read)
        finally:
            # A repair may install a changed copy of the view. Link it to the read that it came
            # from.
            if call.name == "put_cache" and read is None:
                steps[first_step:] = [
                    each._replace(read=self._installed) if isinstance(each, CallRecord) else each
                    for each in steps[first_step:]
                ]

    def _install_and_note(
        self, install: Function, front: Frontend, read: PendingRead, *tell: object
    ) -> object:
        """Remember which control plane snapshot `read` came from; then call `install` on it."""
        self._installed = self._reads.get(id(read.view), (None, None))[1]
        return install(front, read, *tell)

    def note(self, text: str) -> None:
        """Add a line of text to the run's description, after the changes so far."""
        self.flush_changes()
        self.run.steps.append(run_types.Note(self.time, text))

    def on_view_read(self, view: View) -> View:
        """Record a read of the control plane, and return a new copy of the view that was read.

        The copy's Python `id` later links a call's argument to this read.
        """
        self.flush_changes()
        copy = replace(view)
        read = PlaneSnapshot(self.time, self.backend, {**self.indexes})
        self._reads[id(copy)] = copy, read
        self.run.steps.append(read)
        return copy

    def emit(self, happening: Happening) -> None:
        """Handle a happening, and keep commands, replies and store changes for `flush_changes`."""
        super().emit(happening)
        if isinstance(happening, Applied | Replied | Copied):
            self.happenings.append(happening)

    def flush_changes(self) -> list[Happening]:
        """Add the buffered changes of control plane and stores to the run, and return them."""
        happened, self.happenings = self.happenings, []
        for change in happened:
            if isinstance(change, Applied):
                self._log_command(change)
            elif isinstance(change, Copied):
                self.run.steps += self._store_steps(change)
        return happened

    def _log_command(self, applied: Applied) -> None:
        """Record an applied command in `backend`, and as a log entry of its vnode if it has one."""
        command = applied.command
        self.backend = with_plane(self.backend, applied.after, command, Millis(self.time))
        topic = getattr(command, "topic", None) or vnodes.topic_of(command)
        vnode = None if topic is None else vnodes.route(applied.after, topic)
        if vnode is not None:
            self.indexes[vnode] = self.indexes.get(vnode, 0) + 1
            entry = (self.indexes[vnode], command, applied.reply)
            self.run.steps.append(run_types.PlaneEntry(self.time, vnode, *entry))

    def _store_steps(self, change: Copied) -> list[StoreStep]:
        """Return the steps that a store logs when its copy of a segment changes.

        Creating or truncating a fenced copy also logs a fence. A new copy replaces what the broker
        had of the segment, so a drop comes first. [REP-20] A tail that was written back beyond the
        latch follows the fence.
        """
        action, log, sent = change.action, change.log, change.dispatch
        step = StoreStep(self.time, change.broker, action, change.segment_id, log, change.reply)
        if sent is not None:
            return [step._replace(records=sent.records, reached=change.reached)]
        is_closed = action != "fence" and log is not None and log.fenced
        is_replaced = action == "copy" and change.before is not None
        dropped = [step._replace(name="drop", log=None)] if is_replaced else []
        fenced = [step._replace(name="fence")] if is_closed else []
        if action == "copy" and log is not None and log.latch and log.latch.end < log.end:
            return [*dropped, *fenced, step]
        return [*dropped, step, *fenced]
