"""Each invariant of the proof of contracts can fail, and so can the theorem on reading."""

import random
import tomllib
from dataclasses import replace

import pytest

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.bugs.protocol_bugs import PROTOCOL_BUGS
from malachi_model.checker.prove.contracts.claims import CLAIMS
from malachi_model.checker.prove.contracts.judging import Attempt
from malachi_model.checker.prove.contracts.learning import LearningSolver
from malachi_model.checker.prove.contracts.obligations import obligations
from malachi_model.checker.prove.contracts.refuted import REFUTED
from malachi_model.checker.prove.contracts.streams import COPIES, COUNTER, SOURCES
from malachi_model.checker.prove.contracts.worker import is_refuted, rules_of
from malachi_model.checker.prove.engine.paths import Explorer
from malachi_model.checker.prove.engine.solving import Solver
from malachi_model.checker.rules.first_topic import RANGE
from malachi_model.checker.rules.rules import RAFT, with_changes
from malachi_model.extensions.tools.traceability.strength import refutation_of
from malachi_model.reference import producing, rolling
from malachi_model.reference.repair_table import REPAIRS, ignoring_original
from malachi_model.reference.repairs import keep_what_came
from malachi_model.reference.today_table import CODE_BUGS
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import NoReplicas, Ok, Refusal
from malachi_model.spec.vocabulary import Cursor, Page
from testbed.checkouts import ROOT

SEEDED = tomllib.loads((ROOT / "tests/data/refuted_contracts.toml").read_text("utf-8"))
TURN = "a turn of read_consume in an ancestor"
DELIVERS = "a_page_delivers_what_is_stored_between_its_cursors"
BILLION = 10**9


def setting(**fields):
    """A mutant that overwrites some fields of the frontend which a call returns."""
    return lambda original, *given: replace(original(*given), **fields)


def with_page(**changes):
    """A mutant of `read_consume` that computes some fields of its page anew."""

    def mutant(original, *given):
        page = original(*given)
        if not isinstance(page, Page):
            return page
        return replace(page, **{name: change(page) for name, change in changes.items()})

    return TURN, {"read_consume": mutant}


def with_skips(**fields):
    return with_page(skips=lambda page: tuple(replace(skip, **fields) for skip in page.skips))


def undoes_all_batches(original, front, *given):
    after, reply = original(front, *given)
    return front if isinstance(reply, Refusal) else after, reply


def caps_the_counter(original, front, roll, end, *given):
    return original(front, roll, min(end, BILLION), *given)


def registers_one_further(original, view, command):
    after, reply = original(view, command)
    ((vnode, metadata),) = after.vnodes.items()
    if after is view:
        return after, reply
    moved = replace(metadata.segments[command.segment_id], start_offset=command.start_offset + 1)
    changed = replace(metadata, segments=metadata.segments.set(command.segment_id, moved))
    return replace(after, vnodes=Map({vnode: changed})), reply


def refuses_while_rolling(original, front, *given):
    return (front, NoReplicas()) if front.rolling else original(front, *given)


MUTANTS = {
    "a_call_changes_only_what_it_is_for": (
        "journal",
        {"journal": lambda _, front: producing.raise_counter(front, RANGE, 1)},
    ),
    "a_call_that_achieves_nothing_keeps_no_view": (
        "record_seal",
        {"record_seal": lambda *given: keep_what_came(4, *given)},
    ),
    "a_heal_with_a_garbled_reply_fails": (
        "apply_heal_reply of two commands",
        {"apply_heal_reply": lambda heal, *given: (heal(*given)[0], Ok())},
    ),
    "a_learned_end_stays_learned": (
        "forget_sealed",
        {"forget_sealed": setting(unrecovered=frozenset({RANGE}))},
    ),
    "a_new_segment_begins_where_the_sealed_ones_end": (
        "the control plane gets register_segment",
        {"command": registers_one_further},
    ),
    "a_produce_fails_only_for_a_cause": ("produce", {"produce": refuses_while_rolling}),
    "a_produce_keeps_only_the_batches_that_were_stored": (
        "produce to two ranges",
        {"produce": undoes_all_batches},
    ),
    "a_range_has_at_most_one_head": ("the control plane gets register_segment", {}),
    "a_refresh_ends_a_wait_only_with_its_roll": ("refresh", {"put_cache": setting(fencing=Map())}),
    "a_seal_moves_the_view_and_the_counter_together": (
        "record_seal",
        {"record_seal": caps_the_counter},
    ),
    "an_answer_for_an_expired_segment_only_clears": (
        "record_fence",
        {"record_fence": ignoring_original(rolling.record_seal)},
    ),
    "only_sending_a_fence_marks_a_roll": (
        "request_rolls",
        {"request_rolls": lambda request, *given: rolling.fences_to_send(request(*given), 0, 1)[0]},
    ),
    "an_empty_budget_is_refused": (
        "read",
        {"read": lambda read, *given: read(*given[:3], max(1, given[3]), given[4])},
    ),
    "a_page_stands_in_order": with_page(records=lambda page: (*page.records, *page.records)),
    "a_skip_of_unknown_length_ends_its_source": (
        "a turn of read_consume in the range",
        with_skips(offsets=None)[1],
    ),
    "a_turn_adds_only_of_its_source": with_skips(source_range_id=SOURCES[1]),
    "a_turn_stays_in_its_source_or_begins_the_next": with_page(cursor=lambda _: Cursor(1, 1)),
}
"""For the invariants without a seeded defect: an obligation, and changes of the rules."""


