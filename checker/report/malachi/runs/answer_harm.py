"""Puts into words what is wrong with an answer to a client that breaks a promise."""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace

from malachi_model.checker.invariants.of_harm import broken_invariants
from malachi_model.checker.model.malachi.cluster.search.model import (
    answers_by_task,
    answers_in,
    excused_by,
)
from malachi_model.checker.model.malachi.random.paths import transitions_of
from malachi_model.checker.report.malachi.runs.notation import (
    NAMES,
    range_text,
    record_text,
    script_text,
)
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.differences import shown
from malachi_model.checker.support.wording import counted
from malachi_model.spec import answers
from malachi_model.spec.laws import harm
from malachi_model.spec.truth import Wish
from malachi_model.spec.vocabulary import RangeId, Skip

ENDINGS = {
    "caught up": "is told that nothing is left",
    "paused": "pauses",
    "error": "gets an error",
    "never": "never comes to an end",
}
WORST = tuple(
    invariant.__name__
    for invariant in (
        harm.no_acknowledged_record_is_lost,
        harm.no_record_expires_before_its_time,
        harm.no_acknowledged_record_is_hidden,
    )
)
"""The promises whose violation costs a client its records, the worst first."""


def describe_last_answer(model: Model, trace: Trace) -> str:
    """Return a phrase that says how the last step of a counterexample breaks its promise."""
    invariant = trace.law.name
    by_task = (
        [describe_answer(it, invariant) for it in given if invariant in broken_invariants([it])]
        for transition in transitions_of(model, trace)
        for given in answers_by_task(*transition)
    )
    *earlier, last = filter(None, by_task)
    # A run goes on after a known harm, which may show again beside the new one.
    return min(last, key=lambda phrase: any(phrase in phrases for phrases in earlier))


def worst_harms(model: Model, trace: Trace) -> list[tuple[int, str]]:
    """Return how a counterexample breaks its promise, after any worse harm that the run has done.

    Each harm comes with the number of its step. A search may check only some of the promises.
    """
    found: dict[str, tuple[int, str]] = {}
    last_step = 0
    for number, transition in enumerate(transitions_of(model, trace), 1):
        excused = excused_by(*transition)
        for answer in answers_in(*transition):
            for invariant in broken_invariants([answer]):
                # Keep each invariant's first violation, but the last for the one that ends the run.
                if invariant == trace.law.name:
                    last_step = number
                elif invariant not in found and invariant not in excused:
                    found[invariant] = number, describe_answer(answer, invariant)
    if last_step:
        found[trace.law.name] = last_step, describe_last_answer(model, trace)
    worst = next((invariant for invariant in WORST if invariant in found), trace.law.name)
    return list(
        dict.fromkeys(
            found[invariant] for invariant in (worst, trace.law.name) if invariant in found
        )
    )


def describe_answer(it: answers.Answer, invariant: str = "") -> str:  # noqa: C901, PLR0911 - a case for each kind
    """Return a phrase that says what went wrong in an answer
    that breaks the promise `invariant`.
    """
    match it:
        case answers.Consumed():
            return f"a consumer {READINGS.get(invariant, _describe_reading)(it)}"
        case answers.Response(error):
            failure = f"a request fails with {error}, and no fault excuses that"
            return failure if error else "a wrong request is confirmed"
        case answers.Holding(copies, replicas, value):
            record = f"the acknowledged record {record_text(value) if value else ''}".rstrip()
            held = f"{copies} of {counted(replicas, 'listed replica')}"
            lost = f"{record} is lost: it is on no listed replica"
            return f"{record} is on {held}" if copies else lost
        case answers.Receipt(reported, stored):
            return f"a producer is told {_places(reported)} for records at {_places(stored)}"
        case answers.Lookup():
            return _describe_lookup(it)
        case answers.Timeout(unanswered):
            return f"the window of a fence passes with {counted(unanswered, 'produce')} unanswered"
        case answers.Spread(holders, wish):
            return f"a segment is on {' '.join(holders)}, but has to be on {_wanted(wish)}"
        case answers.Retained():
            limits = {"age": it.max_age, "size": it.max_bytes}
            kept = " and ".join(f"{x} {most}" for x, most in limits.items() if most is not None)
            verb, when = ("removes", "too early") if it.is_removed else ("keeps", "too long")
            return (
                f"retention {verb} records {when}: they have age {it.age} and size {it.size},"
                f" and the limit is {kept or 'none'}"
            )
        case answers.Closure():
            return "a segment that is not full, old or failing is closed to producers"
        case answers.Retry():
            return "a batch goes back to the sealed segment that has just refused one"
    return f"a client gets {it}"  # type: ignore[unreachable]  # the answer of a new promise


