"""Judges each logged call of one frontend by running the same call on the reference.

The reference starts from the state that the event logs before the call (its stamp). If events have
no stamps, the state is derived from the earlier events. That works as long as every call since
`open` is logged.

For example, a `produce` event has the offset counter 5 before the call, a batch of two records, and
the store's answer. The reference runs `produce` from that state with that answer. It must send the
same batch, give the same reply, and end in the state that is logged after the call.

A frontend's *view* is its cached metadata, and its *journal* lists the commands that it applied to
the view since the last refresh. `report.tally[check, reason]` counts the events that a check had to
skip for that reason. The empty reason counts those that it checked.
"""

from collections.abc import Mapping
from dataclasses import fields
from functools import partial
from math import inf

from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.conform.frontend.checking.behaviours import planned_ranges
from malachi_model.checker.conform.frontend.checking.mismatches import (
    rule_id_of_call,
    rule_id_of_state,
)
from malachi_model.checker.conform.frontend.checking.variants import (
    DeclaredProtocol,
    missing_repair,
    repair_wrappers,
)
from malachi_model.checker.json_codecs.terms import whole
from malachi_model.extensions.observe.logs.calls import logged_calls, stamped
from malachi_model.extensions.observe.logs.calls.continuity import (
    RANGES,
    SETS,
    LastStamps,
    unlogged_calls,
)
from malachi_model.extensions.observe.logs.calls.effects import with_logged_placement
from malachi_model.extensions.observe.logs.calls.logged_calls import (
    UNSAID,
    LoggedCall,
    Mismatch,
    StateCheck,
)
from malachi_model.extensions.observe.logs.calls.stamped import (
    INSTALLS,
    StampedCall,
    parse_stamped_call,
)
from malachi_model.extensions.observe.logs.checks.controlplane import VnodeVersion
from malachi_model.extensions.observe.logs.checks.delivery import Duties
from malachi_model.extensions.observe.logs.formats import log_format, stamps
from malachi_model.extensions.observe.logs.formats.log_format import KIND_OF, EventPlace, LogEvent
from malachi_model.extensions.observe.logs.formats.stamps import FIELDS, UNKNOWN_OPTIONS, Stamp
from malachi_model.extensions.observe.logs.results.log_report import LogReport, LogViolation
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Frontend, Options, is_end_known
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command, DeleteTopic
from malachi_model.spec.freedoms import LEAST, is_documented
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Ok
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Offset, RangeId, VnodeId

