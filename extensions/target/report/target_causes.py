"""Finds the steps of a run of the target at which an edit or a seeded defect has mattered.

A role is a pure function. So each step of the run is given to the correct role too, with the same
state and the same event, and the step has mattered if the two results differ.
"""

from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from malachi_model.checker.report.common.edited_code import Ran, edited_code_lines, noting_lines
from malachi_model.checker.report.common.story_parts import DEFECT, EDIT, Mark, Words
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.versions.rule_edits import RuleEdit, rule_edit
from malachi_model.extensions.target.edits.step_differences import (
    Result,
    Stepped,
    difference_of,
    kind_of_difference,
    result_of,
    roles_of,
)
from malachi_model.extensions.target.model.random.random_runs import Run
from malachi_model.extensions.target.model.random.simplifying import variant_of
from malachi_model.extensions.target.model.simulator.actions import Restart
from malachi_model.extensions.target.model.simulator.nodes import Node, Roles, crashed, roles_in
from malachi_model.extensions.target.model.simulator.revisions import LATEST
from malachi_model.extensions.target.model.simulator.transport import Network, Played


@dataclass(frozen=True)
class Cause:
    """What makes the roles of a run differ from the correct ones."""

    words: Words
    correct: Roles
    edit: RuleEdit | None = None

    def marks(self, run: Run) -> list[Mark | None]:
        """Return a mark, or None, for each step of a run."""
        return [self._mark_of(played) for played in run.player.played]

    def _mark_of(self, played: Played) -> Mark | None:
        """Return how a step differs, or None if the correct role does the same."""
        if played.node is None or played.before is None:
            return None
        step = played.step
        # A node that has taken no step has stopped, and keeps only its durable fields.
        if step is None:
            kept = Stepped(self._crashed(played.before), ())
            return _mark_between(played, kept, Stepped(crashed(played.before), ()))
        given = self._crashed(played.before) if isinstance(played.action, Restart) else step.before
        correct = result_of(self.correct.step, given, step.event)
        return _mark_between(played, correct, Stepped(step.after, tuple(step.sends)))

    def _crashed(self, node: Node) -> Node:
        """Return what a crash left of a node before the edit, which may have changed `DURABLE`."""
        kind = type(node)
        if self.edit is not None:
            with suppress(AttributeError, TypeError):  # the edit has renamed a durable field
                durable = vars(self.edit.recorded.own_class(kind))["DURABLE"]
                return kind(node.settings, **{name: getattr(node, name) for name in durable})
        return crashed(node)

    def code_lines(self, steps: Sequence[Played]) -> list[str]:
        """Return the edited lines that run in some steps, as a diff."""
        if self.edit is None:
            return []
        ran = Ran(set(), set())
        for roles, places in ((self.correct, ran.old), (roles_of(self.edit.current), ran.new)):
            with noting_lines(places):
                for step in (each.step for each in steps if each.step is not None):
                    result_of(roles.step, step.before, step.event)
        return edited_code_lines(self.edit.edits, ran)

    def run_without(self, run: Run) -> Run | None:
        """Play a run's steps on the correct roles, as far as they can happen there."""
        with suppress(ModelError):
            return variant_of(run).play(self.correct)
        return None


def _mark_between(played: Played, correct: Result, actual: Stepped) -> Mark | None:
    """Return the lines in which a step's two results differ, or None if they are equal."""
    if correct == actual:
        return None
    _, without, with_it = difference_of("", str(played.node), correct, actual)
    kind: Any = type(played.message or played.action), kind_of_difference(correct, actual)
    return Mark(kind, without, with_it, correct is None or correct.sends != actual.sends)


class ProgramCause(Cause):
    """A tested program. Its state is hidden, so the reference plays the whole run beside it."""

    def marks(self, run: Run) -> list[Mark | None]:
        """Mark the first step in which the program sends other messages than the reference."""
        played = run.player.played
        marks: list[Mark | None] = [None] * len(played)
        network = Network(run.player.network.layout, self.correct)
        for index, own in enumerate(played):
            if not network.is_possible(own.action):
                break
            right = network.do(own.action)
            if right.step and own.step and Counter(right.step.sends) != Counter(own.step.sends):
                node = right.step.after
                results = Stepped(node, right.step.sends), Stepped(node, tuple(own.step.sends))
                marks[index] = _mark_between(own, *results)
                break
        return marks


def program_cause(run: Run) -> Cause:
    """Return the cause of a run in which programs have some of the roles."""
    # The culprit, what it is compared with, the verb, and the headings of the two results.
    words = Words(
        "the program", "the reference", "differs from the reference", "reference", "program"
    )
    return ProgramCause(words, roles_in(run.player.network.layout.revision))


def cause_of(run: Run) -> Cause | None:
    """Return the seeded defect of a run or else the edit of the rules, if there is either."""
    network = run.player.network
    if network.layout.revision != LATEST:
        return None
    if network.roles not in (Roles(), roles_in(LATEST)):
        return Cause(DEFECT, Roles())
    edit = rule_edit()
    if edit is None:
        return None
    return Cause(EDIT, roles_of(edit.recorded), edit)
