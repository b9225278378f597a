"""Judges a run that is given as a stream of events, with the control plane and stores after each.

    checker = RunChecker(mode="raft")
    for event, before, after in steps:
        for broken in checker.check_event(event, before, after):
            print(broken.invariant.__name__, broken.counterexamples)

An event is a call of a frontend (`Event`), or what a store or somebody else does (`OuterEvent`). A
refresh is one event, as `Recorder` makes it. The work for a step depends on what it changes, and
not on the length of the run.
"""

from collections.abc import Collection, Iterable, Mapping
from functools import cache, partial
from typing import NamedTuple

from malachi_model.checker.calls.calls import Mode
from malachi_model.checker.calls.event_recorder import AnyEvent
from malachi_model.checker.invariants import of_harm as harm
from malachi_model.checker.invariants.answering import UNANSWERED, ClientAnswers
from malachi_model.checker.invariants.bindings import (
    Binding,
    Test,
    all_invariants,
    bindings_of,
)
from malachi_model.checker.invariants.known_counterexamples import counterexamples_in
from malachi_model.checker.invariants.of_repairs import OF_REPAIRS
from malachi_model.checker.invariants.queries import Need
from malachi_model.checker.invariants.run_history import Instant, RunLog
from malachi_model.checker.invariants.run_state import RunState
from malachi_model.checker.invariants.subjects import StepEvents
from malachi_model.spec.maps import Map
from malachi_model.spec.premises import Judgement, is_tempting, premise_of
from malachi_model.spec.vocabulary import PolicyName, TopicPolicy

UNMET: Mapping[Need, str] = {
    "callers": "it is about what the caller of a frontend decides, which no event of a call shows",
    "reads": "it is about the reads that a caller keeps, which no event of a call shows",
    "frontends": "it is about a frontend at any moment, and a run shows it only in its calls",
}
"""The kinds of data (`Need`) that a stream of events cannot provide, each with the reason."""
SAID_TWICE: Mapping[str, str] = {
    "no_two_acknowledged_records_share_an_offset": "no_two_acknowledged_batches_share_an_offset",
    "no_offset_is_given_twice": "no_two_acknowledged_batches_share_an_offset",
    "only_sealed_segments_are_removed": "only_a_sealed_segment_is_removed",
    "a_refresh_replays_what_was_commanded_since_the_read": (
        "what_the_read_can_take_survives_the_refresh"
    ),
}
"""The invariants that restate another one for use in searches, each with the reason.

A stream of events is checked only against the original invariant.
"""
OF_AUTHORITATIVE = frozenset(
    {
        "a_command_brings_the_control_planes_own_view",
        "a_command_changes_the_view_only_by_its_answer",
    }
)
"""The invariants that apply only in the mode `authoritative`.

In the other modes, a command does not bring the control plane's state to the frontend (RNG-41,
RNG-43).
"""
TOLD = ("batch", "batches", "position", "delivered", "cursor", "standing", "before: Queue")
"""The names of the invariant parameters that hold what clients were told.

Violations of invariants with such a parameter are reported first.
"""


class RunViolation(NamedTuple):
    """An invariant that an event breaks."""

    invariant: Judgement
    counterexamples: tuple[str, ...]
    """The known counterexamples that explain it; empty if none does."""


def why_not_judged(name: str) -> str | None:
    """Return why an invariant cannot be checked on a stream of events, or None if it can."""
    if name in harm.INVARIANTS:
        return UNANSWERED.get(name)
    if name in OF_REPAIRS:
        return "it is about a repair, and takes the internal events of a cluster"
    if name in SAID_TWICE:
        return f"{SAID_TWICE[name]} says the same"
    bindings = [it for it in bindings_of(all_invariants()[name]) if it.subject_kind != "question"]
    if not bindings:
        return "it takes values that no event shows"
    return next((UNMET[each] for each in bindings[0].needs if each in UNMET), None)


@cache
def invariants_of_rules() -> frozenset[str]:
    """Return the names of the invariants that check a run's rules, not what its clients see."""
    bindings = [each for each, _ in _invariants_for_runs("raft", frozenset())]
    told = {each.invariant.__name__ for each in bindings if not {*TOLD}.isdisjoint(each.keys)}
    return frozenset(each.invariant.__name__ for each in bindings) - told - {*harm.INVARIANTS}


