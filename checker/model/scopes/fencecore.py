"""FenceCore: a model of one range, so small that its exact number of states is known.

Frontends append records to the segments of a store, and a control plane lists the segments. A
frontend seals a segment by fencing it at the store. The network may reorder or lose any message.

Segments and frontends are numbered from 0. A record is identified by its index in its segment,
since a segment never moves. Refusals and answers to fences always carry the end of the fenced
store, so the model only counts these messages.
"""

import re
from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import pairwise, product
from typing import NamedTuple

from malachi_model.checker.search.model import Guard, Law, Limit, Model, Outcome, Step, Symmetry


class Segment(NamedTuple):
    """A segment's entry at the control plane."""

    is_sealed: bool
    start: int
    length: int
    """The number of records in the segment once it is sealed; 0 while it is active."""

    @property
    def end(self) -> int:
        """The offset after the last record of a sealed segment."""
        return self.start + self.length


class Store(NamedTuple):
    """The state of one segment at its store."""

    appended: int
    is_fenced: bool


Rule = Callable[..., list[Outcome]]
Segments = tuple[Segment, ...]
Cached = int | None
"""The number of the segment that a frontend has cached, or None."""
Pending = tuple[int | None, ...]
"""For each record of a segment, the frontend to which an acknowledgement is in transit."""
Acked = frozenset[int]
"""The indices of a segment's records that were acknowledged to clients."""


def with_ack(pending: Pending, place: int, owner: int | None) -> Pending:
    """Return `pending` with the ack of record `place` addressed to `owner`, or removed if None."""
    return (*pending[:place], owner, *pending[place + 1 :])


@dataclass(frozen=True, slots=True)
class FenceCoreSize:
    """The parameters of a FenceCore model."""

    frontends: int
    segments: int
    batches: int
    has_defect: bool
    """Whether to seed a bug: a seal records the frontend's own counter, not the store's end."""

    def channels(self) -> Iterator[tuple[int, int]]:
        """Return all (frontend, segment) pairs."""
        return product(range(self.frontends), range(self.segments))


def fencecore(frontends: int, segments: int, batches: int, *, has_defect: bool = False) -> Model:
    """Return the FenceCore model: at most `segments` segments, and `batches` for each frontend."""
    size = FenceCoreSize(frontends, segments, batches, has_defect)
    return Model(
        name=f"fencecore {frontends} {segments} {batches}" + " with its defect" * has_defect,
        initial=_initial_state(size),
        steps=tuple(_steps(size)),
        laws=tuple(_invariants(size)),
        bounds={
            "frontends": f"{frontends} frontend{'s' * (frontends != 1)}",
            "segments": f"at most {segments} segment{'s' * (segments != 1)}",
            "batches": f"{batches} batch{'es' * (batches != 1)} of one record for each frontend",
        },
        limits=tuple(_frontend_limits(size)),
        symmetries=tuple(_symmetries(size)),
    )


def _frontend_limits(size: FenceCoreSize) -> Iterator[Limit]:
    """Yield the `Limit`s that detect when a frontend reaches the bound on batches or segments."""
    for f in range(size.frontends):
        cached, sent, view, offset = f"cached f{f}", f"sent f{f}", f"view f{f}", f"next f{f}"
        yield Limit("batches", reads=(cached, sent), is_hit=partial(hits_batch_bound, size.batches))
        is_full = partial(hits_segment_bound, (size.batches, size.segments))
        yield Limit("segments", reads=(cached, sent, view, offset, "cp"), is_hit=is_full)


def _symmetries(size: FenceCoreSize) -> Iterator[Symmetry]:
    """Yield a symmetry for each two consecutive frontends, which can swap their numbers."""
    names = [name for name in _initial_state(size) if " f" in name]
    steps = [step.name for step in _steps(size)]
    for f in range(size.frontends - 1):
        exchanged = partial(re.sub, r"\bf(\d)\b", partial(_swap_frontend_name, f))
        yield Symmetry(
            f"f{f} and f{f + 1} change places",
            {name: exchanged(name) for name in names},
            {name: exchanged(name) for name in steps},
            partial(_swap_ack_owners, f),
        )


