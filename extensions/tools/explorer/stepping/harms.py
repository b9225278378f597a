"""Says what has gone wrong in a run of the documented or repaired protocol, and to which records.

The name of an invariant reads as good news ("No acknowledged record is lost"), so it is never the
headline of a violation. The harm is taken from the first of these sources that has one:

1. In a scope with clients, the answer that violates a guarantee. It names the records.
2. For an invariant about records, the drawn cluster before and after the violating step.
3. For another invariant that clients notice, a sentence in `SYMPTOMS`.

The remaining invariants are about a node's own state, and fail before any client is harmed.
An invariant of the machine words its own harm.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple

from malachi_model.checker.invariants.of_harm import INVARIANTS, broken_invariants
from malachi_model.checker.model.malachi.cluster.search.checked_model import JudgedRule
from malachi_model.checker.model.malachi.cluster.search.model import answers_in
from malachi_model.checker.report.malachi.runs.answer_harm import describe_answer
from malachi_model.checker.report.malachi.runs.notation import record_text, segment_text
from malachi_model.checker.report.malachi.runs.symptoms import SYMPTOMS
from malachi_model.extensions.tools.explorer.stepping.case_stepping import Stepper
from malachi_model.extensions.tools.explorer.stepping.liveness import loop_sentence
from malachi_model.extensions.tools.explorer.stepping.machine_stepping import MachineStepper
from malachi_model.extensions.tools.explorer.stepping.stages import ModelStepper, Path
from malachi_model.extensions.tools.explorer.views.marks import (
    Mark,
    as_sentence,
    loss_sentence,
    records_named,
)
from malachi_model.extensions.tools.explorer.views.snapshots import (
    DrawnCluster,
    HarmedRecord,
    StoredRecord,
    record_name,
)
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.hashing import position_of
from malachi_model.reference.vnodes import merged
from malachi_model.spec import answers
from malachi_model.spec.laws import harm as guarantees
from malachi_model.spec.truth import edge_of
from malachi_model.spec.vocabulary import START, ConsumeCursor, Page, RangeId, Record


class Harm(NamedTuple):
    """What has gone wrong, in full sentences, and the records that it has happened to."""

    text: str
    records: tuple[HarmedRecord, ...] = ()


def harm_of(stage: Stepper, path: Path, invariant: str) -> Harm | None:
    """Return the harm of a run whose last step violates `invariant`;
    None if clients notice none yet.
    """
    if isinstance(stage, MachineStepper):
        return _harm_in_machine(stage, path, invariant)
    if (answer := _violating_answer(stage, path, invariant)) is not None:
        return harm_in_answer(answer, invariant)
    if invariant in WITNESSES and len(path) > 1:
        harm = WITNESSES[invariant](stage.cluster(path[-2]), stage.cluster(path[-1]))
        if harm is not None:
            return harm
    return Harm(SYMPTOMS[invariant]) if invariant in SYMPTOMS else None


def _harm_in_machine(stage: MachineStepper, path: Path, invariant: str) -> Harm:
    """Return what an invariant says, and why a lost record does not count although it is drawn."""
    said = as_sentence(stage.harm_at_end(path, invariant) or f"{invariant} does not hold")
    if how := loop_sentence(path, invariant):
        return Harm(f"{said} {how}")
    harmed = tuple(stage.harmed_records(path[-1], invariant))
    cluster = stage.cluster(path[-1])
    lost = {record.value for record in harmed if record.mark is Mark.LOST}
    stored = {record for record in cluster.acknowledged if record.value in lost}
    if hidden := _cut_off(cluster, stored) or stored & _unlisted(cluster):
        said += f" {_why_hidden(cluster, min(hidden))}"
    return Harm(said, harmed)


# The answers of a scope with clients


def _violating_answer(stage: Stepper, path: Path, invariant: str) -> answers.Answer | None:
    """Return the answer to a client, in the run's last step, that violates the guarantee."""
    if invariant not in INVARIANTS or not isinstance(stage, ModelStepper) or not path[1:]:
        return None
    before, after = path[-2:]
    step = next(each for each in stage.model.steps if each.name == after.step)
    if not isinstance(step.rule, JudgedRule):
        return None
    given = answers_in(step, before.variables, after.label)
    return next((each for each in given if invariant in broken_invariants([each])), None)


def harm_in_answer(answer: answers.Answer, invariant: str) -> Harm:
    """Return the harm of an answer to a client that violates the guarantee `invariant`."""
    text = as_sentence(describe_answer(answer, invariant))
    if isinstance(answer, answers.Holding):
        if answer.copies:
            return Harm(text, (HarmedRecord(Mark.EXPOSED, answer.value),))
        lost = loss_sentence([record_text(answer.value)])
        why = "None of the replicas that the control plane lists has it."
        return Harm(f"{lost} {why}", (HarmedRecord(Mark.LOST, answer.value),))
    if isinstance(answer, answers.Consumed):
        return Harm(text, tuple(sorted(_misread_records(answer, invariant))))
    if isinstance(answer, answers.Lookup):
        return Harm(f"A client gets an outdated or false reply. {text}")
    return Harm(text)


