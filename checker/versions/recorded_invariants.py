"""A hash of the target's invariants, as the last whole `check --record` found them.

A plain check only samples the target, which is not enough for a stricter invariant. Git cannot
always show such an edit: in CI it is already committed, and the history may be missing.
"""

from hashlib import sha256

from malachi_model.checker.support.checkouts import GENERATED, INSTALLED
from malachi_model.checker.support.output import write_file

PATH = GENERATED / "target_invariants.txt"
SOURCES = "checker/model/target/invariants/[!.]*.py"


def are_invariants_recorded() -> bool:
    """Return whether the target's invariants are those of the record."""
    return PATH.is_file() and PATH.read_bytes().strip() == _current_hash().encode()


def record_invariants() -> None:
    """Accept the current invariants of the target."""
    if not are_invariants_recorded():
        write_file(PATH, f"{_current_hash()}\n")


def _current_hash() -> str:
    files = sorted(INSTALLED.glob(SOURCES))
    lines = (line for file in files for line in file.read_bytes().splitlines())
    return sha256(b"\n".join(lines)).hexdigest()
