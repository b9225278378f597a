"""Shrinks a failing run to the fewest steps and the simplest values that fail in the same way.

Every candidate is played against the adapter itself, so the final run is known to fail.

For example, a run of 60 steps may first shrink to the three that matter. Then a batch of four
records in one of them becomes a single record, which may make another step needless.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from math import ceil
from typing import Any, TypeVar

from malachi_model.checker.calls.event_recorder import OuterEvent
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, Step
from malachi_model.checker.json_codecs.wire_codecs import Memoized
from malachi_model.checker.support.shrinking import Shrinker, best_effort
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Record

Item = TypeVar("Item")
Fails = Callable[[tuple[Item, ...]], bool]
"""A predicate that says whether a run fails in the same way as the original."""
TRIALS = 2_000
"""The maximum number of candidate runs that are tried."""
PARTS = 16
"""A list with more items is shortened by whole parts, because each trial of it takes long."""


class StepShrinker[Item]:
    """Makes a failing run shorter and simpler by trying a limited number of distinct candidates."""

    def __init__(self, fails: Fails[Item], trials: int = TRIALS) -> None:
        self._fails = fails
        self.left = trials
        self._tried: dict[tuple[int, ...], tuple[tuple[Item, ...], bool]] = {}
        """The result of each candidate run, keyed by the `id`s of its steps.

        The steps are stored too, so that Python cannot reuse their ids.
        """
        simplify: Any = simpler_steps
        self._forms: Memoized[tuple[Item, ...]] = Memoized(lambda step: tuple(simplify(step)))
        """The simpler forms of each step, cached so that a repeated trial is recognised."""

    def still_fails(self, steps: Sequence[Item]) -> bool:
        """Return whether a run fails. With no trials left, an untried run counts as passing."""
        run, key = tuple(steps), tuple(map(id, steps))
        if key not in self._tried:
            if self.left <= 0:
                return False
            self.left -= 1
            self._tried[key] = run, self._fails(run)
        return self._tried[key][1]

    def shrink(self, steps: tuple[Item, ...]) -> tuple[Item, ...]:
        """Remove and simplify steps in turn, until nothing changes or no trials are left."""
        while self.left > 0:
            before = steps
            steps = self._simplify_steps(tuple(Shrinker(steps, self._try_steps).shrink()))
            if steps == before:
                return steps
        return steps

    def _try_steps(self, steps: tuple[Item, ...]) -> tuple[Item, ...] | None:
        return steps if steps and self.still_fails(steps) else None

    def _simplify_steps(self, steps: tuple[Item, ...]) -> tuple[Item, ...]:
        """Simplify each step as far as possible while the run still fails."""
        with best_effort():
            for index in range(len(steps)):
                has_improved = True
                while has_improved:
                    has_improved = False
                    for simpler in self._forms(steps[index]):
                        changed = (*steps[:index], simpler, *steps[index + 1 :])
                        if self.still_fails(changed):
                            steps, has_improved = changed, True
                            break
        return steps


def simpler_steps(step: Step) -> Iterator[Step]:
    """Yield simpler forms of a step, the simplest first."""
    match step:
        case BrokerCall():
            if step.faults:
                yield replace(step, faults=())
            for name, value in step.args.items():
                for simpler in simpler_values(value):
                    yield replace(step, args={**step.args, name: simpler})
        case OuterEvent(call, {"records": records} as args):
            for fewer in simpler_values(records):
                yield OuterEvent(call, {**args, "records": fewer})
        case _:
            return


def simpler_values(value: Any) -> Iterator[Any]:  # noqa: ANN401 # any argument
    """Yield simpler replacements for a value: fewer items, shorter data or lower numbers."""
    match value:
        case tuple((Record(), *_)) if len(value) <= PARTS:
            yield from simpler_records(value)
        case tuple() if not hasattr(value, "_fields") and len(value) > 1:
            size = ceil(len(value) / PARTS)
            for index in range(0, len(value), size):
                yield (*value[:index], *value[index + size :])
        case Map():
            yield from map(Map, simpler_values(tuple(sorted(value.items()))))
        case bool():
            return
        case int() if value > 0:
            for lower in dict.fromkeys((0, 1, value // 2, value - 1)):
                if lower < value:
                    yield lower


def simpler_records(records: tuple[Record, ...]) -> Iterator[tuple[Record, ...]]:
    """Yield variants of a batch with fewer records, or with simpler records."""
    for index, record in enumerate(records):
        if len(records) > 1:
            yield (*records[:index], *records[index + 1 :])
        if len(record.value) > 1:
            yield (*records[:index], replace(record, value=b"v"), *records[index + 1 :])
        if record.key is not None:
            yield (*records[:index], replace(record, key=None), *records[index + 1 :])
