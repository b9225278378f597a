"""Reads the definitions of words for `explain`, from the manual and from `glossary.toml`."""

import re
import tomllib
from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path

from malachi_model.checker.report.lookup.citations import ROOT
from malachi_model.checker.support.checkouts import folders_named

CONCEPTS = "docs/guides/concepts.md"
COMPARISON = "docs/guides/kafka-and-raft.md"
MORE_WORDS = Path(__file__).with_suffix(".toml")
OVERVIEW = "spec/index.md"
LIVE = "extensions/observe/docs/live.md"
PROMISES = "docs/reference/promises.md"
ITALIC = re.compile(r"(?<![*\w])\*(\w[\w -]*)\*(?!\*)")
ENDINGS = (("s", ""), ("es", ""), ("ies", "y"), ("d", ""), ("ed", ""), ("ing", ""), ("ing", "e"))
"""The regular endings of English words, each with what it replaces."""

Definitions = Mapping[str, tuple[tuple[str, str], ...]]
"""For each word, the (label, text) pairs that describe it."""


def manual_pages() -> list[str]:
    """Return the paths of the specification's pages, and then those of the manual."""
    folders = (ROOT / "spec", *folders_named("docs", ROOT))
    pages = [page for folder in folders for page in sorted(folder.rglob("*.md"))]
    return [page.relative_to(ROOT).as_posix() for page in pages]


def strip_markdown(markdown: str) -> str:
    """Return a line of Markdown without links and italics."""
    return ITALIC.sub(r"\1", re.sub(r"\[([^]]+)]\([^)]+\)", r"\1", markdown))


def table_rows(file: str, first: str) -> Iterator[dict[str, str]]:
    """Yield the rows of each table whose first column is `first`, as cells by column title."""
    for block in (ROOT / file).read_text("utf-8-sig").split("\n\n"):
        if block.startswith(f"| {first} |"):
            titles, _, *body = (line.strip("|").split("|") for line in block.splitlines())
            for cells in body:
                yield {
                    a.strip(): strip_markdown(b.strip()) for a, b in zip(titles, cells, strict=True)
                }


def overview_bullets(heading: str) -> list[str]:
    """Return the list items in one section of the protocol's overview."""
    section = (ROOT / OVERVIEW).read_text("utf-8-sig").split(f"\n## {heading}\n")[1]
    return re.findall(r"(?m)^- (.+)", section.partition("\n## ")[0])


def italic_terms(file: str) -> Iterator[tuple[str, str]]:
    """Yield each term that a page sets in italics, with the paragraph or list item that has it.

    Code and tables are left out.
    """
    text = (ROOT / file).read_text("utf-8-sig")
    for line in re.sub(r"(?ms)^```.*?^```$|^\|.*?$", "", text).splitlines():
        for term in ITALIC.findall(re.sub(r"`[^`]+`", "", line)):
            yield term, strip_markdown(line.removeprefix("- "))


def concepts() -> Iterator[tuple[str, str]]:
    """Yield each word of the manual's glossary with its meaning."""
    for row in table_rows(CONCEPTS, "word"):
        for word in row["word"].split(", "):
            yield word, row["meaning"]


def more_words(table: str) -> Iterator[tuple[str, str]]:
    """Yield each word in one table of `glossary.toml` with its value."""
    for words, value in tomllib.loads(MORE_WORDS.read_text("utf-8"))[table].items():
        for word in words.split(", "):
            yield word, value


@cache
def word_definitions() -> Definitions:
    """Return the definition of each word.

    It comes from the first of these that has the word: the glossary, `glossary.toml`, and the
    paragraph of the specification or the manual that sets the word in italics.
    """
    found: dict[str, tuple[tuple[str, str], ...]] = {}
    for word, meaning in concepts():
        found[word] = (("it means", meaning), ("defined in", CONCEPTS))
    for word, meaning in more_words("definitions"):
        found[word] = (("it means", meaning),)
    for word, term in more_words("synonyms"):
        found[word] = (("another word for", term), *found[term])
    for page in manual_pages():
        for term, paragraph in italic_terms(page):
            found.setdefault(term.lower(), (("it means", paragraph), ("defined in", page)))
    return found


def base_form(word: str) -> str | None:
    """Return the defined word of which `word` is a plural or a verb form, or None."""
    word = word.lower()
    stems = (word.removesuffix(end) + base for end, base in ENDINGS if word.endswith(end))
    return next((each for each in stems if each in word_definitions()), None)


@cache
def foreign_terms() -> Definitions:
    """Return what each term of Kafka and Raft means there, and what we have in its place."""
    found = {}
    for column in ("Kafka's term", "Raft's term"):
        for row in table_rows(COMPARISON, column):
            for term in row.pop(column).split(", "):
                found[term.strip("`")] = (*row.items(), ("compared in", COMPARISON))
    return found


def translation_of(term: str) -> tuple[tuple[str, str], ...]:
    """Return the description of a term of Kafka or Raft, or nothing for any other word.

    Spelling varies, so `commitIndex` finds "commit index", and "ISRs" finds "ISR".
    """

    def plain(spelled: str) -> str:
        return re.sub(r"[ _.-]", "", spelled.lower()).removesuffix("s")

    matching = (facts for known, facts in foreign_terms().items() if plain(known) == plain(term))
    return next(matching, ())


@cache
def excuses() -> Definitions:
    """Return the manual's definition of each excuse: a reason for a failed or stale answer."""
    about = "An excuse is a reason for which an answer to a client may fail or be stale."
    return {
        row.pop("excuse"): (("about", about), *row.items(), ("defined in", PROMISES))
        for row in table_rows(PROMISES, "excuse")
    }


@cache
def modes() -> Definitions:
    """Return the definition of each mode: how a frontend updates its view after a command."""
    about = "A mode says how a frontend updates its view of the control plane after a command."
    # A list item is about the first word that it has in backticks.
    return {
        item.split("`")[1]: (
            ("about", about),
            ("it means", strip_markdown(item)),
            ("defined in", OVERVIEW),
        )
        for item in overview_bullets("Three modes")
    }


@cache
def generations() -> Definitions:
    """Return the definition of each version of the protocol between clients and Malachi."""
    if not (ROOT / LIVE).is_file():
        return {}
    about = "A version of the protocol between clients and Malachi. `conform live` detects it."
    return {
        row["generation"].partition(",")[0]: (("about", about), *row.items(), ("defined in", LIVE))
        for row in table_rows(LIVE, "generation")
    }
