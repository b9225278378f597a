"""Describes a mismatch: what the adapter sent, what was allowed, and the broken rule.

For example, after `record_seal` a frontend's next offset is 9, and only 7 is allowed. The
*signature* of this mismatch is `fail/state record_seal state.offsets`. Its *cause* adds the
violated rule, and `expected a lower number, got a higher number`. Neither has ids or numbers from
the run, so the failures of one bug in many scenarios fall into one group.

In a `PathChange`, `before` is the allowed value, and `after` is the observed one.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from enum import Enum
from functools import cache
from hashlib import sha256
from typing import Literal, NamedTuple, get_args

from malachi_model.checker.calls import environment
from malachi_model.checker.calls.calls import Mode
from malachi_model.checker.calls.environment import Effect, ReadEffect
from malachi_model.checker.calls.serving_calls import SERVING_CALLS
from malachi_model.checker.conform.frontend.checking import phrases
from malachi_model.checker.conform.frontend.checking.phrases import with_short_ids
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall
from malachi_model.checker.model.cases import broken_rules
from malachi_model.checker.model.cases.broken_rules import CALLS, OF_CALL, READS, STATE, VIEWS
from malachi_model.checker.support.differences import (
    ABSENT,
    PathChange,
    differences,
    shown,
)
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.spec.clauses import clauses, sentence_of
from malachi_model.spec.replies import Refusal

Outcome = Literal[
    "pass",
    "fail/reply",
    "fail/effect",
    "fail/state",
    "fail/crash",
    "unsupported",
    "error/exit",
    "error/timeout",
    "error/protocol",
    "flaky",
    "inconclusive",
]
OUTCOMES: tuple[Outcome, ...] = get_args(Outcome)
DIFFERENCES: frozenset[Outcome] = frozenset({"fail/reply", "fail/effect", "fail/state"})
"""The outcomes in which a call has ended, but not as the reference does."""
FAILURES: frozenset[Outcome] = DIFFERENCES | {"fail/crash"}
BREAKDOWNS: frozenset[Outcome] = frozenset({"error/exit", "error/timeout", "error/protocol"})
"""The outcomes after which the adapter has to be started again."""
PLACES = 12
"""How many differing fields a report of a mismatch lists at most."""
ALLOWED = 6
"""How many of the allowed messages a report of a mismatch prints at most."""
WIDTH, SHORT = 400, 40
REPLY_PARTS: Mapping[str, Mapping[str, str]] = {
    "read_consume": {"records": "RDG-14", "cursor": "RDG-11", "skips": "RDG-20"},
    "produce_plan": {"placements": "PRD-16", "dispatches": "PRD-15"},
}
"""For each call, the fields of its reply in order, each with the rule that governs it."""


KINDS_IN_REPORTS = {
    "higher": "a higher number",
    "lower": "a lower number",
    "absent": "nothing",
    "crash": "a crash",
}
KINDS_IN_FILES = {
    "higher": "a higher number",
    "lower": "a lower number",
    "absent": "nothing",
    "crash": "a crash",
}
"""A stored format: users' known failures have these words. Those of reports are free to change."""


class Symptom(NamedTuple):
    """How a call differs, without the ids and numbers of its run. Accepted changes store these."""

    outcome: str
    call: str
    field: str
    expected: str
    got: str
    """Both are a `kind_of` a value."""


class CauseKey(NamedTuple):
    """Identifies a failure cause, in the form in which the list of known failures stores it."""

    rule_id: str
    signature: str
    rule: str


