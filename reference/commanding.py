"""The three ways in which a frontend's command reaches the control plane.

Each returns the caller's new view and the reply. `authority` is the control plane that all
frontends share, and a function that takes it returns its new state first.
"""

from malachi_model.reference.vnodes import View, command, submit
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply
from malachi_model.spec.vocabulary import Millis


def in_memory(view: View, request: Command, now: Millis | None = None) -> tuple[View, CommandReply]:
    """[RNG-41] Apply a command to the frontend's own view, which serves as the control plane."""
    return command(view, request, now)


def authoritative(
    authority: View, view: View, request: Command, now: Millis | None = None
) -> tuple[View, View, CommandReply]:
    """[RNG-42] Apply a command at the control plane, whose new state replaces the caller's view."""
    del view  # what the caller held is replaced whole
    authority, reply = command(authority, request, now)
    return authority, authority, reply


def raft(
    authority: View, view: View, request: Command, now: Millis | None = None
) -> tuple[View, View, CommandReply]:
    """[RNG-43] Apply a command to the shared log, which gives the reply, and to the caller's view.

    The view gets the command even if the log refused it, so an old view can diverge from the log.
    """
    authority, reply = raft_reply(authority, request, now)
    return authority, raft_view(view, request, now), reply


def raft_reply(
    authority: View, request: Command, now: Millis | None = None
) -> tuple[View, CommandReply]:
    """[RNG-43] Apply a command in the shared log, which decides the reply."""
    return submit(authority, request, now)


def raft_view(view: View, request: Command, now: Millis | None = None) -> View:
    """[RNG-43] Apply a command to the caller's own view, whatever the log answered."""
    return submit(view, request, now)[0]
