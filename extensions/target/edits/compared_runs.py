"""Compares each step of a run of the target with the step that the recorded roles would take.

A role is a pure function, so the recorded version can be given the same state and the same event.
The messages that only the edited version sends are the step's *novel* messages. For example, if an
edited coordinator seals a segment without fencing it, its `RecordSeal` is novel.

This is differential testing of single steps. The *recorded* roles are the last accepted version.
*Probes* in the edited code report which of its branches a step has taken. A message's *guarantee*
is what must be true of the cluster when the message is sent, and the proof relies on it.

Each novel message is checked against its guarantee at once, because a guarantee may become true
later. A false guarantee is not yet harm, but it is the best hint of where harm may be.
"""

from collections import Counter
from contextlib import suppress
from dataclasses import fields, replace
from typing import NamedTuple

from malachi_model.checker.model.edits.near_edit import Difference
from malachi_model.checker.versions.rule_edits import RuleEdit
from malachi_model.extensions.target.edits.step_differences import (
    Result,
    Stepped,
    result_of,
    roles_of,
)
from malachi_model.extensions.target.model.invariants.message_checker import (
    RunHistory,
    each_message_keeps_its_guarantee,
)
from malachi_model.extensions.target.model.invariants.truth import request_name
from malachi_model.extensions.target.model.playing.player import Player, ViolationError
from malachi_model.extensions.target.model.playing.wording import (
    action_text,
    operation_text,
    value_text,
)
from malachi_model.extensions.target.model.simulator.actions import Action, Ask, Envelope, MessageId
from malachi_model.extensions.target.model.simulator.clients import Session, can_ask, session_after
from malachi_model.extensions.target.model.simulator.nodes import Event, Layout, Node, Roles
from malachi_model.extensions.target.model.simulator.transport import Played

MOST_OF_A_KIND = 40
"""How many novel messages of one kind have their guarantees checked in a run.

The limit saves time if an edit changes a frequent message, such as every view.
"""


class Compared(NamedTuple):
    """The results of one step on the recorded and on the edited roles."""

    recorded: Result
    current: Result
    taken: frozenset[str]
    """The probes that the step has passed."""
    differs: bool
    novel: tuple[MessageId, ...] = ()


class Versions:
    """The recorded and the edited roles."""

    def __init__(self, edit: RuleEdit, roles: Roles) -> None:
        self.edit = edit
        self._recorded, self._current = roles_of(edit.recorded), roles_of(edit.current)
        affected = {name: getattr(self._current, name) for name in affected_roles(edit)}
        self.is_client_edited = "client" in affected
        self.taken, self._is_all_probed = edit.taken, edit.is_all_probed
        self.probed = replace(roles, **affected)
        """The edited roles, which report the probes that they pass."""

    def may_differ(self) -> bool:
        """Return whether the last step may have run edited code.

        That is so if it passed a probe, or if the edit has a part without probes, such as a
        constant.
        """
        return bool(self.taken) or not self._is_all_probed

    def client_difference(self, before: Session | None, after: Session) -> Difference | None:
        """Return how a client's request differs from what the recorded client would send."""
        recorded, ask, sent = self._recorded.client, after.ask, None
        with suppress(Exception):  # The recorded client may fail in a state of the edited one.
            if can_ask(recorded, before, ask):
                sent = session_after(recorded, before, ask).sent
        if sent == after.sent:
            return None
        was = "nothing" if sent is None else operation_text(sent)
        now = operation_text(after.sent)
        return Difference(action_text(ask), [f"sends: {was}"], [f"sends: {now}"])

    def ending_difference(self, session: Session) -> Difference | None:
        """Compare both clients on each way in which a request could end."""
        found = None
        for after in session.endings():
            now, was = session.end(self._current.client, after), None
            with suppress(Exception):  # as above
                was = session.end(self._recorded.client, after)
            if found is None and was != now:
                step = f"{request_name(session.ask.request)} ends with a {after or 'reply'}"
                found = Difference(step, [value_text(was)], [value_text(now)])
        return found

    def compare_with_recorded(self, node: Node, event: Event, current: Result) -> Compared | None:
        """Take a step on the recorded role, and compare it with the edited role's result.

        Return None if that result, `current`, is the same and no probe was passed.
        """
        taken = self.taken
        recorded = result_of(self._recorded.step, node, event)
        differs = recorded != current
        return Compared(recorded, current, frozenset(taken), differs) if taken or differs else None


