"""The setting `fixed`, in which Malachi's maintainers say which known bugs they have fixed.

    fixed = ["stale-head:own", "low-horizon", "expired-range:A", "mute-ancestor:ancestors.py"]

These are a fix of their own in their frontend, the fix that we advise, one option of a bug's
report, and their own rules. That file looks like `local_fixes.py`, but each function has the name
of the rule that it replaces. An entry for a bug that the release no longer has only gets a note.

"stale-head:tried" is the fix that we have tried in Malachi. Our model need not have that fix, so
the checks treat it like one of the maintainer's own.
"""

import json
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, fields, replace
from functools import partial
from pathlib import Path

from malachi_model.checker.bugs.bugs import (
    BUGS,
    Bug,
)
from malachi_model.checker.bugs.plan import (
    FIX_ORDER,
    advised_changes,
    bugs_closed_by,
    step_of,
)
from malachi_model.checker.machine.user_code.user_files import UserFiles
from malachi_model.checker.machine.user_code.user_sources import UserSource
from malachi_model.checker.model.malachi.fixes.fix_options import cases_of, options_of
from malachi_model.checker.rules.rules import COMPOSITE, RAFT, Function, Rules
from malachi_model.checker.rules.todays_rules import todays_rules_with
from malachi_model.checker.support.errors import EndlessRuleError
from malachi_model.checker.support.exits import CommandError, unknown_name
from malachi_model.checker.support.rule_errors import as_rule_error
from malachi_model.checker.support.signatures import signature
from malachi_model.checker.support.wording import DataFileError, listed, unknown
from malachi_model.checker.versions.evidence import note
from malachi_model.reference.local_fixes import LOCAL_FIXES
from malachi_model.reference.releases import NEWEST, Release
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.today_table import CODE_BUGS, REPLACED_BY

RULE_NAMES = COMPOSITE.union(
    rule.name for rule in fields(Rules) if callable(rule.default) or rule.default is None
)
"""The rules that a file may replace."""
OWN_WAY = "own"
TRIED = "tried"
ADVICE = "`malachi-model findings --plan` lists the fixes that we have tried."


@dataclass(frozen=True, eq=False)
class DeclaredFix:
    """One entry of the setting."""

    entry: str
    bug: Bug
    changes: frozenset[str] = frozenset()
    """The names of our local fixes and repairs that it stands for."""
    file: Path | None = None
    functions: dict[str, Function] = field(default_factory=dict)
    """The rules in `file`. Each notes its `label` as evidence when it is called."""

    @property
    def leaves(self) -> Sequence[str]:
        """The cases of its bug that it is not meant to close."""
        return self.bug.leaves if self.bug.name in self.changes else ()

    @property
    def is_own_way(self) -> bool:
        """Whether the fix is only in the maintainer's frontend, in a form that we do not know."""
        return not (self.changes or self.file)

    @property
    def is_tried(self) -> bool:
        """Whether it names the fix that we have tried in Malachi."""
        return self.entry.partition(":")[2].strip() == TRIED

    def as_ours(self) -> DeclaredFix:
        """Return the entry with our smallest fix of its bug in the place of the maintainer's."""
        smallest = next((it.changes for it in options_of(self.bug) if it.changes), ())
        return self if self.changes else DeclaredFix(self.entry, self.bug, frozenset(smallest))


