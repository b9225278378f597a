"""Defects in refreshes of the view, in the journal, and in recoveries, restarts and heals.

A refresh reads the control plane and then `install`s the result as the frontend's view. It then
replays the journal: the frontend's own recent commands, which the read may have missed. Each defect
gets the correct `rule` as its first argument.
"""

from collections.abc import Callable, Iterable
from typing import Any

from malachi_model.checker.bugs import trial_fixes
from malachi_model.checker.bugs.trial_fixes import move_behind_own_seal
from malachi_model.checker.defects.registering import change, defect
from malachi_model.checker.defects.rolling import Moving, with_counter
from malachi_model.reference import producing, refreshing, rolling, today, vnodes
from malachi_model.reference.calling import PendingRead
from malachi_model.reference.controlplane import active_segment
from malachi_model.reference.frontend import CommandFun, Frontend
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import Command, CommitOffset, Positions
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Failed, Ok, Refusal
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Group, Offset, RangeId, Sequence, TopicName, VnodeId

Commanded = tuple[Frontend, CommandReply]
Commanding = Callable[..., Commanded]
SUPERSEDED = "a_roll_is_dropped_exactly_when_it_is_superseded"
REPLAYED = "a_refresh_replays_what_was_commanded_since_the_read"
UNREAD = "an_unread_vnode_keeps_what_was_held"


@defect(
    "D04",
    rule="drop_stale_active_segments",
    scope="roll",
    steps=4,
    invariant="no_sealed_head_survives_a_refresh",
)
def stale_head_only_on_heal_node(original: Moving, front: Frontend) -> Frontend:
    """[RFR-12, RFR-30] A refresh keeps a cached active segment although it has been sealed."""
    return replace(original(front), heads=front.heads, offsets=front.offsets)


@defect(
    "D152",
    rule="drop_stale_active_segments",
    scope="expire-remembered",
    steps=9,
    invariant="no_sealed_head_survives_a_refresh",
)
def expired_head_kept(original: Moving, front: Frontend) -> Frontend:
    """[RFR-36] A refresh keeps an expired segment as the active one, although the view lists a
    later segment.
    """
    # This hides such cached segments from `original`, and puts them back afterwards.
    return today.keep_unlisted_heads(original, front)


@defect("D07", rule="drop_stale_active_segments", scope="age", steps=8, invariant=SUPERSEDED)
def roll_dropped_for_any_other_head(original: Moving, front: Frontend) -> Frontend:
    """[RFR-16] A refresh drops a pending roll when the view lists an earlier active segment."""
    dropped = original(front)
    for roll in rolling.due_rolls(dropped):
        listed = active_segment(metadata_of(dropped.view, roll.range_id.topic), roll.range_id)
        if listed is not None and listed[0] != roll.segment_id:
            dropped = rolling.drop_roll(dropped, roll)
    return dropped


@defect("D23", rule="drop_stale_active_segments", scope="age", steps=5, invariant=SUPERSEDED)
def roll_kept_forever(original: Moving, front: Frontend) -> Frontend:
    """[RFR-15] A refresh never drops a pending roll whose segment is not cached."""
    cached = {head.id for head in front.heads.values()}
    kept = {each: roll for each, roll in front.rolling.items() if roll.segment_id not in cached}
    dropped = original(front)
    return replace(dropped, rolling=dropped.rolling.update(kept))


@defect("D24", rule="drop_stale_active_segments", scope="age", steps=4, invariant=SUPERSEDED)
def roll_dropped_if_unseen(original: Moving, front: Frontend) -> Frontend:
    """[RFR-16] A refresh drops a pending roll whose segment is not in the view."""
    dropped = original(front)
    for roll in rolling.due_rolls(dropped):
        if roll.segment_id not in metadata_of(dropped.view, roll.range_id.topic).segments:
            dropped = rolling.drop_roll(dropped, roll)
    return dropped


@defect("D34", rule="replay_journal", scope="roll", steps=3, invariant=REPLAYED)
def no_replay(_: object, front: Frontend, _commands: Iterable[Command]) -> Frontend:
    """[RFR-8] A refresh does not reapply the commands that were sent during its read."""
    return front


