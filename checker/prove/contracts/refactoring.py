"""Decides whether all edits since the recorded proof leave the rules' behaviour as it was."""

import ast
from collections.abc import Mapping

from malachi_model.checker.prove.contracts.record import Record, module_named
from malachi_model.checker.prove.contracts.same_function import Version, is_same
from malachi_model.checker.versions.definitions import (
    Definition,
    hash_of_text,
    stripped_definitions,
)
from malachi_model.checker.versions.recorded_rules import recorded_sources, sources_before_last_edit

Definitions = Mapping[str, Definition]


def is_refactoring(record: Record) -> bool:
    """Whether each edited function can replace the proved one, and nothing else has changed."""
    if not all(map(record.shows_in_calls, record.edited_rules)):
        return False
    for module in {name.partition(".")[0] for name in record.edited_rules}:
        prefix, loaded = f"{module}.", module_named(module)
        old, new = versions_of(record, module)
        if loaded is None or len(old) != sum(name.startswith(prefix) for name in record.known):
            return False
        gone = old.keys() - new.keys()
        nodes = (node for it in record.definitions.values() for node in ast.walk(it.node))
        if gone and any(isinstance(node, ast.Attribute) and node.attr in gone for node in nodes):
            return False  # another module may still use it
        if not is_same_module(old, new, vars(loaded)):
            return False
    return True


def versions_of(record: Record, module: str) -> tuple[Definitions, Definitions]:
    """Return a module's proved definitions whose source still exists, and its current ones."""
    current = {
        name.partition(".")[2]: it
        for name, it in record.definitions.items()
        if name.startswith(f"{module}.")
    }
    texts = (it.get(f"{module}.py", b"") for it in (recorded_sources(), sources_before_last_edit()))
    earlier = (stripped_definitions(text.decode("utf-8-sig"), is_typed=True) for text in texts)
    proved = {
        name: definition
        for version in (*earlier, current)
        for name, definition in version.items()
        if record.known.get(f"{module}.{name}") == hash_of_text(definition.form)
    }
    return proved, current


def is_same_module(old: Definitions, new: Definitions, namespace: Mapping[str, object]) -> bool:
    """Whether a module's new definitions, which have made `namespace`, can replace its old ones."""
    unshared = old.keys() ^ new.keys()
    if not all(name.isidentifier() and _is_inert({**old, **new}[name]) for name in unshared):
        return False
    if any(_names_in(it.node) & (unshared - new.keys()) for it in new.values()):
        return False
    for name in old.keys() & new.keys():
        before, after = old[name].node, new[name].node
        if old[name].form == new[name].form:
            if _names_in(after) & unshared:
                return False
            continue
        if "." in name or not (
            isinstance(before, ast.FunctionDef) and isinstance(after, ast.FunctionDef)
        ):
            return False
        # A helper that both modules have is inlined if only one version of this function calls it.
        choices = unshared, unshared | (_names_in(before) ^ _names_in(after))
        if not any(
            is_same(before, _version(old, it, namespace), after, _version(new, it, namespace))
            for it in choices
        ):
            return False
    return True


def _names_in(code: ast.AST) -> set[str]:
    return {node.id for node in ast.walk(code) if isinstance(node, ast.Name)}


def _is_inert(definition: Definition) -> bool:
    """Whether a definition only binds its name when its module is loaded."""
    if isinstance(node := definition.node, ast.FunctionDef):
        head = (it for part in (node.args, node.returns) if part for it in ast.walk(part))
        return not node.decorator_list and not any(
            isinstance(it, ast.Call | ast.NamedExpr) for it in head
        )
    packages = "malachi_model.", "collections.", "typing."
    return definition.is_import and definition.declared.startswith(packages)


def _version(module: Definitions, inlined: set[str], namespace: Mapping[str, object]) -> Version:
    nodes = {name: module[name].node for name in inlined & module.keys()}
    return Version(
        namespace, {name: it for name, it in nodes.items() if isinstance(it, ast.FunctionDef)}
    )
