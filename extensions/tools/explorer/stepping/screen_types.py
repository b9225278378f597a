"""What the explorer is asked, and the screens with which it answers."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from malachi_model.extensions.tools.explorer.stepping import subjects
from malachi_model.extensions.tools.explorer.stepping.lessons import Lesson, LessonAnswer
from malachi_model.extensions.tools.explorer.stepping.searching import ViolationSearch
from malachi_model.extensions.tools.explorer.stepping.stages import Choice
from malachi_model.extensions.tools.explorer.views.costs import user_impact
from malachi_model.extensions.tools.explorer.views.picture import FRONTEND_ROWS, Box
from malachi_model.spec.clauses import Clause, clauses


@dataclass(frozen=True, slots=True)
class ScreenRequest:
    """A request to the explorer: a link, and an action to perform at its position."""

    link: str
    at: int | None = None
    """The number of steps after which the state is to be shown."""
    take: tuple[str, ...] = ()
    beside: str | None = None
    swap: bool = False
    search: float = 0
    """The time limit, in seconds, for a search for a violation from the current state."""
    save: bool = False
    draw: bool = False
    frame: int | None = None
    """For the target, the number of actions after which the state is to be shown."""
    go_on: bool = False
    """For the target: show the next frame. At the run's end, the cluster goes on by itself."""
    held: tuple[str, ...] = ()
    """The messages that do not arrive when the cluster goes on."""
    shows_routine: bool = False
    """Whether going on stops at routine polling too."""


@dataclass(frozen=True, slots=True)
class Cause:
    """Why a run has gone wrong, and the rules that were broken or are missing."""

    text: str
    heading: str
    """What the rules have to do with it, such as `Broken rule`."""
    spec_rules: list[Clause]


@dataclass(frozen=True, slots=True)
class ShownViolation:
    """A broken invariant, or something that an implementation was not allowed to do."""

    step: int
    sentence: str
    """What has gone wrong. It is never the name of an invariant, which would read as good news."""
    rule_id: str
    rule: str
    """The sentence of the rule that is violated."""
    page: str
    cost: str
    verb: str = "goes wrong"
    contradicts: tuple[tuple[int, str], ...] = ()
    """The steps that the violating step contradicts, as pairs of number and label."""
    invariant: str = ""
    """The property that is violated, if an invariant has found the violation."""
    cause: Cause | None = None


@dataclass(frozen=True, slots=True)
class Panel:
    """One panel of a screen: the state and the verdict under one set of rules."""

    rules: str
    picture: list[Box]
    verdict: str
    violations: list[ShownViolation]
    notes: list[str]
    values: dict[str, str]
    invariants: list[str]
    is_excused: bool = False
    """Whether the verdict is no success, although no invariant is reported as broken."""


@dataclass(frozen=True, slots=True)
class Guide:
    """The text of a lesson at the current position."""

    question: str
    text: str
    progress: str = ""
    back: int | None = None
    """The step to go back to, if the user has left the lesson's run."""
    answers: list[LessonAnswer] = field(default_factory=list)
    beside: str = ""
    what_if: str = ""
    following: str = ""


@dataclass(frozen=True, slots=True)
class Reason:
    """A function that decided a step of the target, in the words of its source."""

    sentence: str
    spec_rules: list[Clause]
    guards: list[str] = field(default_factory=list)
    """The comments of the branches that it took."""
    place: str = ""
    code: list[tuple[str, bool]] = field(default_factory=list)
    """Its lines, and whether each ran."""
    is_defect: bool = False


@dataclass(frozen=True, slots=True)
class Flight:
    """A message of the target, between two nodes of the picture."""

    id: str
    sender: str
    to: str
    kind: str
    content: str
    meaning: str
    is_routine: bool


class Frame(NamedTuple):
    """One action on the timeline. A step that ends the faults has many, and any other has one."""

    label: str
    kind: str


