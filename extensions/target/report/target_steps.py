"""Prints the steps of a run of the target, each with what it has changed, and folds the routine.

Lines keep the numbers of the run's script, so that they agree with a saved case and the explorer.
A folded line has several, as in `4-7. v1 probes b3 and b1 for a new segment`. A phase without
faults is one line of the script, and may have thousands of steps. Below that line, polling is left
out, and a step that repeats is printed once.
"""

import re
from collections import Counter
from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import groupby, takewhile

from malachi_model.checker.report.common.story_parts import Mark, mark_lines
from malachi_model.checker.support.values import grouped
from malachi_model.checker.support.wording import counted, listed
from malachi_model.extensions.target.model.invariants.harms import cursor_text, offsets_text
from malachi_model.extensions.target.model.invariants.truth import (
    range_name,
    request_name,
    segment_name,
)
from malachi_model.extensions.target.model.playing import wording
from malachi_model.extensions.target.model.playing.liveness import Serve
from malachi_model.extensions.target.model.random.random_runs import Run
from malachi_model.extensions.target.model.random.simplifying import played_by_line
from malachi_model.extensions.target.model.simulator.actions import (
    Action,
    Ask,
    Deliver,
    Drop,
    Elapse,
    Fire,
    MessageId,
    SetClock,
)
from malachi_model.extensions.target.model.simulator.nodes import Node, crashed
from malachi_model.extensions.target.model.simulator.transport import Played
from malachi_model.extensions.target.report.target_causes import Cause
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import RequestId
from malachi_model.reference.target.vnode import Vnode

POLLS = (m.ListTopics, m.ListCopies, m.CheckDisk)
REPORTS = (m.View, m.Inventory, m.Members, m.Moved)
MOST_OF_A_KIND = 2
"""Of the steps that differ in the same way, the first and the last ones are shown in full."""
MOST_MARKS = 10
"""How many marks of a run are shown in full."""
MOST_IN_A_PHASE = 30
"""How many unmarked steps of a phase without faults are shown: its first and its last ones."""
REQUEST_NUMBER = re.compile(r"\b([a-z][\w#]*)\.\d+")


@dataclass(slots=True)
class StoryStep:
    """One step, and what a reader is told about it."""

    number: int
    """That of its line in the script."""
    played: Played
    in_round: int | None = None
    """Its round, if it belongs to a phase without faults."""
    delay: str = ""
    """When its message was sent, if other things have happened since."""
    details: list[str] = field(default_factory=list)
    mark: Mark | None = None
    is_mark_in_full: bool = False
    alike: int = 0
    """If it is the first step that differs in its way, how many others do."""

    @property
    def text(self) -> str:
        """The step in one line."""
        action, message = self.played.action, self.played.message
        if not isinstance(action, Deliver):
            return wording.action_text(action, self.played.carried) + self.delay
        # `delay` says which arrival is a duplicate.
        text = wording.action_text(Deliver(action.id), message) + self.delay
        is_unheard = self.played.node is None and not isinstance(message, m.Response)
        return f"{text} ({action.id.to} is down)" if is_unheard else text

    @property
    def place(self) -> str:
        """Where a reader finds the step."""
        return f"step {self.number}" + (f", round {self.in_round}" if self.in_round else "")

    @property
    def is_routine(self) -> bool:
        """Whether the step only moves the polling on."""
        action, message = self.played.action, self.played.message
        is_stale = self.delay and isinstance(message, REPORTS) and not self.in_round
        if self.is_mark_in_full or self.details or is_stale:
            return False
        if isinstance(action, Deliver) and message is not None:
            is_idle = _is_polling(message) or isinstance(message, m.Response)
        else:
            is_idle = isinstance(action, Fire | Elapse)
        return is_idle and all(_is_polling(sent.message) for sent in self.played.sent)


def _is_polling(message: m.Message) -> bool:
    """Whether a message is a periodic poll or its reply, and serves no client's request."""
    return isinstance(message, POLLS + REPORTS) and getattr(message, "request", None) is None


