"""The steps of a refresh: read the control plane, replace the view, learn where ranges end.

The state variable `f1.read` holds the progress of frontend f1's refresh, as a `Reading`. Each rule
takes the variables that its step `reads`, and its outcome holds the new values of `writes`.
"""

from collections.abc import Hashable, Iterator, Mapping
from dataclasses import dataclass

from malachi_model.checker.calls.event_recorder import Recorder
from malachi_model.checker.invariants.projection import IdentityCached
from malachi_model.checker.rules.first_topic import TOPIC
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.search.model import Outcome, Step
from malachi_model.extensions.archive.mechanisms.settings import FaultKind, ScopeSettings
from malachi_model.extensions.archive.mechanisms.stepping import Outcomes, done, fault, step
from malachi_model.extensions.archive.mechanisms.storing import primary_logs
from malachi_model.extensions.archive.mechanisms.variables import Reading
from malachi_model.reference import calling
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.truth import Listing, edge_of
from malachi_model.spec.vocabulary import Offset, Segment, SegmentId

REFRESH, RECOVER = ("refresh",), ("seed_range_state",)


def refresh_steps(settings: ScopeSettings, rules: Rules) -> Iterator[Step]:
    """Yield the steps in which frontends refresh and recover, in a scope that has stores."""
    for name in () if settings.is_calls_only else settings.readers:
        slot, refresh = f"{name}.read", _RefreshRules(settings, rules, name)
        both, read = (name, slot), {slot: has_pending_read}
        stored, due = (*both, *settings.places), {slot: is_recovering}
        yield step(
            f"{name} begins to read",
            rule_name="read",
            reads=(slot, "control"),
            writes=(slot,),
            rule=refresh.begin_read,
            conditions={slot: may_begin_read},
        )
        if settings.is_reshaped:
            yield step(
                f"{name} refreshes",
                rule_name="install",
                reads=stored,
                writes=both,
                rule=refresh.install_and_recover,
                conditions=read,
                makes=REFRESH + RECOVER,
            )
            continue
        yield step(
            f"{name} refreshes",
            rule_name="install",
            reads=both,
            rule=refresh.install,
            conditions=read,
            makes=REFRESH,
        )
        yield step(
            f"{name} recovers",
            rule_name="recover",
            reads=stored,
            writes=both,
            rule=refresh.recover,
            conditions=due,
            makes=RECOVER,
        )
        if settings.may(FaultKind.MUTENESS):
            yield fault(
                f"{name} hears nothing",
                rule_name="recover mute",
                reads=both,
                rule=refresh.fail_recovery,
                conditions=due,
                makes=["seed_unrecovered_range"],
            )


def may_begin_read(reading: Reading) -> bool:
    """Return whether a frontend may begin a read of the control plane."""
    return reading.left > 0 and reading.view is None and not reading.is_recovering


def has_pending_read(reading: Reading) -> bool:
    """Return whether a frontend has read the control plane, but not yet replaced its view."""
    return reading.view is not None


def is_recovering(reading: Reading) -> bool:
    """Return whether a frontend still has to learn the end of its range after a refresh."""
    return reading.is_recovering


@dataclass(frozen=True, slots=True)
class _RefreshRules:
    """[RFR-4] The rules for one frontend's refresh."""

    settings: ScopeSettings
    rules: Rules
    name: str

    def begin_read(self, reading: Reading, view: View) -> Outcomes:
        """Begin a refresh by reading the control plane; the result may be stale when used."""
        label = f"{self.name} reads the control plane"
        return [Outcome(label, (Reading(reading.left - 1, view),))]

    def install(self, front: Frontend, reading: Reading) -> Outcomes:
        """Install the frontend's pending read; begin a recovery if the view lists a segment."""
        assert reading.view is not None, "it was read"
        calls = Recorder(self.rules, self.name)
        installed = calls.install(front, reading.view)
        begun = Reading(reading.left, is_recovering=bool(last_segments(installed)))
        return [done(f"{self.name} installs what it read", (installed, begun), calls)]

    def install_and_recover(self, front: Frontend, reading: Reading, *stores: Hashable) -> Outcomes:
        """Replace the view with the pending read, and learn every range's end in one step."""
        assert reading.view is not None, "it was read"
        calls = Recorder(self.rules, self.name)
        installed = calls.install(front, reading.view)
        recovered = recover_ends(calls, installed, primary_logs(self.settings, stores))
        return [
            done(f"{self.name} installs what it read", (recovered, Reading(reading.left)), calls)
        ]

    def recover(self, front: Frontend, reading: Reading, *stores: Hashable) -> Outcomes:
        """[RFR-29] Learn the range's end from its last segment's seal, or from its primary."""
        held = primary_logs(self.settings, stores)
        (end,) = (range_end(each, held) for each in last_segments(front))
        label = f"{self.name} recovers that the range ends at {end}"
        calls = Recorder(self.rules, self.name)
        return [done(label, (recover_ends(calls, front, held), Reading(reading.left)), calls)]

    def fail_recovery(self, front: Frontend, reading: Reading) -> Outcomes:
        """[RFR-29] Let a recovery fail because the active segment's primary does not answer."""
        ((segment_id, segment),) = last_segments(front)
        if edge_of(segment) is not None:
            return ()
        calls = Recorder(self.rules, self.name)
        waiting = calls.recover(front, ((segment_id, None),))
        label = f"{self.name} finds the primary of s{segment_id.seq} mute"
        return [done(label, (waiting, Reading(reading.left)), calls)]


def recover_ends(rules: Rules, front: Frontend, held: Mapping[SegmentId, Log]) -> Frontend:
    """[RFR-29] Return the frontend after it learns its ranges' ends from the primaries' logs."""
    ends = tuple((each[0], range_end(each, held)) for each in last_segments(front))
    return rules.recover(front, ends)


@IdentityCached
def last_segments(front: Frontend) -> Listing:
    """Return the last segment of each range that has segments in a frontend's view."""
    return calling.last_segments(metadata_of(front.view, TOPIC))


def range_end(last: tuple[SegmentId, Segment], held: Mapping[SegmentId, Log]) -> Offset:
    """Return the offset at which a range ends, given its last segment and the stored logs."""
    segment_id, segment = last
    edge = edge_of(segment)
    if edge is not None:
        return edge
    return Offset(held[segment_id].end) if segment_id in held else segment.start_offset
