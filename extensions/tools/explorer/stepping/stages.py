"""Executes steps for the explorer, and tracks the visited states and the choices in each."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from malachi_model.checker.model.cases import scope_runs
from malachi_model.checker.model.cases.case_types import Found, Heading, ScopeCase, Setup, Violated
from malachi_model.checker.model.cases.old_labels import in_old_wording, with_old_records
from malachi_model.checker.model.malachi.cluster.state import Surroundings, Task
from malachi_model.checker.report.malachi.runs.messages import replay_step, shown_label
from malachi_model.checker.report.malachi.runs.shown_steps import ShownStep
from malachi_model.checker.report.malachi.runs.state_texts import state_text
from malachi_model.checker.search.model import Model, Parts, Step
from malachi_model.checker.search.report import Move, Trace
from malachi_model.checker.search.tables import run_rule
from malachi_model.checker.support.differences import differences, shown
from malachi_model.checker.support.wording import counted
from malachi_model.extensions.archive.mechanisms.variables import Left, Troubles
from malachi_model.extensions.tools.explorer.stepping.known_violations import known_violations
from malachi_model.extensions.tools.explorer.views import snapshots
from malachi_model.extensions.tools.explorer.views.links import checksum
from malachi_model.extensions.tools.explorer.views.snapshots import (
    BROKER,
    COORDINATOR,
    COPY,
    OTHERS,
)

BROKERS, FAULTS = "Brokers", "Faults"
TWIN = "x"
"""The suffix that makes a step's id in a link unique if two outcomes have the same label."""
PAGE = re.compile(
    r": gets (?P<values>nothing|\d+( \d+)*)(, (?P<skips>\d+) skipped)?, then (?=source|its start)"
)
"""Matches a page in the label of a consumer's read: `gets 0, 1 skipped, then source 0`."""
MISHAPS = ("spares", "shortages", "failovers", "deaths", "failures", "restarts", "mutes", "crashes")
"""The budgets that count faults, such as `restarts`, in the scopes that have a consumer.

A step that uses one of them is shown as a fault. They are fields of `Left` and `Troubles`.
"""


class Choice(NamedTuple):
    """A step, with one specific outcome, that the user can take next."""

    token: str
    """The id of the choice in a link: the step's name, `~`, and a checksum of the outcome."""
    label: str
    group: str
    """The heading under which the choice is listed: the step's actor, or the heading for faults."""


@dataclass(slots=True, eq=False)
class Visit:
    """A state that the explorer has reached, and the step that led to it."""

    variables: Parts
    token: str = ""
    step: str = ""
    label: str = "The start"
    broken: tuple[Violated, ...] = ()
    notes: tuple[str, ...] = ()
    """Remarks to show at this state, for example that the case expects another outcome."""
    following: dict[str, Visit] = field(default_factory=dict)
    shown: tuple[ShownStep, ...] = ()
    """The steps up to here with their messages; empty in a case of calls."""
    loops: dict[str, int] = field(default_factory=dict)
    """For each liveness property among `broken`, the number of steps before its loop."""
    found: Found | None = None
    """What a saved case says of its last state, about a property that the explorer lacks."""

    @property
    def text(self) -> str:
        """Its label in the notation of reports."""
        return self.shown[-1].label if self.shown else self.label


Path = Sequence[Visit]
"""The states of a run, from the first one on."""


def trace_of(path: Path) -> Trace:
    """Return a run of a model as a trace, which names no violated invariant."""
    moves = tuple(Move(each.step, each.label, each.variables) for each in path[1:])
    return Trace(path[0].variables, moves, scope_runs.NO_INVARIANT)


def violations_of_run(path: Path) -> dict[str, Violated]:
    """Return the invariants that a run breaks, each with the first step that breaks it.

    A violation that no known bug excuses takes the place of an earlier one that has an excuse.
    """
    found: dict[str, Violated] = {}
    for number, visit in enumerate(path):
        for each in visit.broken:
            if each.invariant in found and found[each.invariant].excuse and not each.excuse:
                del found[each.invariant]
            found.setdefault(each.invariant, replace(each, step=number))
    return found


def slug(words: str) -> str:
    """Turn words into an id for a link, with hyphens for spaces and most punctuation."""
    return re.sub(r"[^\w.]+", "-", words)


