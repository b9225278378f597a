"""The settings of a conformance run: the adapter, the scenarios, the limits and known failures.

A *profile* is a group of calls, such as `roll`, and a *walk* is a random scenario. For example,
`--profile roll --only 'walk-*'` selects the random scenarios that test rolling.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from pathlib import Path

from malachi_model.checker.calls.calls import PROFILES
from malachi_model.checker.conform.frontend.playing.accepted import (
    DEFAULT_FILE,
    Acceptance,
    read_accepted,
)
from malachi_model.checker.conform.frontend.playing.configuration import AdapterSpec
from malachi_model.checker.conform.frontend.results.known_failures import KnownFailure, read_known
from malachi_model.checker.conform.frontend.results.rerun import Rerun
from malachi_model.checker.conform.frontend.scenarios.defensive import DEFENSIVE, realistic_scenario
from malachi_model.checker.conform.frontend.scenarios.scenarios import (
    Scenario,
    read_scenarios,
    shipped_names,
    shipped_scenario,
)
from malachi_model.checker.conform.frontend.scenarios.selected_walks import (
    PREFIX,
    selected_walk,
    selected_walk_names,
)
from malachi_model.checker.conform.frontend.scenarios.targeted import (
    SHOWN_BY,
    probes,
    todays_scenarios,
)
from malachi_model.checker.conform.frontend.scenarios.walks import WalkKind, walk, walks
from malachi_model.checker.conform.source.changes import checkout_in
from malachi_model.checker.conform.transport.messages import Level, Limits
from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.model.malachi.fixes.declared_fixes import NO_FIXES, DeclaredFixes
from malachi_model.checker.rules.rules import Profile
from malachi_model.checker.support.exits import CommandError, unknown_name
from malachi_model.reference.releases import NEWEST, Release

WALK = re.compile(r"walk-([a-z]+)-([0-9]{1,9})")
FOUNDATION: frozenset[Profile] = frozenset({"core", "plan"})
"""The profiles (groups of calls) that every scenario may use, whichever are selected."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ConformSettings:
    """The settings of a conformance run. Fields are named after the options of `conform run`."""

    adapter: AdapterSpec
    rerun: Rerun
    """The `conform run` command line that plays one of the scenarios again."""
    config: Path | None = None
    """The configuration file from which the settings were read, or None."""
    profiles: tuple[str, ...] = ()
    only: tuple[str, ...] = ()
    files: tuple[Path, ...] = ()
    walks: int = 3
    seed: int = 0
    level: Level | None = None
    known_path: Path | None = None
    accept: bool = False
    repairs: tuple[str, ...] = ()
    start_ms: int = Limits().start_ms
    turn_ms: int = Limits().turn_ms
    effects: int = Limits().effects

    @property
    def limits(self) -> Limits:
        """The time and size limits, with the user's settings applied."""
        return replace(Limits(), start_ms=self.start_ms, turn_ms=self.turn_ms, effects=self.effects)

    @property
    def release(self) -> Release | None:
        """The release that the frontend has to follow; None for the documented protocol."""
        return self.adapter.today.release if self.adapter.today else None

    @property
    def known_file(self) -> Path:
        """The file of the known failures and the accepted changes."""
        return self.known_path or (self.config.parent if self.config else Path()) / DEFAULT_FILE

    @property
    def _file_to_read(self) -> Path | None:
        if self.known_path and not self.accept:
            return self.known_path  # it has to exist
        is_meant = self.known_path or not self.adapter.reference
        return self.known_file if is_meant and self.known_file.is_file() else None

    def acceptance(self, level: Level) -> tuple[Acceptance, list[str]]:
        """Read the accepted changes, and return a note on any that do not apply. May raise."""
        entries = read_accepted(self._file_to_read) if self._file_to_read else ()
        against = f"{self.adapter.declared.name} at {level}"
        notes = [
            f"The changes that were accepted against {other} do not apply: this run compares"
            f" with {against}. --accept renews them."
            for other in sorted({entry.against for entry in entries} - {against})
        ]
        # A run that accepts needs the other entries only for their reasons.
        own = tuple(entry for entry in entries if self.accept or entry.against == against)
        known = frozenset(entry.signature for entry in self.known_failures())
        checkout = None
        if self.release and self.adapter.argv:
            checkout = checkout_in(self.adapter.folder or Path(), self.release)
        return Acceptance(against, own, self.accept, known, checkout), notes

    def known_failures(self) -> tuple[KnownFailure, ...]:
        """Read the known failures. Raises CommandError."""
        return load_known_failures(self._file_to_read, self.adapter.fixed)

    def available_scenarios(self) -> list[Scenario]:
        """Return the scenarios to select from: the user's files, or else the built-in ones."""
        profiles = profiles_named(self.profiles)
        try:
            scenarios = list(read_scenarios(self.files))
        except MalformedError as error:
            raise CommandError(str(error)) from None
        if not self.files:
            needs_walks = needs_random_scenarios(self.only)
            drawn = walks(profiles, self.walks, self.seed) if needs_walks else ()
            wanted = (name for name in shipped_names() if name_matches(name, self.only))
            shown = self.adapter.shown_repairs
            repair_probes = (probe for probe in probes() if probe.repair in shown)
            stored = selected_walk_names() if self.walks else ()
            selected = (selected_walk(name) for name in stored if name_matches(name, self.only))
            todays = todays_scenarios(self.release).values() if self.release else ()
            scenarios = [*repair_probes, *todays, *map(shipped_scenario, wanted), *drawn, *selected]
        names = {scenario.id for scenario in scenarios}
        # `--only` may name a random scenario whose seed is not among those of this run.
        others = (walk_named(name) for name in dict.fromkeys(self.only) if name not in names)
        return scenarios + [scenario for scenario in others if scenario is not None]

    def unmatched_options(
        self, available: Sequence[Scenario], selected: Sequence[Scenario]
    ) -> tuple[str, ...]:
        """Return each `--scenarios` that has no scenario, and each `--only` that selects none."""
        files = [one.path for one in available if one.path is not None]
        empty = (each for each in self.files if not any(one.is_relative_to(each) for one in files))
        unused = (
            each for each in self.only if not any(name_matches(one.id, [each]) for one in selected)
        )
        return (*(f"--scenarios {each}" for each in empty), *(f"--only {each}" for each in unused))

    def select(self, scenarios: Iterable[Scenario]) -> list[Scenario]:
        """Return the scenarios that `--only` and `--profile` select.

        Without the defensive profile, the built-in ones may be played without unrealistic inputs.
        """
        wanted, is_defensive = frozenset(profiles_named(self.profiles)), DEFENSIVE in self.profiles
        wants_call_profiles = {*self.profiles} != {DEFENSIVE}

        def is_in_a_profile(scenario: Scenario) -> bool:
            tests_wanted_profile = (
                bool(wanted.intersection(scenario.reported_profiles))
                or not scenario.reported_profiles
            )
            if (
                wants_call_profiles
                and tests_wanted_profile
                and wanted | FOUNDATION >= scenario.called_profiles
            ):
                return True
            # The profile `defensive` has each scenario with an unrealistic input.
            return is_defensive and realistic_scenario(scenario) is not scenario

        return [
            scenario if is_defensive or scenario.path else replace(scenario, may_be_tamed=True)
            for scenario in scenarios
            if name_matches(scenario.id, self.only) and is_in_a_profile(scenario)
        ]


