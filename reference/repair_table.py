"""What each repair consists of: which functions of `repairs.py` it puts around which rules.

For example, `keep-topics` has the changes `{"put_cache": repairs.put_cache_by_topic}`. With that
repair, a call of `put_cache(front, ...)` becomes `put_cache_by_topic(put_cache, front, ...)`.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial, wraps
from inspect import signature
from typing import Any

from malachi_model.reference import healing, producing, ranges, repairs, rolling
from malachi_model.reference.calling import PendingRead
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View

_Function = Callable[..., Any]
Changes = Mapping[str, object]
"""Maps a rule's name to a function that wraps the rule, or to another value that replaces it."""

READS = ("read", "read_consume", "stream_history", "read_history")
PRODUCES = ("produce", "produce_plan")
_COMMANDING_CALLS: Mapping[str, _Function] = {
    "create_topic": ranges.create_topic,
    "split_range": ranges.split_range,
    "merge_ranges": ranges.merge_ranges,
    "delete_segment": ranges.delete_segment,
    "commit_offset": ranges.commit_offset,
    "bind_topic_policy": ranges.bind_topic_policy,
    "produce": producing.produce,
    "produce_plan": producing.produce_plan,
    "record_fence": rolling.record_fence,
    "record_seal": rolling.record_seal,
    "apply_heal_reply": healing.apply_heal_reply,
}
COMMANDING = {
    name: [*signature(call).parameters].index("command_fun") - 1
    for name, call in _COMMANDING_CALLS.items()
}
"""All calls that send commands and return a reply, each with the index of its `command_fun`."""
DROPPING = (*PRODUCES, "create_topic", "split_range", "merge_ranges", "record_fence", "record_seal")
"""The calls that lose their view update if they fail after sending a command."""


@dataclass(frozen=True, slots=True)
class Repair:
    """A named change to the protocol that closes a bug."""

    name: str
    rule_id: str
    changes: Changes
    """Maps a rule's name to its replacement, which receives the original function first."""
    needs: tuple[str, ...] = ()
    """The other repairs that this repair needs in order to be safe or to have an effect."""


def ignoring_original(function: _Function) -> _Function:
    """Wrap `function` to drop its first argument, the original rule that it replaces."""

    @wraps(function)
    def replacement(_documented: object, *given: object) -> object:
        return function(*given)

    return replacement


def _bind_command_index(place: int, function: _Function) -> _Function:
    """Bind a repair's first argument to `place`, the index of the call's `command_fun`."""
    return wraps(function)(partial(function, place))


def _repaired_install(
    install: _Function, front: Frontend, read: View | PendingRead, *tell: object
) -> object:
    """Install a snapshot, except for topics that the frontend has updated since the read.

    Like the original rule, this accepts a plain `View` as well as a `PendingRead`.
    """
    pending = PendingRead(read) if isinstance(read, View) else read
    return repairs.install_keeping_newer(lambda *given: install(*given, *tell), front, pending)


def _heal_and_journal(heal: _Function, front: Frontend, *given: object) -> Frontend:
    """Run `apply_heal`, also journaling successful commands that leave the view unchanged."""
    # The repair wraps calls that return (frontend, reply), so add a dummy reply and drop it again.
    at = COMMANDING["apply_heal_reply"]
    return repairs.journal_each_success(at, lambda *it: (heal(*it), None), front, *given)[0]