def _misread_records(read: answers.Consumed, invariant: str) -> set[HarmedRecord]:
    """Return the records that make a read violate `invariant`, by reducing the read to each."""

    def only(value: bytes) -> answers.Consumed:
        streams = (
            replace(stream, records=tuple(it for it in stream.records if it.value == value))
            for stream in read.streams
        )
        return replace(read, streams=tuple(streams))

    due = [(each.value, replace(read, due=frozenset({each}))) for each in read.due]
    delivered = {record.value for stream in read.streams for record in stream.records}
    holds = INVARIANTS[invariant]
    match holds:
        case guarantees.no_consumer_is_caught_up_while_records_are_stored:
            mark, reduced = Mark.UNREAD, due
        case guarantees.no_acknowledged_record_is_hidden:
            mark, reduced = Mark.SKIPPED, due
        case guarantees.no_cursor_passes_a_promised_record:
            mark = Mark.SKIPPED
            reduced = [(it.value, replace(read, promised=frozenset({it}))) for it in read.promised]
        case guarantees.the_records_of_a_key_are_delivered_in_order:
            pairs = [(pair, replace(read, order=frozenset({pair}))) for pair in read.order]
            mark = Mark.REORDERED
            reduced = [(value, alone) for pair, alone in pairs for value in pair]
        case guarantees.no_record_is_delivered_twice:
            mark, reduced = Mark.DUPLICATE, [(value, only(value)) for value in delivered]
        case guarantees.a_consumer_gets_only_what_was_produced_for_its_keys:
            mark, reduced = Mark.MISPLACED, [(value, only(value)) for value in delivered]
        case _:
            return set()
    return {HarmedRecord(mark, value) for value, alone in reduced if not holds(alone)}


# The records of the drawn cluster


def _listing(cluster: DrawnCluster) -> Metadata:
    """Return what the control plane lists, over all its vnodes."""
    return Metadata() if cluster.plane is None else merged(cluster.plane)


def _names(records: Iterable[StoredRecord]) -> list[str]:
    return [record_name(each.value) for each in sorted(records)]


def _marked(mark: Mark, records: Iterable[StoredRecord]) -> tuple[HarmedRecord, ...]:
    return tuple(
        HarmedRecord(mark, each.value, each.segment_id, each.offset) for each in sorted(records)
    )


def _cut_off(cluster: DrawnCluster, records: Iterable[StoredRecord]) -> set[StoredRecord]:
    """Return those of some records that lie beyond the sealed end of their segment."""
    edges = {name: edge_of(each) for name, each in _listing(cluster).segments.items()}
    return {
        each
        for each in records
        if (edge := edges.get(each.segment_id)) is not None and each.offset >= edge
    }


def _unlisted(cluster: DrawnCluster) -> set[StoredRecord]:
    listed = _listing(cluster).segments
    return {each for each in cluster.acknowledged if each.segment_id not in listed}


def _hidden_by_the_listing(before: DrawnCluster, after: DrawnCluster) -> Harm | None:
    """Find acknowledged records above their segment's seal, or in a segment that is not listed."""
    lost = _cut_off(after, after.acknowledged) or _unlisted(after) - _unlisted(before)
    if not lost:
        return None
    why = _why_hidden(after, min(lost))
    return Harm(f"{loss_sentence(_names(lost))} {why}", _marked(Mark.LOST, lost))


def _why_hidden(cluster: DrawnCluster, record: StoredRecord) -> str:
    name = segment_text(record.segment_id)
    segment = _listing(cluster).segments.get(record.segment_id)
    if segment is None:
        return f"The control plane does not list {name}, so nobody reads it."
    return (
        f"Consumers read {name} only below its sealed end, {edge_of(segment)},"
        f" so they never get offset {record.offset}."
    )


def _absent_from_the_primary(_before: DrawnCluster, after: DrawnCluster) -> Harm | None:
    """Find acknowledged records that the primary lacks. They are lost if no copy has them."""
    listed, absent = _listing(after).segments, set[StoredRecord]()
    for record in after.acknowledged:
        if record.segment_id in listed:
            primary = listed[record.segment_id].replica_set[:1]
            if set(primary).isdisjoint(after.holders_of(record)):
                absent.add(record)
    if lost := {each for each in absent if not after.holders_of(each)}:
        said = f"{loss_sentence(_names(lost))} No broker has a copy."
        return Harm(said, _marked(Mark.LOST, lost))
    if not absent:
        return None
    said = (
        f"Consumers cannot get the acknowledged {records_named(_names(absent))}, which the"
        " segment's listed primary lacks."
    )
    return Harm(said, _marked(Mark.UNREAD, absent))


