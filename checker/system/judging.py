"""Lets a search judge the steps of the cluster by the invariants of harm."""

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from functools import partial
from operator import is_
from typing import NamedTuple

from malachi_model.checker.invariants.harm import INVARIANTS, meets_precondition
from malachi_model.checker.search.model import Outcome, Parts, Step, StepLaw
from malachi_model.checker.system.stepping import Judged
from malachi_model.spec.premises import Judgement, clause_cited, in_words


class Way(NamedTuple):
    """An outcome of a step, and what clients were answered in it."""

    outcome: Outcome
    judged: Judged


Ways = Callable[..., Sequence[Way]]
"""Takes the values that a step reads, and returns each way in which it can end."""


class JudgedRule:
    """The rule of a step. No state keeps what clients were answered, so the rule has to tell."""

    def __init__(self, ways: Ways) -> None:
        self.ways = ways
        self._last: tuple[Sequence[Hashable], Sequence[Way]] = ((), ())

    def __reduce__(self) -> tuple[object, ...]:
        """Pickle it without its memo, which changes no answer. The audit compares pickles."""
        return JudgedRule, (self.ways,)

    def __call__(self, *values: Hashable) -> list[Outcome]:
        """Return the outcomes."""
        self._last = values, told_apart(self.ways(*values))
        return [each.outcome for each in self._last[1]]

    def judged(self, step: Step, before: Parts, after: Parts) -> list[Judged]:
        """Return what was answered on the way from one state to another."""
        values = [before[each] for each in step.reads]
        if not self._last[0] or not all(map(is_, values, self._last[0])):
            self(*values)
        written = tuple([after[each] for each in step.writes])
        return [each.judged for each in self._last[1] if each.outcome.values == written]


def told_apart(ways: Sequence[Way]) -> Sequence[Way]:
    """Number the outcomes that read the same: a case names an outcome by its label alone."""
    if len(ways) <= 1:
        return ways
    seen, found = Counter[str](), []
    for way in ways:
        label, values = way.outcome
        seen[label] += 1
        numbered = Way(Outcome(f"{label} (way {seen[label]})", values), way.judged)
        found.append(way if seen[label] == 1 else numbered)
    return found


class _Judge:
    """Finds what was answered in an outcome. All invariants ask about one, one after the other."""

    def __init__(self, rules: Mapping[str, JudgedRule]) -> None:
        self._rules = rules
        self._after: Parts | None = None
        self._judged: list[Judged] = []

    def __reduce__(self) -> tuple[object, ...]:
        return _Judge, (self._rules,)

    def judged(self, step: Step, before: Parts, after: Parts) -> list[Judged]:
        if after is not self._after:
            self._after, self._judged = after, self._rules[step.name].judged(step, before, after)
        return self._judged

    def holds(self, name: str, step: Step, before: Parts, after: Parts) -> bool:
        for each in self._judged if after is self._after else self.judged(step, before, after):
            if name in each.broken:
                return False
        return True

    def speaks(self, invariant: Judgement, step: Step, before: Parts, after: Parts) -> bool:
        for each in self._judged if after is self._after else self.judged(step, before, after):
            if each.answers and meets_precondition(invariant, each.answers):
                return True
        return False


def invariants_of(steps: Iterable[Step]) -> tuple[StepLaw, ...]:
    """Return the invariants of harm for steps whose rules are all a `JudgedRule`."""
    steps = tuple(steps)
    judge = _Judge({each.name: each.rule for each in steps if isinstance(each.rule, JudgedRule)})
    names = frozenset(each.rule_name for each in steps)
    return tuple(
        StepLaw(
            name,
            clause_cited(invariant),
            in_words(invariant),
            names,
            partial(judge.holds, name),
            partial(judge.speaks, invariant),
        )
        for name, invariant in INVARIANTS.items()
    )
