"""`check --record`: when the results and the rules may become the new baseline."""

from malachi_model.checker.commands.core import check_summary
from malachi_model.checker.commands.core.check_state import CheckState
from malachi_model.checker.commands.core.protocols import (
    PROTOCOLS,
)
from malachi_model.checker.support.checkouts import CHECKED
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.versions.recorded_rules import (
    are_rules_edited,
    current_sources,
    record_rules,
)
from malachi_model.checker.versions.snapshots import Snapshot


def prepare_records(run: CheckState) -> None:
    """Take the snapshot for `--record`, and do what `--record-rules` asks for."""
    if run.is_recording:
        run.snapshot = Snapshot([f"{folder}/**/*.py" for folder in CHECKED])
    if run.records_rules:
        record_rules(current_sources())


def refuses_to_record(run: CheckState) -> bool:
    """Return whether the results must not be recorded, and if so tell the user why."""
    has_failed = run.is_broken or run.error is not None or Exit.BROKEN in run.exits
    if has_failed:
        complain("nothing is recorded, because the check has failed")
    elif REQUEST.is_made and (are_rules_edited() or run.edit_check):
        complain("nothing is recorded, because the check of the edited rules was interrupted")
        has_failed = True
    elif saved := run.snapshot and run.snapshot.changed_file():
        complain(f"nothing is recorded, because {saved} changed during the check: run it again")
        run.exits.append(Exit.UNFINISHED)
        has_failed = True
    elif warning := [*check_summary.added_harm_lines(run.reports, is_whole=True)]:
        complain(warning[0], warning[1:])
    return has_failed


def accept_rules(run: CheckState) -> None:
    """Record the rules, if every protocol that their edit concerns has tried it."""
    assert run.snapshot is not None, "the check is recording"
    passed = [each for each in PROTOCOLS if run.campaigns.has_passed(each)]
    if not passed or run.edit_outcome in {"not exercised", "unfinished"}:
        return
    untried = [
        protocol.name
        for protocol in PROTOCOLS
        if run.edit and protocol.is_concerned(run.edit) and protocol not in passed
    ]
    if untried:
        complain(
            f"the rules are not recorded, because the {' and the '.join(untried)} protocol"
            " did not try the edit: run `malachi-model check --record`"
        )
    elif run.edit_check is not None and any(report.stopped_by for _, report in run.reports):
        complain("the rules are not recorded, as a search did not end: --record-rules does it")
    else:
        record_rules(run.snapshot.rules)
        if run.edit_check is not None:
            run.edit_check.is_recorded = True
