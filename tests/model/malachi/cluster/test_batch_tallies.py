"""A primary counts the holders of each batch apart."""

from malachi_model.checker.model.malachi.cluster.acts.scripts import parse_task
from malachi_model.checker.model.malachi.cluster.cluster import Cluster
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.steps.stepping import initial_variables
from malachi_model.checker.rules.rules import RAFT


def test_two_batches_with_the_same_segment_id_and_offset_are_both_answered():
    """The first batch's segment expires while its messages to the followers are under way."""
    setup = Script(brokers=3, replicas=3, messages="apart").setup
    cluster = Cluster(setup, RAFT, initial_variables(setup)[:-1])

    def deliver(task):
        cluster.perform_step(task)
        return [*cluster.following]

    def begin(act):
        return deliver(parse_task(act, is_atomic=False))

    first = deliver(*begin("f2 produces a0"))
    begin("f1 rolls at once")
    begin("f1 expires what is more than 0 records at once")
    second = deliver(*begin("f2 produces b0"))

    assert [len(deliver(task)) for task in second + first] == [1, 0, 1, 0]
