"""A new kind of fault that is only partly connected fails at once, and is not left out."""

from dataclasses import dataclass
from typing import get_args

import pytest

from extensions.target.tests.support.target_stage import Stage
from malachi_model.extensions.target.explorer import target_walk
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.playing.wording import action_text
from malachi_model.extensions.target.model.random import episodes
from malachi_model.extensions.target.model.random.drawing import Drawer
from malachi_model.extensions.target.model.random.mixes import FAULTS
from malachi_model.extensions.target.model.random.random_runs import draw_run
from malachi_model.extensions.target.model.simulator.actions import Fault, Stop
from malachi_model.extensions.target.model.target_cases import why_impossible


@dataclass(frozen=True)
class ResetLinks:
    """An action that the simulator does not know."""

    node: str


def inject_between_messages(kind, _monkeypatch):
    """Inject one kind of fault through the generator that draws single actions."""
    dice, layout, mix = draw_run(0)
    Drawer(dice, Player(layout), mix)._fault(kind)  # noqa: SLF001 - a run seldom draws it


def inject_in_an_episode(kind, monkeypatch):
    """Inject one kind of fault through the generator of episodes, at a broker and a frontend."""
    monkeypatch.setattr(episodes, "FAULTS", (kind,))
    monkeypatch.setattr(episodes, "FAVOURED_FAULTS", ())
    dice, layout, mix = draw_run(0)
    generator = episodes.Episodes(dice, Player(layout), mix)
    for node in (layout.brokers[0], layout.frontends[0]):
        generator.fault(node)


GENERATORS = (inject_between_messages, inject_in_an_episode)


@pytest.mark.parametrize("inject", GENERATORS)
@pytest.mark.parametrize("kind", FAULTS)
def test_both_generators_of_random_runs_have_a_case_for_each_fault(inject, kind, monkeypatch):
    """A generator raises `NotImplementedError` for a fault that it does not know."""
    inject(kind, monkeypatch)


@pytest.mark.parametrize("inject", GENERATORS)
def test_a_fault_without_a_case_does_not_become_another_fault(inject, monkeypatch):
    with pytest.raises(NotImplementedError, match="add a case for the fault 'flood' to"):
        inject("flood", monkeypatch)


@pytest.mark.parametrize(
    "use",
    [
        pytest.param(lambda player, action: player.network.is_possible(action), id="is_possible"),
        pytest.param(lambda player, action: player.network.do(action), id="do"),
        pytest.param(lambda _player, action: action_text(action), id="action_text"),
        pytest.param(why_impossible, id="why_impossible"),
    ],
)
def test_an_action_without_a_case_is_named_in_an_error(use):
    with pytest.raises(AssertionError, match="ResetLinks"):
        use(Stage(), ResetLinks("b1"))


def test_the_explorer_offers_each_fault_of_a_node():
    stage = Stage()
    stage.produce("a")
    stage.do(Stop("f1"))

    offered = (*target_walk._faults(stage), *target_walk._timers(stage))  # noqa: SLF001 - the choices, without a whole screen

    assert {*map(type, offered)} >= {*get_args(Fault)}
