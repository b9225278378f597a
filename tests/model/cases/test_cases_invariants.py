"""Cases that describe incidents violate the right invariants, and correct runs violate none.

A *case* is a run written in TOML. Steps count from 1, and `HEAD` has the first two. A *known
counterexample*, such as F46, is a known counterexample. The *edge* is the offset at which a sealed
segment ends.
"""

import json
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.model.cases.call_cases import run_case
from malachi_model.checker.model.cases.case_files import case_to_toml, load_case, parse
from malachi_model.checker.model.cases.case_types import CaseResult
from malachi_model.checker.model.cases.exporting import export_case, export_trace
from malachi_model.checker.model.malachi.counterexamples.catalogue import counterexample_named
from malachi_model.checker.search.explore import search
from malachi_model.checker.support.exits import Exit
from tests.support.cases.recorded_cases import case_expecting
from tests.support.outputs.schemas import validator

SEGMENT = '[["t", 0], 0]'
INCIDENTS = Path(__file__).parents[2] / "data" / "incidents"
HEAD = """
format = "malachi-case/1"
name = "a story"
[plane]
mode = "{mode}"
[[steps]]
frontend = "a"
call = "open"
args = {{brokers = {brokers}, replication_factor = {copies}, journal = true}}
[[steps]]
frontend = "a"
call = "create_topic"
args = {{name = "t", bits = 4}}
"""


def told(*steps: str, mode: str = "authoritative", brokers: tuple[str, ...] = ("p",)) -> CaseResult:
    """Run a case with one topic and these TOML steps, and return its result."""
    head = HEAD.format(mode=mode, brokers=json.dumps(brokers), copies=len(brokers))
    return run_case(parse(head + "".join(f"\n[[steps]]\n{step}\n" for step in steps)))


def call(name: str, args: str = "", more: str = "", frontend: str = "a") -> str:
    """The TOML of a step that calls a frontend. `more` adds further lines."""
    return f'frontend = "{frontend}"\ncall = "{name}"\nargs = {{{args}}}\n{more}'


def produce(value: str, key: str = "k", frontend: str = "a", more: str = "") -> str:
    """A step that produces one record and waits for the result."""
    records = f'topic = "t", records = [{{key = "{key}", value = "{value}"}}]'
    return call("produce", records, more, frontend)


def plan(value: str, keep: str, key: str = "k", frontend: str = "a") -> str:
    """A step that plans a produce, and saves the undelivered batch under the name `keep`."""
    records = f'topic = "t", records = [{{key = "{key}", value = "{value}"}}]'
    return call("produce_plan", records, f'keep = "{keep}"', frontend)


def consume(cursor: str = '"start"', child: int = 0, frontend: str = "a", more: str = "") -> str:
    """A step that reads one page of range number `child`."""
    args = f'range = ["t", {child}], cursor = {cursor}, max = 9'
    return call("read_consume", args, more, frontend)


def rolled(frontend: str = "a", child: int = 0, seq: int = 0) -> tuple[str, ...]:
    """Steps that fence the active segment of a range, and seal it at the reported end."""
    name = f"roll {frontend} {child} {seq}"
    kept = f'{{from = "{name}"}}'
    end, size = (f'{{from = "{name} ends", at = "ok[{at}]"}}' for at in (0, 1))
    ends = f"end_offset = {end}, byte_size = {size}"
    return (
        call("active_roll", f'range = ["t", {child}]', f'keep = "{name}"', frontend),
        f'deliver = "{name}"\nkeep = "{name} ends"',
        call(
            "record_seal",
            f"roll = {kept}, {ends}, sealed_at = 9",
            "",
            frontend,
        ),
    )


def recovered(frontend: str, end: int, floor: int, child: int = 0) -> str:
    """A step in which a frontend recovers a range's end and its lowest free segment number."""
    args = f'range = ["t", {child}], next_offset = {end}, min_seq = {floor}'
    return call("seed_range_state", args, "", frontend)


