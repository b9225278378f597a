"""The hooks that a user's code calls, and the test of one call by what they have seen."""

import ast
import linecache
import sys
from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from operator import attrgetter
from types import CodeType, FrameType, FunctionType, MethodDescriptorType, MethodType, ModuleType
from typing import Any, NoReturn, TypeVar

from malachi_model.checker.support.checkouts import path_in_model
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.rule_loader import REWRITES, codes_in, compile_file, functions_in
from malachi_model.checker.versions.observing import mismatches, sources
from malachi_model.checker.versions.observing.conditions import misjudged_result
from malachi_model.checker.versions.observing.orders import (
    UNORDERED,
    Order,
    by_text,
    other_orders,
    rearranged,
)
from malachi_model.checker.versions.observing.output import is_output
from malachi_model.checker.versions.observing.rewriting import with_hooks
from malachi_model.checker.versions.observing.snapshots import (
    REMEDY,
    Snapshot,
    Variable,
    is_cache,
    is_users,
    resolve_lazy_imports,
)
from malachi_model.checker.versions.patching import OBSERVER, assign
from malachi_model.checker.versions.probed_invariants import written_function
from malachi_model.spec.maps import Map

Value = TypeVar("Value")
Place = tuple[CodeType, int]
"""Some code, and a line in it."""

ARBITRARY = (
    "depends on the order of a set or a Map, which differs in each process:"
    " use `sorted` or `min`, or make the choice an argument of an action"
)
KEEPING = frozenset(
    {"append", "copy", "deepcopy", "insert", "isinstance", "replace", "setattr", "setdefault"}
)
"""The functions of libraries that only store or copy a collection."""
SEARCHING = frozenset({"count", "discard", "get", "index", "remove", "__contains__"})
REMOVING_A_KEY = frozenset({"delete", "pop"})
ADDING = frozenset({"add", "set", "union", "update"})
"""The methods of a set or a Map that may well get members of another type."""
GOING_THROUGH = frozenset({"builtins", "itertools"})
"""The packages whose functions go through a set that they get, apart from those of `KEEPING`."""
WRITING = frozenset(
    {"dump", "flush", "isatty", "pprint", "print", "print_to_stderr", "write", "writelines"}
)
"""The functions and methods that learn nothing from a stream."""
VIEWS = frozenset({"keys", "values", "items"})
SCALARS = frozenset({bool, float, type(None)})
INVARIANTS = tuple(f"malachi_model.reference.machine.{it}" for it in ("invariants", "optional"))
COMMAND = "<string>"
RESULTS_OF_CACHE = 64
"""So many results of a cached function are watched for changes."""
_CACHE_IGNORES = ("NOW", "sys")  # they only lead to a refusal, which has no result


@dataclass(slots=True)
class Activity:
    """What a user's code has done within one call of the checker."""

    order: Order | None = None
    only: Place | None = None
    """With a place, only the collections there get the other order."""
    ran: set[Observer] = field(default_factory=set)
    unordered: dict[Place, set[frozenset[Any]]] = field(default_factory=dict)
    """Where it has gone through a set or a Map, and which members those had."""
    refusal: RuleError | None = None
    """It stands even if the user's code has caught it."""


@dataclass(slots=True)
class Now:
    """What all observers share."""

    activity: Activity = field(default_factory=Activity)
    looked_up: Place | None = None
    """Where the value that was last returned was looked up, if it is None."""
    is_paused: bool = False
    is_silent: bool = False
    """Whether the statements that only print or log are left out."""
    loads_in_reverse: bool = False
    """Whether the top level of a file gets the members of each set in descending order."""

    def forget_look_up(self) -> None:
        """Begin the call of a function that may have no hooks."""
        self.looked_up = None


NOW = Now()


def error_at(place: Place, said: str) -> RuleError:
    """Return an error at a line. `said` follows the name of the function."""
    code, line = place
    name = code.co_qualname.partition(".<")[0].replace("<module>", "the file")
    return RuleError(
        f"{name} {said}", path_in_model(code.co_filename) or code.co_filename, line, name
    )


