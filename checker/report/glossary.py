"""Reads the definitions of words from the manual and the specification, for `explain`."""

import re
from collections.abc import Iterator, Mapping
from functools import cache

from malachi_model.checker.report.citations import ROOT

CONCEPTS = "docs/guides/concepts.md"
OVERVIEW = "spec/index.md"
LIVE = "docs/reference/live.md"

Definitions = Mapping[str, tuple[tuple[str, str], ...]]
"""For each word, the (label, text) pairs that describe it."""


def strip_markdown(markdown: str) -> str:
    """Return a line of Markdown without links and emphasis."""
    return re.sub(r"\[([^]]+)]\([^)]+\)", r"\1", markdown).replace("*", "")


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


@cache
def word_definitions() -> Definitions:
    """Return the definition of each word in the Concepts guide and the protocol's overview."""
    found = {
        word: (("it means", strip_markdown(item)), ("defined in", OVERVIEW))
        for item in overview_bullets("The terms")
        for word in re.findall(r"\*([^*]+)\*", item)
    }
    return found | {
        row["word"]: (
            ("it means", row["meaning"]),
            ("example", row.get("example", "")),
            ("defined in", CONCEPTS),
        )
        for row in table_rows(CONCEPTS, "word")
    }


@cache
def modes() -> Definitions:
    """Return the definition of each mode: how a frontend updates its view after a command."""
    about = "A mode says how a frontend updates its view of the control plane after a command."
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
    about = "A version of the protocol between clients and Malachi. `conform live` detects it."
    return {
        row["generation"].partition(",")[0]: (("about", about), *row.items(), ("defined in", LIVE))
        for row in table_rows(LIVE, "generation")
    }
