"""The *claim* of a run: the level that each profile has reached.

A profile reaches the lowest level that any of its scenarios does. For example, if one scenario of
`roll` leaves a wrong state and all of `core` pass, the claim is `L3 core; L2 roll`.
"""

import re
from collections.abc import Collection, Iterable, Sequence

from malachi_model.checker.calls.calls import PROFILES
from malachi_model.checker.conform.frontend.scenarios.scenarios import (
    profiles_in_name,
    shipped_names,
    shipped_scenario,
)
from malachi_model.checker.conform.transport.messages import LEVELS


def claim_of_run(
    shown: Iterable[tuple[str | None, Sequence[str]]],
    seen: Collection[str],
    *,
    is_whole: bool = True,
) -> str:
    """Return the claim of a run: the conformance level that each profile passed.

    The claim also says how much was tested, as in `L1 core (of a selection: 4 of the 61 scenarios
    that ship)`. For an interrupted run it begins with `partial`. Programs read this form in stored
    reports; people get `claim_in_words`.

    `shown` holds, for each scenario, the level that it passed and its profiles (groups). `seen`
    holds the ids of the scenarios that were played.
    """
    levels = list(shown)
    text = format_claim(levels)
    if not is_whole:
        return f"partial ({text} of what was played)"
    claimed_profiles = {
        profile for profile, level_index in profile_levels(levels).items() if level_index >= 0
    }
    required = {
        name
        for name in shipped_names()
        if claimed_profiles.issuperset(
            profiles_in_name(name) or shipped_scenario(name).reported_profiles
        )
    }
    played = required.intersection(seen)
    if played == required:
        return text
    return f"{text} (of a selection: {len(played)} of the {len(required)} scenarios that ship)"


def format_claim(shown: Iterable[tuple[str | None, Sequence[str]]]) -> str:
    """Format the level that each profile (group of scenarios) passed, such as `L1 core`.

    `shown` holds the level that each scenario passed, with the scenario's profiles.
    """
    reached = profile_levels(shown)
    phrases = []
    for level_index in range(len(LEVELS) - 1, -1, -1):
        names = [one for one in PROFILES if reached.get(one) == level_index]
        if names:
            phrases.append(f"{LEVELS[level_index]} {'+'.join(names)}")
    return "; ".join(phrases) or "nothing"


PARTIAL = re.compile(r"partial \((.*) of what was played\)")
SELECTION = re.compile(r"(.*) \(of a selection: (\d+) of the (\d+) scenarios that ship\)")
REACHED = re.compile(r"(L\d) ([a-z+]+)")


def claim_in_words(claim: str) -> str:
    """Reword a stored claim for people: `L2 core+plan` becomes `L2 in core, plan`.

    It takes a string because stored reports have only that. An unknown form is returned unchanged.
    """
    if found := PARTIAL.fullmatch(claim):
        return f"unknown, as the run did not finish (until then: {claim_in_words(found[1])})"
    if found := SELECTION.fullmatch(claim):
        ran = f"{found[2]} of the {found[3]} standard scenarios of the passed profiles ran"
        return f"{claim_in_words(found[1])} (a partial test: {ran})"
    if claim == "nothing":
        return "none"
    return REACHED.sub(lambda each: f"{each[1]} in {each[2].replace('+', ', ')}", claim)


def profile_levels(shown: Iterable[tuple[str | None, Sequence[str]]]) -> dict[str, int]:
    """Map each profile to the index of the highest level that all its scenarios passed, or to -1.

    `shown` holds the level that each scenario passed, with the scenario's profiles.
    """
    reached: dict[str, int] = {}
    for level, profiles in shown:
        level_index = next((at for at, one in enumerate(LEVELS) if one == level), -1)
        for profile in profiles:
            reached[profile] = min(reached.get(profile, len(LEVELS)), level_index)
    return reached
