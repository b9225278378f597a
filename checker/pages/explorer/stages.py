"""Where steps are taken: the states that somebody has visited, and what can happen in each."""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from malachi_model.checker.cases import worlds
from malachi_model.checker.cases.kinds import Broken, Heading, World, WorldCase
from malachi_model.checker.differences import differences, shown
from malachi_model.checker.pages.explorer.cluster import (
    BROKER,
    CONSUMERS,
    COORDINATOR,
    COPY,
    OTHERS,
    Cluster,
    cluster_of,
)
from malachi_model.checker.pages.explorer.links import checksum
from malachi_model.checker.search.model import Model, Parts, Step
from malachi_model.checker.search.report import Move
from malachi_model.checker.search.tables import run_rule
from malachi_model.checker.system.state import Surroundings, Task
from malachi_model.checker.world.behaviours.parts import Left, Troubles

BROKERS, FAULTS = "Brokers", "Faults"
TWIN = "x"
"""Ends the token of an outcome that has the label of an earlier one."""
MISHAPS = ("spares", "shortages", "failovers", "deaths", "failures", "restarts", "mutes", "crashes")
"""The counts of `Left` and `Troubles` that count faults."""


class Choice(NamedTuple):
    """Something that can happen next."""

    token: str
    """Its name in a link: the step, and behind `~` a checksum of its outcome."""
    label: str
    group: str
    """Who does it, or that it is a fault."""


@dataclass(slots=True, eq=False)
class Visit:
    """A state, and the step that led to it."""

    parts: Parts
    token: str = ""
    step: str = ""
    label: str = "The start"
    broken: tuple[Broken, ...] = ()
    notes: tuple[str, ...] = ()
    """What else is to be said here, as where a case expects something else."""
    following: dict[str, "Visit"] = field(default_factory=dict)


Path = Sequence[Visit]
"""The states of a run, from the first one on."""


class Stage(Protocol):
    """A world, or the machine of a case of calls."""

    first: Visit
    laws: Mapping[str, str]
    """The invariants that judge each step, with their clauses."""
    has_ranges: bool
    """Whether its steps name ranges while there is only one."""

    def choices(self, path: Path) -> list[Choice]:
        """What can happen at the end of a path."""

    def take(self, path: Path, token: str) -> Visit | None:
        """Where a choice leads; none where it cannot be taken."""

    def cluster(self, visit: Visit) -> Cluster:
        """What the picture shows."""

    def values(self, visit: Visit) -> dict[str, str]:
        """The whole state in words, as the command line prints it."""


def slug(words: str) -> str:
    """Words as they stand in a link."""
    return re.sub(r"[^\w.]+", "-", words)


def token_of(step: str, label: str) -> str:
    """The name of one outcome of a step, whatever other steps there are."""
    return f"{slug(step)}~{checksum(label)[:4]}"


def alike(choices: Sequence[Choice], token: str) -> list[Choice]:
    """The choice of that name; where there is none, the other outcomes of the same step."""
    step = token.partition("~")[0]
    same = [each for each in choices if each.token.partition("~")[0] == step]
    return [each for each in same if each.token == token] or same


