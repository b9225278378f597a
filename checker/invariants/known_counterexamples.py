"""Attributes a broken invariant to a known counterexample, in a search and in a recorded run.

A scope lists the counterexamples that occur in it, and a search tolerates only those. A search sees
a state but not the path to it, so it recognises a counterexample by its effect on the state. In a
recorded run, facts about the past (`Marks`) identify more counterexamples. An invariant of harm is
attributed to the bugs that its run has triggered (`Tolerance`).

F36 is not here. It breaks no invariant, but blocks writes to a range for ever: see
`extensions/archive/mechanisms/progress.py`.

Each `explain_` function gets the item `it` on which the invariant broke. `it.before` and `it.after`
are the run's states, `it.event.before` and `it.event.after` the calling frontend's, and
`it["batch"]` is the invariant's argument of that name. A state's `marks` are None in a search.
"""

from collections.abc import Callable, Iterable, Mapping
from itertools import combinations
from typing import NamedTuple

from malachi_model.checker.invariants import UNLISTED
from malachi_model.checker.invariants.projection import listing_in, range_entry
from malachi_model.checker.invariants.queries import (
    Need,
    NoValueError,
    Queries,
    as_cursor,
)
from malachi_model.checker.invariants.subjects import Subject, effects_of
from malachi_model.reference.vnodes import View, merged, metadata_of
from malachi_model.spec.laws.producing import (
    acknowledged_records_lie_below_the_edge,
    an_acknowledged_record_stands_where_it_was_placed,
)
from malachi_model.spec.replies import Eof, Records
from malachi_model.spec.truth import Acknowledged, Expired, edge_of, entry_of, is_sealed_in
from malachi_model.spec.vocabulary import Offset, RangeId, SegmentId

Found = str | tuple[str, ...] | None
"""The known counterexamples that explain a violation: one name such as `F6`, several, or None."""
REPLICAS = 3
"""The number of replicas that counterexample F39 needs: a primary and two followers."""


class Recogniser(NamedTuple):
    """Identifies the known counterexamples that explain a violation of one invariant."""

    find: Callable[[Subject], Found]
    in_searches: tuple[str, ...] = ()
    """The counterexamples that `find` can recognise from one state, without the run's past."""
    needs: tuple[Need, ...] = ()
    """The kinds of data that `find` reads in a search, beyond those that the invariant reads."""


def counterexamples_in(invariant: str, subject: Subject) -> tuple[str, ...]:
    """Return the names of the known counterexamples that explain why an invariant is broken.

    `subject` is the item on which it is broken, such as a range or a batch.
    """
    recogniser = RECOGNISERS.get(invariant)
    try:
        found = None if recogniser is None else recogniser.find(subject)
    except NoValueError:
        return ()
    return (found,) if isinstance(found, str) else found or ()


class Tolerance(NamedTuple):
    """Decides which violations are tolerated because a known bug explains them."""

    bugs: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """Each bug, with the invariants that it may break in a search. A single run needs no list."""
    has_all: bool = False
    """Whether these are all bugs that the rules have. A single run then needs no trigger either."""
    release: str = ""
    """The version of Malachi that has these bugs; "" for the documented protocol."""

    def also_tolerating(self, invariants: tuple[str, ...]) -> Tolerance:
        """Return a tolerance in which each bug may break these invariants too."""
        bugs = tuple((bug, (*breaks, *invariants)) for bug, breaks in self.bugs)
        return self._replace(bugs=bugs)

    def protocol_bugs_of(self, invariant: str, opened: frozenset[str]) -> tuple[str, ...]:
        """Return the bugs that the run has triggered (`opened`) and that can break `invariant`."""
        return tuple(it for it, breaks in self.bugs if it in opened and invariant in breaks)

    def suspects(self, invariant: str, opened: frozenset[str]) -> tuple[str, ...]:
        """Return the bugs whose fixes a single run tries on a harm, the likeliest first."""
        ranked = sorted(self.bugs, key=lambda bug: invariant not in bug[1])
        triggered = tuple(bug for bug, _ in ranked if bug in opened)
        return triggered or ((UNLISTED,) if self.has_all else ())

    def protocol_bug_of(self, invariant: str, opened: frozenset[str]) -> str | None:
        """Return the first triggered (`opened`) bug that can break `invariant`, or None."""
        return next(iter(self.protocol_bugs_of(invariant, opened)), None)

    def bug_in_all(self, invariant: str, topics: Iterable[frozenset[str]]) -> str | None:
        """Return a bug to blame, if the bugs of each harmed topic can break `invariant`."""
        bugs = [self.protocol_bug_of(invariant, opened) for opened in topics]
        return bugs[0] if bugs and all(bugs) else None

    def is_isolated(self, invariant: str, opened: frozenset[str]) -> bool:
        """Return whether a violation of `invariant` is explained, but cannot explain other ones.

        That is so if some triggered (`opened`) bugs can break it, and they break nothing else.
        """
        bugs = self.protocol_bugs_of(invariant, opened)
        return bool(bugs) and all(its == (invariant,) for it, its in self.bugs if it in bugs)


