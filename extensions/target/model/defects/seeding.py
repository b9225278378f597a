"""Registers the defects of the target protocol, and plays the run that shows each.

A defect is a mistake in one role's answer to one kind of event. It becomes a step function in
`Roles`. Its run is arranged by hand, so it is short. The liveness phase at its end has to show the
defect with any seed, or else state its choices, as some in `load_arrangements` do.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Literal, TypeVar

from malachi_model.checker.support.statements import statement_in
from malachi_model.extensions.target.model.playing.liveness import Serve
from malachi_model.extensions.target.model.playing.liveness_options import demand_beyond
from malachi_model.extensions.target.model.playing.role_errors import playing
from malachi_model.extensions.target.model.playing.stage import (
    TOPIC,
    Stage,
    StageError,
    small_layout,
)
from malachi_model.extensions.target.model.random.random_runs import Run, play_script
from malachi_model.extensions.target.model.simulator.actions import Action
from malachi_model.extensions.target.model.simulator.nodes import Event, Layout, Node, Roles
from malachi_model.reference.target.events import Delivery
from malachi_model.reference.target.messages import Message, Send, Sends
from malachi_model.reference.target.values import Log, Segment, Topic
from malachi_model.spec.vocabulary import RangeId

Role = Literal["frontend", "store", "vnode", "coordinator"]
Mistake = TypeVar("Mistake", bound=Callable[[Any, Any], Any])
LIGHT_LOAD = Serve(0, (TOPIC,))
"""The liveness phase of most arranged runs."""


@dataclass(frozen=True, slots=True)
class Arrangement:
    """A run that is arranged by hand. When it has ended, the faults end and liveness is judged."""

    layout: Layout
    arrange: Callable[[Stage], None]
    plan: Serve = LIGHT_LOAD
    """The liveness phase that follows."""

    def play(self, roles: Roles, who: str) -> Run:
        """Play the run up to its first violation. Raises ModelError if a role misbehaves."""
        stage = Stage(self.layout, roles)
        # If these roles do not get into the race, the run ends there without a violation.
        with playing(stage.player, who), suppress(StageError):
            self.arrange(stage)
            # A new request could take the place of the produce that shows a defect.
            stage.end_faults(replace(self.plan, tries_new_requests=False))
        return Run.of(stage.player)

    def play_for_harm(self, roles: Roles) -> Run:
        """Play as much of the run as another design allows, and judge only the promises."""
        return play_script(self.layout, self.script_for_harm(roles), roles)

    def script_for_harm(self, roles: Roles) -> list[Action | Serve]:
        """Return as much of the run as these roles allow, and then a liveness phase."""
        stage = Stage(self.layout, roles)
        # The arrangement may expect anything of the roles. Their own errors recur in the script.
        with playing(stage.player, "an arranged run"), suppress(Exception):
            self.arrange(stage)
        # A stored patch may be one of a revision that guarantees less than the plan demands.
        plan = LIGHT_LOAD if demand_beyond(stage.truth.terms, self.plan) else self.plan
        # A `Serve` is a liveness phase. Without `demands_causes`, it tolerates needless but
        # harmless work.
        return [
            replace(line, demands_causes=False, tries_new_requests=True)
            if isinstance(line, Serve)
            else line
            for line in (*stage.script, plan)
        ]


def arranged(
    plan: Serve = LIGHT_LOAD,
    **settings: Any,  # noqa: ANN401 - of `small_layout`
) -> Callable[[Callable[[Stage], None]], Arrangement]:
    """Turn a function into an arrangement, on a small cluster with these settings."""
    return lambda arrange: Arrangement(small_layout(**settings), arrange, plan)


@dataclass(frozen=True, slots=True)
class TargetDefect:
    """A role that lacks a guard, the run that shows it, and the invariant that must break there."""

    name: str
    role: Role
    trigger: Any
    """The class, or the union of classes, of the messages or other events that it gets wrong."""
    mistake: Callable[[Any, Any], tuple[Any, Sends] | None]
    """Takes the role's step. Where it returns None, the true role takes it."""
    shown_in: Arrangement
    caught_by: str

    @property
    def title(self) -> str:
        """A second name, such as `BLANK-STORE-VOTES`."""
        return self.mistake.__name__.upper().replace("_", "-")

    @property
    def rule_id(self) -> str:
        """The rule that the role breaks."""
        return statement_in(self.mistake).rule_id

    @property
    def change(self) -> str:
        """What the role does wrong, in a sentence."""
        return statement_in(self.mistake).sentence

    def wrong_step(self, node: Node, event: Event) -> tuple[Any, Sends] | None:
        """Return the step of the defective role, or None where it is that of the true one."""
        cause = event.message if isinstance(event, Delivery) else event
        return self.mistake(node, event) if isinstance(cause, self.trigger) else None

    @property
    def roles(self) -> Roles:
        """The four roles, one of which has this defect."""
        return with_defect(Roles(), self)

    def play(self) -> Run:
        """Play the run that shows this defect."""
        return self.shown_in.play(self.roles, f"the run of {self.name}")


