"""Says whether a run on the real servers has reached the trigger of a known bug.

A run without harm shows that a bug is gone only if the bug had its chance. For example, another
placement can turn the stopped primary of a schedule into a follower. So each function here asks for
the circumstances of one bug, and for nothing that a fix of that bug would change. The controls of
the stored schedules have to fail these tests.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import combinations, permutations

from malachi_model.checker.conform.servers.evidence import Evidence
from malachi_model.checker.conform.servers.history import History, Look, Page, Segment, Violation

PROBE_MS = 250
"""For how long a node waits for a probe's answer."""
CALL_MS = 5_000
"""For how long a call of a server waits by default."""


@dataclass(frozen=True)
class Played:
    """A traced run that has ended."""

    history: History
    looks: Mapping[str, Look]
    """What each node believed after the last move."""
    pages: Sequence[Page]
    """What the consumer was answered."""

    @property
    def whole(self) -> Evidence:
        """All that has happened to the topic's first range."""
        return Evidence(Violation("", "", self.history.events[-1]["time"], 0), self.history)

    def times_of(self, *move: str) -> list[int]:
        """Return when a move was made that begins with these words."""
        return [time for time, made in self.history.moves if made[: len(move)] == move]

    def primaries_at(self, *kinds: str) -> Iterator[Segment]:
        """Yield each segment whose primary a fault of these kinds has hit, as it was before."""
        return (it for node, it in self.segments_at(*kinds) if node == it.replicas[0])

    def segments_at(self, *kinds: str) -> Iterator[tuple[str, Segment]]:
        """Yield the node of each fault of these kinds, with each segment as it was before."""
        # In a traced run, an audit comes between a fault's move and the fault itself.
        events = iter(self.history.events)
        for event in events:
            if event["kind"] == "move" and event["move"][0] in kinds:
                audit = next(it for it in events if it["kind"] == "audit")
                yield from ((event["move"][1], Segment.of(it)) for it in audit["segments"])

    def lone_tails(self) -> list[Segment]:
        """Return each sealed segment whose primary had a record that no follower got."""
        ahead = Counter(
            segment.id
            for _, segment in self.whole.audited()
            if segment.end is None and len(_followers_behind(segment)) == len(segment.replicas) - 1
        )
        # One audit may have seen a batch that was still on its way.
        return [segment for _, segment in self.whole.seals() if ahead[segment.id] > 1]

    def cut_tails(self) -> list[Segment]:
        """Return those of them that were sealed below that record."""
        return [
            sealed
            for sealed in self.lone_tails()
            for _, segment in self.whole.audited()
            if segment.id == sealed.id
            and segment.end_at(self.whole.first_primary(sealed)) > (sealed.end or 0)
        ]

    def early_pages(self) -> Iterator[Page]:
        """Yield each page that a broker has answered before its first probe since a stall."""
        for page in self.pages:
            resumed = self.times_of("resume", page.node, "broker")
            if any(0 <= page.time - time < PROBE_MS for time in resumed):
                yield page

    def is_read_at(self, node: str) -> bool:
        """Return whether the schedule lets the consumer ask a node."""
        return bool(self.times_of("consume", node))


def _followers_behind(segment: Segment) -> list[str]:
    primary, *followers = segment.replicas
    return [node for node in followers if segment.end_at(node) < segment.end_at(primary)]


TRIGGERS: dict[str, Callable[[Played], bool]] = {}


def trigger(function: Callable[[Played], bool]) -> Callable[[Played], bool]:
    """Register a function under the name of its bug."""
    TRIGGERS[function.__name__.replace("_", "-")] = function
    return function


# Retention


@trigger
def gap_before_empty(run: Played) -> bool:
    """A segment was removed between an older one and an empty one."""
    return any(
        any(it.number < removed.number for it in command.audit)
        and any(it.length == 0 and it.start == removed.end for it in command.audit)
        for command, removed in run.whole.removals()
    )


@trigger
def expired_range(run: Played) -> bool:
    """Retention has been at work on a range without an active segment, and a node has restarted."""
    return any(
        all(it.end is not None for it in command.audit)
        and any(time >= command.time for time in run.times_of("restart"))
        for command, _ in run.whole.removals()
    )


@trigger
def forgotten_fence(run: Played) -> bool:
    """A primary has missed the seal and the removal of its segment."""
    return any(node == run.whole.first_primary(it) for node, it in run.whole.missed_removals())


@trigger
def stale_head(run: Played) -> bool:
    """A node that a producer had asked has missed a seal and a removal, and leads a later one."""
    return any(
        run.times_of("produce", node)
        and any(it.number > gone.number and it.replicas[0] == node for _, it in run.whole.audited())
        for node, gone in run.whole.missed_removals()
    )


