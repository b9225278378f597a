"""One run: the actions of a schedule, then a time without faults, then the verdict of clients."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from malachi_model.checker.cluster import callers, clients, coordinators
from malachi_model.checker.cluster.callers import BITS, WINDOW, active_ranges
from malachi_model.checker.cluster.coverage import Coverage
from malachi_model.checker.cluster.harness import Cluster, Node, Process
from malachi_model.checker.cluster.members import BROKERS, Member
from malachi_model.checker.cluster.schedule import OF_NODES, WORK, Dice, Schedule
from malachi_model.checker.cluster.trace import Run
from malachi_model.checker.judge import history
from malachi_model.checker.judge.verdict import judge
from malachi_model.checker.protocol.codecs import key_text
from malachi_model.checker.protocol.recorded import answer
from malachi_model.checker.wording import in_brief
from malachi_model.spec.commands import CreateTopic, RegisterSegment
from malachi_model.spec.replies import Refusal
from malachi_model.spec.vocabulary import Offset, RangeId, SegmentId
from malachi_model.spec.vocabulary import Sequence as Number

Doing = Callable[[Cluster, Node, Dice], Process | None]
ACTIONS: Mapping[str, Doing] = {
    name: getattr(module, name)
    for module in (clients, coordinators, callers)
    for name in (*WORK, *OF_NODES)
    if hasattr(module, name)
}
"""Each action is the function of its name."""
CLAUSES = {
    "lost": "ROL-35",
    "duplicated": "RDG-14",
    "reordered": "RDG-14",
    "phantom": "RDG-35",
    "position": "RFR-33",
}
"""The clause under which each kind of anomaly of a history is listed."""
ROUNDS = 4
"""So many rounds of healing, fences and refreshes a cluster gets to come to rest."""
PAGE = 16
CALM = "the faults end"


def begin(cluster: Cluster, doing: Doing, node: Node, dice: Dice) -> None:
    """Start an action as a process on its frontend."""

    def process() -> Process:
        yield from doing(cluster, node, dice) or ()

    cluster.spawn(process(), node)


def at_each(cluster: Cluster, doing: Doing, nodes: Sequence[Node] = ()) -> None:
    """Do something without faults at one frontend after the other."""
    for node in nodes or cluster.nodes:
        begin(cluster, doing, node, Dice(0))
        cluster.advance()


def play(
    schedule: Schedule,
    members: Sequence[Member],
    coverage: Coverage | None = None,
    *,
    until_departure: bool = False,
) -> Run:
    """Play a schedule with these implementations as its frontends."""
    cluster, shape = Cluster(schedule, members, coverage), schedule.shape
    run = cluster.run
    for topic in cluster.topics:
        cluster.tell(CreateTopic(topic, BITS))
        if shape.first_offset:
            first = SegmentId(RangeId(topic, Number(0)), Number(0))
            replicas = BROKERS[: schedule.settings.replicas]
            cluster.tell(
                RegisterSegment(first.range_id, first, replicas, Offset(shape.first_offset))
            )
    at_each(cluster, callers.start)
    for action in schedule.actions:
        cluster.advance(action.at)
        if until_departure and run.departure:
            return run
        dice = Dice(action.seed, action.faults, schedule.settings.fault_rate)
        begin(cluster, ACTIONS[action.name], cluster.nodes[action.frontend], dice)
    cluster.advance()
    if not (until_departure and run.departure):
        come_to_rest(cluster)
        for each in judge(history.read(enumerate(history_of(run), 1))).anomalies:
            cluster.harmed(each.kind, CLAUSES[each.kind], each.text)
    return run


def history_of(run: Run) -> Iterator[dict[str, Any]]:
    """The lines of a run's client history."""
    yield {"format": history.FORMAT}
    yield from run.history
    yield {"footer": {"events": len(run.history)}}


def come_to_rest(cluster: Cluster) -> None:
    """Without faults every roll is settled, every range takes writes, and all can be read."""
    cluster.note(CALM)
    cluster.now += sum(2 * WINDOW for each in cluster.run.schedule.actions if each.name == "clock")
    at_each(cluster, restore_racks)
    at_each(cluster, coordinators.restore_replicas)
    settle(cluster)
    write_everywhere(cluster)
    settle(cluster)
    at_each(cluster, read_to_the_end)


def restore_racks(cluster: Cluster, node: Node, dice: Dice) -> None:
    """Let there be enough racks for any placement."""
    if cluster.run.schedule.settings.has_racks:
        cluster.call(node, dice, "set_broker_attributes", attributes=callers.racks(3))


def settle(cluster: Cluster) -> None:
    """[ROL-38] Send fences, heal and refresh until no roll is owed."""
    owed: list[str] = []

    def look(cluster: Cluster, node: Node, dice: Dice) -> None:
        rolls = cluster.call(node, dice, "due_rolls")
        owed.extend(f"{node.name} owes the roll of {key_text(one.segment_id)}" for one in rolls)

    for _ in range(ROUNDS):
        cluster.now += WINDOW
        owed.clear()
        at_each(cluster, callers.tick)
        at_each(cluster, coordinators.heal, cluster.nodes[:1])
        # The first refresh replays the journal, and only the second holds just what it read.
        for doing in (callers.refresh, callers.refresh, look):
            at_each(cluster, doing)
        if not owed:
            return
    cluster.harmed("unsettled", "ROL-38", f"{owed[0]} for ever")


def write_everywhere(cluster: Cluster) -> None:
    """[ROL-39] Write a record to each range at each frontend, with rounds of repairs between."""
    position, blocks = cluster.run.blank.options.position_fun, cluster.listed.ranges
    keys = {
        each: key
        for each in active_ranges(cluster)
        for key in reversed(clients.KEYS)
        if blocks[each].key_start <= position(key, 1 << BITS) < blocks[each].key_end
    }
    left: dict[tuple[str, RangeId], object] = {
        (n.name, each): None for n in cluster.nodes for each in keys
    }

    def write(cluster: Cluster, node: Node, dice: Dice) -> Process:
        own = [each for name, each in left if name == node.name]
        if own:
            yield from callers.refresh(cluster, node, dice)
        for each in own:
            batch = clients.batch_of(cluster, [keys[each]])
            left[node.name, each] = clients.produced(cluster, node, dice, each.topic, batch)
            if not isinstance(left[node.name, each], Refusal):
                del left[node.name, each]

    for _ in range(ROUNDS):
        at_each(cluster, write)
        if not left:
            return
        settle(cluster)
    (name, each), reply = next(iter(left.items()))
    said = f"{key_text(each)} takes no write at {name} any more: {in_brief(answer(reply))}"
    cluster.harmed("unwritable", "ROL-39", said)


def read_to_the_end(cluster: Cluster, node: Node, dice: Dice) -> None:
    """[RDG-32] A new consumer reads every range. At the first frontend the old ones read on."""
    old = clients.CONSUMERS if node is cluster.nodes[0] else ()
    most = 2 * next(cluster.values)
    for each in active_ranges(cluster):
        readers = [one for one in old if (one, each) in cluster.cursors]
        for client in (*readers, f"a new consumer of {node.name}"):
            said = "its pages never end"
            for _ in range(most):
                page = clients.page_of(cluster, node, dice, client, each, PAGE, final=True)
                if isinstance(page, Refusal) or not page.records:
                    said = in_brief(answer(page)) if isinstance(page, Refusal) else ""
                    break
            if said:
                said = f"{client} cannot read {key_text(each)} to its end: {said}"
                cluster.harmed("stuck", "RDG-32", said)
