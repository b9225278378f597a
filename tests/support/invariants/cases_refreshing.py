"""Examples for the invariants of a refresh, which updates a frontend's *view* of the metadata.

`tell` takes an invariant, tuples of arguments that satisfy it (`holds`), and tuples that violate it
(`broken`). Together they show that each condition of the invariant is needed.

The range `HERE` has the segments `FIRST` and `SECOND`, on the brokers `A` and `B`. A *listing* is a
range's segments, as pairs of an id and metadata: `OPEN` is active from offset 0, `CLOSED` is sealed
with three records, and `NEXT` is active from offset 3.

`SEEN` is an idle frontend's state for that range. Its `counter`, the next offset, is 3. It may
cache an active segment as its `head` (`HEAD` for the first, `LATER` for the second). It *owes a
roll* while it still has to fence a segment (stop its writes) and seal it.

`Known` is all that a frontend has cached, and `Viewed` is a snapshot that it has read. Its
*journal* holds the commands that it has sent since, which it replays on that snapshot.
"""

from collections.abc import Iterator
from dataclasses import replace

from malachi_model.spec.commands import CommitOffset, Positions, RegisterSegment, SealSegment
from malachi_model.spec.laws import ranges, refreshing
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import NoBrokers, Ok
from malachi_model.spec.truth import Asked, Catalog, Known, Shard, Viewed
from malachi_model.spec.vocabulary import (
    ByteSize,
    Count,
    Cursor,
    Group,
    Head,
    Millis,
    Offset,
    Position,
    Range,
    RangeId,
    Roll,
    Sequence,
    Topic,
    TopicName,
    VnodeId,
)
from tests.support.invariants.invariant_cases import (
    CLOSED,
    FIRST,
    HEAD,
    HERE,
    LATER,
    NEXT,
    OPEN,
    POSITIONS,
    SEEN,
    TOPIC,
    A,
    B,
    Case,
    tell,
)

ONE_ACTIVE, SEALED = ((FIRST, OPEN),), ((FIRST, CLOSED),)
VNODE = VnodeId("v")
NOTHING = Shard(Map(), Map(), Map(), Map())
UNKNOWN = replace(SEEN, is_recovered=False)
KEY = (Group("g"), TOPIC)
Committed = Map[tuple[Group, TopicName], Positions]


def catalog(shard: Shard) -> Catalog:
    """Return the metadata of a control plane that has a single vnode."""
    return Map({VNODE: shard})


def of_ends() -> Iterator[Case]:
    """Cases for a frontend's counter, active segment and owed roll after a recovery or refresh."""
    yield from tell(
        # Arguments: before, after
        refreshing.a_recovery_only_raises,
        holds=[(SEEN, SEEN)],
        broken=[
            (SEEN, replace(SEEN, counter=Offset(2))),
            (replace(SEEN, sequence=Sequence(1)), SEEN),
        ],
    )
    never, guessing = replace(UNKNOWN, counter=None), replace(SEEN, is_guessed=True)
    yield from tell(
        # Arguments: before, after
        refreshing.an_unknown_end_is_admitted,
        holds=[(never, never), (SEEN, SEEN)],
        broken=[(never, replace(never, is_recovered=True)), (never, UNKNOWN), (guessing, guessing)],
    )
    roll = Roll(HERE, FIRST, A, Offset(0))
    owing, expired = (
        replace(SEEN, head=HEAD, owed=roll),
        replace(SEEN, listing=((LATER.id, CLOSED),)),
    )
    kept = replace(expired, owed=roll)
    yield from tell(
        # Arguments: before, after
        refreshing.a_roll_is_dropped_exactly_when_it_is_superseded,
        holds=[
            (owing, expired),
            (owing, owing),
            (replace(owing, head=None), kept),
            (replace(owing, head=LATER), kept),
            (owing, replace(kept, is_retired=True)),
        ],
        broken=[(owing, kept)],
    )
    adopted = replace(SEEN, head=HEAD, sequence=Sequence(1))
    refused = replace(adopted, head=None)
    yield from tell(
        # Arguments: before, after, recorded
        refreshing.a_retry_does_not_return_to_the_closed_segment,
        holds=[(refused, adopted, ONE_ACTIVE), (replace(refused, sequence=None), adopted, None)],
        broken=[(refused, adopted, None)],
    )
    yield from tell(
        refreshing.no_expired_head_survives_a_refresh,
        holds=[(replace(SEEN, listing=()),), (replace(owing, listing=ONE_ACTIVE),)],
        broken=[(replace(owing, listing=()),)],
    )