@cache
def _invariants_for_runs(mode: Mode, tempting: frozenset[str]) -> tuple[tuple[Binding, Test], ...]:
    """Return the invariants to check on a run, each with its predicate.

    Those about what clients were told come first. `tempting` names further invariants to check,
    although they are known to be false.
    """
    chosen = [
        each
        for name, invariant in all_invariants().items()
        if why_not_judged(name) is None and (name in tempting or not is_tempting(invariant))
        if mode == "authoritative" or name not in OF_AUTHORITATIVE
        for each in bindings_of(invariant)
        if each.subject_kind != "question"
    ]
    chosen.sort(key=_binding_sort_key)
    return tuple((each, each.as_predicate(each.invariant, otherwise=True)) for each in chosen)


@cache
def _invariants_due(
    mode: Mode, tempting: frozenset[str], news: tuple[Need, ...], *kinds: str
) -> tuple[tuple[Binding, Test], ...]:
    """Return the invariants that have to be checked after one step, each with its predicate.

    An invariant about events is chosen by the kinds of the step's events. Any other is chosen by
    `news`, the kinds of data that the step changed.
    """
    return tuple(
        (each, holds)
        for each, holds in _invariants_for_runs(mode, tempting)
        if not (each.calls.isdisjoint(kinds) if each.calls else {*news}.isdisjoint(each.needs))
    )


@cache
def _precondition_of(binding: Binding) -> Test:
    """Return a test of whether an item meets the precondition of a binding's invariant."""
    return binding.as_predicate(premise_of(binding.invariant).is_met, otherwise=False)


def _binding_sort_key(binding: Binding) -> tuple[bool, bool, int]:
    """Return the key that sets the order in which invariants are checked and reported."""
    told = (TOLD.index(key) for key in binding.keys if key in TOLD)
    return (
        binding.subject_kind == "event",
        "replicas" in binding.needs,
        max(told, default=len(TOLD)),
    )


class RunChecker:
    """Checks the invariants on the events of one run, in order, and reports each at most once."""

    def __init__(
        self,
        mode: Mode,
        policies: Mapping[PolicyName, TopicPolicy] = Map(),
        tempting: Collection[str] = (),
        *,
        judges_harm: bool = True,
    ) -> None:
        """Set up the checks for one run in the given mode.

        `tempting` names further invariants to check, although they are known to be false. If
        `judges_harm` is False, the invariants of harm are skipped, because the caller's observer
        checks them with more information.
        """
        self.history = RunLog(mode == "raft", policies)
        self._answers = ClientAnswers(self.history) if judges_harm else None
        self.broken: set[Judgement] = set()
        self.exempt: Mapping[str, Test] = {}
        """By the name of an invariant, a test for the items to which it does not apply."""
        self.met: set[str] | None = None
        """If it is a set, it collects the names of the invariants whose precondition is met."""
        self._asked = partial(_invariants_due, mode, frozenset(tempting))

    def check_event(
        self,
        event: AnyEvent,
        before: Instant,
        after: Instant,
        also: Iterable[AnyEvent] = (),
        made_up: Collection[int] = (),
        *,
        is_opaque: bool = False,
    ) -> list[RunViolation]:
        """Check one event, and return the invariants that it breaks for the first time.

        `also` has further events of stores or coordinators in the same step, such as the end of a
        failover.

        `made_up` has the indices of the call's requests that a test answered, instead of a control
        plane or a store. For such a call, only the states and a consumer's page are checked.

        `is_opaque` means that the event does not show its frontend's true state. Then only the
        states are checked.
        """
        state = RunState(self.history, after, event, before, is_made_up=bool(made_up))
        state.record_event(made_up)
        is_judged = not is_opaque and (not made_up or event.call == "read_consume")
        events = [event, *also] if is_judged else [*also]
        earlier = RunState(self.history, before, event, before, is_made_up=bool(made_up))
        step, found = StepEvents(events, earlier, state), list[RunViolation]()
        for binding, holds in self._asked(state.changed_kinds, *[kind for kind, _ in step.events]):
            for subject in () if binding.invariant in self.broken else step[binding.select]:
                if self.met is not None and _precondition_of(binding)(subject):
                    self.met.add(binding.invariant.__name__)
                if binding.invariant not in self.broken and not holds(subject):
                    name = binding.invariant.__name__
                    if name in self.exempt and self.exempt[name](subject):
                        continue
                    self.broken.add(binding.invariant)
                    found.append(RunViolation(binding.invariant, counterexamples_in(name, subject)))
        harmed = (
            ()
            if self._answers is None
            else harm.broken_invariants(self._answers.answers_in_step(earlier, state))
        )
        counterexamples = next((each.counterexamples for each in found if each.counterexamples), ())
        for name in filter(harmed.__contains__, harm.INVARIANTS if harmed else ()):
            if harm.INVARIANTS[name] not in self.broken:
                self.broken.add(harm.INVARIANTS[name])
                found.append(RunViolation(harm.INVARIANTS[name], counterexamples))
        return found
