"""Judges each logged call of one frontend by running the same call on the reference.

The reference starts from the state that the event logs before the call (its stamp). If events have
no stamps, the state is derived from the earlier events. That works as long as every call since
`open` is logged.
"""

from collections.abc import Mapping
from dataclasses import fields
from functools import partial
from math import inf

from malachi_model.checker.conform.mismatches import clause_of_call, clause_of_state
from malachi_model.checker.conform.variants import Repairs, blamed, changes_of
from malachi_model.checker.conform.ways import planned_after
from malachi_model.checker.model.calls.calls import CALLS
from malachi_model.checker.observe.logs import stamps
from malachi_model.checker.observe.logs.continuity import RANGES, SETS, LastStamps, unseen
from malachi_model.checker.observe.logs.controlplane import Version
from malachi_model.checker.observe.logs.delivery import Duties
from malachi_model.checker.observe.logs.effects import placing_as_seen
from malachi_model.checker.observe.logs.log_format import (
    KIND_OF,
    Event,
    Place,
    command_of,
    named_by,
)
from malachi_model.checker.observe.logs.log_report import Report, Violation
from malachi_model.checker.observe.logs.logged_calls import (
    UNSAID,
    Mismatch,
    Observed,
    StateCheck,
    allowance_of,
    as_documented,
    documented,
    judge_call,
    reply_term,
    with_guesses,
)
from malachi_model.checker.observe.logs.stamped import (
    INSTALLS,
    PRODUCES,
    Stamped,
    is_placement_known,
    lacks_range,
    producing,
    stamped_in,
    state_mismatch,
    told_options,
)
from malachi_model.checker.observe.logs.stamps import FIELDS, UNKNOWN_OPTIONS, Stamp
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Frontend, Options, is_end_known
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.freedoms import LEAST, is_documented
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Ok
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import RangeId, VnodeId

STATES = 64
"""The most candidate states that are tracked for a frontend that does not log its state."""
JOURNAL = 4096
"""The most commands that the judge remembers of a frontend's journal of recent commands."""
TELLING = frozenset({"seed_range_state", "adopt_offsets", "forget_sealed", "produce"})
"""The calls through which a frontend may learn the end offset of a range."""
CHANGING = frozenset({*SETS, "start"})
"""The kinds of calls that change a frontend."""
BLANK = Frontend(UNKNOWN_OPTIONS, stamps.ONE_VNODE)
MEMORY = {each.name for each in fields(Frontend)} - {
    *FIELDS.values(),
    *("options", "view", "journal", "guessed"),
}
"""The fields in which repairs remember earlier calls. No stamp shows them."""

Read = Mapping[VnodeId, Version | None]
"""For each vnode (control plane shard), the state that a frontend read from it.

It is None if the vnode is empty or was not reached.
"""
Outcome = list[Frontend] | Mismatch | str
"""The result of judging a call.

It is the frontend's possible next states, or a mismatch, or the reason why the call is undecided.
"""


