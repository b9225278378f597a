"""Presents the shortest counterexample of an invariant as text, Markdown, tables and a diagram."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from itertools import pairwise
from typing import TYPE_CHECKING, NamedTuple

from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.model.malachi.defects.defects import DEFECTS
from malachi_model.checker.report.common.fact_tables import (
    WIDTH,
    plain_facts,
    rich_facts,
    wrap_text,
)
from malachi_model.checker.report.malachi.bugs.expectations import (
    ExpectedSearch,
    expectation_of,
    scope_of,
)
from malachi_model.checker.report.malachi.bugs.explanations import (
    Explanation,
    explain_counterexample,
    explain_defect,
    heading_of,
)
from malachi_model.checker.report.malachi.runs import sequence_diagrams
from malachi_model.checker.report.malachi.runs.counterexamples import (
    displayed_trace,
    trace_json,
)
from malachi_model.checker.report.malachi.runs.modes import mode_in_words
from malachi_model.checker.report.malachi.runs.sequence_diagrams import (
    SequenceDiagram,
    diagram_of_steps,
)
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.model import Parts
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.differences import differences, shown
from malachi_model.checker.support.processes import map_in_workers
from malachi_model.checker.support.wording import FOREVER, step_lines

UNBROKEN = "No seeded defect or known bug violates it. Only its unit tests do (tests/spec)."


DIAGRAM = "The same run as a sequence diagram, for Mermaid:"


class FieldChange(NamedTuple):
    """A field of the state that a step changed, with its old and new value."""

    place: str
    before: str
    after: str


@dataclass(frozen=True, slots=True)
class DisplayedRun:
    """A counterexample prepared for display, as a list of steps and as a diagram."""

    words: str = ""
    """A caption that names the defect or known counterexample and its scope."""
    steps: tuple[tuple[str, tuple[FieldChange, ...]], ...] = ()
    loop: int | None = None
    """If the counterexample ends in an endless loop, the number of steps before that loop."""
    remark: str = ""
    """A remark on how the run continues, if the invariant alone does not explain it."""
    diagram: str = ""
    again: str = ""
    trace: Mapping[str, object] | None = None
    legend: tuple[str, ...] = ()
    """The paragraphs above the steps on a page: what happened, and what the names mean."""
    introduction: tuple[str, ...] = ()
    """The same for a terminal, where the reader can ask for the notation."""
    scene: SequenceDiagram | None = None
    start: Mapping[str, str] = field(default_factory=dict)

    def message_lines(self, number: int) -> list[str]:
        """Return the lines on the messages and marks of step `number`, counted from 1."""
        if self.scene is None:
            return []
        step = self.scene.steps[number - 1]
        return [*step.lines(), *step.mark]


def heading(found: Explanation) -> str:
    """Return the heading of an explanation: its name and its title."""
    return f"{found.name} {found.title}".strip()


def facts_before_run(found: Explanation) -> Iterator[tuple[str, str]]:
    """Yield the (label, text) pairs that precede the run: what is required, or what goes wrong."""
    if found.kind == "law":
        yield "the invariant", found.words + _location_suffix(found)
        yield from _spec_rule_fact(found)
    else:
        yield "the defect" if found.kind == "defect" else "what goes wrong", found.words
        yield from (("what users see", said) for what, said in found.facts if what == "seen as")


def facts_after_run(found: Explanation) -> Iterator[tuple[str, str]]:
    """Yield the (label, text) pairs that follow the run: the cause, the rule and the code."""
    if found.kind != "law":
        for what, said in found.facts:
            if what != "seen as":
                yield what, mode_in_words(said) if what == "mode" else said
        yield (
            "it violates",
            f"{found.invariant.name} [{found.invariant.rule_id}]{_location_suffix(found)}",
        )
        yield from _spec_rule_fact(found)
    for name, sentence in found.properties:
        yield "the property", f"{name}: {sentence}"
    for place in found.code:
        yield "the code", f"{place.text()}: {place.said}"
    if not found.code:
        yield "the code", "no single function: several functions implement the rule together"
    if found.kind == "law":
        yield from found.facts
    for place in found.changed:
        is_told = place.said.lower() == f"{found.words}.".lower()
        yield "changed code", place.text() if is_told else f"{place.text()}: {place.said}"


def _location_suffix(found: Explanation) -> str:
    """Return the invariant's ` (file:line)`, or an empty string if it is unknown."""
    place = found.invariant_at
    return "" if place is None else f" ({place.file}:{place.line})"


