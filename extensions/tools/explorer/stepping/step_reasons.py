"""Says why a step of the machine has failed, or has had no effect."""

from collections.abc import Iterator

from malachi_model.checker.calls.errors import error_of
from malachi_model.checker.machine.counterexamples.transitions import Transition
from malachi_model.checker.machine.steps.labels import actor_of, shortened
from malachi_model.checker.machine.steps.lists import is_to_broker
from malachi_model.checker.machine.steps.variables import state_of, values_of
from malachi_model.checker.report.malachi.runs.state_texts import brief, command_text
from malachi_model.checker.report.malachi.runs.step_failures import Replay
from malachi_model.checker.support.wording import listed
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import State, Step
from malachi_model.spec.replies import Refusal
from malachi_model.spec.vocabulary import Broker, Dispatch

REJECTIONS = {
    "redirect": "Another node serves this range, so the client is redirected.",
    "invalid position": "The consumer's cursor lies beyond the end that this frontend knows.",
}


def reasons_for(transition: Transition, start: State) -> Iterator[str]:
    """Yield the sentences about what has gone wrong in a step; none for an ordinary step."""
    before, step = state_of(start, values_of(transition.before)), transition.after.step
    replay = Replay(before, step)
    if replay.is_idle and (dropped := _why_dropped(before, step)):
        yield dropped
        return
    if replay.failed_request:
        yield f"The {replay.failed_request} fails."
    elif replay.is_idle:
        yield f"In this state, {step.action.__name__} has no effect."
    causes = [*_causes_in(transition, replay)]
    yield from [_why_idle(replay)] if replay.is_idle and not causes else causes
    if given_up := shortened([value.decode() for value in replay.given_up()]):
        yield f"No acknowledgement will come for {listed(given_up)}."


def _causes_in(transition: Transition, replay: Replay) -> Iterator[str]:
    """Yield who has refused something in a step, or has not answered."""
    before, after = transition
    has_failed = replay.failed_request or replay.is_idle
    refused = [told for told in after.watched_commands if isinstance(told[1], Refusal)]
    yield from (f"The control plane refuses {command_text(command)}." for command, _ in refused)
    if has_failed:
        yield from (f"{it} is down, and does not answer." for it in replay.silent_brokers())
    if replay.rejection:
        yield REJECTIONS[replay.rejection]
    if replay.refusal and replay.refusal not in [reply for _, reply in refused]:
        if fenced := _why_fenced(before, after.step):
            yield fenced
        elif has_failed:
            yield f"The error is `{error_of(replay.refusal)}`."
    is_read = after.step.action is actions.consume and not replay.failed_request
    if is_read and after.delivered == before.delivered:
        yield "The frontend has no new record for the consumer."


def _why_dropped(before: State, step: Step) -> str:
    """Say why nobody hears a message, if nobody does."""
    receiver = actor_of(before, step)
    if receiver in before.constants.brokers and receiver not in before.live:
        return f"{receiver} is down, so the message is dropped."
    if step.restarts < before.restarts[step.frontend] and not is_to_broker(before, step.action):
        return f"{step.frontend} has restarted since it asked, so the answer is dropped."
    return ""


def _why_fenced(before: State, step: Step) -> str:
    """Say if a batch has met a fenced copy. A follower's refusal is lost in its primary's."""
    actor = actor_of(before, step)
    for batch in (it for it in step.arguments if isinstance(it, Dispatch)):
        if (log := before.copies(batch.segment_id).get(Broker(actor))) and log.fenced:
            return f"{actor} refuses the batch, as its copy of {brief(batch.segment_id)} is fenced."
    return ""


def _why_idle(replay: Replay) -> str:
    if (guard := replay.last_guard()) is None:
        return "It runs to its end, and finds nothing to change."
    condition, value = guard
    return f"It ends at the condition `{condition}`, which is {'true' if value else 'false'}."
