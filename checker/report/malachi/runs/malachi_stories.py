"""Tells a failing run of Malachi's protocol as a story, in the form of `target_stories`.

The story begins with what happened to the client, and with the step that is to blame. The cluster
and the steps follow, and at the end come the edited functions that have run.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import TYPE_CHECKING

from malachi_model.checker.bugs.protocol_bugs import ProtocolBug
from malachi_model.checker.machine.counterexamples.transitions import harm_at_end
from malachi_model.checker.machine.scopes.machine_bugs import known_bugs_in
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.searching.model import is_machine
from malachi_model.checker.report.common.edited_code import edited_code_lines
from malachi_model.checker.report.common.severity import STAKES, severity_of
from malachi_model.checker.report.common.story_parts import (
    legend_sentences,
    nodes_sentence,
    opening_lines,
)
from malachi_model.checker.report.malachi.runs.known_causes import explaining_bug
from malachi_model.checker.report.malachi.runs.machine_steps import replay_moves
from malachi_model.checker.report.malachi.runs.marked_steps import (
    Change,
    MarkedRun,
    edit_in,
    marked_run,
)
from malachi_model.checker.report.malachi.runs.notation import TEXT_TERMS, terms_for
from malachi_model.checker.report.malachi.runs.state_texts import (
    is_cluster,
    is_of_malachi,
    state_text,
)
from malachi_model.checker.report.malachi.runs.symptoms import NO_HARM, SYMPTOMS
from malachi_model.checker.search.model import Model, Parts
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.differences import diff_lines
from malachi_model.checker.support.wording import counted, step_lines, wrapped
from malachi_model.checker.versions.edits import Edit
from malachi_model.reference.frontend import Frontend

if TYPE_CHECKING:
    from malachi_model.checker.model.malachi.cluster.settings import Script
    from malachi_model.checker.report.malachi.runs.shown_steps import ShownStep

ASK_FOR_LEGEND = "For the notation, see `malachi-model explain legend`."
ROOM = 12
"""In the short form of a run with more changes of state than this, most steps show none."""
LAST_CHANGES = 4
"""How many changes the last step shows in the short form."""
OF_A_RUN = re.compile(r"\d+: (?:goes on(?: with message \d+)?(?: for [^,:]+)?(?:, but |: ))?")
"""Matches the start of a label that only says where the step is in a script with `steps`."""


@dataclass(frozen=True)
class RunStory:
    """A counterexample with the messages and marks of its steps."""

    scope: Scope
    model: Model
    trace: Trace
    run: MarkedRun
    change: Change | None = None

    def lines(self, harm: str = "", heading: str = "", *, is_whole: bool = True) -> list[str]:
        """Return the story. `harm` has sentences on what clients meet beyond what the run shows."""
        steps = self.step_lines(is_whole=is_whole)
        heading = heading or f"The run has {counted(len(self.trace.moves), 'step')}:"
        opening = opening_lines(self.opening(harm))
        return [*opening, *wrapped(self.legend(steps)), heading, *steps, *self._code_lines()]

    def opening(self, harm: str = "") -> list[str]:
        """Return the sentences on the harm, and then those on the step that is to blame."""
        return [*self._harm_sentences(harm), *self._cause_sentences()]

    def _harm_sentences(self, harm: str) -> Iterator[str]:
        """Yield what clients met in the run, or else `harm` and the rule at which it ends."""
        trace, invariant = self.trace, self.trace.law
        if (
            is_cluster(trace.initial)
            and (harms := _harms_in_cluster(self.model, trace)) is not None
        ):
            yield from harms
            return
        if self.scope.machine and (said := harm_at_end(self.model, trace)):
            yield f"{_capitalised(said)}."
            return
        if harm.startswith(NO_HARM):  # which would read as good news at the start
            harm = ""
        if harm:
            yield _capitalised(harm)
        symptom = SYMPTOMS.get(invariant.name, "")
        if symptom and not harm:
            yield symptom
        # A user's own invariant need not cite a rule.
        has_rule = is_of_malachi(trace.initial) and invariant.clause != "own"
        rule = f"the rule {invariant.clause}" if has_rule else invariant.name
        ending = f"This run ends where it breaks {rule}"
        if not (harm or symptom) and (stake := STAKES.get(severity_of(invariant.clause))):
            ending += f", which guards against {stake}"
        yield f"{ending}: {symptom[0].lower()}{symptom[1:]}" if symptom and harm else f"{ending}."

    def _cause_sentences(self) -> Iterator[str]:
        if self.change and self.run.numbers:
            words, first = self.change.words, self.run.numbers[0]
            yield f"{words.name.capitalize()} first {words.verb} in step {first}, which is marked."
        for number, step in enumerate(self.run.steps, 1):
            yield from (f"Step {number} triggers the known bug {bug.name}." for bug in step.bugs)
        # Where an edit has mattered, or in a scope that used to hold, no known bug is the news.
        if self.scope.machine and not (self.run.numbers or self.scope.level):
            bugs = known_bugs_in(self.scope.machine, self.model, self.trace)
            for number in {*bugs.values()}:
                subject = "An action within step" if self.run.steps[number - 1].acts else "Step"
                yield f"{subject} {number} triggers the known bug {' or '.join(bugs)}."
                yield "With its fix, the same actions keep the invariant."

    def legend(self, lines: Sequence[str], *, has_notation: bool = False) -> str:
        """Return the sentences on the cluster, and on the notation of some lines or where it is."""
        if not is_of_malachi(self.trace.initial):
            return ""
        text = "\n".join(lines)
        sentences = list(_cluster_sentences(self.trace.initial))
        if self.scope.script:
            sentences += _setting_sentences(self.scope.script, text)
        terms = terms_for(TEXT_TERMS, is_machine=bool(self.scope.machine))
        sentences += legend_sentences(terms, text) if has_notation else [ASK_FOR_LEGEND]
        return " ".join(sentences)

    @property
    def is_long(self) -> bool:
        """Whether its short form leaves out changes of state."""
        return sum(map(len, self._changes())) > ROOM

    def states(self) -> list[Parts]:
        """Return the initial state and the state after each step, in the notation of reports."""
        states = [self.trace.initial, *(move.parts for move in self.trace.moves)]
        return [state_text(state, self.scope.show) for state in states]

    def _changes(self) -> list[tuple[str, ...]]:
        return [diff_lines(before, after) for before, after in pairwise(self.states())]

    def step_lines(self, *, is_whole: bool = True) -> list[str]:
        """Return the numbered steps, each with its messages, its changes and its mark."""
        steps, changes = self.run.steps, self._changes()
        if not is_whole and self.is_long:
            for index, step in enumerate(steps):
                if not step.is_settling:
                    is_last = index == len(steps) - 1 and not step.acts
                    changes[index] = changes[index][:LAST_CHANGES] if is_last else ()
        details = [
            [f"  {line}" for line in (*step.lines(), *changed, *step.mark)]
            for step, changed in zip(steps, changes, strict=True)
        ]
        labels = [_plain_label(it.label) if self.scope.is_one_run else it.label for it in steps]
        lines = step_lines(labels, details, loop=self.trace.loop, width=2)
        return [
            *first_run_lines(self.scope, self.trace),
            *lines,
            *filter(None, [self.trace.remark]),
        ]

    def _code_lines(self) -> list[str]:
        """Return the edits of the functions that ran in the marked steps, and of constants."""
        edits = self.change.edits if self.change else ()
        ran = [it for it in edits if it.name in self.run.functions or _is_constant_of_rules(it)]
        if not self.run.numbers:  # without a mark, any edited rule may be to blame
            ran = [it for it in edits if it.is_rule or it in ran]
        if not (lines := edited_code_lines([it for it in ran if it.is_rule] or ran)):
            return []
        where = " that ran in the marked steps" if self.run.numbers else ""
        heading = f"The edited code{where} (- before, + after the edit):"
        return ["", heading, *(f"  {line}" for line in lines)]


def story_of(
    scope: Scope,
    model: Model,
    trace: Trace,
    change: Change | None = None,
    bug: ProtocolBug | None = None,
) -> RunStory:
    """Return the story of a trace of `model`, with marks where `change` matters or `bug` opens."""
    steps: Sequence[ShownStep]
    if is_machine(trace.initial):
        steps = replay_moves(model, trace)
    else:
        from malachi_model.checker.report.malachi.runs.messages import replay_steps  # noqa: PLC0415 - a run of the machine needs none of it

        steps = replay_steps(model, trace, bug)
    return RunStory(
        scope, model, trace, marked_run(model, trace, steps, scope.show, change), change
    )


def story_of_scope(scope: Scope, trace: Trace, edits: Sequence[Edit] = ()) -> RunStory:
    """Return the story of a counterexample of a scope's own model, after any edits."""
    bug = explaining_bug(scope, trace)
    return story_of(scope, scope.build(), trace, edit_in(scope, edits), bug)


