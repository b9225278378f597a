"""Finds the states of a run of the target in which an edit matters, for `near_edit` to return to.

Such a state is a `Place`. Its *kind* says what the edit does there, its *context* tells it from
other states of that kind, and its *lead* has any further actions that are needed to reach it.
`guided_runs` plays the run, and `compared_runs` says which steps ran edited code, and which differ
from the *recorded* roles, the last accepted version.

A role is a pure function, so more can be learned afterwards, by a lookahead of one event. For
example, suppose that an edit mishandles a `Replicate` at a fenced copy, and the run had none. The
watcher takes the store's state after the fence, and gives both versions an earlier `Replicate`
again. That costs two steps instead of a whole run, and finds a place whose lead is that duplicate.
In the same way, some edited steps are taken again after their node has got old messages
(`stale_messages`).
"""

from collections import Counter
from collections.abc import Callable, Collection, Hashable, Iterator, Sequence
from random import Random
from typing import get_args

from malachi_model.checker.model.edits.near_edit import (
    MOST_TURNS,
    Difference,
    Observation,
    Place,
    Trial,
    Turn,
)
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.versions.rule_edits import RuleEdit
from malachi_model.extensions.target.edits.compared_runs import (
    Compared,
    ComparingPlayer,
    Versions,
    affected_roles,
)
from malachi_model.extensions.target.edits.guided_runs import (
    GuidedRun,
    GuidedRuns,
    arrangements,
    packed,
)
from malachi_model.extensions.target.edits.stale_messages import draw_stale_news, once_more
from malachi_model.extensions.target.edits.step_differences import (
    difference_of,
    differing_messages,
    kind_of_difference,
    result_of,
)
from malachi_model.extensions.target.model.playing.wording import step_text
from malachi_model.extensions.target.model.random.random_runs import Run, play_script, shrink
from malachi_model.extensions.target.model.simulator import nodes
from malachi_model.extensions.target.model.simulator.actions import (
    Action,
    DamageCopy,
    Deliver,
    Drop,
    Fire,
    LoseDisk,
    Restart,
    segment_id_in,
)
from malachi_model.extensions.target.model.simulator.nodes import Event, Node, Roles
from malachi_model.extensions.target.model.simulator.transport import Played
from malachi_model.reference.target import store, vnode
from malachi_model.reference.target.events import Delivery, Tick
from malachi_model.reference.target.messages import Message, Sends
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import Address, Settings
from malachi_model.spec.vocabulary import SegmentId

# The counts below are guesses. Each try costs a few steps, where a run has hundreds.
FOLLOW_UPS = 8
"""How many follow-ups share one beginning. Together they take as long as two or three runs."""
OTHER_EVENTS = 40
"""How many events that a run did not have are tried in its states."""
AFTER_A_FAULT = 0.3
"""The share of them that come after a further fault of the node."""
AFTER_STALE_NEWS = 12
"""How many edited steps of a run are tried again, after their node has got `stale_messages`."""
RARE_FACTOR = 3
"""If no step of a run differs, so many times more of both are tried."""
MOST_SUSPECTS = 2
"""How many brokers a repeated tick suspects at most: two can be the majority of a segment."""


