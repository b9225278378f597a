"""Codecs for the values in conformance messages, in the JSON of the Informal Trace Format.

There is also a codec for bytes. A codec encodes a value, decodes one strictly, and describes its
input in JSON Schema. The meaning of a JSON value is decided by the codec that reads it, never
guessed from the value.
"""

import base64
import binascii
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from enum import Enum
from functools import cache, lru_cache
from operator import attrgetter
from types import CodeType
from typing import Any, TypeVar, cast

from malachi_model.checker.json_codecs.json_schemas import Schema, array, record, ref, string_map
from malachi_model.checker.json_codecs.terms import (
    BITS,
    MalformedError,
    Term,
    as_boolean,
    field,
    fields,
    items,
    text,
    wrong_value,
)
from malachi_model.checker.versions.patching import register_cache
from malachi_model.spec.maps import Map


def dict_source(fields: Iterable[tuple[str, str]]) -> str:
    """Return the Python source of a dict literal, from pairs of key and value expression."""
    return "{" + ", ".join(f"{name!r}: {source}" for name, source in fields) + "}"


def call_source(make: str, fields: Iterable[tuple[str, str]]) -> str:
    """Return the Python source of a call to `make` with the fields as keyword arguments."""
    return f"{make}({', '.join(f'{name}={source}' for name, source in fields)})"


@cache
def _compile_expression(source: str) -> CodeType:
    """Compile an expression. It is cached because each defect and remedy rebuilds the codecs."""
    return compile(source, "<string>", "eval")


def build_lambda(takes: str, source: str, names: Mapping[str, object]) -> Callable[..., Any]:
    """Build a lambda with the parameters `takes`, the body `source` and the globals `names`."""
    made: Callable[..., Any] = eval(_compile_expression(f"lambda {takes}: {source}"), dict(names))  # noqa: S307 # our own
    return made


Value = TypeVar("Value")
Reader = Callable[[Term, str], Value]
"""A function that decodes a JSON value; it also takes the value's path, for errors."""

KEPT = 4096
"""The maximum number of entries in one codec's cache. A full cache is cleared."""
SMALL = 2**53
"""Integers of this size or more are written as strings: some JSON readers would lose digits."""
UNIT: dict[str, Term] = {"#tup": []}
"""The JSON encoding of the empty tuple. It is the value of a tag that carries no data."""
UNIT_SCHEMA = record({"#tup": {"type": "array", "maxItems": 0}})
"""It is no `const`, since code generators stop at a constant that is an object."""


@dataclass(frozen=True, slots=True)
class Codec[Value]:
    """The encoder, decoder and JSON Schema of one type of value."""

    encode: Callable[[Value], Term]
    decode: Reader[Value]
    schema: Schema
    name: str = ""
    """The name of the codec's definition in the published schema; empty if it is inlined."""
    inline: str = ""
    """Python source that does the same as `encode`, for inlining into generated encoders.

    `{}` marks the place of the value. It is empty if the codec cannot be inlined.
    """

    def used(self) -> Schema:
        """Return the schema to embed in another: a `$ref` if the codec has a name."""
        return ref(self.name) if self.name else self.schema


def named_codec[Value](name: str, codec: Codec[Value], book: dict[str, Schema]) -> Codec[Value]:
    """Store a codec's schema in `book` under `name`, and return a copy that has this name."""
    book[name] = codec.schema
    return Codec(codec.encode, codec.decode, codec.schema, name)


def memoize[Value, Form](
    function: Callable[[Value], Form], most: int = KEPT
) -> Callable[[Value], Form]:
    """Wrap a function to cache results by argument identity; the cache is cleared when full.

    The cache keeps the argument alive, so that its id cannot be reused.
    """
    found: dict[int, tuple[Value, Form]] = {}

    def call_cached(value: Value) -> Form:
        known = found.get(id(value))
        if known is not None:
            return known[1]
        if len(found) >= most:
            found.clear()
        result = function(value)
        found[id(value)] = value, result
        return result

    return call_cached


