"""Identifiers use the manual's words. `docs/architecture.md` lists the released exceptions."""

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
FOLDERS = ("bench", "checker", "extensions", "reference", "spec", "testbed", "tests")
MANUAL_WORDS = {
    "breach": "violation",
    "clause": "rule",
    "departure": "mismatch",
    "finding": "counterexample",
    "ghost": "history",
    "law": "invariant",
    "uncut": "lossy",
    "world": "scope",
}
"""The replacement of each word that hardly has an ordinary meaning here, unlike "hole"."""
RELEASED = {
    *("Law", "StepLaw", "laws_read"),
    *("Clause", "clause_cited", "clause_of", "clauses_of"),
}
OF_THE_COMMAND = re.compile(
    r"findings_(command|fixes|here|remedies|searches|selection)|test\w*_findings_\w+"
)
"""The names that refer to the command `findings`."""
KEPT_IN_FILE = {
    "bugs.py": {"finding"},
    "case_types.py": {"clause", "finding"},
    "clauses.py": {"clause_id", "clauses"},
    "deviations.py": {"clause"},
    "findings.py": {"findings"},
    "freedoms.py": {"clauses"},
    "known_failures.py": {"clause"},
    "model.py": {"clause", "laws", "step_laws"},
    "necessity_report.py": {"law"},
    "paths.py": {"clauses"},  # of a formula
    "premises.py": {"law"},
    "replaying.py": {"clause"},
    "report.py": {"clause", "law", "laws"},
    "results.py": {"clauses"},
    "run_types.py": {"clause"},
    "scope_types.py": {"findings", "is_uncut"},
    "scopes.py": {"world"},
    "spec_lookup.py": {"clauses"},
    "target_scopes.py": {"is_uncut"},
}
"""The names that stay, by the name of their file. Those without a comment are released."""

# Parsing every file would take many times as long as these patterns do.
TEXT = re.compile(
    r'""".*?"""|\'{3}.*?\'{3}|"(?:\\.|[^"\\\n])*"|\'(?:\\.|[^\'\\\n])*\'|#[^\n]*', re.DOTALL
)
USE = re.compile(
    r"""
    ^[ ]*from[ ]\S+[ ]import[ ](?:\([^)]*\)|.*)  # an import
    | (?<!self)\.\w+                             # an attribute of another object
    | \b(?:(?:step_)?laws?|clauses?|findings?)=  # a keyword argument
    | (?<!def[ ])\bclauses\(                     # a call of `spec.clauses.clauses`
    | \blaws(?=\.__)                             # the package `spec.laws`
    """,
    re.MULTILINE | re.VERBOSE,
)
"""The uses of names that are declared elsewhere, and are checked there."""


def replacements_for(source):
    """Return each identifier that has an old word, with the manual's word for it."""
    lowered = source.lower()
    if not any(old in lowered for old in MANUAL_WORDS):
        return {}
    code = USE.sub(" ", TEXT.sub(" ", source))
    found = {}
    for name in set(re.findall(r"\w+", code)) - RELEASED:
        words = {word.lower() for word in re.findall(r"[A-Z]?[a-z]+|[A-Z]+", name)}
        for old, new in MANUAL_WORDS.items():
            if words & {old, f"{old}s", f"{old}es"}:
                found[name] = new
    return found


@pytest.mark.slow
def test_no_identifier_has_a_word_that_the_manual_replaces():
    paths = [path for folder in FOLDERS for path in (ROOT / folder).rglob("*.py")]

    found = [
        f"{path.relative_to(ROOT)}: say {new!r} in {name}"
        for path in paths
        if not path.is_relative_to(ROOT / "tests/data")
        for name, new in replacements_for(path.read_text("utf-8")).items()
        if name not in KEPT_IN_FILE.get(path.name, ()) and not OF_THE_COMMAND.fullmatch(name)
    ]

    assert paths
    assert found == []


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("for law in model.laws: pass", {"law": "invariant"}),
        ("class BreachError: pass", {"BreachError": "violation"}),
        ("self.is_uncut = MOST_WORLDS", {"is_uncut": "lossy", "MOST_WORLDS": "scope"}),
        ("def f(ghosts, finding): pass", {"ghosts": "history", "finding": "counterexample"}),
        ("clause = Law(clause=clauses()[0].id)", {"clause": "rule"}),
        ('flaw = Model(laws=(Law("law"),))  # a law', {}),
    ],
)
def test_old_words_are_found_in_identifiers_but_not_in_text_or_released_names(source, expected):
    assert replacements_for(source) == expected
