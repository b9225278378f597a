"""The search of the machine, which calls each action once for each sequence of values it reads.

It finds what a plain search of the model's steps finds. `tracer` runs the machine's code, and
`passes` searches breadth first with the results. The plain machine replays each counterexample.
If it does not agree, or some code cannot be traced, `plain_search` takes over.
"""

import random
import threading
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import pairwise
from operator import not_

from malachi_model.checker.machine.counterexamples.confirming import confirmed_trace
from malachi_model.checker.machine.searching import growth
from malachi_model.checker.machine.searching.hidden_state import refusing_hidden_state
from malachi_model.checker.machine.searching.passes import REDUCTIONS, Passes
from malachi_model.checker.machine.searching.plain_search import PlainSearch, is_acyclic
from malachi_model.checker.machine.searching.traced_graph import (
    TracedGraph,
    conditions_of,
    has_only_known_properties,
)
from malachi_model.checker.machine.searching.traced_state import UnfollowedError, hidden_members
from malachi_model.checker.machine.steps import plumbing
from malachi_model.checker.machine.steps.lists import messages_of
from malachi_model.checker.machine.steps.moves import Arriving, Asking, Holding
from malachi_model.checker.machine.steps.variables import values_of, variables_of
from malachi_model.checker.search.compiled import tree_kernels as k
from malachi_model.checker.search.evaluation import with_verdict
from malachi_model.checker.search.explore.options import Options
from malachi_model.checker.search.model import Goal, Model, ProgressGoal, Step, StepLaw
from malachi_model.checker.search.report import (
    BoundReport,
    GoalReport,
    GoalResult,
    InvariantReport,
    Limits,
    Report,
    Trace,
    Verdict,
)
from malachi_model.checker.versions.evidence import note_all
from malachi_model.reference.machine.state import State

UNREPEATABLE = (
    "a step did something else when it was repeated: keep what your code remembers in a field of"
    " State"
)
_ONE_AT_A_TIME = threading.RLock()
"""`calling_trees` changes the machine's modules for all threads."""


@dataclass(frozen=True, slots=True)
class TracedSearch:
    """Searches the model of the machine that has these steps."""

    start: State
    steps: tuple[Step, ...]

    def __call__(self, model: Model, limits: Limits, options: Options) -> Report | None:
        """Return the report; None if the model's own steps have to be searched."""
        with refusing_hidden_state(model):
            return self._report(model, limits, options)

    def _report(self, model: Model, limits: Limits, options: Options) -> Report | None:
        if model.steps is not self.steps or not _has_only_known_checks(model, self.start):
            return None
        if any(model.initial[name] != value for name, value in values_of(self.start).items()):
            return None
        try:
            with _ONE_AT_A_TIME:
                _require_known_plumbing()
                _require_known_state(self.start)
                return self._search(model, limits, options)
        except UnfollowedError as error:
            if options.warn is not None:
                options.warn(f"{error}, so each step gets the whole state, which is much slower")
        has_properties = model.step_laws or conditions_of(model)
        if has_properties or options.checkpoint or options.spill or options.memory:
            return None
        return PlainSearch(model, limits).report()

    def _search(
        self, model: Model, limits: Limits, options: Options, *, is_again: bool = False
    ) -> Report:
        seed = random.getstate()
        passes = Passes(model, self.start, limits, options, watches_random=False)
        status = passes.search()
        if random.getstate() != seed:
            options = replace(options, checkpoint=None)
            passes = Passes(model, self.start, limits, options, watches_random=True)
            status = passes.search()
        fields = passes.fields
        if status == k.RAISED:
            # A livelock is a violation. Any other error is the code's own, or else that of a trace.
            if trace := confirmed_trace(model, passes.path_to(fields[k.NEXT]), is_settled=True):
                return _with_properties(passes, trace)
            passes.discard_checkpoint()
            if not is_again:
                # What a trace cannot express fails again. What depends on an earlier call may not.
                options = replace(options, checkpoint=None)
                again = self._search(model, limits, options, is_again=True)
                return again if again.trace else replace(again, doubts=(UNREPEATABLE,))
            raise UnfollowedError("the search cannot follow some code of the machine")
        if not fields[k.CULPRIT] or passes.reductions:
            return _with_properties(passes, None)
        path = passes.path_to(fields[k.CULPRIT])
        trace = confirmed_trace(model, path, is_settled=bool(fields[k.FAILS_AT_REST]))
        if trace is None:
            passes.discard_checkpoint()
            raise UnfollowedError("the plain machine does not confirm a counterexample")
        return _with_properties(passes, trace)


def _with_properties(passes: Passes, trace: Trace | None) -> Report:
    """Return the report of a search, once its action and liveness properties are checked too."""
    report = _report(passes, trace)
    if passes.model.step_laws or conditions_of(passes.model):
        report = _after_graph(passes, report)
    note_all(Counter(passes.seen()))
    return report


