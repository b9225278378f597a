"""A report on one of Malachi's bugs in Markdown, with the sections of Malachi's issue template.

Its reader knows Malachi and not this project, so the report uses none of the model's notation. The
model's run of a bug, which `findings NAME` prints and draws, is at the end of this module.
"""

from collections.abc import Iterator
from dataclasses import replace
from shlex import quote
from textwrap import dedent, fill

from malachi_model.checker.model.malachi.bugs.bugs import (
    REPOSITORY,
    Bug,
    file_of,
)
from malachi_model.checker.model.malachi.bugs.plan import (
    PLAN,
    planned_repairs,
    step_of,
)
from malachi_model.checker.model.malachi.bugs.today import Status, status_of
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.model.malachi.fixes.fix_options import (
    options_of,
)
from malachi_model.checker.model.malachi.fixes.fix_results import recorded
from malachi_model.checker.report.malachi.bugs import stories
from malachi_model.checker.report.malachi.bugs.bug_overview import (
    NEW_COMMANDS,
    NO_REPAIR,
    WIDTH,
    larger_fix,
    model_commands,
    purge_in_words,
    smallest_fix,
    status_in_words,
)
from malachi_model.checker.report.malachi.bugs.bug_tests import (
    reach_of_test,
    server_test,
    server_test_name,
)
from malachi_model.checker.report.malachi.bugs.expectations import expectation_of
from malachi_model.checker.report.malachi.bugs.explanations import explain_counterexample
from malachi_model.checker.report.malachi.bugs.fix_reports import (
    NOT_IN_ORDER,
    advice,
    what_was_tried,
)
from malachi_model.checker.report.malachi.exunit.elixir_files import HELPER, exunit_test
from malachi_model.checker.report.malachi.exunit.todays_runs import HarmfulRun
from malachi_model.checker.report.malachi.runs.notation import script_text
from malachi_model.checker.report.malachi.runs.sequence_diagrams import sequence_svg
from malachi_model.checker.search.report import Trace

ONE_NODE = "`f1` and `b1` are one node."
WHAT_RAN = {
    "run": "We reproduced the bug on a copy of Malachi's `Broker` and `Metadata`, with imitated"
    " servers and stores.",
    "read": "We have not run the code that triggers the bug in today's Malachi.",
    "modelled": "We ran no code of Malachi, and did not trace the steps through its source.",
}


def bug_report(bug: Bug, run: HarmfulRun | None) -> str:
    """Return the report on a bug.

    For a protocol bug, `run` is the run of its main counterexample.
    """
    blocks = [
        f"# {bug.title}",
        "## Context",
        *_context_paragraphs(bug),
        "### What was run, and what only read",
        _bullets(_evidence_sentences(bug)),
        "## Plan",
        *_fix_options(bug),
        "## Risks and open questions",
        _bullets(_risk_sentences(bug)),
        "## Verification",
        reach_of_test(bug),
        *_test_paragraphs(bug, run),
        *_model_paragraphs(bug),
        *_fix_check_paragraphs(bug),
        "## PR",
        *("**Branch**", _code_block(f"fix/{bug.name}")),
        *("**Description**", _code_block(_description(bug))),
    ]
    return "\n\n".join(blocks)


def _description(bug: Bug) -> str:
    """Return the description of the pull request that fixes a bug."""
    title = f"Fix: {bug.title[0].lower()}{bug.title[1:]}."
    body = f"Advised fix: {advice(bug, recorded().results)}"
    return f"{title}\n\n{fill(body, WIDTH, break_on_hyphens=False)}"


def _code_block(text: str, language: str = "") -> str:
    return f"```{language}\n{text.strip()}\n```"


def _bullets(sentences: Iterator[str]) -> str:
    return "\n".join(f"- {each}" for each in sentences)


def _source_link(bug: Bug, place: str) -> str:
    """Return Markdown that names a place of a bug, and links its line at the commit we read."""
    file, commit = file_of(place), bug.commit
    line = bug.lines[place]
    address = f"{REPOSITORY}/blob/{commit}/{file}#L{line}"
    return f"`{place}`, [{file}:{line} at {commit[:8]}]({address})"


def _context_paragraphs(bug: Bug) -> Iterator[str]:
    """Yield the paragraphs on what users see of a bug, where its code is, and what triggers it."""
    yield f"**{bug.seen_as}**"
    yield from filter(None, [status_in_words(bug)])
    if bug.upstream:
        yield f"This is known as {REPOSITORY}/issues/{bug.upstream}, so add the report there."
    yield "### Location"
    yield _bullets(f"{_source_link(bug, place)}. {fault}" for place, fault in bug.places.items())
    yield from ("### Trigger", bug.needs, "For example:")
    yield "\n".join(f"{number}. {step}" for number, step in enumerate(bug.steps, 1))


