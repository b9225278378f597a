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

from malachi_model.checker.model.malachi.cluster.acts.scripts import parse_task
from malachi_model.checker.model.malachi.cluster.registry import ACTS
from malachi_model.checker.model.malachi.cluster.search.ordered import RunStep
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.random.arguments import is_offered
from malachi_model.checker.model.malachi.random.footprints import named_steps
from malachi_model.checker.model.malachi.random.player import Played, Player
from malachi_model.checker.support.shrinking import ALLOWANCE, Shrinker, best_effort, may_go_on

_CACHE_IGNORES = ("ALLOWANCE",)  # it only ends the shrinking of a real failure

Steps = Sequence[Played]
MOST_STEPS = 30_000
"""Shrinking stops once the variants of a run have this many steps in all."""
AUDIT_STEPS = 20
"""What the audit of a variant counts as."""
COARSE_STRETCH = 4
"""How many acts a hurried shrinker first tries to remove at once."""
MOST_FRONTENDS = 8
"""More frontends than any run has."""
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
        self._budget = MOST_STEPS

    def shrink(self) -> Player:
        """Remove acts, faults and settings while the run still fails; return the smallest run."""
        previous_size = None
        with best_effort():
            if ALLOWANCE.is_limited:  # it may not last for one try of each act
                Shrinker(self._act_numbers(), self._try_acts).remove_stretches(COARSE_STRETCH)
            while previous_size != _run_size(self.smallest):
                previous_size = _run_size(self.smallest)
                Shrinker(self._act_numbers(), self._try_acts).remove_stretches(1)
                self._simplify_cluster()
                for act in self._act_numbers():
                    # `any` stops at the first variant that is kept, whose own variants come next.
                    while any(map(self._try_run, _act_variants(self.smallest.played, act))):
                        pass
        return self.smallest

    def _act_numbers(self) -> list[int]:
        """Return the numbers of the acts in the smallest run so far."""
        return sorted({played.step.act for played in self.smallest.played})

    def _simplify_cluster(self) -> None:
        """Try the same steps in ever simpler clusters, for as long as one of them still fails."""
        while any(
            self._try_run(self.smallest.played, script)
            for script in _simpler_clusters(self.smallest.script)
        ):
            pass

    def _try_acts(self, acts: Sequence[int]) -> Sequence[int] | None:
        """Try the run with only these acts. Return them if that run is kept, and otherwise None."""
        steps = [played for played in self.smallest.played if played.step.act in acts]
        return acts if self._try_run(steps) else None

    def _try_run(self, steps: Steps, script: Script | None = None) -> bool:
        """Play a variant of the run, and keep it if it is simpler and fails. Return True if kept.

        An act that its state does not offer is left out: it could fail for a reason of its own.
        """
        cost = len(steps) + AUDIT_STEPS
        if not (may_go_on(self._budget) and ALLOWANCE.spend(cost)):
            return False
        self._budget -= cost
        player = self._new_player(script or self.smallest.script)
        player.positions = self.smallest.positions
        for step, used in steps:
            # Acts derive new names and positions from these counts, so each step gets its old ones.
            # Only the sum of the produces matters, and the zeros suffice for any frontends.
            player.used = used._replace(records=(sum(used.records), *[0] * MOST_FRONTENDS))
            if not player.broken and self._may_play(step, player):
                player.play(step)
                if player.scripted:  # a fault that no longer comes about
                    met = tuple(fault for fault in step.faults if fault not in player.scripted)
                    player.played[-1] = Played(step._replace(faults=met), used)
        player.finish()
        # A simpler cluster is progress even if the run gets no shorter.
        is_simpler = script is not None or _run_size(player) < _run_size(self.smallest)
        # A script needs at least one step.
        if not (player.played and is_simpler and self._fails(player)):
            return False
        self.smallest = player
        return True

    def _may_play(self, step: RunStep, player: Player) -> bool:
        """Return whether a variant may contain a step, in the state that the player has reached."""
        if not step.line:  # its message has to be in transit
            _, remaining = step.take_task(player.messages)
            return remaining != player.messages
        return is_offered(step.line, player.situation())


