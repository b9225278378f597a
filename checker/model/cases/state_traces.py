"""Writes the states of a run in the Informal Trace Format (ITF). This loads no model."""

from collections.abc import Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, fields, is_dataclass
from enum import Enum
from json import dumps
from numbers import Number

from malachi_model.checker.json_codecs.terms import Term
from malachi_model.checker.json_codecs.wire_codecs import UNIT, encode_bigint
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace

FORMAT_PAGE = "https://apalache-mc.org/docs/adr/015adr-trace.html"
RELEASED_TAGS: Mapping[str, str] = {"CommandResult": "Told"}
"""The tags that differ from the name of their class. Readers of exported traces match on tags."""

State = Mapping[str, object]


def trace_in_itf(
    states: Sequence[State],
    phrases: Sequence[str],
    source: str,
    description: str,
    loop: int | None = None,
) -> dict[str, Term]:
    """Return `states` in the Informal Trace Format, with `phrases` as the labels of the steps.

    If the run ends in a cycle, `loop` is the index of the state to which it returns.
    """
    names = list(states[0])
    said = ["the initial state", *phrases]
    told: list[Term] = [
        {"#meta": {"index": index, "label": said[index]}, **state}
        for index, state in enumerate(_encode_states(states, names))
    ]
    written: dict[str, Term] = {
        "#meta": {
            "format": "ITF",
            "format-description": FORMAT_PAGE,
            "source": source,
            "description": description,
        },
        "vars": list[Term](names),
    }
    if loop is not None:
        written["loop"] = loop
    return written | {"states": told}


def _encode_states(states: Sequence[State], names: Sequence[str]) -> Iterator[dict[str, Term]]:
    """Yield the states. Each shares with the one before it what the step has not touched."""
    before: State = {}
    encoded: dict[str, Term] = {}
    for state in states:
        touched = (name for name in names if name not in before or state[name] is not before[name])
        encoded = encoded | {name: encode_value(state[name]) for name in touched}
        before = state
        yield encoded


def itf_text(trace: Mapping[str, Term]) -> str:
    """Serialize a trace as JSON, with one line for each state."""
    states = trace["states"]
    assert isinstance(states, list), "a trace has states"
    head = dumps({**trace, "states": []}).removesuffix("]}")
    return head + "\n" + ",\n".join(map(dumps, states)) + "\n]}\n"


def encode_value(value: object) -> Term:  # noqa: C901, PLR0911 - one case for each kind of value
    """Encode a value in the Informal Trace Format. Equal values get the same encoding."""
    match value:
        case bool() | str():
            return value.value if isinstance(value, Enum) else value
        case Enum():
            return {"tag": value.name, "value": UNIT}
        case int():
            return encode_bigint(value)
        case None:
            return {"tag": "None", "value": UNIT}
        case bytes():
            return _encode_bytes(value)
        case Mapping():
            pairs = [[encode_value(key), encode_value(each)] for key, each in value.items()]
            return {"#map": sorted(pairs, key=dumps)}
        case AbstractSet():
            return {"#set": sorted(map(encode_value, value), key=dumps)}
        case tuple() if hasattr(value, "_fields"):
            return encode_variant(value, value._fields)
        case tuple() | list():
            return [encode_value(each) for each in value]
        case _ if is_dataclass(value):
            return encode_variant(value, tuple(each.name for each in fields(value)))
        case Number():  # the format has only integers
            return {"#unserializable": str(value)}
        case _:
            name = getattr(value, "__qualname__", type(value).__qualname__)
            return {"#unserializable": str(name)}


def encode_variant(value: object, names: Sequence[str]) -> Term:
    """Encode an instance in the Informal Trace Format, tagged with the name of its class."""
    record: dict[str, Term] = {name: encode_value(getattr(value, name)) for name in names}
    kind = type(value).__name__
    return {"tag": RELEASED_TAGS.get(kind, kind), "value": record}


def _encode_bytes(value: bytes) -> Term:
    """Encode bytes as a string if they are valid UTF-8, and otherwise in hexadecimal."""
    try:
        return {"tag": "Text", "value": value.decode()}
    except UnicodeDecodeError:
        return {"tag": "Bytes", "value": value.hex()}


SOURCE = "malachi-model"


@dataclass(frozen=True, slots=True)
class ExportedRun:
    """One run, exported as a trace of states, a recording and possibly a case file."""

    states: str
    """The run's states in the Informal Trace Format."""
    calls: str | None
    """The run's calls as a recording in JSON Lines; None if they cannot be recorded."""
    why_not: str = ""
    """Why the run has no recording; empty if it has one, or is of the machine, which has none."""
    mismatch_at: int | None = None
    """The first step after which the recorded calls no longer reproduce the run, or None."""
    case: str | None = None
    """The text of a case file with the run's calls; None unless the scope is scripted.

    The case tracks each replica separately. It ends early if the calls stop reproducing the run.
    """


def states_of(model: Model, trace: Trace, name: str, about: str) -> str:
    """Return the states of a trace, such as a counterexample, as the text of a file."""
    breaks = f"breaks {trace.law.name} [{trace.law.clause}]"
    said = f"{about}; {breaks}" if trace.law.verdict == "broken" else about
    states = [trace.initial, *(move.parts for move in trace.moves)]
    labels = [move.label for move in trace.moves]
    content = trace_in_itf(states, labels, f"{SOURCE} {model.name}", f"{name}: {said}", trace.loop)
    return itf_text(content)
