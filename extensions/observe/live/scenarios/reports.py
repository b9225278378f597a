"""Formats the result of a scenario as text, JSON, JUnit, Markdown and a GitHub annotation."""

from collections.abc import Iterator, Sequence

from malachi_model.checker.support import ci_formats
from malachi_model.checker.support.ci_formats import Case, Failure, escape, github_annotation
from malachi_model.checker.support.wording import escape_text
from malachi_model.extensions.observe.live import live_report
from malachi_model.extensions.observe.live.scenarios.experiment import Experiment, Played
from malachi_model.extensions.observe.live.scenarios.playing import TakenStep
from malachi_model.extensions.observe.live.scenarios.steps import Scenario, describe_step


def report_lines(experiment: Experiment) -> Iterator[str]:
    """Yield the text report up to the verdict: each run, and the steps of the last one."""
    scenario, last = experiment.scenario, experiment.runs[-1]
    ran = last.result.ran
    yield ": ".join(filter(None, [f"scenario {scenario.name}", scenario.title]))
    yield f"tested: {last.result.demo or ', '.join(ran.nodes)}, client protocol {ran.generation}"
    if not last.result.demo:
        yield f"set-up: {scenario.setup}"
    if scenario.fix:
        yield f"after a fix: {scenario.fix}"
    yield f"the steps of {last.phrase}:"
    yield from _step_lines(scenario, last.course.taken)
    for played in experiment.runs:
        yield f"{played.name}: {played.outcome}"
        if played.course.lateness and played.name != "control":
            yield f"  too slow: {played.course.lateness}"
    yield from live_report.anomaly_lines(last.result)
    if not last.result.demo:
        topics = ", ".join(each.result.ran.topic for each in experiment.runs)
        yield f"left behind, as no request deletes a topic: {topics}"
    yield f"history: {last.result.history}"
    yield f"page: {last.result.page}"


def _step_lines(scenario: Scenario, taken: Sequence[TakenStep]) -> Iterator[str]:
    """Yield the steps of a run, and between them those that only the other variant has."""
    previous = 0
    for taken_step in taken:
        for number in range(previous + 1, taken_step.number):
            step = scenario.steps[number - 1]
            yield f"{'skipped':>9}  {number:>2}. only in the {step.only}: {describe_step(step)}"
        yield f"{taken_step.seconds:7.1f} s  {taken_step.number:>2}. {taken_step.text}"
        previous = taken_step.number


def json_report(experiment: Experiment) -> dict[str, object]:
    """Return the report as a JSON object."""
    return {
        "scenario": experiment.scenario.name,
        "setup": experiment.scenario.setup,
        "fix": experiment.scenario.fix or None,
        "result": experiment.answer,
        "reason": experiment.reason,
        "problems": experiment.problems,
        "runs": [_run_json(each) for each in experiment.runs],
    }


def _run_json(played: Played) -> dict[str, object]:
    course = played.course
    return {
        "name": played.name,
        "passes": played.passes,
        "steps": [{**each._asdict(), "seconds": round(each.seconds, 3)} for each in course.taken],
        "failure": course.failure or None,
        "symptom": course.symptom or None,
        "lateness": course.lateness or None,
        "run": {"schema": "malachi-model/conform-live/1", **live_report.json_report(played.result)},
    }


def junit_report(experiment: Experiment) -> str:
    """Return JUnit XML with a test for the scenario, and one for the verdict."""
    said, details = experiment.conclusion.lines[0], "\n".join(report_lines(experiment))
    failures = []
    if experiment.answer == "shown":
        failures = [Failure(said, "shown", details)]
    elif experiment.problems:
        failures = [Failure("; ".join(experiment.problems), "error/run", details)]
    name = f"the scenario {experiment.scenario.name} shows no bug"
    skipped = said if experiment.answer == "undecided" else None
    seconds = sum(it.result.ran.seconds for it in experiment.runs)
    case = Case(name, "live", failures, skipped, seconds)
    return ci_formats.junit_report(experiment.conclusion, {"malachi-model conform live": [case]})


def markdown_report(experiment: Experiment) -> str:
    """Return the text report under a heading, for a CI job's summary."""
    heading = escape(f"{experiment.scenario.name}: {experiment.answer}")
    block = ci_formats.code_block(*report_lines(experiment))
    return ci_formats.markdown_page(f"Scenario {heading}", experiment.conclusion, [block])


def github_annotations(experiment: Experiment) -> Iterator[str]:
    """Yield a GitHub Actions annotation, unless the bug is not shown."""
    answer = experiment.answer
    if answer != "not shown":
        said = escape_text(
            f"{experiment.scenario.name}: {experiment.reason} ({experiment.runs[-1].outcome})"
        )
        yield github_annotation("error" if answer == "shown" else "warning", said, title=answer)
