"""The options of the liveness phase that keep the cluster busy.

In a busy cluster, new work can keep old work waiting for ever. So a copy has to be healed while
newer ones arrive, each of several competing producers has to be served, and nodes that disagree
about a broker have to stop moving segments. A demand that is not met raises ViolationError.

A log's `head` is the range's active segment. `play_round(())` plays a round without requests.
"""

from functools import partial

from malachi_model.extensions.target.model.invariants.liveness_invariants import (
    QuietPeriod,
    every_valid_request_succeeds,
    the_cluster_comes_to_rest,
)
from malachi_model.extensions.target.model.playing.deadlines import Deadlines
from malachi_model.extensions.target.model.playing.liveness_driver import (
    OPERATOR,
    RECOVERY_ROUNDS,
    WRITER,
    Driver,
    dice_of,
)
from malachi_model.extensions.target.model.playing.rounds import (
    HOPS,
    PlannedLoss,
)
from malachi_model.extensions.target.model.simulator.actions import DamageCopy, Producer
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.target.messages import (
    Operation,
    Roll,
)
from malachi_model.reference.target.values import Address, Policy, RequestId, Segment
from malachi_model.spec.commands import BindTopicPolicy
from malachi_model.spec.vocabulary import (
    Broker,
    PolicyName,
    RangeId,
    TopicName,
)

LOADS = (1, 2)
"""How many new copies healing gets in each round. Two are more than the smallest window."""
MOST_SEGMENTS_PER_ROUND = 6
"""A steady load writes and seals up to so many segments in a round."""
CROWDS = (3, 4, 5)
"""How many producers compete. If they take turns, five need about half of `LEAST_TIMEOUT`."""
TURNS = 2
"""How often each of them has to be served. Only its first batch has a fair start."""
SHARE_OF_PAUSING_CROWDS = 1 / 3
"""How often they let a hop pass after each reply, which gives a crowd another rhythm."""
QUIET_ROUNDS = 5
"""A cluster is at rest after so many rounds without a change. A move takes up to four."""
LEAST_GRACE = 1
"""Without a grace period, a vnode does not keep track of whom the coordinators suspect."""
SHARE_OF_FRONTENDS = 0.7
"""How often it is a frontend that suspects a live broker, and not the coordinators."""
KEEP_EVERYTHING = PolicyName("undefined")
"""A topic whose policy is not defined has no retention."""


def require_liveness_under_load(driver: Driver) -> None:
    """Play those of the plan's options that keep the cluster busy."""
    plan = driver.plan
    if not (plan.heals_under_load or plan.serves_a_crowd or plan.suspects_a_live_broker):
        return
    for _ in range(RECOVERY_ROUNDS if plan.cuts_off_a_primary else 0):
        driver.play_round(())  # Cutting the primary off was a fault, from which to recover first.
    if plan.heals_under_load:
        _heal_under_load(driver)
    if plan.serves_a_crowd and driver.is_patient:
        driver.tried.add("serves_a_crowd")
        _serve_a_crowd(driver)
    if plan.suspects_a_live_broker:
        _come_to_rest(driver)


def _expendable(driver: Driver, segment: Segment) -> list[Broker]:
    """Return the live brokers of a segment, as far as the cluster could afford to lose one."""
    brokers = [disk.broker for disk in segment.replicas if disk.broker in driver.live]
    return [broker for broker in brokers if driver.conditions.would_be_met_without(broker)]


def _heal_under_load(driver: Driver) -> None:
    """Damage a copy on a slow broker, lose one message of its healing, and keep writing.

    The slow broker misses the end of most new segments, so healing always has newer work for
    it. That work must not keep the coordinators from asking for the damaged copy again.
    """
    dice, frontend, names = driver.dice, driver.dice.choice(driver.frontends), driver.plan.names
    if (busy := _write_to_keep(driver, frontend, names[0])) is None:
        return
    segment = busy
    if len(names) > 1 and driver.truth.terms.heals_beside_a_busy_topic:
        # In the busy range itself, the damaged segment would sort before all new ones.
        segment = _write_to_keep(driver, frontend, names[-1]) or busy
    if not (brokers := _expendable(driver, segment)):
        return
    slow = dice.choice(brokers)
    driver.ask(frontend, Roll(segment.id.range_id))
    load = dice.choice(LOADS)
    busy_round = partial(_busy_round, driver, frontend, busy.id.range_id, slow, load)
    busy_round()  # so that the newer work is there from the start
    is_held = segment.id in driver.truth.stores[slow].copies  # an earlier expiry may have hit it
    if not is_held or not driver.conditions.would_be_met_without(slow):
        return
    driver.tried.add("heals_under_load")
    driver.player.do(DamageCopy(slow, segment.id))
    # The first two messages are the order to send the copy, and the copy itself.
    driver.rounds.planned_loss = PlannedLoss(segment.id, after=dice.randint(0, 1))
    for _ in range(RECOVERY_ROUNDS):
        if driver.rounds.planned_loss is not None:
            busy_round()
    # The deadline runs from the last fault, so no message may be lost from here on.
    driver.rounds.planned_loss = None
    driver.work_off_backlog(busy_round)