def fenced(broker: str) -> str:
    """A step that fences one replica of the first segment, and saves its answer."""
    return f'replica = "{broker}"\nsegment = {SEGMENT}\nfenced = true\nkeep = "{broker} ends"'


def sealed_by_failover(holder: str, *others: str) -> str:
    """A step that seals the first segment at the end of `holder`, and makes that its primary."""
    end = f'{{from = "{holder} ends", at = "ok[0]"}}, {{from = "{holder} ends", at = "ok[1]"}}'
    replicas = json.dumps([holder, *others])
    commands = (
        f'["seal_segment", {SEGMENT}, {end}, 9], ["set_segment_replicas", {SEGMENT}, {replicas}]'
    )
    return call("apply_heal_reply", f"commands = [{commands}]")


OPEN_FRONTEND_B = call("open", 'brokers = ["p"], journal = true', "", "b")
EXPIRED = (
    call("delete_segment", f"segment = {SEGMENT}"),
    call("store_drop", f"segment = {SEGMENT}"),
)


@pytest.mark.slow_except(every=2)
@pytest.mark.parametrize(
    ("name", "step", "invariant", "rule_id", "counterexample"),
    [
        ("expired-head", 18, "acknowledged_records_lie_below_the_edge", "ROL-35", "F46"),
        ("newest-expired", 22, "an_expired_id_is_not_given_again", "PRD-10", "F16"),
        ("range-starts-again", 13, "an_expired_id_is_not_given_again", "PRD-10", "F47"),
        ("read-then-cut", 10, "a_delivered_record_lies_below_the_edge", "RDG-37", "F31"),
        (
            "short-read-of-an-ancestor",
            13,
            "a_page_delivers_what_is_stored_between_its_cursors",
            "RDG-14",
            "F14",
        ),
    ],
)
def test_an_incident_that_harms_clients_exits_1_with_its_invariant_and_step(
    name: str,
    step: int,
    invariant: str,
    rule_id: str,
    counterexample: str,
    capsys: pytest.CaptureFixture[str],
) -> None:
    code = run(["judge", str(INCIDENTS / f"{name}.toml")])

    said = capsys.readouterr().out
    assert code == Exit.BROKEN
    assert f"  step {step} breaks {invariant} [{rule_id}]: " in said
    assert f"known counterexample {counterexample} " in said
    assert run_case(load_case(INCIDENTS / f"{name}.toml")).broken[0].invariant == invariant


def test_the_report_of_incidents_keeps_to_its_schema(capsys: pytest.CaptureFixture[str]) -> None:
    code = run(["judge", str(INCIDENTS), "--format", "json"])

    report = json.loads(capsys.readouterr().out)
    validator("run").validate(report)
    assert code == Exit.BROKEN
    assert {file["verdict"] for file in report["files"]} == {"broken"}


STANDS = "an_acknowledged_record_stands_where_it_was_placed"
IN_QUEUE = "an_acknowledged_record_stands_in_the_queue_of_its_key"
BELOW = "acknowledged_records_lie_below_the_edge"
ONE_OFFSET = "no_two_acknowledged_batches_share_an_offset"
DELIVERS = "a_page_delivers_what_is_stored_between_its_cursors"
THREE = ("p", "q", "r")

SWAPPED = '[{key = "k", value = "w"}, {key = "k", value = "v"}]'

