"""What the wider random runs draw, and that they can be played again.

A message's id is its sender, its receiver, its type, and its number among such messages.
`Deliver(id, is_old=True)` delivers a duplicate of an earlier message.
"""

from dataclasses import dataclass
from random import Random
from typing import Literal

import pytest

from extensions.target.tests.support.target_stage import Stage
from malachi_model.extensions.target.model.playing.player import ViolationError
from malachi_model.extensions.target.model.random.random_runs import play_script, shrink
from malachi_model.extensions.target.model.simulator.actions import Deliver, MessageId
from malachi_model.extensions.target.model.simulator.new_settings import (
    new_settings,
    with_new_settings_drawn,
)
from malachi_model.reference.target.messages import Status
from malachi_model.reference.target.values import Disk, Settings
from testbed.defects.target_edits import edited


def test_only_a_message_that_was_sent_can_arrive_once_more():
    """Only one `Append` was sent.

    Its duplicate is acknowledged again, and a second cannot arrive.
    """
    stage = Stage()
    stage.produce("a")
    first, second = (MessageId("f1", stage.brokers()[0], "Append", number) for number in (1, 2))

    assert not stage.network.is_possible(Deliver(second, is_old=True))
    assert [each.id.kind for each in stage.do(Deliver(first, is_old=True)).sent] == ["Stored"]


@pytest.mark.slow
def test_a_run_that_needs_an_old_duplicate_is_shrunk():
    """The edited store forgets which requests it has stored, so a duplicate `Append` is stored
    twice.

    Shrinking must drop steps and keep the violation, although that renumbers the duplicate.
    """
    stage = Stage()
    for value in "aba":
        stage.produce(value)
    again = Deliver(MessageId("f1", stage.brokers()[0], "Append", 3), is_old=True)
    with edited("values", "if request not in self.requests:", "if True:"):
        with pytest.raises(ViolationError):  # noqa: PT012 - it shows once the segment is sealed
            stage.do(again)
            stage.roll()
        script = stage.script
        short = shrink(play_script(stage.network.layout, script))

    assert short.broken
    assert len(short.script) < len(script)


def test_new_settings_are_drawn_from_their_types():
    """A user adds settings, and random runs vary them without being told how.

    Numbers get their default or 1 to 3, unless the class rejects the value. Strings keep their
    default.
    """

    @dataclass(frozen=True)
    class Later(Settings):
        window: int = 16
        limit: int | None = None
        is_eager: bool = False
        order: Literal["old", "new"] = "old"
        status: Status = Status.OPEN
        label: str = "x"

        def __post_init__(self):
            if self.window < 2:
                raise ValueError

    first = Later((Disk("b1", 0),), 1)

    drawn = [new_settings(with_new_settings_drawn(Random(seed), first)) for seed in range(60)]

    assert {name: {each[name] for each in drawn} for name in Later.__annotations__} == {
        "window": {2, 3, 16},
        "limit": {None, 1, 2, 3},
        "is_eager": {False, True},
        "order": {"old", "new"},
        "status": set(Status),
        "label": {"x"},
    }
