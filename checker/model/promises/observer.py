"""The observer: turns the facts of a run into the answers that the invariants of harm check.

It records what clients were told, and what each frontend has been told. From that it decides which
records a frontend must deliver to its consumers, and whether a request has a valid reason to fail.
The cluster never reads the observer's state, so observing changes no run.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from operator import attrgetter
from types import SimpleNamespace
from typing import Any, NamedTuple, get_type_hints

from malachi_model.checker.model.promises import facts
from malachi_model.checker.model.promises.facts import Fact, size_of
from malachi_model.checker.model.promises.notes import (
    OF_EXPOSURE,
    OF_HISTORY,
    Bookmark,
    Configuration,
    Exposure,
    History,
    Reading,
)
from malachi_model.spec.answers import (
    Answer,
    Closure,
    Consumed,
    Ending,
    Holding,
    Lookup,
    Receipt,
    Response,
    Retained,
    Retry,
    Spread,
    Stream,
    Timeout,
    Written,
)
from malachi_model.spec.laws.placing import domains_of
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import MetadataUnavailable
from malachi_model.spec.truth import Wish
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    ByteSize,
    Count,
    Cursor,
    Millis,
    Offset,
    PolicyName,
    RangeId,
    Record,
    SegmentId,
    Skip,
    TopicName,
)

VALUES_OF_HISTORY, VALUES_OF_EXPOSURE = attrgetter(*OF_HISTORY), attrgetter(*OF_EXPOSURE)
DUPLICATE = b"'"
"""A suffix added to the value of a record that the network duplicated, to tell the two apart."""


class Observed(NamedTuple):
    """The observer's result for one step: new history, answers to check, and trace phrases."""

    history: History
    answers: tuple[Answer, ...]
    phrases: tuple[str, ...]


def observe(
    configuration: Configuration, history: History, happened: Iterable[Fact], *, is_wrong: bool
) -> Observed:
    """Process the facts of one step, and return the new history and the answers to check.

    `is_wrong` says that the step's request has to be refused.
    """
    own, exposures = editable(history)
    observer = Observer(configuration, own, exposures, is_wrong=is_wrong)
    observer.take(happened)
    told = history.exposures
    for name, each in exposures.items():
        if VALUES_OF_EXPOSURE(each) != VALUES_OF_EXPOSURE(told[name]):
            told = told.set(name, Exposure(**vars(each)))
    return Observed(History(told, **vars(own)), tuple(observer.answers), tuple(observer.phrases))


def editable(history: History) -> tuple[Any, dict[str, Any]]:
    """Return copies of a history and of its exposures that an `Observer` can change in place."""
    exposures = {
        name: _editable(OF_EXPOSURE, VALUES_OF_EXPOSURE(each))
        for name, each in sorted(history.exposures.items())
    }
    return _editable(OF_HISTORY, VALUES_OF_HISTORY(history)), exposures


def _editable(names: Iterable[str], values: Iterable[object]) -> SimpleNamespace:
    """Return an object that has these attributes, and can be changed in place."""
    found = SimpleNamespace()
    vars(found).update(zip(names, values, strict=True))
    return found


