"""Each decision in `spec/statements.toml` rests on things that exist.

An audit compared the statements in Malachi's source with our specification. The file lists those
that did not match, each with the audit's mark and with what we decided.
"""

import re
from collections import Counter
from functools import cache
from pathlib import Path

import pytest

from malachi_model.checker.model.cases.deviations import known_deviations
from malachi_model.checker.model.malachi.counterexamples.catalogue import counterexample_named
from malachi_model.checker.model.malachi.defects.defects import defect_named
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.spec.clauses import clause_of
from malachi_model.spec.freedoms import FREEDOMS
from tests.spec.test_spec_rules import FUNCTIONS
from tests.support.cases.recordings import path_of

STATEMENTS = shipped_toml("malachi_model.spec", "statements.toml")["statement"]
HERE = Path(__file__).parents[1]


def written_in(path):
    """The names of the tests in a file."""
    return set(re.findall(r"^def (test_\w+)", path.read_text("utf-8"), re.MULTILINE))


@cache
def all_tests():
    """The names of the tests in all files."""
    files = [*HERE.rglob("test_*.py"), *HERE.parent.glob("extensions/*/tests/**/test_*.py")]
    return set().union(*map(written_in, files))


EXISTS = {
    "rules": clause_of,
    "counterexamples": counterexample_named,
    "defects": defect_named,
    "deviations": lambda name: name in {each.name for each in known_deviations().kinds},
    "freedoms": lambda name: name in {each.name for each in FREEDOMS},
    "recordings": lambda name: path_of(name).exists(),
    "tests": lambda name: name in all_tests(),
}
NEEDS = {
    "rule": "rules",
    "reference": "rules",
    "deviation": "deviations",
    "bug": "counterexamples",
}
WORDS = {"number", "function", "says", "audit", "decision", "why"}


def test_every_statement_that_the_audit_marked_is_listed_once():
    assert Counter(each["audit"] for each in STATEMENTS) == {
        "wrong": 6,
        "weaker": 17,
        "stronger": 9,
        "missing": 3,
        "open": 6,
    }
    assert len({each["number"] for each in STATEMENTS}) == len(STATEMENTS)


@pytest.mark.parametrize("statement", STATEMENTS, ids=lambda each: str(each["number"]))
def test_each_decision_on_a_statement_cites_existing_rules_and_tests(statement):
    """An entry has all fields in `WORDS`, and otherwise only lists of names, which `EXISTS` looks
    up.

    It must cite rules, tests, and whatever its kind of decision `NEEDS`.
    """
    assert statement.keys() - EXISTS.keys() == WORDS
    assert statement["function"] in FUNCTIONS
    assert all(statement[key] for key in (*WORDS, "rules", "tests", NEEDS[statement["decision"]]))
    assert [
        name
        for key, exists in EXISTS.items()
        for name in statement.get(key, ())
        if not exists(name)
    ] == []


def test_every_example_test_is_cited_by_a_statement():
    named = {name for each in STATEMENTS for name in each["tests"]}

    assert written_in(HERE / "spec" / "test_source_statement_examples.py") <= named