STRICT = Tolerance()


def _sealed_end_in(view: View, segment_id: SegmentId) -> Offset | None:
    segment = entry_of(listing_in(view, segment_id.range_id), segment_id)
    return None if segment is None else edge_of(segment)


# Acknowledged records


def _explain_refused_log(state: Queries, segment_id: SegmentId) -> str | None:
    """Return which of F1, F6 and F7 explains why a refused segment has a log, or None.

    A recorded run shows that the control plane refused to register the segment. A search infers
    that from the state. The segment comes after a listed one, so it has not expired. Yet it is not
    listed, or is listed with a different start than its log has.

    The counterexample is F7 if both a roll and a failover closed the previous segment, and the log
    does not start at that segment's sealed end. Otherwise it is F6.
    """
    listing = listing_in(state.plane, segment_id.range_id)
    listed = entry_of(listing, segment_id)
    if state.marks is not None:
        log, is_refused = state.log(segment_id), segment_id in state.marks.refused
        if not is_refused or (listed and (log is None or listed.start_offset == log.start)):
            return None
        return ("F7" if state.marks.seconded else "F6") if state.is_raft else "F1"
    earlier = [each for each, _ in listing if each < segment_id]
    copies = [*state.copies(segment_id)]
    if not earlier or not copies or (listed and listed.start_offset == copies[0].start):
        return None
    edge, start = _sealed_end_in(state.plane, earlier[-1]), copies[0].start
    closed = sum(copy.is_fenced for copy in state.copies(earlier[-1]))
    return "F7" if closed > 1 and edge is not None and edge != start else "F6"


def _explain_hidden(state: Queries, segment_id: SegmentId) -> str | None:
    """Return the counterexample that explains why consumers cannot see a segment's
    records, or None.
    """
    # F32: its replicas changed while it was active. F46: it has been removed. F40: its topic was
    # deleted and created again.
    marks = state.marks
    if marks is not None and state.is_listed(segment_id):
        if segment_id in marks.moved:
            return "F32"
    elif marks is not None and segment_id in state.gone:
        return "F46"
    elif marks is not None and segment_id.range_id.topic in marks.made_again:
        return "F40"
    return _explain_refused_log(state, segment_id)


def _explain_either_hidden(state: Queries, *pair: Acknowledged | Expired) -> set[str]:
    """Return the counterexamples that explain why consumers cannot see one or both of two batches.

    The result is empty if both batches are in the same segment.
    """
    segments = {each.segment_id for each in pair if isinstance(each, Acknowledged)}
    is_expired = state.marks is not None and any(isinstance(each, Expired) for each in pair)
    if len(segments) < len(pair) and not is_expired:
        return set()
    return {found for each in segments if (found := _explain_hidden(state, each)) is not None}


def _is_outside_listed_log(state: Queries, batch: Acknowledged) -> bool:
    """Return whether a batch's segment is unlisted, or is sealed before the batch's end."""
    listing = listing_in(state.plane, batch.segment_id.range_id)
    return not acknowledged_records_lie_below_the_edge(listing, batch)


def explain_hidden_batch(it: Subject) -> Found:
    """Return the counterexample, if any, that explains why no listed segment covers a batch."""
    return _explain_hidden(it.after, it.segment_id)


def explain_other_primary(it: Subject) -> Found:
    """Return F60 if a batch went to the primary that a refused registration had proposed."""
    state, batch = it.after, it["batch"]
    if state.marks is None or not state.is_raft or batch.segment_id not in state.marks.refused:
        return None
    copies = (
        it["stored: Stored"]._replace(primary=copy) for copy in state.copies(batch.segment_id)
    )
    is_held = any(an_acknowledged_record_stands_where_it_was_placed(one, batch) for one in copies)
    return "F60" if is_held else None


def explain_wrong_range(it: Subject) -> Found:
    """Return the counterexample for a record in the wrong range:
    F11 in the mode `raft`, else F10.
    """
    return "F11" if it.after.is_raft else "F10"