def _swapped_number(first: int, f: int) -> int:
    """Return frontend number `f` after frontends `first` and `first + 1` change places."""
    return {first: first + 1, first + 1: first}.get(f, f)


def _swap_frontend_name(first: int, found: re.Match[str]) -> str:
    return f"f{_swapped_number(first, int(found[1]))}"


def _swap_ack_owners(first: int, variable: str, value: Hashable) -> Hashable:
    """Return a state variable with two frontends swapped as owners of pending acknowledgements."""
    if variable.startswith("pending") and isinstance(value, tuple):
        return tuple(None if owner is None else _swapped_number(first, owner) for owner in value)
    return value


OF_FRONTENDS = {"view": (), "cached": None, "next": 0, "owed": None, "sent": 0}
"""The state variables of each frontend, named like `view f0`, with their initial values."""
OF_CHANNELS = ("requests", "refusals", "fences", "ends")
"""The message counters between each frontend and each segment, named like `fences f0 s1`."""


def _initial_state(size: FenceCoreSize) -> dict[str, Hashable]:
    variables: dict[str, Hashable] = {"cp": ()}
    for f in range(size.frontends):
        variables |= {f"{name} f{f}": value for name, value in OF_FRONTENDS.items()}
    for s in range(size.segments):
        nobody = (None,) * (size.frontends * size.batches)
        variables |= {f"store s{s}": Store(0, is_fenced=False), f"pending s{s}": nobody}
        variables[f"acked s{s}"] = frozenset()
    for f, s in size.channels():
        variables |= {f"{what} f{f} s{s}": 0 for what in OF_CHANNELS}
    return variables


def _steps(size: FenceCoreSize) -> Iterator[Step]:
    """Yield every step of FenceCore: those of frontends and stores, then the message losses."""
    batches, most = size.batches, (size.batches, size.segments)
    for f in range(size.frontends):
        step = partial(_step, f, 0)
        planned = "cached sent view next"
        yield step(
            "f{f} adopts", "adopt", planned, "cached next", partial(adopt_active, f, batches)
        )
        rule = partial(open_segment, f, most)
        yield step("f{f} registers", "register", f"{planned} cp", "cp view cached", rule)
        seen = "view cp cached next"
        yield step("f{f} refreshes", "refresh", seen, "view cached next", partial(refresh, f))
        rule = partial(request_roll, f)
        yield step("f{f} owes a roll", "request a roll", "cached owed", "owed", rule)
    for f, s in size.channels():
        step = partial(_step, f, s)
        rule, read = partial(send_append, f, s, batches), "cached sent next requests"
        yield step("f{f} appends to s{s}", "send", read, "sent next requests", rule)
        taken = "requests store pending refusals"
        yield step("s{s} takes from f{f}", "take", taken, taken, partial(append, f, s))
        rule, read = partial(receive_ack, f, s), "pending acked next cp"
        yield step("f{f} hears from s{s}", "acknowledge", read, "pending acked next", rule)
        rule, read = partial(receive_refusal, f, s), "refusals store cp cached owed next"
        yield step("f{f} is refused by s{s}", "refuse", read, "refusals cached owed next", rule)
        rule = partial(send_fence, f, s)
        yield step("f{f} fences s{s}", "send a fence", "owed fences ends", "fences", rule)
        fenced = "fences store ends"
        yield step("s{s} is fenced for f{f}", "fence", fenced, fenced, partial(deliver_fence, f, s))
        rule, read = partial(seal, f, s, size.has_defect), "ends store cp cached owed next"
        yield step("f{f} seals s{s}", "seal", read, "ends cp view cached owed next", rule)
    for f, s in size.channels():
        for variable, what in (
            ("requests", f"an append of f{f} to s{s}"),
            ("refusals", f"a refusal of s{s} to f{f}"),
            ("fences", f"a fence of f{f} to s{s}"),
            ("ends", f"the end of s{s} for f{f}"),
        ):
            yield _step(
                f,
                s,
                f"{what} is lost",
                f"lose {variable}",
                variable,
                variable,
                partial(lose_message, what),
            )
    for s in range(size.segments):
        name, rule = "an acknowledgement of s{s} is lost", partial(lose_acknowledgement, s)
        yield _step(0, s, name, "lose an answer", "pending", "pending", rule)


