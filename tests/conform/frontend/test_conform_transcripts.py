"""What the real Malachi has answered fits the rules of its release, and those of no other."""

from itertools import permutations

import pytest

from malachi_model.checker.conform.frontend.scenarios.targeted import todays_scenarios
from malachi_model.checker.conform.transport.messages import read_welcome
from malachi_model.reference.releases import RELEASES, release_for
from testbed import transcripts

pytestmark = pytest.mark.slow

CHANGED_IN = {"v0.30.0": {"TDY-25", *(f"TDY-{number}" for number in range(27, 35))}}
"""The frontend's changed rules, as its scenarios cite them. Those of TDY-25 also show TDY-26."""


def version_of(release):
    return release.version


@pytest.mark.parametrize("release", RELEASES, ids=version_of)
def test_the_real_frontend_follows_the_rules_of_its_release(release):
    recorded = transcripts.read(release)
    (_, (_, welcome)) = recorded[transcripts.GREETING]
    names = recorded.keys() - {transcripts.GREETING}

    mismatches = {name: transcripts.replay(recorded, name, release) for name in sorted(names)}

    assert release_for(read_welcome(welcome).version) == release
    assert {name: it.text for name, it in mismatches.items() if it} == {}


@pytest.mark.parametrize(("release", "other"), [*permutations(RELEASES, 2)], ids=version_of)
def test_each_changed_rule_tells_the_real_frontend_from_another_release(release, other):
    recorded = transcripts.read(release)
    between = {*release.history} ^ {*other.history}
    unshown = {rule_id for each in between for rule_id in CHANGED_IN[each.version]}

    for name, scenario in todays_scenarios().items():
        if name in recorded and unshown.intersection(scenario.rule_ids):
            mismatch = transcripts.replay(recorded, name, other)
            if mismatch and mismatch.outcome.startswith("fail/"):
                unshown -= {*scenario.rule_ids}

    assert not unshown
