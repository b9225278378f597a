"""The site: chapters, manual, tables and counterexamples as pages that need no network."""

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from importlib.resources import files
from pathlib import Path
from shutil import copyfile

from jinja2 import Environment, PackageLoader, StrictUndefined
from markdown_it import MarkdownIt
from markupsafe import Markup, escape

from malachi_model.checker.conform.reports import events
from malachi_model.checker.conform.scenarios import shipped
from malachi_model.checker.pages.causes import assumed, facts_of_hole, summary, variants_of
from malachi_model.checker.pages.citations import ID, ROOT, Place
from malachi_model.checker.pages.explanations import Explanation
from malachi_model.checker.pages.explorer.bundle import write_explorer
from malachi_model.checker.pages.explorer.lessons import lessons
from malachi_model.checker.pages.graphs import drawings, rendered
from malachi_model.checker.pages.lookup import PAGES, find, names, stem_of, stems_in
from malachi_model.checker.pages.recorded import record_of, search_recorded
from malachi_model.checker.pages.stories import Story, everything, stories
from malachi_model.checker.workshop.traceability import HEAD, Row, cells, rows
from malachi_model.checker.world.assumptions import ASSUMPTIONS
from malachi_model.checker.world.findings import FINDINGS
from malachi_model.checker.world.scopes import SCOPES
from malachi_model.checker.world.today import HOLES
from malachi_model.spec.clauses import clauses, page


@dataclass(frozen=True, slots=True)
class TableRow:
    """A row of a table on the site, whose title may be a link."""

    title: str
    cells: tuple[tuple[str, ...], ...]
    id: str = ""
    link: str = ""


def traces(table: Sequence[Row]) -> Iterator[TableRow]:
    """Yield a table row for each clause, with its code, tests, invariants and defects."""
    for row in table:
        title, *columns = cells(row)
        link = f"{row.clause.chapter}.html#{row.clause.id}"
        yield TableRow(title, tuple(columns), row.clause.id, link)


def scopes() -> Iterator[TableRow]:
    """Yield a table row for each scope, with its size and verdict.

    A size is recorded only if a complete search found that every invariant holds.
    """
    for scope in SCOPES:
        size = scope.size
        numbers = ("-",) * 3 if size is None else (size.states, size.transitions, size.depth)
        shown = tuple((f"{each:,}" if isinstance(each, int) else each,) for each in numbers)
        verdict = "not searched completely" if size is None else "every invariant holds"
        verdict += f" but for {', '.join(scope.findings)}" if scope.findings else ""
        verdict += f", in the mode {scope.mode}" if scope.mode else ""
        link = f"explorer/index.html#{scope.name}"
        yield TableRow(scope.name, ((scope.sentence,), *shown, (verdict,)), scope.name, link)


def deviations() -> Iterator[TableRow]:
    """Yield a table row for each known difference between the recorded broker and the model.

    They are listed in `deviations.json`.
    """
    text = files("malachi_model.checker.cases").joinpath("deviations.json").read_text("utf-8")
    for each in json.loads(text)["deviations"]:
        yield TableRow(each["name"], ((each["clause"],), (each["reason"],), (each["call"],)))


def listed_names() -> Iterator[TableRow]:
    """Yield a table row for each name in the specification, with the clauses that mention it."""
    for name in names():
        found = find(name)
        if found.kind == "page":
            yield TableRow(name, (("a page",),), name, f"{name}.html")
            continue
        first = found.clauses[0] if found.clauses else None
        link = "" if first is None else f"{first.chapter}.html#{first.id}"
        said = tuple(f"{clause.id} {clause.title}" for clause in found.clauses)
        said = (found.text.replace("*", ""), *said) if found.kind == "noun" else said
        yield TableRow(name, (said,), name, link)


FEW = 3
"""The most scenarios that a table cell lists by name."""


def streams(files: Sequence[Path]) -> dict[str, events.Stream]:
    """Read conformance runs from event files, keyed by the name of the implementation.

    A repeated name gets its file name appended.
    """
    found: dict[str, events.Stream] = {}
    for file in files:
        stream = events.read(file)
        name = stream.implementation
        found[f"{name} ({file.stem})" if name in found else name] = stream
    return found


