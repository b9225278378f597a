"""A report on one of Malachi's bugs in Markdown, with the sections of Malachi's issue template."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from shlex import quote
from textwrap import dedent, fill

from malachi_model.checker.model.findings.bugs import REPOSITORY, Bug, source_of
from malachi_model.checker.model.findings.findings import FINDINGS
from malachi_model.checker.model.findings.today import Status, status_of
from malachi_model.checker.report import stories
from malachi_model.checker.report.expectations import expectation_of
from malachi_model.checker.report.explanations import explain_finding
from malachi_model.checker.report.exunit.elixir_files import HELPER, IMITATED, exunit_test
from malachi_model.checker.report.exunit.todays_runs import HarmfulRun
from malachi_model.checker.report.hole_overview import (
    NEW_COMMANDS,
    NO_REPAIR,
    WIDTH,
    earlier_fixes,
    model_commands,
    planned_repairs,
)
from malachi_model.checker.report.sequence_diagrams import legend_of, sequence_svg
from malachi_model.checker.search.report import Trace

ONE_NODE = "`f1` and `b1` are one node."
MODEL_DIFFERS = (
    "This is a run of the model, not a trace of Malachi. Malachi's clients produce on streams."
    " `read_consume` here stands for `fetch_range` or a consume stream, which stop at the read"
    " horizon (the offset up to which consumers may read)."
)
RECOVERY_DIFFERS = (
    "In `BrokerServer` at {commit:.8}, a recovery probes a segment one tick after the refresh that"
    " shows it, or at once after a restart, and asks only the primary (`probe_ends/1`). Only the"
    " primary's node asks followers, while it knows no read horizon (`probe_horizons/2`)."
).format(commit=source_of("BrokerServer")[1])
WHAT_RAN = {
    "run": "a copy of Malachi's `Broker` and `Metadata`, under imitated servers and stores",
    "read": "not the code that triggers it in today's Malachi",
    "modelled": "no Malachi code; the steps were not traced through the source",
}


def bug_report(bug: Bug, run: HarmfulRun | None) -> str:
    """Return the report on a bug. For a hole, `run` is the run of its main finding."""
    status = status_of(bug.hole) if bug.hole else None
    blocks = [
        f"# {bug.title}",
        "## Context",
        *_context_paragraphs(bug),
        *(_interleaving_paragraphs(bug, status, run) if status and run else ()),
        "### What was run, and what only read",
        "\n".join(_evidence_items(bug)),
        "## Plan",
        *_fix_options(bug),
        "## Risks and open questions",
        "\n".join(f"- {each}" for each in _risk_sentences(bug)),
        "## Verification",
        *_verification_text(bug, status, run),
        "## PR",
        *("**Branch**", _code_block(f"fix/{bug.name}")),
        *("**Description**", _code_block(f"Fix: {bug.title[0].lower()}{bug.title[1:]}.")),
    ]
    return "\n\n".join(blocks)


def _code_block(text: str, language: str = "") -> str:
    return f"```{language}\n{text.strip()}\n```"


def _code_list(names: Iterable[str]) -> str:
    return ", ".join(f"`{each}`" for each in names)


def _source_link(place: str) -> str:
    """Return Markdown that names a Malachi function and links its file at the commit we read."""
    file, commit = source_of(place)
    return f"`{place}` in [{file} at {commit[:8]}]({REPOSITORY}/blob/{commit}/{file})"


def _context_paragraphs(bug: Bug) -> Iterator[str]:
    """Yield the paragraphs on what users see of a bug, what triggers it, and where its code is."""
    yield f"**{bug.seen_as}**"
    if bug.hole:
        yield f"{bug.hole.way} (A frontend is a node's `BrokerServer`, and its view is the cache.)"
    yield f"What it takes: {bug.needs}"
    if bug.steps:
        yield "\n".join(f"{number}. {step}" for number, step in enumerate(bug.steps, 1))
    if bug.upstream:
        yield f"This is known as {REPOSITORY}/issues/{bug.upstream}, so add the report there."
    yield "### Location"
    yield "\n".join(f"- {_source_link(place)}. {fault}" for place, fault in bug.places.items())


def _displayed_run(status: Status, run: HarmfulRun) -> stories.DisplayedRun:
    """Return a finding's harmful run in display form, with its steps, legend and diagram."""
    finding = next(each for each in FINDINGS if each.name == status.finding)
    record = replace(expectation_of(finding), scope=status.scope, build=lambda: run.model)
    return stories.displayed_run(explain_finding(finding), record, run.trace)


def run_lines(status: Status, run: HarmfulRun) -> Iterator[str]:
    """Yield the text of a finding's run as today's Malachi makes the calls, step by step."""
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
    yield from (move.label for move in trace.moves)
    yield f"This violates the property: {trace.law.sentence}"
    yield f"See it again: malachi-model check {quote(bug.model_run)}"


def run_picture(status: Status, run: HarmfulRun, title: str) -> str:
    """Return a finding's harmful run as a sequence diagram in SVG."""
    scene = _displayed_run(status, run).scene
    assert scene is not None, "a displayed counterexample has a diagram"
    return sequence_svg(scene, title, [f"This violates the property: {run.trace.law.sentence}"])


