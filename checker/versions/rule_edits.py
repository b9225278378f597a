"""The edit of `reference` since its rules were recorded: what differs, and what that can affect.

For example, `majority` in `values.py` is edited. `RuleEdit` then finds that one definition differs,
and that `store.step` may use it, through other functions. It loads a copy of each version, in which
the edited branches of `majority` have probes. A caller gives the same step to both copies: another
result shows that the edit changes behaviour, and `taken` shows how much of the edit has run.

A *probe* is an inserted call that reports when a branch is taken. A definition's *full name*
includes its module, as in `malachi_model.reference.target.values.Span.end`. Each copy has its own
functions, constants and ordinary methods. But both use today's classes, with their fields and
special methods, and `is_shared` is true of those.
"""

import ast
import re
from collections.abc import Callable, Iterator, Mapping
from functools import cached_property, partial
from typing import Any, NamedTuple

from malachi_model.checker.support.checkouts import MACHINE, module_name
from malachi_model.checker.versions.branches import edited_branches
from malachi_model.checker.versions.declarations import (
    Copies,
    computed_change,
    is_shared,
    is_silent_change,
    text_of,
    without_equal_rows,
)
from malachi_model.checker.versions.definitions import (
    Change,
    Definition,
    definitions,
    definitions_by_name,
    stripped_definitions,
)
from malachi_model.checker.versions.edited_numbers import numbers_in
from malachi_model.checker.versions.edits import Edit, edits_between
from malachi_model.checker.versions.probes import Probe, insert_probes, probes_for
from malachi_model.checker.versions.recorded_rules import (
    current_sources,
    edited_files,
    recorded_sources,
)
from malachi_model.checker.versions.rule_copies import RuleCopy, module_of
from malachi_model.checker.versions.shared_guards import SharedGuards

RULE_ID = re.compile(r"[A-Z]{3}-\d+")


class Declaration(NamedTuple):
    """An edited constant, default or part of a class, with its text in each version."""

    edit: Edit
    before: str
    after: str


class _Version:
    """The source of one version of the rules, and its definitions by their full names."""

    def __init__(self, sources: Mapping[str, bytes]) -> None:
        self.texts = {file: source.decode("utf-8-sig") for file, source in sources.items()}
        self.definitions: dict[str, Definition] = {}
        self.places: dict[str, Edit] = {}
        """The file and the line of each definition, and its name within that file."""
        self.methods: dict[str, str] = {}
        """The bare name of each method, such as `end`, by its full name."""
        for file, text in self.texts.items():
            for name, definition in stripped_definitions(text).items():
                full = f"{module_of(file)}.{name}"
                self.definitions[full] = definition
                self.places[full] = Edit(name, f"reference/{file}", definition.node.lineno)
                # No rule calls a method of the machine, whatever names the two may share.
                is_rule = not self.places[full].path.startswith(MACHINE)
                if is_rule and "." in name and isinstance(definition.node, ast.FunctionDef):
                    self.methods[full] = name.rpartition(".")[2]

    def dependencies(self) -> Iterator[tuple[str, str]]:
        """Yield the edges of the dependency graph: a definition, and one that it may use.

        The graph comes from names alone, so it may have more edges than the real uses.
        """
        for user, definition in self.definitions.items():
            name, module = self.places[user].name, module_name(self.places[user].path)
            if isinstance(definition.node, ast.ImportFrom):
                yield user, definition.declared  # the full name of what is imported
            elif not isinstance(definition.node, ast.ClassDef):
                yield from ((user, used) for used in self._used_in(definition.node, module))
            # Whoever uses a class also uses its fields and special methods.
            if "." in name and is_shared(name, definition):
                yield user.rpartition(".")[0], user

    def _used_in(self, definition: ast.stmt, module: str) -> Iterator[str]:
        """Yield the full name of everything that a definition in this module may refer to."""
        for node in ast.walk(definition):
            if isinstance(node, ast.Name):
                yield f"{module}.{node.id}"
            elif isinstance(node, ast.Attribute):
                # Types are not known here, so it may be any method of this name.
                yield from (full for full, short in self.methods.items() if short == node.attr)
                # It may also be a function of an imported module, as in `store.step`.
                if isinstance(node.value, ast.Name) and (
                    imported := self.definitions.get(f"{module}.{node.value.id}")
                ):
                    yield f"{imported.declared}.{node.attr}"


def used_by_modules(sources: Mapping[str, bytes], prefix: str) -> set[str]:
    """Return the full names of all that the modules with a prefix may use, directly or not.

    The result includes those of their own definitions that use something. The prover asks this to
    learn which code outside the target's folder its proof depends on.
    """
    edges = list(_Version(sources).dependencies())
    found = {user for user, _ in edges if user.startswith(prefix)}
    while more := {used for user, used in edges if user in found} - found:
        found |= more
    return found