def with_defect(roles: Roles, defect: TargetDefect) -> Roles:
    """Return these roles with a defect, which may be that of a frozen revision."""
    true_step = getattr(roles, defect.role)

    def step(node: Node, event: Event) -> tuple[Any, Sends]:
        return defect.wrong_step(node, event) or true_step(node, event)

    wrong: dict[str, Any] = {defect.role: step}
    return replace(roles, **wrong)


SEEDED: list[TargetDefect] = []


def seeder(role: Role) -> Callable[..., Callable[[Mistake], Mistake]]:
    """Return the decorator that registers the mistakes of a role."""

    # The arguments become the fields of a `TargetDefect`. `caught_by` is an invariant's function.
    def seeded(
        number: int, trigger: object, shown_in: Arrangement, caught_by: Callable[..., object]
    ) -> Callable[[Mistake], Mistake]:
        def register(mistake: Mistake) -> Mistake:
            name = f"T{number:02}"
            SEEDED.append(TargetDefect(name, role, trigger, mistake, shown_in, caught_by.__name__))
            return mistake

        return register

    return seeded


# What several mistakes do.


def misconfigured[AnyNode: Node](
    step: Callable[[AnyNode, Any], tuple[AnyNode, Sends]],
    node: AnyNode,
    event: Event,
    settings: Mapping[str, Any],
) -> tuple[AnyNode, Sends]:
    """Take one step with other settings."""
    after, sends = step(replace(node, settings=replace(node.settings, **settings)), event)
    return replace(after, settings=node.settings), sends


def without[AnyNode: Node](
    stepped: tuple[AnyNode, Sends], is_dropped: Callable[[Any], bool]
) -> tuple[AnyNode, Sends]:
    """Return a step without some of its messages."""
    node, sends = stepped
    return node, tuple(each for each in sends if not is_dropped(each.message))


def with_messages[AnyNode: Node, AnyMessage: Message](
    stepped: tuple[AnyNode, Sends], kind: type[AnyMessage], change: Callable[[AnyMessage], Message]
) -> tuple[AnyNode, Sends]:
    """Return a step in which each message of one kind is changed."""
    node, sends = stepped
    return node, tuple(
        Send(to, change(message) if isinstance(message, kind) else message) for to, message in sends
    )


def with_logs(topic: Topic, change: Callable[[RangeId, Log], Log]) -> Topic:
    """Return a topic in which each log is changed."""
    logs = topic.logs.update((key, change(key, log)) for key, log in topic.logs.items())
    return replace(topic, logs=logs)


def with_segments(topic: Topic, change: Callable[[Segment], Segment]) -> Topic:
    """Return a topic in which each segment is changed."""
    return with_logs(topic, lambda _, log: replace(log, segments=tuple(map(change, log.segments))))
