"""Reads, applies and writes the user's list of known failures.

Each entry has a reason and an expiry date. It tolerates one failure cause in the scenarios that it
lists, and in every random scenario. A run fails if a failure is not listed, and also if a listed
failure does not occur.

This works like a strict `xfail`. A *cause* has three parts: the id of the violated rule, a
*signature* such as `fail/state record_seal state.offsets` (outcome, call and field), and how the
value differs, such as `expected a lower number, got a higher number`. An entry without a cause
covers one scenario, and is keyed by that scenario's id.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime, timedelta
from pathlib import Path

from malachi_model.checker.conform.frontend.checking.mismatches import (
    CallMismatch,
    CauseKey,
    common_causes,
    summarise,
    traits_of,
)
from malachi_model.checker.conform.frontend.playing.accepted import UNSAID
from malachi_model.checker.conform.frontend.playing.suite_run import (
    WALK,
    ScenarioResult,
    ShrunkFailure,
)
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.inputs import UnreadableError, read_toml
from malachi_model.checker.support.toml_text import toml_value
from malachi_model.checker.support.values import grouped
from malachi_model.checker.support.wording import counted, printable

FIELDS = ("id", "signature", "reason", "issue", "until")
OF_CAUSE = ("clause", "rule")
"""The optional keys that make an entry cover a kind of failure, not just one scenario."""
ALSO = "also"
"""The key under which a known failure lists further failures that have the same defect.

Each of these has its own scenario, and shares the entry's reason, issue and expiry date.
"""
OF_ALSO = (*FIELDS[:2], *OF_CAUSE)
SCENARIOS = "scenarios"


@dataclass(frozen=True, slots=True)
class KnownFailure:
    """One entry of the list of known failures."""

    id: str
    """The id of the scenario that shows the failure."""
    signature: str
    reason: str
    issue: str
    until: date
    """The last day on which the failure is tolerated."""
    clause: str = ""
    rule: str = ""
    """How the wrong value differs, such as `expected a lower number, got a higher number`.

    If empty, this known failure covers only its own scenario.
    """
    scenarios: frozenset[str] | None = None
    """The non-random scenarios in which this failure is expected; None tolerates it in all."""

    def is_tolerated_in(self, scenario: str) -> bool:
        """Return whether this failure is tolerated in a scenario; in a random one it always is."""
        return self.scenarios is None or scenario in self.scenarios or scenario.startswith(WALK)

    def must_occur_in(self, scenario: Scenario) -> bool:
        """Return whether this known failure must occur in a scenario."""
        if self.scenarios is None:
            # A tamed scenario runs without its unrealistic inputs, which the failure may need.
            return bool(self.rule) and self.id == scenario.id and not scenario.is_tamed
        return scenario.id in {self.id, *self.scenarios}

    @property
    def key(self) -> str | CauseKey:
        """The key under which this entry is looked up: its failure cause or its scenario id."""
        return CauseKey(self.clause, self.signature, self.rule) if self.rule else self.id


KnownFailures = Mapping[str | CauseKey, KnownFailure]
"""The known failures, keyed by failure cause or by scenario id."""


@dataclass(frozen=True, slots=True)
class CheckedResult:
    """A scenario's result, compared with the list of known failures."""

    result: ScenarioResult
    known: KnownFailure | None = None
    complaint: str = ""
    """Why the result is unexpected; empty if it is expected."""
    unknown: tuple[ShrunkFailure, ...] = ()
    """The failures that the list does not cover."""
    is_new: bool = False
    """Whether the result is unexpected, and not for what an entry says or an accepted change."""

    @property
    def is_expected(self) -> bool:
        """Whether the result is as expected: a pass or a known failure."""
        return not self.complaint


def today() -> date:
    """Return today's date in UTC, which decides whether a known failure has expired."""
    return datetime.now(UTC).date()


def read_known(path: Path) -> tuple[KnownFailure, ...]:
    """Read the list of known failures from a file. Raises CommandError."""
    try:
        content = read_toml(path)
    except UnreadableError as error:
        raise CommandError(error.with_location(path)) from None
    if content.keys() - {"known", "accepted"} or not isinstance(content.get("known", []), list):
        raise CommandError(f"{path} may contain only [[known]] and [[accepted]] tables")
    found = tuple(
        one
        for number, each in enumerate(content.get("known", []), 1)
        for one in parse_entries(f"{path}: known failure {number}", each)
    )
    for key, count in Counter(each.key for each in found).items():
        if count > 1:
            text = key if isinstance(key, str) else " ".join(part for part in key if part)
            raise CommandError(f"{path} names {text} twice")
    return found


