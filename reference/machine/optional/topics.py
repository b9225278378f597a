"""Other topics, which come and go. One name sorts before the machine's own topic, one after it."""

from malachi_model.reference.machine.state import KEYSPACE_BITS, State
from malachi_model.spec.commands import DeleteTopic
from malachi_model.spec.vocabulary import Record, TopicName


def other_topic(state: State, name: TopicName) -> None:
    """A frontend creates a topic and opens a segment. If it exists, another node deletes it."""
    if name in state.metadata.topics:
        state.tell(state.control, DeleteTopic(name))
        return
    state.front, _ = state.rules.create_topic(state.front, name, KEYSPACE_BITS, state.tell)
    lost_batch = (Record(b"0", b"other"),)
    state.front, _ = state.rules.produce_plan(state.front, name, lost_batch, state.tell)


def views_have_the_topics(state: State) -> str | None:
    """At rest, each frontend knows the topics that exist, and no others."""
    for frontend, front in sorted(state.frontends.items()):
        if wrong := {*state.rules.metadata(front).topics} ^ {*state.metadata.topics}:
            return f"{frontend} has refreshed, and is wrong about whether {min(wrong)} exists"
    return None


SPONTANEOUS = {other_topic: [("a",), ("u",)]}
AT_REST = (views_have_the_topics,)
