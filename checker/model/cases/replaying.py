"""Replays recordings on the reference, and reports where they differ from it.

Each mismatch is compared with the table of known deviations (`deviations.json`).

The *authority* is the control plane, and a call's *effects* are the requests that it sends. A call
`has_flags` if its line may have booleans. Then `==` is not enough, because True equals 1.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, fields, replace
from pathlib import Path
from sys import intern
from typing import Any, Literal

from malachi_model.checker.calls import recorded_calls as shown
from malachi_model.checker.calls.calls import Kind
from malachi_model.checker.calls.environment import (
    Answer,
    Backend,
    CommandAnswer,
    Effect,
    Environment,
)
from malachi_model.checker.calls.freedoms import alternative_sets, compose_rules
from malachi_model.checker.calls.recorded_calls import ANSWERS, write_effect
from malachi_model.checker.json_codecs.terms import MalformedError, Term
from malachi_model.checker.model.cases import recordings, value_paths
from malachi_model.checker.model.cases.broken_rules import rule_id_of
from malachi_model.checker.model.cases.deviations import Deviation, Deviations, known_deviations
from malachi_model.checker.model.cases.machine import (
    CallContext,
    Run,
    Testbed,
    call_spec_named,
    do_call,
    new_testbed,
    runner_with,
)
from malachi_model.checker.model.cases.recordings import CallLine, InputProblem, Recording
from malachi_model.checker.model.cases.request_faults import recorded_faults
from malachi_model.checker.model.cases.value_paths import (
    MISSING,
    Divergence,
    abridged_json,
    differences,
    path_text,
)
from malachi_model.checker.rules.repairs import OF_PLANE
from malachi_model.checker.search.report import collector_paused
from malachi_model.checker.support.errors import FailedRun
from malachi_model.checker.support.rule_errors import blaming_rules
from malachi_model.checker.support.wording import printable
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.spec.clauses import sentence_of


@dataclass(slots=True)
class LastSeen:
    """The latest state of the control plane and the store that a recording has shown."""

    authority: Term = None
    store: Term = None
    agreed: tuple[Term, Term] = (None, None)
    """The reference's control plane and store, encoded, when they last matched the recording."""

    def update(self, call: CallLine) -> None:
        """Remember the control plane and the store that a recorded call shows, if it shows them.

        The first call of a recording must show both.
        """
        if call.authority is not None:
            self.authority, self.agreed = call.authority, (None, None)
        if call.store is not None:
            self.store, self.agreed = call.store, (None, None)
        if self.authority is None:
            raise MalformedError("authority is missing in the first call")
        if self.store is None:
            raise MalformedError("store is missing in the first call")

    def matches_recording(self, authority: Term, store: Term) -> bool:
        """Return whether the control plane and store equal the recorded ones. Caches a match."""
        if authority is self.agreed[0] and store is self.agreed[1]:
            return True
        if authority != self.authority or store != self.store:
            return False
        self.agreed = authority, store
        return True


def replay_call(
    file: str, machine: Testbed, call: CallLine, seen: LastSeen, known: Iterable[Deviation]
) -> CallDifference | KnownDeviation | None:
    """Replay one recorded call on the reference, and return how the two differ, if they do.

    After a difference, the replay continues from the recorded state.
    """
    call_spec_named(call.call).check_args(call.args)
    seen.update(call)
    backend, front = machine.backend, machine.frontends.get(call.frontend)
    places = call_differences(machine, call, seen)
    if not places or (front is not None and try_alternatives(machine, call, seen, backend, front)):
        return None
    rule_id = rule_id_of(call, places[0], backend.mode)
    symptom = call.call, value_paths.without_indices(places[0].path), rule_id
    fitting = (each for each in known if (each.call, each.path, each.clause) == symptom)
    kind = next((it for it in fitting if not call_differences(machine, call, seen, it.run)), None)
    if front is not None and (lacking := lacking_repair(machine, call, seen, backend, front)):
        rule_id = REPAIRS[lacking].rule_id
    adopt_recorded_state(machine, call, seen)
    if kind is not None:
        return KnownDeviation(file, call.n, kind.name, kind.clause)
    return CallDifference(file, call.line, call.n, call.frontend, call.call, rule_id, places)


