"""Checks which defects make the proof fail, and searches for real runs that show a failure.

A proof step is refuted if it leads from a state that satisfies all invariants to one that does not.
A search then looks for a run that reaches such a state, first with small batches and then with
symbolic integers. If it finds none, the state may be unreachable. The known invariants that exclude
the state are then named.
"""

from collections import ChainMap, Counter
from collections.abc import Collection, Hashable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial

from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
from malachi_model.checker.prove.contracts.refuted import REFUTED_OF_PAGES, Refutation
from malachi_model.checker.prove.engine.integers import NotSymbolicError
from malachi_model.checker.prove.reports.outcome import MOST_STATES, Reach
from malachi_model.checker.rules.rules import REFERENCE, Rules, with_changes
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.model import Law, Model, Parts, Step, StepLaw
from malachi_model.checker.search.report import Limits, Trace
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.extensions.archive.mechanisms.settings import ScopeSettings
from malachi_model.extensions.archive.mechanisms.variables import Sent
from malachi_model.extensions.archive.prove import proving
from malachi_model.extensions.archive.prove.obligations import invariant_rule_id, obligations
from malachi_model.extensions.archive.prove.symbolic_search import search_all_integers
from malachi_model.extensions.archive.scopes.building import build_model
from malachi_model.extensions.archive.scopes.naming import settings_by_name, settings_named
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.producing import encoded_size
from malachi_model.spec.premises import in_words
from malachi_model.spec.vocabulary import ByteSize

PAGES = ("read", "read_consume", "stream_history")
"""The rules whose defects the proof of contracts refutes."""


def rules_of(defect: str | None) -> Rules:
    """Return the rules with the named defect, or the reference's rules for None."""
    if defect is None:
        return REFERENCE
    return with_changes(REFERENCE, DEFECTS_BY_NAME[defect].changes)


def is_covered(defect: str) -> bool:
    """Return whether the proof covers a defect, judged by its scope and what it changes.

    A defect in which a caller omits an action does not count. It breaks no single step, and shows
    only in whole runs.
    """
    fault = DEFECTS_BY_NAME[defect]
    settings = settings_named(fault.scope)
    if settings is None or settings.has_consumer:
        return settings is not None and not fault.changes.keys().isdisjoint(PAGES)
    if settings.orders:
        return False
    return not (
        settings.is_reshaped or settings.has_brokers or settings.restarts or settings.settles
    )


_DATA = shipped_toml("malachi_model.extensions.archive.prove", "refuted.toml")
REFUTED = {name: Refutation(*where) for name, where in _DATA["steps"].items()}
KNOWN: Mapping[str, Refutation] = ChainMap(REFUTED, REFUTED_OF_PAGES)
"""For each defect that the proof should catch, the step and the invariant that then fail."""


def confirm_refutation(defect: str) -> Refutation | None:
    """Check that a defect still makes its recorded proof step fail, and return the record.

    Return None if the step no longer fails, or if none is recorded.
    """
    known = REFUTED.get(defect)
    if known is None:
        return None
    stage = obligations(rules_of(defect), known.segments)[known.step]
    judged = proving.prove_obligation(
        known.step, stage, {known.invariant}.__contains__
    ).invariants.get(known.invariant)
    return known if judged is not None and judged.refuted is not None else None


MOST_SYMBOLIC = 2_000
"""The limit on the states of each search in which batch sizes are symbolic integers."""
OF_JOURNALS = frozenset({"a_refresh_replays_what_was_commanded_since_the_read"})
"""The invariants that can be searched only if frontends keep a journal of their commands."""
STEPS_ONLY = frozenset(
    {
        "a_batch_is_planned_below_the_counter",
        "a_full_head_owes_a_roll",
        "a_listing_only_grows",
        "a_plan_tallies_what_it_sends",
        "a_recorded_seal_has_the_bytes_of_the_answer",
    }
)
"""The auxiliary invariants of the proof that concern a step, and not a state."""


