"""The things that the explorer can open, called subjects.

They are scopes, lessons, defects, bugs, known counterexamples, assumptions and case files.
"""

import re
import sys
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import lru_cache
from importlib.resources import files
from typing import NamedTuple

from malachi_model.checker.bugs.bug_files import where_shown
from malachi_model.checker.bugs.bugs import BUGS, RANKED_PROTOCOL_BUGS, Bug, BugStatus
from malachi_model.checker.bugs.today import status_of
from malachi_model.checker.findings.budgets import budget_showing
from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.machine.scopes.lookup import OF_A_VARIANT
from malachi_model.checker.machine.scopes.machine_scopes import MACHINE, is_of_machine
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.settings.budgets import BUDGETED, SETTINGS
from malachi_model.checker.machine.user_code.experiments import NO_EXPERIMENT, Experiment
from malachi_model.checker.model.cases import scope_cases, scope_runs
from malachi_model.checker.model.cases.case_files import case_to_toml, parse
from malachi_model.checker.model.cases.case_types import (
    CallCase,
    Case,
    Found,
    ScopeCase,
    Setup,
    TargetCase,
    Violated,
)
from malachi_model.checker.model.cases.scope_cases import fits_scope
from malachi_model.checker.model.malachi.counterexamples import assumptions
from malachi_model.checker.model.malachi.counterexamples.catalogue import (
    COUNTEREXAMPLES,
    KnownCounterexample,
    counterexample_named,
)
from malachi_model.checker.model.malachi.defects.defects import DEFECTS, defect_named
from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.model.malachi.scopes.naming import is_scripted, rules_of
from malachi_model.checker.model.scopes import scopes
from malachi_model.checker.model.scopes.scopes import (
    MACHINE_SCOPES,
    SCOPES,
    TARGET_SCOPES,
    repaired_scope,
    scope_named,
)
from malachi_model.checker.model.scopes.users_code import with_users_code
from malachi_model.checker.report.malachi.runs import todays_runs
from malachi_model.checker.scope_files.name_parts import RUN, parse_name
from malachi_model.checker.search.chosen_invariants import invariant_names_of
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.exits import PROGRAM
from malachi_model.checker.support.wording import unknown
from malachi_model.extensions.archive.assumptions.listed import ASSUMPTIONS
from malachi_model.extensions.tools.explorer.stepping.case_stepping import (
    NEXT,
    CallStepper,
    Stepper,
)
from malachi_model.extensions.tools.explorer.stepping.lessons import Lesson, lessons, target_lessons
from malachi_model.extensions.tools.explorer.stepping.machine_stepping import MachineStepper
from malachi_model.extensions.tools.explorer.stepping.stages import (
    ModelStepper,
    Path,
    outcome_id,
    readable,
    slug,
)
from malachi_model.extensions.tools.explorer.views.links import (
    MOST_STEPS,
    ExplorerError,
    Link,
    unpack,
)
from malachi_model.extensions.tools.explorer.views.marks import as_sentence
from malachi_model.reference.releases import NEWEST
from malachi_model.reference.repair_table import REPAIRS

SPECIFIED, REMEDY = "specified", "-remedy"
"""The explorer's name for the unchanged rules, and its suffix for the rules with a remedy.

For example, `F6-remedy` means the rules with the remedy of counterexample F6.
"""
REPAIRED = "repaired"
"""The name of the rules with all repairs. A subset of repairs is named `repaired:NAME+NAME`."""
SANDBOX = "sandbox"
TARGET = "target"
"""The name of the cluster in which a user steps through the target protocol."""
MODES = ("raft", "authoritative")
RECORDED = "recorded"
"""The folder of stored counterexamples, which the site's explorer loads instead of searching."""
SCENARIOS = "conform/suites"
"""The folder of the conformance scenarios, in `checker/`."""
OFTEN = {"produce": 3, "roll": 2, "refresh": 2, "consume": 2}
"""If the machine is opened without a budget, these may happen so often, and all others once."""
ANY_ACTION = "Choose what happens next: each choice is an action of reference/machine/actions.py."
EXAMPLE = "machine-example"
EXAMPLE_STORY = "f1 writes a record while f2 closes the segment."
EXAMPLE_STEPS = (
    "f1: produce(key=0)",
    "f2: roll()",
    "b1: append(rec-1 for t/r0/s0)",
    "b1: fence(t/r0/s0) for f2",
    "f2: seal(t/r0/s0, end=1)",
    "b2: replicate(rec-1 for t/r0/s0, follower=b2)",
    "f1: acknowledge(rec-1 for t/r0/s0, offset=0)",
)
"""The run that `spec/machine.md` tells, and that the first page plays."""
Evidence = Defect | KnownCounterexample | assumptions.Assumption