def _interleaving_paragraphs(bug: Bug, status: Status, run: HarmfulRun) -> Iterator[str]:
    """Yield the section of a bug report that shows, step by step, the run that causes the harm."""
    shown = _displayed_run(status, run)
    assert shown.scene is not None, "a displayed counterexample has a diagram"
    yield from ("### Interleaving", f"{ONE_NODE} {legend_of(shown.scene)}")
    steps = (stories.escape_cell(label) for label, _ in shown.steps)
    yield "\n".join(f"{number}. {step}" for number, step in enumerate(steps, 1))
    yield f"The last step violates the property: {run.trace.law.sentence}"
    yield from (_code_block(shown.diagram, "mermaid"), MODEL_DIFFERS)
    if "recovery" in shown.diagram:
        yield RECOVERY_DIFFERS
    yield "The model checker `malachi-model` searches this run again, and prints it:"
    yield _code_block(f"malachi-model findings {bug.name}", "sh")


def _evidence_items(bug: Bug) -> Iterator[str]:
    """Yield the Markdown list items on a bug's evidence: what was run, read and not tried."""
    if bug.scenarios:
        yield f"- Run: conformance tests on {WHAT_RAN[bug.evidence]}."
    elif bug.hole or model_commands(bug):
        yield f"- Run: a model of the protocol, and {WHAT_RAN[bug.evidence]}."
    else:
        yield f"- Run: no model of it, and {WHAT_RAN[bug.evidence]}."
    yield "- Read, by a language model: the functions above and their callers, at those commits."
    if bug.on_nodes:
        yield f"- On running nodes of v0.7.8, with a few lines changed: {bug.on_nodes}"
    yield f"- Not tried: a running cluster{' of a later version' if bug.on_nodes else ''}."


def _fix_options(bug: Bug) -> Iterator[str]:
    """Yield the ways to deal with a bug as lettered paragraphs, then the recommendation."""
    if bug.unrepaired:
        yield f"{NO_REPAIR} {bug.unrepaired} The model has no such repair, so we recommend none."
        if bug.instead:
            yield f"**A workaround.** {bug.instead}"
        return
    changes = [
        f"`{it.name}`, in {_code_list(it.places)}. {it.title}, which this repair makes more"
        f" likely. {it.fix}"
        for it in earlier_fixes(bug)
    ]
    for step in planned_repairs(bug):
        why = "" if step.name in bug.repairs else " The next change builds on it."
        changes.append(
            f"`{step.name}`, in {_code_list(step.places)}. {step.change} Cost: {step.cost}.{why}"
        )
    steps = [f"{number}. {change}" for number, change in enumerate(changes, 1)]
    repair = "\n".join(("Make these changes, in this order.\n", *steps)) if steps else bug.fix
    options = [f"Repair it.** {repair}"]
    options += [f"A smaller fix.** {bug.instead}"] if bug.instead else []
    options += [f"Do nothing.** That costs no work, and leaves this: {bug.harm}."]
    yield from (f"**{letter}. {each}" for letter, each in zip("ABC", options, strict=False))
    reason = "the model's run no longer does harm with it" if steps else "it is small and local"
    stopgap = " B can be a stopgap, but was not searched on the model." if bug.instead else ""
    yield f"Recommendation: A, because {reason}.{stopgap}"


def _risk_sentences(bug: Bug) -> Iterator[str]:
    """Yield what is assumed in a bug's report, and what its repair could break."""
    yield from [bug.doubt] if bug.doubt else ()
    yield "The files were read at different commits, so no one version is shown to have all of it."
    if not bug.unrepaired:
        yield "The fix has never run in Malachi, and its cost was not measured."
    if any(it.startswith("Metadata.") for step in planned_repairs(bug) for it in step.places):
        yield NEW_COMMANDS


def _verification_text(bug: Bug, status: Status | None, run: HarmfulRun | None) -> Iterator[str]:
    """Yield the paragraphs that say how to reproduce a bug and so verify its fix."""
    if commands := model_commands(bug):
        yield (
            "These commands show the violation in the model, and print the steps that a test has"
            " to perform:"
        )
        yield _code_block("\n".join(f"malachi-model {each}" for each in commands), "sh")
        return
    if bug.steps:
        yield f"This bug has no run, because {bug.no_run}. A test has to perform the steps above."
        return
    if status is None or run is None or bug.hole is None:
        yield "In a checkout of Malachi, these scenarios fail without the fix:"
        commands = ["init --lang elixir", *(f"run --only {each}" for each in bug.scenarios)]
        yield _code_block("\n".join(f"malachi-model conform {each}" for each in commands), "sh")
        return
    if status.promise:
        yield (
            "This test asserts what the client is guaranteed. On a stand-in that we wrote for"
            " Malachi's modules, it fails without option A, and passes with it:"
        )
        yield _code_block(dedent("\n".join(exunit_test(status, run, bug.name))), "elixir")
        yield f"In a checkout of Malachi, these commands write it with `{HELPER}`, and run it:"
        write = f"malachi-model findings {status.finding} --exunit test/holes"
        yield _code_block(f"{write}\nmix test test/holes --only finding:{status.finding}", "sh")
    else:
        yield "No ExUnit test is generated for this bug. A test has to perform the steps above."
    if status.switch:
        yield (
            f"The helper imitates {IMITATED[status.switch]}, so it cannot see a fix there. Its"
            f" switch `{status.switch}` imitates one."
        )
    elif status.promise and bug.instead:
        yield "The helper imitates retention and `BrokerServer`, so it may not see option B."
    repairs = "+".join(each.name for each in planned_repairs(bug))
    yield "With option A, the model holds in the same steps:"
    yield _code_block(f"malachi-model check {status.scope},repairs={repairs}", "sh")
