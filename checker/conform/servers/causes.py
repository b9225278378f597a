"""Recognises the known bugs of Malachi by their causes.

Each function says whether one violation is the work of one bug. It asks for the bug's trigger in
the trace, and for harm of the kind and in the place that the trigger explains. Keep each narrow,
because it excuses violations.
"""

from collections.abc import Callable
from itertools import combinations, dropwhile

from malachi_model.checker.conform.servers.evidence import Evidence
from malachi_model.checker.conform.servers.history import History, Place, Violation
from malachi_model.checker.conform.servers.judging import HEALING_RESTORES_COPIES, SERVERS_STAY_UP

UNREAD = {"consumer_catches_up", "new_consumer_catches_up", "new_record_is_read"}
HIDDEN = {*UNREAD, "own_writes_are_served"}
SKIPPED = {*HIDDEN, "keys_keep_their_order"}
"""A consumer has not got a record. It may have gone past it."""
UNWRITABLE = "produce_succeeds"
BLOCKED = {
    *UNREAD,
    UNWRITABLE,
    HEALING_RESTORES_COPIES,
    "owed_roll_blocks_nothing",
    "split_succeeds",
}
"""At rest, something that needs the control plane does not get done."""
DURABLE = "acknowledged_is_durable"
FAILED_READ = "reads_fail_only_for_a_cause"
FORGOTTEN = "topic_stays_known"
UNDONE = "confirmed_settings_stay"
BREAKS = {"drop", "blip", "cut", "isolate"}
RECOVERY_MS = 2_200
CRASHES = {"reshard-crash"}
"""Only these bugs explain the crash of a server."""

CAUSES: dict[str, Callable[[Evidence], bool]] = {}


def cause(function: Callable[[Evidence], bool]) -> Callable[[Evidence], bool]:
    """Register a function under the name of its bug."""
    CAUSES[function.__name__.replace("_", "-")] = function
    return function


def causes_of(violation: Violation, history: History) -> list[str]:
    """Return the known bugs that explain a violation of a traced run, the most specific first."""
    evidence, is_crash = Evidence(violation, history), violation.invariant == SERVERS_STAY_UP
    bugs = (bug for bug in CAUSES if (bug in CRASHES) == is_crash)
    return [bug for bug in bugs if CAUSES[bug](evidence)]


# Retention


@cause
def expired_range(seen: Evidence) -> bool:
    """A node has opened a range without segments below the end of one that had expired."""
    if seen.violation.change:
        return False
    for removal, expired in seen.removals():
        # Without a fault, every node has recovered a sealed end within two refreshes.
        sealed_at = (command.time for command, it in seen.seals() if it.id == expired.id)
        if not seen.history.has_move() and removal.time > min(sealed_at, default=0) + RECOVERY_MS:
            continue
        for command in seen.commands():
            listed = [it for it in command.audit if it.range == expired.range]
            is_only = len(listed) == 1 and command.changed and command.about is None
            if is_only and command.time >= removal.time and command.name == "register_segment":
                opened = command.changed[0]
                if opened.start < (expired.end or 0) or opened.number <= expired.number:
                    return True
    return False


@cause
def forgotten_fence(seen: Evidence) -> bool:
    """A primary has acknowledged a record in a segment that had been sealed and removed."""
    for removal, segment in seen.removals():
        primary = seen.first_primary(segment)
        stored = {
            (other.id, value)
            for time, other in seen.audited()
            if time >= removal.time
            for copy in other.copies.values()
            for value in copy.values()
        }
        for record in seen.history.records.values():
            is_late = record.acknowledged_by == primary and record.acknowledged_at >= removal.time
            # A segment that takes the same id later finds the record in the old files.
            listed = seen.listed_at(record.acknowledged_at)
            is_stored = any((it.id, record.value) in stored for it in listed)
            if is_late and not is_stored and record.acknowledged == seen.place:
                return True
    return False


