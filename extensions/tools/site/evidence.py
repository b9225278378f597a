"""The generated pages: counterexamples, bugs, lessons, pictures and tables."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import groupby

from docutils import nodes

from malachi_model.checker.bugs.bugs import FIRST, OPEN_BUGS
from malachi_model.checker.conform.frontend.formats.event_stream import RunEvents
from malachi_model.checker.model.cases.deviations import known_deviations
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.model.malachi.defects.defects import DEFECTS
from malachi_model.checker.model.scopes.scopes import ALL_SCOPES
from malachi_model.checker.report.lookup.spec_lookup import find
from malachi_model.checker.report.malachi.bugs import bug_overview, stories
from malachi_model.checker.report.malachi.bugs.bug_overview import bug_count_sentence, facts_of
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.extensions.tools.explorer.stepping.lessons import Lesson, lessons, target_lessons
from malachi_model.extensions.tools.pages.diagrams import GraphDrawing, render_svg
from malachi_model.extensions.tools.site import table_rows
from malachi_model.extensions.tools.site.elements import (
    Inline,
    bullets,
    code,
    definition_list,
    link,
    paragraph,
    picture,
    row,
    section,
    table,
)
from malachi_model.extensions.tools.site.table_rows import TableRow
from malachi_model.extensions.tools.traceability.rule_links import SpecRuleRow, row_cells
from malachi_model.spec.clauses import CHAPTERS, clause_of

EXPLORER = "explorer/index.html"
KINDS = {
    "page": "Pages",
    "property": "Properties",
    "clause": "Rules",
    "function": "Functions",
    "command": "Commands",
    "reply": "Replies",
    "noun": "Terms",
}
"""The heading for each kind of name in the specification."""
LEVELS = {
    Level.QUICK: "Searched by default",
    Level.DEEP: "Searched with --deep",
    Level.EXHAUSTIVE: "Searched with --exhaustive",
    None: "Other scopes",
}
"""The heading for the scopes of each level."""


def counterexample_page(story: stories.Story) -> nodes.section:
    """Return the page of one defect or known counterexample, with its shortest run."""
    found = story.found
    name, invariant, told = story.record.name, found.invariant, story.told
    known: defaultdict[str, list[Inline]] = defaultdict(list)
    facts = (*stories.facts_before_run(found), *stories.facts_after_run(found), *found.grounds)
    for label, text in facts:
        known[label].append(text)
    start = (row([[place], [value]]) for place, value in told.start.items())
    verdict = paragraph(
        "This violates ", code(invariant.name), f" [{invariant.rule_id}]: {invariant.sentence}"
    )
    return section(
        f"{name} {story.record.title}",
        paragraph(f"{story.record.words.removesuffix('.')}."),
        paragraph(
            f"This is the shortest run in the scope `{story.record.scope}`. ",
            link("Open it in the explorer", f"{EXPLORER}#{name}"),
            f" to see the cluster and take other steps, or print it with `{told.again}`.",
        ),
        section(
            "The run", picture(name, story.svg, f"{name} as a sequence diagram"), anchor="picture"
        ),
        section(
            "Step by step",
            nodes.enumerated_list("", *_step_items(told), enumtype="arabic", classes=["steps"]),
            *([paragraph(told.remark)] if told.remark else []),
            nodes.container("", verdict, classes=["verdict"]),
            anchor="steps",
        ),
        section("Rule and code", definition_list(known.items())),
        section("The state at the start", table(("field", "value"), start)),
    )


def _step_items(told: stories.DisplayedRun) -> Iterator[nodes.list_item]:
    """Yield a list item for each step of a counterexample, with a table of its changes."""
    for number, (label, changes) in enumerate(told.steps):
        again = "From here on the steps repeat for ever: " if number == told.loop else ""
        rows = (row([each] for each in change) for change in changes)
        changed = table(("field", "before", "after"), rows) if changes else paragraph("No change.")
        yield nodes.list_item("", paragraph(again, nodes.strong("", label)), changed)


def known_bugs_page() -> nodes.section:
    """Return the page of Malachi's bugs and the other protocol bugs,
    which begins with their table.
    """
    known = {each.name: each for each in COUNTEREXAMPLES}
    cells = map(bug_overview.bug_row, OPEN_BUGS.values())
    rows = (
        row([[link(name, f"findings.html#{name}")], *([it] for it in rest)])
        for name, *rest in cells
    )
    page = section(
        "Known bugs and counterexamples",
        paragraph(f"{bug_count_sentence()} These matter most: {', '.join(FIRST)}."),
        table(bug_overview.COLUMNS, rows),
        paragraph(bug_overview.LEGEND),
    )
    for each in bug_overview.SUBJECTS.values():
        lines = bug_overview.counterexample_statuses(each).items()
        variants = {name: [f"{name}: {text} ({known[name].steps} steps)"] for name, text in lines}
        said = definition_list((label, [text]) for label, text in facts_of(each).items())
        listed = [bullets(variants)] if variants else []
        page += section(f"{each.name}: {each.title}", said, *listed, anchor=each.name)
    broken = {
        name: [f"{name} breaks `{each.name}`: {each.sentence}. Without it, {known[name].seen_as}."]
        for name, each in bug_overview.assumed_counterexamples().items()
    }
    words = "Each of these runs needs an assumption to fail. `malachi-model assumptions` lists all."
    page += section("Assumptions, not bugs", paragraph(words), bullets(broken), anchor="assumed")
    return page


def defects_page(rows: Sequence[SpecRuleRow]) -> nodes.section:
    """Return the page that lists the seeded defects, by the first chapter that each breaks."""
    chapters = {name: each.spec_rule.chapter for each in reversed(rows) for name in each.defects}
    listed = [
        TableRow(each.name, ((each.change,), (str(each.steps),)), each.name)
        for each in sorted(DEFECTS, key=lambda each: CHAPTERS.index(chapters[each.name]))
    ]
    head = ("defect", "the change", "steps")
    intro = (
        "Each seeded defect violates a rule on purpose. Its page shows the shortest counterexample."
    )
    tables = _table_sections(head, listed, lambda each: chapters[each.id].capitalize())
    return section("Seeded defects", paragraph(intro), *tables)


def explorer_page() -> nodes.section:
    """Return the page that leads to the explorer and its lessons."""
    purpose = (
        " to step through any scope, seeded defect or counterexample, or to load a case or an"
        " event log."
    )
    to_open = paragraph(link("Open the explorer", EXPLORER), purpose)
    to_play = paragraph(
        link("Open the sandbox", f"{EXPLORER}#sandbox"),
        " to crash the brokers of a small cluster while a producer and a consumer are at work.",
    )
    own = section("Explore by yourself", to_open, to_play)
    intro = paragraph(
        "The explorer runs the model in your browser. Begin with ",
        link("the machine", f"{EXPLORER}#machine"),
        ", and choose each next action.",
    )
    of_lessons = section(
        "Lessons",
        paragraph("Each lesson asks a question, which you answer in a small cluster."),
        _lesson_list("Malachi as it is documented", lessons()),
        _lesson_list("The target protocol", target_lessons()),
    )
    return section("Lessons and explorer", intro, of_lessons, own)


def _lesson_list(title: str, named: Mapping[str, Lesson]) -> nodes.section:
    listed = (
        nodes.list_item("", paragraph(link(each.title, f"{EXPLORER}#{name}"), ". ", each.question))
        for name, each in named.items()
    )
    return section(title, nodes.enumerated_list("", *listed, enumtype="arabic"))


def graph_picture(drawing: GraphDrawing) -> nodes.paragraph:
    """Return a generated graph as a picture."""
    return picture(drawing.name, render_svg(drawing), f"{drawing.title}: {drawing.description}")


def pictures_page(drawings: Iterable[GraphDrawing]) -> nodes.section:
    """Return the page of all generated graphs."""
    intro = paragraph("These are drawn from the code and from runs of the model.")
    sections = (section(each.title, graph_picture(each), anchor=each.name) for each in drawings)
    return section("Pictures", intro, *sections)


def traceability_page(rows: Sequence[SpecRuleRow], *, has_tests: bool) -> nodes.section:
    """Return the page that lists all code, tests, invariants and defects of each rule."""
    words = "Each rule with its code, tests and invariants, and the seeded defects that violate it."
    if not has_tests:
        words += " Tests are left out: this site was built from an installed package."
    page = section("Traceability", paragraph(words))
    for chapter, listed in groupby(rows, lambda each: each.spec_rule.chapter):
        part = section(chapter.capitalize())
        for each in listed:
            title, *cells = row_cells(each)
            rule = each.spec_rule
            part += nodes.rubric("", "", link(title, f"{rule.page}.html#{rule.id}"), ids=[rule.id])
            labels = ("code", "tests", "invariants", "broken by")
            part += definition_list(zip(labels, cells, strict=True), "facts no-search")
        page += part
    return page


def scopes_page() -> nodes.section:
    """Return the page of all scopes, by level."""
    levels = {each.name: each.level for each in ALL_SCOPES}
    rows = [table_rows.scope_row(it) for level in LEVELS for it in ALL_SCOPES if it.level is level]
    head = ("scope", "what it is for", "size")
    intro = "Every scope, with the number of states that a complete search has to find."
    tables = _table_sections(head, rows, lambda each: LEVELS[levels[each.id]])
    return section("All scopes", paragraph(intro), *tables)


def deviations_page() -> nodes.section:
    """Return the page of the known differences between Malachi's frontend and the specification."""
    intro = (
        "Where a copy of Malachi's modules, run without a server, differs from the specification."
    )
    page = section("Deviations", paragraph(intro))
    for each in known_deviations().kinds:
        facts = {"rule": [each.clause], "why": [each.reason], "call": [each.call]}
        page += section(each.name, definition_list(facts.items()))
    return page