class FrontendLog:
    """Judges the calls of one frontend, and tracks what is known of its state."""

    def __init__(self, report: Report) -> None:
        self._report = report
        self._incarnation: object = None
        self.duties = Duties()
        self.time = -inf
        """The time of the frontend's previous event."""
        self.forget()

    def forget(self) -> None:
        """Discard everything that is known about the frontend's state."""
        self._last = LastStamps()
        self.options: Options | None = None
        self._journal: tuple[Command, ...] | None = None
        """The commands that are known to be in the frontend's journal, or None.

        Unlogged calls may have added more.
        """
        self._memory = BLANK
        """A frontend with the fields of `MEMORY`, as far as the logged calls have set them."""
        self._is_memory_whole = False
        self._learned: set[RangeId] = set()
        self._states: list[Frontend] = []
        """The states that the frontend may be in; used while its events do not log its state."""
        self._planned: frozenset[RangeId] = frozenset()
        self._changed: tuple[Place, ...] = ()

    def take(self, event: Event, seen: Observed, read: Read | None) -> None:
        """Judge one logged call of the frontend.

        If the call installs a view, `read` holds the state of each vnode that it read, as far as
        the control plane's log shows that.
        """
        line, op = event.fields, seen.op
        incarnation = line.get("incarnation")
        is_traced = incarnation is not None or "start" in event.header.kinds
        if event.is_behind_gap or op == "open" or incarnation != self._incarnation or not is_traced:
            self.forget()
            self.duties = Duties()
        self._incarnation = incarnation
        if op in LEAST and not is_documented(op, seen.args):
            self.pass_over(event, "an argument is outside its documented type")
        elif "before" in line:
            reason = "" if is_traced else "events have no incarnation, and starts are not logged"
            self._report.tally["continuity", reason] += 1
            self._take_stamped(event, seen, read)
        else:
            self._take_bare(event, seen, read)

    def pass_over(self, event: Event, reason: str) -> None:
        """Count a call that cannot be judged."""
        self._report.tally[KIND_OF[event.name], reason] += 1
        if event.is_behind_gap or not CALLS[event.name].is_query:
            self.forget()

    def _take_stamped(self, event: Event, seen: Observed, read: Read | None) -> None:
        call = event.prepared if type(event.prepared) is Stamped else stamped_in(event, seen)
        op, before = seen.op, call.before
        if seen.repairs:
            call.front = replace(call.front, **{at: getattr(self._memory, at) for at in MEMORY})
        if broken := self._last.compare(event, before, self._learned):
            part = {**FIELDS, "journal": "journal"}.get(broken[0], "view")
            clause = clause_of_state("", f"state.{part}", seen.mode)
            self._refuse(event, "continuity", broken[1]._replace(clause=clause), (broken[2],))
        held, is_open = len(self._journal or ()), "journal" in unseen(event.header.kinds).sets
        if not before.journal or "refresh" not in event.header.kinds:
            self._journal = () if before.journal == 0 else None
        elif held > before.journal or (held < before.journal and not is_open):
            self._journal = None
        outcome = self._run_stamped(event, call, read)
        if op in INSTALLS:
            self._count_view(read)
        if isinstance(outcome, list):
            self._report.tally[KIND_OF[op], lack_of_reply(seen)] += 1
            self._follow(event, seen, outcome[0])
            if op in TELLING and not self._learned >= before.ranges.keys():
                self._learn(seen, replace(call.front, options=outcome[0].options), before)
        elif isinstance(outcome, str):
            self.pass_over(event, outcome)
        else:
            self._report.tally[KIND_OF[op], ""] += 1
            versions = tuple(each.place for each in (read or {}).values() if each)
            self._refuse(event, KIND_OF[op], outcome, versions or self._last.places(before))
            self._journal, self._is_memory_whole = None, False
        self._last.keep(call.after, event.place, is_new_view=op in INSTALLS or seen.brings_view)
        if not CALLS[op].is_query:
            self._states = []

    def _run_stamped(self, event: Event, call: Stamped, read: Read | None) -> Outcome:
        if call.documented and event.name not in PRODUCES:
            return [call.documented]
        seen, front, before, after, op = call.seen, call.front, call.before, call.after, event.name
        if lacks_range(call):
            return "a stamp lacks a range or a topic that its call concerns"
        if op in PRODUCES:
            options = self.options or told_options(event)
            if call.documented and (call.options is options or call.options == options):
                return [call.documented]
            front = producing(event, call, options)
        elif op in INSTALLS:
            ring = event.header.ring
            if ring.ring != front.view.ring:
                front = replace(front, view=stamps.view_of(before, ring))
            view = (
                stamps.view_of(after, ring) if read is None else sliced(ring, read, (before, after))
            )
            seen.args = {**seen.args, "view": view}
        elif op == "take_journal" and before.journal:
            if self._journal is None or len(self._journal) < before.journal:
                return taken(front, seen, before, after, self._journal or ())
            front = replace(front, journal=self._journal)
        elif KIND_OF[op] == "start" and self.options:
            front = replace(front, options=self.options)
        check = partial(state_mismatch, event, call, front)
        found = as_documented(front, seen, check)
        return [found] if found else self._run_otherwise(event, seen, front, before, check)

    def _run_otherwise(
        self, event: Event, seen: Observed, front: Frontend, before: Stamp, check: StateCheck
    ) -> Outcome:
        """Check whether a call that differs from the reference is one of the allowed alternatives.

        The log does not show which offset counters are only guesses, so several possibilities are
        tried.
        """
        outcome = judge_call([front], seen, check)
        seen = replace(seen, planned=frozenset(before.ranges.keys() - self._learned))
        fronts = with_guesses(front, seen.planned)
        if isinstance(outcome, Mismatch):
            outcome = judge_call(fronts, seen, check)
        lack = lack_of_stamp(event, before, front) or lack_of_event(event, seen, front)
        if isinstance(outcome, Mismatch):
            if changes_of(seen.op, event.header.repairs) and not self._is_memory_whole:
                return lack or "a repair may remember calls that the log does not show"

            def passes(fewer: Repairs) -> bool:
                return isinstance(judge_call(fronts, replace(seen, repairs=fewer), check), list)

            repair = blamed(seen.repairs, seen.op, passes)
            return lack or outcome._replace(clause=(repair or outcome).clause)
        if not lack and not any(as_documented(each, seen, check) for each in fronts):
            self._report.allow(event.place, allowance_of(seen.op))
        return outcome

    def _follow(self, event: Event, seen: Observed, front: Frontend) -> None:
        """Update the frontend's known options, journal and memory, which stamps leave out."""
        op, self._memory = seen.op, front
        self._is_memory_whole |= op == "open" and event.header.kinds >= CHANGING
        if KIND_OF[op] == "start" and "start" in event.header.kinds:
            self.options = front.options if op == "open" or self.options else None
        if op == "take_journal":
            self._journal = ()
        elif seen.effects and self._journal is not None:
            is_kept = not seen.brings_view and len(self._journal) < JOURNAL
            self._journal = self._journal + (front.journal or ()) if is_kept else None

    def _learn(self, seen: Observed, front: Frontend, before: Stamp) -> None:
        """[RFR-35] Note each range whose real end offset the frontend learns through this call.

        The call is rerun with all offset counters marked as guesses, to see which it confirms.
        """
        found = documented(replace(front, guessed=frozenset(before.ranges)), seen)
        if found and len(self._learned) < RANGES:
            self._learned.update(each for each in before.ranges if is_end_known(found[0], each))

    def _take_bare(self, event: Event, seen: Observed, read: Read | None) -> None:
        outcome, kind = self._run_bare(event, seen, read), KIND_OF[seen.op]
        reason = outcome if isinstance(outcome, str) else ""
        self._report.tally["continuity", reason] += 1
        if seen.op in INSTALLS:
            self._report.tally["views", reason] += 1
        if isinstance(outcome, str):
            self.pass_over(event, outcome)
            return
        self._report.tally[kind, lack_of_reply(seen)] += 1
        if isinstance(outcome, Mismatch):
            self._refuse(event, kind, outcome, self._changed)
            self.forget()
        elif not CALLS[seen.op].is_query:
            changed = self._changed if outcome == self._states else (*self._changed, event.place)
            begun = (self._states or outcome)[0]
            self._planned = planned_after(seen.op, seen.args, begun, outcome[0], self._planned)
            self._last, self._journal, self._is_memory_whole = LastStamps(), None, False
            self._changed, self.options = changed[-2:], outcome[0].options
            is_small = len(outcome) <= STATES and len(outcome[0].journal or ()) < JOURNAL
            self._states = outcome if is_small else []

    def _run_bare(self, event: Event, seen: Observed, read: Read | None) -> Outcome:
        op = seen.op
        fronts = [BLANK] if op == "open" else self._states
        if not fronts or not event.header.kinds >= CHANGING or seen.mode != "raft":
            return "no stamp, and the state does not follow from earlier events"
        if (op in INSTALLS and read is None) or seen.brings_view:
            return "no stamp, and the view that came is not known"
        if op in INSTALLS and read is not None:
            seen.args = {**seen.args, "view": sliced(event.header.ring, read)}
        options = fronts[0].options
        is_free = op in PRODUCES and not is_placement_known(event, seen, fronts[0])
        if is_free:
            placing = placing_as_seen(options, seen)
            fronts = [replace(each, options=placing) for each in fronts]
        outcome = judge_call(fronts, replace(seen, planned=self._planned), None)
        if isinstance(outcome, Mismatch):
            return lack_of_event(event, seen, fronts[0]) or outcome
        return [replace(each, options=options) for each in outcome] if is_free else outcome

    def _count_view(self, read: Read | None) -> None:
        reason = "the control plane is not known at the index that was read" if read is None else ""
        self._report.tally["views", reason] += 1

    def _refuse(self, event: Event, law: str, found: Mismatch, others: tuple[Place, ...]) -> None:
        about = frozenset(named_by(event.fields))
        self._report.refuse(Violation(event.place, law, found.clause, str(found), others, about))


