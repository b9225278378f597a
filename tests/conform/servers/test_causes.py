"""How histories are judged, and that a known bug excuses a violation only with its own cause."""

from dataclasses import replace

import pytest

from malachi_model.checker.conform.servers import judging
from malachi_model.checker.conform.servers.causes import causes_of
from malachi_model.checker.conform.servers.history import (
    Change,
    Command,
    Consumer,
    History,
    Look,
    Page,
    Place,
    Record,
    Removal,
    Segment,
    Violation,
)
from malachi_model.checker.conform.servers.schedules import Setup
from malachi_model.reference.machine import invariants

NODES = ("n1", "n2", "n3")
ALL_ALIVE = dict.fromkeys(NODES, Look(NODES, ()))


def segment(*ends, length=None, number=0, start=0):
    """A segment on n1, n2 and n3, whose copies end at `ends`."""
    copies = {
        node: {offset: f"rec-{offset + 1}" for offset in range(start, end)}
        for node, end in zip(NODES, ends, strict=False)
    }
    return Segment(0, number, start, length, NODES, copies)


def record(number, offset):
    return Record(f"rec-{number}", "a", 0, (), False, Place(0, offset), "n1")


def history_of(*happenings, **fields):
    """A history of moves, events, audits and commands, one each millisecond."""
    history = History(Setup(), **fields)
    for time, happening in enumerate(happenings):
        match happening:
            case str():
                history.moves.append((time, tuple(happening.split())))
            case dict():
                history.events.append({**happening, "time": time})
            case Segment():
                history.audits.append((time, (happening,)))
            case Command():
                history.commands.append(replace(happening, time=time))
                history.audits.append((time, happening.audit))
    return history


def opening(opened):
    return Command(0, "n1", "register_segment", None, None, (opened,), (), {}, (opened,))


def seal(sealed):
    active = replace(sealed, length=None)
    return Command(0, "n1", "seal_segment", None, active, (sealed,), (), {}, (sealed,))


def removal(sealed):
    return Command(0, "n1", "delete_segment", None, sealed, (), (sealed,), {})


def violation(invariant, **fields):
    return Violation(invariant, "harm", 99, 0, **{"looks": ALL_ALIVE, **fields})


def hidden(horizon):
    page = Page(99, "n1", 0, (), None, (segment(),), {0: horizon})
    return violation("consumer_catches_up", record=record(2, 1), pages=(page,))


def unwritable(error, **fields):
    return violation("produce_succeeds", node="n2", error=error, **fields)


SPLIT = {"n1": Look(("n1",), ()), "n2": Look(("n2", "n3"), ())}
LIVE = {node: ALL_ALIVE[node] for node in ("n2", "n3")}
SEALED = segment(1, 1, 1, length=1)
EXPIRY = [opening(segment()), removal(SEALED)]
THIN = segment(3, 2, 2, number=1, start=1, length=2)
FORGOTTEN = violation("topic_stays_known", node="n2", looks={})
TIMEOUT = "{:timeout, {GenServer, :call, [Malachi.LogMembership, :topology, 5000]}}"
CRASH = violation("servers_stay_up", node="n2", server="Malachi.LogSplitCoordinator", error=TIMEOUT)
MISPLACED = violation("ranges_keep_to_their_keys")
REUSED = violation("offsets_are_unique", record=record(1, 0))


def command(name, sender="n1"):
    return Command(0, sender, name, None, None, (), (), {})


def refused(*view):
    return violation("reads_fail_only_for_a_cause", error="invalid_position", view=view)


def before_a_thin_tail(error):
    fields = {"record": record(1, 0), "error": error, "looks": LIVE, "audit": (THIN,)}
    return violation("new_consumer_catches_up", **fields)


def skipped_at(node):
    page = Page(99, node, 0, (), None, (segment(number=1, start=1),), {0: 1})
    return violation("keys_keep_their_order", record=record(1, 0), pages=(page,))


def unhealed(*ends):
    short = segment(*ends, length=2)
    return violation("healing_restores_copies", segment=short, looks=LIVE, audit=(short,))


def lost(*ends):
    now = segment(*ends, length=2)
    return violation("acknowledged_is_durable", record=record(1, 0), audit=(now,))


