"""Finds which promise to users (invariant of harm) each defect breaks: see `defect_harms.toml`."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import cache

from malachi_model.checker.invariants.bindings import all_invariants
from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.model.malachi.scopes.naming import is_fixed_script
from malachi_model.checker.model.scopes.scopes import SCOPES
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.search.chosen_invariants import judged_by
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.spec.laws import harm

HARMS = frozenset(
    name for name, invariant in all_invariants().items() if invariant.__module__ == harm.__name__
)
"""The names of the invariants of harm, which state what users are promised."""

CLIENT_SCOPES = tuple(
    each.name
    for each in SCOPES
    if each.level is Level.QUICK and each.is_small and is_fixed_script(each.name)
)
"""The names of the small default scopes in which clients follow a fixed script."""


@cache
def _harm_entries() -> Mapping[str, Mapping[str, str]]:
    return shipped_toml("malachi_model.checker.model.scopes", "defect_harms.toml")


def why_harmless(defect: Defect) -> str:
    """Return the reason in `defect_harms.toml` why a defect harms no user, or an empty string."""
    return _harm_entries()["harmless"].get(defect.name, "")


def witness_of(invariant: str) -> tuple[str, str]:
    """Return (defect name, scope name) of the listed example that breaks an invariant."""
    fault, _, scope = _harm_entries()["witness"][invariant].partition(" in ")
    return fault, scope


def witness_defects(invariant: str) -> Iterator[Defect]:
    """Yield the listed example defect for `invariant`, if a search shows that it breaks
    `invariant`.

    The yielded copy has the scope of that search, and the length of its counterexample.
    """
    name, scope = witness_of(invariant)
    fault = replace(DEFECTS_BY_NAME[name], scope=scope, caught_by=invariant)
    if trace := search(fault.build()).trace:
        yield replace(fault, steps=len(trace.moves))


def scopes_with_harm(defect: Defect) -> list[str]:
    """Return the scripts that `defect_harms.toml` lists for a defect."""
    return [it for it, names in _harm_entries()["shown"].items() if defect.name in names.split()]


def find_harm(defect: Defect, *, is_quick: bool = False) -> tuple[str, Trace] | None:
    """Search for a scope in which a defect harms users; return it with a trace, or None.

    With `is_quick`, only the scopes that `defect_harms.toml` lists for the defect are searched.
    """
    listed = scopes_with_harm(defect)
    for scope in listed if is_quick else dict.fromkeys([*listed, *CLIENT_SCOPES]):
        report = search(judged_by(defect.put_into(scope), HARMS))
        if report.stopped_by is not None:
            raise KeyboardInterrupt
        if report.trace is not None:
            return scope, report.trace
    return None