STATES = 64
"""The most candidate states that are tracked for a frontend that does not log its state."""
JOURNAL = 4096
"""The most commands that the checker remembers of a frontend's journal of recent commands."""
LEARNING_CALLS = frozenset({"seed_range_state", "adopt_offsets", "forget_sealed", "produce"})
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
        self.plans_since = -inf
        """The time after which the log shows every batch that the frontend has planned."""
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
        """The ranges whose real end offset the frontend has learned."""
        self._states: list[Frontend] = []
        """The states that the frontend may be in; used while its events do not log its state."""
        self._planned: frozenset[RangeId] = frozenset()
        """The ranges whose offset counter may come from planned batches alone."""
        self._changed: tuple[EventPlace, ...] = ()
        """The last two events that changed the state. A violation cites them."""

    def judge_event(self, event: LogEvent, logged: LoggedCall, read: Read | None) -> None:
        """Judge one logged call, forgetting earlier state after a gap or possible restart.

        If the call installs a view, `read` holds the state of each vnode that it read, as far as
        the control plane's log shows that.
        """
        line, op = event.fields, logged.op
        incarnation = line.get("incarnation")
        are_restarts_visible = incarnation is not None or "start" in event.header.kinds
        if (
            event.is_behind_gap
            or op == "open"
            or incarnation != self._incarnation
            or not are_restarts_visible
        ):
            self.forget_state()
            self.duties = Duties()
        self._incarnation = incarnation
        if op in LEAST and not is_documented(op, logged.args):
            self.skip_call(event, "an argument is outside its documented type")
        elif "before" in line:
            doubt = "events have no incarnation, and starts are not logged"
            self._report.tally["continuity", "" if are_restarts_visible else doubt] += 1
            self._judge_stamped(event, logged, read)
        else:
            self._judge_unstamped(event, logged, read)

    def skip_call(self, event: LogEvent, reason: str) -> None:
        """Count a call as not judged, and forget the frontend's state if it may have changed."""
        self._report.tally[KIND_OF[event.name], reason] += 1
        if event.is_behind_gap or not CALLS[event.name].is_query:
            self.forget_state()

    def _judge_stamped(self, event: LogEvent, logged: LoggedCall, read: Read | None) -> None:
        """Judge a call with logged states, and the state's change since the previous call."""
        prepared = event.prepared
        call = prepared if type(prepared) is StampedCall else parse_stamped_call(event, logged)
        op, before = logged.op, call.before
        if logged.protocol:
            call.front = self._with_memory(event, logged, call.front)
        if change := self._last.compare_stamp(event, before, self._learned):
            mismatch, earlier = change
            part = {**FIELDS, "journal": "journal"}.get(mismatch.rule_id, "view")
            rule_id = rule_id_of_state("", f"state.{part}", logged.mode)
            self._report_mismatch(
                event, "continuity", mismatch._replace(rule_id=rule_id), (earlier,)
            )
        # A stamp has only the journal's length. Keep the remembered commands if they fit it.
        known_length = len(self._journal or ())
        may_grow_unlogged = "journal" in unlogged_calls(event.header.kinds).sets
        if not before.journal or "refresh" not in event.header.kinds:
            self._journal = () if before.journal == 0 else None
        elif known_length > before.journal or (
            known_length < before.journal and not may_grow_unlogged
        ):
            self._journal = None
        outcome = self._run_stamped(event, call, read)
        if op in INSTALLS:
            doubt = "the control plane is not known at the index that was read"
            self._report.tally["views", doubt if read is None else ""] += 1
        if isinstance(outcome, list):
            self._report.tally[KIND_OF[op], why_reply_missing(logged)] += 1
            self._track_hidden_state(event, logged, outcome[0])
            if op in LEARNING_CALLS and not self._learned >= before.ranges.keys():
                frontend = replace(call.front, options=outcome[0].options)
                self._note_learned_ends(logged, frontend, before)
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
        is_deleting = DeleteTopic in map(type, logged.args.get("commands", ()))
        is_new_view = op in INSTALLS or logged.brings_view or is_deleting
        self._last.remember(call.after, event.place, is_new_view=is_new_view)
        if not CALLS[op].is_query:
            self._states = []

    def _with_memory(self, event: LogEvent, logged: LoggedCall, frontend: Frontend) -> Frontend:
        """Add the fields of `MEMORY` to the frontend that a stamp shows."""
        frontend = replace(frontend, **{name: getattr(self._memory, name) for name in MEMORY})
        if event.header.release and logged.op == "read_consume":
            return with_logged_mark(event, logged.args["range"], frontend)
        return frontend

    def _run_stamped(self, event: LogEvent, call: StampedCall, read: Read | None) -> Outcome:
        """Replay a call from the state that its event logs, and return the `Outcome`."""
        # `precheck_calls` may have replayed the call already. For a produce, that counts only if it
        # assumed the right options.
        if call.documented and event.name not in stamped.PRODUCES:
            return [call.documented]
        logged, op = call.seen, event.name
        before, after = call.before, call.after
        frontend = call.front
        if stamped.lacks_range(call):
            return "a stamp lacks a range or a topic that its call concerns"
        # Fill in what a stamp does not show: the options, the view that was read, or the journal.
        if op in stamped.PRODUCES:
            options = self.options or stamped.logged_options(event)
            if call.documented and (call.options is options or call.options == options):
                return [call.documented]
            frontend = stamped.state_before_produce(event, call, options)
        elif op in INSTALLS:
            ring = event.header.ring
            if ring.ring != frontend.view.ring:
                frontend = replace(frontend, view=stamps.view_of(before, ring))
            view = (
                stamps.view_of(after, ring)
                if read is None
                else installed_view(ring, read, (before, after))
            )
            logged.args = {**logged.args, "view": view}
        elif op == "take_journal" and before.journal:
            if self._journal is None or len(self._journal) < before.journal:
                return judge_take_journal(frontend, logged, before, after, self._journal or ())
            frontend = replace(frontend, journal=self._journal)
        elif KIND_OF[op] == "start" and self.options:
            frontend = replace(frontend, options=self.options)
        check = partial(stamped.state_mismatch, event, call, frontend)
        self._note_shown_repairs(frontend, logged, check)
        replayed = logged_calls.replay_exactly(frontend, logged, check)
        return (
            [replayed]
            if replayed
            else self._try_alternatives(event, logged, frontend, before, check)
        )

    def _note_shown_repairs(
        self, frontend: Frontend, logged: LoggedCall, check: StateCheck | None
    ) -> None:
        """Note each repair without which the reference would not have made this call as logged."""
        demanded, shown = logged.protocol.repairs, self._report.shown_repairs
        if not demanded:
            return
        unshown = [each for each in demanded - shown if repair_wrappers(logged.op, {each})]
        if not unshown or not logged_calls.replay_exactly(frontend, logged, check):
            return
        for name in unshown:
            without = replace(logged, protocol=logged.protocol.without({name}))
            if not logged_calls.replay_exactly(frontend, without, check):
                shown.add(name)

    def _try_alternatives(
        self,
        event: LogEvent,
        logged: LoggedCall,
        frontend: Frontend,
        before: Stamp,
        check: StateCheck,
    ) -> Outcome:
        """Judge a call that an exact replay did not match; if it is allowed, note the variation.

        The log does not show which offset counters are only guesses, so several possibilities are
        tried.
        """
        outcome = logged_calls.judge_call([frontend], logged, check)
        logged = replace(logged, planned=frozenset(before.ranges.keys() - self._learned))
        frontends = logged_calls.variants_with_guesses(frontend, logged.planned)
        if isinstance(outcome, Mismatch):
            outcome = logged_calls.judge_call(frontends, logged, check)
        missing_data = why_stamp_incomplete(event, before, frontend) or why_event_incomplete(
            event, logged, frontend
        )
        if isinstance(outcome, Mismatch):
            # A mismatch is a violation only if the log shows all that the call depends on.
            if repair_wrappers(logged.op, event.header.repairs) and not self._is_memory_whole:
                return missing_data or "a repair may remember calls that the log does not show"

            def is_allowed_with(fewer: DeclaredProtocol) -> bool:
                """Return whether the call is allowed for a frontend with only these repairs."""
                judged = logged_calls.judge_call(frontends, replace(logged, protocol=fewer), check)
                return isinstance(judged, list)

            repair = missing_repair(logged.protocol, logged.op, is_allowed_with)
            return missing_data or outcome._replace(rule_id=(repair or outcome).rule_id)
        if not missing_data and not any(
            logged_calls.replay_exactly(each, logged, check) for each in frontends
        ):
            self._report.add_variation(event.place, logged_calls.allowed_variations(logged.op))
        return outcome

    def _track_hidden_state(self, event: LogEvent, logged: LoggedCall, frontend: Frontend) -> None:
        """Update what logged states leave out: options, journal, and what repairs remember."""
        op, self._memory = logged.op, frontend
        self._is_memory_whole |= op == "open" and event.header.kinds >= CHANGING
        if KIND_OF[op] == "start" and "start" in event.header.kinds:
            self.options = frontend.options if op == "open" or self.options else None
        if op == "take_journal":
            self._journal = ()
        elif logged.effects and self._journal is not None:
            is_kept = not logged.brings_view and len(self._journal) < JOURNAL
            self._journal = self._journal + (frontend.journal or ()) if is_kept else None

    def _note_learned_ends(self, logged: LoggedCall, frontend: Frontend, before: Stamp) -> None:
        """[RFR-35] Note the ranges whose real end the frontend learns from this call.

        The call is rerun with all offset counters marked as guesses, to see which it confirms.
        """
        guessing = replace(frontend, guessed=frozenset(before.ranges))
        found = logged_calls.replay_on_reference(guessing, logged)
        if found and len(self._learned) < RANGES:
            self._learned.update(each for each in before.ranges if is_end_known(found[0], each))

    def _judge_unstamped(self, event: LogEvent, logged: LoggedCall, read: Read | None) -> None:
        """Judge a call whose event has no states, from what earlier events show."""
        outcome, kind = self._run_unstamped(event, logged, read), KIND_OF[logged.op]
        reason = outcome if isinstance(outcome, str) else ""
        self._report.tally["continuity", reason] += 1
        if logged.op in INSTALLS:
            self._report.tally["views", reason] += 1
        if isinstance(outcome, str):
            self.skip_call(event, outcome)
            return
        self._report.tally[kind, why_reply_missing(logged)] += 1
        if isinstance(outcome, Mismatch):
            self._report_mismatch(event, kind, outcome, self._changed)
            self.forget_state()
        elif not CALLS[logged.op].is_query:
            changed = self._changed if outcome == self._states else (*self._changed, event.place)
            before = (self._states or outcome)[0]
            self._planned = planned_ranges(
                logged.op, logged.args, before, outcome[0], self._planned
            )
            self._last, self._journal, self._is_memory_whole = LastStamps(), None, False
            self._changed, self.options = changed[-2:], outcome[0].options
            # To bound memory, give up tracking the state once it grows too large.
            is_small = len(outcome) <= STATES and len(outcome[0].journal or ()) < JOURNAL
            self._states = outcome if is_small else []

    def _run_unstamped(self, event: LogEvent, logged: LoggedCall, read: Read | None) -> Outcome:
        """Replay a call from the states that earlier events imply, and return the `Outcome`."""
        op = logged.op
        frontends = [BLANK] if op == "open" else self._states
        if not frontends or not event.header.kinds >= CHANGING or logged.mode != "raft":
            return "no stamp, and the state does not follow from earlier events"
        if (op in INSTALLS and read is None) or logged.brings_view:
            return "no stamp, and the view that came is not known"
        if op in INSTALLS and read is not None:
            logged.args = {**logged.args, "view": installed_view(event.header.ring, read)}
        options = frontends[0].options
        is_placement_free = op in stamped.PRODUCES and not stamped.is_placement_known(
            event, logged, frontends[0]
        )
        if is_placement_free:
            placing = with_logged_placement(options, logged)
            frontends = [replace(each, options=placing) for each in frontends]
        outcome = logged_calls.judge_call(frontends, replace(logged, planned=self._planned), None)
        if isinstance(outcome, Mismatch):
            return why_event_incomplete(event, logged, frontends[0]) or outcome
        if len(frontends) == 1:
            self._note_shown_repairs(frontends[0], logged, None)
        return (
            [replace(each, options=options) for each in outcome] if is_placement_free else outcome
        )

    def _report_mismatch(
        self, event: LogEvent, invariant: str, mismatch: Mismatch, others: tuple[EventPlace, ...]
    ) -> None:
        """Report a mismatch as a violation of `invariant`; `others` are the related events."""
        about = frozenset(log_format.ids_named_by(event.fields))
        self._report.add_impossible(
            LogViolation(event.place, invariant, mismatch.rule_id, str(mismatch), others, about)
        )