class TargetWatcher:
    """Plays runs of the target, and finds the places at which an edit matters."""

    follow_ups = FOLLOW_UPS
    fresh_share = 0.45  # most of these are swarm runs, which need many tries to learn their kinds

    def __init__(self, edit: RuleEdit, roles: Roles) -> None:
        self._edit, self._roles = edit, roles
        self.arranged_runs = len(arrangements())
        self._versions = Versions(edit, roles)
        self._runs = GuidedRuns(self._versions)
        self._durability = {
            kind: sorted({*kind.DURABLE} ^ {*vars(edit.recorded.own_class(kind))["DURABLE"]})
            for kind in get_args(Node)
        }
        """For each role, the fields that a crash keeps in only one of the two versions."""

    @staticmethod
    def is_concerned(edit: RuleEdit) -> bool:
        """Whether an edit can change a run of the target."""
        is_own = any(change.path.startswith("reference/target/") for change in edit.edits)
        return is_own or bool(affected_roles(edit))

    def repeat(self, trial: Trial) -> None:
        """Run the steps of a trial on the edit's copy of the current rules, and report nothing."""
        self._difference_in_first_states(self._play(trial)[-1].player.network.layout.settings)

    def shrink_trial(self, trial: Trial) -> Run:
        """Return a short run that violates one of the invariants that a trial violates."""
        failed = self._play(trial)[-1]
        return shrink(play_script(failed.player.network.layout, failed.player.script, self._roles))

    def _play(self, trial: Trial) -> list[GuidedRun]:
        """Play a trial on the roles with probes; if one raises, again on the imported roles."""
        try:
            return self._runs.play(trial, self._versions.probed)
        except ModelError as error:
            if not isinstance(error.__cause__, Exception):
                raise  # an endless loop is not run again
            # Only the imported rules can be blamed by name.
            return self._runs.play(trial, self._roles)

    def watch(self, trial: Trial) -> Observation:
        """Play a trial, and compare its steps. Raises ModelError if a role misbehaves."""
        runs = self._play(trial)
        players = [run.player for run in runs]
        last = players[-1]
        difference = self._difference_in_first_states(last.network.layout.settings)
        taken = set(self._edit.taken)
        taken.update(*(step.taken for player in players for step in player.compared.values()))
        differing = [
            player for player in players if any(step.differs for step in player.compared.values())
        ]
        if difference is None and differing:
            difference = _clearest_difference(differing[-1])
        for player in players:
            taken |= player.taken_by_clients
            difference = difference or player.client_difference
        complaints = (player.false_guarantee for player in players if player.false_guarantee)
        seen = Observation(
            is_broken=bool(last.violations),
            taken=taken,
            difference=difference,
            false_guarantee=next(complaints, None),
            # If no step differs, any difference is in the initial states, which every run has.
            mattered=len(differing) or len(players),
            features=runs[-1].features,
            involved=frozenset(kind for player in players for kind in _involved_messages(player)),
        )
        # No trial goes on from a violation or from the last turn, so no places are needed.
        if seen.is_broken or len(trial.turns) >= MOST_TURNS:
            return seen
        places: dict[Hashable, Place] = {}
        for run in runs:
            for place in self._places_in(trial, run, is_rare=not differing):
                places.setdefault((place.kind, place.context), place)
        history = packed(last, max((place.at for place in places.values()), default=0))
        return seen._replace(places=list(places.values()), history=history)

    def _place_after_stale_news(
        self, player: ComparingPlayer, index: int, surroundings: _Surroundings, dice: Random
    ) -> Iterator[Place]:
        """Repeat an edited step after its node has got some old messages again.

        Yield a place if the step then takes other edited branches, or begins or ceases to differ.
        """
        played, known = player.played[index], player.compared[index]
        assert played.step is not None
        name, event = str(played.node), played.step.event
        if not (news := draw_stale_news(dice, player.played[:index], name)):
            return
        found = self._versions.compare(self._after_arrivals(played.step.before, news, event), event)
        if found and (found.taken, found.differs) != (known.taken, known.differs):
            context = surroundings.of(name, event, found), type(news[0].message).__name__
            yield _place(found, event, context, index, (*map(once_more, news), played.action))

    def _after_arrivals(self, node: Node, arrivals: Sequence[Played], coming: Event) -> Node:
        """Return the state of a node that gets some messages again, just before an event."""
        for arrival in arrivals:
            assert arrival.step is not None
            event = arrival.step.event
            assert isinstance(event, Delivery)
            again = Delivery(event.sender, event.message, getattr(coming, "now", event.now))
            result = result_of(self._roles.step, node, again)
            node = node if result is None else result.node
        return node

    def _difference_in_first_states(self, settings: Settings) -> Difference | None:
        """Return how the edit changes the initial state of a vnode or a store, if it does."""
        edit = self._edit
        edit.taken.clear()
        # The network calls these rules outside any step.
        formed: dict[Callable[..., Node], Sequence[str]] = {
            vnode.first_state: sorted(settings.tokens),
            store.blank: [disk.broker for disk in settings.first_disks],
        }
        for rule, names in formed.items():
            for name in names:
                before, after = (
                    result_of(_formed, rules.counterpart(rule), settings, name)
                    for rules in (edit.recorded, edit.current)
                )
                if before != after:
                    return difference_of(f"{name} is formed", name, before, after)
        return None

    def _places_in(self, trial: Trial, run: GuidedRun, *, is_rare: bool) -> Iterator[Place]:
        """Yield the places of a run after its last turn, and those that are one event away.

        `is_rare` says that no step has differed, in which case more events are tried.
        """
        player = run.player
        if trial.follow_ups:
            yield from _places_of_follow_up(player, run.shared)
            return
        turn = trial.turns[-1] if trial.turns else Turn(at=0, seed=trial.seed)
        start = turn.at
        dice = Random(turn.seed)  # noqa: S311 - it has to repeat
        edited = {*player.compared, *player.edited_before}
        factor = RARE_FACTOR if is_rare else 1
        others = _other_events(player.played, edited, start, OTHER_EVENTS * factor, dice)
        retried = _steps_to_retry(player, AFTER_STALE_NEWS * factor, dice)
        surroundings = _Surroundings()
        for index, played in enumerate(player.played):
            if played.step is None or played.node is None:
                continue
            event = played.step.event
            if index >= start and (compared := player.compared.get(index)):
                context = surroundings.of(played.node, event, compared)
                yield _place(compared, event, context, index + 1)
            for _ in range(retried.get(index, 0)):
                yield from self._place_after_stale_news(player, index, surroundings, dice)
            surroundings.note(played)
            if index >= start and self._durability[type(played.step.after)]:
                yield from self._crashes_after(played, index + 1)
            for earlier in others.get(index, ()):
                yield from self._place_of_other_event(
                    played, index + 1, earlier, surroundings, dice
                )

    def _place_of_other_event(
        self, played: Played, at: int, earlier: Played, surroundings: _Surroundings, dice: Random
    ) -> Iterator[Place]:
        """Give the event of the step `earlier` to a node in its state after the step `played`.

        Yield a place if edited code then runs. `at` counts the run's steps up to that state.
        """
        assert played.step is not None
        assert played.node is not None
        action, event = _once_more(earlier, played.step.event, dice)
        state = played.step.after
        faults: tuple[Action, ...] = ()
        if dice.random() < AFTER_A_FAULT:
            state, faults = self._after_a_fault(played.node, state, event, dice)
        if found := self._versions.compare(state, event):
            context = surroundings.of(played.node, event, found), *map(type, faults)
            yield _place(found, event, context, at, lead=(*faults, action))

    def _crashes_after(self, played: Played, at: int) -> Iterator[Place]:
        """Yield places that restart a node after it wrote a field whose durability is edited.

        Such an edit changes no step's result, and shows only in what survives a crash. The restart
        is tried with and without the loss of the step's messages.
        """
        step, node = played.step, str(played.node)
        assert step is not None
        for name in self._durability[type(step.after)]:
            if getattr(step.before, name, None) != getattr(step.after, name, None):
                unsent = tuple(Drop(envelope.id) for envelope in played.sent)
                for lost in ((), unsent):
                    context = _cause_of(step.event), bool(lost)
                    yield Place(name, context, at, lead=(*lost, Restart(node)))

    def _after_a_fault(
        self, name: Address, node: Node, coming: Event, dice: Random
    ) -> tuple[Node, tuple[Action, ...]]:
        """Draw a fault of a node, and return the node's state after it, and the fault.

        A store may also lose its disk, or the copy that the `coming` event is about.
        """
        fresh_id = dice.getrandbits(32)
        faults: list[Restart | LoseDisk | DamageCopy] = [Restart(name)]
        if isinstance(node, Store):
            broker, segment_id = node.disk.broker, _segment_in(coming)
            faults.append(LoseDisk(broker))
            if segment_id is not None and segment_id in node.copies:
                faults.append(DamageCopy(broker, segment_id))
        fault = dice.choice(faults)
        left, event = nodes.after_fault(fault, node, fresh_id)
        result = result_of(self._roles.step, left, event)
        return left if result is None else result.node, (fault,)


