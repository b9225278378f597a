"""Plays a run again on the recorded rules, which are the last accepted version of the reference.

After an edit, `experiments` asks whether a violation also happens without the edit. The invariants
and the detectors of known bugs import the reference too, so replacing a few functions is not
enough. A child process therefore imports the recorded rules in the place of today's, and then
imports the checker.

For example, the parent sends a call that plays a `Replay`, and the child answers with a `Replayed`
that names the violated invariants.
"""

import atexit
import os
import pickle
from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial
from typing import NamedTuple, TypeVar

from malachi_model.checker.model.malachi.calls.rules import Rules
from malachi_model.checker.model.malachi.calls.todays_rules import rules_for_callers
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.random.footprints import PartialProduces, partial_produces
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.model.malachi.random.rule_invariants import TracedPlayer
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.pool import NewPython, make_calls
from malachi_model.checker.versions import recorded_rules
from malachi_model.reference.today_table import OF_TODAY

Answer = TypeVar("Answer")


class Replay(NamedTuple):
    """A request to play a run again."""

    script: Script
    repairs: frozenset[str]
    """With today's callers, only the repairs that Malachi has not adopted."""
    is_traced: bool
    """Whether the invariants of the rules are checked too."""
    without: frozenset[str] = frozenset()
    """The invariants whose violation does not end the run."""

    def play(self) -> Player:
        """Play the run on the rules that this process has imported."""
        rules = rules_for_callers(self.script.callers, self.repairs)
        player_type = TracedPlayer if self.is_traced else Player
        return player_type(self.script, rules, self.without).play_script()


def replay_of(script: Script, rules: Rules, *, is_traced: bool) -> Replay:
    """Return the request to play a script with the repairs that some rules have."""
    adopted = OF_TODAY if script.callers == "today" else frozenset()
    return Replay(script, rules.repairs - adopted, is_traced)


class Replayed(NamedTuple):
    """How a run has ended when it was played again."""

    broken: frozenset[str]
    doubted: frozenset[str]
    is_same_run: bool
    """Whether each message and each fault of the script came about."""
    partial_produces: PartialProduces


def replay_on_recorded_rules(replay: Replay) -> Replayed | None:
    """Play a run on the recorded rules; return None if they cannot play it."""
    answer = call_on_recorded_rules(partial(_replayed, replay), is_whole=False)
    if answer is None:
        _warn_once()
    return answer


def call_on_recorded_rules(call: Callable[[], Answer], *, is_whole: bool) -> Answer | None:
    """Make a call in the child; return None if it fails there. See `import_recorded_rules`."""
    child = _replaying_process(os.getpid(), is_whole=is_whole)
    # The inner pickle lets the child go on if it lacks one of the call's classes.
    child.send(partial(_try_call, pickle.dumps(call)))
    answer: Answer | None = child.receive()
    # The child fails if the checker imports something that the recorded rules lack.
    return None if child.has_failed else answer


@cache
def _warn_once() -> None:
    """Warn that replays fail. The cache limits this to one warning in each process."""
    complain(
        "some runs cannot be replayed on the recorded rules. In those runs, a violation counts as"
        " a known bug if that bug's repair removes it. `check --record` records the rules again."
    )


@cache
def _replaying_process(_parent: int, *, is_whole: bool) -> NewPython:
    """Start the child that has the recorded rules, or return the one that is running.

    `_parent` is the caller's process id. As the key of the cache, it gives each fork its own child.
    """
    child = NewPython(make_calls, is_quiet=True)
    atexit.register(child.stop)
    child.send(partial(recorded_rules.import_recorded_rules, is_whole=is_whole))
    child.receive()  # An error ends the child, so it never answers with today's rules.
    return child


def _try_call(call: bytes) -> object:
    with suppress(Exception):  # such as an act that needs a rule which is newer
        return pickle.loads(call)()  # noqa: S301 - from our own process
    return None


def _replayed(replay: Replay) -> Replayed:
    player = replay.play()
    return Replayed(
        player.broken,
        player.doubted,
        is_same_run=not player.unmet,
        partial_produces=partial_produces(player.footprints),
    )
