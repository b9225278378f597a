"""Reads, applies and writes the changes that the user has accepted, in the file of known failures.

An entry has the fingerprint of each call in which a built-in scenario shows the change. Those
scenarios must then differ from the reference in exactly these calls. Any other scenario, such as a
random one, may differ with one of the entry's symptoms.

Our scenarios were written for a release, and may miss what a second change does to new code. So in
a checkout of Malachi, an entry also has a hash of each changed function behind its calls, unless
an earlier entry has that.

    [[accepted]]
    against = "v0.28.3 at L3"
    reason = "a short replica set is refused"
    symptoms = [{outcome = "fail/effect", call = "produce", field = "effect", ...}]

    [accepted.scenarios]
    policy-members-change = "5be1d3a0"

    [accepted.functions]
    "Broker.open_segment" = "0c9456e9"
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple

from malachi_model.checker.conform.frontend.checking import mismatches
from malachi_model.checker.conform.frontend.checking.mismatches import Accepts, Change
from malachi_model.checker.conform.frontend.checking.phrases import describe_step
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.scenarios.selected_walks import PREFIX
from malachi_model.checker.conform.source.changes import Checkout
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.inputs import UnreadableError, read_toml
from malachi_model.checker.support.toml_text import toml_lines, toml_value
from malachi_model.checker.support.values import grouped
from malachi_model.checker.support.wording import counted, printable

DEFAULT_FILE = "malachi-known.toml"
UNSAID = "to be explained"
"""The placeholder for what the user has to write into a new entry."""
EXAMPLES, PLACES = 4, 3
"""How many calls an entry shows at most, and how many fields of each."""


@dataclass(frozen=True, slots=True)
class AcceptedChange:
    """One entry: the differences that have one cause."""

    against: str
    """The rules and the level with which the frontend was compared."""
    reason: str
    symptoms: frozenset[mismatches.Symptom]
    scenarios: Mapping[str, Sequence[str]]
    """The fingerprints in each built-in scenario."""
    functions: Mapping[str, str]


class Sighting(NamedTuple):
    """A change, and the scenario that has shown it."""

    scenario: Scenario
    change: Change


@dataclass(frozen=True, slots=True)
class FoundChange:
    """An entry as a run would write it, with the calls that have shown it."""

    entry: AcceptedChange
    sightings: Sequence[Sighting]
    """The shortest scenarios come first."""
    earlier: AcceptedChange | None
    """The entry as the file has it."""

    @property
    def is_new(self) -> bool:
        """Whether the file has no entry for it."""
        return self.earlier is None

    @property
    def mismatch(self) -> mismatches.CallMismatch:
        """The difference that shows it best."""
        return self.sightings[0].change.mismatch

    @property
    def title(self) -> str:
        """One line on the first call that differs."""
        count = counted(len({it.scenario.id for it in self.sightings}), "scenario")
        return f"{mismatches.summarise(self.mismatch)} ({count})"

    def example_lines(self) -> Iterator[str]:
        """Yield a call for each of the first symptoms, with what is allowed and what came."""
        by_symptom = grouped((it.change.mismatch.symptom, it) for it in self.sightings)
        for (scenario, change), *_ in [*by_symptom.values()][:EXAMPLES]:
            yield f"in {scenario.id}: {describe_step(scenario.steps[change.mismatch.step])}"
            places = change.mismatch.places[:PLACES]
            yield from (f"  {mismatches.difference_in_words(place)}" for place in places)


def is_pinned(scenario: Scenario) -> bool:
    """Return whether a scenario is the same in every run, so that it can have fingerprints."""
    is_drawn = scenario.id.startswith("walk-") and not scenario.id.startswith(PREFIX)
    return scenario.may_be_tamed and not is_drawn


@dataclass(frozen=True, slots=True)
class Acceptance:
    """The differences past which the scenarios of a run go on."""

    against: str = ""
    entries: tuple[AcceptedChange, ...] = ()
    takes_all: bool = False
    """Whether the run is to accept new changes."""
    known: frozenset[str] = frozenset()
    """The signatures of the known failures, which stay failures."""
    checkout: Checkout | None = None

    def in_scenario(self, scenario: Scenario) -> Accepts | None:
        """Return the test for the changes in a scenario; None if it may have none."""
        if self.takes_all:
            return lambda change: change.mismatch.signature not in self.known
        if not self.entries:
            return None
        return lambda change: self._entry_for(Sighting(scenario, change)) is not None

    def has_symptom(self, mismatch: mismatches.CallMismatch) -> bool:
        """Return whether a difference looks like an accepted one."""
        return any(mismatch.symptom in entry.symptoms for entry in self.entries)

    def is_met_by(self, scenario: Scenario, changes: Iterable[Change]) -> bool:
        """Return whether a scenario has shown each of its accepted changes, and only as often."""
        if self.takes_all or not is_pinned(scenario):
            return True
        listed = (it for entry in self.entries for it in entry.scenarios.get(scenario.id, ()))
        return Counter(listed) == Counter(change.fingerprint for change in changes)

    def found_in(self, sightings: Iterable[Sighting]) -> list[FoundChange]:
        """Return the entries for what a run has seen. A new difference never joins an old entry."""
        by_entry = grouped((self._entry_for(it), it) for it in sightings)
        new = by_entry.pop(None, [])
        old = sorted((at, some) for at, some in by_entry.items() if at is not None)
        groups = [*old, *((None, some) for some in _by_cause(new))]
        found: list[FoundChange] = []
        for at, some in groups:
            recorded = {name for it in found for name in it.entry.functions}
            found.append(self._found(some, None if at is None else self.entries[at], recorded))
        return found

    def edited_again(self, found: FoundChange) -> list[str]:
        """Return the functions of an entry that the checkout has changed since it was accepted."""
        if self.takes_all or not (self.checkout and found.earlier):
            return []
        hash_of = self.checkout.source.hash_of
        return [name for name, known in found.earlier.functions.items() if hash_of(name) != known]

    def _entry_for(self, sighting: Sighting) -> int | None:
        scenario, change = sighting
        for at, entry in enumerate(self.entries):
            if is_pinned(scenario):
                if change.fingerprint in entry.scenarios.get(scenario.id, ()):
                    return at
            elif change.mismatch.symptom in entry.symptoms:
                return at
        return None

    def _found(
        self, sightings: list[Sighting], earlier: AcceptedChange | None, recorded: set[str]
    ) -> FoundChange:
        symptoms = frozenset(it.change.mismatch.symptom for it in sightings)
        pinned = (it for it in sightings if is_pinned(it.scenario))
        scenarios = grouped((it.scenario.id, it.change.fingerprint) for it in pinned)
        ordered = sorted(
            sightings, key=lambda it: (it.scenario.id.startswith("walk-"), it.change.mismatch.step)
        )
        calls = {(it.change.mismatch.op, it.change.mismatch.rule_id) for it in sightings}
        hashes = self.checkout.hashes_behind(calls) if self.checkout else {}
        functions = {name: it for name, it in hashes.items() if name not in recorded}
        reason = earlier.reason if earlier else UNSAID
        entry = AcceptedChange(self.against, reason, symptoms, scenarios, functions)
        return FoundChange(entry, ordered, earlier)


NOTHING_ACCEPTED = Acceptance()


def _by_cause(sightings: Sequence[Sighting]) -> Iterable[list[Sighting]]:
    """Group differences much as the report groups failures.

    One that never comes first in a scenario follows from hidden state, such as a read horizon that
    an earlier change has moved. So it joins the first difference of its scenario.
    """
    traits = [_traits_of(it.change.mismatch) for it in sightings]
    causes = mismatches.common_causes(traits)
    first: dict[str, object] = {}
    for sighting, cause in zip(sightings, causes, strict=True):
        first.setdefault(sighting.scenario.id, cause)
    leading = {*first.values()}
    return grouped(
        (cause if cause in leading else first[sighting.scenario.id], sighting)
        for sighting, cause in zip(sightings, causes, strict=True)
    ).values()


def _traits_of(mismatch: mismatches.CallMismatch) -> set[object]:
    """One release may change both where a produce places a segment and how it retries.

    Each needs its own reason, so a call joins only the rules of one chapter.
    """
    chapter, _, _ = mismatch.rule_id.partition("-")
    return mismatches.traits_of(mismatch) - {mismatch.op} | {(mismatch.op, chapter)}


def read_accepted(path: Path) -> tuple[AcceptedChange, ...]:
    """Read the accepted changes of a file. Raises CommandError."""
    try:
        tables = read_toml(path).get("accepted", [])
    except UnreadableError as error:
        raise CommandError(error.with_location(path)) from None
    if not isinstance(tables, list):
        raise CommandError(f"{path}: write each accepted change as a table [[accepted]]")
    return tuple(_entry(f"{path}: accepted change {at}", it) for at, it in enumerate(tables, 1))


def _entry(where: str, table: Any) -> AcceptedChange:  # noqa: ANN401 - whatever the file has
    try:
        entry = AcceptedChange(**{"functions": {}, **table})
        symptoms = frozenset(mismatches.Symptom(**it) for it in table["symptoms"])
        pins = {name: words.split() for name, words in table["scenarios"].items()}
        if all(type(it) is str for it in (entry.against, entry.reason, *entry.functions.values())):
            return replace(entry, symptoms=symptoms, scenarios=pins)
    except TypeError, AttributeError:
        pass
    raise CommandError(f"{where} is not as --accept writes it: delete it, and run that again")


def accepted_toml(found: FoundChange) -> str:
    """Format an entry, below comments for its reviewer."""
    entry = found.entry
    comments = (f"# {printable(line)}" for line in (found.title, *found.example_lines()))
    fields = toml_lines({"against": entry.against, "reason": entry.reason}).splitlines()
    symptoms = (f"  {toml_value(symptom._asdict())}," for symptom in sorted(entry.symptoms))
    pins = toml_lines({name: " ".join(it) for name, it in sorted(entry.scenarios.items())})
    lines = [*comments, "[[accepted]]", *fields, "symptoms = [", *symptoms, "]"]
    hashes = ["[accepted.functions]", toml_lines(entry.functions)] if entry.functions else []
    return "\n".join(["", *lines, "", "[accepted.scenarios]", pins, *hashes])


HEADER = re.compile(r"^\n*(?:#.*\n)*[ \t]*\[\[ *(known|accepted) *\]\]", re.MULTILINE)


def split_tables(text: str) -> tuple[str, dict[str, str]]:
    """Return the opening of a file, and the text of each kind of entries, with their comments."""
    headers = list(HEADER.finditer(text))
    starts = [*(header.start() for header in headers), len(text)]
    tables = {"known": "", "accepted": ""}
    for header, end in zip(headers, starts[1:], strict=True):
        tables[header[1]] += text[header.start() : end].removesuffix("\n") + "\n"
    return text[: starts[0]], tables
