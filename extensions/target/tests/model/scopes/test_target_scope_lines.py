"""The parser of a scope's lines, on seeded random input."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from malachi_model.extensions.target.model.playing.wording import action_text
from malachi_model.extensions.target.model.scopes.bounds import Bounds, LineError
from malachi_model.extensions.target.model.scopes.scope_lines import Reader, first_line, layout_of
from malachi_model.extensions.target.model.simulator.actions import (
    Action,
    Elapse,
    Restart,
    SetClock,
)

LAYOUT = layout_of(Bounds(coordinators=1))
NODES = st.sampled_from(Reader(LAYOUT).nodes)
LINES = [
    "p1 asks f1 to produce a b ; late: * -> b2: Replicate ; lost: b1 -> b3",
    "r1 asks f1 to consume t/r0 from 0:1 up to 2",
    "r1 asks f1 to commit 0:1 in t/r0",
    "o1 asks f1 to merge t/r1 and t/r2",
    "o1 asks f1 to add b1",
    "c1 ticks and suspects b1 b2",
    "b1 finds t/r0/s0 damaged",
    "100 ms pass",
    "c1 has a clock that is 100 ms behind",
]
WORDS = st.sampled_from(sorted({word for line in LINES for word in line.split()}))
ODD = "0-:,;/*>t \n\N{ARABIC-INDIC DIGIT ONE}\N{SNOWMAN}"
DURATIONS = st.integers(0, 10**15)


@pytest.mark.slow
@given(
    st.builds(Elapse, DURATIONS)
    | st.builds(SetClock, NODES, DURATIONS | DURATIONS.map(int.__neg__))
    | st.builds(Restart, NODES)
)
def test_a_step_of_time_or_a_restart_can_be_copied_from_a_report_into_a_scope(action):
    assert Reader(LAYOUT).action(action_text(action)) == action


@given(
    st.sampled_from(LINES),
    st.integers(0, 12),
    st.lists(WORDS | st.text(ODD, max_size=4), max_size=2),
)
def test_a_line_with_a_wrong_word_is_read_or_refused_and_never_crashes(line, place, others):
    words = line.split()
    words[place : place + 1] = others

    with suppress(LineError):
        action, _, _ = first_line(" ".join(words), Reader(LAYOUT))
        assert isinstance(action, Action)