def parse_entries(where: str, table: object) -> Iterator[KnownFailure]:
    """Parse one `[[known]]` table; yield its known failure, and one for each further cause."""
    if not isinstance(table, dict) or ALSO not in table:
        yield parse_entry(where, table)
        return
    shared = {name: value for name, value in table.items() if name != ALSO}
    if not isinstance(table[ALSO], list):
        raise CommandError(f"{where}: {ALSO} must be a list")
    yield parse_entry(where, shared)
    for further in table[ALSO]:
        if not isinstance(further, dict) or further.keys() - {SCENARIOS} != set(OF_ALSO):
            raise CommandError(
                f"{where}: each of {ALSO} needs exactly the keys {', '.join(OF_ALSO)}"
            )
        entry = {**shared, **({SCENARIOS: []} if SCENARIOS in shared else {}), **further}
        yield parse_entry(where, entry)


def parse_entry(where: str, table: object) -> KnownFailure:
    """Validate the fields of one known failure and return it. Raises CommandError."""
    if not isinstance(table, dict) or table.keys() - {*OF_CAUSE, SCENARIOS} != set(FIELDS):
        raise CommandError(f"{where} needs exactly the keys {', '.join(FIELDS)}")
    if 0 < len(table.keys() & set(OF_CAUSE)) < len(OF_CAUSE):
        raise CommandError(f"{where} needs both or none of {' and '.join(OF_CAUSE)}")
    until = table["until"]
    if type(until) is not date:
        raise CommandError(f"{where}: until must be a date such as 2027-01-31")
    for name in table.keys() - {"until", SCENARIOS}:
        if not isinstance(table[name], str) or not (table[name] or name == "clause"):
            raise CommandError(f"{where}: {name} must be a non-empty string")
    if SCENARIOS not in table:
        return KnownFailure(**table)
    names = table[SCENARIOS]
    if not isinstance(names, list) or not all(isinstance(each, str) for each in names):
        raise CommandError(f"{where}: {SCENARIOS} must be a list of names")
    if "rule" not in table:
        raise CommandError(f"{where}: {SCENARIOS} needs {' and '.join(OF_CAUSE)}")
    own = [] if table["id"].startswith(WALK) else [table["id"]]
    return KnownFailure(**{**table, SCENARIOS: frozenset(names + own)})


def unscoped_warning(entries: Iterable[KnownFailure]) -> Iterator[str]:
    """Yield a warning if some known failures list no scenarios, and so apply to all of them."""
    if loose := sum(bool(each.rule) and each.scenarios is None for each in entries):
        yield (
            f"known failures without `scenarios`, which may hide a new failure: {loose:,}"
            " (`conform run --write-known` on the same file adds them, and keeps the reasons)"
        )


def matching_entry(
    mismatch: CallMismatch, scenario: str, known: KnownFailures
) -> KnownFailure | None:
    """Return the known failure that covers a mismatch, or None. One for this scenario is preferred.

    The rule of the specification only labels a failure, and another version may choose another. So
    it decides nothing. An entry without `scenarios` covers any difference in its field.
    """
    keys = [key for key in (mismatch.key, mismatch.alias) if key]
    alike = (
        entry
        for key in keys
        for entry in known.values()
        if entry.rule
        and entry.signature == key.signature
        and (entry.rule == key.rule or entry.scenarios is None)
    )
    return max(alike, key=lambda it: (it.is_tolerated_in(scenario), it.key in keys), default=None)


def index_entries(entries: Iterable[KnownFailure]) -> KnownFailures:
    """Return the known failures as a dict, keyed by failure cause or by scenario id."""
    return {each.key: each for each in entries}


def compare_with_known(result: ScenarioResult, known: KnownFailures, today: date) -> CheckedResult:
    """Return a scenario's result, with a complaint if the known failures do not expect it.

    An entry that is keyed by this scenario's id takes precedence over entries for failure causes.
    """
    if not result.is_as_accepted:
        return CheckedResult(result, None, UNDONE)
    entry = known.get(result.scenario.id)
    if entry is None:
        return compare_causes(result, known, today)
    return _compare_with_entry(result, entry, today)


def _compare_with_entry(result: ScenarioResult, entry: KnownFailure, today: date) -> CheckedResult:
    seen = "" if result.mismatch is None else result.mismatch.signature
    if result.outcome == "pass":
        if result.scenario.is_tamed or result.skipped:
            return CheckedResult(result)
        return CheckedResult(result, entry, PASSES)
    if today > entry.until:
        return CheckedResult(result, entry, expiry_message(entry), result.failures)
    if seen != entry.signature:
        text = f"fails otherwise than known: {seen or result.outcome}"
        return CheckedResult(result, entry, text, result.failures)
    return CheckedResult(result, entry)


PASSES = "passes, and is listed as a known failure"
UNDONE = "a call no longer differs as it did when it was accepted"
ELSEWHERE = "known only in other scenarios"


def expiry_message(entry: KnownFailure) -> str:
    """Return the message for a known failure whose last tolerated day has passed."""
    return f"was to be put up with until {entry.until} only"


