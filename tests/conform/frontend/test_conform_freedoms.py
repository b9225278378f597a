"""Where the specification allows several behaviours, each passes, and anything else fails.

Each such choice is called a freedom. The level "L1" compares replies, "L2" also the requests that a
frontend sends (its effects), and "L3" also its state.
"""

from dataclasses import replace

import pytest

from malachi_model.checker.calls.calls import (
    Answered,
    Arguments,
    Effects,
    Forwarder,
    Run,
)
from malachi_model.checker.calls.operations import (
    OPERATIONS,
    group_by_range,
    group_by_segment,
    produce_after_opening,
)
from malachi_model.checker.conform.frontend.checking.behaviours import UNLEARNED
from malachi_model.checker.conform.frontend.checking.mismatches import CallMismatch
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.scenarios.scenarios import (
    Scenario,
    of_text,
    shipped_scenarios,
)
from malachi_model.checker.conform.frontend.stand_ins.serving import reference_adapter
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.clauses import clause_of
from malachi_model.spec.freedoms import FREEDOMS, LEAST
from malachi_model.spec.replies import ReadReply, Records, Refusal
from malachi_model.spec.vocabulary import Broker, Count, Offset, SegmentId

CASE = """
format = "malachi-case/1"
name = "own"
[plane]
mode = "authoritative"
[[steps]]
frontend = "a"
call = "open"
args = {brokers = ["b1", "b2"]}
[[steps]]
frontend = "a"
call = "create_topic"
args = {name = "t", bits = 2}
"""


def step(call: str, args: str) -> str:
    """The TOML of a step in which frontend "a" makes this call."""
    return f'[[steps]]\nfrontend = "a"\ncall = "{call}"\nargs = {{{args}}}\n'


def judged(run: Scenario, level: str = "L3", **runs: Run) -> CallMismatch | None:
    """Run a scenario on the reference with some calls replaced. Return the mismatch, or None."""
    calls = {op: replace(OPERATIONS[op], run=one, grouped=None) for op, one in runs.items()}
    adapter = reference_adapter({**OPERATIONS, **calls})
    return Bench(lambda: InProcess(adapter), Limits()).play(run, run.steps, level).mismatch


def named(name: str) -> Scenario:
    """A scenario that ships."""
    return next(each for each in shipped_scenarios() if each.id == name)