def relisting(*replicas):
    before = segment(2, 0, 2, length=2)
    after = replace(before, replicas=replicas)
    return Command(0, "n2", "set_segment_replicas", None, before, (after,), (), {})


def message(label, sender, receiver):
    return {"kind": "message", "label": label, "from": sender, "node": receiver}


UNLISTED = replace(lost(), audit=relisting("n3", "n2").changed)
FENCE, PING = command("begin_migration"), message("ping", "n1", "n2")
MIGRATING = replace(command("register_segment"), refusal="migrating")
SCRUB = message("verify_segment", "n2", "n1")
MOVED, RING, REST = command("extract_topic"), command("advance"), {"kind": "rest"}
BOOT, READY = ({"kind": kind, "node": "n2"} for kind in ("boot", "ready"))
CONFLICT = replace(RING, refusal="conflict")
NO_SEGMENT = replace(command("seal_segment", "n2"), refusal="no_such_segment")
CEDED = replace(NO_SEGMENT, refusal="migrating")
NO_PRIMARY = unwritable("connection_refused")
UNSPLIT = violation("split_succeeds", node="n2", error="fence_failed")
MISSED = [opening(segment()), seal(SEALED), removal(SEALED)]
LONG_FORGOTTEN = replace(FORGOTTEN, time=9_999)
SHORT_AT_N1 = replace(hidden(2), audit=(segment(1, 2, 2, length=2),))


def without_n3(*ends, failed):
    short = replace(segment(*ends, length=2), replicas=("n1", "n2"))
    looks = ALL_ALIVE | {"n3": Look(NODES, (), failed)}
    return violation("healing_restores_copies", segment=short, looks=looks)


def past_the_seal_at(node):
    page = Page(99, node, 0, ("rec-2",), None, (segment(),), {0: 2})
    return violation("delivered_is_final", record=record(2, 1), pages=(page,))


