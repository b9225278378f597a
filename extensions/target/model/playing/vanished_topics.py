"""Finds the topics of which a cluster has lost all metadata, for the report of a failing run.

The invariants check each new version of a topic, and a topic that is simply gone has none. So a run
fails only at some later symptom, such as a health check that never succeeds. This module names the
harm behind that symptom. It decides no verdict.

A topic that moves to another vnode has no owner for a while, and an edit may change how it travels.
So any copy of its metadata counts, wherever it is in a vnode's state or in a message to a vnode.
"""

from malachi_model.checker.support.values import values_in
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.reference.target.values import Topic
from malachi_model.spec.vocabulary import TopicName


def vanished_topics(player: Player) -> list[TopicName]:
    """Return the topics that were not deleted, and that no vnode has or is about to receive."""
    network, truth = player.network, player.truth
    vnodes = network.layout.settings.tokens
    places: list[object] = [network.nodes[vnode] for vnode in vnodes]
    places += (message for sent, message in network.in_flight.items() if sent.to in vnodes)
    existing = (name for name in truth.listings if name in truth.topic(name).metadata.topics)
    return sorted(name for name in existing if not _contains(places, name))


def _contains(value: object, name: TopicName) -> bool:
    """Whether the metadata of a topic is anywhere within a value."""
    if isinstance(value, Topic):
        return name in value.metadata.topics
    return any(_contains(item, name) for item in values_in(value))
