"""`check --record`: when the results and the rules may become the new baseline."""

from collections.abc import Collection, Mapping
from contextlib import suppress

from malachi_model.checker.commands.core.checking import check_summary
from malachi_model.checker.commands.core.checking.check_items import short_name
from malachi_model.checker.commands.core.checking.check_state import CheckState
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.protocols.protocols import (
    Protocol,
    all_protocols,
)
from malachi_model.checker.registry import ADDED_PROTOCOLS, not_installed
from malachi_model.checker.search.report import Report
from malachi_model.checker.support.checkouts import CHECKED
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


def prepare_records(run: CheckState) -> None:
    """Take the snapshot for `--record`, and do what `--record-rules` asks for."""
    if not ADDED_PROTOCOLS.places():
        # The records also hold the target's rules and numbers, which nothing here could check.
        if run.is_recording or run.records_rules:
            raise not_installed("check --record")
        if edited := [name for name in edited_files() if name.startswith(TARGET)]:
            raise not_installed(f"reference/{edited[0]}", "is edited, and to check that needs")
    if run.is_recording:
        run.snapshot = Snapshot([f"{folder}/**/*.py" for folder in CHECKED])
    if run.records_rules:
        _record(current_sources(), is_proved=False)


def _record(sources: Mapping[str, bytes], *, is_proved: bool) -> None:
    """Record some rules, with a note for later checks unless the target's proof covers them."""
    is_new = True
    with suppress(CommandError):  # a damaged record is overwritten
        is_new = sources != recorded_sources()
    if is_new and not is_proved:
        from malachi_model.checker.commands.proofs.after_edit import unproved_hash  # noqa: PLC0415 - slow to import

        record_rules(sources, unproved_hash())
    else:
        record_rules(sources)


def refuses_to_record(run: CheckState) -> bool:
    """Return whether the results must not be recorded, and if so note why for the verdict."""
    has_complaints = any(analyses.complaints for analyses in run.seen.values())
    if run.is_broken or run.error is not None or has_complaints:
        _refuse(run, "nothing is recorded, because the check has failed")
    elif REQUEST.is_made and (are_rules_edited() or run.edit_check):
        _refuse(run, "nothing is recorded, because the check was interrupted", advice=AGAIN)
    elif saved := run.snapshot and run.snapshot.changed_file():
        _refuse(run, f"nothing is recorded, because {saved} changed during the check", advice=AGAIN)
    elif warning := [*check_summary.added_harm_lines(run.reports, is_whole=True)]:
        complain(warning[0], warning[1:])
    return bool(run.unrecorded)


def refuses_after_proof(run: CheckState) -> bool:
    """Return whether the edit has refuted the proof, and if so note that for the verdict."""
    if run.edit_check is None or run.proof_verdict != "refuted":
        return False
    run.edit_check.is_intended = True
    reason = "nothing is recorded, because the edit refutes the proof"
    _refuse(run, reason, Exit.UNDETERMINED)
    return True


def accept_rules(run: CheckState) -> None:
    """Record the rules, if every protocol that their edit concerns has tried it."""
    assert run.snapshot is not None, "the check is recording"
    passed = [each for each in all_protocols() if run.campaigns.has_passed(each)]
    untried = [
        the_protocol(protocol.adjective)
        for protocol in all_protocols()
        if run.edit and protocol.is_concerned(run.edit) and protocol not in passed
    ]
    whole_check = "To try all of the edit and accept it: malachi-model check --record"
    if run.edit_outcome in {"not exercised", "unfinished"}:
        _refuse(run, f"{NO_RULES} part of the edit was not tried")
    elif run.shard and run.shard.total > 1 and run.edit:
        reason = f"{NO_RULES} a shard does only a part of the check"
        _refuse(run, reason, Exit.UNDETERMINED, whole_check)
    elif untried:
        reason = f"{NO_RULES} {' and '.join(untried)} did not try the edit"
        _refuse(run, reason, Exit.UNDETERMINED, whole_check)
    elif run.edit_check and (run.skipped or any(report.stopped_by for _, report in run.reports)):
        advice = "To accept the edit anyway: malachi-model check --record-rules"
        _refuse(run, f"{NO_RULES} a search did not end", advice=advice)
    elif passed:
        verdicts = [run.proof_verdict_of(it) for it in all_protocols() if not it.is_of_malachi]
        _record(run.snapshot.rules, is_proved="proved" in verdicts)
        is_part = run.is_named or (run.shard and run.shard.total > 1)
        if not is_part and not any(report.stopped_by for _, report in run.reports):
            _record_invariants(passed)
        if run.edit_check is not None:
            run.edit_check.is_recorded = True


def _record_invariants(passed: Collection[Protocol]) -> None:
    """Accept the invariants that have held in every protocol to which they apply."""
    untried = {protocol.invariant_files for protocol in all_protocols() if protocol not in passed}
    for files in {protocol.invariant_files for protocol in passed} - untried:
        files.record()


def note_unrecorded_numbers(run: CheckState, scope: Scope, report: Report) -> None:
    """Note for the verdict why a scope's numbers were not written, if the user expects them."""
    numbers = f"the numbers of {short_name(scope.name)} are not recorded, because"
    is_reduced = report.is_reduced and report.stopped_by is None and scope.size is None
    if (scope.is_uncut or is_reduced) and not run.is_named:  # it never has recorded numbers
        return
    if report.stopped_by is not None:
        _refuse(run, f"{numbers} its search did not end")
    elif report.is_reduced:
        _refuse(run, f"{numbers} its search merges states", Exit.UNDETERMINED)
    elif run.is_named:
        _refuse(run, f"{numbers} scopes.toml keeps none for it", Exit.UNDETERMINED)


def _refuse(run: CheckState, reason: str, code: Exit = Exit.UNFINISHED, advice: str = "") -> None:
    run.unrecorded.append(Untested("--record", reason, code, "not recorded"))
    run.recording_advice = run.recording_advice or advice
