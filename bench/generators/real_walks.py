"""The selected walks with real values: names, records, the clock, and positions at each edge."""

from collections.abc import Iterator
from dataclasses import replace
from itertools import cycle
from random import Random
from typing import Any

from bench.generators.walk_surroundings import Surroundings
from malachi_model.checker.calls.calls import plain_options
from malachi_model.checker.calls.environment import new_backend
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, ViewOf, outer_event
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.scenarios.selected_walks import FRONTEND
from malachi_model.checker.conform.frontend.scenarios.walks import POLICIES, VNODES
from malachi_model.checker.conform.transport.reported_state import BLANK
from malachi_model.extensions.target.roles.scenarios import real_values
from malachi_model.extensions.target.roles.scenarios.real_values import TODAY
from malachi_model.spec.commands import CommitOffset
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Cursor,
    Group,
    Millis,
    Offset,
    RangeId,
    Record,
    Sequence,
    TopicName,
)
from testbed.walks.walk_draft import Coverage, Draft

BROKERS = ("malachi@10.0.0.9", "malachi@10.0.0.10", "log-store.eu-west-1.example.internal")
ABOUT = "calls with real values"


def real_walks() -> Iterator[Scenario]:
    """Yield the walks. Nothing in them is drawn, so they are the same each time."""
    for add_steps in (_positions, _records, _names):
        draft = Draft(Random(0), new_backend("raft", VNODES[:1], POLICIES), [], Coverage())  # noqa: S311 - it draws nothing
        add_steps(draft)
        yield draft.as_scenario(about=f"{ABOUT}: {add_steps.__name__.strip('_')}")


def _call(draft: Draft, op: str, **args: object) -> Any:  # noqa: ANN401 - the reply of any call
    draft.add_step(BrokerCall(FRONTEND, op, args))
    return draft.calls[-1].did.reply


def _open(draft: Draft, segment_max_bytes: int, *topics: str) -> list[RangeId]:
    """Open the frontend, create some topics, and return their ranges."""
    options = {"replication_factor": 2, "segment_max_bytes": segment_max_bytes, "view": ViewOf()}
    _call(draft, "open", **{**plain_options(BLANK.options), "brokers": BROKERS, **options})
    for topic in topics:
        _call(draft, "create_topic", topic=topic, bits=32)
    return [RangeId(TopicName(topic), Sequence(0)) for topic in topics]


def _positions(draft: Draft) -> None:
    """A journal has a commit on one side of each edge, and the view one on the other."""
    (root,) = _open(draft, 2**32 + 1, "orders")
    pairs = [(Cursor(0, Offset(edge - 1)), Cursor(0, Offset(edge))) for edge in real_values.EDGES]
    pairs += [(Cursor(0, Offset(2**53)), Cursor(0, Offset(2**53 + 1)))]
    pairs += [(Cursor(9, Offset(2**40)), Cursor(10, Offset(0)))]
    journal, groups = [], []
    for number, (held, replayed) in enumerate([*pairs, *(pair[::-1] for pair in pairs)]):
        groups.append(Group(f"group-{number}"))
        command = CommitOffset(groups[-1], root.topic, Map({root: held}))
        draft.add_step(outer_event("authority_command", command=command))
        journal.append(replace(command, positions=Map({root: replayed})))
    _call(draft, "put_cache", view=ViewOf(), unreachable=())
    _call(draft, "replay_journal", commands=tuple(journal))
    for group in groups:
        _call(draft, "committed_offsets", group=group, topic=root.topic)


def _records(draft: Draft) -> None:
    """Records of each kind fill a segment, which is rolled by today's clock, split and read."""
    (root,) = _open(draft, 2**16, "orders")
    _call(draft, "seed_range_state", range=root, next_offset=2**53 - 2, min_seq=2**31 - 1)
    keyed = tuple(Record(key, b"v", (), Millis(TODAY)) for key in (None, *real_values.BYTES))
    for records in (keyed, real_values.records_of_each_kind(b"k")):
        _call(draft, "produce", topic=root.topic, records=records)
    (roll,) = _call(draft, "fences_to_send", now=TODAY, retry_after=1_000)
    _call(draft, "fences_to_send", now=TODAY + 2**32, retry_after=1_000)
    end = Surroundings(draft).fence(roll.segment_id, roll.start_offset)
    _call(draft, "record_fence", roll=roll, end_offset=end, byte_size=2**32 + 1, sealed_at=TODAY)
    _call(draft, "split_range", range=root)
    for half in draft.active_ranges():
        _call(draft, "read_consume", range=half, cursor=Cursor(0, roll.start_offset), max=2**16)


def _names(draft: Draft) -> None:
    """Topics and groups have names that are easily confused."""
    roots = _open(draft, 2**32 + 1, *(name for pair in real_values.TOPIC_NAMES for name in pair))
    for root, group in zip(roots, cycle(real_values.NAMES)):
        _call(draft, "produce", topic=root.topic, records=(Record(None, b"v"),))
        positions = Map[RangeId, Cursor]({root: Cursor(0, Offset(1))})
        _call(draft, "commit_offset", group=group, topic=root.topic, positions=positions)
    _call(draft, "metadata")