def _involved_messages(player: ComparingPlayer) -> Iterator[str]:
    """Yield the kinds of the messages that edited code has handled, or that only it has sent."""
    for index, compared in player.compared.items():
        if isinstance(action := player.played[index].action, Deliver):
            yield action.id.kind
        yield from (sent.kind for sent in compared.novel)


def _formed(rule: Callable[..., Node], settings: Settings, name: str) -> tuple[Node, Sends]:
    """Return a node's initial state as the result of a step, so that it can be compared."""
    return rule(settings, name), ()


def _place(
    step: Compared, event: Event, context: Hashable, at: int, lead: tuple[Action, ...] = ()
) -> Place:
    """Return the place for a compared step. Steps that differ in the same way share a kind."""
    how = kind_of_difference(step.recorded, step.current) if step.differs else None
    kind = _cause_of(event), step.taken, how, step.is_suspect
    return Place(kind, context, at, lead, step.differs, step.is_suspect)


def _places_of_follow_up(player: ComparingPlayer, shared: int) -> Iterator[Place]:
    """Yield the steps that differ in a follow-up.

    The follow-ups of a series share one history of `shared` steps, so the rest is a place's `lead`.
    """
    last = max((index for index, step in player.compared.items() if step.differs), default=-1)
    if last < shared - 1:
        return
    surroundings, steps = _Surroundings(), player.played[: last + 1]
    actions = tuple(played.action for played in steps[shared:])
    for index, played in enumerate(steps):
        if played.step is None or played.node is None:
            continue
        compared, event = player.compared.get(index), played.step.event
        # The last shared step counts too, since only now has its guarantee been checked.
        if index >= shared - 1 and compared is not None and compared.differs:
            context = surroundings.of(played.node, event, compared)
            yield _place(compared, event, context, shared, actions[: index + 1 - shared])
        surroundings.note(played)


