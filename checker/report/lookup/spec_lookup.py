"""Looks up a name in the specification: a chapter, a rule, a function or a reply.

An option, or another word that rules mark up as a name, leads to those rules. A glossary noun
leads to its definition. Any other word leads to the rules whose title or sentence contains it in
any form, with title matches first. Several words are searched for together, and also in the reasons
of rules.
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

PAGES = ("index", "machine", *CHAPTERS, "properties")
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
"""The weights of a match in a rule's title, in its sentence and in its reasons."""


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
    """The rules that mention the name, in reading order."""


class UnknownNameError(CommandError):
    """Raised for a name that is not in the specification; the message suggests similar names."""


def find(name: str) -> LookupResult:
    """Look up a name in the specification. An unknown name raises `UnknownNameError`."""
    wanted = name.removesuffix(".md").strip(":`")
    if wanted.lower() in (*PAGES, *TARGET_PAGES):
        return _page_result(wanted.lower())
    for spec_rule in clauses():
        if spec_rule.id == wanted.upper():
            return LookupResult(spec_rule.id, "clause", "", (spec_rule,))
    if wanted.upper() in properties():
        number = wanted.upper()
        return LookupResult(
            number, "property", properties()[number], _spec_rules_with_name_in("properties", number)
        )
    for kind, listed in (("function", "functions"), ("command", "commands"), ("reply", "replies")):
        for spelled in spellings(wanted):
            mentioning = _spec_rules_with_name_in(listed, spelled)
            if mentioning:
                return LookupResult(spelled, kind, glossary().get(spelled, ""), mentioning)
    plain = wanted.lower()
    if plain in glossary():
        return LookupResult(
            plain, "noun", glossary()[plain], quoted_names().get(plain) or spec_rules_with(plain)
        )
    mentioning = quoted_names().get(plain) or spec_rules_with(plain)
    if mentioning:
        return LookupResult(plain, "word", "", mentioning)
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
    """Return the rules that contain the most of these words, the most relevant first.

    The target's rules come last. Raises UnknownNameError if one of the words is in no rule.
    """
    found = {word: dict(relevance_scores(word, with_reasons=True)) for word in plain}
    for word, where in found.items():
        if not where:
            raise UnknownNameError(unknown("name", word, names(), "malachi-model spec"))
    counts = {c.id: sum(c.id in where for where in found.values()) for c in clauses()}
    most = max(counts.values())

    def most_relevant_first(spec_rule: Clause) -> tuple[bool, int]:
        return spec_rule.chapter == TARGET, -sum(
            where.get(spec_rule.id, 0) for where in found.values()
        )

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
    for spec_rule in clauses():
        found += [spec_rule.id, *spec_rule.functions, *spec_rule.commands, *spec_rule.replies]
    return tuple(dict.fromkeys([*found, *glossary(), *quoted_names()]))


def glossary() -> dict[str, str]:
    """Map each noun that the specification's first page defines to its definition."""
    told = (line.removeprefix("- ") for line in page("index").splitlines() if _NOUN.search(line))
    return {noun: line for line in told for noun in _NOUN.findall(line)}


def quoted_names() -> dict[str, tuple[Clause, ...]]:
    """Map each name that rules put in backticks to those rules, in order of appearance."""
    found: dict[str, dict[str, Clause]] = {}
    for spec_rule in clauses():
        for word in _WORD.findall(f"{spec_rule.sentence} {spec_rule.why}"):
            found.setdefault(word, {})[spec_rule.id] = spec_rule
    return {word: tuple(mentioning.values()) for word, mentioning in found.items()}


def spec_rules_with(word: str) -> tuple[Clause, ...]:
    """Return the rules whose title or sentence contains any form of a word, titles first."""
    weights = dict(relevance_scores(word))
    said = (each for each in clauses() if each.id in weights)
    return tuple(sorted(said, key=lambda each: -weights[each.id]))


def relevance_scores(word: str, *, with_reasons: bool = False) -> Iterator[tuple[str, int]]:
    """Yield the id and relevance score of each rule that contains some form of `word`."""
    stem = stem_of(word)
    for spec_rule in clauses() if _PLAIN.fullmatch(word) else ():
        weighed = zip(WEIGHTS, stems_in(spec_rule), strict=True)
        # Only the reasons have the weight 1.
        weights = [
            weight for weight, stems in weighed if stem in stems and (weight > 1 or with_reasons)
        ]
        if weights:
            yield spec_rule.id, sum(weights)


@cache
def stems_in(spec_rule: Clause) -> tuple[frozenset[str], ...]:
    """Return the word stems of a rule as three sets: title, sentence and reasons."""
    texts = (spec_rule.title, spec_rule.sentence, spec_rule.why)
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
    """Return the lookup result for a chapter or one of its pages: its text and its rules."""
    pages = pages_of(name)
    text = "\n".join(map(page, pages))
    return LookupResult(name, "page", text, tuple(c for c in clauses() if c.page in pages))


def _spec_rules_with_name_in(listed: str, name: str) -> tuple[Clause, ...]:
    """Return the rules that have `name` in their field `listed`."""
    return tuple(spec_rule for spec_rule in clauses() if name in getattr(spec_rule, listed))
