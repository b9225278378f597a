"""Gives ids to the machine's values and steps, for `tree_kernels`, and translates them back."""

from collections.abc import Callable, Hashable, Sequence
from functools import cache
from typing import Any, Literal, NamedTuple

from malachi_model.checker.machine.searching.value_keys import ValueKeys
from malachi_model.checker.machine.steps.lists import messages_of, spontaneous_of
from malachi_model.checker.machine.steps.variables import fields_of
from malachi_model.checker.search.compiled import tree_kernels as k
from malachi_model.checker.search.compiled.tree_tables import Trees
from malachi_model.checker.search.contract import Rechecks, why_mutable
from malachi_model.checker.support.errors import ModelError
from malachi_model.reference.machine.state import Action, State, Step
from malachi_model.spec.maps import Map
from malachi_model.spec.typed import Typed

OTHER = {"f1": "f2", "f2": "f1"}
"""The two frontends that change names in a mirror image. Any others keep theirs."""


class Task(NamedTuple):
    """The code behind one tree."""

    kind: Literal["action", "helper", "question", "change"]
    """A question returns a result of `tree_kernels`, and a change returns a state."""
    function: Callable[..., Any]
    arguments: tuple[Any, ...] = ()
    restarts: int | None = None
    """That of a message, or of the step that calls a helper."""


def _key_of(task: Task) -> Hashable:
    return task.kind, task.function, task.restarts, Typed(task.arguments)


class Items(NamedTuple):
    """A dict that a helper takes or returns, as a value."""

    pairs: tuple[tuple[Hashable, Hashable], ...]


def frozen(value: object) -> object:
    """Return a helper's argument or result in a form that has a hash, if there is one."""
    return Items(tuple(value.items())) if type(value) is dict else value


def thawed(value: object) -> object:
    """Undo `frozen`."""
    return dict(value.pairs) if type(value) is Items else value


def mirror_image(value: Any) -> Any:  # noqa: ANN401 - a variable of any type
    """Return a value after two frontends have changed names, or itself if it has neither name.

    It does not look into a dataclass. If one has a name, the search finds that it is not symmetric.
    """
    kind = type(value)
    if kind is str:
        return OTHER.get(value, value)
    if kind is Map:
        members = tuple(value.items())
    elif kind is frozenset or kind is tuple or kind is Typed or hasattr(kind, "_make"):
        members = tuple(value)
    else:
        return value
    images = tuple(map(mirror_image, members))
    return value if images == members else getattr(kind, "_make", kind)(images)


