"""Accepts the older wordings of outcomes and values that saved cases may still contain."""

import re

REWORDED = (
    (r"(f\d+\.\d+) is lost", r"\1 is lost on its way"),
    (r"(\S+) reaches (\S+), which is closed at \d+", r"\2 is fenced and refuses \1"),
    (r"(\S+) cannot send \S+: \w+", r"\1 cannot open a segment: its registration is refused"),
    (r"(\S+) answered (fence of \S+ is lost)", r"the answer to \1 \2"),
    (r"\S+ hears that r\S+ is sealed at \d+", r"\g<0>, and fails {subject}"),
    (r"(.+ and ends at \d+; b\d) is ahead", r"\1 refuses it"),
)
"""Pairs of a regex for a step outcome's current label and a template for its older wording.

In a template, `{subject}` is the first word of the step's name.
"""


def wordings(step: str, label: str) -> set[str]:
    """Return every wording that a case may use for this outcome of a step."""
    return {label} | {
        found.expand(other.format(subject=step.partition(" ")[0]))
        for pattern, other in REWORDED
        if (found := re.fullmatch(pattern, label))
    }


def is_same_value(path: str, expected: str, got: str) -> bool:
    """Return whether a path has the value that a case expects.

    A missing copy counts as an empty, unfenced copy.
    """
    is_missing = path.startswith("disks[") and got == "nothing"
    return expected == got or (is_missing and bool(re.fullmatch(r"no record from \d+", expected)))
