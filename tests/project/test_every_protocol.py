"""`check --protocol P` passes on the unedited rules, for each protocol."""

import json
import subprocess

import pytest

from malachi_model.checker.check.selected_scopes import scopes_named
from malachi_model.checker.protocols.protocols import all_protocols, protocol_of
from malachi_model.checker.support.exits import Exit
from testbed.checkouts import COMMAND

each_protocol = pytest.mark.parametrize("protocol", all_protocols(), ids=lambda each: each.name)


def default_scopes_of(protocol):
    """The scopes that a plain `check` searches with this protocol."""
    return [
        it.name for it in scopes_named([]) if protocol_of(it) == protocol and not it.is_archived
    ]


def passed_check(protocol, *arguments, variables=None):
    """Return the report of a check that has passed with all of the protocol's default scopes.

    It needs its own process, because a check in this one plays no random runs.
    """
    command = [*COMMAND, "check", "--protocol", protocol.name, "--format", "json", *arguments]
    done = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
    report = json.loads(done.stdout or "{}")

    assert done.returncode == Exit.OK, (report.get("conclusion"), done.stderr)
    assert {scope["name"] for scope in report["scopes"]} >= {*default_scopes_of(protocol)}
    return report


@pytest.mark.slow
@pytest.mark.after_check
@each_protocol
def test_a_protocol_passes_as_far_as_the_plain_check_has_searched_it(protocol, with_cache_of_check):
    """Repairs are also added to the scopes of other protocols, which no plain check has cached."""
    names = default_scopes_of(protocol) if protocol.repairs else []

    assert passed_check(protocol, *names, variables=with_cache_of_check)["scopes"]


@pytest.mark.long
@pytest.mark.early
@each_protocol
def test_the_whole_check_of_a_protocol_passes_without_a_cache(protocol):
    report = passed_check(protocol, "--no-cache")

    assert report["unsearched"] == []
    assert report[protocol.json_field]["runs"] > 0