def _describe_lookup(it: answers.Lookup) -> str:
    """Say what a frontend has answered. A wrong value need not mean that a right one is gone."""
    subject = f" for `{script_text(it.subject)}`" if it.subject else ""
    answer = f"a frontend answers {shown(it.answer, names=NAMES)}{subject}"
    if it.is_made_up and set(it.allowed) == {None}:
        return f"{answer}, which no request has set: a made-up value, not a forgotten one"
    return f"{answer}, not {' or '.join(shown(each, names=NAMES) for each in it.allowed)}"


def _wanted(wish: Wish) -> str:
    """Return where the operator wants a segment to be."""
    count = min(wish.replication_factor, len(wish.brokers))
    wanted = f"{counted(count, 'distinct broker')} out of {' '.join(wish.brokers) or 'none'}"
    if wish.spread_by is None:
        return wanted
    places = (
        f"{broker} in {attributes.get(wish.spread_by, 'none')}"
        for broker, attributes in sorted(wish.attributes.items())
    )
    least = f" over at least {wish.min_domains}" if wish.min_domains and wish.is_hard else ""
    return f"{wanted}, spread by {wish.spread_by}{least} ({', '.join(places) or 'none is known'})"


def _describe_reading(it: answers.Consumed) -> str:
    """Return what a consumer got from each range, and which promised records it did not get."""
    parts = []
    for stream in it.streams:
        got = _values(each.value for each in stream.records)
        skips = f" with {counted(len(stream.skips), 'skip')}" if stream.skips else ""
        source = range_text(stream.range_id)
        parts.append(f"gets {got or 'nothing'}{skips} from {source} and {ENDINGS[stream.ended]}")
    owed = (it.due | it.promised) - it.expired
    if missing := sorted({each.value for each in owed}.difference(_delivered(it))):
        parts.append(f"lacks the expected {_values(missing)}")
    return "; it ".join(parts) or "finds no range"


def _describe_missing(it: answers.Consumed) -> str:
    """Name the withheld records, by checking each alone. A read that fails withholds none."""
    missing = {
        record
        for record in it.due
        for holds in (
            harm.no_acknowledged_record_is_hidden,
            harm.no_consumer_is_caught_up_while_records_are_stored,
        )
        if not holds(replace(it, due=frozenset({record})))
    }
    acknowledged = {each for each in missing if each.value in it.acknowledged}
    kinds = {"acknowledged": acknowledged, "previously delivered": missing - acknowledged}
    records = " or ".join(f"the {kind} {_stored(some)}" for kind, some in kinds.items() if some)
    keys = {each.position for each in missing}
    endings = {each.ended for each in it.streams if keys.intersection(each.positions)}
    if not endings:
        return f"does not get {records}: no range has it"
    if endings == {"caught up"}:
        return f"does not get {records}, and is told that nothing is left"
    return f"does not get {records}"


def _describe_passing(it: answers.Consumed) -> str:
    """Name the skipped records: those that violate the invariant when checked alone."""
    holds = harm.no_cursor_passes_a_promised_record
    passed = (each for each in it.promised if not holds(replace(it, promised=frozenset({each}))))
    return f"has moved past the expected {_stored(passed)}, without the record or a skip for it"


def _describe_untold_loss(it: answers.Consumed) -> str:
    """Name the expired records that no skip reports, by checking each of them alone."""
    holds = harm.every_loss_is_told
    untold = (each for each in it.expired if not holds(replace(it, expired=frozenset({each}))))
    return f"has moved past the expired {_stored(untold)}, and gets no skip that says so"


def _describe_duplicate(it: answers.Consumed) -> str:
    value, times = Counter(_delivered(it)).most_common(1)[0]
    sources = (each.range_id for each in it.streams if any(r.value == value for r in each.records))
    ranges = " and ".join(map(range_text, sources))
    return f"gets {_values([value])} {times} times, from {ranges}"