def _place() -> Place:
    """Return the line of the user's code that is running."""
    frame: FrameType = sys._getframe(1)  # noqa: SLF001 - documented
    while OBSERVER not in frame.f_globals and frame.f_back is not None:
        frame = frame.f_back
    return frame.f_code, frame.f_lineno


def _refuse(said: str) -> NoReturn:
    NOW.activity.refusal = error_at(_place(), said)
    raise NOW.activity.refusal


def _require_comparable(mismatch: str) -> None:
    # Our own code does that on purpose, to tell a list of keys from one of brokers.
    if mismatch and not path_in_model(_place()[0].co_filename):
        _refuse(f"compares {mismatch}")


def _is_iterator(value: object) -> bool:
    return issubclass(type(value), Iterator) and not issubclass(type(value), Container)


def _checked(members: Iterable[object], mismatch: Callable[[object], str]) -> Iterator[object]:
    """Yield the members of an iterator, which cannot be looked at before they are compared."""
    for member in members:
        _require_comparable(mismatch(member))
        yield member


def _matched_with(collection: object, members: Any) -> Any:  # noqa: ANN401 - any value
    """Take what a set operation looks for in a collection, and return what to pass to it."""
    if _is_iterator(members):
        return _checked(members, partial(mismatches.mismatch_among, collection=collection))
    _require_comparable(mismatches.mismatch_of_members(members, collection))
    return members


def _in_this_order(collection: Any) -> Any:  # noqa: ANN401 - any value
    """Note a collection that has no order, and return it in the one that is being tried."""
    if type(collection) not in UNORDERED or len(collection) <= 1:
        return collection
    activity, place = NOW.activity, _place()
    activity.unordered.setdefault(place, set()).add(frozenset(collection))
    if activity.order is None or activity.only not in {None, place}:
        return collection
    return rearranged(collection, activity.order)


def _pop[Value](members: set[Value]) -> Value:
    for member in _in_this_order(members):
        members.remove(member)
        return member  # type: ignore[no-any-return] # it is one of them
    return members.pop()


def _type(*arguments: Any, **named: Any) -> Any:  # noqa: ANN401 - those of `type`
    """Do what `type` does, but let a stand-in of the checker pass for the real value."""
    if len(arguments) != 1:
        return type(*arguments, **named)
    kind = arguments[0].__class__
    return getattr(kind, "stands_for", kind)


def _hash(value: object) -> int:
    if type(value) is not int and _place()[0].co_name != "__hash__":
        _refuse(f"calls `hash`, whose result differs in each process: {sources.CHOICE}")
    return hash(value)


def _id(_value: object) -> NoReturn:
    _refuse("calls `id`, whose result differs in each process: compare the values")


def _eval(*_given: object, **_named: object) -> NoReturn:
    _refuse("runs text as code, which the checker cannot observe: write that code into the file")


_STAND_INS: dict[int, Callable[..., Any]] = {
    id(function): stand_in
    for function, stand_in in (
        (type, _type),
        (hash, _hash),
        (id, _id),
        (set.pop, _pop),
        (eval, _eval),
        (exec, _eval),
    )
}


class _Case:
    """The value of a `case`. A text, a number or a class checks what it is compared with."""

    def __init__(self, value: object) -> None:
        self._value = value

    @property
    def pattern(self) -> object:
        """What the subject is compared with."""
        is_checked = issubclass(type(self._value), type) or type(self._value) in {str, bytes, int}
        return self if is_checked else self._value

    def __eq__(self, other: object) -> bool:
        _require_comparable(mismatches.mismatch(self._value, other))
        return other == self._value

    __hash__ = None  # type: ignore[assignment] # it is only compared


