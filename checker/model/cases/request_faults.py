"""Reads and writes the faults that recordings and cases inject into a call's requests.

A fault replaces the answer to a command, a batch or a read. A case gives either one answer for all
requests of a kind, or a list with one answer for each in turn.

Each is `Injected(kind, at, answer, is_applied, tag)`, where `at` is the index of the affected
request, or None for all. `ANSWERS[kind](value, name)` decodes an answer. There and in the type
checks `fields`, `text` and `count`, the name is only for error messages.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

from malachi_model.checker.calls.calls import Kind
from malachi_model.checker.calls.environment import (
    Injected,
    ReplicateEffect,
    RoundTrip,
)
from malachi_model.checker.calls.recorded_calls import ANSWERS, write_reply
from malachi_model.checker.calls.recording_codecs import codec_for
from malachi_model.checker.json_codecs import terms
from malachi_model.checker.json_codecs.terms import count, field, fields, text, whole, wrong_value
from malachi_model.checker.support.wording import unknown
from malachi_model.spec.replies import Failed
from malachi_model.spec.vocabulary import Broker

Faults = tuple[Injected, ...]
KINDS: tuple[Kind, ...] = tuple(ANSWERS)
RECORDED = ("error", "reply", "eof", "empty")
"""The JSON keys under which a recording gives the answer that a fault injects."""
WHEN = ("at", "tag", "applied")
LOST: terms.Term = {"error": "timeout"}
WORDS: Mapping[str, tuple[terms.Term, bool] | None] = {
    "ok": None,
    "lost": (LOST, False),
    "unanswered": (LOST, True),
    "eof": ("eof", False),
    "empty": ({"ok": []}, False),
}
"""The short names of the answers that a case can inject into a request.

Each maps to the reply, and to whether the request takes effect. With `ok` it takes effect and is
answered. With `lost` it has no effect, and no answer comes. With `unanswered` it takes effect, but
no answer comes.
"""
SHAPES = ("error", "sealed", "offset", "reply", "reaches")
BESIDES = ("done", "tag")
"""The optional keys of an injected answer.

`done` means that the request still takes effect. `tag` limits the answer to commands with this tag.
"""


def recorded_faults(args: Mapping[str, terms.Term]) -> Faults:
    """Decode the faults in the `fault` argument of a recorded call."""
    script = fields(args.get("fault", {}), "args.fault")
    for key in script:
        if key not in KINDS:
            raise terms.MalformedError(
                f"args.fault names {terms.describe(key)}, not command, replicate or read"
            )
    return tuple(_decode_fault(kind, script[kind]) for kind in KINDS if kind in script)


def _decode_fault(kind: Kind, term: terms.Term) -> Injected:
    """Decode one fault of a recording, which is an error's name or an object with details."""
    name = f"args.fault.{kind}"
    found: dict[str, terms.Term] = {"error": term} if isinstance(term, str) else fields(term, name)
    terms.check_known_fields(found, frozenset({*RECORDED, *WHEN}), name)
    given = [key for key in RECORDED if key in found]
    if len(given) != 1:
        raise terms.MalformedError(f"{name} needs one of {', '.join(RECORDED)}")
    [word] = given
    if word == "error" and not isinstance(found[word], str | list):
        raise wrong_value(f"{name}.error", "a reason", found[word])
    if word in {"eof", "empty"} and found[word] is not True:
        raise wrong_value(f"{name}.{word}", "true", found[word])
    said: dict[str, terms.Term] = {"eof": "eof", "empty": {"ok": []}, "reply": found.get("reply")}
    return Injected(
        kind,
        count(field(found, "at", name), f"{name}.at") if "at" in found else None,
        ANSWERS[kind](said.get(word, {"error": found.get("error")}), name),
        "applied" in found and terms.as_boolean(found["applied"], f"{name}.applied"),
        text(field(found, "tag", name), f"{name}.tag") if "tag" in found else None,
    )


