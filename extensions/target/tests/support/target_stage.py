"""A simulated cluster of the target protocol, for tests that arrange a race step by step."""

from malachi_model.extensions.target.model.playing import stage
from malachi_model.extensions.target.model.playing.liveness import Serve
from malachi_model.extensions.target.model.playing.stage import (
    ROOT,
    batch,
    either,
    kind,
    small_layout,
)
from malachi_model.reference.target.messages import Consume, Describe
from malachi_model.spec.vocabulary import START, Page, State

__all__ = ["ROOT", "Stage", "batch", "either", "kind"]


class Stage(stage.Stage):
    """Two frontends, two coordinators and the topic t. Any violation of safety raises at once."""

    def __init__(self, brokers=3, racks="", bits=4, **settings):
        super().__init__(small_layout(brokers, racks, bits, **settings))

    def new_client(self):
        """Return a new client name, which differs from those that the liveness check uses."""
        self.clients += 1
        return f"client{self.clients}"

    def stream(self, range_id=ROOT, at="f1", cursor=START, max_records=100):
        """Read a range until it has caught up; return its records, its skips and the cursor."""
        records, skips = [], []
        while True:
            page = self.ask(Consume(range_id, cursor, max_records), at)
            assert isinstance(page, Page), page
            records, skips, cursor = [*records, *page.records], [*skips, *page.skips], page.cursor
            if not page.records:
                return records, skips, cursor

    def active_ranges(self, at="f1"):
        """The ids of the active ranges of t, as a client is told."""
        ranges = self.ask(Describe("t"), at).ranges
        return [range_id for range_id, block in ranges if block.state is State.ACTIVE]

    def values(self, at="f1"):
        """Return the values that a new consumer of t reads through the frontend `at`."""
        streams = [self.stream(range_id, at)[0] for range_id in self.active_ranges(at)]
        return [record.value.decode() for records in streams for record in records]

    def serve(self):
        """End all faults, and assert that every liveness property holds."""
        assert self.end_faults(Serve(0, ("t",), ("consume",)))
