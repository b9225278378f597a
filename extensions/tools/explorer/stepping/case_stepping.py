"""Lets the explorer step through a case file that lists frontend calls.

The user may insert other steps between those of the file.
"""

import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any, cast

from malachi_model.checker.invariants.bindings import all_invariants
from malachi_model.checker.json_codecs.terms import MalformedError, Term
from malachi_model.checker.model.cases import case_types
from malachi_model.checker.model.cases.call_cases import STAGES, CallCaseRun, SavedMessage
from malachi_model.checker.model.cases.case_checker import checked_invariants, take_snapshot
from malachi_model.checker.model.cases.case_types import AnyStep, CallCase, CallStep, MessageStep
from malachi_model.checker.model.cases.machine import MadeCall
from malachi_model.checker.model.cases.value_paths import with_stored_ids
from malachi_model.checker.report.malachi.runs.notation import segment_text
from malachi_model.checker.support.toml_text import toml_value
from malachi_model.checker.support.wording import id_text, in_brief
from malachi_model.extensions.tools.explorer.stepping.stages import (
    BROKERS,
    FAULTS,
    Choice,
    ModelStepper,
    Path,
    Visit,
    slug,
)
from malachi_model.extensions.tools.explorer.views import snapshots
from malachi_model.extensions.tools.explorer.views.call_lines import call_in_words, format_briefly
from malachi_model.extensions.tools.explorer.views.links import ExplorerError
from malachi_model.extensions.tools.explorer.views.snapshots import CONSUMERS, PRIMARY, DrawnCluster
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Latch
from malachi_model.reference.vnodes import merged
from malachi_model.spec.premises import clause_cited
from malachi_model.spec.replies import Appended, Planned, Produced, Sealed
from malachi_model.spec.vocabulary import Page, Roll, State

NEXT = "next"
"""The id that an explorer link uses for "take the next step of the case file"."""
CASE = "The case"
HEARING = {"adopt_offsets": (Appended, "last"), "forget_sealed": (Sealed, "end_offset")}
"""The frontend calls that handle a batch's reply, by name.

Each has the reply's type, and the name of the call's argument that carries the reply's value.
"""
Heard = Mapping[tuple[str, int], object]
Offer = tuple[Choice, AnyStep]


@dataclass(frozen=True, slots=True)
class CaseSnapshot:
    """A snapshot of the case runner's state after a step."""

    step: AnyStep | None
    cluster: DrawnCluster
    shown: dict[str, Term]
    messages: list[Offer]
    heard: Heard
    """The replies that frontends have already handled through an explicit call, by message.

    Replies that a case file delivers with a `hear` step are not included.
    """


