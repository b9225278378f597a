"""Every transition of a scope as a case, and the states that adapters take and fork.

A scope, such as "race", is a small cluster whose states can all be visited. A transition is one
call of a frontend in one of those states. The level "L3" compares replies, requests and state.
"""

import re
from collections import Counter
from dataclasses import dataclass, replace
from importlib.resources import files
from itertools import repeat
from typing import Any

import pytest

from malachi_model.checker.calls.calls import PROFILES, Answered, Arguments, Effects
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.calls.wire_values import LoggedView, as_view, view
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.checking.logged_views import command_log
from malachi_model.checker.conform.frontend.checking.steps import Fork, Load, StateCheck
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.scenarios.exhaustive import (
    Exhaustive,
    collect_calls,
    exhaustive_suite,
    read_edge_cases,
    required_views,
)
from malachi_model.checker.conform.frontend.stand_ins.defective import faulty_broker_named
from malachi_model.checker.conform.frontend.stand_ins.serving import (
    ReferenceAdapter,
    reference_adapter,
)
from malachi_model.checker.conform.transport.channel import AnswerFun, InProcess, PythonAdapter
from malachi_model.checker.conform.transport.messages import Limits, Message
from malachi_model.checker.support.exits import Exit
from malachi_model.reference import vnodes
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.reference.vnodes import View
from malachi_model.spec import commands
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Broker,
    ByteSize,
    Count,
    Millis,
    Offset,
    RangeId,
    SegmentId,
    Sequence,
    TopicName,
)
from testbed.scenes.edges import edges
from testbed.walks.possible_states import impossibilities
from tests.conform.frontend.test_conform_oracles import Hashing
from tests.support.adapters.conformance import created, judged

ROOT = RangeId(TopicName("t"), Sequence(0))
LIMITS = Limits(start_ms=120_000, turn_ms=60_000)


def segment(number: int) -> SegmentId:
    """A segment of the root range."""
    return SegmentId(ROOT, Sequence(number))


def registered(number: int, start: int) -> Command:
    """The command that registers a segment of the root range at the offset `start`."""
    return commands.RegisterSegment(ROOT, segment(number), (Broker("b1"),), Offset(start))


def sealed(number: int, length: int) -> Command:
    """The command that seals a segment of the root range at this length."""
    return commands.SealSegment(segment(number), Count(length), ByteSize(9), Millis(7))


def view_of(*told: Command) -> View:
    """The control plane's view after creating a topic and applying these commands."""
    now = vnodes.single()
    for one in (commands.CreateTopic(ROOT.topic, 2), *told):
        now, _ = vnodes.command(now, one, Millis(5))
    return now


def bench_of(adapter: PythonAdapter) -> Bench:
    """A conformance harness that runs the adapter in this process."""
    return Bench(lambda: InProcess(adapter), LIMITS)


def failing(bench: Bench, cases: Exhaustive) -> list[str]:
    """The signatures of the cases that fail."""
    played = (bench.play(one, one.steps, "L3").mismatch for one in cases.scenarios)
    return sorted({mismatch.signature for mismatch in played if mismatch is not None})


@pytest.mark.slow
@pytest.mark.long_except(every=3)
@pytest.mark.parametrize("scope", ["race", "recovery", "split-again", "overlap", "read-overrun"])
def test_the_reference_makes_every_transition_of_a_scope(scope: str, golden) -> None:
    bench = bench_of(reference_adapter())

    cases = exhaustive_suite(scope, bench.welcome(), PROFILES)

    assert cases.line() == f"{scope} ({cases.hash}): {cases.total:,} of {cases.total:,} transitions"
    golden("conform run", f"{cases.total} transitions with the hash {cases.hash}")
    assert failing(bench, cases) == []


@pytest.mark.slow
def test_the_exhaustive_suite_includes_committing_and_reading_group_offsets(golden) -> None:
    """[RNG-24, RNG-26] The consumer of a scope commits and resumes by calls of its frontend."""
    bench = bench_of(reference_adapter())

    cases = exhaustive_suite("read-group-raft", bench.welcome(), ("history",))

    counts = Counter(one.op for one in collect_calls("read-group-raft").transitions)
    assert min(counts["commit_offset"], counts["committed_offsets"]) > 0
    golden("conform run", f"{cases.total} transitions with the hash {cases.hash}")
    assert failing(bench, cases) == []


@pytest.mark.slow
def test_the_reference_passes_every_boundary_value_case() -> None:
    """The suite "edges" has inputs just below, at and just above the boundary of each condition."""
    bench = bench_of(reference_adapter())

    cases = exhaustive_suite("edges", bench.welcome(), PROFILES)

    assert cases.covered == cases.total > 0
    assert failing(bench, cases) == []


