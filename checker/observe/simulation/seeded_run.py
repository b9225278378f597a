"""Plays one simulated run: the scheduled actions, a period without faults, and a final check."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import product
from typing import Any

from malachi_model.checker.model.cluster import refreshing
from malachi_model.checker.model.cluster.auditing import Service
from malachi_model.checker.model.cluster.scripts import parse_task
from malachi_model.checker.model.cluster.state import BITS, record_named
from malachi_model.checker.observe.histories import native
from malachi_model.checker.observe.simulation.actions import ACTIONS, CONSUMERS, Actions, Lines
from malachi_model.checker.observe.simulation.client_history import Clients
from malachi_model.checker.observe.simulation.coverage import ReferenceCoverage
from malachi_model.checker.observe.simulation.detailed import DetailedSimulation
from malachi_model.checker.observe.simulation.frontend_calls import AbortedError
from malachi_model.checker.observe.simulation.implementations import BROKERS, Member
from malachi_model.checker.observe.simulation.run_types import SeedRun
from malachi_model.checker.observe.simulation.schedule import Action, Dice, Schedule
from malachi_model.checker.observe.simulation.simulator import RACKS, Simulation
from malachi_model.spec.commands import CreateTopic, RegisterSegment
from malachi_model.spec.vocabulary import Offset, RangeId, SegmentId
from malachi_model.spec.vocabulary import Sequence as Number

CALM = "the faults end"


def play(
    schedule: Schedule,
    members: Sequence[Member],
    coverage: ReferenceCoverage | None = None,
    *,
    until_departure: bool = False,
    needs_steps: bool = True,
) -> SeedRun:
    """Play a schedule with `members` as frontends; `until_departure` stops at a mismatch.

    Without `needs_steps`, a run of the reference alone records no steps, which is faster.
    """
    is_detailed = needs_steps or any(each.own for each in members)
    cluster = (DetailedSimulation if is_detailed else Simulation)(schedule, members, coverage)
    _play_actions(Actions(cluster), until_departure=until_departure)
    cluster.close_down()
    return cluster.run


def _play_actions(actions: Actions, *, until_departure: bool) -> None:
    """Set up the cluster, run the scheduled actions, and end with the final check."""
    cluster, run = actions.cluster, actions.cluster.run
    create_topics(cluster)
    open_frontends(cluster)
    for action in run.schedule.actions:
        cluster.advance(action.at)
        if until_departure and run.departure:
            return
        start_action(actions, action)
    cluster.is_ending = True
    cluster.advance()
    if not (until_departure and run.departure):
        end_faults(actions)
        run_final_check(actions)


def create_topics(cluster: Simulation) -> None:
    """Create each topic. If offsets are to start above 0, also create its first segment."""
    setup = cluster.setup
    for topic in setup.topics:
        cluster.apply(CreateTopic(topic, BITS))
        if setup.first_offset:
            first = SegmentId(RangeId(topic, Number(0)), Number(0))
            replicas = BROKERS[: setup.options.replication_factor]
            start = Offset(setup.first_offset)
            cluster.apply(RegisterSegment(first.range_id, first, replicas, start))


def open_frontends(cluster: Simulation) -> None:
    """Open each frontend on the current state of the control plane."""
    cluster.facts.clear()
    for name in cluster.setup.frontends:
        cluster.switch_to(name)
        with suppress(AbortedError):
            refreshing.start(cluster)
    cluster.judge("")


def start_action(actions: Actions, action: Action) -> None:
    """Start one action of the schedule; each of its steps draws faults from its own generator."""
    cluster = actions.cluster
    dice = Dice(action.seed, action.faults, cluster.run.schedule.settings.fault_rate)
    lines = ACTIONS[action.name](actions, cluster.setup.frontends[action.frontend], dice)
    _continue_action(cluster, lines, dice.fork(), action.seed)


def _continue_action(cluster: Simulation, lines: Lines, dice: Dice, action: int) -> None:
    """Run an action's script lines up to its next pause, and schedule the rest."""
    for line in lines:
        if isinstance(line, int):
            cluster.schedule(line, partial(_continue_action, cluster, lines, dice, action), dice)
            return
        cluster.step(parse_task(line, is_whole=False), dice.fork(), action)


def client_history_lines(run: SeedRun) -> Iterator[dict[str, Any]]:
    """Yield the lines of a run's client history."""
    events = Clients(run).history
    yield {"format": native.FORMAT}
    yield from events
    yield {"footer": {"events": len(events)}}


def end_faults(actions: Actions) -> None:
    """End the faults, outwait clock jumps, and restore the racks, policies and replica sets."""
    cluster = actions.cluster
    cluster.note(CALM)
    setup, first = cluster.setup, cluster.setup.frontends[0]
    cluster.time += sum(600 for each in cluster.run.schedule.actions if each.name == "clock")
    for name in setup.frontends if setup.options.spread_by else ():
        cluster.run_lines(f"{name} hears that the racks are {RACKS}")
    for topic in setup.topics if setup.options.spread_by else ():
        if actions.listed.topics[topic].policy is not None:
            cluster.run_lines(f"{first} binds {topic} to nothing")
    cluster.run_lines(f"{first} refreshes", *actions.restore(first))


def run_final_check(actions: Actions) -> None:
    """Run the final check through each frontend: read all, write to each range, and read again."""
    cluster = actions.cluster
    setup, blocks, first = cluster.setup, actions.listed.ranges, cluster.setup.frontends[0]
    positions = {
        key: setup.options.position_fun(record_named(f"a{key}").key, 1 << BITS)
        for key in "9876543210_"
    }
    keys = {
        each: key
        for each in actions.active_ranges
        for key, position in positions.items()
        if blocks[each].key_start <= position < blocks[each].key_end
    }
    service = Service(setup, cluster.control, cluster.surroundings)
    reads = [
        f"a new consumer reads {topic} in pages of 16 through {name}"
        for topic, name in product(setup.topics, setup.frontends)
    ]
    cluster.run_lines(*service.lines_before_reads(), *reads, *service.lines_before_writes())
    for name in setup.frontends:
        if name != first:
            cluster.run_lines(f"{name} refreshes")
        for topic in setup.topics:
            records = actions.records(key for each, key in keys.items() if each.topic == topic)
            cluster.run_lines(f"{name} produces {records} to {topic} and waits")
    cluster.run_lines(*service.lines_after_writes(), "things settle", "service is due")
    cluster.is_final = True
    cluster.report_copy_counts()
    cluster.run_lines(*reads, "service is due")
    for topic, consumer in product(setup.topics, CONSUMERS):
        cluster.run_lines(f"{consumer} reads in pages of 16 in {topic} through {first}")
    cluster.run_lines(*(f"{first} sweeps in {topic}" for topic in setup.topics), "things settle")
    cluster.run_lines("time passes", f"{first} finds what is older than 0")
