"""A broker that reads the source another way passes; one with a mismatch is named.

A reading is an allowed variant of a call, where Malachi's design document is ambiguous. A head is
the active segment that a frontend has cached for a range.
"""

import tomllib

import pytest

from malachi_model.checker.calls.freedoms import (
    READINGS,
    compose_rules,
    keep_unlisted_heads,
)
from malachi_model.checker.calls.operations import operation_with
from malachi_model.checker.conform.frontend.scenarios.scenarios import of_text
from malachi_model.checker.defects.reading import (
    empty_seal_hides_a_loss,
    unknown_end_served,
)
from malachi_model.checker.model.cases import machine
from malachi_model.checker.model.cases.recordings import Recording
from malachi_model.checker.model.cases.replaying import replay_paths
from tests.conform.frontend.test_conform_freedoms import judged
from tests.support.cases.recordings import path_of, written

RANGE = 'range = ["t", 0]'
S0, S1 = '[["t", 0], 0]', '[["t", 0], 1]'
RECORD = 'topic = "t", records = [{key = "", value = "v"}]'
SEAL = f'["seal_segment", {S0}, 1, 40, 7]'
SWEPT = (
    f'segments = [{{id = {S0}, range_id = ["t", 0], state = "active", start_offset = 0,'
    ' replica_set = ["b1"]}]'
)


def control_plane_steps(*commands):
    """Steps that send these commands directly to the control plane."""
    return [f"authority_command command = {each}" for each in commands]


def successor(replicas='["b1"]'):
    """The command that registers the second segment, at offset 1."""
    return f'["register_segment", ["t", 0], {S1}, {replicas}, 1]'


def consume(seq):
    """A step that reads range number `seq` from its start."""
    return f'read_consume range = ["t", {seq}], cursor = "start", max = 5'


WRITTEN = [
    'open brokers = ["b1"], segment_max_bytes = 40',
    'create_topic name = "t", bits = 2',
    f"produce {RECORD}",
]
"""How every run begins: s0 holds a record, and its roll is owed."""
DELETE, SPLIT = f'["delete_segment", {S0}]', '["split_range", ["t", 0]]'
MARK_END_UNKNOWN = f"seed_unrecovered_range {RANGE}, min_seq = 1"
SWEEPING = ["restart", f"request_rolls {SWEPT}"]
AHEAD = [*SWEEPING, *control_plane_steps(SEAL, successor()), "put_cache", f"produce {RECORD}"]
EXPIRED = [*control_plane_steps(SEAL, successor(), DELETE), "refresh"]
KEYS = ("a", "", "a")
"""After the first record, one of the other child, one of its own, and one of the other again."""
RUNS = {
    "treat_guess_as_end": ["restart", f"produce_plan {RECORD}", MARK_END_UNKNOWN],
    "set_counter_after_refusal": [*AHEAD, f"forget_sealed {RANGE}, segment = {S0}, end_offset = 1"],
    "set_counter_after_heal": [*AHEAD, f"apply_heal commands = [{SEAL}]"],
    "heal_caching_only_successes": [
        *control_plane_steps(SEAL, DELETE),
        f'apply_heal commands = [["set_segment_replicas", {S0}, ["b2"]]]',
    ],
    "request_rolls_unchecked": [*control_plane_steps(SEAL), *SWEEPING],
    "roll_head_even_if_sealed": [*control_plane_steps(SEAL), "put_cache", f"active_roll {RANGE}"],
    "produce_keeping_sealed_head": [f"store_fence segment = {S0}", f"produce {RECORD}"],
    "keep_retired_heads": [*control_plane_steps('["seal_topic", "t"]'), "refresh"],
    "keep_unlisted_heads": EXPIRED,
    "keep_unlisted_heads keep_rolls_of_cached_heads": EXPIRED,
    "keep_roll_if_head_lacks_replicas": [
        *SWEEPING,
        *control_plane_steps(SEAL, successor("[]"), DELETE),
        "refresh",
    ],
    "copy_listed_replicas_to_heads": [
        *control_plane_steps(f'["set_segment_replicas", {S0}, ["b2"]]'),
        "refresh",
    ],
    "read_whole_pages": [
        *(f'produce topic = "t", records = [{{key = "{key}", value = "v"}}]' for key in KEYS),
        *control_plane_steps(f'["seal_segment", {S0}, 4, 160, 7]', SPLIT),
        "refresh",
        'read_consume range = ["t", 1], cursor = "start", max = 2',
    ],
    "report_expired_starts": [
        *control_plane_steps(SEAL, successor(), f'["seal_segment", {S1}, 1, 40, 8]', SPLIT, DELETE),
        "restart",
        consume(1),
    ],
    "keep_cursor_before_expired": [*EXPIRED, consume(0)],
    "refuse_if_ancestor_unrecovered": [
        *control_plane_steps(SEAL, SPLIT, DELETE),
        "restart",
        MARK_END_UNKNOWN,
        consume(1),
    ],
}
"""For each reading a run whose last call it changes."""
BY_NAME = {each.function.__name__: each for each in READINGS}


