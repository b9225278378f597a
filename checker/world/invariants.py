"""Every invariant judges every world that has the parts it reads, but for what `idle.toml` exempts.

An invariant is a function of `spec.laws`. Its parameters say what it is shown: `states` and
`transitions` find their values in the parts of a world. The steps that it judges stand above it.
"""

from collections.abc import Callable, Collection, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache, partial
from importlib import import_module
from inspect import signature
from operator import itemgetter
from typing import get_type_hints

from malachi_model.checker.inputs import shipped_toml
from malachi_model.checker.invariants.harm import INVARIANTS as HARM
from malachi_model.checker.protocol.rules import Rules
from malachi_model.checker.search.model import Law, Model, Parts, Step, StepLaw
from malachi_model.checker.world import states, transitions
from malachi_model.checker.world.projection import Remembering
from malachi_model.checker.world.signatures import Matches, Signature, signatures_of
from malachi_model.checker.world.transitions import Deed, Selection, condition_for, deed_of
from malachi_model.spec.premises import (
    Event,
    Judgement,
    clause_cited,
    events_of,
    in_words,
    is_tempting,
    laws_read,
    premise_of,
)


@cache
def known_laws() -> Mapping[str, Judgement]:
    """Every law that says when it speaks, by name, chapter by chapter."""
    import_module("malachi_model.spec.laws")
    return laws_read()


@cache
def parameters_of(law: Judgement) -> Mapping[str, object]:
    """The parameters of a law with their types."""
    hints = get_type_hints(law)
    hints.pop("return")
    return hints


@cache
def named_in(law: Judgement) -> tuple[str, ...]:
    """The parameters of a law that are given by name."""
    every = signature(law).parameters.values()
    return tuple(each.name for each in every if each.kind is each.KEYWORD_ONLY)


def by_place(law: Judgement, asked: Judgement) -> Callable[..., bool]:
    """Wrap a law so that it takes all values by position, those of keyword-only parameters too."""
    names = named_in(law)
    if not names:
        return asked
    return lambda *values: asked(
        *values[: -len(names)], **dict(zip(names, values[-len(names) :], strict=True))
    )


@cache
def keys_of(law: Judgement, *, is_of_steps: bool) -> tuple[Hashable, ...] | None:
    """What stands for the parameters of a law in a step or a state; none where one is missing."""
    values = transitions.VALUES if is_of_steps else states.VALUES
    found = [
        pair if (pair := (name, kind)) in values else name
        for name, kind in parameters_of(law).items()
    ]
    if "counted" in found:  # what is thin is counted by the frontend's own rule, not by a topic's
        found = ["own wish" if key == "wish" else key for key in found]
    return tuple(found) if all(key in values for key in found) else None


def judged(
    model: Model, rules: Rules, names: Collection[str] = (), findings: Collection[str] = ()
) -> Model:
    """The same world, judged by every law that sees it, and by those that are named in any case.

    A breach passes only where it has the signature of one of the findings.
    """
    world = VisibleWorld(model, rules, findings, {step.name: deed_of(step) for step in model.steps})
    left_out = exempt(world)
    chosen = [
        law
        for name, law in known_laws().items()
        if name not in HARM and (name in names or not (name in left_out or is_tempting(law)))
    ]
    found = [(None if events_of(law) else world.law(law)) or world.step_law(law) for law in chosen]
    return replace(
        model,
        laws=tuple(each for each in found if isinstance(each, Law)),
        step_laws=(
            *(each for each in model.step_laws if each.name in HARM),
            *(each for each in found if isinstance(each, StepLaw)),
        ),
    )


STATE_SHAPES: tuple[tuple[str, Callable[[states.State], Iterator[states.Subject]]], ...] = (
    ("pages", states.each_history),
    ("offset", states.each_offset),
    ("end", states.each_consumer),
    ("delivered", states.each_delivered),
    ("one", states.each_pair),
    ("batch", states.each_batch),
    ("position", states.each_batch),
    ("batches", states.each_written),
    ("acknowledged", states.each_past),
    ("seen", states.each_frontend),
    ("segment", states.each_segment),
    ("segment_id", states.each_segment),
    ("blocks", states.each_whole),
    ("listing", states.each_range),
)
"""What a law of states speaks of: the first of these that is among its parameters."""


