"""Rules whose first parameter is `original`, which is the protocol's own version of the rule."""

from inspect import unwrap

import pytest

from malachi_model import FunctionError, check, reach
from malachi_model.checker.overrides.replacing import with_own_rules
from malachi_model.checker.rules.rules import RAFT
from malachi_model.checker.rules.todays_rules import todays_rules_with
from malachi_model.checker.versions.evidence import gathering, note
from malachi_model.reference import producing, reading, rolling, today
from malachi_model.reference.frontend import open as open_frontend
from malachi_model.reference.local_fixes import STALE_END

TODAY = "machine-low-horizon:callers=today,anywhere=0"
REPAIRED = "machine-repaired:produce=1,consume=1"


def same(original, *given):
    return original(*given)


@pytest.mark.parametrize(
    ("scope", "rule"), [(TODAY, "read_consume"), (REPAIRED, "adopt_offsets"), (TODAY, "recover")]
)
@pytest.mark.slow
def test_original_has_what_the_protocol_adds_to_a_rule(scope, rule):
    assert check(scope, rules={rule: same}) == check(scope)


@pytest.mark.slow
def test_a_function_without_original_is_told_first_what_it_drops():
    reads, adopts = reading.read_consume, producing.adopt_offsets
    results = {
        "read_consume": check(TODAY, rules={"read_consume": reads}),
        "adopt_offsets": reach(REPAIRED, lambda state: not state, rules={"adopt_offsets": adopts}),
    }

    for rule, result in results.items():
        assert str(result).startswith(f"Your {rule} drops what")
    assert "drops" not in str(check("machine:produce=1", rules={"adopt_offsets": adopts}))


@pytest.mark.parametrize("scope", ["machine:", "machine:callers=today,", "machine-repaired:"])
@pytest.mark.slow
def test_a_rule_that_another_calls_gets_what_that_one_would_have_called(scope):
    """In every protocol, `record_fence` calls the documented `record_seal`, and only once."""

    def record_fence(original, *given):
        with gathering() as below:
            result = original(*given)
        note(f"below a fence: {dict(below)}")
        return result

    def record_seal(original, *given):
        note(unwrap(original).__module__)
        return original(*given)

    rules = {"record_fence": record_fence, "record_seal": record_seal}

    with gathering() as noted:
        assert check(f"{scope}produce=1,roll=1", rules=rules)
    assert [it for it in noted if "below" in it] == [f"below a fence: { {rolling.__name__: 1} }"]


def test_a_composite_rule_is_replaced():
    def adopt_answer(original, front, sent, last):
        return original(front, sent, last + 1)

    result = check("race-raft", rules={"adopt_answer": adopt_answer})

    assert result.verdict == "broken"


def test_a_fix_that_holds_the_other_rules_calls_the_users():
    calls = []

    def last_segments(original, metadata):
        calls.append(metadata)
        return original(metadata)

    rules = with_own_rules(todays_rules_with({STALE_END}), {"last_segments": last_segments})
    front = open_frontend(brokers=("b1",))
    rules.install(front, front.view)

    assert len(calls) == 1


def test_a_rule_that_the_protocol_lacks_is_not_called():
    assert with_own_rules(RAFT, {"may_seal": same}).may_seal is None
    result = check("machine:produce=1", rules={"may_seal": same})

    assert (result.verdict, "never calls same" in str(result)) == ("undecided", True)


def test_other_rules_stay_the_same_functions():
    rules = with_own_rules(RAFT, {"recovered_end": same})

    assert (rules.whole_mode, rules.durable_mark) == (RAFT.whole_mode, today.majority_end)
    assert not rules.has_our_horizon
    assert with_own_rules(
        todays_rules_with({"read-horizon"}), {"recovered_end": same}
    ).has_our_horizon


@pytest.mark.slow
def test_a_rule_of_the_target_takes_original():
    def committed_end(original, segment, copy, lead):
        return max(original(segment, copy, lead), copy.span.end)

    assert check("target-service", rules={"store.committed_end": same})
    assert check("target-service", rules={"store.committed_end": committed_end}).verdict == "broken"


@pytest.mark.parametrize(
    ("words", "rules"),
    [
        (r"must take \(original, log\)", {"fence": lambda original: original}),
        ("combines other rules", {"restart": lambda front, _view: front}),
        ("not in this scope's protocol", {"may_seal": lambda *_: True}),
        (
            r"returns None, and must return \(Frontend, bool\)",
            {"adopt_answer": lambda _original, *_: None},
        ),
    ],
)
def test_a_wrong_function_is_refused_with_its_cause(words, rules):
    with pytest.raises((TypeError, ValueError, FunctionError), match=words):
        check("race-raft", rules=rules)