def _step(f: int, s: int, name: str, rule_name: str, reads: str, writes: str, rule: Rule) -> Step:
    """Build a step of frontend `f`, of segment `s`, or of both.

    `reads` and `writes` name state variables in short form, such as `view` for `view f0`.
    """

    def full_names(names: str) -> tuple[str, ...]:
        return tuple(map(full_name, names.split()))

    def full_name(variable: str) -> str:
        """Return a state variable's name with its frontend or segment, such as `next f0`."""
        if variable == "cp":
            return variable
        if variable in OF_CHANNELS:
            return f"{variable} f{f} s{s}"
        return f"{variable} f{f}" if variable in OF_FRONTENDS else f"{variable} s{s}"

    first = reads.partition(" ")[0]
    guard = Guard(full_names(first), bool) if first in OF_CHANNELS else None  # it takes a message
    return Step(
        name.format(f=f, s=s), rule_name, full_names(reads), full_names(writes), rule, guard
    )


def _invariants(size: FenceCoreSize) -> Iterator[Law]:
    for s in range(size.segments):
        yield Law(
            f"ack_below_end s{s}",
            clause="AckBelowEnd",
            sentence=f"An acknowledged record of s{s} lies below the end at which s{s} is sealed.",
            reads=("cp", f"acked s{s}"),
            holds=partial(_acks_lie_below_end_if_sealed, s),
            speaks=lambda cp, acked, s=s: _is_sealed(s, cp) and bool(acked),
        )
        yield Law(
            f"sealed_length s{s}",
            clause="SealedLen",
            sentence=f"s{s} is sealed only when its store is fenced, and as long as its store is.",
            reads=("cp", f"store s{s}"),
            holds=partial(_seal_matches_store, s),
            speaks=lambda cp, _, s=s: _is_sealed(s, cp),
        )
    sentence = "Each segment begins where the one before ends."
    yield Law(
        "tile", clause="Tile", sentence=sentence, reads=("cp",), holds=_is_contiguous, speaks=bool
    )
    one_active = "At most one segment is active."
    yield Law(
        "one_active",
        clause="OneActive",
        sentence=one_active,
        reads=("cp",),
        holds=_at_most_one_active,
        speaks=lambda cp: len(cp) > 1,
    )


def _is_sealed(s: int, cp: Segments) -> bool:
    return s < len(cp) and cp[s].is_sealed


def _acks_lie_below_end_if_sealed(s: int, cp: Segments, acked: Acked) -> bool:
    return not _is_sealed(s, cp) or all(place < cp[s].length for place in acked)


def _seal_matches_store(s: int, cp: Segments, store: Store) -> bool:
    return not _is_sealed(s, cp) or (store.is_fenced and cp[s].length == store.appended)


def _is_contiguous(cp: Segments) -> bool:
    return not cp or (
        cp[0].start == 0
        and all(left.is_sealed and right.start == left.end for left, right in pairwise(cp))
    )


def _at_most_one_active(cp: Segments) -> bool:
    return sum(not segment.is_sealed for segment in cp) <= 1