@dataclass(frozen=True, slots=True)
class VisibleWorld:
    """What laws can see of a world."""

    model: Model
    rules: Rules
    findings: Collection[str]
    """The findings that are known to occur in it."""
    deeds: Mapping[str, Deed]
    """What each step does, by its name."""

    @property
    def parts(self) -> tuple[str, ...]:
        """The names of its parts."""
        return tuple(self.model.initial)

    def has(self, what: str) -> bool:
        """Whether it is of a mode, or has a part or a rule, or has not: `no rule hold`."""
        kind, _, name = what.removeprefix("no ").partition(" ")
        found = {
            "mode": self.rules.is_raft,
            "part": name in self.model.initial,
            "act": any(
                name in self.model.bounds.get(each, "") for each in ("first", "together", "last")
            ),
            "begun": bool(self.model.initial.get(name)),
            "rule": any(step.rule_name == name for step in self.model.steps),
        }
        return found[kind] != what.startswith("no ")

    def law(self, law: Judgement) -> Law | None:
        """A law of states, with the parts that it reads; none where this world lacks one."""
        keys = keys_of(law, is_of_steps=False)
        if keys is None:
            return None
        names = parameters_of(law)
        subjects = next(subjects for name, subjects in STATE_SHAPES if name in names)
        if subjects is states.each_batch and "segment" in names:
            subjects = states.each_listed_batch
        known = signatures_of(law.__name__, self.findings, is_of_steps=False)
        kinds = [kind for key in keys for kind in states.PARTS.get(key, ())]
        if not all(states.of_kind(kind, self.parts) for kind in kinds):
            return None
        kinds += [kind for each in known for kind in each.parts]
        reads = [
            *dict.fromkeys(each for kind in kinds for each in states.of_kind(kind, self.parts))
        ]
        answers = states.Answers(self.rules)
        getters = [states.VALUES[key] for key in keys]
        is_of_each = subjects is states.each_frontend and "control" not in reads

        def any_case(
            asked: Judgement, counts: Matches, *, answer: bool, then: bool = True
        ) -> Callable[..., bool]:
            """The question that says `then` if a case that counts gets this answer."""
            ask = by_place(law, asked)

            def question(*values: Hashable) -> bool:
                state = states.State(dict(zip(reads, values)), answers)  # noqa: B905 - see `of_one`
                for subject in subjects(state):
                    said = ask(*[value(state, subject) for value in getters])
                    if (not said) is not answer and counts(state, subject):
                        return then
                return not then

            if not is_of_each:
                return question
            of_one, together = Remembering(question), any if then else all
            return lambda *fronts: together(map(of_one, fronts))

        return Law(
            law.__name__,
            clause_cited(law),
            in_words(law),
            tuple(reads),
            *_questions(law, known, any_case),
            is_of_each=is_of_each,
        )

    def step_law(self, law: Judgement) -> StepLaw | None:
        """A law of the steps that do what it is about; none where this world has none of them.

        A law of batches judges the one that a step has acknowledged, where no state shows them.
        """
        keys = keys_of(law, is_of_steps=True)
        if keys is None or not (events_of(law) or {"batch", "position"}.intersection(keys)):
            return None
        selections = {name: _selection(law, deed) for name, deed in self.deeds.items()}
        rule_names = frozenset(step.rule_name for step in self.model.steps if selections[step.name])
        if not rule_names:
            return None
        known = signatures_of(law.__name__, self.findings, is_of_steps=True)
        getters = [transitions.VALUES[key] for key in keys]
        values = itemgetter(*getters)

        def any_case(
            asked: Judgement, counts: Matches, *, answer: bool, then: bool = True
        ) -> Callable[[Step, Parts, Parts], bool]:
            """The question that says `then` if a case that counts gets this answer."""
            ask = by_place(law, asked)

            def question(step: Step, before: Parts, after: Parts) -> bool:
                try:
                    selection = selections[step.name]
                except KeyError:  # a step that was put into the world later
                    selection = _selection(law, deed_of(step))
                if selection is not None:
                    outcome = transitions.outcome_of(step, before, after)
                    for case in outcome[selection]:
                        said = ask(values(case)) if len(getters) == 1 else ask(*values(case))
                        if (not said) is not answer and counts(outcome, case):
                            return then
                return not then

            return question

        return StepLaw(
            law.__name__,
            clause_cited(law),
            in_words(law),
            rule_names,
            *_questions(law, known, any_case),
        )


def _questions(
    law: Judgement, known: Sequence[Signature], any_case: Callable[..., Judgement]
) -> tuple[Judgement, Judgement, tuple[tuple[str, Judgement], ...]]:
    """Whether a law holds, whether it speaks, and whether each known breach of it occurs."""
    return (
        any_case(law, partial(is_unknown, known), answer=False, then=False),
        any_case(premise_of(law).is_met, every_breach, answer=True),
        tuple((each.finding, any_case(law, each.matches, answer=False)) for each in known),
    )


def every_breach(*_: object) -> bool:
    """No breach is let pass."""
    return True


def is_unknown(known: Sequence[Signature], shown: object, subject: object) -> bool:
    """Whether a breach has none of these signatures."""
    return not any(each.matches(shown, subject) for each in known)


@cache
def exemptions() -> Sequence[Mapping[str, Sequence[str]]]:
    """What `idle.toml` says of laws that are left out."""
    rows: Sequence[Mapping[str, Sequence[str]]] = shipped_toml(
        "malachi_model.checker.world", "idle.toml"
    )["exempt"]
    return rows


def exempt(world: VisibleWorld) -> frozenset[str]:
    """The laws that a world leaves out on purpose: see `idle.toml`."""
    return frozenset(
        law for row in exemptions() if all(map(world.has, row["where"])) for law in row["laws"]
    )


@cache
def _selection(law: Judgement, deed: Deed) -> Selection | None:
    """The cases that a law judges of a step; none where the step never does what it is about."""
    events, needed, subjects = _needs(law)
    conditions = [found for event in events if (found := condition_for(event, deed, needed))]
    return transitions.selection_of(tuple(conditions), subjects) if conditions else None


@cache
def _needs(law: Judgement) -> tuple[tuple[Event, ...], frozenset[str], str]:
    """What a law of steps judges, the kinds of parts that it needs, and what it speaks of."""
    keys = keys_of(law, is_of_steps=True) or ()
    needed = frozenset[str]().union(*(transitions.PARTS.get(key, ()) for key in keys))
    return events_of(law) or ("an acknowledged record",), needed, transitions.subject_of(keys)
