"""Shows that each invariant is needed, and that each can fail.

For each invariant that a scope checks, `necessity.toml` lists a defect that only this invariant
catches, or says why the invariant is kept without such a defect.

The negation of each invariant must also fail in some state that meets the precondition. That shows
that the invariant is really evaluated.
"""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path

from malachi_model.checker.invariants.of_repairs import OF_REPAIRS
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.model.malachi.scopes.naming import is_scripted
from malachi_model.checker.model.scopes.counts import recorded_counts
from malachi_model.checker.model.scopes.defect_harms import HARMS, witness_of
from malachi_model.checker.model.scopes.scopes import SCOPES, scope_named
from malachi_model.checker.model.scopes.vacuity import why_never_met, why_vacuous
from malachi_model.checker.report.malachi.bugs.explanations import (
    KnownInvariant,
    searched_invariants,
)
from malachi_model.checker.search.chosen_invariants import all_checks, invariant_names_of, judged_by
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.model import Law, ProgressGoal, StepLaw
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.extensions.archive.scopes.naming import kind_named

PAGE = Path(__file__).with_name("necessity.toml")
HEAD = """\
# For each invariant that judges a scope: a change of the machine that it alone notices, with all
# other invariants of that scope in force, and how many states the scope has without it; or why the
# invariant stays although none is known. `malachi-model defects --only` tries each again, `--look`
# writes the list.
"""
MOST_STATES = 2_000_000
"""The most states of one search. A search that reaches this limit proves nothing."""
UNCOUNTED = -1
"""The value of `Necessity.states` for an invariant that `necessity.toml` does not list yet."""


# A fault that one invariant alone notices


@dataclass(frozen=True, slots=True)
class Necessity:
    """An entry of `necessity.toml`: an invariant, and a defect that only it catches."""

    invariant: str
    change: str = ""
    """The name of the defect that no other invariant catches; empty if none is known."""
    scope: str = ""
    """The scope that the defect is seeded into."""
    states: int = 0
    """The scope's number of states when the defect is on and this invariant is not checked."""
    stays: str = ""
    """The reason for keeping an invariant for which no defect is known that only it catches."""


@cache
def read_entries() -> Mapping[str, Necessity]:
    """Read `necessity.toml`: for each invariant, a defect that only it catches, or why it is kept.

    An invariant that is not listed gets the first defect that was seeded for it.
    """
    content = shipped_toml("malachi_model.extensions.tools.traceability", PAGE.name)
    found = [Necessity(**each) for each in content.get("invariant", [])]
    assert len({each.invariant for each in found}) == len(found), "an invariant is listed once"
    listed = {each.invariant: each for each in found}
    required = {invariant.name for invariant in required_invariants()}
    for defect in DEFECTS_BY_NAME.values():
        if (name := defect.caught_by) in required:
            listed.setdefault(name, Necessity(name, defect.name, defect.scope, UNCOUNTED))
    return listed


def required_invariants() -> tuple[KnownInvariant, ...]:
    """Return the invariants that `necessity.toml` must list, in the order of their rules.

    Some scope of the protocol checks each of them. Left out are the invariants of FenceCore,
    which is a benchmark, those of the repairs, and those marked `@tempting`: plausible but false
    ones, which exist only to show a known counterexample.
    """

    def spec_rule_sort_key(invariant: KnownInvariant) -> tuple[str, int, str]:
        chapter, _, number = invariant.rule_id.partition("-")
        return chapter, int(number), invariant.name

    ours = (
        invariant
        for invariant in searched_invariants().values()
        if any(map(is_protocol_scope, invariant.scopes)) and invariant.name not in OF_REPAIRS
    )
    return tuple(sorted(ours, key=spec_rule_sort_key))


def is_protocol_scope(scope: str) -> bool:
    """Return whether a scope models Malachi's protocol, and is not a FenceCore benchmark."""
    return not scope.startswith("fencecore")


