"""A port that shares no code with the reference passes, and a porter's mistakes in it fail."""

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit
from testbed.javascript_port import SCENARIOS, port_command
from tests.support.adapters.javascript_port import conform_port, needs_node

pytestmark = [needs_node, pytest.mark.slow]


def test_the_port_passes_its_own_scenarios_unless_it_has_a_mistake():
    assert conform_port("--scenarios", SCENARIOS) == Exit.OK
    assert conform_port("--scenarios", SCENARIOS, changes=["M04"]) == Exit.BROKEN


def test_the_port_passes_the_boundary_value_cases():
    assert conform_port("--exhaustive", "edges", "--only", "local-edges-*") == Exit.OK


@pytest.mark.long_except("L3")
@pytest.mark.parametrize("level", ["L3", "L2"])
def test_the_port_passes_in_a_cluster_where_a_vnode_cannot_be_read(level):
    """An adapter reports the metadata of all vnodes as one, or at L2 not at all."""
    assert run(["cluster", "--seed", "15.2141", "--", *port_command(level=level)]) == Exit.OK


@pytest.mark.long
@pytest.mark.parametrize("mode", ["raft", "authoritative"])
def test_the_port_passes_in_many_clusters(mode):
    assert run(["cluster", "--runs", "40", "--mode", mode, "--", *port_command()]) == Exit.OK
