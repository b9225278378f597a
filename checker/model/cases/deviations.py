"""The table of the known ways in which a recorded frontend differs from the reference.

Each entry (a deviation) names the violated spec rule, the call, the first field that differs, and
the rule that the frontend follows instead. An entry explains a mismatch if the reference, run with
that rule, gives the recorded result. Any other mismatch stays unexplained.

The table also lists the recordings that it was derived from, with their numbers of calls.
"""

from collections.abc import Iterator, Mapping
from dataclasses import MISSING, dataclass, replace
from functools import cache
from importlib.resources import files
from typing import Any

from malachi_model.checker.calls.wire_values import INVALID_ARGUMENT
from malachi_model.checker.defects.reading import empty_seal_hides_a_loss
from malachi_model.checker.json_codecs import terms
from malachi_model.checker.json_codecs.terms import count, field, fields, items, text
from malachi_model.checker.model.cases.machine import CALLS, CallContext, Run, runner_with
from malachi_model.checker.support.inputs import STRICT, UnreadableError, parse_line
from malachi_model.checker.support.wording import printable
from malachi_model.reference.controlplane import active_segment
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec.clauses import clause_of


class Undiminished(int):
    """An integer that subtraction does not change.

    It imitates a frontend that does not reduce a page's record limit while it fills the page.
    """

    def __sub__(self, _used: int) -> Undiminished:
        return self


def read_with_full_limit(turn: CallContext, args: Mapping[str, Any]) -> object:
    """Run `read_consume`, asking each store for as many records as the whole page may hold."""
    return CALLS["read_consume"].run(turn, {**args, "max": Undiminished(args["max"])})


def read_without_waiting(turn: CallContext, args: Mapping[str, Any]) -> object:
    """Run `read_consume` like a frontend that does not wait for ancestor ranges to recover.

    That frontend assumes that an unrecovered ancestor ends at the ancestor's offset counter.
    """
    front = turn.front
    turn.front = replace(front, unrecovered=front.unrecovered & {args["range"]})
    try:
        return CALLS["read_consume"].run(turn, args)
    finally:
        turn.front = front


def roll_needing_replicas(turn: CallContext, args: Mapping[str, Any]) -> object:
    """Run `active_roll`, but return `InvalidArgument` if the listed head has no replicas."""
    # The head is the range's active segment, as a pair (id, segment).
    head = active_segment(metadata_of(turn.front.view, args["range"].topic), args["range"])
    if head is not None and not head[1].replica_set:
        return INVALID_ARGUMENT
    return CALLS["active_roll"].run(turn, args)


RULES: Mapping[tuple[str, str], Run] = {
    ("read_consume", "each store is asked for the whole budget of the page"): read_with_full_limit,
    ("read_consume", "a counter of 0 counts as the end of an ancestor"): read_without_waiting,
    ("read_consume", "a loss is counted from the edge of an empty segment"): runner_with(
        "read_consume", empty_seal_hides_a_loss
    ),
    ("active_roll", "a head without replicas raises"): roll_needing_replicas,
}
"""The code that imitates each known wrong behaviour, keyed by (call, name of the rule)."""


class DeviationsError(terms.MalformedError):
    """The bundled table of deviations cannot be read. The one-line message names the file."""


@dataclass(frozen=True, slots=True)
class Deviation:
    """One known way in which a frontend deviates from the reference."""

    name: str
    clause: str
    call: str
    path: str
    """The path of the first value in which the call differs, without indices in brackets."""
    rule: str
    """The rule that the frontend follows instead of the spec rule. `RULES` has code for it."""
    reason: str
    """Why the frontend is wrong here, and not the reference."""
    seen_in: str = ""
    """Where this behaviour was observed, if none of the table's recordings shows it."""
    shared_by: str = ""
    """The name of another implementation that is known to have the same wrong behaviour."""

    @property
    def run(self) -> Run:
        """The function that runs the call with the frontend's wrong behaviour."""
        return RULES[self.call, self.rule]


