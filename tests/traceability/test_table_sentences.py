"""The sentences of the table of guarantees allow what the repaired protocol does in plain runs."""

from functools import partial

from malachi_model.checker.machine.scopes.machine_scopes import parse_machine, start_of
from malachi_model.checker.report.lookup.spec_lookup import properties
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.invariants import run
from malachi_model.reference.machine.state import LEFT, RIGHT, ROOT
from malachi_model.spec.vocabulary import START
from tests.support.pages.guarantee_table import GUARANTEES

F1 = ("f1",)


def test_both_halves_report_an_expired_offset_and_a_history_passes_it():
    state = start_of(parse_machine("machine-repaired:produce=1"))
    produce = (actions.produce, b"0")
    for step in (produce, (actions.roll,), (actions.expire,), produce, (actions.split, ROOT)):
        state = run(state, F1, *step)
    read = partial(actions.read_copy, state)

    history = state.rules.stream_history(state.front, LEFT, START, 9, read)
    pages = [state.rules.read_consume(state.front, half, START, 9, read) for half in (LEFT, RIGHT)]

    assert [record.offset for record in history.records] == [1]
    assert not hasattr(history, "skips")
    assert "`stream_history` reports none" in properties()["S17"]
    assert [[skip.from_offset for skip in page.skips] for page in pages] == [[0], [0]]
    assert "both halves of a split may report the same offset" in properties()["S17"]


def test_lost_batches_fill_a_segment():
    state = start_of(parse_machine("machine-repaired:produce=1,segment_records=1"))
    (state,) = actions.outcomes(state, actions.produce, "f1")
    (batch,) = (message for message in state.network if message.action is actions.append)

    (segment,) = run(state, F1, actions.lose, batch).metadata.segments.values()

    assert segment.length == 0
    assert "even if they were lost" in GUARANTEES["no_segment_is_closed_without_a_cause"]