class Observer:
    """Watches the code of some modules or functions. `rewriting` inserts calls of its methods."""

    case = _Case
    type_of = staticmethod(_type)

    def __init__(self, roots: Iterable[object]) -> None:
        self._roots = list(roots)
        self._snapshot: Snapshot | None = None
        self.is_loading = False
        """Whether the file is being run, and so may still set its variables."""
        self.ran_on_loading: set[str] = set()
        """The functions that have run meanwhile, such as decorators."""
        self._seen: dict[int, Any] = {}
        """The left operand or the function at each place."""
        self._kept: dict[str, Place | None] = {}
        self._results = Counter[int]()

    def start_again(self) -> None:
        """Accept the variables as they are when the next function begins."""
        self._snapshot = None

    def take_snapshot(self) -> None:
        """Note the variables as they are now."""
        self._snapshot = Snapshot(())  # taking it may run the user's code too
        self._snapshot = Snapshot(self._roots)

    def require_unchanged(self) -> None:
        """Raise HiddenStateError if the code has changed a variable outside the state."""
        if self._snapshot is not None and not NOW.is_paused:
            self._snapshot.require_unchanged()

    def clear_caches(self) -> None:
        """Let the cached functions run again."""
        for cached in self._snapshot.caches if self._snapshot else ():
            cached.cache_clear()

    def enter(self) -> None:
        """Note that a function begins."""
        NOW.activity.ran.add(self)
        if self.is_loading:
            self.ran_on_loading.add(_place()[0].co_qualname)
        elif self._snapshot is None:
            self.take_snapshot()

    def assigned(self, owner: Value, name: str) -> Value:
        """Take the object that gets an attribute."""
        if issubclass(type(owner), ModuleType | type | FunctionType) and not self.is_loading:
            title = getattr(owner, "__name__", "")
            _refuse(f"changes the attribute {title}.{name}: {REMEDY}")
        if variable := self._snapshot and self._snapshot.unread.get(id(owner)):
            _refuse(f"changes the {variable.kind} {variable.name}: {REMEDY}")
        return owner

    def iterated(self, collection: Any) -> Any:  # noqa: ANN401 - any value
        """Take what a loop goes through, and return it in the order that is being tried."""
        self._require_visible(collection)
        return _in_this_order(collection)

    def _require_visible(self, value: object, use: str = "") -> None:
        """Refuse a use of an object that outlives the step, if no snapshot shows its content."""
        variable = self._snapshot and self._snapshot.opaque.get(id(value))
        if variable and use not in WRITING:
            _refuse(
                f"uses the {variable.kind} {variable.name}, whose content outlives the step:"
                f" keep that in a field of State, or make the {type(value).__name__} in the step"
            )

    @staticmethod
    def leaves_out(function: object) -> bool:
        """Take the function of a statement that may be mere output. Return whether to skip it."""
        return NOW.is_silent and is_output(function)

    # Where a None comes from

    def written(self, value: Any = None) -> Any:  # noqa: ANN401 - any value
        """Take a value that is not looked up."""
        NOW.looked_up = None
        return value

    def looked_up(self, value: Value) -> Value:
        """Take the value of an attribute, an index or `get`."""
        NOW.looked_up = _place() if value is None else None
        return value

    def called(self, place: int, function: Value) -> Value:
        """Take the function whose result is returned."""
        self._seen[place] = function
        return self.written(function)  # type: ignore[no-any-return] # it is the same

    def result(self, place: int, value: Value) -> Value:
        """Take that result. If the user has written the function, its own `return` counts."""
        function = self._seen.pop(place, None)
        return self.looked_up(value) if value is None and _may_look_up(function) else value

    def kept(self, name: str, value: Value) -> Value:
        """Take the value that a local variable gets."""
        self._kept[name] = NOW.looked_up
        return value

    def recalled(self, name: str, value: Value) -> Value:
        """Take the value that a local variable has."""
        NOW.looked_up = self._kept.get(name)
        return value

    # Comparisons

    def left(self, place: int, value: Value) -> Value:
        """Take the first of two operands."""
        self._seen[place] = value
        return value

    def right(self, place: int, value: Value) -> Value:
        """Take the second operand of a comparison."""
        first = self._seen.pop(place, None)
        if type(value) not in SCALARS:
            _require_comparable(mismatches.mismatch(first, value))
        return value

    def identical(self, place: int, value: Value) -> Value:
        """Take the second operand of `is`, by which code may tell a number from a marker."""
        if mismatches.is_number(self._seen.get(place)) or mismatches.is_number(value):
            return value
        return self.right(place, value)

    def container(self, place: int, value: Any) -> Any:  # noqa: ANN401 - any value
        """Take the second operand of `in`."""
        first = self._seen.pop(place, None)
        if _is_iterator(value):
            return _checked(value, partial(mismatches.mismatch, first))
        _require_comparable(mismatches.mismatch_among(first, value))
        return value

    def combined(self, place: int, value: Any) -> Any:  # noqa: ANN401 - any value
        """Take the second operand of `&`, `-` or `^`."""
        return self.combined_with(self._seen.pop(place, None), value)

    @staticmethod
    def combined_with(first: object, value: Any) -> Any:  # noqa: ANN401 - any value
        """Take both operands of those, or of `&=`, `-=` or `^=`. Return the second."""
        is_of_sets = any(issubclass(type(it), AbstractSet | Counter) for it in (first, value))
        return _matched_with(first, value) if is_of_sets else value

    @staticmethod
    def misjudged(said: str) -> NoReturn:
        """Take the place of a condition whose form already decides its truth."""
        _refuse(f"tests the truth of {said}")

    @staticmethod
    def tested(result: Value) -> Value:
        """Take the result of a call that is only used as a condition."""
        if said := misjudged_result(result):
            Observer.misjudged(said)
        return result

    def key(self, place: int, value: Value) -> Value:
        """Take the text or number between square brackets."""
        if isinstance(collection := self._seen.pop(place, None), Mapping):
            _require_comparable(mismatches.mismatch_among(value, collection))
        return value

    # Calls

    def callee(self, place: int, function: Any, needs_order: bool) -> Any:  # noqa: ANN401 - any callable
        """Take a function that is about to be called, and return the one to call."""
        self._seen[place] = function
        written = function.__func__ if type(function) is MethodType else function
        if type(written) is FunctionType and OBSERVER in written.__globals__:
            self._seen[place] = None  # it has its own hooks
            return function
        owner, name = getattr(function, "__self__", None), getattr(function, "__name__", "")
        self._require_visible(owner, name)
        if type(owner) is set and name == "pop":
            return partial(_pop, owner)
        if type(owner) is Map and name in VIEWS and needs_order:
            return getattr(_in_this_order(owner), name)
        if is_cache(function):
            return partial(self._cached, function)
        return _watched(function)

    def argument(self, place: int, value: Any) -> Any:  # noqa: ANN401 - any value
        """Take an argument of a call, and return the one to pass."""
        function = self._seen.get(place)
        if function is None or type(value) in SCALARS:
            return value
        owner, name = getattr(function, "__self__", None), getattr(function, "__name__", "")
        self._require_visible(value, name)
        if function is setattr:
            self.assigned(value, "...")
        if type(function) is MethodDescriptorType and function.__objclass__ is type(value):
            self._seen[place] = getattr(value, name)  # as in `set.isdisjoint(value, other)`
        elif name in SEARCHING or (name in REMOVING_A_KEY and issubclass(type(owner), Mapping)):
            self._seen[place] = None  # a second argument is only a default
            _require_comparable(mismatches.mismatch_among(value, owner))
        elif type(owner) in UNORDERED or name == "isdisjoint":  # the keys of a map have that too
            return value if name in ADDING else _matched_with(owner, value)
        elif type(value) in UNORDERED:
            return _in_this_order(value) if self._goes_through(function, name) else value
        elif callable(value) and not isinstance(value, type):
            # A library may call it, as in `map(hash, keys)` or `default_factory=time.time`.
            return _watched(value) if _is_arbitrary(value) else value
        elif function is map and value is type:
            return _type
        return value

    def _goes_through(self, function: object, name: str) -> bool:
        """Whether a function that gets a set should get it in the order that is being tried."""
        package = sources.package_of(function)
        # What a file makes while it is loaded stays, and so must not hold our copy of the set.
        if self.is_loading and (package not in GOING_THROUGH or function is dict):
            return False
        return not (package.startswith("malachi_") or name in KEEPING)

    def _cached(self, function: Any, /, *arguments: object, **named: object) -> object:  # noqa: ANN401 - any cache
        """Call a cached function. A result that the caller changes would be a hidden variable."""
        result = function(*arguments, **named)
        if self._snapshot is not None and self._results[id(function)] < RESULTS_OF_CACHE:
            self._results[id(function)] += 1
            name, file = getattr(function, "__name__", ""), _place()[0].co_filename
            self._snapshot.add(Variable("cached result of", name, file), result)
        return result