def cached_codec[Value](codec: Codec[Value], *, by_value: bool = False) -> Codec[Value]:
    """Wrap a codec so that it caches recent encodings, by an object's identity or `by_value`.

    If the codec is asked to decode its own output, it returns the original object at once. That is
    safe because encoded values are never mutated.
    """
    originals: dict[int, tuple[Value, Term]] = {}

    def encode(value: Value) -> Term:
        if len(originals) >= KEPT:
            originals.clear()
        term = codec.encode(value)
        originals[id(term)] = value, term
        return term

    def decode(term: Term, path: str) -> Value:
        known = originals.get(id(term))
        return codec.decode(term, path) if known is None else known[0]

    cached = lru_cache(KEPT)(encode) if by_value else memoize(encode)
    return Codec(cached, decode, codec.schema, codec.name)


def integer_codec[Value](make: Callable[[int], Value]) -> Codec[Value]:
    """Return the codec of an integer type, which writes large values as `#bigint` objects."""

    def encode(value: Value) -> Term:
        number = cast("int", value)
        return number if -SMALL < number < SMALL else encode_bigint(number)

    def decode(term: Term, path: str) -> Value:
        if type(term) is int and -SMALL < term < SMALL:
            return make(term)
        return make(decode_bigint(term, path))

    inline = "(n if -SMALL < (n := {}) < SMALL else large(n))"
    return Codec(encode, decode, ref("Integer"), inline=inline)


def encode_bigint(number: int) -> Term:
    """Encode an integer as a `#bigint` object that holds its digits as a string."""
    return {"#bigint": str(number)}


def decode_bigint(term: Term, path: str) -> int:
    """Decode an integer from a `#bigint` object."""
    if not isinstance(term, dict) or term.keys() != {"#bigint"}:
        raise wrong_value(path, f"an integer below 2^53 or a {'#bigint'}", term)
    digits = text(term["#bigint"], path)
    bare = digits.removeprefix("-")
    if not (bare.isascii() and bare.isdigit()) or len(bare) > BITS // 3:
        raise wrong_value(path, f"an integer of at most {BITS} bits", digits)
    return int(digits)


INTEGER_SCHEMA: Schema = {
    "oneOf": [
        {"type": "integer", "exclusiveMinimum": -SMALL, "exclusiveMaximum": SMALL},
        record({"#bigint": {"type": "string", "pattern": "^-?[0-9]+$"}}),
    ]
}


def string_codec[Value](make: Callable[[str], Value]) -> Codec[Value]:
    """Return the codec of a string type; `make` converts the decoded string to that type."""

    def decode(term: Term, path: str) -> Value:
        return make(text(term, path))

    return Codec(lambda value: cast("str", value), decode, {"type": "string"}, inline="{}")


def word_codec(*words: Term) -> Codec[Any]:
    """Return a codec that accepts only one of some constants."""

    def decode(term: Term, path: str) -> Term:
        if term not in words:
            raise wrong_value(path, " or ".join(map(str, words)), term)
        return term

    return Codec(lambda word: word, decode, {"enum": list(words)})


def enum_codec(kind: type[Enum]) -> Codec[Any]:
    """Return the codec of an enumeration, which writes each member as its string value."""
    members = {each.value: each for each in kind}
    words = word_codec(*members)
    return Codec(
        attrgetter("_value_"),
        lambda term, path: members[words.decode(term, path)],
        words.schema,
        inline="{}._value_",
    )


boolean: Codec[bool] = Codec(lambda value: value, as_boolean, {"type": "boolean"}, inline="{}")


def _encode_blob(value: bytes) -> Term:
    return {"#bytes": base64.b64encode(value).decode()}