@cause
def stale_head(seen: Evidence) -> bool:
    """A node has missed a seal and the expiry, and still uses that segment."""
    violation = seen.violation
    if (violation.invariant, violation.error) == ("split_succeeds", "fence_failed"):
        refusals = [it for it in seen.commands() if it.refusal == "no_such_segment"]
        sealers = {it.sender for it in refusals if it.name == "seal_segment"}
        return violation.node in sealers & {node for node, _ in seen.missed_removals()}
    if violation.invariant not in {*HIDDEN, UNWRITABLE}:
        return False
    for node, segment in seen.missed_removals():
        if violation.error in {"moved", "connection_refused"}:
            return True
        # The old primary goes on answering by itself, even if another node leads by now.
        if node == seen.first_primary(segment) == (seen.page.node if seen.page else violation.node):
            return True
    return False


@cause
def gap_before_empty(seen: Evidence) -> bool:
    """A consumer stops at removed offsets, after which the next segment is empty."""
    page, place = seen.page, seen.place
    if seen.violation.invariant not in HIDDEN or page is None or page.error or place is None:
        return False
    return any(
        empty.length == 0
        and 0 < empty.start <= place.offset
        and not any(it.covers(Place(empty.range, empty.start - 1)) for it in page.view)
        for empty in page.view
    )


@cause
def refused_cursor(seen: Evidence) -> bool:
    """A node lists only an active segment, after an expiry, and refuses a cursor at its start."""
    violation = seen.violation
    if (violation.invariant, violation.error) != (FAILED_READ, "invalid_position"):
        return False
    is_only_active = all(it.end is None and it.start for it in violation.view)
    return bool(violation.view) and is_only_active and any(seen.removals())


# A primary that restarts


def _is_behind_its_followers(seen: Evidence, losses: Callable[[str], list[int]]) -> bool:
    """Return whether a primary has lacked a follower's record, after one of its node's losses."""
    place, harmed = seen.place, seen.violation.segment
    for command in seen.commands():
        for opened in command.changed:
            is_harmed = opened.start <= place.offset if place else harmed and harmed.id == opened.id
            primary = opened.replicas[0]
            lost_at = [time for time in losses(primary) if time >= command.time]
            if opened.end is not None or not is_harmed or not lost_at:
                continue
            for time, segment in seen.audited():
                own = segment.copies.get(primary, {}).items()
                is_behind = any(not copy.items() <= own for copy in segment.copies.values())
                if segment.id == opened.id and time >= min(lost_at) and is_behind:
                    return True
    return False


@cause
def blank_primary(seen: Evidence) -> bool:
    """A primary has come back without its copy, and has kept its segment."""
    moves = seen.history.moves
    return _is_behind_its_followers(
        seen, lambda node: [time for time, move in moves if move == ("wipe", node)]
    )


@cause
def forked_tail(seen: Evidence) -> bool:
    """With group commit, a primary has come back without a batch that it had pushed."""
    return seen.has_group_commit and _is_behind_its_followers(
        seen, lambda node: seen.restarts(node, "store")
    )


@cause
def low_horizon(seen: Evidence) -> bool:
    """A restarted primary serves only as far as a follower that is behind."""
    page, place = seen.page, seen.place
    if seen.violation.invariant not in HIDDEN or page is None or page.error or place is None:
        return False
    horizon = page.ends.get(place.range, 0)
    restarts = seen.restarts(page.node, "broker")
    return horizon <= place.offset and any(
        time >= min(restarts, default=time + 1)
        and segment.end is None
        and segment.replicas[0] == page.node
        and segment.end_at(page.node) > place.offset
        and any(segment.end_at(follower) == horizon for follower in segment.replicas[1:])
        for time, segment in seen.audited()
    )


