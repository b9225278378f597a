"""A report on one of Malachi's bugs in Markdown, with the sections of Malachi's issue template.

Its reader knows Malachi and not this project, so the report uses none of the model's notation. The
model's run of a bug, which `findings NAME` prints and draws, is at the end of this module.
"""

from collections.abc import Iterator
from dataclasses import replace
from shlex import quote
from textwrap import fill

from malachi_model.checker.bugs.bugs import (
    REPOSITORY,
    Bug,
    BugEvidence,
    BugStatus,
    file_of,
)
from malachi_model.checker.bugs.today import Status
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.report.malachi.bugs import stories
from malachi_model.checker.report.malachi.bugs.bug_overview import (
    NO_REPAIR,
    WIDTH,
    condition_in_words,
    needed_fixes,
    proposal_for,
    status_in_words,
)
from malachi_model.checker.report.malachi.bugs.expectations import expectation_of
from malachi_model.checker.report.malachi.bugs.explanations import explain_counterexample
from malachi_model.checker.report.malachi.exunit.node_tests import (
    has_node_test,
    node_test_body,
    node_test_commands,
    node_test_in_words,
)
from malachi_model.checker.report.malachi.runs.notation import script_text
from malachi_model.checker.report.malachi.runs.sequence_diagrams import sequence_svg
from malachi_model.checker.report.malachi.runs.todays_runs import HarmfulRun
from malachi_model.checker.search.report import Trace

ONE_NODE = "`f1` and `b1` are one node."
TRIED = "We tested option A only together with our other fixes."
WHAT_RAN = {
    BugEvidence.NODES: "We reproduced this on whole, unchanged nodes of {}, with a control.",
    BugEvidence.SCHEDULER: "We reproduced this on the servers of {}, in a simulated network.",
    BugEvidence.READ: "This is only read in the source of {}, and was not run.",
    BugEvidence.MODEL: "Only our model of {} shows this.",
}


def bug_report(bug: Bug, *, has_schedule: bool = False) -> str:
    """Return the report on a bug, which has at most 400 words before its test.

    `has_schedule` says whether `findings --here` can play the bug.
    """
    blocks = [
        f"# {bug.title}",
        "## Context",
        *_context_paragraphs(bug),
        "## Plan",
        *_fix_options(bug),
        "## Risks and open questions",
        _bullets(_risk_sentences(bug)),
        "## Verification",
        *_verification_paragraphs(bug, has_schedule=has_schedule),
        "## PR",
        *("**Branch**", _code_block(f"fix/{bug.name}")),
        *("**Description**", _code_block(f"Fix: {bug.title[0].lower()}{bug.title[1:]}.")),
    ]
    return "\n\n".join(filter(None, blocks))


def _code_block(text: str, language: str = "") -> str:
    return f"```{language}\n{text.strip()}\n```"


def _bullets(sentences: Iterator[str]) -> str:
    return "\n".join(f"- {each}" for each in sentences)


def _source_link(bug: Bug, place: str) -> str:
    """Return Markdown that links a place of a bug to its line in a released commit."""
    line = bug.places[place].line
    return f"[`{place}`]({REPOSITORY}/blob/{bug.commit}/{file_of(place)}#L{line})"


def _context_paragraphs(bug: Bug) -> Iterator[str]:
    """Yield what users see of a bug, what triggers it, where its code is, and how we know."""
    yield f"**{bug.seen_as}**"
    if bug.status != BugStatus.OPEN:
        yield status_in_words(bug)
    yield f"{bug.needs} {condition_in_words(bug)}".rstrip()
    yield "\n".join(f"{number}. {step}" for number, step in enumerate(bug.steps, 1))
    main, *others = bug.places
    related = ", ".join(_source_link(bug, place) for place in others)
    yield f"The cause is in {_source_link(bug, main)}. {bug.places[main].fault}"
    yield related and f"See also {related}."
    evidence = WHAT_RAN[bug.evidence].format(bug.last_release.version)
    author = "A language model read the source, and wrote this report."
    yield " ".join(filter(None, (evidence, bug.on_nodes, author)))
    yield bug.known_upstream
    if bug.upstream:
        yield f"This is known as {REPOSITORY}/issues/{bug.upstream}, so add the report there."