class CallStepper:
    """Executes a case file of frontend calls step by step, as `malachi-model judge` does.

    To go back, it replays the case from the start.
    """

    has_ranges = True

    def __init__(self, case: CallCase) -> None:
        self.case = case
        every = all_invariants()
        self.invariants: Mapping[str, str] = {
            name: clause_cited(every[name]) for name in checked_invariants()
        }
        self._run = CallCaseRun(case)
        self.first = Visit(cast("Any", self._run.state()))
        self._at: Visit | None = self.first
        """The visited state that the case runner is currently in."""
        self._kept = {self.first: self._snapshot(None, {})}
        self._done = {self.first: 0}
        """For each visited state, the number of the case's steps that were taken to reach it."""

    def steps(self, path: Path) -> tuple[AnyStep, ...]:
        """Return the steps of the run `path`, in the form that a case file uses."""
        return tuple(step for each in path if (step := self._kept[each].step) is not None)

    def choices(self, path: Path) -> list[Choice]:
        """Return the possible next steps.

        These are the case's next step, each thing that can happen to a message, and some calls of
        each frontend.
        """
        return [choice for choice, _ in self._next_steps(path)]

    def take(self, path: Path, token: str) -> Visit | None:
        """Take the step `token` after `path`; return the new state, or None if not offered.

        Raises ExplorerError for a call that cannot be made.
        """
        if token in path[-1].following:
            return path[-1].following[token]
        step = next((step for each, step in self._next_steps(path) if each.token == token), None)
        if step is None:
            return None
        if self._at is not path[-1]:
            self._run = CallCaseRun(self.case)
            for number, earlier in enumerate(self.steps(path), 1):
                self._run.run_and_check(number, earlier)
        run, number, self._at = self._run, len(path), None
        try:
            made = run.run_and_check(number, step)
        except MalformedError as error:
            raise ExplorerError(str(error)) from None
        broken = tuple(each for each in run.broken if each.step == number)
        notes = tuple(
            f"Not as the case says: {each.text()}" for each in run.mismatches if each.step == number
        )
        visit = Visit(
            cast("Any", run.state()), token, "", describe_taken(step, made), broken, notes
        )
        self._kept[visit] = self._snapshot(step, self._handled_replies(path[-1], step, made))
        if made is not None:
            self._kept[visit].shown.update({"last call": made.terms, "its answer": made.shown})
        self._done[visit] = self._next_index(path) + 1 if token == NEXT else self._done[path[-1]]
        self._at = path[-1].following[token] = visit
        return visit

    def cluster(self, visit: Visit) -> DrawnCluster:
        """Return a visited state as a `DrawnCluster`, for drawing."""
        return self._kept[visit].cluster

    def values(self, visit: Visit) -> dict[str, str]:
        """Return a visited state's fields as the checksum in a link has them."""
        shown = self._kept[visit].shown
        whole = {name: in_brief(term, sys.maxsize) for name, term in shown.items()}
        return {name: in_brief(with_stored_ids(text), 4000) for name, text in whole.items()}

    def printed_values(self, visit: Visit) -> dict[str, str]:
        """Return a visited state's fields as brief phrases, each cut to 4,000 characters."""
        return {name: in_brief(term, 4000) for name, term in self._kept[visit].shown.items()}

    def _next_index(self, path: Path) -> int:
        """Return the index of the case file's next step.

        If the user has inserted other steps, skip the file's steps that handle messages which no
        longer exist.
        """
        due, steps = self._done[path[-1]], self.case.steps
        possible = {choice.label for choice, _ in self._kept[path[-1]].messages}
        while not follows_case(path) and due < len(steps):
            step = steps[due]
            if not isinstance(step, MessageStep) or step.again or describe_next(step) in possible:
                break
            due += 1
        return due

    def _next_steps(self, path: Path) -> Iterator[Offer]:
        """Yield each step that the user can take next, paired with the choice that offers it."""
        kept, due = self._kept[path[-1]], self._next_index(path)
        messages = kept.messages
        for step in self.case.steps[due : due + 1]:
            taken = step if follows_case(path) else replace(step, expected={})
            yield Choice(NEXT, describe_next(step), CASE), taken
            messages = [each for each in messages if each[0].label != describe_next(step)]
        yield from messages
        for name, front in kept.cluster.frontends.items():
            for words, call in offered_calls(name, front, f"x{len(path)}"):
                group = FAULTS if call.call == "restart" else f"Frontend {name}"
                if call.call != "refresh" or self.case.plane.mode != "memory":
                    label = f"{name} {words}"
                    yield Choice(slug(with_stored_ids(label)), label, group), call

    def _handled_replies(self, before: Visit, step: AnyStep, made: MadeCall | None) -> Heard:
        """Return the replies in flight that the case has passed to frontends by calls, so far."""
        heard = self._kept[before].heard
        if made is None or not isinstance(step, CallStep) or step.call not in HEARING:
            return heard
        kind, argument = HEARING[step.call]
        told = step.frontend, made.args["segment"], kind(made.args[argument])
        for name, item, one in self._messages_in_flight(heard):
            if (one.frontend, one.body.segment_id, one.answer) == told:
                return {**heard, (name, item): one.answer}
        return heard

    def _messages_in_flight(self, heard: Heard) -> Iterator[tuple[str, int, SavedMessage]]:
        """Yield each message that has been sent, but whose reply is not handled yet."""
        # A case keeps the messages of one call under one name. `STAGES` lists what can still happen
        # to a message: `deliver`, `hear` (its reply arrives) or `lose`.
        for name, several in self._run.messages.kept.items():
            for item, one in enumerate(several):
                if STAGES[one.stage] and ((name, item), one.answer) not in heard.items():
                    yield name, item, one

    def _snapshot(self, step: AnyStep | None, heard: Heard) -> CaseSnapshot:
        """Return the cluster and state after `step`, with the choices for messages in flight."""
        run = self._run
        machine, caller = run.caller.machine, "" if step is None else run.caller_of(step)
        now = take_snapshot(machine, caller)
        topics = run.checker.checker_for(caller).history.topics.values()
        cluster, offers = DrawnCluster(now.plane, frontends=dict(machine.frontends)), list[Offer]()
        for each, log in now.logs.items():
            cluster.copies[each] = {PRIMARY: log}
        for each, held in now.copies.items():
            cluster.copies[each] = dict(sorted(held.items()))
        for topic in topics:
            for batches in (*topic.expired.values(), *topic.batches.values()):
                for batch in batches:
                    cluster.acknowledged |= snapshots.records_of(batch.said)
            for range_id, cursors in sorted(topic.cursors.items()):
                cluster.cursors += [("consumer", range_id, cursor) for cursor in sorted(cursors)]
        if given := [it.record for one in topics for some in one.delivered.values() for it in some]:
            cluster.facts[CONSUMERS]["was given"] = snapshots.format_records(given)
        for name, item, one in self._messages_in_flight(heard):
            title = f"{name}[{item}]" if item else name
            cluster.messages.append(snapshots.message_of(one.frontend, title, one.body, one.answer))
            groups = {"deliver": BROKERS, "hear": f"Frontend {one.frontend}", "lose": FAULTS}
            for verb in STAGES[one.stage]:
                fate = MessageStep(verb, name, item)
                token = slug(f"{verb} {title}")
                offers.append((Choice(token, describe_next(fate), groups[verb]), fate))
        return CaseSnapshot(step, cluster, run.encoded_state(), offers, heard)


