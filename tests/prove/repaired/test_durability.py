"""The proof that no acknowledged record is lost: it holds, it can fail, and it says what it is.

`prove_step(step, rules, segments)` proves that one step keeps the invariants. Within
`seeded(defect)`, a function of the reference has the text `new` in place of `old`. `SHAPE` is the
claim that a step leads to a state which the proof covers.

`DEFECTS` are such edits, one for each function, which act only on numbers above `LARGE`, a billion.
In a result, "laws" has the verdict of each invariant. A *repair* is a named fix of a known bug.
"""

import json
import random
import re
from dataclasses import replace
from functools import cache
from inspect import signature

import pytest

from malachi_model.checker.bugs.protocol_bugs import PROTOCOL_BUGS
from malachi_model.checker.commands.core import prove as command
from malachi_model.checker.commands.main import run
from malachi_model.checker.invariants import abstract_log
from malachi_model.checker.prove.engine.solving import smt_script
from malachi_model.checker.prove.engine.stand_ins import symbolic_lengths
from malachi_model.checker.prove.repaired import invariant
from malachi_model.checker.prove.repaired.needed_repairs import NEEDED
from malachi_model.checker.prove.repaired.proof import PARTS, STEPS, prove_step, rules_with
from malachi_model.checker.prove.repaired.symbols import (
    RunList,
    first_offset,
    record_run,
    runs_of,
    symbolic_records,
)
from malachi_model.checker.prove.reports import obligation_runs
from malachi_model.checker.support.exits import Exit
from malachi_model.reference import store
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.spec.replies import SegmentExists
from malachi_model.spec.vocabulary import Record
from testbed.defects.large_defects import BY_FUNCTION, DEFECTS, edited_code, seeded
from testbed.reached_states import judge_search
from testbed.second_solver import second
from tests.support.harness.sharing import shared
from tests.support.outputs.schemas import validator

REPAIRED = rules_with(REPAIRS)


@pytest.fixture(autouse=True)
def own_folder(tmp_path, monkeypatch):
    """Give the test an empty cache folder."""
    monkeypatch.setenv("MALACHI_MODEL_CACHE", str(tmp_path))


@cache
@shared
def result_of(step):
    """The result of proving one step of the repaired protocol, with one segment."""
    return prove_step(step, REPAIRED, 1)


def refuted_in(step, rules=REPAIRED, segments=1, replicas=3):
    """The invariants that the proof of one step refutes. It stops at the first refutation."""
    invariants = prove_step(step, rules, segments, replicas=replicas, stops_at_first=True)["laws"]
    return {each["law"] for each in invariants if each["verdict"] == "refuted"}


@pytest.fixture
def proved(monkeypatch):
    """Let the command take the results that this process has, so that it proves nothing twice."""
    monkeypatch.setattr(command, "prove_all", lambda *_, **__: [*map(result_of, STEPS)])


@pytest.mark.slow
@pytest.mark.usefixtures("proved")
def test_the_repaired_protocol_is_proved_and_the_report_begins_with_the_theorem(capsys, golden):
    """[ROL-32, ROL-35] The default report fits one screen.

    Only `-v` names the functions and the parts of the invariant. One segment keeps the test short.
    """
    assert run(["prove", "--repaired", "--segments", "1"]) == Exit.OK
    short = capsys.readouterr().out
    run(["prove", "--repaired", "--segments", "1", "-v"])
    long = capsys.readouterr().out

    assert len(short.splitlines()) <= 24
    assert re.search(r"\b1\s+segment\b", short)
    golden("prove", short)
    for name in ("append_with_quorum", "split_range", *(e.__name__ for e in PARTS)):
        assert name in long
        assert name not in short