@cause
def horizon_wait(seen: Evidence) -> bool:
    """A restarted primary still waits for the read horizon of a segment that has been sealed."""
    violation = seen.violation
    if violation.invariant not in UNREAD or violation.error != "metadata_unavailable":
        return False
    return any(
        command.about is not None
        and command.about.replicas[0] == violation.node
        and any(time <= command.time for time in seen.restarts(violation.node, "broker"))
        for command, _ in seen.seals()
    )


# Records that no majority holds


@cause
def uncommitted_read(seen: Evidence) -> bool:
    """A node has served a segment up to the end in its own seal, which had been refused."""
    return any(
        believed.end is not None
        and any(
            it.sender == page.node and it.refusal and it.about and it.about.id == real.id
            for it in seen.commands()
        )
        for page, believed, real in seen.pages_past_a_seal()
    )


@cause
def refusal_horizon(seen: Evidence) -> bool:
    """A node has served an active segment up to the end that a fence had answered to a batch."""
    refusals = [it for it in seen.history.events if it.get("error") == "sealed"]
    return any(
        believed.end is None
        and any(it["node"] == page.node and it["time"] <= page.time for it in refusals)
        for page, believed, _ in seen.pages_past_a_seal()
    )


@cause
def counter_off_edge(seen: Evidence) -> bool:
    """A node opens segments at its own counter, after a seal has cut off a primary's tail."""
    if (seen.violation.invariant, seen.violation.error) != (UNWRITABLE, "segment_overlap"):
        return False
    # A seal that gets no reply also leaves the counter behind a batch that the fence refuses.
    own, events = seen.violation.node, seen.history.events
    refused_at = {it["time"] for it in events if it.get("error") == "sealed" and it["node"] == own}
    broken_at = {time for time, move in seen.history.moves if move[0] in BREAKS}
    sealed_at = [command.time for command, _ in seen.seals() if command.sender == own]
    if any(time < max(sealed_at, default=0) for time in refused_at & broken_at):
        return True
    ends = {segment.id: segment.end or 0 for _, segment in seen.seals()}
    # With group commit, a probe also counts the records that are on no disk yet.
    probes = [it["text"] for it in seen.messages("durable_end.reply") if it["node"] == own]
    probed = max((int(it) for it in probes if it.isdecimal()), default=0)
    if seen.has_group_commit and probed > max(ends.values(), default=probed):
        return True
    return any(
        segment.id in ends and segment.end_at(node) > ends[segment.id]
        for _, segment in seen.audited()
        for node in segment.copies
    )


@cause
def thin_tail(seen: Evidence) -> bool:
    """A segment was sealed at an end that no majority held, and its holders are gone."""
    violation = seen.violation
    for _, sealed in seen.seals():
        end = sealed.end or 0
        holders = [node for node in sealed.replicas if sealed.end_at(node) >= end]
        now = next((it for it in violation.audit if it.id == sealed.id), None)
        if now is None or 2 * len(holders) > len(sealed.replicas):
            continue
        is_unreadable = all(now.end_at(node) < end for node in violation.looks)
        # A page that reaches such a segment fails as a whole, with the records before it.
        has_failed = violation.error in {"sealed_segment_unreadable", "storage", "unreachable"}
        is_behind = seen.place and sealed.start <= seen.place.offset
        is_blocked = violation.invariant in UNREAD and (is_behind or has_failed)
        is_unhealed = violation.segment is not None and violation.segment.id == sealed.id
        if is_unreadable and (is_blocked or is_unhealed):
            return True
    return False


# Healing and replication


@cause
def first_source(seen: Evidence) -> bool:
    """Healing replaces a dead replica only from the first live one, whose copy is short."""
    segment = seen.violation.segment
    if seen.violation.invariant != HEALING_RESTORES_COPIES or segment is None:
        return False
    live = [node for node in segment.replicas if node in seen.violation.looks]
    is_whole = [segment.end_at(node) >= (segment.end or 0) for node in live]
    return len(live) < seen.history.replicas and any(is_whole) and not is_whole[0]