def _may_look_up(function: object) -> bool:
    """Whether a function's None may mean false, as that of `re.match` does."""
    written = written_function(function)
    if written is not None and is_users(written.__globals__):
        return False
    is_assertion = str(getattr(function, "__name__", "")).startswith("assert")
    return not (is_assertion or sources.home_of(function).startswith(INVARIANTS))


def _is_arbitrary(function: object) -> bool:
    is_source = bool(sources.source_in(function))
    return (
        is_source
        or id(function) in _STAND_INS
        or sources.package_of(function) in {"uuid", "secrets"}
    )


def _watched(function: Any) -> Any:  # noqa: ANN401 - any callable
    """Return what to call in the place of a function that has no hooks."""
    if stand_in := _STAND_INS.get(id(function)):
        return stand_in
    if sources.package_of(function) in sources.PURE and not sources.source_in(function):
        return function
    return sources.profiled(function, _refuse) if callable(function) else function


def _during[Value](activity: Activity, call: Callable[[], Value]) -> Value:
    """Make a call, and raise RuleError if the user's code has depended on more than the state."""
    outer, NOW.activity = NOW.activity, activity
    try:
        result = call()
    finally:
        NOW.activity = outer
    if activity.refusal is not None:
        raise activity.refusal
    for observer in activity.ran:
        observer.require_unchanged()
    return result


