"""The mutable cluster that one step works on.

A *script* says which acts happen. In this one, a produce races with a roll:

    first = ["f1 produces a0"]
    together = [["f1 produces b0"], ["f2 rolls"]]
    last = ["the consumer reads through f1"]

`f1 produces b0` matches the phrase of the `@act` on `producing.produce`, and so becomes a `Task`.
`model.py` gives the search one step for each list, which runs the list's next task on a `Cluster`.
The produce takes three such steps, and those of the roll may come between them:

1. `produce` lets the reference plan a batch, and queues the message `batch_arrives`.
2. `batch_arrives` stores the batch at the brokers, and queues `batch_is_answered`.
3. `batch_is_answered` reports the fact `Acknowledged`, which the promises then judge.

The acts of `first` and `last` are *atomic*: one step includes their messages. The *open search* and
the random runs need no such lists. In each state they choose among the lines that the acts offer.

A step `report`s *facts* to the observer, which judges what clients see. It `emit`s *happenings*,
which show internals, to the detectors of bugs and the monitors of repairs.
"""

from collections.abc import Collection, Hashable, Sequence

from malachi_model.checker.model.malachi.cluster.control_plane import ControlPlane
from malachi_model.checker.model.malachi.cluster.known_bugs import triggered_bugs
from malachi_model.checker.model.malachi.cluster.monitors import Monitors, monitored_names
from malachi_model.checker.model.malachi.cluster.registry import ARRIVING, TASKS
from malachi_model.checker.model.malachi.cluster.state import Request, Setup, Task
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.guarantees.internal_events import Happening, Unanswered
from malachi_model.checker.rules.rules import Rules
from malachi_model.reference import calling
from malachi_model.spec.vocabulary import Broker, SegmentId


class Cluster(ControlPlane):
    """A mutable copy of the cluster's state, on which one script line or message is run."""

    def __init__(self, setup: Setup, rules: Rules, variables: Sequence[Hashable]) -> None:
        super().__init__(setup, rules, variables)
        self.monitors = Monitors(monitored_names(rules.repairs, setup.is_today))

    def perform_step(self, task: Task) -> list[str]:
        """Run a task, with all its messages if it is atomic. Return the faults that could hit."""
        self.is_atomic, self.late = task.is_whole, []
        self.scripted = task.fault.split(" and ") if task.fault else []
        pending, chances = [task], []
        while pending:
            self.following, self.possible, self.has_failed = [], [], False
            self.perform(pending.pop())
            chances += self.possible
            # `pending` is a stack, so the messages are reversed to run in the order of sending.
            if task.is_whole:
                pending += reversed(self.following)
        return chances

    def perform(self, task: Task) -> None:
        """Run a task; if its frontend has restarted since, drop it unless it is an `@arrival`."""
        self.switch_to(task.front)
        self.monitors.begin_step()
        self._endangered = []
        self._topic = None
        self.has_sender_restarted = task.incarnation is not None and not calling.is_heard(
            task.incarnation, self.incarnation
        )
        if self.has_sender_restarted:
            self.report_disruption()
        if not self.has_sender_restarted or task.name in ARRIVING:
            TASKS[task.name](self, *task.given)
            if self._has_lost:
                self.report_copy_counts()
            return
        self.detail(f"{self.name} has restarted, and waits for nothing")
        if task.given and isinstance(request := task.given[0], Request):
            self.report(facts.Refused(request.records, "restarted", is_overlapped=True))

    def switch_to(self, name: str) -> None:
        """Make the named frontend run the rest of the current step."""
        self.name, self._own = name, self.setup.frontends.index(name)
        self.report(facts.Acting(name))

    def choose(
        self, _role: str, _segment_id: SegmentId, own: Broker, _allowed: Collection[Broker]
    ) -> Broker:
        """Return the broker that the rules have chosen. A replay may take another allowed one."""
        return own

    def emit(self, happening: Happening) -> None:
        """Pass a happening to the bug detectors and the monitors, and report what they find."""
        unless_heard = happening.range_id if isinstance(happening, Unanswered) else None
        for bug, topic in triggered_bugs(self, happening):
            self.report(facts.BugTriggered(bug, topic, unless_heard))
        for result in self.monitors.check(self, happening):
            self.report(result)
