"""Shows the steps of a run of the machine, with the arrows of their sequence diagram.

A message is drawn in the step in which it arrives, since the order of arrivals makes a race. What
an action does to a client or to a disk within its own step is read from the states around it.
"""

from collections.abc import Hashable, Iterator, Mapping, Sequence
from contextlib import suppress

from malachi_model.checker.calls.errors import error_of
from malachi_model.checker.machine.counterexamples.transitions import Transition, transitions_in
from malachi_model.checker.machine.steps.labels import (
    actor_of,
    call_text,
    concerns_a_frontend,
    primary_in,
    shortened,
    step_text,
)
from malachi_model.checker.machine.steps.lists import is_to_broker
from malachi_model.checker.machine.steps.moves import SETTLING, move_text
from malachi_model.checker.machine.steps.variables import values_of
from malachi_model.checker.report.malachi.runs.shown_steps import (
    CLIENT,
    PLANE,
    Kind,
    Message,
    ShownStep,
    note_on,
)
from malachi_model.checker.report.malachi.runs.state_texts import (
    OF_MACHINE,
    brief,
    command_text,
    copy_text,
    machine_text,
)
from malachi_model.checker.report.malachi.runs.step_failures import Replay
from malachi_model.checker.search.model import Model, Parts
from malachi_model.checker.search.model import Step as ModelStep
from malachi_model.checker.search.report import Move, Trace
from malachi_model.checker.support.differences import diff_lines
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.rules import Copies
from malachi_model.reference.machine.state import State, Step
from malachi_model.reference.store import Log
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply
from malachi_model.spec.vocabulary import SegmentId

Disks = Map[SegmentId, Copies]
Senders = Mapping[Hashable, str]


def replay_moves(model: Model, trace: Trace) -> list[ShownStep]:
    """Replay a run of the machine, to find each step's messages."""
    steps, before, shown = {it.name: it for it in model.steps}, trace.initial, list[ShownStep]()
    for move in trace.moves:
        shown.append(replay_move(steps[move.step], before, move, shown, trace.law.name))
        before = move.parts
    return shown


def replay_move(
    step: ModelStep, before: Parts, move: Move, earlier: Sequence[ShownStep], invariant: str = ""
) -> ShownStep:
    """Return one step. The way to rest ends with the request that violates `invariant`."""
    transitions = transitions_in(step, before, move.parts, invariant)
    return shown_move(move_text(step, before, move.label), transitions, earlier)


def shown_move(
    text: str, transitions: Sequence[Transition], earlier: Sequence[ShownStep]
) -> ShownStep:
    """Return a move with its messages. Of the way to rest, only what has an effect is shown."""
    senders = {message: who for step in earlier for message, who in step.senders.items()}
    if text != SETTLING:
        messages = _messages_in(transitions[0], senders, is_alone=True)
        return ShownStep(text, messages, senders=_senders_in(transitions[0]))
    acts = []
    for place, transition in enumerate(transitions, 1):
        changes = diff_lines(*(machine_text(values_of(state)) for state in transition))
        is_last = place == len(transitions)
        if changes or transition.after.watched_commands or is_last:
            said = step_text(transition.before, transition.after.step)
            messages = _messages_in(transition, senders, is_alone=is_last)
            acts.append(ShownStep(said, messages, place=place, changes=changes))
        senders |= _senders_in(transition)
    return ShownStep(text, tuple(it for act in acts for it in act.messages), acts=tuple(acts))


def _messages_in(
    transition: Transition, senders: Senders, *, is_alone: bool
) -> tuple[Message, ...]:
    """Return the arrows and notes of a step. One that `is_alone` has at least one of them."""
    before, after = transition
    # After an edit, a variable may be gone or have another type. The commands are still known.
    with suppress(AttributeError, TypeError):
        found = (
            *_arrival(before, after.step, senders),
            *_requests(transition),
            *_effects(transition),
            *_answers(transition),
        )
        return found or tuple(_notes_on_sending(transition) if is_alone else ())
    return tuple(it for told in after.watched_commands for it in _command(after.step, *told))


def _arrow(kind: Kind, sender: str, receiver: str, text: str) -> Message:
    if sender == receiver:
        return note_on(sender, f"{'loses' if kind == 'loses' else 'runs'} {text}")
    return Message(kind, sender, receiver, text, is_only_drawn=True)


def _senders_in(transition: Transition) -> Senders:
    """Return who has sent each message that a step puts into the network."""
    before, after = transition
    actor = actor_of(before, after.step)

    def sender_of(message: Step) -> str:
        if message.action is actions.install:
            return PLANE
        if is_to_broker(before, after.step.action) and not is_to_broker(before, message.action):
            return primary_in(message) or actor  # a follower answers through its primary
        return actor

    return {message: sender_of(message) for message in after.network - before.network}


