"""A state of the machine that writes down what some code reads from it, and does to it.

`TracedState` has the methods of `State`, but each variable is a property. So a read is seen however
it is written: in a helper, by `getattr`, `match` or `repr`. The values are in a register of
`tree_kernels`, and the trace consists of that module's instructions.

Code that uses only `front`, `send` and `cancel` never learns its frontend's name, so one trace
serves every frontend. What cannot be followed raises `UnfollowedError`.
"""

from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager
from copy import copy
from functools import lru_cache, wraps
from typing import Any, NoReturn, Self, SupportsIndex, TypeGuard, cast

from malachi_model.checker.machine.searching.numbering import Numbering, frozen, thawed
from malachi_model.checker.machine.steps.lists import actions_of, at_rest_of
from malachi_model.checker.machine.steps.variables import CONSTANTS, fields_of
from malachi_model.checker.machine.user_code.questions import ReadOnly
from malachi_model.checker.search.compiled import tree_kernels as k
from malachi_model.checker.search.compiled.tree_tables import STEP_REGISTERS, Trees, instruction
from malachi_model.checker.versions.evidence import is_unseen
from malachi_model.checker.versions.patching import Patch, replaced
from malachi_model.reference.machine import actions, invariants, variants
from malachi_model.reference.machine.state import Action, State, Step
from malachi_model.spec.maps import Map

HELPERS = {
    actions: ("refresh_at_once", "_recover", "_consume_range"),
    variants: ("replica_ends", "confirm_end", "write_back"),
}
"""Functions of a state that get trees of their own. Their callers then branch on their results, and
not on all that they read. This choice affects only the speed."""


class UnfollowedError(Exception):
    """The traced code does something that a trace cannot express."""


class Recording:
    """The trace of one run of some code, and the registers of the states that it has."""

    def __init__(self, trees: Trees, numbering: Numbering, frame: int) -> None:
        self.trees, self.numbering, self.frame = trees, numbering, frame
        self.places, self.names = numbering.places, numbering.frontends
        self.trace: list[int] = []
        self.touched = 0
        self.registers = 1
        self.who = trees.halves[frame + k.WHO]
        self.has_effect = False
        """Whether the code has assigned to a variable, or used the network."""
        self.caused: list[int] = []
        """The messages that it has sent, and the other steps whose trees it has used."""
        self.is_lost = False
        """Whether the trace has a gap. The traced code may have caught the error that said so."""

    def give_up(self) -> NoReturn:
        """End the run, since its trace would be wrong."""
        self.is_lost = True
        raise UnfollowedError

    def _index(self, register: int, place: int) -> int:
        place = k.FIRST_VARIABLE + self.who if place == k.OWN else place
        return self.frame + register * self.trees.register_halves + place

    def read(self, register: int, place: int) -> int:
        """Return the id at a place of a register, on which the trace then depends."""
        found = self.trees.halves[self._index(register, place)]
        self.trace += instruction(k.READ, register, place), found
        return found

    def write(self, register: int, place: int, number: int) -> None:
        """Put an id at a place of a register."""
        self.trees.halves[self._index(register, place)] = number
        self.has_effect = True
        self.trace.append(instruction(k.WRITE, register, place, number))

    def execute(self, operation: int, register: int, who: int = k.OWN, number: int = 0) -> int:
        """Execute any other instruction, and return its result."""
        if operation in {k.SEND, k.CANCEL}:
            self.touched |= k.MAILED
        self.has_effect |= operation in {k.SEND, k.CANCEL, k.CALL}
        if operation in {k.SEND, k.CALL, k.RUN, k.TRY}:
            self.caused.append(number & k.STEP_MASK)
        if who != k.OWN:
            self.touched |= k.NAMED
        word = instruction(operation, register, who, number)
        top = self.frame + self.registers * self.trees.register_halves
        result = self.trees.execute(word, self.frame, top)
        self.trace += (word, result) if operation >= k.READ else (word,)
        return result

    def copy_of(self, register: int, source: int = 0) -> int:
        """Return a new register with the same state, unless the `source` is `EXPANDED`."""
        if self.registers == STEP_REGISTERS:
            self.give_up()
        self.execute(k.COPY, register, k.OWN, source)
        self.registers += 1
        return self.registers - 1


