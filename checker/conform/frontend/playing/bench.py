"""Keeps an adapter running, plays steps against it, and says which it cannot play."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace

from malachi_model.checker.calls.serving_calls import SERVING_CALLS, WIRE_OPERATIONS
from malachi_model.checker.conform.frontend.checking.mismatches import (
    BREAKDOWNS,
    CallMismatch,
    Change,
)
from malachi_model.checker.conform.frontend.checking.oracles import OracleAnswers
from malachi_model.checker.conform.frontend.checking.session import AdapterSession, greet
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, Step
from malachi_model.checker.conform.frontend.checking.variants import (
    DOCUMENTED,
    DeclaredProtocol,
    as_shown,
)
from malachi_model.checker.conform.frontend.playing.accepted import NOTHING_ACCEPTED, Acceptance
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.transport.channel import (
    Channel,
    ChannelError,
    Line,
    RecordingChannel,
)
from malachi_model.checker.conform.transport.messages import Level, Limits, Welcome
from malachi_model.checker.conform.transport.pipes_and_sockets import BadEnding, Program, StartError
from malachi_model.checker.support.wording import printable
from malachi_model.reference.repair_table import READS
from malachi_model.reference.vnodes import View

Connect = Callable[[], Channel]
"""A function that starts an adapter or connects to one."""
REASON_BYTES = 500
"""The longest line of an adapter's standard error that is quoted in an error message."""


@dataclass(frozen=True, slots=True)
class PlayResult:
    """The result of playing a list of steps once."""

    mismatch: CallMismatch | None
    calls: int
    complaints: bytes = b""
    lines: tuple[Line, ...] = ()
    other_choices: frozenset[str] = frozenset()
    bugs_met: frozenset[str] = frozenset()
    ran: frozenset[str] = frozenset()
    changes: tuple[Change, ...] = ()


@dataclass(slots=True)
class Bench:
    """Plays steps against one adapter, and restarts the adapter whenever it has exited."""

    connect: Connect
    limits: Limits
    protocol: DeclaredProtocol = DOCUMENTED
    keep_lines: bool = False
    restarts: int = 0
    fatal: set[str] = field(default_factory=set)
    """The signatures of the failures that broke the connection in both runs of a scenario.

    They are known to be reproducible, so later scenarios are not run twice to confirm them.
    """
    bad_endings: list[BadEnding] = field(default_factory=list)
    """What `finish` has found, here or in the workers that played for this bench."""
    acceptance: Acceptance = NOTHING_ACCEPTED
    _channel: Channel | None = None
    _welcome: Welcome | None = None
    _oracle_answers: OracleAnswers = field(default_factory=dict)
    """The key positions and broker rankings that the running adapter has reported."""
    _last_stderr: bytes = b""
    """The end of the standard error of the adapter that last exited."""

    def welcome(self) -> Welcome:
        """Return the adapter's reply to `hello`, first starting the adapter if necessary.

        Raises StartError if it does not answer, and ChannelError for a wrong answer.
        """
        return self._ensure_started()[1]

    def channel(self) -> Channel:
        """Return the channel to the adapter, starting it if necessary (see `welcome`)."""
        return self._ensure_started()[0]

    def play(
        self,
        scenario: Scenario,
        steps: tuple[Step, ...],
        level: Level,
        other: DeclaredProtocol | None = None,
    ) -> PlayResult:
        """Play steps once; start the adapter if needed, and stop it if the connection fails.

        `other` tries out another protocol than the declared one, for advice.
        """
        # If its calls could differ too, a frontend would seem to follow any protocol.
        accepts = self.acceptance.in_scenario(scenario) if other is None else None
        try:
            channel, welcome = self._ensure_started()
        except ChannelError as error:
            not_started = CallMismatch(error.outcome, 0, "", "", str(error))
            return PlayResult(not_started, 0, self.stderr_tail())
        protocol = as_shown(self.protocol if other is None else other, welcome.capabilities.unseen)
        recorder = RecordingChannel(channel) if self.keep_lines else None
        given = scenario.backend, level, self._oracle_answers, protocol, accepts
        session = AdapterSession(recorder or channel, welcome, *given)
        mismatch = session.run(steps)
        written = channel.new_stderr() if isinstance(channel, Program) else b""
        stderr = b"" if mismatch is None else written
        lines = tuple(recorder.lines if recorder else ())
        is_broken = mismatch is not None and mismatch.outcome in BREAKDOWNS
        if mismatch is not None and not is_broken and welcome.capabilities.exports:
            is_broken = session.reset() is not None  # a function that has failed has run too
        if is_broken:
            self.close()
        return PlayResult(
            mismatch,
            session.calls,
            stderr,
            lines,
            frozenset(session.other_choices),
            frozenset(session.bugs_met),
            session.ran,
            tuple(session.changes),
        )

    def passes(self, scenario: Scenario, level: Level, other: DeclaredProtocol) -> bool:
        """Return whether the adapter can play a scenario, and passes it in another protocol."""
        welcome = self.welcome()
        scenario, skipped = without_lacking_queries(welcome, scenario)
        is_fit = OPTIONAL_READS.issuperset(skipped) and not missing_features(welcome, scenario)
        return is_fit and self.play(scenario, scenario.steps, level, other).mismatch is None

    def stderr_tail(self) -> bytes:
        """Return the end of the adapter's standard error, even if the adapter has exited."""
        return self._last_stderr if self._channel is None else self._channel.stderr_tail()

    def finish(self) -> None:
        """Let the adapter end by itself, and keep its ending unless the exit code is 0."""
        if isinstance(self._channel, Program):
            ending = self._channel.finish(self.limits.exit_seconds)
            if ending is not None:
                self.bad_endings.append(ending)
        self.close()

    def close(self) -> None:
        """Stop the adapter, and keep the end of its standard error."""
        channel, self._channel = self._channel, None
        if channel is not None:
            self._last_stderr = channel.stderr_tail()
            channel.close()

    def _ensure_started(self) -> tuple[Channel, Welcome]:
        """Start the adapter unless it is running, and return its channel and its `Welcome`."""
        if self._channel is None:
            if self.restarts > self.limits.restarts:
                text = f"the adapter was started {self.restarts} times, and had to be again"
                raise StartError(text, self._last_stderr)
            self.restarts += 1
            try:
                self._channel = self.connect()
                self._welcome = greet(self._channel, self.limits)
            except ChannelError as error:
                # An adapter is unusable without a valid welcome.
                self.close()
                if error.outcome == "error/protocol":
                    raise
                raise start_error(error, self._last_stderr) from None
            except StartError:
                self.close()
                raise
            self._oracle_answers = {}
        assert self._welcome is not None
        return self._channel, self._welcome


