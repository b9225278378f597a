"""Makes a failing run of the target easy to read: a small cluster, plain values, a natural order.

`random_runs.shrink` only removes steps, so its result still has the cluster that was drawn: say,
five brokers, offsets of 16 digits, and the request p3.7 at the frontend f2. This module plays
variants of that run, each simpler in one respect, and keeps every variant that still fails.

A variant sends other messages than the original, with other names, numbers and contents. So a
delivery does not name its message by content, but by cause, as in "the `Replicate` to b2 that step
9 has sent". That description stays right when the offsets or the requests are renumbered.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import MISSING, fields, is_dataclass, replace
from itertools import combinations, islice, permutations
from typing import Any, NamedTuple

from malachi_model.checker.model.network.playing.player import Player
from malachi_model.checker.model.network.playing.role_errors import playing
from malachi_model.checker.model.network.playing.service import Serve
from malachi_model.checker.model.network.random.random_runs import Line, Run, take_loosely
from malachi_model.checker.model.network.simulator.actions import (
    Action,
    Ask,
    Deliver,
    Drop,
    Elapse,
    Envelope,
    Fire,
    MessageId,
)
from malachi_model.checker.model.network.simulator.nodes import Layout, OldTopic, Roles
from malachi_model.checker.model.network.simulator.transport import Played
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.shrinking import Shrinker
from malachi_model.reference.target.messages import Message, Produce
from malachi_model.reference.target.values import Address, Policy, RequestId, Settings
from malachi_model.spec.commands import BindTopicPolicy
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Cursor, Offset, SegmentId

MOST_STEPS = 200_000
"""Simplifying stops after it has played this many steps, which take some seconds."""
MOST_RENAMINGS = 48
"""How many ways to assign the brokers' parts are tried in one smaller cluster."""
SHORT = 12
"""Before a phase without faults, so many steps are not worth a search for another phase."""
OTHER_PHASES = 12
"""How many seeds of that phase are tried after each beginning of the run."""
LONG = 100
"""A run of more steps is first made shorter, because every other variant then costs less."""
PLAIN_KEYS = (b"k", b"a", b"b")


class Move(NamedTuple):
    """A line of a script, with the line that has sent the message which it delivers or loses."""

    step: Action | Serve
    message: Message | None
    place: int
    """The index of the line in the run from which it is taken."""
    cause: int | None = None
    """The `place` of the line that has sent its message."""
    rank: int = 0
    """How many earlier messages of the same kind that line has sent on the same link."""


class Variant(NamedTuple):
    """A cluster and some moves, which may or may not all be possible in it."""

    layout: Layout
    moves: Sequence[Move]

    def take(self, player: Player, kept: list[Line]) -> None:
        """Play the moves that can happen, and add each to `kept` before it is played."""
        sent_by: dict[int | None, Sequence[Envelope]] = {}
        for step, message, place, cause, rank in self.moves:
            line: Line = step, message
            if isinstance(step, Deliver | Drop):
                alike = [it for it in sent_by.get(cause, ()) if _is_alike(it.id, step.id)]
                if rank < len(alike):
                    line = replace(step, id=alike[rank].id), alike[rank].message
            count = len(player.played)
            take_loosely(player, [line], kept)
            sent_by[place] = [sent for each in player.played[count:] for sent in each.sent]

    def play(self, roles: Roles, *, judges_messages: bool = False) -> Run:
        """Play the variant up to its first violation. Raises ModelError if a role misbehaves."""
        player = Player(self.layout, roles, judges_messages=judges_messages)
        kept: list[Line] = []
        with playing(player, "a simpler form of the run"):
            self.take(player, kept)
        return Run(player, tuple(step for step, _ in kept))


def _is_alike(one: MessageId, other: MessageId) -> bool:
    return (one.sender, one.to, one.kind) == (other.sender, other.to, other.kind)


def played_by_line(run: Run) -> list[list[Played]]:
    """Return the steps of each line of a run's script.

    A phase without faults has many. An action has one, or none if its role has raised an error.
    """
    played, at = run.player.played, 0
    stretches = []
    for index, line in enumerate(run.script):
        end = at + 1
        if isinstance(line, Serve):
            following = run.script[index + 1 : index + 2]
            later = (it for it in range(at, len(played)) if played[it].action is following[0])
            end = next(later, len(played)) if following else len(played)
        stretches.append(played[at:end])
        at = end
    return stretches