def of_views() -> Iterator[Case]:
    """Cases for the segments of one range in a refreshed view."""
    seal = SealSegment(FIRST, Count(3), ByteSize(30), Millis(0))
    register = RegisterSegment(HERE, FIRST, (A, B), Offset(0))
    listed = replace(SEEN, listing=ONE_ACTIVE, journal=(seal,))
    # Arguments: read, before, after
    invariant = refreshing.a_refresh_replays_what_was_commanded_since_the_read
    yield from tell(
        invariant,
        holds=[
            (ONE_ACTIVE, SEEN, listed),
            ((), listed, listed),
            (ONE_ACTIVE, listed, replace(SEEN, listing=SEALED)),
            (ONE_ACTIVE, replace(SEEN, journal=(register,)), SEEN),
        ],
        broken=[(ONE_ACTIVE, listed, listed), ((), replace(SEEN, journal=(register,)), SEEN)],
    )
    view, sealed = replace(SEEN, listing=ONE_ACTIVE), replace(SEEN, listing=SEALED)
    moved = ((FIRST, replace(OPEN, replica_set=(B, A))),)
    yield from tell(
        # Arguments: seen, listing
        refreshing.a_view_holds_only_what_the_control_plane_said,
        holds=[
            (view, ONE_ACTIVE),
            (view, SEALED),
            (sealed, SEALED),
            (view, ((FIRST, replace(CLOSED, replica_set=(B, A))),)),
        ],
        broken=[
            (view, ()),
            (view, ((FIRST, NEXT),)),
            (view, moved),
            (sealed, ((FIRST, replace(CLOSED, length=Count(4))),)),
        ],
    )


def of_old_views() -> Iterator[Case]:
    """Cases for a stale view or counter: a refresh must not undo a seal or a registration."""
    active, sealed = replace(SEEN, listing=ONE_ACTIVE), replace(SEEN, listing=SEALED)
    high = replace(sealed, counter=Offset(9))
    yield from tell(
        refreshing.a_recovered_frontend_stands_at_the_edge,
        holds=[
            (sealed,),
            (replace(high, head=LATER),),
            (replace(high, listing=()),),
            (replace(high, listing=ONE_ACTIVE),),
            (replace(high, sequence=Sequence(2)),),
        ],
        broken=[(high,), (replace(high, sequence=Sequence(1)),)],
    )
    yield from tell(
        # Arguments: before, after
        refreshing.a_refresh_never_takes_the_view_back,
        holds=[(active, active), (active, sealed), (sealed, sealed)],
        broken=[(sealed, active), (active, SEEN)],
    )


def of_catalogs() -> Iterator[Case]:
    """Cases for the topics in a refreshed view, also if a vnode has not answered."""
    full = replace(NOTHING, topics=Map({TOPIC: Topic(4)}))
    seal = SealSegment(FIRST, Count(3), ByteSize(30), Millis(0))
    with_topic, empty = Known(catalog(full), Map(), ()), Known(catalog(NOTHING), Map(), ())
    read = Viewed(catalog(NOTHING), frozenset(), ())
    unread = Viewed(catalog(NOTHING), frozenset({VNODE}), ())
    yield from tell(
        # Arguments: before, read, after
        refreshing.a_refresh_with_nothing_to_replay_holds_what_it_read,
        holds=[
            (with_topic, read, empty),
            (with_topic, unread, with_topic),
            (Known(Map(), Map(), ()), unread, empty),
            (replace(with_topic, journal=(seal,)), read, with_topic),
        ],
        broken=[
            (with_topic, read, with_topic),
            (with_topic, unread, empty),
            (Known(Map(), Map(), ()), read, with_topic),
        ],
    )
    yield from tell(
        # Arguments: read, after
        refreshing.a_refresh_holds_what_it_read_but_for_later_commands,
        holds=[(read, empty), (unread, with_topic), (replace(read, since=(seal,)), with_topic)],
        broken=[(read, with_topic)],
    )


