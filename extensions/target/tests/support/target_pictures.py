"""Draws the sequence diagrams of the target's specification.

Each comes from a real run of the roles, with the invariants checked, so it cannot contradict the
code. In a run, `hold` keeps the matching messages in flight until they are released, and `lose`
drops them.
"""

from contextlib import contextmanager

from extensions.target.tests.support.target_stage import Stage, batch, either, kind
from malachi_model.checker.report.malachi.runs.sequence_diagrams import (
    SequenceDiagram,
    sequence_svg,
)
from malachi_model.checker.report.malachi.runs.shown_steps import Message, ShownStep
from malachi_model.extensions.target.model.playing.wording import message_text
from malachi_model.extensions.target.model.simulator.actions import Deliver, Drop, LoseDisk, Stop
from malachi_model.extensions.target.report.target_diagrams import ANSWERS
from malachi_model.reference.target.messages import AddVnode, Describe

LANES = {"p": "client", "f": "frontend", "c": "coordinator", "v": "vnode", "b": "broker"}
"""The roles by the first letter of a node's name, from left to right."""
POLLS = {"ListTopics", "ListCopies"}
LEGEND = (
    "t/r0/s0 is segment 0 of range 0 of the topic t, and p1.1 is request 1 of the client p1. "
    "A dashed arrow is a reply, and a cross marks a lost message."
)
WITHOUT_POLLS = f"{LEGEND} ListTopics and ListCopies are left out."


def lane(node):
    """Return the heading of a node's lane, such as "broker b1"."""
    return f"{LANES[node[0]]} {node}"


class Film:
    """Collects the messages of some parts of a run, each under a caption."""

    def __init__(self):
        self.stage = Stage()
        self.steps = []
        self.nodes = set()

    def ask(self, client, frontend, operation, **faults):
        """Let a client make a request, and deliver what follows."""
        self.stage.player.ask(client, frontend, operation)
        self.stage.deliver(**faults)

    @contextmanager
    def step(self, caption):
        """Show the messages that arrive or are lost within the block."""
        played = self.stage.player.played
        begin = len(played)
        yield
        shown = [
            self._arrow(each)
            for each in played[begin:]
            if isinstance(each.action, Deliver | Drop) and each.action.id.kind not in POLLS
        ]
        assert shown, caption
        self.steps.append(ShownStep(caption, tuple(shown)))

    def _arrow(self, played):
        """Return the arrow for a delivered or lost message, and note that its nodes need lanes."""
        sender, to, _, _ = played.action.id
        self.nodes |= {sender, to}
        style = "answers" if isinstance(played.message, ANSWERS) else "says"
        if isinstance(played.action, Drop) or to in self.stage.network.stopped:
            style = "loses"
        return Message(style, lane(sender), lane(to), message_text(played.message))

    def svg(self, title, legend=LEGEND):
        """Draw the steps, with a lane for each node that takes part."""
        nodes = sorted(self.nodes, key=lambda node: (list(LANES).index(node[0]), node))
        scene = SequenceDiagram(tuple(map(lane, nodes)), tuple(self.steps))
        return sequence_svg(scene, title, (), legend)


def produce():
    """Draw the first produce to a topic, which is acknowledged before the last follower has it."""
    film = Film()
    with film.step("v1 proposes a new segment, and opens it when two of its three disks reply"):
        film.ask("p1", "f1", batch("a"), hold=kind("Append"))
    slow = kind("Replicate", to=film.stage.brokers()[2])
    with film.step("The primary and one follower are a majority"):
        film.stage.held.clear()
        film.stage.deliver(hold=slow)
    with film.step("The other follower may be late"):
        film.stage.release()
    return film.svg("A produce")


def failover():
    """Draw how a coordinator seals a segment whose primary has died while a follower lags."""
    film = Film()
    stage = film.stage
    film.ask("p1", "f1", batch("a"), hold=kind("Append"))
    primary, _, behind = stage.brokers()
    with film.step(f"A batch is acknowledged, though {behind} has missed it"):
        stage.held.clear()
        stage.deliver(lose=kind("Replicate", to=behind))
    stage.do(Stop(primary))
    stage.tick("c1")
    with film.step(f"{primary} dies. c1 suspects it, and fences the active segment"):
        stage.tick("c1", hold=either(kind("SendTail"), kind("ListTopics"), kind("ListCopies")))
    with film.step("The ends differ, so the longer copy sends its tail to the shorter one"):
        stage.release(kind("SendTail"))
    assert stage.segment().seal.end == 1
    return film.svg("A failover", WITHOUT_POLLS)


def healing():
    """Draw how a sealed segment gets its third copy back after a disk is lost."""
    film = Film()
    stage = film.stage
    stage.produce("a")
    stage.roll()
    stage.do(LoseDisk("b3"))
    with film.step("b3 is back with an empty disk, b3#1. The replica set still has the old disk"):
        stage.tick("c1")
    with film.step("At its next tick, c1 has a complete copy sent to the new disk"):
        stage.tick("c1", hold=either(kind("ListTopics"), kind("ListCopies")))
    with film.step("The next inventory shows a complete copy, and v1 learns of the new disk"):
        stage.release()
    with film.step("Now c1 asks v1 to put the new disk into the replica set"):
        stage.tick("c1", hold=either(kind("ListTopics"), kind("ListCopies")))
    assert stage.segment().moves == 1
    return film.svg("Healing after a lost disk", WITHOUT_POLLS)


def vnode_split():
    """Draw how a topic moves to a new vnode, and how a stale frontend finds it."""
    film = Film()
    with film.step("v1 gives up the topic t in one step, and redirects f1 to v2"):
        film.ask("p1", "f1", AddVnode("v2"))
    with film.step("f2 has the old ring"):
        film.ask("p2", "f2", Describe("t"))
    return film.svg("A vnode split")


PICTURES = {
    "produce": produce,
    "failover": failover,
    "healing": healing,
    "vnode-split": vnode_split,
}