def _describe_foreign_record(it: answers.Consumed) -> str:
    # A position is where a record's key falls, and a stream has the positions of its range. A
    # record that nobody wrote gets -1, which is in no range.
    positions = {each.record: each.position for each in it.written | it.deleted}
    stream, record = next(
        (stream, record)
        for stream in it.streams
        for record in stream.records
        if positions.get(record, -1) not in stream.positions
    )
    got = f"gets {_values([record.value])} from {range_text(stream.range_id)}"
    if record in positions:
        return f"{got}, which does not serve its key"
    return f"{got} at offset {record.offset}, which is not as any producer wrote it"


def _describe_disorder(it: answers.Consumed) -> str:
    # `order` has the pairs of records that have to come in order. Find one that does not.
    holds = harm.the_records_of_a_key_are_delivered_in_order
    earlier, later = min(
        each for each in it.order if not holds(replace(it, order=frozenset({each})))
    )
    return f"gets {_values([later])} before {_values([earlier])}, an earlier record of the same key"


def _describe_standstill(it: answers.Consumed) -> str:
    """Name the range in which the consumer is stuck, and say how its reading ended."""
    holds = harm.a_consumer_is_never_stuck
    stream = next(each for each in it.streams if not holds(replace(it, streams=(each,))))
    excuse = ", with no fault to excuse it" * (stream.ended == "error")
    return f"reads {range_text(stream.range_id)} and {ENDINGS[stream.ended]}{excuse}"


def _describe_false_loss(it: answers.Consumed) -> str:
    """Compare the skips that a consumer was told of with the records that are really gone."""
    holds = harm.no_loss_is_told_that_did_not_happen
    stream = next(each for each in it.streams if not holds(replace(it, streams=(each,))))
    told = " and ".join(map(_skipped, stream.skips or ()))
    gone = it.expired | it.deleted
    truth = f"what is gone is {_stored(gone)}" if gone else "nothing is gone"
    return f"is told that it has missed {told}, but {truth}"


def _describe_long_page(it: answers.Consumed) -> str:
    return f"gets a page of {it.longest_page} records after asking for {it.budget}"


READINGS: Mapping[str, Callable[[answers.Consumed], str]] = {
    invariant.__name__: describe
    for invariant, describe in (
        (harm.no_acknowledged_record_is_hidden, _describe_missing),
        (harm.no_consumer_is_caught_up_while_records_are_stored, _describe_missing),
        (harm.no_cursor_passes_a_promised_record, _describe_passing),
        (harm.every_loss_is_told, _describe_untold_loss),
        (harm.no_record_is_delivered_twice, _describe_duplicate),
        (harm.a_consumer_gets_only_what_was_produced_for_its_keys, _describe_foreign_record),
        (harm.the_records_of_a_key_are_delivered_in_order, _describe_disorder),
        (harm.a_consumer_is_never_stuck, _describe_standstill),
        (harm.no_loss_is_told_that_did_not_happen, _describe_false_loss),
        (harm.no_consumer_gets_more_than_it_asked_for, _describe_long_page),
    )
}
"""For a promise to consumers, what says how it is broken. For any other, all that was read does."""


def _delivered(it: answers.Consumed) -> list[bytes]:
    return [record.value for stream in it.streams for record in stream.records]


def _values(values: Iterable[bytes]) -> str:
    return " ".join(map(record_text, values))


def _stored(records: Iterable[answers.Written]) -> str:
    """Return records with their places, such as `rec-a0 (offset 1 of t/r0)`."""
    ordered = sorted((each.range_id, each.offset, each.value) for each in records)
    return ", ".join(
        f"{_values([value])} (offset {offset} of {range_text(at)})" for at, offset, value in ordered
    )


def _skipped(skip: Skip) -> str:
    amount = "records" if skip.offsets is None else counted(skip.offsets, "record")
    return f"{amount} of {range_text(skip.source_range_id)} from offset {skip.from_offset}"


def _places(places: Iterable[tuple[RangeId, int]]) -> str:
    """Return pairs of a range and an offset as words, such as `offset 1 of t/r0`."""
    return (
        ", ".join(f"offset {offset} of {range_text(each)}" for each, offset in sorted(places))
        or "nothing"
    )