Stepper = ModelStepper | CallStepper
"""Executes the explorer's steps, of a model or of a case file."""


def follows_case(path: Path) -> bool:
    """Return whether a run has only steps of the case file, and none that the user inserted."""
    return all(each.token == NEXT for each in path[1:])


def offered_calls(name: str, front: Frontend, fresh: str) -> Iterator[tuple[str, CallStep]]:
    """Yield (label, call) for each call of a frontend that the explorer offers as a next step.

    These calls need no arguments from the user. `fresh` is the name for the data that a call sends.
    """
    listed = merged(front.view)
    for topic in sorted(listed.topics):
        args: dict[str, Term] = {"topic": topic, "records": [{"key": fresh, "value": fresh}]}
        yield f"sends a record to {topic}", CallStep(name, "produce_plan", args, keep=fresh)
    heads = {each.range_id for each, one in listed.segments.items() if one.state is State.ACTIVE}
    for each in sorted(listed.ranges):
        args, said = {"range": [each.topic, each.seq]}, id_text(each)
        if each in heads:
            yield f"fences the head of {said}", CallStep(name, "active_roll", args, keep=fresh)
        page: dict[str, Any] = {**args, "cursor": "start", "max": 10}
        yield f"reads {said} from the start", CallStep(name, "read_consume", page)
    yield "refreshes", CallStep(name, "refresh")
    yield "restarts", CallStep(name, "restart")


def describe_taken(step: AnyStep, made: MadeCall | None) -> str:
    """Describe a step that was taken, with a summary of the reply if it made a call (`made`)."""
    if made is None:
        return describe_next(step)
    match made.reply:
        case Planned():
            said = f"sends {snapshots.format_records(made.args['records'])}"
        case Produced():
            said = f"stores {snapshots.format_records(made.args['records'])}"
        case Page() as page:
            said = f"gets {snapshots.page_in_words(page)}"
        case Appended(last):
            said = f"stored at {snapshots.format_span(last - len(made.args['records']) + 1, last)}"
        case Latch(end):
            said = f"the log is closed at {end}"
        case Roll(_, segment_id) | (Roll(_, segment_id),):
            said = f"a fence for {segment_text(segment_id)}"
        case _:
            said = format_briefly(made.shown)
    if not isinstance(step, CallStep):
        return f"{describe_next(step)}: {said}"
    is_told = isinstance(made.reply, Planned | Produced)
    is_silent = step.call in {"snapshot", "refresh"} and said in {"ok", "empty"}
    return describe_call(step, {} if is_told else made.terms) + f": {said}" * (not is_silent)


def describe_call(step: CallStep, args: Mapping[str, Term]) -> str:
    """Describe a call and its caller in one line.

    A case file writes the actions of stores and operators as calls of a frontend too; those are
    described with their real actor.
    """
    if step.call == "authority_command":
        return f"somebody commands {format_briefly(args.get('command'))}"
    if step.call == "snapshot":
        return f"the control plane is read, as snapshot {format_briefly(args.get('name'))}"
    caller = "somebody" if step.call.startswith("store_") else step.frontend
    return call_in_words(caller, step.call, dict(args))


def describe_next(step: AnyStep) -> str:
    """Describe a step that has not been taken yet, and so has no reply."""
    match step:
        case CallStep():
            answers = f", answered by {toml_value(dict(step.answers))}" if step.answers else ""
            return describe_call(step, step.args) + answers
        case MessageStep():
            fate = {"deliver": "reaches its store", "hear": "is answered", "lose": "is lost"}
            return (
                f"the message {step.message}{f'[{step.item}]' * bool(step.item)} {fate[step.verb]}"
            )
        case case_types.ReplicaStep():
            return f"the copy of {step.replica} {'is fenced' if step.fenced else 'changes'}"
