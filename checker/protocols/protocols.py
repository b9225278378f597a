"""The protocols behind one interface, which commands ask instead of telling them apart.

A method imports what is slow to import, so that a command pays only for what it asks.
"""

# ruff: noqa: PLC0415 - see above

from abc import ABC, abstractmethod
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Literal, NamedTuple

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.registry import ADDED_PROTOCOLS
from malachi_model.checker.report.common.played_defects import (
    PlayedDefect,
    Titled,
)
from malachi_model.checker.report.malachi.runs.protocol_titles import release_title
from malachi_model.checker.rules.repairs import protocol_adjective
from malachi_model.checker.scope_files.name_parts import parse_name
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.checkouts import MACHINE
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.verdicts import Title, as_title, protocol_title, the_protocol
from malachi_model.checker.versions.invariant_files import MALACHI_INVARIANTS, InvariantFiles
from malachi_model.reference.releases import NAMED, NEWEST, OLDEST, Release
from malachi_model.reference.repair_table import REPAIRS

if TYPE_CHECKING:
    from malachi_model.checker.model.edits.near_edit import Watcher
    from malachi_model.checker.model.malachi.defects.seeding import Defect
    from malachi_model.checker.model.parallel.campaign import ClusterSampler, Sampler, Tally
    from malachi_model.checker.model.parallel.parallel_searches import Searches
    from malachi_model.checker.protocols.random_runs import Sampled
    from malachi_model.checker.report.malachi.bugs.expectations import ExpectedSearch
    from malachi_model.checker.versions.probes import Probe
    from malachi_model.checker.versions.rule_edits import RuleEdit

RUNS = {Level.QUICK: 108, Level.DEEP: 3_000, Level.EXHAUSTIVE: 200_000}
"""How many random runs of the repaired protocol a check of each level plays, and as many of the
documented one and of today's. Further runs find little in unchanged rules, so the default has few
and leaves the rest to the edit-guided runs: see `bench/detection/default_catches.py`."""
GUIDED_FACTOR, ENOUGH_GUIDED = 9, 960
"""After an edit, each form of Malachi's protocol gets so many edit-guided runs for
each fixed run, until they have enough."""


class ProofNews(NamedTuple):
    """What the obligations that an edit touches have come to."""

    verdict: Literal["proved", "refuted", "unknown"]
    lines: list[str]
    held: list[str]
    not_tried: list[str]


