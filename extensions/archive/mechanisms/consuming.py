"""The steps of a consumer and of the frontend that it reads from.

The state variables are the consumer `c1`, its frontend `f1`, the `control` plane, the stored
`logs`, all records ever acknowledged (`past`) and the budget of faults (`troubles`). A rule takes
those that its step `reads`, and each outcome holds those that it `writes`.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from itertools import count

from malachi_model.checker.calls.event_recorder import Recorder
from malachi_model.checker.invariants.subjects import effects_of
from malachi_model.checker.model.malachi.cluster.formatting import cursor_text
from malachi_model.checker.rules.first_topic import TOPIC
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.search.model import Outcome, Step
from malachi_model.extensions.archive.mechanisms.control_plane import (
    ControlPlane,
    restart_without_journal,
)
from malachi_model.extensions.archive.mechanisms.refreshing import (
    RECOVER,
    REFRESH,
    last_segments,
    recover_ends,
)
from malachi_model.extensions.archive.mechanisms.settings import ScopeSettings
from malachi_model.extensions.archive.mechanisms.stepping import Outcomes, done, step
from malachi_model.extensions.archive.mechanisms.variables import (
    GROUP,
    Consumer,
    Logs,
    PageUnderWay,
    Past,
    Troubles,
    listed_ranges,
    spend,
)
from malachi_model.reference import store
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Eof, Failed, ReadFun, ReadReply, Refusal
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    START,
    Broker,
    Count,
    Offset,
    Page,
    SegmentId,
    State,
)

FAILING = Failed("unavailable")
RESUME = ("committed_offsets",)


def consumer_steps(settings: ScopeSettings, rules: Rules) -> Iterator[Step]:
    """Yield every step of the consumer and of the frontend that it reads from."""
    if not settings.has_consumer:
        return
    reader, troubles = _ConsumerRules(settings, rules), settings.troubles
    idle, busy = {"c1": awaits_no_page}, {"c1": awaits_page}
    stored, told = ("f1", "control", "logs"), ("f1", "c1", "control", "troubles")
    asks = ("f1", "c1", "control", "logs", "past", "troubles")
    served = ("c1", "troubles") if rules.after_page is None else ("c1", "troubles", "f1")
    for budget in settings.budgets:
        yield step(
            f"c1 reads {budget}",
            rule_name="page",
            reads=asks,
            writes=served,
            rule=partial(reader.request_page, Count(budget)),
            conditions=idle,
            makes=["read_consume"],
        )
    yield step(
        "c1 takes its page",
        rule_name="take",
        reads=("c1",),
        rule=reader.receive_page,
        conditions=busy,
    )
    yield step(
        "f1 refreshes",
        rule_name="refresh",
        reads=stored,
        writes=("f1",),
        rule=reader.refresh,
        makes=REFRESH + RECOVER,
    )
    if settings.future.shapes or settings.future.own:
        yield step(
            "c1 moves",
            rule_name="move",
            reads=("f1", "c1"),
            writes=("c1",),
            rule=reader.move_to_child,
            conditions=idle,
            makes=RESUME,
        )
    if not settings.is_recovered_at_once:
        yield step(
            "f1 recovers",
            rule_name="recover",
            reads=stored,
            writes=("f1",),
            rule=reader.recover,
            makes=RECOVER,
        )
    if troubles.restarts:
        makes = ("restart", *RECOVER, *(["seed_unrecovered_range"] if troubles.mutes else []))
        yield step(
            "f1 restarts",
            rule_name="reboot",
            reads=(*stored, "troubles"),
            writes=("f1", "troubles"),
            rule=reader.restart,
            makes=makes,
        )
    if troubles.commits:
        yield step(
            "c1 commits",
            rule_name="commit",
            reads=told,
            rule=reader.commit,
            conditions=idle,
            makes=["commit_offset"],
        )
    if troubles.crashes:
        yield step(
            "c1 resumes",
            rule_name="resume",
            reads=told,
            writes=("c1", "troubles"),
            rule=reader.resume,
            conditions=idle,
            makes=RESUME,
        )


def awaits_no_page(consumer: Consumer) -> bool:
    """Return whether no page is on its way to the consumer."""
    return consumer.asked is None


def awaits_page(consumer: Consumer) -> bool:
    """Return whether a page is on its way to the consumer."""
    return consumer.asked is not None


def log_reader(logs: Logs, fails_at: int | None = None, absent: ReadReply = FAILING) -> ReadFun:
    """Return a function that reads from `logs`, and answers `absent` for a missing log.

    The read with the number `fails_at`, counted from 0, fails.
    """
    places = count()

    def read(_: Broker, segment_id: SegmentId, offset: Offset, at_most: Count) -> ReadReply:
        if next(places) == fails_at:
            return FAILING
        log = logs.get(segment_id)
        return absent if log is None else store.read(log, offset, at_most)

    return read


@dataclass(frozen=True, slots=True)
class _ConsumerRules:
    """The rules for one consumer, and for the frontend that serves it."""

    settings: ScopeSettings
    rules: Rules

    def request_page(
        self,
        budget: Count,
        front: Frontend,
        consumer: Consumer,
        _view: View,
        logs: Logs,
        past: Past,
        troubles: Troubles,
    ) -> Outcomes:
        """Return the outcomes of asking for a page, including those in which a store fails."""
        shown = self._visible_logs(logs, past)
        asked, (served, *changed), calls = self._serve_page(front, consumer, budget, shown)
        label = f"c1 asks for {budget}"
        found = [
            done(f"{label} {_page_label(consumer, asked)}", (served, troubles, *changed), calls)
        ]
        for place in range(len(asked.reads) if troubles.failures else 0):
            _, (served, *changed), calls = self._serve_page(front, consumer, budget, shown, place)
            values = (served, spend(troubles, "failures"), *changed)
            found.append(done(f"{label}, and read {place + 1} fails", values, calls))
        return found

    def receive_page(self, consumer: Consumer) -> Outcomes:
        """Receive the pending page and advance the cursor; an error leaves the cursor as it is."""
        match consumer.asked:
            case PageUnderWay(_, Page(_, cursor)):
                taken = replace(consumer, cursor=cursor, asked=None)
                return [Outcome("c1 takes the page", (taken,))]
            case _:
                return [Outcome("c1 hears of an error", (replace(consumer, asked=None),))]

    def move_to_child(self, front: Frontend, consumer: Consumer) -> Outcomes:
        """Move the consumer from a range that was split or merged to one of its child ranges.

        The frontend's view must already list that child.
        """
        blocks = dict(listed_ranges(front.view))
        block = blocks.get(consumer.range_id)
        if block is None or block.state is State.ACTIVE:
            return ()
        calls = self._new_recorder_for_f1()
        committed = calls.committed_offsets(front, GROUP, TOPIC)
        return [
            done(f"c1 moves to r{each.seq}", (Consumer(each, committed.get(each, START)),), calls)
            for each, other in blocks.items()
            if other.state is State.ACTIVE and consumer.range_id in other.parents
        ]

    def refresh(self, front: Frontend, view: View, logs: Logs) -> Outcomes:
        """Refresh the frontend's view and, in some scopes, recover the ends of its ranges too."""
        calls = self._new_recorder_for_f1()
        installed = calls.install(front, view)
        if self.settings.is_recovered_at_once:
            installed = self._recover_ends_if_due(calls, installed, logs)
        return [] if installed == front else [done("f1 refreshes", (installed,), calls)]

    def recover(self, front: Frontend, _view: View, logs: Logs) -> Outcomes:
        """Return the outcome in which the frontend learns its ranges' ends, if that changes it."""
        calls = self._new_recorder_for_f1()
        recovered = self._recover_ends_if_due(calls, front, logs)
        return [] if recovered == front else [done("f1 recovers", (recovered,), calls)]

    def restart(self, front: Frontend, view: View, logs: Logs, troubles: Troubles) -> Outcomes:
        """Restart the frontend and recover its ranges, if a restart is still allowed.

        Primaries may fail to answer.
        """
        if not troubles.restarts:
            return ()
        calls, fewer = self._new_recorder_for_f1(), spend(troubles, "restarts")
        born = restart_without_journal(calls, front, view)
        mute = Recorder(self.rules, calls.name, *calls.events)
        found = [done("f1 restarts", (self._recover_ends_if_due(calls, born, logs), fewer), calls)]
        if troubles.mutes:
            ends = tuple((each, edge_of(segment)) for each, segment in last_segments(born))
            values = (mute.recover(born, ends), spend(fewer, "mutes"))
            found.append(done("f1 restarts, and primaries are mute", values, mute))
        return found

    def commit(
        self, front: Frontend, consumer: Consumer, view: View, troubles: Troubles
    ) -> Outcomes:
        """Commit the consumer's cursor, if it has left the start and a commit is still allowed."""
        if not troubles.commits or consumer.cursor == START:
            return ()
        plane, calls = ControlPlane(self.rules, view), self._new_recorder_for_f1()
        positions = Map([(consumer.range_id, consumer.cursor)])
        told, _ = calls.commit_offset(front, GROUP, TOPIC, positions, plane.tell)
        promised = replace(consumer, promised=consumer.cursor)
        values = (told, promised, plane.view, spend(troubles, "commits"))
        return [done("c1 commits where it stands", values, calls)]

    def resume(
        self, front: Frontend, consumer: Consumer, _view: View, troubles: Troubles
    ) -> Outcomes:
        """Crash the consumer and resume at its committed cursor, if the budget has a crash left."""
        if not troubles.crashes:
            return ()
        calls = self._new_recorder_for_f1()
        cursor = calls.committed_offsets(front, GROUP, TOPIC).get(consumer.range_id, START)
        label = f"c1 restarts and resumes r{consumer.range_id.seq} at {cursor_text(cursor)}"
        return [done(label, (replace(consumer, cursor=cursor), spend(troubles, "crashes")), calls)]

    def _new_recorder_for_f1(self) -> Recorder:
        return Recorder(self.rules, "f1")

    def _serve_page(
        self,
        front: Frontend,
        consumer: Consumer,
        budget: Count,
        logs: Logs,
        fails_at: int | None = None,
    ) -> tuple[PageUnderWay, tuple[Consumer | Frontend, ...], Recorder]:
        """Serve one page of records to the consumer.

        Return three things: the page; a tuple of the updated consumer and, if it can change, the
        updated frontend; and the recorder that holds the events.
        """
        stores = log_reader(logs, fails_at, Eof() if self.settings.is_absence_eof else FAILING)
        calls = self._new_recorder_for_f1()
        answer = calls.read_consume(front, consumer.range_id, consumer.cursor, budget, stores)
        reads = effects_of(calls.events[0], "read")
        is_failed = any(isinstance(each.answer, Refusal) for each in reads)
        # The first two arguments of a read from a store are the broker and the segment.
        asked = PageUnderWay(budget, answer, tuple(each.asked[:2] for each in reads), is_failed)
        served = replace(consumer, asked=asked)
        if self.rules.after_page is None:
            return asked, (served,), calls
        after = self.rules.after_page(front, consumer.range_id, answer)
        calls.events[0] = calls.events[0]._replace(after=after)  # type: ignore[call-arg] # the first event is a call, which has `after`
        return asked, (served, after), calls

    def _visible_logs(self, logs: Logs, past: Past) -> Logs:
        """Return the logs, each reduced to the records that its store serves to readers."""
        shown = logs
        for segment_id, log in logs.items():
            # The rule is told where the segment's acknowledged records end.
            ends = [(each.offset or 0) + 1 for each in past.get(segment_id, ())]
            end = Offset(max([log.start, *ends]))
            shown = shown.set(segment_id, self.rules.visible(log, end))
        return shown

    def _recover_ends_if_due(self, calls: Recorder, front: Frontend, logs: Logs) -> Frontend:
        return recover_ends(calls, front, logs) if self.rules.is_recovering(front) else front


def _page_label(consumer: Consumer, asked: PageUnderWay) -> str:
    """Describe a read for a step's label: where it starts, and its page or its refusal."""
    at = f"from {cursor_text(consumer.cursor)} of r{consumer.range_id.seq}"
    match asked.answer:
        case Page(records, cursor, skips):
            names = " ".join(each.value.decode() for each in records) or "nothing"
            passed = f", {len(skips)} skipped" if skips else ""
            return f"{at}: gets {names}{passed}, then {cursor_text(cursor)}"
        case refusal:
            return f"{at}: {refusal.name}"