def taken(
    front: Frontend, seen: Observed, before: Stamp, after: Stamp, known: tuple[Command, ...]
) -> Outcome:
    """Judge a `take_journal` call, although the journal's content is only partly known.

    Only its length and some of its commands are known.
    """
    clause = clause_of_call(seen.op)
    if isinstance(seen.reply, list) and len(seen.reply) != before.journal:
        return Mismatch("the number of commands", before.journal, len(seen.reply), clause)
    if isinstance(seen.reply, list):
        given = (command_of(each, "reply") for each in seen.reply)
        if not all(each in given for each in known):
            due = {"in this order, among others,": reply_term(seen.op, known)}
            return Mismatch("reply", due, seen.reply, clause)
    if after != replace(before, journal=0):
        allowed = stamps.written(replace(before, journal=0))
        return Mismatch("the stamp after the call", allowed, stamps.written(after), clause)
    return [front]


def sliced(ring: View, read: Read, shown: tuple[Stamp, ...] = ()) -> View:
    """Build the view that a frontend installed, from what it read of each control plane shard.

    If logged states are given in `shown`, keep only the segments that they list or should list.
    """
    found = {}
    for vnode, version in read.items():
        found[vnode] = known = (version and version.metadata) or vnodes.NOTHING
        if version is not None and shown:
            ranges = [pair for stamp in shown for pair in stamp.ranges.items()]
            ids = {each for _, one in ranges for each, _ in one.segments}
            ids.update(each for one, _ in ranges for each in version.tops.get(one, ())[-1:])
            near = {each: known.segments[each] for each in ids if each in known.segments}
            found[vnode] = replace(known, segments=Map(near))
    return View(ring.ring, Map(found))


