"""Gives the cluster and the requests of a run real values in the place of their short ones.

Short values hide bugs. For example, b1, b2 and b3 become `broker-8`, `broker-9` and `broker-10`,
and a topic's offsets begin just below 2**32. A `Layout` describes a cluster, and a `Mix` its
workload.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from random import Random
from typing import Any

from malachi_model.extensions.target.model.playing.liveness import CLIENTS
from malachi_model.extensions.target.model.playing.stage import Stage
from malachi_model.extensions.target.model.playing.workload import Contents
from malachi_model.extensions.target.model.random.mixes import NAMES, Dice, Mix
from malachi_model.extensions.target.model.simulator.actions import Ask, Elapse
from malachi_model.extensions.target.model.simulator.nodes import Layout, OldTopic
from malachi_model.extensions.target.roles.scenarios import real_values
from malachi_model.extensions.target.roles.scenarios.real_values import draw_number
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.target.messages import Describe
from malachi_model.reference.target.values import Disk, Policy, RequestId
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Attributes,
    Broker,
    Group,
    PolicyName,
    Record,
    TopicName,
    VnodeId,
)

RACKS = dict(zip("abcde", ("eu-west-1a", "EU-WEST-1A", "", "zürich 1", "__proto__"), strict=True))
BROKERS = ("broker-{}", "malachi@10.0.0.{}", "{}", "log-store.eu-west-1.example.internal:90{}")
FIRST_NUMBER = 8
"""Nodes are numbered from here, so that their names sort otherwise as text than as numbers."""
KEYS_IN_A_RUN = 6
FAR = 2**32
"""A limit that is raised by so much is out of reach, unless a program keeps it in 32 bits."""


class RealContents(Contents):
    """Draws what the requests of one run carry."""

    def __init__(self, dice: Dice) -> None:
        self.keys = dice.sample((None, *real_values.BYTES), KEYS_IN_A_RUN)
        self.groups = dice.sample(real_values.NAMES, 2)

    def key(self, dice: Random) -> bytes | None:
        """Draw the key of a record."""
        return dice.choice(self.keys)

    def record(self, dice: Random, plain: Record, /) -> Record:
        """Give a record a timestamp, and often headers or more bytes."""
        return real_values.draw_record(dice, plain.key, plain.value)

    def group(self, dice: Random) -> Group:
        """Draw a consumer group, mostly the same."""
        return Group(dice.choices(self.groups, (4, 1))[0])

    def page_size(self, dice: Random) -> int:
        """Draw the most records that a consumer asks for."""
        return dice.choice((1, 1, 2, 2, 10, 2**8, 2**31 - 1, 2**32))

    def attributes(self, _dice: Random, rack: str, /) -> Attributes:
        """Return the attributes of a broker that joins in a rack."""
        return _attributes(rack)


def _attributes(rack: str) -> Attributes:
    """Return realistic attributes for a broker in the rack with this short name."""
    return Map({"disk": "nvme", "rack": RACKS.get(rack, rack), "rack.row": "1"})


def with_real_numbers(dice: Dice, layout: Layout) -> Layout:
    """Return a cluster with long ids of disks, topics that have had records, and high limits."""
    settings, first_id = layout.settings, dice.choice((0, 9, 2**32, 2**62, 2**62))

    def limit(given: Any) -> Any:  # noqa: ANN401 - of time or of size
        """Replace "no limit", half of the time, with a limit just above 32 bits."""
        return FAR + dice.randrange(40) if given is None and dice.chance(0.5) else given

    def policy(plain: Policy) -> Policy:
        age, size = plain.retention.max_age_ms, plain.retention.max_bytes
        return replace(
            plain, retention=RetentionPolicy(max_age_ms=limit(age), max_bytes=limit(size))
        )

    def aged(topic: OldTopic) -> OldTopic:
        """Usually let a new topic begin at a high offset and a high segment number."""
        if topic.next_offset > 0 or dice.chance(0.2):
            return topic
        return replace(topic, next_offset=draw_number(dice), next_segment=draw_number(dice))

    is_roomy = settings.segment_max_bytes >= 2**16
    settings = replace(
        settings,
        first_disks=tuple(Disk(disk.broker, first_id) for disk in settings.first_disks),
        policies=Map((name, policy(settings.policies[name])) for name in sorted(settings.policies)),
        default_policy=policy(settings.default_policy),
        segment_max_bytes=FAR + 1 if is_roomy else settings.segment_max_bytes,
        segment_max_age_ms=limit(settings.segment_max_age_ms),
    )
    newcomers = tuple(Disk(disk.broker, first_id + 1) for disk in layout.newcomers)
    return replace(
        layout, settings=settings, topics=tuple(map(aged, layout.topics)), newcomers=newcomers
    )


def with_real_names(dice: Dice, layout: Layout, mix: Mix) -> tuple[Layout, Mix]:
    """Return a run's cluster and mix, with other names of nodes, topics, racks and policies."""
    settings = layout.settings
    brokers = _numbered(dice.choice(BROKERS), layout.brokers)
    vnodes = _numbered("vnode_{}", sorted(settings.tokens))
    pair = dice.sample(dice.choice(real_values.TOPIC_NAMES), 2)
    topics = dict(zip(NAMES, map(TopicName, pair), strict=True))
    policies = dice.sample(real_values.NAMES, len(settings.policies))

    def renamed(disks: Iterable[Disk]) -> tuple[Disk, ...]:
        return tuple(Disk(Broker(brokers[disk.broker]), disk.id) for disk in disks)

    settings = replace(
        settings,
        first_disks=renamed(settings.first_disks),
        attributes=Map(
            (Broker(brokers[name]), _attributes(it["rack"]))
            for name, it in settings.attributes.items()
        ),
        tokens=Map((VnodeId(vnodes[name]), token) for name, token in settings.tokens.items()),
        first_ring=frozenset(VnodeId(vnodes[name]) for name in settings.first_ring),
        policies=Map(
            (PolicyName(new), settings.policies[old])
            for new, old in zip(policies, sorted(settings.policies), strict=True)
        ),
    )
    layout = replace(
        layout,
        settings=settings,
        topics=tuple(replace(each, name=topics[each.name]) for each in layout.topics),
        newcomers=renamed(layout.newcomers),
    )
    names = tuple(topics[name] for name in mix.names)
    return layout, replace(mix, names=names, contents=RealContents(dice))


def _numbered(pattern: str, names: Iterable[str]) -> Mapping[str, str]:
    """Map each name to the pattern with a number in it, such as b1 to `broker-8`."""
    return {name: pattern.format(number) for number, name in enumerate(names, FIRST_NUMBER)}


def begin_late(dice: Dice, stage: Stage) -> None:
    """Set the clock, and let the clients go on from high numbers of requests."""
    layout = stage.network.layout
    stage.do(Elapse(dice.choice(real_values.CLOCKS)))
    for client in CLIENTS[:2]:
        request = RequestId(client, draw_number(dice))
        stage.do(Ask(request, layout.frontends[0], Describe(layout.topics[0].name)))
    stage.deliver()