def table(runs: Sequence[events.Stream]) -> Iterator[TableRow]:
    """Yield a table row for each clause that a conformance scenario tests.

    The row has a cell with the results of each implementation in `runs`.
    """
    about: dict[str, set[str]] = {}
    for scenario in shipped():
        for name in scenario.clauses:
            about.setdefault(name, set()).add(scenario.id)
    for clause in clauses():
        told = [tuple(_cell(run, clause.id, about.get(clause.id, set()))) for run in runs]
        if any(cell != ("not tested",) for cell in told):
            link = f"{clause.chapter}.html#{clause.id}"
            yield TableRow(f"{clause.id} {clause.title}", tuple(told), clause.id, link)


def _cell(run: events.Stream, clause: str, scenarios: set[str]) -> Iterator[str]:
    """Yield the lines of the table cell for one clause in one implementation's conformance run.

    A failed scenario is shown if the failure names the clause. A passed scenario is counted if it
    tests the clause.
    """
    failed = [each for each in run.results.values() if each.get("clause") == clause]
    passed = [
        each
        for each in run.results.values()
        if each["outcome"] == "pass" and each["id"] in scenarios
    ]
    if failed:
        yield f"fails in {len(failed)} of {len(failed) + len(passed)}:"
        yield from (str(each["id"]) for each in failed[:FEW])
        if len(failed) > FEW:
            yield f"and {len(failed) - FEW} more"
    elif passed:
        yield f"passes in {len(passed)}"
    else:
        yield "not tested"


WORD = re.compile(r"[a-z-]+")


def script(titles: dict[str, str], manual: dict[str, str]) -> str:
    """Return the site's search index as JavaScript.

    `titles` holds the titles of the counterexamples, and `manual` those of the manual's pages.
    """
    content = {
        "NAMES": list(_names(titles, manual)),
        "CLAUSES": [
            [each.id, each.title, f"{each.chapter}.html#{each.id}"]
            + [" ".join(sorted(stems)) for stems in stems_in(each)]
            for each in clauses()
        ],
        "STEMS": dict(_stems()),
    }
    return "".join(
        f"window.{name} = {json.dumps(value, ensure_ascii=True, separators=(',', ':'))};\n"
        for name, value in content.items()
    )


def _stems() -> Iterator[tuple[str, str]]:
    """Yield each word of the clauses with its stem, for the search index."""
    for clause in clauses():
        for word in WORD.findall(f"{clause.title} {clause.sentence} {clause.why}".lower()):
            yield word, stem_of(word)


def _names(titles: dict[str, str], manual: dict[str, str]) -> Iterator[tuple[str, str, str]]:
    """Yield each entry of the search index as (name, description, URL)."""
    for name in names():
        found = find(name)
        if found.kind == "page":
            yield name, "", "protocol.html" if name == "index" else f"{name}.html"
        elif found.kind == "clause":
            clause = found.clauses[0]
            yield name, clause.title, f"{clause.chapter}.html#{clause.id}"
        else:
            yield name, found.kind, f"names.html#{name}"
    for name, title in titles.items():
        yield name, title, f"{name}.html"
    for name, title in manual.items():
        yield title, "manual", f"{name}.html"