class Numbering:
    """The ids of one search."""

    def __init__(self, start: State, trees: Trees) -> None:
        self.start, self._trees = start, trees
        self.frontends = start.constants.frontends
        self.fields, self.messages = fields_of(start), messages_of(start)
        self._spontaneous = spontaneous_of(start)
        names = (*self.frontends, *self.fields)
        self.places = {name: place for place, name in enumerate(names, k.FIRST_VARIABLE)}
        """Where a register has each frontend and each field."""
        self.values: list[Any] = [None] * (k.DONE + 1)
        self.twins = list(range(len(self.values)))
        """For each value, the id of its mirror image."""
        self._ids: dict[object, dict[Hashable, int]] = {}
        """For each variable and each helper, the ids of its values."""
        self._keys = ValueKeys()
        self._by_identity: dict[tuple[object, int], int] = {}
        self.tasks: list[Task] = []
        self._task_ids: dict[Hashable, int] = {}
        self._counts: dict[object, int] = {}
        self._watch = Rechecks()
        self._constant: set[int] = set()
        """The `id()` of each object that `_is_constant` has accepted."""
        self._kept: list[object] = []
        """Keeps those objects alive, so that no other gets such an `id()`."""
        self.network = cache(self._network)

    def _require_constant(self, owner: object, value: Hashable) -> None:
        """Raise ModelError if a new value can change. After the first few, it tests a sample."""
        count = self._counts.get(owner, 0) + 1
        self._watch.check_immutable("", value, count, "")
        self._counts[owner] = count

    def _is_constant(self, value: object) -> bool:
        """Return whether a value cannot change. A closure can, and so has to run each time."""
        self._kept.append(value)
        return why_mutable(value, self._constant) is None

    def value_id(self, owner: object, value: Hashable) -> int:
        """Return the id of a value. Its `owner` is a variable's place, or a helper."""
        is_variable = isinstance(owner, int)
        if owner == k.OWN or (isinstance(owner, int) and owner < self.places[self.fields[0]]):
            owner = k.OWN  # the frontends share their ids
        if number := self._by_identity.get((owner, id(value))):
            return number
        ids = self._ids.setdefault(owner, {})
        key = self._keys.of(value)
        if not is_variable and key not in ids and not self._is_constant(value):
            raise ModelError("a helper's result is not constant")
        number = ids.setdefault(key, len(self.values))
        if number == len(self.values):
            try:
                self._require_constant(owner, value)
            except ModelError:
                del ids[key]
                raise
            self._by_identity[owner, id(value)] = number
            self.values.append(value)
            self._keys.keep_parts_of(value)
            self.twins.append(number)
            if is_variable:
                self.twins[number] = self.value_id(owner, mirror_image(value))
                self._trees.words_at(k.TWINS, number + 1)[number] = self.twins[number]
                self._trees.note((number, self.twins[number]))
        return number

    def add_task(self, task: Task) -> int:
        """Return a new id for a task."""
        if len(self.tasks) > k.STEP_MASK:
            raise MemoryError("the search has too many different messages")
        self.tasks.append(task)
        self._trees.words_at(k.ROOTS, len(self.tasks))
        return len(self.tasks) - 1

    def _task_id(self, task: Task) -> int:
        key = _key_of(task)
        number = self._task_ids.get(key)
        if number is None:
            self._require_constant((task.kind, task.function), task.arguments)
            number = self._task_ids[key] = self.add_task(task)
        return number

    def _call_id(self, task: Task) -> int | None:
        """Return the id of a call; None unless its arguments are values."""
        try:
            number = self._task_ids.get(_key_of(task))
        except TypeError:
            return None
        if number is None and self._is_constant(task.arguments):
            number = self._task_ids[_key_of(task)] = self.add_task(task)
        return number

    def action_id(self, action: Action, arguments: tuple[Hashable, ...]) -> int | None:
        """Return the id of a spontaneous action with its arguments; None if it can have no tree."""
        if action in self._spontaneous or why_mutable(action) is None:
            return self._call_id(Task("action", action, arguments))
        return None

    def kind_of(self, action: Action) -> int:
        """Return the part of a message that tells its kind."""
        return self.messages.index(action) + 1 << k.KIND_SHIFT

    def message_id(self, action: Action, arguments: tuple[Any, ...], restarts: int | None) -> int:
        """Return a message without its frontend."""
        return self.kind_of(action) | self._task_id(Task("action", action, arguments, restarts))

    def helper_id(
        self, helper: Callable[..., object], arguments: tuple[object, ...], restarts: int | None
    ) -> int | None:
        """Return the id of a helper's call; None if its arguments are not values."""
        return self._call_id(Task("helper", helper, arguments, restarts))

    def message(self, move: int) -> Step:
        """Return the message that a move stands for."""
        _, action, arguments, restarts = self.tasks[move & k.STEP_MASK]
        assert restarts is not None, "it is a message"
        frontend = self.frontends[move >> k.WHO_SHIFT & k.WHO_MASK]
        return Step(action, Typed(arguments), frontend, restarts)

    def _network(self, mail: int) -> frozenset[Step]:
        return frozenset(map(self.message, self._trees.messages_in(mail)))

    def state(self, variables: Sequence[int], mail: int) -> State:
        """Return the plain state with these ids."""
        values = dict(zip(self.places, map(self.values.__getitem__, variables), strict=False))
        state = object.__new__(type(self.start))
        state.rules, state.is_today = self.start.rules, self.start.is_today
        state.constants = self.start.constants
        state.frontends = Map({name: values[name] for name in self.frontends})
        state.network = self.network(mail)
        for name in self.fields:
            setattr(state, name, values[name])
        return state

    def state_in(self, register: Sequence[int]) -> State:
        """Return the plain state that a register holds."""
        return self.state(register[k.FIRST_VARIABLE :], register[k.MAIL])
