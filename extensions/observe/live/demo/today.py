"""The demo cluster for directed scenarios, which follows the model of today's Malachi.

It has Malachi's bugs, and the pace of its timers, so that a scenario needs no other times for it.
"""

import asyncio
from dataclasses import replace
from itertools import count

from malachi_model.checker.model.malachi.cluster.acts import (
    operating,
    producing,
    refreshing,
    rolling,
)
from malachi_model.checker.model.malachi.cluster.acts.leading import serving_frontend
from malachi_model.checker.model.malachi.cluster.state import Request, rank_of
from malachi_model.checker.rules.rules import Rules
from malachi_model.extensions.observe.live.demo.real_time import (
    BROKERS,
    DELAY,
    SETUP,
    RequestError,
    RunningCluster,
)
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec import values, vocabulary
from malachi_model.spec.vocabulary import ByteSize, RangeId

SEGMENT_BYTES = ByteSize(3000)
TODAY = replace(
    SETUP,
    options=values.replace(SETUP.options, segment_max_bytes=SEGMENT_BYTES, rank_fun=rank_of),
    is_today=True,
)
"""The first live node is the primary of each new segment, whatever the topic is called."""
REFRESH_SECONDS, REFRESHES_PER_PASS = 1.0, 5


class TodaysCluster(RunningCluster):
    """Three nodes that refresh every second, and serve a range at the node of its primary."""

    def __init__(self, rules: Rules, seed: int, retention_ms: int | None) -> None:
        super().__init__(rules, seed, 0, retention_ms, TODAY)

    async def run_timers(self, front: str) -> None:
        """Run a node's periodic tasks for ever. No segment rolls by age."""
        await asyncio.sleep(self._random.random() * REFRESH_SECONDS)
        for tick in count(1):
            await asyncio.sleep(REFRESH_SECONDS)
            if front in self.halted:
                continue
            self.start_act(operating.hear_of_brokers, front, " ".join(self.live))
            self.start_act(rolling.send_fences, front)
            self.start_act(producing.release, front)
            self.start_act(refreshing.refresh, front)
            if tick % REFRESHES_PER_PASS == 0 and front == min(BROKERS.keys() - self.halted):
                self.coordinate(front)

    def can_serve(self, front: str, range_id: RangeId) -> bool:
        """Return whether a node's own view has a range. Only its routes are always up to date."""
        self.switch_to(front)
        return range_id in metadata_of(self.front.view, range_id.topic).ranges

    def begin_produce(self, front: str, request: Request) -> None:
        """Queue a produce for the frontend, which may split the range before it gets to it."""
        delay = self._random.random() * DELAY
        asyncio.get_running_loop().call_later(delay, self._take_produce, front, request)

    def _take_produce(self, front: str, request: Request) -> None:
        """Pass a produce, whose records have one key, to the node that leads its range."""
        self.start_act(producing.plan_at_the_leader, front, request)
        for each in sorted(BROKERS.keys() - self.halted):
            self.start_act(rolling.send_fences, each)

    def read_page(
        self, front: str, range_id: RangeId, cursor: vocabulary.ConsumeCursor, most: int
    ) -> tuple[vocabulary.Page, list[RangeId]]:
        """Read a page at the node that leads the range, which alone knows its horizon."""
        self.switch_to(front)
        leader = serving_frontend(self, range_id)
        if leader in self.halted:
            raise RequestError("unreachable")
        return super().read_page(leader, range_id, cursor, most)
