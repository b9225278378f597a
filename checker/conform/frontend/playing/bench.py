"""Keeps an adapter running, finds out which repairs it has, and plays steps against it.

An *adapter* is the program that connects the frontend under test to this harness. A *repair* is one
of our fixes for the known bugs of Malachi's protocol. A *probe* is a short scenario that shows
whether a frontend has one.
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import cache

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.calls.serving_calls import (
    SERVING_CALLS,
)
from malachi_model.checker.conform.frontend.checking.changes import Change
from malachi_model.checker.conform.frontend.checking.mismatches import (
    BREAKDOWNS,
    CallMismatch,
    CauseKey,
)
from malachi_model.checker.conform.frontend.checking.oracles import OracleAnswers
from malachi_model.checker.conform.frontend.checking.session import AdapterSession, greet
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, Step
from malachi_model.checker.conform.frontend.checking.todays_calls import Today
from malachi_model.checker.conform.frontend.checking.variants import (
    FETCH,
    LocalFix,
    LocalFixes,
    Repairs,
)
from malachi_model.checker.conform.frontend.playing.accepted import NOTHING_ACCEPTED, Acceptance
from malachi_model.checker.conform.frontend.playing.detection import (
    absent_bugs,
    probe_declared,
    settle_fix,
    undeclared_repairs,
    with_protocol,
)
from malachi_model.checker.conform.frontend.playing.lacking_queries import (
    OPTIONAL_QUERIES,
    OPTIONAL_READS,
    without_lacking_queries,
)
from malachi_model.checker.conform.frontend.scenarios.defensive import realistic_scenario
from malachi_model.checker.conform.frontend.scenarios.probes import (
    ProbeResults,
    RepairProbe,
    Seen,
    fix_probes,
    run_probes,
)
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario, shipped_scenario
from malachi_model.checker.conform.transport.channel import (
    Channel,
    ChannelError,
    Line,
    RecordingChannel,
)
from malachi_model.checker.conform.transport.messages import Level, Limits, Welcome
from malachi_model.checker.conform.transport.pipes_and_sockets import BadEnding, Program, StartError
from malachi_model.checker.support.wording import printable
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


@dataclass(frozen=True, slots=True)
class DeclaredProtocol:
    """The protocol that the configuration asks for."""

    today: Today | None = None
    """A release of Malachi without the fixed bugs; None for the documented protocol."""
    repairs: frozenset[str] = frozenset()
    """The declared repairs, which apply to a release."""
    fixes: LocalFixes = ()
    """The other declared fixes."""


DOCUMENTED = DeclaredProtocol()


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
    found: ProbeResults | None = None
    """The results of the scenarios that detect the frontend's repairs; None until then."""
    bad_endings: list[BadEnding] = field(default_factory=list)
    """What `finish` has found, here or in the workers that played for this bench."""
    acceptance: Acceptance = NOTHING_ACCEPTED
    _bugs: dict[tuple[str, Level], CauseKey | None] = field(default_factory=dict)
    """The results of `cause_of_bug` so far."""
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

    def detect_repairs(self, level: Level) -> ProbeResults:
        """Play the probes, only the first time, and return what the later scenarios require.

        Under a release, they only find out which declared fixes lie in the frontend. The documented
        protocol also allows our repairs and experimental fixes without a declaration.
        """
        if self.found is not None:
            return self.found
        welcome = self.welcome()
        prober = Prober(self, welcome, level)
        if self.protocol.today:
            self.found = probe_declared(self.protocol.repairs, prober.obstacle, prober.passes)
        else:
            found = run_probes(lambda it: prober.obstacle(it) or prober.plain(it), prober.play)
            playable = [probe for probe in fix_probes() if not missing_features(welcome, probe)]
            self.found = with_protocol(found, playable, prober.passes)
        for fix in self.protocol.fixes:
            self.found = replace(self.found, fixes=prober.settled(fix))
        return self.found

    def seeming_fixes(self, level: Level) -> ProbeResults:
        """Add the fixes that a frontend seems to have beyond its release. That is only advice."""
        found, prober = self.detect_repairs(level), Prober(self, self.welcome(), level)
        if (today := self.protocol.today) is None:
            return found
        declared = self.protocol.repairs - found.unconfirmed
        further = undeclared_repairs(declared, prober.obstacle, prober.passes)
        absent = absent_bugs(today, self.repairs(frozenset(further)), prober.passes)
        return replace(found, undeclared=further, absent_bugs=tuple(absent))

    @property
    def fixes(self) -> LocalFixes:
        """The declared fixes that are no repairs, as far as they lie in the frontend."""
        settled = self.found.fixes if self.found else None
        return self.protocol.fixes if settled is None else settled

    def cause_of_bug(self, name: str, level: Level) -> CauseKey | None:
        """Return the cause with which the first scenario of a known bug of Malachi fails.

        Return None unless each of the bug's scenarios fails with its symptom. They are played once.
        """
        if (name, level) not in self._bugs:
            causes = [self._symptom_in(each, name, level) for each in BUGS[name].scenarios]
            self._bugs[name, level] = causes[0] if all(causes) else None
        return self._bugs[name, level]

    def _symptom_in(self, scenario_id: str, bug: str, level: Level) -> CauseKey | None:
        """Play a shipped scenario; return the cause of its failure if the bug would explain it."""
        scenario, _ = without_lacking_queries(self.welcome(), shipped_scenario(scenario_id))
        if missing_features(self.welcome(), scenario):
            return None
        mismatch = self.play(scenario, scenario.steps, level).mismatch
        return mismatch.key if mismatch is not None and bug in mismatch.suspects else None

    def repairs(self, demanded: frozenset[str]) -> Repairs:
        """Return the protocol of the frontend: what was detected so far, and `demanded`."""
        found = self.found or ProbeResults({})
        if self.protocol.today:
            return repairs_of(demanded=demanded | self.protocol.repairs - found.unconfirmed)
        return repairs_of(found.repairs, demanded, (), found.trials, found.certain)

    def play(
        self,
        scenario: Scenario,
        steps: tuple[Step, ...],
        level: Level,
        repairs: Repairs | None = None,
        fixes: LocalFixes | None = None,
    ) -> PlayResult:
        """Play steps once; start the adapter if needed, and stop it if the connection fails.

        `repairs` and `fixes` try out another protocol than the declared one.
        """
        # A probe that may differ would show every repair.
        accepts = self.acceptance.in_scenario(scenario) if repairs is None else None
        fixes = self.fixes if fixes is None else fixes
        repairs = self.repairs(scenario.demanded) if repairs is None else repairs
        try:
            channel, welcome = self._ensure_started()
        except ChannelError as error:
            not_started = CallMismatch(error.outcome, 0, "", "", str(error))
            return PlayResult(not_started, 0, self.stderr_tail())
        if fixes or self.protocol.today:
            unseen = welcome.capabilities.unseen
            fixes = tuple(fix for fix in fixes if not fix.is_imitated(unseen))
            today = repairs.today or self.protocol.today
            if today and FETCH in unseen:  # the adapter updates the views, as documented
                today = today.without("TDY-14")
            repairs = repairs_of(
                repairs.allowed, repairs.demanded, fixes, repairs.trials, repairs.certain, today
            )
        recorder = RecordingChannel(channel) if self.keep_lines else None
        given = scenario.backend, level, self._oracle_answers, repairs, accepts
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


