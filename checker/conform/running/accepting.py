"""What `--accept` does once a run has ended: it writes the changes, if the run has passed."""

from malachi_model.checker.conform.frontend.reports.summary import Summary
from malachi_model.checker.conform.frontend.runner.accepted import accepted_toml, split_tables
from malachi_model.checker.support.atomic_files import locked
from malachi_model.checker.support.output import write_file


def write_accepted(summary: Summary) -> None:
    """Replace the accepted changes in the run's file, and keep the rest. Raises OSError."""
    path = summary.accepts_into
    assert path is not None, "the run has --accept"
    if not (summary.changes or path.exists()):
        return
    with locked(path):
        opening, tables = split_tables(path.read_text("utf-8") if path.exists() else "")
        accepted = "".join(accepted_toml(found) for found in summary.changes)
        write_file(path, (opening + tables["known"] + accepted).lstrip("\n"))