def send_append(
    f: int, s: int, batches: int, cached: Cached, sent: int, offset: int, requests: int
) -> list[Outcome]:
    """Let frontend `f` send an append to segment `s`, if it caches `s` and has a batch left.

    The outcome has new values for the state variables `sent`, `next` and `requests`.
    """
    if cached != s or sent >= batches:
        return []
    return [Outcome(f"f{f} sends an append to s{s}", (sent + 1, offset + 1, requests + 1))]


def adopt_active(
    f: int, batches: int, cached: Cached, sent: int, view: Segments, offset: int
) -> list[Outcome]:
    """Let frontend `f` cache its view's active segment, if it caches none and has a batch left.

    The outcome has new values for the state variables `cached` and `next`.
    """
    active = [s for s, segment in enumerate(view) if not segment.is_sealed]
    if cached is not None or sent >= batches or not active:
        return []
    s = active[0]
    return [Outcome(f"f{f} adopts s{s}", (s, max(offset, view[s].start)))]


def open_segment(
    f: int,
    limits: tuple[int, int],
    cached: Cached,
    sent: int,
    view: Segments,
    offset: int,
    cp: Segments,
) -> list[Outcome]:
    """Let frontend `f` try to open a segment if it knows no active one and has a batch left.

    The outcome has new values for the state variables `cp` (the control plane), `view` and
    `cached`.
    """
    batches, most = limits
    if cached is not None or sent >= batches or not all(segment.is_sealed for segment in view):
        return []
    may_open = len(cp) < most and all(segment.is_sealed for segment in cp)
    if not may_open or offset < (cp[-1].end if cp else 0):
        return [Outcome(f"f{f} is refused a new segment", (cp, cp, None))]
    grown = (*cp, Segment(is_sealed=False, start=offset, length=0))
    return [Outcome(f"f{f} opens s{len(cp)} at {offset}", (grown, grown, len(cp)))]


def hits_batch_bound(batches: int, cached: Cached, sent: int) -> bool:
    """Return whether only the bound on batches keeps a frontend from sending."""
    return cached is not None and sent == batches


def hits_segment_bound(
    limits: tuple[int, int], cached: Cached, sent: int, view: Segments, offset: int, cp: Segments
) -> bool:
    """Return whether only the bound on segments stops a frontend from opening another segment."""
    batches, most = limits
    is_at_the_end = bool(cp) and offset >= cp[-1].end
    is_all_sealed = all(segment.is_sealed for segment in (*view, *cp))
    return cached is None and sent < batches and is_all_sealed and len(cp) == most and is_at_the_end


def append(
    f: int, s: int, requests: int, store: Store, pending: Pending, refusals: int
) -> list[Outcome]:
    """Let the store of segment `s` take a waiting append, if any, or refuse it if fenced.

    The outcome has new values for the state variables `requests`, `store`, `pending` and
    `refusals`.
    """
    if not requests:
        return []
    if store.is_fenced:
        values = (requests - 1, store, pending, refusals + 1)
        return [Outcome(f"s{s} refuses an append of f{f}", values)]
    grown = Store(store.appended + 1, is_fenced=False)
    values = (requests - 1, grown, with_ack(pending, store.appended, f), refusals)
    return [Outcome(f"s{s} takes an append of f{f}", values)]


def receive_ack(
    f: int, s: int, pending: Pending, acked: Acked, offset: int, cp: Segments
) -> list[Outcome]:
    """Return one outcome for each pending acknowledgement that frontend `f` could receive.

    The outcome has new values for the state variables `pending`, `acked` and `next`.
    """
    return [
        Outcome(
            f"f{f} hears that its record {place} stands in s{s}",
            (with_ack(pending, place, None), acked | {place}, max(offset, cp[s].start + place + 1)),
        )
        for place, owner in enumerate(pending)
        if owner == f
    ]