def compare_causes(result: ScenarioResult, known: KnownFailures, today: date) -> CheckedResult:
    """Check that each failure cause of a result is known, unexpired and allowed in its scenario.

    Also complain if a cause that is listed for this scenario no longer occurs.
    """
    name = result.scenario.id
    entries = [
        (failure, matching_entry(failure.mismatch, name, known)) for failure in result.failures
    ]
    matched = [entry for _, entry in entries if entry is not None]
    first = next(iter(matched), None)
    unknown = tuple(failure for failure, entry in entries if entry is None)
    # A result can lack both a pass and a failure, for example if the scenario is unsupported.
    if unknown or (result.outcome != "pass" and not entries):
        outcome = unknown[0].mismatch.outcome if unknown and result.behind else result.outcome
        return CheckedResult(result, first, outcome, unknown, is_new=True)
    for failure, entry in entries:
        if entry is not None and not entry.is_tolerated_in(name):
            return CheckedResult(result, entry, ELSEWHERE, (failure,))
        if entry is not None and today > entry.until:
            return CheckedResult(result, entry, expiry_message(entry), (failure,))
    for entry in known.values():
        if entry.must_occur_in(result.scenario) and entry not in matched and not result.skipped:
            text = f"no longer shows {entry.signature}, a known failure"
            return CheckedResult(result, entry, PASSES if result.outcome == "pass" else text)
    return CheckedResult(result, first)


DAYS = 90
"""The number of days for which a newly written known failure is tolerated."""
NO_MISTAKES: Mapping[CauseKey, object] = {}


def known_failures_toml(
    results: Sequence[CheckedResult],
    before: Iterable[KnownFailure],
    today: date,
    mistakes: Mapping[CauseKey, object] = NO_MISTAKES,
) -> str:
    """Return the TOML text of a list of known failures that tolerates this run's failures.

    New entries get a placeholder as their reason. Entries of the earlier list `before` are kept if
    their failure occurred again, or if their scenarios were not played.
    """
    earlier = index_entries(before)
    played = {each.result.scenario.id for each in results}
    by_key = grouped(
        (failure.mismatch.key, (each.result.scenario.id, failure))
        for each in results
        for failure in each.result.failures
    )
    not_seen_again = dict(earlier)
    traits = [
        {mistakes[key]}
        if key in mistakes
        else {it for _, one in shown for it in traits_of(one.mismatch.first)}
        for key, shown in by_key.items()
    ]
    tables: dict[object, str] = {}
    for (key, shown), cause in zip(by_key.items(), common_causes(traits), strict=True):
        rule_id, signature, rule = key
        name, failure = min(shown, key=lambda one: (one[0].startswith(WALK), len(one[1].steps)))
        names = {scenario for scenario, _ in shown}
        comment = f"{summarise(failure.mismatch)} ({counted(len(names), 'scenario')})"
        entry = KnownFailure(name, signature, UNSAID, UNSAID, today + timedelta(DAYS))
        old = matching_entry(failure.mismatch, name, earlier) or earlier.get(name)
        if old is not None and (old.rule or old.signature == signature):
            not_seen_again.pop(old.key, None)
            entry = replace(old, id=name, signature=signature)
            if kept := without_played_scenarios(old, played):
                names |= kept.scenarios or {kept.id}
        listed = frozenset(each for each in names if not each.startswith(WALK))
        entry = replace(entry, clause=rule_id, rule=rule, scenarios=listed)
        # What the report calls one cause gets one table, unless the user has told its parts apart.
        shared = cause, entry.reason, entry.issue, entry.until
        text = f"\n# {printable(comment)}\n{entry_toml(entry, is_further=shared in tables)}"
        tables[shared] = tables.get(shared, "") + text
    still_listed = (without_played_scenarios(each, played) for each in not_seen_again.values())
    kept_tables = (f"\n{entry_toml(each)}" for each in still_listed if each)
    opening = "# malachi-model conform run --known FILE expects these failures, and no others.\n"
    return "".join([opening, *tables.values(), *kept_tables])


def without_played_scenarios(entry: KnownFailure, played: AbstractSet[str]) -> KnownFailure | None:
    """Return a known failure without the scenarios that were played; None if none remain."""
    if entry.scenarios is None:
        return None if entry.id in played else entry
    names = entry.scenarios - played
    if entry.id in played and not names:
        return None
    return replace(entry, id=min(names) if entry.id in played else entry.id, scenarios=names)


def entry_toml(entry: KnownFailure, *, is_further: bool = False) -> str:
    """Format an entry as TOML, or as a further part of the entry before it."""
    fields = (*FIELDS[:2], *(OF_CAUSE if entry.rule else ()), *(() if is_further else FIELDS[2:]))
    lines = [f"{name} = {toml_value(getattr(entry, name))}" for name in fields]
    if entry.scenarios is not None:
        listed = (f"  {toml_value(each)}," for each in sorted(entry.scenarios))
        lines += [f"{SCENARIOS} = [", *listed, "]"]
    return "\n".join([f"[[known.{ALSO}]]" if is_further else "[[known]]", *lines, ""])
