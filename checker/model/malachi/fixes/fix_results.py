"""What the comparison of each advised step found, and its record in `fix_results.json`.

All steps take minutes, so reports quote the record, and `findings --fixes` confirms it.
`malachi-model findings --fixes --out checker/generated` writes it again.
"""

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass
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
    worse_runs: int
    first_seed: int
    rules_hash: str
    """The hash of the rules and fixes that were compared."""

    @property
    def statements(self) -> frozenset[str]:
        """What a report says of the step, apart from the numbers of runs."""
        closed = (f"closes {case}" for case in self.closes)
        return frozenset((*closed, *(f"adds {harm}" for harm in (*self.harms, *self.costs))))


class FixRecord(NamedTuple):
    """The results of all steps."""

    results: Mapping[ChangeSet, FixResult]
    """By all changes up to the step."""
    harmful_runs: tuple[str, ...]
    """Each run that some fix has made worse. Every fix is tried on all of them.

    So a harm that was found once is found again, even if its seed gives another run by then.
    """

    def as_text(self) -> str:
        """Return the content of `RECORD_FILE`."""
        results = {name_of(changes): asdict(result) for changes, result in self.results.items()}
        content = {"harmful_runs": self.harmful_runs, "results": results}
        return json.dumps(content, indent=1, sort_keys=True) + "\n"


def name_of(changes: ChangeSet) -> str:
    """Return a name such as `fetch-topic+open-at-edge`."""
    return "+".join(sorted(changes))


@cache
def recorded() -> FixRecord:
    """Return the results that ship with the package."""
    content = json.loads(
        files("malachi_model.checker.generated").joinpath(RECORD_FILE).read_text("utf-8")
    )
    results = {
        frozenset(name.split("+")): FixResult(
            tuple(entry["closes"]),
            {harm: entry["harms"][harm] for harm in Harm if harm in entry["harms"]},
            tuple(map(Harm, entry["costs"])),
            entry["random_runs"],
            entry["guided_runs"],
            entry["prefixes"],
            entry["worse_runs"],
            entry["first_seed"],
            entry["rules_hash"],
        )
        for name, entry in content["results"].items()
    }
    return FixRecord(results, tuple(content["harmful_runs"]))
