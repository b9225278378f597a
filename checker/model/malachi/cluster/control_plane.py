"""How a command reaches the control plane, takes effect, and is answered."""

from malachi_model.checker.calls.errors import error_of
from malachi_model.checker.model.malachi.cluster.registry import arrival
from malachi_model.checker.model.malachi.cluster.state import segment_in
from malachi_model.checker.model.malachi.cluster.stores import Stores
from malachi_model.checker.model.malachi.cluster.variables import segment_entry
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.guarantees.internal_events import (
    Applied,
    Landed,
    Replied,
    VersionCounted,
)
from malachi_model.checker.rules.rules import NOW
from malachi_model.reference import repairs, vnodes
from malachi_model.reference.vnodes import View
from malachi_model.spec import commands
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Failed, Unexpected
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Millis, SegmentId

TIMEOUT = Failed("timeout")


class ControlPlane(Stores):
    """Delivers commands and their replies, and reports their effects."""

    def on_view_read(self, view: View) -> View:
        """Return a view that was just read. The simulator overrides this hook to note the time."""
        return view

    def tell(self, held: View, command: Command) -> tuple[View, CommandReply]:
        """Send a command to the control plane, and return the frontend's new view and the reply.

        The reference calls this as its `command_fun`. A fault may hit the command or the reply.
        """
        # `held` is the sender's view. `Replied` takes the command, the reply, the sender's view
        # before and after, and whether a proper answer arrived.
        tag, failure = command.tag, None
        segment_id = segment_in([command])
        self._topic = vnodes.topic_of(command)
        if self.injects_fault("commands", f"{tag} is lost", segment_id):
            failure = Failed("lost")
        elif self.injects_fault("replies", f"{tag} gets no answer", segment_id):
            failure = Failed("unanswered")
            self.apply(command, self.name)
        elif self.injects_fault("replies", f"{tag} gets a garbled answer", segment_id):
            self.report_disruption()
            self.emit(Replied(command, Unexpected("garbled"), held, held, False))
            return held, Unexpected("garbled")
        elif self.injects_fault("late commands", f"{tag} is late", segment_id):
            failure = TIMEOUT
            self.later(command_lands, command, self.version_for(command))
        if failure is not None:
            self.report_disruption()
            self.emit(Replied(command, failure, held, held, False))
            return held, failure
        version = self.version_for(command)
        came, reply = self._exchange(held, command)
        if self.injects_fault("duplicates", f"{tag} is duplicated", segment_id):
            self.later(command_lands, command, version)
        self.emit(Replied(command, reply, held, came, True))
        return came, reply

    def _exchange(self, held: View, command: Command) -> tuple[View, CommandReply]:
        """Apply a command whose reply arrives, and return the frontend's new view and the reply."""
        # `bring` chooses the view that comes with the reply. If `whole_mode` is set, that one
        # function both applies the command and chooses the view.
        if (whole_mode := self.rules.whole_mode) is None:
            reply = self.apply(command, self.name)
            return self.rules.bring(self.control, held, command, reply), reply
        after, came, reply = whole_mode(self.control, held, command, NOW)
        self._take_effect(command, self.name, after, reply)
        # The control plane's own view comes with the opening time that it has just got.
        return (self.control if came is after and not self.rules.is_raft else came), reply

    def version_for(self, command: Command) -> int:
        """[REP-22] Return the topic's version for an operator's command, and 0 for any other."""
        if not isinstance(command, repairs.OF_OPERATORS):
            return 0
        return repairs.version_for(self.callers.versions, command)

    def apply(self, command: Command, caller: str = "") -> CommandReply:
        """Apply a command at the control plane, report its effects, and return the reply."""
        after, reply = self.rules.command(self.control, command)
        self._take_effect(command, caller, after, reply)
        return reply

    def _take_effect(self, command: Command, caller: str, after: View, reply: CommandReply) -> None:
        """Make `after` the control plane's state after a command, and report the effects."""
        before = self.control
        if after is not before and isinstance(command, commands.RegisterSegment):
            after = with_opening_time(after, command.segment_id, self.surroundings.now)
        if self.rules.count_version and isinstance(command, repairs.OF_OPERATORS):
            old = self.version_for(command)
            versions = self.rules.count_version(self.callers.versions, command, reply)
            self.set_callers(versions=versions)
            self.emit(VersionCounted(reply, old, self.version_for(command)))
        self.adopt_applied(Applied(command, reply, caller, before, after))
        if after is not before and not isinstance(command, commands.CommitOffset):
            self._report_effects(command, before, caller)

    def adopt_applied(self, applied: Applied) -> None:
        """Set the control plane to its state after a command, and emit the command's event."""
        self.control = applied.after
        self.emit(applied)

    def _report_effects(self, command: Command, before: View, caller: str) -> None:
        """Report a command's effects to the observer. Deleting a topic also deletes its copies."""
        self.report(facts.Changed(is_known=bool(caller)))
        match command:
            case commands.RegisterSegment(_, segment_id, replica_set):
                placed = replica_set if caller else None
                self.report(facts.Opened(segment_id, self.surroundings.now, placed))
            case commands.SealSegment() | commands.SetSegmentReplicas():
                self._has_lost = True
            case commands.DeleteSegment(segment_id):
                self._has_lost = True
                self.report(facts.Expired(segment_id, self.records_of(segment_id, before)))
            case commands.CreateTopic(topic) if not self.setup.has_instant_delivery:
                wipes = self.callers.wipes.items()
                self.set_callers(wipes=Map(it for it in wipes if it[0].range_id.topic != topic))
            case commands.DeleteTopic(topic):
                self._has_lost = True
                self.report(facts.TopicDeleted(topic))
                listed = vnodes.metadata_of(before, topic).segments
                for segment_id in sorted({*self.disks, *listed}):
                    if segment_id.range_id.topic == topic:
                        self._order_wipes(segment_id, listed.get(segment_id))
            case _:
                pass


@arrival
def command_lands(cluster: ControlPlane, command: Command, version: int) -> None:
    """Apply a delayed command whose sender no longer waits, unless its version is outdated."""
    current = cluster.version_for(command)
    is_outdated = cluster.rules.is_outdated and cluster.rules.is_outdated(version, current)
    is_taken = not (is_outdated or error_of(cluster.apply(command)))
    cluster.emit(Landed(command, version, current, is_taken))
    only_rises = "commit-upward" in cluster.rules.repairs
    if is_taken and only_rises and isinstance(command, commands.CommitOffset):
        cluster.report(facts.CommitLanded(tuple(facts.settings_of(command).items())))
    cluster.report_disruption()
    cluster.say(f"a late {command.tag} is {'applied' if is_taken else 'refused'}")


def with_opening_time(view: View, segment_id: SegmentId, now: Millis) -> View:
    """Return the view with a listed segment's opening time set to `now`, unless it has one.

    The control plane's rules have no clock, and give every segment the time 0.
    """
    vnode, segment = vnodes.route(view, segment_id.range_id.topic), segment_entry(view, segment_id)
    if vnode is None or segment is None or segment.opened_at != NOW:
        return view
    metadata = view.vnodes[vnode]
    segments = metadata.segments.set(segment_id, replace(segment, opened_at=now))
    return replace(view, vnodes=view.vnodes.set(vnode, replace(metadata, segments=segments)))
