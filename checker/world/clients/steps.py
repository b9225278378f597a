"""A script becomes the parts and the steps of a model."""

from collections import Counter
from collections.abc import Hashable, Iterator
from dataclasses import dataclass
from operator import not_
from typing import Any, NamedTuple, cast

from malachi_model.checker.protocol.rules import NOW, Rules
from malachi_model.checker.search.model import Model, Outcome, Parts, Step
from malachi_model.checker.world.behaviours.parts import TOPIC
from malachi_model.checker.world.behaviours.settings import Script
from malachi_model.checker.world.behaviours.stepping import (
    Condition,
    Outcomes,
    fault,
    owner_of,
    step,
)
from malachi_model.checker.world.clients.operating import racks_named
from malachi_model.checker.world.clients.parts import (
    BITS,
    FRONTENDS,
    RECORD_SIZE,
    Exposure,
    History,
    Surroundings,
    position_of,
    rank_of,
)
from malachi_model.checker.world.clients.scene import SHARED, TASKS, Scene
from malachi_model.checker.world.clients.scripts import actors_of, mistakes_in
from malachi_model.checker.world.entries import mistake
from malachi_model.checker.world.projection import Remembering
from malachi_model.reference import frontend, refreshing, vnodes
from malachi_model.spec.answers import Answer, Holding
from malachi_model.spec.commands import CreateTopic
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import ByteSize, VnodeId

RING = ((VnodeId("v1"), 1 << 31), (VnodeId("v2"), 1))
"""The topic `u` lives on v1. `t` hashes above both tokens, and so goes round to v2."""

UNMET = "that fault does not come about"


def _first_parts(script: Script, faults: int) -> dict[str, Hashable]:
    """Every part before anything happened: both frontends know the empty topic `t`."""
    view, _ = vnodes.command(vnodes.sharded(RING[-script.vnodes :]), CreateTopic(TOPIC, BITS), NOW)
    told = Exposure(
        script.broker_names, racks_named(script.racks), versions=Map({(TOPIC, "keys"): 1})
    )
    front = frontend.open(
        brokers=told.brokers,
        replication_factor=script.replicas,
        segment_max_bytes=ByteSize(
            script.roll_at * RECORD_SIZE or frontend.DEFAULT_SEGMENT_MAX_BYTES
        ),
        spread_by="rack" if script.racks else None,
        broker_attributes=told.racks,
        min_domains=script.replicas if script.racks else None,
        placement_policy="hard" if script.is_hard else "soft",
        view=view,
    )
    options = replace(front.options, position_fun=position_of, rank_fun=rank_of)
    return {
        **dict.fromkeys(FRONTENDS, refreshing.journal(replace(front, options=options))),
        "control": view,
        "disks": Map(),
        "surroundings": Surroundings(reads=Map(dict.fromkeys(FRONTENDS, ()))),
        "history": History(
            Map(dict.fromkeys(FRONTENDS, told)),
            settings=Map({(TOPIC, "keys"): (None, 1 << BITS)}),
            confirmed=told.versions,
        ),
        **actors_of(script),
        **({"faults": faults} if faults else {}),
    }


def scripted(name: str, script: Script, faults: int, rules: Rules) -> Model:
    """The model of a script, in which so many things may go wrong."""
    for line, reason in mistakes_in(script):
        raise mistake(name, line, reason)
    steps = tuple(_steps(script, faults, rules))
    return Model(name, _first_parts(script, faults), steps, bounds=script.in_words(faults))


def refuse_unmet_faults(model: Model) -> None:
    """Refuse a script with a line `..., but FAULT` whose fault happens in no run."""
    actors = {each.reads[0]: owner_of(each.rule) for each in model.steps if each.rule_name == "act"}
    first: dict[str, Any] = dict(model.initial)
    unmet = {task: set[str]() for name in actors for task in first[name] if task.fault}
    stack, seen = [first], set[Hashable]()
    while stack and unmet:
        state = stack.pop()
        for made in model.steps:
            name, read = made.reads[0], tuple(state[each] for each in made.reads)
            for label, written in made.rule(*read):
                if UNMET not in label:
                    unmet.pop(state[name][0], None)
                elif state[name][0] in unmet:
                    played = _play(cast("Actor", actors[name]), read[: 1 + len(SHARED)], None)
                    unmet[state[name][0]].update(played.possible)
                after = state | dict(zip(made.writes, written, strict=True))
                if (key := tuple(after.values())) not in seen:
                    seen.add(key)
                    stack.append(after)
    for task, possible in unmet.items():
        listed = ", ".join(map(repr, sorted(possible))) or "no fault"
        said = f"{task.words!r} happens in no run: this act can meet {listed}"
        raise mistake(model.name, task.fault, said)


