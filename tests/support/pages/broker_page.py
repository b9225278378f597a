"""Writes the map of Malachi's API document as a page."""

from pathlib import Path

from malachi_model.checker.bugs.bugs import bug_name_of
from malachi_model.checker.bugs.today import STATUSES
from malachi_model.checker.traceability.broker_map import FUNCTIONS


def function_rows():
    """Yield each file of the reference with the functions that it implements."""
    by_file = {}
    for function in FUNCTIONS:
        by_file.setdefault(function.place().file, []).append(f"`{function.signature}`")
    for file, signatures in sorted(by_file.items()):
        yield f"[{Path(file).name}](../../{file})", ", ".join(signatures)


def statement_rows():
    """Yield the cells of each false statement."""
    for function in FUNCTIONS:
        for statement in function.false_statements():
            run = statement["counterexamples"][0]
            yield (
                f"`{function.signature}`: {statement['says']}",
                statement["why"],
                f"`malachi-model explain {run}`",
                f"`{bug_name_of(run)}`",
                "yes" if STATUSES[run].is_reachable else f"no, {STATUSES[run].verdict}",
            )


def rows_text(rows):
    """Return the body of a Markdown table."""
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def page():
    """Return the text of `docs/reference/broker-map.md`."""
    template = Path(__file__).with_name("broker-map.md.in").read_text("utf-8")
    return template.format(
        functions=rows_text(function_rows()), statements=rows_text(statement_rows())
    )