def start_error(error: ChannelError, stderr: bytes) -> StartError:
    """Return the error for an adapter that sent no welcome.

    If the adapter exited after writing a single line, that line is included as the reason.
    """
    text = f"the adapter did not start: it {error}"
    if error.outcome == "error/timeout":
        return StartError(f"{text}; the setting start_ms gives it more time", stderr)
    reason = stderr.strip()
    if not reason or b"\n" in reason or len(reason) > REASON_BYTES:
        return StartError(text, stderr)
    return StartError(f"{text} and said: {printable(reason.decode(errors='replace'))}")


OF_CLIENTS = frozenset({"active_range_ids", "metadata", "read", "read_consume"})
"""Clients find and read their records through these, so a pass without one would show nothing."""
OPTIONAL_QUERIES = frozenset(op for op, it in WIRE_OPERATIONS.items() if it.is_query) - OF_CLIENTS
OPTIONAL_READS = OPTIONAL_QUERIES.intersection(READS)
"""A scenario shows a fix without these too, since clients' reads return the same records.

Any other query may be the only step that shows one.
"""


def without_lacking_queries(
    welcome: Welcome, scenario: Scenario
) -> tuple[Scenario, tuple[str, ...]]:
    """Return the part of a scenario that an adapter can play, and the call of each other step.

    A scenario that also needs another missing call stays whole, because it cannot run anyway.

    A query changes no state, so the other steps of a scenario or a search are a valid test without
    it. For example, Malachi v0.30.0 has no `read_history`, and still plays every scenario that
    calls it.
    """
    lacking = scenario.ops - welcome.ops
    if not lacking or not lacking <= OPTIONAL_QUERIES:
        return scenario, ()
    kept, skipped = [], []
    for step in scenario.steps:
        if isinstance(step, BrokerCall) and step.op in lacking:
            skipped.append(step.op)
        else:
            kept.append(step)
    return replace(scenario, steps=tuple(kept)), tuple(skipped)


def missing_features(welcome: Welcome, scenario: Scenario) -> str:
    """Describe what an adapter lacks for a scenario; an empty string if it lacks nothing."""
    missing = sorted(scenario.ops - welcome.ops)
    if missing:
        return f"it does not have {', '.join(missing)}"
    if scenario.broker_count > max(1, room := welcome.capabilities.brokers):
        return f"it has room for {room} broker, and the scenario needs {scenario.broker_count}"
    return ""


def needs_optional_call(welcome: Welcome, scenario: Scenario) -> bool:
    """Return whether a scenario cannot do without an optional call that the adapter lacks."""
    return not (scenario.ops - welcome.ops - OPTIONAL_QUERIES).isdisjoint(SERVING_CALLS)


def needs_missing_hash(welcome: Welcome, scenario: Scenario) -> bool:
    """Return whether a scenario assigns topics to vnodes by a hash that the adapter lacks.

    An adapter with its own hash is never asked for a topic's vnode, so it can only be tested with
    one vnode.
    """
    given = (each.args.get("view") for each in scenario.steps if isinstance(each, BrokerCall))
    views = (scenario.backend.authority, *(each for each in given if isinstance(each, View)))
    has_routes = any(len(each.ring) > 1 for each in views) or not views[0].ring
    return has_routes and welcome.capabilities.position == "oracle"