RESULTS = ("results", "Results")
PROTOCOL = (
    ("protocol", "Overview"),
    *((name, name.capitalize()) for name in PAGES if name != "index"),
    ("names", "All names"),
    ("explorer/index", "Walk through it"),
)
EVIDENCE = (
    ("findings", "Findings"),
    ("scopes", "All scopes"),
    ("trace", "Traceability"),
    ("deviations", "Deviations"),
    ("pictures", "Pictures"),
)
TITLE = re.compile(r"#{1,3} ")
FENCE = "```"
"""The Markdown code fence. A `#` line between two fences is a comment, not a heading."""
HEADING = re.compile(r"### ([A-Z]{3}-\d+) .*\n")
PART = re.compile(r"## (.*)\n")
SECTION = re.compile(r"### (.*)\n")
BREAKS = re.compile(r"(?<=\w_)(?=\w)|(?<=[/,:=])(?=[^\W\d])")
"""Matches the positions at which a long name may wrap to the next line."""
LINK = re.compile(r"(?<!!)\[([^\]]+)\]\((?!\w+:)([^)#\s]*)(#[^)\s]+)?\)")
"""A link in Markdown to another file of the project, or to a place on the same page."""
PICTURE = re.compile(r"\]\((?:\.\./)?diagrams/([\w-]+\.svg)\)")
"""A generated picture on a page of the manual."""
ROW_OF_MANUAL = re.compile(r"^\| \[([^\]]+)\]\(docs/([\w-]+)\.md\)", re.MULTILINE)
"""Matches a row of the README's table that links to a page of the manual."""
TAKEN = {
    "index": "life-of-segment",
    "ranges": "lineage",
    "rolling": "life-of-roll",
    "refreshing": "life-of-view",
}
"""For each chapter, the name of the generated picture that is shown at its top."""
EMPTY = Markup()
STATIC = ("style.css", "script.js")
RENAMED = {"index": "protocol", "README": "index", "CONTRIBUTING": "contributing"}
"""The site's name for each Markdown page that is renamed there."""


@dataclass(frozen=True, slots=True)
class Piece:
    """A section of a page of the site, as HTML.

    If the section is a clause, this also holds the clause's reason and its cross-references.
    """

    html: Markup
    row: Row | None = None
    why: Markup = EMPTY
    part: str = ""
    """The section's heading if it starts a major part of the chapter; otherwise empty."""
    section: str = ""
    """The section's heading if it starts a subsection of a major part; otherwise empty."""

    @property
    def anchor(self) -> str:
        """The URL anchor of the heading."""
        return re.sub(r"[^\w\- ]", "", (self.part or self.section).lower()).replace(" ", "-")

    @property
    def tests(self) -> tuple[Place, ...]:
        """The tests of a clause, those of its chapter first."""
        if self.row is None:
            return ()
        own = f"tests/test_{self.row.clause.chapter}"
        return tuple(sorted(self.row.tests, key=lambda place: not place.file.startswith(own)))

    @property
    def names(self) -> Iterator[tuple[str, tuple[str, ...]]]:
        """The names that the clause refers to, grouped by kind, such as functions."""
        if self.row is not None:
            clause = self.row.clause
            for kind in ("functions", "commands", "replies", "properties"):
                if getattr(clause, kind):
                    yield kind.capitalize(), getattr(clause, kind)


@dataclass(frozen=True, slots=True)
class Picture:
    """A graph on a page."""

    name: str
    title: str
    svg: Markup
    words: str