@dataclass(frozen=True)
class DeclaredFixes:
    """All entries of the setting."""

    entries: tuple[DeclaredFix, ...] = ()
    outside: frozenset[str] = frozenset()
    """The bugs whose fixes also change code outside the frontend: the setting `outside`."""
    release: Release = NEWEST
    """The release that the fixes are made in."""
    closed: tuple[DeclaredFix, ...] = ()
    """The entries whose bugs that release does not have. They are not among `entries`."""

    def on(self, release: Release) -> DeclaredFixes:
        """Return the same setting for a release."""
        declared = (*self.entries, *self.closed)
        entries = tuple(fix for fix in declared if fix.bug.is_in(release))
        closed = tuple(fix for fix in declared if fix not in entries)
        return replace(self, entries=entries, release=release, closed=closed)

    def _with_only(self, entries: Iterable[DeclaredFix]) -> DeclaredFixes:
        return DeclaredFixes(tuple(entries)).on(self.release)

    def __bool__(self) -> bool:
        """Return whether any bug is declared fixed."""
        return bool(self.entries)

    @property
    def own(self) -> list[DeclaredFix]:
        """The entries that name a file."""
        return [fix for fix in self.entries if fix.file]

    @property
    def own_ways(self) -> list[DeclaredFix]:
        """The entries such as `stale-head:own`."""
        return [fix for fix in self.entries if fix.is_own_way]

    @property
    def ours(self) -> DeclaredFixes:
        """The same entries, with our smallest fix in the place of each of the maintainer's."""
        return self._with_only(fix.as_ours() for fix in self.entries)

    @property
    def without_frontend(self) -> DeclaredFixes:
        """The entries for a check that runs no frontend, and so no fix that is only there.

        Ours stands in for such a fix only if another entry needs it. Alone, ours may do harm.
        """
        steps = (step_of(fix.bug) for fix in self.entries if not fix.is_own_way)
        needed = frozenset[str]().union(*(step.after for step in steps if step))
        entries = (
            fix.as_ours() if fix.is_own_way else fix
            for fix in self.entries
            if not fix.is_own_way or fix.as_ours().changes & needed
        )
        return replace(self, entries=tuple(entries))

    @property
    def around(self) -> DeclaredFixes:
        """The entries that our callers, stores and control plane get, around a user's frontend."""
        return self._with_only(
            it for it in self.entries if it.file or (it.changes and it.bug.name in self.outside)
        )

    @property
    def changes(self) -> frozenset[str]:
        """Our changes. If one builds on a local fix, their own fix of that bug takes its place."""
        ours = frozenset[str]().union(*(fix.changes for fix in self.entries))
        return ours.difference(fix.bug.name for fix in self.entries if not fix.changes)

    @property
    def covered(self) -> frozenset[str]:
        """Our changes, and the local fixes of the code that one of them has replaced."""
        changes = self.changes
        return changes.union(bug for bug in CODE_BUGS if changes & {*REPLACED_BY.get(bug, ())})

    @property
    def repairs(self) -> tuple[str, ...]:
        """The repairs among our changes."""
        return tuple(name for name in REPAIRS if name in self.changes)

    @property
    def bugs(self) -> tuple[str, ...]:
        """The named bugs that are fixed in full, and then the others that the changes close."""
        named = (fix.bug.name for fix in self.entries if not fix.leaves)
        others = (bug for bug in bugs_closed_by(self.covered) if BUGS[bug].is_in(self.release))
        return tuple(dict.fromkeys((*named, *others)))

    @property
    def partial(self) -> list[DeclaredFix]:
        """The entries whose bug stays open."""
        return [fix for fix in self.entries if fix.bug.name not in self.bugs]

    @property
    def cases(self) -> dict[str, str]:
        """The cases whose harm has to end, each with its bug."""
        cases = {case: bug for bug in self.bugs for case in cases_of(BUGS[bug], self.release)}
        for fix in self.partial:
            shown = cases_of(fix.bug, self.release)
            cases |= {case: fix.bug.name for case in shown if case not in fix.leaves}
        return cases

    @property
    def setting(self) -> str:
        """The line of the configuration."""
        return f"fixed = {json.dumps([fix.entry for fix in self.entries], ensure_ascii=False)}"

    @property
    def title(self) -> str:
        """How a verdict names the combination."""
        return f"fixed: {', '.join(fix.entry for fix in self.entries) or 'nothing'}"

    def rules(self, further: frozenset[str] = frozenset()) -> Rules:
        """Return the release's rules with these fixes and `further` ones, and each file once."""
        own = {str(fix.file): fix.functions for fix in self.own}
        return todays_rules_with(self.changes | further, own, self.release)

    def with_advised_fix(self, bug: Bug) -> DeclaredFixes:
        """Return these fixes with the entry for one more bug."""
        added = DeclaredFix(bug.name, bug, frozenset(advised_changes(bug)))
        return self._with_only((*self.entries, added))

    def with_entries(self, entries: Iterable[str]) -> DeclaredFixes:
        """Return these fixes with more of ours. Each replaces any older entry of its bug."""
        added = read_fixes([*entries], Path(), self.release)
        declared = (*self.entries, *added.entries, *added.closed)
        return self._with_only({fix.bug.name: fix for fix in declared}.values())

    def without_own_ways(self, entries: Iterable[str]) -> list[str]:
        """Return those of some advised entries whose bugs are not fixed in the user's own way."""
        own = {fix.bug.name for fix in self.own_ways}
        return [entry for entry in entries if entry.partition(":")[0] not in own]

    def incomplete_steps(self) -> list[str]:
        """Return a warning for each step of the order of which these fixes have only a part."""
        return [
            f"Without {listed(missing)}, {listed(made)} may do harm: release them together."
            for step in FIX_ORDER
            if (made := [name for name in step.changes if name in self.changes])
            and (missing := [name for name in step.changes if name not in self.ours.covered])
        ]

    def without_file(self, file: Path | None) -> DeclaredFixes:
        """Return the same claims, but with no rules in one of the files."""
        return self._with_only(
            DeclaredFix(fix.entry, fix.bug, file=file) if fix.file == file else fix
            for fix in self.entries
        )

    @contextmanager
    def blaming_files(self, *unrelated: type[Exception]) -> Iterator[None]:
        """Turn an error of the model into a CommandError about the maintainer's functions."""
        try:
            yield
        except (Exception, SystemExit, EndlessRuleError) as error:
            is_unrelated = isinstance(error, (CommandError, DataFileError, MemoryError, *unrelated))
            if is_unrelated or not self.own:
                raise
            rule = as_rule_error(error)
            if rule is not None and rule.path in {str(fix.file) for fix in self.own}:
                raise CommandError(str(rule)) from None
            # A wrong result fails only where it is used.
            suspects = listed([label(fix.file, signatures(fix.functions)) for fix in self.own])
            raise CommandError(
                f"check the arguments and the result of {suspects}:"
                f" the model fails with {type(error).__name__}: {error}"
            ) from None

    def as_json(self) -> dict[str, object]:
        """Return the field `fixed` of a JSON report."""
        return {
            "entries": [fix.entry for fix in self.entries],
            "changes": sorted(self.changes),
            "bugs": list(self.bugs),
            "next": ADVICE,
        }

    def lines(self) -> list[str]:
        """Return what each entry stands for, and which further bugs that closes."""
        lines = []
        for fix in self.entries:
            if fix.file:
                lines.append(f"Fixed: {fix.bug.name}, by {listed([*fix.functions])} in {fix.file}.")
            elif fix.is_tried:
                lines.append(f"Fixed: {fix.bug.name}, by the fix that we have tried in Malachi.")
            elif fix.is_own_way:
                lines.append(f"Fixed: {fix.bug.name}, in your own way.")
            else:
                changes = listed(sorted(fix.changes & self.changes))
                lines.append(f"Fixed: {fix.entry}, by our changes: {changes}.")
            if fix in self.partial:
                lines.append(f"{fix.bug.name} stays open: {fix.bug.open_cases}.")
        named = {fix.bug.name for fix in self.entries}
        if others := [bug for bug in self.bugs if bug not in named]:
            lines.append(f"These changes also fix {listed(others)}.")
        return lines + self.notes() + self.incomplete_steps()

    def notes(self) -> list[str]:
        """Return a line on each entry whose bug the release does not have."""
        return [
            f'Note: Malachi fixed {fix.bug.name} in {fix.bug.fixed_in}, so "{fix.entry}" in `fixed`'
            " has no effect."
            if fix.bug.fixed_in
            else f"Note: Malachi {self.release.version} does not have {fix.bug.name} yet."
            for fix in self.closed
        ]