def load_known_failures(
    path: Path | None, fixed: DeclaredFixes = NO_FIXES
) -> tuple[KnownFailure, ...]:
    """Read any list of known failures, without those of the fixed bugs. Raises CommandError."""
    known = () if path is None else read_known(path)
    must_pass = {
        scenario for name in fixed.bugs + fixed.repairs for scenario in SHOWN_BY.get(name, ())
    }
    must_pass.update(probe.id for probe in probes() if probe.repair in fixed.repairs)
    return tuple(
        entry for entry in known if must_pass.isdisjoint({entry.id, *(entry.scenarios or ())})
    )


def profiles_named(names: Sequence[str]) -> tuple[Profile, ...]:
    """Return the profiles of calls among `names`, or all if there is none. Raises CommandError."""
    names = [each for each in names if each != DEFENSIVE]
    for name in names:
        if name not in PROFILES:
            raise unknown_name(
                "profile", name, [*PROFILES, DEFENSIVE], "malachi-model conform list"
            )
    return tuple(one for one in PROFILES if not names or one in names)


def check_known_names(known: Iterable[KnownFailure], scenarios: Sequence[Scenario]) -> None:
    """Raise CommandError if a known failure names a scenario that does not exist.

    Scenarios that are generated, at random or from a scope's transitions, are exempt: not every run
    has all of them.
    """
    names = {
        *(one.id for one in scenarios),
        *shipped_names(),
        *todays_scenarios(NEWEST),
        *(probe.id for probe in probes()),
    }
    for one in known:
        for name in (one.id, *sorted(one.scenarios or ())):
            if name not in names and not name.startswith(("walk-", "local-")):
                raise CommandError(f"the known failures name an unknown scenario, {name!r}")


def needs_random_scenarios(only: Sequence[str]) -> bool:
    """Return whether the `--only` patterns need the random scenarios to be generated.

    Generating them is slow. It is skipped if each pattern either cannot match a random scenario or
    is the exact name of one.
    """
    return not only or any(
        not (WALK.fullmatch(pattern) or pattern.startswith(PREFIX))
        and may_match_prefix(pattern, "walk-")
        for pattern in only
    )


def may_match_prefix(pattern: str, prefix: str) -> bool:
    """Return whether a glob may match a name with this prefix, judging by its literal start."""
    literal_start = re.split(r"[*?[]", pattern, maxsplit=1)[0]
    return literal_start.startswith(prefix) or (
        literal_start != pattern and prefix.startswith(literal_start)
    )


def name_matches(name: str, only: Sequence[str]) -> bool:
    """Return whether a name matches one of the patterns; True if there are none."""
    return not only or any(fnmatchcase(name, pattern) for pattern in only)


def walk_named(name: str) -> Scenario | None:
    """Return the walk with a name like `walk-core-3` or `walk-selected-3`, or else None."""
    if name in selected_walk_names():
        return selected_walk(name)
    found = WALK.fullmatch(name)
    kinds: tuple[WalkKind, ...] = (*PROFILES, "mixed")
    kind = next((one for one in kinds if found and one == found[1]), None)
    return walk(kind, int(found[2])) if found and kind else None
