"""The default scopes in which a seeded fault should show."""

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.model.scopes.scopes import SCOPES
from malachi_model.checker.scope_files.name_parts import parse_name
from malachi_model.extensions.archive.scopes.naming import kind_named


def defaults_for(fault: Defect) -> list[Scope]:
    """The counted variant of the fault's scope in `raft`, then its kind in the other mode."""
    own, kind = (parse_name(fault.scope).base, kind_named(fault.scope))
    default = [each for each in SCOPES if each.is_counted]
    twins = [each for each in default if each.mode == "raft" and parse_name(each.name).base == own]
    others = (each for each in default if each.mode == "authoritative")
    return twins + [each for each in others if kind_named(each.name) == kind]