@cause
def failed_spare(seen: Evidence) -> bool:
    """A former replica has a copy that has failed, and healing has not got past that node."""
    segment = seen.violation.segment
    if seen.violation.invariant != HEALING_RESTORES_COPIES or segment is None:
        return False
    looks = seen.violation.looks
    live = [node for node in segment.replicas if node in looks]
    spares = looks.keys() - {*segment.replicas}
    return (
        0 < len(live) < seen.history.replicas
        and all(segment.end_at(node) >= (segment.end or 0) for node in live)
        and any(segment.id in looks[node].failed for node in spares)
    )


@cause
def scrubbed_copy(seen: Evidence) -> bool:
    """A scrub has asked for a source, and its node no longer has a record of its short copy."""
    violation, place = seen.violation, seen.place
    if violation.invariant != DURABLE or place is None:
        return False
    now = next((it for it in violation.audit if it.covers(place)), None)
    holders = [node for node in now.copies if place.offset in now.copies[node]] if now else []
    return bool(holders) and any(
        sealed.covers(place) and place.offset < sealed.end_at(node) < (sealed.end or 0)
        for _, sealed in seen.seals()
        for node in seen.scrubbing_nodes().difference(holders)
    )


@cause
def dropped_replica(seen: Evidence) -> bool:
    """A set has lost a holder of the record, and has kept a node that a scrub left without it."""
    violation, place = seen.violation, seen.place
    if violation.invariant not in {DURABLE, "delivered_is_final"} or place is None:
        return False
    now = next((it for it in violation.audit if it.covers(place)), None)
    if now is None or now.end is None:
        return False
    holders = {node for node, copy in now.copies.items() if place.offset in copy}
    return any(
        len(after.replicas) < len(command.about.replicas)
        and after.replicas[-1] in seen.scrubbing_nodes(command.time) - holders
        and holders & {*command.about.replicas} - {*after.replicas, *now.replicas}
        for command in seen.commands()
        for after in command.changed
        if command.about and after.id == now.id
    )


@cause
def lagging_follower(seen: Evidence) -> bool:
    """With group commit, each catch-up misses the batch that the primary has not flushed yet."""
    violation = seen.violation
    if not seen.has_group_commit or (violation.invariant, violation.error) != (
        UNWRITABLE,
        "no_quorum",
    ):
        return False
    return any(
        segment.end is None and segment.end_at(follower) == segment.end_at(segment.replicas[0]) - 1
        for segment in violation.audit
        for follower in segment.replicas[1:]
        if follower in violation.looks
    )


@cause
def lasting_partition(seen: Evidence) -> bool:
    """Two nodes have taken each other for dead while they were apart, and never ask again."""
    violation, looks = seen.violation, seen.violation.looks
    # Only gossip brings a new ring.
    has_old_ring = violation.invariant == FORGOTTEN and seen.has_moved_its_topic
    if not (has_old_ring or violation.invariant in {*UNREAD, UNWRITABLE, HEALING_RESTORES_COPIES}):
        return False
    return seen.has_move("cut", "isolate", "hold", "mute", "freeze", "stall") and any(
        one not in looks[other].members and other not in looks[one].members
        for one, other in combinations(looks, 2)
        if not has_old_ring or violation.node in {one, other}
    )


@cause
def partial_view(seen: Evidence) -> bool:
    """A node has sealed a segment that its view lacks, and has sent a consumer past its records."""
    # If its view has the segment before as active, it serves that up to the new seal's end.
    for page, believed, _ in seen.pages_past_a_seal():
        own = [it for command, it in seen.seals() if command.sender == page.node]
        unseen = [it for it in own if all(it.id != other.id for other in page.view)]
        if believed.end is None and any(it.end == page.ends.get(it.range) for it in unseen):
            return True
    place = seen.place
    if seen.violation.invariant not in SKIPPED or place is None:
        return False
    return any(
        page.node == command.sender
        and page.time >= command.time
        and min((it.number for it in page.view), default=0) > sealed.number
        for command, sealed in seen.seals()
        for page in seen.violation.pages
        if sealed.range == place.range and place.offset < (sealed.end or 0) and not page.error
    )


