"""Turns off the control plane's guard (RNG-9) for a frontend whose view is current.

The API document knows no such guard, and no stale view either. `D71` turns the guard off for all
frontends, and then a stale view does the harm of Malachi's issue 41 without its bug. This change
isolates that bug: alone it does no harm, which is why it is no seeded defect.
"""

from collections.abc import Callable
from dataclasses import dataclass

from malachi_model.checker.defects.controlplane import (
    Answered,
    Answering,
    split_under_a_head,
)
from malachi_model.reference import vnodes
from malachi_model.reference.calling import Commanded
from malachi_model.reference.controlplane import active_segment
from malachi_model.reference.frontend import CommandFun, Frontend
from malachi_model.reference.machine.state import NOW
from malachi_model.reference.repair_table import Changes
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import Command, SplitRange
from malachi_model.spec.replies import CommandReply
from malachi_model.spec.vocabulary import RangeId


@dataclass(frozen=True, slots=True)
class TrustedSplit(SplitRange):
    """A split by a frontend whose view lists the range's active segment."""


def _split_range(
    original: Callable[..., Commanded], front: Frontend, parent: RangeId, tell: CommandFun
) -> Commanded:
    if active_segment(metadata_of(front.view, parent.topic), parent) is None:
        return original(front, parent, tell)
    return original(front, parent, lambda view, _: tell(view, TrustedSplit(parent)))


def _command(original: Answering, view: View, request: Command) -> Answered:
    if isinstance(request, TrustedSplit):
        return split_under_a_head(original, view, SplitRange(request.range_id))
    return original(view, request)


def _bring(
    original: Callable[..., View], newest: View, held: View, request: Command, reply: CommandReply
) -> View:
    """The frontend applies the split to its view, where the same guard would refuse it."""
    if isinstance(request, TrustedSplit):
        return _command(lambda view, it: vnodes.command(view, it, NOW), held, request)[0]
    return original(newest, held, request, reply)


TRUSTED_SPLIT: Changes = {"split_range": _split_range, "command": _command, "bring": _bring}