class RuleEdit:
    """The difference between two versions of the rules, with a probed copy of each."""

    def __init__(self, recorded: Mapping[str, bytes], current: Mapping[str, bytes]) -> None:
        self.sources = recorded, current
        self._old, self._new = _Version(recorded), _Version(current)
        self.edits = list(self._edits())
        self._edited = {f"{module_name(edit.path)}.{edit.name}": edit for edit in self.edits}
        """The same edits by their full names."""
        self._users: dict[str, set[str]] = {}
        """For each definition, those that may use it directly in either version, by full names."""
        for user, used in (*self._old.dependencies(), *self._new.dependencies()):
            self._users.setdefault(used, set()).add(user)
        self.affected = self._with_users(set(self._edited))
        """The edited definitions, and all that may use them, directly or not."""
        self.taken: set[str] = set()
        """Both copies add the name of each probe that they pass."""
        self.probes: list[Probe] = []
        """The probes of both copies. `_probed_copy` fills this list and `current_probes`."""
        self.current_probes: dict[tuple[str, str], dict[int, Probe]] = {}
        """For the path and name of each edited function, its probes by their branches' numbers."""
        self.guards = SharedGuards(self.taken)
        self.current = self._probed_copy(self._new, self._old)
        self.recorded = self._probed_copy(self._old, self._new)

    def with_own_functions(self, rules: Any) -> Any:  # noqa: ANN401 - the models define `Rules`
        """Return a protocol's rules from the copy `current`. `OwnEdit` adds a user's functions."""
        return rules

    def affects(self, function: Callable[..., object]) -> bool:
        """Whether a function of the reference is edited, or may use something that is."""
        return f"{function.__module__}.{function.__qualname__}" in self.affected

    def edited_functions(self) -> dict[str, Edit]:
        """Return the functions that were changed, added or removed, by their full names."""
        nodes = self._edited_nodes()
        return {name: self._edited[name] for name, it in nodes if isinstance(it, ast.FunctionDef)}

    def words(self) -> set[str]:
        """Return the names of variables, fields and so on in both versions of the edited code."""
        texts = (ast.unparse(node) for _, node in self._edited_nodes())
        return {word for text in texts for word in re.findall(r"\w+", text)}

    def _edited_nodes(self) -> Iterator[tuple[str, ast.stmt]]:
        """Yield each version of each edited definition, after its full name."""
        for name in self._edited:
            for version in (self._old, self._new):
                if name in version.definitions:
                    yield name, version.definitions[name].node

    def users_of(self, name: str) -> set[str]:
        """Return the full names of the definitions that may directly use the one of this name."""
        return self._users.get(name, set())

    def has_edited_caller(self, name: str) -> bool:
        """Whether another edited function may call the one of this full name, directly or not."""
        return not (self._with_users({name}) - {name}).isdisjoint(self.edited_functions())

    def place_of(self, name: str) -> Edit:
        """Return the file and the line of one of today's definitions, given its full name."""
        return self._new.places[name]

    @cached_property
    def is_all_probed(self) -> bool:
        """Whether a call that passes no probe is sure to have the same result in both versions.

        That is so if each changed definition is a function, which has probes, or is shared by both
        copies. An edited constant of a module is neither.
        """
        return all(
            isinstance(new.node, ast.FunctionDef) or is_shared(edit.name, new)
            for name, edit in self._edited.items()
            if name in self._old.definitions and (new := self._new.definitions.get(name))
        )

    @cached_property
    def declarations(self) -> list[Declaration]:
        """The edits that count as a change even if no run differs, as of a constant or a default.

        If there is none, these are the unedited constants whose computed value has changed.
        """
        found = []
        for name, edit in self._edited.items():
            old, new = self._old.definitions.get(name), self._new.definitions.get(name)
            owner = name.rpartition(".")[0]  # its class, if it is a member of one
            is_in_both = owner in self._old.definitions and owner in self._new.definitions
            change = Change(edit.name, old, new)
            if is_silent_change(change, self._copies(edit.path), is_owner_in_both=is_in_both):
                texts = without_equal_rows(text_of(edit.name, old), text_of(edit.name, new))
                found.append(Declaration(edit, *texts))
        return found or list(self._computed_constants())

    def _computed_constants(self) -> Iterator[Declaration]:
        """Yield each constant such as `LIMIT = limit()` that an edited function has changed."""
        unedited = self.affected - self._edited.keys()
        for name, place in self._new.places.items():
            is_constant = isinstance(self._new.definitions[name].node, ast.Assign | ast.AnnAssign)
            may_differ = is_constant and place.name.isidentifier() and name in unedited
            if may_differ and (values := computed_change(place.name, self._copies(place.path))):
                yield Declaration(place, *values)

    def _copies(self, path: str) -> Copies:
        """Return both loaded versions, for questions about the module at this path."""
        return Copies(module_name(path), self.recorded, self.current)

    def numbers(self) -> list[int]:
        """Return the numbers that the edited definitions use in only one of the two versions.

        For example, if `tries > 3` becomes `tries > 5`, they are 3 and 5. Random runs then try
        values near these numbers.
        """
        found: set[int] = set()
        for name, edit in self._edited.items():
            module = module_name(edit.path)
            before, after = (
                numbers_in(version.definitions[name].node, partial(copy.evaluate, module))
                if name in version.definitions
                else set()
                for version, copy in ((self._old, self.recorded), (self._new, self.current))
            )
            found |= before ^ after
        return sorted(found)

    def rule_ids(self) -> list[str]:
        """Return the ids of the rules, such as TGT-8, that the edited functions' docstrings cite.

        For a function that cites none, take the ids of its nearest callers that do.
        """
        cited = {
            f"{module_of(file)}.{name}": RULE_ID.findall(ast.get_docstring(each.node) or "")
            for version in (self._old, self._new)
            for file, text in version.texts.items()
            for name, each in definitions(ast.parse(text).body)
            if isinstance(each.node, ast.FunctionDef)
        }
        edited = set(self._edited)
        citing = frozenset(name for name, rule_ids in cited.items() if rule_ids)
        # Begin at the edited functions. Only if there is none, begin at the constants and classes.
        edited_functions = edited & cited.keys()
        reached = self._with_users(edited_functions or edited, ends=citing)
        found = {rule_id for name in reached & citing for rule_id in cited[name]}
        # Sort by chapter and then by number, so that TGT-9 comes before TGT-10.
        return sorted(found, key=lambda rule_id: (rule_id[:3], int(rule_id[4:])))

    def _edits(self) -> Iterator[Edit]:
        """Yield the definitions that were changed, added or removed, file by file."""
        for file in sorted({*self._old.texts, *self._new.texts}):
            old, new = self._old.texts.get(file, ""), self._new.texts.get(file, "")
            if old != new:
                yield from edits_between(f"reference/{file}", old, new)

    def _with_users(self, names: set[str], ends: frozenset[str] = frozenset()) -> set[str]:
        """Return some definitions together with all that use them, directly or not.

        A definition in `ends` is included if the search reaches it, but its users are not followed.
        """
        found, waiting = set(names), list(names - ends)
        while waiting:
            users = self._users.get(waiting.pop(), set()) - found
            found |= users
            waiting += users - ends
        return found

    def _probed_copy(self, version: _Version, other: _Version) -> RuleCopy:
        """Load one version, with probes on the branches in which it differs from `other`."""
        trees = {file: ast.parse(text) for file, text in version.texts.items()}
        for file, tree in trees.items():
            for name, definition in definitions_by_name(tree).items():
                full, node = f"{module_of(file)}.{name}", definition.node
                if full not in self.affected or not isinstance(node, ast.FunctionDef):
                    continue
                # Remove any cache, because a call that it answers would pass no probe.
                node.decorator_list = [it for it in node.decorator_list if not _is_cache(it)]
                if full in self._edited and not is_shared(name, definition):
                    self._add_probes(node, full, version, other)
        # The copy has to run its own version of each method that the edit may affect.
        methods = {short for full, short in version.methods.items() if full in self.affected}
        return RuleCopy(trees, methods, self.taken)

    def _add_probes(
        self, node: ast.FunctionDef, full: str, version: _Version, other: _Version
    ) -> None:
        """Insert probes for the edited branches into a function of `version`, and list them."""
        edit, is_recorded = self._edited[full], version is self._old
        name = f"{'recorded' if is_recorded else 'current'} {full}"
        call = Probe(name, None, edit.path, node.lineno, edit.name, "never called", is_recorded)
        # The versions are compared without docstrings and annotations. `node` still has those, but
        # its branches have the same numbers.
        stripped, counterpart = version.definitions[full].node, other.definitions.get(full)
        assert isinstance(stripped, ast.FunctionDef)
        branches = edited_branches(stripped, counterpart.node if counterpart else None)
        # A branch that only raises is for cases that must not happen, so no run has to take it.
        probes = probes_for([each for each in branches if not each.is_failure], call)
        self.guards.add(node, probes)
        insert_probes(node, {number: probe.name for number, probe in probes.items()})
        self.probes += probes.values()
        if not is_recorded:
            self.current_probes[edit.path, edit.name] = probes


def _is_cache(decorator: ast.expr) -> bool:
    """Whether a decorator is a cache, such as `@cache` or `@lru_cache(maxsize=8)`."""
    return ast.unparse(decorator).partition("(")[0].endswith("cache")


def rule_edit() -> RuleEdit | None:
    """Return the edit since the rules were recorded. Comments, types and order do not count."""
    if not edited_files():
        return None
    edit = RuleEdit(recorded_sources(), current_sources())
    return edit if edit.edits else None
