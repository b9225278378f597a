"""Builds the document nodes of generated pages. A string in a node is never read as markup."""

import re
from collections.abc import Iterable, Mapping, Sequence

from docutils import nodes

from malachi_model.checker.report.lookup.citations import SourcePlace

Inline = str | nodes.Node
CODE = re.compile(r"`([^`]+)`")


def inline_nodes(parts: Iterable[Inline]) -> list[nodes.Node]:
    """Convert strings and nodes to a list of nodes; text in backticks becomes inline code."""
    found: list[nodes.Node] = []
    for part in parts:
        if isinstance(part, nodes.Node):
            found.append(part)
        else:
            # After the split, the text between backticks is at the odd places.
            pieces = enumerate(CODE.split(part))
            found += [code(text) if at % 2 else nodes.Text(text) for at, text in pieces if text]
    return found


def paragraph(*parts: Inline, style: str = "") -> nodes.paragraph:
    """Return a paragraph; `style` is its CSS class."""
    return nodes.paragraph("", "", *inline_nodes(parts), classes=style.split())


def code(text: str) -> nodes.literal:
    """Return a string as inline code."""
    return nodes.literal("", text)


def link(text: Inline, address: str) -> nodes.reference:
    """Return a link to an address from the root of the site, such as `rolling.html#ROL-3`."""
    return nodes.reference("", "", *inline_nodes([text]), address=address)


def source_link(text: Inline, place: SourcePlace) -> nodes.reference:
    """Return a link to a function in the page of its source file."""
    target, title = f"/{place.file}#L{place.line}", f"{place.file}:{place.line}"
    return nodes.reference("", "", *inline_nodes([text]), refuri=target, reftitle=title)


def with_commas(parts: Iterable[Inline]) -> list[Inline]:
    """Return the parts with commas between them."""
    return [each for part in parts for each in (", ", part)][1:]


def section(title: str, *children: nodes.Node, anchor: str = "") -> nodes.section:
    """Return a section. Without `anchor`, its anchor is made from its title."""
    return nodes.section("", nodes.title("", title), *children, anchor=anchor)


def bullets(items: Mapping[str, Sequence[Inline]]) -> nodes.bullet_list:
    """Return a bullet list, given the content of each item by its anchor."""
    made = (nodes.list_item("", paragraph(*parts), ids=[name]) for name, parts in items.items())
    return nodes.bullet_list("", *made)


def definition_list(
    pairs: Iterable[tuple[str, Sequence[Inline]]], style: str = "facts"
) -> nodes.Element:
    """Return labels with their lines, as a definition list. A label without lines is left out."""
    made = nodes.definition_list(classes=style.split())
    for label, lines in pairs:
        if lines:
            term = nodes.term("", label[:1].upper() + label[1:])
            made += nodes.definition_list_item(
                "", term, nodes.definition("", *map(paragraph, lines))
            )
    return made


def row(cells: Iterable[Sequence[Inline]], anchor: str = "") -> nodes.row:
    """Return a table row. Each cell is a sequence of lines."""
    entries = (nodes.entry("", *map(paragraph, lines)) for lines in cells)
    return nodes.row("", *entries, ids=[anchor] if anchor else [])


def table(head: Sequence[str], rows: Iterable[nodes.row]) -> nodes.table:
    """Return a table with one row of headings."""
    columns = (nodes.colspec(colwidth=1) for _ in head)
    top = nodes.thead("", row([each] for each in head))
    group = nodes.tgroup("", *columns, top, nodes.tbody("", *rows), cols=len(head))
    return nodes.table("", group, classes=["colwidths-auto"])


def picture(name: str, svg: str, description: str) -> nodes.paragraph:
    """Return a paragraph with an SVG image, which the build later writes to `NAME.svg`."""
    return paragraph(nodes.image(uri=f"{name}.svg", alt=description, svg=svg))
