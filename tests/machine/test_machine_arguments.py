"""The settings that vary the arguments of the machine's actions."""

from dataclasses import replace

import pytest

from malachi_model import check, reach
from malachi_model.checker.machine.scopes.machine_scopes import parse_machine
from malachi_model.reference.machine.state import RIGHT


def test_each_record_of_a_batch_is_acknowledged_at_its_own_offset_from_the_start_on():
    found = reach("machine:produce=1,batch=3,start=7", lambda state: bool(state.acknowledged))

    assert sorted((it.value, it.offset) for it in found.state.acknowledged) == [
        (b"rec-1", 7),
        (b"rec-2", 8),
        (b"rec-3", 9),
    ]


def test_a_consumer_reads_on_after_a_short_page():
    def short_pages(original, front, range_id, cursor, _most, read):
        return original(front, range_id, cursor, 1, read)

    assert check("machine:produce=1,batch=3,page=2,consume=1", rules={"read_consume": short_pages})


def test_a_page_that_passes_a_record_shows_only_with_small_pages():
    def skipping(original, front, range_id, cursor, most, read):
        page = original(front, range_id, cursor, 99, read)
        return replace(page, records=page.records[:most]) if hasattr(page, "records") else page

    verdicts = [
        check(f"machine:produce=1,batch=3{page}", rules={"read_consume": skipping}).verdict
        for page in ("", ",page=2")
    ]

    assert verdicts == ["holds", "broken"]


def test_a_batch_takes_the_keys_in_turn_and_a_record_without_one_goes_to_the_last_range():
    def is_in_two_ranges(state):
        return len({ack.range_id for ack in state.acknowledged}) == 2

    found = reach("machine:produce=1,split=1,batch=3,keys=3", is_in_two_ranges)

    assert {it.key for it in found.state.acknowledged if it.range_id == RIGHT} == {b"3", None}


@pytest.mark.parametrize(
    ("budget", "setting", "condition"),
    [
        ("produce=1", "keys=2", lambda state: any(it.key == b"3" for it in state.acknowledged)),
        (
            "produce=2,roll=1,frontends=1",
            "primaries=2",
            lambda state: any(it.replica_set[0] == "b2" for it in state.metadata.segments.values()),
        ),
    ],
)
def test_a_setting_leads_to_states_that_the_defaults_lack(budget, setting, condition):
    assert not reach(f"machine:{budget}", condition)
    assert reach(f"machine:{budget},{setting}", condition)


def test_a_question_sees_a_fault_on_any_broker_unless_its_budget_says_otherwise():
    def has_lost_b4(state):
        return "b4" not in state.live

    assert reach("machine:produce=1,stop=1", has_lost_b4)
    assert not reach("machine:produce=1,stop=1,anywhere=0", has_lost_b4)


@pytest.mark.parametrize(
    ("setting", "advice"),
    [
        ("batch=0", "batch takes a number from 1 to 10000"),
        ("keys=6", "keys takes a number from 1 to 5"),
        ("primaries=5", "write primaries=4"),
        ("primaries=3,callers=today", "write frontends=3"),
    ],
)
def test_a_setting_that_cannot_work_is_refused(setting, advice):
    assert advice in parse_machine(f"machine:produce=1,{setting}")