def _fix_options(bug: Bug) -> Iterator[str]:
    """Yield the smallest fix of a bug, and the alternatives that need none of our repairs."""
    place, change, _ = proposal_for(bug)
    where = f"Change `{place}`." if place else "A workaround."
    yield f"**A. {where}** {change}"
    if bug.unrepaired:
        yield f"**B. A change of design.** {NO_REPAIR} {bug.unrepaired}"
    yield f"**Or do nothing.** That leaves this: {bug.harm}."


def _risk_sentences(bug: Bug) -> Iterator[str]:
    """Yield what a bug's smallest fix could break, and what its evidence does not cover."""
    if risk := proposal_for(bug).risk:
        yield f"Option A has a risk. {risk}"
    yield from (f'Option A needs the fix of "{earlier.title}".' for earlier in needed_fixes(bug))
    yield TRIED if bug.tried else "We have not tried option A."
    yield from filter(None, (bug.with_purge, bug.doubt))


def _verification_paragraphs(bug: Bug, *, has_schedule: bool) -> Iterator[str]:
    """Yield each test that we have for a bug, the quickest one first."""
    if has_schedule:
        yield "This plays the bug on your real servers, in one VM, and fails while it is there:"
        yield _code_block(f"mix compile\nmalachi-model findings {bug.name} --here", "sh")
    if has_node_test(bug):
        yield "These commands write a test of whole nodes with its helpers, and run it:"
        yield _code_block("\n".join(node_test_commands(bug)), "sh")
        yield "In the control, `trigger` is false."
        yield _code_block(node_test_body(bug), "elixir")
    elif bug.scenarios:
        yield "In a checkout of Malachi, these commands set up a test of its frontend, and run it:"
        # Today's protocol would accept the bug.
        runs = (f"run --protocol documented --only {scenario}" for scenario in bug.scenarios)
        commands = ["init --lang elixir", *runs]
        yield _code_block("\n".join(f"malachi-model conform {each}" for each in commands), "sh")
    elif not has_schedule:
        yield node_test_in_words(bug)


def _displayed_run(status: Status, run: HarmfulRun) -> stories.DisplayedRun:
    """Return a counterexample's harmful run in display form, with its steps, legend and diagram."""
    counterexample = next(each for each in COUNTEREXAMPLES if each.name == status.counterexample)
    record = replace(expectation_of(counterexample), scope=status.scope, build=lambda: run.model)
    return stories.displayed_run(explain_counterexample(counterexample), record, run.trace)


def run_lines(status: Status, run: HarmfulRun) -> Iterator[str]:
    """Yield the text of a counterexample's run as today's Malachi makes the calls, step by step."""
    shown = _displayed_run(status, run)
    yield f"The shortest run in our model of Malachi's callers. {ONE_NODE}"
    yield from (fill(each, WIDTH) for each in shown.legend)
    for number, (label, _) in enumerate(shown.steps, 1):
        yield f"{number}. {label}"
        yield from (f"     {line}" for line in shown.message_lines(number))
    yield f"This violates the property: {run.trace.law.sentence}"


def model_run_lines(bug: Bug, trace: Trace) -> Iterator[str]:
    """Yield the text of a bug's `model_run`. Its lines are numbered by the script."""
    yield "Its run in the model, which does the same with all repairs:"
    yield from (script_text(move.label) for move in trace.moves)
    yield f"This violates the property: {trace.law.sentence}"
    yield f"See it again: malachi-model check {quote(bug.model_run)}"


def run_picture(status: Status, run: HarmfulRun, title: str) -> str:
    """Return a counterexample's harmful run as a sequence diagram in SVG."""
    scene = _displayed_run(status, run).scene
    assert scene is not None, "a displayed counterexample has a diagram"
    return sequence_svg(scene, title, [f"This violates the property: {run.trace.law.sentence}"])