def observed[Value](
    call: Callable[[], Value], repeats: Callable[[Value], bool]
) -> tuple[Value, bool]:
    """Return the result of a call, and whether a user's code has run in it. Raises RuleError.

    If that code has gone through a set, `repeats(result)` is asked under each other order. It has
    to make the call again, and say whether the result is the same.
    """
    first = Activity()
    result = _during(first, call)
    if not first.unordered:
        return result, bool(first.ran)
    for order in other_orders(set().union(*first.unordered.values())):
        differs = partial(_differs, first.ran, partial(repeats, result), order)
        if differs(None):
            places = [*first.unordered]
            raise error_at(next(filter(differs, places), places[0]), ARBITRARY)
    return result, True


def _differs(
    ran: set[Observer], repeats: Callable[[], bool], order: Order, place: Place | None
) -> bool:
    """Repeat a call in another order. No cache may hide that, or keep what it has led to."""
    for observer in ran:
        observer.clear_caches()
    try:
        return not _during(Activity(order, place), repeats)
    finally:
        for observer in ran:
            observer.clear_caches()


def observe_file(module: ModuleType, run: Callable[[], None]) -> None:
    """Run a user's file, which is compiled within `run`, with hooks. Raises RuleError.

    To run it again in each order of its sets would repeat its side effects. So it gets one fixed
    order, and the process that confirms the search loads it with the opposite one.
    """
    observer = vars(module)[OBSERVER] = Observer([module])
    REWRITES[str(module.__file__)] = with_hooks
    observer.is_loading = True
    _during(Activity(partial(by_text, is_reversed=NOW.loads_in_reverse)), run)
    observer.is_loading = False
    resolve_lazy_imports(vars(module), [*vars(module)])


def observer_of(function: object) -> Observer | None:
    """Return the observer of a plain function, if it has one."""
    found: Observer | None = getattr(function, "__globals__", {}).get(OBSERVER)
    return found


