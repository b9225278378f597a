"""The observer: turns the facts of a run into the answers that the invariants of harm judge.

It keeps what clients were told, and what each frontend has been told. From that it decides which
records a frontend owes to its consumers, and whether a request has a cause to fail. No rule of the
cluster reads these notes.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from types import SimpleNamespace
from typing import Any, NamedTuple, get_type_hints

from malachi_model.checker.invariants import facts
from malachi_model.checker.invariants.facts import Fact, size_of
from malachi_model.checker.invariants.notes import (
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
    Record,
    SegmentId,
    Skip,
    TopicName,
)

DUPLICATE = b"'"
"""Appended to the value of a record that the network delivered again: that is another record."""


class Observed(NamedTuple):
    """What the observer makes of one step."""

    history: History
    answers: tuple[Answer, ...]
    phrases: tuple[str, ...]


def observe(
    configuration: Configuration, history: History, happened: Iterable[Fact], *, is_wrong: bool
) -> Observed:
    """Take the facts of one step. `is_wrong`: the step's request has to be refused."""
    own = SimpleNamespace(**{name: getattr(history, name) for name in OF_HISTORY})
    exposures = {
        frontend: SimpleNamespace(**{name: getattr(told, name) for name in OF_EXPOSURE})
        for frontend, told in sorted(history.exposures.items())
    }
    observer = Observer(configuration, own, exposures, is_wrong=is_wrong)
    observer.take(happened)
    told = Map((name, Exposure(**vars(each))) for name, each in exposures.items())
    return Observed(History(told, **vars(own)), tuple(observer.answers), tuple(observer.phrases))