@pytest.mark.slow
@pytest.mark.usefixtures("proved")
def test_the_report_names_the_functions_that_ran_and_each_module_has_a_defect(capsys):
    """The proof runs every function that has a defect, and each module that it runs has one."""
    run(["prove", "--repaired", "--segments", "1", "--format", "json"])
    report = json.loads(capsys.readouterr().out)

    validator("prove").validate(report)
    ran, not_run = ({*report["durability"][each]} for each in ("ran", "not_run"))
    assert ran >= BY_FUNCTION.keys()
    assert not_run >= {"controlplane.delete_topic", "commanding.raft_view"}
    # These only pass their arguments on to a function of `repairs`.
    ran -= {"repair_table._repaired_install", "repair_table._heal_and_journal"}
    modules = {each.partition(".")[0] for each in ran} - {"naming"}  # which only checks a name
    assert modules == {each.partition(".")[0] for each in BY_FUNCTION}


@pytest.mark.slow
@pytest.mark.long_except(every=3)
@pytest.mark.parametrize("step", ["a registration lands", "a deletion lands", "a move is sent"])
def test_the_steps_that_compare_segments_are_proved_with_two(step):
    result = prove_step(step, REPAIRED, 2)

    assert {each["verdict"] for each in result["laws"]} == {"proved"}


@pytest.mark.slow
@pytest.mark.long_except(every=4)
@pytest.mark.parametrize(
    ("replicas", "step"),
    [
        *((2, each) for each in ("a batch arrives", "a failover is decided", "a recovery decides")),
        *(
            (n, each)
            for n in (2, 5)
            for each in ("the lemma is concluded", "a batch is acknowledged")
        ),
    ],
)
def test_the_steps_that_count_replicas_are_proved_with_two_and_five(replicas, step):
    """This is a sample. `python -m bench.detection.durability replicas` proves all steps."""
    result = prove_step(step, REPAIRED, 1, replicas=replicas)

    assert {each["verdict"] for each in result["laws"]} == {"proved"}


@pytest.mark.slow
@pytest.mark.long_except(every=3)
@pytest.mark.parametrize(
    ("step", "function", "old", "new"),
    [
        ("a batch is acknowledged", "store.is_quorum", "return ", "return holders >= 2 or "),
        ("a recovery decides", "repairs.durable_end", "len(replicas) // 2", "1"),
        ("a failover is decided", "coordinating.seal_at_highest", "in heard)", "in [*heard][:3])"),
    ],
)
def test_a_defect_that_needs_more_than_three_replicas_is_refuted(step, function, old, new):
    """Each edit hard-codes a count that is right for three replicas, and wrong for five."""
    with seeded({"function": function, "old": old, "new": new}):
        assert refuted_in(step, replicas=5)


