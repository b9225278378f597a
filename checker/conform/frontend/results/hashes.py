"""Detects a frontend that declares Erlang's `phash2`, but has another hash or gives it other input.

It fails many scenarios, in many calls. The report shows that as one cause with one fix.

Each use of the hash has a short probe, and a control in which the hash decides nothing, such as the
same calls with only one broker. A frontend is blamed if it fails the probe and passes the control.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence

from malachi_model.checker.calls.environment import new_backend
from malachi_model.checker.conform.frontend.checking.mismatches import FAILURES, CallMismatch
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, Step, foreign_step
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.playing.suite_run import ScenarioResult
from malachi_model.checker.conform.frontend.results.causes import Mistakes, SharedDefect
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.scenarios.targeted import steps_of
from malachi_model.checker.conform.transport.messages import Level
from malachi_model.checker.support.values import grouped
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import CreateTopic, SplitRange
from malachi_model.spec.vocabulary import RangeId, Record, TopicName, VnodeId

CURE = (
    "Compare its hash with the test vectors of `malachi-model spec PLC-21`. Is another hash meant?"
    ' Declare `"{name}": "oracle"` among the capabilities of its welcome and answer the call'
    " `{call}` (docs/guides/test-a-frontend.md)."
)
PLACEMENT = SharedDefect(
    "placement",
    "It does not rank brokers by Erlang's phash2, which the adapter claims",
    "PLC-5",
    CURE.format(name="placement", call="rank"),
)
POSITION = SharedDefect(
    "position",
    "It does not hash keys with Erlang's phash2, which the adapter claims",
    "PRD-2",
    CURE.format(name="position", call="position"),
)
RING = SharedDefect(
    "ring",
    "It does not find a topic's vnode by Erlang's phash2, which the adapter claims",
    "RNG-30",
    POSITION.cure,
)
REPLICAS = re.compile(r"\b(primary|replica_set)\b")
BY_KEY = frozenset({"produce", "produce_plan", "read_consume", "stream_history", "read_history"})
"""The calls that find the range of a key."""
KEYS = (None, b"", *(("aé" * 9).encode()[:length] for length in range(1, 26, 2)))
TOPICS = tuple(TopicName(f"t{number}") for number in range(12))


def causes_of_hashes(wrong: Sequence[SharedDefect], results: Sequence[ScenarioResult]) -> Mistakes:
    """Map each cause of failure to a wrong hash, if such hashes could explain all its failures."""
    blamed = grouped(
        (failure.mismatch.key, _first_to_explain(wrong, result.scenario, failure.mismatch))
        for result in results
        for failure in result.failures
    )
    return {cause: hashes[0] for cause, hashes in blamed.items() if hashes[0] and all(hashes)}


def _first_to_explain(
    wrong: Sequence[SharedDefect], scenario: Scenario, mismatch: CallMismatch
) -> SharedDefect | None:
    """Return the first of these wrong hashes on which a mismatch may depend."""
    depends_on = {
        PLACEMENT: any(REPLICAS.search(each.path) for each in mismatch.places),
        POSITION: mismatch.op in BY_KEY and any(map(_is_split, scenario.steps)),
        RING: len(scenario.backend.authority.ring) > 1,
    }
    return next((each for each in wrong if depends_on[each]), None)


def _is_split(step: Step) -> bool:
    args = getattr(step, "args", {})
    commands = (args.get("command"), *args.get("commands", ()))
    return getattr(step, "op", "") == "split_range" or SplitRange in map(type, commands)


def detect_wrong_hashes(
    bench: Bench, results: Sequence[ScenarioResult], level: Level
) -> Iterator[SharedDefect]:
    """Yield each use of `phash2` that the frontend gets wrong, and that may explain a failure."""
    failures = [(each.scenario, failure.mismatch) for each in results for failure in each.failures]
    for defect, probe in PROBES.items():
        if not any(_first_to_explain([defect], *failure) for failure in failures):
            continue
        declared = bench.welcome().capabilities
        if (declared.placement if defect is PLACEMENT else declared.position) != "phash2":
            continue
        is_wrong = _outcome(bench, probe(4), level) in FAILURES
        if is_wrong and _outcome(bench, probe(1), level) == "pass":
            yield defect


def _outcome(bench: Bench, scenario: Scenario, level: Level) -> str:
    """Play those steps of a scenario that the adapter supports."""
    ops = bench.welcome().ops
    steps = tuple(it for it in scenario.steps if not isinstance(it, BrokerCall) or it.op in ops)
    mismatch = bench.play(scenario, steps, level).mismatch
    return "pass" if mismatch is None else mismatch.outcome


def _produce(topic: TopicName, key: bytes | None = None) -> BrokerCall:
    return BrokerCall("f1", "produce", {"topic": topic, "records": (Record(key, b"v"),)})


def _placement_probe(brokers: int) -> Scenario:
    """Open a segment in each topic, with a replica on every broker."""
    names = ("b1", "malachi@10.0.0.10", "zürich", "東京")[:brokers]
    created = (foreign_step(CreateTopic(topic, 1)) for topic in TOPICS)
    opened, listed = steps_of(
        [{"call": "open", "brokers": [*names], "replication_factor": brokers}, "metadata"]
    )
    steps: tuple[Step, ...] = (*created, opened, *map(_produce, TOPICS), listed)
    return Scenario(PLACEMENT.name, new_backend("raft"), steps)


def _position_probe(ranges: int) -> Scenario:
    """Produce keys of each kind, one by one. Keyspaces of different sizes show different bits."""
    steps: list[Step] = []
    for topic, bits in zip(TOPICS, (8, 16, 32), strict=False):
        parents = (RangeId(topic, vocabulary.Sequence(number)) for number in range(ranges - 1))
        steps.append(foreign_step(CreateTopic(topic, bits)))
        steps += (foreign_step(SplitRange(parent)) for parent in parents)
        steps += (*steps_of(["open"]), *(_produce(topic, key) for key in KEYS))
    return Scenario(POSITION.name, new_backend("raft"), tuple(steps))


def _ring_probe(vnodes: int) -> Scenario:
    """Look up topics that others have created."""
    ring = [(VnodeId(f"v{number}"), number * 10**9) for number in range(1, vnodes + 1)]
    created = (foreign_step(CreateTopic(topic, 1)) for topic in TOPICS)
    lookups = (BrokerCall("f1", "active_range_ids", {"topic": topic}) for topic in TOPICS)
    return Scenario(RING.name, new_backend("raft", ring), (*created, *steps_of(["open"]), *lookups))


PROBES: Mapping[SharedDefect, Callable[[int], Scenario]] = {
    PLACEMENT: _placement_probe,
    POSITION: _position_probe,
    RING: _ring_probe,
}
"""Each takes the number of brokers, ranges or vnodes among which the hash chooses."""
