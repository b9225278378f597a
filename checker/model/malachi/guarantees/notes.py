"""The data that the observer keeps about a run: what clients and frontends were told."""

from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass, fields
from typing import Any, NamedTuple

from malachi_model.checker.model.malachi.guarantees.facts import Setting, Waiting
from malachi_model.reference.frontend import Options
from malachi_model.spec.answers import Written
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    START,
    Attributes,
    Broker,
    ConsumeCursor,
    Millis,
    Offset,
    PolicyName,
    RangeId,
    Record,
    SegmentId,
    Skip,
    TopicName,
    TopicPolicy,
)
from malachi_model.spec.vocabulary import Sequence as Number


class Configuration(NamedTuple):
    """The cluster's settings, as the observer knows them."""

    options: Options
    policies: Map[PolicyName, TopicPolicy]
    keyspace: int
    first_offset: int = 0
    """The offset at which the first range of each initial topic begins."""


class Bookmark(NamedTuple):
    """A consumer's cursor in one range, with all records and reported gaps that it got there."""

    cursor: ConsumeCursor = START
    records: tuple[Record, ...] = ()
    skips: tuple[Skip, ...] = ()


class Reading(NamedTuple):
    """The records and settings that a frontend will know once its pending refresh finishes."""

    promised: frozenset[Written]
    confirmed: Map[Setting, int]
    is_overtaken: bool
    """Whether others have changed segments or ranges since the refresh began."""


@dataclass(frozen=True, slots=True)
class Exposure:
    """What one frontend has been told, which determines what its clients may expect of it.

    It is derived from the messages that reached the frontend, never from the frontend's own state.
    """

    brokers: tuple[Broker, ...]
    racks: Map[Broker, Attributes]
    due: frozenset[Written] = frozenset()
    """The records that the frontend must deliver to its consumers."""
    listed: frozenset[Written] = frozenset()
    """The records in the segments of the frontend's latest view of the control plane.

    The frontend must deliver them after it next asks the primaries where its ranges end.
    """
    ends: frozenset[RangeId] = frozenset()
    """The ranges whose end offset the frontend has learned."""
    old_ends: frozenset[RangeId] = frozenset()
    """The ranges whose end the frontend heard from a segment that was already closed.

    The frontend may ignore such an end (PRD-24).
    """
    unconfirmed: frozenset[RangeId] = frozenset()
    """The ranges in which the latest recovery that reached the primary found no majority for it."""
    versions: Map[Setting, int] = Map()
    """For each keyspace, policy and group position, the oldest version that lookups may return."""
    sent: Map[SegmentId, int] = Map()
    """The bytes that the frontend has sent to each segment, if segments roll by size."""
    owed: frozenset[SegmentId] = frozenset()
    """The segments that the frontend has filled or swept, and whose fence it has not recorded.

    They are kept only if segments roll by size.
    """
    is_behind: bool = False
    """Whether others have changed segments or ranges since the frontend's last refresh."""
    reads: Map[int, Reading] = Map()
    recoveries: Map[int, frozenset[Written]] = Map()
    """For each pending query of where ranges end, the records to deliver once it is answered."""
    refusing: frozenset[SegmentId] = frozenset()
    """The sealed segments that have refused a batch of the frontend since its last refresh."""
    unexcused: frozenset[bytes] = frozenset()
    """The records of the frontend's pending produces that have no valid reason to fail yet."""