class MenuEntry(NamedTuple):
    """An entry of a menu, with its group, name and description."""

    group: str
    name: str
    words: str


class SavedFailure(NamedTuple):
    """What went wrong in the run of a frontend that was saved as a case."""

    step: int
    text: str
    rule_id: str
    verb: str


@dataclass(slots=True)
class ExplorerSubject:
    """A scope, lesson, defect or case opened in the explorer, with its recorded run if any."""

    title: str
    about: str
    scope: str
    """The name of the scope. It is empty for a case file that lists frontend calls."""
    rule: str = SPECIFIED
    case: Case | None = None
    lesson: Lesson | None = None
    recorded: tuple[str, ...] = ()
    failure: SavedFailure | None = None
    stages: dict[str, Stepper] = field(default_factory=dict)
    own_budget: str = ""
    """With `--with`, the budget that was opened. `scope` lacks the actions that the files add."""
    bug: Bug | None = None
    """The known bug that the recorded run shows."""
    doubt: Callable[[float], str] = lambda _: ""
    """Given some seconds, returns why a search without a violation is no pass, or else ""."""

    def stepper_for(self, rule: str) -> Stepper:
        """Return the object that executes the opened scope or case under the named rules."""
        if rule not in self.stages:
            if not isinstance(self.case, CallCase):
                self.stages[rule] = stepper_of(require_scope(self.scope), rule)
            elif rule in {self.rule, *MODES}:
                plane = replace(self.case.plane, mode=rule)  # type: ignore[arg-type] # the condition above admits only modes
                self.stages[rule] = CallStepper(replace(self.case, plane=plane))
            else:
                raise ExplorerError(unknown("mode", rule, MODES))
        return self.stages[rule]


PROGRAMS: dict[str, ExplorerSubject] = {}
"""What the Python programs that the command line has run have checked, by their file names."""


def stepper_of(scope: Scope, rule: str) -> ModelStepper:
    """Return the object that executes a scope under the named rules."""
    model = model_of(scope, rule)
    if scope.machine:
        return MachineStepper(model, require_scope(setup_for(scope.name, rule).scope).machine)
    return ModelStepper(model, scope.show)


def takes_repairs(scope: str, repairs: Collection[str]) -> bool:
    """Return whether a scope can run with these repairs."""
    if is_of_machine(scope):
        return scope_named(repaired_scope(require_scope(scope), repairs)[0]) is not None
    return is_scripted(scope)


def require_scope(name: str, experiment: Experiment = NO_EXPERIMENT) -> Scope:
    """Return the scope with this name. Raises ExplorerError if there is none."""
    scope = scope_named(name, experiment)
    if scope is None:
        raise ExplorerError(scopes.no_such_scope(name, experiment))
    return scope


def evidence_named(name: str) -> Evidence | None:
    """Return the defect, known counterexample or assumption with this name or title, or None."""
    return defect_named(name) or counterexample_named(name) or assumptions.assumption_named(name)


def rule_set_name(repairs: Collection[str]) -> str:
    """Return the explorer's name for the rules with these repairs, such as `repaired`."""
    return REPAIRED if len(repairs) == len(REPAIRS) else f"{REPAIRED}:{'+'.join(repairs)}"