@pytest.mark.slow
@pytest.mark.long
def test_the_shipped_boundary_value_cases_match_what_the_prover_generates() -> None:
    """`python -m bench.generators.edges > checker/generated/edges.jsonl` writes them anew."""
    shipped = files("malachi_model.checker.generated").joinpath("edges.jsonl").read_text("utf-8")

    assert list(edges()) == shipped.splitlines()


def test_no_boundary_value_case_begins_in_a_state_that_cannot_exist() -> None:
    states = {each.before for each in read_edge_cases().transitions}

    assert [reason for front in states for reason in impossibilities(front)] == []


def test_the_boundary_value_cases_catch_an_off_by_one_error() -> None:
    operation = OPERATIONS["fences_to_send"]

    def late(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        return operation.run(front, {**args, "retry_after": args["retry_after"] + 1}, effects)

    changed = replace(operation, run=late)
    bench = bench_of(reference_adapter({**OPERATIONS, "fences_to_send": changed}, "late by one"))

    found = failing(bench, exhaustive_suite("edges", bench.welcome(), PROFILES))

    assert found == ["fail/reply fences_to_send reply"]


@pytest.mark.slow
def test_without_load_a_state_is_reached_by_its_shortest_run() -> None:
    bench = bench_of(reference_adapter())
    welcome = bench.welcome()
    modest = replace(welcome, capabilities=replace(welcome.capabilities, load=False))

    cases = exhaustive_suite("race", modest, PROFILES)

    assert (cases.covered, cases.left_out) == (cases.total, ())
    # Each transition gets a scenario of its own, which first leads to its state.
    assert len(cases.scenarios) == cases.total > 0
    assert max(len(one.steps) for one in cases.scenarios) == 10
    assert failing(bench, cases) == []


@pytest.mark.slow
def test_unplayable_transitions_are_counted_by_reason(golden) -> None:
    welcome = bench_of(reference_adapter()).welcome()
    modest = replace(welcome.capabilities, load=False)
    # One adapter lacks a call, and the others have their own hash for placement or for keys.
    plain = replace(welcome, ops=welcome.ops - {"request_rolls"})
    hashed = replace(welcome, capabilities=replace(modest, placement="oracle"))

    def left_out(who: object, scope: str = "race") -> dict[str, int]:
        return dict(exhaustive_suite(scope, who, PROFILES).reasons)

    golden("conform run", left_out(plain), "request_rolls")
    golden("conform run", left_out(hashed))
    planning = sum(
        it.op in {"produce_plan", "adopt_offsets"} for it in collect_calls("race").transitions
    )
    assert exhaustive_suite("race", welcome, ("plan",)).covered == planning > 0
    routed = replace(welcome, capabilities=replace(welcome.capabilities, position="oracle"))
    golden("conform run", left_out(routed, "overlap"))


def test_what_cannot_be_played_is_listed_call_by_call(golden) -> None:
    welcome = bench_of(reference_adapter()).welcome()
    plain = replace(welcome, ops=welcome.ops - {"put_cache"})

    left_out = exhaustive_suite("overlap", plain, PROFILES).left_out

    lines = [each.line() for each in left_out]
    assert len(set(lines)) == len(lines) > 0
    assert all(line.startswith("put_cache ") for line in lines)
    golden("conform run", sorted({line.rpartition(": ")[2] for line in lines}))


@pytest.mark.slow
def test_a_frontend_with_its_own_hash_passes_the_exhaustive_suite_by_loading_states() -> None:
    bench = bench_of(Hashing(repeat(7)))

    cases = exhaustive_suite("race", bench.welcome(), PROFILES)
    found = failing(bench, cases)
    bench.close()

    assert (cases.covered, found) == (cases.total, [])


@dataclass(slots=True)
class Forgetful(ReferenceAdapter):
    """A faulty adapter that drops the cached active segments when it loads a state."""

    def handle(self, message: Message, effect: AnswerFun) -> Message | None:
        """Answer one message."""
        answered = ReferenceAdapter.handle(self, message, effect)
        if message["type"] == "load":
            name = str(message["broker"])
            self.brokers[name] = replace(self.brokers[name], heads=Map())
        return answered


@dataclass(slots=True)
class Sharing(ReferenceAdapter):
    """A faulty adapter in which a call on a forked broker also changes the original."""

    def handle(self, message: Message, effect: AnswerFun) -> Message | None:
        """Answer one message."""
        answered = ReferenceAdapter.handle(self, message, effect)
        if message["type"] == "call" and "base" in self.brokers:
            self.brokers["base"] = self.brokers["f1"]
        return answered


@pytest.mark.slow
def test_an_adapter_that_loads_a_state_wrongly_fails_before_any_call() -> None:
    bench = bench_of(Forgetful(reference_adapter().operations, {}))

    found = failing(bench, exhaustive_suite("race", bench.welcome(), PROFILES))

    assert found == ["fail/state load state.heads"]


def test_a_fork_that_shares_state_with_its_original_fails() -> None:
    front = Frontend(Options((Broker("b1"),)), vnodes.single())
    # The topic is created on the fork f1, so the original must not have it afterwards.
    steps = (Load("base", front), Fork("f1", "base"), created(), StateCheck("base"))

    found = judged(*steps, adapter=Sharing(reference_adapter().operations, {}))

    assert judged(*steps) is None
    assert found is not None
    assert (found.step, found.signature) == (3, "fail/state state.view.topics")


@dataclass(slots=True)
class Logged(ReferenceAdapter):
    """An adapter that can load a view only as the log of commands that builds it."""

    loads: bool = True

    def handle(self, message: Message, effect: AnswerFun) -> Message | None:
        """Answer one message. A view in a state is passed by for the one that is told as a log."""
        answered = ReferenceAdapter.handle(self, message, effect)
        if message["type"] == "load":
            name, told = str(message["broker"]), view.decode(message["view"], "view")
            assert isinstance(told, LoggedView)
            self.brokers[name] = replace(self.brokers[name], view=as_view(told))
        if answered is not None and message["type"] == "hello":
            can: Any = answered["capabilities"]
            can |= {"view": "log", "load": self.loads}
        return answered


@pytest.mark.slow
@pytest.mark.parametrize(
    ("scope", "loads", "total"),
    [("race", True, 641), ("overlap", True, 25), ("split-again", False, 142)],
)
def test_an_adapter_that_loads_views_as_command_logs_passes_the_exhaustive_suite(
    scope: str, loads: bool, total: int
) -> None:
    bench = bench_of(Logged(reference_adapter().operations, {}, loads=loads))

    cases = exhaustive_suite(scope, bench.welcome(), PROFILES)

    assert (cases.covered, failing(bench, cases)) == (total, [])


def test_a_view_with_an_offset_gap_can_be_rebuilt_from_a_command_log() -> None:
    """[RNG-16] The second of three segments is deleted, so the view lacks the offsets 3 and 4."""
    told = view_of(
        registered(0, 0),
        sealed(0, 3),
        registered(1, 3),
        sealed(1, 2),
        registered(2, 5),
        commands.DeleteSegment(segment(1)),
    )

    log = command_log(told)

    assert log is not None
    assert as_view(log) == told


def test_an_unreachable_view_has_no_command_log() -> None:
    """No commands can build a view in which two segments of one range overlap.

    A copy of the sealed segment 0 is added at offset 1. A transition that starts from this view
    then needs a view that has no log.
    """
    told = view_of(registered(0, 0), sealed(0, 3))
    (metadata,) = told.vnodes.values()
    other = replace(metadata.segments[segment(0)], start_offset=Offset(1))
    twice = replace(metadata, segments=metadata.segments.set(segment(7), other))
    impossible = replace(told, vnodes=told.vnodes.update({vnodes.DEFAULT_VNODE: twice}))

    assert command_log(impossible) is None
    one = replace(collect_calls("overlap").transitions[0], before=Frontend(Options(()), impossible))
    assert None in map(command_log, required_views([one]))


@pytest.mark.slow_except(every=3)
@pytest.mark.long_except(every=3)
@pytest.mark.parametrize("name", ["D09", "D19", "D21"])
def test_a_wrong_broker_is_caught_by_some_transition(name: str) -> None:
    """Each name is a broker with a seeded defect in a call that the scope "race" makes."""
    broker = faulty_broker_named(name)
    assert broker is not None
    bench = bench_of(broker.adapter())

    found = failing(bench, exhaustive_suite("race", bench.welcome(), PROFILES))

    assert found


def test_a_run_exhausts_a_scope_and_says_how_much_of_it(
    capsys: pytest.CaptureFixture[str],
) -> None:
    code = run(
        ["conform", "run", "--reference", "--only", "local-*", "--exhaustive", "split-again"]
    )

    assert code == Exit.OK
    said = capsys.readouterr().out
    assert re.search(r"\b(\d+) scenarios, \d+ calls: \1 pass", said)
    assert re.search(r"split-again \(\w{12}\): (\d+) of \1 transitions\n", said)
    assert run(["conform", "run", "--reference", "--exhaustive", "nowhere"]) == Exit.USAGE