SEALED_PAGE = Page(99, "n1", 0, (), None, (segment(length=2),), {0: 2})
SHORT_AND_SEALED = replace(SHORT_AT_N1, pages=(SEALED_PAGE,))
TWO_SEALS = [seal(SEALED), seal(segment(number=1, start=1, length=1))]
CASES = {
    "an unseen seal raises the horizon": (past_the_seal_at("n1"), TWO_SEALS, ["partial-view"]),
    "the unseen seal is another node's": (past_the_seal_at("n2"), TWO_SEALS, []),
    "failed-spare": (without_n3(2, 2, failed=((0, 0),)), [], ["failed-spare"]),
    "the spare has not failed": (without_n3(2, 2, failed=((0, 1),)), [], []),
    "a replica is short too": (without_n3(2, 1, failed=((0, 0),)), [], []),
    "a stale head blocks a split": (UNSPLIT, [*MISSED, NO_SEGMENT], ["stale-head"]),
    "the split has sealed nothing": (UNSPLIT, MISSED, []),
    "damage before the seal is known": (SHORT_AT_N1, ["damage n1 2"], ["damaged-head"]),
    "damage at another node": (SHORT_AT_N1, ["damage n2 2"], []),
    "damage at a node that is alone": (
        SHORT_AND_SEALED,
        ["damage n1 2", "cut n1 n2", "crash n3"],
        ["damaged-head"],
    ),
    "a replica is within reach": (SHORT_AND_SEALED, ["damage n1 2", "cut n1 n2", "cut n2 n3"], []),
    "a replica is back": (
        SHORT_AND_SEALED,
        ["damage n1 2", "crash n2", "crash n3", "start n3"],
        [],
    ),
    "the links are mended": (SHORT_AND_SEALED, ["damage n1 2", "isolate n1", "mend"], []),
    "an unheard move": (LONG_FORGOTTEN, [FENCE, MOVED, RING, REST], ["unheard-split"]),
    "a new ring with the split still pending": (
        LONG_FORGOTTEN,
        [FENCE, MOVED, REST, command("advance", "n3")],
        ["unheard-split"],
    ),
    "a heard move": (LONG_FORGOTTEN, [RING, FENCE, PING, MOVED, REST], []),
    "an unheard move, and a new ring": (
        LONG_FORGOTTEN,
        [FENCE, MOVED, RING, REST, command("advance", "n3")],
        [],
    ),
    "low-horizon": (hidden(1), [segment(2, 2, 1), "restart n1", segment(2, 2, 1)], ["low-horizon"]),
    "no restart": (hidden(1), [segment(2, 2, 1), "restart n2", segment(2, 2, 1)], []),
    "no follower behind": (hidden(1), [segment(2, 2, 2), "restart n1", segment(2, 2, 2)], []),
    "below every follower": (hidden(0), [segment(2, 2, 1), "restart n1", segment(2, 2, 1)], []),
    "lasting-partition": (unwritable("x", looks=SPLIT), ["isolate n1"], ["lasting-partition"]),
    "split without a cut": (unwritable("x", looks=SPLIT), ["restart n1"], []),
    "cut without a split": (unwritable("x"), ["isolate n1"], []),
    "counter-off-edge": (
        unwritable("segment_overlap"),
        [seal(segment(2, 1, 1, length=1))],
        ["counter-off-edge"],
    ),
    "a refused batch without a break": (
        unwritable("segment_overlap"),
        [{"kind": "answer", "node": "n2", "error": "sealed"}, replace(seal(SEALED), sender="n2")],
        [],
    ),
    "no tail was cut": (unwritable("segment_overlap"), [seal(SEALED)], []),
    "another error": (unwritable("no_quorum"), [seal(segment(2, 1, 1, length=1))], []),
    "expired-range": (
        REUSED,
        [opening(segment()), removal(SEALED), "restart n1", opening(segment())],
        ["expired-range"],
    ),
    "opened at the edge": (
        REUSED,
        [opening(segment()), removal(SEALED), "restart n1", opening(segment(number=1, start=1))],
        [],
    ),
    "first-source": (unhealed(2, 1, 2), [seal(segment(2, 1, 2, length=2))], ["first-source"]),
    "a whole source": (unhealed(2, 2, 1), [seal(segment(2, 2, 1, length=2))], []),
    "thin-tail": (
        unhealed(2, 1, 1),
        [seal(segment(2, 1, 1, length=2))],
        ["thin-tail"],
    ),
    "a failed copy of a thin tail": (before_a_thin_tail("storage"), [seal(THIN)], ["thin-tail"]),
    "a page that reaches a thin tail": (
        before_a_thin_tail("unreachable"),
        [seal(THIN)],
        ["thin-tail"],
    ),
    "an empty page before it": (before_a_thin_tail(None), [seal(THIN)], []),
    "partial-view": (skipped_at("n1"), [seal(SEALED)], ["partial-view"]),
    "another node has sealed": (skipped_at("n2"), [seal(SEALED)], []),
    "an expiry before a recovery": (
        REUSED,
        [opening(segment()), seal(SEALED), removal(SEALED), opening(segment())],
        ["expired-range"],
    ),
    "an expiry long after the seal": (
        replace(REUSED, time=9_999),
        [opening(segment()), seal(SEALED), *[None] * 3_000, removal(SEALED), opening(segment())],
        [],
    ),
    "unread-vnode": (FORGOTTEN, [MOVED], ["unread-vnode"]),
    "no topic has moved": (FORGOTTEN, [command("begin_migration")], []),
    "still forgotten at rest": (replace(FORGOTTEN, time=9_999), [MOVED, REST], []),
    "unheard-ring": (FORGOTTEN, [MOVED, RING, CONFLICT], ["unheard-ring"]),
    "a ring has been written since": (
        replace(FORGOTTEN, time=9_999),
        [MOVED, CONFLICT, RING, REST],
        [],
    ),
    "cut off from a new ring": (
        replace(FORGOTTEN, looks=SPLIT, time=9_999),
        ["isolate n1", MOVED, REST],
        ["lasting-partition"],
    ),
    "cut off from no new ring": (replace(FORGOTTEN, looks=SPLIT), ["isolate n1"], []),
    "boot-ring": (FORGOTTEN, [MOVED, "kill n2 broker"], ["boot-ring"]),
    "boot-ring at rest": (unwritable("no_such_range"), [MOVED, "kill n2 broker"], ["boot-ring"]),
    "its healer asks the old vnode": (NO_PRIMARY, [MOVED, "kill n2 broker", CEDED], ["boot-ring"]),
    "another healer is refused": (NO_PRIMARY, [MOVED, "kill n1 broker", CEDED], []),
    "a later seal is taken": (NO_PRIMARY, [MOVED, "kill n2 broker", CEDED, seal(SEALED)], []),
    "killed before the move": (unwritable("no_such_range"), ["kill n2 broker", MOVED], []),
    "another broker": (unwritable("no_such_range"), [MOVED, "kill n1 broker"], []),
    "booted since": (unwritable("no_such_range"), [MOVED, BOOT, "kill n2 broker"], []),
    "booting during the move": (FORGOTTEN, [READY, BOOT, MOVED, READY], ["boot-ring"]),
    "unheard-split": (unwritable("migrating"), [FENCE, MIGRATING], ["unheard-split"]),
    "gossip has spread the split": (unwritable("migrating"), [FENCE, PING, MIGRATING], []),
    "the move has gone on": (unwritable("migrating"), [FENCE, MIGRATING, MOVED], []),
    "nothing was refused": (unwritable("no_quorum"), [FENCE], []),
    "scrubbed-copy": (lost(2, 0, 0), [seal(segment(2, 1, 0, length=2)), SCRUB], ["scrubbed-copy"]),
    "dropped-replica": (UNLISTED, [SCRUB, relisting("n3", "n2")], ["dropped-replica"]),
    "no repair has failed": (UNLISTED, [relisting("n3", "n2")], []),
    "the scrub came later": (UNLISTED, [relisting("n3", "n2"), SCRUB], []),
    "the failed copy is not last": (UNLISTED, [SCRUB, relisting("n2", "n3")], []),
    "no scrub": (lost(2, 0, 0), [seal(segment(2, 1, 0, length=2))], []),
    "a whole copy is gone": (lost(2, 0, 0), [seal(segment(2, 2, 0, length=2)), SCRUB], []),
    "every copy is gone": (lost(0, 0, 0), [seal(segment(2, 1, 0, length=2)), SCRUB], []),
    "reshard-crash": (CRASH, ["stall n2 membership"], ["reshard-crash"]),
    "another node has stalled": (CRASH, ["stall n1 membership"], []),
    "another server": (replace(CRASH, server="Malachi.LogBroker"), ["stall n2 membership"], []),
    "split-ids": (MISPLACED, [command("split_range"), command("split_range", "n2")], ["split-ids"]),
    "splits at one node": (MISPLACED, [command("split_range"), command("split_range")], []),
    "refused-cursor": (refused(segment(number=1, start=1)), EXPIRY, ["refused-cursor"]),
    "a sealed end is listed": (refused(SEALED, segment(number=1, start=1)), EXPIRY, []),
    "a crash": (violation("servers_stay_up", looks=SPLIT), ["isolate n1"], []),
}