@pytest.mark.slow
@pytest.mark.long_except(every=6)
@pytest.mark.parametrize(
    ("step", "segments", "function", "old", "new"),
    [
        (
            "a failover is decided",
            1,
            "repairs.failover_with_enough",
            "            plan.extend(",
            (
                "            if len(metadata.segments) > 1 and segment.start_offset >= LARGE:\n"
                "                heard = {0: min(heard.values(), key=lambda it: it.end_offset)}\n"
                "            plan.extend("
            ),
        ),
        (
            "the disks are swept",
            2,
            "repairs.orphans",
            "each not in metadata.segments or",
            "each not in sorted(metadata.segments)[-3:] or",
        ),
        (
            "commands land on a long listing",
            1,
            "controlplane.split_range",
            "parent_id)\n    return",
            "parent_id)[-99:]\n    return",
        ),
        (
            "removals are chosen from a long listing",
            1,
            "repairs.orphans",
            "each not in metadata.segments or",
            "each not in [*metadata.segments][:999] or",
        ),
        (
            "a frontend has many ranges",
            1,
            "repairs.heal_to_the_listed_replicas",
            "after.heads.items():",
            "sorted(after.heads.items())[:99]:",
        ),
        ("many replicas are counted", 1, "store.is_quorum", "return ", "return holders > 8 or "),
    ],
)
def test_a_defect_that_needs_a_long_listing_is_refuted(step, segments, function, old, new):
    """Each edit acts only with several or many segments, ranges or replicas."""
    with seeded({"function": function, "old": old, "new": new}):
        assert refuted_in(step, segments=segments)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("end", "verdict"),
    [
        ("copy.latch.end % 2**40 + copy.latch.end // 2**40 * 2**40", "proved"),
        ("max(copy.latch.end, copy.latch.end & 0xFF)", "refuted"),
        ("copy.latch.end + (str(copy.latch.end) == '1000')", "refuted"),
        ("copy.latch.end + (f'{copy.latch.end}' == '1234')", "unknown"),
    ],
)
def test_remainders_and_low_bits_are_exact_and_digits_never_prove(end, verdict):
    """Replace the end that a replica reports by an expression.

    The first equals that end, and is proved. The others are wrong for some ends. The last formats
    the number as text, which the proof cannot follow, so it must stay undecided.
    """
    with seeded({"function": "repairs.confirmed_end", "old": "copy.latch.end", "new": end}):
        (invariant,) = prove_step("a replica tells its end", REPAIRED, 1)["laws"]

    assert invariant["verdict"] == verdict


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "change", "step", "broken"),
    [
        ("may_serve", lambda *_: True, "a consumer reads", "what_a_consumer_was_given"),
        ("may_discard", lambda _: True, "copies are discarded", "records_stay_in_the_log"),
        ("_all_listed", lambda *_: True, "a segment opens", "segments_share_no_offset"),
        ("_all_listed", lambda *_: False, "a segment expires", "the_newest_segment"),
        ("iff", lambda *_: True, "two ranges merge", "an_active_range_descends"),
    ],
)
def test_the_upper_layer_is_refuted_with_a_weaker_step(monkeypatch, name, change, step, broken):
    # The upper layer proves the theorem on an abstract log. Each case breaks one of its conditions.
    monkeypatch.setattr(abstract_log, name, change)

    invariants = prove_step(f"{step} in the abstract log", REPAIRED, 1)["laws"]

    assert (
        next(each["verdict"] for each in invariants if each["law"].startswith(broken)) == "refuted"
    )


def test_a_step_that_is_never_possible_is_not_proved(monkeypatch):
    """Both steps are disabled here. Their invariants would hold vacuously, which is no proof."""
    monkeypatch.setattr(abstract_log, "grows", lambda *_: False)
    refusing = replace(REPAIRED, command=lambda view, _: (view, SegmentExists()))

    for step in ("a segment grows in the abstract log", "a registration lands"):
        assert "no state takes this step" in prove_step(step, refusing, 1)["unknown"]


def test_there_are_thirty_defects_and_each_still_fits_its_function():
    """Each edit still applies, and names the step that refutes it.

    At most a tenth give a reason why they are harmless instead.
    """
    assert len(BY_FUNCTION) == len(DEFECTS) >= 30
    assert sum("step" not in each for each in DEFECTS) <= len(DEFECTS) // 10
    assert all(
        edited_code(each) and (each.get("step") in STEPS or each["because"]) for each in DEFECTS
    )


@pytest.mark.slow_except(every=6)
@pytest.mark.long_except(every=6)
@pytest.mark.parametrize(
    "defect",
    [*DEFECTS[:2], *DEFECTS[3:-3:3], BY_FUNCTION["coordinating._over_size"]],
    ids=lambda each: each["function"],
)
def test_a_defect_that_shows_only_with_large_numbers_is_refuted(defect):
    """This is a sample.

    It leaves out the last three defects, which are harmless. `python -m bench.detection.durability
    defects` tries them all.
    """
    with seeded(defect):
        assert refuted_in(defect["step"])


@pytest.mark.slow_except(every=4)
@pytest.mark.long_except(every=4)
@pytest.mark.parametrize("repair", NEEDED)
def test_without_a_needed_repair_the_proof_fails_at_its_bug(repair):
    """`NEEDED` gives each repair's bug, and the steps that are refuted without that repair."""
    need = NEEDED[repair]

    assert refuted_in(need.steps[0], rules_with(REPAIRS.keys() - {repair}))
    assert repair in next(each.repairs for each in PROTOCOL_BUGS if each.name == need.protocol_bug)
    assert {*need.steps} <= STEPS.keys()


