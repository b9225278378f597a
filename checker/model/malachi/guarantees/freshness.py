"""Follows what each frontend has heard, and so which records it owes its consumers.

A record is `promised` once a client knows of it. At a frontend, a refresh makes it `listed`, and
the next recovery makes it `due`: the frontend must then deliver it. The last two are fields of the
frontend's *exposure*, which `observer.expose` updates.
"""

from collections.abc import Iterable

from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.guarantees.excuses import MUTE_PRIMARY, on_disturbed
from malachi_model.checker.model.malachi.guarantees.notes import OF_EXPOSURE, Exposure, Reading
from malachi_model.checker.model.malachi.guarantees.observation import Observation
from malachi_model.spec.answers import Written
from malachi_model.spec.maps import Map


def on_read_began(observer: Observation, fact: facts.ReadBegan) -> None:
    """Record which acknowledged records and settings a new refresh will show the frontend.

    Topics are left out if their vnode (a shard of the control plane) did not answer.
    """
    history, told = observer.history, observer.exposure
    promised, confirmed = history.promised - history.expired - told.due, history.confirmed
    if fact.unread:
        promised = frozenset(one for one in promised if one.range_id.topic not in fact.unread)
        # `confirmed` maps each (topic, setting) to its latest confirmed version.
        confirmed = Map(pair for pair in confirmed.items() if pair[0][0] not in fact.unread)
    reading = Reading(promised, confirmed, fact.unread is not None and told.is_behind)
    observer.expose(observer.name, reads=told.reads.set(fact.number, reading))


def on_read_ended(observer: Observation, fact: facts.ReadEnded) -> None:
    """Forget a finished control plane read; if it became the view, record what it showed."""
    told = observer.exposure
    reading, held = told.reads[fact.number], told.versions
    observer.expose(observer.name, reads=told.reads.delete(fact.number))
    if fact.is_installed:
        newer = {key: each for key, each in reading.confirmed.items() if each > held.get(key, 0)}
        observer.expose(
            observer.name,
            versions=held.update(newer),
            is_behind=reading.is_overtaken,
            refusing=frozenset(),
            listed=(told.listed | reading.promised) - told.due,
        )


def on_recovery_began(observer: Observation, fact: facts.RecoveryBegan) -> None:
    """Record which records the frontend must deliver once it learns where its ranges end."""
    told = observer.exposure
    asked_for = told.listed | due_without_end(observer)
    observer.expose(observer.name, recoveries=told.recoveries.set(fact.number, asked_for))


def on_recovery_ended(observer: Observation, fact: facts.RecoveryEnded) -> None:
    """Require the frontend to deliver the records up to the range ends that it just learned.

    [RFR-23] A range is left out if its primary did not answer, and the frontend keeps an end
    that it learned earlier.
    """
    told = observer.exposure
    stale = {each for each in fact.mute if MUTE_PRIMARY.applies(observer, observer.name, each)}
    covered = {each for each in told.recoveries[fact.number] if each.range_id not in stale}
    heard = fact.answered | fact.unconfirmed
    due = [each for each in due_without_end(observer) - covered if each.range_id in heard]
    defer_records(observer, due)
    observer.expose(
        observer.name,
        due=told.due | covered,
        listed=told.listed - covered,
        ends=told.ends | fact.answered,
        old_ends=told.old_ends | (fact.unconfirmed - told.ends),
        unconfirmed=(told.unconfirmed - fact.answered) | fact.unconfirmed,
        recoveries=told.recoveries.delete(fact.number),
    )


def on_recovery_discarded(observer: Observation, fact: facts.RecoveryDiscarded) -> None:
    """Forget a recovery that has told the frontend nothing."""
    observer.expose(observer.name, recoveries=observer.exposure.recoveries.delete(fact.number))


def due_without_end(observer: Observation) -> frozenset[Written]:
    """[RFR-22] Return the records that the frontend must deliver from ranges of unknown end.

    The frontend must refuse reads of these ranges, and may not leave the records out.
    """
    told = observer.exposure
    known = told.ends | told.old_ends
    return frozenset(each for each in told.due if each.range_id not in known)


def defer_records(observer: Observation, records: Iterable[Written]) -> None:
    """[RFR-23] Let the frontend withhold these records until its next recovery has ended.

    The first end that the frontend learns may be older than the unanswered question. It keeps
    that end, exactly as if the answer had come first. Records in later segments stay due,
    because an answer from a closed segment is not the end of the range (PRD-24).
    """
    if later := frozenset(records):
        told = observer.exposure
        observer.expose(observer.name, due=told.due - later, listed=told.listed | later)


def on_restarted(observer: Observation, fact: facts.Restarted) -> None:
    """Reset what a restarted frontend knows, and stop requiring the seals that it may forget.

    A fence whose answer the frontend had not yet recorded counts as a lasting fault.
    """
    history, told = observer.history, observer.exposure
    listed = history.promised - history.expired
    fresh = Exposure(told.brokers, told.racks, listed=listed, versions=history.confirmed)
    observer.expose(observer.name, **{name: getattr(fresh, name) for name in OF_EXPOSURE})
    observer.update(forgotten=history.forgotten | fact.unfenced.intersection(history.closed_by))
    if any(who == observer.name for who, _ in history.closing):
        on_disturbed(observer, facts.Disturbed())