def repairs_in(rule: str) -> Collection[str]:
    """Return the repairs that `repaired:A+B` names, all for `repaired`, none for other names."""
    kind, _, named = rule.partition(":")
    names = named.split("+") if named else list(REPAIRS)
    return names if kind == REPAIRED and {*names} <= REPAIRS.keys() else ()


def setup_for(scope: str, rule: str) -> Setup:
    """Return the `Setup` entry by which a case file names this scope and the rules `rule`.

    `rule` is the name of a set of rules, such as a defect or `repaired`.
    """
    if rule in PROGRAMS:
        raise ExplorerError(f"a case cannot hold the functions of {rule}: keep that file instead")
    if repairs_in(rule) and takes_repairs(scope, repairs_in(rule)):
        return Setup(repaired_scope(require_scope(scope), repairs_in(rule))[0])
    match evidence_named(rule.removesuffix(REMEDY)):
        case KnownCounterexample(name=name) if rule.endswith(REMEDY):
            return Setup(scope, remedy=name)
        case KnownCounterexample(name=name):
            return Setup(scope, finding=name)
        case Defect(name=name) if is_of_machine(scope) and not rule.endswith(REMEDY):
            return Setup(f"{scope}{',' if ':' in scope else ':'}defects={name}")
        case Defect(name=name) if not rule.endswith(REMEDY):
            return Setup(scope, defect=name)
        case assumptions.Assumption(name=name):
            raise ExplorerError(
                f"{name} is an assumption: only a link to {name} itself holds its runs"
            )
        case _ if rule == SPECIFIED:
            return Setup(scope)
        case _:
            known = [each.name for each in rule_menu(scope, SPECIFIED)]
            raise ExplorerError(unknown(f"rule for {scope} called", rule, known))


def model_of(scope: Scope, rule: str) -> Model:
    """Return the model of a scope under the named rules, with all its invariants."""
    assumption = assumptions.assumption_named(rule)
    if assumption is not None and assumption.scope == scope.name:
        return assumption.build()
    setup = setup_for(scope.name, rule)
    return scope_cases.model_and_target(setup, require_scope(setup.scope))[0]


def rule_in_words(rule: str, scope: str = "") -> str:
    """Return the label of a set of rules, such as `With all repairs` or `As specified`."""
    repairs = [each for each in REPAIRS if each in {*repairs_in(rule), *parse_name(scope).repairs}]
    machine = require_scope(scope).machine if is_of_machine(scope) else None
    seeded = f", but with {' and '.join(machine.defects)}" if machine and machine.defects else ""
    match evidence_named(rule.removesuffix(REMEDY)):
        case Defect() as defect:
            return f"{defect.name}: {defect.change}"
        case KnownCounterexample(name=name, remedy=remedy) if remedy is not None and rule.endswith(
            REMEDY
        ):
            return f"Experimental fix for {name}: {remedy.rule}"
        case assumptions.Assumption() as assumption:
            return f"Without {assumption.name}: {assumption.without}"
        case None if repairs and rule not in PROGRAMS:
            named = "all repairs" if len(repairs) == len(REPAIRS) else ", ".join(repairs)
            return f"With {named}{seeded}"
        case None if rule != SPECIFIED:
            return f"With the rules of {rule}" if rule in PROGRAMS else f"Mode {rule}"
        case _:
            return _callers_in_words(scope) + seeded


def _callers_in_words(scope: str) -> str:
    found = scope_named(scope) if "callers=" in scope else None
    settings = found and (found.machine or found.script)
    if not (settings and settings.release):
        return "As specified"
    is_newest = settings.release == NEWEST
    return "As in today's Malachi" if is_newest else f"As in Malachi {settings.release.version}"


