"""`check(..., adapter=...)`: searches the machine with a user's frontend."""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Literal, NamedTuple

from malachi_model.checker.conform.searching import reports
from malachi_model.checker.conform.searching.search import AdapterSearch, Result, configured
from malachi_model.checker.conform.searching.selection import select
from malachi_model.checker.library import arguments
from malachi_model.checker.library.experimenting import TriedChange
from malachi_model.checker.machine.moves import start_in
from malachi_model.checker.machine.transitions import states_in
from malachi_model.checker.model.scopes.own_scopes import Definition
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.verdicts import Failed, Item, Verdict, conclude
from malachi_model.checker.support.wording import DataFileError
from malachi_model.reference.machine.state import State

Word = Literal["holds", "broken", "undecided"]
WORDS: dict[Verdict, Word] = {"PASS": "holds", "FAIL": "broken", "UNDECIDED": "undecided"}


class FrontendResult(NamedTuple):
    """What `check` returns of the searches."""

    verdict: Word
    states: int
    text: str
    trace: Trace | None
    run: tuple[State, ...]


class FrontendCheck:
    """One such call. It raises ValueError for a wrong name, or if the adapter does not start."""

    def __init__(
        self,
        scope: str | os.PathLike[str],
        config: str | os.PathLike[str],
        change: TriedChange,
        max_states: int | None,
    ) -> None:
        self._change, self._max_states = change, max_states
        name, path = _text_of("scope", scope), Path(_text_of("adapter", config))
        with _as_value_error(), change.naming_scopes():
            self.selection = select(configured(path), [name], None, ())

    def run(self, model_of: Callable[[Definition], Model]) -> FrontendResult:
        """Search until the first failure. `model_of` adds the call's invariants and rules."""

        def asked_of(plain: Scope) -> Scope:
            scope = self._change.applied_to(plain)
            assert scope.machine is not None, "it is a budget"
            return replace(scope, build=partial(model_of, Definition(scope, scope.machine)))

        run_search = partial(search, max_states=self._max_states, options=Options(workers=1))
        engine = AdapterSearch(self.selection.setup, asked_of, run_search)
        results: list[Result] = []
        with _as_value_error(), self._change.naming_scopes(), engine:
            for budget in self.selection.budgets:
                results.append(engine.search(budget))
                if isinstance(results[-1].item, Failed):
                    break
            lines = [line for result in results for line in reports.result_lines(result)]
            items: list[Item] = [*self.selection.untested, *(result.item for result in results)]
            last = results[-1]
            if not isinstance(last.item, Failed) and any(result.report for result in results):
                items[:0] = engine.doubts()
                lines += reports.coverage_lines(engine)
            run = states_in(start_in(last.scope.build()), last.trace) if last.trace else ()
        conclusion = conclude(reports.checklist(engine, self.selection, results, items))
        states = sum(result.report.states for result in results if result.report)
        text = "\n".join([*lines, *conclusion.lines])
        return FrontendResult(WORDS[conclusion.verdict], states, text, last.trace, run)


def _text_of(name: str, given: object) -> str:
    return arguments.of_type(
        name, os.fspath(given) if isinstance(given, os.PathLike) else given, str
    )


@contextmanager
def _as_value_error() -> Iterator[None]:
    try:
        yield
    except (CommandError, DataFileError) as error:
        raise ValueError(str(error)) from None
