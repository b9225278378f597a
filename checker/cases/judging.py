"""Judges a step of a case of calls by all laws that can see what it shows."""

from collections.abc import Callable, Container, Iterator, Mapping

from malachi_model.checker.cases.kinds import Broken
from malachi_model.checker.cases.laws_of_calls import CALLS, PAGES
from malachi_model.checker.cases.laws_of_states import EVER, on_owners, safe
from malachi_model.checker.cases.streams import Bound, Taken
from malachi_model.checker.world.findings import finding_named
from malachi_model.reference.controlplane import segments_of
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec.laws import producing
from malachi_model.spec.premises import clause_cited, in_words
from malachi_model.spec.replies import Eof, Records
from malachi_model.spec.truth import Acknowledged, edge_of, is_sealed_in
from malachi_model.spec.vocabulary import Cursor, Offset, RangeId

Circumstances = Callable[[Taken, bool], str | None]
"""Answers the finding that a step shows, in the mode `raft` or in another."""


def finding_in(law: str, taken: Taken, *, is_raft: bool) -> str | None:
    """The finding that the break of a law shows: `F46 WRITTEN-AFTER-EXPIRY`; none where none is."""
    told = CIRCUMSTANCES.get(law)
    name = None if told is None else told(taken, is_raft)
    finding = None if name is None else finding_named(name)
    return None if finding is None else f"{finding.name} {finding.title}"


def hidden(taken: Taken) -> Iterator[Acknowledged]:
    """The acknowledged batches that no listed segment shows."""
    law = producing.acknowledged_records_lie_below_the_edge
    for batch in safe(taken):
        if not law(taken.listings.get(batch.segment_id.range_id, ()), batch):
            yield batch


def of_hidden_records(taken: Taken, is_raft: bool) -> str | None:
    """Acknowledged, and in no listed segment, or above where it was sealed."""
    history = taken.history
    for batch in hidden(taken):
        segment_id = batch.segment_id
        if segment_id in taken.after.listed.segments:
            return "F32" if segment_id in history.moved else None
        if segment_id in history.gone:
            return "F46"
        if segment_id.range_id.topic in history.made_again:
            return "F40"
        if segment_id in history.refused:
            return ("F7" if history.seconded else "F6") if is_raft else "F1"
        return None
    is_elsewhere = not on_owners(producing.a_record_lies_in_the_range_that_owns_its_key, taken)
    return of_other_owners(taken, is_raft) if is_elsewhere else None


def of_other_owners(_taken: Taken, is_raft: bool) -> str:
    """A record stands in a range that does not own its key."""
    return "F11" if is_raft else "F10"


def of_other_counters(taken: Taken, is_raft: bool) -> str | None:
    """A frontend goes on elsewhere than its view says that the range ends."""
    if is_raft:
        return "F8"
    listed = taken.listings.get(taken.range_id, ())
    return "F5" if any(each in taken.history.refused for each, _ in listed) else None


def of_shared_offsets(taken: Taken, is_raft: bool) -> str | None:
    """Two acknowledged records at one offset."""
    if any(True for _ in hidden(taken)):
        return of_hidden_records(taken, is_raft)
    return "F15" if of_used_ids(taken, is_raft) == "F47" else of_used_ids(taken, is_raft)


def of_used_ids(taken: Taken, _is_raft: bool) -> str | None:
    """A range goes on below what has expired."""
    for range_id, listing in taken.listings.items():
        again = [each for each, _ in listing if each in taken.history.gone]
        if again:
            return "F16" if listing[0][0] < again[0] else "F47"
        if listing and any(one.segment_id.range_id == range_id for one in taken.history.expired):
            return "F15"
    return None


def of_passed_records(taken: Taken, is_raft: bool) -> str | None:
    """A page has passed records that are stored."""
    passage = taken.passage
    if passage is None:
        return None
    if has_found_nothing(taken):
        return "F14"
    begun = passage.asked.source if isinstance(passage.asked, Cursor) else 0
    ended = passage.page.cursor.source if isinstance(passage.page.cursor, Cursor) else 0
    for source in passage.sources[begun:ended]:
        if is_unlearned(taken, source):
            if taken.history.viewed.get(taken.made.frontend) not in {"split_range", "merge_ranges"}:
                return "F42"
            return "F41" if is_raft else "F12"
    return None