def _after_graph(passes: Passes, report: Report) -> Report:
    model, trace = passes.model, report.trace
    graph, results = TracedGraph(passes), []
    try:
        # An action property may fail before the step at which the search has ended.
        if model.step_laws or not trace:
            found = graph.build(len(trace.moves) - 1 if trace else None)
            results = [GoalResult(found.law, found)] if found else []
        if graph.is_whole and not trace:
            titles = ((it.name, it.clause, it.sentence) for it in model.step_laws)
            results = [GoalResult(InvariantReport(*it, "holds"), None) for it in titles]
        if not (trace or any(it.trace for it in results)):
            results += graph.liveness()
    except MemoryError:
        passes.stopped_by = "memory"
    except OSError:
        passes.stopped_by = "disk"
    except UnfollowedError:
        passes.discard_checkpoint()
        raise
    if any(it.trace for it in results):
        passes.stopped_by = None
    checked = {it.invariant.name: it.invariant for it in results}
    properties: list[StepLaw | ProgressGoal] = [*model.step_laws, *model.progress]
    invariants = (
        checked.get(it.name, InvariantReport(it.name, it.clause, it.sentence, "unfinished"))
        for it in properties
    )
    asked = (graph.goal_report(it) for it in model.goals if isinstance(it.reached, Asking))
    report = replace(
        report,
        verdict="holds" if passes.stopped_by is None else "unfinished",
        seconds=passes.limits.seconds(),
        laws=(*report.laws, *invariants),
        goals=(*report.goals, *asked),
        rule_calls=passes.tracer.calls,
        stopped_by=passes.stopped_by,
        trace=next((it.trace for it in results if it.trace), trace),
    )
    return with_verdict(report)


def _has_only_known_checks(model: Model, start: State) -> bool:
    """Whether a program has added nothing to the model but properties of the machine's state."""
    added = [invariant for invariant in model.laws if not isinstance(invariant.holds, Holding)]
    return (
        not (model.limits or model.accepting)
        and has_only_known_properties(model)
        and all(
            isinstance(it.reached, Arriving | Asking) or it.reached is not_ for it in model.goals
        )
        and all(
            {*invariant.reads} <= {*variables_of(start)}
            and not (invariant.speaks or invariant.but_for)
            for invariant in added
        )
    )


def _require_known_plumbing() -> None:
    if edited := plumbing.edited_plumbing():
        raise UnfollowedError(f"the machine's `{edited[0]}` was edited")
    if plumbing.is_replaced():
        raise UnfollowedError("a part of the machine was replaced")


def _require_known_state(start: State) -> None:
    if replaced := plumbing.replaced_in(start):
        raise UnfollowedError(f"the machine's `{replaced[0]}` was replaced")
    if len(start.frontends) > k.WHO_MASK + 1 or len(messages_of(start)) > k.MOST_KINDS:
        raise UnfollowedError("the machine has too many frontends or kinds of message")
    if hidden := hidden_members(start):
        raise UnfollowedError(f"the search itself needs the name of `State.{hidden[0]}`")


def _report(passes: Passes, trace: Trace | None) -> Report:
    model, fields = passes.model, passes.fields
    is_whole = trace is None and passes.stopped_by is None
    is_exact = passes.reductions <= {k.SYMMETRY}
    spans = pairwise([*passes.starts, fields[k.STATES]])
    layers = tuple(end - start for start, end in spans if end > start)
    marks = passes.trees.words_at(k.BROKEN, fields[k.INVARIANTS_END])
    broken = {
        invariant.name for step, invariant in passes.tracer.checked.items() if trace and marks[step]
    }
    broken |= {trace.law.name} if trace else set()
    otherwise: Verdict = "holds" if is_whole else "unfinished"
    results = (
        InvariantReport(
            it.name, it.clause, it.sentence, "broken" if it.name in broken else otherwise
        )
        for it in model.laws
    )
    unpaid = ~fields[k.PAID]
    unfired = {step.rule_name for step in model.steps if passes.budget.price_of(step) & unpaid}
    goals = (goal for goal in model.goals if not isinstance(goal.reached, Asking))
    report = Report(
        model=model.name,
        verdict="holds" if passes.stopped_by is None else "unfinished",
        states=fields[k.STATES],
        transitions=fields[k.TRANSITIONS],
        depth=max(len(layers) - 1, 0),
        seconds=passes.limits.seconds(),
        laws=tuple(results),
        goals=tuple(_goal_report(passes, goal, is_exact=is_exact) for goal in goals),
        dead_rules=tuple(sorted(unfired)) if is_whole else (),
        woken_rules=(),
        bounds=tuple(BoundReport(name, text, "always") for name, text in model.bounds.items()),
        rule_calls=passes.tracer.calls,
        engine="compiled" if passes.trees.is_compiled else "plain",
        stopped_by=passes.stopped_by,
        trace=trace,
        is_reduced=not is_exact,
        layers=layers if is_whole and is_exact else (),
        notes=() if trace else tuple(_notes(passes)),
        is_loop_free=is_whole and is_acyclic(passes.tracer.causes),
    )
    if passes.stopped_by == growth.ENDLESS:
        growing = growth.growth_along(model, passes.path_to(passes.stored))
        report = replace(report, growth=growing, has_given_up=True)
    return with_verdict(report)


def _goal_report(passes: Passes, goal: Goal, *, is_exact: bool) -> GoalReport:
    if isinstance(goal.reached, Arriving):
        kinds = passes.fields[k.BLOCKED if goal.reached.is_blocked else k.ARRIVED]
        kind = passes.tracer.numbering.kind_of(goal.reached.action) >> k.KIND_SHIFT
        return GoalReport(goal.name, bool(kinds >> kind & 1))
    states = passes.budget.states_reaching(goal)
    # Dominance is used only after a pass that has reached every goal.
    return GoalReport(goal.name, states > 0 or k.DOMINANCE in passes.reductions, states, is_exact)


def _notes(passes: Passes) -> Iterator[str]:
    if used := [name for it, name in REDUCTIONS.items() if it in passes.reductions]:
        yield f"with {', '.join(used)}: {passes.stored:,} stored states stand for all"
    if k.SYMMETRY not in passes.reductions:
        yield "without symmetry, since the frontends are not alike"
    if k.ABSORPTION in passes.refuted:
        yield "without absorption, since some code looks at the network or blocks a message"
