"""The runs on larger inputs refute what is wrong only with longer lists, and nothing else."""

import inspect

import pytest

from malachi_model.checker.prove.contracts.claims import CLAIMS
from malachi_model.checker.prove.contracts.large_runs import (
    FIRST_SIZES,
    LargeRuns,
    scenes,
    sizes_for,
)
from malachi_model.checker.prove.contracts.worker import rules_of
from malachi_model.checker.versions.patching import Patch, replaced
from malachi_model.reference import (
    controlplane,
    coordinating,
    frontend,
    healing,
    producing,
    reading,
    refreshing,
    rolling,
    store,
)
from malachi_model.reference.repair_table import REPAIRS

pytestmark = pytest.mark.slow
PLANE = "the control plane gets"
EDITS = [
    ("fences_to_send", rolling.due_rolls, "items())", "items())[:8]"),
    ("request_rolls", rolling.request_rolls, "in segments", "in segments[:5]"),
    (
        "range_awaiting_fence",
        rolling.range_awaiting_fence,
        "front.fencing.items()",
        "sorted(front.fencing.items())[:3]",
    ),
    ("forget_fence", frontend.without, "entries.delete(key)", "Map()"),
    ("apply_heal", healing.apply_heal_reply, "in commands", "in commands[:10]"),
    (
        "apply_heal_reply",
        healing.apply_heal_reply,
        "return front, answer",
        "return front, Ok() if commands[3:] and reply == Ok() else answer",
    ),
    ("delete_segment", frontend.keep_view, "*front.journal", "*front.journal[-16:]"),
    ("refresh", refreshing.drop_stale_active_segments, "items())", "items())[:4]"),
    ("refresh", refreshing.drop_stale_active_segments, "due_rolls(front)", "due_rolls(front)[:4]"),
    (
        "produce_plan",
        producing.plan_groups,
        "return front,",
        "return planned if dispatches[3:] else front,",
    ),
    ("produce", producing.owning_range, "in ranges if", "in ranges[:4] if"),
    (f"{PLANE} register_segment", controlplane.sealed_edge, "range_id)\n", "range_id)[:6]\n"),
    (
        f"{PLANE} merge_ranges",
        controlplane.merge_ranges,
        "in ids):",
        "in ids[: 1 if len(metadata.ranges) > 4 else 2]):",
    ),
    ("a store", store.fence, "Latch(log.end,", "Latch(min(log.end, log.start + 9),"),
    (
        "a failover",
        coordinating.failover_plan,
        "len(segment.replica_set)",
        "min(5, len(segment.replica_set))",
    ),
    ("a failover", coordinating.failover_plan, "heard.values()", "[*heard.values()][:4]"),
    ("read_consume", reading.read_consume, "*block.parents", "*block.parents[-3:]"),
    ("read_consume", vars(reading)["_with_skip"], "*walk.skips", "*walk.skips[-3:]"),
    ("read_consume", vars(reading)["_is_unread"], "(front, source)", "(front, source)[:4]"),
    ("read_consume", vars(reading)["_next_source"], "in listed)", "in listed[:4])"),
    ("a failover", vars(coordinating)["_candidates"], "replica_set", "replica_set[:4]"),
    ("stream_history", vars(reading)["_serving"], "(front, source)", "(front, source)[:5]"),
    ("refresh", vars(refreshing)["_drop_stale_head"], "range_id) if", "range_id)[-4:] if"),
    (
        "apply_heal_reply",
        healing.apply_heal_reply,
        "    for command in commands:",
        (
            "    failures, reply = 0, None\n"
            "    for command in commands:\n"
            "        failures = failures + 1 if isinstance(reply, Refusal) else 0\n"
            "        if failures == 5: break"
        ),
    ),
]


def played(name, constants, protocol="documented"):
    rules = rules_of(protocol, REPAIRS if protocol == "repaired" else ())
    runs = LargeRuns(name, CLAIMS[protocol], rules)
    runs.play([*FIRST_SIZES, *sizes_for(name, constants)])
    return runs


def violated_after(scene, function, old, new, constants=()):
    source, made = inspect.getsource(function), {}
    assert source.count(old) == 1
    code = compile(source.replace(old, new), function.__code__.co_filename, "exec")
    exec(code, function.__globals__, made)  # noqa: S102 - our own source
    with replaced([Patch(function, "__code__", made[function.__name__].__code__)]):
        return [it["law"] for it in played(scene, constants).result()["laws"]]


@pytest.mark.long_except("keep_view", "due_rolls", "plan_groups", "merge_ranges", "without")
@pytest.mark.parametrize("edit", EDITS, ids=lambda edit: edit[1].__name__)
def test_an_edit_that_is_wrong_only_for_longer_lists_violates_a_contract(edit):
    (invariant,) = violated_after(*edit)

    assert invariant in CLAIMS["documented"].invariants


def test_some_lists_are_longer_than_each_constant():
    edit = "delete_segment", frontend.keep_view, "*front.journal", "*front.journal[-100:]"

    assert violated_after(*edit, [100]) == ["the_journal_takes_what_changed_the_view"]


def test_an_exception_refutes_an_edit():
    edit = "due_rolls", rolling.due_rolls, "front.rolling.items()", "front.rolling.values()"

    assert violated_after(*edit) == ["a_rule_raises_no_exception"]


@pytest.mark.long
@pytest.mark.parametrize("protocol", CLAIMS)
def test_the_unedited_rules_pass_and_meet_each_precondition(protocol):
    claims, met = CLAIMS[protocol], set()
    for name in scenes(claims.premises):
        runs = played(name, (), protocol)
        assert (runs.result()["laws"], runs.result()["unknown"]) == ([], None)
        met |= runs.met

    # The runs read whole pages, where the proof takes one turn of the loop.
    assert met >= {name for name in claims.invariants if not name.startswith("a_turn_")}
