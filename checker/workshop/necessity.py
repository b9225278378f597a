"""That each invariant is needed, and that each can fail.

For each law that judges a world `necessity.toml` lists a fault that this law alone notices, or says
why the law stays without one. And each law falls where it is negated: where its premise is met, its
conclusion is denied.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path

from malachi_model.checker.inputs import shipped_toml
from malachi_model.checker.pages.explanations import KnownLaw, laws
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.model import Law, Parts, ProgressGoal, Step, StepLaw
from malachi_model.checker.search.report import Report
from malachi_model.checker.world.behaviours.worlds import is_scripted, world_named
from malachi_model.checker.world.defects import FAULTS
from malachi_model.checker.world.goals import kind_of
from malachi_model.checker.world.harms import HARMS, witness_of
from malachi_model.checker.world.idling import may_be_idle, why_idle
from malachi_model.checker.world.kinds import Level, Scope
from malachi_model.checker.world.scopes import SCOPES, scope_named
from malachi_model.checker.world.seeding import Defect, judged_by, judging, names_of

PAGE = Path(__file__).with_name("necessity.toml")
HEAD = """\
# For each law that judges a world: a change of the machine that it alone notices, with all other
# laws of that world in force, and how many states the world has without it; or why the law stays
# although none is known. `malachi-model defects --only` tries each again, `--look` writes the list.
"""
MOST_STATES = 2_000_000
"""A world that has more without the law shows nothing."""
UNCOUNTED = -1
"""Stands for the states of a world with a fault that is not on the list yet."""


# A fault that one law alone notices


@dataclass(frozen=True, slots=True)
class Entry:
    """One law of the list."""

    law: str
    change: str = ""
    """The name of the fault that nothing else notices; empty where none is known."""
    scope: str = ""
    """The world that it is put into."""
    states: int = 0
    """How many states that world has, with the fault and without the law, if somebody counted."""
    stays: str = ""
    """Why the law stays all the same."""


@cache
def entries() -> Mapping[str, Entry]:
    """All that are listed, by law. One that is not has the first fault that was seeded for it."""
    content = shipped_toml("malachi_model.checker.workshop", PAGE.name)
    found = [Entry(**each) for each in content.get("law", [])]
    assert len({each.law for each in found}) == len(found), "a law is listed once"
    listed = {each.law: each for each in found}
    seeded = {each.caught_by: each for each in reversed(tuple(FAULTS.values()))}
    new = (law.name for law in to_list() if law.name in seeded.keys() - listed.keys())
    return listed | {law: Entry(law, seeded[law].name, seeded[law].scope, UNCOUNTED) for law in new}


def to_list() -> tuple[KnownLaw, ...]:
    """The laws that judge a world of ours, in the order of their clauses.

    Left out are the invariants of FenceCore, which is a benchmark, and those marked `@tempting`,
    which serve findings alone.
    """

    def order(law: KnownLaw) -> tuple[str, int, str]:
        chapter, _, number = law.clause.partition("-")
        return chapter, int(number), law.name

    return tuple(
        sorted((law for law in laws().values() if any(map(is_ours, law.scopes))), key=order)
    )


def is_ours(scope: str) -> bool:
    """Whether a world is one of the broker's."""
    return not scope.startswith("fencecore")


def written(found: Iterable[Entry]) -> str:
    """The list as the text of its page."""
    lines = [HEAD.rstrip()]
    for each in found:
        lines += ["", "[[law]]", f'law = "{each.law}"']
        if each.stays:
            lines.append(f"stays = {json.dumps(each.stays, ensure_ascii=False)}")
        else:
            lines += [f'change = "{each.change}"', f'scope = "{each.scope}"']
            lines.append(f"states = {each.states}")
    return "\n".join(lines) + "\n"


def problems() -> Iterator[str]:
    """What is wrong with the list, without running anything."""
    known = {each.name for each in to_list()}
    for law in sorted(known - entries().keys()):
        yield f"{law} is not listed"
    for law in sorted(entries().keys() - known):
        yield f"{law} is listed, and judges no world"
    for each in entries().values():
        if bool(each.change) == bool(each.stays):
            yield f"{each.law}: either a change or a reason is listed"
        elif each.change and each.change not in FAULTS:
            yield f"{each.law}: {each.change} is no change"
        elif each.change and scope_named(each.scope) is None:
            yield f"{each.law}: {each.scope} is no world"


@dataclass(frozen=True, slots=True)
class Tried:
    """What came of an entry of the list."""

    entry: Entry
    falls: bool
    """Whether the law breaks in the world with the fault."""
    others: str | None
    """The law that breaks as well; none where all others hold."""
    states: int
    is_whole: bool

    def problems(self) -> Iterator[str]:
        """What is not as it is listed."""
        entry = self.entry
        where = f"{entry.law}: {entry.change} in {entry.scope}"
        if not self.falls:
            yield f"{where} is not noticed any more"
        if self.others is not None:
            yield f"{where} is noticed by {self.others} too"
        elif not self.is_whole:
            yield f"{where} has more than {MOST_STATES:,} states"
        elif entry.states not in {self.states, UNCOUNTED}:
            yield f"{where} has {self.states:,} states, and {entry.states:,} are listed"


