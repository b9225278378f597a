"""Takes the machine's steps on the real servers.

The clock stands still, as in the machine. So no timer fires, and the steps alone decide when a node
refreshes, or whom it takes for dead. Messages that the machine lacks, such as commands, probes and
the answers of followers, arrive as soon as they are first on their link.
"""

from collections.abc import Iterator
from functools import partial
from itertools import chain
from typing import NamedTuple

from malachi_model.checker.conform.servers.playing import Run
from malachi_model.checker.conform.servers.schedules import KEYS, Setup
from malachi_model.checker.conform.servers.vm import Fields, Term, UndecidedError, Vm
from malachi_model.checker.machine.settings.connections import (
    OF_A_PASS,
    PASSES,
    InOrder,
    arrives_at_once,
    link_of,
    node_of,
)
from malachi_model.reference import coordinating
from malachi_model.reference.frontend import DEFAULT_SEGMENT_MAX_BYTES
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import ROOT, Ranking, State, Step
from malachi_model.reference.store import Log
from malachi_model.spec.vocabulary import SegmentId, Sequence

FOLLOWED = (
    *("produce", "write", "connect", "consume", "split"),
    *("refresh", "notice", "roll", "close", "expire", "lapse"),
    *("fail_over", "seal_orphans", "heal"),
    *("restart", "stop", "pause", "resume", "wipe", "lose"),
)
"""The spontaneous actions that the servers can take."""
LABELS = {
    actions.replicate: "replica_append",
    actions.fence: "seal_async",
    actions.seal: "seal_result",
}
"""How the label of the real message begins, for each message of the machine that can wait."""
KEY_NAMES = dict(zip((b"3", b"0"), KEYS, strict=True))
"""For each key of the machine, a real one that a split sends to the same half."""
NEVER_MS = 1_000_000_000
TO_THE_END = 99
"""More fences and commands than a pass has."""


class Stride(NamedTuple):
    """A step, with the state before it, and the state after the messages that arrive at once."""

    before: InOrder
    step: Step
    after: InOrder


class ImpossibleError(Exception):
    """The servers cannot take a step, for a reason that is no difference. The message gives it."""


def stride_of(state: InOrder, step: Step) -> Stride | None:
    """Take a step in the machine. Return None if it is disabled."""
    after = actions.take(state, step)
    if not isinstance(after, InOrder):
        return None
    local = next(filter(arrives_at_once, after.sent), None)
    rest = local and stride_of(after, local)
    return Stride(state, step, rest.after if rest else after)


def obstacles(stride: Stride) -> Iterator[str]:
    """Yield the reasons why the servers cannot be steered through a step."""
    before, step, after = stride
    action, name = step.action, step.action.__name__
    if name not in FOLLOWED and action not in (*LABELS, *OF_A_PASS):
        yield f"the servers cannot follow {name}"
    if action is actions.split and step.arguments != (ROOT,):
        yield "the servers follow only the first split"
    if name in {"roll", "close"} and before.frontends[step.frontend].rolling:
        yield "a node repeats a fence only after a timeout, and the clock stands still"
    heads = [it for it in before.metadata.segments.values() if it.length is None]
    if action is actions.seal_orphans and any(it.replica_set[0] not in before.live for it in heads):
        yield "a real pass fails over from a primary that is down, and does not only seal orphans"
    for message in after.network - before.network if action in PASSES else ():
        if message.action is actions.fence_next:
            _, unfenced, heard = message.arguments
            copies = [(it, answer.broker) for it, answer in heard] + [it[:2] for it in unfenced]
            if copies != sorted(copies):
                yield "a real coordinator fences the replicas in the order of their names"


def simplifications(stride: Stride) -> Iterator[str]:
    """Yield the reasons why the model means to take a step differently. See spec/today.md."""
    before, step, after = stride
    view = before.rules.metadata(before.frontends[step.frontend])
    if step.action is actions.replicate:
        yield from _simplifications_of_replicate(stride)
    if step.action is actions.seal_highest and step.restarts == before.restarts[step.frontend]:
        fenced = (view.segments.get(it) for it, _ in step.arguments[1])
        if any(segment is None or segment.length is not None for segment in fenced):
            yield "a real failover plans on the view with which it began, and not on a later one"
    if step.action is actions.heal:
        candidates = coordinating.healing_candidates(after.metadata, after.live)
        if len(after.network - before.network) < len(candidates):
            yield "real healing copies a short source too, before it gives up"
    for segment_id, segment in before.metadata.segments.items():
        unlisted = before.live_copies(segment_id).keys() - {*segment.replica_set}
        if unlisted and segment_id not in after.metadata.segments:
            yield "real retention removes only the listed copies, and the machine's all"
    is_behind_consumer = any(range_id not in view.ranges for range_id in before.cursors)
    if is_behind_consumer and after.delivered != before.delivered:
        yield "a real consumer that knows of a split does not go back to the parent"


