"""The kinds of harm, and what a comparison of the repairs' steps on v0.28.3 once found.

Nothing writes `fix_results.json` any more. `check` replays its runs on every declared fix.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from functools import cache
from importlib.resources import files
from typing import NamedTuple

RECORD_FILE = "fix_results.json"

ChangeSet = frozenset[str]
"""The names of the local fixes and repairs that are applied together to today's rules."""


class Harm(StrEnum):
    """A kind of harm to clients, the worst first."""

    LOSS = "loss"
    WRONG_ANSWER = "wrong answer"
    OUTAGE = "outage"
    """Requests still fail in the audit."""
    ERRORS = "errors"
    """A request fails before the audit."""
    RETENTION = "retention"


Harms = frozenset[Harm]
UNSAFE: Harms = frozenset({Harm.LOSS, Harm.WRONG_ANSWER, Harm.OUTAGE})
"""A fix that adds one of these makes a run worse. The other kinds are its costs."""


@dataclass(frozen=True, slots=True)
class FixResult:
    """How the rules after a step differ from those before it."""

    closes: tuple[str, ...]
    """The cases of known bugs whose harm has ended by then, such as `F60`."""
    harms: Mapping[Harm, str]
    """For each kind of harm with which it makes a run worse, the name of such a run."""
    costs: tuple[Harm, ...]
    """The other kinds of harm that it adds to a script."""
    random_runs: int
    guided_runs: int
    prefixes: int


class FixRecord(NamedTuple):
    """The results of all steps."""

    results: Mapping[ChangeSet, FixResult]
    """By all changes up to the step."""
    harmful_runs: tuple[str, ...]
    """Each run that some fix has made worse. Every fix is tried on all of them.

    So a harm that was found once is found again, even if its seed gives another run by then.
    """


@cache
def recorded() -> FixRecord:
    """Return the results that ship with the package."""
    content = json.loads(
        files("malachi_model.checker.model.malachi.fixes").joinpath(RECORD_FILE).read_text("utf-8")
    )
    results = {
        frozenset(name.split("+")): FixResult(
            tuple(entry["closes"]),
            {harm: entry["harms"][harm] for harm in Harm if harm in entry["harms"]},
            tuple(map(Harm, entry["costs"])),
            entry["random_runs"],
            entry["guided_runs"],
            entry["prefixes"],
        )
        for name, entry in content["results"].items()
    }
    return FixRecord(results, tuple(content["harmful_runs"]))