@dataclass(frozen=True, kw_only=True)
class Protocol(ABC):
    """A protocol: its scopes, its random runs, its counterexamples and its defects."""

    name: str
    """The value of `--protocol`."""
    adjective: str
    """What a report calls it, such as `partly repaired`."""
    label: str = ""
    """Its name in the table of results, if that is more than its adjective."""
    options: str
    """The options that choose it, each after a space."""
    json_field: str
    """The field of the JSON report of `check` that holds the result of its random runs."""
    seeds_suffix: str = ""
    """The words after a number of seeds that name it, such as ` of the target`."""
    repairs: tuple[str, ...] = ()
    callers: str = "documented"
    """Which code calls the frontends of Malachi's protocol, as in `Script`."""
    own_sources: tuple[str, ...] = ()
    """The folders and files in which an edit concerns no other protocol."""
    has_cheap_scopes: bool = False
    """Whether all of its scopes together take far less time than its edit-guided runs."""
    cases_name_their_scope: bool = True
    """Whether a saved case needs a listed scope to be played again."""
    has_expected_searches: bool = False
    """Whether it has defects and known counterexamples that a search has to show."""
    proves_edits: bool = False
    """Whether a check repeats a part of its proof after an edit."""
    counts_races: bool = False
    """Whether its random runs count the races that they reach."""
    is_of_malachi: bool = True
    """Whether it runs Malachi's frontend, and so has the machine and the contracts."""
    invariant_files: InvariantFiles = MALACHI_INVARIANTS
    alarm_seeds: tuple[int, ...] = ()
    """The seeds that once raised an alarm or had an unlisted harm. A deep check plays them too."""
    run_seconds: float = 0.08
    """The CPU time of a typical random run. It only weighs tasks, so it may be rough."""

    @property
    def release(self) -> Release | None:
        """The release of Malachi that it is, if it is one without further changes."""
        return None if self.repairs else NAMED.get(self.callers)

    @property
    def title(self) -> Title:
        """How a verdict names it."""
        release = self.release
        return release_title(release) if release else as_title(protocol_title(self.adjective))

    def can_search(self, scope: Scope) -> bool:
        """Return whether a scope can be searched with this protocol."""
        return protocol_of(scope) == self

    def scopes_among(self, scopes: Sequence[Scope], *, are_named: bool) -> tuple[Scope, ...]:
        """Return the scopes that it can search. Raises CommandError if the user named another."""
        others = [scope for scope in scopes if not self.can_search(scope)]
        if others and are_named:
            other = protocol_of(others[0])
            advice = "leave out the option that chooses another"
            if others[0].machine and other == DOCUMENTED and self.release:
                advice = f"for {self.adjective}, add the setting callers={self.name} to its name"
            elif others[0].script and other == DOCUMENTED and self.release:
                advice += f", or give the scope the setting callers={self.name}"
            raise CommandError(
                f"{others[0].name} is a scope of {the_protocol(other.adjective)}: {advice}"
            )
        return tuple(filter(self.can_search, scopes))

    def symmetries_of(self, _scope: Scope, /) -> list[str]:
        """Return the names of the symmetries of one of its scopes."""
        return []

    @abstractmethod
    def save_counterexample(self, folder: Path, name: str, scope: Scope, trace: Trace) -> None:
        """Write a run through one of its scopes to a folder, as a case of this name."""

    @abstractmethod
    def seeds(self, level: Level) -> range:
        """Return the seeds of the random runs that a check of this level plays."""

    @abstractmethod
    def sampler(self) -> Sampler:
        """Return what plays its random runs, in any process."""

    @abstractmethod
    def sampled(self, tally: Tally, *, is_complete: bool) -> Sampled:
        """Return the result of its random runs, which shrinks, shows and saves a failing one."""

    @abstractmethod
    def is_concerned(self, edit: RuleEdit, /) -> bool:
        """Return whether an edit can change one of its runs."""

    @abstractmethod
    def watcher(self, edit: RuleEdit, /) -> Watcher:
        """Return what plays its runs near an edit that concerns it."""

    def guided_runs(self, fixed_runs: int) -> int:
        """Return how many edit-guided runs a check adds to its fixed runs after an edit."""
        return fixed_runs

    def defects(self) -> Sequence[Titled]:
        """Return the bugs that are seeded in its rules on purpose."""
        return ()

    def prove_edit(self, _workers: int, /) -> ProofNews | None:
        """Repeat what an edit touches of a proof that an extension has; None if there is none."""
        return None

    def expected_searches(self) -> list[ExpectedSearch]:
        """Return its defects and known counterexamples that a search has to show."""
        return []

    def play_defects(self) -> Sequence[PlayedDefect]:
        """Play its defects that an arranged run has to show, and return their results."""
        return self.play_chosen([defect.name for defect in self.defects()], is_told=False)

    def play_chosen(self, _names: Sequence[str], /, *, is_told: bool) -> Sequence[PlayedDefect]:  # noqa: ARG002 - for subclasses
        """Play those of them that have these ids. With `is_told`, shrink their runs."""
        return []

    def defect_named(self, _name: str, /) -> Titled | None:
        """Return the one of them that has this id or title, or None."""
        return None

    def new_requests(self, _tally: Tally, /) -> dict[str, int]:
        """Return how often each request that the user has added or extended was answered."""
        return {}

    def own_design_limits(self) -> list[str]:
        """Return the sentences with which a verdict mentions what a user has added to it."""
        return []

    def is_unproved(self) -> bool:
        """Return whether its recorded rules were accepted without their proof."""
        return False

    def coverage(
        self, _scopes: Sequence[Scope], _searches: Searches, _workers: int, /
    ) -> tuple[int, list[Probe]] | None:
        """Return how many branch outcomes its roles have, and those that the scopes miss."""
        return None


class _OfCalls(Protocol):
    """What the documented protocol, today's and the repaired ones have in common."""

    def symmetries_of(self, scope: Scope, /) -> list[str]:
        if scope.machine or scope.script or scope.is_archived:
            return []  # it has none, and its model is slow to build
        return [each.name for each in scope.build().symmetries]

    def save_counterexample(self, folder: Path, name: str, scope: Scope, trace: Trace) -> None:
        from malachi_model.checker.model.cases.case_types import Setup
        from malachi_model.checker.report.malachi.runs.counterexamples import save_trace

        save_trace(folder, name, scope.sentence, Setup(scope.full_name or scope.name), scope, trace)

    def seeds(self, level: Level) -> range:
        is_partly_repaired = self.callers not in NAMED and 0 < len(self.repairs) < len(REPAIRS)
        return range(0 if is_partly_repaired else RUNS[level])

    def guided_runs(self, fixed_runs: int) -> int:
        return max(fixed_runs, min(GUIDED_FACTOR * fixed_runs, ENOUGH_GUIDED))

    def sampler(self) -> ClusterSampler:
        from malachi_model.checker.model.parallel.campaign import ClusterSampler

        return ClusterSampler(frozenset(self.repairs), self.callers)

    def sampled(self, tally: Tally, *, is_complete: bool) -> Sampled:
        from malachi_model.checker.protocols.random_runs import ClusterSampled

        return ClusterSampled(
            self.adjective, self.options, tally, is_complete, self.repairs, callers=self.callers
        )

    def is_concerned(self, edit: RuleEdit, /) -> bool:
        unused: tuple[str, ...] = (MACHINE, "reference/target/")
        if self.callers not in NAMED:  # today's protocol runs some of the repairs too
            unused += TODAY.own_sources
            if not self.repairs:
                unused += (
                    "reference/repairs.py",
                    "reference/repair_table.py",
                    "reference/variants.py",
                )
        return not all(each.path.startswith(unused) for each in edit.edits)

    def watcher(self, edit: RuleEdit, /) -> Watcher:
        from malachi_model.checker.model.edits.cluster_watcher import ClusterWatcher

        return ClusterWatcher(self.sampler(), edit)

    def expected_searches(self) -> list[ExpectedSearch]:
        from malachi_model.checker.report.malachi.bugs.expectations import expected_records

        return [search for search in expected_records() if search.protocol == self.name]


