"""Opens the machine with a user's frontend. Only the command line does that, never a link."""

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from malachi_model.checker.conform.searching.process import FrontendError
from malachi_model.checker.conform.searching.search import AdapterSearch, configured
from malachi_model.checker.conform.searching.selection import select
from malachi_model.checker.machine.counterexamples.replays import moves_along
from malachi_model.checker.machine.scopes.machine_scopes import with_change
from malachi_model.checker.overrides.experimenting import TriedChange
from malachi_model.checker.support.errors import ModelError
from malachi_model.extensions.tools.explorer.stepping.machine_stepping import MachineStepper
from malachi_model.extensions.tools.explorer.stepping.subjects import PROGRAMS, ExplorerSubject
from malachi_model.extensions.tools.explorer.views.links import ExplorerError, Link

NAME = "your-frontend"


@contextmanager
def opened(
    what: str, config: Path | None, repairs: Collection[str], change: TriedChange
) -> Iterator[Link]:
    """Yield the link to a budget or a saved run. The adapter runs until the block ends."""
    selection = select(configured(config), [what], None, repairs, change.experiment)
    budget, *others = selection.budgets
    if others:
        raise ExplorerError(f"{what} stands for several budgets: name one, as in machine:produce=1")
    with AdapterSearch(
        selection.setup, partial(with_change, experiment=change.experiment)
    ) as engine:
        try:
            stage = MachineStepper(engine.unmerged_scope(budget.scope).build(), None)
            moves = [*moves_along(stage.model, budget.saved[1])] if budget.saved else []
        except (FrontendError, ModelError) as error:
            raise ExplorerError(str(error)) from None
        PROGRAMS[NAME] = ExplorerSubject(
            engine.process.welcome.implementation,
            "The machine, with your frontend in the place of ours.",
            budget.scope.full_name or budget.scope.name,
            rule=NAME,
            recorded=tuple(visit.token for visit in stage.replay(stage.first, moves)[1:]),
            stages={NAME: stage},
        )
        yield Link(NAME)