def search_violating_runs(
    rules: Rules, invariants: Collection[str], segments: int, most: int = MOST_STATES
) -> Reach:
    """Search several scopes for runs that break `invariants`, with `most` states in each search."""
    traces: dict[str, Trace] = {}
    numbers: dict[str, Mapping[str, int]] = {}
    states = Counter[str]()
    of_journals = OF_JOURNALS.intersection(invariants)
    others = frozenset(invariants) - OF_JOURNALS
    # A search ends at its first violation, so it is repeated for the invariants that are left.
    for name, bounds in scopes_to_search(segments):
        for group in (others, of_journals):
            while left := group.difference(traces):
                model = model_checking_only(name, bounds, rules, left)
                report = search(model, max_states=most, options=Options(engine="plain"))
                states[name] = max(states[name], report.states)
                if report.trace is None:
                    break
                traces[report.trace.law.name] = report.trace
    # Then try batches of any size, if the rules allow that.
    for name, bounds in scopes_to_search(segments):
        label = f"{name} with unknown integers"
        with suppress(NotSymbolicError):
            while left := others.difference(traces):
                model = model_checking_only(name, bounds, rules, left)
                found = search_all_integers(model, Limits(max_states=min(most, MOST_SYMBOLIC)))
                states[label] = max(states[label], found.report.states)
                if (trace := found.report.trace) is None:
                    break
                traces[trace.law.name] = trace
                numbers[trace.law.name] = found.numbers
    return Reach(traces, tuple(states.items()), numbers)


def scopes_to_search(segments: int) -> Iterator[tuple[str, ScopeSettings]]:
    """Yield the name and settings of each scope to search for a counterexample."""
    names = ("faults", "roll", "race", "age")
    yield from ((name, settings_by_name()[name]) for name in names)
    yield "prove", proving.proof_settings(segments)


def model_checking_only(
    name: str, bounds: ScopeSettings, rules: Rules, invariants: Collection[str]
) -> Model:
    """Return the model of a scope, reduced to checking only `invariants`.

    Its frontends keep a journal of their commands only if all of these invariants need it.
    """
    model = build_model(name, bounds, rules)
    variables = dict(model.initial)
    if not OF_JOURNALS.issuperset(invariants):
        variables = {name: _without_journal(value) for name, value in variables.items()}
    own = {invariant.name for invariant in model.laws} | {
        invariant.name for invariant in model.step_laws
    }
    every = [invariant for invariant in sorted(invariants) if invariant not in own]
    names = tuple(variables)
    return replace(
        model,
        initial=variables,
        laws=(
            *(invariant for invariant in model.laws if invariant.name in invariants),
            *(_state_invariant(each, names) for each in every if each not in STEPS_ONLY),
        ),
        step_laws=(
            *(invariant for invariant in model.step_laws if invariant.name in invariants),
            *(_step_invariant(each, model) for each in every if each in STEPS_ONLY),
        ),
        goals=(),
        limits=(),
    )


def _without_journal(value: Hashable) -> Hashable:
    return replace(value, journal=None) if isinstance(value, Frontend) else value


def _state_invariant(name: str, variables: tuple[str, ...]) -> Law:
    """Wrap the prover's named state invariant as a `Law` that reads `variables`."""

    def holds(*values: Hashable) -> bool:
        return proving.holds_in_state(name, dict(zip(variables, values, strict=True)))

    return Law(name, invariant_rule_id(name), in_words(name), variables, holds)


def _step_invariant(name: str, model: Model) -> StepLaw:
    """Wrap the prover's named step invariant as a `StepLaw` of plans, seals and failovers."""
    rules = {"plan", "open", "record", "record unheard", "fail over"}
    # Not every scope has all of these, and a search refuses the name of a rule that is not there.
    rules &= {step.rule_name for step in model.steps}
    holds = partial(_holds_in_step, name)
    return StepLaw(name, invariant_rule_id(name), in_words(name), frozenset(rules), holds)


def _holds_in_step(invariant: str, step: Step, before: Parts, after: Parts) -> bool:
    """Return whether all claims of `invariant` hold for one step that was taken."""
    claims = [*proving.offset_and_size_claims(step, before, after, _sent_batch_bytes(step, after))]
    if "control" in step.writes:
        claims += proving.state_claims(step, before, after)
    return all(each.holds() for each in claims if each.invariant == invariant)


def _sent_batch_bytes(step: Step, after: Parts) -> ByteSize:
    sent = [value for name in step.writes if isinstance(value := after[name], Sent)]
    return ByteSize(sum(encoded_size(each) for each in sent[0].dispatch.records) if sent else 0)