@defect(
    "D35",
    rule="replay_journal",
    scope="journal",
    steps=4,
    invariant="what_the_read_can_take_survives_the_refresh",
)
def replay_stops(_: object, front: Frontend, commands: Iterable[Command]) -> Frontend:
    """[RFR-9] A refresh stops replaying its journal at the first refused command."""
    for command in commands:
        view, reply = vnodes.command(front.view, command)
        front = replace(front, view=view)
        if isinstance(reply, Refusal):
            break
    return front


@defect(
    "D36",
    rule="replay_journal",
    scope="journal",
    steps=4,
    invariant="a_refresh_commands_nothing",
    is_told_again=True,
)
def replay_writes(
    original: Moving, front: Frontend, commands: Iterable[Command], tell: CommandFun | None = None
) -> Frontend:
    """[RFR-8] A refresh sends the commands in its journal to the control plane again."""
    if tell is None:  # In some scopes, a refresh has no way to send a command.
        return original(front, commands)
    for command in commands:
        front = replace(front, view=tell(front.view, command)[0])
    return front


@defect(
    "D37",
    rule="replay_journal",
    scope="journal",
    steps=4,
    invariant="a_refresh_moves_no_position_back",
)
def replay_last_wins(original: Moving, front: Frontend, commands: Iterable[Command]) -> Frontend:
    """[RFR-10] A commit that a refresh replays overwrites a group's higher position."""
    # This applies each command as it is. The correct replay keeps the higher of two positions.
    return trial_fixes.replayed_as_it_is(original, front, commands)


@defect("D33", rule="put_cache", scope="refresh", steps=2, invariant=UNREAD)
def blank_vnode_installed(
    original: Moving, front: Frontend, view: View, _unread: Iterable[VnodeId] = ()
) -> Frontend:
    """[RFR-2] A refresh treats a vnode (metadata shard) that did not answer as empty."""
    # A silent vnode is empty in `view`. `original` keeps its old data only if it is listed as
    # unread.
    return original(front, view, ())


@defect("D146", rule="put_cache", scope="unread", steps=4, invariant=UNREAD)
def unread_positions_dropped(
    original: Moving, front: Frontend, view: View, unread: Iterable[VnodeId] = ()
) -> Frontend:
    """[RFR-2] A refresh loses the committed positions of a vnode that did not answer."""
    known = front.view.vnodes
    bare = {vnode: replace(known[vnode], committed=Map()) for vnode in unread if vnode in known}
    held = replace(front.view, vnodes=front.view.vnodes.update(bare))
    return original(replace(front, view=held), view, unread)


@defect(
    "D110",
    rule="put_cache",
    scope="journal",
    steps=3,
    invariant="a_refresh_with_nothing_to_replay_holds_what_it_read",
)
def read_not_installed(
    original: Moving, front: Frontend, _view: View, unread: Iterable[VnodeId] = ()
) -> Frontend:
    """[RFR-1] A refresh keeps the old view, and ignores what it read from the control plane."""
    return original(front, front.view, unread)


@defect("D134", rule="install", scope="roll", steps=3, invariant=REPLAYED)
def journal_replayed_first(original: Moving, front: Frontend, *given: object) -> Frontend:
    """[RFR-3] A refresh replays the journal on the old view, and then replaces that view."""
    taken, emptied = refreshing.take_journal(front)
    return original(refreshing.replay_journal(emptied, taken), *given)


@defect("D111", rule="install", scope="journal", steps=3, invariant="a_refresh_empties_the_journal")
def journal_replayed_twice(original: Moving, front: Frontend, *given: object) -> Frontend:
    """[RFR-7] A refresh replays the journal, but does not empty it afterwards."""
    return replace(original(front, *given), journal=front.journal)


@change(rule="install", scope="refresh", invariant=UNREAD)
def blank_while_journaled(
    original: Moving, front: Frontend, read: View | PendingRead, *given: object
) -> Frontend:
    """If the journal has commands, a refresh treats a vnode that did not answer as empty."""
    if front.journal and isinstance(read, PendingRead):
        read = replace(read, unread=frozenset[VnodeId]())
    return original(front, read, *given)