@lru_cache(maxsize=32)
def rule_menu(scope: str, rule: str) -> list[MenuEntry]:
    """Return menu entries for the sets of rules that a run can use, including the current one."""
    counterexample = counterexample_named(rule.removesuffix(REMEDY))
    if not scope:
        # A case of calls has no scope. Only the mode of its control plane can be switched.
        groups = {"Modes": list(dict.fromkeys((rule, *MODES)))}
    elif counterexample is not None:
        groups = {
            "Rules": [
                counterexample.name,
                *[counterexample.name + REMEDY] * bool(counterexample.remedy),
            ]
        }
    else:
        takes_any = is_of_machine(scope) and "defects=" not in scope
        fitting = (e.name for e in DEFECTS if takes_any or fits_scope(e.scope, scope))
        groups = {
            "Rules": list(dict.fromkeys((SPECIFIED, rule))),
            "Defects": [name for name in fitting if name != rule],
            "Remedies": [
                each.name + REMEDY
                for each in COUNTEREXAMPLES
                if each.remedy is not None
                and each.remedy.functions
                and fits_scope(each.scope, scope)
                if each.mode != "raft" or rules_of(scope).is_raft
            ],
        }
    lacks_repairs = REPAIRS.keys() - parse_name(scope).repairs
    if (
        scope
        and takes_repairs(scope, REPAIRS)
        and lacks_repairs
        and REPAIRED not in groups["Rules"]
    ):
        groups["Rules"].append(REPAIRED)
    return [
        MenuEntry(group, each, rule_in_words(each, scope))
        for group in groups
        for each in groups[group]
    ]


def catalog() -> Iterator[MenuEntry]:
    """Yield a menu entry for each scope, lesson or other item that the explorer opens by name."""
    yield MenuEntry("The machine", MACHINE, "Every action may happen.")
    yield MenuEntry("The machine", EXAMPLE, EXAMPLE_STORY)
    yield from (MenuEntry("The machine", each.name, each.sentence) for each in MACHINE_SCOPES)
    yield from (MenuEntry("Lessons", name, each.title) for name, each in lessons().items())
    yield from (MenuEntry("Scopes", each.name, each.sentence) for each in SCOPES)
    for bug in BUGS.values():
        if not bug.no_run or budget_showing(bug.name):
            status = f"fixed in {bug.fixed_in.release}" if bug.fixed_in else bug.status
            title = bug.title if bug.status == BugStatus.OPEN else f"{bug.title} ({status})"
            yield MenuEntry("Bugs", bug.name, title)
    yield from (
        MenuEntry("Counterexamples", each.name, each.seen_as or each.meaning)
        for each in COUNTEREXAMPLES
    )
    yield from (MenuEntry("Defects", each.name, each.change) for each in DEFECTS)
    yield from (MenuEntry("Assumptions", each.name, each.without) for each in ASSUMPTIONS)

    from malachi_model.extensions.target.model.defects.catalogue import TARGET_DEFECTS  # noqa: PLC0415 - slow to import

    for name, lesson in target_lessons().items():
        yield MenuEntry("Target lessons", name, lesson.title)
    yield MenuEntry("Target protocol", SANDBOX, "A small cluster with a producer and a consumer.")
    yield MenuEntry("Target protocol", TARGET, "A large, idle cluster. You make each request.")
    yield from (MenuEntry("Target protocol", each.name, each.sentence) for each in TARGET_SCOPES)
    yield from (MenuEntry("Target protocol", each.name, each.change) for each in TARGET_DEFECTS)


@lru_cache(maxsize=16)
def is_of_target(name: str, packed_case: str = "") -> bool:
    """Return whether a link opens a run of the target protocol, which `target_walk` plays."""
    if packed_case:
        return isinstance(parse(unpack(packed_case)), TargetCase)
    return re.fullmatch(rf"{SANDBOX}|{TARGET}(-.*)?|T\d+", name, re.IGNORECASE) is not None