@dataclass(frozen=True, slots=True)
class History:
    """The observer's whole state: what clients and each frontend have been told."""

    exposures: Map[str, Exposure]
    written: frozenset[Written] = frozenset()
    acknowledged: frozenset[bytes] = frozenset()
    promised: frozenset[Written] = frozenset()
    """The records that were acknowledged or delivered."""
    expired: frozenset[Written] = frozenset()
    deleted: frozenset[Written] = frozenset()
    """The records that were deleted with their topic."""
    covered: frozenset[bytes] = frozenset()
    """The records whose removal a retention limit or an operator's request covers."""
    doomed: frozenset[TopicName] = frozenset()
    """The topics whose deletion has been asked for since they were created."""
    dropped: Map[SegmentId, int] = Map()
    """For each segment, how many of its copies an operator's moves have named for removal."""
    skews: tuple[int, int] = (0, 0)
    """How far behind, and how far ahead, any frontend's clock has been."""
    order: frozenset[tuple[bytes, bytes]] = frozenset()
    """Pairs of records with the same key; the first must be delivered before the second."""
    newest: frozenset[tuple[TopicName, bytes | None, bytes]] = frozenset()
    """The latest acknowledged records of each key, as (topic, key, value).

    A record is latest if no other acknowledged record has to be delivered after it.
    """
    bookmarks: Map[tuple[str, RangeId], Bookmark] = Map()
    """Each consumer's progress in each range."""
    settings: Map[Setting, tuple[Hashable, ...]] = Map()
    """For each keyspace, policy and group position, every value that it may have had.

    Values from unanswered commands are included. The index is the version, and version 0 is `None`.
    """
    confirmed: Map[Setting, int] = Map()
    opened_at: Map[SegmentId, Millis] = Map()
    written_at: Map[SegmentId, Millis] = Map()
    closed_by: Map[SegmentId, Millis | None] = Map()
    """For each segment that is full, old or fenced, the deadline for its seal.

    The deadline is None until the cluster has settled.
    """
    forgotten: frozenset[SegmentId] = frozenset()
    """The segments whose roll was perhaps lost by a restart or by ROL-13, or whose id is reused.

    They need not be sealed until there is a new reason to roll them.
    """
    fencing: frozenset[tuple[str, SegmentId]] = frozenset()
    """The fences that were sent and have not arrived yet, as (sender, segment)."""
    closing: frozenset[tuple[str, SegmentId]] = frozenset()
    """The fences that have arrived and whose answer is not recorded yet, as (sender, segment)."""
    is_disturbed: bool = False
    """Whether a fault has had a lasting effect since the cluster last settled."""
    holes: frozenset[str] = frozenset()
    """The bugs (known flaws of the documented protocol) that this run has triggered."""
    fence_waits: Map[tuple[str, SegmentId], Millis] = Map()
    """For how long each pending fence has waited, if for less than a window but for some time."""
    produce_waits: Map[Waiting, Millis] = Map()
    """The same for each produce that waits for a fence."""
    first_offsets: Map[RangeId, Offset] = Map()
    """Where each range begins that does not begin at 0.

    Offsets below that never held a record, so a page that skips them reports no loss.
    """
    triggers: frozenset[tuple[str, TopicName]] = frozenset()
    """Each bug of `holes` with each topic in which it was triggered."""


def bugs_in(triggers: Iterable[tuple[str, TopicName]], topic: TopicName | None) -> frozenset[str]:
    """Return the bugs that have touched a topic; for None, those that have touched any."""
    return frozenset(bug for bug, its_topic in triggers if topic in {its_topic, None})


def initial_history(
    configuration: Configuration, frontends: Iterable[str], topics: Iterable[TopicName]
) -> History:
    """Return the observer's initial history, in which all frontends know the given empty topics."""
    options, keys = configuration.options, [(topic, "keys") for topic in topics]
    told = Exposure(
        options.brokers, options.broker_attributes, versions=Map(dict.fromkeys(keys, 1))
    )
    roots = [RangeId(topic, Number(0)) for topic, _ in keys if configuration.first_offset]
    return History(
        Map(dict.fromkeys(frontends, told)),
        settings=Map(dict.fromkeys(keys, (None, configuration.keyspace))),
        confirmed=told.versions,
        first_offsets=Map(dict.fromkeys(roots, Offset(configuration.first_offset))),
    )


OF_HISTORY = tuple(each.name for each in fields(History))[1:]
"""The names of the fields of `History`, except `exposures`."""
OF_EXPOSURE = tuple(each.name for each in fields(Exposure))


def flatten_history(history: History) -> list[Hashable]:
    """Flatten a history to a list: its own fields, then those of each frontend's `Exposure`."""
    found = [getattr(history, name) for name in OF_HISTORY]
    for _, told in sorted(history.exposures.items()):
        found += [getattr(told, name) for name in OF_EXPOSURE]
    return found


def unflatten_history(values: Sequence[Any], frontends: Iterable[str]) -> History:
    """Rebuild a history from the values that `flatten_history` returned."""
    own, each = len(OF_HISTORY), len(OF_EXPOSURE)
    exposures = {
        name: Exposure(*values[own + at * each : own + (at + 1) * each])
        for at, name in enumerate(sorted(frontends))
    }
    return History(Map(exposures), *values[:own])
