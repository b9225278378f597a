"""`spec` and `explain` translate the terms of Kafka and Raft, and search the manual for others."""

import json
import re

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.explain.meanings import look_up
from malachi_model.checker.report.lookup.citations import ROOT
from malachi_model.checker.report.lookup.glossary import foreign_terms
from malachi_model.checker.report.lookup.manual_search import search_manual
from malachi_model.checker.report.lookup.spec_queries import answer_query
from malachi_model.checker.support.exits import Exit
from tests.support.outputs.schemas import validator


@pytest.mark.slow_except(every=5)
@pytest.mark.parametrize(("command", "schema"), [("spec", "spec"), ("explain", "explain-id")])
@pytest.mark.parametrize(
    ("query", "answer"),
    [
        ("partitions", "A range."),
        ("acks=all", "always waits for a majority"),
        ("leader epoch", "starts a new segment"),
        ("commitIndex", "high-water mark"),
        ("What is the ISR?", "no such set"),
        ("fsync", "syncs each record"),
        ("fdatasync", "spec/target/model.md"),
        ("TLA+", "other-tools.md"),
    ],
)
def test_a_word_that_is_no_id_gets_an_answer(command, schema, query, answer, capsys):
    assert run([command, *query.split(), "--format", "json"]) == Exit.OK

    printed = capsys.readouterr().out
    validator(schema).validate(json.loads(printed))
    assert answer in printed


@pytest.mark.slow
@pytest.mark.long
def test_both_commands_translate_every_term_of_the_comparison():
    assert {"ISR", "AppendEntries"} < foreign_terms().keys()
    for term, facts in foreign_terms().items():
        assert facts in [entry.facts for entry in look_up(term)[1]], term
        assert dict(facts)["in the target protocol"] in answer_query([term])[0].text, term


def test_a_passage_names_the_line_that_has_the_word():
    passages = search_manual("checksums")

    assert passages
    for passage in passages:
        file, line = re.match(r"(\S+):(\d+)", passage.place).groups()
        assert "checksum" in (ROOT / file).read_text("utf-8").splitlines()[int(line) - 1].lower()


def test_a_rule_is_still_shown_beside_a_word_that_only_the_manual_has():
    assert [found.kind for found in answer_query(["TGT-8", "fdatasync"])] == ["clause", "word"]


@pytest.mark.parametrize("query", ["", "the", "rol-70", "record_seals", "fence xyzzy", "a(*"])
def test_filler_words_and_mistyped_ids_match_nothing(query):
    assert search_manual(query) == []


@pytest.mark.parametrize("link", ["ci.md", "docs/reference/ci.md", "../reference/ci.md#junit"])
def test_a_file_name_or_a_link_gives_its_whole_page(link):
    (page,) = answer_query([link])

    assert (page.kind, page.name) == ("page", "docs/reference/ci.md")
    assert "## JUnit" in page.text
