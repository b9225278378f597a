"""Lets a search go on past the harms that Malachi's open bugs do.

A harm is *excused* if the reference does that very harm in an equal cluster. A search of the
reference collects those beforehand. A frontend that makes other free choices may meet an open bug
in another cluster; then its run is replayed on the reference, and excused if that fails alike.

A frontend may also learn news sooner than the reference, and so meet an open bug by a run that the
reference cannot follow. For a harm that the budget has anyway, the reference then gets one more
refresh to reach an equal cluster.
"""

from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, fields, replace

from malachi_model.checker.machine.counterexamples.causes import HarmfulRun
from malachi_model.checker.machine.counterexamples.transitions import harm_at_end
from malachi_model.checker.machine.scopes.machine_scopes import model_of, start_of
from malachi_model.checker.machine.settings.budgets import ANY, MachineSettings
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Report, Trace
from malachi_model.reference.machine.state import State

MOST_EXCUSES = 40
"""After so many searches of one budget that ended at an open bug, it is undecided."""
TOO_MANY_EXCUSES = f"open bugs ended {MOST_EXCUSES} searches of it"
RunSearch = Callable[[Model, int | None], Report]
"""Searches a model, up to a number of states if there is one."""


@dataclass(eq=False)
class KnownHarms:
    """The excused harms of one budget."""

    harms: set[tuple[Hashable, ...]] = field(default_factory=set)
    is_learning: bool = False

    def excuses(self, state: State, harm: str) -> bool:
        """Return whether a violation does not count. `moves.harm_in` asks this."""
        key = harm, state.control, state.disks, state.live, state.acknowledged
        if self.is_learning:
            self.harms.add(key)
        return key in self.harms

    def has_one_like(self, harm: str | None) -> bool:
        """Return whether a harm is excused in some cluster."""
        return any(key[0] == harm for key in self.harms)

    @contextmanager
    def learning(self) -> Iterator[None]:
        """Excuse each harm that the block meets, now and later."""
        self.is_learning = True
        try:
            yield
        finally:
            self.is_learning = False

    def put_into(self, rules: Rules) -> Rules:
        """Return the same rules, under which these harms violate no invariant."""
        values = {it.name: getattr(rules, it.name) for it in fields(Rules)}
        return _Excusing(**values, known_harms=self)

    def model_of(self, name: str, settings: MachineSettings) -> Model:
        """Return the model of a budget in which these harms violate no invariant."""
        adapt = settings.adapt or (lambda rules: rules)
        return model_of(name, replace(settings, adapt=lambda rules: self.put_into(adapt(rules))))


@dataclass(frozen=True, slots=True)
class _Excusing(Rules):
    known_harms: KnownHarms | None = None


@dataclass
class Excuses:
    """Searches one budget past the harms that some references do in it too."""

    name: str
    references: Sequence[MachineSettings]
    run_search: RunSearch
    most_states: int | None = None
    is_of_other_bug: Callable[[Model, Trace], bool] = lambda *_: False
    known: KnownHarms = field(default_factory=KnownHarms)
    is_small: bool = False
    """Whether the references can be searched with a further refresh, which takes much longer."""
    are_used: bool = False
    learned: set[int] = field(default_factory=set)
    """The numbers of further refreshes with which the references have been searched."""

    def search(self, build: Callable[[], Model]) -> Report | None:
        """Search a model that has `known`. Return None if open bugs keep ending that."""
        for _ in range(MOST_EXCUSES):
            model = build()
            report = self.run_search(model, self.most_states)
            if report.trace is None or not self._is_excused(model, report.trace):
                return report
            with self.known.learning():
                harm_at_end(model, report.trace)
            self.learn()
            self.are_used = True
        return None

    def learn(self, refreshes: int = 0) -> None:
        """Search the references with some further refreshes, and excuse the harms that they do."""
        if refreshes in self.learned:
            return
        self.learned.add(refreshes)
        with self.known.learning():
            for settings in self.references:
                # It has to get at least as deep as the search that it excuses.
                most = self.most_states and self.most_states * 3 // 2
                model = self.known.model_of(self.name, _with_refreshes(settings, refreshes))
                self.run_search(model, most)

    def _is_excused(self, model: Model, trace: Trace) -> bool:
        if not self.references or trace.loop is not None:
            return False
        run = HarmfulRun(model, trace)
        is_ours = any(run.is_harmful_from(start_of(it)) for it in self.references)
        if is_ours or self.is_of_other_bug(model, trace):
            return True
        return self.is_small and self._comes_with_news(model, trace)

    def _comes_with_news(self, model: Model, trace: Trace) -> bool:
        """Return whether a reference does a run's harm in an equal cluster, if it knows more."""
        harm = harm_at_end(model, trace)
        self.learn()
        if not self.known.has_one_like(harm):
            return False
        self.learn(refreshes=1)
        return harm_at_end(model, trace) is None


def _with_refreshes(settings: MachineSettings, more: int) -> MachineSettings:
    times = settings.budget.get("refresh", 0)
    if times == ANY or not more:
        return settings
    return replace(settings, budget={**settings.budget, "refresh": times + more})
