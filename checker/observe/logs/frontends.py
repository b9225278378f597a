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
from malachi_model.checker.conform.variants import Repairs, missing_repair, repair_wrappers
from malachi_model.checker.conform.ways import planned_ranges
from malachi_model.checker.model.calls.calls import CALLS
from malachi_model.checker.observe.logs import log_format, logged_calls, stamped, stamps
from malachi_model.checker.observe.logs.continuity import RANGES, SETS, LastStamps, unlogged_calls
from malachi_model.checker.observe.logs.controlplane import VnodeVersion
from malachi_model.checker.observe.logs.delivery import Duties
from malachi_model.checker.observe.logs.effects import with_logged_placement
from malachi_model.checker.observe.logs.log_format import KIND_OF, EventPlace, LogEvent
from malachi_model.checker.observe.logs.log_report import LogReport, LogViolation
from malachi_model.checker.observe.logs.logged_calls import UNSAID, LoggedCall, Mismatch, StateCheck
from malachi_model.checker.observe.logs.stamped import INSTALLS, StampedCall, parse_stamped_call
from malachi_model.checker.observe.logs.stamps import FIELDS, UNKNOWN_OPTIONS, Stamp
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Frontend, Options, is_end_known
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command, DeleteTopic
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

Read = Mapping[VnodeId, VnodeVersion | None]
"""For each vnode (control plane shard), the state that a frontend read from it.

It is None if the vnode is empty or was not reached.
"""
Outcome = list[Frontend] | Mismatch | str
"""The result of judging a call.

It is the frontend's possible next states, or a mismatch, or the reason why the call is undecided.
"""