def subject_of(link: Link, experiment: Experiment = NO_EXPERIMENT) -> ExplorerSubject:
    """Return what a link opens. Its budget or its run may have the actions of a user's change."""
    if link.open in lessons() and link.scope not in {"", lessons()[link.open].scope}:
        return open_subject(link.scope)  # a lesson of an earlier version, in a small model
    if link.scope and is_of_machine(link.open) and is_whole_machine(link.open):
        return _whole_machine(link.scope)  # an earlier version had fewer actions
    if link.open in BUGS and link.version and (earlier := _earlier_subject(link.open, link.scope)):
        return earlier
    return PROGRAMS.get(link.open) or open_subject(link.open or link.scope, link.case, experiment)


@lru_cache(maxsize=16)
def _earlier_subject(name: str, scope: str) -> ExplorerSubject | None:
    """Return the subject of a link to a bug, if it names the scope that an earlier version used."""
    bug = BUGS[name]
    if (counterexample := _counterexample_of(bug)) and counterexample.scope == scope:
        return counterexample_subject(bug, counterexample)
    return scenario_subject(bug) if bug.scenarios and not scope else None


@lru_cache(maxsize=16)
def open_subject(
    name: str, packed_case: str = "", experiment: Experiment = NO_EXPERIMENT
) -> ExplorerSubject:
    """Return what the explorer opens: the case file embedded in a link, if any, or else `name`.

    The name is that of a lesson, a bug, a defect, a known counterexample, an assumption or a scope.
    """
    if packed_case:
        return case_subject(parse(unpack(packed_case)), experiment)
    if name.endswith(".py"):
        files_given = " ".join(f"--with {it}" for it in name.split("+"))
        raise ExplorerError(
            f"a link cannot run a program: run `{PROGRAM} explore 'LINK' {files_given}`, or if"
            f" that file calls check, run `{PROGRAM} explore {name}` first"
        )
    if name == EXAMPLE or is_of_machine(name):
        return machine_subject(name, experiment)
    if name in lessons():
        return lesson_subject(name, lessons()[name])
    if name.lower() in BUGS:
        return bug_subject(BUGS[name.lower()])
    first_counterexamples = {
        protocol_bug.name: next(iter(protocol_bug.variants))
        for protocol_bug in RANKED_PROTOCOL_BUGS
    }
    found = (
        None if scope_named(name) else evidence_named(first_counterexamples.get(name.lower(), name))
    )
    if found is not None:
        return evidence_subject(found)
    return scope_subject(name)


def scope_subject(name: str) -> ExplorerSubject:
    """Open a scope of the cluster model or of a small model. Raises ExplorerError."""
    if ":" in name and parse_name(name).base == RUN:
        return ExplorerSubject("One run", "Its steps are fixed.", require_scope(name).name)
    if scope_named(name.partition(":")[0]) is None:
        names = [each.name for each in catalog()]
        kind = "scope, lesson, bug, defect or counterexample"
        raise ExplorerError(unknown(kind, name, names, "malachi-model explore --list"))
    return ExplorerSubject(f"Scope {name}", require_scope(name).sentence, name)


def is_whole_machine(name: str) -> bool:
    """Return whether a name gives the machine no budget, so that every action may happen."""
    words = (it.partition("=")[0] for it in name.partition(":")[2].split(",") if it)
    return parse_name(name).base == MACHINE and all(word in SETTINGS for word in words)


def machine_subject(name: str, experiment: Experiment) -> ExplorerSubject:
    """Open a scope of the machine. If its name has no budget, every action may happen."""
    if name == EXAMPLE:
        subject = ExplorerSubject("The machine", EXAMPLE_STORY, f"{MACHINE}:produce=1,roll=1")
        return with_steps(subject, EXAMPLE_STEPS, name)
    base, _, given = name.partition(":")
    settings = list(filter(None, given.split(",")))
    if not is_whole_machine(name):
        return ExplorerSubject(f"Scope {name}", ANY_ACTION, require_scope(name, experiment).name)
    settings += (f"{action}={OFTEN.get(action, 1)}" for action in dict.fromkeys(BUDGETED))
    scope = scope_named(f"{base}:{','.join(settings)}") or require_scope(name)
    return _whole_machine(scope.name)