def _guarded(method: Callable[..., Any]) -> Callable[..., Any]:
    """Let an error in a method spoil the trace, since the plain machine would not raise it."""

    def guarded(state: TracedState, *arguments: object) -> object:
        try:
            return method(state, *arguments)
        except Exception:
            state.recording.is_lost = True
            raise

    return guarded


class TracedState(State):
    """A state whose variables are in a register. Its writes wait until something needs them."""

    def __init__(self, recording: Recording, register: int = 0) -> None:
        self.recording, self._register = recording, register
        self.rules = recording.numbering.start.rules
        self.is_today = recording.numbering.start.is_today
        self.constants = recording.numbering.start.constants
        self._known: dict[int, Any] = {}
        """The values that were read or written, by their places."""
        self._written: dict[int, Any] = {}
        self._step: Step | None = None
        self._who = k.OWN
        self._restarts: int | None = None

    def enter(self, restarts: int | None, step: Step | None = None) -> Self:
        """Act for the frontend that takes the traced step. A helper gets no `step`."""
        self._restarts, self._step = restarts, step
        return self

    # Variables

    def read(self, place: int) -> Any:  # noqa: ANN401 - a variable of any type
        """Return the value at a place."""
        if place not in self._known:
            recording = self.recording
            number = recording.read(self._register, place)
            if recording.numbering.twins[number] != number:
                recording.touched |= k.NAMED
            self._known[place] = recording.numbering.values[number]
        return self._known[place]

    def write(self, place: int, value: object) -> None:
        """Assign to the variable at a place."""
        if place not in self._known or self._known[place] is not value:
            self._known[place] = self._written[place] = value

    @_guarded
    def flush(self) -> int:
        """Put the writes that wait into the trace, and return the register."""
        recording, numbering = self.recording, self.recording.numbering
        if self.rules is not numbering.start.rules or self.is_today != numbering.start.is_today:
            recording.give_up()
        if self.constants is not numbering.start.constants or not _OWN.issuperset(_dict_of(self)):
            recording.give_up()
        for place, value in self._written.items():
            number = numbering.value_id(place, value)
            if numbering.twins[number] != number:
                recording.touched |= k.NAMED
            recording.write(self._register, place, number)
        self._written.clear()
        return self._register

    def _forget(self) -> None:
        self.flush()
        self._known.clear()

    # The frontends

    def _own(self) -> int:
        """Return the current frontend as an operand."""
        if self._restarts is None:
            self.recording.give_up()
        return self._who

    def _own_place(self) -> int:
        return k.OWN if self._own() == k.OWN else k.FIRST_VARIABLE + self._who

    @property
    def front(self) -> Any:  # noqa: ANN401 - as in `State`
        """The frontend for which the current step runs."""
        return self.read(self._own_place())

    @front.setter
    def front(self, front: object) -> None:
        self.write(self._own_place(), front)

    @property
    def frontends(self) -> Any:  # noqa: ANN401 - as in `State`
        """All frontends, by their names."""
        self._forget()  # `front` is one of them under another place
        self.recording.touched |= k.NAMED
        found = Map({name: self.read(self.recording.places[name]) for name in self.recording.names})
        self._forget()
        return found

    @frontends.setter
    @_guarded
    def frontends(self, frontends: Any) -> None:  # noqa: ANN401 - as in `State`
        if type(frontends) is not Map or len(frontends) != len(self.recording.names):
            self.recording.give_up()
        self._forget()
        self.recording.touched |= k.NAMED
        for name in self.recording.names:
            self.write(self.recording.places[name], frontends[name])
        self._forget()

    @property
    def step(self) -> Step:
        """The step that is being taken, which has the name of its frontend."""
        if self._step is None:
            self.recording.give_up()
        if self._who == k.OWN:
            self.read_who()
        return self._step

    @step.setter
    @_guarded
    def step(self, step: Step) -> None:
        self._forget()
        self.recording.touched |= k.NAMED
        self._step, self._restarts = step, step.restarts
        self._who = self.recording.names.index(step.frontend)

    @property
    def has_own_step(self) -> bool:
        """Whether the code has assigned to `step`."""
        return self._who != k.OWN

    def read_who(self) -> None:
        """Let the trace depend on which frontend takes the step."""
        self.recording.read(0, k.WHO)
        self.recording.touched |= k.NAMED

    # The network

    @property
    def network(self) -> frozenset[Step]:
        """The messages under way."""
        self.recording.touched |= k.NAMED | k.NETWORK
        mail = self.recording.read(self._register, k.MAIL)
        return self.recording.numbering.network(mail)

    @network.setter
    @_guarded
    def network(self, network: frozenset[Step]) -> None:
        if type(network) is not frozenset:
            self.recording.give_up()
        self.recording.touched |= k.NAMED | k.NETWORK | k.MAILED
        self.recording.write(self._register, k.MAIL, 0)
        numbering = self.recording.numbering
        messages = [
            (
                numbering.message_id(it.action, it.arguments, it.restarts),
                self.recording.names.index(it.frontend),
            )
            for it in network
        ]
        for message, who in sorted(messages):
            self.recording.execute(k.SEND, self._register, who, message)

    def send(self, action: Action, *arguments: object, **named: object) -> None:
        """Put a message into the network."""
        if named:
            self.recording.give_up()
        self._send(action, arguments)

    @_guarded
    def _send(self, action: Action, arguments: tuple[object, ...]) -> None:
        message = self.recording.numbering.message_id(action, arguments, self._restarts)
        self.recording.execute(k.SEND, self._register, self._own(), message)

    def cancel(self, action: Action) -> None:
        """Take the current frontend's messages of one kind out of the network."""
        if action in self.recording.numbering.messages:
            kind = self.recording.numbering.kind_of(action)
            self.recording.execute(k.CANCEL, self._register, self._own(), kind)

    # Copies. To all other code, this is a `State`.

    @property  # type: ignore[misc] # nothing assigns to it
    def __class__(self) -> type:
        return type(self.recording.numbering.start)

    def __copy__(self) -> TracedState:
        other = type(self)(self.recording, self.recording.copy_of(self.flush()))
        inherited = {name: getattr(self, name) for name in ("_step", "_who", "_restarts")}
        _dict_of(other).update(inherited, _known=dict(self._known))
        return other

    def before_the_step(self) -> TracedState:
        """Return the state that is being expanded, to which an action property compares this."""
        return type(self)(self.recording, self.recording.copy_of(0, k.EXPANDED))

    def __reduce_ex__(self, _protocol: SupportsIndex) -> NoReturn:
        self.recording.give_up()

    def __delattr__(self, _name: str) -> NoReturn:
        self.recording.give_up()

    # Functions with trees of their own

    def call(self, helper: Callable[..., object], arguments: tuple[object, ...]) -> object:
        """Call a helper by its tree. If that cannot stand for it, trace the helper here."""
        numbering = self.recording.numbering
        step = numbering.helper_id(helper, tuple(map(frozen, arguments)), self._restarts)
        if step is not None:
            self._forget()
            result = self.recording.execute(k.CALL, self._register, self._who, step)
            if result != k.ERROR:
                return thawed(numbering.values[result])
        return helper(self, *arguments)

    @_guarded
    def after_run(self, frontends: tuple[str, ...], step: int) -> TracedState:
        """Return what `invariants.run` does, given the id of an action that is no message."""
        recording = self.recording
        register = recording.copy_of(self.flush())
        after = type(self)(recording, register)
        recording.touched |= k.NETWORK | k.MAILED
        operation = k.TRY if is_unseen() else k.RUN
        results = {
            recording.execute(operation, register, recording.names.index(frontend), step)
            for frontend in frontends
        }
        if k.ERROR in results:
            recording.give_up()
        # If nothing has happened, `run` returns the very state that it got.
        return after if k.DONE in results else self

    @_guarded
    def after_message(self, step: Step) -> TracedState | None:
        """Return what `actions.take` does with a message, by that message's own tree."""
        recording = self.recording
        register = recording.copy_of(self.flush())
        message = recording.numbering.message_id(step.action, step.arguments, step.restarts)
        who = recording.names.index(step.frontend)
        result = recording.execute(k.CALL, register, who, message)
        if result == k.ERROR:
            recording.give_up()
        after = type(self)(recording, register)
        after.step = step
        return None if result == k.DISABLED else after