@pytest.mark.parametrize("name", CASES)
def test_a_violation_needs_the_trigger_and_the_harm_of_a_bug(name):
    found, happenings, expected = CASES[name]

    assert causes_of(found, history_of(*happenings)) == expected


@pytest.mark.parametrize(("is_confirmed", "expected"), [(False, ["late-binding"]), (True, [])])
def test_only_a_binding_that_had_failed_may_undo_a_newer_one(is_confirmed, expected):
    changes = [Change("policy", "p001", "n2", is_confirmed), Change("policy", "p002", "n1", True)]
    landing = replace(removal(SEALED), removed=(), settings={"policy": "p001", "position": None})
    history = history_of(landing, changes=changes)

    ((undone, _),) = judging.undone_changes(history)

    assert undone is changes[1]
    assert causes_of(violation("confirmed_settings_stay", change=undone), history) == expected


@pytest.mark.parametrize(
    ("vnodes", "horizon", "happenings", "expected"),
    [
        (2, 0, ["kill n1 broker"], ["unprobed-range"]),
        (1, 0, ["kill n1 broker"], []),
        (2, 1, ["kill n1 broker"], []),
        (2, 0, ["kill n2 broker"], []),
    ],
)
def test_an_empty_page_needs_a_start_without_the_vnode(vnodes, horizon, happenings, expected):
    history = history_of(*happenings)
    history.setup = Setup(settings={"log_vnodes": vnodes})

    assert (
        causes_of(replace(hidden(horizon), invariant="own_writes_are_served"), history) == expected
    )
    assert causes_of(hidden(horizon), history) == []


