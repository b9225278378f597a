"""The budgets in which a declared fix is tried: that of its bug, and variations of that one.

One budget shows only one form of a bug. For example, a fix of `mute-ancestor` that looks at a
range's last three ancestors passes with `split=1`, and fails with `reshape=3`. And as a bug's
budget is the smallest that shows it, a fix for an empty log alone fails only with `written=1`.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial

from malachi_model.checker.conform.searching.open_bugs import TOO_MANY_EXCUSES, Excuses, RunSearch
from malachi_model.checker.machine.scopes.lookup import listed_machine_scopes
from malachi_model.checker.machine.scopes.machine_scopes import machine_scope, model_of
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.settings.budgets import ANY, MachineSettings
from malachi_model.checker.machine.user_code.experiments import Experiment
from malachi_model.checker.model.malachi.fixes.declared_fixes import DeclaredFixes
from malachi_model.checker.model.scopes.budget_trial import with_fixes
from malachi_model.checker.report.searches.search_verdicts import judge_search
from malachi_model.checker.scope_files.scopes_file import listed_entries
from malachi_model.checker.search.report import Report, Trace
from malachi_model.checker.support.verdicts import Failed, Item, Passed, Untested
from malachi_model.checker.support.wording import counted
from malachi_model.reference.machine.state import State
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.spec.vocabulary import Cursor

RAISED = 3
"""A variation has at least this value of one number."""
MOST_STATES, MOST_WITH_RESHAPE = 20_000, 80_000
"""The search of a variation ends after so many, since one larger number can give millions. Only a
long run has a deep lineage, so `reshape` gets more."""
CUT_OFF = "cut off"
NO_BUDGET = "no budget of the machine shows this bug"
SENTENCE = "a declared fix is tried"


def expired_roll_is_cleared(state: State) -> str | None:
    """Once its fence is answered, a frontend has no pending roll of an expired segment."""
    for name, front in sorted(state.frontends.items()):
        is_waiting = any(message.frontend == name for message in state.network)
        gone = [it for it in front.rolling.values() if it.segment_id not in state.metadata.segments]
        if gone and not is_waiting:
            return f"{name} keeps the roll of an expired segment, and will send its fence again"
    return None


def valid_cursor_is_taken(state: State) -> str | None:
    """A frontend takes the consumer's cursor if it lists a segment that starts there or later."""
    for name, front in sorted(state.frontends.items()):
        metadata = state.rules.metadata(front)
        for segment in metadata.segments.values():
            cursor = state.cursors.get(segment.range_id)
            block = metadata.ranges.get(segment.range_id)
            if not (block and isinstance(cursor, Cursor)):
                continue
            is_valid = cursor <= (len(block.parents), segment.start_offset)
            if is_valid and state.rules.is_beyond_the_end(front, segment.range_id, cursor):
                return f"{name} refuses a valid cursor as beyond the end of its range"
    return None


UNLISTED = {
    "stale-head": ("write=3,close=2,expire=1,refresh=1,primaries=2", None),
    "gap-before-empty": (
        "write=4,pause=1,resume=1,close=1,drop=1,segment_records=1,frontends=1",
        None,
    ),
    "expired-fence": ("write=1,roll=1,close=1,expire=1", expired_roll_is_cleared),
    "refused-cursor": ("write=2,close=1,consume=1,expire=1", valid_cursor_is_taken),
}
"""The bugs that no listed budget shows without a repair. Two do too brief a harm for the machine's
invariants, and have their own."""


def budgets_of(bug: str, lacking: Collection[str] = ()) -> list[Scope]:
    """Return a bug's budget and then its variations, without some repairs. It may have none."""
    words, invariant = UNLISTED.get(bug, (None, None))
    shown = machine_scope(f"machine:{words},callers=today", SENTENCE) if words else _listed_for(bug)
    if shown is None or shown.machine is None:
        return []
    changes = shown.machine.repairs.difference(lacking)
    names = dict.fromkeys(_name_of(numbers, changes) for numbers in _variations(shown.machine))
    scopes = [scope for name in names if (scope := machine_scope(name, SENTENCE))]
    if invariant is None:
        return scopes
    experiment = Experiment(always={invariant.__name__: invariant})
    return [_with_experiment(scope, experiment) for scope in scopes]


def most_states_of(variation: Scope) -> int | None:
    """Return after how many states the search of a variation ends, if it does."""
    assert variation.machine is not None, "it is a budget"
    if "written" in variation.machine.constants:  # it has about as many as the bug's own budget
        return None
    return MOST_WITH_RESHAPE if "reshape" in variation.machine.budget else MOST_STATES


