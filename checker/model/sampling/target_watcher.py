"""Compares each step of a run of the target with the step that the recorded roles would take.

A role is a pure function, so that can be done after the run. So can more: a state of the run is
given an event that the run did not have there, such as an old message after a fault. That costs two
steps, and finds the states that are one event away from a place at which the edit matters.
"""

import pickle
from collections.abc import Callable, Collection, Hashable, Iterator, Sequence
from dataclasses import fields, replace
from functools import cache
from random import Random
from typing import Any, NamedTuple, get_args

from malachi_model.checker.model.defects.target.seeding import Arrangement
from malachi_model.checker.model.network import nodes
from malachi_model.checker.model.network.actions import (
    Action,
    DamageCopy,
    Deliver,
    Drop,
    Fire,
    LoseDisk,
    Restart,
)
from malachi_model.checker.model.network.nodes import Event, Node, Roles
from malachi_model.checker.model.network.random_runs import (
    Run,
    focus_of,
    go_on,
    play_seed,
    shrink,
    with_messages_judged,
)
from malachi_model.checker.model.network.transport import Played
from malachi_model.checker.model.network.wording import step_text
from malachi_model.checker.model.sampling.near_edit import Difference, Observation, Place, Trial
from malachi_model.checker.model.sampling.step_differences import (
    Result,
    Stepped,
    difference_of,
    kind_of_difference,
    result_of,
)
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.versions.rule_copies import RuleCopy
from malachi_model.checker.versions.rule_edits import RuleEdit
from malachi_model.reference.target import store, vnode
from malachi_model.reference.target.events import Damage, Delivery, Start, Tick
from malachi_model.reference.target.messages import Sends
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import Address, Settings
from malachi_model.spec.vocabulary import SegmentId

OTHER_EVENTS = 40
"""How many events that a run did not have are tried in its states; more if no step differs."""
AFTER_A_FAULT = 0.3
"""The share of them that come after a further fault of the node."""
GUARANTEES_EVERY = 16
"""Of the runs that differ, one in so many has its messages judged, which triples its time."""
FIRST_STATES: tuple[Callable[..., Node], ...] = (vnode.first_state, store.blank)
"""The rules that the network calls outside any step."""


class Compared(NamedTuple):
    """The results of one step on the recorded and on the edited roles."""

    recorded: Result
    current: Result
    taken: frozenset[str]
    differs: bool

    def place(
        self, event: Event, context: Hashable, at: int, lead: tuple[Action, ...] = ()
    ) -> Place:
        """Return the state after this step as a place to go on from."""
        how = kind_of_difference(self.recorded, self.current) if self.differs else None
        return Place((_cause_of(event), self.taken, how), context, at, lead, self.differs)


