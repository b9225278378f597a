"""`check --record`: when the results and the rules may become the new baseline."""

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import replace

from malachi_model.checker.check import summary
from malachi_model.checker.check.checklist import short_name
from malachi_model.checker.check.plan import Results
from malachi_model.checker.check.request import Request
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.scopes.counts import record_counts
from malachi_model.checker.model.scopes.sizes import record_sizes
from malachi_model.checker.protocols.protocols import (
    Protocol,
    all_protocols,
)
from malachi_model.checker.registry import ADDED_PROTOCOLS, PROOFS, not_installed
from malachi_model.checker.scope_files.scope_levels import Size
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.checkouts import CHECKED, INSTALLED, working_copy
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.verdicts import Untested, the_protocol
from malachi_model.checker.versions.recorded_rules import (
    TARGET,
    are_rules_edited,
    current_sources,
    edited_files,
    record_rules,
    recorded_sources,
)
from malachi_model.checker.versions.snapshots import Snapshot

AGAIN = "Run the command again."
NO_RULES = "the rules are not recorded, because"


def refuse_other_checkout(request: Request) -> None:
    """Raise CommandError if the records would be written to another copy of the project."""
    if (request.is_recording or request.records_rules) and working_copy().resolve() != INSTALLED:
        raise CommandError(
            f"--record would write to {INSTALLED}, and not to this checkout:"
            " run `make setup` in it, and then its .venv/bin/malachi-model"
        )


def prepare_records(request: Request) -> Snapshot | None:
    """Do what `--record-rules` asks for. With `--record`, return the sources as they are now."""
    if not ADDED_PROTOCOLS.places():
        # The records also hold the target's rules and numbers, which nothing here could check.
        if request.is_recording or request.records_rules:
            raise not_installed("check --record")
        if edited := [name for name in edited_files() if name.startswith(TARGET)]:
            raise not_installed(f"reference/{edited[0]}", "is edited, and to check that needs")
    snapshot = Snapshot([f"{it}/**/*.py" for it in CHECKED]) if request.is_recording else None
    if request.records_rules:
        _record(current_sources(), is_proved=False)
    return snapshot


def unproved_hash() -> str:
    """Return the prover's hash of today's rules; an empty string if the last proof is of them."""
    return "".join(proof.unproved_hash() for proof in PROOFS.parts())


def _record(sources: Mapping[str, bytes], *, is_proved: bool) -> None:
    """Record some rules, with a note for later checks unless the target's proof covers them."""
    is_new = True
    with suppress(CommandError):  # a damaged record is overwritten
        is_new = sources != recorded_sources()
    if is_new and not is_proved:
        record_rules(sources, unproved_hash())
    else:
        record_rules(sources)


def refuses_to_record(results: Results) -> bool:
    """Return whether the results must not be recorded, and if so note why for the verdict."""
    has_complaints = any(analyses.complaints for analyses in results.seen.values())
    if results.is_broken or results.error is not None or has_complaints:
        _refuse(results, "nothing is recorded, because the check has failed")
    elif REQUEST.is_made and (are_rules_edited() or results.plan.edit_check):
        _refuse(results, "nothing is recorded, because the check was interrupted", advice=AGAIN)
    elif saved := results.plan.snapshot and results.plan.snapshot.changed_file():
        _refuse(
            results, f"nothing is recorded, because {saved} changed during the check", advice=AGAIN
        )
    elif warning := [*summary.added_harm_lines(results.reports, is_whole=True)]:
        complain(warning[0], warning[1:])
    return bool(results.unrecorded)


def refuses_after_proof(results: Results) -> bool:
    """Return whether the edit has refuted the proof, and if so note that for the verdict."""
    if results.plan.edit_check is None or results.proof_verdict != "refuted":
        return False
    results.plan.edit_check.is_intended = True
    reason = "nothing is recorded, because the edit refutes the proof"
    _refuse(results, reason, Exit.UNDETERMINED)
    return True


def write_records(results: Results) -> None:
    """Write the rules and the numbers of a check that has not failed."""
    accept_rules(results)
    if (INSTALLED / "__init__.py").exists():  # it is no checkout
        complain(f"--record changes the package in {INSTALLED}: reinstall it to undo that")
    for at, (scope, report) in enumerate(results.reports):
        if record_sizes({scope.name: report}):
            size = Size(report.states, report.transitions, report.depth)
            results.reports[at] = replace(scope, size=size), report
            record_counts(*results.reports[at])
        else:
            _note_unrecorded_numbers(results, scope, report)


def accept_rules(results: Results) -> None:
    """Record the rules, if every protocol that their edit concerns has tried it."""
    assert results.plan.snapshot is not None, "the check is recording"
    passed = [each for each in all_protocols() if results.plan.campaigns.has_passed(each)]
    untried = [
        the_protocol(protocol.adjective)
        for protocol in all_protocols()
        if results.plan.edit and protocol.is_concerned(results.plan.edit) and protocol not in passed
    ]
    whole_check = "To try all of the edit and accept it: malachi-model check --record"
    if results.edit_outcome in {"not exercised", "unfinished"}:
        _refuse(results, f"{NO_RULES} part of the edit was not tried")
    elif results.request.shard and results.request.shard.total > 1 and results.plan.edit:
        reason = f"{NO_RULES} a shard does only a part of the check"
        _refuse(results, reason, Exit.UNDETERMINED, whole_check)
    elif untried:
        reason = f"{NO_RULES} {' and '.join(untried)} did not try the edit"
        _refuse(results, reason, Exit.UNDETERMINED, whole_check)
    elif results.plan.edit_check and (
        results.skipped or any(report.stopped_by for _, report in results.reports)
    ):
        advice = "To accept the edit anyway: malachi-model check --record-rules"
        _refuse(results, f"{NO_RULES} a search did not end", advice=advice)
    elif passed:
        verdicts = [results.proof_verdict_of(it) for it in all_protocols() if not it.is_of_malachi]
        _record(results.plan.snapshot.rules, is_proved="proved" in verdicts)
        is_part = results.request.is_named or (
            results.request.shard and results.request.shard.total > 1
        )
        if not is_part and not any(report.stopped_by for _, report in results.reports):
            _record_invariants(passed)
        if results.plan.edit_check is not None:
            results.plan.edit_check.is_recorded = True


def _record_invariants(passed: Collection[Protocol]) -> None:
    """Accept the invariants that have held in every protocol to which they apply."""
    untried = {protocol.invariant_files for protocol in all_protocols() if protocol not in passed}
    for files in {protocol.invariant_files for protocol in passed} - untried:
        files.record()


def _note_unrecorded_numbers(results: Results, scope: Scope, report: Report) -> None:
    """Note for the verdict why a scope's numbers were not written, if the user expects them."""
    numbers = f"the numbers of {short_name(scope.name)} are not recorded, because"
    is_reduced = report.is_reduced and report.stopped_by is None and scope.size is None
    if (
        scope.is_uncut or is_reduced
    ) and not results.request.is_named:  # it never has recorded numbers
        return
    if report.stopped_by is not None:
        _refuse(results, f"{numbers} its search did not end")
    elif report.is_reduced:
        _refuse(results, f"{numbers} its search merges states", Exit.UNDETERMINED)
    elif results.request.is_named:
        _refuse(results, f"{numbers} scopes.toml keeps none for it", Exit.UNDETERMINED)


def _refuse(results: Results, reason: str, code: Exit = Exit.UNFINISHED, advice: str = "") -> None:
    results.unrecorded.append(Untested("--record", reason, code, "not recorded"))
    results.recording_advice = results.recording_advice or advice
