"""The last part of the check of a refactoring: it compares the edited functions one by one.

`versions/function_comparison.py` has the method. Here some edit-guided runs are played again, to
supply real arguments, and the result is put into words.

The work is done by a new process with a fixed hash seed. On a made-up input, such as a topic with
overlapping ranges, even a correct rule may depend on the order in which it walks a map.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import NamedTuple

from malachi_model.checker.model.edits.cluster_watcher import NAMES
from malachi_model.checker.model.edits.near_edit import Trial
from malachi_model.checker.overrides.experimenting import TriedChange
from malachi_model.checker.overrides.rule_files import RuleFiles
from malachi_model.checker.protocols.protocols import Protocol
from malachi_model.checker.search.report import collector_paused
from malachi_model.checker.support.errors import InternalError
from malachi_model.checker.support.pool import HASH_SEED, NewPython, Pool, make_calls
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.wording import counted, cut_middle, listed, printable
from malachi_model.checker.versions.function_comparison import (
    Compared,
    Comparison,
    compare_functions,
)
from malachi_model.checker.versions.real_calls import RealCalls
from malachi_model.checker.versions.rule_edits import RuleEdit

WORK_PER_RUN = 12_000
"""The comparison's budget for each edit-guided run of a protocol, so that `--deep` gets more."""
REPLAYED_RUNS = 30
"""How many edit-guided runs supply the real arguments, in all protocols together."""
LONGEST_LINE = 1_200
MOST_INPUTS_SHOWN = 3
"""One difference often shows again in each caller, with ever larger arguments."""


class Task(NamedTuple):
    """All that the comparing process needs to know."""

    sources: tuple[Mapping[str, bytes], Mapping[str, bytes]]
    """The recorded and the edited rules."""
    trials: Mapping[Protocol, Sequence[Trial]]
    """The runs in which edited code ran."""
    work: int
    seed: int
    files: Sequence[str] = ()
    """The user's files of rules."""

    def compare(self) -> Comparison:
        """Do the comparison in this process."""
        own = RuleFiles(TriedChange([*map(Path, self.files)]).experiment) if self.files else None
        with collector_paused(), own.in_force() if own else nullcontext():
            calls = RealCalls(own.as_edit(*self.sources) if own else RuleEdit(*self.sources))
            for protocol, trials in self.trials.items():
                watcher = protocol.watcher(calls.edit)
                for trial in trials:
                    watcher.repeat(trial)
            return compare_functions(calls, self.work, self.seed, NAMES)

    def compare_in_new_process(self) -> Comparison | None:
        """Do the comparison, or return None after an interrupt. Raises InternalError."""
        with Pool(partial(NewPython, make_calls, hash_seed=HASH_SEED, is_quiet=True), 1) as pool:
            answers = dict(pool.map([self.compare], lambda: REQUEST.is_made))
        answer: Comparison | Exception | None = answers.get(0)
        if isinstance(answer, Exception):
            raise InternalError(str(answer))
        return answer


def comparison_lines(comparison: Comparison) -> Iterator[str]:
    """Yield what was compared and what was not, and the inputs that tell the versions apart."""
    if equal := [result for result in comparison.compared if result.difference is None]:
        counts = [f"{it.function.name} ({counted(it.inputs, 'input')})" for it in equal]
        yield f"No difference on real and mutated arguments: {listed(counts)}."
    for heading, functions in (
        ("Compared only through callers", comparison.through_callers),
        ("Not compared on mutated arguments", comparison.untested),
    ):
        if functions:
            yield f"{heading}: {listed([function.name for function in functions])}."
    differing = [result for result in comparison.compared if result.difference is not None]
    for result in differing[:MOST_INPUTS_SHOWN]:
        yield from difference_lines(result)
    if others := [result.function for result in differing[MOST_INPUTS_SHOWN:]]:
        places = [f"{function.name} ({function.path}:{function.line})" for function in others]
        yield f"Also different: {listed(places)}. `--format json` has the inputs."


def difference_lines(result: Compared) -> list[str]:
    """Return the input on which a function differs, with both outcomes; nothing if it has none."""
    function, found = result.function, result.difference
    if found is None:
        return []
    origin = f"with changes in {listed(found.mutated)}" if found.mutated else "unchanged"
    lines = [
        f"{function.name} ({function.path}:{function.line}) differs on this input:",
        *(f"  {name} = {value}" for name, value in found.arguments.items()),
        *(f"    before: {line}" for line in found.before),
        *(f"    after:  {line}" for line in found.after),
        f"  It is shrunk from a real call, {origin}.",
    ]
    return [cut_middle(printable(line), LONGEST_LINE) for line in lines]


def comparison_json(comparison: Comparison) -> dict[str, object]:
    """Return the value of the field `edit.functions` in a JSON report."""
    return {
        "compared": [
            {
                "function": result.function.as_json(),
                "inputs": result.inputs,
                "difference": result.difference and result.difference._asdict(),
            }
            for result in comparison.compared
        ],
        "through_callers": [function.as_json() for function in comparison.through_callers],
        "untested": [function.as_json() for function in comparison.untested],
    }
