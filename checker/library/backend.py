"""`Backend`: the control plane and the stores of one or more `Broker`s, in memory."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Protocol

from malachi_model.checker.calls import environment
from malachi_model.checker.calls.calls import Mode
from malachi_model.checker.calls.environment import MODES, Environment
from malachi_model.checker.library import arguments
from malachi_model.checker.rules.repairs import rules_with
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View, merged, single
from malachi_model.spec.commands import Command, DeleteTopic, ExtractTopic
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, ReadReply, ReplicateReply
from malachi_model.spec.vocabulary import (
    Broker,
    Count,
    Dispatch,
    Millis,
    Offset,
    PolicyName,
    RangeId,
    Roll,
    Segment,
    SegmentId,
    TopicPolicy,
)


class _Broker(Protocol):
    @property
    def state(self) -> Frontend: ...


class Backend:
    """An in-memory control plane and stores, which several brokers can share.

    A backend never fails by itself. To inject a fault, give a `Broker` a function of your own that
    decides whether to call the backend's `command`, `replicate` or `read`.
    """

    now: int
    """The time in milliseconds that new segments get as their opening time. You advance it."""

    def __init__(
        self, mode: Mode = "raft", policies: Mapping[str, str | None] | None = None
    ) -> None:
        """Create a backend without topics.

        `mode` says how a broker's view, its cached copy of the metadata, changes when the broker
        sends a command. In the mode `raft`, as in production, the broker applies the command to its
        old view. In the mode `authoritative`, the broker gets the control plane's newest state. In
        the mode `memory`, there is only one broker, whose view serves as the control plane, so
        opening another broker amounts to a restart.

        `policies` maps the name of each policy to its `spread_by`, the attribute of brokers over
        which a segment's replicas are spread.
        """
        arguments.one_of("mode", mode, MODES)
        defined = Map(
            (
                PolicyName(arguments.of_type("a policy's name", name, str)),
                TopicPolicy(arguments.optional("a policy's spread_by", spread_by, str)),
            )
            for name, spread_by in arguments.pairs("policies", policies or {})
        )
        self.now = 0
        self._backend = environment.new_backend(mode, policies=defined)
        self._latest: _Broker | None = None
        self._former_ranges: set[RangeId] = set()
        """The ranges that existed when a topic was removed. A stale view may still have them."""

    @property
    def view(self) -> View:
        """The control plane's newest state. Pass it to `Broker.put_cache` to refresh a view."""
        if self._backend.mode == "memory" and self._latest is not None:
            return self._latest.state.view
        return self._backend.authority

    def command(self, view: View, command: Command) -> tuple[View, CommandReply]:
        """Apply a command, and return the sender's new view together with the reply.

        This is the default `command_fun`.
        """
        arguments.of_type("view", view, View)
        call = Environment(self._backend, now=Millis(arguments.integer("now", self.now)))
        if isinstance(command, DeleteTopic | ExtractTopic):
            self._former_ranges.update(merged(self._backend.authority).ranges)
        after, reply = call.command(view, arguments.command(command))
        self._backend = backend = call.backend
        if backend.repairs and backend.mode == "raft":
            after = rules_with(backend.repairs).bring(backend.authority, view, command, reply)
        return after, reply

    def replicate(self, dispatch: Dispatch) -> ReplicateReply:
        """Append a batch on all replicas of its segment. This is the default `replicate_fun`."""
        call = Environment(self._backend)
        reply = call.replicate(arguments.well_formed("dispatch", dispatch, Dispatch))
        self._backend = call.backend
        return reply

    def read(self, broker: str, segment_id: SegmentId, offset: int, max_records: int) -> ReadReply:
        """Read the records of a segment. This is the default `read_fun`."""
        return Environment(self._backend).read(
            Broker(arguments.of_type("broker", broker, str)),
            arguments.segment_id(segment_id),
            Offset(arguments.integer("offset", offset, 0)),
            Count(arguments.integer("max_records", max_records, 0)),
        )

    def fence(self, roll: Roll) -> tuple[int, int]:
        """Close the segment of a roll for writes, and return its end offset and size in bytes."""
        arguments.roll(roll)
        self._backend, end, size = environment.fence_segment_log(
            self._backend, roll.segment_id, roll.start_offset
        )
        return end, size

    def remove(self, segment_id: SegmentId) -> None:
        """Delete the copies of a segment, as retention does after `Broker.delete_segment`."""
        backend = self._backend
        left = rules_with(backend.repairs).remove(
            backend.logs.get(arguments.segment_id(segment_id))
        )
        backend = environment.drop_segment(backend, segment_id)
        self._backend = backend if left is None else environment.with_log(backend, segment_id, left)

    def _end_of(self, segment_id: SegmentId, segment: Segment) -> Offset:
        """Return where a segment ends: at its seal, or else where its primary's copy does."""
        if segment.length is not None:
            return Offset(segment.start_offset + segment.length)
        log = self._backend.logs.get(segment_id)
        return segment.start_offset if log is None else log.end

    def _checkpoint(self) -> Callable[[], None]:
        """Return a function that puts the control plane and the stores back as they are now."""
        backend = self._backend

        def restore() -> None:
            self._backend = backend

        return restore

    def _policy(self, name: PolicyName) -> TopicPolicy | None:
        return self._backend.policies.get(name)

    @property
    def _is_empty(self) -> bool:
        return self._backend.authority == single() and not self._former_ranges

    def _require_own(self, view: View) -> None:
        """Raise ValueError if a view lists a range that a produce could never find here."""
        if self._backend.mode == "memory" or self._is_empty:
            return
        foreign = set(merged(view).ranges) - set(merged(self.view).ranges) - self._former_ranges
        if foreign:
            first = min(foreign)
            raise ValueError(
                f"dsrsm has range {first.seq} of the topic {first.topic}, which the backend has"
                " never had: pass a view of this backend, or a new Backend()"
            )

    def _admit(self, broker: _Broker, repairs: frozenset[str], view: View | None) -> View:
        """Take on a broker, and return the view that it begins with. The first sets the repairs."""
        if self._latest is not None and repairs != self._backend.repairs:
            raise ValueError("all brokers of a backend must have the same protocol and repairs")
        if view is None:
            view = self.view
        elif self._is_empty:
            self._backend = replace(self._backend, authority=view)
        self._latest = broker
        self._backend = replace(self._backend, repairs=repairs)
        return view

    def _require_admitted(self, broker: _Broker) -> None:
        """Raise ValueError if a broker's commands would make a second control plane."""
        if self._backend.mode == "memory" and broker is not self._latest:
            raise ValueError(
                "a backend in the mode memory has one broker, and a newer one has replaced this"
                " one: share a Backend()"
            )
