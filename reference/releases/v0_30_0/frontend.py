"""What a frontend of Malachi v0.30.0 decides differently from one of v0.28.3: see spec/today.md.

`opening.py` has the rules for new segments, and `topics.py` those for deleted topics. Like those of
`today.py`, each function takes the rule that it amends as its first argument.
"""

from collections import Counter
from collections.abc import Callable, Iterable

from malachi_model.reference import placing, ranges, vnodes
from malachi_model.reference.calling import Commanded
from malachi_model.reference.frontend import CommandFun, Frontend, PolicyFun, no_policy
from malachi_model.reference.refreshing import never_back
from malachi_model.reference.releases.v0_30_0 import coordinator, opening, topics
from malachi_model.reference.repair_table import Changes
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import (
    Command,
    CommitOffset,
    CreateTopic,
    DeleteTopic,
    Positions,
    ReplaceSegmentReplicas,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Migrating, Ok
from malachi_model.spec.truth import Listing
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Count, Group, Sequence, TopicName

JOURNAL_ENTRIES = (opening.LearnSegment, topics.CreatedAt, topics.DeletedAt)
"""What a journal may have besides commands."""


def bring_what_the_log_took(
    bring: Callable[[View, View, Command, CommandReply], View],
    newest: View,
    held: View,
    request: Command,
    reply: CommandReply,
) -> View:
    """[TDY-25, TDY-30, TDY-34] Return the view after a reply. `migrating` leaves it unchanged."""
    if isinstance(reply, Migrating):
        return held
    if isinstance(request, CreateTopic | DeleteTopic):
        return topics.follow_topic(held, request, reply)
    view = opening.name_missed_segments(bring, newest, held, request, reply)
    return topics.drop_dead_positions(view, request)


def send_commands(
    heal: Callable[..., Commanded], front: Frontend, commands: Iterable[Command], tell: CommandFun
) -> Commanded:
    """[TDY-25, TDY-34] Send the commands of a coordinator or an operator."""
    after, reply = opening.heal_without_learning(heal, front, commands, tell)
    return topics.journal_deleted_roots(front, after), reply


def journal_each_commit(
    commit: Callable[..., Commanded],
    front: Frontend,
    group: Group,
    topic: TopicName,
    positions: Positions,
    command_fun: CommandFun,
) -> Commanded:
    """[TDY-31] Commit, and journal even a repeated commit, because the view notes its time."""
    after, reply = commit(front, group, topic, positions, command_fun)
    metadata = metadata_of(after.view, topic)
    is_noted = (group, topic) in metadata.committed and topic not in metadata.migrating
    if isinstance(reply, Ok) and is_noted and front.journal is not None:
        after = replace(after, journal=(*front.journal, CommitOffset(group, topic, positions)))
    return after, reply


def replay_entries(
    replay: Callable[[Frontend, Iterable[Command]], Frontend],
    front: Frontend,
    entries: Iterable[Command],
) -> Frontend:
    """[TDY-26, TDY-31, TDY-34, TDY-36] Replay a journal. Not all its entries are commands."""
    for entry in topics.without_deleted(tuple(entries)):
        match entry:
            case opening.LearnSegment():
                view = opening.learn_segment(front.view, entry)
            case topics.CreatedAt(root=root):
                view = topics.follow_create(front.view, entry, root)
            case CreateTopic():
                view = topics.follow_create(front.view, entry, Sequence(0))
            case DeleteTopic():
                view = topics.follow_delete(front.view, entry)
            case CommitOffset() if _raises_nothing(front, entry):
                continue
            case ReplaceSegmentReplicas() if coordinator.is_outdated(entry, front.view):
                continue
            case _:
                front = replay(front, (entry,))
                view = topics.drop_dead_positions(front.view, entry)
        front = replace(front, view=view)
    return front


def _raises_nothing(front: Frontend, commit: CommitOffset) -> bool:
    """[TDY-31] Whether the view has each position of a commit, or a higher one."""
    held = ranges.committed_offsets(front, commit.group, commit.topic)
    return held.update(never_back(front.view, commit).positions) == held


def count_by_policy_over(
    _count: object, front: Frontend, view: View, policy_fun: PolicyFun = no_policy
) -> Map[TopicName, Count]:
    """[TDY-32] Count each topic's segments in too few of the domains that its policy names."""
    options, metadata = front.options, vnodes.merged(view)
    if options.min_domains is None:
        return Map()
    thin = Counter[TopicName]()
    for segment in metadata.segments.values():
        topic = segment.range_id.topic
        key = opening.spread_key(options, metadata.topics.get(topic), policy_fun)
        covered = placing.domains_covered(segment.replica_set, key, options.broker_attributes)
        if covered < options.min_domains:
            thin[topic] += 1
    return Map((topic, Count(count)) for topic, count in thin.items())


def count_by_policy(
    count: object, front: Frontend, policy_fun: PolicyFun = no_policy
) -> Map[TopicName, Count]:
    """[TDY-32] Count them in the frontend's own view."""
    return count_by_policy_over(count, front, front.view, policy_fun)


def request_rolls_unchecked(
    request_rolls: Callable[[Frontend, Listing], Frontend], front: Frontend, segments: Listing
) -> Frontend:
    """[ROL-15] Request a roll of each segment that is given as active, whatever the view lists."""
    # In an empty view, the documented rule finds no reason to skip a segment.
    return replace(request_rolls(replace(front, view=vnodes.single()), segments), view=front.view)


CHANGES: Changes = {
    "command": topics.retire_topics,
    "bring": bring_what_the_log_took,
    "produce": opening.produce_with_retries,
    "produce_plan": opening.plan_with_retries,
    "set_brokers": opening.keep_the_floor,
    "apply_heal": opening.heal_without_learning,
    "apply_heal_reply": send_commands,
    "create_topic": topics.journal_the_root,
    "commit_offset": journal_each_commit,
    "replay_journal": replay_entries,
    "domain_violations": count_by_policy,
    "domain_violations_over": count_by_policy_over,
    "request_rolls": request_rolls_unchecked,
}
