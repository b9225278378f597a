"""The variants of Malachi's protocol consist of what the tables of the reference say."""

import pytest

from malachi_model.checker.calls.calls import CALL_OF_RULE
from malachi_model.checker.model.malachi.scopes.naming import rules_of
from malachi_model.checker.rules.repairs import with_dependencies
from malachi_model.checker.rules.todays_rules import todays_rules_with
from malachi_model.reference.repair_table import COMMANDING, REPAIRS
from malachi_model.reference.today_table import CODE_BUGS
from malachi_model.spec.replies import Ok


@pytest.mark.parametrize("repair", REPAIRS)
def test_a_repair_removes_only_the_bugs_in_the_code_that_it_replaces(repair):
    names = set(with_dependencies([repair]))
    replaced = {
        "known-ends": {"mute-ancestor"},
        "read-horizon": {"refusal-horizon", "horizon-wait"},
    }
    left = set(CODE_BUGS).difference(*(replaced.get(name, ()) for name in names))

    assert todays_rules_with(names).code_bugs == left
    assert rules_of(f"client-retry:callers=today,repairs={'+'.join(names)}").code_bugs == left


@pytest.mark.parametrize("bug", CODE_BUGS)
def test_a_local_fix_removes_only_its_own_bug(bug):
    assert todays_rules_with({bug}).code_bugs == CODE_BUGS.keys() - {bug}


def test_the_repairs_know_every_call_that_sends_a_command_and_replies():
    calls = CALL_OF_RULE.items()

    assert COMMANDING.keys() == {
        rule for rule, call in calls if "command" in call.effects and call.reply is not Ok
    }
