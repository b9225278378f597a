"""Makes a failing run of the target easy to read: a small cluster, plain values, a natural order.

`random_runs.shrink` only removes steps, so its result still has the cluster that was drawn: say,
five brokers, offsets of 16 digits, and the request p3.7 at the frontend f2. This module plays
variants of that run, each simpler in one respect, and keeps every variant that still fails.

A variant sends other messages than the original, with other names, numbers and contents. So a
delivery does not name its message by content, but by cause, as in "the `Replicate` to b2 that step
9 has sent". That description stays right when the offsets or the requests are renumbered.

A run's *script* is the list of its actions, and each entry is a *line*. A *phase without faults*,
in which liveness is checked, is a single line (`Serve`), which draws its own steps from a seed.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import MISSING, fields, is_dataclass, replace
from itertools import combinations, islice, permutations
from typing import Any, NamedTuple, get_args

from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.shrinking import Shrinker, best_effort, may_go_on
from malachi_model.extensions.target.model.invariants.ranking import worst_first
from malachi_model.extensions.target.model.playing.liveness import Serve
from malachi_model.extensions.target.model.playing.liveness_options import without_unused_details
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.playing.role_errors import playing
from malachi_model.extensions.target.model.random.random_runs import (
    Line,
    Run,
    take_loosely,
    with_worst_harm,
)
from malachi_model.extensions.target.model.simulator.actions import (
    Action,
    Ask,
    Deliver,
    Drop,
    Elapse,
    Envelope,
    Fire,
    MessageId,
)
from malachi_model.extensions.target.model.simulator.new_requests import EXTENDED, new_fields
from malachi_model.extensions.target.model.simulator.nodes import Layout, OldTopic, Roles
from malachi_model.extensions.target.model.simulator.transport import Played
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
"""The keys that are tried in the place of a drawn one, the plainest first."""
BEGINNINGS = (16, 8, 4, 2)
"""The beginnings of a run that are tried with another phase: its first 1/16, 1/8 and so on."""
ROUND_TIMES_MS = (10, 100, 1_000)
MOST_SPARES = 2
"""A smaller cluster is tried with up to so many brokers beyond the replicas of one segment."""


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

    def take(self, player: Player) -> None:
        """Play the moves that can happen."""
        sent_by: dict[int | None, Sequence[Envelope]] = {}
        for step, message, place, cause, rank in self.moves:
            line: Line = step, message
            if isinstance(step, Deliver | Drop):
                alike = [sent for sent in sent_by.get(cause, ()) if _is_alike(sent.id, step.id)]
                # If the cause no longer sends it, `take_loosely` looks for a similar message.
                if rank < len(alike):
                    line = replace(step, id=alike[rank].id), alike[rank].message
            elif isinstance(step, Fire):
                # A smaller cluster may lack a suspect, and a saved case must not name that one.
                suspects = step.suspects.intersection(self.layout.brokers)
                line = replace(step, suspects=suspects), message
            count = len(player.played)
            take_loosely(player, [line], kept=[])
            sent_by[place] = [sent for played in player.played[count:] for sent in played.sent]

    def play(self, roles: Roles, *, judges_messages: bool = False) -> Run:
        """Play the variant up to its first violation. Raises ModelError if a role misbehaves."""
        player = Player(self.layout, roles, judges_messages=judges_messages)
        with playing(player, "a simpler form of the run"):
            self.take(player)
        return Run.of(player)


def _is_alike(one: MessageId, other: MessageId) -> bool:
    """Return whether two messages are of the same kind, and travel on the same link."""
    return (one.sender, one.to, one.kind) == (other.sender, other.to, other.kind)


def played_by_line(run: Run) -> list[list[Played]]:
    """Return the steps of each line of a run's script.

    A phase without faults has many. An action has one, or none if its role has raised an error.
    """
    played = run.player.played
    stretches = []
    start = 0
    for index, line in enumerate(run.script):
        if not isinstance(line, Serve):
            end = start + 1
        elif index + 1 == len(run.script):
            end = len(played)
        else:
            # The phase lasts until the step that plays the very action of the next line.
            next_line = run.script[index + 1]
            later = (at for at in range(start, len(played)) if played[at].action is next_line)
            end = next(later, len(played))
        stretches.append(played[start:end])
        start = end
    return stretches


def variant_of(run: Run) -> Variant:
    """Return the variant that plays a run again."""
    # For each message that was sent so far, the `cause` and the `rank` of a move that delivers it.
    causes: dict[MessageId, tuple[int, int]] = {}
    moves = []
    for place, (line, stretch) in enumerate(zip(run.lines(), played_by_line(run), strict=True)):
        step, message = line
        cause = causes.get(step.id, ()) if isinstance(step, Deliver | Drop) else ()
        moves.append(Move(step, message, place, *cause))
        ranks: Counter[tuple[Address, Address, str]] = Counter()
        for message_id, _ in (sent for played in stretch for sent in played.sent):
            link = message_id.sender, message_id.to, message_id.kind
            causes[message_id] = place, ranks[link]
            ranks[link] += 1
    return Variant(run.player.network.layout, moves)


def simplified(failed: Run, invariant: str | None = None) -> Run:
    """Return a simple run that violates an invariant, by default the worst that `failed` shows."""
    if invariant is not None:
        return _simplified(failed, invariant)
    simple = _simplified(with_worst_harm(failed))
    # The drawn settings may have excused a harm that the plain ones do not. For example, a request
    # is allowed to fail if the timeout is very short.
    worse = with_worst_harm(simple)
    return simple if worse is simple else _simplified(worse)


def _simplified(failed: Run, invariant: str | None = None) -> Run:
    """Simplify a run, and keep its violation of an invariant, or by default its worst one."""
    wanted = frozenset({invariant or worst_first(failed.player.violations)[0].invariant})
    roles, judges_messages = failed.player.network.roles, failed.player.checker.history is not None
    budget = MOST_STEPS

    def attempt(variant: Variant) -> Run | None:
        nonlocal budget
        budget -= len(variant.moves)
        # An edited role may raise an error in a cluster that the original run did not have.
        with suppress(ModelError):
            run = variant.play(roles, judges_messages=judges_messages)
            budget -= len(run.player.played)
            return run if run.fails_like(failed, wanted) else None
        return None

    simplest = failed
    with best_effort():
        simplest = Simplifier(failed, attempt, lambda: may_go_on(budget)).simplify()
    return simplest  # noqa: RET504 - `best_effort` may have swallowed an error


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
        with best_effort():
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
        # A variant may play as the best one does, when its changes turn out to be impossible.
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
        """Remove stretches of moves for as long as the rest still fails (delta debugging)."""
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
    # Go back to the first move of the unbroken chain of effects that `cause` belongs to.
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
        parts = {part.name: _mapped(getattr(value, part.name), change) for part in fields(value)}
        value = replace(value, **parts)
    elif isinstance(value, tuple | frozenset):
        make = getattr(value, "_make", type(value))  # a named tuple is built by `_make`
        value = make(_mapped(each, change) for each in value)
    elif isinstance(value, Map):
        value = Map(_mapped(pair, change) for pair in value.items())
    return change(value)


def _changed(moves: Sequence[Move], change: Callable[[Any], Any]) -> list[Move]:
    """Apply `change` to every value within the steps of some moves."""
    return [move._replace(step=_mapped(move.step, change)) for move in moves]


def _renamed(moves: Sequence[Move], names: Mapping[Any, Any]) -> list[Move]:
    """Replace the names of nodes, clients or keys in some moves."""

    def renamed(value: object) -> object:
        return names.get(value, value) if isinstance(value, str | bytes) else value

    return _changed(moves, renamed)


def _values_in(moves: Sequence[Move]) -> list[object]:
    """Return every value within the steps of some moves."""
    found = []

    def collect(value: object) -> object:
        found.append(value)
        return value

    _changed(moves, collect)
    return found


def _mentions(moves: Sequence[Move]) -> Counter[str]:
    """Count how often the moves mention each name, in the order of their first mentions."""
    return Counter(value for value in _values_in(moves) if isinstance(value, str))


def _with_nodes_in_order(variant: Variant) -> Variant:
    """Let f1 be the first frontend that acts, and c1 the first coordinator."""
    layout, mentioned = variant.layout, list(_mentions(variant.moves))
    names: dict[Address, Address] = {}
    for group in (layout.frontends, layout.coordinators):
        acting = [name for name in mentioned if name in group]
        names.update(zip(acting, group, strict=False))
    return Variant(layout, _renamed(variant.moves, names))


def _with_requests_in_order(variant: Variant) -> Variant:
    """Call the clients p1, p2 and so on, and number the requests of each from 1."""
    # An operation may name a request too, even one that is no longer in the run.
    requests = [value for value in _values_in(variant.moves) if isinstance(value, RequestId)]
    clients = dict.fromkeys(request.client for request in requests)
    names = {client: f"p{number}" for number, client in enumerate(clients, 1)}

    def renumbered(value: object) -> object:
        if not isinstance(value, RequestId):
            return value
        numbers = sorted({other.number for other in requests if other.client == value.client})
        return value._replace(number=numbers.index(value.number) + 1)

    return Variant(variant.layout, _renamed(_changed(variant.moves, renumbered), names))


def _with_step(variant: Variant, index: int, step: Action | Serve) -> Variant:
    """Return a variant in which the move at `index` takes another step."""
    moves = list(variant.moves)
    if isinstance(old := moves[index].step, Ask) and isinstance(step, Ask):
        # An equal operation may be a retry, which a correct client would not change on its own.
        was, now = old.operation, step.operation
        moves = _changed(moves, lambda value: now if value == was else value)
    moves[index] = moves[index]._replace(step=step)
    return Variant(variant.layout, moves)


def _with_other_phases(variant: Variant) -> Iterator[Variant]:
    """Yield beginnings of a run that ends in a phase without faults, each with other such phases.

    The phase draws its requests and its order of messages, so nearly every removed step changes all
    of it. If the violation needs some luck there, then removing steps alone gets nowhere.
    """
    moves = variant.moves[:-1]
    if len(moves) > SHORT and isinstance((last := variant.moves[-1]).step, Serve):
        for length in (len(moves) // share for share in BEGINNINGS):
            for seed in range(OTHER_PHASES):
                plan = replace(last.step, seed=seed)
                # Every other phase is quiet, which gives a simpler run if it fails too.
                if seed % 2 == 0:
                    plan = replace(plan, kinds=(), busy_rounds=0, keeps_writing=False)
                yield Variant(variant.layout, [*moves[:length], last._replace(step=plan)])


def _quieter_phases(variant: Variant) -> Iterator[Variant]:
    """Yield variants in which clients do less after the faults have ended."""
    quiet: dict[str, Any] = {"kinds": (), "busy_rounds": 0}
    quiet |= {option.name: False for option in fields(Serve) if option.default is False}
    for index, move in enumerate(variant.moves):
        if isinstance(plan := move.step, Serve):
            # First all options are turned off at once, and then each by itself.
            plans = [replace(plan, **quiet)]
            plans += (replace(plan, **{name: value}) for name, value in quiet.items())
            plans.append(replace(plan, busy_rounds=min(plan.busy_rounds, 1)))
            plans.append(replace(plan, names=plan.names[:1]))
            plans = [without_unused_details(quieter) for quieter in plans]
            yield from (_with_step(variant, index, quieter) for quieter in dict.fromkeys(plans))


def _plainer_steps(variant: Variant) -> Iterator[Variant]:
    """Yield variants with fewer duplicates, suspects, records or keys, or with rounder times."""
    keys: dict[bytes, None] = {}
    for index, move in enumerate(variant.moves):
        yield from (_with_step(variant, index, action) for action in _plainer_actions(move.step))
        if isinstance(move.step, Ask):
            yield from (_with_step(variant, index, ask) for ask in _plainer_asks(move.step))
        if isinstance(move.step, Ask) and isinstance(move.step.operation, Produce):
            records = move.step.operation.records
            keys.update((record.key, None) for record in records if record.key is not None)
    for key in keys:
        # A key only ever becomes plainer, so that two keys cannot take turns for ever.
        plainer = PLAIN_KEYS[: PLAIN_KEYS.index(key)] if key in PLAIN_KEYS else PLAIN_KEYS
        for new_key in plainer:
            yield Variant(variant.layout, _renamed(variant.moves, {key: new_key}))


def _plainer_asks(ask: Ask) -> Iterator[Ask]:
    """Yield a request without its client's fault, or with a plainer value in one new field."""
    if ask.after is not None:
        yield replace(ask, after=None)
    if type(ask.operation) not in EXTENDED:
        return  # Only where runs draw any value is a plainer one sure to be a valid request.
    added = new_fields(type(ask.operation))
    for field in (field for field in fields(ask.operation) if field.name in added):
        value = getattr(ask.operation, field.name)
        if value == field.default:
            continue
        plainer: list[Any] = [] if field.default is MISSING else [field.default]
        if type(value) is int:
            plainer += range(min(value, 2))
        elif type(value) is tuple and value and ... in get_args(added[field.name]):
            plainer += value[1:], value[:-1]
        for other in plainer:
            yield replace(ask, operation=replace(ask.operation, **{field.name: other}))


