"""The default scopes in which a seeded fault should show."""

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.model.malachi.mechanisms.goals import scope_kind
from malachi_model.checker.model.malachi.mechanisms.settings import ScopeSettings
from malachi_model.checker.model.malachi.scopes.name_parts import parse_name
from malachi_model.checker.model.malachi.scopes.naming import settings_named
from malachi_model.checker.model.scopes.scopes import SCOPES


def defaults_for(fault: Defect) -> list[Scope]:
    """The counted variant of the fault's scope in `raft`, then its kind in the other mode."""
    own, kind = (
        parse_name(fault.scope).base,
        scope_kind(settings_named(fault.scope) or ScopeSettings()),
    )
    default = [each for each in SCOPES if each.is_counted]
    twins = [each for each in default if each.mode == "raft" and parse_name(each.name).base == own]
    others = (each for each in default if each.mode == "authoritative")
    return twins + [
        each for each in others if scope_kind(settings_named(each.name) or ScopeSettings()) == kind
    ]
