"""Tests the contracts on larger inputs than the proof has, which is what `--assume-uniform` claims.

For example, `due_rolls(front)[:1]` changes nothing for the proof's one range. Here the same scene
and the same invariants get several ranges, and the second fence is missed. A violation or an
exception refutes an edit. Runs that pass prove nothing.
"""

import re
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable
from functools import partial
from itertools import count
from traceback import walk_tb
from typing import Any, get_args

from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.prove.contracts import calls, services
from malachi_model.checker.prove.contracts.arbitrary import integer, pick
from malachi_model.checker.prove.contracts.claims import Claims
from malachi_model.checker.prove.contracts.display import lines_of
from malachi_model.checker.prove.contracts.judging import (
    CLOSURE,
    Obligation,
    Scene,
    error_in_words,
    the_proof_covers_the_result,
)
from malachi_model.checker.prove.contracts.large_inputs import (
    Dice,
    LargeBounds,
    LargeStream,
    any_brokers,
    dice,
)
from malachi_model.checker.prove.contracts.obligations import BEYOND_THE_THEOREM, obligations
from malachi_model.checker.prove.contracts.pages import read_scene
from malachi_model.checker.prove.engine.implication import condition_json, obligation_json
from malachi_model.checker.prove.engine.paths import ExcludedError, using_draw
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.versions.patching import clear_caches
from malachi_model.spec.commands import Command
from malachi_model.spec.premises import clause_cited
from malachi_model.spec.vocabulary import SegmentId

ON_LARGE = " on larger inputs"
FIRST_SIZES = (2, 3) * 6
"""Each scene has these runs. It gets more if it reaches edited code."""
RUNS_BY_SIZE = {2: 100, 3: 200, 5: 200, 8: 120, 14: 60, 30: 40}
LONGEST = 1100
READS = ("read_consume", "stream_history")
TIMES = dict.fromkeys((*READS, "a failover"), 6)
"""These scenes have the most cases, so they get a multiple of the usual runs."""


def sizes_for(scene: str, constants: Iterable[int] = ()) -> list[int]:
    """Return the size of each run, with some that exceed each constant. Small ones come first."""
    times = TIMES.get(scene, 1)
    runs = Counter({size: times * usual for size, usual in RUNS_BY_SIZE.items()})
    for number in constants:
        if 2 < number <= LONGEST:  # noqa: PLR2004 - most runs exceed that anyway
            runs[number * 3 // 2 + 2] += min(200, max(24, 6000 // number))
    return sorted(runs.elements())


def _with_bounds(scene: Callable[..., Scene], rules: Rules, claimed: Collection[str]) -> Scene:
    return scene(LargeBounds.drawn(), rules, claimed)


def _control_plane(
    kind: type, bounds: LargeBounds, rules: Rules, claimed: Collection[str]
) -> Scene:
    plane = bounds.any_view("plane")
    services.assume_invariants(plane, claimed)
    return services.command_scene(plane, bounds.any_value(kind, "command"), bounds, rules, claimed)


def _failover(bounds: LargeBounds, rules: Rules, claimed: Collection[str]) -> Scene:
    dead = {broker for broker in any_brokers() if dice().is_odd("dead")}
    usual = pick("fates", ("failed", 0, 1, 2), ("failed", 0, 1, 1, 1, 1, 2))
    fates = {
        SegmentId(range_id, integer("seq")): {
            broker: "dead" if broker in dead else pick(broker, *usual) for broker in any_brokers(1)
        }
        for range_id in bounds.ranges
    }
    return services.failover_scene(fates, rules, claimed)


def _read(call: str, premises: frozenset[str], rules: Rules, _claimed: Collection[str]) -> Scene:
    return read_scene(call, LargeStream(premises), rules)


def scenes(premises: frozenset[str] | None) -> dict[str, Obligation]:
    """Return a scene for each call and each service that the proof has obligations for."""
    bounded: dict[str, Callable[..., Scene]] = {
        **{name: partial(calls.any_call, name) for name in (*CALLS, "refresh", "give_up")},
        **{
            f"the control plane gets {it.tag}": partial(_control_plane, it)
            for it in get_args(Command)
        },
        "record_fence with a control plane": calls.fence_with_control_plane,
        "a store": services.store,
        "a failover": _failover,
    }
    found: dict[str, Obligation] = {
        name: partial(_with_bounds, bounded[name]) for name in obligations(None) if name in bounded
    }
    if premises is not None:
        reads = *READS, *(BEYOND_THE_THEOREM if premises else ())
        found |= {call: partial(_read, call, premises) for call in reads}
    return found


def _rule_id_at(error: Exception) -> str:
    """Return the rule that the docstring of the innermost failing function cites."""
    docstrings = [frame.f_code.co_consts[:1] for frame, _ in walk_tb(error.__traceback__)]
    cited: list[str] = re.findall(r"\[([A-Z]+-\d+)", str(docstrings))
    return cited[-1] if cited else clause_cited(the_proof_covers_the_result)


class LargeRuns:
    """The runs of one scene. They end at the first that fails."""

    def __init__(self, name: str, claims: Claims, rules: Rules) -> None:
        self._name, self._claimed = name + ON_LARGE, {*claims.invariants, CLOSURE}
        self._scene = partial(scenes(claims.premises)[name], rules, claims.invariants)
        self._seeds, self._count, self._began = count(), 0, time.process_time()
        self._refuted: list[object] = []
        self._unknown: str | None = None
        self.met: set[str] = set()
        """The invariants whose precondition some run has met."""

    def play(self, sizes: Iterable[int]) -> None:
        """Play one run of each size."""
        for size, seed in zip(sizes, self._seeds, strict=False):
            if self._refuted or self._unknown:
                return
            clear_caches(())  # or they would keep the inputs of all runs alive
            try:
                with using_draw(Dice(seed, size)):
                    self._judge(self._scene())
            except ExcludedError:
                continue
            except RuleError, MemoryError:
                raise
            except Exception as error:  # noqa: BLE001 - a rule may raise anything
                words = error_in_words(error)
                if words.startswith("reference/"):
                    inputs = [f"lists of up to {size} elements, from the seed {seed}"]
                    self._refute("a_rule_raises_no_exception", _rule_id_at(error), inputs, [words])
                else:
                    self._unknown = words
            self._count += 1

    def _judge(self, scene: Scene) -> None:
        for invariant, is_met, holds in (case for check in scene.checks for case in check()):
            if (name := invariant.__name__) in self._claimed:
                if name not in self.met and is_met():
                    self.met.add(name)
                if not holds():
                    self._refute(name, clause_cited(invariant), *map(lines_of, scene.story()))
                    return

    def _refute(self, invariant: str, rule_id: str, before: list[str], after: list[str]) -> None:
        texts = {"before": before, "changes": [], "after": after, "excluded_by": []}
        example = {"label": self._name, **texts, "picks": {}, "values": {}}
        self._refuted.append(condition_json(invariant, rule_id, 1, 0, None, example))

    def result(self) -> dict[str, Any]:
        """Return JSON as for an obligation, which lists only a refuted invariant."""
        effort = obligation_json(self._name, 0, self._count, time.process_time() - self._began, 0)
        return {**effort, "unknown": self._unknown, "laws": self._refuted}