# Splits


def _parent_ends(seen: Evidence) -> list[tuple[int, bool, str]]:
    """Return each too early end at which a child's consumer has left the parent, and its node.

    With it comes whether an empty segment begins there.
    """
    place = seen.place
    if seen.violation.invariant not in SKIPPED or place is None or place.range:
        return []
    return [
        (end, any(it.length == 0 and it.start == end for it in page.view), page.node)
        for page in seen.violation.pages
        if page.range and page.view and not page.error
        if (end := page.ends.get(0, 0)) <= place.offset
    ]


@cause
def empty_before_last(seen: Evidence) -> bool:
    """A restarted node takes an empty segment for the parent's last, which has the same start."""
    ends = _parent_ends(seen)
    return any(is_empty and seen.restarts(node, "broker") for _, is_empty, node in ends)


@cause
def mute_ancestor(seen: Evidence) -> bool:
    """A restarted node has not recovered the parent's end, and takes 0 for it."""
    ends = _parent_ends(seen)
    return any(
        not end and not is_empty and seen.restarts(node, "broker") for end, is_empty, node in ends
    )


@cause
def stale_end(seen: Evidence) -> bool:
    """A node takes its own outdated counter for the end of the parent."""
    ends = _parent_ends(seen)
    return any(
        end or not seen.restarts(node, "broker") for end, is_empty, node in ends if not is_empty
    )


@cause
def split_ids(seen: Evidence) -> bool:
    """Two nodes have split two ranges, and the second has stored a record in the first's child."""
    senders = {it.sender for it in seen.commands() if it.name == "split_range" and not it.refusal}
    return seen.violation.invariant == "ranges_keep_to_their_keys" and len(senders) > 1


# Vnodes


def _is_denied(seen: Evidence) -> bool:
    violation = seen.violation
    return violation.invariant == FORGOTTEN or violation.error in {"no_such_range", "no_such_topic"}


@cause
def boot_ring(seen: Evidence) -> bool:
    """A broker with the ring before a reshard denies the topic, or heals it at its old vnode."""
    nodes = seen.brokers_with_an_old_ring()
    latest = [it for it in seen.commands() if it.name in {"seal_segment", "set_segment_replicas"}]
    is_stuck = any(it.sender in nodes and it.refusal == "migrating" for it in latest[-1:])
    is_blocked = is_stuck and seen.violation.invariant in BLOCKED
    return is_blocked or (_is_denied(seen) and seen.violation.node in nodes)


@cause
def unheard_ring(seen: Evidence) -> bool:
    """A node denies the topic, while the store has a new ring and refuses to complete the split."""
    settled_at = seen.violation.time - RECOVERY_MS
    writes = [it for it in seen.commands() if it.name == "advance"]
    # A write that the store takes ends the bug, as soon as gossip has spread it.
    latest = [it for it in writes if it.refusal or it.time < settled_at][-1:]
    is_stuck = any(it.refusal == "conflict" for it in latest)
    return _is_denied(seen) and seen.has_moved_its_topic and is_stuck


@cause
def unread_vnode(seen: Evidence) -> bool:
    """Before the rest, a node has dropped the topic from its cache, since the topic has moved."""
    rest = (it["time"] + RECOVERY_MS for it in seen.history.events if it["kind"] == "rest")
    is_early = all(seen.violation.time <= time for time in rest)
    is_passing = is_early and not (boot_ring(seen) or unheard_ring(seen))
    return seen.violation.invariant == FORGOTTEN and seen.has_moved_its_topic and is_passing