def _decode_blob(term: Term, path: str) -> bytes:
    if not isinstance(term, dict) or term.keys() != {"#bytes"}:
        raise wrong_value(path, "bytes", term)
    try:
        return base64.b64decode(text(term["#bytes"], path), validate=True)
    except binascii.Error, ValueError:
        raise wrong_value(path, "base64", term["#bytes"]) from None


blob: Codec[bytes] = Codec(
    _encode_blob, _decode_blob, record({"#bytes": {"type": "string", "contentEncoding": "base64"}})
)


def list_of[Value](codec: Codec[Value]) -> Codec[tuple[Value, ...]]:
    """Return the codec that writes a tuple of any length as a JSON list, in order."""
    encode, decode = codec.encode, codec.decode

    def encode_all(values: tuple[Value, ...]) -> Term:
        return [encode(each) for each in values]

    return Codec(
        cast("Callable[[tuple[Value, ...]], Term]", list) if codec.inline == "{}" else encode_all,
        lambda term, path: tuple(
            decode(each, f"{path}[{at}]") for at, each in enumerate(items(term, path))
        ),
        array(codec.used()),
    )


def unwrap_list(term: Term, key: str, path: str) -> list[Term]:
    """Return the list in an object whose only key is `key`; else raise MalformedError."""
    if not isinstance(term, dict) or term.keys() != {key}:
        raise wrong_value(path, f'an object with the one key "{key}"', term)
    return items(term[key], path)


def tuple_of[Value](make: Callable[..., Value], *codecs: Codec[Any]) -> Codec[Value]:
    """Return the codec of a fixed-length `{"#tup": [...]}`; `make(*items)` builds the value."""
    encodes = [each.encode for each in codecs]
    decodes = [each.decode for each in codecs]

    def encode(value: Value) -> Term:
        parts = cast("Iterable[object]", value)
        return {"#tup": [write(part) for write, part in zip(encodes, parts, strict=True)]}

    def decode(term: Term, path: str) -> Value:
        parts = unwrap_list(term, "#tup", path)
        if len(parts) != len(decodes):
            raise wrong_value(path, f"a tuple of {len(decodes)}", term)
        return make(*[read(part, path) for read, part in zip(decodes, parts, strict=True)])

    inside: Schema = {
        "type": "array",
        "prefixItems": [each.used() for each in codecs],
        "minItems": len(codecs),
        "maxItems": len(codecs),
    }
    return Codec(encode, decode, record({"#tup": inside}))


def map_of[Key, Entry](keys: Codec[Key], values: Codec[Entry]) -> Codec[Map[Key, Entry]]:
    """Return the codec of a map that is written as `{"#map": [[key, value], ...]}`."""
    encode_key, decode_key = keys.encode, keys.decode
    encode_value, decode_value = values.encode, values.decode

    def encode(value: Map[Key, Entry]) -> Term:
        some = sorted(cast("Iterable[Any]", value)) if value else ()
        return {"#map": [[encode_key(key), encode_value(value[key])] for key in some]}

    def decode(term: Term, path: str) -> Map[Key, Entry]:
        found: dict[Key, Entry] = {}
        pairs = unwrap_list(term, "#map", path)
        for pair in pairs:
            first, second = items(pair, path, 2)
            key = decode_key(first, path)
            found[key] = decode_value(second, f"{path}[{key_text(key)}]")
        if len(found) != len(pairs):
            raise MalformedError(f"{path} names a key twice")
        return Map(found)

    both = [keys.used(), values.used()]
    pair: Schema = {"type": "array", "prefixItems": both, "minItems": 2, "maxItems": 2}
    return Codec(encode, decode, record({"#map": array(pair)}))


def string_map_of(values: Codec[Any]) -> Codec[Map[str, Any]]:
    """Return the codec of a map whose keys are strings."""

    def decode(term: Term, path: str) -> Map[str, Any]:
        return Map(
            (text(key, path), values.decode(each, f"{path}.{key}"))
            for key, each in fields(term, path).items()
        )

    return Codec(
        lambda entries: {key: values.encode(entries[key]) for key in sorted(entries)},
        decode,
        string_map(values.used()),
    )