def _arrival(before: State, step: Step, senders: Senders) -> Iterator[Message]:
    """Yield the arrow of the message that a step delivers or loses."""
    message = step.arguments[0] if step.action is actions.lose else step
    if message not in before.network:
        return
    receiver = actor_of(before, message)
    if is_to_broker(before, message.action):
        kind: Kind = "says"
        is_heard = receiver in before.live or receiver not in before.constants.brokers
    else:
        kind = "answers"
        is_heard = message.restarts == before.restarts[message.frontend]
    kind = kind if is_heard and message is step else "loses"
    yield _arrow(kind, senders.get(message, message.frontend), receiver, call_text(message, before))


def _requests(transition: Transition) -> Iterator[Message]:
    """Yield what a client asks for in a step, and the faults of its nodes."""
    before, after = transition
    step = after.step
    if after.produced > before.produced or step.action is actions.consume:
        yield _arrow("says", CLIENT, step.frontend, call_text(step, before))
    if step.restarts > before.restarts[step.frontend]:
        yield note_on(step.frontend, "restarts")
    if PLANE in _senders_in(transition).values() and not is_to_broker(before, step.action):
        yield _arrow("says", step.frontend, PLANE, "read the metadata")
    yield from (note_on(it, "goes down") for it in before.live if it not in after.live)
    yield from (note_on(it, "comes back") for it in after.live if it not in before.live)


def _effects(transition: Transition) -> Iterator[Message]:
    """Yield a step's commands, and between them what it does to the disks of others."""
    before, after = transition
    actor, old = actor_of(before, after.step), before.disks
    for new, told in zip(after.watched_disks, after.watched_commands, strict=True):
        yield from _changes_of_disks(actor, old, new)
        yield from _command(after.step, *told)
        old = new
    yield from _changes_of_disks(actor, old, after.disks)


def _command(step: Step, command: Command, reply: CommandReply) -> Iterator[Message]:
    yield Message("says", step.frontend, PLANE, command_text(command))
    yield Message("answers", PLANE, step.frontend, brief(reply))


def _changes_of_disks(actor: str, old: Disks, new: Disks) -> Iterator[Message]:
    """Yield an exchange for a fence, and a note for any other change. The actor's own have none."""
    for segment_id in sorted({*old, *new}):
        had, has = old.get(segment_id, Map()), new.get(segment_id, Map())
        for broker in sorted({*had, *has} - {actor}):
            was, log = had.get(broker), has.get(broker)
            if log is None:
                yield note_on(broker, f"no longer has {brief(segment_id)}")
            elif _is_fence(was or Log(log.start), log):
                yield _arrow("says", actor, broker, f"fence {brief(segment_id)}")
                yield _arrow("answers", broker, actor, f"closed, ends at {log.end}")
            elif log != was:
                yield note_on(broker, f"now has {brief(segment_id)} with {copy_text(log)}")


def _is_fence(old: Log, new: Log) -> bool:
    return new.fenced and not old.fenced and new.records == old.records


def _answers(transition: Transition) -> Iterator[Message]:
    """Yield what a follower tells its primary in a step, and what a frontend tells a client."""
    before, after = transition
    actor, primary = actor_of(before, after.step), primary_in(after.step)
    if actor in before.live and primary not in {None, actor} and after.holders != before.holders:
        yield _arrow("answers", actor, str(primary), "stored")
    if acks := after.acknowledged - before.acknowledged:
        yield _arrow("answers", actor, CLIENT, f"ok: {OF_MACHINE['acknowledged'](acks)}")
    values = [value.decode() for value in after.delivered if value not in before.delivered]
    error = _error_in(transition)
    if values or (after.step.action is actions.consume and not error):
        yield _arrow("answers", actor, CLIENT, " ".join(shortened(values)) or "no new record")
    if error:
        yield _arrow("answers", actor, CLIENT, f"error: {error}")


def _error_in(transition: Transition) -> str:
    """Return the error that a client gets in a step, or an empty string."""
    before, after = transition
    replay = Replay(before, after.step)
    if replay.failed_request not in {"produce", "read"}:
        return ""
    return replay.rejection or (error_of(replay.refusal) if replay.refusal else "failed")


def _notes_on_sending(transition: Transition) -> Iterator[Message]:
    """Yield what a step without an arrow has sent, or else a note that it has run."""
    before, after = transition
    actor = actor_of(before, after.step)
    sent = sorted(call_text(message, before) for message in after.network - before.network)
    yield from (note_on(actor, f"sends {text}") for text in sent)
    if not sent and concerns_a_frontend(before, after.step):
        yield note_on(actor, f"runs {call_text(after.step, before)}")