class WorldStage:
    """The model that the checker searches, one step at a time."""

    def __init__(self, model: Model, show: Callable[[Parts], Parts]) -> None:
        self.model, self.show = model, show
        self.laws: Mapping[str, str] = {each.name: each.clause for each in model.laws} | {
            each.name: each.clause for each in model.step_laws
        }
        self.has_ranges = "logs" in model.initial or "disks" in model.initial
        case = WorldCase(Heading(""), World(model.name), ())
        self._judge = worlds.Run(case, worlds.Stage(model, show))
        self._known: dict[Visit, dict[str, tuple[Choice, Step, Parts, str]]] = {}
        self.first = Visit(model.initial, broken=tuple(self._judge.broken_in(model.initial)))

    def _outcomes(self, visit: Visit) -> dict[str, tuple[Choice, Step, Parts, str]]:
        if visit not in self._known:
            found: dict[str, tuple[Choice, Step, Parts, str]] = {}
            for step in self.model.steps:
                for label, values in run_rule(step, [visit.parts[name] for name in step.reads]):
                    after = {**visit.parts, **dict(zip(step.writes, values, strict=True))}
                    token, said = token_of(step.name, label), label
                    if token in found:
                        said += self._unlike(found[token][2], after)
                    while token in found:
                        token += TWIN
                    group = (
                        FAULTS
                        if is_fault(step, visit.parts, after)
                        else actor(step, label, visit.parts)
                    )
                    found[token] = Choice(token, said, group), step, after, label
            self._known[visit] = found
        return self._known[visit]

    def _unlike(self, first: Parts, after: Parts) -> str:
        """What tells an outcome from an earlier one with the same label."""
        old, new = self.show(first), self.show(after)
        places = [each for name in old for each in differences(old[name], new[name], name)]
        said = "; ".join(f"{each.path}: {shown(each.after)}" for each in places[:2])
        return f" (in another way{', with ' * bool(said)}{said})"

    def choices(self, path: Path) -> list[Choice]:
        """Every outcome of every step."""
        return [choice for choice, *_ in self._outcomes(path[-1]).values()]

    def take(self, path: Path, token: str) -> Visit | None:
        """Take a step, and judge it and the state behind it."""
        visit = path[-1]
        if token not in visit.following and token in self._outcomes(visit):
            _, step, after, label = self._outcomes(visit)[token]
            broken = *self._judge.broken_by(step, visit.parts, after), *self._judge.broken_in(after)
            visit.following[token] = Visit(after, token, step.name, label, broken)
        return visit.following.get(token)

    def follow(self, start: Visit, moves: Iterable[Move]) -> list[Visit]:
        """Take the moves that a search or a case has taken under the same rules."""
        path = [start]
        for move in moves:
            token = token_of(move.step, move.label)
            outcomes = self._outcomes(path[-1])
            while token + TWIN in outcomes and outcomes[token][2] != move.parts:
                token += TWIN
            visit = self.take(path, token)
            assert visit is not None, "the same rules have just taken it"
            path.append(visit)
        return path

    def cluster(self, visit: Visit) -> Cluster:
        """What the picture shows."""
        return cluster_of(visit.parts, self.show)

    def values(self, visit: Visit) -> dict[str, str]:
        """The state as counterexamples have it."""
        return {name: shown(value) for name, value in self.show(visit.parts).items()}


def task_in(part: object) -> Task | None:
    """What an actor of a script does next, if a part is one."""
    return part[0] if isinstance(part, tuple) and part and isinstance(part[0], Task) else None


def is_fault(step: Step, before: Parts, after: Parts) -> bool:
    """Whether a step loses something, or uses up some of what may go wrong."""

    def budgets(parts: Parts) -> Iterator[object]:
        for name in step.writes:
            if isinstance(parts[name], Left | Troubles):
                yield [getattr(parts[name], each, 0) for each in MISHAPS]
            elif name.endswith(("faults", "restarts")):
                yield parts[name]

    for name in step.writes:
        old, new = before[name], after[name]
        if isinstance(old, Surroundings) and isinstance(new, Surroundings):
            if new.down - old.down or new.damaged - old.damaged:
                return True
        elif (task := task_in(old)) and (task.fault or task.name == "restart"):
            return True
    return step.rule_name.startswith("lose") or list(budgets(before)) != list(budgets(after))


def actor_of_script(task: Task, words: str) -> str:
    """Who does a task. Its step writes every part, and c0 or b0 in its words may be a record."""
    if re.search(r"consumer|is read through", words):
        return CONSUMERS
    if words.startswith("the coordinator "):
        return COORDINATOR
    if task.front and "fails with" in words:
        return f"Frontend {task.front}"
    return BROKERS if re.search(r"\bb\d|\.s\d", words) else OTHERS


def actor(step: Step, label: str, before: Parts) -> str:  # noqa: PLR0911 - one for each participant
    """Who takes a step: the subject of its label, or else whose parts it writes."""
    subject = re.sub(r"^(the|a new|a) ", "", label).partition(" ")[0]
    written = [re.split(r"[./]", name)[0] for name in step.writes]
    if re.fullmatch(r"f\d+", subject):
        return f"Frontend {subject}"
    if task := next(filter(None, (task_in(before[name]) for name in step.writes)), None):
        return actor_of_script(task, label.partition(":")[0])
    if re.fullmatch(r"c\d+|consumer", subject):
        return CONSUMERS
    if subject in {"coordinator", "retention"} or step.rule_name == "expire":
        return COORDINATOR
    if any(BROKER.fullmatch(e) or COPY.fullmatch(e) or e == "logs" for e in (subject, *written)):
        return BROKERS
    if "coordinator" in written:
        return COORDINATOR
    return next((f"Frontend {each}" for each in written if re.fullmatch(r"f\d+", each)), OTHERS)