def _write_to_keep(driver: Driver, frontend: Address, name: TopicName) -> Segment | None:
    """Turn a topic's retention off, and write. A segment that expires needs no healing."""
    if driver.truth.policy_of(driver.truth.topic(name)).retention != RetentionPolicy():
        driver.ask(frontend, BindTopicPolicy(name, KEEP_EVERYTHING), OPERATOR)
    return driver.write(frontend, name)


def _busy_round(
    driver: Driver, frontend: Address, range_id: RangeId, slow: Broker, load: int
) -> None:
    """Play a round in which the slow broker misses the records of `load` new segments."""
    driver.rounds.fire(driver.network.nodes)
    driver.rounds.deliver_in_order()
    missed = 0
    for _ in range(MOST_SEGMENTS_PER_ROUND):
        _ask_past(driver, slow, frontend, driver.batch())
        head = driver.truth.log(range_id).head
        _ask_past(driver, slow, frontend, Roll(range_id))
        # A broker can miss records only as a follower. Without a head, nothing was written.
        if head is None or slow in {disk.broker for disk in head.replicas[1:]}:
            missed += 1
        if missed == load:
            break
    driver.rounds.deliver_past(slow)


def _ask_past(driver: Driver, slow: Broker, frontend: Address, operation: Operation) -> None:
    """Demand that a request succeeds, and let the slow broker wait if it is not needed."""
    request = driver.player.ask(WRITER, frontend, operation)
    driver.rounds.deliver_past(slow, until=request)
    driver.demand_success(request, frontend)


def _serve_a_crowd(driver: Driver) -> None:
    """Let producers compete for one range, and demand that none of them times out.

    Each batch fills a segment, so all but one producer have to go on to the next segment. A
    producer sends its next batch as soon as it has its reply, or after a short pause. If the
    cluster favours some producers, the others therefore wait for ever.
    """
    dice, settings = driver.dice, driver.truth.settings
    crowd = _crowd(driver)
    turns = dict.fromkeys(crowd, 0)  # how many replies each producer has had
    pause = _crowd_pause(driver)

    def send(client: str) -> RequestId:
        batch = driver.batch(client, length=settings.segment_max_bytes)
        return driver.player.ask(client, crowd[client].frontend, batch)

    # Producers can fall into a rhythm in which one of them is always a message late. Whether
    # they do depends on when each begins, and on how the ticks fall between the messages. So
    # time passes in hops, each the delay of one message, and a round has `HOPS` of them. Each
    # producer starts at its own hop, and each node ticks at its own hop of every round.
    starts = {client: producer.start for client, producer in crowd.items()}
    phases = {node: dice.randrange(HOPS) for node in driver.network.nodes}
    waiting: list[RequestId] = []
    for hop in range(TURNS * (settings.timeout + 1) * HOPS):
        if hop % HOPS == 0:
            driver.rounds.fire(())  # This only advances the clocks.
        driver.rounds.fire_timers(node for node in phases if phases[node] == hop % HOPS)
        waiting += [send(client) for client, start in starts.items() if start == hop]
        driver.rounds.deliver_one_hop()
        for request in [each for each in waiting if driver.result(each) is not None]:
            waiting.remove(request)
            call = driver.truth.calls[request]
            if driver.tries_for(call) == 1:  # otherwise its next batch stands for the retry
                driver.demand([every_valid_request_succeeds], driver.answered(call))
            turns[request.client] += 1
            if min(turns.values()) < TURNS:
                if pause:
                    starts[request.client] = hop + 1 + pause
                else:
                    waiting.append(send(request.client))
        if not waiting and hop >= max(HOPS, *starts.values()):
            break
    driver.rounds.deliver()
    for request in waiting:
        driver.demand_success(request, crowd[request.client].frontend, has_waited=True)


