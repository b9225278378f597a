"""What the counterexamples of both protocols share: the opening, the legend and the marks."""

import re
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from malachi_model.checker.support.wording import counted, listed, wrapped

SEGMENT_TERM = {
    r"\b(\w+)/r(\d+)/s(\d+)": (
        r"\g<0> is segment \3 of range \2 of the topic \1, and its first broker is its primary."
    )
}


class Mark(NamedTuple):
    """How a step differs from the one that the correct rules take."""

    kind: Hashable
    """It is the same for steps that differ in the same way."""
    without: Sequence[str]
    actual: Sequence[str]
    changes_messages: bool
    """False if only the state differs."""


class Words(NamedTuple):
    """What a report says of a cause."""

    name: str
    correct: str
    """The rules that it is compared with."""
    verb: str = "matters"
    without: str = "without it"
    actual: str = "with it"

    @property
    def short_mark(self) -> str:
        """The line below a step that differs in the same way as an earlier one."""
        return f"^ {self.name} {self.verb} here too"


DEFECT = Words("the defect", "the correct rules")
EDIT = Words("the edit", "the rules before the edit")


def opening_lines(sentences: Iterable[str]) -> list[str]:
    """Return the paragraph with which a counterexample begins, and then an empty line."""
    return [*wrapped(" ".join(["What happened:", *sentences])), ""]


def nodes_sentence(groups: Mapping[str, Sequence[str]]) -> str:
    """Return the sentence that names the nodes of each role."""
    nodes = [f"the {role}{'s' * (len(it) > 1)} {' '.join(it)}" for role, it in groups.items() if it]
    return f"The cluster has {listed(nodes)}."


def legend_sentences(terms: Mapping[str, str], text: str) -> Iterator[str]:
    """Yield the sentence of each pattern in `terms` that occurs, with its first use as example."""
    for pattern, sentence in terms.items():
        if found := re.search(pattern, text):
            yield found.expand(sentence)


def mark_lines(words: Words, mark: Mark, alike: int = 0) -> Iterator[str]:
    """Yield the lines below a marked step. `alike` later steps differ in the same way."""
    later = f", and in the same way in {counted(alike, 'later step')}" if alike else ""
    yield f"^ {words.name} {words.verb} here".upper() + later
    for heading, lines in ((words.without, mark.without), (words.actual, mark.actual)):
        for index, line in enumerate(lines):
            yield f"  {'' if index else f'{heading}:':<11} {line}"
