"""Searches the whole text of the manual and the specification, for `spec` and `explain`.

A section matches if it has every word of the query. An English word matches in any form, so `sync`
finds "synced". Anything else, such as `ROL-7`, has to match exactly, so that a mistyped id still
gets its error. A section ranks higher if the words are in its heading, or together in one sentence.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from math import log
from textwrap import shorten

from malachi_model.checker.report.lookup.citations import ROOT
from malachi_model.checker.report.lookup.glossary import manual_pages, strip_markdown
from malachi_model.checker.report.lookup.spec_lookup import stem_of

MOST_SHOWN = 5
LONGEST_EXCERPT = 260
IN_HEADING, IN_ONE_SENTENCE, AS_PHRASE = 4, 2, 3
"""What a section scores for having all words in such a place."""
FILLER = re.compile(
    r"an?|the|of|to|in|on|for|and|or|if|is|are|do|does|can|i|it|my|this|what|when|why|how|happens"
)
"""The words of a question that say nothing about its subject."""
SENTENCE_END = re.compile(r"(?<=[.?]) (?=[A-Z`])")


@dataclass(frozen=True, slots=True)
class Section:
    """The text of a page from one heading to the next."""

    file: str
    heading: str
    lines: dict[int, str]
    """Its lines by their numbers, beginning with the heading."""

    @property
    def text(self) -> str:
        """All its lines."""
        return "\n".join(self.lines.values())


@dataclass(frozen=True, slots=True)
class Passage:
    """The sentence of a section that matches a query best."""

    place: str
    """Its file, line and heading."""
    excerpt: str
    score: float


def subject_of(query: str) -> str:
    """Return a query without punctuation and filler words: `isr` for "What is the ISR?"."""
    words = (word.strip("`\"',?") for word in query.lower().split())
    return " ".join(word for word in words if word and not FILLER.fullmatch(word))


def search_manual(query: str) -> list[Passage]:
    """Return a passage from each of the few sections that match a query best, the best first."""
    words = [_pattern_for(word) for word in subject_of(query).split()]
    if not words:
        return []
    passages = [
        _best_passage(section, words)
        for section in _sections()
        if all(word.search(section.text) for word in words)
    ]
    return sorted(passages, key=lambda passage: -passage.score)[:MOST_SHOWN]


def _pattern_for(word: str) -> re.Pattern[str]:
    """Return a pattern that matches each form of a word that the manual has."""
    forms = {word}
    if word.isalpha():
        # Stemming is slow, and the forms of a word begin alike.
        similar = (other for other in _vocabulary() if other[:2] == word[:2])
        forms |= {other for other in similar if stem_of(other) == stem_of(word)}
    return re.compile(rf"(?<!\w)(?:{'|'.join(map(re.escape, forms))})(?!\w)", re.IGNORECASE)


def _best_passage(section: Section, words: Sequence[re.Pattern[str]]) -> Passage:
    """Return a section's best sentence for some words, with the score of the section."""
    phrase = re.compile(r"\W+".join(word.pattern for word in words), re.IGNORECASE)

    def share_in(text: str) -> float:
        return sum(bool(word.search(text)) for word in words) / len(words)

    def score_of(sentence: str) -> float:
        return IN_ONE_SENTENCE * share_in(sentence) + AS_PHRASE * bool(phrase.search(sentence))

    heading, *body = _sentences(section)
    line, sentence = max(body, key=lambda numbered: score_of(numbered[1]), default=heading)
    mentions = min(len(word.findall(section.text)) for word in words)
    closeness = max(score_of(sentence), score_of(section.heading))
    return Passage(
        place=f"{section.file}:{line} ({section.heading})",
        excerpt=shorten(sentence, LONGEST_EXCERPT, placeholder=" ..."),
        score=IN_HEADING * share_in(section.heading) + closeness + log(mentions),
    )


def _sentences(section: Section) -> Iterator[tuple[int, str]]:
    """Yield each sentence with the number of its line. A row of a table counts as one sentence."""
    for number, line in section.lines.items():
        if line.startswith("|"):
            yield number, line.strip("| ")
        else:
            for sentence in SENTENCE_END.split(line.removeprefix("- ")):
                yield number, sentence


@cache
def _vocabulary() -> frozenset[str]:
    text = "\n".join(section.text for section in _sections())
    return frozenset(re.findall(r"[a-z]+", text.lower()))


@cache
def _sections() -> list[Section]:
    files = ["README.md", *manual_pages(), "CONTRIBUTING.md"]
    return [section for file in files for section in _sections_of(file)]


def _sections_of(file: str) -> list[Section]:
    sections: list[Section] = []
    is_code = False
    for number, written in enumerate((ROOT / file).read_text("utf-8-sig").splitlines(), 1):
        line = strip_markdown(written).replace("**", "")
        if line.startswith("```"):
            is_code = not is_code
        elif line.startswith("#") and not is_code:
            heading = line.lstrip("# ")
            sections.append(Section(file, heading, {number: heading}))
        elif sections and line and not line.startswith("<!--"):
            sections[-1].lines[number] = line
    return sections