@dataclass(slots=True)
class Prober:
    """Plays probes at level L1 or higher, until the adapter breaks down in one."""

    bench: Bench
    welcome: Welcome
    level: Level
    breakdown: CallMismatch | None = None

    def play(
        self, scenario: Scenario, repairs: Repairs, fixes: LocalFixes | None = None
    ) -> CallMismatch | None:
        """Return the mismatch of a probe, or None."""
        if self.breakdown is not None:
            return self.breakdown
        level = max(self.level, "L1")
        mismatch = self.bench.play(scenario, scenario.steps, level, repairs, fixes).mismatch
        if mismatch is not None and mismatch.outcome in BREAKDOWNS:
            self.breakdown = mismatch
        return mismatch

    def passes(self, scenario: Scenario, repairs: Repairs) -> bool:
        """Return whether the adapter can play a scenario, and passes it with these repairs."""
        welcome = self.welcome
        scenario, skipped = without_lacking_queries(welcome, scenario)
        is_fit = OPTIONAL_READS.issuperset(skipped) and not missing_features(welcome, scenario)
        return is_fit and self.play(scenario, repairs) is None

    def obstacle(self, probe: RepairProbe) -> Seen | None:
        """Return why the adapter cannot play a probe, or None if it can."""
        if probe.repair in self.welcome.capabilities.unseen:
            return "unseen"
        return None if self._can_play(probe.scenario) else "unsupported"

    def plain(self, probe: RepairProbe) -> Seen | None:
        """Recognise the usual result without trying all repairs, which is much slower."""
        # A low level, a declared fix or the freedom `refused` may let a repair pass this too.
        if self.level != "L3" or self.bench.fixes or probe.repair == "listed-replicas":
            return None
        return None if self.play(probe.scenario, Repairs(trials=())) else "documented"

    def settled(self, fix: LocalFix) -> LocalFixes:
        """Return the declared fixes, once it is known whether the frontend's calls follow this."""
        fixes, repairs = self.bench.fixes, self.bench.repairs(frozenset())
        inner, outer = fixes[: fixes.index(fix)], fixes[fixes.index(fix) + 1 :]

        def passes(scenario: Scenario, choice: LocalFixes) -> bool:
            tried = (*inner, *choice, *outer)
            can_play = self._can_play(scenario)
            return can_play and not self.play(realistic_scenario(scenario), repairs, tried)

        return (*inner, *settle_fix(fix, passes), *outer)

    def _can_play(self, scenario: Scenario) -> bool:
        welcome = self.welcome
        return not (missing_features(welcome, scenario) or needs_missing_hash(welcome, scenario))


repairs_of = cache(Repairs)
"""Creates a `Repairs` object, and returns the same object for equal arguments.

The cache of the reference's results is keyed by identity, so it needs that.
"""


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
