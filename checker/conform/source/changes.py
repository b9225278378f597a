"""Finds the functions behind our rules that a checkout has changed, and the commits that did it.

A *place* is a function of Malachi from which a rule was read. We store a hash of each place, and of
all that it calls in its module. So a comparison needs no history, and only the commits need Git.
"""

import json
import re
import subprocess
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, cached_property
from importlib.resources import files
from pathlib import Path, PurePath
from typing import NamedTuple

from malachi_model.checker.conform.source.fingerprints import (
    Function,
    commands_in,
    functions_in,
    module_of,
    with_callees,
)
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.reference.releases import Release
from malachi_model.spec.clauses import clauses

LIBRARY = PurePath("lib/malachi")
TABLES = shipped_toml("malachi_model.checker.conform.source", "places.toml")
APPLYING = ("Metadata.do_apply", "Metadata.apply_unfenced")
"""The functions that have a clause for each command."""
SHARED = ("ReplicatedMetadata.apply_command", "Metadata.apply", "Placement.place")
"""What most calls reach outside `Broker`."""
GIT_SECONDS = 60


def places_of(function: str) -> Sequence[str]:
    """Return the places of a function of the specification, or of an adapter's call."""
    places: Sequence[str] = TABLES["functions"].get(function, [f"Broker.{function}"])
    return places


@cache
def rules_by_place() -> Mapping[str, Sequence[str]]:
    """Return the ids of the rules that were read from each place."""
    found = defaultdict(list)
    for rule in clauses():
        places = [place for function in rule.functions for place in places_of(function)]
        places += [f"{function}:{command}" for command in rule.commands for function in APPLYING]
        for place in dict.fromkeys([*places, *TABLES["rules"].get(rule.id, ())]):
            found[place].append(rule.id)
    return dict(found)


def is_watched(path: PurePath) -> bool:
    """Return whether a file has a module with places, or a part of `Broker`."""
    modules = {place.partition(".")[0] for place in rules_by_place()}
    return path.suffix == ".ex" and (module_of(path) in modules or _is_of_broker(path))


def _is_of_broker(path: PurePath) -> bool:
    return path.parent == LIBRARY / "broker"


@dataclass(frozen=True, slots=True)
class Source:
    """The watched files of one version of Malachi."""

    paths: tuple[PurePath, ...]
    functions: Mapping[str, Function]
    commands: frozenset[str]
    """The commands of `Metadata`."""

    def behind(self, place: str) -> list[str]:
        """Return a place and its callees. Those of `Broker` may be in the files of its folder."""
        modules = [place.partition(".")[0]]
        if modules == ["Broker"]:
            modules += [module_of(path) for path in self.paths if _is_of_broker(path)]
        return with_callees(place, self.functions, modules)

    def changed(self, place: str, release: Release) -> list[str]:
        """Return those of a place and its callees that differ from a release, or are gone."""
        recorded = record_of(release).hashes
        return [it for it in self.behind(place) if self.hash_of(it) != recorded.get(it)]

    def hash_of(self, name: str) -> str | None:
        """Return the hash of a function, or None if there is no such function."""
        return self.functions[name].hash if name in self.functions else None


def source_of(texts: Mapping[PurePath, str]) -> Source:
    """Return the functions and commands in some files. Of two namesakes, the upper file counts."""
    functions: dict[str, Function] = {}
    for path in sorted(texts, key=lambda path: -len(path.parts)):
        functions |= functions_in(module_of(path), texts[path])
    return Source(tuple(texts), functions, commands_in(texts.get(LIBRARY / "metadata.ex", "")))


def read_source(checkout: Path) -> Source:
    """Read the files of a checkout as they are now. Raises CommandError."""
    if not (checkout / LIBRARY / "broker.ex").is_file():
        raise CommandError(f"{checkout} has no {LIBRARY}/broker.ex: name a checkout of Malachi")
    try:
        found = (path for path in sorted((checkout / LIBRARY).rglob("*.ex")) if path.is_file())
        paths = filter(is_watched, (path.relative_to(checkout) for path in found))
        return source_of({it: (checkout / it).read_text("utf-8", "replace") for it in paths})
    except OSError as error:
        raise CommandError(f"{error.filename} cannot be read: {error.strerror}") from None


def version_of(checkout: Path) -> str:
    """Return the version in a checkout's `mix.exs`, or nothing."""
    try:
        project = (checkout / "mix.exs").read_text("utf-8", "replace")
    except OSError:
        return ""
    found = re.search(r'(?:@version|\bversion:) "(\d{1,9}\.\d{1,9}\.\d{1,9})', project)
    return found[1] if found else ""


