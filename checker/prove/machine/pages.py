"""Notices the code that depends on the size of the consumer's page.

A batch of unknown size would take an unknown number of pages. So the symbolic machine has a page
with room for all records, where the concrete one has `PAGE`. The reviewed functions deliver the
same records either way. Any other code that learns of a page raises a doubt: by reading its size or
the consumer's cursor, or by being called in a read with anything that can differ from page to page.
"""

from collections.abc import Callable, Iterator
from functools import cache
from types import FrameType

from malachi_model.checker.prove.machine.askers import line_of, role_in
from malachi_model.checker.prove.machine.cases import doubt
from malachi_model.checker.prove.machine.reviewed import reviewed_name_of
from malachi_model.checker.prove.machine.subject import is_own
from malachi_model.checker.support.rule_errors import PACKAGE
from malachi_model.checker.versions.patching import Patch
from malachi_model.checker.versions.tracing import tracing_lines
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.machine import actions
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Range, RangeId, Segment, SegmentId

PAGED = "may depend on where a page ends, within a batch of unknown size"
ALIKE_IN_ALL_PAGES = (Frontend, View, Metadata, Range, RangeId, Segment, SegmentId, Log, Map, str)
WIRING = (
    "malachi_model.checker.rules.rules",
    "malachi_model.checker.machine.scopes.machine_defects",
)
"""The modules that only pass a call on to a rule."""


def patches_of_reads() -> Iterator[Patch]:
    """Yield the patches that show each call within a read to `_judge_call`."""
    read_page: Callable[..., bool] = actions.read_page

    def watched(*arguments: object, **named: object) -> bool:
        with tracing_lines(_judge_call, is_wanted=lambda _: False):  # only the calls
            return read_page(*arguments, **named)

    yield Patch(actions, "read_page", watched)


@cache
def _decides(module: str, file: str) -> bool:
    """Whether a module has rules. A library's finalizer, for one, may run at any moment."""
    is_library = not (module.startswith(PACKAGE) or is_own(module))
    return role_in(module, file) == "subject" and not is_library and module not in WIRING


def _runs_a_rule(frame: FrameType) -> bool:
    return _decides(frame.f_globals.get("__name__", ""), frame.f_code.co_filename)


def _judge_call(frame: FrameType, _event: str, _argument: object) -> None:
    if not _runs_a_rule(frame) or reviewed_name_of(frame):
        return
    outer = frame.f_back
    while outer is not None and not _runs_a_rule(outer):
        outer = outer.f_back
    if outer is not None and not reviewed_name_of(outer):
        return  # it knows no more of the page than its caller, which was judged
    given = (value for name, value in frame.f_locals.items() if name != "original")
    if not all(isinstance(value, ALIKE_IN_ALL_PAGES) for value in given):
        doubt(PAGED, line_of(frame.f_code.co_filename, frame.f_code.co_firstlineno))
