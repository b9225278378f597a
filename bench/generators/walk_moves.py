"""Draws the next move of a walk: what others do to the cluster, and then calls of the frontend.

The others behave as frontends and coordinators do, so the states are those of a real cluster. Each
number is drawn next to one that the frontend or the cluster holds, where conditions change.
"""

from collections.abc import Callable, Mapping
from typing import Any

from bench.generators.walk_surroundings import (
    BROKERS,
    Surroundings,
    draw_brokers,
    draw_racks,
    draw_records,
)
from malachi_model.checker.calls.calls import plain_options
from malachi_model.checker.calls.environment import Injected
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, ViewOf
from malachi_model.checker.conform.frontend.scenarios.random_values import GROUPS, draw_arguments
from malachi_model.checker.conform.frontend.scenarios.selected_walks import FRONTEND
from malachi_model.checker.conform.frontend.scenarios.walks import draw_read_fault
from malachi_model.reference import rolling
from malachi_model.reference.controlplane import active_segment, segments_of
from malachi_model.spec import commands, replies
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    START,
    ByteSize,
    ConsumeCursor,
    Count,
    Cursor,
    Offset,
    RangeId,
    Roll,
    SegmentId,
    State,
)
from testbed.walks.walk_draft import Draft

REFOCUSED, OVERTAKEN, INFORMED = 0.2, 0.35, 0.15
"""How often, before a task, the focus changes, others act, and the frontend gets a view."""
FAULTY = 0.2
"""How often a call that sends something meets a fault."""
PLAIN = (
    *("create_topic", "bind_topic_policy", "topic_policy_name", "topics_bound_to", "metadata"),
    *("active_range_ids", "committed_offsets", "domain_violations", "domain_violations_over"),
    *("due_rolls", "unrecovered", "journal"),
)
"""The calls whose arguments are drawn as in a random walk."""


