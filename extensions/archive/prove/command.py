"""`prove --mode authoritative`: checks its arguments, runs the proof, and reports."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from malachi_model.checker.prove.proof_run import Plain, ProofSetup
from malachi_model.checker.prove.reports.arguments import (
    exact_defect_name,
    not_proved_message,
    prepare_smtlib_folder,
    unproved_defect_error,
)
from malachi_model.checker.prove.reports.checklists import THEOREMS, obligation_items, with_defect
from malachi_model.checker.prove.reports.obligation_runs import prove_all
from malachi_model.checker.prove.reports.outcome import ProofOutcome
from malachi_model.checker.rules.rules import REFERENCE
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.output import Format
from malachi_model.checker.support.verdicts import (
    Checklist,
    Conclusion,
    Untested,
    conclude,
    protocol_title,
)
from malachi_model.checker.support.wording import counted, unknown
from malachi_model.checker.versions.watched_edits import edits_of_other_protocols
from malachi_model.extensions.archive.prove import refuting
from malachi_model.extensions.archive.prove.closure import SHAPE
from malachi_model.extensions.archive.prove.obligations import (
    CUT,
    invariant_names,
    obligations,
)
from malachi_model.extensions.archive.prove.refuting import rules_of, search_violating_runs
from malachi_model.extensions.archive.prove.report import print_authoritative_report
from malachi_model.extensions.archive.prove.results import run_obligation
from malachi_model.extensions.archive.prove.start_states import TAKEN_OUT


def report_authoritative(
    names: Sequence[str],
    asked: ProofSetup,
    defect: str | None,
    scripts: Path | None,
    workers: int,
    form: Format,
    max_states: int,
    *,
    is_fresh: bool,
    is_verbose: bool,
) -> Conclusion:
    """Prove the named invariants, or else all. Print the result, and return its verdict."""
    invariants = invariants_named(names)
    for name in sorted({*names} & asked.without):
        raise CommandError(f"{name} is asked for, and left out by --without: drop one of the two")
    require_excludable(sorted(asked.without))
    asked = replace(asked, scripts=prepare_smtlib_folder(scripts))
    changed = None if defect is None else covered_defect_name(defect)
    if form == "text" and not names:
        output.complain(
            f"this proves only smaller invariants of the documented protocol. {THEOREMS}"
        )
    steps = tuple(obligations(REFERENCE, asked.segments))
    results = prove_all(asked, changed, workers, is_fresh=is_fresh, steps=steps, run=run_obligation)
    wanted = sorted({*(invariants or invariant_names())} - asked.without)
    outcome = ProofOutcome([filter_result(result, invariants) for result in results], wanted)
    outcome.downgrade_dependents(ProofOutcome(results))
    if outcome.refuted:
        broken = {str(invariant["law"]) for _, invariant in outcome.refuted} - {SHAPE}
        outcome.reach = search_violating_runs(rules_of(changed), broken, asked.segments, max_states)
    conclusion = conclude(authoritative_checklist(outcome, asked, changed))
    if form == "json":
        outcome.write_json(conclusion, asked, changed, CUT)
    else:
        print_authoritative_report(outcome, asked, is_long=bool(names), is_verbose=is_verbose)
        output.say("")
        conclusion.show()
    return conclusion


def require_excludable(names: Sequence[str]) -> None:
    """Raise CommandError unless the induction can do without assuming these invariants."""
    known = [invariant.__name__ for invariant in TAKEN_OUT]
    for name in names:
        if name not in known:
            near = unknown("invariant", name, known)
            if name not in invariant_names() and "did you mean" in near:
                raise CommandError(near)
            raise CommandError(
                f"no invariant {name} can be left out; states can be drawn without these:"
                f" {', '.join(known)}"
            )


def invariants_named(names: Sequence[str]) -> frozenset[str] | None:
    """Validate and return the names of the requested invariants; None means all."""
    known = invariant_names()
    for name in names:
        if name not in known:
            raise CommandError(not_proved_message(name))
    return frozenset(names) or None


def covered_defect_name(defect: str) -> str:
    """Return a defect's exact name; raise CommandError if the proof does not cover its rule."""
    name = exact_defect_name(defect)
    if not refuting.is_covered(name):
        raise unproved_defect_error(name)
    return name


def filter_result(result: Plain, invariants: frozenset[str] | None) -> Plain:
    """Return a proof obligation's result for only `invariants`; None keeps all.

    All invariants are always proved and cached together.
    """
    found: Any = result["laws"]
    return {
        **result,
        "laws": [
            invariant for invariant in found if invariants is None or invariant["law"] in invariants
        ],
    }


def authoritative_checklist(
    outcome: ProofOutcome, asked: ProofSetup, defect: str | None
) -> Checklist:
    """Return the checklist of the documented protocol's proof in the mode `authoritative`."""
    left_out = [
        Untested(name, "left out by --without", is_optional=True) for name in sorted(asked.without)
    ]
    return Checklist(
        protocol=f"{with_defect(protocol_title('documented'), defect)}, mode authoritative",
        claim=f"each step keeps {counted(len(outcome.rows), 'invariant')}",
        items=[*obligation_items(outcome), *left_out, *edits_of_other_protocols(is_target=False)],
        limits=f"The proof covers one range with up to {counted(asked.segments, 'segment')}, in a"
        " mode that production does not use.",
        next_step=THEOREMS,
    )
