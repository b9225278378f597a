"""Shrinks a failing random run to few operations, few faults, little overlap and a small cluster.

Most steps of a random run have nothing to do with its failure. The method is greedy test case
reduction, as in delta debugging: play a simpler variant, keep it if it still fails, and repeat
until no variant is kept. The result is a local minimum, and may not be the shortest run.

The unit is an *act*, an operation with all its messages. For example, a run with 20 acts on five
brokers may shrink to a produce, a roll and a read on one broker. A state *offers* the lines with
which an act can sensibly begin there. The *audit* is the final check of a run.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from malachi_model.checker.model.cluster.cluster import ACTS
from malachi_model.checker.model.cluster.ordered import RunStep
from malachi_model.checker.model.cluster.scripts import parse_task
from malachi_model.checker.model.cluster.settings import Script
from malachi_model.checker.model.sampling.arguments import is_offered
from malachi_model.checker.model.sampling.player import Played, Player
from malachi_model.checker.support.shrinking import Shrinker

Steps = Sequence[Played]
MOST_TRIALS = 1_500
"""The most variants that are played for one run, so that the report does not wait for long."""
SIMPLEST = Script(messages="apart")


class ScriptShrinker:
    """Keeps the smallest run so far that `fails`; `new_player` begins a run in a cluster."""

    def __init__(
        self,
        failed: Player,
        new_player: Callable[[Script], Player],
        fails: Callable[[Player], bool],
    ) -> None:
        self.smallest, self._new_player, self._fails = failed, new_player, fails
        self._trials = 0

    def shrink(self) -> Player:
        """Remove acts, faults and settings while the run still fails; return the smallest run."""
        before = None
        while before != (size := _run_size(self.smallest)):
            before = size
            acts = sorted({each.step.act for each in self.smallest.played})
            Shrinker(acts, self._try_acts).remove_stretches(1)
            while any(
                self._try_run(self.smallest.played, it)
                for it in _simpler_clusters(self.smallest.script)
            ):
                pass
            for act in sorted({each.step.act for each in self.smallest.played}):
                while any(map(self._try_run, _act_variants(self.smallest.played, act))):
                    pass
        return self.smallest

    def _try_acts(self, acts: Sequence[int]) -> Sequence[int] | None:
        """Try the run with only these acts. Return them if that run is kept, and otherwise None."""
        steps = [each for each in self.smallest.played if each.step.act in acts]
        return acts if self._try_run(steps) else None

    def _try_run(self, steps: Steps, script: Script | None = None) -> bool:
        """Play a variant of the run, and keep it if it is simpler and fails. Return True if kept.

        An act that its state does not offer is left out: it could fail for a reason of its own.
        """
        self._trials += 1
        if self._trials > MOST_TRIALS:
            return False
        player = self._new_player(script or self.smallest.script)
        player.positions = self.smallest.positions
        for step, used in steps:
            # Acts derive new names and positions from these counts, so each step gets its old ones.
            player.used = used._replace(records=(sum(used.records), *[0] * 8))
            if not player.broken and self._may_play(step, player):
                player.play(step)
                if player.scripted:  # a fault that no longer comes about
                    met = tuple(each for each in step.faults if each not in player.scripted)
                    player.played[-1] = Played(step._replace(faults=met), used)
        player.finish()
        # A simpler cluster is progress even if the run gets no shorter.
        is_smaller = script or _run_size(player) < _run_size(self.smallest)
        is_kept = player.played and is_smaller and self._fails(player)  # a script needs a step
        self.smallest = player if is_kept else self.smallest
        return bool(is_kept)

    def _may_play(self, step: RunStep, player: Player) -> bool:
        """Return whether a variant may contain a step, in the state that the player has reached."""
        return _is_possible(step, player)


class PathShrinker(ScriptShrinker):
    """Shrinks a run that comes from a script, which may have acts that no state offers."""

    def _may_play(self, step: RunStep, player: Player) -> bool:
        """Return whether a step is offered, or else comes after the same steps as it did.

        An act such as `service is due` is right only after all that the script did before it.
        """
        if not step.line:
            return _is_possible(step, player)
        if not _is_act_of_audit(step) and is_offered(_as_offered(step.line), player.situation()):
            return True
        steps = [*(each.step for each in player.played), step]
        known = [each.step for each in self.smallest.played[: len(steps)]]
        return player.script == self.smallest.script and steps == known


def _as_offered(line: str) -> str:
    """Return a script line in the spelling in which its act offers it."""
    line = re.sub(r"^a new consumer reads( \w)?(?= through)", r"\g<0> in pages of 1", line)
    return line.replace(" at once in vain", " in vain")


def has_audit_acts(player: Player) -> bool:
    """Return whether a run's own steps include an act of the audit, such as `service is due`."""
    return any(_is_act_of_audit(each.step) for each in player.played)