class Record(NamedTuple):
    """What we store of a release."""

    hashes: Mapping[str, str]
    commands: Collection[str]


@cache
def record_of(release: Release) -> Record:
    """Return the stored fingerprints of a release."""
    stored = files("malachi_model.checker").joinpath("generated", "fingerprints.json")
    return Record(**json.loads(stored.read_bytes())[release.version])


class Commit(NamedTuple):
    """A commit, with functions that it has changed. Uncommitted edits have no id."""

    id: str
    subject: str
    functions: frozenset[str]

    def __str__(self) -> str:
        return f"{self.id} {self.subject}".strip()


def git(checkout: Path, *arguments: str) -> str | None:
    """Return the output of a command of Git, or None if it fails."""
    command = ["git", "--no-optional-locks", "-C", str(checkout), *arguments]
    try:
        ended = subprocess.run(  # noqa: S603 - our own command
            command, stdin=subprocess.DEVNULL, capture_output=True, check=True, timeout=GIT_SECONDS
        )
    except OSError, subprocess.SubprocessError:
        return None
    return ended.stdout.decode(errors="replace")


def history(checkout: Path, release: Release, source: Source) -> list[Commit] | None:
    """Return the commits since a release, the newest first, or None if Git cannot tell."""
    options = ("--no-merges", "--no-renames", "--raw", "--no-abbrev", "--relative", "--no-color")
    since = (f"{release.commit}..HEAD", "--", *map(str, source.paths))
    log = git(checkout, "log", *options, "--no-show-signature", "--format=%x00%H %s", *since)
    if log is None:
        return None

    @cache
    def functions_at(blob: str, path: PurePath) -> Mapping[str, Function]:
        return functions_in(module_of(path), git(checkout, "cat-file", "blob", blob) or "")

    committed = {it: git(checkout, "show", f"HEAD:./{it}") or "" for it in source.paths}
    edited = _differing(source_of(committed).functions, source.functions)
    found = [Commit("", "edits that are not committed", edited)]
    for entry in log.split("\0")[1:]:
        changed: frozenset[str] = frozenset()
        for old, new, name in re.findall(r"(?m)^:\d+ \d+ (\w+) (\w+) \w\t(.+)$", entry):
            path = PurePath(name)
            changed |= _differing(functions_at(old, path), functions_at(new, path))
        commit, _, subject = entry.partition("\n")[0].partition(" ")
        found.append(Commit(commit[:8], subject, changed))
    return found


def _differing(old: Mapping[str, Function], new: Mapping[str, Function]) -> frozenset[str]:
    return frozenset(name for name in {*old, *new} if old.get(name) != new.get(name))


def touching(commits: Iterable[Commit], functions: Collection[str]) -> tuple[Commit, ...]:
    """Return the commits that have changed some of these functions, each with those alone."""
    narrowed = (it._replace(functions=it.functions.intersection(functions)) for it in commits)
    return tuple(commit for commit in narrowed if commit.functions)


@dataclass(frozen=True)
class Checkout:
    """A checkout of Malachi, and the release with which `conform run` compares it."""

    folder: Path
    release: Release
    source: Source

    @cached_property
    def commits(self) -> list[Commit]:
        """Those since the release, the newest first. Without a history there are none."""
        return history(self.folder, self.release, self.source) or []

    def changed_behind(self, call: str, rule_id: str) -> set[str]:
        """Return the changed functions that may explain why a call differs.

        They belong to the call or the rule, or else to what most calls share.
        """
        of_rule = [place for place, rules in rules_by_place().items() if rule_id in rules]
        own, shared = (
            {name for place in places for name in self.source.changed(place, self.release)}
            for places in ((*places_of(call), *of_rule), SHARED)
        )
        return own or shared

    def hashes_behind(self, calls: Iterable[tuple[str, str]]) -> dict[str, str]:
        """Return the hashes of both kinds, given some calls with the rules that they break."""
        names = {name for call in calls for name in self.changed_behind(*call)}
        names.update(name for place in SHARED for name in self.source.changed(place, self.release))
        return {name: found for name in sorted(names) if (found := self.source.hash_of(name))}


def checkout_in(folder: Path, release: Release) -> Checkout | None:
    """Return the checkout in a folder, or None if it has none, like the folder of a port."""
    try:
        return Checkout(folder.resolve(), release, read_source(folder))
    except CommandError:
        return None
