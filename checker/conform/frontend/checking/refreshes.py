"""Follows a refresh through its three calls, for a frontend with the repair `no-replay` (REP-2).

The server calls `take_journal`, `put_cache` with what it has read, and `replay_journal`. Suppose
that the frontend created a topic during the read. It may keep that topic in `put_cache`, or put it
back in `replay_journal`, but afterwards it must have it. No single call can show that.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import partial

from malachi_model.checker.calls.calls import Arguments
from malachi_model.checker.calls.environment import Backend
from malachi_model.checker.conform.frontend.checking.forms_of_repairs import put_cache_keeping
from malachi_model.checker.rules.rules import Function
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.repairs import with_topic
from malachi_model.reference.vnodes import View, topic_of
from malachi_model.spec.commands import Command
from malachi_model.spec.vocabulary import TopicName


@dataclass(frozen=True, slots=True)
class Refresh:
    """What a frontend's earlier calls have done of a refresh."""

    taken: frozenset[TopicName] = frozenset()
    """The topics in the journal that was last taken, and those of `succeeded` at that time."""
    succeeded: frozenset[TopicName] = frozenset()
    """The topics of the commands that have succeeded since, even without changing the view."""
    replaced: View | None = None
    """The view before the last `put_cache`, until a replay."""
    calls: tuple[str, ...] = ()
    """The last two calls."""

    def after(self, op: str, before: Frontend, accepted: Iterable[Command] = ()) -> Refresh:
        """Return the progress after one more call, which began in the state `before`."""
        moved = replace(self, calls=(*self.calls[-1:], op))
        if before.journal is not None:
            moved = replace(moved, succeeded=self.succeeded | topics_of(accepted))
        match op:
            case "open":
                return Refresh()
            case "take_journal":
                taken = topics_of(before.journal or ()) | self.succeeded
                return replace(moved, taken=taken, succeeded=frozenset())
            case "put_cache":
                return replace(moved, replaced=before.view)
            case "replay_journal":
                return replace(moved, replaced=None)
            case _:
                return moved

    def ways_to_keep(self, op: str, args: Arguments, front: Frontend) -> list[Function]:
        """Return the wrappers with which a call may keep the topics of the journal."""
        if op == "put_cache":
            untaken = topics_of(front.journal or ()) | self.succeeded
            choices = dict.fromkeys((self.taken, untaken, self.taken | untaken))
            return [partial(put_cache_keeping, topics) for topics in choices if topics]
        if op == "replay_journal" and self.replaced is not None:
            return [partial(_put_back, topics_of(args["commands"]), self.replaced)]
        return []

    def is_ended_by(self, op: str) -> bool:
        """Return whether this call completes a refresh as the server makes it."""
        return (*self.calls, op) == ("take_journal", "put_cache", "replay_journal")

    def loses_topic(self, op: str, args: Arguments, after: Frontend, backend: Backend) -> bool:
        """Return whether a call ends a refresh that has outdated a topic of the journal."""
        if not self.is_ended_by(op) or self.replaced is None or backend.mode == "memory":
            return False

        def is_current(view: View, topic: TopicName) -> bool:
            return with_topic(view, backend.authority, topic) is view

        return any(
            is_current(self.replaced, topic) and not is_current(after.view, topic)
            for topic in self.taken & topics_of(args["commands"])
        )


def topics_of(commands: Iterable[Command]) -> frozenset[TopicName]:
    """Return the topics that some commands are about."""
    return frozenset(topic for topic in map(topic_of, commands) if topic is not None)


def _put_back(
    topics: Iterable[TopicName], replaced: View, _replay: object, front: Frontend, _commands: object
) -> Frontend:
    view = front.view
    for topic in topics:
        view = with_topic(view, replaced, topic)
    return replace(front, view=view)