def _simplifications_of_replicate(stride: Stride) -> Iterator[str]:
    before, step, after = stride
    batch, primary, follower = step.arguments
    copies = before.copies(batch.segment_id)
    copy = copies.get(follower, Log(primary.start))
    if follower in before.live and not copy.fenced and copy.end < primary.end:
        yield "a real follower refuses a batch behind a gap, where the machine's fills the gap"
    way_back = node_of(follower), node_of(batch.primary)
    if way_back in map(link_of, before.sent) and before.holders != after.holders:
        yield "two nodes forward batches to each other, so a real answer waits behind one"
    # A primary remembers its followers' offsets when it deletes a copy, and then reuses them.
    is_written_again = batch.segment_id not in before.metadata.segments and batch.primary in copies
    others = (it for it in before.holders if it.segment_id == batch.segment_id and it != batch)
    if is_written_again and any(others):
        yield "a real primary counts answers by offset, and the machine's by batch"


class Steering:
    """A fresh cluster that is like a machine's first state."""

    def __init__(self, vm: Vm, start: State) -> None:
        constants, options = start.constants, start.frontends["f1"].options
        settings = {"log_replication_factor": constants.replicas}
        settings |= {"retention_max_bytes": 0, "retention_interval_ms": NEVER_MS}
        if options.segment_max_bytes != DEFAULT_SEGMENT_MAX_BYTES:
            settings["segment_max_bytes"] = options.segment_max_bytes
        self.run = Run(vm, Setup(len(constants.brokers), settings=settings))
        # In the machine, a client's next try is a step of its own.
        self._redirects, self.run.clients.redirects = self.run.clients.redirects, 0
        self.run.cluster.ask("slow", [LABELS[actions.fence], LABELS[actions.seal]])
        self._state = start
        for node in self.run.cluster.nodes:
            self._steer(node, "place", rankings=_rankings(start))
            self._steer(node, "routes", own=True)

    def take(self, stride: Stride) -> str | None:
        """Take a step. Return a difference if the servers lack its message.

        Raises ImpossibleError and UndecidedError.
        """
        if reason := next(chain(obstacles(stride), simplifications(stride)), None):
            raise ImpossibleError(reason)
        step, cluster = stride.step, self.run.cluster
        self._state = stride.after
        if link := link_of(step):
            label = LABELS[step.action]
            if not any((*it[:2],) == link and it[2].startswith(label) for it in cluster.waiting):
                return f"the servers have no {label} next on that link"
            cluster.deliver(*link)
        elif step.action in (*PASSES, *OF_A_PASS):
            self._coordinate(stride)
        elif not (self._make_request(stride) or self._fire_timer(stride)):
            self._make_fault(stride)
        self._finish_calls()
        return None

    def finish(self) -> None:
        """Let paused brokers return, and stopped ones take their nodes along. Then time goes on."""
        state, self.run.clients.redirects = self._state, self._redirects
        self.run.cluster.ask("slow", [])
        for broker in state.constants.brokers:
            self._steer(node_of(broker), "routes", own=False)
            if broker in getattr(state, "paused", ()):
                self._steer(node_of(broker), "store", up=True)
            elif broker not in state.live:
                self.run.make(("crash", node_of(broker)))
        self.run.finish()

    def _make_request(self, stride: Stride) -> bool:
        run, node = self.run, node_of(stride.step.frontend)
        match stride.step.action.__name__, stride.step.arguments:
            case (("produce" | "write"), (key,)):
                run.make(("produce", node, KEY_NAMES[key], stride.before.constants.batch))
            case "connect", (key,):
                run.clients.ask(node, {"do": "open", "key": KEY_NAMES[key]})
            case "consume", _:
                consumer, cursors = run.clients.consumer, None
                while cursors != consumer.cursors:
                    cursors = dict(consumer.cursors)
                    run.make(("consume", node))
                    self._finish_calls()
            case "split", _:
                run.make(("split", node))
            case _:
                return False
        return True

    def _fire_timer(self, stride: Stride) -> bool:
        run, node = self.run, node_of(stride.step.frontend)
        match stride.step.action.__name__:
            case "refresh":
                run.make(("refresh", node))
            case "notice":
                self._notice(stride.step.frontend)
            case "roll":
                self._steer(node, "view")
                run.make(("roll", node))
            case "close":
                self._steer(node, "roll_own")
            case "expire":
                self._steer(node, "view")
                run.make(("sweep", node))
            case "lapse":
                self._steer(node, "view")
                for it in stride.before.metadata.segments.keys() - stride.after.metadata.segments:
                    self._steer(node, "lapse", range=it.range_id.seq, number=it.seq)
            case _:
                return False
        return True

    def _make_fault(self, stride: Stride) -> None:
        """A broker is only its node's store, since the machine's frontend outlives it."""
        step, run = stride.step, self.run
        match step.action.__name__, step.arguments:
            case "restart", _:
                run.make(("kill", node_of(step.frontend), "broker"))
                self._finish_calls()
                self._notice(step.frontend)
            case ("stop" | "pause" | "resume") as name, (broker,):
                self._steer(node_of(broker), "store", up=name == "resume")
            case "wipe", (broker,):
                self._steer(node_of(broker), "store", up=False)
                run.cluster.ask("wipe", node_of(broker))
                self._steer(node_of(broker), "store", up=True)
            case "lose", (message,) if link := link_of(message):
                run.make(("drop", *link))
            case _:
                pass  # a lost step of a pass, which then waits for ever

    def _notice(self, frontend: str) -> None:
        brokers = self._state.frontends[frontend].options.brokers
        self._steer(node_of(frontend), "notice", live=[*map(node_of, brokers)])

    def _coordinate(self, stride: Stride) -> None:
        """A steered pass waits before each fence and each command, until it may go on."""
        before, step, after = stride
        node = node_of(step.frontend)
        if step.restarts != before.restarts[step.frontend]:
            return  # the restart has ended the pass, so the real one waits for ever
        if step.action in PASSES:
            # A pass that only seals orphans is one that has not noticed who is down.
            live = before.constants.brokers if step.action is actions.seal_orphans else before.live
            trusted: Term = [node_of(it) for it in live if it not in step.arguments]
            self._steer(node, "view")
            self._steer(node, "pass", job=step.action.__name__, live=trusted)
        goes_on = any(it.frontend == step.frontend for it in after.sent if it.action in OF_A_PASS)
        if not (goes_on and step.action is actions.heal):
            self._steer(node, "go_on", count=1 if goes_on else TO_THE_END)

    def _steer(self, node: str, request: str, **fields: Term) -> None:
        answers: list[Fields] = []
        self.run.clients.ask(node, {"do": request, **fields}, answers.append)
        self._finish_calls()
        if error := answers[0].get("error") if answers else "no answer":
            raise UndecidedError(f"{node} cannot be steered by the request {request}: {error}")

    def _finish_calls(self) -> None:
        """Deliver each message that is first on its link, unless the machine has it under way."""
        cluster, network = self.run.cluster, self._state.network
        ours = [(link_of(it), LABELS[it.action]) for it in network if it.action in LABELS]

        def is_ours(sender: str, receiver: str, label: str) -> bool:
            return any(link == (sender, receiver) and label.startswith(it) for link, it in ours)

        while call := next((it for it in cluster.waiting if not is_ours(*it)), None):
            cluster.deliver(*call[:2])
        if self.run.clients.consumer.asking:
            raise ImpossibleError("a read would have to overtake a message on its connection")


def _rankings(start: State) -> Term:
    """Return the order of the nodes for a range's first segments. It repeats after these."""
    rank, brokers = start.frontends["f1"].options.rank_fun, start.constants.brokers
    assert isinstance(rank, Ranking), "the machine places its segments"
    segments = (SegmentId(ROOT, Sequence(number)) for number in range(rank.primaries))
    return [[*map(node_of, sorted(brokers, key=partial(rank, it)))] for it in segments]