def names_page() -> nodes.section:
    """Return the page of all names in the specification, by kind."""
    intro = "Every name in the specification, with the rules that mention it."
    rows = table_rows.name_rows()
    tables = _table_sections(
        ("name", "rules"), rows, lambda each: KINDS.get(find(each.id).kind, "Other words")
    )
    return section("All names", paragraph(intro), *tables)


def results_page(runs: Mapping[str, RunEvents]) -> nodes.section:
    """Return the page of what conformance runs found, with a column for each implementation."""
    rows = table_rows.result_rows(list(runs.values()))
    tables = _table_sections(
        ("rule", *runs), rows, lambda it: clause_of(it.id).chapter.capitalize()
    )
    return section("Results", paragraph("What the conformance tests found for each rule."), *tables)


def _table_sections(
    head: Sequence[str], rows: Iterable[TableRow], heading: Callable[[TableRow], str]
) -> Iterator[nodes.section]:
    """Group the rows by `heading`, and yield a section with a table for each group."""
    groups: defaultdict[str, list[nodes.row]] = defaultdict(list)
    for each in rows:
        title = link(each.title, each.link) if each.link else each.title
        groups[heading(each)].append(row([[title], *each.cells], each.id))
    return (section(name, table(head, group)) for name, group in groups.items())
