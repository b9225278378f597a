"""Converts a state of the machine to a `DrawnCluster`.

Messages are drawn as the calls that they are, and any variable without a place in the picture under
its own name. So a user's new message or variable needs no code here.
"""

from malachi_model.checker.machine.steps.labels import call_text
from malachi_model.checker.machine.steps.lists import is_to_broker
from malachi_model.checker.machine.steps.variables import fields_of
from malachi_model.checker.report.malachi.runs.notation import range_text
from malachi_model.checker.report.malachi.runs.state_texts import UNTOLD
from malachi_model.checker.report.malachi.runs.step_failures import abandoned_records
from malachi_model.checker.support.differences import shown
from malachi_model.extensions.tools.explorer.views.snapshots import (
    CONSUMERS,
    OTHERS,
    PRODUCERS,
    DrawnCluster,
    MessageInFlight,
    StoredRecord,
    record_name,
)
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import State
from malachi_model.reference.vnodes import View
from malachi_model.spec.vocabulary import SegmentId, Sequence

DRAWN = ("live", "disks", "acknowledged", "cursors", "delivered", "held")


def cluster_of_machine(state: State, start: State) -> DrawnCluster:
    """Return a state for drawing. In `start`, all brokers are up."""
    cluster = DrawnCluster(state.control, frontends=dict(sorted(state.frontends.items())))
    cluster.brokers = {it: it in state.live for it in sorted({*start.live, *state.live})}
    for segment_id, copies in state.disks.items():
        if copies:
            cluster.copies[segment_id].update(copies.items())
    _add_messages(cluster, state)
    _add_clients(cluster, state)
    for name in fields_of(state):
        if name not in {*DRAWN, *UNTOLD}:
            cluster.facts[OTHERS][name] = shown(getattr(state, name))
    return cluster


def _add_messages(cluster: DrawnCluster, state: State) -> None:
    for message in sorted(state.network, key=shown):
        frontend = message.frontend
        is_late = message.restarts < state.restarts[frontend]
        if message.action is actions.install and not is_late:
            cluster.reads += [(frontend, it) for it in message.arguments if isinstance(it, View)]
            continue
        remark = "from before a restart" if is_late else ""
        is_answer = not is_to_broker(state, message.action)
        cluster.messages.append(
            MessageInFlight(frontend, call_text(message, state), None, remark, is_answer)
        )


def _add_clients(cluster: DrawnCluster, state: State) -> None:
    for ack in sorted(state.acknowledged):
        name = record_name(ack.value)
        stored = {it for it, _ in cluster.stored_records() if it.value == ack.value}
        cluster.acknowledged |= stored
        # No copy may be left. Any segment will do, because a mark finds a record by its value.
        anywhere = SegmentId(ack.range_id, Sequence(0))
        cluster.receipts[name] = {StoredRecord(anywhere, ack.offset, ack.value)}
        place = f"offset {ack.offset} of {range_text(ack.range_id)}"
        expiry = ", and expired since" if ack.value in state.expired else ""
        cluster.facts[PRODUCERS][name] = f"✓ acknowledged by {ack.frontend} at {place}{expiry}"
    held = ((it.value, frontend) for frontend, batch in state.held for it in batch.records)
    for value, frontend in sorted(held):
        cluster.facts[PRODUCERS][record_name(value)] = f"held by {frontend} until the seal"
    for value in abandoned_records(state):
        cluster.facts[PRODUCERS][record_name(value)] = "✗ failed, or never answered"
    for range_id, cursor in sorted(state.cursors.items()):
        cluster.cursors.append(("consumer", range_id, cursor))
    if state.delivered:
        cluster.facts[CONSUMERS]["was given"] = ", ".join(map(record_name, state.delivered))
