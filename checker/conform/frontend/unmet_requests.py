"""Finds what the user asked for, and what the other settings have left out altogether.

For example, `--profile core --profile heal --only 'core-*'` selects no scenario of `heal`.
"""

from collections.abc import Iterator, Sequence

from malachi_model.checker.conform.frontend.playing.suite_run import WALK
from malachi_model.checker.conform.frontend.scenarios.defensive import DEFENSIVE, realistic_scenario
from malachi_model.checker.conform.frontend.scenarios.exhaustive import Exhaustive
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.scenarios.selected_walks import PREFIX
from malachi_model.checker.conform.frontend.selection import FOUNDATION, ConformSettings


def unmet_requests(
    asked: ConformSettings,
    available: Sequence[Scenario],
    scopes: Sequence[Exhaustive],
    selected: Sequence[Scenario],
) -> Iterator[tuple[str, str]]:
    """Yield the setting and the option of each, such as `("profiles", "--profile heal")`.

    A folder or a scope that has no scenario to begin with is reported by `Summary.gaps` instead.
    """
    for profile in asked.profiles:
        if not any(_tests_profile(scenario, profile) for scenario in selected):
            yield "profiles", f"--profile {profile}"

    seeds = range(asked.seed, asked.seed + asked.walks)
    if seeds and not any(_is_drawn_from(scenario, seeds) for scenario in selected):
        yield "walks", f"--runs {asked.walks}"

    names = {scenario.id for scenario in selected}
    for scope in scopes:
        if scope.scenarios and names.isdisjoint(scenario.id for scenario in scope.scenarios):
            yield "scopes", f"--exhaustive {scope.scope}"

    for path in asked.files:
        below = {one.id for one in available if one.path and one.path.is_relative_to(path)}
        if below and names.isdisjoint(below):
            yield "files", f"--scenarios {path}"


def _tests_profile(scenario: Scenario, profile: str) -> bool:
    """Whether a scenario tests a profile (group of calls), beyond using it for its setup."""
    if profile == DEFENSIVE:
        return realistic_scenario(scenario) is not scenario
    return profile in {*scenario.reported_profiles, *(scenario.called_profiles - FOUNDATION)}


def _is_drawn_from(scenario: Scenario, seeds: range) -> bool:
    """Whether a scenario is a random one, such as `walk-core-3`, with one of these seeds."""
    name = scenario.id
    if scenario.path is not None or not name.startswith(WALK) or name.startswith(PREFIX):
        return False
    _, _, seed = name.split("-", maxsplit=2)
    return int(seed) in seeds
