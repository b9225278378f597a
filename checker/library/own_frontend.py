"""`check(..., adapter=...)`: searches the machine with a user's frontend."""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

from malachi_model.checker.check import adapter
from malachi_model.checker.check.plan import Plan
from malachi_model.checker.check.run import judged
from malachi_model.checker.conform.searching.search import configured
from malachi_model.checker.conform.searching.selection import select
from malachi_model.checker.library import arguments
from malachi_model.checker.library.scope_checks import WORDS, CheckResult
from malachi_model.checker.machine.counterexamples.transitions import states_in
from malachi_model.checker.machine.scopes.machine_scopes import with_change
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.steps.moves import start_in
from malachi_model.checker.model.scopes.own_scopes import Definition
from malachi_model.checker.overrides.experimenting import TriedChange
from malachi_model.checker.search.model import Model
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.wording import DataFileError


class Frontend:
    """One such call. It raises ValueError for a wrong name, or if the adapter does not start."""

    def __init__(
        self, scope: str | os.PathLike[str], config: str | os.PathLike[str], change: TriedChange
    ) -> None:
        self._change = change
        name, path = _text_of("scope", scope), Path(_text_of("adapter", config))
        with _as_value_error():
            self._selection = select(configured(path), [name], None, (), change.experiment)
        self.first = self._selection.budgets[0].scope

    def to_confirm(self) -> list[tuple[Scope, None]]:
        """Return a budget with our own frontend, in which plain walks try the call's functions."""
        return [(self._asked_of(self.first), None)]

    def results(
        self, plan: Plan, model_of: Callable[[Definition], Model], _own: object
    ) -> list[CheckResult]:
        """Search until the first failure. `model_of` adds the call's invariants and rules."""

        def asked_of(plain: Scope) -> Scope:
            scope = with_change(plain, self._change.experiment)
            assert scope.machine is not None, "it is a budget"
            return replace(scope, build=partial(model_of, Definition(scope, scope.machine)))

        self._asked_of = asked_of
        with _as_value_error():
            plan = adapter.with_frontend(plan, self._selection, asked_of, {})
            results, conclusion = judged(plan)
            assert isinstance(plan.subject, adapter.Frontend), "`with_frontend` has made it"
            last, states = plan.subject.last, sum(it.details.states or 0 for it in results.done)
            text = "\n".join([*results.lines, *conclusion.lines])
            result = CheckResult(WORDS[conclusion.verdict], states, None, (), text)
            if last is None or (trace := last.trace) is None:
                return [result]
            steps = tuple(move.label for move in trace.moves)
            run = states_in(start_in(last.scope.build()), trace)
        return [replace(result, invariant=trace.law.name, steps=steps, run=run)]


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
