"""An accepted change excuses exactly its own calls, and a journal is judged by its replay."""

from dataclasses import replace
from datetime import date
from random import Random

import pytest

from malachi_model.checker.calls.environment import new_backend
from malachi_model.checker.calls.operations import OPERATIONS, operation_with
from malachi_model.checker.conform.frontend.checking.mismatches import DIFFERENCES
from malachi_model.checker.conform.frontend.playing.accepted import (
    NOTHING_ACCEPTED,
    Acceptance,
    Sighting,
    accepted_toml,
    read_accepted,
    split_tables,
)
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.playing.suite_run import run_scenario
from malachi_model.checker.conform.frontend.results.known_failures import compare_with_known
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.scenarios.targeted import steps_of
from malachi_model.checker.conform.frontend.scenarios.walks import walk
from malachi_model.checker.conform.frontend.stand_ins.defective import FAULTY_BROKERS
from malachi_model.checker.conform.frontend.stand_ins.serving import reference_adapter
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Limits
from malachi_model.checker.support.exits import CommandError
from malachi_model.spec.commands import CommitOffset
from malachi_model.spec.replies import Failed

TAKING = Acceptance("documented at L3", takes_all=True)


def scenario_of(*some):
    return Scenario(
        "mine",
        new_backend("raft"),
        (*steps_of(["topic is created", "open", *some]),),
        may_be_tamed=True,
    )


SEALING = scenario_of("produce", "record_seal", "produce_plan", "metadata")


def frontend(**wrappers):
    changed = {op: operation_with(op, wrapper) for op, wrapper in wrappers.items()}
    return reference_adapter({**OPERATIONS, **changed})


def played(adapter, scenario, acceptance=NOTHING_ACCEPTED, level="L3"):
    bench = Bench(lambda: InProcess(adapter), Limits(), acceptance=acceptance)
    return run_scenario(bench, scenario, level, shrink=False)


def found_in(result, acceptance=TAKING):
    return acceptance.found_in(Sighting(result.scenario, change) for change in result.changes)


def accepting(adapter, scenario, level="L3"):
    found = found_in(played(adapter, scenario, TAKING, level))
    return Acceptance(TAKING.against, tuple(it.entry for it in found))


def skipping(count):
    """A seal that leaves some segment numbers out."""

    def record_seal(original, front, roll, *given):
        after, reply = original(front, roll, *given)
        number = after.sequences[roll.range_id] + count
        return replace(after, sequences=after.sequences.set(roll.range_id, number)), reply

    return record_seal


def sealing_at(shift):
    """A seal that sends another time."""

    def record_seal(original, front, roll, end, size, sealed_at, tell):
        return original(front, roll, end, size, sealed_at + shift, tell)

    return record_seal


def test_the_reference_goes_on_from_the_state_that_an_accepted_change_leaves():
    adapter = frontend(record_seal=skipping(1))

    result = played(adapter, SEALING, accepting(adapter, SEALING))

    assert played(adapter, SEALING).outcome == "fail/state"
    assert (result.outcome, result.calls) == ("pass", 5)
    assert [it.mismatch.op for it in result.changes] == ["record_seal"]
    assert result.changes[0].fingerprint == "9708eb79", "users' files have it"


@pytest.mark.parametrize(
    ("change", "level"), [(skipping, "L3"), (sealing_at, "L3"), (sealing_at, "L2")]
)
def test_a_second_change_of_the_same_function_fails_although_it_looks_alike(change, level):
    acceptance = accepting(frontend(record_seal=change(1)), SEALING, level)

    same, other = (
        played(frontend(record_seal=change(n)), SEALING, acceptance, level) for n in (1, 2)
    )

    assert same.outcome == "pass"
    assert other.outcome in DIFFERENCES
    assert acceptance.has_symptom(other.mismatch)


def test_a_mistake_behind_an_accepted_change_fails():
    acceptance = accepting(frontend(record_seal=skipping(1)), SEALING)
    adapter = frontend(
        record_seal=skipping(1), produce_plan=lambda _, front, *_a: (front, Failed("no"))
    )

    assert played(adapter, SEALING, acceptance).mismatch.op == "produce_plan"


def test_an_accepted_change_that_is_undone_fails():
    acceptance = accepting(frontend(record_seal=skipping(1)), SEALING)

    assert not compare_with_known(played(frontend(), SEALING, acceptance), {}, date.min).is_expected


def test_a_random_scenario_may_show_the_symptom_of_an_accepted_change():
    acceptance = accepting(frontend(record_seal=skipping(1)), SEALING)
    drawn = replace(SEALING, id="walk-roll-77")

    assert played(frontend(record_seal=skipping(2)), drawn, acceptance).outcome == "pass"
    assert played(frontend(record_seal=sealing_at(1)), drawn, acceptance).outcome == "fail/effect"


