"""Converts written scenarios to the steps that are played against a frontend, and back.

A scenario is written as a case file that lists calls (`checker/model/cases`). The reference plays
it first, to resolve the arguments that depend on earlier replies. Each call is then made to the
frontend.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from functools import cache
from importlib.resources import files
from pathlib import Path

from malachi_model.checker.calls.calls import PROFILES, plain_options
from malachi_model.checker.calls.environment import Backend, Injected
from malachi_model.checker.calls.event_recorder import OuterEvent
from malachi_model.checker.calls.recorded_calls import ARGUMENTS, write_args
from malachi_model.checker.calls.recorded_calls import write_reply as written_reply
from malachi_model.checker.calls.recording_codecs import codec_for
from malachi_model.checker.calls.serving_calls import SERVING_CALLS, WIRE_OPERATIONS
from malachi_model.checker.conform.frontend.checking.steps import (
    BrokerCall,
    Fork,
    Load,
    Step,
    ViewOf,
)
from malachi_model.checker.json_codecs.terms import MalformedError, Term
from malachi_model.checker.model.cases.call_cases import new_call_run
from malachi_model.checker.model.cases.case_files import error_with_location, parse, read
from malachi_model.checker.model.cases.case_types import (
    CallCase,
    CallStep,
    Heading,
    Plane,
    TargetCase,
)
from malachi_model.checker.model.cases.machine import MadeCall, encode_args, parse_open_options
from malachi_model.checker.model.cases.recordings import case_of_recording
from malachi_model.checker.rules.rules import Profile
from malachi_model.checker.support.inputs import files_below
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map

BY_OTHERS = frozenset(
    {"snapshot", "authority_command", "store_append", "store_force", "store_fence", "store_drop"}
)


@dataclass(frozen=True, slots=True)
class Scenario:
    """A test scenario: its id, its initial environment and its steps."""

    id: str
    backend: Backend
    steps: tuple[Step, ...]
    rule_ids: tuple[str, ...] = ()
    about: str = ""
    profiles: tuple[Profile, ...] = ()
    """The profiles (groups of calls) that it tests; if empty, they are derived from its calls."""
    path: Path | None = None
    """The user's file from which the scenario was read, if any."""
    repair: str = ""
    """The repair whose probe this is, if any."""
    may_be_tamed: bool = False
    """Whether impossible inputs may be removed from this scenario before it is played.

    These are inputs that no real caller produces. They are removed if the adapter sets its
    capability `defensive` to false.
    """
    is_tamed: bool = False
    """Whether the inputs that no real caller or control plane produces have been removed."""

    @property
    def ops(self) -> frozenset[str]:
        """The names of the calls that the scenario makes."""
        return frozenset(step.op for step in self.steps if isinstance(step, BrokerCall))

    @property
    def broker_count(self) -> int:
        """The number of frontends that the scenario uses."""
        names = {step.broker for step in self.steps if isinstance(step, BrokerCall | Load | Fork)}
        return len(names)

    @property
    def called_profiles(self) -> frozenset[Profile]:
        """The profiles (groups of calls) to which the scenario's calls belong."""
        return frozenset(WIRE_OPERATIONS[op].profile for op in self.ops)

    @property
    def reported_profiles(self) -> tuple[Profile, ...]:
        """The profiles that the result is reported under: those declared, else those called.

        It counts for `core` and `plan` only if it tests no other profile, because every scenario
        opens a frontend and writes to it.
        """
        found = self.called_profiles
        about = found - {"core", "plan"} or found - {"core"} or found
        return self.profiles or tuple(sorted(about))


def scenario_of_case(name: str, case: CallCase) -> Scenario:
    """Run a case's calls on the reference, and return them as a scenario.

    Raises MalformedError for a step that is not a call of the protocol.
    """
    run = new_call_run(case)
    run.caller.is_shown = False
    backend, called = run.caller.machine.backend, run.calls()
    heading = case.heading
    about = heading.about or heading.name
    return Scenario(name, backend, tuple(steps_of_calls(called)), heading.rule_ids, about)


def scenario_of_recording(path: Path) -> Scenario:
    """Convert the calls of a recording to a scenario. Raises MalformedError and OSError."""
    return scenario_of_case(path.stem, case_of_recording(path))