NO_FIXES = DeclaredFixes()


def read_fixes(entries: Sequence[str], folder: Path, release: Release = NEWEST) -> DeclaredFixes:
    """Parse the setting, and load its files from `folder`. Raises CommandError."""
    fixes: dict[str, DeclaredFix] = {}
    files = UserFiles()
    for entry in entries:
        name, colon, choice = (part.strip() for part in entry.partition(":"))
        if name.endswith(".py"):
            raise CommandError(f'say which bug this file fixes: write "BUG:{name}"')
        if name not in BUGS:
            if needing := [bug.name for bug in BUGS.values() if name in bug.repairs]:
                raise CommandError(f'{name} is a repair: name its bug, such as "{needing[0]}"')
            raise unknown_name("bug", name, BUGS, "malachi-model findings")
        if name in fixes:
            raise CommandError(f"{name} is named twice: keep one entry")
        bug = BUGS[name]
        if choice.endswith(".py"):
            file = folder / choice
            fixes[name] = DeclaredFix(entry, bug, file=file, functions=_rules_in(file, bug, files))
        elif choice == TRIED:
            fixes[name] = _tried_fix(entry, bug)
        elif choice == OWN_WAY or (bug.fixed_in and not (colon or advised_changes(bug))):
            fixes[name] = DeclaredFix(entry, bug)
        else:
            fixes[name] = DeclaredFix(entry, bug, _our_changes(bug, choice if colon else None))
    return DeclaredFixes(tuple(fixes.values())).on(release)


