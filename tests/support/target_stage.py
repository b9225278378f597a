"""A judged cluster of the target protocol, for tests that arrange a race step by step."""

from malachi_model.checker.model.network.actions import Deliver, Drop, Elapse, Fire
from malachi_model.checker.model.network.nodes import Layout, OldTopic
from malachi_model.checker.model.network.player import Player
from malachi_model.checker.model.network.service import Serve, Service
from malachi_model.reference.target.messages import Consume, Describe, Produce, Roll
from malachi_model.reference.target.values import Disk, Settings
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import START, Page, RangeId, Record, State

ROOT = RangeId("t", 0)
TOKENS = Map({"v1": 0, "v2": (1 << 32) - 1})
"""When v2 joins, it takes over every topic."""


def kind(name, *, to=None, sender=None):
    """Select the messages of one kind, or of any kind if `name` is None."""
    return lambda each: (
        name in (None, each.kind) and to in (None, each.to) and sender in (None, each.sender)
    )


def either(*selectors):
    """Select the messages that one of these selects."""
    return lambda each: any(selects(each) for selects in selectors)


class Stage:
    """Two frontends, two coordinators and the topic t. Any breach of safety raises at once."""

    def __init__(self, brokers=3, racks="", bits=4, **settings):
        names = [f"b{number + 1}" for number in range(brokers)]
        attributes = Map((name, Map(rack=rack)) for name, rack in zip(names, racks, strict=False))
        disks = tuple(Disk(name, 0) for name in names)
        settings = Settings(disks, attributes=attributes, tokens=TOKENS, **settings)
        self.player = Player(Layout(settings, ("f1", "f2"), ("c1", "c2"), (OldTopic("t", bits),)))
        self.network, self.truth, self.do = self.player.network, self.player.truth, self.player.do
        self.held = set()
        """The messages that stay in flight until `release`."""
        self.is_cut = lambda _id: False
        """Selects the messages that are lost, from now on."""
        self.clients = 0

    def begin(self, operation, at="f1", *, hold=None, lose=None):
        """Let a new client make a request, deliver what follows, and return the request's id."""
        self.clients += 1
        request = self.player.ask(f"client{self.clients}", at, operation)
        self.deliver(hold=hold, lose=lose)
        return request

    def result(self, request):
        """The answer to a request, or None."""
        return self.truth.calls[request].result

    def ask(self, operation, at="f1", *, hold=None, lose=None):
        """Make a request, and let the frontend's timer fire until it answers."""
        request = self.begin(operation, at, hold=hold, lose=lose)
        while self.result(request) is None:
            self.tick(at, hold=hold, lose=lose)
        return self.result(request)

    def deliver(self, *, hold=None, lose=None):
        """Deliver the messages in the order of their sending, but for those to hold or to lose."""
        while due := [each for each in self.network.in_flight if each not in self.held]:
            if hold is not None and hold(due[0]):
                self.held.add(due[0])
            elif self.is_cut(due[0]) or (lose is not None and lose(due[0])):
                self.do(Drop(due[0]))
            else:
                self.do(Deliver(due[0]))

    def release(self, selects=None):
        """Let held messages arrive. There must be one, or the test has not arranged its race."""
        released = {each for each in self.held if selects is None or selects(each)}
        assert released
        self.held -= released
        self.deliver()

    def tick(self, *nodes, suspects=(), hold=None, lose=None):
        """Fire the timers of some nodes. They suspect these brokers, and the stopped ones."""
        stopped = self.network.stopped & set(self.network.layout.brokers)
        self.do(Elapse(10))
        for node in nodes:
            self.do(Fire(node, frozenset({*suspects, *stopped})))
        self.deliver(hold=hold, lose=lose)

    def coordinate(self, passes=12, **arguments):
        """Let c1 and the vnodes work, while the frontends keep their views."""
        for _ in range(passes):
            self.tick("c1", "v1", "v2", **arguments)

    def produce(self, value, at="f1", key=b"k", **faults):
        """Produce one record to t, and return the answer."""
        return self.ask(batch(value, key), at, **faults)

    def roll(self, at="f1", **faults):
        """Roll the root range, and return the answer."""
        return self.ask(Roll(ROOT), at, **faults)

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
        """What a new consumer of t gets."""
        streams = [self.stream(range_id, at)[0] for range_id in self.active_ranges(at)]
        return [record.value.decode() for records in streams for record in records]

    def segment(self, place=-1, range_id=ROOT):
        """A listed segment, by default the last one of the root range."""
        return self.truth.log(range_id).segments[place]

    def brokers(self, place=-1):
        """The brokers of a segment of the root range; the primary is the first."""
        return [disk.broker for disk in self.segment(place).replicas]

    def serve(self):
        """End the faults, and demand every promise of service."""
        self.held.clear()
        assert Service(self.player, Serve(0, ("t",), ("consume",))).play()


def batch(value, key=b"k"):
    """A produce of one record to t."""
    return Produce("t", (Record(key, value.encode()),))
