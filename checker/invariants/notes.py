"""What the observer notes of a run."""

from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass, fields
from typing import Any, NamedTuple

from malachi_model.checker.invariants.facts import Setting
from malachi_model.reference.frontend import Options
from malachi_model.spec.answers import (
    Written,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.truth import Wish
from malachi_model.spec.vocabulary import (
    START,
    Attributes,
    Broker,
    ConsumeCursor,
    Millis,
    PolicyName,
    RangeId,
    Record,
    SegmentId,
    Skip,
    TopicName,
    TopicPolicy,
)


class Configuration(NamedTuple):
    """What the operator of the cluster has set."""

    options: Options
    policies: Map[PolicyName, TopicPolicy]
    keyspace: int
    first_offset: int = 0
    """Where the first range of a topic begins. A skip below it reports no record."""


class Bookmark(NamedTuple):
    """How far a consumer has come in one range, and all that it got there."""

    cursor: ConsumeCursor = START
    records: tuple[Record, ...] = ()
    skips: tuple[Skip, ...] = ()


class Reading(NamedTuple):
    """What a read of the control plane brings once it is installed."""

    promised: frozenset[Written]
    confirmed: Map[Setting, int]
    is_overtaken: bool
    """Whether others have changed segments or ranges that it does not show."""


@dataclass(frozen=True, slots=True)
class Exposure:
    """What a frontend has been told, and so what its clients may expect of it.

    It follows from the messages that reached the frontend, never from what it made of them.
    """

    brokers: tuple[Broker, ...]
    racks: Map[Broker, Attributes]
    due: frozenset[Written] = frozenset()
    """The records that it owes to its consumers."""
    listed: frozenset[Written] = frozenset()
    """Records in a read that it has installed. They are due after its next recovery."""
    ends: frozenset[RangeId] = frozenset()
    """The ranges whose end it has heard."""
    old_ends: frozenset[RangeId] = frozenset()
    """Those whose end it heard from a segment that was closed by then, and may ignore (PRD-24)."""
    versions: Map[Setting, int] = Map()
    """The oldest version of each setting that it may still show."""
    sent: Map[SegmentId, int] = Map()
    """The bytes that it has sent to each segment, where size rolls segments."""
    is_behind: bool = False
    """Whether others changed segments or ranges since the read that it installed last."""
    reads: Map[int, Reading] = Map()
    recoveries: Map[int, frozenset[Written]] = Map()
    """For each recovery under way, the records that it makes due."""
    refusing: frozenset[SegmentId] = frozenset()
    """The sealed segments that have refused a batch of it since it installed a read."""
    unexcused: frozenset[bytes] = frozenset()
    """The records that it is producing, and that have had no cause to fail so far."""


@dataclass(frozen=True, slots=True)
class History:
    """All that the observer has noted."""

    exposures: Map[str, Exposure]
    written: frozenset[Written] = frozenset()
    acknowledged: frozenset[bytes] = frozenset()
    promised: frozenset[Written] = frozenset()
    """What was acknowledged or delivered."""
    expired: frozenset[Written] = frozenset()
    deleted: frozenset[bytes] = frozenset()
    """The records that went with their topic."""
    order: frozenset[tuple[bytes, bytes]] = frozenset()
    """Pairs of records of one key, of which the first has to be delivered first."""
    newest: frozenset[tuple[TopicName, bytes | None, bytes]] = frozenset()
    """With its topic and key, each acknowledged record that no acknowledged one has to follow."""
    bookmarks: Map[tuple[str, RangeId], Bookmark] = Map()
    """By consumer and range."""
    settings: Map[Setting, tuple[Hashable, ...]] = Map()
    """Every version of each, also those whose command got no answer. Version 0 is `None`."""
    confirmed: Map[Setting, int] = Map()
    wishes: Map[SegmentId, Wish] = Map()
    """How each segment that has no record yet had to be placed."""
    opened_at: Map[SegmentId, Millis] = Map()
    written_at: Map[SegmentId, Millis] = Map()
    closed_by: Map[SegmentId, Millis | None] = Map()
    """Segments that are full, old or fenced, with the time by which each had to be sealed; None
    until things have settled."""
    forgotten: frozenset[SegmentId] = frozenset()
    """Those whose roll a restart may have dropped. They wait for the next cause to roll."""
    fencing: frozenset[tuple[str, SegmentId]] = frozenset()
    """Who has sent a fence that has not arrived yet."""
    closing: frozenset[tuple[str, SegmentId]] = frozenset()
    """Who has fenced a segment, and has not recorded the answer yet."""
    is_disturbed: bool = False
    """Whether a fault has left something behind since things last settled."""
    holes: frozenset[str] = frozenset()
    """The holes of the documented protocol that have opened in this run."""


def first_history(
    configuration: Configuration, frontends: Iterable[str], topics: Iterable[TopicName]
) -> History:
    """Return the notes on a cluster whose frontends know these empty topics."""
    options, keys = configuration.options, [(topic, "keys") for topic in topics]
    told = Exposure(
        options.brokers, options.broker_attributes, versions=Map(dict.fromkeys(keys, 1))
    )
    return History(
        Map(dict.fromkeys(frontends, told)),
        settings=Map(dict.fromkeys(keys, (None, configuration.keyspace))),
        confirmed=told.versions,
    )


OF_HISTORY = tuple(each.name for each in fields(History))[1:]
"""The fields of a history beside its exposures."""
OF_EXPOSURE = tuple(each.name for each in fields(Exposure))


def flattened(history: History) -> list[Hashable]:
    """Return the fields of a history, and then those of each exposure, by frontend."""
    found = [getattr(history, name) for name in OF_HISTORY]
    for _, told in sorted(history.exposures.items()):
        found += [getattr(told, name) for name in OF_EXPOSURE]
    return found


def history_of(values: Sequence[Any], frontends: Iterable[str]) -> History:
    """Return the history that was flattened to these values."""
    own, each = len(OF_HISTORY), len(OF_EXPOSURE)
    exposures = {
        name: Exposure(*values[own + at * each : own + (at + 1) * each])
        for at, name in enumerate(sorted(frontends))
    }
    return History(Map(exposures), *values[:own])
