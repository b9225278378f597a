"""Lists the runs that every fix is tried on: the prefixes of scripts.

A script that shows a bug goes on to that bug's harm, and may pass a state in which a fix does
another. So each prefix of each interleaving is a run of its own, which ends with the audit.
"""

from collections.abc import Iterator
from dataclasses import replace

from malachi_model.checker.model.malachi.cluster.acts.scripts import actors_of
from malachi_model.checker.model.malachi.cluster.search.ordered import RunStep
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.state import Task
from malachi_model.checker.model.malachi.fixes.paired_runs import (
    HarmPlayer,
    with_todays_nodes,
)
from malachi_model.checker.rules.rules import Rules

Steps = tuple[RunStep, ...]


def prefixes_of(script: Script, rules: Rules) -> Iterator[Script]:
    """Yield each prefix of each interleaving of a script, as a run. The last is a whole one."""
    if script.steps:
        ends = range(1, len(script.steps) + 1)
        yield from (replace(script, steps=script.steps[:end]) for end in ends)
        return
    cluster = replace(with_todays_nodes(script), first=(), together=(), last=Script().last)

    def longer_runs(steps: Steps, actors: dict[str, tuple[Task | RunStep, ...]]) -> Iterator[Steps]:
        busy = [name for name, work in actors.items() if work]
        concurrent = [name for name in busy if name != "last"]
        for name in ["first"] if "first" in busy else concurrent or busy:
            step, *rest = actors[name]
            if isinstance(step, Task):
                step = _first_step(step, number=1 + sum(bool(earlier.line) for earlier in steps))
            player = HarmPlayer(cluster, rules)
            for played in (*steps, step):
                player.play(played)
            # As in a search, an actor waits for its messages, except for the late ones.
            arrives = (RunStep(step.act),)
            work = (*arrives * len(player.following), *rest, *arrives * len(player.late))
            yield (*steps, step)
            yield from longer_runs((*steps, step), {**actors, name: work})

    for steps in longer_runs((), dict(actors_of(script))):
        yield replace(cluster, steps=tuple(map(str, steps)))


def _first_step(task: Task, number: int) -> RunStep:
    """Return the step with which the act of a script's line begins."""
    line = task.words.partition(", but ")[0]
    if task.is_whole and not task.is_wrong:
        line += " at once"
    return RunStep(number, line, faults=tuple(task.fault.split(" and ")) if task.fault else ())