class PathShrinker(ScriptShrinker):
    """Shrinks a run that comes from a script, which may have acts that no state offers."""

    def _may_play(self, step: RunStep, player: Player) -> bool:
        """Return whether a step is offered, or else comes after the same steps as it did.

        An act such as `service is due`, which demands liveness, is valid only after all that the
        script did before it. Otherwise the shrunk run could fail for a reason of its own.
        """
        if not step.line:
            return super()._may_play(step, player)
        if not _is_act_of_audit(step) and is_offered(_as_offered(step.line), player.situation()):
            return True
        steps = [*(played.step for played in player.played), step]
        known = [played.step for played in self.smallest.played[: len(steps)]]
        return player.script == self.smallest.script and steps == known


def _as_offered(line: str) -> str:
    """Return a script line in the spelling in which its act offers it."""
    line = re.sub(r"^a new consumer reads( \w)?(?= through)", r"\g<0> in pages of 1", line)
    return line.replace(" at once in vain", " in vain")


def has_audit_acts(player: Player) -> bool:
    """Return whether a run's own steps include an act of the audit, such as `service is due`."""
    return any(_is_act_of_audit(played.step) for played in player.played)


def _is_act_of_audit(step: RunStep) -> bool:
    """Return whether a step begins an act that has no kind, as those of the audit have none."""
    return bool(step.line) and not ACTS[parse_task(step.line, is_atomic=False).name].kind


def _run_size(player: Player) -> tuple[int, ...]:
    """Return a run's size: its numbers of acts, faults, steps, and acts that are not atomic.

    Sizes are compared in that order, so fewer acts count for more than fewer faults.
    """
    steps = [played.step for played in player.played]
    acts = sum(bool(step.line) for step in steps)
    faults = sum(len(step.faults) for step in steps)
    atomic_acts = sum(step.line.endswith(" at once") for step in steps)
    return acts, faults, len(steps), acts - atomic_acts


def _simpler_clusters(script: Script) -> Iterator[Script]:
    """Yield variants of a script with a simpler cluster, such as one with fewer brokers."""
    if script.racks:
        yield replace(script, racks="", is_hard=True, domains=0)
    for name in ("frontends", "vnodes", "roll_at", "leaders", "tick", "window", "bits", "domains"):
        if getattr(script, name) != getattr(SIMPLEST, name):
            yield replace(script, **{name: getattr(SIMPLEST, name)})
    # The racks name each broker, so the number of brokers can change only once they are gone.
    if script.racks:
        return
    for replicas in range(1, script.replicas + 1):
        for brokers in range(replicas, script.brokers + 1):
            if (replicas, brokers) != (script.replicas, script.brokers):
                yield replace(script, replicas=replicas, brokers=brokers)


def _act_variants(steps: Steps, act: int) -> Iterator[Steps]:
    """Yield variants of a run in which the act number `act` is atomic, or has one fault fewer."""
    indices = [index for index, played in enumerate(steps) if played.step.act == act]
    if not indices:
        return
    first, used = steps[indices[0]]
    if len(indices) > 1 and not first.line.endswith((" at once", " in vain")):
        faults = tuple(fault for index in indices for fault in steps[index].step.faults)
        atomic = Played(RunStep(act, f"{first.line} at once", message=1, faults=faults), used)
        # The atomic act is tried both where the act began and where it ended.
        for place in (indices[0], indices[-1]):
            before = [played for played in steps[:place] if played.step.act != act]
            after = [played for played in steps[place:] if played.step.act != act]
            yield [*before, atomic, *after]
    for index in indices:
        step, used = steps[index]
        for fault in step.faults:
            fewer = step._replace(faults=tuple(other for other in step.faults if other != fault))
            yield [*steps[:index], Played(fewer, used), *steps[index + 1 :]]


def script_of(player: Player) -> Script:
    """Return the script that repeats a run, with its acts numbered from 1."""
    steps = named_steps([played.step for played in player.played], player.footprints)
    in_order = dict.fromkeys(step.act for step in steps)
    new_numbers = {act: number for number, act in enumerate(in_order, 1)}
    lines = tuple(str(step._replace(act=new_numbers[step.act])) for step in steps)
    return replace(player.script, steps=lines, unreliable=())