def _tried_fix(entry: str, bug: Bug) -> DeclaredFix:
    """Return an entry such as `stale-head:tried`. Raises CommandError."""
    if bug.tried is None:
        raise CommandError(f'we have tried no fix of {bug.name}: write "{bug.name}:{OWN_WAY}"')
    if bug.tried.is_partial:
        raise CommandError(f"our tried fix leaves a part of {bug.name}: leave out its entry")
    return DeclaredFix(entry, bug)


def _our_changes(bug: Bug, letter: str | None) -> frozenset[str]:
    """Return the changes of one option, or else of the advised fix."""
    options = {option.letter: option.changes for option in options_of(bug) if option.changes}
    changes = advised_changes(bug) if letter is None else options.get(letter.upper(), ())
    if changes:
        return frozenset(changes)
    lacking = "complete fix" if letter is None else f"option {letter!r}"
    forms = " or ".join(f'"{bug.name}:{choice}"' for choice in (*options, OWN_WAY, "FILE.py"))
    raise CommandError(f"our model has no {lacking} of {bug.name}: write {forms}, or leave it out")


def label(file: Path | None, rule: str) -> str:
    """Return the name of one function of a maintainer's file."""
    return f"{rule} in {file}"


def signatures(rules: Iterable[str]) -> str:
    """Return how a file declares some rules, such as `durable_mark(original, segment, answers)`."""
    declared = []
    for name in rules:
        rule = getattr(RAFT, name)
        parameters = signature(rule).parameters if rule else ["..."]
        declared.append(f"{name}({', '.join(['original', *(p.lstrip('_') for p in parameters)])})")
    return listed(declared)


def _where_to_begin(bug: Bug) -> str:
    """Return the rules that have a bug, or that our smallest fix of it changes."""
    of_repairs = [rule for repair in bug.repairs for rule in REPAIRS[repair].changes]
    for changed in (LOCAL_FIXES.get(bug.name, ()), CODE_BUGS.get(bug.name, ()), of_repairs):
        if rules := sorted(RULE_NAMES.intersection(changed)):
            return f"our fix of {bug.name} changes {signatures(rules)}"
    return f"`python -m inspect {Rules.__module__}:Rules` lists the rules"


def _rules_in(file: Path, bug: Bug, files: UserFiles) -> dict[str, Function]:
    """Return the rules that a file defines. Raises CommandError."""
    source = UserSource(files.load(file))
    if checks := [name for name, _ in source.collections()]:
        raise CommandError(f"{file}: {checks[0]} would not be checked: give it to --invariant")
    functions: dict[str, Function] = {}
    for name, value in source.functions.items():
        if not source.is_exported(name) and name not in RULE_NAMES:
            continue
        if not source.is_written_here(value):
            if name in RULE_NAMES and name not in source.used:
                raise CommandError(
                    f"{file} only imports {name}: define that rule there, and call it"
                )
            continue
        if name not in RULE_NAMES:
            # A mistyped rule must not pass for a helper.
            reason = unknown("rule", name, sorted(RULE_NAMES))
            raise CommandError(
                f"{file}: {reason} (begin a helper's name with _; {_where_to_begin(bug)})"
            )
        functions[name] = partial(_call_noted, label(file, name), value)
    if not functions:
        raise CommandError(f"{file} defines no rule: {_where_to_begin(bug)}")
    return functions


def _call_noted(name: str, function: Function, *given: object) -> object:
    note(name)
    return function(*given)
