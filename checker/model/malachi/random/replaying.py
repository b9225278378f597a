"""Plays a run again on the recorded rules, which are the last accepted version of the reference.

After an edit, `experiments` asks whether a violation also happens without the edit. The invariants
and the detectors of known bugs import the reference too, so replacing a few functions is not
enough. A child process therefore imports the recorded rules in the place of today's, and then
imports the checker.

For example, the parent sends a call that plays a `Replay`, and the child answers with a `Replayed`
that has the violations.
"""

import atexit
import os
import pickle
import re
from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial
from typing import NamedTuple

from malachi_model.checker.invariants.bindings import all_invariants
from malachi_model.checker.model.malachi.cluster.search.ordered import RunStep, parse_step
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.state import TOPIC
from malachi_model.checker.model.malachi.guarantees.violations import Violation
from malachi_model.checker.model.malachi.random.arguments import is_offered
from malachi_model.checker.model.malachi.random.footprints import PartialProduces, partial_produces
from malachi_model.checker.model.malachi.random.free_choices import FreeChoices, choices_in
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.model.malachi.random.rule_invariants import TracedPlayer
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.rules.todays_rules import rules_for_callers
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.pool import NewPython, make_calls
from malachi_model.checker.versions import recorded_rules
from malachi_model.reference.today_table import CODE_BUGS, OF_TODAY
from malachi_model.reference.vnodes import View, merged

NEW_IDS = "new-range-ids"
RANGE_NAME = re.compile(r"\br(?P<number>\d+)\b(?=(?:\.s\d+)?(?: of (?P<topic>\w)\b)?)")


class Variation(NamedTuple):
    """How to play a run again."""

    is_traced: bool = False
    """Whether the invariants of the rules are checked too."""
    fixes: frozenset[str] = frozenset()
    """Further repairs and local fixes, which the rules lacked when the run was first played."""
    keeps_to_offers: bool = False
    """Whether to leave out an act that makes sense only without the fixes.

    For example, a move of an active segment destroys a segment that a fix has let be sealed.
    """
    choices: FreeChoices | None = None
    """The brokers to prefer."""


class Replay(NamedTuple):
    """A request to play a run again."""

    script: Script
    repairs: frozenset[str]
    """With today's callers, the repairs that Malachi has not adopted, and the local fixes."""
    is_traced: bool
    choices: FreeChoices | None = None

    def play(self) -> Player:
        """Play the whole run, whatever it violates, on the rules that this process has."""
        variation = Variation(self.is_traced, choices=self.choices)
        return play_varied(self.script, self._rules_with, variation)

    def own_choices(self) -> FreeChoices | None:
        """Return the brokers that this process's rules prefer; None if they cannot play the run."""
        with suppress(Exception):  # the replay goes on after a violation, where a rule may raise
            return choices_in(self.play())
        return None

    def rerun(self, variation: Variation) -> dict[Violation, frozenset[str]]:
        """Return the violations of a variation of the run."""
        return play_varied(self.script, self._rules_with, variation).violations

    def _rules_with(self, fixes: frozenset[str]) -> Rules:
        return rules_for_callers(self.script.callers, self.repairs | fixes)


def play_varied(
    script: Script, rules_with: Callable[[frozenset[str]], Rules], variation: Variation
) -> Player:
    """Play a whole run, whatever it violates. `rules_with` adds fixes to the run's own rules."""
    player_type = TracedPlayer if variation.is_traced else Player
    player = player_type(script, rules_with(variation.fixes), without=all_invariants())
    if variation.choices is not None:
        variation.choices.impose_on(player)
    unfixed = Player(script, rules_with(frozenset()))
    has_new_ids = NEW_IDS in player.rules.repairs - unfixed.rules.repairs
    for step in map(parse_step, script.steps):
        player.requests.setdefault(step.act, step.line)
        own = with_new_ids(step, player.control) if has_new_ids else step
        if variation.keeps_to_offers:
            player.used = unfixed.used
            was_offered = step.line and is_offered(step.line, unfixed.situation())
            unfixed.play(step)
            if was_offered and not is_offered(own.line, player.situation()):
                continue
        player.play(own)
    player.finish()
    return player


def with_new_ids(step: RunStep, control: View) -> RunStep:
    """[REP-11] Count a step's ranges from their topic's first, which is no longer always r0."""

    def renamed(found: re.Match[str]) -> str:
        topic = found["topic"] or TOPIC
        first = min((it.seq for it in merged(control).ranges if it.topic == topic), default=0)
        return f"r{first + int(found['number'])}"

    rename = partial(RANGE_NAME.sub, renamed)
    line = step.line if " produces " in step.line else rename(step.line)  # r0 may be a record
    faults = tuple(map(rename, step.faults))
    return step._replace(line=line, faults=faults, segment=rename(step.segment))


def replay_of(script: Script, rules: Rules, *, is_traced: bool) -> Replay:
    """Return the request to play a script with the repairs that some rules have."""
    if script.release is None:
        return Replay(script, rules.repairs, is_traced)
    fixed_bugs = CODE_BUGS.keys() - rules.code_bugs
    return Replay(script, (rules.repairs - OF_TODAY).union(fixed_bugs), is_traced)


class Replayed(NamedTuple):
    """What a run has violated when it was played again."""

    violations: frozenset[Violation]
    is_same_run: bool
    """Whether each message and each fault of the script came about."""
    partial_produces: PartialProduces


def replay_on_recorded_rules(replay: Replay) -> Replayed | None:
    """Play a run on the recorded rules; return None if they cannot play it."""
    answer = call_on_recorded_rules(partial(_replayed, replay), is_whole=False)
    if answer is None:
        _warn_once()
    return answer


def call_on_recorded_rules[Answer](call: Callable[[], Answer], *, is_whole: bool) -> Answer | None:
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
        frozenset(player.violations),
        is_same_run=not player.unmet,
        partial_produces=partial_produces(player.footprints),
    )