@lru_cache(maxsize=16)
def _whole_machine(scope: str) -> ExplorerSubject:
    return ExplorerSubject("The machine", ANY_ACTION, require_scope(scope).name)


def lesson_subject(name: str, lesson: Lesson) -> ExplorerSubject:
    """Replay a lesson's steps, and return it ready to open. Raises ExplorerError if one fails."""
    title = f"{name.replace('-', ' ').capitalize()}: {lesson.title}"
    subject = ExplorerSubject(title, lesson.story, lesson.scope, lesson=lesson)
    labels = (*lesson.given, *(task.step for task in lesson.tasks))
    return with_steps(subject, labels, f"{name} of lessons.toml")


def with_steps(subject: ExplorerSubject, labels: Iterable[str], source: str) -> ExplorerSubject:
    """Return a subject with the run that has these labels. Raises ExplorerError if one fails."""
    stage = subject.stepper_for(SPECIFIED)
    path = [stage.first]
    for label in labels:
        tokens = {readable(each.label): each.token for each in stage.choices(path)}
        visit = stage.take(path, tokens.get(label, ""))
        if visit is None:
            said = scope_runs.possible_steps_text([repr(each) for each in tokens])
            raise ExplorerError(f"{source} needs the step {label!r}; {said}")
        path.append(visit)
    return replace(subject, recorded=tuple(each.token for each in path[1:]))


def bug_subject(bug: Bug) -> ExplorerSubject:
    """Open a run in which a bug harms a client, in the last release that has the bug.

    A script comes first, since it was written for the harm that the bug's heading tells. A budget
    ends at whatever goes wrong first. Raises ExplorerError if the bug has no run.
    """
    for scope, trace in _searches_for(bug):
        if trace is not None:
            return _bug_in(bug, scope, trace)
    if counterexample := _counterexample_of(bug):
        return counterexample_subject(bug, counterexample)
    if bug.scenarios:
        return scenario_subject(bug)
    raise ExplorerError(
        f"{bug.name} has no run, because {bug.no_run or 'these rules do not show it'}:"
        f" `{PROGRAM} findings {bug.name}` gives its steps in words"
    )


def _searches_for(bug: Bug) -> Iterator[tuple[str, Trace | None]]:
    """Yield each scope that is listed for a bug, with its shortest harmful run."""
    if bug.protocol_bug and (status := status_of(bug.protocol_bug)).scope:
        run = todays_runs.find_harmful_run(status.scope, is_for_test=bool(status.promise))
        yield status.scope, run.trace if run else None
    scripts = (f"{script}:callers=today" for script in bug.scripts)
    options = Options(engine="plain" if sys.platform == "emscripten" else "auto")
    for name in filter(None, (*scripts, budget_showing(bug.name), bug.model_run)):
        scope = require_scope(where_shown(name, bug.name))
        yield scope.name, search(model_of(scope, SPECIFIED), options=options).trace


def _bug_in(bug: Bug, scope: str, trace: Trace) -> ExplorerSubject:
    about = bug.seen_as
    if bug.fixed_in:
        about += f" Malachi {bug.fixed_in.release} has fixed this bug, so the run is one of"
        about += f" {bug.last_release.version}."
    subject = ExplorerSubject(f"{bug.name}: {bug.title}", about, scope, bug=bug)
    case = scope_runs.case_of(trace, Setup(scope), require_scope(scope).show, bug.name)
    # The search may have kept other notes on the known bugs than the scope does.
    steps = tuple(replace(step, state={}) for step in case.steps)
    return with_recorded_run(subject, replace(case, steps=steps))


def _counterexample_of(bug: Bug) -> KnownCounterexample | None:
    name = status_of(bug.protocol_bug).counterexample if bug.protocol_bug else bug.finding
    return counterexample_named(name)