@change(
    rule="install", scope="roll", invariant="a_refresh_moves_the_counter_only_behind_a_sealed_head"
)
def refresh_moves_the_counter(
    original: Moving, front: Frontend, read: View | PendingRead, *given: object
) -> Frontend:
    """A refresh raises the offset counter to the end of the last sealed segment that it reads."""
    installed = original(front, read, *given)
    view = read.view if isinstance(read, PendingRead) else read
    for metadata in view.vnodes.values():
        for _, segment in sorted(metadata.segments.items()):
            edge = edge_of(segment)
            if edge is not None:
                installed = producing.raise_counter(installed, segment.range_id, edge)
    return installed


@change(rule="install", scope="renewing", invariant="f2_leaves_a_stale_head_at_last")
def read_thrown_away(original: Moving, front: Frontend, *given: object) -> Frontend:
    """A refresh keeps the old view as long as the frontend caches an active segment."""
    # `take_journal(front)[1]` is the frontend with an empty journal and its old view.
    return refreshing.take_journal(front)[1] if front.heads else original(front, *given)


@change(rule="install", scope="split-again", invariant="a_refused_reshape_can_be_tried_again")
def read_never(_: object, front: Frontend, *_given: object) -> Frontend:
    """A frontend reads the control plane, but never updates its view with the result."""
    # Only empty the journal: `take_journal` returns its commands and the frontend without them.
    return refreshing.take_journal(front)[1]


@defect(
    "D137",
    rule="still_to_install",
    scope="overlap",
    steps=4,
    invariant="a_read_that_began_earlier_is_given_up",
)
def older_read_installed(
    _: object, begun: tuple[PendingRead, ...], place: int
) -> tuple[PendingRead, ...]:
    """[RFR-4] An older read of the control plane replaces the view from a newer read."""
    # `begun` holds the pending reads, oldest first, and the one at `place` was just installed. The
    # correct rule also drops those before it.
    return begun[:place] + begun[place + 1 :]


@defect(
    "D38",
    rule="create_topic commit_offset",
    scope="journal",
    steps=1,
    invariant="the_journal_takes_what_changed_the_view",
)
def journal_keeps_failed(original: Commanding, front: Frontend, *given: object) -> Commanded:
    """[RFR-6] The frontend's journal keeps a command that was refused or not replied."""
    *before, tell = given
    assert callable(tell), "a call is given its command_fun last"
    sent: list[Command] = []

    def tell_and_record(view: View, command: Command) -> Any:  # noqa: ANN401 # what the control plane says
        sent.append(command)
        return tell(view, command)

    called, reply = original(front, *before, tell_and_record)
    if front.journal is None or called.journal != front.journal:
        return called, reply
    return replace(called, journal=(*front.journal, *sent)), reply


@defect(
    "D112",
    rule="commit_offset",
    scope="journal",
    steps=1,
    invariant="a_command_without_an_answer_leaves_the_view",
)
def silence_believed(
    call: Commanding, front: Frontend, group: Group, topic: TopicName, at: Positions, tell: object
) -> Commanded:
    """[RNG-40] A frontend applies a commit to its view although the commit got no reply."""
    called, reply = call(front, group, topic, at, tell)
    if not isinstance(reply, Failed):
        return called, reply
    done, _ = vnodes.command(front.view, CommitOffset(group, topic, at))
    return replace(called, view=done), reply


@defect("D29", rule="seed_range_state", scope="roll", steps=4, invariant="a_recovery_only_raises")
def seed_sets(
    original: Moving, front: Frontend, range_id: RangeId, end: Offset, floor: Sequence
) -> Frontend:
    """[RFR-20] A recovery sets the offset counter to the end that it learned, even if lower."""
    return with_counter(original(front, range_id, end, floor), range_id, end)


@defect(
    "D119",
    rule="seed_range_state",
    scope="recover",
    steps=4,
    invariant="a_recovery_learns_where_the_range_ends",
)
def recovery_not_kept(_: object, front: Frontend, *_given: object) -> Frontend:
    """[RFR-29] A restarted frontend learns where a range ends, but does not store the result."""
    return front