@pytest.mark.slow
def test_a_produce_may_open_all_heads_before_it_sends_a_batch() -> None:
    """A frontend may register the active segments of all ranges before it sends any batch."""

    def produce(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        groups = group_by_range(front, args)
        return (
            (front, groups)
            if isinstance(groups, Refusal)
            else produce_after_opening(front, groups, effects)
        )

    telling = [each for each in shipped_scenarios() if "produce" in each.ops]

    assert [each.id for each in telling if judged(each, produce=produce) is not None] == []


def test_a_page_may_end_at_the_frontends_own_counter() -> None:
    """A frontend may stop a read at the last offset that it knows, even if the store has more.

    It never acknowledged the records beyond. A frontend that always returns no records still fails.
    """

    class Known(Forwarder):
        def __init__(self, front: Frontend, effects: Effects) -> None:
            super().__init__(effects)
            self.front = front

        def read(
            self, broker: Broker, segment_id: SegmentId, offset: Offset, max_records: Count
        ) -> ReadReply:
            known = self.front.offsets.get(segment_id.range_id, 0) - offset
            asked = min(max_records, known) if known > 0 else max_records
            return self.effects.read(broker, segment_id, offset, Count(asked))

    def bounded(op: str) -> Run:
        return lambda front, args, effects: OPERATIONS[op].run(front, args, Known(front, effects))

    run = named("core-an-error-says-nothing-of-what-was-stored")
    reads = {op: bounded(op) for op in ("read", "read_consume", "stream_history", "read_history")}

    assert judged(run, **reads) is None
    assert judged(run, read=lambda front, _args, _effects: (front, Records(()))) is not None


def test_a_heal_may_reorder_segments_but_not_the_commands_of_one_segment() -> None:
    """`apart` moves two segments once each, and `same` moves one segment twice.

    Reversing the order of the segments passes. Reversing the two moves of one segment fails.
    """

    def backwards(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        commands = [each for group in reversed(group_by_segment(front, args)) for each in group]
        return OPERATIONS["apply_heal_reply"].run(front, {"commands": commands}, effects)

    def reversed_whole(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        commands = args["commands"][::-1]
        return OPERATIONS["apply_heal_reply"].run(front, {"commands": commands}, effects)

    move = '["set_segment_replicas", [["t", 0], {}], ["{}"]]'
    two = ", ".join((move.format(0, "b2"), move.format(1, "b2")))
    one = ", ".join((move.format(0, "b2"), move.format(0, "b1")))
    apart, same = (
        of_text("own", CASE + step("apply_heal_reply", f"commands = [{each}]"))
        for each in (two, one)
    )

    assert judged(apart, apply_heal_reply=backwards) is None
    assert judged(same, apply_heal_reply=backwards) is None
    assert judged(same, apply_heal_reply=reversed_whole) is not None


PLAN = step("produce_plan", 'topic = "t", records = [{value = "v"}]')
ANSWER = step("adopt_offsets", 'range = ["t", 0], segment = [["t", 0], 0], last = 0')
SEED = step("seed_unrecovered_range", 'range = ["t", 0], min_seq = 1')


def test_an_unanswered_produce_may_leave_the_end_of_the_range_known_or_unknown() -> None:
    # `UNLEARNED` is the variant that takes the end for unknown. Once a store has answered the
    # batch, that is no longer allowed.
    planned, answered = (of_text("own", CASE + each + SEED) for each in (PLAN, PLAN + ANSWER))

    assert judged(planned) is None
    assert judged(planned, seed_unrecovered_range=UNLEARNED.run) is None
    assert judged(answered) is None
    assert judged(answered, seed_unrecovered_range=UNLEARNED.run) is not None


def test_freedoms_name_calls_of_the_protocol_and_rules_that_are_written() -> None:
    for freedom in FREEDOMS:
        assert freedom.calls <= OPERATIONS.keys()
        assert [clause_of(each).id for each in freedom.clauses] == list(freedom.clauses)
    # `LEAST` has the smallest valid values of some arguments, by call.
    for call, least in LEAST.items():
        assert least.keys() <= OPERATIONS[call].arguments.keys()


class Elsewhere(Forwarder):
    """Reads from a broker that keeps no replica."""

    def read(
        self, broker: Broker, segment_id: SegmentId, offset: Offset, max_records: Count
    ) -> ReadReply:
        """Read from a log."""
        del broker
        return self.effects.read(Broker("stranger"), segment_id, offset, max_records)


def test_reading_from_a_broker_without_a_replica_fails() -> None:
    def read(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        return OPERATIONS["read"].run(front, args, Elsewhere(effects))

    mismatch = judged(named("core-a-read-asks-the-first-replica"), read=read)

    assert mismatch is not None
    assert (mismatch.outcome, mismatch.rule_id) == ("fail/effect", "RDG-7")


@pytest.mark.parametrize("level", ["L1", "L2", "L3"])
def test_a_broker_that_accepts_invalid_options_is_not_checked_further(level: str) -> None:
    """This `open` corrects invalid options instead of refusing them, which passes at each level."""

    def open_(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        given = {**args, "brokers": args["brokers"] or (Broker("b1"),)}
        given = {**given, "replication_factor": max(1, args["replication_factor"])}
        given = {**given, "segment_max_bytes": max(1, args["segment_max_bytes"])}
        return OPERATIONS["open"].run(front, given, effects)

    assert judged(named("core-options-outside-their-domain"), level, open=open_) is None