def _spec_rule_fact(found: Explanation) -> Iterator[tuple[str, str]]:
    """Yield the (label, text) pair for the invariant's rule, if it has one."""
    if (spec_rule := found.spec_rule) is not None:
        yield "the rule", f"{spec_rule.id} {spec_rule.title}: {spec_rule.sentence}"


def sections_after_run(found: Explanation) -> Iterator[tuple[str, Sequence[tuple[str, str]]]]:
    """Yield the tables that follow the run, each as a title and its (label, text) pairs."""
    yield "Background", list(facts_after_run(found))
    if found.grounds:
        yield "Why the protocol allows each step", found.grounds


def plain_lines(found: Explanation, told: DisplayedRun) -> Iterator[str]:
    """Yield an explanation as lines of plain text, with columns aligned by spaces."""
    yield from plain_facts(heading(found), list(facts_before_run(found)))
    yield ""
    yield from _plain_run_lines(found, told)
    for title, said in sections_after_run(found):
        yield from ("", *plain_facts(f"{title}:", said))
    if told.steps:
        yield from ("", DIAGRAM, told.diagram.rstrip("\n"))


def _plain_run_lines(found: Explanation, told: DisplayedRun) -> Iterator[str]:
    """Yield a counterexample as lines of plain text, or a notice that there is none."""
    if not told.steps:
        yield UNBROKEN
        return
    yield f"{told.words}:"
    yield from (line for each in told.introduction for line in wrap_text(each, WIDTH))
    details = [
        [f"  {line}" for line in (*told.message_lines(number), *change_lines(rows))]
        for number, (_, rows) in enumerate(told.steps, 1)
    ]
    yield from step_lines([phrase for phrase, _ in told.steps], details, loop=told.loop, width=1)
    if told.remark:
        yield told.remark
    yield _violation_line(found)
    yield f"See it again: {told.again}"


def _violation_line(found: Explanation) -> str:
    invariant = found.invariant
    return f"This violates {invariant.name} [{invariant.rule_id}]: {invariant.sentence}"


def change_lines(rows: tuple[FieldChange, ...]) -> Iterator[str]:
    """Yield the aligned lines of a table of the fields that a step changed."""
    if not rows:
        yield "nothing changes"
        return
    place, before = (max(len(row[at]) for row in rows) for at in (0, 1))
    for row in rows:
        yield f"{row.place:<{place}}  {row.before:<{before}}  ->  {row.after}"


def markdown(found: Explanation, told: DisplayedRun) -> str:
    """Return an explanation and its counterexample as a Markdown page."""
    lines = [*markdown_facts(heading(found), facts_before_run(found)), ""]
    lines += _markdown_run_lines(found, told)
    for title, said in sections_after_run(found):
        lines += ["", *markdown_facts(title, said, level=2)]
    return "\n".join(lines) + "\n"


def markdown_facts(title: str, said: Iterable[tuple[str, str]], level: int = 1) -> Iterator[str]:
    """Yield a Markdown heading, and below it a table of labelled facts."""
    yield from (f"{'#' * level} {escape_cell(title)}", "", "| | |", "| --- | --- |")
    yield from (f"| {what} | {escape_cell(text)} |" for what, text in said)


