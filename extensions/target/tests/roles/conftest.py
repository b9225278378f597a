"""Cleans up after the tests of roles."""

import pytest

from extensions.target.tests.support.roles import OPEN_PROGRAMS


@pytest.fixture(autouse=True)
def closing_programs():
    """Close the nodes' databases, or a worker collects more open files than `select` can handle."""
    with OPEN_PROGRAMS:
        yield
