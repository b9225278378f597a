"""Scenarios that are written down, as runs against a broker.

A scenario is a case of calls (`checker/cases`). The reference takes its steps first, so that what a
step takes from an earlier reply is known, and each call is then made of the broker.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from functools import cache
from importlib.resources import files
from pathlib import Path

from malachi_model.checker.cases.calls import begun as case_begun
from malachi_model.checker.cases.files import located, parse, read
from malachi_model.checker.cases.kinds import CallCase, CallStep, Heading, Plane
from malachi_model.checker.cases.machine import Called, options_of, written_args
from malachi_model.checker.cases.traces import case_of_recording
from malachi_model.checker.conform.steps import (
    Call,
    Fork,
    Load,
    Look,
    Step,
    ViewOf,
)
from malachi_model.checker.protocol.calls import PROFILES, Profile, opened_with
from malachi_model.checker.protocol.environment import Fault, World
from malachi_model.checker.protocol.forms import form_of
from malachi_model.checker.protocol.operations import OPERATIONS
from malachi_model.checker.protocol.recorded import ARGUMENTS, write_args
from malachi_model.checker.protocol.recorded import answer as written_reply
from malachi_model.checker.protocol.recorder import OuterEvent
from malachi_model.checker.protocol.terms import MalformedError, Term
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map

BY_OTHERS = frozenset(
    {"snapshot", "authority_command", "store_append", "store_force", "store_fence", "store_drop"}
)


@dataclass(frozen=True, slots=True)
class Scenario:
    """One run: what it is called, where it plays, and its steps."""

    id: str
    world: World
    steps: tuple[Step, ...]
    clauses: tuple[str, ...] = ()
    about: str = ""
    profiles: tuple[Profile, ...] = ()
    """The profiles that it speaks for; those of its calls, where none is named."""
    path: Path | None = None
    """The file of the user's that it was read from."""
    demanded: frozenset[str] = frozenset()
    """The repairs that a broker has to follow in it."""
    may_be_tamed: bool = False
    """Whether an adapter that is not defensive plays it without its impossible inputs."""
    is_tamed: bool = False
    """Whether inputs were taken out of it that no caller and no control plane produce."""

    @property
    def ops(self) -> frozenset[str]:
        """The calls that it makes."""
        return frozenset(step.op for step in self.steps if isinstance(step, Call))

    @property
    def brokers(self) -> int:
        """How many brokers it opens."""
        return len({step.broker for step in self.steps if isinstance(step, Call | Load | Fork)})

    @property
    def called_profiles(self) -> frozenset[Profile]:
        """The profiles of its calls."""
        return frozenset(OPERATIONS[op].profile for op in self.ops)

    @property
    def spoken_for(self) -> tuple[Profile, ...]:
        """The profiles that a claim counts it for: core and plan only where it is about no other.

        Every scenario opens a broker and writes to it, and says little of that.
        """
        found = self.called_profiles
        about = found - {"core", "plan"} or found - {"core"} or found
        return self.profiles or tuple(sorted(about))


def scenario_of(name: str, case: CallCase) -> Scenario:
    """A case of calls as a run. Raises MalformedError for what is no call of the protocol."""
    run = case_begun(case)
    run.caller.is_shown = False
    begun, called = run.caller.machine.world, run.calls()
    heading = case.heading
    about = heading.about or heading.name
    return Scenario(name, begun, tuple(played(called)), heading.clauses, about)


def scenario_of_recording(path: Path) -> Scenario:
    """The calls of a recording as a run. Raises MalformedError, and OSError."""
    return scenario_of(path.stem, case_of_recording(path))


def played(called: Iterable[Called]) -> Iterator[Step]:
    """The steps of calls, in order. A frontend that restarts is opened as it was last."""
    last: dict[str, Called] = {}
    for one in called:
        if one.call == "open":
            last[one.frontend] = one
        yield from steps_of(last[one.frontend] if one.call == "restart" else one)


def steps_of(called: Called) -> Iterator[Step]:
    """The steps that one call of a case stands for. What is about no broker stands for none."""
    broker, args = called.frontend, called.args
    match called.call:
        case "open":
            options, keeps_journal = options_of(**args)
            yield Call(broker, "open", opened_with(options) | {"view": ViewOf()})
            if keeps_journal and called.shown == "ok":
                yield Call(broker, "journal")
        case "refresh":
            yield from refreshed(called)
        case "put_cache":
            view = ViewOf(None, args["blank"])
            yield Call(broker, "put_cache", {"view": view, "unreachable": args["unreachable"]})
        case name if name in BY_OTHERS:
            yield OuterEvent(name, args)
        case "domain_violations" if args["over"] is not None:
            yield Call(broker, "domain_violations_over", {"view": ViewOf()})
        case "domain_violations":
            yield Call(broker, "domain_violations")
        case name if name in ARGUMENTS:
            yield Call(broker, name, args, called.faults)
        case _:
            return


def refreshed(called: Called) -> Iterator[Step]:
    """A frontend reads the control plane anew: four calls in a row."""
    broker, unread = called.frontend, called.args["unreachable"]
    replayed = form_of(Map[str, tuple[Command, ...]]).decode(called.shown, "reply")
    view = ViewOf(called.args["snapshot"], unread)
    yield Call(broker, "take_journal")
    yield Call(broker, "put_cache", {"view": view, "unreachable": unread})
    yield Call(broker, "replay_journal", {"commands": replayed["replayed"]})
    yield Call(broker, "drop_stale_active_segments")