class Observer:
    """Updates the observer's history during one step. Each `on_` method handles one kind of fact.

    The history is held in objects with the fields of a `History` and of an `Exposure`, which are
    changed in place.
    """

    def __init__(
        self,
        configuration: Configuration,
        history: Any,  # noqa: ANN401 - see above
        exposures: Mapping[str, Any],
        *,
        is_wrong: bool,
    ) -> None:
        self.configuration, self.is_wrong = configuration, is_wrong
        self.history: History = history
        self.exposures: Mapping[str, Exposure] = exposures
        self.name = ""
        self.has_failed = False
        self.answers: list[Answer] = []
        self.phrases: list[str] = []

    def take(self, happened: Iterable[Fact]) -> None:
        """Pass each fact of one step to its handler."""
        for fact in happened:
            HANDLERS[type(fact)](self, fact)

    # When a request may fail

    def has_cause(self, name: str) -> bool:
        """Return whether a frontend has a valid reason to fail requests, such as a stale view."""
        history = self.history
        return (
            history.is_disturbed
            or self.exposures[name].is_behind
            or any(who != name for who, _ in history.closing)
        )

    @property
    def may_fail(self) -> bool:
        """Whether the frontend that runs this step has a valid reason to fail a request now."""
        return self.has_failed or self.has_cause(self.name)

    def excuse(self, *, everybody: bool = False) -> None:
        """Allow the pending produces to fail at each frontend that has a valid reason.

        A lasting fault or a stale view is such a reason. With `everybody`, they may fail at all
        frontends.
        """
        for name, told in self.exposures.items():
            if told.unexcused and (everybody or self.has_cause(name)):
                self.expose(name, unexcused=frozenset())

    def on_faulted(self, _: facts.Faulted) -> None:
        """Allow this step's requests, and the pending produces of its frontend, to fail."""
        self.has_failed = True
        self.expose(self.name, unexcused=frozenset())

    def on_disturbed(self, _: facts.Disturbed) -> None:
        """Allow every request to fail until the cluster has settled."""
        self.note(is_disturbed=True)
        self.excuse()

    def on_window_passed(self, _: facts.WindowPassed) -> None:
        """Treat a fence that is still pending after its timeout as a fault."""
        if self.history.closing or self.history.fencing:
            self.on_disturbed(facts.Disturbed())

    def on_still_held(self, fact: facts.StillHeld) -> None:
        """Tell the invariants how many produces still wait after the fence's timeout."""
        self.answers.append(Timeout(fact.count))

    def on_settled(self, fact: facts.Settled) -> None:
        """Handle the end of all faults: from now on, requests must succeed again.

        Each segment that was waiting to be sealed must be sealed by now.
        """
        closed_by = self.history.closed_by
        now = {each: fact.now for each, time in closed_by.items() if time is None}
        none: frozenset[tuple[str, SegmentId]] = frozenset()
        self.note(closed_by=closed_by.update(now), fencing=none, closing=none, is_disturbed=False)

    def on_changed(self, fact: facts.Changed) -> None:
        """Mark a frontend's view as stale if it does not know of a change at the control plane."""
        for name, told in self.exposures.items():
            if name != self.name or not fact.is_known:
                reads = {at: each._replace(is_overtaken=True) for at, each in told.reads.items()}
                self.expose(name, is_behind=True, reads=told.reads.update(reads))
        self.excuse()

    # Produces

    def on_requested(self, fact: facts.Requested) -> None:
        """Record the order in which newly produced records must be delivered, for each key.

        They come after the acknowledged records of their key, and keep their order within the
        batch.
        """
        history, pairs = self.history, set[tuple[bytes, bytes]]()
        earlier = [(key, value) for topic, key, value in history.newest if topic == fact.topic]
        for record in fact.records:
            pairs |= {(value, record.value) for key, value in earlier if key == record.key}
            earlier.append((record.key, record.value))
        if pairs:
            self.note(order=history.order | pairs)
        wish = self.wish_for(fact.topic)
        has_no_place = wish.is_hard and domains_of(wish.brokers, wish) < (wish.min_domains or 0)
        if not (self.may_fail or has_no_place):
            values = {each.value for each in fact.records}
            self.expose(self.name, unexcused=self.exposure.unexcused | values)

    def on_sent(self, fact: facts.Sent) -> None:
        """[ROL-11] Add up the bytes sent to a segment, and expect a seal once it is full."""
        sent = self.exposure.sent
        size = sent.get(fact.segment_id, 0) + size_of(fact.records)
        self.expose(self.name, sent=sent.set(fact.segment_id, size))
        if size >= self.configuration.options.segment_max_bytes:
            self.expect_closed(fact.segment_id)

    def on_turned_away(self, fact: facts.TurnedAway) -> None:
        """Record that a sealed segment has refused a batch of this step's frontend."""
        self.expose(self.name, refusing=self.exposure.refusing | {fact.segment_id})

    def on_aimed(self, fact: facts.Aimed) -> None:
        """Tell the invariants whether the frontend retries a segment that it knows is sealed."""
        if refusing := self.exposure.refusing:
            self.answers.append(Retry(fact.segment_id in refusing))

    def on_stored(self, fact: facts.Stored) -> None:
        """Record where records are stored; give a new segment's replicas to the invariants."""
        history, segment_id = self.history, fact.segment_id
        position, keyspace = self.configuration.options.position_fun, self.configuration.keyspace
        mark = DUPLICATE if fact.is_duplicate else b""
        stored = {
            Written(
                each.value + mark,
                position(each.key, keyspace),
                segment_id.range_id,
                Offset(each.offset or 0),
                replace(each, value=each.value + mark) if mark else each,
            )
            for each in fact.records
        }
        self.note(written=history.written | stored)
        if fact.now is not None:
            self.note(written_at=history.written_at.set(segment_id, fact.now))
        if (wish := history.wishes.get(segment_id)) is not None:
            self.note(wishes=history.wishes.delete(segment_id))
            if fact.holders is not None and not self.may_fail:
                self.answers.append(Spread(fact.holders, wish))

    def on_acknowledged(self, fact: facts.Acknowledged) -> None:
        """Record that the frontend must deliver these records, and check their offsets."""
        self.answers.append(Response("", self.may_fail, self.is_wrong))
        history, told = self.history, self.exposure
        values = {each.value for each in fact.records}
        self.expose(self.name, unexcused=told.unexcused - values)
        if values & history.deleted:
            return
        stored = self.promise(values)
        followed = {first for first, second in history.order if second in values}
        topics = {each.range_id.topic for each in stored}
        added = {(topic, each.key, each.value) for topic in topics for each in fact.records}
        newest = frozenset(each for each in history.newest | added if each[2] not in followed)
        self.note(acknowledged=history.acknowledged | values, newest=newest)
        heard = {each.range_id for each in stored} - told.ends
        if waiting := {each for each in self.awaiting_an_end() if each.range_id in heard}:
            self.postpone(
                each
                for each in waiting
                if all(each.offset > one.offset for one in stored if one.range_id == each.range_id)
                if fact.closed_at is None or each.offset < fact.closed_at
            )
        if fact.closed_at is not None:
            self.expose(self.name, due=told.due | stored, old_ends=told.old_ends | heard)
        else:
            self.expose(self.name, due=told.due | stored, ends=told.ends | heard)
        reported = frozenset(
            (each.range_id, offset)
            for each in fact.placements
            for offset in range(each.first, min(each.last, each.first + len(values)) + 1)
        )
        self.answers.append(
            Receipt(reported, frozenset((each.range_id, each.offset) for each in stored))
        )

    def on_refused(self, fact: facts.Refused) -> None:
        """Tell the invariants that a produce failed, and whether it was allowed to fail.

        It was allowed to fail if there was a valid reason, such as a fault, at any time while it
        was pending.
        """
        values, unexcused = {each.value for each in fact.records}, self.exposure.unexcused
        may_fail = fact.is_excused or self.may_fail or not values <= unexcused
        self.answers.append(Response(fact.error, may_fail, self.is_wrong))
        self.expose(self.name, unexcused=unexcused - values)

    def on_disks(self, fact: facts.OnDisks) -> None:
        """Tell the invariants the lowest number of copies that any acknowledged record has."""
        history = self.history
        if kept := history.acknowledged.difference(each.value for each in history.expired):
            fewest = min(fact.copies.get(each, 0) for each in kept)
            options = self.configuration.options
            self.answers.append(Holding(fewest, options.replication_factor))

    # Settings

    def on_responded(self, fact: facts.Responded) -> None:
        """Tell the invariants a request's response, and whether the request was allowed to fail."""
        self.answers.append(Response(fact.error, fact.is_excused or self.may_fail, self.is_wrong))

    def on_set(self, fact: facts.Set) -> None:
        """Record a new version of each keyspace, policy or position that a request may have set."""
        for key, value in fact.values:
            earlier = self.history.settings.get(key, (None,))
            self.note(settings=self.history.settings.set(key, (*earlier, value)))
            if fact.is_confirmed:
                self.note(confirmed=self.history.confirmed.set(key, len(earlier)))
                self.expose(self.name, versions=self.exposure.versions.set(key, len(earlier)))

    def on_shown(self, fact: facts.Shown) -> None:
        """Tell the invariants each value that a lookup returned, and the allowed values.

        A keyspace, policy or position must not be older than the version that the frontend has been
        told.
        """
        versions = self.exposure.versions
        for key, answer in fact.values:
            oldest = versions.get(key, 0)
            allowed = self.history.settings.get(key, (None,))[oldest:]
            self.answers.append(Lookup(answer, allowed))
            if answer in allowed[1:]:
                versions = versions.set(key, oldest + allowed.index(answer))
            if allowed != (None,) or answer is not None:
                is_cursor = isinstance(answer, Cursor)
                shown = "{}.{}".format(*answer) if is_cursor else str(answer).lower()  # type: ignore[misc]
                self.phrases.append(f"{key[1]} of {key[0]}: {shown}")
        self.expose(self.name, versions=versions)

    def on_pruned(self, fact: facts.Pruned) -> None:
        """[RNG-25] Tell the invariants in which split or merged ranges a group has positions.

        After a commit there must be none.
        """
        self.answers.append(Lookup(fact.left, (frozenset(),)))

    def on_counted(self, fact: facts.Counted) -> None:
        """Pass a frontend's count of segments on too few racks to the invariants.

        The count is not checked while the frontend's view may be stale, or after a fault.
        """
        if self.may_fail:
            return
        options = self.configuration.options
        wish = self.wish(options.spread_by)
        least = wish.min_domains or 0
        thin = Counter(topic for topic, held in fact.placed if domains_of(held, wish) < least)
        self.answers.append(Lookup(fact.thin, (Map(thin),)))
        if options.spread_by:
            self.phrases.append(f"thin segments: {sum(fact.thin.values())}")

    def on_informed(self, fact: facts.Informed) -> None:
        """Record the brokers or racks that the frontend must use to place new segments."""
        told = self.exposure
        racks = told.racks if fact.racks is None else fact.racks
        brokers = fact.brokers or told.brokers
        self.expose(self.name, brokers=brokers, racks=racks, unexcused=frozenset())

    def wish(self, spread_by: str | None) -> Wish:
        """Return the rules by which this step's frontend must place a segment's replicas.

        `spread_by` is the broker attribute, such as the rack, in which the replicas should differ.
        """
        options, told = self.configuration.options, self.exposure
        is_hard = options.placement_policy != "soft"
        replicas, least = options.replication_factor, options.min_domains
        return Wish(told.brokers, replicas, spread_by, told.racks, least, is_hard)

    def wish_for(self, topic: TopicName) -> Wish:
        """Return the rules by which this step's frontend must place the replicas of a topic."""
        policy = self.configuration.policies.get(PolicyName(str(self.policies_of(topic)[0])))
        return self.wish(
            self.configuration.options.spread_by if policy is None else policy.spread_by
        )

    def policies_of(self, topic: TopicName) -> tuple[Hashable, ...]:
        """Return the policies of a topic that this step's frontend may know, oldest first."""
        key = (topic, "policy")
        return self.history.settings.get(key, (None,))[self.exposure.versions.get(key, 0) :]

    # Segments

    def on_opened(self, fact: facts.Opened) -> None:
        """Record a new segment's opening time and its placement requirements."""
        history, topic = self.history, fact.segment_id.range_id.topic
        self.note(opened_at=history.opened_at.set(fact.segment_id, fact.now))
        if not self.may_fail and len(self.policies_of(topic)) == 1:
            self.note(wishes=history.wishes.set(fact.segment_id, self.wish_for(topic)))

    def on_moved(self, fact: facts.Moved) -> None:
        """Drop the placement requirements of a segment whose replicas were changed."""
        if fact.segment_id in self.history.wishes:
            self.note(wishes=self.history.wishes.delete(fact.segment_id))

    def on_expired(self, fact: facts.Expired) -> None:
        """Record the expired records, and allow all pending produces to fail.

        They may fail because retention can remove a segment while a produce is in progress.
        """
        history, range_id = self.history, fact.segment_id.range_id
        places = {(each.value, each.offset) for each in fact.records}
        gone = {
            each
            for each in history.written
            if each.range_id == range_id
            and (each.value.removesuffix(DUPLICATE), each.offset) in places
        }
        self.note(expired=history.expired | gone)
        self.excuse(everybody=True)

    def on_topic_deleted(self, fact: facts.TopicDeleted) -> None:
        """Forget the records of a topic."""
        history = self.history
        gone = frozenset(each for each in history.written if each.range_id.topic == fact.topic)
        values = {each.value for each in gone}
        self.note(
            written=history.written - gone,
            promised=history.promised - gone,
            expired=history.expired - gone,
            acknowledged=history.acknowledged - values,
            deleted=history.deleted | values,
            bookmarks=Map(
                pair for pair in history.bookmarks.items() if pair[0][1].topic != fact.topic
            ),
            newest=frozenset(each for each in history.newest if each[0] != fact.topic),
        )
        for name, told in self.exposures.items():
            reads = {at: e._replace(promised=e.promised - gone) for at, e in told.reads.items()}
            recoveries = Map((at, each - gone) for at, each in told.recoveries.items())
            self.expose(name, due=told.due - gone, listed=told.listed - gone)
            self.expose(name, reads=Map(reads), recoveries=recoveries)
        self.excuse(everybody=True)
        # A topic that is created again begins without policy and without positions.
        forgotten = [key for key in self.history.settings if key[0] == fact.topic]
        self.on_set(facts.Set(tuple((key, None) for key in sorted(forgotten)), is_confirmed=False))
        latest = {key: len(self.history.settings[key]) - 1 for key in forgotten}
        self.note(confirmed=self.history.confirmed.update(latest))

    def on_swept(self, fact: facts.Swept) -> None:
        """Require a seal for each segment of the topic that is old enough to be rolled by age."""
        for segment_id, opened_at in self.history.opened_at.items():
            if segment_id.range_id.topic == fact.topic and opened_at <= fact.opened_by:
                self.expect_closed(segment_id)

    def on_fence_sent(self, fact: facts.FenceSent) -> None:
        """Tell the invariants that a fence was sent, and whether its segment was due to close."""
        history = self.history
        self.answers.append(Closure(fact.segment_id in history.closed_by, is_failing=False))
        self.note(fencing=history.fencing | {(self.name, fact.segment_id)})

    def on_failover_began(self, fact: facts.FailoverBegan) -> None:
        """Tell the invariants that a failover began, and whether the segment was really failing."""
        self.answers.append(Closure(is_due=False, is_failing=fact.is_failing))

    def on_fenced(self, fact: facts.Fenced) -> None:
        """Allow requests to other frontends to fail until this fence's seal is recorded."""
        history, own = self.history, {(fact.who, fact.segment_id)}
        self.note(fencing=history.fencing - own, closing=history.closing | own)
        self.expect_closed(fact.segment_id)
        self.excuse()

    def on_fence_ended(self, fact: facts.FenceEnded) -> None:
        """Record that a fence is no longer under way.

        If it fails after an earlier fence of the sender has closed the segment, the fault lasts:
        the segment refuses batches, and the sender waits for no answer.
        """
        history, own = self.history, {(fact.who, fact.segment_id)}
        if fact.is_given_up and own <= history.closing:
            self.on_disturbed(facts.Disturbed())
        closing = history.closing - own if fact.is_recorded else history.closing
        self.note(fencing=history.fencing - own, closing=closing)

    def expect_closed(self, segment_id: SegmentId) -> None:
        """Record that a segment must be sealed by the time the cluster has settled."""
        history = self.history
        if segment_id not in history.closed_by or segment_id in history.forgotten:
            forgotten = history.forgotten - {segment_id}
            self.note(closed_by=history.closed_by.set(segment_id, None), forgotten=forgotten)

    def on_healed(self, fact: facts.Healed) -> None:
        """Give a healed segment's replicas to the invariants, unless this step had a fault."""
        if not self.has_failed:
            wish = replace(self.wish(None), brokers=fact.live, min_domains=None)
            self.answers.append(Spread(fact.holders, wish))

    def on_retaining(self, fact: facts.Retaining) -> None:
        """Tell the invariants, for each segment, whether retention keeps or removes it."""
        history, sizes = self.history, dict(fact.sizes)
        may_fail = self.may_fail or None in history.closed_by.values()
        for segment_id in filter(history.written_at.__contains__, sizes):
            later = (
                each
                for each in sizes
                if each >= segment_id and each.range_id == segment_id.range_id
                if each in history.closed_by and each not in history.forgotten
            )
            is_forgotten = segment_id in history.forgotten
            closed_by = None if is_forgotten else history.closed_by.get(segment_id)
            retained = Retained(
                is_removed=segment_id in fact.chosen,
                age=Millis(fact.now - history.written_at[segment_id]),
                size=ByteSize(sum(sizes.get(each, 0) for each in later)),
                closed_for=None if closed_by is None else Millis(fact.now - closed_by),
                max_age=fact.max_age,
                max_bytes=fact.max_bytes,
                may_fail=may_fail,
            )
            self.answers.append(retained)

    # What a frontend owes

    def on_read_began(self, fact: facts.ReadBegan) -> None:
        """Record which acknowledged records and settings a new refresh will show the frontend.

        Topics are left out if their vnode (a shard of the control plane) did not answer.
        """
        history, told = self.history, self.exposure
        promised, confirmed = history.promised - history.expired - told.due, history.confirmed
        if fact.unread:
            promised = frozenset(one for one in promised if one.range_id.topic not in fact.unread)
            confirmed = Map(pair for pair in confirmed.items() if pair[0][0] not in fact.unread)
        reading = Reading(promised, confirmed, fact.unread is not None and told.is_behind)
        self.expose(self.name, reads=told.reads.set(fact.number, reading))

    def on_read_ended(self, fact: facts.ReadEnded) -> None:
        """Add the results of a finished refresh to the record of what the frontend knows."""
        told = self.exposure
        reading, held = told.reads[fact.number], told.versions
        self.expose(self.name, reads=told.reads.delete(fact.number))
        if fact.is_installed:
            newer = {
                key: each for key, each in reading.confirmed.items() if each > held.get(key, 0)
            }
            self.expose(
                self.name,
                versions=held.update(newer),
                is_behind=reading.is_overtaken,
                refusing=frozenset(),
                listed=(told.listed | reading.promised) - told.due,
            )

    def on_recovery_began(self, fact: facts.RecoveryBegan) -> None:
        """Record which records the frontend must deliver once it learns where its ranges end."""
        told = self.exposure
        asked_for = told.listed | self.awaiting_an_end()
        self.expose(self.name, recoveries=told.recoveries.set(fact.number, asked_for))

    def on_recovery_ended(self, fact: facts.RecoveryEnded) -> None:
        """Require the frontend to deliver the records up to the range ends that it just learned.

        [RFR-23] A range is left out if its primary did not answer, and the frontend keeps an end
        that it learned earlier.
        """
        told = self.exposure
        stale = (told.ends | told.old_ends) & fact.mute
        covered = {each for each in told.recoveries[fact.number] if each.range_id not in stale}
        self.postpone(
            each for each in self.awaiting_an_end() - covered if each.range_id in fact.answered
        )
        self.expose(
            self.name,
            due=told.due | covered,
            listed=told.listed - covered,
            ends=told.ends | fact.answered,
            recoveries=told.recoveries.delete(fact.number),
        )

    def awaiting_an_end(self) -> frozenset[Written]:
        """[RFR-22] Return the records that are due in ranges whose end the frontend never learned.

        The primaries did not answer, so the frontend must refuse reads instead of leaving them out.
        """
        told = self.exposure
        known = told.ends | told.old_ends
        return frozenset(each for each in told.due if each.range_id not in known)

    def postpone(self, records: Iterable[Written]) -> None:
        """[RFR-23] Make records that were awaiting an end due only after the next recovery.

        The first end that the frontend learns may be older than the unanswered question. It keeps
        that end, exactly as if the answer had come first. Records in later segments stay due,
        because an answer from a closed segment is not the end of the range (PRD-24).
        """
        if later := frozenset(records):
            told = self.exposure
            self.expose(self.name, due=told.due - later, listed=told.listed | later)

    def on_restarted(self, fact: facts.Restarted) -> None:
        """Reset the observer's record of what a frontend knows, after the frontend restarts.

        A fence whose answer the frontend had not yet recorded counts as a lasting fault.
        """
        history, told = self.history, self.exposure
        listed = history.promised - history.expired
        fresh = Exposure(told.brokers, told.racks, listed=listed, versions=history.confirmed)
        self.expose(self.name, **{name: getattr(fresh, name) for name in OF_EXPOSURE})
        self.note(forgotten=history.forgotten | fact.unfenced.intersection(history.closed_by))
        if any(who == self.name for who, _ in history.closing):
            self.on_disturbed(facts.Disturbed())

    # Consumers

    def on_consuming(self, fact: facts.Consuming) -> None:
        """Tell the invariants which records a consumer got from a topic, and which it must get."""
        streams = tuple(self.stream_of(fact, each) for each in fact.ranges)
        if not fact.is_judged:
            return
        history = self.history
        due, written, expired = (
            records.difference([each for each in records if each.range_id.topic != fact.topic])
            for records in (self.exposure.due, history.written, history.expired)
        )
        given = {record.value for each in streams for record in each.records}
        missing = sorted(each.value.decode() for each in due - expired if each.value not in given)
        if missing and all(each.ended == "caught up" for each in streams):
            self.phrases.append(f"not delivered: {' '.join(missing)}")
        if not fact.has_ancestors:
            active = {each.range_id for each in streams}
            due = frozenset(each for each in due if each.range_id in active)
        longest = max((len(page.records) for each in fact.ranges for page in each.pages), default=0)
        self.answers.append(
            Consumed(streams, due, written, expired, history.order, fact.budget, longest)
        )

    def stream_of(self, fact: facts.Consuming, got: facts.Pages) -> Stream:
        """Add new pages to what a consumer has received from one range, and return all of it."""
        key = (fact.consumer, got.range_id)
        mark = self.history.bookmarks.get(key, Bookmark())
        records = [one for page in got.pages for one in page.records]
        new = tuple(self.told_apart(records, mark)) if records else ()
        skips = tuple(self.above_the_start(one for page in got.pages for one in page.skips))
        skips = tuple(each for each in skips if not self.is_deleted(each.source_range_id))
        cursor = got.pages[-1].cursor if got.pages else mark.cursor
        mark = Bookmark(cursor, mark.records + new, mark.skips + skips)
        if fact.consumer:
            self.note(bookmarks=self.history.bookmarks.set(key, mark))
        if new:
            self.promise({each.value for each in new})
        is_paused = got.is_elsewhere or (fact.is_once and new)
        ended: Ending = "error" if got.error else "paused" if is_paused else "caught up"
        is_unheard = got.error == MetadataUnavailable.name and not (
            self.exposure.ends.issuperset(got.sources)
        )
        return Stream(
            got.range_id,
            got.positions,
            mark.records,
            mark.skips if fact.has_skips else None,
            "never" if got.is_endless else ended,
            self.may_fail or is_unheard,
        )

    def is_deleted(self, range_id: RangeId) -> bool:
        """Return whether this frontend serves a range that was deleted, and has not heard of that.

        The observer has forgotten which of its records had expired, so it cannot check a skip.
        """
        key, history = (range_id.topic, "keys"), self.history
        unheard = history.settings.get(key, ())[self.exposure.versions.get(key, 0) + 1 :]
        return None in unheard and all(each.range_id != range_id for each in history.written)

    def told_apart(self, records: Iterable[Record], mark: Bookmark) -> Iterator[Record]:
        """Yield the delivered records, with a suffix on the value of each network duplicate."""
        written = self.history.written
        duplicates = {(one.value, one.offset) for one in written if one.value.endswith(DUPLICATE)}
        if duplicates:
            duplicates -= {(each.value, each.offset) for each in mark.records}
        for record in records:
            if duplicates and (place := (record.value + DUPLICATE, record.offset)) in duplicates:
                duplicates.remove(place)
                yield replace(record, value=place[0])
            else:
                yield record

    def above_the_start(self, skips: Iterable[Skip]) -> Iterator[Skip]:
        """Yield the skips (reported gaps), without any offsets below the topic's first offset."""
        for skip in skips:
            below = self.configuration.first_offset - skip.from_offset
            if below <= 0 or skip.source_range_id.seq or skip.offsets is None:
                yield skip
            elif skip.offsets > below:
                start, left = Offset(skip.from_offset + below), Count(skip.offsets - below)
                yield replace(skip, from_offset=start, offsets=left)

    def on_fetched(self, _: facts.Fetched) -> None:
        """Ignore a read at one offset: no invariant of harm checks it."""

    # Bookkeeping

    def on_acting(self, fact: facts.Acting) -> None:
        """Note which frontend the following facts are about."""
        self.name = fact.frontend

    def on_hole_opened(self, fact: facts.HoleOpened) -> None:
        """Record that a known hole was triggered, so that it may explain later violations."""
        if fact.unless_heard and fact.unless_heard in self.exposure.ends | self.exposure.old_ends:
            return
        if fact.name not in self.history.holes:
            self.note(holes=self.history.holes | {fact.name})

    def on_phrase(self, fact: str) -> None:
        """Add a phrase to the step's description in the trace."""
        self.phrases.append(fact)

    @property
    def exposure(self) -> Exposure:
        """The record of what this step's frontend has been told."""
        return self.exposures[self.name]

    def note(self, **changes: Any) -> None:  # noqa: ANN401 - fields of any type
        """Update the given fields of the observer's history."""
        vars(self.history).update(changes)

    def expose(self, name: str, **changes: Any) -> None:  # noqa: ANN401 - fields of any type
        """Set the given fields of a frontend's `Exposure`, the record of what it has been told."""
        vars(self.exposures[name]).update(changes)

    def promise(self, values: set[bytes]) -> frozenset[Written]:
        """Mark the records with these values as known to a client, and return those records."""
        found = frozenset(each for each in self.history.written if each.value in values)
        if not found <= self.history.promised:
            self.note(promised=self.history.promised | found)
        return found


HANDLERS: Mapping[type, Callable[[Observer, Any], None]] = {
    next(iter(get_type_hints(method).values())): method
    for name, method in vars(Observer).items()
    if name.startswith("on_")
}
"""The handler method for each class of fact."""
