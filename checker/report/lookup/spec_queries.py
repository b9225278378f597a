"""Answers a query of `spec` from the rules, the terms of Kafka and Raft, and the manual's text."""

from collections.abc import Sequence
from dataclasses import replace

from malachi_model.checker.report.lookup.citations import ROOT
from malachi_model.checker.report.lookup.glossary import manual_pages, translation_of
from malachi_model.checker.report.lookup.manual_search import search_manual, subject_of
from malachi_model.checker.report.lookup.reading_path import reading_path
from malachi_model.checker.report.lookup.spec_lookup import (
    LookupResult,
    UnknownNameError,
    find,
    find_all,
    names,
)


def answer_query(wanted: Sequence[str]) -> tuple[LookupResult, ...]:
    """Look up names and words. Raises UnknownNameError if neither a rule nor a page has them."""
    if list(wanted) == ["porting"]:
        return (reading_path(),)
    if len(wanted) == 1 and (pages := _pages_at(wanted[0])):
        return pages
    try:
        return tuple(map(_with_the_manual, find_all(wanted)))
    except UnknownNameError:
        parts = " ".join(wanted).split()
        known = {name.lower() for name in names()}
        ids = [part for part in parts if part.lower() in known and not part.isalpha()]
        words = [part for part in parts if part not in ids]
        kind = "word" if len(words) == 1 else "words"
        searched = _with_the_manual(LookupResult(" ".join(words), kind, "", ()))
        if not searched.text:
            raise
        return (*map(find, ids), searched)


def _pages_at(link: str) -> tuple[LookupResult, ...]:
    """Return the pages that a file name or a link such as `../reference/ci.md#junit` means."""
    ending = "/" + link.partition("#")[0].lstrip("./")
    return tuple(
        LookupResult(page, "page", (ROOT / page).read_text("utf-8-sig"), ())
        for page in ("README.md", "CHANGELOG.md", *manual_pages())
        if f"/{page}".endswith(ending)
    )


def _with_the_manual(found: LookupResult) -> LookupResult:
    """Add what the manual says about ordinary words. Other results stay as they are."""
    if found.kind not in {"noun", "word", "words"}:
        return found
    paragraphs = [found.text] if found.text else []
    for label, text in translation_of(subject_of(found.name)):
        paragraphs.append(f"**{label[0].upper()}{label[1:]}:** {text}")
    if found.kind != "noun" and (passages := search_manual(found.name)):
        paragraphs.append("The best matches in the manual:")
        paragraphs += [f"- {passage.place}: {passage.excerpt}" for passage in passages]
    return replace(found, text="\n\n".join(paragraphs))
