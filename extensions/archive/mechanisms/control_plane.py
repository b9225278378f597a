"""The control plane that steps talk to, and the calls that several behaviours make."""

from malachi_model.checker.calls.event_recorder import Recorder
from malachi_model.checker.rules.rules import Delivery, Rules
from malachi_model.extensions.archive.mechanisms.variables import topic_listing
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply, Failed
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Dispatch, Millis, SegmentId

PAST = Millis(-1)
"""A special value for the time at which a fence was sent: its timeout has passed."""


def is_oldest_sealed(view: View, segment_id: SegmentId) -> bool:
    """Return whether a segment is sealed, and is the first that the view lists for the topic."""
    listing = topic_listing(view)
    return bool(listing) and listing[0][0] == segment_id and edge_of(listing[0][1]) is not None


LATER = Millis(1)
"""The time at which retention runs: by then every sealed segment has an age above 0."""


class ControlPlane:
    """The control plane during one step: it applies the step's commands and holds the result.

    In the mode `authoritative`, each reply carries the newest view.

    `delivery` says whether a command or its reply is lost. It applies to all commands or, if
    `missed` is given, only to the command with that index.
    """

    def __init__(
        self,
        rules: Rules,
        view: View,
        delivery: Delivery = Delivery.ANSWERED,
        missed: int | None = None,
    ) -> None:
        self.view = view
        self.rules = rules
        self.delivery = delivery
        self.missed = missed
        self.told = 0

    @property
    def was_asked(self) -> bool:
        """Whether any command was sent."""
        return self.told > 0

    def tell(self, held: View, request: Command) -> tuple[View, CommandReply]:
        """[RNG-42] Apply a command unless it is lost; return the sender's new view and the reply.

        A step passes this method to the reference as its `command_fun`.
        """
        delivery = self.delivery if self.missed in {None, self.told} else Delivery.ANSWERED
        self.told += 1
        if delivery is Delivery.LOST:
            return held, Failed("lost")
        self.view, reply = self.rules.command(self.view, request)
        if delivery is Delivery.UNANSWERED:
            return held, Failed("unanswered")
        return self.rules.bring(self.view, held, request, reply), reply


def offline_plane(rules: Rules, held: View) -> ControlPlane:
    """Return a control plane that loses every command, for a step that must not use it."""
    return ControlPlane(rules, held, Delivery.LOST)


def without_guesses(front: Frontend) -> Frontend:
    """Return a copy of the frontend with its field `guessed` cleared.

    That field lists the ranges whose offset counter is a guess. Scopes in which all primaries
    answer never read it (RFR-35), so keeping it would only make equivalent states differ.
    """
    return replace(front, guessed=frozenset()) if front.guessed else front


def give_up_batch(calls: Recorder, front: Frontend, dispatch: Dispatch) -> Frontend:
    """[PRD-18] Return the frontend after it gives up a failed batch, and record the event."""
    after = calls.rules.give_up(front, dispatch.range_id, dispatch.count)
    return calls.add("give_up", {"segment": dispatch.segment_id}, front, after)


def restart_without_journal(calls: Recorder, front: Frontend, view: View) -> Frontend:
    """[RFR-28] Restart a frontend and record the event; return it without a command journal.

    A frontend needs no journal if each of its refreshes is one atomic step.
    """
    return replace(calls.restart(front, view), journal=None)
