"""The items and the endings of commands that compare the model with what is recorded about it."""

from collections.abc import Iterable, Mapping, Sequence

from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.output import say, write_json
from malachi_model.checker.support.verdicts import (
    Checklist,
    Failed,
    Item,
    Passed,
    Untested,
    conclude,
    protocol_title,
)

DOCUMENTED = protocol_title("documented")


def recorded_item(name: str, problem: str | None, unit: str) -> Item:
    """Return the item for one thing that was tried. A `problem` may begin with its name."""
    if not problem:
        return Passed(name, 1, unit)
    if problem.startswith(f"{name} "):
        return Failed(name, f"it{problem.removeprefix(name)}")
    return Failed(name, problem.removeprefix(f"{name}: "))


def interrupted_items(names: Iterable[str]) -> list[Item]:
    """Return an item for each search that an interrupt has prevented."""
    return [Untested(name, "the search was interrupted", Exit.UNFINISHED) for name in names]


def end_with_json(checklist: Checklist, schema: str, content: Mapping[str, object]) -> Exit:
    """Print a JSON report with its conclusion, and return the exit code."""
    conclusion = conclude(checklist)
    write_json(schema, {**content, "conclusion": conclusion.as_json()})
    return conclusion.exit_code


def end_with_verdict(checklist: Checklist) -> Exit:
    """Print the verdict block below a text report, and return the exit code."""
    say("")
    return conclude(checklist).show()


def end_listing(checklist: Checklist) -> Exit:
    """Return the exit code of a listing, and print the verdict only if it is not a pass.

    Below a list of bugs, PASS would read as good news about Malachi.
    """
    conclusion = conclude(checklist)
    return conclusion.exit_code if conclusion.verdict == "PASS" else end_with_verdict(checklist)


def exit_code_for_gaps(gaps: Sequence[str], examined: int, unit: str) -> Exit:
    """Return the exit code of a listing that has printed the gaps in so many rules, or the like."""
    name = "the specification"
    items: list[Item] = [Failed(name, gap) for gap in gaps]
    if not gaps:
        items.append(Passed(name, examined, unit))
    return conclude(Checklist("every protocol", "nothing is missing", items)).exit_code
