"""The short form of a counterexample, with which a failed check ends."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import pairwise
from textwrap import fill

from malachi_model.checker.model.promises import harm
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.report.counterexamples import displayed_trace, first_run_lines
from malachi_model.checker.report.edit_effects import Effect
from malachi_model.checker.report.edited_code import edited_code_lines
from malachi_model.checker.report.known_causes import explaining_hole
from malachi_model.checker.report.messages import ShownStep, replay_steps
from malachi_model.checker.search.report import LawReport, Trace
from malachi_model.checker.support.differences import diff_lines
from malachi_model.checker.support.wording import counted, step_lines, wrapped
from malachi_model.checker.versions.edits import Edit
from malachi_model.spec.clauses import clauses

WIDTH = 100
"""The line width for sentences and lists of names, in characters."""
MOST = 4
"""The most items that the summary lists of each kind, such as other broken invariants.

It also applies to differences from recorded results, and to state changes.
"""
ROOM = 12
"""A counterexample with more state changes than this is printed in a shortened form."""
OF_A_RUN = re.compile(r"\d+: (?:goes on(?: with message \d+)?(?: for [^,:]+)?(?:, but |: ))?")
"""Matches the start of a label that only says where the step is in a script with `steps`."""


def opening_lines(law: LawReport, harm_done: str, effect: Effect | None) -> list[str]:
    """Return the paragraph with which a counterexample begins, and then an empty line.

    It has the harm and the step to blame. A run that only breaks a rule may have neither.
    """
    if effect is None and law.name not in harm.INVARIANTS:
        return []
    blame = f" The edit first matters in step {effect.step}, which is marked." if effect else ""
    if law.name not in harm.INVARIANTS:  # It restates a rule, and a client may never notice.
        harm_done = f"the run breaks the rule {law.clause}. The harm to clients: {harm_done}"
    return [*wrapped(f"What happened: {harm_done}{blame}"), ""]


def code_lines(edited: Sequence[Edit], effect: Effect | None) -> list[str]:
    """Return the edits of the functions that run in the marked step, and then an empty line."""
    lines = edited_code_lines([it for it in edited if effect and it.name in effect.functions])
    heading = "The edited functions that ran in the marked step (- before, + after the edit):"
    return [heading, *(f"  {line}" for line in lines), ""] if lines else []


def heading_line(scope: Scope, trace: Trace, which: str = "", source: str = "") -> str:
    """Return the line above a counterexample's steps.

    `which` follows the word `run`. `source` names the scope whose counterexample was shrunk to it.
    """
    count = counted(len(trace.moves), "step")
    if scope.script is not None and scope.script.steps:
        return f"The run{which} has {count}{source and f', shrunk from one in {source}'}:"
    # A script has acts that do not matter, and the run to a progress goal is only a short one.
    model = scope.build()
    is_progress = any(each.name == trace.law.name for each in model.progress)
    is_shortest = not (scope.script or scope.again or is_progress or model.reduced_search)
    return f"The {'shortest ' * is_shortest}run{which} has {count}, in {scope.name}:"


def counterexample_lines(
    scope: Scope, trace: Trace, effect: Effect | None, *, is_whole: bool
) -> tuple[list[str], bool]:
    """Return the lines of a counterexample, and whether some of its state changes are left out.

    The step of `effect` is marked.
    """
    lines = first_run_lines(scope, trace)
    steps = replay_steps(scope.build(), trace, explaining_hole(scope, trace))
    trace = displayed_trace(scope, trace)
    states = [trace.initial, *(move.parts for move in trace.moves)]
    changed = [diff_lines(before, after) for before, after in pairwise(states)]
    is_abridged = not is_whole and sum(map(len, changed)) > ROOM
    if is_abridged:
        changed = [*((),) * (len(changed) - 1), changed[-1][:MOST]]
    labels = [_plain_label(step.label) if scope.is_one_run else step.label for step in steps]
    details = [
        _detail_lines(step, said, effect if effect and effect.step == number else None)
        for number, (step, said) in enumerate(zip(steps, changed, strict=True), 1)
    ]
    lines += step_lines(labels, details, loop=trace.loop, width=2)
    return [*lines, *filter(None, [trace.remark])], is_abridged


def _plain_label(label: str) -> str:
    """Return the label of a step of one run, without the words that only place it in its script."""
    if (found := OF_A_RUN.match(label)) is None:
        return label
    return label[found.end() :].replace(" at once", "", 1)


def _detail_lines(step: ShownStep, changes: Sequence[str], effect: Effect | None) -> Iterator[str]:
    """Yield the lines below a step's label. `effect` is given if it is the first that differs."""
    if effect is None or not effect.act:
        yield from (f"  {it}" for it in (*step.lines(), *changes))
        if effect is not None:
            yield f"^ {_difference(effect, 'step')}"
            yield from (f"  before the edit: {it}" for it in map(_plain_label, effect.before))
        return
    earlier = [each for each in step.acts if each.place <= effect.act]
    later = tuple(step.acts[len(earlier) :])
    if not any(each.place == effect.act for each in earlier):  # it has failed to do anything
        earlier.append(ShownStep(effect.act_words))
    yield from (f"  {it}" for it in ShownStep("", acts=tuple(earlier)).lines())
    yield f"  ^ {_difference(effect, 'action')}"
    yield from (f"  {it}" for it in (*replace(step, messages=(), acts=later).lines(), *changes))


def _difference(effect: Effect, what: str) -> str:
    cause = ", ".join(effect.functions) or "the edit"
    return f"the first {what} that differs from {effect.base}, through {cause}"


def broken_lines(scope: Scope, law: LawReport, harm_done: str) -> Iterator[str]:
    """Yield the lines that name a broken invariant, with its sentence and the harm."""
    yield f"broken: {law.name} [{law.clause}]"
    sentence = next((each.sentence for each in clauses() if each.id == law.clause), law.sentence)
    # The clause of a promise is only one way to keep it.
    is_promise = scope.is_target or law.name in harm.INVARIANTS
    yield wrap_sentence(
        f"Violated property: {law.sentence}" if is_promise else f"Rule: {sentence}", "  "
    )
    yield wrap_sentence(f"Harm: {harm_done}", "  ")


def wrap_sentence(text: str, indent: str = "") -> str:
    """Wrap a sentence with a hanging indent, keeping a command at its end on one line."""
    first, command, rest = text.partition("malachi-model ")
    glued = first + f"{command}{rest}".replace(" ", "\0")
    return fill(
        glued,
        WIDTH,
        initial_indent=indent,
        subsequent_indent=f"{indent}  ",
        break_long_words=False,
        break_on_hyphens=False,
    ).replace("\0", " ")