def _sharing_an_offset(before: DrawnCluster, after: DrawnCluster) -> Harm | None:
    new = after.acknowledged - before.acknowledged
    for record in sorted(new):
        place = record.segment_id.range_id, record.offset
        same = {it for it in after.acknowledged if (it.segment_id.range_id, it.offset) == place}
        if len(same) > 1:
            said = (
                f"Offset {record.offset} was given to two acknowledged records,"
                f" {' and '.join(_names(same))}. A consumer gets only one of them."
            )
            return Harm(said, _marked(Mark.OFFSET_REUSED, same))
    # A model may keep only the offsets of a batch that has expired, and not its records.
    return _newly_acknowledged(Mark.OFFSET_REUSED, "at an offset that was used before")(
        before, after
    )


def _newly_acknowledged(mark: Mark, where: str) -> Witness:
    """Return the witness for an invariant that fails when a batch is acknowledged."""

    def witness(before: DrawnCluster, after: DrawnCluster) -> Harm | None:
        new = after.acknowledged - before.acknowledged
        if not new:
            return None
        said = f"A frontend acknowledged the {records_named(_names(new))} {where}."
        return Harm(said, _marked(mark, new))

    return witness


def _read_and_cut_off(_before: DrawnCluster, after: DrawnCluster) -> Harm | None:
    gone = _cut_off(after, after.delivered)
    if not gone:
        return None
    said = (
        f"A consumer has read the {records_named(_names(gone))}, which a seal has since cut off"
        " from the log."
    )
    return Harm(said, _marked(Mark.TAKEN_BACK, gone))


def _wrong_page(before: DrawnCluster, after: DrawnCluster) -> Harm | None:
    """Find the records that a page of this step leaves out or has twice."""
    for range_id, cursor, page in (each for each in after.pages if each not in before.pages):
        given = Counter[tuple[int | None, bytes]]((it.offset, it.value) for it in page.records)
        passed = set(_passed(after, range_id, cursor, page))
        if skipped := {each for each in passed if (each.offset, each.value) not in given}:
            said = (
                f"A consumer skips the stored {records_named(_names(skipped))}: its cursor moves"
                f" past offset {min(skipped).offset}, which its page leaves out."
            )
            return Harm(said, _marked(Mark.SKIPPED, skipped))
        if twice := {each for each in passed if given[each.offset, each.value] > 1}:
            said = f"A consumer gets the {records_named(_names(twice))} twice in one page."
            return Harm(said, _marked(Mark.DUPLICATE, twice))
    return None


def _passed(
    cluster: DrawnCluster, range_id: RangeId, cursor: ConsumeCursor, page: Page
) -> Iterator[StoredRecord]:
    """Yield the readable records of a range's keys that lie between the two cursors of a page."""
    listing = _listing(cluster)
    block = listing.ranges.get(range_id)
    if block is None:
        return
    # A consumer reads the ancestors first. A cursor is (index into `sources`, offset).
    sources, keys = (*block.parents, range_id), range(block.key_start, block.key_end)
    start, end = ((0, 0) if each == START else each for each in (cursor, page.cursor))
    assert isinstance(start, tuple)
    assert isinstance(end, tuple)
    stored: dict[StoredRecord, Record] = dict(cluster.stored_records())
    for each in stored.keys() - _cut_off(cluster, stored):
        source = each.segment_id.range_id
        if each.segment_id in listing.segments and source in sources:
            is_passed = start <= (sources.index(source), each.offset) < end
            if is_passed and position_of(stored[each].key, block.keyspace_size) in keys:
                yield each


Witness = Callable[[DrawnCluster, DrawnCluster], Harm | None]
WITNESSES: Mapping[str, Witness] = {
    "acknowledged_records_lie_below_the_edge": _hidden_by_the_listing,
    "an_acknowledged_record_is_at_the_head_of_its_set": _absent_from_the_primary,
    "no_offset_is_given_twice": _sharing_an_offset,
    "no_two_acknowledged_records_share_an_offset": _sharing_an_offset,
    "no_two_acknowledged_batches_share_an_offset": _sharing_an_offset,
    "a_record_lies_in_the_range_that_owns_its_key": _newly_acknowledged(
        Mark.MISPLACED, "in the wrong range, where the key's consumers do not read"
    ),
    "a_retired_range_takes_no_record": _newly_acknowledged(
        Mark.MISPLACED, "in a retired range, which consumers may have left"
    ),
    "a_delivered_record_lies_below_the_edge": _read_and_cut_off,
    "a_consumer_stands_within_the_log": _read_and_cut_off,
    "a_page_delivers_what_is_stored_between_its_cursors": _wrong_page,
}
"""For an invariant about records, the function that finds them in the states around a step."""
