"""Brings a case that an earlier version saved into today's form, and says what that changed.

A case records in `[world]` what its run was played with. Version 0.9.0 had no such fields, so for
its files we infer them. Each inference that matters adds a sentence to `ScopeCase.migrations`.
"""

from dataclasses import replace

from malachi_model.checker.machine.moves import FAILED, SETTLING
from malachi_model.checker.model.cases.case_types import ScopeCase
from malachi_model.checker.model.malachi.scopes.name_parts import has_all_repairs
from malachi_model.checker.support.wording import listed
from malachi_model.reference.repair_table import REPAIRS

OLD_ADAPTER_RUN = "A run of your frontend. Give it to `check` or `explore`, with --adapter"
OLD_EXCUSE = ". Open bugs do not fail it"


def with_inferred_fields(case: ScopeCase) -> ScopeCase:
    """Return a parsed case with the fields that its description or its last step implies."""
    setup, notes = case.setup, []
    if not setup.is_of_adapter and case.heading.about == OLD_ADAPTER_RUN + OLD_EXCUSE:
        case = replace(case, setup=replace(setup, excuses_open_bugs=True))
        notes.append("with --adapter, open bugs do not fail it, as its description says")
    # This step exists only where an invariant fails at rest, so the run was a counterexample.
    if case.breaks is None and case.violated is None and case.steps[-1].step == SETTLING:
        case = replace(case, violated=str(case.steps[-1].state.get(f"{FAILED}[0]", "")))
        notes.append("it ends in a violation and has no [breaks], so it is a regression test")
    return replace(case, migrations=tuple(notes))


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