@defect(
    "D05",
    rule="is_recovering",
    scope="read",
    steps=4,
    invariant="a_page_with_room_has_read_to_the_known_end",
)
def no_seed_at_boot(_: object, _front: Frontend) -> bool:
    """[RFR-29] After reading the control plane, a frontend never asks where its ranges end."""
    return False


@change(
    rule="seed_range_state",
    scope="recovery",
    invariant="a_recovery_that_learns_the_end_ends_the_wait",
)
def recover_silently(original: Moving, front: Frontend, *given: object) -> Frontend:
    """A range stays marked as unrecovered after a recovery has learned where it ends."""
    return replace(original(front, *given), unrecovered=front.unrecovered)


@defect(
    "D31",
    rule="seed_unrecovered_range",
    scope="roll",
    steps=4,
    invariant="a_known_end_survives_a_mute_primary",
)
def probe_failure_takes_range(
    original: Moving, front: Frontend, range_id: RangeId, floor: Sequence
) -> Frontend:
    """[RFR-23] A frontend marks a range's known end as unknown if the primary does not answer."""
    seeded = original(front, range_id, floor)
    return replace(seeded, unrecovered=seeded.unrecovered | {range_id})


@defect(
    "D151",
    rule="seed_unrecovered_range",
    scope="roll",
    steps=5,
    invariant="an_unknown_end_is_admitted",
)
def plan_taken_for_an_end(original: Moving, front: Frontend, *given: object) -> Frontend:
    """[RFR-35] A frontend trusts a range's end that it only guessed from an unanswered batch."""
    # This clears `front.guessed`, the ranges whose counter is a guess, before it calls `original`.
    seeded: Frontend = today.treat_guess_as_end(original, front, *given)
    return seeded


@change(rule="seed_unrecovered_range", scope="roll", invariant="an_unknown_end_is_admitted")
def serve_unknown_end(original: Moving, front: Frontend, *given: object) -> Frontend:
    """A frontend does not mark a range's end as unknown when the primary does not answer."""
    return replace(original(front, *given), unrecovered=front.unrecovered)


@defect("D116", rule="restart", scope="recover", steps=2, invariant="a_restart_keeps_nothing")
def counter_survives(original: Moving, front: Frontend, view: View) -> Frontend:
    """[RFR-28] A restarted frontend keeps the offset counters that it had before the restart."""
    return replace(original(front, view), offsets=front.offsets)


@defect(
    "D121",
    rule="apply_heal_reply",
    scope="heal",
    steps=1,
    invariant="a_heal_is_answered_ok_only_if_every_command_took",
)
def heal_always_ok(original: Commanding, front: Frontend, *given: object) -> Commanded:
    """[HEA-6] A heal is answered with ok even if one of its commands failed."""
    return original(front, *given)[0], Ok()


@defect(
    "D47",
    rule="apply_heal_reply",
    scope="moves",
    steps=2,
    invariant="the_next_batch_goes_to_the_replicas_on_record",
)
def heal_skips_cache(original: Commanding, front: Frontend, *given: object) -> Commanded:
    """[HEA-2, HEA-29] A heal updates the frontend's view, but not its cached active segment."""
    healed, reply = original(front, *given)
    return replace(healed, heads=front.heads), reply


@defect(
    "D161",
    rule="apply_heal_reply",
    scope="repairs",
    steps=2,
    invariant="a_heal_is_answered_ok_only_if_every_command_took",
)
def heal_answers_last_error(
    original: Commanding, front: Frontend, commands: Iterable[Command], tell: CommandFun
) -> Commanded:
    """[HEA-6] A heal returns its last error instead of the first, which may be the cause."""
    answer: CommandReply = Ok()
    for command in commands:
        front, reply = original(front, (command,), tell)
        answer = answer if isinstance(reply, Ok) else reply
    return front, answer


@defect(
    "D162",
    rule="apply_heal_reply",
    scope="repairs",
    steps=1,
    invariant="a_heal_sends_every_command",
)
def heal_stops_at_an_error(
    original: Commanding, front: Frontend, commands: Iterable[Command], tell: CommandFun
) -> Commanded:
    """[HEA-1] After one command fails, a heal sends no more, not even for other segments."""
    # This passes the commands to `original` one at a time, and returns at the first failure.
    return move_behind_own_seal(original, front, commands, tell)