@dataclass(frozen=True, slots=True)
class CallMismatch:
    """A mismatch: the first message that is not allowed, and the messages that were allowed."""

    outcome: Outcome
    step: int
    """Index of the step in the run."""
    broker: str
    op: str
    text: str
    """A one-line description of the mismatch."""
    rule_id: str = ""
    observed: object = None
    allowed: tuple[object, ...] = ()
    places: tuple[PathChange, ...] = ()
    """The differences between the observed value and the closest allowed one."""
    crash_kind: str = ""
    """The kind of the frontend's crash, without its message; empty if it did not crash."""
    replies: Mapping[int, object] = field(default_factory=dict, compare=False)
    """The replies of the run's calls up to the mismatch, by the index of their steps."""
    alias: CauseKey | None = field(default=None, compare=False)
    """The key in comparison with all experimental fixes, which released lists of failures have."""
    earlier: CallMismatch | None = field(default=None, compare=False)
    """What had gone wrong before, in a request or a state that the run's level does not check."""

    @property
    def first(self) -> CallMismatch:
        """The first thing that went wrong in the run, which reports lead with."""
        return self.earlier or self

    @property
    def key(self) -> CauseKey:
        """The key by which this mismatch is grouped, and written to the list of known failures."""
        expected, got = (KINDS_IN_FILES.get(kind, kind) for kind in self.kinds)
        rule = f"expected {expected}, got {'another ' * (got == expected)}{got}"
        return CauseKey(self.rule_id, self.signature, rule if self.allowed else self.outcome)

    @property
    def signature(self) -> str:
        """The outcome, call and wrong field as one string, equal for similar mismatches."""
        return " ".join(
            part for part in (self.outcome, self.op, first_diff_path(self.places)) if part
        )

    @property
    def symptom(self) -> Symptom:
        """The parts of the signature, and how the values differ."""
        return Symptom(self.outcome, self.op, first_diff_path(self.places), *self.kinds)

    @property
    def compared(self) -> tuple[object, object]:
        """The allowed and the observed value of the first wrong field, or of the whole message."""
        if self.places:
            return self.places[0].before, self.places[0].after
        return next(iter(self.allowed), ABSENT), self.observed

    @property
    def kinds(self) -> tuple[str, str]:
        """The kind of each of those values."""
        allowed, observed = self.compared
        got = "crash" if self.outcome == "fail/crash" else kind_of(observed, allowed)
        return kind_of(allowed, observed), got

    def lines(self, *, has_step: bool = True) -> Iterator[str]:
        """Yield the lines that describe the mismatch, listing at most `PLACES` differences."""
        if self.earlier is not None:
            yield from self.earlier.lines(has_step=has_step)
            yield "this level notices only what follows:"
        where = self.op or "the conversation"
        when = f"at step {self.step + 1}," if has_step else "in"
        yield f"{self.outcome} {when} {where}: {self.text}"
        if self.rule_id:
            yield f"  {self.rule_id}: {sentence_of(self.rule_id)}"
        if self.outcome == "fail/state":
            many = len(self.allowed)
            which = f"closest of the {many:,} allowed states" if many > 1 else "allowed state"
            yield f"  differences from the {which}:"
        else:
            yield from self._message_lines()
        for difference in self.places[:PLACES]:
            yield f"  {difference_in_words(difference)}"
        if len(self.places) > PLACES:
            yield f"  and {len(self.places) - PLACES} more differences"

    def _message_lines(self) -> Iterator[str]:
        if self.observed is not None:
            yield f"  observed: {format_truncated(self.observed)}"
        for number, each in enumerate(self.allowed[:ALLOWED], 1):
            yield f"  allowed {number} of {len(self.allowed)}: {format_truncated(each)}"


DIGITS = 8


@dataclass(frozen=True, slots=True)
class Change:
    """One call in which a frontend differs from the reference.

    For example, a frontend refuses a produce for which the reference opens a segment. The *symptom*
    says so in general terms. The *fingerprint* is a hash of all that the frontend did in this one
    call, so a later edit that refuses with another error, or also moves a counter, gets another.
    """

    mismatch: CallMismatch
    fingerprint: str


Accepts = Callable[[Change], bool]
"""Says whether a run goes on after a change."""


def fingerprint_of(
    step: BrokerCall, requests: Iterable[Effect], reply: object, written: Iterable[PathChange]
) -> str:
    """Return a hash of a call, of its requests and reply, and of what it wrote to the state."""
    # A frontend is free to read in any pieces, and to take its ranges in any order.
    sent = sorted(shown(request) for request in requests if not isinstance(request, ReadEffect))
    text = shown((step.op, dict(step.args), sent, reply, tuple(written)))
    return sha256(text.encode(errors="replace")).hexdigest()[:DIGITS]


def traits_of(mismatch: CallMismatch) -> set[object]:
    """Return the traits of a mismatch. Those that share one have the same cause."""
    if mismatch.outcome not in DIFFERENCES:  # A wrong result must not hide a crash or a timeout.
        return {(mismatch.op, mismatch.outcome)}
    traits: set[object] = {mismatch.op, (mismatch.op, mismatch.rule_id)}
    # Calls that share code, such as `record_fence` and `record_seal`, break a rule in one field.
    if path := first_diff_path(mismatch.places):
        traits.add((mismatch.rule_id, path))
    return traits


def common_causes(traits: Sequence[AbstractSet[object]]) -> list[frozenset[object]]:
    """Return a value for each set of traits, which is equal for sets that a chain of them joins."""
    cause_of: dict[object, frozenset[object]] = {}
    for own in traits:
        joined = frozenset(own).union(*(cause_of.get(trait, ()) for trait in own))
        cause_of |= dict.fromkeys(joined, joined)
    return [cause_of[next(iter(own))] for own in traits]


def kind_of(value: object, other: object) -> str:
    """Return an error's name, a constant, a number's relation to `other`, or else the type."""
    if isinstance(value, Refusal):
        return value.name
    if isinstance(value, Enum | bool):
        return str(value.value if isinstance(value, Enum) else value)
    if isinstance(value, int) and isinstance(other, int):
        return "higher" if value > other else "lower"
    return "none" if value is None else "absent" if value is ABSENT else type(value).__name__


def difference_in_words(difference: PathChange) -> str:
    """Format a difference: the field's path, the allowed value and the observed value."""
    allowed, observed = format_truncated(difference.before), format_truncated(difference.after)
    return f"{with_short_ids(difference.path)}: {allowed} is allowed, {observed} came"


