"""The adapter's wire format: values, lines, messages and their schema."""

import io

import jsonschema_rs
import pytest

from malachi_model.checker.calls import calls
from malachi_model.checker.calls.calls import PROFILES
from malachi_model.checker.calls.environment import Environment, new_backend
from malachi_model.checker.calls.operations import OPERATIONS, operation_of
from malachi_model.checker.calls.wire_values import LoggedView, as_view, codec_of
from malachi_model.checker.calls.wire_values import view as view_codec
from malachi_model.checker.conform.frontend.checking.session import AdapterSession, greet
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, outer_event
from malachi_model.checker.conform.frontend.stand_ins.serving import reference_adapter
from malachi_model.checker.conform.transport.channel import (
    InProcess,
    RecordingChannel,
    format_transcript,
)
from malachi_model.checker.conform.transport.messages import (
    Capabilities,
    Message,
    protocol_schema,
    read_welcome,
)
from malachi_model.checker.conform.transport.reported_state import (
    BLANK,
    PARTS,
    StateReader,
    state,
    state_of,
)
from malachi_model.checker.json_codecs.terms import (
    MalformedError,
    Term,
    parse_json_line,
    send_json_line,
    to_json_line,
)
from malachi_model.checker.json_codecs.wire_codecs import (
    Codec,
    blob,
    integer_codec,
    map_of,
    optional_of,
    set_of,
)
from malachi_model.checker.model.cases.machine import CALLS
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.commands import BeginMigration, CreateTopic
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Ok, RangeSealed, Refusal, Sealed
from malachi_model.spec.vocabulary import (
    Cursor,
    HistoryCursor,
    Offset,
    RangeId,
    Record,
    Roll,
    SegmentId,
    Sequence,
    TopicName,
)
from tests.support.adapters.conformance import QUICK, created, opened, produced

ROOT = RangeId(TopicName("t"), Sequence(0))
INTEGER = integer_codec(int)
WELCOME: Message = {
    "type": "welcome",
    "protocol": 1,
    "implementation": "mine",
    "ops": ["open"],
    "level": "L1",
}


@pytest.mark.parametrize(
    ("codec", "value", "term"),
    [
        (INTEGER, 2**53 - 1, 2**53 - 1),
        (INTEGER, -(2**53), {"#bigint": "-9007199254740992"}),
        (blob, b"a\xff", {"#bytes": "Yf8="}),
        (optional_of(INTEGER), None, {"tag": "none", "value": {"#tup": []}}),
        (optional_of(INTEGER), 0, {"tag": "some", "value": 0}),
        (set_of(INTEGER), frozenset({2, 1}), {"#set": [1, 2]}),
        (map_of(INTEGER, INTEGER), Map({2: 0, 1: 5}), {"#map": [[1, 5], [2, 0]]}),
        (codec_of(RangeId), ROOT, {"#tup": ["t", 0]}),
        (codec_of(HistoryCursor), "done", {"tag": "done", "value": {"#tup": []}}),
        (codec_of(HistoryCursor), Cursor(1, Offset(4)), {"tag": "at", "value": {"#tup": [1, 4]}}),
        (codec_of(Refusal), RangeSealed(), {"tag": "range_sealed", "value": {"#tup": []}}),
        (codec_of(Refusal), Sealed(Offset(4)), {"tag": "sealed", "value": 4}),
    ],
)
def test_values_are_encoded_on_the_wire_as_documented(
    codec: Codec[object], value: object, term: Term
) -> None:
    assert codec.encode(value) == term
    assert codec.decode(term, "it") == value


@pytest.mark.parametrize(
    ("codec", "term"),
    [
        (INTEGER, True),
        (INTEGER, 2**53),
        (INTEGER, {"#bigint": "1e9"}),
        (blob, "YQ=="),
        (blob, {"#bytes": "Y"}),
        (set_of(INTEGER), {"#set": [1, 1]}),
        (map_of(INTEGER, INTEGER), {"#map": [[1, 2], [1, 3]]}),
        (map_of(INTEGER, INTEGER), {"#map": [[1, "x"]]}),
        (codec_of(RangeId), {"#tup": ["t"]}),
        (codec_of(RangeId), ["t", 0]),
        (codec_of(Roll), {}),
        (codec_of(Refusal), {"tag": "ok", "value": {"#tup": []}}),
        (codec_of(Refusal), {"tag": "no_vnode", "value": 0}),
        (codec_of(Refusal), {"tag": "no_vnode"}),
    ],
)
def test_a_term_of_another_shape_is_refused_with_its_path(
    codec: Codec[object], term: Term, golden
) -> None:
    with pytest.raises(MalformedError) as raised:
        codec.decode(term, "it")

    golden("conform run", raised.value)


@pytest.mark.parametrize(
    "line",
    [
        b'{"a": 1.0}',
        b'{"a": Infinity}',
        b'{"a": 1, "a": 1}',
        b"[" * 65 + b"]" * 65,
        b"\xef\xbb\xbf{}",
        b'{"a": ' + b"1" * 400 + b"}",
        b"[1]",
        b"{} {}",
        b"\n",
    ],
)
def test_a_line_that_is_no_message_is_refused(line: bytes, golden) -> None:
    with pytest.raises(MalformedError) as raised:
        parse_json_line(line)

    golden("conform run", raised.value)