def format_entries(found: Iterable[Necessity]) -> str:
    """Return the text of `necessity.toml`: each invariant with its defect, or why it is kept."""
    lines = [HEAD.rstrip()]
    for each in found:
        lines += ["", "[[invariant]]", f'invariant = "{each.invariant}"']
        if each.stays:
            lines.append(f"stays = {json.dumps(each.stays, ensure_ascii=False)}")
        else:
            lines += [f'change = "{each.change}"', f'scope = "{each.scope}"']
            lines.append(f"states = {each.states}")
    return "\n".join(lines) + "\n"


def entry_problems() -> Iterator[str]:
    """Yield each inconsistency in `necessity.toml` that can be found without a search."""
    known = {each.name for each in required_invariants()}
    for invariant in sorted(known - read_entries().keys()):
        yield f"{invariant} is not listed"
    for invariant in sorted(read_entries().keys() - known):
        yield f"{invariant} is listed, but is checked in no scope"
    for each in read_entries().values():
        if bool(each.change) == bool(each.stays):
            yield f"{each.invariant}: either a change or a reason is listed"
        elif each.change and each.change not in DEFECTS_BY_NAME:
            yield f"{each.invariant}: {each.change} is no change"
        elif each.change and scope_named(each.scope) is None:
            yield f"{each.invariant}: {each.scope} is not a scope"


@dataclass(frozen=True, slots=True)
class NecessityResult:
    """The result of checking that a defect is caught by one invariant, and by no other."""

    entry: Necessity
    falls: bool
    """Whether the invariant breaks in the scope with the defect."""
    others: str | None
    """Another invariant that the defect also breaks; None if all others hold."""
    states: int
    is_whole: bool

    def problems(self) -> Iterator[str]:
        """Yield a message for each way in which the searches contradict `necessity.toml`."""
        entry = self.entry
        where = f"{entry.invariant}: {entry.change} in {entry.scope}"
        if not self.falls:
            yield f"{where} is not noticed any more"
        if self.others is not None:
            yield f"{where} is noticed by {self.others} too"
        elif not self.is_whole:
            yield f"{where} has more than {MOST_STATES:,} states"
        elif entry.states not in {self.states, UNCOUNTED}:
            yield f"{where} has {self.states:,} states, and {entry.states:,} are listed"


def check_entry(entry: Necessity) -> NecessityResult:
    """Check by two searches that a defect in `necessity.toml` is caught only by its invariant.

    One search checks only that invariant, and the other checks all the rest.
    """
    model = DEFECTS_BY_NAME[entry.change].put_into(entry.scope)
    alone = search(judged_by(model, {entry.invariant}), max_states=MOST_STATES)
    rest = search(
        judged_by(model, invariant_names_of(model) - {entry.invariant}), max_states=MOST_STATES
    )
    falls = alone.trace is not None
    others = None if rest.trace is None else rest.trace.law.name
    is_whole = rest.stopped_by is None
    return NecessityResult(entry, falls=falls, others=others, states=rest.states, is_whole=is_whole)


def find_entry(fault: Defect, scope: str) -> Necessity | None:
    """Return a `necessity.toml` entry if exactly one invariant catches the defect in this scope.

    Return None otherwise, or if the scope has more than `MOST_STATES` states.
    """
    model = fault.put_into(scope)
    every = invariant_names_of(model)
    first = search(judged_by(model, every), max_states=MOST_STATES).trace
    if first is None:
        return None
    invariant = first.law.name
    rest = search(judged_by(model, every - {invariant}), max_states=MOST_STATES)
    if rest.trace is not None or rest.stopped_by is not None:
        return None
    return Necessity(invariant, fault.name, scope, rest.states)


def scopes_to_try(fault: Defect) -> Iterator[str]:
    """Yield the scopes in which to try a defect: its own, then small scopes of the same kind."""
    own = kind_named(fault.scope)
    assert own is not None, f"{fault.scope} names a scope"
    yield fault.scope
    for scope in SCOPES:
        if scope.name != fault.scope and scope.is_small and kind_named(scope.name) == own:
            yield scope.name


