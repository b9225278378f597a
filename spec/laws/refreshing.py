"""The invariants of refreshing: what a frontend keeps and drops when it installs newer metadata.

A *refresh* reads the control plane, and installs the result later. For example, f1 reads, then
seals a segment, and then installs the read, in which that segment is still active. So that the seal
is not forgotten, f1 keeps its commands in a *journal*, and replays them on the read. A *recovery*
then asks the primary where the range ends. It is *mute* if the primary does not answer.

- A `Listing` has the (id, segment) pairs that the control plane or a view lists, oldest first.
- A range's *head* is its active segment. The *edge* of a sealed segment is its end offset.
- `Seen` is one frontend's state for one range: the next offset (`counter`), the number of the next
  segment (`sequence`), the cached `head`, the pending roll (`owed`), the unanswered fence
  (`awaited`), and the `listing` in its *view*, which is its cached copy of the metadata.
- A `Catalog` has the metadata of each vnode (a shard of the control plane). `whole` merges them.
- `Known` is a frontend's state for all ranges: its view (`catalog`), its heads and its journal.
- `Viewed` is a read: its `catalog`, the `unread` vnodes, and the commands sent `since` it began.
- `Asked` is a call of a frontend: its (command, reply) pairs in `heard`, and its own `reply`.

`@after` names the steps after which an invariant is checked; without it, the invariant is about
states. `@where` gives its precondition. A docstring begins with the id of the rule, and may end
with ids from `spec/properties.md`. `@tempting` marks a plausible claim that Malachi violates, which
is kept to show a known bug.
"""

from malachi_model.spec.commands import Command, CommitOffset, RegisterSegment, SealSegment
from malachi_model.spec.premises import after, everywhere, tempting, where
from malachi_model.spec.replies import CommandReply, NoSuchTopic, Ok, Refusal
from malachi_model.spec.truth import (
    Asked,
    Catalog,
    Known,
    Listing,
    Seen,
    Viewed,
    edge_of,
    edge_shown,
    entry_of,
    is_sealed_in,
    whole,
)
from malachi_model.spec.vocabulary import START, Roll, State, TopicName
from malachi_model.spec.words import asked_for, last_words, rank_of, shows, to_survive


@after("a refresh alone")
@where(
    "an active segment is cached",
    lambda before, after: before.head is not None or after.head is not None,
)
def no_sealed_head_survives_a_refresh(before: Seen, after: Seen) -> bool:
    """[RFR-12] A refresh drops exactly the stale heads, and continues at any known edge. (S22)"""
    if before.head is None:
        return after.head is None
    if after.is_retired and not is_sealed_in(after.listing, before.head.id):  # RFR-13
        # The range takes no more records, but the view has no edge to which the counter could move.
        return after.head is None and after.counter == before.counter
    # The view shows where the head ended if it lists it as sealed, or lists only later segments.
    edge = edge_shown(after.listing, before.head.id)
    if edge is None:
        return after.head == before.head and after.counter == before.counter
    return after.head is None and after.counter == edge


@after("a refresh")
@where("a roll is pending", lambda before, after: before.owed is not None or after.owed is not None)
def a_roll_is_dropped_exactly_when_it_is_superseded(before: Seen, after: Seen) -> bool:
    """[RFR-15] A refresh drops a pending roll exactly if its segment is listed closed. (S22)"""
    if before.owed is None:
        return after.owed is None
    head = before.head
    is_of_head = head is not None and head.id == before.owed.segment_id and not after.is_retired
    # If the view shows where the cached head ended, the head is dropped, and its roll with it.
    if is_of_head and edge_shown(after.listing, before.owed.segment_id) is not None:
        return after.owed is None
    return after.owed == (None if is_superseded(after.listing, before.owed) else before.owed)


@after("a recovery", "a mute recovery")
@everywhere
def a_recovery_only_raises(before: Seen, after: Seen) -> bool:
    """[RFR-20] A recovery lowers neither the counter nor the sequence. (S9)"""
    return after.next_offset >= before.next_offset and (after.sequence or 0) >= (
        before.sequence or 0
    )


