"""Proof obligations that justify modelling three replicas of a segment with only two logs.

In the mode `authoritative`, the model keeps the primary's log, and one log for what a majority
holds. Here the reference's own quorum and failover run on three real copies instead. The same
invariants check them, with the longer follower's log in place of the majority's.

`draw.integer(name, n)` is an unknown of at least n. `RunList(record_run(serial, count, offset))`
and `run_of(count, bytes, overhead)` each stand for `count` records. A `Latch` is the end and size
at which a log was fenced. A `ProofStep` has a label, the states before and after, and the goals.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Any, cast

from malachi_model.checker.prove.engine.paths import Draw
from malachi_model.checker.prove.engine.stand_ins import RunTuple, run_of, symbolic_len
from malachi_model.checker.prove.repaired.symbols import RunList, record_run, symbolic_records
from malachi_model.checker.rules.first_topic import BROKERS, RANGE, TOPIC, segment_of
from malachi_model.checker.rules.rules import Rules
from malachi_model.extensions.archive.mechanisms.variables import (
    Copies,
    stored_in,
    topic_listing,
)
from malachi_model.extensions.archive.prove.proving import Obligation, ProofStep, claim
from malachi_model.extensions.archive.prove.start_states import view_with_segments
from malachi_model.reference.coordinating import FenceAnswer
from malachi_model.reference.producing import RECORD_OVERHEAD
from malachi_model.reference.store import Latch, Log
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec.laws import producing, supporting
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Appended
from malachi_model.spec.truth import Acknowledged
from malachi_model.spec.vocabulary import Broker, ByteSize, Millis, Offset, Segment

PRIMARY, *FOLLOWERS = BROKERS
SEGMENT = segment_of(0)


def _any_copies(draw: Draw, start: Offset) -> Map[Broker, Log]:
    """Return three symbolic copies of a segment, each fenced or not, none ahead of the primary."""
    logs, most = {}, draw.integer(f"{PRIMARY}.count", 0)
    for broker in BROKERS:
        count = most if broker == PRIMARY else draw.integer(f"{broker}.count", 0)
        draw.assume(lambda: count <= most)  # noqa: B023 - called at once
        latch = Latch(Offset(start + count), ByteSize(draw.integer(f"{broker}.bytes", 0)))
        is_fenced = draw.pick(f"{broker} is fenced", (False, True))
        records: Any = RunList(record_run(start, count, start))
        logs[broker] = Log(start, records, latch if is_fenced else None)
    return Map(logs)


def _as_two_logs(copies: Map[Broker, Log]) -> Copies:
    """Reduce three copies to the model's two logs: the primary's and the longer follower's.

    Each log's records become one value that carries their count.
    """
    longer = max((copies[each] for each in FOLLOWERS), key=lambda log: log.end)
    return Copies(
        *(replace(log, records=_as_one_run(log.records)) for log in (copies[PRIMARY], longer))
    )


def _as_one_run(records: object) -> tuple[Any, ...]:
    """Return a tuple of one `AnyRun` that represents as many records as `records` has."""
    count = symbolic_len(records)
    return RunTuple([run_of(count, RECORD_OVERHEAD * count, RECORD_OVERHEAD)])


def quorum_obligation(rules: Rules) -> Obligation:
    """Return the obligation that a batch acknowledged by `append_with_quorum` is on a majority.

    It must be stored at the primary and at an unfenced follower.
    """

    def append_to_any_copies(draw: Draw) -> Iterable[ProofStep]:
        start = Offset(draw.integer("start", 0))
        before, count = _any_copies(draw, start), draw.integer("batch.count", 1)
        batch: Any = RunList(record_run(0, count, None))
        reached = frozenset(b for b in FOLLOWERS if draw.pick(f"it reaches {b}", (False, True)))
        with symbolic_records():
            after, reply = rules.append_with_quorum(before, BROKERS, start, batch, reached)
        if isinstance(reply, Appended):
            # What a fenced copy takes does not count: a failover may have heard of its end.
            counting = after.update({b: log for b, log in before.items() if log.fenced})
            first = Offset(reply.last - count + 1)
            placed = Acknowledged(SEGMENT, first, reply.last, _as_one_run(batch))
            invariant = supporting.an_answered_batch_lies_in_every_copy_that_counts
            two = _as_two_logs(counting)
            variables = {"s0": two, "f1.1": placed}
            claims = (claim(invariant, placed, stored_in(two)),)
            yield ProofStep(
                "a batch is acknowledged", {"s0": _as_two_logs(before)}, variables, claims
            )

    return append_to_any_copies


def failover_obligation(rules: Rules) -> Obligation:
    """Return the obligation that a failover's seal covers all records that a majority holds."""

    def fail_over_any_copies(draw: Draw) -> Iterable[ProofStep]:
        start, now = Offset(draw.integer("start", 0)), Millis(draw.integer("now"))
        copies = _any_copies(draw, start)
        # Take any record that a follower has. The primary has it too, so it is on a majority.
        last = Offset(start + draw.integer("acknowledged.place", 0))
        draw.assume(lambda: any(last < copies[each].end for each in FOLLOWERS))
        view = before = view_with_segments([Segment(RANGE, BROKERS, start, opened_at=Millis(0))])
        failed = draw.pick("the failed copy is at", BROKERS)
        asked = [b for b in BROKERS if b != failed and draw.pick(f"{b} answers", (True, False))]
        # A fence returns (the fenced log, its end, its size).
        answers = [FenceAnswer(each, *rules.fence(copies[each])[1:]) for each in asked]
        metadata, heard = metadata_of(view, TOPIC), {SEGMENT: answers}
        for command in rules.failover_plan(metadata, BROKERS, heard, now, ((SEGMENT, failed),)):
            view, _ = rules.command(view, command)
        batch = Acknowledged(SEGMENT, last, last, cast("Any", (run_of(1, RECORD_OVERHEAD, 0),)))
        variables = {"control": before, "s0": _as_two_logs(copies), "f1.1": batch}
        claims = (
            claim(producing.acknowledged_records_lie_below_the_edge, topic_listing(view), batch),
        )
        yield ProofStep("a failover seals s0", variables, variables | {"control": view}, claims)

    return fail_over_any_copies
