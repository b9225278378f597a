"""Finds the pages of the manual, and reads their order from `docs/index.md`."""

import posixpath
import re
from collections.abc import Iterable
from itertools import pairwise
from pathlib import Path
from urllib.parse import unquote, urlsplit

from markdown_it import MarkdownIt

INDEX = "docs/index.md"
RELEASED = {
    **{name: name for name in ("architecture", "cases", "ci", "cluster", "commands")},
    **{name: name for name in ("events", "explorer", "formats", "histories", "performance")},
    "clients": "promises",
    "compare": "edits",
    "conformance": "test-a-frontend",
    "counterexamples": "change-a-rule",
    "histories-from-other-tools": "histories",
    "judge": "events",
    "recordings": "cases",
    "worlds": "scopes",
    "docs/reference/live-scenarios": "live",
    "docs/reference/log-checks": "events",
    "docs/reference/tracing": "events",
    "docs/reference/mappings": "events",
    "docs/maintainers/older-models": "malachi-models",
    "docs/maintainers/covering-search": "search-engines",
    "docs/reference/live-clients": "live",
    "docs/reference/wire-protocol": "conformance",
    "docs/reference/compare": "edits",
    "docs/reference/recordings": "cases",
    "docs/reference/distribution": "long-checks",
    "docs/reference/cache": "long-checks",
    "docs/reference/python-library": "python",
    "docs/guides/python-checks": "python",
}
"""For each manual page of an earlier site, the stem of the Markdown file with its subject."""


def page_name(file: str) -> str:
    """Return the name of the page that shows a Markdown file."""
    renamed = {"README.md": "index", "CONTRIBUTING.md": "contributing", "spec/index.md": "protocol"}
    return renamed.get(file, file.removeprefix("spec/").removesuffix(".md"))


def manual_files(root: Path) -> list[str]:
    """Return the manual's Markdown files: the README, those in `docs`, and those in the index."""
    found = sorted(each.relative_to(root).as_posix() for each in (root / "docs").rglob("*.md"))
    listed = [file for group in index_groups(root).values() for file in group]
    return list(dict.fromkeys(["README.md", *found, *listed]))


def index_groups(root: Path) -> dict[str, dict[str, str]]:
    """Return, for each heading of the index, the title of each Markdown file in its list."""
    found: dict[str, dict[str, str]] = {}
    heading, depth = "", 0
    for before, token in pairwise(MarkdownIt().parse((root / INDEX).read_text("utf-8-sig"))):
        # `nesting` is 1 for an opening tag and -1 for a closing one. Only links in a list count.
        depth += before.nesting if before.tag == "li" else 0
        if before.type == "heading_open":
            heading = token.content
        parts = token.children or []
        kinds = [each.type for each in parts]
        if depth and "link_open" in kinds:
            link, *words = parts[kinds.index("link_open") : kinds.index("link_close")]
            path = unquote(urlsplit(str(link.attrs["href"])).path)
            file = posixpath.normpath(posixpath.join("docs", path))
            if file.endswith(".md") and (root / file).is_file():
                found.setdefault(heading, {})[file] = "".join(each.content for each in words)
    return found


def redirects(pages: Iterable[str]) -> dict[str, str]:
    """Map each manual page of an earlier site to today's page, or else to the manual's index."""
    stems = {posixpath.basename(each): each for each in pages if "docs/" in each}
    # An extension's pages were once among the core's guides or its reference.
    moved = {
        f"docs/{kind}/{stem}": page
        for stem, page in stems.items()
        if not page.startswith("docs/")
        for kind in ("guides", "reference")
    }
    return moved | {old: stems.get(stem, page_name(INDEX)) for old, stem in RELEASED.items()}


def strip_myst_syntax(text: str) -> str:
    """Drop HTML comment blocks and turn MyST directives into code blocks, as GitHub shows them."""
    lines = text.split("\n")
    for token in MarkdownIt().parse(text):
        first, end = token.map or (0, 0)
        if token.type == "html_block" and re.fullmatch(
            r"\s*<!--.*-->\s*", token.content, re.DOTALL
        ):
            lines[first:end] = [""] * (end - first)
        elif token.type == "fence" and token.info.lstrip().startswith("{"):
            lines[first] = lines[first].removesuffix(token.info)
    return "\n".join(lines)
