"""The types that describe a scope: its name, its recorded size and its check level."""

import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from malachi_model.checker.machine.settings.budgets import MachineSettings
from malachi_model.checker.scope_files.scope_levels import Level, Size
from malachi_model.checker.search.model import Model, Parts
from malachi_model.checker.versions.own_rules import OWN

if TYPE_CHECKING:
    from malachi_model.checker.search.report import Limits


SMALL_STATES = 50_000
MODERATE_STATES = 2_000_000
"""The largest number of states for which a search gains little from several cores.

Such a search spends most of its time in the rules, which run on one core.
"""


@dataclass(frozen=True, slots=True)
class Scope:
    """A named model to search, with its purpose, its recorded size
    and its known counterexamples.
    """

    name: str
    sentence: str
    """The purpose of the scope, in one sentence."""
    build: Callable[..., Model]
    """Returns its model. Only `build_with` passes it an argument."""
    size: Size | None = None
    """The size that a complete search must find; None if no size is recorded."""
    level: Level | None = None
    """The quickest check level that includes the scope; None if it is searched only by name."""
    show: Callable[[Parts], Parts] = dict
    """Formats a state for people to read."""
    needs: Mapping[str, str] = field(default_factory=dict)
    """For each bound of the scope, such as its number of batches, why it cannot be smaller.

    The reason names the defect, known counterexample or invariant that a smaller bound would miss.
    """

    mode: str | None = None
    """The mode, `raft` or `authoritative`; None for a model in which frontends have no views."""
    findings: tuple[str, ...] = ()
    """The known counterexamples that occur in the scope.

    A complete search must encounter each of them.
    """

    without: tuple[str, ...] = ()
    """The invariants that the user asked to leave out."""
    is_target: bool = False
    """Whether it runs the roles of the target protocol."""
    is_archived: bool = False
    """Whether it is a scope of the small models."""
    first: tuple[str, ...] = ()
    """The lines of the run that has built its initial state, where a report has to show them."""
    again: str = ""
    """The command that shows it again, if `check` cannot."""
    file: str = ""
    """The user's file that defines it; empty for the listed scopes and their variants."""
    confirm: Callable[[tuple[str, ...], Limits], None] | None = None
    """Called with `without` if a file's scope holds. Raises if one of its faults never happens."""
    script: Any = None
    """The `Script` of a scope of the cluster model, from which a counterexample can be shrunk."""
    is_uncut: bool = False
    """Whether it is for the covering search, which uses one core and has no recorded size."""
    is_generated: bool = False
    """Whether it is a combination from `generated.toml`."""
    default_limit: int | None = None
    """After how many states a check gives it up, unless the user has named it."""
    wants_counts: bool = False
    """Whether it asks to be counted although the default check leaves it out."""
    machine: MachineSettings | None = None
    """Its settings, if it searches the machine."""
    full_name: str = ""
    """For a budget in a file, the name that means the same without that file."""
    options: tuple[str, ...] = ()
    """The words of the command line that have added invariants to it."""

    def build_with(self, numbers: Mapping[str, int]) -> Model:
        """Return the model of a budget with other constants, which may be symbolic."""
        return self.build(numbers=numbers)

    def changed_by(self, change: Callable[[Model], Model]) -> Scope:
        """Return this scope with a change of its model, such as a further invariant."""
        return replace(self, build=partial(_changed, self.build, change))

    @property
    def extension(self) -> str:
        """The name of its protocol if an extension adds that; empty for Malachi's protocols."""
        return "target" if self.is_target else ""

    @property
    def command(self) -> str:
        """The command line that searches this scope."""
        if self.again:
            return self.again
        argument = shlex.join([self.argument_for(self.name), *self.options, *OWN.options])
        return " --without ".join((f"malachi-model check {argument}", *self.without))

    def argument_for(self, name: str) -> str:
        """Return what a command has to be given for this scope, or for a variant of this name."""
        return f"{self.file}:{name}" if self.file else name

    @property
    def needs_its_goals(self) -> bool:
        """Whether it passes only if each goal is reached.

        The goals of any other scope were written for a listed one, and may not fit its bounds.
        """
        return self.is_target or self.machine is not None or self.size is not None

    @property
    def is_counted(self) -> bool:
        """Whether the project records how often each invariant applies in it.

        That holds for the default scopes, and for the deep ones that take only seconds. Together
        they meet the precondition of nearly every invariant.
        """
        return self.level is Level.QUICK or self.wants_counts

    @property
    def is_one_run(self) -> bool:
        """Whether its script lists every step, so that it has only one run."""
        return bool(self.script and self.script.steps)

    @property
    def is_small(self) -> bool:
        """Whether the recorded size is small enough to search within a second or two."""
        return self.size is not None and self.size.states < SMALL_STATES

    @property
    def is_moderate(self) -> bool:
        """Whether the scope is small enough to search on one core, in parallel with others."""
        if self.is_uncut:
            return self.is_generated or self.level is Level.QUICK
        return self.size is not None and self.size.states < MODERATE_STATES

    def is_searched_at(self, level: Level) -> bool:
        """Return whether a check of the given level searches this scope."""
        levels = tuple(Level)
        return self.level is not None and levels.index(self.level) <= levels.index(level)


def _changed(
    build: Callable[..., Model], change: Callable[[Model], Model], **given: object
) -> Model:
    return change(build(**given))
