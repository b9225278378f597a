"""The known counterexamples: runs in which the documented protocol fails, or falls short.

In each counterexample the unchanged reference breaks an invariant in some scope, and the shortest
trace is recorded. If a counterexample no longer occurs, the reference or the scope has changed. All
are listed in `catalogue.toml`, and the rules that fix them are in
`bugs/trial_fixes.py`.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cache, partial
from typing import Any, Literal

from malachi_model.checker.bugs import trial_fixes
from malachi_model.checker.model.malachi.defects.seeding import model_with, script_with
from malachi_model.checker.model.malachi.scopes import rule_variants
from malachi_model.checker.model.malachi.scopes.naming import is_scripted, mode_of
from malachi_model.checker.search.chosen_invariants import invariant_names_of, judged_by
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.checker.support.values import with_tuples
from malachi_model.reference import local_fixes
from malachi_model.reference.repair_table import Changes, ignoring_original

Mode = Literal["authoritative", "raft"]
"""How a frontend's view changes when it sends a command to the control plane.

In `raft`, the frontend applies the command to its old view. In `authoritative`, the reply brings
the control plane's newest state.
"""


@dataclass(frozen=True, slots=True)
class StillFails:
    """An invariant that is known to fail with a remedy in place."""

    invariant: str
    """The name of the invariant."""
    reason: str
    """Why the invariant fails: the remedy gives it up on purpose, or another flaw breaks it."""
    scope: str = ""
    """The scope in which the invariant fails, if that is not the counterexample's own scope."""


@dataclass(frozen=True, slots=True)
class Remedy:
    """An experimental fix: the smallest rule that removes one counterexample in its scope.

    It confirms the counterexample's cause. Remedies conflict with each other; repairs do not.
    """

    rule: str
    """The rule, in a sentence."""
    build: Callable[[str], Model]
    """Builds the named scope's model with the remedy applied.

    The model checks the scope's usual invariants, and also the invariant that the counterexample
    broke.
    """
    states: int
    """The number of states in the counterexample's scope when the remedy is applied."""
    without: Callable[[str], Model]
    """Builds a scope's model without the remedy, with the same invariants as `build`."""
    amends: tuple[str, ...] = ()
    """The ids of the rules of the specification that the remedy contradicts."""
    elsewhere: tuple[str, ...] = ()
    """The other scopes in which the remedy was tried and broke no invariant."""
    gives_up: tuple[StillFails, ...] = ()
    """The invariants that hold without the remedy and fail with it."""
    leaves: tuple[StillFails, ...] = ()
    """The invariants that fail without the remedy too, and that it does not fix."""
    functions: Changes = field(default_factory=dict)
    """The functions that the remedy substitutes, by the name of the `Rules` field they replace.

    It is empty if the remedy only restricts what callers may do.
    """
    is_of_any_call: bool = False
    """Whether the remedy covers all calls that have the same kind of effect, or only one call."""
    is_harmful_alone: bool = False
    """Whether the remedy harms clients in another way unless the frontend's caller changes too.

    The conformance tests see a frontend without its caller, so they do not accept such a remedy.
    """

    def failing_in(self, scope: str, own: str) -> frozenset[str]:
        """Return the invariants known to fail in `scope` with this remedy.

        `own` is the name of the counterexample's own scope.
        """
        known = (*self.gives_up, *self.leaves)
        return frozenset(each.invariant for each in known if (each.scope or own) == scope)


@dataclass(frozen=True, slots=True)
class StepGrounds:
    """The rules and assumptions that permit one step of a counterexample's trace."""

    rule_ids: tuple[str, ...]
    """The ids of the rules that permit the step."""
    assumed: tuple[str, ...]
    """The step's assumptions that no rule states, in words."""


@dataclass(frozen=True, slots=True)
class KnownCounterexample:
    """A run in which the documented protocol itself breaks an invariant, and what that means."""

    name: str
    """The counterexample's id, such as `F1`."""
    title: str
    """The counterexample's title, such as `REFUSED-REGISTRATION-REPLAYED`."""
    meaning: str
    """A description of what goes wrong."""
    invariant: str
    """The name of the invariant that is broken."""
    scope: str
    """The scope in which the counterexample is searched for."""
    steps: int
    """The length of the shortest trace."""
    build: Callable[[], Model]
    """Builds the model that shows the counterexample, with its invariants."""
    mode: str = "raft"
    """The mode, `raft` or `authoritative`: how a command updates its sender's view."""
    seen_as: str = ""
    """The symptom that a user would see."""
    permitted_by: tuple[str, ...] = ()
    """For each step of the trace, the ids of the rules that permit it: `RNG-10 RFR-6`.

    A word such as `#1` means that the step also needs the first assumption in `assumes`.
    """
    assumes: tuple[str, ...] = ()
    """The assumptions of the counterexample's steps that no rule states."""
    remedy: Remedy | None = None

    def grounds(self) -> tuple[StepGrounds, ...]:
        """Return, for each step of the trace, the rules and assumptions that permit it."""
        return tuple(
            StepGrounds(
                tuple(each for each in said.split() if not each.startswith("#")),
                tuple(
                    self.assumes[int(each[1:]) - 1] for each in said.split() if each.startswith("#")
                ),
            )
            for said in self.permitted_by
        )


def model_with_invariant(
    invariant: str,
    mode: Mode,
    changes: Changes,
    bounds: Mapping[str, Any],
    scope: str,
    **also: object,
) -> Model:
    """Build a variant of a scope's model that also checks `invariant`, and has no goals."""
    model = model_with(
        scope, {**changes, **also}, tempting=invariant, is_raft=mode == "raft", **bounds
    )
    return replace(model, goals=())