class _Documented(_OfCalls):
    def scopes_among(self, scopes: Sequence[Scope], *, are_named: bool) -> tuple[Scope, ...]:
        """Also accept a named scope with today's callers, which is a setting of its own scopes."""
        own = [each for each in scopes if not protocol_of(each).release]
        chosen = super().scopes_among(own, are_named=are_named)
        return tuple(scopes) if are_named else chosen

    def defects(self) -> Sequence[Defect]:
        from malachi_model.checker.model.malachi.defects.defects import DEFECTS

        return DEFECTS


class _Repaired(_OfCalls):
    def can_search(self, scope: Scope) -> bool:
        """Return True also for a scope with other repairs or none, since it can be given these."""
        return isinstance(protocol_of(scope), _OfCalls)


def protocol_with(repairs: Collection[str]) -> Protocol:
    """Return the documented protocol with these repairs, which may be none."""
    if not repairs:
        return DOCUMENTED
    ordered = tuple(each for each in REPAIRS if each in repairs)
    has_all = len(ordered) == len(REPAIRS)
    return _Repaired(
        name="repaired",
        adjective=protocol_adjective(ordered),
        label="repaired (with our fixes)" if has_all else "",
        options=" --repaired" if has_all else f" --repairs {','.join(ordered)}",
        json_field="sampled",
        repairs=ordered,
        proves_edits=has_all,
    )


DOCUMENTED: Protocol = _Documented(
    name="documented",
    adjective="documented",
    label="documented (Malachi's design)",
    run_seconds=0.04,
    options="",
    json_field="documented_sampled",
    seeds_suffix=" of the documented protocol",
    has_expected_searches=True,
    proves_edits=True,
    alarm_seeds=(11825, 210095, 214745, 215396),
)
TODAY: Protocol = _OfCalls(
    name="today",
    adjective="today's",
    label=f"today (Malachi {NEWEST.version})",
    options=" --protocol today",
    json_field="today_sampled",
    seeds_suffix=" of today's protocol",
    callers="today",
    has_expected_searches=True,
    proves_edits=True,
    has_cheap_scopes=True,
    own_sources=(
        "reference/today.py",
        "reference/today_table.py",
        "reference/releases/",
        "reference/local_fixes.py",
    ),
    alarm_seeds=(3135, 4865, 5527, 8294, 12027, 17060, 17988, 19754),
)
REPAIRED = protocol_with(REPAIRS)


@cache
def protocol_of_release(release: Release) -> Protocol:
    """Return the protocol of a release of Malachi. Only the newest has recorded results."""
    if release == NEWEST:
        return TODAY
    return replace(
        TODAY,
        name=release.version,
        adjective=release.version,
        label=f"Malachi {release.version}",
        options=f" --protocol {release.version}",
        seeds_suffix=f" of Malachi {release.version}",
        callers=release.version,
        has_expected_searches=False,
        proves_edits=False,
    )


@cache
def planned_protocol() -> Protocol:
    """Return the oldest release with all fixes of our model. It has only random runs."""
    from malachi_model.checker.bugs.repair_order import PLANNED_CHANGES

    return _OfCalls(
        name="planned",
        adjective="planned",
        label=f"planned ({OLDEST.version} with our plan)",
        options=" --protocol today --plan",
        json_field="planned_sampled",
        seeds_suffix=" of the planned protocol",
        callers=OLDEST.version,
        repairs=PLANNED_CHANGES,
    )


@cache
def all_protocols() -> tuple[Protocol, ...]:
    """Return the installed protocols, in the order in which a check reports their random runs."""
    return REPAIRED, DOCUMENTED, TODAY, *ADDED_PROTOCOLS.parts()


def protocol_of(scope: Scope) -> Protocol:
    """Return the protocol that a scope searches."""
    if scope.extension:
        return _named(scope.extension)
    repairs = parse_name(scope.full_name or scope.name).repairs
    settings = scope.script or scope.machine
    if settings and settings.release:
        if repairs.isdisjoint(REPAIRS):
            return protocol_of_release(settings.release)
        if repairs == {*planned_protocol().repairs}:
            return planned_protocol()
    return protocol_with(repairs)


def chosen_protocol(name: str | None, repairs: Collection[str] = ()) -> Protocol | None:
    """Return the protocol that `--protocol` or some repairs choose; None if neither is given."""
    if repairs:
        return protocol_with(repairs)
    return _named(name) if name else None


def _named(name: str) -> Protocol:
    """Raise CommandError for the protocol of a missing extension."""
    if name in NAMED:
        return protocol_of_release(NAMED[name])
    found = next((each for each in all_protocols() if each.name == name), None)
    return found or ADDED_PROTOCOLS.part(name)
