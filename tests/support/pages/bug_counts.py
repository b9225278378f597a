"""Writes the numbers of bugs and repairs into the handwritten pages that state them.

`python -m tests.support.pages.bug_counts` does only this part of `make record`.
"""

import re
from collections import Counter
from pathlib import Path

from malachi_model.checker.bugs.bugs import OPEN_BUGS
from malachi_model.checker.support.output import write_file
from malachi_model.reference.repair_table import REPAIRS

ROOT = Path(__file__).resolve().parents[3]
PHRASES = {
    "README.md": (
        "[{bugs} open bugs]",
        "of which {losses} lose",
        "We reproduced {every[real nodes]} on whole",
        "found {every[read]} by reading",
    ),
    "docs/reference/fixes.md": ("[{repairs} repairs]",),
    "docs/reference/holes.md": (
        "the {bugs} open bugs",
        "make up {flaws} of",
        "open bugs, {losses} lose",
        "its control passes. | {every[real nodes]} |",
        "has shown it. | {every[real servers under our scheduler]} |",
        "nothing has run. | {every[read]} |",
        "model shows it. | {every[model only]} |",
    ),
}


def with_counts(text, phrases):
    """Return a text in which each of these phrases has the present numbers."""
    counts = {
        "bugs": len(OPEN_BUGS),
        "repairs": len(REPAIRS),
        "flaws": sum(bug.protocol_bug is not None for bug in OPEN_BUGS.values()),
        "every": Counter(bug.evidence for bug in OPEN_BUGS.values()),
        "losses": sum(bug.hides for bug in OPEN_BUGS.values()),
    }
    for phrase in phrases:
        pattern = r"\d+".join(map(re.escape, re.split(r"\{.*?\}", phrase)))
        text, found = re.subn(pattern, phrase.format(**counts), text)
        assert found, f"the page no longer says {phrase!r}: change PHRASES in {__file__}"
    return text


def write_all():
    """Correct the numbers on each page."""
    for name, phrases in PHRASES.items():
        write_file(ROOT / name, with_counts((ROOT / name).read_text("utf-8"), phrases))


if __name__ == "__main__":
    write_all()
