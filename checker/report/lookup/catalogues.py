"""The form in which each part of the project lists and describes its ids for `explain`."""

import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from malachi_model.checker.report.lookup.citations import CITED, first_paragraph
from malachi_model.spec.clauses import Clause, sentence_of

Facts = Iterator[tuple[str, str]]
"""The (label, text) pairs that describe an id. A pair with an empty text is not shown."""
Story = tuple[tuple[tuple[str, str], ...], list[str]]
"""What a text report shows of an entry: some facts, and the lines that follow them."""
KINDS_IN_TEXT = {"clause": "rule", "hole": "design flaw", "remedy": "experimental fix"}
"""The kinds that text shows under another name than JSON, where the names are fixed."""


@dataclass(frozen=True, slots=True)
class IdEntry:
    """The description of one meaning of an id, for example of `read` as a scope."""

    kind: str
    name: str
    facts: tuple[tuple[str, str], ...]

    @property
    def heading(self) -> str:
        """The heading of the description: the id, and its kind."""
        return f"{self.name} ({KINDS_IN_TEXT.get(self.kind, self.kind)})"


@dataclass(frozen=True, slots=True)
class Catalogue:
    """All ids of one kind, such as scopes, and the function that describes such an id."""

    kind: str
    names: Callable[[], Iterable[str]]
    facts: Callable[[str], Facts]
    is_generated: Callable[[str], object] = lambda _: False
    """A function that recognises unlisted ids of this kind, such as a scope with other bounds."""
    story: Callable[[IdEntry], Story] = lambda entry: (entry.facts, [])
    diagram: Callable[[str], str | None] = lambda _: None
    """Returns the run of an id as a Mermaid diagram. It may be given any name."""
    checking: Callable[[str], list[str]] = lambda _: []
    """Returns those ids of this kind that check a rule, given the rule's id."""

    def name_of(self, wanted: str) -> str | None:
        """Return this catalogue's spelling of a name, or None if it is not of this kind."""
        plain = wanted.lower()
        name = next((each for each in self.names() if each.lower() == plain), None)
        return name or (plain if self.is_generated(plain) else None)

    def entry(self, wanted: str) -> IdEntry | None:
        """Return the entry for a name in any letter case, or None if it is not of this kind."""
        if (name := self.name_of(wanted)) is None:
            return None
        facts = dict.fromkeys(each for each in self.facts(name) if each[1])
        return IdEntry(self.kind, name, tuple(facts))


def spec_rule_sentences(ids: Iterable[str]) -> Facts:
    """Yield the pair ("rule", id and sentence) for each spec rule id."""
    return (("rule", f"{each}: {sentence_of(each)}") for each in ids)


def spec_rule_titles(found: Iterable[Clause]) -> Facts:
    """Yield (id, title) for each rule."""
    return ((each.id, each.title) for each in found)


def docstring_facts(function: Callable[..., object]) -> Facts:
    """Yield the first paragraph of a function's docstring, and the rules that it cites."""
    doc = function.__doc__ or ""
    yield "about", first_paragraph(doc)
    ids = re.findall(r"[A-Z]{3}-\d+", found[0]) if (found := CITED.search(doc)) else []
    yield from spec_rule_sentences(ids)


def ids_and_titles(catalogue: Iterable[Any]) -> Iterator[str]:
    """Yield both names of each entry, such as `D09` and `SEAL-KEEPS-MAX`."""
    return (name for each in catalogue for name in (each.name, each.title))
