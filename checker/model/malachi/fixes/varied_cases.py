"""Varies the cases of a bug, so that a fix which fits only their exact steps does not pass.

A case usually plays in the first segments of a topic's first range. Here it also plays in a range
with a history, and meets a further split, merge, expiry or restart after each of its steps.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from malachi_model.checker.model.malachi.cluster.search.ordered import parse_step
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.state import range_name, segment_name
from malachi_model.checker.model.malachi.fixes.paired_runs import HarmPlayer
from malachi_model.checker.model.malachi.fixes.paired_search import prefixes_of
from malachi_model.checker.rules.rules import Rules
from malachi_model.reference.vnodes import merged
from malachi_model.spec.vocabulary import State

RANGE = re.compile(r"\br(\d+)\b")
SEGMENT_OF_R0 = re.compile(r"\br0\.s(\d+)\b")


def variations_of(case: Script, rules: Rules) -> Iterator[Script]:
    """Yield the varied runs of a case."""
    prefixes = list(prefixes_of(case, rules))
    unfinished = {run.steps[:-1] for run in prefixes}
    for run in prefixes:
        yield _after_a_merge(run)
        yield _with_acts(after_a_split(run), ["f1 merges r1 and r2"])
        # A restart forgets the counters, which may hide what the further act has done.
        later = _after_two_segments(run)
        restarts = [f"{name} restarts" for name in run.setup.frontends]
        yield _with_acts(later, restarts)
        for act in _splits_and_expiries(later, rules):
            yield _with_acts(later, [act, *restarts])

        # The same acts, after which the case goes on to its end.
        whole = next(
            other
            for other in prefixes
            if other.steps not in unfinished and other.steps[: len(run.steps)] == run.steps
        )
        for act in (*_splits_and_expiries(run, rules), *restarts):
            yield _with_acts(whole, [act], position=len(run.steps))


def _splits_and_expiries(run: Script, rules: Rules) -> Iterator[str]:
    """Yield the acts that split a range or delete segments, at the end of a run."""
    player = HarmPlayer(run, rules)
    for step in run.steps:
        player.play(parse_step(step))
    listed = merged(player.control)
    for range_id, block in sorted(listed.ranges.items()):
        if block.state is State.ACTIVE and block.key_end - block.key_start > 1:
            yield f"f1 splits {range_name(range_id)}"
    sealed = sorted(name for name, it in listed.segments.items() if it.state is State.SEALED)
    for segment_id in sealed:
        yield f"f1 drops {segment_name(segment_id)}"
    if len(sealed) > 1:
        yield "f1 expires what is more than 0 records"


def after_a_split(run: Script) -> Script:
    """Return a run that begins with a split, and has the lower half r1 in the place of r0."""

    def renamed(found: re.Match[str]) -> str:
        return "r1" if found[0] == "r0" else f"r{int(found[1]) + 2}"

    steps = [RANGE.sub(renamed, step) for step in run.steps]
    history = ["f1 splits r0", f"f1 produces sibling{2**run.bits - 1}"]
    return _with_history(run, history, steps, refresh="refreshes its view")


def _after_a_merge(run: Script) -> Script:
    """Return a run that begins with a split and a merge, and has r3 in the place of r0."""
    steps = [RANGE.sub(lambda found: f"r{int(found[1]) + 3}", step) for step in run.steps]
    return _with_history(run, ["f1 splits r0", "f1 produces older0", "f1 merges r1 and r2"], steps)


def _after_two_segments(run: Script) -> Script:
    """Return a run that begins with two sealed segments, so that an expiry can leave a gap."""
    steps = [SEGMENT_OF_R0.sub(lambda found: f"r0.s{int(found[1]) + 2}", it) for it in run.steps]
    history = ["f1 produces oldest0", "f1 rolls", "f1 produces older0", "f1 rolls"]
    return _with_history(run, history, steps)


def _with_history(
    run: Script, history: Sequence[str], steps: Sequence[str], refresh: str = "refreshes"
) -> Script:
    """Return a run of `steps` after some acts, of which every frontend has heard."""
    refreshes = [f"{name} {refresh}" for name in run.setup.frontends]
    acts = [line for act in history for line in (act, *refreshes)]
    return _with_acts(replace(run, steps=tuple(steps)), acts, position=0)


def _with_acts(run: Script, acts: Sequence[str], position: int | None = None) -> Script:
    """Return a run with some atomic acts after so many of its steps, or else at its end."""
    steps = [parse_step(step) for step in run.steps]
    position = len(steps) if position is None else position
    begun = max((step.act for step in steps[:position]), default=0)
    steps = [it._replace(act=it.act + len(acts)) if it.act > begun else it for it in steps]
    lines = [str(step) for step in steps]
    added = [f"{number}: {act} at once" for number, act in enumerate(acts, begun + 1)]
    return replace(run, steps=(*lines[:position], *added, *lines[position:]))