def steps_of_calls(called: Iterable[MadeCall]) -> Iterator[Step]:
    """Yield the scenario steps for a case's calls; a restart repeats the last `open`."""
    last_open: dict[str, MadeCall] = {}
    for call in called:
        if call.call == "open":
            last_open[call.frontend] = call
        yield from steps_of_call(last_open[call.frontend] if call.call == "restart" else call)


def steps_of_call(called: MadeCall) -> Iterator[Step]:
    """Yield the scenario steps for one call of a case; none for a coordinator's decision."""
    broker, args = called.frontend, called.args
    match called.call:
        case "open":
            options, keeps_journal = parse_open_options(**args)
            yield BrokerCall(broker, "open", plain_options(options) | {"view": ViewOf()})
            if keeps_journal and called.shown == "ok":
                yield BrokerCall(broker, "journal")
        case "refresh":
            yield from refresh_steps(called)
        case "put_cache":
            view = ViewOf(None, args["blank"])
            yield BrokerCall(
                broker, "put_cache", {"view": view, "unreachable": args["unreachable"]}
            )
        case name if name in BY_OTHERS:
            yield OuterEvent(name, args)
        case "domain_violations" if args["over"] is not None:
            yield BrokerCall(broker, "domain_violations_over", {"view": ViewOf()})
        case "domain_violations":
            yield BrokerCall(broker, "domain_violations")
        case name if name in ARGUMENTS:
            yield BrokerCall(broker, name, args, called.faults)
        case _:
            return


def refresh_steps(called: MadeCall) -> Iterator[Step]:
    """Yield the four calls by which a frontend refreshes its view of the control plane."""
    broker, unread = called.frontend, called.args["unreachable"]
    replayed = codec_for(Map[str, tuple[Command, ...]]).decode(called.shown, "reply")
    view = ViewOf(called.args["snapshot"], unread)
    yield BrokerCall(broker, "take_journal")
    yield BrokerCall(broker, "put_cache", {"view": view, "unreachable": unread})
    yield BrokerCall(broker, "replay_journal", {"commands": replayed["replayed"]})
    yield BrokerCall(broker, "drop_stale_active_segments")


SUITES = "malachi_model.checker.conform.suites"
SUFFIX = ".toml"
RECORDED = ".jsonl"


@cache
def shipped_scenarios() -> tuple[Scenario, ...]:
    """Return the shipped scenarios, sorted by id. An id is the file's name, and never changes."""
    return tuple(map(shipped_scenario, shipped_names()))


@cache
def shipped_names() -> tuple[str, ...]:
    """Return the ids of the shipped scenarios, without reading their files."""
    names = sorted(entry.name for entry in files(SUITES).iterdir())
    return tuple(name.removesuffix(SUFFIX) for name in names if name.endswith(SUFFIX))


@cache
def shipped_scenario(name: str) -> Scenario:
    """Return the shipped scenario with this id."""
    text = files(SUITES).joinpath(name + SUFFIX).read_text("utf-8")
    return replace(of_text(name, text), profiles=profiles_in_name(name))


def profiles_in_name(name: str) -> tuple[Profile, ...]:
    """Return the profile that a scenario's name begins with, as a tuple of one or none."""
    return tuple(one for one in PROFILES if name.startswith(f"{one}-"))


def of_text(name: str, text: str) -> Scenario:
    """Parse the text of a case file, and return it as a scenario. Raises MalformedError."""
    case = parse(text)
    if not isinstance(case, CallCase):
        table = "[target]" if isinstance(case, TargetCase) else "[world]"
        raise MalformedError(
            f"this case has a {table}; only a case with a [plane] can test a broker"
        )
    return scenario_of_case(name, case)


def read_scenarios(paths: Iterable[Path]) -> Iterator[Scenario]:
    """Yield the scenarios in these files and folders. Raises MalformedError.

    A scenario is a case file that lists calls, or a recording. Other files in a folder are skipped.
    A run that was saved in several formats is yielded once.
    """
    for path in paths:
        if not path.exists():
            raise MalformedError(f"{path}: there is no such file or folder")
        if not path.is_dir() and path.suffix not in {SUFFIX, RECORDED}:
            raise MalformedError(f"{path}: expected a case (.toml) or a recording (.jsonl)")
        below = files_below(path, {SUFFIX, RECORDED})
        if below.errors:
            raise MalformedError(below.errors[0])
        playable = {playable_file(each, is_named=each == path): each for each in below.files}
        for file, named in playable.items():
            yield replace(read_scenario(file), path=named)


