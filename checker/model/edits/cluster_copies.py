"""Runs one step of the cluster model on another version of the rules, such as the recorded one.

To learn whether an edit has changed a step, `cluster_watcher` runs that step on the old and on the
new rules in one process (differential testing). For example, it runs "f1 rolls" twice from the same
state, and compares the two `Result`s.

The modules of the cluster model import the reference. So they are loaded a second time, and then
import the copy of the rules. The types of states and messages are shared, so that results can be
compared.
"""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from malachi_model.checker.model.malachi.cluster import cluster, registry
from malachi_model.checker.model.malachi.cluster.acts import leading
from malachi_model.checker.model.malachi.cluster.state import Setup, Task
from malachi_model.checker.model.malachi.guarantees.facts import Fact
from malachi_model.checker.model.malachi.random.player import Begun
from malachi_model.checker.rules import repairs, rules, todays_rules
from malachi_model.checker.versions.rule_copies import RuleCopy
from malachi_model.reference.frontend import Frontend, RankFun
from malachi_model.reference.repairs import LiveFirst
from malachi_model.spec.values import replace

OF_TASKS = sorted({function.__module__ for function in registry.TASKS.values()})
OF_CLUSTER = [layer.__module__ for layer in cluster.Cluster.__mro__ if layer is not object]
COPIED = (
    *OF_TASKS,
    *OF_CLUSTER,
    *(each.__name__ for each in (registry, leading, repairs, rules, todays_rules)),
)
"""The modules through which a step calls the reference."""


class Result(NamedTuple):
    """The effects of one step: the variables of the new state, the sent messages,
    and its reports.
    """

    variables: Sequence[Any] = ()
    sent: Sequence[Task] = ()
    facts: Sequence[Fact] = ()
    """What clients are told, and the phrases that describe the step."""
    error: str = ""
    """What was raised, if these rules cannot run the step."""
    has_unmet_fault: bool = False
    """Whether a fault that the step asks for had no chance to happen."""


class ClusterCopy:
    """The cluster model, loaded so that it calls one copy of the rules."""

    def __init__(
        self,
        copy: RuleCopy,
        repair_names: frozenset[str],
        callers: str = "documented",
        change: Callable[[Any], Any] | None = None,
    ) -> None:
        """`change` takes the copy's `Rules` of that protocol, and returns those to run."""
        self._copy = copy
        self._error = ""
        try:
            modules = copy.load_callers(COPIED)
            own = modules[todays_rules.__name__].protocol_rules(callers, repair_names)
            self._rules = change(own) if change else own
            base = modules[cluster.__name__].Cluster
        except Exception as error:  # noqa: BLE001 - such as an act that needs a rule which is newer
            self._error = _text_of(error)
        else:
            # Detectors and monitors judge the real run. They change nothing in it.
            self._unjudged = type("Unjudged", (base,), {"emit": lambda *_: None})

    def result_of(self, setup: Setup, step: Begun) -> Result:
        """Run a step from the state in which it began, with the faults that it met."""
        if self._error:
            return Result(error=self._error)
        # This function of the reference is called through the options of a frontend.
        rank = setup.options.rank_fun
        variables = _with_rank(step.variables, self._copy.counterpart(rank))
        try:
            own = self._unjudged(setup, self._rules, variables)
            own.perform_step(step.task)
        except Exception as error:  # noqa: BLE001 - such as a state that only the edit leads to
            return Result(error=_text_of(error))
        return Result(
            _with_rank(own.variables, rank),
            own.following + own.late,
            own.facts,
            has_unmet_fault=bool(own.scripted),
        )


def _around(rank: RankFun, front: Frontend) -> RankFun:
    """Return `rank`, but with those brokers last that the frontend ranks last (REP-25)."""
    old = front.options.rank_fun
    return LiveFirst(rank, old.down) if isinstance(old, LiveFirst) else rank


def _with_rank(variables: Sequence[Any], rank: RankFun) -> list[Any]:
    """Return a state in which each frontend ranks brokers for placement with `rank`."""
    return [
        replace(variable, options=replace(variable.options, rank_fun=_around(rank, variable)))
        if isinstance(variable, Frontend) and variable.options.rank_fun is not rank
        else variable
        for variable in variables
    ]


def _text_of(error: Exception) -> str:
    """Return an error's type and message in one line."""
    return f"{type(error).__name__}: {error}"
