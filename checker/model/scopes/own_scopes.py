"""Scopes in a user's own file, which has the format of `scopes.toml` without recorded results."""

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from malachi_model.checker.bugs.protocol_bugs import PROTOCOL_BUGS, bugs_left_in
from malachi_model.checker.bugs.today import BROKEN_BY_CODE_BUG
from malachi_model.checker.machine.scopes.machine_scopes import (
    is_of_machine,
    machine_scope,
    model_of,
    parse_machine,
)
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.settings.budgets import CONSTANTS
from malachi_model.checker.machine.user_code.experiments import NO_EXPERIMENT, Experiment
from malachi_model.checker.model.malachi.cluster.settings import ScriptSettings
from malachi_model.checker.model.malachi.defects.seeding import build_skipping
from malachi_model.checker.model.malachi.scopes import naming
from malachi_model.checker.model.malachi.scopes.building import (
    build_model,
    build_script,
    reject_impossible_faults,
)
from malachi_model.checker.model.malachi.scopes.idle_faults import idle_faults
from malachi_model.checker.model.malachi.scopes.malachi_settings import malachi_mistakes
from malachi_model.checker.model.malachi.scopes.naming import rules_for
from malachi_model.checker.model.malachi.scopes.small_models import Settings, small_models
from malachi_model.checker.model.scopes.scope_kinds import scope_kind
from malachi_model.checker.model.scopes.scopes import formatter_of, scope_named
from malachi_model.checker.scope_files.name_parts import RUN, parse_name
from malachi_model.checker.scope_files.scopes_file import (
    ScopeError,
    Table,
    entry_mistakes,
    error_at,
    read_entries_of,
)
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Limits
from malachi_model.checker.support.wording import DataFileError, unknown

OWN_KEYS = ("sentence", "findings", "world", "network", "budget")
NAME = re.compile(r"[A-Za-z0-9_-]+")
SENTENCE = "a scope of one's own"
SWITCH = range(2)
"""The values of a setting that is off or on. A count takes no `true`, which could mean `any`."""


class Definition(NamedTuple):
    """A scope, with all that is needed to build its model from other rules or invariants."""

    scope: Scope
    settings: object
    """`Settings`, `MachineSettings`, or those of an extension."""
    tolerated: tuple[str, ...] = ()


def definitions_in(
    file: str, chosen: str | None = None, experiment: Experiment = NO_EXPERIMENT
) -> list[Definition]:
    """Return all scopes of a file, or the chosen one. Raises DataFileError for any mistake.

    The chosen name may select a mode or repairs, as `mine-repaired` does.
    """
    entries = read_entries_of(file)
    if not entries:
        raise DataFileError(f"{file} has no scope: docs/reference/scopes.md shows one")
    with _locating_errors(file):
        settings = _settings_in(entries)
        found = []
        for name in entries if chosen is None else [chosen]:
            stem = parse_name(name).base
            if stem not in entries:
                raise DataFileError(f"{file}: {unknown('scope', stem, entries)}")
            if "budget" in entries[stem]:
                definition = _of_budget(file, name, entries[stem], experiment)
            elif "network" in entries[stem]:
                definition = _of_network(file, name, entries, settings[stem])
            else:
                definition = _of_settings(file, name, entries[stem], settings[stem])
            definition.scope.build()  # its lines are read only here, and no search has begun yet
            found.append(definition)
    return found


@contextmanager
def _locating_errors(file: str) -> Iterator[None]:
    """Let a mistake in a scope name its line in this file, and not one of `scopes.toml`."""
    try:
        yield
    except ScopeError as error:
        raise error_at(error.scope, error.words, error.reason, file) from None


def _settings_in(entries: Mapping[str, Table]) -> dict[str, Any]:
    """Read each scope's settings: its `network` table for the target, or else its `world`."""
    # With `like`, a scope may copy the settings of a built-in scope, or of another in this file.
    own: dict[str, Settings] = {}
    found: dict[str, Any] = {}
    for name, entry in entries.items():
        for words, reason in _mistakes(name, entry):
            raise error_at(name, words, reason)
        if "network" in entry:
            found[name] = scope_kind().settings_of(name, entries)
        elif "world" in entry:
            found[name] = own[name] = naming.settings_of(name, entry["world"], own)
    return found


def mistakes_in(entry: Table) -> Iterator[tuple[str, str]]:
    """Yield the mistakes that no entry of either protocol may have. Only the first is reliable."""
    yield from entry_mistakes(entry)
    if "network" in entry:
        yield from scope_kind().mistakes_in(entry)
    yield from malachi_mistakes(entry)


def _mistakes(name: str, entry: object) -> Iterator[tuple[str, str]]:
    """Yield (offending word, reason) for the mistakes in an entry. Only the first is reliable."""
    if not isinstance(entry, dict):
        yield (
            "",
            "a table such as [mine.world] is missing; to run a case, use `malachi-model judge`",
        )
        return
    if isinstance(entry.get("budget"), dict):
        for key in sorted(entry.keys() & {"world", "network", "findings"}):
            yield key, f"a scope with a `budget` has no `{key}`: take it out"
        entry = {**entry, "budget": {}}  # its settings are checked as those of a name
    yield from mistakes_in(entry)
    for key in (each for each in entry if each not in OWN_KEYS):
        yield key, f"`{key}` is only for the listed scopes: take it out"
    if not NAME.fullmatch(name) or parse_name(name).base != name:
        yield "", "the name must have only letters, digits, _ and -, and no suffix such as -raft"
    if name == RUN or name in naming.scope_entries() or is_of_machine(name) or scope_named(name):
        yield "", "the name is that of a listed scope: choose another"
    if entry.keys().isdisjoint({"budget", "world", "network"}):
        yield "", "a table `budget`, `world` or `network` is missing"
    yield from _mistakes_in_tolerated(entry)


