"""The codec gives the bytes and the values of Malachi's own frames."""

from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from extensions.observe.tests.support.live_clusters import WIRE, recorded
from malachi_model.extensions.observe.live import frames, positions
from malachi_model.extensions.observe.live.frames import ApiKey

CONVERSATIONS = sorted(each.name.split(".")[0] for each in WIRE.glob("0*"))
STORED = frames.LAYOUTS[ApiKey.FETCH_STORED][1]
"""A page of generation G4 has several encodings, so it has its own round trip."""
OF_REQUESTS = [each for pair in frames.LAYOUTS.values() for each in pair if each is not STORED]
LAYOUTS = [frames.PUSH, frames.ERROR, *OF_REQUESTS]


def in_vectors(layout, value):  # noqa: PLR0911 - one for each kind of layout
    """Convert a decoded value to the notation of the recorded file `newest-frames`."""
    match layout:
        case _ if value is None:
            return None
        case frames.Maybe():
            return in_vectors(layout.inner, value)
        case frames.RowLayout():
            return {name: in_vectors(each, value[name]) for name, each in layout.fields.items()}
        case frames.Kinds():
            return {"kind": value["kind"], **in_vectors(layout.rows[value["kind"]], value)}
        case frames.List():
            return [in_vectors(layout.item, each) for each in value]
        case frames.BatchLayout():
            size = sum(len(layout.entry.write(each)) for each in value)
            entries = [in_vectors(layout.entry, each) for each in value]
            return {
                "codec": 0,
                "count": len(value),
                "size_inflated": size,
                "size": size,
                "entries": entries,
            }
        case frames.Bytes() if layout is frames.TOKEN:
            return value.hex()
        case frames.Bytes() | frames.Text():
            data = value if isinstance(value, bytes) else value.encode(errors="surrogateescape")
            with suppress(UnicodeDecodeError):
                return data.decode()
            return {"hex": data.hex()}
        case _:
            return value


def read(frame, *, is_request, layout):
    """Decode a frame to its header, layout and fields; assert that it encodes to the same bytes."""
    assert int.from_bytes(frame[:4]) == len(frame) - 4
    if is_request:
        key, correlation, payload = frames.split_frame(frames.REQUEST, frame[4:])
        layout = frames.LAYOUTS[key][0]
        fields = frames.decode_payload(layout, payload)
        assert frames.request_frame(key, correlation, fields) == frame
        return {"api_key": key, "correlation": correlation}, layout, fields
    correlation, code, payload = frames.split_frame(frames.RESPONSE, frame[4:])
    layout = frames.ERROR if code else layout
    fields = frames.decode_payload(layout, payload)
    again = (
        frames.error_frame(correlation, **fields)
        if code
        else frames.success_frame(layout, correlation, fields)
    )
    assert again == frame
    return {"correlation": correlation, "code": code}, layout, fields


def test_every_frame_of_the_newest_encoder_is_read_and_written():
    lines = recorded("newest-frames")
    for line in lines:
        answer = frames.LAYOUTS.get(line["api_key"], (None, None))[1]
        head, layout, fields = read(
            bytes.fromhex(line["hex"]),
            is_request=line["direction"] == "request",
            layout=frames.PUSH if line["direction"] == "push" else answer,
        )
        assert head | in_vectors(layout, fields) == line["decoded"], line["what"]
    assert len(lines) == 165


def in_conversations(fields):
    """Convert decoded fields to the notation of the recorded conversations."""

    def text(data):
        return None if data is None else data.decode(errors="backslashreplace")

    said = {"error" if name == "reason" else name: each for name, each in fields.items()}
    if "records" in fields:
        said["records"] = [
            {
                "key": text(each["key"]),
                "value": text(each["value"]),
                "ts": each["timestamp"],
                "headers": [[text(one["name"]), text(one["value"])] for one in each["headers"]],
            }
            for each in fields["records"]
        ]
    return said