def script_with_invariant(invariant: str, mode: Mode, changes: Changes, scope: str) -> Model:
    """Build the same for a script, without depending on the small models."""
    model = script_with(scope, changes, tempting=invariant, is_raft=mode == "raft")
    return replace(model, goals=())


def resolve_remedies(names: Mapping[str, str | bool]) -> Changes:
    """Return the mapping with each string value replaced by the remedy function of that name."""
    return {
        rule: remedy_function(name) if isinstance(name, str) else name
        for rule, name in names.items()
    }


@cache
def remedy_function(name: str) -> Callable[..., Any]:
    """Return the function of this name in the fixes or else in `rule_variants`, as a remedy."""
    for module in (trial_fixes, local_fixes):
        if hasattr(module, name):
            remedy: Callable[..., Any] = getattr(module, name)
            return remedy
    return ignoring_original(getattr(rule_variants, name))


def parse_counterexample(entry: dict[str, Any]) -> KnownCounterexample:
    """Build a `KnownCounterexample` from its entry in `catalogue.toml`. Modifies the entry."""
    remedy, invariant = entry.pop("remedy", None), entry["invariant"]
    mode = entry.setdefault("mode", mode_of(entry["scope"]))
    changes = resolve_remedies(entry.pop("with", {}))
    without = build = partial(model_with_invariant, invariant, mode, changes, {})
    if is_scripted(entry["scope"]):
        build = partial(script_with_invariant, invariant, mode, changes)
    counterexample = KnownCounterexample(
        **with_tuples(entry), build=lambda: judged_by(build(entry["scope"]), {invariant})
    )
    if remedy is None:
        return counterexample
    functions, bounds = resolve_remedies(remedy.pop("functions", {})), remedy.pop("bounds", {})
    gives_up, leaves = (
        tuple(StillFails(**each) for each in remedy.pop(name, ()))
        for name in ("gives_up", "leaves")
    )
    made = Remedy(
        **with_tuples(remedy),
        gives_up=gives_up,
        leaves=leaves,
        functions=functions,
        build=partial(model_with_invariant, invariant, mode, functions, bounds),
        without=without,
    )
    return replace(counterexample, remedy=made)


COUNTEREXAMPLES: tuple[KnownCounterexample, ...] = tuple(
    parse_counterexample(entry)
    for entry in shipped_toml(
        "malachi_model.checker.model.malachi.counterexamples", "catalogue.toml"
    )["counterexample"]
)


def counterexample_named(name: str) -> KnownCounterexample | None:
    """Return the counterexample with the given id or title, or None."""
    return next((each for each in COUNTEREXAMPLES if name.upper() in {each.name, each.title}), None)


@dataclass(frozen=True, slots=True)
class RemedyResult:
    """The result of trying one remedy in one scope."""

    scope: str
    states: int
    """The number of states that were searched, checking all invariants not known to fail."""
    problems: tuple[str, ...]
    """One sentence for each result that differs from what `catalogue.toml` says of the remedy."""


def remedy_scopes(counterexample: KnownCounterexample) -> tuple[str, ...]:
    """Return the scopes in which a counterexample's remedy is tried, its own scope first."""
    return (
        ()
        if counterexample.remedy is None
        else (counterexample.scope, *counterexample.remedy.elsewhere)
    )


def remedied_model(counterexample: KnownCounterexample) -> Model:
    """Return a counterexample's model with its remedy applied, checking only its invariant."""
    assert counterexample.remedy is not None, f"{counterexample.name} has a remedy"
    return judged_by(counterexample.remedy.build(counterexample.scope), {counterexample.invariant})


def try_remedy(counterexample: KnownCounterexample, scope: str) -> RemedyResult | None:
    """Check that a remedy does what `catalogue.toml` says. Returns None if a search stops early."""
    remedy = counterexample.remedy
    assert remedy is not None, f"{counterexample.name} has a remedy"
    model, known = remedy.build(scope), remedy.failing_in(scope, counterexample.scope)
    kept = search(judged_by(model, invariant_names_of(model) - known))
    if kept.stopped_by is not None:
        return None
    problems = list(unexpected_results(counterexample, scope, kept))
    for invariant in sorted(known):
        report = search(judged_by(model, {invariant}))
        if report.stopped_by is not None:
            return None
        if not broken_invariant_names(report):
            problems.append(f"{invariant} is declared to fall in {scope}, and holds there")
    problems.extend(
        f"{each.invariant} is declared to fall in {scope} anyway, and does not"
        for each in remedy.leaves
        if (each.scope or counterexample.scope) == scope
        and not broken_invariant_names(search(judged_by(remedy.without(scope), {each.invariant})))
    )
    return RemedyResult(scope, kept.states, tuple(problems))


def unexpected_results(
    counterexample: KnownCounterexample, scope: str, report: Report
) -> Iterator[str]:
    """Yield a sentence for each result of a remedy's search that contradicts `catalogue.toml`."""
    for invariant in broken_invariant_names(report):
        steps = len(report.trace.moves) if report.trace is not None else 0
        if invariant == counterexample.invariant:
            yield f"{invariant} is broken in {scope} all the same, after {steps} steps"
        else:
            yield f"it breaks {invariant} in {scope}, after {steps} steps"
    pinned = None if counterexample.remedy is None else counterexample.remedy.states
    if (
        scope == counterexample.scope
        and not broken_invariant_names(report)
        and report.states != pinned
    ):
        yield f"{scope} is pinned to {pinned} states with it, and has {report.states}"


def broken_invariant_names(report: Report) -> tuple[str, ...]:
    """Return the invariants that a search found broken."""
    return tuple(invariant.name for invariant in report.laws if invariant.verdict == "broken")
