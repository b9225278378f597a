"""The one result type of every command that checks something, and the verdict that follows from it.

A command does not decide what a pass is. It lists what the user asked to have checked, and
`conclude` derives the exit code and the last lines of the report. For example:

    Checklist(
        protocol="target protocol",
        claim="the store follows the rules",
        items=[
            Passed("the rules", 40, "run"),
            Untested("durability", "strace is not installed", is_optional=True),
        ],
    )

gives exit code 0, and this line:

    PASS: the store follows the rules (target protocol; 40 runs). Not tested: durability (strace
      is not installed).

Without `is_optional`, or with 0 runs, the verdict would be UNDECIDED.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from shutil import get_terminal_size
from typing import Literal

from malachi_model.checker.support.exits import Exit, worst
from malachi_model.checker.support.output import is_terminal, say
from malachi_model.checker.support.values import grouped
from malachi_model.checker.support.wording import counted, cut_middle, listed, printable, wrapped

Verdict = Literal["PASS", "FAIL", "UNDECIDED"]

CUT_SHORT = "the check ended before there was a result"

MOST_NAMED = 3
"""How many names, or reasons, a line gives before it only counts the others."""


@dataclass(frozen=True, slots=True)
class Passed:
    """Something in which nothing wrong was found. With a count of 0, it counts as untested."""

    name: str
    count: int
    """How many were really tried, as opposed to planned."""
    unit: str
    """What is counted, in the singular, such as `random run`."""


@dataclass(frozen=True, slots=True)
class Failed:
    """Something that was tried, and is wrong."""

    name: str
    reason: str
    """What happened, such as `an acknowledged record was lost`."""
    kind: str = ""
    """A word that the first line shows in parentheses, such as `broken` or `changed`."""


@dataclass(frozen=True, slots=True)
class Untested:
    """Something that was not tried, or not far enough for a result."""

    name: str
    reason: str
    exit_code: Exit = Exit.UNDETERMINED
    """The code that says why, such as `UNFINISHED` for a limit or `USAGE` for a damaged file."""
    kind: str = ""
    """A word that the first line shows in parentheses, such as `not exercised`."""
    is_optional: bool = False
    """Whether the manual allows a pass without it. The first line then names it."""

    def __post_init__(self) -> None:
        """Refuse the exit codes of a pass and of a failure."""
        if self.exit_code in {Exit.OK, Exit.BROKEN}:
            raise ValueError(f"{self.name} is untested, and cannot exit with {self.exit_code:d}")


Item = Passed | Failed | Untested


@dataclass(frozen=True, slots=True, order=True)
class Title:
    """How a verdict names rules that may be those of a release of Malachi."""

    text: str
    without_release: str
    """Programs compare this, so the release has a field of its own in a JSON report."""
    release: str = ""

    def __str__(self) -> str:
        return self.text


def as_title(name: str | Title) -> Title:
    """Return a title. A plain name is of no release."""
    return name if isinstance(name, Title) else Title(name, name)


def joined_title(join: Callable[[list[str]], str], *names: str | Title) -> Title:
    """Return one title for several, with the first of their releases."""
    parts = [as_title(name) for name in names]
    return Title(
        join([part.text for part in parts]),
        join([part.without_release for part in parts]),
        next((part.release for part in parts if part.release), ""),
    )


@dataclass(frozen=True, slots=True)
class Checklist:
    """What the user asked to have checked, and what became of each item."""

    protocol: str | Title
    """Whose rules applied, such as `target protocol, frozen revision 1`."""
    claim: str
    """What a pass shows, such as `no invariant is violated`."""
    items: Sequence[Item]
    """Of several failed items, the first line describes the first, so put the worst first."""
    limits: str = ""
    """Sentences on what lies beyond the request, such as clusters that were only sampled."""
    next_step: str = ""
    """A sentence that says what to do now."""


@dataclass(frozen=True, slots=True)
class Conclusion:
    """The verdict on a checklist, which every format of a report shows. `conclude` makes it."""

    verdict: Verdict
    exit_code: Exit
    protocol: str | Title
    items: tuple[Item, ...]
    lines: tuple[str, ...]
    """The verdict block: a line that begins with the verdict, and up to three more."""
    next_step: str = ""

    def text(self) -> str:
        """Return the block for standard output. In a pipe, each line stays whole for grep."""
        if not is_terminal():
            return "\n".join(self.lines)
        width = get_terminal_size().columns
        return "\n".join(part for line in self.lines for part in wrapped(line, "  ", width))

    def show(self) -> Exit:
        """Print the verdict block, and return the exit code."""
        say(self.text())
        return self.exit_code

    def as_json(self) -> dict[str, object]:
        """Return the field `conclusion` of a JSON report."""
        title = as_title(self.protocol)
        return {
            "verdict": self.verdict,
            "exit_code": int(self.exit_code),
            "protocol": title.without_release.replace("today's", "present-day"),
            **({"release": title.release} if title.release else {}),
            "items": [_item_as_json(item) for item in self.items],
            "lines": list(self.lines),
        }


def protocol_title(name: str, frozen_revision: int | None = None) -> str:
    """Return how a verdict names a protocol, such as `target protocol, frozen revision 1`."""
    if frozen_revision is None:
        return f"{name} protocol"
    return f"{name} protocol, frozen revision {frozen_revision}"


def the_protocol(name: str) -> str:
    """Return how a sentence names a protocol: `the repaired protocol`, but `today's protocol`."""
    return f"{name} protocol" if name.endswith("'s") else f"the {name} protocol"


def conclude(checklist: Checklist) -> Conclusion:
    """Derive the verdict, the exit code and the last lines of a report from a checklist."""
    items = _with_evidence_checked(without_early_doubts(checklist.items))
    exit_code = worst(map(_exit_code_of, items))

    verdict: Verdict
    if exit_code is Exit.OK:
        verdict, lines = "PASS", [_pass_line(checklist, items)]
    else:
        verdict = "FAIL" if exit_code is Exit.BROKEN else "UNDECIDED"
        problems = [item for item in items if not isinstance(item, Passed)]
        decisive = next(item for item in problems if _exit_code_of(item) is exit_code)
        untested = _untested_reasons([decisive, *items])
        if isinstance(decisive, Untested):
            decisive = replace(decisive, reason=untested.pop(decisive.name))
        lines = [_problem_line(verdict, decisive, checklist)]
        if untested:
            lines.append(f"Not checked: {_some_names_with_reasons(untested)}.")

    if checklist.limits:
        lines.append(f"Limits: {checklist.limits}")
    if checklist.next_step:
        lines.append(f"Next: {checklist.next_step}")
    # Names and reasons may be a user's text, which must not be able to begin a line with PASS.
    block = tuple(cut_middle(printable(line)) for line in lines)
    return Conclusion(
        verdict, exit_code, checklist.protocol, tuple(items), block, checklist.next_step
    )


def without_early_doubts(items: Sequence[Item]) -> list[Item]:
    """Return the items, but do not call any code unexercised if the work was cut short.

    The rest of the work might have reached that code, so its author is not to blame.
    """
    # A refusal to record follows from the other items, and says nothing about the work.
    of_work = (item for item in items if getattr(item, "kind", "") != "not recorded")
    if Exit.UNFINISHED not in map(_exit_code_of, of_work):
        return list(items)
    return [
        Untested(item.name, CUT_SHORT, Exit.UNFINISHED, "unfinished", item.is_optional)
        if isinstance(item, Untested) and item.kind == "not exercised"
        else item
        for item in sorted(items, key=lambda it: getattr(it, "kind", "") == "not exercised")
    ]


def _with_evidence_checked(given: Sequence[Item]) -> list[Item]:
    """Return the items, changed so that they cannot give a pass unless something was tried."""
    items: list[Item] = []
    for item in given:
        if isinstance(item, Passed) and item.count < 1:
            items.append(Untested(item.name, f"no {item.unit} was tried"))
        else:
            items.append(item)
    if not items:
        return [Untested("the selection", "it has nothing to check", Exit.NOTHING)]
    if all(isinstance(item, Untested) and item.is_optional for item in items):
        return [Untested("the selection", "none of it could be tried"), *items]
    return items


def _exit_code_of(item: Item) -> Exit:
    match item:
        case Passed():
            return Exit.OK
        case Failed():
            return Exit.BROKEN
        case Untested():
            return Exit.OK if item.is_optional else item.exit_code


def _pass_line(checklist: Checklist, items: Sequence[Item]) -> str:
    """Return the first line of a pass, with its evidence and the optional items that it lacks."""
    totals: Counter[str] = Counter()
    for item in items:
        if isinstance(item, Passed):
            totals[item.unit] += item.count
    evidence = listed([counted(total, unit) for unit, total in totals.items()])
    line = f"PASS: {checklist.claim} ({checklist.protocol}; {evidence})."
    if groups := _names_by_reason(_untested_reasons(items)):
        phrases = (f"{listed(names)} ({reason})" for reason, names in groups)
        line += f" Not tested: {'; '.join(phrases)}."
    return line


def _problem_line(verdict: Verdict, decisive: Failed | Untested, checklist: Checklist) -> str:
    """Return the first line of any other verdict, which describes the item that decided it."""
    label = f"{verdict} ({decisive.kind})" if decisive.kind else verdict
    line = f"{label}: {decisive.name}: {decisive.reason.removesuffix('.')} ({checklist.protocol})."
    failed = [item for item in checklist.items if isinstance(item, Failed)]
    if others := [item.name for item in failed if item.name != decisive.name]:
        line += f" Also failed: {_some_names(others)}."
    return line


def _untested_reasons(items: Sequence[Item]) -> dict[str, str]:
    """Return each untested name once, with the first few of its reasons."""
    reasons_by_name: dict[str, list[str]] = {}
    for item in dict.fromkeys(items):
        if isinstance(item, Untested):
            reasons_by_name.setdefault(item.name, []).append(item.reason.removesuffix("."))
    for reasons in reasons_by_name.values():
        if len(reasons) > MOST_NAMED:
            reasons[MOST_NAMED:] = [f"and {len(reasons) - MOST_NAMED:,} more"]
    return {name: "; ".join(reasons) for name, reasons in reasons_by_name.items()}


def _names_by_reason(untested: Mapping[str, str]) -> list[tuple[str, list[str]]]:
    return list(grouped((reason, name) for name, reason in untested.items()).items())


def _some_names_with_reasons(untested: Mapping[str, str]) -> str:
    """Return a phrase such as `race and roll (the time ran out); kill (nothing confirmed it)`."""
    groups = _names_by_reason(untested)
    phrases = [f"{_some_names(names)} ({reason})" for reason, names in groups[:MOST_NAMED]]
    if rest := sum(len(names) for _, names in groups[MOST_NAMED:]):
        phrases.append(f"and {rest:,} more")
    return "; ".join(phrases)


def _some_names(names: Sequence[str]) -> str:
    distinct = list(dict.fromkeys(names))
    if len(distinct) <= MOST_NAMED:
        return listed(distinct)
    return listed([*distinct[:MOST_NAMED], f"{len(distinct) - MOST_NAMED:,} more"])


def _item_as_json(item: Item) -> dict[str, object]:
    match item:
        case Passed(name, count, unit):
            return {"name": name, "status": "passed", "count": count, "unit": unit}
        case Failed(name, reason):
            return {"name": name, "status": "failed", "reason": reason}
        case Untested(name, reason, is_optional=is_optional):
            return {"name": name, "status": "untested", "reason": reason, "optional": is_optional}
