"""Looks up a name in the specification: a chapter, a clause, a function or a reply.

An option, or another word that clauses mark up as a name, leads to those clauses. A glossary noun
leads to its definition. Any other word leads to the clauses whose title or sentence contains it in
any form, with title matches first. Several words are searched for together, and also in the reasons
of clauses.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from typing import Any

from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.wording import unknown
from malachi_model.spec.clauses import (
    CHAPTERS,
    TARGET,
    TARGET_PAGES,
    Clause,
    clauses,
    page,
    pages_of,
)

PAGES = ("index", *CHAPTERS, "properties")
"""The pages of the specification, in reading order."""
_PROPERTY = re.compile(r"^\| ([SP]\d+) \| (.+?) \|$", re.MULTILINE)

_PLAIN = re.compile(r"[a-z-]{3,}")
_SHORT = re.compile(r"[a-z]{1,2}")
_NOUN = re.compile(r"\*(\w+)\*")
_ARITY = re.compile(r"/\d+$")
_WORD = re.compile(r"`([a-z]\w{2,})`")
SEVERAL = 2
"""The least number of words that are searched for together, instead of one by one."""
WEIGHTS = (4, 2, 1)
"""The weights of a match in a clause's title, in its sentence and in its reasons."""


@cache
def english_stemmer() -> Any:  # noqa: ANN401 - it has no types
    """Return the English stemmer, which is imported on first use because that is slow."""
    return import_module("snowballstemmer").stemmer("english")


@dataclass(frozen=True, slots=True)
class LookupResult:
    """The result of looking up a name in the specification."""

    name: str
    kind: str
    """`page`, `clause`, `function`, `command`, `reply`, `property`, `noun`, `word` or `words`."""
    text: str
    """The text of the page, the sentence of the property or the word's definition; else empty."""
    clauses: tuple[Clause, ...]
    """The clauses that mention the name, in reading order."""


class UnknownNameError(CommandError):
    """Raised for a name that is not in the specification; the message suggests similar names."""


def find(name: str) -> LookupResult:
    """Look up a name in the specification. An unknown name raises `UnknownNameError`."""
    wanted = name.removesuffix(".md").strip(":`")
    if wanted.lower() in (*PAGES, *TARGET_PAGES):
        return _page_result(wanted.lower())
    for clause in clauses():
        if clause.id == wanted.upper():
            return LookupResult(clause.id, "clause", "", (clause,))
    if wanted.upper() in properties():
        number = wanted.upper()
        return LookupResult(
            number, "property", properties()[number], _clauses_with_name_in("properties", number)
        )
    for kind, listed in (("function", "functions"), ("command", "commands"), ("reply", "replies")):
        for spelled in spellings(wanted):
            speaking = _clauses_with_name_in(listed, spelled)
            if speaking:
                return LookupResult(spelled, kind, glossary().get(spelled, ""), speaking)
    plain = wanted.lower()
    if plain in glossary():
        return LookupResult(
            plain, "noun", glossary()[plain], quoted_names().get(plain) or clauses_with(plain)
        )
    speaking = quoted_names().get(plain) or clauses_with(plain)
    if speaking:
        return LookupResult(plain, "word", "", speaking)
    raise UnknownNameError(unknown("name", name, names(), "malachi-model spec"))


def find_all(wanted: Sequence[str]) -> tuple[LookupResult, ...]:
    """Look up several names in the specification.

    If one of them is only an ordinary word, all plain words are combined into one search. An
    unknown name raises `UnknownNameError`.
    """
    parts = [part for each in wanted for part in each.split()]
    plain = [part.lower() for part in parts if _PLAIN.fullmatch(part.lower())]
    if len(plain) < SEVERAL or not any(_is_ordinary_word(each) for each in plain):
        return tuple(find(each) for each in wanted)
    named = (each for each in parts if each.lower() not in plain and not _SHORT.fullmatch(each))
    return (*map(find, named), search_words(tuple(dict.fromkeys(plain))))


