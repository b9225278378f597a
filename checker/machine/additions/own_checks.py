"""Finds the functions that an option such as `--invariant FILE.py[:NAME]` means."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from malachi_model.checker.machine.additions.experiment_files import MESSAGE_LISTS
from malachi_model.checker.machine.user_code.user_files import UserFiles
from malachi_model.checker.machine.user_code.user_sources import (
    CHECKS,
    OF_STEP,
    Function,
    UserSource,
    parameters_of,
    refuse_namesakes,
)
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.wording import unknown

Forms = Sequence[tuple[str, ...]]


@dataclass
class OwnChecks:
    """The functions that one option has been given."""

    forms: Forms
    """The parameters that they may have."""
    files: UserFiles
    functions: dict[str, Function] = field(default_factory=dict)
    at_rest: dict[str, Function] = field(default_factory=dict)
    """Those of a list `AT_REST`, which only settled states have to keep."""
    left_out: dict[str, str] = field(default_factory=dict)
    """What looks like a check, but is not run, with the reason."""

    def add(self, value: str) -> None:
        """Add what `FILE.py:NAME` or `FILE.py` means. Raises CommandError or RuleError."""
        file, _, chosen = (value, "", "") if value.endswith(".py") else value.rpartition(":")
        source = UserSource(self.files.load(Path(file)))
        found = vars(source.module).get(chosen)
        if not chosen:
            self._add_file(source)
        elif isinstance(found, list | tuple | set | frozenset) and found:
            self._add_list(source, chosen)
        elif callable(found) and not isinstance(found, type):
            self._add_function(source, chosen, found, self.functions)
        else:
            raise CommandError(f"{file}: {unknown('function', chosen, source.functions)}")
        for name in self.functions.keys() & self.left_out.keys():
            del self.left_out[name]

    def _add_file(self, source: UserSource) -> None:
        names = vars(source.module)
        if acting := [
            name for name in ("SPONTANEOUS", *MESSAGE_LISTS, "LEADS_TO", "RULES") if name in names
        ]:
            raise CommandError(
                f"{source.path} has {acting[0]}: give it to --with, or name one of its functions"
            )
        count, has_lists = len(self._taken()), False
        for name, members in source.collections():
            if isinstance(names[name], list | tuple | set | frozenset) and source.is_exported(name):
                self._add_list(source, name)
                has_lists = True
            else:
                reason = "only the file's own functions and lists are checked"
                self.left_out |= {
                    key: reason for key, it in members.items() if it not in names.values()
                }
        for name, function in source.functions.items():
            is_own = source.is_written_here(function)
            if function in self._taken() or not (is_own or parameters_of(function) in CHECKS):
                continue
            if not source.is_exported(name):
                reason = "it is not in __all__"
            elif name in source.used and (has_lists or not is_own) and "__all__" not in names:
                reason = "the file calls it, and so it is taken for a helper"
            else:
                self._add_function(source, name, function, self.functions)
                continue
            if parameters_of(function) in CHECKS:
                self.left_out[name] = reason
        if len(self._taken()) == count and not any(
            it in self._taken() for it in source.functions.values()
        ):
            raise CommandError(
                f"{source.path} has no public function: write one with the parameter `state`"
            )

    def _taken(self) -> list[Function]:
        return [*self.functions.values(), *self.at_rest.values()]

    def _add_list(self, source: UserSource, listing: str) -> None:
        is_at_rest = listing == "AT_REST" and OF_STEP in self.forms
        for name, function in source.named(listing, vars(source.module)[listing]):
            if source.is_users(function):  # the machine's own are checked anyway
                self._add_function(
                    source, name, function, self.at_rest if is_at_rest else self.functions
                )

    def _add_function(
        self, source: UserSource, name: str, function: Function, found: dict[str, Function]
    ) -> None:
        refuse_namesakes(source.module, name)
        if parameters_of(function) not in self.forms:
            forms = "the one parameter `state`" + ", or `before` and `after`" * (
                OF_STEP in self.forms
            )
            raise CommandError(
                f"{source.path}: {name} must have {forms} (begin a helper's name with _)"
            )
        if found.setdefault(name, function) is not function:
            raise CommandError(f"{source.path}: {name} is given twice: rename one, or leave it out")
