"""`explain` knows the words that reports print."""

import re
from collections import Counter
from dataclasses import fields
from pathlib import Path
from typing import get_args

import pytest

from malachi_model.checker.explain.meanings import look_up
from malachi_model.checker.model.cases import case_types
from malachi_model.checker.model.malachi.cluster.registry import ACTS
from malachi_model.checker.model.malachi.guarantees.excuses import EXCUSES
from malachi_model.checker.report.lookup import glossary
from malachi_model.checker.search import report
from malachi_model.extensions.target.model.simulator.nodes import Node
from malachi_model.spec import vocabulary

ROOT = Path(__file__).parents[2]
PRINTED = "".join(each.read_text("utf-8") for each in (ROOT / "tests" / "golden").glob("*.txt"))
ORDINARY_TYPES = {"count", "source", "dispatch", "fencing", "origin"}
"""The types of the protocol whose names reports use only in their everyday sense."""
TERMS = (
    "ancestor audit auditor awaits batch follower harm horizon incarnation leader log migration"
    " mutant orphan overrun owes quorum ring seed settle shard sweep symmetry tail violation walk"
)
"""The technical words that are neither a verdict nor a type."""


def printed_types():
    """The one-word type names of the spec that occur in reports and need a definition."""
    names = {name.lower() for name in vars(vocabulary) if re.fullmatch(r"[A-Z][a-z]+", name)}
    own = {each for each in names if is_own_type(each.capitalize())}
    return sorted(each for each in own - ORDINARY_TYPES if re.search(rf"\b{each}\b", PRINTED))


def is_own_type(name):
    """Whether the vocabulary module defines this name, rather than importing it."""
    return getattr(vocabulary, name).__module__ == vocabulary.__name__


def verbs_of_acts():
    """Return the verbs that follow the actor in the acts' phrases, such as `sweeps`."""
    found = (re.match(r"\S+ \(?(?:\?:)?([a-z]+s)\b", each.phrase) for each in ACTS.values())
    return sorted(
        {each[1] for each in found if each} - {"is", "fails", "comes", "passes", "begins"}
    )


WORDS = {
    "verbs": verbs_of_acts(),
    "phrases": ["at once", "goes on", "in vain", "fails over", "comes back", "things settle"],
    "fields of the target's nodes": sorted(
        {each.name for role in get_args(Node) for each in fields(role)} - {"name", "settings"}
    ),
    "verdicts": [*get_args(report.Verdict), *get_args(case_types.Verdict)],
    "types": printed_types(),
    "terms": TERMS.split(),
}


@pytest.mark.slow_except("verdicts", "types", "terms", "phrases")
@pytest.mark.parametrize("source", WORDS)
def test_every_word_of_the_reports_has_a_definition(source):
    assert len(WORDS[source]) > 5
    for word in WORDS[source]:
        # Item 1 has the word's meanings other than an invariant, a defect or a known
        # counterexample.
        assert "word" in {each.kind for each in look_up(word)[1]}, word


@pytest.mark.parametrize("excuse", EXCUSES, ids=lambda each: each.name)
def test_an_excuse_is_explained_as_the_model_has_it(excuse):
    """An excuse is a condition under which the model suspends a guarantee."""
    (entry,) = (each for each in look_up(excuse.name)[1] if each.kind == "excuse")

    facts = dict(entry.facts)
    # These are the excuse's fields of the same names.
    assert (facts["cause"], facts["suspends"], facts["until"]) == excuse[1:4]


def test_a_term_in_italics_is_defined_by_its_paragraph(tmp_path):
    page = tmp_path / "page.md"
    page.write_text(
        "- A *hot key* is in `open-*` and `client-*`.\n\n"
        "**Bold** text.\n\n| *cell* |\n\n```\n*code*\n```\n"
    )

    assert [term for term, _ in glossary.italic_terms(page)] == ["hot key"]
    assert next(glossary.italic_terms(page))[1].startswith("A hot key is in")


def test_no_word_is_defined_twice():
    defined = (
        *glossary.concepts(),
        *glossary.more_words("definitions"),
        *glossary.more_words("synonyms"),
    )
    counts = Counter(word for word, _ in defined)

    assert [word for word, count in counts.items() if count > 1] == []


def test_an_old_word_leads_to_the_term_of_today():
    (entry,) = (each for each in look_up("committed end")[1] if each.kind == "word")

    assert entry.facts == (
        ("another word for", "high-water mark"),
        *glossary.word_definitions()["high-water mark"],
    )


@pytest.mark.parametrize(
    ("printed", "word"),
    [("Segments", "segment"), ("batches", "batch"), ("copies", "copy"), ("healed", "heal")],
)
def test_a_form_of_a_word_finds_the_word(printed, word):
    assert glossary.base_form(printed) == word
    assert glossary.base_form(f"x{printed}") is None
