"""Outputs a run of the target protocol that breaks an invariant, as labels, JSON or a case."""

from pathlib import Path

from malachi_model.extensions.target.model.invariants.ranking import worst_first
from malachi_model.extensions.target.model.invariants.statements import statement_of
from malachi_model.extensions.target.model.playing import wording
from malachi_model.extensions.target.model.random.random_runs import Run


def script_lines(run: Run) -> list[str]:
    """Return a line for each line of a run's script."""
    return [wording.line_text(line, message) for line, message in run.lines()]


def counterexample_json(run: Run) -> dict[str, object]:
    """Return a run that breaks an invariant as a `counterexample` of the JSON reports."""
    violation = worst_first(run.player.violations)[0]
    steps = [
        {"step": type(line).__name__, "label": label, "changes": []}
        for line, label in zip(run.script, script_lines(run), strict=True)
    ]
    rule_id, sentence = statement_of(violation.invariant)
    invariant = {"name": violation.invariant, "clause": rule_id, "sentence": sentence}
    return {"steps": steps, "law": invariant, "remark": violation.harm}


def save_run(folder: Path, run: Run, name: str, about: str, defect: str | None = None) -> Path:
    """Write a run to a folder as a case, and return the file."""
    from malachi_model.checker.model.cases.case_files import case_to_toml  # noqa: PLC0415 - slow to import
    from malachi_model.checker.model.cases.case_types import Heading  # noqa: PLC0415 - slow to import
    from malachi_model.checker.support.output import replace_file  # noqa: PLC0415 - the site has no click
    from malachi_model.extensions.target.model.target_cases import case_of_run  # noqa: PLC0415 - slow to import

    path = folder / f"{name}.toml"
    replace_file(path, case_to_toml(case_of_run(run, Heading(name, about), defect)))
    return path