class TargetWatcher:
    """Plays runs of the target, and finds the places at which an edit matters."""

    def __init__(self, edit: RuleEdit, roles: Roles) -> None:
        self._edit, self._roles = edit, roles
        self.arranged_runs = len(_arrangements())
        self._recorded, self._current = _roles_in(edit.recorded), _roles_in(edit.current)
        self._affected = _affected_roles(edit)
        self._durability = {
            kind: sorted({*kind.DURABLE} ^ {*vars(edit.recorded.own_class(kind))["DURABLE"]})
            for kind in get_args(Node)
        }
        """For each role, the fields that a crash keeps in only one of the two versions."""

    @staticmethod
    def is_concerned(edit: RuleEdit) -> bool:
        """Whether an edit can change a run of the target."""
        is_own = any(each.path.startswith("reference/target/") for each in edit.edits)
        return is_own or bool(_affected_roles(edit))

    def shrink_trial(self, trial: Trial) -> Run:
        """Return a short run that breaks one of the promises that a trial breaks."""
        return shrink(_play(trial, self._roles))

    def _play_with_probes(self, trial: Trial) -> tuple[Run, dict[int, frozenset[str]]]:
        """Play a run. Return it with the probes of each step in which edited code may have run."""
        taken, is_all_probed = self._edit.taken, self._edit.is_all_probed
        by_event: dict[int, frozenset[str]] = {}

        def step(node: Node, event: Event) -> tuple[Any, Sends]:
            taken.clear()
            result = self._current.step(node, event)
            if taken or not is_all_probed:
                by_event[id(event)] = frozenset(taken)
            return result

        try:
            run = _play(trial, replace(self._roles, **dict.fromkeys(self._affected, step)))
        except ModelError as error:
            if not isinstance(error.__cause__, Exception):
                raise  # an endless loop is not run again
            return _play(trial, self._roles), {}  # only the imported rules can be blamed by name
        return run, {
            index: by_event[id(each.step.event)]
            for index, each in enumerate(run.player.played)
            if each.step and id(each.step.event) in by_event
        }

    def watch(self, trial: Trial) -> Observation:
        """Play a run, and compare its steps. Raises ModelError if a role misbehaves."""
        run, noticed = self._play_with_probes(trial)
        played, layout = run.player.played, run.player.network.layout
        start, seed, _ = trial.turns[-1] if trial.turns else (0, trial.seed, ())
        difference = self._difference_in_first_states(layout.settings)
        taken = set(self._edit.taken)
        # The steps before the place were compared in the run that this one leaves.
        compared = {
            index: found
            for index, probes in noticed.items()
            if index >= start - 1 and (found := self._compare_played(played[index], probes))
        }
        taken.update(*(each.taken for each in compared.values()))
        difference = difference or _clearest_difference(played, compared)
        if run.broken:
            return Observation(True, taken, difference=difference)
        places: dict[Hashable, Place] = {}
        dice = Random(seed)  # noqa: S311 - it has to repeat
        is_rare = not any(each.differs for each in compared.values())
        others = _other_events(played, noticed, start, OTHER_EVENTS * (3 if is_rare else 1), dice)
        for place in self._places(played, compared, others, start, dice):
            places.setdefault((place.kind, place.context), place)
        actions = [
            each.action for each in played[: max((it.at for it in places.values()), default=0)]
        ]
        is_judged = difference is not None and seed % GUARANTEES_EVERY == 0
        return Observation(
            is_broken=False,
            taken=taken,
            places=list(places.values()),
            difference=difference,
            history=pickle.dumps((layout, actions)),  # as objects, they take ten times the memory
            false_guarantee=_false_guarantee(run) if is_judged else None,
        )

    def _compare(self, node: Node, event: Event) -> Compared | None:
        """Take a step on both versions of its role. Return None if the edit has no part in it."""
        taken = self._edit.taken
        taken.clear()
        current = result_of(self._current.step, node, event)
        if not taken and self._edit.is_all_probed:
            return None
        return self._beside_the_recorded(node, event, current)

    def _compare_played(self, played: Played, probes: frozenset[str]) -> Compared | None:
        """Compare a step that the edited role has taken, and in which it has passed some probes."""
        step = played.step
        assert step is not None
        self._edit.taken.clear()
        self._edit.taken.update(probes)
        return self._beside_the_recorded(
            step.before, step.event, Stepped(step.after, tuple(step.sends))
        )

    def _beside_the_recorded(self, node: Node, event: Event, current: Result) -> Compared | None:
        taken = self._edit.taken
        recorded = result_of(self._recorded.step, node, event)
        differs = recorded != current
        return Compared(recorded, current, frozenset(taken), differs) if taken or differs else None

    def _difference_in_first_states(self, settings: Settings) -> Difference | None:
        edit = self._edit
        edit.taken.clear()
        names: tuple[Sequence[str], ...] = (
            sorted(settings.tokens),
            [disk.broker for disk in settings.first_disks],
        )
        for rule, some in zip(FIRST_STATES, names, strict=True):
            for name in some:
                before, after = (
                    result_of(_formed, rules.counterpart(rule), settings, name)
                    for rules in (edit.recorded, edit.current)
                )
                if before != after:
                    return difference_of(f"{name} is formed", name, before, after)
        return None

    def _places(
        self,
        played: Sequence[Played],
        compared: dict[int, Compared],
        others: dict[int, list[Played]],
        start: int,
        dice: Random,
    ) -> Iterator[Place]:
        """Yield the places of a run from step `start` on, and those that are one event away."""
        surroundings = _Surroundings()
        for index, each in enumerate(played):
            if each.step is None or each.node is None:
                continue
            event = each.step.event
            if index >= start and index in compared:
                yield compared[index].place(event, surroundings.of(each.node, event), index + 1)
            surroundings.note(each)
            if index >= start:
                yield from self._crashes_after(each, index + 1)
            for earlier in others.get(index, ()):
                action, other = _once_more(earlier, event, dice)
                node, faults = each.step.after, tuple[Action, ...]()
                if dice.random() < AFTER_A_FAULT:
                    node, faults = self._after_a_fault(each.node, node, other, dice)
                if found := self._compare(node, other):
                    context = surroundings.of(each.node, other), *map(type, faults)
                    yield found.place(other, context, index + 1, (*faults, action))

    def _crashes_after(self, played: Played, at: int) -> Iterator[Place]:
        """Yield crashes after a step that writes a field whose durability is edited."""
        step, node = played.step, str(played.node)
        assert step is not None
        for name in self._durability[type(step.after)]:
            if getattr(step.before, name, None) != getattr(step.after, name, None):
                unsent = tuple(Drop(envelope.id) for envelope in played.sent)
                for lost in ((), unsent):
                    yield Place(
                        name, (_cause_of(step.event), bool(lost)), at, (*lost, Restart(node))
                    )

    def _after_a_fault(
        self, name: Address, node: Node, coming: Event, dice: Random
    ) -> tuple[Node, tuple[Action, ...]]:
        """Draw a fault of a node, and return the state after it, and the fault."""
        start = Start(dice.getrandbits(32))
        faults: list[tuple[Action, Node, Event]] = [(Restart(name), nodes.crashed(node), start)]
        if isinstance(node, Store):
            broker, segment_id = node.disk.broker, _segment_in(coming)
            faults.append((LoseDisk(broker), nodes.with_blank_disk(node), start))
            if segment_id is not None and segment_id in node.copies:
                erased = nodes.with_erased_copy(node, segment_id)
                faults.append((DamageCopy(broker, segment_id), erased, Damage(segment_id)))
        fault, left, event = dice.choice(faults)
        result = result_of(self._roles.step, left, event)
        return left if result is None else result.node, (fault,)


