"""Outputs a run of the target protocol that breaks an invariant, as text, JSON or a case."""

from collections.abc import Iterator
from pathlib import Path

from malachi_model.checker.model.network import wording
from malachi_model.checker.model.network.random_runs import Run
from malachi_model.checker.model.network.statements import statement_of
from malachi_model.checker.support.wording import step_lines


def script_lines(run: Run) -> list[str]:
    """Return a line for each line of a run's script."""
    return [wording.line_text(line, message) for line, message in run.lines()]


def run_lines(run: Run) -> Iterator[str]:
    """Yield the cluster, and the steps of a run."""
    yield wording.layout_text(run.player.network.layout)
    yield from step_lines(script_lines(run))


def counterexample_lines(run: Run) -> Iterator[str]:
    """Yield the cluster, the steps of a run, and then the harm."""
    yield from run_lines(run)
    yield from wording.harm_lines(run.player.played, run.player.breaches)


def counterexample_json(run: Run) -> dict[str, object]:
    """Return a run that breaks an invariant as a `counterexample` of the JSON reports."""
    breach = run.player.breaches[0]
    steps = [
        {"step": type(line).__name__, "label": label, "changes": []}
        for line, label in zip(run.script, script_lines(run), strict=True)
    ]
    clause, sentence = statement_of(breach.invariant)
    law = {"name": breach.invariant, "clause": clause, "sentence": sentence}
    return {"steps": steps, "law": law, "remark": breach.harm}


def save_run(folder: Path, run: Run, name: str, about: str, defect: str | None = None) -> Path:
    """Write a run to a folder as a case, and return the file."""
    from malachi_model.checker.model.cases.case_files import case_to_toml  # noqa: PLC0415 - slow to import
    from malachi_model.checker.model.cases.case_types import Heading  # noqa: PLC0415 - slow to import
    from malachi_model.checker.model.cases.target_cases import case_of_run  # noqa: PLC0415 - slow to import
    from malachi_model.checker.support.output import replace_file  # noqa: PLC0415 - the site has no click

    path = folder / f"{name}.toml"
    replace_file(path, case_to_toml(case_of_run(run, Heading(name, about), defect)))
    return path
