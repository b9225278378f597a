"""The options of the liveness phase in which links stay cut, or carry few messages.

No coordinator runs while a request waits, so the frontend has to get past the fault by itself. A
demand that is not met raises ViolationError.

A `Placement` is the reply to a successful produce, and a log's `head` is its active segment.
"""

from collections.abc import Callable
from functools import partial

from malachi_model.extensions.target.model.invariants.batches import is_unavailable
from malachi_model.extensions.target.model.invariants.liveness_invariants import (
    Starved,
    every_valid_request_succeeds,
    repeated_consumes_make_progress,
)
from malachi_model.extensions.target.model.invariants.truth import results_in
from malachi_model.extensions.target.model.playing.liveness_driver import READER, WRITER, Driver
from malachi_model.extensions.target.model.playing.rounds import (
    LEAST_CAPACITY,
    Link,
)
from malachi_model.reference.target.messages import (
    Consume,
    Operation,
    Result,
)
from malachi_model.reference.target.values import Address
from malachi_model.spec.vocabulary import (
    START,
    Broker,
    ConsumeCursor,
    Page,
    Placement,
    RangeId,
)

SHARE_OF_STORES = 0.7
"""How often a primary is cut off from the other stores, and not from the frontend."""


def get_past_a_primary(driver: Driver) -> None:
    """Cut some links of a primary, and demand that a frontend serves requests all the same.

    No failure detector sees such a fault, so the frontend has to help itself.
    """
    player, dice, settings = driver.player, driver.dice, driver.truth.settings
    if settings.timeout <= settings.patience:
        return  # A request ends before its frontend gives a primary up.
    frontend = dice.choice(driver.frontends)
    produce = driver.workload.produce(player.next_request(WRITER), driver.plan.names[0])
    # This produce only serves to find an active segment. Its batch has one key, so one result.
    placed = results_in(_ask_patiently(driver, frontend, produce))[0]
    head = driver.truth.log(placed.range_id).head if isinstance(placed, Placement) else None
    if head is None:
        return
    primary = head.primary.broker
    if not driver.conditions.would_be_met_without(primary):
        return
    others = sorted(driver.live - {primary}) if dice.random() < SHARE_OF_STORES else [frontend]
    outward: set[Link] = {(primary, each) for each in others}
    inward = {(receiver, sender) for sender, receiver in outward}
    driver.tried.add("cuts_off_a_primary")
    driver.rounds.cut = dice.choice((outward, inward, outward | inward))
    operations: list[Operation] = [produce, Consume(head.id.range_id, START, max_records=1000)]
    for operation in dice.sample(operations, 2):
        _ask_patiently(driver, frontend, operation, frozenset({primary}))
    driver.rounds.cut = set()


def _ask_patiently(
    driver: Driver,
    frontend: Address,
    operation: Operation,
    unreachable: frozenset[Broker] = frozenset(),
) -> Result | None:
    """Demand that a request succeeds while no other client and no coordinator is active.

    The cluster need not use the `unreachable` brokers for it. Return the request's last result.
    """
    request = driver.player.ask(WRITER, frontend, operation)
    driver.rounds.deliver()
    call = driver.last_try(
        request, frontend, partial(_lone_round, driver, frontend, driver.rounds.deliver)
    )
    if driver.outwaits_brokers or not is_unavailable(call.result):
        driver.demand([every_valid_request_succeeds], driver.answered(call, unreachable))
    return call.result


def read_on_limited_links(driver: Driver, range_id: RangeId) -> None:
    """Demand that a consumer gets the first pages of a range, with one record in each."""
    cursor: ConsumeCursor = START
    frontend = driver.dice.choice(driver.frontends)
    wait = partial(_lone_round, driver, frontend, driver.rounds.deliver_within_capacity)
    for _ in range(2):
        request = driver.player.ask(READER, frontend, Consume(range_id, cursor, max_records=1))
        driver.rounds.deliver_within_capacity()
        call = driver.last_try(request, frontend, wait)
        driver.demand([repeated_consumes_make_progress], Starved(call, LEAST_CAPACITY))
        driver.rounds.deliver()
        if not isinstance(call.result, Page) or not call.result.records:
            return
        cursor = call.result.cursor


def _lone_round(driver: Driver, frontend: Address, deliver: Callable[[], None]) -> None:
    """Play a round in which no coordinator helps a frontend, or gets in its way."""
    vnodes = sorted(driver.truth.joined)
    driver.rounds.fire([frontend, *sorted(driver.live), *vnodes])
    deliver()
