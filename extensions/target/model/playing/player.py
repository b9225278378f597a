"""Runs a cluster one action at a time, and checks the safety invariants after each action.

Random runs, scripts, saved cases and the explorer all choose their actions differently, and all
hand them to a `Player`. It stops the run at the first violation.
"""

from collections import Counter

from malachi_model.extensions.target.model.invariants.invariant_checker import InvariantChecker
from malachi_model.extensions.target.model.invariants.truth import Violation
from malachi_model.extensions.target.model.playing.races import Races
from malachi_model.extensions.target.model.simulator.actions import Action, Ask, Serve
from malachi_model.extensions.target.model.simulator.nodes import Layout, Roles
from malachi_model.extensions.target.model.simulator.transport import Network, Played
from malachi_model.reference.target.messages import Operation
from malachi_model.reference.target.values import Address, RequestId


class ViolationError(Exception):
    """Ends a run at its first violation. `Player.violations` has the details."""


class Player:
    """Runs actions on a network, and checks the invariants after each step."""

    counts_races = True
    """If not, `races` follows only the faults, on which later draws depend."""

    def __init__(
        self, layout: Layout, roles: Roles = Roles(), *, judges_messages: bool = False
    ) -> None:
        self.network = Network(layout, roles)
        self.checker = InvariantChecker(self.network, judges_messages=judges_messages)
        self.truth = self.checker.truth
        self.races = Races(self.network, self.truth)
        self.losses = self.checker.losses
        self.played: list[Played] = []
        self.script: list[Action | Serve] = []
        """What plays this run again: each begun action, and each liveness phase as one line."""
        self.was_due = False
        """Whether liveness was required in the last liveness phase that has ended."""
        self.current: Action | None = None
        """The action that was begun last. If a role raises, it is not in `played`."""
        self.violations: list[Violation] = []
        self._numbers: Counter[Address] = Counter()
        """The highest number that each client has given a request."""

    def do(self, action: Action) -> Played:
        """Run an action that is possible. Raises ViolationError if it violates an invariant."""
        if type(action) is Ask:
            client, number = action.request
            self._numbers[client] = max(self._numbers[client], number)
        self.current = action
        self.script.append(action)
        played = self.network.do(action)
        self.played.append(played)
        violations = self.checker.observe(played) or self.checker.foresee_clients(played)
        if self.counts_races or played.message is None:
            self.races.observe(played)
        if violations:
            self.fail(*violations)
        return played

    def next_request(self, client: Address) -> RequestId:
        """Return the id that a client's next request gets."""
        return RequestId(client, self._numbers[client] + 1)

    def has_asked(self, client: Address) -> bool:
        """Whether a client has made a request. Its first may have any number from 0 on."""
        return client in self._numbers

    def ask(self, client: Address, frontend: Address, operation: Operation) -> RequestId:
        """Let a client send its next request."""
        request = self.next_request(client)
        self.do(Ask(request, frontend, operation))
        return request

    def fail(self, *violations: Violation) -> None:
        """End the run with these violations, by raising ViolationError."""
        self.violations += violations
        raise ViolationError