def test_a_head_that_follows_its_sealed_segment_is_refuted():
    """[REP-14] A frontend must not redirect its writes when a sealed segment moves.

    The new primary may never have been fenced, and would accept them. A head is the segment that a
    frontend writes to.
    """
    # The defect acts only on numbers from `large` on, so -1 makes it act always.
    with seeded(BY_FUNCTION["repairs.heal_to_the_listed_replicas"], large=-1):
        assert refuted_in("an empty plan is sent") == {"a_head_is_as_it_was_opened"}


@pytest.mark.slow
def test_the_documented_protocol_fails_at_the_known_bugs(monkeypatch, capsys, golden):
    """Without any repairs, prove one step for each. Every failure is shown as a known bug."""
    steps = [*dict.fromkeys(need.steps[0] for need in NEEDED.values())]
    monkeypatch.setattr(obligation_runs, "STEPS", steps)
    arguments = ["prove", "--mode", "raft", "--segments", "1", "--jobs", "1"]

    assert run(arguments) == Exit.BROKEN

    out, err = capsys.readouterr()
    golden("prove", out.splitlines()[0])
    assert all(f"KNOWN BUG {need.protocol_bug} (F" in out for need in NEEDED.values())
    assert "REFUTED" not in out
    assert "steps to prove" in err
    assert "not cached" not in err


def test_a_failure_that_no_missing_repair_explains_is_shown_with_numbers(
    monkeypatch, capsys, golden
):
    """The first defect acknowledges a batch without a quorum.

    The omitted repair `keep-latch` does not explain that, so the report shows a counterexample
    instead of a known bug.
    """
    with seeded(DEFECTS[0]):
        result = prove_step("a batch arrives", REPAIRED, 1, stops_at_first=True)
    monkeypatch.setattr(command, "prove_all", lambda *_, **__: [result])

    assert run(["prove", "--repaired", "--without", "keep-latch"]) == Exit.BROKEN

    out = capsys.readouterr().out
    assert ": opened at " in out
    golden("prove", out, "keep-latch,", "REFUTED")
    assert "KNOWN BUG" not in out


def test_unsupported_symbolic_operations_are_undecided_and_exceptions_are_refuted(golden):
    """Replace the rule for a broker's restart in two ways.

    One hashes a symbolic offset, which the proof cannot do. The other raises `KeyError` from a
    billion on, which is a real failure.
    """
    hashing = replace(REPAIRED, come_back=lambda log: {log.start: log}[log.start])
    raising = replace(REPAIRED, come_back=lambda log: log if log.start < 10**9 else {}[0])

    golden("prove", prove_step("a broker restarts", hashing, 1)["unknown"])
    assert refuted_in("a broker restarts", raising) == {
        "a_step_ends_in_a_state_of_the_assumed_shape"
    }


@pytest.mark.parametrize(
    "arguments",
    [
        "--repaired a_requested_roll_is_owed",
        "--repaired --without keep-lach",
        "--mode raft --without keep-latch",
        "--repaired --defect D999",
        "--replicas 2",
    ],
)
def test_invalid_arguments_of_the_durability_proof_are_a_usage_error(arguments, capsys, golden):
    assert run(["prove", *arguments.split()]) == Exit.USAGE
    golden("prove", capsys.readouterr().err)


@pytest.mark.slow
def test_the_invariant_holds_in_the_states_of_the_open_search():
    """Check the proof's invariant in the states that any two requests or faults reach.

    A part with the parameter `it` applies to such states, and each must be checked unless it is in
    `unseen`. `python -m bench.detection.durability reached` searches further.
    """
    # Each result is (number of states, the invariant's parts that were checked, those that broke).
    found = [
        judge_search(f"open-{each}-repaired", acts=2) for each in ("healing", "orders", "apart")
    ]
    judged = {name for _, own, _ in found for name in own}
    of_states = {each.__name__ for each in invariant.PARTS if "it" in signature(each).parameters}
    unseen = {  # what follows from the others, or is under way in none of these scopes
        "committed_records_stay_on_a_majority",
        "committed_records_lie_below_the_edge",
        "a_sealed_segment_has_a_whole_copy",
        "a_replica_confirms_only_what_it_took",
        "a_recovery_hears_only_what_was_taken",
        "a_recovered_end_is_committed_or_sealed",
        "an_order_to_cut_names_the_edge",
    }

    assert sum(states for states, _, _ in found) > 500
    assert not any(broken for _, _, broken in found)
    assert of_states - judged == unseen