class Mover(Surroundings):
    """Adds one move to a draft."""

    def move(self, task: Task) -> None:
        """Add a move: perhaps something that others do, perhaps a refresh, and then a task."""
        chance = self.chance
        if chance.random() < REFOCUSED:
            self.draft.focus = self.draft.draw_active_range(FRONTEND)
        if chance.random() < OVERTAKEN:
            self.let_others_act()
        if chance.random() < INFORMED:
            self.install_view()
        task(self)

    def call(self, op: str, **args: object) -> Any:  # noqa: ANN401 # the reply of any call
        """Add a call, perhaps with a fault, and return its reply."""
        self.draft.add_step(BrokerCall(FRONTEND, op, args, self._draw_faults(op)))
        return self.draft.calls[-1].did.reply

    def _draw_faults(self, op: str) -> tuple[Injected, ...]:
        """Draw at most one fault for a call: a request that fails, or whose answer is lost."""
        chance = self.chance
        kinds = [each for each in OPERATIONS[op].effects if each != "policy"]
        if not kinds or chance.random() >= FAULTY:
            return ()
        kind, at = chance.choice(kinds), chance.choice((0, 0, 1, 2))
        if kind == "read":
            return (draw_read_fault(self.draft, at),)
        if kind == "command" and chance.randrange(4) == 0:
            return (Injected(kind, at, replies.Migrating()),)
        reason = "timeout" if kind == "command" else chance.choice(("timeout", "no_quorum"))
        return (Injected(kind, at, replies.Failed(reason), self.draft.half_the_time()),)

    def near(self, *numbers: int) -> int:
        """Draw a number at or next to one of these, and not below 0."""
        return max(0, self.chance.choice(numbers) + self.chance.choice((0, 0, 0, -1, 1, -2, 3)))

    def draw_known_range(self) -> RangeId:
        """Draw a range, mostly the one in focus or one of which the frontend holds something."""
        front = self.draft.front
        if self.draft.focus is not None and self.draft.half_the_time():
            return self.draft.focus
        if self.draft.half_the_time() and (held := {*front.offsets, *front.rolling}):
            return self.chance.choice(sorted(held))
        return self.draft.draw_range_id(FRONTEND)

    def draw_offset(self, range_id: RangeId) -> Offset:
        """Draw an offset next to a range's counter, or to the start or end of a segment."""
        listed = segments_of(self.draft.metadata(FRONTEND), range_id)
        starts = [each.start_offset for _, each in listed]
        ends = [each.start_offset + (each.length or 0) for _, each in listed]
        return Offset(self.near(self.draft.front.offsets.get(range_id, 0), 0, *starts, *ends))

    def draw_cursor(self, range_id: RangeId) -> ConsumeCursor:
        """Draw a consumer's position: the start, where it last stopped, or in any ancestor."""
        block = self.draft.metadata(FRONTEND).ranges.get(range_id)
        sources = (*(block.parents if block else ()), range_id)
        at = self.chance.randrange(len(sources))
        anywhere, last = Cursor(at, self.draw_offset(sources[at])), self.draft.cursors.get(range_id)
        stopped = last if isinstance(last, Cursor) else START
        return self.chance.choice((START, anywhere, anywhere, stopped))

    def draw_positions(self, ranges: list[RangeId]) -> commands.Positions:
        """Draw a consumer's position in each of these ranges."""
        return Map[RangeId, ConsumeCursor]({each: self.draw_cursor(each) for each in ranges})

    def draw_roll(self) -> Roll | None:
        """Draw a roll that the frontend owes, or has once sent, or would send to close a head."""
        front = self.draft.front
        sent: list[Roll] = [it for each in self.calls_of("fences_to_send") for it in each]
        active = rolling.active_roll(front, self.draw_known_range())
        return self.chance.choice([*rolling.due_rolls(front) * 3, *sent[-3:], active])

    def draw_segment(self) -> SegmentId:
        """Draw a segment, mostly one that the frontend writes to or rolls."""
        roll = self.draw_roll()
        if roll is not None and self.draft.half_the_time():
            return roll.segment_id
        return self.draft.draw_head_id(FRONTEND)

    def calls_of(self, op: str) -> list[Any]:
        """Return the replies to the walk's calls of one function."""
        return [each.did.reply for each in self.draft.calls if each.asked.operation.name == op]

    def draw_time(self) -> tuple[int, int]:
        """Return a later time and a window that ends before, at or after it, for some fence."""
        sent = [each.sent_at for _, each in sorted(self.draft.front.fencing.items())]
        given = [each.asked.args["now"] for each in self.draft.calls if "now" in each.asked.args]
        now = max([self.draft.clock, *given]) + self.chance.choice((0, 1, 3, 40, 700, 90_000))
        return now, self.near(1_000, 1_000, 50, *(now - each for each in sent * 2))

    def open(self) -> None:
        """Open the frontend with drawn options, and mostly turn its journal on."""
        chance = self.chance
        brokers = tuple(chance.sample(BROKERS, chance.choice((1, 2, 3, 3, 4, 5, 6))))
        options = {
            "brokers": brokers,
            "replication_factor": chance.choice((1, 2, 3, 3, 4, 5)),
            "segment_max_bytes": chance.choice((41, 82, 125, 200, 1_000)),
            "spread_by": chance.choice((None, "rack")),
            "broker_attributes": draw_racks(chance),
            "min_domains": chance.choice((None, None, None, 1, 2, 3)),
            "placement_policy": chance.choice(("hard", "soft", "soft")),
        }
        self.call("open", **options, view=ViewOf())
        if "cache" in self.draft.profiles and self.draft.mostly():
            self.call("journal")

    def restart(self) -> None:
        """Restart the frontend, and recover some ranges."""
        front = self.draft.front
        self.call("open", **plain_options(front.options), view=ViewOf())
        if front.journal is not None:
            self.call("journal")
        for _ in range(self.chance.randrange(3)):
            self.recover()

    def recover(self) -> None:
        """Recover one range, or fail to."""
        self._seed(self.draw_known_range(), is_mute=self.draft.half_the_time())

    def _seed(self, range_id: RangeId, *, is_mute: bool) -> None:
        """Tell the frontend where a range ends, perhaps late, or that its primary is mute."""
        end, sequence = self.end_of(range_id)
        min_seq = self.chance.choice((sequence, sequence, max(0, sequence - 2)))
        if is_mute:
            self.call("seed_unrecovered_range", range=range_id, min_seq=min_seq)
        else:
            told = end if self.draft.mostly() else max(0, end - self.chance.choice((1, 3)))
            self.call("seed_range_state", range=range_id, next_offset=told, min_seq=min_seq)

    def install_view(self) -> None:
        """Give the frontend the newest view or an older one, perhaps without some vnodes."""
        chance, ring = self.chance, self.draft.backend.authority.ring
        is_partial = ring[1:] and self.draft.half_the_time()
        unread = tuple(vnode for _, vnode in ring if is_partial and self.draft.half_the_time())
        name = chance.choice([None, None, None, *sorted(self.draft.remembered)])
        self.call("put_cache", view=ViewOf(name, unread), unreachable=unread)

    def refresh(self) -> None:
        """Refresh the frontend's view, with its journal or without."""
        taken = self.call("take_journal") if self.chance.randrange(3) == 0 else ()
        self.install_view()
        if taken:
            self.call("replay_journal", commands=taken)
        self.call("drop_stale_active_segments")

    def refresh_slowly(self) -> None:
        """Send commands while a read is under way, which may show others' later commits."""
        if self.draft.front.journal is None:
            self.call("journal")
        self.event("snapshot", name="earlier")
        self.draft.remembered.add("earlier")
        for _ in range(self.chance.choice((1, 2, 3))):
            self.chance.choice((self.commit, self.commit, self.produce, self.answer_fence))()
        taken = self.call("take_journal")
        for each in taken:
            if isinstance(each, commands.CommitOffset):
                later = self.draw_positions(sorted(each.positions))
                self.send(commands.CommitOffset(each.group, each.topic, later))
        self.call("put_cache", view=ViewOf(self.chance.choice((None, "earlier"))), unreachable=())
        self.call("replay_journal", commands=taken)
        self.call("drop_stale_active_segments")

    def sleep(self) -> None:
        """Let others change a range of the frontend many times, and then refresh."""
        self.outrun(self.draw_known_range())
        self.refresh()

    def produce(self) -> None:
        """Produce a batch, or plan it."""
        op = self.chance.choice(("produce", "produce", "produce_plan"))
        topic = self.draw_known_range().topic if self.draft.mostly() else self.draw_topic()
        self.call(op, topic=topic, records=draw_records(self.chance))

    def adopt(self) -> None:
        """Deliver a planned batch, however old, and tell the frontend its last offset."""
        plans = [each for each in self.calls_of("produce_plan") if not is_refused(each)]
        if plans:
            batch = self.chance.choice(self.chance.choice(plans[-3:]).dispatches)
            segment, base = batch.segment_id, batch.base_offset
            self.event("store_append", segment=segment, base_offset=base, records=batch.records)
            last = self.draft.stored_end(segment, base) - self.chance.choice((1, 1, 2))
            self.call("adopt_offsets", range=batch.range_id, segment=segment, last=max(base, last))

    def sweep(self) -> None:
        """Ask for rolls of some segments, as a sweep has seen them now or earlier."""
        listed = self.draft.metadata(self.chance.choice((None, FRONTEND))).segments
        pairs = [it for it in sorted(listed.items()) if it[1].state is State.ACTIVE]
        pairs += self.chance.sample(sorted(listed.items()), min(len(listed), 1))
        chosen = self.chance.sample(pairs, min(len(pairs), self.chance.choice((1, 2, 4))))
        self.call("request_rolls", segments=tuple(dict(chosen).items()))

    def tick(self) -> None:
        """Let time pass, and ask which fences to send."""
        now, window = self.draw_time()
        self.call("fences_to_send", now=now, retry_after=window)

    def ask_about_rolls(self) -> None:
        """Ask which fence is awaited, or which roll would close a head."""
        (now, window), segment = self.draw_time(), self.draw_segment()
        match self.chance.randrange(3):
            case 0:
                self.call("active_roll", range=self.draw_known_range())
            case 1:
                topic = segment.range_id.topic
                self.call("range_awaiting_fence", topic=topic, now=now, window=window)
            case _:
                where = {"range": segment.range_id, "segment": segment}
                self.call("awaiting_fence", **where, now=now, window=window)

    def answer_fence(self) -> None:
        """Let a fence fail, or close its segment and tell the frontend in one of three ways."""
        roll = self.draw_roll()
        op = self.chance.choice(("record_fence", "record_fence", "record_seal", "forget_sealed"))
        if roll is None:
            return
        if self.chance.randrange(6) == 0:
            self.call("forget_fence", roll=roll)
            return
        end = self.fence(roll.segment_id, roll.start_offset)
        if op == "forget_sealed":
            self.call(op, range=roll.range_id, segment=roll.segment_id, end_offset=end)
        else:
            size, (now, _) = 41 * max(0, end - roll.start_offset), self.draw_time()
            self.call(op, roll=roll, end_offset=end, byte_size=size, sealed_at=now)

    def heal(self) -> None:
        """Apply a coordinator's moves and seals, with a reply or without."""
        plan = [self._draw_heal() for _ in range(self.chance.choice((1, 1, 2, 3)))]
        self.call(self.chance.choice(("apply_heal", "apply_heal_reply")), commands=tuple(plan))

    def _draw_heal(self) -> commands.Command:
        """Draw a move, or a failover's seal, which may leave the primary's last record out."""
        segment_id = self.draw_segment()
        listed = self.draft.metadata().segments.get(segment_id)
        if self.draft.half_the_time():
            return commands.SetSegmentReplicas(segment_id, draw_brokers(self.chance))
        start = Offset(0) if listed is None else listed.start_offset
        stored = 1 if listed is None else self.fence(segment_id, start) - start
        length = Count(max(0, stored - self.chance.choice((0, 0, 1, 2))))
        return commands.SealSegment(segment_id, length, ByteSize(41 * length), self.draft.now)

    def read(self) -> None:
        """Read a range in one of four ways."""
        self._read(self.draw_known_range())

    def _read(self, range_id: RangeId) -> None:
        most = self.chance.choice((1, 2, 3, 5, 50))
        match self.chance.randrange(8):
            case 0 | 1:
                self.call("read", range=range_id, offset=self.draw_offset(range_id), max=most)
            case 2:
                self.call("read_history", range=range_id)
            case number:
                op = "stream_history" if number % 3 == 0 else "read_consume"
                self.call(op, range=range_id, cursor=self.draw_cursor(range_id), max=most)

    def inherit(self) -> None:
        """Let a range get descendants, recover some of their sources, and read one of them."""
        range_id = self.draft.draw_active_range(FRONTEND)
        for _ in range(self.chance.choice((0, 1, 1, 2))):
            self.outrun(range_id)
            self.split_or_merge(range_id)
            ranges, parent = self.draft.metadata().ranges, range_id
            children = [
                each for each in self.draft.active_ranges() if parent in ranges[each].parents
            ]
            range_id = self.draft.choose(children, parent)
            self.write(range_id)
        self.draft.focus = range_id
        self.call("put_cache", view=ViewOf(), unreachable=())
        block = self.draft.metadata(FRONTEND).ranges.get(range_id)
        for source in (*(block.parents[-4:] if block else ()), range_id):
            if source not in self.draft.front.offsets and self.draft.mostly():
                self._seed(source, is_mute=source != range_id and self.chance.randrange(3) == 0)
        self.call("read_consume", range=range_id, cursor=self.draw_cursor(range_id), max=50)

    def fall_behind(self) -> None:
        """Owe a roll, let others go on in its range, and write before the fence is answered."""
        range_id = self.draft.focus = self.draft.draw_active_range(FRONTEND)
        self.write(range_id)
        if (head := active_segment(self.draft.metadata(), range_id)) is not None:
            self.call("request_rolls", segments=(head,))
        if self.draft.half_the_time():
            self.tick()
        self.outrun(range_id)
        self.call("put_cache", view=ViewOf(), unreachable=())
        self.produce()
        self.chance.choice((self.answer_fence, self.answer_fence, self.heal, self.refresh))()

    def guess(self) -> None:
        """Write to a head of which the frontend knows no end, and then fail to recover."""
        for range_id in self.draft.active_ranges()[:3]:
            self.write(range_id)
        self.call("open", **plain_options(self.draft.front.options), view=ViewOf())
        self.call("produce_plan", topic=self.draw_topic(), records=draw_records(self.chance))
        guessed = sorted(self.draft.front.guessed)
        self.draft.focus = self.draft.choose(guessed, self.draw_known_range())
        self.chance.choice((self.adopt, self.produce, self.answer_fence, self.recover, self.heal))()
        for range_id in guessed:
            self._seed(range_id, is_mute=True)

    def commit(self) -> None:
        """Commit a group's positions in some ranges of one topic."""
        first = self.draft.draw_active_range(FRONTEND)
        others = [each for each in self.draft.active_ranges() if each.topic == first.topic]
        ranges = [first, *(each for each in others if self.draft.half_the_time())]
        positions = self.draw_positions(ranges)
        group = self.chance.choice(GROUPS)
        self.call("commit_offset", group=group, topic=first.topic, positions=positions)

    def reshape(self) -> None:
        """Split or merge ranges whose heads are mostly closed, or delete a segment."""
        first = self.draft.draw_active_range(FRONTEND)
        second = self.buddy_of(first)
        if self.chance.randrange(4) == 0:
            self.call("delete_segment", segment=self.draft.draw_segment_id(FRONTEND))
            return
        for each in (first, second or first) if self.draft.mostly() else ():
            self.close_head(each)
        if second is None or self.draft.half_the_time():
            self.call("split_range", range=first)
        else:
            self.call("merge_ranges", first=first, second=second)

    def change_members(self) -> None:
        """Tell the frontend of other brokers, or other racks."""
        if self.draft.half_the_time():
            brokers = self.chance.sample(BROKERS, self.chance.randint(1, len(BROKERS)))
            self.call("set_brokers", brokers=tuple(brokers))
        else:
            self.call("set_broker_attributes", attributes=draw_racks(self.chance))

    def call_plainly(self) -> None:
        """Make a call whose arguments need no care."""
        op = self.chance.choice(PLAIN)
        self.call(op, **draw_arguments(self.draft, FRONTEND, op))


