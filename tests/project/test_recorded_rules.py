"""The recorded rules are today's, so that no experiment compares with older ones."""

import pytest

from malachi_model.checker.support.recorded_rules import are_rules_edited


@pytest.mark.slow
def test_the_recorded_rules_are_the_reference():
    assert not are_rules_edited(), "run `make record`"
