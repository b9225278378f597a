"""A port that shares no code with the reference passes, and a porter's mistakes in it fail."""

import pytest

from malachi_model.checker.support.exits import Exit
from testbed.javascript_port import SCENARIOS
from tests.support.adapters.javascript_port import conform_port, needs_node

pytestmark = [needs_node, pytest.mark.slow]


def test_the_port_passes_its_own_scenarios_unless_it_has_a_mistake():
    assert conform_port("--scenarios", SCENARIOS) == Exit.OK
    assert conform_port("--scenarios", SCENARIOS, changes=["M04"]) == Exit.BROKEN
