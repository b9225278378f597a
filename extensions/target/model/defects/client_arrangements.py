"""The runs about replication, batches with many keys, brief views and cursors.

Unlike those of `arrangements`, they need revision 2.

A request goes to the frontend f1, unless "f2" is given. `stage.ask` waits for its answer, and
`stage.begin` does not. Messages selected by `hold=` arrive only at `stage.release()`, and a `tick`
makes a frontend retry. `Consume(range, cursor, 10)` asks for up to ten records, and `commit(n)`
commits the offset n. A brief view has only a range's first and last segment, and one that was asked
for.
"""

from malachi_model.extensions.target.model.defects.arrangements import (
    CHILD,
    KEEPS_NOTHING,
    READ_ALL,
    acknowledge_without_one,
    commit,
)
from malachi_model.extensions.target.model.defects.seeding import arranged
from malachi_model.extensions.target.model.playing.liveness import Serve
from malachi_model.extensions.target.model.playing.rounds import LEAST_CAPACITY
from malachi_model.extensions.target.model.playing.stage import ROOT, TOPIC, Stage, batch, kind
from malachi_model.reference.target.messages import Consume, Produce
from malachi_model.spec.commands import MergeRanges, SplitRange
from malachi_model.spec.vocabulary import START, Cursor, Offset, RangeId, Record, Sequence

LOWER_KEY, UPPER_KEY = b"b", b"a"
"""One key for each half of the root range. `CHILD` is the lower half."""
SIBLING = RangeId(TOPIC, Sequence(2))
TWO_KEYS = Produce(TOPIC, (Record(LOWER_KEY, b"a"), Record(UPPER_KEY, b"b")))


def _seal_segments(stage: Stage, *keys: bytes) -> None:
    """Let f2 write and seal one segment for each key."""
    for key in keys:
        stage.produce("x", "f2", key)
        stage.roll("f2")


# Replication.


@arranged()
def lagging_follower(stage: Stage) -> None:
    """The records for one follower are lost."""
    acknowledge_without_one(stage)


@arranged()
def slow_followers(stage: Stage) -> None:
    """Three batches reach the primary before the first reaches a follower."""
    for value in "abc":
        stage.begin(batch(value), hold=kind("Replicate"))
    stage.release()


# Batches with many keys.


@arranged()
def batch_for_two_ranges(stage: Stage) -> None:
    """A batch has a key in each half of a split, and nothing fails."""
    stage.ask(SplitRange(ROOT))
    stage.ask(TWO_KEYS)


@arranged()
def split_before_the_answer(stage: Stage) -> None:
    """A range is split while a frontend does not know that it has a batch for both halves."""
    stage.begin(TWO_KEYS, lose=kind("Stored"))
    stage.ask(SplitRange(ROOT), "f2")
    stage.tick("f1")


@arranged()
def parts_meet_after_a_merge(stage: Stage) -> None:
    """Two ranges are merged while the parts of a batch are on their way to them."""
    stage.ask(SplitRange(ROOT))
    stage.begin(TWO_KEYS, hold=kind("Append"))
    stage.ask(MergeRanges(CHILD, SIBLING), "f2")
    stage.release()


# Brief views.


@arranged()
def search_among_many_segments(stage: Stage) -> None:
    """A frontend looks for its batch in the second of four segments."""
    _seal_segments(stage, LOWER_KEY)
    stage.begin(batch("a"), lose=kind("Stored"))
    stage.roll("f2")
    _seal_segments(stage, LOWER_KEY, LOWER_KEY)
    stage.tick("f1")


@arranged()
def read_into_an_omitted_segment(stage: Stage) -> None:
    """A consume passes a segment of the other half of a split, and its view lacks the next one."""
    _seal_segments(stage, UPPER_KEY, LOWER_KEY, UPPER_KEY)
    stage.ask(SplitRange(ROOT))
    stage.begin(Consume(CHILD, START, 10))


# Cursors.


@arranged()
def cursor_beyond_the_end(stage: Stage) -> None:
    """A consumer reads and commits beyond the end of an empty range, then of an active segment."""
    for value in "ab":
        stage.ask(Consume(ROOT, Cursor(0, Offset(5)), 10))
        stage.ask(commit(5))
        stage.produce(value)


@arranged(default_policy=KEEPS_NOTHING)
def consume_with_an_overtaken_view(stage: Stage) -> None:
    """A consume skips an expired segment, and then gets a view from before that segment."""
    stage.begin(READ_ALL, hold=kind("View"))
    _seal_segments(stage, LOWER_KEY)
    stage.produce("b", "f2")
    # Two ticks of the coordinator let the sealed segment expire.
    stage.coordinate(2)
    stage.tick("f1", hold=kind("Read"))
    stage.release()


@arranged()
def commit_with_an_overtaken_view(stage: Stage) -> None:
    """A commit is stored, and then its frontend gets a view in which the cursor is too high."""
    stage.begin(commit(1), hold=kind("View"))
    stage.produce("a", "f2")
    stage.tick("f1", hold=kind("Decided"))
    stage.release()


@arranged()
def end_of_a_merged_range(stage: Stage) -> None:
    """A consumer reaches the end of a range that was merged with another."""
    stage.ask(SplitRange(ROOT))
    stage.ask(MergeRanges(CHILD, SIBLING))
    stage.begin(Consume(CHILD, START, 10))


@arranged()
def quiet_half(stage: Stage) -> None:
    """A consume needs longer than its timeout to pass the records of the other half of a split."""
    # A limited link carries `LEAST_CAPACITY` messages in a tick. All records share a key, and so
    # fall into one half. The reading happens in the liveness phase (`Serve`, with the seed 0).
    count = 2 * LEAST_CAPACITY * stage.network.layout.settings.timeout
    stage.ask(Produce(TOPIC, batch("a").records * count))
    stage.ask(SplitRange(ROOT))
    stage.end_faults(Serve(0, (TOPIC,), busy_rounds=0, limits_links=True))