class _Surroundings:
    """Follows a run, to tell apart the states in which an edit does the same thing."""

    def __init__(self) -> None:
        self._stores: dict[Address, Store] = {}
        self._last_change: dict[Address, str] = {}
        self._last_segment: dict[Address, SegmentId] = {}

    def note(self, played: Played) -> None:
        """Note which event has last changed the step's node, and the new state of a store."""
        assert played.step is not None
        assert played.node is not None
        if (after := played.step.after) is not played.before:
            self._last_change[played.node] = _cause_of(played.step.event)
            if segment_id := _segment_in(played.step.event):
                self._last_segment[played.node] = segment_id
            if isinstance(after, Store):
                self._stores[played.node] = after

    def of(self, node: Address, event: Event, step: Compared) -> Hashable:
        """Return the context of a step: what last changed its node, and its segment's copies.

        Of each copy, it keeps only the status, and whether the copy is shorter than the longest.
        """
        # A tick names no segment, but the messages that the edit adds to it or omits may do so.
        # If the edit only changes the state, we take the segment that the node last heard about.
        subjects = (
            event,
            *(differing_messages(step.recorded, step.current) if step.differs else ()),
        )
        segment_id = next(filter(None, map(_segment_in, subjects)), self._last_segment.get(node))
        copies = [
            state.copies[segment_id]
            for state in self._stores.values()
            if segment_id and segment_id in state.copies
        ]
        end = max((copy.span.end for copy in copies), default=0)
        kinds = frozenset((copy.status.name, copy.span.end < end) for copy in copies)
        return self._last_change.get(node), kinds