def _formed(rule: Callable[..., Node], settings: Settings, name: str) -> tuple[Node, Sends]:
    return rule(settings, name), ()


@cache
def _arrangements() -> Sequence[Arrangement]:
    """Return the runs of the seeded defects. Each reaches the race that one guard is there for."""
    try:
        from malachi_model.checker.model.defects.target.catalogue import TARGET_DEFECTS  # noqa: PLC0415 - it may fail
    except (ImportError, AttributeError):
        return ()  # A defect names what the edit has removed. The check of the defects says so.
    return list(dict.fromkeys(defect.shown_in for defect in TARGET_DEFECTS))


def _play(trial: Trial, roles: Roles) -> Run:
    if not trial.turns and trial.arranged is not None:
        return _arrangements()[trial.arranged].play_for_harm(roles)
    if not trial.turns:
        return play_seed(trial.seed, roles)
    turn = trial.turns[-1]
    layout, actions = pickle.loads(trial.history)  # noqa: S301 - `watch` has written it
    # The requests and faults that have led to the edit are the likeliest to meet its effect.
    focus = focus_of(trial.seed) if turn.seed % 3 else None
    return go_on(layout, [*actions[: turn.at], *turn.lead], turn.seed, roles, focus)


class _Surroundings:
    """Follows a run, to tell apart the states in which an edit does the same thing."""

    def __init__(self) -> None:
        self._stores: dict[Address, Store] = {}
        self._last_change: dict[Address, str] = {}

    def note(self, played: Played) -> None:
        """Take note of a node's step."""
        assert played.step is not None
        assert played.node is not None
        if (after := played.step.after) is not played.before:
            self._last_change[played.node] = _cause_of(played.step.event)
            if isinstance(after, Store):
                self._stores[played.node] = after

    def of(self, node: Address, event: Event) -> Hashable:
        """Return what last changed a node, and which kinds of copies the event's segment has."""
        key = _segment_in(event)
        copies = [it.copies[key] for it in self._stores.values() if key and key in it.copies]
        end = max((copy.span.end for copy in copies), default=0)
        kinds = frozenset((copy.status.name, copy.span.end < end) for copy in copies)
        return self._last_change.get(node), kinds