@dataclass(frozen=True, slots=True)
class Film:
    """What the page needs to move the picture of the target."""

    frame: int
    frames: list[Frame]
    flights: list[Flight]
    arrived: Flight | None
    """The message that the last action delivered or lost."""
    is_lost: bool
    actor: str
    due: str
    """The message or node of the run's next action."""
    menus: dict[str, list[Choice]]
    """The choices of each node and message."""
    reasons: list[Reason]
    effect: str
    is_midway: bool
    """Whether the frame is within a step that ends the faults, where nothing can be chosen."""
    stops: tuple[int, ...] = ()
    """The frames at which a lesson waits for its reader."""
    is_at_rest: bool = False
    """Whether the cluster was asked to go on, and has nothing to do."""
    has_workload: bool = False
    """Whether clients make requests by themselves, so that the run has no end."""


@dataclass(frozen=True, slots=True)
class Screen:
    """Everything that the explorer displays at one position of a run."""

    link: str
    title: str
    about: str
    scope: str
    notices: list[str]
    at: int
    labels: list[str]
    """The labels of the initial state and of every step, including those after the current one."""
    breaking: list[int]
    noted: list[int]
    """The numbers of the steps whose outcome differs from what the case file expects."""
    flags: dict[int, str]
    """Remarks on other notable steps, by step number, for the list of steps."""
    sides: list[Panel]
    choices: list[Choice]
    ahead: str
    """The id of the choice that continues the current run or lesson."""
    beside: str
    switches: list[subjects.MenuEntry]
    guide: Guide | None
    left: tuple[str, str] | None = None
    """The link and description of a run that the user has left: just now, or else the first."""
    searched: ViolationSearch | None = None
    saved: str = ""
    saved_remark: str = ""
    """Which violations the case in `saved` expects."""
    is_log: bool = False
    messages: list[str] = field(default_factory=list)
    """The messages of the current step, and the mark of a bug that opens in it."""
    diagram: str = ""
    """The run up to the current step as a sequence diagram in SVG, if it was asked for."""
    words: dict[str, str] = field(default_factory=FRONTEND_ROWS.copy)
    """The words of the picture with their meanings."""
    film: Film | None = None
    meaning: str = ""
    """For the machine, why the current step has failed, or what its action's docstring says."""


def lesson_guide(
    course: Mapping[str, Lesson], name: str, first_step: int, done: int, back: int | None
) -> Guide:
    """Return a lesson's text after `done` tasks, which is negative before its `first_step`."""
    lesson, names = course[name], list(course)
    if back is not None:
        said = "That can happen too, but the lesson goes another way. Look around, or go back."
        return Guide(lesson.question, said, back=back)
    if done < 0:
        return Guide(lesson.question, f"The lesson begins after step {first_step}.")
    if done < len(lesson.tasks):
        return Guide(lesson.question, lesson.tasks[done].text, f"{done + 1} of {len(lesson.tasks)}")
    return Guide(
        lesson.question,
        lesson.ending,
        answers=lesson.answers,
        beside=lesson.beside,
        what_if=lesson.what_if,
        following="".join(names[names.index(name) + 1 :][:1]),
    )


def spec_rule_violation(
    step: int, sentence: str, name: str, verb: str = "goes wrong"
) -> ShownViolation:
    """Return a violation of a rule, with the rule's text and the impact on users."""
    spec_rule = next((each for each in clauses() if each.id == name), None)
    if spec_rule is None:
        return ShownViolation(step, sentence, name, "", "", "", verb)
    return ShownViolation(
        step, sentence, name, spec_rule.sentence, spec_rule.page, user_impact(spec_rule), verb
    )


def cause_citing(text: str, heading: str, names: Collection[str]) -> Cause:
    """Return a cause that quotes the rules with these ids."""
    by_id = {each.id: each for each in clauses()}
    return Cause(text, heading, [by_id[name] for name in names if name in by_id])


def defect_cause(name: str, change: str, broken: Collection[str]) -> Cause:
    """Return the cause of a violation under a seeded defect, which breaks the rules `broken`."""
    said = f"The seeded defect {name}: {change[:1].lower()}{change[1:].removesuffix('.')}."
    return cause_citing(said, "Broken rule", broken)
