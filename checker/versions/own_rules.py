"""The rules of a user's files, which `check --with` puts in force for the time of one command.

Such a file is checked like an edit of `reference`, and an edit holds for the whole process: every
model, experiment and report runs it. So whoever builds a protocol's rules passes them through
`OWN.apply`. A new process has no such rules, which suits the one that plays the recorded rules.
"""

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from typing import Any

from malachi_model.checker.versions.patching import Patch, replaced


def _unchanged(rules: Any) -> Any:  # noqa: ANN401 - the models define `Rules`
    return rules


@dataclass
class OwnRules:
    """What is in force. `overrides/rule_files.py` patches the attributes."""

    files: tuple[str, ...] = ()
    edits: tuple[Any, ...] = ()
    """An `Edit` with the place of each function that replaces a rule."""
    undone: Mapping[str, Callable[..., Any]] = field(default_factory=dict)
    """What runs in the place of those functions while a report looks at the old code."""
    apply: Callable[[Any], Any] = _unchanged
    """Returns a protocol's rules with the user's functions."""
    apply_anew: Callable[[Any], Any] = _unchanged
    """The same without a cache."""

    @property
    def options(self) -> list[str]:
        """The words that a command needs in order to repeat a result."""
        return [word for file in self.files for word in ("--with", file)]


OWN = OwnRules()


def without_own_rules() -> AbstractContextManager[None]:
    """Return a block in which rules are built without the user's functions."""
    return replaced([Patch(OWN, "apply", _unchanged)])


def with_fresh_copies() -> AbstractContextManager[None]:
    """Return a block in which each model gets new copies of the user's functions.

    A copy has the globals of the moment when it was made, and a symbolic search patches those.
    """
    return replaced([Patch(OWN, "apply", OWN.apply_anew)])
