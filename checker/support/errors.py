"""The errors of a search, which `exits` turns into exit codes."""

from collections.abc import Iterator
from typing import NamedTuple

MOST_STEPS = 100


class FailedRun(NamedTuple):
    """The run that leads to an error of the model."""

    where: str
    """The scope, seed or case that it belongs to."""
    steps: tuple[str, ...]
    """Its steps in words. The error occurs in the last one."""

    def lines(self) -> Iterator[str]:
        """Yield a heading, and the numbered steps; of a long run, only the last ones."""
        yield f"The run that leads there, in {self.where}:"
        numbered = [f"{number:>2}. {step}" for number, step in enumerate(self.steps, 1)]
        if len(numbered) > MOST_STEPS:
            yield "    ..."
        yield from numbered[-MOST_STEPS:]
        yield "    ^ the error occurs in this step"


class ModelError(Exception):
    """The model is written incorrectly: it breaks a requirement of `checker.search.model`.

    The message names the step or invariant.
    """

    run: FailedRun | None = None
    step: str = ""
    """The name of the step in which a model function raised, if it did."""
    arguments: tuple[object, ...] | None = None
    """The values that this step read, if its own rule raised."""


class RuleError(ModelError):
    """A rule, an invariant or a scope misbehaves at a known place. That is the user's error."""

    def __init__(
        self, said: str, path: str | None = None, line: int | None = None, function: str = ""
    ) -> None:
        super().__init__(said)
        self.path, self.line, self.function = path, line, function

    def __str__(self) -> str:
        """Return the message on one line, after its place."""
        place = ":".join(str(each) for each in (self.path, self.line) if each)
        return " ".join(f"{place}{place and ':'} {self.args[0]}".split())


class EndlessRuleError(BaseException):
    """Raised inside a rule that does not return. A rule's `except Exception` does not catch it."""


class CheckpointError(Exception):
    """The search cannot resume from a checkpoint. The message says why and what to do."""


class InternalError(Exception):
    """The search contradicts itself, so its result cannot be trusted."""


class NoMachineCodeError(Exception):
    """The search cannot be compiled on this machine. The message says why and what to do."""
