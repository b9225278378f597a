"""The short form of a counterexample, with which a failed check ends."""

from collections.abc import Iterator
from itertools import pairwise
from textwrap import fill

from malachi_model.checker.model.promises import harm
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.report.counterexamples import displayed_trace, first_run_lines
from malachi_model.checker.report.edit_effects import Effect
from malachi_model.checker.report.messages import replay_steps
from malachi_model.checker.search.report import LawReport, Trace
from malachi_model.checker.support.differences import diff_lines
from malachi_model.spec.clauses import clauses

WIDTH = 100
"""The line width for sentences and lists of names, in characters."""
MOST = 4
"""The most items that the summary lists of each kind, such as other broken invariants.

It also applies to differences from recorded results, and to state changes.
"""
ROOM = 12
"""A counterexample with more state changes than this is printed in a shortened form."""


def counterexample_lines(
    scope: Scope, trace: Trace, effect: Effect | None, *, is_whole: bool
) -> tuple[list[str], bool]:
    """Return the lines of a counterexample, and whether some of its state changes are left out.

    The step of `effect` is marked.
    """
    lines = first_run_lines(scope, trace)
    steps, trace = replay_steps(scope.build(), trace), displayed_trace(scope, trace)
    states = [trace.initial, *(move.parts for move in trace.moves)]
    changed = [diff_lines(before, after) for before, after in pairwise(states)]
    is_abridged = not is_whole and sum(map(len, changed)) > ROOM
    if is_abridged:
        changed = [*((),) * (len(changed) - 1), changed[-1][:MOST]]
    for number, (step, said) in enumerate(zip(steps, changed, strict=True), 1):
        if trace.loop == number - 1:
            lines.append("And for ever:")
        lines += [f"{number:>2}. {step.label}", *(f"      {it}" for it in (*step.lines(), *said))]
        if effect is not None and effect.step == number:
            cause = ", ".join(effect.functions) or "the edit"
            lines.append(f"    ^ the first step that differs from {effect.base}, through {cause}")
    return [*lines, *filter(None, [trace.remark])], is_abridged


def broken_lines(scope: Scope, law: LawReport, harm_done: str) -> Iterator[str]:
    """Yield the lines that name a broken invariant, with its sentence and the harm."""
    yield f"broken: {law.name} [{law.clause}]"
    sentence = next((each.sentence for each in clauses() if each.id == law.clause), law.sentence)
    # The clause of a promise is only one way to keep it.
    is_promise = scope.is_target or law.name in harm.INVARIANTS
    yield wrap_sentence(f"Promise: {law.sentence}" if is_promise else f"Rule: {sentence}", "  ")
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