def _crowd(driver: Driver) -> dict[str, Producer]:
    """Return the producers by name. Those that start in the same hop send in this order."""
    if driver.plan.crowd is not None:
        return {f"{WRITER}{n}": producer for n, producer in enumerate(driver.plan.crowd, 1)}
    dice = driver.dice
    frontends = dice.sample(driver.frontends, dice.randint(1, len(driver.frontends)))
    frontend_of = {f"{WRITER}{n + 1}": dice.choice(frontends) for n in range(dice.choice(CROWDS))}
    clients = dice.sample(sorted(frontend_of), len(frontend_of))
    return {client: Producer(frontend_of[client], dice.randrange(HOPS)) for client in clients}


def _crowd_pause(driver: Driver) -> int:
    """Return how many hops each producer lets pass between a reply and its next batch."""
    if driver.plan.crowd_pause is not None:
        return driver.plan.crowd_pause
    # With dice of its own, so that a seed has the same crowd under the terms of any revision.
    pauses = dice_of(driver.plan).random() < SHARE_OF_PAUSING_CROWDS
    return 1 if pauses and driver.truth.terms.is_fair_between_frontends else 0


def _come_to_rest(driver: Driver) -> None:
    """Let some nodes suspect a live broker, and demand that the cluster settles all the same.

    The frontend and the coordinators then disagree about where segments belong. If each keeps
    undoing the other's choice, every request succeeds, but the cluster works for nothing.
    """
    truth, plan = driver.truth, driver.plan
    frontend = plan.mistaken_frontend or driver.dice.choice(driver.frontends)
    policy = _bind_a_spreading_policy(driver, frontend)
    segment = driver.write(frontend)
    if segment is None or not (brokers := _expendable(driver, segment)):
        return
    # Suspect the broker that placement can least do without: one that is alone in its rack, if
    # there is one. The shuffle breaks ties.
    serving = driver.live & truth.in_service()
    driver.dice.shuffle(brokers)
    suspect = min(brokers, key=lambda broker: truth.domains(serving - {broker}, policy))
    is_frontend_wrong = bool(plan.mistaken_frontend) or driver.dice.random() < SHARE_OF_FRONTENDS
    mistaken = [frontend] if is_frontend_wrong else driver.network.layout.coordinators
    driver.rounds.false_suspects = dict.fromkeys(mistaken, frozenset({suspect}))
    driver.play_round(())
    driver.ask(frontend, Roll(segment.id.range_id))  # only a new segment can avoid the broker
    driver.write(frontend)
    if truth.settings.grace >= LEAST_GRACE:
        driver.tried.add("suspects_a_live_broker")
        _write_until_at_rest(driver, frontend)
    driver.rounds.false_suspects = {}
    driver.play_round(())


def _bind_a_spreading_policy(driver: Driver, frontend: Address) -> Policy:
    """Have the first topic spread its copies, if a policy does that. Return its policy."""
    truth, name = driver.truth, driver.plan.names[0]
    policies = truth.settings.policies
    spreading = [each for each in sorted(policies) if policies[each].spread_by is not None]
    if spreading and truth.policy_of(truth.topic(name)).spread_by is None:
        driver.ask(frontend, BindTopicPolicy(name, driver.dice.choice(spreading)), OPERATOR)
    return truth.policy_of(truth.topic(name))


def _write_until_at_rest(driver: Driver, frontend: Address) -> None:
    """Write once in each round, until nothing else has changed for some rounds."""
    states = [driver.segments()]  # all segments at the start, and then after each round
    deadlines = Deadlines(driver.truth, states[0])
    while len(states) <= deadlines.of_healing:
        driver.play_round(())
        driver.write(frontend)
        states.append(driver.segments())
        deadlines.note_round()
        if len(states) > QUIET_ROUNDS:
            period = QuietPeriod(before=states[-1 - QUIET_ROUNDS], old=frozenset(states[0]))
            if the_cluster_comes_to_rest(driver.truth, period) is None:
                return
    # The deadline has passed. It is longer than `QUIET_ROUNDS`, so `period` is set.
    driver.demand([the_cluster_comes_to_rest], period)