def outcome_id(step: str, label: str) -> str:
    """Return the id by which a link names one outcome of a step."""
    if step in {"an act begins", "a message arrives", "the audit"}:  # those of the open search
        label = with_old_records(label)
    return f"{slug(step)}~{checksum(in_old_wording(label))[:4]}"


def readable(text: str) -> str:
    """Spell out the page in a step's label, whose values are digits and look like offsets.

    Links and cases hold the label of the model, so this is only for display.
    """

    def spelled_out(page: re.Match[str]) -> str:
        values = [f"“{each}”" for each in page["values"].split() if each != "nothing"]
        got = f"the value{'s' * (len(values) > 1)} {' '.join(values)}" if values else "no record"
        if page["skips"]:
            got += f" and {counted(int(page['skips']), 'skip')}"
        return f": gets {got}, and goes on from "

    return PAGE.sub(spelled_out, text)


def matching_choices(choices: Sequence[Choice], token: str) -> list[Choice]:
    """Return the choice with the id `token`, in a list; failing that, all choices of its step."""
    step = token.partition("~")[0]
    same = [each for each in choices if each.token.partition("~")[0] == step]
    return [each for each in same if each.token == token] or same


class ModelStepper:
    """Executes the model that the checker searches, one step at a time."""

    def __init__(self, model: Model, show: Callable[[Parts], Parts]) -> None:
        self.model, self.show = model, show
        self.invariants: Mapping[str, str] = {each.name: each.clause for each in model.laws} | {
            each.name: each.clause for each in model.step_laws
        }
        """The invariants that are checked at each step, each mapped to its rule."""
        self.has_ranges = "logs" in model.initial or "disks" in model.initial
        """Whether the picture shows the range even while there is only one range."""
        case = ScopeCase(Heading(""), Setup(model.name), ())
        self._checker = scope_runs.ScopeRun(case, scope_runs.CaseModel(model, show))
        self._known: dict[Visit, dict[str, tuple[Choice, Step, Parts, str]]] = {}
        self.first = Visit(
            model.initial, broken=tuple(self._checker.state_violations(model.initial))
        )

    def _outcomes(self, visit: Visit) -> dict[str, tuple[Choice, Step, Parts, str]]:
        """Return everything that can happen next in a state, keyed by the id that links use."""
        # Each entry is (the choice, its step, the state after it, the model's label).
        if visit not in self._known:
            found: dict[str, tuple[Choice, Step, Parts, str]] = {}
            for step in self.model.steps:
                for label, values in run_rule(step, [visit.variables[name] for name in step.reads]):
                    after = {**visit.variables, **dict(zip(step.writes, values, strict=True))}
                    token = outcome_id(step.name, label)
                    said = shown_label(step, visit.variables, Move(step.name, label, after))
                    if token in found:
                        said += self._distinguishing_suffix(found[token][2], after)
                    while token in found:
                        token += TWIN
                    group = self.group_of(step, label, visit.variables, after)
                    found[token] = Choice(token, said, group), step, after, label
            self._known[visit] = found
        return self._known[visit]

    def group_of(self, step: Step, label: str, before: Parts, after: Parts, /) -> str:
        """Return the heading under which a step is offered."""
        return FAULTS if is_fault(step, before, after) else actor_of_step(step, label, before)

    def _distinguishing_suffix(self, first: Parts, after: Parts) -> str:
        """Return a label suffix that distinguishes two outcomes with the same label."""
        old, new = state_text(first, self.show), state_text(after, self.show)
        places = [each for name in old for each in differences(old[name], new[name], name)]
        said = "; ".join(f"{each.path}: {shown(each.after)}" for each in places[:2])
        return f" (in another way{', with ' * bool(said)}{said})"

    def choices(self, path: Path) -> list[Choice]:
        """Return every outcome of every step that is enabled after the run `path`."""
        return [choice for choice, *_ in self._outcomes(path[-1]).values()]

    def take(self, path: Path, token: str) -> Visit | None:
        """Take the step `token` and check invariants; return the state, or None if impossible."""
        visit = path[-1]
        if token not in visit.following and token in self._outcomes(visit):
            _, step, after, label = self._outcomes(visit)[token]
            of_step = self._checker.step_violations(step, visit.variables, after)
            known = (
                replace(self._checker.violation_of(invariant), excuse=cause)
                for invariant, cause in known_violations(self.model, step, visit.variables, after)
            )
            broken = (*of_step, *self._checker.state_violations(after), *known)
            told = replay_step(step, visit.variables, Move(step.name, label, after), visit.shown)
            steps = (*visit.shown, told)
            visit.following[token] = Visit(after, token, step.name, label, broken, shown=steps)
        return visit.following.get(token)

    def replay(self, start: Visit, moves: Iterable[Move]) -> list[Visit]:
        """Replay steps that were made under this stepper's rules, and return the visited states."""
        path = [start]
        for move in moves:
            token = outcome_id(move.step, move.label)
            outcomes = self._outcomes(path[-1])
            # Of the outcomes with this label, find the one whose state (item 2) is the move's.
            while token + TWIN in outcomes and outcomes[token][2] != move.parts:
                token += TWIN
            visit = self.take(path, token)
            assert visit is not None, "the same rules have just taken it"
            path.append(visit)
        return path

    def cluster(self, visit: Visit) -> snapshots.DrawnCluster:
        """Return a visited state as a `DrawnCluster`, for drawing."""
        return snapshots.cluster_of(visit.variables, self.show)

    def values(self, visit: Visit) -> dict[str, str]:
        """Return all components of a state as strings, as saved cases and links have them."""
        return {name: shown(value) for name, value in self.show(visit.variables).items()}


