"""Plays a swarm run of the target, which repeats a few kinds of requests and faults many times.

The other random runs, the *mixed* ones, have so many faults that few of their requests succeed one
after the other. A swarm run reaches the states that need such a series, such as a merge of a range
with one that was itself split and merged. It has three parts:

1. A series of *moves*. Each is a request, a fault or some ticks, of the kinds that `swarm_table`
   has drawn. Its messages mostly arrive at once, unless `reactive_faults` holds them back.
2. The `LivenessPhase`.
3. Final reads with every kind of query, so that a wrong state shows to a client.

In some runs, `ageing` comes first.
"""

from itertools import count

from malachi_model.checker.search.swarm import draw_weighted
from malachi_model.extensions.target.model.playing.added_requests import added_asks
from malachi_model.extensions.target.model.playing.liveness import LivenessPhase, Serve
from malachi_model.extensions.target.model.playing.liveness_driver import (
    MOST_STEPS_BETWEEN_REQUESTS,
)
from malachi_model.extensions.target.model.playing.liveness_options import with_varied_order
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.playing.role_errors import playing
from malachi_model.extensions.target.model.playing.workload import GROUPS, Workload
from malachi_model.extensions.target.model.random.ageing import Ageing
from malachi_model.extensions.target.model.random.mixes import NAMES, Dice, with_later_options
from malachi_model.extensions.target.model.random.random_runs import Run, play_seed
from malachi_model.extensions.target.model.random.reactive_faults import ReactiveFaults
from malachi_model.extensions.target.model.random.swarm_table import (
    AGED,
    Swarm,
    begins_aged,
    draw_swarm,
)
from malachi_model.extensions.target.model.simulator.actions import Ask
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.reference.target.messages import (
    CheckHealth,
    Commit,
    Consume,
    Describe,
    GetCommitted,
    Operation,
    Result,
)
from malachi_model.reference.target.values import RequestId
from malachi_model.spec.commands import CreateTopic, DeleteTopic
from malachi_model.spec.vocabulary import ConsumeCursor, Cursor, Offset, Page, RangeId

_CACHE_IGNORES = ("Dice", "playing")  # they draw from the seed, and word errors

SWARM_DIGITS = (3, 5, 7, 9)
"""In `check` and `simulate`, a seed that ends in one of these digits gives a swarm run."""

# Each value has its reason beside it, but the exact numbers are guesses.
OPENING = ("produce", "roll", "produce")  # a run begins with some of these, so faults find records
OPENING_LENGTHS = (0, 1, 1, 2, 3, 3)
MOVES = (12, 25, 50)
MOST_STEPS = 400  # no move begins after so many, since ticks in a large cluster are expensive
MOST_STEPS_WHEN_AGED = 150  # after its past, which has taken the rest of its time
WEIGHTS = (1, 2, 4)  # of each drawn kind, so that one of them often dominates a run
PRODUCE_WEIGHTS = (0.3, 1, 3)
TICK_WEIGHTS = (0.3, 2, 4)
TICKS = (1, 1, 2, 3, 5)  # in one move; five are enough to replace a copy
OVERLAPS = (0, 0, 0.2, 0.6)  # in a run, the share of the moves that the next one interrupts
DISTURB_A_HOLD = 0.4  # a fault has to happen, and be noticed, before the held message arrives
ASK_DURING_RECOVERY = 0.5  # recovery takes only a few ticks, so random requests seldom meet it
WITH_A_WIDE_WRITE = 0.5  # of the requests in a run with `wide_writes`; each takes many steps
STEPS_OF_A_WIDE_WRITE = (2, 3, 5, 10, 20, 100, 100, 100)  # from its first part to its end
GIVE_UP = 0.25  # a client sends its next request, while its last one is still under way
REPLACE_TOPIC = 0.6  # a sealed or deleted topic would leave the rest of the run idle
READ_BEFORE_RECOVERY = 0.25  # it shows a passing harm, but may also help a stuck cluster along
VARIED_ORDER = 0.5  # otherwise the liveness phase draws each message afresh
PAGE_SIZES = (2, 100, 100)  # in the final reads


