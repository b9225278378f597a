"""The rules of the chapters, as values: what messages quote and what tables list."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache
from importlib.resources import files
from types import MappingProxyType

TARGET = "target"
"""The chapter of the target protocol. The others are about Malachi's protocol."""
TODAY = "today"
"""The chapter on how Malachi's code differs from its documented protocol."""
CHAPTERS = (
    *("ranges", "placing", "producing", "rolling", "refreshing", "healing", "reading"),
    *("repairs", TODAY, TARGET),
)
"""In reading order; each is the name of a page beside this module."""
TARGET_PAGES = tuple(
    f"{TARGET}/{name}"
    for name in (
        *("model", "store", "closing", "vnode", "membership", "frontend", "coordinator"),
        *("operating", "deployment", "guarantees", "liveness", "values", "messages", "differences"),
    )
)
"""The pages that follow the first page of the target's chapter, in reading order."""

_HEADINGS = re.compile(r"^(?=#{1,3} )", re.MULTILINE)
_RULE_ID = re.compile(r"### [A-Z]+-\d+ ")
_ITEMS = re.compile(r"\n(?=- |\d+\. )")
_TRAILER = re.compile(r"(Functions|Commands|Replies|Properties): ([^.]+)\.")


@dataclass(frozen=True, slots=True)
class Clause:
    """One thing that holds."""

    id: str
    """`ROL-7`; never given to another rule."""
    title: str
    sentence: str
    why: str
    """Paragraphs, parted by empty lines; perhaps none."""
    functions: tuple[str, ...]
    commands: tuple[str, ...]
    replies: tuple[str, ...]
    properties: tuple[str, ...]
    chapter: str
    page: str = ""
    """The name of the page that has it, such as `rolling` or `target/store`."""


@cache
def clauses() -> tuple[Clause, ...]:
    """Return all rules, in reading order."""
    names = (name for chapter in CHAPTERS for name in pages_of(chapter))
    return tuple(spec_rule for name in names for spec_rule in clauses_of(name, page(name)))


def pages_of(chapter: str) -> tuple[str, ...]:
    """Return the names of a chapter's pages, in reading order."""
    return (chapter, *TARGET_PAGES) if chapter == TARGET else (chapter,)


def page(name: str) -> str:
    """Return the text of a page, such as `index`, `rolling` or `target/store`."""
    return files("malachi_model.spec").joinpath(f"{name}.md").read_text(encoding="utf-8-sig")


def clauses_of(chapter: str, text: str) -> tuple[Clause, ...]:
    """Parse the rules in the text of a chapter, or of one of its pages such as `target/store`."""
    sections = _HEADINGS.split(text)
    return tuple(_spec_rule(chapter, section) for section in sections if _RULE_ID.match(section))


def clause_of(clause_id: str) -> Clause:
    """Return the rule with this id, or raise KeyError."""
    return _spec_rule_by_id()[clause_id]


def sentence_of(clause_id: str) -> str:
    """Return the sentence of the rule with this id, or raise KeyError."""
    return clause_of(clause_id).sentence


@cache
def _spec_rule_by_id() -> Mapping[str, Clause]:
    return MappingProxyType({spec_rule.id: spec_rule for spec_rule in clauses()})


def _unwrapped(paragraph: str) -> str:
    """Return a paragraph on one line, or a list with each item on one line."""
    return "\n".join(" ".join(item.split()) for item in _ITEMS.split(paragraph))


def _spec_rule(page_name: str, section: str) -> Clause:
    heading, *paragraphs = map(_unwrapped, section.strip().split("\n\n"))
    rule_id, _, title = heading.removeprefix("### ").partition(" ")
    trailer = paragraphs.pop() if _TRAILER.match(paragraphs[-1]) else ""
    names = {kind: tuple(listed.split(", ")) for kind, listed in _TRAILER.findall(trailer)}
    return Clause(
        id=rule_id,
        title=title,
        sentence=paragraphs[0],
        why="\n\n".join(paragraphs[1:]),
        functions=names.get("Functions", ()),
        commands=names.get("Commands", ()),
        replies=names.get("Replies", ()),
        properties=names.get("Properties", ()),
        chapter=page_name.partition("/")[0],
        page=page_name,
    )
