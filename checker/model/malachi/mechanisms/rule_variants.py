"""The variants of `Rules` that some scopes use, and the control plane that steps talk to."""

from malachi_model.checker.model.malachi.calls.event_recorder import Recorder
from malachi_model.checker.model.malachi.calls.rules import NOW, Delivery, Rules
from malachi_model.checker.model.malachi.mechanisms.variables import Copies, topic_listing
from malachi_model.reference import store, vnodes
from malachi_model.reference.calling import Healing
from malachi_model.reference.controlplane import segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import Command, RegisterSegment
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Failed, ReadReply, SegmentExists
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Count, Dispatch, Millis, Offset, SegmentId

PAST = Millis(-1)
"""A special value for the time at which a fence was sent: its timeout has passed."""


def keep_the_newest(front: Frontend, segment_id: SegmentId) -> bool:
    """Return whether a segment may expire under the rule that the last listed one is kept."""
    return topic_listing(front.view)[-1][0] != segment_id


def keep_the_latch(copies: Copies) -> Copies | None:
    """Return a segment's copies without their records, each fenced at its end."""
    return Copies(_empty_fenced_log(copies.primary), _empty_fenced_log(copies.majority))


def register_above_the_listed(view: View, request: Command) -> tuple[View, CommandReply]:
    """Apply a command, but register a segment only if its id is above all ids in its range."""
    if isinstance(request, RegisterSegment):
        listing = segments_of(metadata_of(view, request.range_id.topic), request.range_id)
        if listing and request.segment_id <= listing[-1][0]:
            return view, SegmentExists()
    return vnodes.command(view, request, NOW)


def is_oldest_sealed(view: View, segment_id: SegmentId) -> bool:
    """Return whether a segment is sealed, and is the first that the view lists for the topic."""
    listing = topic_listing(view)
    return bool(listing) and listing[0][0] == segment_id and edge_of(listing[0][1]) is not None


def _empty_fenced_log(log: Log) -> Log:
    """Return a fenced log without records that starts where `log` ends."""
    closed, _, _ = store.fence(log)
    return Log(closed.end, (), closed.latch)


LATER = Millis(1)
"""The time at which retention runs: by then every sealed segment has an age above 0."""


def serve_what_a_majority_holds(
    held: Map[Broker, Log],
    replica_set: tuple[Broker, ...],
    broker: Broker,
    offset: Offset,
    at_most: Count,
) -> ReadReply:
    """[RDG-37] Serve a read, but only with records that a majority of the replicas holds."""
    if broker not in held:
        return store.serve(None, offset, at_most)
    log = held[broker]
    ends = [_shared_end(log, held.get(each)) for each in replica_set]
    # The highest end that a majority has reached: of three ends, the second highest.
    sure = sorted(ends, reverse=True)[len(replica_set) // 2]
    return store.serve(replace(log, records=log.records[: sure - log.start]), offset, at_most)


def _shared_end(log: Log, other: Log | None) -> Offset:
    """Return the offset up to which another copy holds the same records as `log`."""
    shared = log.start
    for one, same in zip(log.records, () if other is None else other.records, strict=False):
        if one != same:
            break
        shared = Offset(shared + 1)
    return shared


def in_set_order(healed: Healing) -> tuple[Broker, ...]:
    """Return a healed replica set: the survivors in their order, and then the new replica."""
    kept = tuple(each for each in healed.replica_set if each != healed.dead)
    return (*kept, healed.spare)


LATCHED = Rules(remove_copies=keep_the_latch)
"""Rules under which a broker remembers that a deleted copy was fenced."""
REMEMBERED = Rules(
    command=register_above_the_listed, may_expire=keep_the_newest, remove_copies=keep_the_latch
)
"""The rules under which an expired segment's end, id and fence are not forgotten."""


class ControlPlane:
    """The control plane during one step: it applies the step's commands and holds the result.

    In the mode `authoritative`, each reply carries the newest view.

    `delivery` says whether a command or its reply is lost. It applies to all commands or, if
    `missed` is given, only to the command with that index.
    """

    def __init__(
        self,
        rules: Rules,
        view: View,
        delivery: Delivery = Delivery.ANSWERED,
        missed: int | None = None,
    ) -> None:
        self.view = view
        self.rules = rules
        self.delivery = delivery
        self.missed = missed
        self.told = 0

    @property
    def was_asked(self) -> bool:
        """Whether any command was sent."""
        return self.told > 0

    def tell(self, held: View, request: Command) -> tuple[View, CommandReply]:
        """[RNG-42] Apply a command unless it is lost; return the sender's new view and the reply.

        A step passes this method to the reference as its `command_fun`.
        """
        delivery = self.delivery if self.missed in {None, self.told} else Delivery.ANSWERED
        self.told += 1
        if delivery is Delivery.LOST:
            return held, Failed("lost")
        self.view, reply = self.rules.command(self.view, request)
        if delivery is Delivery.UNANSWERED:
            return held, Failed("unanswered")
        return self.rules.bring(self.view, held, request, reply), reply


def offline_plane(rules: Rules, held: View) -> ControlPlane:
    """Return a control plane that loses every command, for a step that must not use it."""
    return ControlPlane(rules, held, Delivery.LOST)


def without_guesses(front: Frontend) -> Frontend:
    """Return a copy of the frontend with its field `guessed` cleared.

    That field lists the ranges whose offset counter is a guess. Scopes in which all primaries
    answer never read it (RFR-35), so keeping it would only make equivalent states differ.
    """
    return replace(front, guessed=frozenset()) if front.guessed else front


def give_up_batch(calls: Recorder, front: Frontend, dispatch: Dispatch) -> Frontend:
    """[PRD-18] Return the frontend after it gives up a failed batch, and record the event."""
    after = calls.rules.give_up(front, dispatch.range_id, dispatch.count)
    return calls.add("give_up", {"segment": dispatch.segment_id}, front, after)


def restart_without_journal(calls: Recorder, front: Frontend, view: View) -> Frontend:
    """[RFR-28] Restart a frontend and record the event; return it without a command journal.

    A frontend needs no journal if each of its refreshes is one atomic step.
    """
    return replace(calls.restart(front, view), journal=None)