@after("a recovery")
@everywhere
def a_recovery_that_learns_the_end_ends_the_wait(after: Seen) -> bool:
    """[RFR-21] A range counts as recovered once a recovery has learned its end. (S20, P6)"""
    return after.is_recovered


@after("a mute recovery")
@where("the end was known", lambda before, _: has_learned(before) and before.is_recovered)
def a_known_end_survives_a_mute_primary(before: Seen, after: Seen) -> bool:
    """[RFR-23] A frontend keeps a known end when the primary does not answer a recovery. (S20)"""
    is_known = has_learned(before) and before.is_recovered
    return not is_known or (after.is_recovered and after.counter == before.counter)


@after("a mute recovery")
@where("no counter was held, or only a guess", lambda before, _: not has_learned(before))
def an_unknown_end_is_admitted(before: Seen, after: Seen) -> bool:
    """[RFR-22] If the primary is silent, a range with no known end is unrecovered. (S18, S20)"""
    if has_learned(before):
        return True
    return not after.is_recovered and after.next_offset == before.next_offset


@after("a refresh")
@where(
    "the read could take the oldest journaled command",
    lambda read, before, _: bool(before.journal) and is_taken(read, before.journal[0]),
)
def a_refresh_replays_what_was_commanded_since_the_read(
    read: Listing, before: Seen, after: Seen
) -> bool:
    """[RFR-8] A refresh replays the oldest journaled command, if it applies to the read. (S21)"""
    return not (before.journal and is_taken(read, before.journal[0])) or is_kept(
        before.journal[0], after.listing
    )


@after("a command")
@everywhere
def a_command_brings_the_control_planes_own_view(
    before: Seen, after: Seen, listing: Listing
) -> bool:
    """[RNG-42] After a command, the view lists its old segments or the control plane's. (S21)"""
    return after.listing in (before.listing, listing)


@tempting
@where("the view lists a segment", lambda seen, _: bool(seen.listing))
def a_view_holds_only_what_the_control_plane_said(seen: Seen, listing: Listing) -> bool:
    """[RNG-42] A view may be old, but lists each segment as the control plane once did. (S21)

    Tempting and false: a journal keeps commands that were refused or came second, and their
    replay can succeed on an older read.
    """
    for segment_id, segment in seen.listing:
        truth = entry_of(listing, segment_id)
        if truth is None or truth.start_offset != segment.start_offset:
            return False
        if truth.state is State.ACTIVE and truth.replica_set != segment.replica_set:
            return False
        if segment.state is State.SEALED and edge_of(segment) != edge_of(truth):
            return False
    return True


@tempting
@after("a recovery")
@where(
    "the last segment that is known of is listed as sealed",
    lambda after: (
        after.head is None
        and bool(after.listing)
        and edge_of(after.listing[-1][1]) is not None
        and (after.sequence or 0) <= after.listing[-1][0].seq + 1
    ),
)
def a_recovered_frontend_stands_at_the_edge(after: Seen) -> bool:
    """[ROL-4] After a recovery, a frontend without a head counts from the last edge. (S1, P2)

    Tempting and false: a refusal names the end of one copy, which a failover may have sealed
    lower, at the end of the others. No refresh takes the counter down again once the head is
    dropped, and every registration of this frontend overlaps.
    """
    if after.head is not None or not after.listing:
        return True
    last, segment = after.listing[-1]
    edge = edge_of(segment)
    # A higher sequence shows that the frontend knows of a segment that its view lacks.
    knows_more = (after.sequence or 0) > last.seq + 1
    return edge is None or knows_more or after.counter == edge


@tempting
@after("a refresh")
@where("the view listed a segment", lambda before, _: bool(before.listing))
def a_refresh_never_takes_the_view_back(before: Seen, after: Seen) -> bool:
    """[RFR-8] A refresh removes no segment from the view, and reopens no sealed one. (S21)

    Tempting and false: the reply to an own command brings what others did since the read, and
    the journal does not.
    """
    return all(
        (now := entry_of(after.listing, segment_id)) is not None
        and (segment.state is State.ACTIVE or now.state is State.SEALED)
        for segment_id, segment in before.listing
    )


