"""Runs one step of the durability proof on all execution paths, and checks the invariant."""

import time
from collections import defaultdict
from collections.abc import Collection, Mapping
from contextlib import AbstractContextManager, closing, nullcontext
from dataclasses import dataclass, field, replace
from inspect import isfunction, isgeneratorfunction, unwrap
from types import FunctionType
from typing import Any

from malachi_model.checker.prove.engine.formulas import smt_term
from malachi_model.checker.prove.engine.implication import (
    NEVER_TAKEN,
    ClaimSolver,
    Valuation,
    condition_json,
    obligation_json,
    path_facts,
    unknowns_in,
)
from malachi_model.checker.prove.engine.integers import NotSymbolicError
from malachi_model.checker.prove.engine.loops import watching_loops
from malachi_model.checker.prove.engine.paths import CodePath, Explorer
from malachi_model.checker.prove.engine.solving import Hearer, Solver, UndecidedError
from malachi_model.checker.prove.engine.stand_ins import symbolic_lengths
from malachi_model.checker.prove.repaired import (
    cluster_steps,
    control_steps,
    coordinator_steps,
    frontend_steps,
    invariant,
    lemma,
    long_listings,
    reading_steps,
    upper_layer,
)
from malachi_model.checker.prove.repaired.invariant import Part, segment_facts
from malachi_model.checker.prove.repaired.scenes import Scene, Step, any_integer, lifetime_of
from malachi_model.checker.prove.repaired.symbols import symbolic_ids, symbolic_records
from malachi_model.checker.rules.rules import RAFT, Rules, with_changes
from malachi_model.checker.support.formulas import smtlib
from malachi_model.checker.versions.tracing import noting_first_calls
from malachi_model.reference import commanding
from malachi_model.reference.repair_table import Changes
from malachi_model.reference.variants import add_repairs
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.premises import clause_cited
from malachi_model.spec.replies import CommandReply, InvalidArgument

_CACHE_IGNORES = ("_recording_calls", "hash", "time")  # they measure, and decide nothing

STEPS: Mapping[str, Step] = {
    **frontend_steps.STEPS,
    **reading_steps.STEPS,
    **control_steps.STEPS,
    **cluster_steps.STEPS,
    **coordinator_steps.STEPS,
    **upper_layer.STEPS,
    **long_listings.STEPS,
}
PARTS = (*upper_layer.PARTS, *invariant.PARTS)
"""All conditions of both layers."""
Plain = dict[str, object]
REPLICAS = 3
SAMPLES = tuple(10**digits - less for digits in (0, 1, 2, 3, 6) for less in (1, 0))
"""The values that are tried where the reference needs a number's digits or its hash."""


def command_at_any_time(view: View, request: Command) -> tuple[View, CommandReply]:
    """[RNG-43] Apply a command at the control plane in the mode `raft`, at an arbitrary time."""
    return commanding.raft_reply(view, request, any_integer("log.now"))


def rules_with(repairs: Collection[str], defect: Changes | None = None) -> Rules:
    """Return the rules of the mode `raft` with exactly these repairs, plus an optional defect."""
    rules = add_repairs(replace(RAFT, command=command_at_any_time), repairs)
    return with_changes(rules, defect or {})


def functions_of_reference() -> dict[str, FunctionType]:
    """Return the functions of the reference, by names such as `store.append`."""
    found = {}
    for name, module in lemma.MODULES.items():
        for word, value in vars(module).items():
            function = unwrap(value) if callable(value) else value
            is_written = isfunction(function) and word != "__annotate__"
            if is_written and function.__module__ == module.__name__:
                found[f"{name}.{word}"] = function
    return found


def _recording_calls(ran: set[str]) -> AbstractContextManager[None]:
    """Within the block, record in `ran` which functions of the reference are called.

    Generator functions cannot be watched, so they are never recorded.
    """
    functions = functions_of_reference().items()
    names = {each: name for name, each in functions if not isgeneratorfunction(each)}
    return noting_first_calls(names, ran)


@dataclass(slots=True)
class _StepResults:
    """The results collected so far for one step of the durability proof."""

    solver: ClaimSolver
    paths: dict[Part, int] = field(default_factory=lambda: defaultdict(int))
    """For each condition of the invariant, on how many execution paths it was checked."""
    refuted: dict[Part, Plain] = field(default_factory=dict)
    unknown: str | None = None
    """Why some path could not be followed. The others may still refute the step."""
    is_taken: bool = False
    """Whether the step is enabled in some state that satisfies the invariant."""

    def check_path(self, name: str, path: CodePath[tuple[Scene, Exception | None]]) -> None:
        """Check the proof goals of one execution path, and add the outcome to these results."""
        scene, error = path.outcome
        facts = path_facts(path, scene.assumed)
        if isinstance(error, NotSymbolicError | TypeError):
            if self.unknown is None and self.solver.is_satisfiable(facts):
                self.unknown = f"the reference cannot run on unknown values: {error}"
            return
        if error is not None:
            scene.require(False)
        if scene.claims and scene.has_effect and not self.is_taken:
            example = facts if scene.example is None else dict.fromkeys(map(smtlib, scene.example))
            self.is_taken = self.solver.is_satisfiable(example)
        for part in dict(scene.claims):
            self.paths[part] += 1
        if self._next_counterexample(facts, scene) is not None:
            self._record_counterexamples(
                name if error is None else f"{name}, and raises {error!r}", path, facts
            )

    def _next_counterexample(self, facts: dict[str, None], scene: Scene) -> Valuation | None:
        """Return values that break a claim whose condition is not yet refuted, or None."""
        left = (claim for part, claim in scene.claims if part not in self.refuted)
        return self.solver.counterexample(facts, left)

    def _record_counterexamples(
        self, label: str, path: CodePath[Any], facts: dict[str, None]
    ) -> None:
        """Record a counterexample for each condition that this path is the first to break.

        This also adds the invariants of all the path's segments to `facts`.
        """
        scene: Scene = path.outcome[0]
        # A step assumes only what it needs. A counterexample should fulfil the rest too.
        for it in (lifetime_of(each, scene.replicas) for each in scene.named.values()):
            facts |= dict.fromkeys(smtlib(each) for _, each in segment_facts(it, it.replicas))
        while value_of := self._next_counterexample(facts, scene):
            for part, claim in scene.claims:
                if part not in self.refuted and not value_of(smtlib(claim)):
                    self.refuted[part] = _counterexample_json(
                        label, path, [*facts, smtlib(claim)], value_of
                    )