def _evidence_sentences(bug: Bug) -> Iterator[str]:
    """Yield what was run, what was read and what was not tried for a bug."""
    yield ("A language model read these functions and their callers.")
    if bug.test_has_run:
        yield "We ran the test below, without and with fix A, on a shortened copy of older code."
    # That test did run the code that triggers it.
    if not bug.test_has_run or bug.evidence == "run":
        yield f"We reproduced the bug on {bug.ran_on}." if bug.ran_on else WHAT_RAN[bug.evidence]
    if bug.on_nodes:
        yield f"We tried it on running nodes of v0.7.8, with a few lines changed. {bug.on_nodes}"


def _fix_options(bug: Bug) -> Iterator[str]:
    """Yield the ways to deal with a bug as lettered paragraphs, the smallest first."""
    smallest = f"The smallest fix, in `{bug.fix_in}`." if bug.fix_in else "A workaround."
    options = [(smallest, smallest_fix(bug))]
    if bug.unrepaired:
        options.append(("A change of design.", f"{NO_REPAIR} {bug.unrepaired}"))
    elif larger := larger_fix(bug):
        options.append(("A larger fix.", larger))
    results = recorded().results
    for option, (heading, text) in zip(options_of(bug), options, strict=True):
        yield f"**{option.letter}. {heading}** {text}"
        if not option.is_advised:
            yield f"We make no recommendation on it, because {option.not_checked or NOT_IN_ORDER}."
    last_letter = "ABC"[len(options)]
    yield f"**{last_letter}. Do nothing.** That costs no work, and leaves this: {bug.harm}."
    yield f"Recommendation: {advice(bug, results)}"
    if tried := what_was_tried(bug, results):
        yield tried


def _risk_sentences(bug: Bug) -> Iterator[str]:
    """Yield what is assumed in a bug's report, and what its fixes could break."""
    yield from filter(None, (bug.doubt, purge_in_words(bug)))
    if bug.test_has_run:
        yield "Fix A has not run against today's test suite, and we did not measure its cost."
    else:
        yield "We derived option A from the source, and have not tried it on Malachi's code."
    if any(repair.changes_metadata for repair in planned_repairs(bug)):
        yield f"{NEW_COMMANDS} That applies to option {'B' if larger_fix(bug) else 'A'}."
    elif step := step_of(bug):
        repairs = (PLAN[name] for name in step.changes if name in PLAN)
        if any(repair.changes_metadata for repair in repairs):
            yield f"{NEW_COMMANDS} That applies to other changes of step {step.number}."


def _test_paragraphs(bug: Bug, run: HarmfulRun | None) -> Iterator[str]:
    """Yield a bug's test, if it has one, and how to run it."""
    if test := server_test(bug):
        path = f"test/malachi/{server_test_name(bug)}"
        yield f"Save it as `{path}`, and run `mix test {path}`:"
        yield _code_block(test, "elixir")
    elif bug.protocol_bug and run and (status := status_of(bug.protocol_bug)).promise:
        yield _code_block(dedent("\n".join(exunit_test(status, run, bug.name))), "elixir")
        yield f"In a checkout of Malachi, these commands write it with `{HELPER}`, and run it:"
        write = f"malachi-model findings {status.counterexample} --exunit test/holes"
        yield _code_block(
            f"{write}\nmix test test/holes --only finding:{status.counterexample}", "sh"
        )
    elif bug.scenarios:
        yield "In a checkout of Malachi, these commands set up the test and run it:"
        # Today's protocol would accept the bug.
        runs = (f"run --protocol documented --only {scenario}" for scenario in bug.scenarios)
        commands = ["init --lang elixir", *runs]
        yield _code_block("\n".join(f"malachi-model conform {each}" for each in commands), "sh")


def _model_paragraphs(bug: Bug) -> Iterator[str]:
    """Yield the commands that show a bug in the model."""
    if commands := [f"findings {bug.name} --all"] if bug.protocol_bug else model_commands(bug):
        yield "Our model checker shows the bug in a model of Malachi:"
        yield _code_block("\n".join(f"malachi-model {each}" for each in commands), "sh")


def _fix_check_paragraphs(bug: Bug) -> Iterator[str]:
    """Yield the commands that list the order, and that compare a bug's step again."""
    if step_of(bug) or bug.warning:
        yield (
            "These commands list our order of fixes, and repeat our comparison. The second prints"
            " the runs that get worse. Its PASS only means that the results are those above:"
        )
        commands = f"malachi-model findings --plan\nmalachi-model findings {bug.name} --fixes"
        yield _code_block(commands, "sh")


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
