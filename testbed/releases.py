"""The releases whose output is stored in `tests/data/released`, and how to read it."""

import gzip
import json
import tarfile
from pathlib import Path
from typing import Any

from testbed.checkouts import ROOT

DATA = ROOT / "tests/data/released"
RELEASES = (
    "b3ba119",
    "9734c5a",
    "2ce192f1",
    "b6ed3c8d",
    "0434f99f",
    "b518dc47",
    "8c3ac871",
    "317a1a99",
    "d531cec6",
    "78e80300",
    "58c325da",
    "f7eb8e75",
    "582b05a3",
)


def released(release: str, name: str) -> Any:  # noqa: ANN401 - JSON
    """Return one file of a release."""
    return json.loads(gzip.decompress((DATA / release / f"{name}.json.gz").read_bytes()))


def unpack(archive: Path, folder: Path) -> None:
    """Unpack the files that a release wrote."""
    with tarfile.open(archive) as opened:
        opened.extractall(folder, filter="data")
