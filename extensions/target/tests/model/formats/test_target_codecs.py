"""The JSON of the target's messages, events, settings and actions."""

import json
from enum import Enum
from random import Random
from types import NoneType, UnionType
from typing import Literal, NewType, Union, get_args, get_origin

import pytest
from jsonschema import Draft202012Validator

from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.extensions.target.model.formats import codecs
from malachi_model.extensions.target.model.formats.codecs import BRIEF, WIRE, Step, alternatives
from malachi_model.extensions.target.model.formats.envelopes import role_schema
from malachi_model.extensions.target.model.simulator.actions import MessageId
from malachi_model.extensions.target.model.simulator.nodes import Event, Layout
from malachi_model.reference.target.messages import Holds, Message, Operation, Result, Send
from malachi_model.reference.target.values import Disk, Segment, Settings
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Refusal
from malachi_model.spec.vocabulary import RangeId, SegmentId

ATOMS = {
    int: (0, 1, -1, 7, 2**53 - 1, 2**53, -(2**53), 2**64),
    str: ("", "b1", "start", "none", "type", 'ü"\n\x00'),
    bytes: (b"", b"a", "ü".encode(), b"\xff\x00"),
    bool: (False, True),
    NoneType: (None,),
    MessageId: (MessageId("f1", "b-2", "Append", 12),),
}
KINDS = [
    each for union in (Message, Event, Operation, Result, Step) for each in alternatives(union)
]
UNION_OF = {each: union for union in codecs.UNIONS for each in alternatives(union)}


def draw(dice, kind):  # noqa: C901, PLR0911 - one case for each kind of type
    """Draw any value of a type."""
    origin, args = get_origin(kind), get_args(kind)
    some = range(dice.choice((0, 1, 1, 2)))
    if kind is Refusal:
        kind = dice.choice(codecs.REFUSALS)
    if kind in ATOMS:
        return dice.choice(ATOMS[kind])
    if isinstance(kind, NewType):
        return draw(dice, kind.__supertype__)
    if origin in {Union, UnionType}:
        return draw(dice, dice.choice(alternatives(kind) if kind in codecs.UNIONS else args))
    if origin is tuple and args[-1] is not ...:
        return tuple(draw(dice, each) for each in args)
    if origin in {tuple, frozenset}:
        return origin(draw(dice, args[0]) for _ in some)
    if origin is Map:
        return Map((draw(dice, args[0]), draw(dice, args[1])) for _ in some)
    if origin is Literal or issubclass(kind, Enum):
        return dice.choice(args or list(kind))
    values = {name: draw(dice, each) for name, each in codecs.field_types(kind).items()}
    if kind is Settings:
        values |= {"first_disks": (draw(dice, Disk),), "replicas": 1, "tokens": Map(v=2**31)}
        values |= {"grace": 0, "healing_window": 1, "healing_patience": 7}
    if kind is Layout:
        values["revision"] = 2 if values["newcomers"] else dice.choice((1, 2))
    return kind(**values)


def drawn(seeds):
    """Yield values of each class, with the type whose codec has to take them."""
    for seed in seeds:
        dice = Random(seed)
        for kind in (*KINDS, Send, Settings, Layout):
            yield UNION_OF.get(kind, kind), draw(dice, kind)


@pytest.mark.parametrize("style", [WIRE, BRIEF], ids=["wire", "brief"])
def test_every_value_comes_back_from_its_json(style):
    for kind, value in drawn(range(4)):
        text = json.dumps(style.of(kind).encode(value))

        assert style.of(kind).decode(json.loads(text), "it") == value


@pytest.mark.slow
def test_the_schema_accepts_what_is_written():
    schema = codecs.target_schema()
    Draft202012Validator(schema).validate(WIRE.of(Message).encode(draw(Random(0), Holds)))

    for seed, style in enumerate((WIRE, BRIEF)):
        for _, value in drawn([seed]):
            codec = style.of(type(value))
            Draft202012Validator(schema | codec.used()).validate(codec.encode(value))


def test_a_field_that_may_be_missing_may_be_left_out():
    """Without its null fields, a message decodes to the same value, and the
    schema requires none.
    """
    schemas, left_out = role_schema()["$defs"], set()
    for kind, value in drawn(range(8)):
        written = WIRE.of(kind).encode(value)
        nulls = {name for name, each in written.items() if each is None}
        if kind is Message and nulls:
            short = {name: each for name, each in written.items() if name not in nulls}

            assert WIRE.of(kind).decode(short, "it") == value
            assert nulls.isdisjoint(schemas[written["type"]]["required"])
            left_out |= {(written["type"], name) for name in nulls}

    assert ("Remove", "moves") in left_out


def damaged(dice, term):
    """Return a JSON value with one part replaced or left out."""
    if isinstance(term, dict) and term and dice.random() < 0.85:
        key = dice.choice(list(term))
        rest = {name: each for name, each in term.items() if name != key}
        return rest if dice.random() < 0.2 else rest | {key: damaged(dice, term[key])}
    if isinstance(term, list) and term and dice.random() < 0.85:
        return [damaged(dice, term[0]), *term[1:]]
    return dice.choice((None, True, 1.5, -1, 2**200, "x", "\ud800", [], [[]], {}, {"type": []}))


def test_damaged_json_is_read_or_refused_with_its_place():
    """Decoding may only raise `MalformedError`, whose text must name the location it was given."""
    dice, refused = Random(0), []
    for kind, value in drawn(range(6)):
        try:
            WIRE.of(kind).decode(damaged(dice, WIRE.of(kind).encode(value)), "PLACE")
        except MalformedError as error:
            refused.append(str(error))

    assert len(refused) > len(KINDS)
    assert [each for each in refused if "PLACE" not in each] == []


def test_a_message_is_an_object_with_its_type():
    segment = Segment(SegmentId(RangeId("t", 0), 1), 2**53, (Disk("b1", 0),), 5)

    assert WIRE.of(Message).encode(Holds(segment, Disk("b1", 0), 3)) == {
        "type": "Holds",
        "segment": {
            "id": {"range_id": {"topic": "t", "seq": 0}, "seq": 1},
            "start": {"#bigint": "9007199254740992"},
            "replicas": [{"broker": "b1", "id": 0}],
            "opened_at": 5,
            "seal": None,
            "moves": 0,
        },
        "disk": {"broker": "b1", "id": 0},
        "end": 3,
    }