class ComparingPlayer(Player):
    """Plays a run on the edited roles, and compares its steps."""

    counts_races = False

    def __init__(self, layout: Layout, versions: Versions, roles: Roles) -> None:
        super().__init__(layout, roles)
        self.versions = versions
        self.compared: dict[int, Compared] = {}
        """The steps in which the edit had a part, by their indices."""
        self.false_guarantee: str | None = None
        """How the first message that violates its guarantee does so, in words."""
        self.checks_every_message = False
        """Whether the messages that are not novel are checked too, once a step has differed."""
        self.has_differed = False
        self.taken_by_clients: set[str] = set()
        """The probes that clients have passed."""
        self.client_difference: Difference | None = None
        """The first request that the recorded client would not have sent."""
        self._history: RunHistory | None = RunHistory(self.network, self.truth)
        self._checked: Counter[str] = Counter()

    def do(self, action: Action) -> Played:
        """Play an action, and compare its step. Raises ViolationError if it breaks an invariant."""
        self.versions.taken.clear()
        if self.versions.is_client_edited and isinstance(action, Ask):
            return self._ask_and_compare(action)
        try:
            played = super().do(action)
        except ViolationError:
            # The violating step is likely to be an edited one, so the report needs it too.
            self._watch(self.played[-1])
            raise
        self._watch(played)
        return played

    def _ask_and_compare(self, ask: Ask) -> Played:
        sessions, name = self.network.sessions, ask.request.client
        before = sessions.get(name)
        played = super().do(ask)
        difference = self.versions.client_difference(before, sessions[name])
        at_the_end = None if before is None else self.versions.ending_difference(before)
        self.client_difference = self.client_difference or difference or at_the_end
        self.taken_by_clients |= self.versions.taken
        return played

    def _watch(self, played: Played) -> None:
        """Compare the step that was just played with the recorded roles, and note the result."""
        if played.node is None:
            return
        index, step, versions = len(self.played) - 1, played.step, self.versions
        if played.message is None or self.network.nodes[played.node] is not played.before:
            self._follow_history(played)
        if step is None:
            return
        # Roles without probes do not say whether edited code has run.
        if versions.may_differ() or self.network.roles is not versions.probed:
            current = Stepped(step.after, tuple(step.sends))
            if found := versions.compare_with_recorded(step.before, step.event, current):
                self.compared[index] = self._with_messages(found, played)
        if self.checks_every_message and self.has_differed and self.false_guarantee is None:
            # An edit may also leave a wrong state, from which unedited code sends a false message.
            for sent in played.sent:
                if self._is_false(sent):
                    break

    def _with_messages(self, found: Compared, played: Played) -> Compared:
        """Add a step's novel messages to its comparison, and check their guarantees."""
        if not found.differs:
            return found
        self.has_differed = True
        recorded = () if found.recorded is None else found.recorded.sends
        novel = [sent for sent in played.sent if (sent.id.to, sent.message) not in recorded]
        self._checked.update(sent.id.kind for sent in novel)
        for sent in novel:
            if self._checked[sent.id.kind] <= MOST_OF_A_KIND and self._is_false(sent):
                break
        return found._replace(novel=tuple(sent.id for sent in novel))

    def _follow_history(self, played: Played) -> None:
        """Add a step to the history variables against which guarantees are checked."""
        try:
            if self._history is not None:
                self._history.observe(played)
        except Exception as error:  # noqa: BLE001 - it reads states that an edit may reshape
            self._give_up_guarantees(error)

    def _is_false(self, sent: Envelope) -> bool:
        """Return whether a message violates its guarantee, and note the run's first violation."""
        if self._history is None:
            return False
        try:
            complaint = each_message_keeps_its_guarantee(self._history, sent)
        except Exception as error:  # noqa: BLE001 - a guarantee may no longer fit its message
            self._give_up_guarantees(error)
            return False
        self.false_guarantee = self.false_guarantee or complaint
        return complaint is not None

    def _give_up_guarantees(self, error: Exception) -> None:
        """Stop checking guarantees in this run, and note the error as the reason."""
        self._history = None
        complaint = f"the guarantees cannot be evaluated: {error!r}"
        self.false_guarantee = self.false_guarantee or complaint


def affected_roles(edit: RuleEdit) -> set[str]:
    """Return the names of the roles that may run edited code."""
    return {role.name for role in fields(Roles) if edit.affects(getattr(Roles(), role.name))}