def item_of_variation(scope: Scope, report: Report) -> Item:
    """Return what the search of a variation has shown. A pass does not need all of it."""
    item, most = judge_search(scope.name, scope, report), most_states_of(scope)
    is_cut_off = most and report.stopped_by == "max_states" and report.states >= most
    if isinstance(item, Untested) and is_cut_off:
        reason = f"cut off after about {most:,} states"
        return Untested(scope.name, reason, kind=CUT_OFF, is_optional=True)
    has_missed = not all(goal.reached for goal in report.goals) and not report.doubts
    if isinstance(item, Untested) and item.kind == "undetermined" and has_missed:
        return Passed(scope.name, report.states, "state")  # no run may need that many of an action
    return item


def limit_of_variations(items: Iterable[Item]) -> str:
    """Return a sentence on the variations that were cut off, or "" if none was."""
    count = sum(isinstance(it, Untested) and it.kind == CUT_OFF for it in items)
    said = f"The search was cut off in {counted(count, 'budget')}, which may hide a partial fix."
    return said if count else ""


def shows_the_bug(
    scope: Scope, today: MachineSettings, fixed: MachineSettings, run_search: RunSearch
) -> bool:
    """Return whether a budget has a harm without a fix that it does not have with it."""
    excuses = Excuses(scope.name, [fixed], run_search)
    report = excuses.search(partial(excuses.known.model_of, scope.name, today))
    return report is not None and report.trace is not None


def try_file(
    scope: Scope, fixed: DeclaredFixes, run_search: RunSearch, *, is_variation: bool
) -> tuple[Item, Scope, Trace | None]:
    """Search a budget with a maintainer's files, past the harms that our fixes leave there too."""
    theirs, ours = with_fixes(scope, fixed), with_fixes(scope, fixed.ours)
    assert theirs.machine is not None, "it is a budget"
    assert ours.machine is not None, "it is a budget"
    excuses = Excuses(
        scope.name, [ours.machine], run_search, most_states_of(scope) if is_variation else None
    )
    theirs = replace(theirs, build=partial(excuses.known.model_of, scope.name, theirs.machine))
    if (report := excuses.search(theirs.build)) is None:
        return Untested(scope.name, TOO_MANY_EXCUSES), theirs, None
    item = item_of_variation(theirs, report)
    if isinstance(item, Failed):
        item = replace(item, reason=f"{item.reason}, which our fix prevents and yours does not")
    return Passed(item.name, 1, "scope") if isinstance(item, Passed) else item, theirs, report.trace


def _listed_for(bug: str) -> Scope | None:
    for scope in listed_machine_scopes():
        shown = listed_entries()[scope.name].get("shows", {})
        if shown.get("bug") == bug and scope.machine and scope.machine.release:
            return scope
    return None


def _variations(settings: MachineSettings) -> Iterator[Mapping[str, int]]:
    """Yield the numbers of a budget, and then those of each variation."""
    numbers = {**settings.budget, **settings.constants}
    yield numbers
    yield {**numbers, "written": 1}
    for word, number in numbers.items():
        if number != ANY and number < RAISED:
            raised = {**numbers, word: RAISED}
            if word in {"replicas", "primaries"}:  # it needs as many brokers, or frontends
                raised |= {it: max(raised.get(it, 0), RAISED) for it in ("brokers", "frontends")}
            yield raised
    if splits := numbers.get("split"):
        others = {word: number for word, number in numbers.items() if word != "split"}
        yield from ({**others, "reshape": times} for times in (splits, RAISED))
    if "primaries" not in numbers:
        yield {**numbers, "primaries": 2, "frontends": max(numbers.get("frontends", 0), 2)}
    yield {**numbers, "keys": RAISED}


def _name_of(numbers: Mapping[str, int], changes: frozenset[str]) -> str:
    words = [f"{word}={'any' if number == ANY else number}" for word, number in numbers.items()]
    named = {"repairs": changes.intersection(REPAIRS), "fixes": changes.difference(REPAIRS)}
    words += [
        "callers=today",
        *(f"{it}={'+'.join(sorted(named[it]))}" for it in named if named[it]),
    ]
    return f"machine:{','.join(words)}"


def _with_experiment(scope: Scope, experiment: Experiment) -> Scope:
    assert scope.machine is not None, "it is a budget"
    settings = replace(scope.machine, experiment=experiment)
    return replace(scope, machine=settings, build=partial(model_of, scope.name, settings))
