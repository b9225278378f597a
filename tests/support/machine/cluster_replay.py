"""Replays a run of the machine in the cluster model, which has to reach the same states.

This keeps the two models from drifting apart. The cluster model also has detectors of the known
bugs, which give a second opinion on the bug that a fix names.
"""

from collections.abc import Sequence
from dataclasses import replace

from malachi_model.checker.machine.counterexamples.transitions import Transition
from malachi_model.checker.model.malachi.cluster.acts import consuming
from malachi_model.checker.model.malachi.cluster.acts.scripts import parse_task
from malachi_model.checker.model.malachi.cluster.cluster import Cluster
from malachi_model.checker.model.malachi.cluster.state import (
    Callers,
    Request,
    Setup,
    Surroundings,
    Task,
)
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.rules.rules import Rules
from malachi_model.reference.frontend import without
from malachi_model.reference.machine import actions, variants
from malachi_model.reference.machine.state import (
    KEYSPACE_BITS,
    NOW,
    PAGE,
    TOPIC,
    State,
    Step,
    position_of,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Appended, Sealed
from malachi_model.spec.vocabulary import Record

LINES = {
    "roll": "{frontend} rolls",
    "send_fences": "{frontend} fences",
    "split": "{frontend} splits r{0.seq} at once",
    "merge": "{frontend} merges r{0.seq} and r{1.seq} at once",
    "fail_over": "{frontend} fails over from {0}",
    "seal_orphans": "{frontend} looks for orphaned fences",
    "heal": "{frontend} heals",
    "expire": "{frontend} expires what is more than 0 records",
    "refresh": "{frontend} refreshes",
    "notice": "{frontend} hears that the brokers are {live}",
    "restart": "{frontend} restarts",
    "stop": "{0} stops",
}
"""The script line for each spontaneous action that has one."""
TASKS = {
    "append": "batch_arrives",
    "replicate": "batch_reaches_follower",
    "acknowledge": "batch_is_answered",
    "refuse": "batch_is_answered",
    "retry": "plan",
    "fence": "fence_arrives",
    "seal": "fence_is_answered",
    "fence_next": "next_copy",
    "seal_highest": "decide_failover",
    "relist": "name_the_replica",
    "install": "install",
    "copy_tail": "tail_arrives",
}
"""The cluster model's name for each message."""
JOINED = {
    "tail_is_written_back",
    "send_seals",
    "copy_arrives",
    "apply_retention",
    "removal_arrives",
    "recover",
    "probes_are_answered",
}
"""The messages of the cluster model that the machine delivers in the step that sends them."""
REPLAYED = {*LINES, *TASKS, "produce", "consume", "fail_fence", "lose"}


class DriftError(Exception):
    """The cluster model cannot take a step of the machine, or reaches another state."""


class Replay:
    """A cluster that follows the machine step by step."""

    def __init__(self, start: State, rules: Rules) -> None:
        names = start.constants.frontends
        fronts = [start.frontends[name] for name in names]
        setup = Setup(
            names,
            fronts[0].options,
            (),
            window=actions.WINDOW,
            is_today=start.is_today,
            has_instant_delivery=False,
        )
        if not start.constants.wait:
            rules = replace(rules, is_planned_again=lambda *_: False)
        variables = (*fronts, start.control, start.disks, Surroundings(now=NOW), Callers())
        self._cluster = Cluster(setup, rules, variables)
        self._under_way: list[Task] = []

    @property
    def bugs(self) -> list[str]:
        """The known bugs that the steps so far have triggered."""
        return [it.name for it in self._cluster.facts if isinstance(it, facts.BugTriggered)]

    def follow(self, before: State, after: State) -> None:
        """Take the step that has led to `after`. Raises DriftError."""
        step = after.step
        name = step.action.__name__
        if name not in REPLAYED:
            raise DriftError(f"the cluster model has no {name}")
        if name in {"produce", "retry"} and _is_redirected(after):
            self._open_stream(step)
        else:
            self._take(before, after)
        self._compare(after)

    def _take(self, before: State, after: State) -> None:
        step = after.step
        name = step.action.__name__
        if name in LINES:
            self._begin(step, LINES[name], after)
        elif name == "fence":
            self._deliver_fence(step, after)
        elif name in TASKS:
            self._deliver(step, after)
        elif name == "produce":
            request = Request(TOPIC, (Record(step.arguments[0], f"rec-{after.produced}".encode()),))
            self._perform(
                Task("plan_at_the_leader" if after.is_today else "plan", step.frontend, (request,))
            )
        elif name == "fail_fence":
            self._fail_fences(before.network - after.network)
        elif name == "consume":
            if not before.cursors:  # an invariant may have brought in a new consumer
                self._cluster.set_callers(cursors=Map())
            self._cluster.switch_to(step.frontend)
            consuming.consume_here(self._cluster, PAGE)
        if name in {"produce", "retry"}:
            self._perform(Task("send_fences", step.frontend, ()))

    def _open_stream(self, step: Step) -> None:
        """Take only the first hop of a produce. The cluster's client would follow the redirect."""
        cluster, rules = self._cluster, self._cluster.rules
        cluster.switch_to(step.frontend)
        given = TOPIC, (Record(_key_of(step), b""),), cluster.tell
        cluster.front, _ = rules.open_stream(rules.produce_plan, cluster.front, *given)

    def _begin(self, step: Step, line: str, after: State) -> None:
        if step.action is actions.refresh:  # an older read has timed out
            refreshes = self._cluster.callers.refreshes
            self._cluster.set_callers(refreshes=without(refreshes, step.frontend))
        line = line.format(*step.arguments, frontend=step.frontend, live=" ".join(after.live))
        # A timer of the machine sends a fence again at once, since no time passes there.
        setup = self._cluster.setup
        self._cluster.setup = replace(setup, window=actions.NO_DELAY)
        earlier = len(self._under_way)
        self._perform(parse_task(line.removesuffix(" from None"), is_atomic=False))
        if step.action is actions.seal_orphans:  # the machine fences a first copy in this step
            for task in [it for it in self._under_way[earlier:] if it.name == "next_copy"]:
                self._under_way.pop()
                self._perform(task)
        self._cluster.setup = setup

    def _deliver_fence(self, step: Step, after: State) -> None:
        """Deliver a fence, but lose its error if it has one. Only `fail_fence` brings an error."""
        cluster = self._cluster
        if step.arguments[0].primary in after.live:
            cluster.switch_to(step.frontend)
            front, held = cluster.front, cluster.callers.held
            self._deliver(step, after)
            cluster.front = front
            cluster.set_callers(held=held)

    def _fail_fences(self, failed: frozenset[Step]) -> None:
        for message in failed:
            head = message.arguments[:1]
            self._perform(Task("fence_arrives", message.frontend, head, fault="the fence fails"))

    def _deliver(self, step: Step, after: State) -> None:
        restarts = after.restarts[step.frontend]
        is_heard = step.restarts == restarts
        if not is_heard and step.action not in actions.TO_BROKERS:
            return
        for task in reversed(self._under_way):
            if _is_same_message(task, step) and (task.incarnation == restarts) == is_heard:
                self._under_way = [other for other in self._under_way if other is not task]
                self._perform(task)
                return
        raise DriftError(f"the cluster model has not sent this {step.action.__name__}")

    def _perform(self, task: Task) -> None:
        self._cluster.perform_step(task)
        if task.is_whole:
            return
        for sent in [*self._cluster.following, *self._cluster.late]:
            if sent.name in JOINED:
                self._perform(sent)
            else:
                self._under_way.append(sent)

    def _compare(self, state: State) -> None:
        cluster = self._cluster
        acknowledged = {
            (fact.records[0].value, placement.range_id, placement.last)
            for fact in cluster.facts
            if isinstance(fact, facts.Acknowledged)
            for placement in fact.placements
        }
        cursors = {range_id: cursor for (_, range_id), cursor in cluster.callers.cursors.items()}
        are_equal = {
            "frontends": dict(zip(state.constants.frontends, cluster.variables, strict=False))
            == dict(state.frontends),
            "control": cluster.control == state.control,
            "live": tuple(cluster.live) == state.live,
            "disks": all(
                cluster.copies(it) == state.copies(it) for it in {*cluster.disks, *state.disks}
            ),
            "acknowledged": acknowledged
            == {(it.value, it.range_id, it.offset) for it in state.acknowledged},
            "held": {(name, request.records) for name, _, request in cluster.callers.held}
            == {(name, batch.records) for name, batch in state.held},
            "cursors": cursors == dict(state.cursors),
        }
        for name, is_equal in are_equal.items():
            if not is_equal:
                raise DriftError(f"after {state.step.action.__name__}, the models differ in {name}")


def _key_of(step: Step) -> bytes | None:
    return step.arguments[0].key if step.action is actions.retry else step.arguments[0]


def _is_redirected(after: State) -> bool:
    """Whether a produce has ended at a node that caches a segment which another node leads."""
    ranges = after.rules.metadata(after.front).ranges
    position = position_of(_key_of(after.step), 1 << KEYSPACE_BITS)
    return after.is_today and any(
        head.replica_set[0] != variants.node_of(after)
        for range_id, head in after.front.heads.items()
        if range_id in after.rules.active_range_ids(after.front, TOPIC)
        and ranges[range_id].key_start <= position < ranges[range_id].key_end
    )


def _is_same_message(task: Task, step: Step) -> bool:
    name = task.name.removesuffix("_at_the_leader")
    is_of_kind = name == TASKS[step.action.__name__] and task.front == step.frontend
    return is_of_kind and _has_same_arguments(task, step)


def _has_same_arguments(task: Task, step: Step) -> bool:
    match step.action.__name__, step.arguments:
        case "install", _:
            return True  # only the latest read is under way in the machine
        case "copy_tail", _:
            (sent,) = task.given
            return (sent.segment_id, sent.log, sent.target) == step.arguments
        case "acknowledge", (batch, offset):
            return task.given[1:] == (batch, Appended(offset))
        case "retry", (record, others):
            return bool(task.given[0].records == (record, *others))
        case "refuse", (batch, end):
            return task.given[1:] == (batch, Sealed(end))
        case _:
            return task.given[-len(step.arguments) :] == step.arguments


def triggered_bugs(run: Sequence[Sequence[Transition]], rules: Rules) -> dict[str, int]:
    """Return each known bug that a run triggers under `rules`, with the number of its first move.

    The result is empty if those rules do not take the same steps, as with a user's own function.
    """
    if not run:
        return {}
    replay = Replay(run[0][0].before, rules)
    bugs: dict[str, int] = {}
    for number, transitions in enumerate(run, 1):
        try:
            for before, after in transitions:
                replay.follow(before, after)
        except DriftError:
            return {}
        for bug in replay.bugs:
            bugs.setdefault(bug, number)
    return bugs
