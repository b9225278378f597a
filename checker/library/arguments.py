"""Checks the arguments of the library's calls, before a call has changed anything."""

from collections.abc import Collection
from dataclasses import fields
from typing import TypeVar

from malachi_model.reference.naming import is_topic_name
from malachi_model.reference.target.messages import Commit, Operation
from malachi_model.spec.vocabulary import (
    START,
    Cursor,
    Offset,
    RangeId,
    Record,
    Sequence,
    TopicName,
)

Value = TypeVar("Value")


def of_type(name: str, value: object, kind: type[Value]) -> Value:
    """Return a value, or raise TypeError if it has another type. A bool is no integer here."""
    if not isinstance(value, kind) or (isinstance(value, bool) and kind is not bool):
        hint = ": encode it first" if kind is bytes and isinstance(value, str) else ""
        raise TypeError(f"{name} must be {kind.__name__}, not {type(value).__name__}{hint}")
    return value


def integer(name: str, value: object, least: int | None = None, most: int | None = None) -> int:
    """Return an integer, or raise ValueError if it is out of bounds."""
    number = of_type(name, value, int)
    if least is not None and number < least:
        raise ValueError(f"{name} is {number}, and must be {least} or more")
    if most is not None and number > most:
        raise ValueError(f"{name} is {number}, and must be {most} or less")
    return number


def one_of(name: str, value: object, known: Collection[str]) -> str:
    """Return a name, or raise ValueError if it is not one of the known ones."""
    text = of_type(name, value, str)
    if text not in known:
        options = f"one of {', '.join(known)}" if known else "defined first"
        raise ValueError(f"{name} is {text!r}, and must be {options}")
    return text


def topic_name(value: object) -> TopicName:
    """Return the name of a topic, or raise ValueError if no topic can have it."""
    name = of_type("topic", value, str)
    if not is_topic_name(name):
        raise ValueError(f"topic is {name!r}, and must consist of letters, digits and '._-'")
    return TopicName(name)


def range_id(value: object) -> RangeId:
    """Return the id of a range, or raise TypeError."""
    if not isinstance(value, RangeId):
        kind = type(value).__name__
        raise TypeError(f"a range must be a RangeId, not {kind}: take one from ranges(topic)")
    return RangeId(topic_name(value.topic), Sequence(integer("the range's seq", value.seq, 0)))


def cursor(value: object) -> Cursor:
    """Return a cursor, or raise TypeError."""
    if not isinstance(value, Cursor):
        kind = type(value).__name__
        raise TypeError(f"cursor must be a Cursor, not {kind}: take the one of a page")
    source = integer("the cursor's source", value.source, 0)
    return Cursor(source, Offset(integer("the cursor's offset", value.offset, 0)))


def operation(asked: Operation) -> None:
    """Raise TypeError or ValueError if a field of an operation is not of its kind."""
    for name in (each.name for each in fields(asked)):
        value = getattr(asked, name)
        match name:
            case "topic":
                topic_name(value)
            case "range_id" | "first" | "second":
                range_id(value)
            case "records":
                for record in of_type(name, value, tuple):
                    _record(record)
            case "bits" | "max_records":
                integer(name, value)
            case "cursor":
                if value != START or isinstance(asked, Commit):
                    cursor(value)
            case _:
                if value is not None or name != "policy":
                    of_type(name, value, str)


def _record(value: object) -> None:
    record = of_type("a record", value, Record)
    of_type("a record's value", record.value, bytes)
    if record.key is not None:
        of_type("a record's key", record.key, bytes)