def explain_missing_record(it: Subject) -> Found:
    """Return the known counterexample, if any, that explains why an acknowledged record is missing.

    Either the record is outside every listed segment, or it is in a range that does not own its
    key.
    """
    state, batch = it.after, it["batch"]
    if _is_outside_listed_log(state, batch):
        return explain_hidden_batch(it)
    block = range_entry(state.plane, it.range_id)
    if block is None:
        return None
    positions = (state.position(each.key, block.keyspace_size) for each in batch.records)
    is_owned = all(block.key_start <= each < block.key_end for each in positions)
    return None if is_owned else explain_wrong_range(it)


def explain_overlap(it: Subject) -> Found:
    """Return the counterexamples that explain why acknowledged batches share an offset.

    Either consumers cannot see one batch of each overlapping pair, or the range reuses the offsets
    of expired records.
    """
    causes = [
        _explain_either_hidden(it.after, one, other)
        for one, other in combinations(it["batches"], 2)
        if one.first <= other.last and other.first <= one.last
    ]
    if all(causes):
        return tuple(sorted({each for some in causes for each in some}))
    found = None if it.after.marks is None else explain_reused_ids(it)
    return "F15" if found == "F47" else found


def explain_reused_ids(it: Subject) -> Found:
    """Return the counterexample that explains why a range reuses ids or offsets
    that have expired.
    """
    listing = listing_in(it.after.plane, it.range_id)
    again = [each for each, _ in listing if each in it.after.gone]
    # An expired id is listed again: after an older segment (F16), or as the first (F47). In F15 the
    # ids are new, but acknowledged records of the range have expired.
    if again:
        return "F16" if listing[0][0] < again[0] else "F47"
    return "F15" if listing and it.after.expired_end(it.range_id) else None


# Seals


def explain_second_seal(it: Subject) -> Found:
    """Return the counterexample, if any, for a frontend's wrong state after a second seal.

    F5 follows a refused registration. In F8, the offset counter is at the end that the first seal
    recorded, but the view has the end that the frontend's own fence returned.
    """
    front, recorded = it.event.after, _sealed_end_in(it.before.plane, it.segment_id)
    if it.after.marks is not None and not it.after.is_raft:
        is_refused = any(each in it.after.marks.refused for each, _ in it["listing"])
        return "F5" if is_refused else None
    is_own = _sealed_end_in(front.view, it.segment_id) == it["closing"].end
    is_at_edge = recorded is not None and front.offsets.get(it.range_id) == recorded
    return "F8" if is_own and is_at_edge else None


def explain_cut_copy(it: Subject) -> Found:
    """Return the counterexample F39 if a copy was truncated to the end in the coordinator's view.

    The copy must also be fenced, and the segment already sealed at the control plane.
    """
    copy, believed = it["after: Copy"], _sealed_end_in(it.event.args["view"], it.segment_id)
    is_sealed = _sealed_end_in(it.before.plane, it.segment_id) is not None
    return "F39" if is_sealed and copy and copy.is_fenced and copy.end == believed else None


def explain_short_copies(it: Subject) -> Found:
    """Return F39 if three or more copies of a segment are fenced, all below its sealed end.

    In F39 a roll fences the primary and a failover both followers. The primary is then truncated to
    the longer follower, so the two longest copies must also end at the same offset.
    """
    ends = sorted(copy.end for _, copy in it["replicas"] if copy.is_fenced)
    edge = _sealed_end_in(it.after.plane, it.segment_id)
    is_cut = edge is not None and len(ends) >= REPLICAS and ends[-2] == ends[-1] < edge
    return "F39" if is_cut else None


def explain_short_primary(it: Subject) -> Found:
    """Return F30 as the cause of a primary's short copy if any segment was sealed twice."""
    return "F30" if it.after.marks and it.after.marks.seconded else None


# Pages


def _has_empty_read(it: Subject) -> bool:
    """Return whether a store answered one of the event's reads with `eof` or no records."""
    return any(each.answer in {Eof(), Records(())} for each in effects_of(it.event, "read"))


def _is_end_unknown(it: Subject, source: RangeId) -> bool:
    """Return whether the frontend's offset counter for `source` is below a listed sealed end."""
    edges = [edge_of(segment) or 0 for _, segment in listing_in(it.before.plane, source)]
    counter: int = it.event.before.offsets.get(source, 0)
    return counter < max(edges, default=0)


def explain_skipped_records(it: Subject) -> Found:
    """Return the counterexample that explains why a page skipped stored records, or None.

    Either a store returned nothing, or the frontend had not learned where a range ends.
    """
    if _has_empty_read(it):
        return "F14"
    passage, marks = it["passage"], it.after.marks
    passed = passage.sources[
        as_cursor(passage.asked).source : as_cursor(passage.page.cursor).source
    ]
    if marks is None or not any(_is_end_unknown(it, each) for each in passed):
        return None
    # Which counterexample it is depends on whether the frontend's own split or merge last changed
    # its view.
    if marks.viewed.get(it.event.frontend) not in {"split_range", "merge_ranges"}:
        return "F42"
    return "F41" if it.after.is_raft else "F12"