def _plainer_actions(step: Action | Serve) -> Iterator[Action]:
    """Yield simpler actions that could take the place of one step."""
    match step:
        case Deliver(is_repeated=True):
            yield replace(step, is_repeated=False)
        case Deliver(is_old=True):
            yield replace(step, is_old=False)
        case Fire(suspects=suspects):
            yield from (replace(step, suspects=suspects - {broker}) for broker in sorted(suspects))
        case Elapse(ms):
            yield from (replace(step, ms=shorter) for shorter in ROUND_TIMES_MS if shorter < ms)
        case Ask(operation=Produce(records=records) as produce) if len(records) > 1:
            half = len(records) // 2
            for fewer in (records[:1], records[:half], records[half:], records[1:], records[:-1]):
                yield replace(step, operation=replace(produce, records=fewer))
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
    assignments = (order for some in combinations(busiest, count) for order in permutations(some))
    tried = set()
    for kept in (old[:count], *islice(assignments, MOST_RENAMINGS)):
        # The kept brokers get the first names, which are those of the smaller cluster.
        dropped = [broker for broker in old if broker not in kept]
        renaming = zip([*kept, *dropped], old, strict=True)
        names = {was: now for was, now in renaming if mentions[was]}
        if (key := frozenset(names.items())) not in tried:
            tried.add(key)
            yield Variant(layout, _renamed(variant.moves, names))