def _steps(script: Script, faults: int, rules: Rules) -> Iterator[Step]:
    """For each actor the step that does its next task, and the one in which that meets a fault."""
    names = tuple(actors_of(script))
    for place, name in enumerate(names):
        earlier = names[:place] if name == "last" else tuple({"first"} & {*names[:place]})
        due: dict[str, Condition] = {name: bool, **dict.fromkeys(earlier, not_)}
        actor, written = Actor(script, rules), (name, *SHARED)
        parts = (*written, *earlier), written
        yield step(f"{name} goes on", "act", *parts, actor.go_on, due)
        if faults and name.startswith("actor"):
            yield fault(f"{name} meets a fault", "act with a fault", *parts, actor.go_wrong, due)


class Played(NamedTuple):
    """One way in which a task ends."""

    outcome: Outcome
    answers: tuple[Answer, ...]
    chances: int
    """How often something could have gone wrong in it."""
    possible: tuple[str, ...]
    """The faults that a script could ask for in it."""


@dataclass(frozen=True, slots=True)
class Actor:
    """Does the tasks of one list."""

    script: Script
    rules: Rules

    def go_on(self, *values: Hashable) -> Outcomes:
        """Do the next task."""
        return [each.outcome for each in self._ways(values, is_fault=False)]

    def go_wrong(self, *values: Hashable) -> Outcomes:
        """Do it with each fault that it can meet."""
        return [each.outcome for each in self._ways(values, is_fault=True)]

    def answers(self, made: Step, before: Parts, after: Parts) -> tuple[Answer, ...]:
        """What clients were answered in a step. No state keeps that, or there would be more."""
        ways = self._ways(
            tuple(before[each] for each in made.reads), is_fault="faults" in made.reads
        )
        written = tuple(after[each] for each in made.writes if each != "faults")
        return tuple(each for way in ways if way.outcome.values == written for each in way.answers)

    def _ways(self, values: tuple[Hashable, ...], *, is_fault: bool) -> list[Played]:
        own = values[: 1 + len(SHARED)]
        plain = _play(self, own, None)
        if not is_fault:
            return [plain]
        return list(_told_apart([_play(self, own, at + 1) for at in range(plain.chances)]))


def _told_apart(ways: list[Played]) -> Iterator[Played]:
    """Number the outcomes that read the same: a case names an outcome by its label alone."""
    seen = Counter[str]()
    for way in ways:
        label = way.outcome.label
        seen[label] += 1
        numbered = label if seen[label] == 1 else f"{label} (way {seen[label]})"
        yield way._replace(outcome=Outcome(numbered, way.outcome.values))


@Remembering
def _play(actor: Actor, values: tuple[Any, ...], fault_at: int | None) -> Played:
    """Do the first task, and all its messages too where it is one step."""
    first, *later = values[0]
    scene = Scene(actor.script, actor.rules, values[1:], first, fault_at)
    stored, pending = (scene.disks, scene.history.acknowledged), [first]
    while pending and (first.is_whole or pending[0] is first):
        task = pending.pop(0)
        scene.name, scene.following = task.front, []
        TASKS[task.name](scene, *task.given)
        pending = scene.following + pending
    if stored != (scene.disks, scene.history.acknowledged):
        scene.answers += _holdings(scene)
    if scene.scripted:
        scene.say(UNMET)
    label = ": ".join(filter(None, (first.words, "; ".join(scene.phrases))))
    outcome = Outcome(label, ((*pending, *later), *scene.parts))
    return Played(outcome, tuple(scene.answers), scene.chances, tuple(scene.possible))


def _holdings(scene: Scene) -> Iterator[Holding]:
    """The acknowledged record that the fewest disks hold."""
    held = Counter(
        record.value
        for copies in scene.disks.values()
        for log in copies.values()
        for record in log.records
    )
    kept = scene.history.acknowledged - {each.value for each in scene.history.expired}
    if kept:
        yield Holding(min(held[each] for each in kept), scene.script.replicas)