@dataclass(frozen=True, slots=True)
class Deviations:
    """The table of the known ways in which one implementation differs from the reference."""

    implementation: str
    """The frontend's name, as in the headers of the recordings that the table was derived from."""
    recordings: Mapping[str, int]
    """The recordings that the table was derived from, with the number of calls in each."""
    kinds: tuple[Deviation, ...]

    def entries_for(self, implementation: str) -> tuple[Deviation, ...]:
        """Return the known deviations of an implementation, whatever its version."""
        # An implementation's name ends at the first comma, where its version begins.
        broker = self.implementation.partition(",")[0]
        name = implementation.partition(",")[0]
        return tuple(each for each in self.kinds if name in {broker, each.shared_by or broker})

    def stale_entries(self, recordings: set[str], seen: set[str]) -> Iterator[tuple[str, str]]:
        """Yield a name and a message for each listed deviation that nothing shows any longer.

        Yields nothing unless all recordings that the table was derived from were replayed.
        """
        if self.recordings and self.recordings.keys() <= recordings:
            for kind in self.kinds:
                if kind.name not in seen and not kind.seen_in:
                    yield kind.name, "no recording shows this deviation"


@cache
def known_deviations() -> Deviations:
    """Load the shipped table of known deviations. Raises DeviationsError if it is invalid."""
    file = files("malachi_model.checker.model.cases").joinpath("deviations.json")
    try:
        return parse_deviations(file.read_bytes())
    except OSError as error:
        raise DeviationsError(printable(f"{file}: {error.strerror or error}")) from None
    except terms.MalformedError as error:
        raise DeviationsError(printable(f"{file}: {error}")) from None


def parse_deviations(document: bytes) -> Deviations:
    """Parse a table of known deviations from JSON. Raises MalformedError if it is invalid."""
    if not document.strip():
        raise terms.MalformedError("the table of known deviations is empty")
    try:
        table = fields(parse_line(document, STRICT), "the table")
    except (UnicodeDecodeError, UnreadableError) as error:
        raise terms.MalformedError(str(error)) from None
    known = frozenset({"implementation", "recordings", "deviations"})
    terms.check_known_fields(table, known, "the table")
    # `field` gets a required key, and `text`, `fields` and `count` check a type. Their last
    # argument names the place for an error.
    implementation = text(field(table, "implementation", ""), "implementation")
    recorded = fields(field(table, "recordings", ""), "recordings")
    counts = {name: count(calls, f"recordings.{name}") for name, calls in recorded.items()}
    kinds = parse_entries(field(table, "deviations", ""))
    return Deviations(implementation=implementation, recordings=counts, kinds=kinds)


def parse_entries(term: terms.Term) -> tuple[Deviation, ...]:
    """Decode the entries of `deviations.json`. Raises MalformedError for a repeated name."""
    found: dict[str, Deviation] = {}
    for at, one in enumerate(items(term, "deviations")):
        kind = parse_deviation(one, f"deviations[{at}]")
        if kind.name in found:
            raise terms.MalformedError(
                f"deviations[{at}] repeats the name {terms.describe(kind.name)}"
            )
        found[kind.name] = kind
    return tuple(found.values())


def parse_deviation(term: terms.Term, name: str) -> Deviation:
    """Decode one entry of `deviations.json`, the table of a frontend's known mismatches."""
    found = fields(term, name)
    terms.check_known_fields(found, frozenset(Deviation.__dataclass_fields__), name)
    words = {
        key: required_text(found, key, name)
        for key, each in Deviation.__dataclass_fields__.items()
        if key in found or each.default is MISSING
    }
    if (words["call"], words["rule"]) not in RULES:
        raise terms.wrong_value(f"{name}.rule", f"a rule of {words['call']}", words["rule"])
    try:
        words["clause"] = clause_of(words["clause"]).id
    except KeyError:
        wanted = "a rule of the specification"
        raise terms.wrong_value(f"{name}.clause", wanted, words["clause"]) from None
    return Deviation(**words)


def required_text(found: dict[str, terms.Term], key: str, name: str) -> str:
    """Return a string field of a known deviation. Raises MalformedError if it is blank."""
    words = text(field(found, key, name), f"{name}.{key}")
    if not words.strip():
        raise terms.MalformedError(f"{name}.{key} is blank")
    return words