def _smaller_clusters(variant: Variant) -> Iterator[Variant]:
    """Yield variants with fewer nodes, topics or replicas, or with offsets that begin at 0."""
    layout, moves = variant
    yield from _with_merged_nodes(variant)
    yield from _with_fewer_vnodes(variant)
    for newcomer in layout.newcomers:
        others = tuple(disk for disk in layout.newcomers if disk != newcomer)
        yield Variant(replace(layout, newcomers=others), moves)
    for topic in layout.topics:
        yield from _with_simpler_topic(variant, topic)
    yield from _with_fewer_brokers(variant)


def _with_merged_nodes(variant: Variant) -> Iterator[Variant]:
    """Yield variants in which one frontend or coordinator, the heir, also does another's work."""
    layout, moves = variant
    for role in ("frontends", "coordinators"):
        group = getattr(layout, role)
        last = group[-1]
        for gone, heir in permutations(group, 2):
            # The last name has to disappear, so its node takes the name that has become free. If
            # f2 inherits from f1 among three frontends, f1 becomes f2, and f3 becomes f1.
            names = {last: gone, gone: gone if heir == last else heir}
            fewer: dict[str, Any] = {role: group[:-1]}
            yield Variant(replace(layout, **fewer), _renamed(moves, names))


def _with_fewer_brokers(variant: Variant) -> Iterator[Variant]:
    """Yield variants with fewer replicas, or with as many replicas and fewer brokers."""
    layout = variant.layout
    settings = layout.settings
    # Two replicas come last, because most readers think of a majority as two of three.
    counts = (1, 3, 2) if settings.replicas > 3 else (1,)  # noqa: PLR2004 - see above
    for replicas in dict.fromkeys((*counts, settings.replicas)):
        most = len(settings.first_disks)
        if replicas == settings.replicas:
            most -= 1  # otherwise the cluster would be no smaller
        for brokers in range(replicas, min(most, replicas + MOST_SPARES) + 1):
            disks = settings.first_disks[:brokers]
            kept = {disk.broker for disk in disks}
            racks = Map((name, rack) for name, rack in settings.attributes.items() if name in kept)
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

    def with_topic(new: OldTopic) -> Layout:
        return replace(layout, topics=tuple(new if old == topic else old for old in layout.topics))

    if len(layout.topics) > 1:
        others = tuple(other for other in layout.topics if other != topic)
        yield Variant(replace(layout, topics=others), moves)
    # The start 1 is tried too, because a bug may need offsets that do not begin at 0.
    for start in range(min(topic.next_offset, 2)):
        shifted = _with_offsets_from(moves, topic.next_offset, start)
        yield Variant(with_topic(replace(topic, next_offset=start)), shifted)
    if topic.next_segment:

        def renumbered(value: object) -> object:
            if isinstance(value, SegmentId) and value.seq >= topic.next_segment:
                return value._replace(seq=type(value.seq)(value.seq - topic.next_segment))
            return value

        fresh = with_topic(replace(topic, next_segment=0))
        yield from _placements(fresh, Variant(layout, _changed(moves, renumbered)))