def counterexample_subject(bug: Bug, counterexample: KnownCounterexample) -> ExplorerSubject:
    """Open the run of a bug's known counterexample under the bug's name."""
    about = (
        f"{bug.seen_as} This is the bug's shortest counterexample, {counterexample.name}:"
        f" {counterexample.meaning}."
    )
    return replace(evidence_subject(counterexample), title=f"{bug.name}: {bug.title}", about=about)


def scenario_subject(bug: Bug) -> ExplorerSubject:
    """Open a bug's first scenario, at the step that Malachi answers unlike the reference."""
    assert bug.wrong_step is not None, "the bug's file names it beside the scenarios"
    file = files("malachi_model.checker").joinpath(SCENARIOS, f"{bug.scenarios[0]}.toml")
    case = parse(file.read_text("utf-8"))
    rule_id = case.heading.rule_ids[0]
    return replace(
        case_subject(case),
        title=f"{bug.name}: {bug.title}",
        about=f"{bug.seen_as} This is the conformance scenario {case.heading.name}.",
        failure=SavedFailure(bug.wrong_step, f"{bug.wrong_answer}.", rule_id, "goes wrong"),
    )


def counterexample_case(found: Evidence, trace: Trace) -> str:
    """Return the run of a defect, known counterexample or assumption as the text of a case."""
    show = require_scope(found.scope).show
    return case_to_toml(scope_runs.case_of(trace, Setup(found.scope), show, found.name))


def evidence_subject(found: Evidence) -> ExplorerSubject:
    """Open a defect, known counterexample or assumption, with a stored or searched run, if any."""
    match found:
        case Defect():
            about = f"A fault that is built in on purpose: {found.change}."
        case KnownCounterexample():
            about = f"The documented protocol allows this: {found.meaning}."
        case assumptions.Assumption():
            about = f"Assumed: {found.sentence}. Without it: {found.without}."
    subject = ExplorerSubject(f"{found.name} {found.title}", about, found.scope, found.name)
    kept = files("malachi_model.extensions.tools.explorer") / RECORDED / f"{found.name}.toml"
    if kept.is_file():
        text = kept.read_text("utf-8")
    elif found.steps and (trace := search(found.build()).trace):
        text = counterexample_case(found, trace)
    else:
        return subject
    case = parse(text)
    assert isinstance(case, ScopeCase), "a search takes the steps of a scope"
    return with_recorded_run(subject, case)


def case_subject(case: Case, experiment: Experiment = NO_EXPERIMENT) -> ExplorerSubject:
    """Return the subject that replays a case. Raises ExplorerError if the case is too long."""
    name, about = case.heading.name, case.heading.about
    refuse_long_run(len(case.steps))
    assert not isinstance(case, TargetCase), "`target_walk` plays it"
    if isinstance(case, CallCase):
        subject = ExplorerSubject(name, about, "", case.plane.mode, case, failure=failure_in(case))
        return replace(subject, recorded=(NEXT,) * len(case.steps))
    setup = case.setup
    rule = setup.defect or setup.finding or (setup.remedy + REMEDY if setup.remedy else SPECIFIED)
    doubt = ""
    if case.found is not None:
        about = scope_runs.found_text(case.found)
    elif about == OF_A_VARIANT:
        about = "A run that `check` has saved."
    if setup.is_of_adapter or (setup.files and not experiment.files):
        options = ["--adapter"] * setup.is_of_adapter + [f"--with {it}" for it in setup.files]
        doubt = f"this is not the code that the run was saved with: add {' '.join(options)}"
        about = as_sentence(doubt)
    subject = ExplorerSubject(name, about, setup.scope, rule, doubt=lambda _: doubt)
    if experiment.files and is_of_machine(setup.scope):
        changed = with_users_code(require_scope(setup.scope, experiment), experiment)
        subject.stages[rule] = MachineStepper(changed.build(), None)
    return with_recorded_run(subject, case)