def variant_of(run: Run) -> Variant:
    """Return the variant that plays a run again."""
    causes: dict[MessageId, tuple[int, int]] = {}
    moves = []
    for place, (line, stretch) in enumerate(zip(run.lines(), played_by_line(run), strict=True)):
        step, message = line
        cause = causes.get(step.id, ()) if isinstance(step, Deliver | Drop) else ()
        moves.append(Move(step, message, place, *cause))
        ranks: Counter[tuple[Address, Address, str]] = Counter()
        for message_id, _ in (sent for each in stretch for sent in each.sent):
            link = message_id.sender, message_id.to, message_id.kind
            causes[message_id] = place, ranks[link]
            ranks[link] += 1
    return Variant(run.player.network.layout, moves)


def simplified(failed: Run, invariant: str | None = None) -> Run:
    """Return a simple run that violates an invariant, by default the first that `failed` does."""
    wanted = invariant or failed.player.breaches[0].invariant
    roles, judges_messages = failed.player.network.roles, failed.player.judge.history is not None
    budget = MOST_STEPS

    def attempt(variant: Variant) -> Run | None:
        nonlocal budget
        budget -= len(variant.moves)
        # An edited role may raise an error in a cluster that the original run did not have.
        with suppress(ModelError):
            run = variant.play(roles, judges_messages=judges_messages)
            budget -= len(run.player.played)
            return run if wanted in run.broken else None
        return None

    return Simplifier(failed, attempt, lambda: budget > 0).simplify()


class Simplifier:
    """Keeps the simplest failing run so far. `attempt` returns a variant's run if that fails."""

    def __init__(
        self, failed: Run, attempt: Callable[[Variant], Run | None], has_budget: Callable[[], bool]
    ) -> None:
        self.run = failed
        self._best = variant_of(failed)
        self._attempt = attempt
        self._has_budget = has_budget

    def simplify(self) -> Run:
        """Simplify until no further step can be removed, and then give the run plain names."""
        length = None
        while length != len(self._best.moves):
            length = len(self._best.moves)
            self._exhaust(_with_other_phases, _quieter_phases)
            if length > LONG:
                self._remove_steps()
            self._exhaust(_smaller_clusters, _plainer_settings, _plainer_steps)
            self._untangle()
            self._remove_steps()
        self._untangle()
        for renamed in (_with_nodes_in_order, _with_requests_in_order):
            self._try(renamed(self._best))
        return self.run

    def _try(self, variant: Variant) -> bool:
        """Play a variant, and keep it as the best if it still fails. Return whether it is kept."""
        run = self._attempt(variant) if self._has_budget() and variant != self._best else None
        if run is None or (found := variant_of(run)) == self._best:
            return False
        self.run, self._best = run, found
        return True

    def _exhaust(self, *kinds: Callable[[Variant], Iterator[Variant]]) -> None:
        """Simplify in each of some ways, until no variant of that kind fails."""
        for variants in kinds:
            while self._has_budget() and any(map(self._try, variants(self._best))):
                pass

    def _remove_steps(self) -> None:
        Shrinker(self._best.moves, self._try_moves, self._has_budget).shrink()

    def _try_moves(self, moves: Sequence[Move]) -> Sequence[Move] | None:
        """Try other moves in the same cluster. Return those that were played, if they are kept."""
        return self._best.moves if self._try(Variant(self._best.layout, moves)) else None

    def _untangle(self) -> None:
        """Put causes and effects next to each other, so that only the delays that matter remain."""
        for reordered in (_with_effect_earlier, _with_cause_later):
            for index in range(len(self._best.moves)):
                moves = self._best.moves
                if index < len(moves) and (cause := moves[index].cause) is not None:
                    self._try_moves(reordered(moves, cause, index))


# The order of the steps. In the moves of a run, each index is the `place` of its move.


def _end_of_effects(moves: Sequence[Move], cause: int) -> int:
    """Return the index of the first move after `cause` that does not follow from it."""
    end = cause + 1
    while end < len(moves) and moves[end].cause in range(cause, end):
        end += 1
    return end


def _with_effect_earlier(moves: Sequence[Move], cause: int, effect: int) -> Sequence[Move]:
    """Move the delivery at index `effect` up, to just after its `cause` and that one's effects."""
    end = _end_of_effects(moves, cause)
    if effect < end:
        return moves
    return [*moves[:end], moves[effect], *moves[end:effect], *moves[effect + 1 :]]


