"""The front of the manual is short, and has one vocabulary: the machine's."""

import re
from pathlib import Path

import pytest

from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.report.lookup import glossary

ROOT = Path(__file__).resolve().parents[2]
INDEX = (ROOT / "docs/index.md").read_text("utf-8")
FRONT = [
    (ROOT / "docs" / link).resolve()
    for link in re.findall(r"\]\(([^)#]+\.md)", INDEX.split("\n## ")[1])
]
OLDER_MODEL = re.compile(
    r"\b(?:older|other|all|small|cluster) models?\b|\bworld\b|`(?:open|client)-\*`", re.IGNORECASE
)
NUMBER = re.compile(r"\b[FSPD]\d+\b")
"""The id of a counterexample, a safety or liveness property, or a seeded defect."""


def strangers_in(text):
    """Return the older models, their scopes and the ids that a reader sees in a text."""
    shown = re.sub(r"\]\([^)]*\)", "]", text)
    names = re.findall(r"(?:`|(?:check|explore|simulate) )([a-z]+(?:-[a-z]+)+)", shown)
    names += re.findall(r"malachi-model (?:check|explore|simulate) ([a-z]+)(?![\w./-])", shown)
    scopes = [name for name in names if not name.startswith("machine") and scope_named(name)]
    return [*OLDER_MODEL.findall(shown), *NUMBER.findall(shown), *scopes]


def test_the_front_has_at_most_twelve_pages_and_20_000_words():
    assert 0 < len(FRONT) <= 12
    assert sum(len(page.read_text("utf-8").split()) for page in FRONT) <= 20_000


def test_the_readme_has_at_most_900_words():
    assert len((ROOT / "README.md").read_text("utf-8").split()) <= 900


@pytest.mark.parametrize("page", FRONT, ids=lambda page: page.stem)
def test_a_front_page_names_no_older_model_and_no_id(page):
    assert strangers_in(page.read_text("utf-8")) == []


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("The cluster model has `world` scopes.", ["cluster model", "world"]),
        ("$ malachi-model check race\n`roll-raft` shows F15.", ["F15", "roll-raft", "race"]),
        ("`machine-heal` shows [`expired-range`](F15.svg) after a `roll`.", []),
    ],
)
def test_an_older_model_or_an_id_is_found(text, found):
    assert strangers_in(text) == found


def test_the_front_shows_how_to_test_the_servers_and_a_frontend():
    assert {"servers", "check-malachi-in-ci", "test-a-frontend"} <= {page.stem for page in FRONT}


def test_the_glossary_has_the_terms_of_the_readme():
    defined = {word for word, _ in glossary.concepts()}
    readme = (ROOT / "README.md").read_text("utf-8")
    italic = {term.lower().removesuffix("s") for term in glossary.ITALIC.findall(readme)}

    assert italic <= defined
    assert {"machine", "action", "budget", "walk", "at rest", "contract", "fair"} <= defined