def lacking_repair(
    machine: Testbed, call: CallLine, seen: LastSeen, backend: Backend, front: Frontend
) -> str | None:
    """Return a required repair that a differing call lacks; None if it is wrong in another way.

    `backend` and `front` are the state before the call.
    """

    def agrees_with(repairs: frozenset[str]) -> bool:
        """Return whether the call matches a reference that has only these repairs."""
        other = machine.copy()
        other.repairs, other.backend = repairs, replace(backend, repairs=repairs & OF_PLANE)
        other.frontends[call.frontend] = front
        return not call_differences(other, call, seen)

    names = [each for each in REPAIRS if each in machine.repairs]
    for name in names:
        if agrees_with(machine.repairs - {name}):
            return name
    if names and agrees_with(frozenset()):  # it lacks several
        return next((each for each in names if not agrees_with(frozenset({each}))), None)
    return None


def try_alternatives(
    machine: Testbed, call: CallLine, seen: LastSeen, backend: Backend, front: Frontend
) -> bool:
    """Replay a call in each allowed alternative way, and return whether one matches.

    Malachi's documentation can be read in several ways for some calls, and each is tried. If one
    matches, the replay continues from its result. `backend` and `front` are the state before the
    call.
    """
    after = machine.backend, machine.frontends[call.frontend]
    for chosen in alternative_sets(
        "drop_stale_active_segments" if call.call == "refresh" else call.call, front
    ):
        machine.backend, machine.frontends[call.frontend] = backend, front
        if not call_differences(machine, call, seen, runner_with(call.call, compose_rules(chosen))):
            return True
    machine.backend, machine.frontends[call.frontend] = after
    return False


def call_differences(
    machine: Testbed, call: CallLine, seen: LastSeen, way: Run | None = None
) -> tuple[Divergence, ...]:
    """Replay a call, which changes `machine`, and return how it differs from the recording.

    `way`, if given, runs the call in place of the reference's function.
    """
    environment = RecordedEnvironment(machine.backend, call)
    turn = CallContext(machine, call.frontend, environment)
    reply = do_call(turn, call_spec_named(call.call), call.args, way)
    state, authority, store = machine.encoded_state(call.frontend)
    found = [*environment.differences, *environment.unsent_requests()]
    if (
        not found
        and not call.has_flags
        and type(reply) is type(call.reply)
        and reply == call.reply
        and state == call.state
        and seen.matches_recording(authority, store)
    ):
        return ()
    found += differences("reply", reply, call.reply)
    found += differences("state", state, call.state)
    found += differences("authority", authority, seen.authority)
    found += differences("store", store, seen.store)
    return tuple(found)


class RecordedEnvironment(Environment):
    """Answers the commands, appends and reads of a replayed call as the recording does.

    A request that is not in the recording, or differs from the recorded one, is answered by the
    simulated control plane and stores. If the request matches but the simulated answer differs,
    that is noted as a difference, and the call continues with the recorded answer.
    """

    def __init__(self, backend: Backend, call: CallLine) -> None:
        super().__init__(backend, recorded_faults(call.args))
        self.differences: list[Divergence] = []
        self._call = call

    def answer_for_caller(self, kind: Kind, effect: Effect, answer: Answer) -> Answer:
        """Compare a request with the recording, note any differences, and choose its answer.

        The caller gets the recorded answer if the requests are equal, and otherwise `answer`.
        """
        at, recorded = len(self.exchanges), self._call.effects
        path, theirs = f"effects[{at}]", recorded[at] if at < len(recorded) else None
        reply = answer.reply if isinstance(answer, CommandAnswer) else answer
        ours = write_effect(kind, effect, reply)
        if theirs == ours and not self._call.has_flags:
            return answer
        if theirs is None or theirs["kind"] != kind:
            self.differences.append(Divergence(path, ours, MISSING if theirs is None else theirs))
            return answer
        self.differences.extend(differences(path, ours, theirs))
        if theirs["request"] != ours["request"]:
            # What another question was answered is no answer to this one.
            return answer
        found: Any = ANSWERS[kind](theirs["reply"], f"{path}.reply")
        return replace(answer, reply=found) if isinstance(answer, CommandAnswer) else found

    def unsent_requests(self) -> Iterator[Divergence]:
        """Yield a difference for each recorded request that the reference did not send."""
        for at in range(len(self.exchanges), len(self._call.effects)):
            yield Divergence(f"effects[{at}]", MISSING, dict(self._call.effects[at]))