def play_sampled_seed(seed: int, roles: Roles = Roles()) -> Run:
    """Play the run that `check` and `simulate` have for a seed: a swarm run or a mixed one."""
    return play_swarm(seed, roles) if seed % 10 in SWARM_DIGITS else play_seed(seed, roles)


def play_swarm(seed: int, roles: Roles = Roles()) -> Run:
    """Draw and play the swarm run of a seed, up to its first violation."""
    dice = Dice(seed)
    swarm = draw_swarm(dice, is_aged=begins_aged(seed))
    player = Player(swarm.layout, roles)
    drawer = SwarmRun(dice, player, swarm)
    with playing(player, f"the random run of seed {seed}"):
        drawer.play()
    return Run.of(player)


class SwarmRun:
    """Draws the moves of one run, and plays them."""

    def __init__(self, dice: Dice, player: Player, swarm: Swarm) -> None:
        self.dice = dice
        self.player = player
        self.swarm = swarm
        self.truth = player.truth
        self.layout = player.network.layout
        self.names = tuple(topic.name for topic in self.layout.topics) or NAMES[:1]
        self.workload = Workload(dice, self.truth, self.names, swarm.requests)
        self.faults = ReactiveFaults(dice, player)
        self._is_wide = "wide_writes" in swarm.varied
        self._weights: dict[str, float] = {
            "produce": dice.one_of(PRODUCE_WEIGHTS),
            "tick": dice.one_of(TICK_WEIGHTS),
            **{kind: dice.one_of(WEIGHTS) for kind in (*swarm.requests, *swarm.faults)},
        }

    def play(self) -> None:
        """Play the run. Raises ViolationError at its first violation."""
        if AGED.name in self.swarm.varied:
            Ageing(self.dice, self.player).play()
            self._play_moves(len(self.player.script) + MOST_STEPS_WHEN_AGED)
        else:
            opening = OPENING[: self.dice.one_of(OPENING_LENGTHS)]
            for kind in ("reshape", *opening) if self._is_wide else opening:
                self._request(kind)
                self.faults.flow()
            self._play_moves(MOST_STEPS)
        self._finish()

    def _finish(self) -> None:
        self.faults.end_all()
        if self.dice.chance(READ_BEFORE_RECOVERY):
            self._read_everything()
        self._check_liveness()
        self._read_everything()

    def _play_moves(self, last_step: int) -> None:
        dice, swarm, faults = self.dice, self.swarm, self.faults
        overlap = dice.one_of(OVERLAPS)
        for _ in range(dice.one_of(MOVES)):
            faults.end_move()
            if len(self.player.script) >= last_step:
                return
            if faults.holds and dice.chance(DISTURB_A_HOLD):
                kind = dice.one_of(("tick", *swarm.faults))
            else:
                kind = draw_weighted(dice, self._weights)
            if kind == "tick":
                self._tick()
            elif kind in swarm.faults:
                faults.inject(kind)
                if dice.chance(ASK_DURING_RECOVERY):
                    self._ask_during_recovery()
            elif self._is_wide and dice.chance(WITH_A_WIDE_WRITE):
                self._request_with_a_wide_write(kind)
            else:
                self._request(kind)
            if dice.chance(overlap):
                faults.flow(dice.randrange(MOST_STEPS_BETWEEN_REQUESTS))
            else:
                faults.flow()

    def _request_with_a_wide_write(self, kind: str) -> None:
        """Complete a request after a write to all ranges, or while that write is half done."""
        dice, faults, request = self.dice, self.faults, self._next_request()
        self._send(request, self.workload.every_key(request, dice.one_of(self.names)))
        faults.flow(dice.one_of(STEPS_OF_A_WIDE_WRITE))
        with faults.stalled():
            self._request(kind)
            faults.flow()

    def _ask_during_recovery(self) -> None:
        """Send a request when only some nodes have noticed a fault, and let recovery go on."""
        dice, everyone = self.dice, tuple(self.player.network.nodes)
        self.faults.fire(dice.sample(everyone, dice.randint(0, len(everyone))))
        requests = {kind: self._weights[kind] for kind in self.swarm.requests}
        self._request(draw_weighted(dice, requests))
        self.faults.flow()
        for _ in range(dice.randint(1, 2)):
            self.faults.fire(self.layout.coordinators)

    def _tick(self) -> None:
        """Play some rounds in which all nodes tick, or those of one role, or a single one."""
        dice, layout, everyone = self.dice, self.layout, tuple(self.player.network.nodes)
        vnodes = tuple(sorted(layout.settings.tokens))
        role = dice.one_of((layout.brokers, layout.frontends, vnodes))
        single = (self.faults.target(everyone),)
        nodes = dice.one_of((everyone, layout.coordinators, role, single))
        for _ in range(dice.one_of(TICKS)):
            self.faults.fire(nodes)

    def _request(self, kind: str) -> None:
        """Send a request of a kind, or one that replaces a topic that takes no more records."""
        for added in added_asks(self.player, self.workload):
            self.faults.do(added)
        request, name = self._next_request(), self.dice.one_of(self.names)
        topic = self.truth.topic(name)
        if topic.range_for(None) is None and self.dice.chance(REPLACE_TOPIC):
            bits = self.dice.randint(1, 3)
            self._send(request, DeleteTopic(name) if topic.exists else CreateTopic(name, bits))
        else:
            self._send(request, self.workload.of_kind(kind, request, name))

    def _next_request(self) -> RequestId:
        """Return the next id of a client, mostly of the first that is not waiting for a reply."""
        for number in count(1):
            request = self.player.next_request(f"q{number}")
            last = self.truth.calls.get(RequestId(request.client, request.number - 1))
            if last is None or last.result is not None or self.dice.chance(GIVE_UP):
                break
        return request

    def _send(self, request: RequestId, operation: Operation) -> None:
        self.faults.do(Ask(request, self.dice.one_of(self.layout.frontends), operation))

    def _check_liveness(self) -> None:
        """Draw the options of the liveness phase, and play it."""
        dice = self.dice
        plan = Serve(
            dice.getrandbits(32),
            self.names,
            self.swarm.requests,
            busy_rounds=dice.randint(0, 1),
            demands_causes=False,
        )
        plan = with_later_options(plan, self.truth, self.player.network.dead)
        if dice.chance(VARIED_ORDER):
            plan = with_varied_order(plan, self.truth.terms)
        LivenessPhase(self.player, plan).play()

    def _read_everything(self) -> None:
        """Use each kind of query on each topic, group and range, whether active or retired."""
        operations = [call.operation for call in self.truth.calls.values()]
        has_commits = any(isinstance(operation, Commit) for operation in operations)
        self._query(CheckHealth())
        for name in self.names:
            self._query(Describe(name))
            for range_id, block in sorted(self.truth.topic(name).metadata.ranges.items()):
                for group in GROUPS if has_commits else GROUPS[:1]:
                    self._query(GetCommitted(group, range_id))
                # The liveness phase reads through the ancestors, so this begins after them.
                self._read(range_id, Cursor(len(block.parents), Offset(0)))

    def _read(self, range_id: RangeId, cursor: ConsumeCursor) -> None:
        """Read a range page by page, until a reply has no records."""
        while True:
            page = self._query(Consume(range_id, cursor, self.dice.one_of(PAGE_SIZES)))
            if not isinstance(page, Page) or not page.records or page.cursor == cursor:
                return
            cursor = page.cursor

    def _query(self, operation: Operation) -> Result | None:
        """Send a query and wait for its reply, for as long as its frontend may take."""
        request = self._next_request()
        self._send(request, operation)
        self.faults.flow()
        for _ in range(self.layout.settings.timeout + 1):
            if self.truth.calls[request].result is None:
                self.faults.fire(self.layout.frontends)
        return self.truth.calls[request].result