def failure_in(case: CallCase) -> SavedFailure | None:
    """Return the failure that the heading of a saved case records, or None.

    A saved run ends at the step that fails.
    """
    heading, last, verb = case.heading, len(case.steps), "fails in the implementation"
    if said := re.fullmatch(r"The broker failed in (\w+) \((.*?)\): (.*)", heading.about):
        # The groups are the call, the id of the violated rule, and what was wrong.
        return SavedFailure(last, f"{said[1]}: {said[3]}", said[2], verb)
    if not (heading.name.startswith("cluster seed ") and heading.rule_ids):
        return None
    verb = verb if re.match(r"\w+: ", heading.about) else "ends a run that harmed clients"
    return SavedFailure(last, heading.about, heading.rule_ids[0], verb)


def refuse_long_run(steps: int, most: int = MOST_STEPS, unit: str = "steps") -> None:
    """Raise ExplorerError if a run has too many steps to show."""
    if steps > most:
        raise ExplorerError(
            f"this run has {steps:,} {unit}, and the explorer takes {most:,}: `malachi-model"
            " judge --story` replays longer cases"
        )


def with_recorded_run(subject: ExplorerSubject, case: ScopeCase) -> ExplorerSubject:
    """Play a case file as `malachi-model judge` does, and return `subject` with that run stored.

    Some results need the whole run: outcomes that differ from what the case expects, and liveness
    goals that are never reached. They are attached as notes to the steps concerned.
    """
    stage = subject.stepper_for(subject.rule)
    assert isinstance(stage, ModelStepper), "the case names a scope"
    names = {each.name for each in stage.model.steps}
    # Play up to the first step that the model lacks, and without invariants, so that a violation
    # does not end the run. The stepper checks them when it replays the moves.
    known = next((at for at, e in enumerate(case.steps) if e.step not in names), len(case.steps))
    unjudged = scope_runs.CaseModel(replace(stage.model, laws=(), step_laws=()), stage.show)
    run = scope_runs.ScopeRun(replace(case, steps=case.steps[:known]), unjudged)
    with suppress(MalformedError):  # a step that cannot be taken is told when it is tried
        run.result()
    path = stage.replay(stage.first, run.moves)
    for each in run.mismatches:
        path[min(each.step, len(run.moves))].notes += (f"Not as the case says: {each.text()}",)
    if run.broken and case.breaks is not None:
        loop = case.breaks.loop
        is_round = loop is not None and loop < len(run.moves)
        how = f"The steps after step {loop} can repeat" if is_round else "It can stay like this"
        path[-1].broken += run.broken
        if loop is not None:
            path[-1].loops[case.invariant] = loop
        if not isinstance(stage, MachineStepper):  # its harm says so
            path[-1].notes += (f"{how} for ever, and the required progress never happens.",)
    if case.found and len(run.moves) == len(case.steps) and not run.mismatches:
        subject = _with_saved_result(subject, stage, path, case.found)
    rest = (
        outcome_id(each.step, each.outcome) if each.outcome else slug(each.step)
        for each in case.steps[len(run.moves) :]
    )
    return replace(subject, case=case, recorded=(*(each.token for each in path[1:]), *rest))


def _with_saved_result(
    subject: ExplorerSubject, stage: ModelStepper, path: Path, found: Found
) -> ExplorerSubject:
    """Mark a saved run's last state with the result of a property that the explorer lacks."""
    if found.name in invariant_names_of(stage.model) and not found.is_witness:
        return subject
    last = path[-1]
    last.found = found
    if found.is_witness:
        return subject
    last.broken += (Violated(len(path) - 1, found.name, "", found.sentence or found.name),)
    if found.loop is not None:
        last.loops[found.name] = found.loop
    lacks = f"the explorer has only the saved result of {found.name}, and cannot test other runs"
    about = f"{subject.about} {as_sentence(lacks)}"
    return replace(subject, about=about, doubt=lambda seconds: subject.doubt(seconds) or lacks)