def _markdown_run_lines(found: Explanation, told: DisplayedRun) -> Iterator[str]:
    """Yield a counterexample and its diagram as Markdown, or a notice that there is none."""
    if not told.steps:
        yield UNBROKEN
        return
    yield f"{told.words}:"
    for paragraph in told.legend:
        yield from ("", escape_cell(paragraph))
    for number, (phrase, rows) in enumerate(told.steps, 1):
        yield ""
        if told.loop == number - 1:
            yield FOREVER
            yield ""
        yield f"{number}. {escape_cell(phrase)}"
        if lines := told.message_lines(number):
            yield from ("", *(f"    {line}" for line in ("```text", *lines, "```")))
        if rows:
            yield ""
            yield "    | variable | before | after |"
            yield "    | --- | --- | --- |"
        for row in rows:
            yield f"    | {' | '.join(map(escape_cell, row))} |"
    yield ""
    if told.remark:
        yield told.remark
        yield ""
    yield (
        f"This violates `{found.invariant.name}` [{found.invariant.rule_id}]:"
        f" {escape_cell(found.invariant.sentence)}"
    )
    yield ""
    yield "```mermaid"
    yield told.diagram.rstrip("\n")
    yield "```"
    yield ""
    yield f"See it again: `{told.again}`"


def escape_cell(text: str) -> str:
    """Escape a string for a Markdown table cell."""
    plain_text = text.replace("\\", "\\\\").replace("|", "\\|").replace("<", "&lt;")
    return plain_text.replace("*", "\\*").replace("_", "\\_")


def displayed_run(found: Explanation, record: ExpectedSearch, trace: Trace) -> DisplayedRun:
    """Prepare a counterexample for display: its steps and its sequence diagram."""
    scope, invariant = scope_of(record), trace.law
    story = record.story(trace)
    scene = diagram_of_steps(tuple(story.run.steps), story.model.name)
    opening = " ".join(["What happened:", *story.opening()])
    scene = replace(scene, opening=opening)
    states = story.states()
    changes = step_changes(states)
    notes = [f"breaks {invariant.name} [{invariant.clause}]"]
    notes += (
        [] if trace.loop is None else [f"from step {trace.loop + 1} on, the steps repeat for ever"]
    )
    example = f"An example that violates it: {heading_of(record.name, record.title)}"
    caption = example if found.kind == "law" else "The shortest run"
    # `defects` shows a fault in its own scope, where it may break another invariant.
    is_listed = record.kind != "defect" or found.shown_by in DEFECTS
    again = f"{record.kind}s {record.name}" if is_listed else f"explain {found.name}"
    return DisplayedRun(
        words=f"{caption}, in the scope {record.scope}",
        steps=tuple((step.label, rows) for step, rows in zip(scene.steps, changes, strict=True)),
        loop=trace.loop,
        remark=trace.remark,
        diagram=sequence_diagrams.sequence_mermaid(scene, notes),
        again=f"malachi-model {again}",
        trace=trace_json(displayed_trace(scope, trace)),
        legend=(opening, story.legend(story.step_lines(), has_notation=True)),
        introduction=(opening, story.legend(story.step_lines())),
        scene=scene,
        start=initial_fields(states),
    )


def as_json(found: Explanation, told: DisplayedRun) -> dict[str, object]:
    """Return an explanation and its counterexample as one JSON object."""
    spec_rule, invariant_at = found.spec_rule, found.invariant_at
    return {
        "kind": found.kind,
        "name": found.name,
        "title": found.title,
        "words": found.words,
        "law": {
            "name": found.invariant.name,
            "clause": found.invariant.rule_id,
            "sentence": found.invariant.sentence,
            "at": None if invariant_at is None else f"{invariant_at.file}:{invariant_at.line}",
            "scopes": list(found.invariant.scopes),
        },
        "clause": None
        if spec_rule is None
        else {"id": spec_rule.id, "title": spec_rule.title, "sentence": spec_rule.sentence},
        "properties": [{"id": one, "sentence": said} for one, said in found.properties],
        "code": [asdict(place) for place in found.code],
        "changed": [asdict(place) for place in found.changed],
        "facts": [{"what": what, "said": said} for what, said in (*found.facts, *found.grounds)],
        "shown_by": None if found.shown_by is None else found.shown_by.name,
        "trace": told.trace,
        "diagram": told.diagram,
    }


def step_changes(states: Sequence[Parts]) -> Iterator[tuple[FieldChange, ...]]:
    """Yield for each step of a run a row for each field that it changed."""
    for before, after in pairwise(states):
        changed = (each for name in before for each in differences(before[name], after[name], name))
        changes = (
            FieldChange(each.path, shown(each.before), shown(each.after)) for each in changed
        )
        yield tuple(changes)