@contextmanager
def observing(roots: Sequence[object]) -> Iterator[list[FunctionType]]:
    """Within the block, put hooks into the user's functions that some values lead to.

    Yields those that can get none, because their source cannot be read.
    """
    observer = Observer(roots)
    with ExitStack() as undo:
        _keep_source_of_command(undo)
        left = _put_hooks(observer, Snapshot(roots).functions, undo)
        # Without its source, a function has no hook that would take the snapshot.
        observer.take_snapshot()
        # Libraries generate such methods, as for a dataclass.
        yield [it for it in left if not it.__name__.startswith("__")]
        observer.require_unchanged()


def _keep_source_of_command(undo: ExitStack) -> None:
    """Let the program of `python -c` be read like a file."""
    if sys.argv[:1] == ["-c"] and COMMAND not in linecache.cache:
        text = sys.orig_argv[-len(sys.argv)]
        linecache.cache[COMMAND] = len(text), None, text.splitlines(keepends=True), COMMAND
        undo.callback(linecache.cache.pop, COMMAND, None)


def _put_hooks(
    observer: Observer, functions: Iterable[FunctionType], undo: ExitStack
) -> list[FunctionType]:
    """Give hooks to the functions that Python has imported without any. Return those left."""
    plain = [it for it in functions if observer_of(it) is None]
    codes: dict[CodeType, CodeType] = {}
    for file in {function.__code__.co_filename for function in plain}:
        codes |= _hooked_codes(file, undo)
    left = []
    for function in plain:
        if (hooked := codes.get(function.__code__) or _before_pytest(function, codes)) is None:
            left.append(function)
            continue
        function.__globals__[OBSERVER] = observer
        undo.callback(function.__globals__.pop, OBSERVER, None)
        undo.callback(assign, function, "__code__", function.__code__)
        assign(function, "__code__", hooked)
    return left


def _before_pytest(function: FunctionType, codes: dict[CodeType, CodeType]) -> CodeType | None:
    """Return the code with hooks for a function whose `assert` pytest has rewritten."""
    if "@pytest_ar" not in function.__globals__:
        return None
    place = attrgetter("co_filename", "co_qualname", "co_firstlineno", "co_freevars")
    return next((it for it in codes.values() if place(it) == place(function.__code__)), None)


def observe_if_impure(module: ModuleType) -> None:
    """Put hooks into one of our own modules for good, if an edit has given them work to do."""
    for node in ast.walk(ast.parse("".join(linecache.getlines(str(module.__file__))))):
        match node:
            case ast.Import(aliases):
                names = [alias.name for alias in aliases]
            case ast.ImportFrom(str(name)) | ast.Name("type" | "hash" | "id" as name):
                names = [name]
            case _:
                continue
        if any(name.partition(".")[0] not in sources.PURE for name in names):
            _put_hooks(Observer(()), functions_in(module), ExitStack())
            return


def _hooked_codes(file: str, undo: ExitStack) -> dict[CodeType, CodeType]:
    """Return the code with hooks for each piece of code in a file, as it is saved now."""
    linecache.checkcache(file)
    try:
        tree = ast.parse("".join(linecache.getlines(file)))
    except SyntaxError:
        return {}
    plain = compile(tree, file, "exec", dont_inherit=True)
    if file not in REWRITES:
        REWRITES[file] = with_hooks
        undo.callback(REWRITES.pop, file, None)
    return dict(zip(codes_in(plain), codes_in(compile_file(tree, file)), strict=True))


@contextmanager
def paused() -> Iterator[None]:
    """Within the block, a changed variable is not reported again."""
    NOW.is_paused = True
    try:
        yield
    finally:
        NOW.is_paused = False


@contextmanager
def silenced() -> Iterator[None]:
    """Within the block, the statements that only print or log do not run."""
    outer, NOW.is_silent = NOW.is_silent, True
    try:
        yield
    finally:
        NOW.is_silent = outer