def is_refused(reply: object) -> bool:
    """Return whether a reply is an error."""
    return isinstance(reply, replies.Refusal)


Task = Callable[[Mover], None]
TASKS: Mapping[Task, int] = {
    Mover.produce: 8,
    Mover.read: 12,
    Mover.answer_fence: 5,
    Mover.refresh: 4,
    Mover.sleep: 4,
    Mover.recover: 4,
    Mover.heal: 4,
    Mover.tick: 4,
    Mover.ask_about_rolls: 3,
    Mover.adopt: 3,
    Mover.sweep: 3,
    Mover.reshape: 2,
    Mover.commit: 2,
    Mover.call_plainly: 1,
    Mover.refresh_slowly: 2,
    Mover.inherit: 4,
    Mover.fall_behind: 2,
    Mover.guess: 1,
    Mover.restart: 1,
    Mover.change_members: 1,
}
"""What the frontend may be asked to do, each with its weight."""


def drawn_moves(draft: Draft, count: int) -> list[Draft]:
    """Return up to `count` copies of a draft, each with another move of its profiles' calls.

    Mostly all have the same task. Otherwise the calls that run much code would always win.
    """
    tasks = draft.chance.choices([*TASKS], [*TASKS.values()], k=count)
    moved = []
    for task in tasks if draft.chance.randrange(3) == 0 else tasks[:1] * count:
        moved.append(draft.fork())
        Mover(moved[-1]).move(task)
    made = {
        it: {call.asked.operation.profile for call in it.calls[len(draft.calls) :]} for it in moved
    }
    return [each for each in moved if made[each] and made[each] <= draft.profiles]