def key_text(key: object) -> str:
    """Format a map key for use in a path, joining the parts of a tuple with dots."""
    if isinstance(key, tuple):
        return ".".join(key_text(each) for each in key)
    return str(key)


def set_of[Value](codec: Codec[Value]) -> Codec[frozenset[Value]]:
    """Return the codec of a set as `{"#set": [...]}`, written sorted and read in any order."""
    encode, decode = codec.encode, codec.decode

    def decode_set(term: Term, path: str) -> frozenset[Value]:
        some = unwrap_list(term, "#set", path)
        found = frozenset(decode(each, path) for each in some)
        if len(found) != len(some):
            raise MalformedError(f"{path} holds a value twice")
        return found

    return Codec(
        lambda values: {"#set": [encode(each) for each in sorted(cast("Iterable[Any]", values))]},
        decode_set,
        record({"#set": array(codec.used())}),
    )


def record_of[Value](make: Callable[..., Value], **codecs: Codec[Any]) -> Codec[Value]:
    """Return the codec of a JSON object whose fields are the keyword arguments of `make`."""
    read = fields_reader(codecs, make)
    return Codec(fields_writer(codecs, "it.{}"), read, record_schema(codecs))


def fields_writer(codecs: Mapping[str, Codec[Any]], place: str) -> Callable[[Any], dict[str, Term]]:
    """Generate a function that encodes the fields of a value as a JSON object.

    `place` is Python source that reads one field of the value, such as `it.{}`. In it, `it` is the
    value and `{}` is the field's name.
    """
    names = {f"write_{name}": each.encode for name, each in codecs.items()}
    parts = dict_source(
        (name, (each.inline or f"write_{name}({{}})").format(place.format(name)))
        for name, each in codecs.items()
    )
    return build_lambda("it", parts, {**names, "SMALL": SMALL, "large": encode_bigint})


def fields_reader[Value](
    codecs: Mapping[str, Codec[Any]], make: Callable[..., Value]
) -> Reader[Value]:
    """Generate a decoder that reads an object with exactly these fields, and calls `make`."""
    names = {f"read_{name}": each.decode for name, each in codecs.items()}
    parts = [(name, f"read_{name}(it[{name!r}], path + {'.' + name!r})") for name in codecs]
    read = build_lambda("it, path", call_source("make", parts), {**names, "make": make})
    expected = frozenset(codecs)

    def decode(term: Term, path: str) -> Value:
        found = fields(term, path)
        if found.keys() != expected:
            raise wrong_fields_error(found, expected, path)
        made: Value = read(found, path)
        return made

    return decode


def record_schema(codecs: Mapping[str, Codec[Any]]) -> Schema:
    """Return the JSON Schema of an object with exactly these fields."""
    return record({name: each.used() for name, each in codecs.items()})


def wrong_fields_error(found: dict[str, Term], names: frozenset[str], path: str) -> MalformedError:
    """Return the error for an object that lacks a field or has an unknown one."""
    missing, unknown = names - found.keys(), found.keys() - names
    if missing:
        return MalformedError(f"{path}.{min(missing)} is missing")
    return MalformedError(f"{path} has the unknown field {min(unknown)[:60]!r}")


@dataclass(frozen=True, slots=True)
class UnionCase:
    """Describes how to encode one alternative of a tagged union, such as the reply `eof`."""

    tag: str
    is_mine: Callable[[Any], bool]
    codec: Codec[Any]
    """Converts between a value and the data under its tag."""
    kind: type | None = None
    """The class of all values of this alternative; None if they have different classes."""


def constant_case(tag: str, value: object) -> UnionCase:
    """Return the union alternative that carries no data and stands for the constant `value`."""

    def decode(term: Term, path: str) -> object:
        if term != UNIT:
            raise wrong_value(f"{path.removesuffix(tag)}value", "the empty tuple", term)
        return value

    codec = Codec(lambda _: UNIT, decode, UNIT_SCHEMA)
    return UnionCase(tag, lambda other: other == value, codec, type(value))


