"""The arranged races that only the test of a vnode has: policies, racks, and what it keeps.

A *vnode* is a shard of the control plane. A *head* is the active segment of a range.

A race is a script for a `Stage`: a simulated cluster with frontends (f1, f2), stores (b1, ...),
vnodes (v1, ...) and a coordinator (c1). It asserts nothing itself, because each step is checked.
`begin` starts a request, `ask` also waits for its answer, and `coordinate` runs the coordinator.
Messages arrive unless they are selected: `lose` drops them, `hold` delays them until `release`,
`repeat` keeps a duplicate until then, and `is_cut` drops them from now on.
"""

from collections.abc import Mapping

from malachi_model.extensions.target.model.defects.arrangements import ADD_VNODE, KEEPS_NOTHING
from malachi_model.extensions.target.model.defects.seeding import Arrangement, arranged
from malachi_model.extensions.target.model.playing.stage import ROOT, TOPIC, Stage, kind
from malachi_model.extensions.target.roles.scenarios.races import races_in
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.values import Policy
from malachi_model.spec.commands import (
    BindTopicPolicy,
    CreateTopic,
    DeleteTopic,
    SplitRange,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Cursor,
    Group,
    Offset,
    PolicyName,
)

POLICIES = Map(
    {
        PolicyName("anywhere"): Policy(),
        PolicyName("spread"): Policy("rack"),
        PolicyName("hard"): Policy("rack", 3),
        PolicyName("too-hard"): Policy("rack", 4),
        PolicyName("no-attribute"): Policy("zone", 2),
        PolicyName("brokers"): Policy(None, 3),
    }
)


@arranged(
    brokers=7,
    racks="aaaab",
    policies=POLICIES.set(PolicyName("nothing"), KEEPS_NOTHING),
    default_policy=Policy("rack", 2),
)
def heads_under_each_policy(stage: Stage) -> None:
    """Heads open under each kind of policy while racks are suspected. Two brokers have no rack."""
    brokers = stage.network.layout.brokers
    for policy in (*sorted(POLICIES), PolicyName("undefined"), None):
        stage.ask(BindTopicPolicy(TOPIC, policy))
        for suspects in ((), brokers[4:5], brokers[4:], brokers[1:]):
            stage.tick("f1", suspects=suspects)
            stage.produce("a")
            stage.roll("f2")
        stage.ask(BindTopicPolicy(TOPIC, PolicyName("nothing")))
        stage.coordinate(2)  # Old segments would only make each view longer.


@arranged(brokers=5, racks="aaabc", policies=POLICIES)
def policy_through_a_topics_life(stage: Stage) -> None:
    """A policy stays through a split and a handover, and goes with its topic."""
    stage.ask(BindTopicPolicy(TOPIC, PolicyName("too-hard")))
    for operation in (SplitRange(ROOT), ADD_VNODE, DeleteTopic(TOPIC), CreateTopic(TOPIC, 1)):
        stage.ask(operation)
        stage.produce("a")


@arranged()
def commits_in_two_sources(stage: Stage) -> None:
    """Two groups commit cursors whose offsets fall as their sources rise, and the other way."""
    for _ in range(7):
        stage.produce("a")
    stage.ask(SplitRange(ROOT))
    for _ in range(3):
        stage.produce("b")
    child = stage.truth.topic(TOPIC).range_for(b"k") or ROOT
    for source, offset in ((0, 5), (1, 2), (0, 7), (1, 1), (1, 3)):
        stage.ask(m.Commit(Group("g"), child, Cursor(source, Offset(offset))))
    stage.ask(m.Commit(Group("h"), child, Cursor(0, Offset(0))))


@arranged()
def refused_command_and_deleted_topic_move(stage: Stage) -> None:
    """A deleted topic moves to a new vnode, is created again, and gets a refused command again."""
    stage.produce("a")
    stage.ask(DeleteTopic(TOPIC))
    stage.ask(DeleteTopic(TOPIC), repeat=kind("Operate"))
    stage.ask(ADD_VNODE)
    stage.ask(CreateTopic(TOPIC, 1))
    stage.release()


VNODE_RACES: Mapping[str, Arrangement] = races_in(globals())
"""By name."""