def of_positions() -> Iterator[Case]:
    """Cases for the committed positions of a consumer group in a view."""
    full = replace(NOTHING, topics=Map({TOPIC: Topic(4)}))
    empty = Known(catalog(NOTHING), Map(), ())
    kept: Committed = Map({KEY: POSITIONS})
    low: Positions = Map({HERE: Cursor(0, Offset(0))})
    back: Committed = Map({KEY: low})
    snapshot = Viewed(catalog(replace(NOTHING, committed=kept)), frozenset(), ())
    yield from tell(
        # Arguments: read, after
        refreshing.a_refresh_moves_no_position_back,
        holds=[(snapshot, Known(catalog(replace(NOTHING, committed=kept)), Map(), ()))],
        broken=[
            (snapshot, empty),
            (snapshot, Known(catalog(replace(NOTHING, committed=back)), Map(), ())),
        ],
    )
    alive: Map[RangeId, Range] = Map({HERE: Range(Position(0), Position(4), 4)})
    old = catalog(replace(NOTHING, committed=kept))
    new = replace(full, ranges=alive, committed=kept)
    yield from tell(
        # Arguments: before, after
        refreshing.a_new_topic_has_no_positions,
        holds=[
            (catalog(new), catalog(new)),
            (old, catalog(replace(new, topics=Map()))),
            (old, catalog(replace(new, ranges=Map()))),
        ],
        broken=[(old, catalog(new))],
    )


def of_commands() -> Iterator[Case]:
    """Cases for how an accepted or a refused command changes its sender's cached state."""
    full = catalog(replace(NOTHING, topics=Map({TOPIC: Topic(4)})))
    commit = CommitOffset(Group("g"), TOPIC, POSITIONS)
    refused = Asked(((commit, NoBrokers()),), NoBrokers(), (commit,))
    accepted = Asked(((commit, Ok()),), Ok(), (commit,))
    empty, changed = Known(catalog(NOTHING), Map(), ()), Known(full, Map(), ())
    yield from tell(
        # Arguments: before, asked, after
        refreshing.a_refused_command_leaves_the_view,
        holds=[(empty, refused, empty), (empty, accepted, changed)],
        broken=[(empty, refused, changed)],
    )
    yield from tell(
        # Arguments: request, asked
        ranges.a_request_is_answered_by_the_control_plane,
        holds=[(commit, accepted), (commit, refused)],
        broken=[
            (commit, Asked((), Ok())),
            (commit, replace(refused, reply=Ok())),
            (commit, replace(accepted, heard=accepted.heard * 2)),
            (replace(commit, group=Group("h")), accepted),
        ],
    )
    alive = replace(NOTHING, ranges=Map({HERE: Range(Position(0), Position(4), 4)}))
    stands, other = Map({KEY: POSITIONS}), Map({KEY: Map({HERE: Cursor(0, Offset(0))})})
    yield from tell(
        # Arguments: asked, after
        ranges.a_commit_that_is_answered_stands,
        holds=[(accepted, catalog(replace(alive, committed=stands))), (refused, catalog(alive))],
        broken=[(accepted, catalog(alive)), (accepted, catalog(replace(alive, committed=other)))],
    )
    here: Map[RangeId, Head] = Map({HERE: HEAD})
    moved: Map[RangeId, Head] = Map({HERE: replace(HEAD, replica_set=(B, A))})
    before, after = replace(empty, heads=here), replace(empty, heads=moved)
    yield from tell(
        # Arguments: before, asked, after
        refreshing.a_command_that_did_not_take_moves_no_head,
        holds=[(before, refused, before), (before, accepted, after)],
        broken=[(before, refused, after)],
    )
    no_journal = replace(empty, journal=None)
    yield from tell(
        # Arguments: before, asked, after
        refreshing.the_journal_takes_what_changed_the_view,
        holds=[
            (no_journal, accepted, no_journal),
            (empty, accepted, replace(empty, journal=(commit,))),
        ],
        broken=[
            (no_journal, accepted, empty),
            (empty, accepted, no_journal),
            (empty, accepted, empty),
        ],
    )


CASES = (
    *of_ends(),
    *of_views(),
    *of_old_views(),
    *of_catalogs(),
    *of_positions(),
    *of_commands(),
)