def told_steps(run: Run, cause: Cause | None) -> list[StoryStep]:
    """Return all steps of a run, also those of its phases without faults."""
    steps = []
    for number, (line, stretch) in enumerate(zip(run.script, played_by_line(run), strict=True), 1):
        # A `Serve` line is a phase without faults. Each burst of ticks begins one of its rounds.
        rounds, was_tick = 0, False
        for played in stretch:
            is_tick = isinstance(played.action, Fire)
            rounds, was_tick = rounds + (is_tick and not was_tick), is_tick
            told = StoryStep(number, played, max(rounds, 1) if isinstance(line, Serve) else None)
            told.details = [*_changes(played), *_answers(played)]
            steps.append(told)
    for told, mark in zip(steps, cause.marks(run) if cause else (), strict=False):
        told.mark = mark
    _note_delays(steps)
    _note_unfinished(run, steps)
    _choose_marks(steps)
    return steps


def facts_of(node: Node | None) -> dict[str, str]:
    """Return what a store holds or a vnode lists, as predicates by what they are about."""
    facts: dict[str, str] = {}
    if isinstance(node, Store):
        for key, copy in sorted(node.copies.items()):
            held = f"{offsets_text(copy.span.start, copy.span.end)} of {segment_name(key)}"
            status = "" if copy.status is m.Status.OPEN else f" ({copy.status.value})"
            facts[f"a copy of {segment_name(key)}"] = f"has {held}{status}"
    if isinstance(node, Vnode):
        for name in sorted(node.entries):
            facts.update(_listed_facts(node.entries[name]))
        if node.membership.version:
            facts["changes of the brokers"] = f"has {wording.membership_text(node.membership)}"
    return facts


def _listed_facts(entry: m.Entry) -> Iterator[tuple[str, str]]:
    topic = entry.topic
    active = [range_name(each) for each in sorted(topic.logs) if topic.is_active(each)]
    ranges = f"the active range{'s' * (len(active) > 1)} {listed(active)}"
    state = f"has {topic.name} with {ranges if active else 'no active range'}"
    if (known := topic.metadata.topics.get(topic.name)) is None:
        state = f"has no topic {topic.name}"
    elif known.policy is not None:
        state += f", bound to the policy {known.policy}"
    yield f"the topic {topic.name}", state
    for range_id, log in sorted(topic.logs.items()):
        for segment in log.segments:
            yield segment_name(segment.id), f"lists {wording.segment_text(segment)}"
        if log.start:
            name = range_name(range_id)
            yield (
                f"the start of {name}",
                f"records that {name} has expired below offset {log.start}",
            )
    for (group, range_id), cursor in sorted(entry.positions.items()):
        whose = f"of the group {group} in {range_name(range_id)}"
        yield f"a position {whose}", f"has the position {cursor_text(cursor)} {whose}"


def _changes(played: Played) -> Iterator[str]:
    """Yield what a step has changed in a store's copies or in a vnode's metadata."""
    if played.before is None:
        return
    after = crashed(played.before) if played.step is None else played.step.after
    if after is played.before:
        return
    old, new = facts_of(played.before), facts_of(after)
    yield from (f"{played.node} no longer has {key}" for key in old if key not in new)
    yield from (f"{played.node} now {fact}" for key, fact in new.items() if old.get(key) != fact)


def _answers(played: Played) -> Iterator[str]:
    for sent, message in played.sent:
        if isinstance(message, m.Response):
            result = wording.result_text(message.result)
            yield f"{sent.sender} answers {request_name(message.request)}: {result}"


def _note_delays(steps: Sequence[StoryStep]) -> None:
    """Say when a message was sent, if it arrives after something that it has no part in."""
    sent_at: dict[MessageId, int] = {}
    arrived: set[MessageId] = set()
    chain = 0  # Each step since this index follows from one of the steps since this index.
    for index, told in enumerate(steps):
        action = told.played.action
        if isinstance(action, Deliver | Drop):
            sender = steps[sent_at[action.id]]
            is_duplicate = action.id in arrived
            if (sent_at[action.id] < chain or is_duplicate) and sender.number != told.number:
                what = "a duplicate" if is_duplicate else "delayed"
                told.delay = f" ({what}, sent in step {sender.number})"
                chain = index
            arrived.add(action.id)
        else:
            chain = index
        sent_at.update((sent.id, index) for sent in told.played.sent)


def _note_unfinished(run: Run, steps: Sequence[StoryStep]) -> None:
    """Name the messages that never arrive at the nodes that keep data: a run may depend on that."""
    layout = run.player.network.layout
    keepers = {*layout.brokers, *layout.settings.tokens}
    actions = (*run.script, *(told.played.action for told in steps))
    ended = {action.id for action in actions if isinstance(action, Deliver | Drop)}
    for told in steps:
        receivers: dict[str, list[str]] = {}
        for sent, message in () if told.in_round else told.played.sent:
            is_minor = _is_polling(message) or isinstance(message, m.Probe | m.Read | m.Holds)
            if sent not in ended and sent.to in keepers and not is_minor:
                receivers.setdefault(wording.message_text(message), []).append(sent.to)
        verb = "sends to" if told.number == len(run.script) else "never reaches"
        told.details += (f"{verb} {listed(to)}: {text}" for text, to in receivers.items())


