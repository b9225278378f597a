"""Reads the scenarios that are each aimed at one repair, or at one rule of a release.

A run plays the probes of the declared repairs like any scenario. After a failure, the others serve
to advise on a repair that is not declared. `steps.toml` explains the format. Unlike a case file, it
has the calls of the serving path, and needs no run of the documented reference.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from functools import cache
from typing import Any

from malachi_model.checker.bugs.bugs import BUGS
from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.calls.environment import Injected, new_backend
from malachi_model.checker.calls.event_recorder import OuterEvent
from malachi_model.checker.calls.recorded_calls import ANSWERS, read_args
from malachi_model.checker.calls.recording_codecs import codec_for
from malachi_model.checker.calls.serving_calls import SERVING_CALLS
from malachi_model.checker.calls.wire_values import LoggedView, as_view
from malachi_model.checker.conform.frontend.checking.steps import (
    EPOCH,
    BrokerCall,
    Step,
    ViewOf,
    foreign_step,
)
from malachi_model.checker.conform.frontend.scenarios.scenarios import BY_OTHERS, Scenario
from malachi_model.checker.model.cases import machine
from malachi_model.checker.model.cases.case_files import restore_none
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.reference.releases import Release
from malachi_model.reference.releases.v0_30_0.opening import LearnSegment
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.vnodes import View
from malachi_model.spec.clauses import sentence_of
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import TopicPolicy

SHOWN_BY: Mapping[str, tuple[str, ...]] = {
    **{bug.name: tuple(bug.scenarios) for bug in BUGS.values() if bug.scenarios},
    "expired-fence": (*BUGS["expired-fence"].scenarios, "today-a-fenced-segment-expires"),
    "gap-before-empty": (*BUGS["gap-before-empty"].scenarios, "today-an-ancestor-ends-in-a-gap"),
    "stale-head": ("today-a-cached-segment-expires",),
    "refusal-horizon": ("today-a-planned-batch-is-refused", "today-a-produce-is-refused"),
    "refused-cursor": ("today-a-cursor-starts-the-only-segment",),
    "read-horizon": ("today-a-record-is-not-acknowledged",),
    "keep-edge": ("today-an-expired-id-is-registered", "today-the-last-segment-expires-twice"),
    "keep-topics": ("today-a-topic-leaves-a-silent-vnode",),
    "no-replay": ("today-a-command-overtakes-a-refresh", "today-a-command-undoes-what-is-read"),
}
"""The scenarios that show a bug of the frontend's code, or what a repair's probe leaves out."""


@cache
def probes() -> tuple[Scenario, ...]:
    """Return the scenarios that a frontend answers differently with and without a repair."""
    return tuple(_scenario(name, table) for name, table in _read("probes.toml").items())


@cache
def todays_scenarios(release: Release | None = None) -> Mapping[str, Scenario]:
    """Return those that a release can play, or else those that all can, by name."""
    return {
        name: _scenario(name, table)
        for name, table in _read("today.toml").items()
        if "since" not in table or (release and release.has(table["since"]))
    }


@cache
def _read(name: str) -> Any:  # noqa: ANN401 - our own file
    return restore_none(shipped_toml("malachi_model.checker.conform.frontend.scenarios", name))


def _scenario(name: str, table: Mapping[str, Any]) -> Scenario:
    repair = table.get("repair", "")
    rule_id = REPAIRS[repair].rule_id if repair else table["rule"]
    policies = Map({it: TopicPolicy(spread) for it, spread in table.get("policies", {}).items()})
    backend = new_backend(table.get("mode", "raft"), policies=policies)
    steps = tuple(steps_of(["topic is created", *table["steps"]]))
    return Scenario(name, backend, steps, (rule_id,), sentence_of(rule_id), repair=repair)


def steps_of(written: Iterable[Any]) -> Iterator[Step]:
    """Yield the steps that are written as in `steps.toml`. All calls are of the frontend f1."""
    shared = _read("steps.toml")
    for step in written:
        if isinstance(step, list):
            yield foreign_step(codec_for(Command).decode(step, "command"))
        elif isinstance(step, dict):
            yield _call(step["call"], shared["defaults"] | step)
        else:
            yield from steps_of(shared["named"].get(step, [{"call": step}]))


def _call(op: str, given: dict[str, Any]) -> Step:
    if op in BY_OTHERS:
        return OuterEvent(op, read_args(machine.CALLS[op].arguments, given))
    args: dict[str, Any] = {
        name: _view(given.get(name)) if kind is View else codec_for(kind).decode(given[name], name)
        for name, kind in (CALLS.get(op) or SERVING_CALLS[op]).arguments.items()
    }
    if op == "replay_journal":
        args["commands"] = tuple(map(_with_range, args["commands"]))
    faults = (
        Injected(
            it["kind"], it["at"], ANSWERS[it["kind"]](it["reply"], op), view=it.get("view", "keep")
        )
        for it in given.get("faults", ())
    )
    return BrokerCall("f1", op, args, tuple(faults))


def _view(written: str | dict[str, Any] | None) -> View | ViewOf:
    if not isinstance(written, dict):
        return ViewOf(written)
    commands = ((codec_for(Command).decode(it, "view"), EPOCH) for it in written["commands"])
    return as_view(LoggedView(tuple(map(tuple, written["ring"])), tuple(commands)))


def _with_range(entry: Command) -> Command:
    """A written segment does not repeat the range that its entry of the journal names."""
    if not isinstance(entry, LearnSegment):
        return entry
    return replace(entry, segment=replace(entry.segment, range_id=entry.range_id))
