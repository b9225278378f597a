"""The part of the report on a `changed` edit that says what clients will notice."""

import shlex
from collections.abc import Iterator, Sequence
from math import inf
from typing import NamedTuple

from malachi_model.checker.model.edits.client_effects import UNNOTICED, WORSE, Effect, Noticed
from malachi_model.checker.model.edits.cluster_watcher import ClusterWatcher
from malachi_model.checker.model.edits.near_edit import NearEdit
from malachi_model.checker.model.malachi.scopes.naming import name_of_run
from malachi_model.checker.protocols.protocols import Protocol
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.shrinking import ALLOWANCE
from malachi_model.checker.support.wording import counted
from malachi_model.checker.versions.own_rules import OWN


class Example(NamedTuple):
    """A short run in which a client notices the edit."""

    noticed: Noticed
    steps: Sequence[str]
    scope: str

    @property
    def is_worse(self) -> bool:
        """Whether the client is served worse than before the edit."""
        return self.noticed.effect in WORSE

    def lines(self) -> Iterator[str]:
        """Yield the run, both answers, and the command that replays it."""
        effect, step, before, after = self.noticed
        yield f"{'Warning: in' if self.is_worse else 'In'} this run, {effect}:"
        yield from (f"  {line}" for line in self.steps[:step])
        if step > len(self.steps):
            yield "  then the faults end, and the final check reads and writes"
        yield f"    before: {before}"
        yield f"    after:  {after}"
        if not OWN.files:  # the explorer would play the run without them
            yield f"Replay it: malachi-model explore {shlex.quote(self.scope)}"

    def as_json(self) -> dict[str, object]:
        """Return its entry in a JSON report."""
        effect, _, before, after = self.noticed
        return {
            "effect": effect.name.lower(),
            "is_worse": self.is_worse,
            "before": before,
            "after": after,
            "scope": self.scope,
        }


def worst_example(played: Sequence[tuple[Protocol, NearEdit]]) -> Example | None:
    """Shrink a run with the worst effect on clients. Return None if they have noticed nothing."""
    for effect in (effect for effect in Effect if effect not in UNNOTICED):
        for protocol, near in played:
            if effect in near.tally.examples and isinstance(near.watcher, ClusterWatcher):
                METER.show("shrinking a run in which clients notice the edit")
                _, trial = near.tally.examples[effect]
                with ALLOWANCE.limited_to(inf):  # it is no failure, so --shrink could not go on
                    script, noticed = near.watcher.shrink_effect(trial)
                return Example(noticed, script.steps, name_of_run(script, protocol.repairs))
    return None


def runs_by_effect(near: NearEdit) -> dict[Effect, int]:
    """Return how many runs have each effect, the worst first."""
    return {effect: runs for effect in Effect if (runs := near.tally.effects[effect])}


def effect_lines(near: NearEdit) -> Iterator[str]:
    """Yield a line for each effect that the runs of one protocol have."""
    if near.tally.effects:
        yield "  What clients notice first:"
    for effect, runs in runs_by_effect(near).items():
        yield f"    in {counted(runs, 'run')}, {effect}"
