"""Plays one simulated run: the scheduled actions, and then the audit.

The audit stops all faults, and then writes and reads through every frontend. That brings lost
records and blocked ranges to light.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any

from malachi_model.checker.model.malachi.cluster.acts import refreshing
from malachi_model.checker.model.malachi.cluster.acts.auditing import audit_lines
from malachi_model.checker.model.malachi.cluster.state import BITS
from malachi_model.checker.support.errors import FailedRun
from malachi_model.checker.support.rule_errors import blaming_rules
from malachi_model.extensions.observe.histories import native
from malachi_model.spec.commands import CreateTopic, RegisterSegment
from malachi_model.spec.vocabulary import Offset, RangeId, SegmentId
from malachi_model.spec.vocabulary import Sequence as Number
from testbed.simulation.client_history import Clients
from testbed.simulation.detailed import DetailedSimulation
from testbed.simulation.frontend_calls import AbortedError
from testbed.simulation.implementations import BROKERS, Member
from testbed.simulation.run_types import SeedRun
from testbed.simulation.schedule import Action, Schedule
from testbed.simulation.simulator import Simulation

CALM = "the faults end"
PAGES = " in pages of 16"


def play(
    schedule: Schedule,
    members: Sequence[Member],
    *,
    until_mismatch: bool = False,
    needs_steps: bool = True,
) -> SeedRun:
    """Play a schedule with `members` as the frontends, and return the record of the run.

    With `until_mismatch`, it stops at the first mismatch. Without `needs_steps`, a run of the
    reference alone records no steps, which is faster.
    """
    is_detailed = needs_steps or any(each.own for each in members)
    cluster = (DetailedSimulation if is_detailed else Simulation)(schedule, members)
    play_actions(cluster, until_mismatch=until_mismatch)
    return cluster.run


def play_actions(cluster: Simulation, *, until_mismatch: bool = False) -> None:
    """Play a new cluster's schedule. If a rule raises, raise an error that names the run."""
    begun: list[Action] = []
    with blaming_rules(lambda: _failed_run(cluster.run.schedule.seed, begun)):
        _play_actions(cluster, begun, until_mismatch=until_mismatch)
    cluster.close_down()


def _failed_run(seed: str, begun: Sequence[Action]) -> FailedRun:
    """Return the run that leads to a rule's error: the actions that had begun by then."""
    actions = (f"at {each.at} ms, the action {each.name} begins" for each in begun)
    return FailedRun(f"the simulated run {seed}", (*actions, "the cluster goes on"))


def _play_actions(cluster: Simulation, begun: list[Action], *, until_mismatch: bool) -> None:
    """Set up, run the actions, then audit; with `until_mismatch`, stop at the first mismatch.

    Each action is added to `begun` as it begins.
    """
    run = cluster.run
    create_topics(cluster)
    open_frontends(cluster)
    for action in run.schedule.actions:
        cluster.advance(action.at)
        if until_mismatch and run.mismatch:
            return
        begun.append(action)
        cluster.begin(action)
    cluster.advance()
    if not (until_mismatch and run.mismatch):
        run_audit(cluster)


def create_topics(cluster: Simulation) -> None:
    """Create each topic; if offsets are to start above 0, register its first segment too."""
    setup = cluster.setup
    for topic in setup.topics:
        cluster.apply(CreateTopic(topic, BITS))
        if setup.first_offset:
            first = SegmentId(RangeId(topic, Number(0)), Number(0))
            replicas = BROKERS[: setup.options.replication_factor]
            start = Offset(setup.first_offset)
            cluster.apply(RegisterSegment(first.range_id, first, replicas, start))


def open_frontends(cluster: Simulation) -> None:
    """Open each frontend on the control plane's current state, then check the invariants."""
    cluster.facts.clear()
    for name in cluster.setup.frontends:
        cluster.switch_to(name)
        with suppress(AbortedError):
            refreshing.start(cluster)
    cluster.judge("")


def client_history_lines(run: SeedRun) -> Iterator[dict[str, Any]]:
    """Yield the lines of a run's client history.

    The format cannot express a topic's deletion, so a deletion ends the history, without a footer.
    """
    clients = Clients(run)
    yield {"format": native.FORMAT}
    yield from clients.history[: clients.events_until_deletion]
    if clients.events_until_deletion is None:
        yield {"footer": {"events": len(clients.history)}}


def run_audit(cluster: Simulation) -> None:
    """End a run with its audit: without faults, every frontend must take writes and serve reads."""
    cluster.note(CALM)
    cluster.run_lines(*audit_lines(cluster.situation(), PAGES), "service is due")
    cluster.is_final, now = True, cluster.situation()
    cluster.report_copy_counts()
    reads = (f"a new consumer reads {topic}{PAGES} through F" for topic in now.topics)
    cluster.run_lines(*now.by_each_frontend(reads))
