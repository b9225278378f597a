"""Replays a counterexample on the recorded rules, before a report blames an edit for it.

The runs after an edit are new ones, so they can find a fault that the rules had all along. For
example, an edit of reads leads a run to a failover that loses the record a0. If the recorded rules
lose a0 in that run too, the violation is *inherited*. If they lose only b0, it is not.

A *replay* plays the run on the rules that its process has, and returns the *subjects* of the
invariant's violations: the records or the requests. Both versions get the same replay.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from difflib import SequenceMatcher
from functools import partial

from malachi_model.checker.invariants.of_harm import INVARIANTS, broken_invariants
from malachi_model.checker.machine.scopes.scope_types import SMALL_STATES, Scope
from malachi_model.checker.model.malachi.cluster.search.checked_model import JudgedRule
from malachi_model.checker.model.malachi.cluster.search.model import answers_in
from malachi_model.checker.model.malachi.random.replaying import call_on_recorded_rules
from malachi_model.checker.model.scopes.excused_runs import is_widened
from malachi_model.checker.report.common.narrators import Narrator, Replay, narrator_of
from malachi_model.checker.report.malachi.runs.answer_harm import describe_answer
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.model import Law, Model, Parts, Step, StepLaw
from malachi_model.checker.search.report import Control, Move, Trace
from malachi_model.checker.search.traces import holds_at_the_end, moves_of
from malachi_model.checker.versions.edits import Edit, old_functions
from malachi_model.spec.answers import Consumed, Holding


def control_of(scope: Scope, trace: Trace, edits: Sequence[Edit]) -> Control:
    """Return whether the recorded rules have the violation of a counterexample too."""
    with suppress(Exception):  # the violation is reported whatever becomes of its control
        replay = _replay_of(scope, trace)
        if not (subjects := replay()):
            return "undecided"
        if _is_gone_with_old_functions(replay, subjects, edits):
            return "new"
        if (before := call_on_recorded_rules(replay, is_whole=True)) is None:
            return "undecided"
        if not subjects <= before or is_widened(scope, trace.law.name):
            return "new"
        # A run of the target holds its settings, so the recorded rules get an edited default too.
        if not (scope.extension and _changes_a_default()):
            return "inherited"
    return "undecided"


def _is_gone_with_old_functions(
    replay: Replay, subjects: set[Hashable], edits: Sequence[Edit]
) -> bool:
    """Settle the usual case, a harmful edit of a function, without starting a process."""
    with suppress(Exception), old_functions(edits) as restored:
        if len(restored) == len(edits) and (before := replay()) is not None:
            return not subjects <= before
    return False


def _changes_a_default() -> bool:
    from malachi_model.checker.versions.rule_edits import rule_edit  # noqa: PLC0415 - slow to import

    edit = rule_edit()
    return edit is not None and bool(edit.declarations)


def _replay_of(scope: Scope, trace: Trace) -> Replay:
    model, invariant = scope.build(), trace.law.name
    if narrator := narrator_of(scope):
        if replay := narrator.replay(model, trace):
            return replay
    elif _invariants_named(model, invariant):
        # States stay behind, because the recorded rules may lack their classes.
        moves = tuple(replace(move, parts={}) for move in trace.moves)
        bare = replace(trace, initial={}, moves=moves)
        return partial(_replay_of_malachi, scope.build, bare, is_one_run=scope.is_one_run)
    return partial(_search_again, scope.build, invariant, narrator)


def _search_again(
    build: Callable[[], Model], invariant: str, narrator: Narrator | None
) -> set[Hashable] | None:
    """Search the scope, for a violation of liveness that no single run can show."""
    model = build()
    report = search(model, max_states=SMALL_STATES)
    if (trace := report.trace) is None:
        return None if report.stopped_by else set()
    if trace.law.name != invariant:
        return None
    if narrator is None:
        return {tuple(move.step for move in trace.moves)}
    return {narrator.subject(invariant, narrator.harm(model, trace))}


def _replay_of_malachi(
    build: Callable[[], Model], trace: Trace, *, is_one_run: bool
) -> set[Hashable]:
    model, name = build(), trace.law.name
    subjects: set[Hashable] = set()
    times = Counter[str]()
    for step, before, move in _only_run(model) if is_one_run else _run_like(model, trace):
        # A request has no name here, so it is known by the step that answers it.
        times[step.name] += 1
        request = step.name, times[step.name]
        if name in INVARIANTS and isinstance(step.rule, JudgedRule):
            # Answers show a violation even where a known bug excuses it.
            for answer in answers_in(step, before, move.label):
                if name in broken_invariants([answer]):
                    names_records = isinstance(answer, Holding | Consumed)
                    subjects.add((describe_answer(answer, name), names_records or request))
            continue
        for it in _invariants_named(model, name):
            applies = isinstance(it, Law) or not it.rule_names or step.rule_name in it.rule_names
            if applies and not holds_at_the_end(it, replace(trace, moves=(move,)), step, before):
                subjects.add(request)
    return subjects


def _invariants_named(model: Model, name: str) -> list[Law | StepLaw]:
    invariants: list[Law | StepLaw] = [*model.laws, *model.step_laws]
    return [invariant for invariant in invariants if invariant.name == name]


def _only_run(model: Model) -> Iterator[tuple[Step, Parts, Move]]:
    """Yield the transitions of a model that has one run, each with the state before it."""
    state = model.initial
    while ways := [(step, move) for step in model.steps for move in moves_of(step, state)]:
        step, move = ways[0]
        yield step, state, move
        if move.parts == state:
            return
        state = move.parts


def _run_like(model: Model, trace: Trace) -> Iterator[tuple[Step, Parts, Move]]:
    """Take each step of a trace that can happen, with the outcome that is most like the trace's."""
    steps, state = {step.name: step for step in model.steps}, model.initial
    for wanted in trace.moves:
        if (step := steps.get(wanted.step)) and (moves := moves_of(step, state)):
            move = max(moves, key=partial(_likeness, wanted))
            yield step, state, move
            state = move.parts


def _likeness(one: Move, other: Move) -> float:
    return 1 if one.label == other.label else SequenceMatcher(None, one.label, other.label).ratio()