REPAIRS: Mapping[str, Repair] = {
    each.name: each
    for each in (
        Repair(
            "fetch-topic",
            "REP-1",
            {
                "bring": ignoring_original(repairs.fetch_topic),
                **{
                    name: _bind_command_index(COMMANDING[name], repairs.keep_what_came)
                    for name in DROPPING
                },
            },
        ),
        Repair(
            "no-replay",
            "REP-2",
            {
                "install": _repaired_install,
                "replay_journal": ignoring_original(repairs.replay_nothing),
                **{
                    name: _bind_command_index(at, repairs.journal_each_success)
                    for name, at in COMMANDING.items()
                },
                "apply_heal": _heal_and_journal,
            },
            needs=("fetch-topic",),
        ),
        Repair("keep-topics", "REP-3", {"put_cache": repairs.put_cache_by_topic}),
        Repair(
            "open-at-edge",
            "REP-4",
            dict.fromkeys(PRODUCES, repairs.produce_at_the_edge),
            needs=("fetch-topic",),
        ),
        Repair(
            "pass-closed",
            "REP-5",
            {
                "forget_sealed": repairs.note_refusal,
                "produce": repairs.produce_noting_refusals,
                "produce_plan": repairs.produce_past_the_closed,
            },
            needs=("fetch-topic", "open-at-edge"),
        ),
        Repair(
            "read-horizon",
            "REP-6",
            {
                "adopt_offsets": repairs.adopt_and_mark,
                "produce": repairs.produce_and_mark,
                "seed_range_state": repairs.seed_and_mark,
                "seed_unrecovered_range": repairs.await_the_mark,
                "recovered_end": ignoring_original(repairs.durable_end),
                **dict.fromkeys(READS, repairs.read_to_the_horizon),
            },
        ),
        Repair(
            "steady-horizon",
            "REP-7",
            dict.fromkeys(READS, repairs.read_to_the_mark),
            needs=("read-horizon",),
        ),
        Repair(
            "known-ends",
            "REP-8",
            dict.fromkeys(READS, repairs.read_to_known_ends),
            needs=("fetch-topic",),
        ),
        Repair("any-replica", "REP-9", dict.fromkeys(READS, repairs.read_from_any_replica)),
        Repair("keep-edge", "REP-10", {"command": repairs.keep_the_edge}, needs=("fetch-topic",)),
        Repair(
            "new-range-ids",
            "REP-11",
            {"command": repairs.give_new_range_ids},
            needs=("fetch-topic",),
        ),
        Repair(
            "commit-upward", "REP-12", {"command": repairs.commit_upward}, needs=("fetch-topic",)
        ),
        Repair(
            "fixed-head",
            "REP-13",
            {"command": repairs.fix_the_replicas_of_heads},
            needs=("fetch-topic", "listed-replicas"),
        ),
        Repair(
            "listed-replicas", "REP-14", {"apply_heal_reply": repairs.heal_to_the_listed_replicas}
        ),
        Repair(
            "expected-replicas",
            "REP-15",
            {
                "apply_heal_reply": repairs.heal_naming_the_old_set,
                "send_failover": repairs.name_before_sending,
                "command": repairs.replace_only_the_expected,
                "is_as_planned": ignoring_original(repairs.is_as_planned),
            },
            needs=("fetch-topic",),
        ),
        Repair(
            "fence-primary", "REP-16", {"is_shut": ignoring_original(repairs.is_follower_fenced)}
        ),
        Repair(
            "enough-fences",
            "REP-17",
            {
                "may_fence": ignoring_original(repairs.are_enough),
                "failover_candidates": repairs.failover_without_a_majority,
                "failover_plan": ignoring_original(repairs.failover_with_enough),
            },
        ),
        Repair(
            "keep-latch", "REP-18", {"remove": ignoring_original(repairs.remove_but_keep_the_latch)}
        ),
        Repair("orphan-sweep", "REP-19", {"orphans": ignoring_original(repairs.orphans)}),
        Repair(
            "write-back",
            "REP-20",
            {
                "may_seal": ignoring_original(repairs.may_seal),
                "confirmed_end": ignoring_original(repairs.confirmed_end),
            },
        ),
        Repair(
            "confirm-end",
            "REP-21",
            {
                "confirmed_end": ignoring_original(repairs.confirmed_end),
                "durable_mark": ignoring_original(repairs.durable_end),
                "followers_behind": ignoring_original(repairs.followers_behind),
                "is_in_doubt": ignoring_original(repairs.is_in_doubt),
            },
            needs=("read-horizon",),
        ),
        Repair(
            "topic-versions",
            "REP-22",
            {
                "count_version": ignoring_original(repairs.count_version),
                "is_outdated": ignoring_original(repairs.is_outdated),
            },
        ),
        Repair(
            "numbered-removals",
            "REP-23",
            {
                "with_move": ignoring_original(repairs.with_move),
                "may_clear": ignoring_original(repairs.may_clear),
            },
            needs=("expected-replicas",),
        ),
        Repair(
            "wipe-first",
            "REP-24",
            {"is_name_free": ignoring_original(repairs.is_name_free)},
            needs=("keep-latch", "topic-versions"),
        ),
        Repair(
            "full-sets", "REP-25", {"keep_sets_full": ignoring_original(repairs.keep_sets_full)}
        ),
    )
}
"""All repairs, in the order in which they are wrapped around a rule: the first is innermost."""