def playable_file(path: Path, *, is_named: bool) -> Path:
    """Return the file to play for `path`: itself, or the recording that is saved beside it.

    A case of calls is played itself, except for a `.calls.toml` that the user did not name.
    """
    stem = path.stem if is_named else path.stem.removesuffix(".calls")
    recording = path.with_name(stem + RECORDED)
    if path == recording or not recording.is_file():
        return path
    try:
        return path if stem == path.stem and isinstance(parse(read(path)), CallCase) else recording
    except MalformedError:
        return path  # `read_scenario` reports it with its place


def read_scenario(path: Path) -> Scenario:
    """Read a case or a recording from a file as a scenario. Raises MalformedError."""
    written = ""
    try:
        if path.suffix == RECORDED:
            return replace(scenario_of_recording(path), path=path)
        written = read(path)
        return replace(of_text(path.stem, written), path=path)
    except MalformedError as error:
        raise MalformedError(error_with_location(path, written, error)) from None


class UnwritableError(Exception):
    """Raised for a run that the case format cannot express; the message says why."""


def case_of(scenario: Scenario, steps: tuple[Step, ...]) -> CallCase:
    """Convert the steps of a scenario to the content of a case file. Raises UnwritableError."""
    if scenario.ops & SERVING_CALLS.keys():
        raise UnwritableError("a case has only the calls of the API document")
    ring = scenario.backend.authority.ring
    vnodes = None if len(ring) == 1 else tuple((vnode, token) for token, vnode in ring)
    plane = Plane(scenario.backend.mode, vnodes, dict(scenario.backend.policies))
    heading = Heading(scenario.id, scenario.about, scenario.rule_ids)
    return CallCase(heading, plane, tuple(map(to_case_step, steps)))


def has_plain_records(step: BrokerCall) -> bool:
    """Return whether a case can hold a call's records: it has only text, and no timestamps."""
    for record in step.args.get("records", ()):
        texts = [record.key or b"", record.value, *(it for pair in record.headers for it in pair)]
        if record.timestamp or any(it.decode(errors="ignore").encode() != it for it in texts):
            return False
    return True


def to_case_step(step: Step) -> CallStep:
    """Convert a scenario's step to a case step. Raises UnwritableError."""
    if isinstance(step, OuterEvent):
        return CallStep("f1", step.call, encode_args(step.call, step.args))
    if not isinstance(step, BrokerCall):
        raise UnwritableError("a case cannot load, copy or inspect a broker's state")
    if not has_plain_records(step):
        raise UnwritableError("a case cannot hold binary records or timestamps")
    if step.op == "domain_violations_over":
        return CallStep(step.broker, "domain_violations", {"over": "authority"})
    args = write_args(ARGUMENTS[step.op], step.args)
    if step.op == "put_cache":
        args |= view_arguments(step.args["view"])
    return CallStep(step.broker, step.op, args, fault_answers(step.faults))


def view_arguments(view: ViewOf) -> dict[str, Term]:
    """Return the arguments that describe the view of a `put_cache` call in a case file.

    They list only the vnodes that could not be read. Raises UnwritableError for an older view.
    """
    if view.remembered is not None:
        raise UnwritableError("a case can install an older snapshot only with `refresh`")
    return {"blank": list(view.blank)} if view.blank else {}


def fault_answers(faults: tuple[Injected, ...]) -> dict[str, Term]:
    """Convert a call's injected faults to a case's `answers`. Raises UnwritableError.

    They are keyed by the kind of effect, such as `command` or `read`.
    """
    answers: dict[str, Term] = {}
    for fault in faults:
        if fault.view != "keep":
            raise UnwritableError("a case cannot inject an answer that changes the view")
        answer: dict[str, Term] = {"reply": written_reply(fault.answer), "done": fault.is_applied}
        # A fault in the third request is written as ["ok", "ok", fault].
        unharmed: list[Term] = ["ok"] * (fault.at or 0)
        answers[fault.kind] = answer if fault.at is None else [*unharmed, answer]
    return answers