def has_learned(seen: Seen) -> bool:
    """Whether a frontend holds a counter that is more than a guess."""
    return seen.counter is not None and not seen.is_guessed


def is_superseded(listing: Listing, roll: Roll) -> bool:
    """Whether a listing shows a roll's segment as sealed, or a later segment as active."""
    segment = entry_of(listing, roll.segment_id)
    if segment is not None and segment.state is State.SEALED:
        return True
    return any(
        each.state is State.ACTIVE and segment_id.seq > roll.segment_id.seq
        for segment_id, each in listing
    )


def is_taken(read: Listing, command: Command) -> bool:
    """Whether a command seals a segment that a read lists, or registers one where it lists none."""
    match command:
        case SealSegment(segment_id):
            return entry_of(read, segment_id) is not None
        case RegisterSegment():
            return not read
        case _:
            return False


def is_kept(command: Command, after: Listing) -> bool:
    """Whether a listing shows the effect of a seal or a registration. Other commands pass."""
    match command:
        case SealSegment(segment_id):
            return is_sealed_in(after, segment_id)
        case RegisterSegment(_, segment_id):
            return entry_of(after, segment_id) is not None
        case _:
            return True


@after("a refresh")
@where(
    "something was held of a vnode that did not answer",
    lambda before, read, _: any(
        before.catalog[each].topics or before.catalog[each].committed
        for each in read.unread
        if each in before.catalog
    ),
)
def an_unread_vnode_keeps_what_was_held(before: Known, read: Viewed, after: Known) -> bool:
    """[RFR-2] A refresh keeps the topics and groups of a vnode that did not answer. (S18, S21)"""
    return all(
        set(before.catalog[vnode].topics) <= set(after.catalog[vnode].topics)
        and set(before.catalog[vnode].committed) <= set(after.catalog[vnode].committed)
        for vnode in read.unread
        if vnode in before.catalog
    )


@after("a refresh")
@where("the journal was empty", lambda before, *_: not before.journal)
def a_refresh_with_nothing_to_replay_holds_what_it_read(
    before: Known, read: Viewed, after: Known
) -> bool:
    """[RFR-1] With an empty journal, each vnode is as read, or unchanged if it was silent. (S21)"""
    return bool(before.journal) or all(
        after.catalog[vnode] == (before if vnode in read.unread else read).catalog[vnode]
        for vnode in after.catalog
        if vnode in before.catalog or vnode not in read.unread
    )


@tempting
@after("a refresh")
@where("nothing was commanded since the read began", lambda read, _: not read.since)
def a_refresh_holds_what_it_read_but_for_later_commands(read: Viewed, after: Known) -> bool:
    """[RFR-1] Where nothing was commanded since the read began, the view is what was read. (S21)

    Tempting and false: the journal reaches back to the last refresh and not to the beginning of
    the read, so older commands are done again over what others made of them.
    """
    return bool(read.since) or all(
        after.catalog[vnode] == shard
        for vnode, shard in read.catalog.items()
        if vnode not in read.unread
    )


@after("a refresh")
@where(
    "the read can take a journaled command",
    lambda before, read, _: any(True for _ in to_survive(before, read)),
)
def what_the_read_can_take_survives_the_refresh(before: Known, read: Viewed, after: Known) -> bool:
    """[RFR-8] A refresh keeps the last journaled command on each subject, if replayable. (S21)"""
    # A subject is what a command sets, such as one topic's policy or one segment's replicas.
    view = whole(after.catalog)
    return all(shows(view, command) for command in to_survive(before, read))


@tempting
@after("a refresh")
@where("something was commanded since the read began", lambda read, _: bool(read.since))
def what_was_commanded_since_the_read_survives_the_refresh(read: Viewed, after: Known) -> bool:
    """[RFR-8] After a refresh, the view shows what its frontend did since the read began. (S21)

    Tempting and false: a command may rest on what others did since the read began. The reply to it
    showed that, the read does not, and the replay is refused. And one that only repeated what
    others had done changed no view and is not in the journal.
    """
    view = whole(after.catalog)
    return all(shows(view, command) for command in last_words(read.since))


