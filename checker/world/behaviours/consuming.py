"""The steps of a consumer and of the frontend that it reads from."""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial

from malachi_model.checker.protocol.rules import Rules
from malachi_model.checker.search.model import Outcome, Step
from malachi_model.checker.world.behaviours.parts import (
    GROUP,
    TOPIC,
    Consumer,
    Logs,
    PageUnderWay,
    Past,
    Troubles,
    less,
)
from malachi_model.checker.world.behaviours.refreshing import last_segments, recover
from malachi_model.checker.world.behaviours.rules import ControlPlane
from malachi_model.checker.world.behaviours.settings import World
from malachi_model.checker.world.behaviours.stepping import Outcomes, step
from malachi_model.checker.world.projection import blocks_of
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
    ConsumeCursor,
    Count,
    Offset,
    Page,
    RangeId,
    SegmentId,
    State,
)

FAILING = Failed("unavailable")


def consuming(world: World, rules: Rules) -> Iterator[Step]:
    """Every step of the consumer and of its frontend."""
    if not world.is_read:
        return
    reader, troubles = _Reading(world, rules), world.troubles
    idle, busy = {"c1": is_idle}, {"c1": is_waiting}
    stored, told = ("f1", "control", "logs"), ("f1", "c1", "control", "troubles")
    asks = ("f1", "c1", "control", "logs", "past", "troubles")
    served = ("c1", "troubles") if rules.after_page is None else ("c1", "troubles", "f1")
    for budget in world.budgets:
        ask = partial(reader.ask, Count(budget))
        yield step(f"c1 reads {budget}", "page", asks, served, ask, idle)
    yield step("c1 takes its page", "take", ("c1",), ("c1",), reader.take, busy)
    yield Step("f1 refreshes", "refresh", stored, ("f1",), reader.refresh)
    if world.future.shapes or world.future.own:
        yield step("c1 moves", "move", ("f1", "c1"), ("c1",), reader.move, idle)
    if not world.is_recovered_at_once:
        yield Step("f1 recovers", "recover", stored, ("f1",), reader.recover)
    if troubles.restarts:
        parts = ("f1", "troubles")
        yield Step("f1 restarts", "reboot", (*stored, "troubles"), parts, reader.restart)
    if troubles.commits:
        yield step("c1 commits", "commit", told, told, reader.commit, idle)
    if troubles.crashes:
        yield step("c1 resumes", "resume", told, ("c1", "troubles"), reader.resume, idle)


def is_idle(consumer: Consumer) -> bool:
    """Whether no page is on its way to the consumer."""
    return consumer.asked is None


def is_waiting(consumer: Consumer) -> bool:
    """Whether a page is on its way to the consumer."""
    return consumer.asked is not None


def serving(
    logs: Logs,
    reads: list[tuple[Broker, SegmentId]],
    fails_at: int | None = None,
    absent: ReadReply = FAILING,
) -> ReadFun:
    """The stores, with a note of who was asked; one read may fail."""

    def read(broker: Broker, segment_id: SegmentId, offset: Offset, at_most: Count) -> ReadReply:
        reads.append((broker, segment_id))
        if len(reads) - 1 == fails_at:
            return FAILING
        log = logs.get(segment_id)
        return absent if log is None else store.read(log, offset, at_most)

    return read