def one_field_case(tag: str, kind: type, name: str, codec: Codec[Any]) -> UnionCase:
    """Return the union alternative that encodes a class as the value of its only field."""
    of_class: Codec[Any] = Codec(
        lambda value: codec.encode(getattr(value, name)),
        lambda term, path: kind(codec.decode(term, path)),
        codec.used(),
    )
    return UnionCase(tag, lambda _: True, of_class, kind)


def record_case(tag: str, kind: type, **codecs: Codec[Any]) -> UnionCase:
    """Return the union alternative that encodes a class as a JSON object of its fields."""
    return UnionCase(tag, lambda _: True, record_of(kind, **codecs), kind)


def union_of(*cases: UnionCase) -> Codec[Any]:
    """Return the codec of a tagged union, written as `{"tag": ..., "value": ...}`."""
    by_tag = {case.tag: case for case in cases}
    by_kind: dict[type | None, list[UnionCase]] = {None: []}
    for case in cases:
        by_kind.setdefault(case.kind, []).append(case)

    def encode(value: object) -> Term:
        """Use the first alternative that fits."""
        for case in by_kind.get(type(value)) or by_kind[None]:
            if case.is_mine(value):
                return {"tag": case.tag, "value": case.codec.encode(value)}
        raise TypeError(f"no alternative for {value!r} among {list(by_tag)}")

    def decode(term: Term, path: str) -> object:
        found = fields(term, path)
        if found.keys() != {"tag", "value"}:
            raise wrong_fields_error(found, frozenset({"tag", "value"}), path)
        tag = text(field(found, "tag", path), f"{path}.tag")
        if tag not in by_tag:
            raise wrong_value(f"{path}.tag", " or ".join(sorted(by_tag)), tag)
        return by_tag[tag].codec.decode(found["value"], f"{path}.{tag}")

    schemas = [record({"tag": {"const": it.tag}, "value": it.codec.used()}) for it in cases]
    return Codec(encode, decode, {"oneOf": schemas})


def optional_of[Value](codec: Codec[Value]) -> Codec[Value | None]:
    """Return the codec of an optional value.

    It writes `{"tag": "some", "value": x}` or `{"tag": "none", "value": {"#tup": []}}`.
    """
    none = constant_case("none", None)
    either = union_of(none, UnionCase("some", lambda value: value is not None, codec))
    write, nothing = codec.encode, either.encode(None)

    def encode(value: Value | None) -> Term:
        return nothing if value is None else {"tag": "some", "value": write(value)}

    return Codec(encode, either.decode, either.schema)


RECALLED = 8192
"""The most results that are cached for one function. A full cache is cleared."""


class Memoized[Result]:
    """A function whose results are cached by the identities of its arguments.

    Hashing the values would take longer than most of these functions do. The cache keeps the
    arguments alive, so that their ids cannot be reused.

    `cache_clear` and `__wrapped__` are named as in `functools.cache`. The cache is cleared
    whenever the rules are patched, so that the patched rules really run.
    """

    def __init__(self, function: Callable[..., Result], most: int = RECALLED) -> None:
        self.__wrapped__ = function
        self._most = most
        self._found: dict[tuple[int, ...], tuple[tuple[Any, ...], Result]] = {}
        register_cache(self)

    def __call__(self, *args: Any) -> Result:  # noqa: ANN401 # those of the function
        """Return the cached result for these arguments, computing it if needed."""
        key = tuple(map(id, args))
        found = self._found.get(key)
        if found is not None:
            return found[1]
        result = self.__wrapped__(*args)
        if len(self._found) >= self._most:
            self._found.clear()
        self._found[key] = args, result
        return result

    def cache_clear(self) -> None:
        """Clear the cache."""
        self._found.clear()
