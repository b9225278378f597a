"""Checks a simulated run of the target protocol as if it were the history of a real cluster."""

from malachi_model.extensions.observe.histories.history_checker import judge_history
from malachi_model.extensions.observe.histories.native import parse_events
from malachi_model.extensions.target.library.of_network import history_of
from malachi_model.extensions.target.model.playing.liveness_driver import READER
from malachi_model.extensions.target.model.simulator.actions import Ask
from malachi_model.reference.target.messages import Response


def lines_of(player):
    """Return the requests and responses of a run's clients, as the lines of a client history."""
    events = []
    for played in player.played:
        events += [played.action] if isinstance(played.action, Ask) else []
        events += [message for _, message in played.sent if isinstance(message, Response)]
    # The function gives a range's oldest ancestor, or the range itself if it has none.
    return history_of(events, lambda each: (*player.truth.sources(each), each)[0], [READER])


def verdict_of(lines):
    """Return the verdict of `judge` on these lines."""
    return judge_history(parse_events(enumerate(lines, 1)))
