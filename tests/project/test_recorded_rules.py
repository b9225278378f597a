"""The recorded rules are today's, so that no experiment compares with older ones."""

import pytest

from malachi_model.checker.versions.recorded_rules import edited_files


@pytest.mark.slow
def test_the_recorded_rules_are_the_reference():
    assert not edited_files(), "run `make record`"