def _variable(name: str) -> property:
    return property(
        lambda state: state.read(state.recording.places[name]),
        lambda state, new: state.write(state.recording.places[name], new),
    )


_OWN = frozenset(
    {"recording", "_register", "_known", "_written", "_step", "_who", "_restarts", *CONSTANTS}
)
"""The attributes of a traced state. Code that assigns to any other has misspelt a variable."""
_dict_of = vars(TracedState).get("__dict__", vars(State).get("__dict__")).__get__
STANDS_IN_FOR = ("front", "frontends", "step", "network", "send", "cancel", *CONSTANTS)


def hidden_members(start: State) -> list[str]:
    """Return the members that a user has added to `State`, and that a traced state needs itself."""
    shared = {*vars(TracedState), *_OWN} & {*dir(start)}
    return sorted(it for it in shared if it not in STANDS_IN_FOR and not it.startswith("__"))


def traced_class(start: State) -> type[TracedState]:
    """Return the class of traced states that has the variables and methods of this state."""
    return _traced_class(cast("Hashable", type(start)), fields_of(start))


@lru_cache
def _traced_class(kind: type[State], names: tuple[str, ...]) -> type[TracedState]:
    members: dict[str, object] = {name: _variable(name) for name in names}
    members["__dict__"] = property(lambda state: state.recording.give_up())
    return type("TracedState", (TracedState, kind), members)