def test_a_line_is_written_without_spaces_and_read_back() -> None:
    message: Message = {"type": "ready", "id": 1, "note": "ä"}

    line = to_json_line(message)

    assert line == '{"type":"ready","id":1,"note":"ä"}\n'.encode()
    assert parse_json_line(line) == message


@pytest.mark.parametrize(
    "changed",
    [
        {"protocol": 2},
        {"level": "L4"},
        {"ops": "open"},
        {"extra": 1},
        {"capabilities": {"clock": "sundial"}},
        {"capabilities": {"opaque": ["colour"]}},
        {"capabilities": {"wings": True}},
        {"capabilities": {"load": 1}},
    ],
)
def test_a_welcome_that_says_the_wrong_thing_is_refused(changed: Message, golden) -> None:
    with pytest.raises(MalformedError) as raised:
        read_welcome({**WELCOME, **changed})

    golden("conform run", raised.value)


def test_capabilities_may_be_left_out() -> None:
    assert read_welcome(WELCOME).capabilities == Capabilities()


def test_every_function_of_the_source_is_a_call_in_one_profile() -> None:
    """The wire has one extra call, because the two forms of `domain_violations` get a name each."""
    profiles = {name: operation.profile for name, operation in OPERATIONS.items()}

    assert set(profiles.values()) == set(PROFILES)
    assert set(profiles) - set(CALLS) == {"domain_violations_over"}


def sealed_for(front: Frontend, segment_id: SegmentId, reason: str = "size") -> Frontend:
    """A call that has gained an argument since the release."""
    assert (segment_id, reason) == (SegmentId(ROOT, Sequence(0)), "size")
    return front


def test_a_newer_argument_is_omitted_on_the_wire_when_it_has_its_default() -> None:
    """Older adapters do not know the argument `reason`, so it is sent only if it is not "size"."""
    operation = operation_of(calls.Call(sealed_for, "roll", later={"reason": "size"}))
    whole = {"segment": SegmentId(ROOT, Sequence(0)), "reason": "size"}
    bare = {"segment": whole["segment"]}

    assert operation.encode(whole) == operation.encode(bare)
    assert operation.encode(bare).keys() == {"segment"}
    assert operation.encode({**bare, "reason": "age"})["reason"] == "age"
    assert operation.decode(operation.encode(bare)) == whole
    assert operation.schema["required"] == ["segment"]
    assert operation.run(BLANK, bare, Environment(new_backend("raft"))) == (BLANK, Ok())


def test_every_message_of_a_run_keeps_the_published_schema() -> None:
    validator = jsonschema_rs.Draft202012Validator(protocol_schema())
    recorder = RecordingChannel(InProcess(reference_adapter()))
    segment = SegmentId(ROOT, Sequence(0))
    records = (Record(b"k", b"v", ((b"h", b"x"),)),)
    steps = (
        opened(),
        BrokerCall("f1", "journal"),
        created(),
        produced(b"a"),
        BrokerCall("f1", "produce_plan", {"topic": "t", "records": records}),
        BrokerCall("f1", "read", {"range": ROOT, "offset": 0, "max": 5}),
        BrokerCall("f1", "active_roll", {"range": ROOT}),
        outer_event("store_fence", segment=segment, start_offset=Offset(0)),
        produced(b"b"),
        BrokerCall("f1", "metadata"),
    )
    session = AdapterSession(recorder, greet(recorder, QUICK), new_backend("authoritative"))

    assert session.run(steps) is None
    for _, message in recorder.lines:
        validator.validate(message)


def test_a_transcript_marks_each_message_with_its_direction() -> None:
    lines = [(">", {"type": "reset", "id": 1}), ("<", {"type": "ready", "id": 1})]

    assert format_transcript(lines) == b'> {"type":"reset","id":1}\n< {"type":"ready","id":1}\n'


def test_a_state_is_read_part_by_part() -> None:
    """A reader skips the parts that it is told to, here the journal, and requires all others."""
    adapter = reference_adapter()
    channel = InProcess(adapter)
    session = AdapterSession(channel, greet(channel, QUICK), new_backend("raft"))
    session.run((opened(), created(), produced(b"a")))
    [front] = session.possible_frontends("f1")
    term = state.encode(state_of(front))

    found = StateReader({"journal"}).decode({**state.encode(state_of(front))})

    assert state.decode(term, "state") == state_of(front)
    assert set(found) == set(PARTS) - {"journal"}
    with pytest.raises(MalformedError):
        StateReader().decode({"offsets": {"#map": []}})


def test_a_view_sent_as_a_command_log_round_trips_and_rebuilds_the_view() -> None:
    told = LoggedView(
        ((0, vnodes.DEFAULT_VNODE),),
        ((CreateTopic(TopicName("t"), 2), None), (BeginMigration(TopicName("t")), None)),
    )

    view = as_view(told)

    term = view_codec.encode(told)
    assert view_codec.decode(term, "view") == told
    assert vnodes.merged(view).migrating == {"t"}


def test_a_line_is_sent_whole_to_a_stream_that_takes_only_parts():
    class Unbuffered(io.BytesIO):
        def write(self, data):
            return super().write(data[:5])

    out = Unbuffered()

    send_json_line(out, {"type": "reply", "id": 4})

    assert out.getvalue() == b'{"type":"reply","id":4}\n'