def search_words(plain: Sequence[str]) -> LookupResult:
    """Return the clauses that contain the most of these words, the most relevant first.

    The target's clauses come last. Raises UnknownNameError if one of the words is in no clause.
    """
    found = {word: dict(relevance_scores(word, with_reasons=True)) for word in plain}
    for word, where in found.items():
        if not where:
            raise UnknownNameError(unknown("name", word, names(), "malachi-model spec"))
    counts = {c.id: sum(c.id in where for where in found.values()) for c in clauses()}
    most = max(counts.values())

    def most_relevant_first(clause: Clause) -> tuple[bool, int]:
        return clause.chapter == TARGET, -sum(where.get(clause.id, 0) for where in found.values())

    best = sorted((each for each in clauses() if counts[each.id] == most), key=most_relevant_first)
    return LookupResult(" ".join(plain), "words", "", tuple(best))


def _is_ordinary_word(word: str) -> bool:
    """Return whether a word is an ordinary word, and not the name of a function or the like."""
    try:
        return find(word).kind in {"noun", "word"}
    except UnknownNameError:
        return True


def names() -> tuple[str, ...]:
    """Return every name that can be looked up, without duplicates."""
    found = [*PAGES, *TARGET_PAGES, *properties()]
    for clause in clauses():
        found += [clause.id, *clause.functions, *clause.commands, *clause.replies]
    return tuple(dict.fromkeys([*found, *glossary(), *quoted_names()]))


def glossary() -> dict[str, str]:
    """Map each noun that the specification's first page defines to its definition."""
    told = (line.removeprefix("- ") for line in page("index").splitlines() if _NOUN.search(line))
    return {noun: line for line in told for noun in _NOUN.findall(line)}


def quoted_names() -> dict[str, tuple[Clause, ...]]:
    """Map each name that clauses put in backticks to those clauses, in order of appearance."""
    found: dict[str, dict[str, Clause]] = {}
    for clause in clauses():
        for word in _WORD.findall(f"{clause.sentence} {clause.why}"):
            found.setdefault(word, {})[clause.id] = clause
    return {word: tuple(speaking.values()) for word, speaking in found.items()}


def clauses_with(word: str) -> tuple[Clause, ...]:
    """Return the clauses whose title or sentence contains any form of a word, titles first."""
    weights = dict(relevance_scores(word))
    said = (each for each in clauses() if each.id in weights)
    return tuple(sorted(said, key=lambda each: -weights[each.id]))


def relevance_scores(word: str, *, with_reasons: bool = False) -> Iterator[tuple[str, int]]:
    """Yield the id and relevance score of each clause that contains some form of `word`."""
    stem = stem_of(word)
    for clause in clauses() if _PLAIN.fullmatch(word) else ():
        weighed = zip(WEIGHTS, stems_in(clause), strict=True)
        weights = [
            weight for weight, stems in weighed if stem in stems and (weight > 1 or with_reasons)
        ]
        if weights:
            yield clause.id, sum(weights)


@cache
def stems_in(clause: Clause) -> tuple[frozenset[str], ...]:
    """Return the word stems of a clause as three sets: title, sentence and reasons."""
    texts = (clause.title, clause.sentence, clause.why)
    return tuple(frozenset(map(stem_of, re.findall(r"[a-z-]+", text.lower()))) for text in texts)


@cache
def stem_of(word: str) -> str:
    """Return the stem of an English word: `seal` for seals, sealed and sealing."""
    stem: str = english_stemmer().stemWord(word)
    return stem


def properties() -> dict[str, str]:
    """Map the id of each property in `spec/properties.md`, such as `S6`, to its sentence."""
    return dict(_PROPERTY.findall(page("properties")))


def spellings(name: str) -> Iterator[str]:
    """Yield the ways in which the specification may spell a name such as Elixir's `sealed?/1`."""
    plain = _ARITY.sub("", name.lower()).removesuffix("()").removesuffix("?")
    yield plain
    if not plain.startswith("is_"):
        yield f"is_{plain}"


def _page_result(name: str) -> LookupResult:
    """Return the lookup result for a chapter or one of its pages: its text and its clauses."""
    pages = pages_of(name)
    text = "\n".join(map(page, pages))
    return LookupResult(name, "page", text, tuple(c for c in clauses() if c.page in pages))


def _clauses_with_name_in(listed: str, name: str) -> tuple[Clause, ...]:
    """Return the clauses that have `name` in their field `listed`."""
    return tuple(clause for clause in clauses() if name in getattr(clause, listed))
