"""Adds to a budget the modules of `reference/machine/optional/` whose actions it names.

They are read like a user's files, and come before those. A module steps aside if a file, or an edit
of the machine, has taken one of its names.
"""

from collections.abc import Collection, Iterator
from dataclasses import fields
from functools import cache
from importlib import import_module
from pkgutil import iter_modules
from typing import NamedTuple

from malachi_model.checker.machine.additions.experiment_files import LISTS, Reader, kinds_in
from malachi_model.checker.machine.settings.budgets import BUDGETED
from malachi_model.checker.machine.settings.usages import usages
from malachi_model.checker.machine.user_code.experiments import Experiment
from malachi_model.checker.machine.user_code.layers import Layer, variables_added_by
from malachi_model.checker.machine.user_code.user_sources import Function, UserSource
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.versions.observing.observer import observe_if_impure
from malachi_model.reference.machine import actions, invariants, optional
from malachi_model.reference.machine.state import B1, State


class OptionalModule(NamedTuple):
    """What one module adds."""

    name: str
    actions: tuple[str, ...]
    """The words of a budget that bring it."""
    names: frozenset[str]
    """Those of all its actions, messages, invariants and variables."""
    layer: Layer | None
    """None if the machine itself has one of those names."""

    def misfit_with(self, own: Layer | None) -> str:
        """Return why a default budget cannot have the module beside a user's change, or ""."""
        if clash := self.clash_with(own):
            return f"the optional {self.name}.py has a {clash} too: rename yours"
        steered = {action for word in self.actions for action in usages()[word].steers}
        for version in own.versions if own else ():
            if version.action in steered and not version.takes_original:
                name = version.action.__name__
                return f"the optional {self.name}.py needs your {name} to take and call `original`"
        return ""

    def clash_with(self, own: Layer | None) -> str:
        """Return a name of the module that the machine or a user's files have too, or ""."""
        taken = _names_of_machine()
        if own and self.layer:
            ours = self.layer.parts
            taken.update(name for name, it in own.parts.items() if ours.get(name) is not it)
        return min(self.names & taken, default="")


def _names_of_machine() -> set[str]:
    functions = (*actions.ACTIONS, *invariants.ALWAYS, *invariants.AT_REST)
    return {*(getattr(it, "__name__", "") for it in functions), *(it.name for it in fields(State))}


@cache
def optional_modules() -> tuple[OptionalModule, ...]:
    """Return all of them."""
    return tuple(_read(found.name) for found in iter_modules(optional.__path__))


def _read(name: str) -> OptionalModule:
    module = import_module(f"{optional.__name__}.{name}")
    observe_if_impure(module)
    names = {it.__name__ for listing in LISTS for it in getattr(module, listing, ())}
    names.update(*map(variables_added_by, kinds_in(module)))
    experiment, layer = Experiment(), None
    if names.isdisjoint(_names_of_machine()):
        Reader(experiment, UserSource(module), ()).read()
        layer = experiment.layer
    words = tuple(action.__name__ for action in module.SPONTANEOUS)
    return OptionalModule(name, words, frozenset(names), layer)


def optional_actions() -> dict[str, Function]:
    """Return their actions and messages, which a user's file may replace, by name."""
    lists = (it.layer.lists for it in optional_modules() if it.layer)
    return {it.__name__: it for some in lists for it in (*some.spontaneous, *some.messages)}


def names_a_broker(word: str) -> bool:
    """Return whether a word names a built-in action that `anywhere=1` lets choose any broker."""
    if word in BUDGETED:
        listed = actions.SPONTANEOUS
    else:
        layers = (it.layer for it in modules_named_in([word]) if it.layer)
        listed = {key: some for it in layers for key, some in it.lists.spontaneous.items()}
    return any(action.__name__ == word and (B1,) in some for action, some in listed.items())


def modules_named_in(words: Collection[str]) -> Iterator[OptionalModule]:
    """Yield the modules that have an action with one of some names."""
    return (it for it in optional_modules() if any(word in words for word in it.actions))


def layers_for(budget: Collection[str], own: Layer | None) -> list[Layer]:
    """Return the modules that a budget needs, and then a user's own layer. Raises CommandError."""
    layers = []
    listed = own.lists.spontaneous if own else ()
    if words := {*budget}.difference(it.__name__ for it in (*actions.ACTIONS, *listed)):
        for module in modules_named_in(words):
            if (clash := module.clash_with(own)) or module.layer is None:
                word = min(words.intersection(module.actions))
                raise CommandError(
                    f"{word} needs {module.name}.py, which has a {clash}: rename yours"
                )
            if misfit := module.misfit_with(own):
                raise CommandError(misfit)
            layers.append(module.layer)
    return [*layers, own] if own else layers


def built_in_invariants() -> dict[str, Function]:
    """Return the invariants of the machine and of its optional modules, by name."""
    lists = [it.layer.lists for it in optional_modules() if it.layer]
    further = (it for some in lists for it in (*some.always, *some.at_rest))
    return {it.__name__: it for it in (*invariants.ALWAYS, *invariants.AT_REST, *further)}