class FrontendLog:
    """Judges the calls of one frontend, and tracks what is known of its state."""

    def __init__(self, report: LogReport) -> None:
        self._report = report
        self._incarnation: object = None
        self.duties = Duties()
        self.time = -inf
        """The time of the frontend's previous event."""
        self.forget_state()

    def forget_state(self) -> None:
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
        self._changed: tuple[EventPlace, ...] = ()

    def judge_event(self, event: LogEvent, seen: LoggedCall, read: Read | None) -> None:
        """Judge one logged call, forgetting earlier state after a gap or possible restart.

        If the call installs a view, `read` holds the state of each vnode that it read, as far as
        the control plane's log shows that.
        """
        line, op = event.fields, seen.op
        incarnation = line.get("incarnation")
        is_traced = incarnation is not None or "start" in event.header.kinds
        if event.is_behind_gap or op == "open" or incarnation != self._incarnation or not is_traced:
            self.forget_state()
            self.duties = Duties()
        self._incarnation = incarnation
        if op in LEAST and not is_documented(op, seen.args):
            self.skip_call(event, "an argument is outside its documented type")
        elif "before" in line:
            reason = "" if is_traced else "events have no incarnation, and starts are not logged"
            self._report.tally["continuity", reason] += 1
            self._judge_stamped(event, seen, read)
        else:
            self._judge_unstamped(event, seen, read)

    def skip_call(self, event: LogEvent, reason: str) -> None:
        """Count a call as not judged, and forget the frontend's state if it may have changed."""
        self._report.tally[KIND_OF[event.name], reason] += 1
        if event.is_behind_gap or not CALLS[event.name].is_query:
            self.forget_state()

    def _judge_stamped(self, event: LogEvent, seen: LoggedCall, read: Read | None) -> None:
        """Judge a call with logged states, and the state's change since the previous call."""
        prepared = event.prepared
        call = prepared if type(prepared) is StampedCall else parse_stamped_call(event, seen)
        op, before = seen.op, call.before
        if seen.repairs:
            call.front = replace(call.front, **{at: getattr(self._memory, at) for at in MEMORY})
        if broken := self._last.compare_stamp(event, before, self._learned):
            part = {**FIELDS, "journal": "journal"}.get(broken[0], "view")
            clause = clause_of_state("", f"state.{part}", seen.mode)
            self._report_mismatch(
                event, "continuity", broken[1]._replace(clause=clause), (broken[2],)
            )
        held = len(self._journal or ())
        is_open = "journal" in unlogged_calls(event.header.kinds).sets
        if not before.journal or "refresh" not in event.header.kinds:
            self._journal = () if before.journal == 0 else None
        elif held > before.journal or (held < before.journal and not is_open):
            self._journal = None
        outcome = self._run_stamped(event, call, read)
        if op in INSTALLS:
            self._count_view(read)
        if isinstance(outcome, list):
            self._report.tally[KIND_OF[op], why_reply_missing(seen)] += 1
            self._track_hidden_state(event, seen, outcome[0])
            if op in TELLING and not self._learned >= before.ranges.keys():
                front = replace(call.front, options=outcome[0].options)
                self._note_learned_ends(seen, front, before)
        elif isinstance(outcome, str):
            self.skip_call(event, outcome)
        else:
            self._report.tally[KIND_OF[op], ""] += 1
            versions = tuple(each.place for each in (read or {}).values() if each)
            self._report_mismatch(
                event, KIND_OF[op], outcome, versions or self._last.latest_changes(before)
            )
            self._journal, self._is_memory_whole = None, False
        # A deleted topic takes its retired ranges along, which no stamp has to show.
        is_deleting = DeleteTopic in map(type, seen.args.get("commands", ()))
        is_new_view = op in INSTALLS or seen.brings_view or is_deleting
        self._last.remember(call.after, event.place, is_new_view=is_new_view)
        if not CALLS[op].is_query:
            self._states = []

    def _run_stamped(self, event: LogEvent, call: StampedCall, read: Read | None) -> Outcome:
        """Replay a call from the state that its event logs, and return the `Outcome`."""
        if call.documented and event.name not in stamped.PRODUCES:
            return [call.documented]
        seen, front, before, after, op = call.seen, call.front, call.before, call.after, event.name
        if stamped.lacks_range(call):
            return "a stamp lacks a range or a topic that its call concerns"
        if op in stamped.PRODUCES:
            options = self.options or stamped.logged_options(event)
            if call.documented and (call.options is options or call.options == options):
                return [call.documented]
            front = stamped.state_before_produce(event, call, options)
        elif op in INSTALLS:
            ring = event.header.ring
            if ring.ring != front.view.ring:
                front = replace(front, view=stamps.view_of(before, ring))
            view = (
                stamps.view_of(after, ring)
                if read is None
                else installed_view(ring, read, (before, after))
            )
            seen.args = {**seen.args, "view": view}
        elif op == "take_journal" and before.journal:
            if self._journal is None or len(self._journal) < before.journal:
                return judge_take_journal(front, seen, before, after, self._journal or ())
            front = replace(front, journal=self._journal)
        elif KIND_OF[op] == "start" and self.options:
            front = replace(front, options=self.options)
        check = partial(stamped.state_mismatch, event, call, front)
        self._note_shown_repairs(front, seen, check)
        found = logged_calls.replay_exactly(front, seen, check)
        return [found] if found else self._try_alternatives(event, seen, front, before, check)

    def _note_shown_repairs(
        self, front: Frontend, seen: LoggedCall, check: StateCheck | None
    ) -> None:
        """Note each repair without which the reference would not have made this call as logged."""
        demanded, shown = seen.repairs.demanded, self._report.shown_repairs
        if not demanded:
            return
        unshown = [each for each in demanded - shown if repair_wrappers(seen.op, {each})]
        if not unshown or not logged_calls.replay_exactly(front, seen, check):
            return
        for name in unshown:
            without = replace(seen, repairs=Repairs(demanded=demanded - {name}))
            if not logged_calls.replay_exactly(front, without, check):
                shown.add(name)

    def _try_alternatives(
        self, event: LogEvent, seen: LoggedCall, front: Frontend, before: Stamp, check: StateCheck
    ) -> Outcome:
        """Judge a call that an exact replay did not match; if it is allowed, note the variation.

        The log does not show which offset counters are only guesses, so several possibilities are
        tried.
        """
        outcome = logged_calls.judge_call([front], seen, check)
        seen = replace(seen, planned=frozenset(before.ranges.keys() - self._learned))
        fronts = logged_calls.variants_with_guesses(front, seen.planned)
        if isinstance(outcome, Mismatch):
            outcome = logged_calls.judge_call(fronts, seen, check)
        lack = why_stamp_incomplete(event, before, front) or why_event_incomplete(
            event, seen, front
        )
        if isinstance(outcome, Mismatch):
            if repair_wrappers(seen.op, event.header.repairs) and not self._is_memory_whole:
                return lack or "a repair may remember calls that the log does not show"

            def is_allowed_with(fewer: Repairs) -> bool:
                """Return whether the call is allowed for a frontend with only these repairs."""
                judged = logged_calls.judge_call(fronts, replace(seen, repairs=fewer), check)
                return isinstance(judged, list)

            repair = missing_repair(seen.repairs, seen.op, is_allowed_with)
            return lack or outcome._replace(clause=(repair or outcome).clause)
        if not lack and not any(logged_calls.replay_exactly(each, seen, check) for each in fronts):
            self._report.add_variation(event.place, logged_calls.allowed_variations(seen.op))
        return outcome

    def _track_hidden_state(self, event: LogEvent, seen: LoggedCall, front: Frontend) -> None:
        """Update what logged states leave out: options, journal, and what repairs remember."""
        op, self._memory = seen.op, front
        self._is_memory_whole |= op == "open" and event.header.kinds >= CHANGING
        if KIND_OF[op] == "start" and "start" in event.header.kinds:
            self.options = front.options if op == "open" or self.options else None
        if op == "take_journal":
            self._journal = ()
        elif seen.effects and self._journal is not None:
            is_kept = not seen.brings_view and len(self._journal) < JOURNAL
            self._journal = self._journal + (front.journal or ()) if is_kept else None

    def _note_learned_ends(self, seen: LoggedCall, front: Frontend, before: Stamp) -> None:
        """[RFR-35] Note the ranges whose real end the frontend learns from this call.

        The call is rerun with all offset counters marked as guesses, to see which it confirms.
        """
        guessing = replace(front, guessed=frozenset(before.ranges))
        found = logged_calls.replay_on_reference(guessing, seen)
        if found and len(self._learned) < RANGES:
            self._learned.update(each for each in before.ranges if is_end_known(found[0], each))

    def _judge_unstamped(self, event: LogEvent, seen: LoggedCall, read: Read | None) -> None:
        """Judge a call whose event has no states, from what earlier events show."""
        outcome, kind = self._run_unstamped(event, seen, read), KIND_OF[seen.op]
        reason = outcome if isinstance(outcome, str) else ""
        self._report.tally["continuity", reason] += 1
        if seen.op in INSTALLS:
            self._report.tally["views", reason] += 1
        if isinstance(outcome, str):
            self.skip_call(event, outcome)
            return
        self._report.tally[kind, why_reply_missing(seen)] += 1
        if isinstance(outcome, Mismatch):
            self._report_mismatch(event, kind, outcome, self._changed)
            self.forget_state()
        elif not CALLS[seen.op].is_query:
            changed = self._changed if outcome == self._states else (*self._changed, event.place)
            begun = (self._states or outcome)[0]
            self._planned = planned_ranges(seen.op, seen.args, begun, outcome[0], self._planned)
            self._last, self._journal, self._is_memory_whole = LastStamps(), None, False
            self._changed, self.options = changed[-2:], outcome[0].options
            is_small = len(outcome) <= STATES and len(outcome[0].journal or ()) < JOURNAL
            self._states = outcome if is_small else []

    def _run_unstamped(self, event: LogEvent, seen: LoggedCall, read: Read | None) -> Outcome:
        """Replay a call from the states that earlier events imply, and return the `Outcome`."""
        op = seen.op
        fronts = [BLANK] if op == "open" else self._states
        if not fronts or not event.header.kinds >= CHANGING or seen.mode != "raft":
            return "no stamp, and the state does not follow from earlier events"
        if (op in INSTALLS and read is None) or seen.brings_view:
            return "no stamp, and the view that came is not known"
        if op in INSTALLS and read is not None:
            seen.args = {**seen.args, "view": installed_view(event.header.ring, read)}
        options = fronts[0].options
        is_free = op in stamped.PRODUCES and not stamped.is_placement_known(event, seen, fronts[0])
        if is_free:
            placing = with_logged_placement(options, seen)
            fronts = [replace(each, options=placing) for each in fronts]
        outcome = logged_calls.judge_call(fronts, replace(seen, planned=self._planned), None)
        if isinstance(outcome, Mismatch):
            return why_event_incomplete(event, seen, fronts[0]) or outcome
        if len(fronts) == 1:
            self._note_shown_repairs(fronts[0], seen, None)
        return [replace(each, options=options) for each in outcome] if is_free else outcome

    def _count_view(self, read: Read | None) -> None:
        """Count an installed view in the report, as unchecked if what it read is unknown."""
        reason = "the control plane is not known at the index that was read" if read is None else ""
        self._report.tally["views", reason] += 1

    def _report_mismatch(
        self, event: LogEvent, law: str, found: Mismatch, others: tuple[EventPlace, ...]
    ) -> None:
        """Report a mismatch as a violation of `law`; `others` are the related events."""
        about = frozenset(log_format.ids_named_by(event.fields))
        self._report.add_impossible(
            LogViolation(event.place, law, found.clause, str(found), others, about)
        )