def test_every_claimed_invariant_has_a_defect_or_a_mutant():
    claimed = {name for claims in CLAIMS.values() for name in claims.invariants}

    assert claimed == SEEDED.keys() | MUTANTS.keys()


@pytest.mark.slow
@pytest.mark.long_except(every=5)
@pytest.mark.parametrize("invariant", SEEDED)
def test_a_seeded_defect_refutes_the_invariant(invariant):
    defect, obligation = SEEDED[invariant]

    assert is_refuted(obligation, invariant, rules_of("documented", defect=defect))


@pytest.mark.slow
@pytest.mark.parametrize("invariant", MUTANTS)
def test_a_mutant_refutes_the_invariant(invariant):
    obligation, changes = MUTANTS[invariant]

    assert is_refuted(obligation, invariant, with_changes(RAFT, changes))


@pytest.mark.slow
@pytest.mark.long_except(every=5)
@pytest.mark.parametrize("defect", REFUTED)
def test_each_recorded_defect_is_refuted(defect):
    assert refutation_of(defect) is not None


READING_BUGS = {
    "stale-end": (TURN, {COPIES}),
    "missing-copy": (f"{TURN}, with faults", {COUNTER}),
    "mute-ancestor": (TURN, {COUNTER, COPIES}),
    "gap-before-empty": (TURN, {COUNTER, COPIES}),
}
"""For each bug, an obligation and the premises that rule out the other bugs."""


@pytest.mark.slow
@pytest.mark.parametrize(
    "bug", sorted({it for each in CLAIMS.values() for it in each.reading_bugs})
)
def test_each_bug_that_the_report_names_refutes_the_theorem_on_reading(bug):
    name, premises = READING_BUGS[bug]
    rules = with_changes(RAFT, CODE_BUGS.get(bug, {}))
    theorem = [DELIVERS, "a_skip_counts_each_offset_that_is_gone_once"]

    attempt = Attempt(name, obligations(frozenset(premises))[name], rules, theorem)
    verdicts = attempt.prove(LearningSolver(None), set())["laws"]

    assert bug in {*BUGS, *(each.name for each in PROTOCOL_BUGS)}
    assert any(verdict["refuted"] and verdict["law"] in theorem for verdict in verdicts)


@pytest.mark.slow
@pytest.mark.parametrize("repair", ["known-ends", "any-replica"])
@pytest.mark.parametrize(
    ("call", "invariant"),
    [("a turn of read_consume", DELIVERS), ("stream_history", "a_history_holds_what_is_listed")],
)
def test_the_theorem_on_reading_needs_its_repairs(repair, call, invariant):
    rules = rules_of("repaired", REPAIRS.keys() - {repair})

    assert is_refuted(f"{call} in an ancestor, with faults", invariant, rules, "repaired")


@pytest.mark.slow_except(every=5)
@pytest.mark.parametrize("seed", range(5))
def test_the_learning_solver_finds_the_same_paths_as_the_plain_one(seed):
    def outcomes(solver):
        explorer = Explorer(solver)

        def compare():
            dice, unknowns = random.Random(seed), [explorer.integer(name, 0) for name in "abc"]
            pairs = (dice.sample(unknowns, 2) for _ in range(8))
            return tuple(one + dice.randrange(3) <= other for one, other in pairs)

        paths = list(explorer.paths(compare))
        assert all(atom.is_true(path.witness) for path in paths for atom in path.condition)
        return {path.outcome for path in paths}

    assert outcomes(LearningSolver(None)) == outcomes(Solver())