def _choose_marks(steps: Sequence[StoryStep]) -> None:
    """Choose the marks to print in full: a few of each kind, and `MOST_MARKS` at most."""
    kinds = grouped((told.mark.kind, told) for told in steps if told.mark is not None)
    for alike in kinds.values():
        alike[0].alike = len(alike) - 1
        # In a phase without faults, the later ones mostly repeat the first.
        scripted = [told for told in alike[1:] if not told.in_round]
        for told in (alike[0], *scripted[1 - MOST_OF_A_KIND :]):
            told.is_mark_in_full = True
    # An edit may change many steps harmlessly. What a node sends late in the run says the most.
    later = [told for told in steps if told.is_mark_in_full][1:]
    later.sort(key=lambda told: told.mark is not None and told.mark.changes_messages)
    # The run's first mark stays, and so do the last `MOST_MARKS - 1` in this order.
    for told in later[: 1 - MOST_MARKS]:
        told.is_mark_in_full = False


def numbered_lines(
    run: Run, steps: Sequence[StoryStep], cause: Cause | None, subject: RequestId | None
) -> Iterator[str]:
    """Yield the steps of a run. The steps of the request `subject` are never taken for repeats."""
    rows: list[tuple[str, str, Sequence[str]]] = []
    by_line = {number: list(told) for number, told in groupby(steps, lambda it: it.number)}
    number = 1
    while number <= len(run.script):
        line, own, count = run.script[number - 1], by_line.get(number, []), 1
        details: Sequence[str] = ()
        if isinstance(line, Serve):
            text, details = wording.line_text(line), [*_phase_lines(own, cause, subject)]
        elif not own:
            text = wording.line_text(*run.lines()[number - 1])
            details = ["^ THIS STEP GOES WRONG"]  # It has raised an error, so it has no result.
        else:
            group, text, details = _folded(_scripted_from(by_line, number))
            details, count = [*details, *_lines_below(group[-1], cause)], len(group)
        rows.append((f"{number}-{number + count - 1}" if count > 1 else f"{number}", text, details))
        number += count
    width = max((len(numbers) for numbers, _, _ in rows), default=0)
    for numbers, text, details in rows:
        yield f"{numbers:>{width}}. {text}"
        yield from (f"{'':{width}}    {line}" for line in details)


def _scripted_from(by_line: Mapping[int, Sequence[StoryStep]], number: int) -> list[StoryStep]:
    """Return the steps from a line of the script up to the next phase without faults."""
    steps: list[StoryStep] = []
    while (own := by_line.get(number + len(steps))) and not own[0].in_round:
        steps.append(own[0])
    return steps


def _lines_below(told: StoryStep, cause: Cause | None) -> Iterator[str]:
    yield from told.details
    if told.mark is None or cause is None:
        return
    if told.is_mark_in_full:
        yield from mark_lines(cause.words, told.mark, told.alike)
    else:
        yield cause.words.short_mark


def _folded(steps: Sequence[StoryStep]) -> tuple[Sequence[StoryStep], str, Sequence[str]]:
    """Return the first of some steps, or the first few that make one line, with their text."""
    # Four things fold: a request with its arrival, a fetch with its view, a stretch of polling, and
    # the probes for a new segment.
    first = steps[0]
    if isinstance(first.played.action, Ask) and steps[1:] and _is_arrival(steps[1], first):
        return steps[:2], first.text, ()
    if isinstance(first.played.message, m.Fetch) and steps[1:] and _is_fetched(steps[1], first):
        assert isinstance(steps[1].played.message, m.View)
        request, topic = first.played.message.request, steps[1].played.message.topic
        fetches = f"{steps[1].played.node} fetches a view from {first.played.node}"
        return steps[:2], f"{fetches} for {request_name(request)}: {wording.topic_text(topic)}", ()
    group = list(takewhile(lambda told: told.is_routine and not told.mark, steps))
    if len(group) > 1:
        return group, _polling_text(group), _last_reports(group)
    group = []
    for told in steps:
        if told.delay or not isinstance(told.played.message, m.Probe | m.Present):
            break
        group.append(told)
        if told.details or told.mark:
            break
    if text := _probing_text(group):
        return group, text, ()
    return steps[:1], first.text, ()