def judge_take_journal(
    front: Frontend, seen: LoggedCall, before: Stamp, after: Stamp, known: tuple[Command, ...]
) -> Outcome:
    """Judge a `take_journal` call from the journal's length and those commands that are known."""
    clause = clause_of_call(seen.op)
    if isinstance(seen.reply, list) and len(seen.reply) != before.journal:
        return Mismatch("the number of commands", before.journal, len(seen.reply), clause)
    if isinstance(seen.reply, list):
        given = (log_format.parse_command(each, "reply") for each in seen.reply)
        if not all(each in given for each in known):
            due = {"in this order, among others,": logged_calls.reply_json(seen.op, known)}
            return Mismatch("reply", due, seen.reply, clause)
    if after != replace(before, journal=0):
        allowed = stamps.encode_stamp(replace(before, journal=0))
        return Mismatch("the stamp after the call", allowed, stamps.encode_stamp(after), clause)
    return [front]


def installed_view(ring: View, read: Read, shown: tuple[Stamp, ...] = ()) -> View:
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


def why_stamp_incomplete(event: LogEvent, before: Stamp, front: Frontend) -> str:
    """Return why a logged state is too incomplete to judge its call, or an empty string."""
    line = event.fields
    due = stamps.required_ranges(line, log_format.ids_named_by(line), front.view)
    topics = stamps.required_topics(line, due)
    if event.name == "take_journal" or (
        due <= before.ranges.keys() and topics <= before.topics.keys()
    ):
        return ""
    return "a stamp lacks a range or a topic that its call concerns"


def why_event_incomplete(event: LogEvent, seen: LoggedCall, front: Frontend) -> str:
    """Return why an event is too incomplete to judge its call, or an empty string."""
    if (
        "effects" not in event.fields
        and CALLS[seen.op].effects
        and not logged_calls.replay_on_reference(front, seen)
    ):
        return "an event does not list the effects of its call"
    is_applied = any(getattr(got, "view", "") == "apply" for _, got in seen.effects)
    if is_applied and event.header.brings_views:
        return "a command does not show the view that came with its answer"
    match seen.reply:
        case {"error": ["insufficient_domains", *_]} if front.options.min_domains is None:
            return "the options of the frontend are not known"
        case _:
            return why_reply_missing(seen) if seen.op in stamped.PRODUCES else ""


def why_reply_missing(seen: LoggedCall) -> str:
    """Return a message if an event lacks a reply that the judge needs, else an empty string.

    A reply that is always `ok` may be left out.
    """
    is_lacking = seen.reply == UNSAID and CALLS[seen.op].reply is not Ok
    return "an event has no reply" if is_lacking else ""