STORIES_OF_HARM = {
    "a disk is lost with the only copy": (
        (produce("v"), produce("w"), f'replica = "p"\nsegment = {SEGMENT}\nholds = 1'),
        ("p",),
        (5, STANDS, None),
    ),
    "a copy that missed a batch takes the lead": (
        (
            # The control plane lists q, r and p, in this order.
            produce("v", more='answers = {replicate = {reaches = ["r"]}}'),
            *rolled(),
            call(
                "apply_heal_reply",
                f'commands = [["set_segment_replicas", {SEGMENT}, ["p", "q", "r"]]]',
            ),
        ),
        THREE,
        (7, STANDS, None),
    ),
    "a seal is recorded below what was acknowledged": (
        (
            produce("v"),
            produce("w"),
            call("active_roll", 'range = ["t", 0]', 'keep = "roll"'),
            call(
                "record_seal",
                'roll = {from = "roll"}, end_offset = 1, byte_size = 41, sealed_at = 9',
            ),
        ),
        ("p",),
        (6, BELOW, None),
    ),
    "a batch arrives twice": (
        (plan("v", "plan"), 'deliver = "plan"', 'hear = "plan"', 'deliver = "plan"\nagain = true'),
        ("p",),
        (6, IN_QUEUE, None),
    ),
    "a copy has its records in another order": (
        (
            produce("v"),
            produce("w"),
            f'replica = "p"\nsegment = {SEGMENT}\nholds = {SWAPPED}',
        ),
        ("p",),
        (5, STANDS, None),
    ),
    "a range that has expired begins again": (
        (
            produce("v"),
            *rolled(),
            *EXPIRED,
            call("restart"),
            produce("w"),
        ),
        ("p",),
        (10, ONE_OFFSET, "F15"),
    ),
    "a failover takes the shorter of two copies": (
        (
            produce("v"),
            produce("w", more='answers = {replicate = {reaches = ["r"]}}'),
            fenced("r"),
            fenced("p"),
            sealed_by_failover("p", "r"),
        ),
        THREE,
        (7, BELOW, None),
    ),
    "a failover takes the word of one copy": (
        (produce("v"), fenced("r"), sealed_by_failover("r", "p")),
        THREE,
        (5, "a_failover_seals_only_what_a_majority_answered", None),
    ),
    "a topic is created again under a cached head": (
        (
            produce("v"),
            OPEN_FRONTEND_B,
            call("authority_command", 'command = ["delete_topic", "t"]'),
            call("authority_command", 'command = ["create_topic", "t", 4]'),
            produce("w"),
        ),
        ("p",),
        (7, BELOW, "F40"),
    ),
    "a child is read before the end of its parent is learned": (
        (
            produce("v", "k2"),
            *rolled(),
            call("split_range", 'range = ["t", 0]'),
            OPEN_FRONTEND_B,
            consume(child=1, frontend="b"),
        ),
        ("p",),
        (9, DELIVERS, "F42"),
    ),
}


@pytest.mark.parametrize("name", STORIES_OF_HARM)
def test_a_story_that_harms_clients_breaks_the_invariant_that_says_so(name: str) -> None:
    """Each story gives the step and invariant of its first violation,
    and the matching known counterexample.
    """
    steps, brokers, (step, invariant, counterexample) = STORIES_OF_HARM[name]

    result = told(*steps, brokers=brokers)

    first = result.broken[0]
    assert (first.step, first.invariant) == (step, invariant), [
        each.text() for each in result.broken
    ]
    assert (first.counterexample or "").partition(" ")[0] == (counterexample or "")
    assert result.verdict == "broken"