def _with_cause_later(moves: Sequence[Move], cause: int, effect: int) -> Sequence[Move]:
    """Move the chain of moves that contains `cause` down, to just before the delivery `effect`."""
    start = cause
    while (earlier := moves[start].cause) is not None and _end_of_effects(moves, earlier) > cause:
        start = earlier
    end = _end_of_effects(moves, start)
    if effect < end:
        return moves
    return [*moves[:start], *moves[end:effect], *moves[start:end], *moves[effect:]]


# Names and values.


def _mapped(value: Any, change: Callable[[Any], Any]) -> Any:  # noqa: ANN401 - any part of an action
    """Apply `change` to a value and to everything in it, the innermost parts first."""
    if is_dataclass(value) and not isinstance(value, type):
        parts = {it.name: _mapped(getattr(value, it.name), change) for it in fields(value)}
        value = replace(value, **parts)
    elif isinstance(value, tuple | frozenset):
        make = getattr(value, "_make", type(value))
        value = make(_mapped(each, change) for each in value)
    return change(value)


def _changed(moves: Sequence[Move], change: Callable[[Any], Any]) -> list[Move]:
    """Apply `change` to every value within the steps of some moves."""
    return [move._replace(step=_mapped(move.step, change)) for move in moves]


def _renamed(moves: Sequence[Move], names: Mapping[Any, Any]) -> list[Move]:
    """Replace the names of nodes, clients or keys in some moves."""
    return _changed(moves, lambda it: names.get(it, it) if isinstance(it, str | bytes) else it)


def _mentions(moves: Sequence[Move]) -> Counter[str]:
    """Count how often the moves mention each name, in the order of their first mentions."""
    counts: Counter[str] = Counter()

    def count(value: object) -> object:
        if isinstance(value, str):
            counts[value] += 1
        return value

    _changed(moves, count)
    return counts


def _with_nodes_in_order(variant: Variant) -> Variant:
    """Let f1 be the first frontend that acts, and c1 the first coordinator."""
    layout, mentioned = variant.layout, list(_mentions(variant.moves))
    names: dict[Address, Address] = {}
    for group in (layout.frontends, layout.coordinators):
        names.update(zip((it for it in mentioned if it in group), group, strict=False))
    return Variant(layout, _renamed(variant.moves, names))


def _with_requests_in_order(variant: Variant) -> Variant:
    """Call the clients p1, p2 and so on, and number the requests of each from 1."""
    requests = [move.step.request for move in variant.moves if isinstance(move.step, Ask)]
    clients = dict.fromkeys(request.client for request in requests)
    names = {client: f"p{number}" for number, client in enumerate(clients, 1)}

    def renumbered(value: object) -> object:
        if not isinstance(value, RequestId):
            return value
        numbers = sorted({it.number for it in requests if it.client == value.client})
        return value._replace(number=numbers.index(value.number) + 1)

    return Variant(variant.layout, _renamed(_changed(variant.moves, renumbered), names))


def _with_step(variant: Variant, index: int, step: Action | Serve) -> Variant:
    moves = list(variant.moves)
    moves[index] = moves[index]._replace(step=step)
    return Variant(variant.layout, moves)