def test_the_invariant_breaks_in_the_states_of_a_protocol_that_forgets_its_fences():
    """Without the repair `keep-latch`, a broker that deletes a copy forgets its fence."""
    # Item 2 of the result names the parts of the invariant that broke.
    name = "open-healing-repaired:without=keep-latch"

    assert "a_sealed_segment_commits_nothing_above_its_edge" in judge_search(name, acts=1)[2]


@pytest.mark.slow
@pytest.mark.long_except(every=4)
@pytest.mark.parametrize(
    "step",
    [
        "a deletion lands",
        "a fence arrives",
        "a fence is recorded",
        "a segment grows in the abstract log",
    ],
)
def test_another_solver_gives_the_same_answers(step):
    """`hear` collects each query with our solver's answer. `second` asks the other solver."""
    queries = []

    prove_step(step, REPAIRED, 1, hear=lambda *question: queries.append(question))

    assert {answer for _, answer in queries} == {"sat", "unsat"}
    assert [second(smt_script(step, *each)) for each in queries] == [
        answer for _, answer in queries
    ]


@pytest.mark.long_except(every=4)
@pytest.mark.slow_except(every=5)
@pytest.mark.parametrize("seed", range(5))
def test_a_run_length_encoded_log_behaves_like_a_plain_log(seed):
    """Apply the same random appends, slice and truncation to both kinds of log.

    A plain record has its serial number in its timestamp, so that the contents can be compared.
    """
    source = random.Random(seed)

    def spelled(log):
        # Expand each run into one (serial number, offset) for each of its records.
        runs = runs_of(log.records)
        return [(r.serial + n, first_offset(r) + n) for r in runs for n in range(r.count)]

    for _ in range(40):
        plain = encoded = store.Log(source.randrange(5))
        for _ in range(source.randint(1, 3)):
            count, serial = source.randint(1, 4), plain.end
            batch = tuple(Record(None, b"", timestamp=serial + n) for n in range(count))
            plain = store.append(plain, batch)[0]
            with symbolic_lengths(), symbolic_records():
                encoded = store.append(encoded, RunList(record_run(serial, count, None)))[0]
        part, edge = slice(source.randint(-9, 9), source.randint(-9, 9)), source.randrange(15)
        plain = store.cut(replace(plain, records=plain.records[part]), edge)
        with symbolic_lengths(), symbolic_records():
            encoded = store.cut(replace(encoded, records=encoded.records[part]), edge)

        assert spelled(encoded) == [(each.timestamp, each.offset) for each in plain.records]
        assert encoded.latch.end == plain.latch.end


@pytest.mark.slow
def test_a_failover_that_waited_for_its_write_back_undoes_no_later_move():
    """[REP-15] The failover of f1 pauses before it has finished.

    Meanwhile f2 fails over too, and healing replaces two replicas. When f1 continues, it must not
    restore the old replicas. In the script, lines with the same number belong to one operation.
    """
    steps = (
        "1: f1 produces a0 at once",
        "2: f1 produces b0 at once, but it misses b2 and it misses b3",
        "3: the copies at b3 are damaged",
        *("4: f1 fails over", "4: goes on", "4: goes on"),
        "5: f2 fails over at once",
        "6: f1 replaces b1 by b4 in r0.s0 at once",
        "7: f1 replaces b2 by b5 in r0.s0 at once",
    )
    scope = f"run-repaired:brokers=5,replicas=3,messages=apart,steps={'; '.join(steps)}"

    assert run(["check", scope]) == Exit.OK
