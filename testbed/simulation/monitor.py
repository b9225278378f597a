"""Checks the invariants on the events of a simulated run, as `check` and `judge` do."""

from collections.abc import Collection, Iterator, Sequence
from itertools import islice

from malachi_model.checker.bugs.protocol_bugs import PROTOCOL_BUGS
from malachi_model.checker.calls.events import Event
from malachi_model.checker.invariants.run_checker import RunChecker
from malachi_model.checker.invariants.run_history import Instant
from malachi_model.checker.model.malachi.cluster.steps.events import ABORTED
from malachi_model.spec.premises import clause_cited, in_words
from testbed.simulation.implementations import Member
from testbed.simulation.run_types import ClientHarm, SeedRun


def check_invariants(run: SeedRun, members: Sequence[Member]) -> None:
    """Check the invariants on a run's events, and add the first violation to `run.harm`.

    A run that already has a mismatch, or an entry in `run.harm`, is skipped. So is a run with
    repairs, because these invariants describe the rules without repairs.
    """
    if not (run.mismatch or run.harm or run.schedule.shape.repairs):
        references = [f"f{at}" for at, each in enumerate(members, 1) if not each.own]
        run.harm += islice(violations_in(run, references), 1)


def violations_in(run: SeedRun, references: Collection[str]) -> Iterator[ClientHarm]:
    """Yield each invariant that a run breaks, in the order of its events.

    A violation belongs to the bugs of the known counterexamples that explain it. If none does, it
    belongs to the bugs that the same step has triggered.

    Only the calls of the frontends in `references` are judged. Another implementation may keep
    another state, and use the freedoms of the specification: `frontend_calls.py` judges its calls.
    """
    checker = RunChecker(run.begun.mode, run.begun.policies, judges_harm=False)
    before = Instant(run.begun.authority)
    for number, (event, after, also) in enumerate(run.events, 1):
        is_opaque = isinstance(event, Event) and event.frontend not in references
        if event.reply is not ABORTED:
            for invariant, counterexamples in checker.check_event(
                event, before, after, also, is_opaque=is_opaque
            ):
                name, who = invariant.__name__, event.frontend or "somebody"
                known = f" This is {' and '.join(counterexamples)}." if counterexamples else ""
                text = (
                    f"event {number}, {event.call} of {who}, violates this: {in_words(invariant)}"
                )
                triggered_now = () if counterexamples else run.triggered.get(number - 1, ())
                protocol_bugs = tuple(
                    bug.name
                    for bug in PROTOCOL_BUGS
                    if bug.name in triggered_now or bug.variants.keys() & counterexamples
                )
                yield ClientHarm(name, clause_cited(invariant), text + known, name, protocol_bugs)
            before = after