def _other_events(
    played: Sequence[Played], edited: Collection[int], start: int, count: int, dice: Random
) -> dict[int, list[Played]]:
    """Draw steps in which edited code has run, each for another step that changes its node."""
    by_cause: dict[str, list[int]] = {}
    changes: dict[Address | None, list[int]] = {}
    for index, each in enumerate(played):
        if each.step is None:
            continue
        if index in edited and isinstance(each.action, Deliver | Fire):
            by_cause.setdefault(_cause_of(each.step.event), []).append(index)
        if index >= start and each.step.after is not each.before:
            changes.setdefault(each.node, []).append(index)
    found: dict[int, list[Played]] = {}
    if not by_cause:
        return found
    sent_at = {envelope.id: index for index, each in enumerate(played) for envelope in each.sent}
    for steps in dice.choices([*by_cause.values()], k=count):
        first = dice.choice(steps)
        chosen = played[first]
        if isinstance(chosen.action, Deliver):
            first = sent_at[chosen.action.id]  # it may also arrive earlier than it did
        if later := [it for it in changes.get(chosen.node, ()) if it >= first]:
            # What a message is about mostly ends soon, so the near states get more tries.
            index = later[int(dice.random() ** 2 * len(later))]
            found.setdefault(index, []).append(chosen)
    return found


def _once_more(earlier: Played, latest: Event, dice: Random) -> tuple[Action, Event]:
    """Return an earlier arrival once more, or a tick with other suspects."""
    assert earlier.step is not None
    action, event = earlier.action, earlier.step.event
    assert isinstance(event, Delivery | Tick)
    now = getattr(latest, "now", event.now)
    if isinstance(action, Deliver) and isinstance(event, Delivery):
        return Deliver(action.id, is_old=True), Delivery(event.sender, event.message, now)
    assert isinstance(action, Fire)
    disks = dice.choices(earlier.step.before.settings.first_disks, k=dice.randrange(3))
    suspects = frozenset(disk.broker for disk in disks)
    return Fire(action.node, suspects), Tick(now, suspects)


def _clearest_difference(
    played: Sequence[Played], compared: dict[int, Compared]
) -> Difference | None:
    """Return the first step that sends other messages, or else the first that differs at all."""

    def sends_the_same(index: int) -> bool:
        before, after, _, _ = compared[index]
        return before is None or after is None or before.sends == after.sends

    differing = [index for index, each in compared.items() if each.differs]
    if not differing:
        return None
    index = min(differing, key=sends_the_same)
    step, found = played[index], compared[index]
    return difference_of(step_text(step), str(step.node), found.recorded, found.current)


def _false_guarantee(run: Run) -> str | None:
    """Say how a message of a run breaks its guarantee, if one does."""
    try:
        return next((each.harm for each in with_messages_judged(run).player.breaches), None)
    except ModelError as error:
        # The roles have just played this run, so it is a guarantee that no longer fits its message.
        return f"the guarantees cannot be evaluated: {error.__cause__!r}"


def _affected_roles(edit: RuleEdit) -> set[str]:
    return {role.name for role in fields(Roles) if edit.affects(getattr(Roles(), role.name))}


def _roles_in(rules: RuleCopy) -> Roles:
    return Roles(**{it.name: rules.counterpart(getattr(Roles(), it.name)) for it in fields(Roles)})


def _cause_of(event: Event) -> str:
    return type(getattr(event, "message", event)).__name__


def _segment_in(event: Event) -> SegmentId | None:
    """Return the segment that an event is about, if it names one."""
    cause = getattr(event, "message", event)
    found = getattr(getattr(cause, "segment", None), "id", None) or getattr(
        cause, "segment_id", None
    )
    return found if isinstance(found, SegmentId) else None
