"""Connects a user's invariants to the runs and the searches, from a file or from the library.

The name of a function's second parameter says when it is checked. A function that has the name of
a built-in invariant is checked in the place of that one.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import wraps
from typing import Any, NamedTuple

from malachi_model.checker.model.common.own_file import (
    OVERRULED,
    SUBJECTS,
    Invariant,
    OwnFile,
    error_in,
    harm_sentence,
    parameters_of,
)
from malachi_model.checker.versions.evidence import note
from malachi_model.checker.versions.probed_invariants import noting_calls
from malachi_model.extensions.target.model.invariants.harms import Harm
from malachi_model.extensions.target.model.invariants.listing_invariants import Change
from malachi_model.extensions.target.model.invariants.truth import Call, Truth
from malachi_model.reference.target.messages import Operation
from malachi_model.reference.target.values import Address, Segment

_CACHE_IGNORES = ("error_in",)  # it only words an error

MOST_TICKS = 10_000
"""The longest deadline. A run has to play that many rounds to show that a request is stuck."""


class Rest(NamedTuple):
    """A cluster in which no message is in flight or was lost lately. Only a tick moves it on."""

    nodes: Mapping[Address, Any]
    """The state of each running node."""


class OwnInvariants:
    """A user's invariants of the target. Raises RuleError if one cannot be used."""

    def __init__(self, file: OwnFile, built_in: Iterable[Invariant]) -> None:
        self._originals = {invariant.__name__: invariant for invariant in built_in}
        self.added: dict[str, tuple[Invariant, ...]] = dict.fromkeys(SUBJECTS, ())
        """The new invariants, by their subjects. Those of an `operation` are deadlines."""
        self.replacing: dict[Invariant, Invariant] = {}
        """For each built-in invariant that is replaced, the user's."""
        self._sources: dict[Invariant, tuple[Invariant, Invariant | None]] = {}
        for name, function in file.others.items():
            if parameters_of(function) not in (forms := self.forms_for(name)):
                wanted = " or ".join(f"`def {name}({', '.join(form)})`" for form in forms)
                said = f"{name} is no invariant: write {wanted}, or begin a helper's name with _"
                raise error_in(function, said)
            self._add(noting_calls(name, function))

    def forms_for(self, name: str) -> list[tuple[str, ...]]:
        """Return the lists of parameters that an invariant of this name may have."""
        if (original := self._originals.get(name)) is None:
            return [("truth", subject) for subject in SUBJECTS]
        return [parameters_of(original), (*parameters_of(original), "built_in")]

    def _add(self, function: Invariant) -> None:
        original, subject = self._originals.get(function.__name__), parameters_of(function)[1]
        invariant = function if subject == "operation" else _connected(function, original)
        self._sources[invariant] = function, original
        if original is None:
            self.added[subject] += (invariant,)
        else:
            self.replacing[original] = invariant

    @contextmanager
    def extended(self, functions: Iterable[Invariant]) -> Iterator[None]:
        """Have further invariants within a block. Their parameters have to fit `forms_for`."""
        before = self.added, self.replacing, self._sources
        self.added, self.replacing = dict(self.added), dict(self.replacing)
        self._sources = dict(self._sources)
        try:
            for function in functions:
                self._add(function)
            yield
        finally:
            self.added, self.replacing, self._sources = before

    @property
    def all(self) -> tuple[Invariant, ...]:
        """The user's invariants, whether they are new or replace one."""
        return tuple(self._sources)

    @property
    def of_liveness(self) -> tuple[Invariant, ...]:
        """The new invariants that are checked only once the faults have ended."""
        return self.added["rest"] + self.added["operation"]

    def in_force(
        self, invariants: Iterable[Invariant], guard: Callable[[Invariant], Invariant]
    ) -> tuple[Invariant, ...]:
        """Return some invariants after any replacements, with `guard` around the user's code."""
        found = []
        for given in invariants:
            invariant = self.replacing.get(given, given)
            if invariant in self._sources:
                function, original = self._sources[invariant]
                invariant = _connected(guard(function), original)
            found.append(invariant)
        return tuple(found)

    def deadlines(self, truth: Truth, operation: Operation) -> dict[str, int]:
        """Return how many ticks a request may take, by the name of each function that says so."""
        found = {}
        for function in self.added["operation"]:
            ticks: object = function(truth, operation)
            if type(ticks) is int and 0 <= ticks <= MOST_TICKS:
                found[function.__name__] = ticks
            elif ticks is not None:
                wanted = f"return None, or a number of ticks from 0 to {MOST_TICKS:,}"
                raise error_in(function, f"{function.__name__} returns {ticks!r}: {wanted}")
        return found


def _connected(function: Callable[..., Any], original: Invariant | None) -> Invariant:
    """Return a user's function as the checker calls it, in the place of any `original`."""
    takes_built_in = "built_in" in parameters_of(function)

    @wraps(function)
    def invariant(truth: Truth, subject: object) -> str | None:
        built_in = None
        if original is not None and takes_built_in:
            built_in = original(truth, subject)
            result = function(truth, subject, built_in)
        else:
            result = function(truth, subject)
            if original is not None:
                with suppress(Exception):  # It may be replaced because it cannot read the design.
                    built_in = original(truth, subject)
        if result is not None and result is not True:
            return _harm_of(function, result, subject)
        if built_in is not None:
            note(f"{function.__name__} {OVERRULED}")
        return None

    return invariant


def _harm_of(function: Invariant, result: object, subject: object) -> Harm:
    """Return the result of a violated invariant, with the request or segment that it is about."""
    if isinstance(result, Harm):
        return result
    sentence = harm_sentence(function, result)
    if isinstance(subject, Call):
        return Harm(sentence, subject.request)
    if isinstance(subject, Change):
        return Harm(sentence, subject.after.request)
    return Harm(sentence, subject.id if isinstance(subject, Segment) else None)