def receive_refusal(
    f: int,
    s: int,
    refusals: int,
    store: Store,
    cp: Segments,
    cached: Cached,
    owed: Cached,
    offset: int,
) -> list[Outcome]:
    """Deliver to a frontend the answer that its append was refused by a fenced segment.

    The outcome has new values for the state variables `refusals`, `cached`, `owed` and `next`.
    """
    if not refusals:
        return []
    is_current = cached == s
    resumed = cp[s].start + store.appended if is_current else offset
    values = (refusals - 1, None if is_current else cached, None if owed == s else owed, resumed)
    return [Outcome(f"f{f} hears that s{s} is sealed", values)]


def request_roll(f: int, cached: Cached, owed: Cached) -> list[Outcome]:
    """Mark the frontend's cached segment as due for a roll, unless a roll is pending.

    The outcome has a new value for the state variable `owed`, which holds the pending roll.
    """
    if cached is None or owed is not None:
        return []
    return [Outcome(f"f{f} owes the roll of s{cached}", (cached,))]


def send_fence(f: int, s: int, owed: Cached, fences: int, answers: int) -> list[Outcome]:
    """Send the fence for a pending roll, unless that fence or its answer is in transit.

    The outcome has a new value for the state variable `fences`.
    """
    if owed != s or fences or answers:
        return []
    return [Outcome(f"f{f} sends a fence to s{s}", (1,))]


def deliver_fence(f: int, s: int, fences: int, store: Store, answers: int) -> list[Outcome]:
    """Deliver a fence to a store, which answers it and refuses all later appends.

    The outcome has new values for the state variables `fences`, `store` and `answers`.
    """
    if not fences:
        return []
    latched = Store(store.appended, is_fenced=True)
    return [Outcome(f"s{s} is fenced for f{f}", (fences - 1, latched, answers + 1))]


def seal(
    f: int,
    s: int,
    has_defect: bool,
    answers: int,
    store: Store,
    cp: Segments,
    cached: Cached,
    owed: Cached,
    offset: int,
) -> list[Outcome]:
    """Deliver a fence's answer to a frontend, which seals the segment unless it is already sealed.

    With `has_defect`, it seals at its own `offset` instead of at the store's end. The outcome sets
    the state variables `answers`, `cp`, `view`, `cached`, `owed` and `next`.
    """
    if not answers:
        return []
    start = cp[s].start
    still_owed = None if owed == s else owed
    if cp[s].is_sealed:
        values = (answers - 1, cp, cp, cached, still_owed, offset)
        return [Outcome(f"f{f} hears the end of s{s}, sealed before", values)]
    end = offset if has_defect else start + store.appended
    sealed = (*cp[:s], Segment(is_sealed=True, start=start, length=end - start), *cp[s + 1 :])
    values = (answers - 1, sealed, sealed, None, still_owed, end)
    return [Outcome(f"f{f} seals s{s} at {end}", values)]


def refresh(f: int, view: Segments, cp: Segments, cached: Cached, offset: int) -> list[Outcome]:
    """Refresh a frontend's outdated view, and drop its cached head if that is now sealed.

    The outcome has new values for the state variables `view`, `cached` and `next`.
    """
    is_stale = cached is not None and cp[cached].is_sealed
    if view == cp and not is_stale:
        return []
    if cached is not None and is_stale:
        return [Outcome(f"f{f} refreshes and drops s{cached}", (cp, None, cp[cached].end))]
    return [Outcome(f"f{f} refreshes", (cp, cached, offset))]


def lose_message(what: str, count: int) -> list[Outcome]:
    """Lose one of `count` identical messages under way; the outcome holds the new count."""
    return [Outcome(f"{what} is lost", (count - 1,))] if count else []


def lose_acknowledgement(s: int, pending: Pending) -> list[Outcome]:
    """Lose any one acknowledgement that is in transit from segment `s`.

    Each outcome has a new value for the state variable `pending`.
    """
    return [
        Outcome(
            f"the acknowledgement of record {place} of s{s} to f{owner} is lost",
            (with_ack(pending, place, None),),
        )
        for place, owner in enumerate(pending)
        if owner is not None
    ]
