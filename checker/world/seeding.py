"""Seeded faults: functions that differ from the reference's in one thing, put into a world.

A fault is called with the function that it takes the place of, and then with what that function is
called with. So one fault serves the model, the prover and the faulty brokers of the conformance
tests: each hands it the function that is right there.
"""

import re
from collections.abc import Callable, Collection
from dataclasses import dataclass, field, replace
from typing import Any, TypeVar

from malachi_model.checker.protocol.rules import Changes, Function, exchanged, in_raft
from malachi_model.checker.search.model import Law, Model, ProgressGoal, StepLaw
from malachi_model.checker.world.behaviours.model import model_of
from malachi_model.checker.world.behaviours.worlds import findings_in, rules_of, world_named

Fault = TypeVar("Fault", bound=Function)
CITED = re.compile(r"^\[[^]]+\] ")
"""The clauses that a docstring begins with."""


def world_with(
    scope: str,
    changes: Changes,
    *,
    tempting: str = "",
    is_raft: bool = False,
    findings: Collection[str] = (),
    **settings: Any,  # noqa: ANN401 # of any type
) -> Model:
    """The world of a scope with some of its rules and settings exchanged.

    It is judged by all that judges the scope, and by a law that only looks true, if one is named.
    Only the findings that are given pass.
    """
    world = world_named(scope)
    assert world is not None, f"{scope} names a world"
    chosen = replace(world, **settings)
    rules = exchanged(in_raft(rules_of(scope)) if is_raft else rules_of(scope), changes)
    return model_of(scope, chosen, rules, findings, [tempting])


def judged_by(model: Model, laws: Collection[str]) -> Model:
    """The same world, judged by these laws and by nothing else; rules may have nothing to do."""
    return replace(
        model,
        goals=(),
        limits=(),
        laws=tuple(each for each in model.laws if each.name in laws),
        step_laws=tuple(each for each in model.step_laws if each.name in laws),
        progress=tuple(each for each in model.progress if each.name in laws),
    )


def built_without(build: Callable[[], Model], laws: Collection[str]) -> Model:
    """A world that is judged by all its laws but these."""
    model = build()
    return replace(
        judged_by(model, names_of(model) - {*laws}), goals=model.goals, limits=model.limits
    )


def judging(model: Model) -> tuple[Law | StepLaw | ProgressGoal, ...]:
    """All that a world is judged by and that has a name."""
    return (*model.laws, *model.step_laws, *model.progress)


def names_of(model: Model) -> frozenset[str]:
    """The names of all that judges a world."""
    return frozenset(law.name for law in judging(model))


@dataclass(frozen=True, slots=True, eq=False)
class Defect:
    """A seeded fault, the world that shows it, and the law that notices it."""

    function: Function
    """Its name is the title, and its docstring the sentence."""
    rule: str
    """The name of the function that it takes the place of; or several, with spaces between them."""
    scope: str
    caught_by: str
    """The name of the law."""
    steps: int = 0
    """The length of the shortest trace; 0 where it is not recorded."""
    number: str = ""
    """`D09`; none where the fault is a small variant that exists only to test an invariant."""
    beside: Changes = field(default_factory=dict)
    """Other rules that have to be replaced too, or the fault cannot occur."""

    @property
    def name(self) -> str:
        """`D09`, or the name of the function."""
        return self.number or self.function.__name__

    @property
    def title(self) -> str:
        """`SEAL-KEEPS-MAX`."""
        return self.function.__name__.upper().replace("_", "-")

    @property
    def change(self) -> str:
        """What is changed, in words."""
        first, *_ = (self.function.__doc__ or "").split("\n\n")
        said = CITED.sub("", " ".join(first.split())).removesuffix(".")
        return said[:1].lower() + said[1:]

    @property
    def changes(self) -> Changes:
        """All that is exchanged, by the names of the rules."""
        return dict.fromkeys(self.rule.split(), self.function) | dict(self.beside)

    def build(self) -> Model:
        """Its world with the fault in it, judged by its law alone: others may notice it as well."""
        return judged_by(self.put_into(self.scope), {self.caught_by})

    def put_into(self, scope: str) -> Model:
        """Another world of the same kind with the fault in it, judged by all its laws."""
        return world_with(scope, self.changes, findings=findings_in(scope))


SEEDED: list[Defect] = []
"""All faults, in the order in which they are written."""


def defect(  # each is named in the docstring
    number: str,
    rule: str,
    scope: str,
    steps: int,
    law: str,
    **beside: object,
) -> Callable[[Fault], Fault]:
    """Seed a function as a named defect.

    Given are its number, the rule that it takes the place of, the scope that shows it, the length
    of the shortest trace and the law that notices it.
    """

    def keep(function: Fault) -> Fault:
        SEEDED.append(Defect(function, rule, scope, law, steps, number, beside))
        return function

    return keep


def change(rule: str, scope: str, law: str, **beside: object) -> Callable[[Fault], Fault]:
    """Seed a function as a fault without a number, which exists only to test an invariant."""
    return defect("", rule, scope, 0, law, **beside)
