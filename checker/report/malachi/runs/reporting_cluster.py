"""A cluster that keeps what a report shows of a step, beyond the events that are judged."""

from collections.abc import Iterator
from typing import Any

from malachi_model.checker.model.malachi.cluster.acts.rolling import send_fences
from malachi_model.checker.model.malachi.cluster.state import (
    Task,
)
from malachi_model.checker.model.malachi.cluster.steps.events import Traced
from malachi_model.checker.model.malachi.guarantees import facts, internal_events
from malachi_model.checker.report.malachi.runs.notation import script_text
from malachi_model.checker.report.malachi.runs.shown_steps import CLIENT, Message, note_on
from malachi_model.checker.report.malachi.runs.state_texts import brief
from malachi_model.checker.search.model import Parts
from malachi_model.spec.vocabulary import SegmentId

ClientFact = facts.Requested | facts.Acknowledged | facts.Refused


class ReportingCluster(Traced):
    """A traced cluster that also records the messages of producers and of recoveries."""

    def __init__(self, *given: Any) -> None:  # noqa: ANN401 - see `Traced`
        super().__init__(*given)
        self.told: dict[int, list[Message]] = {}
        """The messages that no event has, by the number of events before them."""
        self._topics: dict[str, str] = {}
        self._said: list[tuple[str, str]] = []
        """The phrases of this step that leave out their topic, each with that topic."""

    def about(self, topic: str, phrase: str) -> str:
        """Note the topic that a phrase is about."""
        self._topics[phrase] = topic
        return phrase

    def translated(self, label: str) -> str:
        """Return the label of the step that was run, in the notation of reports."""
        for phrase, topic in self._said:
            label = label.replace(phrase, script_text(phrase, topic), 1)
        return script_text(label)

    def injects_fault(self, kind: str, phrase: str, segment_id: SegmentId | None = None) -> bool:
        """Return whether a fault is injected here, and note the topic of a scripted one."""
        # `scripted` has the faults that the script still asks for, so it shrinks if one is used.
        asked = len(self.scripted)
        is_injected = super().injects_fault(kind, phrase, segment_id)
        if len(self.scripted) < asked and phrase in self._topics:
            self._said.append((phrase, self._topics[phrase]))
        return is_injected

    def perform(self, task: Task) -> None:
        """Run a task. If it is a frontend's timer, note which of its fences it sends."""
        first = len(self.facts)
        super().perform(task)
        if task.name != send_fences.__name__:
            return
        at = len(self.events)
        sent = {it.segment_id for it in self.facts[first:] if isinstance(it, facts.FenceSent)}
        for _, roll in sorted(self.front.rolling.items()):
            verb = "sends" if roll.segment_id in sent else "does not send"
            text = f"{verb} the fence of {brief(roll.segment_id)} at time {self.uptime}"
            if roll.segment_id not in sent and roll.fence_sent_at is not None:
                text += f" (last sent at time {roll.fence_sent_at})"
            self.told.setdefault(at, []).append(note_on(self.name, text, is_printed=True))

    @property
    def state(self) -> Parts:
        """The variables of the cluster, by name."""
        return dict(zip(self.setup.names, self.variables, strict=False))

    def report(self, fact: facts.Fact) -> None:
        """Report a fact, and keep it as a message if it is a producer's request or its answer."""
        super().report(fact)
        if isinstance(fact, str) and fact in self._topics:
            self._said.append((fact, self._topics[fact]))
        if isinstance(fact, facts.FenceEnded) and fact.is_given_up and self.is_atomic:
            text = f"hears that the fence of {brief(fact.segment_id)} has failed"
            note = note_on(self.name, text, is_printed=True)
            self.told.setdefault(len(self.events), []).append(note)
        if isinstance(fact, ClientFact):
            # A request is reported once it is routed, but came before the commands that route it.
            at = max(self.told, default=0) if type(fact) is facts.Requested else len(self.events)
            self.told.setdefault(at, []).append(_client_message(self.name, fact))

    def emit(self, happening: internal_events.Happening) -> None:
        """Record a happening and, if it is a recovery, keep its messages for display."""
        super().emit(happening)
        if isinstance(happening, internal_events.Measured):
            shown = [each for some in self.told.values() for each in some]
            new = [each for each in _recovery_messages(self.name, happening) if each not in shown]
            self.told.setdefault(len(self.events), []).extend(new)


def _recovery_messages(front: str, measured: internal_events.Measured) -> Iterator[Message]:
    """Yield the messages in which a recovery asks where the copies end, if the answers differ."""
    replicas, answers, end = measured.segment.replica_set, measured.answers, measured.end
    if len({answers.get(each) for each in replicas}) == 1:
        return
    asked = "recovery: where does your copy end?"
    for each in replicas if measured.asks_followers else replicas[:1]:
        if each in answers:
            yield Message("says", front, each, asked)
            yield Message("answers", each, front, f"ends at {answers[each]}")
        else:
            yield Message("loses", front, each, f"{asked} (no answer)")
    if end is not None and end != answers.get(replicas[0]):
        yield note_on(
            front, f"sets its read horizon to {end}, because no majority has confirmed more"
        )


def _client_message(front: str, fact: ClientFact) -> Message:
    """Return a producer's request to a frontend, or the frontend's answer."""
    if isinstance(fact, facts.Requested):
        return Message("says", CLIENT, front, f"produce {brief(fact.records)}")
    said = f"fails: {fact.error}" if isinstance(fact, facts.Refused) else "acknowledged"
    return Message("answers", front, CLIENT, f"{brief(fact.records)} {said}")