def lack_of_stamp(event: Event, before: Stamp, front: Frontend) -> str:
    """Return why a logged state is too incomplete to judge its call, or an empty string."""
    line = event.fields
    due = stamps.ranges_due(line, named_by(line), front.view)
    topics = stamps.topics_due(line, due)
    if event.name == "take_journal" or (
        due <= before.ranges.keys() and topics <= before.topics.keys()
    ):
        return ""
    return "a stamp lacks a range or a topic that its call concerns"


def lack_of_event(event: Event, seen: Observed, front: Frontend) -> str:
    """Return why an event is too incomplete to judge its call, or an empty string."""
    if "effects" not in event.fields and CALLS[seen.op].effects and not documented(front, seen):
        return "an event does not list the effects of its call"
    is_applied = any(getattr(got, "view", "") == "apply" for _, got in seen.effects)
    if is_applied and event.header.brings_views:
        return "a command does not show the view that came with its answer"
    match seen.reply:
        case {"error": ["insufficient_domains", *_]} if front.options.min_domains is None:
            return "the options of the frontend are not known"
        case _:
            return lack_of_reply(seen) if seen.op in PRODUCES else ""


def lack_of_reply(seen: Observed) -> str:
    """Return a message if an event lacks a reply that the judge needs, else an empty string.

    A reply that is always `ok` may be left out.
    """
    is_lacking = seen.reply == UNSAID and CALLS[seen.op].reply is not Ok
    return "an event has no reply" if is_lacking else ""