@pytest.mark.parametrize(("node", "expected"), [("n1", ["unprobed-range"]), ("n2", [])])
def test_a_refused_position_needs_a_start_without_the_vnode(node, expected):
    history = history_of(f"kill {node} broker")
    history.setup = Setup(settings={"log_vnodes": 2})

    assert causes_of(replace(refused(segment()), node="n1"), history) == expected


@pytest.mark.parametrize(
    ("has_group_commit", "node", "end", "expected"),
    [
        (True, "n2", "2", ["counter-off-edge"]),
        (True, "n2", "1", []),
        (True, "n1", "2", []),
        (False, "n2", "2", []),
    ],
)
def test_a_probe_explains_a_counter_only_past_the_seal(has_group_commit, node, end, expected):
    history = history_of(message("durable_end.reply", "n3", node) | {"text": end}, seal(SEALED))
    history.setup = Setup(settings={"replication_group_commit": has_group_commit})

    assert causes_of(unwritable("segment_overlap"), history) == expected


@pytest.mark.parametrize(("opened_at", "expected"), [(2, False), (4, True)])
def test_a_late_record_is_forgotten_unless_its_segment_was_listed_again(opened_at, expected):
    late = replace(record(2, 1), acknowledged_at=3)
    happenings = [*EXPIRY, None, None, None, segment(2, 2, 2)]
    happenings[opened_at] = opening(segment())
    history = history_of(*happenings, records={late.value: late})

    causes = causes_of(violation("consumer_catches_up", record=late), history)

    assert ("forgotten-fence" in causes) == expected


@pytest.mark.parametrize(
    ("kinds", "expected"),
    [
        ("boot command ready", ["boot-ring"]),
        ("command boot ready", []),
        ("boot ready command", []),
        ("boot command ready boot ready", []),
    ],
)
def test_within_a_millisecond_the_order_of_a_boot_and_a_new_ring_decides(kinds, expected):
    history = history_of(MOVED, REST)
    fields = {"time": 0, "node": "n2", "name": "advance"}
    history.events += ({"kind": kind} | fields for kind in kinds.split())

    assert causes_of(LONG_FORGOTTEN, history) == expected


@pytest.mark.parametrize(("length", "expected"), [(1, ["refusal-horizon"]), (2, [])])
def test_a_refused_cursor_is_explained_only_if_its_record_lies_past_the_seal(length, expected):
    last = replace(record(2, 1), delivered=Place(0, 1))
    refusal = {"kind": "answer", "node": "n1", "error": "sealed"}
    history = history_of(refusal, seal(segment(length=length)), records={last.value: last})
    page = Page(1, "n1", 0, (last.value,), None, (segment(),), {0: 2})

    assert causes_of(replace(refused(), cursor_page=page), history) == expected


def test_a_known_crash_does_not_hide_that_of_another_server():
    assert CRASH.subject != replace(CRASH, server="Malachi.LogBroker").subject


def not_durable(history):
    state = judging.with_disks(judging.state_of(history, Consumer("c")), history)
    found = judging.violations(invariants.acknowledged_is_durable, state, history)
    return sorted(harmed.value for harmed, _ in found)


def test_each_record_that_violates_an_invariant_is_a_violation_of_its_own():
    records = {it.value: it for it in (record(1, 0), record(2, 1), record(3, 2))}

    assert not_durable(history_of(segment(3, 1, 1), records=records)) == ["rec-2", "rec-3"]


def test_a_bad_disk_counts_with_what_it_had():
    records = {"rec-1": record(1, 0)}
    spoiled = (segment(1),)

    assert not_durable(history_of(segment(0, 1, 0), records=records, spoiled=spoiled)) == []
    assert not_durable(history_of(segment(0, 0, 0), records=records, spoiled=spoiled)) == ["rec-1"]