NOBODY = "{replicate = {reaches = []}}"
CORRECT_RUNS = {
    "a range is written, rolled and read": (
        (produce("v"), *rolled(), produce("w"), consume(), consume("[0, 2]")),
        ("p",),
    ),
    "one value is sent by two clients and by one twice": (
        (
            produce("v"),
            produce("v", more='answers = {replicate = "unanswered"}'),
            produce("v"),
            OPEN_FRONTEND_B,
            call("refresh", frontend="b"),
            recovered("b", 3, 1),
            produce("v", frontend="b"),
            consume(),
        ),
        ("p",),
    ),
    "a split range is read through its parent, and merged again": (
        (
            produce("v", "k2"),
            produce("w", "k9"),
            *rolled(),
            call("split_range", 'range = ["t", 0]'),
            produce("x", "k2"),
            produce("y", "k9"),
            consume(child=1),
            consume(child=2),
            *rolled(child=1),
            *rolled(child=2),
            call("merge_ranges", 'a = ["t", 1], b = ["t", 2]'),
            produce("z", "k2"),
            consume(child=3),
        ),
        ("p",),
    ),
    "the oldest segment expires, and a consumer is told": (
        (
            produce("v"),
            *rolled(),
            produce("w"),
            *EXPIRED,
            consume(),
            produce("x"),
            consume("[0, 2]"),
        ),
        ("p",),
    ),
    "a frontend restarts and recovers": (
        (produce("v"), call("restart"), recovered("a", 1, 1), produce("w"), consume()),
        ("p",),
    ),
    "a primary dies, and its segment is sealed where a majority ends": (
        (
            produce("v"),
            plan("w", "late"),
            f'deliver = "late"\nanswers = {NOBODY}\nreply = {{error = "no_quorum"}}',
            'hear = "late"',
            fenced("r"),
            fenced("p"),
            sealed_by_failover("r", "p"),
            call("set_brokers", 'brokers = ["r", "p"]'),
            produce("x"),
            consume(),
        ),
        THREE,
    ),
    "a topic is deleted, and another one has its name": (
        (
            produce("v"),
            consume(),
            call("authority_command", 'command = ["delete_topic", "t"]'),
            call("restart"),
            call("create_topic", 'name = "t", bits = 4'),
            call("store_drop", f"segment = {SEGMENT}"),
            produce("w"),
            consume(),
        ),
        ("p",),
    ),
    "a batch is refused behind a fence, and sent again": (
        (
            plan("v", "first"),
            call("active_roll", 'range = ["t", 0]', 'keep = "roll"'),
            'deliver = "roll"\nkeep = "ends"',
            'deliver = "first"\nreply = {error = ["sealed", 0]}',
            'hear = "first"',
            'hear = "roll"\nnow = 9',
            plan("v", "second"),
            'deliver = "second"',
            'hear = "second"',
            consume(),
        ),
        ("p",),
    ),
}


@pytest.mark.parametrize("mode", ["authoritative", "raft"])
@pytest.mark.parametrize("name", CORRECT_RUNS)
def test_a_correct_run_violates_no_invariant(name: str, mode: str) -> None:
    steps, brokers = CORRECT_RUNS[name]

    result = told(*steps, mode=mode, brokers=brokers)

    assert [each.text() for each in (*result.broken, *result.mismatches)] == []
    assert result.verdict == "as expected"


def test_a_broker_that_is_its_own_control_plane_is_judged_by_what_it_lists() -> None:
    """The mode `memory` has no separate control plane. Emptying the only copy is still noticed."""
    steps = [produce("v"), *rolled(), produce("w"), consume()]

    assert told(*steps, mode="memory").verdict == "as expected"
    lost = told(*steps, f'replica = "p"\nsegment = {SEGMENT}\nholds = 0', mode="memory")
    assert lost.broken[0].invariant == STANDS


def test_a_case_is_judged_by_the_invariants_of_harm_too() -> None:
    """A lost disk also violates the guarantee to clients, in the same step as
    the internal invariant.
    """
    steps, brokers, (step, *_) = STORIES_OF_HARM["a disk is lost with the only copy"]

    broken = told(*steps, brokers=brokers).broken

    assert (step, "no_acknowledged_record_is_lost") in [
        (each.step, each.invariant) for each in broken
    ]


def test_a_case_may_expect_the_harm_that_follows_from_another_one() -> None:
    """The incident reuses a segment id in step 13, and therefore an offset in step 15.

    A case that expects only the second violation passes, unless it names the wrong step.
    """
    text = (INCIDENTS / "range-starts-again.toml").read_text("utf-8")
    said = f'[breaks]\nlaw = "{ONE_OFFSET}"\nstep = 15\n\n[[steps]]'

    assert run_case(parse(text.replace("[[steps]]", said, 1))).verdict == "as expected"
    wrong = text.replace("[[steps]]", said.replace("15", "16"), 1)
    assert run_case(parse(wrong)).verdict == "broken"


