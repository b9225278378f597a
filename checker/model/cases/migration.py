"""Brings a case that an earlier version saved into today's form, and says what that changed.

A case records in `[world]` what its run was played with. Version 0.9.0 had no such fields, so for
its files we infer them. Each inference that matters adds a sentence to `ScopeCase.migrations`.
"""

import re
from dataclasses import replace

from malachi_model.checker.json_codecs.terms import MalformedError, require_known
from malachi_model.checker.machine.steps.moves import FAILED, SETTLING
from malachi_model.checker.model.cases.case_types import Found, ScopeCase
from malachi_model.checker.scope_files.name_parts import (
    CALLERS,
    has_all_repairs,
    parse_name,
    with_release,
)
from malachi_model.checker.scope_files.scopes_file import listed_entries
from malachi_model.checker.support.wording import listed
from malachi_model.reference.releases import NAMED, NEWEST, OLDEST, RELEASES
from malachi_model.reference.repair_table import REPAIRS

OLD_ADAPTER_RUN = "A run of your frontend. Give it to `check` or `explore`, with --adapter"
OLD_FOUND = re.compile(r"This run was found for (\w+), which is not checked when it is played\.")
OLD_EXCUSE = ". Open bugs do not fail it"


def with_inferred_fields(case: ScopeCase) -> ScopeCase:
    """Return a parsed case with the fields that its description or its last step implies."""
    setup, notes = case.setup, []
    if not setup.is_of_adapter and case.heading.about == OLD_ADAPTER_RUN + OLD_EXCUSE:
        case = replace(case, setup=replace(setup, excuses_open_bugs=True))
        notes.append("with --adapter, open bugs do not fail it, as its description says")
    if case.found is None and (said := OLD_FOUND.fullmatch(case.heading.about)):
        # Only a witness is named after its condition.
        case = replace(case, found=Found(said[1], is_witness=said[1] == case.heading.name))
    # This step exists only where an invariant fails at rest, so the run was a counterexample.
    if case.breaks is None and case.violated is None and case.steps[-1].step == SETTLING:
        case = replace(case, violated=str(case.steps[-1].state.get(f"{FAILED}[0]", "")))
        notes.append("it ends in a violation and has no [breaks], so it is a regression test")
    return replace(case, migrations=tuple(notes))


def callers_of(name: str) -> str:
    """Return the `callers` that a scope has in its name, or else in its listed script."""
    if named := CALLERS.search(name):
        return named[0]
    entry = listed_entries().get(parse_name(name).base, {})
    callers: str = entry.get("world", {}).get("script", {}).get("callers", "documented")
    return callers


def on_its_release(case: ScopeCase, version: str | None) -> ScopeCase:
    """Return a case whose `callers=today` is the release that it was saved with.

    Cases have recorded that since v0.30.0 became `today`. Raises MalformedError.
    """
    name = case.setup.scope
    if version is not None:
        require_known("release of Malachi", version, [it.version for it in RELEASES])
    if callers_of(name) != "today":
        if version is not None and callers_of(name) != version:
            raise MalformedError(f"world.release is {version}, but its scope is not: remove it")
        return case
    release = OLDEST if version is None else NAMED[version]
    if release == NEWEST:
        return case
    note = f"`today` meant Malachi {release.version} when it was saved, so it is played as that"
    setup = replace(case.setup, scope=with_release(name, release))
    return replace(case, setup=setup, migrations=(*case.migrations, note))


def without_later_repairs(case: ScopeCase, known: tuple[str, ...]) -> ScopeCase:
    """Return a case whose scope has no repairs but the `known` ones, and those that it names."""
    name = case.setup.scope
    later = [it for it in REPAIRS if it not in known and it not in name]
    case = replace(case, setup=replace(case.setup, all_repairs=tuple(REPAIRS)))
    if not (later and has_all_repairs(name)):
        return case
    base, _, settings = name.partition(":")
    # The setting goes first, because the steps of a script have to end its name.
    scope = f"{base}:without={'+'.join(later)}{settings and ','}{settings}"
    note = f"it is taken to be older than {listed(later)}, and is played without that repair"
    setup = replace(case.setup, scope=scope)
    return replace(case, setup=setup, migrations=(*case.migrations, note))
