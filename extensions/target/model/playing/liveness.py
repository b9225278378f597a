"""The liveness phase: after the last fault of a run, the cluster has to recover in bounded time.

A finite run cannot show that something never happens, so each "eventually" of the protocol is
checked as a deadline, counted in the rounds of `rounds`. As in TigerBeetle's liveness mode, dead
brokers stay dead. A restart would hide a design that waits for them.

For example, after b1 has died, the phase goes like this:

1. Three rounds pass, in which the nodes suspect b1 and fail over.
2. `Conditions` says whether the faults were few enough for liveness to be required.
3. Clients send requests, and each has to succeed.
4. Rounds pass until the coordinators have finished their *backlog*: healing, retention and the
   sweep. Here, each copy of b1 has to be rebuilt elsewhere.
5. A new consumer reads everything, so that the safety invariants notice a lost record.

That light load hides two kinds of bugs, so `Serve` has options for more. In an idle cluster, no
request closes a segment that a stuck coordinator has left open. In a busy one, new work can keep
old work waiting for ever.

The deadlines leave room for the choices that an implementation may make: one that asks the replicas
one after the other is slower, and correct.

This module has the order of the steps. The `Driver` plays each round and request, and a demand that
is not met raises ViolationError. `liveness_load` and `liveness_links` have the larger options.
"""

from functools import partial

from malachi_model.extensions.target.model.invariants.cost_invariants import RUN_COST_INVARIANTS
from malachi_model.extensions.target.model.invariants.invariant_checker import violations_of
from malachi_model.extensions.target.model.invariants.liveness_invariants import (
    Answered,
    health_says_yes_once_all_is_healed,
    is_healed,
    no_segment_is_closed_without_a_cause,
)
from malachi_model.extensions.target.model.playing.liveness_driver import (
    OPERATOR,
    READER,
    RECOVERY_ROUNDS,
    WRITER,
    Driver,
)
from malachi_model.extensions.target.model.playing.liveness_links import (
    get_past_a_primary,
    read_on_limited_links,
)
from malachi_model.extensions.target.model.playing.liveness_load import require_liveness_under_load
from malachi_model.extensions.target.model.playing.liveness_options import CONDITIONAL_OPTIONS
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.simulator.actions import Serve as Serve  # noqa: PLC0414 - callers take the plan from here
from malachi_model.extensions.target.model.simulator.actions import SetClock
from malachi_model.reference.target.messages import (
    CheckHealth,
    Consume,
    Health,
    RetireBroker,
    Roll,
)
from malachi_model.spec.vocabulary import (
    START,
    ConsumeCursor,
    Page,
    RangeId,
)

HEALTH_CHECKS = 3
"""An operator who asks once in each round gets a healthy result within so many requests."""
CLIENTS = ("p1", "p2", "p3")