def with_logged_mark(event: LogEvent, range_id: RangeId, frontend: Frontend) -> Frontend:
    """[TDY-5] Give a frontend the high-water mark of a logged read, by default its counter."""
    mark = event.fields.get("durable")
    mark = frontend.offsets.get(range_id, 0) if mark is None else whole(mark, "durable")
    return replace(frontend, durable=frontend.durable.set(range_id, Offset(mark)))


def judge_take_journal(
    frontend: Frontend, logged: LoggedCall, before: Stamp, after: Stamp, known: tuple[Command, ...]
) -> Outcome:
    """Judge a `take_journal` call from the journal's length and those commands that are known."""
    rule_id = rule_id_of_call(logged.op)
    if isinstance(logged.reply, list) and len(logged.reply) != before.journal:
        return Mismatch("the number of commands", before.journal, len(logged.reply), rule_id)
    if isinstance(logged.reply, list):
        given = (log_format.parse_command(each, "reply") for each in logged.reply)
        # `in` consumes the generator, so this tests for a subsequence.
        if not all(each in given for each in known):
            expected = {"in this order, among others,": logged_calls.reply_json(logged.op, known)}
            return Mismatch("reply", expected, logged.reply, rule_id)
    if after != replace(before, journal=0):
        allowed = stamps.encode_stamp(replace(before, journal=0))
        return Mismatch("the stamp after the call", allowed, stamps.encode_stamp(after), rule_id)
    return [frontend]


