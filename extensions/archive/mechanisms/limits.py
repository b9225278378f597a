"""Predicates that detect states in which only a scope's bound prevents a further step.

A bound is a limit such as the number of batches, segments or faults. Some bounds have no predicate
here: they are built into the scope, and always apply.

A `Limit` names a bound, and tests the values of the state variables `reads` with `is_hit`. For a
frontend `f1`, the variable `f1.1` is its first batch or call (None until it begins), `f1.work` its
split or merge, and `f1/s0` its fence of segment 0.
"""

from collections.abc import Callable, Hashable, Iterator, Mapping
from typing import Any

from malachi_model.checker.rules.first_topic import segment_of
from malachi_model.checker.rules.rules import NOW, WINDOW, Rules
from malachi_model.checker.search.model import Limit
from malachi_model.extensions.archive.mechanisms.producing import BatchSteps
from malachi_model.extensions.archive.mechanisms.settings import ScopeSettings
from malachi_model.extensions.archive.mechanisms.variables import (
    Fence,
    Reader,
    Reading,
    Reads,
    Reshaping,
)
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.vocabulary import SegmentId


def scope_limits(settings: ScopeSettings, rules: Rules) -> Iterator[Limit]:
    """Yield a `Limit` for each bound of a scope, to detect the states that reach the bound."""
    if settings.has_consumer:
        yield from _reader_limits(settings)
    elif settings.is_calls_only:
        yield from _call_limits(settings)
    else:
        yield from _frontend_limits(settings, rules)


def _frontend_limits(settings: ScopeSettings, rules: Rules) -> Iterator[Limit]:
    for name in settings.frontends:
        slots = tuple(slot for slot in settings.batch_variables if slot.startswith(f"{name}."))
        yield Limit("batches", reads=slots, is_hit=all_are_started)
    for slot, records in settings.records.items():
        batch = BatchSteps(settings, rules, slot, records)
        yield Limit("segments", reads=batch.plan_reads, is_hit=batch.hits_segment_bound)
    refreshes = () if settings.has_brokers else settings.refreshes  # else they refresh with a pass
    for name, reads in zip(settings.frontends, refreshes, strict=False):
        yield Limit("refreshes", reads=(f"{name}.read",) if reads else (), is_hit=no_read_is_left)
    for name, _ in settings.reshapers:
        yield Limit("reshapes", reads=(f"{name}.work",), is_hit=no_try_is_left)
    for name in () if settings.is_reshaped else settings.frontends:
        for seq in range(settings.segments):
            predicate = resend_predicate(rules, segment_of(seq))
            yield Limit("fences", reads=(name, f"{name}/s{seq}"), is_hit=predicate)
    yield from _budget_limits(settings)


def _budget_limits(settings: ScopeSettings) -> Iterator[Limit]:
    if settings.faults:
        yield Limit("faults", reads=("faults",), is_hit=nothing_is_left)
    for name in sorted(settings.restarts):
        yield Limit("memory", reads=(f"{name}.restarts",), is_hit=nothing_is_left)
    if settings.retainer is not None:
        yield Limit("expiry", reads=("expiries",), is_hit=nothing_is_left)
    if settings.reads:
        yield Limit("reads", reads=("consumer",), is_hit=no_page_is_left)


FUTURE: Mapping[str, str] = {
    "records": "keys",
    "unsent batches": "spares",
    "rolls": "rolls",
    "reshapes": "shapes",
    "reshapes by the reader": "own",
    "expiries": "expiries",
    "short batches": "shortages",
    "failovers": "failovers",
    "restarts of the writer": "deaths",
    "remakes of the topic": "remakes",
}
TROUBLES: Mapping[str, str] = {
    "failed reads": "failures",
    "restarts of the reader": "restarts",
    "mute recoveries": "mutes",
    "commits": "commits",
    "restarts of the consumer": "crashes",
}
"""The bounds of a scope with a consumer, each with the `Troubles` field that holds its budget."""


def _reader_limits(settings: ScopeSettings) -> Iterator[Limit]:
    """Yield a `Limit` for each nonzero budget of a consumer's scope, hit when it is used up."""
    budgets = (("left", settings.future, FUTURE), ("troubles", settings.troubles, TROUBLES))
    for variable, held, fields in budgets:
        for bound, name in fields.items():
            if getattr(held, name):
                yield Limit(bound, reads=(variable,), is_hit=used_up_predicate(name))


def _call_limits(settings: ScopeSettings) -> Iterator[Limit]:
    for name in settings.frontends:
        slots = tuple(slot for slot in settings.calls if slot.startswith(f"{name}."))
        yield Limit("orders", reads=slots, is_hit=all_are_started)
    done = tuple(f"o.{number}" for number, _ in enumerate(settings.operator, 1))
    yield Limit("others", reads=done, is_hit=lambda *others: all(others))
    for name, reads in zip(settings.frontends, settings.refreshes, strict=True):
        yield Limit(
            "refreshes",
            reads=(f"{name}.reads",) if reads else (),
            is_hit=no_overlapping_read_is_left,
        )
    for name in settings.readers:
        yield Limit(
            "reads under way",
            reads=(f"{name}.reads",),
            is_hit=read_bound_predicate(settings.at_once),
        )
    if settings.faults:
        yield Limit("faults", reads=("faults",), is_hit=nothing_is_left)


def all_are_started(*slots: Hashable) -> bool:
    """Return whether all of a frontend's batches or calls have been started."""
    return None not in slots


def nothing_is_left(number: int) -> bool:
    """Return whether a budget, such as that of faults or restarts, is used up."""
    return number == 0


def no_read_is_left(*readings: Reading) -> bool:
    """Return whether all reads of the control plane are used up, and none is under way."""
    return all(each.left == 0 and each.view is None for each in readings)


def no_overlapping_read_is_left(*reads: Reads) -> bool:
    """Return whether frontends whose reads may overlap have used up and finished all of them."""
    return all(each.left == 0 and not each.begun for each in reads)


def no_try_is_left(work: Reshaping) -> bool:
    """Return whether a frontend has used all its attempts at a split or merge, and all failed."""
    return not work.left and not work.is_under_way and not work.is_done


def no_page_is_left(consumer: Reader) -> bool:
    """Return whether the consumer has used up its budget of pages."""
    return consumer.left == 0


def used_up_predicate(name: str) -> Callable[[Any], bool]:
    """Return a predicate that tests whether the budget in the field `name` is used up."""
    return lambda held: not getattr(held, name)


def read_bound_predicate(at_once: int) -> Callable[[Reads], bool]:
    """Return a predicate: whether only the bound on concurrent reads prevents another read."""
    return lambda reads: reads.left > 0 and len(reads.begun) == at_once


def resend_predicate(
    rules: Rules, segment_id: SegmentId
) -> Callable[[Frontend, Fence | None], bool]:
    """Return a predicate: whether a frontend would resend a fence that is still under way."""

    def would_resend(front: Frontend, fence: Fence | None) -> bool:
        # `fences_to_send` returns the new frontend, and the rolls whose fence is due.
        due = () if fence is None else rules.fences_to_send(front, NOW, WINDOW)[1]
        return any(roll.segment_id == segment_id for roll in due)

    return would_resend
