"""On which side of a partition the clients are."""

import pytest

from malachi_model import Cluster, RequestError


def test_clients_are_with_the_nodes_that_a_partition_does_not_name():
    """Only f2 is on the clients' side, so a produce fails unless it names the frontend f1."""
    cluster = Cluster()
    cluster.create_topic("t")
    cluster.partition("b1", "b2", "b3", "f1", "v1", "c1")

    with pytest.raises(RequestError):
        cluster.produce("t", b"a")
    assert cluster.produce("t", b"b", frontend="f1").first == 0
    assert "Clients stay connected to the rest of the cluster" in Cluster.partition.__doc__