def test_a_later_change_gets_an_entry_of_its_own_and_the_earlier_keeps_its_reason():
    (entry,) = accepting(frontend(record_seal=skipping(1)), SEALING).entries
    again = replace(TAKING, entries=(replace(entry, reason="why"),))
    adapter = frontend(
        record_seal=skipping(1), produce_plan=lambda _, front, *_a: (front, Failed("no"))
    )

    found = found_in(played(adapter, SEALING, again), again)

    assert [(it.entry.reason, it.is_new) for it in found] == [
        ("why", False),
        ("to be explained", True),
    ]


@pytest.mark.parametrize(("other_rule", "entries"), [("PRD-17", 1), ("PLC-8", 2)])
def test_changes_of_one_call_share_an_entry_only_within_a_chapter(other_rule, entries):
    (change,) = played(frontend(record_seal=skipping(1)), SEALING, TAKING).changes
    sightings = [
        Sighting(
            replace(SEALING, id=rule),
            replace(change, mismatch=replace(change.mismatch, rule_id=rule)),
        )
        for rule in ("PRD-15", other_rule)
    ]

    assert len(TAKING.found_in(sightings)) == entries


def test_a_known_failure_is_not_accepted():
    taking = replace(TAKING, known=frozenset({"fail/state record_seal state.sequences"}))

    assert played(frontend(record_seal=skipping(1)), SEALING, taking).outcome == "fail/state"


def test_a_change_that_varies_is_not_accepted():
    shifts = iter(range(1, 99))

    def record_seal(*given):
        return sealing_at(next(shifts))(*given)

    assert played(frontend(record_seal=record_seal), SEALING, TAKING).outcome == "flaky"


@pytest.mark.slow
@pytest.mark.long_except(every=12)
@pytest.mark.parametrize("broker", FAULTY_BROKERS, ids=lambda broker: broker.name)
def test_whatever_a_defective_frontend_does_can_be_accepted_except_a_crash(broker, tmp_path):
    scenario = replace(walk("mixed", 0), id="mine", may_be_tamed=True)
    first = played(broker.adapter(), scenario, TAKING)
    path = tmp_path / "known.toml"
    path.write_text("".join(map(accepted_toml, found_in(first))))

    second = played(broker.adapter(), scenario, Acceptance(TAKING.against, read_accepted(path)))

    assert first.outcome not in {*DIFFERENCES, "flaky"}
    assert (second.outcome, second.changes, second.is_as_accepted) == (
        first.outcome,
        first.changes,
        True,
    )


@pytest.mark.parametrize("text", ["accepted = 3", "[[accepted]]\nreason = 'why'"])
def test_a_wrong_entry_is_refused_with_its_file(text, tmp_path):
    path = tmp_path / "known.toml"
    path.write_text(text)

    with pytest.raises(CommandError, match=r"known\.toml"):
        read_accepted(path)


@pytest.mark.parametrize("seed", range(20))
def test_the_entries_of_a_file_are_told_apart_with_their_comments(seed):
    random = Random(seed)
    kinds = random.choices(["known", "accepted"], k=random.randrange(6))
    entries = [
        (kind, "\n" + f"# [[known]] {at}\n" * random.randrange(3) + f"[[{kind}]]\nid = {at}\n")
        for at, kind in enumerate(kinds)
    ]

    opening, tables = split_tables("# mine\n" + "".join(text for _, text in entries))

    assert opening == "# mine\n"
    for kind, text in tables.items():
        assert text == "".join(own for name, own in entries if name == kind)


def journaling(edit):
    """A frontend whose `commit_offset` edits the journal."""

    def commit_offset(original, front, group, topic, positions, tell):
        after, reply = original(front, group, topic, positions, tell)
        journal = edit(front.journal, CommitOffset(group, topic, positions))
        return replace(after, journal=journal), reply

    return frontend(commit_offset=commit_offset)


ONE, MOVING = "commit 1", "topic begins to move"
TWO = {"call": "commit_offset", "group": "g", "positions": [[["t", 0], [0, 2]]]}


@pytest.mark.parametrize("level", ["L1", "L3"])
@pytest.mark.parametrize(
    ("edit", "commits", "passes"),
    [
        (lambda journal, commit: (*journal, commit), (ONE, ONE), True),
        (lambda _, commit: (commit,), (ONE, TWO), True),
        (lambda journal, commit: journal or (commit,), (ONE, TWO), False),
        (lambda journal, _: journal, (ONE,), False),
        (lambda journal, commit: (*journal, replace(commit, group="h")), (ONE,), False),
        (
            lambda journal, commit: (*journal, commit),
            (ONE, "take_journal", MOVING, ONE),
            False,
        ),
    ],
    ids=["repeated", "only the last", "only the first", "none", "invented", "refused"],
)
def test_a_journal_passes_if_its_replay_restores_the_same(edit, commits, passes, level):
    scenario = scenario_of("journal", *commits, "take_journal")

    assert (played(journaling(edit), scenario, level=level).outcome == "pass") == passes