def has_found_nothing(taken: Taken) -> bool:
    """Whether a store has answered that it holds nothing there."""
    return any(one.answer in {Eof(), Records(())} for _, one in taken.made.reads())


def is_unlearned(taken: Taken, source: RangeId) -> bool:
    """Whether a frontend takes a range to end before what is listed of it."""
    edges = [edge_of(segment) or 0 for _, segment in segments_of(taken.before.listed, source)]
    return taken.front.offsets.get(source, Offset(0)) < max(edges, default=0)


def of_untold_losses(taken: Taken, _is_raft: bool) -> str | None:
    """A page has passed what has expired without a word."""
    if has_found_nothing(taken):
        return "F14"
    for source in () if taken.passage is None else taken.passage.sources[:-1]:
        view = metadata_of(taken.front.view, source.topic)
        if not segments_of(view, source):
            return "F19"
    return None


def of_readers(taken: Taken, _is_raft: bool) -> str | None:
    """Somebody was given what is not in the log."""
    if any(range_id.topic in taken.history.made_again for range_id in taken.history.given):
        return "F18"
    safe_ones = {(one.segment_id, each.offset) for one in safe(taken) for each in one.records}
    for one in taken.history.delivered:
        listing = taken.listings.get(one.segment_id.range_id, ())
        is_safe = (one.segment_id, one.record.offset) in safe_ones
        if not is_safe and is_sealed_in(listing, one.segment_id):
            return "F31"
    return None


CIRCUMSTANCES: Mapping[str, Circumstances] = {
    "acknowledged_records_lie_below_the_edge": of_hidden_records,
    "an_acknowledged_record_stands_in_the_queue_of_its_key": of_hidden_records,
    "no_two_acknowledged_batches_share_an_offset": of_shared_offsets,
    "an_expired_id_is_not_given_again": of_used_ids,
    "a_record_lies_in_the_range_that_owns_its_key": of_other_owners,
    "a_recorded_seal_sets_the_counter_to_the_edge": of_other_counters,
    "a_page_delivers_what_is_stored_between_its_cursors": of_passed_records,
    "a_page_lists_what_it_passed_and_is_no_longer_stored": of_untold_losses,
    "a_page_lists_every_loss_that_it_passed": of_untold_losses,
    "a_consumer_stands_within_the_log": of_readers,
    "a_delivered_record_lies_below_the_edge": of_readers,
    "a_queue_grows_at_its_back_alone": of_readers,
    "a_sealed_segment_is_led_by_a_copy_that_holds_it": lambda taken, _: (
        "F30" if taken.history.seconded else None
    ),
}
"""By the name of the law."""


def judged(number: int, taken: Taken, known: Container[str], *, is_raft: bool) -> Iterator[Broken]:
    """The laws that a step breaks, of those that are not known to be broken."""
    for law, judge in laws_for(taken):
        if law.__name__ not in known and not judge(law, taken):
            name = law.__name__
            finding = finding_in(name, taken, is_raft=is_raft)
            yield Broken(number, name, clause_cited(law), in_words(law), finding)


def laws_for(taken: Taken) -> Iterator[Bound]:
    """The laws that can see a step."""
    yield from EVER
    if taken.made.call == "read_consume":
        yield from PAGES
    if not taken.made.faults and is_open(taken):
        yield from CALLS.get(taken.made.call, ())


def is_open(taken: Taken) -> bool:
    """Whether the frontend that is called was there before."""
    return taken.made.frontend in taken.before.fronts


def known_laws() -> list[str]:
    """The names of the laws that a case of calls is judged by."""
    several = (*EVER, *PAGES, *(each for some in CALLS.values() for each in some))
    return list(dict.fromkeys(law.__name__ for law, _ in several))