def best_entries(entries: Sequence[Necessity]) -> Mapping[str, Necessity]:
    """Choose one defect for each invariant, among the defects that no other invariant catches.

    A defect with an id such as `D09` is preferred, and then the one whose scope has the fewest
    states.
    """
    chosen: dict[str, Necessity] = {}
    for each in sorted(
        entries, key=lambda one: (not one.change[1:].isdigit(), one.states, one.change)
    ):
        chosen.setdefault(each.invariant, each)
    return chosen


# Invariants that are negated


@dataclass(frozen=True, slots=True)
class NegatedInvariant:
    """An invariant, and the scope in which its negation is searched."""

    invariant: str
    scope: Scope

    def search(self) -> Report:
        """Search the scope, checking only the negation of the invariant."""
        model = self.scope.build()
        bare = replace(judged_by(model, ()), accepting=None, own_search=None)
        (invariant,) = (each for each in all_checks(model) if each.name == self.invariant)
        match invariant:
            case Law():
                of_states = replace(invariant, holds=negation_of(invariant), is_of_each=False)
                return search(replace(bare, laws=(of_states,)))
            case StepLaw():
                of_steps = replace(invariant, holds=negation_of(invariant), together=None)
                return search(replace(bare, step_laws=(of_steps,)))
            case ProgressGoal():
                never = replace(invariant, reached=lambda *_: False)
                return search(replace(bare, progress=(never,)))


MET_IN_DEEP = {
    "an_active_segment_keeps_its_replicas": "open-replicated-repaired",
    "a_refused_producer_tries_the_next_segment_first": "open-sized-repaired",
    "an_unconfirmed_end_is_not_hidden_behind_an_empty_page": "open-pair-repaired",
    "a_commit_that_would_move_its_group_back_is_refused": "open-operated-repaired",
}
"""The invariants whose precondition no counted scope meets, each with a deep scope that does."""


def invariants_to_negate() -> Iterator[NegatedInvariant]:
    """Yield each invariant of the counted scopes, with the scope in which to test its negation.

    That is a scope in which its precondition is met, usually the smallest.
    """
    found: dict[str, Scope] = {}
    # An invariant whose precondition no counted scope meets gets its defect's scope.
    for fault in DEFECTS_BY_NAME.values():
        scope = scope_named(fault.scope)
        if why_never_met(fault.caught_by) and scope is not None:
            found.setdefault(fault.caught_by, scope)
    for scope in SCOPES:
        if not scope.is_counted or is_scripted(scope.name):
            continue
        for invariant in all_checks(scope.build()):
            known = found.get(invariant.name)
            if not (why_vacuous(scope.name, invariant.name) or why_never_met(invariant.name)) and (
                known is None or recorded_states(scope) < recorded_states(known)
            ):
                found[invariant.name] = scope
    found |= {invariant: it for invariant, name in MET_IN_DEEP.items() if (it := scope_named(name))}
    # The invariants of the repairs go by the recorded counts. The smallest scope comes last, and so
    # wins.
    for scope in sorted(SCOPES, key=recorded_states, reverse=True):
        counts = recorded_counts().get(scope.name, {})
        found |= {
            invariant: scope
            for invariant in OF_REPAIRS
            if invariant in counts and counts[invariant].met != "0"
        }
    # A guarantee to clients has a witness: a defect that violates it, and the scope for that.
    found |= {invariant: it for invariant in HARMS if (it := scope_named(witness_of(invariant)[1]))}
    return (NegatedInvariant(invariant, scope) for invariant, scope in sorted(found.items()))


def negation_of(invariant: Law | StepLaw) -> Callable[..., bool]:
    """Return the negation of an invariant: under its precondition, it must not hold."""
    precondition = invariant.speaks
    assert precondition is not None, f"the invariant {invariant.name} has no precondition"
    return lambda *given: not (precondition(*given) and invariant.holds(*given))


def recorded_states(scope: Scope) -> int:
    """Return the recorded number of states of a scope, or 0 if it has none."""
    return 0 if scope.size is None else scope.size.states