def format_truncated(value: object, width: int = WIDTH) -> str:
    """Format a value on one line, truncated if it is long."""
    text = phrases.format_compactly(value) or phrases.in_words(value)
    return text if len(text) <= width else text[: width - 3] + "..."


def first_diff_path(places: tuple[PathChange, ...]) -> str:
    """Return the path of the first difference, without the indexes in brackets."""
    if not places:
        return ""
    kept, depth = [], 0
    for character in places[0].path:
        depth += character == "["
        if depth == 0:
            kept.append(character)
        depth -= character == "]"
    return "".join(kept)


def closest_differences(
    allowed: Iterable[object], observed: object, path: str
) -> tuple[PathChange, ...]:
    """Return the differences between the observed value and the closest allowed one."""
    found = [differences(each, observed, path) for each in allowed]
    return min(found, key=len, default=())


def summarise(mismatch: CallMismatch) -> str:
    """Summarise a mismatch in one line, such as `record_seal: expected Ok, got a crash`."""
    path = first_diff_path(mismatch.places)
    call = mismatch.op or "the conversation"
    # After an error such as a timeout, there are no two values to compare.
    if not mismatch.allowed:
        return f"{call}: {mismatch.outcome}, {mismatch.text}"
    expected, got = (KINDS_IN_REPORTS.get(kind, kind) for kind in mismatch.kinds)
    if expected == got:  # such as two strings, where only the values say something
        expected, got = (format_truncated(value, SHORT) for value in mismatch.compared)
    if mismatch.outcome == "fail/effect" and path == "effect":
        should, did = map(phrases.as_verb_phrase, mismatch.compared)
        return f"{call}: it should {should}, and not {did}"
    where = "" if path in {"", "reply", "effect"} else f" in {path}"
    return f"{call}: expected {expected}{where}, got {got}"


OPENED = "PLC-2"
PARTS = {"heads": "segments", "sequences": "segment_seq", "view": "metadata"}
"""Maps fields of a frontend's state to their names in recordings, where those differ."""


def rule_id_of_call(op: str) -> str:
    """Return the id of the rule that governs a call as a whole."""
    if op == "domain_violations_over":
        return CALLS["domain_violations"]
    if op in SERVING_CALLS:
        return broken_rules.first_cited_rule_id(SERVING_CALLS[op].function)
    return CALLS.get(op, OPENED)


def rule_id_of_reply(op: str, path: str) -> str:
    """Return the id of the rule that a wrong field of a reply violates.

    In the replies of reads and of `produce_plan`, the fields have rules of their own.
    """
    for part, rule_id in REPLY_PARTS.get(op, {}).items():
        if path.startswith(f"reply.{part}"):
            return rule_id
    return rule_id_of_call(op)


@cache
def rule_id_naming_error(op: str, name: str) -> str:
    """Return the id of the first rule that mentions this call and this error; empty if none."""
    rule_ids = (each.id for each in clauses() if op in each.functions and name in each.replies)
    return next(rule_ids, "")


def rule_id_of_refusal(op: str, replies: Iterable[object]) -> str:
    """Return the id of the rule for an error among a call's replies, or "" if there is none."""
    names = (each.name for each in replies if isinstance(each, Refusal))
    return next((found for name in names if (found := rule_id_naming_error(op, name))), "")


def rule_id_of_effect(op: str, allowed: object, path: str) -> str:
    """Return the id of the rule that requires the request `allowed` in the call `op`."""
    match allowed:
        case environment.CommandEffect(command):
            return broken_rules.SENT.get(command.tag, rule_id_of_call(op))
        case environment.ReplicateEffect():
            return "PRD-15"
        case environment.ReadEffect():
            return READS.get(path.rpartition(".")[2], "RDG-3")
        case _:
            return rule_id_of_call(op)


def rule_id_of_state(op: str, path: str, mode: Mode) -> str:
    """Return the id of the rule that is broken if the state's field at `path` is wrong."""
    if op in SERVING_CALLS:
        return rule_id_of_call(op)
    # The top-level field: `heads` in `state.heads[t.0].bytes`.
    part = path.removeprefix("state.").partition(".")[0].partition("[")[0]
    part = PARTS.get(part, part)
    of_part = VIEWS[mode] if part == "metadata" else STATE.get(part, rule_id_of_call(op))
    # A rule about this field in this call takes precedence over the field's general rule.
    return OF_CALL.get((op, part), of_part)


@cache
def unobserved_spec_rules() -> Mapping[str, str]:
    """Map the id of each rule that these tests cannot observe to the reason.

    Such rules are about callers, stores or coordinators.
    """
    return {each["id"]: each["reason"] for each in read_unobserved()["rule"]}


def read_unobserved() -> Mapping[str, list[dict[str, str]]]:
    """Read `unobserved.toml`: the rules and replies that these tests cannot check."""
    return shipped_toml("malachi_model.checker.conform", "unobserved.toml")