class Site:
    """Writes pages into a folder."""

    def __init__(self, folder: Path, results: Sequence[Path] = ()) -> None:
        self.folder = folder
        self.results = streams(results)
        self.frames = Environment(
            loader=PackageLoader("malachi_model.checker.pages", "templates"),
            autoescape=True,
            undefined=StrictUndefined,
            trim_blocks=True,
        )
        self.frames.filters["linked"] = lambda text: links(broken(text))
        self.frames.filters["broken"] = broken
        self.frames.globals["lessons"] = lessons()
        self.markdown = MarkdownIt("commonmark", {"html": False}).enable("table")
        self.manual = manual()
        pages = (*self.manual.items(), ("contributing", "Change a rule"))
        self.menu = (
            ("Manual", (("index", "Start"), *pages)),
            ("Protocol", PROTOCOL),
            ("Evidence", (*(EVIDENCE if not results else (RESULTS, *EVIDENCE)),)),
        )

    def write(self, frame: str, name: str, title: str, **content: object) -> None:
        """Render a template and write it as one page of the site."""
        made = self.frames.get_template(frame).render(
            title=title, here=name, menu=self.menu, **content
        )
        (self.folder / f"{name}.html").write_text(made, "utf-8")

    def html(self, text: str) -> Markup:
        """Render Markdown as HTML, with each clause id linked to its clause."""
        made = self.markdown.render(LINK.sub(self.target, PICTURE.sub(self.taken, text)))
        return links(Markup(made))  # noqa: S704 - the library escapes what it renders

    def taken(self, found: re.Match[str]) -> str:
        """Copy a picture from `diagrams` to the site, and return the rewritten link target."""
        folder = self.folder / "pictures"
        folder.mkdir(exist_ok=True)
        copyfile(ROOT / "diagrams" / found[1], folder / found[1])
        return f"](pictures/{found[1]})"

    def target(self, found: re.Match[str]) -> str:
        """Rewrite a Markdown link for the site; keep only its text if the site lacks the page."""
        words, file, anchor = found[1], found[2], found[3] or ""
        name = Path(file).stem
        name = RENAMED.get(name, name)
        if not file:
            return found[0]
        known = {page for _, pages in self.menu for page, _ in pages}
        is_page = file.endswith(".md") and name in known
        return f"[{words}]({name}.html{anchor})" if is_page else words

    def write_manual(self) -> None:
        """Write the home page and the pages of the manual."""
        files = {name: ROOT / "docs" / f"{name}.md" for name in self.manual}
        files |= {"index": ROOT / "README.md", "contributing": ROOT / "CONTRIBUTING.md"}
        for name, file in files.items():
            content = list(self.pieces(file.read_text("utf-8"), {}))
            title = "Start" if name == "index" else self.manual.get(name, "Change a rule")
            self.write("chapter.html", name, title, pieces=content, told={}, picture=None)

    def pieces(self, text: str, table: dict[str, Row]) -> Iterator[Piece]:
        """Yield the sections of a Markdown page, each rendered as a `Piece`."""
        for section in sections(text):
            heading, part = HEADING.match(section), PART.match(section)
            if heading is not None and heading[1] in table:
                row = table[heading[1]]
                yield Piece(self.html(row.clause.sentence), row, self.html(row.clause.why))
            elif part is not None:
                yield Piece(self.html(section[part.end() :]), part=part[1])
            else:
                below = SECTION.match(section)
                yield Piece(self.html(section), section=below[1] if below else "")


def sections(text: str) -> Iterator[str]:
    """Split a Markdown page before each heading, and yield the sections."""
    section, is_code = "", False
    for line in text.splitlines(keepends=True):
        is_code ^= line.startswith(FENCE)
        if not is_code and TITLE.match(line) and section:
            yield section
            section = ""
        section += line
    yield section


def manual() -> dict[str, str]:
    """Map the name of each page of the manual to its title, in the order of the README."""
    readme = (ROOT / "README.md").read_text("utf-8")
    return {name: title for title, name in ROW_OF_MANUAL.findall(readme)}


def broken(text: str) -> Markup:
    """Escape a string as HTML, and allow line breaks between the words of long names."""
    return Markup(BREAKS.sub("<wbr>", str(escape(text))))  # noqa: S704 - what is not markup is escaped


def links(text: str) -> Markup:
    """Escape a string as HTML, and link each clause id to its clause."""
    return Markup(ID.sub(link, str(escape(text))))  # noqa: S704 - what is not markup is escaped


def link(found: re.Match[str]) -> str:
    """Return the HTML link for a matched clause id, or the bare id if no such clause exists."""
    chapter = chapters().get(found[0])
    if chapter is None:
        return found[0]
    return f'<a class="id" href="{chapter}.html#{found[0]}">{found[0]}</a>'


@cache
def chapters() -> dict[str, str]:
    """Map each clause id to the name of its chapter."""
    return {clause.id: clause.chapter for clause in clauses()}