def next_task(value: object) -> Task | None:
    """If a state component is a queue of a script's actions, return the next action; else None."""
    return value[0] if isinstance(value, tuple) and value and isinstance(value[0], Task) else None


def is_fault(step: Step, before: Parts, after: Parts) -> bool:
    """Return whether a step is a fault, such as a lost message, a restart or a damaged copy."""

    def budgets(variables: Parts) -> Iterator[object]:
        """Yield the fault budgets among the state variables that the step writes."""
        for name in step.writes:
            if isinstance(variables[name], Left | Troubles):
                yield [getattr(variables[name], each, 0) for each in MISHAPS]
            elif name.endswith(("faults", "restarts")):
                yield variables[name]

    for name in step.writes:
        old, new = before[name], after[name]
        if isinstance(old, Surroundings) and isinstance(new, Surroundings):
            if new.down - old.down or new.damaged - old.damaged:
                return True
        elif (task := next_task(old)) and (task.fault or task.name == "restart"):
            return True
    return step.rule_name.startswith("lose") or list(budgets(before)) != list(budgets(after))


def actor_of_script(task: Task, words: str) -> str:
    """Guess from the label text `words` which participant performs a script's action.

    It cannot be derived from the step, as in other models: a script's step writes every component
    of the state, and `c0` or `b0` in its label may be the name of a record.
    """
    if re.search(r"consumer|is read through", words):
        return snapshots.CONSUMERS
    if words.startswith("the coordinator "):
        return COORDINATOR
    if task.front and "fails with" in words:
        return f"Frontend {task.front}"
    return BROKERS if re.search(r"\bb\d|\.s\d", words) else OTHERS


def actor_of_step(step: Step, label: str, before: Parts) -> str:  # noqa: PLR0911 - one for each participant
    """Return the name of the participant, such as a frontend, that takes a step.

    This is the subject of the step's label, or else the owner of the state components that the step
    writes.
    """
    subject = re.sub(r"^(the|a new|a) ", "", label).partition(" ")[0]
    # A variable's name begins with its owner, as in `b1.s0`.
    written = [re.split(r"[./]", name)[0] for name in step.writes]
    if re.fullmatch(r"f\d+", subject):
        return f"Frontend {subject}"
    if task := next(filter(None, (next_task(before[name]) for name in step.writes)), None):
        return actor_of_script(task, label.partition(":")[0])
    if re.fullmatch(r"c\d+|consumer", subject):
        return snapshots.CONSUMERS
    if subject in {"coordinator", "retention"} or step.rule_name == "expire":
        return COORDINATOR
    if any(BROKER.fullmatch(e) or COPY.fullmatch(e) or e == "logs" for e in (subject, *written)):
        return BROKERS
    if "coordinator" in written:
        return COORDINATOR
    return next((f"Frontend {each}" for each in written if re.fullmatch(r"f\d+", each)), OTHERS)
