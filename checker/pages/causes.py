"""The findings by cause, as text for a maintainer who has five minutes."""

from collections.abc import Iterator
from textwrap import fill

from malachi_model.checker.protocol.repairs import with_needs
from malachi_model.checker.world.assumptions import ASSUMPTIONS, Assumption
from malachi_model.checker.world.causes import ASSUMED, CAUSES, CAVEAT, FOREMOST, Cause

WIDTH = 100


def assumed() -> dict[str, Assumption]:
    """By the name of a finding that needs a broken promise, that assumption."""
    known = {each.name: each for each in ASSUMPTIONS}
    return {finding: known[name] for finding, name in ASSUMED.items()}


def overview(*, is_whole: bool) -> Iterator[str]:
    """The foremost causes in full, the others in short or in full, and what is only assumed."""
    said = f"The documented protocol has {len(CAUSES)} known holes. These {FOREMOST} matter most."
    yield fill(f"{said} {CAVEAT}", WIDTH)
    for number, cause in enumerate(CAUSES, 1):
        if number == FOREMOST + 1 and not is_whole:
            yield from ("", "The other causes (`malachi-model findings --all` tells them in full):")
        yield from ("", f"{number}. {cause.title}")
        if number <= FOREMOST or is_whole:
            yield from in_full(cause)
        else:
            names = ", ".join(cause.variants)
            yield indented("", f"{cause.seen_as} ({cause.likelihood}; {names})")
            yield indented("", f"Repair: {', '.join(with_needs(cause.repairs))}")
    yield from ("", "These are no holes. Each needs an assumption to fail (`assumptions NAME`):")
    for finding, each in assumed().items():
        yield indented(f"{finding:<5}", f"{each.name}: {each.sentence}")
    yield ""
    yield "The repairs hold together: check --repaired. What each costs: spec repairs"
    yield "The shortest run of one: findings F6. Where they were looked for: findings --places"


def in_full(cause: Cause) -> Iterator[str]:
    """What is told of a cause, with a line for each variant."""
    yield from (indented(f"{heading:<16}", text) for heading, text in cause.facts.items())
    for place, (name, text) in enumerate(cause.variants.items()):
        yield indented(f"{'' if place else 'Variants':<16}{name:<5}", text)


def indented(heading: str, text: str) -> str:
    """A paragraph beside its heading."""
    first = f"   {heading}"
    return fill(text, WIDTH, initial_indent=first, subsequent_indent=" " * len(first))