def _run_step(step: Step, scene: Scene) -> tuple[Scene, Exception | None]:
    """Run a proof step, and return `scene` with the error that the step raised, or None.

    An error fails the proof only if a valid state takes its path. Unexpected types propagate.
    """
    try:
        step(scene)
    except (
        NotSymbolicError,
        *(TypeError, LookupError, ValueError, AttributeError, ArithmeticError, AssertionError),
    ) as error:
        return scene, error
    return scene, None


def _stubs_for(step: str) -> dict[str, object]:
    """Return the stubs that stand for functions of the reference in a step."""
    if step == coordinator_steps.DECIDED:
        return lemma.failover_stubs()
    if step in reading_steps.STEPS:  # its message has the digits of the budget
        return {"reading._too_few": lambda _: InvalidArgument("max_records", "is too low")}
    return (
        lemma.helper_stubs() if step in frontend_steps.STEPS.keys() - {frontend_steps.LEMMA} else {}
    )


def prove_step(
    name: str,
    rules: Rules,
    segments: int,
    timeout: float = 300.0,
    hear: Hearer | None = None,
    *,
    replicas: int = REPLICAS,
    stops_at_first: bool = False,
) -> Plain:
    """Prove one step of the durability proof, and return the result as a dict for JSON."""
    explorer = Explorer(Solver(timeout, hear), SAMPLES)
    judged = _StepResults(ClaimSolver(timeout, hear))
    started, judging, count = time.process_time(), 0.0, 0
    shapes, ran, unknown = set(), set[str](), None
    paths = explorer.paths(
        lambda: _run_step(STEPS[name], Scene(explorer, rules, segments, replicas))
    )
    with (
        _recording_calls(ran),
        symbolic_lengths(),
        nullcontext() if name in long_listings.STEPS else symbolic_ids(),
        symbolic_records(),
        lemma.stubbed(_stubs_for(name)),
        watching_loops() as loops,
        closing(paths),
    ):
        try:
            for path in paths:
                count += 1
                shapes.add(hash(frozenset(path.picks.items())))
                begun = time.process_time()
                judged.check_path(name, path)
                judging += time.process_time() - begun
                if stops_at_first and judged.refuted:
                    break
        except UndecidedError as error:
            unknown = str(error)
    unknown = judged.unknown or unknown or loops.doubt
    if unknown is None and not judged.is_taken:
        unknown = NEVER_TAKEN
    seconds = time.process_time() - started
    # The solver checks all conditions at once, so its time is divided among them.
    each, refuted = judging / max(1, sum(judged.paths.values())), judged.refuted
    conditions = [
        condition_json(it.__name__, clause_cited(it), times, times * each, unknown, refuted.get(it))
        for it, times in judged.paths.items()
    ]
    return {
        **obligation_json(name, len(shapes), count, seconds, judging),
        "unknown": unknown,
        "laws": conditions,
        "functions": sorted(ran),
    }


def _counterexample_json(
    label: str, path: CodePath[Any], formulas: list[str], value_of: Valuation
) -> Plain:
    """Return a failed proof step as a dict for JSON: its segments, and its unknowns' values."""
    scene: Scene = path.outcome[0]
    values = {name.strip("|"): value_of(name) for name in unknowns_in(formulas)}
    # Unknowns such as "batch.first" and "batch.last" are shown together, on a line for "batch".
    groups: dict[str, list[str]] = defaultdict(list)
    for name, value in values.items():
        group, _, word = name.partition(".")
        groups[group if word else "values"].append(f"{word or name} = {value:,}")
    ids = {
        tuple(value_of(smt_term(seq)) for seq in (each.range_id.seq, each.seq)): each
        for each in scene.named.values()
    }
    segments = (
        f"segment {seq:,} of range {owner:,}: {_describe_segment(it, value_of)}"
        for owner, seq in sorted(ids)
        for it in [lifetime_of(ids[owner, seq], scene.replicas)]
    )
    before = [*segments, *(f"{group}: {', '.join(said)}" for group, said in groups.items())]
    return {
        "label": label,
        "before": before,
        "changes": scene.picked,
        "after": [],
        "excluded_by": [],
        "picks": dict(path.picks),
        "values": values,
    }


def _describe_segment(it: invariant.Lifetime, value_of: Valuation) -> str:
    def shown(value: int) -> str:
        return f"{value_of(smt_term(value)):,}"

    if not value_of(smtlib(it.is_opened)):
        return "never opened"
    said = [
        f"opened at {shown(it.start)} on brokers {' '.join(map(shown, it.first_replicas))}",
        f"which took records up to {' '.join(shown(it.taken_by(b)) for b in it.first_replicas)}",
        *([f"sealed at {shown(it.edge)}"] if value_of(smtlib(it.is_sealed)) else []),
        *(["expired"] if value_of(smtlib(it.is_expired)) else []),
    ]
    return ", ".join(said)
