"""Without faults, clients get the same from the target protocol as from the documented one."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from extensions.target.tests.support.target_stage import ROOT, Stage
from malachi_model.reference import coordinating, producing, ranges, reading
from malachi_model.reference.target.messages import Parts, Produce, Roll
from malachi_model.reference.target.values import Policy
from malachi_model.spec.commands import MergeRanges, SplitRange
from malachi_model.spec.replies import Refusal
from malachi_model.spec.vocabulary import START, Record
from tests.support.harness.sampling import sample_and_sweep
from tests.support.oracles.cluster import KEYS, Cluster
from tests.support.oracles.values import NOW, TOPIC


class Documented(Cluster):
    """One frontend of the documented protocol, which rolls and expires at once what is due."""

    def produce(self, records):
        """Produce a batch, and return its placements."""
        # After the batch, frontend 0 fences each full segment, and records the answers as seals.
        front = self.fronts[0]
        self.fronts[0], reply = producing.produce(front, TOPIC, records, self._append, self.control)
        self.fence(0, 0)
        while self.answers:
            self.record(0, 0)
        return set(reply.placements)

    def reshape(self, call, parents):
        """Close the heads of the parents, split or merge them, and return the reply."""
        for parent in parents:
            self.roll_now(parent)
        self.fronts[0], reply = call(self.fronts[0], *parents, self.control)
        return reply

    def roll_now(self, range_id):
        """Fence and seal a range's head."""
        self._close(0, range_id)

    def expire(self, retention):
        """Remove the segments that are over the limit."""
        for each in coordinating.retention_expired(self.control.metadata, retention, NOW):
            self.fronts[0], _ = ranges.delete_segment(self.fronts[0], each, self.control)

    def stream(self, range_id, max_records):
        """Read a range from its start until it has caught up; return its records and skips."""
        records, skips, cursor = [], [], START
        while True:
            page = reading.read_consume(self.fronts[0], range_id, cursor, max_records, self.read)
            records, skips, cursor = [*records, *page.records], [*skips, *page.skips], page.cursor
            if not page.records:
                return records, skips


def both(segment_max_bytes, retention):
    """A cluster of the documented protocol and one of the target, with matching settings."""
    documented = Documented()
    documented.join(segment_max_bytes)
    bits = documented.control.metadata.topics[TOPIC].keyspace_size.bit_length() - 1
    policy = Policy(retention=retention)
    return documented, Stage(bits=bits, segment_max_bytes=segment_max_bytes, default_policy=policy)


def stretches(skips):
    """A skip's origin says whether its page was the first. The protocols cut pages differently."""
    return [(each.source_range_id, each.from_offset, each.offsets, each.source) for each in skips]


steps = st.lists(
    st.tuples(
        st.sampled_from(["produce"] * 5 + ["roll", "split", "merge"]),
        st.integers(0, 11),
        st.integers(0, 11),
    ),
    min_size=4,
    max_size=25,
)


@pytest.mark.slow
@sample_and_sweep("examples", 25, 600)
def test_consumers_get_the_same_records_order_and_skips(examples):
    """Both protocols get the same random produces, rolls, splits and merges, under retention.

    Then each active range is read from its start in both. A *skip* tells a consumer of expired
    records, and some example must have one.
    """
    skipped = []

    @settings(max_examples=examples)
    @given(steps, st.integers(1, 200), st.none() | st.integers(0, 200), st.integers(1, 5))
    def compare(steps, segment_max_bytes, max_bytes, max_records):
        retention = coordinating.RetentionPolicy(max_bytes=max_bytes)
        documented, target = both(segment_max_bytes, retention)
        for number, (what, first, second) in enumerate(steps):
            play(documented, target, what, first, second, number)
            documented.expire(retention)
        target.coordinate(6)

        active = target.active_ranges()
        assert tuple(active) == ranges.active_range_ids(documented.fronts[0], TOPIC)
        for range_id in active:
            records, skips, _ = target.stream(range_id, "f2", max_records=max_records)
            expected_records, expected_skips = documented.stream(range_id, max_records)
            log = target.truth.log(range_id)
            if log.start > 0 and not log.segments:
                # The bug `expired-range`: see the next test.
                assert skips.pop().source_range_id == range_id
            assert records == expected_records
            assert stretches(skips) == stretches(expected_skips)
            skipped.extend(skips)

    compare()
    assert skipped


def play(documented, target, what, first, second, number):
    """Make one request of both protocols, and compare their answers."""
    # `first` and `second` are random numbers that select the range, the frontend and one to three
    # keys. `number` makes the values unique.
    active = ranges.active_range_ids(documented.fronts[0], TOPIC)
    range_id, frontend = active[first % len(active)], ("f1", "f2")[second % 2]
    if what == "produce":
        keys = [
            KEYS[(first + place * (second // 3)) % len(KEYS)] for place in range(1 + second % 3)
        ]
        records = tuple(Record(key, b"%d.%d" % (number, place)) for place, key in enumerate(keys))
        # By a view from before a merge, a frontend would divide a batch that fits into one range.
        if len(set(keys)) > 1:
            target.tick(frontend)
        result = target.ask(Produce(TOPIC, records), frontend)
        placed = {part.result for part in result.parts} if isinstance(result, Parts) else {result}
        assert placed == documented.produce(records)
    elif what == "roll":
        documented.roll_now(range_id)
        target.ask(Roll(range_id), frontend)
    else:
        parents = (range_id,) if what == "split" else (range_id, active[(first + 1) % len(active)])
        call = ranges.split_range if what == "split" else ranges.merge_ranges
        command = SplitRange(*parents) if what == "split" else MergeRanges(*parents)
        reply = target.ask(command, frontend)
        assert reply == documented.reshape(call, parents)
        if isinstance(reply, Refusal):
            # A documented frontend has closed the heads before the control plane refuses.
            for parent in parents:
                target.ask(Roll(parent), frontend)


def test_the_one_difference_is_that_an_expired_range_keeps_its_end():
    """The only record of a range expires.

    The target tells a consumer that it skips one offset, from 0. The documented protocol has
    forgotten where the range ends (the bug `expired-range`), and says nothing.
    """
    retention = coordinating.RetentionPolicy(max_bytes=0)
    documented, target = both(1, retention)
    play(documented, target, "produce", 0, 0, 0)
    documented.expire(retention)
    target.coordinate(6)

    assert documented.stream(ROOT, 1) == ([], [])
    assert [(each.from_offset, each.offsets) for each in target.stream()[1]] == [(0, 1)]