class Observer:
    """Changes the notes during one step. Each `on_` method takes one kind of fact.

    The notes are objects with the fields of a `History` and of an `Exposure`, changed in place.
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
        """Take the facts of one step."""
        for fact in happened:
            HANDLERS[type(fact)](self, fact)

    # When a request may fail

    def has_cause(self, name: str) -> bool:
        """Whether something lasting lets the requests to a frontend fail."""
        history = self.history
        return (
            history.is_disturbed
            or self.exposures[name].is_behind
            or any(who != name for who, _ in history.closing)
        )

    @property
    def may_fail(self) -> bool:
        """Whether a request to the acting frontend has a cause to fail now."""
        return self.has_failed or self.has_cause(self.name)

    def excuse(self, *, everybody: bool = False) -> None:
        """Let the produces under way fail, at each frontend that has a cause now."""
        for name, told in self.exposures.items():
            if told.unexcused and (everybody or self.has_cause(name)):
                self.expose(name, unexcused=frozenset())

    def on_faulted(self, _: facts.Faulted) -> None:
        """Excuse the requests of this step, and the produces under way at its frontend."""
        self.has_failed = True
        self.expose(self.name, unexcused=frozenset())

    def on_disturbed(self, _: facts.Disturbed) -> None:
        """Excuse every request until things have settled."""
        self.note(is_disturbed=True)
        self.excuse()

    def on_window_passed(self, _: facts.WindowPassed) -> None:
        """Count a fence that takes longer than the window as a fault."""
        if self.history.closing or self.history.fencing:
            self.on_disturbed(facts.Disturbed())

    def on_still_held(self, fact: facts.StillHeld) -> None:
        """Report the produces that wait beyond the window."""
        self.answers.append(Timeout(fact.count))

    def on_settled(self, fact: facts.Settled) -> None:
        """End the excuses: there was time for all that is owed."""
        closed_by = self.history.closed_by
        now = {each: fact.now for each, time in closed_by.items() if time is None}
        none: frozenset[tuple[str, SegmentId]] = frozenset()
        self.note(closed_by=closed_by.update(now), fencing=none, closing=none, is_disturbed=False)

    def on_changed(self, fact: facts.Changed) -> None:
        """Note that the control plane has changed without the other frontends."""
        for name, told in self.exposures.items():
            if name != self.name or not fact.is_known:
                reads = {at: each._replace(is_overtaken=True) for at, each in told.reads.items()}
                self.expose(name, is_behind=True, reads=told.reads.update(reads))
        self.excuse()

    # Produces

    def on_requested(self, fact: facts.Requested) -> None:
        """Order new records after those of their key that are acknowledged, and within a batch."""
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
        """[ROL-11] Note when a frontend has filled a segment."""
        sent = self.exposure.sent
        size = sent.get(fact.segment_id, 0) + size_of(fact.records)
        self.expose(self.name, sent=sent.set(fact.segment_id, size))
        if size >= self.configuration.options.segment_max_bytes:
            self.expect_closed(fact.segment_id)

    def on_turned_away(self, fact: facts.TurnedAway) -> None:
        """Note that the frontend has heard of a seal."""
        self.expose(self.name, refusing=self.exposure.refusing | {fact.segment_id})

    def on_aimed(self, fact: facts.Aimed) -> None:
        """Judge that the frontend does not try a segment again that it knows to be closed."""
        if refusing := self.exposure.refusing:
            self.answers.append(Retry(fact.segment_id in refusing))

    def on_stored(self, fact: facts.Stored) -> None:
        """Note where records are, and judge where a new segment lies."""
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
        """Note that the frontend owes these records, and judge the offsets that it reports."""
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
        if fact.is_closed:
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
        """Judge a failed produce: it needs a cause at some time while it was under way."""
        values, unexcused = {each.value for each in fact.records}, self.exposure.unexcused
        may_fail = fact.is_excused or self.may_fail or not values <= unexcused
        self.answers.append(Response(fact.error, may_fail, self.is_wrong))
        self.expose(self.name, unexcused=unexcused - values)

    def on_disks(self, fact: facts.OnDisks) -> None:
        """Report the acknowledged record that the fewest disks hold."""
        history = self.history
        if kept := history.acknowledged.difference(each.value for each in history.expired):
            fewest = min(fact.copies.get(each, 0) for each in kept)
            options = self.configuration.options
            self.answers.append(Holding(fewest, options.replication_factor))

    # Settings

    def on_responded(self, fact: facts.Responded) -> None:
        """Report the answer to a request."""
        self.answers.append(Response(fact.error, fact.is_excused or self.may_fail, self.is_wrong))

    def on_set(self, fact: facts.Set) -> None:
        """Note a new version of each setting."""
        for key, value in fact.values:
            earlier = self.history.settings.get(key, (None,))
            self.note(settings=self.history.settings.set(key, (*earlier, value)))
            if fact.is_confirmed:
                self.note(confirmed=self.history.confirmed.set(key, len(earlier)))
                self.expose(self.name, versions=self.exposure.versions.set(key, len(earlier)))

    def on_shown(self, fact: facts.Shown) -> None:
        """Judge each answer against the versions that the frontend may still show."""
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
        """[RNG-25] Judge that a group is sent to no retired range."""
        self.answers.append(Lookup(fact.left, (frozenset(),)))

    def on_counted(self, fact: facts.Counted) -> None:
        """Judge the count of thinly placed segments, if the frontend can know it."""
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
        """Note the brokers or racks by which the frontend has to place segments."""
        told = self.exposure
        racks = told.racks if fact.racks is None else fact.racks
        brokers = fact.brokers or told.brokers
        self.expose(self.name, brokers=brokers, racks=racks, unexcused=frozenset())

    def wish(self, spread_by: str | None) -> Wish:
        """Return how the acting frontend has to place a segment that is spread by an attribute."""
        options, told = self.configuration.options, self.exposure
        is_hard = options.placement_policy != "soft"
        replicas, least = options.replication_factor, options.min_domains
        return Wish(told.brokers, replicas, spread_by, told.racks, least, is_hard)

    def wish_for(self, topic: TopicName) -> Wish:
        """Return how the acting frontend has to place the segments of a topic."""
        policy = self.configuration.policies.get(PolicyName(str(self.policies_of(topic)[0])))
        return self.wish(
            self.configuration.options.spread_by if policy is None else policy.spread_by
        )

    def policies_of(self, topic: TopicName) -> tuple[Hashable, ...]:
        """Return the policies that the acting frontend may know of a topic, oldest first."""
        key = (topic, "policy")
        return self.history.settings.get(key, (None,))[self.exposure.versions.get(key, 0) :]

    # Segments

    def on_opened(self, fact: facts.Opened) -> None:
        """Note when a segment was opened, and how it had to be placed."""
        history, topic = self.history, fact.segment_id.range_id.topic
        self.note(opened_at=history.opened_at.set(fact.segment_id, fact.now))
        if not self.may_fail and len(self.policies_of(topic)) == 1:
            self.note(wishes=history.wishes.set(fact.segment_id, self.wish_for(topic)))

    def on_moved(self, fact: facts.Moved) -> None:
        """Forget how a segment had to be placed."""
        if fact.segment_id in self.history.wishes:
            self.note(wishes=self.history.wishes.delete(fact.segment_id))

    def on_expired(self, fact: facts.Expired) -> None:
        """Note which records have expired. Retention may overtake a produce under way."""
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
        """Note which segments are old enough to be closed."""
        for segment_id, opened_at in self.history.opened_at.items():
            if segment_id.range_id.topic == fact.topic and opened_at <= fact.opened_by:
                self.expect_closed(segment_id)

    def on_fence_sent(self, fact: facts.FenceSent) -> None:
        """Judge that a roll has a cause."""
        history = self.history
        self.answers.append(Closure(fact.segment_id in history.closed_by, is_failing=False))
        self.note(fencing=history.fencing | {(self.name, fact.segment_id)})

    def on_failover_began(self, fact: facts.FailoverBegan) -> None:
        """Judge that a failover has a cause."""
        self.answers.append(Closure(is_due=False, is_failing=fact.is_failing))

    def on_fenced(self, fact: facts.Fenced) -> None:
        """Excuse the requests to other frontends until the fence is recorded."""
        history, own = self.history, {(fact.who, fact.segment_id)}
        self.note(fencing=history.fencing - own, closing=history.closing | own)
        self.expect_closed(fact.segment_id)
        self.excuse()

    def on_fence_ended(self, fact: facts.FenceEnded) -> None:
        """Note that a fence is no longer under way."""
        history, own = self.history, {(fact.who, fact.segment_id)}
        closing = history.closing - own if fact.is_recorded else history.closing
        self.note(fencing=history.fencing - own, closing=closing)

    def expect_closed(self, segment_id: SegmentId) -> None:
        """Note that a segment has to be sealed by the time things have settled."""
        history = self.history
        if segment_id not in history.closed_by or segment_id in history.forgotten:
            forgotten = history.forgotten - {segment_id}
            self.note(closed_by=history.closed_by.set(segment_id, None), forgotten=forgotten)

    def on_healed(self, fact: facts.Healed) -> None:
        """Judge that a segment has its replicas again."""
        if not self.has_failed:
            wish = replace(self.wish(None), brokers=fact.live, min_domains=None)
            self.answers.append(Spread(fact.holders, wish))

    def on_retaining(self, fact: facts.Retaining) -> None:
        """Report what becomes of the records of each segment."""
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
        """Note what clients were told by now: the read brings it, but for unread vnodes."""
        history, told = self.history, self.exposure
        promised, confirmed = history.promised - history.expired - told.due, history.confirmed
        if fact.unread:
            promised = frozenset(one for one in promised if one.range_id.topic not in fact.unread)
            confirmed = Map(pair for pair in confirmed.items() if pair[0][0] not in fact.unread)
        reading = Reading(promised, confirmed, fact.unread is not None and told.is_behind)
        self.expose(self.name, reads=told.reads.set(fact.number, reading))

    def on_read_ended(self, fact: facts.ReadEnded) -> None:
        """Note what an installed read has brought."""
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
        """Note which records the answers of the primaries cover."""
        told = self.exposure
        self.expose(self.name, recoveries=told.recoveries.set(fact.number, told.listed))

    def on_recovery_ended(self, fact: facts.RecoveryEnded) -> None:
        """Make those records due. [RFR-23] A mute primary leaves an end that was heard before."""
        told = self.exposure
        stale = (told.ends | told.old_ends) & fact.mute
        covered = {each for each in told.recoveries[fact.number] if each.range_id not in stale}
        self.expose(
            self.name,
            due=told.due | covered,
            listed=told.listed - covered,
            ends=told.ends | fact.answered,
            recoveries=told.recoveries.delete(fact.number),
        )

    def on_restarted(self, fact: facts.Restarted) -> None:
        """Forget what the frontend was told. A fence that it had begun is left unrecorded."""
        history, told = self.history, self.exposure
        listed = history.promised - history.expired
        fresh = Exposure(told.brokers, told.racks, listed=listed, versions=history.confirmed)
        self.expose(self.name, **{name: getattr(fresh, name) for name in OF_EXPOSURE})
        self.note(forgotten=history.forgotten | fact.unfenced.intersection(history.closed_by))
        if any(who == self.name for who, _ in history.closing):
            self.on_disturbed(facts.Disturbed())

    # Consumers

    def on_consuming(self, fact: facts.Consuming) -> None:
        """Report all that a consumer has got of a topic, beside what it is owed."""
        streams = tuple(self.stream_of(fact, each) for each in fact.ranges)
        if not fact.is_judged:
            return
        history = self.history
        due, written, expired = (
            frozenset(each for each in records if each.range_id.topic == fact.topic)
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
        """Add pages to a consumer's bookmark in one range, and return all that it has there."""
        key = (fact.consumer, got.range_id)
        mark = self.history.bookmarks.get(key, Bookmark())
        records = [one for page in got.pages for one in page.records]
        new = tuple(self.told_apart(records, mark)) if records else ()
        skips = tuple(self.above_the_start(one for page in got.pages for one in page.skips))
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

    def told_apart(self, records: Iterable[Record], mark: Bookmark) -> Iterator[Record]:
        """Yield delivered records, with a mark on each that is the network's duplicate."""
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
        """Yield skips without the offsets below the first one that a topic ever had."""
        for skip in skips:
            below = self.configuration.first_offset - skip.from_offset
            if below <= 0 or skip.source_range_id.seq or skip.offsets is None:
                yield skip
            elif skip.offsets > below:
                start, left = Offset(skip.from_offset + below), Count(skip.offsets - below)
                yield replace(skip, from_offset=start, offsets=left)

    def on_fetched(self, _: facts.Fetched) -> None:
        """Ignore a read at one offset."""

    # Bookkeeping

    def on_acting(self, fact: facts.Acting) -> None:
        """Turn to a frontend."""
        self.name = fact.frontend

    def on_hole_opened(self, fact: facts.HoleOpened) -> None:
        """Note that a listed hole may explain later harm."""
        if fact.name not in self.history.holes:
            self.note(holes=self.history.holes | {fact.name})

    def on_phrase(self, fact: str) -> None:
        """Keep a phrase for the trace."""
        self.phrases.append(fact)

    @property
    def exposure(self) -> Exposure:
        """What the acting frontend has been told."""
        return self.exposures[self.name]

    def note(self, **changes: Any) -> None:  # noqa: ANN401 - fields of any type
        """Change the history."""
        vars(self.history).update(changes)

    def expose(self, name: str, **changes: Any) -> None:  # noqa: ANN401 - fields of any type
        """Change what a frontend has been told."""
        vars(self.exposures[name]).update(changes)

    def promise(self, values: set[bytes]) -> frozenset[Written]:
        """Note that a client has heard of these records, and return where they are stored."""
        found = frozenset(each for each in self.history.written if each.value in values)
        if not found <= self.history.promised:
            self.note(promised=self.history.promised | found)
        return found


HANDLERS: Mapping[type, Callable[[Observer, Any], None]] = {
    next(iter(get_type_hints(method).values())): method
    for name, method in vars(Observer).items()
    if name.startswith("on_")
}
"""By the class of a fact, the method that takes it."""
