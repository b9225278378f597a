"""Chooses the pages of the site, and their order in the sidebar."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial

from docutils import nodes

from malachi_model.checker.conform.reports.event_stream import Stream
from malachi_model.checker.report.citations import ROOT, is_checkout
from malachi_model.checker.report.diagrams import Drawing, drawings
from malachi_model.checker.report.spec_lookup import PAGES
from malachi_model.checker.report.stories import Story
from malachi_model.checker.tools.site import evidence, manual
from malachi_model.checker.tools.site.book import Book, Entry, Page, Sidebar
from malachi_model.checker.tools.site.chapters import annotate
from malachi_model.checker.tools.site.elements import link, paragraph, section
from malachi_model.checker.tools.traceability.clauses import Row, available_rows
from malachi_model.spec.clauses import clauses

PICTURES = {
    "index": "life-of-segment",
    "ranges": "lineage",
    "rolling": "life-of-roll",
    "refreshing": "life-of-view",
}
"""For some chapters, the name of the generated picture that ends the chapter."""
EVIDENCE = {
    "results": "Results",
    "findings": "Holes and findings",
    "defects": "Seeded defects",
    "scopes": "All scopes",
    "trace": "Traceability",
    "deviations": "Deviations",
    "pictures": "Pictures",
}


def contents(told: Mapping[str, Story], runs: Mapping[str, Stream]) -> Book:
    """Return the whole site, given the counterexamples and the results of conformance runs."""
    rows, graphs = available_rows(), {each.name: each for each in drawings()}
    pages = {manual.page_name(file): Page(file) for file in manual.files(ROOT)}
    pages["index"] = Page("README.md", _invite)
    for name in PAGES:
        extend = partial(_chapter, rows, told, graphs.get(PICTURES.get(name, "")))
        pages[manual.page_name(f"spec/{name}.md")] = Page(f"spec/{name}.md", extend)
    generated: dict[str, Callable[[], nodes.section]] = {
        "lessons": evidence.explorer,
        "names": evidence.names,
        "findings": evidence.findings,
        "defects": partial(evidence.defects, rows),
        "scopes": evidence.scopes,
        "trace": partial(evidence.traceability, rows, has_tests=is_checkout()),
        "deviations": evidence.deviations,
        "pictures": partial(evidence.pictures, graphs.values()),
        **({"results": partial(evidence.results, runs)} if runs else {}),
        **{name: partial(evidence.counterexample, story) for name, story in told.items()},
    }
    pages |= {name: Page(extend=partial(_fill, make)) for name, make in generated.items()}
    entries = {each.id: Entry(each.title, f"{each.chapter}.html#{each.id}") for each in clauses()}
    entries |= {name: Entry(story.record.title, f"{name}.html") for name, story in told.items()}
    return Book(ROOT, pages, _sidebar(pages), entries, manual.redirects(pages), is_checkout())


def _sidebar(pages: Mapping[str, Page]) -> Sidebar:
    """Return the groups of the manual's index, with the specification after the first one."""
    chapters = {name: name.capitalize() for name in PAGES if name != "index"}
    own = {
        "Specification": {
            "protocol": "Overview",
            "lessons": "Lessons and explorer",
            **chapters,
            "names": "All names",
        },
        "Evidence": {name: title for name, title in EVIDENCE.items() if name in pages},
    }
    listed = [
        (caption, {manual.page_name(file): title for file, title in group.items()})
        for caption, group in manual.groups(ROOT).items()
    ]
    return dict([*listed[:1], *own.items(), *listed[1:]])


def _fill(make: Callable[[], nodes.section], document: nodes.document) -> None:
    document.append(make())


def _invite(document: nodes.document) -> None:
    """Add a link to the lessons after the first paragraph of the front page."""
    first = next(document.findall(nodes.paragraph))
    words = paragraph(
        "Try the protocol in your browser, with nothing to install: ",
        link("lessons and explorer", "lessons.html"),
        ".",
    )
    first.parent.insert(first.parent.index(first) + 1, nodes.tip("", words, ids=["lessons"]))


def _chapter(
    rows: Sequence[Row], told: Mapping[str, Story], graph: Drawing | None, document: nodes.document
) -> None:
    annotate(document, {each.clause.id: each for each in rows}, told)
    if graph is not None:
        next(document.findall(nodes.section)).append(section(graph.title, evidence.drawn(graph)))