def adopt_recorded_state(machine: Testbed, call: CallLine, seen: LastSeen) -> None:
    """Overwrite the replay's state with the recorded state, wherever the two differ."""
    backend = machine.backend
    state, authority, store = machine.encoded_state(call.frontend)
    # A frontend whose state is not shown goes on with its own.
    if call.state is not None and (state != call.state or call.has_flags):
        held = machine.frontends.get(call.frontend)
        running = held or Frontend(machine.options(call.frontend), machine.empty)
        machine.frontends[call.frontend] = shown.read_frontend(call.state, running)
    if authority != seen.authority or call.has_flags:
        backend = replace(
            backend, authority=shown.read_view(seen.authority, backend.authority, "authority")
        )
    if store != seen.store or call.has_flags:
        backend = replace(backend, logs=shown.read_logs(seen.store, backend.logs))
    machine.backend = backend


SCHEMA = "malachi-model/replay/1"

Verdict = Literal["agrees", "differs", "malformed", "unfinished", "empty"]
"""The verdict of a replay.

`agrees`: nothing is wrong. `differs`: a call differs, or a known deviation no longer occurs.
`malformed`: some input could not be read. `unfinished`: the replay was interrupted. `empty`: there
was no call at all, or a folder or a file held none. If several apply, the first in this order
counts.
"""


@dataclass(frozen=True, slots=True)
class CallDifference:
    """A recorded call that differs from the reference."""

    file: str
    line: int
    n: int
    frontend: str
    call: str
    clause: str
    """The rule that the first difference is about."""
    places: tuple[Divergence, ...]
    """Every difference of the call, in order."""

    @property
    def first(self) -> Divergence:
        """The first difference, which the report shows."""
        return self.places[0]

    def text(self) -> str:
        """Format the mismatch: its location, the expected and observed values, and the rule."""
        first = self.first
        more = len(self.places) - 1
        who = f"{self.call} of {self.frontend} (call {self.n})"
        lines = [
            f"{self.file}:{self.line}: {who} differs at {path_text(first.path)}",
            f"  expected {abridged_json(first.expected)}",
            f"  observed {abridged_json(first.observed)}",
            f"  {self.clause}: {sentence_of(self.clause)}",
        ]
        if more:
            lines.append(
                f"  and {more} more {'difference' if more == 1 else 'differences'} below it"
            )
        return "\n".join(map(printable, lines))


@dataclass(frozen=True, slots=True)
class KnownDeviation:
    """A recorded call whose mismatch is explained by the table of known deviations."""

    file: str
    n: int
    deviation: str
    """The name of the deviation in the table."""
    clause: str
    """The rule that the recorded frontend violates."""


ROWS = ("known", "stale", "malformed", "unselected", "without_footer")
"""The names of a replay report's list fields, except `differences`."""


@dataclass(slots=True)
class ReplayResult:
    """What a replay of recordings has found so far, with these known deviations and repairs."""

    deviations: Deviations
    repairs: frozenset[str]
    files: int = 0
    """Files that were read, malformed ones included."""
    calls: int = 0
    agree: int = 0
    differences: list[CallDifference] = field(default_factory=list)
    """The calls whose differences no known deviation explains."""
    known: list[KnownDeviation] = field(default_factory=list)
    stale: list[InputProblem] = field(default_factory=list)
    """Entries of the table of known deviations that its own recordings no longer show."""
    malformed: list[InputProblem] = field(default_factory=list)
    unselected: list[InputProblem] = field(default_factory=list)
    """Folders that hold no recording, and recordings that hold no call."""
    without_footer: list[InputProblem] = field(default_factory=list)
    """Recordings that may be truncated, because they have no footer."""
    interrupted: bool = False
    """Whether the user interrupted the replay, so that the result is partial."""
    repair_sets: set[frozenset[str]] = field(default_factory=set)
    """The repairs with which each recording was replayed."""
    pinned: set[str] = field(default_factory=set)
    """The names of the replayed recordings that are listed in `deviations.json`."""

    @property
    def known_deviations(self) -> int:
        """The number of calls that differ exactly as the table of known deviations says."""
        return len(self.known)

    @property
    def unexplained(self) -> int:
        """The number of calls whose differences no known deviation explains."""
        return len(self.differences)

    @property
    def verdict(self) -> Verdict:
        """The overall verdict of the replay."""
        if self.unexplained or self.stale:
            return "differs"
        if self.malformed:
            return "malformed"
        if self.interrupted:
            return "unfinished"
        return "agrees" if self.calls and not self.unselected else "empty"

    def as_json(self) -> dict[str, Term]:
        """Return the report as one JSON object."""
        return {
            "schema": SCHEMA,
            "files": self.files,
            "calls": self.calls,
            "agree": self.agree,
            "known_deviations": self.known_deviations,
            "unexplained": self.unexplained,
            "verdict": self.verdict,
            "interrupted": self.interrupted,
            "differences": [
                as_json_object(one)
                | as_json_object(one.first)
                | {"places": list(map(as_json_object, one.places))}
                for one in self.differences
            ],
            **{name: list(map(as_json_object, getattr(self, name))) for name in ROWS},
        }