def case_of(steps):
    """The TOML of a case that runs `WRITTEN` and then `steps`, each given as "call arguments"."""
    text = 'format = "malachi-case/1"\nname = "own"\n[plane]\nmode = "raft"\n'
    for call, _, args in (each.partition(" ") for each in (*WRITTEN, *steps)):
        text += f'[[steps]]\nfrontend = "a"\ncall = "{call}"\nargs = {{{args}}}\n'
    return text


def recorded(case, other=None):
    """The lines of a recording in the mode raft, whose last call is made with another function."""
    header = Recording(path_of("006")).read_header()
    caller, make = machine.CaseCaller(header), machine.do_call
    *first, last = tomllib.loads(case)["steps"]
    for step in first:
        caller.call("a", step["call"], step["args"])
    with pytest.MonkeyPatch.context() as patch:
        way = other and machine.runner_with(last["call"], other)
        patch.setattr(machine, "do_call", lambda *given: make(*given, way))
        caller.call("a", last["call"], last["args"])
    return machine.recording_lines(header, caller.called)


def test_every_reading_has_a_run_and_a_freedom_that_names_its_calls():
    assert {name for each in RUNS for name in each.split()} == BY_NAME.keys()
    assert all(each.freedom.calls.issuperset(each.calls) for each in READINGS)


@pytest.mark.parametrize("names", RUNS)
def test_another_reading_passes_over_the_wire_and_in_a_recording(names, tmp_path):
    chosen = [BY_NAME[each] for each in names.split()]
    functions, case = tuple(each.function for each in chosen), case_of(RUNS[names])
    runs = {op: operation_with(op, compose_rules(functions)).run for op in chosen[0].calls}

    lines = recorded(case, compose_rules(functions))
    replayed = replay_paths([written(tmp_path, lines, "own")])

    # The last reading really changes this run, and yet both checks accept every call.
    assert lines != recorded(case, compose_rules(functions[:-1]))
    assert replayed.agree == len(WRITTEN) + len(RUNS[names])
    assert judged(of_text("own", case), **runs) is None


@pytest.mark.parametrize(
    ("deviation", "fault", "steps"),
    [
        (
            "an-empty-segment-hides-a-loss",
            empty_seal_hides_a_loss,
            [
                *control_plane_steps(
                    SEAL, successor(), f'["seal_segment", {S1}, 0, 0, 8]', SPLIT, DELETE
                ),
                "refresh",
            ],
        ),
        (
            "passes-an-unrecovered-ancestor",
            unknown_end_served,
            [*control_plane_steps(SEAL, SPLIT), "restart", MARK_END_UNKNOWN],
        ),
    ],
)
def test_a_mismatch_fails_over_the_wire_and_is_named_in_a_recording(
    deviation, fault, steps, tmp_path
):
    """[RDG-20, RDG-41] A faulty `read_consume` reads a child of a split range.

    In the first case, the parent's record has expired before an empty segment. In the second, the
    parent's end is unknown. The conformance run fails, and the replay of a recording names the
    known deviation.
    """
    case = case_of([*steps, consume(1)])
    lines = recorded(case, fault)
    # The known deviation excuses only the implementation that it is listed for.
    stranger = [lines[0] | {"implementation": "another"}, *lines[1:]]

    assert [each.deviation for each in replay_paths([written(tmp_path, lines, "own")]).known] == [
        deviation
    ]
    assert replay_paths([written(tmp_path, stranger, "other")]).unexplained == 1
    assert judged(of_text("own", case), read_consume=operation_with("read_consume", fault).run)


def keep_unlisted_heads_of_other_topics(original, front):
    """Has the safeguard RFR-36 for the topic `t` alone."""
    is_other = any(range_id.topic != "t" for range_id in front.heads)
    return keep_unlisted_heads(original, front) if is_other else original(front)


@pytest.mark.parametrize("level", ["L2", "L3"])
def test_a_frontend_drops_every_expired_head_or_none(level):
    """[RFR-36] A frontend may keep or drop heads that have expired, but has to be consistent.

    A head expires in the topic t and, after a restart, one in u. Dropping only the first fails: at
    the level L3 in the compared state, and at L2 in the requests of the next produce.
    """
    first = [*EXPIRED, f"produce {RECORD}"]
    second = [each.replace('"t"', '"u"') for each in (*WRITTEN, *first)]
    case = of_text("own", case_of([*first, *second]))
    always, partly = (
        {"drop_stale_active_segments": operation_with("drop_stale_active_segments", each).run}
        for each in (keep_unlisted_heads, keep_unlisted_heads_of_other_topics)
    )

    mismatch = judged(case, level, **partly)

    assert judged(case, level) is None
    assert judged(case, level, **always) is None
    assert mismatch is not None
    assert mismatch.rule_id == "RFR-36" or (level, mismatch.op) == ("L2", "produce")
