"""The invariants on which an operator relies who replaces disks and brokers.

Each function returns the harm in words, or None if its invariant holds. They need the order of
faults, requests and moves, which a run has, and a state of a search has not.

The operator's tool is the *health check*. It replies either with a healthy result (`is_healed`), or
with *obstacles*, which are the things that healing still waits for. For example, after b1 has lost
its disk, an obstacle says that t/r0/s0 still has that disk in its replica set.

A segment *lists* the disks of its replica set. A *move* replaces one of them, and the segment's
`moves` counts how often that has happened. `truth.forms_of` returns each version that a segment has
had in the metadata. `Losses` records what the faults of the run have destroyed.
"""

from collections.abc import Iterator
from typing import NamedTuple

from malachi_model.extensions.target.model.invariants.batches import is_refused
from malachi_model.extensions.target.model.invariants.harms import Harm
from malachi_model.extensions.target.model.invariants.losses import Losses
from malachi_model.extensions.target.model.invariants.truth import (
    Call,
    Truth,
    changes_in,
    disk_name,
    request_name,
    segment_name,
)
from malachi_model.reference.target.messages import (
    AddBroker,
    BrokerChange,
    Health,
    Obstacle,
    Reason,
)
from malachi_model.reference.target.values import Disk, Membership, Segment
from malachi_model.spec.vocabulary import Broker, SegmentId


class Gone(NamedTuple):
    """The disks that the cluster had lost at some moment, and the brokers that were retired."""

    disks: frozenset[Disk] = frozenset()
    brokers: frozenset[Broker] = frozenset()

    def listed_in(self, segment: Segment) -> str | None:
        """Say which of them a segment lists, if it lists one."""
        for disk in segment.replicas:
            if disk in self.disks:
                return f"{segment_name(segment.id)} lists the lost disk {disk_name(disk)}"
            if disk.broker in self.brokers:
                return f"{segment_name(segment.id)} lists the retired broker {disk.broker}"
        return None


class Flaws(NamedTuple):
    """What was wrong when a health check was requested. A healthy result is about these alone."""

    gone: Gone
    copies: set[tuple[Disk, SegmentId]]
    """The listed copies that were damaged or short, and that no fault has hit since."""
    losses: int
    """How many losses there had been by then."""


class Checkup(NamedTuple):
    """A check of health that is being answered."""

    call: Call
    flaws: Flaws
    losses: Losses


class Relisting(NamedTuple):
    """A segment that is new or has changed, and what was gone before the healthy results so far."""

    segment: Segment
    gone: Gone


class Removal(NamedTuple):
    """A whole copy of a listed segment, which a store has just given up without a fault."""

    disk: Disk
    segment: Segment
    losses: Losses


def flaws_now(truth: Truth, losses: Losses) -> Flaws:
    """Return what is wrong at this moment. The cluster knows nothing of a newcomer's disks."""
    members = truth.members()
    lost = frozenset(disk for disk in losses.disks if disk.broker in members)
    copies = {
        (disk, segment.id)
        for segment in truth.listed()
        for disk in segment.replicas
        if truth.needs_healing(disk, segment)
    }
    return Flaws(Gone(lost, truth.retired), copies, losses.count)


def an_answer_on_health_is_true(truth: Truth, checkup: Checkup) -> str | None:
    """[TGT-64] A health check reports a healthy result only if all faults from before the request
    have been healed. An unhealthy result cites only faults that really happened.
    """
    call, flaws, losses = checkup
    if not isinstance(call.result, Health):
        return None
    name = request_name(call.request)
    for obstacle in call.result.obstacles:
        if _is_invented(truth, losses, obstacle):
            reason = f'the reason "{obstacle.reason.value}" for a replica on {obstacle.node}'
            return Harm(f"{name} is given {reason}, which was never true", call.request)
    if not call.result.is_healed:
        return None
    unhealed = next(_unhealed(truth, flaws, losses), None)
    if unhealed is None:
        return None
    return Harm(f"{name} is told that healing has finished, although {unhealed}", call.request)


