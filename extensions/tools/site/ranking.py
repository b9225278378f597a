"""Computes how much each page is about each word. `static/ranking.js` orders results by that.

Sphinx's search finds the pages that contain a word, but does not count how often.
"""

import json
import re
from collections import Counter, defaultdict
from collections.abc import Callable
from math import sqrt

from docutils import nodes

HEADING = 4
"""A word in a heading counts as this many words."""
GENERATED = 0.3
"""The factor for a generated page, which repeats words without explaining them."""
SHORTEST = 300
"""A page with fewer words is treated as if it had this many."""
WORD = re.compile(r"\w+")


class Ranking:
    """The weight of a word on a page: its count, over the square root of the page's length."""

    def __init__(self, stem: Callable[[str], str]) -> None:
        self._stem = stem
        self._weights: defaultdict[str, dict[str, int]] = defaultdict(dict)

    def add(self, name: str, document: nodes.document, *, is_generated: bool) -> None:
        """Store a page's search weight for each word; long and generated pages weigh less."""
        counts: Counter[str] = Counter()
        self._count_words(document, 1, counts)
        scale = 1000 * (GENERATED if is_generated else 1) / sqrt(max(counts.total(), SHORTEST))
        for stem, count in counts.items():
            self._weights[stem][name] = round(count * scale)

    def script(self) -> str:
        """Return the weights as JavaScript: by the stem of a word, then by page name."""
        weights = json.dumps(self._weights, separators=(",", ":"), sort_keys=True)
        return f"const WEIGHTS = {weights};\n"

    def _count_words(self, node: nodes.Node, weight: int, counts: Counter[str]) -> None:
        """Add a node's words to `counts`, skipping `no-search` parts; headings weigh more."""
        if isinstance(node, nodes.Text):
            for word in WORD.findall(node.lower()):
                counts[self._stem(word)] += weight
        elif isinstance(node, nodes.Element) and "no-search" not in node["classes"]:
            for child in node.children:
                self._count_words(
                    child, HEADING if isinstance(node, nodes.title) else weight, counts
                )