if TYPE_CHECKING:
    from rich.console import RenderableType


def rich_explanation(found: Explanation, told: DisplayedRun) -> Iterator[RenderableType]:
    """Yield an explanation as Rich renderables, with tables, for a terminal."""
    from rich.text import Text  # noqa: PLC0415 - not needed in a pipe, and slow to import

    yield from rich_facts(heading(found), facts_before_run(found))
    yield ""
    yield from _rich_run(found, told)
    for title, said in sections_after_run(found):
        yield from ("", *rich_facts(title, said))
    if told.steps:
        yield from ("", Text(DIAGRAM), Text(told.diagram.rstrip("\n")))


def _rich_run(found: Explanation, told: DisplayedRun) -> Iterator[RenderableType]:
    """Yield a counterexample as Rich renderables."""
    # Only here: a pipe needs none of it, and it is slow to import.
    from rich.padding import Padding  # noqa: PLC0415 - slow to import
    from rich.table import Table  # noqa: PLC0415 - slow to import
    from rich.text import Text  # noqa: PLC0415 - slow to import

    if not told.steps:
        yield Text(UNBROKEN)
        return
    yield Text(f"{told.words}:")
    yield from (Text(each, style="dim") for each in told.introduction)
    for number, (phrase, rows) in enumerate(told.steps, 1):
        if told.loop == number - 1:
            yield Text(FOREVER)
        yield Text(f"{number}. {phrase}", style="bold")
        yield from (Padding(Text(line), (0, 0, 0, 3)) for line in told.message_lines(number))
        changed = Table("variable", "before", "after")
        for row in rows:
            changed.add_row(*map(Text, row))
        yield Padding(changed if rows else Text("nothing changes"), (0, 0, 0, 3))
    if told.remark:
        yield Text(told.remark)
    yield Text(_violation_line(found), style="bold red")
    yield Text(f"See it again: {told.again}")


def initial_fields(states: Sequence[Parts]) -> dict[str, str]:
    """Return the initial value of each field of a run, first of those that the run changes."""
    texts = [{name: shown(value) for name, value in state.items()} for state in states]
    # In some scopes a place is there only for a while.
    places = dict.fromkeys(place for state in texts for place in state)
    moving = [each for each in places if len({state.get(each, "") for state in texts}) > 1]
    return {place: texts[0].get(place, "") for place in (*moving, *places)}


@dataclass(frozen=True, slots=True)
class Story:
    """An explanation with its counterexample, ready for a page of the site."""

    found: Explanation
    told: DisplayedRun
    svg: str
    trace: Trace

    @property
    def record(self) -> ExpectedSearch:
        """The search that gave the counterexample, with the result that is recorded for it."""
        return expected_search_for(self.found)


def all_explanations() -> tuple[Explanation, ...]:
    """Return the explanations of all defects and all known counterexamples."""
    return (*map(explain_defect, DEFECTS), *map(explain_counterexample, COUNTEREXAMPLES))


def stories(chosen: Sequence[Explanation], workers: int = 2) -> Iterator[Story]:
    """Search in parallel for each explanation's counterexample; yield each ready for display."""
    for index, made in map_in_workers(_search_story, chosen, workers):
        yield Story(chosen[index], *made)


def _search_story(found: Explanation) -> tuple[DisplayedRun, str, Trace]:
    """Search for an explanation's counterexample; return its display forms and its trace."""
    record = expected_search_for(found)
    trace = search(record.build()).trace
    assert trace is not None, f"{found.name} is pinned to a trace"
    notes = [f"The run violates {trace.law.clause}: {trace.law.sentence}"]
    notes += [] if trace.loop is None else [f"From step {trace.loop + 1} on, the steps repeat."]
    told = displayed_run(found, record, trace)
    assert told.scene is not None, "a displayed counterexample has a diagram"
    svg = sequence_diagrams.sequence_svg(told.scene, f"{record.name} {record.title}", notes)
    return told, svg, trace


def expected_search_for(found: Explanation) -> ExpectedSearch:
    """Return the `ExpectedSearch` whose counterexample an explanation shows."""
    assert found.shown_by is not None, f"{found.name} shows itself"
    return expectation_of(found.shown_by)