def _is_act_of_audit(step: RunStep) -> bool:
    """Return whether a step begins an act that has no kind, as those of the audit have none."""
    return bool(step.line) and not ACTS[parse_task(step.line, is_atomic=False).name].kind


def _is_possible(step: RunStep, player: Player) -> bool:
    """Return whether a step can be taken now: its message is in transit or its act is offered."""
    if not step.line:
        return step.take_task(player.messages)[1] != player.messages
    return is_offered(step.line, player.situation())


def _run_size(player: Player) -> tuple[int, ...]:
    """Return a run's size: its numbers of acts, faults, steps, and acts that are not atomic.

    Sizes are compared in that order, so fewer acts count for more than fewer faults.
    """
    steps = [each.step for each in player.played]
    acts, faults = sum(bool(it.line) for it in steps), sum(len(it.faults) for it in steps)
    return acts, faults, len(steps), acts - sum(it.line.endswith(" at once") for it in steps)


def _simpler_clusters(script: Script) -> Iterator[Script]:
    """Yield variants of a script with a simpler cluster, such as one with fewer brokers."""
    if script.racks:
        yield replace(script, racks="", is_hard=True, domains=0)
    for name in ("frontends", "vnodes", "roll_at", "leaders", "tick", "window", "bits", "domains"):
        if getattr(script, name) != getattr(SIMPLEST, name):
            yield replace(script, **{name: getattr(SIMPLEST, name)})
    for replicas in () if script.racks else range(1, script.replicas + 1):
        yield from (
            replace(script, replicas=replicas, brokers=each)
            for each in range(replicas, script.brokers + (replicas < script.replicas))
        )


def _act_variants(steps: Steps, act: int) -> Iterator[Steps]:
    """Yield variants of a run in which the act number `act` is atomic, or has one fault fewer."""
    own = [at for at, each in enumerate(steps) if each.step.act == act]
    if not own:
        return
    first, used = steps[own[0]]
    if own[1:] and not first.line.endswith((" at once", " in vain")):
        faults = tuple(fault for at in own for fault in steps[at].step.faults)
        whole = Played(RunStep(act, f"{first.line} at once", 1, faults), used)
        # The atomic act is tried both where the act began and where it ended.
        for place in dict.fromkeys((own[0], own[-1])):
            yield [
                whole if at == place else it
                for at, it in enumerate(steps)
                if at == place or at not in own
            ]
    for at in own:
        step, used = steps[at]
        for fault in step.faults:
            fewer = step._replace(faults=tuple(each for each in step.faults if each != fault))
            yield [*steps[:at], Played(fewer, used), *steps[at + 1 :]]


def script_of(player: Player) -> Script:
    """Return the script that repeats a run, with its acts numbered from 1."""
    steps = [each.step for each in player.played]
    numbers = {act: at for at, act in enumerate(dict.fromkeys(each.act for each in steps), 1)}
    lines = tuple(str(each._replace(act=numbers[each.act])) for each in steps)
    return replace(player.script, steps=lines, unreliable=())