@after("a refresh")
@where(
    "a position was read or committed",
    lambda read, _: any(positions for _, positions in asked_for(read)),
)
def a_refresh_moves_no_position_back(read: Viewed, after: Known) -> bool:
    """[RFR-33] After a refresh, no position is below the one read or last committed since. (S31)"""
    committed = whole(after.catalog).committed
    # `asked_for` gives the positions that were read or committed since, by (group, topic).
    return all(
        range_id in committed.get(key, {})
        and rank_of(committed[key][range_id]) >= rank_of(position)
        for key, positions in asked_for(read)
        for range_id, position in positions.items()
    )


@after("a refresh")
@everywhere
def a_refresh_commands_nothing(before: Catalog | None, after: Catalog | None) -> bool:
    """[RFR-8] A refresh replays the journal without changing the control plane. (S21)"""
    return before == after


@after("a refresh")
@everywhere
def a_refresh_empties_the_journal(after: Known) -> bool:
    """[RFR-7] The journal is empty after a refresh, so no command is replayed twice. (S35)"""
    return not after.journal


@after("a call", "an unanswered call")
@everywhere
def the_journal_takes_what_changed_the_view(before: Known, asked: Asked, after: Known) -> bool:
    """[RFR-6] A call journals exactly the commands whose reply changed the view, in order. (S35)

    Each command counts separately, even if a later one of the same call undoes its change.
    """
    # None means that the frontend keeps no journal, which a call must not change.
    if before.journal is None or after.journal is None:
        return after.journal is before.journal
    return after.journal == (*before.journal, *asked.news)


@after("a call")
@everywhere
def a_command_changes_the_view_only_by_its_answer(
    before: Known, after: Known, plane: Catalog
) -> bool:
    """[RNG-42] After a call, the view is unchanged or equals the control plane's state. (S21)"""
    return after.catalog in (before.catalog, plane)


@after("an unanswered call")
@everywhere
def a_command_without_an_answer_leaves_the_view(before: Known, after: Known) -> bool:
    """[RNG-40] An unanswered command leaves the view unchanged, even if it was applied. (S21)"""
    return after.catalog == before.catalog


@tempting
@after("a call")
@where(
    "every command was refused",
    lambda _, asked, __: all(isinstance(reply, Refusal) for _, reply in asked.heard),
)
def a_refused_command_leaves_the_view(before: Known, asked: Asked, after: Known) -> bool:
    """[RNG-3] A call whose commands were all refused leaves the view unchanged. (S21)

    Tempting and false in the mode `raft`: whatever the log answers, the caller applies the command
    to its own view, and on an old view the command may succeed.
    """
    is_refused = all(isinstance(reply, Refusal) for _, reply in asked.heard)
    return not is_refused or after.catalog == before.catalog


@tempting
@after("a heal")
@where(
    "every command was refused or got no reply, and an active segment is cached",
    lambda _, asked, after: (
        bool(after.heads) and all(isinstance(reply, Refusal) for _, reply in asked.heard)
    ),
)
def a_command_that_did_not_take_moves_no_head(before: Known, asked: Asked, after: Known) -> bool:
    """[HEA-2] If all commands of a heal fail, each head still cached is unchanged. (S21, S23)

    Tempting and false: the cached head follows `set_segment_replicas` whatever it was answered,
    also where it was not answered at all.
    """
    is_done = any(not isinstance(reply, Refusal) for _, reply in asked.heard)
    return is_done or all(head == before.heads[range_id] for range_id, head in after.heads.items())


@after("a heal")
@everywhere
def a_heal_is_answered_ok_only_if_every_command_took(asked: Asked) -> bool:
    """[HEA-6] A heal returns the first refusal of its commands, or `ok` if there is none. (S24)"""
    failed = [reply for _, reply in asked.heard if isinstance(reply, Refusal)]
    return asked.reply == (failed[0] if failed else Ok())


@after("a heal")
@everywhere
def a_heal_sends_every_command(asked: Asked, commands: tuple[Command, ...]) -> bool:
    """[HEA-1] A heal sends all its commands in order, even after one has failed. (S24)"""
    return tuple(command for command, _ in asked.heard) == commands


