"""A short text overview of the findings, grouped by the hole in the protocol that they show."""

from collections.abc import Iterator
from textwrap import fill

from malachi_model.checker.model.calls.repairs import with_dependencies
from malachi_model.checker.model.findings import today
from malachi_model.checker.model.findings.assumptions import ASSUMPTIONS, Assumption
from malachi_model.checker.model.findings.holes import ASSUMED, CAVEAT, FOREMOST, Hole
from malachi_model.checker.model.findings.today import COMMITS, EVIDENCE, HOLES, STATUSES, VERSION

WIDTH = 100


def assumed_findings() -> dict[str, Assumption]:
    """Map each finding that occurs only if an assumption is violated to that assumption."""
    known = {each.name: each for each in ASSUMPTIONS}
    return {finding: known[name] for finding, name in ASSUMED.items()}


def summary() -> str:
    """Return a paragraph that counts the holes, and those that can happen in today's Malachi."""
    real = [today.status_of(each).evidence for each in HOLES if today.status_of(each).is_reachable]
    return (
        f"Without repairs, the protocol has {len(HOLES)} known holes. {len(real)} are reachable"
        f" with the callers of Malachi {VERSION} ({COMMITS}), and come first. {real.count('run')}"
        " of those were run on Malachi's own modules, under imitated servers and stores. The first"
        f" {FOREMOST} matter most. {CAVEAT}"
    )


def today_sentence(hole: Hole) -> str:
    """Return a sentence on whether a hole can happen in today's Malachi, and how that is known."""
    status = today.status_of(hole)
    verdict = "Reachable" if status.is_reachable else "Not reachable"
    said = f"{verdict} in {VERSION} ({EVIDENCE[status.evidence]})."
    return f"{said} {status.finding}: {status.note}." if status.note else said


def facts_of_hole(hole: Hole) -> dict[str, str]:
    """Return the paragraphs that describe a hole, by heading.

    The likelihood is left out for a hole that cannot happen in today's Malachi.
    """
    facts = {"In Malachi": today_sentence(hole), **hole.facts}
    if not today.status_of(hole).is_reachable:
        del facts["How likely"]
    return facts


def finding_lines(hole: Hole) -> dict[str, str]:
    """Return a line for each finding of a hole, by name; first those possible in Malachi today."""
    lines = {}
    for status in sorted(map(STATUSES.__getitem__, hole.variants), key=lambda it: it.rank):
        mark = f"[{status.verdict}, {status.evidence}] {hole.variants[status.finding]}"
        lines[status.finding] = mark if status.is_reachable else f"{mark}. Today {status.note}"
    return lines


def overview(*, is_whole: bool) -> Iterator[str]:
    """Yield the overview of holes: first the main holes, then the others, then the assumptions.

    The other holes are described in full only if `is_whole` is set.
    """
    yield fill(summary(), WIDTH)
    first_closed = next((each for each in HOLES if not today.status_of(each).is_reachable), None)
    for number, cause in enumerate(HOLES, 1):
        if cause is first_closed:
            yield from ("", f"These are not reachable in Malachi {VERSION}, and need no fix there:")
        elif number == FOREMOST + 1 and not is_whole:
            heading = "The other real holes (`malachi-model findings --all` has them in full):"
            yield from ("", heading)
        yield from ("", f"{number}. {cause.title} ({cause.name})")
        yield from (
            full_description(cause) if number <= FOREMOST or is_whole else short_description(cause)
        )
    yield from ("", "These are not holes. Each needs an assumption to fail (`assumptions NAME`):")
    for finding, each in assumed_findings().items():
        yield hanging_paragraph(f"{finding:<5}", f"{each.name}: {each.sentence}")
    yield ""
    yield "Failing tests for a checkout of Malachi: findings --exunit test/holes"
    yield "The repairs hold together: check --repaired. What each costs: spec repairs"
    yield "The shortest run of one: findings F6. Where they were looked for: findings --places"


def full_description(cause: Hole) -> Iterator[str]:
    """Yield the paragraphs that describe a hole in full, and one for each of its findings."""
    yield from (
        hanging_paragraph(f"{heading:<16}", text) for heading, text in facts_of_hole(cause).items()
    )
    for place, (name, text) in enumerate(finding_lines(cause).items()):
        yield hanging_paragraph(f"{'' if place else 'Variants':<16}{name:<5}", text)


def short_description(cause: Hole) -> Iterator[str]:
    """Yield a short text on a hole: its symptom, whether it can happen today, and its repair."""
    statuses = [STATUSES[each] for each in finding_lines(cause)]
    names = ", ".join(it.finding + ("" if it.is_reachable else f" {it.verdict}") for it in statuses)
    likelihood = f"{cause.likelihood}; " if today.status_of(cause).is_reachable else ""
    yield hanging_paragraph("", f"{cause.seen_as} ({likelihood}{names})")
    yield hanging_paragraph("", today_sentence(cause))
    needed_today = [name for each in statuses if each.is_reachable for name in each.repairs]
    repairs = with_dependencies(needed_today or cause.repairs)
    yield hanging_paragraph("", f"Repair: {', '.join(repairs)}")


def hanging_paragraph(heading: str, text: str) -> str:
    """Return a wrapped paragraph with its heading in a column on the left."""
    first = f"   {heading}"
    indent = " " * len(first)
    return fill(text, WIDTH, initial_indent=first, subsequent_indent=indent, break_on_hyphens=False)