def _unhealed(truth: Truth, flaws: Flaws, losses: Losses) -> Iterator[str]:
    """Yield a phrase for each of the `flaws` from before a health check that is still there."""
    for segment in truth.listed():
        if (listed := flaws.gone.listed_in(segment)) is not None:
            yield listed
        for disk in segment.replicas:
            was_flawed = (disk, segment.id) in flaws.copies and disk not in losses.disks
            if was_flawed and truth.needs_healing(disk, segment):
                yield f"{disk.broker} has no complete copy of {segment_name(segment.id)}"
    for disk in sorted(flaws.gone.disks):
        # A broker that still has its lost disk has died, and has not come back with an empty one.
        if truth.stores[disk.broker].disk == disk and disk.broker not in truth.retired:
            yield f"{disk.broker} is dead and not retired"


def _is_invented(truth: Truth, losses: Losses, obstacle: Obstacle) -> bool:
    """Whether an obstacle cites something that was never true. An outdated one passes.

    Only three things are checked: that the segment ever had a replica on the named broker, that a
    broker called retired is retired, and that a disk called lost is lost.
    """
    if obstacle.segment_id is None:
        return False
    forms = truth.forms_of(obstacle.segment_id)
    listed = {disk for form in forms for disk in form.replicas if disk.broker == obstacle.node}
    if not listed:
        return True
    match obstacle.reason:
        case Reason.RETIRED:
            return obstacle.node not in truth.retired
        case Reason.LOST:
            return not any(losses.is_lost(disk) for disk in listed)
        case _:
            return False


def no_lost_disk_is_listed_after_a_yes(_truth: Truth, relisting: Relisting) -> str | None:
    """[TGT-64] After a healthy result, no replica set contains a disk that was lost or retired
    before that result.
    """
    listed = relisting.gone.listed_in(relisting.segment)
    if listed is None:
        return None
    return Harm(
        f"{listed}, after a health check has reported a healthy result", relisting.segment.id
    )


def no_needed_copy_is_removed(truth: Truth, removal: Removal) -> str | None:
    """[TGT-51] When a store deletes a copy, a majority of complete copies remains. Copies that
    faults have destroyed since the store left the replica set still count.
    """
    disk, segment, losses = removal
    forms = truth.forms_of(segment.id)
    # Time is measured in the segment's `moves`. This is the last value at which it listed the disk.
    last_listed = max((form.moves for form in forms if disk in form.replicas), default=-1)
    # The order to remove the copy can be in flight for any time, so no protocol can allow for the
    # complete copies that faults have destroyed since then.
    destroyed = losses.whole_copies.get(segment.id, {})
    lost_since = {other for other, moves in destroyed.items() if moves > last_listed}
    holders = losses.holders(segment)
    if len((holders | lost_since) - {disk}) >= losses.majority:
        return None
    others = " and ".join(sorted(each.broker for each in holders))
    left = f"is now complete only at {others}" if holders else "now has no complete copy"
    said = f"{disk.broker} removes its copy of {segment_name(segment.id)}, which {left}"
    return Harm(f"{said}, and a majority is {losses.majority}", segment.id)


def the_brokers_change_only_as_an_operator_asked(truth: Truth, before: Membership) -> str | None:
    """[TGT-58] A broker joins or retires at most once, and only because of a request that was not
    refused. At least as many brokers remain as a segment has replicas.
    """
    # Each version of the list of brokers is compared as the set of all joins and retirements in it.
    old, new = changes_in(before), changes_in(truth.memberships[-1])
    if not old <= new:
        return f"the cluster forgets {_changes_text(old - new)}"
    asked = [call.operation for call in truth.calls.values() if not is_refused(call.result)]
    if unasked := {change for change in new - old if change not in asked}:
        return f"the cluster records {_changes_text(unasked)}, without an accepted request for that"
    for change in new - old:
        if isinstance(change, AddBroker) and change.disk.broker in truth.members(before):
            return f"{change.disk.broker} joins a second time"
    if len(truth.in_service()) < truth.settings.replicas:
        left, replicas = len(truth.in_service()), truth.settings.replicas
        return f"the brokers in service are down to {left}, but a segment needs {replicas}"
    return None


def _changes_text(changes: set[BrokerChange]) -> str:
    """Describe some changes of the brokers: `that b4 has joined and that b1 is retired`."""
    texts = (
        f"that {change.disk.broker} has joined"
        if isinstance(change, AddBroker)
        else f"that {change.broker} is retired"
        for change in changes
    )
    return " and ".join(sorted(texts))


OPERATOR_INVARIANTS = (
    no_needed_copy_is_removed,
    the_brokers_change_only_as_an_operator_asked,
    an_answer_on_health_is_true,
    no_lost_disk_is_listed_after_a_yes,
)
