"""Detects a frontend under test that declares Erlang's `phash2` as its hash, but uses another.

It fails most scenarios, in many calls. The report shows that as one cause with one fix.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from malachi_model.checker.conform.frontend.checking.mismatches import CallMismatch
from malachi_model.checker.conform.frontend.checking.steps import (
    BrokerCall,
    Step,
    foreign_step,
)
from malachi_model.checker.conform.frontend.runner.known_failures import SharedDefect
from malachi_model.checker.conform.frontend.runner.suite_run import Bench, ScenarioResult
from malachi_model.checker.conform.frontend.scenarios import probes
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.transport.messages import Level
from malachi_model.checker.model.malachi.calls.environment import new_backend
from malachi_model.spec.commands import CreateTopic, SplitRange
from malachi_model.spec.vocabulary import RangeId, Record, TopicName

CURE = (
    'Declare `"{name}": "oracle"` among the capabilities of its welcome and answer the call'
    " `{call}` (docs/guides/test-a-frontend.md); or port `phash2` from reference/hashing.py."
)
PLACEMENT = SharedDefect(
    "placement",
    "It does not rank brokers by Erlang's phash2, which the adapter claims",
    "PLC-6",
    CURE.format(name="placement", call="rank"),
)
POSITION = SharedDefect(
    "position",
    "It does not hash keys with Erlang's phash2, which the adapter claims",
    "PRD-2",
    CURE.format(name="position", call="position"),
)
PLACES = {
    PLACEMENT: re.compile(r"\b(primary|replica_set)\b"),
    POSITION: re.compile(r"\b(range_id|placements|records)\b|^effect$"),
}
"""For each kind of wrong hash, a pattern that matches the fields that it makes wrong.

A broker uses the hash to place replicas and to find the range of a key.
"""


def could_explain(defect: SharedDefect, mismatch: CallMismatch) -> bool:
    """Return whether a mismatch is in a field that this wrong hash would affect."""
    is_produced = defect is PLACEMENT or mismatch.op.startswith("produce")
    return is_produced and any(PLACES[defect].search(each.path) for each in mismatch.places)


def detect_wrong_hashes(
    bench: Bench, results: Sequence[ScenarioResult], level: Level
) -> Iterator[SharedDefect]:
    """Yield a defect if the frontend claims `phash2` for placement or keys, but differs from it.

    Each of the two is reported only if it explains a failure in `results`, and the frontend also
    fails a short run that tests nothing else.
    """
    mismatches = [failure.mismatch for each in results for failure in each.failures]
    for defect, steps in ((PLACEMENT, _placement_steps()), (POSITION, _key_hash_steps())):
        if not any(could_explain(defect, each) for each in mismatches):
            continue
        scenario, welcome = Scenario(defect.name, new_backend("raft"), steps), bench.welcome()
        if getattr(welcome.capabilities, defect.name) == "phash2":
            supported_steps = tuple(
                step for step in steps if not isinstance(step, BrokerCall) or step.op in welcome.ops
            )
            mismatch = bench.play(scenario, supported_steps, level).mismatch
            if (
                mismatch is not None
                and could_explain(defect, mismatch)
                and mismatch.places[0].path != "effect"
            ):
                yield defect


def _placement_steps() -> tuple[Step, ...]:
    """Return steps that test how a frontend ranks the brokers for a segment's replicas.

    They open a segment in each of six topics, with three replicas on three brokers.
    """
    topics = [TopicName(f"t{number}") for number in range(6)]
    options = {"brokers": (probes.B1, probes.B2, probes.B3), "replication_factor": 3}
    return (
        *(foreign_step(CreateTopic(each, 1)) for each in topics),
        replace(probes.OPEN, args={**probes.OPEN.args, **options}),
        *(
            BrokerCall("f1", "produce", {"topic": each, "records": probes.RECORDS})
            for each in topics
        ),
        probes.LISTED,
    )


def _key_hash_steps() -> tuple[Step, ...]:
    """Return steps that test how a frontend hashes keys.

    They produce one key to each of twelve topics that have two ranges.
    """
    keys = {TopicName(key): (Record(key.encode(), b"v"),) for key in "abcdefghijkl"}
    setup = (
        command
        for t in keys
        for command in (CreateTopic(t, 2), SplitRange(RangeId(t, probes.ROOT.seq)))
    )
    return (
        *(foreign_step(each) for each in setup),
        probes.OPEN,
        *(BrokerCall("f1", "produce", {"topic": topic, "records": keys[topic]}) for topic in keys),
    )
