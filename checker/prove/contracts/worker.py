"""What a process of `proof_run` does to prove the contracts."""

import gc
from collections.abc import Callable, Collection
from typing import Any

from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
from malachi_model.checker.prove.contracts.claims import CLAIMS
from malachi_model.checker.prove.contracts.guards import edited_constants, edited_modules
from malachi_model.checker.prove.contracts.judging import Attempt
from malachi_model.checker.prove.contracts.large_runs import (
    FIRST_SIZES,
    ON_LARGE,
    LargeRuns,
    sizes_for,
)
from malachi_model.checker.prove.contracts.learning import LearningSolver
from malachi_model.checker.prove.contracts.obligations import obligations
from malachi_model.checker.prove.contracts.record import Record, module_named
from malachi_model.checker.prove.engine.branches import probing
from malachi_model.checker.prove.engine.solving import Solver
from malachi_model.checker.prove.proof_run import ProofSetup
from malachi_model.checker.rules.rules import Rules, with_changes
from malachi_model.checker.rules.todays_rules import rules_for_callers
from malachi_model.checker.support.rule_loader import functions_in
from malachi_model.checker.versions.tracing import noting_first_calls


def rules_of(protocol: str, repairs: Collection[str] = (), defect: str | None = None) -> Rules:
    """Return a protocol's rules in the mode `raft`, with a seeded defect if one is named."""
    rules = rules_for_callers("today" if protocol == "today" else "documented", frozenset(repairs))
    return rules if defect is None else with_changes(rules, DEFECTS_BY_NAME[defect].changes)


def is_refuted(name: str, invariant: str, rules: Rules, protocol: str = "documented") -> bool:
    """Return whether some rules violate an invariant in one obligation of a protocol."""
    attempt = Attempt(name, obligations(CLAIMS[protocol].premises)[name], rules, [invariant])
    verdicts = attempt.prove(LearningSolver(None), set())["laws"]
    return any(verdict["law"] == invariant and verdict["refuted"] for verdict in verdicts)


def contract_prover(
    protocol: str, asked: ProofSetup, defect: str | None, *, notes_calls: bool
) -> Callable[[str], dict[str, Any]]:
    """Be the `Prover` of a protocol. `record` and `guards` need the calls that it can note."""
    claims = CLAIMS[protocol]
    record, rules = Record(claims), rules_of(protocol, asked.repairs or (), defect)
    functions = {
        function: f"{name}.{function.__code__.co_qualname}"
        for name in record.modules
        if (module := module_named(name))
        for function in functions_in(module)
        if function.__closure__ is None  # the others belong to the function that made them
    }
    # Each path makes many objects, and few cycles.
    gc.freeze()
    gc.set_threshold(50_000)

    def run_large(name: str) -> dict[str, Any]:
        called = set[str]()
        # The obligation `refresh with a replay` belongs to the runs of `refresh`, and so on.
        is_touched = any(name in obligation for obligation in record.running_edits())
        runs = LargeRuns(name, claims, rules)
        with noting_first_calls(functions, called):
            runs.play(FIRST_SIZES)
        if is_touched or called & record.edited:
            runs.play(sizes_for(name, edited_constants(record)))
        return runs.result()

    def prove(name: str) -> dict[str, Any]:
        if name.endswith(ON_LARGE):
            return run_large(name.removesuffix(ON_LARGE))
        attempt = Attempt(name, obligations(claims.premises)[name], rules, claims.invariants)
        hear, called = asked.hearer(name), set[str]()
        solver = Solver(asked.timeout, hear) if hear else LearningSolver(asked.timeout)
        with (
            probing(edited_modules(record), has_edits=False) as probes,
            noting_first_calls(functions if notes_calls else {}, called),
        ):
            result = attempt.prove(solver, probes)
        evidence = {"taken": sorted(attempt.taken), "constants": sorted(attempt.constants)}
        return result | evidence | ({"functions": sorted(called)} if notes_calls else {})

    return prove
