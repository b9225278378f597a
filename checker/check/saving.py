"""Writes the runs that a check has found to the folder of `--out`."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.protocols.protocols import protocol_of
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import complain, replace_file
from malachi_model.checker.support.verdicts import Untested


@dataclass
class OutFolder:
    """That folder. A file that cannot be written ends nothing, and is told in the verdict."""

    path: Path
    problems: list[str] = field(default_factory=list)
    _stems: set[str] = field(default_factory=set)

    def write(self, save: Callable[[Path], object]) -> bool:
        """Call a function with the folder's path, and return whether it could write."""
        try:
            save(self.path)
        except CommandError as error:
            self.problems.append(str(error))
            return False
        return True

    def write_text(self, name: str, text: str) -> Path | None:
        """Write one file, and return its path if that has worked."""
        is_written = self.write(lambda folder: replace_file(folder / name, text))
        return self.path / name if is_written else None

    def new_stem(self, name: str) -> str:
        """Return a file name, without a suffix, that this check has not used."""
        from malachi_model.checker.report.malachi.runs import counterexamples  # noqa: PLC0415 - slow to import

        return counterexamples.unused_stem(counterexamples.safe_file_stem(name), self._stems)

    def save_case(self, name: str, scope: Scope, trace: Trace) -> None:
        """Write a counterexample in every format that its protocol has."""
        from malachi_model.checker.report.malachi.runs.counterexamples import safe_file_stem  # noqa: PLC0415 - slow to import

        stem = self.new_stem(name)
        title = name if stem == safe_file_stem(name) else stem
        self.write(lambda path: protocol_of(scope).save_counterexample(path, title, scope, trace))

    def draw(self, stem: str, scope: Scope, trace: Trace, *, is_violation: bool = True) -> None:
        """Write a run of the machine as a diagram."""
        from malachi_model.checker.report.malachi.runs.counterexamples import save_diagram  # noqa: PLC0415 - slow to import
        from malachi_model.checker.report.malachi.runs.malachi_stories import story_of  # noqa: PLC0415 - as above

        story = story_of(scope, scope.build(), trace)
        self.write(lambda path: save_diagram(path, stem, story, is_violation=is_violation))

    def draw_only(
        self, name: str, scope: Scope, trace: Trace, what: str, *, is_violation: bool = True
    ) -> None:
        """Draw a run of the machine, and say `what` it has that a case cannot hold."""
        self.draw(stem := self.new_stem(name), scope, trace, is_violation=is_violation)
        complain(f"{stem} is drawn, but not saved as a case: a case cannot hold {what}")

    def items(self) -> Iterator[Untested]:
        """Yield an item for each file that is missing."""
        return (Untested("the saved runs", it, Exit.USAGE) for it in dict.fromkeys(self.problems))