def test_a_later_record_at_a_removed_offset_has_not_expired():
    records = {it.value: it for it in (record(1, 0), record(2, 0))}

    history = history_of(records=records, removals=[Removal(0, range(1), sent=1)])

    assert history.expired() == {"rec-1"}


def described(**fields):
    return {"range": 0, "number": 0, "start": 0, "length": None, "replicas": NODES, **fields}


def note(history, name, *, time=0, changed=(), removed=(), ranges=(0,)):
    event = {"name": name, "time": time, "sender": "n1", "refusal": None, "about": None}
    listed = {"changed": changed, "removed": removed, "starts": dict.fromkeys(ranges, 0)}
    history.note_command(event | listed | {"settings": {}})


@pytest.mark.parametrize(
    ("settings", "name", "ranges", "expected"),
    [
        ({"retention_max_age_ms": 100}, "delete_segment", [0], {"rec-1"}),
        ({"retention_max_age_ms": 101}, "delete_segment", [0], set()),
        ({}, "delete_segment", [0], set()),
        ({}, "retire_topic", [], {"rec-1"}),
        ({}, "extract_topic", [], set()),
    ],
    ids=["old enough", "too young", "no limit", "a deleted topic", "a topic that a split loses"],
)
def test_a_removal_excuses_a_record_only_if_it_was_due(settings, name, ranges, expected):
    history = History(Setup(settings=settings), records={"rec-1": record(1, 0)})
    note(history, "seal_segment", changed=[described(length=1)])

    note(history, name, time=100, removed=[described(length=1)], ranges=ranges)

    assert history.expired() == expected


REFUSAL = {"error": "invalid_position", "segments": [described()]}


@pytest.mark.parametrize(
    ("answer", "moves", "expected"),
    [
        ({"ranges": []}, [], ["topic_stays_known"]),
        ({"ranges": []}, ["delete n1"], []),
        ({"ranges": [0]}, [], []),
        (REFUSAL, [], ["reads_fail_only_for_a_cause"]),
        (REFUSAL | {"node": "n2"}, [], []),
        (REFUSAL | {"segments": []}, [], []),
        ({"block": [8, 16], "keys": {"rec-1": 8, "rec-2": 15}}, [], []),
        ({"block": [8, 16], "keys": {"rec-1": 7}}, [], ["ranges_keep_to_their_keys"]),
        ({"block": [4, 8], "keys": {"rec-1": 8}}, [], ["ranges_keep_to_their_keys"]),
    ],
)
def test_one_answer_can_be_a_violation(answer, moves, expected):
    history = history_of(*moves)
    note(history, "register_segment", changed=[described()])

    found = judging.harms_of_answer({"node": "n1"} | answer, history)

    assert [invariant for invariant, _ in found] == expected


@pytest.mark.parametrize(("kinds", "count"), [("command request", 1), ("request command", 0)])
def test_a_view_is_not_current_if_a_command_came_after_the_request(kinds, count):
    history = history_of(*({"kind": kind, "id": 1} for kind in kinds.split()))
    note(history, "register_segment", changed=[described()])
    answer = {"node": "n1", "id": 1, "error": "invalid_position", "segments": [described()]}

    assert len([*judging.harms_of_answer(answer, history)]) == count


@pytest.mark.parametrize(("sealer", "expected"), [("n2", ["counter-off-edge"]), ("n1", [])])
def test_a_lost_seal_explains_a_counter_only_at_its_own_node(sealer, expected):
    history = history_of("drop n2 cp", replace(seal(SEALED), sender=sealer))
    history.events.append({"kind": "answer", "node": "n2", "error": "sealed", "time": 0})

    assert causes_of(unwritable("segment_overlap"), history) == expected


def test_each_seal_beyond_all_copies_is_a_violation_of_its_own():
    held, short = segment(2, 1, 1, length=2), segment(3, 3, 2, number=1, start=2, length=2)

    found = judging.unheld_segments(History(Setup(), audits=[(0, (held, short))]))

    assert [it for it, _ in found] == [short]