def installed_view(ring: View, read: Read, shown: tuple[Stamp, ...] = ()) -> View:
    """Build the view that a frontend installed, from what it read of each control plane shard.

    If logged states are given in `shown`, keep only the segments that they list or should list.
    """
    metadata_by_vnode = {}
    for vnode, version in read.items():
        metadata_by_vnode[vnode] = known = (version and version.metadata) or vnodes.NOTHING
        if version is not None and shown:
            ranges = [pair for stamp in shown for pair in stamp.ranges.items()]
            ids = {each for _, one in ranges for each, _ in one.segments}
            ids.update(each for one, _ in ranges for each in version.tops.get(one, ())[-1:])
            selected = {each: known.segments[each] for each in ids if each in known.segments}
            metadata_by_vnode[vnode] = replace(known, segments=Map(selected))
    return View(ring.ring, Map(metadata_by_vnode))


def why_stamp_incomplete(event: LogEvent, before: Stamp, frontend: Frontend) -> str:
    """Return why a logged state is too incomplete to judge its call, or an empty string."""
    line = event.fields
    ranges = stamps.required_ranges(line, log_format.ids_named_by(line), frontend.view)
    topics = stamps.required_topics(line, ranges)
    if event.name == "take_journal" or (
        ranges <= before.ranges.keys() and topics <= before.topics.keys()
    ):
        return ""
    return "a stamp lacks a range or a topic that its call concerns"


def why_event_incomplete(event: LogEvent, logged: LoggedCall, frontend: Frontend) -> str:
    """Return why an event is too incomplete to judge its call, or an empty string."""
    if (
        "effects" not in event.fields
        and CALLS[logged.op].effects
        and not logged_calls.replay_on_reference(frontend, logged)
    ):
        return "an event does not list the effects of its call"
    is_applied = any(getattr(answer, "view", "") == "apply" for _, answer in logged.effects)
    if is_applied and event.header.brings_views:
        return "a command does not show the view that came with its answer"
    match logged.reply:
        case {"error": ["insufficient_domains", *_]} if frontend.options.min_domains is None:
            return "the options of the frontend are not known"
        case {"error": "insufficient_replicas"} if not frontend.options.brokers[1:]:
            return "the options of the frontend are not known"
        case _:
            return why_reply_missing(logged) if logged.op in stamped.PRODUCES else ""


def why_reply_missing(logged: LoggedCall) -> str:
    """Return a message if an event lacks a reply that the checker needs, else an empty string.

    A reply that is always `ok` may be left out.
    """
    is_lacking = logged.reply == UNSAID and CALLS[logged.op].reply is not Ok
    return "an event has no reply" if is_lacking else ""
