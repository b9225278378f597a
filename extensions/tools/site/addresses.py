"""Turns the links and pictures of a page into addresses on the site, and finds broken ones.

The Markdown files link as on GitHub: by the path of a file, and by the anchor that GitHub gives a
heading. A link to a source file or a folder leads to a page that shows it.
"""

import posixpath
import re
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import quote, unquote, urlsplit

from docutils import nodes

from malachi_model.checker.support.output import write_file
from malachi_model.extensions.tools.site.book import Book
from malachi_model.extensions.tools.site.elements import link
from malachi_model.extensions.tools.site.source_pages import source_page_name

MENTION = re.compile(
    r"(?<![\w/-])(?:(?P<id>[A-Z]{3}-\d+|[DF]\d+)|(?P<file>\w+/[\w/]+\.py):(?P<line>\d+))\b"
)
"""Matches the id of a rule, a defect or a known counterexample, or a line of a source file."""
UNLINKED = (nodes.reference, nodes.title, nodes.literal, nodes.literal_block)
"""A mention inside one of these nodes does not become a link."""
LINE = re.compile(r"L(\d+)(?:-L\d+)?")
WIDTH = re.compile(r'viewBox="\S+ \S+ (\d+)')
NARROW = 560
"""The most pixels of a picture that a phone shrinks to fit. A wider one scrolls."""


class Links:
    """Resolves the links of each page, and remembers them until all pages are known."""

    def __init__(self, book: Book, folder: Path) -> None:
        self.book = book
        self.folder = folder
        """The source folder of Sphinx, into which pictures are copied."""
        self.sources: set[str] = set()
        """The source files and folders that some page links to."""
        self._pages = {page.file: name for name, page in book.pages.items() if page.file}
        self._anchors: dict[str, set[str]] = {}
        self._used: list[tuple[str, str]] = []
        self._missing: list[str] = []

    def resolve(self, name: str, document: nodes.document) -> None:
        """Give a page its anchors, and make its links and pictures work on the site."""
        self._anchors[f"{name}.html"] = _set_anchors(document)
        for text in list(document.findall(nodes.Text)):
            if MENTION.search(text) and not _has_ancestor(text, UNLINKED):
                text.parent.replace(text, list(self._link_mentions(name, str(text))))
        for image in list(document.findall(nodes.image)):
            self._copy_picture(name, image)
        for reference in list(document.findall(nodes.reference)):
            self._resolve_link(name, reference)

    def broken_link_lines(self) -> Iterator[str]:
        """Yield a line for each link to a file or an anchor that does not exist."""
        yield from self._missing
        for where, address in self._used:
            page, _, anchor = address.partition("#")
            if anchor and anchor not in self._anchors.get(page, {anchor}):
                yield f"{where} links to {address}, but that page has no such anchor"

    def _link_mentions(self, name: str, text: str) -> Iterator[nodes.Node]:
        """Split text into nodes, turning ids and `file:line` mentions into links."""
        done = 0
        for found in MENTION.finditer(text):
            entry = self.book.entries.get(found["id"])
            if entry is not None and entry.address != f"{name}.html":
                made = link(found[0], entry.address)
                made["reftitle"], made["classes"] = entry.title, ["id"]
            elif found["file"] and self._exists(found["file"]):
                made = nodes.reference("", found[0], refuri=f"/{found['file']}#L{found['line']}")
            else:
                continue
            yield from (nodes.Text(text[done : found.start()]), made)
            done = found.end()
        yield nodes.Text(text[done:])

    def _resolve_link(self, name: str, node: nodes.reference) -> None:
        """Point a local link at its page on the site, or unlink it if its file is missing."""
        target = urlsplit(node.get("refuri", ""))
        if target.scheme or target.netloc:
            return
        address = node.get("address") or self._resolve_address(
            name, target.path, unquote(target.fragment)
        )
        if address is None:
            self._unlink(name, node, target.path)
            return
        self._used.append((self.book.pages[name].file or name, address))
        page, mark, anchor = address.partition("#")
        path = posixpath.relpath(f"/{page}", posixpath.dirname(f"/{name}"))
        node["refuri"], node["internal"] = quote(path) + mark + anchor, True

    def _resolve_address(self, name: str, path: str, anchor: str) -> str | None:
        """Return a link's address on the site, or None; add a linked source file to `sources`."""
        file = self._target_path(name, path)
        if not path or file in self._pages:
            page = self._pages[file] if path else name
        elif self._exists(file):
            self.sources.add(file)
            line = LINE.fullmatch(anchor)
            page, anchor = source_page_name(file), f"L-{line[1]}" if line else ""
        else:
            return None
        return f"{page}.html#{anchor}" if anchor else f"{page}.html"

    def _copy_picture(self, name: str, image: nodes.image) -> None:
        """Copy a picture for Sphinx and point the node at it; if it is missing, use its text."""
        file = self._target_path(name, image["uri"])
        if "svg" in image:
            content = image.attributes.pop("svg").encode()
        elif self._exists(file):
            content = (self.book.root / file).read_bytes()
        else:
            self._unlink(name, image, image["uri"])
            return
        copy = self.folder / "_pictures" / file
        copy.parent.mkdir(parents=True, exist_ok=True)
        write_file(copy, content)
        image["uri"] = f"/_pictures/{file}"
        if file.endswith(".svg") and (width := WIDTH.search(content.decode())):
            image["width"] = f"{width[1]}px"
            image["classes"] += ["wide"] if int(width[1]) > NARROW else []
        image.parent["classes"].append("picture")

    def _unlink(self, name: str, node: nodes.Element, target: str) -> None:
        """Replace a link or picture whose file is missing by its text; in a checkout, report it."""
        words = nodes.inline("", node.get("alt", ""), *node.children)
        if self.book.is_whole:
            where = self.book.pages[name].file or name
            self._missing.append(f"{where} links to {target}, which is no file of the project")
        else:
            words += nodes.Text(" (only in a checkout)")
        node.parent.replace(node, words)

    def _target_path(self, name: str, path: str) -> str:
        """Return the target of a link on a page as a path from the root of the project."""
        folder = posixpath.dirname(self.book.pages[name].file or "")
        return posixpath.normpath(posixpath.join(folder, unquote(path))).lstrip("/")

    def _exists(self, file: str) -> bool:
        """Return whether a path names a file or a folder inside the project."""
        return file.partition("/")[0] != ".." and (self.book.root / file).exists()


def _has_ancestor(node: nodes.Node, kinds: tuple[type, ...]) -> bool:
    parent: nodes.Node | None = node.parent
    return parent is not None and (isinstance(parent, kinds) or _has_ancestor(parent, kinds))


def _set_anchors(document: nodes.document) -> set[str]:
    """Give each section a unique anchor, by default as GitHub does; return all the page's ids."""
    elements = list(document.findall(nodes.Element))
    sections = [each for each in elements if isinstance(each, nodes.section)]
    taken = {name for each in elements if each.tagname != "section" for name in each["ids"]}
    for section in sections:
        slug = re.sub(r"[^\w\- ]", "", section[0].astext().lower()).replace(" ", "-")
        wanted = anchor = section.get("anchor") or slug or "section"
        count = 0
        while anchor in taken:
            count += 1
            anchor = f"{wanted}-{count}"
        taken.add(anchor)
        section["ids"], document.ids[anchor] = [anchor], section
        # A rule has its id as its anchor, but a link in the manual has to work on GitHub too.
        if "spec-rule" in section["classes"] and slug not in taken:
            taken.add(slug)
            section["ids"].append(slug)
    return taken