@dataclass(frozen=True, slots=True)
class _Reading:
    """One consumer, and the frontend that answers it."""

    world: World
    rules: Rules

    def ask(
        self,
        budget: Count,
        front: Frontend,
        consumer: Consumer,
        _view: View,
        logs: Logs,
        past: Past,
        troubles: Troubles,
    ) -> Outcomes:
        """Ask for a page of that many records; any of the reads that it takes may fail."""
        shown = self._visible(logs, past)
        asked = self._page(front, consumer, budget, shown)
        served, *changed = self._served(front, consumer, asked)
        label = f"c1 asks for {budget}"
        found = [Outcome(f"{label} {_in_words(consumer, asked)}", (served, troubles, *changed))]
        for place in range(len(asked.reads) if troubles.failures else 0):
            failing = self._page(front, consumer, budget, shown, place)
            served, *changed = self._served(front, consumer, failing)
            values = (served, less(troubles, "failures"), *changed)
            found.append(Outcome(f"{label}, and read {place + 1} fails", values))
        return found

    def take(self, consumer: Consumer) -> Outcomes:
        """Go on from the cursor of the page that came; an error leaves it where it is."""
        match consumer.asked:
            case PageUnderWay(_, Page(_, cursor)):
                taken = replace(consumer, cursor=cursor, asked=None)
                return [Outcome("c1 takes the page", (taken,))]
            case _:
                return [Outcome("c1 hears of an error", (replace(consumer, asked=None),))]

    def move(self, front: Frontend, consumer: Consumer) -> Outcomes:
        """Turn to a range that took over, once its frontend lists it."""
        blocks = dict(blocks_of(front.view))
        block = blocks.get(consumer.range_id)
        if block is None or block.state is State.ACTIVE:
            return ()
        return [
            Outcome(f"c1 moves to r{each.seq}", (Consumer(each, self._committed(front, each)),))
            for each, other in blocks.items()
            if other.state is State.ACTIVE and consumer.range_id in other.parents
        ]

    def refresh(self, front: Frontend, view: View, logs: Logs) -> Outcomes:
        """Install what the control plane lists, and recover."""
        installed = self.rules.install(front, view)
        if self.world.is_recovered_at_once:
            installed = self._recovered(installed, logs)
        return [] if installed == front else [Outcome("f1 refreshes", (installed,))]

    def recover(self, front: Frontend, _view: View, logs: Logs) -> Outcomes:
        """Learn the ends of the ranges that it lists."""
        recovered = self._recovered(front, logs)
        return [] if recovered == front else [Outcome("f1 recovers", (recovered,))]

    def restart(self, front: Frontend, view: View, logs: Logs, troubles: Troubles) -> Outcomes:
        """Forget everything, read the control plane, and recover; primaries may be mute."""
        if not troubles.restarts:
            return ()
        born, fewer = Frontend(front.options, view), less(troubles, "restarts")
        found = [Outcome("f1 restarts", (self._recovered(born, logs), fewer))]
        if troubles.mutes:
            label, mute = "f1 restarts, and primaries are mute", less(fewer, "mutes")
            found.append(Outcome(label, (self._unrecovered(born), mute)))
        return found

    def commit(
        self, front: Frontend, consumer: Consumer, view: View, troubles: Troubles
    ) -> Outcomes:
        """Commit where the consumer stands."""
        if not troubles.commits or consumer.cursor == START:
            return ()
        plane = ControlPlane(self.rules, view)
        positions = Map([(consumer.range_id, consumer.cursor)])
        told, _ = self.rules.commit_offset(front, GROUP, TOPIC, positions, plane.tell)
        promised = replace(consumer, promised=consumer.cursor)
        values = (told, promised, plane.view, less(troubles, "commits"))
        return [Outcome("c1 commits where it stands", values)]

    def resume(
        self, front: Frontend, consumer: Consumer, _view: View, troubles: Troubles
    ) -> Outcomes:
        """Start again from what was committed."""
        if not troubles.crashes:
            return ()
        cursor = self._committed(front, consumer.range_id)
        label = f"c1 restarts and resumes r{consumer.range_id.seq} at {where(cursor)}"
        return [Outcome(label, (replace(consumer, cursor=cursor), less(troubles, "crashes")))]

    def _page(
        self,
        front: Frontend,
        consumer: Consumer,
        budget: Count,
        logs: Logs,
        fails_at: int | None = None,
    ) -> PageUnderWay:
        reads, heard = list[tuple[Broker, SegmentId]](), list[ReadReply]()
        stores = serving(logs, reads, fails_at, Eof() if self.world.is_absence_eof else FAILING)

        def listen(broker: Broker, each: SegmentId, offset: Offset, most: Count) -> ReadReply:
            heard.append(stores(broker, each, offset, most))
            return heard[-1]

        answer = self.rules.read_consume(front, consumer.range_id, consumer.cursor, budget, listen)
        return PageUnderWay(
            budget, answer, tuple(reads), any(isinstance(each, Refusal) for each in heard)
        )

    def _served(
        self, front: Frontend, consumer: Consumer, asked: PageUnderWay
    ) -> tuple[Consumer | Frontend, ...]:
        """The consumer of a page, and the frontend that has served it, where that changes it."""
        after_page, served = self.rules.after_page, replace(consumer, asked=asked)
        if after_page is None:
            return (served,)
        return served, after_page(front, consumer.range_id, asked.answer)

    def _visible(self, logs: Logs, past: Past) -> Logs:
        """What the stores show of their logs."""
        shown = logs
        for segment_id, log in logs.items():
            ends = [(each.offset or 0) + 1 for each in past.get(segment_id, ())]
            end = Offset(max([log.start, *ends]))
            shown = shown.set(segment_id, self.rules.visible(log, end))
        return shown

    def _committed(self, front: Frontend, range_id: RangeId) -> ConsumeCursor:
        return self.rules.committed_offsets(front, GROUP, TOPIC).get(range_id, START)

    def _recovered(self, front: Frontend, logs: Logs) -> Frontend:
        return recover(self.rules, front, logs) if self.rules.is_recovering(front) else front

    def _unrecovered(self, front: Frontend) -> Frontend:
        """The frontend after a recovery in which the primaries of open segments are mute."""
        ends = tuple((each, edge_of(segment)) for each, segment in last_segments(front))
        return self.rules.recover(front, ends)


def where(cursor: ConsumeCursor) -> str:
    """A cursor in words."""
    return "its start" if cursor == START else f"source {cursor[0]}, offset {cursor[1]}"


def _in_words(consumer: Consumer, asked: PageUnderWay) -> str:
    at = f"from {where(consumer.cursor)} of r{consumer.range_id.seq}"
    match asked.answer:
        case Page(records, cursor, skips):
            names = " ".join(each.value.decode() for each in records) or "nothing"
            passed = f", {len(skips)} skipped" if skips else ""
            return f"{at}: gets {names}{passed}, then {where(cursor)}"
        case refusal:
            return f"{at}: {refusal.name}"
