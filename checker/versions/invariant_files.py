"""Hashes of the invariants and seeded defects, as the last whole `check --record` found them.

A plain check samples the scopes and runs, which is not enough for a stricter invariant. It plays no
seeded defect, and only those show a weaker one. Git cannot always show such an edit: in CI it is
already committed, and the history may be missing.
"""

from dataclasses import dataclass
from hashlib import sha256

from malachi_model.checker.support.checkouts import INSTALLED
from malachi_model.checker.support.output import write_file


@dataclass(frozen=True, slots=True)
class InvariantFiles:
    """The source files of a protocol's invariants, and of the seeded defects that test them."""

    hash_file: str
    """The generated file that holds their recorded hash."""
    folders: tuple[str, ...]

    def are_recorded(self) -> bool:
        """Return whether the files are those of the record."""
        path = INSTALLED / self.hash_file
        return path.is_file() and path.read_bytes().strip() == self._current_hash().encode()

    def record(self) -> None:
        """Accept the files as they are."""
        if not self.are_recorded():
            write_file(INSTALLED / self.hash_file, f"{self._current_hash()}\n")

    def _current_hash(self) -> str:
        files = sorted(file for it in self.folders for file in INSTALLED.glob(f"{it}/[!.]*.py"))
        lines = (line for file in files for line in file.read_bytes().splitlines())
        return sha256(b"\n".join(lines)).hexdigest()


MALACHI_INVARIANTS = InvariantFiles(
    "checker/generated/malachi_invariants.txt",
    (
        "spec/laws",
        "checker/model/malachi/guarantees",
        "checker/invariants",
        "checker/defects",
        "checker/model/malachi/defects",
    ),
)