def _with_other_phases(variant: Variant) -> Iterator[Variant]:
    """Yield beginnings of a run that ends in a phase without faults, each with other such phases.

    The phase draws its requests and its order of messages, so nearly every removed step changes all
    of it. If the violation needs some luck there, then removing steps alone gets nowhere.
    """
    moves = variant.moves[:-1]
    if len(moves) > SHORT and isinstance((last := variant.moves[-1]).step, Serve):
        for length in (len(moves) // share for share in (16, 8, 4, 2)):
            for seed in range(OTHER_PHASES):
                plan = replace(last.step, seed=seed)
                if seed % 2 == 0:
                    plan = replace(plan, kinds=(), busy_rounds=0, keeps_writing=False)
                yield Variant(variant.layout, [*moves[:length], last._replace(step=plan)])


def _quieter_phases(variant: Variant) -> Iterator[Variant]:
    """Yield variants in which clients do less after the faults have ended."""
    quiet: dict[str, Any] = {"kinds": (), "busy_rounds": 0}
    quiet |= {option.name: False for option in fields(Serve) if option.default is False}
    for index, move in enumerate(variant.moves):
        if isinstance(plan := move.step, Serve):
            plans = [replace(plan, **quiet)]
            plans += (replace(plan, **{name: value}) for name, value in quiet.items())
            plans.append(replace(plan, busy_rounds=min(plan.busy_rounds, 1)))
            plans.append(replace(plan, names=plan.names[:1]))
            yield from (_with_step(variant, index, it) for it in dict.fromkeys(plans))


def _plainer_steps(variant: Variant) -> Iterator[Variant]:
    """Yield variants with fewer duplicates, suspects, records or keys, or with rounder times."""
    keys: dict[bytes, None] = {}
    for index, move in enumerate(variant.moves):
        yield from (_with_step(variant, index, it) for it in _plainer_actions(move.step))
        if isinstance(move.step, Ask) and isinstance(move.step.operation, Produce):
            keys.update((it.key, None) for it in move.step.operation.records if it.key is not None)
    for key in keys:
        plainer = PLAIN_KEYS[: PLAIN_KEYS.index(key)] if key in PLAIN_KEYS else PLAIN_KEYS
        yield from (Variant(variant.layout, _renamed(variant.moves, {key: it})) for it in plainer)


def _plainer_actions(step: Action | Serve) -> Iterator[Action]:
    """Yield simpler actions that could take the place of one step."""
    match step:
        case Deliver(is_repeated=True):
            yield replace(step, is_repeated=False)
        case Deliver(is_old=True):
            yield replace(step, is_old=False)
        case Fire(node, suspects):
            yield from (Fire(node, suspects - {each}) for each in sorted(suspects))
        case Elapse(ms):
            yield from (Elapse(each) for each in (10, 100, 1_000) if each < ms)
        case Ask(operation=Produce(topic, records)) if len(records) > 1:
            half = len(records) // 2
            for fewer in (records[:1], records[:half], records[half:], records[1:], records[:-1]):
                yield replace(step, operation=Produce(topic, fewer))
        case _:
            pass


# The cluster.


def _with_settings(layout: Layout, **changes: Any) -> Iterator[Layout]:  # noqa: ANN401 - fields of `Settings`
    """Yield the cluster with other settings, unless they are the same or invalid."""
    with suppress(ValueError):
        if (settings := replace(layout.settings, **changes)) != layout.settings:
            yield replace(layout, settings=settings)


def _placements(layout: Layout, variant: Variant) -> Iterator[Variant]:
    """Yield a variant's moves for another cluster, with the brokers' parts assigned in many ways.

    Placement hashes the names of brokers and segments. So in another cluster, b1 may have to do
    what the primary b4 did before. The brokers that do the most are the first to get a part.
    """
    old = [disk.broker for disk in variant.layout.settings.first_disks]
    count, mentions = len(layout.settings.first_disks), _mentions(variant.moves)
    busiest = sorted(old, key=lambda broker: -mentions[broker])
    chosen = (it for some in combinations(busiest, count) for it in permutations(some))
    tried = set()
    for kept in (old[:count], *islice(chosen, MOST_RENAMINGS)):
        renaming = zip([*kept, *(it for it in old if it not in kept)], old, strict=True)
        names = {was: now for was, now in renaming if mentions[was]}
        if (key := frozenset(names.items())) not in tried:
            tried.add(key)
            yield Variant(layout, _renamed(variant.moves, names))


def _smaller_clusters(variant: Variant) -> Iterator[Variant]:
    """Yield variants with fewer nodes, topics or replicas, or with offsets that begin at 0."""
    layout, moves = variant
    settings = layout.settings
    for role in ("frontends", "coordinators"):
        group = getattr(layout, role)
        for gone, heir in permutations(group, 2):
            # The last name is the one that disappears.
            names = {group[-1]: gone, gone: gone if heir == group[-1] else heir}
            fewer: dict[str, Any] = {role: group[:-1]}
            yield Variant(replace(layout, **fewer), _renamed(moves, names))
    yield from _with_fewer_vnodes(variant)
    for disk in layout.newcomers:
        others = tuple(it for it in layout.newcomers if it != disk)
        yield Variant(replace(layout, newcomers=others), moves)
    for topic in layout.topics:
        yield from _with_simpler_topic(variant, topic)
    # Two replicas come last, because most readers think of a majority as two of three.
    counts = (1, 3, 2) if settings.replicas > 3 else (1,)  # noqa: PLR2004 - see above
    for replicas in dict.fromkeys((*counts, settings.replicas)):
        most = len(settings.first_disks) - (replicas == settings.replicas)
        for brokers in range(replicas, min(most, replicas + 2) + 1):
            disks = settings.first_disks[:brokers]
            kept = {disk.broker for disk in disks}
            racks = Map(it for it in settings.attributes.items() if it[0] in kept)
            for smaller in _with_settings(
                layout, replicas=replicas, first_disks=disks, attributes=racks
            ):
                yield from _placements(smaller, variant)


def _with_fewer_vnodes(variant: Variant) -> Iterator[Variant]:
    """Yield the variant in which one vnode does the work of all, and then those that lack one."""
    layout, moves = variant
    settings = layout.settings
    first = min(settings.first_ring)
    for alone in _with_settings(layout, tokens=Map({first: 0}), first_ring=frozenset({first})):
        yield Variant(alone, _renamed(moves, dict.fromkeys(settings.tokens, first)))
    for vnode in sorted(set(settings.tokens) - {first}, reverse=True):
        tokens, ring = settings.tokens.delete(vnode), settings.first_ring - {vnode}
        for fewer in _with_settings(layout, tokens=tokens, first_ring=ring):
            yield Variant(fewer, moves)


def _with_simpler_topic(variant: Variant, topic: OldTopic) -> Iterator[Variant]:
    """Yield variants without a topic, or in which its offsets or segment numbers begin lower."""
    layout, moves = variant

    def with_topic(*topics: OldTopic) -> Layout:
        kept = (topics if each == topic else (each,) for each in layout.topics)
        return replace(layout, topics=tuple(each for some in kept for each in some))

    if len(layout.topics) > 1:
        yield Variant(with_topic(), moves)
    for start in range(min(topic.next_offset, 2)):
        shifted = _with_offsets_from(moves, topic.next_offset, start)
        yield Variant(with_topic(replace(topic, next_offset=start)), shifted)
    if topic.next_segment:

        def renumbered(value: object) -> object:
            if isinstance(value, SegmentId) and value.seq >= topic.next_segment:
                return SegmentId(value.range_id, type(value.seq)(value.seq - topic.next_segment))
            return value

        fresh = with_topic(replace(topic, next_segment=0))
        yield from _placements(fresh, Variant(layout, _changed(moves, renumbered)))


def _with_offsets_from(moves: Sequence[Move], old: int, new: int) -> list[Move]:
    """Shift the cursors in some moves, for a topic whose offsets begin at `new`, not `old`."""

    def shifted(value: object) -> object:
        if isinstance(value, Cursor) and value.offset >= old:
            return Cursor(value.source, Offset(value.offset - old + new))
        return value

    return _changed(moves, shifted)


def _plainer_settings(variant: Variant) -> Iterator[Variant]:
    """Yield variants in which one more setting, or one more part of a policy, has its default."""
    layout, moves = variant
    settings = layout.settings
    changes: list[dict[str, Any]] = [
        {it.name: it.default}
        for it in fields(Settings)
        if it.default is not MISSING and it.name not in {"replicas", "tokens", "first_ring"}
    ]
    for name, policy in sorted(settings.policies.items()):
        others = settings.policies.delete(name)
        # As the default, the policy needs no request that binds a topic to it.
        unbound = [move for move in moves if not _binds_a_policy(move.step)]
        for plainer in _with_settings(layout, policies=others, default_policy=policy):
            yield Variant(plainer, unbound)
        changes.append({"policies": others})
        changes += ({"policies": others.set(name, it)} for it in _plainer_policies(policy))
    changes += ({"default_policy": it} for it in _plainer_policies(settings.default_policy))
    for change in changes:
        for plainer in _with_settings(layout, **change):
            is_placed_anew = not change.keys().isdisjoint({"attributes", "default_policy"})
            yield from (
                _placements(plainer, variant) if is_placed_anew else [Variant(plainer, moves)]
            )


def _binds_a_policy(step: Action | Serve) -> bool:
    return isinstance(step, Ask) and isinstance(step.operation, BindTopicPolicy)


def _plainer_policies(policy: Policy) -> Iterator[Policy]:
    """Yield a policy without its spread, without its minimum of domains, or without one limit."""
    yield Policy(retention=policy.retention)
    yield replace(policy, min_domains=None)
    for limit in fields(policy.retention):
        yield replace(policy, retention=replace(policy.retention, **{limit.name: None}))