def _steps_to_retry(player: ComparingPlayer, count: int, dice: Random) -> Counter[int]:
    """Draw the edited steps to repeat after stale news, and return how often each was drawn.

    Each path through the edit gets the same share, however rare it was.
    """
    by_path: dict[frozenset[str], list[int]] = {}
    for index, compared in player.compared.items():
        if isinstance(player.played[index].action, Deliver | Fire):
            by_path.setdefault(compared.taken, []).append(index)
    paths = dice.choices([*by_path.values()], k=count) if by_path else []
    return Counter(map(dice.choice, paths))


def _other_events(
    played: Sequence[Played], edited: Collection[int], start: int, count: int, dice: Random
) -> dict[int, list[Played]]:
    """Draw `count` events that ran edited code, to try each in another state of the same node.

    The result maps the index of a step that changed a node to the steps whose events are to be
    tried after it. Each type of event gets the same share.
    """
    by_cause: dict[str, list[int]] = {}
    changes: dict[Address | None, list[int]] = {}
    for index, entry in enumerate(played):
        if entry.step is None:
            continue
        if index in edited and isinstance(entry.action, Deliver | Fire):
            by_cause.setdefault(_cause_of(entry.step.event), []).append(index)
        if index >= start and entry.step.after is not entry.before:
            changes.setdefault(entry.node, []).append(index)
    found: dict[int, list[Played]] = {}
    if not by_cause:
        return found
    sent_at = {envelope.id: index for index, entry in enumerate(played) for envelope in entry.sent}
    for steps in dice.choices([*by_cause.values()], k=count):
        earliest = dice.choice(steps)
        chosen = played[earliest]
        if isinstance(chosen.action, Deliver):
            earliest = sent_at[chosen.action.id]  # it may also arrive earlier than it did
        if later := [index for index in changes.get(chosen.node, ()) if index >= earliest]:
            # What a message is about mostly ends soon, so the square favours the near states.
            index = later[int(dice.random() ** 2 * len(later))]
            found.setdefault(index, []).append(chosen)
    return found


def _once_more(earlier: Played, latest: Event, dice: Random) -> tuple[Action, Event]:
    """Return the action and the event that repeat an earlier step, at the time of `latest`.

    A message arrives as a duplicate. A tick gets newly drawn suspects.
    """
    assert earlier.step is not None
    action, event = earlier.action, earlier.step.event
    assert isinstance(event, Delivery | Tick)
    now = getattr(latest, "now", event.now)
    if isinstance(event, Delivery):
        return once_more(earlier), Delivery(event.sender, event.message, now)
    assert isinstance(action, Fire)
    disks = dice.choices(
        earlier.step.before.settings.first_disks, k=dice.randrange(MOST_SUSPECTS + 1)
    )
    suspects = frozenset(disk.broker for disk in disks)
    return Fire(action.node, suspects), Tick(now, suspects)


def _clearest_difference(player: ComparingPlayer) -> Difference:
    """Return the first step that sends other messages, or else the first that differs at all."""
    compared = player.compared

    def sends_the_same(index: int) -> bool:
        before, after = compared[index].recorded, compared[index].current
        return before is None or after is None or before.sends == after.sends

    differing = [index for index, step in compared.items() if step.differs]
    index = min(differing, key=sends_the_same)  # False comes before True, and ties keep their order
    step, found = player.played[index], compared[index]
    return difference_of(step_text(step), str(step.node), found.recorded, found.current)


def _cause_of(event: Event) -> str:
    """Return the type name of an event's message, or of the event if it has no message."""
    return type(getattr(event, "message", event)).__name__


def _segment_in(subject: Event | Message) -> SegmentId | None:
    """Return the segment that an event or a message is about, if it names one."""
    return segment_id_in(getattr(subject, "message", subject))
