"""A walk in which a store's read fails at each place within a page."""

from collections.abc import Iterator
from random import Random
from typing import Any

from bench.generators.porting.tour import Tour
from malachi_model.checker.calls.environment import Injected
from malachi_model.spec import commands
from malachi_model.spec.replies import Failed
from malachi_model.spec.vocabulary import DONE, START, HistoryCursor


def failed_reads(chance: Random) -> Iterator[Tour]:
    """Pages over several segments and ancestors, in which each read of a store fails in turn."""
    tour = Tour(chance)
    root = tour.create("t")
    for _ in range(2):
        tour.add_segment(root, tour.draw_records([root] * 6))
    halves = tour.reshape(commands.SplitRange(root))
    for half in halves * 2:
        tour.add_segment(half, tour.draw_records([half] * 2))
    (whole,) = tour.reshape(commands.MergeRanges(*halves))
    tour.add_segment(whole, tour.draw_records([whole]))
    tour.open()
    for source in (root, *halves, whole):
        tour.recover(source)
    tour.produce(whole)
    for range_id in (halves[1], whole):
        _fail_each_read(tour, "read_consume", range=range_id, cursor=START, max=100)
        _fail_each_read(tour, "read_history", range=range_id)
    cursor: HistoryCursor = START
    while cursor != DONE:
        cursor = _fail_each_read(tour, "stream_history", range=whole, cursor=cursor, max=100).cursor
    yield tour


def _fail_each_read(tour: Tour, op: str, **args: object) -> Any:  # noqa: ANN401 - its reply
    """Make a call, and repeat it with a failure of each of its reads. Return the first reply."""
    reply = tour.call(op, **args)
    for at in range(len(tour.draft.calls[-1].did.exchanges)):
        failure = Failed(tour.chance.choice(("unreachable", "timeout")))
        tour.call(op, Injected("read", at, failure), **args)
    return reply