SUITES = "malachi_model.checker.conform.suites"
SUFFIX = ".toml"
RECORDED = ".jsonl"


@cache
def shipped() -> tuple[Scenario, ...]:
    """The named scenarios that ship, by id. The id is the name of the file, and never changes."""
    return tuple(map(shipped_named, shipped_names()))


@cache
def shipped_names() -> tuple[str, ...]:
    """Their ids. No file is read for these."""
    names = sorted(entry.name for entry in files(SUITES).iterdir())
    return tuple(name.removesuffix(SUFFIX) for name in names if name.endswith(SUFFIX))


@cache
def shipped_named(name: str) -> Scenario:
    """One of them."""
    text = files(SUITES).joinpath(name + SUFFIX).read_text("utf-8")
    return replace(of_text(name, text), profiles=profiles_of(name))


def profiles_of(name: str) -> tuple[Profile, ...]:
    """The profile that the name of a scenario begins with; none where it is about several."""
    return tuple(one for one in PROFILES if name.startswith(f"{one}-"))


def of_text(name: str, text: str) -> Scenario:
    """The scenario of a case. Raises MalformedError."""
    case = parse(text)
    if not isinstance(case, CallCase):
        raise MalformedError("its steps are those of a world, and a broker has only calls")
    return scenario_of(name, case)


def of_paths(paths: Iterable[Path]) -> Iterator[Scenario]:
    """Scenarios of files and folders: cases of calls, and recordings. Raises MalformedError.

    In a folder other files are passed over. A run that was saved in several forms is played once.
    """
    for path in paths:
        if not path.exists():
            raise MalformedError(f"{path}: there is no such file or folder")
        if not path.is_dir() and path.suffix not in {SUFFIX, RECORDED}:
            raise MalformedError(f"{path}: no case or recording, which end in .toml and .jsonl")
        inside = path.rglob("*") if path.is_dir() else [path]
        saved = (each for each in sorted(inside) if each.suffix in {SUFFIX, RECORDED})
        for file, named in {as_calls(each, is_named=each == path): each for each in saved}.items():
            yield replace(of_file(file), path=named)


def as_calls(path: Path, *, is_named: bool) -> Path:
    """Return the recording that `findings --out` wrote beside a case, or else the file itself."""
    stem = path.stem if is_named else path.stem.removesuffix(".calls")
    recording = path.with_name(stem + RECORDED)
    if path == recording or not recording.is_file():
        return path
    try:
        return path if stem == path.stem and isinstance(parse(read(path)), CallCase) else recording
    except MalformedError:
        return path  # `of_file` reports it with its place


def of_file(path: Path) -> Scenario:
    """The scenario of one file."""
    written = ""
    try:
        if path.suffix == RECORDED:
            return replace(scenario_of_recording(path), path=path)
        written = read(path)
        return replace(of_text(path.stem, written), path=path)
    except MalformedError as error:
        raise MalformedError(located(path, written, error)) from None


class UnwritableError(Exception):
    """The run holds what the format of cases does not have; the text says what."""


def case_of(scenario: Scenario, steps: tuple[Step, ...], about: str = "") -> CallCase:
    """The case of a run. Raises UnwritableError."""
    ring = scenario.world.authority.ring
    vnodes = None if len(ring) == 1 else tuple((vnode, token) for token, vnode in ring)
    plane = Plane(scenario.world.mode, vnodes, dict(scenario.world.policies))
    heading = Heading(scenario.id, about or scenario.about, scenario.clauses)
    return CallCase(heading, plane, tuple(each for step in steps for each in written(step)))


def written(step: Step) -> Iterator[CallStep]:
    """A step as a case writes it."""
    match step:
        case Call():
            yield called(step)
        case OuterEvent(call, args):
            yield CallStep("f1", call, written_args(call, args))
        case Load() | Fork() | Look():
            raise UnwritableError("a case begins with a broker that is opened")


def around(call: str, /, **args: object) -> CallStep:
    """What somebody else does."""
    return CallStep("f1", call, written_args(call, args))


def called(step: Call) -> CallStep:
    """A call as a case writes it."""
    if step.op == "domain_violations_over":
        return CallStep(step.broker, "domain_violations", {"over": "authority"})
    args = write_args(ARGUMENTS[step.op], step.args)
    if step.op == "put_cache":
        args |= installed(step.args["view"])
    return CallStep(step.broker, step.op, args, answers(step.faults))


def installed(view: ViewOf) -> dict[str, Term]:
    """The arguments of a view that is installed."""
    if view.remembered is not None:
        raise UnwritableError("an older read is installed by refresh alone")
    return {"blank": list(view.blank)} if view.blank else {}


def answers(faults: tuple[Fault, ...]) -> dict[str, Term]:
    """What effects are answered, by kind."""
    found: dict[str, Term] = {}
    for fault in faults:
        if fault.view != "keep":
            raise UnwritableError("an answer brings the view that a world brings")
        answer: dict[str, Term] = {"reply": written_reply(fault.answer), "done": fault.is_applied}
        truth: list[Term] = ["ok"] * (fault.at or 0)
        found[fault.kind] = answer if fault.at is None else [*truth, answer]
    return found