def as_json_object(
    one: CallDifference | KnownDeviation | InputProblem | Divergence,
) -> dict[str, Term]:
    """Return the fields of a replay report's item, except `places`, as a JSON object."""
    return {each.name: getattr(one, each.name) for each in fields(one) if each.name != "places"}


Progress = Callable[[int, int], None]
"""A callback that is given, after each file, the number of files done and the total."""


WITHOUT_FOOTER = (
    "nothing shows that the recording is complete: a footer would (malachi-model schema recording)"
)


def replay_paths(
    paths: recordings.Paths,
    progress: Progress | None = None,
    deviations: Deviations | None = None,
    repairs: Iterable[str] = (),
) -> ReplayResult:
    """Replay recordings: the given files, and all `.jsonl` files below the given folders.

    Unreadable input is listed in `malformed`, and the other files are still judged. A keyboard
    interrupt returns the partial result, with `interrupted` set. `deviations` is the table of known
    deviations, by default the bundled one. `repairs` are added to those that a header names.

    Raises TypeError for an argument that is not a path, and DeviationsError if the table cannot be
    read.
    """
    tally = ReplayResult(
        known_deviations() if deviations is None else deviations, frozenset(repairs)
    )
    try:
        with collector_paused():
            found = recordings.find_recordings(paths)
            tally.malformed += found.malformed
            tally.unselected += found.unselected
            for done, path in enumerate(found.files, 1):
                replay_file(path, tally)
                if progress is not None:
                    progress(done, len(found.files))
        unseen = tally.deviations.stale_entries(
            tally.pinned, {each.deviation for each in tally.known}
        )
        tally.stale += [InputProblem(name, None, reason) for name, reason in unseen]
    except KeyboardInterrupt:
        tally.interrupted = True
    return tally


def replay_file(path: Path, tally: ReplayResult) -> None:
    """Replay the recording in a file, and add its results or its read errors to `tally`."""
    tally.files += 1
    trace = Recording(path)
    try:
        if path.exists() and not path.is_file():
            tally.malformed.append(InputProblem(str(path), None, "not a regular file"))
            return
        replay_recording(trace, tally)
    except MalformedError as error:
        tally.malformed.append(InputProblem(str(path), trace.line, str(error)))
    except OSError as error:
        tally.malformed.append(InputProblem(str(path), None, recordings.os_error_text(error)))


def replay_recording(trace: Recording, tally: ReplayResult) -> None:
    """Replay each call of a recording, and add the results to the tally.

    If the table of known deviations lists the recording, its number of calls must match.
    """
    header = trace.read_header()
    repairs = header.repairs | tally.repairs
    tally.repair_sets.add(repairs)
    running, seen = new_testbed(replace(header, repairs=repairs)), LastSeen()
    file, stem, table = str(trace.path), trace.path.stem, tally.deviations
    known = table.entries_for(header.implementation)
    made: list[str] = []
    with blaming_rules(lambda: FailedRun(file, tuple(made))):
        for call in trace.read_calls():
            made.append(intern(f"{call.frontend}: {call.call}"))
            match replay_call(file, running, call, seen, known):
                case None:
                    tally.agree += 1
                case KnownDeviation() as deviation:
                    tally.known.append(deviation)
                case difference:
                    tally.differences.append(difference)
            tally.calls += 1
    if header.implementation == table.implementation and stem in table.recordings:
        tally.pinned.add(stem)
        if len(made) != table.recordings[stem]:
            reason = wrong_length_text(len(made), table.recordings[stem])
            tally.malformed.append(InputProblem(file, None, reason))
    elif made and not trace.is_ended:
        tally.without_footer.append(InputProblem(file, None, WITHOUT_FOOTER))
    if not made:
        tally.unselected.append(InputProblem(file, None, "holds no call: nothing to replay"))


def wrong_length_text(calls: int, pinned: int) -> str:
    """Return the error for a recording whose length differs from that in the deviations table."""
    if calls < pinned:
        return f"ends after {calls} of {pinned} calls"
    return f"has {calls} calls, and the table of known deviations knows {pinned} of it"