@trigger
def refused_cursor(run: Played) -> bool:
    """An expiry has left only an active segment, whose primary was then read early."""
    return any(
        [(it.end, it.replicas[0]) for it in command.audit] == [(None, page.node)]
        for command, _ in run.whole.removals()
        for page in run.early_pages()
        if page.error in {None, "metadata_unavailable", "invalid_position"}
    )


# A primary that restarts


@trigger
def blank_primary(run: Played) -> bool:
    """The primary of an active segment with records has lost its disk."""
    return any(
        it.end is None and it.end_at(it.replicas[0]) > it.start for it in run.primaries_at("wipe")
    )


@trigger
def forked_tail(run: Played) -> bool:
    """A primary has restarted before it had flushed its first batch."""
    return run.whole.has_group_commit and any(
        it.end is None and it.end_at(it.replicas[0]) == it.start
        for it in run.primaries_at("restart", "kill")
    )


@trigger
def low_horizon(run: Played) -> bool:
    """A primary has restarted while one follower was behind, and the other was silent."""
    return any(
        segment.end is None
        and behind in _followers_behind(segment)
        and (run.times_of("stall", mute) or run.times_of("crash", mute))
        for segment in run.primaries_at("restart")
        for behind, mute in permutations(segment.replicas[1:], 2)
    )


@trigger
def horizon_wait(run: Played) -> bool:
    """A primary's broker has restarted with silent followers, and another node has sealed."""
    return any(
        all(run.times_of("stall", follower) for follower in active.replicas[1:])
        and active.id == sealed.id
        and command.sender != active.replicas[0]
        for active in run.primaries_at("kill")
        for command, sealed in run.whole.seals()
    )


# Records that no majority holds


@trigger
def counter_off_edge(run: Played) -> bool:
    """A failover has cut off a primary's lone record, or a roll has lost its link before a seal."""
    is_unsealed = any(
        it.end is None and run.times_of("roll", node) and run.times_of("drop", node, "cp")
        for node, it in run.segments_at("drop")
    )
    return is_unsealed or bool(run.cut_tails())


@trigger
def thin_tail(run: Played) -> bool:
    """A segment was rolled while only its primary had a record, and that primary has stopped."""
    rolled = {segment.id for segment in run.primaries_at("crash") if segment.end is not None}
    return any(segment.id in rolled for segment in run.lone_tails())


@trigger
def uncommitted_read(run: Played) -> bool:
    """A failover has overtaken a roll, and the consumer has asked the roll's node."""
    cut = {segment.id for segment in run.cut_tails()}
    return any(
        it.refusal and it.about and it.about.id in cut and run.is_read_at(it.sender)
        for it in run.history.commands
    )


@trigger
def refusal_horizon(run: Played) -> bool:
    """A fenced primary has refused a batch and served the consumer, before a failover's cut."""
    refusing = {it["node"] for it in run.history.events if it.get("error") == "sealed"}
    primaries = {run.whole.first_primary(segment) for segment in run.cut_tails()}
    return any(map(run.is_read_at, refusing & primaries))


# Healing and replication


@trigger
def first_source(run: Played) -> bool:
    """The primary of a sealed segment has stopped, while only the first follower was behind."""
    return any(
        it.end is not None and _followers_behind(it) == [it.replicas[1]]
        for it in run.primaries_at("crash")
    )


@trigger
def failed_spare(run: Played) -> bool:
    """Healing has taken a node off a set, and that node's copy was damaged."""
    return any(
        run.times_of("damage", node)
        for command in run.history.commands
        for after in command.changed
        if command.about
        for node in {*command.about.replicas} - {*after.replicas}
    )


@trigger
def scrubbed_copy(run: Played) -> bool:
    """A node has restarted while a follower's copy was short, and no other follower's was whole."""
    return any(
        segment.end is not None
        and all(segment.end_at(it) < segment.end for it in segment.replicas if it != node)
        for node, segment in run.segments_at("restart")
    )


@trigger
def dropped_replica(run: Played) -> bool:
    """A store had given up its copy while another node was down."""
    is_one_down = len(run.looks) < run.history.setup.nodes
    return is_one_down and any(look.failed for look in run.looks.values())


@trigger
def lagging_follower(run: Played) -> bool:
    """With group commit, one follower was behind when the other stopped."""
    return run.whole.has_group_commit and any(
        it.end is None and node in it.replicas[1:] and {*_followers_behind(it)} - {node}
        for node, it in run.segments_at("crash")
    )


@trigger
def lasting_partition(run: Played) -> bool:
    """Two nodes had given each other up when the network came back."""
    return any(
        one not in run.looks[other].members and other not in run.looks[one].members
        for one, other in combinations(run.looks, 2)
    )


@trigger
def damaged_head(run: Played) -> bool:
    """The primary's copy of an active segment was damaged, or a copy at a node that is cut off."""
    is_alone = any(
        node in it.copies and run.times_of("isolate", node)
        for node, it in run.segments_at("damage")
    )
    return is_alone or any(it.end is None and it.copies for it in run.primaries_at("damage-active"))