def tried(entry: Entry) -> Tried:
    """Put the fault of an entry into its world, and search that by the law and without it."""
    model = FAULTS[entry.change].put_into(entry.scope)
    alone = search(judged_by(model, {entry.law}), max_states=MOST_STATES)
    rest = search(judged_by(model, names_of(model) - {entry.law}), max_states=MOST_STATES)
    return Tried(
        entry,
        falls=alone.trace is not None,
        others=None if rest.trace is None else rest.trace.law.name,
        states=rest.states,
        is_whole=rest.stopped_by is None,
    )


def found(fault: Defect, scope: str) -> Entry | None:
    """The law that alone notices a fault in a world; none where no law does, or several do."""
    model = fault.put_into(scope)
    every = names_of(model)
    first = search(judged_by(model, every), max_states=MOST_STATES).trace
    if first is None:
        return None
    law = first.law.name
    rest = search(judged_by(model, every - {law}), max_states=MOST_STATES)
    if rest.trace is not None or rest.stopped_by is not None:
        return None
    return Entry(law, fault.name, scope, rest.states)


def worlds_of(fault: Defect) -> Iterator[str]:
    """Where a fault may be put: its own world first, then the small ones of the same kind."""
    own = world_named(fault.scope)
    assert own is not None, f"{fault.scope} names a world"
    yield fault.scope
    for scope in SCOPES:
        world = world_named(scope.name)
        is_alike = world is not None and kind_of(world) == kind_of(own)
        if scope.name != fault.scope and scope.is_small and is_alike:
            yield scope.name


def first_of_each(entries: Sequence[Entry]) -> Mapping[str, Entry]:
    """By law the smallest world in which a fault shows it; defects before what has no number."""
    chosen: dict[str, Entry] = {}
    for each in sorted(
        entries, key=lambda one: (not one.change[1:].isdigit(), one.states, one.change)
    ):
        chosen.setdefault(each.law, each)
    return chosen


# Laws that are negated


@dataclass(frozen=True, slots=True)
class Negated:
    """A law that is to be negated in a world."""

    law: str
    scope: Scope

    def search(self) -> Report:
        """Search the world, judged by the opposite of the law and by nothing else."""
        model = self.scope.build()
        bare = replace(judged_by(model, ()), accepting=None)
        (law,) = (each for each in judging(model) if each.name == self.law)
        match law:
            case Law():
                return search(replace(bare, laws=(opposite_of(law),)))
            case StepLaw():
                return search(replace(bare, step_laws=(opposite_of_steps(law),)))
            case ProgressGoal():
                never = replace(law, reached=lambda *_: False)
                return search(replace(bare, progress=(never,)))


def to_negate() -> Iterator[Negated]:
    """Each law of the default worlds, in the smallest of those in which it speaks.

    One that says itself where it may not speak is taken where its fault is found.
    """
    found: dict[str, Scope] = {}
    for fault in FAULTS.values():
        scope = scope_named(fault.scope)
        if may_be_idle(fault.caught_by) and scope is not None:
            found.setdefault(fault.caught_by, scope)
    for scope in SCOPES:
        if scope.level is not Level.QUICK:
            continue
        if is_scripted(scope.name):
            found |= {law: scope for law in HARMS if witness_of(law)[1] == scope.name}
            continue
        for law in judging(scope.build()):
            known = found.get(law.name)
            if not (why_idle(scope.name, law.name) or may_be_idle(law.name)) and (
                known is None or states_of(scope) < states_of(known)
            ):
                found[law.name] = scope
    return (Negated(law, scope) for law, scope in sorted(found.items()))


def opposite_of(law: Law) -> Law:
    """A law that denies the conclusion of another where its premise is met."""
    speaks = law.speaks
    assert speaks is not None, f"the law {law.name} does not say when it speaks"

    def holds(*parts: object) -> bool:
        return not (speaks(*parts) and law.holds(*parts))

    return replace(law, holds=holds, is_of_each=False)


def opposite_of_steps(law: StepLaw) -> StepLaw:
    """The same of a law of steps."""
    speaks = law.speaks
    assert speaks is not None, f"the law {law.name} does not say when it speaks"

    def holds(step: Step, before: Parts, after: Parts) -> bool:
        return not (speaks(step, before, after) and law.holds(step, before, after))

    return replace(law, holds=holds)


def states_of(scope: Scope) -> int:
    """How many states a world is known to have."""
    return 0 if scope.size is None else scope.size.states
