"""Accepts the older wordings of outcomes and values that saved cases and links may contain."""

import re

OFFSETS = r"stored at (?:-?\d+ to )?(-?\d+)"
ENDS_AT = (
    (rf"(reaches r\d+\.s\d+) and is {OFFSETS}$", r"\1, and ends at \2"),
    (rf"(?:\bis |(?<=^answered: )){OFFSETS}", r"ends at \1"),
)
"""Regex substitutions that turn `is stored at 2 to 4` into the older `ends at 4`."""

REWORDED = (
    (r"(f\d+\.\d+) is lost", r"\1 is lost on its way"),
    (r"(\S+) reaches (\S+), which is closed at \d+", r"\2 is fenced and refuses \1"),
    (r"(\S+) cannot send \S+: \w+", r"\1 cannot open a segment: its registration is refused"),
    (r"(\S+) answered (fence of \S+ is lost)", r"the answer to \1 \2"),
    (r"\S+ hears that r\S+ is sealed at \d+", r"\g<0>, and fails {subject}"),
    (r"(.+ and ends at \d+; b\d) is ahead", r"\1 refuses it"),
)
"""Pairs of a regex that matches an outcome's label, and a template for its old wording.

The regex is matched against the result of `in_old_wording`. In a template, `{subject}` is the first
word of the step's name.
"""


def in_old_wording(text: str) -> str:
    """Return a label in the wording of earlier releases: `ends at 4` for `is stored at 2 to 4`.

    Explorer links contain checksums of this wording, so that old links still find their steps.
    """
    for pattern, other in ENDS_AT:
        text = re.sub(pattern, other, text)
    return text


def with_old_records(text: str) -> str:
    """Return a text of the open search with the older names `b0` and `c0` for `g0` and `h0`."""
    return re.sub(r"\b[gh](?=\d\b)", lambda letter: {"g": "b", "h": "c"}[letter[0]], text)


def accepted_wordings(step: str, label: str) -> set[str]:
    """Return an outcome's `label` and its older wordings, all of which a case may use."""
    released = in_old_wording(label)
    return {label, released, with_old_records(label), with_old_records(released)} | {
        found.expand(other.format(subject=step.partition(" ")[0]))
        for pattern, other in REWORDED
        if (found := re.fullmatch(pattern, released))
    }


def is_same_audit(saved: str, label: str) -> bool:
    """Return whether two final audits fail in the same step. Earlier releases had fewer steps."""
    last_step = re.compile("the audit: (?:.* / )?(.*)")
    old, new = last_step.fullmatch(saved), last_step.fullmatch(label)
    return bool(old and new and old[1] in accepted_wordings("", new[1]))


def is_same_value(path: str, expected: str, got: str) -> bool:
    """Return whether the text `got` at a path matches `expected`, which may be in old wording.

    A missing replica counts as equal to an empty replica that is not fenced.
    """
    is_missing = path.startswith("disks[") and got == "nothing"
    is_empty = bool(re.fullmatch(r"no record from \d+", expected))
    wordings = {got, in_old_wording(got)}
    return expected in {*wordings, *map(with_old_records, wordings)} or (is_missing and is_empty)