class LivenessPhase:
    """Plays a liveness phase, and checks its invariants."""

    def __init__(self, player: Player, plan: Serve) -> None:
        self.plan = plan
        self.driver = Driver(player, plan)

    @property
    def untried_options(self) -> list[str]:
        """The options that the plan asks for, and whose checks the phase has left out."""
        asked = [option for option in CONDITIONAL_OPTIONS if getattr(self.plan, option)]
        return [option for option in asked if option not in self.driver.tried]

    def play(self) -> bool:
        """Play the phase, and return whether liveness was required. Raises ViolationError."""
        player = self.driver.player
        start = len(player.script)
        try:
            player.was_due = self._play_rounds()
        finally:
            player.script[start:] = [self.plan]
        return player.was_due

    def _play_rounds(self) -> bool:
        driver = self.driver
        is_faultless = not driver.player.played  # Nothing at all has happened before this phase.
        # A wrong clock is a fault too, so it ends here.
        for node, skew in sorted(driver.network.skews.items()):
            if skew:
                driver.player.do(SetClock(node, 0))
        for _ in range(0 if is_faultless else RECOVERY_ROUNDS):
            driver.play_round(() if self.plan.begins_idle else self._writes())
        driver.is_due = driver.conditions.are_met()
        if driver.is_due:
            self._require_liveness(is_faultless=is_faultless)
        elif driver.frontends:
            self._read_everything()  # the reads may fail, but must not return a wrong record
        if self.plan.demands_causes:
            adds_faults = self.plan.heals_under_load or self.plan.suspects_a_live_broker
            if is_faultless and not adds_faults:
                self._demand_causes_of_seals()
            for violation in violations_of(RUN_COST_INVARIANTS, driver.truth, driver.player.played):
                driver.player.fail(violation)
        return driver.is_due

    def _require_liveness(self, *, is_faultless: bool) -> None:
        """Play what follows the rounds of recovery if liveness is required, with the options."""
        driver = self.driver
        driver.members, driver.retired = driver.truth.members(), driver.truth.retired
        if self.plan.begins_idle:
            driver.work_off_backlog(partial(driver.play_round, ()))
        for _ in range(self.plan.busy_rounds):
            driver.play_round(CLIENTS * 2 if is_faultless else CLIENTS)
        driver.work_off_backlog(partial(driver.play_round, self._writes()))
        # The clients may have added a broker, which every vnode knows by now.
        driver.members = driver.truth.members()
        if driver.truth.terms.reports_health:
            self._ask_for_health()
        if self.plan.cuts_off_a_primary and not is_faultless:
            get_past_a_primary(driver)
        require_liveness_under_load(driver)
        self._read_everything()
        if self.plan.limits_links and driver.is_patient:
            for range_id in self._last_ranges():
                driver.tried.add("limits_links")
                read_on_limited_links(driver, range_id)
        if self.plan.retires_brokers:
            self._write_after_retirements()

    def _demand_causes_of_seals(self) -> None:
        """Demand that each segment which was sealed in this run had a reason to be."""
        driver = self.driver
        checks = [no_segment_is_closed_without_a_cause]
        for name in sorted(driver.truth.listings):
            for segment in driver.truth.segments_ever(name):
                for violation in violations_of(checks, driver.truth, segment):
                    driver.player.fail(violation)

    def _writes(self) -> tuple[str, ...]:
        """Return the clients that write in a round in which nobody else asks."""
        return (WRITER,) if self.plan.keeps_writing and self.driver.frontends else ()

    def _ask_for_health(self) -> None:
        """Demand a healthy result if all is healed. That news may take some rounds to spread."""
        driver = self.driver
        frontend = driver.dice.choice(driver.frontends)
        for tries in range(HEALTH_CHECKS):
            if tries > 0:
                driver.play_round(())
            if not is_healed(driver.truth, driver.live):
                return
            request = driver.player.ask(OPERATOR, frontend, CheckHealth())
            driver.rounds.deliver()
            health = driver.demand_success(request, frontend)
            if isinstance(health, Health) and health.is_healed:
                return
        answered = Answered(driver.truth.calls[request], driver.live)
        driver.demand([health_says_yes_once_all_is_healed], answered)

    def _write_after_retirements(self) -> None:
        """Try to retire each live broker, and demand that a new segment can still open."""
        driver = self.driver
        frontend = driver.dice.choice(driver.frontends)
        if (segment := driver.write(frontend)) is None:
            return
        driver.tried.add("retires_brokers")
        brokers = sorted(driver.live & driver.truth.in_service())
        for broker in driver.dice.sample(brokers, len(brokers)):
            driver.ask(frontend, RetireBroker(broker), OPERATOR)
        driver.ask(frontend, Roll(segment.id.range_id))
        driver.write(frontend)

    def _last_ranges(self) -> list[RangeId]:
        """Return the ranges that have no successor."""
        found = []
        for name in sorted(self.driver.truth.listings):
            ranges = self.driver.truth.topic(name).metadata.ranges
            ancestors = {parent for block in ranges.values() for parent in block.parents}
            found += sorted(set(ranges) - ancestors)
        return found

    def _read_everything(self) -> None:
        """Let a new consumer read each stream, until it has caught up."""
        for range_id in self._last_ranges():
            self._read(range_id)

    def _read(self, range_id: RangeId) -> None:
        """Read a range from the start, page by page, until a reply has no records."""
        driver = self.driver
        cursor: ConsumeCursor = START
        frontend = driver.dice.choice(driver.frontends)
        while True:
            page = driver.ask(frontend, Consume(range_id, cursor, max_records=1000), READER)
            if not isinstance(page, Page) or not page.records:
                return
            cursor = page.cursor