# Splits


def _early_readers(run: Played) -> Iterator[str]:
    """Yield each node that knew a child, and has answered for it early."""
    for page in run.early_pages():
        if page.range and page.error in {None, "metadata_unavailable"}:
            yield page.node


@trigger
def empty_before_last(run: Played) -> bool:
    """A node has restarted while two sealed segments had one start, and the range was split."""
    starts = Counter(it.start for _, it in run.segments_at("restart") if it.end is not None)
    is_split = any(it.name == "split_range" and not it.refusal for it in run.history.commands)
    return is_split and max(starts.values(), default=0) > 1


@trigger
def mute_ancestor(run: Played) -> bool:
    """A child was read early at a node that had restarted while the primary was silent."""
    return any(
        node != segment.replicas[0] and run.times_of("stall", segment.replicas[0], "store")
        for node, segment in run.segments_at("kill")
        if node in _early_readers(run)
    )


@trigger
def stale_end(run: Played) -> bool:
    """A child was read early at a node that had stalled during the parent's last record."""
    return any(
        record.acknowledged and record.acknowledged_by != node and record.acknowledged_at > stalled
        for node in _early_readers(run)
        for stalled in run.times_of("stall", node, "broker")
        for record in run.history.records.values()
        if record.place and not record.place.range
    )


@trigger
def split_ids(run: Played) -> bool:
    """Two nodes have split two ranges, and a client has appended at the second, all at one time."""
    splits = [it for it in run.history.commands if it.name == "split_range" and not it.refusal]
    return any(
        first.sender != second.sender
        and first.time == second.time
        and second.time in run.times_of("append", second.sender)
        for first, second in combinations(splits, 2)
    )


# Vnodes


@trigger
def boot_ring(run: Played) -> bool:
    """A broker has restarted alone, after the topic had left its vnode."""
    return bool(run.whole.brokers_with_an_old_ring())


@trigger
def unheard_ring(run: Played) -> bool:
    """The store has taken two rings during a split, and only the first answer has arrived."""
    written = Counter(it.time for it in run.history.commands if it.name == "advance")
    heard = Counter(it["time"] for it in run.history.events if it.get("label") == "advance.reply")
    return any(written[time] > heard[time] == 1 for time in run.times_of("split-vnode"))


@trigger
def unheard_split(run: Played) -> bool:
    """A node has fenced the topic for its move, and has not gossiped since."""
    return bool(run.whole.unheard_splits())


@trigger
def unprobed_range(run: Played) -> bool:
    """The consumer has asked a broker that had started without the topic."""
    return any(run.whole.has_started_blind(page.node) for page in run.pages)


@trigger
def reshard_crash(run: Played) -> bool:
    """The membership server was silent for longer than a call waits, after a split had begun."""
    return any(
        stalled <= asked < resumed - CALL_MS
        for node in run.history.setup.names
        for stalled in run.times_of("stall", node, "membership")
        for asked in run.times_of("split-vnode", node)
        for resumed in run.times_of("resume", node, "membership")
    )


@trigger
def unread_vnode(run: Played) -> bool:
    """A client has appended at the time at which the topic left its vnode."""
    moved = {it.time for it in run.history.commands if it.name == "extract_topic"}
    return not moved.isdisjoint(run.times_of("append"))


# Settings


def _is_overtaken(run: Played, setting: str) -> bool:
    """Return whether a change has timed out in a broker that stalled until a later one was done."""
    changes = [change for change in run.history.changes if change.setting == setting]
    return any(
        late.is_confirmed is False and newer.is_confirmed and not run.times_of("resume", late.node)
        for late, newer in combinations(changes, 2)
    )


@trigger
def late_binding(run: Played) -> bool:
    """A binding was overtaken."""
    return _is_overtaken(run, "policy")


@trigger
def late_message(run: Played) -> bool:
    """A commit was overtaken."""
    return _is_overtaken(run, "position")


@trigger
def stale_replay(run: Played) -> bool:
    """Two nodes have bound the topic, and the first has refreshed before any time had passed."""
    return any(
        own.is_confirmed
        and newer.is_confirmed
        and own.node != newer.node
        and {*run.times_of("bind", own.node)} & {*run.times_of("refresh", own.node)}
        for own, newer in combinations(run.history.changes, 2)
    )


@trigger
def partial_view(run: Played) -> bool:
    """A third node has rolled a segment as soon as that was open, and leads the next one."""
    commands = run.history.commands
    openings = [(it, it.changed[0]) for it in commands if it.changed and it.about is None]
    return any(
        (opening.time, first.id) == (seal.time, sealed.id)
        and seal.sender not in {opening.sender, first.replicas[0]}
        and (second.number, second.replicas[0]) == (first.number + 1, seal.sender)
        for (opening, first), (_, second) in combinations(openings, 2)
        for seal, sealed in run.whole.seals()
    )