def encode_faults(faults: Faults) -> dict[str, terms.Term]:
    """Encode faults for a recording. Raises MalformedError for two faults of the same kind."""
    script: dict[str, terms.Term] = {}
    for one in faults:
        if one.kind in script:
            raise terms.MalformedError(
                f"a recording can inject only one {one.kind} fault into each call"
            )
        match write_reply(one.answer):
            case "eof":
                written: dict[str, terms.Term] = {"eof": True}
            case {"error": str() | list() as reason}:
                written = {"error": reason}
            case other:
                written = {"reply": other}
        if one.at is not None:
            written["at"] = one.at
        if one.tag is not None:
            written["tag"] = one.tag
        if one.is_applied:
            written["applied"] = True
        script[one.kind] = written
    return script


def with_quorum_faults(faults: Faults, exchanges: Iterable[RoundTrip]) -> Faults:
    """Return a call's faults in a form that a recording, which has no replicas, can express.

    Faults that make followers miss a batch are dropped. Instead, each batch that reached no quorum
    gets an injected failure.
    """
    batches = [each for each in exchanges if isinstance(each.effect, ReplicateEffect)]
    # A failure that `is_true` came from the simulated stores, and was not injected.
    unreplicated = (
        Injected("replicate", at, each.answer, is_applied=True)
        for at, each in enumerate(batches)
        if each.is_true and isinstance(each.answer, Failed)
    )
    return *(each for each in faults if each.followers is None), *unreplicated


def decode_answers(answers: Mapping[str, terms.Term]) -> Faults:
    """Decode a step's `answers` table, which overrides the answers to its requests, into faults."""
    for key in answers:
        terms.require_known("kind of effect called", key, KINDS)
    return tuple(
        each for kind in KINDS if kind in answers for each in _faults_of_kind(kind, answers[kind])
    )


def _faults_of_kind(kind: Kind, term: terms.Term) -> Iterator[Injected]:
    """Yield the faults that a case injects into one kind of request, such as reads.

    `term` is one answer for all these requests, or a list with one answer for each.
    """
    for at, one in enumerate(term if isinstance(term, list) else [term]):
        found = _decode_answer(kind, one)
        if found is not None:
            yield replace(found, at=at) if isinstance(term, list) else found


def _decode_answer(kind: Kind, term: terms.Term) -> Injected | None:
    """Decode one injected answer into a fault. Return None for `ok`, the real answer."""
    name = f"answers.{kind}"
    if isinstance(term, str):
        if term not in WORDS:
            raise terms.MalformedError(unknown(f"answer to {kind} called", term, (*WORDS, *SHAPES)))
        word = WORDS[term]
        return None if word is None else Injected(kind, None, ANSWERS[kind](word[0], name), word[1])
    given = fields(term, name)
    for key in given:
        terms.require_known(f"answer to {kind} called", key, (*SHAPES, *BESIDES))
    shapes = [key for key in SHAPES if key in given]
    if len(shapes) != 1:
        raise terms.MalformedError(f"{name} needs one of {', '.join(SHAPES)}")
    [shape] = shapes
    if shape == "reaches":
        if kind != "replicate" or len(given) > 1:
            raise terms.MalformedError(f"{name}.reaches must be the only key of a replicate answer")
        reached = codec_for(tuple[Broker, ...]).decode(given["reaches"], f"{name}.reaches")
        return Injected(kind, None, Failed(""), followers=frozenset(reached))
    answer = ANSWERS[kind](_in_recording_form(shape, given[shape], name), name)
    is_applied = terms.as_boolean(given.get("done", shape == "offset"), f"{name}.done")
    tag = text(given["tag"], f"{name}.tag") if "tag" in given else None
    return Injected(kind, None, answer, is_applied, tag)


def _in_recording_form(shape: str, value: terms.Term, name: str) -> terms.Term:
    """Convert an injected answer from the notation of cases to that of recordings."""
    match shape:
        case "error":
            return {"error": value}
        case "sealed":
            return {"error": ["sealed", whole(value, name)]}
        case "offset":
            return {"ok": whole(value, name)}
        case _:
            return value
