"""The calls at the edges of the conditions of a frontend's functions, for `edges.jsonl`.

The prover's cases give integers to scenes. Here each scene is run on them, and the function of a
frontend that it calls is noted with its state, its arguments, and what its commands were answered.
Scenes of reads, and of batches of unknown size, are left out: what they draw has no form on the
wire. So are the cases that begin or end in a state that cannot exist.
"""

import json
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.calls.environment import ANSWERS, CommandAnswer
from malachi_model.checker.calls.events import Callbacks, Event
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.conform.frontend.scenarios.exhaustive import (
    Transition,
    decode_transition,
    transition_of,
)
from malachi_model.checker.conform.transport.messages import load_message
from malachi_model.checker.json_codecs.terms import MalformedError, to_json_bytes
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.producing import raise_counter
from malachi_model.reference.rolling import raise_sequence
from malachi_model.spec.vocabulary import Sequence
from testbed.checkouts import ROOT
from testbed.scenes.scene_cases import Case, called
from testbed.scenes.scenes import SCENES
from testbed.walks.possible_states import held_segments, impossibilities

BOUNDARIES = ROOT / "tests" / "data" / "boundaries.json"
PROFILES = {"reshape", "roll", "recover", "heal"}
BESIDE = {"adopt_offsets", "drop_stale_active_segments", "replay_journal"}
NOTED = [each for each in CALLS.values() if each.profile in PROFILES or each.name in BESIDE]
"""The calls that are noted."""


@contextmanager
def noting(found: dict[Transition, None]) -> Iterator[None]:
    """Note the outermost call of each function."""
    kept = [(sys.modules[each.function.__module__], each) for each in NOTED]
    for module, each in kept:
        setattr(module, each.function.__name__, noted(found, each.name, each.function))
    try:
        yield
    finally:
        for module, each in kept:
            setattr(module, each.function.__name__, each.function)


def noted(
    found: dict[Transition, None], op: str, function: Callable[..., Any]
) -> Callable[..., Any]:
    """A function that is noted, with what its commands were answered."""
    names = tuple(OPERATIONS[op].arguments)

    def outer(front: Frontend, *given: Any) -> Any:  # noqa: ANN401 # any function
        args = [tuple(each) if isinstance(each, list) else each for each in given[: len(names)]]
        effects = Callbacks({"command": given[-1]} if len(given) > len(names) else {})
        if len(given) > len(names):
            given = (*given[: len(names)], effects.command)
        front = completed(front)
        answered = function(front, *given)
        after = answered[0] if isinstance(answered, tuple) and answered else answered
        if any(any(impossibilities(it)) for it in (front, after) if isinstance(it, Frontend)):
            return answered
        named = dict(zip(names, args, strict=True))
        found.setdefault(
            transition_of(Event("", op, named, tuple(effects.made), None, front, front))
        )
        return answered

    return outer


def completed(front: Frontend) -> Frontend:
    """Add the counters that go with a frontend's segments. A scene draws only some parts."""
    for range_id, segment_id in held_segments(front):
        front = raise_sequence(front, range_id, Sequence(segment_id.seq + 1))
    for range_id, head in front.heads.items():
        if range_id not in front.offsets:
            front = raise_counter(front, range_id, head.start_offset)
    return front


def encode_transition(one: Transition) -> dict[str, Any]:
    """Encode a transition as a JSON object for `edges.jsonl`."""
    told = load_message(0, "", one.before)
    answers = [CommandAnswer(each.reply, each.view) for each in one.heard]
    return {
        "op": one.op,
        **{name: told[name] for name in ("options", "state", "ring")},
        "args": OPERATIONS[one.op].encode(dict(one.args)),
        "heard": [ANSWERS["command"].encode(each) for each in answers],
    }


def edges() -> Iterator[str]:
    """Every case whose call has a form on the wire, as its line."""
    scenes = {scene.name: scene for scene in SCENES}
    lines: dict[str, None] = {}
    for name, why, picks, values in json.loads(BOUNDARIES.read_text("utf-8")):
        found: dict[Transition, None] = {}
        with noting(found):
            called(scenes[name], Case(name, why, picks, values))
        for one in found:
            try:
                line = to_json_bytes(encode_transition(one)).decode()
                if decode_transition(line) == one:
                    lines.setdefault(line)
            except TypeError, AttributeError, MalformedError:
                print(f"left out: {name}, {why}", file=sys.stderr)  # noqa: T201 - a warning
    yield from lines
