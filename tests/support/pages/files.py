"""The files that are derived from recorded results."""

from pathlib import Path

from malachi_model.checker.support.output import write_file
from tests.support.pages import broker_page, bug_counts, guarantee_table, machine_table

ROOT = Path(__file__).resolve().parents[3]
FILES = {
    "checker/generated/guarantees.json": guarantee_table.record,
    "docs/reference/guarantees.md": guarantee_table.page,
    "docs/reference/broker-map.md": broker_page.page,
}
SEARCHED_FILES = {machine_table.PAGE: machine_table.page}
"""These have no record to be derived from, so writing them searches the machine."""


def write_all():
    """Write each file again."""
    bug_counts.write_all()
    for name, text in (SEARCHED_FILES | FILES).items():  # the guarantees read the verdicts
        write_file(ROOT / name, text())