def first_run_lines(scope: Scope, trace: Trace) -> list[str]:
    """Return the lines that say how a counterexample's initial state came about, if any."""
    if not (scope.first and scope.show(trace.initial)):  # it has no state if that run failed
        return []
    return ["First, with the messages of each line in order:", *(f"    {it}" for it in scope.first)]


def _harms_in_cluster(model: Model, trace: Trace) -> list[str] | None:
    """Return what clients met in a run of the cluster; None if it only breaks a rule."""
    from malachi_model.checker.invariants.of_harm import INVARIANTS  # noqa: PLC0415 - a run of the machine needs none of it
    from malachi_model.checker.report.malachi.runs.answer_harm import worst_harms  # noqa: PLC0415 - as above

    if trace.law.name not in INVARIANTS:
        return None
    return [f"{_capitalised(said)} (step {number})." for number, said in worst_harms(model, trace)]


def _is_constant_of_rules(edit: Edit) -> bool:
    return edit.is_rule and edit.name.isupper()


def _capitalised(text: str) -> str:
    """Return a text with a capital, unless it begins with a name such as f1."""
    return text[0].upper() + text[1:] if text.partition(" ")[0].isalpha() else text


def _plain_label(label: str) -> str:
    """Return the label of a step of one run, without the words that only place it in its script."""
    if (found := OF_A_RUN.match(label)) is None:
        return label
    return label[found.end() :].replace(" at once", "", 1)


def _cluster_sentences(state: Parts) -> Iterator[str]:
    frontends = {name: value for name, value in state.items() if isinstance(value, Frontend)}
    if frontends:
        options = next(iter(frontends.values())).options
        yield nodes_sentence({"frontend": list(frontends), "broker": options.brokers})
        yield f"A segment has {counted(options.replication_factor, 'replica')}."
    if isinstance(written := state.get("acknowledged"), frozenset) and written:
        yield f"The log begins with {counted(len(written), 'acknowledged record')}."


def _setting_sentences(script: Script, text: str) -> Iterator[str]:
    """Yield the settings that a reader needs for the steps in `text`."""
    if script.roll_at:
        yield f"It is full after {counted(script.roll_at, 'record')} from one frontend."
    if script.racks:
        yield f"The brokers are on the racks {script.racks}."
    if "at time" in text:
        yield f"Time is in ms, and a fence is due again {script.window} ms after it was sent."
