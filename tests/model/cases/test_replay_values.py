"""The JSON in recordings survives decoding into the reference's values and encoding again.

The argument "it" is the name that a decoder gives the value in an error message.
"""

import json
from pathlib import Path

import pytest

from malachi_model.checker.calls import recorded_calls
from malachi_model.checker.calls import recorded_calls as shown
from malachi_model.checker.calls.recording_codecs import (
    PLANE,
    STATE,
    STORE,
    codec_for,
)
from malachi_model.checker.json_codecs.terms import MalformedError, Term, fields
from malachi_model.checker.model.cases import broken_rules
from malachi_model.checker.model.cases.machine import CALLS
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.reference.vnodes import DEFAULT_VNODE, View, sharded, single, submit, submit_to
from malachi_model.spec import commands, replies
from malachi_model.spec.commands import Positions
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    ConsumeCursor,
    Millis,
    Offset,
    RangeId,
    SegmentId,
    Sequence,
    TopicName,
    VnodeId,
)
from tests.support.cases.recordings import TRACES, Line

PATHS = sorted(TRACES.rglob("*.jsonl"))[::12]
"""Every twelfth stored recording, to save time."""
RANGE = RangeId(TopicName("t"), Sequence(0))
COMMAND = codec_for(commands.Command)
VNODES = [(VnodeId("v0"), 1_000_000_000), (VnodeId("v1"), 4_000_000_000)]


def calls_of(path: Path) -> list[Line]:
    """The calls of a recording."""
    return [json.loads(line) for line in path.read_text("utf-8").splitlines()[1:]]


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize("view", [single(), sharded(VNODES)], ids=["one vnode", "two vnodes"])
def test_a_recorded_state_round_trips(view: View) -> None:
    running = Frontend(Options(()), view)
    for path in PATHS:
        for call in calls_of(path):
            if call["state"] is not None:
                assert STATE.encode(shown.read_frontend(call["state"], running)) == call["state"]


def test_a_recorded_store_round_trips() -> None:
    stores = [call["store"] for path in PATHS for call in calls_of(path) if "store" in call]

    for store in stores:
        assert STORE.encode(shown.read_logs(store, Map())) == store


def test_a_recorded_command_round_trips() -> None:
    requests = [
        effect["request"]
        for path in PATHS
        for call in calls_of(path)
        for effect in call["effects"]
        if effect["kind"] == "command"
    ]

    for request in requests:
        assert COMMAND.encode(COMMAND.decode(request, "it")) == request


@pytest.mark.parametrize(
    "term",
    [
        ["seal_topic", "t"],
        ["delete_topic", "t"],
        ["begin_migration", "t"],
        ["end_migration", "t"],
        ["bind_topic_policy", "t", None],
        ["merge_ranges", ["t", 0], ["u", 1]],
        ["set_segment_replicas", [["t", 0], 0], ["p", "q"]],
        ["dance"],
        ["dance", {"with": ["t", 0]}],
    ],
)
def test_a_command_that_is_in_no_recording_round_trips(term: Term) -> None:
    assert COMMAND.encode(COMMAND.decode(term, "it")) == term


@pytest.mark.parametrize(
    "term",
    [
        "ok",
        "weird",
        {"ok": ["t", 0]},
        {"ok": [["t", 1], ["t", 2]]},
        {"error": "timeout"},
        {"error": "segment_exists"},
        {"error": ["already_sealed", 4]},
        {"error": ["sealed", 4]},
        {"error": "sealed"},
        {"error": ["out_of", {"disk": 3}]},
        {"error": "[closed"},
        {"ok": "sealed"},
    ],
)
def test_a_reply_to_a_command_round_trips(term: Term) -> None:
    assert recorded_calls.write_reply(recorded_calls.ANSWERS["command"](term, "it")) == term


def test_the_two_refusals_named_sealed_are_told_apart() -> None:
    """[ROL-2, RNG-16] Plain "sealed" means a retired range.

    With an offset, it means a fenced copy.
    """
    assert recorded_calls.read_refusal("sealed", "it") == replies.RangeSealed()
    assert recorded_calls.read_refusal(["sealed", 4], "it") == replies.Sealed(Offset(4))


def test_topic_migration_commands_cannot_be_decoded_from_a_recording() -> None:
    for term in (["extract_topic", "t"], ["insert_topic", "t", {}]):
        with pytest.raises(MalformedError, match="wrong arguments"):
            COMMAND.decode(term, "it")


def test_the_last_of_two_positions_in_a_range_counts() -> None:
    """[RNG-24] The list names range 0 twice, and the second position, "start", wins."""
    found = codec_for(Positions).decode([[["t", 0], [0, 1]], [["t", 0], "start"]], "it")

    assert dict(found) == {RANGE: "start"}


def test_the_cursor_done_is_refused_for_commit_and_consume() -> None:
    with pytest.raises(MalformedError, match='it is "done", not a position'):
        codec_for(ConsumeCursor).decode("done", "it")


def test_a_recorded_view_keeps_what_recordings_do_not_show() -> None:
    """[RNG-18, RNG-35] A recording omits migration marks, opening times and a range's keyspace
    size. Decoding takes them from the running view, even if the recorded view differs, here by a
    topic u.
    """
    segment = SegmentId(RANGE, Sequence(0))
    running = single()
    for command in (
        commands.CreateTopic(RANGE.topic, 4),
        commands.RegisterSegment(RANGE, segment, (), Offset(0)),
    ):
        running, _ = submit(running, command, Millis(7))
    running, _ = submit_to(running, DEFAULT_VNODE, commands.BeginMigration(RANGE.topic))
    held = running.vnodes[DEFAULT_VNODE]
    term = json.loads(json.dumps(PLANE.encode(running)))
    fields(term["topics"], "it")["u"] = {
        "keyspace_size": 8,
        "state": "active",
        "next_range_seq": 1,
        "policy": None,
    }

    [found] = shown.read_view(term, running, "it").vnodes.values()

    assert (found.ranges, found.segments) == (held.ranges, held.segments)
    assert found.migrating == {RANGE.topic}
    assert found.segments[segment].opened_at == Millis(7)
    assert "u" in found.topics


def test_every_call_of_the_format_names_its_rule() -> None:
    assert set(broken_rules.CALLS) == set(CALLS)