def _is_arrival(told: StoryStep, sending: StoryStep) -> bool:
    """Whether a running node gets the one message that another step has sent."""
    action, sent = told.played.action, [each.id for each in sending.played.sent]
    return isinstance(action, Deliver) and [action.id] == sent and told.played.node is not None


def _is_fetched(told: StoryStep, fetch: StoryStep) -> bool:
    """Whether a step delivers the reply to a fetch that needs no line of its own."""
    is_plain = not (fetch.mark or fetch.delay or fetch.details)
    return is_plain and isinstance(told.played.message, m.View) and _is_arrival(told, fetch)


def _probing_text(group: Sequence[StoryStep]) -> str | None:
    """Describe some probes if each of them is answered, and nothing else happens."""
    actions = [told.played.action for told in group]
    ids = [it.id for it in actions if isinstance(it, Deliver)]
    probed = [it.to for it in ids if it.kind == m.Probe.__name__]
    present = [it.sender for it in ids if it.kind == m.Present.__name__]
    if not probed or len(ids) < len(group) or sorted(probed) != sorted(present):
        return None
    return f"{ids[0].sender} probes {listed(probed)} for a new segment, with success"


def _polling_text(group: Sequence[StoryStep]) -> str:
    """Sum up routine steps in one line: who ticks, how much time passes, and who polls whom."""
    actions: list[Action] = [told.played.action for told in group]
    ticks = Counter(wording.action_text(it) for it in actions if isinstance(it, Fire))
    parts = [text if count == 1 else f"{text} ({count} times)" for text, count in ticks.items()]
    if ms := sum(it.ms for it in actions if isinstance(it, Elapse)):
        parts.append(wording.action_text(Elapse(ms)))
    polls: dict[str, dict[str, None]] = {}
    for told in group:
        if isinstance(told.played.action, Deliver) and isinstance(told.played.message, POLLS):
            polls.setdefault(told.played.action.id.sender, {})[told.played.action.id.to] = None
    parts += (f"{node} polls {listed(list(polled))}" for node, polled in polls.items())
    return "; ".join(parts) or "replies to polls arrive"


def _last_reports(group: Sequence[StoryStep]) -> list[str]:
    """Return what the polling has found. A later step may act on it when it is outdated."""
    last: dict[Hashable, str] = {}
    for told in group:
        action, message = told.played.action, told.played.message
        if isinstance(action, Deliver) and isinstance(message, REPORTS):
            topic = message.topic.name if isinstance(message, m.View) else None
            last[action.id.sender, action.id.to, action.id.kind, topic] = told.text
    return list(last.values())


def _phase_lines(
    steps: Sequence[StoryStep], cause: Cause | None, subject: RequestId | None
) -> Iterator[str]:
    """Yield what is new in a phase without faults, with how often each step happens again."""
    name = None if subject is None else request_name(subject)

    def without_number(found: re.Match[str]) -> str:
        return found[0] if found[0] == name else found[1]

    repeats: dict[Hashable, list[StoryStep]] = {}
    for told in steps:
        is_minor = isinstance(told.played.action, SetClock) or (
            isinstance(told.played.message, m.Request | m.Probe | m.Present)
            and not (told.details or told.is_mark_in_full)
        )
        if not (told.is_routine or is_minor):
            said = REQUEST_NUMBER.sub(without_number, "\n".join([told.text, *told.details]))
            repeats.setdefault((said, told.mark and told.mark.kind), []).append(told)
    groups, half = list(repeats.values()), MOST_IN_A_PHASE // 2
    left_out = 0
    for index, (told, *again) in enumerate(groups):
        if half <= index < len(groups) - half and not told.is_mark_in_full:
            left_out += 1
            continue
        if left_out:
            yield f"({counted(left_out, 'further step')})"
        left_out = 0
        more = f" ({_repeats_text(told, again)})" if again else ""
        yield f"round {told.in_round}: {told.text}{more}"
        yield from (f"  {line}" for line in _lines_below(told, cause))
    if steps:
        yield f"The phase ends in round {steps[-1].in_round}. Its routine polling is not shown."


def _repeats_text(first: StoryStep, again: Sequence[StoryStep]) -> str:
    last = again[-1].in_round
    times = "once more" if len(again) == 1 else f"{len(again):,} more times"
    return times if last == first.in_round else f"{times}, up to round {last}"
