"""The invariants about needless work, such as a copy that moves because of a short outage.

They look at all steps of a finished run. Needless work harms no client, so `check` leaves these
invariants out. Each function returns the waste in words, or None if there is none.

A *move* replaces one replica of a sealed segment. A broker's *grace period* is the number of ticks
for which it has to be suspected before its copies may be moved away.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise

from malachi_model.extensions.target.model.invariants.harms import Harm
from malachi_model.extensions.target.model.invariants.truth import Truth, segment_name
from malachi_model.extensions.target.model.simulator.actions import (
    DamageCopy,
    Deliver,
    Fire,
    LoseDisk,
    Stop,
)
from malachi_model.extensions.target.model.simulator.transport import Played
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.messages import Replicate
from malachi_model.reference.target.values import Segment
from malachi_model.spec.vocabulary import Broker

MOST_SENDINGS = 2
"""How often a primary may send one record to one follower between two ticks."""


def no_short_absence_moves_a_segment(truth: Truth, run: Sequence[Played]) -> str | None:
    """[TGT-60] During a broker's grace period, its intact copies are moved away only if that
    spreads a segment over more failure domains.
    """
    for was, segment in _moves(truth):
        history = truth.history(segment.id.range_id.topic)
        old, new = ({disk.broker for disk in form.replicas} for form in (was, segment))
        policies = {truth.policy_of(listing.topic) for listing in history}
        # A move is justified if it improves the spread under any policy that the topic has had.
        if any(truth.domains(new, policy) > truth.domains(old, policy) for policy in policies):
            continue
        for disk in was.replicas:
            broker = disk.broker
            # Skip a replica that stays, one on a retired broker, and one that is lost or damaged.
            if broker in new or broker in truth.retired or truth.copy_on(disk, was) is None:
                continue
            if not _has_had_a_loss(run, broker) and _suspicions(run, broker) < truth.settings.grace:
                return Harm(
                    f"the intact copy of {segment_name(segment.id)} is moved away from {broker},"
                    f" although its grace period of {truth.settings.grace} ticks is not over",
                    segment.id,
                )
    return None


def _moves(truth: Truth) -> Iterator[tuple[Segment, Segment]]:
    """Yield each two consecutive versions of every segment that has had a replica moved."""
    for name in sorted(truth.listings):
        for segment in truth.segments_ever(name):
            if segment.moves:
                yield from pairwise(truth.forms_of(segment.id))


def _has_had_a_loss(run: Sequence[Played], broker: Broker) -> bool:
    """Whether a broker has lost its disk, has had a copy damaged, or has died during a run."""
    actions = (played.action for played in run if played.node == broker)
    death = Stop(broker, is_final=True)
    return any(isinstance(each, LoseDisk | DamageCopy) or each == death for each in actions)


def _suspicions(run: Sequence[Played], broker: Broker) -> int:
    """Return an upper bound on the ticks for which a broker's grace period may have run.

    These are the ticks at which a coordinator suspects the broker, plus each repeated delivery of a
    message that such a tick has sent.
    """
    count, sent = 0, set()  # `sent` has the ids of the messages of those ticks
    for played in run:
        match played.action:
            case Fire(_, suspects) if broker in suspects and isinstance(played.before, Coordinator):
                count += 1
                sent |= {envelope.id for envelope in played.sent}
            case Deliver(message_id, is_repeated, is_old) if is_repeated or is_old:
                if message_id in sent:
                    count += 1
            case _:
                pass
    return count


def no_record_is_replicated_over_and_over(_truth: Truth, run: Sequence[Played]) -> str | None:
    """[TGT-6] Between two of its ticks, a primary sends a follower each record at most twice."""
    # For each primary, how often it has sent each (follower, segment, offset) since its last tick.
    since_tick: defaultdict[str, Counter[object]] = defaultdict(Counter)
    for played in run:
        if isinstance(played.action, Fire):
            since_tick.pop(played.action.node, None)
        for (primary, follower, _, _), message in played.sent:
            if not isinstance(message, Replicate):
                continue
            counts, segment_id = since_tick[primary], message.segment.id
            for offset in range(message.span.start, message.span.end):
                counts[follower, segment_id, offset] += 1
                if counts[follower, segment_id, offset] > MOST_SENDINGS:
                    record = f"offset {offset} of {segment_name(segment_id)}"
                    said = f"{primary} sends {record} to {follower} a third time between two ticks"
                    return Harm(said, segment_id)
    return None


RUN_COST_INVARIANTS = (no_short_absence_moves_a_segment, no_record_is_replicated_over_and_over)
