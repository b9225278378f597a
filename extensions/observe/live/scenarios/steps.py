"""A directed scenario, and the kinds of its steps."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Literal

PRIMARY, FOLLOWER, OTHER = "primary", "follower ", "another node"
Target = int | str
"""A node: its number among the given addresses, from 1, or a role.

The roles are `primary`, such as `follower 1`, and `another node`, which is any but the primary.
"""
Variant = Literal["control", "trial"]
"""The trial tries to provoke the bug. The control lacks the decisive step, and has to pass."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """What every step may say."""

    node: Target = 1
    only: Variant | None = None
    """The variant that has this step; None if both have it."""
    within: float | None = None
    """The seconds after the last quiet period by which the step must end to provoke the bug."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProduceStep(Step):
    """Sends one batch, again and again until it is acknowledged."""

    produce: tuple[str, ...]
    key: str = "key 1"
    """By default one in the upper half of the keyspace, which a first split gives to range 2."""
    padding: int = 0
    """The size of a header that each record gets, to fill a segment."""
    unacknowledged: bool = False
    """Whether the batch has to stay in doubt: neither acknowledged nor certainly refused."""
    shows: bool = False
    """Whether the bug is shown if the cluster keeps refusing this step."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadStep(Step):
    """Lets the named reader go on until it has every acknowledged record, or none comes."""

    read: str
    shows: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class QuietStep(Step):
    """Makes no call for some seconds."""

    quiet: float


@dataclass(frozen=True, slots=True, kw_only=True)
class FaultStep(Step):
    """Runs the command `do` of one of the user's faults."""

    fault: str
    range: int | None = None
    stops: bool = False
    """Whether the node has to close its connections, which shows that the fault took effect."""
    load: tuple[str, ...] = ()
    """The keys with which several producers keep sending records while the command runs."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UndoStep(Step):
    """Runs the command `undo` of a fault that is on, and waits until its node answers."""

    undo: str
    waits: bool = True
    """If false, the next step begins at once, and the next `undo` that waits does so for both.

    A node may be unable to start until a majority of its cluster does.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class RangesStep(Step):
    """Waits until exactly these ranges are active."""

    ranges: tuple[int, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class ExpiredStep(Step):
    """Waits until retention has removed every record."""

    expired: bool


AnyStep = ProduceStep | ReadStep | QuietStep | FaultStep | UndoStep | RangesStep | ExpiredStep


@dataclass(frozen=True, slots=True, kw_only=True)
class Scenario:
    """Steps that provoke one bug, and what they need."""

    name: str
    setup: str
    """What the cluster and the fault commands have to be like, in words."""
    steps: tuple[AnyStep, ...]
    title: str = ""
    nodes: int = 1
    """The least number of nodes; the exact number if a step aims at a follower."""
    tries: int = 1
    """How often the trial is played before the bug counts as not shown."""
    fix: str = ""
    """Whether the scenario can confirm the recommended fix of its bug, in words."""

    def steps_of(self, variant: Variant) -> Iterator[tuple[int, AnyStep]]:
        """Yield the steps of a variant, each with its number in the file."""
        numbered = enumerate(self.steps, 1)
        return ((number, each) for number, each in numbered if each.only in {None, variant})

    @property
    def fault_names(self) -> list[str]:
        """The names of the faults that the user's file has to define."""
        return list(dict.fromkeys(one.fault for one in self.steps if isinstance(one, FaultStep)))

    @property
    def roles(self) -> set[str]:
        """The targets that are not numbers, such as `primary`."""
        return {each.node for each in self.steps if isinstance(each.node, str)}


def rank_among_others(role: str) -> int:
    """Return which of the nodes besides the primary has a role, counted from 1."""
    return 1 if role == OTHER else int(role.removeprefix(FOLLOWER))


def describe_step(step: AnyStep) -> str:
    """Return a step as a phrase, such as `kill at the primary`."""
    where = f"node {step.node}" if isinstance(step.node, int) else step.node
    where = f"the {where}" if where == PRIMARY else where
    match step:
        case ProduceStep():
            what = f"produce {', '.join(map(repr, step.produce))}"
        case ReadStep():
            what = f"{step.read} reads"
        case QuietStep():
            return f"quiet for {step.quiet:g} s"
        case FaultStep():
            what = step.fault if step.range is None else f"{step.fault} of range {step.range}"
            what += " under load" if step.load else ""
        case UndoStep():
            what = f"undo {step.undo}"
        case RangesStep():
            what = f"wait for the ranges {', '.join(map(str, step.ranges))}"
        case ExpiredStep():
            what = "wait until all records have expired"
    return f"{what} at {where}"
