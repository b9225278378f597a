"""The history of a run of the target protocol, before the judge of client histories."""

from malachi_model.checker.model.network.playing.service import READER
from malachi_model.checker.model.network.simulator.actions import Ask
from malachi_model.checker.observe.histories.history_judge import judge_history
from malachi_model.checker.observe.histories.native import parse_events
from malachi_model.checker.observe.histories.of_network import history_of
from malachi_model.reference.target.messages import Response


def lines_of(player):
    """What the clients of a run asked and were told."""
    events = []
    for played in player.played:
        events += [played.action] if isinstance(played.action, Ask) else []
        events += [message for _, message in played.sent if isinstance(message, Response)]
    return history_of(events, lambda each: (*player.truth.sources(each), each)[0], [READER])


def verdict_of(lines):
    """The verdict of the judge that also reads the histories of real clusters."""
    return judge_history(parse_events(enumerate(lines, 1)))