@cause
def unheard_split(seen: Evidence) -> bool:
    """No other node had heard of a move in time, so the topic is still fenced, or not found."""
    commands = seen.commands()
    steps = [it for it in commands if it.name.endswith("_migration") or it.name == "extract_topic"]
    if _is_denied(seen) and seen.has_moved_its_topic:
        mover, settled_at = steps[-1].sender, seen.violation.time - RECOVERY_MS
        later = dropwhile(lambda it: it is not steps[-1], commands)
        writes = [it for it in later if it.name == "advance" and not it.refusal]
        # Once the mover has completed the split, any other node's write of the ring spreads that.
        writers = {it.sender for it in writes if it.time < settled_at}
        is_spread = mover in writers and len(writers) > 1
        return not is_spread and any(fence.sender == mover for fence in seen.unheard_splits())
    return (
        seen.violation.invariant in BLOCKED
        and any(it.refusal == "migrating" for it in commands)
        and any(fence is steps[-1] for fence in seen.unheard_splits())
    )


@cause
def unprobed_range(seen: Evidence) -> bool:
    """A broker that has started without the topic serves nothing of its active segment."""
    page, violation = seen.page, seen.violation
    if (violation.invariant, violation.error) == (FAILED_READ, "invalid_position"):
        has_active = any(it.end is None for it in violation.view)
        return has_active and seen.has_started_blind(violation.node)
    if violation.invariant != "own_writes_are_served" or page is None:
        return False
    starts = [it.start for it in page.view if it.end is None]
    return page.ends.get(page.range) in {0, *starts} and seen.has_started_blind(page.node)


@cause
def reshard_crash(seen: Evidence) -> bool:
    """The coordinator of vnode splits has waited in vain for its node's stalled membership."""
    violation = seen.violation
    is_timeout = (violation.error or "").startswith(
        "{:timeout, {GenServer, :call, [Malachi.LogMembership,"
    )
    is_stalled = any(it == ("stall", violation.node, "membership") for _, it in seen.history.moves)
    return violation.server == "Malachi.LogSplitCoordinator" and is_timeout and is_stalled


# Settings


def _is_undone_by_a_late_change(seen: Evidence, setting: str) -> bool:
    change = seen.violation.change
    if seen.violation.invariant != UNDONE or change is None or change.setting != setting:
        return False
    stored = seen.history.commands[-1].settings[setting]
    return any(it.value == stored and it.is_confirmed is False for it in seen.history.changes)


@cause
def late_binding(seen: Evidence) -> bool:
    """A binding that had timed out has landed after a confirmed one."""
    return _is_undone_by_a_late_change(seen, "policy")


@cause
def late_message(seen: Evidence) -> bool:
    """A commit that had timed out has landed after a confirmed one."""
    return _is_undone_by_a_late_change(seen, "position")


@cause
def stale_replay(seen: Evidence) -> bool:
    """A refresh has replayed a node's own change over a newer one from another node."""
    if seen.violation.invariant != "a_refresh_brings_the_settings":
        return False
    changes, node = seen.history.changes, seen.violation.node
    return any(
        own.node == node != newer.node and own.setting == newer.setting
        for own, newer in combinations(changes, 2)
    )


@cause
def damaged_head(seen: Evidence) -> bool:
    """A node answers an empty page at a damaged record, of which it asks for no other copy."""
    page, place = seen.page, seen.place
    if seen.violation.invariant not in HIDDEN or page is None or page.error or place is None:
        return False
    damages = {("damage", page.node), ("damage-active", page.node)}
    # It reads a sealed segment from any replica to which it is connected.
    alone = {
        it.id
        for it in page.view
        if it.covers(place)
        and (it.end is None or seen.nodes_apart_from(page.node) >= {*it.replicas} - {page.node})
    }
    return any(move[:2] in damages for _, move in seen.history.moves) and any(
        segment.id in alone and segment.end_at(page.node) <= place.offset
        for segment in seen.violation.audit
    )