def test_every_frame_of_a_real_node_is_read_and_written_or_refused_as_the_node_refuses_it():
    keys, checked, refused, foreign = {}, 0, [], set()
    for line in (each for name in CONVERSATIONS for each in recorded(name)):
        if "hex" not in line or not isinstance(wanted := line.get("decoded"), dict):
            continue
        frame, place = bytes.fromhex(line["hex"]), (line["conn"], wanted["correlation"])
        if line["dir"] == ">":
            keys[place] = wanted["api_key"]
            if wanted["api_key"] not in frames.LAYOUTS:
                foreign.add(wanted["name"])
                continue
            if wanted["correlation"] == 0:  # no whole request
                continue
        try:
            layout = frames.LAYOUTS.get(keys.get(place), (None, None))[1]
            head, _, fields = read(frame, is_request=line["dir"] == ">", layout=layout)
        except frames.FrameError:
            refused.append(place)
            continue
        derived = {"name", "values", "cursor_means"}
        assert head | in_conversations(fields) == {n: wanted[n] for n in wanted.keys() - derived}
        if means := wanted.get("cursor_means"):
            topic = next(iter(means)).rpartition(".")[0]
            found = positions.decode_cursor(fields["cursor"])
            assert {f"{topic}.{at}": list(each) for at, each in found.items()} == means
            assert positions.encode_cursor(topic, found) == fields["cursor"]
        checked += 1
    # A refused frame is named by its connection and its correlation id.
    assert (checked, refused, foreign) == (174, [(1, 10), (1, 11)], {"list_users", "token_auth"})


def test_tokens_are_those_of_the_newest_version():
    token = bytes.fromhex("01e52ffdee0000000100010000000000000007")

    assert positions.encode_token("orders", 1, (1, 7)) == token
    assert positions.decode_token(token, "orders") == (1, (1, 7))
    assert positions.decode_token(token, "other") is None


def values_of(layout):  # noqa: PLR0911 - one for each kind of layout
    """Return a Hypothesis strategy for the values that a layout can encode."""
    match layout:
        case frames.Integer():
            only = layout.only or range(1 << 8 * layout.size)
            return st.integers(only.start, only.stop - 1)
        case frames.Bytes():
            return st.binary(max_size=frames.LONGEST_TOKEN)
        case frames.Text():
            return st.binary(max_size=9).map(lambda data: data.decode(errors="surrogateescape"))
        case frames.Maybe():
            return st.none() | values_of(layout.inner)
        case frames.List() | frames.BatchLayout():
            return st.lists(values_of(layout[0]), max_size=3)
        case frames.Kinds():
            return st.one_of(
                values_of(row).map(lambda fields, kind=kind: {"kind": kind, **fields})
                for kind, row in enumerate(layout.rows)
            )
        case _:
            return st.fixed_dictionaries({n: values_of(each) for n, each in layout.fields.items()})


PAYLOADS = st.one_of(st.tuples(st.just(each), values_of(each)) for each in LAYOUTS)


@pytest.mark.slow
@settings(max_examples=300)
@given(PAYLOADS, st.integers(0, 1 << 16), st.integers(0, 255))
def test_payloads_round_trip_and_damaged_ones_are_refused_or_round_trip_too(drawn, at, byte):
    layout, fields = drawn
    payload = layout.write(fields)

    assert frames.decode_payload(layout, payload) == fields
    at %= len(payload) or 1
    for wrong in {payload + bytes([byte]), payload[:at]} - {payload}:
        with pytest.raises(frames.FrameError):
            frames.decode_payload(layout, wrong)
    damaged = payload[:at] + bytes([byte]) + payload[at + 1 :]
    with suppress(frames.FrameError):
        assert layout.write(frames.decode_payload(layout, damaged)) == damaged


@pytest.mark.slow
@given(values_of(frames.PAGE), st.integers(0, 1 << 16), st.integers(0, 255))
def test_stored_pages_round_trip_and_damaged_ones_are_refused_or_are_pages_too(page, at, byte):
    payload = STORED.write({"page": page})

    assert frames.decode_payload(STORED, payload) == {"page": page}
    at %= len(payload)
    for wrong in (payload + bytes([byte]), payload[:at]):
        with pytest.raises(frames.FrameError):
            frames.decode_payload(STORED, wrong)
    with suppress(frames.FrameError):
        other = frames.decode_payload(STORED, payload[:at] + bytes([byte]) + payload[at + 1 :])
        assert frames.decode_payload(STORED, STORED.write(other)) == other


NUMBERS = st.integers(0, (1 << 31) - 1)


@pytest.mark.slow
@given(
    st.dictionaries(NUMBERS, st.tuples(NUMBERS, NUMBERS), max_size=4), st.text(), st.integers(1, 9)
)
def test_cursors_round_trip_and_other_text_is_refused(places, text, cut):
    cursor = positions.encode_cursor("t", places)

    assert positions.decode_cursor(cursor) == places
    assert positions.decode_cursor(cursor[: -4 * cut]) is None
    assert positions.decode_cursor(text) is None


def test_a_list_that_claims_billions_of_items_is_refused_at_once():
    with pytest.raises(frames.FrameError):
        frames.decode_payload(frames.LAYOUTS[ApiKey.FETCH][1], b"\xff\xff\xff\xff")