@after("a call to produce")
@everywhere
def a_topic_is_unknown_only_where_the_view_lists_none(
    before: Known, topic: TopicName, reply: CommandReply
) -> bool:
    """[PRD-5] A produce answers `no_such_topic` exactly where the view has no such topic. (S36)"""
    return isinstance(reply, NoSuchTopic) == (topic not in whole(before.catalog).topics)


@tempting
@after("a late command")
@where("a position was committed", lambda before, _: any(whole(before).committed.values()))
def what_lands_late_moves_no_position_back(before: Catalog, after: Catalog) -> bool:
    """[RNG-24] A command that arrives after its caller gave up lowers no group's position. (S31)

    Tempting and false: the last commit wins, and the last is the one that arrives last.
    """
    now = whole(after).committed
    return all(
        rank_of(now[key].get(range_id, START)) >= rank_of(position)
        for key, positions in whole(before).committed.items()
        for range_id, position in positions.items()
        if key in now
    )


@tempting
@after("any change")
@where(
    "a topic is new, and a position committed for it",
    lambda before, after: any(
        positions and topic in whole(after).topics and topic not in whole(before).topics
        for (_, topic), positions in whole(after).committed.items()
    ),
)
def a_new_topic_has_no_positions(before: Catalog, after: Catalog) -> bool:
    """[RNG-23] No group has a committed position in a range of a newly created topic. (S31)

    Tempting and false: what was committed for a deleted topic is kept under its name, and its root
    range comes again with the same id.
    """
    old, new = whole(before), whole(after)
    return all(
        range_id not in new.ranges
        for (_, topic), positions in new.committed.items()
        if topic in new.topics and topic not in old.topics
        for range_id in positions
    )


@tempting
@after("a search for old segments")
@everywhere
def no_roll_is_owed_before_its_age(owed: int) -> bool:
    """[HEA-24] A search for old segments rolls none that was opened a moment ago. (S28)

    Tempting and false: a registration that is replayed has no opening time, and what has none
    counts as due.
    """
    return owed == 0


@tempting
@after("a plan")
@where(
    "no active segment is cached, no fence is awaited, and the control plane is not asked",
    lambda before, _, recorded: (before.head, before.awaited, recorded) == (None, None, None),
)
def a_retry_does_not_return_to_the_closed_segment(
    before: Seen, after: Seen, recorded: Listing | None
) -> bool:
    """[RFR-30] A plan does not adopt a dropped head again without asking the control plane. (P3)

    Tempting and false: a refusal drops the head and leaves the view, which still lists it. Where
    nobody sweeps or recovers, a segment below the frontend's sequence is one that it has dropped.
    """
    if (before.head, before.awaited, recorded) != (None, None, None):
        return True
    # Adopting a segment raises the sequence, unless the frontend has had that segment before.
    return after.sequence != before.sequence


@tempting
@after("a refresh alone")
@where("an active segment is cached", lambda after: after.head is not None)
def no_expired_head_survives_a_refresh(after: Seen) -> bool:
    """[RFR-14] A refresh keeps a cached head only if its range lists some segment. (S22, P3)

    Tempting and false: a range whose segments have all expired looks like one whose first head
    the read has not seen yet.
    """
    return after.head is None or bool(after.listing)


@tempting
@after("a refresh")
@where(
    "a position was committed since the read began",
    lambda read, _: any(isinstance(each, CommitOffset) for each in read.since),
)
def a_group_that_was_set_back_stays_back(read: Viewed, after: Known) -> bool:
    """[RFR-10] A refresh keeps the last commit since the read began, even if it is lower. (S31)

    Tempting and false: a replayed commit is raised to the position that the read brings.
    """
    last_commits = {
        ((command.group, command.topic), range_id): position
        for command in read.since
        if isinstance(command, CommitOffset)
        for range_id, position in command.positions.items()
    }
    committed = whole(after.catalog).committed
    return all(
        committed[key].get(range_id) == position
        for (key, range_id), position in last_commits.items()
    )