def build(
    folder: Path,
    chosen: Sequence[Explanation] | None = None,
    show: Callable[[str], None] | None = None,
    results: Sequence[Path] = (),
    pyodide: Mapping[str, bytes] | None = None,
) -> int:
    """Write the whole site to a folder and return the number of pages.

    Without the files of Pyodide, the explorer's page only says how to run the explorer locally.
    """
    folder.mkdir(parents=True, exist_ok=True)

    def tell(page: str) -> None:
        (show or quiet)(f"writing the page {page}")

    all_rows = rows()
    site = Site(folder, results)
    site.write_manual()
    told = everything() if chosen is None else chosen
    titles = {each.name: each.title for each in told}
    table = {row.clause.id: row for row in all_rows}
    tell("pictures")
    pictures = {each.name: each for each in taken()}
    site.write("pictures.html", "pictures", "Pictures", pictures=pictures.values())
    for name in PAGES:
        tell(name)
        content = list(site.pieces(page(name), table))
        picture = pictures.get(TAKEN.get(name, ""))
        title = "Overview" if name == "index" else name.capitalize()
        here = RENAMED.get(name, name)
        site.write("chapter.html", here, title, pieces=content, told=titles, picture=picture)
    found = {}
    for story in stories(told):
        tell(story.record.name)
        write_story(site, story)
        found[story.record.name] = story.trace
    tell("explorer")
    if pyodide is not None and chosen is None:
        searched = search_recorded([record_of(each) for each in ASSUMPTIONS if each.law])
        found |= {each.record.name: each.trace for each in searched.caught if each.trace}
    write_explorer(folder / "explorer", pyodide, found)
    write_tables(site, all_rows, titles)
    for name in STATIC:
        text = files("malachi_model.checker.pages").joinpath("templates", name).read_text("utf-8")
        (folder / name).write_text(text, "utf-8")
    (folder / "index.js").write_text(script(titles, site.manual), "utf-8")
    for each in files("malachi_model.spec").joinpath("pictures").iterdir():
        (folder / "pictures").mkdir(exist_ok=True)
        (folder / "pictures" / each.name).write_text(each.read_text("utf-8"), "utf-8")
    return len(list(folder.glob("*.html")))


def taken() -> Iterator[Picture]:
    """Yield each generated graph as a `Picture` with rendered SVG."""
    for each in drawings():
        svg = Markup(rendered(each))  # noqa: S704 - made here, from escaped words
        yield Picture(each.name, each.title, svg, each.description)


def quiet(_words: str) -> None:
    """Ignore a progress message."""


def write_story(site: Site, story: Story) -> None:
    """Write the page of one counterexample."""
    svg = Markup(story.svg)  # noqa: S704 - made here, from escaped words
    title = f"{story.record.name} {story.record.title}"
    clause = story.found.clause
    site.write("story.html", story.record.name, title, story=story, svg=svg, clause=clause)


def write_findings(site: Site, titles: dict[str, str]) -> None:
    """Write the page of findings, grouped by hole, with links to their counterexamples."""
    site.write(
        "findings.html",
        "findings",
        "Findings",
        causes=HOLES,
        summary=summary(),
        facts_of=facts_of_hole,
        variants_of=variants_of,
        assumed=assumed(),
        findings={each.name: each for each in FINDINGS},
        told=titles,
    )


def write_tables(site: Site, all_rows: Sequence[Row], titles: dict[str, str]) -> None:
    """Write the site's pages that consist of a table."""

    def write(
        name: str, title: str, words: str, head: Sequence[str], body: Iterator[TableRow]
    ) -> None:
        site.write("table.html", name, title, words=words, head=head, rows=list(body))

    words = "Each clause, with its code, tests and invariants, and the faults that break it."
    write("trace", "Traceability", words, HEAD, traces(all_rows))
    words = "Every scope, with the number of states that a complete search has to find."
    head = ("scope", "what it is for", "states", "transitions", "depth", "verdict")
    write("scopes", "All scopes", words, head, scopes())
    write_findings(site, titles)
    words = "Where a recorded run of Malachi's broker differs from the specification."
    write("deviations", "Deviations", words, ("name", "clause", "why", "call"), deviations())
    if site.results:
        words = "What conformance runs found, clause by clause."
        runs = list(site.results.values())
        write("results", "Results", words, ("clause", *site.results), table(runs))
    words = "Every clause, function, command, reply and property."
    write("names", "All names", words, ("name", "clauses"), listed_names())