def explain_unreported_loss(it: Subject) -> Found:
    """Return the known counterexample, if any, that explains a page's silent skip
    of expired records.
    """
    if _has_empty_read(it):
        return "F14"
    # F19: an ancestor range lists no segment at all. The last source is the range itself.
    view = it.event.before.view
    return None if all(listing_in(view, each) for each in it["passage"].sources[:-1]) else "F19"


def explain_lost_delivery(it: Subject) -> Found:
    """Return the counterexample that explains why a delivered record is not in the log."""
    # F18: the topic was created again. F31: a consumer got a record that was never acknowledged,
    # from a segment that is now sealed.
    state = it.after
    if state.marks is not None and it.range_id.topic in state.marks.made_again:
        return "F18"
    for each in state.delivered_in(it.range_id):
        offset = each.record.offset or 0
        is_safe = each.record in state.acknowledged(it.range_id, range(offset, offset + 1))
        if not is_safe and is_sealed_in(listing_in(state.plane, it.range_id), each.segment_id):
            return "F31"
    return None


def explain_dropped_commit(it: Subject) -> Found:
    """Return the counterexample, if any, that explains why a committed position was dropped."""
    # The frontend's view shows the topic as migrating (F79), or lacks the range (F78).
    view, topic = it.event.before.view, it.range_id.topic
    if topic in metadata_of(view, topic).migrating:
        return "F79"
    return "F78" if range_entry(view, it.range_id) is None else None


def explain_short_page(it: Subject) -> Found:
    """Return the counterexample, if any, that explains why a consumer's page ended early."""
    # F14: a store answered `eof` for a removed segment (`asked[1]`). F42: the counter was too low.
    empty = (each for each in effects_of(it.event, "read") if each.answer == Eof())
    if any(each.asked[1] in it.before.gone for each in empty):
        return "F14"
    return "F42" if it.after.marks and _is_end_unknown(it, it.range_id) else None


def explain_unknown_topic(it: Subject) -> Found:
    """Return F67 if the view has a topic only at a vnode that it has moved away from, else None."""
    view, topic = it.event.before.view, it["topic"]
    is_routed = topic in metadata_of(view, topic).topics
    return "F67" if topic in merged(view).topics and not is_routed else None


OF_REGISTRATIONS: tuple[tuple[str, ...], tuple[Need, ...]] = ("F6", "F7"), ("control", "copies")
RECOGNISERS: Mapping[str, Recogniser] = {
    "acknowledged_records_lie_below_the_edge": Recogniser(explain_hidden_batch, *OF_REGISTRATIONS),
    "no_two_acknowledged_batches_share_an_offset": Recogniser(explain_overlap, *OF_REGISTRATIONS),
    "a_recorded_seal_sets_the_counter_to_the_edge": Recogniser(explain_second_seal, ("F8",)),
    "a_cut_copy_ends_at_the_edge": Recogniser(explain_cut_copy, ("F39",)),
    "a_sealed_length_is_what_closing_answered": Recogniser(explain_short_copies, ("F39",)),
    "an_acknowledged_record_stands_in_the_queue_of_its_key": Recogniser(explain_missing_record),
    "an_acknowledged_record_stands_where_it_was_placed": Recogniser(explain_other_primary),
    "an_expired_id_is_not_given_again": Recogniser(explain_reused_ids),
    "a_record_lies_in_the_range_that_owns_its_key": Recogniser(explain_wrong_range),
    "a_sealed_segment_is_led_by_a_copy_that_holds_it": Recogniser(explain_short_primary),
    "a_page_delivers_what_is_stored_between_its_cursors": Recogniser(explain_skipped_records),
    "a_page_with_room_has_read_to_the_known_end": Recogniser(explain_short_page),
    "a_page_lists_what_it_passed_and_is_no_longer_stored": Recogniser(explain_unreported_loss),
    "a_page_lists_every_loss_that_it_passed": Recogniser(explain_unreported_loss),
    "a_topic_is_unknown_only_where_the_view_lists_none": Recogniser(explain_unknown_topic),
    "a_group_resumes_where_it_committed": Recogniser(explain_dropped_commit),
    "a_consumer_stands_within_the_log": Recogniser(explain_lost_delivery),
    "a_delivered_record_lies_below_the_edge": Recogniser(explain_lost_delivery),
    "a_queue_grows_at_its_back_alone": Recogniser(explain_lost_delivery),
}
"""For each invariant's name, the `Recogniser` that finds which known counterexamples broke it."""