def _with_offsets_from(moves: Sequence[Move], old: int, new: int) -> list[Move]:
    """Shift the cursors in some moves, for a topic whose offsets begin at `new`, not `old`."""

    def shifted(value: object) -> object:
        if isinstance(value, Cursor) and value.offset >= old:
            return value._replace(offset=Offset(value.offset - old + new))
        return value

    return _changed(moves, shifted)


def _plainer_settings(variant: Variant) -> Iterator[Variant]:
    """Yield variants in which one more setting, or one more part of a policy, has its default."""
    layout, moves = variant
    settings = layout.settings
    of_the_size = {"replicas", "tokens", "first_ring"}  # `_smaller_clusters` reduces these
    changes: list[dict[str, Any]] = [
        {setting.name: setting.default}
        for setting in fields(Settings)
        if setting.default is not MISSING and setting.name not in of_the_size
    ]
    for name, policy in sorted(settings.policies.items()):
        others = settings.policies.delete(name)
        # As the default, the policy needs no request that binds a topic to it.
        unbound = [move for move in moves if not _binds_a_policy(move.step)]
        for plainer in _with_settings(layout, policies=others, default_policy=policy):
            yield Variant(plainer, unbound)
        changes.append({"policies": others})
        changes += (
            {"policies": others.set(name, simpler)} for simpler in _plainer_policies(policy)
        )
    changes += (
        {"default_policy": simpler} for simpler in _plainer_policies(settings.default_policy)
    )
    for change in changes:
        for plainer in _with_settings(layout, **change):
            if change.keys().isdisjoint({"attributes", "default_policy"}):
                yield Variant(plainer, moves)
            else:
                # These two settings decide where copies go, so the brokers may swap their parts.
                yield from _placements(plainer, variant)


def _binds_a_policy(step: Action | Serve) -> bool:
    """Return whether a step is a request that binds a topic to a policy."""
    return isinstance(step, Ask) and isinstance(step.operation, BindTopicPolicy)


def _plainer_policies(policy: Policy) -> Iterator[Policy]:
    """Yield a policy without its spread, without its minimum of domains, or without one limit."""
    yield Policy(retention=policy.retention)
    yield replace(policy, min_domains=None)
    for limit in fields(policy.retention):
        yield replace(policy, retention=replace(policy.retention, **{limit.name: None}))