def is_traced(state: object) -> TypeGuard[TracedState]:
    """Return whether a state is a traced one, and not just a view of one."""
    return issubclass(type(state), TracedState)


@contextmanager
def calling_trees(start: State) -> Iterator[None]:
    """Within the block, `HELPERS` and `invariants.run` use trees if they get a traced state."""
    listed = {*actions_of(start), *at_rest_of(start)}
    patches = [Patch(invariants, "run", _by_runs(invariants.run))]
    for module, names in HELPERS.items():
        for name in names:
            helper = getattr(module, name, None)
            if callable(helper) and helper not in listed:
                patches.append(Patch(module, name, _by_tree(helper)))
    with replaced(patches):
        yield


@contextmanager
def delivering_by_trees() -> Iterator[None]:
    """Within the block, a question that tries a message, as `is_at_rest` does, uses its tree."""
    plain = actions.take

    @wraps(plain)
    def take(state: State, step: Step) -> State | None:
        viewed = state._viewed if type(state) is ReadOnly else None  # noqa: SLF001 - no user may see it
        if is_traced(viewed) and step.action in viewed.recording.numbering.messages:
            after: State | None = viewed.after_message(step)
            return after
        return plain(state, step)

    with replaced([Patch(actions, "take", take)]):
        yield


def _by_tree(helper: Callable[..., object]) -> Callable[..., object]:
    @wraps(helper)
    def call(*arguments: Any, **named: object) -> object:  # noqa: ANN401 - those of the helper
        if arguments and is_traced(arguments[0]) and not named:
            return arguments[0].call(helper, arguments[1:])
        return helper(*arguments, **named)

    return call


def _by_runs(plain: Callable[..., State]) -> Callable[..., State]:
    @wraps(plain)
    def run(state: State, frontends: tuple[str, ...], action: Action, *arguments: Any) -> State:  # noqa: ANN401 - those of the action
        if type(state) is ReadOnly:
            state = copy(state)
        if is_traced(state) and action not in state.recording.numbering.messages:
            step = state.recording.numbering.action_id(action, arguments)
            if step is not None:
                after: State = state.after_run(frontends, step)
                return after
        return plain(state, frontends, action, *arguments)

    return run
