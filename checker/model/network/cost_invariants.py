"""What a whole run may cost. Needless work is no harm, so `check` does not judge these.

Each function returns the waste in words, or None if there is none.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise

from malachi_model.checker.model.network.actions import DamageCopy, Deliver, Fire, LoseDisk, Stop
from malachi_model.checker.model.network.transport import Played
from malachi_model.checker.model.network.truth import Truth, segment_name
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.messages import Replicate
from malachi_model.reference.target.values import Segment
from malachi_model.spec.vocabulary import Broker

MOST_SENDINGS = 2


def no_short_absence_moves_a_segment(truth: Truth, run: Sequence[Played]) -> str | None:
    """[TGT-60] During a broker's grace period, its intact copies are moved away only if that
    spreads a segment over more failure domains.
    """
    for was, segment in _moves(truth):
        history = truth.history(segment.id.range_id.topic)
        old, new = ({disk.broker for disk in each.replicas} for each in (was, segment))
        policies = {truth.policy_of(listing.topic) for listing in history}
        if any(truth.domains(new, each) > truth.domains(old, each) for each in policies):
            continue
        for disk in was.replicas:
            broker = disk.broker
            if broker in new or broker in truth.retired or truth.copy_on(disk, was) is None:
                continue
            if not _has_had_a_loss(run, broker) and _suspicions(run, broker) < truth.settings.grace:
                return f"{segment_name(segment.id)} moves from {broker} within its grace period"
    return None


def _moves(truth: Truth) -> Iterator[tuple[Segment, Segment]]:
    for name in sorted(truth.listings):
        for segment in truth.segments_ever(name):
            if segment.moves:
                yield from pairwise(truth.forms_of(segment.id))


def _has_had_a_loss(run: Sequence[Played], broker: Broker) -> bool:
    actions = (played.action for played in run if played.node == broker)
    death = Stop(broker, is_final=True)
    return any(isinstance(each, LoseDisk | DamageCopy) or each == death for each in actions)


def _suspicions(run: Sequence[Played], broker: Broker) -> int:
    """Count the coordinators' ticks that suspect a broker, and the repeats of their messages."""
    count, sent = 0, set()
    for played in run:
        match played.action:
            case Fire(_, suspects) if broker in suspects and isinstance(played.before, Coordinator):
                count += 1
                sent |= {envelope.id for envelope in played.sent}
            case Deliver(message_id, is_repeated, is_old) if is_repeated or is_old:
                count += message_id in sent
            case _:
                pass
    return count


def no_record_is_replicated_over_and_over(_truth: Truth, run: Sequence[Played]) -> str | None:
    """[TGT-6] Between two of its ticks, a primary sends a follower each record at most twice."""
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
                    return f"{primary} sends {follower} {record} a third time without a tick"
    return None


RUN_COST_INVARIANTS = (no_short_absence_moves_a_segment, no_record_is_replicated_over_and_over)
