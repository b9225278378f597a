"""Judges a step of the machine by the *contracts*: the invariants of single rules in `spec/laws/`.

A wrong rule may need a long history to harm a client, but it breaks its contract at once. The
bindings are those of the random runs. They get only what the state before the step shows, so a
contract is a property of a step, like a user's action property.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from functools import cache

from malachi_model.checker.invariants.bindings import Test, all_invariants
from malachi_model.checker.invariants.in_force import exemptions, invariants_in_force
from malachi_model.checker.invariants.run_checker import RunChecker
from malachi_model.checker.machine.scopes.tapping import Happened, tapped
from malachi_model.checker.machine.steps.moves import SETTLING_RULE, Stepping, start_in
from malachi_model.checker.machine.steps.variables import key_of, state_of
from malachi_model.checker.search.model import Model, Parts, StepLaw
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import State, position_of
from malachi_model.spec.premises import Judgement, clause_cited, contract_sentence
from malachi_model.spec.vocabulary import Dispatch


@cache
def _not_in_force(repairs: frozenset[str]) -> frozenset[Judgement]:
    in_force = invariants_in_force(repairs)
    return frozenset(it for name, it in all_invariants().items() if name not in in_force)


@cache
def _exemptions(repairs: frozenset[str], release: str) -> dict[str, Test]:
    return exemptions(repairs, release=release)


def broken_contracts(
    before: State, events: Sequence[Happened], left_out: Collection[str] = ()
) -> dict[str, str]:
    """Return the contracts that the events of a step break, each with the call that does."""
    known = all_invariants()
    return _broken(before, events, {known[name] for name in left_out if name in known})


def breaks(name: str, before: State, events: Sequence[Happened]) -> str | None:
    """Return the call among the events of a step that breaks one contract, or None."""
    return _broken(before, events, _all_but(name)).get(name)


@cache
def _all_but(name: str) -> frozenset[Judgement]:
    return frozenset(it for other, it in all_invariants().items() if other != name)


def _broken(
    before: State, events: Sequence[Happened], left_out: Collection[Judgement]
) -> dict[str, str]:
    if not events:
        return {}
    repairs: frozenset[str] = before.rules.repairs  # type: ignore[attr-defined] # all our rules have it
    checker = RunChecker("raft", judges_harm=False)
    checker.broken.update(_not_in_force(repairs), left_out)
    checker.exempt = _exemptions(repairs, before.rules.release)  # type: ignore[attr-defined] # likewise
    history = checker.history
    history.position_fun = position_of
    history.gone = {*before.disks} - {*before.metadata.segments}
    for batch in (it for message in before.network for it in message.arguments):
        if isinstance(batch, Dispatch):
            history.planned.setdefault(batch.segment_id, []).append(batch.records)
    return {
        violation.invariant.__name__: event.call
        for event, old, new in events
        for violation in checker.check_event(event, old, new)
    }


@dataclass(frozen=True, slots=True)
class Keeping(Stepping):
    """The predicate of one contract."""

    def harm(self, before: Parts, after: Parts) -> str | None:
        """Return which call of a step breaks the contract, or None."""
        state, wanted = state_of(self.start, before), key_of(state_of(self.start, after))
        name = self.invariant.__name__
        for step in (it.step for it in actions.successors(state) if key_of(it) == wanted):
            if call := breaks(name, state, tapped(state, step).events):
                return f"{call} breaks its contract in the last step, before any client is harmed"
        return None


def with_contract(model: Model, name: str) -> Model:
    """Return a model of the machine that also checks a contract."""
    contract = all_invariants()[name]
    rules = frozenset(step.rule_name for step in model.steps) - {SETTLING_RULE}
    holds = Keeping(start_in(model), contract)
    demand = StepLaw(name, clause_cited(contract), contract_sentence(contract), rules, holds)
    return replace(model, step_laws=(*model.step_laws, demand))


def quoted(name: str) -> str:
    """Return the id of a contract's rule, and the sentence that it checks."""
    contract = all_invariants()[name]
    return f"[{clause_cited(contract)}]: {contract_sentence(contract)}"