def test_a_group_that_resumes_elsewhere_than_it_committed_is_harmed() -> None:
    """A group commits offset 9 and then 3. Installing a snapshot from in between brings back 9."""

    def commit(offset: int) -> str:
        positions = f'group = "g", topic = "t", offsets = [[["t", 0], [0, {offset}]]]'
        return call("commit_offset", positions)

    resume = call("committed_offsets", 'group = "g", topic = "t"')
    steps = [commit(9), call("snapshot", 'name = "old"'), commit(3), resume]

    assert told(*steps).verdict == "as expected"
    late = told(*steps, call("refresh", 'snapshot = "old"'), resume)
    assert [each.invariant for each in late.broken] == ["a_group_resumes_where_it_committed"]


def test_a_case_can_expect_parts_of_a_reply_and_absent_state_entries() -> None:
    """`parts` expects a page's first value and its cursor. `nothing` expects no state for range 0.

    Both hold at first. Then the value is wrong, and `nothing` is asked of a frontend that has
    produced.
    """
    parts = '[steps.reply_at]\n"ok[0][0].value" = {}\n"ok[1]" = [0, 1]'
    nothing = '[steps.state]\n"offsets[t.0]" = {none = true}\n"segments[t.0]" = {none = true}'
    steps = [call("open", 'brokers = ["p"]', nothing, "b"), produce("v")]

    assert told(*steps, consume(more=parts.replace("{}", '"v"'))).verdict == "as expected"
    wrong = told(*steps, consume(more=parts.replace("{}", '"w"')), produce("w", more=nothing))
    assert [each.path for each in wrong.mismatches] == [
        "reply.ok[0][0].value",
        "state.offsets[t.0]",
        "state.segments[t.0]",
    ]


@pytest.mark.parametrize(
    "step",
    [
        f'replica = "p"\nsegment = {SEGMENT}',
        f'replica = "p"\nsegment = {SEGMENT}\nholds = 2',
        f'replica = "p"\nsegment = {SEGMENT}\nholds = -1',
        'hear = "plan"',
        'hear = "plan"\nagain = true',
        'deliver = "plan"\nanswers = {replicate = {reaches = ["x"]}}',
        'deliver = "plan"\nanswers = {read = "eof"}',
        produce("w", more="answers = {command = {reaches = []}}"),
    ],
)
def test_a_step_that_cannot_be_taken_says_why(step: str, golden) -> None:
    """Before the bad step 5, the only broker p has one record, and the batch
    "plan" is undelivered.
    """
    with pytest.raises(MalformedError) as error:
        told(produce("v"), plan("w", "plan"), step)

    assert str(error.value).startswith("step 5: ")
    golden("judge", error.value)


def test_a_case_with_replicas_of_its_own_reads_back_as_itself_and_is_no_recording(golden) -> None:
    """The case acts on single replicas, which TOML can express and a recording cannot."""
    steps, brokers, _ = STORIES_OF_HARM["a failover takes the shorter of two copies"]
    case = told(*steps, brokers=brokers).case

    assert parse(case_to_toml(case)) == case
    exported = export_case(case)
    assert exported.calls is None
    golden("judge", exported.why_not)


@pytest.mark.slow_except(every=5)
@pytest.mark.parametrize(
    "name",
    ["F1", "F6", "F11", "F12", "F14", "F15", "F17", "F19", "F40", "F42", "F46", "F47"],
)
def test_a_counterexample_is_recognised_when_its_exported_calls_are_run(
    name: str, tmp_path: Path
) -> None:
    """Export a known counterexample's run as plain calls, and run those.

    The report must name that counterexample.
    """
    counterexample = counterexample_named(name)
    assert counterexample is not None
    model = counterexample.build()
    trace = search(model).trace
    assert trace is not None
    file = tmp_path / "calls.jsonl"
    file.write_text(export_trace(model, trace, name, "").calls or "", "utf-8")

    result = run_case(case_expecting(file))

    named = {(each.counterexample or "").partition(" ")[0] for each in result.broken}
    # Two scopes tell the same story of a record that was read and then cut.
    assert {"F17": "F31"}.get(name, name) in named, [each.text() for each in result.broken]
    assert result.mismatches == ()
