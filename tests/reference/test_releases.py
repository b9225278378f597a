"""A release of Malachi is a value."""

import pytest

from malachi_model.checker.rules.todays_rules import (
    protocol_rules,
    todays_rules_with,
)
from malachi_model.reference.releases import NEWEST, OLDEST, RELEASES, Release, listing, release_for


@pytest.mark.parametrize(
    ("version", "expected"),
    [
        ("0.7.8", "v0.28.3"),
        ("0.28.3", "v0.28.3"),
        ("0.29.13", "v0.28.3"),
        ("0.30.0", "v0.30.0"),
        ("v0.30.1-rc.1", "v0.30.0"),
    ],
)
def test_a_version_gets_the_newest_release_that_is_not_above_it(version, expected):
    assert release_for(version).version == expected


def test_today_is_the_newest_release():
    assert protocol_rules("today", frozenset()).release == NEWEST.version
    assert protocol_rules(OLDEST.version, frozenset()).release == OLDEST.version
    assert NEWEST.history == RELEASES
    assert OLDEST.history == (OLDEST,)


def test_a_later_release_has_the_earlier_changes_and_lacks_the_bugs_that_it_removed(monkeypatch):
    later = Release("v9.0.0", "0" * 40, removed_bugs=frozenset({"stale-head"}))
    monkeypatch.setattr(listing, "RELEASES", (*RELEASES, later))

    rules = todays_rules_with((), release=later)

    assert rules.closed_heads is not None
    assert todays_rules_with(()).code_bugs - rules.code_bugs == {"stale-head"}
