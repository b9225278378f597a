"""Finds large constants in the roles that the proof has not tested.

The proof keeps some collections short. A role that acts otherwise past the 1,000th segment would
pass unnoticed. So each large constant in a role must have been compared with an unknown integer.
"""

from collections.abc import Collection, Iterator
from inspect import isclass, isfunction, unwrap
from types import CodeType, FunctionType, ModuleType

from malachi_model.checker.prove.target.lazy import FEW
from malachi_model.checker.prove.target.substitutes import modules_in
from malachi_model.reference import target
from malachi_model.reference.target import ring


def untested_constants(compared: Collection[int]) -> list[str]:
    """Describe each large constant of the roles that is not among those compared with unknowns."""
    # `x < 100` and `x >= 100` are both kept as a comparison with 99.
    tested = {number + near for number in compared for near in (-1, 0, 1)}
    return sorted(
        f"{where} has the constant {number:,}, which the proof never compared with an unknown"
        for where, number in large_constants()
        if abs(number) not in tested
    )


def large_constants() -> set[tuple[str, int]]:
    """Return each large constant of the roles, after the name of the function that has it."""
    return {
        (f"{module.__name__.rpartition('.')[2]}.{function.__qualname__}", number)
        for module in modules_in(target)
        if module is not ring  # whose hashing the theorem does not depend on
        for function in _functions_of(module)
        for number in _constants_in(function)
        if abs(number) > FEW
    }


def _functions_of(module: ModuleType) -> Iterator[FunctionType]:
    members = list(vars(module).values())
    members += [each for kind in members if isclass(kind) for each in vars(kind).values()]
    for member in members:
        function = member.fget if isinstance(member, property) else member
        if isfunction(function) and unwrap(function).__code__.co_filename == module.__file__:
            yield unwrap(function)


def _constants_in(function: FunctionType) -> Iterator[int]:
    """Yield the integers that a function's code has, as literals, as defaults or by name."""
    left: list[object] = [function.__code__, function.__defaults__]
    left += (function.__kwdefaults__ or {}).values()
    names = dict(function.__globals__)
    for kind in filter(isclass, function.__globals__.values()):
        if kind.__module__.startswith(target.__name__):
            names |= {name: each for name, each in vars(kind).items() if type(each) is int}
    while left:
        value = left.pop()
        if isinstance(value, CodeType):
            left += [*value.co_consts, *map(names.get, value.co_names)]
        elif type(value) is tuple or type(value) is frozenset:
            left += value
        elif type(value) is int:
            yield value