def _mistakes_in_tolerated(entry: Table) -> Iterator[tuple[str, str]]:
    if "findings" in entry:
        from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES  # noqa: PLC0415 - slow to import

        if "network" in entry:
            yield "findings", "the target protocol has no known bugs: take out `findings`"
        bugs = [*(bug.name for bug in PROTOCOL_BUGS), *BROKEN_BY_CODE_BUG]
        known = bugs if "script" in entry["world"] else [each.name for each in COUNTEREXAMPLES]
        for each in entry["findings"]:
            if each not in known:
                yield each, unknown("finding", each, known, "malachi-model findings")


def _of_budget(file: str, name: str, entry: Table, experiment: Experiment) -> Definition:
    """Return a scope of the machine. A setting in its name overrides that of its `budget`."""
    stem = parse_name(name).base
    suffix, _, added = name.removeprefix(stem).partition(":")
    overridden = {setting.partition("=")[0] for setting in added.split(",")} - {"repairs"}
    settings = []
    for word, value in entry["budget"].items():
        text = "+".join(map(str, value)) if isinstance(value, list) else value
        if isinstance(value, bool) and CONSTANTS.get(word) == SWITCH:
            text = int(value)
        if word == "repaired":
            if not isinstance(value, bool):
                raise error_at(stem, word, "`repaired` has to be true or false")
            if value:
                suffix = f"{suffix.removesuffix('-repaired')}-repaired"
        elif word not in overridden and value != []:
            settings.append(f"{word}={text}")
    full_name = f"machine{suffix}:{','.join(filter(None, [*settings, added]))}"
    scope = machine_scope(full_name, entry.get("sentence", SENTENCE), experiment)
    if scope is None or scope.machine is None:
        raise error_at(stem, "budget", str(parse_machine(full_name, experiment)))
    build = partial(model_of, name, scope.machine)
    own = replace(scope, name=name, build=build, file=file, full_name=full_name)
    return Definition(own, scope.machine)


def _of_network(file: str, name: str, entries: Mapping[str, Table], bounds: object) -> Definition:
    if name not in entries:
        raise DataFileError(f"{file}: {name}: a scope of the target has no modes and no repairs")
    tables = {**entries, name: {"sentence": SENTENCE, **entries[name]}}
    return Definition(replace(scope_kind().own_scope(name, tables), file=file), bounds)


def _of_settings(file: str, name: str, entry: Table, settings: Settings) -> Definition:
    parsed = parse_name(name)
    script = settings.script if isinstance(settings, ScriptSettings) else None
    if parsed.settings or parsed.stores:
        raise DataFileError(f"{file}: {name}: give these settings in the file, not in the name")
    if parsed.repairs and script is None:
        raise DataFileError(f"{file}: {parsed.base} has no script, and only scripts take repairs")
    if parsed.mode != "raft" and (parsed.repairs or naming.has_todays_callers(settings)):
        raise DataFileError(f"{file}: {name}: repairs and today's callers need the mode raft")
    if parsed.repairs and isinstance(settings, ScriptSettings):
        settings = replace(settings, is_sure=False)
    rules = rules_for(name, settings)
    tolerated = tuple(entry.get("findings", ()))
    if naming.tolerates_open_bugs(name, settings):
        # A list of known counterexamples allows no other bug, and none that the repairs should have
        # fixed.
        still_open = bugs_left_in(rules)
        tolerated = tuple(
            protocol_bug
            for protocol_bug in still_open
            if protocol_bug in entry.get("findings", still_open)
        )
    elif script is None and "findings" not in entry:
        tolerated = small_models().counterexamples_of_kind(name, settings)
    scope = Scope(
        name,
        entry.get("sentence", SENTENCE),
        partial(_model, build_script if script else build_model, name, settings, tolerated),
        show=formatter_of(settings),
        mode=parsed.mode,
        file=file,
        confirm=partial(_reject_impossible_faults, file, name, entry["world"], settings, tolerated),
        script=script,
        is_archived=script is None,
    )
    return Definition(scope, settings, tolerated)


def _model(
    build: Callable[..., Model], name: str, settings: Settings, tolerated: tuple[str, ...]
) -> Model:
    return build(name, settings, rules_for(name, settings), tolerated, is_own=True)


def _reject_impossible_faults(
    file: str,
    name: str,
    table: Table,
    settings: Settings,
    tolerated: tuple[str, ...],
    without: tuple[str, ...],
    limits: Limits,
) -> None:
    """Raise DataFileError if the scope asks for a fault, or allows one, that happens in no run."""

    def require_faults(name: str, tolerated: tuple[str, ...]) -> None:
        def build(variant: Settings) -> Model:
            build_whole = partial(_model, build_model, name, variant, tolerated)
            return build_skipping(build_whole, without) if without else build_whole()

        if isinstance(settings, ScriptSettings):
            written = replace(settings, script=replace(settings.script, acts=0, anytime=()))
            reject_impossible_faults(name, written, rules_for(name, settings), without)
        for word in idle_faults(table, settings, build, limits):
            reason = f"what `{word}` allows happens in no run: take it out, or add what it can hit"
            raise error_at(name, word, reason)

    stem = parse_name(name).base
    with _locating_errors(file):
        try:
            require_faults(name, tolerated)
        except ScopeError as error:
            if not parse_name(name).repairs:
                raise error_at(stem, error.words, error.reason) from None
            # To keep a fault from happening may be just what a repair is for.
            require_faults(stem, tuple(bug.name for bug in PROTOCOL_BUGS))
